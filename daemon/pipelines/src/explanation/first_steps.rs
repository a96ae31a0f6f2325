//! What to do about a report that has no command. An alert shows little more, so each sentence stands alone.

/// The first step for each kind whose message may leave it open.
pub const FIRST_STEPS: &[(&str, &str)] = &[
    (
        "abandoned_slot",
        "Drop this replication slot if nothing will read it again. The database keeps WAL for it until then.",
    ),
    (
        "application_incomplete",
        "Let the source run, so that it can send the missing rows again, or reset the application.",
    ),
    ("application_late", "Check that the source runs, and read the application's log."),
    ("authentication", "Correct the credentials in the connector's configuration, or in its config provider."),
    ("column_name_unsupported", "Rename the column in the source, or with a transform."),
    (
        "column_withheld",
        "Put the column's present name in the rules that mask or exclude it, or add it to masking.exempt.list.",
    ),
    ("computed_column_withheld", "Mask or exclude the computed column too, or add it to masking.exempt.list."),
    (
        "copy_on_write_ignored",
        "Remove the table's copy-on-write property, or use format version 3 if a reader lacks position deletes.",
    ),
    ("cutover_lost", "Restore a later state of the target's database."),
    ("data_file_missing", "Put the missing file back, as from a backup or an earlier version in the bucket."),
    ("deletions_ignored", "Add a sink with preset=table for this source, and move the readers to its target."),
    ("empty_table_missing", "Correct what the error names before the table gets rows."),
    ("erasure_overdue", "Correct what keeps the sink from erasing. The values stay readable until then."),
    (
        "error_in_response",
        "Check at the server whether these requests have failed, and describe its responses with response.success.if.",
    ),
    ("event_trigger_disabled", "Have the database's administrator enable the event trigger again."),
    ("excluded_rows_captured", "Upgrade all workers, which then leave the table out."),
    (
        "field_not_written",
        "Add a column for this field to the Iceberg table, or set iceberg.tables.evolve-schema-enabled=true.",
    ),
    ("file_changed", "Check this file's rows in the target. Move complete files in by rename from now on."),
    ("file_partly_sent", "Deliver the missing rows in a new file. Move complete files in by rename from now on."),
    ("file_rejected", "Correct the file, and deliver it again."),
    ("file_repeated", "Check the target for duplicates of this file's rows, and set file.on.copy."),
    ("formula_without_value", "Open the workbook in a spreadsheet program, save it, and deliver it again."),
    ("history_files_lost", "Exempt the warehouse from lifecycle rules, and notify the readers of this history."),
    ("imported_output", "Pause this sink, and give it a place outside the source's folder."),
    ("incomplete_window", "Correct the key that the report names, and have the window read again."),
    (
        "ineffective_mask",
        "Correct the rule, so that it matches what it should hide. Records that were already written keep their values.",
    ),
    ("missed_lines", "Recover the lines from the rotated file. FileSource can follow rotated files with a pattern."),
    ("missed_records", "Compare the target with the API, and apply the setting that the report names."),
    ("missed_rows", "Compare the target with the table. Only a new read of the table delivers the missed rows."),
    ("old_values_read", "Restrict access to this sink's target until the hidden values are erased there."),
    ("payload_rejected", "Correct the cause of the rejection, and have the sender deliver the payload again."),
    ("records_expiring", "Let this sink write again, or raise the retention of its topic."),
    ("records_older_than_retention", "Correct the records' timestamps, or raise the retention of their topic."),
    ("renumbered_field", "Register a schema that keeps the fields' numbers, and let the converter use that one."),
    ("repeated_changes", "Before you count or sum changes, remove the rows that differ only in __offset."),
    ("repeated_records", "Have the readers of this target deduplicate its records."),
    ("replica_stopped", "Have the database's administrator start the replication of this server again."),
    ("rows_not_erased", "Give the source table a key, and resynchronize it."),
    ("rows_not_resent", "Copy the missing rows from an older target, or deliver their files again."),
    ("shared_topic", "Rename or exclude all but one of these tables."),
    ("signal_ignored", "Correct the signal, and send it again."),
    ("signal_lost", "Send the signal again."),
    (
        "signature_rejected",
        "If these requests are the sender's, correct webhook.secret or webhook.signature, and have them sent again.",
    ),
    (
        "slot_growing",
        "Let the source run again. The database keeps WAL for its slot until then, and its disk can fill.",
    ),
    ("slot_lost", "Resume the source. Its health then says how it continues without the replication slot."),
    (
        "slot_unwatched",
        "Let the node reach the source's database again, and watch that database's free space meanwhile.",
    ),
    (
        "synchronous_standby",
        "Have the database's administrator name only the real standbys in synchronous_standby_names.",
    ),
    ("table_not_captured", "Have the database's administrator make the table readable for the source, or exclude it."),
    ("target_replaced", "If a volume is not mounted, stop the sink, and move the new files to that volume."),
    ("target_unreadable", "Put the damaged or missing file back, and verify the table again."),
    ("topic_taken", "Give this table a topic of its own, or remove one of the two tables from its source."),
    ("unchecked_target", "Let the sink list its target, and read and write .levada-target in it."),
    ("unerased_copies", "Shorten the retention of these copies, or dismiss this if they may keep the rows."),
    (
        "unfilled_column",
        "Use the column's new name in the target and in the sink's list of fields, and repair the table.",
    ),
    ("unlogged_engine", "Exclude the table, or capture the tables that the application writes to."),
    (
        "unmatched_pattern",
        "Correct the pattern, which must match a whole qualified name, unless the table will be created later.",
    ),
    ("unread_pages", "Correct the key that the report names. Pages that were already passed need a new read."),
    ("unread_records_deleted", "Resume the sink, which then reports what it has missed."),
    ("unread_response", "Check these records at the receiver, and lower batch.max.size."),
    ("unwritten_topic", "Correct the sink's topics, unless another producer will create them."),
    (
        "write_after_cutover",
        "Stop the writer that still uses the source's database, and apply its changes to the target.",
    ),
];

pub(super) fn first_step(kind: &str) -> Option<&'static str> {
    FIRST_STEPS.iter().find(|(name, _)| *name == kind).map(|(_, step)| *step)
}
