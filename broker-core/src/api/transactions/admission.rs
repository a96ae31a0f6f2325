//! Before a transaction's first record comes into a partition, its coordinator is asked (KIP-890): clients of the first protocol have made the
//! partition part of the transaction already, which is verified; for others that happens now.
//!
//! Without this a record that was late on its way could begin a transaction that nobody ever ends, and readers of committed records would
//! stop in front of it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use levada_wire::ErrorCode;
use levada_wire::messages::AddPartitionsToTxnRequest;
use levada_wire::messages::add_partitions_to_txn::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use levada_wire::messages::produce::ProduceRequest;
use levada_wire::records::BatchHeader;

use crate::api::context::RequestContext;
use crate::api::error_map::ToErrorCode;
use crate::api::find_coordinator::leader_for;
use crate::api::services::Services;
use levada_broker_coordinator::transaction::{
    Partitions, Producer, TRANSACTIONS_TOPIC, machine::EPOCH_PER_TRANSACTION,
};
use levada_broker_log::TransactionGuard;
use levada_broker_replica::{Partition, TopicRef};
use levada_broker_security::{Operation, Resource};

/// First version of Produce whose clients leave it to the broker to make partitions part of a transaction.
const IMPLICIT: i16 = 12;

/// How often the coordinator is asked anew because a marker came meanwhile. One may: that of the transaction before, which the coordinator
/// waits for.
pub(super) const ASKED_AT_MOST: usize = 4;

/// What the coordinator said of the batches of a produce request.
#[derive(Default)]
pub(in crate::api) struct Admitted {
    /// By place of the topic in the request, and partition.
    verdicts: HashMap<(usize, i32), Result<TransactionGuard, ErrorCode>>,
}

impl Admitted {
    /// What the append of a partition's batch is to be given, or why there may be none.
    pub(crate) fn take(&mut self, topic: usize, partition: i32) -> Result<Option<TransactionGuard>, ErrorCode> {
        self.verdicts.remove(&(topic, partition)).transpose()
    }
}

/// A batch that may begin its transaction in a partition.
struct Asked {
    place: (usize, i32),
    partition: Arc<Partition>,
    sequence: i32,
    guard: TransactionGuard,
}

impl Asked {
    fn partition(&self) -> (String, i32) {
        (self.partition.topic().to_string(), self.place.1)
    }
}

/// Asks the coordinator about all batches of a request that may begin a transaction in their partition.
pub(in crate::api) async fn admit(services: &Services, ctx: &RequestContext, request: &ProduceRequest) -> Admitted {
    let mut admitted = Admitted::default();
    let Some(id) = &request.transactional_id else { return admitted };
    let mut producers: BTreeMap<Producer, Vec<Asked>> = BTreeMap::new();
    for (at, topic) in request.topic_data.iter().enumerate() {
        let reference = if ctx.api_version >= 13 { TopicRef::Id(topic.topic_id) } else { TopicRef::Name(&topic.name) };
        for data in &topic.partition_data {
            let header = data.records.as_ref().and_then(|records| BatchHeader::parse(records).ok());
            let Some(header) = header.filter(BatchHeader::is_transactional) else { continue };
            // What is wrong with the partition the append says.
            let Ok(partition) = services.replicas.partition(reference, data.index).await else { continue };
            let name = partition.topic();
            let producer = Producer { id: header.producer_id, epoch: header.producer_epoch };
            if partition.log().has_transaction(producer.id, producer.epoch)
                || !services.authorizer.would_allow(&ctx.principal, Operation::Write, Resource::topic(name))
            {
                continue;
            }
            let guard = partition.log().guard_transaction(producer.id, header.base_sequence);
            let asked = Asked { place: (at, data.index), sequence: header.base_sequence, guard, partition };
            producers.entry(producer).or_default().push(asked);
        }
    }
    let adds = ctx.api_version >= IMPLICIT;
    for (producer, mut asked) in producers {
        let mut partitions = Partitions::new();
        for (topic, index) in asked.iter().map(Asked::partition) {
            partitions.entry(topic).or_default().insert(index);
        }
        let refused = ask_guarded(services, id, producer, &partitions, adds, &mut asked).await;
        for asked in asked {
            let code = match &refused {
                Ok(refused) => refused.get(&asked.partition()).copied(),
                Err(code) => Some(*code),
            };
            let verdict = code.map_or(Ok(asked.guard), |code| Err(as_produce_says(code, adds)));
            admitted.verdicts.insert(asked.place, verdict);
        }
    }
    admitted
}

/// [`ask`], until no marker came while the coordinator was thinking: its answer is about the time after the last one then.
async fn ask_guarded(
    services: &Services,
    id: &str,
    producer: Producer,
    partitions: &Partitions,
    adds: bool,
    asked: &mut [Asked],
) -> Result<BTreeMap<(String, i32), ErrorCode>, ErrorCode> {
    for _ in 0..ASKED_AT_MOST {
        let refused = ask(services, id, producer, partitions.clone(), adds).await?;
        let mut is_current = true;
        for asked in asked.iter_mut().filter(|asked| !asked.guard.is_valid()) {
            is_current = false;
            asked.guard = asked.partition.log().guard_transaction(producer.id, asked.sequence);
        }
        if is_current {
            return Ok(refused);
        }
    }
    Err(ErrorCode::ConcurrentTransactions)
}

/// The code by which producers do the right thing: older ones try again after few.
fn as_produce_says(code: ErrorCode, adds: bool) -> ErrorCode {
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

/// Asks the coordinator of `id`, on this node or another, whether partitions are part of the producer's transaction; with `adds` they become
/// part of it. Those that are not are the answer.
pub(in crate::api) async fn ask(
    services: &Services,
    id: &str,
    producer: Producer,
    partitions: Partitions,
    adds: bool,
) -> Result<BTreeMap<(String, i32), ErrorCode>, ErrorCode> {
    let coordinator = leader_for(services, TRANSACTIONS_TOPIC, id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    if coordinator == services.config.node_id {
        return ask_here(services, id, producer, &partitions, adds).await;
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
    let answer = services.peers.ask(coordinator, request).await.map_err(|error| {
        tracing::debug!(coordinator, error, "no response from the transaction coordinator");
        ErrorCode::CoordinatorNotAvailable
    })?;
    if answer.error_code != 0 {
        return Err(ErrorCode::from_code_or_unknown(answer.error_code));
    }
    let mut refused = BTreeMap::new();
    for topic in answer.results_by_transaction.into_iter().flat_map(|transaction| transaction.topic_results) {
        for partition in topic.results_by_partition.iter().filter(|partition| partition.partition_error_code != 0) {
            let code = ErrorCode::from_code_or_unknown(partition.partition_error_code);
            refused.insert((topic.name.clone(), partition.partition_index), code);
        }
    }
    Ok(refused)
}

/// The same where this node is the coordinator.
pub(super) async fn ask_here(
    services: &Services,
    id: &str,
    producer: Producer,
    partitions: &Partitions,
    adds: bool,
) -> Result<BTreeMap<(String, i32), ErrorCode>, ErrorCode> {
    let transactions = &services.transactions;
    if adds {
        let added = transactions.add(id, producer, partitions, EPOCH_PER_TRANSACTION).await;
        return added.map(|()| BTreeMap::new()).map_err(|error| error.error_code());
    }
    let verdicts = transactions.verify(id, producer, partitions).await.map_err(|error| error.error_code())?;
    let refused =
        verdicts.into_iter().filter_map(|(partition, verdict)| Some((partition, verdict.err()?.error_code())));
    Ok(refused.collect())
}
