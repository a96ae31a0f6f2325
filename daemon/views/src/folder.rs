//! The part of a query that finds and reads the files of a folder.

use crate::{
    Extent, FolderFormat, LogFolder, Query,
    conversion::{Conversions, SCHEMA_COLUMNS},
    links::{Preset, STATE, all_files_missing, keyed_unless_missing, missing_files, unless_missing},
    query::CREATES_VIEW,
    refill::{self, SINCE_TRUNCATION, STATE_COLUMNS},
    scope::ADDED,
    scope::reader,
    sql::{distinct, list, literal, quoted, unused_name, with_columns},
    table::LogQuery,
    unscanned,
};
use levada_table_format::{FileFormat, records::keyed_rows::FILE_COLUMNS};

/// The only column by which DuckDB 1 skips a file without opening it.
const FILE_NAME: &str = "filename";

/// The changes in the files from a folder's last truncation on.
pub(crate) struct LatestChanges {
    /// Their relation.
    pub changes: String,
    /// The expression for the variable that lists those files.
    pub files: String,
    /// A relation with a `message` once that variable is out of date.
    pub fault: Option<String>,
    /// The statements that give it the result of `LogFolder::latest_files`.
    pub listing: Vec<String>,
    /// The statement that replaces this by the result of [`Conversions::plan`].
    pub conversion: Option<String>,
}

impl LogFolder<'_> {
    /// The query for all records.
    pub fn all_records(self) -> Query {
        self.query(format!("SELECT * FROM {}", self.relation(&["no_records".to_owned()])))
    }

    /// Makes a `query` of this folder fail if the script has found no file, instead of returning no rows. Its view must be
    /// created with [`Query::unchecked_view`].
    pub fn requiring_files(self, mut query: Query) -> Query {
        // An Iceberg table can exist before its first data file does.
        if self.format == FolderFormat::Iceberg && !self.checks_for_files() && !self.path.contains('"') {
            let has_no_row = format!("SELECT NOT EXISTS (FROM iceberg_scan({}))", literal(self.path));
            query.variables.push(set_variable(&self.empty_variable(), &has_no_row));
        }

        let is_empty = format!("getvariable({})", literal(&self.empty_variable()));
        let message = literal(&format!(
            "{} has rows that its sink had not written when the script ran. Run the script again later, or `levada why` if \
             this lasts.",
            self.label
        ));

        let check = format!("if({is_empty} AND getvariable('{CREATES_VIEW}') IS NULL, error({message}), 'SELECT 1')");
        Query { select: format!("SELECT * FROM (\n{})\nWHERE EXISTS (FROM query({check}))", query.select), ..query }
    }

    /// The query for the current rows in a folder of `preset=table`. Files from before that preset have no `__key`.
    /// It fails if a file is known to be missing, provided that the folder `has_whole_topic`.
    pub fn keyed_rows(self, has_whole_topic: bool) -> Query {
        let added = FILE_COLUMNS.map(str::to_owned);
        let records = self.relation(&[added.as_slice(), &["no_records".to_owned()]].concat());

        let rows = format!(
            "SELECT * EXCLUDE ({})
FROM {}
QUALIFY __key IS NULL OR (row_number() OVER (PARTITION BY __key ORDER BY __offset DESC) = 1 AND __op <> 'd')",
            FILE_COLUMNS.join(", "),
            with_columns(&records, &added)
        );
        if !has_whole_topic || self.format != FolderFormat::Files(FileFormat::Parquet) {
            return self.query(rows);
        }
        self.query(keyed_unless_missing(&rows, &self.missing_files(Preset::Table, "__levada_file")))
    }

    /// The query for a folder that has the current rows of `table`. It may keep dropped columns too.
    pub fn mirrored_rows(self, table: &LogQuery) -> Query {
        let columns = distinct(table.columns.iter().cloned());
        self.query(format!("SELECT {}\nFROM {}", list(&columns), with_columns(&self.relation(&columns), &columns)))
    }

    /// The query for a current table of `preset=changes`. It has the same columns as [`Self::current_rows`].
    pub fn last_changes(self, table: &LogQuery) -> Query {
        self.query(table.last_changes(&self.relation(&table.stored_names()), self.format))
    }

    /// The query that rebuilds the current rows of `table` from its changes.
    pub fn current_rows(self, table: &LogQuery) -> Query {
        let stored = table.stored_names();
        let empty = [stored.as_slice(), &ADDED.map(str::to_owned)].concat();

        let is_parquet = self.format == FolderFormat::Files(FileFormat::Parquet);
        let conversions = if is_parquet { table.conversions() } else { None };
        // The types in later files must not change those of a pinned query.
        let is_pinned = self.extent.end_position().is_some();
        let format = match self.format {
            _ if self.extent == Extent::Empty => {
                return self.query(table.current_rows(&self.relation(&empty), self.format));
            }
            FolderFormat::Files(format) if table.is_redefined || conversions.is_some() || is_pinned => format,
            _ if is_parquet && table.has_json => return self.skipping_superseded(table, &empty),
            _ => return self.whole_table(table, &self.relation(&empty), &self.pattern(), None),
        };

        let latest = self.latest_changes(table, format, conversions.as_ref());
        let mut query = self.whole_table(table, &latest.changes, &format!("{}.latest", latest.files), latest.fault);

        query.variables.extend(latest.listing.into_iter().chain(latest.conversion));
        Query { has_fixed_files: !is_pinned, ..query }
    }

    /// DuckDB cannot unite all types with those of earlier files, and a view cannot choose its own files.
    pub(crate) fn latest_changes(
        self,
        table: &LogQuery,
        format: FileFormat,
        conversions: Option<&Conversions>,
    ) -> LatestChanges {
        let stored = table.stored_names();
        let empty = [stored.as_slice(), &ADDED.map(str::to_owned)].concat();

        let variable = format!("{} files", self.label);
        let files = format!("getvariable({})", literal(&variable));
        let has_file_name = stored.iter().chain(&table.former).any(|name| name.eq_ignore_ascii_case(FILE_NAME));
        let latest = self.since_truncation(format, &files, has_file_name, conversions.is_some());
        let changes = self.within_extent(self.unless_empty(latest, &empty));

        // One view cannot have the types of both the previous and the new rows.
        let retyping = self.retyping_refill();
        let message = self.outdated("rows with other types");
        let fault = retyping.map(|retyping| refill::has_ended(&self.state(table), &retyping, &message));

        let mut listing = Vec::new();
        if self.hides_refills() {
            let refill = self.read_files(table, "refill", |files| files.retyping_refill());
            listing.push(set_variable(&self.retyping_variable(), &refill));
        }
        listing.push(set_variable(&variable, &self.latest_files(format, table)));

        let conversion = conversions.map(|conversions| {
            let schemas =
                self.unless_empty(format!("parquet_schema({files}.latest)"), &SCHEMA_COLUMNS.map(str::to_owned));
            set_variable(&variable, &conversions.plan(&files, &schemas))
        });
        LatestChanges { changes, files, fault, listing, conversion }
    }

    /// The query for the rows of `table`, which does not read the values from before the last truncation. Up to 0.5.0, a
    /// file could get a JSON document on which DuckDB fails, and a resynchronization must end that.
    fn skipping_superseded(self, table: &LogQuery, empty: &[String]) -> Query {
        let variable = format!("{} truncation", self.label);
        let start = format!("getvariable({})::bigint", literal(&variable));

        let offsets = format!("read_parquet({}, hive_partitioning = false)", self.pattern());
        let offsets = self.unless_empty(offsets, &ADDED.map(str::to_owned));
        let last = format!("SELECT max(__offset) FILTER (__op::varchar = 't') FROM {offsets}");

        // A folder that was replaced may have lower offsets.
        let message = self.outdated("other files");
        let replaced = format!("(SELECT {message} AS message WHERE {start} > coalesce(({last}), -1))");

        // DuckDB skips row groups only for a constant. A session without the variable reads all of them.
        let changes = format!("(FROM {} WHERE __offset >= coalesce({start}, -1))", self.relation(empty));
        let mut query = self.whole_table(table, &changes, &self.pattern(), Some(replaced));
        query.variables.push(set_variable(&variable, &self.effective_truncation(table)));
        query
    }

    /// The query for the rows of `table`, given the relation of its `changes` and the expression of their `files`. It fails
    /// if a file is known to be missing, if the files contradict an outdated definition, or if the relation `fault` has a
    /// `message`.
    fn whole_table(self, table: &LogQuery, changes: &str, files: &str, fault: Option<String>) -> Query {
        let state = self.hides_refills().then(|| self.state(table));
        let whole = state.as_ref().map(|state| refill::whole_changes(state, changes));
        let changes = whole.as_deref().unwrap_or(changes);
        let rows = table.current_rows(changes, self.format);

        let mut faults = Vec::from_iter(unscanned::misread_rows(table, changes, self.label));
        faults.extend(self.other_key(table, changes));
        if self.format == FolderFormat::Files(FileFormat::Parquet) {
            faults.push(if let Some(state) = &state {
                format!("(SELECT message FROM {state} WHERE message IS NOT NULL)")
            } else {
                self.missing_files(Preset::Changes, &file_column(table))
            });

            let mixed = unscanned::mixed_types(table, files, self.label);
            faults.extend(mixed.map(|mixed| self.unless_empty(mixed, &["message".to_owned()])));
        }

        faults.extend(fault);
        if faults.is_empty() {
            return self.query(rows);
        }

        // An unreadable document from an earlier release must not fail the queries of other columns.
        let faults = faults.join("\nUNION ALL FROM ");
        let shared = (self.hides_refills() && !table.has_json)
            .then(|| self.state_relation(table, Preset::Changes, SINCE_TRUNCATION));
        self.query(unless_missing(&rows, table.columns.len(), shared.as_deref(), &faults, table.has_json))
    }

    /// Whether its query stops at an unfinished refill. A pinned one needs no check: such a table is out of step.
    fn hides_refills(self) -> bool {
        self.format == FolderFormat::Files(FileFormat::Parquet) && self.extent == Extent::Latest
    }

    /// What a part of the query reads as [`STATE`]. That is a common table, unless the query must skip unused columns.
    /// DuckDB 2 may list the files of one that is not materialized too late, so each part then gets its own copy.
    fn state(self, table: &LogQuery) -> String {
        if !table.has_json {
            return STATE.to_owned();
        }
        format!("{} AS {STATE}", self.state_relation(table, Preset::Changes, SINCE_TRUNCATION))
    }

    /// The relation [`refill::Files::state`], also for a folder without files.
    pub(crate) fn state_relation(self, table: &LogQuery, preset: Preset, start: &str) -> String {
        let state = refill::Files { pattern: &self.pattern(), file: &file_column(table) }.state(self, preset, start);
        let if_empty = if self.has_data {
            format!("{}, NULL AS refill, NULL AS end_position", all_files_missing(preset, self.label))
        } else {
            self.no_records(&STATE_COLUMNS.map(str::to_owned))
        };
        self.with_fallback(state, &if_empty)
    }

    /// The query for the only `column` of a `relation` about the folder's files. It has no row if there are none.
    fn read_files(self, table: &LogQuery, column: &str, relation: fn(refill::Files<'_>) -> String) -> String {
        let relation = relation(refill::Files { pattern: &self.pattern(), file: &file_column(table) });
        format!("FROM {}", self.unless_empty(relation, &[column.to_owned()]))
    }

    /// The query for the position of the last truncation before any unfinished refill.
    fn effective_truncation(self, table: &LogQuery) -> String {
        self.read_files(table, "truncation", |files| files.truncation())
    }

    fn retyping_variable(self) -> String {
        format!("{} refill", self.label)
    }

    /// The expression for the position of the refill that was changing a column's type when the script ran, or NULL. The
    /// query then reads only the files from before it.
    fn retyping_refill(self) -> Option<String> {
        self.hides_refills().then(|| format!("getvariable({})::bigint", literal(&self.retyping_variable())))
    }

    /// A relation with a `message` while the previous rows in `changes` have another key than `table`.
    pub(crate) fn other_key(self, table: &LogQuery, changes: &str) -> Option<String> {
        let is_unfinished = match (self.format, self.extent) {
            (FolderFormat::Iceberg, Extent::Latest) => refill::is_staged(self.path),
            _ if self.hides_refills() => refill::is_unfinished(&self.state(table)),
            _ => return None,
        };

        let fault = refill::other_key(changes, &is_unfinished, table.rekeyed_ms?, self.label);
        Some(self.unless_empty(fault, &["message".to_owned()]))
    }

    /// A relation with a `message` if a Parquet file is known to be missing. `file` is a name that no column has.
    fn missing_files(self, preset: Preset, file: &str) -> String {
        let missing = missing_files(preset, &self.pattern(), self, file);
        let if_empty = if self.has_data {
            all_files_missing(preset, self.label)
        } else {
            self.no_records(&["message".to_owned()])
        };
        self.with_fallback(missing, &if_empty)
    }

    pub(crate) fn query(self, select: String) -> Query {
        let mut variables = Vec::new();
        if self.checks_for_files() {
            let is_empty = format!("SELECT count(*) = 0 FROM glob({})", self.pattern());
            variables.push(set_variable(&self.empty_variable(), &is_empty));
        }
        Query { variables, select, has_fixed_files: false }
    }

    fn checks_for_files(self) -> bool {
        !self.has_data || self.defers_failure
    }

    fn empty_variable(self) -> String {
        format!("{} is empty", self.label)
    }

    /// A literal with the pattern of its files, or of one that each Iceberg table has.
    pub(crate) fn pattern(self) -> String {
        // A wildcard in the directory's own name would select the files of other directories.
        let directory = self.path.replace('[', "[[]").replace('*', "[*]").replace('?', "[?]");
        let files = match self.format {
            FolderFormat::Files(FileFormat::Parquet) => "**/*.parquet",
            FolderFormat::Files(FileFormat::Json) => "**/*.json*",
            FolderFormat::Iceberg => "metadata/version-hint.*",
        };
        literal(&format!("{directory}/{files}"))
    }

    /// All records of its extent. Without files, the relation has the columns `empty`.
    pub(crate) fn relation(self, empty: &[String]) -> String {
        let path = literal(self.path);
        let records = match (self.format, self.extent) {
            (FolderFormat::Files(format), _) => read_all(format, &self.pattern()),
            (FolderFormat::Iceberg, Extent::Pinned { snapshot_id: Some(id), .. }) => {
                format!("iceberg_scan({path}, snapshot_from_id = {id})")
            }
            (FolderFormat::Iceberg, _) => format!("iceberg_scan({path})"),
        };
        self.within_extent(self.unless_empty(records, empty))
    }

    /// Leaves out later changes, before anything looks for truncations and for the last change of each row.
    fn within_extent(self, records: String) -> String {
        match self.extent {
            Extent::Empty => format!("(FROM {records} LIMIT 0)"),
            Extent::Pinned { end_position: Some(end), .. } => format!("(FROM {records} WHERE __offset < {end})"),
            Extent::Latest | Extent::Pinned { .. } => records,
        }
    }

    pub(crate) fn unless_empty(self, records: String, empty: &[String]) -> String {
        self.with_fallback(records, &self.no_records(empty))
    }

    /// The relation `records`, or the result of the query `if_empty` if the script has found no file.
    fn with_fallback(self, records: String, if_empty: &str) -> String {
        if !self.checks_for_files() {
            return records;
        }

        let variable = literal(&self.empty_variable());
        let if_empty = literal(if_empty);
        format!("query(if(getvariable({variable}), {if_empty}, {}))", literal(&format!("FROM {records}")))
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
    /// omit a later file that it cannot read. If it `converts`, the variable has the result of `Conversions::plan`.
    fn since_truncation(self, format: FileFormat, files: &str, has_file_name: bool, converts: bool) -> String {
        let pattern = self.pattern();
        let latest =
            if converts { format!("query({files}.read)") } else { read_all(format, &format!("{files}.latest")) };
        if self.extent != Extent::Latest {
            return latest;
        }

        let reads_later = self.retyping_refill().map(|refill| format!(" AND {refill} IS NULL")).unwrap_or_default();
        let is_later = |file: &str| format!("NOT list_contains({files}.known, {file}){reads_later}");

        if format == FileFormat::Json || has_file_name {
            let message = self.outdated("new files");
            return format!(
                "(FROM {latest}
    WHERE (SELECT if(count(*) = 0, true, error({message})) FROM glob({pattern}) WHERE {}))",
                is_later("file")
            );
        }

        let mut later =
            format!("read_parquet([{files}.newest, {pattern}], filename = true, hive_partitioning = false)");
        if converts {
            later = format!("query({files}.projection || {})", literal(&format!(" FROM {later}")));
        }

        // Without `union_by_name`, the first file decides the columns, and DuckDB would drop or convert others silently.
        let message = self.outdated("new files with other columns");
        format!(
            "(FROM (
    FROM {latest}
    UNION ALL BY NAME
    FROM {later}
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
    fn latest_files(self, format: FileFormat, table: &LogQuery) -> String {
        let file = file_column(table);
        let reader = reader(format);
        let pattern = self.pattern();
        let records = format!("{reader}({pattern}, filename = '{file}', hive_partitioning = false)");
        let records = self.unless_empty(records, &[file.clone(), "__op".to_owned(), "__offset".to_owned()]);
        let records = self.within_extent(records);

        let mut is_latest = "max(__offset) >= coalesce(max(max(__offset) FILTER (__op = 't')) OVER (), 0)".to_owned();
        let mut known = "list(file)".to_owned();
        if let Some(retyping) = self.retyping_refill() {
            let truncation = self.effective_truncation(table);
            is_latest = format!("max(__offset) >= ({truncation}) AND (min(__offset) < {retyping}) IS NOT FALSE");

            // The file that ends a refill may have no rows.
            let empty = format!("(SELECT file_name FROM parquet_file_metadata({pattern}) WHERE num_rows = 0)");
            let empty = self.unless_empty(empty, &["file_name".to_owned()]);
            known = format!("list_concat({known}, (SELECT list(file_name::varchar) FROM {empty}))");
        }

        // If all files of a pinned query are gone, it must still get as far as the check that says so.
        let mut latest = format!("coalesce(list(file) FILTER (is_latest), [{pattern}])");
        if self.extent == Extent::Latest {
            latest = format!("if(bool_and(is_latest), [{pattern}], {latest})");
        }

        format!(
            "WITH parts AS (
    SELECT {file}::varchar AS file, max(__offset) AS last_offset,
      {is_latest} AS is_latest
    FROM {records} GROUP BY {file})
  SELECT {{
    latest: {latest},
    newest: arg_max(file, (is_latest, last_offset)),
    known: if(bool_and(is_latest), NULL, {known})}} FROM parts"
        )
    }
}

/// A name for the file of a row that no column of `table` has.
fn file_column(table: &LogQuery) -> String {
    unused_name("__file", &[table.stored_names().as_slice(), &table.former].concat())
}

fn read_all(format: FileFormat, paths: &str) -> String {
    format!("{}({paths}, union_by_name = true, hive_partitioning = false)", reader(format))
}

pub(crate) fn set_variable(name: &str, query: &str) -> String {
    format!("SET VARIABLE {} = (\n  {query});\n", quoted(name))
}
