//! The addresses in `node.join`: a list of `HOST:PORT`, in which a name may stand for several nodes, this one included.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use levada_env::net::TcpStream;
use levada_env::time::{Duration, timeout};

use levada_broker_config::BrokerConfig;

/// Longest wait for a name server, or for a connection.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The resolved list at one moment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Seeds {
    /// The entries, and the IP addresses of those that name several nodes.
    pub addresses: BTreeSet<String>,
    /// The number of nodes. A name that does not resolve counts as one.
    pub nodes: usize,
}

/// The entries of `node.join`.
pub(super) fn entries(config: &BrokerConfig) -> impl Iterator<Item = &str> {
    config.join.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|entry| !entry.is_empty())
}

/// The first entry that is not `HOST:PORT`.
pub fn malformed_seed(config: &BrokerConfig) -> Option<&str> {
    let is_valid = |(host, port): (&str, &str)| !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok();
    entries(config).find(|entry| !entry.rsplit_once(':').is_some_and(is_valid))
}

impl Seeds {
    /// Resolves the names.
    pub(super) async fn resolve(config: &BrokerConfig) -> Self {
        let lookups: Vec<_> = entries(config).map(|entry| (entry, lookup(entry))).collect();
        let mut resolved = Vec::new();
        for (entry, lookup) in lookups {
            resolved.push((entry, lookup.await));
        }
        Self::of(resolved)
    }

    fn of(resolved: Vec<(&str, BTreeSet<SocketAddr>)>) -> Self {
        let (mut addresses, mut all, mut unresolved) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (entry, found) in resolved {
            // Keep the host name wherever possible, because certificates rarely contain IP addresses.
            addresses.insert(entry.to_owned());
            match count_nodes(&found) {
                0 => drop(unresolved.insert(entry)),
                1 => {}
                _ => addresses.extend(found.iter().map(SocketAddr::to_string)),
            }
            all.extend(found);
        }
        Self { addresses, nodes: count_nodes(&all) + unresolved.len() }
    }
}

/// Counts nodes, allowing for each to have both an IPv4 and an IPv6 address.
fn count_nodes(addresses: &BTreeSet<SocketAddr>) -> usize {
    let v4 = addresses.iter().filter(|address| address.is_ipv4()).count();
    v4.max(addresses.len() - v4)
}

/// Starts the lookup at once. Simulated hosts have only literal addresses, which need no thread.
fn lookup(entry: &str) -> impl Future<Output = BTreeSet<SocketAddr>> + use<> {
    let (literal, name) = (entry.parse::<SocketAddr>().ok(), entry.to_owned());
    let task = literal.is_none().then(|| timeout(TIMEOUT, tokio::task::spawn_blocking(move || name.to_socket_addrs())));
    async move {
        let Some(task) = task else { return literal.into_iter().collect() };
        if let Ok(Ok(Ok(found))) = task.await { found.collect() } else { BTreeSet::new() }
    }
}

/// The IP address by which this machine reaches a seed. Loopback is the last choice: a machine's own name often resolves to it.
pub(super) async fn local_ip(config: &BrokerConfig) -> Option<IpAddr> {
    let mut loopback = None;
    for entry in entries(config) {
        if let Ok(Ok(stream)) = timeout(TIMEOUT, TcpStream::connect(entry)).await
            && let Ok(local) = stream.local_addr()
        {
            if !local.ip().is_loopback() {
                return Some(local.ip());
            }
            loopback = Some(local.ip());
        }
    }
    loopback
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seeds(entries: &[(&'static str, &[&str])]) -> (Vec<String>, usize) {
        let parse = |found: &[&str]| found.iter().map(|address| address.parse().unwrap()).collect();
        let seeds = Seeds::of(entries.iter().map(|(entry, found)| (*entry, parse(found))).collect());
        (seeds.addresses.into_iter().collect(), seeds.nodes)
    }

    #[test]
    fn counts_each_node_once_and_expands_only_names_of_several() {
        let dual_stack = seeds(&[("a:1", &["127.0.0.1:1", "[::1]:1"]), ("missing:1", &[])]);
        assert_eq!(dual_stack, (vec!["a:1".to_owned(), "missing:1".to_owned()], 2));
        let (addresses, nodes) = seeds(&[("all:1", &["127.0.0.1:1", "127.0.0.2:1"]), ("a:1", &["127.0.0.1:1"])]);
        assert_eq!((addresses.join(" ").as_str(), nodes), ("127.0.0.1:1 127.0.0.2:1 a:1 all:1", 2));
    }
}
