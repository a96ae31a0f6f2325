//! The part of a query that rebuilds a table's rows from a relation of its changes.

use crate::{
    scope::OLD_ROW,
    sql::{list, nulls, quoted, unused_name, with_columns},
    table::LogQuery,
};

const AFTER_TRUNCATION: &str = "__offset > coalesce(max(__offset) FILTER (__op = 't') OVER (), -1)";

/// Two structs with the values of earlier types that only the script can name: those of the key's columns, and the others.
pub(crate) const UNNAMED: [&str; 2] = ["levada earlier key", "levada earlier values"];
/// A field that both have, because a struct cannot be empty.
pub(crate) const FILLER: &str = "levada filler";

/// The columns that a view takes from a relation of changes. Names are those in that relation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Selection {
    /// The expressions of the view's columns.
    pub selected: Vec<String>,
    pub columns: Vec<String>,
    /// The key of the records.
    pub key: Vec<String>,
    /// Whether that identifies a row.
    pub has_key: bool,
    /// The columns that the relation may lack.
    pub optional: Vec<String>,
    /// The further columns that `renames` read.
    pub former: Vec<String>,
    /// The expressions that give columns the values of their former names.
    pub renames: Vec<String>,
    /// Whether it ends with the [`UNNAMED`] structs.
    has_unnamed: bool,
}

impl Selection {
    /// Without any column.
    pub(crate) fn new(table: &LogQuery) -> Self {
        Self { has_key: table.has_key, ..Self::default() }
    }

    /// The present columns of a table in files. A new column is in no file until the table's next change.
    pub(crate) fn of_files(table: &LogQuery) -> Self {
        let mut selection = Self::new(table);
        for (column, name) in table.columns.iter().zip(table.view_names()) {
            selection.add(&column.stored, &quoted(&column.stored), &name, column.is_key);

            // Files that lack a column of the key must fail the query, which would take all their rows for one.
            if !(column.is_key && table.has_key) {
                selection.optional.push(column.stored.clone());
            }
        }
        selection
    }

    /// Adds the column `stored`, which the view has as the expression `value` under `name`.
    pub(crate) fn add(&mut self, stored: &str, value: &str, name: &str, is_key: bool) {
        let alias = quoted(name);
        self.selected.push(if value == alias { alias } else { format!("{value} AS {alias}") });

        self.columns.push(stored.to_owned());
        self.key.extend(is_key.then(|| stored.to_owned()));
    }

    /// Adds the [`UNNAMED`] structs. The query must then be [expanded](Self::expanded).
    pub(crate) fn add_unnamed(&mut self) {
        for (name, is_key) in UNNAMED.into_iter().zip([true, false]) {
            self.add(name, &quoted(name), name, is_key);
        }
        self.has_unnamed = true;
    }

    /// The query `rows`, with a column for each field of its [`UNNAMED`] structs.
    pub(crate) fn expanded(&self, rows: String) -> String {
        if !self.has_unnamed {
            return rows;
        }

        let [key, values] = UNNAMED.map(quoted);
        let filler = quoted(FILLER);
        format!(
            "SELECT * EXCLUDE ({key}, {values}), {key}.* EXCLUDE ({filler}), {values}.* EXCLUDE ({filler}) FROM (\n{rows})"
        )
    }

    /// The relation `changes` with all its columns, and with the values of their former names.
    pub(crate) fn prepared(&self, changes: &str) -> String {
        self.renamed(with_columns(changes, &self.optional))
    }

    /// The query for the table's rows, given the relation of its changes.
    pub(crate) fn current_rows(&self, changes: &str) -> String {
        if self.has_key { self.rows_by_key(&self.prepared(changes)) } else { self.rows_without_key(changes) }
    }

    /// The query for the table's rows, given a relation that has each of them once.
    pub(crate) fn rows(&self, relation: &str) -> String {
        format!("SELECT {}\nFROM {}", self.selected.join(", "), self.prepared(relation))
    }

    fn renamed(&self, relation: String) -> String {
        if self.renames.is_empty() {
            return relation;
        }
        format!("(SELECT * REPLACE ({}) FROM {relation})", self.renames.join(", "))
    }

    /// The query for the last change of each key, given the [prepared](Self::prepared) changes.
    pub(crate) fn rows_by_key(&self, changes: &str) -> String {
        format!(
            "SELECT {}
FROM {changes}
QUALIFY row_number() OVER (PARTITION BY {} ORDER BY __offset DESC) = 1 AND __op <> 'd'
    AND {AFTER_TRUNCATION}",
            self.selected.join(", "),
            list(&self.key)
        )
    }

    /// Counts how often each distinct row was added and removed. It fails instead of keeping a removed row.
    fn rows_without_key(&self, changes: &str) -> String {
        let count = unused_name("__count", &self.read_names());
        let missing = if self.optional.is_empty() { String::new() } else { format!("{}, ", nulls(&self.optional)) };
        let columns = list(&self.columns);
        let selected = self.selected.join(", ");
        let images = self.renamed(self.images(&count));

        format!(
            "WITH changes AS (
  SELECT DISTINCT ON (__offset) * FROM (
    FROM {changes}
    UNION ALL BY NAME SELECT {missing}{{__op: ''}} AS {OLD_ROW} WHERE false)
  QUALIFY {AFTER_TRUNCATION}),
versions AS (
  SELECT {columns}, sum({count})::bigint AS {count} FROM {images}
  GROUP BY ALL)
SELECT {selected} FROM (
  SELECT * REPLACE (
    unnest(range(if({count} >= 0, {count}, error('A removed row matches no earlier one.')))) AS {count})
  FROM versions)"
        )
    }

    fn read_names(&self) -> Vec<String> {
        [self.columns.as_slice(), &self.former].concat()
    }

    /// The relation of the rows that `changes` add and remove, with 1 or -1 in the column `count`.
    fn images(&self, count: &str) -> String {
        let own = format!("SELECT {}, if(__op = 'd', -1, 1) AS {count} FROM changes", list(&self.read_names()));
        let old = format!("SELECT {OLD_ROW}.*, -1 AS {count} FROM changes WHERE __op = 'u'");
        if self.key.is_empty() {
            return format!("(\n    {own}\n    UNION ALL BY NAME {old})");
        }

        // Up to 0.3.0, no truncation followed when a key became nullable. The updates until then have no old rows.
        let key = list(&self.key);
        let values: Vec<_> = self.key.iter().map(|name| format!("{} IS NOT NULL", quoted(name))).collect();
        let is_by_key = format!("__op = 'u' AND {OLD_ROW} IS NULL AND {}", values.join(" AND "));
        format!(
            "(
    {own}
    QUALIFY lead({is_by_key}) OVER (PARTITION BY {key} ORDER BY __offset) IS NOT TRUE
    UNION ALL BY NAME {old} AND NOT ({is_by_key}))"
        )
    }
}
