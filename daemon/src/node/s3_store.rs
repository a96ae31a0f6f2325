//! Opens the S3 bucket of tiered storage and checkpoints from the node's settings.

use super::{NodeError, store_adapter::StoreAdapter};
use crate::config::{
    Settings,
    keys::{self, broker::s3},
};
use levada_s3::{CredentialSource, Endpoint, Options, S3Store};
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

fn setting_or_variable(setting: Option<&str>, variables: [&str; 2]) -> Option<String> {
    let inherited =
        || variables.into_iter().filter_map(|name| std::env::var(name).ok()).find(|value| !value.is_empty());
    setting.map(str::to_owned).or_else(inherited)
}

/// The broker's view of a prefix of the bucket. It sends no request.
pub(super) fn open(settings: &Settings, bucket: String, prefix: String) -> Result<StoreAdapter, NodeError> {
    if bucket.ends_with(DIRECTORY_BUCKET_SUFFIX) {
        return Err(NodeError::Config(format!(
            "node.tiered.storage: {bucket} is an S3 directory bucket, whose listings are not sorted; use a general purpose bucket"
        )));
    }
    let credentials = match (settings.get(s3::ACCESS_KEY_ID), settings.get(s3::SECRET_ACCESS_KEY)) {
        (Some(id), Some(secret)) => {
            CredentialSource::Keys { access_key: id.to_owned().into(), secret_key: secret.to_owned().into() }
        }
        (None, None) => CredentialSource::Chain,
        _ => {
            let (id, secret) = (s3::ACCESS_KEY_ID.name, s3::SECRET_ACCESS_KEY.name);
            return Err(NodeError::Config(format!("set both {id} and {secret}, or neither")));
        }
    };
    // DescribeConfigs shows the address (invariant 12).
    if settings.get(s3::ENDPOINT_URL).is_some_and(|url| url.contains('@')) {
        let (url, secret) = (s3::ENDPOINT_URL.name, s3::SECRET_ACCESS_KEY.name);
        return Err(NodeError::Config(format!("{url} must not contain a user or a password: use {secret}")));
    }
    levada_s3::use_instance_metadata(settings.get(keys::worker::AWS_INSTANCE_METADATA));
    let region = setting_or_variable(settings.get(s3::REGION), ["AWS_REGION", "AWS_DEFAULT_REGION"]);
    let endpoint = Endpoint {
        bucket,
        region: region.unwrap_or_else(|| "us-east-1".to_owned()),
        url: setting_or_variable(settings.get(s3::ENDPOINT_URL), ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
        path_style: settings.get(s3::PATH_STYLE),
        ..Endpoint::default()
    };
    let options = Options::new(endpoint, credentials, RETRIES, TIMEOUT);

    let store =
        S3Store::new(options).map_err(|error| NodeError::Config(format!("{}: {error}", s3::ENDPOINT_URL.name)))?;
    Ok(StoreAdapter::new(Arc::new(store), prefix, NO_CREDENTIALS))
}
