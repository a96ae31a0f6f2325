//! The identities of a table and its columns, as one parameter of the row schema.
//!
//! The parameter belongs to the struct and not to its fields, because Avro defines a named field type only once.

use super::{
    declared::{DeclaredType, Family, Partition},
    earlier_events::EarlierEvents,
};
use crate::is_default;
use levada_connector_api::Schema;
use serde::{Deserialize, Serialize};

const PARAMETER: &str = "__levada.table";

/// A source table as it was when an event was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Description {
    /// Identifies the table; in a mirror, it is the database's id. Column numbers can be compared only between descriptions with the same id.
    pub id: u64,
    /// Grows with each new description in a topic. A sink never alters a table to match an older one.
    pub version: u64,
    /// The table's schema.
    pub schema: String,
    /// The table's name.
    pub name: String,
    /// The columns that the events contain.
    pub columns: Vec<ColumnDescription>,
    /// The numbers of the key's columns, in the key's order. It is empty if no key is unique after every event.
    #[serde(skip_serializing_if = "is_default")]
    pub key: Vec<i32>,
    /// The numbers of the columns that the catalog has dropped. A column that is only no longer captured is not here.
    #[serde(skip_serializing_if = "is_default")]
    pub dropped: Vec<i32>,
    /// The numbers of the columns that a rule keeps out of the events. They change without a new version, so that a sink can
    /// distinguish a column that it has just lost from one that an earlier release has excluded.
    #[serde(skip_serializing_if = "is_default")]
    pub excluded: Vec<i32>,
    /// The kind of its database. Earlier releases omit this and the declared types, and mark unavailable values by placeholders.
    #[serde(skip_serializing_if = "is_default")]
    pub family: Option<Family>,
    /// Its newest partitions. They change without a new version, so that a new partition interrupts no read.
    #[serde(skip_serializing_if = "is_default")]
    pub partitions: Vec<Partition>,
    /// The numbers of the columns that the source may generate, if it knows them. They too change without a new version.
    #[serde(skip_serializing_if = "is_default")]
    pub generated: Option<Vec<i32>>,
    /// Only in a change log: whether the source no longer captures a table for this topic.
    #[serde(skip_serializing_if = "is_default")]
    pub is_gone: bool,
    /// Only in a change log: the topic that gets the rows of a gone table that was renamed.
    #[serde(skip_serializing_if = "is_default")]
    pub successor: Option<String>,
    /// Only in a change log: whether the sinks keep the rows of dropped partitions, which no read sends again.
    #[serde(skip_serializing_if = "is_default")]
    pub is_archive: bool,
    /// Only in a change log: the fields that earlier events had, and whose values no row needs any more.
    #[serde(skip_serializing_if = "is_default")]
    pub former_fields: Vec<String>,
    /// Only in a change log: whether transforms may give the events other fields than the announced ones. The worker sets it.
    #[serde(skip_serializing_if = "is_default")]
    pub is_transformed: bool,
    /// Only in a change log: the topic that its present name would have, if it has another one.
    #[serde(skip_serializing_if = "is_default")]
    pub named_topic: Option<String>,
    /// Only in a change log: those of its former qualified names that other tables have taken since.
    #[serde(skip_serializing_if = "is_default")]
    pub reused_names: Vec<String>,
    /// Only in a change log: since when its events may hide more than earlier ones, in milliseconds since the epoch. That is
    /// the time of its last new mask or narrower row filter. It stands for the filter itself, whose literals can be hidden values.
    #[serde(skip_serializing_if = "is_default")]
    pub hides_since_ms: Option<i64>,
    /// Only in a change log that began without announcements: what is known about the events before this description.
    #[serde(skip_serializing_if = "is_default")]
    pub earlier: Option<EarlierEvents>,
}

/// A column of a [`Description`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnDescription {
    /// A number that the table never gives to another column.
    pub number: i32,
    /// The column's name.
    pub name: String,
    /// The name of its field, if that had to be adjusted.
    #[serde(skip_serializing_if = "is_default")]
    pub field: Option<String>,
    /// The built-in type of PostgreSQL that holds its values, such as `numeric(10,2)[]`. With `text`, the field's schema
    /// decides.
    #[serde(rename = "type")]
    pub sql_type: String,
    /// Its type in the source, if that says more and no mask applies.
    #[serde(skip_serializing_if = "is_default")]
    pub declared: Option<DeclaredType>,
    /// Only in a sink's state: a hash of the source's type for which the sink chose the column's. Without it, the column is
    /// from an earlier release.
    #[serde(skip_serializing_if = "is_default")]
    pub chosen_for: Option<u32>,
    /// Only in a change log: the kind of its mask. Nothing here depends on a salt (invariant 16).
    #[serde(skip_serializing_if = "is_default")]
    pub mask: Option<MaskKind>,
}

/// What a mask does to the values of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MaskKind {
    /// It replaces them by asterisks, or by null.
    Constant,
    /// It replaces them by their hashes.
    Hash,
    /// It keeps only their first characters.
    Truncation,
}

impl ColumnDescription {
    /// The labels of its enum or set.
    pub fn labels(&self) -> Option<&[String]> {
        self.declared.as_ref()?.labels.as_deref()
    }

    /// The name of its field in the row schema.
    pub fn field(&self) -> &str {
        self.field.as_deref().unwrap_or(&self.name)
    }
}

impl Description {
    /// The description in a row schema, or `None` if it has none. This parses JSON, so callers cache the result by schema.
    pub fn of(row: &Schema) -> Option<Result<Self, serde_json::Error>> {
        row.parameters.get(PARAMETER).map(|text| serde_json::from_str(text))
    }

    /// Stores it in a row schema.
    pub fn attach(&self, row: &mut Schema) {
        row.parameters.insert(PARAMETER.to_owned(), serde_json::to_string(self).unwrap_or_default());
    }

    /// Takes it out of a row schema, which is then that of a change log's events.
    pub(super) fn detach(row: &mut Schema) -> Option<Result<Self, serde_json::Error>> {
        row.parameters.remove(PARAMETER).map(|text| serde_json::from_str(&text))
    }

    /// The table's qualified name.
    pub fn qualified(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// The column that a field holds.
    pub fn column_of(&self, field: &str) -> Option<&ColumnDescription> {
        self.columns.iter().find(|column| column.field() == field)
    }
}

/// The column of `wanted` that is `column` of `known`: the one with its number in the same table, and the one with its name
/// in another table. This also maps the fields of a replayed record to the columns of today.
pub fn counterpart<'a>(
    wanted: &'a Description,
    known: &Description,
    column: &ColumnDescription,
) -> Option<&'a ColumnDescription> {
    let is_same_table = wanted.id == known.id;
    wanted
        .columns
        .iter()
        .find(|other| if is_same_table { other.number == column.number } else { other.name == column.name })
}
