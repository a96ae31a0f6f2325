//! Joins a new node to a running cluster.

use std::net::IpAddr;

use levada_env::net::TcpStream;
use levada_env::time::{Duration, sleep, timeout};
use levada_env::{Env, Instant};
use uuid::Uuid;

use super::calls::{JoinRequest, Listener, MemberIds, NodeRequest, NodeResponse, Nodes, RejectionKind};
use super::generation::Generation;
use super::identity::{Identity, IdentityError, needs_host};
use super::links::Links;
use super::secret::JoinSecret;
use super::seeds::{entries, local_ip};
use levada_broker_config::BrokerConfig;
use levada_broker_config::listeners::Endpoint;

/// How long a join is retried. The cluster may be starting at the same time.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Timeout of one connection attempt.
const CONNECT: Duration = Duration::from_secs(5);

/// How long a member without `--join` waits for its IP address, which an interface that is still coming up does not have.
const NETWORK_GRACE: Duration = Duration::from_secs(5);

/// Time between two checks for that address.
const NETWORK_POLL: Duration = Duration::from_millis(200);

/// Why a node cannot join. The message is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The identity cannot be stored.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The join secret cannot be stored.
    #[error("the join secret can't be written: {0}")]
    Secret(std::io::Error),
    /// Empty nodes could not authenticate to each other.
    #[error(
        "node.initial.nodes needs the same node.join.secret on every node, unless all listeners are on loopback. Generate one with \
         `openssl rand -hex 24`, and pass it as LEVADA_NODE_JOIN_SECRET"
    )]
    NoSecret,
    /// The cluster does not respond.
    #[error("no cluster responds at {address}: {cause}")]
    Unreachable {
        /// The address that was tried.
        address: String,
        /// Cause.
        cause: String,
    },
    /// This node advertises a loopback address, which other nodes cannot reach.
    #[error(
        "this node listens on {listener}, where the other nodes can't reach it: start it with --kafka-listen 0.0.0.0:9092, or set \
         broker.advertised.listeners"
    )]
    Loopback {
        /// The advertised listener.
        listener: String,
    },
    /// This node cannot reach a node of the cluster.
    #[error(
        "node {node} of the cluster gives {address} as its address, which can't be reached from here ({cause}): start that node with \
         --kafka-listen 0.0.0.0:9092, or set its broker.advertised.listeners to an address that other machines can reach"
    )]
    NodeUnreachable {
        /// The node.
        node: i32,
        /// The address in the metadata.
        address: String,
        /// Cause.
        cause: String,
    },
    /// The cluster rejects this node.
    #[error("the cluster at {address} rejects this node: {reason}")]
    Rejected {
        /// The address that responded.
        address: String,
        /// The cause and the remedy.
        reason: String,
        /// The category of the reason.
        kind: RejectionKind,
    },
}

/// Joins the cluster that has a node at `address`, and stores the assigned identity. Updates `advertised` with this
/// node's host.
pub async fn join(
    env: &Env,
    config: &BrokerConfig,
    links: &Links,
    secret: &JoinSecret,
    address: &str,
    advertised: &mut [Endpoint],
    incarnation: Uuid,
) -> Result<Identity, JoinError> {
    let local = connect(env, address).await?;
    let host = local.to_string();
    let place = MemberIds { cluster_id: String::new(), broker_id: 0, raft_id: 0 };
    Identity::new(place, Some(host.clone())).advertise(config, advertised);
    check_advertised(advertised, local)?;
    check_nodes(&ask(env, links, address, || NodeRequest::Nodes, nodes).await?, local).await?;
    let joining = JoinRequest {
        broker_id: config.given("node.id").and_then(|id| id.trim().parse().ok()),
        incarnation: incarnation.to_string(),
        rack: config.rack.clone(),
        listeners: advertised.iter().map(Listener::from).collect(),
    };
    let (place, received, generation) = ask(env, links, address, || NodeRequest::Join(joining.clone()), joined).await?;
    tracing::info!(cluster_id = place.cluster_id, node = place.broker_id, "this node has joined the cluster");
    let identity = Identity::new(place, Some(host)).in_generation(generation);
    Identity::clear(env, &config.log_dir).await?;
    env.disk.create_dir_all(&config.log_dir).map_err(JoinError::Secret)?;
    if let Some(text) = secret.text().or(received) {
        secret.keep(&text).map_err(JoinError::Secret)?;
        links.set_credentials(secret.login());
    }
    identity.write(env, &config.log_dir).await?;
    Ok(identity)
}

/// Makes a founder that listens on all interfaces advertise its IP address, as joining nodes do. They may be unable to
/// resolve its host name.
pub async fn advertise_founder(config: &BrokerConfig, advertised: &mut [Endpoint]) {
    if config.listeners.iter().any(|listener| needs_host(config, listener)) {
        let place = MemberIds { cluster_id: String::new(), broker_id: 0, raft_id: 0 };
        Identity::new(place, local_ip(config).await.map(|ip| ip.to_string())).advertise(config, advertised);
    }
}

/// Updates the advertised host of a member that listens on all interfaces, if this machine no longer has the stored IP
/// address. A container, for example, gets a new address at each start. The new host is the local address of a
/// connection to `--join`, or else the machine's host name.
pub async fn refresh_host(env: &Env, config: &BrokerConfig, mut identity: Identity) -> Result<Identity, JoinError> {
    let host = identity.host.as_deref().and_then(|host| host.parse().ok());
    let Some(host) = host.filter(|_| config.listeners.iter().any(|listener| needs_host(config, listener))) else {
        return Ok(identity);
    };
    let current = current_host(env, host, config, is_foreign).await;
    if current == Some(host) {
        return Ok(identity);
    }
    identity.host = current.map(|ip| ip.to_string());
    tracing::warn!(before = %host, now = identity.host.as_deref().unwrap_or("the host name"), "this machine's IP address has changed");
    if identity.host.is_some() {
        identity.write(env, &config.log_dir).await?;
    }
    Ok(identity)
}

/// Returns the `stored` address once the machine has it, or else the local address of a connection to a seed. Returns
/// `None` after a timeout, because a member must be able to start while its seeds are down.
async fn current_host(
    env: &Env,
    stored: IpAddr,
    config: &BrokerConfig,
    mut is_foreign: impl FnMut(IpAddr) -> bool,
) -> Option<IpAddr> {
    let end = env.clock.now() + if config.join.is_some() { JOIN_TIMEOUT } else { NETWORK_GRACE };
    while is_foreign(stored) {
        // If `node.join` also lists this node, the only reachable seed may be this node itself, over loopback.
        let is_useful = |ip: &IpAddr| !ip.is_loopback() || entries(config).count() == 1;
        if let Some(local) = local_ip(config).await.filter(is_useful) {
            return Some(local);
        }
        if env.clock.now() >= end {
            return None;
        }
        sleep(NETWORK_POLL).await;
    }
    Some(stored)
}

/// Whether no interface of this machine has the address.
fn is_foreign(ip: IpAddr) -> bool {
    levada_env::net::listen((ip, 0).into(), 1).is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable)
}

fn nodes(response: NodeResponse) -> Option<Nodes> {
    if let NodeResponse::Nodes(nodes) = response { Some(nodes) } else { None }
}

fn joined(response: NodeResponse) -> Option<(MemberIds, Option<String>, Generation)> {
    if let NodeResponse::Joined { place, secret, generation } = response {
        Some((place, secret, generation))
    } else {
        None
    }
}

/// Connects to `address` with retries, and returns the local IP address of the connection.
async fn connect(env: &Env, address: &str) -> Result<IpAddr, JoinError> {
    let end = env.clock.now() + JOIN_TIMEOUT;
    loop {
        let cause = match timeout(CONNECT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => match stream.local_addr() {
                Ok(local) => return Ok(local.ip()),
                Err(error) => error.to_string(),
            },
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no connection in time".to_owned(),
        };
        wait(env, end, address, cause).await?;
    }
}

/// Sends a request with retries. The cluster may be electing its controller, or may not yet have fenced the previous
/// start of this node.
async fn ask<T>(
    env: &Env,
    links: &Links,
    address: &str,
    request: impl Fn() -> NodeRequest,
    pick: impl Fn(NodeResponse) -> Option<T>,
) -> Result<T, JoinError> {
    let end = env.clock.now() + JOIN_TIMEOUT;
    loop {
        let rejected = |reason, kind| JoinError::Rejected { address: address.to_owned(), reason, kind };
        let cause = match links.ask(address, request(), REQUEST_TIMEOUT).await {
            Ok(NodeResponse::Rejected { reason, kind, retriable: false }) => return Err(rejected(reason, kind)),
            Ok(NodeResponse::Rejected { reason, retriable: true, .. }) => reason,
            Ok(response) => {
                return pick(response)
                    .ok_or_else(|| rejected("it sent an unexpected response".to_owned(), RejectionKind::Other));
            }
            Err(error) if links.has_credentials() => error.cause,
            // Only a listener without authentication accepts such a request, and only from its own machine.
            Err(error) => format!(
                "{}; a listener with authentication needs the cluster's join secret, node.join.secret: `levada cluster secret` prints it",
                error.cause
            ),
        };
        wait(env, end, address, cause).await?;
    }
}

async fn wait(env: &Env, end: Instant, address: &str, cause: String) -> Result<(), JoinError> {
    if env.clock.now() >= end {
        return Err(JoinError::Unreachable { address: address.to_owned(), cause });
    }
    tracing::info!(address, cause, "the cluster has not admitted this node yet; retrying");
    sleep(Duration::from_secs(1)).await;
    Ok(())
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Nodes use only the first listener. Another one may advertise loopback, as for a port that Docker publishes on the host.
fn check_advertised(advertised: &[Endpoint], local: IpAddr) -> Result<(), JoinError> {
    match advertised.first() {
        Some(first) if is_loopback(&first.host) && !local.is_loopback() => {
            Err(JoinError::Loopback { listener: first.to_string() })
        }
        _ => Ok(()),
    }
}

/// Why a loopback address in the metadata cannot be used.
const HERE: &str = "it means this machine here";

async fn check_nodes(cluster: &Nodes, local: IpAddr) -> Result<(), JoinError> {
    for (node, address) in &cluster.nodes {
        let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
        if is_loopback(host.trim_matches(['[', ']'])) && !local.is_loopback() {
            let cause = HERE.to_owned();
            return Err(JoinError::NodeUnreachable { node: *node, address: address.clone(), cause });
        }
        let cause = match timeout(CONNECT, TcpStream::connect(address)).await {
            // A host name may resolve differently here than on the node's own machine.
            Ok(Ok(stream)) if stream.peer_addr().is_ok_and(|peer| peer.ip().is_loopback()) && !local.is_loopback() => {
                HERE.to_owned()
            }
            // The node may also be down. It is enough that its machine is reachable.
            Ok(Ok(_)) => continue,
            Ok(Err(error)) if cluster.nodes.len() > 1 && error.kind() == std::io::ErrorKind::ConnectionRefused => {
                continue;
            }
            // A stopped container loses its DNS name or route. That must not prevent its replacement from joining.
            Ok(Err(error)) if cluster.nodes.len() > 1 => {
                tracing::warn!(node, address, %error, "a node of the cluster cannot be reached from here");
                continue;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) if cluster.nodes.len() > 1 => continue,
            Err(_) => "no connection in time".to_owned(),
        };
        return Err(JoinError::NodeUnreachable { node: *node, address: address.clone(), cause });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use levada_broker_config::listeners::parse_endpoints;

    #[test]
    fn only_the_listener_between_nodes_must_not_advertise_loopback() {
        let check = |list| check_advertised(&parse_endpoints("listeners", list).unwrap(), [172, 18, 0, 2].into());
        assert!(check("INTERNAL://levada-2:19092,PLAINTEXT://127.0.0.1:9093").is_ok());
        assert!(check("PLAINTEXT://127.0.0.1:9093,INTERNAL://levada-2:19092").is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_keeps_its_address_if_the_network_comes_up_late() {
        let (env, stored) = (levada_env::sim::SimEnv::new(1).env(), IpAddr::from([127, 0, 0, 2]));
        let config = BrokerConfig::from_map("/data".as_ref(), &BTreeMap::new()).unwrap();
        let mut checks = 0..10;
        assert_eq!(current_host(&env, stored, &config, |_| checks.next().is_some()).await, Some(stored));
        assert_eq!(current_host(&env, stored, &config, |_| true).await, None);
    }

    #[tokio::test]
    async fn a_member_stops_advertising_an_address_that_its_machine_has_lost() {
        let (dir, env) = (tempfile::tempdir().unwrap(), Env::real());
        let peer = levada_env::net::listen(([127, 0, 0, 1], 0).into(), 8).unwrap();
        let values = BTreeMap::from([("listeners".to_owned(), "PLAINTEXT://0.0.0.0:9092".to_owned())]);
        let mut config = BrokerConfig::from_map(dir.path(), &values).unwrap();
        config.join = Some(peer.local_addr().unwrap().to_string());
        // The second address is reserved for documentation.
        for (stored, wanted) in [("127.0.0.2", "127.0.0.2"), ("203.0.113.77", "127.0.0.1")] {
            let place = MemberIds { cluster_id: "c".to_owned(), broker_id: 2, raft_id: 7 };
            let identity = refresh_host(&env, &config, Identity::new(place, Some(stored.to_owned()))).await.unwrap();
            assert_eq!(identity.host.as_deref(), Some(wanted));
        }
    }
}
