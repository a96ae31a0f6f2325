//! Leadership of `__consumer_offsets` partitions moves to another broker and back.

use std::sync::atomic::Ordering;

use levada_env::time::timeout;
use tokio::sync::oneshot;

use super::super::inner::Inner;
use super::super::machine::GroupError;
use super::*;
use crate::runtime::{EncodedRecord, Write, enqueue};

impl Fixture {
    /// Another broker on the same log, which leads nothing yet.
    fn beside(&self) -> Self {
        let log = MemoryLog::new(Arc::clone(&self.log.stored), self.options.partitions);
        log.leads.store(false, Ordering::Relaxed);
        let topics: Arc<dyn TopicLookup> = self.topics.clone();
        let coordinator = GroupCoordinator::new(self.env.env(), self.options.clone(), log.clone(), topics);
        coordinator.start();
        Self { coordinator, log, topics: self.topics.clone(), env: self.env.clone(), options: self.options.clone() }
    }

    fn lead(&self, leads: bool) {
        self.log.leads.store(leads, Ordering::Relaxed);
        (0..self.options.partitions).for_each(|partition| self.coordinator.leadership_changed(partition));
    }
}

#[tokio::test(start_paused = true)]
async fn members_resume_at_the_new_coordinator_and_again_at_the_old_one() {
    let (one, not_here) = (Fixture::new(), code(ErrorCode::NotCoordinator));
    let two = one.beside();
    let member = one.member().await;
    assert_eq!(one.commit_as(&member, 10).await, 0);
    assert_eq!(two.heartbeat(&member), not_here);
    assert_eq!(two.fetch("g", "t", 0).await, -1000 - i64::from(not_here));

    one.lead(false);
    two.lead(true);
    settle().await;
    assert_eq!((one.heartbeat(&member), one.commit_as(&member, 11).await), (not_here, not_here));
    assert_eq!(two.fetch("g", "t", 0).await, 10);
    assert_eq!((two.heartbeat(&member), two.commit_as(&member, 12).await), (0, 0));
    assert_eq!(two.sync(&member).await.assignment, member.member_id.as_bytes());

    two.lead(false);
    one.lead(true);
    assert_eq!(one.fetch("g", "t", 0).await, 12, "what it had in memory before is not what counts");
    assert_eq!(one.heartbeat(&member), 0);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_waits_is_sent_to_the_new_coordinator_under_its_id() {
    let one = Fixture::new();
    let member = one.member().await;
    let ((), joined) = tokio::join!(
        async {
            settle().await;
            one.lead(false);
        },
        // The other member does not come back, so this waits for it.
        one.join("")
    );
    assert_eq!(joined.error_code, code(ErrorCode::NotCoordinator));
    assert!(!joined.member_id.is_empty());
    assert_eq!(one.heartbeat(&member), code(ErrorCode::NotCoordinator));
}

#[tokio::test(start_paused = true)]
async fn writes_of_an_earlier_term_are_not_applied() {
    let one = Fixture::new();
    let two = one.beside();
    assert_eq!(one.commit("g", "t", 0, 1).await, 0);
    one.log.appends_open.send_replace(false);
    let old = async {
        let first = one.commit("g", "t", 0, 2);
        // Queued behind the first write, which is in flight.
        let second = async {
            settle().await;
            one.commit("g", "t", 0, 3).await
        };
        tokio::join!(first, second)
    };
    let moves = async {
        settle().await;
        settle().await;
        one.lead(false);
        two.lead(true);
        assert_eq!(two.commit("g", "t", 0, 20).await, 0);
        two.lead(false);
        // The old append still hangs when this broker leads again.
        one.lead(true);
        settle().await;
        one.log.leads.store(false, Ordering::Relaxed);
        one.log.appends_open.send_replace(true);
        settle().await;
        one.log.leads.store(true, Ordering::Relaxed);
    };
    let ((first, second), ()) = tokio::join!(old, moves);
    let not_here = code(ErrorCode::NotCoordinator);
    assert_eq!((first, second), (not_here, not_here));
    assert_eq!(one.fetch("g", "t", 0).await, 20);
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_missed_a_leader_change_reloads_its_groups() {
    let one = Fixture::new();
    let two = one.beside();
    assert_eq!(one.commit("g", "t", 0, 1).await, 0);
    // The first broker is not notified.
    two.lead(true);
    assert_eq!(two.commit("g", "t", 0, 2).await, 0);
    two.lead(false);
    (0..one.options.partitions).for_each(|partition| one.coordinator.leadership_renewed(partition));
    assert_eq!(one.fetch("g", "t", 0).await, 2);
}

/// A write that panics when its records are requested.
struct Broken;

impl Write<Inner> for Broken {
    fn waits_for_others(&self) -> bool {
        false
    }

    fn records(&mut self, _inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        panic!("a defect")
    }

    fn done(self: Box<Self>, _inner: &Arc<Inner>, _result: Result<(), GroupError>) {}
}

/// A write that reports its result.
struct Reporting(oneshot::Sender<Result<(), GroupError>>);

impl Write<Inner> for Reporting {
    fn waits_for_others(&self) -> bool {
        true
    }

    fn records(&mut self, _inner: &Arc<Inner>) -> Vec<EncodedRecord> {
        Vec::new()
    }

    fn done(self: Box<Self>, _inner: &Arc<Inner>, result: Result<(), GroupError>) {
        let _ = self.0.send(result);
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_fails_queued_writes_and_the_next_write_succeeds() {
    let f = Fixture::new();
    assert_eq!(f.commit("g", "t", 0, 1).await, 0);
    let (inner, (notified, mut response)) = (&f.coordinator.inner, oneshot::channel());
    enqueue(inner, &inner.shard_of("g"), Box::new(Broken));
    enqueue(inner, &inner.shard_of("g"), Box::new(Reporting(notified)));
    settle().await;
    assert_eq!(response.try_recv(), Ok(Err(GroupError::CoordinatorNotAvailable)));
    let committed = timeout(Duration::from_secs(60), f.commit("g", "t", 0, 2)).await;
    assert_eq!(committed.expect("the queue is at work again"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_moves_during_a_request_is_not_reported_as_unknown() {
    let one = Fixture::new();
    one.member().await;
    let inner = &one.coordinator.inner;
    let lookup = || inner.unless_moved("g", inner.with_entry("g", |_, _| ()));
    assert_eq!(lookup(), Ok(Some(())));
    one.lead(false);
    assert_eq!(lookup(), Err(GroupError::NotCoordinator));
}
