//! Diagnoses problems with a bucket, for validation, `levada doctor` and task failures.

use crate::config::StoreSettings;
use levada_clouds::Cloud;
use levada_connector_api::{ConnectorError, Diagnostic, Severity, config::KeyError};
use levada_store::{Access, CredentialFault, Error, ErrorKind, Observer, Outage, Permission};

/// Abandons a request after a few seconds, even if its response still trickles in.
struct Impatient;

impl Observer for Impatient {
    fn cancelled(&self) -> bool {
        true
    }
}

/// Errors that a retry does not fix. They prevent the creation of the connector.
pub(crate) fn errors(store: &StoreSettings, prefix: &str) -> Vec<KeyError> {
    // Each save of a configuration waits for this, and an outage does not prevent the save.
    let found = check(store, prefix, Access::List, &Impatient);
    found.iter().filter(|error| !is_advice(error)).map(|error| key_error(store, error)).collect()
}

/// Problems that are transient or affect only some requests. The connector is created anyway, and retries.
pub(crate) fn advice(store: &StoreSettings, prefix: &str, access: Access<'_>) -> Vec<Diagnostic> {
    let report = |error: &Error| {
        let severity = if blocks(access, error) { Severity::Stalled } else { Severity::Note };
        Diagnostic::from(key_error(store, error)).with_severity(severity)
    };

    let found = check(store, prefix, access, &());
    found.iter().filter(|error| is_advice(error)).map(report).collect()
}

/// Whether no record moves while the error lasts. A sink can work although it may only write.
fn blocks(access: Access<'_>, error: &Error) -> bool {
    match error.kind() {
        ErrorKind::Denied(permission) => permission == Permission::Write || matches!(access, Access::Read),
        _ => true,
    }
}

fn check(store: &StoreSettings, prefix: &str, access: Access<'_>, observer: &dyn Observer) -> Vec<Error> {
    match store.quick_client() {
        Ok(client) => access.check(&*client, observer, prefix),
        Err(error) => vec![error],
    }
}

/// Credentials that may write objects need not be allowed to list them, and a proxy may reject only listings.
fn is_advice(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Transient(_) | ErrorKind::Denied(_) | ErrorKind::NoResource | ErrorKind::Unexplained
    )
}

fn key_error(store: &StoreSettings, error: &Error) -> KeyError {
    let concerns_credentials = matches!(
        error.kind(),
        ErrorKind::Denied(_)
            | ErrorKind::MissingCredentials
            | ErrorKind::CredentialProvider
            | ErrorKind::Transient(Outage::CredentialProvider)
    );
    let (key, message) = match remedy(store, error) {
        Some((key, remedy)) => (key, format!("{error}; {remedy}")),
        None if concerns_credentials => (store.keys.access_key, error.to_string()),
        None => (store.keys.bucket, error.to_string()),
    };
    KeyError { key: key.to_owned(), message }
}

/// The key that an error concerns, and the fix.
pub(crate) fn remedy(store: &StoreSettings, error: &Error) -> Option<(&'static str, String)> {
    let StoreSettings { keys, options } = store;
    let cloud = options.cloud();
    let has_endpoint = options.endpoint().is_some();
    let noun = if cloud == Cloud::Azure { "container" } else { "bucket" };
    let bucket = format!("{noun} {}", options.bucket());

    // The messages of S3's backend name the keys of its connectors themselves.
    if cloud != Cloud::S3
        && let Some(remedy) = credentials_remedy(store, error)
    {
        return Some((keys.secret_key, remedy));
    }

    Some(match error.kind() {
        ErrorKind::Transient(Outage::Unreachable) => {
            let place = if has_endpoint { keys.endpoint } else { keys.region };
            (place, format!("check {place} and the network path to it"))
        }
        ErrorKind::NoBucket => (keys.bucket, format!("create {bucket}, or set {}", keys.bucket)),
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
        ErrorKind::Immutable => {
            (keys.bucket, format!("{bucket} retains this object, so write to another prefix, or set {}", keys.bucket))
        }
        ErrorKind::WrongRegion => (keys.region, format!("set {} to the bucket's region", keys.region)),
        ErrorKind::Forbidden => (
            keys.access_key,
            format!("check the quota of {bucket}, and that these credentials and their account may use it"),
        ),
        ErrorKind::Unauthenticated(CredentialFault::Unstated) => {
            (keys.access_key, format!("check that these credentials and their account may use {bucket}"))
        }
        ErrorKind::Transient(Outage::InvalidResponse) if has_endpoint && cloud == Cloud::S3 => (
            keys.endpoint,
            format!("check that {} is the address of an S3 API, and not of a web console", keys.endpoint),
        ),
        ErrorKind::Transient(Outage::InvalidResponse) | ErrorKind::NoResource | ErrorKind::Unexplained
            if has_endpoint && cloud != Cloud::S3 =>
        {
            (keys.endpoint, format!("check that {} has the address of {}", keys.endpoint, cloud.name()))
        }
        // Their messages name the fix.
        _ => return None,
    })
}

/// The fix for an error that concerns the credentials of Google Cloud Storage or Azure.
fn credentials_remedy(store: &StoreSettings, error: &Error) -> Option<String> {
    let key = store.keys.secret_key;
    let account = store.keys.region;
    let is_azure = store.options.cloud() == Cloud::Azure;

    match error.kind() {
        ErrorKind::MissingCredentials => Some(format!(
            "set {key}; to use the machine's own identity instead, set cloud.instance.metadata=true for the worker"
        )),
        ErrorKind::Unauthenticated(CredentialFault::Expired) => Some(format!("set {key} to new credentials")),
        // Azure rejects a signature without saying whether the key or the account's name is wrong.
        ErrorKind::Unauthenticated(_) | ErrorKind::Forbidden if is_azure && account != key => {
            Some(format!("check {key} and {account}"))
        }
        ErrorKind::Unauthenticated(_) | ErrorKind::Forbidden | ErrorKind::CredentialProvider => {
            Some(format!("check {key}"))
        }
        _ => None,
    }
}

/// The message of an error, with its fix if one is known.
pub(crate) fn with_fix(store: &StoreSettings, error: &Error) -> String {
    remedy(store, error).map_or_else(|| error.to_string(), |(_, fix)| format!("{error}; {fix}"))
}

/// Converts an error of the store, and adds the key to set.
pub(crate) fn explained(store: &StoreSettings, error: Error) -> ConnectorError {
    ConnectorError { message: with_fix(store, &error), ..error.into() }
}
