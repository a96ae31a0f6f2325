//! A connection's byte stream, encrypted or not. All calls take `&self` and are cancel-safe.

use std::io::{self, BufRead, IoSlice, Read, Write};
use std::sync::Arc;

use bytes::BufMut;
use levada_env::net::TcpStream;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::{ServerConfig, ServerConnection};

/// A plaintext or TLS connection.
pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream>),
}

impl From<TcpStream> for Stream {
    fn from(stream: TcpStream) -> Self {
        Self::Plain(stream)
    }
}

impl Stream {
    /// The socket, for detecting a disconnect.
    pub(super) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Tls(tls) => &tls.socket,
        }
    }

    /// The socket if bytes can be sent through it as they are.
    pub(crate) fn unencrypted(&self) -> Option<&TcpStream> {
        match self {
            Self::Plain(socket) => Some(socket),
            Self::Tls(_) => None,
        }
    }

    /// Waits for data, then calls `attempt`, which uses [`Self::try_read_buf`]. Returns 0 at the end of the stream.
    pub(super) async fn read(&self, mut attempt: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
        // Data that is already decrypted does not make the socket readable.
        if let Self::Tls(_) = self {
            match attempt() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                other => return other,
            }
        }
        loop {
            self.socket().readable().await?;
            match attempt() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                other => return other,
            }
        }
    }

    /// Appends the available bytes to `buffer`, up to its capacity.
    pub(crate) fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.try_read_buf(buffer),
            Self::Tls(tls) => tls.try_read_buf(buffer),
        }
    }

    /// Writes some of `slices`.
    pub(super) async fn write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        loop {
            let written = match self {
                Self::Plain(socket) => socket.try_write_vectored(slices),
                Self::Tls(tls) => tls.try_write_vectored(slices),
            };
            match written {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.socket().writable().await?,
                other => return other,
            }
        }
    }

    /// Sends the bytes that are still buffered.
    pub(super) async fn flush(&self) -> io::Result<()> {
        let Self::Tls(tls) = self else { return Ok(()) };
        loop {
            match tls.send(&mut tls.session.lock()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                other => return other,
            }
            tls.socket.writable().await?;
        }
    }
}

/// A socket with TLS over it.
pub(super) struct TlsStream {
    socket: TcpStream,
    session: Mutex<ServerConnection>,
}

/// Adapts the socket to the I/O traits that rustls uses.
struct Socket<'a>(&'a TcpStream);

impl Read for Socket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl TlsStream {
    /// Performs the TLS handshake.
    pub(super) async fn accept(socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<Self> {
        let session = Mutex::new(ServerConnection::new(config).map_err(io::Error::other)?);
        let stream = Self { socket, session };
        loop {
            let wants_write = {
                let mut session = stream.session.lock();
                match stream.advance(&mut session) {
                    Ok(()) if !session.is_handshaking() && !session.wants_write() => break,
                    Ok(()) => {}
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => return Err(error),
                }
                session.wants_write()
            };
            if wants_write { stream.socket.writable().await? } else { stream.socket.readable().await? }
        }
        Ok(stream)
    }

    /// One step of the handshake in each direction.
    fn advance(&self, session: &mut ServerConnection) -> io::Result<()> {
        self.send(session)?;
        if session.is_handshaking() && self.receive(session)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.send(session)
    }

    /// The client's certificate, if it presented one.
    pub(crate) fn client_certificate(&self) -> Option<CertificateDer<'static>> {
        self.session.lock().peer_certificates()?.first().map(|certificate| certificate.clone().into_owned())
    }

    fn receive(&self, session: &mut ServerConnection) -> io::Result<usize> {
        let received = session.read_tls(&mut Socket(&self.socket))?;
        if let Err(error) = session.process_new_packets() {
            // Send the alert to the client, if the socket accepts it.
            let _ = self.send(session);
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        }
        Ok(received)
    }

    fn send(&self, session: &mut ServerConnection) -> io::Result<()> {
        while session.wants_write() {
            if session.write_tls(&mut Socket(&self.socket))? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        let mut session = self.session.lock();
        loop {
            let mut reader = session.reader();
            match reader.fill_buf() {
                Ok(plain) => {
                    let count = plain.len().min(buffer.remaining_mut());
                    buffer.put_slice(plain.get(..count).unwrap_or_default());
                    reader.consume(count);
                    return Ok(count);
                }
                // Most Kafka clients disconnect without a `close_notify`.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            self.receive(&mut session)?;
            // Send TLS's own messages, such as key updates.
            match self.send(&mut session) {
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                _ => {}
            }
        }
    }

    fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut session = self.session.lock();
        // The buffer is bounded, because nothing more is encrypted until it is sent.
        self.send(&mut session)?;
        let written = session.writer().write_vectored(slices)?;
        match self.send(&mut session) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(written),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use levada_tls::SslConfig;
    use rustls::ClientConnection;

    use super::*;

    async fn pair(config: &SslConfig) -> (TcpStream, tokio::task::JoinHandle<io::Result<TlsStream>>) {
        let listener = levada_env::net::listen("127.0.0.1:0".parse().unwrap(), 8).unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        let config = Arc::new(config.server(&|_| Err(io::ErrorKind::NotFound.into())).unwrap());
        (client, tokio::spawn(TlsStream::accept(server, config)))
    }

    fn config() -> SslConfig {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let (key, certificate) = (made.signing_key.serialize_pem(), made.cert.pem());
        SslConfig::from_keys(&|name| match name {
            "ssl.keystore.key" => Some(key.clone()),
            "ssl.keystore.certificate.chain" | "ssl.truststore.certificates" => Some(certificate.clone()),
            _ => None,
        })
        .unwrap()
    }

    /// Transfers more data than all buffers hold, in both directions, while the client reads in small pieces.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn large_amounts_go_both_ways() {
        let config = config();
        let (client, server) = pair(&config).await;
        let sent: Vec<u8> = (0..3_000_000u32).map(|i| (i / 7) as u8).collect();
        let expected = sent.clone();
        let client_config = Arc::new(config.client(&|_| Err(io::ErrorKind::NotFound.into())).unwrap());
        let client = tokio::task::spawn_blocking(move || {
            let mut socket = client.into_std().unwrap();
            socket.set_nonblocking(false).unwrap();
            let mut session = ClientConnection::new(client_config, "localhost".try_into().unwrap()).unwrap();
            let mut tls = rustls::Stream::new(&mut session, &mut socket);
            tls.write_all(&expected).unwrap();
            let mut echo = vec![0; expected.len()];
            tls.read_exact(&mut echo).unwrap();
            assert!(echo == expected);
        });
        let stream = Stream::Tls(Box::new(server.await.unwrap().unwrap()));
        let mut received = Vec::new();
        while received.len() < sent.len() {
            let buffer = &mut received;
            assert!(stream.read(|| stream.try_read_buf(buffer)).await.unwrap() > 0);
        }
        assert!(received == sent);
        let mut rest = &sent[..];
        while !rest.is_empty() {
            let written = stream.write(&[IoSlice::new(rest)]).await.unwrap();
            rest = &rest[written..];
        }
        stream.flush().await.unwrap();
        client.await.unwrap();
        assert_eq!(stream.read(|| stream.try_read_buf(&mut Vec::new())).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn a_client_without_tls_is_an_error_at_once() {
        let (client, server) = pair(&config()).await;
        client.try_write(&[0, 0, 0, 20, 0, 18, 0, 3, 0, 0, 0, 1]).unwrap();
        let rejected = tokio::time::timeout(Duration::from_secs(30), server).await.unwrap().unwrap();
        assert!(rejected.is_err());
    }
}
