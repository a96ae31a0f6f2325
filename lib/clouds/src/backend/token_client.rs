//! Obtains access tokens from OAuth endpoints and metadata services.

use super::wire::{query, receive, without_secret};
use crate::Token;
use bytes::Bytes;
use http::{Request, Response, header::CONTENT_TYPE};
use levada_store::{
    Error, ErrorKind, Progress, Proxy, Result, Runtime, Watch, allows_instance_metadata, http_client, root_cause,
    through_proxy,
};
use reqwest::Url;
use rustls::ClientConfig;
use serde_json::Value;
use std::{
    net::{IpAddr, Ipv6Addr},
    pin::pin,
    sync::Arc,
    time::{Duration, SystemTime},
};

/// Time for a whole request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Limit of a response (invariant 9).
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// A token that claims a longer life is renewed after this time.
const LONGEST_LIFE: Duration = Duration::from_secs(24 * 3600);
/// One of these headers is in each request to a service for Azure's managed identities.
const AZURE_IDENTITY_HEADERS: [&str; 2] = ["metadata", "x-identity-header"];
/// The fields of a grant that prove the client's identity.
const SECRET_FIELDS: [&str; 4] = ["assertion", "client_assertion", "client_secret", "refresh_token"];
/// The IPv6 addresses of the metadata services of AWS and Google Cloud.
const METADATA_V6: [Ipv6Addr; 2] =
    [Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254), Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)];

/// Sends blocking requests for tokens.
#[derive(Debug)]
pub(crate) struct TokenClient {
    pub runtime: Arc<Runtime>,
    pub http: TokenHttp,
}

impl TokenClient {
    /// Posts a grant to an OAuth endpoint.
    pub(crate) fn redeem(&self, watch: &Watch<'_>, endpoint: &str, grant: &[(&str, &str)]) -> Result<Token> {
        let request = Request::post(endpoint).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        self.request_token(watch, &self.http, request.body(query(grant).into()))
            .map_err(|error| without_grant(error, grant))
    }

    /// Asks a metadata service, which requires `header` as proof that the request is deliberate.
    pub(crate) fn ask_metadata(&self, watch: &Watch<'_>, url: &str, header: (&str, &str)) -> Result<Token> {
        let direct = TokenHttp { is_for_metadata: true, ..self.http.clone() };
        self.request_token(watch, &direct, Request::get(url).header(header.0, header.1).body(Bytes::new()))
    }

    fn request_token(
        &self,
        watch: &Watch<'_>,
        http: &TokenHttp,
        request: http::Result<Request<Bytes>>,
    ) -> Result<Token> {
        let request = request.map_err(|_| invalid_url())?;
        let sent = pin!(http.send(request));
        let response = self.runtime.block_on("the token service", watch, &Progress::default(), sent)??;

        let no_token =
            || Error::credential_provider("the token service's response has no access token".to_owned(), true);
        parse_token(response.body(), SystemTime::now()).ok_or_else(no_token)
    }
}

/// How token services are reached. Tokens are renewed rarely, so no connection is kept.
#[derive(Clone, Debug)]
pub(crate) struct TokenHttp {
    tls: ClientConfig,
    /// Without one, the environment's proxy is used.
    proxy: Option<Proxy>,
    /// Whether every request is for a metadata service, whatever its address.
    is_for_metadata: bool,
}

impl TokenHttp {
    pub(super) fn new(tls: ClientConfig, proxy: Option<Proxy>) -> Self {
        Self { tls, proxy, is_for_metadata: false }
    }

    /// Sends a request, and fails unless its response is successful.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let request = reqwest::Request::try_from(request).map_err(|_| invalid_url())?;
        let service = request.url().origin().ascii_serialization();
        let is_for_azure = AZURE_IDENTITY_HEADERS.iter().any(|name| request.headers().contains_key(*name));
        let unreachable = |cause: reqwest::Error| {
            Error::credential_provider(
                format!("the token service {service} can't be reached: {}", root_cause(&cause)),
                true,
            )
        };

        let response = self.client_for(request.url())?.execute(request).await.map_err(unreachable)?;
        let response = receive(response, MAX_RESPONSE_BYTES, &Progress::default()).await.map_err(unreachable)?;

        let status = response.status();
        if !status.is_success() {
            let reason = oauth_error(response.body());

            // Azure's service responds like this during its updates.
            let is_updating = is_for_azure && matches!(status.as_u16(), 404 | 410);
            let is_transient = is_updating || status.is_server_error() || status == 429;

            let outcome = if is_transient { "is unavailable" } else { "rejects the credentials" };
            let message = format!("the token service {service} {outcome}: {reason}status {}", status.as_u16());
            return Err(Error::credential_provider(message, is_transient));
        }
        Ok(response.map(Bytes::from))
    }

    fn client_for(&self, url: &Url) -> Result<reqwest::Client> {
        // A file for federation may name a metadata service as the source of its token.
        let is_metadata = self.is_for_metadata || is_metadata_address(url);
        if is_metadata && !allows_instance_metadata() {
            let message = "the credentials need a metadata service; allow that in the worker's settings";
            return Err(Error::new(ErrorKind::MissingCredentials, message));
        }

        let builder = match &self.proxy {
            _ if is_metadata => through_proxy(None)?,
            Some(proxy) => through_proxy(Some(proxy))?,
            None => reqwest::Client::builder(),
        };
        http_client(builder.timeout(TIMEOUT), self.tls.clone())
    }
}

/// The log's masks lack the secrets from the environment and from key files, and a service's error may repeat them.
fn without_grant(error: Error, grant: &[(&str, &str)]) -> Error {
    let message = error.to_string();
    let secrets = grant.iter().filter(|(name, _)| SECRET_FIELDS.contains(name));
    let masked = secrets.fold(message.clone(), |text, (_, secret)| without_secret(&text, secret));

    if masked == message { error } else { Error::new(error.kind(), masked) }
}

fn invalid_url() -> Error {
    Error::credential_provider("the address of the token service is not a valid URL".to_owned(), false)
}

fn is_metadata_address(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']', '.']);
    match host.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(IpAddr::V4(address)) => address.is_link_local(),
        Ok(IpAddr::V6(address)) => address.is_unicast_link_local() || METADATA_V6.contains(&address),
        Err(_) => matches!(host, "metadata" | "metadata.google.internal" | "metadata.goog"),
    }
}

fn parse_token(body: &[u8], now: SystemTime) -> Option<Token> {
    let response: Value = serde_json::from_slice(body).ok()?;
    let value = response["access_token"].as_str().filter(|token| !token.is_empty())?;

    // Azure's older endpoints give the number as a string.
    let life = &response["expires_in"];
    let seconds = life.as_u64().or_else(|| life.as_str()?.parse().ok());
    let expiry = seconds.map(|seconds| now + Duration::from_secs(seconds).min(LONGEST_LIFE));
    Some(Token { value: value.to_owned().into(), expiry })
}

/// The standard fields of an error, each followed by a separator. Other parts of a response may repeat the request.
fn oauth_error(body: &[u8]) -> String {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let fields = [&response["error"], &response["error_description"], &response["error"]["message"]];
    fields.into_iter().filter_map(|field| field.as_str()?.lines().next()).flat_map(|line| [line, "; "]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_services_are_recognized_by_their_address() {
        let is_metadata = |host: &str| is_metadata_address(&Url::parse(&format!("http://{host}/token")).unwrap());

        let metadata = [
            "169.254.169.254",
            "0xa9fea9fe",
            "[::ffff:169.254.169.254]",
            "[fd00:ec2::254]",
            "Metadata.google.internal.",
        ];
        assert_eq!(metadata.map(is_metadata), [true; 5]);
        assert_eq!(["127.0.0.1:80", "sts.googleapis.com", "metadata.example.com"].map(is_metadata), [false; 3]);
    }

    #[test]
    fn a_token_expires_after_its_life_but_within_a_day() {
        let life = |field: &str| {
            let token = parse_token(format!(r#"{{"access_token": "t"{field}}}"#).as_bytes(), SystemTime::UNIX_EPOCH);
            token.unwrap().expiry.map(|expiry| expiry.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs())
        };

        assert_eq!(life(r#", "expires_in": 60"#), Some(60));
        assert_eq!(life(r#", "expires_in": "60""#), Some(60));
        assert_eq!(life(r#", "expires_in": 18446744073709551615"#), Some(86400));
        assert_eq!(life(""), None);
    }
}
