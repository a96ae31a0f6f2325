//! Table schemas as they were last announced, and the differences between two of them, for the schema-change topic and
//! `schema.change.policy`. Pure; `cdc::machine::table_schemas` stores them and acts on a difference.

mod diff;
mod number;
mod stored;

pub(crate) use diff::Change;
pub(crate) use diff::diff;
pub(crate) use number::schema_of;
pub(crate) use stored::Origin;
pub(crate) use stored::{StoredSchema, partition};

/// The schema of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableSchema {
    /// Schema.
    pub schema: String,
    /// Name.
    pub name: String,
    /// Replica identity: `d`, `n`, `f` or `i`.
    pub identity: u8,
    /// Columns of the index that is the replica identity, when one is.
    pub identity_columns: Vec<String>,
    /// Columns of the primary key.
    pub key: Vec<String>,
    /// Captured columns in order.
    pub columns: Vec<SchemaColumn>,
}

/// A column of a table schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SchemaColumn {
    /// Name.
    pub name: String,
    /// The OID of its type.
    pub type_oid: u32,
    /// Modifier of its type.
    pub modifier: i32,
    /// Name of its type.
    pub type_name: String,
    /// The details that only the catalog has; `None` if the catalog had already changed again.
    pub catalog: Option<CatalogPart>,
}

/// The details of a column that only the catalog has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CatalogPart {
    /// Its `attnum`, which a rename does not change and which is never reused.
    pub number: i16,
    /// Whether it is NOT NULL.
    pub not_null: bool,
    /// Expression of its default.
    pub default: Option<String>,
    /// Whether it is an identity column.
    pub counts: bool,
}

impl SchemaColumn {
    fn number(&self) -> Option<i16> {
        self.catalog.as_ref().map(|part| part.number)
    }

    /// Its type in SQL syntax: `numeric(10,2)`.
    pub(crate) fn type_text(&self) -> String {
        match crate::table::length_and_scale(&self.type_name, self.modifier) {
            (Some(length), Some(scale)) => format!("{}({length},{scale})", self.type_name),
            (Some(length), None) | (None, Some(length)) => format!("{}({length})", self.type_name),
            (None, None) => self.type_name.clone(),
        }
    }
}

impl TableSchema {
    /// The table's name in messages.
    pub(crate) fn table(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// The replica identity in messages.
    pub(crate) fn identity_text(&self) -> String {
        match self.identity {
            b'f' => "FULL".to_owned(),
            b'n' => "NOTHING".to_owned(),
            b'i' => format!("INDEX ({})", self.identity_columns.join(", ")),
            _ => "DEFAULT".to_owned(),
        }
    }

    /// A short id of this schema of this table, with which a user accepts a change.
    pub(crate) fn fingerprint(&self, oid: u32) -> String {
        // FNV-1a is stable across versions, and a collision has no security impact.
        let text = StoredSchema { table_schema: self.clone(), at: (0, 0), of: None }.to_offset();
        let text = format!("{oid} {}", serde_json::Value::Object(text));
        let hash = const_fnv1a_hash::fnv1a_hash_str_64(&text);
        format!("{hash:016x}")
    }
}

#[cfg(test)]
mod tests;
