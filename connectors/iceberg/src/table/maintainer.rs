//! Maintains a task's tables on a second thread, in the order in which they asked, so that every table gets its turn.

use super::{Services, now_ms, target::Target};
use levada_iceberg::{
    Error, Maintenance, Table,
    catalog::{CatalogError, TableIdent},
};
use parking_lot::{Condvar, Mutex};
use std::{
    collections::{BTreeMap, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The maximum input of one compaction, apart from a larger file that is mostly deleted.
const MAX_REWRITE_BYTES: u64 = 64 << 20;
/// How often a table is searched for orphan files.
const ORPHAN_INTERVAL: Duration = Duration::from_secs(24 * 3600);

struct Job {
    ident: TableIdent,
    branch: String,
    uuid: String,
    /// The table as of its last commit, unless the task keeps no metadata.
    table: Option<Table>,
    turn: Arc<Mutex<()>>,
}

#[derive(Default)]
struct State {
    /// At most one job for each table.
    queue: VecDeque<Job>,
    is_running: bool,
    failures: BTreeMap<TableIdent, String>,
    searched_at: BTreeMap<TableIdent, Instant>,
}

struct Shared {
    services: Arc<Services>,
    state: Mutex<State>,
    idle: Condvar,
    is_stopped: AtomicBool,
}

/// The queue of one task. Its thread exists only while there is work.
pub(crate) struct Maintainer {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Maintainer {
    pub(crate) fn new(services: Arc<Services>) -> Self {
        let shared = Shared { services, state: Mutex::default(), idle: Condvar::new(), is_stopped: false.into() };
        Self { shared: Arc::new(shared), thread: None }
    }

    /// Queues one step for a table. A table that is already queued keeps its place.
    pub(super) fn request(&mut self, target: &Target) {
        let keys = &self.shared.services.settings.keys;
        // A rewrite would read and write the rows of a reload with the schema that readers still have.
        if (!keys.rewrite && !keys.expire) || target.is_reloading() {
            return;
        }
        let job = Job {
            ident: target.ident.clone(),
            branch: target.branch.clone(),
            uuid: target.uuid.clone(),
            table: target.table.clone(),
            turn: target.turns.lock(),
        };
        let mut state = self.shared.state.lock();
        match state.queue.iter().position(|queued| queued.ident == job.ident) {
            Some(index) => state.queue[index] = job,
            None => state.queue.push_back(job),
        }
        if !state.is_running {
            let shared = Arc::clone(&self.shared);
            // If no thread can be started, the next request tries again.
            self.thread = thread::Builder::new().name("iceberg-maintain".to_owned()).spawn(move || shared.work()).ok();
            state.is_running = self.thread.is_some();
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.shared.state.lock().is_running
    }

    /// Waits until the queue is empty, for at most `limit`.
    pub(crate) fn wait(&self, limit: Duration) {
        self.shared.idle.wait_while_for(&mut self.shared.state.lock(), |state| state.is_running, limit);
    }

    /// The error of each table whose last step failed.
    pub(crate) fn failures(&self) -> Vec<String> {
        self.shared.state.lock().failures.values().cloned().collect()
    }
}

impl Drop for Maintainer {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn is_cancelled(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed) || self.services.context.cancelled()
    }

    fn work(&self) {
        let mut was_waiting = false;
        while let Some(job) = self.next_job() {
            let ident = job.ident.clone();
            // A failure loses no data, so it is only reported.
            let failure = match catch_unwind(AssertUnwindSafe(|| self.maintain(job, was_waiting))) {
                // A table that is gone was renamed, or else its next commit reports that.
                Ok(Ok(()) | Err(Error::Cancelled | Error::Catalog(CatalogError::NotFound(_)))) => None,
                Ok(Err(error)) => Some(format!("table {ident}: {error}")),
                Err(_) => Some(format!("table {ident}: an internal error occurred; see the log")),
            };
            if let Some(error) = failure {
                tracing::warn!(connector = self.services.context.connector(), error, "table maintenance failed");
                self.state.lock().failures.insert(ident, error);
            } else {
                self.state.lock().failures.remove(&ident);
            }
            was_waiting = true;
        }
    }

    fn next_job(&self) -> Option<Job> {
        let mut state = self.state.lock();
        let job = state.queue.pop_front().filter(|_| !self.is_cancelled());
        if job.is_none() {
            state.is_running = false;
            self.idle.notify_all();
        }
        job
    }

    fn maintain(&self, job: Job, was_waiting: bool) -> Result<(), Error> {
        let (catalog, settings) = (&*self.services.catalog, &self.services.settings);
        let mut table = match job.table {
            Some(table) if !was_waiting => table,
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
        let remove_orphans = settings.keys.expire && searched_at.is_none_or(|at| at.elapsed() >= ORPHAN_INTERVAL);
        if remove_orphans {
            self.state.lock().searched_at.insert(job.ident.clone(), Instant::now());
        }
        let options = Maintenance {
            branch: &job.branch,
            now_ms: now_ms(),
            // The summary gets no offsets, because a concurrent commit could make them stale. They are read from the
            // parent snapshot instead.
            summary: BTreeMap::new(),
            rewrite: settings.keys.rewrite,
            expire: settings.keys.expire,
            remove_orphans,
            turn: Some(&job.turn),
            max_rewrite_bytes: MAX_REWRITE_BYTES,
            cancelled: &|| self.is_cancelled(),
        };
        table.maintain(catalog, &job.ident, &options).map(drop)
    }
}
