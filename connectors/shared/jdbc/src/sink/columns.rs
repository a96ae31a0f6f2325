//! Matches a record's fields with a table's columns, and describes what is missing.

use super::{Settings, field_selection::FieldSelection, naming::TableName};
use levada_connector_support::table::KEY_COLUMN;

/// Why a name matches no column.
#[derive(Debug, PartialEq, Eq)]
pub enum NoColumn {
    /// No column has this name.
    Missing,
    /// Several columns differ from it only in case.
    Ambiguous(Vec<String>),
}

/// Finds the exact name, or else the only one that differs in case.
pub fn find_name<'a>(names: impl Iterator<Item = &'a str> + Clone, name: &str) -> Result<usize, NoColumn> {
    if let Some(exact) = names.clone().position(|known| known == name) {
        return Ok(exact);
    }
    let lower = name.to_lowercase();
    let similar: Vec<_> = names.enumerate().filter(|(_, known)| known.to_lowercase() == lower).collect();
    match similar.as_slice() {
        [] => Err(NoColumn::Missing),
        [(only, _)] => Ok(*only),
        many => Err(NoColumn::Ambiguous(many.iter().map(|(_, name)| (*name).to_owned()).collect())),
    }
}

/// A record does not fit its table.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Mismatch(pub String);

/// The column names of a table.
#[derive(Debug)]
pub struct Columns<'a> {
    /// The table.
    pub table: &'a TableName,
    /// Its columns, in order.
    pub names: Vec<&'a str>,
}

impl Columns<'_> {
    /// The index of a field's column.
    pub fn find(&self, name: &str) -> Result<usize, Mismatch> {
        find_name(self.names.iter().copied(), name).map_err(|none| Mismatch(match none {
            NoColumn::Missing => format!("table {} has no column {name}; it has {}", self.table, self.names.join(", ")),
            NoColumn::Ambiguous(names) => format!(
                "table {} has no column {name}, and several that differ in case: {}; rename the field to one of them",
                self.table,
                names.join(", ")
            ),
        }))
    }

    /// The fields that need a new column. Fails if there are some and the settings do not allow adding them.
    pub fn missing<'f>(
        &self,
        settings: &Settings,
        wanted: &'f [FieldSelection],
    ) -> Result<Vec<&'f FieldSelection>, Mismatch> {
        let none =
            |field: &&FieldSelection| find_name(self.names.iter().copied(), &field.name) == Err(NoColumn::Missing);
        let missing: Vec<_> = wanted.iter().filter(none).collect();
        if missing.is_empty() || settings.evolve {
            return Ok(missing);
        }
        let names: Vec<_> = missing.iter().map(|field| field.name.as_str()).collect();
        Err(Mismatch(format!(
            "table {} has no column {}; it has {}. Add what is missing, leave the field out, or set {} to have columns \
             added",
            self.table,
            names.join(", "),
            self.names.join(", "),
            settings.keys.evolve
        )))
    }
}

/// The message for a required field without a default, whose column cannot be added.
pub fn cannot_add(table: &TableName, column: &str) -> String {
    if column == KEY_COLUMN {
        return format!(
            "table {table} lacks the primary key {column}, by which preset=table updates and deletes rows. Let the sink \
             create a new table, or set insert.mode=insert to append to this one"
        );
    }

    format!(
        "table {table} has no column {column}, and its field is required without a default, so that the rows that are \
         there could not have it; add the column yourself"
    )
}

/// The message for a missing table that the settings do not allow creating.
pub fn no_table(settings: &Settings, name: &TableName) -> String {
    let (create, evolve) = (settings.keys.create, settings.keys.evolve);
    let fix = if create == evolve {
        format!("{create}=basic (now none) to have it created and columns added")
    } else {
        format!("{create}=true (now false) to have it created, and {evolve}=true to have columns added")
    };
    format!("there is no table {name}; create it, or set {fix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_exactly_or_by_case() {
        let find = |name| find_name(["id", "Name", "x", "X"].into_iter(), name);
        assert_eq!(find("id"), Ok(0));
        assert_eq!(find("NAME"), Ok(1));
        assert_eq!(find("X"), Ok(3));
        assert_eq!(find("other"), Err(NoColumn::Missing));
        let many = find_name(["a", "A"].into_iter(), "á");
        assert_eq!(many, Err(NoColumn::Missing));
        assert!(
            matches!(find_name(["ab", "AB"].into_iter(), "aB"), Err(NoColumn::Ambiguous(names)) if names.len() == 2)
        );
    }
}
