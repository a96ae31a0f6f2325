//! Commits as the REST protocol has them: requirements and updates, and their effect on the metadata.

use crate::{
    Error, MAIN_BRANCH, MetadataLogEntry, Partitioner, Result, Schema, Snapshot, SnapshotLogEntry, SnapshotRef,
    TableMetadata, properties::Properties,
};
use serde::Serialize;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};

/// In `set-current-schema`, the schema that the same commit added.
const LAST_ADDED: i32 = -1;

/// What must hold for a commit to be applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "type", rename_all = "kebab-case", rename_all_fields = "kebab-case")]
#[allow(clippy::enum_variant_names, reason = "the specification's names")]
pub enum TableRequirement {
    /// The table was not replaced.
    AssertTableUuid {
        /// The expected id.
        uuid: String,
    },
    /// A branch or tag has not moved.
    AssertRefSnapshotId {
        /// Its name.
        #[serde(rename = "ref")]
        name: String,
        /// `None` if it must not exist.
        snapshot_id: Option<i64>,
    },
    /// The schema has not changed.
    AssertCurrentSchemaId {
        /// The expected id.
        current_schema_id: i32,
    },
    /// No field id was assigned.
    AssertLastAssignedFieldId {
        /// The expected highest id.
        last_assigned_field_id: i32,
    },
}

/// One change of a table's metadata.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "action", rename_all = "kebab-case", rename_all_fields = "kebab-case")]
pub enum TableUpdate {
    /// Adds a schema. The catalog assigns its id.
    AddSchema {
        /// The schema.
        schema: Schema,
        /// The highest field id afterwards.
        last_column_id: i32,
    },
    /// Selects the current schema.
    SetCurrentSchema {
        /// Its id, or -1 for the one just added.
        schema_id: i32,
    },
    /// Adds a snapshot.
    AddSnapshot {
        /// The snapshot.
        snapshot: Snapshot,
    },
    /// Creates or moves a branch or tag.
    SetSnapshotRef {
        /// Its name.
        ref_name: String,
        /// Its snapshot and retention.
        #[serde(flatten)]
        reference: SnapshotRef,
    },
    /// Removes a branch or tag.
    RemoveSnapshotRef {
        /// Its name.
        ref_name: String,
    },
    /// Raises the format version.
    UpgradeFormatVersion {
        /// The new version.
        format_version: u8,
    },
    /// Expires snapshots.
    RemoveSnapshots {
        /// Their ids.
        snapshot_ids: Vec<i64>,
    },
    /// Sets table properties.
    SetProperties {
        /// Keys and values.
        updates: BTreeMap<String, String>,
    },
    /// Removes table properties.
    RemoveProperties {
        /// Their keys.
        removals: Vec<String>,
    },
}

/// An atomic change, to be sent to the catalog.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Commit {
    /// What must still hold.
    pub requirements: Vec<TableRequirement>,
    /// What changes.
    pub updates: Vec<TableUpdate>,
}

impl Commit {
    /// No updates yet. Requires that the table is the same, and that `refs` have not moved.
    pub(crate) fn on<'a>(metadata: &TableMetadata, refs: impl IntoIterator<Item = &'a str>) -> Self {
        let requirements = vec![TableRequirement::AssertTableUuid { uuid: metadata.table_uuid.clone() }];
        let mut commit = Self { requirements, updates: Vec::new() };
        for name in refs {
            commit.require_unmoved(metadata, name);
        }
        commit
    }

    pub(crate) fn require_unmoved(&mut self, metadata: &TableMetadata, name: &str) {
        let unmoved =
            TableRequirement::AssertRefSnapshotId { name: name.to_owned(), snapshot_id: metadata.head_id(name) };
        if !self.requirements.contains(&unmoved) {
            self.requirements.push(unmoved);
        }
    }

    /// Replaces the current schema. New fields must have ids above the table's `last_column_id`.
    pub fn set_schema(metadata: &TableMetadata, mut schema: Schema) -> Result<Self> {
        schema.validate()?;
        Partitioner::new(&schema, metadata.default_spec()?)?;
        schema.schema_id = metadata.next_schema_id();
        let mut commit = Self::on(metadata, []);
        commit.requirements.extend([
            TableRequirement::AssertCurrentSchemaId { current_schema_id: metadata.current_schema_id },
            TableRequirement::AssertLastAssignedFieldId { last_assigned_field_id: metadata.last_column_id },
        ]);
        let last_column_id = metadata.last_column_id.max(schema.highest_field_id());
        commit.updates = vec![
            TableUpdate::AddSchema { schema, last_column_id },
            TableUpdate::SetCurrentSchema { schema_id: LAST_ADDED },
        ];
        Ok(commit)
    }

    /// Gives this commit's snapshot a schema, which is added to the table if it is new. Unless it `is_current`, readers
    /// keep the schema that they have, and only its field ids are reserved.
    pub fn use_schema(&mut self, metadata: &TableMetadata, schema: &Schema, is_current: bool) -> Result<()> {
        let id = metadata.schema_id_for(schema);
        let Self { requirements, mut updates } = Self::set_schema(metadata, schema.clone())?;
        if id != metadata.next_schema_id() {
            updates = vec![TableUpdate::SetCurrentSchema { schema_id: id }];
        }
        if !is_current || id == metadata.current_schema_id {
            updates.pop();
        }
        for update in &mut self.updates {
            if let TableUpdate::AddSnapshot { snapshot } = update {
                snapshot.schema_id = Some(id);
            }
        }
        self.updates.splice(..0, updates);
        self.requirements.retain(|own| !requirements.contains(own));
        self.requirements.extend(requirements);
        Ok(())
    }

    /// Also removes a branch, with its snapshots after the sequence number `base`. Their files become orphans, unless
    /// another snapshot has them.
    pub fn remove_branch(&mut self, metadata: &TableMetadata, branch: &str, base: i64) {
        self.require_unmoved(metadata, branch);
        self.updates.push(TableUpdate::RemoveSnapshotRef { ref_name: branch.to_owned() });
        let is_named = |id: i64| metadata.refs.iter().any(|(name, other)| name != branch && other.snapshot_id == id);
        let own = metadata.ancestors(branch).take_while(|it| it.sequence_number > base && !is_named(it.snapshot_id));
        // Older Java catalogs accept only one id in an update.
        self.updates.extend(own.map(|it| TableUpdate::RemoveSnapshots { snapshot_ids: vec![it.snapshot_id] }));
    }

    /// Changes table properties, provided that `branch` has not moved.
    pub fn set_properties(
        metadata: &TableMetadata,
        branch: &str,
        set: BTreeMap<String, String>,
        remove: Vec<String>,
    ) -> Self {
        Self::on(metadata, [branch]).with_properties(set, remove)
    }

    pub(crate) fn with_properties(mut self, updates: BTreeMap<String, String>, removals: Vec<String>) -> Self {
        if !removals.is_empty() {
            self.updates.push(TableUpdate::RemoveProperties { removals });
        }
        if !updates.is_empty() {
            self.updates.push(TableUpdate::SetProperties { updates });
        }
        self
    }
}

impl TableRequirement {
    /// Returns [`Error::Conflict`] unless it holds.
    pub fn check(&self, metadata: &TableMetadata) -> Result<()> {
        let change = match self {
            Self::AssertTableUuid { uuid } if !uuid.eq_ignore_ascii_case(&metadata.table_uuid) => {
                "the table was replaced".to_owned()
            }
            Self::AssertRefSnapshotId { name, snapshot_id } if metadata.head_id(name) != *snapshot_id => {
                format!("branch or tag {name:?} has changed")
            }
            Self::AssertCurrentSchemaId { current_schema_id } if metadata.current_schema_id != *current_schema_id => {
                "the table's schema has changed".to_owned()
            }
            Self::AssertLastAssignedFieldId { last_assigned_field_id: id } if metadata.last_column_id != *id => {
                "a column was added to the table".to_owned()
            }
            _ => return Ok(()),
        };
        Err(Error::Conflict(format!("{change} since the commit was prepared")))
    }
}

impl TableMetadata {
    /// The metadata after `updates`. This version, stored at `previous_location`, enters the metadata log.
    pub fn apply(&self, updates: &[TableUpdate], previous_location: &str, now_ms: i64) -> Result<Self> {
        self.check_version()?;
        let mut next = self.clone();
        // Keep the timestamps monotonic despite clock skew between nodes, because Java rejects logs that run backwards.
        next.last_updated_ms = now_ms.max(self.last_updated_ms);
        let mut added_schema = None;
        for update in updates {
            match update {
                TableUpdate::AddSchema { schema, last_column_id } => {
                    added_schema = Some(next.add_schema(schema, *last_column_id)?);
                }
                TableUpdate::SetCurrentSchema { schema_id } => {
                    next.current_schema_id = added_schema.filter(|_| *schema_id == LAST_ADDED).unwrap_or(*schema_id);
                    next.reset_unbound_sort_order()?;
                }
                TableUpdate::AddSnapshot { snapshot } => next.add_snapshot(snapshot)?,
                TableUpdate::SetSnapshotRef { ref_name, reference } => next.set_ref(ref_name, reference)?,
                TableUpdate::RemoveSnapshotRef { ref_name } => {
                    next.refs.remove(ref_name);
                    next.current_snapshot_id.take_if(|_| ref_name == MAIN_BRANCH);
                }
                TableUpdate::UpgradeFormatVersion { format_version } => {
                    next.format_version = next.format_version.max(*format_version);
                    next.check_version()?;
                    next.next_row_id = next.next_row_id.or(next.is_version_3().then_some(0));
                }
                TableUpdate::RemoveSnapshots { snapshot_ids } => next.remove_snapshots(snapshot_ids)?,
                TableUpdate::SetProperties { updates } => next.properties.extend(updates.clone()),
                TableUpdate::RemoveProperties { removals } => next.properties.retain(|key, _| !removals.contains(key)),
            }
        }
        let entry =
            MetadataLogEntry { metadata_file: previous_location.to_owned(), timestamp_ms: self.last_updated_ms };
        next.metadata_log.push(entry);
        let kept = Properties(&next.properties).previous_versions()?;
        next.metadata_log.drain(..next.metadata_log.len().saturating_sub(kept));
        Ok(next)
    }

    /// The id that a schema has in this table, or that it gets when it is added.
    pub fn schema_id_for(&self, schema: &Schema) -> i32 {
        let identifiers = |schema: &Schema| schema.identifier_field_ids.iter().copied().collect::<BTreeSet<_>>();
        let is_same = |known: &&Schema| known.fields == schema.fields && identifiers(known) == identifiers(schema);
        let known = self.schema().ok().into_iter().chain(&self.schemas).find(is_same);
        known.map_or_else(|| self.next_schema_id(), |known| known.schema_id)
    }

    fn next_schema_id(&self) -> i32 {
        self.schemas.iter().map(|schema| schema.schema_id.saturating_add(1)).max().unwrap_or(0)
    }

    fn add_schema(&mut self, schema: &Schema, last_column_id: i32) -> Result<i32> {
        schema.validate()?;
        self.last_column_id = self.last_column_id.max(last_column_id).max(schema.highest_field_id());
        let schema_id = self.schema_id_for(schema);
        if schema_id == self.next_schema_id() {
            self.schemas.push(Schema { schema_id, ..schema.clone() });
        }
        Ok(schema_id)
    }

    /// Java cannot load a table whose default sort order has a column that the current schema lacks.
    fn reset_unbound_sort_order(&mut self) -> Result<()> {
        let columns: BTreeSet<_> = self.schema()?.all_fields().map(|field| i64::from(field.id)).collect();
        let default_id = self.other.get("default-sort-order-id").and_then(Json::as_i64);
        let Some(Json::Array(orders)) = self.other.get_mut("sort-orders") else { return Ok(()) };

        let order = orders.iter().find(|order| order["order-id"].as_i64() == default_id);
        let fields = order.and_then(|order| order["fields"].as_array()).into_iter().flatten();
        if fields.filter_map(|field| field["source-id"].as_i64()).all(|id| columns.contains(&id)) {
            return Ok(());
        }

        // The id 0 is reserved for the unsorted order.
        if orders.iter().all(|order| order["order-id"].as_i64() != Some(0)) {
            orders.push(json!({"order-id": 0, "fields": []}));
        }
        self.other.insert("default-sort-order-id".to_owned(), json!(0));
        Ok(())
    }

    fn add_snapshot(&mut self, snapshot: &Snapshot) -> Result<()> {
        let Snapshot { snapshot_id, sequence_number, .. } = *snapshot;
        if sequence_number <= self.last_sequence_number || self.snapshot(snapshot_id).is_some() {
            return Err(Error::Conflict(format!(
                "another commit has used snapshot id {snapshot_id} or sequence number {sequence_number}"
            )));
        }
        if self.is_version_3() {
            // A snapshot without row ids was prepared before the table was upgraded.
            let first = snapshot.first_row_id.filter(|first| *first >= self.next_row_id.unwrap_or(0));
            let next = first.zip(snapshot.added_rows).map(|(first, added)| first.saturating_add(added));
            let stale = || Error::Conflict(format!("snapshot {snapshot_id} does not begin at the table's next row id"));
            self.next_row_id = Some(next.ok_or_else(stale)?);
        }
        self.last_sequence_number = sequence_number;
        self.last_updated_ms = self.last_updated_ms.max(snapshot.timestamp_ms);
        self.snapshots.push(snapshot.clone());
        Ok(())
    }

    fn set_ref(&mut self, name: &str, reference: &SnapshotRef) -> Result<()> {
        let snapshot_id = reference.snapshot_id;
        if self.snapshot(snapshot_id).is_none() {
            return Err(Error::Invalid(format!("{name:?} cannot name snapshot {snapshot_id}, which does not exist")));
        }
        if name == MAIN_BRANCH && self.current_snapshot_id.replace(snapshot_id) != Some(snapshot_id) {
            self.snapshot_log.push(SnapshotLogEntry { snapshot_id, timestamp_ms: self.last_updated_ms });
        }
        self.refs.insert(name.to_owned(), reference.clone());
        Ok(())
    }

    fn remove_snapshots(&mut self, ids: &[i64]) -> Result<()> {
        let mut named = self.refs.values().map(|reference| reference.snapshot_id).chain(self.current_snapshot_id);
        if let Some(id) = named.find(|id| ids.contains(id)) {
            return Err(Error::Conflict(format!("snapshot {id} cannot expire: a branch or tag names it")));
        }
        self.snapshots.retain(|snapshot| !ids.contains(&snapshot.snapshot_id));
        // A log with a gap would make time travel return the wrong snapshot.
        if let Some(last) = self.snapshot_log.iter().rposition(|entry| ids.contains(&entry.snapshot_id)) {
            self.snapshot_log.drain(..=last);
        }
        for key in ["statistics", "partition-statistics"] {
            if let Some(Json::Array(files)) = self.other.get_mut(key) {
                files.retain(|file| file["snapshot-id"].as_i64().is_none_or(|id| !ids.contains(&id)));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Field, PartitionSpec, Type};

    #[test]
    fn a_table_that_loses_a_sort_column_becomes_unsorted() {
        let schema = |ids: &[i32]| {
            Schema::new(ids.iter().map(|id| Field::new(*id, format!("c{id}"), false, Type::Long)).collect(), Vec::new())
        };
        let both = schema(&[1, 2]);
        let spec = PartitionSpec::new(&both, &[]).unwrap();

        let mut table = TableMetadata::new("t", &both, &spec, BTreeMap::new(), 0).unwrap();
        table.other["sort-orders"] = json!([{"order-id": 1, "fields": [{"source-id": 2}]}]);
        table.other["default-sort-order-id"] = json!(1);

        let keeping = |id: i32| {
            let commit = Commit::set_schema(&table, schema(&[id])).unwrap();
            table.apply(&commit.updates, "v1", 0).unwrap().other
        };
        assert_eq!(keeping(2), table.other);
        assert_eq!(keeping(1)["default-sort-order-id"], json!(0));
        assert_eq!(keeping(1)["sort-orders"][1], json!({"order-id": 0, "fields": []}));
    }
}
