//! [`MetadataQuorum`] over several nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use levada_env::time::{Duration, sleep, sleep_until, timeout};
use levada_env::{Env, Instant};
use openraft::error::{ClientWriteError, RaftError as Consensus};
use openraft::raft::AppendEntriesRequest;
use openraft::{ChangeMembers, Config, Raft, ServerState, SnapshotPolicy};
use tokio::sync::watch;

use super::entries::{Change, Member, NodeId, Outcome, Types};
use super::error::{RaftError, to_raft_error};
use super::history::History;
use super::log_store::LogStore;
use super::peers::{Connections, PeerRequest, Peers, RaftResponse};
use super::snapshot::StoredImage;
use super::state_machine::{Applied, Start, StateMachine};
use crate::image::MetadataImage;
use crate::record::MetadataRecord;
use crate::{BoxFuture, ImageListener, MetadataQuorum, QuorumError};

/// How long a change waits for a leader before it fails.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Time between two checks for a leader.
const PAUSE: Duration = Duration::from_millis(20);

/// Voters that know that their leader is dead start elections in turn, at this interval.
const TURN: Duration = Duration::from_millis(30);

/// Bytes of a snapshot that are sent at a time.
const SNAPSHOT_CHUNK: u64 = 256 << 10;

/// The settings of a member.
#[derive(Debug, Clone)]
pub struct RaftOptions {
    /// Its Raft id.
    pub id: NodeId,
    /// Directory of its log, vote and snapshot.
    pub dir: PathBuf,
    /// Time between two heartbeats of the leader.
    pub heartbeat: Duration,
    /// The base election timeout. A voter rejects vote requests for twice this time after a message from its leader. It
    /// starts an election after a further random delay of one to two times this value.
    pub election: Duration,
    /// Entries after which a snapshot is written.
    pub snapshot_after: u64,
    /// Set if this start must not resume the leaderships of an earlier one: see [`Start`].
    pub start: Option<Start>,
}

impl RaftOptions {
    /// The default timings, which elect a new leader well within a second.
    pub fn new(id: NodeId, dir: PathBuf) -> Self {
        let (heartbeat, election) = (Duration::from_millis(75), Duration::from_millis(150));
        Self { id, dir, heartbeat, election, snapshot_after: 5000, start: None }
    }
}

/// One member as the leader sees it, or as far as another member knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberState {
    /// Its Raft id.
    pub id: NodeId,
    /// The node.
    pub member: Member,
    /// Whether it votes.
    pub votes: bool,
    /// Index of the last entry it is known to have; `None` where this node does not lead.
    pub last_entry: Option<u64>,
}

/// Which node may commit a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Committer {
    /// The leader, wherever it is.
    Leader,
    /// This node, if it is the leader.
    Me,
}

/// A member of the metadata quorum.
pub struct RaftQuorum {
    raft: Raft<Types>,
    log: LogStore,
    /// A leader has sent entries that contradict committed ones: see [`super::history`].
    is_forked: AtomicBool,
    applied: Arc<Applied>,
    peers: Arc<dyn Peers>,
    /// How long a voter rejects vote requests after a message from its leader.
    vote_lease: Duration,
}

impl RaftQuorum {
    /// Opens the directory and starts Raft. `first` is the initial metadata of a node without a snapshot, which it had
    /// as a standalone node.
    pub async fn open(
        env: &Env,
        options: RaftOptions,
        first: MetadataImage,
        peers: Arc<dyn Peers>,
    ) -> Result<Arc<Self>, RaftError> {
        let log = LogStore::open(env, &options.dir).await?;
        log.forget_leadership(options.id);
        let machine = StateMachine::open(env, &options.dir, first, options.start).await?;
        let applied = machine.applied();
        let config = Config {
            cluster_name: "levada".to_owned(),
            heartbeat_interval: options.heartbeat.as_millis() as u64,
            election_timeout_min: options.election.as_millis() as u64,
            election_timeout_max: 2 * options.election.as_millis() as u64,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(options.snapshot_after),
            max_in_snapshot_log_to_keep: options.snapshot_after / 5,
            // Applies to each chunk. The response to the last one waits until the whole snapshot is parsed and on disk.
            install_snapshot_timeout: LEADER_TIMEOUT.as_millis() as u64,
            snapshot_max_chunk_size: SNAPSHOT_CHUNK,
            ..Config::default()
        };
        let config = Arc::new(config.validate().map_err(to_raft_error)?);
        let raft = Raft::new(options.id, config, Connections(peers.clone()), log.clone(), machine)
            .await
            .map_err(to_raft_error)?;
        Ok(Arc::new(Self { raft, log, is_forked: false.into(), applied, peers, vote_lease: 2 * options.election }))
    }

    /// Makes this node the first and only member, and its metadata that of the cluster.
    pub async fn found(&self, id: NodeId, member: Member) -> Result<(), RaftError> {
        self.raft.initialize(BTreeMap::from([(id, member)])).await.map_err(to_raft_error)?;
        let import = Change::Import(StoredImage::of(&self.applied.committed.load()));
        self.decide(import, Committer::Leader).await.map(drop).map_err(to_raft_error)
    }

    /// Adds an observer, and waits until it has caught up.
    #[cfg(test)]
    pub(crate) async fn add_observer(&self, id: NodeId, member: Member) -> Result<(), RaftError> {
        self.raft.add_learner(id, member, true).await.map(drop).map_err(to_raft_error)
    }

    /// Adds an observer without waiting for it, since it may not be running yet.
    pub async fn invite(&self, id: NodeId, member: Member) -> Result<(), RaftError> {
        self.raft.add_learner(id, member, false).await.map(drop).map_err(to_raft_error)
    }

    /// Removes observers.
    pub async fn remove_observers(&self, ids: BTreeSet<NodeId>) -> Result<(), RaftError> {
        self.raft.change_membership(ChangeMembers::RemoveNodes(ids), true).await.map(drop).map_err(to_raft_error)
    }

    /// Makes these members the voters. The others stay as observers.
    pub async fn set_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), RaftError> {
        self.raft
            .change_membership(ChangeMembers::ReplaceAllVoters(voters), true)
            .await
            .map(drop)
            .map_err(to_raft_error)
    }

    /// The member that leads, as far as this node knows.
    pub fn leader(&self) -> Option<(NodeId, Member)> {
        let metrics = self.raft.metrics().borrow().clone();
        let id = metrics.current_leader?;
        let member = metrics.membership_config.membership().get_node(&id)?.clone();
        Some((id, member))
    }

    /// Whether this node is the Raft leader, as far as it knows: see [`Self::confirm_leadership`].
    pub fn is_leader(&self) -> bool {
        self.raft.metrics().borrow().state == ServerState::Leader
    }

    /// Resolves when [`Self::is_leader`] is true.
    pub async fn until_leader(&self) {
        let mut metrics = self.raft.metrics();
        if metrics.wait_for(|metrics| metrics.state == ServerState::Leader).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Reports that the node `broker_id` seems to be dead. If it is the Raft leader, starts an election as soon as the
    /// other voters accept vote requests, unless the leader responds first. An early election is safe: neither Raft's
    /// correctness nor any lease depends on when it starts.
    pub async fn replace_leader(&self, broker_id: i32) {
        let Some((leader, _)) = self.leader().filter(|(_, member)| member.broker_id == broker_id) else { return };
        let Some(heard) = self.vote_renewed().await else { return };
        // Voters start in ascending order of id. Within a term a higher id outranks a lower one, so a later candidate
        // can still win if an earlier one lacks entries.
        let me = self.id();
        let turn = self.members().iter().filter(|other| other.votes && other.id != leader && other.id <= me).count();
        sleep_until(heard + self.vote_lease + TURN * turn as u32).await;
        if self.vote_renewed().await == Some(heard)
            && let Err(error) = self.raft.trigger().elect().await
        {
            tracing::debug!(%error, "cannot start an election");
        }
    }

    /// When this member last voted or received a message from its leader.
    async fn vote_renewed(&self) -> Option<Instant> {
        self.raft.with_raft_state(|state| state.vote_last_modified()).await.ok().flatten()
    }

    /// Confirms with the other voters that this node is still the leader. True means that there was no other leader at
    /// the time of the call.
    pub async fn confirm_leadership(&self) -> bool {
        self.raft.get_read_log_id().await.is_ok()
    }

    /// This node's Raft id.
    pub fn id(&self) -> NodeId {
        self.raft.metrics().borrow().id
    }

    /// The term, which rises with each election.
    pub fn term(&self) -> u64 {
        self.raft.metrics().borrow().current_term
    }

    /// Why Raft has stopped on this node, if it has failed. Only a restart fixes that.
    pub fn failure(&self) -> Option<String> {
        if self.is_forked.load(Ordering::Acquire) {
            return Some(
                "the controller has metadata that differs from what was committed here, as after a restore from a backup"
                    .to_owned(),
            );
        }
        let metrics = self.raft.metrics();
        let fatal = metrics.borrow().running_state.as_ref().err().map(ToString::to_string);
        // After a panic, Raft cannot report the error itself.
        fatal.or_else(|| metrics.has_changed().is_err().then(|| "it ended unexpectedly".to_owned()))
    }

    /// Index of the last entry that this node has applied.
    pub fn last_applied(&self) -> Option<u64> {
        self.raft.metrics().borrow().last_applied.map(|last| last.index)
    }

    /// This node's role under Kafka's name for it, and the index of the last entry in its log.
    pub fn local_state(&self) -> (&'static str, Option<u64>) {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let role = match metrics.state {
            ServerState::Leader => "leader",
            ServerState::Follower => "follower",
            ServerState::Candidate => "candidate",
            ServerState::Learner => "observer",
            ServerState::Shutdown => "unattached",
        };
        (role, metrics.last_log_index)
    }

    /// The entries that this node knows to be committed.
    pub fn committed_history(&self) -> History {
        self.log.committed_index().map(|last| self.log.history(last)).unwrap_or_default()
    }

    /// All members.
    pub fn members(&self) -> Vec<MemberState> {
        let metrics = self.raft.metrics().borrow().clone();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let last = |id: &NodeId| {
            let replication = metrics.replication.as_ref()?;
            if *id == metrics.id { metrics.last_log_index } else { replication.get(id)?.map(|last| last.index) }
        };
        let state = |(id, member): (&NodeId, &Member)| MemberState {
            id: *id,
            member: member.clone(),
            votes: voters.contains(id),
            last_entry: last(id),
        };
        membership.nodes().map(state).collect()
    }

    /// Whether a voter change is in joint consensus, where decisions need a majority of both the old and the new
    /// voters.
    pub fn is_joint(&self) -> bool {
        self.raft.metrics().borrow().membership_config.membership().get_joint_config().len() > 1
    }

    /// [`Self::members`], or `None` while a membership change is in progress.
    pub fn settled_members(&self) -> Option<Vec<MemberState>> {
        // Read the members before the metrics. A change that arrives in between then appears as in progress, or yields
        // the old members.
        let members = self.members();
        let metrics = self.raft.metrics().borrow().clone();
        let is_committed = *metrics.membership_config.log_id() <= metrics.last_applied;
        let is_uniform = metrics.membership_config.membership().get_joint_config().len() <= 1;
        (is_committed && is_uniform).then_some(members)
    }

    /// The committed metadata. [`MetadataQuorum::image`] is the part that this start of the node may act on.
    pub fn committed_image(&self) -> Arc<MetadataImage> {
        self.applied.committed.load_full()
    }

    /// Subscribes to the offset of the latest image.
    pub fn progress(&self) -> watch::Receiver<i64> {
        self.applied.offset.subscribe()
    }

    /// Responds to another member.
    pub async fn respond(&self, request: PeerRequest) -> RaftResponse {
        match request {
            PeerRequest::Append(request) if self.forks(&request).await => RaftResponse::Submit(None),
            PeerRequest::Append(request) => RaftResponse::Append(self.raft.append_entries(request).await),
            PeerRequest::Vote(request) => RaftResponse::Vote(self.raft.vote(request).await),
            PeerRequest::Snapshot(request) => RaftResponse::Snapshot(self.raft.install_snapshot(request).await),
            PeerRequest::Submit(change) => RaftResponse::Submit(self.write(change).await.ok()),
        }
    }

    /// Whether these entries conflict with committed ones. If so, this member rejects them and all later entries until
    /// it restarts. Conflicts from a deposed leader do not count, because Raft rejects those itself.
    async fn forks(&self, request: &AppendEntriesRequest<Types>) -> bool {
        let ids = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
        if self.log.contradicts(ids)
            && self.raft.with_raft_state(|state| *state.vote_ref()).await.is_ok_and(|vote| request.vote >= vote)
        {
            self.is_forked.store(true, Ordering::Release);
        }
        self.is_forked.load(Ordering::Acquire)
    }

    /// Stops Raft, and waits until its files are closed.
    pub async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "the metadata quorum did not shut down gracefully");
        }
    }

    async fn write(&self, change: Change) -> Result<Outcome, Consensus<NodeId, ClientWriteError<NodeId, Member>>> {
        self.raft.client_write(change).await.map(|written| written.data)
    }

    /// Commits a change only if this node is the leader. A new leader must not act on its predecessor's observations.
    pub fn submit_as_leader(
        self: &Arc<Self>,
        based_on: i64,
        records: &[MetadataRecord],
    ) -> BoxFuture<'static, Result<Arc<MetadataImage>, QuorumError>> {
        let change = tokio::spawn(self.clone().submit_change(based_on, Change::new(based_on, records), Committer::Me));
        Box::pin(async move { change.await.unwrap_or(Err(QuorumError::Closed)) })
    }

    /// Submits a change to the leader.
    async fn decide(&self, change: Change, committer: Committer) -> Result<Outcome, QuorumError> {
        loop {
            let target = match self.write(change.clone()).await {
                Ok(outcome) => return Ok(outcome),
                Err(Consensus::APIError(ClientWriteError::ForwardToLeader(_))) if committer == Committer::Me => {
                    return Err(QuorumError::Log("this node no longer leads the metadata quorum".to_owned()));
                }
                Err(Consensus::Fatal(error)) => return Err(QuorumError::Log(error.to_string())),
                Err(Consensus::APIError(ClientWriteError::ForwardToLeader(forward))) => forward.leader_node,
                Err(Consensus::APIError(error)) => return Err(QuorumError::Log(error.to_string())),
            };
            if let Some(leader) = target {
                let response = self.peers.call(&leader, PeerRequest::Submit(change.clone()), LEADER_TIMEOUT / 2).await;
                // Retry after a lost response. If the change was committed, the retry reports a conflict, and the
                // caller decides again on an image that has it.
                if let Ok(RaftResponse::Submit(Some(outcome))) = response {
                    return Ok(outcome);
                }
            }
            sleep(PAUSE).await;
        }
    }

    async fn submit_change(
        self: Arc<Self>,
        based_on: i64,
        change: Change,
        committer: Committer,
    ) -> Result<Arc<MetadataImage>, QuorumError> {
        let none =
            || QuorumError::Log("the metadata quorum has no leader: is the majority of its nodes running?".to_owned());
        let outcome = timeout(LEADER_TIMEOUT, self.decide(change, committer)).await.map_err(|_| none())??;
        // Wait until this node has applied the result, which may be slightly later than on the leader. After a
        // conflict, the caller needs the newer image for its retry.
        let wanted = if let Outcome::Applied(offset) = outcome { offset } else { based_on + 1 };
        let mut seen = self.applied.offset.subscribe();
        let seen = timeout(LEADER_TIMEOUT, seen.wait_for(|seen| *seen >= wanted)).await;
        seen.map_err(|_| none())?.map_err(|_| QuorumError::Closed)?;
        match outcome {
            Outcome::Applied(_) => Ok(self.applied.image.load_full()),
            Outcome::Conflict | Outcome::Nothing => Err(QuorumError::Conflict),
        }
    }
}

/// The quorum as the rest of the broker sees it.
impl MetadataQuorum for Arc<RaftQuorum> {
    fn image(&self) -> Arc<MetadataImage> {
        self.applied.image.load_full()
    }

    fn submit(
        &self,
        based_on: i64,
        records: Vec<MetadataRecord>,
    ) -> BoxFuture<'static, Result<Arc<MetadataImage>, QuorumError>> {
        // Spawned, so that a submitted change completes even if its caller is cancelled.
        let change =
            tokio::spawn(self.clone().submit_change(based_on, Change::new(based_on, &records), Committer::Leader));
        Box::pin(async move { change.await.unwrap_or(Err(QuorumError::Closed)) })
    }

    fn subscribe(&self, listener: Arc<dyn ImageListener>) {
        self.applied.listeners.lock().push(listener);
    }

    fn was_removed(&self, _topic: uuid::Uuid) -> bool {
        false
    }
}
