//! From a request to the handler of its key.

use std::sync::Arc;
use std::time::Duration;

use levada_wire::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use levada_wire::{ErrorCode, RequestKind, ResponseKind};

use super::context::RequestContext;
use super::metrics::RequestTimer;
use super::response_memory::HeldMemory;
use super::services::Services;
use super::{
    alter_client_quotas, alter_configs, alter_user_scram_credentials, api_versions, create_acls, create_partitions,
    create_topics, delete_acls, delete_records, delete_topics, describe_acls, describe_client_quotas, describe_cluster,
    describe_configs, describe_log_dirs, describe_quorum, describe_topic_partitions, describe_user_scram_credentials,
    elect_leaders, envelope, fetch, find_coordinator, groups, incremental_alter_configs, init_producer_id, limits,
    list_config_resources, list_offsets, metadata, offset_for_leader_epoch, produce, reassignments, throttle,
    transactions,
};
use levada_broker_quorum::BoxFuture;
use levada_broker_security::QuotaKind;

/// How long a client's request waits for a node that starts. Then the connection is closed, so that the client tries another node.
const START_PATIENCE: Duration = Duration::from_secs(5);

/// What becomes of a request.
#[derive(Debug)]
pub(crate) enum Answer {
    /// An answer to be sent, and memory to be held until it is.
    Response(ResponseKind, HeldMemory),
    /// Nothing is sent: a produce request without acknowledgement.
    Nothing,
    /// The connection is to be closed.
    Disconnect,
}

impl Answer {
    /// An answer whose memory nobody counts.
    pub(super) fn of(response: impl Into<ResponseKind>) -> Self {
        Self::Response(response.into(), HeldMemory::default())
    }
}

/// A request whose part that must happen in order has happened.
pub(crate) enum Begun {
    /// It is done.
    Ready(Answer),
    /// The rest; other requests may be begun meanwhile. Dropping it gives up the answer, not the work.
    Pending(BoxFuture<'static, Answer>),
}

/// Whether a request may be begun while earlier ones of its connection still wait. Appends are queued in order as they
/// are begun, a fetch only reads, and what nodes say to each other has an order of its own; everything else sees the effects of all that came before it, as on Kafka, where a
/// connection has one request at a time.
pub(crate) fn may_overlap(request: &RequestKind) -> bool {
    matches!(request, RequestKind::Produce(_) | RequestKind::Fetch(_) | RequestKind::Envelope(_))
}

/// Whether a request may wait for what never comes: records, or other members.
pub(crate) fn may_wait(request: &RequestKind) -> bool {
    matches!(request, RequestKind::Fetch(_) | RequestKind::JoinGroup(_) | RequestKind::SyncGroup(_))
}

/// Do what must happen before the next request of the same connection is looked at. Requests of one connection are
/// begun one after the other.
pub(crate) async fn begin(services: &Arc<Services>, ctx: &RequestContext, request: RequestKind) -> Begun {
    if throttle::quota(services, ctx, QuotaKind::Request).is_none() {
        return begin_unmetered(services, ctx, request).await;
    }
    match throttle::metered(services, ctx, Box::pin(begin_unmetered(services, ctx, request))).await {
        Begun::Pending(rest) => {
            let (services, ctx) = (services.clone(), ctx.clone());
            Begun::Pending(Box::pin(async move { throttle::metered(&services, &ctx, rest).await }))
        }
        ready @ Begun::Ready(_) => ready,
    }
}

async fn begin_unmetered(services: &Arc<Services>, ctx: &RequestContext, request: RequestKind) -> Begun {
    let timer = services.metrics.start_request(request.api_key());
    if limits::names_too_much(&request) {
        tracing::debug!(api = %request.api_key(), "request lists too many resources");
        return Begun::Ready(Answer::Disconnect);
    }
    if !services.cluster.has_caught_up() && !may_come_early(ctx, &request) {
        let ctx = RequestContext { deadline: Some(services.env.clock.now() + START_PATIENCE), ..ctx.clone() };
        if ctx.wait(services.cluster.caught_up()).await.is_err() {
            return Begun::Ready(Answer::Disconnect);
        }
    }
    let deadline = patience(&request).map(|patience| services.env.clock.now() + patience);
    let ctx = RequestContext { deadline, ..ctx.clone() };
    match request {
        RequestKind::Produce(request) => produce::begin(services, &ctx, request, timer).await,
        RequestKind::Fetch(request) => fetch::begin(services, ctx, &request, timer),
        request => Begun::Pending(Box::pin(handle(services.clone(), ctx, request, timer))),
    }
}

/// Whether a request is served before the node has its cluster's metadata. Nodes need each other to get those. A client would hear that its
/// topics, its permissions and all brokers are gone, and librdkafka does not recover from an empty list of brokers.
fn may_come_early(ctx: &RequestContext, request: &RequestKind) -> bool {
    ctx.is_node() || matches!(request, RequestKind::ApiVersions(_) | RequestKind::Envelope(_))
}

/// How long the caller waits for the answer, as far as the request says so.
fn patience(request: &RequestKind) -> Option<Duration> {
    let millis = |millis: i32| Duration::from_millis(u64::try_from(millis).unwrap_or(0));
    // Tools that set no timeout for a change do not mean that it need not be made.
    let positive = |timeout: i32| (timeout > 0).then(|| millis(timeout));
    match request {
        // As on Kafka the time is for the other replicas. With acks=1 the record is written when the wait for the disk begins: an error would
        // have the producer send it again.
        RequestKind::Produce(request) => (request.acks == -1).then(|| millis(request.timeout_ms)),
        RequestKind::Fetch(request) => Some(millis(request.max_wait_ms)),
        RequestKind::ListOffsets(request) => positive(request.timeout_ms),
        RequestKind::CreateTopics(request) => positive(request.timeout_ms),
        RequestKind::DeleteTopics(request) => positive(request.timeout_ms),
        RequestKind::CreatePartitions(request) => positive(request.timeout_ms),
        RequestKind::DeleteRecords(request) => positive(request.timeout_ms),
        RequestKind::ElectLeaders(request) => positive(request.timeout_ms),
        RequestKind::AlterPartitionReassignments(request) => positive(request.timeout_ms),
        // Members of groups wait as long as their group says.
        _ => None,
    }
}

async fn handle(services: Arc<Services>, ctx: RequestContext, request: RequestKind, timer: RequestTimer) -> Answer {
    let (services, ctx) = (&*services, &ctx);
    let response: ResponseKind = match request {
        RequestKind::ApiVersions(r) => api_versions::handle(services, ctx, r).into(),
        RequestKind::Metadata(r) => metadata::handle(services, ctx, r).await.into(),
        RequestKind::ListOffsets(r) => list_offsets::handle(services, ctx, r).await.into(),
        RequestKind::OffsetForLeaderEpoch(r) => offset_for_leader_epoch::handle(services, ctx, r).await.into(),
        RequestKind::CreateTopics(r) => create_topics::handle(services, ctx, r).await.into(),
        RequestKind::DeleteTopics(r) => delete_topics::handle(services, ctx, r).await.into(),
        RequestKind::CreatePartitions(r) => create_partitions::handle(services, ctx, r).await.into(),
        RequestKind::DeleteRecords(r) => delete_records::handle(services, ctx, r).await.into(),
        RequestKind::DescribeConfigs(r) => describe_configs::handle(services, ctx, r).into(),
        RequestKind::AlterConfigs(r) => alter_configs::handle(services, ctx, r).await.into(),
        RequestKind::IncrementalAlterConfigs(r) => incremental_alter_configs::handle(services, ctx, r).await.into(),
        RequestKind::ListConfigResources(r) => list_config_resources::handle(services, ctx, &r).into(),
        RequestKind::DescribeTopicPartitions(r) => describe_topic_partitions::handle(services, ctx, &r).into(),
        RequestKind::ElectLeaders(r) => elect_leaders::handle(services, ctx, r).await.into(),
        RequestKind::AlterPartitionReassignments(r) => reassignments::alter(services, ctx, r).await.into(),
        RequestKind::ListPartitionReassignments(r) => reassignments::list(services, ctx, &r).into(),
        RequestKind::DescribeLogDirs(r) => describe_log_dirs::handle(services, ctx, &r).into(),
        RequestKind::DescribeQuorum(r) => describe_quorum::handle(services, ctx, r).into(),
        RequestKind::Envelope(r) => envelope::handle(services, ctx, r).await.into(),
        RequestKind::DescribeCluster(r) => describe_cluster::handle(services, ctx, r).into(),
        RequestKind::FindCoordinator(r) => find_coordinator::handle(services, ctx, r).await.into(),
        RequestKind::InitProducerId(r) => init_producer_id::handle(services, ctx, r).await.into(),
        RequestKind::AddPartitionsToTxn(r) => transactions::add_partitions(services, ctx, r).await.into(),
        RequestKind::AddOffsetsToTxn(r) => transactions::add_offsets(services, ctx, r).await.into(),
        RequestKind::EndTxn(r) => transactions::end(services, ctx, r).await.into(),
        RequestKind::WriteTxnMarkers(r) => transactions::markers::handle(services, ctx, r).await.into(),
        RequestKind::TxnOffsetCommit(r) => transactions::commit_offsets(services, ctx, r).await.into(),
        RequestKind::DescribeProducers(r) => transactions::tools::describe_producers(services, ctx, r).await.into(),
        RequestKind::DescribeTransactions(r) => transactions::tools::describe(services, ctx, r).await.into(),
        RequestKind::ListTransactions(r) => transactions::tools::list(services, ctx, &r).into(),
        RequestKind::DescribeAcls(r) => describe_acls::handle(services, ctx, r).into(),
        RequestKind::CreateAcls(r) => create_acls::handle(services, ctx, r).await.into(),
        RequestKind::DeleteAcls(r) => delete_acls::handle(services, ctx, r).await.into(),
        RequestKind::DescribeUserScramCredentials(r) => {
            describe_user_scram_credentials::handle(services, ctx, r).into()
        }
        RequestKind::AlterUserScramCredentials(r) => {
            alter_user_scram_credentials::handle(services, ctx, r).await.into()
        }
        RequestKind::DescribeClientQuotas(r) => describe_client_quotas::handle(services, ctx, &r).into(),
        RequestKind::AlterClientQuotas(r) => alter_client_quotas::handle(services, ctx, r).await.into(),
        // Connections answer these themselves; a caller inside the process has no login to change.
        RequestKind::SaslHandshake(_) => {
            let error_code = ErrorCode::IllegalSaslState.code();
            SaslHandshakeResponse { error_code, ..Default::default() }.into()
        }
        RequestKind::SaslAuthenticate(_) => {
            let error_code = ErrorCode::IllegalSaslState.code();
            SaslAuthenticateResponse { error_code, ..Default::default() }.into()
        }
        other => match groups::handle(services, ctx, other).await {
            Ok(response) => response,
            Err(other) => {
                tracing::warn!(api = %other.api_key(), "request for an unsupported API");
                return Answer::Disconnect;
            }
        },
    };
    services.metrics.finish_request(timer, Answer::of(response))
}
