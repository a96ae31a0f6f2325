//! Keeps a node that lost its data, and was started without `--join`, from taking writes that belong in its cluster.
//!
//! Such a node looks like a new one until the controller calls it. So a node that finds no data delays its clients'
//! writes for a moment. After such a call it rejects writes and stops. A marker file also guards the next start,
//! because a service manager restarts the node and its directory is then no longer empty.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use levada_env::time::{Duration, sleep_until};
use levada_env::{Env, Instant};

/// An empty file in the log directory.
const MARKER: &str = "claimed-by-another-cluster";

/// How long writes wait at a first start. The controller tries a missing node's address several times a second.
const FIRST_START: Duration = Duration::from_secs(1);

/// How long writes wait after a start that another cluster has claimed.
const AFTER_CLAIM: Duration = Duration::from_secs(5);

/// Decides whether clients may write to a node that may belong to another cluster.
pub(super) struct StartupGuard {
    env: Env,
    marker: PathBuf,
    /// When writes may begin; `None` for a node that has data of its own.
    until: Option<Instant>,
    is_claimed: AtomicBool,
    is_marked: AtomicBool,
}

impl StartupGuard {
    /// `is_new` means that this start found no data. A new node that only its own machine can reach (`is_local`) does
    /// not wait.
    pub(super) fn new(env: &Env, log_dir: &Path, is_new: bool, is_local: bool) -> Self {
        let marker = log_dir.join(MARKER);
        let is_marked = env.disk.exists(&marker);
        let first_wait = if is_local { Duration::ZERO } else { FIRST_START };
        let wait = if is_marked { Some(AFTER_CLAIM) } else { is_new.then_some(first_wait) };
        let until = wait.map(|wait| env.clock.now() + wait);
        Self { env: env.clone(), marker, until, is_claimed: false.into(), is_marked: is_marked.into() }
    }

    /// Whether a call from another cluster stops this node.
    pub(super) fn applies(&self) -> bool {
        self.until.is_some()
    }

    /// Records that another cluster knows this node's address as one of its own.
    pub(super) fn claim(&self) {
        if !self.is_claimed.swap(true, Ordering::AcqRel)
            && let Err(error) = self.env.disk.write_file_atomic(&self.marker, &[])
        {
            tracing::warn!(path = %self.marker.display(), %error, "cannot record that another cluster claims this node");
        }
    }

    /// Waits until the delay is over. Returns false if another cluster has claimed this node.
    pub(super) async fn passed(&self) -> bool {
        let Some(until) = self.until else { return true };
        if self.env.clock.now() < until && !self.is_claimed.load(Ordering::Acquire) {
            sleep_until(until).await;
        }
        let passed = !self.is_claimed.load(Ordering::Acquire);
        if passed && self.is_marked.load(Ordering::Acquire) {
            self.is_marked.store(false, Ordering::Release);
            // If the marker cannot be removed, the next start only waits again.
            let _ = self.env.disk.remove_file(&self.marker);
        }
        passed
    }
}

#[cfg(test)]
mod tests {
    use levada_env::sim::SimEnv;
    use levada_env::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_claim_rejects_waiting_writes_and_survives_a_restart() {
        let (env, dir) = (SimEnv::new(1).env(), Path::new("/data"));
        env.disk.create_dir_all(dir).unwrap();
        for is_new in [true, false] {
            let startup_guard = StartupGuard::new(&env, dir, is_new, false);
            let controller = async {
                sleep(FIRST_START / 2).await;
                startup_guard.claim();
            };
            assert!(!tokio::join!(startup_guard.passed(), controller).0);
        }
        assert!(StartupGuard::new(&env, dir, false, false).passed().await, "the other cluster has removed the node");
        assert!(!StartupGuard::new(&env, dir, false, false).applies());
    }
}
