//! Parses Google's files of credentials.

use levada_connector_api::config::Secret;
use levada_store::{Error, Result};
use ring::signature::RsaKeyPair;
use rustls::pki_types::{PrivateKeyDer, pem::PemObject};
use serde_json::Value;

const TOKEN_ENDPOINT: &str = "https://oauth2.googleapis.com/token";

/// The credentials in a file.
#[derive(Debug)]
#[cfg_attr(not(feature = "gcs"), expect(dead_code, reason = "without the backend, a file is only validated"))]
pub(crate) enum GoogleFile {
    ServiceAccount(Box<ServiceAccount>),
    User {
        token_endpoint: String,
        client_id: String,
        client_secret: Secret,
        refresh_token: Secret,
    },
    /// Workload identity federation or impersonation, which exchange one token for another. It holds the whole file.
    Exchange(Secret),
}

/// A service account's key.
#[derive(Debug)]
#[cfg_attr(not(feature = "gcs"), expect(dead_code, reason = "without the backend, a file is only validated"))]
pub(crate) struct ServiceAccount {
    pub token_endpoint: String,
    pub email: String,
    pub key_id: Option<String>,
    pub key: RsaKeyPair,
}

impl GoogleFile {
    pub(crate) fn parse(json: &Secret) -> Result<Self> {
        let invalid = |reason: &str| Error::config(format!("the Google credentials are not valid: {reason}"));

        // A syntax error gives a position, and quotes nothing.
        let file: Value =
            serde_json::from_str(json.reveal()).map_err(|cause| invalid(&format!("not JSON: {cause}")))?;
        let optional = |name: &str| file.get(name).and_then(Value::as_str).map(str::to_owned);
        let required = |name: &str| optional(name).ok_or_else(|| invalid(&format!("the field {name} is missing")));
        let token_endpoint = optional("token_uri").unwrap_or_else(|| TOKEN_ENDPOINT.to_owned());

        match required("type")?.as_str() {
            "service_account" => Ok(Self::ServiceAccount(Box::new(ServiceAccount {
                token_endpoint,
                email: required("client_email")?,
                key_id: optional("private_key_id"),
                key: rsa_key(&required("private_key")?)
                    .ok_or_else(|| invalid("private_key is not an RSA key in PEM"))?,
            }))),
            "authorized_user" => Ok(Self::User {
                token_endpoint,
                client_id: required("client_id")?,
                client_secret: required("client_secret")?.into(),
                refresh_token: required("refresh_token")?.into(),
            }),
            "external_account" if file["credential_source"].get("executable").is_some() => {
                Err(invalid("Levada runs no program for a token; use a file or a URL as the credential_source"))
            }
            "external_account" | "impersonated_service_account" => Ok(Self::Exchange(json.clone())),
            _ => Err(invalid(
                "the type must be service_account, authorized_user, external_account or impersonated_service_account",
            )),
        }
    }

    /// Parses credentials from a configuration. Those of federation name a local file and a URL to send it to, so only
    /// someone who can put a file on the worker may give them.
    pub(crate) fn parse_inline(json: &Secret) -> Result<Self> {
        match Self::parse(json)? {
            Self::Exchange(_) => Err(Error::config(
                "Google credentials for federation or impersonation are accepted only from a file; save them on the \
                 worker, and give the file's path"
                    .to_owned(),
            )),
            file => Ok(file),
        }
    }
}

fn rsa_key(pem: &str) -> Option<RsaKeyPair> {
    match PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok()? {
        PrivateKeyDer::Pkcs1(key) => RsaKeyPair::from_der(key.secret_pkcs1_der()).ok(),
        key => RsaKeyPair::from_pkcs8(key.secret_der()).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_says_what_is_wrong_and_quotes_nothing() {
        for (json, expected) in [
            ("hunter2", "not JSON"),
            (r#""hunter2""#, "the field type is missing"),
            (r#"{"type": "hunter2"}"#, "must be service_account"),
            (r#"{"type": "service_account", "private_key": "hunter2"}"#, "the field client_email is missing"),
            (r#"{"type": "service_account", "client_email": "e", "private_key": "hunter2"}"#, "not an RSA key"),
            (r#"{"type": "external_account", "credential_source": {"executable": "hunter2"}}"#, "runs no program"),
            (r#"{"type": "external_account", "audience": "hunter2"}"#, "only from a file"),
        ] {
            let message = GoogleFile::parse_inline(&json.to_owned().into()).unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
            assert!(!message.contains("hunter2"), "{message}");
        }
    }
}
