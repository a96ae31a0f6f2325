//! TCP sockets with the interface of tokio's. On a host of a [`crate::sim::SimNetwork`] they are simulated; elsewhere they are tokio's.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::BufMut;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::ToSocketAddrs;

use crate::sim::{SimHost, SimListener, SimSocket};

#[derive(Debug)]
pub(super) enum Backend<R, S> {
    Real(R),
    Sim(S),
}

/// A listening socket: see [`super::listen`].
#[derive(Debug)]
pub struct TcpListener(pub(super) Backend<tokio::net::TcpListener, SimListener>);

impl TcpListener {
    /// The next connection and its peer. Cancel safe.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match &self.0 {
            Backend::Real(real) => real.accept().await.map(|(stream, peer)| (TcpStream(Backend::Real(stream)), peer)),
            Backend::Sim(sim) => {
                let socket = sim.accept().await;
                let peer = socket.peer_addr();
                Ok((TcpStream(Backend::Sim(socket)), peer))
            }
        }
    }

    /// The bound address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Backend::Real(real) => real.local_addr(),
            Backend::Sim(sim) => Ok(sim.local_addr()),
        }
    }
}

/// A connection.
#[derive(Debug)]
pub struct TcpStream(pub(super) Backend<tokio::net::TcpStream, SimSocket>);

impl TcpStream {
    /// Connects to `address`. Simulated hosts have no names, so they need a literal address.
    pub async fn connect(address: impl ToSocketAddrs) -> io::Result<Self> {
        let Some(host) = SimHost::current() else {
            return tokio::net::TcpStream::connect(address).await.map(|stream| Self(Backend::Real(stream)));
        };
        let address = tokio::net::lookup_host(address).await?.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
        host.connect(address).await.map(|socket| Self(Backend::Sim(socket)))
    }

    /// This end's address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Backend::Real(real) => real.local_addr(),
            Backend::Sim(sim) => Ok(sim.local_addr()),
        }
    }

    /// The other end's address.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Backend::Real(real) => real.peer_addr(),
            Backend::Sim(sim) => Ok(sim.peer_addr()),
        }
    }

    /// Sets `TCP_NODELAY`.
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match &self.0 {
            Backend::Real(real) => real.set_nodelay(nodelay),
            Backend::Sim(_) => Ok(()),
        }
    }

    /// Waits until a read may succeed.
    pub async fn readable(&self) -> io::Result<()> {
        match &self.0 {
            Backend::Real(real) => real.readable().await,
            Backend::Sim(sim) => {
                std::future::poll_fn(|context| sim.poll_readable(context)).await;
                Ok(())
            }
        }
    }

    /// Waits until a write may succeed.
    pub async fn writable(&self) -> io::Result<()> {
        match &self.0 {
            Backend::Real(real) => real.writable().await,
            Backend::Sim(_) => Ok(()),
        }
    }

    /// Reads what has arrived: 0 at the end, `WouldBlock` if there is nothing yet.
    #[inline]
    pub fn try_read(&self, mut buffer: &mut [u8]) -> io::Result<usize> {
        match &self.0 {
            Backend::Real(real) => real.try_read(buffer),
            Backend::Sim(sim) => sim.try_read(&mut buffer),
        }
    }

    /// Like [`Self::try_read`], appending to `buffer`.
    #[inline]
    pub fn try_read_buf(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        match &self.0 {
            Backend::Real(real) => real.try_read_buf(buffer),
            Backend::Sim(sim) => sim.try_read(buffer),
        }
    }

    /// Writes what fits; `WouldBlock` if nothing does.
    #[inline]
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match &self.0 {
            Backend::Real(real) => real.try_write(bytes),
            Backend::Sim(sim) => sim.write(&[IoSlice::new(bytes)]),
        }
    }

    /// Like [`Self::try_write`], from several slices.
    #[inline]
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &self.0 {
            Backend::Real(real) => real.try_write_vectored(slices),
            Backend::Sim(sim) => sim.write(slices),
        }
    }

    /// Halves that two tasks can use.
    pub fn into_split(self) -> (Box<dyn AsyncRead + Send + Unpin>, Box<dyn AsyncWrite + Send + Unpin>) {
        match self.0 {
            Backend::Real(real) => {
                let (reader, writer) = real.into_split();
                (Box::new(reader), Box::new(writer))
            }
            sim @ Backend::Sim(_) => {
                let (reader, writer) = tokio::io::split(Self(sim));
                (Box::new(reader), Box::new(writer))
            }
        }
    }

    /// The operating system's socket, in non-blocking mode. `Unsupported` in a simulation.
    pub fn into_std(self) -> io::Result<std::net::TcpStream> {
        match self.0 {
            Backend::Real(real) => real.into_std(),
            Backend::Sim(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().0 {
            Backend::Real(real) => Pin::new(real).poll_read(context, buffer),
            Backend::Sim(sim) => sim.poll_readable(context).map(|()| sim.try_read(buffer).map(drop)),
        }
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().0 {
            Backend::Real(real) => Pin::new(real).poll_write(context, bytes),
            Backend::Sim(sim) => Poll::Ready(sim.write(&[IoSlice::new(bytes)])),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().0 {
            Backend::Real(real) => Pin::new(real).poll_write_vectored(context, slices),
            Backend::Sim(sim) => Poll::Ready(sim.write(slices)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().0 {
            Backend::Real(real) => Pin::new(real).poll_shutdown(context),
            Backend::Sim(sim) => {
                sim.shutdown();
                Poll::Ready(Ok(()))
            }
        }
    }
}
