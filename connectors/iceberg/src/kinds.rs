//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "Iceberg";
    includes = [levada_connector_file_sink::kinds::TABLE];

    /// A table has no column for a field that has values, and `iceberg.tables.evolve-schema-enabled=false` leaves these
    /// out. Add the column, or set that key to `true`, and write the rows again. Without the key, the table waits for the column.
    pub(crate) FIELD_NOT_WRITTEN = "field_not_written", MissingData, AtVerification
        => TableStops | AcceptedWith("iceberg.tables.evolve-schema-enabled");

    /// Compaction has found that a data file of a table is gone, so queries fail. Put the file back, or run
    /// `levada resync` for a history. The sink checks again after its next commit.
    pub(crate) DATA_FILE_MISSING = "data_file_missing", MissingData, WithCondition;

    /// At a truncation, a history has stopped referring to data files that were gone. It is readable again and gives
    /// the current rows, but lacks the changes in those files. Exempt the warehouse from lifecycle rules. A history that was
    /// deleted has this report if its topic could not give it all earlier changes back.
    pub(crate) HISTORY_FILES_LOST = "history_files_lost", MissingData, AtDismissal;

    /// A table cannot get the name of its source table, for example because another table still has it. Its rows are
    /// written under the name in the report, and the sink keeps trying to rename it. Free the name if it stays taken.
    pub(crate) NAME_TAKEN = "name_taken", None, WithCondition;

    /// The source has dropped a column by which a current table is or was partitioned. The column stays,
    /// because Iceberg's Java library could not load the table without it. Only a new table is rid of it.
    pub(crate) PARTITION_COLUMN_KEPT = "partition_column_kept", None, WithCondition, notable;

    /// A column has a name that some engines reject: one that Iceberg reserves, or one with capitals on S3 Tables.
    /// Rename it in the source or with a transform. A table that keeps its former columns must also be created again.
    pub(crate) COLUMN_NAME_UNSUPPORTED = "column_name_unsupported", None, WithCondition, notable;

    /// A table property asks for `copy-on-write`, but the sink writes position deletes. If a reader does not support
    /// them, use format version 3. Otherwise remove the property.
    pub(crate) COPY_ON_WRITE_IGNORED = "copy_on_write_ignored", None, WithCondition, notable;

    /// The sink cannot erase deleted values within `iceberg.maintenance.erase-within-ms`, so time travel and the
    /// files still have them. Correct the cause in the report.
    pub(crate) ERASURE_OVERDUE = "erasure_overdue", ExposedData, WithCondition;

    /// A history keeps deleted rows despite `iceberg.maintenance.erase-rows=deleted`, because it has no key, its key is
    /// not known yet, or some changes have a former key. Give the source table a key and run `levada resync`. Remove the
    /// changes that the report names with an engine such as Spark.
    pub(crate) ROWS_NOT_ERASED = "rows_not_erased", ExposedData, WithCondition;

    /// The source table of a current table was dropped or excluded, or has moved to another topic. No delete
    /// reaches its rows, so they stay despite `iceberg.maintenance.erase-within-ms`. Drop the table with its files, and dismiss the report. It also
    /// ends if the source table returns.
    pub(crate) OLD_TABLE_KEPT = "old_table_kept", ExposedData, AtDismissal;

    /// The sink cannot create the table of an empty source table, or give it the present columns, so a query of it can
    /// fail. Correct the cause in the report before the table gets rows.
    pub(crate) EMPTY_TABLE_MISSING = "empty_table_missing", None, WithCondition, notable;

    /// One topic feeds more tables than the sink can track in its offsets, so it may not notice when one of them is
    /// restored from a backup. Rewind the sink's offsets after such a restore.
    pub(crate) UNTRACKED_TABLES = "untracked_tables", MissingData, WithCondition;
}
