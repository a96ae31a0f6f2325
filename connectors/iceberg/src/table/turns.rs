//! Lets the tasks of one process commit to a table in turn.
//!
//! Commits are correct without this. But when an attempt takes longer than the pause between the other tasks' commits, it
//! would lose every race.

use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

static TABLES: Mutex<BTreeMap<String, Weak<Turns>>> = Mutex::new(BTreeMap::new());

/// The queue of one table.
#[derive(Debug, Default)]
pub(super) struct Turns(Mutex<()>);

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

    /// `None` if the wait was too long, so that a task that hangs does not stop the others (invariant 10).
    pub(super) fn wait(&self, is_stopping: bool) -> Option<MutexGuard<'_, ()>> {
        self.0.try_lock_for(Duration::from_secs(if is_stopping { 2 } else { 60 }))
    }
}
