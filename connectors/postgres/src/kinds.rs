//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "PostgreSQL";
    includes = [levada_connector_debezium::kinds::TABLE, levada_connector_jdbc::kinds::TABLE];

    /// A standby has an unused replication slot with the connector's name, as after a switchover. It retains WAL there,
    /// can hold back the primary's vacuum, and stops the synchronization of slots. Drop it with the SQL in the report.
    pub(crate) ABANDONED_SLOT = "abandoned_slot", DatabaseHarm, WithCondition;

    /// The source's publication was dropped, and `pg_restore` or `psql` may be [restoring the
    /// database](source-footprint.md#restore-a-dump-over-the-database). The source sends nothing until the restore has
    /// ended, or for at most an hour. It then continues by itself.
    pub(crate) AWAITING_RESTORE = "awaiting_restore", None, WithCondition;

    /// The [event trigger](source-footprint.md#functions-and-event-trigger) was disabled or dropped, so the updates of a
    /// table that loses its key will fail. Run the script of `levada prepare --event-trigger` again.
    pub(crate) EVENT_TRIGGER_DISABLED = "event_trigger_disabled", DatabaseHarm, WithCondition;

    /// A table's replica identity lacks a column of `message.key.columns`, so a delete gets a wrong key, and a change
    /// of the key leaves the old row. Set `REPLICA IDENTITY FULL`, or remove the table from that key.
    pub(crate) OUTSIDE_IDENTITY = "key_outside_replica_identity", WrongData, WithCondition
        => AcceptedWith("message.key.columns");

    /// A source or a sink has [wrong amounts](postgresql-limits.md#money), because the currency of `lc_monetary` does
    /// not have two decimal places, and it has another `money.fraction.digits` or `losses.allowed=money_scale`. A CDC source also cannot
    /// correct the amounts within a composite type. Do what the report says.
    pub(crate) MONEY_SCALE = "money_scale", WrongData, WithCondition
        => Rejected | AcceptedWith("money.fraction.digits") | AcceptedWith("losses.allowed");

    /// The source has sent tables of a managed service's own schemas, which can hold password hashes, tokens and keys. No
    /// include list names them, so they are stopped. Exclude them or name them, as the report says. If you did not want
    /// them, erase their topics and their copies.
    pub(crate) PROVIDER_SCHEMA = "provider_schema", ExposedData, WithCondition => TableStops;

    /// A table's copy has only the table's own rows, and the source's lists leave out tables that inherit from it. If you
    /// need their rows, select those tables too. Each gets its own copy.
    pub(crate) CHILDREN_EXCLUDED = "children_excluded", None, WithCondition;

    /// The publication's column list lacks columns of a mirrored table, so the copy does not get their values. Exclude
    /// them with `column.exclude.list`.
    pub(crate) COLUMN_LIST = "publication_column_list", MissingData, WithCondition;

    /// The publication has a row filter for a table, so the table's other rows are not captured. Dismiss the note
    /// if that is intended.
    pub(crate) ROW_FILTER = "publication_row_filter", MissingData, WithCondition;

    /// Row-level security may hide rows from the connector's role, so the source does not read the table. Give the role
    /// `BYPASSRLS`, or a policy with `USING (true)`. A read that has waited for that needs no command.
    pub(crate) ROW_SECURITY = "row_security", MissingData, WithCondition => TableStops;

    /// Several tables have the same topic, so their records are mixed. A new table [gets a topic of its
    /// own](cdc.md#colliding-names), but tables that already share one keep it. Rename or exclude all but one.
    pub(crate) SHARED_TOPIC = "shared_topic", WrongData, WithCondition => Repaired;

    /// The replication slot has advanced beyond the last checkpoint, because it reached [a bound that protects the
    /// database](../guides/checkpoints.md#postgresql-sources). A restore of that checkpoint would lose changes, and
    /// read the tables again. The report names the bound and its remedy.
    pub(crate) SLOT_BEYOND_CHECKPOINT = "slot_beyond_checkpoint", None, WithCondition, notable;

    /// The replication slot of a source that does not stream is gone, or the server has invalidated it. The changes since
    /// the source's position are lost. Resume the source, whose health then says how it continues, or delete it.
    pub(crate) SLOT_LOST = "slot_lost", MissingData, WithCondition;

    /// The replication slot of a source that does not stream has used half of `max_slot_wal_keep_size`, or retains more than
    /// `slot.retained.max.bytes` (1 GiB if that is not set). It can be lost, or fill the server's disk. Let the source run, or
    /// delete it and drop the slot.
    pub(crate) SLOT_GROWING = "slot_growing", DatabaseHarm, WithCondition;

    /// A standby synchronizes failover slots, and the slot of a source with `preset=changes` is not one. A switchover
    /// would lose it. Set `slot.failover=true`, or `false` to keep the slot as it is.
    pub(crate) UNSYNCHRONIZED_SLOT = "slot_not_synchronized", MissingData, WithCondition;

    /// The server is a standby whose replay is paused, or which is not connected to its primary, so no new change
    /// arrives. Resume the replay, or find the reason in the standby's log.
    pub(crate) NOT_FOLLOWING = "standby_not_following", None, WithCondition;

    /// The server is a standby without `hot_standby_feedback=on` or without a `primary_slot_name`. A vacuum on the
    /// primary can then invalidate the replication slot, and changes are lost. Apply the setting that the report names.
    pub(crate) SLOT_AT_RISK = "standby_slot_at_risk", MissingData, WithCondition;

    /// No standby reads a slot that `synchronized_standby_slots` names, so the server sends no change and retains its
    /// WAL. Start that standby, or remove its slot from the setting.
    pub(crate) STANDBY_SLOT_UNAVAILABLE = "standby_slot_unavailable", None, WithCondition;

    /// `synchronous_standby_names` matches the connector's stream, so the application's commits can wait for the
    /// connector, and succeed without any real standby. Name only the real standbys in that setting.
    pub(crate) SYNCHRONOUS_STANDBY = "synchronous_standby", DatabaseHarm, WithCondition;

    /// The publication omits inserts, updates, deletes or truncations, so these changes are missing. Publish them with
    /// the SQL in the report, or list them in `skipped.operations` if that is intended.
    pub(crate) OMITTED_OPERATIONS = "unpublished_operations", MissingData, WithCondition;
}
