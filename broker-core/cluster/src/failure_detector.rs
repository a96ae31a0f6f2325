//! Failure detector: each node long-polls every peer, and so notices a dead node as early as the clients do.
//!
//! A client asks for metadata as soon as its connection to a leader breaks. If the answer names the dead leader again, the client backs off:
//! librdkafka asks again only at its next one-second tick. So a node that has lost touch with another one holds back its Metadata answers until
//! the controller has fenced that node. If the dead node was the controller, the failure detector also has the election begin early.
//!
//! Metadata answers list a fenced node for a moment longer ([`LastAnswers`]). If one answer both moves a partition and drops its former leader,
//! librdkafka forgets the new leader until its next tick.
//!
//! The failure detector elects no leader of a partition and gives no lease. A false alarm only delays Metadata answers, by at most [`DOUBT`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_env::Instant;
use levada_env::time::{Duration, sleep, timeout};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::calls::{NodeAnswer, NodeRequest};
use super::links::{Lane, is_refused};
use super::node::Cluster;
use levada_broker_quorum::BrokerState;
use levada_broker_quorum::raft::RaftQuorum;

/// How long the other node holds a question. Meanwhile a broken connection is noticed at once.
const HOLD: Duration = Duration::from_millis(250);

/// How late an answer may be.
const LATE: Duration = Duration::from_secs(1);

/// How long Metadata answers wait after a break. Without a majority nobody fences the node, and clients still need their answers.
const DOUBT: Duration = Duration::from_secs(1);

/// Time between two tries right after a break. A dying process may close its connections before its port.
const SOON: Duration = Duration::from_millis(15);

/// Time between two tries at a node that is known not to answer.
const LATER: Duration = Duration::from_millis(200);

/// How long after its last answer a fenced node is still listed: long enough for the takeover and one tick of librdkafka.
const LINGER: Duration = Duration::from_secs(2);

/// When each other node answered last.
#[derive(Default)]
pub(super) struct LastAnswers(Mutex<BTreeMap<i32, Instant>>);

impl LastAnswers {
    /// Whether the node has answered within [`LINGER`].
    pub(super) fn is_recent(&self, broker: i32, now: Instant) -> bool {
        self.0.lock().get(&broker).is_some_and(|at| now < *at + LINGER)
    }

    fn note(&self, broker: i32, now: Instant) {
        self.0.lock().insert(broker, now);
    }
}

/// Counts the nodes that have just stopped answering and are not fenced yet.
#[derive(Default)]
pub(super) struct Doubts(watch::Sender<usize>);

/// One of the [`Doubts`], until it is dropped.
struct Doubt<'a>(&'a Doubts);

impl Doubts {
    /// Waits until no node is in doubt, for at most [`DOUBT`].
    pub(super) async fn settled(&self) {
        if *self.0.borrow() > 0 {
            let mut count = self.0.subscribe();
            let _ = timeout(DOUBT, count.wait_for(|count| *count == 0)).await;
        }
    }

    fn raise(&self) -> Doubt<'_> {
        self.0.send_modify(|count| *count += 1);
        Doubt(self)
    }
}

impl Drop for Doubt<'_> {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}

/// Looks out for all other nodes that are not fenced. Runs until `stop` says true.
pub(super) async fn run(cluster: Arc<Cluster>, mut stop: watch::Receiver<bool>) {
    let mut founded = cluster.founded.subscribe();
    let work = async {
        if founded.wait_for(|founded| *founded).await.is_err() {
            return;
        }
        let Some(raft) = cluster.quorum.raft() else { return };
        let mut progress = raft.progress();
        let mut tasks = JoinSet::new();
        // By broker id and broker epoch: a node that has started again is another one.
        let mut watched: BTreeMap<(i32, i64), AbortHandle> = BTreeMap::new();
        loop {
            let image = raft.committed_image();
            let others: BTreeSet<(i32, i64)> = image
                .brokers
                .values()
                .filter(|broker| broker.id != cluster.config.node_id && broker.state != BrokerState::Fenced)
                .map(|broker| (broker.id, broker.epoch))
                .collect();
            watched.retain(|node, task| {
                if !others.contains(node) {
                    // The doubt about the node ends with its task.
                    task.abort();
                }
                others.contains(node)
            });
            for node in others {
                watched.entry(node).or_insert_with(|| tasks.spawn(monitor(cluster.clone(), raft.clone(), node.0)));
            }
            while tasks.try_join_next().is_some() {}
            if progress.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => {}
        () = work => {}
    }
}

/// Looks out for one node; ends when aborted.
async fn monitor(cluster: Arc<Cluster>, raft: Arc<RaftQuorum>, broker: i32) {
    keep_in_touch(&cluster.doubts, |hold| ask(&cluster, broker, hold), || probe(&cluster, &raft, broker)).await;
}

/// Whether the node answers a question that it holds for `hold`.
async fn ask(cluster: &Cluster, broker: i32, hold: Duration) -> bool {
    let Some(address) = cluster.links.address_of(broker) else { return false };
    let question = NodeRequest::Watch { to: Some(broker), hold_millis: hold.as_millis() as u64, lease: None };
    let answer = cluster.links.ask_on(Lane::FailureDetector, &address, question, hold + LATE).await;
    let has_answered = matches!(answer, Ok(NodeAnswer::Watched(_)));
    if has_answered {
        cluster.last_answers.note(broker, cluster.env.clock.now());
    }
    has_answered
}

/// If the node's port is closed, tells this node's controller loop and its consensus.
async fn probe(cluster: &Cluster, raft: &RaftQuorum, broker: i32) {
    if let Some(address) = cluster.links.address_of(broker)
        && is_refused(&address).await
    {
        cluster.liveness.closed(broker);
        raft.replace_leader(broker).await;
    }
}

/// Asks a node again and again. Each break raises one doubt, which ends with the node's next answer or after [`DOUBT`].
async fn keep_in_touch<A, P>(doubts: &Doubts, ask: impl Fn(Duration) -> A, probe: impl Fn() -> P)
where
    A: Future<Output = bool>,
    P: Future<Output = ()>,
{
    loop {
        while !ask(Duration::ZERO).await {
            sleep(LATER).await;
        }
        while ask(HOLD).await {}
        let _doubt = doubts.raise();
        let answers_again = async {
            loop {
                probe().await;
                sleep(SOON).await;
                if ask(Duration::ZERO).await {
                    return;
                }
            }
        };
        let _ = timeout(DOUBT, answers_again).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinHandle;

    use super::*;

    /// A failure detector for a node that runs while `alive` says true.
    fn failure_detector(doubts: &Arc<Doubts>, alive: &watch::Sender<bool>) -> JoinHandle<()> {
        let (doubts, alive) = (doubts.clone(), alive.subscribe());
        let ask = move |hold: Duration| {
            let mut alive = alive.clone();
            async move { timeout(hold, alive.wait_for(|alive| !*alive)).await.is_err() }
        };
        tokio::spawn(async move { keep_in_touch(&doubts, ask, || std::future::ready(())).await })
    }

    /// How long an answer waits that is asked for in a moment.
    async fn wait(doubts: &Doubts) -> Duration {
        sleep(Duration::from_millis(1)).await;
        let asked = Instant::now();
        doubts.settled().await;
        asked.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn answers_wait_from_a_break_until_the_node_is_fenced_or_answers_again() {
        let (doubts, alive) = (Arc::new(Doubts::default()), watch::Sender::new(true));
        let task = failure_detector(&doubts, &alive);
        assert_eq!(wait(&doubts).await, Duration::ZERO);
        alive.send_replace(false);
        let back = async {
            sleep(DOUBT / 4).await;
            alive.send_replace(true);
        };
        let waited = tokio::join!(wait(&doubts), back).0;
        assert!(waited > DOUBT / 5 && waited < DOUBT / 3, "{waited:?}");

        sleep(HOLD).await;
        alive.send_replace(false);
        let fenced = async {
            sleep(DOUBT / 4).await;
            task.abort();
        };
        let waited = tokio::join!(wait(&doubts), fenced).0;
        assert!(waited > DOUBT / 5 && waited < DOUBT / 3, "{waited:?}");
    }

    #[test]
    fn a_node_lingers_after_its_last_answer() {
        let (answers, now) = (LastAnswers::default(), Instant::now());
        answers.note(2, now);
        assert!(answers.is_recent(2, now + DOUBT), "an answer that was held back still lists the node");
        assert!(!answers.is_recent(2, now + LINGER) && !answers.is_recent(3, now));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_nobody_fences_delays_answers_once() {
        let (doubts, alive) = (Arc::new(Doubts::default()), watch::Sender::new(false));
        let _task = failure_detector(&doubts, &alive);
        assert_eq!(wait(&doubts).await, Duration::ZERO, "a node that never answered raises no doubt");
        alive.send_replace(true);
        sleep(2 * LATER).await;
        alive.send_replace(false);
        let waited = wait(&doubts).await;
        assert!(waited > DOUBT / 2 && waited <= DOUBT, "{waited:?}");
        for _ in 0..10 {
            assert_eq!(wait(&doubts).await, Duration::ZERO);
            sleep(LATER).await;
        }
    }
}
