//! What a broker's partitions need from the rest of the cluster. The cluster layer implements it.

use std::sync::Arc;

use levada_client::Transport;
use uuid::Uuid;

use super::state::{IsrChangeResult, IsrProposal};
use levada_broker_quorum::BoxFuture;

/// Another broker cannot be reached at the moment.
#[derive(Debug, Clone, thiserror::Error)]
#[error("broker {broker} cannot be reached: {cause}")]
pub struct LinkError {
    /// The broker.
    pub broker: i32,
    /// The cause.
    pub cause: String,
}

/// The link from this broker's partitions to other brokers and to the controller.
pub trait ClusterLink: Send + Sync {
    /// Connects to another broker, for follower fetches. The caller reconnects after an error.
    fn connect(&self, broker: i32) -> BoxFuture<'static, Result<Arc<dyn Transport>, LinkError>>;

    /// Asks the controller to change the ISR of a partition that this broker leads (Kafka's AlterPartition).
    fn alter_isr(&self, topic: Uuid, partition: i32, proposal: IsrProposal) -> BoxFuture<'static, IsrChangeResult>;

    /// Asks the controller to make this broker the leader, because the leader of `leader_epoch` lacks committed records
    /// that this broker has. `last_epoch` is the epoch of this broker's last record. The outcome arrives with the
    /// metadata. Returns false if the request is undecided, so that it may still take effect later.
    fn reclaim(&self, _partition: (Uuid, i32), _leader_epoch: i32, _last_epoch: i32) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Asks the controller to remove this broker's damaged replica from the ISR, and to elect another leader if
    /// necessary. The outcome arrives with the metadata.
    fn resign(&self, _partition: (Uuid, i32)) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Whether this broker's metadata includes its current registration.
    fn is_registered(&self) -> bool {
        true
    }

    /// Whether this broker may act as leader without confirmation from others. A broker that is cut off soon loses the
    /// lease, because the others elect a new leader.
    fn holds_lease(&self) -> bool {
        true
    }

    /// Resolves once this broker holds the lease.
    fn lease(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}
