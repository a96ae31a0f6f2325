//! Fetches from a set of partitions and hands out what came, partition by partition.
//!
//! Each leader has a fetch of its own, so that one without records, or a broker that is silent, holds up no other. A fetch that is
//! not answered when the caller's time is over continues, and the next call finds its response.

use super::{Left, Position, fetched::Fetched};
use crate::{
    BoxFuture, ClientError, TopicName, Transport,
    admin::{Admin, LATEST},
    call::call,
    consumer::{Lost, Taken, assignor::TopicPartition},
    error::check,
    topic_name::by_topic,
};
use levada_env::{Instant, time};
use levada_wire::{
    ErrorCode,
    messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData},
    records::{Record, TimestampType},
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    task::Poll,
    time::Duration,
};

/// How much later than asked for a response is waited for: brokers respond at the end of their wait.
const GRACE: Duration = Duration::from_millis(100);

/// What became of a fetch.
type Answer = Result<FetchResponse, ClientError>;

/// A fetch from one leader that is not answered yet.
struct Flight {
    /// Topic, partition and offset of what was asked for.
    asked: Vec<(Arc<str>, i32, i64)>,
    /// Never locked: the mutex lets whoever owns the fetcher be shared between threads.
    answer: Mutex<BoxFuture<'static, Answer>>,
}

impl Flight {
    fn asks(&self, position: &Position) -> bool {
        let is = |(topic, partition, offset): &(Arc<str>, i32, i64)| {
            position.is(topic, *partition) && position.offset == Some(*offset)
        };
        self.asked.iter().any(is)
    }
}

/// See the module.
pub(crate) struct Fetcher {
    transport: Arc<dyn Transport>,
    /// Bytes of a fetch, and of the records that are handed out at once.
    max_bytes: usize,
    read_committed: bool,
    positions: Vec<Position>,
    flights: Vec<Flight>,
    fetched: VecDeque<Fetched>,
    /// Who is first in a request is served first; the place moves on, so that nobody starves.
    next_first: usize,
    /// Ranges that were deleted before they were read, until somebody takes them.
    lost: Vec<Lost>,
}

impl Fetcher {
    pub(crate) fn new(transport: Arc<dyn Transport>, max_bytes: usize, read_committed: bool) -> Self {
        let (positions, flights, fetched) = (Vec::new(), Vec::new(), VecDeque::new());
        Self { transport, max_bytes, read_committed, positions, flights, fetched, next_first: 0, lost: Vec::new() }
    }

    /// Reads these partitions from now on.
    pub(crate) fn assign(&mut self, positions: Vec<Position>) {
        self.fetched.clear();
        self.flights.clear();
        self.positions = positions;
    }

    pub(crate) fn positions(&self) -> &[Position] {
        &self.positions
    }

    /// Whether there is something to take.
    pub(crate) fn has_records(&self) -> bool {
        self.next_fetched().is_some()
    }

    /// The first records of a partition that is not paused.
    fn next_fetched(&self) -> Option<usize> {
        let paused = |fetched: &Fetched| {
            self.positions
                .iter()
                .any(|position| position.paused && fetched.is_of(&position.topic.name, position.partition))
        };
        self.fetched.iter().position(|fetched| !paused(fetched))
    }

    /// Whether there is a partition to fetch from.
    pub(crate) fn is_reading(&self) -> bool {
        self.positions.iter().any(|position| !position.paused)
    }

    /// Stops or starts to read a partition. False where it is not one of these.
    pub(crate) fn set_paused(&mut self, topic: &str, partition: i32, paused: bool) -> bool {
        let found = self.positions.iter_mut().find(|position| position.is(topic, partition));
        found.map(|position| position.paused = paused).is_some()
    }

    /// Tells the ids of topics, as far as they are known. Gives the topics whose id is another than before: they were
    /// deleted and made again, and the positions in them mean nothing.
    pub(crate) fn rename(&mut self, id_of: impl Fn(&str) -> Option<uuid::Uuid>) -> Vec<Arc<str>> {
        let mut replaced = Vec::new();
        for position in &mut self.positions {
            let Some(id) = id_of(&position.topic.name) else { continue };
            let former = std::mem::replace(&mut position.topic.id, id);
            if !former.is_nil() && former != id && !replaced.contains(&position.topic.name) {
                replaced.push(position.topic.name.clone());
            }
        }
        replaced
    }

    /// Moves a position; what was fetched for it is dropped. False where the partition is not read.
    pub(crate) fn seek(&mut self, topic: &str, partition: i32, offset: i64) -> bool {
        self.fetched.retain(|fetched| !fetched.is_of(topic, partition));
        let found = self.positions.iter_mut().find(|position| position.is(topic, partition));
        let moved = found.map(|position| {
            (position.offset, position.sought, position.refused) = (Some(offset), true, None);
        });
        moved.is_some()
    }

    /// Takes the ranges that were deleted before they were read.
    pub(crate) fn take_lost(&mut self) -> Vec<Lost> {
        std::mem::take(&mut self.lost)
    }

    /// Partitions without a position.
    pub(crate) fn missing(&self) -> Vec<TopicPartition> {
        self.positions.iter().filter(|position| position.offset.is_none()).map(Position::key).collect()
    }

    /// Gives positions without an offset the one at `timestamp`. Fails, and continues to fail, when the log ends before where
    /// one was sought to.
    pub(crate) async fn look_up(&mut self, admin: &Admin, timestamp: i64) -> Result<(), ClientError> {
        let missing = self.missing();
        for refused in self.positions.iter().filter(|position| position.refused.is_some()) {
            let ends = admin.list_offsets(&[refused.key()], LATEST, false).await?;
            if let (Some(offset), Some(end)) = (refused.refused, ends.first().copied())
                && offset > end
            {
                let (topic, partition) = (refused.topic.name.to_string(), refused.partition);
                return Err(ClientError::PastEnd { topic, partition, offset, end });
            }
        }
        let offsets = admin.list_offsets(&missing, timestamp, self.read_committed).await?;
        let without = self.positions.iter_mut().filter(|position| position.offset.is_none());
        for (position, offset) in without.zip(offsets) {
            (position.offset, position.refused) = (Some(offset), None);
            if let Some(from) = position.left.take().filter(|from| *from < offset) {
                let (topic, partition) = position.key();
                tracing::warn!(%topic, partition, from, to = offset, "records were deleted before they were read");
                self.lost.push(Lost { topic, partition, from, to: offset });
            }
        }
        Ok(())
    }

    /// Fetches from each leader that has no fetch under way, and takes in the first responses. `Ok(Some(_))` is the error of some
    /// partition or leader; it comes again while it lasts.
    pub(crate) async fn fetch(
        &mut self,
        max_wait: Duration,
        request_timeout: Duration,
    ) -> Result<Option<ClientError>, ClientError> {
        // What an earlier call asked for may take longer than this one wants to wait.
        let grace = if self.begin(max_wait, request_timeout) { GRACE } else { Duration::ZERO };
        let deadline = Instant::now() + max_wait + grace;
        if self.flights.is_empty() {
            return Ok(None);
        }
        let flights = &mut self.flights;
        let answered = std::future::poll_fn(|context| {
            let mut answers = Vec::new();
            flights.retain_mut(|flight| match flight.answer.get_mut().as_mut().poll(context) {
                Poll::Ready(answer) => {
                    answers.push((std::mem::take(&mut flight.asked), answer));
                    false
                }
                Poll::Pending => true,
            });
            if answers.is_empty() { Poll::Pending } else { Poll::Ready(answers) }
        });
        let mut failed = None;
        for (asked, answer) in time::timeout_at(deadline, answered).await.unwrap_or_default() {
            match answer {
                Ok(answer) => failed = self.take_in(&asked, answer).or(failed),
                Err(error) => failed = Some(error),
            }
        }
        Ok(failed)
    }

    /// The data of a response, as far as it is what is wanted still; gives the error of some partition.
    fn take_in(&mut self, asked: &[(Arc<str>, i32, i64)], answer: FetchResponse) -> Option<ClientError> {
        let mut failed = None;
        for topic in answer.responses {
            for data in topic.partitions {
                let is = |position: &Position| {
                    position.partition == data.partition_index && position.topic.is(&topic.topic, topic.topic_id)
                };
                let Some(index) = self.positions.iter().position(is) else { continue };
                let wanted = self.positions.get(index).is_some_and(|position| {
                    asked.iter().any(|(name, partition, offset)| {
                        position.is(name, *partition) && position.offset == Some(*offset)
                    })
                });
                if wanted && let Err(error) = self.answered(index, data) {
                    failed = Some(error);
                }
            }
        }
        failed
    }

    /// Starts the fetches that are missing, each without a session. False if there are none.
    fn begin(&mut self, max_wait: Duration, request_timeout: Duration) -> bool {
        self.next_first = (self.next_first + 1) % self.positions.len().max(1);
        let max_bytes = i32::try_from(self.max_bytes).unwrap_or(i32::MAX);
        let rotated = self.positions.iter().cycle().skip(self.next_first).take(self.positions.len());
        let mut wanted: BTreeMap<i32, Vec<(TopicName, FetchPartition)>> = BTreeMap::new();
        for position in rotated {
            let Some(fetch_offset) = position.offset.filter(|_| !position.paused) else { continue };
            let (name, partition) = (&position.topic.name, position.partition);
            if self.flights.iter().any(|flight| flight.asks(position))
                || self.fetched.iter().any(|fetched| fetched.is_of(name, partition))
            {
                continue;
            }
            let entry = FetchPartition {
                partition,
                current_leader_epoch: -1,
                fetch_offset,
                last_fetched_epoch: -1,
                log_start_offset: -1,
                partition_max_bytes: max_bytes,
                ..Default::default()
            };
            let leader = self.transport.leader(name, partition);
            wanted.entry(leader).or_default().push((position.topic.clone(), entry));
        }
        let begins = !wanted.is_empty();
        for entries in wanted.into_values() {
            let asked = |(topic, entry): &(TopicName, FetchPartition)| {
                (topic.name.clone(), entry.partition, entry.fetch_offset)
            };
            let asked = entries.iter().map(asked).collect();
            let request = self.request(entries, max_wait);
            let transport = self.transport.clone();
            let answer: BoxFuture<'static, Answer> = Box::pin(async move {
                let answer = call(&*transport, request, max_wait + request_timeout).await?;
                check(|| "fetch".to_owned(), answer.error_code, None)?;
                Ok(answer)
            });
            self.flights.push(Flight { asked, answer: Mutex::new(answer) });
        }
        begins
    }

    fn request(&self, entries: Vec<(TopicName, FetchPartition)>, max_wait: Duration) -> FetchRequest {
        let topic = |(topic, partitions): (TopicName, Vec<FetchPartition>)| FetchTopic {
            topic: topic.name.to_string(),
            topic_id: topic.id,
            partitions,
        };
        FetchRequest {
            replica_id: -1,
            max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: i32::try_from(self.max_bytes).unwrap_or(i32::MAX),
            isolation_level: i8::from(self.read_committed),
            session_id: 0,
            session_epoch: -1,
            topics: by_topic(entries).into_iter().map(topic).collect(),
            ..Default::default()
        }
    }

    fn answered(&mut self, index: usize, data: PartitionData) -> Result<(), ClientError> {
        let Some(position) = self.positions.get_mut(index) else { return Ok(()) };
        match ErrorCode::from_code(data.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::OffsetOutOfRange) => {
                tracing::warn!(
                    topic = %position.topic.name, partition = position.partition, offset = position.offset,
                    "position is out of range and is reset"
                );
                let offset = position.offset.take();
                position.left = offset;
                position.refused = offset.filter(|_| position.sought);
                return Ok(());
            }
            _ => return Err(ClientError::refused(position.to_string(), data.error_code, None)),
        }
        position.end = Some(if self.read_committed { data.last_stable_offset } else { data.high_watermark });
        let Some(offset) = position.offset else { return Ok(()) };
        if data.records.as_ref().is_some_and(|records| !records.is_empty()) {
            self.fetched.push_back(Fetched::new(position.topic.clone(), data, offset));
        }
        Ok(())
    }

    /// Takes up to `max` fetched records in order, and no more than a fetch's bytes of them once they are
    /// decompressed, which happens here; says for each partition where it is after them.
    pub(crate) fn take(
        &mut self,
        max: usize,
        mut each: impl FnMut(&Arc<str>, i32, TimestampType, Record),
    ) -> Result<Vec<Taken>, ClientError> {
        let mut left = Left { records: max, bytes: self.max_bytes.max(1) };
        let mut taken = Vec::new();
        while !left.is_nothing()
            && let Some(place) = self.next_fetched()
            && let Some(fetched) = self.fetched.get_mut(place)
        {
            let Some(position) =
                self.positions.iter_mut().find(|position| fetched.is_of(&position.topic.name, position.partition))
            else {
                self.fetched.remove(place);
                continue;
            };
            let (topic, partition) = (position.topic.name.clone(), position.partition);
            let exhausted = fetched.deliver(&mut left, &mut |kind, record| each(&topic, partition, kind, record))?;
            position.offset = Some(fetched.position);
            taken.push(Taken { topic, partition, next_offset: fetched.position });
            if exhausted {
                self.fetched.remove(place);
            }
        }
        Ok(taken)
    }
}
