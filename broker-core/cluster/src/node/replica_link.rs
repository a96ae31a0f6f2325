//! What this node's partitions need from the cluster: connections, ISR changes and the leader lease.

use std::sync::Arc;

use levada_client::Transport;
use levada_env::Instant;
use uuid::Uuid;

use crate::isr_changes::IsrChanges;
use crate::lease::Lease;
use crate::local_node::LocalNode;
use levada_broker_quorum::cluster::{InSyncReplica, IsrChange, reclaim, resign};
use levada_broker_quorum::{BoxFuture, MetadataImage, MetadataQuorum, MetadataRecord, QuorumError, change};
use levada_broker_replica::state::{IsrChangeResult, IsrProposal};
use levada_broker_replica::{ClusterLink, LinkError};

/// The [`ClusterLink`] of this node's replica manager.
pub(super) struct ReplicaLink {
    node: Arc<LocalNode>,
    lease: Arc<Lease>,
    isr_changes: IsrChanges,
}

impl ReplicaLink {
    pub(super) fn new(node: Arc<LocalNode>, lease: Arc<Lease>, isr_changes: IsrChanges) -> Arc<Self> {
        Arc::new(Self { node, lease, isr_changes })
    }

    /// Submits the record that `decide` returns for this node, if the current start is registered. The caller retries
    /// after a failure. Returns false if the outcome is unknown.
    fn change_own_replica(
        &self,
        decide: impl Fn(&MetadataImage, i32) -> Option<MetadataRecord> + Send + Sync + 'static,
    ) -> BoxFuture<'static, bool> {
        let (quorum, me, incarnation) = (self.node.quorum.clone(), self.node.id(), self.node.incarnation);
        Box::pin(async move {
            let decide = |image: &MetadataImage| {
                let is_registered = image.brokers.get(&me).is_some_and(|broker| broker.incarnation == incarnation);
                Ok::<_, QuorumError>((decide(image, me).filter(|_| is_registered).into_iter().collect(), ()))
            };
            let changed = change(&quorum, decide).await;
            changed.inspect_err(|error| tracing::debug!(%error, "cannot change the partition yet")).is_ok()
        })
    }
}

impl ClusterLink for ReplicaLink {
    fn connect(&self, broker: i32) -> BoxFuture<'static, Result<Arc<dyn Transport>, LinkError>> {
        let connected = self.node.links.connect(broker);
        Box::pin(async move { connected })
    }

    fn alter_isr(&self, topic: Uuid, partition: i32, wanted: IsrProposal) -> BoxFuture<'static, IsrChangeResult> {
        let member = |(broker_id, broker_epoch)| InSyncReplica { broker_id, broker_epoch };
        let change = IsrChange {
            topic_id: topic,
            index: partition,
            leader: self.node.id(),
            leader_epoch: wanted.leader_epoch,
            partition_epoch: wanted.partition_epoch,
            isr: wanted.isr.into_iter().map(member).collect(),
            recovered: true,
        };
        Box::pin(self.isr_changes.alter(change))
    }

    fn reclaim(&self, partition: (Uuid, i32), leader_epoch: i32, last_epoch: i32) -> BoxFuture<'static, bool> {
        self.change_own_replica(move |image, me| reclaim(image, partition, me, leader_epoch, last_epoch))
    }

    fn resign(&self, partition: (Uuid, i32)) -> BoxFuture<'static, ()> {
        let rules = self.node.rules.clone();
        let resigned = self.change_own_replica(move |image, me| resign(image, &rules, partition, me));
        Box::pin(async move {
            resigned.await;
        })
    }

    fn is_registered(&self) -> bool {
        self.node.registration(&self.node.quorum.image()).is_some()
    }

    fn holds_lease(&self) -> bool {
        self.node.may_lead(&self.lease)
    }

    fn lease(&self) -> BoxFuture<'static, ()> {
        let (mut lease, clock, quorum) = (self.lease.watch(), self.node.env.clock.clone(), self.node.quorum.clone());
        Box::pin(async move {
            let is_held = |until: &Option<Instant>| until.is_some_and(|until| clock.now() < until);
            if quorum.raft().is_some() && lease.wait_for(is_held).await.is_err() {
                // The node is shutting down.
                std::future::pending::<()>().await;
            }
        })
    }
}
