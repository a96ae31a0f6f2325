//! Finds the rows whose events lack values: unchanged large values, generated columns, and the nulls of Debezium's
//! `ReselectColumnsPostProcessor`. These values are requested just before the batch is delivered.
//!
//! The server computes a generated value from the event's own values, if it can. Any other is read from the table. A mirror
//! and Debezium's processor take what they find there. Other events keep it only if it [belongs to them](super::versions).

use super::{
    completion::{Image, copy_field, retype, set_field, withdraw_field},
    later_values::LaterValues,
    output::{Delivery, Output},
    reselected::{ReselectRequest, Reselected, TableValues, ValueSource, WantedValues},
    versions::{LoggedChange, ValueAge, Versions},
};
use crate::{
    config::Reselect,
    error::{Error, Result},
    event::{Batch, field_list},
    pgoutput::Tuple,
    table::{DecodedRow, Generated, Table, fitted_to_generated},
};
use levada_connector_api::{Bytes, ErrorKind, Headers, Value};
use levada_table_format::records::ResyncMark;
use levada_table_sync::{StreamEvent, Unlogged, consistency::RESELECTED_HEADER};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    ops::Range,
    sync::Arc,
    time::Duration,
};

/// The most events that one request completes.
const REQUEST_ROWS: usize = 2048;
/// The rows of a table's first query, and the size that each is assumed to have.
const FIRST_QUERY_ROWS: usize = 8;
const ASSUMED_ROW_BYTES: usize = 32 << 10;
/// The maximum bytes that one request adds to the batch. Several events of one row each get its values.
const FILLED_BYTES: usize = 32 << 20;
/// The maximum bytes of values that one request reads. A batch of this size is delivered early, without an offset.
const QUERY_BYTES: usize = 4 << 20;

/// A row that lacks values from one source.
#[derive(Debug)]
struct IncompleteRow {
    /// The index of its record in the batch.
    record: usize,
    image: Image,
    /// The index of its change in [`Versions`].
    change: usize,
    table: Arc<Table>,
    source: ValueSource,
    /// The fields of the row's value that have to be read.
    fields: Vec<usize>,
    /// The key's columns as text, or the inputs of the formulas.
    key: Vec<Option<String>>,
    /// The index of that key in the request that is in flight.
    place: usize,
}

impl IncompleteRow {
    fn mirrored_oid(&self) -> Option<u32> {
        self.table.mirrored.as_ref().map(|own| own.oid)
    }

    /// What the rows of one query share. The inputs of formulas depend on their fields.
    fn query(&self) -> (*const Table, ValueSource, Vec<usize>) {
        let fields = if self.source == ValueSource::Formula { self.fields.clone() } else { Vec::new() };
        (Arc::as_ptr(&self.table), self.source, fields)
    }
}

/// A change whose events were added to the batch.
pub(crate) struct EmittedChange<'a> {
    pub table: &'a Arc<Table>,
    pub message: &'a Bytes,
    pub old: Option<Tuple<'a>>,
    pub new: Option<Tuple<'a>>,
    /// The indexes of its records.
    pub records: Range<usize>,
    /// The result of [`IncompleteRows::lacking`] for its new row.
    pub lacking: Vec<usize>,
}

/// The incomplete rows of the batch.
pub(crate) struct IncompleteRows {
    /// Which values are read, besides those of key changes.
    config: Option<Reselect>,
    /// The rows that are not requested yet, in the order of their records.
    rows: Vec<IncompleteRow>,
    /// The rows of the request that is in flight, for each of its tables.
    in_flight: Vec<Vec<IncompleteRow>>,
    /// For each topic, the mean size of the rows that were last read. Rows beyond [`QUERY_BYTES`] would be read in vain.
    row_bytes: HashMap<(Arc<str>, ValueSource), usize>,
    /// The OIDs of the mirrored tables whose values could not be read.
    pub failed: Vec<u32>,
    /// The OIDs of the tables whose formulas have failed, so that their generated values are read instead.
    with_failed_formulas: HashSet<u32>,
    versions: Versions,
    later_values: LaterValues,
    /// The id and the commit position of the open transaction.
    open: Option<(u32, u64)>,
    /// The stream has sent all earlier commits.
    reached: u64,
    /// The OIDs of the mirrored tables whose copies may lack a row, because they have skipped its key change or its update
    /// during a read. Each has the last time at which such a row was found to be gone.
    with_skipped_inserts: BTreeMap<u32, Duration>,
    /// The tables whose copies have skipped any change, each with the last time at which that happened.
    with_skipped_changes: BTreeMap<u32, Duration>,
    /// For each topic of a change log, the columns that have been read, and whether a boundary has named them all.
    reselected: HashMap<Arc<str>, (BTreeSet<String>, bool)>,
}

impl IncompleteRows {
    pub(crate) fn new(config: Option<Reselect>) -> Self {
        Self {
            config,
            rows: Vec::new(),
            in_flight: Vec::new(),
            row_bytes: HashMap::new(),
            failed: Vec::new(),
            with_failed_formulas: HashSet::new(),
            versions: Versions::default(),
            later_values: LaterValues::default(),
            open: None,
            reached: 0,
            with_skipped_inserts: BTreeMap::new(),
            with_skipped_changes: BTreeMap::new(),
            reselected: HashMap::new(),
        }
    }

    /// Notes that a transaction begins, which ends at `commit`.
    pub(crate) fn begin(&mut self, xid: u32, commit: u64) {
        self.open = Some((xid, commit));
    }

    /// Notes that the stream has sent all commits up to `end`.
    pub(crate) fn reached(&mut self, end: u64) {
        self.open = None;
        self.reached = self.reached.max(end);
    }

    /// The fields of a new row that have to be read, besides those of [`Table::generated`]. Call this before its event is built.
    /// A row that `has_new_key` always gets its large values, because no consumer has an earlier version under that key.
    pub(crate) fn lacking(&self, table: &Table, row: &DecodedRow, has_new_key: bool) -> Vec<usize> {
        if self.config.is_none() && !has_new_key {
            return Vec::new();
        }

        let wanted = |field: &usize| {
            let is_unsent = row.unavailable().contains(field) && table.generated_field(*field).is_none();
            let is_configured = |config: &Reselect| {
                let lacking = (config.nulls && row.values.with_cell(*field, |cell| cell.is_null()))
                    || (config.unavailable && is_unsent);
                lacking && config.column(&table.id.schema, &table.id.name, table.field_column(*field))
            };
            (has_new_key && is_unsent) || self.config.as_ref().is_some_and(is_configured)
        };
        (0..row.values.len()).filter(wanted).collect()
    }

    /// Takes every change of a captured table, and registers its incomplete rows. Returns what its table's history has to note.
    pub(crate) fn add(&mut self, emitted: EmittedChange<'_>) -> Option<StreamEvent> {
        let EmittedChange { table, message, old, new, records, mut lacking } = emitted;
        let (xid, commit) = self.open.unwrap_or_default();

        let is_later_value = new.is_some_and(|new| self.later_values.changed(table, new, old, commit));
        let mut event = is_later_value.then_some(StreamEvent::LaterValue);
        let is_complete = records.is_empty() || (lacking.is_empty() && table.generated.is_empty());
        if is_complete && !self.versions.follows(table) {
            return event;
        }

        let change = self.versions.log(LoggedChange { table: Arc::clone(table), message: message.clone(), xid });
        // `skipped.operations` may have dropped the events.
        let Some(last) = records.clone().next_back() else { return event };

        // Such a value stays unavailable, and a comparison corrects the current rows.
        if table.generated.iter().any(|column| self.predates(column)) {
            event = Some(StreamEvent::Unlogged(Unlogged::Regenerated));
        }

        let before = old.filter(|_| table.has_whole_old_rows()).map(|old| (records.start, Image::Before, old));
        for (record, image, cells) in before.into_iter().chain(new.map(|new| (last, Image::After, new))) {
            let uncomputed = self.add_formulas(table, (record, image, change), cells, old);

            // A table without a key has no other source, and its rows are identified by all their values (invariant 17).
            if uncomputed.iter().any(|field| !table.is_readable(*field)) {
                event = Some(StreamEvent::Unlogged(Unlogged::Skipped));
            } else if image == Image::After {
                lacking.extend(uncomputed);
            }
        }

        self.add_read(table, (last, change), lacking);
        event
    }

    /// Whether the open transaction is older than the expression of a column.
    fn predates(&self, column: &Generated) -> bool {
        self.open.is_some_and(|(xid, _)| column.is_newer_than(xid))
    }

    /// Registers the generated fields that the server can compute from these `cells`, and returns the others.
    fn add_formulas(
        &mut self,
        table: &Arc<Table>,
        (record, image, change): (usize, Image, usize),
        cells: Tuple<'_>,
        old: Option<Tuple<'_>>,
    ) -> Vec<usize> {
        let has_failed = self.with_failed_formulas.contains(&table.oid);
        let is_known = |place: &usize| !cells.is_unchanged(*place) || cell_text(cells, old, *place).is_some();

        let mut fields = Vec::new();
        let mut uncomputed = Vec::new();
        for column in table.generated.iter().filter(|column| !self.predates(column)) {
            let is_usable = column.formula.is_some() && !(has_failed && column.is_readable);
            let list = if is_usable && column.places.iter().all(is_known) { &mut fields } else { &mut uncomputed };
            list.push(column.field);
        }

        if !fields.is_empty() {
            let key = table.formula_inputs(&fields).into_values().map(|place| cell_text(cells, old, place)).collect();
            let table = Arc::clone(table);
            let source = ValueSource::Formula;
            self.rows.push(IncompleteRow { record, image, change, table, source, fields, key, place: 0 });
        }
        uncomputed
    }

    /// Registers the fields of a change's new row that are read from the table, unless it has no key.
    fn add_read(&mut self, table: &Arc<Table>, (record, change): (usize, usize), fields: Vec<usize>) -> Option<()> {
        let places = table.row_key(self.uses_event_key(table));
        if fields.is_empty() || places.is_empty() {
            return None;
        }

        let (old, new) = self.versions.change(change)?.rows();
        let new = new?;
        let key = places.iter().map(|(place, _)| cell_text(new, old, *place).map(Some)).collect::<Option<_>>()?;

        let is_checked = fields.iter().any(|field| self.checks(table, *field));
        let source = if is_checked { ValueSource::Version } else { ValueSource::Table };
        let table = Arc::clone(table);
        self.rows.push(IncompleteRow { record, image: Image::After, change, table, source, fields, key, place: 0 });
        Some(())
    }

    /// Whether a field gets only the value of its own change. That requires the row's later events to be completed too.
    fn checks(&self, table: &Table, field: usize) -> bool {
        let reads_own = self.config.as_ref().is_some_and(|config| config.checks_versions);
        table.mirrored.is_none() && (reads_own || table.generated_field(field).is_some())
    }

    /// Whether further changes in the batch would show if the values that were read belong to their events.
    pub(crate) fn awaits_stream(&mut self) -> bool {
        let verdicts = self.versions.verdicts(self.reached, self.open.map(|(xid, _)| xid));
        verdicts.iter().any(|verdict| matches!(verdict, ValueAge::FromLaterVersion | ValueAge::Unproven))
    }

    /// Corrects the values of a complete batch, which is delivered next.
    pub(crate) fn settle(&mut self, output: &mut Output) {
        self.settle_before(usize::MAX, output);
        self.versions.clear();
    }

    /// Corrects the values of the first `count` records, and forgets them.
    fn settle_before(&mut self, count: usize, output: &mut Output) {
        let verdicts = self.versions.verdicts(self.reached, self.open.map(|(xid, _)| xid));
        let settled = self.versions.values.partition_point(|value| value.record < count);

        for (value, verdict) in self.versions.values.drain(..settled).zip(verdicts) {
            let records = &mut output.batch.records;
            match verdict {
                ValueAge::Right => {}
                ValueAge::AsIn(earlier) => {
                    if let Ok([earlier, record]) = records.get_disjoint_mut([earlier, value.record]) {
                        copy_field(earlier.to_mut(), record.to_mut(), value.field);
                    }
                }
                ValueAge::Overwritten | ValueAge::FromLaterVersion => {
                    if let Some(record) = records.get_mut(value.record) {
                        withdraw_field(record.to_mut(), &value.table, value.field);
                    }
                }
                ValueAge::Unproven => {
                    let mut places = value.large_places.iter();
                    if places.any(|place| self.later_values.watch(value.row.clone(), *place, value.until)) {
                        output.note(&value.table.id, StreamEvent::LaterValue);
                    }
                }
            }
        }
    }

    fn uses_event_key(&self, table: &Table) -> bool {
        self.config.as_ref().map_or_else(|| table.row_key(false).is_empty(), |config| config.event_key)
    }

    /// Requests the first incomplete rows, each key once. `None` if the batch is complete.
    pub(crate) fn next_request(&mut self) -> Option<ReselectRequest> {
        if self.rows.is_empty() {
            return None;
        }

        let count = self.place_keys();
        let mut indexes = HashMap::new();
        self.in_flight.clear();
        for row in self.rows.drain(..count) {
            let index = *indexes.entry(row.query()).or_insert(self.in_flight.len());
            match self.in_flight.get_mut(index) {
                Some(rows) => rows.push(row),
                None => self.in_flight.push(vec![row]),
            }
        }

        let tables: Vec<_> = self.in_flight.iter().filter_map(|rows| self.wanted_values(rows)).collect();
        let is_read = |wanted: &&WantedValues| wanted.table.mirrored.is_none() && wanted.source != ValueSource::Formula;
        for WantedValues { table, fields, .. } in tables.iter().filter(is_read) {
            let (columns, is_named) = self.reselected.entry(Arc::clone(&table.topic)).or_default();
            for field in fields {
                *is_named &= !columns.insert(table.field_column(*field).to_owned());
            }
        }
        Some(ReselectRequest { tables, max_bytes: QUERY_BYTES, xids: Vec::new() })
    }

    /// The columns that have been read for the topics that have got a further one since the last call.
    pub(crate) fn take_reselected(&mut self) -> BTreeMap<String, BTreeSet<String>> {
        let mut unnamed = BTreeMap::new();
        for (topic, (columns, is_named)) in &mut self.reselected {
            if !std::mem::replace(is_named, true) {
                unnamed.insert(topic.to_string(), columns.clone());
            }
        }
        unnamed
    }

    /// Numbers the keys of each table among the rows that are expected to fit one request. Returns the number of these rows.
    fn place_keys(&mut self) -> usize {
        let mut places = HashMap::<_, HashMap<Vec<Option<String>>, usize>>::new();
        let mut bytes = 0;
        let mut count = 0;
        let mut last_record = None;

        for row in &mut self.rows {
            // The rows of one event share a request, because a value may change the schema of both.
            let may_end = last_record.replace(row.record).is_some_and(|last| last != row.record);
            if may_end && count >= REQUEST_ROWS {
                break;
            }

            let keys = places.entry(row.query()).or_default();
            row.place = keys.get(&row.key).copied().unwrap_or(keys.len());

            if row.place == keys.len() {
                let known = self.row_bytes.get(&(Arc::clone(&row.table.topic), row.source)).copied();
                bytes += known.unwrap_or(ASSUMED_ROW_BYTES);
                if may_end && (bytes > QUERY_BYTES || (known.is_none() && row.place >= FIRST_QUERY_ROWS)) {
                    break;
                }
                keys.insert(row.key.clone(), row.place);
            }
            count += 1;
        }
        count
    }

    /// What has to be read for rows of one table.
    fn wanted_values(&self, rows: &[IncompleteRow]) -> Option<WantedValues> {
        let table = Arc::clone(&rows.first()?.table);
        let source = rows.first()?.source;
        let mut keys = Vec::new();
        for row in rows {
            if row.place == keys.len() {
                keys.push(row.key.clone());
            }
        }

        Some(WantedValues { fields: fields_of(rows), by_event_key: self.uses_event_key(&table), table, source, keys })
    }

    /// Puts the response's values into the batch. If the batch has grown too large, returns its complete part, which
    /// has no offset. `may_lack_rows` says whether the copy of a mirrored table may lack the rows that these events change.
    /// `keeps_values` says whether it may keep its own unchanged values instead.
    pub(crate) fn handle_response(
        &mut self,
        response: Reselected,
        output: &mut Output,
        may_lack_rows: impl Fn(u32) -> bool,
        keeps_values: impl Fn(u32) -> bool,
        now: Duration,
    ) -> Result<Option<Delivery>> {
        let mut results = response.tables.into_iter().map(Ok).chain(response.error.map(Err));
        let mut filled_bytes = 0;
        let failed_before = self.failed.len();

        // The rows stay in `in_flight` until their turn, so that a change of their plan reaches them.
        self.in_flight.reverse();
        while let Some(mut rows) = self.in_flight.pop() {
            let Some(result) = results.next() else {
                self.rows.append(&mut rows);
                continue;
            };
            if let Ok(read) = &result {
                self.adapt(&mut rows, read, &mut output.batch);
            }

            let (filled, unread) =
                match result.and_then(|read| self.fill_in(&rows, &read, &mut output.batch, &mut filled_bytes)) {
                    Ok(places) => places,
                    Err(error) => {
                        self.give_up(&rows, error, output)?;
                        continue;
                    }
                };

            // The server returns no row for an expression that its column no longer has.
            let is_formula = rows.first().is_some_and(|row| row.source == ValueSource::Formula);
            if is_formula && filled.is_empty() && unread.is_empty() {
                self.read_instead(&rows, output);
            }

            if let Some(oid) = rows.first().and_then(IncompleteRow::mirrored_oid) {
                let is_gone =
                    |place: &usize| filled.binary_search(place).is_err() && unread.binary_search(place).is_err();
                for (_, row) in rows.iter().enumerate().filter(|(place, _)| is_gone(place)) {
                    self.skip_gone(row, oid, may_lack_rows(oid), &mut output.batch, now);
                }
                if keeps_values(oid) && !self.with_skipped_inserts.contains_key(&oid) {
                    for row in filled.iter().filter_map(|place| rows.get(*place)) {
                        list_reselected(row, &mut output.batch);
                    }
                }
            }

            let unread = rows.into_iter().enumerate().filter(|(place, _)| unread.binary_search(place).is_ok());
            self.rows.extend(unread.map(|(_, row)| row));
        }

        let resynced = self.failed.get(failed_before..).unwrap_or_default();
        self.rows.retain(|row| row.mirrored_oid().is_none_or(|oid| !resynced.contains(&oid)));
        self.rows.sort_by_key(|row| row.record);

        Ok(if output.batch.bytes >= QUERY_BYTES { self.take_complete(output) } else { None })
    }

    /// Learns the size of a table's rows, and the types that its generated columns need.
    fn adapt(&mut self, rows: &mut [IncompleteRow], read: &TableValues, batch: &mut Batch) {
        let Some((table, source)) = rows.first().map(|row| (Arc::clone(&row.table), row.source)) else { return };

        let bytes: usize = read.lines.iter().map(Bytes::len).sum();
        if let Some(mean) = bytes.checked_div(read.lines.len()) {
            self.row_bytes.insert((Arc::clone(&table.topic), source), mean);
        } else if read.unread.is_empty() {
            // Its rows are gone. Many more may be, which should not cost a round trip for every few.
            self.row_bytes.entry((Arc::clone(&table.topic), source)).or_insert(ASSUMED_ROW_BYTES);
        }

        let Some(fitted) = fitted_to_generated(&table, &read.lines, &fields_of(rows)).map(Arc::new) else { return };
        let records: HashSet<_> = rows.iter().map(|row| row.record).collect();

        // The other queries of these events have to decode their values by the same plan.
        let shares_event = |others: &&mut Vec<IncompleteRow>| others.iter().any(|row| records.contains(&row.record));
        for row in rows.iter_mut().chain(self.in_flight.iter_mut().filter(shares_event).flatten()) {
            row.table = Arc::clone(&fitted);
            if let Some(record) = batch.records.get_mut(row.record) {
                retype(record.to_mut(), &fitted);
            }
        }
    }

    /// Puts the values into the records of `rows`. Returns the indexes of the rows that it has filled, and of those that have to
    /// be requested again. `bytes` counts what the response has added to the batch.
    fn fill_in(
        &mut self,
        rows: &[IncompleteRow],
        read: &TableValues,
        batch: &mut Batch,
        bytes: &mut usize,
    ) -> Result<(Vec<usize>, Vec<usize>)> {
        let mut filled = Vec::new();
        let mut unread = Vec::new();
        let Some(IncompleteRow { table, source, .. }) = rows.first() else { return Ok((filled, unread)) };

        let fields = fields_of(rows);
        let mut found = HashMap::new();
        for line in &read.lines {
            let (place, values) = table.decode_fields(line, &fields).map_err(|error| Error::Data(error.to_string()))?;
            let version = (*source == ValueSource::Version).then(|| table.decode_version(line, fields.len()));
            found.insert(place, (line.len(), values, version));
        }

        let misfit = || Error::Protocol("a row that was not requested".to_owned());
        for (index, row) in rows.iter().enumerate() {
            let Some((size, values, version)) = found.get(&row.place).filter(|_| *bytes <= FILLED_BYTES) else {
                unread.extend((found.contains_key(&row.place) || read.unread.contains(&row.place)).then_some(index));
                continue;
            };
            *bytes += *size;
            batch.grow(*size);

            let record = batch.records.get_mut(row.record).ok_or_else(misfit)?.to_mut();
            for (field, value) in fields.iter().zip(values).filter(|(field, _)| row.fields.contains(field)) {
                set_field(record, row.image, *field, value.clone());
            }
            filled.push(index);

            if let Some(version) = version {
                let checked: Vec<_> = row.fields.iter().copied().filter(|field| self.checks(table, *field)).collect();
                self.versions.read((row.record, row.change), table, checked.into_iter(), version, read.until);
            }
        }
        Ok((filled, unread))
    }

    /// Takes rows whose formulas have no result. Their values are read from the table, if it has a key.
    fn read_instead(&mut self, rows: &[IncompleteRow], output: &mut Output) {
        let Some(IncompleteRow { table, fields, .. }) = rows.first() else { return };
        if !fields.iter().all(|field| table.is_readable(*field)) {
            output.note(&table.id, StreamEvent::Unlogged(Unlogged::Skipped));
            return;
        }

        for row in rows.iter().filter(|row| row.image == Image::After) {
            self.add_read(&row.table, (row.record, row.change), row.fields.clone());
        }
    }

    /// Takes the event of a mirrored row that no longer exists, so that its delete follows. A sink cannot insert an
    /// incomplete row.
    fn skip_gone(&mut self, row: &IncompleteRow, oid: u32, may_lack_row: bool, batch: &mut Batch, now: Duration) {
        let Some(record) = batch.records.get_mut(row.record) else { return };
        let headers = &mut record.to_mut().headers;

        if may_lack_row || has_new_key(headers) {
            self.with_skipped_inserts.insert(oid, now);
        }
        if self.with_skipped_inserts.contains_key(&oid) {
            self.with_skipped_changes.insert(oid, now);
            headers.to_mut().push(ResyncMark::Skip.header());
        }
    }

    /// Takes the error of a table's rows. Fails unless their values may be abandoned.
    fn give_up(&mut self, rows: &[IncompleteRow], error: Error, output: &mut Output) -> Result<()> {
        // A retry may succeed.
        if error.kind() == ErrorKind::Retriable || self.config.as_ref().is_some_and(|config| config.fail) {
            return Err(error);
        }

        let Some(row) = rows.first() else { return Ok(()) };
        if let (ValueSource::Formula, Some(code)) = (row.source, error.code()) {
            // The server's message may quote a hidden value (invariant 16).
            if self.with_failed_formulas.insert(row.table.oid) {
                let table = &row.table.id;
                output.warn(format!("the generated columns of table {table} can't be computed (SQLSTATE {code})"));
            }
            self.read_instead(rows, output);
        } else if let Some(oid) = row.mirrored_oid() {
            output.inform(format!("{error}; the table is resynchronized"));
            self.failed.push(oid);
        } else {
            output.warn(error.to_string());
            // The events keep their placeholders (invariant 17).
            output.note(&row.table.id, StreamEvent::Unlogged(Unlogged::Skipped));
        }
        Ok(())
    }

    /// The ids of the tables whose copies have skipped a change of a row, and may not have its delete yet.
    pub(crate) fn skipping_tables(&self) -> Vec<u64> {
        self.with_skipped_changes.keys().map(|oid| u64::from(*oid)).collect()
    }

    /// Notes that the stream has sent all commits before `time`. Returns whether that changes [`Self::skipping_tables`].
    pub(crate) fn streamed_until(&mut self, time: Duration) -> bool {
        self.with_skipped_inserts.retain(|_, skipped_at| *skipped_at >= time);
        self.with_skipped_changes.extract_if(.., |_, skipped_at| *skipped_at < time).count() > 0
    }

    /// Takes out the records before the first incomplete row.
    fn take_complete(&mut self, output: &mut Output) -> Option<Delivery> {
        let count = self.rows.first()?.record;
        self.settle_before(count, output);

        for row in &mut self.rows {
            row.record -= count;
        }
        for value in &mut self.versions.values {
            value.record -= count;
        }

        let batch = &mut output.batch;
        let rest = batch.records.split_off(count);
        let records = std::mem::replace(&mut batch.records, rest);
        let bytes = std::mem::take(&mut batch.bytes);
        Some(Delivery {
            records,
            table_schemas: Vec::new(),
            copies: Vec::new(),
            announced: Vec::new(),
            offset: None,
            boundary: None,
            repeats_boundary: false,
            has_uncovered_changes: true,
            bytes,
        })
    }
}

fn has_new_key(headers: &Headers) -> bool {
    headers.iter().any(|header| header.key == *"__debezium.oldkey")
}

/// Lists the unchanged large values that were read for an update. Generated columns may have changed. An insert, as
/// after a change of the key or of a row filter's column, has no earlier values in the copy.
fn list_reselected(row: &IncompleteRow, batch: &mut Batch) -> Option<()> {
    let record = batch.records.get_mut(row.record)?.to_mut();
    let columns = &row.table.mirrored.as_ref()?.columns;
    let fields = &record.value_schema.as_ref()?.field("after")?.1.schema.fields;
    let is_stored = |field: &&usize| {
        !columns.iter().any(|column| column.is_unsent && column.name == row.table.field_column(**field))
    };
    let names: Vec<_> =
        row.fields.iter().filter(is_stored).filter_map(|field| Some(fields.get(*field)?.name.as_str())).collect();
    let Value::Struct(event) = &record.value else { return None };
    let is_update = matches!(event.values.get(event.schema.field("op")?.0)?, Value::String(op) if op.as_str() == "u");
    let header = field_list(RESELECTED_HEADER, &names).filter(|_| is_update)?;
    record.headers.push(header);
    Some(())
}

/// The fields that any of the rows lacks.
fn fields_of(rows: &[IncompleteRow]) -> Vec<usize> {
    let mut fields: Vec<_> = rows.iter().flat_map(|row| row.fields.iter().copied()).collect();
    fields.sort_unstable();
    fields.dedup();
    fields
}

/// The text of a cell. An unchanged large value is only in the `old` row, if at all.
fn cell_text(cells: Tuple<'_>, old: Option<Tuple<'_>>, place: usize) -> Option<String> {
    let text = if cells.is_unchanged(place) { old?.text(place) } else { cells.text(place) };
    Some(String::from_utf8_lossy(text?).into_owned())
}
