//! Takes writes to the log: for each partition one task while there is something to write, in order, as many writes to a batch as wait.
//!
//! While one batch is being made durable the next one gathers, so writes share their syncs. What is durable is applied to memory before
//! anything later is prepared.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use levada_wire::records::RecordBatchBuilder;
use levada_wire::records::control::EndTxnMarker;

use super::{Fault, LogFault, Service, Shard};

/// Writes are gathered up to this much. A single write may be larger, up to what the topic allows in a batch.
const GATHER_BYTES: usize = 256 << 10;
/// Overhead of a record beside key and value, generously.
const RECORD_OVERHEAD: usize = 32;

/// Key and value of a record; no value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedRecord {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

impl EncodedRecord {
    /// Bytes of key and value.
    pub(crate) fn len(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// The producer in whose transaction something is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionalProducer {
    /// The producer id.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i16,
}

/// Something to be written, and what changes in memory once it is durable.
pub trait Write<S: Service>: Send {
    /// True if its records depend on what the writes before it did: it is prepared when those are done, and goes alone.
    fn waits_for_others(&self) -> bool;

    /// True if half of its records may become durable without the rest.
    fn may_be_cut(&self) -> bool {
        false
    }

    /// The transaction that the records are part of. They go alone, in a batch of their own.
    fn producer(&self) -> Option<TransactionalProducer> {
        None
    }

    /// Set where the write ends the transaction of [`Write::producer`]. Its records are asked for and left out.
    fn marker(&self) -> Option<EndTxnMarker> {
        None
    }

    /// Bytes of its records, where known beforehand.
    fn size(&self) -> usize {
        0
    }

    /// The records to append. None means that there is nothing to write, and the write is done.
    fn records(&mut self, service: &Arc<S>) -> Vec<EncodedRecord>;

    /// The records are durable, or will never be. An error does not say that they are not in the log: it may have been on its way to other
    /// replicas when this broker ceased to lead.
    fn done(self: Box<Self>, service: &Arc<S>, result: Result<(), S::Error>);
}

/// Queues a write. To be called under the lock of the entity it was decided on.
pub(crate) fn enqueue<S: Service>(service: &Arc<S>, shard: &Arc<Shard<S>>, write: Box<dyn Write<S>>) {
    let mut queue = shard.queue.lock();
    queue.writes.push_back(write);
    if !queue.running {
        queue.running = true;
        shard.idle.send_replace(false);
        tokio::spawn(drain(Arc::clone(service), Arc::clone(shard)));
    }
}

/// The next writes, with the term in which they were decided.
fn next_writes<S: Service>(shard: &Shard<S>) -> (u64, VecDeque<Box<dyn Write<S>>>) {
    let term = shard.term.lock();
    let mut queue = shard.queue.lock();
    let mut taken: VecDeque<Box<dyn Write<S>>> = VecDeque::new();
    let mut bytes = 0;
    while let Some(next) = queue.writes.front() {
        let alone = next.waits_for_others() || next.producer().is_some();
        bytes += next.size();
        if !taken.is_empty() && (alone || bytes > GATHER_BYTES) {
            break;
        }
        taken.extend(queue.writes.pop_front());
        if alone {
            break;
        }
    }
    if taken.is_empty() {
        queue.running = false;
        shard.idle.send_replace(true);
    }
    (*term, taken)
}

/// What the task at work on a queue has taken from it. A panic is a defect; it must neither stop the queue for good nor leave anyone
/// waiting: the queue is free for the next task, and what was taken or waits is answered with an error.
struct Taken<S: Service> {
    service: Arc<S>,
    shard: Arc<Shard<S>>,
    writes: VecDeque<Box<dyn Write<S>>>,
}

impl<S: Service> Drop for Taken<S> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let mut writes = std::mem::take(&mut self.writes);
        {
            let mut queue = self.shard.queue.lock();
            queue.running = false;
            self.shard.idle.send_replace(true);
            writes.append(&mut queue.writes);
        }
        tracing::error!(partition = self.shard.index, writes = writes.len(), "a coordinator's writer panicked");
        let service = Arc::clone(&self.service);
        // Not here: answering takes locks that whoever panicked may hold until it is unwound.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                for write in writes {
                    write.done(&service, Err(Fault::Unavailable.into()));
                }
            });
        }
    }
}

/// Writes until the queue is empty. It ends by itself; a stop of the coordinator lets it finish what was decided.
async fn drain<S: Service>(service: Arc<S>, shard: Arc<Shard<S>>) {
    let mut taken = Taken { service: Arc::clone(&service), shard: Arc::clone(&shard), writes: VecDeque::new() };
    loop {
        let (term, writes) = next_writes(&shard);
        taken.writes = writes;
        if taken.writes.is_empty() {
            return;
        }
        if let Some((producer, marker)) =
            taken.writes.front().and_then(|write| Some((write.producer()?, write.marker())))
        {
            let result = append_transactional(&service, &shard, term, producer, marker, &mut taken.writes).await;
            finish(&mut taken, term, 1, result);
            continue;
        }
        let records: Vec<Vec<EncodedRecord>> = taken.writes.iter_mut().map(|write| write.records(&service)).collect();
        let may_be_cut = taken.writes.iter().all(|write| write.may_be_cut());
        let result = append_all(&service, &shard, term, records.iter().flatten(), may_be_cut).await;
        if result == Err(LogFault::TooLarge) && taken.writes.len() > 1 {
            // One of them is at fault; the others must not suffer for it.
            for records in records {
                let result = append_all(&service, &shard, term, records.iter(), false).await;
                finish(&mut taken, term, 1, result);
            }
            continue;
        }
        let count = taken.writes.len();
        finish(&mut taken, term, count, result);
    }
}

/// Tells the first `count` writes how they ended, unless this broker has let go of the partition: then nothing of them is applied.
fn finish<S: Service>(taken: &mut Taken<S>, term: u64, count: usize, result: Result<(), LogFault>) {
    let result = result.map_err(|error| {
        tracing::warn!(partition = taken.shard.index, %error, "a coordinator write failed");
        match error {
            LogFault::TooLarge => Fault::Refused,
            LogFault::NotLeader => Fault::NotCoordinator,
            LogFault::Unavailable(_) | LogFault::WrongPartitionCount { .. } => Fault::Unavailable,
        }
    });
    let (service, shard) = (Arc::clone(&taken.service), Arc::clone(&taken.shard));
    let now = shard.term.lock();
    let result = if *now == term { result } else { Err(Fault::NotCoordinator) };
    for _ in 0..count {
        if let Some(write) = taken.writes.pop_front() {
            write.done(&service, result.map_err(Into::into));
        }
    }
}

/// Appends records as one batch, or as several where they are larger than a batch should be and are tombstones of a removal or may be cut
/// for another reason: half of a commit must never become durable alone.
async fn append_all<S: Service>(
    service: &Arc<S>,
    shard: &Shard<S>,
    term: u64,
    records: impl Iterator<Item = &EncodedRecord>,
    may_be_cut: bool,
) -> Result<(), LogFault> {
    let timestamp = service.runtime().env.clock.wall_ms();
    let mut builder = RecordBatchBuilder::new(Vec::new());
    for record in records {
        let cuts = may_be_cut || record.value.is_none();
        if cuts && builder.size() + record.len() + RECORD_OVERHEAD > GATHER_BYTES {
            let full = std::mem::replace(&mut builder, RecordBatchBuilder::new(Vec::new()));
            append(service, shard, term, full).await?;
        }
        builder
            .append(timestamp, Some(&record.key), record.value.as_deref(), std::iter::empty())
            .map_err(|_| LogFault::TooLarge)?;
    }
    append(service, shard, term, builder).await
}

/// Appends the first write, which is part of a transaction or ends it.
async fn append_transactional<S: Service>(
    service: &Arc<S>,
    shard: &Shard<S>,
    term: u64,
    producer: TransactionalProducer,
    marker: Option<EndTxnMarker>,
    writes: &mut VecDeque<Box<dyn Write<S>>>,
) -> Result<(), LogFault> {
    let timestamp = service.runtime().env.clock.wall_ms();
    let records = writes.front_mut().map(|write| write.records(service)).unwrap_or_default();
    let batch = match marker {
        Some(marker) => marker.into_batch(timestamp, producer.id, producer.epoch).map_err(|_| LogFault::TooLarge)?,
        None => {
            let mut builder = RecordBatchBuilder::new(Vec::new());
            builder.set_producer(producer.id, producer.epoch, 0);
            builder.set_transactional(true);
            for record in records {
                builder
                    .append(timestamp, Some(&record.key), record.value.as_deref(), std::iter::empty())
                    .map_err(|_| LogFault::TooLarge)?;
            }
            if builder.is_empty() {
                return Ok(());
            }
            builder.finish()
        }
    };
    append_bytes(service, shard, term, batch.into()).await
}

async fn append<S: Service>(
    service: &Arc<S>,
    shard: &Shard<S>,
    term: u64,
    builder: RecordBatchBuilder,
) -> Result<(), LogFault> {
    if builder.is_empty() {
        return Ok(());
    }
    append_bytes(service, shard, term, builder.finish().into()).await
}

async fn append_bytes<S: Service>(service: &Arc<S>, shard: &Shard<S>, term: u64, batch: Bytes) -> Result<(), LogFault> {
    create_topic(service).await?;
    if *shard.term.lock() != term {
        // Decided before another broker had the say: the log may have gone on since.
        return Err(LogFault::NotLeader);
    }
    service.runtime().log.append(shard.index, batch).await?;
    Ok(())
}

async fn create_topic<S: Service>(service: &Arc<S>) -> Result<(), LogFault> {
    let runtime = service.runtime();
    if runtime.created.load(Ordering::Acquire) {
        return Ok(());
    }
    let (actual, expected) = (runtime.log.create().await?, runtime.shards().len() as i32);
    if actual != expected {
        return Err(LogFault::WrongPartitionCount { expected, actual });
    }
    runtime.created.store(true, Ordering::Release);
    Ok(())
}
