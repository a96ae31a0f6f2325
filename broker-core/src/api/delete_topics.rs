//! DeleteTopics (key 20), versions 1 to 6: by name, from version 6 on by id too.
//!
//! `__consumer_offsets` is emptied rather than deleted: a new topic takes its place in the same change, and the groups and offsets in
//! memory are written into it, so that consumers go on. The topics of this node's Connect worker stay: without them it would stand still, and
//! begin without connectors at its next start.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_env::time::{Duration, timeout};
use levada_wire::ErrorCode;
use levada_wire::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use uuid::Uuid;

use super::context::RequestContext;
use super::error_map::ToErrorCode;
use super::services::Services;
use super::throttle;
use levada_broker_coordinator::group::OFFSETS_TOPIC;
use levada_broker_coordinator::transaction::TRANSACTIONS_TOPIC;
use levada_broker_quorum::topics::{TopicChangeError, find, replace};
use levada_broker_quorum::{MetadataImage, MetadataRecord, QuorumError, TopicImage, change};
use levada_broker_security::{Operation, QuotaKind, Resource};

/// How long a deletion waits for the committed offsets to go.
const FORGET_OFFSETS: Duration = Duration::from_secs(1);

pub(super) async fn handle(
    services: &Services,
    ctx: &RequestContext,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let wishes: Vec<DeleteTopicState> = if ctx.api_version >= 6 {
        request.topics
    } else {
        let by_name = |name| DeleteTopicState { name: Some(name), ..DeleteTopicState::default() };
        request.topic_names.into_iter().map(by_name).collect()
    };
    let is_over_quota = throttle::refuses_mutations(services, ctx, 5);
    let within_quota = |topic| if is_over_quota { Err((ErrorCode::ThrottlingQuotaExceeded, None)) } else { Ok(topic) };
    let image = services.quorum.image();
    let found: Vec<_> = wishes.iter().map(|wish| check(services, ctx, &image, wish).and_then(within_quota)).collect();
    let partitions: usize = found.iter().flatten().map(|topic| topic.partitions.len()).sum();
    let throttle = throttle::record(services, ctx, QuotaKind::ControllerMutation, partitions as u64);
    // All in one change: each costs a sync, and a look at every topic that there is.
    let plain = found.iter().flatten().filter(|topic| *topic.name != *OFFSETS_TOPIC).map(|topic| topic.id);
    let mut removed = remove(services, ctx, plain.collect()).await;
    let mut responses = Vec::with_capacity(wishes.len());
    for (wish, topic) in wishes.into_iter().zip(found) {
        let outcome = match topic {
            Err(refusal) => Err(refusal),
            Ok(topic) => {
                let done = match &mut removed {
                    _ if *topic.name == *OFFSETS_TOPIC => {
                        let emptied = ctx.before_deadline(empty_offsets(services, topic.id)).await;
                        emptied.unwrap_or(Err(TopicChangeError::TimedOut))
                    }
                    // Each once: a second wish for it finds it gone.
                    Ok(ids) => ids.remove(&topic.id).then_some(()).ok_or(TopicChangeError::Unknown),
                    Err(error) => Err(error.clone()),
                };
                done.map(|()| topic).map_err(|error| refusal(&wish, &error))
            }
        };
        responses.push(answer(wish, outcome));
    }
    let deleted = responses.iter().filter(|result| result.error_code == 0).filter_map(|result| result.name.clone());
    forget_offsets(services, deleted.collect()).await;
    DeleteTopicsResponse { throttle_time_ms: throttle.as_millis() as i32, responses }
}

/// Why a topic is not deleted.
type Refusal = (ErrorCode, Option<String>);

fn answer(wish: DeleteTopicState, outcome: Result<Arc<TopicImage>, Refusal>) -> DeletableTopicResult {
    match outcome {
        Ok(topic) => DeletableTopicResult {
            name: Some(topic.name.to_string()),
            topic_id: topic.id,
            ..DeletableTopicResult::default()
        },
        Err((code, error_message)) => {
            DeletableTopicResult { name: wish.name, topic_id: wish.topic_id, error_code: code.code(), error_message }
        }
    }
}

fn refusal(wish: &DeleteTopicState, error: &TopicChangeError) -> Refusal {
    match error {
        TopicChangeError::Unknown if wish.name.is_some() => (ErrorCode::UnknownTopicOrPartition, None),
        TopicChangeError::Unknown => (ErrorCode::UnknownTopicId, None),
        error => (error.error_code(), Some(error.to_string())),
    }
}

/// The topic that is to be deleted, if the caller may delete it.
fn check(
    services: &Services,
    ctx: &RequestContext,
    image: &MetadataImage,
    wish: &DeleteTopicState,
) -> Result<Arc<TopicImage>, Refusal> {
    if wish.name.is_some() != wish.topic_id.is_nil() {
        return Err((ErrorCode::InvalidRequest, Some("specify a topic name or a topic id, not both".to_owned())));
    }
    if !services.config.delete_topics {
        return Err((ErrorCode::TopicDeletionDisabled, Some("delete.topic.enable is false".to_owned())));
    }
    let allows = |operation, resource| services.authorizer.allows(&ctx.principal, operation, resource);
    // Whether a topic exists is for those who may see it, or delete all.
    let all = services.authorizer.would_allow(&ctx.principal, Operation::Delete, Resource::CLUSTER);
    if wish.name.as_deref().is_some_and(|name| !all && !allows(Operation::Describe, Resource::topic(name))) {
        return Err((ErrorCode::TopicAuthorizationFailed, None));
    }
    let Some(topic) = find(image, wish.name.as_deref(), wish.topic_id) else {
        return Err(refusal(wish, &TopicChangeError::Unknown));
    };
    if !all && !allows(Operation::Delete, Resource::topic(&topic.name)) {
        return Err((ErrorCode::TopicAuthorizationFailed, None));
    }
    if *topic.name == *OFFSETS_TOPIC && image.brokers.len() > 1 {
        let text = "__consumer_offsets can be emptied on a single node only; delete groups or their offsets instead";
        return Err((ErrorCode::InvalidRequest, Some(text.to_owned())));
    }
    if *topic.name == *TRANSACTIONS_TOPIC {
        // Invariant 6: a commit whose markers are half written would never be completed.
        let text = "__transaction_state can't be deleted: open transactions would never end. Unused ids expire after transactional.id.expiration.ms";
        return Err((ErrorCode::PolicyViolation, Some(text.to_owned())));
    }
    if services.config.worker_topics.contains(&*topic.name) {
        let text = "the Connect worker of this node keeps its connectors and their offsets in this topic; delete connectors through its REST API";
        return Err((ErrorCode::PolicyViolation, Some(text.to_owned())));
    }
    Ok(topic.clone())
}

/// Removes topics; those that were still there are the answer.
async fn remove(
    services: &Services,
    ctx: &RequestContext,
    ids: BTreeSet<Uuid>,
) -> Result<BTreeSet<Uuid>, TopicChangeError> {
    let removal = change(&*services.quorum, |image| {
        let there: BTreeSet<Uuid> = ids.iter().copied().filter(|id| image.topic_by_id(*id).is_some()).collect();
        Ok::<_, TopicChangeError>((there.iter().map(|id| MetadataRecord::RemoveTopic { id: *id }).collect(), there))
    });
    let removed = ctx.before_deadline(removal).await.unwrap_or(Err(TopicChangeError::TimedOut));
    removed.map(|(there, _)| there)
}

/// Puts a new, empty `__consumer_offsets` in the place of the old one, and what groups have in memory into it. On a task of its own: when
/// the caller goes, the second half must not be left out.
async fn empty_offsets(services: &Services, id: Uuid) -> Result<(), TopicChangeError> {
    let (quorum, groups) = (services.quorum.clone(), services.groups.clone());
    let new = services.topics.new_topic(OFFSETS_TOPIC);
    let emptied = tokio::spawn(async move {
        // What is on disk alone would be gone with it.
        let unreadable = groups.all_loaded().await;
        if unreadable > 0 {
            tracing::error!(
                unreadable,
                "groups in unreadable partitions of __consumer_offsets are deleted with the topic"
            );
        }
        change(&*quorum, |image| Ok::<_, TopicChangeError>((replace(image, id, new.clone())?, ()))).await?;
        groups.log_replaced().await;
        Ok(())
    });
    emptied.await.unwrap_or(Err(QuorumError::Closed.into()))
}

/// New topics of the same names start without the offsets that groups committed in these. That is tidying up: the
/// deletion stands without it and does not wait for it long.
async fn forget_offsets(services: &Services, topics: Vec<String>) {
    if topics.is_empty() {
        return;
    }
    let count = topics.len();
    match timeout(FORGET_OFFSETS, services.groups.topics_deleted(topics)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(count, %error, "could not delete the committed offsets of deleted topics"),
        Err(_) => tracing::debug!(count, "the committed offsets of deleted topics will be deleted later"),
    }
}
