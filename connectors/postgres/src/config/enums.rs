//! The values of enumerated keys.

use levada_connector_api::ConfigEnum;

/// `snapshot.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum SnapshotMode {
    #[config(name = "initial")]
    Initial,
    #[config(name = "initial_only")]
    InitialOnly,
    #[config(name = "no_data")]
    NoData,
    #[config(name = "never")]
    Never,
    #[config(name = "always")]
    Always,
    #[config(name = "when_needed")]
    WhenNeeded,
    #[config(name = "configuration_based")]
    ConfigurationBased,
    #[config(name = "custom")]
    Custom,
}

/// `publication.autocreate.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum PublicationMode {
    #[config(name = "all_tables")]
    AllTables,
    #[config(name = "disabled")]
    Disabled,
    #[config(name = "filtered")]
    Filtered,
    #[config(name = "no_tables")]
    NoTables,
}

/// `guardrail.collections.limit.action`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum GuardrailAction {
    /// Log a warning.
    #[config(name = "warn")]
    Warn,
    /// Fail the task.
    #[config(name = "fail")]
    Fail,
}

/// `slot.retained.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum RetainedPolicy {
    /// Report it.
    #[config(name = "alert")]
    Alert,
    /// Report it and stop the task. The slot is kept.
    #[config(name = "pause")]
    Pause,
    /// Stop the task and drop the slot.
    #[config(name = "drop")]
    Drop,
}

/// `schema.change.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum SchemaPolicy {
    /// Continue with the new schema.
    #[config(name = "evolve")]
    Evolve,
    /// Stop emitting records.
    #[config(name = "pause")]
    Pause,
    /// Fail the task.
    #[config(name = "fail")]
    Fail,
}

impl SchemaPolicy {
    /// Its name in the configuration.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Evolve => "evolve",
            Self::Pause => "pause",
            Self::Fail => "fail",
        }
    }
}

/// `lsn.flush.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum FlushMode {
    #[config(name = "connector")]
    Connector,
    #[config(name = "manual")]
    Manual,
    #[config(name = "connector_and_driver")]
    ConnectorAndDriver,
}

/// `offset.mismatch.strategy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum MismatchStrategy {
    #[config(name = "no_validation")]
    NoValidation,
    #[config(name = "trust_offset")]
    TrustOffset,
    #[config(name = "trust_slot")]
    TrustSlot,
    #[config(name = "trust_greater_lsn")]
    TrustGreaterLsn,
}

/// `decimal.handling.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum DecimalMode {
    Precise,
    Double,
    String,
}

/// `time.precision.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum TimeMode {
    #[config(name = "adaptive")]
    Adaptive,
    #[config(name = "adaptive_time_microseconds")]
    AdaptiveTimeMicroseconds,
    #[config(name = "connect")]
    Connect,
    #[config(name = "isostring")]
    IsoString,
    #[config(name = "microseconds")]
    Microseconds,
    #[config(name = "nanoseconds")]
    Nanoseconds,
    #[config(name = "structured")]
    Structured,
}

/// `binary.handling.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum BinaryMode {
    Bytes,
    Base64,
    Base64UrlSafe,
    Hex,
}

/// `hstore.handling.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum HstoreMode {
    Json,
    Map,
}

/// `interval.handling.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum IntervalMode {
    Numeric,
    String,
}

/// `schema.name.adjustment.mode` and `field.name.adjustment.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum NameAdjustment {
    #[config(name = "none")]
    None,
    #[config(name = "avro")]
    Avro,
    #[config(name = "avro_unicode")]
    AvroUnicode,
}

/// `event.processing.failure.handling.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum FailureMode {
    Fail,
    Warn,
    Skip,
    Ignore,
}

/// `snapshot.locking.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum LockingMode {
    None,
    Shared,
    Custom,
}

/// `snapshot.isolation.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum IsolationMode {
    #[config(name = "serializable")]
    Serializable,
    #[config(name = "repeatable_read")]
    RepeatableRead,
    #[config(name = "read_committed")]
    ReadCommitted,
    #[config(name = "read_uncommitted")]
    ReadUncommitted,
}
