//! What handlers work with. One per broker; handed by reference to every handler.

use std::sync::Arc;

use levada_env::Env;
use levada_tls::ClientTls;
use levada_wire::ErrorCode;
use parking_lot::Mutex;

use super::fetch::FetchSessionCache;
use super::metrics::Metrics;
use super::peers::Peers;
use super::response_memory::ResponseMemory;
use super::topic_creation::TopicCreator;
use super::transactions::markers::PartitionMarkers;
use levada_broker_cluster::Cluster;
use levada_broker_config::BrokerConfig;
use levada_broker_coordinator::group::GroupCoordinator;
use levada_broker_coordinator::transaction::TransactionCoordinator;
use levada_broker_log::{LogManager, RejectedBatches};
use levada_broker_quorum::{MetadataQuorum, ProducerIdAllocator};
use levada_broker_replica::{Counter, ReplicaManager, TopicRef, Traffic};
use levada_broker_security::{Authorizer, Logins, Operation, Principal, QuotaManager, Resource};

/// Everything below the APIs.
pub struct Services {
    /// Clock and randomness.
    pub env: Env,
    /// What the broker was started with.
    pub config: Arc<BrokerConfig>,
    /// Cluster metadata.
    pub quorum: Arc<dyn MetadataQuorum>,
    /// Other nodes.
    pub cluster: Arc<Cluster>,
    /// How connections to them are encrypted.
    pub node_tls: Option<Arc<ClientTls>>,
    /// Makes topics with the broker's defaults.
    pub topics: TopicCreator,
    /// Partitions.
    pub replicas: Arc<ReplicaManager>,
    /// Logs, for what concerns them all.
    pub logs: Arc<LogManager>,
    /// Groups and their offsets.
    pub groups: GroupCoordinator,
    /// Transactional producers.
    pub transactions: TransactionCoordinator,
    /// Ends their transactions in partitions.
    pub markers: PartitionMarkers,
    /// Other nodes, for what concerns transactions.
    pub peers: Arc<Peers>,
    /// Other nodes, for the lag metrics. These connections are separate, so that a scrape never delays a transaction.
    pub lag_peers: Arc<Peers>,
    /// Checks who connects.
    pub logins: Logins,
    /// Asked per resource.
    pub authorizer: Arc<dyn Authorizer>,
    /// Counts what clients use.
    pub quotas: QuotaManager,
    /// Incremental fetch sessions.
    pub sessions: FetchSessionCache,
    /// Memory that answers hold on their way out.
    pub answer_memory: ResponseMemory,
    /// Ids for idempotent producers.
    pub producer_ids: Arc<ProducerIdAllocator>,
    /// Batches that were rejected before they reached a log, by a hash of their topic and partition.
    pub(crate) rejected_batches: Mutex<RejectedBatches<u64, ErrorCode>>,
    /// Counters.
    pub metrics: Arc<Metrics>,
}

impl Services {
    /// Applies `count` to the counters of all topics, and to those of `topic` if it exists.
    pub(super) fn count_traffic(&self, topic: TopicRef<'_>, count: impl Fn(&Traffic<Counter>)) {
        count(&self.metrics.traffic);
        self.replicas.with_traffic(topic, count);
    }

    /// Checks the permission for a topic. Call it before looking for a partition, whose errors would tell what exists and who leads it.
    pub(super) fn authorize_topic(
        &self,
        principal: &Principal,
        operation: Operation,
        topic: TopicRef<'_>,
    ) -> Result<(), ErrorCode> {
        if !self.authorizer.has_acls() {
            return Ok(());
        }
        let allows = |name: &str| self.authorizer.allows(principal, operation, Resource::topic(name));
        let is_allowed = match topic {
            TopicRef::Name(name) => allows(name),
            TopicRef::Id(id) => allows(&self.quorum.image().topic_by_id(id).ok_or(ErrorCode::UnknownTopicId)?.name),
        };
        if is_allowed { Ok(()) } else { Err(ErrorCode::TopicAuthorizationFailed) }
    }
}
