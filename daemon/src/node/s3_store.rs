//! Opens the S3 bucket of tiered storage and checkpoints from the node's settings.

use super::{NodeError, store_adapter::StoreAdapter};
use crate::config::{
    Key, Settings, Text,
    keys::{self, broker::s3},
};
use levada_connector_api::config::Secret;
use levada_s3::{
    AssumeRole, CredentialSource, CustomerKey, Encryption, Endpoint, Options, Proxy, Region, S3Store, TrustStoreFile,
    check_url,
};
use levada_store::Retries;
use std::{sync::Arc, time::Duration};

/// The broker repeats its work itself, so a failure is reported early.
const RETRIES: Retries =
    Retries { times: 2, first_wait: Duration::from_millis(100), longest_wait: Duration::from_secs(1) };
const TIMEOUT: Duration = Duration::from_secs(15);
/// Amazon reserves this ending for directory buckets (S3 Express One Zone).
const DIRECTORY_BUCKET_SUFFIX: &str = "--x-s3";

const NO_CREDENTIALS: &str = "no credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile in ~/.aws, or \
    rsm.config.storage.aws.access.key.id and rsm.config.storage.aws.secret.access.key; on an EC2 instance with a role, set \
    worker.aws.instance.metadata=true";

/// The broker's view of a prefix of the bucket. It sends no request.
pub(super) fn open(settings: &Settings, bucket: String, prefix: String) -> Result<StoreAdapter, NodeError> {
    if bucket.ends_with(DIRECTORY_BUCKET_SUFFIX) {
        return Err(NodeError::Config(format!(
            "node.tiered.storage: {bucket} is an S3 directory bucket, whose listings are not sorted; use a general purpose bucket"
        )));
    }

    let endpoint = Endpoint {
        bucket,
        region: Region::resolve(owned(settings, s3::REGION), "us-east-1"),
        url: endpoint_url(settings)?,
        path_style: settings.get(s3::PATH_STYLE),
        ..Endpoint::default()
    };
    let options = Options {
        role: role(settings),
        sts_endpoint: sts_endpoint(settings)?,
        proxy: proxy(settings)?,
        trust_store: trust_store(settings),
        encryption: encryption(settings)?,
        ..Options::new(endpoint, credentials(settings)?, RETRIES, TIMEOUT)
    };

    levada_s3::use_instance_metadata(settings.get(keys::worker::AWS_INSTANCE_METADATA));
    let store = S3Store::new(options).map_err(|error| NodeError::Config(format!("node.tiered.storage: {error}")))?;
    Ok(StoreAdapter::new(Arc::new(store), prefix, NO_CREDENTIALS))
}

fn owned(settings: &Settings, key: Key<Option<Text>>) -> Option<String> {
    settings.get(key).map(str::to_owned)
}

fn secret(settings: &Settings, key: Key<Option<Text>>) -> Option<Secret> {
    owned(settings, key).map(Secret::from)
}

/// An address, which must not hold credentials because DescribeConfigs shows it (invariant 12).
fn address(
    settings: &Settings,
    key: Key<Option<Text>>,
    password: Key<Option<Text>>,
) -> Result<Option<String>, NodeError> {
    let url = owned(settings, key);
    if url.as_ref().is_some_and(|url| url.contains('@')) {
        return Err(NodeError::Config(format!(
            "{} must not contain a user or a password: use {}",
            key.name, password.name
        )));
    }
    Ok(url)
}

fn checked(key: Key<Option<Text>>, url: Option<String>) -> Result<Option<String>, NodeError> {
    url.as_deref().map_or(Ok(()), check_url).map_err(|error| NodeError::Config(format!("{}: {error}", key.name)))?;
    Ok(url)
}

fn endpoint_url(settings: &Settings) -> Result<Option<String>, NodeError> {
    let variables = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"].into_iter();
    let inherited = variables.filter_map(|name| std::env::var(name).ok()).find(|url| !url.is_empty());
    checked(s3::ENDPOINT_URL, address(settings, s3::ENDPOINT_URL, s3::SECRET_ACCESS_KEY)?.or(inherited))
}

fn sts_endpoint(settings: &Settings) -> Result<Option<String>, NodeError> {
    checked(s3::STS_ENDPOINT, address(settings, s3::STS_ENDPOINT, s3::SECRET_ACCESS_KEY)?)
}

fn credentials(settings: &Settings) -> Result<CredentialSource, NodeError> {
    match (secret(settings, s3::ACCESS_KEY_ID), secret(settings, s3::SECRET_ACCESS_KEY)) {
        (Some(access_key), Some(secret_key)) => Ok(CredentialSource::Keys { access_key, secret_key }),
        (None, None) => Ok(CredentialSource::Chain),
        _ => Err(NodeError::Config(format!(
            "set both {} and {}, or neither",
            s3::ACCESS_KEY_ID.name,
            s3::SECRET_ACCESS_KEY.name
        ))),
    }
}

fn role(settings: &Settings) -> Option<AssumeRole> {
    Some(AssumeRole {
        arn: owned(settings, s3::ROLE_ARN)?,
        session_name: settings.get(s3::ROLE_SESSION_NAME).to_owned(),
        external_id: secret(settings, s3::ROLE_EXTERNAL_ID),
        duration: Duration::from_secs(settings.get(s3::ROLE_SESSION_SECONDS).unsigned_abs()),
    })
}

fn proxy(settings: &Settings) -> Result<Option<Proxy>, NodeError> {
    let url = address(settings, s3::PROXY_URL, s3::PROXY_PASSWORD)?;
    Ok(url.map(|url| Proxy::new(url, owned(settings, s3::PROXY_USER), secret(settings, s3::PROXY_PASSWORD))))
}

fn trust_store(settings: &Settings) -> Option<TrustStoreFile> {
    Some(TrustStoreFile {
        key: s3::TRUSTSTORE_LOCATION.name,
        path: owned(settings, s3::TRUSTSTORE_LOCATION)?,
        password: secret(settings, s3::TRUSTSTORE_PASSWORD).unwrap_or_default(),
    })
}

fn encryption(settings: &Settings) -> Result<Encryption, NodeError> {
    let invalid = || NodeError::Config(format!("{}: use 32 bytes in base64", s3::SSE_CUSTOMER_KEY.name));
    let customer_key =
        settings.get(s3::SSE_CUSTOMER_KEY).map(|key| CustomerKey::parse(key).ok_or_else(invalid)).transpose()?;

    let algorithm = settings.get(s3::SSE_ALGORITHM).unwrap_or_default();
    let kms_key = settings.get(s3::SSE_KMS_KEY_ID).unwrap_or_default();
    if let Some(reason) = Encryption::conflict(algorithm, kms_key, customer_key.is_some()) {
        return Err(NodeError::Config(format!("{}: {reason}", s3::SSE_ALGORITHM.name)));
    }
    Ok(Encryption::new(algorithm, kms_key, customer_key))
}
