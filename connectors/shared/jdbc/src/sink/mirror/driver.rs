//! What a driver provides for `preset=mirror`.

use super::ddl::{Actual, Alteration, Definition};
use crate::{
    Backend,
    sink::{batch::WritePath, database::DriverResult, declared::DeclaredTypes, naming::TableName},
};
use levada_connector_api::Remedy;
use levada_table_sync::target::follower::{TableError, TableErrorKind};

/// The error for views that use a column which the source has changed. `drops` is the SQL that drops them.
pub fn blocking_views(table: &TableName, column: &str, change: &str, drops: String) -> TableError {
    TableError::table(format!(
        "a view uses column {column} of table {table}, which the source has {change}; save its definition, and create it \
         again when the table has resumed"
    ))
    .with_remedy(Remedy::sql("Run in the target", drops))
}

/// How a driver alters tables to follow their source.
pub trait Mirroring: WritePath + DeclaredTypes {
    /// The database's actual type.
    fn backend(connection: &Self::Connection) -> Backend;

    /// A string as an SQL literal.
    fn literal(connection: &Self::Connection, text: &str) -> String;

    /// Runs a statement, and returns its rows as strings. `action` describes a failure.
    async fn query(connection: &mut Self::Connection, action: &str, sql: &str) -> DriverResult<Vec<Vec<String>>, Self>;

    /// Builds or drops an index outside a transaction, on a connection without time limits that writes no rows.
    async fn run_long(connection: &mut Self::Connection, action: &str, sql: &str) -> DriverResult<(), Self>;

    /// What precedes a table's name in a statement that must spare the tables which inherit from it.
    fn only(_table: &Self::Table) -> &'static str {
        ""
    }

    /// The type of a new column, in SQL.
    fn declared(column: &Self::NewColumn) -> &str;

    /// What the planner needs to know about a table.
    async fn inspect(connection: &mut Self::Connection, table: &Self::Table) -> DriverResult<Actual, Self>;

    /// Whether [`Self::inspect`] has to approve each new description of a table, because the connection cannot skip
    /// the triggers that a user may have added.
    fn needs_approval(_connection: &Self::Connection) -> bool {
        false
    }

    /// Begins a transaction for DDL. MySQL has none, and takes the lock `name` instead. That waits for a statement that a
    /// killed task has left running.
    async fn begin_change(connection: &mut Self::Connection, name: &str) -> DriverResult<(), Self>;

    /// Ends what [`Self::begin_change`] began, and returns `result`.
    async fn finish_change(
        connection: &mut Self::Connection,
        name: &str,
        result: DriverResult<(), Self>,
    ) -> DriverResult<(), Self>;

    /// Creates a table, and in PostgreSQL also its schema.
    async fn create(
        connection: &mut Self::Connection,
        name: &TableName,
        columns: &[Definition],
        key: &[String],
    ) -> DriverResult<(), Self>;

    /// Whether a new table should get its primary key after its first rows. That needs transactional DDL.
    async fn may_defer_key(&self, _connection: &mut Self::Connection) -> DriverResult<bool, Self> {
        Ok(false)
    }

    /// Builds that key.
    async fn build_key(
        connection: &mut Self::Connection,
        table: &Self::Table,
        key: Vec<String>,
    ) -> DriverResult<(), Self> {
        Self::alter(connection, table, &Alteration::AddKey(key)).await
    }

    /// Fails with a transient error if a rewrite of `table` would make it look empty to a snapshot that does not see a row.
    /// `departure` selects that row, with a table and a `WHERE` clause.
    async fn await_older_snapshots(
        _connection: &mut Self::Connection,
        _table: &TableName,
        _departure: &str,
    ) -> DriverResult<(), Self> {
        Ok(())
    }

    /// Alters a table. Outside a transaction, [`Alteration::Rename`] and [`Alteration::Columns`] must be atomic, and the
    /// others safe to repeat.
    async fn alter(
        connection: &mut Self::Connection,
        table: &Self::Table,
        alteration: &Alteration,
    ) -> DriverResult<(), Self>;

    /// Returns `None` if an error concerns the whole task, such as a lost connection or a conflict in the offset table.
    fn table_error_kind(error: &Self::Error) -> Option<TableErrorKind>;
}
