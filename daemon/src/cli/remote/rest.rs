//! Calls of a node's REST API.

use super::Target;
use crate::cli::CliError;
use levada_env::time::{self, Duration, Instant};
use levada_registry_client::{Request, Route};
use levada_rest::v1::ADVICE_HEADER;
use levada_tls::distrustful_client_config;
use reqwest::{
    Client, Method, Response, StatusCode, Url,
    header::{CONTENT_TYPE, ETAG, IF_MATCH},
    redirect::Policy,
};
use serde_json::Value as Json;
use std::error::Error as _;

/// How long a save waits for a lost worker's connector to get a new owner, and how often it asks.
const OWNER_WAIT: Duration = Duration::from_secs(30);
const OWNER_POLL: Duration = Duration::from_secs(1);
/// The connect timeout.
const CONNECT: Duration = Duration::from_secs(10);
/// The request timeout: a little more than the node's own.
const TIMEOUT: Duration = Duration::from_secs(100);

/// Why a call failed.
#[derive(Clone, Debug)]
pub(in crate::cli) enum RestFailure {
    /// No valid response arrived.
    Unreachable(String),
    /// The node rejected the request.
    Rejected {
        /// HTTP status.
        status: StatusCode,
        /// The node's message.
        message: String,
    },
}

impl RestFailure {
    /// Whether the resource was not found.
    pub(in crate::cli) fn is_not_found(&self) -> bool {
        matches!(self, Self::Rejected { status: StatusCode::NOT_FOUND, .. })
    }

    /// Whether the request was invalid, so that repeating it is useless.
    pub(in crate::cli) fn is_bad_request(&self) -> bool {
        matches!(self, Self::Rejected { status: StatusCode::BAD_REQUEST, .. })
    }
}

impl From<RestFailure> for CliError {
    fn from(failure: RestFailure) -> Self {
        match failure {
            RestFailure::Unreachable(text) => {
                Self::environment(text).with_hint("Start a node with `levada serve`, or select another with --url")
            }
            RestFailure::Rejected { status: StatusCode::UNAUTHORIZED, .. } => Self::config(
                "authentication is required or has failed: pass --user USER and set LEVADA_PASSWORD, or use a context with credentials",
            ),
            RestFailure::Rejected { status: StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY, message } => {
                Self::config(message)
            }
            RestFailure::Rejected { message, .. } => Self::runtime(message),
        }
    }
}

/// Connect's REST server uses status 404 for both unknown paths and missing resources, and only its message distinguishes them.
fn is_unknown_route(message: &str) -> bool {
    message == "HTTP 404 Not Found"
}

type Result<T, E = RestFailure> = std::result::Result<T, E>;

/// A node's REST API. Cheap to clone.
#[derive(Clone)]
pub(in crate::cli) struct Rest {
    client: Client,
    base: Url,
    login: Option<(String, String)>,
    token: Option<String>,
    if_match: Option<String>,
    timeout: Option<Duration>,
}

impl Rest {
    /// Does not connect yet. Environment proxies and redirects are ignored, so that the password goes only to the given
    /// address.
    pub(in crate::cli) fn new(target: &Target) -> Result<Self, CliError> {
        let text = target.rest_url();
        let wrong = |cause: &dyn std::fmt::Display| CliError::config(format!("--url {text}: {cause}"));
        let base = Url::parse(&text).map_err(|cause| wrong(&cause))?;
        if !matches!(base.scheme(), "http" | "https") || base.host().is_none() {
            return Err(wrong(&"write http://HOST:PORT or https://HOST:PORT"));
        }
        let tls = if base.scheme() == "https" { target.tls()? } else { distrustful_client_config() };
        let client = Client::builder()
            .no_proxy()
            .redirect(Policy::none())
            .connect_timeout(CONNECT)
            .user_agent(concat!("levada/", env!("CARGO_PKG_VERSION")))
            .tls_backend_preconfigured(tls)
            .build()
            .map_err(|cause| CliError::environment(format!("the HTTP client could not be created: {cause}")))?;
        let login = target.login.clone().zip(target.password.clone());
        Ok(Self { client, base, login, token: target.token.clone(), if_match: None, timeout: Some(TIMEOUT) })
    }

    /// A client for a request that changes a sink's offsets. That takes longer with each table, and the node ends it if it stalls.
    pub(in crate::cli) fn without_timeout(&self) -> Self {
        Self { timeout: None, ..self.clone() }
    }

    /// A client whose changes the node rejects unless the resource still has this entity tag.
    pub(in crate::cli) fn based_on(&self, tag: Option<&str>) -> Self {
        Self { if_match: tag.map(str::to_owned), ..self.clone() }
    }

    /// Like [`Self::based_on`], for a revision that the body of a response has named.
    pub(in crate::cli) fn based_on_revision(&self, revision: &str) -> Self {
        self.based_on(Some(&format!("\"{revision}\"")))
    }

    /// The address, for messages.
    pub(in crate::cli) fn address(&self) -> &str {
        self.base.as_str().trim_end_matches('/')
    }

    /// `GET`.
    pub(in crate::cli) async fn get(&self, path: &[&str]) -> Result<Json> {
        self.call(Method::GET, path, &[], None).await
    }

    /// `GET`, with the entity tag for [`Self::based_on`]. Kafka Connect sends none.
    pub(in crate::cli) async fn get_tagged(&self, path: &[&str]) -> Result<(Json, Option<String>)> {
        let response = self.send(Method::GET, path, &[], None).await?;
        let tag = response.headers().get(ETAG).and_then(|tag| tag.to_str().ok()).map(str::to_owned);
        Ok((self.json(response).await?, tag))
    }

    /// `GET`; `None` if the resource or the route does not exist.
    pub(in crate::cli) async fn find(&self, path: &[&str]) -> Result<Option<Json>> {
        match self.get(path).await {
            Err(failure) if failure.is_not_found() => Ok(None),
            response => response.map(Some),
        }
    }

    /// The report of the verification or resynchronization with this id; `None` if the node no longer has it.
    pub(in crate::cli) async fn find_run(&self, path: &[&str], id: &str) -> Result<Option<Json>> {
        match self.call(Method::GET, path, &[("id", id)], None).await {
            Err(failure) if failure.is_not_found() => Ok(None),
            response => response.map(Some),
        }
    }

    /// `GET` of a body that is not JSON.
    pub(in crate::cli) async fn text(&self, path: &[&str]) -> Result<String> {
        self.send(Method::GET, path, &[], None).await?.text().await.map_err(|cause| self.unreachable(&cause))
    }

    /// The address of a route of the node's schema registry.
    pub(in crate::cli) fn registry_url(&self, route: Route<'_>, query: &[(&str, &str)]) -> Url {
        let mut base = self.base.clone();
        if let Ok(mut segments) = base.path_segments_mut() {
            segments.pop_if_empty().push("registry");
        }
        Request::new(&base, route, query).url
    }

    /// `GET` of an address from [`Self::registry_url`].
    pub(in crate::cli) async fn get_url(&self, url: Url) -> Result<Json> {
        let response = self.send_to(Method::GET, url, None).await?;
        self.json(response).await
    }

    /// `PUT` with a body or without one.
    pub(in crate::cli) async fn put(&self, path: &[&str], body: Option<&Json>) -> Result<Json> {
        self.call(Method::PUT, path, &[], body).await
    }

    /// Any call; `null` if the response has no body.
    pub(in crate::cli) async fn call(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: Option<&Json>,
    ) -> Result<Json> {
        let response = self.send(method, path, query, body).await?;
        self.json(response).await
    }

    /// Creates a connector, and returns the node's advice for it.
    pub(in crate::cli) async fn create(&self, query: &[(&str, &str)], body: &Json) -> Result<Option<String>> {
        let response = self.send(Method::POST, &["connectors"], query, Some(body)).await?;
        let advice = response.headers().get(ADVICE_HEADER).and_then(|advice| advice.to_str().ok()).map(str::to_owned);
        self.json(response).await?;
        Ok(advice)
    }

    /// Changes a connector that still has `tag`. Only its owner can do that, so this waits while the connector moves.
    pub(in crate::cli) async fn save(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: &Json,
        tag: Option<&str>,
    ) -> Result<()> {
        let client = self.based_on(tag);
        let deadline = Instant::now() + OWNER_WAIT;
        loop {
            match client.call(method.clone(), path, query, Some(body)).await {
                Err(RestFailure::Rejected { status: StatusCode::CONFLICT, .. })
                    if tag.is_some() && Instant::now() < deadline =>
                {
                    time::sleep(OWNER_POLL).await;
                }
                outcome => return outcome.map(drop),
            }
        }
    }

    async fn json(&self, response: Response) -> Result<Json> {
        let text = response.text().await.map_err(|cause| self.unreachable(&cause))?;
        if text.trim().is_empty() {
            return Ok(Json::Null);
        }
        serde_json::from_str(&text).map_err(|_| {
            RestFailure::Unreachable(format!("{} did not respond with JSON: is it a node's REST API?", self.address()))
        })
    }

    async fn send(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
        body: Option<&Json>,
    ) -> Result<Response> {
        let mut url = self.base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        if path.iter().any(|part| matches!(*part, "." | ".." | "")) {
            let message = "a name that is empty, . or .. has no address in the REST API".to_owned();
            return Err(RestFailure::Rejected { status: StatusCode::BAD_REQUEST, message });
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        self.send_to(method, url, body).await
    }

    async fn send_to(&self, method: Method, url: Url, body: Option<&Json>) -> Result<Response> {
        let mut request = self.client.request(method, url);
        if let Some(timeout) = self.timeout {
            request = request.timeout(timeout);
        }
        if let Some((user, password)) = &self.login {
            request = request.basic_auth(user, Some(password));
        } else if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }
        if let Some(tag) = &self.if_match {
            request = request.header(IF_MATCH, tag);
        }
        if let Some(body) = body {
            request = request.header(CONTENT_TYPE, "application/json").body(body.to_string());
        }
        let response = request.send().await.map_err(|cause| self.unreachable(&cause))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let reported = response.text().await.unwrap_or_default();
        let reported = serde_json::from_str::<Json>(&reported)
            .ok()
            .and_then(|body| Some(body.get("message")?.as_str()?.to_owned()));
        let message = match reported {
            Some(reported) if is_unknown_route(&reported) => {
                format!("{} has no such route: this command needs a Levada node of this release", self.address())
            }
            Some(reported) => reported,
            None => format!("{} responded with {status}", self.address()),
        };
        Err(RestFailure::Rejected { status, message })
    }

    fn unreachable(&self, error: &reqwest::Error) -> RestFailure {
        // The innermost cause is the one that a user can act on.
        let mut cause = error.to_string();
        let mut inner = error.source();
        while let Some(error) = inner {
            cause = error.to_string();
            inner = error.source();
        }
        let cause = if error.is_timeout() { "timed out".to_owned() } else { cause };
        let address = self.address();
        RestFailure::Unreachable(format!("no response from {address}: {cause}"))
    }
}
