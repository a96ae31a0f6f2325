//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "CDC sources";
    includes = [];

    /// The server of a source with `preset=changes` no longer continues at its position, as after a lost slot or a purged
    /// binlog, so the source [waits](cdc.md#recover-from-missing-changes). The worker resumes it
    /// if every consumer allows repairs, unless the server is older or has diverged. Otherwise run `levada resync --all`.
    pub(crate) AWAITING_RESUMPTION = "awaiting_resumption", None, WithCondition;

    /// A column is [left out](../guides/masking.md#columns-and-tables-that-are-left-out), because it may be a masked or excluded
    /// column under a new name. Put the present names in the rules, or add the column to `masking.exempt.list`. Then
    /// run `levada resync` to send what was left out.
    pub(crate) COLUMN_WITHHELD = "column_withheld", MissingData, WithCondition;

    /// A column is left out, because it is computed from a masked or excluded one. Mask or exclude it too, or add it to
    /// `masking.exempt.list` and run `levada resync`.
    pub(crate) COMPUTED_COLUMN_WITHHELD = "computed_column_withheld", MissingData, WithCondition;

    /// A captured table may have the rows of an excluded one. [Upgrade](../guides/upgrading.md) the worker that reports
    /// this, which then [leaves the table out](../guides/masking.md#columns-and-tables-that-are-left-out).
    pub(crate) EXCLUDED_ROWS_CAPTURED = "excluded_rows_captured", ExposedData, WithCondition => TableStops;

    /// A renamed column keeps the mask or exclusion of its former name, although the configuration does not show that.
    /// Add its present name to the rule.
    pub(crate) RULE_FOLLOWS_RENAME = "rule_follows_rename", None, WithCondition;

    /// The source has ignored a signal or a part of it, so what was requested does not happen. No data is harmed.
    /// Correct the signal as the report says, and resend it.
    pub(crate) SIGNAL_IGNORED = "signal_ignored", None, WithCondition, notable;
}
