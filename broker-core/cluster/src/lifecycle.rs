//! The milestones of one start of a node. One component reports each of them, and others wait for it.

use tokio::sync::watch;

/// Whether the node is a quorum member, has caught up, or must shut down.
pub(super) struct Lifecycle {
    /// True once the metadata comes from the Raft quorum.
    is_member: watch::Sender<bool>,
    /// True from the first time that this start may lead partitions. Until then the metadata may be empty or stale.
    has_caught_up: watch::Sender<bool>,
    shutdown_reason: watch::Sender<Option<String>>,
}

impl Lifecycle {
    /// A standalone node has its metadata from the start. A member has to catch up first.
    pub(super) fn new(is_member: bool) -> Self {
        Self {
            is_member: watch::Sender::new(is_member),
            has_caught_up: watch::Sender::new(!is_member),
            shutdown_reason: watch::Sender::new(None),
        }
    }

    pub(super) fn set_member(&self) {
        self.is_member.send_replace(true);
    }

    pub(super) async fn until_member(&self) {
        // Waiting fails only when the sender is dropped, and `self` holds it.
        let _ = self.is_member.subscribe().wait_for(|is_member| *is_member).await;
    }

    pub(super) fn set_caught_up(&self) {
        self.has_caught_up.send_if_modified(|has| !std::mem::replace(has, true));
    }

    #[inline]
    pub(super) fn has_caught_up(&self) -> bool {
        *self.has_caught_up.borrow()
    }

    pub(super) async fn until_caught_up(&self) {
        let _ = self.has_caught_up.subscribe().wait_for(|has| *has).await;
    }

    /// Tells the owner of the broker to stop it. `reason` is for the operator.
    pub(super) fn request_shutdown(&self, reason: String) {
        self.shutdown_reason.send_replace(Some(reason));
    }

    /// Waits for [`Self::request_shutdown`].
    pub(super) async fn shutdown_reason(&self) -> String {
        let mut reasons = self.shutdown_reason.subscribe();
        let reason = reasons.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        match reason {
            Some(reason) => reason,
            None => std::future::pending().await,
        }
    }
}
