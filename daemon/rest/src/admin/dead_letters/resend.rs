//! Resends dead letter records, each at most once, with an optional rate limit. A dry run only reports what would be
//! sent.

use super::{
    marks::{Mark, Queue, VERSION},
    marks_log::MarksTopic,
    record::{self, SENT_FROM},
    snapshot_offer::{SnapshotOffer, SnapshotOffers},
    superseded::{KeyOrder, Superseded},
};
use crate::admin::{
    AdminError, ClusterAdmin, Format, InternalTopics, NewRecord, Result,
    records::{Span, send},
};
use levada_connect::old_values::OldValues;
use levada_converters::BuiltinRegistry;
use levada_env::{
    Clock,
    time::{self, Duration},
};
use levada_kafka_wire::records::Record;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Maximum records under one mark.
const BATCH: usize = 200;
/// Maximum bytes of records under one mark.
const BATCH_BYTES: usize = 4 * 1024 * 1024;
/// Records whose keys are looked up in one scan of their topics. It bounds the memory of a request.
const ROUND: i64 = 200_000;
/// A request that finishes within this time returns its final state. A longer one returns its progress.
const SYNC_WAIT: Duration = Duration::from_secs(2);
/// An open mark of another node is abandoned after this time, because its producer has timed out by then.
const ABANDONED_AFTER_MS: i64 = 120_000;
/// Number of finished resends that are kept.
const KEPT: usize = 1000;

/// Selects the records to resend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// All records.
    All,
    /// The records with this error id.
    Error(String),
    /// Individual records, each with an optional new key or value.
    Records(Vec<RecordEdit>),
}

/// Bytes of a key or value; `None` is a null.
pub(crate) type Nullable = Option<Vec<u8>>;

/// One dead letter record, with an optional new key or value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecordEdit {
    /// Partition in the queue.
    pub partition: i32,
    /// Offset in the queue.
    pub offset: i64,
    /// The new key.
    pub key: Option<Nullable>,
    /// The new value.
    pub value: Option<Nullable>,
}

/// A request to resend dead letter records.
#[derive(Clone, Debug)]
pub(crate) struct ResendRequest {
    /// The selected records.
    pub choice: Choice,
    /// Other connectors that write to this queue. Their records are skipped.
    pub sharers: BTreeSet<String>,
    /// Only reports what would be sent.
    pub dry_run: bool,
    /// Maximum records per second.
    pub rate: Option<u32>,
    /// The destination, instead of each record's original topic.
    pub topic: Option<String>,
    /// Also resend records whose key has a later record.
    pub include_superseded: bool,
    /// Determines the topics in which the order of a key's records matters.
    pub order: KeyOrder,
    /// The topics that have records from before a mask or an exclusion.
    pub old_values: BTreeMap<String, OldValues>,
}

impl ResendRequest {
    /// Whether the request selects a record that lies within its spans.
    pub(super) fn selects(&self, record: &Record) -> bool {
        let other_error = matches!(&self.choice, Choice::Error(wanted) if record::failure(record).id != *wanted);
        !other_error && !record::is_of(record, &self.sharers)
    }

    /// Whether a record may have values that a rule has hidden since. Resent, it would reach later targets (invariant 16).
    fn precedes_rule(&self, record: &Record) -> bool {
        record::origin(record).is_some_and(|origin| {
            self.old_values.get(&origin.topic).is_some_and(|old| old.are_ahead(origin.partition, origin.offset))
        })
    }
}

/// The progress or result of a resend request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Resend {
    /// Id.
    pub id: String,
    /// `dry run`, `running`, `done`, `stopped` or `failed`.
    pub state: String,
    /// Number of selected records processed so far.
    pub letters: u64,
    /// Records that are skipped because they were already resent.
    pub already_sent: u64,
    /// Records that do not name their original topic. They need `topic`.
    pub without_origin: u64,
    /// Records that are skipped because their key has a later record, or because they precede a mask or an exclusion.
    pub superseded: u64,
    /// Snapshots that bring the rows of skipped change events up to date; known once the request has ended.
    pub snapshots: Vec<SnapshotOffer>,
    /// Records written, or in a dry run, records that would be written.
    pub sent: u64,
    /// `sent` by topic.
    pub topics: BTreeMap<String, u64>,
    /// Why it failed.
    pub error: Option<String>,
}

/// A running resend request.
struct Job {
    progress: Mutex<Resend>,
    offers: Mutex<SnapshotOffers>,
    stopped: AtomicBool,
}

impl Job {
    fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }
}

/// A record that is about to be resent.
pub(super) struct Outgoing {
    place: (i32, i64),
    pub(super) topic: String,
    pub(super) record: NewRecord,
}

/// Runs this node's resend requests. Concurrent requests alternate, one batch at a time.
pub(crate) struct Resender {
    cluster: Arc<ClusterAdmin>,
    internal: Arc<InternalTopics>,
    schemas: Option<BuiltinRegistry>,
    marks: Arc<MarksTopic>,
    clock: Arc<dyn Clock>,
    node: i32,
    /// Identifies this run of the process in marks.
    process: String,
    turn: tokio::sync::Mutex<()>,
    jobs: Mutex<BTreeMap<String, Arc<Job>>>,
}

impl Resender {
    pub(in crate::admin) fn new(
        cluster: Arc<ClusterAdmin>,
        internal: Arc<InternalTopics>,
        schemas: Option<BuiltinRegistry>,
        marks: Arc<MarksTopic>,
        clock: Arc<dyn Clock>,
        node: i32,
    ) -> Self {
        Self {
            cluster,
            internal,
            schemas,
            marks,
            clock,
            node,
            process: uuid::Uuid::new_v4().to_string(),
            turn: tokio::sync::Mutex::default(),
            jobs: Mutex::default(),
        }
    }

    /// Resends records of `queue` in the background. `owner` is the connector, which may have only one running request.
    pub(crate) async fn start(self: &Arc<Self>, owner: &str, queue: &str, request: ResendRequest) -> Result<Resend> {
        let id = uuid::Uuid::new_v4().to_string();
        let state = if request.dry_run { "dry run" } else { "running" };
        let progress = Mutex::new(Resend { id, state: state.to_owned(), ..Resend::default() });
        let job = Arc::new(Job { progress, offers: Mutex::default(), stopped: AtomicBool::new(false) });
        let own = &self.internal;
        if let Some(topic) =
            [Some(queue), request.topic.as_deref()].into_iter().flatten().find(|topic| own.is_own(topic))
        {
            return Err(AdminError::Forbidden(format!(
                "Topic {topic} is an internal topic; records cannot be resent from or to it"
            )));
        }
        if request.dry_run {
            self.run(queue, &request, &job).await?;
            return Ok(job.progress.lock().clone());
        }
        self.remember(owner, &job)?;
        let (resender, queue, of_work) = (Arc::clone(self), queue.to_owned(), Arc::clone(&job));
        let work = tokio::spawn(async move { resender.run(&queue, &request, &of_work).await });
        let of_end = Arc::clone(&job);
        let end = tokio::spawn(async move {
            let ended =
                work.await.unwrap_or_else(|error| Err(AdminError::Log(format!("the resend ended early: {error}"))));
            let mut progress = of_end.progress.lock();
            let state = match &ended {
                Err(_) => "failed",
                Ok(()) if of_end.is_stopped() => "stopped",
                Ok(()) => "done",
            };
            state.clone_into(&mut progress.state);
            progress.error = ended.err().map(|error| error.to_string());
        });
        let _ = time::timeout(SYNC_WAIT, end).await;
        Ok(job.progress.lock().clone())
    }

    fn remember(&self, owner: &str, job: &Arc<Job>) -> Result<()> {
        let mut jobs = self.jobs.lock();
        let is_running = |job: &Arc<Job>| job.progress.lock().state == "running";
        if jobs.get(owner).is_some_and(is_running) {
            let text = format!("A resend of {owner} is already running; wait for it or stop it");
            return Err(AdminError::Conflict(text));
        }
        if jobs.len() >= KEPT {
            jobs.retain(|_, job| is_running(job));
        }
        jobs.insert(owner.to_owned(), Arc::clone(job));
        Ok(())
    }

    /// The progress of the connector's last request.
    pub(crate) fn last(&self, owner: &str) -> Option<Resend> {
        let jobs = self.jobs.lock();
        jobs.get(owner).map(|job| job.progress.lock().clone())
    }

    /// Stops the connector's request after the current batch.
    pub(crate) fn stop(&self, owner: &str) -> Option<Resend> {
        let jobs = self.jobs.lock();
        let job = jobs.get(owner)?;
        job.stopped.store(true, Ordering::Relaxed);
        Some(job.progress.lock().clone())
    }

    async fn run(&self, queue: &str, request: &ResendRequest, job: &Job) -> Result<()> {
        self.settle_abandoned_marks().await?;
        let id = self.cluster.topic_id(queue).await?;
        let queue = Queue { name: queue, id: &id };
        for round in rounds(spans(&request.choice, &self.cluster.partition_bounds(queue.name).await?)?) {
            self.run_round(queue, round, request, job).await?;
        }
        let offers = job.offers.lock().list();
        job.progress.lock().snapshots = offers;
        Ok(())
    }

    async fn run_round(&self, queue: Queue<'_>, spans: Vec<Span>, request: &ResendRequest, job: &Job) -> Result<()> {
        let mut superseded = Superseded::default();
        if !request.include_superseded && !job.is_stopped() {
            let format = Format::auto(false, self.schemas.as_ref());
            superseded = Superseded::watch(&self.cluster, &self.internal, format, queue.name, &spans, request).await?;
        }
        for mut span in spans {
            while span.from < span.to {
                // Scan before each batch, because producers keep writing. The first scan is long, so it runs without
                // the `turn` lock.
                superseded.scan_topics(&self.cluster, || job.is_stopped()).await?;
                if job.is_stopped() {
                    return Ok(());
                }
                let turn = self.turn.lock().await;
                let (letters, next) = self.gather(queue, span, request, &superseded, job).await?;
                span.from = next;
                let count = letters.len();
                if request.dry_run {
                    count_sent(job, letters.iter().map(|letter| letter.topic.as_str()));
                } else if !letters.is_empty() {
                    self.send_batch(queue, letters, job).await?;
                    // A request with a low rate can take hours, so other requests proceed while it sleeps.
                    drop(turn);
                    if let Some(rate) = request.rate {
                        time::sleep(Duration::from_secs_f64(count as f64 / f64::from(rate.max(1)))).await;
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the next batch of a span, and the offset at which to resume.
    async fn gather(
        &self,
        queue: Queue<'_>,
        span: Span,
        request: &ResendRequest,
        superseded: &Superseded,
        job: &Job,
    ) -> Result<(Vec<Outgoing>, i64)> {
        let log = self.marks.lock_current().await?;
        let max_records = request.rate.map_or(BATCH, |rate| usize::try_from(rate).unwrap_or(BATCH).clamp(1, BATCH));
        let format = Format::auto(false, self.schemas.as_ref());
        let (mut letters, mut bytes) = (Vec::new(), 0);
        let each = |record: Record| {
            if !request.selects(&record) {
                return true;
            }
            let mut progress = job.progress.lock();
            progress.letters += 1;
            if log.marks.is_taken(queue, span.partition, record.offset) {
                progress.already_sent += 1;
                return true;
            }
            if superseded.contains(span.partition, record.offset) || request.precedes_rule(&record) {
                progress.superseded += 1;
                drop(progress);
                job.offers.lock().add_event(&format, &record, &request.order);
                return true;
            }
            // Anyone who may produce to the queue can name any topic as the origin.
            let letter = outgoing(queue.name, span.partition, &record, request);
            match letter.filter(|letter| !self.internal.is_own(&letter.topic)) {
                Some(letter) => {
                    let part = |part: &Option<Vec<u8>>| part.as_ref().map_or(0, Vec::len);
                    bytes += part(&letter.record.key) + part(&letter.record.value);
                    letters.push(letter);
                }
                None => progress.without_origin += 1,
            }
            letters.len() < max_records && bytes < BATCH_BYTES
        };
        let next = self.cluster.read_span(&queue.name.into(), span, None, each).await?;
        Ok((letters, next))
    }

    async fn send_batch(&self, queue: Queue<'_>, mut letters: Vec<Outgoing>, job: &Job) -> Result<()> {
        let mut targets = Vec::new();
        for topic in letters.iter().map(|letter| letter.topic.clone()).collect::<BTreeSet<_>>() {
            let ends = self.cluster.partition_bounds(&topic).await?;
            targets.extend(ends.into_iter().map(|(partition, _, end)| (topic.clone(), partition, end)));
        }
        let batch = uuid::Uuid::new_v4().to_string();
        let mut mark = Mark {
            version: VERSION,
            sent: false,
            queue: queue.name.to_owned(),
            queue_id: Some(queue.id.to_owned()),
            letters: letters.iter().map(|letter| letter.place).collect(),
            targets,
            node: self.node,
            process: self.process.clone(),
            at: self.clock.wall_ms(),
        };
        let mut log = self.marks.lock().await;
        self.marks.write(&batch, Some(&mark)).await?;
        self.marks.refresh(&mut log).await?;
        // Another node may have marked some of them first.
        let before = letters.len();
        letters.retain(|letter| log.marks.is_of(queue, letter.place, &batch));
        job.progress.lock().already_sent += (before - letters.len()) as u64;
        if let Err(error) = self.write_records(&letters).await {
            // Some records may have arrived, so check the target topics.
            self.settle(&batch, mark).await?;
            return Err(error);
        }
        count_sent(job, letters.iter().map(|letter| letter.topic.as_str()));
        mark.letters = letters.iter().map(|letter| letter.place).collect();
        (mark.sent, mark.targets) = (true, Vec::new());
        self.marks.write(&batch, Some(&mark)).await
    }

    async fn write_records(&self, letters: &[Outgoing]) -> Result<()> {
        let mut producer = self.cluster.producer(false).await?;
        for letter in letters {
            send(&mut producer, &letter.topic, &letter.record).await?;
        }
        producer.finish().await?;
        Ok(())
    }

    /// Resolves the open marks whose sender has stopped.
    async fn settle_abandoned_marks(&self) -> Result<()> {
        let mut log = self.marks.lock_current().await?;
        // `send_batch` holds the lock until its mark is final, so an open mark of this node has been abandoned.
        let (node, now) = (self.node, self.clock.wall_ms());
        let abandoned = log.marks.abandoned_batches(|mark| mark.node == node || now - mark.at > ABANDONED_AFTER_MS);
        for (batch, mark) in abandoned {
            self.settle(&batch, mark).await?;
        }
        self.marks.refresh(&mut log).await
    }

    /// Finalizes a mark with those of its records that are found in the target topics.
    async fn settle(&self, batch: &str, mut mark: Mark) -> Result<()> {
        let place = |(partition, offset): &(i32, i64)| record::place(&mark.queue, *partition, *offset).into_bytes();
        let wanted: HashSet<Vec<u8>> = mark.letters.iter().map(place).collect();
        let mut arrived: HashSet<Vec<u8>> = HashSet::new();
        for (topic, partition, from) in &mark.targets {
            let bounds = match self.cluster.partition_bounds(topic).await {
                // A deleted topic has none of the records.
                Err(AdminError::NotFound(_)) => continue,
                bounds => bounds?,
            };
            let Some((_, start, end)) = bounds.into_iter().find(|(known, ..)| known == partition) else { continue };
            let span = Span { partition: *partition, from: (*from).max(start), to: end };
            let each = |record: Record| {
                let places = record.headers.into_iter().filter(|header| *header.key == *SENT_FROM.as_bytes());
                let places = places.filter_map(|header| header.value.map(|value| value.to_vec()));
                arrived.extend(places.filter(|place| wanted.contains(place)));
                true
            };
            self.cluster.read_span(&topic.as_str().into(), span, None, each).await?;
        }
        let queue = mark.queue.clone();
        mark.letters
            .retain(|(partition, offset)| arrived.contains(record::place(&queue, *partition, *offset).as_bytes()));
        (mark.sent, mark.targets) = (true, Vec::new());
        self.marks.write(batch, Some(&mark).filter(|mark| !mark.letters.is_empty())).await
    }
}

fn count_sent<'a>(job: &Job, topics: impl Iterator<Item = &'a str>) {
    let mut progress = job.progress.lock();
    for topic in topics {
        progress.sent += 1;
        *progress.topics.entry(topic.to_owned()).or_default() += 1;
    }
}

/// Divides spans into groups of at most [`ROUND`] offsets.
fn rounds(spans: Vec<Span>) -> Vec<Vec<Span>> {
    let (mut rounds, mut capacity) = (Vec::<Vec<Span>>::new(), 0);
    for mut span in spans {
        while span.from < span.to {
            if capacity == 0 {
                rounds.push(Vec::new());
                capacity = ROUND;
            }
            let part = Span { to: span.to.min(span.from.saturating_add(capacity)), ..span };
            (capacity, span.from) = (capacity - (part.to - part.from), part.to);
            rounds.last_mut().into_iter().for_each(|round| round.push(part));
        }
    }
    rounds
}

/// The offset ranges that contain the selected records.
fn spans(choice: &Choice, queue: &[(i32, i64, i64)]) -> Result<Vec<Span>> {
    let Choice::Records(letters) = choice else {
        return Ok(queue
            .iter()
            .map(|(partition, start, end)| Span { partition: *partition, from: *start, to: *end })
            .collect());
    };
    let span = |letter: &RecordEdit| {
        let RecordEdit { partition, offset, .. } = letter;
        let known = queue.iter().any(|(known, start, end)| known == partition && (start..end).contains(&offset));
        let missing = || record::missing(*partition, *offset);
        known.then_some(Span { partition: *partition, from: *offset, to: offset + 1 }).ok_or_else(missing)
    };
    letters.iter().map(span).collect()
}

/// The record to resend; `None` if its destination is unknown.
pub(super) fn outgoing(queue: &str, partition: i32, record: &Record, request: &ResendRequest) -> Option<Outgoing> {
    let origin = record::origin(record);
    let mut sent = record::to_send(queue, partition, record);
    let topic = match (&request.topic, origin) {
        (Some(topic), _) => topic.clone(),
        (None, Some(origin)) => {
            sent.partition = Some(origin.partition);
            origin.topic
        }
        (None, None) => return None,
    };
    if let Choice::Records(changes) = &request.choice
        && let Some(change) =
            changes.iter().find(|change| (change.partition, change.offset) == (partition, record.offset))
    {
        sent.key = change.key.clone().unwrap_or(sent.key);
        sent.value = change.value.clone().unwrap_or(sent.value);
    }
    Some(Outgoing { place: (partition, record.offset), topic, record: sent })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(choice: Choice, topic: Option<&str>) -> ResendRequest {
        ResendRequest {
            choice,
            sharers: BTreeSet::new(),
            dry_run: false,
            rate: None,
            topic: topic.map(str::to_owned),
            include_superseded: false,
            order: KeyOrder::default(),
            old_values: BTreeMap::from([(
                "masked".to_owned(),
                OldValues { end_offsets: Some(vec![7]), ..OldValues::default() },
            )]),
        }
    }

    #[test]
    fn a_record_from_before_a_rule_is_recognized_by_its_origin() {
        for (topic, offset, expected) in [("masked", "6", true), ("masked", "7", false), ("orders", "6", false)] {
            let record = record::letter(3, &[("topic", topic), ("partition", "0"), ("offset", offset)]);
            assert_eq!(request(Choice::All, None).precedes_rule(&record), expected, "{topic} {offset}");
        }
    }

    #[test]
    fn a_record_is_resent_to_its_origin_or_the_requested_topic() {
        let from = record::letter(3, &[("topic", "orders"), ("partition", "2"), ("offset", "9")]);
        let back = outgoing("q", 0, &from, &request(Choice::All, None)).unwrap();
        assert_eq!((back.topic.as_str(), back.record.partition, back.place), ("orders", Some(2), (0, 3)));
        let elsewhere = outgoing("q", 0, &from, &request(Choice::All, Some("retry"))).unwrap();
        assert_eq!((elsewhere.topic.as_str(), elsewhere.record.partition), ("retry", None));
        assert!(outgoing("q", 0, &record::letter(3, &[]), &request(Choice::All, None)).is_none());
        let change = RecordEdit { offset: 3, value: Some(Some(b"mended".to_vec())), ..RecordEdit::default() };
        let edited = outgoing("q", 0, &from, &request(Choice::Records(vec![change]), None)).unwrap();
        assert_eq!((edited.record.value, edited.record.key), (Some(b"mended".to_vec()), None));
    }

    #[test]
    fn a_large_queue_is_divided_into_bounded_rounds() {
        let span = |partition, from, to| Span { partition, from, to };
        let found = rounds(vec![span(0, 5, ROUND), span(1, 0, 0), span(2, 0, 7)]);
        assert_eq!(found, [vec![span(0, 5, ROUND), span(2, 0, 5)], vec![span(2, 5, 7)]]);
    }

    #[test]
    fn individually_selected_records_must_exist() {
        let letters = |offset| Choice::Records(vec![RecordEdit { offset, ..RecordEdit::default() }]);
        let queue = [(0, 5, 8)];
        assert_eq!(spans(&letters(5), &queue), Ok(vec![Span { partition: 0, from: 5, to: 6 }]));
        assert!(spans(&letters(8), &queue).is_err() && spans(&letters(4), &queue).is_err());
        assert_eq!(spans(&Choice::All, &queue), Ok(vec![Span { partition: 0, from: 5, to: 8 }]));
    }
}
