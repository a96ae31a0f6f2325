//! Sends one request to the receiver of alerts, or to that of the heartbeat.

use super::{
    formats,
    notice::Message,
    settings::{AlertSettings, Format, HEARTBEAT_KEY, Target, URL_KEY, UrlError, parse_url},
};
use levada_connect::config_provider::{ProviderError, Providers};
use levada_connector_api::{Config, config::HIDDEN};
use levada_env::time::{self, Duration};
use levada_http::{
    Auth, Call, ClientSettings, HttpClient, HttpResponse, Method, Redirects, SettingsError, TlsSettings, Url,
    header::{CONTENT_TYPE, HeaderMap, HeaderValue},
    shown,
};
use std::time::UNIX_EPOCH;
use tokio::sync::OnceCell;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 4096;
/// Shorter parts of a URL are not hidden in a response, because they would match by chance.
const MIN_SECRET_BYTES: usize = 6;
/// How a connector webhook of Teams reports a failure, such as its rate limit, with the status 200.
const TEAMS_FAILURE: &str = "endpoint returned HTTP error";

/// Why a request has had no effect. Of the URL, a message has only the host (invariant 12).
#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error(transparent)]
    Provider(#[from] ProviderError),
    #[error("the config provider of {0} does not respond")]
    SilentProvider(&'static str),
    #[error(transparent)]
    Client(#[from] SettingsError),
    #[error("{0}")]
    NoResponse(String),
    #[error("{response}")]
    Rejected { response: String, retry_after: Option<Duration> },
}

impl SendError {
    pub(super) fn retry_after(&self) -> Option<Duration> {
        if let Self::Rejected { retry_after, .. } = self { *retry_after } else { None }
    }
}

/// The services that the settings name.
pub(super) struct Receiver {
    settings: AlertSettings,
    providers: Providers,
    /// The address of this worker's REST API, for links.
    node_url: String,
    client: OnceCell<HttpClient>,
}

impl Receiver {
    pub(super) fn new(settings: AlertSettings, providers: Providers, node_url: String) -> Self {
        Self { settings, providers, node_url, client: OnceCell::new() }
    }

    pub(super) fn settings(&self) -> &AlertSettings {
        &self.settings
    }

    /// Whether a message opens an incident, which escalates until it is resolved.
    pub(super) async fn opens_incidents(&self) -> Result<bool, SendError> {
        let url = self.resolve(URL_KEY, self.settings.url.as_deref()).await?;
        Ok(Target::new(url, self.settings.format)?.format == Format::PagerDuty)
    }

    /// Posts a message, and returns the response in one line.
    pub(super) async fn post(&self, message: &Message, now_ms: i64) -> Result<String, SendError> {
        let url = self.resolve(URL_KEY, self.settings.url.as_deref()).await?;
        let target = Target::new(url.clone(), self.settings.format)?;
        let body = formats::body(&target, message, &self.node_url).to_string();

        // Without the charset, Teams counts two bytes for each character.
        let content_type = (CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"));
        let headers = HeaderMap::from_iter([content_type]);
        let response = self.call(&Call { method: Method::POST, url: target.url, headers, body: body.into() }).await?;

        let has_failed = target.format == Format::Teams && response.text().contains(TEAMS_FAILURE);
        outcome(&url, &response, has_failed, now_ms)
    }

    /// Sends one heartbeat.
    pub(super) async fn beat(&self, now_ms: i64) -> Result<String, SendError> {
        let url = self.resolve(HEARTBEAT_KEY, self.settings.heartbeat_url.as_deref()).await?;

        let call = Call { method: Method::GET, url, headers: HeaderMap::new(), body: Vec::new().into() };
        outcome(&call.url, &self.call(&call).await?, false, now_ms)
    }

    async fn resolve(&self, key: &'static str, value: Option<&str>) -> Result<Url, SendError> {
        let config = Config::from_iter([(key.to_owned(), value.unwrap_or_default().to_owned())]);
        let providers = self.providers.clone();

        let lookup = tokio::task::spawn_blocking(move || providers.resolve(&config));
        let Ok(Ok(resolved)) = time::timeout(TIMEOUT, lookup).await else { return Err(SendError::SilentProvider(key)) };
        Ok(parse_url(key, resolved?.config.get(key).map_or("", String::as_str))?)
    }

    async fn call(&self, call: &Call) -> Result<HttpResponse, SendError> {
        let settings = ClientSettings {
            connect_timeout: TIMEOUT,
            request_timeout: TIMEOUT,
            proxy: None,
            tls: TlsSettings::default(),
            auth: Auth::None,
            redirects: Redirects::KeepingTheBody,
        };
        let client = self.client.get_or_try_init(|| async { HttpClient::new(&settings) }).await?;

        // The client's error has the path, which is a webhook's secret even if it does not look like one.
        let response = Box::pin(client.call(call, MAX_RESPONSE_BYTES)).await;
        response
            .map_err(|error| SendError::NoResponse(error.to_string().replace(&shown(&call.url), &origin(&call.url))))
    }
}

fn origin(url: &Url) -> String {
    url.origin().ascii_serialization()
}

fn outcome(url: &Url, response: &HttpResponse, has_failed: bool, now_ms: i64) -> Result<String, SendError> {
    // Error pages often repeat the request's path.
    let parts = url.path().split('/').chain(url.query().unwrap_or_default().split(['&', '='])).chain(url.password());
    let secrets = parts.filter(|part| part.len() >= MIN_SECRET_BYTES);
    let body = String::from_utf8_lossy(&response.body).into_owned();
    let body = secrets.fold(body, |body, secret| body.replace(secret, HIDDEN));

    let text = HttpResponse { body: body.into(), ..response.clone() }.text();
    let text = format!("{} responds with {text}", origin(url));
    if response.status.is_success() && !has_failed {
        return Ok(text);
    }

    let now = UNIX_EPOCH + Duration::from_millis(u64::try_from(now_ms).unwrap_or(0));
    Err(SendError::Rejected { response: text, retry_after: response.retry_after(now) })
}
