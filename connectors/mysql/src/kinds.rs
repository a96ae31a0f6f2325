//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "MySQL and MariaDB";
    includes = [levada_connector_debezium::kinds::TABLE, levada_connector_jdbc::kinds::TABLE];

    /// The user may take no lock, or a table's storage engine has no transactions. A snapshot during writes can then
    /// duplicate the rows of a table without a key. Grant `LOCK TABLES`, or use InnoDB.
    pub(crate) INEXACT_SNAPSHOT = "inexact_snapshot", None, WithCondition;

    /// The server is a replica whose replication has stopped, so the primary's changes do not arrive. `SHOW REPLICA
    /// STATUS` has the cause. If the server is the new primary, run `RESET REPLICA ALL` and turn `read_only` off.
    pub(crate) REPLICA_STOPPED = "replica_stopped", MissingData, WithCondition;

    /// The server keeps its binlog only briefly, so a longer outage or snapshot loses changes. Raise the retention with
    /// the SQL in the report.
    pub(crate) SHORT_RETENTION = "short_log_retention", MissingData, WithCondition;

    /// A [cascading foreign key](table-changes.md#cascading-foreign-keys) changes the rows of a table without events in
    /// the binlog, so its copies can become out of date. The source watches the parent tables, and reports or repairs
    /// the table after such a change.
    pub(crate) UNLOGGED_CASCADE = "unlogged_cascade", None, WithCondition;

    /// A table's storage engine, such as MERGE, keeps its rows elsewhere, and the changes that are made there have no
    /// events for it. Exclude the table, or capture the tables that the application writes to.
    pub(crate) UNLOGGED_ENGINE = "unlogged_engine", MissingData, WithCondition;
}
