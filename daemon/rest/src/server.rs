//! Serves a router over HTTP/1.1, with a connection limit, timeouts for slow requests, and graceful shutdown.

use super::{
    auth::{Authentication, Peer, RestUsers},
    error::RestError,
    hosts::AllowedHosts,
    tls::RestTls,
    unauthenticated::{Ticket, UnauthenticatedConnections},
};
use axum::{
    Router,
    body::{self, Body, Bytes},
    http::{HeaderValue, Request, StatusCode, header},
    response::{IntoResponse, Response},
};
use hyper::{
    body::{Body as _, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use levada_env::{
    net::{self, TcpListener},
    time::{self, Duration},
};
use std::{convert::Infallible, io, net::SocketAddr, pin::Pin, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{OwnedSemaphorePermit, Semaphore, watch},
};
use tower::ServiceExt;

/// Connections that may wait to be accepted.
const BACKLOG: u32 = 512;

/// Unit of [`Limits::bodies`].
const KIB: u64 = 1024;

/// Memory for request bodies, all connections together.
const BODIES_KIB: usize = 32 * 1024;
/// A body up to this size is covered by its connection's slot, so ordinary requests never wait behind large uploads.
const SMALL_BODY_BYTES: u64 = 64 * KIB;
/// Time between two attempts to free a slot for a waiting connection.
const EVICTION_RETRY: Duration = Duration::from_millis(50);

/// Limits of the server.
#[derive(Clone, Copy, Debug)]
pub struct ServerOptions {
    /// Maximum concurrent connections. Further ones wait.
    pub max_connections: usize,
    /// Timeout for a request's headers. It also closes idle connections.
    pub header_timeout: Duration,
    /// Timeout for a request's body.
    pub body_timeout: Duration,
    /// Largest request body.
    pub max_body_bytes: usize,
    /// How long in-flight requests may run after the server stops.
    pub drain_timeout: Duration,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            max_connections: 1024,
            header_timeout: Duration::from_secs(60),
            body_timeout: Duration::from_secs(30),
            max_body_bytes: 1 << 20,
            drain_timeout: Duration::from_secs(5),
        }
    }
}

/// Determines which requests the server reads.
#[derive(Clone, Default)]
pub struct Admission {
    /// The same users as the router's. The body of an unauthenticated request is discarded.
    pub users: Option<Arc<RestUsers>>,
    /// Names that are accepted as `Host`.
    pub hosts: AllowedHosts,
}

/// A bound listener, and later a running server.
pub struct RestServer {
    listener: TcpListener,
    tls: Option<RestTls>,
    admission: Admission,
    options: ServerOptions,
    stop: watch::Sender<bool>,
}

/// Stops a running server.
pub struct ServerStop {
    stop: watch::Sender<bool>,
    permits: Arc<Semaphore>,
    options: ServerOptions,
}

impl RestServer {
    /// Binds the address. No request is served before [`RestServer::serve`].
    pub fn bind(address: SocketAddr, options: ServerOptions) -> io::Result<Self> {
        let listener = net::listen(address, BACKLOG)?;
        Ok(Self { listener, tls: None, admission: Admission::default(), options, stop: watch::Sender::new(false) })
    }

    /// Enables TLS.
    pub fn with_tls(self, tls: Option<RestTls>) -> Self {
        Self { tls, ..self }
    }

    /// Serves only the requests that `admission` allows.
    pub fn with_admission(self, admission: Admission) -> Self {
        Self { admission, ..self }
    }

    /// The bound address, with the assigned port if port 0 was requested.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Serves `router` on the current runtime until it is stopped.
    pub fn serve(self, router: Router) -> ServerStop {
        let permits = Arc::new(Semaphore::new(self.options.max_connections));
        let stop = ServerStop { stop: self.stop.clone(), permits: Arc::clone(&permits), options: self.options };
        tokio::spawn(accept(
            self.listener,
            self.tls,
            router,
            Arc::new(self.admission),
            self.options,
            permits,
            self.stop.subscribe(),
        ));
        stop
    }
}

impl ServerStop {
    /// Stops accepting connections, and lets in-flight requests finish.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        let all = u32::try_from(self.options.max_connections).unwrap_or(u32::MAX);
        if time::timeout(self.options.drain_timeout, self.permits.acquire_many(all)).await.is_err() {
            tracing::warn!("some REST requests were aborted by the shutdown");
        }
    }
}

async fn accept(
    listener: TcpListener,
    tls: Option<RestTls>,
    router: Router,
    admission: Arc<Admission>,
    options: ServerOptions,
    permits: Arc<Semaphore>,
    mut stop: watch::Receiver<bool>,
) {
    let bodies = Arc::new(Semaphore::new(BODIES_KIB));
    let unauthenticated = Arc::new(UnauthenticatedConnections::default());
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stop.changed() => return,
        };
        match accepted {
            Ok((stream, peer)) => {
                let permit = tokio::select! {
                    permit = connection_slot(&permits, &unauthenticated) => permit,
                    _ = stop.changed() => return,
                };
                let ticket = Arc::new(unauthenticated.add());
                let limits = Limits {
                    options,
                    bodies: Arc::clone(&bodies),
                    peer: Peer(peer),
                    admission: Arc::clone(&admission),
                    ticket: Arc::clone(&ticket),
                };
                let (router, tls, stop) = (router.clone(), tls.clone(), stop.clone());
                tokio::spawn(async move {
                    // Responses are small and written at once, so Nagle's algorithm only adds latency.
                    let _ = stream.set_nodelay(true);
                    let served = async {
                        match tls {
                            None => connection(stream, router, limits, stop).await,
                            Some(tls) => match tls.accept(stream).await {
                                Ok(stream) => connection(stream, router, limits, stop).await,
                                Err(error) => {
                                    tracing::debug!(%peer, error = error.to_string(), "TLS handshake of a REST connection failed");
                                }
                            },
                        }
                    };
                    tokio::select! {
                        () = served => {}
                        () = ticket.evicted() => tracing::debug!(%peer, "an idle REST connection was closed to make room"),
                    }
                    drop(permit);
                });
            }
            Err(error) => {
                // Usually the process is out of file descriptors, and other connections must close first.
                tracing::warn!(%error, "a REST connection could not be accepted");
                time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Waits until a new connection may be served.
async fn connection_slot(
    permits: &Arc<Semaphore>,
    unauthenticated: &UnauthenticatedConnections,
) -> OwnedSemaphorePermit {
    loop {
        if permits.available_permits() == 0 {
            unauthenticated.evict_oldest();
        }
        if let Ok(Ok(permit)) = time::timeout(EVICTION_RETRY, Arc::clone(permits).acquire_owned()).await {
            return permit;
        }
    }
}

/// What one connection may use.
#[derive(Clone)]
struct Limits {
    options: ServerOptions,
    /// Memory for bodies, shared by all connections (invariant 9).
    bodies: Arc<Semaphore>,
    peer: Peer,
    admission: Arc<Admission>,
    ticket: Arc<Ticket>,
}

async fn connection<S>(stream: S, router: Router, limits: Limits, mut stop: watch::Receiver<bool>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let options = limits.options;
    let service = service_fn(move |request: Request<Incoming>| {
        let (router, limits) = (router.clone(), limits.clone());
        async move { Ok::<_, Infallible>(handle(router, request, limits).await) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(options.header_timeout)
        .serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        _ = stop.changed() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a REST connection ended early");
    }
}

/// Reads the whole request before routing it. An early response (405, 415) would close the connection while the client
/// is still sending.
async fn handle(router: Router, request: Request<Incoming>, limits: Limits) -> Response {
    let (mut parts, incoming) = request.into_parts();
    let largest = limits.options.max_body_bytes;
    // A body of unknown length counts as the maximum size.
    let length = incoming.size_hint().upper().unwrap_or(largest as u64);
    if length > largest as u64 {
        return reject(StatusCode::PAYLOAD_TOO_LARGE, format!("the request body is larger than {largest} bytes"));
    }
    let host = limits.admission.hosts.check(&parts.headers);
    let mut is_admitted = host.is_ok();
    if let Some(users) = &limits.admission.users {
        let authentication = Authentication::of(users, &parts.headers).await;
        is_admitted &= authentication.succeeded();
        parts.extensions.insert(authentication);
        if is_admitted {
            limits.ticket.mark_authenticated();
        }
    }
    let units = if is_admitted && length > SMALL_BODY_BYTES { length.div_ceil(KIB) } else { 0 };
    let Ok(mut memory) = limits.bodies.acquire_many(u32::try_from(units).unwrap_or(u32::MAX)).await else {
        return reject(StatusCode::SERVICE_UNAVAILABLE, "the server is stopping".to_owned());
    };
    let read = async {
        if is_admitted { body::to_bytes(Body::new(incoming), largest).await } else { discard(incoming).await }
    };
    let body: Bytes = match time::timeout(limits.options.body_timeout, read).await {
        Ok(Ok(body)) => body,
        Ok(Err(cause)) => {
            return reject(StatusCode::BAD_REQUEST, format!("the request body could not be read: {cause}"));
        }
        Err(_) => return reject(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body".to_owned()),
    };
    if let Err(error) = host {
        return error.into_response();
    }
    if is_admitted {
        // Without authentication, any complete request exempts the connection from eviction.
        limits.ticket.mark_authenticated();
    }
    let unused = units.saturating_sub((body.len() as u64).div_ceil(KIB));
    drop(memory.split(usize::try_from(unused).unwrap_or(0)));
    let mut request = Request::from_parts(parts, Body::from(body));
    request.extensions_mut().insert(limits.peer);
    strip_trailing_slash(&mut request);
    match router.oneshot(request).await {
        Ok(handle) => handle,
        Err(impossible) => match impossible {},
    }
}

/// Reads a body without keeping it.
async fn discard(mut body: Incoming) -> Result<Bytes, axum::Error> {
    while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        frame.map_err(axum::Error::new)?;
    }
    Ok(Bytes::new())
}

/// An error response that closes the connection, because the rest of the request is not read.
fn reject(status: StatusCode, text: String) -> Response {
    let mut handle = RestError::new(status, text).into_response();
    handle.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    handle
}

/// `/connectors/` means `/connectors`, as in Connect. The web UI keeps its slash, because its files have relative URLs.
fn strip_trailing_slash<B>(request: &mut Request<B>) {
    let uri = request.uri();
    let is_kept = |path: &str| path.is_empty() || uri.path() == crate::ui::ADDRESS;
    let Some(path) = uri.path().strip_suffix('/').filter(|path| !is_kept(path)) else { return };
    let target = match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path.to_owned(),
    };
    if let Ok(target) = target.parse() {
        *request.uri_mut() = target;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends the parts over one connection, with a pause between them.
    async fn talk(address: SocketAddr, parts: &[&str]) -> String {
        use levada_env::net::TcpStream;
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut stream = TcpStream::connect(address).await.unwrap();
        for part in parts {
            stream.write_all(part.as_bytes()).await.unwrap();
            time::sleep(Duration::from_millis(30)).await;
        }
        let mut handle = String::new();
        let _ = stream.read_to_string(&mut handle).await;
        handle
    }

    #[tokio::test]
    async fn a_rejected_request_with_a_late_body_leaves_the_connection_usable() {
        let options = ServerOptions { max_body_bytes: 100, ..ServerOptions::default() };
        let server = RestServer::bind("127.0.0.1:0".parse().unwrap(), options).unwrap();
        let address = server.local_addr().unwrap();
        let get = axum::routing::get(|| async { "fine" });
        let stop = server.serve(Router::new().route("/", get));
        let parts = [
            "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\n\r\n",
            "{}",
            "GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n",
        ];
        let handle = talk(address, &parts).await;
        assert!(handle.contains("405 Method Not Allowed") && handle.ends_with("fine"), "{handle}");
        let large = "POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 101\r\n\r\n";
        assert!(talk(address, &[large]).await.starts_with("HTTP/1.1 413"));
        stop.stop().await;
    }

    #[tokio::test]
    async fn idle_uploads_without_credentials_take_neither_memory_nor_slots_from_a_user() {
        use crate::auth::{Role, Secret, UsersFile, line_of};
        use levada_env::{Disk, RealDisk, net::TcpStream};
        use tokio::io::AsyncWriteExt;
        let home = tempfile::tempdir().unwrap();
        let (file, disk) = (home.path().join("users"), Arc::new(RealDisk::new()));
        disk.write_private_file(&file, line_of("a", Role::Admin, &Secret::of_token("t")).as_bytes()).unwrap();
        let users = Some(Arc::new(RestUsers::open(UsersFile::Own(file), disk).unwrap()));
        // No timeout ends the idle connections within the test's own limit.
        let never = Duration::from_secs(3600);
        let options = ServerOptions {
            max_connections: 40,
            header_timeout: never,
            body_timeout: never,
            ..ServerOptions::default()
        };
        let server = RestServer::bind("127.0.0.1:0".parse().unwrap(), options).unwrap();
        let address = server.local_addr().unwrap();
        let post = axum::routing::post(|body: Bytes| async move { body.len().to_string() });
        let _stop =
            server.with_admission(Admission { users, hosts: AllowedHosts::Any }).serve(Router::new().route("/", post));
        let mut idle = Vec::new();
        for _ in 0..50 {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(b"POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 1048576\r\n\r\n").await.unwrap();
            idle.push(stream);
        }
        let head = "POST / HTTP/1.1\r\nauthorization: Bearer t\r\nconnection: close\r\ncontent-length: 100000\r\n\r\n";
        let response = talk(address, &[head, &"x".repeat(100_000)]).await;
        assert!(response.ends_with("100000"), "{response}");
    }

    #[test]
    fn a_trailing_slash_is_ignored() {
        let stripped = |uri: &str| {
            let mut request = Request::builder().uri(uri).body(()).unwrap();
            strip_trailing_slash(&mut request);
            request.uri().to_string()
        };
        assert_eq!(stripped("/connectors/"), "/connectors");
        assert_eq!(stripped("/connectors/?expand=info"), "/connectors?expand=info");
        assert_eq!(stripped("/"), "/");
        assert_eq!(stripped("/connectors/a%2F/status"), "/connectors/a%2F/status");
    }
}
