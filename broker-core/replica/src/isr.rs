//! What a leader learns from the fetches of its followers, and how it has the in-sync set changed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_env::time::{Duration, sleep};

use super::state::{IsrAnswer, ReplicaState, WantedIsr};
use super::{Partition, ReplicaError};
use levada_broker_quorum::BrokerState;

/// Wait after a request that the controller refused or did not answer.
const PAUSE: Duration = Duration::from_millis(50);

/// A follower, as it names itself in a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerId {
    /// The broker.
    pub broker: i32,
    /// Its registration; -1 when it does not say.
    pub broker_epoch: i64,
}

impl Partition {
    /// The replicas in sync, as this broker knows them.
    pub fn in_sync(&self) -> Vec<i32> {
        self.replica.lock().state.image().isr.clone()
    }

    /// An error where the broker holds no replica of the partition, as far as this leader knows: it may have newer metadata.
    pub fn check_follower(&self, follower: FollowerId) -> Result<(), ReplicaError> {
        let replica = self.replica.lock();
        if replica.state.image().replicas.contains(&follower.broker) {
            return Ok(());
        }
        let current = self.leader_epoch();
        Err(ReplicaError::UnknownEpoch { got: current, current })
    }

    /// A follower on `rack` from which a consumer there can read on at `offset`; `None` where this leader is as near.
    pub fn nearer_replica(&self, rack: &str, offset: i64) -> Option<i32> {
        if rack.is_empty() || !self.has_followers.load(Ordering::Acquire) || !self.leads() {
            return None;
        }
        let image = self.context.quorum.image();
        let is_there =
            |broker: &i32| image.brokers.get(broker).is_some_and(|known| known.rack.as_deref() == Some(rack));
        if is_there(&self.context.me) {
            return None;
        }
        self.replica.lock().state.followers_beyond(offset).into_iter().find(is_there)
    }

    /// A follower fetches at `offset`: it has everything below on disk. Its log starts at `log_start`. `log_end` is where this log ended
    /// before it was read for the follower.
    pub fn follower_is_at(self: &Arc<Self>, follower: FollowerId, log_start: i64, offset: i64, log_end: i64) {
        let now = self.now();
        let FollowerId { broker, broker_epoch } = follower;
        let mut is_repeated = false;
        let fetched = |state: &mut ReplicaState| {
            is_repeated = state.repeats_fetch(broker, offset);
            state.fetched(broker, broker_epoch, offset, log_end, now);
            state.follower_starts_at(broker, log_start, self.log.log_start_offset());
        };
        self.update(fetched, None);
        if is_repeated {
            // The follower checks every batch. The file may have been damaged since this broker did.
            self.log.distrust(offset);
        }
        self.consider_isr();
    }

    /// Asks the controller for another in-sync set if it is time.
    pub(super) fn consider_isr(self: &Arc<Self>) {
        if !self.leads() || !self.has_followers.load(Ordering::Acquire) {
            return;
        }
        if let Some(wanted) = self.wanted_isr() {
            tokio::spawn(self.clone().change_isr(wanted));
        }
    }

    fn wanted_isr(&self) -> Option<WantedIsr> {
        let image = self.context.quorum.image();
        let may_enter = |broker: i32, epoch: i64| {
            let registered = image.brokers.get(&broker).filter(|broker| broker.state == BrokerState::Active);
            registered.is_some_and(|broker| epoch == -1 || broker.epoch == epoch)
        };
        let mut replica = self.replica.lock();
        let limits = replica.limits;
        replica.state.wanted_isr(limits, self.now(), may_enter)
    }

    async fn change_isr(self: Arc<Self>, mut wanted: WantedIsr) {
        loop {
            tracing::debug!(partition = %self.log.topic_partition(), isr = ?wanted.isr, "requesting an ISR change");
            let answer = self.context.link.alter_isr(self.topic_id, self.index, wanted).await;
            let failed = matches!(answer, IsrAnswer::Lost | IsrAnswer::Ineligible);
            self.update(|state| state.answered(answer), None);
            if failed {
                sleep(PAUSE).await;
            }
            match self.wanted_isr() {
                Some(next) => wanted = next,
                None => return,
            }
        }
    }
}
