//! Finds the tables that reach a change log with no row event at all, which no task can notice.

use super::{dropped::DroppedTables, empty_topics::EmptyTopics};
use crate::{
    execution::{
        command::{Command, Response},
        turn::Turn,
    },
    pipeline::Sink,
    planning::Loss,
};
use levada_connector_api::{Diagnostic, DiagnosticKind, cluster::with_empty_start};
use levada_status::repairs::PartitionPosition;
use levada_table_sync::TableRecord;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The occurrence of a deleted topic's gap begins with this.
const DELETED: &str = "deleted";
/// A search visits every table for every sink, so this limits its rate. No result depends on it.
const SEARCH_INTERVAL: Duration = Duration::from_secs(4);

/// Why a sink gets no row event of a table that has had some, or whose target may have some.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Absence {
    TopicDeleted,
    /// All records had expired before the sink began, up to this offset.
    Expired(i64),
    /// The table has been empty since the source began, but an accepted target may have its earlier rows.
    NeverWritten,
}

/// The searches of one source.
#[derive(Default)]
pub(crate) struct Absences {
    next_search: Duration,
    /// What the last search has found, with the sink's run and the topic, and when it was first found.
    found: BTreeMap<(String, u64, String, Absence), Duration>,
    dropped: DroppedTables,
    /// By the name of each sink with an accepted target.
    empty_topics: BTreeMap<String, EmptyTopics>,
}

impl Absences {
    pub(crate) fn search(&mut self, turn: &mut Turn<'_>) {
        for topics in self.empty_topics.values_mut() {
            topics.receive(turn.responses);
        }

        let has_response = turn.responses.iter().any(|response| matches!(response, Response::MissingTopic(_)));
        if turn.now < self.next_search && !has_response {
            return;
        }
        self.next_search = turn.now + SEARCH_INTERVAL;

        self.dropped.end_reports(turn);

        let pipeline = turn.pipeline;
        self.empty_topics.retain(|name, _| pipeline.sink(name).is_some_and(|sink| sink.has_accepted_target));

        let before = std::mem::take(&mut self.found);
        for sink in pipeline.sinks.iter().filter(|sink| sink.is_change_log() && sink.connector.is_working) {
            forget_deletions(turn, sink);

            // A new sink first looks for the expired records in its target, and commits an offset if it finds them.
            let Some(run) = sink.checked_run else { continue };

            if sink.has_accepted_target {
                self.empty_topics.entry(sink.name().to_owned()).or_default().search(turn, sink);
            }

            for (record, absence) in absences(turn, sink, self.empty_topics.get(sink.name())) {
                let key = (sink.name().to_owned(), run, record.topic.clone(), absence);
                let since = before.get(&key).copied().unwrap_or(turn.now);
                self.found.insert(key, since);

                // Earlier positions may be older than the topic, or than that commit.
                if sink.positions_after(since).is_some() {
                    report(turn, sink, record, absence);
                }
            }
        }
    }
}

/// The tables without a gap of which the sink's last positions show no row event.
fn absences<'a>(turn: &Turn<'a>, sink: &Sink, empty_topics: Option<&EmptyTopics>) -> Vec<(&'a TableRecord, Absence)> {
    let Some(positions) = &sink.positions else { return Vec::new() };
    let by_topic: BTreeMap<_, _> = positions.partitions.iter().map(|one| (&*one.partition.topic, one)).collect();

    let pipeline = turn.pipeline;
    let may_have_earlier_rows = sink.has_accepted_target && !pipeline.source.is_taking_snapshot;

    let absence = |record: &TableRecord| match by_topic.get(record.topic.as_str()).copied() {
        position if !pipeline.source.connector.topics.contains(&record.topic) => {
            let is_read = sink.subscription.contains(&record.topic) && !pipeline.is_routed(record);
            (may_have_earlier_rows && is_read && position.is_none()).then_some(Absence::NeverWritten)
        }
        None if sink.subscription.contains(&record.topic) => Some(Absence::TopicDeleted),
        Some(position) if has_expired_unread(position) && !record.has_only_announcements() => {
            Some(Absence::Expired(position.start_offset))
        }
        Some(position) if may_have_earlier_rows && record.has_only_announcements() && is_trimmed(position) => {
            Some(Absence::NeverWritten)
        }
        Some(position) if may_have_earlier_rows && empty_topics.is_some_and(|topics| topics.contain(position)) => {
            Some(Absence::NeverWritten)
        }
        _ => None,
    };

    let with_gap: BTreeSet<_> = sink.gaps.refillable.values().collect();
    let without_gap = pipeline.captured().filter(|record| !with_gap.contains(&record.topic));
    without_gap.filter_map(|record| Some((record, absence(record)?))).collect()
}

/// Whether the partition has lost its first records, so that no search can show that it has never had a row.
fn is_trimmed(position: &PartitionPosition) -> bool {
    position.start_offset > position.first_offset
}

/// Whether the partition has had records, and all of them were deleted before the sink committed an offset.
fn has_expired_unread(position: &PartitionPosition) -> bool {
    position.committed.is_none() && is_trimmed(position) && position.start_offset >= position.stable_end_offset
}

fn report(turn: &mut Turn<'_>, sink: &Sink, record: &TableRecord, absence: Absence) {
    let TableRecord { table, topic, .. } = record;
    let lacks_rows = |cause: &str| format!("it may lack rows of {table}, because topic {topic} {cause}");
    let (text, occurrence) = match absence {
        Absence::TopicDeleted => (lacks_rows("was deleted"), format!("{DELETED} at {}", turn.pipeline.wall_ms)),
        Absence::Expired(offset) => (lacks_rows("had no records left when the sink began"), offset.to_string()),
        Absence::NeverWritten => {
            (format!("the accepted target may have earlier rows of {table}, which is empty"), "empty".to_owned())
        }
    };
    let gap = Diagnostic::degraded(text)
        .with_kind(DiagnosticKind::INCOMPLETE_FILES)
        .with_table(table)
        .with_topic(topic)
        .observed(occurrence);

    // If the target has earlier rows after all, the task reports a gap of its own with the first row.
    let is_unmarked_dismissed = record.is_dismissed(&gap, &sink.dismissals);
    let gap = match absence {
        Absence::Expired(offset) if !sink.has_accepted_target => with_empty_start(gap, offset),
        _ => gap,
    };

    // The dismissals of earlier releases are those of unmarked gaps.
    if is_unmarked_dismissed || record.is_dismissed(&gap, &sink.dismissals) {
        return;
    }

    if absence == Absence::TopicDeleted {
        if dismissed_deletions(sink).any(|gap| gap.topic.as_ref() == Some(topic)) {
            return;
        }

        // ACLs may hide an existing topic from the sink.
        let is_missing = |response: &Response| matches!(response, Response::MissingTopic(missing) if missing == topic);
        if !turn.responses.iter().any(is_missing) {
            turn.commands.push(Command::FindTopic(topic.clone()));
            return;
        }
        turn.remember_lost_history(sink.name(), topic, Loss::OfTable(turn.pipeline.wall_ms));
    }
    turn.commands.push(Command::AddGap { sink: sink.name().to_owned(), gap: Box::new(gap) });
}

fn dismissed_deletions(sink: &Sink) -> impl Iterator<Item = &Diagnostic> {
    sink.gaps.dismissed.iter().filter(|gap| {
        let is_deletion = gap.occurrence.as_ref().is_some_and(|occurrence| occurrence.starts_with(DELETED));
        is_deletion && gap.kind == DiagnosticKind::INCOMPLETE_FILES
    })
}

/// Removes the dismissed gaps of topics that exist again, so that their next deletion is reported (invariant 17).
fn forget_deletions(turn: &mut Turn<'_>, sink: &Sink) {
    let partitions = || sink.positions.iter().flat_map(|positions| &positions.partitions);
    let exists = |gap: &&Diagnostic| partitions().any(|one| gap.topic.as_deref() == Some(&*one.partition.topic));

    turn.close_gaps(sink.name(), dismissed_deletions(sink).filter(exists).map(Diagnostic::id).collect());
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::TopicPartition;

    fn has_expired(first_offset: i64, start_offset: i64, stable_end_offset: i64) -> bool {
        has_expired_unread(&PartitionPosition {
            partition: TopicPartition { topic: "shop.orders".into(), partition: 0 },
            committed: None,
            first_offset,
            start_offset,
            stable_end_offset,
            end_offset: first_offset + 5,
        })
    }

    #[test]
    fn only_deleted_records_have_expired_also_in_a_topic_that_follows_a_restore() {
        for first in [0, 1 << 30] {
            assert!(!has_expired(first, first, first), "the first transaction is open");
            assert!(!has_expired(first, first + 2, first + 5), "the sink notices this loss itself");
            assert!(has_expired(first, first + 5, first + 5));
        }
    }
}
