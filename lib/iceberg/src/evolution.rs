//! What a new schema means for a table's partition specs and its sort order. Pure.
//!
//! Java binds every spec of a table to the current schema when it loads the table, even a spec that no file has.

use crate::{
    Error, PartitionField, PartitionSpec, Partitioner, Result, Schema, TableMetadata,
    partition::FIRST_PARTITION_FIELD_ID,
};
use serde_json::Value as Json;

pub(crate) const LAST_PARTITION_ID: &str = "last-partition-id";
pub(crate) const SORT_ORDERS: &str = "sort-orders";
pub(crate) const DEFAULT_SORT_ORDER_ID: &str = "default-sort-order-id";
/// The specification reserves this id for the order without fields.
pub(crate) const UNSORTED: i64 = 0;

impl TableMetadata {
    /// The ids of the top-level columns that a current or earlier partition spec reads. They cannot be dropped.
    pub fn partition_columns(&self) -> Vec<i32> {
        let Ok(schema) = self.schema() else { return Vec::new() };
        let column = |field: &PartitionField| Some(schema.fields[*schema.position(field.source_id)?.first()?].id);
        self.all_partition_fields().filter_map(column).collect()
    }

    /// Fails if readers could not load the table with `schema`. What the current schema has too is no error.
    pub fn check_schema(&self, schema: &Schema) -> Result<()> {
        schema.validate()?;
        let current = self.schema()?;

        for field in self.all_partition_fields() {
            if let Some(column) = current.full_name(field.source_id)
                && schema.field(field.source_id).is_none()
            {
                return Err(Error::Invalid(format!(
                    "column {column:?} cannot be dropped, because the table is or was partitioned by it"
                )));
            }

            let has_conflict = |schema: &Schema| {
                schema.fields.iter().any(|column| column.name == field.name && column.id != field.source_id)
            };
            if has_conflict(schema) && !has_conflict(current) {
                return Err(Error::Invalid(format!(
                    "a new column cannot be named {:?}, because the table has or had a partition field of that name",
                    field.name
                )));
            }
        }
        Partitioner::new(schema, self.default_spec()?).map(drop)
    }

    fn all_partition_fields(&self) -> impl Iterator<Item = &PartitionField> {
        self.partition_specs.iter().flat_map(|spec| &spec.fields)
    }

    pub(crate) fn last_partition_id(&self) -> i32 {
        let stored = self.other.get(LAST_PARTITION_ID).and_then(Json::as_i64).and_then(|id| i32::try_from(id).ok());
        let used = self.all_partition_fields().map(|field| field.field_id);
        used.chain(stored).max().unwrap_or(FIRST_PARTITION_FIELD_ID - 1)
    }

    pub(crate) fn sort_order(&self, id: i64) -> Option<&Json> {
        self.other.get(SORT_ORDERS)?.as_array()?.iter().find(|order| order["order-id"].as_i64() == Some(id))
    }

    /// Whether `schema` has every column of the default sort order. Otherwise Java cannot load the table.
    pub(crate) fn can_sort(&self, schema: &Schema) -> bool {
        let order = self.other.get(DEFAULT_SORT_ORDER_ID).and_then(Json::as_i64).and_then(|id| self.sort_order(id));
        let fields = order.and_then(|order| order["fields"].as_array()).into_iter().flatten();

        let mut sources = fields.filter_map(|field| field["source-id"].as_i64());
        sources.all(|id| schema.all_fields().any(|field| i64::from(field.id) == id))
    }

    /// The default spec with each replaced column's successor in its place. `None` if `schema` replaces none of them.
    pub(crate) fn following_spec(&self, schema: &Schema) -> Result<Option<PartitionSpec>> {
        let (current, spec) = (self.schema()?, self.default_spec()?);
        let mut field_id = self.last_partition_id();
        let mut fields = Vec::new();

        for field in &spec.fields {
            let old = current.fields.iter().find(|old| old.id == field.source_id);
            let successor = old.and_then(|old| {
                schema.fields.iter().find(|new| new.name == old.name && current.field(new.id).is_none())
            });

            match successor {
                None => fields.push(field.clone()),
                Some(column) if field.transform.applies_to(&column.kind) => {
                    // Engines show the partition fields of all specs in one struct, so each needs its own name.
                    field_id += 1;
                    let stem = field.name.trim_end_matches(&format!("_{}", field.field_id));
                    let name = format!("{stem}_{field_id}");
                    fields.push(PartitionField { source_id: column.id, field_id, name, ..field.clone() });
                }
                Some(_) => {}
            }
        }

        Ok((fields != spec.fields).then_some(PartitionSpec { spec_id: self.next_spec_id(), fields }))
    }

    /// The id for a new partition spec.
    pub fn next_spec_id(&self) -> i32 {
        self.partition_specs.iter().map(|spec| spec.spec_id.saturating_add(1)).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Commit, Field, TableUpdate, Transform, Type};
    use serde_json::json;
    use std::collections::BTreeMap;

    fn schema(columns: &[(i32, &str, Type)]) -> Schema {
        let fields = columns.iter().map(|(id, name, kind)| Field::new(*id, *name, false, kind.clone()));
        Schema::new(fields.collect(), Vec::new())
    }

    /// A table with the columns `id` and `at`.
    fn table(transforms: &[(i32, Transform)]) -> TableMetadata {
        let both = schema(&[(1, "id", Type::Long), (2, "at", Type::Timestamp)]);
        TableMetadata::new("t", &both, &PartitionSpec::new(&both, transforms).unwrap(), BTreeMap::new(), 0).unwrap()
    }

    fn retyped(kind: Type) -> Schema {
        schema(&[(1, "id", Type::Long), (3, "at", kind), (2, "at__1", Type::Timestamp)])
    }

    fn alter(table: &TableMetadata, schema: Schema) -> Result<TableMetadata> {
        let commit = Commit::set_schema(table, schema)?;
        commit.requirements.iter().try_for_each(|requirement| requirement.check(table))?;
        table.apply(&commit.updates, "v1", 0)
    }

    #[test]
    fn a_table_that_loses_a_sort_column_becomes_unsorted() {
        let unsorted = table(&[]);
        let mut sorted = unsorted.clone();
        sorted.other[SORT_ORDERS] = json!([{"order-id": 1, "fields": [{"source-id": 2}]}]);
        sorted.other[DEFAULT_SORT_ORDER_ID] = json!(1);

        assert_eq!(alter(&sorted, schema(&[(2, "at", Type::Timestamp)])).unwrap().other, sorted.other);

        let without = schema(&[(1, "id", Type::Long)]);
        let altered = alter(&sorted, without.clone()).unwrap();
        assert_eq!(altered.other[DEFAULT_SORT_ORDER_ID], json!(0));
        assert_eq!(altered.other[SORT_ORDERS][1], json!({"order-id": 0, "fields": []}));

        let outdated = Commit::set_schema(&unsorted, without).unwrap();
        assert!(matches!(sorted.apply(&outdated.updates, "v1", 0), Err(Error::Conflict(_))));
    }

    #[test]
    fn an_earlier_schema_is_selected_by_its_id() {
        let first = table(&[]);
        let second = alter(&first, schema(&[(1, "id", Type::Long)])).unwrap();

        let back = Commit::set_schema(&second, first.schema().unwrap().clone()).unwrap();
        assert_eq!(back.updates, [TableUpdate::SetCurrentSchema { schema_id: first.current_schema_id }]);
    }

    #[test]
    fn the_partitions_follow_a_replaced_column_if_their_transform_applies() {
        let by_day = table(&[(2, Transform::Day)]);

        let altered = alter(&by_day, retyped(Type::Timestamptz)).unwrap();
        let field =
            PartitionField { source_id: 3, field_id: 1001, name: "at_day_1001".to_owned(), transform: Transform::Day };
        assert_eq!(altered.default_spec().unwrap(), &PartitionSpec { spec_id: 1, fields: vec![field] });
        assert_eq!(altered.other[LAST_PARTITION_ID], json!(1001));

        assert!(alter(&by_day, retyped(Type::String)).unwrap().default_spec().unwrap().fields.is_empty());
    }

    #[test]
    fn a_schema_that_an_earlier_spec_cannot_be_bound_to_is_rejected() {
        let mut formerly = table(&[(2, Transform::Identity)]);
        formerly.partition_specs.push(PartitionSpec { spec_id: 1, fields: Vec::new() });
        formerly.default_spec_id = 1;

        for schema in [schema(&[(1, "id", Type::Long)]), retyped(Type::Timestamptz)] {
            assert!(matches!(alter(&formerly, schema), Err(Error::Invalid(_))));
        }
    }
}
