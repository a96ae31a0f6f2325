//! What a node keeps on disk while its cluster is being founded. Both files are removed once the cluster has its initial size.

use std::io;
use std::path::{Path, PathBuf};

use levada_env::Env;

use crate::identity::{IdentityError, on_disk};

/// Holds the node's [`crate::calls::EmptyNodeStatus::electorate`].
const VOTE: &str = "founding-vote";

/// An empty file, which records that this node won the vote. It founds the cluster at this start or the next.
const FOUNDER: &str = "founder";

/// The bootstrap marker files in one log directory.
pub struct Markers {
    env: Env,
    dir: PathBuf,
}

impl Markers {
    /// The markers in `log_dir`.
    pub fn new(env: &Env, log_dir: &Path) -> Self {
        Self { env: env.clone(), dir: log_dir.to_owned() }
    }

    /// Whether this node was chosen to found the cluster.
    pub fn is_founder(&self) -> bool {
        self.env.disk.exists(&self.dir.join(FOUNDER))
    }

    /// Whether this node has voted for a founder.
    pub fn has_voted(&self) -> bool {
        self.env.disk.exists(&self.dir.join(VOTE))
    }

    pub(super) async fn electorate(&self) -> Result<usize, IdentityError> {
        let path = self.dir.join(VOTE);
        match on_disk(&self.env, &path, |disk, path| disk.read_file(path, 64)).await {
            Ok(bytes) => String::from_utf8_lossy(&bytes)
                .trim()
                .parse()
                .map_err(|_| IdentityError::Damaged { path, cause: "it is not a number".to_owned() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(IdentityError::Io { path, error }),
        }
    }

    pub(super) async fn record_vote(&self, electorate: usize) -> Result<(), IdentityError> {
        self.write(VOTE, format!("{electorate}\n")).await
    }

    pub(super) async fn record_founder(&self) -> Result<(), IdentityError> {
        self.write(FOUNDER, String::new()).await
    }

    /// Removes both files. If that fails, the only effect is that the next start waits for the initial nodes again.
    pub async fn clear(&self) {
        let remove = |disk: &dyn levada_env::Disk, dir: &Path| {
            let _ = disk.remove_file(&dir.join(FOUNDER));
            disk.remove_file(&dir.join(VOTE))?;
            disk.sync_dir(dir)
        };
        if let Err(error) = on_disk(&self.env, &self.dir, remove).await {
            tracing::warn!(%error, "cannot remove {VOTE} from the log directory");
        }
    }

    async fn write(&self, name: &'static str, text: String) -> Result<(), IdentityError> {
        let written = on_disk(&self.env, &self.dir, move |disk, dir| {
            disk.create_dir_all(dir)?;
            disk.write_file_atomic(&dir.join(name), text.as_bytes())?;
            dir.parent().filter(|parent| !parent.as_os_str().is_empty()).map_or(Ok(()), |parent| disk.sync_dir(parent))
        });
        written.await.map_err(|error| IdentityError::Io { path: self.dir.join(name), error })
    }
}
