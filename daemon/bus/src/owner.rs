//! The token that permits writes on a task's behalf.

use super::{BusError, Result};
use levada_client::producer::Gate;
use parking_lot::{RwLock, RwLockReadGuard};
use std::sync::Arc;
use tokio::sync::watch;

/// The permission to append and commit for one run of a task (invariant 8).
///
/// Bus handles hold the token while they submit a request. [`OwnerToken::revoke`] waits for such a submission, so the
/// run writes nothing after `revoke` has returned. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct OwnerToken(Arc<State>);

#[derive(Debug, Default)]
struct State {
    revoked: RwLock<bool>,
    /// Notifies the tasks that wait for the revocation.
    notifier: watch::Sender<bool>,
}

/// Proves that the token is valid, and blocks its revocation until dropped. Hold it during a submission, never during a
/// wait.
#[must_use]
pub struct OwnerGuard<'a> {
    _read: RwLockReadGuard<'a, bool>,
}

impl OwnerToken {
    /// A valid token.
    pub fn new() -> Self {
        Self::default()
    }

    /// Blocks revocation for the duration of a submission.
    pub fn hold(&self) -> Result<OwnerGuard<'_>> {
        // The lock is recursive: a store may hold it around a bus call that takes it again, and a waiting revocation
        // would otherwise deadlock both.
        let read = self.0.revoked.read_recursive();
        if *read { Err(BusError::Revoked) } else { Ok(OwnerGuard { _read: read }) }
    }

    /// Revokes the token and all its clones. Idempotent.
    pub fn revoke(&self) {
        *self.0.revoked.write() = true;
        self.0.notifier.send_replace(true);
    }

    /// Whether the token is revoked.
    pub fn is_revoked(&self) -> bool {
        *self.0.revoked.read()
    }

    /// A receiver that becomes true when the token is revoked.
    pub fn watch(&self) -> watch::Receiver<bool> {
        self.0.notifier.subscribe()
    }

    /// Waits until the token is revoked.
    pub async fn revoked(&self) {
        // The sender lives as long as this token does.
        let _ = self.watch().wait_for(|revoked| *revoked).await;
    }
}

impl Gate for OwnerToken {
    fn pass(&self, submit: &mut dyn FnMut()) -> bool {
        self.hold().map(|_guard| submit()).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revocation_reaches_every_clone() {
        let token = OwnerToken::new();
        let handle = token.clone();
        drop(handle.hold().unwrap());
        token.revoke();
        assert_eq!(handle.hold().err(), Some(BusError::Revoked));
    }

    #[tokio::test]
    async fn waiters_wake_on_revocation() {
        let token = OwnerToken::new();
        let waiter = tokio::spawn({
            let token = token.clone();
            async move { token.revoked().await }
        });
        tokio::task::yield_now().await;
        token.revoke();
        waiter.await.unwrap();
    }
}
