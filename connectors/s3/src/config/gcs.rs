//! Keys of Confluent's and Aiven's connectors for Google Cloud Storage.

use super::{
    aiven_files::AivenObjects,
    rules,
    store::{
        Destination, KeyNames, ObjectSettings, Origin, SinkKeys, SourceKeys, StoreSettings, given, given_secret,
        network, proxy, trust_store,
    },
};
use levada_clouds::{Cloud, GcsCredentials, GcsOptions, Options};
use levada_connector_api::{
    Config, ConnectorConfig,
    config::{ConfigErrors, HIDDEN, KeyError, Secret},
};
use levada_connector_file_sink::sink::keys::FileCompression;
use levada_formats::Compression;
use levada_store::Retries;
use std::time::Duration;

const PATH: &str = "gcs.credentials.path";
const JSON: &str = "gcs.credentials.json";
const DEFAULT: &str = "gcs.credentials.default";

/// The bucket and its credentials, in both dialects.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
struct GcsStore {
    /// Name of the bucket.
    #[config(key = "gcs.bucket.name", required, check = rules::bucket, importance = "high", group = "GCS")]
    #[config(display = "Bucket")]
    bucket: String,
    /// A file on the node with Google's credentials in JSON, such as a service account's key.
    #[config(key = "gcs.credentials.path", importance = "high", group = "GCS", display = "Credentials file")]
    path: Option<String>,
    /// The content of such a file, instead of `gcs.credentials.path`.
    #[config(key = "gcs.credentials.json", check = rules::gcs_json, group = "GCS", display = "Credentials in JSON")]
    json: Option<Secret>,
    /// What applies without those two keys: `true` uses the node's Application Default Credentials, and `false` sends no
    /// credentials. The default is `true` in Confluent's classes, and `false` in Aiven's.
    #[config(key = "gcs.credentials.default", group = "GCS", display = "Use default credentials")]
    uses_default: Option<bool>,
    /// URL of the store, if it is not `https://storage.googleapis.com`.
    #[config(key = "gcs.endpoint", check = rules::endpoint, group = "GCS", display = "Endpoint")]
    endpoint: Option<String>,
    /// Maximum attempts of a request.
    #[config(key = "gcs.retry.backoff.max.attempts", default = "5", min = 0, importance = "low", group = "GCS")]
    attempts: i32,
    /// Delay before the first retry of a request; it doubles with each retry.
    #[config(key = "gcs.retry.backoff.initial.delay.ms", default = "200", importance = "low", group = "GCS")]
    backoff: Duration,
    /// Maximum delay between retries.
    #[config(key = "gcs.retry.backoff.max.delay.ms", default = "32000", importance = "low", group = "GCS")]
    longest_backoff: Duration,
    /// Has no effect: the delay always doubles.
    #[config(key = "gcs.retry.backoff.delay.multiplier", importance = "low", group = "GCS")]
    multiplier: Option<String>,
    /// Has no effect: a task reports an outage, and retries until it ends.
    #[config(key = "gcs.retry.backoff.total.timeout.ms", importance = "low", group = "GCS")]
    total_timeout: Option<i64>,
    /// Address of an HTTP proxy.
    #[config(key = "gcs.proxy.url", default = "", check = rules::endpoint, importance = "low", group = "GCS")]
    proxy: String,
    /// The proxy's user.
    #[config(key = "gcs.proxy.user", importance = "low", group = "GCS")]
    proxy_user: Option<String>,
    /// The proxy's password.
    #[config(key = "gcs.proxy.password", importance = "low", group = "GCS")]
    proxy_password: Option<Secret>,
    /// A PEM, PKCS #12 or JKS file with further certificate authorities to trust.
    #[config(key = "gcs.ssl.truststore.location", importance = "low", group = "GCS")]
    trust_store: Option<String>,
    /// The password of the trust store.
    #[config(key = "gcs.ssl.truststore.password", importance = "low", group = "GCS")]
    trust_store_password: Option<Secret>,
}

impl GcsStore {
    /// `implies_default` is the dialect's default of `gcs.credentials.default`.
    fn credentials(&self, implies_default: bool) -> Result<GcsCredentials, ConfigErrors> {
        let conflict = |key, value| {
            let reason = format!("set only one of {PATH}, {JSON} and {DEFAULT}=true");
            Err(ConfigErrors(vec![KeyError::invalid(key, value, &reason)]))
        };

        match (given(self.path.as_deref()), given_secret(self.json.as_ref())) {
            (Some(_), Some(_)) => conflict(JSON, HIDDEN),
            (None, None) if self.uses_default.unwrap_or(implies_default) => Ok(GcsCredentials::Default),
            (None, None) => Ok(GcsCredentials::Anonymous),
            _ if self.uses_default == Some(true) => conflict(DEFAULT, "true"),
            (Some(path), None) => Ok(GcsCredentials::File(path)),
            (None, Some(json)) => Ok(GcsCredentials::Json(json)),
        }
    }

    fn options(&self, implies_default: bool) -> Result<GcsOptions, ConfigErrors> {
        let retries = Retries {
            times: self.attempts.unsigned_abs().saturating_sub(1),
            first_wait: self.backoff,
            longest_wait: self.longest_backoff,
        };
        let network = network(
            retries,
            proxy(&self.proxy, self.proxy_user.as_deref(), self.proxy_password.as_ref()),
            trust_store("gcs.ssl.truststore.location", self.trust_store.as_deref(), self.trust_store_password.as_ref()),
        );

        let options = GcsOptions::new(self.bucket.clone(), self.credentials(implies_default)?, network);
        Ok(GcsOptions { endpoint: given(self.endpoint.as_deref()), ..options })
    }
}

fn settings(options: GcsOptions) -> StoreSettings {
    let credentials = if matches!(options.credentials, GcsCredentials::Json(_)) { JSON } else { PATH };
    let keys = KeyNames {
        bucket: "gcs.bucket.name",
        region: "gcs.endpoint",
        endpoint: "gcs.endpoint",
        access_key: credentials,
        secret_key: credentials,
    };
    StoreSettings { keys, options: Options::Gcs(options) }
}

/// The keys that both sinks have.
#[derive(Clone, Debug, ConnectorConfig)]
struct GcsUploads {
    /// Size in bytes of each part of a large upload; at least 5 MiB. A part is never larger than an eighth of
    /// `buffer.memory.bytes`.
    #[config(key = "gcs.part.size", default = "8388608", min = 5242880, importance = "low", group = "GCS")]
    part_size: i32,
    /// The resource name of the Cloud KMS key that encrypts the objects, instead of the bucket's. Specific to Levada.
    #[config(key = "gcs.kms.key.name", importance = "low", group = "GCS")]
    kms_key: Option<String>,
}

/// Keys of `io.confluent.connect.gcs.GcsSinkConnector`.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct ConfluentGcsSink {
    #[config(flatten)]
    store: GcsStore,
    #[config(flatten)]
    uploads: GcsUploads,
    /// Compression codec for JSON and byte array files: `none`, `gzip`, `snappy` or `zstd`.
    #[config(key = "gcs.compression.type", default = "none", group = "GCS")]
    compression: Compression,
    /// Storage class of the objects, such as `NEARLINE`. Specific to Levada.
    #[config(key = "gcs.storage.class", check = rules::gcs_storage_class, importance = "low", group = "GCS")]
    storage_class: Option<String>,
    /// Delay before a failed object write is retried.
    #[config(key = "retry.backoff.ms", default = "5000", importance = "low", group = "GCS")]
    retry_backoff: Duration,
    /// Has no effect: the connector's class selects the store.
    #[config(key = "storage.class", importance = "low", group = "GCS")]
    storage: Option<String>,
}

impl SinkKeys for ConfluentGcsSink {
    const CLOUD: Cloud = Cloud::Gcs;

    fn destination(&self, _config: &Config) -> Result<Destination, ConfigErrors> {
        let options = GcsOptions { kms_key: given(self.uploads.kms_key.as_deref()), ..self.store.options(true)? };

        Ok(Destination {
            store: settings(options),
            objects: ObjectSettings::conditional(self.uploads.part_size, self.storage_class.as_deref()),
            prefix: None,
            compression: FileCompression { compression: self.compression, level: None },
            retry_backoff: self.retry_backoff,
        })
    }
}

/// Keys of `io.aiven.kafka.connect.gcs.GcsSinkConnector`.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct AivenGcsSink {
    #[config(flatten)]
    store: GcsStore,
    #[config(flatten)]
    uploads: GcsUploads,
    /// The `Content-Encoding` of the objects. With `gzip`, the store decompresses them for its readers.
    #[config(key = "gcs.object.content.encoding", check = rules::content_encoding, importance = "low", group = "GCS")]
    content_encoding: Option<String>,
    /// Has no effect: requests name Levada as their client.
    #[config(key = "gcs.user.agent", importance = "low", group = "GCS")]
    user_agent: Option<String>,
    #[config(flatten)]
    objects: AivenObjects,
}

impl SinkKeys for AivenGcsSink {
    const CLOUD: Cloud = Cloud::Gcs;

    fn destination(&self, _config: &Config) -> Result<Destination, ConfigErrors> {
        let options = GcsOptions {
            kms_key: given(self.uploads.kms_key.as_deref()),
            content_encoding: given(self.content_encoding.as_deref()),
            ..self.store.options(false)?
        };
        Ok(self.objects.destination(settings(options), self.uploads.part_size))
    }
}

/// Keys of `io.confluent.connect.gcs.GcsSourceConnector`.
#[derive(Clone, Debug, ConnectorConfig)]
pub(crate) struct ConfluentGcsSource {
    #[config(flatten)]
    store: GcsStore,
    /// Interval between scans for new objects.
    #[config(key = "gcs.poll.interval.ms", default = "60000", group = "Source")]
    interval: Duration,
}

impl SourceKeys for ConfluentGcsSource {
    const CLOUD: Cloud = Cloud::Gcs;

    fn origin(&self) -> Result<Origin, ConfigErrors> {
        Ok(Origin { store: settings(self.store.options(true)?), prefix: String::new(), interval: self.interval })
    }
}
