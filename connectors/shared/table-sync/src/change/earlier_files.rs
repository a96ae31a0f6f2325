//! What a query needs for the files of a change log that no repair replaces: those of an archive, those of releases
//! that missed a change of type, and those from which it reads the past. Pure.

use crate::{
    change::{Certainty::Notice, Change, ChangeSubject},
    table::{
        identity::{Column, Table},
        type_rules::{Conversion, TypeRules},
    },
};
use levada_table_format::is_default;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How earlier files store the columns, by the columns' present names. It is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct EarlierFiles {
    /// The names under which archived rows may have a column's values.
    #[serde(skip_serializing_if = "is_default")]
    pub names: BTreeMap<String, Vec<String>>,
    /// The columns that may have another type, which a reader would convert wrongly.
    #[serde(skip_serializing_if = "is_default")]
    pub conversions: BTreeMap<String, Conversion>,
    /// When the source last noticed another key or mask, or the return of a former name, in milliseconds since the epoch.
    /// The table's past begins at the truncation that follows. Releases up to 0.5.0 do not store it.
    #[serde(skip_serializing_if = "is_default")]
    pub superseded_ms: Option<i64>,
    /// When it last noticed that a column has taken the name of another one. Those releases do not store it either.
    #[serde(skip_serializing_if = "is_default")]
    pub name_reused_ms: Option<i64>,
}

impl EarlierFiles {
    /// Takes the identity and the changes that an earlier release has stored. It recorded no change of a precision.
    pub(crate) fn upgrade(&mut self, table: &Table, changes: &[Change], lacks_changes: bool, types: TypeRules) {
        for column in &table.columns {
            let Some(conversion) = (types.conversion)(column.kind()) else { continue };
            let is_retyped =
                changes.iter().any(|change| change.subject == ChangeSubject::RetypedColumn(column.name.clone()));

            if is_retyped || lacks_changes || conversion == Conversion::Decimal {
                self.conversions.insert(column.name.clone(), conversion);
            }
        }
    }
}

/// The notices for an archive's renames among the `changes` of an earlier release, which stored no earlier names.
pub(crate) fn unfollowed_renames(table: &Table, changes: &[Change]) -> Vec<Change> {
    let is_renamed = |column: &&Column| {
        changes.iter().any(|change| change.subject == ChangeSubject::RenamedColumn(column.name.clone()))
    };
    table.columns.iter().filter(is_renamed).map(misplaced_values).collect()
}

fn misplaced_values(Column { name, .. }: &Column) -> Change {
    let text = format!(
        "in its archived rows, column {name} may be NULL or have the values of another column; read those rows from \
         the files, under the column names of their time"
    );
    Change::new(Notice, ChangeSubject::ArchivedColumn(name.clone()), text)
}
