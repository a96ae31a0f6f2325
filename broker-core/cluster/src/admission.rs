//! Letting nodes in, emptying them, and letting them go. The node that leads the consensus does it, whichever was asked.

use std::sync::Arc;

use levada_env::net::TcpStream;
use levada_env::time::{Duration, timeout};
use uuid::Uuid;

use super::calls::{Newcomer, NodeAnswer, NodeRequest, Place};
use super::node::{Cluster, Committed};
use levada_broker_config::listeners::Endpoint;
use levada_broker_quorum::cluster::{AdmissionError, Registration, admit, drain_broker, remove_broker};
use levada_broker_quorum::raft::{Member, RaftQuorum};
use levada_broker_quorum::{MetadataImage, MetadataRecord, QuorumError, change};

/// How long another node may take for the same request.
const PASS_ON: Duration = Duration::from_secs(15);

/// How long the controller may take to say how the cluster is. It may have just fallen silent, and the operator wants to know.
const LOOK: Duration = Duration::from_secs(1);

/// A node that can be reached takes a connection within this time.
const REACH: Duration = Duration::from_secs(3);

/// Begins the rejection of a node whose address does not accept connections.
pub(super) const CANNOT_REACH: &str = "the cluster can't reach the new node";

#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    #[error(transparent)]
    Admission(#[from] AdmissionError),
    #[error("{0}")]
    Other(String),
}

impl From<Refusal> for NodeAnswer {
    fn from(refusal: Refusal) -> Self {
        match &refusal {
            Refusal::Quorum(_) | Refusal::Admission(AdmissionError::Running(_)) => Self::not_now(refusal),
            Refusal::Admission(AdmissionError::LastReplica { .. }) | Refusal::Other(_) => Self::refused(refusal),
        }
    }
}

impl Cluster {
    /// Gives a newcomer its place. A node that was alone founds the cluster first.
    pub(super) async fn admit(self: &Arc<Self>, newcomer: Newcomer) -> NodeAnswer {
        let raft = match self.found().await {
            Ok(raft) => raft,
            Err(error) => return NodeAnswer::refused(error),
        };
        if !raft.is_leader() {
            return self.pass_on(&raft, NodeRequest::Join(newcomer), PASS_ON).await;
        }
        // On a task of its own: the newcomer's place must not be left half made when its connection breaks.
        let cluster = self.clone();
        let placed = tokio::spawn(async move {
            let _one_at_a_time = cluster.admitting.lock().await;
            cluster.place(&raft, &newcomer).await
        });
        match placed.await {
            Ok(Ok(place)) => {
                NodeAnswer::Joined { place, secret: self.secret.text(), generation: self.links.generation() }
            }
            Ok(Err(refusal)) => refusal.into(),
            Err(_) => NodeAnswer::not_now("joining was interrupted"),
        }
    }

    async fn place(&self, raft: &Arc<RaftQuorum>, newcomer: &Newcomer) -> Result<Place, Refusal> {
        let endpoints: Vec<Endpoint> = newcomer.listeners.iter().map(Endpoint::from).collect();
        let reached_at = endpoints
            .first()
            .map(Endpoint::address)
            .ok_or_else(|| Refusal::Other("no listener is given".to_owned()))?;
        if !matches!(timeout(REACH, TcpStream::connect(&reached_at)).await, Ok(Ok(_))) {
            let text = format!(
                "{CANNOT_REACH} at {reached_at}: set broker.advertised.listeners there to an address that can be reached"
            );
            return Err(Refusal::Other(text));
        }
        let incarnation = Uuid::parse_str(&newcomer.incarnation).map_err(|error| Refusal::Other(error.to_string()))?;
        let registration = |broker_id| Registration {
            broker_id,
            incarnation,
            rack: newcomer.rack.clone(),
            endpoints: endpoints.clone(),
        };
        let decide = |image: &MetadataImage| admit(image, newcomer.broker_id, registration).map_err(Refusal::from);
        let (broker_id, image) = change(&Committed(raft.clone()), decide).await?;
        let registered = image.brokers.get(&broker_id).filter(|broker| broker.incarnation == incarnation);
        let epoch = registered.map(|broker| broker.epoch);
        let raft_id = epoch.and_then(|epoch| u64::try_from(epoch).ok());
        let raft_id = raft_id.ok_or_else(|| Refusal::Other("another node took the place".to_owned()))?;
        let member = Member { id: raft_id, broker_id, address: reached_at };
        raft.invite(raft_id, member).await.map_err(|error| Refusal::Other(error.to_string()))?;
        tracing::info!(node = broker_id, "a node joins the cluster");
        Ok(Place { cluster_id: image.cluster_id.to_string(), broker_id, raft_id })
    }

    /// How the cluster is, by the node that leads it where there is one: it knows how far the others are.
    pub(super) async fn current_status(&self) -> NodeAnswer {
        if let Some(raft) = self.quorum.raft().filter(|raft| !raft.is_leader())
            && let answer @ NodeAnswer::Status(_) = self.pass_on(&raft, NodeRequest::Status, LOOK).await
        {
            return answer;
        }
        let mut status = self.status();
        self.add_lag(&mut status).await;
        NodeAnswer::Status(Box::new(status))
    }

    /// Has the leader of the consensus answer.
    async fn pass_on(&self, raft: &RaftQuorum, request: NodeRequest, limit: Duration) -> NodeAnswer {
        let Some((_, leader)) = raft.leader().filter(|(id, _)| *id != raft.id()) else {
            return NodeAnswer::not_now("the cluster has no controller at the moment");
        };
        let address = self.links.address_of(leader.broker_id).unwrap_or(leader.address);
        self.links.ask(&address, request, limit).await.unwrap_or_else(NodeAnswer::not_now)
    }

    /// Has all partitions leave a node, or no longer.
    pub(super) async fn drain(&self, broker_id: i32, drain: bool) -> NodeAnswer {
        let decide = |image: &MetadataImage| drain_broker(image, broker_id, drain).map_err(|error| error.to_string());
        self.decide(decide).await
    }

    /// Forgets a node that has stopped and holds nothing.
    pub(super) async fn remove(&self, broker_id: i32) -> NodeAnswer {
        let decide = |image: &MetadataImage| {
            let record = remove_broker(image, broker_id).map_err(|error| error.to_string())?;
            Ok(vec![record])
        };
        self.decide(decide).await
    }

    async fn decide(&self, decide: impl Fn(&MetadataImage) -> Result<Vec<MetadataRecord>, String>) -> NodeAnswer {
        let Some(raft) = self.quorum.raft() else {
            return NodeAnswer::refused("this node is alone: there is no cluster yet");
        };
        let decide = |image: &MetadataImage| decide(image).map(|records| (records, ())).map_err(Refusal::Other);
        match change(&Committed(raft), decide).await {
            Ok(_) => NodeAnswer::Done,
            Err(refusal) => refusal.into(),
        }
    }
}
