//! One round of a comparison, after a first barrier:
//!
//! 1. Scan the source, and map each row to the row that the target should have.
//! 2. Take a second barrier, and read the versions that the topics have received since the first.
//! 3. Scan the target, and read the versions up to the topics' ends.
//! 4. Judge each key.
//!
//! A commit can be streamed before queries see it, so a key is reported only if it differs in two rounds.

use crate::{
    control::Control,
    entry::{Detail, Entry, Origin},
    feed::{Feed, SharedSource, Sink},
    host::Source,
    judge::{Judgement, judge},
    log::{Log, Offsets},
    meaning::Comparer,
    pipeline::Wire,
    report::{Difference, RowReport, Values, Verdict},
    spill::Spill,
    tables::{Binding, Table, Tables, shown},
};
use levada_connector_api::{
    ConnectorError, Result,
    verify::{Cell, Effect, Row, Symptom},
};
use std::sync::{Arc, mpsc};

/// The limits of a batch between the two threads of a scan.
const BATCH_ROWS: usize = 512;
const BATCH_BYTES: usize = 1 << 20;
/// The size of the filter that selects the keys of a later round.
const FILTER_WORDS: usize = 1 << 17;
/// The value that a report shows for a column to which a mask may apply.
const HIDDEN: &str = "(hidden)";

type Batch = (Vec<Row>, Vec<Result<Option<Wire>>>);

/// What all rounds of a comparison share.
pub(crate) struct Comparison<'a> {
    pub control: &'a Arc<Control>,
    pub sources: &'a [SharedSource],
    pub sink: Sink<'a>,
    pub feeds: Vec<Feed>,
    pub tables: Tables,
    /// The confirmed differences that a repair may correct.
    pub repairs: Spill,
}

impl Comparison<'_> {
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
        for feed in 0..run.feeds.len() {
            let is_open = |table: &Table| table.is_open && table.feeds.contains(&feed);
            if run.tables.all.iter().any(is_open) {
                let rows = run.feeds[feed].table.estimated_rows;
                control.update(|report| report.rows_total += if self.filter.is_some() { 2 * rows } else { 0 });
                control.set_phase(format!("reading source table {}", run.feeds[feed].table.name));
                if let Err(error) = self.scan_source(run, feed) {
                    control.check()?;
                    let reason = format!("source table {}: {error}", run.feeds[feed].table.name);
                    let fed = run.tables.all.iter_mut().filter(|table| table.feeds.contains(&feed));
                    fed.for_each(|table| table.give_up(Verdict::Inconclusive, &reason));
                }
            }
        }
        let first = std::mem::replace(barrier, log.barrier(run.sources)?);
        self.read_versions(run, log, (&first, barrier), Origin::Early)?;
        let widths: Vec<_> = run.tables.all.iter().map(|table| table.layout.columns.len()).collect();
        for index in 0..widths.len() {
            if run.tables.all[index].is_open
                && let Err(error) = self.scan_target(run, index)
            {
                control.check()?;
                run.tables.all[index].give_up(Verdict::Inconclusive, &error.message);
            }
        }
        self.read_versions(run, log, (barrier, &log.ends()?), Origin::Late)?;
        for (table, width) in run.tables.all.iter_mut().zip(widths) {
            if table.is_open && table.layout.columns.len() != width {
                table.give_up(Verdict::Inconclusive, "its records got new columns during the run");
            }
        }
        host.check_unchanged()?;
        if !log.has_committed(barrier)? {
            return Err(ConnectorError::retriable("the sink's offsets were reset during the run"));
        }
        control.set_phase("comparing".to_owned());
        self.judge(run)
    }

    fn push(&mut self, entry: Entry<'_>, detail: impl FnOnce() -> Detail) -> Result<()> {
        let Some(filter) = &self.filter else { return self.spill.push(&entry) };
        let (word, mask) = bit(entry.hash);
        if filter[word] & mask == 0 {
            return Ok(());
        }
        self.spill.push(&Entry { detail: &serde_json::to_vec(&detail()).unwrap_or_default(), ..entry })
    }

    /// Reads, transforms and serializes the rows on a second thread, while this one maps them to the target.
    fn scan_source(&mut self, run: &mut Comparison<'_>, feed: usize) -> Result<()> {
        let (source, name) = (Arc::clone(&run.feeds[feed].source), run.feeds[feed].table.name.clone());
        let (control, (sender, batches)) = (Arc::clone(run.control), mpsc::sync_channel::<Batch>(2));
        let scan = move || {
            let (Source { check, stages, .. }, mut pacer) = (&mut *source.lock(), control.pacer());
            let (mut batch, mut bytes) = (Batch::default(), 0);
            let send = |batch: Batch| sender.send(batch).map_err(|_| ConnectorError::cancelled());
            check.scan(&name, control.page_rows(), &mut |record, row| {
                bytes += row.size_bytes();
                batch.0.push(row);
                batch.1.push(stages.send(record));
                if batch.0.len() >= BATCH_ROWS || bytes >= BATCH_BYTES {
                    bytes = 0;
                    send(std::mem::take(&mut batch))?;
                }
                pacer.row()
            })?;
            send(batch)
        };
        let thread = levada_env::thread::spawn("verify-scan", scan)
            .map_err(|error| ConnectorError::retriable("no thread can be started").caused_by(error))?;
        let mapped = batches.into_iter().try_for_each(|batch| self.map_rows(run, feed, batch));
        let scanned = thread.join().unwrap_or_else(|_| Err(ConnectorError::fatal("the scan panicked")));
        mapped.and(scanned)
    }

    fn map_rows(&mut self, run: &mut Comparison<'_>, feed: usize, (rows, wires): Batch) -> Result<()> {
        let (is_first, has_values) = (self.filter.is_none(), self.has_values);
        let mut last: Option<(Arc<Binding>, Vec<_>)> = None;
        for (index, effect) in run.sink.effects(wires.into_iter())? {
            let original = &rows[index];
            let (layout, row) = match effect {
                Effect::Write(layout, row) => (layout, row),
                Effect::Rejected(layout, reason) if is_first => {
                    let (named, source) =
                        (layout.and_then(|layout| run.tables.find(&layout.table)), &run.feeds[feed].table);
                    let fed = named.or_else(|| run.tables.all.iter().position(|table| table.feeds.contains(&feed)));
                    let key = |column: &usize| (source.columns[*column].name.clone(), original.text(*column));
                    let report = |_: &Table| RowReport {
                        key: source.key.iter().map(key).collect(),
                        reason: Some(reason),
                        ..RowReport::default()
                    };
                    if let Some(table) = fed {
                        run.tables.all[table].found(Difference::Rejected, 1, report);
                    }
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
                    let table = &mut run.tables.all[binding.table];
                    table.is_open |= is_first && table.feeds.is_empty() && table.report.reason.is_none();
                    let pairs = run.connect(feed, &binding);
                    &*last.insert((binding, pairs))
                }
            };
            let (table, source) = (&mut run.tables.all[binding.table], &run.feeds[feed].table);
            if !table.is_open || binding.is_deleted(&row) {
                continue;
            }
            if is_first {
                table.report.source_rows += 1;
                let mut altered = Vec::new();
                for &(column, origin) in pairs {
                    let (from, to) = (&source.columns[origin].kind, &layout.columns[column].kind);
                    table.note(match (original.get(origin), row.get(column)) {
                        (Cell::Null, Cell::Text(_)) => Symptom::NullReplaced,
                        (Cell::Text(_), Cell::Null) => Symptom::ValueChanged(from.clone()),
                        (Cell::Text(one), Cell::Text(other)) if self.comparer.is_altered(from, one, to, other) => {
                            Symptom::ValueChanged(from.clone())
                        }
                        _ => continue,
                    });
                    altered.push((&layout.columns[column].name, column, origin));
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
        let (tables, has_values, mut pacer, mut rows) = (&mut run.tables, self.has_values, control.pacer(), 0);
        let binding = tables.bind(&layout);
        run.sink.target.scan(&layout, control.page_rows(), &mut |row| {
            if !binding.is_deleted(row) {
                rows += 1;
                self.push(tables.entry(&binding, row, false, Origin::Target), || binding.detail(row, has_values))?;
            }
            pacer.row()
        })?;
        tables.all[index].report.target_rows = rows;
        Ok(())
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
                    table.give_up(Verdict::Inconclusive, "it has no key, and it changed during the run");
                } else if table.is_open {
                    let entry = run.tables.entry(&binding, &row, is_deletion || binding.is_deleted(&row), origin);
                    self.push(entry, || binding.detail(&row, has_values))?;
                }
            }
            Ok(())
        })
    }

    fn judge(self, run: &mut Comparison<'_>) -> Result<Self> {
        let (mut next, mut filter) = (Spill::new(run.sink.host.spill_file()?), vec![0; FILTER_WORDS]);
        let (mut is_unsettled, mut keys) = (vec![false; run.tables.all.len()], 0_u32);
        self.spill.groups(|entries| {
            keys = keys.wrapping_add(1);
            if keys.is_multiple_of(4096) {
                run.control.check()?;
            }
            let (first, table) = (entries[0], &mut run.tables.all[entries[0].table]);
            let is_carried = matches!(first.origin, Origin::Suspect | Origin::Undecided);
            if !table.is_open || (self.filter.is_some() && !is_carried) {
                return Ok(());
            }
            let origin = match judge(entries, &table.ignored, table.layout.key_columns > 0) {
                Judgement::Equal => return Ok(()),
                Judgement::Differs(Difference::Extra, ..) if table.is_shared => {
                    let reason = "it has rows that its source lacks, but they may come from another producer of the sink's topics";
                    table.report.reason.get_or_insert_with(|| reason.to_owned());
                    return Ok(());
                }
                Judgement::Differs(kind, count, columns) if first.origin == Origin::Suspect => {
                    return confirm(table, entries, (kind, count, &columns), self.has_values, &mut run.repairs);
                }
                Judgement::Undecided if first.origin != Origin::Suspect => Origin::Undecided,
                Judgement::Undecided | Judgement::Differs(..) => Origin::Suspect,
            };
            let (word, mask) = bit(first.hash);
            filter[word] |= mask;
            is_unsettled[first.table] = true;
            next.push(&Entry { origin, digests: &[], detail: &[], ..first })
        })?;
        for (table, is_unsettled) in run.tables.all.iter_mut().zip(is_unsettled) {
            if table.is_open && !is_unsettled && table.report.reason.is_none() {
                table.report.verdict = Verdict::Equal;
            }
            table.is_open = is_unsettled;
        }
        Ok(Self { spill: next, filter: Some(filter), ..self })
    }
}

/// Reports a key that has differed twice, and keeps it for a repair.
fn confirm(
    table: &mut Table,
    entries: &[Entry<'_>],
    (kind, count, columns): (Difference, u64, &[usize]),
    has_values: bool,
    repairs: &mut Spill,
) -> Result<()> {
    let last = |origin: Origin| entries.iter().rfind(|entry| entry.origin == origin);
    let (source, target) = (last(Origin::Source), last(Origin::Target));
    let Some(known) = source.or(target).or(last(Origin::Early)) else { return Ok(()) };
    table.found(kind, count, |table| {
        let cell = |entry: Option<&Entry<'_>>, column: usize| entry?.detail().cells.into_iter().nth(column)?;
        let name = |column: &usize| table.layout.columns[*column].name.clone();
        let values = |column: &usize| {
            let actual = if table.unmasked.contains(column) { cell(target, *column) } else { Some(HIDDEN.to_owned()) };
            (name(column), Values { expected: cell(source.or(last(Origin::Early)), *column), actual })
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
    repairs.push(&Entry { digests: &[], ..*known })
}
