//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "Database sinks and query sources";
    includes = [];

    /// An adopted table keeps columns that its source no longer has, because the sink drops none from such a table.
    /// Drop them unless you need them.
    pub(crate) COLUMNS_KEPT = "columns_kept", None, AsEvent;

    /// With `mirror.consistency=transaction`, some tables or columns are [not in
    /// step](mirrors.md#exceptions) with the others, so a query can see them at another moment of the
    /// source. The table `levada_consistency` lists them all.
    pub(crate) CONSISTENCY_EXCEPTION = "consistency_exception", None, WithCondition;

    /// With `mirror.consistency=transaction`, the next transaction waits for the records of a topic, or for its end.
    /// Unless the source is still sending a large transaction, check that the topic is available and that the source
    /// has the same key. `mirror.consistency=table` writes each table on its own.
    /// If tables reject its rows instead, remove the cause in the target.
    pub(crate) CUT_WAIT = "cut_wait", None, WithCondition;

    /// With `preset=table`, a table has rows that are [not from the topic that the sink now
    /// reads](presets.md#a-target-with-earlier-rows). Its source would duplicate them or leave them outdated, so the
    /// sink is stalled. Empty the table, or choose another one. To keep the rows, run the command in the report.
    pub(crate) EARLIER_ROWS = "earlier_rows", MissingData, WithCondition;

    /// Some fields of [plain JSON](../guides/plain-json.md) have a NUL character, which PostgreSQL cannot store. They
    /// are kept as JSON text in the column `__escaped`, so a query of their own columns misses them. Read that column
    /// too. The report also ends with the first record after you drop it.
    pub(crate) ESCAPED_COLUMN = "escaped_column", MissingData, AtDismissal;

    /// A mirror's copy has a column that the source excludes, so its values are outdated and not hidden. The sink has
    /// kept it because the table was adopted, because of `mirror.drop.columns=false`, or because an earlier release has
    /// excluded it. The table cannot be verified until you run the SQL in the report. Then restart the sink.
    pub(crate) EXCLUDED_COLUMN_KEPT = "excluded_column_kept", ExposedData, WithCondition;

    /// A column cannot hold the SRID of its geometries. Such a row is rejected, unless `losses.allowed` has `srid` or
    /// `rounding.allowed` is true. Change the column as the report says, restart the task and run `levada resync`.
    pub(crate) LOST_SRID = "lost_srid", WrongData, AtVerification
        => AcceptedWith("losses.allowed") | AcceptedWith("rounding.allowed");

    /// A query source's table was recreated, truncated or restored, so rows with an id or a timestamp that counts as
    /// read may have been missed. Reset the offsets to read the table again. To accept the loss, remove `missed_up_to`
    /// from its offset.
    pub(crate) MISSED_ROWS = "missed_rows", MissingData, WithCondition;

    /// The `query` of a source in an incremental mode has a `LIMIT`, which applies before the new rows are selected. Once
    /// the query returns that many rows, no others are read, and the report is a problem. Such a query is rejected,
    /// unless it sorts in descending order or `losses.allowed` has `query_limit`. Remove the clause. If the query was not
    /// sorted by the columns of the mode in ascending order, also reset the offsets.
    pub(crate) QUERY_LIMITED = "query_limited", MissingData, WithCondition => Rejected | AcceptedWith("losses.allowed");

    /// Two topics get the same table name, so their rows overwrite each other if their keys are equal. The second topic's
    /// records are rejected, unless `losses.allowed` has `shared_table` or the key names the topic. A constant name is
    /// checked only for CDC topics. Add `${source.schema}` or `${source.db}` to the table's name, unless the keys are distinct.
    pub(crate) SHARED_TABLE = "shared_table", WrongData, WithCondition => AcceptedWith("losses.allowed");

    /// With `schemaless.schema.infer`, a text column receives numbers, booleans or objects, and stores them as text.
    /// Make it a JSON column, which ends the report with the next record. Or set `preset=json`, which keeps later values
    /// in second columns of the same table, and dismiss the report. The earlier values stay text.
    pub(crate) STORED_AS_TEXT = "stored_as_text", WrongData, AtDismissal => AcceptedWith("schemaless.schema.infer");

    /// A large mirrored table is being altered, refilled or emptied on a connection of its own. Its records wait, while
    /// the other tables continue. No command is needed.
    pub(crate) TABLE_REBUILDING = "table_rebuilding", None, WithCondition;

    /// One write to a mirrored table has exceeded `mirror.table.timeout.ms`, so that table falls behind. Check its
    /// triggers and indexes in the target, or raise the key if such writes are normal.
    pub(crate) TABLE_SLOW = "table_slow", None, WithCondition;

    /// A numeric column receives dates or times, and stores them as counts without their unit. Give it a date or time
    /// type, unless its readers expect that unit.
    pub(crate) TIME_AS_COUNT = "time_as_count", None, WithCondition;

    /// The target lacks a column's type or collation, so the copy has another one, which may behave differently. The
    /// report names the columns, and any extension that would keep the type. `mirror.column.types` chooses a column's
    /// type.
    pub TYPE_LOST = "type_lost", None, WithCondition;

    /// With `other.types.mapping=skip`, a query source leaves out the columns that the report names, such as arrays and
    /// intervals. Once its consumers are ready for them, remove the key, and reset the offsets to send their values for
    /// the earlier rows too.
    pub UNMAPPED_COLUMNS = "unmapped_columns", None, WithCondition, notable;
}
