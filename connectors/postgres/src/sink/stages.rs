//! Tracks the temporary staging tables of a session.

use std::collections::{HashMap, HashSet};

/// Staging tables of a session.
#[derive(Debug, Default)]
pub(super) struct Stages {
    /// Their names, by table version, columns, and which columns hold instants.
    pub known: HashMap<(String, Vec<usize>, Vec<bool>), String>,
    /// The tables that the current transaction has created.
    pub fresh: HashSet<String>,
    /// The tables that hold rows of the current transaction.
    pub used: HashSet<String>,
    pub count: usize,
}

impl Stages {
    /// Called after a transaction. The server has emptied the tables, and a rollback has dropped those that it created.
    pub(super) fn ended(&mut self, committed: bool) {
        self.used.clear();
        if !committed {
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
