//! Lets a new leader that may lack uploaded records continue after them, before it accepts a write (invariant 13).
//!
//! That concerns an unclean election, and a restored node whose epochs the operator has raised. Only such a partition waits
//! for the store, and it does so on a task of its own.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_broker_log::{LogError, TierMode};
use levada_broker_quorum::{PartitionImage, tiering};
use levada_broker_tier::{Rebuild, RemoteLog, TierError, Work};
use levada_env::Instant;
use levada_env::time::{Duration, sleep};

use crate::partition::Partition;
use crate::roles::Roles;

const RETRY: Duration = Duration::from_millis(500);

/// Makes this broker the leader of the epoch in `new`, or begins the search in the store that must precede that.
pub(super) async fn lead(partition: &Arc<Partition>, new: &PartitionImage) -> Result<(), LogError> {
    let epoch = new.leader_epoch;
    let may_lack_records =
        |remote: &&Arc<RemoteLog>| new.recovering || (epoch > 0 && epoch == remote.tier().config.min_leader_epoch);
    let remote = partition.remote().filter(may_lack_records);
    let Some(remote) = remote.filter(|_| partition.resumed_in.load(Ordering::Acquire) < epoch) else {
        return partition.roles.lead(new).await;
    };
    if partition.resumes_in.fetch_max(epoch, Ordering::AcqRel) < epoch {
        tokio::spawn(resume_and_lead(Arc::clone(partition), Arc::clone(remote), new.clone()));
    }
    Ok(())
}

async fn resume_and_lead(partition: Arc<Partition>, remote: Arc<RemoteLog>, new: PartitionImage) {
    let (roles, epoch, began) = (&partition.roles, new.leader_epoch, Instant::now());
    let mut rebuild = Rebuild::default();
    while is_elected(roles, epoch)
        && let Err(error) = resume(roles, &remote, &mut rebuild, epoch).await
    {
        // An empty log would set every uploaded record aside, so it waits for as long as the outage lasts.
        let is_empty = roles.log.log_end_offset() <= levada_topic_id::first_offset(roles.topic_id)
            && roles.log.config().tier_mode != TierMode::Disabled;
        if error.is_loss() || (!is_empty && began.elapsed() >= remote.tier().config.task_interval) {
            tracing::error!(partition = %roles.log.topic_partition(), %error, "leading without the uploaded records that this replica may lack");
            break;
        }
        remote.report(Work::Resume, Some(&error));
        sleep(RETRY).await;
    }
    remote.report(Work::Resume, None);
    partition.resumed_in.fetch_max(epoch, Ordering::AcqRel);
    // After a failure, the next request tries again and gets the error.
    if is_elected(roles, epoch) && roles.lead(&new).await.is_ok() {
        roles.consider_isr();
    }
}

/// Whether `epoch` is the newest one, and this broker has yet to lead in it.
fn is_elected(roles: &Roles, epoch: i32) -> bool {
    let image = roles.context.quorum.image();
    let state = image.topic_by_id(roles.topic_id).and_then(|topic| topic.partition(roles.index));
    !roles.is_gone() && roles.leader_epoch() < epoch && state.is_some_and(|state| state.leader_epoch <= epoch)
}

async fn resume(roles: &Roles, remote: &RemoteLog, rebuild: &mut Rebuild, epoch: i32) -> Result<(), TierError> {
    roles.log.begin_term(epoch);
    roles.log.settle(epoch).await?;
    remote.tier().expect_store(tiering::store_id(&roles.context.quorum.image()));
    let Some(resumption) = Box::pin(rebuild.resumption(remote, epoch)).await? else { return Ok(()) };
    let (_role_change, offset) = (roles.role_change.lock().await, resumption.offset());
    if is_elected(roles, epoch) && resumption.apply(&roles.log).await? {
        tracing::warn!(partition = %roles.log.topic_partition(), offset, "this replica lacks uploaded records; leading from their end");
        roles.update_high_watermark_from_leader(roles.leader_epoch(), offset);
    }
    Ok(())
}
