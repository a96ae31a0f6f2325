//! The kinds of report that this crate raises. Each doc comment is a paragraph of `docs/reference/findings.md`.

levada_connector_api::declare_kinds! {
    title = "Converters";
    includes = [];

    /// A generated Protobuf schema gives a field another number than the subject's previous version. Consumers that use
    /// the registry read it correctly, but those that were compiled for that version misread it. Register a schema that
    /// keeps the numbers, and set `auto.register.schemas=false` and `use.latest.version=true`.
    pub(crate) RENUMBERED_FIELD = "renumbered_field", WrongData, WithCondition
        => CannotKnow("whether a consumer ignores the registry");

    /// A `float` or `double` of the schema that `use.latest.version` or `use.schema.id` selects has rounded a number.
    /// Register a wider type, or an integer type.
    pub(crate) ROUNDED_NUMBER = "rounded_number", WrongData, AtVerification
        => AcceptedWith("use.latest.version") | AcceptedWith("use.schema.id");

    /// A sink has read a Protobuf `uint64` of 2^63 or more as a negative number. Without the converter's key
    /// `uint64.overflow.allowed=true`, it rejects such a record. Add 2^64 to those values in the target, or produce the
    /// field as a string. A dismissal also covers the later values of that field.
    pub(crate) UNSIGNED_OVERFLOW = "unsigned_overflow", WrongData, AtVerification
        => AcceptedWith("uint64.overflow.allowed");
}
