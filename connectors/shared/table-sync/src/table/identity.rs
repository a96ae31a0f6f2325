//! The identity of a table: what stays the same when it or its columns are renamed.

use super::type_rules::TypeKind;
use crate::row_filter::{AppliedFilter, Refiltering};
use levada_table_format::is_default;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The id of a table, and the number of one of its columns.
pub type ColumnId = (u64, i32);

/// Begins the omission of a table that is read with its children. Releases up to 0.4.0 store no other sign of that, so this
/// is a stored format.
const INHERITED_ROWS: &str = "its snapshots include the rows of the tables that inherit from it";

/// A captured table as the catalog has it at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Table {
    /// The database's id of the table, such as its OID.
    pub id: u64,
    /// The id of the file of each relation that stores its rows: the table itself, or its partitions. A rewrite creates a
    /// new file, and a partition that is attached again counts as one.
    pub files: BTreeMap<u64, u64>,
    /// By column number, a value that changes when a statement alters the column; 0 stands for any column. It distinguishes a
    /// conversion from other rewrites, which only a change log needs.
    #[serde(skip_serializing_if = "is_default")]
    pub column_versions: BTreeMap<i32, u64>,
    /// The columns that its events contain.
    pub columns: Vec<Column>,
    /// The numbers of the columns in the key of its events.
    pub key: BTreeSet<i32>,
    /// Whether two rows may have the same key until their transaction ends.
    #[serde(skip_serializing_if = "is_default")]
    pub is_key_deferrable: bool,
    /// The selected columns that its events lack, each in a sentence with its remedy.
    #[serde(skip_serializing_if = "is_default")]
    pub omissions: Vec<String>,
    /// Identifies the operations and rows that the database leaves out of the stream, if any.
    #[serde(skip_serializing_if = "is_default")]
    pub restriction: Option<String>,
    /// The id of its entry in the publication. It gets another one when it is added again.
    #[serde(skip_serializing_if = "is_default")]
    pub entry: Option<u64>,
    /// A hash of that entry's column list and row filter, if it has either. Changing them replaces the entry too.
    #[serde(skip_serializing_if = "is_default")]
    pub filter_hash: Option<i32>,
    /// A value for each schema and each partitioned ancestor through which it is published. It changes after an interruption.
    #[serde(skip_serializing_if = "is_default")]
    pub indirect_entries: BTreeSet<u64>,
    /// For a change log, its entry and its indirect entries. While one of them lasts, it has not left the publication.
    /// Earlier releases do not store this.
    #[serde(skip_serializing_if = "is_default")]
    pub memberships: BTreeSet<u64>,
    /// A value that changes with the publication's operations, also if that is undone.
    #[serde(skip_serializing_if = "is_default")]
    pub publication_version: Option<u64>,
    /// For a change log, what the configuration does to its columns. Earlier releases do not store this.
    #[serde(skip_serializing_if = "is_default")]
    pub rules: Option<ColumnRules>,
    /// The source's own row filters, if it has any for the table.
    #[serde(skip_serializing_if = "is_default")]
    pub row_filter: Option<AppliedFilter>,
    /// The qualified names of the tables that it inherits from. Earlier releases do not store this.
    #[serde(skip_serializing_if = "is_default")]
    pub parents: BTreeSet<String>,
    /// Those of the tables that it is a partition of, and of its own partitions. Earlier releases do not store this.
    #[serde(skip_serializing_if = "is_default")]
    pub partitioning: BTreeSet<String>,
    /// What else a change log needs. Releases up to 0.3.0 do not store this.
    #[serde(skip_serializing_if = "is_default")]
    pub log: Option<LogDetails>,
}

/// The details of a table that decide whether its events give its rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogDetails {
    /// Whether its events' key has a nullable column, so that several rows can share it.
    #[serde(skip_serializing_if = "is_default")]
    pub is_key_nullable: bool,
    /// The id of the key's constraint, unless the stream shows whether each event had the key.
    #[serde(skip_serializing_if = "is_default")]
    pub key_id: Option<u64>,
    /// The highest column number so far.
    pub highest_column: i32,
    /// Whether the updates and deletes of some partition lack old values that identify a row in the whole table.
    #[serde(skip_serializing_if = "is_default")]
    pub lacks_old_values: bool,
}

/// The columns that a source's configuration leaves out or alters, by their numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnRules {
    /// The columns that events lack.
    #[serde(skip_serializing_if = "is_default")]
    pub omitted: BTreeSet<i32>,
    /// The fingerprint of each mask.
    #[serde(skip_serializing_if = "is_default")]
    pub masks: BTreeMap<i32, u32>,
}

/// A column.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Column {
    /// A number that the table never gives to another column.
    pub number: i32,
    /// Its name.
    pub name: String,
    /// The id of its type.
    pub type_id: u64,
    /// The length, precision or scale of its type, in the database's encoding.
    pub type_modifier: i32,
    /// The labels of the enum types in its values, and the attribute numbers of the composite ones, by their ids.
    #[serde(skip_serializing_if = "is_default")]
    pub labels: BTreeMap<u64, String>,
    /// For a masked column, whose labels must not be stored (invariant 16), a value that changes with each of them.
    #[serde(skip_serializing_if = "is_default")]
    pub label_versions: BTreeMap<u64, String>,
    /// Whether it has a default or another expression that produces values.
    #[serde(skip_serializing_if = "is_default")]
    pub has_default: bool,
    /// Whether rows that are older than the column have a value in it, without a rewrite.
    #[serde(skip_serializing_if = "is_default")]
    pub is_filled: bool,
    /// In a mirror, the fingerprint of its mask.
    #[serde(skip_serializing_if = "is_default")]
    pub mask: Option<u32>,
}

impl Column {
    /// Its type with the modifier.
    pub fn kind(&self) -> TypeKind {
        (self.type_id, self.type_modifier)
    }

    /// Whether a label of its enum type has another name in `later`.
    pub(crate) fn is_relabeled_in(&self, later: &Self) -> bool {
        [(&self.labels, &later.labels), (&self.label_versions, &later.label_versions)]
            .iter()
            .any(|(old, new)| old.iter().any(|(id, label)| new.get(id).is_some_and(|now| now != label)))
    }

    /// Whether a label was added or renamed.
    pub(crate) fn has_other_labels_in(&self, later: &Self) -> bool {
        let [old, new] = [self, later].map(|column| column.labels.keys().chain(column.label_versions.keys()));
        old.ne(new) || self.is_relabeled_in(later)
    }
}

impl Table {
    /// Notes that it is read with the tables that inherit from it, as in Debezium's snapshots.
    pub fn note_inherited_rows(&mut self) {
        self.omissions.push(format!(
            "{INHERITED_ROWS}, but its topic gets none of their changes; capture only those tables, or use a preset"
        ));
    }

    /// See [`Self::note_inherited_rows`].
    pub(crate) fn has_inherited_rows(&self) -> bool {
        self.omissions.iter().any(|omission| omission.starts_with(INHERITED_ROWS))
    }

    /// Whether it or one of its partitions has another file in `later`.
    pub(crate) fn is_rewritten_in(&self, later: &Self) -> bool {
        later.files.iter().any(|(part, file)| self.files.get(part).is_some_and(|old| old != file))
    }

    /// The new columns of `later` that a rewrite may have filled. The catalog keeps no trace of a default that was
    /// dropped since, and a domain's default or a `USING` clause leaves none on the column.
    pub(crate) fn columns_to_probe(&self, later: &Self) -> Vec<ColumnId> {
        if self.id != later.id || !self.is_rewritten_in(later) {
            return Vec::new();
        }

        let is_doubtful = |new: &&Column| self.column(new.number).is_none() && !new.is_filled && !new.has_default;
        later.columns.iter().filter(is_doubtful).map(|column| (later.id, column.number)).collect()
    }

    /// The column with this number.
    pub fn column(&self, number: i32) -> Option<&Column> {
        self.columns.iter().find(|column| column.number == number)
    }

    /// The names of the columns in its key.
    pub fn key_names(&self) -> Vec<&str> {
        self.key.iter().filter_map(|number| self.column(*number)).map(|column| column.name.as_str()).collect()
    }

    /// The columns that identify a row in a change log. Sinks and the verifier find the same in a record's key schema.
    pub fn row_key(&self) -> Vec<&str> {
        if self.log.is_some_and(|log| log.is_key_nullable) { Vec::new() } else { self.key_names() }
    }

    /// Whether `later` has the same key. That an upgrade finds it nullable is no change.
    pub(crate) fn keeps_key_in(&self, later: &Self) -> bool {
        let details = self.log.zip(later.log);
        self.key_names() == later.key_names()
            && details.is_none_or(|(old, new)| old.is_key_nullable == new.is_key_nullable)
    }

    /// How the row filter of `later` differs.
    pub(crate) fn refiltering_in(&self, later: &Self) -> Option<Refiltering> {
        Refiltering::between(self.row_filter.as_ref(), later.row_filter.as_ref(), self.id == later.id)
    }

    pub(crate) fn lacks_old_values(&self) -> bool {
        self.log.is_some_and(|log| log.lacks_old_values)
    }

    pub(crate) fn mask_of(&self, column: &Column) -> Option<u32> {
        self.rules.as_ref()?.masks.get(&column.number).copied()
    }

    pub(crate) fn column_named(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    pub(crate) fn has_column_named(&self, name: &str) -> bool {
        self.column_named(name).is_some()
    }
}
