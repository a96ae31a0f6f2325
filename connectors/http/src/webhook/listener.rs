//! The listener: validates each request, queues its record, and responds once the record is in the log.

use super::{
    config::WebhookConfig,
    inbox::{Delivery, Inbox, Receipt},
    record::{RecordBuilder, Rejection},
    rejections::RejectedSignatures,
    signature::Signature,
};
use bytes::{Bytes, BytesMut};
use flate2::read::MultiGzDecoder;
use http_body_util::{BodyExt as _, Full};
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Body as _, Incoming},
    header::{ALLOW, CONTENT_ENCODING, CONTENT_TYPE, HeaderValue, RETRY_AFTER},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use levada_connector_api::{ConnectorError, Result};
use parking_lot::Mutex;
use std::{
    convert::Infallible,
    io::{ErrorKind, Read as _},
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    time::{Duration, SystemTime},
};
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::{Semaphore, oneshot, watch},
    time::timeout,
};

/// The maximum number of connections.
const CONNECTIONS: u32 = 1024;
/// The timeout for reading the headers of a request, and again for its body.
const READ_TIME: Duration = Duration::from_secs(10);
/// How long open requests may take to finish at shutdown.
const END_TIME: Duration = Duration::from_secs(2);
/// How long binding is retried while the address is in use. The previous task may still be stopping.
const BIND_TIME: Duration = Duration::from_secs(3);

/// How requests are validated and converted.
pub(super) struct Rules {
    /// Path.
    pub path: String,
    /// Signature.
    pub signature: Signature,
    /// The count that the task reports.
    pub rejected: Arc<Mutex<RejectedSignatures>>,
    /// Builds the records.
    pub builder: RecordBuilder,
    /// The maximum size of a body.
    pub max_bytes: usize,
    /// The maximum time until the record is in the log.
    pub timeout: Duration,
}

/// A running listener.
pub(super) struct Listener {
    runtime: Option<Runtime>,
    end: watch::Sender<bool>,
    connections: Arc<Semaphore>,
}

impl Listener {
    /// Listens, on a thread of its own.
    pub(super) fn start(keys: &WebhookConfig, rules: Rules, inbox: Arc<Inbox>) -> Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).thread_name("webhook").enable_all().build();
        let runtime =
            runtime.map_err(|cause| ConnectorError::retriable("cannot start the async runtime").caused_by(cause))?;
        let listener = runtime.block_on(bind(keys.address()?))?;
        let (end, ends) = watch::channel(false);
        let connections = Arc::new(Semaphore::new(CONNECTIONS as usize));
        runtime.spawn(accept(listener, Arc::new((rules, inbox)), Arc::clone(&connections), ends));
        Ok(Self { runtime: Some(runtime), end, connections })
    }
}

impl Drop for Listener {
    /// Lets pending responses be sent, because a sender without a response would resend its request.
    fn drop(&mut self) {
        let _ = self.end.send(true);
        if let Some(runtime) = self.runtime.take() {
            let all =
                runtime.block_on(async { timeout(END_TIME, self.connections.acquire_many(CONNECTIONS)).await.is_ok() });
            tracing::debug!(all, "the webhook's listener has stopped");
            runtime.shutdown_background();
        }
    }
}

async fn bind(address: SocketAddr) -> Result<TcpListener> {
    let since = tokio::time::Instant::now();
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(cause) if cause.kind() == ErrorKind::AddrInUse && since.elapsed() < BIND_TIME => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(cause) => {
                let text = format!("webhook.listen: cannot listen on {address}: {cause}");
                let transient = cause.kind() == ErrorKind::AddrInUse;
                return Err(if transient { ConnectorError::retriable(text) } else { ConnectorError::config(text) });
            }
        }
    }
}

async fn accept(
    listener: TcpListener,
    shared: Arc<(Rules, Arc<Inbox>)>,
    connections: Arc<Semaphore>,
    mut ends: watch::Receiver<bool>,
) {
    loop {
        let Ok(permit) = Arc::clone(&connections).acquire_owned().await else { return };
        let stream = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = ends.wait_for(|end| *end) => return,
        };
        let Ok((stream, _)) = stream else {
            // The process is out of file descriptors, or the client disconnected at once.
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        };
        let (shared, ends) = (Arc::clone(&shared), ends.clone());
        tokio::spawn(async move {
            serve(stream, shared, ends).await;
            drop(permit);
        });
    }
}

async fn serve(stream: TcpStream, shared: Arc<(Rules, Arc<Inbox>)>, mut ends: watch::Receiver<bool>) {
    let service = service_fn(move |request| responder(request, Arc::clone(&shared)));
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(READ_TIME);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let ended = tokio::select! {
        ended = connection.as_mut() => Some(ended),
        _ = ends.wait_for(|end| *end) => None,
    };
    let ended = match ended {
        Some(ended) => ended,
        None => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a webhook connection failed");
    }
}

async fn responder(
    request: Request<Incoming>,
    shared: Arc<(Rules, Arc<Inbox>)>,
) -> std::result::Result<Response<Full<Bytes>>, Infallible> {
    let (rules, inbox) = &*shared;
    let (status, text) = match rules.take(request, inbox).await {
        Ok(text) => (200, text),
        Err(rejection) => rejection,
    };
    if status != 200 {
        tracing::debug!(status, text, "rejected a webhook request");
    }
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    match status {
        405 => drop(response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST, PUT"))),
        429 | 503 => drop(response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("2"))),
        _ => {}
    }
    Ok(response)
}

fn reject<T>(status: u16, text: impl Into<String>) -> std::result::Result<T, Rejection> {
    Err((status, text.into()))
}

impl Rules {
    /// Handles a request, and returns the body of the response once its record is in the log.
    async fn take(&self, request: Request<Incoming>, inbox: &Inbox) -> std::result::Result<String, Rejection> {
        if request.uri().path() != self.path {
            return reject(404, "there is no webhook at this path");
        }
        if !matches!(*request.method(), Method::POST | Method::PUT) {
            return reject(405, "a webhook accepts only POST and PUT");
        }
        let encoding = request.headers().get(CONTENT_ENCODING).map_or(&b"identity"[..], |value| value.as_bytes());
        let compressed = match encoding.to_ascii_lowercase().as_slice() {
            b"identity" | b"" => false,
            b"gzip" | b"x-gzip" => true,
            _ => return reject(415, "the body's Content-Encoding is neither gzip nor identity"),
        };
        let (head, body) = request.into_parts();
        let mut held = inbox.hold();
        let read = timeout(READ_TIME, self.read(body, inbox, &mut held)).await;
        let mut body = read.unwrap_or_else(|_| reject(408, "timed out reading the body"))?;
        if compressed {
            body = decompress(&body, self.max_bytes)?;
        }
        // The record needs memory in addition to the body.
        if !inbox.grow(&mut held, body.len()) {
            return reject(429, "too many requests are waiting for the log");
        }
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let signed = self.signature.check(&head.headers, &body, i64::try_from(now).unwrap_or(i64::MAX));
        self.rejected.lock().note(signed, self.signature.is_claimed(&head.headers));
        signed.or_else(|reason| reject(401, reason))?;

        if let Some(response) = self.signature.handshake(&body) {
            return Ok(response);
        }

        let record = self.builder.record(&head.headers, &body)?;
        drop(body);
        let (responder, done) = oneshot::channel();
        inbox.push(Delivery { record, responder, held });
        match timeout(self.timeout, done).await {
            Ok(Ok(Receipt::Accepted)) => Ok(String::new()),
            // The reason may quote the configuration, which the sender must not see.
            Ok(Ok(Receipt::Rejected)) => {
                reject(422, "the payload cannot be stored; the connector's health has the reason")
            }
            Ok(Err(_)) => reject(503, "the webhook is shutting down; resend the request"),
            Err(_) => reject(503, "the record is not in the log yet; resend the request"),
        }
    }

    async fn read(
        &self,
        mut body: Incoming,
        inbox: &Inbox,
        held: &mut super::inbox::Held,
    ) -> std::result::Result<Bytes, Rejection> {
        let too_large = || reject(413, format!("the body has more than webhook.max.bytes={} bytes", self.max_bytes));
        if body.size_hint().lower() > self.max_bytes as u64 {
            return too_large();
        }
        let mut read = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else { return reject(400, "the body is truncated") };
            let Ok(data) = frame.into_data() else { continue };
            if read.len() + data.len() > self.max_bytes {
                return too_large();
            }
            if !inbox.grow(held, data.len()) {
                return reject(429, "too many requests are waiting for the log");
            }
            read.extend_from_slice(&data);
        }
        Ok(read.freeze())
    }
}

/// Decompresses a body, up to `max` bytes.
fn decompress(body: &[u8], max: usize) -> std::result::Result<Bytes, Rejection> {
    let mut decompressed = Vec::new();
    let read = MultiGzDecoder::new(body).take(max as u64 + 1).read_to_end(&mut decompressed);
    match read {
        Err(_) => reject(400, "the body is not valid gzip, although its Content-Encoding is gzip"),
        Ok(length) if length > max => {
            reject(413, format!("the decompressed body has more than webhook.max.bytes={max} bytes"))
        }
        Ok(_) => Ok(decompressed.into()),
    }
}
