//! Metadata (key 3), versions 0 to 13: brokers as the caller's listener sees them, topics with leaders and ids. Creates
//! topics where both sides allow it; what is created is in the answer, with its leader.

use std::collections::HashSet;
use std::sync::Arc;

use levada_wire::ErrorCode;
use levada_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use uuid::Uuid;

use super::context::RequestContext;
use super::error_map::ToErrorCode;
use super::services::Services;
use levada_broker_quorum::{BrokerState, MetadataImage, PartitionImage, TopicImage, is_internal_topic};
use levada_broker_security::{Operation, Resource};

/// Most topics that one request creates. Clients ask again for what is missing, and each costs a change of its own.
const MAX_CREATED: usize = 100;

/// Means that authorized operations were not asked for.
const NOT_ASKED: i32 = i32::MIN;

pub(super) async fn handle(services: &Services, ctx: &RequestContext, request: MetadataRequest) -> MetadataResponse {
    // A client that is sent back to a dead leader waits much longer before it asks again than the takeover takes.
    services.cluster.wait_for_takeover().await;
    let with_operations = request.include_topic_authorized_operations;
    let topics = match request.topics {
        // Version 0 has no null; there an empty list asks for everything.
        Some(topics) if ctx.api_version > 0 || !topics.is_empty() => {
            let create = request.allow_auto_topic_creation && services.config.auto_create_topics;
            let mut may_create = if create { MAX_CREATED } else { 0 };
            // Each once, as Kafka: repeating a large topic must not make the answer larger than the cluster.
            let mut seen = HashSet::new();
            let mut answers = Vec::new();
            for topic in topics {
                if seen.insert((topic.name.clone(), topic.topic_id)) {
                    answers.push(one_topic(services, ctx, topic, &mut may_create, with_operations).await);
                }
            }
            answers
        }
        _ => all_topics(services, ctx, with_operations),
    };
    let image = services.quorum.image();
    MetadataResponse {
        brokers: brokers(services, ctx, &image),
        cluster_id: Some(image.cluster_id.to_string()),
        controller_id: admin_node(services, &image),
        topics,
        cluster_authorized_operations: if request.include_cluster_authorized_operations {
            services.authorizer.authorized_operations(&ctx.principal, Resource::CLUSTER)
        } else {
            NOT_ASKED
        },
        ..MetadataResponse::default()
    }
}

/// Where clients are to send admin requests: any node serves them. librdkafka does not ask again while it waits for a controller that is
/// unknown or has just stopped, so this node stands in during an election.
fn admin_node(services: &Services, image: &MetadataImage) -> i32 {
    Some(services.quorum.controller_id()).filter(|id| image.is_active(*id)).unwrap_or(services.config.node_id)
}

/// Whether clients can reach the broker.
fn is_there(image: &MetadataImage, broker: i32) -> bool {
    image.brokers.get(&broker).is_some_and(|broker| broker.state != BrokerState::Fenced)
}

/// Replicas on brokers that are not there.
pub(super) fn offline_replicas(image: &MetadataImage, partition: &PartitionImage) -> Vec<i32> {
    partition.replicas.iter().copied().filter(|broker| !is_there(image, *broker)).collect()
}

fn brokers(services: &Services, ctx: &RequestContext, image: &MetadataImage) -> Vec<MetadataResponseBroker> {
    // librdkafka loses a second if a former leader leaves the list in the answer that names its successor.
    let lingers = |broker: i32| ctx.client_address.is_some() && services.cluster.was_just_there(broker);
    let listed = image.brokers.values().filter(|broker| is_there(image, broker.id) || lingers(broker.id));
    let brokers = listed.filter_map(|broker| {
        let endpoint = broker.endpoint(&ctx.listener)?;
        Some(MetadataResponseBroker {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            rack: broker.rack.clone(),
        })
    });
    brokers.collect()
}

fn all_topics(services: &Services, ctx: &RequestContext, with_operations: bool) -> Vec<MetadataResponseTopic> {
    let image = services.quorum.image();
    let visible = |topic: &&Arc<TopicImage>| {
        services.authorizer.would_allow(&ctx.principal, Operation::Describe, Resource::topic(&topic.name))
    };
    image.topics().filter(visible).map(|topic| describe(services, ctx, topic, with_operations)).collect()
}

async fn one_topic(
    services: &Services,
    ctx: &RequestContext,
    wish: MetadataRequestTopic,
    may_create: &mut usize,
    with_operations: bool,
) -> MetadataResponseTopic {
    let refuse = |name: Option<String>, id: Uuid, code: ErrorCode| MetadataResponseTopic {
        error_code: code.code(),
        // Before version 12 the name may not be null.
        name: if ctx.api_version >= 12 { name } else { Some(name.unwrap_or_default()) },
        topic_id: id,
        topic_authorized_operations: NOT_ASKED,
        ..MetadataResponseTopic::default()
    };
    let image = services.quorum.image();
    // Java's admin client sends an empty name beside the id.
    let Some(name) = wish.name.filter(|_| wish.topic_id.is_nil()) else {
        return match image.topic_by_id(wish.topic_id) {
            Some(topic) if can_see(services, ctx, &topic.name) => describe(services, ctx, topic, with_operations),
            Some(_) => refuse(None, wish.topic_id, ErrorCode::TopicAuthorizationFailed),
            None => refuse(None, wish.topic_id, ErrorCode::UnknownTopicId),
        };
    };
    if !can_see(services, ctx, &name) {
        return refuse(Some(name), Uuid::nil(), ErrorCode::TopicAuthorizationFailed);
    }
    if let Some(topic) = image.topic(&name) {
        return describe(services, ctx, topic, with_operations);
    }
    if *may_create == 0 || is_internal_topic(&name) {
        let code = match levada_broker_quorum::check_topic_name(&name) {
            Ok(()) => ErrorCode::UnknownTopicOrPartition,
            Err(error) => error.error_code(),
        };
        // What the caller may do with it counts from the moment at which somebody creates it.
        let topic_authorized_operations = operations(services, ctx, &name, with_operations);
        return MetadataResponseTopic { topic_authorized_operations, ..refuse(Some(name), Uuid::nil(), code) };
    }
    let allowed = services.authorizer.would_allow(&ctx.principal, Operation::Create, Resource::CLUSTER)
        || services.authorizer.allows(&ctx.principal, Operation::Create, Resource::topic(&name));
    if !allowed {
        return refuse(Some(name), Uuid::nil(), ErrorCode::TopicAuthorizationFailed);
    }
    *may_create -= 1;
    match services.topics.ensure(&name).await {
        Ok(topic) => describe(services, ctx, &topic, with_operations),
        Err(error) => refuse(Some(name), Uuid::nil(), error.error_code()),
    }
}

fn can_see(services: &Services, ctx: &RequestContext, name: &str) -> bool {
    services.authorizer.allows(&ctx.principal, Operation::Describe, Resource::topic(name))
}

fn operations(services: &Services, ctx: &RequestContext, topic: &str, are_asked: bool) -> i32 {
    if are_asked {
        services.authorizer.authorized_operations(&ctx.principal, Resource::topic(topic))
    } else {
        NOT_ASKED
    }
}

fn describe(
    services: &Services,
    ctx: &RequestContext,
    topic: &TopicImage,
    with_operations: bool,
) -> MetadataResponseTopic {
    let image = services.quorum.image();
    let has_leader = |partition: &PartitionImage| is_there(&image, partition.leader);
    let partitions = (0..).zip(&topic.partitions).map(|(index, partition)| MetadataResponsePartition {
        error_code: if has_leader(partition) { ErrorCode::None } else { ErrorCode::LeaderNotAvailable }.code(),
        partition_index: index,
        leader_id: partition.leader,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replicas.clone(),
        isr_nodes: partition.isr.clone(),
        offline_replicas: offline_replicas(&image, partition),
    });
    MetadataResponseTopic {
        name: Some(topic.name.to_string()),
        topic_id: topic.id,
        is_internal: topic.is_internal(),
        partitions: partitions.collect(),
        topic_authorized_operations: operations(services, ctx, &topic.name, with_operations),
        ..MetadataResponseTopic::default()
    }
}
