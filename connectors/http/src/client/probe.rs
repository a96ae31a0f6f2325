//! Asks a server once, for validation and `levada doctor`.

use levada_connector_api::config::KeyError;
use levada_http::{Call, CallError, ClientSettings, HttpClient, HttpResponse};
use std::time::Duration;

/// Longest time that the server is waited for.
const PATIENCE: Duration = Duration::from_secs(10);

/// What a server said, or why it said nothing.
pub(crate) enum Probed {
    /// An answer.
    HttpResponse(HttpResponse),
    /// None, and waiting may mend that.
    Passing(String),
    /// None, and only another configuration mends that.
    Lasting(String),
}

/// Sends `call` and reads up to `limit` bytes of the answer.
pub(crate) fn probe(settings: &ClientSettings, call: &Call, limit: usize) -> Probed {
    ask(settings, async |client| client.call(call, limit).await.map(Some)).unwrap_or_else(|probed| probed)
}

/// Fetches a token where one is needed; an error is what only another configuration mends.
pub(crate) fn check_credentials(settings: &ClientSettings) -> Result<(), String> {
    match ask(settings, async |client| client.authorize().await.map(|()| None)) {
        Err(Probed::Lasting(text)) => Err(text),
        _ => Ok(()),
    }
}

/// Does something with a client; `Err` when there is no answer.
fn ask(
    settings: &ClientSettings,
    work: impl AsyncFnOnce(&HttpClient) -> Result<Option<HttpResponse>, CallError>,
) -> Result<Probed, Probed> {
    let settings = ClientSettings {
        connect_timeout: settings.connect_timeout.min(PATIENCE),
        request_timeout: settings.request_timeout.min(PATIENCE),
        ..settings.clone()
    };
    let client = match HttpClient::new(&settings) {
        Ok(client) => client,
        Err(error) => return Err(Probed::Lasting(error.to_string())),
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Err(Probed::Passing(format!("cannot start the async runtime: {error}"))),
    };
    let asked = runtime.block_on(async { Box::pin(work(&client)).await });
    // The look-up of a host's name may still be under way.
    runtime.shutdown_background();
    match asked {
        Ok(Some(answer)) => Ok(Probed::HttpResponse(answer)),
        Ok(None) => Ok(Probed::Passing(String::new())),
        Err(CallError::NoAnswer(text)) => Err(Probed::Passing(text)),
        Err(CallError::Credentials(text)) => Err(Probed::Lasting(text)),
    }
}

/// A finding at the key that its text begins with, or else at `key`.
pub(crate) fn finding(key: &str, message: String) -> KeyError {
    let named = message.split_once(": ").map(|(named, _)| named);
    let named = named.filter(|named| named.contains('.') && !named.contains([' ', '/', ':']));
    KeyError { key: named.unwrap_or(key).to_owned(), message }
}
