//! Names the DuckDB views of a sink's folders, and writes the script that creates them. Pure.

use levada_status::time::{Proof, SinkMoment, rfc_3339};
use levada_table_format::FileFormat;
use levada_views::{Extent, FolderFormat, LogFolder, LogQuery, Past, Query};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const INTRODUCTION: &str =
    "-- DuckDB views of a sink's files. Print them again after a migration, or for a new table.\n";
const PINNED_INTRODUCTION: &str =
    "-- DuckDB views of a sink's files at one commit of the database. Print them again for a later one.\n";
const UNRECORDED: &str = "\
-- Levada has no record of that time for it. If it was being repaired then, its rows can be wrong.
";
const S3_ACCESS: &str = "\
-- First give DuckDB access to the bucket: CREATE SECRET (TYPE s3, KEY_ID '...', SECRET '...', REGION '...');
-- For another store than AWS, add ENDPOINT 'HOST:PORT', URL_STYLE 'path', and without TLS USE_SSL false.
";
const GCS_ACCESS: &str = "\
-- First give DuckDB access to the bucket with an HMAC key: CREATE SECRET (TYPE gcs, KEY_ID '...', SECRET '...');
";
const AZURE_ACCESS: &str = "\
-- First give DuckDB access to the storage account: CREATE SECRET (TYPE azure, CONNECTION_STRING '...');
";
/// DuckDB reads a larger object with two requests, and fails if a commit replaces a version hint between them.
const WHOLE_VERSION_HINTS: &str = "SET force_download_threshold = 100;\n";
const PLACEHOLDERS: &str = "-- Replace the placeholders in the paths with their values.\n";
const GUESSED_TYPES: &str = "\
-- JSON has no column types, so DuckDB guesses them. It rounds long numbers, and converts strings that look like times or UUIDs.
";
const GUESSED_KEYS: &str = "\
-- Different keys could become equal that way, so these views have records, and not current rows. For those, write Parquet.
";
const SLOWS_DOWN: &str = "\
-- These views read every change that was ever written, so they slow down as the files grow. Current tables stay fast:
-- add an IcebergSink with preset=changes and iceberg.tables.upsert-mode-enabled=true.
";
const NO_TABLES: &str = "-- No table or topic is known yet.\n";

const CHECKS_FOR_FILES: &str =
    "-- It may have no file yet. If so, its view asks you to run this script again once it has one.\n";
const AWAITS_FILES: &str = "-- Its sink has not written its rows yet. Until it has, its view fails.\n";
const FIXED_FILES: &str =
    "-- Its earlier files may differ. If its view cannot read a new file, it asks you to run this script again.\n";

/// The column in which a united view has each row's schema.
const SCHEMA_COLUMN: &str = "__schema";

/// What the views of a script show.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject<'a> {
    /// Whatever the sink has written.
    Present,
    /// One commit of the database, at which the folders have their extents.
    Moment(&'a SinkMoment),
    /// The past of each table. Only the proof of a time differs between them.
    Past(Past),
}

impl Subject<'_> {
    fn introduction(self) -> String {
        match self {
            Self::Moment(moment) => pinned_introduction(moment),
            Self::Past(Past::AsOf { time_ms, .. }) => {
                format!("-- DuckDB views of a sink's files as of {}.\n", rfc_3339(time_ms))
            }
            Self::Present | Self::Past(_) => INTRODUCTION.to_owned(),
        }
    }

    /// What the view of a table has.
    fn rows(self) -> &'static str {
        match self {
            Self::Present | Self::Moment(_) => "The current rows",
            Self::Past(Past::AsOf { .. }) => "The earlier rows",
            Self::Past(Past::Versions) => "All versions of the rows",
            Self::Past(Past::WithDeleted) => "The current and deleted rows",
        }
    }

    /// The error of the view `name`, and the comment on its table.
    fn failure(self, name: &str, reason: &str) -> (String, &'static str) {
        match self {
            Self::Present | Self::Moment(_) => (
                format!("{name} is out of step with the other views, because {reason}. Print them again later."),
                " is out of step, so its view fails.\n",
            ),
            Self::Past(Past::AsOf { nearest_ms, .. }) => {
                let advice = nearest_ms.map(|at_ms| format!(" Try {}.", rfc_3339(at_ms))).unwrap_or_default();
                let message = format!("{name} cannot be shown at that time, because {reason}.{advice}");
                (message, " cannot be shown at that time, so its view fails.\n")
            }
            Self::Past(_) => (
                format!("The earlier rows of {name} cannot be shown, because {reason}."),
                " has no known earlier rows, so its view fails.\n",
            ),
        }
    }
}

/// What a folder's records are.
#[derive(Clone, Debug)]
pub(crate) enum Contents {
    /// Records from which no query is known to rebuild a table.
    Records,
    /// The changes of this table.
    Changes(LogQuery),
    /// The rows and deletions of `preset=table`. Without the whole topic, a file may name one in another folder.
    KeyedRows { has_whole_topic: bool },
    /// A table's current rows, with its definition if they are known to have its columns.
    Rows(Option<LogQuery>),
    /// The last change of each current row of this table.
    LastChanges(LogQuery),
}

/// The place of one topic in a sink's target.
#[derive(Clone, Debug)]
pub(crate) struct TopicFolder {
    pub topic: String,
    /// The qualified name of its table in a CDC source.
    pub table: Option<String>,
    /// The path or URL of the folder that has all its records.
    pub path: Option<String>,
    /// Whether the sink is known to have written any of them.
    pub has_data: bool,
    /// Whether it has rows or may have some, of which the sink is not known to have written any.
    pub is_unwritten: bool,
    /// The name of the newest file that the sink is known to have written there.
    pub last_file: Option<String>,
    pub contents: Contents,
    /// Whether the folder has the records of other topics too.
    pub is_shared: bool,
    /// The records that its view reads, or why it cannot show the script's moment.
    pub extent: Result<Extent, String>,
    /// What the view of its changes shows in place of the current rows.
    pub past: Option<Past>,
}

impl TopicFolder {
    /// `label` must differ between the queries of one script.
    pub(crate) fn query(&self, format: FolderFormat, label: &str) -> Option<Query> {
        self.query_with(format, label, false)
    }

    /// DuckDB ends a script at its first error, so a change log whose files have all expired must still get its view.
    fn view_query(&self, format: FolderFormat, name: &str) -> Option<Query> {
        let is_log = matches!(self.contents, Contents::Changes(_) | Contents::KeyedRows { has_whole_topic: true });
        self.query_with(format, name, is_log && format == FolderFormat::Files(FileFormat::Parquet))
    }

    fn query_with(&self, format: FolderFormat, label: &str, defers_failure: bool) -> Option<Query> {
        // A placeholder may hide a part of its number.
        let last_file = self.last_file.as_deref().filter(|name| !name.contains("${"));
        let path = self.path.as_ref()?;
        let extent = *self.extent.as_ref().ok()?;
        let has_data = self.has_data;
        let is_deferred = self.has_doubtful_path(format);
        let folder = LogFolder { path, format, has_data, defers_failure, is_deferred, last_file, extent, label };

        let query = match &self.contents {
            Contents::Changes(table) => {
                self.past.map_or_else(|| folder.current_rows(table), |past| folder.past_rows(table, past))
            }
            Contents::KeyedRows { has_whole_topic } => folder.keyed_rows(*has_whole_topic),
            Contents::Rows(Some(table)) => folder.mirrored_rows(table),
            Contents::LastChanges(table) => folder.last_changes(table),
            Contents::Rows(None) | Contents::Records => folder.all_records(),
        };
        Some(if self.requires_files() { folder.requiring_files(query) } else { query })
    }

    /// Whether an empty folder would wrongly show an empty table. A moment has its own proof of that.
    fn requires_files(&self) -> bool {
        self.is_unwritten && self.extent == Ok(Extent::Latest)
    }

    /// Whether DuckDB may fail to open its Iceberg table, which must not cost the other tables their views. DuckDB parses the
    /// path as a quoted name, and a mirror's path is a guess if its schema may end at several dots.
    fn has_doubtful_path(&self, format: FolderFormat) -> bool {
        let has_quote = self.path.as_ref().is_some_and(|path| path.contains('"'));
        let has_dots = self.table_and_schema().is_some_and(|(table, _)| table.contains('.'));

        format == FolderFormat::Iceberg && (has_quote || (has_dots && matches!(self.contents, Contents::Rows(_))))
    }

    pub(crate) fn has_current_rows(&self) -> bool {
        !matches!(self.contents, Contents::Records)
    }

    /// The name of its table without the schema, and that schema.
    fn table_and_schema(&self) -> Option<(&str, &str)> {
        self.table.as_ref()?.split_once('.').map(|(schema, table)| (table, schema))
    }

    /// Whether the failure of its view is no fault. That view exists only to say so.
    fn can_never_show(&self, shown: Subject<'_>) -> bool {
        let needs_key = matches!(shown, Subject::Past(Past::Versions | Past::WithDeleted));
        needs_key && matches!(&self.contents, Contents::Changes(table) if !table.has_key())
    }

    fn has_column(&self, name: &str) -> bool {
        let (Contents::Changes(table) | Contents::LastChanges(table) | Contents::Rows(Some(table))) = &self.contents
        else {
            return false;
        };
        table.columns().any(|column| column.eq_ignore_ascii_case(name))
    }

    /// The short and the long form of its view's name.
    fn names(&self) -> [String; 2] {
        let Some(table) = &self.table else { return [self.topic.clone(), self.topic.clone()] };
        let short = table.split_once('.').map_or(table.as_str(), |(_, name)| name);

        // A view with the table's own name would pass its changes off as its rows.
        let suffix = if self.has_current_rows() { "" } else { "_records" };
        [format!("{short}{suffix}"), format!("{}{suffix}", table.replacen('.', "_", 1))]
    }
}

/// A script that creates the views of one sink.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct ViewScript {
    /// The sink's directory, bucket or warehouse.
    pub location: String,
    /// The statements, with comments on whatever a user must know.
    pub sql: String,
    /// In the order of the script.
    pub views: Vec<TableView>,
    /// The topics that get no view.
    pub omitted: Vec<OmittedTable>,
    /// If some view has no true result for the script's time: the nearest one that suits all tables.
    pub nearest_time: Option<String>,
}

/// One view of a script.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct TableView {
    /// Its name, without quotes.
    pub name: String,
    /// The topic whose folder it reads. It is empty if the view unites several.
    pub topic: String,
    /// Its table in a CDC source.
    pub table: Option<String>,
    /// Whether it has the table's current rows, instead of all records.
    pub current_rows: bool,
    /// Why it cannot show the moment or the past, and fails when it is read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub out_of_step: Option<String>,
    /// Whether its time is from before Levada began to record when its table is complete.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unrecorded: bool,
}

/// A topic that gets no view, or only one that explains this.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct OmittedTable {
    /// The topic.
    pub topic: String,
    /// Its table in a CDC source.
    pub table: Option<String>,
    /// Why it gets none.
    pub reason: String,
}

impl ViewScript {
    /// If it `unites_schemas`, each name of a table also gets one view of all schemas.
    pub(crate) fn of(
        location: String,
        format: FolderFormat,
        folders: &[TopicFolder],
        shown: Subject<'_>,
        unites_schemas: bool,
    ) -> Self {
        // Guessed types can make different keys equal, which would lose rows.
        let as_records = |folder: &TopicFolder| match folder.contents {
            // No `__key` looks like another type.
            Contents::KeyedRows { .. } => folder.clone(),
            _ => TopicFolder { contents: Contents::Records, ..folder.clone() },
        };
        let untyped = has_guessed_types(format).then(|| folders.iter().map(as_records).collect::<Vec<_>>());
        let folders = untyped.as_deref().unwrap_or(folders);

        let sql = shown.introduction() + &header(&location, format, folders);
        let mut script = Self { location, sql, ..Self::default() };

        let names = view_names(folders, unites_schemas);
        for (folder, name) in folders.iter().zip(&names) {
            script.add(folder, name.clone(), format, shown);
        }
        if unites_schemas {
            script.unite(folders, &names, shown);
        }

        let has_doubt = script.views.iter().any(|view| view.out_of_step.is_some() || view.is_unrecorded);
        if let Subject::Past(Past::AsOf { nearest_ms, .. }) = shown
            && has_doubt
        {
            script.nearest_time = nearest_ms.map(rfc_3339);
        }
        script
    }

    fn add(&mut self, folder: &TopicFolder, name: String, format: FolderFormat, shown: Subject<'_>) {
        let topic = folder.topic.clone();
        let table = folder.table.clone();
        let subject = in_comment(table.as_ref().unwrap_or(&topic));

        let current_rows = folder.has_current_rows();
        if let Err(reason) = &folder.extent {
            let (message, comment) = shown.failure(&name, reason);
            self.sql.extend(["\n-- ", &subject, comment, &Query::failing_view(&name, &message), "\n"]);

            if folder.can_never_show(shown) {
                return self.omitted.push(OmittedTable { topic, table, reason: reason.clone() });
            }

            let out_of_step = Some(reason.clone());
            self.views.push(TableView { name, topic, table, current_rows, out_of_step, is_unrecorded: false });
            return;
        }

        let Some(query) = folder.view_query(format, &name) else {
            let reason = without_folder(format).to_owned();
            self.sql.extend(["\n-- ", &subject, " has no view. ", &reason, "\n"]);
            self.omitted.push(OmittedTable { topic, table, reason });
            return;
        };

        let rows = if current_rows { shown.rows() } else { "All records" };
        let is_unrecorded = matches!(folder.past, Some(Past::AsOf { proof: Proof::Unrecorded, .. }));
        self.sql.extend(["\n-- ", rows, " of ", &subject, "\n"]);
        self.sql.extend(is_unrecorded.then_some(UNRECORDED));
        self.sql.extend(query.has_fixed_files.then_some(FIXED_FILES));
        if folder.requires_files() {
            self.sql.push_str(AWAITS_FILES);
        } else if !folder.has_data && !matches!(shown, Subject::Moment(_)) {
            self.sql.push_str(CHECKS_FOR_FILES);
        }

        let view = if folder.has_doubtful_path(format) {
            query.deferred().unchecked_view(&name)
        } else if folder.requires_files() {
            query.unchecked_view(&name)
        } else {
            query.view(&name)
        };
        self.sql.extend([view.as_str(), "\n"]);
        self.views.push(TableView { name, topic, table, current_rows, out_of_step: None, is_unrecorded });
    }

    /// Adds a view of all tables with one name. `names` are those of the folders' own views.
    fn unite(&mut self, folders: &[TopicFolder], names: &[String], shown: Subject<'_>) {
        let mut namesakes = BTreeMap::<_, Vec<_>>::new();
        for (folder, view) in folders.iter().zip(names) {
            if let Some((table, schema)) = folder.table_and_schema() {
                namesakes.entry(table).or_default().push((folder, schema, view.as_str()));
            }
        }

        let working = self.views.iter().filter(|view| view.out_of_step.is_none() && view.current_rows);
        let working: BTreeSet<_> = working.map(|view| view.name.clone()).collect();
        let mut taken: BTreeSet<_> = names.iter().map(|name| name.to_ascii_lowercase()).collect();

        for (table, members) in namesakes {
            let name = numbered(table, |name| taken.insert(name.to_ascii_lowercase()));
            self.sql.extend(["\n-- The tables ", &in_comment(table), " of all schemas\n"]);

            // A view without one schema's rows would look whole.
            let lacking = members.iter().find(|(_, _, view)| !working.contains(*view));
            let out_of_step =
                lacking.map(|(_, schema, _)| format!("the table of schema {schema} has no view of its rows"));

            if let Some(reason) = &out_of_step {
                self.sql.push_str(&Query::failing_view(&name, &format!("{name} cannot be united, because {reason}.")));
            } else {
                let column =
                    numbered(SCHEMA_COLUMN, |name| members.iter().all(|(folder, ..)| !folder.has_column(name)));
                let views: Vec<_> = members.iter().map(|(_, schema, view)| (*schema, *view)).collect();
                self.sql.push_str(&Query::union(&column, &views).unchecked_view(&name));
            }

            self.sql.push('\n');
            if !members.iter().all(|(folder, ..)| folder.can_never_show(shown)) {
                self.views.push(TableView { name, current_rows: true, out_of_step, ..TableView::default() });
            }
        }
    }
}

fn has_guessed_types(format: FolderFormat) -> bool {
    format == FolderFormat::Files(FileFormat::Json)
}

fn pinned_introduction(moment: &SinkMoment) -> String {
    let time = SinkMoment::literal(moment.database_time_ms);
    let mut text =
        format!("{PINNED_INTRODUCTION}-- Its position is {}, and its time {time}.\n", in_comment(&moment.position));

    for table in moment.tables.iter().filter(|table| !table.newer_columns.is_empty()) {
        let columns = in_comment(&format!("{} of {}", table.newer_columns.join(", "), table.table));
        text.extend(["-- The source reads ", &columns, " from the live table, so those values can be newer.\n"]);
    }
    for (table, reason) in moment.tables_without_view() {
        text.extend(["-- ", &in_comment(table), " is out of step, because ", reason.explanation(), ".\n"]);
    }
    text
}

fn header(location: &str, format: FolderFormat, folders: &[TopicFolder]) -> String {
    let access = match location.split_once("://") {
        Some(("s3" | "s3a" | "s3n", _)) => Some(S3_ACCESS),
        Some(("gs", _)) => Some(GCS_ACCESS),
        Some(("az" | "abfss" | "abfs", _)) => Some(AZURE_ACCESS),
        _ => None,
    };
    // The setting belongs to DuckDB's client for S3, which also reads Google Cloud Storage.
    let uses_s3_client = access.is_some_and(|access| access != AZURE_ACCESS);
    let has_placeholders = folders.iter().filter_map(|folder| folder.path.as_ref()).any(|path| path.contains("${"));

    let has_keyed_rows = folders.iter().any(|folder| matches!(folder.contents, Contents::KeyedRows { .. }));
    let has_changes = folders.iter().any(|folder| matches!(folder.contents, Contents::Changes(_)));

    let mut header = String::new();
    header.extend(has_changes.then_some(SLOWS_DOWN));
    header.extend(has_placeholders.then_some(PLACEHOLDERS));
    header.extend(access);
    header.extend((uses_s3_client && format == FolderFormat::Iceberg).then_some(WHOLE_VERSION_HINTS));
    header.extend(has_guessed_types(format).then_some(GUESSED_TYPES));
    header.extend((has_guessed_types(format) && !has_keyed_rows).then_some(GUESSED_KEYS));
    header.extend(folders.is_empty().then_some(NO_TABLES));
    header
}

fn without_folder(format: FolderFormat) -> &'static str {
    match format {
        FolderFormat::Files(_) => "The sink's file names or transforms give it no folder of its own.",
        FolderFormat::Iceberg => "Only the sink's catalog can find its table or branch, so attach that in DuckDB.",
    }
}

/// A line break would end the comment, and the rest of the name would run as SQL.
fn in_comment(name: &str) -> String {
    let is_break = |character: char| character.is_control() || character.is_whitespace();
    name.replace(is_break, " ")
}

/// The shortest name of each folder's view that no other has. DuckDB ignores the case of names. If the script
/// `unites_schemas`, the short names of tables are left to the united views.
fn view_names(folders: &[TopicFolder], unites_schemas: bool) -> Vec<String> {
    let is_united = |folder: &TopicFolder| unites_schemas && folder.table_and_schema().is_some();

    let mut uses = BTreeMap::<_, usize>::new();
    for [short, _] in folders.iter().map(TopicFolder::names) {
        *uses.entry(short.to_ascii_lowercase()).or_default() += 1;
    }
    let is_unique = |name: &str| uses.get(&name.to_ascii_lowercase()) == Some(&1);

    let mut taken = BTreeSet::new();
    let mut names = Vec::new();
    for folder in folders {
        let [short, long] = folder.names();
        names.push(if is_unique(&short) && !is_united(folder) {
            short
        } else {
            numbered(&long, |name| !is_unique(name) && taken.insert(name.to_ascii_lowercase()))
        });
    }
    names
}

/// The first of `wanted`, `wanted_2` and so on that is accepted.
fn numbered(wanted: &str, mut accept: impl FnMut(&str) -> bool) -> String {
    let mut name = wanted.to_owned();
    let mut number = 1;
    while !accept(&name) {
        number += 1;
        name = format!("{wanted}_{number}");
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder(table: &str, contents: Contents) -> TopicFolder {
        let path = Some("/lake/t".to_owned());
        TopicFolder {
            topic: "t".to_owned(),
            table: Some(table.to_owned()),
            path,
            has_data: true,
            is_unwritten: false,
            last_file: None,
            contents,
            is_shared: false,
            extent: Ok(Extent::Latest),
            past: None,
        }
    }

    fn script(folders: &[TopicFolder], unites_schemas: bool) -> ViewScript {
        let format = FolderFormat::Files(FileFormat::Parquet);
        ViewScript::of("/lake".to_owned(), format, folders, Subject::Present, unites_schemas)
    }

    #[test]
    fn a_united_view_fails_rather_than_lack_a_schema() {
        let rows = |table| folder(table, Contents::Rows(None));
        let folders = [rows("a.items"), rows("a.orders"), folder("b.orders", Contents::Records)];

        let views = script(&folders, true).views;
        let views: Vec<_> = views.iter().map(|view| (view.name.as_str(), view.out_of_step.is_some())).collect();
        assert_eq!(views[..2], [("a_items", false), ("a_orders", false)]);
        assert_eq!(views[3..], [("items", false), ("orders", true)]);
    }

    #[test]
    fn a_view_gets_its_schema_or_a_number_only_if_its_name_is_taken() {
        let tables = ["a.orders", "b.orders", "b.Orders", "a.items", "c.a_orders"];
        let folders = tables.map(|table| folder(table, Contents::Rows(None)));

        assert_eq!(view_names(&folders, false), ["a_orders_2", "b_orders", "b_Orders_2", "items", "a_orders"]);
    }

    #[test]
    fn a_view_of_all_changes_does_not_have_the_name_of_its_table() {
        assert_eq!(view_names(&[folder("public.orders", Contents::Records)], false), ["orders_records"]);
    }

    #[test]
    fn an_iceberg_table_with_a_doubtful_path_is_opened_only_when_its_view_is_read() {
        for (table, path, is_deferred) in [("a.t", "/a/t", false), ("a.t", "/a/t\"", true), ("a.b.t", "/a/b.t", true)] {
            let folders = [TopicFolder { path: Some(path.to_owned()), ..folder(table, Contents::Rows(None)) }];
            let script = ViewScript::of("/".to_owned(), FolderFormat::Iceberg, &folders, Subject::Present, false);

            assert_eq!(script.sql.contains("FROM query(if("), is_deferred, "{}", script.sql);
        }
    }

    #[test]
    fn a_line_break_in_a_name_stays_inside_the_comment() {
        let folders = [TopicFolder { path: None, ..folder("a.b\nDROP TABLE c;\r", Contents::Records) }];
        let views = script(&folders, false);

        assert_eq!(views.omitted.len(), 1);
        assert!(views.sql.lines().all(|line| line.is_empty() || line.starts_with("--")), "{}", views.sql);
    }
}
