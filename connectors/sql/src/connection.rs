//! One connection to MySQL, MariaDB or SQLite, behind one interface. Statements are plain SQL without parameters.

use crate::{
    error::{Error, Result},
    sqlite_file::SqliteFile,
    tunnel::Tunnel,
    watch::Watch,
};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream::BoxStream};
use levada_connector_api::Bytes;
use levada_connector_jdbc::Backend;
use sqlx::{
    AssertSqlSafe, Column as _, Connection as _, Executor as _, MySqlConnection, Row as _, SqlSafeStr as _,
    SqliteConnection, Statement as _, TypeInfo as _, ValueRef as _,
    mysql::{MySqlRow, MySqlTypeInfo},
    raw_sql,
    sqlite::SqliteRow,
};
use std::{collections::HashMap, time::Duration};

pub(crate) enum Client {
    MySql(MySqlConnection),
    Sqlite(SqliteConnection),
}

pub(crate) struct Connection {
    client: Client,
    pub watch: Watch,
    /// The server's actual type, regardless of the URL's scheme.
    pub backend: Backend,
    /// The size limit of one request.
    pub max_packet_bytes: usize,
    /// MySQL's time zone for the user's SQL, as a literal.
    pub zone: String,
    /// The offsets of that zone in seconds, by the midnights for which the server was asked. There are at most 50,000.
    pub daily_offsets: HashMap<i64, i64>,
    pub file: Option<SqliteFile>,
    pub tunnel: Option<Tunnel>,
}

/// A value as the database returned it. MySQL returns every value as bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cell<'a> {
    Null,
    Integer(i64),
    Real(f64),
    Bytes(&'a [u8]),
}

pub(crate) enum Row {
    MySql(MySqlRow),
    Sqlite(SqliteRow),
}

/// The tags of cells in [`Row::to_bytes`].
const NULL: u8 = 0;
const INTEGER: u8 = 1;
const REAL: u8 = 2;
const BYTES: u8 = 3;

/// The rows of a running query.
pub(crate) struct Cursor<'a> {
    rows: BoxStream<'a, Result<Row, sqlx::Error>>,
    watch: &'a Watch,
    action: &'a str,
}

impl Connection {
    pub(crate) fn new(client: Client, backend: Backend, watch: Watch) -> Self {
        // SQLite's limit for one statement.
        Self {
            client,
            watch,
            backend,
            max_packet_bytes: 1_000_000_000,
            zone: String::new(),
            daily_offsets: HashMap::new(),
            file: None,
            tunnel: None,
        }
    }

    /// Fails if SQLite's file has been deleted or replaced.
    pub(crate) fn check_file(&self) -> Result<()> {
        self.file.as_ref().map_or(Ok(()), SqliteFile::check)
    }

    pub(crate) fn is_sqlite(&self) -> bool {
        self.backend == Backend::Sqlite
    }

    /// Runs statements and returns how many rows they matched. `action` describes a failure.
    pub(crate) async fn run(&mut self, action: &str, sql: impl Into<String>) -> Result<u64> {
        let sql = raw_sql(AssertSqlSafe(sql.into()));
        let done = match &mut self.client {
            Client::MySql(client) => self.watch.wait(client.execute(sql)).await?.map(|done| done.rows_affected()),
            Client::Sqlite(client) => self.watch.wait(client.execute(sql)).await?.map(|done| done.rows_affected()),
        };
        done.map_err(|error| Error::of(action, error))
    }

    /// Runs statements until one fails. Returns the number of those before it, with its error.
    pub(crate) async fn run_until_error(&mut self, sql: String) -> Result<Option<(usize, sqlx::Error)>> {
        let sql = raw_sql(AssertSqlSafe(sql));
        let results = match &mut self.client {
            Client::MySql(client) => client.execute_many(sql).map_ok(drop).boxed(),
            Client::Sqlite(client) => client.execute_many(sql).map_ok(drop).boxed(),
        };

        let mut results = results.enumerate();
        let first_error = async {
            while let Some((index, result)) = results.next().await {
                if let Err(error) = result {
                    return Some((index, error));
                }
            }
            None
        };
        self.watch.wait(first_error).await
    }

    /// Begins a transaction that writes. SQLite takes its lock at once, because it cannot wait for it after a read.
    pub(crate) async fn begin(&mut self) -> Result<()> {
        self.check_file()?;
        let sql = if self.is_sqlite() { "BEGIN IMMEDIATE" } else { "BEGIN" };
        self.run("a transaction cannot begin", sql).await.map(drop)
    }

    /// Commits a transaction of the sink.
    pub(crate) async fn commit(&mut self) -> Result<()> {
        self.run("the batch cannot be committed", "COMMIT").await?;
        self.check_file()
    }

    /// Starts a query whose rows are streamed.
    pub(crate) fn query<'a>(&'a mut self, action: &'a str, sql: String) -> Cursor<'a> {
        let sql = raw_sql(AssertSqlSafe(sql));
        let rows = match &mut self.client {
            Client::MySql(client) => client.fetch(sql).map_ok(Row::MySql).boxed(),
            Client::Sqlite(client) => client.fetch(sql).map_ok(Row::Sqlite).boxed(),
        };
        Cursor { rows, watch: &self.watch, action }
    }

    /// All rows of a small result.
    pub(crate) async fn rows(&mut self, action: &str, sql: impl Into<String>) -> Result<Vec<Row>> {
        let (mut cursor, mut rows) = (self.query(action, sql.into()), Vec::new());
        while let Some(row) = cursor.next().await? {
            rows.push(row);
        }
        Ok(rows)
    }

    /// Has the database check one statement, privileges included, without running it. Returns MySQL's result columns.
    pub(crate) async fn prepare(&mut self, action: &str, sql: String) -> Result<Vec<(String, MySqlTypeInfo)>> {
        let sql = AssertSqlSafe(sql).into_sql_str();
        let columns = match &mut self.client {
            Client::MySql(client) => {
                let prepared = self.watch.wait(client.prepare(sql)).await?;
                // A cached statement would keep its columns after a table has changed.
                self.watch.wait(client.clear_cached_statements()).await?.and(prepared).map(|statement| {
                    statement
                        .columns()
                        .iter()
                        .map(|column| (column.name().to_owned(), column.type_info().clone()))
                        .collect()
                })
            }
            Client::Sqlite(client) => self.watch.wait(client.prepare(sql)).await?.map(|_| Vec::new()),
        };
        columns.map_err(|error| Error::of(action, error))
    }

    /// Closes gracefully: MySQL logs a dropped connection, and SQLite folds its WAL into the file.
    pub(crate) async fn close(self) {
        let closed = match self.client {
            Client::MySql(client) => client.close().boxed(),
            Client::Sqlite(client) => client.close().boxed(),
        };
        let closed = async {
            closed.await?;
            if let Some(tunnel) = self.tunnel {
                tunnel.closed().await;
            }
            Ok::<_, sqlx::Error>(())
        };
        if !matches!(tokio::time::timeout(Duration::from_secs(5), closed).await, Ok(Ok(()))) {
            tracing::debug!("a connection did not close gracefully");
        }
    }
}

impl Cursor<'_> {
    pub(crate) async fn next(&mut self) -> Result<Option<Row>> {
        // Most rows are buffered already and need no timer.
        let next = match self.rows.next().now_or_never() {
            Some(next) => next,
            None => self.watch.wait(self.rows.next()).await?,
        };
        next.transpose().map_err(|error| Error::of(self.action, error))
    }
}

impl Row {
    /// The value of a column; null if there is no such column.
    pub(crate) fn cell(&self, index: usize) -> Cell<'_> {
        let cell = match self {
            Self::MySql(row) => {
                row.try_get_unchecked::<Option<&[u8]>, _>(index).map(|bytes| bytes.map_or(Cell::Null, Cell::Bytes))
            }
            Self::Sqlite(row) => row.try_get_raw(index).and_then(|value| match value.type_info().name() {
                _ if value.is_null() => Ok(Cell::Null),
                "INTEGER" => row.try_get_unchecked(index).map(Cell::Integer),
                "REAL" => row.try_get_unchecked(index).map(Cell::Real),
                _ => row.try_get_unchecked(index).map(Cell::Bytes),
            }),
        };
        cell.unwrap_or(Cell::Null)
    }

    /// The row in a form that can wait in a file. Each cell is a tag, eight bytes with a number or a length, and its bytes.
    pub(crate) fn to_bytes(&self) -> Bytes {
        let width = match self {
            Self::MySql(row) => row.len(),
            Self::Sqlite(row) => row.len(),
        };
        let mut out = Vec::with_capacity(width * 32);
        for index in 0..width {
            let (tag, number, bytes) = match self.cell(index) {
                Cell::Null => (NULL, 0, &[][..]),
                Cell::Integer(number) => (INTEGER, number.cast_unsigned(), &[][..]),
                Cell::Real(number) => (REAL, number.to_bits(), &[][..]),
                Cell::Bytes(bytes) => (BYTES, bytes.len() as u64, bytes),
            };
            out.push(tag);
            out.extend_from_slice(&number.to_le_bytes());
            out.extend_from_slice(bytes);
        }
        out.into()
    }

    /// A string of the catalog; empty for null.
    pub(crate) fn text(&self, index: usize) -> String {
        if let Cell::Bytes(bytes) = self.cell(index) {
            String::from_utf8_lossy(bytes).into_owned()
        } else {
            String::new()
        }
    }

    pub(crate) fn number(&self, index: usize) -> Option<i64> {
        self.cell(index).integer()
    }

    pub(crate) fn is_null(&self, index: usize) -> bool {
        matches!(self.cell(index), Cell::Null)
    }
}

impl<'a> Cell<'a> {
    /// The cells in the result of [`Row::to_bytes`].
    pub(crate) fn all(mut row: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let (tag, rest) = row.split_first()?;
            let (number, rest) = rest.split_first_chunk().map(|(number, rest)| (u64::from_le_bytes(*number), rest))?;
            let (bytes, rest) = rest.split_at_checked(if *tag == BYTES { number as usize } else { 0 })?;
            row = rest;
            Some(match *tag {
                INTEGER => Self::Integer(number.cast_signed()),
                REAL => Self::Real(f64::from_bits(number)),
                BYTES => Self::Bytes(bytes),
                _ => Self::Null,
            })
        })
    }

    pub(crate) fn text(self) -> Option<&'a str> {
        if let Self::Bytes(bytes) = self { std::str::from_utf8(bytes).ok() } else { None }
    }

    pub(crate) fn integer(self) -> Option<i64> {
        if let Self::Integer(number) = self { Some(number) } else { self.text()?.parse().ok() }
    }
}
