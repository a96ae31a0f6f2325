//! Generates the DuckDB queries that return a table's rows from a sink's files. Pure.

use levada_connector_api::{Diagnostic, Remedy, SourceOffset};
use levada_table_sync::{
    Column, TableRecord, format::keyed_rows::FILE_COLUMNS, history::History, kinds::QUERY_CHANGED,
};
use serde::Deserialize;
use std::{collections::HashMap, fmt, hash::Hasher as _};

const AFTER_TRUNCATION: &str = "__offset > coalesce(max(__offset) FILTER (__op = 't') OVER (), -1)";
/// The columns that a change log adds to every table.
const ADDED: [&str; 3] = ["__op", "__commit_time", "__offset"];
/// The further column of a table without a key.
const OLD_ROW: &str = "__before";
/// The only column by which DuckDB 1 skips a file without opening it.
const FILE_NAME: &str = "filename";

/// The formats that DuckDB reads without an extension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    /// Parquet.
    Parquet,
    /// JSON Lines, compressed or not.
    Json,
}

impl FileFormat {
    fn reader(self) -> &'static str {
        match self {
            Self::Parquet => "read_parquet",
            Self::Json => "read_json",
        }
    }
}

/// How a folder stores its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FolderFormat {
    /// In files at any depth.
    Files(FileFormat),
    /// As an Iceberg table.
    Iceberg,
}

/// A query, with the statements that must run before it. It is displayed as all of them.
#[derive(Clone, Debug)]
pub struct Query {
    variables: Vec<String>,
    select: String,
    /// Whether it may fail on files that are written after its variables were set.
    pub has_fixed_files: bool,
}

impl Query {
    /// The statements that create it as a view.
    pub fn view(&self, name: &str) -> String {
        format!("{}CREATE OR REPLACE VIEW {} AS\n{};", self.variables.concat(), quoted(name), self.select)
    }
}

impl fmt::Display for Query {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{};", self.variables.concat(), self.select)
    }
}

/// Where the records of a topic are.
#[derive(Clone, Copy, Debug)]
pub struct LogFolder<'a> {
    /// Its path or URL.
    pub path: &'a str,
    /// How it stores them.
    pub format: FolderFormat,
    /// Whether it is known to have files. DuckDB fails on a folder without any, so otherwise the query checks first.
    pub has_data: bool,
    /// Distinguishes the query's variables from those of other queries, regardless of case.
    pub label: &'a str,
}

impl LogFolder<'_> {
    /// The query for all records.
    pub fn all_records(self) -> Query {
        self.query(format!("SELECT * FROM {}", self.relation(&["no_records".to_owned()])))
    }

    /// The query for the current rows in a folder of `preset=table`. Files from before that preset have no `__key`.
    pub fn keyed_rows(self) -> Query {
        let added = FILE_COLUMNS.map(str::to_owned);
        let records = self.relation(&[added.as_slice(), &["no_records".to_owned()]].concat());

        self.query(format!(
            "SELECT * EXCLUDE ({})
FROM {}
QUALIFY __key IS NULL OR (row_number() OVER (PARTITION BY __key ORDER BY __offset DESC) = 1 AND __op <> 'd')",
            FILE_COLUMNS.join(", "),
            with_columns(&records, &added)
        ))
    }

    /// The query for a folder that has the current rows of `table`. It may keep dropped columns too.
    pub fn mirrored_rows(self, table: &LogQuery) -> Query {
        let columns = distinct(table.columns.iter().cloned());
        self.query(format!("SELECT {}\nFROM {}", list(&columns), with_columns(&self.relation(&columns), &columns)))
    }

    /// The query that rebuilds the current rows of `table` from its changes.
    pub fn current_rows(self, table: &LogQuery) -> Query {
        let stored = table.stored_names();
        let empty = [stored.as_slice(), &ADDED.map(str::to_owned)].concat();

        let format = match self.format {
            FolderFormat::Files(format) if table.is_redefined => format,
            _ => return self.query(table.current_rows(&self.relation(&empty))),
        };

        // DuckDB cannot unite all types with those of earlier files, and a view cannot choose its own files.
        let files = format!("{} files", self.label);
        let has_file_name = stored.iter().chain(&table.former).any(|name| name.eq_ignore_ascii_case(FILE_NAME));
        let latest = self.since_truncation(format, &format!("getvariable({})", literal(&files)), has_file_name);
        let mut query = self.query(table.current_rows(&self.unless_empty(latest, &empty)));

        query.variables.push(set_variable(&files, &self.latest_files(format, &stored)));
        Query { has_fixed_files: true, ..query }
    }

    fn query(self, select: String) -> Query {
        let mut variables = Vec::new();
        if !self.has_data {
            let is_empty = format!("SELECT count(*) = 0 FROM glob({})", self.pattern());
            variables.push(set_variable(&self.empty_variable(), &is_empty));
        }
        Query { variables, select, has_fixed_files: false }
    }

    fn empty_variable(self) -> String {
        format!("{} is empty", self.label)
    }

    /// A literal with the pattern of its files, or of one that each Iceberg table has.
    fn pattern(self) -> String {
        // A wildcard in the directory's own name would select the files of other directories.
        let directory = self.path.replace('[', "[[]").replace('*', "[*]").replace('?', "[?]");
        let files = match self.format {
            FolderFormat::Files(FileFormat::Parquet) => "**/*.parquet",
            FolderFormat::Files(FileFormat::Json) => "**/*.json*",
            FolderFormat::Iceberg => "metadata/version-hint.*",
        };
        literal(&format!("{directory}/{files}"))
    }

    /// All its records. Without files, the relation has the columns `empty`.
    fn relation(self, empty: &[String]) -> String {
        let records = match self.format {
            FolderFormat::Files(format) => read_all(format, &self.pattern()),
            FolderFormat::Iceberg => format!("iceberg_scan({})", literal(self.path)),
        };
        self.unless_empty(records, empty)
    }

    fn unless_empty(self, records: String, empty: &[String]) -> String {
        if self.has_data {
            return records;
        }

        let variable = literal(&self.empty_variable());
        let no_records = literal(&self.no_records(empty));
        format!("query(if(getvariable({variable}), {no_records}, {}))", literal(&format!("FROM {records}")))
    }

    /// A query without rows, which fails once the folder has a file. DuckDB would skip a mere condition if the user's query
    /// compares a column that is a constant NULL.
    fn no_records(self, columns: &[String]) -> String {
        let columns: Vec<_> = columns.iter().map(|name| format!("error(message) AS {}", quoted(name))).collect();
        let message = self.outdated("its first file");

        format!(
            "SELECT {} FROM (SELECT {message} AS message FROM glob({})) WHERE error(message)",
            columns.join(", "),
            self.pattern()
        )
    }

    /// The records of the `files` that [`Self::latest_files`] has found, and those of later files. It fails rather than
    /// omit a later file that it cannot read.
    fn since_truncation(self, format: FileFormat, files: &str, has_file_name: bool) -> String {
        let pattern = self.pattern();
        let latest = read_all(format, &format!("{files}.latest"));
        let is_later = |file: &str| format!("NOT list_contains({files}.known, {file})");

        if format == FileFormat::Json || has_file_name {
            let message = self.outdated("new files");
            return format!(
                "(FROM {latest}
    WHERE (SELECT if(count(*) = 0, true, error({message})) FROM glob({pattern}) WHERE {}))",
                is_later("file")
            );
        }

        // Without `union_by_name`, the first file decides the columns, and DuckDB would drop or convert others silently.
        let message = self.outdated("new files with other columns");
        format!(
            "(FROM (
    FROM {latest}
    UNION ALL BY NAME
    FROM read_parquet([{files}.newest, {pattern}], filename = true, hive_partitioning = false)
    WHERE {})
  WHERE (SELECT if(count(DISTINCT fields) = 1, true, error({message})) FROM (
    SELECT list_sort(list((name, type, converted_type, logical_type, scale)::varchar)) AS fields
    FROM parquet_schema({pattern})
    WHERE file_name = {files}.newest OR {} GROUP BY file_name)))",
            is_later(FILE_NAME),
            is_later("file_name")
        )
    }

    /// A literal with the error of a query whose variables no longer describe the folder.
    fn outdated(self, news: &str) -> String {
        literal(&format!("{} has received {news} since the script ran. Run the script again.", self.label))
    }

    /// The query for a struct with the files from the last truncation on (`latest`), the `newest` one, and all that are
    /// `known`. Without earlier files, `latest` is their pattern, which includes later ones, and `known` is NULL.
    fn latest_files(self, format: FileFormat, columns: &[String]) -> String {
        let file = unused_name("__file", columns);
        let reader = format.reader();
        let pattern = self.pattern();
        let records = format!("{reader}({pattern}, filename = '{file}', hive_partitioning = false)");
        let records = self.unless_empty(records, &[file.clone(), "__op".to_owned(), "__offset".to_owned()]);

        format!(
            "WITH files AS (
    SELECT {file} AS file, max(__offset) AS last_offset,
      max(__offset) >= coalesce(max(max(__offset) FILTER (__op = 't')) OVER (), 0) AS is_latest
    FROM {records} GROUP BY {file})
  SELECT {{
    latest: if(bool_and(is_latest), [{pattern}], list(file) FILTER (is_latest)),
    newest: arg_max(file, last_offset),
    known: if(bool_and(is_latest), NULL, list(file))}} FROM files"
        )
    }
}

/// What a query must know about a table.
#[derive(Clone, Debug)]
pub struct LogQuery {
    /// The columns that its events have now, in their order.
    columns: Vec<String>,
    key: Vec<String>,
    /// The columns that only earlier files have.
    former: Vec<String>,
    /// Whether earlier files have other types or another key.
    is_redefined: bool,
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
        let folder = LogFolder { path: topic, format: FolderFormat::Files(format), has_data: true, label: topic };

        // A remedy has one line.
        let sql = folder.current_rows(self).to_string().lines().map(str::trim_start).collect::<Vec<_>>().join(" ");

        Diagnostic::note(format!("the earlier files of {table} may have other columns, other types or another key"))
            .with_kind(QUERY_CHANGED)
            .with_table(table)
            .with_occurrence(format!("{}; {}", self.key.join(", "), self.former.join(", ")))
            .with_remedy(Remedy::sql("For its current rows, run this with DuckDB in the sink's directory", sql))
    }

    /// The names under which DuckDB reads its columns from a change log.
    fn stored_names(&self) -> Vec<String> {
        let added = ADDED.into_iter().chain(self.key.is_empty().then_some(OLD_ROW));
        let stored = |name: &String| {
            let is_taken = added.clone().any(|added| added.eq_ignore_ascii_case(name.trim_end_matches('_')));
            if is_taken { format!("{name}_") } else { name.clone() }
        };
        distinct(self.columns.iter().map(stored))
    }

    /// The query for its rows, given the relation of its changes.
    fn current_rows(&self, changes: &str) -> String {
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

/// Adds those of `columns` that a relation lacks. A new column is in no file until the table's next change.
fn with_columns(relation: &str, columns: &[String]) -> String {
    if columns.is_empty() {
        return relation.to_owned();
    }
    format!("(\n  FROM {relation}\n  UNION ALL BY NAME SELECT {} WHERE false)", nulls(columns))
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

/// Numbers the names that differ from an earlier one only in case, as DuckDB does when it reads a file.
fn distinct(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut repetitions = HashMap::<String, usize>::new();
    let mut distinct = Vec::new();
    for mut name in names {
        while let Some(count) = repetitions.get_mut(&name.to_ascii_lowercase()) {
            *count += 1;
            name = format!("{name}_{count}");
        }

        repetitions.insert(name.to_ascii_lowercase(), 0);
        distinct.push(name);
    }
    distinct
}

fn unused_name(wanted: &str, columns: &[String]) -> String {
    let mut name = wanted.to_owned();
    while columns.iter().any(|column| column.eq_ignore_ascii_case(&name)) {
        name.push('_');
    }
    name
}

fn read_all(format: FileFormat, paths: &str) -> String {
    format!("{}({paths}, union_by_name = true, hive_partitioning = false)", format.reader())
}

fn set_variable(name: &str, query: &str) -> String {
    format!("SET VARIABLE {} = (\n  {query});\n", quoted(name))
}

fn nulls(names: &[String]) -> String {
    names.iter().map(|name| format!("NULL AS {}", quoted(name))).collect::<Vec<_>>().join(", ")
}

fn list(names: &[String]) -> String {
    names.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ")
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
