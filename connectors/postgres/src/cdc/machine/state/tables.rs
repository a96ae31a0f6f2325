//! The state of each table. It is the single source of truth for which rows still have to be read.
//!
//! Every kind of snapshot adds its tables to the same list:
//!
//! | Trigger | Method | Function |
//! |---|---|---|
//! | the initial snapshot | whole | [`Tables::request_all`] |
//! | `snapshot.while.streaming` | in chunks, or whole without a key | [`Tables::request_while_streaming`] |
//! | a signal of type `blocking` | whole | [`Tables::request_whole`] |
//! | a signal of type `incremental` | in chunks | [`Tables::request_in_chunks`] |
//! | `snapshot.new.tables=incremental` | in chunks | [`Tables::request_new`] |
//! | `snapshot.new.tables=reload` | whole | [`Tables::request_whole`] |
//!
//! A table that is requested again gets another entry, which waits for its turn. A table without an entry is streamed.

use crate::{
    catalog::TableId,
    offset::{Current, Incremental, PageProgress, Position, Progress},
    signal::TableRequest,
};
use levada_connector_api::Done;
use std::collections::{BTreeSet, HashMap, HashSet};

pub(crate) use levada_connector_debezium::incremental::{IncrementalProgress, KeyCursor};

/// The progress of reading a table's rows. The table's changes are streamed in every state.
///
/// ```text
///             +--> ReadWhole -----------------+--> Streamed
///  Waiting ---+--> ReadInChunks <--> Deferred +
///             +-------------------------------+--> Skipped
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TableState {
    /// Its rows were requested, and none is read yet.
    Waiting,
    /// It is read page by page while the stream is paused.
    ReadWhole(PageProgress),
    /// It is read by its key, in chunks beside the stream.
    ReadInChunks(KeyCursor),
    /// It is read in chunks, and the next chunk has to wait.
    Deferred(KeyCursor, Obstacle),
    /// Its rows are read. Only changes follow.
    Streamed,
    /// Its rows are not read: it is excluded, was dropped, has no key to read it by, or the server rejected the query.
    Skipped,
}

/// How a table is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    /// In one transaction, while the stream is paused.
    Whole,
    /// In short transactions, while the stream continues.
    InChunks,
}

/// Why the next chunk of a table has to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// Another session has locked the table.
    Lock,
    /// A streamed commit is not yet visible to queries.
    PendingCommit,
    /// A blocking snapshot goes first.
    BlockingSnapshot,
}

#[derive(Clone, Debug)]
struct Entry {
    requested: TableRequest,
    method: Method,
    state: TableState,
}

impl Entry {
    fn waiting(requested: TableRequest, method: Method) -> Self {
        Self { requested, method, state: TableState::Waiting }
    }

    fn is_open(&self, method: Method) -> bool {
        self.method == method && !matches!(self.state, TableState::Streamed | TableState::Skipped)
    }

    fn key_cursor(&self) -> KeyCursor {
        match &self.state {
            TableState::ReadInChunks(cursor) | TableState::Deferred(cursor, _) => cursor.clone(),
            _ => KeyCursor::default(),
        }
    }
}

/// Which tables a full read covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// All captured tables. The offset does not list the tables that are still waiting.
    All,
    /// Only the tables that have an entry.
    Named,
}

/// What all tables of an incremental snapshot share.
#[derive(Clone, Copy, Debug, Default)]
struct IncrementalRun {
    paused: bool,
    /// Finished tables that have no entry any more.
    finished: u64,
}

/// The requested tables, in the order in which they are read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tables {
    entries: Vec<Entry>,
    /// The unfinished full read.
    whole: Option<Scope>,
    /// The incremental snapshot that has not ended.
    incremental: Option<IncrementalRun>,
    /// The OIDs of the tables that were captured at the last start, while `snapshot.new.tables` is enabled.
    captured: Option<BTreeSet<u32>>,
}

impl Tables {
    /// The states that a stored position describes.
    pub(crate) fn restore(position: &Position) -> Self {
        let mut tables = Self { captured: position.tables.clone(), ..Self::default() };
        if let Some(progress) = &position.progress {
            tables.whole = Some(if progress.requested.is_empty() { Scope::All } else { Scope::Named });
            tables.entries = whole_entries(progress);
        }
        if let Some(stored) = &position.incremental {
            tables.incremental = Some(IncrementalRun { paused: stored.paused, finished: stored.done });
            tables
                .entries
                .extend(stored.tables.iter().map(|requested| Entry::waiting(requested.clone(), Method::InChunks)));
            let cursor = KeyCursor { last: stored.last.clone(), greatest: stored.max.clone(), rows: stored.read };
            if cursor != KeyCursor::default() {
                tables.set_chunked(TableState::ReadInChunks(cursor));
            }
        }
        tables
    }

    /// Writes the states into a position, as [`Self::restore`] reads them.
    pub(crate) fn store(&self, position: &mut Position) {
        position.tables.clone_from(&self.captured);
        position.progress = self.whole.map(|scope| {
            let mut progress = Progress::default();
            for Entry { requested, state, .. } in self.entries.iter().filter(|entry| entry.method == Method::Whole) {
                progress.requested.extend((scope == Scope::Named).then(|| requested.clone()));
                match state {
                    TableState::Streamed => progress.done.push(requested.table.clone()),
                    TableState::ReadWhole(pages) if !pages.is_empty() => {
                        progress.current.push(Current { table: requested.table.clone(), pages: pages.clone() });
                    }
                    _ => {}
                }
            }
            progress
        });
        position.incremental = self.incremental.map(|run| {
            let cursor = self.open(Method::InChunks).next().map(Entry::key_cursor).unwrap_or_default();
            Incremental {
                tables: self.waiting(Method::InChunks).cloned().collect(),
                last: cursor.last,
                max: cursor.greatest,
                paused: run.paused,
                read: cursor.rows,
                done: run.finished + self.closed(Method::InChunks),
            }
        });
    }

    fn open(&self, method: Method) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(move |entry| entry.is_open(method))
    }

    fn closed(&self, method: Method) -> u64 {
        self.entries.iter().filter(|entry| entry.method == method && !entry.is_open(method)).count() as u64
    }

    /// The requests of a method that are not finished.
    pub(crate) fn waiting(&self, method: Method) -> impl Iterator<Item = &TableRequest> {
        self.open(method).map(|entry| &entry.requested)
    }

    /// The state of a table: that of the entry whose turn comes first, or else that of its last entry.
    #[cfg(test)]
    pub(crate) fn state(&self, table: &str) -> &TableState {
        let open = self.open(Method::Whole).chain(self.open(Method::InChunks));
        let entry = open.chain(self.entries.iter().rev()).find(|entry| entry.requested.table == table);
        entry.map_or(&TableState::Streamed, |entry| &entry.state)
    }

    /// Requests a full read of all captured tables, unless one was interrupted. Returns whether a new one was started.
    pub(crate) fn request_all(&mut self) -> bool {
        let is_new = self.whole.is_none();
        self.whole.get_or_insert(Scope::All);
        is_new
    }

    /// Replaces all requests with those of an initial snapshot that runs alongside the stream.
    pub(crate) fn request_while_streaming(&mut self, in_chunks: Vec<TableRequest>, whole: Vec<TableRequest>) {
        (self.entries, self.whole, self.incremental) = (Vec::new(), None, None);
        self.request_in_chunks(in_chunks);
        self.request_whole(whole);
    }

    /// Requests a full read of tables. A table that was read before this request is read again.
    pub(crate) fn request_whole(&mut self, tables: Vec<TableRequest>) {
        if tables.is_empty() {
            return;
        }
        if self.whole == Some(Scope::All) {
            // Discard an initial snapshot that was left unfinished because `snapshot.mode` was changed.
            self.end_whole();
        }
        self.whole = Some(Scope::Named);
        for requested in tables {
            match self.whole_entry(&requested.table) {
                Some(entry) => {
                    entry.state = TableState::Waiting;
                    // If the two requests have different conditions, drop the condition, so that the rows of both are
                    // read.
                    entry.requested.filter.take_if(|filter| Some(&*filter) != requested.filter.as_ref());
                }
                None => self.entries.push(Entry::waiting(requested, Method::Whole)),
            }
        }
    }

    /// Requests chunked reads of tables. A duplicate of a waiting request is ignored. A duplicate of the request in
    /// progress is added, because part of that table may already have been read.
    pub(crate) fn request_in_chunks(&mut self, tables: Vec<TableRequest>) {
        if tables.is_empty() {
            return;
        }
        // Remove finished entries, so that the list stays bounded however many signals arrive (invariant 9).
        self.incremental.get_or_insert_default().finished += self.closed(Method::InChunks);
        self.entries.retain(|entry| entry.method == Method::Whole || entry.is_open(Method::InChunks));
        let mut known: HashSet<_> = self.waiting(Method::InChunks).skip(1).cloned().collect();
        let new = tables.into_iter().filter(|requested| known.insert(requested.clone()));
        self.entries.extend(new.map(|requested| Entry::waiting(requested, Method::InChunks)));
    }

    /// Remembers the captured tables, and requests chunked reads of the `wanted` ones that are new since the last
    /// start. Returns their names. At the first start no table is new.
    pub(crate) fn request_new(&mut self, captured: &[(u32, TableId)], wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let Some(before) = self.captured.replace(captured.iter().map(|(oid, _)| *oid).collect()) else {
            return Vec::new();
        };
        let new = captured.iter().filter(|(oid, _)| !before.contains(oid)).map(|(_, id)| id.to_string());
        let new: Vec<_> = new.filter(|name| wanted(name)).collect();
        let requested = new.iter().map(|table| TableRequest { table: table.clone(), filter: None });
        let requested =
            requested.filter(|requested| !self.waiting(Method::InChunks).any(|other| other == requested)).collect();
        self.request_in_chunks(requested);
        new
    }

    /// Follows a table that has kept its topic through a rename.
    pub(super) fn rename(&mut self, from: &str, to: &str) {
        for entry in self.entries.iter_mut().filter(|entry| entry.requested.table == from) {
            to.clone_into(&mut entry.requested.table);
        }
    }

    /// Stops remembering the captured tables.
    pub(crate) fn forget_captured(&mut self) {
        self.captured = None;
    }

    /// Discards the read progress, because later changes may be missing or the server is a different one.
    pub(crate) fn start_over(&mut self) {
        self.end_whole();
        self.set_chunked(TableState::Waiting);
    }

    /// Whether named tables wait for a full read. While the stream runs, that is a blocking snapshot.
    pub(crate) fn has_named_whole(&self) -> bool {
        self.whole == Some(Scope::Named)
    }

    /// Whether the full read has made any progress.
    pub(crate) fn has_whole_progress(&self) -> bool {
        self.entries.iter().any(|entry| entry.method == Method::Whole && entry.state != TableState::Waiting)
    }

    /// Selects the tables of the full read among the `captured` ones, and skips the others. Returns the OIDs and
    /// conditions of those that still have to be read. `included` decides unless a signal named the tables.
    pub(crate) fn choose_whole(
        &mut self,
        captured: &[(u32, TableId)],
        included: impl Fn(&str) -> bool,
    ) -> Vec<(u32, Option<String>)> {
        let whole = self.entries.iter().enumerate().filter(|(_, entry)| entry.method == Method::Whole);
        let mut places: HashMap<_, _> = whole.map(|(place, entry)| (entry.requested.table.clone(), place)).collect();
        let all = self.whole == Some(Scope::All);
        let mut chosen = Vec::new();
        let mut chosen_places = HashSet::new();
        for (oid, id) in captured {
            let table = id.to_string();
            if all && !places.contains_key(&table) {
                places.insert(table.clone(), self.entries.len());
                self.entries.push(Entry::waiting(TableRequest { table: table.clone(), filter: None }, Method::Whole));
            }
            if let Some(&place) = places.get(&table)
                && let Some(entry) = self.entries.get(place).filter(|entry| entry.is_open(Method::Whole))
                && (!all || included(&table))
            {
                chosen.push((*oid, entry.requested.filter.clone()));
                chosen_places.insert(place);
            }
        }
        for (place, entry) in self.entries.iter_mut().enumerate() {
            if entry.is_open(Method::Whole) && !chosen_places.contains(&place) {
                entry.state = TableState::Skipped;
            }
        }
        chosen
    }

    fn whole_entry(&mut self, table: &str) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.method == Method::Whole && entry.requested.table == table)
    }

    /// How far an earlier attempt got in the full read of a table.
    pub(crate) fn page_progress(&self, table: &str) -> Option<&PageProgress> {
        self.entries.iter().find_map(|entry| match &entry.state {
            TableState::ReadWhole(pages) if entry.requested.table == table => Some(pages),
            _ => None,
        })
    }

    /// Sets the state of a table in the full read.
    pub(crate) fn set_whole(&mut self, table: &str, state: TableState) {
        if let Some(entry) = self.whole_entry(table) {
            entry.state = state;
        }
    }

    /// The tables that the full read has finished.
    pub(crate) fn whole_finished(&self) -> impl Iterator<Item = &str> {
        let whole = self.entries.iter().filter(|entry| entry.method == Method::Whole);
        whole.filter(|entry| entry.state == TableState::Streamed).map(|entry| entry.requested.table.as_str())
    }

    /// How many tables the full read has.
    pub(crate) fn whole_count(&self) -> usize {
        self.entries.iter().filter(|entry| entry.method == Method::Whole).count()
    }

    /// How many tables the full read has finished.
    pub(crate) fn whole_done(&self) -> usize {
        self.whole_finished().count()
    }

    /// Ends the full read.
    pub(crate) fn end_whole(&mut self) {
        self.entries.retain(|entry| entry.method != Method::Whole);
        self.whole = None;
    }

    /// The table that is currently read in chunks, and its cursor.
    pub(crate) fn chunked(&self) -> Option<(&TableRequest, KeyCursor)> {
        self.open(Method::InChunks).next().map(|entry| (&entry.requested, entry.key_cursor()))
    }

    /// Why that table is deferred, if it is.
    pub(crate) fn obstacle(&self) -> Option<Obstacle> {
        match self.open(Method::InChunks).next()?.state {
            TableState::Deferred(_, obstacle) => Some(obstacle),
            _ => None,
        }
    }

    /// Sets the state of that table. Once it is streamed or skipped, the next table starts.
    pub(crate) fn set_chunked(&mut self, state: TableState) {
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.is_open(Method::InChunks)) {
            entry.state = state;
        }
    }

    /// Defers that table. A lock remains the reason until a chunk was read, so that it causes one warning.
    pub(crate) fn defer(&mut self, obstacle: Obstacle) {
        if self.obstacle() != Some(Obstacle::Lock)
            && let Some((_, cursor)) = self.chunked()
        {
            self.set_chunked(TableState::Deferred(cursor, obstacle));
        }
    }

    /// Removes the tables that `stops` selects from the incremental snapshot. Returns whether one of them was being
    /// read.
    pub(crate) fn stop_chunks(&mut self, stops: impl Fn(&str) -> bool) -> bool {
        let current = self.waiting(Method::InChunks).next().is_some_and(|requested| stops(&requested.table));
        self.entries.retain(|entry| !(entry.is_open(Method::InChunks) && stops(&entry.requested.table)));
        current
    }

    /// Pauses or resumes the incremental snapshot.
    pub(crate) fn set_paused(&mut self, paused: bool) {
        if let Some(run) = &mut self.incremental {
            run.paused = paused;
        }
    }

    /// Whether there is an incremental snapshot that is not paused.
    pub(crate) fn is_incremental_running(&self) -> bool {
        self.incremental.is_some_and(|run| !run.paused)
    }

    /// Ends the incremental snapshot.
    pub(crate) fn end_incremental(&mut self) {
        self.entries.retain(|entry| entry.method != Method::InChunks);
        self.incremental = None;
    }

    /// The progress of the incremental snapshot. `estimate` returns a table's estimated row count.
    pub(crate) fn incremental_progress(&self, estimate: impl Fn(&str) -> u64) -> Option<IncrementalProgress> {
        let run = self.incremental?;
        let (requested, cursor) = self.chunked()?;
        let done = run.finished + self.closed(Method::InChunks);
        Some(IncrementalProgress {
            table: requested.table.clone(),
            rows: Done { done: cursor.rows, total: Some(estimate(&requested.table).max(cursor.rows)) },
            tables: Done { done, total: Some(done + self.open(Method::InChunks).count() as u64) },
            paused: run.paused,
        })
    }
}

/// The entries of a stored full read.
fn whole_entries(progress: &Progress) -> Vec<Entry> {
    let done = progress.done.iter().map(|table| (table, TableState::Streamed));
    let current = progress.current.iter().map(|current| (&current.table, TableState::ReadWhole(current.pages.clone())));
    let entry = |requested, state| Entry { requested, method: Method::Whole, state };
    if progress.requested.is_empty() {
        let begun = done.chain(current);
        return begun.map(|(table, state)| entry(TableRequest { table: table.clone(), filter: None }, state)).collect();
    }
    let mut states: HashMap<_, _> = current.chain(done).collect();
    let named = progress.requested.iter();
    named
        .map(|requested| entry(requested.clone(), states.remove(&requested.table).unwrap_or(TableState::Waiting)))
        .collect()
}
