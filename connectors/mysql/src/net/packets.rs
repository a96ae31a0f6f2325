//! The protocol's framing: packets of up to 16 MiB with a sequence number, of which several can form one message.

use super::error::{NetError, ServerError};
use bytes::{Buf as _, Bytes, BytesMut};
use std::{io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::{Instant, timeout_at},
};

/// A packet of this size is continued by the next one.
const FULL_PACKET: usize = 0xff_ffff;
const BUFFER_BYTES: usize = 128 << 10;

/// A plain or an encrypted connection.
pub(super) trait Transport: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Transport for T {}

/// A connection that sends and receives whole messages.
pub(super) struct Packets {
    transport: Box<dyn Transport>,
    pub address: String,
    pub timeout: Option<Duration>,
    pub max_bytes: usize,
    /// The number of the next packet to send.
    pub sequence: u8,
    buffer: BytesMut,
    /// The full packets of an unfinished message.
    unfinished: Vec<u8>,
    /// Survives a cancelled read, so that a caller who polls with short timeouts still detects silence.
    waiting_since: Option<Instant>,
}

impl Packets {
    pub(super) fn new(transport: Box<dyn Transport>, address: String, max_bytes: usize) -> Self {
        let (buffer, unfinished) = (BytesMut::new(), Vec::new());
        Self { transport, address, timeout: None, max_bytes, sequence: 0, buffer, unfinished, waiting_since: None }
    }

    /// Returns the connection for a TLS handshake. Anything already received is dropped, as it was not encrypted.
    pub(super) fn into_transport(self) -> Box<dyn Transport> {
        self.transport
    }

    /// The next message, if all of it has arrived. An error packet becomes an error.
    #[inline]
    pub(super) fn buffered(&mut self) -> Result<Option<Bytes>, NetError> {
        while let Some(&[low, middle, high, sequence]) = self.buffer.first_chunk() {
            let length = u32::from_le_bytes([low, middle, high, 0]) as usize;
            if self.unfinished.len() + length > self.max_bytes {
                return Err(NetError::TooLarge { limit: self.max_bytes });
            }
            if self.buffer.len() < 4 + length {
                self.buffer.reserve((4 + length - self.buffer.len()).max(BUFFER_BYTES / 8));
                break;
            }
            self.sequence = sequence.wrapping_add(1);
            self.buffer.advance(4);
            let packet = self.buffer.split_to(length);
            if length > BUFFER_BYTES {
                // Otherwise the session would keep the large allocation.
                self.buffer = BytesMut::from(&self.buffer[..]);
            }
            let message = if length < FULL_PACKET && self.unfinished.is_empty() {
                packet.freeze()
            } else {
                self.unfinished.extend_from_slice(&packet);
                if length == FULL_PACKET {
                    continue;
                }
                std::mem::take(&mut self.unfinished).into()
            };
            ServerError::check(&message)?;
            return Ok(Some(message));
        }
        Ok(None)
    }

    /// The messages that have arrived, up to the first one with several packets. They stay in the buffer.
    pub(super) fn peek(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest: &[u8] = if self.unfinished.is_empty() { &self.buffer } else { &[] };
        std::iter::from_fn(move || {
            let (&[low, middle, high, _], body) = rest.split_first_chunk::<4>()?;
            let (packet, after) = body.split_at_checked(u32::from_le_bytes([low, middle, high, 0]) as usize)?;
            rest = after;
            (packet.len() < FULL_PACKET).then_some(packet)
        })
    }

    /// Waits for the next message. It is safe to cancel.
    pub(super) async fn read(&mut self) -> Result<Bytes, NetError> {
        loop {
            if let Some(message) = self.buffered()? {
                return Ok(message);
            }
            if self.buffer.capacity() - self.buffer.len() <= BUFFER_BYTES / 8 {
                self.buffer.reserve(BUFFER_BYTES);
            }
            let since = *self.waiting_since.get_or_insert_with(Instant::now);
            let read = within(self.timeout, since, self.transport.read_buf(&mut self.buffer)).await;
            self.waiting_since = None;
            if self.checked(read)? == 0 {
                return Err(NetError::Closed { address: self.address.clone() });
            }
        }
    }

    /// Sends the first message of a request.
    pub(super) async fn command(&mut self, message: &[u8]) -> Result<(), NetError> {
        self.sequence = 0;
        self.write(message).await
    }

    /// Sends several requests at once.
    pub(super) async fn commands(&mut self, messages: &[Vec<u8>]) -> Result<(), NetError> {
        let mut framed = Vec::new();
        for message in messages {
            self.sequence = 0;
            self.frame(message, &mut framed);
        }
        self.send(&framed).await
    }

    pub(super) async fn write(&mut self, message: &[u8]) -> Result<(), NetError> {
        let mut framed = Vec::with_capacity(message.len() + 8);
        self.frame(message, &mut framed);
        self.send(&framed).await
    }

    fn frame(&mut self, message: &[u8], framed: &mut Vec<u8>) {
        let end = message.len().is_multiple_of(FULL_PACKET).then_some(&[][..]);
        for packet in message.chunks(FULL_PACKET).chain(end) {
            framed.extend_from_slice(&(packet.len() as u32 | u32::from(self.sequence) << 24).to_le_bytes());
            framed.extend_from_slice(packet);
            self.sequence = self.sequence.wrapping_add(1);
        }
    }

    async fn send(&mut self, framed: &[u8]) -> Result<(), NetError> {
        let transport = &mut self.transport;
        let send = async {
            transport.write_all(framed).await?;
            transport.flush().await
        };
        let sent = within(self.timeout, Instant::now(), send).await;
        self.checked(sent)
    }

    fn checked<T>(&self, outcome: Option<io::Result<T>>) -> Result<T, NetError> {
        let address = || self.address.clone();
        match outcome {
            Some(Ok(done)) => Ok(done),
            // With TLS 1.3, the server rejects a client certificate after the handshake.
            Some(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                Err(NetError::Tls { address: address(), reason: format!("{error}; check database.ssl.keystore") })
            }
            Some(Err(source)) => Err(NetError::Io { address: address(), source }),
            None => Err(NetError::Timeout { address: address(), after: self.timeout.unwrap_or_default() }),
        }
    }
}

/// `None` if the timeout has passed.
async fn within<T>(timeout: Option<Duration>, since: Instant, work: impl Future<Output = T>) -> Option<T> {
    match timeout.and_then(|timeout| since.checked_add(timeout)) {
        Some(deadline) => timeout_at(deadline, work).await.ok(),
        None => Some(work.await),
    }
}

/// Whether a message ends a list of columns, rows or events. A row that starts with the same byte is much longer.
#[inline]
pub(super) fn is_end(message: &[u8]) -> bool {
    message.first() == Some(&0xfe) && message.len() < 9
}
