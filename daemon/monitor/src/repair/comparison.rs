//! Runs a verification of some tables. It does not replace the sink's last verification.

use super::{audit, host::RepairHost};
use crate::monitor::reviews::outcome;
use levada_connect::{preset::spellings::SNAPSHOT_RATE_KEY, store::LastVerification};
use levada_connector_api::ErrorKind;
use levada_converters::BuiltinRegistry;
use levada_env::{Clock, RealClock};
use levada_status::repairs::{CompareRequest, Compared};
use levada_verify::{Control, Difference, Report, Request, TableReport, Verdict};
use std::sync::Arc;

/// A user's repair may wait this long for a sink that is still writing the snapshot.
const REPAIR_TIMEOUT_MS: u64 = 30 * 24 * 3_600_000;

/// What starts and cancels the verification.
pub(super) fn control(host: &RepairHost, source: &str, order: &CompareRequest) -> Arc<Control> {
    let request = Request {
        tables: order.tables.clone(),
        source: order.names_source.then(|| source.to_owned()),
        repair: order.repairs,
        max_deletes: order.max_deletes,
        is_automatic: !order.is_requested,
        timeout_ms: order.is_requested.then_some(REPAIR_TIMEOUT_MS),
        rows_per_second: host.verification_rate(&order.sink),
        source_rows_per_second: snapshot_rate(host, source)
            .filter(|_| host.monitor.profiles.is_change_log(&order.sink)),
        unaffected: order.unaffected.clone(),
        audit: order.audit.as_ref().map(audit::limits),
        ..Request::default()
    };

    let report = Report { connector: order.sink.clone(), started_ms: RealClock.wall_ms(), ..Report::default() };
    Arc::new(Control::new(request, report))
}

/// The rate limit of a source's own reads. The comparison of a change log takes the place of such a read.
fn snapshot_rate(host: &RepairHost, source: &str) -> Option<u64> {
    host.view().setting(source, SNAPSHOT_RATE_KEY)?.trim().parse().ok().filter(|rate| *rate > 0)
}

/// Returns the outcome of each requested table, or nothing if it was cancelled before it began.
pub(super) async fn run(
    host: &RepairHost,
    source: &str,
    request: &CompareRequest,
    control: Arc<Control>,
    schemas: BuiltinRegistry,
) -> Compared {
    let sink = request.sink.as_str();
    if let Some(order) = &request.audit {
        return Compared { audit: Some(audit::run(host, sink, order, control, schemas).await), ..Compared::default() };
    }

    let Some(result) = host.verify(sink, Arc::clone(&control), schemas).await else { return Compared::default() };

    let requested = &control.request.tables;
    let (tables, otherwise) = match result {
        Ok(tables) => (tables, outcome(Verdict::NotVerifiable, "its rows reach no table of the sink")),
        // One table that the sink lacks rejects the whole request, which says nothing about the others.
        Err(error) if error.kind == ErrorKind::Config && requested.len() == 1 => {
            (Vec::new(), outcome(Verdict::NotVerifiable, &error.message))
        }
        Err(error) => (Vec::new(), outcome(Verdict::Inconclusive, &error.message)),
    };

    if !control.is_cancelled() {
        update_verdicts(host, sink, &tables).await;
    }

    let found = host.outcomes(source, sink, &tables);
    let outcome_of = |table: &String| (table.clone(), found.get(table).unwrap_or(&otherwise).clone());
    let counted = tables.iter().filter(|table| table.is_only_counted && table.differences.is_empty());
    Compared {
        outcomes: requested.iter().map(outcome_of).collect(),
        counted: counted.flat_map(|table| table.source_tables.clone()).collect(),
        audit: None,
    }
}

/// Removes the tables that are now equal from the differences of the sink's last verification. Adds those whose values a
/// mirror has altered, because no review has that difference, and no repair corrects it.
async fn update_verdicts(host: &RepairHost, sink: &str, tables: &[TableReport]) {
    let status_records = &host.view().status_records;
    let before = host.monitor.last_verification(sink).unwrap_or_else(|| LastVerification {
        finished_ms: RealClock.wall_ms(),
        verdict: Verdict::Different,
        ..LastVerification::default()
    });

    let mut last = before.clone();
    for table in tables {
        let is_altered = host.view().is_mirror(sink) && table.differences.contains_key(&Difference::Altered);
        if is_altered
            || table.is_unreadable
            || (table.verdict == Verdict::Equal && !table.is_partial && last.tables.contains_key(&table.table))
        {
            last.record(table, &[]);
        }
    }

    if last != before
        && let Err(error) = status_records.write(vec![status_records.results.set(sink, Some(last))]).await
    {
        tracing::warn!(connector = sink, %error, "the result of a comparison could not be stored");
    }
}
