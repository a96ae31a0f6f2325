//! A whole run: finds the tables, compares them in rounds, and repairs and compares them again on request.

use crate::{
    control::Control,
    feed::{Feed, SharedSource, Sink, source_options},
    host::{Host, Source},
    log::Log,
    pipeline::Stages,
    probe::{Probed, Samples, prepare, probe},
    reach,
    repair::repair,
    report::{Completeness, Difference, IgnoredColumn, RepairReport, TableReport, Verdict},
    round::{Comparison, Round},
    spill::Spill,
    tables::{Table, Tables},
    unaffected::Unaffected,
};
use levada_connector_api::{
    ConnectorError, Result, SinkRecord,
    verify::{Effect, ScanOptions, SourceTable, Symptom},
};

use levada_env::{Rng, SystemRng, time::Duration};
use levada_table_sync::TableRecord;
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

/// The rounds after which a key that is still undecided makes its table inconclusive.
const MAX_ROUNDS: usize = 4;
/// How often the comparison of a table starts again after a transient error, such as a lost connection or an expired snapshot.
const MAX_RESTARTS: usize = 2;
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// The tables whose probes share their round trips.
const PROBED_TOGETHER: usize = 64;

/// Verifies the tables of [`Control::request`], and repairs them if it says so. A configuration error means that the sink is not
/// verifiable, and any other error that the run is inconclusive.
pub fn run(
    host: &dyn Host,
    sources: Vec<Source>,
    mut stages: Stages<SinkRecord>,
    control: &Arc<Control>,
) -> Result<Vec<TableReport>> {
    if stages.is_outbox() || sources.iter().any(|source| source.stages.is_outbox()) {
        return Err(ConnectorError::config("the pipeline routes an outbox, so its target is not a copy of a table"));
    }
    let sources: Vec<_> = sources.into_iter().map(|source| Arc::new(Mutex::new(source))).collect();
    let mut first = compare(host, &sources, &mut stages, control, &control.request.tables)?;
    let mut reports = reports_of(&first);
    if !control.request.repair {
        return Ok(reports);
    }
    let repaired = repair(&mut first).map(|repairs| {
        let named = |(table, repair): (usize, RepairReport)| (first.tables.all[table].layout.table.clone(), repair);
        repairs.into_iter().map(named).collect::<HashMap<_, _>>()
    });
    drop(first);
    let outcome = repaired.and_then(|mut repairs| {
        // A table that rows reach by value can be found only through its source tables.
        let is_changed = |report: &&TableReport| repairs.get(&report.table).is_some_and(|repair| repair.sent > 0);
        let changed: Vec<_> =
            reports.iter().filter(is_changed).flat_map(|report| report.source_tables.clone()).collect();
        let again = if changed.is_empty() {
            Vec::new()
        } else {
            reports_of(&compare(host, &sources, &mut stages, control, &changed)?)
        };

        let mut again: HashMap<_, _> = again.into_iter().map(|report| (report.table.clone(), report)).collect();
        for report in &mut reports {
            let Some(repair) = repairs.remove(&report.table) else { continue };
            if let Some(new) = again.remove(&report.table) {
                *report = new;
            }
            report.repair = Some(repair);
        }
        Ok(())
    });
    if let Err(error) = outcome {
        for report in reports.iter_mut().filter(|report| report.verdict == Verdict::Different) {
            let (found, reason) = (report.differences.clone(), Some(error.message.clone()));
            report.repair = Some(RepairReport { found, reason, ..RepairReport::default() });
        }
    }
    Ok(reports)
}

fn compare<'a>(
    host: &'a dyn Host,
    sources: &'a [SharedSource],
    stages: &'a mut Stages<SinkRecord>,
    control: &'a Arc<Control>,
    chosen: &[String],
) -> Result<Comparison<'a>> {
    let audit = control.request.audit;
    let options = source_options(host, control, None);
    if options != ScanOptions::default() {
        sources.iter().try_for_each(|source| source.lock().check.set_options(&options))?;
    }

    // A sink creates its tables when it has caught up, so they are described after the barrier.
    let mut barrier = Log { host, control }.barrier(sources)?;
    let mut run = Comparison {
        control,
        sources,
        sink: Sink { host, stages, target: host.open_target()? },
        feeds: Vec::new(),
        tables: Tables::new(SystemRng.next_u64()),
        chosen: chosen.iter().cloned().collect(),
        repairs: Spill::new(host.spill_file()?),
        slice: None,
        unaffected: Unaffected::default(),
    };
    run.tables.has_delete_marks =
        run.sink.stages.flattens_events() || sources.iter().any(|source| source.lock().stages.flattens_events());
    control.set_phase("finding the tables".to_owned());
    let discovered = discover(&mut run);
    if audit.is_some() {
        // The probes have loaded tables from the target's store.
        let usage = run.sink.target.usage()?;
        control.update_audit(|audited| audited.usage.add(usage));
    }
    discovered?;
    select(&mut run)?;
    run.give_up_stopped_tables();
    if !run.has_unreached_tables() && run.sink.target.is_change_log() {
        run.unaffected = Unaffected::find(&control.request.unaffected, &run.feeds, &mut run.tables);
    }
    if let Some(audit) = &audit {
        reach::limit(&mut run, audit);
    }

    // An audit yields to whatever has interrupted it.
    let max_restarts = if audit.is_some() { 0 } else { MAX_RESTARTS };
    for restarts in 0..=max_restarts {
        let mut round = Round::first(Spill::new(host.spill_file()?), control.request.show_values);
        for number in 0..MAX_ROUNDS {
            if run.tables.all.iter().any(|table| table.is_open) || (number == 0 && run.has_unreached_tables()) {
                round = round.run(&mut run, &mut barrier)?;
            }
        }
        for table in run.tables.all.iter_mut().filter(|table| table.is_open) {
            table.give_up(Verdict::Inconclusive, "some rows kept changing in events that omit their large values");
        }
        if restarts == max_restarts || !run.tables.all.iter().any(|table| table.is_interrupted) {
            break;
        }
        run.tables.all.iter_mut().filter(|table| table.is_interrupted).for_each(Table::reopen);
        control.sleep(RESTART_DELAY)?;
    }
    for table in (0..run.tables.all.len()).filter(|table| !run.is_chosen(*table)).collect::<Vec<_>>() {
        run.tables.all[table].exclude();
    }
    for source in sources {
        give_up_changed_tables(&mut run, source)?;
    }
    Ok(run)
}

/// Discards the results of the tables whose source tables have changed since their probes, or are in doubt.
fn give_up_changed_tables(run: &mut Comparison<'_>, source: &SharedSource) -> Result<()> {
    let current = source.lock().check.tables()?;
    let current: HashMap<_, _> = current.iter().map(|now| ((&now.name, &now.version), now)).collect();

    // A table that the source cannot capture will keep differing, and its report has the fix.
    let (host, name) = (run.sink.host, source.lock().name.clone());
    let doubt = |now: &SourceTable| {
        if now.is_unread && host.uncaptured_table(&name, &now.name).is_none() {
            return Some(format!("source table {} is new or renamed, and has not been read yet", now.name));
        }
        now.doubt.clone()
    };

    for table in &mut run.tables.all {
        let own = table.feeds.iter().map(|feed| &run.feeds[*feed]).filter(|feed| Arc::ptr_eq(&feed.source, source));
        let reason =
            own.map(|feed| &feed.table).find_map(|probed| match current.get(&(&probed.name, &probed.version)) {
                None => Some(format!("source table {} was altered or truncated during the run", probed.name)),
                Some(now) if !table.report.differences.is_empty() => doubt(now),
                Some(_) => None,
            });

        if let Some(reason) = reason {
            table.give_up(Verdict::Inconclusive, &reason);
            table.forget(|_| true);
        }
    }
    Ok(())
}

/// Finds the target tables of all source tables. A topic whose records no source table explains is never left out silently.
fn discover(run: &mut Comparison<'_>) -> Result<()> {
    let (host, mut explained) = (run.sink.host, BTreeSet::<Arc<str>>::new());
    let mut former = BTreeSet::new();
    for shared in run.sources {
        if run.sink.target.is_change_log() {
            former.extend(former_topics(host, &shared.lock().name)?);
        }

        let (tables, topics) = {
            let mut source = shared.lock();
            explained.extend(source.retired_topics.iter().map(|topic| Arc::from(topic.as_str())));
            (source.check.tables()?, source.topics.clone())
        };
        let mut others = tables;
        for is_thorough in [false, true] {
            let is_unexplained = |topic: &String| host.subscribes(topic) && !explained.contains(topic.as_str());
            if is_thorough && !topics.iter().any(is_unexplained) {
                break;
            }
            let tables = std::mem::take(&mut others);
            let mut samples = Samples::new();
            for (index, table) in tables.iter().enumerate() {
                if index.is_multiple_of(PROBED_TOGETHER) {
                    samples = prepare(shared, &tables[index..tables.len().min(index + PROBED_TOGETHER)], &mut run.sink);
                }

                let probed = probe(shared, table.clone(), &mut samples, is_thorough, &mut run.sink, run.control);
                run.control.rest()?;
                match probed {
                    Ok(probed)
                        if probed.effects.is_empty()
                            && !probed.feed.topics.is_empty()
                            && !probed.feed.topics.iter().any(|topic| host.subscribes(topic)) =>
                    {
                        others.push(probed.feed.table);
                    }
                    Ok(probed) => {
                        explained.extend(probed.feed.topics.iter().cloned());
                        add_feed(run, probed);
                    }
                    Err(error) => {
                        let table = run.tables.named(&table.name);
                        run.tables.all[table].give_up(Verdict::Inconclusive, &error.message);
                    }
                }
            }
        }
    }
    let is_routed = run.sources.iter().any(|source| source.lock().stages.has_transforms());
    let is_own = |topic: &str| run.sources.iter().any(|source| source.lock().topics.iter().any(|own| own == topic));
    let results = host.result_positions()?;
    for position in
        host.positions()?.into_iter().chain(results.clone()).filter(|position| position.start < position.end)
    {
        let topic = &position.partition.topic;
        if explained.contains(topic) || (!is_routed && former.contains(&**topic)) {
            continue;
        }

        let records = host.fetch(&position.partition, position.start)?.records.into_iter();
        let records = records.filter(|raw| !levada_table_format::records::is_announcement(&raw.headers)).take(10);
        for (_, effect) in run.sink.effects(records.map(|raw| Ok(Some((position.partition.clone(), raw)))))? {
            let name = table_of(&effect).unwrap_or(topic);

            // No database has an application's results. They matter only if they share a captured table's target.
            if results.contains(&position) && run.tables.find(name).is_none() {
                continue;
            }

            let table = run.tables.named(name);
            let table = &mut run.tables.all[table];
            table.is_shared |= host.has_other_source(topic);
            if is_routed && is_own(topic) {
                // The scan may find the rows that are routed there.
                table.report.source_tables.push(format!("topic {topic}"));
            } else if table.feeds.is_empty() {
                table.give_up(
                    Verdict::NotVerifiable,
                    &format!("no captured table produces the records of topic {topic}"),
                );
            } else {
                table.is_shared = true;
            }
        }
    }
    Ok(())
}

/// The topics of a source's dropped tables. A work table that existed only between two scans of the catalog has no record.
fn former_topics(host: &dyn Host, source: &str) -> Result<Vec<String>> {
    let offsets = host.source_offsets(source)?;
    let captured: BTreeSet<_> =
        TableRecord::all(&offsets).filter(|record| !record.is_gone).map(|record| record.topic).collect();
    if captured.is_empty() {
        return Ok(Vec::new());
    }

    let mut topics = host.source_topics(source);
    topics.retain(|topic| !captured.contains(topic) && !host.has_other_source(topic));
    Ok(topics)
}

fn table_of(effect: &Effect) -> Option<&str> {
    match effect {
        Effect::Write(layout, _) | Effect::Delete(layout, _) | Effect::Rejected(Some(layout), _) => Some(&layout.table),
        Effect::Truncate(table) | Effect::NotVerifiable(table, _) => Some(table),
        _ => None,
    }
}

fn add_feed(run: &mut Comparison<'_>, probed: Probed) {
    let (index, name, obstacle) = (run.feeds.len(), probed.feed.table.name.clone(), probed.feed.table.obstacle.clone());
    let unstable =
        "its key, its table or a filter depends on an event's operation, time or position, as in a change log";
    let obstacle = obstacle.or_else(|| probed.is_unstable.then(|| unstable.to_owned()));
    let is_shared = probed.feed.topics.iter().any(|topic| run.sink.host.has_other_source(topic));
    run.feeds.push(probed.feed);
    let none =
        [Effect::Rejected(None, "none of its rows reaches the target, so its table there is not known".to_owned())];
    for effect in if probed.effects.is_empty() { &none[..] } else { &probed.effects } {
        let table = run.tables.named(table_of(effect).unwrap_or(&name));
        let mut obstacle = obstacle.as_ref();
        match effect {
            Effect::Write(layout, _) | Effect::Delete(layout, _) | Effect::Rejected(Some(layout), _) => {
                let binding = run.tables.bind(layout);
                run.connect(index, &binding);
            }
            Effect::NotVerifiable(_, reason) | Effect::Rejected(None, reason) => obstacle = Some(reason),
            _ => {}
        }
        let table = &mut run.tables.all[table];
        table.feeds.insert(index);
        table.is_shared |= is_shared;
        table.is_open = table.report.reason.is_none();
        if let Some(reason) = obstacle {
            table.give_up(Verdict::NotVerifiable, reason);
        }
    }
}

/// Removes the tables that were not chosen from the comparison, as far as their source tables are known.
fn select(run: &mut Comparison<'_>) -> Result<()> {
    let names: BTreeSet<_> = run.tables.all.iter().flat_map(|table| run.names(table)).collect();
    if let Some(unknown) = run.chosen.iter().find(|wanted| !names.contains(wanted.as_str())) {
        let known: Vec<_> = run.tables.all.iter().take(20).map(|table| table.layout.table.as_str()).collect();
        return Err(ConnectorError::config(format!(
            "the sink has no table {unknown}; it has: {}. If the sink routes rows there by value, name their source table",
            known.join(", ")
        )));
    }
    for table in 0..run.tables.all.len() {
        if !run.is_chosen(table) && !run.tables.all[table].feeds.is_empty() {
            run.tables.all[table].exclude();
        }
    }
    let open = run.tables.all.iter().filter(|table| table.is_open).flat_map(|table| &table.feeds);
    let rows: u64 = open.map(|feed| run.feeds[*feed].table.estimated_rows).sum();
    run.control.update(|report| report.rows_total += 2 * rows);
    Ok(())
}

/// Why the rows of a change log differ. Users may move or delete a sink's complete files.
fn change_log_cause(host: &dyn Host, feed: &Feed, completeness: Completeness) -> String {
    let cause = match completeness {
        Completeness::Whole => {
            "no file is missing, but rows may have been edited, or a migration may have changed them without events"
        }
        Completeness::LacksFiles => {
            "files have been removed, as by a loader or a lifecycle rule, so a view of its current rows fails"
        }
        Completeness::Unproven => {
            "rows or files may have been removed, as by a loader or a lifecycle rule, or a migration may have changed \
             the rows without events"
        }
    };

    let remedy = host.resync_remedy("To write all rows again, run", &feed.source.lock().name, &feed.table.name);
    format!("{cause}. {remedy}")
}

/// Names the source columns that the configuration keeps from the target.
fn uncopied_columns(feed: &Feed, table: &Table) -> Option<String> {
    let names = feed.uncopied(&table.layout);
    if names.is_empty() || table.layout.columns.is_empty() {
        return None;
    }

    Some(format!(
        "these columns of {} are not copied as such, and were not compared: {}",
        feed.table.name,
        names.join(", ")
    ))
}

/// A cause for each differing column that the sink cannot write.
fn generated_columns(table: &Table) -> Vec<String> {
    let differs = |name: &String| table.report.rows.iter().any(|row| row.columns.contains(name));
    let columns = table.layout.columns.iter().filter(|column| column.is_generated && differs(&column.name));
    columns
        .map(|column| {
            format!("the target generates column {}; make it an ordinary column, and then repair", column.name)
        })
        .collect()
}

fn reports_of(run: &Comparison<'_>) -> Vec<TableReport> {
    let is_listed = |table: &&Table| {
        let TableReport { table: name, source_tables, reason, .. } = &table.report;
        !name.is_empty() && (!table.feeds.is_empty() || !source_tables.is_empty() || reason.is_some())
    };
    let remarks = run.sink.host.remarks();
    let report = |table: &Table| {
        let (mut report, feeds) = (table.report.clone(), || table.feeds.iter().map(|feed| &run.feeds[*feed]));
        report.source_tables = feeds().map(|feed| feed.table.name.clone()).collect();
        report.is_keyless = table.layout.key_columns == 0 || feeds().any(|feed| feed.table.key.is_empty());
        let own = remarks.iter().filter(|(source, _)| report.source_tables.contains(source));
        report.remarks.extend(own.map(|(_, remark)| remark.clone()));
        if !report.differences.is_empty() {
            report.verdict = Verdict::Different;
        } else if table.has_failing_view && report.verdict == Verdict::Equal {
            report.verdict = Verdict::Different;
            report.reason = Some("its remaining files have the right rows, but its view fails".to_owned());
        } else if table.feeds.is_empty() && report.reason.is_none() {
            report.verdict = Verdict::NotVerifiable;
            report.reason = Some("no row of a captured table is routed to it".to_owned());
        }
        report.rows.sort_by(|one, other| (one.kind, &one.key).cmp(&(other.kind, &other.key)));
        let omitted = |column: &String| IgnoredColumn {
            column: column.clone(),
            reason: "the source's events lack it".to_owned(),
            is_compared_as_sent: false,
        };
        report.ignored_columns.extend(feeds().flat_map(|feed| &feed.table.omitted).map(omitted));
        report.ignored_columns.extend(table.converted.iter().map(|column| IgnoredColumn {
            column: table.layout.columns[*column].name.clone(),
            reason: "its type differs from the source's, so the conversion itself was not checked".to_owned(),
            is_compared_as_sent: true,
        }));
        report.remarks.extend(feeds().filter_map(|feed| uncopied_columns(feed, table)));
        if let Some(rows) = table.archived_rows.filter(|rows| *rows > 0) {
            report
                .remarks
                .push(format!("{rows} rows that the source lacks count as its archive of dropped partitions"));
        }

        // No other remedy works until the source captures the table.
        if !report.differences.is_empty()
            && let Some(cause) = run.uncaptured(table)
        {
            report.causes.push(cause);
            return report;
        }

        report.causes.extend(generated_columns(table));
        let of_change_log = feeds().map(|feed| change_log_cause(run.sink.host, feed, table.report.completeness));
        let has_wrong_rows = report.differences.keys().any(|kind| kind.is_about_stored_rows());
        if table.has_failing_view || (run.sink.target.is_change_log() && has_wrong_rows) {
            report.causes.extend(of_change_log);
        }

        let is_filtered =
            run.sink.stages.may_filter() || feeds().any(|feed| feed.source.lock().stages.has_transforms());
        let may_be_skipped = [Difference::Missing, Difference::Different, Difference::Rejected];
        if may_be_skipped.iter().any(|kind| report.differences.contains_key(kind)) {
            report.causes.extend(run.sink.host.skipped_records());
        }
        for symptom in table.symptoms.iter().filter(|_| !report.differences.is_empty()) {
            let own = match symptom {
                Symptom::NullReplaced => Some(
                    "a converter or transform replaces nulls by defaults. In both connectors, remove each \
                     replace.null.with.default=true, ignore.default.for.nullables=false and optional.for.nullables=false",
                ),
                Symptom::Extra if is_filtered => {
                    Some("a row stays in the target when it stops matching a filter or route")
                }
                _ => None,
            };
            let of_sources = feeds().flat_map(|feed| feed.source.lock().check.causes(symptom));
            for cause in own.map(str::to_owned).into_iter().chain(run.sink.target.causes(symptom)).chain(of_sources) {
                if !report.causes.contains(&cause) {
                    report.causes.push(cause);
                }
            }
        }
        report
    };
    let mut reports: Vec<_> = run.tables.all.iter().filter(is_listed).map(report).collect();
    reports.sort_by(|one, other| one.table.cmp(&other.table));
    reports
}
