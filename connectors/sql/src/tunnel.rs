//! A TLS connection to MySQL or MariaDB that `levada-tls` verifies.
//!
//! `sqlx` always trusts the system's CAs, and accepts neither a TLS configuration nor a stream. So it connects without TLS to a
//! Unix socket that serves only this process, and a task relays its packets.

use sqlx::{
    ConnectOptions as _, Error, MySqlConnection,
    mysql::{MySqlConnectOptions, MySqlSslMode},
};
use std::{
    hash::{BuildHasher as _, RandomState},
    io,
    net::Shutdown,
    path::PathBuf,
    sync::Arc,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpStream, UnixListener, UnixStream},
    task::JoinHandle,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, pki_types::ServerName},
};

/// The first byte of a packet that ends the authentication.
const OK: u8 = 0x00;
const ERROR: u8 = 0xff;
/// `CLIENT_SSL`, in the second byte of the capability flags.
const SSL: u8 = 0x08;
/// The part of the handshake response that also forms the request for TLS.
const SSL_REQUEST_BYTES: usize = 32;
const BUFFER_BYTES: usize = 64 << 10;

/// What the relay sends if the server asks for the password itself.
#[derive(Clone, Copy)]
pub(crate) struct Password<'a> {
    pub text: &'a str,
    /// Whether the server may also ask with the cleartext plugin.
    pub is_token: bool,
}

/// The relay of one connection.
pub(crate) struct Tunnel {
    relay: JoinHandle<()>,
    server: std::net::TcpStream,
}

impl Drop for Tunnel {
    /// The runtime may not run again soon, and the server keeps a transaction's locks until the socket is closed.
    fn drop(&mut self) {
        self.relay.abort();
        let _ = self.server.shutdown(Shutdown::Both);
    }
}

impl Tunnel {
    /// Waits until both ends have closed the connection.
    pub(crate) async fn closed(mut self) {
        let _ = (&mut self.relay).await;
    }
}

/// Connects to the host of `options`.
pub(crate) async fn connect(
    options: MySqlConnectOptions,
    tls: Arc<ClientConfig>,
    password: Password<'_>,
) -> Result<(MySqlConnection, Tunnel), Error> {
    let name = ServerName::try_from(options.get_host().to_owned()).map_err(|error| Error::Tls(error.into()))?;
    let server = TcpStream::connect((options.get_host(), options.get_port())).await?;
    server.set_nodelay(true)?;
    let unique = format!("levada-{:016x}", RandomState::new().hash_one(0u8));
    // Linux's abstract sockets need no writable directory.
    let is_abstract = cfg!(target_os = "linux");
    let path = if is_abstract { PathBuf::from(format!("\0{unique}")) } else { std::env::temp_dir().join(unique) };
    let listener = UnixListener::bind(&path)?;
    let options = options.socket(&path).ssl_mode(MySqlSslMode::Disabled);
    let relayed = async {
        let client = accept_own(listener).await;
        if !is_abstract {
            let _ = std::fs::remove_file(&path);
        }
        relay(client?, server, (TlsConnector::from(tls), name), password).await
    };
    // If the relay fails, its error is the cause.
    let (tunnel, client) = tokio::try_join!(biased; relayed, options.connect())?;
    Ok((client, tunnel))
}

async fn accept_own(listener: UnixListener) -> io::Result<UnixStream> {
    loop {
        let (client, _) = listener.accept().await?;
        if client.peer_cred()?.pid() == Some(std::process::id().cast_signed()) {
            return Ok(client);
        }
    }
}

/// Upgrades the connection, relays the authentication, and spawns the task that relays the rest.
async fn relay(
    mut client: UnixStream,
    server: TcpStream,
    (connector, name): (TlsConnector, ServerName<'static>),
    password: Password<'_>,
) -> Result<Tunnel, Error> {
    let server = server.into_std()?;
    let (mut plain, server) = (TcpStream::from_std(server.try_clone()?)?, server);
    let (sequence, greeting) = read(&mut plain).await?;
    write(&mut client, sequence, &greeting).await?;
    if greeting.first() == Some(&ERROR) {
        // The client reports it, for example as "too many connections".
        return Ok(Tunnel { relay: tokio::spawn(async move { drop(client) }), server });
    }
    // The flags follow the version string, the connection id, eight bytes of the nonce and a filler.
    let flags = greeting.iter().position(|byte| *byte == 0).and_then(|end| greeting.get(end + 15));
    if flags.is_none_or(|flags| flags & SSL == 0) {
        return Err(Error::Tls("server does not support TLS".into()));
    }
    let (_, mut response) = read(&mut client).await?;
    let request =
        response.first_chunk_mut::<SSL_REQUEST_BYTES>().ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?;
    request[1] |= SSL;
    write(&mut plain, 1, request).await?;
    let mut secure = connector.connect(name, plain).await?;
    write(&mut secure, 2, &response).await?;
    loop {
        let (sequence, packet) = read(&mut secure).await?;
        // The client does not know of the TLS, and would warn about its cleartext plugin.
        let asks_for_token = password.is_token && packet.starts_with(b"\xfemysql_clear_password\0");
        // Over TLS these two plugins expect the password itself, whereas the client would ask for an RSA key.
        if asks_for_token || packet == [1, 4] || packet.starts_with(b"\xfesha256_password\0") {
            write(&mut secure, sequence.wrapping_add(1), &[password.text.as_bytes(), b"\0"].concat()).await?;
            continue;
        }
        write(&mut client, sequence, &packet).await?;
        match *packet {
            [OK | ERROR, ..] => break,
            // `caching_sha2_password` has succeeded, and the OK packet follows.
            [1, 3] => {}
            _ => {
                let (sequence, reply) = read(&mut client).await?;
                write(&mut secure, sequence, &reply).await?;
            }
        }
    }
    let relay = tokio::spawn(async move {
        // The client notices a failure as the end of its stream.
        let _ = tokio::io::copy_bidirectional_with_sizes(&mut client, &mut secure, BUFFER_BYTES, BUFFER_BYTES).await;
    });
    Ok(Tunnel { relay, server })
}

/// A packet's sequence number and payload.
async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let header = stream.read_u32_le().await?;
    let mut payload = vec![0; (header & 0xff_ffff) as usize];
    stream.read_exact(&mut payload).await?;
    Ok(((header >> 24) as u8, payload))
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), sequence: u8, payload: &[u8]) -> io::Result<()> {
    let header = payload.len() as u32 | u32::from(sequence) << 24;
    stream.write_all(&[&header.to_le_bytes(), payload].concat()).await?;
    stream.flush().await
}
