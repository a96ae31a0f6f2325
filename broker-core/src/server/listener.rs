//! Binding listeners, accepting connections, and stopping.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use levada_env::net::{TcpListener, TcpStream, host_name, listen, resolve};
use levada_env::time::{sleep, timeout};
use levada_env::{Disk, RealDisk};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::budget::MemoryBudget;
use super::connection::{Connection, Ended, stopped};
use super::frame_reader::ReadError;
use super::stream::Stream;
use super::tls::TlsListener;
use crate::api::{Cancellation, Mute, RequestContext, Services};
use levada_broker_config::BrokerConfig;
use levada_broker_config::listeners::Endpoint;
use levada_broker_log::DescriptorShares;
use levada_broker_security::LogLimit;
use levada_broker_security::{CERTIFICATE_CHECK_INTERVAL, Principal};

/// How long to wait when the system has no descriptor for a new connection.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long connections may take to finish when the broker stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// A listener could not be bound. The message is for the operator.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {endpoint}: {error}")]
pub struct BindError {
    /// The listener.
    pub endpoint: Endpoint,
    /// The cause.
    pub error: io::Error,
}

/// A listening socket and its advertised address.
pub(crate) struct BoundListener {
    /// Name of the listener.
    pub name: Arc<str>,
    /// Where it listens.
    pub address: SocketAddr,
    /// The advertised address.
    pub advertised: Endpoint,
    pub(super) socket: TcpListener,
    pub(super) tls: Option<Arc<TlsListener>>,
}

/// Binds all configured listeners. Nothing is accepted yet, so clients that connect wait.
pub(crate) async fn bind(config: &BrokerConfig) -> Result<Vec<BoundListener>, BindError> {
    let mut bound = Vec::with_capacity(config.listeners.len());
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    for endpoint in &config.listeners {
        let failed = |error| BindError { endpoint: endpoint.clone(), error };
        let security = config.security.listener(&endpoint.name);
        let tls = security.map_or(Ok(None), |security| TlsListener::open(security, &disk));
        let tls = tls.map_err(|text| failed(io::Error::other(text)))?.map(Arc::new);
        let address = resolve(&endpoint.host, endpoint.port).await.map_err(failed)?;
        let socket = listen(address, config.listen_backlog).map_err(failed)?;
        let address = socket.local_addr().map_err(failed)?;
        let advertised = advertise(config, endpoint, address);
        bound.push(BoundListener { name: endpoint.name.clone(), address, advertised, socket, tls });
    }
    Ok(bound)
}

fn advertise(config: &BrokerConfig, endpoint: &Endpoint, address: SocketAddr) -> Endpoint {
    let given = config.advertised_listeners.iter().find(|given| given.name == endpoint.name);
    let mut advertised = given.unwrap_or(endpoint).clone();
    if matches!(advertised.host.as_str(), "" | "0.0.0.0" | "::") {
        advertised.host = host_name();
    }
    if advertised.port == 0 {
        advertised.port = address.port();
    }
    advertised
}

/// Counts connections against the limits.
#[derive(Default)]
struct ConnectionCounts {
    total: usize,
    by_ip: HashMap<IpAddr, usize>,
}

/// Accepts and serves connections until the broker stops.
pub(crate) struct Server {
    acceptors: JoinSet<()>,
    budget: MemoryBudget,
}

impl Server {
    /// Serves `listeners` until `stopping` is true.
    pub(crate) fn start(
        services: &Arc<Services>,
        listeners: Vec<BoundListener>,
        stopping: &watch::Receiver<bool>,
    ) -> Self {
        let budget = MemoryBudget::new(services.config.request_memory_bytes);
        let rejections = Arc::new(LogLimit::default());
        let counts = Arc::new(Mutex::new(ConnectionCounts::default()));
        let mut acceptors = JoinSet::new();
        let descriptors = DescriptorShares::of_process().clients;
        for listener in listeners {
            let acceptor = Acceptor {
                services: services.clone(),
                budget: budget.clone(),
                counts: counts.clone(),
                rejections: rejections.clone(),
                stop: stopping.clone(),
                name: listener.name,
                tls: listener.tls,
                descriptors,
            };
            acceptors.spawn(acceptor.run(listener.socket));
        }
        Self { acceptors, budget }
    }

    /// The free bytes in the request memory budget.
    pub(crate) fn free_memory(&self) -> usize {
        self.budget.available()
    }

    /// Waits until accepting has stopped, requests in flight are complete, and connections are closed.
    pub(crate) async fn stopped(mut self) {
        let all = async { while self.acceptors.join_next().await.is_some() {} };
        if timeout(SHUTDOWN_TIMEOUT, all).await.is_err() {
            tracing::warn!("connections did not finish in time and are closed");
        }
    }
}

struct Acceptor {
    services: Arc<Services>,
    budget: MemoryBudget,
    counts: Arc<Mutex<ConnectionCounts>>,
    rejections: Arc<LogLimit>,
    stop: watch::Receiver<bool>,
    name: Arc<str>,
    tls: Option<Arc<TlsListener>>,
    /// The number of file descriptors for connections. The log uses the rest.
    descriptors: usize,
}

impl Acceptor {
    async fn run(self, socket: TcpListener) {
        let mut connections = JoinSet::new();
        let mut stop = self.stop.clone();
        let mut renewing = std::pin::pin!(renew(self.tls.as_deref(), &self.name));
        loop {
            tokio::select! {
                biased;
                () = stopped(&mut stop) => break,
                () = &mut renewing => {}
                Some(_) = connections.join_next(), if !connections.is_empty() => {}
                accepted = socket.accept() => match accepted {
                    Ok((stream, peer)) => {
                        if let Some(place) = self.admit(peer) {
                            connections.spawn(self.serve(stream, peer, place));
                        }
                    }
                    Err(error) => {
                        // The process is out of descriptors, or the client disconnected before it was accepted.
                        if levada_env::process::is_out_of_descriptors(&error) {
                            self.services.logs.release_files();
                        }
                        tracing::warn!(%error, listener = %self.name, "cannot accept a connection");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
        drop(socket);
        while connections.join_next().await.is_some() {}
    }

    fn admit(&self, peer: SocketAddr) -> Option<ConnectionSlot> {
        let config = &self.services.config;
        let mut counts = self.counts.lock();
        let here = counts.by_ip.get(&peer.ip()).copied().unwrap_or(0);
        if counts.total >= config.max_connections.min(self.descriptors) || here >= config.max_connections_per_ip {
            if let Some(left_out) = self.rejections.admit("too many".to_owned(), self.services.env.clock.now()) {
                let (total, by_files) = (counts.total, self.descriptors);
                tracing::warn!(
                    %peer, total, here, by_files, left_out,
                    "connection rejected: max.connections, max.connections.per.ip or the open file limit is reached"
                );
            }
            return None;
        }
        counts.total += 1;
        *counts.by_ip.entry(peer.ip()).or_default() += 1;
        Some(ConnectionSlot { counts: self.counts.clone(), ip: peer.ip() })
    }

    fn serve(&self, stream: TcpStream, peer: SocketAddr, place: ConnectionSlot) -> impl Future<Output = ()> + use<> {
        // Responses are written whole, so waiting to fill packets only delays them.
        let _ = stream.set_nodelay(true);
        let (services, stop, rejections) = (self.services.clone(), self.stop.clone(), self.rejections.clone());
        let ctx = RequestContext {
            principal: Principal::anonymous().at_host(peer.ip()),
            listener: self.name.clone(),
            client_id: None,
            client_address: Some(peer),
            api_version: 0,
            frame_bytes: 0,
            deadline: None,
            cancellation: Cancellation::new(stop.clone()),
            response_memory: services.response_memory.clone(),
            mute: Mute::default(),
        };
        let (budget, tls) = (self.budget.clone(), self.tls.clone());
        async move {
            let _place = place;
            services.metrics.connections_opened.add(1);
            let ended = Box::pin(serve(services.clone(), budget, tls, stream, ctx, stop)).await;
            services.metrics.connections_closed.add(1);
            let loud = matches!(
                ended,
                Ended::Malformed(_)
                    | Ended::Read(ReadError::TooLarge { .. })
                    | Ended::Login(_)
                    | Ended::NotLoggedIn
                    | Ended::Tls(_)
            );
            let line = || rejections.admit(format!("{} {ended}", peer.ip()), services.env.clock.now());
            match loud.then(line).flatten() {
                Some(left_out) => tracing::warn!(%peer, reason = %ended, left_out, "connection closed"),
                None => tracing::debug!(%peer, reason = %ended, "connection closed"),
            }
        }
    }
}

async fn serve(
    services: Arc<Services>,
    budget: MemoryBudget,
    tls: Option<Arc<TlsListener>>,
    socket: TcpStream,
    mut ctx: RequestContext,
    mut stop: watch::Receiver<bool>,
) -> Ended {
    let stream = match tls {
        None => Stream::from(socket),
        Some(tls) => {
            let accepted = tokio::select! {
                accepted = tls.accept(socket) => accepted,
                () = stopped(&mut stop) => return Ended::Stopping,
            };
            match accepted {
                Ok((stream, None)) => stream,
                Ok((stream, Some(principal))) => {
                    let host = ctx.principal.host;
                    ctx.principal = Principal { host, ..principal };
                    stream
                }
                Err(error) => return Ended::Tls(error),
            }
        }
    };
    Connection::new(services, budget, stream, ctx).run(stop).await
}

/// Reloads the certificates when they change. Never resolves.
async fn renew(tls: Option<&TlsListener>, listener: &str) {
    let Some(tls) = tls else { return std::future::pending().await };
    loop {
        sleep(CERTIFICATE_CHECK_INTERVAL).await;
        tls.renew(listener).await;
    }
}

/// Counts a connection against the limits until it is dropped.
struct ConnectionSlot {
    counts: Arc<Mutex<ConnectionCounts>>,
    ip: IpAddr,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        counts.total -= 1;
        if let Some(count) = counts.by_ip.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                counts.by_ip.remove(&self.ip);
            }
        }
    }
}
