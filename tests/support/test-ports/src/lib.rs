//! Loopback ports for the servers that tests start.

use std::{
    net::{TcpListener, UdpSocket},
    ops::Range,
    sync::Mutex,
};

/// Below the ports of the Python suites, and below those that the kernel assigns to other tests' sockets.
const PORTS: Range<u16> = 15_000..20_000;

/// A UDP socket with the same number reserves a TCP port against other test processes, also while its server is down.
static RESERVATIONS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());

/// A TCP port of 127.0.0.1 that no other test takes until this process ends.
///
/// # Panics
/// If all ports are taken.
pub fn free_port() -> u16 {
    // Processes begin at different ports, because the clients of a finished server may still try to reconnect.
    let first = std::process::id() as usize % PORTS.len();
    let mut candidates = PORTS.skip(first).chain(PORTS);
    let (port, reservation) = candidates.find_map(|port| Some((port, reserve(port)?))).expect("a free port");

    RESERVATIONS.lock().expect("no thread panics with the lock").push(reservation);
    port
}

fn reserve(port: u16) -> Option<UdpSocket> {
    let address = ("127.0.0.1", port);
    UdpSocket::bind(address).ok().filter(|_| TcpListener::bind(address).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_stays_reserved_while_nothing_listens_on_it() {
        let port = free_port();

        assert!(reserve(port).is_none());
        assert_ne!(free_port(), port);
        assert!(TcpListener::bind(("127.0.0.1", port)).is_ok());
    }
}
