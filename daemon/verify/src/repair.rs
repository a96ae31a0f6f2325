//! Sends the differing keys to the source task, which reads them again. Nothing is written to the target directly, so a repair
//! is ordered with the stream, passes the transforms, and keeps the sink's delivery guarantee.

use crate::{
    entry::{Detail, Origin},
    failure::is_transient,
    feed::{Feed, Sink},
    log::Log,
    repair_signals::RepairSignals,
    report::{Difference, RepairReport, Request},
    round::Comparison,
    tables::{Table, Tables},
    written::WrittenKeys,
};
use levada_connector_api::{
    Result,
    verify::{Effect, Symptom},
};
use std::collections::BTreeMap;

/// The limits of one signal.
const SIGNAL_KEYS: usize = 4096;
const SIGNAL_BYTES: usize = 128 << 10;

/// The keys of one source table that wait to be sent.
#[derive(Default)]
struct Keys {
    /// Keys that the scan of the source has seen.
    seen: Vec<Vec<String>>,
    /// Keys that were derived from a target's key, each with the hash of that key.
    derived: Vec<(Vec<String>, u128)>,
    bytes: usize,
}

/// The steps of a repair.
#[derive(Clone, Copy)]
enum Step<'a> {
    /// The rows that only the target has. With a set of keys, only those among them.
    Deletes(Option<&'a WrittenKeys>),
    /// The rows that the source has.
    Writes,
}

/// Repairs the tables that differ. Returns what was done for each.
pub(crate) fn repair(run: &mut Comparison<'_>) -> Result<BTreeMap<usize, RepairReport>> {
    let (control, tables) = (run.control, &run.tables);
    // A sink that cannot change a row would append or reject the events.
    let obstacle = run.sink.target.causes(&Symptom::Different).into_iter().next();
    let differing = tables.all.iter().enumerate().filter(|(_, table)| !table.report.differences.is_empty());
    let mut reports = BTreeMap::new();
    for (index, table) in differing {
        let uncaptured = run.uncaptured(table);
        reports.insert(index, plan(table, &control.request, uncaptured.as_ref().or(obstacle.as_ref())));
    }

    let log = Log { host: run.sink.host, control };
    let deletes = |report: &RepairReport| report.reason.is_none() && report.found.contains_key(&Difference::Extra);
    let feeds = reports.iter().filter(|(_, report)| deletes(report)).flat_map(|(table, _)| &tables.all[*table].feeds);
    let topics = feeds.flat_map(|feed| run.feeds[*feed].topics.iter().cloned()).collect();
    // Every row of a change log has come from its topic.
    let keeps_foreign_rows = control.request.is_automatic && !run.sink.target.is_change_log();
    let written = keeps_foreign_rows.then(|| WrittenKeys::read(&topics, &run.sink, log)).transpose()?;
    // The target may take an extra key for a missing one, as under a case-insensitive collation, so deletes come first.
    let foreign = send_all(run, Step::Deletes(written.as_ref()), &mut reports)?;
    if reports.values().any(|report| report.sent > 0) {
        log.barrier(run.sources)?;
    }
    send_all(run, Step::Writes, &mut reports)?;
    for report in reports.values_mut().filter(|report| report.reason.is_none()) {
        report.not_repairable = report.found.values().sum::<u64>().saturating_sub(report.sent);
    }
    for (table, rows) in foreign {
        let reason = format!("{rows} extra rows were kept, because nothing shows that this source wrote them");
        reports.entry(table).or_default().reason = Some(reason);
    }
    Ok(reports)
}

/// Sends the keys of one step. Returns the number of other writers' rows that it has kept, for each table that has some.
fn send_all(
    run: &mut Comparison<'_>,
    step: Step<'_>,
    reports: &mut BTreeMap<usize, RepairReport>,
) -> Result<BTreeMap<usize, u64>> {
    let Comparison { control, sink, feeds, tables, repairs, .. } = run;
    let log = Log { host: sink.host, control };
    let mut signals = RepairSignals::new(log);
    let mut waiting: BTreeMap<(usize, usize), Keys> = BTreeMap::new();
    control.set_phase("repairing".to_owned());
    let (mut previous, mut foreign) = (None, BTreeMap::new());
    repairs.grouped(&mut |entry| {
        // A key occurs twice if the comparison of its table was restarted.
        if previous.replace(entry.hash) == Some(entry.hash) {
            return Ok(());
        }
        let Some(report) = reports.get_mut(&entry.table).filter(|report| report.reason.is_none()) else {
            return Ok(());
        };
        let (Detail { cells, source }, table) = (Detail::decode(entry.detail), &tables.all[entry.table]);
        let derive = |feed: &usize| Some((*feed, source_key(&feeds[*feed], table, &cells)?));
        let is_seen = source.is_some();
        if is_seen != matches!(step, Step::Writes) {
            return Ok(());
        }
        // With several source tables, a delete through one of them could remove a row that another has just written.
        let only_feed = table.feeds.first().filter(|_| table.feeds.len() == 1);
        let Some((feed, key)) = source.or_else(|| only_feed.and_then(derive)) else { return Ok(()) };
        let keys = waiting.entry((entry.table, feed)).or_default();
        keys.bytes += key.iter().map(String::len).sum::<usize>();
        if is_seen {
            keys.seen.push(key);
        } else {
            keys.derived.push((key, entry.hash));
        }
        if keys.seen.len() + keys.derived.len() >= SIGNAL_KEYS || keys.bytes >= SIGNAL_BYTES {
            let kept = foreign.entry(entry.table).or_default();
            let keys = repairable(&feeds[feed], std::mem::take(keys), (step, kept), sink, tables, log)?;
            report.sent += keys.len() as u64;
            signals.add(&feeds[feed], &keys)?;
        }
        Ok(())
    })?;

    for ((table, feed), keys) in waiting {
        let kept = foreign.entry(table).or_default();
        let keys = repairable(&feeds[feed], keys, (step, kept), sink, tables, log)?;
        reports.entry(table).or_default().sent += keys.len() as u64;
        signals.add(&feeds[feed], &keys)?;
    }
    signals.flush()?;

    foreign.retain(|_, rows| *rows > 0);
    Ok(foreign)
}

/// The report before a repair. It has a reason if the table must not be repaired.
fn plan(table: &Table, request: &Request, obstacle: Option<&String>) -> RepairReport {
    let found = table.report.differences.clone();
    let wrong: u64 = [Difference::Missing, Difference::Different].iter().filter_map(|kind| found.get(kind)).sum();
    let mut excess_deletes = None;

    let reason = if table.layout.key_columns == 0 {
        Some("the table has no key".to_owned())
    } else if obstacle.is_some() {
        obstacle.cloned()
    } else if let Err(excess) = table.report.check_deletes(request.max_deletes) {
        excess_deletes = Some(excess.deletes);
        Some(format!("{excess}. Check that this is the right database, then pass --max-deletes {}", excess.deletes))
    } else if request.audit.is_some_and(|audit| wrong > audit.max_writes) {
        Some(format!("{wrong} rows are wrong, which is more than the audit repairs"))
    } else {
        table.report.reason.clone()
    };
    RepairReport { found, excess_deletes, reason, ..RepairReport::default() }
}

/// The source's key for a target's key, if each of its columns arrives unchanged.
fn source_key(feed: &Feed, table: &Table, cells: &[Option<String>]) -> Option<Vec<String>> {
    let value = |column: &usize| {
        let place = (0..table.layout.key_columns).find(|place| feed.origin(&table.layout, *place) == Some(*column))?;
        cells.get(place)?.clone()
    };
    feed.table.key.iter().map(value).collect::<Option<Vec<_>>>().filter(|key| !key.is_empty())
}

/// The keys that a repair may send. Adds the number of other writers' rows to `kept`.
fn repairable(
    feed: &Feed,
    keys: Keys,
    (step, kept): (Step<'_>, &mut u64),
    sink: &mut Sink<'_>,
    tables: &mut Tables,
    log: Log<'_>,
) -> Result<Vec<Vec<String>>> {
    let (source, name, mut all) = (&mut *feed.source.lock(), &feed.table.name, keys.seen);
    let mut untested: Vec<_> = keys.derived.chunks(256).collect();
    while let Some(group) = untested.pop() {
        log.control.check()?;
        match source.check.reread(name, &group.iter().map(|(key, _)| key.clone()).collect::<Vec<_>>()) {
            Ok(events) => {
                for ((key, hash), events) in group.iter().zip(events) {
                    let wires: Vec<_> = events.into_iter().map(|event| source.stages.send(event)).collect();
                    if let (Step::Deletes(Some(written)), Some(Ok(Some(wire)))) = (step, wires.first())
                        && !written.contains(sink, wire)?
                    {
                        *kept += 1;
                        continue;
                    }
                    // The events must reach exactly the row from whose key they were derived.
                    let effects = sink.effects(wires.into_iter())?;
                    let is_that_row = |(_, effect): &(usize, Effect)| {
                        let (Effect::Write(layout, row) | Effect::Delete(layout, row)) = effect else { return false };
                        let binding = tables.bind(layout);
                        tables.entry(&binding, row, true, Origin::Source).hash == *hash
                    };
                    all.extend((!effects.is_empty() && effects.iter().all(is_that_row)).then(|| key.clone()));
                }
            }
            Err(error) if is_transient(&error) => return Err(error),
            // A key is not a value of the source's type.
            Err(_) => untested.extend(group.chunks(group.len().div_ceil(2)).filter(|_| group.len() > 1)),
        }
    }
    Ok(all)
}
