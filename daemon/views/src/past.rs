//! The part of a query that reads a table's past: all its changes, under their present names (invariant 25).
//!
//! The query consists of these common tables. All of them end where the first one says, although each lists the folder
//! by itself.
//!
//! | Name | Contents |
//! |---|---|
//! | [`STATE`] | Where the changes end, and whether a file is missing |
//! | [`PLACES`] | The operation, the time and the offset of each change |
//! | [`LOG`] | The changes with their values, or at least those that the query needs |
//! | [`CUTS`] | The truncations among them |
//! | [`START`] | The position of the first change that the query needs |

use crate::{
    FolderFormat, LogFolder, Past, Query,
    beginning::Start,
    iceberg::{self, Scan},
    layouts::{Listed, Lister},
    links::{ALLOWS_MISSING, Preset, STATE, unless_missing},
    outdated::{outdating_file, unwritten_column},
    refill::whole_changes,
    scope::ADDED,
    selection::Selection,
    sql::literal,
    table::LogQuery,
    versions::{self, CUTS, Keyed},
};
use levada_status::time::{Proof, rfc_3339};

const PLACES: &str = "levada_places";
const LOG: &str = "levada_log";
const START: &str = "levada_start";

impl Past {
    fn time(self) -> Option<String> {
        if let Self::AsOf { time_ms, .. } = self { Some(versions::instant(time_ms)) } else { None }
    }
}

/// The changes of a folder, before they are limited to the [`STATE`].
struct Changes {
    relation: String,
    selection: Selection,
    statement: Option<String>,
    /// A relation with a `message` once a later file cannot be read.
    fault: Option<String>,
}

impl LogFolder<'_> {
    /// The query for the past of `table`, which must have no [obstacle](LogQuery::obstacle). Its extent must be the latest.
    pub fn past_rows(self, table: &LogQuery, past: Past) -> Query {
        let reader = Reader { folder: self, table, past };
        let Changes { relation, selection, statement, fault } = reader.changes();
        let has_fixed_files = fault.is_some();

        let common = [
            format!("{STATE} AS MATERIALIZED (FROM {})", reader.state()),
            format!("{PLACES} AS NOT MATERIALIZED (FROM {})", whole_changes(STATE, &reader.places())),
            format!("{LOG} AS NOT MATERIALIZED (FROM {})", whole_changes(STATE, &relation)),
            format!("{CUTS} AS MATERIALIZED ({})", versions::cuts(PLACES)),
            format!("{START} AS MATERIALIZED ({})", reader.start(CUTS)),
        ];

        let mut faults = vec![format!("(SELECT message FROM {STATE} WHERE message IS NOT NULL)")];
        faults.extend(fault);
        faults.extend(if reader.is_iceberg() { outdating_file(self, table) } else { unwritten_column(self, table) });
        faults.extend(self.other_key(table, PLACES));
        faults.extend(reader.unknown_time());

        let (rows, added_columns) = reader.rows(&selection);
        let faults = faults.join("\nUNION ALL FROM ");
        let rows =
            selection.expanded(unless_missing(&rows, selection.columns.len() + added_columns, None, &faults, false));

        let query = self.query(format!("WITH {}\nSELECT * FROM (\n{rows})", common.join(",\n")));
        let statements = table.has_key.then(versions::placeholder_macro).into_iter().chain(statement);
        Query { has_fixed_files, ..query.preceded_by(statements) }
    }
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    folder: LogFolder<'a>,
    table: &'a LogQuery,
    past: Past,
}

impl Reader<'_> {
    fn is_iceberg(self) -> bool {
        self.folder.format == FolderFormat::Iceberg
    }

    /// The relation of all changes, of which a query reads only the added columns.
    fn places(self) -> String {
        let added = ADDED.map(str::to_owned);
        if self.is_iceberg() {
            return self.folder.relation(&added);
        }
        self.folder.unless_empty(format!("read_parquet({}, hive_partitioning = false)", self.folder.pattern()), &added)
    }

    fn state(self) -> String {
        if self.is_iceberg() {
            return format!("(SELECT max(__offset) + 1 AS end_position, NULL AS message FROM {})", self.places());
        }

        let records = format!(
            "(FROM read_parquet({}, hive_partitioning = false) WHERE __offset < (SELECT end_position FROM extent))",
            self.folder.pattern()
        );
        let start = self.start(&format!("({})", versions::cuts(&records)));
        self.folder.state_relation(self.table, Preset::PastChanges, &format!("(SELECT position FROM ({start}))"))
    }

    /// The query for the `position` of the first change that it needs, and the `time` at which the table's past begins.
    fn start(self, cuts: &str) -> String {
        let first_or_last = |condition: String| format!("coalesce(min(cut) FILTER ({condition}), max(cut))");
        let earliest = match self.table.beginning.start {
            Start::First => "NULL".to_owned(),
            Start::TruncationAfterTime(time_ms) => first_or_last(format!("cut.time >= {}", versions::instant(time_ms))),
            Start::TruncationAfter(offset) => first_or_last(format!("cut.position > {offset}")),
            Start::TruncationBefore(offset) => format!("max(cut) FILTER (cut.position < {offset})"),
        };
        let time = self.past.time().unwrap_or_else(|| "NULL".to_owned());

        format!(
            "SELECT greatest(-1, earliest.position, superseded) AS position, earliest.time AS time FROM (
    SELECT if(getvariable('{ALLOWS_MISSING}'), max(cut), {earliest}) AS earliest,
      max(cut.position) FILTER (cut.time <= {time}) AS superseded FROM {cuts})"
        )
    }

    fn changes(self) -> Changes {
        let Self { folder, table, past } = self;
        if self.is_iceberg() {
            let Scan { records, selection, statement } = iceberg::scan(folder, table, Some(past));
            return Changes { relation: records, selection, statement, fault: None };
        }

        if table.has_mixed_files() {
            let Listed { changes, selection, statement, fault } = Lister { folder, table, past: Some(past) }.listed();
            return Changes { relation: changes, selection, statement: Some(statement), fault };
        }

        let selection = Selection::of_files(table);
        let relation = folder.relation(&[selection.columns.as_slice(), &ADDED.map(str::to_owned)].concat());
        Changes { relation, selection, statement: None, fault: None }
    }

    fn needed_changes(self) -> String {
        let until = self.past.time().map(|time| format!(" AND __commit_time <= {time}")).unwrap_or_default();
        format!("(FROM {LOG} WHERE __offset >= (SELECT position FROM {START}){until})")
    }

    /// The query for the view's rows, and the number of columns that it adds to the table's.
    fn rows(self, selection: &Selection) -> (String, usize) {
        if !self.table.has_key {
            return (selection.current_rows(&self.needed_changes()), 0);
        }

        let keyed = Keyed::of(selection, &self.needed_changes(), self.table.beginning.since_ms);
        match self.past {
            Past::AsOf { .. } => (selection.rows_by_key(&keyed.changes), 0),
            Past::Versions => (keyed.versions(), 3),
            Past::WithDeleted => (keyed.with_deleted(), 1),
        }
    }

    /// The relations with a `message` if the changes show that they do not give the rows at its time.
    fn unknown_time(self) -> Vec<String> {
        let Some(time) = self.past.time() else { return Vec::new() };

        let message = self.message("its past begins at a later truncation");
        let mut faults = vec![format!("(SELECT {message} AS message FROM {START} WHERE time > {time})")];

        if self.is_iceberg() {
            let message =
                self.message("a column has got another type since, and its values of that time cannot be found");
            faults.push(iceberg::hidden_value(self.table, self.past, &self.needed_changes(), &message));
        }

        if matches!(self.past, Past::AsOf { proof: Proof::Unrecorded, .. }) {
            let message = self.message("its rows had not all been read then");
            faults.push(format!(
                "(SELECT {message} AS message FROM (
    SELECT arg_max(__op::varchar, __offset) FILTER (__commit_time <= {time}) AS previous,
      arg_min(__op::varchar, __offset) FILTER (__commit_time > {time}) AS next FROM {PLACES})
  WHERE next = 'r' AND coalesce(previous, 'r') IN ('r', 't') OR previous IS NULL AND next IS NOT NULL)"
            ));
        }
        faults
    }

    /// A literal with the error of a view that has no true result.
    fn message(self, reason: &str) -> String {
        let nearest = match self.past {
            Past::AsOf { time_ms, nearest_ms, .. } => nearest_ms.filter(|nearest_ms| *nearest_ms != time_ms),
            Past::Versions | Past::WithDeleted => None,
        };
        let advice = nearest.map_or_else(|| "a later one".to_owned(), rfc_3339);

        literal(&format!("{} cannot be shown at that time, because {reason}. Try {advice}.", self.folder.label))
    }
}
