//! The keys for formats and object names in Aiven's sinks.

use super::store::{Destination, ObjectSettings, Prefix, StoreSettings};
use levada_connector_api::ConnectorConfig;
use levada_connector_file_sink::sink::keys::{FileCompression, rules};
use levada_formats::Compression;
use std::time::Duration;

/// The delay before a failed object write is retried, without `kafka.retry.backoff.ms`.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// The format and naming of the objects.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct AivenFiles {
    /// Template for object names, including the extension. It may contain `{{topic}}`, `{{partition}}`,
    /// `{{start_offset}}`, `{{timestamp:unit=yyyy}}` and `{{key}}`. By default,
    /// `{{topic}}-{{partition}}-{{start_offset}}` followed by the extension of the compression type.
    #[config(key = "file.name.template", group = "File")]
    pub template: Option<String>,
    /// Has no effect, as in Aiven's sinks: put the prefix into `file.name.template`.
    #[config(key = "file.prefix.template", importance = "low", group = "File")]
    pub prefix_template: Option<String>,
    /// Maximum records per object; 0 for no limit.
    #[config(key = "file.max.records", default = "0", min = 0, group = "File")]
    pub records: i32,
    /// Time after its first record at which an object is written. It corresponds to the flush interval of Aiven's
    /// connector.
    #[config(key = "file.max.age.ms", default = "60000", min = 1, importance = "low", group = "File")]
    pub age_ms: i64,
    /// Time zone of `{{timestamp}}` in object names.
    #[config(key = "file.name.timestamp.timezone", default = "Z", check = rules::zone, importance = "low", group = "File")]
    pub zone: String,
    /// Source of `{{timestamp}}` in object names: `wallclock`, or `event` for the record timestamp.
    #[config(
        key = "file.name.timestamp.source",
        default = "wallclock",
        one_of("wallclock", "event", "WALLCLOCK", "EVENT"),
        importance = "low",
        group = "File"
    )]
    pub time_source: String,
    /// Format of the objects: `csv`, `json`, `jsonl`, `parquet` or `avro`.
    #[config(
        key = "format.output.type",
        default = "csv",
        one_of("csv", "json", "jsonl", "parquet", "avro"),
        group = "Format"
    )]
    pub format: String,
    /// Parts of a record that are written: `key`, `value`, `offset`, `timestamp`, `headers`.
    #[config(
        key = "format.output.fields",
        default = "value",
        one_of("key", "value", "offset", "timestamp", "headers"),
        non_empty,
        group = "Format"
    )]
    pub fields: Vec<String>,
    /// With `format.output.type=csv`, whether record values are encoded in base64.
    #[config(
        key = "format.output.fields.value.encoding",
        default = "base64",
        one_of("base64", "none"),
        group = "Format"
    )]
    pub encoding: String,
    /// Whether each record is wrapped in an envelope object that holds the fields of `format.output.fields`. `false`
    /// requires exactly one output field.
    #[config(key = "format.output.envelope", default = "true", group = "Format")]
    pub envelope: bool,
}

/// What Aiven's sinks for Google Cloud Storage and Azure have, and its S3 sink has in another form.
#[derive(Clone, Debug, ConnectorConfig)]
pub(super) struct AivenObjects {
    /// Prefix of all object names.
    #[config(key = "file.name.prefix", default = "", group = "File")]
    prefix: String,
    /// Compression of the objects: `none`, `gzip`, `snappy`, `zstd`.
    #[config(key = "file.compression.type", default = "none", group = "File")]
    compression: Compression,
    /// Delay before a failed object write is retried.
    #[config(key = "kafka.retry.backoff.ms", importance = "low", group = "File")]
    retry_backoff: Option<Duration>,
}

impl AivenObjects {
    pub(super) fn destination(&self, store: StoreSettings, part_size: i32) -> Destination {
        Destination {
            store,
            objects: ObjectSettings::plain(part_size),
            prefix: Some(Prefix { key: "file.name.prefix", value: self.prefix.clone() }),
            compression: FileCompression { compression: self.compression, level: None },
            retry_backoff: self.retry_backoff.unwrap_or(RETRY_BACKOFF),
        }
    }
}
