//! Schedules the scans of the catalog, and compares them with the tables' identities.
//!
//! The catalog shows the present, so a scan counts only once the stream has reached it, and only if no statement has changed a
//! table meanwhile. The catalog and the binlog do not change at the same instant, so whatever no statement explains has to be
//! seen by two scans.

use super::{
    announcements,
    approvals::Approvals,
    capture::{Capture, Notice},
    command::{CatalogScan, Command, ScanRequest},
    mirror, read_requests,
    timers::Now,
    topics,
};
use crate::{binlog::TableName, error::Result, history::Observed, table::numbered_indexes};
use levada_connector_api::{Diagnostic, DiagnosticKind};
use levada_table_sync::Unlogged;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The pause between a statement and its scan, in which the next statements of a migration can arrive, and the longest wait for
/// such a pause.
const SETTLE: Duration = Duration::from_secs(1);
const MAX_SETTLE: Duration = Duration::from_secs(5);
/// The pause before a scan is confirmed, and after one that has failed.
const CONFIRM: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_secs(10);
/// The interval at which all tables are described, for statements that were kept out of the binlog.
const REFRESH: Duration = Duration::from_secs(600);
/// The interval between reports of changes that were logged as statements. Each one has all copies compared.
const STATEMENTS: Duration = Duration::from_secs(600);

/// Does what is due between two transactions. `is_located` says that the offset's position is one in this server's binlog, and
/// `is_placing` that a snapshot is about to give the stream its position.
pub(super) fn step(capture: &mut Capture, is_located: bool, is_placing: bool, now: Now) -> Result<()> {
    report_statements(capture, now);
    let (history, at) = (&mut capture.history, now.elapsed);
    history.tracker.note_recoveries(history.recoveries, history.was_interrupted, now.nanos / 1_000_000);
    if let Some(has_diverged) = history.gap.take() {
        history.tracker.lose_changes(has_diverged, now.nanos / 1_000_000);
    }
    if history.is_enabled && at >= history.refresh_at {
        history.refresh_at = at + REFRESH;
        history.tracker.forget_all();
        history.unusable.clear();
        history.needed.get_or_insert((at, at));
    }
    if std::mem::take(&mut history.is_touched) {
        let since = history.needed.map_or(at, |(since, _)| since);
        history.needed = Some((since, (at + SETTLE).min(since + MAX_SETTLE)));
    }
    if is_located && !is_placing {
        history.cascades.lookback.step(&capture.offset.position.log, &mut capture.jobs, now);
    }
    if history.needed.is_none() {
        capture.commands.extend(history.cascades.report(&mut history.tracker, now).then_some(Command::Deliver));
        announcements::step(capture, now);
        return Ok(());
    }
    // A snapshot of all tables follows, so the present is the baseline. A mirror's snapshot reads no rows, and comes first.
    let is_baseline = is_placing && history.tracker.copies.is_none();
    let position = &capture.offset.position.log;
    if let Some(scan) = history.held.take_if(|scan| is_baseline || (is_located && *position >= scan.until)) {
        take_scan(*scan, is_baseline, capture, now)?;
    }
    let history = &capture.history;
    if history.held.is_none() && history.needed.is_some_and(|(_, due)| at >= due) && (is_baseline || !is_placing) {
        let known = history.tracker.described().chain(history.unusable.keys()).cloned().collect();
        let reads_indexes = capture.config.preset.sends_indexes;
        let probes = history.has_observed || capture.config.preset.is_changes();
        capture.commands.push_back(Command::Scan(ScanRequest { known, probes, reads_indexes }));
    }
    Ok(())
}

/// Reports that a change of another table was logged as a statement, unless the last report is too recent.
fn report_statements(capture: &mut Capture, now: Now) {
    if capture.offset.has_statement && now.elapsed >= capture.history.statements_at {
        (capture.offset.has_statement, capture.history.statements_at) = (false, now.elapsed + STATEMENTS);
        capture.history.tracker.unlogged(None, Unlogged::Indirect, now.nanos / 1_000_000);
        let text = "a change of a table that is not captured was logged as a statement. If it has reached captured tables through a \
                    trigger, a function, a view or a foreign key, those changes are missing; use binlog_format=ROW in all sessions";
        capture.warn(text.to_owned());
        capture.notices.push(Notice::Problems("statements", vec![Diagnostic::note(text)]));
        capture.commands.push_back(Command::Deliver);
    }
}

/// Holds a scan until the stream has reached it. A scan that the server has rejected is reported, and never stops the stream.
pub(super) fn scanned(scan: Result<CatalogScan>, capture: &mut Capture, now: Now) -> Result<()> {
    match scan {
        Ok(scan) => capture.history.held = Some(Box::new(scan)),
        Err(error) if error.code().is_some() => {
            let text = format!("changes of tables are not being detected: {error}");
            let problem = if capture.config.preset.is_mirror() || capture.config.snapshot.resyncs_new_tables() {
                Diagnostic::degraded(text)
            } else {
                Diagnostic::note(text)
            };
            capture.notices.push(Notice::Problems("tables", vec![problem]));
            capture.history.needed = Some((now.elapsed + RETRY, now.elapsed + RETRY));
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

fn take_scan(mut scan: CatalogScan, is_baseline: bool, capture: &mut Capture, now: Now) -> Result<()> {
    let (history, now_ms) = (&mut capture.history, now.nanos / 1_000_000);
    if history.changed_at >= scan.from && !is_baseline {
        return Ok(());
    }
    // The stream may have shown since that a listed table is a renamed, excluded one (invariant 16).
    scan.listed.retain(|name, _| capture.planner.scope.has_history(name));
    scan.described.retain(|(definition, _)| scan.listed.contains_key(&definition.name));
    scan.unusable.retain(|(name, _)| scan.listed.contains_key(name));
    history.unusable.extend(scan.unusable);
    let (mut tables, mut created) = (Vec::new(), BTreeMap::new());
    for (definition, is_empty) in scan.described {
        created.extend(definition.created.clone().map(|time| (definition.name.clone(), time)));
        match capture.planner.of_definition(&definition) {
            Ok(table) => tables.push((table, is_empty)),
            Err(error) => _ = history.unusable.insert(definition.name, error.to_string()),
        }
    }
    let known = history.tracker.names();
    let is_missing = |name: &TableName| !scan.listed.contains_key(name) || history.unusable.contains_key(name);
    let missing = known.into_values().filter(|name| is_missing(name)).cloned();
    let surprising =
        tables.iter().filter(|(table, _)| !history.tracker.explains(table)).map(|(table, _)| table.table_name());
    let has_current_names = is_baseline || history.named_at < scan.from;
    let mut vanished = capture.planner.scope.missing_tables(&scan.names);
    vanished.retain(|_| has_current_names && !history.is_fresh);
    let doubtful: BTreeSet<_> = missing.chain(surprising).chain(vanished.iter().cloned()).collect();
    let is_first = is_baseline || history.is_fresh;
    if !is_first && !doubtful.is_subset(&std::mem::replace(&mut history.doubtful, doubtful.clone())) {
        history.needed = Some((now.elapsed, now.elapsed + CONFIRM));
        return Ok(());
    }
    let (scope, mut unexplained, mut withholds_more) = (&mut capture.planner.scope, Vec::new(), false);
    if history.is_fresh {
        scope.check_hidden_tables(&scan.names)?;
    }
    for (table, _) in &tables {
        let name = table.table_name();
        withholds_more |= scope.described(&name, &table.columns);
        unexplained.extend(history.tracker.id_of(&name).is_none().then_some(name));
    }
    if !unexplained.is_empty() && scope.filters.redaction.has_rules() {
        scope.appeared(&unexplained, history.is_fresh, &scan.names);
        capture.plans.retain(|_, plan| !unexplained.contains(&plan.table.table_name()));
        scan.listed.retain(|name, _| scope.has_history(name));
        tables.retain(|(table, _)| scan.listed.contains_key(&table.table_name()));
    }
    if scope.vanished(&vanished) || withholds_more {
        capture.discard_plans();
        // The next scan is due at once.
        capture.history.is_touched = false;
        return Ok(());
    }
    history.tracker.retain(|name| scan.listed.contains_key(name) && !history.unusable.contains_key(name));
    for (mut table, is_empty) in tables {
        if let Some((name, time)) = created.get_key_value(&table.table_name()) {
            capture.history.tracker.note_creation(name, &capture.server, time, now_ms);
        }
        capture.history.tracker.check_definitions(&table, now_ms);
        let mut seen = capture.history.tracker.number(&table, now_ms);
        let parts = scan.indexes.get(&table.table_name());
        seen.indexes = parts.map(|parts| numbered_indexes(parts, &table.columns, &seen.layout));
        mirror::follow(&mut table, &seen, capture)?;
        if capture.announcer.is_enabled() {
            capture.history.outlines.insert(table.name.clone(), capture.history.tracker.outline(&table));
        }

        // Rows may have been removed without events while no task ran.
        let was_followed = capture.history.has_observed;
        capture.history.tracker.remember(table.table_name(), seen, is_empty && was_followed);
    }

    let history = &capture.history;
    let described: BTreeSet<_> = history.tracker.described().chain(history.unusable.keys()).collect();

    // If the worker has to approve a topic, the next scan is due at once.
    if scan.listed.keys().all(|name| described.contains(name)) && topics::place(None, capture) {
        let Capture { history, planner, notices, commands, jobs, .. } = capture;
        if has_current_names {
            planner.scope.listed(&scan.names, &scan.layouts);
        }
        let is_selected = |name: &str| {
            name.split_once('.').is_some_and(|(database, table)| planner.scope.filters.table(database, table))
        };
        let continuity = std::mem::take(&mut history.continuity);
        let is_behind = history.tracker.observe(
            &Observed { references: &scan.references, continuity, is_selected: &is_selected, planner },
            now_ms,
        );
        (history.needed, history.has_observed) = (is_behind.then_some((now.elapsed, now.elapsed)), true);
        history.is_fresh = false;
        history.doubtful.clear();
        history.approvals = Approvals::default();
        history.cascades.watch(&history.tracker, &scan.listed, &mut planner.scope);
        if history.has_preset() {
            history.cascades.link(&scan.references, &history.tracker, jobs);
        }
        history.estimates = scan.listed.iter().map(|(name, rows)| (name.to_string(), *rows)).collect();
        // Without the preset, the task fails at the first row of such a table.
        let unusable = history.unusable.iter().filter(|_| history.tracker.copies.is_some());
        let problem = |(name, reason): (&TableName, &String)| {
            Diagnostic::degraded(reason).with_kind(DiagnosticKind::TABLE_NOT_CAPTURED).with_table(name.to_string())
        };
        notices.push(Notice::Problems("tables", unusable.map(problem).chain(scan.indirect).collect()));
        commands.push_back(Command::Deliver);
        for (table, truncates) in history.tracker.take_joined() {
            if !is_first && (capture.is_in_snapshot)(&table) {
                read_requests::request_resync(capture, table, truncates);
            }
        }
        if !capture.offset.has_whole_reads() {
            capture.offset.refills.retain(|table| capture.history.estimates.contains_key(table));
        }
        topics::follow_routes(capture);
        announcements::announce(capture);
    }
    Ok(())
}
