//! Listener addresses: parsing of `listeners`, `advertised.listeners` and `listener.security.protocol.map`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::key::{ValueError, split_list};
use super::security::SecurityProtocol;

/// One `NAME://HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name, such as `PLAINTEXT`.
    pub name: Arc<str>,
    /// Host or address, without the brackets of IPv6. Empty or `0.0.0.0` for all interfaces.
    pub host: String,
    /// Port; 0 lets the system choose.
    pub port: u16,
}

impl Endpoint {
    /// The `host:port` to connect to.
    pub fn address(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}://{}", self.name, self.address())
    }
}

/// Parse a list of endpoints; `key` names it in errors.
pub fn parse_endpoints(key: &str, list: &str) -> Result<Vec<Endpoint>, ValueError> {
    let mut endpoints: Vec<Endpoint> = Vec::new();
    for text in split_list(list) {
        let endpoint = parse_endpoint(text).ok_or_else(|| ValueError::Type {
            key: key.to_owned(),
            value: text.to_owned(),
            expected: "NAME://HOST:PORT".to_owned(),
        })?;
        if endpoints.iter().any(|other| other.name == endpoint.name) {
            let text = format!("{key} has two listeners named {}; each needs its own name", endpoint.name);
            return Err(ValueError::Conflict { text });
        }
        endpoints.push(endpoint);
    }
    Ok(endpoints)
}

fn parse_endpoint(text: &str) -> Option<Endpoint> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse().ok()?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    if name.is_empty() || !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.')) {
        return None;
    }
    Some(Endpoint { name: name.to_ascii_uppercase().into(), host: host.to_owned(), port })
}

/// Listener name to security protocol.
pub(crate) fn parse_protocol_map(key: &str, list: &str) -> Result<BTreeMap<String, String>, ValueError> {
    let mut map = BTreeMap::new();
    for text in split_list(list) {
        let Some((name, protocol)) = text.split_once(':') else {
            return Err(ValueError::Type {
                key: key.to_owned(),
                value: text.to_owned(),
                expected: "NAME:PROTOCOL".to_owned(),
            });
        };
        map.insert(name.trim().to_ascii_uppercase(), protocol.trim().to_ascii_uppercase());
    }
    Ok(map)
}

/// The index in `listeners` of the one that other nodes use. `get` returns the value of a broker key, or its default.
///
/// `inter.broker.listener.name` and `security.inter.broker.protocol` choose it; without them it is the first. A choice
/// that cannot be honoured is rejected if nodes might otherwise communicate without encryption.
pub fn inter_broker_listener<'a>(listeners: &[Endpoint], get: impl Fn(&str) -> &'a str) -> Result<usize, ValueError> {
    let map_key = "listener.security.protocol.map";
    let map = parse_protocol_map(map_key, get(map_key))?;
    let protocol_of = |listener: &Endpoint| map.get(&*listener.name).map_or("", String::as_str);
    let is_encrypted =
        |listener: &Endpoint| SecurityProtocol::from_name(protocol_of(listener)).is_some_and(SecurityProtocol::has_tls);
    let place_of = |name: &str| listeners.iter().position(|listener| listener.name.eq_ignore_ascii_case(name));
    let (name, protocol) = (get("inter.broker.listener.name").trim(), get("security.inter.broker.protocol").trim());
    let named = place_of(name);
    if !protocol.is_empty() {
        let fits = |at: &usize| listeners.get(*at).is_some_and(|listener| protocol_of(listener) == protocol);
        let (found, remedy) = match named {
            Some(at) => (
                Some(at).filter(fits),
                format!("inter.broker.listener.name={name} uses a different protocol; remove one of the two keys"),
            ),
            None => (
                place_of(protocol).into_iter().chain(0..listeners.len()).find(fits),
                format!("no listener has that protocol; add {protocol}://HOST:PORT to listeners, or remove the key"),
            ),
        };
        return found.ok_or_else(|| ValueError::Conflict {
            text: format!("security.inter.broker.protocol is {protocol}, but {remedy}"),
        });
    }
    if let Some(first) = listeners.first().filter(|_| named.is_none() && !name.is_empty()) {
        if !is_encrypted(first) && listeners.iter().any(is_encrypted) {
            let text = format!(
                "inter.broker.listener.name={name} is not among the listeners, and the first one, {}, is not encrypted; name one of the listeners",
                first.name
            );
            return Err(ValueError::Conflict { text });
        }
        tracing::warn!(
            "inter.broker.listener.name={name} is not among the listeners; other nodes use the first one, {}",
            first.name
        );
    }
    Ok(named.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_names_hosts_and_ipv6() {
        let list = parse_endpoints("listeners", "PLAINTEXT://127.0.0.1:9092, inside://[::1]:0").unwrap();
        assert_eq!(list[0].to_string(), "PLAINTEXT://127.0.0.1:9092");
        assert_eq!(list[1].to_string(), "INSIDE://[::1]:0");
    }

    #[test]
    fn rejects_missing_port_missing_name_and_duplicate_names() {
        for bad in ["127.0.0.1:9092", "PLAINTEXT://localhost", "://x:1", "A://x:70000", "A://[::1:9092", "A://::1:9"] {
            assert!(parse_endpoints("listeners", bad).is_err(), "{bad}");
        }
        assert!(parse_endpoints("listeners", "A://x:1,a://y:2").is_err());
    }
}
