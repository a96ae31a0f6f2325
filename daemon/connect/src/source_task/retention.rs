//! Reports a source whose records are already older than their topic's retention when they are written.

use crate::{kinds::EXPIRED_RECORDS, task::SharedTaskState};
use levada_connector_api::Diagnostic;
use levada_env::time;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Younger records cost no lookup.
const MIN_AGE_MS: i64 = 60_000;
/// How long a topic's retention is cached.
const LOOKUP_INTERVAL_MS: i64 = 60_000;
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Further topics of a task are not checked (invariant 9).
const MAX_TOPICS: usize = 1000;

/// The topics to which a task has written old records.
#[derive(Default)]
pub(super) struct RetentionCheck {
    topics: BTreeMap<Arc<str>, Topic>,
    has_changed: bool,
    next_lookup_ms: i64,
}

struct Topic {
    /// `None` if the records' timestamps delete nothing, or if that is unknown.
    retention_ms: Option<i64>,
    /// The greatest age of a record at the time of its append.
    max_age_ms: i64,
}

impl Topic {
    fn exceeded_retention_ms(&self) -> Option<i64> {
        self.retention_ms.filter(|retention| self.max_age_ms > *retention)
    }
}

impl RetentionCheck {
    /// Checks a record that was appended to the topic `name`.
    pub(super) fn check(&mut self, shared: &SharedTaskState, name: &Arc<str>, timestamp_ms: i64, now_ms: i64) {
        let age_ms = now_ms.saturating_sub(timestamp_ms);
        if timestamp_ms < 0 || age_ms < MIN_AGE_MS {
            return;
        }

        if !self.topics.contains_key(name) && self.topics.len() < MAX_TOPICS {
            let retention_ms = look_up(shared, name).and_then(|configs| retention_ms(&configs));
            self.topics.insert(Arc::clone(name), Topic { retention_ms, max_age_ms: 0 });
        }

        let Some(topic) = self.topics.get_mut(name) else { return };
        let before = topic.exceeded_retention_ms();
        topic.max_age_ms = topic.max_age_ms.max(age_ms);
        self.has_changed |= topic.exceeded_retention_ms() != before;
    }

    /// All reports, if they have changed since the last call. A report ends once the retention is long enough.
    pub(super) fn take_changed_reports(&mut self, shared: &SharedTaskState, now_ms: i64) -> Option<Vec<Diagnostic>> {
        if now_ms >= self.next_lookup_ms {
            self.next_lookup_ms = now_ms + LOOKUP_INTERVAL_MS;
            self.refresh(shared);
        }

        if !std::mem::take(&mut self.has_changed) {
            return None;
        }

        let reports = self.topics.iter().filter_map(|(name, topic)| Some(report(name, topic.exceeded_retention_ms()?)));
        Some(reports.collect())
    }

    fn refresh(&mut self, shared: &SharedTaskState) {
        // The other topics are looked up again with their next old record.
        self.topics.retain(|_, topic| topic.exceeded_retention_ms().is_some());

        for (name, topic) in &mut self.topics {
            let Some(configs) = look_up(shared, name) else { return };
            topic.retention_ms = retention_ms(&configs);
            self.has_changed = true;
        }
    }
}

fn look_up(shared: &SharedTaskState, topic: &str) -> Option<Vec<(String, String)>> {
    let keys = ["retention.ms", "cleanup.policy", "message.timestamp.type"];
    let lookup = async { time::timeout(LOOKUP_TIMEOUT, shared.runtime.bus.describe_topic(topic, &keys)).await };
    Some(shared.wait_or_stop(lookup)?.ok()?.ok()??.configs)
}

/// The age at which a topic with these settings deletes a record because of its own timestamp.
fn retention_ms(configs: &[(String, String)]) -> Option<i64> {
    let setting = |name: &str| configs.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
    if !setting("cleanup.policy")?.contains("delete") || setting("message.timestamp.type") == Some("LogAppendTime") {
        return None;
    }

    setting("retention.ms")?.parse().ok().filter(|retention| *retention >= 0)
}

fn report(topic: &str, retention_ms: i64) -> Diagnostic {
    let message = format!(
        "records for topic {topic} have timestamps older than its retention.ms={retention_ms}, so the broker can \
         delete them within minutes; correct the timestamps, raise retention.ms, or set the topic's \
         message.timestamp.type=LogAppendTime"
    );
    Diagnostic::note(message).with_kind(EXPIRED_RECORDS).with_topic(topic)
}
