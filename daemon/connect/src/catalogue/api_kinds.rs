//! The rules of the kinds that `DiagnosticKind` names for all connectors. They are here so that editing a paragraph
//! does not rebuild every connector.

levada_connector_api::declare_kinds! {
    title = "Any connector";

    /// A problem whose reporter has named no kind, as in most plugins. The message says what is wrong and what to do.
    DiagnosticKind::OTHER, WithCondition;

    /// A server lacks a setting or a permission that the connector needs, and no value of a key helps. Have its
    /// administrator run the SQL in the report.
    DiagnosticKind::SERVER_SETUP, WithCondition;

    /// A server requires a password, or has rejected the credentials, so new connections fail. Correct the credentials
    /// in the configuration or in its secret provider.
    DiagnosticKind::AUTHENTICATION, WithCondition;

    /// Changes are known to be missing from a topic or a target. For example, retention has deleted records before a
    /// sink read them, a source has lost its replication slot, or an Iceberg table was created after its first records
    /// were read. Write the rows again with `levada verify --repair` or `levada resync`, as the report says.
    DiagnosticKind::GAP, AtRefill;

    /// The files of a sink with `preset=changes` may lack rows of a table, because the sink has left out some of its
    /// changes, because the topic or the folder was replaced, or because a column [cannot keep its
    /// name](change-files.md#renamed-columns). The worker usually [has the table read
    /// again](table-changes.md#repairs-of-change-logs). Otherwise, run the `levada resync` command in the report.
    DiagnosticKind::INCOMPLETE_FILES, AtRefill;

    /// A connector cannot read or write one table. That table falls behind, while the others continue. The report
    /// quotes the error, and has the command that resumes the table or skips a stray record.
    DiagnosticKind::TABLE_STOPPED, WithCondition;

    /// A source holds a table back, for example because it has taken the name of a dropped one, and its rows would
    /// replace those of the copies. If the copies should get the source's current rows, run the `levada resync` command
    /// in the report.
    DiagnosticKind::TABLE_HELD, WithCondition;

    /// A selected table is not captured, or only some of its changes are. For example, it is unlogged, the publication
    /// lacks it, or the user may not read it. Apply the fix that the report names, or exclude the table.
    DiagnosticKind::TABLE_NOT_CAPTURED, WithCondition;

    /// A pattern that selects tables matches none, so the tables that it means are not captured. A pattern must match a
    /// whole qualified name. Correct it, unless the table will be created later.
    DiagnosticKind::UNMATCHED_PATTERN, WithCondition;

    /// A captured column is nullable and has a default. This is harmless while the pipeline keeps nulls. If it does
    /// not, the worker reports [`null_becomes_default`](#null_becomes_default) instead.
    DiagnosticKind::NULLABLE_DEFAULT, WithCondition;

    /// A captured column is nullable and has a default, and `replace.null.with.default=true` or
    /// `ignore.default.for.nullables=false` replaces its nulls with that default. Or Protobuf turns every null into 0 or
    /// an empty string, because of `optional.for.nullables=false` or `auto.register.schemas=false`. Set the keys that the
    /// report names. Rows that were already written keep their values.
    DiagnosticKind::NULL_BECOMES_DEFAULT, WithCondition => AcceptedWith("replace.null.with.default")
        | AcceptedWith("ignore.default.for.nullables") | AcceptedWith("optional.for.nullables")
        | AcceptedWith("auto.register.schemas");

    /// A mask or an exclusion [matches nothing](../guides/masking.md#rules-that-match-nothing), so the data that it means
    /// may reach the topics in clear. Correct or remove the rule, or add its pattern to `masking.future.list`. Records that
    /// were already written keep their values.
    DiagnosticKind::INEFFECTIVE_MASK, WithCondition;

    /// PostgreSQL [rejects the application's updates and
    /// deletes](source-footprint.md#writes-that-a-publication-makes-fail) in a table, or will do so, because a
    /// publication has the table and its replica identity is missing or unsuitable. Run the SQL in the report, or
    /// remove the table from the publication.
    DiagnosticKind::WRITES_BLOCKED, WithCondition;

    /// Something on a server seems unused: an inactive replication slot, which retains WAL, or tables in the
    /// publication that the connector does not capture. Remove it if nothing will use it again. The report has no SQL
    /// if another connector needs the object.
    DiagnosticKind::IDLE_OBJECT, WithCondition;
}
