//! Obtains access tokens from Google's kinds of credentials.

use crate::{
    GcsCredentials, Token,
    backend::{Credential, TokenClient, TokenHttp, query, read_secret_file, variable},
    google_file::{GoogleFile, ServiceAccount},
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::{Request, Response};
use levada_connector_api::config::Secret;
use levada_store::{Error, ErrorKind, Progress, Result, Watch, allows_instance_metadata};
use parking_lot::Mutex;
use reqsign_core::{Context, FileRead, HttpSend, OsEnv, ProvideCredential};
use reqsign_google::StaticCredentialProvider;
use ring::{rand::SystemRandom, signature::RSA_PKCS1_SHA256};
use serde_json::json;
use std::{path::Path, pin::pin, sync::Arc, time::SystemTime};

const STORAGE_SCOPE: &str = "https://www.googleapis.com/auth/devstorage.read_write";
/// A federated token needs this scope to impersonate a service account.
const PLATFORM_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";

pub(super) fn load(source: &GcsCredentials, tokens: &TokenClient, watch: &Watch<'_>) -> Result<Credential> {
    load_scoped(source, None, tokens, watch)
}

/// A token for `scopes`, which spaces separate, or else for storage. Files are read each time, so that a replaced key is
/// used without a restart.
pub(crate) fn load_scoped(
    source: &GcsCredentials,
    scopes: Option<&str>,
    tokens: &TokenClient,
    watch: &Watch<'_>,
) -> Result<Credential> {
    let from_file = |path: &str| {
        let unusable = |cause| Error::credential_provider(format!("{path} can't be used: {cause}"), false);
        redeem(GoogleFile::parse(&read_secret_file(path)?.into()).map_err(unusable)?, scopes, tokens, watch)
    };

    let token = match source {
        GcsCredentials::Anonymous => return Ok(Credential::Anonymous),
        GcsCredentials::Token(issuer) => issuer.issue(),
        GcsCredentials::Json(json) => redeem(GoogleFile::parse_inline(json)?, scopes, tokens, watch),
        GcsCredentials::File(path) => from_file(path),
        GcsCredentials::Default => match default_file() {
            Some(path) => from_file(&path),
            None if allows_instance_metadata() => from_metadata_server(scopes, tokens, watch),
            None => {
                Err(Error::new(ErrorKind::MissingCredentials, "no credentials for Google Cloud Storage were found"))
            }
        },
    };
    token.map(Credential::Bearer)
}

fn default_file() -> Option<String> {
    variable("GOOGLE_APPLICATION_CREDENTIALS").or_else(|| {
        let directory =
            variable("CLOUDSDK_CONFIG").or_else(|| Some(format!("{}/.config/gcloud", variable("HOME")?)))?;
        Some(format!("{directory}/application_default_credentials.json")).filter(|path| Path::new(path).exists())
    })
}

fn from_metadata_server(scopes: Option<&str>, tokens: &TokenClient, watch: &Watch<'_>) -> Result<Token> {
    let host = variable("GCE_METADATA_HOST").unwrap_or_else(|| "metadata.google.internal".to_owned());
    let query =
        scopes.map(|scopes| format!("?{}", query(&[("scopes", &scopes.replace(' ', ","))]))).unwrap_or_default();
    let url = format!("http://{host}/computeMetadata/v1/instance/service-accounts/default/token{query}");
    tokens.ask_metadata(watch, &url, ("metadata-flavor", "Google"))
}

fn redeem(file: GoogleFile, scopes: Option<&str>, tokens: &TokenClient, watch: &Watch<'_>) -> Result<Token> {
    match file {
        GoogleFile::ServiceAccount(account) => {
            let assertion = assertion(&account, scopes.unwrap_or(STORAGE_SCOPE), SystemTime::now())?;
            let grant = [("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"), ("assertion", &assertion)];
            tokens.redeem(watch, &account.token_endpoint, &grant)
        }
        GoogleFile::User { token_endpoint, client_id, client_secret, refresh_token } => {
            let grant = [
                ("grant_type", "refresh_token"),
                ("client_id", &client_id),
                ("client_secret", client_secret.reveal()),
                ("refresh_token", refresh_token.reveal()),
                ("scope", scopes.unwrap_or_default()),
            ];
            tokens.redeem(watch, &token_endpoint, &grant)
        }
        GoogleFile::Exchange(json) => exchange(&json, tokens, watch),
    }
}

/// The JWT with which a service account asks for a token (RFC 7523). reqsign would sign it with the crate `rsa`, whose
/// timing leaks private keys.
fn assertion(account: &ServiceAccount, scopes: &str, now: SystemTime) -> Result<String> {
    let issued = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut header = json!({"alg": "RS256", "typ": "JWT"});
    if let Some(id) = &account.key_id {
        header["kid"] = id.as_str().into();
    }
    let claims = json!({
        "iss": account.email,
        "scope": scopes,
        "aud": account.token_endpoint,
        "iat": issued,
        "exp": issued + 3600,
    });
    let message = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");

    let mut signature = vec![0; account.key.public().modulus_len()];
    let signed = account.key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message.as_bytes(), &mut signature);
    signed.map_err(|_| Error::credential_provider("the service account's key can't sign".to_owned(), false))?;
    Ok(format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}

/// Lets reqsign follow a file for federation or impersonation. It gets no way to run a program.
fn exchange(json: &Secret, tokens: &TokenClient, watch: &Watch<'_>) -> Result<Token> {
    let io = ExchangeIo { http: tokens.http.clone(), failure: Arc::default() };
    let context = Context::new().with_env(OsEnv).with_file_read(io.clone()).with_http_send(io.clone());
    let provider = StaticCredentialProvider::new(json.reveal()).with_scope(PLATFORM_SCOPE);

    let provided = pin!(provider.provide_credential(&context));
    let credential = tokens.runtime.block_on("the token service", watch, &Progress::default(), provided)?;

    let failed = |cause: &str| Error::credential_provider(format!("the token exchange failed: {cause}"), false);
    let credential =
        credential.map_err(|cause| io.failure.lock().take().unwrap_or_else(|| failed(&cause.to_string())))?;
    let token = credential.and_then(|credential| credential.token).ok_or_else(|| failed("it gave no token"))?;
    Ok(Token { value: token.access_token.into(), expiry: token.expires_at.map(|expiry| expiry.as_system_time()) })
}

/// reqsign's access to files and token services. It keeps the typed cause of a failure.
#[derive(Clone, Debug)]
struct ExchangeIo {
    http: TokenHttp,
    failure: Arc<Mutex<Option<Error>>>,
}

impl ExchangeIo {
    fn fail(&self, error: Error) -> reqsign_core::Error {
        *self.failure.lock() = Some(error);
        reqsign_core::Error::unexpected("a step of the exchange failed")
    }
}

impl FileRead for ExchangeIo {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        read_secret_file(path).map(String::into_bytes).map_err(|error| self.fail(error))
    }
}

impl HttpSend for ExchangeIo {
    async fn http_send(&self, request: Request<Bytes>) -> reqsign_core::Result<Response<Bytes>> {
        self.http.send(request).await.map_err(|error| self.fail(error))
    }
}
