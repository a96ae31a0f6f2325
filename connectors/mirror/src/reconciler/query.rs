//! The DuckDB queries that rebuild a table from its change log.

use crate::{history::History, kinds::QUERY_CHANGED};
use levada_connector_api::{Diagnostic, Remedy};

const AFTER_TRUNCATION: &str = "__offset > coalesce(max(__offset) FILTER (__op = 't') OVER (), -1)";

/// The formats that DuckDB reads without an extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    /// Parquet.
    Parquet,
    /// JSON Lines, compressed or not.
    Json,
}

impl FileFormat {
    /// DuckDB's function, and the pattern of the files below `directory` as a literal.
    fn reader(self, directory: &str) -> (&'static str, String) {
        // A wildcard in the directory's own name would select the files of other directories.
        let directory = directory.replace('[', "[[]").replace('*', "[*]").replace('?', "[?]");
        match self {
            Self::Parquet => ("read_parquet", literal(&format!("{directory}/**/*.parquet"))),
            Self::Json => ("read_json", literal(&format!("{directory}/**/*.json*"))),
        }
    }
}

/// Where the records of a topic are.
#[derive(Clone, Copy, Debug)]
pub enum LogFolder<'a> {
    /// The files below this path.
    Files(&'a str, FileFormat),
    /// The Iceberg table at this path.
    Iceberg(&'a str),
}

impl LogFolder<'_> {
    /// The query for all records.
    pub fn all_records(self) -> String {
        format!("SELECT * FROM {};", self.relation())
    }

    /// The query for the current rows of a table with this `key`, which may be empty.
    pub fn current_rows(self, key: &[String], migrated: Option<&LogQuery>) -> String {
        match (self, migrated) {
            (Self::Files(directory, format), Some(query)) => {
                let (reader, _) = format.reader(directory);
                let rows = if key.is_empty() {
                    rows_without_key(&files(reader, "getvariable('files')"))
                } else {
                    query.current_rows(reader)
                };
                format!("{}\n{rows}", latest_files(directory, format))
            }
            _ if key.is_empty() => rows_without_key(&self.relation()),
            _ => format!(
                "SELECT * EXCLUDE (__op, __commit_time, __offset)\nFROM {}\n{}\n    AND {AFTER_TRUNCATION};",
                self.relation(),
                last_of_each_key(key)
            ),
        }
    }

    fn relation(self) -> String {
        match self {
            Self::Files(directory, format) => {
                let (reader, pattern) = format.reader(directory);
                files(reader, &pattern)
            }
            Self::Iceberg(location) => format!("iceberg_scan({})", literal(location)),
        }
    }
}

/// How a table's query differs from the one that applied to its first files.
#[derive(Clone, Debug)]
pub struct LogQuery {
    key: Vec<String>,
    /// The columns that only earlier files have.
    former: Vec<String>,
    may_have_other_key: bool,
}

impl LogQuery {
    pub(super) fn of(history: &History) -> Option<Self> {
        let table = history.identity.as_ref()?;
        if !history.is_redefined && history.former.is_empty() {
            return None;
        }

        // DuckDB ignores the case of names.
        let is_current = |name: &str| table.columns.iter().any(|column| column.name.eq_ignore_ascii_case(name));
        Some(Self {
            key: table.key_names().into_iter().map(str::to_owned).collect(),
            former: history.former.iter().filter(|name| !is_current(name)).cloned().collect(),
            may_have_other_key: history.is_redefined && !history.is_only_retyped,
        })
    }

    /// Whether the first query may return wrong rows, because it groups them by another key. Otherwise it returns former
    /// columns too, or fails on types that DuckDB cannot unite.
    pub(super) fn is_required(&self) -> bool {
        self.may_have_other_key
    }

    /// The event of a sink, if this query is not required.
    pub(super) fn news(table: &str) -> String {
        format!(
            "the earlier files of {table} have other columns or types; the sink's page in the web UI has the query that \
             applies now"
        )
    }

    /// The finding of a sink that writes `table` to the directory `topic`.
    pub(super) fn finding(&self, table: &str, topic: &str, format: FileFormat) -> Diagnostic {
        let (reader, _) = format.reader(topic);
        let latest_files = latest_files(topic, format);

        let remedy = if self.key.is_empty() {
            let instruction = "Give the query for tables without a key the path getvariable('files'), after running this \
                               in the sink's directory";
            Remedy::sql(instruction, latest_files)
        } else {
            let sql = format!("{latest_files} {}", self.current_rows(reader));
            Remedy::sql("For its current rows, run this with DuckDB in the sink's directory", sql)
        };

        Diagnostic::note(format!("the earlier files of {table} may have other columns, other types or another key"))
            .with_kind(QUERY_CHANGED)
            .with_table(table)
            .with_occurrence(format!("{}; {}", self.key.join(", "), self.former.join(", ")))
            .with_remedy(remedy)
    }

    fn current_rows(&self, reader: &str) -> String {
        // `EXCLUDE` rejects a column that no file has, so an empty relation adds them all.
        let hidden: Vec<_> = std::iter::once("__op".to_owned()).chain(quoted(&self.former)).collect();
        format!(
            "SELECT * EXCLUDE (__commit_time, __offset, {}) \
             FROM (FROM {} UNION ALL BY NAME SELECT NULL AS {} WHERE false) {} AND {AFTER_TRUNCATION};",
            hidden.join(", "),
            files(reader, "getvariable('files')"),
            hidden.join(", NULL AS "),
            last_of_each_key(&self.key),
        )
    }
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn quoted(names: &[String]) -> Vec<String> {
    names.iter().map(|name| format!("\"{}\"", name.replace('"', "\"\""))).collect()
}

fn files(reader: &str, paths: &str) -> String {
    format!("{reader}({paths}, union_by_name = true, hive_partitioning = false)")
}

/// The statement that finds the files from the last truncation on. DuckDB cannot unite all types of earlier ones.
fn latest_files(directory: &str, format: FileFormat) -> String {
    let (reader, pattern) = format.reader(directory);
    format!(
        "SET VARIABLE files = (WITH changes AS (SELECT __file, __op, __offset \
         FROM {reader}({pattern}, filename = '__file', hive_partitioning = false)) \
         SELECT list(DISTINCT __file) FROM changes \
         WHERE __offset >= (SELECT coalesce(max(__offset), 0) FROM changes WHERE __op = 't'));"
    )
}

fn last_of_each_key(key: &[String]) -> String {
    let key = quoted(key).join(", ");
    format!("QUALIFY row_number() OVER (PARTITION BY {key} ORDER BY __offset DESC) = 1 AND __op <> 'd'")
}

/// Counts how often each distinct row was added and removed. It fails instead of keeping a removed row.
fn rows_without_key(relation: &str) -> String {
    format!(
        "WITH changes AS (
  SELECT DISTINCT ON (__offset) * FROM (
    FROM {relation}
    UNION ALL BY NAME SELECT {{__op: ''}} AS __before WHERE false)
  QUALIFY {AFTER_TRUNCATION}),
versions AS (
  SELECT * EXCLUDE (__op, __commit_time, __offset, __before) FROM (
    SELECT *, if(__op = 'd', -1, 1) AS __count FROM changes
    UNION ALL BY NAME SELECT __before.*, -1 AS __count FROM changes WHERE __op = 'u'))
SELECT * EXCLUDE (__count) FROM (
  SELECT * REPLACE (
    unnest(range(if(__count >= 0, __count, error('A removed row matches no earlier one.')))) AS __count)
  FROM (SELECT * EXCLUDE (__count), sum(__count)::bigint AS __count FROM versions GROUP BY ALL));"
    )
}
