//! The writes that a step queues to persist the state of its group.

use std::sync::Arc;

use super::Inner;
use crate::group::journal::Journal;
use crate::group::machine::{GroupError, PersistToken};
use crate::runtime::{EncodedRecord, Write};

/// Writes the state of a classic group.
pub(super) struct PersistWrite {
    group: String,
    token: PersistToken,
    record: EncodedRecord,
}

impl PersistWrite {
    pub(super) fn new(group: String, token: PersistToken, record: EncodedRecord) -> Self {
        Self { group, token, record }
    }
}

impl Write<Inner> for PersistWrite {
    fn waits_for_others(&self) -> bool {
        false
    }

    fn size(&self) -> usize {
        self.record.len()
    }

    fn records(&mut self, _inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        vec![self.record.clone()]
    }

    fn done(self: Box<Self>, inner: &Arc<Inner>, result: Result<(), GroupError>) {
        inner.step(&self.group, |entry, now| ((), entry.group.persisted(self.token, result, now)));
    }
}

/// Writes the changes in a group's [`Journal`].
pub(super) struct JournalWrite {
    group: String,
    /// The journal as it was when the write began.
    taken: Option<Journal>,
    encoded: Result<(), GroupError>,
}

impl JournalWrite {
    pub(super) fn new(group: String) -> Self {
        Self { group, taken: None, encoded: Ok(()) }
    }
}

impl Write<Inner> for JournalWrite {
    fn waits_for_others(&self) -> bool {
        true
    }

    /// The targets of a large group may not fit in one batch. The order of `RecordKey` makes a split safe.
    fn may_be_split(&self) -> bool {
        true
    }

    fn records(&mut self, inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        let records = inner
            .with_entry(&self.group, |entry, _now| self.taken.insert(entry.journal.begin_write()).encode(&entry.group));
        records.unwrap_or(Ok(Vec::new())).unwrap_or_else(|error| {
            self.encoded = Err(error);
            Vec::new()
        })
    }

    fn done(self: Box<Self>, inner: &Arc<Inner>, result: Result<(), GroupError>) {
        let Self { group, taken, encoded } = *self;
        let result = result.and(encoded);
        if taken.is_none() && result.is_ok() {
            // The group was deleted while this write was queued.
            return;
        }
        inner.with_entry(&group, |entry, _now| entry.journal.finish_write(taken, result));
    }
}
