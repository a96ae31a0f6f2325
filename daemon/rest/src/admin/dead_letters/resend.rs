//! Sends letters again, each once, at a rate; or only says what would be sent.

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
use levada_converters::BuiltinRegistry;
use levada_env::{
    Clock,
    time::{self, Duration},
};
use levada_wire::records::Record;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Letters that are marked together.
const BATCH: usize = 200;
/// Bytes of records that are marked together.
const BATCH_BYTES: usize = 4 * 1024 * 1024;
/// Records whose keys are looked up in one scan of their topics. It bounds the memory of a request.
const ROUND: i64 = 200_000;
/// A request that ends within this is answered with its end.
const SOON: Duration = Duration::from_secs(2);
/// Letters whose sender on another node is silent for so long are not being sent any more: its producer has given up by then.
const SILENCE_MS: i64 = 120_000;
/// Finished resends that are remembered.
const KEPT: usize = 1000;

/// Which letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// Every one.
    All,
    /// Those of an error.
    Error(String),
    /// Single ones, mended where they say so.
    Letters(Vec<LetterChange>),
}

/// Bytes of a key or value; `None` is a null.
pub(crate) type Nullable = Option<Vec<u8>>;

/// One letter, and what its record shall have instead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LetterChange {
    /// Partition in the queue.
    pub partition: i32,
    /// Offset in the queue.
    pub offset: i64,
    /// Another key.
    pub key: Option<Nullable>,
    /// Another value.
    pub value: Option<Nullable>,
}

/// A request to send letters again.
#[derive(Clone, Debug)]
pub struct ResendRequest {
    /// Which ones.
    pub choice: Choice,
    /// Other connectors that write to this queue; their letters are left out.
    pub sharers: BTreeSet<String>,
    /// Only say what would be sent.
    pub dry_run: bool,
    /// Most records per second.
    pub rate: Option<u32>,
    /// Where to, instead of where each came from.
    pub topic: Option<String>,
    /// Also resend records whose key has a later record.
    pub include_superseded: bool,
    /// Where that matters.
    pub order: KeyOrder,
}

impl ResendRequest {
    /// Whether a record in the spans of the choice is meant.
    pub(super) fn selects(&self, record: &Record) -> bool {
        let other_error = matches!(&self.choice, Choice::Error(wanted) if record::failure(record).id != *wanted);
        !other_error && !record::is_of(record, &self.sharers)
    }
}

/// What became of a request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Resend {
    /// Id.
    pub id: String,
    /// `dry run`, `running`, `done`, `stopped` or `failed`.
    pub state: String,
    /// Letters that the request covers, as far as it has come.
    pub letters: u64,
    /// Those that were sent before, and are not sent again.
    pub already_sent: u64,
    /// Those that don't say where they came from; they need a `topic`.
    pub without_origin: u64,
    /// Those that are skipped because their key has a later record.
    pub superseded: u64,
    /// Snapshots that bring the rows of skipped change events up to date; known once the request has ended.
    pub snapshots: Vec<SnapshotOffer>,
    /// Records written; in a dry run those that would be.
    pub sent: u64,
    /// The same by topic.
    pub topics: BTreeMap<String, u64>,
    /// Why it failed.
    pub error: Option<String>,
}

/// One request on its way.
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

/// A letter on its way.
pub(super) struct Outgoing {
    place: (i32, i64),
    pub(super) topic: String,
    pub(super) record: NewRecord,
}

/// Runs this node's resend requests. They take turns, one batch at a time.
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

    /// Sends letters of `queue` again, in the background. `owner` is the connector: it has one such request at a time.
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
        let _ = time::timeout(SOON, end).await;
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

    /// How the connector's last request is doing.
    pub(crate) fn last(&self, owner: &str) -> Option<Resend> {
        let jobs = self.jobs.lock();
        jobs.get(owner).map(|job| job.progress.lock().clone())
    }

    /// Stops the connector's request after the batch under way.
    pub(crate) fn stop(&self, owner: &str) -> Option<Resend> {
        let jobs = self.jobs.lock();
        let job = jobs.get(owner)?;
        job.stopped.store(true, Ordering::Relaxed);
        Some(job.progress.lock().clone())
    }

    async fn run(&self, queue: &str, request: &ResendRequest, job: &Job) -> Result<()> {
        self.settle_doubts().await?;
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
            let format = Format::parse("", false, self.schemas.as_ref())?;
            superseded = Superseded::watch(&self.cluster, &self.internal, format, queue.name, &spans, request).await?;
        }
        for mut span in spans {
            while span.from < span.to {
                // Before each batch, because producers keep writing. The first scan is long, so it does not hold the turn.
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
                    // A request with a low rate can take hours; the others go on while it waits.
                    drop(turn);
                    if let Some(rate) = request.rate {
                        time::sleep(Duration::from_secs_f64(count as f64 / f64::from(rate.max(1)))).await;
                    }
                }
            }
        }
        Ok(())
    }

    /// The next letters of a span that are to be sent, and where the span goes on.
    async fn gather(
        &self,
        queue: Queue<'_>,
        span: Span,
        request: &ResendRequest,
        superseded: &Superseded,
        job: &Job,
    ) -> Result<(Vec<Outgoing>, i64)> {
        let log = self.marks.lock_current().await?;
        let most = request.rate.map_or(BATCH, |rate| usize::try_from(rate).unwrap_or(BATCH).clamp(1, BATCH));
        let format = Format::parse("", false, self.schemas.as_ref())?;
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
            if superseded.contains(span.partition, record.offset) {
                progress.superseded += 1;
                drop(progress);
                job.offers.lock().add_event(&format, &record, &request.order);
                return true;
            }
            // Whoever can write a letter could name any topic in it.
            let letter = outgoing(queue.name, span.partition, &record, request);
            match letter.filter(|letter| !self.internal.is_own(&letter.topic)) {
                Some(letter) => {
                    let part = |part: &Option<Vec<u8>>| part.as_ref().map_or(0, Vec::len);
                    bytes += part(&letter.record.key) + part(&letter.record.value);
                    letters.push(letter);
                }
                None => progress.without_origin += 1,
            }
            letters.len() < most && bytes < BATCH_BYTES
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
        if let Err(error) = self.write_letters(&letters).await {
            // Some may have arrived: the target topics know.
            self.settle(&batch, mark).await?;
            return Err(error);
        }
        count_sent(job, letters.iter().map(|letter| letter.topic.as_str()));
        mark.letters = letters.iter().map(|letter| letter.place).collect();
        (mark.sent, mark.targets) = (true, Vec::new());
        self.marks.write(&batch, Some(&mark)).await
    }

    async fn write_letters(&self, letters: &[Outgoing]) -> Result<()> {
        let mut producer = self.cluster.producer(false).await?;
        for letter in letters {
            send(&mut producer, &letter.topic, &letter.record).await?;
        }
        producer.finish().await?;
        Ok(())
    }

    /// Finds out what became of letters whose sender is gone.
    async fn settle_doubts(&self) -> Result<()> {
        let mut log = self.marks.lock_current().await?;
        // `send_batch` holds the marks until its mark is final. So an open mark of this node has no sender any more.
        let (node, now) = (self.node, self.clock.wall_ms());
        let doubts = log.marks.in_doubt(|mark| mark.node == node || now - mark.at > SILENCE_MS);
        for (batch, mark) in doubts {
            self.settle(&batch, mark).await?;
        }
        self.marks.refresh(&mut log).await
    }

    /// Makes a mark final by what the target topics have of its letters.
    async fn settle(&self, batch: &str, mut mark: Mark) -> Result<()> {
        let place = |(partition, offset): &(i32, i64)| record::place(&mark.queue, *partition, *offset).into_bytes();
        let wanted: HashSet<Vec<u8>> = mark.letters.iter().map(place).collect();
        let mut arrived: HashSet<Vec<u8>> = HashSet::new();
        for (topic, partition, from) in &mark.targets {
            let bounds = match self.cluster.partition_bounds(topic).await {
                // A topic that is gone has nothing of them.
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
    let (mut rounds, mut room) = (Vec::<Vec<Span>>::new(), 0);
    for mut span in spans {
        while span.from < span.to {
            if room == 0 {
                rounds.push(Vec::new());
                room = ROUND;
            }
            let part = Span { to: span.to.min(span.from.saturating_add(room)), ..span };
            (room, span.from) = (room - (part.to - part.from), part.to);
            rounds.last_mut().into_iter().for_each(|round| round.push(part));
        }
    }
    rounds
}

/// Where to look for the letters of a choice.
fn spans(choice: &Choice, queue: &[(i32, i64, i64)]) -> Result<Vec<Span>> {
    let Choice::Letters(letters) = choice else {
        return Ok(queue
            .iter()
            .map(|(partition, start, end)| Span { partition: *partition, from: *start, to: *end })
            .collect());
    };
    let span = |letter: &LetterChange| {
        let LetterChange { partition, offset, .. } = letter;
        let known = queue.iter().any(|(known, start, end)| known == partition && (start..end).contains(&offset));
        let missing = || {
            AdminError::NotFound(format!("there is no dead letter record at partition {partition}, offset {offset}"))
        };
        known.then_some(Span { partition: *partition, from: *offset, to: offset + 1 }).ok_or_else(missing)
    };
    letters.iter().map(span).collect()
}

/// The record that a letter becomes; `None` where nobody knows where to send it.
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
    if let Choice::Letters(changes) = &request.choice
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
        }
    }

    #[test]
    fn a_letter_goes_where_it_came_from_or_where_it_is_told() {
        let from = record::letter(3, &[("topic", "orders"), ("partition", "2"), ("offset", "9")]);
        let back = outgoing("q", 0, &from, &request(Choice::All, None)).unwrap();
        assert_eq!((back.topic.as_str(), back.record.partition, back.place), ("orders", Some(2), (0, 3)));
        let elsewhere = outgoing("q", 0, &from, &request(Choice::All, Some("retry"))).unwrap();
        assert_eq!((elsewhere.topic.as_str(), elsewhere.record.partition), ("retry", None));
        assert!(outgoing("q", 0, &record::letter(3, &[]), &request(Choice::All, None)).is_none());
        let change = LetterChange { offset: 3, value: Some(Some(b"mended".to_vec())), ..LetterChange::default() };
        let mended = outgoing("q", 0, &from, &request(Choice::Letters(vec![change]), None)).unwrap();
        assert_eq!((mended.record.value, mended.record.key), (Some(b"mended".to_vec()), None));
    }

    #[test]
    fn a_large_queue_is_divided_into_bounded_rounds() {
        let span = |partition, from, to| Span { partition, from, to };
        let found = rounds(vec![span(0, 5, ROUND), span(1, 0, 0), span(2, 0, 7)]);
        assert_eq!(found, [vec![span(0, 5, ROUND), span(2, 0, 5)], vec![span(2, 5, 7)]]);
    }

    #[test]
    fn single_letters_must_be_there() {
        let letters = |offset| Choice::Letters(vec![LetterChange { offset, ..LetterChange::default() }]);
        let queue = [(0, 5, 8)];
        assert_eq!(spans(&letters(5), &queue), Ok(vec![Span { partition: 0, from: 5, to: 6 }]));
        assert!(spans(&letters(8), &queue).is_err() && spans(&letters(4), &queue).is_err());
        assert_eq!(spans(&Choice::All, &queue), Ok(vec![Span { partition: 0, from: 5, to: 8 }]));
    }
}
