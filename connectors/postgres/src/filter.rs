//! Which tables, columns and messages are captured, and keys that are not the primary key.

use crate::{
    config::CaptureConfig,
    mask::Masks,
    pattern::{Choice, KeyColumns, Patterns},
};

/// What is captured.
#[derive(Clone, Debug)]
pub(crate) struct Filters {
    schemas: Choice,
    tables: Choice,
    columns: Choice,
    propagated_columns: Patterns,
    propagated_types: Patterns,
    keys: KeyColumns,
}

impl Filters {
    pub(crate) fn new(config: &CaptureConfig) -> Self {
        Self {
            schemas: Choice::new(config.schema_include.as_deref(), config.schema_exclude.as_deref()),
            tables: Choice::new(config.table_include.as_deref(), config.table_exclude.as_deref()),
            columns: Choice::new(config.column_include.as_deref(), config.column_exclude.as_deref()),
            propagated_columns: Patterns::new(config.column_propagate.as_deref().unwrap_or_default()),
            propagated_types: Patterns::new(config.datatype_propagate.as_deref().unwrap_or_default()),
            keys: KeyColumns::parse(config.message_key_columns.as_deref().unwrap_or_default()).unwrap_or_default(),
        }
    }

    /// Whether a table is captured. As with Debezium, system tables never are, nor is PostGIS' table of reference
    /// systems in any schema.
    pub(crate) fn table(&self, schema: &str, table: &str) -> bool {
        let system = schema == "information_schema" || schema.starts_with("pg_") || table == "spatial_ref_sys";
        !system && self.schemas.chooses(schema) && self.tables.chooses(&format!("{schema}.{table}"))
    }

    /// Whether a column is captured.
    pub(crate) fn column(&self, schema: &str, table: &str, column: &str) -> bool {
        self.columns.is_all() || self.columns.chooses(&format!("{schema}.{table}.{column}"))
    }

    /// Whether a column is captured, and has no mask.
    pub(crate) fn leaves_intact(&self, masks: &Masks, schema: &str, table: &str, column: &str) -> bool {
        self.column(schema, table, column) && masks.of(schema, table, column, None).is_none()
    }

    /// Whether a column's database type, named `type_name`, is added to its schema.
    pub(crate) fn propagates(&self, schema: &str, table: &str, column: &str, type_name: &str) -> bool {
        self.propagated_columns.matches(&format!("{schema}.{table}.{column}"))
            || self.propagated_types.matches(&format!("{schema}.{table}.{type_name}"))
    }

    /// The columns that `message.key.columns` gives a table as its key.
    pub(crate) fn key_columns(&self, schema: &str, table: &str) -> Option<&[String]> {
        self.keys.of(&format!("{schema}.{table}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_of_the_server_and_of_postgis_are_never_captured() {
        let (schemas, tables, columns) = (Choice::default(), Choice::default(), Choice::default());
        let (propagated_columns, propagated_types, keys) =
            (Patterns::default(), Patterns::default(), KeyColumns::default());
        let filters = Filters { schemas, tables, columns, propagated_columns, propagated_types, keys };
        assert!(filters.table("public", "t"));
        for (schema, table) in [("pg_catalog", "pg_class"), ("information_schema", "t"), ("gis", "spatial_ref_sys")] {
            assert!(!filters.table(schema, table), "{schema}.{table}");
        }
    }
}
