//! Compares some tables of a sink, and records for each source table whether its copy is equal.

use crate::{
    herder::{handle::HerderHandle, sink_copies::Tolerance, verify_host::Services, view::View},
    store::{NamedReview, OffsetStore, Review, TableRecord, Undecided},
};
use levada_connector_api::{ConnectorError, ErrorKind};
use levada_connector_cdc::mirror::DiscardedReload;
use levada_converters::BuiltinRegistry;
use levada_env::{
    Clock, RealClock,
    time::{self, Duration},
};
use levada_telemetry::secrets;
use levada_verify::{Control, Difference, KEYLESS_AND_CHANGING, Report, Request, TableReport, Verdict};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::oneshot;

/// The characters of a reason that are stored.
const MAX_REASON: usize = 250;
/// The interval at which a comparison checks whether the worker can run another verification.
const PERMIT_POLL: Duration = Duration::from_millis(200);

/// What a comparison has found out about one source table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Outcome {
    pub verdict: Verdict,
    /// The differences, or why there is no result.
    pub reason: String,
    /// The extra rows, if they are more than a repair deletes by default.
    max_deletes: Option<u64>,
}

impl Outcome {
    fn new(verdict: Verdict, reason: &str) -> Self {
        // Messages of connectors and drivers may quote secrets (invariant 12).
        Self { verdict, reason: secrets::masked(reason).chars().take(MAX_REASON).collect(), max_deletes: None }
    }

    /// Values that the pipeline alters are no sign of a changed table.
    fn of(table: &TableReport, tolerance: Tolerance) -> Self {
        let counts = |kind: &Difference| match kind {
            Difference::Missing => !tolerance.missing_rows,
            Difference::Extra => !tolerance.extra_rows,
            kind => *kind != Difference::Altered,
        };
        let differences = table.differences.iter().filter(|(kind, _)| counts(kind));
        let differences: Vec<_> = differences.map(|(kind, rows)| format!("{rows} {}", kind.name())).collect();
        if !differences.is_empty() {
            let obstacle = table.repair.as_ref().and_then(|repair| repair.reason.as_ref());
            let obstacle = obstacle.map(|reason| format!("; {reason}")).unwrap_or_default();
            let reason = format!("rows differ: {}{obstacle}", differences.join(", "));
            let max_deletes = table.check_deletes(None).err().map(|excess| excess.deletes);
            return Self { max_deletes, ..Self::new(Verdict::Different, &reason) };
        }
        match (&table.reason, table.verdict) {
            (None, Verdict::Equal | Verdict::Different) => Self::new(Verdict::Equal, ""),
            (reason, Verdict::NotVerifiable) => {
                Self::new(Verdict::NotVerifiable, reason.as_deref().unwrap_or_default())
            }
            (reason, _) => Self::new(Verdict::Inconclusive, reason.as_deref().unwrap_or_default()),
        }
    }

    fn review(&self, started_ms: i64, is_repair: bool) -> Review {
        let is_final = self.verdict == Verdict::NotVerifiable;
        let attempt = Some(Undecided { started_ms, is_final, reason: self.reason.clone(), repeats: 0 });
        match self.verdict {
            Verdict::Equal => Review { settled_ms: started_ms, ..Review::default() },
            Verdict::Different => Review {
                differed_ms: started_ms,
                max_deletes: self.max_deletes,
                failed: attempt.filter(|_| is_repair),
                ..Review::default()
            },
            _ => Review { undecided: attempt, ..Review::default() },
        }
    }
}

/// The worst outcome of each source table, among the target tables that it feeds.
fn outcomes(view: &View, source: &str, sink: &str, tables: &[TableReport]) -> BTreeMap<String, Outcome> {
    let config = |name| view.effective_config(name).unwrap_or_default();
    let (tolerance, mut outcomes) = (Tolerance::of(&config(source), &config(sink)), BTreeMap::new());
    for table in tables {
        let outcome = Outcome::of(table, tolerance);
        // A table that could not be mapped to a target is listed under its own name.
        for name in table.source_tables.iter().chain(table.source_tables.is_empty().then_some(&table.table)) {
            if outcomes.get(name).is_none_or(|known| *known < outcome) {
                outcomes.insert(name.clone(), outcome.clone());
            }
        }
    }
    outcomes
}

/// A sink's reviews of a source's tables, by the [names](TableRecord::review_name) under which they are stored.
async fn reviews(
    (view, offsets): (&View, &OffsetStore),
    (source, sink): (&str, &str),
    outcomes: &BTreeMap<String, Outcome>,
    review: impl Fn(&Outcome) -> Review,
) -> Vec<NamedReview> {
    if !view.is_mirror(source) {
        return outcomes.iter().map(|(table, outcome)| ((source.to_owned(), table.clone()), review(outcome))).collect();
    }
    // Without the offsets nothing is stored, and the tables are compared again.
    let stored = offsets.all(source).await.unwrap_or_default();
    let named = |record: TableRecord| {
        let (name, review) = (record.review_name(true), review(outcomes.get(&record.table)?));
        let before = view.statuses.reviews.get(sink, source, &name);
        Some(((source.to_owned(), name), count_repeats(review, &before, record.last_ms())))
    };
    // The former name of a renamed table has the same topic, and so the same reviews.
    TableRecord::all(&stored).filter(|record| !record.is_gone).filter_map(named).collect()
}

/// Counts the attempts since a change that have had the same result. A migration during a run, such as a rename, can make a
/// table look not verifiable, so the first such result is not final.
fn count_repeats(mut review: Review, before: &Review, changed_ms: i64) -> Review {
    if let Some(attempt) = &mut review.undecided {
        let last = before.undecided.as_ref().filter(|last| last.started_ms >= changed_ms);
        attempt.repeats =
            last.filter(|last| last.reason == attempt.reason).map_or(0, |last| last.repeats.saturating_add(1));
        attempt.is_final &= attempt.repeats > 0;
    }
    review
}

/// Stores reviews. If that fails, they hold until this worker restarts.
pub(super) async fn store(view: &View, connector: &str, reviews: Vec<NamedReview>) {
    if !reviews.is_empty()
        && let Err(error) = view.statuses.write_notes(vec![view.statuses.reviews.add(connector, reviews)]).await
    {
        tracing::warn!(connector, %error, "the review of changed tables could not be stored");
    }
}

/// Records a verification that a user or a schedule has started, because an equal table closes its reports.
pub(in crate::herder) async fn record_verification(view: &View, offsets: &OffsetStore, report: &Report) {
    let mut all = Vec::new();
    for source in &report.sources {
        let mut outcomes = outcomes(view, source, &report.connector, &report.tables);
        outcomes.retain(|_, outcome| matches!(outcome.verdict, Verdict::Equal | Verdict::Different));
        let review = |outcome: &Outcome| outcome.review(report.started_ms, false);
        all.extend(reviews((view, offsets), (source, &report.connector), &outcomes, review).await);
    }
    store(view, &report.connector, all).await;
}

/// A verification of some tables. It never makes the sink itself DEGRADED, because it ignores what [`Tolerance`] allows.
#[derive(Clone)]
pub(super) struct Comparison {
    source: String,
    sink: String,
    pub control: Arc<Control>,
}

impl Comparison {
    pub(super) fn new(view: &View, source: &str, sink: &str, mut request: Request) -> Self {
        request.rows_per_second = view.verification_rate(sink);
        let report = Report { connector: sink.to_owned(), started_ms: RealClock.wall_ms(), ..Report::default() };
        Self { source: source.to_owned(), sink: sink.to_owned(), control: Arc::new(Control::new(request, report)) }
    }

    /// Waits for a permit, and runs on a thread of its own (invariant 10). Records and returns the outcome of each requested table.
    pub(super) async fn run(self, herder: HerderHandle, schemas: BuiltinRegistry) -> BTreeMap<String, Outcome> {
        let Self { source, sink, control } = self;
        let permit = loop {
            match Arc::clone(&herder.view.verification_permits).try_acquire_owned() {
                Ok(permit) => break permit,
                Err(_) if control.is_cancelled() => return BTreeMap::new(),
                Err(_) => time::sleep(PERMIT_POLL).await,
            }
        };
        let (view, bus, offsets) =
            (Arc::clone(&herder.view), Arc::clone(&herder.bus), Arc::clone(&herder.offset_store));
        let services = Services { view, bus, offsets, options: Arc::clone(&herder.options), schemas };
        let ((sender, receiver), name, run) = (oneshot::channel(), sink.clone(), Arc::clone(&control));
        // If the thread panics or cannot start, the sender is dropped.
        drop(levada_env::thread::spawn("verify", move || {
            let result = services.verify(&name, &run);
            drop((permit, sender.send(result)));
        }));
        let result = receiver.await.unwrap_or_else(|_| Err(ConnectorError::fatal("its thread has ended unexpectedly")));
        let (view, requested) = (&*herder.view, &control.request.tables);
        let (tables, otherwise) = match result {
            Ok(tables) => (tables, Outcome::new(Verdict::NotVerifiable, "its rows reach no table of the sink")),
            // One table that the sink lacks rejects the whole request, which says nothing about the others.
            Err(error) if error.kind == ErrorKind::Config && requested.len() == 1 => {
                (Vec::new(), Outcome::new(Verdict::NotVerifiable, &error.message))
            }
            Err(error) => (Vec::new(), Outcome::new(Verdict::Inconclusive, &error.message)),
        };
        let mut found = outcomes(view, &source, &sink, &tables);
        let is_repair = control.request.repair;
        if is_repair && view.is_mirror(&source) && view.is_mirror(&sink) {
            // A reload has replaced these rows, unless the sink reports that it has discarded it.
            for outcome in found.values_mut().filter(|outcome| outcome.reason == KEYLESS_AND_CHANGING) {
                *outcome = Outcome::new(Verdict::Equal, "");
            }
            let (_, health) = view.health(&sink, view.status(&sink).as_ref(), &view.running_tasks());
            for report in health.diagnostics().filter(|report| report.kind == DiscardedReload::KIND) {
                let Some(table) = &report.table else { continue };
                let max_deletes = found.get(table).and_then(|outcome| outcome.max_deletes);
                found.insert(
                    table.clone(),
                    Outcome { verdict: Verdict::Different, reason: report.to_string(), max_deletes },
                );
            }
        }
        let outcome = |table: &String| (table.clone(), found.remove(table).unwrap_or_else(|| otherwise.clone()));
        let outcomes = requested.iter().map(outcome).collect();
        if !control.is_cancelled() {
            let started_ms = control.report().started_ms;
            let review = |outcome: &Outcome| outcome.review(started_ms, is_repair);
            store(view, &sink, reviews((view, &herder.offset_store), (&source, &sink), &outcomes, review).await).await;
            clear_differences(view, &sink, &tables).await;
        }
        outcomes
    }
}

/// Removes the tables that are now equal from the differences of the sink's last verification.
async fn clear_differences(view: &View, sink: &str, tables: &[TableReport]) {
    let Some(before) = view.last_verification(sink) else { return };
    let mut last = before.clone();
    for table in tables.iter().filter(|table| table.verdict == Verdict::Equal) {
        last.tables.entry(table.table.clone()).and_modify(|verdict| *verdict = Verdict::Equal);
    }
    if last != before
        && let Err(error) = view.statuses.write_notes(vec![view.statuses.notes.results.set(sink, Some(last))]).await
    {
        tracing::warn!(connector = sink, %error, "the result of a comparison could not be stored");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_gives_up_only_after_the_same_result_twice() {
        let attempt = |reason, started_ms| Outcome::new(Verdict::NotVerifiable, reason).review(started_ms, true);
        let is_final = |before| count_repeats(attempt("no table a", 20), &before, 10).undecided.unwrap().is_final;
        assert!(is_final(attempt("no table a", 11)));
        assert!(!is_final(Review::default()));
        assert!(!is_final(attempt("no table b", 11)));
        assert!(!is_final(attempt("no table a", 9)), "that attempt was about an earlier change");
    }
}
