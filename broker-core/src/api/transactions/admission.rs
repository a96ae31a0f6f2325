//! Checks with the coordinator before a transaction's first record is appended to a partition (KIP-890). Clients of
//! transaction protocol version 1 have already added the partition to the transaction, so it is only verified. For
//! newer clients it is added now.
//!
//! Without this, a delayed record could start a transaction that never ends, which would block `read_committed`
//! consumers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use levada_env::time::{Duration, timeout};
use levada_kafka_wire::ErrorCode;
use levada_kafka_wire::messages::AddPartitionsToTxnRequest;
use levada_kafka_wire::messages::add_partitions_to_txn::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use levada_kafka_wire::messages::produce::ProduceRequest;
use levada_kafka_wire::records::BatchHeader;

use crate::api::context::RequestContext;
use crate::api::error_map::ToErrorCode;
use crate::api::find_coordinator::leader_for;
use crate::api::services::Services;
use levada_broker_coordinator::group::OFFSETS_TOPIC;
use levada_broker_coordinator::transaction::{
    Partitions, Producer, TRANSACTIONS_TOPIC, machine::EPOCH_PER_TRANSACTION,
};
use levada_broker_log::TransactionGuard;
use levada_broker_replica::{Partition, TopicRef};
use levada_broker_security::{Operation, Resource};

/// The first version of Produce in which the broker adds partitions to a transaction implicitly.
const IMPLICIT: i16 = 12;

/// The maximum number of verification attempts. A marker that arrives during one forces a retry. One such marker is
/// expected: that of the previous transaction, which the coordinator waits for.
pub(super) const MAX_ATTEMPTS: usize = 4;

/// How long a request waits for the abort of a transaction that has lost its marker.
const ABORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The coordinator's results for the batches of a produce request.
#[derive(Default)]
pub(in crate::api) struct Admitted {
    /// Keyed by the topic's index in the request, and the partition.
    verdicts: HashMap<(usize, i32), Result<Verification, ErrorCode>>,
}

/// What the append of a batch may rely on.
pub(in crate::api) enum Verification {
    /// The batch begins no transaction.
    Unneeded,
    /// The coordinator has the partition in the batch's transaction.
    Verified(TransactionGuard),
    /// The coordinator was not asked, because the partition could not be written then. If it can by now, as when its topic has
    /// just been created, the producer must retry. The log would reject the batch with an error that ends the transaction.
    Skipped,
}

impl Admitted {
    /// The verification of a partition's batch, or the reason to reject it.
    pub(in crate::api) fn take(&mut self, topic: usize, partition: i32) -> Result<Verification, ErrorCode> {
        self.verdicts.remove(&(topic, partition)).unwrap_or(Ok(Verification::Unneeded))
    }
}

/// A batch that may begin its transaction in a partition.
struct Candidate {
    place: (usize, i32),
    partition: Arc<Partition>,
    sequence: i32,
    guard: TransactionGuard,
}

impl Candidate {
    fn partition(&self) -> (String, i32) {
        (self.partition.topic().to_string(), self.place.1)
    }
}

/// Asks the coordinator about all batches of a request that may begin a transaction in their partition.
pub(in crate::api) async fn admit(services: &Services, ctx: &RequestContext, request: &ProduceRequest) -> Admitted {
    let mut admitted = Admitted::default();
    let Some(id) = &request.transactional_id else { return admitted };
    let adds = ctx.api_version >= IMPLICIT;
    let mut producers: BTreeMap<Producer, Vec<Candidate>> = BTreeMap::new();
    for (at, topic) in request.topic_data.iter().enumerate() {
        let reference = if ctx.api_version >= 13 { TopicRef::Id(topic.topic_id) } else { TopicRef::Name(&topic.name) };
        for data in &topic.partition_data {
            let header = data.records.as_ref().and_then(|records| BatchHeader::parse(records).ok());
            let Some(header) = header.filter(BatchHeader::is_transactional) else { continue };
            let is_allowed = |partition: &Arc<Partition>| {
                services.authorizer.would_allow(&ctx.principal, Operation::Write, Resource::topic(partition.topic()))
            };
            let Some(partition) = services.replicas.partition(reference, data.index).await.ok().filter(is_allowed)
            else {
                // The append reports the error, if it persists.
                admitted.verdicts.insert((at, data.index), Ok(Verification::Skipped));
                continue;
            };
            let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
            if !adds && would_join_transaction_in_doubt(&partition, producer) {
                admitted.verdicts.insert((at, data.index), Err(ErrorCode::TransactionAbortable));
                continue;
            }
            if partition.log().has_transaction(producer.id, producer.epoch) {
                continue;
            }
            let guard = partition.log().guard_transaction(producer.id, header.base_sequence);
            let asked = Candidate { place: (at, data.index), sequence: header.base_sequence, guard, partition };
            producers.entry(producer).or_default().push(asked);
        }
    }
    for (producer, mut asked) in producers {
        let mut partitions = Partitions::new();
        for (topic, index) in asked.iter().map(Candidate::partition) {
            partitions.entry(topic).or_default().insert(index);
        }
        let rejected = verify_guarded(services, id, producer, &partitions, adds, &mut asked).await;
        for asked in asked {
            let code = match &rejected {
                Ok(rejected) => rejected.get(&asked.partition()).copied(),
                Err(code) => Some(*code),
            };
            let verdict =
                code.map_or(Ok(Verification::Verified(asked.guard)), |code| Err(produce_error_code(code, adds)));
            admitted.verdicts.insert(asked.place, verdict);
        }
    }
    admitted
}

/// Repeats [`verify_partitions`] until no marker arrives during the call, so that the result is newer than the last
/// marker.
async fn verify_guarded(
    services: &Services,
    id: &str,
    producer: Producer,
    partitions: &Partitions,
    adds: bool,
    asked: &mut [Candidate],
) -> Result<BTreeMap<(String, i32), ErrorCode>, ErrorCode> {
    for _ in 0..MAX_ATTEMPTS {
        let rejected = verify_partitions(services, id, producer, partitions.clone(), adds).await?;
        for asked in &*asked {
            if !rejected.contains_key(&asked.partition()) && !abort_orphan(services, &asked.partition, producer).await {
                return Err(ErrorCode::NotEnoughReplicas);
            }
        }
        let mut is_current = true;
        for asked in asked.iter_mut().filter(|asked| !asked.guard.is_valid()) {
            is_current = false;
            asked.guard = asked.partition.log().guard_transaction(producer.id, asked.sequence);
        }
        if is_current {
            return Ok(rejected);
        }
    }
    Err(ErrorCode::ConcurrentTransactions)
}

/// With one epoch for several transactions, the producer's batch may belong to a later transaction, whose commit would also
/// commit the one in doubt. So the producer must abort (invariant 6).
pub(super) fn would_join_transaction_in_doubt(partition: &Partition, producer: Producer) -> bool {
    partition.log().is_in_doubt(producer.id) && partition.log().has_transaction(producer.id, producer.epoch)
}

/// Aborts the transaction that a verified producer still has open from an earlier epoch, if any. Returns false if that fails.
pub(super) async fn abort_orphan(services: &Services, partition: &Arc<Partition>, producer: Producer) -> bool {
    if !partition.log().has_earlier_transaction(producer.id, producer.epoch) {
        return true;
    }
    // A task of its own, so that the abort is reported even if the request ends first.
    let abort = tokio::spawn(services.markers.clone().abort_orphan(Arc::clone(partition), producer));
    matches!(timeout(ABORT_TIMEOUT, abort).await, Ok(Ok(Ok(()))))
}

/// Maps an error to a code that producers handle correctly. Older ones retry after only a few codes.
fn produce_error_code(code: ErrorCode, adds: bool) -> ErrorCode {
    match code {
        ErrorCode::ConcurrentTransactions if adds => code,
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if !adds => ErrorCode::InvalidTxnState,
        code => code,
    }
}

/// Asks the coordinator of `id`, on this node or another, whether partitions are in the producer's transaction. With
/// `adds` they are added to it. Returns the partitions that are not.
pub(in crate::api) async fn verify_partitions(
    services: &Services,
    id: &str,
    producer: Producer,
    partitions: Partitions,
    adds: bool,
) -> Result<BTreeMap<(String, i32), ErrorCode>, ErrorCode> {
    let coordinator = leader_for(services, TRANSACTIONS_TOPIC, id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    if coordinator == services.config.node_id {
        return verify_partitions_locally(services, id, producer, &partitions, adds).await;
    }
    let topic = |(name, indexes): (String, std::collections::BTreeSet<i32>)| AddPartitionsToTxnTopic {
        name,
        partitions: indexes.into_iter().collect(),
    };
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: id.to_owned(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        verify_only: !adds,
        topics: partitions.into_iter().map(topic).collect(),
    };
    let request = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
    let response = services.peers.ask(coordinator, request).await.map_err(|error| {
        tracing::debug!(coordinator, error = error.to_string(), "no response from the transaction coordinator");
        ErrorCode::CoordinatorNotAvailable
    })?;
    if response.error_code != 0 {
        return Err(ErrorCode::from_code_or_unknown(response.error_code));
    }
    let mut rejected = BTreeMap::new();
    for topic in response.results_by_transaction.into_iter().flat_map(|transaction| transaction.topic_results) {
        for partition in topic.results_by_partition.iter().filter(|partition| partition.partition_error_code != 0) {
            let code = ErrorCode::from_code_or_unknown(partition.partition_error_code);
            rejected.insert((topic.name.clone(), partition.partition_index), code);
        }
    }
    Ok(rejected)
}

/// Like [`verify_partitions`], when this node is the coordinator.
pub(super) async fn verify_partitions_locally(
    services: &Services,
    id: &str,
    producer: Producer,
    partitions: &Partitions,
    adds: bool,
) -> Result<BTreeMap<(String, i32), ErrorCode>, ErrorCode> {
    let transactions = &services.transactions;
    if adds {
        require_known(services, partitions).await?;
        let added = transactions.add(id, producer, partitions, EPOCH_PER_TRANSACTION).await;
        return added.map(|()| BTreeMap::new()).map_err(|error| error.error_code());
    }
    let verdicts = transactions.verify(id, producer, partitions).await.map_err(|error| error.error_code())?;
    let rejected =
        verdicts.into_iter().filter_map(|(partition, verdict)| Some((partition, verdict.err()?.error_code())));
    Ok(rejected.collect())
}

/// Fails with a retriable error unless this node's metadata has all `partitions`. Their leaders may have newer metadata.
///
/// The marker writer takes an unknown partition for deleted, and its transaction would stay open there (invariant 6). A
/// later coordinator knows the partition too, because its election follows everything that this one has applied.
pub(super) async fn require_known(services: &Services, partitions: &Partitions) -> Result<(), ErrorCode> {
    if partitions.contains_key(OFFSETS_TOPIC) {
        // This topic is created on first use.
        services.topics.ensure(OFFSETS_TOPIC).await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    }
    let image = services.quorum.image();
    let is_known = partitions.iter().all(|(topic, indexes)| {
        image.topic(topic).is_some_and(|topic| indexes.iter().all(|index| topic.partition(*index).is_some()))
    });
    if is_known { Ok(()) } else { Err(ErrorCode::CoordinatorNotAvailable) }
}
