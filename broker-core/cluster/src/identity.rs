//! This node's cluster membership, as stored on disk.
//!
//! The file `member` in the Raft directory is written last when a node founds or joins a cluster. Without it the node
//! is standalone, and any other files in the directory are left over from a failed attempt.

use std::io;
use std::path::{Path, PathBuf};

use levada_env::Env;
use levada_env::disk::run;
use levada_env::{Disk, IoClass};
use serde::{Deserialize, Serialize};

use super::calls::MemberIds;
use super::generation::{FormerNodes, Generation};
use levada_broker_config::BrokerConfig;
use levada_broker_config::listeners::Endpoint;
use levada_broker_log::RAFT_DIR;

const FILE: &str = "member";
const VERSION: u32 = 1;

/// A node's membership in its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    version: u32,
    /// The cluster id, node id and Raft id.
    #[serde(flatten)]
    pub place: MemberIds,
    /// The host to advertise for a listener that is bound to all interfaces.
    pub host: Option<String>,
    /// The generation of the cluster.
    #[serde(default, skip_serializing_if = "Generation::is_first")]
    pub generation: Generation,
    /// Set on the node that was recovered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_nodes: Option<FormerNodes>,
}

/// Why the identity cannot be read or written. The message is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// An I/O operation failed.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// Cause.
        error: io::Error,
    },
    /// The file is corrupt.
    #[error(
        "{} can't be understood: {cause}. Its cluster has everything that this node had: empty the data directory, and start with --join", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Cause.
        cause: String,
    },
}

impl Identity {
    /// An identity in the first generation of a cluster.
    pub fn new(place: MemberIds, host: Option<String>) -> Self {
        Self { version: VERSION, place, host, generation: Generation::default(), former_nodes: None }
    }

    /// The same identity in another generation of the cluster.
    pub(super) fn in_generation(self, generation: Generation) -> Self {
        Self { generation, ..self }
    }

    /// Sets the stored host in `advertised` for each listener that is bound to all interfaces.
    pub fn advertise(&self, config: &BrokerConfig, advertised: &mut [Endpoint]) {
        let Some(host) = &self.host else { return };
        for (listener, endpoint) in config.listeners.iter().zip(advertised) {
            if needs_host(config, listener) {
                endpoint.host.clone_from(host);
            }
        }
    }

    /// Reads the identity from a log directory. `None` for a standalone node.
    pub async fn read(env: &Env, log_dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = log_dir.join(RAFT_DIR).join(FILE);
        let bytes = match on_disk(env, &path, |disk, path| disk.read_file(path, 1 << 20)).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(IdentityError::Io { path, error }),
        };
        match serde_json::from_slice::<Self>(&bytes) {
            Ok(identity) if identity.version == VERSION => Ok(Some(identity)),
            Ok(Self { version, .. }) => {
                let cause = format!("it has version {version}, and this release knows {VERSION}");
                Err(IdentityError::Damaged { path, cause })
            }
            Err(error) => Err(IdentityError::Damaged { path, cause: error.to_string() }),
        }
    }

    /// Stores the identity in a log directory. From then on the node starts as a Raft member.
    pub async fn write(&self, env: &Env, log_dir: &Path) -> Result<(), IdentityError> {
        let path = log_dir.join(RAFT_DIR).join(FILE);
        let bytes = serde_json::to_vec_pretty(self);
        let written = on_disk(env, &path, move |disk, path| {
            path.parent().map_or(Ok(()), |raft| disk.create_dir_all(raft))?;
            disk.write_file_atomic(path, &bytes?)?;
            path.parent().and_then(Path::parent).map_or(Ok(()), |log_dir| disk.sync_dir(log_dir))
        });
        written.await.map_err(|error| IdentityError::Io { path, error })
    }

    /// Removes the files of a failed attempt to found or join a cluster.
    pub async fn clear(env: &Env, log_dir: &Path) -> Result<(), IdentityError> {
        let path = log_dir.join(RAFT_DIR);
        let removed =
            on_disk(env, &path, |disk, path| if disk.exists(path) { disk.remove_dir_all(path) } else { Ok(()) });
        removed.await.map_err(|error| IdentityError::Io { path, error })
    }
}

/// Whether the configuration gives no host to advertise for a listener.
pub(super) fn needs_host(config: &BrokerConfig, listener: &Endpoint) -> bool {
    let is_given = config.advertised_listeners.iter().any(|given| given.name == listener.name);
    !is_given && matches!(listener.host.as_str(), "" | "0.0.0.0" | "::")
}

pub(super) async fn on_disk<T: Send + 'static>(
    env: &Env,
    path: &Path,
    work: impl FnOnce(&dyn Disk, &Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (disk, path) = (env.disk.clone(), path.to_owned());
    run(&*env.disk, IoClass::Maintenance, move || work(&*disk, &path)).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn identity_round_trips_and_corruption_names_the_remedy() {
        let (dir, env) = (tempfile::tempdir().unwrap(), Env::real());
        assert_eq!(Identity::read(&env, dir.path()).await.unwrap(), None);
        let place = MemberIds { cluster_id: "c".to_owned(), broker_id: 3, raft_id: 17 };
        let identity = Identity::new(place, Some("10.0.0.3".to_owned()));
        identity.write(&env, dir.path()).await.unwrap();
        assert_eq!(Identity::read(&env, dir.path()).await.unwrap(), Some(identity));
        let path = dir.path().join(RAFT_DIR).join(FILE);
        env.disk.write_file_atomic(&path, b"{\"version\": 1}").unwrap();
        let error = Identity::read(&env, dir.path()).await.unwrap_err().to_string();
        assert!(error.contains("--join"), "{error}");
        Identity::clear(&env, dir.path()).await.unwrap();
        assert_eq!(Identity::read(&env, dir.path()).await.unwrap(), None);
    }
}
