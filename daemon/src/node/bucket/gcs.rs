//! Reads the settings of a bucket on Google Cloud Storage.

use super::{
    adapter::Hints,
    values::{NetworkKeys, conflict, endpoint, invalid, owned, secret},
};
use crate::{
    config::{Settings, keys::broker::gcs},
    node::NodeError,
};
use levada_clouds::{GcsCredentials, GcsOptions, check_gcs_json};

pub(super) static HINTS: Hints = Hints {
    no_credentials: "no credentials were found: set GOOGLE_APPLICATION_CREDENTIALS or \
        rsm.config.storage.gcs.credentials.path; to use the machine's service account, set \
        worker.cloud.instance.metadata=true",
    credentials: "rsm.config.storage.gcs.credentials.path or rsm.config.storage.gcs.credentials.json",
    endpoint: "rsm.config.storage.gcs.endpoint.url",
};

const NETWORK: NetworkKeys = NetworkKeys {
    proxy_url: gcs::PROXY_URL,
    proxy_user: gcs::PROXY_USER,
    proxy_password: gcs::PROXY_PASSWORD,
    trust_store: gcs::TRUSTSTORE_LOCATION,
    trust_store_password: gcs::TRUSTSTORE_PASSWORD,
};

pub(super) fn options(settings: &Settings, bucket: String) -> Result<GcsOptions, NodeError> {
    Ok(GcsOptions {
        endpoint: endpoint(settings, gcs::ENDPOINT_URL)?,
        kms_key: owned(settings, gcs::KMS_KEY_NAME),
        ..GcsOptions::new(bucket, credentials(settings)?, NETWORK.read(settings)?)
    })
}

fn credentials(settings: &Settings) -> Result<GcsCredentials, NodeError> {
    match (owned(settings, gcs::CREDENTIALS_PATH), secret(settings, gcs::CREDENTIALS_JSON)) {
        (Some(_), Some(_)) => Err(conflict(gcs::CREDENTIALS_PATH, gcs::CREDENTIALS_JSON)),
        (Some(path), None) => Ok(GcsCredentials::File(path)),
        (None, Some(json)) => {
            check_gcs_json(&json).map_err(|error| invalid(gcs::CREDENTIALS_JSON, &error))?;
            Ok(GcsCredentials::Json(json))
        }
        (None, None) if settings.get(gcs::CREDENTIALS_DEFAULT) => Ok(GcsCredentials::Default),
        (None, None) => Ok(GcsCredentials::Anonymous),
    }
}
