//! HTTP requests to a schema registry. They block the calling stream thread, once for each schema.

use super::FormatError;
use levada_backoff::Backoff;
use levada_env::{Instant, thread};
use levada_tls::{ServerVerification, TrustStore, client_config, distrustful_client_config};
use reqwest::{Url, blocking::Client, header::CONTENT_TYPE};
use serde_json::Value;
use std::{io::Read, time::Duration};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an unavailable registry is waited for before the instance stops.
const PATIENCE: Duration = Duration::from_secs(60);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
const MAX_RESPONSE_BYTES: u64 = 16 << 20;

/// The base URL, or why it is invalid. Credentials in it are sent as Basic authentication, and never shown.
pub(super) struct RegistryClient(Result<Url, FormatError>);

impl RegistryClient {
    pub(super) fn new(url: &str) -> Self {
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        Self(url.ok_or_else(|| {
            FormatError::Fatal("the schema registry's URL must begin with http:// or https://".to_owned())
        }))
    }

    /// `GET`, or `POST` with a body. With `serialized`, a Protobuf schema comes as a descriptor.
    pub(super) fn call(&self, path: &[&str], serialized: bool, body: Option<&Value>) -> Result<Value, FormatError> {
        let mut url = self.0.clone()?;
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        url.set_query(Some(if serialized { "deleted=true&format=serialized" } else { "deleted=true" }));
        let body = body.map(Value::to_string);
        // A blocking client can't run on the stream thread, which is inside an async runtime.
        let worker = thread::spawn("schema-registry", move || retry(&url, body.as_deref()));
        let result =
            worker.map_err(|error| FormatError::Fatal(format!("no thread for the schema registry: {error}")))?.join();
        result.unwrap_or_else(|_| Err(FormatError::Fatal("the request to the schema registry panicked".to_owned())))
    }
}

fn retry(url: &Url, body: Option<&str>) -> Result<Value, FormatError> {
    let place = format!("{}{}", url.origin().ascii_serialization(), url.path());
    let (started, mut retries) = (Instant::now(), 0);
    loop {
        let problem = match request(url, body) {
            Ok((200, response)) if response.is_object() => return Ok(response),
            // Only this code says that the record is at fault: it names a schema that does not exist.
            Ok((404, response)) if response["error_code"] == 40403 => {
                return Err(FormatError::Invalid(format!("{place} has no such schema")));
            }
            Ok((status @ (408 | 429 | 500..), _)) => format!("status {status}"),
            Ok((status, response)) => {
                let message = response["message"].as_str().unwrap_or("it is not a schema registry");
                return Err(FormatError::Fatal(format!("{place} responds with status {status}: {message}")));
            }
            Err(error) => error.to_string(),
        };
        if started.elapsed() >= PATIENCE {
            return Err(FormatError::Fatal(format!("the schema registry at {place} is unavailable: {problem}")));
        }
        tracing::warn!(place, problem, "waiting for the schema registry");
        thread::block_for(BACKOFF.delay(retries));
        retries += 1;
    }
}

fn request(url: &Url, body: Option<&str>) -> Result<(u16, Value), std::io::Error> {
    let tls = match url.scheme() {
        "https" => client_config(ServerVerification::Full(TrustStore::system()), None),
        _ => distrustful_client_config(),
    };
    let failed = |error: reqwest::Error| std::io::Error::other(format!("{:?}", error.without_url()));
    let client =
        Client::builder().tls_backend_preconfigured(tls).no_proxy().timeout(REQUEST_TIMEOUT).build().map_err(failed)?;
    let request = match body {
        Some(body) => client
            .post(url.clone())
            .header(CONTENT_TYPE, "application/vnd.schemaregistry.v1+json")
            .body(body.to_owned()),
        None => client.get(url.clone()),
    };
    let response = request.send().map_err(failed)?;
    let (status, mut bytes) = (response.status().as_u16(), Vec::new());
    response.take(MAX_RESPONSE_BYTES).read_to_end(&mut bytes)?;
    Ok((status, serde_json::from_slice(&bytes).unwrap_or_default()))
}
