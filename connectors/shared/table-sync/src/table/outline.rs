//! A table as the next events of a change log show it, apart from any scan.

use super::{identity::Table, renames::Renames, type_rules::TypeKind, written::Fact};
use levada_connector_api::Schema;
use levada_table_format::records::{Family, MaskKind};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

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
    /// The names of all columns in the stream's rows, also the excluded ones, if the stream does not give their numbers.
    pub streamed: Option<Vec<String>>,
    /// The columns that such a stream would have now, unless the table was dropped.
    pub catalog: Option<ColumnNumbers>,
    /// The SQL types and field schemas for [`Histories::earlier_types`](crate::Histories::earlier_types).
    pub earlier_types: BTreeMap<TypeKind, (String, Schema)>,
}

/// The columns of a table's rows in the stream at one moment. It is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnNumbers {
    /// Their names by their numbers. A name is empty if it is not known.
    pub names: BTreeMap<i32, String>,
    /// The highest number that the table had given to a column.
    pub highest: i32,
}

impl ColumnNumbers {
    /// Those that a scan has found.
    pub fn of(table: &Table) -> Self {
        let omitted = table.rules.iter().flat_map(|rules| &rules.omitted).map(|number| (*number, String::new()));
        let sent = table.columns.iter().map(|column| (column.number, column.name.clone()));
        let names: BTreeMap<_, _> = omitted.chain(sent).collect();

        let highest = names.keys().next_back().copied().max(table.log.map(|log| log.highest_column));
        Self { names, highest: highest.unwrap_or(0) }
    }

    /// Whether these are the `later` ones before further columns were added.
    pub fn precedes(&self, later: &Self) -> bool {
        later.names.range(..=self.highest).eq(&self.names)
    }

    /// The number of the column with this name.
    pub fn number_of(&self, name: &str) -> Option<i32> {
        self.names.iter().find(|(_, known)| *known == name).map(|(number, _)| *number)
    }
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

    /// The same with other names for some columns.
    pub fn renamed(&self, renames: &Renames) -> Self {
        let mut renamed = Self { row_key: self.row_key.as_ref().map(|key| key.renamed(renames)), ..self.clone() };
        for column in &mut renamed.columns {
            if let Some(name) = renames.get(&column.name) {
                column.name.clone_from(name);
            }
        }
        renamed
    }
}

impl OutlineColumn {
    pub(crate) fn fact(&self) -> Fact {
        Fact::Column(self.name.clone(), self.kind)
    }
}
