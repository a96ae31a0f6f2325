//! The address that the REST API binds, and the one that it advertises.

use super::NodeError;
use crate::config::{Settings, keys};
use std::net::{SocketAddr, ToSocketAddrs};

/// The REST listener's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RestAddress {
    /// Host as it was written.
    pub host: String,
    /// The address to bind.
    pub socket: SocketAddr,
    /// Whether the interface is served over TLS.
    pub is_https: bool,
}

impl RestAddress {
    /// Reads `worker.listeners`.
    pub(super) fn from_settings(settings: &Settings) -> Result<Self, NodeError> {
        let listeners = settings.get(keys::worker::LISTENERS);
        let [listener] = listeners.as_slice() else {
            let text = "worker.listeners must hold exactly one address, as http://HOST:PORT";
            return Err(NodeError::Config(text.to_owned()));
        };
        Self::parse(listener).map_err(|fix| NodeError::Config(format!("worker.listeners = `{listener}` {fix}")))
    }

    /// Reads `worker.schema.registry.listen`; `None` if the registry has no port of its own. An address without a
    /// scheme uses the scheme of the `rest` listener, because both listeners take the same credentials.
    pub(super) fn of_registry(settings: &Settings, rest: &Self) -> Result<Option<Self>, NodeError> {
        let Some(listener) = settings.get(keys::worker::SCHEMA_REGISTRY_LISTEN) else { return Ok(None) };
        let address =
            if listener.contains("://") { listener.to_owned() } else { format!("{}://{listener}", rest.scheme()) };
        let wrong = |fix| NodeError::Config(format!("worker.schema.registry.listen = `{listener}` {fix}"));
        Self::parse(&address).map(Some).map_err(wrong)
    }

    fn parse(listener: &str) -> Result<Self, String> {
        let (scheme, address) = listener.split_once("://").ok_or("must be http://HOST:PORT")?;
        let is_https = scheme.eq_ignore_ascii_case("https");
        if !is_https && !scheme.eq_ignore_ascii_case("http") {
            return Err("must be http://HOST:PORT or https://HOST:PORT".to_owned());
        }
        let (host, port) = address.trim_end_matches('/').rsplit_once(':').ok_or("needs a port, as http://HOST:PORT")?;
        let port: u16 = port.parse().map_err(|_| "needs a port from 0 to 65535")?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        // An empty host means all interfaces, as with Connect.
        let bind = if host.is_empty() { "0.0.0.0" } else { host };
        let mut resolved = (bind, port).to_socket_addrs().map_err(|cause| format!("can't be resolved: {cause}"))?;
        let socket = resolved.next().ok_or("has no address")?;
        Ok(Self { host: host.to_owned(), socket, is_https })
    }

    /// `http` or `https`.
    pub(super) fn scheme(&self) -> &'static str {
        if self.is_https { "https" } else { "http" }
    }

    /// `host:port` for worker ids and URLs.
    pub(super) fn advertised(&self, bound: SocketAddr, settings: &Settings) -> String {
        let reachable = if self.host.is_empty() || bound.ip().is_unspecified() { "127.0.0.1" } else { &self.host };
        let host = settings.get(keys::worker::REST_ADVERTISED_HOST_NAME).unwrap_or(reachable);
        let port = settings.get(keys::worker::REST_ADVERTISED_PORT).unwrap_or(bound.port().into());
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_listeners_and_suggests_a_fix_for_invalid_ones() {
        let good = RestAddress::parse("http://127.0.0.1:8083").unwrap();
        assert_eq!((good.host.as_str(), good.socket.port()), ("127.0.0.1", 8083));
        assert!(RestAddress::parse("http://:0").unwrap().socket.ip().is_unspecified());
        assert!(RestAddress::parse("http://[::1]:8083").unwrap().socket.is_ipv6());
        for (wrong, fix) in [
            ("127.0.0.1:1", "must be http://HOST:PORT"),
            ("ftp://127.0.0.1:1", "https://HOST:PORT"),
            ("http://127.0.0.1", "port"),
            ("http://127.0.0.1:99999", "port from 0 to 65535"),
        ] {
            assert!(RestAddress::parse(wrong).unwrap_err().contains(fix), "{wrong}");
        }
    }

    #[test]
    fn the_registry_follows_the_tls_of_the_rest_listener() {
        let is_https = |rest: &str, registry: &str| {
            let settings = Settings::default().with(keys::worker::SCHEMA_REGISTRY_LISTEN, registry);
            RestAddress::of_registry(&settings, &RestAddress::parse(rest).unwrap()).unwrap().unwrap().is_https
        };
        assert!(is_https("https://127.0.0.1:1", "127.0.0.1:2"));
        assert!(
            !is_https("http://127.0.0.1:1", "127.0.0.1:2") && !is_https("https://127.0.0.1:1", "http://127.0.0.1:2")
        );
    }

    #[test]
    fn the_advertised_address_is_one_that_can_be_reached() {
        let settings = Settings::default();
        let advertised = |listener: &str| {
            let address = RestAddress::parse(listener).unwrap();
            address.advertised(SocketAddr::new(address.socket.ip(), 8083), &settings)
        };
        assert_eq!(advertised("http://127.0.0.1:0"), "127.0.0.1:8083");
        assert_eq!(advertised("http://0.0.0.0:0"), "127.0.0.1:8083");
        assert_eq!(advertised("http://[::1]:0"), "[::1]:8083");
    }
}
