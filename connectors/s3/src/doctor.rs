//! Diagnoses problems with a bucket, for validation, `levada doctor` and task failures.

use crate::config::StoreSettings;
use levada_connector_api::{ConnectorError, config::KeyError};
use levada_s3::Endpoint;
use levada_store::{CredentialFault, Error, ErrorKind, Outage};

/// Errors that a retry does not fix. They prevent the creation of the connector.
pub(crate) fn errors(store: &StoreSettings) -> Vec<KeyError> {
    found(store, false)
}

/// Problems that are transient or affect only some requests. The connector is created anyway, and retries.
pub(crate) fn advice(store: &StoreSettings) -> Vec<KeyError> {
    found(store, true)
}

fn found(store: &StoreSettings, transient: bool) -> Vec<KeyError> {
    let Err(error) = store.quick_client().and_then(|client| client.check(&())) else { return Vec::new() };
    // Credentials that may write objects need not be allowed to list them, and a proxy may reject only listings.
    let is_transient = matches!(
        error.kind(),
        ErrorKind::Transient(_) | ErrorKind::Denied(_) | ErrorKind::NoResource | ErrorKind::Unexplained
    );
    if is_transient != transient {
        return Vec::new();
    }

    let lacks_credentials = matches!(
        error.kind(),
        ErrorKind::MissingCredentials
            | ErrorKind::CredentialProvider
            | ErrorKind::Transient(Outage::CredentialProvider)
    );
    let (key, message) = match remedy(store, &error) {
        Some((key, remedy)) => (key, format!("{error}; {remedy}")),
        None if lacks_credentials => (store.keys.access_key, error.to_string()),
        None => (store.keys.bucket, error.to_string()),
    };
    vec![KeyError { key: key.to_owned(), message }]
}

/// The key that an error concerns, and the fix.
pub(crate) fn remedy(store: &StoreSettings, error: &Error) -> Option<(&'static str, String)> {
    let (keys, Endpoint { bucket, url, .. }) = (&store.keys, &store.options.endpoint);
    Some(match error.kind() {
        ErrorKind::Transient(Outage::Unreachable) => {
            let place = if url.is_some() { keys.endpoint } else { keys.region };
            (place, format!("check {place} and the network path to it"))
        }
        ErrorKind::NoBucket => (keys.bucket, format!("create bucket {bucket}, or set {}", keys.bucket)),
        ErrorKind::Unauthenticated(CredentialFault::UnknownKey) => {
            (keys.access_key, format!("set {} to a key that exists", keys.access_key))
        }
        ErrorKind::Unauthenticated(CredentialFault::WrongSecret) => {
            (keys.secret_key, format!("set {} to the secret of {}", keys.secret_key, keys.access_key))
        }
        ErrorKind::Unauthenticated(CredentialFault::Expired) => {
            (keys.access_key, "the temporary credentials have expired; provide new ones".to_owned())
        }
        ErrorKind::Transient(Outage::ClockSkew) => (keys.endpoint, "correct this machine's clock".to_owned()),
        ErrorKind::WrongRegion => (keys.region, format!("set {} to the bucket's region", keys.region)),
        ErrorKind::Denied(_) | ErrorKind::Forbidden | ErrorKind::Unauthenticated(CredentialFault::Unstated) => {
            let permissions = "s3:ListBucket, s3:GetObject, s3:PutObject and s3:AbortMultipartUpload";
            (keys.access_key, format!("allow {permissions} on bucket {bucket} to these credentials"))
        }
        ErrorKind::Transient(Outage::InvalidResponse) if url.is_some() => (
            keys.endpoint,
            format!("check that {} is the address of an S3 API, and not of a web console", keys.endpoint),
        ),
        // Their messages name the fix.
        _ => return None,
    })
}

/// The message of an error, with its fix if one is known.
pub(crate) fn with_fix(store: &StoreSettings, error: &Error) -> String {
    remedy(store, error).map_or_else(|| error.to_string(), |(_, fix)| format!("{error}; {fix}"))
}

/// Converts an error of the store, and adds the key to set.
pub(crate) fn explained(store: &StoreSettings, error: Error) -> ConnectorError {
    ConnectorError { message: with_fix(store, &error), ..error.into() }
}
