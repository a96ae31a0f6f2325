//! One connection: a write half used by the worker, and a reader task that matches responses.

use super::TcpOptions;
use super::error::{ConnectionError, NoResponse, OpenError};
use super::sasl::{SaslCredentials, sasl_authenticate};
use super::versions::Versions;
use crate::TransportError;
use bytes::{Bytes, BytesMut};
use levada_env::{Instant, net::TcpStream, time};
use levada_kafka_wire::{
    ApiKey, RequestKind, ResponseKind, Segment,
    frame::{decode_response, encode_request, split_correlation_id},
    messages::api_versions::ApiVersionsRequest,
};
use rustls::{ClientConfig, pki_types::ServerName};
use std::sync::Arc;
use std::time::Duration;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    sync::{mpsc, oneshot},
};
use tokio_rustls::TlsConnector;

/// The size limit of a response (invariant 9).
const MAX_FRAME: usize = 256 * 1024 * 1024;
/// Requests in flight on one connection.
const MAX_IN_FLIGHT: usize = 1024;
/// The initial capacity of a response's buffer. It grows as bytes arrive, not by the declared length.
const FIRST_READ: usize = 64 * 1024;

/// The halves of a connection, encrypted or not.
type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// A request that awaits its response.
pub(super) struct Pending {
    pub(super) api: ApiKey,
    pub(super) version: i16,
    pub(super) response: oneshot::Sender<Result<ResponseKind, NoResponse>>,
    /// The deadline after which the peer is considered dead.
    pub(super) expires: Instant,
}

/// An open connection. Its reader task ends when this is dropped or the peer is gone.
pub(super) struct Connection {
    pub(super) versions: Versions,
    writer: WriteHalf,
    pending: mpsc::Sender<(i32, Pending)>,
    address: String,
    client_id: String,
    next_correlation_id: i32,
    request_timeout: Duration,
    /// When to re-authenticate.
    reauthenticate_at: Option<Instant>,
    /// Ends the reader when dropped.
    _alive: oneshot::Sender<()>,
}

impl Connection {
    /// Connects, negotiates API versions, and authenticates.
    pub(super) async fn open(address: &str, options: &TcpOptions) -> Result<Self, OpenError> {
        let stream = TcpStream::connect(address).await.map_err(ConnectionError::Io)?;
        stream.set_nodelay(true).map_err(ConnectionError::Io)?;
        let (reader, writer): (ReadHalf, WriteHalf) = match &options.tls {
            None => {
                let (reader, writer) = stream.into_split();
                (Box::new(reader), Box::new(writer))
            }
            Some(config) => encrypt(stream, address, config).await?,
        };
        let (pending, waiting) = mpsc::channel(MAX_IN_FLIGHT);
        let (alive, dropped) = oneshot::channel();
        tokio::spawn(read_responses(reader, waiting, dropped, address.to_owned()));
        let mut connection = Self {
            versions: Versions::default(),
            writer,
            pending,
            address: address.to_owned(),
            client_id: options.client_id.clone(),
            next_correlation_id: 0,
            request_timeout: options.request_timeout,
            reauthenticate_at: None,
            _alive: alive,
        };
        connection.negotiate().await?;
        if let Some(login) = &options.login {
            connection.reauthenticate_at = sasl_authenticate(&mut connection, login).await?;
        }
        Ok(connection)
    }

    /// Re-authenticates if the broker would soon end the session (KIP-368).
    pub(super) async fn reauthenticate_if_due(&mut self, login: Option<&SaslCredentials>) -> Result<(), OpenError> {
        if let Some(login) = login.filter(|_| self.reauthenticate_at.is_some_and(|at| at <= Instant::now())) {
            self.reauthenticate_at = sasl_authenticate(self, login).await?;
        }
        Ok(())
    }

    /// Sends a request and waits for its response, while nobody else uses the connection.
    pub(super) async fn request(&mut self, request: RequestKind) -> Result<ResponseKind, ConnectionError> {
        let api = request.api_key();
        let version = self.versions.choose(api).ok_or(ConnectionError::Unsupported(api))?;
        let (response, receiver) = oneshot::channel();
        let expires = Instant::now() + self.request_timeout;
        self.send(&request, Pending { api, version, response, expires }).await?;
        match receiver.await {
            Ok(response) => Ok(response.map_err(|failure| failure.error)?),
            Err(_) => Err(ConnectionError::Closed),
        }
    }

    /// Sends version 3 of ApiVersions, and falls back to version 0 for older brokers.
    async fn negotiate(&mut self) -> Result<(), ConnectionError> {
        for version in [3, 0] {
            let request = ApiVersionsRequest {
                client_software_name: "levada".to_owned(),
                client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
            };
            let (response, receiver) = oneshot::channel();
            let expires = Instant::now() + self.request_timeout;
            self.send(&request.into(), Pending { api: ApiKey::ApiVersions, version, response, expires }).await?;
            match receiver.await {
                Ok(Ok(ResponseKind::ApiVersions(response))) if response.error_code == 0 => {
                    self.versions = Versions::of(&response);
                    return Ok(());
                }
                Ok(Ok(_) | Err(NoResponse { error: TransportError::Protocol { .. }, .. })) => {}
                Ok(Err(failure)) => return Err(failure.error.into()),
                Err(_) => return Err(ConnectionError::Closed),
            }
        }
        Err(ConnectionError::NoApiVersions)
    }

    /// Whether the reader task has ended.
    pub(super) fn is_broken(&self) -> bool {
        self.pending.is_closed()
    }

    /// Writes a request. An encoding error fails only that request. A write error or a write timeout breaks the
    /// connection.
    pub(super) async fn send(&mut self, request: &RequestKind, pending: Pending) -> Result<(), ConnectionError> {
        self.next_correlation_id = self.next_correlation_id.wrapping_add(1);
        let id = self.next_correlation_id;
        let encoded = match encode_request(request, pending.version, id, Some(&self.client_id)) {
            Ok(encoded) => encoded,
            Err(error) => {
                let cause = error.to_string();
                let _ = pending.response.send(Err(TransportError::Protocol { api: pending.api, cause }.into()));
                return Ok(());
            }
        };
        let expires = pending.expires;
        if let Err(mpsc::error::SendError((_, pending))) = self.pending.send((id, pending)).await {
            fail(pending, &self.address, &ConnectionError::Closed);
            return Err(ConnectionError::Closed);
        }

        for segment in encoded.into_segments() {
            let Segment::Bytes(bytes) = segment else { return Err(ConnectionError::FileData) };
            tokio::select! {
                written = time::timeout_at(expires, self.writer.write_all(&bytes)) => match written {
                    Ok(written) => written?,
                    Err(_) => return Err(ConnectionError::WriteTimeout),
                },
                // The reader task has ended.
                () = self.pending.closed() => return Err(ConnectionError::Closed),
            }
        }
        // TLS buffers the bytes that the socket did not accept.
        match time::timeout_at(expires, self.writer.flush()).await {
            Ok(flushed) => Ok(flushed?),
            Err(_) => Err(ConnectionError::WriteTimeout),
        }
    }
}

/// Performs the TLS handshake. The broker's certificate must match the host of `address`.
async fn encrypt(
    stream: TcpStream,
    address: &str,
    config: &Arc<ClientConfig>,
) -> Result<(ReadHalf, WriteHalf), ConnectionError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned())?;
    let stream = TlsConnector::from(Arc::clone(config)).connect(name, stream).await;
    let (reader, writer) = tokio::io::split(stream.map_err(ConnectionError::Tls)?);
    Ok((Box::new(reader), Box::new(writer)))
}

/// Reads responses, and matches each with the oldest pending request. The first error or timeout ends the task, and
/// fails all pending requests.
async fn read_responses(
    reader: ReadHalf,
    mut waiting: mpsc::Receiver<(i32, Pending)>,
    mut dropped: oneshot::Receiver<()>,
    address: String,
) {
    let mut cause = ConnectionError::Closed;
    // The buffer holds only a frame's length, so that larger reads bypass it.
    let mut reader = BufReader::with_capacity(size_of::<i32>(), reader);
    let mut failed = None;

    while let Some((id, pending)) = next_request(&mut reader, &mut waiting).await {
        let read = time::timeout_at(pending.expires, read_frame(&mut reader));
        let frame = tokio::select! {
            read = read => read.unwrap_or(Err(ConnectionError::ResponseTimeout)),
            _ = &mut dropped => Err(ConnectionError::Closed),
        };
        let frame = match frame {
            Ok(frame) => frame,
            Err(error) => {
                cause = error;
                failed = Some(pending);
                break;
            }
        };
        if split_correlation_id(&frame).ok() != Some(id) {
            cause = ConnectionError::OutOfOrder;
            failed = Some(pending);
            break;
        }
        let (api, version) = (pending.api, pending.version);
        let response = decode_response(api, version, frame)
            .map_err(|error| TransportError::Protocol { api, cause: error.to_string() }.into());
        let _ = pending.response.send(response);
    }

    // A caller that retries at once must already find the connection broken.
    waiting.close();
    if let Some(pending) = failed {
        fail(pending, &address, &cause);
    }
    while let Some((_, pending)) = waiting.recv().await {
        fail(pending, &address, &cause);
    }
}

/// Waits for the next request. `None` if the connection is dropped, or if the peer closes it meanwhile.
async fn next_request(
    reader: &mut BufReader<ReadHalf>,
    waiting: &mut mpsc::Receiver<(i32, Pending)>,
) -> Option<(i32, Pending)> {
    tokio::select! {
        biased;
        next = waiting.recv() => next,
        Ok([]) | Err(_) = reader.fill_buf() => None,
    }
}

fn fail(pending: Pending, address: &str, cause: &ConnectionError) {
    let error = TransportError::Connection { address: address.to_owned(), cause: cause.to_string() };
    let is_disconnect = matches!(cause, ConnectionError::Io(_) | ConnectionError::Closed);
    let _ = pending.response.send(Err(NoResponse { error, is_disconnect }));
}

async fn read_frame(reader: &mut BufReader<ReadHalf>) -> Result<Bytes, ConnectionError> {
    let size = reader.read_i32().await?;
    let size = usize::try_from(size).ok().filter(|size| *size <= MAX_FRAME);
    let size = size.ok_or(ConnectionError::ResponseTooLarge)?;
    let mut frame = BytesMut::with_capacity(size.min(FIRST_READ));
    let mut rest = reader.take(size as u64);
    while frame.len() < size {
        let read = rest.read_buf(&mut frame).await?;
        if read == 0 {
            return Err(ConnectionError::TruncatedResponse);
        }
    }
    Ok(frame.freeze())
}

#[cfg(test)]
mod tests {
    use crate::{
        Transport, TransportError, metadata,
        tcp::{TcpOptions, TcpTransport},
    };
    use levada_env::net::{TcpStream, listen};
    use levada_kafka_wire::{
        RequestKind, ResponseKind,
        frame::{RequestFrame, encode_response},
        messages::{
            api_versions::ApiVersionsResponse,
            join_group::{JoinGroupRequest, JoinGroupRequestProtocol},
            metadata::{MetadataRequest, MetadataResponse, MetadataResponseTopic},
        },
        versions::api_version_rows,
    };
    use std::time::Duration;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Responds to `count` requests of a connection, each Metadata with its request's first topic name.
    async fn serve(stream: &mut TcpStream, count: usize) {
        for _ in 0..count {
            let size = stream.read_i32().await.unwrap();
            let mut frame = vec![0; size as usize];
            stream.read_exact(&mut frame).await.unwrap();
            let request = RequestFrame::decode(frame.into()).unwrap();
            let response: ResponseKind = match request.request().unwrap() {
                RequestKind::ApiVersions(_) => {
                    ApiVersionsResponse { api_keys: api_version_rows(), ..Default::default() }.into()
                }
                RequestKind::Metadata(requested) => {
                    let name = requested.topics.unwrap()[0].name.clone();
                    let topic = MetadataResponseTopic { name, ..Default::default() };
                    MetadataResponse { topics: vec![topic], ..Default::default() }.into()
                }
                other => panic!("unexpected {other:?}"),
            };
            let encoded = encode_response(&response, request.api_version, request.correlation_id).unwrap();
            stream.write_all(&encoded.into_bytes().unwrap()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn requests_are_pipelined_and_a_broken_connection_is_replaced() {
        let listener = listen("127.0.0.1:0".parse().unwrap(), 16).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move {
            // Serves the version negotiation and two requests, and closes the connection at the third.
            let (mut stream, _) = listener.accept().await.unwrap();
            serve(&mut stream, 3).await;
            stream.read_i32().await.unwrap();
            drop(stream);
            let (mut stream, _) = listener.accept().await.unwrap();
            serve(&mut stream, 2).await;
        });
        let transport = TcpTransport::new(&tokio::runtime::Handle::current(), address, TcpOptions::default());
        let second = Duration::from_secs(10);
        let (a, b) = tokio::join!(
            metadata::topics(&transport, &["a"], false, second),
            metadata::topics(&transport, &["b"], false, second)
        );
        assert_eq!((&*a.unwrap()[0].name, &*b.unwrap()[0].name), ("a", "b"));
        let c = metadata::topics(&transport, &["c"], false, second).await.unwrap();
        assert_eq!(&*c[0].name, "c");
        server.await.unwrap();
    }

    #[tokio::test]
    async fn an_idle_connection_notices_that_the_peer_has_closed_it() {
        let listener = listen("127.0.0.1:0".parse().unwrap(), 16).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move { serve(&mut listener.accept().await.unwrap().0, 1).await });

        let connection = super::Connection::open(&address, &TcpOptions::default()).await.unwrap();
        connection.pending.closed().await;
        assert!(connection.is_broken());
    }

    #[tokio::test]
    async fn reconnects_after_a_response_timeout() {
        let listener = listen("127.0.0.1:0".parse().unwrap(), 16).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move {
            let (mut silent, _) = listener.accept().await.unwrap();
            serve(&mut silent, 1).await;
            let (mut stream, _) = listener.accept().await.unwrap();
            serve(&mut stream, 2).await;
            silent
        });
        let options = TcpOptions { request_timeout: Duration::from_millis(100), ..TcpOptions::default() };
        let transport = TcpTransport::new(&tokio::runtime::Handle::current(), address, options);
        let timeout = Duration::from_secs(60);
        let (a, b) = tokio::join!(
            metadata::topics(&transport, &["a"], false, timeout),
            metadata::topics(&transport, &["b"], false, timeout)
        );
        for failed in [a, b] {
            assert!(failed.unwrap_err().is_retriable());
        }
        let found = metadata::topics(&transport, &["c"], false, timeout).await.unwrap();
        assert_eq!(&*found[0].name, "c");
        server.await.unwrap();
    }

    #[tokio::test]
    async fn a_write_timeout_breaks_the_connection() {
        let listener = listen("127.0.0.1:0".parse().unwrap(), 16).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            serve(&mut stream, 1).await;
            stream
        });
        let options = TcpOptions { request_timeout: Duration::from_millis(100), ..TcpOptions::default() };
        let transport = TcpTransport::new(&tokio::runtime::Handle::current(), address, options);
        // More than the socket buffers hold.
        let group_id = "g".repeat(30_000);
        let metadata = vec![0; 32 << 20].into();
        let protocols = vec![JoinGroupRequestProtocol { name: "p".to_owned(), metadata }];
        let request = JoinGroupRequest { group_id, protocols, rebalance_timeout_ms: 0, ..Default::default() };
        let error = transport.call(request.into()).await.unwrap_err();
        assert!(error.is_retriable(), "{error}");
        server.await.unwrap();
    }

    #[tokio::test]
    async fn a_closed_port_is_a_retriable_error() {
        let listener = listen("127.0.0.1:0".parse().unwrap(), 1).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let transport = TcpTransport::new(&tokio::runtime::Handle::current(), address, TcpOptions::default());
        let error = transport.call(MetadataRequest::default().into()).await.unwrap_err();
        assert!(error.is_retriable() && matches!(error, TransportError::Connection { .. }));
    }
}
