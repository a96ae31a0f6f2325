//! A transport over TCP, for tests, benches and other processes.
//!
//! One background task owns the connection. It connects on the first request, negotiates versions, writes requests in
//! the order of submission, and reads the pipelined responses. When the connection breaks, every pending request fails
//! with a retriable error, and the next request reconnects with back-off. A peer that died without closing the
//! connection is detected when the oldest request or a write times out. The task ends when the transport is dropped.
//!
//! An idle connection that the peer has closed is replaced before its next use. If only the next request reveals that,
//! as after a reboot of the peer, that request is sent once more, provided that it is a query.

mod connection;
mod error;
mod sasl;
mod token;
mod versions;

use crate::{BoxFuture, Transport, TransportError};
use connection::{Connection, Pending};
use error::{NoResponse, OpenError};
use levada_backoff::Backoff;
use levada_env::{Instant, time};
use levada_kafka_wire::{RequestKind, ResponseKind};
use rustls::ClientConfig;
pub use sasl::{SaslCredentials, SaslMechanism};
use std::sync::Arc;
use std::time::Duration;
pub use token::{Token, TokenError, TokenSource};
use tokio::sync::{mpsc, oneshot};

/// Requests that may wait to be written.
const QUEUE: usize = 1024;

/// The options of a [`TcpTransport`].
#[derive(Clone, Debug)]
pub struct TcpOptions {
    /// `client.id`.
    pub client_id: String,
    /// How long a connection attempt, version negotiation included, may take.
    pub connect_timeout: Duration,
    /// `request.timeout.ms`: how long a response may take, in addition to the time that the request asks the broker to
    /// wait.
    pub request_timeout: Duration,
    /// The first wait after a failed attempt; it doubles up to a second.
    pub reconnect_backoff: Duration,
    /// The TLS configuration; `None` for plaintext.
    pub tls: Option<Arc<ClientConfig>>,
    /// The credentials of every connection; none if the broker requires no authentication.
    pub login: Option<SaslCredentials>,
}

impl Default for TcpOptions {
    fn default() -> Self {
        Self {
            client_id: "levada-client".to_owned(),
            connect_timeout: Duration::from_secs(10),
            request_timeout: Duration::from_secs(30),
            reconnect_backoff: Duration::from_millis(50),
            tls: None,
            login: None,
        }
    }
}

struct Queued {
    request: RequestKind,
    response: oneshot::Sender<Result<ResponseKind, NoResponse>>,
}

/// A transport to one broker over TCP. It pipelines requests, and reconnects with back-off when the connection breaks.
pub struct TcpTransport {
    queue: mpsc::Sender<Queued>,
}

impl TcpTransport {
    /// A transport to `address` (`host:port`), connecting when it is first used.
    pub fn new(runtime: &tokio::runtime::Handle, address: String, options: TcpOptions) -> Self {
        let (queue, requests) = mpsc::channel(QUEUE);
        let worker = Worker { address, options, connection: None, failures: 0, retry_at: None };
        runtime.spawn(worker.run(requests));
        Self { queue }
    }

    async fn send(&self, request: RequestKind) -> Result<ResponseKind, NoResponse> {
        let (response, receiver) = oneshot::channel();
        // The channel's waiters are served in order, so requests stay in order even when it is full.
        self.queue.send(Queued { request, response }).await.map_err(|_| TransportError::Closed)?;
        receiver.await.map_err(|_| TransportError::Closed)?
    }
}

impl Transport for TcpTransport {
    fn call(&self, request: RequestKind) -> BoxFuture<'_, Result<ResponseKind, TransportError>> {
        Box::pin(async move {
            let copy = is_query(&request).then(|| request.clone());
            let response = match (self.send(request).await, copy) {
                (Err(NoResponse { is_disconnect: true, .. }), Some(copy)) => self.send(copy).await,
                (response, _) => response,
            };
            response.map_err(|failure| failure.error)
        })
    }
}

/// Whether a request only asks for the cluster's state, so that it is safe to repeat.
fn is_query(request: &RequestKind) -> bool {
    matches!(
        request,
        RequestKind::DescribeAcls(_)
            | RequestKind::DescribeCluster(_)
            | RequestKind::DescribeConfigs(_)
            | RequestKind::DescribeGroups(_)
            | RequestKind::DescribeLogDirs(_)
            | RequestKind::DescribeUserScramCredentials(_)
            | RequestKind::FindCoordinator(_)
            | RequestKind::ListGroups(_)
            | RequestKind::ListOffsets(_)
            | RequestKind::Metadata(_)
            | RequestKind::OffsetFetch(_)
    )
}

/// How long a request asks the broker to wait before it responds.
fn own_wait(request: &RequestKind) -> Duration {
    let millis = match request {
        RequestKind::Produce(request) => request.timeout_ms,
        RequestKind::Fetch(request) => request.max_wait_ms,
        RequestKind::JoinGroup(request) => request.rebalance_timeout_ms.max(request.session_timeout_ms),
        // A SyncGroup request waits for the group's leader for up to the rebalance timeout. The request does not
        // contain that timeout, so assume five minutes.
        RequestKind::SyncGroup(_) => 300_000,
        RequestKind::CreateTopics(request) => request.timeout_ms,
        RequestKind::DeleteTopics(request) => request.timeout_ms,
        RequestKind::CreatePartitions(request) => request.timeout_ms,
        RequestKind::DeleteRecords(request) => request.timeout_ms,
        RequestKind::ListOffsets(request) => request.timeout_ms,
        _ => 0,
    };
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

struct Worker {
    address: String,
    options: TcpOptions,
    connection: Option<Connection>,
    failures: u32,
    retry_at: Option<Instant>,
}

impl Worker {
    async fn run(mut self, mut requests: mpsc::Receiver<Queued>) {
        while let Some(Queued { request, response }) = requests.recv().await {
            if response.is_closed() {
                continue;
            }
            if let Err(error) = self.connect().await {
                let _ = response.send(Err(error.into()));
                continue;
            }
            let Some(connection) = &mut self.connection else { continue };
            let api = request.api_key();
            let Some(version) = connection.versions.choose(api) else {
                let _ = response.send(Err(TransportError::Unsupported { api }.into()));
                continue;
            };
            let expires = Instant::now() + own_wait(&request) + self.options.request_timeout;
            let pending = Pending { api, version, response, expires };
            if let Err(cause) = connection.send(&request, pending).await {
                tracing::debug!(address = self.address, cause = cause.to_string(), "connection failed while writing");
                self.connection = None;
            }
        }
    }

    /// Connects, unless there is a working connection.
    async fn connect(&mut self) -> Result<(), TransportError> {
        let login = self.options.login.as_ref();
        if let Some(connection) = self.connection.as_mut().filter(|connection| !connection.is_broken()) {
            match connection.reauthenticate_if_due(login).await {
                Ok(()) => return Ok(()),
                Err(error) => tracing::debug!(address = self.address, ?error, "re-authentication failed; reconnecting"),
            }
        }
        self.connection = None;
        if let Some(retry_at) = self.retry_at.take() {
            time::sleep_until(retry_at).await;
        }
        let opened = Connection::open(&self.address, &self.options);
        let error = match time::timeout(self.options.connect_timeout, opened).await {
            Ok(Ok(connection)) => {
                self.connection = Some(connection);
                self.failures = 0;
                return Ok(());
            }
            Ok(Err(error)) => error,
            Err(_) => OpenError::Timeout(self.options.connect_timeout),
        };
        let delay = Backoff::new(self.options.reconnect_backoff, Duration::from_secs(1)).delay(self.failures);
        self.failures += 1;
        self.retry_at = Some(Instant::now() + delay);
        let address = self.address.clone();
        Err(match error {
            OpenError::Authentication(cause) => TransportError::Login { address, cause },
            error => TransportError::Connection { address, cause: error.to_string() },
        })
    }
}
