//! Creates, locks and identifies a log directory: `.lock` and `meta.properties`.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use levada_env::Env;
use levada_env::disk::DiskLock;
use uuid::Uuid;

use crate::checkpoint::{self, META_FILE, Offsets, RECOVERY_POINT_FILE, encode_uuid};
use crate::error::OpenError;
use crate::options::LogManagerOptions;

const LOCK_FILE: &str = ".lock";
/// Version of `meta.properties` written.
const META_VERSION: &str = "1";

/// A log directory that this process has locked.
pub(super) struct OpenedDir {
    pub(super) lock: Box<dyn DiskLock>,
    pub(super) directory_id: String,
    /// The directory was empty, and no cluster id was given.
    pub(super) is_new: bool,
}

/// The id of the node that a log directory belongs to, if it can be read.
pub fn stored_node_id(env: &Env, path: &Path) -> Option<i32> {
    stored_property(env, path, "node.id")?.parse().ok()
}

/// The id of the cluster that a log directory belongs to, if it can be read.
pub fn stored_cluster_id(env: &Env, path: &Path) -> Option<String> {
    stored_property(env, path, "cluster.id")
}

fn stored_property(env: &Env, path: &Path, key: &str) -> Option<String> {
    checkpoint::read_properties(&*env.disk, &path.join(META_FILE)).ok()??.remove(key)
}

/// Keeps other processes from opening a log directory.
pub fn lock_dir(env: &Env, path: &Path) -> Result<Box<dyn DiskLock>, OpenError> {
    env.disk.lock_exclusive(&path.join(LOCK_FILE)).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => OpenError::Locked(path.to_owned()),
        _ => OpenError::io("lock", &path.join(LOCK_FILE))(error),
    })
}

/// Creates, locks and identifies a log directory.
pub(super) fn open_dir(
    env: &Env,
    path: &Path,
    options: &LogManagerOptions,
    cluster_id: &mut Option<String>,
) -> Result<OpenedDir, OpenError> {
    let (disk, node_id) = (&env.disk, options.node_id);
    if options.require_data && !disk.exists(&path.join(META_FILE)) {
        return Err(OpenError::NoData(path.to_owned()));
    }
    disk.create_dir_all(path).map_err(OpenError::io("create", path))?;
    let lock = lock_dir(env, path)?;
    let meta = path.join(META_FILE);
    let identity = |reason: String| OpenError::Identity { path: meta.clone(), reason };
    let found = checkpoint::read_properties(&**disk, &meta).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => identity(format!("{error}; restore the file or start with an empty directory")),
        _ => OpenError::io("read", &meta)(error),
    })?;
    if let Some(properties) = found {
        let get = |key: &str| properties.get(key).cloned().unwrap_or_default();
        if get("version") != META_VERSION {
            return Err(identity(format!(
                "version {:?} is not known to this build, which knows {META_VERSION}",
                get("version")
            )));
        }
        if get("node.id") != node_id.to_string() {
            return Err(identity(format!("belongs to node.id {}, this node has {node_id}", get("node.id"))));
        }
        let expected = cluster_id.get_or_insert_with(|| get("cluster.id"));
        if *expected != get("cluster.id") {
            return Err(identity(format!("belongs to cluster {}, this node belongs to {expected}", get("cluster.id"))));
        }
        return Ok(OpenedDir { lock, directory_id: get("directory.id"), is_new: false });
    }
    // Sync the directory's own entry first: no file in it is durable before that.
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        disk.sync_dir(parent).map_err(OpenError::io("sync", parent))?;
    }
    let new_id = || encode_uuid(Uuid::from_bytes(env.rng.uuid_bytes()));
    let directory_id = new_id();
    let properties = BTreeMap::from([
        ("version".to_owned(), META_VERSION.to_owned()),
        ("cluster.id".to_owned(), cluster_id.get_or_insert_with(new_id).clone()),
        ("node.id".to_owned(), node_id.to_string()),
        ("directory.id".to_owned(), directory_id.clone()),
    ]);
    // Write the checkpoint first: once `meta.properties` exists, a missing recovery point checkpoint counts as damage.
    let recovery_point = path.join(RECOVERY_POINT_FILE);
    if !disk.exists(&recovery_point) {
        checkpoint::write_offsets(&**disk, &recovery_point, &Offsets::new())
            .map_err(OpenError::io("write", &recovery_point))?;
    }
    checkpoint::write_properties(&**disk, &meta, &properties).map_err(OpenError::io("write", &meta))?;
    if options.cluster_id.is_some() {
        // A node that joins a cluster is expected to be empty.
        return Ok(OpenedDir { lock, directory_id, is_new: false });
    }

    // Every first start comes here, so this is no warning.
    tracing::info!(
        path = %path.display(), cluster_id = cluster_id.as_deref().unwrap_or_default(),
        "a new cluster was created. If this directory should have had data, stop Levada before clients write, and \
         check that the volume is mounted; node.require.data=true prevents a start without data"
    );
    Ok(OpenedDir { lock, directory_id, is_new: true })
}
