//! Reads the values that events lack from their tables, or has the server compute them. A value from a table is the current
//! one, which may be newer than the event.
//!
//! The stream waits meanwhile, so all tables share one round trip, and their present columns may need one more.
//! Each table has its own transaction, so that no lock is held while another one is awaited (invariant 14).

use super::{
    database::{Database, is_worth_a_new_session},
    pruning::pruning_condition,
};
use crate::{
    catalog::{self, TableId, number, text},
    cdc::machine::{LONG_WAIT, ReselectRequest, Reselected, TableValues, ValueSource, WantedValues},
    error::{Error, LOCK_NOT_AVAILABLE, Result},
    net::{Sql, identifier, literal},
    quoting::escape_copy_field,
    read_access::{REJECT_POLICIES, require_all_rows},
    table::{Mirrored, Table},
};
use levada_table_sync::TypeKind;
use std::{collections::HashMap, fmt::Write, time::Duration};
use tokio::time::Instant;
use tokio_postgres::SimpleQueryRow;

/// The time between two checks whether a commit is visible.
const RETRY: Duration = Duration::from_millis(5);
/// How long all tables of a preset wait for the lock of one. That one is then sent again, which a short migration should not cause.
const LOCK_WAIT: Duration = Duration::from_secs(10);
/// The largest value, as it is stored, that is read only to distinguish the versions of a row.
const MAX_COMPARED_BYTES: usize = 256;
/// The most expressions that are kept (invariant 9).
const MAX_EXPRESSIONS: usize = 10_000;
/// The position before which all commits lie that a query has seen, as a number.
const WAL_END: &str =
    "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END - '0/0'";

/// What a query names.
struct Names {
    /// The table in SQL.
    table: String,
    /// The expression of each requested field.
    fields: Vec<String>,
    /// The name and the type of each column of the key.
    key: Vec<(String, String)>,
    /// The row filter. A row may have got its present values after it has left that (invariant 16).
    condition: Option<String>,
}

/// A table as the catalog has it now.
struct PresentTable {
    id: TableId,
    /// Its own rows in SQL, without those of inheriting tables.
    rows: String,
    /// The name and the type of each column, by its number.
    columns: HashMap<i32, (String, String)>,
    /// The OID and the modifier of each column's type, by the column's name.
    kinds: HashMap<String, TypeKind>,
    /// Whether the role may read `xmin` and all columns.
    is_readable: bool,
}

/// Reads the rows of a request. Fails only if no session could be opened.
pub(crate) async fn reselect(database: &mut Database<'_>, request: &ReselectRequest) -> Result<Reselected> {
    let mut read = read_after_commits(database, request).await;
    if read.error.as_ref().is_some_and(is_worth_a_new_session) {
        database.reconnect().await?;
        read = read_after_commits(database, request).await;
    }
    Ok(read)
}

/// A commit is streamed before queries see it. Until then they find an older value, or no row with a changed key. That
/// is rare, so the values are requested together with the check.
async fn read_after_commits(database: &mut Database<'_>, request: &ReselectRequest) -> Reselected {
    database.locked_at.retain(|_, at| at.elapsed() < LOCK_WAIT);

    let (count, expression_error) = load_expressions(database, request).await;
    let tables = request.tables.get(..count).unwrap_or_default();
    let read_all = || read_values(database, tables, request.max_bytes);

    let (is_visible, mut read) = tokio::join!(biased; sees_commits(database, request), read_all());
    let awaited = match is_visible {
        Ok(true) => Ok(()),
        Ok(false) => {
            drop(std::mem::take(&mut read));
            let awaited = await_commits(database, request).await;
            if awaited.is_ok() {
                read = read_all().await;
            }
            awaited
        }
        Err(error) => Err(error),
    };
    if let Err(error) = awaited {
        return Reselected { tables: Vec::new(), error: Some(error) };
    }

    read.error = read.error.or(expression_error);

    // A function may have been renamed.
    if read.error.is_some() {
        database.expressions.clear();
    }

    if has_lock_wait(database)
        && let Some(wanted) = request.tables.get(read.tables.len())
        && let Some(error) = read.error.take_if(|error| error.code() == Some(LOCK_NOT_AVAILABLE))
    {
        // The table's further batches do not wait again.
        database.locked_at.insert(wanted.table.id.to_string(), Instant::now());
        read.error = Some(Error::Data(error.to_string()));
    }
    read
}

fn has_lock_wait(database: &Database<'_>) -> bool {
    database.config.preset.is_mirror() || database.config.preset.is_changes()
}

/// How long a query waits for the lock of a table. `None` leaves that to the session.
fn lock_wait(database: &Database<'_>, table: &Table) -> Option<Duration> {
    let was_locked = database.locked_at.contains_key(&table.id.to_string());
    has_lock_wait(database).then_some(if was_locked { Duration::from_millis(1) } else { LOCK_WAIT })
}

/// Loads the expressions that the request needs. Returns the number of its tables before the first that fails, and that error.
async fn load_expressions(database: &mut Database<'_>, request: &ReselectRequest) -> (usize, Option<Error>) {
    if database.expressions.len() > MAX_EXPRESSIONS {
        database.expressions.clear();
    }

    for (index, wanted) in request.tables.iter().enumerate().filter(|(_, it)| it.source == ValueSource::Formula) {
        for formula in wanted.table.generated.iter().filter_map(|column| column.formula.as_ref()) {
            if database.expressions.contains_key(&formula.id) {
                continue;
            }
            match catalog::expression(&database.sql, formula.id, lock_wait(database, &wanted.table)).await {
                Ok(expression) => database.expressions.extend(expression.map(|expression| (formula.id, expression))),
                Err(error) => return (index, Some(error)),
            }
        }
    }
    (request.tables.len(), None)
}

async fn sees_commits(database: &Database<'_>, request: &ReselectRequest) -> Result<bool> {
    let snapshot = database.snapshot_after("").await?;
    Ok(request.xids.iter().all(|xid| snapshot.sees(*xid)))
}

async fn await_commits(database: &Database<'_>, request: &ReselectRequest) -> Result<()> {
    let since = Instant::now();
    while since.elapsed() < LONG_WAIT && !sees_commits(database, request).await? {
        tokio::time::sleep(RETRY).await;
    }
    Ok(())
}

/// Reads the tables in their order, up to the first that fails.
async fn read_values(database: &Database<'_>, requested: &[WantedValues], max_bytes: usize) -> Reselected {
    if requested.is_empty() {
        return Reselected::default();
    }

    let present = match present_tables(&database.sql, requested).await {
        Ok(present) => present,
        Err(error) => return Reselected { tables: Vec::new(), error: Some(error) },
    };
    let transactions: Vec<_> = requested.iter().map(|wanted| transaction(database, wanted, &present)).collect();

    let mut tables = Vec::new();
    let mut current = TableValues::default();
    let mut bytes = 0;
    let take_row = |row: &SimpleQueryRow| {
        if field(row, 0)?.is_none() {
            current.until = number(row, 1)?;
            tables.push(std::mem::take(&mut current));
        } else if bytes > max_bytes {
            current.unread.push(number(row, 0)?);
        } else {
            let line = copy_line(row)?;
            bytes += line.len();
            current.lines.push(line.into());
        }
        Ok(())
    };

    let action = |index: usize| match requested.get(index) {
        Some(wanted) => format!("values of table {} can't be read again", wanted.table.id),
        None => "values can't be read again".to_owned(),
    };
    let error = database.sql.run_transactions(action, &transactions, take_row).await.err();
    Reselected { tables, error }
}

/// The transaction that reads a table's values. Its last row has a null, and then [`TableValues::until`].
fn transaction(database: &Database<'_>, wanted: &WantedValues, present: &HashMap<u32, PresentTable>) -> String {
    let table = &wanted.table;
    let present = present.get(&table.oid);

    let mut statements = vec!["BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY".to_owned()];
    statements.extend(lock_wait(database, table).map(|wait| format!("SET LOCAL lock_timeout = {}", wait.as_millis())));

    if wanted.source == ValueSource::Formula {
        statements.extend(evaluation(database, wanted));
    } else if let Some(own) = &table.mirrored {
        statements.push(REJECT_POLICIES.to_owned());
        let names = present.and_then(|present| present_names(wanted, own, present));
        statements.extend(names.map(|names| statement(&names, wanted)));
    } else {
        let renamed = present.and_then(|present| Some((renamed_names(wanted, present)?, &present.id)));
        let (mut names, id) = renamed.unwrap_or_else(|| (announced_names(wanted), &table.id));
        if let Some(present) = present.filter(|present| wanted.source == ValueSource::Version && present.is_readable) {
            names.fields.extend(version_fields(table, present));
        }

        // A hidden row would count as deleted, and its event would keep the placeholder.
        statements.push(require_all_rows(&id.quoted()));
        statements.push(statement(&names, wanted));
    }

    let until = if wanted.source == ValueSource::Version { WAL_END } else { "0" };
    format!("{}; SELECT NULL, {until}; COMMIT", statements.join("; "))
}

/// The query that computes the generated values of all rows. `None` if a column no longer has its expression.
fn evaluation(database: &Database<'_>, wanted: &WantedValues) -> Option<String> {
    let mut sql = "SELECT k.n".to_owned();
    for field in &wanted.fields {
        let formula = wanted.table.generated_field(*field)?.formula.as_ref()?;
        let _ = write!(sql, ", {}", database.expressions.get(&formula.id)?);
    }

    let inputs = wanted.table.formula_inputs(&wanted.fields);
    let columns: Vec<_> = inputs.keys().map(|number| (format!("a{number}"), "text")).collect();
    Some(format!("{sql} FROM {}", values(&wanted.keys, &columns)))
}

/// The expressions that [`Table::decode_version`] reads. A column that has changed since the event is null.
fn version_fields(table: &Table, present: &PresentTable) -> Vec<String> {
    let field = |(_, name, kind): (usize, &str, TypeKind)| {
        let name = present_name(table, present, name).unwrap_or(name);
        if present.kinds.get(name) != Some(&kind) {
            return "NULL".to_owned();
        }
        let column = format!("t.{}", identifier(name));
        format!("CASE WHEN pg_column_size({column}) > {MAX_COMPARED_BYTES} THEN NULL ELSE concat({column}) END")
    };
    std::iter::once("t.xmin".to_owned()).chain(table.version_columns().map(field)).collect()
}

fn field(row: &SimpleQueryRow, index: usize) -> Result<Option<&str>> {
    row.try_get(index).map_err(|error| Error::Protocol(format!("a value that is not text: {error}")))
}

/// A row in COPY's text format, which is what tables decode.
fn copy_line(row: &SimpleQueryRow) -> Result<Vec<u8>> {
    let mut line = Vec::new();
    for index in 0..row.len() {
        if index > 0 {
            line.push(b'\t');
        }
        match field(row, index)? {
            Some(value) => escape_copy_field(value.as_bytes(), &mut line),
            None => line.extend_from_slice(b"\\N"),
        }
    }
    Ok(line)
}

/// The names that the table had at the time of its events.
fn announced_names(wanted: &WantedValues) -> Names {
    let table = &wanted.table;
    let part =
        |(place, kind): &(usize, String)| (table.column_names().get(*place).cloned().unwrap_or_default(), kind.clone());
    let only = if table.reads_children || table.is_partitioned { "" } else { "ONLY " };

    Names {
        table: format!("{only}{}", table.id.quoted()),
        fields: wanted.fields.iter().map(|field| format!("t.{}", identifier(table.field_column(*field)))).collect(),
        key: table.row_key(wanted.by_event_key).iter().map(part).collect(),
        condition: table.filter_sql(|test| Some(format!("t.{}", identifier(&test.term.column)))),
    }
}

/// The name that a column of a change log has now. `None` if it was dropped.
fn present_name<'a>(table: &Table, present: &'a PresentTable, name: &'a str) -> Option<&'a str> {
    // The stream lacks generated columns, and so their numbers.
    let Some(number) = table.numbers.as_ref()?.number_of(name) else { return Some(name) };
    present.columns.get(&number).map(|(name, _)| name.as_str())
}

/// The names that a change log's table has now. No read follows a rename, so its earlier events need their values.
/// `None` if its columns are not numbered, or if a requested one was dropped.
fn renamed_names(wanted: &WantedValues, present: &PresentTable) -> Option<Names> {
    let table = &wanted.table;
    table.numbers.as_ref()?;

    let field =
        |field: &usize| Some(format!("t.{}", identifier(present_name(table, present, table.field_column(*field))?)));
    let part = |(name, kind): (String, String)| Some((present_name(table, present, &name)?.to_owned(), kind));
    let tested = |number: usize| present.columns.get(&(number as i32)).map(|(name, _)| identifier(name));

    Some(Names {
        table: present.rows.clone(),
        fields: wanted.fields.iter().map(field).collect::<Option<_>>()?,
        key: announced_names(wanted).key.into_iter().map(part).collect::<Option<_>>()?,
        condition: table.filter_sql(|test| Some(format!("t.{}", tested(test.number)?))),
    })
}

/// The requested tables that still exist, by OID, if their columns are numbered or their versions are read. The query waits for no lock.
async fn present_tables(sql: &Sql, requested: &[WantedValues]) -> Result<HashMap<u32, PresentTable>> {
    let is_needed = |wanted: &&WantedValues| {
        let is_numbered = wanted.table.numbers.is_some() && wanted.source != ValueSource::Formula;
        wanted.table.mirrored.is_some() || is_numbered || wanted.source == ValueSource::Version
    };
    let oids: Vec<_> = requested.iter().filter(is_needed).map(|wanted| wanted.table.oid).collect();
    let mut tables = HashMap::new();
    if oids.is_empty() {
        return Ok(tables);
    }

    let query = format!(
        "SELECT c.oid, nspname, relname, relkind, attnum, attname, format_type(atttypid, atttypmod), atttypid, atttypmod, \
         has_table_privilege(c.oid, 'SELECT') \
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid \
         WHERE c.oid = ANY (ARRAY{oids:?}::oid[]) AND attnum > 0 AND NOT attisdropped"
    );
    for row in sql.rows("the names of tables can't be read", &query).await? {
        let id = TableId { schema: text(&row, 1)?.to_owned(), name: text(&row, 2)?.to_owned() };
        let only = if text(&row, 3)? == "p" { "" } else { "ONLY " };
        let is_readable = field(&row, 9)? == Some("t");
        let rows = format!("{only}{}", id.quoted());
        let new = || PresentTable { id, rows, columns: HashMap::new(), kinds: HashMap::new(), is_readable };

        let table = tables.entry(number(&row, 0)?).or_insert_with(new);
        table.columns.insert(number(&row, 4)?, (text(&row, 5)?.to_owned(), text(&row, 6)?.to_owned()));

        // The text of `regclass` and its relatives depends on the session.
        if !text(&row, 6)?.starts_with("reg") {
            table.kinds.insert(text(&row, 5)?.to_owned(), (number(&row, 7)?, number(&row, 8)?));
        }
    }
    Ok(tables)
}

/// The names that a mirrored table has now. `None` if its key is gone.
fn present_names(wanted: &WantedValues, own: &Mirrored, table: &PresentTable) -> Option<Names> {
    let present = |name: &str| table.columns.get(&own.columns.iter().find(|column| column.name == name)?.number);
    let field = |field: &usize| {
        let column = present(wanted.table.field_column(*field));
        column.map_or_else(|| "NULL".to_owned(), |(name, _)| format!("t.{}", identifier(name)))
    };

    let key = announced_names(wanted).key.iter().map(|(name, _)| present(name).cloned()).collect::<Option<_>>()?;
    let present_name = |number: usize| table.columns.get(&(number as i32)).map(|(name, _)| identifier(name));
    let condition = wanted.table.filter_sql(|test| Some(format!("t.{}", present_name(test.number)?)));

    Some(Names { table: table.rows.clone(), fields: wanted.fields.iter().map(field).collect(), key, condition })
}

/// One query for all rows. The first column of each row is its index in the request.
fn statement(Names { table, fields, key, condition }: &Names, wanted: &WantedValues) -> String {
    let keys = &wanted.keys;
    let mut sql = "SELECT k.n".to_owned();
    for field in fields {
        let _ = write!(sql, ", {field}");
    }

    let columns: Vec<_> = key.iter().enumerate().map(|(part, (_, kind))| (format!("k{part}"), kind.as_str())).collect();
    let _ = write!(sql, " FROM {} JOIN {table} t ON true", values(keys, &columns));
    for (part, (name, kind)) in key.iter().enumerate() {
        let column = format!("t.{}", identifier(name));
        let _ = write!(sql, " AND {column} = k.k{part}");

        if wanted.table.is_partitioned {
            sql += &pruning_condition(&column, kind, keys.iter().filter_map(|texts| texts.get(part)?.as_deref()));
        }
    }
    if let Some(condition) = condition {
        let _ = write!(sql, " AND {condition}");
    }
    sql
}

/// The relation `k` of these rows: their index `n`, and `columns` with these names and types.
fn values(rows: &[Vec<Option<String>>], columns: &[(String, &str)]) -> String {
    let mut sql = "(VALUES ".to_owned();
    for (place, texts) in rows.iter().enumerate() {
        let _ = write!(sql, "{}({place}", if place == 0 { "" } else { ", " });
        for (text, (_, kind)) in texts.iter().zip(columns) {
            let _ = write!(sql, ", {}::{kind}", text.as_deref().map_or_else(|| "NULL".to_owned(), literal));
        }
        sql.push(')');
    }

    sql.push_str(") AS k (n");
    for (name, _) in columns {
        let _ = write!(sql, ", {name}");
    }
    sql + ")"
}
