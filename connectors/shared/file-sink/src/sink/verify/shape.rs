//! Finds the key and the table's own columns among the fields of a change row. Pure.

use super::cells::kind_of;
use levada_connector_api::{
    Config, Field, Schema,
    verify::{Column, Layout},
};
use levada_connector_support::change_events::{COLUMN_NAME, EVENT_FIELD_NAME};

/// The names of the columns that `ChangeRows` adds.
pub struct AddedColumns {
    /// The kind of a change.
    pub operation: String,
    /// The order of the changes.
    pub offset: String,
    /// The row that an update has replaced, in a table without a key.
    pub old_row: String,
    /// When the change was committed.
    pub commit_time: String,
}

/// Why no query can find a table's current rows.
#[derive(Debug, thiserror::Error)]
#[error("its files lack the column {0}, so they do not show the current rows; check the sink's transforms")]
pub struct MissingColumn(pub String);

impl AddedColumns {
    /// For the sink with this configuration.
    pub fn of(config: &Config) -> Self {
        let prefix = config.get("transforms.changes.prefix").map_or("__", |prefix| prefix.trim());
        Self {
            operation: format!("{prefix}op"),
            offset: format!("{prefix}offset"),
            old_row: format!("{prefix}before"),
            commit_time: format!("{prefix}commit_time"),
        }
    }

    /// The layout of records with these schemas.
    pub fn layout(&self, table: &str, key: Option<&Schema>, row: &Schema) -> Result<Layout, MissingColumn> {
        if row.field(&self.offset).is_none() {
            return Err(MissingColumn(self.offset.clone()));
        }

        // Several rows can share a key that has a nullable column.
        let key = key.filter(|key| key.fields.iter().all(|field| !field.schema.optional));
        let key_fields = key.iter().flat_map(|key| &key.fields).map(|field| counterpart(field, row));
        let key_fields = key_fields.collect::<Result<Vec<_>, _>>()?;

        let mut taken = vec![&self.operation, &self.offset, &self.commit_time];
        taken.extend(key_fields.iter().map(|field| &field.name));
        if key_fields.is_empty() {
            taken.push(&self.old_row);
        }

        let others = row.fields.iter().filter(|field| !taken.contains(&&field.name));
        let columns = key_fields.iter().copied().chain(others);
        let columns = columns.map(|field| Column::new(&field.name, kind_of(&field.schema))).collect();
        Ok(Layout::new(table, columns, key_fields.len()))
    }
}

/// The field of `row` that has the value of a key's field.
fn counterpart<'a>(key: &Field, row: &'a Schema) -> Result<&'a Field, MissingColumn> {
    // A key has only the adjusted name, from which the column's own cannot be derived.
    if let Some(renamed) =
        row.fields.iter().find(|field| field.schema.parameters.get(EVENT_FIELD_NAME) == Some(&key.name))
    {
        return Ok(renamed);
    }

    let original = key.schema.parameters.get(COLUMN_NAME).unwrap_or(&key.name);
    let by_parameter = row.fields.iter().find(|field| field.schema.parameters.get(COLUMN_NAME) == Some(original));
    let by_name = || row.field(original).or_else(|| row.field(&key.name)).map(|(_, field)| field);
    by_parameter.or_else(by_name).ok_or_else(|| MissingColumn(original.clone()))
}
