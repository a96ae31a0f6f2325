//! Maintains a task's tables on a few threads, in the order in which they asked, so that every table gets its turn.

use super::{
    Services, now_ms,
    policy::{Defaults, Policy, expires},
    target::{Link, Target},
};
use crate::{
    deleted_rows::{Sweep, Swept},
    erasure::FailedErasure,
    kinds::DATA_FILE_MISSING,
};
use levada_connector_api::{Diagnostic, extension::Extension};
use levada_iceberg::{
    Erasure, Error, Maintenance, Table,
    catalog::{CatalogError, TableIdent},
    storage::StorageError,
};
use levada_table_format::calls::ReadSettledTime;
use levada_table_sync::resync_remedy;
use parking_lot::{Condvar, Mutex};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The tables that are maintained at a time. Most steps only wait for the store.
const MAX_THREADS: usize = 8;
/// The maximum input of one compaction, apart from a larger file that is mostly deleted.
const MAX_REWRITE_BYTES: u64 = 64 << 20;
/// How often a table is searched for orphan files.
const ORPHAN_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// A failed erasure is tried again after this time at the latest.
const ERASURE_RETRY: Duration = Duration::from_secs(60);

#[derive(Clone)]
struct Job {
    ident: TableIdent,
    branch: String,
    uuid: String,
    /// The topic of a history.
    topic: Option<Arc<str>>,
    defaults: Defaults,
    /// Only a preset paces its steps. Otherwise a step that keeps failing would be repeated without a pause.
    has_timers: bool,
    /// The table as of its last commit, unless the task keeps no metadata.
    table: Option<Table>,
    /// Whether the job has waited, so that `table` may be out of date.
    is_stale: bool,
    turn: Arc<Mutex<()>>,
    /// Whether a refill is going to replace the files, so that only an erasure rewrites them.
    is_refilling: bool,
    /// Whether deleted rows are erased after the step.
    erases: bool,
}

#[derive(Default)]
struct State {
    /// At most one job for each table.
    queue: VecDeque<Job>,
    /// The tables that have a step in progress.
    running: BTreeSet<TableIdent>,
    threads: usize,
    /// When each table of a preset has work again without a commit, until the task takes note of that.
    next_steps_ms: BTreeMap<TableIdent, i64>,
    failures: BTreeMap<TableIdent, String>,
    /// The report of each table that lacks a data file.
    unreadable: BTreeMap<TableIdent, Diagnostic>,
    searched_at: BTreeMap<TableIdent, Instant>,
    /// When the last erasure of each table was queued.
    erased_at: BTreeMap<TableIdent, Instant>,
    /// The errors of erasures, which the success of an ordinary step does not clear.
    failed_erasures: BTreeMap<TableIdent, FailedErasure>,
    /// The error of each table whose last erasure could not search for orphan files.
    unlisted: BTreeMap<TableIdent, String>,
    /// What the last search for deleted rows has found in each history.
    swept: BTreeMap<TableIdent, Swept>,
    /// The files of each table that could not be deleted.
    undeleted: BTreeMap<TableIdent, Arc<Mutex<Vec<String>>>>,
}

impl State {
    /// One missing permission concerns every table, and a note for each would bury all other reports.
    fn unlisted_note(&self) -> Option<Diagnostic> {
        let (table, error) = self.unlisted.first_key_value()?;
        let others = if self.unlisted.len() > 1 { " and others" } else { "" };
        let text = format!("table {table}{others}: erasure may miss what a crash has left behind, because {error}");
        Some(Diagnostic::note(text))
    }

    /// A table that is already queued keeps its place.
    fn push(&mut self, job: Job) {
        match self.queue.iter_mut().find(|queued| queued.ident == job.ident) {
            Some(queued) => *queued = Job { erases: job.erases || queued.erases, ..job },
            None => self.queue.push_back(job),
        }
    }

    fn is_erasure_due(&self, table: &TableIdent, limit: Duration, now: Instant) -> bool {
        let mut interval = limit / 3;
        if self.failed_erasures.contains_key(table) {
            interval = interval.min(ERASURE_RETRY);
        }
        self.erased_at.get(table).is_none_or(|at| now.saturating_duration_since(*at) >= interval)
    }

    fn note_outcome(&mut self, table: TableIdent, erases: bool, failure: Option<String>) {
        self.failures.remove(&table);

        if erases {
            let earlier = self.failed_erasures.remove(&table);
            let failed = failure.map(|error| FailedErasure::after(earlier, error, Instant::now()));
            self.failed_erasures.extend(failed.map(|failed| (table, failed)));
        } else {
            self.failures.extend(failure.map(|error| (table, error)));
        }
    }
}

struct Shared {
    services: Arc<Services>,
    state: Mutex<State>,
    idle: Condvar,
    large_merges: Mutex<()>,
    is_stopped: AtomicBool,
}

/// The queue of one task. Its threads exist only while there is work.
pub(crate) struct Maintainer {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

impl Maintainer {
    pub(crate) fn new(services: Arc<Services>) -> Self {
        let (state, idle, large_merges, is_stopped) = Default::default();
        let shared = Shared { services, state, idle, large_merges, is_stopped };
        Self { shared: Arc::new(shared), threads: Vec::new() }
    }

    /// Queues one step for a table.
    pub(super) fn request(&mut self, target: &Target<impl Link>) {
        self.enqueue(target, false);
    }

    /// Queues an erasure three times within `limit`. One rewrites a deleted row's file, the next expires the snapshots
    /// that have the old file, and the last third is left for the work itself.
    pub(super) fn erase_within(&mut self, target: &Target<impl Link>, limit: Duration) {
        let limit = limit / self.shared.erasure_speed();
        let state = self.shared.state.lock();
        // A refill has used up to a third of the time of its deletes.
        let has_new_rows = target.published_at > state.erased_at.get(&target.ident).copied();
        let is_due = has_new_rows || state.is_erasure_due(&target.ident, limit, Instant::now());
        drop(state);

        if is_due {
            self.enqueue(target, true);
        }
    }

    fn enqueue<L: Link>(&mut self, target: &Target<L>, erases: bool) {
        let settings = &self.shared.services.settings;

        // Staged rows are never rewritten, because a rewrite uses the published schema. During a refill, a step only erases
        // published rows and frees space. A mirror's resynchronization branch would keep those files anyway.
        let waits = target.is_staging() && (L::KEEPS_STAGED_SNAPSHOTS || !settings.deletes_files());
        if (!settings.keys.rewrite && !settings.keys.expire) || waits || target.is_renaming {
            return;
        }

        let mut state = self.shared.state.lock();
        let is_stale = state.threads == MAX_THREADS || state.running.contains(&target.ident);
        let job = Job {
            ident: target.ident.clone(),
            branch: target.published_branch.clone(),
            uuid: target.uuid.clone(),
            topic: target.link.topic().filter(|_| L::IS_KNOWN_BY_TOPIC).map(Arc::from),
            defaults: L::MAINTENANCE,
            has_timers: target.link.topic().is_some(),
            table: target.table.clone(),
            is_stale,
            turn: target.turns.lock(),
            is_refilling: target.is_staging(),
            erases,
        };
        if erases {
            state.erased_at.insert(job.ident.clone(), Instant::now());
        }
        state.push(job);

        if !is_stale {
            let shared = Arc::clone(&self.shared);
            self.threads.retain(|thread| !thread.is_finished());
            // If no thread can be started, the next request tries again.
            if let Ok(thread) = thread::Builder::new().name("iceberg-maintain".to_owned()).spawn(move || shared.work())
            {
                self.threads.push(thread);
                state.threads += 1;
            }
        }

        // In tests, the order of all commits must not depend on the threads' timing.
        if cfg!(test) {
            self.shared.idle.wait_while(&mut state, |state| state.threads > 0);
        }
    }

    /// When the last step has found that the table needs another, if that is not known to the caller yet.
    pub(super) fn take_next_step_ms(&self, table: &TableIdent) -> Option<i64> {
        self.shared.state.lock().next_steps_ms.remove(table)
    }

    /// Drops the waiting steps and all state of tables that the task no longer has under these names.
    pub(crate) fn forget(&self, tables: &BTreeSet<TableIdent>) {
        let mut state = self.shared.state.lock();
        state.queue.retain(|job| !tables.contains(&job.ident));

        for table in tables {
            state.failures.remove(table);
            state.unreadable.remove(table);
            state.failed_erasures.remove(table);
            state.unlisted.remove(table);
            state.swept.remove(table);
            state.next_steps_ms.remove(table);
            state.searched_at.remove(table);
            state.erased_at.remove(table);
            state.undeleted.remove(table);
        }
    }

    /// Whether a step of the table is in progress.
    pub(crate) fn is_running(&self, table: &TableIdent) -> bool {
        self.shared.state.lock().running.contains(table)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.shared.state.lock().threads == 0
    }

    /// Waits until the queue is empty, for at most `limit`.
    pub(crate) fn wait(&self, limit: Duration) {
        self.shared.idle.wait_while_for(&mut self.shared.state.lock(), |state| state.threads > 0, limit);
    }

    /// The error of each table whose last step failed.
    pub(crate) fn failures(&self) -> Vec<String> {
        self.shared.state.lock().failures.values().cloned().collect()
    }

    /// The report of each table that lacks a data file.
    pub(crate) fn unreadable(&self) -> Vec<Diagnostic> {
        self.shared.state.lock().unreadable.values().cloned().collect()
    }

    /// The report of each table whose last erasure failed, or was incomplete.
    pub(crate) fn failed_erasures(&self) -> Vec<Diagnostic> {
        let Some(limit) = self.shared.services.settings.erasure_limit() else { return Vec::new() };
        let state = self.shared.state.lock();

        let failed = state.failed_erasures.values().map(|failed| failed.report(limit, Instant::now()));
        let unerased = state.swept.values().filter_map(|swept| swept.report.clone());
        failed.chain(state.unlisted_note()).chain(unerased).collect()
    }
}

impl Drop for Maintainer {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn is_cancelled(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed) || self.services.context.cancelled()
    }

    /// A history keeps a deleted row for a third of the period, so that its readers see the delete. Its erasures make up
    /// for that by following each other twice as fast.
    fn erasure_speed(&self) -> u32 {
        if self.services.settings.keys.erases_changes() { 2 } else { 1 }
    }

    fn work(&self) {
        while let Some(job) = self.next_job() {
            let ident = job.ident.clone();
            let Job { erases, has_timers, .. } = job;
            // A failure loses no data, so it is only reported.
            let failure = match catch_unwind(AssertUnwindSafe(|| self.maintain_and_check(job))) {
                // A table that is gone was renamed, or else its next commit reports that.
                Ok(Ok(()) | Err(Error::Cancelled | Error::Catalog(CatalogError::NotFound(_)))) => None,
                Ok(Err(error)) => Some(format!("table {ident}: {error}")),
                Err(_) => Some(format!("table {ident}: an internal error occurred; see the log")),
            };
            if let Some(error) = &failure {
                tracing::warn!(connector = self.services.context.connector(), error, "table maintenance failed");
            }

            let mut state = self.state.lock();
            if failure.is_some() && has_timers {
                state.next_steps_ms.insert(ident.clone(), now_ms());
            }
            state.running.remove(&ident);
            state.note_outcome(ident, erases, failure);
        }
    }

    fn next_job(&self) -> Option<Job> {
        let mut state = self.state.lock();
        // The thread that is busy with a table takes its next job afterwards.
        let free = state.queue.iter().position(|job| !state.running.contains(&job.ident));
        let Some(job) = free.filter(|_| !self.is_cancelled()).and_then(|index| state.queue.remove(index)) else {
            state.threads -= 1;
            self.idle.notify_all();
            return None;
        };

        state.running.insert(job.ident.clone());
        Some(job)
    }

    fn maintain_and_check(&self, job: Job) -> Result<(), Error> {
        let ident = job.ident.clone();
        let branch = job.branch.clone();
        let topic = job.topic.clone();
        let outcome = self.maintain(job);

        let was_unreadable = self.state.lock().unreadable.contains_key(&ident);
        if was_unreadable || matches!(outcome, Err(Error::Storage(StorageError::NotFound { .. }))) {
            match self.report_missing_file(&ident, &branch, topic.as_deref())? {
                Some(report) => self.state.lock().unreadable.insert(ident, report),
                None => self.state.lock().unreadable.remove(&ident),
            };
        }
        outcome
    }

    /// Loads the table again, because another engine may have compacted the version that a step has used.
    fn report_missing_file(
        &self,
        ident: &TableIdent,
        branch: &str,
        topic: Option<&str>,
    ) -> Result<Option<Diagnostic>, Error> {
        let loaded = self.services.catalog.load_table(ident)?;
        let table = Table::new(loaded.metadata, loaded.storage, self.services.settings.write_properties.clone())?;
        let Some(file) = table.missing_files(branch)?.pop() else { return Ok(None) };

        let text = format!("table {ident} cannot be read, because {} does not exist; put it back", file.path);
        let report = Diagnostic::degraded(text).with_kind(DATA_FILE_MISSING);
        Ok(Some(match topic {
            Some(topic) => {
                report.with_topic(topic).with_remedy(resync_remedy("To continue without it, run", None, topic, None))
            }
            None => report.with_table(ident.to_string()),
        }))
    }

    fn maintain(&self, mut job: Job) -> Result<(), Error> {
        let (catalog, settings) = (&*self.services.catalog, &self.services.settings);
        let settled_ms = if job.erases { self.settled_ms(&job) } else { None };

        let mut table = match job.table.take() {
            // A preset's steps and erasures may follow other steps, which have deleted the last commit's files.
            Some(table) if !job.is_stale && !job.has_timers => table,
            known => {
                let loaded = catalog.load_table(&job.ident)?;
                // If the table was replaced, the next commit reports that.
                if loaded.metadata.table_uuid != job.uuid {
                    return Ok(());
                }
                match known {
                    Some(mut table) => table.refresh(loaded.metadata, loaded.storage).map(|()| table)?,
                    None => Table::new(loaded.metadata, loaded.storage, settings.write_properties.clone())?,
                }
            }
        };
        let searched_at = self.state.lock().searched_at.get(&job.ident).copied();
        // An erasure ends with its own search, whose failure must not keep it from the rest.
        let remove_orphans =
            settings.deletes_files() && !job.erases && searched_at.is_none_or(|at| at.elapsed() >= ORPHAN_INTERVAL);
        if remove_orphans || job.erases {
            self.state.lock().searched_at.insert(job.ident.clone(), Instant::now());
        }
        let undeleted = Arc::clone(self.state.lock().undeleted.entry(job.ident.clone()).or_default());
        let began_ms = now_ms();
        let timeline = &self.services.timeline;
        let age_ms = |at_ms: Option<i64>| at_ms.map(|at_ms| began_ms.saturating_sub(at_ms));
        let Policy { grace_ms, max_snapshots, deleted_share } =
            Policy::of(&table.metadata().properties, job.defaults, settings)
                .keeping_moment(age_ms(timeline.moment_ms()))
                .keeping_served(age_ms(timeline.served_since_ms(job.topic.as_deref())));
        let options = Maintenance {
            branch: &job.branch,
            now_ms: began_ms,
            // The summary gets no offsets, because a concurrent commit could make them stale. They are read from the
            // parent snapshot instead.
            summary: BTreeMap::new(),
            rewrite: settings.keys.rewrite && !job.is_refilling,
            deleted_share,
            expire: expires(table.metadata(), settings),
            leaves_files: !settings.deletes_files(),
            max_snapshots,
            grace_ms,
            remove_orphans,
            erasure: None,
            must_delete: settings.erasure_limit().is_some(),
            undeleted: Some(&undeleted),
            turn: Some(&job.turn),
            large_merges: Some(&self.large_merges),
            max_rewrite_bytes: MAX_REWRITE_BYTES,
            cancelled: &|| self.is_cancelled(),
        };
        let done = table.maintain(catalog, &job.ident, &options)?;

        if let Some(limit_ms) = settings.keys.erase_within_ms.filter(|_| job.erases) {
            // What earlier sweeps have deleted is erased even if this one fails.
            let swept = self.sweep(&mut table, &job, &options, settled_ms, limit_ms);
            self.erase(&mut table, &job.ident, options.clone(), limit_ms / i64::from(self.erasure_speed()))?;
            swept?;
        }

        // An idle table's moment moves past a rewrite, whose parent is going to expire.
        self.services.timeline.note(&table.metadata().snapshot_log);

        if done.is_partial {
            self.state.lock().push(Job { is_stale: true, erases: false, ..job.clone() });
        } else if job.has_timers
            && let Some(at_ms) = table.next_step_ms(&options)?
        {
            self.state.lock().next_steps_ms.insert(job.ident.clone(), at_ms);
        }
        Ok(())
    }

    /// See [`Sweep::settled_ms`].
    fn settled_ms(&self, job: &Job) -> Option<i64> {
        if !self.services.settings.keys.erases_changes() {
            return None;
        }

        let request = ReadSettledTime { topic: job.topic.as_deref()?.to_owned() };
        request.call(|name, request| self.services.context.extension(name, request)).ok()??
    }

    /// Deletes the changes of deleted rows, if the table is a history.
    fn sweep(
        &self,
        table: &mut Table,
        job: &Job,
        options: &Maintenance<'_>,
        settled_ms: Option<i64>,
        limit_ms: i64,
    ) -> Result<(), Error> {
        let settings = &self.services.settings;
        if !settings.keys.erases_changes() {
            return Ok(());
        }

        let catalog = &*self.services.catalog;
        let due_ms = now_ms().saturating_sub(limit_ms / 3);
        let sweep = Sweep { catalog, ident: &job.ident, added: &settings.added, options, due_ms, settled_ms };

        let earlier = self.state.lock().swept.get(&job.ident).cloned().unwrap_or_default();
        let swept = sweep.run(table, &earlier)?;
        self.state.lock().swept.insert(job.ident.clone(), swept);
        Ok(())
    }

    fn erase(
        &self,
        table: &mut Table,
        ident: &TableIdent,
        mut options: Maintenance<'_>,
        limit_ms: i64,
    ) -> Result<(), Error> {
        options.rewrite = true;
        options.remove_orphans = false;
        options.erasure = Some(Erasure {
            last_sequence_number: table.metadata().last_sequence_number,
            // Running queries have this long to finish.
            superseded_before_ms: options.now_ms.saturating_sub(limit_ms / 6),
        });

        // New files and snapshots are beyond these two bounds, so the work ends.
        loop {
            options.now_ms = now_ms();
            let done = table.maintain(&*self.services.catalog, ident, &options)?;
            if done.rewritten_data_files == 0 && done.expired_snapshots == 0 {
                break;
            }
        }

        // The files that a crash has left behind have the values too.
        let search = Maintenance { rewrite: false, expire: false, remove_orphans: true, ..options };
        match table.maintain(&*self.services.catalog, ident, &search) {
            Err(error @ Error::Unlisted(_)) => {
                self.state.lock().unlisted.insert(ident.clone(), error.to_string());
                Ok(())
            }
            outcome => {
                self.state.lock().unlisted.remove(ident);
                outcome.map(drop)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_that_cannot_be_listed_share_one_note() {
        let mut state = State::default();
        assert!(state.unlisted_note().is_none());

        state.unlisted.extend(["db.a", "db.b"].map(|name| (TableIdent::parse(name).unwrap(), "denied".to_owned())));
        assert!(state.unlisted_note().unwrap().message.starts_with("table db.a and others: "));
    }

    #[test]
    fn a_failed_erasure_stays_due_until_one_succeeds() {
        let table = TableIdent::parse("db.t").unwrap();
        let start = Instant::now();
        let is_due = |state: &State| state.is_erasure_due(&table, ERASURE_RETRY * 1000, start + ERASURE_RETRY);
        let mut state = State::default();
        state.erased_at.insert(table.clone(), start);

        state.note_outcome(table.clone(), true, Some("the store is down".to_owned()));
        state.note_outcome(table.clone(), false, None);
        assert!(is_due(&state));

        state.note_outcome(table.clone(), true, None);
        assert!(!is_due(&state));
    }
}
