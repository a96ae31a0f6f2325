//! Produce (key 0), versions 3 to 13. Batches are validated and queued in the order of a connection's requests. The
//! response waits for what `acks` requires (invariant 1).

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use levada_kafka_wire::ErrorCode;
use levada_kafka_wire::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData, PartitionProduceResponse,
    ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use levada_kafka_wire::records::{BatchHeader, NO_PRODUCER_ID};

use super::context::RequestContext;
use super::error_map::ToErrorCode;
use super::metrics::RequestTimer;
use super::services::Services;
use super::throttle;
use super::transactions::admission::{self, Admitted, Verification};
use super::{Begun, RequestOutcome, new_leader};
use levada_broker_log::{AppendInfo, AppendOrigin, FrameReservation, ValidationError};
use levada_broker_replica::{AppendRules, PendingAppend, ReplicaError, TopicRef};
use levada_broker_security::{Operation, QuotaKind, Resource};

/// A partition's pending append, or the reason that it was rejected.
type Slot = (i32, Result<PendingAppend, Rejection>);

/// Why an append failed or was not confirmed.
struct Rejection {
    code: ErrorCode,
    text: Option<String>,
    record: Option<i32>,
}

impl Rejection {
    fn plain(code: ErrorCode) -> Self {
        Self { code, text: None, record: None }
    }

    fn told(code: ErrorCode, text: &str) -> Self {
        Self { code, text: Some(text.to_owned()), record: None }
    }
}

impl From<ReplicaError> for Rejection {
    fn from(error: ReplicaError) -> Self {
        let record = match &error {
            ReplicaError::Invalid(ValidationError::InvalidRecord { batch_index, .. }) => *batch_index,
            _ => None,
        };
        Self { code: error.error_code(), text: Some(error.to_string()), record }
    }
}

/// The batch of an idempotent producer, which must not overtake a rejected one: see [`levada_broker_log::RejectedBatches`].
struct Sequenced {
    /// A hash of topic and partition, since the partition may not exist yet. A collision costs one retry.
    partition: u64,
    header: BatchHeader,
}

impl Sequenced {
    fn of(topic: TopicRef<'_>, data: &PartitionProduceData) -> Option<Self> {
        let header = headers(data.records.as_deref()?).next().filter(|header| header.producer_id != NO_PRODUCER_ID)?;
        Some(Self { partition: BuildHasherDefault::<DefaultHasher>::default().hash_one((topic, data.index)), header })
    }

    fn check(&self, services: &Services) -> Result<(), ErrorCode> {
        services.rejected_batches.lock().check(self.partition, &self.header)
    }

    fn record_rejection(&self, services: &Services, code: ErrorCode) {
        let is_retried = matches!(
            code,
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::KafkaStorageError
                | ErrorCode::ConcurrentTransactions
        );
        if is_retried {
            services.rejected_batches.lock().record(self.partition, &self.header, code);
        }
    }
}

struct Topic {
    reply: TopicProduceResponse,
    slots: Vec<Slot>,
}

pub(super) async fn begin(
    services: &Arc<Services>,
    ctx: &RequestContext,
    request: ProduceRequest,
    timer: RequestTimer,
) -> Begun {
    let acks = request.acks;
    let mut bytes = 0;
    let mut topics = Vec::with_capacity(request.topic_data.len());
    let mut frame = FrameReservation::new(ctx.frame_bytes);
    let blocked = reject_all(services, ctx, &request);
    // The start of a transaction waits for its coordinator. Later requests on the connection wait too, which keeps
    // their order.
    let mut admitted = match blocked {
        Some(_) => Admitted::default(),
        None => admission::admit(services, ctx, &request).await,
    };
    for (at, topic) in request.topic_data.into_iter().enumerate() {
        let by_id = ctx.api_version >= 13;
        let reference = if by_id { TopicRef::Id(topic.topic_id) } else { TopicRef::Name(&topic.name) };
        let mut slots = Vec::with_capacity(topic.partition_data.len());
        let (mut accepted_bytes, mut accepted_records) = (0, 0);
        for data in topic.partition_data {
            let (index, batches) = (data.index, data.records.as_deref().unwrap_or_default());
            let size = batches.len() as u64;
            let records: u64 = headers(batches).map(|header| header.records_count.max(0) as u64).sum();
            bytes += size;
            let sequenced = Sequenced::of(reference, &data);
            let verification = blocked.map_or_else(|| admitted.take(at, index), Err);
            let checked = sequenced.as_ref().map_or(Ok(()), |batch| batch.check(services));
            let outcome = match verification.and_then(|verification| checked.map(|()| verification)) {
                Err(code) => Err(Rejection::plain(code)),
                Ok(verification) => append(services, ctx, reference, data, verification, acks, &mut frame).await,
            };
            if let (Some(batch), Err(rejection)) = (&sequenced, &outcome) {
                batch.record_rejection(services, rejection.code);
            }
            if outcome.is_ok() {
                accepted_bytes += size;
                accepted_records += records;
            }
            slots.push((index, outcome));
        }
        services.count_traffic(reference, |traffic| {
            traffic.produces.add(slots.len() as u64);
            traffic.bytes_in.add(accepted_bytes);
            traffic.records_in.add(accepted_records);
        });
        let reply = TopicProduceResponse { name: topic.name, topic_id: topic.topic_id, ..Default::default() };
        topics.push(Topic { reply, slots });
    }
    let throttle = throttle::record_bytes(services, ctx, QuotaKind::Produce, bytes);
    Begun::Pending(Box::pin(finish(services.clone(), ctx.clone(), topics, acks, throttle, timer)))
}

/// The reason to reject the whole request, if there is one.
fn reject_all(services: &Services, ctx: &RequestContext, request: &ProduceRequest) -> Option<ErrorCode> {
    if !matches!(request.acks, -1..=1) {
        return Some(ErrorCode::InvalidRequiredAcks);
    }
    let is_allowed = match &request.transactional_id {
        Some(id) => services.authorizer.allows(&ctx.principal, Operation::Write, Resource::transactional_id(id)),
        // Without a transactional id, a transactional batch cannot be authorized.
        None => {
            let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
            !partitions
                .filter_map(|data| data.records.as_deref())
                .flat_map(headers)
                .any(|header| header.is_transactional())
        }
    };
    (!is_allowed).then_some(ErrorCode::TransactionalIdAuthorizationFailed)
}

/// The header of each batch. Validation rejects what cannot be parsed here.
fn headers(mut records: &[u8]) -> impl Iterator<Item = BatchHeader> {
    std::iter::from_fn(move || {
        if records.is_empty() {
            return None;
        }
        let header = BatchHeader::parse(records).ok()?;
        records = records.get(header.size()..).unwrap_or_default();
        Some(header)
    })
}

async fn append(
    services: &Services,
    ctx: &RequestContext,
    topic: TopicRef<'_>,
    data: PartitionProduceData,
    verification: Verification,
    acks: i16,
    frame: &mut FrameReservation,
) -> Result<PendingAppend, Rejection> {
    services.authorize_topic(&ctx.principal, Operation::Write, topic).map_err(Rejection::plain)?;
    if ctx.client_address.is_some() && !services.cluster.takes_writes().await {
        return Err(ReplicaError::NotLeader.into());
    }
    let partition = services.replicas.partition(topic, data.index).await?;
    if levada_broker_quorum::is_internal_topic(partition.topic()) {
        let text = "only the broker writes to this internal topic";
        return Err(Rejection::told(ErrorCode::InvalidTopicException, text));
    }
    let Some(records) = data.records.filter(|records| !records.is_empty()) else {
        return Err(Rejection::told(ErrorCode::InvalidRecord, "the request has no record batch for this partition"));
    };
    let guard = match verification {
        Verification::Unneeded => None,
        Verification::Verified(guard) => Some(guard),
        Verification::Skipped => return Err(ReplicaError::NotLeader.into()),
    };

    let min_insync_replicas =
        services.replicas.topic_config(topic).map_or(1, |config| config.min_insync_replicas.max(1) as usize);
    let rules = AppendRules {
        now_ms: services.env.clock.wall_ms(),
        origin: AppendOrigin::Client,
        acks,
        min_insync_replicas,
        zstd_allowed: ctx.api_version >= 7,
        transparent_allowed: ctx.is_node(),
        // Callers inside the process build their batches with this workspace's builder.
        full_validation: services.config.full_record_validation && ctx.client_address.is_some(),
    };
    let pending = partition.append_in(guard, records, rules, frame).await?;
    services.metrics.produced_batches.add(1);
    Ok(pending)
}

async fn finish(
    services: Arc<Services>,
    ctx: RequestContext,
    topics: Vec<Topic>,
    acks: i16,
    throttle: Duration,
    timer: RequestTimer,
) -> RequestOutcome {
    let mut responses = Vec::with_capacity(topics.len());
    let (mut failed, mut leaders) = (0, Vec::new());
    for Topic { mut reply, slots } in topics {
        for (index, slot) in slots {
            let outcome = match slot {
                Ok(pending) => match ctx.before_deadline(pending.acknowledged(acks)).await {
                    Some(outcome) => outcome.map_err(Rejection::from),
                    None => Err(Rejection::plain(ErrorCode::RequestTimedOut)),
                },
                Err(rejection) => Err(rejection),
            };
            let topic = if ctx.api_version >= 13 { TopicRef::Id(reply.topic_id) } else { TopicRef::Name(&reply.name) };
            if outcome.is_err() {
                failed += 1;
                services.count_traffic(topic, |traffic| traffic.failed_produces.add(1));
            }
            let mut response = partition_response(index, outcome);
            if ctx.api_version >= 10 {
                let code = ErrorCode::from_code_or_unknown(response.error_code);
                if let Some((leader_id, leader_epoch)) = new_leader::named(&services, topic, index, code) {
                    response.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
                    leaders.push(leader_id);
                }
            }
            reply.partition_responses.push(response);
        }
        responses.push(reply);
    }
    let reply = match acks {
        // The producer reads no response, so closing the connection is the only way to report an error.
        0 if failed > 0 => RequestOutcome::Disconnect,
        0 => RequestOutcome::Nothing,
        _ => {
            let throttle_time_ms = throttle.as_millis() as i32;
            let leaders = new_leader::endpoints(&services, &ctx, leaders.into_iter());
            let node_endpoints =
                leaders.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack }).collect();
            RequestOutcome::of(ProduceResponse { responses, throttle_time_ms, node_endpoints })
        }
    };
    services.metrics.finish_request(timer, reply)
}

fn partition_response(index: i32, outcome: Result<AppendInfo, Rejection>) -> PartitionProduceResponse {
    match outcome {
        Ok(info) => PartitionProduceResponse {
            index,
            base_offset: info.base_offset,
            log_append_time_ms: info.log_append_time_ms,
            log_start_offset: info.log_start_offset,
            ..Default::default()
        },
        Err(Rejection { code, text, record }) => PartitionProduceResponse {
            index,
            error_code: code.code(),
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            record_errors: record
                .map(|batch_index| BatchIndexAndErrorMessage { batch_index, batch_index_error_message: text.clone() })
                .into_iter()
                .collect(),
            error_message: text,
            ..Default::default()
        },
    }
}
