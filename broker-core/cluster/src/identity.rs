//! Who this node is in its cluster, on disk.
//!
//! The file `member` in the directory of the consensus is written last when a node founds a cluster or joins one. As long as it is not there,
//! the node is alone and whatever else is in the directory is the rest of an attempt.

use std::io;
use std::path::{Path, PathBuf};

use levada_env::Env;
use levada_env::disk::run;
use levada_env::{Disk, IoClass};
use serde::{Deserialize, Serialize};

use super::calls::Place;
use super::generation::{FormerNodes, Generation};
use levada_broker_config::BrokerConfig;
use levada_broker_config::listeners::Endpoint;
use levada_broker_log::RAFT_DIR;

const FILE: &str = "member";
const VERSION: u32 = 1;

/// A node's place in its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    version: u32,
    /// Cluster, node id, and id in the consensus.
    #[serde(flatten)]
    pub place: Place,
    /// The host by which others reach this node where its listener is on all interfaces.
    pub host: Option<String>,
    /// The generation of the cluster.
    #[serde(default, skip_serializing_if = "Generation::is_first")]
    pub generation: Generation,
    /// Set on the node that was recovered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_nodes: Option<FormerNodes>,
}

/// The identity can't be read or written. The text is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The system refuses.
    #[error("{}: {error}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// Cause.
        error: io::Error,
    },
    /// It is damaged.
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
    /// A place in a cluster.
    pub fn new(place: Place, host: Option<String>) -> Self {
        Self { version: VERSION, place, host, generation: Generation::default(), former_nodes: None }
    }

    /// The same place in another generation of the cluster.
    pub(super) fn in_generation(self, generation: Generation) -> Self {
        Self { generation, ..self }
    }

    /// Has others told the host that they reach this node by, where its listener is on all interfaces.
    pub fn advertise(&self, config: &BrokerConfig, advertised: &mut [Endpoint]) {
        let Some(host) = &self.host else { return };
        for (listener, told) in config.listeners.iter().zip(advertised) {
            if needs_host(config, listener) {
                told.host.clone_from(host);
            }
        }
    }

    /// The identity in a log directory; `None` where the node is alone.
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

    /// Makes this the identity of a log directory: from now on a start takes part in the consensus.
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

    /// Removes what an attempt to found or join left.
    pub async fn clear(env: &Env, log_dir: &Path) -> Result<(), IdentityError> {
        let path = log_dir.join(RAFT_DIR);
        let removed =
            on_disk(env, &path, |disk, path| if disk.exists(path) { disk.remove_dir_all(path) } else { Ok(()) });
        removed.await.map_err(|error| IdentityError::Io { path, error })
    }
}

/// Whether the configuration leaves open by which host others reach a listener.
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
    async fn an_identity_reads_back_and_a_damaged_one_says_what_to_do() {
        let (dir, env) = (tempfile::tempdir().unwrap(), Env::real());
        assert_eq!(Identity::read(&env, dir.path()).await.unwrap(), None);
        let place = Place { cluster_id: "c".to_owned(), broker_id: 3, raft_id: 17 };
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
