//! The controller: the node that leads the consensus watches over the others and decides for the cluster.
//!
//! Every node runs this loop; all but the leader only wait in it.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_env::Instant;
use levada_env::net::TcpStream;
use levada_env::time::{Duration, sleep, timeout};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::calls::{NodeAnswer, NodeRequest};
use super::links::{Lane, is_refused};
use super::node::Cluster;
use super::voters::{MemberChange, next_change};
use levada_broker_quorum::cluster::{
    Replication, balance, change_states, drain, grow_replication, prefer_first_replicas,
};
use levada_broker_quorum::raft::RaftQuorum;
use levada_broker_quorum::{
    BoxFuture, BrokerState, ImageListener, MetadataImage, MetadataQuorum, MetadataRecord, QuorumError, change,
};

/// Time between two looks at who is there.
const LOOK: Duration = Duration::from_millis(100);

/// A loop that comes so late was not running, and must not take that for silence of the others.
const PAUSED: Duration = Duration::from_millis(700);

/// How long a node answers a watch after it was asked. As long as it waits, a broken connection is noticed at once.
const WATCH: Duration = Duration::from_millis(250);

/// Time between two tries to tell a stranger at a node's address of this cluster.
const INTRODUCE: Duration = Duration::from_secs(2);

/// Time between two looks at members and replicas.
const HOUSEKEEPING: Duration = Duration::from_millis(500);

/// A voter that is away for so long may be replaced.
const LOST: Duration = Duration::from_secs(60);

/// Time between two looks at leaders that are not the preferred ones.
const PREFER: Duration = Duration::from_secs(30);

/// Most partitions that get their preferred leader back at a time.
const PREFERRED_AT_ONCE: usize = 200;

/// Most partitions that move at a time only so that all nodes hold about as many.
const BALANCED_AT_ONCE: usize = 8;

/// What the loop knows while this node leads.
struct Reign {
    since: Instant,
    watchers: BTreeMap<i32, JoinHandle<()>>,
    /// State of each broker at the last look, and since when.
    states: BTreeMap<i32, (i64, BrokerState, Instant)>,
    housekept: Instant,
    preferred: Instant,
}

impl Drop for Reign {
    fn drop(&mut self) {
        self.watchers.values().for_each(JoinHandle::abort);
    }
}

/// Runs until `stop` says true.
pub(super) async fn run(cluster: Arc<Cluster>, mut stop: watch::Receiver<bool>) {
    let mut founded = cluster.founded.subscribe();
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => return,
        _ = founded.wait_for(|founded| *founded) => {}
    }
    let Some(raft) = cluster.quorum.raft() else { return };
    let mut reign: Option<Reign> = None;
    loop {
        let before = cluster.env.clock.now();
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = cluster.liveness.changed.notified() => {}
            () = raft.until_leader(), if reign.is_none() => {}
            () = sleep(LOOK) => {}
        }
        let now = cluster.env.clock.now();
        if let Some(cause) = raft.failure() {
            let text = format!("the metadata quorum of this node has failed: {cause}. Start the node again");
            cluster.misplaced.send_replace(Some(text));
            return;
        }
        if !raft.is_leader() {
            reign = None;
            continue;
        }
        if now.saturating_duration_since(before) > PAUSED {
            reign = None;
        }
        let current = reign.get_or_insert_with(|| {
            cluster.liveness.forget();
            Reign { since: now, watchers: BTreeMap::new(), states: BTreeMap::new(), housekept: now, preferred: now }
        });
        if let Err(error) = look(&cluster, &raft, current, now).await {
            tracing::debug!(%error, "the controller could not decide");
        }
    }
}

/// While this node leads the consensus, makes sure of that again and again: its own lease and those of the others come of it. Runs until `stop`
/// says true.
pub(super) async fn keep_lease(cluster: Arc<Cluster>, mut stop: watch::Receiver<bool>) {
    let mut founded = cluster.founded.subscribe();
    let work = async {
        if founded.wait_for(|founded| *founded).await.is_err() {
            return;
        }
        while let Some(raft) = cluster.quorum.raft() {
            let before = cluster.env.clock.now();
            if raft.is_leader() && matches!(timeout(WATCH, raft.confirm_leadership()).await, Ok(true)) {
                cluster.lease.confirm(before);
            }
            sleep(LOOK).await;
        }
    };
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => {}
        () = work => {}
    }
}

async fn look(cluster: &Arc<Cluster>, raft: &Arc<RaftQuorum>, reign: &mut Reign, now: Instant) -> Result<(), String> {
    let image = raft.committed_image();
    reign.follow(cluster, &image, now);
    fence_the_gone(cluster, raft, reign, &image, now).await.map_err(|error| error.to_string())?;
    if now.saturating_duration_since(reign.housekept) >= HOUSEKEEPING {
        reign.housekept = now;
        tend_members(raft, reign, &image, now).await?;
        tend_replicas(cluster, raft, reign, now).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}

impl Reign {
    /// Watches over each other broker.
    fn follow(&mut self, cluster: &Arc<Cluster>, image: &MetadataImage, now: Instant) {
        for broker in image.brokers.values().filter(|broker| broker.id != cluster.config.node_id) {
            let known = self.states.get(&broker.id).map(|(epoch, state, _)| (*epoch, *state));
            if known != Some((broker.epoch, broker.state)) {
                self.states.insert(broker.id, (broker.epoch, broker.state, now));
                if broker.state == BrokerState::Active {
                    // It has just said so itself.
                    cluster.liveness.heard(broker.id, now);
                }
            }
            let id = broker.id;
            self.watchers.entry(id).or_insert_with(|| tokio::spawn(watch_over(cluster.clone(), id)));
        }
        let gone = |id: &i32| !image.brokers.contains_key(id);
        self.states.retain(|id, _| !gone(id));
        self.watchers.retain(|id, watcher| {
            if gone(id) {
                watcher.abort();
            }
            !gone(id)
        });
    }

    fn is_lost(&self, broker: i32, now: Instant) -> bool {
        self.states.get(&broker).is_some_and(|(_, state, since)| {
            *state == BrokerState::Fenced && now.saturating_duration_since(*since) >= LOST
        })
    }
}

/// Watches over one node; ends when aborted.
async fn watch_over(cluster: Arc<Cluster>, broker: i32) {
    tokio::join!(keep_asking(&cluster, broker), claim_address(&cluster, broker));
}

/// The offset of the newest metadata, if the node is fenced there.
fn fenced_at(cluster: &Cluster, broker: i32) -> Option<i64> {
    let image = cluster.quorum.image();
    (image.brokers.get(&broker)?.state == BrokerState::Fenced).then_some(image.offset)
}

/// Names this cluster to whoever listens at the address of a missing node. A node that lost its data and was started alone has to get
/// this call before its startup guard ends.
async fn claim_address(cluster: &Cluster, broker: i32) {
    loop {
        sleep(LOOK).await;
        if !cluster.liveness.has_answered(broker, 2 * WATCH, cluster.env.clock.now())
            && let Some(address) = cluster.links.address_of(broker)
            && matches!(timeout(WATCH, TcpStream::connect(&address)).await, Ok(Ok(_)))
        {
            cluster.links.introduce(&address).await;
            sleep(INTRODUCE).await;
        }
    }
}

/// Keeps a question open at a node.
async fn keep_asking(cluster: &Cluster, broker: i32) {
    let mut heard = None;
    loop {
        let Some(address) = cluster.links.address_of(broker) else {
            sleep(WATCH).await;
            continue;
        };
        // Without a stamp of the node it gets no lease: the first answer is wanted at once.
        let stamp = heard.take();
        let fenced_at = fenced_at(cluster, broker);
        let lease = stamp.and_then(|stamp| cluster.lease.grant(stamp, fenced_at.unwrap_or(0), cluster.env.clock.now()));
        let hold = match (stamp, lease) {
            (None, _) => Duration::ZERO,
            (Some(_), Some(_)) if fenced_at.is_none() => WATCH,
            (Some(_), _) => LOOK,
        };
        let question = NodeRequest::Watch { to: Some(broker), hold_millis: hold.as_millis() as u64, lease };
        match cluster.links.ask_on(Lane::Watch, &address, question, WATCH + Duration::from_secs(1)).await {
            Ok(NodeAnswer::Watched(stamp)) => {
                heard = Some(stamp);
                cluster.liveness.heard(broker, cluster.env.clock.now());
            }
            Ok(_) => sleep(WATCH).await,
            Err(_) => {
                if is_refused(&address).await {
                    cluster.liveness.closed(broker);
                }
                sleep(LOOK).await;
            }
        }
    }
}

/// Takes brokers that are gone out of all in-sync sets and elects others in their place, all in one change.
async fn fence_the_gone(
    cluster: &Cluster,
    raft: &Arc<RaftQuorum>,
    reign: &Reign,
    image: &MetadataImage,
    now: Instant,
) -> Result<(), QuorumError> {
    let me = cluster.config.node_id;
    let is_gone = |id: i32| id != me && cluster.liveness.is_gone(id, reign.since, now);
    let watched = image.brokers.values().filter(|broker| broker.state != BrokerState::Fenced);
    let gone: BTreeMap<i32, (i64, BrokerState)> = watched
        .filter(|broker| is_gone(broker.id))
        .map(|broker| (broker.id, (broker.epoch, BrokerState::Fenced)))
        .collect();
    if gone.is_empty() {
        return Ok(());
    }
    tracing::warn!(nodes = ?gone.keys().collect::<Vec<_>>(), "nodes are offline; electing new leaders for their partitions");
    let decide = |image: &MetadataImage| {
        // A node that has started anew meanwhile is another one, and one may have been heard from.
        let same = |id: &i32, epoch: i64| image.brokers.get(id).is_some_and(|broker| broker.epoch == epoch);
        let now = cluster.env.clock.now();
        let states =
            gone.iter().filter(|(id, (epoch, _))| same(id, *epoch) && cluster.liveness.is_gone(**id, reign.since, now));
        let states = states.map(|(id, (_, state))| (*id, *state));
        Ok((change_states(image, &states.collect()), ()))
    };
    change(&Reigning(raft.clone()), decide).await.map(drop)
}

/// Has as many members vote as there should be, and forgets those that are gone for good.
async fn tend_members(
    raft: &Arc<RaftQuorum>,
    reign: &Reign,
    image: &MetadataImage,
    now: Instant,
) -> Result<(), String> {
    let members = raft.members();
    let changed = match next_change(&members, image, raft.id(), |broker| reign.is_lost(broker, now)) {
        // An earlier controller stopped halfway.
        None if raft.is_joint() => {
            raft.set_voters(members.iter().filter(|member| member.votes).map(|member| member.id).collect()).await
        }
        None => return Ok(()),
        Some(MemberChange::Voters(voters)) => {
            tracing::info!(?voters, "changing the voters of the metadata quorum");
            raft.set_voters(voters).await
        }
        Some(MemberChange::Remove(former)) => raft.remove_observers(former).await,
    };
    changed.map_err(|error| error.to_string())
}

/// Gives topics the replicas that they lack, empties nodes that are to go, and leaders their places back.
async fn tend_replicas(
    cluster: &Cluster,
    raft: &Arc<RaftQuorum>,
    reign: &mut Reign,
    now: Instant,
) -> Result<(), QuorumError> {
    let prefer = now.saturating_duration_since(reign.preferred) >= PREFER;
    let decide = |image: &MetadataImage| {
        let mut records: Vec<MetadataRecord> = grow_replication(image, &cluster.rules, Replication::default());
        if records.is_empty() {
            records = drain(image, &cluster.rules, Replication::default().at_once);
        }
        if records.is_empty() && cluster.config.auto_partition_rebalance {
            records = balance(image, &cluster.rules, BALANCED_AT_ONCE);
        }
        let preferred = records.is_empty() && prefer;
        if preferred {
            records = prefer_first_replicas(image, PREFERRED_AT_ONCE);
        }
        Ok((records, preferred))
    };
    if change(&Reigning(raft.clone()), decide).await?.0 {
        reign.preferred = now;
    }
    Ok(())
}

/// The consensus for decisions of the controller: what it decides is void once it is none any more.
struct Reigning(Arc<RaftQuorum>);

impl MetadataQuorum for Reigning {
    fn image(&self) -> Arc<MetadataImage> {
        self.0.committed_image()
    }

    fn submit(
        &self,
        based_on: i64,
        records: Vec<MetadataRecord>,
    ) -> BoxFuture<'static, Result<Arc<MetadataImage>, QuorumError>> {
        let submitted = self.0.submit_as_leader(based_on, &records);
        let raft = self.0.clone();
        Box::pin(async move { submitted.await.map(|_| raft.committed_image()) })
    }

    fn subscribe(&self, listener: Arc<dyn ImageListener>) {
        self.0.subscribe(listener);
    }

    fn was_removed(&self, topic: uuid::Uuid) -> bool {
        self.0.was_removed(topic)
    }
}
