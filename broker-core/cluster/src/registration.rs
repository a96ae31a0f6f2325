//! Each node keeps itself registered: it announces each start, and says that it is there when the controller took it for gone.
//!
//! A node that finds itself fenced in its own metadata has those metadata, which is all that the controller would wait for.
//! A node whose disk fails, hangs or is full steps aside, so that others lead its partitions and do not wait for its replicas.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_env::time::{Duration, sleep, timeout};
use tokio::sync::watch;

use super::disk_health::DiskHealth;
use super::node::{Cluster, Committed};
use levada_broker_quorum::cluster::{Registration, TopicRules, change_states, register, transfer_leadership, withdraw};
use levada_broker_quorum::raft::{NodeId, RaftQuorum};
use levada_broker_quorum::{BrokerState, MetadataImage, QuorumError, change};
use levada_broker_replica::incomplete_replicas;

/// Wait after a change that did not work, and between two looks at the log directory.
const PAUSE: Duration = Duration::from_millis(200);

/// Longest wait for others to take over when the node stops. Without a majority nobody can.
const HAND_OVER: Duration = Duration::from_secs(4);

/// Longest part of that wait for the other leaders to drop this node from their eligible replicas.
const RELEASE: Duration = Duration::from_millis(1500);

/// Longest wait for [`transfer`], which only shortens a pause.
const TRANSFER: Duration = Duration::from_secs(1);

/// What the node has to tell the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The metadata are not here yet.
    Wait,
    /// This start is unknown.
    Register,
    /// This start is known, in another state than its disk calls for.
    ChangeState,
    /// Everything is as it should be.
    Nothing,
    /// Somebody has removed this node.
    Removed,
}

/// Runs until `stop` says true.
pub(super) async fn run(cluster: Arc<Cluster>, mut stop: watch::Receiver<bool>) {
    let mut founded = cluster.founded.subscribe();
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => return,
        _ = founded.wait_for(|founded| *founded) => {}
    }
    let Some(raft) = cluster.quorum.raft() else { return };
    let mut progress = raft.progress();
    let work = async {
        loop {
            progress.mark_unchanged();
            let step = next(&cluster, &raft.committed_image(), raft.id());
            let done = match step {
                Step::Register => announce(&cluster, &raft).await,
                Step::ChangeState => change_state(&cluster, &raft).await,
                Step::Wait | Step::Nothing => Ok(()),
                Step::Removed => {
                    tracing::error!(
                        node = cluster.config.node_id,
                        "this node was removed from its cluster. To bring it back: stop it, empty the data directory, and start it with --join"
                    );
                    return;
                }
            };
            cluster.has_caught_up.send_if_modified(|has| step == Step::Nothing && !std::mem::replace(has, true));
            if let Err(error) = done {
                tracing::debug!(%error, ?step, "the cluster does not take this node's registration yet");
                sleep(PAUSE).await;
            } else if matches!(step, Step::Wait | Step::Nothing)
                && matches!(timeout(PAUSE, progress.changed()).await, Ok(Err(_)))
            {
                return;
            }
        }
    };
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => {}
        () = work => {}
    }
}

fn next(cluster: &Cluster, image: &MetadataImage, raft_id: NodeId) -> Step {
    if image.cluster_id.is_empty() || cluster.leaving.load(Ordering::Acquire) {
        return Step::Wait;
    }
    match image.brokers.get(&cluster.config.node_id) {
        // A node that joins has the offset of its registration as its id in the consensus: the metadata are not there yet.
        None if u64::try_from(image.offset).is_ok_and(|offset| offset <= raft_id) => Step::Wait,
        None => Step::Removed,
        Some(broker) if broker.incarnation != cluster.incarnation => Step::Register,
        Some(broker) if broker.state != wanted_state(image, broker.id, cluster.disk_health()) => Step::ChangeState,
        Some(_) => Step::Nothing,
    }
}

/// The state that the running node `me` should be in.
///
/// With a full disk it keeps leading what no other node can, so that those records can be read and deleted. Disks tend to fill together, and
/// internal topics still work from the reserved space: so it steps aside only while at least half of the nodes remain active.
/// The same goes for a hung disk, because shared storage or a common load can slow all disks down at once.
pub(super) fn wanted_state(image: &MetadataImage, me: i32, disk: DiskHealth) -> BrokerState {
    let half_remain =
        || 2 * image.brokers.keys().filter(|id| **id != me && image.is_active(**id)).count() >= image.brokers.len();
    // Only an active node is elected.
    let is_needed = || {
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.leader == -1 && partition.is_candidate(me))
    };
    match disk {
        DiskHealth::Failed => BrokerState::Fenced,
        DiskHealth::Hung if half_remain() => BrokerState::Fenced,
        DiskHealth::Full if half_remain() && !is_needed() => BrokerState::Stopping,
        DiskHealth::Hung | DiskHealth::Full | DiskHealth::Healthy => BrokerState::Active,
    }
}

async fn change_state(cluster: &Cluster, raft: &Arc<RaftQuorum>) -> Result<(), QuorumError> {
    let decide = |image: &MetadataImage| {
        // After a conflict the node may have begun to shut down, or another one may have stepped aside.
        let me = cluster.config.node_id;
        let is_due = next(cluster, image, raft.id()) == Step::ChangeState;
        let states = is_due.then(|| (me, wanted_state(image, me, cluster.disk_health())));
        Ok((change_states(image, &states.into_iter().collect()), ()))
    };
    change(&Committed(raft.clone()), decide).await.map(drop)
}

async fn announce(cluster: &Cluster, raft: &Arc<RaftQuorum>) -> Result<(), QuorumError> {
    let registration = Registration {
        broker_id: cluster.config.node_id,
        incarnation: cluster.incarnation,
        rack: cluster.config.rack.clone(),
        endpoints: cluster.advertised.clone(),
    };
    let incomplete = incomplete_replicas(&cluster.logs);
    let decide = |image: &MetadataImage| {
        // An answer that was lost: it is registered.
        let known = image.brokers.get(&registration.broker_id).map(|broker| broker.incarnation);
        if known == Some(registration.incarnation) {
            return Ok((Vec::new(), ()));
        }
        let mut records = register(image, registration.clone());
        records.extend(withdraw(&image.apply(&records), registration.broker_id, &incomplete));
        Ok((records, ()))
    };
    change(&Committed(raft.clone()), decide).await.map(drop)
}

async fn set_state(cluster: &Cluster, raft: &Arc<RaftQuorum>, state: BrokerState) -> Result<(), QuorumError> {
    let states = BTreeMap::from([(cluster.config.node_id, state)]);
    let decide = |image: &MetadataImage| Ok((change_states(image, &states), ()));
    change(&Committed(raft.clone()), decide).await.map(drop)
}

async fn step_down(cluster: &Cluster, raft: &Arc<RaftQuorum>) -> Result<(), QuorumError> {
    set_state(cluster, raft, BrokerState::Stopping).await?;
    // The other leaders need the quorum for this step, and the quorum may need this node.
    let mut progress = raft.progress();
    let released =
        async { while holds_up_commits(cluster, &raft.committed_image()) && progress.changed().await.is_ok() {} };
    let _ = timeout(RELEASE, released).await;
    Ok(())
}

/// Lets others lead this node's partitions of one topic. If that fails, [`hand_over`] moves them.
pub(super) async fn transfer(cluster: &Cluster, raft: &Arc<RaftQuorum>, topic: &str) {
    let decide =
        |image: &MetadataImage| Ok::<_, QuorumError>((transfer_leadership(image, topic, cluster.config.node_id), ()));
    let _ = timeout(TRANSFER, change(&Committed(raft.clone()), decide)).await;
}

/// Lets others lead what this node leads. If that fails, [`leave`] tries again and reports it.
pub(super) async fn hand_over(cluster: &Cluster, raft: &Arc<RaftQuorum>) {
    let _ = timeout(HAND_OVER, step_down(cluster, raft)).await;
}

/// Lets others lead what this node leads, then fences it.
pub(super) async fn leave(cluster: &Cluster, raft: &Arc<RaftQuorum>) {
    let steps = async {
        step_down(cluster, raft).await?;
        set_state(cluster, raft, BrokerState::Fenced).await
    };
    match timeout(HAND_OVER, steps).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::warn!(%error, "this node stops without handing over; the others take over once they miss it");
        }
        Err(_) => tracing::warn!("this node stops without handing over: the cluster has no majority at the moment"),
    }
}

/// Whether another leader could commit records, but has to drop this node from the eligible replicas first.
fn holds_up_commits(cluster: &Cluster, image: &MetadataImage) -> bool {
    image.topics().any(|topic| {
        topic.partitions.iter().any(|partition| {
            partition.eligible.contains(&cluster.config.node_id)
                && image.is_active(partition.leader)
                && partition.isr.len() >= partition.min_insync(cluster.rules.min_insync_replicas(image, topic))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_broker_quorum::MetadataRecord;

    #[test]
    fn of_three_full_or_hung_nodes_only_one_steps_aside() {
        let register = |broker_id| MetadataRecord::RegisterBroker {
            broker_id,
            incarnation: uuid::Uuid::nil(),
            rack: None,
            endpoints: Vec::new(),
        };
        let mut image = MetadataImage::default().apply(&[1, 2, 3].map(register));
        assert_eq!(wanted_state(&image, 1, DiskHealth::Full), BrokerState::Stopping);
        image.apply_all(&change_states(&image, &BTreeMap::from([(1, BrokerState::Stopping)])));
        assert_eq!(wanted_state(&image, 1, DiskHealth::Full), BrokerState::Stopping);
        assert_eq!(wanted_state(&image, 2, DiskHealth::Full), BrokerState::Active);
        assert_eq!(wanted_state(&image, 1, DiskHealth::Hung), BrokerState::Fenced);
        assert_eq!(wanted_state(&image, 2, DiskHealth::Hung), BrokerState::Active);
        assert_eq!(wanted_state(&image, 2, DiskHealth::Failed), BrokerState::Fenced);
        assert_eq!(wanted_state(&image, 1, DiskHealth::Healthy), BrokerState::Active);
    }
}
