//! Nodes find each other again after their addresses have changed.
//!
//! A node's identity is its id. Its address is in the metadata, but a node that has moved cannot register the new one: the consensus
//! still calls it at the old one. So a starting node announces its address, outside of the consensus, to every node that it knows of and
//! to `--join`, until it has registered. Each response has the responder's own address and those of the others that it knows.
//!
//! Only what a node says about itself redirects connections. Second-hand addresses may be outdated, and are only announced to.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_env::time::{Duration, sleep};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::calls::{NodeAnswer, NodeRequest};
use super::node::Cluster;
use super::seeds::Seeds;
use levada_broker_quorum::raft::{NodeId, RaftQuorum};

/// Time between two rounds of announcements.
const INTERVAL: Duration = Duration::from_millis(250);

/// How long a node may take to respond.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A node and where it listens.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Announcement {
    broker_id: i32,
    /// Its id in the consensus, which differs for each disk that the node has had.
    raft_id: NodeId,
    address: String,
}

impl Cluster {
    fn announcement(&self, raft: &RaftQuorum) -> Option<Announcement> {
        let address = self.advertised.first()?.address();
        Some(Announcement { broker_id: self.config.node_id, raft_id: raft.id(), address })
    }

    /// Responds to the announcement of another node.
    pub(super) fn answer_announcement(&self, other: &Announcement) -> NodeAnswer {
        let Some((node, raft)) = self.quorum.raft().and_then(|raft| Some((self.announcement(&raft)?, raft))) else {
            return NodeAnswer::refused("this node is not in a cluster");
        };
        self.redirect(&raft, other);
        NodeAnswer::Announced { node, others: self.links.addresses().into_values().collect() }
    }

    /// Follows a node to its new address. A disk that was replaced, or a clone of a node that still runs, must not draw its traffic away.
    fn redirect(&self, raft: &RaftQuorum, node: &Announcement) {
        let Announcement { broker_id, raft_id, address } = node;
        let is_replaced =
            raft.members().iter().any(|known| known.member.broker_id == *broker_id && known.id > *raft_id);
        let runs = *broker_id == self.config.node_id || self.was_just_there(*broker_id);
        if !is_replaced && !runs && self.links.address_of(*broker_id).as_ref() != Some(address) {
            tracing::info!(node = broker_id, address, "a node has announced its address");
            self.links.redirect(*broker_id, address.clone());
        }
    }
}

/// Announces this node until it has registered, or `stop` says true.
pub(super) async fn run(cluster: Arc<Cluster>, mut stop: watch::Receiver<bool>) {
    let Some(raft) = cluster.quorum.raft() else { return };
    let Some(me) = cluster.announcement(&raft) else { return };
    let announce = async {
        let mut hearsay = BTreeSet::new();
        loop {
            hearsay = announce_once(&cluster, &raft, &me, hearsay).await;
            sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => {}
        () = cluster.caught_up() => {}
        () = announce => {}
    }
}

/// Announces this node to all known addresses and to `hearsay`. Returns the addresses that the responses name.
async fn announce_once(
    cluster: &Cluster,
    raft: &RaftQuorum,
    me: &Announcement,
    hearsay: BTreeSet<String>,
) -> BTreeSet<String> {
    let mut known = cluster.links.addresses();
    for state in raft.members() {
        known.entry(state.member.broker_id).or_insert(state.member.address);
    }
    known.remove(&me.broker_id);
    let mut targets = hearsay;
    targets.extend(known.into_values().chain(Seeds::resolve(&cluster.config).await.addresses));
    targets.remove(&me.address);
    let mut calls = JoinSet::new();
    for address in targets {
        let (links, request) = (cluster.links.clone(), NodeRequest::Announce(me.clone()));
        calls.spawn(async move { links.ask(&address, request, TIMEOUT).await });
    }
    let mut heard = BTreeSet::new();
    while let Some(response) = calls.join_next().await {
        if let Ok(Ok(NodeAnswer::Announced { node, others })) = response {
            cluster.redirect(raft, &node);
            heard.extend(others);
        }
    }
    heard
}
