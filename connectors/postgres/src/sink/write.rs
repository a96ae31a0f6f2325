//! Writes rows with `unnest` if there are few, and with COPY if there are many.
//!
//! `unnest` takes each column's values as one array literal, so one prepared statement serves any number of rows. Plain
//! inserts, and the upserts of a [`first_load`], are copied directly into the table. Other changes are copied into a temporary
//! staging table, from which one statement inserts, updates or deletes.

use super::{
    config::InsertMode,
    encode::quote,
    failure::{classify, ends_session},
    first_load::{self, Load, Loads},
    rows::{CellText, RowAction, Rows},
    session::{Request, Session},
    stages::Stages,
};
use crate::{
    error::Result,
    net::{identifier, literal},
    quoting::escape_copy_field,
};

/// The row counts from which COPY is faster, directly and through a staging table (measured by `examples/sink.rs`).
const COPY_ROWS: usize = 200;
const STAGE_ROWS: usize = 1000;
/// The size from which COPY is used, because it needs only one chunk in memory at a time.
const COPY_BYTES: usize = 4 << 20;
/// The maximum number of rows in one `unnest` statement.
const UNNEST_ROWS: usize = 2000;
/// The size of one chunk of COPY data.
const PIECE: usize = 128 << 10;
/// The types whose values are equal if their text is.
const COMPARABLE: [&str; 16] = [
    "bool",
    "int2",
    "int4",
    "int8",
    "numeric",
    "text",
    "varchar",
    "bpchar",
    "citext",
    "bytea",
    "uuid",
    "inet",
    "date",
    "time",
    "timestamp",
    "timestamptz",
];
/// The maximum number of columns that are compared by value to find a row without a key.
const MAX_COMPARED: usize = 100;

/// The kind of statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Verb {
    Insert,
    Upsert,
    Update,
    Delete,
    /// Deletes one equal row for each given row, from a table without a key.
    DeleteEqual,
    /// An upsert for rows that lack a required column. The server checks required columns before it checks whether the
    /// row exists.
    UpdateThenInsert,
}

/// Rows of a buffer that share their statements.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Group {
    pub verb: Verb,
    pub columns: Vec<usize>,
    pub rows: Vec<usize>,
}

impl Group {
    /// The statements for the rows of a query. `value` gives the expression for the text of the column at an index of `columns`,
    /// and `from` is the query's `FROM` clause, if it has one.
    pub(super) fn statements(&self, rows: &Rows, value: impl Fn(usize) -> String, from: &str) -> Vec<String> {
        let layout = StatementLayout { rows, columns: &self.columns };
        layout.checked_statements(self.verb, &layout.select(value, from), true)
    }
}

/// The deletions, and then the other rows.
pub(super) fn groups(rows: &Rows) -> Vec<Group> {
    let (deleted, written) = rows.net();
    let mut all = Vec::new();
    if rows.keys.is_empty() {
        let equal = |(columns, rows)| Group { verb: Verb::DeleteEqual, columns, rows };
        all.extend(rows.groups(&deleted).into_iter().map(equal));
    } else if !deleted.is_empty() {
        all.push(Group { verb: Verb::Delete, columns: rows.keys.to_vec(), rows: deleted });
    }

    for (columns, group) in rows.groups(&written) {
        all.push(Group { verb: verb(rows, &columns), columns, rows: group });
    }
    all
}

/// Writes rows in the session's transaction.
pub(super) struct Writer<'a> {
    pub session: &'a Session,
    pub stages: &'a mut Stages,
    pub loads: &'a mut Loads,
    /// Whether COPY may be used. It is not while invalid rows are being isolated, because a staging table would be
    /// rolled back.
    pub copy: bool,
    /// Collects the statements of rows instead of running them. It needs `copy` to be off.
    pub queue: Option<&'a mut Vec<Request>>,
}

/// Whether COPY would save less than its round trips cost.
pub(super) fn is_small(rows: &Rows) -> bool {
    rows.len() < STAGE_ROWS && rows.bytes() < COPY_BYTES
}

/// The columns that one statement writes.
struct StatementLayout<'a> {
    rows: &'a Rows,
    columns: &'a [usize],
}

impl StatementLayout<'_> {
    fn name(&self, column: usize) -> String {
        identifier(self.rows.table.columns.get(column).map_or("", |column| &column.name))
    }

    fn instant(&self, column: usize) -> bool {
        self.rows.instants.get(column).copied().unwrap_or(false)
    }

    /// The type in which values are sent.
    fn kind(&self, column: usize) -> &str {
        let kind = self.rows.table.columns.get(column).map(|column| &column.kind);
        kind.map_or("text", |kind| kind.zoned().filter(|_| self.instant(column)).unwrap_or(&kind.sql))
    }

    /// Whether the column's values are sent as text: `unnest` would flatten arrays and composites, and [`Self::array`] separates
    /// values by commas.
    fn is_apart(&self, column: usize) -> bool {
        let apart =
            |kind: &super::encode::ColumnType| kind.element.is_some() || kind.composite || kind.delimiter() != b',';
        self.rows.table.columns.get(column).is_some_and(|column| apart(&column.kind))
    }

    fn place(&self, column: usize) -> usize {
        self.columns.iter().position(|other| *other == column).unwrap_or(0)
    }

    fn names(&self) -> String {
        self.columns.iter().map(|column| self.name(*column)).collect::<Vec<_>>().join(", ")
    }

    /// The value of a column in the source `s` of a statement.
    fn value(&self, column: usize, staged: bool) -> String {
        let place = self.place(column);
        if self.is_apart(column) && !staged {
            format!("s.c{place}::{}", self.kind(column))
        } else {
            format!("s.c{place}")
        }
    }

    /// The `unnest` source of a statement.
    fn unnest(&self) -> String {
        let array = |(at, column): (usize, &usize)| {
            let kind = if self.is_apart(*column) { "text" } else { self.kind(*column) };
            format!("${}::text::{kind}[]", at + 1)
        };
        let arrays: Vec<_> = self.columns.iter().enumerate().map(array).collect();
        let names: Vec<_> = (0..self.columns.len()).map(|at| format!("c{at}")).collect();
        format!("unnest({}) AS s({})", arrays.join(", "), names.join(", "))
    }

    /// A source with the types of a staging table. The offset makes the server cast the values even if no row of the table
    /// matches, as it does for the other sources.
    fn select(&self, value: impl Fn(usize) -> String, from: &str) -> String {
        let cast = |(at, column): (usize, &usize)| format!("{}::{} AS c{at}", value(at), self.kind(*column));
        let list: Vec<_> = self.columns.iter().enumerate().map(cast).collect();
        format!("(SELECT {}{from} OFFSET 0) AS s", list.join(", "))
    }

    fn matches(&self, staged: bool) -> String {
        let keys = self.rows.keys.iter();
        keys.map(|key| format!("t.{} = {}", self.name(*key), self.value(*key, staged)))
            .collect::<Vec<_>>()
            .join(" AND ")
    }

    fn is_identity(&self, column: usize) -> bool {
        self.rows.table.columns.get(column).is_some_and(|column| column.identity)
    }

    /// The columns that an update sets.
    fn others(&self) -> impl Iterator<Item = usize> {
        self.columns.iter().copied().filter(|column| !self.rows.keys.contains(column) && !self.is_identity(*column))
    }

    /// [`Self::statements`] with a check of each `GENERATED ALWAYS` column outside the key. No update can set such a column, so
    /// a failing cast rejects the row that has another value for it.
    fn checked_statements(&self, verb: Verb, source: &str, staged: bool) -> Vec<String> {
        let (table, mut all) = (&self.rows.table, self.statements(verb, source, staged));
        let updates = matches!(verb, Verb::Upsert | Verb::Update | Verb::UpdateThenInsert);
        for column in self.columns.iter().filter(|at| updates && self.is_identity(**at) && !self.rows.keys.contains(at))
        {
            let (name, value, matches) = (self.name(*column), self.value(*column, staged), self.matches(staged));
            let fix =
                format!("a new identity value needs ALTER TABLE {} ALTER {name} SET GENERATED BY DEFAULT", table.sql);
            all.push(format!(
                "SELECT ({} || left(t.{name}::text, 0))::int FROM {} AS t, {source} WHERE {matches} AND t.{name} IS DISTINCT FROM {value}",
                literal(&fix),
                table.rows_sql()
            ));
        }
        all
    }

    /// The statements that apply `verb` to the rows of `source`.
    fn statements(&self, verb: Verb, source: &str, staged: bool) -> Vec<String> {
        let table = &self.rows.table;
        let matches = self.matches(staged);
        let update = || {
            let set: Vec<_> =
                self.others().map(|column| format!("{} = {}", self.name(column), self.value(column, staged))).collect();
            (!set.is_empty()).then(|| {
                format!("UPDATE {} AS t SET {} FROM {source} WHERE {matches}", table.rows_sql(), set.join(", "))
            })
        };
        match verb {
            Verb::Delete => vec![format!("DELETE FROM {} AS t USING {source} WHERE {matches}", table.rows_sql())],
            Verb::DeleteEqual => vec![self.delete_equal(source, staged)],
            Verb::Update => update().into_iter().collect(),
            Verb::Insert => vec![self.insert(source, staged)],
            Verb::Upsert => {
                let keys: Vec<_> = self.rows.keys.iter().map(|key| self.name(*key)).collect();
                let set: Vec<_> = self.others().map(|column| self.name(column)).collect();
                let set: Vec<_> = set.iter().map(|name| format!("{name} = EXCLUDED.{name}")).collect();
                let action =
                    if set.is_empty() { "NOTHING".to_owned() } else { format!("UPDATE SET {}", set.join(", ")) };
                vec![format!("{} ON CONFLICT ({}) DO {action}", self.insert(source, staged), keys.join(", "))]
            }
            Verb::UpdateThenInsert => {
                let absent = format!(" WHERE NOT EXISTS (SELECT FROM {} AS t WHERE {matches})", table.rows_sql());
                update().into_iter().chain([self.insert(source, staged) + &absent]).collect()
            }
        }
    }

    /// Rows are compared as text, because some types have no equality, and others equate values that differ. The columns without
    /// nulls are also compared by value, so that the server can use any index on them.
    fn delete_equal(&self, source: &str, staged: bool) -> String {
        let (rows, mut own, mut given) = (self.rows, Vec::new(), Vec::new());
        let (mut values, mut matches) = (Vec::new(), Vec::new());
        for (index, column) in self.columns.iter().filter_map(|index| Some((*index, rows.table.columns.get(*index)?))) {
            let value = format!("CAST({} AS {})", self.value(index, staged), column.declared);
            let is_null =
                |row| rows.action(row) == RowAction::Delete && matches!(rows.cell(row, index), CellText::Null);
            if column.kind.is(&COMPARABLE) && values.len() < MAX_COMPARED && !(0..rows.len()).any(is_null) {
                // A domain's collation could conflict with the column's.
                let collation =
                    if column.kind.is(&["text", "varchar", "bpchar", "citext"]) { " COLLATE \"default\"" } else { "" };
                values.push(format!("{value}{collation} AS k{index}"));
                matches.push(format!("t.{} = g.k{index}", self.name(index)));
            }
            own.push(format!("t.{}", self.name(index)));
            given.push(value);
        }
        values.push(format!("ROW({})::text AS r", given.join(", ")));
        matches.push(format!("ROW({})::text = g.r", own.join(", ")));
        let groups = (1..=values.len()).map(|place| place.to_string()).collect::<Vec<_>>().join(", ");
        let (table, values, matches) = (rows.table.rows_sql(), values.join(", "), matches.join(" AND "));
        format!(
            "DELETE FROM {table} WHERE (tableoid, ctid) IN (SELECT o, c FROM (SELECT t.tableoid AS o, t.ctid AS c, g.n, \
             row_number() OVER (PARTITION BY g.r) AS i FROM {table} AS t JOIN (SELECT {values}, count(*) AS n \
             FROM {source} GROUP BY {groups}) AS g ON {matches}) AS m WHERE i <= n)"
        )
    }

    fn insert(&self, source: &str, staged: bool) -> String {
        let table = &self.rows.table;
        let identity = self.columns.iter().any(|column| self.is_identity(*column));
        let over = if identity { " OVERRIDING SYSTEM VALUE" } else { "" };
        let values: Vec<_> = self.columns.iter().map(|column| self.value(*column, staged)).collect();
        // In an upsert, this name denotes the new row.
        let alias = if table.name.name == "excluded" { " AS t" } else { "" };
        format!("INSERT INTO {}{alias} ({}){over} SELECT {} FROM {source}", table.sql, self.names(), values.join(", "))
    }

    /// A column's values as one array literal.
    fn array(&self, column: usize, rows: &[usize]) -> Vec<u8> {
        let mut out = vec![b'{'];
        for (index, row) in rows.iter().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            push_element(self.rows.cell(*row, column), &mut out);
        }
        out.push(b'}');
        out
    }

    fn weight(&self, row: usize) -> usize {
        let text = |column: &usize| match self.rows.cell(row, *column) {
            CellText::Text(text) => text.len() + 2,
            _ => 4,
        };
        self.columns.iter().map(text).sum()
    }
}

/// Appends an element of an array literal.
pub(super) fn push_element(cell: CellText<'_>, out: &mut Vec<u8>) {
    match cell {
        CellText::Text(text) if is_bare(text) => out.extend_from_slice(text),
        CellText::Text(text) => quote(text, out),
        CellText::Null | CellText::Unset => out.extend_from_slice(b"NULL"),
    }
}

/// Numbers and times need no quotes in an array literal.
fn is_bare(text: &[u8]) -> bool {
    text.first().is_some_and(|byte| byte.is_ascii_digit() || *byte == b'-')
        && text.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b':' | b'+' | b'_'))
}

fn verb(rows: &Rows, columns: &[usize]) -> Verb {
    let mut needed = rows.table.columns.iter().enumerate().filter(|(_, column)| column.needed);
    match rows.mode {
        InsertMode::Insert => Verb::Insert,
        InsertMode::Update => Verb::Update,
        InsertMode::Upsert if needed.any(|(at, _)| !columns.contains(&at)) => Verb::UpdateThenInsert,
        InsertMode::Upsert => Verb::Upsert,
    }
}

impl Writer<'_> {
    /// Writes a buffer.
    pub(super) async fn rows(&mut self, rows: &Rows) -> Result<()> {
        for group in groups(rows) {
            self.group(rows, &group.columns, &group.rows, group.verb).await?;
        }
        Ok(())
    }

    async fn group(&mut self, rows: &Rows, columns: &[usize], group: &[usize], verb: Verb) -> Result<()> {
        let layout = StatementLayout { rows, columns };
        let bytes = || group.iter().map(|row| layout.weight(*row)).sum::<usize>();
        // A transaction-mode pooler keeps neither COPY's prepared statement nor staging tables.
        let may_copy = self.copy && self.session.keeps_state();
        let is_worth_copying = |least: usize| may_copy && (group.len() >= least || bytes() >= COPY_BYTES);
        if is_worth_copying(COPY_ROWS) && rows.table.copies && !columns.iter().any(|column| layout.instant(*column)) {
            if verb == Verb::Insert {
                return self.copy_into_table(&layout, group).await;
            }
            if verb == Verb::Upsert && Box::pin(self.load(&layout, group)).await? {
                return Ok(());
            }
        }
        if matches!(verb, Verb::Upsert | Verb::UpdateThenInsert) {
            self.loads.upserted(&rows.table, group.len());
        }
        if !is_worth_copying(STAGE_ROWS) || !self.session.may_stage {
            return self.unnest(&layout, group, verb, bytes()).await;
        }
        let stage = self.stage(&layout).await?;
        if !self.stages.used.insert(stage.clone()) {
            self.session.run("a staging table can't be emptied", &format!("TRUNCATE {stage}")).await?;
        }
        self.copy(&layout, group, &format!("COPY {stage} FROM STDIN")).await?;
        for sql in layout.checked_statements(verb, &format!("{stage} AS s"), true) {
            self.session.execute(&action(rows), &sql, &[]).await?;
        }
        Ok(())
    }

    /// Copies upserts into a table during its first load. Returns false if they still have to be written.
    async fn load(&mut self, layout: &StatementLayout<'_>, group: &[usize]) -> Result<bool> {
        let (session, table, action) = (self.session, &*layout.rows.table, action(layout.rows));
        let load = self.loads.get(table);
        if load == Load::Ended || !first_load::has_same_values(table, layout.columns) {
            return Ok(false);
        }
        // Only a success continues the load, so that no failure recurs.
        self.loads.set(table, Load::Ended);

        // Planning the upsert checks its privileges and its unique index. It also takes the lock that keeps the table's
        // definition as the next statement reads it. Both are pipelined, and the server responds in order.
        let upsert = layout.statements(Verb::Upsert, &layout.select(|_| "NULL".to_owned(), ""), true).concat();
        let begin = format!("EXPLAIN {upsert}; SAVEPOINT levada_load");
        let has_same_effect = first_load::has_same_effect(session, &action, table, layout.columns);
        let (begun, has_same_effect) = futures_util::future::join(session.run(&action, &begin), has_same_effect).await;
        begun?;
        let may_copy = match (has_same_effect?, load) {
            (true, Load::Unchecked(written)) if !layout.rows.is_snapshot => {
                first_load::was_empty(session, &action, table, written).await?
            }
            (has_same_effect, _) => has_same_effect,
        };
        if may_copy {
            match self.copy_into_table(layout, group).await {
                Ok(()) => {
                    session.run("a savepoint can't be released", "RELEASE levada_load").await?;
                    self.loads.set(table, Load::Running);
                    return Ok(true);
                }
                Err(error) if ends_session(&error) || classify(&error).is_transient() => return Err(error),
                Err(error) => tracing::debug!(table = %table.name, code = error.code(), "the first load ends"),
            }
        }
        session.run("a savepoint can't be used", "ROLLBACK TO levada_load; RELEASE levada_load").await?;
        Ok(false)
    }

    async fn copy_into_table(&mut self, layout: &StatementLayout<'_>, group: &[usize]) -> Result<()> {
        self.copy(layout, group, &copy_sql(layout.rows, layout.columns)).await
    }

    async fn unnest(&mut self, layout: &StatementLayout<'_>, group: &[usize], verb: Verb, bytes: usize) -> Result<()> {
        let statements = layout.checked_statements(verb, &layout.unnest(), false);
        let per_piece = bytes.div_ceil(COPY_BYTES).max(1);
        let max = (group.len().div_ceil(per_piece)).clamp(1, UNNEST_ROWS);
        for piece in group.chunks(max) {
            let arrays: Vec<_> = layout.columns.iter().map(|column| layout.array(*column, piece)).collect();
            for sql in &statements {
                if let Some(queue) = &mut self.queue {
                    queue.push(Request { action: action(layout.rows), sql: sql.clone(), parameters: arrays.clone() });
                } else {
                    self.session.execute(&action(layout.rows), sql, &arrays).await?;
                }
            }
        }
        Ok(())
    }

    /// The staging table for these columns.
    async fn stage(&mut self, layout: &StatementLayout<'_>) -> Result<String> {
        let key = (layout.rows.table.version.clone(), layout.columns.to_vec(), layout.rows.instants.clone());
        if let Some(known) = self.stages.known.get(&key) {
            return Ok(known.clone());
        }
        if self.stages.is_full() {
            self.session.run("staging tables can't be dropped", "DISCARD TEMP").await?;
            self.stages.dropped_all();
        }
        self.stages.count += 1;
        let name = format!("pg_temp.levada_stage_{}", self.stages.count);
        let columns = layout.columns.iter().enumerate().map(|(at, column)| format!("c{at} {}", layout.kind(*column)));
        let columns = columns.collect::<Vec<_>>().join(", ");
        let sql = format!("CREATE TEMP TABLE levada_stage_{} ({columns}) ON COMMIT DELETE ROWS", self.stages.count);
        self.session.run("a staging table can't be created", &sql).await?;
        self.stages.fresh.insert(name.clone());
        self.stages.known.insert(key, name.clone());
        Ok(name)
    }

    async fn copy(&mut self, layout: &StatementLayout<'_>, group: &[usize], sql: &str) -> Result<()> {
        let mut rows = group.iter();
        let next = || {
            let mut piece = Vec::with_capacity(PIECE + PIECE / 4);
            while piece.len() < PIECE {
                let Some(row) = rows.next() else { break };
                line(layout.rows, layout.columns, *row, &mut piece);
            }
            Ok(if piece.is_empty() { None } else { Some(piece.into()) })
        };
        self.session.copy_in(&action(layout.rows), sql, next).await.map(drop)
    }
}

/// The statement that copies these columns directly into their table.
pub(super) fn copy_sql(rows: &Rows, columns: &[usize]) -> String {
    format!("COPY {} ({}) FROM STDIN", rows.table.sql, StatementLayout { rows, columns }.names())
}

pub(super) fn action(rows: &Rows) -> String {
    format!("table {} rejects rows", rows.table.name)
}

/// Appends a row in COPY's text format.
pub(super) fn line(rows: &Rows, columns: &[usize], row: usize, out: &mut Vec<u8>) {
    for (index, column) in columns.iter().enumerate() {
        if index > 0 {
            out.push(b'\t');
        }
        match rows.cell(row, *column) {
            CellText::Text(text) => escape_copy_field(text, out),
            _ => out.extend_from_slice(b"\\N"),
        }
    }
    out.push(b'\n');
}

/// The statement that a preview shows for the first row.
pub(super) fn example(rows: &Rows) -> String {
    let groups = rows.groups(&[0]);
    let (columns, verb) = match groups.first() {
        Some((columns, _)) if rows.action(0) != RowAction::Delete => (columns.as_slice(), verb(rows, columns)),
        Some((columns, _)) if rows.keys.is_empty() => (columns.as_slice(), Verb::DeleteEqual),
        _ => (&*rows.keys, Verb::Delete),
    };
    let layout = StatementLayout { rows, columns };
    layout.statements(verb, &layout.unnest(), false).join(";\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_escapes_field_and_row_separators() {
        let mut out = Vec::new();
        escape_copy_field(b"a\tb\nc\rd\\e", &mut out);
        assert_eq!(&out[..], b"a\\tb\\nc\\rd\\\\e");
    }

    #[test]
    fn only_numbers_and_times_are_unquoted() {
        for bare in ["1", "-1.5", "2024-02-29", "10:00:00+00", "1e300"] {
            assert!(is_bare(bare.as_bytes()), "{bare}");
        }
        for quoted in ["", "NULL", "null", "2024-02-29 10:00:00", "a", "{1}", "1,2", "\\x00"] {
            assert!(!is_bare(quoted.as_bytes()), "{quoted}");
        }
    }
}
