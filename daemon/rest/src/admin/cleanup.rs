//! The requests with which the worker deletes the topics of dropped tables.

use super::{AdminServices, ClusterAdmin, DEADLINE, Result, error::check, usage};
use levada_bus::BoxFuture;
use levada_kafka_wire::{
    ErrorCode,
    messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest},
};
use levada_monitor::{
    cleanup::{CleanedLog, TopicRanges},
    monitor::GroupProgress,
};
use std::{collections::BTreeMap, error::Error};

/// The topics of one request (invariant 9).
const TOPICS_PER_REQUEST: usize = 500;

type Pending<'a, T> = BoxFuture<'a, Result<T, Box<dyn Error + Send + Sync>>>;

impl CleanedLog for AdminServices {
    fn ranges<'a>(&'a self, topics: &'a [String]) -> Pending<'a, BTreeMap<String, TopicRanges>> {
        Box::pin(async move {
            let mut all = BTreeMap::new();
            for chunk in topics.chunks(TOPICS_PER_REQUEST) {
                for (topic, bounds) in self.cluster.bounds_by_topic(chunk).await? {
                    all.insert(
                        topic,
                        bounds.into_iter().map(|(partition, start, end)| (partition, start..end)).collect(),
                    );
                }
            }
            Ok(all)
        })
    }

    fn groups(&self) -> Pending<'_, BTreeMap<String, GroupProgress>> {
        Box::pin(async move { Ok(usage::group_progress(&self.cluster).await?) })
    }

    fn delete_topics<'a>(&'a self, topics: &'a [String]) -> Pending<'a, Vec<String>> {
        Box::pin(async move { Ok(delete(&self.cluster, topics).await?) })
    }
}

/// A topic whose deletion is rejected holds up no other. The error is that of the first, if none is gone.
async fn delete(cluster: &ClusterAdmin, topics: &[String]) -> Result<Vec<String>> {
    let state = |name: &String| DeleteTopicState { name: Some(name.clone()), ..Default::default() };

    // Older brokers read `topic_names`, and newer ones read `topics`.
    let request = DeleteTopicsRequest {
        topics: topics.iter().map(state).collect(),
        topic_names: topics.to_vec(),
        timeout_ms: DEADLINE.as_millis() as i32,
    };
    let responses = cluster.call(request).await?.responses;

    let is_gone = |code: i16| [ErrorCode::None.code(), ErrorCode::UnknownTopicOrPartition.code()].contains(&code);
    let (gone, rejected): (Vec<_>, Vec<_>) = responses.into_iter().partition(|result| is_gone(result.error_code));

    if let Some(first) = rejected.into_iter().next().filter(|_| gone.is_empty()) {
        check(&format!("topic {}", first.name.unwrap_or_default()), first.error_code, first.error_message)?;
    }
    Ok(gone.into_iter().filter_map(|result| result.name).collect())
}
