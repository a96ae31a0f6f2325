//! A simulated TCP network. While a thread has [entered](SimHost::enter) one of its hosts, the sockets of [`crate::net`] are that host's.
//!
//! The network has no task and no timer: its owner moves packets with [`SimNetwork::advance`]. So each host can have a runtime of its own.
//! A connection delivers in order. A cut link holds packets back, as retransmission does. Send buffers are unlimited.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, BufMut, BytesMut};
use parking_lot::Mutex;

use crate::rng::{Rng, SeededRng};
use crate::time::Duration;

/// Ports of outgoing connections start here.
const FIRST_EPHEMERAL_PORT: u16 = 10_000;

thread_local! {
    static CURRENT: RefCell<Option<SimHost>> = const { RefCell::new(None) };
}

/// One end of a connection, and its direction of sending: the local address and the peer's.
type Route = (SocketAddr, SocketAddr);

#[derive(Debug)]
enum Packet {
    Connect,
    Accepted,
    Data(Vec<u8>),
    Close,
    Reset,
}

#[derive(Debug, Default)]
struct Endpoint {
    is_established: bool,
    is_read_closed: bool,
    is_reset: bool,
    received: BytesMut,
    wakers: Vec<Waker>,
}

#[derive(Debug, Default)]
struct Backlog {
    peers: VecDeque<SocketAddr>,
    waker: Option<Waker>,
}

#[derive(Debug)]
struct State {
    rng: SeededRng,
    now: Duration,
    max_delay: Duration,
    connections_made: u32,
    online: BTreeSet<IpAddr>,
    cuts: BTreeSet<(IpAddr, IpAddr)>,
    listeners: BTreeMap<SocketAddr, Backlog>,
    endpoints: BTreeMap<Route, Endpoint>,
    /// Packets with the time at which they are due. No queue is empty.
    in_flight: BTreeMap<Route, VecDeque<(Duration, Packet)>>,
}

impl State {
    fn send(&mut self, route: Route, packet: Packet) {
        if self.online.contains(&route.0.ip()) {
            let delay = Duration::from_micros(self.rng.below(self.max_delay.as_micros() as u64));
            self.in_flight.entry(route).or_default().push_back((self.now + delay, packet));
        }
    }

    /// Hands a packet to the end `route`, and adds the tasks that wait for it to `woken`.
    fn receive(&mut self, route: Route, packet: Packet, woken: &mut Vec<Waker>) {
        if let Some(endpoint) = self.endpoints.get_mut(&route) {
            match packet {
                Packet::Connect | Packet::Reset => endpoint.is_reset = true,
                Packet::Accepted => endpoint.is_established = true,
                Packet::Data(bytes) => endpoint.received.extend_from_slice(&bytes),
                Packet::Close => endpoint.is_read_closed = true,
            }
            woken.append(&mut endpoint.wakers);
            return;
        }
        match (packet, self.listeners.get_mut(&route.0)) {
            (Packet::Connect, Some(backlog)) => {
                backlog.peers.push_back(route.1);
                woken.extend(backlog.waker.take());
                self.endpoints.insert(route, Endpoint { is_established: true, ..Endpoint::default() });
                self.send(route, Packet::Accepted);
            }
            (Packet::Close | Packet::Reset, _) => {}
            _ => self.send(route, Packet::Reset),
        }
    }
}

/// A simulated TCP network. Cheap to clone.
#[derive(Debug, Clone)]
pub struct SimNetwork(Arc<Mutex<State>>);

impl SimNetwork {
    /// A network without hosts and without delay.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            rng: SeededRng::new(seed),
            now: Duration::ZERO,
            max_delay: Duration::ZERO,
            connections_made: 0,
            online: BTreeSet::new(),
            cuts: BTreeSet::new(),
            listeners: BTreeMap::new(),
            endpoints: BTreeMap::new(),
            in_flight: BTreeMap::new(),
        })))
    }

    /// Brings a host online. It rejects connections to ports on which nothing listens.
    pub fn power_on(&self, ip: IpAddr) -> SimHost {
        self.0.lock().online.insert(ip);
        SimHost { network: self.clone(), ip }
    }

    /// Takes a host offline. Its peers are not notified, and packets to it vanish.
    pub fn power_off(&self, ip: IpAddr) {
        let mut state = self.0.lock();
        state.online.remove(&ip);
        state.in_flight.retain(|(from, _), _| from.ip() != ip);
    }

    /// Holds back the packets from `from` to `to`. The other direction still works.
    pub fn cut(&self, from: IpAddr, to: IpAddr) {
        self.0.lock().cuts.insert((from, to));
    }

    /// Undoes a [cut](Self::cut).
    pub fn reconnect(&self, from: IpAddr, to: IpAddr) {
        self.0.lock().cuts.remove(&(from, to));
    }

    /// Delays each packet from now on by a random time below `max_delay`.
    pub fn set_max_delay(&self, max_delay: Duration) {
        self.0.lock().max_delay = max_delay;
    }

    /// Lets `elapsed` pass and delivers the packets that are due. Returns how many those were.
    pub fn advance(&self, elapsed: Duration) -> usize {
        let mut state = self.0.lock();
        state.now += elapsed;
        let State { now, in_flight, cuts, .. } = &mut *state;
        let mut due = Vec::new();
        in_flight.retain(|(from, to), queue| {
            if !cuts.contains(&(from.ip(), to.ip())) {
                let count = queue.iter().take_while(|(at, _)| at <= now).count();
                due.extend(queue.drain(..count).map(|(_, packet)| ((*to, *from), packet)));
            }
            !queue.is_empty()
        });
        due.retain(|((to, _), _)| state.online.contains(&to.ip()));
        let (count, mut woken) = (due.len(), Vec::new());
        for (route, packet) in due {
            state.receive(route, packet, &mut woken);
        }
        drop(state);
        woken.into_iter().for_each(Waker::wake);
        count
    }
}

/// A machine on a [`SimNetwork`].
#[derive(Debug, Clone)]
pub struct SimHost {
    network: SimNetwork,
    ip: IpAddr,
}

impl SimHost {
    /// Runs `work` on this host: the sockets that this thread opens meanwhile are simulated.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        struct Restore(Option<SimHost>);
        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }
        let _restore = Restore(CURRENT.replace(Some(self.clone())));
        work()
    }

    pub(crate) fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    pub(crate) fn listen(&self, address: SocketAddr) -> io::Result<SimListener> {
        if address.ip() != self.ip && !address.ip().is_unspecified() {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        let address = SocketAddr::new(self.ip, address.port());
        let mut state = self.network.0.lock();
        if state.listeners.contains_key(&address) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        state.listeners.insert(address, Backlog::default());
        Ok(SimListener { network: self.network.clone(), address })
    }

    pub(crate) async fn connect(&self, peer: SocketAddr) -> io::Result<SimSocket> {
        let socket = {
            let mut state = self.network.0.lock();
            state.connections_made += 1;
            let port = state.connections_made % u32::from(u16::MAX - FIRST_EPHEMERAL_PORT);
            let route = (SocketAddr::new(self.ip, FIRST_EPHEMERAL_PORT + port as u16), peer);
            state.endpoints.insert(route, Endpoint::default());
            state.send(route, Packet::Connect);
            SimSocket { network: self.network.clone(), route }
        };
        std::future::poll_fn(|context| socket.poll_until(context, |end| end.is_established || end.is_reset)).await;
        if socket.with(|end| end.is_established) { Ok(socket) } else { Err(io::ErrorKind::ConnectionRefused.into()) }
    }
}

#[derive(Debug)]
pub(crate) struct SimListener {
    network: SimNetwork,
    address: SocketAddr,
}

impl SimListener {
    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.address
    }

    pub(crate) async fn accept(&self) -> SimSocket {
        let next = |context: &mut Context<'_>| {
            let mut state = self.network.0.lock();
            let backlog = state.listeners.entry(self.address).or_default();
            backlog.waker = Some(context.waker().clone());
            backlog.peers.pop_front().map_or(Poll::Pending, Poll::Ready)
        };
        let peer = std::future::poll_fn(next).await;
        SimSocket { network: self.network.clone(), route: (self.address, peer) }
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        let mut state = self.network.0.lock();
        for peer in state.listeners.remove(&self.address).unwrap_or_default().peers {
            state.endpoints.remove(&(self.address, peer));
            state.send((self.address, peer), Packet::Reset);
        }
    }
}

#[derive(Debug)]
pub(crate) struct SimSocket {
    network: SimNetwork,
    route: Route,
}

impl SimSocket {
    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.route.0
    }

    pub(crate) fn peer_addr(&self) -> SocketAddr {
        self.route.1
    }

    fn with<T>(&self, work: impl FnOnce(&mut Endpoint) -> T) -> T {
        work(self.network.0.lock().endpoints.entry(self.route).or_default())
    }

    fn poll_until(&self, context: &Context<'_>, is_ready: impl FnOnce(&Endpoint) -> bool) -> Poll<()> {
        self.with(|end| {
            if is_ready(end) {
                return Poll::Ready(());
            }
            if !end.wakers.iter().any(|waker| waker.will_wake(context.waker())) {
                end.wakers.push(context.waker().clone());
            }
            Poll::Pending
        })
    }

    pub(crate) fn poll_readable(&self, context: &Context<'_>) -> Poll<()> {
        self.poll_until(context, |end| !end.received.is_empty() || end.is_read_closed || end.is_reset)
    }

    pub(crate) fn is_read_closed(&self) -> bool {
        self.with(|end| end.is_read_closed || end.is_reset)
    }

    pub(crate) fn try_read(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        self.with(|end| {
            if end.received.is_empty() && !end.is_read_closed {
                let kind = if end.is_reset { io::ErrorKind::ConnectionReset } else { io::ErrorKind::WouldBlock };
                return Err(kind.into());
            }
            let count = end.received.len().min(buffer.remaining_mut());
            buffer.put_slice(&end.received[..count]);
            end.received.advance(count);
            Ok(count)
        })
    }

    pub(crate) fn write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.with(|end| end.is_reset) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let bytes = slices.iter().map(|slice| &**slice).collect::<Vec<_>>().concat();
        let count = bytes.len();
        self.network.0.lock().send(self.route, Packet::Data(bytes));
        Ok(count)
    }

    pub(crate) fn shutdown(&self) {
        self.network.0.lock().send(self.route, Packet::Close);
    }
}

impl Drop for SimSocket {
    fn drop(&mut self) {
        let mut state = self.network.0.lock();
        if state.endpoints.remove(&self.route).is_some_and(|end| end.is_established) {
            state.send(self.route, Packet::Close);
        } else {
            // An abandoned attempt is not retransmitted.
            state.in_flight.remove(&self.route);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;
    use crate::net::{TcpStream, listen};

    const SERVER: &str = "10.0.0.1:9092";

    fn ip(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    /// Moves packets until `future` is ready; `None` if it never is.
    fn drive<T>(network: &SimNetwork, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        (0..100).find_map(|_| {
            network.advance(Duration::from_millis(1));
            let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) else {
                return None;
            };
            Some(output)
        })
    }

    fn read(network: &SimNetwork, stream: &TcpStream) -> Result<Vec<u8>, io::ErrorKind> {
        network.advance(Duration::from_secs(1));
        let mut bytes = Vec::new();
        stream.try_read_buf(&mut bytes).map(|_| bytes).map_err(|error| error.kind())
    }

    /// A client on host 2 and its server on host 1.
    fn pair(network: &SimNetwork) -> (TcpStream, TcpStream) {
        let listener = network.power_on(ip(1)).enter(|| listen(SERVER.parse().unwrap(), 1)).unwrap();
        let client = network.power_on(ip(2)).enter(|| drive(network, TcpStream::connect(SERVER)));
        (client.unwrap().unwrap(), drive(network, listener.accept()).unwrap().unwrap().0)
    }

    #[test]
    fn a_cut_holds_back_one_direction_and_keeps_the_order() {
        let network = SimNetwork::new(1);
        network.set_max_delay(Duration::from_millis(20));
        let (client, server) = pair(&network);
        network.cut(ip(2), ip(1));
        for byte in 0..9 {
            client.try_write(&[byte]).unwrap();
        }
        server.try_write(b"back").unwrap();
        assert_eq!(read(&network, &client), Ok(b"back".to_vec()));
        assert_eq!(read(&network, &server), Err(io::ErrorKind::WouldBlock));
        network.reconnect(ip(2), ip(1));
        drop(client);
        assert_eq!(read(&network, &server), Ok((0..9).collect()));
        assert_eq!(read(&network, &server), Ok(Vec::new()));
    }

    #[test]
    fn a_host_is_silent_while_off_and_rejects_afterwards() {
        let network = SimNetwork::new(1);
        let (client, server) = pair(&network);
        let connect = || network.power_on(ip(2)).enter(|| drive(&network, TcpStream::connect(SERVER)));
        network.power_off(ip(1));
        drop(server);
        assert!(connect().is_none());
        assert_eq!(read(&network, &client), Err(io::ErrorKind::WouldBlock));
        network.power_on(ip(1));
        client.try_write(b"x").unwrap();
        assert_eq!(connect().unwrap().unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(read(&network, &client), Err(io::ErrorKind::ConnectionReset));
    }
}
