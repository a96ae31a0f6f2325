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
    /// Maximum in-flight requests per task. Records with the same key, and keyless records of the same partition,
    /// always arrive in order. With 1, all records arrive in order.
    #[config(key = "max.in.flight", default = "1", min = 1, max = 1000, group = "Levada")]
    pub max_in_flight: i32,
    /// Whether to send an `Idempotency-Key` header with POST and PATCH requests. It is built from the topic, partition
    /// and offset of the records, and stays the same when a request is retried.
    #[config(key = "idempotency.key", default = "true", importance = "low", group = "Levada")]
    pub idempotency_key: bool,
    /// Follow redirects that keep the method (307 and 308), on the same host.
    #[config(key = "redirect.follow", default = "false", importance = "low", group = "Levada")]
    pub redirect_follow: bool,
    /// Compression of request bodies: `none` or `gzip`.
    #[config(key = "request.compression", default = "none", importance = "low", group = "Levada")]
    pub compression: Compression,
    /// Delay before records are sent again after a request has exhausted its retries because the server is unavailable.
    /// If set, the records are retried indefinitely. If unset, the task fails, and the worker's restart policy restarts
    /// it.
    #[config(key = "kafka.retry.backoff.ms", max = 86400000, importance = "low", group = "Levada")]
    pub redeliver: Option<Duration>,
}
