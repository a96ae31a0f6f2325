//! The keys of `[broker]` that this crate reads itself.
//!
//! `levada-broker` declares their kinds, defaults and documentation. A test checks each name and type against that table.

use crate::config::{
    key::Table,
    typed_key::{Key, Text},
};
use std::time::Duration;

macro_rules! broker_keys {
    ($($constant:ident: $type:ty = $name:literal;)*) => {
        $(pub(crate) const $constant: Key<$type> = Key::new(Table::Broker, $name);)*

        #[test]
        fn the_broker_declares_every_key_with_this_type() {
            let declared = crate::config::broker_keys();
            $(
                let key = declared.iter().find(|key| key.name == $name).expect($name);
                assert!($constant.can_read(key.kind, key.default.is_some()), "{key:?}");
            )*
        }
    };
}

broker_keys! {
    LISTENERS: Text = "listeners";
    ADVERTISED_LISTENERS: Option<Text> = "advertised.listeners";
    DEFAULT_REPLICATION_FACTOR: i64 = "default.replication.factor";
    MIN_INSYNC_REPLICAS: i64 = "min.insync.replicas";
    TRANSACTIONAL_ID_EXPIRATION_MS: Option<Duration> = "transactional.id.expiration.ms";
    FOLLOWERS_SKIP_UPLOADED: bool = "follower.fetch.last.tiered.offset.enable";
    REMOTE_LIST_OFFSETS_TIMEOUT_MS: Duration = "remote.list.offsets.request.timeout.ms";
    REMOTE_COPY_RATE: i64 = "remote.log.manager.copy.max.bytes.per.second";
    REMOTE_FETCH_RATE: i64 = "remote.log.manager.fetch.max.bytes.per.second";
    REMOTE_TASK_INTERVAL_MS: Duration = "remote.log.manager.task.interval.ms";
    REMOTE_STORAGE_ENABLE: bool = "remote.log.storage.system.enable";
    REMOTE_MIN_LEADER_EPOCH: i64 = "remote.min.leader.epoch";
    REMOTE_CACHE_BYTES: i64 = "rsm.config.fetch.chunk.cache.size";
    REMOTE_KEY_PREFIX: Option<Text> = "rsm.config.key.prefix";
    S3_BUCKET: Option<Text> = "rsm.config.storage.s3.bucket.name";
    GCS_BUCKET: Option<Text> = "rsm.config.storage.gcs.bucket.name";
    AZURE_CONTAINER: Option<Text> = "rsm.config.storage.azure.container.name";
}

/// The keys that only the S3 client needs.
#[cfg(feature = "s3")]
pub(crate) mod s3 {
    use super::{Key, Table, Text};

    broker_keys! {
        ACCESS_KEY_ID: Option<Text> = "rsm.config.storage.aws.access.key.id";
        SECRET_ACCESS_KEY: Option<Text> = "rsm.config.storage.aws.secret.access.key";
        ENDPOINT_URL: Option<Text> = "rsm.config.storage.s3.endpoint.url";
        PATH_STYLE: bool = "rsm.config.storage.s3.path.style.access.enabled";
        REGION: Option<Text> = "rsm.config.storage.s3.region";
        STS_ENDPOINT: Option<Text> = "rsm.config.storage.aws.sts.config.endpoint";
        ROLE_ARN: Option<Text> = "rsm.config.storage.aws.sts.role.arn";
        ROLE_EXTERNAL_ID: Option<Text> = "rsm.config.storage.aws.sts.role.external.id";
        ROLE_SESSION_SECONDS: i64 = "rsm.config.storage.aws.sts.role.session.duration";
        ROLE_SESSION_NAME: Text = "rsm.config.storage.aws.sts.role.session.name";
        PROXY_URL: Option<Text> = "rsm.config.storage.s3.proxy.url";
        PROXY_USER: Option<Text> = "rsm.config.storage.s3.proxy.user";
        PROXY_PASSWORD: Option<Text> = "rsm.config.storage.s3.proxy.password";
        SSE_ALGORITHM: Option<Text> = "rsm.config.storage.s3.sse.algorithm";
        SSE_CUSTOMER_KEY: Option<Text> = "rsm.config.storage.s3.sse.customer.key";
        SSE_KMS_KEY_ID: Option<Text> = "rsm.config.storage.s3.sse.kms.key.id";
        TRUSTSTORE_LOCATION: Option<Text> = "rsm.config.storage.s3.ssl.truststore.location";
        TRUSTSTORE_PASSWORD: Option<Text> = "rsm.config.storage.s3.ssl.truststore.password";
    }
}

/// The keys that only the client of Google Cloud Storage needs.
#[cfg(feature = "s3")]
pub(crate) mod gcs {
    use super::{Key, Table, Text};

    broker_keys! {
        CREDENTIALS_DEFAULT: bool = "rsm.config.storage.gcs.credentials.default";
        CREDENTIALS_JSON: Option<Text> = "rsm.config.storage.gcs.credentials.json";
        CREDENTIALS_PATH: Option<Text> = "rsm.config.storage.gcs.credentials.path";
        ENDPOINT_URL: Option<Text> = "rsm.config.storage.gcs.endpoint.url";
        KMS_KEY_NAME: Option<Text> = "rsm.config.storage.gcs.kms.key.name";
        PROXY_PASSWORD: Option<Text> = "rsm.config.storage.gcs.proxy.password";
        PROXY_URL: Option<Text> = "rsm.config.storage.gcs.proxy.url";
        PROXY_USER: Option<Text> = "rsm.config.storage.gcs.proxy.user";
        TRUSTSTORE_LOCATION: Option<Text> = "rsm.config.storage.gcs.ssl.truststore.location";
        TRUSTSTORE_PASSWORD: Option<Text> = "rsm.config.storage.gcs.ssl.truststore.password";
    }
}

/// The keys that only the client of Azure needs.
#[cfg(feature = "s3")]
pub(crate) mod azure {
    use super::{Key, Table, Text};

    broker_keys! {
        ACCOUNT_KEY: Option<Text> = "rsm.config.storage.azure.account.key";
        ACCOUNT_NAME: Option<Text> = "rsm.config.storage.azure.account.name";
        CONNECTION_STRING: Option<Text> = "rsm.config.storage.azure.connection.string";
        ENCRYPTION_SCOPE: Option<Text> = "rsm.config.storage.azure.encryption.scope";
        ENDPOINT_URL: Option<Text> = "rsm.config.storage.azure.endpoint.url";
        PROXY_PASSWORD: Option<Text> = "rsm.config.storage.azure.proxy.password";
        PROXY_URL: Option<Text> = "rsm.config.storage.azure.proxy.url";
        PROXY_USER: Option<Text> = "rsm.config.storage.azure.proxy.user";
        SAS_TOKEN: Option<Text> = "rsm.config.storage.azure.sas.token";
        TRUSTSTORE_LOCATION: Option<Text> = "rsm.config.storage.azure.ssl.truststore.location";
        TRUSTSTORE_PASSWORD: Option<Text> = "rsm.config.storage.azure.ssl.truststore.password";
    }
}
