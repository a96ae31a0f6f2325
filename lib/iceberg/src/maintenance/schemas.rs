//! Removes the schemas that an expiry has left unused. Each commit rewrites all of a table's schemas.

use super::step::Step;
use crate::{Commit, MAIN_BRANCH, RefKind, Result, TableMetadata, TableRequirement, TableUpdate};
use std::collections::BTreeSet;

/// The ids of the schemas that can go, in a table whose writer commits to `branch`.
fn unused(metadata: &TableMetadata, branch: &str) -> Vec<i32> {
    // The writer of another branch may use a schema that is not current, and that its head does not name.
    let is_other = |name: &str, kind| kind == RefKind::Branch && name != MAIN_BRANCH && name != branch;
    if metadata.refs.iter().any(|(name, reference)| is_other(name, reference.kind)) {
        return Vec::new();
    }

    let named = metadata.snapshots.iter().map(|snapshot| snapshot.schema_id);
    let Some(mut kept) = named.collect::<Option<BTreeSet<_>>>() else { return Vec::new() };

    // A running commit may name any later schema. The highest id stays too, so that none is assigned twice.
    let Some(newest_id) = kept.last().copied() else { return Vec::new() };
    kept.insert(metadata.current_schema_id);

    // The manifests of a partition spec need a schema that has its columns.
    for spec in &metadata.partition_specs {
        let mut schemas = metadata.schemas_by_recency();
        let bound = schemas.find(|schema| spec.fields.iter().all(|field| schema.field(field.source_id).is_some()));
        kept.extend(bound.map(|schema| schema.schema_id));
    }

    let ids = metadata.schemas.iter().map(|schema| schema.schema_id);
    ids.filter(|id| *id < newest_id && !kept.contains(id)).collect()
}

impl Step<'_> {
    /// This needs a commit of its own, because older REST catalogs reject the update.
    pub(super) fn remove_unused_schemas(&mut self) -> Result<()> {
        if unused(&self.table.metadata, self.options.branch).is_empty() {
            return Ok(());
        }

        let _turn = self.take_turn()?;
        let metadata = &self.table.metadata;
        let schema_ids = unused(metadata, self.options.branch);
        if schema_ids.is_empty() {
            return Ok(());
        }

        let mut commit = Commit::on(metadata, metadata.refs.keys().map(String::as_str));
        let current_schema_id = metadata.current_schema_id;
        commit.requirements.push(TableRequirement::AssertCurrentSchemaId { current_schema_id });
        commit.updates.push(TableUpdate::RemoveSchemas { schema_ids });

        self.commit(&commit).unwrap_or_else(|error| {
            tracing::debug!(table = %self.ident, %error, "the unused schemas stay until the next expiry");
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Error, Field, PartitionSpec, Schema, Snapshot, SnapshotRef, Transform, Type};
    use std::collections::BTreeMap;

    fn schema(schema_id: i32) -> Schema {
        Schema { schema_id, ..Schema::new(vec![Field::new(schema_id + 1, "a", false, Type::Int)], Vec::new()) }
    }

    /// The schemas 0 to 5 have one column each, and the last one is current.
    fn table(snapshots: &[Option<i32>]) -> TableMetadata {
        let snapshot = |schema_id: &Option<i32>| Snapshot { schema_id: *schema_id, ..Snapshot::default() };
        TableMetadata {
            schemas: (0..=5).map(schema).collect(),
            snapshots: snapshots.iter().map(snapshot).collect(),
            ..TableMetadata::new("t", &schema(5), &PartitionSpec::default(), BTreeMap::new(), 0).unwrap()
        }
    }

    #[test]
    fn a_schema_stays_for_a_snapshot_a_spec_or_another_branch() {
        let mut metadata = table(&[Some(1), Some(3)]);
        assert_eq!(unused(&metadata, MAIN_BRANCH), [0, 2]);
        assert!(unused(&table(&[None, Some(3)]), MAIN_BRANCH).is_empty());

        metadata.partition_specs.push(PartitionSpec::new(&schema(0), &[(1, Transform::Identity)]).unwrap());
        assert_eq!(unused(&metadata, MAIN_BRANCH), [2]);

        metadata.refs.insert("other".to_owned(), SnapshotRef::default());
        assert!(unused(&metadata, MAIN_BRANCH).is_empty());
        assert_eq!(unused(&metadata, "other"), [2]);
    }

    #[test]
    fn the_removal_of_a_schema_that_is_in_use_conflicts() {
        let remove = |id| table(&[Some(3)]).apply(&[TableUpdate::RemoveSchemas { schema_ids: vec![id] }], "v1", 0);

        assert_eq!(remove(0).unwrap().schemas.len(), 5);
        assert!([3, 5].map(remove).iter().all(|outcome| matches!(outcome, Err(Error::Conflict(_)))));
    }
}
