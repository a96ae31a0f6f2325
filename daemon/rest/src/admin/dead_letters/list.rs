//! Lists a dead letter queue: its errors with their counts, and its newest records.

use super::{
    marks::Queue,
    marks_log::MarksTopic,
    record::{self, DeadLetter},
};
use crate::admin::{
    AdminError, ClusterAdmin, Cursor, Format, InternalTopics, Result,
    records::{Contents, Span},
};
use levada_converters::BuiltinRegistry;
use levada_env::{Instant, time::Duration};
use levada_kafka_wire::records::Record;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

/// Maximum records of one partition that are scanned for one page.
const WINDOW: i64 = 10_000;
/// Records per read.
const STEP: i64 = 1000;
/// Maximum scan time for one page. With large records, fewer are scanned.
const SCAN_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of distinct errors that are counted.
const MAX_ERRORS: usize = 1000;

/// Selects records of a dead letter queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeadLetterQuery {
    /// Other connectors that write to this queue. Their records are omitted.
    pub sharers: BTreeSet<String>,
    /// Selects only records with this error id.
    pub error: Option<String>,
    /// Selects only records that were resent, or only those that were not.
    pub sent: Option<bool>,
    /// Maximum number of records.
    pub limit: usize,
    /// Where the last page ended.
    pub before: Option<Cursor>,
    /// Maximum characters of a key or value.
    pub max_chars: usize,
}

/// A page of a queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DeadLetters {
    /// The queue's topic.
    pub topic: String,
    /// Total number of records in the queue.
    pub records: i64,
    /// Number of records that were scanned, starting with the newest. `errors` counts these.
    pub looked_at: u64,
    /// Errors, the most frequent ones first.
    pub errors: Vec<ErrorGroup>,
    /// The records, newest first.
    pub letters: Vec<DeadLetter>,
    /// Cursor for older ones; `None` when there are none.
    pub before: Option<String>,
}

/// Dead letter records with the same error.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ErrorGroup {
    /// Id.
    pub id: String,
    /// The exception class; `None` if the queue has no context headers.
    pub exception: Option<String>,
    /// What failed.
    pub stage: Option<String>,
    /// The error message of the newest record.
    pub message: Option<String>,
    /// Number of records.
    pub records: u64,
    /// Number of these records that were resent.
    pub sent: u64,
    /// Timestamp of the oldest record.
    pub first: i64,
    /// Timestamp of the newest record.
    pub last: i64,
}

/// Reads dead letter queues.
pub struct DeadLetterQueues {
    pub(super) cluster: Arc<ClusterAdmin>,
    pub(super) internal: Arc<InternalTopics>,
    schemas: Option<BuiltinRegistry>,
    pub(super) marks: Arc<MarksTopic>,
}

impl DeadLetterQueues {
    pub(in crate::admin) fn new(
        cluster: Arc<ClusterAdmin>,
        internal: Arc<InternalTopics>,
        schemas: Option<BuiltinRegistry>,
        marks: Arc<MarksTopic>,
    ) -> Self {
        Self { cluster, internal, schemas, marks }
    }

    /// The bytes for a record's value, from the readable form that a user has `edited`.
    pub(crate) async fn corrected_value(
        &self,
        queue: &str,
        partition: i32,
        offset: i64,
        edited: &str,
    ) -> Result<Vec<u8>> {
        self.internal.may_read(queue)?;
        let missing = || record::missing(partition, offset);

        let bounds = self.cluster.partition_bounds(queue).await?;
        if !bounds.iter().any(|(known, start, end)| *known == partition && (*start..*end).contains(&offset)) {
            return Err(missing());
        }

        let mut found = None;
        let each = |record| found.replace(record).is_none();
        self.cluster.read_span(&queue.into(), Span { partition, from: offset, to: offset + 1 }, None, each).await?;

        let format = Format::auto(false, self.schemas.as_ref());
        let decoder = format.decoder(queue);
        Contents::new(&decoder, &decoder, &found.ok_or_else(missing)?).corrected_value(edited)
    }

    /// Reads a page of a queue. A queue whose topic does not exist is empty.
    pub(crate) async fn page(&self, queue: &str, query: &DeadLetterQuery) -> Result<DeadLetters> {
        self.internal.may_read(queue)?;
        let mut page = DeadLetters {
            topic: queue.to_owned(),
            records: 0,
            looked_at: 0,
            errors: Vec::new(),
            letters: Vec::new(),
            before: None,
        };
        let partitions = match self.cluster.partition_bounds(queue).await {
            Ok(partitions) => partitions,
            Err(AdminError::NotFound(_)) => return Ok(page),
            Err(error) => return Err(error),
        };
        let id = self.cluster.topic_id(queue).await?;
        let log = self.marks.lock_current().await?;
        let topic: Arc<str> = queue.into();
        let format = Format::auto(false, self.schemas.as_ref());
        let until = Instant::now() + SCAN_TIMEOUT;
        let mut found: Vec<VecDeque<DeadLetter>> = Vec::new();
        let mut next = Vec::new();
        for (partition, start, end) in partitions {
            page.records += end - start;
            let known = query.before.iter().flat_map(|cursor| &cursor.offsets).find(|(known, _)| *known == partition);
            let to = known.map_or(end, |(_, offset)| *offset).clamp(start, end);
            let (mut from, mut letters, mut more) = (to, VecDeque::new(), false);
            while from > (to - WINDOW).max(start) && (from == to || Instant::now() < until) {
                let span = Span { partition, from: (from - STEP).max(start), to: from };
                let capacity = query.limit - letters.len();
                let mut newer = VecDeque::new();
                let each = |record: Record| {
                    page.looked_at += 1;
                    if record::is_of(&record, &query.sharers) {
                        return true;
                    }
                    let sent = log.marks.is_sent(Queue { name: queue, id: &id }, partition, record.offset);
                    let error = count(&mut page.errors, &record, sent);
                    if query.sent.is_none_or(|wanted| wanted == sent)
                        && query.error.as_ref().is_none_or(|wanted| *wanted == error)
                    {
                        newer.push_front(record::shown(&format, queue, partition, &record, sent, query.max_chars));
                    }
                    if newer.len() > capacity {
                        newer.pop_back();
                        more = true;
                    }
                    true
                };
                self.cluster.read_span(&topic, span, None, each).await?;
                letters.extend(newer);
                from = span.from;
            }
            next.push((partition, from, more, start));
            found.push(letters);
        }
        page.errors.sort_by(|a, b| b.records.cmp(&a.records).then_with(|| b.last.cmp(&a.last)));
        page.letters = merged(&mut found, query.limit);
        let resume_at = |((partition, from, more, start), left): ((i32, i64, bool, i64), &VecDeque<DeadLetter>)| {
            let shown = page.letters.iter().rfind(|letter| letter.partition == partition);
            let at = match left.front() {
                Some(letter) => letter.offset + 1,
                None if more => shown.map_or(from, |letter| letter.offset),
                None => from,
            };
            ((partition, at), at > start)
        };
        let (offsets, has_more): (Vec<_>, Vec<bool>) = next.into_iter().zip(&found).map(resume_at).unzip();
        page.before = has_more.contains(&true).then(|| Cursor { back: true, offsets }.to_string());
        Ok(page)
    }
}

/// Takes up to `limit` records from all partitions, highest offset first. The others stay in `found`.
fn merged(found: &mut [VecDeque<DeadLetter>], limit: usize) -> Vec<DeadLetter> {
    let mut letters = Vec::new();
    while letters.len() < limit {
        let newest = found.iter_mut().max_by_key(|letters| letters.front().map(|letter| letter.offset));
        let Some(letter) = newest.and_then(VecDeque::pop_front) else { break };
        letters.push(letter);
    }
    letters
}

/// Counts a record under its error, and returns the error's id.
fn count(errors: &mut Vec<ErrorGroup>, record: &Record, sent: bool) -> String {
    let record::Failure { id, exception, stage, message } = record::failure(record);
    let at = record.timestamp;
    let place = match errors.iter().position(|known| known.id == id) {
        Some(place) => place,
        None if errors.len() >= MAX_ERRORS => return id,
        None => {
            let id = id.clone();
            errors.push(ErrorGroup { id, exception, stage, message: None, records: 0, sent: 0, first: at, last: at });
            errors.len() - 1
        }
    };
    let Some(group) = errors.get_mut(place) else { return id };
    group.records += 1;
    group.sent += u64::from(sent);
    if group.message.is_none() || at >= group.last {
        group.message = message;
    }
    (group.first, group.last) = (group.first.min(at), group.last.max(at));
    id
}
