//! The live files of a branch, and the deletes that apply to each.

use crate::{
    Content, DataFile, Error, Partition, Result, Table, deletion_vector,
    manifest::{Entry, Manifest},
    parallel,
    table::position_delete_fields,
};
use levada_connector_api::Value;
use roaring::RoaringTreemap;
use std::{collections::HashMap, sync::Arc};

const MANIFESTS_AT_A_TIME: usize = 4;

/// A data file of a snapshot.
#[derive(Clone, Debug)]
pub struct LiveFile {
    /// The file.
    pub file: Arc<DataFile>,
    /// Its data sequence number.
    pub sequence_number: i64,
    /// The position and equality delete files that may delete rows of it.
    pub deletes: Vec<Arc<DataFile>>,
}

/// The files of a snapshot.
#[derive(Clone, Debug, Default)]
pub struct LiveFiles {
    /// The data files, oldest first.
    pub data: Vec<LiveFile>,
    /// The delete files, including those that no longer apply to anything.
    pub deletes: Vec<Arc<DataFile>>,
}

impl LiveFile {
    pub(crate) fn has_equality_deletes(&self) -> bool {
        self.deletes.iter().any(|delete| delete.content == Content::EqualityDeletes)
    }
}

impl LiveFiles {
    /// Whether equality deletes apply to any data file.
    pub fn has_equality_deletes(&self) -> bool {
        self.data.iter().any(LiveFile::has_equality_deletes)
    }
}

/// The data files that a delete file can apply to.
#[derive(PartialEq, Eq, Hash)]
enum Scope<'a> {
    File(&'a str),
    Partition(i32, &'a Partition),
    Table,
}

impl Table {
    /// The files of a branch's head.
    pub fn live_files(&self, branch: &str) -> Result<LiveFiles> {
        self.files_of(&self.manifests().of_head(self.base(branch)?)?)
    }

    /// The files of any snapshot that has not expired.
    pub fn live_files_at(&self, snapshot_id: i64) -> Result<LiveFiles> {
        let expired = || Error::Conflict(format!("snapshot {snapshot_id} is no longer in the table"));
        self.files_of(&self.manifests().read_list(self.metadata.snapshot(snapshot_id).ok_or_else(expired)?)?)
    }

    fn files_of(&self, manifests: &[Manifest]) -> Result<LiveFiles> {
        let mut entries: Vec<Entry> = Vec::new();
        let width = if self.cache.has_all(manifests) { 1 } else { MANIFESTS_AT_A_TIME };
        for read in parallel::try_map(manifests, width, |manifest| self.manifests().entries(manifest))? {
            entries.extend(read.iter().filter(|entry| entry.is_live()).cloned());
        }
        entries.sort_by(|left, right| {
            (left.sequence_number, &left.file.path).cmp(&(right.sequence_number, &right.file.path))
        });
        let (data, deletes): (Vec<&Entry>, Vec<&Entry>) =
            entries.iter().partition(|entry| entry.file.content == Content::Data);
        let mut by_scope: HashMap<Scope<'_>, Vec<&Entry>> = HashMap::new();
        for &delete in &deletes {
            let file = &*delete.file;
            let is_global =
                file.content == Content::EqualityDeletes && self.metadata.spec(file.spec_id)?.is_unpartitioned();
            let scope = match file.only_target() {
                Some(path) => Scope::File(path),
                None if is_global => Scope::Table,
                None => Scope::Partition(file.spec_id, &file.partition),
            };
            by_scope.entry(scope).or_default().push(delete);
        }
        let mut live =
            LiveFiles { data: Vec::new(), deletes: deletes.iter().map(|entry| Arc::clone(&entry.file)).collect() };
        for Entry { file, sequence_number, .. } in data {
            let applies = |delete: &&&Entry| match delete.file.content {
                Content::EqualityDeletes => *sequence_number < delete.sequence_number,
                _ => *sequence_number <= delete.sequence_number && delete.file.may_refer_to(&file.path),
            };
            let scopes = [Scope::File(&file.path), Scope::Partition(file.spec_id, &file.partition), Scope::Table];
            let candidates = scopes.iter().filter_map(|scope| by_scope.get(scope)).flatten();
            let mut deletes: Vec<_> = candidates.filter(applies).map(|delete| Arc::clone(&delete.file)).collect();
            // A deletion vector includes all earlier position deletes of its data file.
            if deletes.iter().any(|delete| delete.is_deletion_vector()) {
                deletes.retain(|delete| delete.is_deletion_vector() || delete.content == Content::EqualityDeletes);
            }
            live.data.push(LiveFile { file: Arc::clone(file), sequence_number: *sequence_number, deletes });
        }
        Ok(live)
    }

    /// The rows of a file that its position deletes or its deletion vector name. Equality deletes are not applied.
    pub fn deleted_positions(&self, file: &LiveFile) -> Result<RoaringTreemap> {
        let (fields, mut positions) = (position_delete_fields(), RoaringTreemap::new());
        for delete in file.deletes.iter().filter(|delete| delete.content == Content::PositionDeletes) {
            if delete.is_deletion_vector() {
                positions |= self.read_deletion_vector(delete)?;
                positions.remove_range(file.file.record_count..);
                continue;
            }
            let is_exclusive = delete.only_target() == Some(file.file.path.as_str());
            let mut reader = self.read(delete, if is_exclusive { &fields[1..] } else { &fields })?;
            while let Some((_, row)) = reader.next_row()? {
                let position = match row.as_slice() {
                    [Value::String(path), _] if path.as_str() != file.file.path => continue,
                    [Value::Int64(position)] | [Value::String(_), Value::Int64(position)] => *position as u64,
                    _ => return Err(Error::corrupt(&delete.path, "a position delete has no path or position")),
                };
                if position < file.file.record_count {
                    positions.insert(position);
                }
            }
        }
        Ok(positions)
    }

    fn read_deletion_vector(&self, file: &DataFile) -> Result<RoaringTreemap> {
        let blob = file.blob.clone().filter(|blob| blob.end - blob.start <= deletion_vector::MAX_BYTES);
        let blob = blob.ok_or_else(|| Error::corrupt(&file.path, "a deletion vector has no valid offset and size"))?;
        deletion_vector::decode(&file.path, &self.storage.read_range(&file.path, blob)?, file.record_count)
    }
}
