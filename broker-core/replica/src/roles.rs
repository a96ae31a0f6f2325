//! How a replica becomes leader or follower, and how its high watermark moves.
//!
//! [`super::state`] decides; this carries it out on the log, the waiting requests and the values that requests read without a lock. These
//! values change under the lock of [`Replica`] alone, so that a change of role and a late sync cannot mix.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use levada_env::{Clock, Instant};
use levada_wire::messages::fetch::PartitionData;
use parking_lot::Mutex;
use uuid::Uuid;

use super::divergence::Divergence;
use super::growth::Growth;
use super::state::{Limits, ReplicaState, Transition};
use super::waits::OffsetWaits;
use super::{ClusterLink, Partition, ReplicaError};
use levada_broker_config::AckDurability;
use levada_broker_log::{LogError, LogObserver, PartitionLog};
use levada_broker_quorum::{MetadataImage, MetadataQuorum, PartitionImage};

/// What the partitions of a broker share.
pub(crate) struct ReplicaContext {
    /// This broker.
    pub me: i32,
    /// Cluster metadata.
    pub quorum: Arc<dyn MetadataQuorum>,
    /// The way to other brokers and to the controller.
    pub link: Arc<dyn ClusterLink>,
    /// Clock of this broker.
    pub clock: Arc<dyn Clock>,
}

impl ReplicaContext {
    /// Monotonic time.
    pub(crate) fn now(&self) -> Instant {
        self.clock.now()
    }
}

/// What a replica knows of the others, and the limits of its topic.
pub(super) struct Replica {
    pub(super) state: ReplicaState,
    pub(super) limits: Limits,
}

/// What new metadata asks of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing more.
    None,
    /// To lead: [`Partition::lead`].
    Lead,
    /// To copy from this broker; -1 where nobody leads.
    Follow(i32),
}

impl Partition {
    /// A replica on `log` that neither leads nor follows yet.
    pub(super) fn open(
        (topic, topic_id, index): (Arc<str>, Uuid, i32),
        log: PartitionLog,
        context: Arc<ReplicaContext>,
        limits: Limits,
    ) -> Arc<Self> {
        let high_watermark = log.high_watermark().min(log.log_end_offset());
        let replica = Replica { state: ReplicaState::new(context.me, high_watermark), limits };
        let partition = Arc::new(Self {
            topic,
            topic_id,
            index,
            context,
            leader_epoch: (-1).into(),
            leads_in: (-1).into(),
            epoch_start: 0.into(),
            high_watermark: high_watermark.into(),
            has_followers: false.into(),
            is_gone: false.into(),
            awaits_repair: false.into(),
            has_spread_hole: false.into(),
            replica: Mutex::new(replica),
            turn: tokio::sync::Mutex::default(),
            watermark_waits: OffsetWaits::default(),
            in_sync_waits: OffsetWaits::default(),
            deletion_waits: OffsetWaits::default(),
            growth: Growth::new(log.appended_bytes()),
            watchers: Arc::default(),
            copiers: Arc::default(),
            log,
        });
        partition.log.set_observer(Arc::new(Observer(Arc::downgrade(&partition))));
        if let Some(cause) = partition.log.log_dir().offline_cause() {
            // It went before there was an observer to tell.
            partition.went_offline(&cause);
        }
        partition
    }

    /// Takes in newer metadata. Whoever led before leads no more when this returns: its appends are refused, and those who wait for them are
    /// told (invariant 3).
    pub(super) fn notice(&self, new: &PartitionImage, image: &MetadataImage) -> Step {
        let now = self.now();
        let mut replica = self.replica.lock();
        replica.state.set_inactive(inactive(new, image));
        self.log.retain_deletes(self.may_have_lagging_replica());
        if new.leader == self.context.me && new.leader_epoch > replica.state.image().leader_epoch {
            self.stand_down(new.leader_epoch);
            return Step::Lead;
        }
        let transition = replica.state.take_in(new, 0, 0, now);
        self.has_followers.store(replica.state.image().replicas.len() > 1, Ordering::Release);
        if let Transition::Follow(leader) = transition {
            // A replica that has resigned must not fetch in the new epoch: it would rejoin the ISR, and then be emptied (invariant 1).
            if leader >= 0 && !new.is_candidate(self.context.me) && self.needs_repair() {
                self.awaits_repair.store(true, Ordering::Release);
            }
            self.stand_down(new.leader_epoch);
            self.leader_epoch.store(new.leader_epoch, Ordering::Release);
            return Step::Follow(leader);
        }
        let moved = self.advance_in(&mut replica, now);
        drop(replica);
        self.show(moved);
        Step::None
    }

    /// Whether a replica may lack committed records, by the newest metadata. Before this start is registered, that may be as old as the
    /// last shutdown.
    fn may_have_lagging_replica(&self) -> bool {
        let image = self.context.quorum.image();
        let partition = image.topic_by_id(self.topic_id).and_then(|topic| topic.partition(self.index));
        partition.is_some_and(|partition| {
            partition.replicas.len() > 1
                && (partition.isr.len() < partition.replicas.len() || !self.context.link.is_registered())
        })
    }

    /// Takes over leadership as `new` has it, unless newer metadata has come meanwhile. A log that nobody else holds is committed as it is.
    pub(super) async fn lead(&self, new: &PartitionImage) -> Result<(), LogError> {
        let _turn = self.turn.lock().await;
        if self.leader_epoch() >= new.leader_epoch {
            return Ok(());
        }
        self.log.begin_term(new.leader_epoch);
        let log_end = self.log.settle(new.leader_epoch).await?;
        if new.replicas.len() == 1 {
            self.log.wait_durable(log_end).await?;
        }
        let now = self.now();
        let mut replica = self.replica.lock();
        // `notice` has not applied the changes of this epoch that came during the waits, and may not be called again.
        let image = self.context.quorum.image();
        let latest = image.topic_by_id(self.topic_id).and_then(|topic| topic.partition(self.index));
        let new = latest.filter(|latest| latest.leader_epoch == new.leader_epoch).unwrap_or(new);
        replica.state.set_inactive(inactive(new, &image));
        let taken = replica.state.take_in(new, log_end, self.log.durable_end_offset(), now);
        if taken != Transition::Lead || self.is_gone.load(Ordering::Acquire) {
            return Ok(());
        }
        self.log.assign_leader_epoch(new.leader_epoch);
        self.has_followers.store(new.replicas.len() > 1, Ordering::Release);
        self.epoch_start.store(log_end, Ordering::Release);
        self.watermark_waits.begin(new.leader_epoch);
        self.in_sync_waits.begin(new.leader_epoch);
        self.deletion_waits.begin(new.leader_epoch);
        // An incomplete replica is elected only when there is no better one.
        self.awaits_repair.store(false, Ordering::Release);
        self.leader_epoch.store(new.leader_epoch, Ordering::Release);
        self.leads_in.store(new.leader_epoch, Ordering::Release);
        let moved = self.advance_in(&mut replica, now);
        drop(replica);
        self.show(moved);
        self.changed();
        Ok(())
    }

    /// Ends what this broker leads before `epoch`.
    fn stand_down(&self, epoch: i32) {
        self.log.begin_term(epoch);
        if self.leads_in.swap(-1, Ordering::AcqRel) >= 0 {
            self.watermark_waits.begin(-1);
            self.in_sync_waits.begin(-1);
            self.deletion_waits.begin(-1);
        }
        self.changed();
    }

    /// An error unless as many replicas are in sync as `acks=all` needs.
    pub(super) fn check_in_sync(&self, min_insync_replicas: usize) -> Result<(), ReplicaError> {
        let replica = self.replica.lock();
        let image = replica.state.image();
        let (in_sync, wanted) = (image.isr.len(), image.min_insync(min_insync_replicas));
        if in_sync < wanted { Err(ReplicaError::NotEnoughReplicas { in_sync, wanted }) } else { Ok(()) }
    }

    /// Other settings of the topic.
    pub(super) fn set_limits(&self, limits: Limits) {
        self.update(|_| {}, Some(limits));
    }

    /// Changes what is known of the replicas, and moves the high watermark if that lets it.
    pub(super) fn update(&self, change: impl FnOnce(&mut ReplicaState), limits: Option<Limits>) {
        let now = self.now();
        let mut replica = self.replica.lock();
        change(&mut replica.state);
        if let Some(limits) = limits {
            replica.limits = limits;
        }
        let moved = self.advance_in(&mut replica, now);
        drop(replica);
        self.show(moved);
    }

    /// Whether this broker copies the partition from the leader of `epoch`.
    pub(super) fn follows_in(&self, epoch: i32) -> bool {
        self.may_copy() && self.leader_epoch() == epoch
    }

    /// Whether another broker leads and this one copies from it.
    pub fn follows(&self) -> bool {
        self.may_copy() && self.replica.lock().state.image().leader >= 0
    }

    fn may_copy(&self) -> bool {
        !self.is_gone.load(Ordering::Acquire) && !self.awaits_repair.load(Ordering::Acquire) && !self.leads()
    }

    /// A follower learns how far the leader of `epoch` is committed.
    pub(super) fn leader_says(&self, epoch: i32, high_watermark: i64) {
        let moved = {
            let mut replica = self.replica.lock();
            if !self.follows_in(epoch) {
                return;
            }
            let moved = replica.state.leader_says(high_watermark, self.log.durable_end_offset());
            moved.inspect(|moved| self.publish(*moved))
        };
        self.show(moved);
    }

    /// What this follower knows when the leader lacks its records from `offset` on.
    pub(super) fn divergence(&self, offset: i64, response: &PartitionData) -> Divergence {
        let state = &self.replica.lock().state;
        Divergence {
            offset,
            high_watermark: state.high_watermark(),
            acknowledged_end_offset: state.in_sync_end(),
            leader_high_watermark: response.high_watermark,
            leader_epoch_end_offset: response.diverging_epoch.end_offset,
            is_unclean: state.image().recovering,
        }
    }

    /// The log was cut at its end, to what the leader has.
    pub(super) fn was_cut(&self, log_end: i64) {
        let mut replica = self.replica.lock();
        replica.state.truncated(log_end);
        self.high_watermark.fetch_min(log_end, Ordering::AcqRel);
    }

    pub(super) fn now(&self) -> Instant {
        self.context.now()
    }

    fn advance_in(&self, replica: &mut Replica, now: Instant) -> Option<i64> {
        let moved = replica.state.advance(replica.limits, now).inspect(|moved| self.publish(*moved));
        // Under the lock: in a later epoch, offsets above the high watermark may hold other records.
        self.in_sync_waits.advance(replica.state.in_sync_end());
        self.deletion_waits.advance(replica.state.low_watermark());
        moved
    }

    /// Observer calls come from several disk threads and may overtake each other: the high watermark never goes back (invariant 2), here and in
    /// the log, which keeps it for the checkpoint.
    fn publish(&self, end: i64) {
        assert!(end <= self.log.log_end_offset(), "invariant 2: high watermark {end} is beyond the log's end");
        self.high_watermark.fetch_max(end, Ordering::AcqRel);
        self.log.set_high_watermark(end);
    }

    /// Tells those who wait that the high watermark has moved.
    fn show(&self, moved: Option<i64>) {
        let Some(end) = moved else { return };
        if self.log.transactions_committed(end) {
            // What a marker shows is not what it adds.
            self.watchers.changed();
        }
        self.watermark_waits.advance(end);
        let shown = self.growth.seen(end);
        self.watchers.grown(shown);
    }

    /// For tests: moves the high watermark whatever the replicas have.
    #[cfg(test)]
    pub(super) fn advance(&self, end: i64) {
        self.publish(end);
        self.show(Some(end));
    }

    fn went_offline(&self, cause: &str) {
        let error = ReplicaError::Log(LogError::LogDirOffline { cause: cause.into() });
        self.watermark_waits.fail(&error);
        self.in_sync_waits.fail(&error);
        self.deletion_waits.fail(&error);
        self.changed();
    }
}

/// Replicas on brokers that are stopped or about to stop.
fn inactive(partition: &PartitionImage, image: &MetadataImage) -> BTreeSet<i32> {
    partition.replicas.iter().copied().filter(|broker| !image.is_active(*broker)).collect()
}

/// Tells a partition how far its log is. Holds it weakly: the log must not keep it alive.
struct Observer(Weak<Partition>);

impl LogObserver for Observer {
    fn on_append(&self, end: i64) {
        let Some(partition) = self.0.upgrade() else { return };
        let bytes = partition.growth.appended(end, partition.log.appended_bytes());
        if partition.log.config().ack_durability == AckDurability::PageCache {
            partition.update(|state| state.own_end(end), None);
        }
        if partition.has_followers.load(Ordering::Acquire) {
            partition.copiers.grown(bytes);
        }
    }

    fn on_durable(&self, end: i64) {
        if let Some(partition) = self.0.upgrade() {
            // The news may be older than a cut of the log.
            let end = end.min(partition.log.log_end_offset());
            partition.update(|state| state.own_end(end), None);
        }
    }

    fn on_offline(&self, cause: &str) {
        if let Some(partition) = self.0.upgrade() {
            partition.went_offline(cause);
        }
    }
}
