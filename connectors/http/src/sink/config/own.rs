//! Keys that are specific to Levada, for both classes.

use levada_connector_api::{ConfigEnum, ConnectorConfig};
use std::time::Duration;

/// The compression of request bodies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(super) enum Compression {
    /// No compression.
    None,
    /// With `Content-Encoding: gzip`.
    Gzip,
}

/// Keys that are specific to Levada.
#[derive(Clone, Debug, ConnectorConfig)]
pub(super) struct OwnKeys {
    /// Maximum in-flight requests per task. Records of one key, or of one partition where they have no key, always
    /// arrive in order. With 1 all records do.
    #[config(key = "max.in.flight", default = "1", min = 1, max = 1000, group = "Levada")]
    pub max_in_flight: i32,
    /// Send the header `Idempotency-Key` with POST and PATCH: topic, partition and offset of the records, the same when a
    /// request is repeated.
    #[config(key = "idempotency.key", default = "true", importance = "low", group = "Levada")]
    pub idempotency_key: bool,
    /// Follow redirects that keep the method (307 and 308), on the same host.
    #[config(key = "redirect.follow", default = "false", importance = "low", group = "Levada")]
    pub redirect_follow: bool,
    /// Compression of request bodies: `none` or `gzip`.
    #[config(key = "request.compression", default = "none", importance = "low", group = "Levada")]
    pub compression: Compression,
    /// When a request's retries are exhausted because the server is unavailable, records wait this long and are retried
    /// indefinitely. Without it the task fails, and the worker's restart policy starts it again.
    #[config(key = "kafka.retry.backoff.ms", max = 86400000, importance = "low", group = "Levada")]
    pub redeliver: Option<Duration>,
}
