//! One partition of which this broker holds a replica: what clients and coordinators do with it. Who leads it and how far it is committed is
//! decided in `roles`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, Ordering};

use bytes::Bytes;
use levada_env::time::{Duration, timeout};
use parking_lot::Mutex;
use uuid::Uuid;

use super::fetch_signal::{FetchSignal, GrowthMark, Watch, Watchers};
use super::growth::Growth;
use super::roles::Replica;
use super::waits::OffsetWaits;
use super::{ReplicaContext, ReplicaError};
use levada_broker_log::{
    AppendInfo, AppendOrigin, AppendRequest, FrameRoom, LogError, LogRead, PartitionLog, ReadLimits, TransactionGuard,
    ValidationRules,
};

/// How long a question for the end of a partition waits for a late lease.
const LEASE_PATIENCE: Duration = Duration::from_secs(2);

/// A replica of a partition, leader or follower.
pub struct Partition {
    pub(super) topic: Arc<str>,
    pub(super) topic_id: Uuid,
    pub(super) index: i32,
    pub(super) log: PartitionLog,
    pub(super) context: Arc<ReplicaContext>,
    /// Epoch of the newest leader that this replica knows.
    pub(super) leader_epoch: AtomicI32,
    /// The epoch in which this broker leads; -1 while it does not.
    pub(super) leads_in: AtomicI32,
    /// Where that epoch began.
    pub(super) epoch_start: AtomicI64,
    pub(super) high_watermark: AtomicI64,
    /// Whether other brokers hold it too.
    pub(super) has_followers: AtomicBool,
    /// The partition was deleted or is another broker's, or this broker stops.
    pub(super) is_gone: AtomicBool,
    /// The log has lost records and is to be copied again: see `repair`.
    pub(super) awaits_repair: AtomicBool,
    /// Followers have copied a hole of this log, for want of a better replica. Copying it back would only hide the loss.
    pub(super) has_spread_hole: AtomicBool,
    pub(super) replica: Mutex<Replica>,
    /// Held by the one change of role that is under way.
    pub(super) turn: tokio::sync::Mutex<()>,
    pub(super) watermark_waits: OffsetWaits,
    /// Producers with `acks=1` that wait for the in-sync followers.
    pub(super) in_sync_waits: OffsetWaits,
    /// DeleteRecords requests that wait for the followers.
    pub(super) deletion_waits: OffsetWaits,
    pub(super) growth: Growth,
    /// Fetches of consumers, which see what is committed.
    pub(super) watchers: Arc<Watchers>,
    /// Fetches of followers, which see all that is written.
    pub(super) copiers: Arc<Watchers>,
}

/// Who reads, and so how far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    /// A consumer: what is committed.
    Consumer,
    /// A consumer that reads committed transactions only: up to the last stable offset.
    Stable,
    /// A follower: everything.
    Follower,
}

/// How much to read.
#[derive(Debug, Clone, Copy)]
pub struct ReadOptions {
    /// Bytes wanted at most.
    pub max_bytes: usize,
    /// The first batch even if it is larger.
    pub at_least_one: bool,
    /// Ranges of segment files only: they hold no memory.
    pub from_files: bool,
}

/// Where the offsets of a partition are at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPosition {
    /// Exclusive: consumers see what is below.
    pub high_watermark: i64,
    /// First offset there is.
    pub log_start_offset: i64,
    /// Exclusive: below it every transaction is decided, and the marker that says so committed.
    pub last_stable_offset: i64,
}

/// An append that has been handed to the log.
pub struct PendingAppend {
    partition: Arc<Partition>,
    leader_epoch: i32,
    written: std::pin::Pin<Box<dyn Future<Output = Result<AppendInfo, LogError>> + Send>>,
}

impl PendingAppend {
    /// Wait for what `acks` asks for: -1 until the high watermark has passed the batch, 1 until the in-sync replicas have it
    /// on disk, however few they are (a duplicate waits too, invariant 1), 0 until it is written.
    pub async fn acknowledged(self, acks: i16) -> Result<AppendInfo, ReplicaError> {
        let info = self.written.await?;
        let end = info.last_offset + 1;
        match acks {
            -1 => self.partition.wait_committed(self.leader_epoch, end).await?,
            1 => {
                self.partition.log.wait_durable(end).await.map_err(|error| match error {
                    // The log was cut: another leader did not have the batch.
                    LogError::OffsetOutOfRange { .. } => ReplicaError::NotLeader,
                    error => error.into(),
                })?;
                self.partition.wait_in_sync(self.leader_epoch, end).await?;
                self.partition.still_leads(self.leader_epoch).await?;
            }
            _ => {}
        }
        Ok(info)
    }
}

/// Records that the leader has deleted.
pub struct PendingDeletion {
    partition: Arc<Partition>,
    leader_epoch: i32,
    log_start_offset: i64,
}

impl PendingDeletion {
    /// Waits until every replica that could be elected has deleted the records too, and returns the new log start offset.
    pub async fn replicated(self) -> Result<i64, ReplicaError> {
        let wait = self.partition.deletion_waits.register(self.leader_epoch, self.log_start_offset);
        self.partition.update(|_| {}, None);
        wait.passed().await.map(|()| self.log_start_offset)
    }
}

impl Partition {
    /// The topic's name.
    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// The topic's id.
    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// The partition's number.
    pub fn index(&self) -> i32 {
        self.index
    }

    /// The log, for offsets by time, epochs and sizes.
    pub fn log(&self) -> &PartitionLog {
        &self.log
    }

    /// Epoch of the newest leader that this broker knows, itself or another.
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch.load(Ordering::Acquire)
    }

    /// Whether this broker leads the partition.
    pub fn leads(&self) -> bool {
        self.leads_in.load(Ordering::Acquire) >= 0
    }

    /// Exclusive: consumers see what is below (invariant 2).
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.load(Ordering::Acquire)
    }

    /// Offsets as a fetch answer has them.
    pub fn position(&self) -> FetchPosition {
        let high_watermark = self.high_watermark();
        FetchPosition {
            high_watermark,
            last_stable_offset: self.log.last_stable_offset(high_watermark),
            log_start_offset: self.log.log_start_offset(),
        }
    }

    /// Whether the high watermark may still lie below what consumers were shown by the leader before: until it has passed the start of this
    /// leader's epoch.
    fn lags_behind_earlier_leader(&self) -> bool {
        self.leads() && self.high_watermark() < self.epoch_start.load(Ordering::Acquire)
    }

    /// Exclusive: no consumer has read past this offset, from this leader or an earlier one. A consumer that is given a lower end of its
    /// epoch takes the log for truncated and goes back (KIP-320).
    pub fn consumer_end(&self) -> i64 {
        self.high_watermark().max(self.epoch_start.load(Ordering::Acquire))
    }

    /// Whether other brokers hold the partition too.
    pub fn is_replicated(&self) -> bool {
        self.has_followers.load(Ordering::Acquire)
    }

    /// The high watermark to report to a follower whose epochs end at `epoch_end_offset` in this log.
    ///
    /// After a crash the high watermark is a checkpoint's, so records of earlier leaders above it may be committed. If some are of epochs
    /// that the follower lacks, it must not take over, which would discard them (invariant 1): see [`super::divergence`].
    pub fn high_watermark_for_diverged(&self, epoch_end_offset: i64) -> i64 {
        let has_later_epochs = self.epoch_start.load(Ordering::Acquire) > epoch_end_offset;
        if has_later_epochs { self.consumer_end() } else { self.high_watermark() }
    }

    /// Fails if the high watermark may be lower than one that clients have seen: this leader is too new (KIP-207), or it is cut off and
    /// may have a successor.
    pub async fn check_end_is_current(&self) -> Result<(), ReplicaError> {
        let epoch = self.leads_in.load(Ordering::Acquire);
        timeout(LEASE_PATIENCE, self.still_leads(epoch)).await.unwrap_or(Err(ReplicaError::NotLeader))?;
        if self.lags_behind_earlier_leader() { Err(ReplicaError::OffsetNotAvailable) } else { Ok(()) }
    }

    /// Compare the leader epoch a client knows with the current one (KIP-320); -1 is "does not know".
    pub fn check_epoch(&self, given: i32) -> Result<(), ReplicaError> {
        let current = self.leader_epoch();
        match given {
            -1 => Ok(()),
            got if got < current => Err(ReplicaError::FencedEpoch { got, current }),
            got if got > current => Err(ReplicaError::UnknownEpoch { got, current }),
            _ => Ok(()),
        }
    }

    /// Check batches and hand them to the log, once it has room for them: a slow disk pushes back here. They are queued
    /// when this resolves, in the order in which a caller makes and awaits its calls, and are then written whatever
    /// happens to the caller.
    pub async fn append(
        self: &Arc<Self>,
        batches: Bytes,
        rules: AppendRules,
        frame: &mut FrameRoom,
    ) -> Result<PendingAppend, ReplicaError> {
        self.append_in(None, batches, rules, frame).await
    }

    /// The same for a batch that may begin its producer's transaction here: `guard` was taken before the coordinator was asked.
    pub async fn append_in(
        self: &Arc<Self>,
        guard: Option<TransactionGuard>,
        batches: Bytes,
        rules: AppendRules,
        frame: &mut FrameRoom,
    ) -> Result<PendingAppend, ReplicaError> {
        let config = self.log.config();
        let validation = ValidationRules {
            zstd_allowed: rules.zstd_allowed,
            full: rules.full_validation,
            ..ValidationRules::new(&config, rules.now_ms, rules.origin)
        };
        let validated = self.log.validate(batches, &validation).await??.received_in(frame.frame_bytes());
        let permit = self.log.reserve_in(frame, validated.size()).await?;
        // After the waits: the log refuses the batches if somebody else leads by the time they are written (invariant 3).
        let leader_epoch = self.leads_in.load(Ordering::Acquire);
        if leader_epoch < 0 {
            return Err(ReplicaError::NotLeader);
        }
        if rules.acks == -1 {
            if rules.min_insync_replicas > 1 {
                self.check_in_sync(rules.min_insync_replicas)?;
            }
        } else if !self.surely_leads() {
            // Nobody but this broker would know of the batches.
            return Err(ReplicaError::NotLeader);
        }
        let request = match rules.origin {
            AppendOrigin::Coordinator => AppendRequest::coordinator(validated, leader_epoch),
            _ => {
                let has_taken_over = leader_epoch > 0 && self.is_replicated();
                let offset = has_taken_over.then(|| self.epoch_start.load(Ordering::Acquire));
                AppendRequest::leader(validated, leader_epoch).after_takeover(offset)
            }
        };
        let written = self.log.append(request.in_transaction(guard), permit);
        Ok(PendingAppend { partition: self.clone(), leader_epoch, written: Box::pin(written) })
    }

    /// Wait until consumers may see everything below `end_offset`.
    #[cfg(test)]
    pub(crate) async fn wait_high_watermark(&self, end_offset: i64) -> Result<(), ReplicaError> {
        self.wait_committed(self.leads_in.load(Ordering::Acquire), end_offset).await
    }

    /// Wait until everything below `end_offset` is committed that this broker appended as leader of `epoch`. Bound to the epoch: after another
    /// leader the same offsets may hold other records.
    async fn wait_committed(&self, epoch: i32, end_offset: i64) -> Result<(), ReplicaError> {
        // In this order: while the epoch stands, the high watermark was its own.
        let is_committed = || self.high_watermark() >= end_offset && self.leads_in.load(Ordering::Acquire) == epoch;
        if is_committed() {
            return Ok(());
        }
        let passed = self.watermark_waits.register(epoch, end_offset);
        // It may have moved between the look and the registration.
        if is_committed() {
            return Ok(());
        }
        passed.passed().await
    }

    /// Waits until the in-sync followers have what this leader of `epoch` appended below `end_offset`. Any of them may be made the leader
    /// at any moment, and the records must survive that (invariant 1).
    async fn wait_in_sync(&self, epoch: i32, end_offset: i64) -> Result<(), ReplicaError> {
        if !self.has_followers.load(Ordering::Acquire) {
            return Ok(());
        }
        let wait = self.in_sync_waits.register(epoch, end_offset);
        // The followers may have been faster than this broker's disk.
        self.update(|_| {}, None);
        wait.passed().await
    }

    /// Whether nobody else can have been elected without this broker's knowledge.
    fn surely_leads(&self) -> bool {
        !self.has_followers.load(Ordering::Acquire) || self.context.link.holds_lease()
    }

    /// Waits until that is sure; an error if somebody else leads after `epoch`.
    async fn still_leads(&self, epoch: i32) -> Result<(), ReplicaError> {
        if !self.surely_leads() {
            tokio::select! {
                biased;
                deposed = self.watermark_waits.register(epoch, i64::MAX).passed() => deposed?,
                () = self.context.link.lease() => {}
            }
        }
        if epoch >= 0 && self.leads_in.load(Ordering::Acquire) == epoch { Ok(()) } else { Err(ReplicaError::NotLeader) }
    }

    /// Read whole batches from `offset` on, below the high watermark. An offset between the high watermark and the log's
    /// end gives nothing yet.
    pub async fn read(&self, offset: i64, options: ReadOptions) -> Result<Option<LogRead>, ReplicaError> {
        self.read_as(Reader::Consumer, offset, options).await
    }

    /// The same as far as `reader` may see.
    pub async fn read_as(
        &self,
        reader: Reader,
        offset: i64,
        options: ReadOptions,
    ) -> Result<Option<LogRead>, ReplicaError> {
        let position = self.position();
        let log_end_offset = self.log.log_end_offset();
        if offset > log_end_offset && !(self.leads() && self.surely_leads()) {
            // The real leader may have the offset. OFFSET_OUT_OF_RANGE would reset the consumer's position.
            return Err(ReplicaError::NotLeader);
        }
        if offset < position.log_start_offset || offset > log_end_offset {
            let log_start_offset = position.log_start_offset;
            return Err(LogError::OffsetOutOfRange { offset, log_start_offset, log_end_offset }.into());
        }
        let end_offset = match reader {
            Reader::Consumer => position.high_watermark,
            Reader::Stable => position.last_stable_offset,
            Reader::Follower => log_end_offset,
        };
        if offset >= end_offset {
            return Ok(None);
        }
        let limits = ReadLimits { max_bytes: options.max_bytes, end_offset, at_least_one: options.at_least_one };
        let read = if options.from_files {
            self.log.read_from_files(offset, limits).await
        } else {
            self.log.read(offset, limits).await
        };
        Ok(Some(read?))
    }

    fn watchers_of(&self, reader: Reader) -> &Arc<Watchers> {
        match reader {
            Reader::Consumer | Reader::Stable => &self.watchers,
            Reader::Follower => &self.copiers,
        }
    }

    /// How far the partition has grown for `reader`, for [`Self::watch`]. To be taken before it is read.
    pub fn growth_mark(&self, reader: Reader) -> GrowthMark {
        self.watchers_of(reader).mark()
    }

    /// Add to `signal` what `reader` can see since `since` and from now on, up to `room` bytes; it is woken in any case
    /// when the partition goes or gets another leader. Ends when the answer is dropped.
    pub fn watch(&self, reader: Reader, signal: &FetchSignal, since: GrowthMark, room: u64) -> Watch {
        self.watchers_of(reader).add(signal, since, room)
    }

    /// Drop records below `offset` (-1: all that consumers can see). Followers do the same when they fetch next.
    pub async fn delete_records(self: &Arc<Self>, offset: i64) -> Result<PendingDeletion, ReplicaError> {
        let leader_epoch = self.leads_in.load(Ordering::Acquire);
        let config = self.log.config();
        if config.compact && !config.delete {
            return Err(ReplicaError::Policy("records of a topic that is only compacted cannot be deleted"));
        }
        let high_watermark = self.high_watermark();
        let offset = if offset == -1 { high_watermark } else { offset };
        if offset < 0 || offset > high_watermark {
            return Err(LogError::OffsetOutOfRange {
                offset,
                log_start_offset: self.log.log_start_offset(),
                log_end_offset: self.log.log_end_offset(),
            }
            .into());
        }
        let log_start_offset = self.log.delete_records_before(offset).await?;
        Ok(PendingDeletion { partition: self.clone(), leader_epoch, log_start_offset })
    }

    /// How many requests wait here: for the high watermark, and for more to fetch.
    #[cfg(test)]
    pub(super) fn waiting(&self) -> (usize, usize) {
        (self.watermark_waits.len(), self.watchers.len())
    }

    /// The partition is no longer here: whoever waits hears that it is gone.
    pub(super) fn close(&self) {
        self.is_gone.store(true, Ordering::Release);
        self.leads_in.store(-1, Ordering::Release);
        self.watermark_waits.fail(&ReplicaError::UnknownPartition);
        self.in_sync_waits.fail(&ReplicaError::UnknownPartition);
        self.deletion_waits.fail(&ReplicaError::UnknownPartition);
        self.changed();
    }

    /// Everybody who waits for records looks again.
    pub(super) fn changed(&self) {
        self.watchers.changed();
        self.copiers.changed();
    }
}

/// How an append is to be checked.
#[derive(Debug, Clone, Copy)]
pub struct AppendRules {
    /// Wall time.
    pub now_ms: i64,
    /// Whose batches they are.
    pub origin: AppendOrigin,
    /// What the producer waits for.
    pub acks: i16,
    /// `min.insync.replicas` of the topic.
    pub min_insync_replicas: usize,
    /// Whether the request's version knows zstd.
    pub zstd_allowed: bool,
    /// `record.validation=full`.
    pub full_validation: bool,
}
