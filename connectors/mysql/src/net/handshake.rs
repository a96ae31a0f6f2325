//! Opens a connection: the server's greeting, the switch to TLS, and authentication.

use super::{
    authentication::{Exchange, Step},
    error::NetError,
    options::{ConnectOptions, TlsMode},
    packets::Packets,
    tls,
};
use crate::reader::Reader;
use levada_connector_jdbc::{Backend, authentication::Login};
use rustix::net::sockopt;
use std::{io, time::Duration};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

const LONG_PASSWORD: u32 = 1;
const PROTOCOL_41: u32 = 1 << 9;
const SSL: u32 = 1 << 11;
const TRANSACTIONS: u32 = 1 << 13;
const SECURE_CONNECTION: u32 = 1 << 15;
const PLUGIN_AUTH: u32 = 1 << 19;
const CAPABILITIES: u32 = LONG_PASSWORD | PROTOCOL_41 | TRANSACTIONS | SECURE_CONNECTION | PLUGIN_AUTH;
const UTF8MB4_GENERAL_CI: u8 = 45;
/// Limits for a peer that has not authenticated yet (invariant 9).
const MAX_MESSAGE_BYTES: usize = 64 << 10;
const MAX_MESSAGES: usize = 16;
/// The idle time after which TCP keepalive probes start.
const KEEP_ALIVE_AFTER: Duration = Duration::from_secs(30);
const OTHER_SERVICE: NetError =
    NetError::Protocol { reason: "the server is neither MySQL nor MariaDB; check database.hostname and database.port" };

struct Greeting<'a> {
    connection_id: u32,
    capabilities: u32,
    nonce: Vec<u8>,
    method: &'a [u8],
}

impl<'a> Greeting<'a> {
    fn parse(message: &'a [u8]) -> Result<Self, NetError> {
        let mut reader = Reader::new(message);
        if reader.u8()? != 10 {
            return Err(OTHER_SERVICE);
        }
        let _version = reader.terminated();
        let connection_id = reader.u32()?;
        let mut nonce = reader.take(9)?[..8].to_vec();
        let low = reader.u16()?;
        let _collation_and_status = reader.take(3)?;
        let capabilities = u32::from(low) | u32::from(reader.u16()?) << 16;
        let nonce_length = usize::from(reader.u8()?);
        let _reserved = reader.take(10)?;
        nonce.extend_from_slice(reader.take(nonce_length.saturating_sub(8).max(13))?);
        Ok(Self { connection_id, capabilities, nonce, method: reader.terminated() })
    }
}

/// Returns the connection, and its id according to the greeting.
pub(super) async fn connect(options: &ConnectOptions) -> Result<(Packets, u32), NetError> {
    let mut login = Login::new(&options.authentication, &options.host, options.port, &options.user);
    let mut options = options.clone();

    loop {
        if let Some(token) = login.token().await? {
            token.reveal().clone_into(&mut options.password);
        }

        match attempt(&options).await {
            Err(error) if options.authentication.has_token() && matches!(error.code(), Some(1045 | 1698)) => {
                if !login.retry_after_rejection() {
                    return Err(NetError::TokenRejected(login.explain(Backend::MySql, &error.to_string())));
                }
            }
            outcome => return outcome,
        }
    }
}

async fn attempt(options: &ConnectOptions) -> Result<(Packets, u32), NetError> {
    let tls = tls::connector(options)?;
    let address = options.address();
    let tcp = dial(options).await.map_err(|source| NetError::Connect { address: address.clone(), source })?;
    let mut packets = Packets::new(Box::new(tcp), address.clone(), MAX_MESSAGE_BYTES);
    let message = packets.read().await.map_err(|error| match error {
        NetError::TooLarge { .. } => OTHER_SERVICE,
        other => other,
    })?;
    let greeting = Greeting::parse(&message)?;
    let tls = tls.filter(|_| greeting.capabilities & SSL != 0);
    if tls.is_none() && !matches!(options.tls, TlsMode::Disabled | TlsMode::Preferred) {
        let alternative =
            if options.authentication.has_token() { "" } else { ", or set database.ssl.mode to preferred" };
        let reason = format!("the server does not offer TLS; enable it there{alternative}");
        return Err(NetError::Tls { address, reason });
    }
    let is_encrypted = tls.is_some();
    let mut response = (CAPABILITIES | if is_encrypted { SSL } else { 0 }).to_le_bytes().to_vec();
    response.extend_from_slice(&(1u32 << 30).to_le_bytes());
    response.push(UTF8MB4_GENERAL_CI);
    response.extend_from_slice(&[0; 23]);
    if let Some(connector) = tls {
        packets.write(&response).await?;
        packets = Box::pin(encrypt(packets, &connector, options)).await?;
    }
    let mut exchange = Exchange::new(options, is_encrypted, greeting.method, &greeting.nonce);
    let proof = exchange.start()?;
    response
        .extend([options.user.as_bytes(), &[0, proof.len() as u8], &proof, exchange.method.as_bytes(), &[0]].concat());
    packets.write(&response).await?;
    for _ in 0..MAX_MESSAGES {
        match exchange.receive(&packets.read().await?)? {
            Step::Send(message) => packets.write(&message).await?,
            Step::Wait => {}
            Step::Done => return Ok((packets, greeting.connection_id)),
        }
    }
    Err(NetError::Protocol { reason: "the server does not finish authentication" })
}

fn host(options: &ConnectOptions) -> &str {
    options.host.trim_matches(['[', ']'])
}

async fn dial(options: &ConnectOptions) -> io::Result<TcpStream> {
    let tcp = TcpStream::connect((host(options), options.port)).await?;
    tcp.set_nodelay(true)?;
    // Without keepalive probes, a vanished peer would be noticed only on the next send.
    sockopt::set_socket_keepalive(&tcp, true)?;
    sockopt::set_tcp_keepidle(&tcp, KEEP_ALIVE_AFTER)?;
    Ok(tcp)
}

async fn encrypt(plain: Packets, connector: &TlsConnector, options: &ConnectOptions) -> Result<Packets, NetError> {
    let (address, sequence) = (options.address(), plain.sequence);
    let rejected = |reason| NetError::Tls { address: options.address(), reason };
    let name = ServerName::try_from(host(options).to_owned())
        .map_err(|error| rejected(format!("{error}; check database.hostname")))?;
    let stream = connector.connect(name, plain.into_transport()).await.map_err(|source| match source.kind() {
        io::ErrorKind::InvalidData => {
            rejected(format!("{source}; check database.ssl.mode, database.ssl.truststore and database.hostname"))
        }
        _ => NetError::Io { address: options.address(), source },
    })?;
    let mut packets = Packets::new(Box::new(stream), address, MAX_MESSAGE_BYTES);
    packets.sequence = sequence;
    Ok(packets)
}
