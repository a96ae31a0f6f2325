//! What nodes say to each other: JSON inside Kafka's Envelope.

use serde::{Deserialize, Serialize};

use super::bootstrap::Vacancy;
use super::discovery::Announcement;
use super::elections::{PositionsRequest, PositionsResponse};
use super::fork_check::CommittedHistory;
use super::generation::Generation;
use super::lease::Grant;
use super::status::ClusterStatus;
use levada_broker_config::listeners::Endpoint;
use levada_broker_quorum::raft::{NodeId, PeerAnswer, PeerRequest};

/// A request of one node to another.
#[derive(Debug, Serialize, Deserialize)]
pub struct NodeCall {
    /// The cluster that the asking node belongs to, with its [`Generation`]; `None` for one that belongs to none yet, and for tools.
    pub cluster_id: Option<String>,
    /// What it wants.
    pub request: NodeRequest,
}

/// What a node can ask.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeRequest {
    /// A message of the consensus.
    Consensus {
        /// The member that is meant: somebody else may be at its address by now.
        to: NodeId,
        /// The message.
        request: PeerRequest,
    },
    /// Which cluster this is, and who is in it.
    Nodes,
    /// How the cluster is.
    Status,
    /// Where the node's logs of these partitions end.
    LogEnds(Vec<(String, i32)>),
    /// How far the node's logs of these partitions reach, for an election.
    LogPositions(PositionsRequest),
    /// The calling node has started at this address.
    Announce(Announcement),
    /// Which entries of the metadata log the node has committed.
    CommittedHistory,
    /// Only carries the name of the caller's cluster, which stops a node of an earlier generation.
    Fence,
    /// Whether the node has data.
    Poll {
        /// Set by a candidate for founding the cluster, which asks for a vote: how many nodes it lists.
        claim: Option<usize>,
    },
    /// Let this node in.
    Join(Newcomer),
    /// The controller's question whether a node is there. As long as it waits for the answer, both know that the connection lives.
    Watch {
        /// The node that is meant: another one may be at its address by now. Earlier releases neither send nor check it.
        #[serde(default)]
        to: Option<i32>,
        /// After so many milliseconds it is answered.
        hold_millis: u64,
        /// How long the node may go on leading without the controller.
        lease: Option<Grant>,
    },
    /// Move all partitions away from a node, or no longer.
    Drain {
        /// The node.
        broker_id: i32,
        /// Whether they go.
        drain: bool,
    },
    /// Forget a node that has stopped and holds nothing.
    Remove {
        /// The node.
        broker_id: i32,
    },
}

/// The answer to a [`NodeRequest`].
#[derive(Serialize, Deserialize)]
pub enum NodeAnswer {
    /// To `Consensus`.
    Consensus(PeerAnswer),
    /// To `Nodes`.
    Nodes(Nodes),
    /// To `Status`.
    Status(Box<ClusterStatus>),
    /// To `LogEnds`, in the order of the question.
    LogEnds(Vec<i64>),
    /// To `LogPositions`.
    LogPositions(PositionsResponse),
    /// To `Announce`.
    Announced {
        /// The responding node.
        node: Announcement,
        /// Where it believes the other nodes to be.
        others: Vec<String>,
    },
    /// To `CommittedHistory`.
    CommittedHistory(CommittedHistory),
    /// To `Watch`: the node's stamp.
    Watched(u64),
    /// To `Poll`, from a node without data.
    Empty(Vacancy),
    /// To `Poll`, from a node with data.
    Occupied {
        /// Whether it is alone or has a quorum, so that a node can join.
        admits: bool,
    },
    /// To `Join`.
    Joined {
        /// Where the new node belongs.
        place: Place,
        /// The join secret, with which it is one of the cluster's nodes from now on.
        secret: Option<String>,
        /// The cluster's generation.
        #[serde(default)]
        generation: Generation,
    },
    /// To any request from an earlier generation of the responding node's cluster.
    Superseded,
    /// To the others.
    Done,
    /// It does not happen. The text is for the operator.
    Refused {
        /// Why, and what to do.
        reason: String,
        /// Whether the same request may succeed in a moment.
        passing: bool,
    },
}

impl NodeAnswer {
    /// It does not happen, now or later.
    pub(super) fn refused(reason: impl std::fmt::Display) -> Self {
        Self::Refused { reason: reason.to_string(), passing: false }
    }

    /// It does not happen now.
    pub(super) fn not_now(reason: impl std::fmt::Display) -> Self {
        Self::Refused { reason: reason.to_string(), passing: true }
    }
}

/// A cluster as it presents itself to a newcomer.
#[derive(Debug, Serialize, Deserialize)]
pub struct Nodes {
    /// Its id.
    pub cluster_id: String,
    /// Id and `host:port` of each node.
    pub nodes: Vec<(i32, String)>,
}

/// A listener as others reach it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listener {
    name: String,
    host: String,
    port: u16,
}

impl From<&Endpoint> for Listener {
    fn from(endpoint: &Endpoint) -> Self {
        Self { name: endpoint.name.to_string(), host: endpoint.host.clone(), port: endpoint.port }
    }
}

impl From<&Listener> for Endpoint {
    fn from(listener: &Listener) -> Self {
        Self { name: listener.name.as_str().into(), host: listener.host.clone(), port: listener.port }
    }
}

/// A node that wants to join.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Newcomer {
    /// The id it has to have, where its configuration names one.
    pub broker_id: Option<i32>,
    /// A UUID of this start.
    pub incarnation: String,
    /// Rack.
    pub rack: Option<String>,
    /// What it tells clients.
    pub listeners: Vec<Listener>,
}

/// A newcomer's place in the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_field_names, reason = "three ids of different things")]
pub struct Place {
    /// The cluster.
    pub cluster_id: String,
    /// The node's id.
    pub broker_id: i32,
    /// Its id in the consensus, of this disk only.
    pub raft_id: NodeId,
}
