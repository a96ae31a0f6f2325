//! Which tables and columns are captured, and keys that are not the primary key.

use crate::{
    config::CaptureConfig,
    mask::Masks,
    pattern::{Choice, KeyColumns, Patterns},
};

/// What is captured.
#[derive(Clone, Debug)]
pub struct Filters {
    schemas: Choice,
    tables: Choice,
    columns: Choice,
    propagated_columns: Patterns,
    propagated_types: Patterns,
    keys: KeyColumns,
    is_system: fn(&str, &str) -> bool,
}

impl Filters {
    /// `schemas` chooses the namespaces, and `is_system` tells by namespace and name which tables belong to the server.
    pub fn new(config: &CaptureConfig, schemas: Choice, is_system: fn(&str, &str) -> bool) -> Self {
        Self {
            schemas,
            is_system,
            tables: Choice::new(config.table_include.as_deref(), config.table_exclude.as_deref()),
            columns: Choice::new(config.column_include.as_deref(), config.column_exclude.as_deref()),
            propagated_columns: Patterns::new(config.column_propagate.as_deref().unwrap_or_default()),
            propagated_types: Patterns::new(config.datatype_propagate.as_deref().unwrap_or_default()),
            keys: KeyColumns::parse(config.message_key_columns.as_deref().unwrap_or_default()).unwrap_or_default(),
        }
    }

    /// Whether a table is captured. As with Debezium, system tables never are.
    pub fn table(&self, schema: &str, table: &str) -> bool {
        !(self.is_system)(schema, table)
            && self.schemas.chooses(schema)
            && self.tables.chooses(&format!("{schema}.{table}"))
    }

    /// Whether a column is captured.
    pub fn column(&self, schema: &str, table: &str, column: &str) -> bool {
        self.columns.is_all() || self.columns.chooses(&format!("{schema}.{table}.{column}"))
    }

    /// Whether a column is captured, and has no mask.
    pub fn leaves_intact(&self, masks: &Masks, schema: &str, table: &str, column: &str) -> bool {
        self.column(schema, table, column) && masks.of(schema, table, column, None).is_none()
    }

    /// Whether a column's database type, named `type_name`, is added to its schema.
    pub fn propagates(&self, schema: &str, table: &str, column: &str, type_name: &str) -> bool {
        self.propagated_columns.matches(&format!("{schema}.{table}.{column}"))
            || self.propagated_types.matches(&format!("{schema}.{table}.{type_name}"))
    }

    /// The columns that `message.key.columns` gives a table as its key.
    pub fn key_columns(&self, schema: &str, table: &str) -> Option<&[String]> {
        self.keys.of(&format!("{schema}.{table}"))
    }
}
