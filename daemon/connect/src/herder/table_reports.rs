//! Decides what the changes of a source's table mean for its sinks and for its health (ADR 17). Pure.

use crate::{
    health::{CauseKind, Health},
    store::{Certainty, Review, TableChange, TableRecord},
};
use levada_connector_api::{Diagnostic, DiagnosticKind, Impact, Remedy};
use levada_connector_cdc::mirror::{resync_remedy, unknown_source};
use serde::{Deserialize, Serialize};

/// The tables that the health names.
const NAMED_TABLES: usize = 20;

const TABLE_NOTICE: DiagnosticKind = DiagnosticKind::new("table_notice", Impact::None);
const TABLE_CHANGED: DiagnosticKind = DiagnosticKind::new("table_changed", Impact::WrongData);
const RESYNCHRONIZING: DiagnosticKind = DiagnosticKind::new("resynchronizing", Impact::None);

/// The open changes of one table. An element of `GET /v1/connectors/{connector}/table-changes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChangedTable {
    /// Its qualified name.
    pub table: String,
    /// The changes that a resynchronization corrects.
    pub causes: Vec<String>,
    /// What users should know, but no resynchronization corrects.
    pub notices: Vec<String>,
    /// The sinks that keep the table by key and whose copy is out of date.
    pub outdated_sinks: Vec<String>,
    /// What is known of each other sink's copy, while that is not found equal.
    pub remarks: Vec<String>,
    /// Whether the worker is correcting it by itself, so that no user has to act.
    pub is_automatic: bool,
    /// Whether the source sends nothing of it until a user resynchronizes it.
    pub needs_confirmation: bool,
    /// The limit of deletes that its resynchronization needs, if the default is too low for the last comparison's extra rows.
    pub max_deletes: Option<u64>,
}

impl ChangedTable {
    /// The command that corrects its copies.
    fn resync(&self, instruction: &str, source: &str) -> Remedy {
        resync_remedy(instruction, Some(source), &self.table, self.max_deletes)
    }
}

/// A sink that keeps a table by key.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyedSink {
    pub name: String,
    /// Whether it reads the table's own topic. Otherwise the source's transforms may route the rows to it.
    pub is_direct: bool,
    /// Whether it allows automatic comparisons.
    pub compares: bool,
    pub review: Review,
}

/// What the worker does next for a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Has the source send the rows again.
    Send,
    /// Compares the copy in the sink with this index.
    Compare(usize),
    /// Repairs the copy in the sink with this index.
    Repair(usize),
}

/// The result for one table.
#[derive(Debug, Default)]
pub(super) struct Assessment {
    /// `None` if there is nothing to report.
    pub report: Option<ChangedTable>,
    pub steps: Vec<Step>,
    /// The time of the last open change, if every sink's copy has been found equal since.
    pub settled_ms: Option<i64>,
}

/// The changes that a resynchronization would correct, and that are neither dismissed nor corrected. `own` is the source's review.
pub(super) fn open_changes<'a>(record: &'a TableRecord, own: &Review) -> Vec<&'a TableChange> {
    let closed_ms = own.settled_ms.max(own.dismissed_ms);
    record.changes.iter().filter(|change| change.certainty != Certainty::Notice && change.at_ms > closed_ms).collect()
}

/// A report that has only the notices that are not dismissed.
pub(super) fn notices(record: &TableRecord, own: &Review) -> ChangedTable {
    let is_notice = |change: &&TableChange| {
        change.certainty == Certainty::Notice && !change.needs_confirmation && change.at_ms > own.dismissed_ms
    };
    let notices = record.changes.iter().filter(is_notice).map(|change| change.text.clone()).collect();
    ChangedTable { table: record.table.clone(), notices, ..ChangedTable::default() }
}

/// The limit of deletes that a resynchronization needs for all copies, unless its default is enough.
pub(super) fn needed_deletes(record: &TableRecord, own: &Review, sinks: &[KeyedSink]) -> Option<u64> {
    let has_lost_rows = open_changes(record, own).iter().any(|change| change.removes_rows);
    let is_unlimited = has_lost_rows && sinks.iter().all(|sink| sink.is_direct);
    let differing = sinks.iter().filter(|sink| !is_unlimited && differs(&sink.review, own));
    differing.filter_map(|sink| sink.review.max_deletes).max()
}

/// Whether a sink's last comparison has found differences that are neither corrected nor dismissed.
fn differs(review: &Review, own: &Review) -> bool {
    review.differed_ms > review.settled_ms.max(own.settled_ms).max(own.dismissed_at_ms)
}

/// Assesses a table for all sinks that keep it by key.
pub(super) fn assess(record: &TableRecord, own: &Review, sinks: &[KeyedSink]) -> Assessment {
    let (open, mut assessment) = (open_changes(record, own), Assessment::default());
    let mut report = ChangedTable { max_deletes: needed_deletes(record, own, sinks), ..notices(record, own) };
    // The changes after this time are open for some consumer.
    let mut since_ms = if sinks.is_empty() { i64::MIN } else { i64::MAX };
    let mut names_possible = false;
    for (index, KeyedSink { name, is_direct, compares, review }) in sinks.iter().enumerate() {
        let pending = || open.iter().filter(|change| change.at_ms > review.settled_ms);
        let worst = pending().map(|change| change.certainty).max();
        let Some((worst, last_ms)) = worst.zip(pending().map(|change| change.at_ms).max()) else { continue };
        since_ms = since_ms.min(review.settled_ms);
        let undecided = review.undecided.as_ref().filter(|undecided| undecided.started_ms >= last_ms);
        let can_compare = *compares && !undecided.is_some_and(|undecided| undecided.is_final);
        if differs(review, own)
            || (*is_direct && (worst == Certainty::Certain || (worst == Certainty::Likely && !can_compare)))
        {
            report.outdated_sinks.push(name.clone());
            names_possible |= worst == Certainty::Possible;
            continue;
        }
        assessment.steps.extend(can_compare.then_some(Step::Compare(index)));
        if let Some(undecided) = undecided.filter(|_| *is_direct) {
            report.remarks.push(format!("the copy in sink {name} could not be compared: {}", undecided.reason));
            names_possible |= worst == Certainty::Possible;
        } else if can_compare {
            report.remarks.push(format!("the copy in sink {name} is being compared"));
        }
    }
    let is_named =
        |change: &&&TableChange| change.at_ms > since_ms && (names_possible || change.certainty != Certainty::Possible);
    report.causes = open.iter().filter(is_named).map(|change| change.text.clone()).collect();
    if report.causes.is_empty() {
        report.remarks.clear();
    }
    assessment.settled_ms = open.iter().map(|change| change.at_ms).max().filter(|_| since_ms == i64::MAX);
    assessment.report = (!report.causes.is_empty() || !report.notices.is_empty()).then_some(report);
    assessment
}

/// Adds a source's changed tables to its health (invariant 11).
pub(super) fn report(source: &str, tables: &[ChangedTable], health: &mut Health) {
    let mut tables = Vec::from_iter(tables);
    tables.sort_by_key(|table| (!table.needs_confirmation, table.outdated_sinks.is_empty(), table.causes.is_empty()));
    for changed in tables.iter().take(NAMED_TABLES) {
        let ChangedTable { table, causes, notices, outdated_sinks, remarks, is_automatic, needs_confirmation, .. } =
            changed;
        let dismissal = |instruction| Remedy::levada(instruction, "resync", &[source, table], &["--dismiss"]);
        if !notices.is_empty() {
            let text = notices.join("; ");
            let notice = Diagnostic::note(format!("table {table}: {text}")).with_kind(TABLE_NOTICE).with_table(table);
            health.findings.push(notice.with_occurrence(text).with_remedy(dismissal("To dismiss this, run")));
        }
        if causes.is_empty() {
            continue;
        }
        let outdated = outdated_sinks.iter().map(|sink| format!("the copy in sink {sink} is out of date"));
        let facts: Vec<_> = causes.iter().cloned().chain(outdated).chain(remarks.iter().cloned()).collect();
        let facts = facts.join("; ");
        let is_cause = !outdated_sinks.is_empty() || *needs_confirmation;
        let about = |kind, state: &str| {
            let text = format!("table {table} {state}: {facts}");
            let report = if is_cause { Diagnostic::degraded(text) } else { Diagnostic::note(text) };
            report.with_kind(kind).with_table(table).with_occurrence(causes.join("; "))
        };
        let report = if *needs_confirmation {
            about(DiagnosticKind::TABLE_HELD, "is held")
                .with_remedy(changed.resync("If its copies should get the source's current rows, run", source))
        } else if *is_automatic {
            about(RESYNCHRONIZING, "is being resynchronized")
        } else {
            let instruction = changed.max_deletes.map_or_else(|| "Run".to_owned(), |rows| format!("If the source is the right database, and the copy should lose the {rows} rows that it lacks, run"));
            about(TABLE_CHANGED, "changed without row events")
                .with_remedy(changed.resync(&instruction, source))
                .with_remedy(dismissal("To accept this instead, run"))
        };
        if is_cause {
            health.degrade(CauseKind::TableChanged.of(report));
        } else {
            health.findings.push(report);
        }
    }
    if let Some(more) = tables.len().checked_sub(NAMED_TABLES).filter(|more| *more > 0) {
        let remedy = Remedy::levada("for all reported tables, run", "resync", &[source], &[]);
        health.findings.push(Diagnostic::note(format!("{more} more tables have changed")).with_remedy(remedy));
    }
}

/// Adds a sink's outdated copies of a source's tables to the sink's health.
pub(super) fn report_copies(sink: &str, source: &str, tables: &[ChangedTable], health: &mut Health) {
    let outdated = tables.iter().filter(|changed| changed.outdated_sinks.iter().any(|name| name == sink));
    for changed @ ChangedTable { table, .. } in outdated.take(NAMED_TABLES) {
        let report = Diagnostic::degraded(format!("its copy of {table} is out of date"))
            .with_kind(TABLE_CHANGED)
            .with_table(table)
            .with_remedy(Remedy::levada("for the cause, run", "why", &[source], &[]))
            .with_remedy(changed.resync("To correct it, run", source));
        health.degrade(CauseKind::TableChanged.of(report));
    }
}

/// Completes the commands in a sink's reports with the source that writes their topic.
pub(super) fn name_sources(health: &mut Health, source_of: impl Fn(&str) -> Option<String>) {
    for report in health.causes.iter_mut().map(|cause| &mut cause.diagnostic).chain(&mut health.findings) {
        for argument in report.remedies.iter_mut().filter_map(unknown_source) {
            if let Some(source) = report.topic.as_deref().and_then(&source_of) {
                *argument = source;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{health::HealthState, store::Undecided};
    use Certainty::{Certain, Likely, Notice, Possible};

    fn record(certainty: Certainty) -> TableRecord {
        let change = TableChange {
            certainty,
            at_ms: 10,
            text: "it moved".to_owned(),
            removes_rows: false,
            needs_confirmation: false,
            is_sparse: false,
        };
        TableRecord { table: "public.a b".to_owned(), changes: vec![change], ..TableRecord::default() }
    }

    fn sink(review: Review) -> KeyedSink {
        KeyedSink { name: "copy".to_owned(), is_direct: true, compares: true, review }
    }

    fn health(assessment: &Assessment) -> Health {
        let mut health = Health { state: HealthState::Healthy, causes: Vec::new(), findings: Vec::new() };
        report("shop", assessment.report.as_slice(), &mut health);
        health
    }

    /// For each certainty: `D` for DEGRADED, `f` for a finding or `-` for nothing, and `c` if a comparison is due.
    fn outcomes(own: &Review, sinks: &[KeyedSink]) -> String {
        let outcome = |certainty| {
            let assessment = assess(&record(certainty), own, sinks);
            let shown = match health(&assessment) {
                Health { state: HealthState::Degraded, .. } => "D",
                Health { findings, .. } if findings.is_empty() => "-",
                _ => "f",
            };
            format!("{shown}{}", if assessment.steps.is_empty() { "" } else { "c" })
        };
        [Certain, Likely, Possible, Notice].map(outcome).join(" ")
    }

    #[test]
    fn the_health_follows_the_certainty_and_the_comparisons() {
        let none = Review::default;
        let undecided = |started_ms, is_final| Review {
            undecided: Some(Undecided { started_ms, is_final, ..Undecided::default() }),
            ..none()
        };
        assert_eq!(outcomes(&none(), &[]), "f f - f");
        for (sink, expected) in [
            (sink(none()), "D fc -c f"),
            (sink(Review { settled_ms: 10, ..none() }), "- - - f"),
            (sink(Review { settled_ms: 9, ..none() }), "D fc -c f"),
            (sink(Review { differed_ms: 11, ..none() }), "D D D f"),
            (sink(undecided(11, false)), "D fc fc f"),
            (sink(undecided(11, true)), "D D f f"),
            (sink(undecided(9, true)), "D fc -c f"),
            (KeyedSink { compares: false, ..sink(none()) }, "D D - f"),
            (KeyedSink { is_direct: false, ..sink(none()) }, "fc fc -c f"),
            (KeyedSink { is_direct: false, ..sink(undecided(11, true)) }, "f f - f"),
        ] {
            assert_eq!(outcomes(&none(), std::slice::from_ref(&sink)), expected, "{sink:?}");
        }
    }

    #[test]
    fn a_dismissal_covers_only_the_changes_and_differences_before_it() {
        let differed = [sink(Review { differed_ms: 7, ..Review::default() })];
        let dismissed = |dismissed_ms| Review { dismissed_ms, dismissed_at_ms: dismissed_ms + 3, ..Review::default() };
        assert_eq!(outcomes(&dismissed(10), &differed), "- - - -");
        assert_eq!(outcomes(&dismissed(5), &differed), "D fc -c f");
    }

    #[test]
    fn the_advice_allows_the_deletes_that_the_copies_need() {
        let differing = |rows| sink(Review { differed_ms: 11, max_deletes: Some(rows), ..Review::default() });
        let repaired = sink(Review { settled_ms: 12, ..differing(900).review });
        let (mut record, sinks) = (record(Likely), [differing(200), differing(30), repaired]);
        let assessment = assess(&record, &Review::default(), &sinks);
        let mut both = health(&assessment);
        report_copies("copy", "shop", assessment.report.as_slice(), &mut both);
        let (causes, command) = (both.cause_messages(), "`levada resync shop 'public.a b' --max-deletes 200`");
        assert!(causes.len() == 2 && causes.iter().all(|cause| cause.contains(command)), "{causes:?}");
        record.changes[0].removes_rows = true;
        assert_eq!(needed_deletes(&record, &Review::default(), &sinks), None, "the default has no limit then");
    }

    #[test]
    fn a_change_stays_open_until_every_sink_is_equal() {
        let equal = sink(Review { settled_ms: 12, ..Review::default() });
        let other = KeyedSink { name: "lake".to_owned(), ..sink(Review::default()) };
        let assessment = assess(&record(Certain), &Review::default(), &[equal.clone(), other]);
        assert_eq!(assessment.settled_ms, None);
        assert_eq!(
            health(&assessment).cause_messages(),
            ["table public.a b changed without row events: it moved; the copy in sink lake is out of date. Run \
              `levada resync shop 'public.a b'`. To accept this instead, run `levada resync shop 'public.a b' --dismiss`"]
        );
        assert_eq!(assess(&record(Certain), &Review::default(), &[equal]).settled_ms, Some(10));
    }
}
