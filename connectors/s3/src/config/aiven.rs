//! Keys of Aiven's S3 sink and source.

use super::{
    aiven_files::RETRY_BACKOFF,
    aws::{AddressKeys, NetworkKeys, check_provider, check_url, provider_named, static_keys},
    rules::customer_key,
    store::{
        Destination, KeyNames, ObjectSettings, Origin, Prefix, SinkKeys, SourceKeys, StoreSettings, TIMEOUT, given,
    },
};
use levada_clouds::Cloud;
use levada_connector_api::{
    Config, ConnectorConfig,
    config::{ConfigErrors, KeyError, Secret},
};
use levada_connector_file_sink::sink::keys::{Errors, FileCompression};
use levada_formats::Compression;
use levada_s3::{AssumeRole, CredentialSource, CustomerKey, Encryption, Endpoint, Options, Region};
use levada_store::Retries;
use std::time::Duration;

/// Keys of `io.aiven.kafka.connect.s3.AivenKafkaConnectS3SinkConnector`.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "older names are read under the newer ones")]
pub(crate) struct AivenS3Sink {
    #[config(flatten)]
    store: AivenStore,
    /// Compression of the objects: `none`, `gzip`, `snappy`, `zstd`.
    #[config(key = "file.compression.type", default = "gzip", group = "File")]
    pub compression: Compression,
    #[config(flatten)]
    old: OldNames,
}

impl SinkKeys for AivenS3Sink {
    const CLOUD: Cloud = Cloud::S3;

    fn destination(&self, config: &Config) -> Result<Destination, ConfigErrors> {
        let store = &self.store;
        let mut errors = Errors::new(config);
        if store.bucket.is_empty() {
            errors.missing(KEYS.bucket);
        }
        if let Some(reason) = store.encryption_conflict() {
            errors.add("aws.s3.sse.algorithm", reason);
        }
        errors.check()?;

        Ok(Destination {
            store: store.settings(),
            objects: ObjectSettings::plain(store.part_size),
            prefix: Some(Prefix { key: "aws.s3.prefix", value: store.prefix.clone() }),
            compression: FileCompression { compression: self.compression, level: None },
            retry_backoff: store.retry_backoff.unwrap_or(RETRY_BACKOFF),
        })
    }
}

/// Keys of `io.aiven.kafka.connect.s3.source.S3SourceConnector`.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct AivenS3Source {
    #[config(flatten)]
    store: AivenStore,
    #[config(flatten)]
    old: OldNames,
    /// Interval between scans for new objects.
    #[config(key = "s3.poll.interval.ms", default = "5000", importance = "low", group = "Source")]
    pub interval: Duration,
    /// Has no effect: objects are always listed in pages of 1,000.
    #[config(key = "aws.s3.fetch.page.size", default = "10", importance = "low", group = "Source")]
    pub page_size: i32,
    /// Has no effect: processed objects are tracked in the source offsets.
    #[config(key = "aws.s3.fetch.buffer.size", default = "1000", importance = "low", group = "Source")]
    pub fetch_buffer: i32,
}

impl SourceKeys for AivenS3Source {
    const CLOUD: Cloud = Cloud::S3;

    fn origin(&self) -> Result<Origin, ConfigErrors> {
        if self.store.bucket.is_empty() {
            return Err(ConfigErrors(vec![KeyError::missing(KEYS.bucket)]));
        }
        Ok(Origin { store: self.store.settings(), prefix: self.store.prefix.clone(), interval: self.interval })
    }
}

/// The bucket and its credentials.
#[derive(Clone, Debug, ConnectorConfig)]
struct AivenStore {
    /// Name of the S3 bucket. Required; `aws_s3_bucket` is the older name of this property.
    #[config(key = "aws.s3.bucket.name", default = "", importance = "high", group = "S3")]
    pub bucket: String,
    /// Region of the bucket. Without it, requests begin with `AWS_REGION`, `AWS_DEFAULT_REGION` or `us-east-1`, and follow
    /// the region that the bucket reports.
    #[config(key = "aws.s3.region", non_empty, group = "S3")]
    pub region: Option<String>,
    /// Endpoint URL of an S3-compatible store other than AWS, such as `http://minio:9000`.
    #[config(key = "aws.s3.endpoint", check = check_url, group = "S3")]
    pub url: Option<String>,
    /// AWS access key id. If unset, credentials come from `aws.credentials.provider`.
    #[config(key = "aws.access.key.id", importance = "high", group = "S3")]
    pub access_key: Option<Secret>,
    /// Secret access key.
    #[config(key = "aws.secret.access.key", importance = "high", group = "S3")]
    pub secret_key: Option<Secret>,
    /// The Java class of a credential provider, such as `ContainerCredentialsProvider`. By default, the first of the worker's
    /// environment, web identity, profile and container that has credentials.
    #[config(key = "aws.credentials.provider", importance = "low", group = "S3")]
    pub provider: Option<String>,
    /// ARN of an IAM role to assume.
    #[config(key = "aws.sts.role.arn", group = "S3")]
    pub role: Option<String>,
    /// Name of the role's session.
    #[config(key = "aws.sts.role.session.name", group = "S3")]
    pub role_session: Option<String>,
    /// The external id that the role requires.
    #[config(key = "aws.sts.role.external.id", group = "S3")]
    pub external_id: Option<Secret>,
    /// Lifetime of the role's credentials, in seconds.
    #[config(key = "aws.sts.role.session.duration", default = "3600", min = 900, max = 43200, group = "S3")]
    pub role_seconds: i32,
    /// Endpoint of the token service (STS).
    #[config(key = "aws.sts.config.endpoint", check = check_url, group = "S3")]
    pub sts_endpoint: Option<String>,
    /// Size in bytes of each part of a multipart upload; at least 5 MiB. A part is never larger than an eighth of
    /// `buffer.memory.bytes`.
    #[config(key = "aws.s3.part.size.bytes", default = "5242880", min = 5242880, group = "S3")]
    pub part_size: i32,
    /// Server-side encryption: `AES256` or `aws:kms`.
    #[config(key = "aws.s3.sse.algorithm", one_of("", "AES256", "aws:kms", "aws:kms:dsse"), group = "S3")]
    pub encryption: Option<String>,
    /// With `aws.s3.sse.algorithm=aws:kms`, the id of the KMS key.
    #[config(key = "s3.sse.kms.key.id", default = "", importance = "low", group = "S3")]
    pub kms_key: String,
    /// Server-side encryption with a customer-provided key (SSE-C): 32 bytes in base64.
    #[config(key = "s3.sse.customer.key", check = customer_key, importance = "low", group = "S3")]
    pub sse_customer_key: Option<Secret>,
    /// Prefix of all object names. The sink substitutes `{{utc_date}}`, `{{local_date}}` and the variables of its
    /// `file.name.template`.
    #[config(key = "aws.s3.prefix", default = "", group = "S3")]
    pub prefix: String,
    /// Delay before the first retry of a request; it doubles with each retry.
    #[config(key = "aws.s3.backoff.delay.ms", default = "100", group = "S3")]
    pub backoff: Duration,
    /// Maximum delay between retries.
    #[config(key = "aws.s3.backoff.max.delay.ms", default = "20000", group = "S3")]
    pub longest_backoff: Duration,
    /// Maximum retries of a request.
    #[config(key = "aws.s3.backoff.max.retries", default = "3", min = 0, max = 30, group = "S3")]
    pub retries: i32,
    /// Delay before a failed object write is retried.
    #[config(key = "kafka.retry.backoff.ms", importance = "low", group = "S3")]
    pub retry_backoff: Option<Duration>,
    /// The proxy and the trust store.
    #[config(flatten)]
    pub network: NetworkKeys,
    /// Which AWS endpoints are used.
    #[config(flatten)]
    pub addresses: AddressKeys,
}

/// Older key names, which apply if the newer ones are not set.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "read under their newer names")]
struct OldNames {
    /// Older name of `aws.access.key.id`.
    #[config(key = "aws_access_key_id", importance = "low", group = "Older names")]
    pub access_key: Option<Secret>,
    /// Older name of `aws.secret.access.key`.
    #[config(key = "aws_secret_access_key", importance = "low", group = "Older names")]
    pub secret_key: Option<Secret>,
    /// Older name of `aws.s3.bucket.name`.
    #[config(key = "aws_s3_bucket", importance = "low", group = "Older names")]
    pub bucket: Option<String>,
    /// Older name of `aws.s3.region`.
    #[config(key = "aws_s3_region", importance = "low", group = "Older names")]
    pub region: Option<String>,
    /// Older name of `aws.s3.endpoint`.
    #[config(key = "aws_s3_endpoint", importance = "low", group = "Older names")]
    pub endpoint: Option<String>,
    /// Older name of `aws.s3.prefix`.
    #[config(key = "aws_s3_prefix", importance = "low", group = "Older names")]
    pub prefix: Option<String>,
    /// Older name of `file.compression.type`.
    #[config(key = "output_compression", importance = "low", group = "Older names")]
    pub compression: Option<String>,
    /// Older name of `format.output.fields`.
    #[config(key = "output_fields", importance = "low", group = "Older names")]
    pub fields: Option<String>,
    /// Older name of `file.name.timestamp.timezone`.
    #[config(key = "timestamp.timezone", importance = "low", group = "Older names")]
    pub zone: Option<String>,
    /// Older name of `file.name.timestamp.source`.
    #[config(key = "timestamp.source", importance = "low", group = "Older names")]
    pub time_source: Option<String>,
}

const OLD_NAMES: [(&str, &str); 10] = [
    ("aws_access_key_id", "aws.access.key.id"),
    ("aws_secret_access_key", "aws.secret.access.key"),
    ("aws_s3_bucket", "aws.s3.bucket.name"),
    ("aws_s3_region", "aws.s3.region"),
    ("aws_s3_endpoint", "aws.s3.endpoint"),
    ("aws_s3_prefix", "aws.s3.prefix"),
    ("output_compression", "file.compression.type"),
    ("output_fields", "format.output.fields"),
    ("timestamp.timezone", "file.name.timestamp.timezone"),
    ("timestamp.source", "file.name.timestamp.source"),
];

/// The configuration under the newer names.
pub(crate) fn renamed(config: &Config) -> Config {
    let mut config = config.clone();
    for (old, new) in OLD_NAMES {
        if let Some(value) = config.get(old).filter(|_| !config.contains_key(new)).cloned() {
            config.insert(new.to_owned(), value);
        }
    }
    config
}

/// The names of these keys, for error messages.
const KEYS: KeyNames = KeyNames {
    bucket: "aws.s3.bucket.name",
    region: "aws.s3.region",
    endpoint: "aws.s3.endpoint",
    access_key: "aws.access.key.id",
    secret_key: "aws.secret.access.key",
};

impl AivenStore {
    fn algorithm(&self) -> &str {
        self.encryption.as_deref().unwrap_or_default()
    }

    fn customer_key(&self) -> Option<CustomerKey> {
        CustomerKey::parse(self.sse_customer_key.as_ref()?.reveal())
    }

    /// Why `aws.s3.sse.algorithm` contradicts the keys for encryption.
    fn encryption_conflict(&self) -> Option<&'static str> {
        Encryption::conflict(self.algorithm(), &self.kms_key, self.customer_key().is_some())
    }

    /// Converts the keys to settings.
    fn settings(&self) -> StoreSettings {
        let keys = static_keys(self.access_key.as_ref().map_or("", Secret::reveal), self.secret_key.as_ref());
        let endpoint = Endpoint {
            bucket: self.bucket.clone(),
            region: Region::resolve(self.region.clone(), "us-east-1"),
            url: given(self.url.as_deref()),
            path_style: true,
            accelerated: false,
            fips: self.addresses.fips,
            dual_stack: self.addresses.dual_stack,
        };
        let credentials = keys.or_else(|| provider_named(self.provider.as_deref()?)).unwrap_or(CredentialSource::Chain);
        let retries =
            Retries { times: self.retries.max(0) as u32, first_wait: self.backoff, longest_wait: self.longest_backoff };

        let options = Options {
            role: given(self.role.as_deref()).map(|arn| AssumeRole {
                arn,
                session_name: given(self.role_session.as_deref()).unwrap_or_else(|| "levada".to_owned()),
                external_id: self.external_id.clone(),
                duration: Duration::from_secs(self.role_seconds.unsigned_abs().into()),
            }),
            sts_endpoint: given(self.sts_endpoint.as_deref()),
            proxy: self.network.proxy(),
            trust_store: self.network.trust_store(),
            encryption: Encryption::new(self.algorithm(), &self.kms_key, self.customer_key()),
            ..Options::new(endpoint, credentials, retries, TIMEOUT)
        };
        StoreSettings { keys: KEYS, options: levada_clouds::Options::S3(options) }
    }
}

/// Rejects a credential provider that is unknown. Only validation does so: a stored configuration keeps the default.
pub(crate) fn unknown_provider(config: &Config) -> Vec<KeyError> {
    let key = "aws.credentials.provider";
    let class = config.get(key).filter(|class| !class.is_empty());
    let error = class.and_then(|class| Some(KeyError::invalid(key, class, &check_provider(class).err()?)));
    error.into_iter().collect()
}
