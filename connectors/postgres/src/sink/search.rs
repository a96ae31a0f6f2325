//! Writes records one at a time inside the server, to find all that it rejects in a few round trips.
//!
//! One PL/pgSQL block, `search.sql`, gets the records as data, and has the statements for each of their shapes. It writes
//! records in one subtransaction until one fails, and then repeats that *run* of valid ones outside it, in one statement if it
//! can. So a rejected record costs one transaction id, and at most two subtransactions of a search stay in the transaction.
//! A subtransaction for each record would overflow the server's cache of 64, which slows down all sessions and standbys
//! until the commit.

use super::{
    deferred::RowKey,
    failure::{ROW_CLASSES, ROW_CODES},
    rows::{CellText, Rows},
    schema::Column,
    session::Session,
    steps::Step,
    write::{self, Group, Verb, push_element},
};
use crate::{
    error::{Error, Result},
    net::literal,
    violation::{Objects, Violation},
};
use serde::Deserialize;
use std::{collections::HashMap, sync::Arc};

const ACTION: &str = "the invalid records can't be found with a PL/pgSQL block";
/// Describes the failure of a deferred constraint.
pub(super) const CHECK_ACTION: &str = "a check at the end of the batch fails";
/// Checks the deferred constraints.
pub(super) const CHECK: &str = "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED";
/// The server compiles statements for each shape, and for each of its columns (invariant 9).
const MAX_SHAPES: usize = 64;
/// The index of a record's first value in its array.
const FIRST_VALUE: usize = 4;
/// The records of a run, whose arrays are `r.cells`. The offset keeps each from being parsed for every value.
const FROM_RUN: &str = " FROM (SELECT u.record::text[] AS cells FROM unnest(levada_run) AS u (record) OFFSET 0) AS r";

/// Which failures hold a record back for another round, together with the later records for its row.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holds {
    /// Those of deferred constraints.
    pub deferred: bool,
    /// Those of constraints that the rows of one statement can satisfy together: a foreign key to the table itself, or a
    /// deferrable unique or exclusion constraint.
    pub joint: bool,
}

/// Why a record was not written.
#[derive(Debug)]
pub(super) struct Rejection {
    pub error: Error,
    /// The name and the type of the column whose value is invalid.
    pub culprit: Option<String>,
    /// Whether it is one of the [`Holds`].
    pub is_held: bool,
}

/// A failure as `search_failure.sql` reports it.
#[derive(Deserialize)]
struct Reported {
    code: String,
    message: String,
    schema: Option<String>,
    table: Option<String>,
    column: Option<String>,
    datatype: Option<String>,
    constraint: Option<String>,
    culprit: Option<String>,
    is_deferred: bool,
    is_held: bool,
}

impl Reported {
    /// `action` describes the failure of the record's own statements.
    fn into_rejection(self, action: &str) -> Rejection {
        let objects = Objects {
            schema: self.schema.as_deref(),
            table: self.table.as_deref(),
            column: self.column.as_deref(),
            datatype: self.datatype.as_deref(),
            constraint: self.constraint.as_deref(),
        };
        let action = if self.is_deferred { CHECK_ACTION } else { action };
        let error = Error::server(action, &self.code, &self.message).with_violation(Violation::of(&self.code, objects));

        Rejection { error, culprit: self.culprit, is_held: self.is_held }
    }
}

/// All that a record's statements depend on.
#[derive(PartialEq, Eq, Hash)]
enum Shape {
    Truncate {
        table: u32,
    },
    Rows {
        table: u32,
        keys: Arc<[usize]>,
        instants: Vec<bool>,
        groups: Vec<Group>,
        compared_nulls: Vec<bool>,
        form: Form,
    },
}

/// How the values of a record are sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Form {
    Ascii,
    /// The server converts each value itself, so that a character which its encoding lacks fails only this record.
    Hex,
}

/// The PL/pgSQL for the records of one shape.
#[derive(Default)]
struct Branch {
    action: String,
    writes: String,
    /// The statements for a run of records. Empty if each needs its own.
    run_writes: String,
    /// Tests each value against the type of its column.
    probes: String,
}

impl Branch {
    fn of_rows(rows: &Rows, groups: &[Group], form: Form) -> Self {
        let mut branch = Self { action: write::action(rows), ..Self::default() };
        let mut first = FIRST_VALUE;
        for group in groups {
            let value_in = |array: &str, place: usize| match form {
                Form::Ascii => format!("{array}[{}]", first + place),
                Form::Hex => format!("convert_from(decode({array}[{}], 'hex'), 'UTF8')", first + place),
            };
            let value = |place| value_in("levada_cells", place);
            branch.writes += &plpgsql(&group.statements(rows, value, ""));
            if groups.len() == 1 {
                branch.run_writes = plpgsql(&group.statements(rows, |place| value_in("r.cells", place), FROM_RUN));
            }

            let columns = group.columns.iter().filter_map(|column| rows.table.columns.get(*column));
            branch.probes.extend(columns.enumerate().map(|(place, column)| probe(column, &value(place))));
            first += group.columns.len();
        }
        branch
    }
}

/// The statements as PL/pgSQL, which has its own word for a query whose result is discarded.
fn plpgsql(statements: &[String]) -> String {
    let statement = |sql: &String| match sql.strip_prefix("SELECT ") {
        Some(query) => format!("PERFORM {query};\n"),
        None => format!("{sql};\n"),
    };
    statements.iter().map(statement).collect()
}

/// Reads a value as its column would. A plain cast would truncate a string that is too long.
fn probe(column: &Column, value: &str) -> String {
    let Column { name, declared, .. } = column;
    let query = if column.kind.is(&["json", "jsonb"]) {
        format!("{value}::{declared}")
    } else {
        format!("v FROM json_to_record(json_build_object('v', {value})) AS r(v {declared})")
    };

    let description = literal(&format!("{name} of type {declared}"));
    format!("levada_probed := {description}; IF {value} IS NOT NULL THEN PERFORM {query}; END IF;\n")
}

/// Whether a statement finds its row by columns that are not known to have an index.
fn may_scan(rows: &Rows, verb: Verb) -> bool {
    let is_key = |name: &String| rows.keys.iter().any(|key| rows.table.columns[*key].name == *name);
    match verb {
        Verb::Insert | Verb::Upsert => false,
        Verb::DeleteEqual => true,
        Verb::Update | Verb::Delete | Verb::UpdateThenInsert => {
            !rows.table.strict_keys.iter().any(|unique| unique.iter().all(is_key))
        }
    }
}

/// Records that are written in the order in which they were added.
#[derive(Default)]
pub(super) struct Search {
    /// The index of each shape's branch.
    shapes: HashMap<Shape, usize>,
    branches: Vec<Branch>,
    /// The branch of each record.
    records: Vec<usize>,
    /// The numbers of the first and the last record for each row.
    rows: HashMap<RowKey, (usize, usize)>,
    /// The number of the first record from which one statement can write all records so far.
    run_start: usize,
    /// Whether a record's statement may read its whole table.
    has_scans: bool,
    /// The elements of the array of records, each after a comma.
    data: Vec<u8>,
}

impl Search {
    /// Adds the step of one record. Without an exact key, it shares no statement with other records.
    pub(super) fn add(&mut self, step: &Step, key: Option<RowKey>, has_exact_key: bool) {
        let mut values = Vec::new();
        let branch = match step {
            Step::Rows(rows) => self.add_row(rows, &mut values),
            Step::Truncate(table) | Step::Clear(table) => self.branch(Shape::Truncate { table: table.oid }, || {
                let (action, sql) = step.emptying(table);
                Branch { action, writes: sql + ";", ..Branch::default() }
            }),
        };

        let number = self.records.len() + 1;
        let has_same_shape = self.records.last() == Some(&branch);
        if !has_same_shape || !has_exact_key || self.branches[branch].run_writes.is_empty() {
            self.run_start = number;
        }
        self.records.push(branch);

        let mut row = number;
        if let Some(key) = key {
            let (first, last) = self.rows.entry(key).or_insert((number, 0));
            // One statement cannot change a row twice.
            self.run_start = self.run_start.max(*last + 1);
            *last = number;
            row = *first;
        }

        let record = [format!("{{{branch},{row},{}", self.run_start).as_bytes(), &values, b"}"].concat();
        self.data.push(b',');
        push_element(CellText::Text(&record), &mut self.data);
    }

    /// Whether it takes less work than writing the halves of its records.
    pub(super) fn is_cheap(&self) -> bool {
        self.records.len() <= 1 || (!self.has_scans && self.branches.len() <= MAX_SHAPES)
    }

    /// Appends each value after a comma, and returns the index of the branch.
    fn add_row(&mut self, rows: &Rows, values: &mut Vec<u8>) -> usize {
        let groups = write::groups(rows);
        self.has_scans |= groups.iter().any(|group| may_scan(rows, group.verb));

        let mut cells = Vec::new();
        for group in &groups {
            cells.extend(group.columns.iter().map(|column| (group.verb, rows.cell(group.rows[0], *column))));
        }

        let is_ascii = cells.iter().all(|(_, cell)| !matches!(cell, CellText::Text(text) if !text.is_ascii()));
        let form = if is_ascii { Form::Ascii } else { Form::Hex };

        let mut compared_nulls = Vec::new();
        for (verb, cell) in cells {
            values.push(b',');
            match (cell, form) {
                (CellText::Text(text), Form::Hex) => push_element(CellText::Text(hex::encode(text).as_bytes()), values),
                _ => push_element(cell, values),
            }
            if verb == Verb::DeleteEqual {
                compared_nulls.push(cell == CellText::Null);
            }
        }

        let keys = Arc::clone(&rows.keys);
        let instants = rows.instants.clone();
        let shape = Shape::Rows { table: rows.table.oid, keys, instants, groups, compared_nulls, form };
        self.branch(shape, || Branch::of_rows(rows, &write::groups(rows), form))
    }

    fn branch(&mut self, shape: Shape, create: impl FnOnce() -> Branch) -> usize {
        *self.shapes.entry(shape).or_insert_with(|| {
            self.branches.push(create());
            self.branches.len() - 1
        })
    }

    /// Writes the valid records in the open transaction, and returns the failure of each record. A record that follows a held
    /// one for its row has none, but is not written. With `defers`, the deferred constraints are checked after each record.
    pub(super) async fn run(mut self, session: &Session, defers: bool, holds: Holds) -> Result<Vec<Option<Rejection>>> {
        // The values stay out of the block's text, which the server logs with an error.
        let mut data = std::mem::take(&mut self.data);
        let Some(comma) = data.first_mut() else { return Ok(Vec::new()) };
        *comma = b'{';
        data.push(b'}');
        session.execute(ACTION, "SELECT set_config('levada.records', $1, true) IS NULL", &[data]).await?;

        let sql = format!("DO {}; SELECT current_setting('levada.failures')", literal(&self.block(defers, holds)));
        let reported: Vec<Option<Reported>> = session.documents(ACTION, &sql).await?.pop().unwrap_or_default();
        if reported.len() != self.records.len() {
            return Err(Error::Protocol(format!("{} results for {} records", reported.len(), self.records.len())));
        }

        let actions = self.records.iter().map(|branch| &self.branches[*branch].action);
        Ok(reported.into_iter().zip(actions).map(|(failure, action)| Some(failure?.into_rejection(action))).collect())
    }

    fn block(&self, defers: bool, holds: Holds) -> String {
        let cases = |code: fn(&Branch) -> &str| {
            let case = |(index, branch)| format!("WHEN {index} THEN NULL; {}", code(branch));
            self.branches.iter().enumerate().map(case).collect::<Vec<_>>().join("\n")
        };

        let check = if defers { format!("levada_is_checking := true; {CHECK};") } else { String::new() };
        let write = format!(
            "levada_at := levada_next; levada_cells := levada_records[levada_at]::text[]; levada_is_checking := false;\n\
             CONTINUE WHEN levada_failures[levada_at] IS NOT NULL OR levada_held[levada_cells[2]::int] < levada_at;\n\
             CASE levada_cells[1]::int {} END CASE; {check}",
            cases(|branch| &branch.writes)
        );
        let write_run = format!("CASE levada_cells[1]::int {} END CASE; {check}", cases(|branch| &branch.run_writes));
        let note_failure = format!(
            include_str!("search_failure.sql"),
            probes = cases(|branch| &branch.probes),
            holds_deferred = holds.deferred,
            holds_joint = holds.joint,
        );

        // A code that ends in three zeros matches its whole class.
        let codes = ROW_CLASSES.iter().map(|class| format!("{class}000")).chain(ROW_CODES.map(str::to_owned));
        let row_errors = codes.map(|code| format!("SQLSTATE '{code}'")).collect::<Vec<_>>().join(" OR ");

        format!(
            include_str!("search.sql"),
            write = write,
            write_run = write_run,
            note_failure = note_failure,
            row_errors = row_errors
        )
    }
}
