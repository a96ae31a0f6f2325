//! Lets the tasks of one process commit to a table in turn.
//!
//! This is not needed for correctness. It prevents starvation: an attempt that takes longer than the interval between
//! other tasks' commits would always conflict.

use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

static TABLES: Mutex<BTreeMap<String, Weak<Turns>>> = Mutex::new(BTreeMap::new());

/// The queue of one table.
#[derive(Debug, Default)]
pub(super) struct Turns(Arc<Mutex<()>>);

impl Turns {
    pub(super) fn of(table_uuid: &str) -> Arc<Self> {
        let mut tables = TABLES.lock();
        if let Some(turns) = tables.get(table_uuid).and_then(Weak::upgrade) {
            return turns;
        }
        tables.retain(|_, turns| turns.strong_count() > 0);
        let turns = Arc::default();
        tables.insert(table_uuid.to_owned(), Arc::downgrade(&turns));
        turns
    }

    /// The lock alone, for maintenance, which does not count as another task.
    pub(super) fn lock(&self) -> Arc<Mutex<()>> {
        Arc::clone(&self.0)
    }

    /// Waits for this task's turn. Returns `None` on a timeout, so that a hung task does not block the others
    /// (invariant 10).
    pub(super) fn wait(&self, is_stopping: bool) -> Option<MutexGuard<'_, ()>> {
        self.0.try_lock_for(Duration::from_secs(if is_stopping { 2 } else { 60 }))
    }
}
