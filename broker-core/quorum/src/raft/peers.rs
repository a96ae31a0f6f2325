//! How nodes of the metadata quorum reach each other.

use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

use super::entries::{Change, Member, NodeId, Outcome, Types};
use crate::BoxFuture;
use levada_env::time::Duration;

/// A Raft request from one node to another.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PeerRequest {
    /// Entries of the leader, or its heartbeat.
    Append(AppendEntriesRequest<Types>),
    /// A candidate asks for a vote.
    Vote(VoteRequest<NodeId>),
    /// A part of a snapshot.
    Snapshot(InstallSnapshotRequest<Types>),
    /// A change for the leader to decide.
    Submit(Change),
}

/// The response to the [`PeerRequest`] of the same name.
#[derive(Debug, Serialize, Deserialize)]
pub enum RaftResponse {
    /// Response to `Append`.
    Append(Result<AppendEntriesResponse<NodeId>, RaftError<NodeId>>),
    /// Response to `Vote`.
    Vote(Result<VoteResponse<NodeId>, RaftError<NodeId>>),
    /// Response to `Snapshot`.
    Snapshot(Result<InstallSnapshotResponse<NodeId>, RaftError<NodeId, InstallSnapshotError>>),
    /// Response to `Submit`. `None` if the node is not the leader.
    Submit(Option<Outcome>),
}

/// No response arrived. The request may or may not have been received.
#[derive(Debug, Clone, thiserror::Error)]
#[error("node {address} does not respond: {cause}")]
pub struct PeerError {
    /// The node.
    pub address: String,
    /// Cause.
    pub cause: String,
}

/// The network between the members.
pub trait Peers: Send + Sync + 'static {
    /// Sends a request to a member. Messages may be lost, delayed or duplicated. Each call has its own timeout.
    fn call(
        &self,
        to: &Member,
        request: PeerRequest,
        limit: Duration,
    ) -> BoxFuture<'static, Result<RaftResponse, PeerError>>;
}

/// Creates a [`Connection`] to each member for Raft.
pub(super) struct Connections(pub Arc<dyn Peers>);

/// Raft's connection to one member.
pub(super) struct Connection {
    peers: Arc<dyn Peers>,
    id: NodeId,
    member: Member,
}

impl RaftNetworkFactory<Types> for Connections {
    type Network = Connection;

    async fn new_client(&mut self, id: NodeId, member: &Member) -> Connection {
        Connection { peers: self.0.clone(), id, member: member.clone() }
    }
}

impl Connection {
    async fn ask<T, E: std::error::Error>(
        &self,
        request: PeerRequest,
        option: &RPCOption,
        pick: impl FnOnce(RaftResponse) -> Option<Result<T, E>>,
    ) -> Result<T, RPCError<NodeId, Member, E>> {
        let response = self.peers.call(&self.member, request, option.hard_ttl()).await;
        let response = response.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?;
        match pick(response) {
            Some(Ok(response)) => Ok(response),
            Some(Err(error)) => Err(RPCError::RemoteError(RemoteError::new(self.id, error))),
            None => {
                let error =
                    PeerError { address: self.member.address.clone(), cause: "unexpected response type".to_owned() };
                Err(RPCError::Network(NetworkError::new(&error)))
            }
        }
    }
}

impl RaftNetwork<Types> for Connection {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<NodeId>, RPCError<NodeId, Member, RaftError<NodeId>>> {
        let pick = |response| if let RaftResponse::Append(response) = response { Some(response) } else { None };
        self.ask(PeerRequest::Append(request), &option, pick).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        option: RPCOption,
    ) -> Result<InstallSnapshotResponse<NodeId>, RPCError<NodeId, Member, RaftError<NodeId, InstallSnapshotError>>>
    {
        let pick = |response| if let RaftResponse::Snapshot(response) = response { Some(response) } else { None };
        self.ask(PeerRequest::Snapshot(request), &option, pick).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<NodeId>,
        option: RPCOption,
    ) -> Result<VoteResponse<NodeId>, RPCError<NodeId, Member, RaftError<NodeId>>> {
        let pick = |response| if let RaftResponse::Vote(response) = response { Some(response) } else { None };
        self.ask(PeerRequest::Vote(request), &option, pick).await
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(Duration::from_millis(50)))
    }
}
