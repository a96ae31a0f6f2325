//! Decides which copies are audited, and which of them is next.

use crate::{
    pipeline::{Pipeline, Role, Sink},
    planning::Consumers,
};
use levada_status::{
    MAX_RECORDED_TABLES,
    audit::{Attempt, Audits, Budget, TableAudit},
    reports::ProblemKind,
};
use levada_table_sync::TableRecord;
use std::collections::{BTreeMap, BTreeSet};

/// A sink that has just started first catches up. Its files are checked after this time.
const START_DELAY_MS: i64 = 20_000;
/// Listings come first, so at a very large scale they would leave no time for rows.
const MIN_LISTING_PAUSE_MS: i64 = 30_000;

/// When a copy's rows are due. The least is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Due {
    is_routine: bool,
    pub at_ms: i64,
}

impl Due {
    /// `event_ms` is the last restart, failover or change of offsets that may have affected the copy.
    pub(super) fn of(table: &TableAudit, event_ms: i64, budget: Budget) -> Self {
        let day_ms = budget.day_ms();

        // A new copy has just been read whole.
        let (last_ms, pause_ms) = match table.last {
            None => (table.since_ms, day_ms / 24),
            Some((at_ms, Attempt::Partial)) => (at_ms, 0),
            Some((at_ms, Attempt::Undecided)) => (at_ms, day_ms / 4),
            Some((at_ms, Attempt::Finished)) => (at_ms, day_ms),
            Some((at_ms, Attempt::OutOfReach)) => (at_ms, 7 * day_ms),
        };
        let routine_ms = last_ms.saturating_add(pause_ms);

        if event_ms <= last_ms || table.is_out_of_reach() {
            return Self { is_routine: true, at_ms: routine_ms };
        }

        // A server that has just started has cold caches, so it gets five minutes.
        Self { is_routine: false, at_ms: routine_ms.min(event_ms.saturating_add(day_ms / 288)) }
    }
}

/// When a copy's files are checked next. `started_ms` is when its sink's present run was first seen.
pub(super) fn listing_due_ms(table: &TableAudit, started_ms: i64, budget: Budget) -> i64 {
    let day_ms = budget.day_ms();
    let (last_ms, pause_ms) = match table.listed_ms {
        None => (table.since_ms, day_ms / 24),
        Some(at_ms) if table.has_lost_metadata => (at_ms, (day_ms / 144).max(MIN_LISTING_PAUSE_MS)),
        Some(at_ms) => (at_ms, day_ms.max(MIN_LISTING_PAUSE_MS)),
    };

    let routine_ms = last_ms.saturating_add(pause_ms);
    if started_ms > last_ms { routine_ms.min(started_ms + START_DELAY_MS) } else { routine_ms }
}

/// A sink's budget, if it is audited against this source.
pub(super) fn budget_of(pipeline: &Pipeline, sink: &Sink) -> Option<Budget> {
    let keeps_copies = if pipeline.is_mirror() { sink.connector.is_mirror } else { sink.is_change_log() };
    if keeps_copies { sink.audit } else { None }
}

/// The stored audits, with the present copies and no others.
pub(super) fn current_audits(consumers: &Consumers<'_>) -> Audits {
    let pipeline = consumers.pipeline;
    let mut audits = pipeline.audits.clone();

    let mut copies = BTreeMap::<&str, BTreeMap<&str, String>>::new();
    let all = pipeline.captured().flat_map(|record| consumers.sinks(record).map(move |sink| (record, sink)));
    for (record, sink) in all.filter(|(_, sink)| budget_of(pipeline, sink).is_some()).take(MAX_RECORDED_TABLES) {
        copies.entry(sink.name()).or_default().insert(&record.table, pipeline.topic_key(record));
    }

    // A sink that cannot be asked now keeps what it has.
    let is_unknown = |sink: &str| pipeline.sink(sink).is_some_and(|sink| sink.role == Role::Unknown);
    let is_kept = |sink: &String| copies.contains_key(sink.as_str()) || is_unknown(sink);
    if !audits.sinks().all(is_kept) {
        audits.state_mut().sinks.retain(|sink, _| is_kept(sink));
    }

    for (sink, tables) in &copies {
        if !audits.state().sinks.get(*sink).is_some_and(|known| known.has_tables(tables)) {
            audits.state_mut().sinks.entry((*sink).to_owned()).or_default().set_tables(tables, pipeline.wall_ms);
        }
    }

    let since_ms = pipeline.source.server_since_ms.unwrap_or(0);
    if since_ms > audits.state().server_since_ms && !copies.is_empty() {
        audits.state_mut().server_since_ms = since_ms;
    }
    audits
}

/// The tables of a sink about which it or its source reports something. The audit's own verdicts do not count, because
/// only another comparison ends them.
pub(super) fn faulty_tables(pipeline: &Pipeline, sink: &Sink) -> BTreeSet<String> {
    let faults = pipeline.source.connector.faults.iter().chain(&sink.connector.faults);
    let faults = faults.filter(|fault| fault.is_problem() && fault.kind != ProblemKind::TargetDiffers);

    let index = pipeline.table_index(sink);
    let assigned = index.assign(faults);
    assigned.into_iter().filter(|(_, faults)| !faults.is_empty()).map(|(table, _)| table.to_owned()).collect()
}

/// Whether a copy should equal its table, so that nothing else will compare or repair it.
pub(super) fn is_settled(consumers: &Consumers<'_>, sink: &Sink, record: &TableRecord) -> bool {
    let facts = consumers.facts(record);

    if consumers.pipeline.is_mirror() {
        return facts.is_settled(sink.name()) && !facts.is_stopped();
    }

    let own = facts.logs().find(|log| log.name == sink.name() && log.application.is_none());
    own.is_some_and(|log| log.is_writing && !facts.is_incomplete(log))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listings_leave_time_for_rows_at_any_scale() {
        let table = TableAudit { listed_ms: Some(0), ..TableAudit::default() };
        let due_ms = |scale| listing_due_ms(&table, 0, Budget::new(scale).unwrap());

        assert_eq!([due_ms(1.0), due_ms(1e6)], [86_400_000, MIN_LISTING_PAUSE_MS]);
    }

    #[test]
    fn a_lost_bucket_is_reported_after_ten_minutes_and_compared_once_it_is_back() {
        let budget = Budget::new(1.0).unwrap();
        let mut table = TableAudit { last: Some((0, Attempt::Finished)), ..TableAudit::default() };

        assert!(!table.listed(true, 0));
        assert_eq!(listing_due_ms(&table, 0, budget), 600_000);
        assert!(table.listed(true, 600_000));

        table.listed(false, 1_200_000);
        assert_eq!(Due::of(&table, 0, budget).at_ms, 1_200_000);
    }
}
