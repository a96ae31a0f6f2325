//! The columns that the preset's transform adds to the rows of a change log.

use levada_connector_api::{
    Config, Schema, SchemaType, SinkRecord, Value,
    block::{RecordRef, ValueRef},
};
use std::sync::Arc;

/// Their names.
#[derive(Clone, Debug)]
pub(super) struct ChangeColumns {
    operation: String,
    offset: String,
    commit_time: String,
    /// The row before an update, in a table without a key.
    pub old_row: String,
}

impl ChangeColumns {
    pub(super) fn of(config: &Config) -> Self {
        let prefix = config.get("transforms.changes.prefix").map_or("__", |prefix| prefix.trim());
        Self {
            operation: format!("{prefix}op"),
            offset: format!("{prefix}offset"),
            commit_time: format!("{prefix}commit_time"),
            old_row: format!("{prefix}before"),
        }
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        [&self.operation, &self.offset, &self.commit_time, &self.old_row].into_iter().any(|own| own == name)
    }

    /// The schema of a row that has only the operation and the offset.
    pub(super) fn schema(&self) -> Schema {
        let columns = [(self.operation.as_str(), SchemaType::String), (self.offset.as_str(), SchemaType::Int64)];
        Schema::structure(columns.map(|(name, kind)| (name, Arc::new(Schema::new(kind)))))
    }

    pub(super) fn is_truncation(&self, record: RecordRef<'_>) -> bool {
        self.operation(record) == Some("t")
    }

    pub(super) fn is_read(&self, record: RecordRef<'_>) -> bool {
        self.operation(record) == Some("r")
    }

    /// Whether a restored source sends this record again, and a second copy leaves the current rows right. It does not
    /// repeat a read or the truncation before one, and a row without a key would count twice.
    pub(super) fn is_repeatable(&self, record: RecordRef<'_>) -> bool {
        let ValueRef::Struct(key) = record.key() else { return false };

        // Several rows can share a key with a nullable column.
        matches!(self.operation(record), Some("c" | "u" | "d"))
            && key.schema().fields.iter().all(|field| !field.schema.optional)
    }

    fn operation<'a>(&self, record: RecordRef<'a>) -> Option<&'a str> {
        let ValueRef::Struct(row) = record.value() else { return None };

        // Without the preset's transform, the value is the whole event.
        let from_end = |name: &str| row.schema().fields.iter().rposition(|field| field.name == name);
        let index = from_end(&self.operation).or_else(|| from_end("op"))?;
        let ValueRef::String(operation) = row.get(index)? else { return None };
        Some(operation)
    }

    /// The record with `base` added to its offset column.
    pub(super) fn shifted(&self, record: RecordRef<'_>, base: i64) -> SinkRecord {
        let mut record = record.unpack().into_owned();
        if let Value::Struct(row) = &mut record.value
            && let Some(index) = row.schema.field(&self.offset).map(|(index, _)| index)
            && let Some(Value::Int64(offset)) = Arc::make_mut(row).values.get_mut(index)
        {
            *offset = offset.saturating_add(base);
        }
        record
    }
}
