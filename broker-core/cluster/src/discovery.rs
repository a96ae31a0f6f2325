//! Nodes find each other again after their addresses have changed.
//!
//! A node is identified by its id. Its address is in the metadata, but a node that has moved cannot register the new
//! one, because Raft still calls it at the old one. So until it has registered, a starting node announces its address
//! outside of Raft, to every node that it knows and to `--join`. Each response has the responder's own address and the
//! other addresses that it knows.
//!
//! Only a node's own announcement redirects connections. Second-hand addresses may be stale, and are used only as
//! targets for announcements.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_env::time::{Duration, sleep};
use tokio::task::JoinSet;

use super::calls::{Announcement, NodeRequest, NodeResponse};
use super::failure_detector::FailureDetector;
use super::lifecycle::Lifecycle;
use super::local_node::LocalNode;
use super::seeds::Seeds;
use levada_broker_quorum::raft::RaftQuorum;

/// Time between two rounds of announcements.
const INTERVAL: Duration = Duration::from_millis(250);

/// How long a node may take to respond.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Announces this node's address, and applies the announcements of other nodes.
pub(super) struct Discovery {
    node: Arc<LocalNode>,
    detector: Arc<FailureDetector>,
}

impl Discovery {
    pub(super) fn new(node: Arc<LocalNode>, detector: Arc<FailureDetector>) -> Arc<Self> {
        Arc::new(Self { node, detector })
    }

    fn announcement(&self, raft: &RaftQuorum) -> Option<Announcement> {
        let address = self.node.advertised.first()?.address();
        Some(Announcement { broker_id: self.node.id(), raft_id: raft.id(), address })
    }

    /// Responds to the announcement of another node.
    pub(super) fn respond_to_announcement(&self, other: &Announcement) -> NodeResponse {
        let Some((node, raft)) = self.node.quorum.raft().and_then(|raft| Some((self.announcement(&raft)?, raft)))
        else {
            return NodeResponse::rejected("this node is not in a cluster");
        };
        self.redirect(&raft, other);
        NodeResponse::Announced { node, others: self.node.links.addresses().into_values().collect() }
    }

    /// Redirects connections to a node's announced address. Ignores announcements from a replaced member or from a
    /// clone of a running node, so that they cannot divert its traffic.
    fn redirect(&self, raft: &RaftQuorum, node: &Announcement) {
        let Announcement { broker_id, raft_id, address } = node;
        let is_replaced =
            raft.members().iter().any(|known| known.member.broker_id == *broker_id && known.id > *raft_id);
        let runs = *broker_id == self.node.id() || self.detector.responded_recently(*broker_id);
        if !is_replaced && !runs && self.node.links.address_of(*broker_id).as_ref() != Some(address) {
            tracing::info!(node = broker_id, address, "a node has announced its address");
            self.node.links.redirect(*broker_id, address.clone());
        }
    }

    /// Announces this node until it has registered.
    pub(super) async fn run(self: Arc<Self>, lifecycle: Arc<Lifecycle>) {
        let Some(raft) = self.node.quorum.raft() else { return };
        let Some(me) = self.announcement(&raft) else { return };
        let announce = async {
            let mut second_hand = BTreeSet::new();
            loop {
                second_hand = self.announce_once(&raft, &me, second_hand).await;
                sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            () = lifecycle.until_caught_up() => {}
            () = announce => {}
        }
    }

    /// Announces this node to all known addresses and to the second-hand ones. Returns the addresses in the responses.
    async fn announce_once(
        &self,
        raft: &RaftQuorum,
        me: &Announcement,
        second_hand: BTreeSet<String>,
    ) -> BTreeSet<String> {
        let mut known = self.node.links.addresses();
        for state in raft.members() {
            known.entry(state.member.broker_id).or_insert(state.member.address);
        }
        known.remove(&me.broker_id);
        let mut targets = second_hand;
        targets.extend(known.into_values().chain(Seeds::resolve(&self.node.config).await.addresses));
        targets.remove(&me.address);
        let mut calls = JoinSet::new();
        for address in targets {
            let (links, request) = (self.node.links.clone(), NodeRequest::Announce(me.clone()));
            calls.spawn(async move { links.ask(&address, request, TIMEOUT).await });
        }
        let mut heard = BTreeSet::new();
        while let Some(response) = calls.join_next().await {
            if let Ok(Ok(NodeResponse::Announced { node, others })) = response {
                self.redirect(raft, &node);
                heard.extend(others);
            }
        }
        heard
    }
}
