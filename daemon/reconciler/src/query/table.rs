//! The part of a query that rebuilds a table's rows from its changes.

use super::{
    ADDED, FileFormat, FolderFormat, LogFolder,
    sql::{distinct, list, nulls, quoted, unused_name, with_columns},
};
use levada_connector_api::{Diagnostic, Remedy, SourceOffset};
use levada_table_sync::{Column, TableRecord, history::History, kinds::QUERY_CHANGED};
use serde::Deserialize;
use std::hash::Hasher as _;

const AFTER_TRUNCATION: &str = "__offset > coalesce(max(__offset) FILTER (__op = 't') OVER (), -1)";
/// The further column of a table without a key.
const OLD_ROW: &str = "__before";

/// What a query must know about a table.
#[derive(Clone, Debug)]
pub struct LogQuery {
    /// The columns that its events have now, in their order.
    pub(super) columns: Vec<String>,
    key: Vec<String>,
    /// The columns that only earlier files have.
    pub(super) former: Vec<String>,
    /// Whether earlier files have other types or another key.
    pub(super) is_redefined: bool,
    may_have_other_key: bool,
    /// For each column, a hash of the names and types up to it.
    definitions: Vec<u64>,
    /// Whether its rows lack a column of the key.
    pub has_omitted_key: bool,
    /// Whether a column of its key has a mask.
    pub has_masked_key: bool,
}

impl LogQuery {
    /// Reads a table's offset in a CDC source. `None` if that lacks the table's definition.
    pub fn parse(offset: &SourceOffset) -> Option<Self> {
        Self::of_table(&History::deserialize(offset).ok()?)
    }

    /// `None` unless a migration has changed the query that applied to the table's first files.
    pub(crate) fn of(record: &TableRecord) -> Option<Self> {
        Self::of_table(record.migrated.as_ref()?)
    }

    fn of_table(history: &History) -> Option<Self> {
        let table = history.identity.as_ref()?;
        let rules = table.rules.clone().unwrap_or_default();
        let sent = table.columns.iter().filter(|column| !rules.omitted.contains(&column.number));

        // DuckDB ignores the case of names.
        let is_current = |name: &str| table.columns.iter().any(|column| column.name.eq_ignore_ascii_case(name));
        Some(Self {
            columns: sent.map(|column| column.name.clone()).collect(),
            key: table.key_names().into_iter().map(str::to_owned).collect(),
            former: history.former.iter().filter(|name| !is_current(name)).cloned().collect(),
            is_redefined: history.is_redefined,
            may_have_other_key: history.is_redefined && !history.is_only_retyped,
            definitions: definitions(&table.columns),
            has_omitted_key: !table.key.is_disjoint(&rules.omitted),
            has_masked_key: table.key.iter().any(|number| rules.masks.contains_key(number)),
        })
    }

    /// Identifies the names and types of the columns in all its files. `None` if the files differ in them.
    pub fn definition(&self) -> Option<u64> {
        self.definitions.last().copied().filter(|_| !self.is_redefined)
    }

    /// Notes that its folder also has files from before its source's offsets were removed, with this [`Self::definition`].
    pub fn follow(&mut self, earlier: Option<u64>) {
        self.is_redefined |= earlier.is_none_or(|earlier| !self.definitions.contains(&earlier));
    }

    /// The names of its columns.
    pub fn columns(&self) -> &[String] {
        &self.columns
    }

    /// Whether the first query may return wrong rows, because it groups them by another key. Otherwise it returns former
    /// columns too, or fails on types that DuckDB cannot unite.
    pub(crate) fn is_required(&self) -> bool {
        self.may_have_other_key
    }

    /// The event of a sink, if this query is not required.
    pub(crate) fn news(table: &str) -> String {
        format!(
            "the earlier files of {table} have other columns or types; `levada pipelines sql` prints the query that \
             applies now"
        )
    }

    /// The finding of a sink that writes `table` to the directory `topic`.
    pub(crate) fn finding(&self, table: &str, topic: &str, format: FileFormat) -> Diagnostic {
        let folder = LogFolder {
            path: topic,
            format: FolderFormat::Files(format),
            has_data: true,
            last_file: None,
            label: topic,
        };

        // A remedy has one line.
        let sql = folder.current_rows(self).to_string().lines().map(str::trim_start).collect::<Vec<_>>().join(" ");

        Diagnostic::note(format!("the earlier files of {table} may have other columns, other types or another key"))
            .with_kind(QUERY_CHANGED)
            .with_table(table)
            .with_occurrence(format!("{}; {}", self.key.join(", "), self.former.join(", ")))
            .with_remedy(Remedy::sql("For its current rows, run this with DuckDB in the sink's directory", sql))
    }

    /// The names under which DuckDB reads its columns from a change log.
    pub(super) fn stored_names(&self) -> Vec<String> {
        let added = ADDED.into_iter().chain(self.key.is_empty().then_some(OLD_ROW));
        let stored = |name: &String| {
            let is_taken = added.clone().any(|added| added.eq_ignore_ascii_case(name.trim_end_matches('_')));
            if is_taken { format!("{name}_") } else { name.clone() }
        };
        distinct(self.columns.iter().map(stored))
    }

    /// The query for its rows, given the relation of its changes.
    pub(super) fn current_rows(&self, changes: &str) -> String {
        let mut selected = Vec::new();
        let mut key = Vec::new();
        let mut others = Vec::new();
        for (name, stored) in self.columns.iter().zip(self.stored_names()) {
            let is_renamed = stored == format!("{name}_");
            selected.push(if is_renamed {
                format!("{} AS {}", quoted(&stored), quoted(name))
            } else {
                quoted(&stored)
            });
            if self.key.contains(name) { &mut key } else { &mut others }.push(stored);
        }

        let selected = selected.join(", ");
        if key.is_empty() {
            return rows_without_key(&selected, changes, &others);
        }

        // Files that lack a column of the key must fail the query, which would take all their rows for one.
        let changes = with_columns(changes, &others);
        format!(
            "SELECT {selected}
FROM {changes}
QUALIFY row_number() OVER (PARTITION BY {} ORDER BY __offset DESC) = 1 AND __op <> 'd'
    AND {AFTER_TRUNCATION}",
            list(&key)
        )
    }
}

/// The hashes are stored, so they must be the same in every release.
fn definitions(columns: &[Column]) -> Vec<u64> {
    let mut hasher = fnv::FnvHasher::default();
    let add = |column: &Column| {
        hasher.write(format!("{} {} {}\0", column.type_id, column.type_modifier, column.name).as_bytes());
        hasher.finish()
    };
    columns.iter().map(add).collect()
}

/// Counts how often each distinct row was added and removed. It fails instead of keeping a removed row.
fn rows_without_key(selected: &str, changes: &str, columns: &[String]) -> String {
    let count = unused_name("__count", columns);
    let missing = nulls(columns);
    let columns = list(columns);

    format!(
        "WITH changes AS (
  SELECT DISTINCT ON (__offset) * FROM (
    FROM {changes}
    UNION ALL BY NAME SELECT {missing}, {{__op: ''}} AS {OLD_ROW} WHERE false)
  QUALIFY {AFTER_TRUNCATION}),
versions AS (
  SELECT {columns}, sum({count})::bigint AS {count} FROM (
    SELECT {columns}, if(__op = 'd', -1, 1) AS {count} FROM changes
    UNION ALL BY NAME SELECT {OLD_ROW}.*, -1 AS {count} FROM changes WHERE __op = 'u')
  GROUP BY ALL)
SELECT {selected} FROM (
  SELECT * REPLACE (
    unnest(range(if({count} >= 0, {count}, error('A removed row matches no earlier one.')))) AS {count})
  FROM versions)"
    )
}
