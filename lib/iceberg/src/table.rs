//! A table's metadata with its storage: the entry point for reading and writing files.

use crate::{
    Content, DataFile, DataWriter, Error, Field, MAIN_BRANCH, Partition, Result, RowReader, Schema, Snapshot,
    TableMetadata, Type,
    data_file::{DELETE_PATH_ID, DELETE_POSITION_ID},
    manifest::{ManifestCache, ManifestStore},
    properties::Properties,
    storage::Storage,
};
use levada_connector_api::Value;
use roaring::RoaringTreemap;
use std::{collections::BTreeMap, sync::Arc};

/// One version of a table, and a cache that outlives the version.
pub struct Table {
    pub(crate) metadata: Arc<TableMetadata>,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) cache: ManifestCache,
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
        Ok(Self { metadata, storage, cache: ManifestCache::default(), overrides: write_props, properties })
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

    /// Begins a data file.
    pub fn data_writer(&self, schema: &Schema, spec_id: i32, partition: Partition) -> Result<DataWriter> {
        schema.validate()?;
        let file =
            DataFile { path: self.new_location("data", "", ".parquet"), spec_id, partition, ..DataFile::default() };
        DataWriter::new(Arc::clone(&self.storage), schema, self.properties(), file)
    }

    /// Writes a position delete file for rows of one data file, in that file's partition.
    pub fn write_position_deletes(&self, data: &DataFile, positions: &RoaringTreemap) -> Result<DataFile> {
        if positions.max().is_none_or(|last| last >= data.record_count) {
            return Err(Error::Invalid(format!("the positions to delete are not rows of {}", data.path)));
        }
        let file = DataFile {
            content: Content::PositionDeletes,
            path: self.new_location("data", "", "-deletes.parquet"),
            spec_id: data.spec_id,
            partition: data.partition.clone(),
            referenced_data_file: Some(data.path.clone()),
            ..DataFile::default()
        };
        let schema = Schema::new(position_delete_fields(), Vec::new());
        let mut writer = DataWriter::new(Arc::clone(&self.storage), &schema, self.properties(), file)?;
        let mut row = [Value::string(data.path.as_str()), Value::Null];
        for position in positions {
            row[1] = Value::Int64(position as i64);
            writer.write(&row)?;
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
        self.delete_locations(files.iter().map(|file| file.path.as_str()));
    }

    /// Deletes files and returns how many were deleted. Stops at the first failure, because the remaining deletions
    /// would probably fail too.
    pub(crate) fn delete_locations<'a>(&self, locations: impl IntoIterator<Item = &'a str>) -> usize {
        let delete = |location: &&str| {
            let outcome = self.storage.delete(location);
            outcome
                .inspect_err(|error| tracing::warn!(%error, "unreferenced Iceberg files could not be deleted"))
                .is_ok()
        };
        locations.into_iter().take_while(delete).count()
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
        format!("{directory}/{prefix}{}{suffix}", uuid::Uuid::new_v4())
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
