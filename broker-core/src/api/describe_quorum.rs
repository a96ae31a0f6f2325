//! DescribeQuorum (key 55), versions 0 to 2: the members of the metadata quorum and their progress. Offsets are those
//! of the Raft log, and -1 if this node does not know them.

use levada_wire::ErrorCode;
use levada_wire::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData, Listener, Node, ReplicaState,
};

use super::context::RequestContext;
use super::services::Services;
use levada_broker_cluster::{QuorumMember, QuorumView};
use levada_broker_quorum::METADATA_TOPIC;
use levada_broker_security::{Operation, Resource};

pub(super) fn handle(
    services: &Services,
    ctx: &RequestContext,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    if !services.authorizer.allows(&ctx.principal, Operation::Describe, Resource::CLUSTER) {
        return DescribeQuorumResponse {
            error_code: ErrorCode::ClusterAuthorizationFailed.code(),
            ..DescribeQuorumResponse::default()
        };
    }
    let view = services.cluster.quorum_view();
    let now_ms = services.env.clock.wall_ms();
    let topics = request.topics.into_iter().map(|topic| {
        let is_metadata = topic.topic_name == METADATA_TOPIC;
        let partitions = topic.partitions.iter().map(|partition| match partition.partition_index {
            0 if is_metadata => describe(&view, now_ms),
            other => DescribeQuorumResponsePartitionData {
                partition_index: other,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
                ..DescribeQuorumResponsePartitionData::default()
            },
        });
        let partitions = partitions.collect();
        DescribeQuorumResponseTopicData { topic_name: topic.topic_name, partitions }
    });
    let topics = topics.collect();
    DescribeQuorumResponse { topics, nodes: nodes(services, ctx), ..DescribeQuorumResponse::default() }
}

fn describe(view: &QuorumView, now_ms: i64) -> DescribeQuorumResponsePartitionData {
    let replica = |member: &QuorumMember| ReplicaState {
        replica_id: member.broker_id,
        log_end_offset: member.log_end_offset,
        last_caught_up_timestamp: if member.broker_id == view.leader { now_ms } else { -1 },
        ..ReplicaState::default()
    };
    let (voters, observers): (Vec<&QuorumMember>, Vec<&QuorumMember>) =
        view.members.iter().partition(|member| member.votes);
    DescribeQuorumResponsePartitionData {
        leader_id: view.leader,
        leader_epoch: view.epoch,
        high_watermark: view.high_watermark,
        current_voters: voters.into_iter().map(replica).collect(),
        observers: observers.into_iter().map(replica).collect(),
        ..DescribeQuorumResponsePartitionData::default()
    }
}

/// The nodes, which only version 2 and later include.
fn nodes(services: &Services, ctx: &RequestContext) -> Vec<Node> {
    if ctx.api_version < 2 {
        return Vec::new();
    }
    let image = services.quorum.image();
    let node = |broker: &levada_broker_quorum::BrokerImage| {
        let listeners = broker.endpoints.iter().map(|endpoint| Listener {
            name: endpoint.name.to_string(),
            host: endpoint.host.clone(),
            port: endpoint.port,
        });
        Node { node_id: broker.id, listeners: listeners.collect() }
    };
    image.brokers.values().map(node).collect()
}
