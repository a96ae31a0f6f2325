//! Batches the ISR changes of this node's partition leaders into single metadata changes.

use tokio::sync::{mpsc, oneshot};

use super::rules::ConfiguredRules;
use levada_broker_quorum::cluster::{IsrChange, IsrError, alter_isr};
use levada_broker_quorum::{MetadataRecord, PartitionImage, QuorumError, QuorumHandle, change};
use levada_broker_replica::state::IsrChangeResult;

/// The maximum number of ISR changes in one batch.
const AT_ONCE: usize = 1000;

struct Request {
    change: IsrChange,
    response: oneshot::Sender<IsrChangeResult>,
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

    /// Requests one ISR change.
    pub(super) fn alter(&self, change: IsrChange) -> impl Future<Output = IsrChangeResult> + Send + use<> {
        let requests = self.0.clone();
        async move {
            let (response, responded) = oneshot::channel();
            if requests.send(Request { change, response }).await.is_err() {
                return IsrChangeResult::Lost;
            }
            responded.await.unwrap_or(IsrChangeResult::Lost)
        }
    }
}

async fn run(quorum: QuorumHandle, rules: ConfiguredRules, mut queue: mpsc::Receiver<Request>) {
    let mut requests = Vec::new();
    while queue.recv_many(&mut requests, AT_ONCE).await > 0 {
        let responses = decide(&quorum, &rules, &requests).await;
        for (request, response) in requests.drain(..).zip(responses) {
            // The requester may no longer be the leader.
            let _ = request.response.send(response);
        }
    }
}

async fn decide(quorum: &QuorumHandle, rules: &ConfiguredRules, requests: &[Request]) -> Vec<IsrChangeResult> {
    let decided = change(quorum, |image| {
        let mut image = image.clone();
        let mut records = Vec::new();
        let responses: Vec<IsrChangeResult> = requests
            .iter()
            .map(|request| match alter_isr(&image, rules, &request.change) {
                Ok(record) => {
                    let partition = partition_of(&record);
                    image.apply_all(std::slice::from_ref(&record));
                    records.push(record);
                    partition.map_or(IsrChangeResult::Outdated, IsrChangeResult::Changed)
                }
                Err(IsrError::IneligibleReplica(_)) => IsrChangeResult::Ineligible,
                // This node has not yet seen the metadata on which the leader based its request.
                Err(IsrError::NotController) => IsrChangeResult::Lost,
                Err(_) => IsrChangeResult::Outdated,
            })
            .collect();
        Ok::<_, QuorumError>((records, responses))
    });
    match decided.await {
        Ok((responses, _)) => responses,
        Err(error) => {
            tracing::debug!(%error, "in-sync sets are not changed now");
            requests.iter().map(|_| IsrChangeResult::Lost).collect()
        }
    }
}

fn partition_of(record: &MetadataRecord) -> Option<PartitionImage> {
    match record {
        MetadataRecord::PartitionState { partition, .. } => Some(partition.clone()),
        _ => None,
    }
}
