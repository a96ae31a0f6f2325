//! Handlers under an authorizer that does not allow everything.

mod permissions;
mod transactions;

use std::path::Path;
use std::sync::Arc;

use levada_env::sim::SimEnv;
use levada_kafka_wire::kinds::TypedRequest;
use levada_kafka_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use levada_kafka_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use levada_kafka_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use levada_kafka_wire::{ErrorCode, versions};
use tokio::sync::watch;
use uuid::Uuid;

use super::{Begun, Cancellation, RequestContext, RequestOutcome, Services, begin};
use levada_broker_config::BrokerConfig;
use levada_broker_security::{Authorizer, Operation, Principal, Resource};

/// Allows everything but topics called `secret`.
struct NoSecrets;

impl Authorizer for NoSecrets {
    fn allows(&self, _: &Principal, _: Operation, resource: Resource<'_>) -> bool {
        resource.name != "secret"
    }
}

async fn ask<R: TypedRequest>(services: &Arc<Services>, request: R) -> R::Response {
    ask_at(services, versions::served_versions(R::KEY).unwrap().max, request).await
}

async fn ask_at<R: TypedRequest>(services: &Arc<Services>, version: i16, request: R) -> R::Response {
    let (_stop, stopping) = watch::channel(false);
    let ctx = RequestContext::in_process("PLAINTEXT".into(), "test", version, Cancellation::new(stopping));
    let reply = match begin(services, &ctx, request.into()).await {
        Begun::Ready(reply) => reply,
        Begun::Pending(rest) => rest.await,
    };
    let RequestOutcome::Response(response, _) = reply else { panic!("{reply:?}") };
    response.try_into().unwrap_or_else(|_| panic!("answer of another API"))
}

#[tokio::test(start_paused = true)]
async fn offsets_of_an_unauthorized_topic_are_neither_returned_nor_deleted() {
    let sim = SimEnv::new(1);
    let config = BrokerConfig::from_map(Path::new("/data"), &std::collections::BTreeMap::new()).unwrap();
    let mut services = crate::broker::open(sim.env(), config, Vec::new()).await.unwrap();
    let mut topics: Vec<(&str, Uuid)> = Vec::new();
    for name in ["open", "secret"] {
        topics.push((name, services.topics.ensure(name).await.unwrap().id));
    }
    let partition = OffsetCommitRequestPartition { committed_offset: 7, ..OffsetCommitRequestPartition::default() };
    let topic = |(_, topic_id): &(&str, Uuid)| OffsetCommitRequestTopic {
        topic_id: *topic_id,
        partitions: vec![partition.clone()],
        ..OffsetCommitRequestTopic::default()
    };
    let topics_committed = topics.iter().map(topic).collect();
    let commit = OffsetCommitRequest { group_id: "g".into(), topics: topics_committed, ..Default::default() };
    let committed = ask(&services, commit).await;
    assert!(committed.topics.iter().all(|topic| topic.partitions[0].error_code == 0));
    Arc::get_mut(&mut services).expect("nobody else has them").authorizer = Arc::new(NoSecrets);

    let topic = |(_, topic_id): &(&str, Uuid)| OffsetFetchRequestTopics {
        topic_id: *topic_id,
        partition_indexes: vec![0],
        ..OffsetFetchRequestTopics::default()
    };
    let asked = [Some(topics.iter().map(topic).collect()), None];
    let mut told = Vec::new();
    for topics in asked {
        let groups = vec![OffsetFetchRequestGroup { group_id: "g".into(), topics, ..Default::default() }];
        let reply = ask(&services, OffsetFetchRequest { groups, ..OffsetFetchRequest::default() }).await;
        let topics = reply.groups.into_iter().flat_map(|group| group.topics);
        told.push(topics.map(|t| (t.partitions[0].committed_offset, t.partitions[0].error_code)).collect::<Vec<_>>());
    }
    let rejected = ErrorCode::TopicAuthorizationFailed.code();
    assert_eq!(told, [vec![(7, 0), (-1, rejected)], vec![(7, 0)]]);

    let topic = |(name, _): &(&str, Uuid)| OffsetDeleteRequestTopic {
        name: (*name).to_owned(),
        partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
    };
    let deletion = OffsetDeleteRequest { group_id: "g".into(), topics: topics.iter().map(topic).collect() };
    let reply = ask(&services, deletion).await;
    let codes: Vec<i16> = reply.topics.iter().map(|topic| topic.partitions[0].error_code).collect();
    assert_eq!(codes, [0, rejected]);
}

#[tokio::test(start_paused = true)]
async fn the_transaction_state_topic_cannot_be_deleted() {
    use levada_kafka_wire::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};

    let sim = SimEnv::new(1);
    let config = BrokerConfig::from_map(Path::new("/data"), &std::collections::BTreeMap::new()).unwrap();
    let services = crate::broker::open(sim.env(), config, Vec::new()).await.unwrap();
    let topic_id = services.topics.ensure("__transaction_state").await.unwrap().id;
    let topics = vec![DeleteTopicState { name: None, topic_id }];
    let reply = ask(&services, DeleteTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() }).await;
    assert_eq!(reply.responses[0].error_code, ErrorCode::PolicyViolation.code());
    assert!(services.quorum.image().topic_by_id(topic_id).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_transaction_includes_no_partition_that_its_coordinator_does_not_know_yet() {
    use super::transactions::admission::verify_partitions;

    let config = BrokerConfig::from_map(Path::new("/data"), &std::collections::BTreeMap::new()).unwrap();
    let services = crate::broker::open(SimEnv::new(1).env(), config, Vec::new()).await.unwrap();
    let producer = services.transactions.init("a", 60_000, None).await.unwrap();
    // This is the request of a leader with newer metadata.
    let add = |index| verify_partitions(&services, "a", producer, [("new".to_owned(), [index].into())].into(), true);
    assert_eq!(add(0).await, Err(ErrorCode::CoordinatorNotAvailable));
    services.topics.ensure("new").await.unwrap();
    assert_eq!(add(99).await, Err(ErrorCode::CoordinatorNotAvailable));
    assert!(services.transactions.describe("a").await.unwrap().partitions.is_empty());
    assert_eq!(add(0).await, Ok([].into()));
}
