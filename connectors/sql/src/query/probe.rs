//! The part of a fingerprint that depends on the database: the identity of the tables behind a target, and the bytes of its rows.

use super::select::Select;
use crate::{
    connection::{Cell, Connection, Row},
    error::{Class, Error, Result},
    literal,
    sqlite_file::SqliteFile,
};
use levada_connector_jdbc::{
    Backend,
    query::{Cells, Identity, Position, Probe, row_digest},
};
use std::collections::BTreeSet;

/// InnoDB scans all of its tables to find one, so their ids are not read on a server with more.
const MAX_INNODB_TABLES: i64 = 200;

/// Whether InnoDB's table ids are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InnodbIds {
    Readable,
    Denied,
    TooMany,
}

pub(super) struct TargetProbe<'a> {
    pub connection: &'a mut Connection,
    pub select: &'a Select<'a>,
    /// Decided by a task's first survey.
    pub innodb_ids: &'a mut Option<InnodbIds>,
    /// Expressions that change with each result that the identity was made of.
    pub identity_signs: Vec<String>,
}

impl Probe for TargetProbe<'_> {
    type Error = Error;

    fn id(&self) -> String {
        self.select.incrementing.clone().unwrap_or_default()
    }

    fn columns(&self) -> Vec<(String, String)> {
        self.select.fingerprint_columns()
    }

    async fn identity(&mut self) -> Result<Identity> {
        if !self.connection.is_sqlite() {
            return self.mysql_identity().await;
        }
        // A table has no id of its own, but all DDL changes the schema's version.
        let version = self.run("PRAGMA main.schema_version".to_owned()).await?.first().and_then(|row| row.number(0));
        self.identity_signs.push("(SELECT schema_version FROM main.pragma_schema_version)".to_owned());
        let inode = self.connection.file.as_ref().and_then(SqliteFile::inode);
        Ok(Identity::new(&format!("{} {}", version.unwrap_or(0), inode.unwrap_or(0)), false))
    }

    fn identity_gap(&self) -> Option<&'static str> {
        match (*self.innodb_ids)? {
            InnodbIds::Readable => None,
            InnodbIds::Denied => Some(
                "a TRUNCATE can go unnoticed, so that new rows count as read, because the user cannot read InnoDB's table ids. \
                 Run GRANT PROCESS ON *.* TO the user and restart the task, or reset the offsets after each TRUNCATE",
            ),
            InnodbIds::TooMany => Some(
                "a TRUNCATE can go unnoticed, so that new rows count as read, because the server has too many InnoDB tables to read \
                 their ids at each poll. Reset the offsets after each TRUNCATE",
            ),
        }
    }

    fn time_is(&self, operator: &str, position: Position) -> String {
        self.select.time_is(operator, position)
    }

    async fn has_row(&mut self, position: Position) -> Result<bool> {
        let (select, mut is_found) = (self.select, false);
        let action = select.target.action();
        let sql = format!("{} WHERE {}", select.all_rows(), select.time_is("=", position));
        let mut rows = self.connection.query(&action, sql);
        while let Some(row) = rows.next().await? {
            let row = row.to_bytes();
            let digest = row_digest(&row, select.width());
            is_found |= matches!(select.decode(&row), Ok(Some((_, found))) if position.is_of_row(found, digest));
        }
        Ok(is_found)
    }

    async fn rows(&mut self, sql: String) -> Result<Vec<Cells>> {
        Ok(self.run(sql).await?.iter().map(cells).collect())
    }

    fn is_rejection(error: &Error) -> bool {
        // SQLite reports a failed function with its generic code.
        matches!(error, Error::Database { class: Class::Row | Class::Permanent, .. } | Error::Database { code: 1, .. })
    }
}

pub(super) fn cells(row: &Row) -> Cells {
    let bytes = |cell: Cell<'_>| match cell {
        Cell::Null => None,
        Cell::Integer(number) => Some(number.to_string().into_bytes()),
        Cell::Real(number) => Some(number.to_string().into_bytes()),
        Cell::Bytes(bytes) => Some(bytes.to_vec()),
    };
    Cell::all(&row.to_bytes()).map(bytes).collect()
}

impl TargetProbe<'_> {
    async fn run(&mut self, sql: String) -> Result<Vec<Row>> {
        self.connection.rows(&self.select.target.action(), sql).await
    }

    /// Reads a part of the identity, and keeps its sign. `rows` is what follows `FROM information_schema.`.
    async fn read_catalog(&mut self, columns: &str, rows: &str, order: &str) -> Result<Vec<Row>> {
        let found = self.run(format!("SELECT {columns} FROM information_schema.{rows} ORDER BY {order}")).await?;
        self.identity_signs
            .push(format!("(SELECT SUM(CRC32(CONCAT_WS(' ', {columns}))) FROM information_schema.{rows})"));
        Ok(found)
    }

    /// The server, and the creation times and InnoDB ids of the tables. Only the id changes with `TRUNCATE`. The tables of a query
    /// or view are those of its database whose names occur in its text.
    async fn mysql_identity(&mut self) -> Result<Identity> {
        let (target, backend) = (self.select.target, self.connection.backend);
        let (schema, mut names) = match &target.table {
            Some(table) => (literal::string(backend, &table.schema), BTreeSet::from([table.name.clone()])),
            None => ("DATABASE()".to_owned(), words(&target.from)),
        };
        let named = |catalog: &str, names: &BTreeSet<String>| {
            let names: Vec<_> = names.iter().map(|name| literal::string(backend, name)).collect();
            format!("{catalog} WHERE table_schema = {schema} AND table_name IN ({})", names.join(", "))
        };
        const FACTS: &str = "table_name, table_type, CONCAT_WS(' ', @@server_id, create_time)";
        let mut tables = self.read_catalog(FACTS, &named("tables", &names), "table_name").await?;
        let has_view = tables.iter().any(|table| table.text(1) == "VIEW");
        if has_view {
            let views = self.read_catalog("view_definition", &named("views", &names), "table_name").await?;
            names.extend(views.iter().flat_map(|view| words(&view.text(0))));
            tables = self.read_catalog(FACTS, &named("tables", &names), "table_name").await?;
        }
        let paths =
            tables.iter().map(|table| format!("CONCAT({schema}, '/', {})", literal::string(backend, &table.text(0))));
        let ids = self.table_ids(paths.collect()).await?;
        let is_complete = target.table.is_some() && !has_view && !ids.is_empty();
        let facts: Vec<_> = tables.iter().map(|table| table.text(2)).chain(ids.iter().map(|id| id.text(0))).collect();
        Ok(Identity::new(&facts.join(" "), is_complete))
    }

    /// The ids of the tables with these paths; none if they are not available.
    async fn table_ids(&mut self, paths: Vec<String>) -> Result<Vec<Row>> {
        let catalog = if self.connection.backend == Backend::MySql { "innodb_tables" } else { "innodb_sys_tables" };
        if self.innodb_ids.is_none() {
            let counted = self.run(format!("SELECT COUNT(*) FROM information_schema.{catalog}")).await;
            let count = none_if_rejected(counted)?.first().and_then(|row| row.number(0));
            *self.innodb_ids = Some(match count.unwrap_or(0) {
                ..=0 => InnodbIds::Denied,
                1..=MAX_INNODB_TABLES => InnodbIds::Readable,
                _ => InnodbIds::TooMany,
            });
        }
        if paths.is_empty() || *self.innodb_ids != Some(InnodbIds::Readable) {
            return Ok(Vec::new());
        }

        let rows = format!("{catalog} WHERE name IN ({})", paths.join(", "));
        none_if_rejected(self.read_catalog("table_id", &rows, "table_id").await)
    }
}

/// The rows of InnoDB's catalog, or none if the server has rejected their query.
fn none_if_rejected(rows: Result<Vec<Row>>) -> Result<Vec<Row>> {
    match rows {
        Err(error @ Error::Database { .. }) if error.class() != Class::Transient => {
            tracing::debug!(%error, "InnoDB's table ids cannot be read");
            Ok(Vec::new())
        }
        rows => rows,
    }
}

/// The words of a statement that can be table names without special characters.
fn words(sql: &str) -> BTreeSet<String> {
    let words = sql.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| (1..=64).contains(&word.len())).map(str::to_owned).collect()
}
