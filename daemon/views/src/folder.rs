//! The part of a query that finds and reads the files of a folder.

use crate::{
    Extent, FolderFormat, LogFolder, Query,
    iceberg::{self, Scan},
    layouts::{Listed, Lister},
    links::{Preset, STATE, all_files_missing, keyed_unless_missing, missing_files, unless_missing},
    outdated::{outdating_file, outdating_footer, unwritten_column},
    query::CREATES_VIEW,
    refill::{self, SINCE_TRUNCATION, STATE_COLUMNS},
    scope::ADDED,
    selection::Selection,
    sql::{literal, quoted, set_variable, with_columns},
    table::LogQuery,
};
use levada_table_format::{FileFormat, records::keyed_rows::FILE_COLUMNS};

impl LogFolder<'_> {
    /// The query for all records.
    pub fn all_records(self) -> Query {
        self.query(format!("SELECT * FROM {}", self.relation(&["no_records".to_owned()])))
    }

    /// Makes a `query` of this folder fail if the script has found no file, instead of returning no rows. Its view must be
    /// created with [`Query::unchecked_view`].
    pub fn requiring_files(self, mut query: Query) -> Query {
        // An Iceberg table can exist before its first data file does.
        if self.format == FolderFormat::Iceberg && !self.checks_for_files() && !self.is_deferred {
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
        self.query(keyed_unless_missing(&rows, &self.missing_files(Preset::Table, "__levada_file", None)))
    }

    /// The query for an Iceberg table that has the current rows of `table`. It may keep dropped columns too.
    pub fn mirrored_rows(self, table: &LogQuery) -> Query {
        let mut selection = Selection::new(table);
        for name in table.view_names() {
            selection.add(&name, &quoted(&name), &name, false);
        }
        if self.extent != Extent::Latest {
            selection.optional.clone_from(&selection.columns);
        }

        let Scan { records, selection, statement } = iceberg::checked(self, selection);
        self.query(selection.rows(&records)).preceded_by(statement)
    }

    /// The query for a current table of `preset=changes`. It has the same columns as [`Self::current_rows`].
    pub fn last_changes(self, table: &LogQuery) -> Query {
        let Scan { records, selection, statement } = iceberg::scan(self, table, None);

        let mut rows = selection.rows(&records);
        if let Some(fault) = outdating_file(self, table) {
            rows = unless_missing(&rows, selection.columns.len(), None, &fault, true);
        }
        self.query(rows).preceded_by(statement)
    }

    /// The query that rebuilds the current rows of `table` from its changes.
    pub fn current_rows(self, table: &LogQuery) -> Query {
        let selection = Selection::of_files(table);
        let empty = [selection.columns.as_slice(), &ADDED.map(str::to_owned)].concat();

        // The types in later files must not change those of a pinned query.
        let is_listed = table.has_mixed_files() || self.extent.end_position().is_some();

        match self.format {
            _ if self.extent == Extent::Empty => self.query(selection.current_rows(&self.relation(&empty))),
            FolderFormat::Iceberg => {
                let Scan { records, selection, statement } = iceberg::scan(self, table, None);
                self.whole_table(table, &selection, &records, Vec::new()).preceded_by(statement)
            }
            FolderFormat::Files(FileFormat::Parquet) if is_listed => self.listed_files(table),
            FolderFormat::Files(FileFormat::Json) if is_listed => self.listed_json(table, &empty),
            FolderFormat::Files(FileFormat::Parquet) if table.has_json => self.skipping_superseded(table, &empty),
            FolderFormat::Files(_) => self.whole_table(table, &selection, &self.relation(&empty), Vec::new()),
        }
    }

    /// The query for the rows of `table` in the Parquet files from the last truncation on.
    fn listed_files(self, table: &LogQuery) -> Query {
        let Listed { changes, selection, statement, fault } = Lister { folder: self, table, past: None }.listed();
        let mut faults = Vec::from_iter(fault);
        let mut statements = Vec::new();

        // One view cannot have the types of both the previous and the new rows.
        if self.hides_refills() {
            let refill = self.read_files(table, |files| files.retyping_refill());
            let refill = self.unless_empty(refill, &["refill".to_owned()]);
            statements.push(set_variable(&self.retyping_variable(), &format!("FROM {refill}")));

            let message = self.outdated("rows with other types");
            faults.push(refill::has_ended(&self.state(table), &self.retyping_refill(), &message));
        }
        statements.push(statement);

        let query = self.whole_table(table, &selection, &changes, faults).preceded_by(statements);
        Query { has_fixed_files: self.extent == Extent::Latest, ..query }
    }

    /// The query for the rows of `table` in the JSON files from the last truncation on. Those have no schema by which a later
    /// file could be checked, so it fails at the first one. Without earlier files, it reads all.
    fn listed_json(self, table: &LogQuery, empty: &[String]) -> Query {
        let variable = format!("{} files", self.label);
        let files = format!("getvariable({})", literal(&variable));
        let pattern = self.pattern();
        let file = table.file_column();

        let records = format!("read_json({pattern}, filename = '{file}', hive_partitioning = false)");
        let records = self.unless_empty(records, &[file.clone(), "__op".to_owned(), "__offset".to_owned()]);
        let listing = format!(
            "WITH parts AS (
    SELECT {file}::varchar AS file, max(__offset) >= coalesce(max(max(__offset) FILTER (__op = 't')) OVER (), 0) AS is_latest
    FROM {} GROUP BY {file})
  SELECT {{
    latest: if(bool_and(is_latest), [{pattern}], coalesce(list(file) FILTER (is_latest), [{pattern}])),
    known: if(bool_and(is_latest), NULL, list(file))}} FROM parts",
            self.within_extent(records)
        );

        let changes = self.unless_empty(read_all(FileFormat::Json, &format!("{files}.latest")), empty);
        let message = self.outdated("new files");
        let later =
            format!("(SELECT {message} AS message FROM glob({pattern}) WHERE NOT list_contains({files}.known, file))");
        let faults = Vec::from_iter((self.extent == Extent::Latest).then_some(later));

        let query = self.whole_table(table, &Selection::of_files(table), &self.within_extent(changes), faults);
        Query {
            has_fixed_files: self.extent == Extent::Latest,
            ..query.preceded_by([set_variable(&variable, &listing)])
        }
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
        let query = self.whole_table(table, &Selection::of_files(table), &changes, vec![replaced]);

        let extent = self.unless_empty(self.read_files(table, |files| files.extent()), &["truncation".to_owned()]);
        query.preceded_by([set_variable(&variable, &format!("SELECT truncation FROM {extent}"))])
    }

    /// The query for the rows of `table`, given the relation of its `changes`. It fails if a file is known to be missing, if
    /// the table has changed since, or if one of the further `faults` has a `message`.
    fn whole_table(self, table: &LogQuery, selection: &Selection, changes: &str, mut faults: Vec<String>) -> Query {
        let state = self.hides_refills().then(|| self.state(table));
        let whole = state.as_ref().map(|state| refill::whole_changes(state, changes));
        let changes = whole.as_deref().unwrap_or(changes);
        let rows = selection.current_rows(changes);

        faults.extend(self.other_key(table, changes));
        match self.format {
            FolderFormat::Files(FileFormat::Parquet) => {
                faults.push(if let Some(state) = &state {
                    format!("(SELECT message FROM {state} WHERE message IS NOT NULL)")
                } else {
                    self.missing_files(Preset::Changes, &table.file_column(), outdating_footer(self, table).as_deref())
                });
                faults.extend(unwritten_column(self, table));
            }
            FolderFormat::Iceberg => faults.extend(outdating_file(self, table)),
            FolderFormat::Files(FileFormat::Json) => {}
        }
        if faults.is_empty() {
            return self.query(rows);
        }

        // An unreadable document from an earlier release must not fail the queries of other columns.
        let skips_unused_columns = table.has_json || self.format == FolderFormat::Iceberg;
        let shared = (self.hides_refills() && !table.has_json)
            .then(|| self.state_relation(table, Preset::Changes, SINCE_TRUNCATION));

        let faults = faults.join("\nUNION ALL FROM ");
        self.query(unless_missing(&rows, selection.columns.len(), shared.as_deref(), &faults, skips_unused_columns))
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
        let state =
            refill::Files { pattern: &self.pattern(), file: &table.file_column() }.state(self, table, preset, start);
        let if_empty = if self.has_data {
            format!("{}, NULL AS refill, NULL AS end_position", all_files_missing(preset, self.label))
        } else {
            self.no_records(&STATE_COLUMNS.map(str::to_owned))
        };
        self.with_fallback(state, &if_empty)
    }

    /// A `relation` about the folder's Parquet files, of which there must be one.
    pub(crate) fn read_files(self, table: &LogQuery, relation: fn(refill::Files<'_>) -> String) -> String {
        relation(refill::Files { pattern: &self.pattern(), file: &table.file_column() })
    }

    fn retyping_variable(self) -> String {
        format!("{} refill", self.label)
    }

    /// The expression for the position of the refill that was changing a column's type when the script ran, or NULL. The
    /// query then reads only the files from before it.
    pub(crate) fn retyping_refill(self) -> String {
        format!("getvariable({})::bigint", literal(&self.retyping_variable()))
    }

    /// A relation with a `message` while the previous rows in `changes` have another key than `table`.
    pub(crate) fn other_key(self, table: &LogQuery, changes: &str) -> Option<String> {
        let is_unfinished = match (self.format, self.extent) {
            (FolderFormat::Iceberg, Extent::Latest) => refill::is_staged(self.path),
            _ if self.hides_refills() => refill::is_unfinished(&self.state(table)),
            _ => return None,
        };

        let fault = refill::other_key(changes, &is_unfinished, table.rekeying?, self.label);
        Some(self.unless_empty(fault, &["message".to_owned()]))
    }

    /// A relation with a `message` if a Parquet file is known to be missing, or if the query `outdating` has one. `file` is a
    /// name that no column has.
    fn missing_files(self, preset: Preset, file: &str, outdating: Option<&str>) -> String {
        let missing = missing_files(preset, &self.pattern(), self, file, outdating);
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
        self.pattern_of(match self.format {
            FolderFormat::Files(FileFormat::Parquet) => "**/*.parquet",
            FolderFormat::Files(FileFormat::Json) => "**/*.json*",
            FolderFormat::Iceberg => "metadata/version-hint.*",
        })
    }

    /// A literal with the pattern `files` below its path.
    pub(crate) fn pattern_of(self, files: &str) -> String {
        // A wildcard in the directory's own name would select the files of other directories.
        let directory = self.path.replace('[', "[[]").replace('*', "[*]").replace('?', "[?]");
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
    pub(crate) fn within_extent(self, records: String) -> String {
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
    pub(crate) fn with_fallback(self, records: String, if_empty: &str) -> String {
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

    /// A literal with the error of a query whose variables no longer describe the folder.
    pub(crate) fn outdated(self, news: &str) -> String {
        literal(&format!("{} has received {news} since the script ran. Run the script again.", self.label))
    }
}

fn read_all(format: FileFormat, paths: &str) -> String {
    let reader = match format {
        FileFormat::Parquet => "read_parquet",
        FileFormat::Json => "read_json",
    };
    format!("{reader}({paths}, union_by_name = true, hive_partitioning = false)")
}
