//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "Plain JSON in sinks";
    includes = [];

    /// Some fields exceed the limit on columns, or have names that no column can have. They are [kept together as
    /// JSON](../guides/plain-json.md#fields-without-a-column) in one column, from which queries must read them. In a
    /// database, the report also ends with the first record after you drop that column.
    pub(crate) EXTRA_COLUMN = "extra_column", MissingData, AtDismissal;

    /// Records have properties that `schemaless.schema.file` does not declare, so these are not written. Add them to
    /// the file if you need them.
    pub(crate) OMITTED_PROPERTY = "omitted_property", MissingData, AtDismissal;

    /// A field has values of [conflicting types](../guides/plain-json.md#conflicting-types). Those that do not fit its
    /// first column are kept in a second one, so a query of the first alone misses them. Read both columns.
    /// `widen.integers=true` keeps the fractions of further fields in their first columns. In a database, the report
    /// also ends with the first record after you drop the second columns.
    pub SECOND_COLUMN = "second_column", MissingData, AtDismissal;
}
