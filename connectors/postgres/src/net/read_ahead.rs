//! Reads large responses, such as the rows of COPY, with few system calls. The SQL client itself reads 8 KiB at a time.

use bytes::{Buf as _, BytesMut};
use std::{
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

const BUFFER_BYTES: usize = 64 << 10;

/// A stream with a read buffer. Unlike a `BufReader`, it has that buffer only while data keeps arriving, because most
/// sessions are idle.
pub(crate) struct ReadAhead<S> {
    stream: S,
    unread: BytesMut,
    /// Whether the last read suggests that more data has arrived.
    is_busy: bool,
}

impl<S> ReadAhead<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, unread: BytesMut::new(), is_busy: false }
    }

    pub(super) fn get_ref(&self) -> &S {
        &self.stream
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, unread, is_busy } = self.get_mut();

        if unread.is_empty() && !*is_busy {
            ready!(Pin::new(stream).poll_read(cx, buf))?;
            *is_busy = buf.remaining() == 0;
            return Poll::Ready(Ok(()));
        }

        if unread.is_empty() {
            unread.reserve(BUFFER_BYTES);
            let read = pin!(stream.read_buf(unread)).poll(cx);
            if read?.is_pending() {
                (*unread, *is_busy) = (BytesMut::new(), false);
                return Poll::Pending;
            }
        }

        let count = unread.len().min(buf.remaining());
        buf.put_slice(&unread[..count]);
        unread.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncWriteExt as _, duplex};

    #[tokio::test]
    async fn passes_on_all_bytes_and_keeps_no_buffer_while_idle() {
        let sent: Vec<u8> = (0..=250).cycle().take(3 * BUFFER_BYTES + 7).collect();
        let (mut server, client) = duplex(sent.len());
        let mut client = ReadAhead::new(client);
        server.write_all(&sent).await.unwrap();

        let mut received = vec![0; sent.len()];
        for piece in received.chunks_mut(8000) {
            client.read_exact(piece).await.unwrap();
        }
        assert_eq!(received, sent);
        assert!(client.is_busy);

        assert!(client.read(&mut [0]).now_or_never().is_none());
        assert_eq!(client.unread.capacity(), 0);

        server.write_all(b"end").await.unwrap();
        drop(server);
        assert_eq!(client.read_u8().await.unwrap(), b'e');

        let mut rest = Vec::new();
        client.read_to_end(&mut rest).await.unwrap();
        assert_eq!(rest, b"nd");
    }
}
