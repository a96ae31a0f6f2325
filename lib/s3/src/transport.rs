//! The SDK's HTTP client: reqwest, with Levada's trust settings and bounded responses.

use crate::{
    error::TransportError,
    exchange::{Exchange, Expect},
    tls,
};
use aws_smithy_runtime_api::client::{
    http::{HttpClient, HttpConnector, HttpConnectorFuture, HttpConnectorSettings, SharedHttpConnector},
    orchestrator::{HttpRequest, HttpResponse},
    result::ConnectorError,
    runtime_components::RuntimeComponents,
};
use aws_smithy_types::body::SdkBody;
use bytes::Bytes;
use levada_store::{Proxy, Result, TrustStoreFile, counted_body, http_client, root_cause, through_proxy};
use reqwest::{
    ClientBuilder, Method, Url,
    header::{EXPIRES, HeaderMap},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// Time for a whole request to a service that issues credentials.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(10);
/// Limit of a response that is not an object (invariant 9). A listing of 1,000 keys of the greatest length has about 6 MB.
const MAX_DOCUMENT_BYTES: usize = 16 * 1024 * 1024;

#[derive(Clone, Debug)]
pub(crate) struct Transport {
    http: reqwest::Client,
    /// Replaces the URL of every request. Only for requests without a signature.
    redirect: Option<Url>,
    /// Set when a request fails in a way that a retry may clear.
    unavailable: Arc<AtomicBool>,
}

impl Transport {
    /// For the store, which is reached through the configured proxy only.
    pub(crate) fn for_store(proxy: Option<&Proxy>, trust_store: Option<&TrustStoreFile>) -> Result<Self> {
        Self::new(through_proxy(proxy)?, trust_store, Arc::default())
    }

    /// For STS and single sign-on, which are reached through the proxy of the environment.
    pub(crate) fn for_token_services(
        trust_store: Option<&TrustStoreFile>,
        unavailable: Arc<AtomicBool>,
    ) -> Result<Self> {
        Self::new(reqwest::Client::builder().timeout(CREDENTIALS_TIMEOUT), trust_store, unavailable)
    }

    /// For the container's and the instance's credentials, which must never pass a proxy.
    pub(crate) fn for_local_services(unavailable: Arc<AtomicBool>) -> Result<Self> {
        Self::new(reqwest::Client::builder().no_proxy().timeout(CREDENTIALS_TIMEOUT / 2), None, unavailable)
    }

    fn new(builder: ClientBuilder, trust_store: Option<&TrustStoreFile>, unavailable: Arc<AtomicBool>) -> Result<Self> {
        let http = http_client(builder, tls::config(trust_store)?)?;
        Ok(Self { http, redirect: None, unavailable })
    }

    pub(crate) fn redirected(self, redirect: Option<Url>) -> Self {
        Self { redirect, ..self }
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, TransportError> {
        let exchange = request.extension::<Arc<Exchange>>().cloned();
        let url = self.redirect.clone().map_or_else(|| unchanged_url(request.uri()), Ok)?;
        let endpoint = url.origin().ascii_serialization();
        let unreachable = |error: reqwest::Error| {
            self.unavailable.store(true, Ordering::Relaxed);
            let cause = if error.is_timeout() { "no response in time".to_owned() } else { root_cause(&error) };
            TransportError::Unreachable { endpoint: endpoint.clone(), cause }
        };
        let method = Method::from_bytes(request.method().as_bytes()).map_err(|_| TransportError::InvalidUrl)?;
        // Some stores require a length even where there is no body.
        let lacks_length = method == Method::POST && !request.headers().contains_key("content-length");
        let mut outgoing = self.http.request(method, url);
        for (name, value) in request.headers().iter_bytes() {
            outgoing = outgoing.header(name, value);
        }
        let body = Bytes::from_owner(InMemory(request.into_body()));
        outgoing = match &exchange {
            _ if body.is_empty() && lacks_length => outgoing.header("content-length", "0"),
            _ if body.is_empty() => outgoing,
            Some(exchange) => outgoing.body(counted_body([body], Arc::clone(&exchange.progress))),
            None => outgoing.body(body),
        };
        let mut response = outgoing.send().await.map_err(unreachable)?;
        let (status, headers) = (response.status(), response.headers().clone());
        let expect = exchange.as_ref().map_or(Expect::Status, |exchange| exchange.expect);
        if let Some(exchange) = &exchange {
            exchange.head.get_or_init(|| (status.as_u16(), headers.clone()));
        }
        if expect == Expect::Stream && status.is_success() {
            return sdk_response(status.as_u16(), &headers, SdkBody::from_body_1_x(reqwest::Body::from(response)));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            if body.len() + chunk.len() > MAX_DOCUMENT_BYTES {
                return Err(TransportError::InvalidResponse(format!(
                    "the response exceeds {MAX_DOCUMENT_BYTES} bytes"
                )));
            }
            body.extend_from_slice(&chunk);
            if let Some(exchange) = &exchange {
                exchange.progress.received.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            }
        }
        if status.is_success() {
            body = expect.with_standard_root(body);
            if let Some(reason) = expect.violation(&headers, &body) {
                return Err(TransportError::InvalidResponse(reason));
            }
        } else if status.is_server_error() || status == 429 || String::from_utf8_lossy(&body).contains("Throttling") {
            self.unavailable.store(true, Ordering::Relaxed);
        }
        sdk_response(status.as_u16(), &headers, SdkBody::from(body))
    }
}

impl HttpClient for Transport {
    fn http_connector(&self, _: &HttpConnectorSettings, _: &RuntimeComponents) -> SharedHttpConnector {
        SharedHttpConnector::new(self.clone())
    }
}

impl HttpConnector for Transport {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let transport = self.clone();
        HttpConnectorFuture::new(async move {
            transport.send(request).await.map_err(|error| ConnectorError::io(Box::new(error)))
        })
    }
}

/// Parses a URL, unless that would resolve dot segments or otherwise change its path, and so address another object.
fn unchanged_url(text: &str) -> Result<Url, TransportError> {
    let url = Url::parse(text).map_err(|_| TransportError::InvalidUrl)?;
    let before_query = text.split('?').next().unwrap_or_default();
    let path = before_query.splitn(4, '/').nth(3).unwrap_or_default();
    if url.path().strip_prefix('/') == Some(path) { Ok(url) } else { Err(TransportError::InvalidUrl) }
}

fn sdk_response(status: u16, headers: &HeaderMap, body: SdkBody) -> Result<HttpResponse, TransportError> {
    let invalid = |cause| TransportError::InvalidResponse(format!("the response is invalid: {cause}"));
    let mut response = HttpResponse::new(status.try_into().map_err(invalid)?, body);
    // The uploader of an object chooses some of its headers. The SDK fails on an `Expires` that is not a date, and on
    // values that are not text.
    for (name, value) in headers.iter().filter(|(name, _)| **name != EXPIRES) {
        if let Ok(value) = value.to_str() {
            response.headers_mut().try_append(name.as_str().to_owned(), value.to_owned()).map_err(invalid)?;
        }
    }
    Ok(response)
}

/// Lends the bytes of a request's body without a copy. This crate never sends a streaming body.
struct InMemory(SdkBody);

impl AsRef<[u8]> for InMemory {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_never_normalized() {
        let accepted = |path: &str| unchanged_url(&format!("http://127.0.0.1{path}")).is_ok();
        assert_eq!(["", "/", "/b//k%20?x-id=/../", "/b/..k/k."].map(accepted), [true; 4]);
        assert_eq!(["/b/../k", "/b/./k", "/b/%2e%2E/k", "/b/k/..", "/b\\k"].map(accepted), [false; 5]);
    }
}
