//! Counts a transaction's events by table.

/// The event count of a transaction. It is part of the offset while the transaction is open.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TransactionCount {
    /// The transaction id.
    pub xid: u32,
    /// Events so far.
    pub total: i64,
    /// Events so far by table, in order of the first.
    pub collections: Vec<(String, i64)>,
}

impl TransactionCount {
    /// A transaction without events.
    pub(crate) fn new(xid: u32) -> Self {
        Self { xid, ..Self::default() }
    }

    /// Counts an event. Returns its index in the transaction, and among the events of its table.
    pub(crate) fn count(&mut self, collection: &str) -> (i64, i64) {
        self.total += 1;
        match self.collections.iter_mut().find(|(name, _)| name == collection) {
            Some((_, count)) => {
                *count += 1;
                (self.total, *count)
            }
            None => {
                self.collections.push((collection.to_owned(), 1));
                (self.total, 1)
            }
        }
    }
}
