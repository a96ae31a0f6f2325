//! The HTTP client for the other workers of the group.

use axum::{
    body::Bytes,
    http::{HeaderName, Response, header, request::Parts},
};
use levada_env::{Disk, RealDisk, time::Duration};
use levada_tls::SslConfig;
use reqwest::{Client, Url, redirect::Policy};
use std::{error::Error, path::Path};
use tokio::sync::OnceCell;

/// Marks a request that another worker has forwarded.
pub(super) const FORWARDED: HeaderName = HeaderName::from_static("levada-forwarded");
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a response (invariant 9), and of a certificate file.
pub(super) const LARGEST: usize = 64 << 20;

/// Why there is no response from another worker.
#[derive(Debug)]
pub(super) enum PeerError {
    /// The worker did not receive the request.
    Unreachable(String),
    /// The worker may have executed the request.
    NoResponse(String),
}

/// Connects to other workers with the protocol of this worker's listener, so credentials received over TLS are never
/// forwarded in plaintext.
#[derive(Default)]
pub struct Peers {
    ssl: Option<SslConfig>,
    /// Created on first use, because a single node never needs it.
    client: OnceCell<Client>,
}

impl Peers {
    /// `ssl` has the certificates of an HTTPS listener, and is `None` for HTTP.
    pub fn new(ssl: Option<SslConfig>) -> Self {
        Self { ssl, client: OnceCell::new() }
    }

    /// Sends a request to the worker at `address`.
    pub(super) async fn send(&self, address: &str, parts: &Parts, body: Bytes) -> Result<Response<Bytes>, PeerError> {
        let client =
            self.client.get_or_try_init(|| async { self.make_client() }).await.map_err(PeerError::Unreachable)?;
        let mut request = client.request(parts.method.clone(), self.url(address, parts)?).header(FORWARDED, "true");
        // Forwarding `Host` makes the `Location` of a new connector name the worker that the user called.
        for name in [header::AUTHORIZATION, header::CONTENT_TYPE, header::ACCEPT, header::HOST, header::USER_AGENT] {
            if let Some(value) = parts.headers.get(&name) {
                request = request.header(name, value);
            }
        }
        for value in parts.headers.get_all(header::IF_MATCH) {
            request = request.header(header::IF_MATCH, value);
        }

        let mut reply = request.body(body).send().await.map_err(peer_error)?;
        let mut bytes = Vec::new();
        while let Some(chunk) = reply.chunk().await.map_err(peer_error)? {
            if bytes.len() + chunk.len() > LARGEST {
                return Err(PeerError::NoResponse(format!("its response exceeds {LARGEST} bytes")));
            }
            bytes.extend_from_slice(&chunk);
        }
        let mut response = Response::new(Bytes::from(bytes));
        *response.status_mut() = reply.status();
        for name in [
            header::CONTENT_TYPE,
            header::LOCATION,
            header::ALLOW,
            header::WWW_AUTHENTICATE,
            header::ETAG,
            crate::v1::FINDING_HEADER,
            crate::auth::audit::DRY_RUN,
        ] {
            for value in reply.headers().get_all(&name) {
                response.headers_mut().append(&name, value.clone());
            }
        }
        Ok(response)
    }

    fn url(&self, address: &str, parts: &Parts) -> Result<Url, PeerError> {
        let (scheme, path) = (if self.ssl.is_some() { "https" } else { "http" }, parts.uri.path());
        // Parsing drops segments such as `..`, and the request would then mean something else.
        let url = Url::parse(&format!("{scheme}://{address}{path}")).ok().filter(|url| url.path() == path);
        let mut url =
            url.ok_or_else(|| PeerError::Unreachable("its address and this path do not form a valid URL".to_owned()))?;
        url.set_query(parts.uri.query());
        Ok(url)
    }

    fn make_client(&self) -> Result<Client, String> {
        let ssl =
            self.ssl.clone().map_or_else(|| SslConfig::from_keys(&|_| None), Ok).map_err(|errors| errors.join("; "))?;
        let disk = RealDisk::new();
        Client::builder()
            .no_proxy()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            // Do not reuse connections. Only a failure to connect proves that a dead worker did not receive the
            // request.
            .pool_max_idle_per_host(0)
            .tls_backend_preconfigured(ssl.client(&|path| disk.read_file(Path::new(path), LARGEST as u64))?)
            .build()
            .map_err(|cause| cause.to_string())
    }
}

fn peer_error(error: reqwest::Error) -> PeerError {
    let mut cause: &dyn Error = &error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    if error.is_connect() {
        PeerError::Unreachable(cause.to_string())
    } else {
        PeerError::NoResponse(cause.to_string())
    }
}
