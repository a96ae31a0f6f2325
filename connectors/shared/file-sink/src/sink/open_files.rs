//! The files of a partition that accept records, and which records fit them. Pure.

use super::{
    Content, Field, Layout, Origin, Rotation, Settings, batch::Batch, compatibility::Fit, descriptions::Period,
    inference::FileColumns, naming::Placed, refill::Role, sequence::Sequence,
};
use levada_connector_api::{Schema, block::RecordRef};
use levada_formats::typing::kept_fields;
use std::{collections::HashMap, sync::Arc};

/// The maximum number of wall-clock changes that are stored with a boundary.
const MAX_CLOCKS: usize = 32;

/// A file that accepts records.
#[derive(Debug)]
pub(super) struct OpenFile {
    /// The file's id, which is unique within the task.
    pub id: u64,
    /// Its name, without the extension.
    pub name: Arc<str>,
    /// The files with which it stays in order.
    pub sequence: Arc<Sequence>,
    /// Whether it holds tombstones.
    pub tombstones: bool,
    /// Its first record.
    pub origin: Origin,
    /// Offset of its last record.
    pub last: i64,
    /// How many records were put into it.
    pub count: u64,
    /// The buffered records.
    pub batch: Batch,
    /// Whether it is passed to a writer thread as it grows.
    pub streaming: bool,
    /// What a writer thread holds for its [early row groups](super::early_groups). Zero if it has none.
    pub footer_bytes: usize,
    /// Whether its columns are inferred when it closes.
    pub is_inferred: bool,
    /// Those columns, once it is closed.
    pub columns: Option<FileColumns>,
    /// The description that holds for all its records.
    pub period: Arc<Period>,
    /// Its part in a refill, once it is closed.
    pub role: Role,
    /// Whether its file of keys admits null keys.
    pub nullable_keys: bool,
    /// Whether a record with a key was put into it.
    pub has_key: bool,
    /// Its topic after the transforms.
    pub topic: Arc<str>,
    pub schema: Option<Arc<Schema>>,
    pub key_schema: Option<Arc<Schema>>,
    /// The fields that follow its inferred columns. They are the same in all its records.
    pub kept: Vec<levada_connector_api::Field>,
}

/// The open files.
#[derive(Debug, Default)]
pub(super) struct Open {
    /// In the order of their ids.
    pub files: Vec<OpenFile>,
    /// The index of each path's latest file. A path gets an additional file when a record's schema does not fit the file and
    /// a planned boundary prevents closing it.
    pub latest: HashMap<Arc<str>, usize>,
    /// The path and the file of the last record, which most records share.
    pub last: Option<(Arc<str>, usize)>,
    pub records: u64,
    pub start: i64,
    /// The offset after the last record.
    pub end: i64,
    /// The time of the first record, according to the layout.
    pub first_time: Option<i64>,
    /// The wall-clock time at which the first record arrived.
    pub began: i64,
    pub path: Option<Arc<str>>,
    pub clock: Vec<(i64, i64)>,
}

impl Open {
    /// The index of a path's latest file.
    pub(super) fn find(&self, path: &Arc<str>) -> Option<usize> {
        match &self.last {
            Some((known, index)) if is_same(known, path) => Some(*index),
            _ => self.latest.get(path).copied(),
        }
    }

    /// Whether they must be closed before this record.
    pub(super) fn closes(&self, rotation: &Rotation, layout: &Layout, placed: &Placed) -> bool {
        if self.records == 0 {
            return false;
        }
        let changed = self.path.as_ref().is_none_or(|path| !is_same(path, &placed.path));
        let is_new = || self.find(&placed.path).is_none();
        let full = rotation.max_open.is_some_and(|max| self.files.len() >= max && is_new());
        let clocks = changed && layout.uses_clock() && self.clock.len() >= MAX_CLOCKS;
        let by_time = match (rotation.interval_ms, placed.time, self.first_time) {
            (Some(interval), Some(time), Some(first)) => {
                time.saturating_sub(first) >= interval || (changed && rotation.on_change && !rotation.append_late)
            }
            _ => false,
        };
        full || clocks || by_time
    }
}

pub(super) fn fit(settings: &Settings, file: &OpenFile, record: RecordRef<'_>) -> Fit {
    // Transforms may route records of one partition to several topics, which have different directories.
    if !is_same(&file.topic, record.topic()) && matches!(settings.layout, Layout::Directories { .. }) {
        return Fit::Other;
    }
    if !key_fits(settings, file, record) {
        return Fit::Other;
    }
    if file.tombstones || !settings.closes_by_schema {
        return Fit::Same;
    }

    let is_inferred = file.is_inferred && record.value_schema().is_none() && !record.value().is_null();
    if is_inferred && !kept_fields(&record.unpack().value).into_iter().map(|(field, _)| field).eq(&file.kept) {
        return Fit::Other;
    }
    settings.compatibility.fit(file.schema.as_ref(), record)
}

/// Replaces `known` with an equal instance, so that the next records are compared by address. A plugin library gets new
/// instances with each batch.
pub(super) fn adopt_equal(known: &mut Option<Arc<Schema>>, given: Option<&Arc<Schema>>) {
    if let Some((known, given)) = known.as_mut().zip(given)
        && !Arc::ptr_eq(known, given)
        && known == given
    {
        *known = Arc::clone(given);
    }
}

/// Consecutive records share their topic and their path, so the addresses usually decide.
pub(super) fn is_same(one: &Arc<str>, other: &Arc<str>) -> bool {
    Arc::ptr_eq(one, other) || one == other
}

/// Whether the record's key fits the files that have one schema for all their keys.
fn key_fits(settings: &Settings, file: &OpenFile, record: RecordRef<'_>) -> bool {
    settings.kinds.iter().filter(|kind| kind.format.has_one_schema()).all(|kind| match &kind.content {
        Content::Key if record.key().is_null() => file.nullable_keys,
        Content::Key if !file.has_key => true,
        content => !content.has(Field::Key) || file.key_schema.as_ref() == record.key_schema(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::SchemaType;

    #[test]
    fn a_file_adopts_only_an_equal_schema() {
        let [first, equal, other] =
            [SchemaType::Int32, SchemaType::Int32, SchemaType::Int64].map(Schema::new).map(Arc::new);
        let mut known = Some(first);

        for given in [Some(&equal), Some(&other), None] {
            adopt_equal(&mut known, given);
            assert!(Arc::ptr_eq(known.as_ref().unwrap(), &equal));
        }
    }
}
