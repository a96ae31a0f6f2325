//! One scan of all partitions of a fetch.

use std::sync::Arc;

use levada_wire::messages::fetch::{AbortedTransaction, LeaderIdAndEpoch, PartitionData};
use levada_wire::{External, RecordSet};

use super::response::{diverging, empty, gap};
use super::session::{PartitionKey, TopicKey, Wanted};
use super::{Fetch, FileRecords};
use crate::api::error_map::ToErrorCode;
use crate::api::new_leader;
use crate::api::response_memory::HeldMemory;
use levada_broker_log::{LogError, LogRead, PartitionLog, ReadData};
use levada_broker_replica::{GrowthMark, Partition, ReadOptions, Reader, ReplicaError, TopicRef};
use levada_broker_security::Operation;

/// What a slice takes beside its bytes.
const SLICE_OVERHEAD: usize = 64;

/// What a look found.
pub(super) struct Looked {
    pub partitions: Vec<LookedAt>,
    /// Bytes there are, of each partition up to its limit: what `min_bytes` is compared with.
    pub counted: usize,
    /// Held for the records in memory.
    pub memory: HeldMemory,
}

/// A partition that was looked at: its answer so far, and what to wait for if the answer is not enough.
pub(super) struct LookedAt {
    pub key: PartitionKey,
    pub data: PartitionData,
    pub watched: Option<Watched>,
}

/// A partition that may grow.
pub(super) struct Watched {
    pub partition: Arc<Partition>,
    pub since: GrowthMark,
    /// How many further bytes would be answered.
    pub room: u64,
}

/// What may still be read.
struct Left {
    bytes: usize,
    /// Nothing was read yet.
    at_least_one: bool,
}

/// What reading one partition gave.
#[derive(Default)]
struct Reading {
    records: RecordSet,
    counted: usize,
    room: u64,
    /// There is no batch from the wanted offset on.
    is_at_gap: bool,
    /// No batch that was read reaches past it.
    end_bound: i64,
}

impl Looked {
    /// An error, or news that only an immediate answer tells.
    pub(crate) fn is_urgent(&self) -> bool {
        let is_urgent = |data: &PartitionData| {
            data.error_code != 0 || data.diverging_epoch.epoch >= 0 || data.preferred_read_replica >= 0
        };
        self.partitions.iter().any(|at| is_urgent(&at.data))
    }
}

impl Fetch {
    /// Read every wanted partition once. A follower says by its `first` look how far it is.
    pub(super) async fn look(&self, first: bool) -> Looked {
        let mut left = Left { bytes: self.max_bytes, at_least_one: true };
        let partitions = Vec::with_capacity(self.session.wanted.len());
        let mut looked = Looked { partitions, counted: 0, memory: self.ctx.answer_memory.hold() };
        for wanted in &self.session.wanted {
            let (data, watched) = match self.look_at(wanted, &left, &mut looked.memory, first).await {
                Ok((data, counted, watched)) => {
                    looked.counted = looked.counted.saturating_add(counted);
                    (data, watched)
                }
                Err(error) => (self.failure(wanted, &error), None),
            };
            let bytes = data.records.as_ref().map_or(0, RecordSet::len);
            left.at_least_one &= bytes == 0;
            left.bytes = left.bytes.saturating_sub(bytes);
            looked.partitions.push(LookedAt { key: wanted.key.clone(), data, watched });
        }
        looked
    }

    async fn look_at(
        &self,
        wanted: &Wanted,
        left: &Left,
        memory: &mut HeldMemory,
        first: bool,
    ) -> Result<(PartitionData, usize, Option<Watched>), ReplicaError> {
        let topic = wanted.key.0.as_topic_ref();
        let mut data = empty(wanted);
        if self.follower.is_none()
            && let Err(code) = self.services.authorize_topic(&self.ctx.principal, Operation::Read, topic)
        {
            data.error_code = code.code();
            return Ok((data, 0, None));
        }
        let replicas = &self.services.replicas;
        let partition = match self.rack.as_str() {
            // Who does not say where he is gets on with the leader alone.
            "" => replicas.partition(topic, wanted.key.1).await?,
            _ => replicas.readable(topic, wanted.key.1).await?,
        };
        partition.check_epoch(wanted.leader_epoch)?;
        self.services.metrics.fetch_reads.add(1);
        let reader = self.reader();
        let since = partition.growth_mark(reader);
        let log_end = partition.log().log_end_offset();
        if let Some(follower) = self.follower {
            partition.check_follower(follower)?;
        }
        let mut reading = Reading::default();
        if let Some(diverging) = diverging(&partition, wanted, reader) {
            data.diverging_epoch = diverging;
        } else if let Some(nearer) = partition.nearer_replica(&self.rack, wanted.fetch_offset) {
            data.preferred_read_replica = nearer;
        } else {
            reading = read(&partition, wanted, left, memory, reader).await?;
            if let Some(follower) = self.follower {
                // The leader may have changed during the read (invariant 3).
                partition.check_epoch(wanted.leader_epoch)?;
                partition.check_copyable(wanted.fetch_offset)?;
                if reading.is_at_gap && wanted.fetch_offset < log_end {
                    reading.records = gap(&partition, wanted.fetch_offset, log_end);
                    reading.counted = reading.records.len();
                }
                if first {
                    partition.follower_is_at(follower, wanted.log_start_offset, wanted.fetch_offset, log_end);
                }
            } else if !first && reading.records.is_empty() && self.may_have_successor(&partition) {
                // Only after the wait, so that consumers do not spin while the cluster has no majority.
                return Err(ReplicaError::NotLeader);
            }
        }
        if self.read_committed {
            let start = wanted.fetch_offset;
            let aborted = if reading.records.is_empty() {
                Vec::new()
            } else {
                partition.log().aborted_transactions(start, reading.end_bound).await?
            };
            data.aborted_transactions = Some(aborted.into_iter().map(wire_aborted).collect());
        }
        data.records = Some(reading.records);
        let position = partition.position();
        data.high_watermark = match data.diverging_epoch.end_offset {
            end_offset if end_offset >= 0 && self.follower.is_some() => {
                partition.high_watermark_for_diverged(end_offset)
            }
            _ => position.high_watermark,
        };
        data.last_stable_offset = position.last_stable_offset;
        data.log_start_offset = position.log_start_offset;
        Ok((data, reading.counted, Some(Watched { partition, since, room: reading.room })))
    }

    /// Whether this node is cut off from the controller, so that new records may go to another leader. Only an error makes a consumer
    /// look for that one.
    fn may_have_successor(&self, partition: &Partition) -> bool {
        partition.is_replicated() && self.services.cluster.quorum_problem().is_some()
    }

    fn failure(&self, wanted: &Wanted, error: &ReplicaError) -> PartitionData {
        let code = error.error_code();
        let mut data = PartitionData { error_code: code.code(), ..empty(wanted) };
        if let (Some(_), ReplicaError::Log(LogError::OffsetOutOfRange { log_start_offset, .. })) =
            (self.follower, error)
        {
            // There it begins anew.
            data.log_start_offset = *log_start_offset;
        }
        if self.ctx.api_version >= 12
            && let Some((leader_id, leader_epoch)) =
                new_leader::named(&self.services, wanted.key.0.as_topic_ref(), wanted.key.1, code)
        {
            data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        }
        data
    }
}

impl TopicKey {
    pub(super) fn as_topic_ref(&self) -> TopicRef<'_> {
        match self {
            Self::Name(name) => TopicRef::Name(name),
            Self::Id(id) => TopicRef::Id(*id),
        }
    }
}

async fn read(
    partition: &Partition,
    wanted: &Wanted,
    left: &Left,
    memory: &mut HeldMemory,
    reader: Reader,
) -> Result<Reading, ReplicaError> {
    let max_bytes = usize::try_from(wanted.max_bytes).unwrap_or(0).min(left.bytes);
    if max_bytes == 0 && !left.at_least_one {
        return Ok(Reading { room: 1, ..Reading::default() });
    }
    let options = ReadOptions { max_bytes, at_least_one: left.at_least_one, from_files: false };
    let mut read = partition.read_as(reader, wanted.fetch_offset, options).await?;
    if let Some(found) = &read
        && !memory.try_add(memory_of(&found.data))
    {
        read = partition.read_as(reader, wanted.fetch_offset, ReadOptions { from_files: true, ..options }).await?;
    }
    let Some(read) = read else { return Ok(Reading { room: max_bytes.max(1) as u64, ..Reading::default() }) };
    let bytes = read.data.len();
    Ok(Reading {
        // Whole batches rarely fill a limit; where more is there, the limit counts as filled.
        counted: if read.more { bytes.max(max_bytes) } else { bytes },
        // Never none: a batch of any size is answered where nothing else is.
        room: max_bytes.saturating_sub(bytes).max(1) as u64,
        is_at_gap: bytes == 0 && !read.more,
        end_bound: read.end_bound,
        records: records(read, partition.log()),
    })
}

fn wire_aborted(aborted: levada_broker_log::AbortedTransaction) -> AbortedTransaction {
    AbortedTransaction { producer_id: aborted.producer_id, first_offset: aborted.first_offset }
}

fn memory_of(data: &ReadData) -> usize {
    match data {
        ReadData::Slices(slices) => data.len() + slices.len() * SLICE_OVERHEAD,
        ReadData::File(_) => 0,
    }
}

fn records(read: LogRead, log: &PartitionLog) -> RecordSet {
    match read.data {
        ReadData::Slices(slices) => RecordSet::Chunks(slices),
        ReadData::File(range) => {
            RecordSet::External(External::new(range.len, Arc::new(FileRecords { range, log: log.clone() })))
        }
    }
}
