//! The leader's handling of follower fetches, and its requests for ISR changes.

use std::sync::Arc;

use levada_broker_log::TieredLog;
use levada_broker_quorum::BrokerState;
use levada_env::time::{Duration, sleep};

use crate::error::ReplicaError;
use crate::roles::Roles;
use crate::state::{IsrChangeResult, IsrProposal, ReplicaState};

/// The pause after a request that the controller rejected or did not respond to.
const PAUSE: Duration = Duration::from_millis(50);

/// A follower, as it identifies itself in a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerId {
    /// The broker.
    pub broker: i32,
    /// Its broker epoch, or -1 if it sent none.
    pub broker_epoch: i64,
}

impl Roles {
    pub(super) fn in_sync(&self) -> Vec<i32> {
        self.replica.lock().state.image().isr.clone()
    }

    pub(super) fn check_follower(&self, follower: FollowerId) -> Result<(), ReplicaError> {
        let replica = self.replica.lock();
        if replica.state.image().replicas.contains(&follower.broker) {
            return Ok(());
        }
        let current = self.leader_epoch();
        Err(ReplicaError::UnknownEpoch { got: current, current })
    }

    pub(super) fn nearer_replica(&self, rack: &str, offset: i64, is_available: impl Fn(i32) -> bool) -> Option<i32> {
        // A follower may still have records that this leader has deleted, and may lack those that are uploaded.
        let is_on_followers =
            || offset >= self.log.local_start_offset().max(TieredLog(&self.log).uploaded_end_offset());
        if rack.is_empty() || !self.has_followers() || !self.leads() || !is_on_followers() {
            return None;
        }
        let image = self.context.quorum.image();
        let is_there =
            |broker: &i32| image.brokers.get(broker).is_some_and(|known| known.rack.as_deref() == Some(rack));
        if is_there(&self.context.me) {
            return None;
        }
        let followers = self.replica.lock().state.followers_at(offset);
        let near = followers.into_iter().filter(|(id, _)| is_there(id) && is_available(*id));
        // As in Kafka, the most caught-up one.
        near.max_by_key(|(_, end)| *end).map(|(id, _)| id)
    }

    pub(super) fn follower_is_at(self: &Arc<Self>, follower: FollowerId, log_start: i64, offset: i64, log_end: i64) {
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
            // The follower may have rejected a batch with a bad checksum. Verify the file again, since it may have been
            // damaged after this broker's last check.
            self.log.distrust(offset);
        }
        self.consider_isr();
    }

    /// Requests an ISR change from the controller if one is due.
    pub(super) fn consider_isr(self: &Arc<Self>) {
        if !self.leads() || !self.has_followers() {
            return;
        }
        if let Some(proposal) = self.propose_isr() {
            tokio::spawn(self.clone().change_isr(proposal));
        }
    }

    fn propose_isr(&self) -> Option<IsrProposal> {
        let image = self.context.quorum.image();
        let may_enter = |broker: i32, epoch: i64| {
            let registered = image.brokers.get(&broker).filter(|broker| broker.state == BrokerState::Active);
            registered.is_some_and(|broker| epoch == -1 || broker.epoch == epoch)
        };
        let mut replica = self.replica.lock();
        let limits = replica.limits;
        replica.state.propose_isr(limits, self.now(), may_enter)
    }

    async fn change_isr(self: Arc<Self>, mut proposal: IsrProposal) {
        loop {
            tracing::debug!(partition = %self.log.topic_partition(), isr = ?proposal.isr, "requesting an ISR change");
            let response = self.context.link.alter_isr(self.topic_id, self.index, proposal).await;
            let failed = matches!(response, IsrChangeResult::Lost | IsrChangeResult::Ineligible);
            self.update(|state| state.on_isr_response(response), None);
            if failed {
                sleep(PAUSE).await;
            }
            match self.propose_isr() {
                Some(next) => proposal = next,
                None => return,
            }
        }
    }
}
