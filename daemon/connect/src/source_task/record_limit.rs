//! The maximum record size that a source task's topic accepts.

use super::SourceTaskSpec;
use crate::task::SharedTaskState;
use levada_bus::{BusError, ProducerOptions};
use levada_env::time;
use std::{sync::Arc, time::Duration};

const KEY: &str = "max.message.bytes";
const TIMEOUT: Duration = Duration::from_secs(10);

/// Looks up the limit of a topic, and creates a missing topic as its first record would.
pub(super) struct RecordLimit {
    creation: Option<super::options::TopicCreation>,
}

impl RecordLimit {
    /// `None` if an oversized record need not fail the task: a transform may shrink or reroute it, or errors are tolerated.
    pub(super) fn of(spec: &SourceTaskSpec) -> Option<Self> {
        let tolerant = spec.config.get("errors.tolerance").is_some_and(|text| text.trim().eq_ignore_ascii_case("all"));
        (spec.transforms.is_empty() && !tolerant).then(|| Self { creation: spec.options.topic_creation.clone() })
    }

    /// `None` if the cluster does not respond in time.
    pub(super) fn get(&self, shared: &SharedTaskState, topic: &str) -> Option<usize> {
        let lookup = async { time::timeout(TIMEOUT, self.look_up(shared, topic)).await };
        shared.wait_or_stop(lookup)?.ok()?.ok()?
    }

    async fn look_up(&self, shared: &SharedTaskState, topic: &str) -> Result<Option<usize>, BusError> {
        let bus = &shared.runtime.bus;
        let mut described = bus.describe_topic(topic, &[KEY]).await?;
        if described.is_none() {
            let name: Arc<str> = topic.into();
            if let Some(creation) = &self.creation {
                bus.create_topic(creation.topic(&name)).await?;
            } else {
                let client_id = format!("connector-producer-{}", shared.id);
                let options = ProducerOptions { client_id, ..ProducerOptions::default() };
                bus.producer(options, shared.owner.clone()).await?.load_topic(&name, true).await?;
            }
            described = bus.describe_topic(topic, &[KEY]).await?;
        }
        let mut configs = described.into_iter().flat_map(|topic| topic.configs);
        Ok(configs.find(|(key, _)| key == KEY).and_then(|(_, bytes)| bytes.parse().ok()))
    }
}
