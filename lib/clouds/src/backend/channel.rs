//! OpenDAL's HTTP transport. It keeps what OpenDAL would drop: progress, headers and the typed cause of a failure.

use super::{
    Credential, Dialect,
    wire::{receive, without_secret},
};
use futures_util::stream;
use http::{HeaderMap, Request, Response, StatusCode, header::CONTENT_LENGTH, request::Parts};
use levada_store::{Error, ErrorKind, Outage, Permission, Progress, Result, counted_body, root_cause};
use opendal_core::{Buffer, HttpBody, HttpTransport, HttpTransporter, OperationContext};
use parking_lot::Mutex;
use reqwest::Url;
use std::sync::Arc;

/// Limit of a listing (invariant 9). A page of 1,000 names of the greatest length has about 10 MB.
const MAX_LISTING_BYTES: usize = 16 * 1024 * 1024;
/// Limit of other documents, and of a response's headers. OpenDAL panics at 64 KiB of properties.
const MAX_PROPERTIES_BYTES: usize = 60 * 1024;

/// Adds to a request what OpenDAL has no option for.
type Amendment = Arc<dyn Fn(&mut Parts) + Send + Sync>;

/// One operation of a store, which may take several requests.
#[derive(Clone)]
pub(crate) struct Call {
    /// For messages, such as `writing a/b.json`.
    pub operation: String,
    pub permission: Permission,
    /// Whether the body of a successful response is an object, which is read later.
    pub streams: bool,
    /// Whether each attempt uploads the whole object, so that a lost upload is a transient error.
    pub restarts_upload: bool,
    amendment: Option<Amendment>,
}

impl Call {
    pub(crate) fn new(operation: String, permission: Permission) -> Self {
        Self { operation, permission, streams: false, restarts_upload: false, amendment: None }
    }

    /// Changes each request before it is authorized.
    pub(crate) fn amended(self, amend: impl Fn(&mut Parts) + Send + Sync + 'static) -> Self {
        Self { amendment: Some(Arc::new(amend)), ..self }
    }
}

/// One attempt at a call.
pub(super) struct Attempt {
    pub call: Call,
    pub credential: Credential,
    pub progress: Arc<Progress>,
    /// The status and headers of the latest response.
    pub head: Mutex<Option<(StatusCode, HeaderMap)>>,
    /// Why the latest request failed.
    pub failure: Mutex<Option<Error>>,
}

/// What all requests to a store share.
#[derive(Debug)]
pub(super) struct Connection {
    pub http: reqwest::Client,
    pub dialect: Box<dyn Dialect>,
    /// Scheme, host and port of the store. No other server gets the credentials.
    pub origin: String,
}

/// Carries one call at a time. A writer of OpenDAL keeps its channel across calls.
pub(crate) struct Channel {
    pub context: OperationContext,
    attempt: Arc<Mutex<Option<Arc<Attempt>>>>,
}

impl Channel {
    pub(super) fn new(connection: Arc<Connection>) -> Self {
        let attempt = Arc::default();
        let transport = Transport { connection, attempt: Arc::clone(&attempt) };
        Self { context: OperationContext::new().with_http_transport(HttpTransporter::new(transport)), attempt }
    }

    pub(super) fn begin(&self, attempt: Arc<Attempt>) {
        *self.attempt.lock() = Some(attempt);
    }

    /// Takes the status and headers of the latest response.
    pub(super) fn take_head(&self) -> Option<(StatusCode, HeaderMap)> {
        self.attempt.lock().as_ref()?.head.lock().take()
    }

    /// Sends a request that OpenDAL has no operation for.
    pub(crate) async fn send(&self, request: http::Result<Request<Buffer>>) -> opendal_core::Result<Response<Buffer>> {
        let request = request.map_err(|_| opendal_error("the request has an invalid URL or header"))?;
        self.context.http_transport().send(request).await
    }
}

struct Transport {
    connection: Arc<Connection>,
    attempt: Arc<Mutex<Option<Arc<Attempt>>>>,
}

impl HttpTransport for Transport {
    async fn fetch(&self, request: Request<Buffer>) -> opendal_core::Result<Response<HttpBody>> {
        let attempt = self.attempt.lock().clone().ok_or_else(|| opendal_error("no call is in progress"))?;
        self.connection.exchange(&attempt, request).await.map_err(|error| {
            *attempt.failure.lock() = Some(error);
            opendal_error("the request failed")
        })
    }
}

impl Connection {
    async fn exchange(&self, attempt: &Attempt, request: Request<Buffer>) -> Result<Response<HttpBody>> {
        let Call { operation, permission, streams, .. } = &attempt.call;
        let unreachable = |cause: reqwest::Error| Error::unreachable(&self.origin, &root_cause(&cause.without_url()));

        let request = self.prepare(attempt, request)?;
        let method = request.method().clone();
        let response = self.http.execute(request).await.map_err(unreachable)?;

        let status = response.status();
        let headers = readable_headers(response.headers());
        *attempt.head.lock() = Some((status, headers.clone()));

        // GCS confirms a chunk of an upload with status 308, and without a new location.
        let is_progress = status == StatusCode::PERMANENT_REDIRECT && !headers.contains_key("location");
        if !status.is_success() && !is_progress {
            let response = receive(response, MAX_PROPERTIES_BYTES, &attempt.progress).await.map_err(unreachable)?;
            let mut rejection = self.dialect.explain(&method, *permission, &attempt.credential, &response);
            if let Credential::Bearer(token) = &attempt.credential {
                rejection.message = without_secret(&rejection.message, token.value.reveal());
            }
            if rejection.kind == ErrorKind::UploadLost && attempt.call.restarts_upload {
                rejection.kind = ErrorKind::Transient(Outage::Store);
            }
            return Err(rejection.into_error(operation));
        }

        let foreign = || Error::invalid_response(operation, format!("{} does not respond like the store", self.origin));
        if headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum::<usize>() > MAX_PROPERTIES_BYTES {
            return Err(foreign());
        }

        let body = if *streams {
            self.dialect.is_genuine(&headers, b"").then(|| streamed(response))
        } else {
            let limit = if *permission == Permission::List { MAX_LISTING_BYTES } else { MAX_PROPERTIES_BYTES };
            let document = receive(response, limit, &attempt.progress).await.map_err(unreachable)?.into_body();
            let is_valid = document.len() <= limit && self.dialect.is_genuine(&headers, &document);
            is_valid.then(|| HttpBody::new(stream::iter([Ok(Buffer::from(document))]), None))
        };

        let mut response = Response::new(body.ok_or_else(foreign)?);
        *response.status_mut() = status;
        if *streams {
            // The caller interprets the real headers. OpenDAL would fail on an object that has no length, as one that GCS
            // decompresses.
            response.headers_mut().insert(CONTENT_LENGTH, 0.into());
        } else {
            *response.headers_mut() = headers;
        }
        Ok(response)
    }

    fn prepare(&self, attempt: &Attempt, request: Request<Buffer>) -> Result<reqwest::Request> {
        // The URL may hold a SAS or the id of an upload session, so no message shows it.
        let parse = |parts: &Parts| {
            let invalid = |_| Error::invalid_response(&attempt.call.operation, "the request's URL is not valid");
            Url::parse(&parts.uri.to_string()).map_err(invalid)
        };

        let (mut parts, body) = request.into_parts();
        if let Some(amend) = &attempt.call.amendment {
            amend(&mut parts);
        }
        if parse(&parts)?.origin().ascii_serialization() == self.origin {
            self.dialect.authorize(&mut parts, &attempt.credential)?;
        }

        let mut request = reqwest::Request::new(parts.method.clone(), parse(&parts)?);
        *request.headers_mut() = parts.headers;
        *request.body_mut() = (!body.is_empty()).then(|| counted_body(body, Arc::clone(&attempt.progress)));
        Ok(request)
    }
}

/// The uploader of an object chooses some of its headers, and OpenDAL fails on a value that is not text.
fn readable_headers(headers: &HeaderMap) -> HeaderMap {
    let readable = headers.iter().filter(|(_, value)| value.to_str().is_ok());
    readable.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn streamed(response: reqwest::Response) -> HttpBody {
    let chunks = stream::unfold(response, |mut response| async move {
        let chunk = response.chunk().await.transpose()?;
        let chunk = chunk.map(Buffer::from).map_err(|cause| opendal_error(&root_cause(&cause.without_url())));
        Some((chunk, response))
    });
    HttpBody::new(Box::pin(chunks), None)
}

fn opendal_error(message: &str) -> opendal_core::Error {
    opendal_core::Error::new(opendal_core::ErrorKind::Unexpected, message)
}
