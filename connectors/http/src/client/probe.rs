//! Sends one probe request to a server, for validation and `levada doctor`.

use levada_connector_api::{ConnectorError, config::KeyError};
use levada_http::{Call, CallError, ClientSettings, HttpClient, HttpResponse, SettingsError};
use std::time::Duration;

/// The maximum time to wait for the server.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// The server's response, or why there is none.
pub(crate) enum Probed {
    /// The server responded.
    HttpResponse(HttpResponse),
    /// There is no response, but a retry may succeed.
    Transient(String),
    /// There is no response, and the configuration must change.
    Permanent(SettingsError),
}

/// Sends `call` and reads up to `limit` bytes of the response.
pub(crate) fn probe(settings: &ClientSettings, call: &Call, limit: usize) -> Probed {
    with_client(settings, async |client| client.call(call, limit).await.map(Some)).unwrap_or_else(|probed| probed)
}

/// Fetches a token if one is needed. Returns only errors that require a configuration change.
pub(crate) fn check_credentials(settings: &ClientSettings) -> Result<(), SettingsError> {
    match with_client(settings, async |client| client.authorize().await.map(|()| None)) {
        Err(Probed::Permanent(error)) => Err(error),
        _ => Ok(()),
    }
}

/// Runs `work` with a new client. Returns `Err` if there is no response.
fn with_client(
    settings: &ClientSettings,
    work: impl AsyncFnOnce(&HttpClient) -> Result<Option<HttpResponse>, CallError>,
) -> Result<Probed, Probed> {
    let settings = ClientSettings {
        connect_timeout: settings.connect_timeout.min(PROBE_TIMEOUT),
        request_timeout: settings.request_timeout.min(PROBE_TIMEOUT),
        ..settings.clone()
    };
    let client = match HttpClient::new(&settings) {
        Ok(client) => client,
        Err(error) => return Err(Probed::Permanent(error)),
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Err(Probed::Transient(format!("cannot start the async runtime: {error}"))),
    };
    let result = runtime.block_on(async { Box::pin(work(&client)).await });
    // A DNS lookup may still be running.
    runtime.shutdown_background();
    match result {
        Ok(Some(response)) => Ok(Probed::HttpResponse(response)),
        Ok(None) => Ok(Probed::Transient(String::new())),
        Err(CallError::NoResponse(text)) => Err(Probed::Transient(text)),
        Err(error @ CallError::Credentials(_)) => Err(Probed::Permanent(ConnectorError::from(error).into())),
    }
}

/// A finding for `key`.
pub(crate) fn finding(key: &str, message: String) -> KeyError {
    KeyError { key: key.to_owned(), message }
}

/// The finding for `error`. It belongs to `default_key` unless the error has a key.
pub(crate) fn settings_finding(default_key: &str, error: &SettingsError) -> KeyError {
    finding(error.key.as_deref().unwrap_or(default_key), error.to_string())
}
