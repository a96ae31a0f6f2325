//! The background work of tiered storage: a task for each tiered partition, which is replaced when its role changes, and
//! the cleanup after deleted topics.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use levada_backoff::Backoff;
use levada_broker_log::{LogError, TierMode, TieredLog};
use levada_broker_quorum::{BoxFuture, MetadataImage, QuorumError, change, store_ownership, tiering};
use levada_broker_tier::{
    CloneWatch, Leader, Publisher, RemoteLog, Subject, Tier, TierError, UploadedEnd, Work, offload,
};
use levada_env::Instant;
use levada_env::time::{Duration, sleep, timeout};
use tokio::task::AbortHandle;
use uuid::Uuid;

use crate::context::ReplicaContext;
use crate::error::ReplicaError;
use crate::local_start::lowest_local_start;
use crate::manager::ReplicaManager;
use crate::partition::{Partition, ReadOptions};

/// How often roles and metadata are checked.
const TICK: Duration = Duration::from_millis(500);
/// The pause after a first failure.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// How long a deleted topic's prefix must stay empty before it is forgotten. Until then a late write may still arrive.
const PURGE_GRACE: Duration = Duration::from_secs(600);

/// Starts the work, if the broker has tiered storage. It ends with [`Tier::stop`].
pub fn start(manager: &Arc<ReplicaManager>) {
    let Some(tier) = manager.context.tier.clone() else { return };
    let (context, manager) = (Arc::clone(&manager.context), Arc::downgrade(manager));
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = tier.stopped() => {}
            () = record_location(&tier, &context) => {}
            () = watch_for_clones(&tier, &context) => {}
            () = supervise(&tier, manager) => {}
            () = purge_deleted(&tier, &context) => {}
        }
    });
}

/// Keeps this node's part of [`store_ownership`] current. It never returns.
async fn record_location(tier: &Tier, context: &ReplicaContext) {
    let Some(location) = tier.config.location else { return std::future::pending().await };
    let records =
        |image: &MetadataImage| store_ownership::update(image, context.me, location, tier.config.min_leader_epoch);
    loop {
        if !records(&context.quorum.image()).is_empty() {
            // The next round repeats a change that fails.
            let _ = change(&*context.quorum, |image| Ok::<_, QuorumError>((records(image), ()))).await;
        }
        sleep(TICK).await;
    }
}

/// Runs the [`CloneWatch`] from the cluster's first use of the store on. It never returns.
async fn watch_for_clones(tier: &Tier, context: &ReplicaContext) {
    if tier.config.location.is_none() {
        return std::future::pending().await;
    }
    while tiering::store_id(&context.quorum.image()).is_none() || !owns_store(context) || is_rehearsal(context) {
        sleep(TICK.min(tier.config.task_interval)).await;
    }
    tier.expect_store(tiering::store_id(&context.quorum.image()));
    let mut watch = CloneWatch::new(&context.quorum.image().cluster_id, context.me);
    loop {
        // The partitions and the checkpoints report an outage.
        if let Err(error) = Box::pin(watch.poll(tier)).await {
            tracing::debug!(%error, "cannot check whether this node has a clone");
        }
        sleep(tier.config.task_interval).await;
    }
}

fn owns_store(context: &ReplicaContext) -> bool {
    let location = context.tier.as_ref().and_then(|tier| tier.config.location);
    store_ownership::is_owner(&context.quorum.image(), context.me, location)
}

/// The task of a partition in one role. Dropping it ends the task.
struct Worker {
    partition: Arc<Partition>,
    role: (i32, i32),
    task: AbortHandle,
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.task.abort();
        if let Some(remote) = self.partition.remote() {
            let own = Subject::from(self.partition.log().topic_partition());
            remote.tier().problems.forget(|subject| *subject == own);
        }
    }
}

/// The newest leader epoch, and the one in which this broker leads or -1.
fn role_of(partition: &Partition) -> (i32, i32) {
    (partition.leader_epoch(), partition.roles.leads_in())
}

async fn supervise(tier: &Tier, manager: Weak<ReplicaManager>) {
    let mut workers: BTreeMap<(Uuid, i32), Worker> = BTreeMap::new();
    while let Some(loaded) = manager.upgrade().map(|manager| manager.all_loaded()) {
        workers.retain(|_, worker| !worker.partition.roles.is_gone() && role_of(&worker.partition) == worker.role);
        for partition in loaded {
            if let Some(remote) = partition.remote().filter(|_| !partition.roles.is_gone()).cloned() {
                workers.entry((partition.topic_id(), partition.index())).or_insert_with(|| {
                    let role = role_of(&partition);
                    let task = tokio::spawn(work(Arc::clone(&partition), remote, role.1)).abort_handle();
                    Worker { partition, role, task }
                });
            }
        }
        tier.release_idle_memory();
        sleep(TICK).await;
    }
}

async fn work(partition: Arc<Partition>, remote: Arc<RemoteLog>, leads_in: i32) {
    let with_store = async {
        if leads_in >= 0 && is_rehearsal(&partition.roles.context) {
            Box::pin(rehearse(&partition, &remote)).await;
        } else if leads_in >= 0 {
            let leader = Leadership { partition: Arc::clone(&partition), epoch: leads_in };
            Box::pin(raise_epoch(&partition, leads_in, remote.tier().config.min_leader_epoch)).await;
            Box::pin(lead(&partition, &remote, leader)).await;
        } else {
            Box::pin(follow(&partition, &remote)).await;
        }
    };
    tokio::join!(maintain(&partition, &remote), with_store, Box::pin(offload_segments(&partition, &remote, leads_in)));
}

fn is_rehearsal(context: &ReplicaContext) -> bool {
    levada_broker_quorum::recovered::rehearsal(&context.quorum.image()).is_some()
}

/// The leader of a rehearsal only reads its manifest.
async fn rehearse(partition: &Partition, remote: &RemoteLog) {
    let mut attempts = Attempts { partition, tier: remote.tier(), failures: 0 };
    while attempts.ended(remote.refresh().await).await.is_none() {}
}

/// Applies the local retention. It continues while uploads are slow or fail.
async fn offload_segments(partition: &Partition, remote: &RemoteLog, leads_in: i32) {
    loop {
        sleep(remote.tier().config.task_interval).await;
        let offloaded = offload(remote, partition.joining.held_from(leads_in, partition.roles.now())).await;
        remote.report(Work::Offload, offloaded.as_ref().err());
    }
}

/// The work that needs no store, and so continues during an outage.
async fn maintain(partition: &Partition, remote: &RemoteLog) {
    let log = TieredLog(partition.log());
    loop {
        sleep(remote.tier().config.task_interval).await;
        let expired = if !partition.leads() {
            Ok(())
        } else if log.0.config().tier_mode == TierMode::Disabled
            && let Some(start) = Box::pin(lowest_local_start(partition)).await
        {
            remote.delete_before(start).await.and(remote.expire().await)
        } else {
            remote.expire().await
        };
        let deleted = log.delete_old_segments().await;
        let rolled = if log.0.config().tier_mode == TierMode::Upload { log.roll_if_due().await } else { Ok(()) };
        match expired.and(deleted.and(rolled).map_err(TierError::from)) {
            Ok(())
            | Err(TierError::Log(LogError::Closed | LogError::LogDirOffline { .. } | LogError::StorageFull { .. })) => {
            }
            Err(error) => tracing::warn!(partition = %log.0.topic_partition(), %error, "retention failed"),
        }
    }
}

/// Reports the outcome of each attempt, and pauses after failures.
struct Attempts<'a> {
    partition: &'a Partition,
    tier: &'a Tier,
    failures: u32,
}

impl Attempts<'_> {
    async fn ended<T>(&mut self, result: Result<T, TierError>) -> Option<T> {
        self.tier.problems.report(self.partition.log().topic_partition(), Work::Manifest, result.as_ref().err());
        if result.is_ok() {
            self.failures = 0;
        } else {
            sleep(Backoff::new(FIRST_PAUSE, self.tier.config.task_interval.max(FIRST_PAUSE)).delay(self.failures))
                .await;
            self.failures = self.failures.saturating_add(1);
        }
        result.ok()
    }
}

/// Applies `remote.min.leader.epoch`. If that changes the epoch, this never returns, and the task is replaced.
async fn raise_epoch(partition: &Partition, epoch: i32, minimum: i32) {
    if epoch >= minimum {
        return;
    }
    let (context, id) = (&partition.roles.context, (partition.topic_id(), partition.index()));
    let decide = |image: &MetadataImage| {
        Ok::<_, QuorumError>((Vec::from_iter(tiering::raise_epoch(image, id, context.me, minimum)), ()))
    };
    loop {
        // The next round repeats a change that fails.
        let _ = change(&*context.quorum, decide).await;
        sleep(TICK).await;
    }
}

/// Ties the cluster to one store before its first manifest. Leaders with different stores may race for that, and the
/// metadata decides.
pub async fn bind_to_store(quorum: &dyn levada_broker_quorum::MetadataQuorum, tier: &Tier) -> Result<(), TierError> {
    let mut image = quorum.image();
    if tiering::store_id(&image).is_none() {
        let id = tier.identify_store().await?;
        let decide =
            |image: &MetadataImage| Ok::<_, QuorumError>((Vec::from_iter(tiering::choose_store(image, id)), ()));
        ((), image) = change(quorum, decide).await.map_err(|_| TierError::NotLeader)?;
    }
    tier.expect_store(tiering::store_id(&image));
    Ok(())
}

async fn lead(partition: &Partition, remote: &Arc<RemoteLog>, leader: Leadership) {
    let epoch = leader.epoch;
    let mut publisher = Publisher::new(Arc::clone(remote), leader);
    let mut attempts = Attempts { partition, tier: remote.tier(), failures: 0 };
    loop {
        let step = async {
            bind_to_store(&*partition.roles.context.quorum, remote.tier()).await?;
            let stepped = publisher.step().await;
            if matches!(stepped, Ok(_) | Err(TierError::Fenced { .. })) {
                record_fencing(partition, epoch, stepped.is_err()).await;
            }
            stepped
        };
        if attempts.ended(step.await).await == Some(false) {
            sleep(remote.tier().config.task_interval).await;
        }
    }
}

/// Keeps in the metadata whether another writer has the partition's manifest. That outlasts a restart, and the topic.
async fn record_fencing(partition: &Partition, epoch: i32, is_fenced: bool) {
    let (quorum, id) = (&*partition.roles.context.quorum, (partition.topic_id(), partition.index()));
    let record = |image: &MetadataImage| tiering::set_fenced(image, id, epoch, is_fenced);
    if record(&quorum.image()).is_some() {
        // The next step repeats a change that fails.
        let _ = change(quorum, |image| Ok::<_, QuorumError>((Vec::from_iter(record(image)), ()))).await;
    }
}

async fn follow(partition: &Arc<Partition>, remote: &RemoteLog) {
    let (log, mut requests) = (TieredLog(partition.log()), partition.continue_at.subscribe());
    let mut attempts = Attempts { partition, tier: remote.tier(), failures: 0 };
    loop {
        remote.tier().expect_store(tiering::store_id(&partition.roles.context.quorum.image()));
        let request = *requests.borrow_and_update();
        let may_be_outdated = remote.uploaded_end_offset().is_none() || log.0.config().tier_mode == TierMode::Upload;
        let result = match request.filter(|request| partition.must_continue_after(*request)) {
            Some((epoch, end)) => continue_after(partition, remote, epoch, end).await,
            None if remote.is_contradicted() => remote.refresh().await,
            None if may_be_outdated => refresh_if_useful(log, remote).await,
            None => Ok(()),
        };
        if attempts.ended(result).await.is_some() {
            let _ = timeout(remote.tier().config.task_interval, requests.changed()).await;
        }
    }
}

/// A request costs money, so a follower sends none while it has no segment that it could delete.
async fn refresh_if_useful(log: TieredLog<'_>, remote: &RemoteLog) -> Result<(), TierError> {
    let start = log.uploaded_end_offset();
    let Some((end, _)) = log.closed_segments_after(start).first().copied() else { return Ok(()) };
    if end <= log.delayed_from(start).await? { remote.refresh().await } else { Ok(()) }
}

/// Replaces the log of a follower with an empty one that continues after the uploaded records.
async fn continue_after(
    partition: &Arc<Partition>,
    remote: &RemoteLog,
    epoch: i32,
    end: UploadedEnd,
) -> Result<(), TierError> {
    let (resumption, roles) = (remote.resumption(end).await?, Arc::clone(&partition.roles));
    // A task of its own, because this one may be aborted between the change of the log and that of the replica.
    let replace = tokio::spawn(async move {
        let _role_change = roles.role_change.lock().await;
        if roles.follows_in(epoch) && resumption.apply(&roles.log).await? {
            tracing::info!(partition = %roles.log.topic_partition(), offset = end.offset, "replicating the partition from the end of its uploaded records");
            roles.truncated(end.offset);
            roles.update_high_watermark_from_leader(epoch, end.offset);
        }
        Ok(())
    });
    replace.await.unwrap_or(Err(LogError::Closed.into()))
}

struct Leadership {
    partition: Arc<Partition>,
    epoch: i32,
}

impl Leader for Leadership {
    fn epoch(&self) -> i32 {
        self.epoch
    }

    fn is_current(&self) -> bool {
        self.partition.roles.leads_in() == self.epoch && self.partition.roles.context.link.holds_lease()
    }

    fn is_standalone(&self) -> bool {
        !self.partition.roles.context.quorum.image().is_cluster()
    }

    fn owns_store(&self) -> bool {
        owns_store(&self.partition.roles.context)
    }

    fn was_fenced(&self) -> bool {
        let id = (self.partition.topic_id(), self.partition.index());
        tiering::is_partition_fenced(&self.partition.roles.context.quorum.image(), id)
    }

    fn knows_writer(&self, process: i64) -> bool {
        tiering::knows_writer(&self.partition.roles.context.quorum.image(), process)
    }

    fn record_writer(&self, process: i64) -> BoxFuture<'_, Result<(), TierError>> {
        Box::pin(async move {
            let decide = |image: &MetadataImage| Ok::<_, QuorumError>((tiering::record_writer(image, process), ()));
            change(&*self.partition.roles.context.quorum, decide).await.map(drop).map_err(|_| TierError::NotLeader)
        })
    }

    fn read(&self, offset: i64, max_bytes: usize) -> BoxFuture<'_, Result<Vec<Bytes>, TierError>> {
        Box::pin(async move {
            let (partition, log) = (&self.partition, self.partition.log());
            let read = partition.read(offset, ReadOptions { max_bytes, at_least_one: true, from_files: false }).await;
            // Even a replica that is offline may have the records, and could not serve them once a loss marker is uploaded.
            if partition.is_replicated() && log.first_hole_after(offset).is_some() {
                return Err(TierError::Incomplete);
            }
            match read {
                // No batch with more to come means that no file could be opened, and not that the log has a gap.
                Ok(Some(read)) if read.data.is_empty() && read.more => Err(TierError::Busy),
                Ok(Some(read)) => Ok(log.materialise(read.data).await?),
                Err(ReplicaError::Log(error)) => Err(error.into()),
                Ok(None) | Err(_) => Err(TierError::NotLeader),
            }
        })
    }
}

/// Empties the prefixes of deleted topics, on the controller. Only a record in the metadata makes it delete anything.
async fn purge_deleted(tier: &Tier, context: &ReplicaContext) {
    let mut empty_since: BTreeMap<Uuid, Instant> = BTreeMap::new();
    loop {
        sleep(tier.config.task_interval).await;
        let (image, is_controller) = (context.quorum.image(), context.quorum.controller_id() == context.me);
        let is_deleted = |id: &Uuid| is_controller && image.topic_by_id(*id).is_none();
        let deleted: Vec<Uuid> = image.remote_prefixes().filter(is_deleted).collect();
        empty_since.retain(|id, _| deleted.contains(id));
        tier.problems.forget(|subject| matches!(subject, Subject::DeletedTopic(id) if !deleted.contains(id)));
        tier.expect_store(tiering::store_id(&image));
        for topic_id in deleted {
            let knows_writer = |process| tiering::knows_writer(&image, process);
            let purged = tier.purge(topic_id, tiering::is_fenced(&image) || !owns_store(context), knows_writer).await;
            tier.problems.report(Subject::DeletedTopic(topic_id), Work::Delete, purged.as_ref().err());
            match purged {
                Ok(false) if empty_since.entry(topic_id).or_insert_with(Instant::now).elapsed() >= PURGE_GRACE => {
                    let decide =
                        |image: &MetadataImage| Ok::<_, QuorumError>((tiering::forget_prefix(image, topic_id), ()));
                    let _ = change(&*context.quorum, decide).await;
                }
                Ok(false) | Err(_) => {}
                Ok(true) => _ = empty_since.remove(&topic_id),
            }
        }
    }
}
