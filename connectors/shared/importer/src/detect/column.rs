//! A table's columns, and the names of columns and types. Pure.

use levada_formats::typing::{
    Kind,
    cells::{Decision, Doubt},
};
use std::collections::{HashMap, HashSet};

/// The field that names a record's file.
pub(super) const FILE_FIELD: &str = "__file";

/// Limits that keep a table's schema and its stored columns within one record each (invariant 9).
pub(crate) const MAX_COLUMNS: usize = 4000;
pub(crate) const MAX_HEADER_BYTES: usize = 128 * 1024;

const TYPE_NAMES: [(&str, Kind); 8] = [
    ("text", Kind::Text),
    ("boolean", Kind::Boolean),
    ("integer", Kind::Integer),
    ("double", Kind::Double),
    ("date", Kind::Date),
    ("time", Kind::Time),
    ("timestamp", Kind::LocalTimestamp),
    ("timestamptz", Kind::Instant),
];

/// A column that has a name or values.
pub(crate) struct Column {
    /// Its place in the file's rows.
    pub index: usize,
    pub name: String,
    pub decision: Decision,
    /// Whether it has no values, and so says nothing about its type.
    pub is_empty: bool,
    /// Whether values in any file, or the user, have given it a type. Until then, its rows have no field for it.
    pub has_type: bool,
}

impl Column {
    pub(super) fn kind(&self) -> Kind {
        self.decision.column.kind
    }

    pub(super) fn has_dates(&self) -> bool {
        matches!(self.kind(), Kind::Date | Kind::LocalTimestamp | Kind::Instant)
    }

    /// Why the whole column is text, although it looks typed.
    pub(crate) fn text_reason(&self) -> Option<&Doubt> {
        self.decision.doubt.as_ref().filter(|_| self.kind() == Kind::Text)
    }
}

/// The field for the odd cells of a column. Sinks know it as that column's second one.
pub(super) fn odd_field(column: &str) -> String {
    Kind::Text.second_column(column)
}

/// The name of a column without one. `index` begins at 0.
pub(super) fn generated_name(index: usize) -> String {
    format!("column{:02}", index + 1)
}

/// The type with this name in `column.types` and in offsets.
pub(super) fn kind_named(name: &str) -> Option<Kind> {
    if let Some(rest) = name.strip_prefix("decimal(") {
        return rest.strip_suffix(')')?.parse().ok().filter(|scale| *scale <= 38).map(Kind::Decimal);
    }
    TYPE_NAMES.iter().find(|(known, _)| *known == name).map(|(_, kind)| *kind)
}

/// The inverse of [`kind_named`].
pub(super) fn kind_name(kind: Kind) -> String {
    if let Kind::Decimal(scale) = kind {
        return format!("decimal({scale})");
    }
    TYPE_NAMES.iter().find(|(_, known)| *known == kind).map_or("text", |(name, _)| name).to_owned()
}

/// A header cell on one line, without surrounding or repeated spaces.
pub(super) fn header_name(cell: &str) -> String {
    let words = cell.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(" ")
}

/// Names that differ even without regard to case, as databases need them. A generated name never takes a written one.
pub(super) fn distinct_names(header: &[String]) -> Vec<String> {
    let written: HashSet<String> = header.iter().map(|name| name.to_lowercase()).collect();
    let mut taken = HashSet::from([FILE_FIELD.to_owned()]);
    let mut last_numbers = HashMap::new();

    let mut names = Vec::new();
    for (index, cell) in header.iter().enumerate() {
        let base = if cell.is_empty() { generated_name(index) } else { cell.clone() };
        let number = last_numbers.entry(base.to_lowercase()).or_insert(1);

        let mut name = base.clone();
        while (name != *cell && written.contains(&name.to_lowercase())) || !taken.insert(name.to_lowercase()) {
            *number += 1;
            name = format!("{base}_{number}");
        }
        names.push(name);
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_avoid_written_ones() {
        let header = ["a", "", "A", "a_2", "column02", "__file", " net\n price"].map(header_name);
        assert_eq!(distinct_names(&header), ["a", "column02_2", "A_3", "a_2", "column02", "__file_2", "net price"]);
    }
}
