//! Checks the `Host` header to prevent DNS rebinding. A malicious web page can make its own host name resolve to
//! 127.0.0.1, and the browser then treats requests to the node as same-origin. Only the `Host` header reveals such a
//! request.

use super::error::RestError;
use axum::http::{HeaderMap, header};
use std::net::{Ipv4Addr, Ipv6Addr};

/// The names that a listener accepts as `Host`, besides `localhost` and IP addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AllowedHosts {
    /// Any name is accepted.
    #[default]
    Any,
    /// These names. A port is ignored.
    Only(Vec<String>),
}

impl AllowedHosts {
    /// Accepts a request without the header: browsers always send it.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<(), RestError> {
        let (Self::Only(names), Some(host)) = (self, headers.get(header::HOST)) else { return Ok(()) };
        let host = String::from_utf8_lossy(host.as_bytes());
        let name = without_port(&host);
        let is_address = name.parse::<Ipv4Addr>().is_ok() || name.parse::<Ipv6Addr>().is_ok();
        let mut allowed = names.iter().map(|name| without_port(name)).chain(["localhost", ""]);
        if is_address || allowed.any(|allowed| allowed.eq_ignore_ascii_case(name)) {
            return Ok(());
        }
        Err(RestError::forbidden(format!(
            "The host name {name} is not allowed on this listener. If it is a name of this node, add it to worker.rest.allowed.hosts"
        )))
    }
}

fn without_port(host: &str) -> &str {
    match host.strip_prefix('[') {
        Some(rest) => rest.split_once(']').map_or(host, |(address, _)| address),
        None => host.split_once(':').map_or(host, |(name, _)| name).trim_end_matches('.'),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_localhost_addresses_and_configured_names() {
        let allowed = AllowedHosts::Only(vec!["levada:8083".to_owned()]);
        let check = |host: &str| allowed.check(&HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]));
        for host in ["localhost", "LOCALHOST.:80", "127.0.0.1:8083", "10.0.0.7", "[::1]:8083", "Levada:9"] {
            assert_eq!(check(host), Ok(()), "{host}");
        }
        for host in ["other.example", "localhost.other.example:80", "127.0.0.1.other.example", "levada.example", "[x"] {
            assert!(check(host).unwrap_err().message().contains("worker.rest.allowed.hosts"), "{host}");
        }
        assert_eq!(allowed.check(&HeaderMap::new()), Ok(()));
    }
}
