//! Commits the buffer of a table together with its offsets (invariant 7), through conflicts and unknown outcomes.

use super::{
    Services,
    buffer::Kind,
    moves::{self, Note},
    pending::Pending,
    plan::{self, Found, Plan, Rows, Source},
    target::{Link, Target, loaded},
    write::{OldValues, RowWriter, Written},
};
use crate::{
    assignment::Assignment,
    error::{Failure, restart},
    index::{Location, Lookup},
    offsets::history,
    row::MoveId,
};
use levada_backoff::Backoff;
use levada_connector_api::{ConnectorError, ErrorKind};
use levada_iceberg::{Change, DataFile, Error, catalog::CatalogError, parallel};
use parking_lot::Mutex;
use roaring::RoaringTreemap;
use std::{
    collections::{BTreeMap, HashSet},
    hash::{BuildHasher, DefaultHasher, Hash, Hasher, RandomState},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

const CONFLICT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// The number of retries after conflicts that are allowed even past the commit timeout. A table property can override
/// it.
const MIN_RETRIES: u32 = 4;
/// After this long, building the index pauses, so that the call stays within `task.call.timeout.ms`.
const MAX_INDEXING: Duration = Duration::from_secs(60);
/// With at least this many operations, a task writes its files before it waits for its turn to commit.
const LARGE_COMMIT: usize = if cfg!(test) { 4 } else { 10_000 };
/// After this many unknown outcomes in a row the table backs off, so that the task's other tables are committed.
const MAX_UNKNOWN_OUTCOMES: u32 = 3;

/// The files that earlier commit attempts have written. The next attempt reuses those that its plan still needs.
#[derive(Default)]
struct Draft {
    /// The rows that `data` was written for, with a hash of the records that these row indexes refer to.
    rows: Option<(u64, Rows)>,
    data: Vec<Written>,
    deletes: BTreeMap<u32, (RoaringTreemap, DataFile)>,
    /// Files that no later attempt will reference.
    obsolete: Vec<DataFile>,
    /// The table's format version when the files were written.
    format_version: u8,
}

/// A commit of the draft's files, ready to be sent.
struct Prepared {
    /// The number of operations that it covers.
    ready: usize,
    is_keyed: bool,
    remove_all: bool,
    departures: Vec<(MoveId, Source)>,
}

/// How an attempt ended.
enum Outcome {
    Committed,
    /// Nothing was committed, because all operations are waiting for the delete event of a key change.
    Waiting,
    Retry(String),
    /// The commit is pending.
    Unknown(String),
}

impl<L: Link> Target<L> {
    /// Commits the buffered operations, except those that are beyond a cut or wait for the other event of a key change.
    /// Returns whether this call created a snapshot.
    pub(super) fn commit(&mut self, services: &Services, assignment: &Assignment) -> Result<bool, Failure> {
        self.buffer.seal();
        let mut draft = Draft::default();
        let result = self.attempt_until_timeout(&mut draft, services, assignment);
        if let Some(table) = &self.table {
            draft.obsolete.extend(draft.data.iter().flat_map(Written::files).cloned());
            draft.obsolete.extend(draft.deletes.into_values().map(|(_, file)| file));
            table.delete_files(&draft.obsolete);
        }
        result
    }

    fn attempt_until_timeout(
        &mut self,
        draft: &mut Draft,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<bool, Failure> {
        if self.buffer.operations.len() >= LARGE_COMMIT && Arc::strong_count(&self.turns) > 1 {
            self.reload(services, assignment)?;
            self.prepare(draft, services, assignment)?;
        }
        let turns = Arc::clone(&self.turns);
        let _turn = turns.wait(services.context.cancelled());
        let (started, mut retries, mut has_committed) = (Instant::now(), 0, false);
        // A commit that was already pending gets one more request.
        let mut unknown = if self.pending.is_some() { MAX_UNKNOWN_OUTCOMES - 1 } else { 0 };
        loop {
            self.reload(services, assignment)?;
            let table = loaded(self.table.as_ref())?;
            let outcome = match Pending::settle(&mut self.pending, table, services, &self.ident) {
                Ok(resent) => {
                    if let Some(committed) = resent {
                        has_committed = true;
                        self.pacing.note_commit(&[]);
                        self.refresh(committed, services, assignment)?;
                    }
                    if self.eligible().is_empty() {
                        return Ok(has_committed);
                    }
                    self.attempt(draft, services, assignment)?
                }
                Err(CatalogError::Unknown(reason)) => Outcome::Unknown(reason),
                Err(CatalogError::Conflict(reason) | CatalogError::NotFound(reason)) => Outcome::Retry(reason),
                Err(error) => return Err(error.into()),
            };
            let reason = match outcome {
                Outcome::Committed => return Ok(true),
                Outcome::Waiting => return Ok(has_committed),
                Outcome::Retry(reason) => reason,
                Outcome::Unknown(reason) => {
                    unknown += 1;
                    if unknown >= MAX_UNKNOWN_OUTCOMES {
                        return Err(ConnectorError::retriable(reason).into());
                    }
                    reason
                }
            };
            let configured = loaded(self.table.as_ref())?.metadata().properties.get("commit.retry.num-retries");
            let min_retries = configured.and_then(|text| text.parse().ok()).unwrap_or(MIN_RETRIES).min(100);
            let is_late = started.elapsed() >= services.settings.keys.commit_timeout || services.context.cancelled();
            if is_late && retries >= min_retries {
                let message = format!("the commit failed {} times, last with: {reason}", retries + 1);
                return Err(ConnectorError::retriable(message).into());
            }
            tracing::debug!(table = %self.ident, reason, "retrying a commit");
            if retries > 0 {
                let random = f64::from(RandomState::new().hash_one(retries) as u32) / f64::from(u32::MAX);
                thread::sleep(CONFLICT_BACKOFF.delay_with_full_jitter(retries - 1, random));
            }
            retries += 1;
        }
    }

    /// Writes the files that the draft lacks. `None` if there is nothing to commit yet.
    fn prepare(
        &mut self,
        draft: &mut Draft,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<Option<Prepared>, Failure> {
        let is_keyed = self.assign_keys_to_appends()?;
        let (mut ready, found) = self.find_readable_rows(services)?;
        let mut plan = plan::plan(self.eligible(), ready, &found);
        while let Some(delete) = plan.first_unnoted.filter(|_| self.has_omitted_values) {
            ready = delete as usize;
            plan = plan::plan(self.eligible(), ready, &found);
        }
        drop(found);
        if ready == 0 && plan.departures.is_empty() {
            return Ok(None);
        }
        // Another task may have made its first commit since the truncate event was buffered.
        let truncates = self.buffer.operations[..ready].iter().filter(|operation| operation.kind == Kind::Truncate);
        let mut sources = truncates.filter_map(|operation| assignment.get(operation.slot));
        if !services.settings.keys.unordered_truncate
            && sources.any(|owned| self.offsets.has_other_than(&owned.partition))
        {
            let reason =
                "a truncate event has no order relative to the records that another topic partition has written";
            return Err(restart(reason.to_owned()).into());
        }
        if plan.has_unmatched {
            self.link.note_unmatched();
        }
        self.reject_unresolved(&plan.unresolved, services)?;
        let (remove_all, departures) = (plan.truncates, std::mem::take(&mut plan.departures));
        self.write_files(plan, is_keyed, draft, services)?;
        Ok(Some(Prepared { ready, is_keyed, remove_all, departures }))
    }

    fn attempt(&mut self, draft: &mut Draft, services: &Services, assignment: &Assignment) -> Result<Outcome, Failure> {
        let Some(Prepared { ready, is_keyed, remove_all, departures }) = self.prepare(draft, services, assignment)?
        else {
            return Ok(Outcome::Waiting);
        };
        // Flush the dead letter queue first, so that no offset is committed past a rejected record that is not yet
        // durable there.
        services.context.flush_reports()?;
        let files = draft.data.iter().flat_map(Written::files).chain(draft.deletes.values().map(|(_, file)| file));
        let mut change = Change {
            added: files.cloned().collect(),
            remove_all,
            ..self.offsets_change(ready, remove_all, assignment)?
        };
        L::complete(self, &mut change)?;

        if !departures.is_empty() {
            change.summary.insert(moves::SUMMARY_KEY.to_owned(), Note::format(&self.notes(&departures, draft)));
        }
        let table = loaded(self.table.as_ref())?;
        let time_ms = services.timeline.stamp(&table.metadata().snapshot_log);
        let staged = match table.stage(&self.branch, &change, time_ms) {
            Err(Error::Conflict(reason)) => return Ok(Outcome::Retry(reason)),
            staged => staged?,
        };
        let committed = match services.catalog.commit(&self.ident, &staged.commit.requirements, &staged.commit.updates)
        {
            Ok(committed) => committed,
            // This commit may still be applied later, so its files leave the draft. It and any other attempt require the
            // same branch head, so at most one of them succeeds.
            Err(CatalogError::Unknown(reason)) => {
                *draft = Draft { obsolete: std::mem::take(&mut draft.obsolete), ..Draft::default() };
                self.pending = Some(Pending { staged, files: change.added, since: Instant::now() });
                return Ok(Outcome::Unknown(reason));
            }
            Err(error) => {
                table.discard(staged);
                // `NotFound` is retried too: if the table was dropped, the next load reports that.
                let is_retried = matches!(error, CatalogError::Conflict(_) | CatalogError::NotFound(_));
                return if is_retried { Ok(Outcome::Retry(error.to_string())) } else { Err(error.into()) };
            }
        };
        services.timeline.note_rows(&committed.metadata.snapshot_log, change.snapshot_id);
        self.pacing.note_commit(&change.added);
        self.buffer.keep(ready..usize::MAX);
        let (data, deletes) = (std::mem::take(&mut draft.data), std::mem::take(&mut draft.deletes));
        for (number, (positions, file)) in &deletes {
            self.index.add_deletes(*number, file, positions);
        }
        if is_keyed
            && let Err(error) = self.index.add_written(data.iter().map(|written| (&written.file, &written.keys[..])))
        {
            tracing::warn!(table = %self.ident, %error, "could not extend the key index; the next commit rebuilds it");
        }
        self.refresh(committed, services, assignment)?;
        Ok(Outcome::Committed)
    }

    /// Returns whether the buffer has upserts or deletes. If so, assigns keys to the appended rows too, so that those
    /// operations can replace them.
    fn assign_keys_to_appends(&mut self) -> Result<bool, Failure> {
        let is_keyed = self.buffer.operations.iter().any(plan::is_keyed);
        for index in (0..self.buffer.operations.len()).filter(|_| is_keyed) {
            if self.buffer.operations[index].kind == Kind::Append {
                let row = self.buffer.row(index as u32, self.mapper.schema())?;
                self.buffer.operations[index].key = self.mapper.key_of_row(&row);
            }
        }
        Ok(is_keyed)
    }

    /// [`Self::find_rows`], without the lost data files if the mode can do without them.
    fn find_readable_rows(&mut self, services: &Services) -> Result<(usize, Found), Failure> {
        let outcome = self.find_rows(services);
        let is_permanent = matches!(&outcome, Err(Failure::Task(error)) if error.kind == ErrorKind::Fatal);
        if is_permanent && L::skip_lost_files(self)? { self.find_rows(services) } else { outcome }
    }

    /// Moves the operations that can be committed to the front. Returns their number, and the rows that they need.
    fn find_rows(&mut self, services: &Services) -> Result<(usize, Found), Failure> {
        let eligible = self.eligible().len();
        if !self.eligible().iter().any(plan::is_keyed) {
            return Ok((eligible, Found::default()));
        }
        let table = loaded(self.table.as_ref())?;
        let mut live = table.live_files(&self.branch)?;
        live.data.retain(|live| !self.link.skips_file(&live.file.path));
        self.index.retain(&live)?;
        let (mut found, departing) = (Found::default(), moves::departing(self.eligible()));
        let awaited = self.eligible().iter().filter_map(moves::awaited);
        let mut missing: HashSet<_> = awaited.filter(|id| !departing.contains(id)).collect();
        for snapshot in history(table.metadata(), &self.branch) {
            if missing.is_empty() && departing.is_empty() {
                break;
            }
            let mut notes: Vec<_> =
                snapshot.summary.get(moves::SUMMARY_KEY).into_iter().flat_map(|text| Note::parse(text)).collect();
            found.noted.extend(notes.iter().map(|note| note.id).filter(|id| departing.contains(id)));
            notes.retain(|note| missing.remove(&note.id));
            let files = if notes.is_empty() { Vec::new() } else { table.live_files_at(snapshot.snapshot_id)?.data };
            for live in files.iter().filter(|live| notes.iter().any(|note| note.is_in(&live.file.path))) {
                let file = self.index.number_until_retain(Arc::clone(&live.file));
                let notes = notes.iter().filter(|note| note.is_in(&live.file.path));
                found.moved.extend(notes.map(|note| (note.id, Location { file, position: note.position })));
            }
        }
        // The delete may still arrive as long as some task keeps committing. Otherwise the insert stops waiting after
        // the limit, and the plan rejects it.
        let limit = services.settings.wait_limit();
        let is_quiet = self.offsets_changed_at.elapsed() >= limit;
        let overdue = if is_quiet { moves::overdue(&self.buffer.operations, &missing, limit) } else { Vec::new() };
        let settled = found.moved.keys().copied().chain(overdue).collect();
        let ready = moves::order(&mut self.buffer.operations, settled).min(eligible);
        let keys = plan::keys_to_find(self.eligible(), ready);
        if keys.is_empty() {
            return Ok((ready, found));
        }

        let _alone = self.index.lacks_much(&live).then(|| services.large_reads.lock());
        let started = Instant::now();
        let progress = |done: u64, total: u64| {
            services.report_step("indexing", done as usize, total as usize);
            let limit = if services.context.cancelled() { Duration::from_secs(2) } else { MAX_INDEXING };
            if done > 0 && started.elapsed() >= limit {
                let left = total - done;
                return Err(ConnectorError::retriable(format!("its key index is being built; {left} rows are left")));
            }
            Ok(())
        };
        let mut lookup =
            Lookup { table, id_fields: self.mapper.id_fields(), hasher: self.mapper.hasher(), progress: &progress };
        found.live = self.index.find(&live, &keys, &mut lookup)?;
        Ok((ready, found))
    }

    fn notes(&self, departures: &[(MoveId, Source)], draft: &Draft) -> Vec<Note> {
        let note = |(id, source): &(MoveId, Source)| match *source {
            Source::Committed(row) => Some(Note::new(*id, &self.index.file(row.file).ok()?.path, row.position)),
            Source::Buffered(operation) => draft.data.iter().find_map(|written| {
                let (_, position) = written.departed.iter().find(|(index, _)| *index == operation)?;
                Some(Note::new(*id, &written.file.path, *position))
            }),
        };
        departures.iter().filter_map(note).collect()
    }

    fn reject_unresolved(&mut self, unresolved: &[u32], services: &Services) -> Result<(), Failure> {
        for &index in unresolved {
            let operation = &mut self.buffer.operations[index as usize];
            let Some(incomplete) = &operation.incomplete else { continue };
            let fields = self.mapper.schema().fields.iter().filter(|field| incomplete.columns.contains(&field.id));
            let (names, record) =
                (fields.map(|field| field.name.as_str()).collect::<Vec<_>>().join(", "), &incomplete.record);
            let error = ConnectorError::data(format!(
                "the record at offset {} of partition {}-{} omits the unchanged value of {names}, and the table has no \
                 previous version of that row; take a snapshot of the source table, set its REPLICA IDENTITY to FULL, \
                 or use Debezium's ReselectColumnsPostProcessor",
                record.offset,
                record.original_topic(),
                record.partition
            ));
            if L::AWAITS_ROWS {
                services.context.warn(&format!("table {}: {}", self.ident, error.message));
                self.incomplete_column.get_or_init(|| names);
            } else {
                services.context.report(record, error)?;
            }
            operation.kind = Kind::Rejected;
        }
        Ok(())
    }

    fn write_files(
        &self,
        mut plan: Plan,
        keeps_keys: bool,
        draft: &mut Draft,
        services: &Services,
    ) -> Result<(), Failure> {
        let (table, schema) = (loaded(self.table.as_ref())?, self.mapper.schema());
        let mut records = DefaultHasher::new();
        for run in self.buffer.operations.chunk_by(|a, b| (a.slot, a.offset + 1) == (b.slot, b.offset)) {
            (run[0].slot, run[0].offset, run.len()).hash(&mut records);
        }
        let wanted = (records.finish(), plan.rows);
        let version = table.metadata().format_version;
        let is_upgraded = std::mem::replace(&mut draft.format_version, version) != version;
        let done = AtomicUsize::new(0);
        let total = wanted.1.operations.len() + plan.deletes.values().map(|rows| rows.len() as usize).sum::<usize>();
        let progress = |rows| services.report_step("writing", done.fetch_add(rows, Ordering::Relaxed) + rows, total);
        if is_upgraded || draft.rows.as_ref() != Some(&wanted) {
            draft.rows = None;
            draft.obsolete.extend(std::mem::take(&mut draft.data).iter().flat_map(Written::files).cloned());
            let rows = &wanted.1;
            let _alone = (!rows.fills.is_empty()).then(|| services.large_reads.lock());
            let old_values = OldValues::read(rows, schema, table, &self.index, &services.settings.spill_directory())?;
            let (buffer, incomplete_column) = (&self.buffer, &self.incomplete_column);
            let (files, progress) = (Mutex::default(), &progress);
            let outcome =
                RowWriter { table, schema, buffer, rows, old_values, keeps_keys, incomplete_column, progress }
                    .write(&files);
            draft.data = files.into_inner();
            outcome?;
            draft.rows = Some(wanted);
        }
        let mut counts = BTreeMap::new();
        for (number, positions) in &mut plan.deletes {
            counts.insert(*number, positions.len() as usize);
            // A deletion vector replaces the file's earlier deletes, so it must include them.
            if let Some(earlier) = self.index.deleted(*number).filter(|_| table.metadata().is_version_3()) {
                *positions |= earlier;
            }
        }
        let changed = draft
            .deletes
            .extract_if(.., |number, (positions, _)| is_upgraded || plan.deletes.get(number) != Some(&*positions));
        draft.obsolete.extend(changed.map(|(_, (_, file))| file));
        let (missing, index) =
            (plan.deletes.into_iter().filter(|(it, _)| !draft.deletes.contains_key(it)), &self.index);
        let (written, outcome) = parallel::run(missing, parallel::REQUESTS, |(number, positions)| {
            let file = table.write_position_deletes(index.file(number)?, &positions)?;
            progress(counts.get(&number).copied().unwrap_or(0));
            Ok::<_, Failure>((number, (positions, file)))
        });
        draft.deletes.extend(written);
        outcome
    }

    /// The stored offsets, advanced past the first `ready` operations.
    fn offsets_change(&self, ready: usize, truncates: bool, assignment: &Assignment) -> Result<Change, Failure> {
        let mut offsets = self.offsets.clone();
        offsets.was_truncated |= truncates && self.link.topic().is_none();
        for run in self.buffer.operations[..ready].chunk_by(|a, b| a.slot == b.slot) {
            let (first, last) = (&run[0], &run[run.len() - 1]);
            let owned = assignment
                .get(first.slot)
                .ok_or_else(|| ConnectorError::fatal("a closed partition has buffered rows"))?;
            self.link.number(&mut offsets, last.offset, owned);
            offsets.advance(
                &owned.partition,
                owned.topic_id.as_deref(),
                first.offset,
                last.offset + 1,
                owned.max_timestamp,
            );
        }
        Ok(offsets.into_change(loaded(self.table.as_ref())?.metadata(), &self.offsets_key))
    }
}
