//! Reads the settings of a bucket on S3.

use super::{
    adapter::Hints,
    values::{NetworkKeys, TextKey, address, invalid, owned, secret},
};
use crate::{
    config::{Settings, keys::broker::s3},
    node::NodeError,
};
use levada_clouds::Network;
use levada_s3::{
    AssumeRole, CredentialSource, CustomerKey, Encryption, Endpoint, Options, Region, check_general_purpose, check_url,
};
use std::time::Duration;

pub(super) static HINTS: Hints = Hints {
    no_credentials: "no credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile in ~/.aws, or \
        rsm.config.storage.aws.access.key.id and rsm.config.storage.aws.secret.access.key; on an EC2 instance with a role, \
        set worker.aws.instance.metadata=true",
    credentials: "rsm.config.storage.aws.access.key.id and rsm.config.storage.aws.secret.access.key",
    endpoint: "rsm.config.storage.s3.endpoint.url",
};

const NETWORK: NetworkKeys = NetworkKeys {
    proxy_url: s3::PROXY_URL,
    proxy_user: s3::PROXY_USER,
    proxy_password: s3::PROXY_PASSWORD,
    trust_store: s3::TRUSTSTORE_LOCATION,
    trust_store_password: s3::TRUSTSTORE_PASSWORD,
};

pub(super) fn options(settings: &Settings, bucket: String) -> Result<Options, NodeError> {
    check_general_purpose(&bucket).map_err(|error| NodeError::Config(format!("node.tiered.storage: {error}")))?;

    let endpoint = Endpoint {
        bucket,
        region: Region::resolve(owned(settings, s3::REGION), "us-east-1"),
        url: endpoint_url(settings)?,
        path_style: settings.get(s3::PATH_STYLE),
        ..Endpoint::default()
    };
    let Network { retries, timeout, proxy, trust_store } = NETWORK.read(settings)?;

    Ok(Options {
        role: role(settings),
        sts_endpoint: sts_endpoint(settings)?,
        proxy,
        trust_store,
        encryption: encryption(settings)?,
        ..Options::new(endpoint, credentials(settings)?, retries, timeout)
    })
}

fn checked(key: TextKey, url: Option<String>) -> Result<Option<String>, NodeError> {
    url.as_deref().map_or(Ok(()), check_url).map_err(|error| invalid(key, &error))?;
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
