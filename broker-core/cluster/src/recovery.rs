//! Disaster recovery: makes a stopped node the only voter of a new [generation](super::generation) of its cluster.
//!
//! Invariants 1 and 4 do not hold for records that the node lacks. So recovery has two steps: [`Recovery::prepare`]
//! reports the possible loss, and [`Recovery::commit`] performs the recovery. The node's logs are not rewritten, except that a tiered
//! one which lacks uploaded records continues after them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_env::Env;
use levada_env::net::TcpStream;
use levada_env::time::{Duration, timeout};
use rustls::ClientConfig;
use serde::Serialize;
use tokio::task::JoinSet;
use uuid::Uuid;

use super::calls::{NodeRequest, NodeResponse, RejectionKind};
use super::fencing::lift_fence;
use super::generation::FormerNodes;
use super::identity::{Identity, IdentityError};
use super::links::Links;
use super::secret::{JoinSecret, node_credentials};
use levada_broker_config::TieredStorage;
use levada_broker_log::{LogConfig, LogManager, LogManagerOptions, OpenError, PartitionLog, RAFT_DIR, TopicPartition};
use levada_broker_quorum::cluster::take_over_all;
use levada_broker_quorum::raft::{Member, RaftError, Survivor};
use levada_broker_quorum::tiering::{store_id, tiered_topics};
use levada_broker_quorum::{BoxFuture, METADATA_TOPIC, MetadataImage, TopicImage};
use levada_broker_replica::incomplete_replicas;
use levada_broker_tier::{Resumption, Tier, TierError};

/// How long the other nodes have to respond.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Why a node cannot be recovered.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The directory is empty or belongs to a standalone node.
    #[error(
        "{} holds no node of a cluster. Name its data directory with --data-dir; a single node needs no recovery, and starts as it is",
        .0.display()
    )]
    NotAMember(PathBuf),
    /// A running node holds the lock on the directory.
    #[error("{} is in use: stop the node first", .0.display())]
    InUse(PathBuf),
    /// The node was removed, or stopped before it received any metadata.
    #[error("node {0} is not in its own metadata: it was removed, or never finished joining. Recover another node")]
    NoMetadata(i32),
    /// No recovery is needed.
    #[error(
        "the cluster needs no recovery: the node at {0} has a majority. To recover this node anyway, stop the other nodes first"
    )]
    HasQuorum(String),
    /// A running node has another release, so it can neither report its quorum nor be fenced.
    #[error("the node at {0} runs another release, and may have a majority: stop it first")]
    OtherRelease(String),
    /// A node may be running, but querying it requires TLS.
    #[error("the node at {0} uses TLS, and may have a majority: run the command with this node's configuration")]
    NeedsTls(String),
    /// Another node was recovered first.
    #[error("the cluster was already recovered. Move this data directory aside, and start with --join {0}")]
    AlreadyRecovered(String),
    /// A topic is tiered, and the command has no store.
    #[error(
        "topic {0} is tiered: run the command with this node's tiered storage, so that the uploaded records are kept"
    )]
    NeedsStore(Arc<str>),
    /// The uploaded records cannot be kept.
    #[error("the uploaded records cannot be recovered: {0}")]
    Tier(#[from] TierError),
    /// The logs cannot be opened.
    #[error(transparent)]
    Log(OpenError),
    /// The node's identity cannot be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The metadata cannot be read or written.
    #[error(transparent)]
    Metadata(#[from] RaftError),
    /// Another file cannot be read or written.
    #[error("a file of the data directory cannot be used: {0}")]
    Io(#[from] io::Error),
}

/// What a recovery keeps, and what it may lose.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RecoveryReport {
    /// The cluster's id, which stays the same.
    pub cluster_id: String,
    /// The node that is recovered.
    pub node_id: i32,
    /// Id and address of each node that is removed and fenced.
    pub removed_nodes: Vec<(i32, String)>,
    /// Addresses that accept connections but do not respond to the query. The cluster may still be running there.
    pub unverified_addresses: BTreeSet<String>,
    /// The number of partitions.
    pub partitions: usize,
    /// Partitions that are known to be incomplete here.
    pub at_risk: Vec<PartitionAtRisk>,
    /// Topics that have a local log but are not in the metadata. The next start moves their directories aside.
    pub unknown_topics: BTreeSet<String>,
}

/// A partition of which the recovered node lacks records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PartitionAtRisk {
    /// Its topic.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// Why it is at risk.
    pub risk: Risk,
    /// Where the node's log ends.
    pub log_end_offset: i64,
    /// Where the uploaded records end, if they reach further. The log then continues there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uploaded_end_offset: Option<i64>,
}

/// Why a partition is incomplete, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Risk {
    /// The node holds no replica: the partition starts empty.
    NoReplica,
    /// Records of the replica are missing or damaged.
    Damaged,
    /// The replica was not in sync, and lacks the newest records.
    OutOfSync,
}

/// A recovery that has not changed anything yet. It holds the lock of the log directory until [`Self::commit`] or [`Self::cancel`].
pub struct Recovery {
    env: Env,
    log_dir: PathBuf,
    identity: Identity,
    logs: Arc<LogManager>,
    survivor: Survivor,
    unverified_addresses: BTreeSet<String>,
    /// The partitions that continue after their uploaded records, by topic id and index.
    resumptions: BTreeMap<(Uuid, i32), Resumption>,
}

impl Recovery {
    /// Opens the log directory of a stopped node, and checks that its cluster does not run. `tls` is for the calls to the other nodes.
    pub fn prepare(
        env: Env,
        log_dir: PathBuf,
        tls: Option<Arc<ClientConfig>>,
    ) -> BoxFuture<'static, Result<Self, RecoveryError>> {
        Box::pin(async move {
            let identity = Identity::read(&env, &log_dir).await?;
            let identity = identity.ok_or_else(|| RecoveryError::NotAMember(log_dir.clone()))?;
            let logs = open_logs(&env, &log_dir, &identity).await?;
            match inspect(&env, &log_dir, &identity, tls).await {
                Ok((survivor, unverified_addresses)) => Ok(Self {
                    env,
                    log_dir,
                    identity,
                    logs,
                    survivor,
                    unverified_addresses,
                    resumptions: BTreeMap::new(),
                }),
                Err(error) => {
                    logs.shutdown().await;
                    Err(error)
                }
            }
        })
    }

    /// Reads the manifests of the tiered topics, so that their uploaded records are kept. Call it before [`Self::report`].
    pub fn read_manifests(&mut self, storage: Option<TieredStorage>) -> BoxFuture<'_, Result<(), RecoveryError>> {
        Box::pin(async move {
            let image = self.survivor.image();
            let tier = storage.map(|storage| Tier::new(self.env.clone(), storage, &self.identity.place.cluster_id));
            for topic in tiered_topics(&image).collect::<Vec<_>>() {
                let tier = tier.as_ref().ok_or_else(|| RecoveryError::NeedsStore(topic.name.clone()))?;
                tier.expect_store(store_id(&image));
                for index in 0..topic.partitions.len() as i32 {
                    let log = self.log(topic, index);
                    let found = Resumption::after_recovery(tier, (topic.id, index), log.as_ref()).await?;
                    self.resumptions.extend(found.map(|found| ((topic.id, index), found)));
                }
            }
            Ok(())
        })
    }

    /// What [`Self::commit`] would do.
    pub fn report(&self) -> RecoveryReport {
        let (image, me) = (self.survivor.image(), self.identity.place.broker_id);
        let mut damaged: BTreeSet<_> = incomplete_replicas(&self.logs).into_iter().collect();
        // A missing log directory is recorded as a loss only after a broker has recreated the log, so add those here.
        damaged.extend(self.logs.absent(|_, _| true).iter().map(|name| (name.topic().clone(), name.partition())));
        let mut at_risk = Vec::new();
        for topic in image.topics() {
            for (state, partition) in topic.partitions.iter().zip(0..) {
                let log_end_offset = self.log(topic, partition).map_or(0, |log| log.log_end_offset());
                let uploaded_end_offset = self.resumptions.get(&(topic.id, partition)).map(Resumption::offset);
                let risk = if !state.replicas.contains(&me) && log_end_offset == 0 {
                    Risk::NoReplica
                } else if damaged.contains(&(topic.name.clone(), partition))
                    || self.logs.is_unreadable(&TopicPartition::new(topic.name.clone(), partition))
                {
                    Risk::Damaged
                } else if !state.is_candidate(me) || uploaded_end_offset.is_some() {
                    Risk::OutOfSync
                } else {
                    continue;
                };
                at_risk.push(PartitionAtRisk {
                    topic: topic.name.to_string(),
                    partition,
                    risk,
                    log_end_offset,
                    uploaded_end_offset,
                });
            }
        }
        at_risk.sort_by_key(|partition| partition.risk);
        let on_disk = self.logs.partitions().into_iter().map(|log| log.topic_partition().topic().to_string());
        RecoveryReport {
            cluster_id: self.identity.place.cluster_id.clone(),
            node_id: me,
            removed_nodes: other_nodes(&image, me),
            unverified_addresses: self.unverified_addresses.clone(),
            partitions: image.partition_count(),
            at_risk,
            unknown_topics: on_disk.filter(|name| name != METADATA_TOPIC && image.topic(name).is_none()).collect(),
        }
    }

    /// Carries the recovery out. If it is interrupted, it can be run again.
    pub fn commit(mut self) -> BoxFuture<'static, Result<(), RecoveryError>> {
        Box::pin(async move {
            let written = self.write().await;
            self.logs.shutdown().await;
            written
        })
    }

    /// Releases the directory without a recovery.
    pub fn cancel(self) -> BoxFuture<'static, ()> {
        Box::pin(async move { self.logs.shutdown().await })
    }

    /// Makes each log that lacks uploaded records continue after them.
    async fn resume_logs(&mut self) -> Result<(), TierError> {
        let image = self.survivor.image();
        for ((topic_id, index), resumption) in std::mem::take(&mut self.resumptions) {
            let Some(topic) = image.topic_by_id(topic_id) else { continue };
            let name = TopicPartition::new(topic.name.clone(), index);
            let log = match self.log(topic, index) {
                Some(log) => log,
                None => {
                    if self.logs.get(&name).is_some() {
                        // It belongs to an earlier topic of the same name.
                        self.logs.set_aside(&name).await?;
                    }
                    self.logs.create(name, Some(topic_id), LogConfig::default()).await?
                }
            };
            resumption.apply(&log).await?;
        }
        Ok(())
    }

    async fn write(&mut self) -> Result<(), RecoveryError> {
        self.resume_logs().await?;
        let (image, place) = (self.survivor.image(), self.identity.place.clone());
        let last_epoch = |topic: &str, index| Some(self.log(image.topic(topic)?, index)?.latest_epoch()?.epoch);
        let recovered = image.apply(&take_over_all(&image, place.broker_id, last_epoch));
        let mut addresses: BTreeSet<String> =
            other_nodes(&image, place.broker_id).into_iter().map(|(_, address)| address).collect();
        addresses.extend(self.identity.former_nodes.take().into_iter().flat_map(|former| former.addresses));
        self.identity.former_nodes =
            Some(FormerNodes { addresses: addresses.into_iter().collect(), recovered_at_ms: self.env.clock.wall_ms() });
        self.identity.generation = self.identity.generation.next(&self.env);
        // Write the new generation first, so that the sole voter can never communicate with the former voters.
        self.identity.write(&self.env, &self.log_dir).await?;
        let endpoint = image.brokers.get(&place.broker_id).and_then(|broker| broker.endpoints.first());
        let address = endpoint.map(levada_broker_config::listeners::Endpoint::address).unwrap_or_default();
        let member = Member { id: place.raft_id, broker_id: place.broker_id, address };
        self.survivor.become_only_voter(member, &recovered).await?;
        Ok(lift_fence(&self.env, &self.log_dir).await?)
    }

    fn log(&self, topic: &TopicImage, partition: i32) -> Option<PartitionLog> {
        let log = self.logs.get(&TopicPartition::new(topic.name.clone(), partition))?;
        log.topic_id().is_none_or(|id| id == topic.id).then_some(log)
    }
}

async fn open_logs(env: &Env, log_dir: &Path, identity: &Identity) -> Result<Arc<LogManager>, RecoveryError> {
    let options = LogManagerOptions {
        node_id: identity.place.broker_id,
        cluster_id: Some(identity.place.cluster_id.clone()),
        require_data: true,
        ..LogManagerOptions::new(log_dir)
    };
    LogManager::open(env.clone(), options).await.map_err(|error| match error {
        OpenError::Locked(path) => RecoveryError::InUse(path),
        OpenError::NoData(path) => RecoveryError::NotAMember(path),
        other => RecoveryError::Log(other),
    })
}

/// Reads the metadata, and asks the nodes in it whether a recovery is needed. Also returns [`RecoveryReport::unverified_addresses`].
async fn inspect(
    env: &Env,
    log_dir: &Path,
    identity: &Identity,
    tls: Option<Arc<ClientConfig>>,
) -> Result<(Survivor, BTreeSet<String>), RecoveryError> {
    let survivor = Survivor::open(env, &log_dir.join(RAFT_DIR)).await?;
    let (image, me) = (survivor.image(), identity.place.broker_id);
    if !image.brokers.contains_key(&me) {
        return Err(RecoveryError::NoMetadata(me));
    }
    let links = Links::new("levada-recover", JoinSecret::read(env, log_dir)?.map(node_credentials));
    let has_tls = tls.is_some();
    links.set_tls(tls);
    links.set_cluster(&identity.place.cluster_id, &identity.generation);
    let mut calls = JoinSet::new();
    // Include this node's own address: the directory may be a backup of a running node.
    for endpoint in image.brokers.values().filter_map(|broker| broker.endpoints.first()) {
        // The metadata has only the listener's name, not its protocol.
        let lacks_tls = !has_tls && endpoint.name.ends_with("SSL");
        calls.spawn(check_node(links.clone(), endpoint.address(), lacks_tls));
    }
    let mut unverified = BTreeSet::new();
    while let Some(checked) = calls.join_next().await {
        unverified.extend(checked.map_err(io::Error::other)??);
    }
    Ok((survivor, unverified))
}

/// Fails if the state of the node at `address` forbids a recovery. Returns the address if it accepts connections but
/// does not respond to the query. That is not an error, because a proxy in front of a lost node behaves the same way.
async fn check_node(links: Links, address: String, lacks_tls: bool) -> Result<Option<String>, RecoveryError> {
    let response = links.ask(&address, NodeRequest::CommittedHistory, TIMEOUT).await;
    match response {
        Ok(NodeResponse::CommittedHistory(theirs)) if theirs.has_quorum => Err(RecoveryError::HasQuorum(address)),
        Ok(NodeResponse::Superseded) => Err(RecoveryError::AlreadyRecovered(address)),
        Ok(NodeResponse::Rejected { kind: RejectionKind::OtherRelease, .. }) => {
            Err(RecoveryError::OtherRelease(address))
        }
        Ok(_) => Ok(None),
        Err(_) => {
            let listens = matches!(timeout(TIMEOUT, TcpStream::connect(&address)).await, Ok(Ok(_)));
            if listens && lacks_tls { Err(RecoveryError::NeedsTls(address)) } else { Ok(listens.then_some(address)) }
        }
    }
}

fn other_nodes(image: &MetadataImage, me: i32) -> Vec<(i32, String)> {
    let others = image.brokers.values().filter(|broker| broker.id != me);
    others.filter_map(|broker| Some((broker.id, broker.endpoints.first()?.address()))).collect()
}
