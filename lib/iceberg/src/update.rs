//! Commits as the REST protocol has them: requirements and updates, and their effect on the metadata.

use crate::{
    Error, MAIN_BRANCH, MetadataLogEntry, PartitionSpec, Result, Schema, Snapshot, SnapshotLogEntry, SnapshotRef,
    TableMetadata,
    evolution::{DEFAULT_SORT_ORDER_ID, LAST_PARTITION_ID, SORT_ORDERS, UNSORTED},
    properties::Properties,
};
use serde::Serialize;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};

/// Stands for the schema or the partition spec that the same commit added.
const LAST_ADDED: i32 = -1;
/// A version's file stays as long as a replaced snapshot, because Java's Hadoop catalog fails a running job whose
/// version is deleted.
const RECENT_MS: i64 = 31 * 60_000;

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
    /// The partition spec for new files has not changed.
    AssertDefaultSpecId {
        /// The expected id.
        default_spec_id: i32,
    },
    /// No partition field was added.
    AssertLastAssignedPartitionId {
        /// The expected highest id.
        last_assigned_partition_id: i32,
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
    /// Adds a partition spec.
    AddSpec {
        /// The spec.
        spec: PartitionSpec,
    },
    /// Selects the partition spec for new files.
    SetDefaultSpec {
        /// Its id, or -1 for the one just added.
        spec_id: i32,
    },
    /// Adds a sort order.
    AddSortOrder {
        /// The order, as the metadata file has it.
        sort_order: Json,
    },
    /// Selects the sort order.
    SetDefaultSortOrder {
        /// Its id.
        sort_order_id: i64,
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
    /// Removes schemas that are not current, and that no snapshot has.
    RemoveSchemas {
        /// Their ids.
        schema_ids: Vec<i32>,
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
    ///
    /// The partition spec follows a column that a new one of its name replaces. A table that loses a sort column
    /// becomes unsorted.
    pub fn set_schema(metadata: &TableMetadata, schema: Schema) -> Result<Self> {
        let mut commit = Self::for_schema(metadata, &schema)?;

        // Java reuses an equal schema, as after a migration was rolled back, and then has no last added one.
        let id = metadata.schema_id_for(&schema);
        if id == metadata.next_schema_id() {
            commit.select_schema(metadata, &schema, LAST_ADDED)?;
            commit.updates.insert(0, schema_addition(metadata, schema));
        } else {
            commit.select_schema(metadata, &schema, id)?;
        }
        Ok(commit)
    }

    /// No updates yet. Checks `schema`, and requires that the table's own has not changed.
    fn for_schema(metadata: &TableMetadata, schema: &Schema) -> Result<Self> {
        metadata.check_schema(schema)?;

        let mut commit = Self::on(metadata, []);
        commit.requirements.extend([
            TableRequirement::AssertCurrentSchemaId { current_schema_id: metadata.current_schema_id },
            TableRequirement::AssertLastAssignedFieldId { last_assigned_field_id: metadata.last_column_id },
        ]);
        Ok(commit)
    }

    /// Adds the updates that make `schema` the current one, with a partition spec and a sort order that fit it.
    fn select_schema(&mut self, metadata: &TableMetadata, schema: &Schema, schema_id: i32) -> Result<()> {
        if !metadata.can_sort(schema) {
            if metadata.sort_order(UNSORTED).is_none() {
                let sort_order = json!({"order-id": UNSORTED, "fields": []});
                self.updates.push(TableUpdate::AddSortOrder { sort_order });
            }
            self.updates.push(TableUpdate::SetDefaultSortOrder { sort_order_id: UNSORTED });
        }

        self.updates.push(TableUpdate::SetCurrentSchema { schema_id });

        if let Some(spec) = metadata.following_spec(schema)? {
            self.select_spec(metadata, spec);
        }
        Ok(())
    }

    /// Adds the updates that make `spec` the one for new files. If it is new, it must have the table's next spec id.
    pub fn select_spec(&mut self, metadata: &TableMetadata, spec: PartitionSpec) {
        self.requirements.extend([
            TableRequirement::AssertDefaultSpecId { default_spec_id: metadata.default_spec_id },
            TableRequirement::AssertLastAssignedPartitionId {
                last_assigned_partition_id: metadata.last_partition_id(),
            },
        ]);

        // Java reuses an equal spec, such as an earlier one without fields, and then has no last added one.
        match metadata.partition_specs.iter().find(|known| known.fields == spec.fields) {
            Some(known) => self.updates.push(TableUpdate::SetDefaultSpec { spec_id: known.spec_id }),
            None => {
                self.updates
                    .extend([TableUpdate::AddSpec { spec }, TableUpdate::SetDefaultSpec { spec_id: LAST_ADDED }]);
            }
        }
    }

    /// Gives this commit's snapshot a schema, which is added to the table if it is new. Unless it `is_current`, readers
    /// keep the schema that they have, and only its field ids are reserved.
    pub fn use_schema(&mut self, metadata: &TableMetadata, schema: &Schema, is_current: bool) -> Result<()> {
        let id = metadata.schema_id_for(schema);
        let is_new = id == metadata.next_schema_id();

        let mut change = Self::for_schema(metadata, schema)?;
        if is_new {
            change.updates.push(schema_addition(metadata, schema.clone()));
        }
        if is_current && id != metadata.current_schema_id {
            change.select_schema(metadata, schema, if is_new { LAST_ADDED } else { id })?;
        }

        let Self { requirements, updates } = change;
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

    /// Changes the retention of each branch that this commit moves.
    pub fn change_retention(&mut self, change: impl Fn(&mut SnapshotRef)) {
        for update in &mut self.updates {
            if let TableUpdate::SetSnapshotRef { reference, .. } = update {
                change(reference);
            }
        }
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

fn schema_addition(metadata: &TableMetadata, schema: Schema) -> TableUpdate {
    let last_column_id = metadata.last_column_id.max(schema.highest_field_id());
    TableUpdate::AddSchema { schema: Schema { schema_id: metadata.next_schema_id(), ..schema }, last_column_id }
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
            Self::AssertDefaultSpecId { default_spec_id } if metadata.default_spec_id != *default_spec_id => {
                "the table's partition spec has changed".to_owned()
            }
            Self::AssertLastAssignedPartitionId { last_assigned_partition_id: id }
                if metadata.last_partition_id() != *id =>
            {
                "a partition field was added to the table".to_owned()
            }
            _ => return Ok(()),
        };
        Err(Error::Conflict(format!("{change} since the commit was prepared")))
    }
}

impl TableMetadata {
    /// The metadata after `updates`. This version, stored at `previous_location`, enters the metadata log.
    pub fn apply(&self, updates: &[TableUpdate], previous_location: &str, now_ms: i64) -> Result<Self> {
        self.apply_keeping(updates, previous_location, now_ms, None)
    }

    /// As [`Self::apply`], but the metadata log keeps the version of the time `kept_ms`, and all later ones.
    pub fn apply_keeping(
        &self,
        updates: &[TableUpdate],
        previous_location: &str,
        now_ms: i64,
        kept_ms: Option<i64>,
    ) -> Result<Self> {
        self.check_version()?;
        let mut next = self.clone();
        // Keep the timestamps monotonic despite clock skew between nodes, because Java rejects logs that run backwards.
        next.last_updated_ms = now_ms.max(self.last_updated_ms);
        let mut added_schema = None;
        let mut added_spec = None;
        for update in updates {
            match update {
                TableUpdate::AddSchema { schema, last_column_id } => {
                    added_schema = Some(next.add_schema(schema, *last_column_id)?);
                }
                TableUpdate::SetCurrentSchema { schema_id } => {
                    next.current_schema_id = added_schema.filter(|_| *schema_id == LAST_ADDED).unwrap_or(*schema_id);
                    if !next.can_sort(next.schema()?) {
                        return Err(Error::Conflict("the table is now sorted by a column that is dropped".to_owned()));
                    }
                }
                TableUpdate::AddSpec { spec } => added_spec = Some(next.add_spec(spec)?),
                TableUpdate::SetDefaultSpec { spec_id } => {
                    next.default_spec_id = added_spec.filter(|_| *spec_id == LAST_ADDED).unwrap_or(*spec_id);
                    next.default_spec()?;
                }
                TableUpdate::AddSortOrder { sort_order } => {
                    if let Json::Array(orders) = next.other.entry(SORT_ORDERS).or_insert_with(|| json!([])) {
                        orders.push(sort_order.clone());
                    }
                }
                TableUpdate::SetDefaultSortOrder { sort_order_id } => {
                    next.other.insert(DEFAULT_SORT_ORDER_ID.to_owned(), json!(sort_order_id));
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
                TableUpdate::RemoveSchemas { schema_ids } => next.remove_schemas(schema_ids)?,
                TableUpdate::SetProperties { updates } => next.properties.extend(updates.clone()),
                TableUpdate::RemoveProperties { removals } => next.properties.retain(|key, _| !removals.contains(key)),
            }
        }
        let entry =
            MetadataLogEntry { metadata_file: previous_location.to_owned(), timestamp_ms: self.last_updated_ms };
        next.metadata_log.push(entry);

        let count_after = |time_ms: i64| next.metadata_log.iter().filter(|entry| entry.timestamp_ms > time_ms).count();
        let recent = count_after(next.last_updated_ms.saturating_sub(RECENT_MS));
        let needed = kept_ms.map_or(0, |kept_ms| count_after(kept_ms) + 1);
        let kept = Properties(&next.properties).previous_versions(recent, needed)?;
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

    fn remove_schemas(&mut self, ids: &[i32]) -> Result<()> {
        let mut used = self.snapshots.iter().filter_map(|snapshot| snapshot.schema_id).chain([self.current_schema_id]);
        if let Some(id) = used.find(|id| ids.contains(id)) {
            return Err(Error::Conflict(format!("schema {id} cannot be removed: it is in use")));
        }

        self.schemas.retain(|schema| !ids.contains(&schema.schema_id));
        Ok(())
    }

    fn add_spec(&mut self, spec: &PartitionSpec) -> Result<i32> {
        if self.spec(spec.spec_id).is_ok() {
            return Err(Error::Conflict(format!("another commit has added partition spec {}", spec.spec_id)));
        }

        self.partition_specs.push(spec.clone());
        let last_id = self.last_partition_id();
        self.other.insert(LAST_PARTITION_ID.to_owned(), json!(last_id));
        Ok(spec.spec_id)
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
