//! The summary of a snapshot: its operation, and the counts that engines plan with.

use crate::{Change, Content, DataFile, Snapshot};
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

const ENGINE: (&str, &str) = ("engine-name", "levada");
const SOURCE_SNAPSHOT: &str = "source-snapshot-id";

/// What a file contributes to a count.
type Measure = fn(&DataFile) -> u64;

fn rows(file: &DataFile, content: Content) -> u64 {
    if file.content == content { file.record_count } else { 0 }
}

/// The keys for what was added, what was removed and the total.
const COUNTS: [(&str, &str, Option<&str>, Measure); 9] = [
    ("added-data-files", "deleted-data-files", Some("total-data-files"), |it| u64::from(it.content == Content::Data)),
    ("added-delete-files", "removed-delete-files", Some("total-delete-files"), |it| {
        u64::from(it.content != Content::Data)
    }),
    ("added-position-delete-files", "removed-position-delete-files", None, |it| {
        u64::from(it.content == Content::PositionDeletes && !it.is_deletion_vector())
    }),
    ("added-dvs", "removed-dvs", None, |it| u64::from(it.is_deletion_vector())),
    ("added-equality-delete-files", "removed-equality-delete-files", None, |it| {
        u64::from(it.content == Content::EqualityDeletes)
    }),
    ("added-records", "deleted-records", Some("total-records"), |it| rows(it, Content::Data)),
    ("added-position-deletes", "removed-position-deletes", Some("total-position-deletes"), |it| {
        rows(it, Content::PositionDeletes)
    }),
    ("added-equality-deletes", "removed-equality-deletes", Some("total-equality-deletes"), |it| {
        rows(it, Content::EqualityDeletes)
    }),
    ("added-files-size", "removed-files-size", Some("total-files-size"), |it| {
        it.blob.as_ref().map_or(it.size_bytes, |blob| blob.end - blob.start)
    }),
];

pub(crate) fn of(
    change: &Change,
    removed: &[Arc<DataFile>],
    is_rewrite: bool,
    parent: Option<&Snapshot>,
) -> BTreeMap<String, String> {
    let adds_data = change.added.iter().any(|file| file.content == Content::Data);
    let deletes = !removed.is_empty() || change.added.iter().any(|file| file.content != Content::Data);
    let operation = match (adds_data, deletes) {
        _ if is_rewrite => "replace",
        (_, false) => "append",
        (false, true) => "delete",
        (true, true) => "overwrite",
    };
    let mut summary = change.summary.clone();
    let mut set = |key: &str, value: &dyn ToString| summary.insert(key.to_owned(), value.to_string());
    set("operation", &operation);
    set(ENGINE.0, &ENGINE.1);
    if let Some(id) = change.published_from {
        set(SOURCE_SNAPSHOT, &id);
    }
    set("engine-version", &env!("CARGO_PKG_VERSION"));
    let changed = change.added.iter().chain(removed.iter().map(Arc::as_ref));
    set("changed-partition-count", &changed.map(|file| (file.spec_id, &file.partition)).collect::<HashSet<_>>().len());
    for (added_key, removed_key, total_key, measure) in COUNTS {
        let more = change.added.iter().map(measure).fold(0, u64::saturating_add);
        let fewer = removed.iter().map(|file| measure(file)).fold(0, u64::saturating_add);
        for (key, count) in [(added_key, more), (removed_key, fewer)] {
            if count > 0 {
                set(key, &count);
            }
        }
        // A total that the parent lacks stays unknown.
        let before = match parent {
            Some(parent) if !change.remove_all => {
                total_key.and_then(|key| parent.summary.get(key)?.parse::<u64>().ok())
            }
            _ => Some(fewer),
        };
        if let Some((key, total)) =
            total_key.zip(before.and_then(|before| before.checked_sub(fewer)?.checked_add(more)))
        {
            set(key, &total);
        }
    }
    summary
}

/// Whether this crate built the snapshot. Each of its files is then new, or live in its parent.
pub(crate) fn is_ours(snapshot: &Snapshot) -> bool {
    // A cherry-picked snapshot may copy the summary of its source, so it does not count.
    snapshot.summary.get(ENGINE.0).is_some_and(|name| name == ENGINE.1)
        && !snapshot.summary.contains_key(SOURCE_SNAPSHOT)
}
