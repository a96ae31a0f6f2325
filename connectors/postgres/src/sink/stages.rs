//! Tracks the temporary staging tables of a session.

use std::collections::{HashMap, HashSet};

/// The maximum number of staging tables. At this number all are dropped (invariant 9).
const MAX_STAGES: usize = 128;

/// Staging tables of a session.
#[derive(Debug, Default)]
pub(super) struct Stages {
    /// Their names, by table version, columns, and which columns hold instants.
    pub known: HashMap<(String, Vec<usize>, Vec<bool>), String>,
    /// The tables that the current transaction has created.
    pub fresh: HashSet<String>,
    /// The tables that hold rows of the current transaction.
    pub used: HashSet<String>,
    /// The number of tables that the session has created. A forgotten one still exists.
    pub count: usize,
    /// That number when all were last dropped, and when that was last committed.
    dropped: usize,
    committed_dropped: usize,
}

impl Stages {
    /// Whether all tables have to be dropped before another one is created.
    pub(super) fn is_full(&self) -> bool {
        self.count - self.dropped >= MAX_STAGES
    }

    /// Notes that the current transaction has dropped all tables.
    pub(super) fn dropped_all(&mut self) {
        self.forget();
        self.dropped = self.count;
    }

    /// Called after a transaction. The server has emptied the tables, and a rollback has dropped those that it created.
    pub(super) fn ended(&mut self, committed: bool) {
        self.used.clear();
        if committed {
            self.committed_dropped = self.dropped;
        } else {
            self.dropped = self.committed_dropped;
            self.known.retain(|_, name| !self.fresh.contains(name));
        }
        self.fresh.clear();
    }

    /// Forces new staging tables, because column types may have changed or a pooler may have dropped the tables.
    pub(super) fn forget(&mut self) {
        self.used.clear();
        self.fresh.clear();
        self.known.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forgotten_tables_count_until_their_drop_is_committed() {
        let mut stages = Stages { count: MAX_STAGES, ..Stages::default() };
        stages.forget();
        for is_committed in [false, true] {
            assert!(stages.is_full());
            stages.dropped_all();
            stages.ended(is_committed);
        }
        stages.ended(false);
        assert!(!stages.is_full());
    }
}
