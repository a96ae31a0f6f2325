//! A TCP socket that can leave the runtime's poller while nobody reads it.
//!
//! The poller wakes its thread for each packet of a registered socket, whether or not a task waits for it. For a stream that is
//! read in groups, those wake-ups would cost more than the changes.

use std::{
    io, mem, net,
    pin::Pin,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

/// A connected socket. Each read or write registers it again.
pub(crate) enum Socket {
    Watched(TcpStream),
    Unwatched(net::TcpStream),
    /// The poller has failed, which has closed the socket.
    Closed,
}

impl Socket {
    /// Whether it leads to this machine, which includes forwarded ports.
    pub(super) fn is_loopback(&self) -> bool {
        let addresses = match self {
            Self::Watched(tcp) => (tcp.local_addr(), tcp.peer_addr()),
            Self::Unwatched(tcp) => (tcp.local_addr(), tcp.peer_addr()),
            Self::Closed => return false,
        };

        let (Ok(here), Ok(there)) = addresses else { return false };
        there.ip().to_canonical().is_loopback() || here.ip() == there.ip()
    }

    /// Lets data arrive without a wake-up, until the next read or write.
    pub(super) fn unwatch(&mut self) -> io::Result<()> {
        *self = match mem::replace(self, Self::Closed) {
            Self::Watched(tcp) => Self::Unwatched(tcp.into_std()?),
            other => other,
        };
        Ok(())
    }

    fn watched(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        *self = match mem::replace(self, Self::Closed) {
            Self::Unwatched(tcp) => Self::Watched(TcpStream::from_std(tcp)?),
            other => other,
        };

        match self {
            Self::Watched(tcp) => Ok(Pin::new(tcp)),
            _ => Err(io::ErrorKind::NotConnected.into()),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().watched()?.poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().watched()?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().watched()?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().watched()?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().watched()?.poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    #[tokio::test]
    async fn an_unwatched_socket_loses_neither_data_nor_its_end() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut socket = Socket::Watched(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let (mut server, _) = listener.accept().await.unwrap();

        server.write_all(b"before, ").await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), b'b');
        socket.unwatch().unwrap();
        assert!(matches!(socket, Socket::Unwatched(_)) && socket.is_loopback());

        socket.write_u8(7).await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), 7);

        socket.unwatch().unwrap();
        server.write_all(b"meanwhile").await.unwrap();
        drop(server);

        let mut rest = String::new();
        socket.read_to_string(&mut rest).await.unwrap();
        assert_eq!(rest, "efore, meanwhile");
    }
}
