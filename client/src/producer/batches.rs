//! An idempotent producer of ready-built batches.
//!
//! The owner drives the producer. [`BatchProducer::send`] submits a batch at once if the in-flight limit allows it.
//! [`BatchProducer::poll`] processes responses, retries failed batches, and submits queued ones. Nothing runs in the
//! background, so an owner that stops polling stops writing.
//!
//! - The batches of a partition reach the log in the order in which they were sent, without loss or duplicates, even
//!   across retries. Sequence numbers are assigned in that order, after the compression, and kept ([`PartitionQueue`]).
//! - Every submission runs inside the owner's [`Gate`], which can be closed permanently. A batch may also have an owner
//!   of its own, whose gate applies too ([`BatchProducer::send_owned`]).
//! - `acks=all` always.
//! - In a transaction, one rejected batch fails all batches that are not submitted yet.

use super::{
    Gate, ProducerOptions,
    compression::{self, Codec, Compressed},
    partition::{self, Outcome, PartitionQueue},
    producer_id::ProducerId,
    stamp, submit,
    transaction::Transaction,
};
use crate::{
    BoxFuture, ClientError, Transport, group_metadata::GroupMetadata, metadata::Topic, offsets::CommittedOffset,
};
use bytes::Bytes;
use levada_env::Instant;
use levada_kafka_wire::{ErrorCode, records::RecordBatchBuilder};
use levada_pool::Job;
use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

/// The unused capacity that a batch's buffer may have, in addition to a quarter of the batch's size.
const MAX_UNUSED_BYTES: usize = 4096;

/// The size at which a request with several batches accepts no further batch.
const SHARED_REQUEST_BYTES: usize = 1 << 20;

const NOT_TRANSACTIONAL: ClientError =
    ClientError::Transaction("the producer has no transactions: set transactional.id");

/// Decides, from its topic, whether the next batch is compressed transparently.
pub(super) type TransparentCompression = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// A batch that has failed this often is logged, but a producer logs only one in each interval.
const ATTEMPTS_BEFORE_WARNING: u32 = 5;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A partition that a producer has opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Slot(usize);

impl Slot {
    /// Its index. Slots are numbered from 0 in the order in which they were opened.
    pub fn index(self) -> usize {
        self.0
    }
}

/// The outcome of a batch.
#[derive(Debug)]
pub struct Completion {
    /// The number that the owner gave the batch.
    pub tag: u64,
    /// The partition it was for.
    pub slot: Slot,
    /// How many records it holds.
    pub records: usize,
    /// The number of bytes it counted for in [`BatchProducer::in_flight_bytes`].
    pub bytes: usize,
    /// The offset of its first record, or the error with which it failed permanently.
    pub result: Result<i64, ClientError>,
    /// The batch's buffer, if it is no longer shared.
    pub buffer: Option<Vec<u8>>,
}

pub(super) struct Partition {
    topic: Arc<str>,
    topic_id: uuid::Uuid,
    index: i32,
    pub(super) queue: PartitionQueue,
    /// When its batches may be retried.
    retry_at: Option<Instant>,
}

/// A sent batch that is not in its partition's queue yet. It has no sequence, so retries and new producer ids ignore it.
struct Compressing {
    job: Job<Compressed>,
    slot: Slot,
    tag: u64,
    owner: Option<Arc<dyn Gate>>,
    records: usize,
    uncompressed_bytes: usize,
    is_transparent: bool,
}

struct InFlight {
    /// The slot and the number of each batch in the request.
    batches: Vec<(usize, u64)>,
    response: BoxFuture<'static, Vec<Outcome>>,
}

/// An idempotent producer of ready-built batches. Its owner drives it by polling.
pub struct BatchProducer {
    transport: Arc<dyn Transport>,
    gate: Arc<dyn Gate>,
    runtime: tokio::runtime::Handle,
    options: ProducerOptions,
    id: ProducerId,
    /// `None` without `transactional.id`.
    pub(super) transaction: Option<Transaction>,
    partitions: Vec<Partition>,
    slots: HashMap<(Arc<str>, i32), Slot>,
    /// The slots that may have a batch to submit. A producer with many partitions visits only these.
    submittable: BTreeSet<usize>,
    /// The slots that have used sequence numbers since the last transaction ended.
    used: BTreeSet<usize>,
    /// In the order in which they were sent.
    compressing: VecDeque<Compressing>,
    in_flight: Vec<InFlight>,
    in_flight_bytes: usize,
    /// Gates of batches that have owners of their own, by the batch's number.
    owners: HashMap<u64, Arc<dyn Gate>>,
    /// A timer for the earliest retry.
    retry: Option<(Instant, BoxFuture<'static, ()>)>,
    /// Topics whose metadata is being refreshed. Nothing is submitted for them meanwhile.
    refreshes: Vec<(Arc<str>, BoxFuture<'static, Vec<Topic>>)>,
    completed: Vec<Completion>,
    next_batch: u64,
    /// When a failing batch was last logged.
    warned_at: Option<Instant>,
    /// Buffers that the next sends return. Each batch adds at most one.
    spare: Vec<Vec<u8>>,
    pub(super) transparent_compression: Option<TransparentCompression>,
    /// The level of `options.compression`; `None` for its default.
    pub(super) compression_level: Option<i32>,
    revoked: bool,
    /// Whether sent batches wait for [`BatchProducer::release`].
    is_holding: bool,
}

impl BatchProducer {
    /// Gets a producer id from the broker, waiting up to `deadline`. Timers run on `runtime`.
    pub async fn connect(
        transport: Arc<dyn Transport>,
        gate: Arc<dyn Gate>,
        runtime: tokio::runtime::Handle,
        options: ProducerOptions,
        deadline: Duration,
    ) -> Result<Self, ClientError> {
        let (transaction, id) = match options.transactional_id.clone() {
            Some(name) => {
                let init = Transaction::init(transport.clone(), gate.clone(), name, &options);
                let (transaction, id) = Box::pin(init).await?;
                (Some(transaction), ProducerId::new(id))
            }
            None => (None, ProducerId::init(&*transport, deadline).await?),
        };
        Ok(Self {
            transport,
            gate,
            runtime,
            options,
            id,
            transaction,
            partitions: Vec::new(),
            slots: HashMap::new(),
            submittable: BTreeSet::new(),
            used: BTreeSet::new(),
            compressing: VecDeque::new(),
            in_flight: Vec::new(),
            in_flight_bytes: 0,
            owners: HashMap::new(),
            retry: None,
            refreshes: Vec::new(),
            completed: Vec::new(),
            warned_at: None,
            next_batch: 0,
            spare: Vec::new(),
            transparent_compression: None,
            compression_level: None,
            revoked: false,
            is_holding: false,
        })
    }

    /// Registers a partition. Opening it again returns the same slot.
    pub fn open(&mut self, topic: &Topic, partition: i32) -> Slot {
        let slot = *self.slots.entry((topic.name.clone(), partition)).or_insert(Slot(self.partitions.len()));
        if slot.0 < self.partitions.len() {
            return slot;
        }

        self.partitions.push(Partition {
            topic: topic.name.clone(),
            topic_id: topic.id,
            index: partition,
            queue: PartitionQueue::new(self.options.max_in_flight.clamp(1, 5)),
            retry_at: None,
        });
        slot
    }

    /// Queues a batch, and submits it as soon as possible. `tag` is returned in the batch's completion. If the buffer
    /// is much larger than the batch, it is returned at once, because keeping the batch would retain the whole buffer.
    pub fn send(&mut self, slot: Slot, builder: RecordBatchBuilder, tag: u64) -> Result<Option<Vec<u8>>, ClientError> {
        self.send_owned(slot, builder, tag, None)
    }

    /// Like [`BatchProducer::send`], but each submission of this batch, including retries, must also pass `owner`. Once
    /// that gate is closed the batch fails with [`ClientError::Revoked`], and the producer continues.
    #[expect(clippy::unnecessary_wraps, reason = "programs written against earlier releases expect it")]
    pub fn send_owned(
        &mut self,
        slot: Slot,
        builder: RecordBatchBuilder,
        tag: u64,
        owner: Option<Arc<dyn Gate>>,
    ) -> Result<Option<Vec<u8>>, ClientError> {
        self.compress(slot, builder, tag, owner, true);
        self.await_compression();
        Ok(self.spare.pop())
    }

    /// Sets the codec of the batches that are sent from now on.
    pub fn set_compression(&mut self, codec: levada_kafka_wire::records::Compression) {
        self.options.compression = codec;
    }

    /// Like [`Self::send`], for a batch that others will follow. If the process has a pool, the batch is compressed there,
    /// and a later call submits it.
    pub(super) fn send_ahead(&mut self, slot: Slot, builder: RecordBatchBuilder, tag: u64) -> Option<Vec<u8>> {
        self.compress(slot, builder, tag, None, false);
        self.submit_compressed(0);
        self.spare.pop()
    }

    /// Blocks until all sent batches are compressed, and submits them as soon as possible.
    pub(super) fn await_compression(&mut self) {
        self.submit_compressed(self.compressing.len());
    }

    fn compress(
        &mut self,
        slot: Slot,
        mut builder: RecordBatchBuilder,
        tag: u64,
        owner: Option<Arc<dyn Gate>>,
        is_awaited: bool,
    ) {
        let Some(partition) = self.partitions.get(slot.0) else { return };
        let is_transparent = self.transparent_compression.as_ref().is_some_and(|applies| applies(&partition.topic));
        let codec = if is_transparent {
            Codec::Transparent
        } else {
            Codec::Configured(self.options.compression, self.compression_level)
        };

        builder.set_transactional(self.transaction.is_some());
        let records = builder.count().max(0) as usize;
        let uncompressed_bytes = builder.size();
        let job = compression::start(builder, codec, is_awaited);

        self.in_flight_bytes += uncompressed_bytes;
        self.compressing.push_back(Compressing { job, slot, tag, owner, records, uncompressed_bytes, is_transparent });
    }

    /// Queues the leading batches that are compressed, and blocks for at least `min_batches`.
    fn submit_compressed(&mut self, min_batches: usize) {
        let mut count = 0;
        while let Some(batch) = self.compressing.pop_front_if(|batch| count < min_batches || !batch.job.is_pending()) {
            self.enqueue(batch);
            count += 1;
        }

        if count > 0 && !self.is_holding {
            self.submit_all();
        }
    }

    /// Gives a batch its sequence, and adds it to its partition's queue.
    fn enqueue(&mut self, compressing: Compressing) {
        let Compressing { job, slot, tag, owner, records, uncompressed_bytes, is_transparent } = compressing;
        let Compressed { batch, mut spare } = job.join();
        self.in_flight_bytes -= uncompressed_bytes;

        let Some(partition) = self.partitions.get_mut(slot.0) else { return };
        let mut batch = match batch {
            Ok(batch) => batch,
            Err(error) => {
                let error = ClientError::CorruptRecords {
                    topic: partition.topic.to_string(),
                    partition: partition.index,
                    offset: -1,
                    cause: error.to_string(),
                };
                if let Some(transaction) = &mut self.transaction {
                    transaction.fail(error.clone());
                }

                let bytes = uncompressed_bytes;
                self.completed.push(Completion { tag, slot, records, bytes, result: Err(error), buffer: None });
                return;
            }
        };

        self.submittable.insert(slot.0);
        self.used.insert(slot.0);

        let sequence = partition.queue.reserve(records);
        batch.set_producer(self.id.id, self.id.epoch, stamp::wire_sequence(sequence));
        let buffer = batch.finish();

        let bytes = if buffer.capacity() > buffer.len() + buffer.len() / 4 + MAX_UNUSED_BYTES {
            let copy = Bytes::copy_from_slice(&buffer);
            spare = std::cmp::max_by_key(spare, buffer, Vec::capacity);
            copy
        } else {
            Bytes::from(buffer)
        };
        if spare.capacity() > 0 {
            self.spare.push(spare);
        }

        // The owner keeps state for each record in flight, so transparent compression must not raise their number.
        let counted_bytes = if is_transparent { uncompressed_bytes } else { bytes.len() };
        self.in_flight_bytes += counted_bytes;
        self.next_batch += 1;
        self.owners.extend(owner.map(|owner| (self.next_batch, owner)));
        partition.queue.push(partition::Batch {
            id: self.next_batch,
            tag,
            bytes,
            counted_bytes,
            sequence,
            records,
            attempts: 0,
            ambiguous: false,
            stale: false,
            first_sent: None,
        });
    }

    /// Holds back the next batches of a transaction, so that they can share a request. The coordinator adds all
    /// partitions of one request to the transaction with a single write.
    pub(super) fn hold(&mut self) {
        self.is_holding = self.transaction.as_ref().is_some_and(|transaction| transaction.failure().is_none());
    }

    /// Submits the batches that were held back, in shared requests.
    pub(super) fn release(&mut self) {
        if std::mem::take(&mut self.is_holding) {
            self.submit_all();
        }
    }

    /// Submits the next batch of each partition, in shared requests.
    fn submit_shared(&mut self) {
        let (mut batches, mut entries, mut bytes) = (Vec::new(), Vec::new(), 0);
        for index in self.submittable.clone() {
            if bytes >= SHARED_REQUEST_BYTES {
                self.hand_over(std::mem::take(&mut batches), std::mem::take(&mut entries), None);
                bytes = 0;
            }
            if !self.revoked
                && let Some((batch, entry)) = self.next_batch_of(index)
            {
                bytes += entry.batch.len();
                batches.push((index, batch));
                entries.push(entry);
            }
        }
        if !batches.is_empty() {
            self.hand_over(batches, entries, None);
        }
    }

    /// Adds a group's offsets to the transaction.
    pub(super) async fn send_offsets(
        &mut self,
        offsets: &[CommittedOffset],
        group: &GroupMetadata,
    ) -> Result<(), ClientError> {
        let transaction = self.transaction.as_mut().ok_or(NOT_TRANSACTIONAL)?;
        if offsets.is_empty() {
            return Ok(());
        }
        transaction.send_offsets((self.id.id, self.id.epoch), offsets, group).await
    }

    /// Commits or aborts, once all batches are completed. Sequences start at 0 again in the next epoch.
    pub(super) async fn end_transaction(&mut self, commits: bool) -> Result<(), ClientError> {
        let transaction = self.transaction.as_mut().ok_or(NOT_TRANSACTIONAL)?;
        if transaction.is_open() {
            self.id = ProducerId::new(transaction.end((self.id.id, self.id.epoch), commits).await?);
            self.used.retain(|slot| {
                let Some(partition) = self.partitions.get_mut(*slot) else { return false };
                partition.queue.restart();
                !partition.queue.is_empty()
            });
        }
        Ok(())
    }

    /// Bytes sent and not completed.
    pub fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Whether every batch sent is completed.
    pub fn is_idle(&self) -> bool {
        self.in_flight_bytes == 0
    }

    /// Whether the partition has nothing submitted or waiting.
    pub fn is_slot_idle(&self, slot: Slot) -> bool {
        self.partitions.get(slot.0).is_none_or(|partition| partition.queue.is_empty())
            && self.compressing.iter().all(|batch| batch.slot != slot)
    }

    /// Frees batch buffers once the producer is idle.
    pub fn release_idle_memory(&mut self) {
        self.spare = Vec::new();
    }

    /// Takes the batches that have completed since the last call.
    pub fn take_completed(&mut self) -> Vec<Completion> {
        std::mem::take(&mut self.completed)
    }

    /// Processes the responses that have arrived, without waiting.
    pub fn try_progress(&mut self) {
        let _ = self.poll(&mut Context::from_waker(Waker::noop()));
    }

    /// Processes responses, and submits the batches that have become ready. Returns `Ready` when a batch has completed,
    /// or when the gate is closed.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let runtime = self.runtime.clone();
        let _entered = runtime.enter();

        self.submit_compressed(0);
        loop {
            let mut moved = self.poll_responses(context);
            moved |= self.poll_timers(context);
            moved |= self.id.poll(context, &self.transport, &mut self.partitions, self.in_flight.is_empty());
            if moved {
                self.submit_all();
            } else {
                break;
            }
        }
        if self.completed.is_empty() && !self.revoked { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Waits until a batch completes. Returns at once if none is in flight.
    pub async fn progress(&mut self) {
        if self.is_idle() && self.completed.is_empty() {
            return;
        }

        // A job wakes nobody, so the wait below needs a batch in a queue.
        self.submit_compressed(1);
        std::future::poll_fn(|context| self.poll(context)).await;
    }

    /// Whether the gate was found closed. Nothing is sent after that.
    pub fn is_revoked(&self) -> bool {
        self.revoked
    }

    /// Polls the requests in flight inside the gate, because a transport may submit a request at a later poll than the
    /// first (invariant 8).
    fn poll_responses(&mut self, context: &mut Context<'_>) -> bool {
        let mut responses = Vec::new();
        let gate = self.gate.clone();
        let passed = gate.pass(&mut || {
            self.in_flight.retain_mut(|flight| match flight.response.as_mut().poll(context) {
                Poll::Pending => true,
                Poll::Ready(outcomes) => {
                    responses.extend(flight.batches.drain(..).zip(outcomes));
                    false
                }
            });
        });
        self.revoked |= !passed;
        let moved = !responses.is_empty();
        for ((slot, batch), outcome) in responses {
            self.on_response(slot, batch, outcome);
        }
        moved
    }

    fn poll_timers(&mut self, context: &mut Context<'_>) -> bool {
        let mut moved = false;
        if let Some((_, retry)) = &mut self.retry
            && retry.as_mut().poll(context).is_ready()
        {
            self.retry = None;
            moved = true;
        }
        let mut found = Vec::new();
        self.refreshes.retain_mut(|(_, refresh)| match refresh.as_mut().poll(context) {
            Poll::Ready(topics) => {
                found.extend(topics);
                moved = true;
                false
            }
            Poll::Pending => true,
        });
        for topic in found {
            let same = self.partitions.iter_mut().filter(|partition| partition.topic == topic.name);
            same.for_each(|partition| partition.topic_id = topic.id);
        }
        moved
    }

    fn on_response(&mut self, slot: usize, batch: u64, outcome: Outcome) {
        let Some(partition) = self.partitions.get_mut(slot) else { return };
        self.submittable.insert(slot);

        let outcome = match (outcome, self.options.delivery_timeout) {
            (Outcome::Retry { error, ambiguous }, Some(timeout))
                if partition.queue.age(batch).is_some_and(|age| age >= timeout) =>
            {
                Outcome::Rejected { error, ambiguous }
            }
            (outcome, _) => outcome,
        };
        if let Outcome::Retry { error, .. } = &outcome {
            let (topic, number, attempts) = (&partition.topic, partition.index, partition.queue.attempts(batch));
            // An outage or a full disk fails the batches of all partitions alike.
            if attempts >= ATTEMPTS_BEFORE_WARNING && self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                self.warned_at = Some(Instant::now());
                tracing::warn!(%topic, partition = number, attempts, %error, "produce still fails; retrying");
            } else {
                tracing::debug!(%topic, partition = number, attempts, %error, "produce failed; retrying");
            }
            if matches!(
                error.code(),
                Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId | ErrorCode::InconsistentTopicId)
            ) && !self.refreshes.iter().any(|(refreshed, _)| refreshed == topic)
            {
                let refresh = submit::refresh(self.transport.clone(), topic.clone(), self.options.create_topics);
                self.refreshes.push((topic.clone(), refresh));
            }
            partition.retry_at = Some(Instant::now() + submit::backoff(attempts));
        }
        let error = outcome.error().cloned();
        let response = partition.queue.on_response(batch, outcome);
        if let Some(transaction) = &mut self.transaction {
            // A transaction can't continue under a new producer id, or without one of its batches.
            if let Some(error) = error.filter(|_| response.needs_new_producer || response.finished.is_some()) {
                transaction.fail(error);
            }
        } else if response.needs_new_producer {
            self.id.renew();
        }
        if let Some((batch, result)) = response.finished {
            self.owners.remove(&batch.id);
            let bytes = batch.counted_bytes;
            self.in_flight_bytes = self.in_flight_bytes.saturating_sub(bytes);
            self.completed.push(Completion {
                tag: batch.tag,
                slot: Slot(slot),
                records: batch.records,
                bytes,
                result,
                buffer: batch.bytes.is_unique().then(|| Vec::from(batch.bytes)),
            });
        }
    }

    fn submit_all(&mut self) {
        if self.id.is_renewing() || self.revoked {
            return;
        }

        // Each request may cost a write of the transaction's whole list of partitions, and so may each retry.
        if self.transaction.is_some() && self.owners.is_empty() {
            self.submit_shared();
        }
        for index in self.submittable.clone() {
            while !self.revoked && self.submit_one(index) {}
        }
        self.submittable
            .retain(|slot| self.partitions.get(*slot).is_some_and(|partition| partition.queue.has_waiting()));

        let waiting = self.submittable.iter().filter_map(|slot| self.partitions.get(*slot));
        let waits = |partition: &&Partition| !self.refreshes.iter().any(|(topic, _)| *topic == partition.topic);
        let first = waiting.filter(waits).filter_map(|partition| partition.retry_at).min();
        if let Some(first) = first
            && self.retry.as_ref().is_none_or(|(armed, _)| first < *armed)
        {
            // `send` may be called from a thread outside of the runtime.
            let _entered = self.runtime.enter();
            self.retry = Some((first, Box::pin(levada_env::time::sleep_until(first))));
        }
    }

    fn submit_one(&mut self, index: usize) -> bool {
        let Some((batch, entry)) = self.next_batch_of(index) else { return false };
        let owner = self.owners.get(&batch).cloned();
        self.hand_over(vec![(index, batch)], vec![entry], owner);
        true
    }

    /// Moves the next batch of a partition into flight, if it may be submitted now.
    fn next_batch_of(&mut self, index: usize) -> Option<(u64, submit::Entry)> {
        let partition = self.partitions.get_mut(index)?;
        let now = Instant::now();
        if partition.retry_at.is_some_and(|at| at > now)
            || self.refreshes.iter().any(|(topic, _)| *topic == partition.topic)
        {
            return None;
        }
        partition.retry_at = None;
        let stamp = |bytes: &Bytes, sequence| stamp::restamped(bytes, self.id.id, self.id.epoch, sequence);
        let batch = partition.queue.next(now, stamp)?;
        let (topic, topic_id) = (partition.topic.clone(), partition.topic_id);
        Some((batch.id, submit::Entry { topic, topic_id, partition: partition.index, batch: batch.bytes.clone() }))
    }

    /// Sends one request inside the gates.
    fn hand_over(&mut self, batches: Vec<(usize, u64)>, entries: Vec<submit::Entry>, owner: Option<Arc<dyn Gate>>) {
        if let Some(error) = self.transaction.as_ref().and_then(Transaction::failure).cloned() {
            return self.reject(batches, &error);
        }
        let runtime = self.runtime.clone();
        let _entered = runtime.enter();
        let transactional_id = self.transaction.as_ref().map(|transaction| transaction.id.clone());
        let mut response =
            submit::submit(self.transport.clone(), transactional_id, entries, self.options.request_timeout);
        let mut polled = Poll::Pending;
        // This poll submits the request. A later poll by the owner registers the real waker.
        let mut first_poll = || polled = response.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let mut owned = true;
        let passed = self.gate.pass(&mut || match &owner {
            Some(owner) => owned = owner.pass(&mut first_poll),
            None => first_poll(),
        });
        match polled {
            _ if !passed => self.revoked = true,
            _ if !owned => self.reject(batches, &ClientError::Revoked),
            Poll::Ready(outcomes) => {
                for ((slot, batch), outcome) in batches.into_iter().zip(outcomes) {
                    self.on_response(slot, batch, outcome);
                }
            }
            Poll::Pending => self.in_flight.push(InFlight { batches, response }),
        }
    }

    /// Fails batches that were not sent.
    fn reject(&mut self, batches: Vec<(usize, u64)>, error: &ClientError) {
        for (slot, batch) in batches {
            self.on_response(slot, batch, Outcome::Rejected { error: error.clone(), ambiguous: false });
        }
    }
}
