//! A table's metadata with its storage: the entry point for reading and writing files.

use crate::{
    Content, DataFile, DataWriter, Error, Field, MAIN_BRANCH, Partition, Result, RowReader, Schema, Snapshot,
    TableMetadata, Type,
    data_file::{DELETE_PATH_ID, DELETE_POSITION_ID, PUFFIN},
    deletion_vector, file_name,
    manifest::{ManifestCache, ManifestStore},
    now_ms, parallel,
    properties::Properties,
    storage::{Storage, StorageError},
};
use levada_connector_api::Str;
use roaring::RoaringTreemap;
use std::{collections::BTreeMap, sync::Arc};

/// One version of a table, and a cache that outlives the version. Clones share the cache.
#[derive(Clone)]
pub struct Table {
    pub(crate) metadata: Arc<TableMetadata>,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) cache: Arc<ManifestCache>,
    overrides: BTreeMap<String, String>,
    /// The table's properties with the overrides.
    properties: BTreeMap<String, String>,
}

pub(crate) fn position_delete_fields() -> Vec<Field> {
    vec![
        Field::new(DELETE_PATH_ID, "file_path", true, Type::String),
        Field::new(DELETE_POSITION_ID, "pos", true, Type::Long),
    ]
}

fn write_properties(
    metadata: &TableMetadata,
    overrides: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>> {
    metadata.check_version()?;
    let mut properties = metadata.properties.clone();
    properties.extend(overrides.clone());
    Properties(&properties).check_writing()?;
    Ok(properties)
}

impl Table {
    /// Checks the format version and the properties for writing, of which `write_props` override the table's.
    pub fn new(
        metadata: Arc<TableMetadata>,
        storage: Arc<dyn Storage>,
        write_props: BTreeMap<String, String>,
    ) -> Result<Self> {
        let properties = write_properties(&metadata, &write_props)?;
        Ok(Self { metadata, storage, cache: Arc::default(), overrides: write_props, properties })
    }

    /// Moves to the version that the catalog returned.
    pub fn refresh(&mut self, metadata: Arc<TableMetadata>, storage: Arc<dyn Storage>) -> Result<()> {
        self.properties = write_properties(&metadata, &self.overrides)?;
        (self.metadata, self.storage) = (metadata, storage);
        Ok(())
    }

    /// The version that reads and commits are based on.
    pub fn metadata(&self) -> &Arc<TableMetadata> {
        &self.metadata
    }

    /// The size at which a data file should end.
    pub fn target_file_bytes(&self) -> u64 {
        // The property was checked when the version was adopted.
        self.properties().target_file_bytes().unwrap_or(u64::MAX)
    }

    /// Writes an empty file beside the metadata files, unless it exists. No maintenance deletes it.
    pub fn write_marker(&self, name: &str) -> Result<(), StorageError> {
        let location = format!("{}/metadata/{name}", self.metadata.location.trim_end_matches('/'));
        self.storage.size(&location).map(drop).or_else(|_| self.storage.write(&location, Vec::new().into()))
    }

    /// Fails if the storage would deny a new data file. It creates none.
    pub fn check_writing(&self) -> Result<(), StorageError> {
        self.storage.check_writing(&self.properties().directory(&self.metadata.location, "data"))
    }

    /// Begins a data file.
    pub fn data_writer(&self, schema: &Schema, spec_id: i32, partition: Partition) -> Result<DataWriter> {
        schema.validate()?;
        self.unchecked_writer(schema, spec_id, partition)
    }

    /// Begins a data file whose schema may have metadata columns.
    pub(crate) fn unchecked_writer(&self, schema: &Schema, spec_id: i32, partition: Partition) -> Result<DataWriter> {
        let file =
            DataFile { path: self.new_location("data", "", ".parquet"), spec_id, partition, ..DataFile::default() };
        DataWriter::new(Arc::clone(&self.storage), schema, self.properties(), file)
    }

    /// Writes a position delete file for rows of one data file, in that file's partition.
    ///
    /// In format version 3 it writes a deletion vector, whose commit replaces the data file's earlier deletes. So
    /// `positions` must then include the rows that are already deleted.
    pub fn write_position_deletes(&self, data: &DataFile, positions: &RoaringTreemap) -> Result<DataFile> {
        if positions.max().is_none_or(|last| last >= data.record_count) {
            return Err(Error::Invalid(format!("the positions to delete are not rows of {}", data.path)));
        }
        let is_vector = self.metadata.is_version_3();
        let file = DataFile {
            content: Content::PositionDeletes,
            path: self.new_location("data", "", if is_vector { "-deletes.puffin" } else { "-deletes.parquet" }),
            spec_id: data.spec_id,
            partition: data.partition.clone(),
            referenced_data_file: Some(data.path.clone()),
            ..DataFile::default()
        };
        if is_vector {
            let (content, blob) = deletion_vector::encode(&data.path, positions);
            let (record_count, size_bytes) = (positions.len(), content.len() as u64);
            self.storage.write(&file.path, content)?;
            return Ok(DataFile { format: PUFFIN.to_owned(), record_count, size_bytes, blob: Some(blob), ..file });
        }
        let schema = Schema::new(position_delete_fields(), Vec::new());
        let mut writer = DataWriter::new(Arc::clone(&self.storage), &schema, self.properties(), file)?;
        let path = Str::from(data.path.as_str());
        for position in positions {
            writer.write_position(&path, position)?;
        }
        writer.finish()
    }

    /// Reads all rows of a file, including deleted ones. `fields` are top-level fields, in any order.
    pub fn read(&self, file: &DataFile, fields: &[Field]) -> Result<RowReader> {
        RowReader::open(Arc::clone(&self.storage), &self.metadata, file, fields)
    }

    /// Deletes files that no commit references, including commits whose outcome is unknown. A failure only leaves
    /// orphan files.
    pub fn delete_files(&self, files: &[DataFile]) {
        self.delete_uncommitted(files.iter().map(|file| file.path.as_str()));
    }

    /// Deletes files that were never committed. The search for orphan files finds those that remain.
    pub(crate) fn delete_uncommitted<'a>(&self, locations: impl IntoIterator<Item = &'a str>) {
        if let Err(error) = self.delete_locations(&Vec::from_iter(locations)) {
            tracing::warn!(%error, "unreferenced Iceberg files could not be deleted");
        }
    }

    /// Stops at the first failure, because the remaining deletions would probably fail too.
    pub(crate) fn delete_locations(&self, locations: &[impl AsRef<str> + Sync]) -> Result<(), StorageError> {
        // A few deletions are not worth a thread each.
        let width = locations.len().div_ceil(4).min(parallel::REQUESTS);
        parallel::run(locations, width, |location| self.storage.delete(location.as_ref())).1
    }

    pub(crate) fn manifests(&self) -> ManifestStore<'_> {
        ManifestStore { metadata: &self.metadata, storage: &*self.storage, cache: &self.cache }
    }

    pub(crate) fn properties(&self) -> Properties<'_> {
        Properties(&self.properties)
    }

    /// A unique location in the `data` or `metadata` directory.
    pub(crate) fn new_location(&self, directory: &str, prefix: &str, suffix: &str) -> String {
        let directory = self.properties().directory(&self.metadata.location, directory);
        format!("{directory}/{prefix}{}{suffix}", file_name::new(&self.metadata.table_uuid, now_ms()))
    }

    /// The snapshot that a commit to `branch` builds on. A new branch starts from the main branch.
    pub(crate) fn base(&self, branch: &str) -> Result<Option<&Snapshot>> {
        let Some(id) = self.metadata.head_id(branch).or_else(|| self.metadata.head_id(MAIN_BRANCH)) else {
            return Ok(None);
        };
        let missing = || Error::Invalid(format!("the table's metadata lacks snapshot {id}, the head of {branch:?}"));
        self.metadata.snapshot(id).map(Some).ok_or_else(missing)
    }
}
