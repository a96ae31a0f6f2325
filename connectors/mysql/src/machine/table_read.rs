//! One read beside the stream: the query of each part, its events, and the progress that is stored with them.
//!
//! Every part returns its table's definition. Once the stream has reached the part without a statement on that table, the
//! definition holds at the stream's position. The first part only describes the table, unless a view has done that.

use super::{
    capture::Capture,
    command::Command,
    incremental,
    job::{Job, Page},
    loads, mirror, read_requests,
};
use crate::{
    datatype::{Codec, decode_text_row},
    error::{Error, Result},
    event::EventTime,
    net::Row,
    position::LogPosition,
    table::{Definition, Selection, Table, row_bytes},
};
use levada_connector_api::{Value, packed::PolledRecord};
use levada_connector_debezium::{envelope::SnapshotMark, repair::mark_repair, signal::TableRequest};
use levada_table_sync::{
    Unlogged,
    source::{
        Phase, TableCopy,
        reader::{self, Effect, next_part_size},
        scheduler::Purpose,
    },
};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;

/// The bytes after which a part ends early (invariant 9).
const MAX_PART_BYTES: usize = 16 << 20;
/// The memory of a waiting change besides its values.
const CHANGE_OVERHEAD: usize = 512;

/// A streamed change of a table that is read in one view.
pub(super) struct Change {
    pub before: Option<Vec<Value>>,
    pub after: Option<Vec<Value>>,
    pub moment: EventTime,
}

type Backlog = reader::Backlog<LogPosition, Change>;

/// A row of a part.
pub(super) enum Entry {
    Found(Row),
    /// A requested key that the table does not have.
    Absent(Vec<Value>),
}

impl Entry {
    pub(super) fn bytes(&self) -> usize {
        if let Self::Found(row) = self { row.packet().len() } else { 0 }
    }
}

/// How far a table is read, in the order of its key. It is a stored format.
#[derive(Default, Serialize, Deserialize)]
struct Cursor {
    /// See [`Table::key_signature`].
    key: Vec<String>,
    last: Option<Vec<String>>,
    /// Later rows come from the stream, so the read of a growing table ends too.
    max: Option<Vec<String>>,
    rows: u64,
}

/// What the latest part asks for.
enum Query {
    Nothing,
    Keys(Vec<Vec<String>>),
    /// The greatest key, once it has arrived.
    Greatest(Option<Vec<String>>),
    /// The rows after the cursor, and their last key if more may follow.
    Range(Option<Vec<String>>),
    Whole(Box<Backlog>),
}

/// The state of a read between its parts.
pub(super) struct TableRead {
    purpose: Purpose,
    pub request: TableRequest,
    pub table: Option<Table>,
    /// The table's copy when the read began or resumed, if that is its purpose.
    before: Option<TableCopy>,
    /// See [`Tracker::generation`](crate::history::Tracker::generation). `None` after the read has resumed.
    generation: Option<(u64, u64)>,
    plan_epoch: u64,
    is_transactional: bool,
    /// Whether the query for all rows starts only once the stream has reached its view.
    is_deferred: bool,
    cursor: Cursor,
    query: Query,
    part_rows: u64,
}

impl TableRead {
    pub(super) fn new(purpose: Purpose, request: TableRequest, capture: &mut Capture) -> Self {
        let table = if matches!(purpose, Purpose::Load(_)) { capture.load_plans.remove(&request.table) } else { None };

        let (cursor, part_rows) = (Cursor::default(), capture.config.snapshot.chunk_size as u64);
        Self {
            purpose,
            request,
            table,
            before: None,
            generation: None,
            plan_epoch: capture.plan_epoch,
            is_transactional: true,
            is_deferred: false,
            cursor,
            query: Query::Nothing,
            part_rows,
        }
    }

    /// Whether its request and its copy still need its parts.
    pub(super) fn is_current(&self, capture: &Capture) -> bool {
        let is_replaced =
            self.purpose == Purpose::Incremental && capture.offset.incremental.tables.first() != Some(&self.request);

        self.plan_epoch == capture.plan_epoch
            && !is_replaced
            && read_requests::is_wanted(self.purpose, capture)
            && self.table.as_ref().is_none_or(|table| capture.history.tracker.fits(table))
    }

    pub(super) fn rows(&self) -> u64 {
        self.cursor.rows
    }

    /// Whether it reads all rows in one view, because no key orders them.
    pub(super) fn is_keyless(&self) -> bool {
        matches!(self.query, Query::Whole(_))
    }

    /// The changes that wait for it, if its table has no key.
    pub(super) fn backlog(&mut self) -> Option<&mut Backlog> {
        if let Query::Whole(backlog) = &mut self.query { Some(backlog) } else { None }
    }

    /// Makes the next view wait for the stream without a running query. Returns false if it does already, or if the table has no views.
    pub(super) fn defer(&mut self) -> bool {
        self.is_transactional && !std::mem::replace(&mut self.is_deferred, true)
    }

    /// The job that starts the query in such a view.
    pub(super) fn deferred_job(&self) -> Result<Option<Job>> {
        let table = self.table.as_ref().filter(|_| self.is_deferred);
        table.map(|table| table.select(&Selection::default()).map(Job::Select)).transpose()
    }

    /// The job of its next part.
    pub(super) fn next_job(&mut self, capture: &Capture) -> Result<Job> {
        let part = |sql, max_bytes| Job::Part { table: self.request.table.clone(), sql, max_bytes };
        let Some(table) = &self.table else { return Ok(part(None, 0)) };
        let rate = capture.config.snapshot.read_limits().rows_per_second;
        let (after, until) = (self.cursor.last.as_deref(), self.cursor.max.as_deref());
        if let Query::Whole(backlog) = &mut self.query {
            **backlog = Backlog::default();
            let sql = table.select(&Selection { limit: self.is_deferred.then_some(1), ..Selection::default() })?;
            return Ok(Job::Whole {
                table: table.table_name(),
                sql,
                is_transactional: self.is_transactional,
                is_deferred: self.is_deferred,
                rows_per_second: rate,
            });
        }
        if let Some(keys) = read_requests::keys(self.purpose, capture) {
            let sql = table.select(&Selection { keys: &keys, limit: Some(keys.len()), ..Selection::default() })?;
            self.query = Query::Keys(keys);
            return Ok(part(Some(sql), usize::MAX));
        }
        // Most copies end with their first part, and need no greatest key.
        let selection = if until.is_none() && (after.is_some() || self.purpose == Purpose::Incremental) {
            self.query = Query::Greatest(None);
            Selection { is_descending: true, limit: Some(1), ..Selection::default() }
        } else {
            (self.query, self.part_rows) =
                (Query::Range(None), if rate > 0 { self.part_rows.min(rate) } else { self.part_rows });
            let (filter, limit) = (self.request.filter.as_deref(), Some(self.part_rows as usize));
            Selection { filter, after, until, limit, ..Selection::default() }
        };
        Ok(part(Some(table.select(&selection)?), MAX_PART_BYTES))
    }

    /// Takes rows of the latest part, and returns what has to be sent.
    pub(super) fn entries(&mut self, page: Page) -> Result<Vec<Entry>> {
        let (Some(table), mut entries) = (&self.table, Vec::new()) else { return Ok(Vec::new()) };
        let last_key = page.rows.last().map(|row| table.key_texts(row));
        match &mut self.query {
            Query::Greatest(max) => {
                *max = last_key;
                return Ok(entries);
            }
            Query::Range(last) => {
                *last = last_key.filter(|_| !page.is_last || page.rows.len() as u64 >= self.part_rows);
            }
            // The deletes precede the rows, whose keys may equal theirs by collation. A row that cannot be decoded fails the part.
            Query::Keys(keys) => {
                let found = page.rows.iter().map(|row| table.decode(row).map(|values| table.identity(&values)));
                if let Ok(mut found) = found.collect::<Result<HashSet<_>>>() {
                    for key in keys {
                        let values = table.row_of_key(key)?;
                        entries.extend(found.insert(table.identity(&values)).then_some(Entry::Absent(values)));
                    }
                }
            }
            Query::Nothing | Query::Whole(_) => {}
        }
        entries.extend(page.rows.into_iter().map(Entry::Found));
        Ok(entries)
    }

    /// The key of an entry, as [`Table::identity`] gives it.
    pub(super) fn identity(&self, entry: &Entry) -> Option<Vec<u8>> {
        let table = self.table.as_ref()?;
        match entry {
            Entry::Found(row) => Some(table.identity(&table.decode(row).ok()?)),
            Entry::Absent(values) => Some(table.identity(values)),
        }
    }

    /// Takes the definition that the table has at the stream's position. Returns whether the latest part has rows that fit it.
    pub(super) fn plan(&mut self, definition: Option<&Definition>, capture: &mut Capture) -> Result<bool> {
        // Planning may stop the table.
        let is_captured = |definition: &&Definition| capture.planner.scope.has_table(&definition.name);
        let table = definition.filter(is_captured).map(|it| capture.planner.of_definition(it)).transpose()?;
        let Some((definition, mut table)) = definition.filter(is_captured).zip(table) else {
            capture.history.request_scan();
            if let Purpose::Load(id) = self.purpose {
                loads::abort(id, &self.request.table, capture);
                capture.commands.push_back(Command::Deliver);
                return Ok(false);
            }
            let error = if matches!(self.purpose, Purpose::Copy(_)) { Error::Busy } else { Error::Setup };
            return Err(error("it does not exist, or is not captured".to_owned()));
        };
        mirror::await_scan(&table, capture)?;
        capture.await_statements(&table)?;
        capture.history.estimates.insert(table.name.clone(), definition.rows);
        self.is_transactional = definition.is_transactional;
        let is_unordered = (table.primary_key.is_empty() && table.key.is_some()) || table.has_hidden_primary_key;
        let continues = match self.purpose {
            Purpose::Copy(id) => self.plan_copy(id, &mut table, capture)?,
            Purpose::Load(id) => self.plan_load(id, &table, capture),
            Purpose::Incremental if is_unordered && !capture.config.preset.is_mirror() => {
                read_requests::read_whole_instead(capture, self.request.clone(), table.has_hidden_primary_key);
                capture.commands.push_back(Command::Deliver);
                false
            }
            _ => self.plan_in_place(&mut table, capture).map(|()| true)?,
        };
        let is_same = |old: &Table| {
            (&old.columns, &old.primary_key) == (&table.columns, &table.primary_key)
                && old.codecs.iter().map(Codec::is_skipped).eq(table.codecs.iter().map(Codec::is_skipped))
        };
        let fits = continues && self.table.as_ref().is_some_and(is_same);
        self.table = Some(table);
        Ok(fits)
    }

    /// Returns whether an earlier read continues.
    fn plan_copy(&mut self, id: u64, table: &mut Table, capture: &mut Capture) -> Result<bool> {
        let key = table.key_signature();
        let progress = capture.history.tracker.copy(id).and_then(TableCopy::read_progress);
        let stored = progress
            .and_then(|progress| Cursor::deserialize(progress).ok())
            .filter(|cursor| cursor.key == key && table.has_cursor());
        let before = mirror::begin_read(table, stored.is_some(), capture)?;
        if let Some(stored) = stored.filter(|_| before.read_progress().is_some()) {
            (self.cursor, self.before) = (stored, Some(before));
            return Ok(true);
        }
        if before.layout.key.is_empty() || !table.has_cursor() {
            self.query = Query::Whole(Box::default());
        }
        (self.cursor, self.before) = (Cursor { key, ..Cursor::default() }, Some(before));
        self.generation = capture.history.tracker.generation(&table.table_name());
        self.store(capture);
        Ok(false)
    }

    /// Returns whether the latest part has begun where the load continues.
    fn plan_load(&mut self, id: u64, table: &Table, capture: &mut Capture) -> bool {
        // The table has lost its key since its load began.
        if !loads::is_divisible(table) {
            loads::remove(id, capture);
            read_requests::request_resync(capture, table.name.clone(), true);
            return false;
        }

        let key = table.key_signature();
        let stored = capture.offset.loads.get(&id).and_then(|load| Cursor::deserialize(load.cursor.as_ref()?).ok());
        if let Some(stored) = stored
            && stored.key == key
        {
            self.cursor = stored;
            return true;
        }

        let is_at_start = self.cursor.last.is_none() && self.cursor.max.is_none();
        self.cursor = Cursor { key, ..Cursor::default() };
        self.store(capture);
        is_at_start
    }

    fn plan_in_place(&mut self, table: &mut Table, capture: &mut Capture) -> Result<()> {
        if capture.config.preset.is_mirror() {
            mirror::adapt(table, capture)?;
            let takes_rows = |copy: &TableCopy| match self.purpose {
                Purpose::Cascade(_) => copy.takes_changes() && !copy.layout.key.is_empty() && table.has_cursor(),
                _ => copy.phase() == Phase::Following,
            };
            if !capture.history.tracker.copy_of(&table.table_name()).is_some_and(takes_rows) {
                return Err(Error::Setup("its copy is stopped, or waits for a read of the whole table".to_owned()));
            }
        }
        if table.primary_key.is_empty() || (matches!(self.purpose, Purpose::Cascade(_)) && !table.has_key_literals()) {
            return Err(Error::Setup(
                "it has no primary key that orders its rows; a snapshot of type blocking reads them".into(),
            ));
        }
        if (Selection { filter: self.request.filter.as_deref(), ..Selection::default() }).is_query() {
            return Err(Error::Setup("its filter is a query instead of a condition".into()));
        }
        if self.purpose == Purpose::Incremental {
            let (stored, key) = (&capture.offset.incremental, table.key_signature());
            let (last, max) = if capture.offset.incremental_key == key {
                (stored.last.clone(), stored.max.clone())
            } else {
                (None, None)
            };
            self.cursor = Cursor { key, last, max, rows: stored.read };
        }
        Ok(())
    }

    /// Emits rows, and moves the cursor past them. If one cannot be sent, none is.
    pub(super) fn emit(&mut self, entries: Vec<Entry>, capture: &mut Capture) -> Result<()> {
        let Some(table) = self.table.as_ref().filter(|_| !entries.is_empty()) else { return Ok(()) };
        let last = match (entries.last(), &self.query) {
            (Some(Entry::Found(row)), Query::Range(_)) => Some(table.key_texts(row)),
            _ => None,
        };
        let bytes: usize = entries.iter().map(Entry::bytes).sum();
        let mut rows = self.decode(table, entries, capture)?;
        if self.purpose == Purpose::Incremental && self.cursor.rows == 0 {
            capture.announce_read(table, false);
        }
        (self.cursor.last, self.cursor.rows) = (last, self.cursor.rows + rows.len() as u64);
        if matches!(self.purpose, Purpose::Load(id) if loads::is_trial(id, capture)) {
            rows.clear();
        }
        if matches!(self.purpose, Purpose::Load(_))
            && let Some(streamed) = capture.streamed_keys.of(&table.name, &loads::key_columns(table))
        {
            rows.retain(|(values, _)| !streamed.contains(&table.identity(values)));
        }
        // A part of the table's load may be older than these rows.
        if matches!(self.purpose, Purpose::Cascade(_)) && capture.streamed_keys.is_watching(&table.name) {
            for (values, _) in &rows {
                capture.streamed_keys.insert(&table.name, &loads::key_columns(table), table.identity(values));
            }
        }

        // Its table may have been migrated since the last part, without a change in the stream.
        if !rows.is_empty() {
            capture.announce_change(table);
        }

        let moment = capture.moment(match self.purpose {
            Purpose::Copy(_) | Purpose::Load(_) => SnapshotMark::Snapshot,
            Purpose::Cascade(_) => SnapshotMark::Streaming,
            Purpose::Repair | Purpose::Incremental => SnapshotMark::Incremental,
        });
        let emitter = &mut capture.emitter;
        let (source, template, start) =
            (emitter.source(&moment, table), emitter.read_template(table, &moment), emitter.batch.records.len());
        emitter.batch.bytes += bytes;
        for (values, exists) in rows {
            if let Query::Whole(backlog) = &mut self.query {
                backlog.count(&values);
            }
            match self.purpose {
                _ if !exists => emitter.delete(table, values, source.clone()),
                Purpose::Cascade(_) => emitter.update(table, values, source.clone()),
                _ => emitter.read_packed(table, values, &template),
            }
        }
        if self.purpose == Purpose::Repair {
            mark_repair(emitter.batch.records.iter_mut().skip(start).map(PolledRecord::to_mut));
        }
        if self.cursor.last.is_some() {
            self.store(capture);
        }
        Ok(())
    }

    /// The values of each row, and whether it exists. In a mirror, all rows are checked for columns that have to become text.
    fn decode(&self, table: &Table, entries: Vec<Entry>, capture: &mut Capture) -> Result<Vec<(Vec<Value>, bool)>> {
        let (mut rows, mut failure, mut is_retyped) = (Vec::with_capacity(entries.len()), None, false);
        for entry in entries {
            let (bytes, decoded) = match entry {
                Entry::Found(row) => (row.packet().len(), decode_text_row(&table.codecs, row.packet())),
                Entry::Absent(values) => {
                    rows.push((values, false));
                    continue;
                }
            };
            match decoded {
                Ok(values) => {
                    failure = failure.or_else(|| mirror::oversized(table, bytes, [&values], capture));
                    rows.push((values, true));
                }
                Err(error)
                    if table.mirrored.is_none() && matches!(self.purpose, Purpose::Incremental | Purpose::Load(_)) =>
                {
                    capture.reject_row(table.invalid(&error).to_string())?;
                }
                Err(error) => {
                    let column = table.columns.get(error.column);
                    is_retyped |=
                        column.is_some_and(|column| capture.history.tracker.make_textual(&table.table_name(), column));
                    failure = Some(table.invalid(&error));
                }
            }
        }
        let Some(failure) = failure else { return Ok(rows) };
        // Only a resynchronization keeps its table stopped until the row is corrected.
        if self.before.is_none() {
            capture.history.tracker.doubt(&table.table_name());
        }
        Err(if is_retyped { Error::Busy(failure.to_string()) } else { failure })
    }

    fn store(&self, capture: &mut Capture) {
        if let Some(before) = &self.before {
            mirror::advance_read(before, serde_json::to_value(&self.cursor).unwrap_or_default(), capture);
        } else if let Purpose::Load(id) = self.purpose {
            if let Some(load) = capture.offset.loads.get_mut(&id) {
                load.cursor = serde_json::to_value(&self.cursor).ok();
            }
        } else {
            let (Cursor { key, last, max, rows }, stored) = (&self.cursor, &mut capture.offset.incremental);
            (stored.last, stored.max, stored.read) = (last.clone(), max.clone(), *rows);
            capture.offset.incremental_key.clone_from(key);
            incremental::report(capture);
        }
    }

    /// Called after the last rows of a part of this size. Returns whether the read has ended.
    pub(super) fn end_part(&mut self, bytes: usize, capture: &mut Capture) -> Result<bool> {
        match std::mem::replace(&mut self.query, Query::Nothing) {
            Query::Keys(keys) => {
                read_requests::remove_keys(self.purpose, keys.len(), capture);
                return Ok(read_requests::table(self.purpose, capture).as_ref() != Some(&self.request)
                    || !read_requests::is_wanted(self.purpose, capture));
            }
            Query::Greatest(max @ Some(_)) => self.cursor.max = max,
            Query::Range(last @ Some(_)) => {
                let most =
                    if self.purpose.is_required() { u64::MAX } else { capture.config.snapshot.chunk_size as u64 };
                (self.cursor.last, self.part_rows) = (last, next_part_size(self.part_rows, bytes).min(most));
            }
            Query::Whole(backlog) => return self.end_whole(*backlog, capture).map(|()| true),
            Query::Nothing | Query::Greatest(None) | Query::Range(None) => {
                self.end(capture);
                return Ok(true);
            }
        }
        self.store(capture);
        Ok(false)
    }

    fn end(&mut self, capture: &mut Capture) {
        if let Purpose::Load(id) = self.purpose {
            // A part without a plan only describes its table.
            if let Some(table) = &self.table {
                loads::finish(id, table, capture);
            }
            return;
        }

        let Some((table, before)) = self.table.as_mut().zip(self.before.as_ref()) else {
            return incremental::finish_table(capture);
        };
        mirror::end_read(table, before, capture);
        // Only a scan after the read reports what has rewritten its table.
        if self.generation != capture.history.tracker.generation(&table.table_name()) {
            capture.history.request_scan();
        }
    }

    fn end_whole(&mut self, backlog: Backlog, capture: &mut Capture) -> Result<()> {
        let is_proven = backlog.is_exact() && self.is_transactional;
        let Some(unseen) = backlog.into_unseen() else {
            self.abandon(capture);
            let remedy = if self.is_transactional {
                "grant LOCK TABLES and use snapshot.locking.mode=minimal"
            } else {
                "use InnoDB"
            };
            return Err(Error::Data(format!(
                "it has no key, and equal rows were changed while its read began; add a key, or {remedy}"
            )));
        };
        self.end(capture);
        self.emit_changes(unseen, capture);
        if let Some(table) = self.table.as_ref().filter(|_| !is_proven) {
            let now_ms = capture.now_ms();
            capture.history.tracker.unlogged(Some(&table.table_name()), Unlogged::InexactRead, now_ms);
        }
        Ok(())
    }

    /// Makes the read of a copy begin again.
    pub(super) fn abandon(&self, capture: &mut Capture) {
        if let Some((before, copies)) = self.before.as_ref().zip(capture.history.tracker.copies.as_mut()) {
            copies.abandon_read(before.table_id);
        }
    }

    /// Keeps a change until the rows of the view are sent, unless it may be sent among them.
    pub(super) fn postpone(&mut self, change: Change, capture: &mut Capture) {
        let is_insert = change.before.is_none() && self.table.as_ref().is_some_and(|table| table.key.is_none());
        let (effect, start) = (if is_insert { Effect::Insert } else { Effect::Replace }, &capture.offset.position.log);
        match self.backlog().filter(|backlog| !backlog.may_pass(start, effect)) {
            Some(backlog) => {
                let rows = change.before.iter().chain(&change.after);
                let bytes: usize = rows.map(|row| row_bytes(row) + size_of_val(row.as_slice())).sum();
                backlog.push(start.clone(), effect, change, bytes + CHANGE_OVERHEAD);
            }
            None => self.emit_changes(vec![change], capture),
        }
    }

    fn emit_changes(&self, changes: Vec<Change>, capture: &mut Capture) {
        let Some(table) = &self.table else { return };
        for Change { before, after, moment, .. } in changes {
            capture.emitter.change(table, before, after, &moment);
        }
    }
}
