//! One page of records over all partitions of a topic, in the order of their timestamps.
//!
//! Partitions are read in turn, each until it has a full page or reaches its end, and the results are merged. A search
//! stops after [`SCAN_TIMEOUT`], reports its progress, and returns a cursor from which to resume.

use super::{
    contents::Contents,
    query::{Cursor, Query, Start},
    span::Span,
};
use crate::admin::{AdminError, ClusterAdmin, Format, InternalTopics, Result, TransportFactory, cluster_admin::led};
use levada_client::{
    PartitionReader, ReaderOptions,
    admin::{EARLIEST, LATEST},
};
use levada_converters::{
    BuiltinRegistry,
    display::{Content, Decoder, Part, Selection, contains},
};
use levada_env::{Instant, time::Duration};
use levada_kafka_wire::records::{Record, RecordHeader};
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, sync::Arc};
use tokio::sync::Semaphore;

/// Maximum concurrent page reads and searches. Further ones wait (invariant 9).
const MAX_READERS: usize = 8;
/// How long a search runs before it returns partial results.
const SCAN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one partition is read before the reader switches to the next.
const TURN: Duration = Duration::from_millis(200);
/// The maximum number of records in one backward step. Each step must be read forward in full to find its newest
/// records.
const MAX_STEP: i64 = 20_000;
/// Maximum total characters of the keys, and of the values, that are held at once (invariant 9).
const MAX_TOTAL_CHARS: usize = 32 * 1024 * 1024;

/// A record, decoded for display.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FoundRecord {
    /// Partition.
    pub partition: i32,
    /// Offset.
    pub offset: i64,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// Key.
    pub key: Option<Part>,
    /// Value; `None` is a tombstone.
    pub value: Option<Part>,
    /// Headers in order.
    pub headers: Vec<FoundHeader>,
    /// Whether it may have values that a mask or an exclusion has hidden since (invariant 16).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub precedes_rule: bool,
}

/// A header, decoded for display.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FoundHeader {
    /// Name.
    pub name: String,
    /// Value.
    pub value: Option<Part>,
}

/// The progress of a page read or search.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LookedAt {
    /// Records read for this page.
    pub records: u64,
    /// Offsets that are left in this direction.
    pub left: i64,
    /// Timestamp of the last record read.
    pub timestamp: Option<i64>,
    /// Records that were omitted because the filter expression failed on them.
    pub filter_errors: u64,
    /// The first of these errors.
    pub filter_error: Option<String>,
}

/// A page of records.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Page {
    /// Topic.
    pub topic: String,
    /// The records: newest first when paging backward, otherwise oldest first.
    pub records: Vec<FoundRecord>,
    /// The progress of the scan.
    pub looked_at: LookedAt,
    /// Partitions that were not read because they have no responsive leader.
    pub offline_partitions: Vec<i32>,
    /// The cursor for older records; `None` at the start of the topic.
    pub older: Option<String>,
    /// The cursor for newer records.
    pub newer: String,
}

/// The read state of one partition during one page.
struct Lane {
    partition: i32,
    start: i64,
    end: i64,
    /// Where reading began.
    from: i64,
    /// The current offset; exclusive when paging backward.
    at: i64,
    /// Records per step when paging backward.
    step: i64,
    /// Found records in the order of the page.
    found: VecDeque<FoundRecord>,
    /// Whether older matches were omitted because the page was full.
    more: bool,
    /// Whether it was read at all.
    tried: bool,
}

impl Lane {
    fn is_done(&self, back: bool, limit: usize) -> bool {
        self.found.len() >= limit || if back { self.at <= self.start } else { self.at >= self.end }
    }
}

/// Reads and searches the records of topics.
pub(crate) struct RecordReader {
    cluster: Arc<ClusterAdmin>,
    internal: Arc<InternalTopics>,
    schemas: Option<BuiltinRegistry>,
    transports: TransportFactory,
    readers: Semaphore,
}

impl RecordReader {
    pub(in crate::admin) fn new(
        cluster: Arc<ClusterAdmin>,
        internal: Arc<InternalTopics>,
        schemas: Option<BuiltinRegistry>,
        transports: TransportFactory,
    ) -> Self {
        Self { cluster, internal, schemas, transports, readers: Semaphore::new(MAX_READERS) }
    }

    /// Selects how keys or values are decoded: by detection (`auto` or empty), or by the named converter.
    pub(crate) fn format(&self, name: &str, is_key: bool) -> Result<Format> {
        Format::parse(name, is_key, self.schemas.as_ref()).map_err(|error| AdminError::invalid(error.to_string()))
    }

    /// Whether `topic` holds the worker's source offsets or statuses.
    pub(crate) fn has_offsets_or_statuses(&self, topic: &str) -> bool {
        topic != self.internal.config && self.internal.others.contains(topic)
    }

    /// Reads one page. If it is empty, waits for new records as long as the query allows.
    pub(crate) async fn page(&self, topic: &str, query: &Query) -> Result<Page> {
        self.internal.may_read(topic)?;
        let page = self.scan(topic, query).await?;
        if !page.records.is_empty() || page.looked_at.left > 0 || query.wait.is_zero() {
            return Ok(page);
        }
        let cursor: Cursor = page.newer.parse()?;
        self.wait_for_record(topic, &cursor, query).await?;
        let start = Start::Cursor(cursor);
        self.scan(topic, &Query { start, ..query.clone() }).await
    }

    /// Returns when a new record arrives after the cursor, or after the query's `wait`.
    async fn wait_for_record(&self, topic: &str, cursor: &Cursor, query: &Query) -> Result<()> {
        // A separate transport, so that the long poll blocks no other request.
        let transport = (self.transports)("levada-admin-live");
        let mut reader = PartitionReader::new(
            transport,
            ReaderOptions { read_committed: query.read_committed, ..ReaderOptions::default() },
        );
        let name: Arc<str> = topic.into();
        let partitions = cursor.offsets.iter().map(|(partition, at)| (Arc::clone(&name), *partition, Some(*at)));
        reader.assign(&partitions.collect::<Vec<_>>()).await?;
        reader.next(query.wait, |_, _, _, _| {}).await?;
        Ok(())
    }

    async fn scan(&self, topic: &str, query: &Query) -> Result<Page> {
        let _turn = self.readers.acquire().await.map_err(|_| AdminError::Log("the log is shut down".into()))?;
        let name: Arc<str> = topic.into();
        let (mut lanes, offline_partitions) = self.lanes(topic, query).await?;
        let back = match &query.start {
            Start::Newest => true,
            Start::Cursor(cursor) => cursor.back,
            _ => false,
        };
        let header_format = Format::default();
        let mut filter = Filter::new(topic, query, &header_format, lanes.len());
        let until = Instant::now() + SCAN_TIMEOUT;
        let mut progress = LookedAt::default();
        while let Some(lane) = next_lane(&mut lanes, back, query.limit, until) {
            if back {
                self.step_back(&name, lane, query.limit, &mut filter, &mut progress).await?;
            } else {
                self.step_forward(&name, lane, query.limit, &mut filter, &mut progress).await?;
            }
        }
        Ok(Page { offline_partitions, ..page(topic, lanes, back, query.limit, progress) })
    }

    /// Returns the partitions to read with their start offsets, and the requested partitions that have no responsive
    /// leader.
    async fn lanes(&self, topic: &str, query: &Query) -> Result<(Vec<Lane>, Vec<i32>)> {
        let metadata = self.cluster.metadata(Some(topic)).await?;
        let mut partitions = led(&metadata.topics);
        if metadata.topics.iter().all(|topic| topic.error_code != 0) {
            return Err(AdminError::no_topic(topic));
        }
        partitions.retain(|(_, number, _)| query.partition.is_none_or(|wanted| wanted == *number));
        partitions.sort_by_key(|(_, number, _)| *number);
        if partitions.is_empty() {
            return Err(match query.partition {
                Some(number) => {
                    AdminError::NotFound(format!("Topic {topic} has no partition {number}, or it has no leader"))
                }
                None => AdminError::Log(format!("no partition of topic {topic} has a leader; try again later")),
            });
        }
        let starts = self.cluster.offsets(&partitions, EARLIEST).await?;
        let ends = self.cluster.offsets_isolated(&partitions, LATEST, query.read_committed).await?;
        let by_time = match query.start {
            Start::Timestamp(timestamp) => Some(self.cluster.offsets(&partitions, timestamp).await?),
            _ => None,
        };
        let lane = |(name, partition, _): (String, i32, i32)| {
            let key = (name, partition);
            let (start, end) = (*starts.get(&key)?, *ends.get(&key)?);
            let from = match &query.start {
                Start::Newest => end,
                Start::Oldest => start,
                Start::Offset(offset) => *offset,
                Start::Timestamp(_) => by_time.as_ref()?.get(&key).copied().filter(|at| *at >= 0).unwrap_or(end),
                Start::Cursor(cursor) => {
                    let known = cursor.offsets.iter().find(|(known, _)| *known == partition);
                    known.map_or(start, |(_, offset)| *offset)
                }
            };
            let from = from.clamp(start, end.max(start));
            let step = i64::try_from(query.limit).unwrap_or(i64::MAX).max(1);
            Some(Lane {
                partition,
                start,
                end,
                from,
                at: from,
                step,
                found: VecDeque::new(),
                more: false,
                tried: false,
            })
        };
        let lanes: Vec<Lane> = partitions.into_iter().filter_map(lane).collect();
        let all = metadata.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.partition_index);
        let wanted = all.filter(|number| query.partition.is_none_or(|only| only == *number));
        let offline =
            wanted.filter(|number| lanes.binary_search_by_key(number, |lane| lane.partition).is_err()).collect();
        Ok((lanes, offline))
    }

    async fn step_forward(
        &self,
        topic: &Arc<str>,
        lane: &mut Lane,
        limit: usize,
        filter: &mut Filter<'_>,
        progress: &mut LookedAt,
    ) -> Result<()> {
        let span = Span { partition: lane.partition, from: lane.at, to: lane.end };
        let read_committed = filter.query.read_committed;
        let found = &mut lane.found;
        let each = |record: Record| {
            progress.records += 1;
            progress.timestamp = Some(record.timestamp);
            found.extend(filter.take(lane.partition, &record, progress));
            found.len() < limit
        };
        lane.at =
            self.cluster.read_span_isolated(topic, span, read_committed, Some(Instant::now() + TURN), each).await?;
        Ok(())
    }

    async fn step_back(
        &self,
        topic: &Arc<str>,
        lane: &mut Lane,
        limit: usize,
        filter: &mut Filter<'_>,
        progress: &mut LookedAt,
    ) -> Result<()> {
        let from = lane.at.saturating_sub(lane.step).max(lane.start);
        let span = Span { partition: lane.partition, from, to: lane.at };
        let read_committed = filter.query.read_committed;
        let capacity = limit - lane.found.len();
        let (mut window, mut oldest) = (VecDeque::new(), None);
        let each = |record: Record| {
            progress.records += 1;
            oldest.get_or_insert(record.timestamp);
            window.extend(filter.take(lane.partition, &record, progress));
            if window.len() > capacity {
                window.pop_front();
                lane.more = true;
            }
            true
        };
        let began = Instant::now();
        self.cluster.read_span_isolated(topic, span, read_committed, None, each).await?;
        progress.timestamp = oldest.or(progress.timestamp);
        lane.found.extend(window.into_iter().rev());
        lane.at = from;
        // Large records are read in smaller parts.
        let is_slow = began.elapsed() > TURN;
        lane.step = if is_slow { lane.step / 2 } else { lane.step * 4 }.clamp(1, MAX_STEP);
        Ok(())
    }
}

/// Picks the partition with the least progress, so that a long partition does not starve the others.
fn next_lane(lanes: &mut [Lane], back: bool, limit: usize, until: Instant) -> Option<&mut Lane> {
    // Every partition is read once, even after the deadline.
    let in_time = Instant::now() < until;
    let open = lanes.iter_mut().filter(|lane| !lane.is_done(back, limit) && (in_time || !lane.tried));
    let lane = open.min_by_key(|lane| (lane.tried, (lane.at - lane.from).abs()))?;
    lane.tried = true;
    Some(lane)
}

/// Merges the records of all partitions, and computes the cursors.
fn page(topic: &str, mut lanes: Vec<Lane>, back: bool, limit: usize, mut progress: LookedAt) -> Page {
    let mut records = Vec::new();
    while records.len() < limit {
        let heads = lanes.iter_mut().filter(|lane| !lane.found.is_empty());
        let order = |a: &&mut Lane, b: &&mut Lane| {
            let time = |lane: &Lane| lane.found.front().map(|record| record.timestamp);
            if back { time(b).cmp(&time(a)) } else { time(a).cmp(&time(b)) }
        };
        let Some(record) = heads.min_by(order).and_then(|lane| lane.found.pop_front()) else { break };
        records.push(record);
    }
    let shown = |partition: i32| records.iter().rev().find(|record| record.partition == partition);
    let next = |lane: &Lane| match lane.found.front() {
        Some(record) if back => record.offset + 1,
        Some(record) => record.offset,
        None if lane.more => shown(lane.partition).map_or(lane.at, |record| record.offset),
        None => lane.at,
    };
    let on: Vec<(i32, i64)> = lanes.iter().map(|lane| (lane.partition, next(lane))).collect();
    let from: Vec<(i32, i64)> = lanes.iter().map(|lane| (lane.partition, lane.from)).collect();
    let left = |(lane, (_, next)): (&Lane, &(i32, i64))| if back { next - lane.start } else { lane.end - next };
    progress.left = lanes.iter().zip(&on).map(left).sum();
    let (older, newer) = if back { (on, from) } else { (from, on) };
    let has_older = lanes.iter().zip(&older).any(|(lane, (_, offset))| *offset > lane.start);
    Page {
        topic: topic.to_owned(),
        records,
        looked_at: progress,
        offline_partitions: Vec::new(),
        older: has_older.then(|| Cursor { back: true, offsets: older }.to_string()),
        newer: Cursor { back: false, offsets: newer }.to_string(),
    }
}

/// Selects records and decodes them for display.
struct Filter<'a> {
    topic: &'a str,
    query: &'a Query,
    search: Option<Vec<u8>>,
    /// Maximum characters of a key or value.
    max_chars: usize,
    keys: Decoder<'a>,
    values: Decoder<'a>,
    headers: Decoder<'a>,
}

impl<'a> Filter<'a> {
    fn new(topic: &'a str, query: &'a Query, header_format: &'a Format, partitions: usize) -> Self {
        let search = query.search.as_ref().filter(|text| !text.is_empty());
        let search = search.map(|text| text.to_ascii_lowercase().into_bytes());
        // Each partition may hold a full page before the merge.
        let max_chars = query.max_chars.min(MAX_TOTAL_CHARS / (query.limit * partitions).max(1));
        Self {
            topic,
            query,
            search,
            max_chars,
            keys: query.key_format.decoder(topic),
            values: query.value_format.decoder(topic),
            headers: header_format.decoder(topic),
        }
    }

    fn take(&mut self, partition: i32, record: &Record, progress: &mut LookedAt) -> Option<FoundRecord> {
        let query = self.query;
        let contents = Contents::new(&self.keys, &self.values, record);

        if query.key.as_ref().is_some_and(|wanted| !contents.key.as_ref().is_some_and(|key| key.is_key(wanted))) {
            return None;
        }
        if self.search.as_ref().is_some_and(|wanted| !is_found(record, &contents, wanted)) {
            return None;
        }

        let key = |selection: &Selection| contents.key.as_ref().map(|key| key.operand(selection));
        let value = |selection: &Selection| contents.value.as_ref().map(|value| value.operand(selection));
        match query.filter.as_ref().map_or(Ok(true), |filter| filter.matches(self.topic, partition, record, key, value))
        {
            Ok(matches) => matches.then(|| self.shown(partition, record, &contents)),
            // A tombstone has no fields, which is not worth a warning.
            Err(_) if record.value.is_none() => None,
            Err(error) => {
                progress.filter_errors += 1;
                progress.filter_error.get_or_insert_with(|| error.to_string());
                None
            }
        }
    }

    fn shown(&self, partition: i32, record: &Record, contents: &Contents<'_, '_>) -> FoundRecord {
        let Self { query, max_chars, .. } = *self;
        let header = |header: &RecordHeader| FoundHeader {
            name: String::from_utf8_lossy(&header.key).into_owned(),
            value: header.value.as_ref().map(|bytes| self.headers.content(bytes).part(max_chars)),
        };
        let read = |content: &Content<'_, '_>| {
            if query.decode { content.decoded_part(max_chars) } else { content.part(max_chars) }
        };

        FoundRecord {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: contents.key.as_ref().map(read),
            value: if query.decode { contents.decoded_value(max_chars) } else { contents.value.as_ref().map(read) },
            headers: record.headers.iter().map(header).collect(),
            precedes_rule: false,
        }
    }
}

fn is_found(record: &Record, contents: &Contents<'_, '_>, wanted: &[u8]) -> bool {
    let is_in_header = |header: &RecordHeader| {
        contains(&header.key, wanted) || header.value.as_ref().is_some_and(|value| contains(value, wanted))
    };
    record.headers.iter().any(is_in_header) || contents.value.iter().chain(&contents.key).any(|it| it.contains(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(partition: i32, records: &[(i64, i64)], at: i64) -> Lane {
        let record = |(offset, timestamp): &(i64, i64)| FoundRecord {
            partition,
            offset: *offset,
            timestamp: *timestamp,
            ..FoundRecord::default()
        };
        let found = records.iter().map(record).collect();
        Lane { partition, start: 0, end: 10, from: 10, at, step: 1, found, more: false, tried: true }
    }

    fn progress() -> LookedAt {
        LookedAt::default()
    }

    #[test]
    fn partitions_are_merged_by_time_and_none_is_left_out() {
        let lanes = vec![lane(0, &[(9, 100), (8, 50)], 8), lane(1, &[(9, 90), (8, 80)], 8)];
        let first = page("t", lanes, true, 3, progress());
        let places: Vec<_> = first.records.iter().map(|record| (record.partition, record.offset)).collect();
        assert_eq!(places, [(0, 9), (1, 9), (1, 8)]);
        // Partition 0 resumes with offset 8, and partition 1 below the offsets that were read.
        assert_eq!(first.older.as_deref(), Some("older~0.9~1.8"));
        assert_eq!((first.newer.as_str(), first.looked_at.left), ("newer~0.10~1.10", 17));
    }

    #[test]
    fn matches_that_were_left_out_come_with_the_next_page() {
        let mut full = lane(0, &[(9, 100)], 2);
        full.more = true;
        assert_eq!(page("t", vec![full], true, 1, progress()).older.as_deref(), Some("older~0.9"));
        assert_eq!(page("t", vec![lane(0, &[], 0)], true, 1, progress()).older, None);
    }
}
