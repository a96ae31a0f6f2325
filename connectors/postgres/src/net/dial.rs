//! Connects to the first host that responds, with or without TLS, or to a local Unix socket.

use super::{plaintext_warning, rejections::Rejections, socket::Socket, tls};
use crate::{
    config::{ConnectionConfig, SslMode},
    error::{Error, Result},
};
use levada_connector_api::config::Secret;
use levada_connector_jdbc::{
    authentication::{Authentication, Login},
    split_port,
};
use std::{
    io,
    pin::Pin,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::{TcpStream, UnixStream},
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

/// The default timeout for establishing a connection to a host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The further time for the whole handshake, because a host may accept the connection and then never respond. It is long
/// enough for a slow directory service behind `pg_hba.conf`.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

/// The idle time after which TCP keepalive probes start.
const KEEP_ALIVE_AFTER: Duration = Duration::from_secs(60);

/// A connection to a server.
pub(crate) enum Stream {
    /// Unencrypted TCP.
    Plain(Socket),
    /// TLS.
    Tls(Box<TlsStream<Socket>>),
    /// A Unix socket.
    Unix(UnixStream),
}

impl Stream {
    /// Whether it is a TCP connection to this machine, which includes forwarded ports.
    pub(crate) fn is_loopback(&self) -> bool {
        match self {
            Self::Plain(socket) => socket.is_loopback(),
            Self::Tls(tls) => tls.get_ref().0.is_loopback(),
            Self::Unix(_) => false,
        }
    }

    /// See [`Socket::unwatch`]. A Unix socket stays registered.
    pub(super) fn unwatch(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(socket) => socket.unwatch(),
            Self::Tls(tls) => tls.get_mut().0.unwatch(),
            Self::Unix(_) => Ok(()),
        }
    }
}

/// Whether a connection attempt uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Plain,
    /// TLS, or plain text if the server does not support it.
    Offered,
    Tls,
}

/// Opens connections to the configured hosts.
#[derive(Clone)]
pub(crate) struct Dialer {
    hosts: Vec<(String, u16)>,
    /// The place of the host that is tried first. Clones share it, so that a probe or a cancellation reaches its session's server.
    first: Arc<AtomicUsize>,
    /// Clones share this too, so that all sessions of a task pause together.
    rejections: Arc<Mutex<Rejections>>,
    authentication: Authentication,
    /// The user whom tokens are for.
    user: String,
    mode: SslMode,
    keep_alive: bool,
    tls: Option<TlsConnector>,
    connect_timeout: Duration,
    handshake_timeout: Duration,
}

impl Dialer {
    /// Creates a dialer, and reads the certificate files.
    pub(crate) fn new(config: &ConnectionConfig) -> Result<Self> {
        let port = u16::try_from(config.port).unwrap_or(5432);
        let hosts = config.hostname.split(',').map(str::trim).filter(|host| !host.is_empty());
        let hosts: Vec<_> = hosts.map(|host| with_port(host, port)).collect();
        if config.authentication.has_token() && hosts.iter().any(|(host, _)| is_unix_socket(host)) {
            return Err(Error::Setup(
                "a token needs TLS, which a Unix socket lacks; name a host in database.hostname".to_owned(),
            ));
        }

        let tls = if config.tls_mode() == SslMode::Disable { None } else { Some(tls::connector(config)?) };
        let (mode, keep_alive) = (config.tls_mode(), config.tcp_keep_alive);
        let seconds = u64::try_from(config.connect_timeout_seconds).ok().filter(|seconds| *seconds > 0);
        let connect_timeout = seconds.map_or(CONNECT_TIMEOUT, Duration::from_secs);
        Ok(Self {
            hosts,
            first: Arc::default(),
            rejections: Arc::default(),
            authentication: config.authentication.clone(),
            user: config.user.clone(),
            mode,
            keep_alive,
            tls,
            connect_timeout,
            handshake_timeout: connect_timeout + HANDSHAKE_TIMEOUT,
        })
    }

    /// A dialer for each of the hosts, in order.
    pub(crate) fn each_host(&self) -> Vec<Self> {
        self.hosts
            .iter()
            .map(|host| Self { hosts: vec![host.clone()], first: Arc::default(), ..self.clone() })
            .collect()
    }

    /// A dialer for requests that need no authentication.
    pub(crate) fn without_token(&self) -> Self {
        Self { authentication: Authentication::default(), ..self.clone() }
    }

    /// Its hosts with their ports.
    pub(crate) fn address(&self) -> String {
        self.hosts.iter().map(|(host, port)| format!("{host}:{port}")).collect::<Vec<_>>().join(",")
    }

    /// Lets further sessions begin with the host in this place.
    pub(super) fn prefer(&self, place: usize) {
        self.first.store(place, Ordering::Relaxed);
    }

    fn ways(&self) -> &'static [Way] {
        match self.mode {
            SslMode::Disable => &[Way::Plain],
            SslMode::Allow => &[Way::Plain, Way::Tls],
            SslMode::Prefer => &[Way::Offered, Way::Plain],
            SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => &[Way::Tls],
        }
    }

    /// Starts a session on the first host on which `begin` succeeds. If the server rejects the kind of connection
    /// (`28000`), the mode's other kind is tried. Other rejections are final. A host that does not respond, or exceeds
    /// [`HANDSHAKE_TIMEOUT`], is skipped. For a while after rejected credentials, that error is returned at once.
    /// `begin` gets the host's token, if one takes the place of the password.
    pub(crate) async fn session<T>(&self, begin: impl AsyncFn(Stream, Option<Secret>) -> Result<T>) -> Result<T> {
        if let Some(error) = self.rejections().pending(&self.address(), Instant::now()) {
            return Err(error);
        }

        let session = self.try_hosts(begin).await;
        self.rejections().record(self.address(), session.as_ref().err(), Instant::now());
        session
    }

    /// The error with which the server has lately rejected the credentials, unless it has accepted them since.
    pub(crate) fn rejection(&self) -> Option<Error> {
        self.rejections().recent(&self.address(), Instant::now())
    }

    fn rejections(&self) -> MutexGuard<'_, Rejections> {
        self.rejections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn try_hosts<T>(&self, begin: impl AsyncFn(Stream, Option<Secret>) -> Result<T>) -> Result<T> {
        let mut last = Error::Setup("database.hostname names no host".to_owned());
        for (host, port) in self.hosts.iter().cycle().skip(self.first.load(Ordering::Relaxed)).take(self.hosts.len()) {
            let mut offers_tls = true;
            for way in self.ways() {
                let mut login = Login::new(&self.authentication, host, *port, &self.user);
                let began = loop {
                    let token = login.token().await?;
                    let handshake = async {
                        let stream = self.stream(host, *port, *way).await?;
                        offers_tls &= !(*way == Way::Offered && matches!(stream, Stream::Plain(_)));
                        begin(stream, token).await
                    };
                    let began = timeout(self.handshake_timeout, handshake)
                        .await
                        .unwrap_or_else(|_| Err(self.silent(host, *port)));

                    let is_rejected = matches!(began.as_ref().err().and_then(Error::code), Some("28000" | "28P01"));
                    if !is_rejected || !self.authentication.has_token() {
                        break began;
                    }
                    if !login.retry_after_rejection() {
                        break began.map_err(|error| error.of_token(&login));
                    }
                };

                last = match began {
                    Ok(session) => {
                        if self.mode == SslMode::Prefer && !is_unix_socket(host) && (!offers_tls || *way == Way::Plain)
                        {
                            plaintext_warning::warn(&format!("{host}:{port}"), offers_tls.then_some(&last));
                        }
                        return Ok(session);
                    }
                    Err(error @ Error::Connect { .. }) => {
                        last = error;
                        break;
                    }
                    Err(error) if is_local_to_host(&error) => error,
                    Err(error) => return Err(error),
                };
            }
        }
        Err(last)
    }

    fn silent(&self, host: &str, port: u16) -> Error {
        let text = format!(
            "it accepted the connection, but no session was established within {} s; check that database.hostname \
             (a sink's connection.url) names a PostgreSQL server there that is not overloaded",
            self.handshake_timeout.as_secs_f32()
        );
        Error::Connect { address: format!("{host}:{port}"), cause: io::Error::new(io::ErrorKind::TimedOut, text) }
    }

    async fn stream(&self, host: &str, port: u16, way: Way) -> Result<Stream> {
        let local = is_unix_socket(host);
        let address = if local { format!("{host}/.s.PGSQL.{port}") } else { format!("{host}:{port}") };
        let failed = |cause| Error::Connect { address: address.clone(), cause };
        if local {
            // As in libpq, a Unix socket never uses TLS, whatever `sslmode` is.
            return in_time(self.connect_timeout, UnixStream::connect(&address))
                .await
                .map(Stream::Unix)
                .map_err(failed);
        }
        let tcp = in_time(self.connect_timeout, TcpStream::connect((host, port))).await.map_err(failed)?;
        tcp.set_nodelay(true).map_err(failed)?;
        if self.keep_alive {
            // Without keepalive probes, a vanished peer would be noticed only on the next send.
            rustix::net::sockopt::set_socket_keepalive(&tcp, true).map_err(|cause| failed(cause.into()))?;
            rustix::net::sockopt::set_tcp_keepidle(&tcp, KEEP_ALIVE_AFTER).map_err(|cause| failed(cause.into()))?;
        }

        let mut tcp = Socket::Watched(tcp);
        let Some(connector) = self.tls.as_ref().filter(|_| way != Way::Plain) else { return Ok(Stream::Plain(tcp)) };
        let mut request = bytes::BytesMut::new();
        postgres_protocol::message::frontend::ssl_request(&mut request);
        tcp.write_all(&request).await.map_err(failed)?;
        if tcp.read_u8().await.map_err(failed)? != b'S' {
            return match way {
                Way::Offered => Ok(Stream::Plain(tcp)),
                _ if self.authentication.has_token() => Err(Error::Tls {
                    address,
                    reason: "the server has no TLS, which a token needs; set ssl=on there".to_owned(),
                }),
                _ => Err(Error::Tls {
                    address,
                    reason: "the server has no TLS; set ssl=on there, or database.sslmode to prefer".to_owned(),
                }),
            };
        }
        let rejected = |reason: String| Error::Tls { address: address.clone(), reason };
        let name = rustls::pki_types::ServerName::try_from(host.to_owned())
            .map_err(|_| rejected("the host's name can't be checked under TLS".to_owned()))?;
        let tls = timeout(self.connect_timeout, connector.connect(name, tcp)).await;
        match tls {
            Err(_) => Err(failed(io::ErrorKind::TimedOut.into())),
            // A proxy resets the connection during a failover. The errors of TLS itself are invalid data.
            Ok(Err(cause)) if way == Way::Tls && cause.kind() != io::ErrorKind::InvalidData => Err(failed(cause)),
            Ok(Err(cause)) if self.authentication.has_token() => Err(rejected(format!(
                "TLS failed: {cause}; a token needs the provider's CA in database.sslrootcert, and a host name that the \
                 server's certificate has"
            ))),
            Ok(Err(cause)) => Err(rejected(format!("TLS failed: {cause}"))),
            Ok(Ok(stream)) => Ok(Stream::Tls(Box::new(stream))),
        }
    }
}

/// Whether another host may accept the session, as when this one is starting or stopping.
pub(super) fn is_local_to_host(error: &Error) -> bool {
    matches!(error, Error::Connect { .. } | Error::Broken(_) | Error::Tls { .. })
        || error.code().is_some_and(|code| (code == "28000" && !error.is_wrong_password()) || code.starts_with("57P"))
}

fn is_unix_socket(host: &str) -> bool {
    host.starts_with('/')
}

async fn in_time<T>(limit: Duration, connect: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, connect).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Parses `host:port`, or `host` with the default port.
fn with_port(host: &str, port: u16) -> (String, u16) {
    let own = split_port(host).and_then(|(name, own)| Some((name, own.parse().ok()?)));
    let (name, port) = own.unwrap_or((host, port));
    (name.trim_start_matches('[').trim_end_matches(']').to_owned(), port)
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
            Self::Unix(stream) => Pin::new(stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, buf),
            Self::Unix(stream) => Pin::new(stream).poll_write(cx, buf),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Self::Unix(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Unix(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Config, ConnectorConfig as _, ErrorKind};
    use levada_tls::SslConfig;
    use std::fs;
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    const CERTIFICATES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../lib/tls/tests/data");

    #[test]
    fn hosts_may_have_ports() {
        assert_eq!(with_port("a", 5432), ("a".to_owned(), 5432));
        assert_eq!(with_port("a:6543", 5432), ("a".to_owned(), 6543));
        assert_eq!(with_port("::1", 5432), ("::1".to_owned(), 5432));
        assert_eq!(with_port("[::1]:6543", 5432), ("::1".to_owned(), 6543));
    }

    /// A host that accepts connections and never responds, until the runtime ends.
    async fn silent_host() -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let mut held = Vec::new();
            while let Ok((stream, _)) = listener.accept().await {
                held.push(stream);
            }
        });
        address
    }

    fn dialer(hosts: &str, mode: &str, handshake_timeout: Duration) -> Dialer {
        let authority = format!("{CERTIFICATES}/authority.pem");
        let given =
            [("hostname", hosts), ("sslmode", mode), ("sslrootcert", &authority), ("user", "u"), ("dbname", "d")];
        let given = given.map(|(key, value)| (format!("database.{key}"), value.to_owned()));
        let config = ConnectionConfig::parse(&Config::from_iter(given)).unwrap();
        Dialer { handshake_timeout, ..Dialer::new(&config).unwrap() }
    }

    async fn first_byte(mut stream: Stream, _: Option<Secret>) -> Result<u8> {
        Ok(stream.read_u8().await?)
    }

    #[tokio::test]
    async fn a_silent_host_fails_with_a_retriable_error() {
        for mode in ["disable", "prefer"] {
            let host = silent_host().await;
            let error = dialer(&host, mode, Duration::from_millis(50)).session(first_byte).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Retriable);
            let text = error.to_string();
            assert!(text.contains(&host) && text.contains("database.hostname"), "{text}");
        }
    }

    #[tokio::test]
    async fn tries_the_next_host_after_a_silent_one() {
        let talks = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let hosts = format!("{},{}", silent_host().await, talks.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut stream, _) = talks.accept().await.unwrap();
            stream.write_all(b"R").await.unwrap();
        });
        // The responding host needs a generous timeout on a busy machine.
        assert_eq!(dialer(&hosts, "disable", Duration::from_secs(2)).session(first_byte).await.unwrap(), b'R');
    }

    /// How a mock server responds to a request for TLS.
    #[derive(Clone, Copy)]
    enum ServerTls {
        Off,
        /// Agrees, then closes the connection.
        Broken,
        /// Presents the certificate in this file.
        On(&'static str),
    }

    /// Starts a server that handles one `SSLRequest` or startup packet per connection, and returns its address.
    async fn mock_server(tls: ServerTls) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                const SSL_REQUEST: u64 = 0x0000_0008_04d2_162f;
                if stream.read_u64().await.unwrap() != SSL_REQUEST {
                    continue;
                }
                stream.write_u8(if matches!(tls, ServerTls::Off) { b'N' } else { b'S' }).await.unwrap();
                if let ServerTls::On(file) = tls {
                    let keys = |key: &str| (key == "ssl.keystore.location").then(|| format!("{CERTIFICATES}/{file}"));
                    let config = SslConfig::from_keys(&keys).unwrap().server(&|path| fs::read(path)).unwrap();
                    let _ = TlsAcceptor::from(Arc::new(config)).accept(stream).await;
                }
            }
        });
        address
    }

    /// Opens a session, and returns whether it is encrypted.
    async fn connect(address: &str, mode: &str) -> Result<bool> {
        async fn is_encrypted(mut stream: Stream, _: Option<Secret>) -> Result<bool> {
            // The mock server may already have closed the connection.
            let _ = stream.write_u64(0).await;
            Ok(matches!(stream, Stream::Tls(_)))
        }
        dialer(address, mode, HANDSHAKE_TIMEOUT).session(is_encrypted).await
    }

    #[tokio::test]
    async fn uses_tls_with_a_version_1_certificate() {
        let server = mock_server(ServerTls::On("version1.pem")).await;
        for mode in ["prefer", "require", "verify-ca"] {
            assert!(connect(&server, mode).await.unwrap(), "{mode}");
        }
        assert!(!plaintext_warning::was_logged(&server));
        // The certificate is for `localhost`.
        assert!(matches!(connect(&server, "verify-full").await, Err(Error::Tls { .. })));
        let foreign = mock_server(ServerTls::On("version1-foreign.pem")).await;
        assert!(matches!(connect(&foreign, "verify-ca").await, Err(Error::Tls { .. })));
    }

    #[tokio::test]
    async fn a_reset_during_the_tls_handshake_is_retriable() {
        let server = mock_server(ServerTls::Broken).await;
        assert_eq!(connect(&server, "require").await.unwrap_err().kind(), ErrorKind::Retriable);
    }

    #[tokio::test]
    async fn only_prefer_warns_about_plain_text() {
        for tls in [ServerTls::Off, ServerTls::Broken] {
            let server = mock_server(tls).await;
            assert!(!connect(&server, "disable").await.unwrap() && !connect(&server, "allow").await.unwrap());
            assert!(connect(&server, "require").await.is_err());
            assert!(!plaintext_warning::was_logged(&server));
            assert!(!connect(&server, "prefer").await.unwrap());
            assert!(plaintext_warning::was_logged(&server));
        }
    }
}
