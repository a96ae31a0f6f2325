//! Stores a source offset as its difference from an earlier one, while its lists of tables stay the same. Pure.
//!
//! A CDC source's position lists its tables, so each commit would otherwise cost several bytes for every table. The
//! earlier offset, the *base*, is stored under the same source partition of [`base_owner`]. Connectors and the REST
//! interface see only whole offsets.
//!
//! An offset with new lists is stored whole, and its base follows in the next commit. So no base is replaced while the
//! latest offset refers to it. A delta lacks the members that a connector requires, so Kafka Connect cannot
//! take one for a position. A task that stops stores its last offset whole, so that Kafka Connect can take over.

use super::offset_numbers::{pack, unpack};
use crate::submitted_records::Committable;
use levada_connector_api::{OffsetMap, SourceOffset, SourcePartition};
use levada_table_sync::TABLE_KEY;
use serde_json::{Value, json};
use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

/// The member that has the id of the base, in a delta and in the base itself.
const BASE: &str = "levada_base";
const OWNER_SUFFIX: &str = "\0base";
const CHANGED: &str = "changed";
/// The members of [`DeltaForm::Packed`]. It has no [`CHANGED`], so that an earlier release resolves no part of it.
const NUMBERS: &str = "add";
const OTHERS: &str = "set";
const REMOVED: &str = "removed";
/// An offset with shorter lists stays in Kafka Connect's format.
const MIN_LIST_BYTES: usize = 256;

/// The name under which a connector's bases are stored. No connector has a control character in its name.
pub(crate) fn base_owner(connector: &str) -> String {
    format!("{connector}{OWNER_SUFFIX}")
}

/// Whether a name in the offsets topic is a [`base_owner`], and not that of a connector.
pub(super) fn is_base_owner(name: &str) -> bool {
    name.ends_with(OWNER_SUFFIX)
}

/// Whether a stored offset is a delta.
pub(super) fn is_delta(stored: &SourceOffset) -> bool {
    stored.contains_key(BASE)
}

/// The whole offset of a delta. `None` unless `base` is the one that it refers to.
pub(super) fn resolve(delta: &SourceOffset, base: &SourceOffset) -> Option<SourceOffset> {
    if delta.get(BASE)? != base.get(BASE)? {
        return None;
    }

    let removed = delta.get(REMOVED).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let mut offset = base.clone();
    offset.retain(|name, _| name != BASE && !removed.iter().any(|gone| gone == name.as_str()));

    if let Some(changed) = delta.get(CHANGED) {
        offset.extend(changed.as_object()?.clone());
    } else {
        offset.extend(unpack(delta.get(NUMBERS)?, base)?);
        offset.extend(delta.get(OTHERS).and_then(Value::as_object).cloned().unwrap_or_default());
    }
    Some(offset)
}

/// How a delta stores the members that differ from its base.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeltaForm {
    /// By their names. Workers of 0.6.0 read only this.
    Named,
    /// The integers without their names.
    Packed,
}

/// What one commit stores.
#[derive(Debug, Default)]
pub(crate) struct EncodedOffsets {
    /// The connector's offsets, each whole or as a delta.
    pub offsets: Vec<Committable>,
    /// The offsets of its [`base_owner`].
    pub bases: Vec<Committable>,
}

/// What one run of a task has committed of the offsets that have lists. It must be dropped if a commit fails.
#[derive(Debug, Default)]
pub(crate) struct DeltaEncoder(HashMap<Arc<SourcePartition>, Committed>);

#[derive(Debug)]
struct Committed {
    offset: SourceOffset,
    /// The stored base with the lists of `offset`, if there is one.
    base: Option<SourceOffset>,
    is_delta: bool,
}

impl DeltaEncoder {
    /// The stored form of the offsets of the next commit.
    pub(crate) fn encode(&mut self, offsets: &[Committable], form: DeltaForm) -> EncodedOffsets {
        let mut encoded = EncodedOffsets::default();

        for (partition, offset) in offsets {
            let earlier = self.0.remove(partition).filter(|earlier| lists(&earlier.offset).eq(lists(offset)));
            if earlier.is_none() && !has_long_lists(partition, offset) {
                encoded.offsets.push((Arc::clone(partition), offset.clone()));
                continue;
            }

            let (stored, base) = match earlier.map(|earlier| earlier.base) {
                None => (offset.clone(), None),
                Some(None) => {
                    let base = base_of(offset);
                    encoded.bases.push((Arc::clone(partition), base.clone()));
                    (offset.clone(), Some(base))
                }
                Some(Some(base)) => (delta(offset, &base, form), Some(base)),
            };

            let committed = Committed { offset: offset.clone(), base, is_delta: is_delta(&stored) };
            self.0.insert(Arc::clone(partition), committed);
            encoded.offsets.push((Arc::clone(partition), stored));
        }
        encoded
    }

    /// Forgets all bases, and returns the whole form of the offsets that are stored as deltas.
    pub(crate) fn take_whole(&mut self) -> Vec<Committable> {
        let deltas = self.0.drain().filter(|(_, committed)| committed.is_delta);
        deltas.map(|(partition, committed)| (partition, committed.offset)).collect()
    }
}

/// The members in which Levada's sources list tables.
fn lists(offset: &SourceOffset) -> impl Iterator<Item = (&String, &Value)> {
    let has_list = |value: &Value| match value {
        Value::Object(members) => members.values().any(Value::is_array),
        other => other.is_array(),
    };
    offset.iter().filter(move |(name, value)| name.starts_with("levada_") && has_list(value))
}

/// The worker reads the history of a table as it is written, so that is always whole.
fn has_long_lists(partition: &SourcePartition, offset: &SourceOffset) -> bool {
    let bytes: usize = lists(offset).map(|(_, value)| value.to_string().len()).sum();
    bytes >= MIN_LIST_BYTES && !partition.contains_key(TABLE_KEY)
}

fn base_of(offset: &SourceOffset) -> SourceOffset {
    let mut hasher = DefaultHasher::new();
    Value::Object(offset.clone()).to_string().hash(&mut hasher);

    let mut base = offset.clone();
    base.insert(BASE.to_owned(), json!(hasher.finish() as u32));
    base
}

fn delta(offset: &SourceOffset, base: &SourceOffset, form: DeltaForm) -> SourceOffset {
    let changed = offset.iter().filter(|(name, value)| base.get(*name) != Some(value));
    let mut changed: OffsetMap = changed.map(|(name, value)| (name.clone(), value.clone())).collect();
    let removed: Vec<_> = base.keys().filter(|name| *name != BASE && !offset.contains_key(*name)).collect();

    let mut delta = OffsetMap::from_iter([(BASE.to_owned(), json!(base.get(BASE)))]);
    if form == DeltaForm::Named {
        delta.insert(CHANGED.to_owned(), changed.into());
    } else {
        delta.insert(NUMBERS.to_owned(), pack(&mut changed, base));
        if !changed.is_empty() {
            delta.insert(OTHERS.to_owned(), changed.into());
        }
    }

    if !removed.is_empty() {
        delta.insert(REMOVED.to_owned(), json!(removed));
    }
    delta
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(lsn: u64, tables: u32) -> Committable {
        let mut offset = json!({ "lsn": lsn, "levada_loaded": { "members": (0..tables).collect::<Vec<_>>() } });
        offset[if lsn.is_multiple_of(2) { "even" } else { "odd" }] = json!(true);
        (Arc::default(), offset.as_object().unwrap().clone())
    }

    #[test]
    fn lists_are_stored_only_when_they_change_and_each_commit_resolves() {
        let mut encoder = DeltaEncoder::default();
        let mut base = SourceOffset::new();
        let mut long_commits = Vec::new();

        for lsn in 0..100_u64 {
            let whole = position(lsn, if lsn < 50 { 300 } else { 301 });
            let form = if lsn.is_multiple_of(3) { DeltaForm::Named } else { DeltaForm::Packed };
            let encoded = encoder.encode(std::slice::from_ref(&whole), form);
            let stored = &encoded.offsets[0].1;

            if is_delta(stored) {
                assert!(encoded.bases.is_empty());
                assert!(!stored.contains_key("lsn"), "Kafka Connect must not take it for a position");
                assert_eq!(stored.contains_key(CHANGED), form == DeltaForm::Named);
                assert_eq!(resolve(stored, &base), Some(whole.1));
            } else {
                assert_eq!(*stored, whole.1);
            }

            if Value::Object(stored.clone()).to_string().len() > 100 {
                long_commits.push(lsn);
            }
            if let Some((_, new)) = encoded.bases.first() {
                assert_eq!(lsn % 50, 1, "the offset before a new base is whole");
                base = new.clone();
            }
        }

        assert_eq!(long_commits, [0, 1, 50, 51]);
        assert_eq!(encoder.take_whole(), [position(99, 301)]);
        assert_eq!(encoder.encode(&[position(100, 301)], DeltaForm::Packed).offsets, [position(100, 301)]);
        assert!(encoder.take_whole().is_empty());
    }

    #[test]
    fn short_lists_stay_in_their_offset() {
        let mut encoder = DeltaEncoder::default();

        for lsn in 0..5 {
            assert_eq!(encoder.encode(&[position(lsn, 10)], DeltaForm::Packed).offsets, [position(lsn, 10)]);
        }
    }

    #[test]
    fn a_delta_resolves_only_with_its_own_base() {
        let own = base_of(&position(0, 300).1);
        let other = base_of(&position(0, 301).1);

        assert_eq!(resolve(&delta(&position(1, 300).1, &own, DeltaForm::Packed), &other), None);
    }
}
