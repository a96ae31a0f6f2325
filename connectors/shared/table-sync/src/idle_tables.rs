//! What a change log's sinks need to know of the tables that send no records: the empty ones, and those that are gone.
//!
//! A source stores it in its histories, and the worker passes it on. So the topics have nothing of it.

use crate::{change::Revision, format::StoredSchema};
use levada_connector_api::{Headers, Schema, SinkRecord, TimestampType, Value, declare_extensions};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

declare_extensions! {
    /// Asks a sink task to create the tables of these topics, with the schemas that their records would have after the
    /// transforms. Returns the topics that need no further request.
    pub CreateEmptyTables = "create_empty_tables" { tables: BTreeMap<String, RowSchemas> } -> Vec<String>;

    /// Asks the worker for the [`GoneTables`] of all sources.
    pub ReadGoneTables = "gone_tables" {} -> GoneTables;
}

/// By topic, the tables that a source no longer captures. `None` if such a topic has a table again.
pub type GoneTables = BTreeMap<String, Option<GoneTable>>;

/// A table that was renamed, dropped or excluded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoneTable {
    /// Its qualified name until then.
    pub name: String,
    /// It grows if the name loses a table again.
    pub revision: Revision,
}

/// Whether a table has had rows for its topic. It is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Contents {
    /// No query has shown it.
    #[default]
    Unknown,
    /// It has none. Its first event would have these schemas.
    Empty(RowSchemas),
    /// It has, so its records show its columns, even after it is emptied.
    Rows,
}

/// The schemas of a row and of its key. It is a stored format, and cheap to copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredSchemas", into = "StoredSchemas")]
pub struct RowSchemas(Arc<StoredSchemas>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredSchemas {
    row: StoredSchema,
    key: Option<StoredSchema>,
}

impl From<StoredSchemas> for RowSchemas {
    fn from(stored: StoredSchemas) -> Self {
        Self(Arc::new(stored))
    }
}

impl From<RowSchemas> for StoredSchemas {
    fn from(schemas: RowSchemas) -> Self {
        Arc::unwrap_or_clone(schemas.0)
    }
}

impl RowSchemas {
    /// Leaves out defaults, which could show hidden values (invariant 16).
    pub fn new(row: &Schema, key: Option<&Schema>) -> Self {
        StoredSchemas { row: StoredSchema::of(row), key: key.map(StoredSchema::of) }.into()
    }

    /// A record of `topic` that has these schemas, and null in each field.
    pub fn record(&self, topic: &str) -> SinkRecord {
        let StoredSchemas { row, key } = self.clone().into();
        let row = row.into_schema();
        let key = key.map(StoredSchema::into_schema);
        let nulls = |schema: &Arc<Schema>| Value::structure(Arc::clone(schema), vec![Value::Null; schema.fields.len()]);

        SinkRecord {
            topic: topic.into(),
            partition: 0,
            offset: 0,
            key: key.as_ref().map_or(Value::Null, nulls),
            key_schema: key,
            value: nulls(&row),
            value_schema: Some(row),
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            headers: Headers::new(),
            original_topic: None,
        }
    }
}
