//! Confirms that a worker is still a member of its group (invariant 8).

use levada_bus::{BoxFuture, BusError, OwnerToken};
use std::sync::Arc;

/// Confirms with the cluster that a worker or task is still the owner. Fails with [`BusError::Revoked`] if it is not.
pub(crate) type OwnerCheck = Arc<dyn Fn() -> BoxFuture<'static, levada_bus::Result<()>> + Send + Sync>;

/// Tracks whether the group membership with which a lease began is still valid.
#[derive(Clone)]
pub(super) struct Membership {
    /// Revoked once the worker knows that the membership has ended.
    pub token: OwnerToken,
    pub check: OwnerCheck,
}

impl Membership {
    /// Succeeds if the coordinator confirms the membership at some point after this call began.
    pub(super) async fn confirm(&self) -> levada_bus::Result<()> {
        let response = if self.token.is_revoked() { Err(BusError::Revoked) } else { (self.check)().await };
        if response == Err(BusError::Revoked) {
            self.token.revoke();
        }
        response
    }
}
