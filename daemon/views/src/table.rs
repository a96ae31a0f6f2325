//! The part of a query that rebuilds a table's rows from its changes.

use crate::{
    FolderFormat, Past,
    conversion::{Conversions, history_value},
    lineage::Lineage,
    scope::ADDED,
    sql::{distinct, list, nulls, quoted, unused_name, with_columns},
};
use levada_connector_api::SourceOffset;
use levada_status::time::TablePeriods;
use levada_table_sync::{Column, EarlierFiles, TableRecord, change::ChangeSubject, history::History};
use serde::Deserialize;
use std::hash::Hasher as _;

pub(crate) const AFTER_TRUNCATION: &str = "__offset > coalesce(max(__offset) FILTER (__op = 't') OVER (), -1)";
/// The further column of a table without a key.
const OLD_ROW: &str = "__before";
/// PostgreSQL's ids of `json` and of its array.
const JSON_TYPE_IDS: [u64; 2] = [114, 199];

/// What a query must know about a table.
#[derive(Clone, Debug, Default)]
pub struct LogQuery {
    /// The columns that its events have now, in their order.
    pub(crate) columns: Vec<String>,
    /// The columns that identify a row.
    pub(crate) key: Vec<String>,
    /// The key of its records, even if that is nullable.
    pub(crate) record_key: Vec<String>,
    earlier: EarlierFiles,
    /// If an earlier release has stored the definition: the columns whose types have changed without a truncation.
    pub(crate) unscanned: Option<Vec<String>>,
    /// The columns that only earlier files have.
    pub(crate) former: Vec<String>,
    /// Whether earlier files have other types or another key.
    pub(crate) is_redefined: bool,
    may_have_other_key: bool,
    /// When its source last noticed what may have been a change of the key, in milliseconds since the epoch.
    pub(crate) rekeyed_ms: Option<i64>,
    /// Whether a column has PostgreSQL's type `json`, which accepts documents that DuckDB rejects.
    pub(crate) has_json: bool,
    /// For each column, a hash of the names and types up to it.
    definitions: Vec<u64>,
    /// How far back its changes fit its present definition.
    pub(crate) lineage: Lineage,
    /// Whether its rows lack a column of the key.
    pub has_omitted_key: bool,
}

impl LogQuery {
    /// Reads a table's offset in a CDC source. `None` if that lacks the table's definition.
    pub fn parse(offset: &SourceOffset) -> Option<Self> {
        Self::of_table(&History::deserialize(offset).ok()?)
    }

    /// The table of a stream application's results. If it `was_reset`, earlier files may have other types.
    pub fn of_results(columns: Vec<String>, key: Vec<String>, was_reset: bool) -> Self {
        let mut table = Self { columns, record_key: key.clone(), key, is_redefined: was_reset, ..Self::default() };
        if was_reset {
            table.lineage.forget();
        }
        table
    }

    /// `None` unless a migration has changed the query that applied to the table's first files.
    pub fn of(record: &TableRecord) -> Option<Self> {
        Self::of_table(record.migrated.as_ref()?)
    }

    fn of_table(history: &History) -> Option<Self> {
        let table = history.identity.as_ref()?;
        let rules = table.rules.clone().unwrap_or_default();
        let sent = table.columns.iter().filter(|column| !rules.omitted.contains(&column.number));

        let has_key = !table.row_key().is_empty();

        // Only an archive has rows that were not written again under the present names.
        let mut earlier = history.earlier.clone();
        if !history.has_archive {
            earlier.names.clear();
        }

        let retyped = sent.clone().map(|column| &column.name).filter(|name| history.is_retyped_in_place(name));
        let unscanned = table.log.is_none().then(|| retyped.cloned().collect());

        let may_have_other_key = history.is_redefined && !history.is_only_retyped;
        let rekeyings = history.changes.iter().filter(|change| may_have_other_key && may_change_key(&change.subject));

        // DuckDB ignores the case of names.
        let is_current = |name: &str| table.columns.iter().any(|column| column.name.eq_ignore_ascii_case(name));
        Some(Self {
            columns: sent.map(|column| column.name.clone()).collect(),
            key: table.row_key().into_iter().map(str::to_owned).collect(),
            earlier,
            unscanned,
            record_key: table.key_names().into_iter().map(str::to_owned).collect(),
            former: history.former.iter().filter(|name| !is_current(name)).cloned().collect(),
            is_redefined: history.is_redefined,
            may_have_other_key,
            rekeyed_ms: rekeyings.map(|change| change.revision).max(),
            has_json: table.columns.iter().any(|column| JSON_TYPE_IDS.contains(&column.type_id)),
            definitions: definitions(&table.columns),
            lineage: Lineage::of(history, table),
            has_omitted_key: has_key && !table.key.is_disjoint(&rules.omitted),
        })
    }

    /// Identifies the names and types of the columns in all its files. `None` if the files differ in them.
    pub fn definition(&self) -> Option<u64> {
        self.definitions.last().copied().filter(|_| !self.is_redefined)
    }

    /// Notes that its folder also has files from before its source's offsets were removed, with this [`Self::definition`].
    pub fn follow(&mut self, earlier: Option<u64>) {
        self.is_redefined |= earlier.is_none_or(|earlier| !self.definitions.contains(&earlier));
        self.lineage.forget();
    }

    /// Whether some columns identify its rows.
    pub fn has_key(&self) -> bool {
        !self.key.is_empty()
    }

    /// The names of its columns.
    pub fn columns(&self) -> &[String] {
        &self.columns
    }

    /// Gives up those of its `periods` for which its changes do not fit its present key, masks and names.
    pub fn restrict(&self, periods: &mut TablePeriods) {
        self.lineage.restrict(periods);
    }

    /// Shows no state from before this time, in milliseconds since the epoch.
    pub fn begin_at(&mut self, time_ms: i64) {
        self.lineage.since_ms = self.lineage.since_ms.max(Some(time_ms));
    }

    /// Why its changes cannot show this `past`, as a clause.
    pub fn obstacle(&self, past: Past) -> Option<&'static str> {
        if self.unscanned.is_some() {
            Some("its source has not scanned it since the upgrade")
        } else if self.key.is_empty() && !matches!(past, Past::AsOf { .. }) {
            Some("it has no key that identifies a row over time")
        } else {
            None
        }
    }

    /// Whether the first query may return wrong rows, because it groups them by another key. Otherwise it returns former
    /// columns too, or fails on types that DuckDB cannot unite.
    pub fn is_required(&self) -> bool {
        self.may_have_other_key
    }

    /// The names under which DuckDB reads its columns from a change log.
    pub(crate) fn stored_names(&self) -> Vec<String> {
        distinct(self.columns.iter().map(|name| self.stored_name(name)))
    }

    pub(crate) fn stored_name(&self, name: &str) -> String {
        let mut added = ADDED.into_iter().chain(self.key.is_empty().then_some(OLD_ROW));
        let is_taken = added.any(|added| added.eq_ignore_ascii_case(name.trim_end_matches('_')));
        if is_taken { format!("{name}_") } else { name.to_owned() }
    }

    /// `None` if no file can have a type that needs a conversion.
    pub(crate) fn conversions(&self) -> Option<Conversions> {
        let columns = self.earlier.conversions.iter().map(|(name, conversion)| (self.stored_name(name), *conversion));
        let columns: Vec<_> = columns.collect();
        (!columns.is_empty()).then_some(Conversions { columns, has_old_rows: self.key.is_empty() })
    }

    /// The query for its rows, given the relation of its changes.
    pub(crate) fn current_rows(&self, changes: &str, format: FolderFormat) -> String {
        let parts = self.parts(format);
        if self.key.is_empty() { parts.rows_without_key(changes) } else { parts.rows_by_key(changes) }
    }

    /// The query for its rows, given a relation that has one change for each of them.
    pub(crate) fn last_changes(&self, rows: &str, format: FolderFormat) -> String {
        let parts = self.parts(format);
        format!("SELECT {}\nFROM {}", parts.selected.join(", "), parts.renamed(with_columns(rows, &parts.optional)))
    }

    /// The expressions that give its columns their own names, in a relation with the stored ones.
    pub(crate) fn selected(&self, format: FolderFormat) -> String {
        self.parts(format).selected.join(", ")
    }

    fn parts(&self, format: FolderFormat) -> Parts {
        let mut parts = Parts::default();
        for (name, stored) in self.columns.iter().zip(self.stored_names()) {
            let column = quoted(&stored);
            let is_escaped = stored == format!("{name}_");
            let alias = if is_escaped { quoted(name) } else { column.clone() };

            let conversion = self.earlier.conversions.get(name).filter(|_| format == FolderFormat::Iceberg);
            let value = conversion.map_or_else(|| column.clone(), |conversion| history_value(&column, *conversion));
            parts.selected.push(if value == alias { value } else { format!("{value} AS {alias}") });

            let earlier = self.earlier.names.get(name).into_iter().flatten();
            let earlier: Vec<_> = earlier.map(|name| self.stored_name(name)).collect();
            if !earlier.is_empty() {
                parts.renames.push(format!("coalesce({column}, {}) AS {column}", list(&earlier)));
            }

            // Files that lack a column of the key must fail the query, which would take all their rows for one.
            if !self.key.contains(name) || !earlier.is_empty() {
                parts.optional.push(stored.clone());
            }
            parts.optional.extend(earlier);

            if self.record_key.contains(name) {
                parts.key.push(stored.clone());
            }
            parts.columns.push(stored);
        }
        parts
    }
}

fn may_change_key(subject: &ChangeSubject) -> bool {
    use ChangeSubject::{Key, Mismatched, NameTaken, Redefined, Rejoined, Returned, Swapped};

    matches!(subject, Key | Mismatched | NameTaken | Redefined | Rejoined | Returned | Swapped)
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

/// The parts of a query. Columns have their stored names.
#[derive(Default)]
struct Parts {
    /// The expressions of its result.
    selected: Vec<String>,
    columns: Vec<String>,
    /// The key of the records.
    key: Vec<String>,
    /// The present and earlier columns that all files may lack.
    optional: Vec<String>,
    /// The expressions that give columns the values of their earlier names.
    renames: Vec<String>,
}

impl Parts {
    fn renamed(&self, relation: String) -> String {
        if self.renames.is_empty() {
            return relation;
        }
        format!("(SELECT * REPLACE ({}) FROM {relation})", self.renames.join(", "))
    }

    fn rows_by_key(&self, changes: &str) -> String {
        format!(
            "SELECT {}
FROM {}
QUALIFY row_number() OVER (PARTITION BY {} ORDER BY __offset DESC) = 1 AND __op <> 'd'
    AND {AFTER_TRUNCATION}",
            self.selected.join(", "),
            self.renamed(with_columns(changes, &self.optional)),
            list(&self.key)
        )
    }

    /// Counts how often each distinct row was added and removed. It fails instead of keeping a removed row.
    fn rows_without_key(&self, changes: &str) -> String {
        let count = unused_name("__count", &self.optional);
        let missing = nulls(&self.optional);
        let columns = list(&self.columns);
        let selected = self.selected.join(", ");
        let images = self.renamed(self.images(&count));

        format!(
            "WITH changes AS (
  SELECT DISTINCT ON (__offset) * FROM (
    FROM {changes}
    UNION ALL BY NAME SELECT {missing}, {{__op: ''}} AS {OLD_ROW} WHERE false)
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

    /// The relation of the rows that `changes` add and remove, with 1 or -1 in the column `count`.
    fn images(&self, count: &str) -> String {
        let own = format!("SELECT {}, if(__op = 'd', -1, 1) AS {count} FROM changes", list(&self.optional));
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

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_format::FileFormat;
    use levada_table_sync::Conversion;

    #[test]
    fn a_history_converts_a_time_that_has_its_earlier_type() {
        let mut table = LogQuery { columns: vec!["at".to_owned()], ..LogQuery::default() };
        table.earlier.conversions.insert("at".to_owned(), Conversion::Instant);

        let converts = |format| table.current_rows("log", format).contains("timezone('UTC'");
        assert_eq!([FolderFormat::Iceberg, FolderFormat::Files(FileFormat::Parquet)].map(converts), [true, false]);
    }
}
