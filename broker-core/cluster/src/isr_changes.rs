//! Leaders of partitions ask for other in-sync sets: many at once become one change of the metadata.

use tokio::sync::{mpsc, oneshot};

use super::rules::ConfiguredRules;
use levada_broker_quorum::cluster::{IsrChange, IsrError, alter_isr};
use levada_broker_quorum::{MetadataRecord, PartitionImage, QuorumError, QuorumHandle, change};
use levada_broker_replica::state::IsrAnswer;

/// Most sets that change at a time.
const AT_ONCE: usize = 1000;

struct Request {
    change: IsrChange,
    answer: oneshot::Sender<IsrAnswer>,
}

/// The queue of ISR change requests.
pub(super) struct IsrChanges(mpsc::Sender<Request>);

impl IsrChanges {
    /// Submits requests until this is dropped.
    pub(super) fn start(quorum: QuorumHandle, rules: ConfiguredRules) -> Self {
        let (requests, queue) = mpsc::channel(AT_ONCE);
        tokio::spawn(run(quorum, rules, queue));
        Self(requests)
    }

    /// Asks for one set.
    pub(super) fn alter(&self, change: IsrChange) -> impl Future<Output = IsrAnswer> + Send + use<> {
        let requests = self.0.clone();
        async move {
            let (answer, answered) = oneshot::channel();
            if requests.send(Request { change, answer }).await.is_err() {
                return IsrAnswer::Lost;
            }
            answered.await.unwrap_or(IsrAnswer::Lost)
        }
    }
}

async fn run(quorum: QuorumHandle, rules: ConfiguredRules, mut queue: mpsc::Receiver<Request>) {
    let mut requests = Vec::new();
    while queue.recv_many(&mut requests, AT_ONCE).await > 0 {
        let answers = decide(&quorum, &rules, &requests).await;
        for (request, answer) in requests.drain(..).zip(answers) {
            // Who asked may have stopped leading.
            let _ = request.answer.send(answer);
        }
    }
}

async fn decide(quorum: &QuorumHandle, rules: &ConfiguredRules, requests: &[Request]) -> Vec<IsrAnswer> {
    let decided = change(quorum, |image| {
        let mut image = image.clone();
        let mut records = Vec::new();
        let answers: Vec<IsrAnswer> = requests
            .iter()
            .map(|request| match alter_isr(&image, rules, &request.change) {
                Ok(record) => {
                    let partition = partition_of(&record);
                    image.apply_all(std::slice::from_ref(&record));
                    records.push(record);
                    partition.map_or(IsrAnswer::Outdated, IsrAnswer::Changed)
                }
                Err(IsrError::IneligibleReplica(_)) => IsrAnswer::Ineligible,
                // This node has not seen the metadata yet that the leader acted upon.
                Err(IsrError::NotController) => IsrAnswer::Lost,
                Err(_) => IsrAnswer::Outdated,
            })
            .collect();
        Ok::<_, QuorumError>((records, answers))
    });
    match decided.await {
        Ok((answers, _)) => answers,
        Err(error) => {
            tracing::debug!(%error, "in-sync sets are not changed now");
            requests.iter().map(|_| IsrAnswer::Lost).collect()
        }
    }
}

fn partition_of(record: &MetadataRecord) -> Option<PartitionImage> {
    match record {
        MetadataRecord::PartitionState { partition, .. } => Some(partition.clone()),
        _ => None,
    }
}
