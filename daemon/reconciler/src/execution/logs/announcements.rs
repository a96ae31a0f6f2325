//! Keeps an announcement in the topic of each empty table, because a change log has nothing else to create it from.
//!
//! Retention deletes it like any record, and the source is then asked for another. That changes no row, so it needs no
//! consumer's consent (invariant 15). It does not wait for a sink that lacks the table either: one that skips the deleted
//! offsets and commits looks like one that has read them.
//!
//! An upgrade writes no record, so an earlier release's empty table is announced only for a sink that is added afterwards.

use crate::{
    execution::{signals::RepeatedSignals, turn::Turn},
    pipeline::{Pipeline, Sink},
};
use levada_status::repairs::PartitionPosition;
use levada_table_sync::{AnnouncementRequest, TableRecord};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The requests to one source.
#[derive(Default)]
pub(crate) struct AnnouncementRequests {
    /// By table and version, when the last announcement was first seen to be missing.
    missing_since: BTreeMap<(String, u64), Duration>,
    signals: RepeatedSignals,
}

impl AnnouncementRequests {
    pub(crate) fn send(&mut self, turn: &mut Turn<'_>) {
        let pipeline = turn.pipeline;
        if !pipeline.source.is_loaded {
            return;
        }

        let mut due = self.expired(pipeline, turn.now);
        due.extend(for_later_sinks(turn));

        let signal = |record: &TableRecord| {
            let request = AnnouncementRequest { table: record.table.clone(), version: record.announced_version };
            (AnnouncementRequest::SIGNAL_TYPE, request.signal_text())
        };
        self.signals.send(turn, due.into_iter().map(signal));
    }

    /// The empty tables whose topics have no record left.
    fn expired<'a>(&mut self, pipeline: &'a Pipeline, now: Duration) -> Vec<&'a TableRecord> {
        let before = std::mem::take(&mut self.missing_since);

        let mut listed_at = BTreeMap::new();
        for positions in pipeline.sinks.iter().filter(|sink| sink.is_change_log()).flat_map(|log| &log.positions) {
            for position in positions.partitions.iter().filter(|position| has_lost_all(position)) {
                let latest = listed_at.entry(&*position.partition.topic).or_insert(positions.requested_at);
                *latest = positions.requested_at.max(*latest);
            }
        }

        let mut expired = Vec::new();
        for record in pipeline.captured().filter(|record| record.has_only_announcements()) {
            let Some(listed_at) = listed_at.get(record.topic.as_str()) else { continue };

            let key = (record.table.clone(), record.announced_version);
            let since = before.get(&key).copied().unwrap_or(now);
            self.missing_since.insert(key, since);

            // Earlier positions may be older than that announcement.
            if *listed_at > since {
                expired.push(record);
            }
        }
        expired
    }
}

fn has_lost_all(position: &PartitionPosition) -> bool {
    position.start_offset > position.first_offset && position.start_offset >= position.end_offset
}

/// The empty tables that were never announced, and that a sink reads which is newer than they. Updates the earlier sinks.
fn for_later_sinks<'a>(turn: &mut Turn<'a>) -> Vec<&'a TableRecord> {
    let pipeline = turn.pipeline;
    let consumers = turn.consumers;

    let is_unannounced = |record: &&TableRecord| record.is_unwritten && record.announced_version == 0;
    let mut tables: Vec<_> = pipeline.captured().filter(is_unannounced).collect();
    if tables.is_empty() {
        turn.repairs.earlier_sinks = None;
        return tables;
    }

    let all_sinks = || pipeline.sinks.iter().map(|sink| sink.name().to_owned()).collect::<BTreeSet<_>>();
    let earlier = turn.repairs.earlier_sinks.get_or_insert_with(all_sinks);

    // A sink that is created again may have another target.
    earlier.retain(|name| pipeline.sink(name).is_some());

    let is_later = |log: &Sink| !earlier.contains(log.name());
    tables.retain(|record| consumers.logs(record).any(is_later));
    tables
}
