//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "Converters";
    includes = [];

    /// A generated Protobuf schema gives a field another number than the subject's previous version, so consumers that
    /// were compiled for that version misread it. Register a schema that keeps the numbers, and set
    /// `auto.register.schemas=false` and `use.latest.version=true`.
    pub(crate) RENUMBERED_FIELD = "renumbered_field", WrongData, WithCondition;

    /// A `float` or `double` of a registered schema has rounded a number. Register a wider type, or an integer type.
    pub(crate) ROUNDED_NUMBER = "rounded_number", WrongData, AtVerification;

    /// A sink has read a Protobuf `uint64` of 2^63 or more as a negative number. Add 2^64 to those values in the
    /// target, or produce the field as a string. A dismissal also covers the later values of that field.
    pub(crate) UNSIGNED_OVERFLOW = "unsigned_overflow", WrongData, AtVerification;
}
