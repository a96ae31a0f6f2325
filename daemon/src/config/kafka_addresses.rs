//! Handles addresses in Apache Kafka's files that do not refer to this node.
//!
//! Such a file describes a different cluster. Applied unchanged, it could redirect clients to another broker, or make
//! it appear that connectors use another cluster's topics.

use super::{
    environment::DEFAULT_PREFIX,
    key::split_list,
    keys,
    settings::{Settings, Source},
};
use levada_broker::config::listeners::{Endpoint, parse_endpoints};

/// The value in Apache Kafka's sample files, which the user probably did not choose.
const SAMPLE_SERVERS: &str = "localhost:9092";

/// Removes stale entries from `advertised.listeners` when the broker's `listeners` is overridden. An earlier Kafka
/// properties file may advertise this machine with the port of the replaced listener, where clients can no longer reach
/// the node.
pub(super) fn forget_advertised(settings: &mut Settings, listeners: &str, source: &Source) {
    let Some(given) = settings.get(keys::broker::ADVERTISED_LISTENERS).map(str::to_owned) else { return };
    let from = settings.source(keys::broker::ADVERTISED_LISTENERS);
    let of_kafka = matches!(&from, Source::File(name) if name.to_ascii_lowercase().ends_with(".properties"));
    if !of_kafka || from == *source {
        return;
    }
    let ports: Vec<u16> = endpoints(listeners).iter().map(|listener| listener.port).collect();
    let astray = |endpoint: &Endpoint| is_loopback(&endpoint.host) && !ports.contains(&endpoint.port);
    if endpoints(&given).iter().any(astray) {
        settings.warn(format!(
            "broker.advertised.listeners = `{given}` (from {from}) has no effect: broker.listeners = `{listeners}` (from {source}) has another port. Set both in one place to keep it"
        ));
        settings.unset(keys::broker::ADVERTISED_LISTENERS);
    }
}

/// Removes a container image's default for `advertised.listeners`. That default describes the image's default listener,
/// and does not apply once the listener is replaced.
pub(super) fn drop_default_advertised(settings: &mut Settings) {
    let key = keys::broker::ADVERTISED_LISTENERS;
    let is_default = |source| matches!(source, Source::Environment(name) if name.starts_with(DEFAULT_PREFIX));
    if !is_default(settings.source(key)) || is_default(settings.source(keys::broker::LISTENERS)) {
        return;
    }
    let listeners = endpoints(settings.get(keys::broker::LISTENERS));
    let exists = |given: &Endpoint| listeners.iter().any(|it| it.name == given.name && it.port == given.port);
    if !endpoints(settings.get(key).unwrap_or_default()).iter().all(exists) {
        settings.unset(key);
    }
}

/// Rejects a worker's `bootstrap.servers` that is not a list of addresses, and warns about the value from Kafka's
/// sample file.
pub(super) fn check_bootstrap_servers(settings: &mut Settings, errors: &mut Vec<String>) {
    let Some(servers) = settings.get(keys::worker::BOOTSTRAP_SERVERS).map(str::to_owned) else { return };
    let source = settings.source(keys::worker::BOOTSTRAP_SERVERS);
    let text = format!("worker.bootstrap.servers = `{servers}` (from {source})");
    if split_list(&servers).any(|server| host_and_port(server).is_none()) {
        errors.push(format!("{text} must be a list of HOST:PORT, or empty for the broker of this process"));
    } else if servers == SAMPLE_SERVERS && !is_own(settings, &servers) {
        let here = settings.get(keys::broker::LISTENERS).to_owned();
        settings.warn(format!(
            "{text} has no effect: the worker uses the broker of this process, {here}. Write 127.0.0.1:9092 for another broker on this machine"
        ));
    }
}

/// The worker's `bootstrap.servers` as `HOST:PORT`, if they name a cluster that this node does not belong to.
pub(crate) fn external_servers(settings: &Settings) -> Option<Vec<String>> {
    let given = settings.get(keys::worker::BOOTSTRAP_SERVERS).filter(|servers| *servers != SAMPLE_SERVERS)?;
    let servers: Vec<String> = split_list(given).map(|server| without_protocol(server).to_owned()).collect();
    (!servers.is_empty() && !servers.iter().any(|server| is_own(settings, server))).then_some(servers)
}

/// Whether `server` is an address of this node's own Kafka listeners.
fn is_own(settings: &Settings, server: &str) -> bool {
    let Some((host, port)) = host_and_port(server) else { return false };
    let listeners = endpoints(settings.get(keys::broker::LISTENERS));
    let advertised = endpoints(settings.get(keys::broker::ADVERTISED_LISTENERS).unwrap_or_default());
    let named = |endpoint: &Endpoint| endpoint.port == port && endpoint.host.eq_ignore_ascii_case(host);
    let here = is_loopback(host) && listeners.iter().any(|listener| listener.port == port);
    here || listeners.iter().chain(&advertised).any(named)
}

fn without_protocol(server: &str) -> &str {
    server.rsplit_once("://").map_or(server, |(_, address)| address)
}

fn host_and_port(server: &str) -> Option<(&str, u16)> {
    let (host, port) = without_protocol(server).rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

fn endpoints(list: &str) -> Vec<Endpoint> {
    // The broker reports values that cannot be parsed.
    parse_endpoints("listeners", list).unwrap_or_default()
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host == "::1" || host.starts_with("127.")
}
