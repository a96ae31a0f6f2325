//! Keys of Confluent's S3 sink and source.

use super::{
    confluent_store::{ConfluentStore, settings},
    rules,
    store::{Destination, ObjectSettings, Origin, SinkKeys, SourceKeys, given},
};
use levada_clouds::Cloud;
use levada_connector_api::{
    Config, ConnectorConfig,
    config::{ConfigErrors, Secret},
};
use levada_connector_file_sink::sink::keys::FileCompression;
use levada_formats::Compression;
use levada_s3::{CustomerKey, Encryption, Options};
use levada_store::WriteOptions;
use std::time::Duration;

/// Keys of `io.confluent.connect.s3.S3SinkConnector`.
#[derive(Clone, Debug, ConnectorConfig)]
pub(crate) struct ConfluentS3Sink {
    #[config(flatten)]
    store: ConfluentStore,
    #[config(flatten)]
    objects: ConfluentObjects,
}

/// How objects are written.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
struct ConfluentObjects {
    /// Size in bytes of each part of a multipart upload; at least 5 MiB. A part is never larger than an eighth of
    /// `buffer.memory.bytes`.
    #[config(key = "s3.part.size", default = "26214400", min = 5242880, importance = "high", group = "S3")]
    pub part_size: i32,
    /// Delay before a failed object write is retried.
    #[config(key = "retry.backoff.ms", default = "5000", importance = "low", group = "S3")]
    pub retry_backoff: Duration,
    /// Server-side encryption: `AES256` or `aws:kms`.
    #[config(key = "s3.ssea.name", default = "", one_of("", "AES256", "aws:kms", "aws:kms:dsse"), group = "S3")]
    pub encryption: String,
    /// Server-side encryption with a customer-provided key (SSE-C): 32 bytes in base64.
    #[config(key = "s3.sse.customer.key", check = rules::customer_key, group = "S3")]
    pub customer_key: Option<Secret>,
    /// With `s3.ssea.name=aws:kms`, the id of the KMS key.
    #[config(key = "s3.sse.kms.key.id", default = "", group = "S3")]
    pub kms_key: String,
    /// Name of the canned ACL to apply to the objects.
    #[config(key = "s3.acl.canned", check = rules::acl, importance = "low", group = "S3")]
    pub acl: Option<String>,
    /// Storage class of the objects, such as `STANDARD_IA` or `GLACIER_IR`. Specific to Levada.
    #[config(key = "s3.storage.class", check = rules::storage_class, importance = "low", group = "S3")]
    pub storage_class: Option<String>,
    /// Whether objects get the tags `startOffset`, `endOffset` and `recordCount`.
    #[config(key = "s3.object.tagging", default = "false", importance = "low", group = "S3")]
    pub tagging: bool,
    /// Additional tags, as `key1:value1,key2:value2`.
    #[config(key = "s3.object.tagging.key.value.pairs", default = "", check = rules::tags, importance = "low", group = "S3")]
    pub tags: Vec<String>,
    /// With `s3.object.tagging=true`, what to do when the store rejects an object's tags: `ignore` writes the object
    /// without them, and `fail` fails the task.
    #[config(
        key = "s3.object.behavior.on.tagging.error",
        default = "ignore",
        one_of("ignore", "fail", "IGNORE", "FAIL"),
        importance = "low",
        group = "S3"
    )]
    pub on_tagging_error: String,
    /// Whether requests always include an MD5 digest. If `false`, it is included only if the bucket requires it, as
    /// with Object Lock. A SHA-256 digest is always included.
    #[config(key = "s3.send.digest", default = "false", importance = "low", group = "S3")]
    pub digest: bool,
    /// Whether to use conditional writes, and to keep an existing object that has the same records. Otherwise each
    /// object is looked up before it is written.
    #[config(key = "enable.conditional.writes", default = "true", importance = "low", group = "S3")]
    pub conditional: bool,
    /// Has no effect: the sink knows from its committed offsets which objects exist.
    #[config(key = "max.files.scan.limit", default = "100", importance = "low", group = "S3")]
    pub scan_limit: i32,
    /// Compression codec for JSON and byte array files: `none`, `gzip`, `snappy` or `zstd`.
    #[config(key = "s3.compression.type", default = "none", group = "S3")]
    pub compression: Compression,
    /// Compression level; -1 uses the codec's default.
    #[config(key = "s3.compression.level", default = "-1", min = -1, max = 22, importance = "low", group = "S3")]
    pub level: i32,
    /// Has no effect: buffers grow as needed.
    #[config(key = "s3.elastic.buffer.enable", default = "false", importance = "low", group = "S3")]
    pub elastic: bool,
    /// Has no effect: buffers grow as needed.
    #[config(key = "s3.elastic.buffer.init.capacity", default = "131072", importance = "low", group = "S3")]
    pub elastic_capacity: i32,
    /// Storage implementation. Only `io.confluent.connect.s3.storage.S3Storage` is supported.
    #[config(
        key = "storage.class",
        default = "io.confluent.connect.s3.storage.S3Storage",
        check = rules::storage,
        importance = "high",
        group = "S3"
    )]
    pub storage: String,
}

impl SinkKeys for ConfluentS3Sink {
    const CLOUD: Cloud = Cloud::S3;

    fn destination(&self, _config: &Config) -> Result<Destination, ConfigErrors> {
        let objects = &self.objects;
        let options = Options {
            encryption: Encryption::new(
                &objects.encryption,
                &objects.kms_key,
                customer_key(objects.customer_key.as_ref()),
            ),
            acl: given(objects.acl.as_deref()),
            sends_digest: objects.digest,
            ..self.store.options()
        };
        let level = (objects.level >= 0).then_some(objects.level);

        Ok(Destination {
            store: settings(options),
            objects: ObjectSettings {
                tries_condition: objects.conditional,
                write: write_options(objects),
                range_tags: objects.tagging,
                ignore_tagging_errors: objects.on_tagging_error.eq_ignore_ascii_case("ignore"),
                ..ObjectSettings::plain(objects.part_size)
            },
            prefix: None,
            compression: FileCompression { compression: objects.compression, level },
            retry_backoff: objects.retry_backoff,
        })
    }
}

fn customer_key(key: Option<&Secret>) -> Option<CustomerKey> {
    CustomerKey::parse(key?.reveal())
}

fn write_options(objects: &ConfluentObjects) -> WriteOptions {
    let tags = objects.tags.iter().filter_map(|pair| pair.split_once(':'));
    WriteOptions {
        storage_class: given(objects.storage_class.as_deref()),
        tags: tags.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())).collect(),
        only_new: objects.conditional,
    }
}

/// Keys of `io.confluent.connect.s3.source.S3SourceConnector`.
#[derive(Clone, Debug, ConnectorConfig)]
pub(crate) struct ConfluentS3Source {
    #[config(flatten)]
    store: ConfluentStore,
    /// The key with which the objects are encrypted: 32 bytes in base64.
    #[config(key = "s3.sse.customer.key", check = rules::customer_key, importance = "low", group = "Source")]
    pub customer_key: Option<Secret>,
    /// Interval between scans for new objects.
    #[config(key = "s3.poll.interval.ms", default = "60000", group = "Source")]
    pub interval: Duration,
}

impl SourceKeys for ConfluentS3Source {
    const CLOUD: Cloud = Cloud::S3;

    fn origin(&self) -> Result<Origin, ConfigErrors> {
        let mut options = self.store.options();
        options.encryption.customer_key = customer_key(self.customer_key.as_ref());
        Ok(Origin { store: settings(options), prefix: String::new(), interval: self.interval })
    }
}
