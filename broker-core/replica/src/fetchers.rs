//! Fetches of this broker's followers: one loop for each broker that leads any of them, with all its partitions in one request.
//!
//! A partition's next fetch says that everything below its offset is on disk here. So the next round begins once all that the last one brought
//! is durable; until there is more the leader holds the request. Partitions that get a new leader break a held request off: a producer may
//! be waiting for them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_backoff::Backoff;
use levada_client::{Transport, TransportError};
use levada_env::Instant;
use levada_env::time::{Duration, sleep, sleep_until, timeout};
use levada_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, PartitionData, ReplicaState};
use levada_wire::{ErrorCode, ResponseKind};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use uuid::Uuid;

use super::copy::{Copied, Retry};
use super::fetch_session::FetchSession;
use super::throttle::Throttle;
use super::{Partition, ReplicaContext};

/// How long the leader holds a fetch that finds nothing.
const HOLD: Duration = Duration::from_millis(500);

/// Beyond that time a leader that does not answer is given up, and connected to again.
const SILENCE: Duration = Duration::from_secs(5);

/// Before a partition is asked for again whose leader is not ready: this long, doubled each time up to the limit.
const PAUSE: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(500));

/// Before a partition is asked for again that this broker could not write.
const DISK_PAUSE: Duration = Duration::from_secs(1);

/// Between two tries to reach a leader, doubled up to the limit.
const RECONNECT: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// Partitions that get a new leader together are gathered for so long.
const GATHER: Duration = Duration::from_millis(2);

/// Most bytes of one answer, and of one partition in it.
const MAX_BYTES: (i32, i32) = (10 << 20, 1 << 20);

/// The loops, by leader.
pub(super) struct Fetchers {
    context: Arc<ReplicaContext>,
    throttle: Arc<Throttle>,
    by_leader: Arc<Mutex<BTreeMap<i32, Arc<Followed>>>>,
    /// The loops. Dropping it ends them, when the broker stops.
    loops: Mutex<JoinSet<()>>,
}

/// What is copied from one leader.
#[derive(Default)]
struct Followed {
    partitions: Mutex<BTreeMap<(Uuid, i32), Copied>>,
    news: Notify,
}

impl Fetchers {
    /// `catch_up_rate` is how many bytes a second are copied of partitions that are not in sync yet.
    pub(super) fn new(context: Arc<ReplicaContext>, catch_up_rate: u64) -> Self {
        let throttle = Arc::new(Throttle::new(catch_up_rate));
        Self { context, throttle, by_leader: Arc::default(), loops: Mutex::default() }
    }

    /// Copies the partition from `leader` while that leads in the epoch that the partition knows.
    pub(super) fn follow(&self, partition: &Arc<Partition>, leader: i32) {
        if leader < 0 || leader == self.context.me {
            return;
        }
        let copied = Copied::new(partition);
        let mut by_leader = self.by_leader.lock();
        let followed = match by_leader.entry(leader) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                let followed = place.insert(Arc::default());
                let fetcher = Fetcher {
                    leader,
                    context: self.context.clone(),
                    throttle: self.throttle.clone(),
                    followed: followed.clone(),
                    by_leader: self.by_leader.clone(),
                };
                let mut loops = self.loops.lock();
                while loops.try_join_next().is_some() {}
                loops.spawn(fetcher.run());
                followed
            }
        };
        followed.partitions.lock().insert((partition.topic_id(), partition.index()), copied);
        followed.news.notify_one();
    }
}

impl Fetchers {
    /// Copies nothing any more.
    pub(super) fn close(&self) {
        self.loops.lock().abort_all();
    }
}

/// The loop for one leader. Ends when nothing is copied from it any more.
struct Fetcher {
    leader: i32,
    context: Arc<ReplicaContext>,
    throttle: Arc<Throttle>,
    followed: Arc<Followed>,
    by_leader: Arc<Mutex<BTreeMap<i32, Arc<Followed>>>>,
}

/// A connection to the leader, and what it knows by it.
#[derive(Default)]
struct Connection {
    transport: Option<Arc<dyn Transport>>,
    session: FetchSession,
}

impl Connection {
    fn close(&mut self) {
        self.transport = None;
        self.session.reset();
    }
}

/// What there is to ask for.
enum Round {
    /// These partitions, and how long the leader may hold the request: others are due then.
    Fetch(Vec<Copied>, Duration),
    Later(Instant),
    Nothing,
}

impl Fetcher {
    async fn run(self) {
        let mut connection = Connection::default();
        let mut retries = 0;
        loop {
            let (round, hold) = match self.round() {
                Round::Fetch(round, hold) => (round, hold),
                Round::Later(at) => {
                    tokio::select! {
                        biased;
                        () = sleep_until(at) => {}
                        () = self.followed.news.notified() => {}
                    }
                    continue;
                }
                Round::Nothing => {
                    if self.retire() {
                        return;
                    }
                    continue;
                }
            };
            let asked = self.ask(&mut connection, &round, hold).await;
            match asked {
                Ok(Some(answer)) => {
                    retries = 0;
                    self.take(round, answer).await;
                }
                // Others have to be asked for at once. The held request goes with its connection.
                Ok(None) => {
                    connection.close();
                    sleep(GATHER).await;
                }
                Err(cause) => {
                    tracing::debug!(leader = self.leader, cause, "cannot fetch from the leader");
                    connection.close();
                    tokio::select! {
                        biased;
                        () = sleep(RECONNECT.delay(retries)) => {}
                        () = self.followed.news.notified() => {}
                    }
                    retries = retries.saturating_add(1);
                }
            }
        }
    }

    /// The partitions to ask for now. Those that follow another leader or another epoch leave the list.
    fn round(&self) -> Round {
        let now = self.context.now();
        let mut partitions = self.followed.partitions.lock();
        partitions.retain(|_, copied| copied.is_current());
        let ready: Vec<Copied> = partitions.values().filter(|copied| copied.not_before <= now).cloned().collect();
        let next = partitions.values().map(|copied| copied.not_before).filter(|at| *at > now).min();
        match next {
            _ if !ready.is_empty() => {
                let hold = next.map_or(HOLD, |at| at.saturating_duration_since(now).min(HOLD));
                Round::Fetch(ready, hold)
            }
            Some(at) => Round::Later(at),
            None => Round::Nothing,
        }
    }

    /// Whether nothing came meanwhile.
    fn retire(&self) -> bool {
        let mut by_leader = self.by_leader.lock();
        let is_empty = self.followed.partitions.lock().is_empty();
        if is_empty {
            by_leader.remove(&self.leader);
        }
        is_empty
    }

    /// The leader's answer; `None` when news came before it.
    async fn ask(
        &self,
        connection: &mut Connection,
        round: &[Copied],
        hold: Duration,
    ) -> Result<Option<FetchResponse>, String> {
        let transport = match &connection.transport {
            Some(transport) => transport.clone(),
            None => {
                let connect = timeout(SILENCE, self.context.link.connect(self.leader));
                connect.await.map_err(|_| "connection timed out".to_owned())?.map_err(|error| error.to_string())?
            }
        };
        connection.transport = Some(transport.clone());
        let mut durable = Vec::with_capacity(round.len());
        for copied in round {
            if copied.is_durable().await {
                durable.push(copied.clone());
            }
        }
        if durable.is_empty() {
            return Err("the partitions to replicate are not on disk here".to_owned());
        }
        let request = self.request(&mut connection.session, &durable, hold);
        let call = timeout(HOLD + SILENCE, transport.call(request.into()));
        let answer = tokio::select! {
            biased;
            answer = call => answer.map_err(|_| "no response in time".to_owned())?,
            () = self.news_beyond(round) => return Ok(None),
        };
        let answer = answer.map_err(|error: TransportError| error.to_string())?;
        let ResponseKind::Fetch(answer) = answer else { return Err("a response to a different request".to_owned()) };
        match ErrorCode::from_code_or_unknown(answer.error_code) {
            ErrorCode::None => connection.session.answered(answer.session_id),
            // The leader has given the session's place to another: everything is said again.
            ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError => {
                connection.session.reset();
                return Ok(Some(FetchResponse::default()));
            }
            code => return Err(code.to_string()),
        }
        Ok(Some(answer))
    }

    /// Resolves when partitions have come that `round` does not ask for.
    async fn news_beyond(&self, round: &[Copied]) {
        loop {
            self.followed.news.notified().await;
            let asked: BTreeSet<(Uuid, i32, i32)> = round.iter().map(Copied::key).collect();
            let partitions = self.followed.partitions.lock();
            if partitions.values().any(|copied| copied.is_new && !asked.contains(&copied.key())) {
                return;
            }
        }
    }

    fn request(&self, session: &mut FetchSession, round: &[Copied], hold: Duration) -> FetchRequest {
        let me = self.context.me;
        let replica_epoch = self.context.quorum.image().brokers.get(&me).map_or(-1, |broker| broker.epoch);
        let mut request = FetchRequest {
            replica_state: ReplicaState { replica_id: me, replica_epoch },
            max_wait_ms: hold.as_millis() as i32 + 1,
            min_bytes: 1,
            max_bytes: MAX_BYTES.0,
            ..FetchRequest::default()
        };
        let key = |copied: &Copied| (copied.partition.topic_id(), copied.partition.index());
        session.fill(&mut request, round.iter().map(|copied| (key(copied), wanted(copied))).collect());
        request
    }

    /// Carries out the answers of all partitions at once: their syncs share the disk.
    async fn take(&self, round: Vec<Copied>, answer: FetchResponse) {
        let topics = answer.responses.into_iter();
        let mut answers: BTreeMap<(Uuid, i32), PartitionData> = topics
            .flat_map(|topic| {
                topic.partitions.into_iter().map(move |data| ((topic.topic_id, data.partition_index), data))
            })
            .collect();
        let mut taking = JoinSet::new();
        for copied in round {
            let key = (copied.partition.topic_id(), copied.partition.index());
            if let Some(data) = answers.remove(&key) {
                let bytes = data.records.as_ref().map_or(0, levada_wire::RecordSet::len) as u64;
                taking.spawn(async move {
                    let taken = copied.take(data).await;
                    (key, copied, taken, bytes)
                });
            }
        }
        while let Some(taken) = taking.join_next().await {
            let Ok((key, copied, taken, bytes)) = taken else { continue };
            let now = self.context.now();
            let mut partitions = self.followed.partitions.lock();
            let Some(known) = partitions.get_mut(&key).filter(|known| known.is_same(&copied)) else { continue };
            known.is_new = false;
            known.refusals = if taken == Err(Retry::Leader) { copied.refusals + 1 } else { 0 };
            let pause = match taken {
                Ok(()) if bytes == 0 || copied.partition.in_sync().contains(&self.context.me) => continue,
                Ok(()) => self.throttle.take(bytes, now),
                Err(Retry::Leader) => PAUSE.delay(copied.refusals),
                Err(Retry::Disk) => DISK_PAUSE,
            };
            known.not_before = now + pause;
        }
    }
}

/// What is asked for: what lies behind the log's end, which is on disk.
fn wanted(copied: &Copied) -> FetchPartition {
    let log = copied.partition.log();
    FetchPartition {
        partition: copied.partition.index(),
        current_leader_epoch: copied.leader_epoch,
        fetch_offset: log.log_end_offset(),
        last_fetched_epoch: log.latest_epoch().map_or(-1, |latest| latest.epoch),
        log_start_offset: log.log_start_offset(),
        partition_max_bytes: MAX_BYTES.1,
        ..FetchPartition::default()
    }
}
