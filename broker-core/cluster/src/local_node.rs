//! What every component knows about the node that it runs on. Nothing here changes after startup.

use std::net::IpAddr;
use std::sync::Arc;

use levada_env::{Env, Instant};
use uuid::Uuid;

use super::lease::Lease;
use super::links::Links;
use super::rules::ConfiguredRules;
use levada_broker_config::BrokerConfig;
use levada_broker_config::listeners::Endpoint;
use levada_broker_quorum::raft::RaftQuorum;
use levada_broker_quorum::{
    BoxFuture, BrokerImage, MetadataImage, MetadataQuorum, MetadataRecord, Priority, QuorumError, QuorumHandle, Turn,
};

/// This node's identity and configuration, and its handles to the metadata and to other nodes.
pub(super) struct LocalNode {
    pub env: Env,
    pub config: Arc<BrokerConfig>,
    pub rules: ConfiguredRules,
    pub advertised: Vec<Endpoint>,
    /// Identifies this start of the node.
    pub incarnation: Uuid,
    pub quorum: QuorumHandle,
    pub links: Links,
}

impl LocalNode {
    pub(super) fn id(&self) -> i32 {
        self.config.node_id
    }

    #[inline]
    pub(super) fn now(&self) -> Instant {
        self.env.clock.now()
    }

    /// Whether this node may act as a partition leader now. A standalone node needs no lease.
    pub(super) fn may_lead(&self, lease: &Lease) -> bool {
        lease.is_held(self.now()) || self.quorum.raft().is_none()
    }

    /// This node's registration in `image`, unless it is from an earlier start.
    pub(super) fn registration<'a>(&self, image: &'a MetadataImage) -> Option<&'a BrokerImage> {
        image.brokers.get(&self.id()).filter(|broker| broker.incarnation == self.incarnation)
    }
}

/// Whether all listeners are on loopback.
pub(super) fn is_local(config: &BrokerConfig) -> bool {
    let is_loopback = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    config.listeners.iter().all(|listener| is_loopback(&listener.host))
}

/// The quorum with its committed images, including leaderships that this start of the node may not act on yet. Used for
/// decisions about brokers.
pub(super) struct Committed(pub Arc<RaftQuorum>);

impl MetadataQuorum for Committed {
    fn image(&self) -> Arc<MetadataImage> {
        self.0.committed_image()
    }

    fn submit(
        &self,
        based_on: i64,
        records: Vec<MetadataRecord>,
    ) -> BoxFuture<'static, Result<Arc<MetadataImage>, QuorumError>> {
        let submitted = self.0.submit(based_on, records);
        let raft = self.0.clone();
        Box::pin(async move { submitted.await.map(|_| raft.committed_image()) })
    }

    fn turn(&self, priority: Priority) -> BoxFuture<'static, Turn> {
        self.0.turn(priority)
    }

    fn subscribe(&self, listener: Arc<dyn levada_broker_quorum::ImageListener>) {
        self.0.subscribe(listener);
    }

    fn was_removed(&self, topic: Uuid) -> bool {
        self.0.was_removed(topic)
    }
}
