//! A table as the next events of a change log show it, apart from any scan.

use super::{type_rules::TypeKind, written::Fact};
use levada_connector_api::Schema;
use levada_table_format::records::{Family, MaskKind};
use std::sync::Arc;

/// What a source's plan says about a table. Its announcement is built from it.
#[derive(Clone, Debug)]
pub struct Outline {
    /// The table's schema, or its database in MySQL.
    pub schema: String,
    /// The table's name.
    pub name: String,
    /// Its topic before transforms.
    pub topic: Arc<str>,
    /// The kind of its database.
    pub family: Family,
    /// The database's id of the table, if that is known.
    pub id: Option<u64>,
    /// The id of its file, as in [`Table::files`](super::identity::Table::files), if that is known.
    pub file: Option<u64>,
    /// Whether only a conversion gives it another file, and no maintenance does.
    pub is_file_logical: bool,
    /// The schema of an event's `after`.
    pub row: Arc<Schema>,
    /// The schema of an event's key.
    pub key_schema: Option<Arc<Schema>>,
    /// The [`Fact::Key`] of its events, unless the catalog no longer shows it.
    pub row_key: Option<Fact>,
    /// The columns in the row or in the key.
    pub columns: Vec<OutlineColumn>,
}

/// A column of an [`Outline`].
#[derive(Clone, Debug, Default)]
pub struct OutlineColumn {
    /// Its number, unless the catalog no longer has the column under this name.
    pub number: Option<i32>,
    /// Its name.
    pub name: String,
    /// The name of its field.
    pub field: String,
    /// Its type.
    pub kind: TypeKind,
    /// See [`ColumnDescription::sql_type`](levada_table_format::records::ColumnDescription::sql_type).
    pub sql_type: String,
    /// The kind of its mask.
    pub mask: Option<MaskKind>,
    /// Whether rows that are older than the column may have a value in it.
    pub may_be_filled: bool,
}

impl Outline {
    /// The table's qualified name.
    pub fn qualified(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }
}

impl OutlineColumn {
    pub(crate) fn fact(&self) -> Fact {
        Fact::Column(self.name.clone(), self.kind)
    }
}
