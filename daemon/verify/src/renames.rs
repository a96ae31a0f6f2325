//! Reads the renamed columns of an archive as its view does: from the first of their names that has a value. Pure.

use levada_connector_api::verify::{Cell, Column, Layout, Row};
use std::collections::BTreeMap;

/// The earlier names of columns, by their present ones.
pub(crate) type EarlierNames = BTreeMap<String, Vec<String>>;

/// Where the stored rows of a table have the values of its columns.
pub(crate) struct Renames {
    /// The table's columns, followed by one for each earlier name.
    pub stored: Layout,
    /// For each of the table's columns, its indexes in `stored`.
    places: Vec<Vec<usize>>,
}

impl Renames {
    pub(crate) fn new(layout: &Layout, earlier: &EarlierNames) -> Self {
        let mut stored = layout.clone();
        let mut places = Vec::new();

        for (index, column) in layout.columns.iter().enumerate() {
            let mut own = vec![index];
            for name in earlier.get(&column.name).into_iter().flatten() {
                if stored.columns.iter().all(|other| other.name != *name) {
                    own.push(stored.columns.len());
                    stored.columns.push(Column::new(name, column.kind.clone()));
                }
            }
            places.push(own);
        }
        Self { stored, places }
    }

    /// The table's row for a stored one. `None` if no column was renamed.
    pub(crate) fn apply(&self, stored: &Row) -> Option<Row> {
        if self.places.len() == self.stored.columns.len() {
            return None;
        }

        let mut row = Row::with_capacity(self.places.len(), stored.size_bytes());
        for places in &self.places {
            let value = places.iter().map(|place| stored.get(*place)).find(|cell| *cell != Cell::Null);
            row.push(value.unwrap_or(Cell::Null));
        }
        Some(row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::verify::Kind;

    #[test]
    fn an_earlier_name_counts_only_where_the_present_one_has_no_value() {
        let layout = Layout::new("t", vec![Column::new("new", Kind::Text)], 1);
        let renames = Renames::new(&layout, &EarlierNames::from([("new".to_owned(), vec!["old".to_owned()])]));
        assert_eq!(renames.stored.columns[1].name, "old");

        for (present, expected) in [(Cell::Null, "a"), (Cell::Text(b"b"), "b")] {
            let mut stored = Row::default();
            stored.push(present);
            stored.push(Cell::Text(b"a"));
            assert_eq!(renames.apply(&stored).unwrap().text(0).as_deref(), Some(expected));
        }
    }
}
