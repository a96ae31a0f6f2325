//! One round of a comparison, after a first barrier:
//!
//! 1. Scan the source, and map each row to the row that the target should have.
//! 2. Take a second barrier, and read the versions that the topics have received since the first.
//! 3. Scan the target, and read the versions up to the topics' ends.
//! 4. Judge each key.
//!
//! A commit can be streamed before queries see it, so a key is reported only if it differs in two rounds.
//!
//! Without transforms other than `ChangeRows`, the first round skips the converters, which take about half of the time. A target row that matches then
//! equals its source row. If a converter changes a row, the row differs in this round, and the next one decides with converters.
//! For the same reason, it builds no events for most rows of a large table in a change log or a mirror (see `verbatim`).

use crate::{
    audit::{Cutter, Slice},
    change_log::{Change, ChangeLog},
    control::Control,
    coverage::{Coverage, Doubt},
    entry::{Detail, Entry, Origin},
    failure::unverifiable_unless_transient,
    feed::{Feed, SharedSource, Sink, source_options},
    host::Source,
    judge::{History, Judgement},
    log::{Log, Offsets},
    meaning::{Comparer, is_epoch, is_zero_date},
    pipeline::{Wire, unconverted},
    probe::is_transformed,
    renames::Renames,
    report::{Completeness, Difference, RowReport, Values, Verdict},
    spill::Spill,
    tables::{Binding, Table, Tables, names_of, shown},
    unaffected::Unaffected,
    verbatim::Verbatim,
};
use levada_connector_api::{
    ConnectorError, ErrorKind, Result, SinkRecord, SourceRecord, Value,
    verify::{Cell, Effect, EventFilter, Kind, Layout, LoggedChange, Row, Symptom, Usage},
};
use levada_table_format::records::ResyncMark;
use levada_table_sync::TableRecord;
use std::{
    cell::OnceCell,
    collections::BTreeSet,
    sync::{Arc, mpsc},
};

/// The limits of a batch between the two threads of a scan.
const BATCH_ROWS: usize = 512;
const BATCH_BYTES: usize = 1 << 20;
/// The size of the filter that selects the keys of a later round.
const FILTER_WORDS: usize = 1 << 17;
/// The value that a report shows for a column to which a mask may apply.
const HIDDEN: &str = "(hidden)";

/// Rows of a scan.
#[derive(Default)]
struct Batch {
    /// The rows that need no events.
    verbatim: Vec<Row>,
    /// The other rows. Each of the following lists is empty, or has one element for each of them.
    rows: Vec<Row>,
    /// The serialized events.
    wires: Vec<Result<Option<Wire>>>,
    /// The events, if the converters are skipped.
    direct: Vec<SinkRecord>,
    /// If there are transforms: the value of each event, and the event after the source's transforms.
    events: Vec<(Value, Option<SourceRecord>)>,
    /// Whether it has reached a limit, so that more rows may follow.
    is_full: bool,
}

/// What the first batch of a scan has shown: which of the later rows need no events, if any.
type Shortcut = OnceCell<Option<Verbatim>>;

/// What all rounds of a comparison share.
pub(crate) struct Comparison<'a> {
    pub control: &'a Arc<Control>,
    pub sources: &'a [SharedSource],
    pub sink: Sink<'a>,
    pub feeds: Vec<Feed>,
    pub tables: Tables,
    /// The names of the source or target tables to compare. An empty set selects all.
    pub chosen: BTreeSet<String>,
    /// The confirmed differences that a repair may correct.
    pub repairs: Spill,
    /// Set if an audit compares a range of its table.
    pub slice: Option<Slice>,
    /// The ranges that a repair leaves out.
    pub unaffected: Unaffected,
}

impl Comparison<'_> {
    /// The names that choose a table: its own and those of its source tables.
    pub(crate) fn names<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a str> {
        let of_sources = table.feeds.iter().map(|feed| &self.feeds[*feed].table.name);
        std::iter::once(&table.layout.table).chain(of_sources).flat_map(|name| names_of(name))
    }

    pub(crate) fn is_chosen(&self, table: usize) -> bool {
        self.chosen.is_empty() || self.names(&self.tables.all[table]).any(|name| self.chosen.contains(name))
    }

    /// Whether a source routes rows by value to a table that no probe has reached. Any source table may then feed any target.
    pub(crate) fn has_unreached_tables(&self) -> bool {
        self.tables.all.iter().any(|table| table.feeds.is_empty() && !table.report.source_tables.is_empty())
    }

    /// Ends the comparison of the tables whose topics the barriers have left out. Their rows are merely late.
    pub(crate) fn give_up_stopped_tables(&mut self) {
        for (topic, cause) in self.control.stopped_topics.lock().iter() {
            // A source's transforms can route any row there, whatever its probe has shown.
            let may_feed = |feed: &usize| {
                let feed = &self.feeds[*feed];
                feed.topics.contains(topic) || feed.source.lock().stages.has_transforms()
            };

            for table in &mut self.tables.all {
                if table.feeds.iter().any(may_feed) {
                    table.give_up(Verdict::Inconclusive, &format!("the sink waits in topic {topic}: {cause}"));
                    table.forget(|_| true);
                }
            }
        }
    }

    /// Why a source cannot send the rows of a table, with the fix.
    pub(crate) fn uncaptured(&self, table: &Table) -> Option<String> {
        let mut feeds = table.feeds.iter().map(|feed| &self.feeds[*feed]);
        feeds.find_map(|feed| self.sink.host.uncaptured_table(&feed.source.lock().name, &feed.table.name))
    }

    /// Finds the tables that keep the rows of dropped partitions. A partition may be dropped during the run.
    fn find_archives(&mut self) -> Result<()> {
        if !self.sink.target.is_change_log() {
            return Ok(());
        }

        for source in self.sources {
            let offsets = self.sink.host.source_offsets(&source.lock().name)?;
            for record in TableRecord::all(&offsets).filter(|record| record.has_archive) {
                let is_own = |feed: &Feed| Arc::ptr_eq(&feed.source, source) && feed.table.name == record.table;
                let Some(feed) = self.feeds.iter().position(is_own) else { continue };

                // An automatic repair still has to write the rows under their present names.
                let migrated = if self.control.request.is_automatic { None } else { record.migrated.as_ref() };

                for table in self.tables.all.iter_mut().filter(|table| table.feeds.contains(&feed)) {
                    table.archived_rows.get_or_insert(0);
                    if let Some(earlier) = migrated.and_then(|history| history.previous_description()?.earlier) {
                        table.earlier_names = earlier.names;
                    }
                }
            }
        }
        Ok(())
    }

    /// Compares the definitions of the scanned tables. This follows all scans, so that the target can read them together.
    fn compare_catalogs(&mut self) -> Result<()> {
        if self.sink.target.is_change_log() {
            return Ok(());
        }

        for table in self.tables.all.iter_mut().filter(|table| table.is_open) {
            self.control.check()?;
            match self.sink.target.compare_catalog(&table.layout) {
                Ok(findings) => table.set_catalog_findings(findings),
                Err(error) => table.fail(error.kind, &error.message),
            }
        }
        Ok(())
    }

    /// Passes an audit's limits to a source before its scan. Returns what finds the end of the range, unless that is known.
    fn limit_source(&self, feed: usize) -> Result<Option<Cutter>> {
        let Some((audit, slice)) = self.control.request.audit.zip(self.slice) else { return Ok(None) };
        let Feed { source, table, .. } = &self.feeds[feed];

        let range = slice.range(&table.columns[slice.source_column].name);
        source.lock().check.set_options(&source_options(self.sink.host, self.control, Some(range)))?;
        Ok((!self.control.audited().has_range).then(|| Cutter::new(slice.source_column, audit.range_rows)))
    }

    /// Runs the `scan` of a target table within an audit's limits, and notes its cost.
    fn limit_target(&mut self, table: usize, scan: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let Some(audit) = self.control.request.audit else { return scan(self) };

        let columns = &self.tables.all[table].layout.columns;
        let slice = self.slice.filter(|slice| slice.table == table);
        let range = slice.map(|slice| slice.range(&columns[slice.target_column].name));
        self.sink.target.set_options(&audit.options(range))?;

        let before = self.sink.target.usage()?;
        let scanned = scan(self);
        let after = self.sink.target.usage()?;

        let used = Usage::new(after.bytes.saturating_sub(before.bytes), after.requests.saturating_sub(before.requests));
        self.control.update_audit(|audited| {
            audited.usage.add(used);
            audited.is_out_of_reach |= after.has_exceeded_limit;
        });
        scanned
    }

    /// Records that a source table feeds a target table. Returns the pairs of target and source columns with the same value.
    pub(crate) fn connect(&mut self, feed: usize, binding: &Binding) -> Vec<(usize, usize)> {
        let (table, source) = (&mut self.tables.all[binding.table], &self.feeds[feed]);
        table.feeds.insert(feed);
        let mut pairs = Vec::new();
        for (index, (column, place)) in binding.layout.columns.iter().zip(&binding.places).enumerate() {
            if self.control.request.ignore_columns.contains(&column.name) {
                table.ignore(*place, "it was excluded from this run");
            } else if source.volatile.contains(&column.name) {
                table.ignore(*place, "it depends on the event's metadata or on the clock");
            } else if let Some(origin) = source.origin(&binding.layout, index) {
                table.unmasked.insert(*place);
                pairs.push((index, origin));
            }
        }
        pairs
    }
}

/// The observations of one round.
pub(crate) struct Round {
    spill: Spill,
    /// In a later round: a bit for each key that it has to judge. Keys can share a bit.
    filter: Option<Vec<u64>>,
    has_values: bool,
    comparer: Comparer,
}

fn bit(hash: u128) -> (usize, u64) {
    ((hash >> 6) as usize % FILTER_WORDS, 1 << (hash & 63))
}

impl Round {
    pub(crate) fn first(spill: Spill, has_values: bool) -> Self {
        Self { spill, filter: None, has_values, comparer: Comparer::default() }
    }

    /// Runs the round from the offsets of the last barrier, and replaces them by those of its own. Returns the next round.
    pub(crate) fn run(mut self, run: &mut Comparison<'_>, barrier: &mut Offsets) -> Result<Self> {
        let (control, host) = (&**run.control, run.sink.host);
        let log = Log { host, control };
        for table in run.tables.all.iter_mut().filter(|table| table.is_open) {
            // Each scan of the source finds these again.
            table.forget(|kind| matches!(kind, Difference::Altered | Difference::Rejected));
            (table.report.source_rows, table.keyless_changes) = (0, 0);
        }
        let scans_all = self.filter.is_none() && run.has_unreached_tables();
        let mut fed = run.tables.open_by_feed();
        for feed in 0..run.feeds.len() {
            let is_open = |table: usize| run.tables.all[table].is_open;
            if scans_all || fed.remove(&feed).is_some_and(|tables| tables.into_iter().any(is_open)) {
                let rows = run.feeds[feed].table.estimated_rows;
                control.update(|report| report.rows_total += if self.filter.is_some() { 2 * rows } else { 0 });
                control.set_phase(format!("reading source table {}", run.feeds[feed].table.name));
                let source = Arc::clone(&run.feeds[feed].source);
                let scans = run.unaffected.source_scans(feed, source_options(host, control, None));
                if let Err(error) = scans.run(&source, || self.scan_source(run, feed)) {
                    control.check()?;
                    let reason = format!("source table {}: {error}", run.feeds[feed].table.name);
                    let fed = run.tables.all.iter_mut().filter(|table| scans_all || table.feeds.contains(&feed));
                    fed.for_each(|table| table.fail(error.kind, &reason));
                }
            }
        }
        let first = std::mem::replace(barrier, log.barrier(run.sources)?);
        run.give_up_stopped_tables();
        self.read_versions(run, log, (&first, barrier), Origin::Early)?;
        run.find_archives()?;
        let widths: Vec<_> = run.tables.all.iter().map(|table| table.layout.columns.len()).collect();
        for index in 0..widths.len() {
            if run.tables.all[index].is_open
                && let Err(error) = run.limit_target(index, |run| self.scan_target(run, index))
            {
                control.check()?;
                let reads_files = run.sink.target.sees_whole_target() || run.sink.target.is_change_log();
                run.tables.all[index].report.is_unreadable = error.kind == ErrorKind::Data && reads_files;
                run.tables.all[index].fail(error.kind, &error.message);
            }
        }
        run.compare_catalogs()?;
        self.read_versions(run, log, (barrier, &log.ends()?), Origin::Late)?;
        for (table, width) in run.tables.all.iter_mut().zip(widths) {
            if table.is_open && table.layout.columns.len() != width {
                table.give_up(Verdict::Inconclusive, "its records got new columns during the run");
            } else if table.is_open && table.keyless_changes > 0 {
                table.compare_counts();
            }
        }
        host.check_unchanged()?;
        if log.first_uncommitted(barrier)?.is_some() {
            return Err(ConnectorError::retriable("the sink's offsets were reset during the run"));
        }
        control.set_phase("comparing".to_owned());
        self.judge(run)
    }

    fn push(&mut self, entry: Entry<'_>, detail: impl FnOnce() -> Detail) -> Result<()> {
        if !self.selects(entry.hash) {
            return Ok(());
        }
        let detail = self.detail(entry.hash, detail);
        self.spill.push(&Entry { detail: &detail, ..entry })
    }

    /// Whether this round may have to judge a key.
    fn selects(&self, hash: u128) -> bool {
        let (word, mask) = bit(hash);
        self.filter.as_ref().is_none_or(|filter| filter[word] & mask != 0)
    }

    /// The encoded detail of a key that a later round selects.
    fn detail(&self, hash: u128, detail: impl FnOnce() -> Detail) -> Vec<u8> {
        if self.filter.is_none() || !self.selects(hash) {
            return Vec::new();
        }
        serde_json::to_vec(&detail()).unwrap_or_default()
    }

    /// Reads, transforms and serializes the rows on a second thread, while this one maps them to the target.
    fn scan_source(&mut self, run: &mut Comparison<'_>, feed: usize) -> Result<()> {
        let (source, name) = (Arc::clone(&run.feeds[feed].source), run.feeds[feed].table.name.clone());
        let control = Arc::clone(run.control);
        let has_key = !run.feeds[feed].table.key.is_empty();
        let mut cutter = run.limit_source(feed)?;
        let finds_end = cutter.is_some();

        // An audit's threads take turns. Work during a rest would escape its pace.
        let takes_turns = control.request.audit.is_some();
        let (sender, batches) = mpsc::sync_channel::<Batch>(if takes_turns { 0 } else { 2 });
        let (is_direct, sink_transforms) =
            (self.filter.is_none() && run.feeds[feed].is_direct, run.sink.stages.has_transforms());

        // Any other sink may choose a row's table by its values.
        let has_one_table = run.sink.target.is_change_log() || run.sink.host.is_mirror();
        let shortcut = if is_direct && has_one_table { Shortcut::new() } else { Shortcut::from(None) };
        let event_filter = Arc::new(EventFilter::default());
        let scan_filter = Arc::clone(&event_filter);

        let scan = move || {
            let (Source { check, stages, .. }, mut pacer) =
                (&mut *source.lock(), control.source_pacer().of_table(has_key));
            let (mut batch, mut bytes) = (Batch::default(), 0);
            let send = |batch: Batch| {
                // The empty batch is received only once the rows are mapped.
                let mut batches = std::iter::once(batch).chain(takes_turns.then(Batch::default));
                batches.try_for_each(|batch| sender.send(batch).map_err(|_| ConnectorError::cancelled()))
            };
            let scanned = check.scan_rows(&name, control.page_rows(), &scan_filter, &mut |record, row| {
                if cutter.as_mut().is_some_and(|cutter| cutter.ends_before(&row)) {
                    return Err(ConnectorError::cancelled());
                }

                bytes += row.size_bytes();
                let rows = if record.is_some() { &mut batch.rows } else { &mut batch.verbatim };
                rows.push(row);
                match record {
                    None => {}
                    Some(record) if is_direct => batch.direct.push(unconverted(record)),
                    Some(record) if sink_transforms || stages.has_transforms() => {
                        let (sent, event) = (record.value.clone(), stages.transform(record));
                        batch.events.push((sent, event.as_ref().ok().and_then(Clone::clone)));
                        batch
                            .wires
                            .push(event.and_then(|event| event.map(|event| stages.serialize(event)).transpose()));
                    }
                    Some(record) => batch.wires.push(stages.send(record)),
                }

                batch.is_full = batch.rows.len() + batch.verbatim.len() >= BATCH_ROWS || bytes >= BATCH_BYTES;
                if batch.is_full {
                    bytes = 0;
                    send(std::mem::take(&mut batch))?;
                }
                pacer.row()
            });

            let end = cutter.and_then(|cutter| cutter.end);
            if end.is_none() {
                scanned?;
            }
            send(batch).map(|()| end)
        };
        let thread = levada_env::thread::spawn("verify-scan", scan)
            .map_err(|error| ConnectorError::retriable("no thread can be started").caused_by(error))?;
        let mapped = batches.into_iter().try_for_each(|mut batch| {
            let verbatim_rows = std::mem::take(&mut batch.verbatim);
            if !batch.rows.is_empty() {
                self.map_rows(run, feed, batch, &shortcut)?;
            }

            let Some(Some(verbatim)) = shortcut.get() else { return Ok(()) };
            event_filter.narrow(&verbatim.exceptions);
            self.add_verbatim_rows(run, verbatim, &verbatim_rows)
        });
        let scanned = thread.join().unwrap_or_else(|_| Err(ConnectorError::fatal("the scan panicked")));
        let end = mapped.and(scanned)?;

        if let Some(slice) = run.slice.as_mut().filter(|_| finds_end) {
            slice.end = end;
            run.control.update_audit(|audited| {
                audited.end = end;
                audited.has_range = true;
            });
        }
        Ok(())
    }

    fn add_verbatim_rows(&mut self, run: &mut Comparison<'_>, verbatim: &Verbatim, rows: &[Row]) -> Result<()> {
        let binding = run.tables.bind(&verbatim.layout);
        let table = &mut run.tables.all[binding.table];
        if !table.is_open {
            return Ok(());
        }

        table.report.source_rows += rows.len() as u64;
        rows.iter().try_for_each(|row| {
            let cell = |column| verbatim.cell(row, column);
            self.spill.push(&run.tables.entry_of_cells(&binding, cell, false, Origin::Source))
        })
    }

    fn map_rows(&mut self, run: &mut Comparison<'_>, feed: usize, batch: Batch, shortcut: &Shortcut) -> Result<()> {
        let (Batch { rows, wires, direct, events, is_full, .. }, has_values) = (batch, self.has_values);
        let effects =
            if direct.is_empty() { run.sink.effects(wires.into_iter())? } else { run.sink.direct_effects(direct)? };
        if is_full {
            let source = &run.feeds[feed];
            let origin = |layout: &Layout, column| source.origin(layout, column);
            shortcut.get_or_init(|| Verbatim::learn(&source.table.columns, &rows, &effects, origin));
        }

        let mut last: Option<(Arc<Binding>, Vec<_>)> = None;
        for (index, effect) in effects {
            let original = &rows[index];
            let (layout, row) = match effect {
                Effect::Write(layout, row) => (layout, row),
                Effect::Rejected(layout, reason) => {
                    let named = layout.and_then(|layout| run.tables.find(&layout.table));
                    reject(run, feed, named, original, reason);
                    continue;
                }
                Effect::NotVerifiable(table, reason) => {
                    let table = run.tables.named(&table);
                    run.tables.all[table].feeds.insert(feed);
                    run.tables.all[table].give_up(Verdict::NotVerifiable, &reason);
                    continue;
                }
                _ => continue,
            };
            let (binding, pairs) = match &mut last {
                Some(known) if Arc::ptr_eq(&known.0.layout, &layout) => &*known,
                last => {
                    let binding = run.tables.bind(&layout);
                    // A route by value can lead to a table that no probe has seen.
                    let is_new = run.tables.all[binding.table].feeds.is_empty();
                    let pairs = run.connect(feed, &binding);
                    let (is_chosen, table) = (run.is_chosen(binding.table), &mut run.tables.all[binding.table]);
                    if is_new && self.filter.is_some() {
                        table.give_up(Verdict::Inconclusive, "its first row appeared during the run");
                    }
                    table.is_open |= is_new && is_chosen && table.report.reason.is_none();
                    &*last.insert((binding, pairs))
                }
            };
            let (table, source) = (&mut run.tables.all[binding.table], &run.feeds[feed].table);
            if !table.is_open || binding.is_deleted(&row) {
                continue;
            }
            table.report.source_rows += 1;
            let mut altered = Vec::new();
            for &(column, origin) in pairs {
                let (from, to) = (&source.columns[origin].kind, &layout.columns[column]);
                let symptom = match (original.get(origin), row.get(column)) {
                    (Cell::Null, Cell::Text(_)) => Symptom::NullReplaced,
                    // A JSON file has one null for both SQL and JSON.
                    (Cell::Text(b"null"), Cell::Null) if to.kind == Kind::Json && run.sink.target.is_change_log() => {
                        continue;
                    }
                    // MySQL's zero date means "no date". A change log's key has the epoch, which no TIMESTAMP can hold.
                    (Cell::Text(date), Cell::Null) if is_zero_date(from, date) => continue,
                    (Cell::Text(date), Cell::Text(stored))
                        if is_zero_date(from, date) && is_epoch(stored) && run.sink.target.is_change_log() =>
                    {
                        continue;
                    }
                    (Cell::Text(_), Cell::Null) => Symptom::ValueChanged(from.clone()),
                    (Cell::Text(one), Cell::Text(other)) => {
                        match self.comparer.is_altered(from, one, &to.kind, other) {
                            Some(true) => Symptom::ValueChanged(from.clone()),
                            Some(false) => continue,
                            None => {
                                table.converted.insert(binding.places[column]);
                                continue;
                            }
                        }
                    }
                    _ => continue,
                };
                if let (Some((sent, Some(event))), Some(field)) = (events.get(index), &source.fields[origin])
                    && let Ok(Some(mapped)) = run.sink.stages.transform(unconverted(event.clone()))
                    && is_transformed(sent, field, &mapped, run.feeds[feed].field_of(&to.name))
                {
                    table.transformed.insert(binding.places[column]);
                } else {
                    table.note(symptom);
                    altered.push((&to.name, column, origin));
                }
            }
            if !altered.is_empty() {
                let values = altered.iter().filter(|_| has_values).map(|(name, column, origin)| {
                    ((*name).clone(), Values { expected: shown(original, *origin), actual: shown(&row, *column) })
                });
                table.found(Difference::Altered, 1, |table| RowReport {
                    columns: altered.iter().map(|(name, ..)| (*name).clone()).collect(),
                    values: values.collect(),
                    ..table.row_report(|column| row.text(column))
                });
            }
            self.push(run.tables.entry(binding, &row, false, Origin::Source), || {
                let key: Vec<_> = source.key.iter().filter_map(|column| original.text(*column)).collect();
                Detail { source: (!key.is_empty()).then_some((feed, key)), ..binding.detail(&row, has_values) }
            })?;
        }
        Ok(())
    }

    fn scan_target(&mut self, run: &mut Comparison<'_>, index: usize) -> Result<()> {
        let (control, layout) = (run.control, Arc::new(run.tables.all[index].layout.clone()));
        control.set_phase(format!("reading target table {}", layout.table));
        if run.sink.target.is_change_log() {
            run.tables.all[index].report.target_rows = self.scan_change_log(run, index, &layout)?;
            return Ok(());
        }

        let (tables, has_values, mut rows) = (&mut run.tables, self.has_values, 0);
        let slice = run.slice;
        let mut pacer = control.pacer().of_table(layout.key_columns > 0);
        let binding = tables.bind(&layout);
        run.sink.target.scan(&layout, control.page_rows(), &mut |row| {
            if !binding.is_deleted(row) && slice.is_none_or(|slice| slice.contains(index, row)) {
                rows += 1;
                self.push(tables.entry(&binding, row, false, Origin::Target), || binding.detail(row, has_values))?;
            }
            pacer.row()
        })?;
        tables.all[index].report.target_rows = rows;
        Ok(())
    }

    /// Adds the rows that a table's logged changes amount to, and returns their number.
    fn scan_change_log(&mut self, run: &mut Comparison<'_>, index: usize, layout: &Arc<Layout>) -> Result<u64> {
        let Comparison { control, sink, tables, feeds, slice, unaffected, .. } = run;
        let topics = tables.all[index].feeds.iter().flat_map(|feed| feeds[*feed].topics.iter().cloned()).collect();
        let mut coverage = Coverage::begin(sink.host, &topics)?;

        let binding = tables.bind(layout);
        let renames = Renames::new(layout, &tables.all[index].earlier_names);
        let mut pacer = control.pacer();
        let mut changes = ChangeLog::new(sink.host.spill_file()?, layout.key_columns > 0);

        let keeps_current_rows = sink.target.keeps_current_rows();
        let mut rows = 0;

        let page_rows = control.page_rows();
        let scanned = unaffected.scan_changes(sink, index, &renames.stored, page_rows, &mut |position, change| {
            coverage.add(position);
            if let LoggedChange::Write(row) | LoggedChange::Delete(row) = change {
                let merged = renames.apply(row);
                let row = merged.as_ref().unwrap_or(row);
                if slice.is_some_and(|slice| !slice.contains(index, row)) || unaffected.contains(index, row) {
                    return pacer.row();
                }

                let entry = tables.entry(&binding, row, false, Origin::Target);
                if keeps_current_rows {
                    let has_values = self.has_values;
                    rows += 1;
                    self.push(entry, || binding.detail(row, has_values))?;
                    return pacer.row();
                }

                let detail = self.detail(entry.hash, || binding.detail(row, self.has_values));
                let is_removal = matches!(change, LoggedChange::Delete(_));
                changes.push(&Change { position, is_removal, row: Entry { detail: &detail, ..entry } })?;
            } else {
                changes.truncate(position);
            }
            pacer.row()
        });

        // A configuration error makes the table not verifiable, so that no automatic repair trusts a part of a log.
        let is_automatic = control.request.is_automatic;
        scanned.map_err(|error| if is_automatic { unverifiable_unless_transient(error) } else { error })?;

        let doubt = coverage.doubt(changes.last_truncation(), sink, control)?;
        tables.all[index].report.completeness = doubt.as_ref().map_or(Completeness::Whole, Doubt::completeness);
        tables.all[index].report.lacks_written_files =
            matches!(doubt, Some(Doubt::MissingFile { .. } | Doubt::Hole(_)));
        tables.all[index].has_failing_view = matches!(doubt, Some(Doubt::MissingFile { fails_view: true, .. }));
        if is_automatic && let Some(doubt) = doubt {
            return Err(ConnectorError::config(doubt.to_string()));
        }

        changes.rows(sink.host, &mut |entry, count| {
            if is_automatic && count < 0 {
                return Err(ConnectorError::config("it has no key, and a removed row matches no earlier one"));
            }

            rows += count.max(0).unsigned_abs();
            if self.selects(entry.hash) {
                // A removal without its row shows that the log lacks a row which the source has had.
                let origin = if count < 0 { Origin::Source } else { Origin::Target };
                (0..count.abs()).try_for_each(|_| self.spill.push(&Entry { origin, ..entry }))?;
            }
            control.rest()
        })?;
        Ok(rows)
    }

    fn read_versions(
        &mut self,
        run: &mut Comparison<'_>,
        log: Log<'_>,
        range: (&Offsets, &Offsets),
        origin: Origin,
    ) -> Result<()> {
        log.control.set_phase("reading the topics".to_owned());
        let has_values = self.has_values;
        log.read(range.0, range.1, |fetched| {
            // The end of a resynchronization or a refill removes rows without events.
            if fetched
                .records
                .iter()
                .any(|raw| ResyncMark::of_raw(&raw.headers).and_then(ResyncMark::delete_limit).is_some())
            {
                let is_fed = |feed: &usize| run.feeds[*feed].topics.contains(&fetched.partition.topic);
                for table in run.tables.all.iter_mut().filter(|table| table.feeds.iter().any(is_fed)) {
                    table.fail(ErrorKind::Retriable, "it was resynchronized during the run");
                }
            }
            let wires = fetched.records.into_iter().map(|raw| Ok(Some((fetched.partition.clone(), raw))));
            for (_, effect) in run.sink.effects(wires)? {
                let (layout, row, is_deletion) = match effect {
                    Effect::Write(layout, row) => (layout, row, false),
                    Effect::Delete(layout, row) => (layout, row, true),
                    Effect::Truncate(name) => {
                        for table in
                            run.tables.all.iter_mut().filter(|table| table.is_open && table.layout.table == name)
                        {
                            table.give_up(Verdict::Inconclusive, "it was truncated during the run");
                        }
                        continue;
                    }
                    _ => continue,
                };
                let binding = run.tables.bind(&layout);
                let table = &mut run.tables.all[binding.table];
                if table.is_open && layout.key_columns == 0 {
                    table.keyless_changes += 1;
                } else if table.is_open
                    && run.slice.is_none_or(|slice| slice.contains(binding.table, &row))
                    && !run.unaffected.contains(binding.table, &row)
                {
                    let entry = run.tables.entry(&binding, &row, is_deletion || binding.is_deleted(&row), origin);
                    self.push(entry, || binding.detail(&row, has_values))?;
                }
            }
            Ok(())
        })
    }

    fn judge(self, run: &mut Comparison<'_>) -> Result<Self> {
        let (mut next, mut filter) = (Spill::new(run.sink.host.spill_file()?), vec![0; FILTER_WORDS]);
        let (mut is_unsettled, mut entries) = (vec![false; run.tables.all.len()], 0_u32);
        let mut settle = |key: &mut History, table: &mut Table| {
            if !table.is_open || (self.filter.is_some() && key.carried.is_none()) {
                return Ok(());
            }
            let was_suspect = key.carried == Some(Origin::Suspect);
            let origin = match key.judge(&table.ignored, table.layout.key_columns > 0) {
                Judgement::Equal => return Ok(()),
                Judgement::Differs(Difference::Extra, count, _) if table.archived_rows.is_some() => {
                    *table.archived_rows.get_or_insert(0) += count;
                    return Ok(());
                }
                Judgement::Differs(Difference::Extra, ..) if table.is_shared => {
                    let reason = "it has rows that its source lacks, but they may come from another producer of the sink's topics";
                    table.report.reason.get_or_insert_with(|| reason.to_owned());
                    return Ok(());
                }
                Judgement::Differs(kind, count, columns) if was_suspect => {
                    return confirm(table, key, (kind, count, &columns), self.has_values, &mut run.repairs);
                }
                Judgement::Undecided if !was_suspect => Origin::Undecided,
                Judgement::Undecided | Judgement::Differs(..) => Origin::Suspect,
            };
            let (word, mask) = bit(key.hash);
            filter[word] |= mask;
            is_unsettled[key.table] = true;
            next.push(&Entry { hash: key.hash, origin, table: key.table, digests: &[], detail: &[] })
        };
        let (tables, mut key, mut has_key) = (&mut run.tables.all, History::default(), false);
        self.spill.grouped(&mut |entry| {
            entries = entries.wrapping_add(1);
            if entries.is_multiple_of(4096) {
                run.control.rest()?;
            }
            if !has_key || entry.hash != key.hash {
                if std::mem::replace(&mut has_key, true) {
                    let table = &mut tables[key.table];
                    settle(&mut key, table)?;
                }
                key.restart(entry.hash, entry.table);
            }
            key.add(&entry, &tables[entry.table].ignored);
            Ok(())
        })?;
        if has_key {
            let table = &mut tables[key.table];
            settle(&mut key, table)?;
        }
        for (table, is_unsettled) in run.tables.all.iter_mut().zip(is_unsettled) {
            if table.is_open && !is_unsettled && table.report.reason.is_none() {
                table.report.verdict = Verdict::Equal;
            }
            table.is_open = is_unsettled;
        }
        Ok(Self { spill: next, filter: Some(filter), ..self })
    }
}

/// Reports a source row that a stage rejects, in the table `named` or else in any table of its feed.
fn reject(run: &mut Comparison<'_>, feed: usize, named: Option<usize>, row: &Row, reason: String) {
    let (tables, source) = (&mut run.tables.all, &run.feeds[feed]);
    let named = named.filter(|table| tables[*table].feeds.contains(&feed));
    let fed = named.or_else(|| tables.iter().position(|table| table.feeds.contains(&feed)));
    let Some(table) = fed.map(|table| &mut tables[table]).filter(|table| table.is_open) else { return };
    let key = |column: &usize| {
        let is_unmasked = source.key_origins.values().any(|origin| *origin == Some(*column))
            || source.value_origins.values().any(|origin| origin == column);
        let value = if is_unmasked { row.text(*column) } else { Some(HIDDEN.to_owned()) };
        (source.table.columns[*column].name.clone(), value)
    };
    table.found(Difference::Rejected, 1, |_| RowReport {
        key: source.table.key.iter().map(key).collect(),
        reason: Some(reason),
        ..RowReport::default()
    });
}

fn non_empty(detail: &[u8]) -> Option<&[u8]> {
    (!detail.is_empty()).then_some(detail)
}

/// Reports a key that has differed twice, and keeps it for a repair.
fn confirm(
    table: &mut Table,
    key: &History,
    (kind, count, columns): (Difference, u64, &[usize]),
    has_values: bool,
    repairs: &mut Spill,
) -> Result<()> {
    let source = non_empty(&key.details.source);
    let target = non_empty(&key.details.target);
    let early = non_empty(&key.details.early);
    let Some(known) = source.or(target).or(early) else { return Ok(()) };
    table.found(kind, count, |table| {
        let cell = |detail: Option<&[u8]>, column: usize| Detail::decode(detail?).cells.into_iter().nth(column)?;
        let name = |column: &usize| table.layout.columns[*column].name.clone();
        let values = |column: &usize| {
            let is_unmasked = table.unmasked.contains(column) && !table.transformed.contains(column);
            let actual = if is_unmasked { cell(target, *column) } else { Some(HIDDEN.to_owned()) };
            (name(column), Values { expected: cell(source.or(early), *column), actual })
        };
        RowReport {
            columns: columns.iter().map(name).collect(),
            values: columns.iter().filter(|_| has_values).map(values).collect(),
            ..table.row_report(|column| cell(Some(known), column))
        }
    });
    match kind {
        Difference::Missing => table.note(Symptom::Missing),
        Difference::Extra => table.note(Symptom::Extra),
        Difference::Different => table.note(Symptom::Different),
        _ => return Ok(()),
    }
    repairs.push(&Entry { hash: key.hash, origin: Origin::Suspect, table: key.table, digests: &[], detail: known })
}
