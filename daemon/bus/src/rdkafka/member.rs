//! The end of a consumer's membership: when its task closes or drops it, or when its owner is revoked while the task hangs.

use super::{
    auth::Auth,
    client::{ConsumerClient, Event},
};
use crate::{ConsumerOptions, OwnerToken};
use levada_client::call;
use levada_env::{Instant, time};
use levada_wire::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use rdkafka::consumer::Consumer;
use std::{sync::Arc, time::Duration};
use tokio::{sync::oneshot, task::JoinHandle};

/// How long each step of leaving may take, and the time between two looks at the client.
const PATIENCE: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(5);

/// A task that leaves the group. If that fails, the group goes on when the session ends.
pub(super) struct Member {
    /// Dropping it begins the leaving.
    stay: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Member {
    pub(super) fn new(
        access: &Arc<Auth>,
        client: Arc<ConsumerClient>,
        options: &ConsumerOptions,
        owner: OwnerToken,
    ) -> Self {
        let (stay, dropped) = oneshot::channel();
        let (own, group, instance_id) = (access.clone(), options.group.clone(), options.instance_id.clone());
        let task = access.runtime.spawn(async move {
            tokio::select! {
                _ = dropped => {}
                () = owner.revoked() => {}
            }
            let member_id = client.member_id();
            close(&client).await;
            // librdkafka may keep a static member in its group, whose partitions nobody would then read for a session.
            if instance_id.is_some() && !member_id.is_empty() {
                let members = vec![MemberIdentity { member_id, group_instance_id: instance_id, reason: None }];
                let request = LeaveGroupRequest { group_id: group.clone(), members, ..LeaveGroupRequest::default() };
                if let Err(error) = call(&own.cluster, request, PATIENCE).await {
                    tracing::warn!(group, %error, "could not leave the group; the group rebalances when the session expires");
                }
            }
        });
        Self { stay, task }
    }

    pub(super) async fn leave(self) {
        drop(self.stay);
        let _ = self.task.await;
    }
}

/// Gives up the partitions first, and closes the client afterwards.
///
/// A client that is closing does not wait for the answer to an earlier rebalance. It ends and drops the calls in its queue, so a
/// late `unassign` would block its thread for ever.
async fn close(client: &ConsumerClient) {
    client.unsubscribe();
    let _ = client.unassign();
    while client.next().is_some() {}
    let (is_closing, deadline) = (client.close_queue().is_ok(), Instant::now() + PATIENCE);
    loop {
        // librdkafka postpones `unsubscribe` during a rebalance. The close may then revoke partitions, and waits for this answer.
        while let Some(is_revoke) = client.next().map(|event| matches!(event, Event::Revoke)) {
            if is_revoke {
                let _ = client.unassign();
            }
        }
        if !is_closing || client.closed() || Instant::now() >= deadline {
            return;
        }
        time::sleep(LOOK).await;
    }
}
