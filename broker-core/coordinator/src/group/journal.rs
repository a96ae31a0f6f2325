//! Writes the changes of consumer groups to `__consumer_offsets`.
//!
//! A step changes the group in memory and notes the keys of the changed records. One write at a time takes all noted keys with their newest
//! values. An answer waits until everything noted before it is durable, so no member acts on a state that a crash could undo. A write that
//! fails leaves its keys for the next one; to a member that is the same as a lost answer.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_wire::EncodeError;
use tokio::sync::oneshot;

use super::any_group::AnyGroup;
use super::consumer::RecordKey;
use super::entry::Entry;
use super::inner::Inner;
use super::machine::GroupError;
use super::records::encode_group;
use crate::runtime::{EncodedRecord, Write, enqueue};

type Outcome = Result<(), GroupError>;

/// The changes of one group that are not durable yet.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// Keys for the next write.
    pub unwritten: BTreeSet<RecordKey>,
    /// Requests that wait for the next write.
    waiting: Vec<oneshot::Sender<Outcome>>,
    is_queued: bool,
    is_writing: bool,
}

impl Journal {
    /// Whether the log has every change.
    pub(crate) fn is_clean(&self) -> bool {
        self.unwritten.is_empty() && !self.is_writing
    }
}

/// The changes that an answer rests on.
pub(super) struct Written(Option<oneshot::Receiver<Outcome>>);

impl Written {
    /// Waits until the changes are durable.
    pub(super) async fn wait(self) -> Outcome {
        match self.0 {
            Some(outcome) => outcome.await.unwrap_or(Err(GroupError::NotCoordinator)),
            None => Ok(()),
        }
    }
}

impl Inner {
    /// Lets a request wait for all changes of the group so far. A step calls this last.
    pub(super) fn written(&self, entry: &mut Entry) -> Written {
        self.note_changes(entry);
        if entry.journal.is_clean() {
            return Written(None);
        }
        let (reply, outcome) = oneshot::channel();
        entry.journal.waiting.retain(|reply| !reply.is_closed());
        entry.journal.waiting.push(reply);
        Written(Some(outcome))
    }

    /// Queues a write if the group needs one.
    pub(crate) fn write_changes(self: &Arc<Self>, entry: &mut Entry) {
        self.note_changes(entry);
        let journal = &mut entry.journal;
        if journal.is_queued || (journal.unwritten.is_empty() && journal.waiting.is_empty()) {
            return;
        }
        journal.is_queued = true;
        let write = JournalWrite { group: entry.group.id().to_owned(), taken: None, encoded: Ok(()) };
        enqueue(self, &self.shard_of(entry.group.id()), Box::new(write));
    }

    fn note_changes(&self, entry: &mut Entry) {
        entry.journal.unwritten.extend(entry.group.finish_step(&*self.topics, self.now()));
    }
}

/// The records with these keys as the group has them now; tombstones for those that it does not have.
pub(super) fn encode_records(group: &AnyGroup, keys: &BTreeSet<RecordKey>) -> Result<Vec<EncodedRecord>, EncodeError> {
    let id = group.id();
    match group {
        AnyGroup::Consumer(group) => {
            keys.iter().map(|key| Ok(EncodedRecord { key: key.encode(id)?, value: group.record_value(key)? })).collect()
        }
        AnyGroup::Classic(group) => {
            let record = |key: &RecordKey| match key {
                RecordKey::Classic => encode_group(id, Some(&group.settled_snapshot())),
                _ => Ok(EncodedRecord { key: key.encode(id)?, value: None }),
            };
            // The classic record first, so that the log has a group at every point of the write.
            keys.iter().rev().map(record).collect()
        }
    }
}

struct JournalWrite {
    group: String,
    /// The journal as it was when the write began.
    taken: Option<Journal>,
    encoded: Outcome,
}

impl Write<Inner> for JournalWrite {
    fn waits_for_others(&self) -> bool {
        true
    }

    /// The targets of a large group may not fit one batch. See [`RecordKey`].
    fn may_be_cut(&self) -> bool {
        true
    }

    fn records(&mut self, inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        let records = inner.look(&self.group, |entry, _now| {
            let taken = self.taken.insert(std::mem::take(&mut entry.journal));
            entry.journal.is_writing = true;
            encode_records(&entry.group, &taken.unwritten)
        });
        records.unwrap_or(Ok(Vec::new())).unwrap_or_else(|error| {
            tracing::warn!(group = self.group, %error, "the group cannot be encoded as a record");
            self.encoded = Err(GroupError::RecordRefused);
            Vec::new()
        })
    }

    fn done(self: Box<Self>, inner: &Arc<Inner>, result: Outcome) {
        let Self { group, taken, encoded } = *self;
        let result = result.and(encoded);
        if taken.is_none() && result.is_ok() {
            // The group was deleted before the write's turn.
            return;
        }
        inner.look(&group, |entry, _now| {
            let taken = taken.unwrap_or_else(|| std::mem::take(&mut entry.journal));
            entry.journal.is_writing = false;
            if result.is_err() {
                entry.journal.unwritten.extend(taken.unwritten);
            }
            for reply in taken.waiting {
                let _ = reply.send(result);
            }
        });
    }
}
