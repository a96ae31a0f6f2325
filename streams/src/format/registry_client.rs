//! HTTP requests to a schema registry. They block the calling stream thread, once for each schema.

use super::FormatError;
use levada_backoff::Backoff;
use levada_env::{Instant, thread};
use levada_registry_client::{MAX_RESPONSE_BYTES, MEDIA_TYPE, Request, Response, Route};
use levada_tls::{ServerVerification, TrustStore, client_config, distrustful_client_config};
use reqwest::{Url, blocking::Client, header::CONTENT_TYPE};
use serde_json::Value;
use std::{io::Read, time::Duration};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an unavailable registry is waited for before the instance stops.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// The base URL, or why it is invalid. Credentials in it are sent as Basic authentication, and never shown.
pub(super) struct RegistryClient(Result<Url, FormatError>);

impl RegistryClient {
    pub(super) fn new(url: &str) -> Self {
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https")).map(|mut url| {
            url.set_query(None);
            url
        });
        Self(url.ok_or_else(|| {
            FormatError::Fatal("the schema registry's URL must begin with http:// or https://".to_owned())
        }))
    }

    /// Sends a request. With `serialized`, a Protobuf schema comes as a descriptor.
    pub(super) fn call(&self, route: Route<'_>, serialized: bool) -> Result<Value, FormatError> {
        let format = serialized.then_some(("format", "serialized"));
        let query: Vec<_> = [("deleted", "true")].into_iter().chain(format).collect();
        let request = Request::new(&self.0.clone()?, route, &query);
        // A blocking client can't run on the stream thread, which is inside an async runtime.
        let worker = thread::spawn("schema-registry", move || retry(&request));
        let result =
            worker.map_err(|error| FormatError::Fatal(format!("no thread for the schema registry: {error}")))?.join();
        result.unwrap_or_else(|_| Err(FormatError::Fatal("the request to the schema registry panicked".to_owned())))
    }
}

fn retry(request: &Request) -> Result<Value, FormatError> {
    let place = format!("{}{}", request.url.origin().ascii_serialization(), request.url.path());
    let (started, mut retries) = (Instant::now(), 0);
    loop {
        let problem = match send(request) {
            Ok(Response { status: 200, json: Some(json) }) if json.is_object() => return Ok(json),
            // Only a "schema not found" response shows that the record is at fault.
            Ok(response) if response.is_missing_schema() => {
                return Err(FormatError::Invalid(format!("{place} has no such schema")));
            }
            Ok(response) if response.is_unavailable() => format!("status {}", response.status),
            Ok(response) => {
                let (status, message) = (response.status, response.message().unwrap_or("it is not a schema registry"));
                return Err(FormatError::Fatal(format!("{place} responds with status {status}: {message}")));
            }
            Err(error) => error.to_string(),
        };
        if started.elapsed() >= RETRY_TIMEOUT {
            return Err(FormatError::Fatal(format!("the schema registry at {place} is unavailable: {problem}")));
        }
        tracing::warn!(place, problem, "waiting for the schema registry");
        thread::block_for(BACKOFF.delay(retries));
        retries += 1;
    }
}

fn send(Request { url, body }: &Request) -> Result<Response, std::io::Error> {
    let tls = match url.scheme() {
        "https" => client_config(ServerVerification::Full(TrustStore::system()), None),
        _ => distrustful_client_config(),
    };
    let failed = |error: reqwest::Error| std::io::Error::other(format!("{:?}", error.without_url()));
    let client =
        Client::builder().tls_backend_preconfigured(tls).no_proxy().timeout(REQUEST_TIMEOUT).build().map_err(failed)?;
    let request = match body {
        Some(body) => client.post(url.clone()).header(CONTENT_TYPE, MEDIA_TYPE).body(body.clone()),
        None => client.get(url.clone()),
    };
    let response = request.send().map_err(failed)?;
    let (status, mut bytes) = (response.status().as_u16(), Vec::new());
    response.take(MAX_RESPONSE_BYTES as u64).read_to_end(&mut bytes)?;
    Ok(Response::new(status, &bytes))
}
