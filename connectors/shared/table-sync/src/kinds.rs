//! The kinds of report that this crate and the reconciler raise. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "Mirrors and change logs";
    includes = [];

    /// [The catalog](iceberg-catalog.md#what-is-served) keeps all tables of a sink at an earlier moment, because the table in
    /// the report cannot show a later one yet. Queries get right but older rows. The report says who has to act, if anyone.
    pub CATALOG_HELD = "catalog_held", None, WithCondition, notable;

    /// A table cannot show the moment of the other tables, so [the catalog](iceberg-catalog.md#what-is-served) rejects its
    /// loads. The report says who has to act, if anyone. Meanwhile, the warehouse `SINK@stale` serves its last whole version.
    pub TABLE_NOT_SERVED = "table_not_served", None, WithCondition, notable;

    /// A copy may differ from its source although the sink has written all records: a resynchronization was incomplete, the table
    /// was created in the middle of its topic, or a table without a key already had rows. A complete resynchronization
    /// ends it. Unless the source repeats one that it has abandoned, run the `levada resync` command in the report.
    pub(crate) COPY_IN_DOUBT = "copy_in_doubt", WrongData, WithCondition => Repaired | AwaitsCommand;

    /// The target has gone back to a time before its cutover, as after a restore or a failover. It may lack rows and
    /// the values of its sequences. Restore a later state of it.
    pub(crate) CUTOVER_LOST = "cutover_lost", MissingData, WithCondition;

    /// A copy lacks some indexes of its source table. Its rows are right, but queries may be slower. The report gives
    /// the reason for each index; create those that you need in the target.
    pub INDEXES_OMITTED = "indexes_omitted", None, WithCondition;

    /// The source's tables are larger than the free space of the node's disk, so reading them may fill it. The command
    /// in the report lets the node delete the records that all consumers have committed.
    pub(crate) LARGER_THAN_DISK = "larger_than_disk", MissingData, WithCondition;

    /// Validation has found that a new sink with `preset=changes` would begin after its topics have lost their first
    /// records. The note says which tables [are read again](table-changes.md#a-sink-that-is-added-later), and what
    /// the other consumers get. Create the sink when the database and those consumers can take that.
    pub LATE_SINK = "late_sink", None, WithCondition;

    /// A change log needs a repair, and the worker does not start it by itself, for [the reason in the
    /// report](table-changes.md#when-a-change-log-needs-a-user). Remove that reason, or run `levada resync`.
    pub NEEDS_RESYNC = "needs_resync", None, WithCondition;

    /// Some copies [are not known to be current](../guides/monitoring.md#mirror-not-current) within
    /// `freshness.max.age.ms`. They are late, and nothing is lost. The report names the stage that they wait for, and
    /// the command that shows more.
    pub NOT_CURRENT = "not_current", None, WithCondition;

    /// The earlier files of a table may have another key, so a query of your own may not give its current rows. Give that
    /// query the new key, or use the views of `levada pipelines sql`. Then dismiss the report.
    pub QUERY_CHANGED = "query_changed", None, WithCondition, notable;

    /// A resynchronization would have removed more rows from a copy than [its limit](table-changes.md#the-limit-on-deletes)
    /// allows, so the copy keeps its old rows. It still gets later changes, unless they are of another table or key. Check
    /// that the source is the right database, and then run the `levada resync` command in the report, which has a sufficient limit.
    pub(crate) RESYNC_DISCARDED = "reload_discarded", WrongData, WithCondition => AwaitsCommand;

    /// [The audit](../guides/verify.md#the-audit) has found that files of some tables were moved or deleted after they were
    /// written. It no longer compares such a table, and never writes it again. If a loader moves the files, dismiss the
    /// note. Otherwise run `levada verify`, which names the remedy.
    pub FILES_MOVED = "files_moved", None, WithCondition;

    /// Rows of a table have changed without row events, and the worker is correcting its copies. No command is needed.
    pub RESYNCHRONIZING = "resynchronizing", None, WithCondition;

    /// A [cutover](../guides/cutover.md#after-the-cutover) has retired the sink, which writes nothing any more. Remove
    /// its mirror once the application has moved.
    pub(crate) RETIRED = "retired", None, WithCondition;

    /// An incremental snapshot has skipped a table, whose changes are still captured. Fix the cause that the report
    /// names, and request the snapshot again.
    pub(crate) SNAPSHOT_SKIPPED = "snapshot_skipped", None, WithCondition;

    /// A consumer group waits in a topic for a table that [writes another topic](table-changes.md#consumers-of-a-renamed-table), as after
    /// a rename. The report names the group and the topic to read. It ends when the group commits an offset there, or is deleted.
    /// It is only a note if the group's topic has the rows of another table; dismiss it if the group means that table.
    pub STARVED_CONSUMER = "starved_consumer", None, WithCondition, notable;

    /// Rows [changed without row events](table-changes.md#what-is-reported), as in a migration, so a copy or the files
    /// are out of date. It is only a note if no copy is known to be affected. Where the worker may not
    /// [repair it](table-changes.md#repairs-of-other-keyed-copies), it ends with `levada resync`, with that command's
    /// `--dismiss`, or with an equal verification.
    pub TABLE_CHANGED = "table_changed", WrongData, WithCondition => Repaired | AwaitsCommand;

    /// A table's [row filter](row-filters.md#a-changed-filter) has become narrower, and the worker may not remove the rejected
    /// rows from its consumers by itself. Run the command in the report. It ends together with `table_changed`.
    pub FILTERED_ROWS_KEPT = "filtered_rows_kept", ExposedData, WithCondition;

    /// The worker is [repairing a table](table-changes.md#repairs-of-change-logs) in a sink with `preset=changes`, whose
    /// target may be out of date until then. No command is needed: the report ends when the sink has the current rows.
    pub TABLE_INCOMPLETE = "table_incomplete", None, WithCondition;

    /// Something about a captured table limits its copies: it was dropped, its events omit a column, or its key is
    /// deferrable, for example. The copies keep what they have. To accept it, run `levada resync` with `--dismiss`.
    /// A change log is meant to keep what was dropped, so a drop is only an event unless a sink keeps the table by key.
    pub TABLE_NOTICE = "table_notice", None, WithCondition;

    /// A table was written to in the source after the cutover, and the target lacks these changes. Stop that writer.
    /// The report names the topic and the offset from which you can recover the changes.
    pub(crate) WRITE_AFTER_CUTOVER = "write_after_cutover", MissingData, WithCondition;
}
