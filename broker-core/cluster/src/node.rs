//! This node's part in its cluster, and its answers to other nodes.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use levada_client::{SaslCredentials, Transport};
use levada_env::time::{Duration, sleep};
use levada_env::{Env, Instant};
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

use super::calls::{NodeAnswer, NodeCall, NodeRequest, Nodes};
use super::disk_health::DiskHealth;
use super::failure_detector::{Doubts, LastAnswers};
use super::generation::{FormerNodes, supersedes};
use super::isr_changes::IsrChanges;
use super::lease::Lease;
use super::links::Links;
use super::liveness::Liveness;
use super::metrics::ChangeCounters;
use super::rules::ConfiguredRules;
use super::secret::JoinSecret;
use super::startup_guard::StartupGuard;
use super::voters::{awaits_vote, voters_of};
use super::{controller, discovery, disk_health, elections, failure_detector, generation, registration};
use levada_broker_config::BrokerConfig;
use levada_broker_config::listeners::Endpoint;
use levada_broker_log::LogManager;
use levada_broker_quorum::cluster::{InSyncReplica, IsrChange, reclaim, resign};
use levada_broker_quorum::raft::{PeerRequest, RaftQuorum};
use levada_broker_quorum::{
    BoxFuture, MetadataImage, MetadataQuorum, MetadataRecord, QuorumError, QuorumHandle, change,
};
use levada_broker_replica::state::{IsrAnswer, WantedIsr};
use levada_broker_replica::{ClusterLink, LinkError};

/// Longest wait of [`NodeRequest::Watch`].
const LONGEST_WATCH: Duration = Duration::from_secs(1);

/// Time between two checks whether this node has become a voter.
const VOTE_POLL: Duration = Duration::from_millis(20);

/// Part of every release's response to a request that it does not know.
pub(super) const OTHER_RELEASE: &str = "runs another release";

/// What a node's part in a cluster is made of.
pub struct ClusterOptions {
    /// Clock, disk and randomness.
    pub env: Env,
    /// What the broker was started with.
    pub config: Arc<BrokerConfig>,
    /// The metadata.
    pub quorum: QuorumHandle,
    /// The way to other nodes.
    pub links: Links,
    /// What nodes show each other.
    pub secret: Arc<JoinSecret>,
    /// What clients and other nodes are told of this one.
    pub advertised: Vec<Endpoint>,
    /// Of this start.
    pub incarnation: Uuid,
    /// This node's logs.
    pub logs: Arc<LogManager>,
    /// The nodes to fence, if this one was recovered.
    pub former_nodes: Option<FormerNodes>,
}

/// See the module.
pub struct Cluster {
    pub(super) env: Env,
    pub(super) config: Arc<BrokerConfig>,
    pub(super) quorum: QuorumHandle,
    pub(super) links: Links,
    pub(super) secret: Arc<JoinSecret>,
    pub(super) rules: ConfiguredRules,
    pub(super) advertised: Vec<Endpoint>,
    pub(super) incarnation: Uuid,
    pub(super) liveness: Liveness,
    pub(super) doubts: Doubts,
    pub(super) last_answers: LastAnswers,
    pub(super) lease: Lease,
    /// True once the metadata are the consensus'.
    pub(super) founded: watch::Sender<bool>,
    /// True from the first time that this start may lead partitions. Before, the metadata may be empty or old.
    pub(super) has_caught_up: watch::Sender<bool>,
    /// Nodes come in one after the other.
    pub(super) admitting: tokio::sync::Mutex<()>,
    /// This node stops, and must not come back by itself.
    pub(super) leaving: AtomicBool,
    pub(super) logs: Arc<LogManager>,
    /// See [`Self::disk_health`].
    pub(super) probed_disk_health: Mutex<DiskHealth>,
    pub(super) counters: Arc<ChangeCounters>,
    startup_guard: StartupGuard,
    /// Why this node must not go on.
    pub(super) misplaced: watch::Sender<Option<String>>,
    isr_changes: IsrChanges,
    former_nodes: Option<FormerNodes>,
}

impl Cluster {
    /// The part of a node that is alone or has a place in a cluster.
    pub fn new(options: ClusterOptions) -> Arc<Self> {
        let ClusterOptions { env, config, quorum, links, secret, advertised, incarnation, logs, former_nodes } =
            options;
        links.learn(&quorum.image());
        quorum.subscribe(Arc::new(links.clone()));
        let rules = ConfiguredRules(config.clone());
        let is_member = quorum.raft().is_some();
        let has_caught_up = watch::Sender::new(!is_member);
        let counters = ChangeCounters::new(config.node_id, has_caught_up.subscribe());
        quorum.subscribe(counters.clone());
        Arc::new(Self {
            counters,
            former_nodes,
            isr_changes: IsrChanges::start(quorum.clone(), rules.clone()),
            lease: Lease::new(&env),
            startup_guard: StartupGuard::new(
                &env,
                &config.log_dir,
                logs.is_new_cluster() && !is_member && config.initial_nodes.is_none(),
                is_local(&config),
            ),
            env,
            config,
            quorum,
            links,
            secret,
            rules,
            advertised,
            incarnation,
            liveness: Liveness::default(),
            doubts: Doubts::default(),
            last_answers: LastAnswers::default(),
            founded: watch::Sender::new(is_member),
            has_caught_up,
            admitting: tokio::sync::Mutex::default(),
            leaving: AtomicBool::new(false),
            logs,
            probed_disk_health: Mutex::new(DiskHealth::Healthy),
            misplaced: watch::Sender::new(None),
        })
    }

    /// Registers this node and, while it leads the consensus, controls the cluster; until `stop` says true. Other nodes must be able to
    /// reach this one by now.
    pub fn run(self: &Arc<Self>, stop: &watch::Receiver<bool>) {
        tokio::spawn(registration::run(self.clone(), stop.clone()));
        tokio::spawn(controller::run(self.clone(), stop.clone()));
        tokio::spawn(controller::keep_lease(self.clone(), stop.clone()));
        tokio::spawn(discovery::run(self.clone(), stop.clone()));
        tokio::spawn(disk_health::run(self.clone(), stop.clone()));
        tokio::spawn(elections::run(self.clone(), stop.clone()));
        tokio::spawn(failure_detector::run(self.clone(), stop.clone()));
        tokio::spawn(generation::run(self.clone(), self.former_nodes.clone(), stop.clone()));
    }

    /// If another node has just stopped answering, waits until other nodes lead in its place or it answers again: at most a second.
    pub async fn wait_for_takeover(&self) {
        self.doubts.settled().await;
    }

    /// Whether another node answered this one a moment ago. Clients may still take it for a leader.
    pub fn was_just_there(&self, broker: i32) -> bool {
        self.last_answers.is_recent(broker, self.env.clock.now())
    }

    /// Whether this start of the node has the cluster's metadata, so that it can answer clients.
    pub fn has_caught_up(&self) -> bool {
        *self.has_caught_up.borrow()
    }

    /// Waits until [`Self::has_caught_up`].
    pub async fn caught_up(&self) {
        // It fails only when the sender is gone, which `self` holds.
        let _ = self.has_caught_up.subscribe().wait_for(|has| *has).await;
    }

    /// Waits until this node is a voter, if it is to become one. Until then the cluster does not survive the loss of another node.
    async fn has_its_vote(&self) {
        let Some(raft) = self.quorum.raft() else { return };
        let is_settled = || {
            let (members, (leader, _)) = (raft.settled_members()?, raft.leader()?);
            let image = raft.committed_image();
            // A healthy node that was fenced by mistake is active again in a moment, and gets its vote then.
            let returns = !image.is_active(self.config.node_id) && self.disk_health() == DiskHealth::Healthy;
            Some(!returns && !awaits_vote(&members, &image, leader, raft.id()))
        };
        while is_settled() != Some(true) {
            sleep(VOTE_POLL).await;
        }
    }

    /// Waits until this node takes part with all rights: at once when it is alone.
    pub async fn ready(&self) {
        let takes_part = || async {
            self.caught_up().await;
            self.has_its_vote().await;
        };
        while levada_env::time::timeout(Duration::from_secs(5), takes_part()).await.is_err() {
            let voters =
                self.quorum.raft().map_or(0, |raft| raft.members().iter().filter(|member| member.votes).count());
            tracing::warn!(voters, "{}", self.wait_reason());
        }
    }

    /// Waits until a new cluster has `size` active nodes and their voters, so that its first topics get all their replicas.
    pub async fn reach_size(&self, size: usize) {
        let is_complete = || {
            let raft = self.quorum.raft()?;
            let (image, members) = (raft.committed_image(), raft.settled_members()?);
            let active = image.brokers.keys().filter(|id| image.is_active(**id)).count();
            Some(active >= size && members.iter().filter(|member| member.votes).count() >= voters_of(size))
        };
        while is_complete() != Some(true) {
            sleep(VOTE_POLL).await;
        }
    }

    /// Why [`Self::ready`] may be waiting, and what to do.
    pub fn wait_reason(&self) -> String {
        let advice = if self.secret.is_changed() {
            "node.join.secret has changed, so they must accept the new value"
        } else {
            "If they are permanently lost, see `levada cluster recover --help`"
        };
        format!("this node waits for its cluster: more than half of the voters must run and be reachable. {advice}")
    }

    /// See [`JoinSecret::store_change`].
    pub fn store_changed_secret(&self) -> std::io::Result<()> {
        self.secret.store_change()
    }

    /// How this node logs in to the others.
    pub fn node_login(&self) -> Option<SaslCredentials> {
        self.secret.login()
    }

    /// Whether callers on this machine need no login: as long as nobody else can reach the listeners.
    pub fn trusts_this_machine(&self) -> bool {
        is_local(&self.config)
    }

    /// Whether clients may write here. A node that found no data first gives its former cluster a moment to claim it.
    pub async fn takes_writes(&self) -> bool {
        self.startup_guard.passed().await && !self.links.is_superseded()
    }

    /// Answers another node, or a tool on this machine (`is_node` is false).
    pub async fn answer(self: &Arc<Self>, request: &Bytes, is_node: bool) -> Bytes {
        let mut answer = match serde_json::from_slice::<NodeCall>(request) {
            Ok(NodeCall {
                request: NodeRequest::Consensus { .. } | NodeRequest::Watch { .. } | NodeRequest::Announce(_),
                ..
            }) if !is_node => NodeAnswer::refused("only nodes with the cluster's join secret may ask for that"),
            Ok(call) => self.act(call, is_node).await,
            Err(error) => NodeAnswer::refused(format!("node {} {OTHER_RELEASE}: {error}", self.config.node_id)),
        };
        if let NodeAnswer::Joined { secret, .. } = &mut answer
            && self.secret.has_secondary()
        {
            // During a rotation, whoever holds one secret must not learn the other.
            *secret = self.secret.text().filter(|_| !is_node);
        }
        serde_json::to_vec(&answer).unwrap_or_default().into()
    }

    async fn act(self: &Arc<Self>, call: NodeCall, is_node: bool) -> NodeAnswer {
        let image = self.quorum.image();
        let ours = self.links.cluster_name().unwrap_or_default();
        if let Some(theirs) = call.cluster_id.filter(|theirs| *theirs != ours) {
            return if supersedes(&ours, &theirs) {
                NodeAnswer::Superseded
            } else if supersedes(&theirs, &ours) {
                if is_node {
                    self.links.set_superseded();
                }
                NodeAnswer::refused("this node belongs to an earlier generation of the cluster")
            } else if matches!(call.request, NodeRequest::Fence) {
                // The caller does not claim this address: one of its nodes had it once.
                NodeAnswer::Done
            } else {
                self.meet_foreigner(&theirs, &image)
            };
        }
        match call.request {
            NodeRequest::Fence => NodeAnswer::Done,
            NodeRequest::Consensus { to, request } => match self.quorum.raft() {
                Some(raft) if raft.id() != to => {
                    NodeAnswer::refused("that member is gone: this node has lost its disk since")
                }
                Some(raft) => NodeAnswer::Consensus(answer_peer(&raft, request).await),
                None => NodeAnswer::refused("this node is not in a cluster"),
            },
            NodeRequest::Nodes => NodeAnswer::Nodes(nodes(&image)),
            NodeRequest::Status => self.current_status().await,
            NodeRequest::LogEnds(partitions) => NodeAnswer::LogEnds(self.log_ends(&partitions)),
            NodeRequest::LogPositions(request) => self.report_positions(&request).await,
            NodeRequest::Announce(node) => self.answer_announcement(&node),
            NodeRequest::CommittedHistory => self.committed_history(),
            NodeRequest::Poll { .. } => NodeAnswer::Occupied { admits: self.holds_lease() },
            NodeRequest::Join(newcomer) => self.admit(newcomer).await,
            NodeRequest::Watch { .. } if self.quorum.raft().is_some_and(|raft| raft.failure().is_some()) => {
                NodeAnswer::refused("this node has left the metadata quorum, and is about to exit")
            }
            // The controller fences it then. The node cannot do so itself if its metadata log is on that disk.
            NodeRequest::Watch { .. } if self.steps_aside_for_hung_disk() => {
                NodeAnswer::not_now("the disk of this node hangs")
            }
            NodeRequest::Watch { to: Some(to), .. } if to != self.config.node_id => self.reject_misdirected(to),
            NodeRequest::Watch { hold_millis, lease, .. } => {
                if let Some(grant) = lease {
                    let applied = self.quorum.raft().map_or(0, |raft| *raft.progress().borrow());
                    self.lease.take(grant, applied, self.env.clock.now());
                }
                sleep(Duration::from_millis(hold_millis).min(LONGEST_WATCH)).await;
                NodeAnswer::Watched(self.lease.stamp(self.env.clock.now()))
            }
            NodeRequest::Drain { broker_id, drain } => self.drain(broker_id, drain).await,
            NodeRequest::Remove { broker_id } => self.remove(broker_id).await,
        }
    }

    /// The response to a request that was meant for the node which had this address before.
    pub(super) fn reject_misdirected(&self, meant: i32) -> NodeAnswer {
        NodeAnswer::refused(format!("this is node {}, not node {meant}", self.config.node_id))
    }

    /// Nodes of another cluster know this address as one of theirs. Where this start found no data, that is because it lost them.
    fn meet_foreigner(&self, theirs: &str, image: &MetadataImage) -> NodeAnswer {
        let ours = &image.cluster_id;
        tracing::error!(ours = &**ours, theirs, "another cluster has a node registered at this address");
        if self.startup_guard.applies() && self.quorum.raft().is_none() {
            self.startup_guard.claim();
            let text = format!(
                "the cluster {theirs} knows this node, and the node found no data and created the cluster {ours}. To bring the node back: empty the \
                 data directory, and start with --join HOST:PORT of another node. If it is to be alone: `levada cluster remove ID` on another node \
                 removes it from that cluster"
            );
            self.misplaced.send_replace(Some(text));
        }
        NodeAnswer::refused(format!("node {} belongs to cluster {ours}", self.config.node_id))
    }

    /// Looks at a call of somebody who is refused: it may be the cluster that misses this node.
    pub fn hear_stranger(&self, request: &Bytes) {
        let image = self.quorum.image();
        let theirs = serde_json::from_slice::<NodeCall>(request).ok().and_then(|call| call.cluster_id);
        if let Some(theirs) = theirs.filter(|theirs| **theirs != *image.cluster_id && self.startup_guard.applies()) {
            self.meet_foreigner(&theirs, &image);
        }
    }

    /// Resolves, with a text for the operator, when this node must not go on: it would split a cluster.
    pub async fn misplaced(&self) -> String {
        let mut misplaced = self.misplaced.subscribe();
        let text = misplaced.wait_for(Option::is_some).await.ok().and_then(|text| text.clone());
        match text {
            Some(text) => text,
            None => std::future::pending().await,
        }
    }

    /// The consensus, if there is one in which handing over makes sense.
    fn successors(&self) -> Option<Arc<RaftQuorum>> {
        self.quorum.raft().filter(|_| !self.links.is_superseded())
    }

    /// Lets other nodes lead this node's partitions of `topic`. It stays in their ISRs.
    pub async fn transfer_leadership(&self, topic: &str) {
        if let Some(raft) = self.successors().filter(|_| self.holds_lease()) {
            registration::transfer(self, &raft, topic).await;
        }
    }

    /// Hands over what this node leads, as far as others can take it, and leaves the in-sync sets. It keeps serving the rest.
    pub async fn hand_over(&self) {
        if let Some(raft) = self.successors() {
            self.leaving.store(true, Ordering::Release);
            registration::hand_over(self, &raft).await;
        }
    }

    /// [`Self::hand_over`], after which the node is fenced. To be called before requests are refused.
    pub async fn leave(&self) {
        if let Some(raft) = self.successors() {
            self.leaving.store(true, Ordering::Release);
            registration::leave(self, &raft).await;
        }
    }

    /// Submits what `decide` says for this node, if its present start is registered. The caller tries again after a failure.
    fn change_own_replica(
        &self,
        decide: impl Fn(&MetadataImage, i32) -> Option<MetadataRecord> + Send + Sync + 'static,
    ) -> BoxFuture<'static, ()> {
        let (quorum, me, incarnation) = (self.quorum.clone(), self.config.node_id, self.incarnation);
        Box::pin(async move {
            let decide = |image: &MetadataImage| {
                let is_registered = image.brokers.get(&me).is_some_and(|broker| broker.incarnation == incarnation);
                Ok::<_, QuorumError>((decide(image, me).filter(|_| is_registered).into_iter().collect(), ()))
            };
            if let Err(error) = change(&quorum, decide).await {
                tracing::debug!(%error, "cannot change the partition yet");
            }
        })
    }

    /// Ends this node's part in the consensus.
    pub async fn close(&self) {
        if let Some(raft) = self.quorum.raft() {
            raft.shutdown().await;
        }
    }
}

/// Whether all listeners are on loopback.
pub(super) fn is_local(config: &BrokerConfig) -> bool {
    let is_loopback = |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    config.listeners.iter().all(|listener| is_loopback(&listener.host))
}

async fn answer_peer(raft: &Arc<RaftQuorum>, request: PeerRequest) -> levada_broker_quorum::raft::PeerAnswer {
    // On a task of its own: what the consensus has begun it finishes, whether or not the caller still waits.
    let raft = raft.clone();
    let answered = tokio::spawn(async move { raft.answer(request).await }).await;
    answered.unwrap_or(levada_broker_quorum::raft::PeerAnswer::Submit(None))
}

fn nodes(image: &MetadataImage) -> Nodes {
    let node = |broker: &levada_broker_quorum::BrokerImage| Some((broker.id, broker.endpoints.first()?.address()));
    Nodes { cluster_id: image.cluster_id.to_string(), nodes: image.brokers.values().filter_map(node).collect() }
}

/// For this node's partitions.
impl ClusterLink for Cluster {
    fn connect(&self, broker: i32) -> BoxFuture<'static, Result<Arc<dyn Transport>, LinkError>> {
        let connected = self.links.connect(broker);
        Box::pin(async move { connected })
    }

    fn alter_isr(&self, topic: Uuid, partition: i32, wanted: WantedIsr) -> BoxFuture<'static, IsrAnswer> {
        let member = |(broker_id, broker_epoch)| InSyncReplica { broker_id, broker_epoch };
        let change = IsrChange {
            topic_id: topic,
            index: partition,
            leader: self.config.node_id,
            leader_epoch: wanted.leader_epoch,
            partition_epoch: wanted.partition_epoch,
            isr: wanted.isr.into_iter().map(member).collect(),
            recovered: true,
        };
        Box::pin(self.isr_changes.alter(change))
    }

    fn reclaim(&self, partition: (Uuid, i32), leader_epoch: i32, last_epoch: i32) -> BoxFuture<'static, ()> {
        self.change_own_replica(move |image, me| reclaim(image, partition, me, leader_epoch, last_epoch))
    }

    fn resign(&self, partition: (Uuid, i32)) -> BoxFuture<'static, ()> {
        let rules = self.rules.clone();
        self.change_own_replica(move |image, me| resign(image, &rules, partition, me))
    }

    fn is_registered(&self) -> bool {
        self.quorum
            .image()
            .brokers
            .get(&self.config.node_id)
            .is_some_and(|broker| broker.incarnation == self.incarnation)
    }

    fn holds_lease(&self) -> bool {
        self.lease.is_held(self.env.clock.now()) || self.quorum.raft().is_none()
    }

    fn lease(&self) -> BoxFuture<'static, ()> {
        let (mut lease, clock, quorum) = (self.lease.watch(), self.env.clock.clone(), self.quorum.clone());
        Box::pin(async move {
            let is_held = |until: &Option<Instant>| until.is_some_and(|until| clock.now() < until);
            if quorum.raft().is_some() && lease.wait_for(is_held).await.is_err() {
                // This node stops.
                std::future::pending::<()>().await;
            }
        })
    }
}

/// The consensus with its images as they are committed, whatever this start of the node may act on: for decisions about brokers.
pub(super) struct Committed(pub Arc<RaftQuorum>);

impl MetadataQuorum for Committed {
    fn image(&self) -> Arc<MetadataImage> {
        self.0.committed_image()
    }

    fn submit(
        &self,
        based_on: i64,
        records: Vec<MetadataRecord>,
    ) -> BoxFuture<'static, Result<Arc<MetadataImage>, QuorumError>> {
        let submitted = self.0.submit(based_on, records);
        let raft = self.0.clone();
        Box::pin(async move { submitted.await.map(|_| raft.committed_image()) })
    }

    fn subscribe(&self, listener: Arc<dyn levada_broker_quorum::ImageListener>) {
        self.0.subscribe(listener);
    }

    fn was_removed(&self, topic: Uuid) -> bool {
        self.0.was_removed(topic)
    }
}
