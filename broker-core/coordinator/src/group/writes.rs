//! Writes of offsets and deletions to `__consumer_offsets`: their records, and what changes in memory once they are
//! durable.
//!
//! In-memory offsets change here only, in log order, so that memory is always what a replay would give.

use std::collections::HashSet;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::consumer::RecordKey;
use super::entry::Entry;
use super::inner::Inner;
use super::journal::encode_records;
use super::machine::GroupError;
use super::offsets::{OffsetAndMetadata, TopicPartition};
use super::records::encode_offset;
use super::retention_policy::evaluate_retention;
use crate::runtime::{EncodedRecord, Write};

/// An offset to commit.
pub(super) type Commit = (TopicPartition, OffsetAndMetadata);

/// One OffsetCommit request, checked against its group.
pub(super) struct CommitWrite {
    pub group: String,
    pub offsets: Vec<Commit>,
    pub encoded: Vec<EncodedRecord>,
    pub reply: oneshot::Sender<Result<(), GroupError>>,
    /// This write's share of the budget for pending commits. It is released when the write is done.
    pub _permit: OwnedSemaphorePermit,
}

impl Write<Inner> for CommitWrite {
    fn waits_for_others(&self) -> bool {
        false
    }

    fn size(&self) -> usize {
        self.encoded.iter().map(EncodedRecord::len).sum()
    }

    fn records(&mut self, _inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        self.encoded.clone()
    }

    fn done(self: Box<Self>, inner: &Arc<Inner>, result: Result<(), GroupError>) {
        let Self { group, offsets, reply, .. } = *self;
        let applied = result.and_then(|()| {
            // The group may have been removed meanwhile. As in a replay, a later commit recreates it.
            inner.step_or_create(&group, false, |entry, _now| {
                for ((topic, partition), value) in offsets {
                    entry.offsets.apply(&topic, partition, Some(value));
                }
                ((), Vec::new())
            })
        });
        let _ = reply.send(applied);
    }
}

/// Removal of a group with all its offsets.
pub(super) struct DeleteGroupWrite {
    group: String,
    outcome: Result<(), GroupError>,
    reply: oneshot::Sender<Result<(), GroupError>>,
    _permit: OwnedSemaphorePermit,
}

impl DeleteGroupWrite {
    pub(super) fn new(
        group: String,
        reply: oneshot::Sender<Result<(), GroupError>>,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Self { group, outcome: Err(GroupError::GroupIdNotFound), reply, _permit: permit }
    }
}

impl Write<Inner> for DeleteGroupWrite {
    fn waits_for_others(&self) -> bool {
        true
    }

    fn records(&mut self, inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        let prepared = inner.with_entry(&self.group, |entry, now| {
            entry.group.validate_delete()?;
            // No member may join until the outcome is known. An empty group has no waiting requests.
            entry.group.kill(now);
            Ok(group_tombstones(entry, &entry.offsets.all()))
        });
        match prepared {
            Some(Ok(tombstones)) => {
                self.outcome = Ok(());
                tombstones
            }
            Some(Err(error)) => {
                self.outcome = Err(error);
                Vec::new()
            }
            None => Vec::new(),
        }
    }

    fn done(self: Box<Self>, inner: &Arc<Inner>, result: Result<(), GroupError>) {
        if self.outcome.is_ok() {
            finish_removal(inner, &self.group, result);
        }
        let _ = self.reply.send(self.outcome.and(result));
    }
}

/// Deletion of some of a group's offsets.
pub(super) struct DeleteOffsetsWrite {
    group: String,
    selection: Vec<TopicPartition>,
    reply: oneshot::Sender<Result<(), GroupError>>,
    _permit: OwnedSemaphorePermit,
}

impl DeleteOffsetsWrite {
    pub(super) fn new(
        group: String,
        selection: Vec<TopicPartition>,
        reply: oneshot::Sender<Result<(), GroupError>>,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Self { group, selection, reply, _permit: permit }
    }
}

impl Write<Inner> for DeleteOffsetsWrite {
    fn waits_for_others(&self) -> bool {
        true
    }

    fn records(&mut self, inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        let selection = std::mem::take(&mut self.selection);
        let present = |entry: &mut Entry, _now| {
            let is_there = |(topic, partition): &TopicPartition| {
                entry.offsets.get(topic, *partition).is_some() || entry.offsets.is_unstable(topic, *partition)
            };
            selection.into_iter().filter(is_there).collect()
        };
        self.selection = inner.with_entry(&self.group, present).unwrap_or_default();
        offset_tombstones(&self.group, &self.selection)
    }

    fn done(self: Box<Self>, inner: &Arc<Inner>, result: Result<(), GroupError>) {
        if result.is_ok() {
            forget_offsets(inner, &self.group, &self.selection);
        }
        let _ = self.reply.send(result);
    }
}

/// Deletes the offsets of deleted topics from all groups of one partition.
pub(super) struct TopicsDeletedWrite {
    shard: i32,
    topics: Arc<HashSet<String>>,
    reply: oneshot::Sender<Result<(), GroupError>>,
    /// The offsets to delete, by group.
    chosen: Vec<(String, Vec<TopicPartition>)>,
}

impl TopicsDeletedWrite {
    pub(super) fn new(
        shard: i32,
        topics: Arc<HashSet<String>>,
        reply: oneshot::Sender<Result<(), GroupError>>,
    ) -> Self {
        Self { shard, topics, reply, chosen: Vec::new() }
    }
}

impl Write<Inner> for TopicsDeletedWrite {
    fn waits_for_others(&self) -> bool {
        true
    }

    fn records(&mut self, inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        let mut records = Vec::new();
        for entry in inner.entries_of(self.shard) {
            let entry = entry.lock();
            let offsets = entry.offsets.select_topics(&self.topics);
            if !offsets.is_empty() {
                records.extend(offset_tombstones(entry.group.id(), &offsets));
                self.chosen.push((entry.group.id().to_owned(), offsets));
            }
        }
        records
    }

    fn done(self: Box<Self>, inner: &Arc<Inner>, result: Result<(), GroupError>) {
        if result.is_ok() {
            for (group, offsets) in &self.chosen {
                forget_offsets(inner, group, offsets);
            }
        }
        let _ = self.reply.send(result);
    }
}

/// Deletes a group's expired offsets, and the group itself once it has no members and no offsets.
pub(super) struct RetentionWrite {
    group: String,
    expired: Vec<TopicPartition>,
    removes_group: bool,
}

impl RetentionWrite {
    pub(super) fn new(group: String) -> Self {
        Self { group, expired: Vec::new(), removes_group: false }
    }
}

impl Write<Inner> for RetentionWrite {
    fn waits_for_others(&self) -> bool {
        true
    }

    fn records(&mut self, inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        let outcome = inner.with_entry(&self.group, |entry, now| {
            let outcome = evaluate_retention(entry, now.wall_ms, inner.options.offsets_retention);
            if outcome.removes_group {
                entry.group.kill(now);
            }
            outcome
        });
        let Some(outcome) = outcome else { return Vec::new() };
        (self.expired, self.removes_group) = (outcome.expired, outcome.removes_group);
        if self.removes_group {
            inner.with_entry(&self.group, |entry, _now| group_tombstones(entry, &self.expired)).unwrap_or_default()
        } else {
            offset_tombstones(&self.group, &self.expired)
        }
    }

    fn done(self: Box<Self>, inner: &Arc<Inner>, result: Result<(), GroupError>) {
        match result {
            Ok(()) if !self.expired.is_empty() || self.removes_group => {
                tracing::info!(group = %self.group, offsets = self.expired.len(), removed = self.removes_group, "expired");
            }
            Ok(()) => {}
            // The next round tries again.
            Err(error) => tracing::warn!(group = %self.group, %error, "expired offsets could not be deleted"),
        }
        if self.removes_group {
            finish_removal(inner, &self.group, result);
        } else if result.is_ok() {
            forget_offsets(inner, &self.group, &self.expired);
        }
    }
}

/// Rewrites all groups of one partition from memory, after the log was lost.
pub(super) struct RewriteWrite {
    shard: i32,
    reply: oneshot::Sender<Result<(), GroupError>>,
}

impl RewriteWrite {
    pub(super) fn new(shard: i32, reply: oneshot::Sender<Result<(), GroupError>>) -> Self {
        Self { shard, reply }
    }
}

impl Write<Inner> for RewriteWrite {
    fn waits_for_others(&self) -> bool {
        true
    }

    fn may_be_split(&self) -> bool {
        true
    }

    fn records(&mut self, inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        let mut records = Vec::new();
        for entry in inner.entries_of(self.shard) {
            let entry = entry.lock();
            let group = entry.group.id();
            // Encoding cannot fail: all of these were encoded when they were first written.
            for (topic, partitions) in entry.offsets.topics() {
                let offsets = partitions.iter().map(|(index, value)| encode_offset(group, topic, *index, Some(value)));
                records.extend(offsets.flatten());
            }
            records.extend(encode_records(&entry.group, &entry.group.record_keys()).unwrap_or_default());
        }
        records
    }

    fn done(self: Box<Self>, _inner: &Arc<Inner>, result: Result<(), GroupError>) {
        let _ = self.reply.send(result);
    }
}

fn forget_offsets(inner: &Arc<Inner>, group: &str, gone: &[TopicPartition]) {
    inner.step(group, |entry, _now| {
        for (topic, partition) in gone {
            entry.offsets.apply(topic, *partition, None);
        }
        ((), Vec::new())
    });
}

/// Finishes a removal that began with `AnyGroup::kill`.
fn finish_removal(inner: &Arc<Inner>, group: &str, result: Result<(), GroupError>) {
    inner.with_entry(group, |entry, now| match result {
        Ok(()) => inner.remove(entry),
        Err(_) => entry.group.revive(now),
    });
}

/// Tombstones of offsets. Every committed offset can be encoded, so none is skipped.
fn offset_tombstones(group: &str, offsets: &[TopicPartition]) -> Vec<EncodedRecord> {
    offsets.iter().filter_map(|(topic, partition)| encode_offset(group, topic, *partition, None).ok()).collect()
}

/// Tombstones of the offsets and then of the group, so that a removal interrupted by a crash can be repeated.
fn group_tombstones(entry: &Entry, offsets: &[TopicPartition]) -> Vec<EncodedRecord> {
    let group = entry.group.id();
    let mut keys = entry.group.record_keys();
    keys.extend(entry.journal.unwritten.iter().cloned());
    if entry.group.as_consumer().is_none() {
        keys.insert(RecordKey::Classic);
    }
    let mut records = offset_tombstones(group, offsets);
    records.extend(keys.iter().rev().flat_map(|key| key.encode(group)).map(|key| EncodedRecord { key, value: None }));
    records
}
