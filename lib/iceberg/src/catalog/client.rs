//! Sends authenticated requests to a catalog, and blocks until their bounded responses arrive.

use super::google::GoogleAuth;
use crate::{
    catalog_error::CatalogError,
    storage::{MISSING_CREDENTIALS, Observer},
};
use bytes::Bytes;
use levada_backoff::Backoff;
use levada_connector_api::config::Secret;
use levada_http::{
    Auth, Call, CallError, ClientSettings, HttpClient, HttpResponse, Method, Url,
    header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue},
    shown,
};
use levada_s3::{AssumeRole, CredentialSource, RequestSigner};
use std::{
    fmt,
    hash::{BuildHasher, RandomState},
    sync::{
        Arc, Mutex, PoisonError,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant, SystemTime},
};
use tokio::runtime::Runtime;

/// Limit of a response (invariant 9). A table's metadata grows by about 1 KB with each snapshot.
const MAX_RESPONSE_BYTES: usize = 128 * 1024 * 1024;
/// Attempts of a read after the first.
const RETRIES: u32 = 2;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// A request that the catalog declines for now is sent again for this long.
const THROTTLED_FOR: Duration = Duration::from_secs(20);
const THROTTLED_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// Time after which a request is reported as stalled (invariant 11).
const STALL: Duration = Duration::from_secs(8);
/// The time that a request may still take after its task is told to stop, so that a last commit can succeed.
const GRACE: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Characters of a server's message that are repeated.
const MAX_MESSAGE_CHARS: usize = 500;

/// A server's message, on one line of limited length.
pub(super) fn printable(message: &str) -> String {
    message.chars().take(MAX_MESSAGE_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Whether a request can change the catalog even if its response is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// It changes nothing, and is retried.
    Read,
    /// It can be sent again safely.
    Repeatable,
    Commit,
}

impl Effect {
    /// The error for a request whose outcome is unknown.
    pub(super) fn undecided(self, message: String) -> CatalogError {
        match self {
            Self::Read | Self::Repeatable => CatalogError::Unavailable(message),
            Self::Commit => CatalogError::Unknown(format!("{message}; the commit may have been applied")),
        }
    }
}

/// How requests are signed for AWS.
#[derive(Clone, Debug)]
pub(super) struct Signing {
    pub service: String,
    pub region: String,
    pub credentials: CredentialSource,
    pub role: Option<AssumeRole>,
    /// The catalog properties with its keys are `GROUP.access-key-id` and `GROUP.secret-access-key`.
    pub key_group: &'static str,
}

/// Gives the error for a response without a 2xx status, from the request's operation and effect.
pub(super) type Classify = fn(&str, Effect, &HttpResponse) -> CatalogError;

/// One request.
pub(super) struct Request<'a> {
    /// For messages, such as `loading a.b`.
    pub operation: &'a str,
    pub effect: Effect,
    pub method: Method,
    pub url: Url,
    pub body: Bytes,
}

impl<'a> Request<'a> {
    pub(super) fn get(operation: &'a str, url: Url) -> Self {
        Self { operation, effect: Effect::Repeatable, method: Method::GET, url, body: Bytes::new() }
    }
}

pub(super) struct CatalogClient {
    http: Arc<HttpClient>,
    /// The client that holds the token. It differs from `http` if requests are signed, because the signature uses the
    /// `Authorization` header.
    authenticator: Arc<HttpClient>,
    signer: Option<RequestSigner>,
    google: Option<GoogleAuth>,
    key_group: &'static str,
    classify: Classify,
    runtime: Option<Runtime>,
    observer: Arc<dyn Observer + Send + Sync>,
    /// The end of the delay that the catalog has last requested with `Retry-After`. It applies to all requests.
    not_before: Mutex<Instant>,
}

impl fmt::Debug for CatalogClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CatalogClient").finish_non_exhaustive()
    }
}

impl CatalogClient {
    pub(super) fn new(
        settings: &ClientSettings,
        signing: Option<Signing>,
        google: Option<GoogleAuth>,
        classify: Classify,
        observer: Arc<dyn Observer + Send + Sync>,
    ) -> Result<Self, CatalogError> {
        let create = |settings: &ClientSettings| {
            HttpClient::new(settings).map(Arc::new).map_err(|error| CatalogError::Config(error.to_string()))
        };
        let authenticator = create(settings)?;
        let key_group = signing.as_ref().map_or("", |signing| signing.key_group);
        let (http, signer) = match signing {
            Some(signing) => {
                let signer = RequestSigner::new(&signing.service, &signing.region, signing.credentials, signing.role);
                let signer = signer.map_err(|error| signing_failed(&error, key_group))?;
                (create(&ClientSettings { auth: Auth::None, ..settings.clone() })?, Some(signer))
            }
            None => (Arc::clone(&authenticator), None),
        };
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).thread_name("iceberg-catalog").enable_all().build();
        let runtime = runtime.map_err(|cause| {
            CatalogError::Unavailable(format!("the catalog client can't start its thread: {cause}"))
        })?;
        let not_before = Mutex::new(Instant::now());
        Ok(Self {
            http,
            authenticator,
            signer,
            google,
            key_group,
            classify,
            runtime: Some(runtime),
            observer,
            not_before,
        })
    }

    /// Returns the body of a successful response. Unless the catalog throttles it, only a read is retried.
    pub(super) fn send(&self, request: &Request<'_>, headers: &HeaderMap) -> Result<Bytes, CatalogError> {
        let (mut retries, is_read) = (0, request.method == Method::GET || request.effect == Effect::Read);
        let started = Instant::now();
        loop {
            match self.send_patiently(request, headers, started) {
                Err(CatalogError::Unavailable(_)) if is_read && retries < RETRIES && !self.observer.cancelled() => {
                    thread::sleep(BACKOFF.delay(retries));
                    retries += 1;
                }
                result => return result,
            }
        }
    }

    fn send_patiently(
        &self,
        request: &Request<'_>,
        headers: &HeaderMap,
        started: Instant,
    ) -> Result<Bytes, CatalogError> {
        let mut retries = 0;
        let mut response = self.exchange_when_allowed(request, headers, started)?;
        while self.is_throttled(&response) && started.elapsed() < THROTTLED_FOR && !self.observer.cancelled() {
            let random = f64::from(RandomState::new().hash_one(retries) as u32) / f64::from(u32::MAX);
            thread::sleep(THROTTLED_BACKOFF.delay_with_equal_jitter(retries, random));
            retries += 1;
            response = self.exchange_when_allowed(request, headers, started)?;
        }

        if !response.status.is_success() {
            return Err((self.classify)(request.operation, request.effect, &response));
        }
        if response.cut {
            return Err(request.effect.undecided(format!(
                "{} failed: the catalog's response exceeds {MAX_RESPONSE_BYTES} bytes; expire the table's old snapshots",
                request.operation
            )));
        }
        Ok(response.body)
    }

    /// Waits out `Retry-After`. If that would take too long, the request fails unsent, and the sink retries it later.
    fn exchange_when_allowed(
        &self,
        request: &Request<'_>,
        headers: &HeaderMap,
        started: Instant,
    ) -> Result<HttpResponse, CatalogError> {
        let not_before = || self.not_before.lock().unwrap_or_else(PoisonError::into_inner);

        loop {
            let wait = not_before().saturating_duration_since(Instant::now());
            if wait.is_zero() {
                break;
            }
            if started.elapsed() + wait > THROTTLED_FOR || self.observer.cancelled() {
                return Err(CatalogError::Unavailable(format!(
                    "{} is postponed: the catalog has requested a pause, which lasts {} s more",
                    request.operation,
                    wait.as_secs() + 1
                )));
            }
            thread::sleep(wait.min(CHECK_INTERVAL));
        }

        let response = self.authenticated_exchange(request, headers)?;
        if !response.status.is_success()
            && let Some(wait) = response.retry_after(SystemTime::now())
        {
            *not_before() = Instant::now() + wait;
        }
        Ok(response)
    }

    /// Whether the catalog has declined a request for now, so that even a commit has had no effect.
    fn is_throttled(&self, response: &HttpResponse) -> bool {
        !response.status.is_success()
            && matches!((self.classify)("", Effect::Commit, response), CatalogError::Unavailable(_))
    }

    fn authenticated_exchange(&self, request: &Request<'_>, headers: &HeaderMap) -> Result<HttpResponse, CatalogError> {
        let mut response = match &self.google {
            Some(google) => self.exchange_with_token(google, request, headers)?,
            None => self.exchange(request, headers)?,
        };
        // Retry once with fresh credentials, which may have been rotated. A request with a rejected signature has no
        // effect.
        if let Some(signer) = &self.signer
            && matches!(response.status.as_u16(), 401 | 403)
        {
            signer.invalidate();
            response = self.exchange(request, headers)?;
        }
        Ok(response)
    }

    /// Sends a request with Google's token, and once more with a new one if that is rejected.
    fn exchange_with_token(
        &self,
        google: &GoogleAuth,
        request: &Request<'_>,
        headers: &HeaderMap,
    ) -> Result<HttpResponse, CatalogError> {
        let mut headers = headers.clone();
        let mut rejected: Option<Secret> = None;

        loop {
            let token = google.token(&request.url, rejected.as_ref(), &*self.observer)?;
            let mut value = HeaderValue::from_str(&format!("Bearer {}", token.reveal()))
                .map_err(|_| CatalogError::Unavailable("Google's token is not valid in an HTTP header".to_owned()))?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);

            let response = self.exchange(request, &headers)?;
            if !matches!(response.status.as_u16(), 401 | 419) || rejected.replace(token).is_some() {
                return Ok(response);
            }
        }
    }

    fn exchange(&self, request: &Request<'_>, headers: &HeaderMap) -> Result<HttpResponse, CatalogError> {
        let failed = |effect: Effect, error| match error {
            CallError::NoResponse(cause) => effect.undecided(format!("{} failed: {cause}", request.operation)),
            CallError::Credentials(cause) => CatalogError::Config(format!(
                "{cause} (iceberg.catalog.credential, iceberg.catalog.scope, iceberg.catalog.oauth2-server-uri)"
            )),
        };
        // Fetch the token separately, so that a failure here is not reported as a commit with an unknown outcome.
        let authenticator = Arc::clone(&self.authenticator);
        let authorization = self.wait(&request.url, async move { authenticator.authorization().await });
        let authorization = authorization.map_err(|error| failed(Effect::Repeatable, error))?;

        let Request { method, url, body, .. } = request;
        let mut call = Call { method: method.clone(), url: url.clone(), headers: headers.clone(), body: body.clone() };
        for name in [ACCEPT, CONTENT_TYPE] {
            call.headers.entry(name).or_insert(HeaderValue::from_static("application/json"));
        }
        if let Some(signer) = &self.signer {
            if let Some(value) = authorization {
                call.headers.insert("original-authorization", value);
            }
            signer
                .sign(&*self.observer, method, url, &mut call.headers, body)
                .map_err(|error| signing_failed(&error, self.key_group))?;
        }
        let http = Arc::clone(&self.http);
        let response = self.wait(url, async move { http.call(&call, MAX_RESPONSE_BYTES).await });
        response.map_err(|error| failed(request.effect, error))
    }

    /// Runs `future` on the client's thread. The caller may be on any thread, also on another runtime's.
    fn wait<T: Send + 'static>(
        &self,
        url: &Url,
        future: impl Future<Output = Result<T, CallError>> + Send + 'static,
    ) -> Result<T, CallError> {
        let (sender, receiver) = mpsc::channel();
        let task = self.runtime.as_ref().map(|runtime| runtime.spawn(async move { drop(sender.send(future.await)) }));
        let (started, mut stalled) = (Instant::now(), false);
        loop {
            match receiver.recv_timeout(CHECK_INTERVAL) {
                Ok(result) => {
                    if stalled {
                        self.observer.resumed();
                    }
                    return result;
                }
                Err(RecvTimeoutError::Timeout) if started.elapsed() < GRACE || !self.observer.cancelled() => {}
                Err(_) => break,
            }
            if !stalled && started.elapsed() >= STALL {
                stalled = true;
                self.observer
                    .stalled(&format!("{} does not respond; check the catalog and the network path to it", shown(url)));
            }
        }
        if let Some(task) = task {
            task.abort();
        }
        Err(CallError::NoResponse(format!("{} has not responded, and the request was abandoned", shown(url))))
    }
}

fn signing_failed(error: &levada_store::Error, group: &str) -> CatalogError {
    if error.kind() == levada_store::ErrorKind::MissingCredentials {
        CatalogError::Config(format!(
            "there are no credentials to sign the catalog's requests: set iceberg.catalog.{group}.access-key-id and \
             iceberg.catalog.{group}.secret-access-key, {MISSING_CREDENTIALS}"
        ))
    } else if error.is_transient() {
        CatalogError::Unavailable(error.to_string())
    } else {
        CatalogError::Config(error.to_string())
    }
}

impl Drop for CatalogClient {
    /// Shuts the runtime down in the background. A plain drop would wait for DNS lookups, and would panic on an async
    /// thread.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_http::{Redirects, TlsSettings};
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
    };

    /// A catalog that requests this pause in its first response, and accepts a second request only after it.
    fn throttling_catalog(seconds: u64) -> Url {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap();

        thread::spawn(move || {
            let mut first: Option<Instant> = None;
            for mut stream in listener.incoming().flatten().take(2) {
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);

                let status = match first.replace(Instant::now()) {
                    None => 429,
                    Some(at) if at.elapsed().as_secs() < seconds => 403,
                    Some(_) => 200,
                };
                let headers = format!("retry-after: {seconds}\r\nconnection: close\r\ncontent-length: 0");
                write!(stream, "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n").unwrap();
            }
        });
        url
    }

    #[test]
    fn no_request_is_sent_before_retry_after_has_passed() {
        let classify: Classify = |_, _, response| match response.status.as_u16() {
            429 => CatalogError::Unavailable("throttled".to_owned()),
            _ => CatalogError::Config("too early".to_owned()),
        };
        let settings = ClientSettings {
            connect_timeout: THROTTLED_FOR,
            request_timeout: THROTTLED_FOR,
            proxy: None,
            tls: TlsSettings::default(),
            auth: Auth::None,
            redirects: Redirects::None,
        };
        let client = CatalogClient::new(&settings, None, None, classify, Arc::new(())).unwrap();
        let get = |url: &Url| client.send(&Request::get("loading", url.clone()), &HeaderMap::new());

        get(&throttling_catalog(1)).unwrap();

        let url = throttling_catalog(600);
        for _ in 0..2 {
            assert!(matches!(get(&url), Err(CatalogError::Unavailable(text)) if text.contains("postponed")));
        }
    }
}
