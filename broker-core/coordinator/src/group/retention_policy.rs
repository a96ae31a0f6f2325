//! Decides which offsets of a group have expired, and whether the group itself is removed.

use levada_env::time::Duration;

use super::entry::Entry;
use super::machine::{GroupState, RetentionStart};
use super::offsets::{OffsetAndMetadata, TopicPartition};

/// The result of evaluating retention for a group.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RetentionDecision {
    /// The expired offsets.
    pub expired: Vec<TopicPartition>,
    /// No offsets remain, so the group itself is removed.
    pub removes_group: bool,
}

impl RetentionDecision {
    pub(super) fn is_empty(&self) -> bool {
        self.expired.is_empty() && !self.removes_group
    }
}

/// Evaluates retention for a group at wall time `now_ms`.
pub(super) fn evaluate_retention(entry: &Entry, now_ms: i64, retention: Duration) -> RetentionDecision {
    let group = &entry.group;
    if group.state() == GroupState::Dead {
        return RetentionDecision::default();
    }
    let start = group.retention_start();
    let retention = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
    let is_over = |value: &OffsetAndMetadata| match (value.expire_timestamp, start) {
        (_, RetentionStart::Never) => false,
        (Some(end), _) => end <= now_ms,
        (None, RetentionStart::Commit) => now_ms.saturating_sub(value.commit_timestamp) >= retention,
        // A commit by an administrator after the group became empty counts too.
        (None, RetentionStart::EmptySince(since)) => {
            now_ms.saturating_sub(since.max(value.commit_timestamp)) >= retention
        }
    };
    let expired = entry.offsets.select(|topic, _, value| is_over(value) && !group.is_subscribed_to(topic));
    let left = entry.offsets.topics().map(|(_, partitions)| partitions.len()).sum::<usize>() - expired.len();
    let removes_group = left == 0
        && !entry.offsets.has_pending()
        && group.state() == GroupState::Empty
        && !group.record_keys().is_empty();
    RetentionDecision { expired, removes_group }
}
