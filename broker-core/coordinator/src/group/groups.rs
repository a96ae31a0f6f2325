//! The groups of one partition of `__consumer_offsets` in memory.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;

use super::entry::Entry;
use levada_broker_log::TransactionGuards;

/// Groups in which each producer has offsets of its open transaction.
pub(super) type OpenTransactions = HashMap<i64, BTreeSet<String>>;

#[derive(Default)]
pub(super) struct Groups {
    pub by_id: Mutex<HashMap<String, Arc<Mutex<Entry>>>>,
    pub transactions: Mutex<OpenTransactions>,
    /// Guards of the producers whose transactions are being verified.
    pub guards: TransactionGuards,
}

impl Groups {
    pub(super) fn find(&self, group: &str) -> Option<Arc<Mutex<Entry>>> {
        self.by_id.lock().get(group).cloned()
    }

    /// A snapshot of all groups.
    pub(super) fn entries(&self) -> Vec<Arc<Mutex<Entry>>> {
        self.by_id.lock().values().cloned().collect()
    }
}
