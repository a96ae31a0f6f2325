//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "The worker";
    includes = [levada_table_sync::kinds::TABLE, levada_converters::kinds::TABLE];

    /// A stream application has missed rows or columns of a topic, or could not count them once and in order, so its
    /// results can be wrong. The worker has missing rows sent again if all consumers allow it. Otherwise run the
    /// `levada resync` or the reset in the report. Nothing restores the lost events of a stream.
    pub APPLICATION_INCOMPLETE = "application_incomplete", WrongData, AtDismissal => Repaired | AwaitsCommand;

    /// A stream application is minutes behind its input, or has waited that long for its source to finish reading a
    /// table. Its results are late. Check the source's health and the application's log.
    pub APPLICATION_LATE = "application_late", None, WithCondition, notable;

    /// A stream application has no running instance while records wait for it, so its results are out of date. Start
    /// it, or delete its consumer group if it is no longer needed.
    pub APPLICATION_STOPPED = "application_stopped", MissingData, WithCondition;

    /// The sink's converter fails on the source's records, or reads other values than were written. Only the latter is
    /// [rejected](#pipeline-checks). A failure stops the table or the task, and is a problem for a file sink with
    /// `preset=changes`. Give the sink the converter keys that the report names.
    pub CONVERTER_MISMATCH = "converter_mismatch", WrongData, WithCondition => Rejected | TableStops;

    /// The node's disk is full, and a source's largest topic keeps its records, because trimming is off or a consumer
    /// has yet to commit them. No more records can be written. Apply the remedy in the report, let that consumer catch
    /// up, or add space.
    pub DISK_FULL = "disk_full", MissingData, WithCondition;

    /// The source has `preset=table`, and updates and deletes its rows. The sink has `preset=json`, which only appends,
    /// so its target keeps outdated rows. This is a problem. Replace the sink with one that has `preset=table` and a new
    /// table or directory.
    pub DELETIONS_IGNORED = "deletions_ignored", WrongData, WithCondition => Rejected;

    /// The connector was created by an earlier release, and [keeps one of its
    /// defaults](../guides/upgrading.md#former-defaults), because the new one could stop its pipeline. The note says what
    /// it leaves out. Remove the key with the command in the note, or dismiss it.
    pub FORMER_DEFAULT = "former_default", None, WithCondition;

    /// A key such as `value.converter.schemas.enable` has no effect, because the connector does not set
    /// `value.converter`. The worker's converter then keeps its own settings, which is rejected if values would
    /// be wrong. Set the converter's class too.
    pub IGNORED_CONVERTER_KEY = "ignored_converter_key", WrongData, WithCondition => Rejected;

    /// The sink writes a source's records into the folder or the file that this source reads, so they are imported
    /// again without end. This is a problem. Give the sink a place outside the source's folder, and remove the repeated
    /// records from the target.
    pub IMPORTED_OUTPUT = "imported_output", WrongData, WithCondition => Rejected;

    /// The sink has `preset=changes`, and its source skips operations, reloads no tables, or sends TOAST placeholders,
    /// so the target can keep removed rows or get placeholders. This is a problem, unless the source has the preset and
    /// overrides it, as with `skipped.operations`. Set the keys that the report names. A note about the earlier changes
    /// then remains until it is dismissed or verified.
    pub INCOMPLETE_CHANGES = "incomplete_changes", WrongData, WithCondition
        => Rejected | AcceptedWith("skipped.operations");

    /// After a gap, a change log has the table's current rows again, or was found equal. The changes in the gap are
    /// still missing from its history, and nothing can restore them. Dismiss the note once the readers of that
    /// history know.
    pub(crate) LOST_HISTORY = "lost_history", MissingData, AtDismissal;

    /// The sink was added after retention had deleted results of a stream application, so its target lacks the rows
    /// that have not changed since. Reset the application, which then writes all rows again.
    pub MISSING_RESULTS = "missing_results", MissingData, AtDismissal;

    /// A stored configuration has an unknown key that resembles one that masks or excludes data. The tables that it names
    /// are stopped, or else the connector's tasks. Rename or remove the key; the report has a command if the intent is
    /// clear. Records that were already written keep their values.
    pub MISSPELLED_RULE = "misspelled_rule", ExposedData, WithCondition;

    /// The sink has `preset=changes`, and you have changed its own or its source's `transforms` or type handling. Earlier
    /// rows keep their columns, types and values. To write all rows in the new form, run `levada resync --all`.
    pub MIXED_FORMATS = "mixed_formats", WrongData, AtRefill => AwaitsCommand;

    /// No timer closes the sink's files, so the last records of a quiet topic wait until more arrive. Set the interval
    /// that the report names.
    pub NO_TIMER = "no_rotation_timer", MissingData, WithCondition;

    /// The last verification could not compare some tables, or was inconclusive for them, so it says nothing about
    /// their copies. `levada verify` prints the reason.
    pub NOT_VERIFIED = "not_verified", None, WithCondition;

    /// An import was created under the name of a deleted one, and continues at its offsets. It does not read the files
    /// again that the deleted import has read. Dismiss the note if that is intended. Otherwise reset its offsets.
    pub OLD_OFFSETS = "old_offsets", MissingData, WithCondition;

    /// A new sink [starts after the records](../guides/masking.md#add-a-target-after-a-rule) from before a mask or an
    /// exclusion, so its target lacks their history. While the source has yet to apply the rule, the sink waits in those
    /// topics. Resume that source if it is paused.
    pub(crate) OLD_VALUES_AHEAD = "old_values_ahead", None, WithCondition;

    /// A sink has begun with records from before a mask or an exclusion, so its target may have the hidden values in
    /// clear. Replace the sink and erase its target, or dismiss the report if the target may have them.
    pub OLD_VALUES_READ = "old_values_read", ExposedData, AtDismissal;

    /// A sink holds records beyond [the default retention](../guides/configuration.md#keep-records-longer), which are
    /// lost if the disk becomes 80 % full. Where retention does not wait, the sink's next record has used half of it. A
    /// paused or stopped sink gets this note too. Let the sink write, or raise the topic's `retention.ms` or
    /// `retention.bytes`.
    pub RECORDS_EXPIRING = "records_expiring", MissingData, WithCondition;

    /// Retention has deleted records while their sink was not running: you have set it, the disk was 80 % full, or the
    /// topic is on an external cluster. Resume the sink, which then reports a `gap`.
    /// With `preset=changes` or `preset=mirror`, the worker restores the current rows if automatic repairs are on.
    pub UNREAD_RECORDS_DELETED = "unread_records_deleted", MissingData, WithCondition;

    /// A source writes records whose timestamps are already older than the topic's `retention.ms`, so the broker can
    /// delete them within minutes. Correct the timestamps, raise the retention, or set the topic's
    /// `message.timestamp.type=LogAppendTime`.
    pub(crate) EXPIRED_RECORDS = "records_older_than_retention", MissingData, WithCondition;

    /// After a restore, a CDC source [sends changes again](../guides/checkpoints.md#changes-that-are-sent-again) that this
    /// sink may have appended before. Current rows stay right. Before you count or sum changes, remove the rows that differ
    /// only in `__offset`, and then dismiss the note.
    pub REPEATED_CHANGES = "repeated_changes", WrongData, AtDismissal
        => CannotKnow("which changes a target has, whose rows carry no log position");

    /// The worker has restarted a failed task, which may fail again. The connector is STARTING until the task has
    /// delivered a record, or has run for nine seconds. Fix the error in the report if it persists.
    pub RESTARTED = "restarted", None, WithCondition, notable;

    /// A server or a store has rejected a connector that has a preset and has worked before. The worker
    /// [restarts it](../guides/configuration.md#recover-from-a-rejection) until it is admitted again. If the rejection is not
    /// meant to end, correct the permission that the failure names.
    pub RETRYING_REJECTION = "retrying_rejection", None, WithCondition;

    /// The replication slot of a source that does not stream cannot be checked, so it can grow or be lost unnoticed.
    /// Correct the cause in the report. A rejected password is tried again only once the connector is changed or resumed.
    pub SLOT_UNWATCHED = "slot_unwatched", None, WithCondition, notable;

    /// Two sinks with `preset=changes` write one topic to [the same folder](../guides/file-targets.md) or Iceberg
    /// table, where their changes would collide. This is a problem for both. Give one of them another directory, prefix
    /// or warehouse, or delete it. An Iceberg sink also reports this if its warehouse is in the folder of a table's files.
    pub SHARED_FOLDER = "shared_folder", WrongData, WithCondition => Rejected;

    /// A task has accepted a signal and has not stored it, or the signal topic was replaced and its first signals are
    /// skipped. The requested snapshot may then never run. Resend the signal.
    pub SIGNAL_LOST = "signal_lost", None, AtDismissal, notable;

    /// A sink with `preset=changes` or `preset=mirror` has skipped records of a table, or sent them to its dead letter
    /// queue, so that table is not complete. Fix the cause of the error, and run `levada verify SINK --repair`. An equal
    /// verification ends the report.
    pub ROWS_SKIPPED = "rows_skipped", MissingData, AtVerification;

    /// Records have failed and were skipped, as `errors.tolerance=all` requests. The report has their number and the
    /// last error. To keep a sink's failed records, set `errors.deadletterqueue.topic.name`.
    pub SKIPPED_RECORDS = "skipped_records", None, WithCondition;

    /// The last verification has found a damaged file, or a missing one of an Iceberg table, so queries fail.
    /// [Make it readable](../guides/verify.md#an-unreadable-table), and verify it again.
    pub TARGET_UNREADABLE = "target_unreadable", MissingData, WithCondition;

    /// The last verification has found that a target differs from its source. Where
    /// [moved files](../guides/verify.md#verify-files) explain that, it is only a note. Unless the worker
    /// [repairs the rows](table-changes.md), run `levada verify --repair`. An equal verification ends the report, and so does a change log's resynchronization.
    pub TARGET_DIFFERS = "target_differs", WrongData, WithCondition => Repaired | AwaitsCommand;

    /// The source sends a tombstone after each delete, and the sink accepts none, so the first deleted row will fail
    /// it. The command in the report makes the sink accept or drop tombstones.
    pub TOMBSTONES_FAIL = "tombstones_fail_sink", MissingData, WithCondition;

    /// Another source was the first to write a table's topic, or transforms route another table of this source there,
    /// and a preset could replace that one's rows. So this table is not sent, while the source's other tables are. Remove
    /// one of the tables, or give it its own topic. Once its topic is free, it is read whole, and replaces the earlier rows.
    pub(crate) TOPIC_TAKEN = "topic_taken", MissingData, WithCondition;

    /// The sink erases deleted rows from its histories, but other sinks, its topics, tiered storage or checkpoints keep
    /// them for longer. The report names those. Shorten their retention, or dismiss it.
    pub UNERASED_COPIES = "unerased_copies", None, WithCondition, notable;

    /// A column was renamed in the source, and a database sink selects only its former name. The target's column keeps
    /// outdated values, and is not verified. This is a problem. Use the new name in the target and in `field.include.list` or
    /// `fields.whitelist`, run `levada verify --repair`, and dismiss the report.
    pub UNFILLED_COLUMN = "unfilled_column", WrongData, AtDismissal => AcceptedWith("field.include.list");

    /// A sink keeps the tables of a source with `preset=mirror` by key, but lacks the preset. It follows no migration,
    /// and the source reports none, so its tables can become out of date unnoticed. Set `preset=mirror` on the sink
    /// too.
    pub UNFOLLOWED_MIRROR = "unfollowed_mirror", WrongData, WithCondition => Rejected;

    /// Neither the worker, the connector nor its converters read a key of the configuration, so it has no effect.
    /// Correct its spelling, or remove it.
    pub UNKNOWN_KEY = "unknown_key", None, WithCondition;

    /// A sink's topic does not exist or its `topics.regex` matches none, and no connector writes such a topic. The sink
    /// waits. Correct the name, unless another producer will create the topic.
    pub UNWRITTEN_TOPIC = "unwritten_topic", MissingData, WithCondition;
}
