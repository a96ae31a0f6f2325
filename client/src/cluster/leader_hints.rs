//! What responses reveal about leaders and coordinators, beyond what was requested. Pure.

use super::view::{Node, View};
use levada_wire::{ErrorCode, ResponseKind, messages::FindCoordinatorResponse};
use parking_lot::RwLock;

/// Whether a partition's error says that another broker, or nobody, leads it now.
fn is_about_leaders(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::LeaderNotAvailable
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::UnknownLeaderEpoch
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::InconsistentTopicId
                | ErrorCode::ReplicaNotAvailable
                | ErrorCode::KafkaStorageError
        )
    )
}

/// A partition that the broker asked does not lead, and who does if it says so (KIP-951).
struct Refusal {
    topic: String,
    partition: i32,
    leader: i32,
    epoch: i32,
    node: Option<Node>,
}

/// Takes in what a response for partitions says of their leaders.
pub(super) fn of_leaders(view: &RwLock<View>, answer: &ResponseKind) {
    let refusals = refusals(&view.read(), answer);
    if refusals.is_empty() {
        return;
    }
    let mut view = view.write();
    for refusal in refusals {
        let Refusal { topic, partition, leader, epoch, node } = refusal;
        if !view.hint(&topic, partition, leader, epoch, node) {
            view.doubt(&topic);
        }
    }
}

fn refusals(view: &View, answer: &ResponseKind) -> Vec<Refusal> {
    let mut refusals = Vec::new();
    let mut plain = |topic: &str, partition, code| {
        if is_about_leaders(code) {
            refusals.push(Refusal { topic: topic.to_owned(), partition, leader: -1, epoch: -1, node: None });
        }
    };
    match answer {
        ResponseKind::Produce(answer) => {
            for topic in &answer.responses {
                for found in topic.partition_responses.iter().filter(|found| is_about_leaders(found.error_code)) {
                    let (leader, epoch) = (found.current_leader.leader_id, found.current_leader.leader_epoch);
                    let endpoint = answer.node_endpoints.iter().find(|node| node.node_id == leader);
                    let node = endpoint.and_then(|found| node(leader, &found.host, found.port));
                    let topic = name(view, &topic.name, topic.topic_id);
                    refusals.push(Refusal { topic, partition: found.index, leader, epoch, node });
                }
            }
        }
        ResponseKind::Fetch(answer) => {
            for topic in &answer.responses {
                for found in topic.partitions.iter().filter(|found| is_about_leaders(found.error_code)) {
                    let (leader, epoch) = (found.current_leader.leader_id, found.current_leader.leader_epoch);
                    let endpoint = answer.node_endpoints.iter().find(|node| node.node_id == leader);
                    let node = endpoint.and_then(|found| node(leader, &found.host, found.port));
                    let topic = name(view, &topic.topic, topic.topic_id);
                    refusals.push(Refusal { topic, partition: found.partition_index, leader, epoch, node });
                }
            }
        }
        ResponseKind::ListOffsets(answer) => {
            for topic in &answer.topics {
                topic.partitions.iter().for_each(|found| plain(&topic.name, found.partition_index, found.error_code));
            }
        }
        ResponseKind::OffsetForLeaderEpoch(answer) => {
            for topic in &answer.topics {
                topic.partitions.iter().for_each(|found| plain(&topic.topic, found.partition, found.error_code));
            }
        }
        ResponseKind::DeleteRecords(answer) => {
            for topic in &answer.topics {
                topic.partitions.iter().for_each(|found| plain(&topic.name, found.partition_index, found.error_code));
            }
        }
        _ => {}
    }
    refusals
}

fn node(id: i32, host: &str, port: i32) -> Option<Node> {
    Some(Node { id, host: host.to_owned(), port: u16::try_from(port).ok()? })
}

fn name(view: &View, name: &str, id: uuid::Uuid) -> String {
    match view.name_of(id) {
        Some(known) if name.is_empty() => known.to_string(),
        _ => name.to_owned(),
    }
}

/// Whether a coordinator's response says that it is none, or none any more.
pub(super) fn is_not_coordinator(answer: &ResponseKind) -> bool {
    let code = match answer {
        ResponseKind::JoinGroup(answer) => answer.error_code,
        ResponseKind::SyncGroup(answer) => answer.error_code,
        ResponseKind::Heartbeat(answer) => answer.error_code,
        ResponseKind::LeaveGroup(answer) => answer.error_code,
        ResponseKind::OffsetDelete(answer) => answer.error_code,
        ResponseKind::ConsumerGroupHeartbeat(answer) => answer.error_code,
        ResponseKind::InitProducerId(answer) => answer.error_code,
        ResponseKind::AddOffsetsToTxn(answer) => answer.error_code,
        ResponseKind::EndTxn(answer) => answer.error_code,
        ResponseKind::OffsetCommit(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.next().map_or(0, |found| found.error_code)
        }
        ResponseKind::TxnOffsetCommit(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.next().map_or(0, |found| found.error_code)
        }
        ResponseKind::AddPartitionsToTxn(answer) => {
            let older = answer.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
            older.map(|found| found.partition_error_code).next().unwrap_or(answer.error_code)
        }
        ResponseKind::OffsetFetch(answer) => answer.groups.first().map_or(answer.error_code, |found| found.error_code),
        ResponseKind::DescribeGroups(answer) => answer.groups.first().map_or(0, |found| found.error_code),
        ResponseKind::DeleteGroups(answer) => answer.results.first().map_or(0, |found| found.error_code),
        ResponseKind::ConsumerGroupDescribe(answer) => answer.groups.first().map_or(0, |found| found.error_code),
        _ => 0,
    };
    matches!(ErrorCode::from_code(code), Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable))
}

/// Takes in which coordinators were found; `kind` is that of the request.
pub(super) fn of_coordinators(view: &mut View, kind: i8, answer: &FindCoordinatorResponse) {
    for found in answer.coordinators.iter().filter(|found| found.error_code == 0) {
        if let Ok(port) = u16::try_from(found.port) {
            let node = Node { id: found.node_id, host: found.host.clone(), port };
            view.set_coordinator((kind, found.key.clone()), node);
        }
    }
}
