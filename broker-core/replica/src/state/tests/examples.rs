//! Single rules of [`ReplicaState`] by example. `histories` has the random histories.

use levada_env::Instant;
use levada_env::time::Duration;

use crate::state::{IsrChangeResult, Limits, ReplicaState};
use levada_broker_quorum::PartitionImage;

fn limits(min_insync: usize) -> Limits {
    Limits { min_insync, lag_time: Duration::from_secs(30) }
}

/// Broker 1 leads a partition that broker 2 holds too, and has appended ten records.
fn leader(isr: &[i32], eligible: &[i32], now: Instant) -> ReplicaState {
    let (isr, eligible) = (isr.to_vec(), eligible.to_vec());
    let mut state = ReplicaState::new(1, 0);
    state.apply_image(
        &PartitionImage { replicas: vec![1, 2], isr, eligible, leader: 1, ..PartitionImage::default() },
        0,
        0,
        now,
    );
    state.own_end(10);
    state
}

#[test]
fn a_lowered_minimum_commits_nothing_while_an_absent_replica_may_lead() {
    let now = Instant::now();
    let mut state = leader(&[1], &[2], now);
    assert_eq!(state.propose_isr(limits(2), now, |_, _| true), None);
    assert_eq!(state.advance(limits(1), now), None);
    assert_eq!(state.propose_isr(limits(1), now, |_, _| true).unwrap().isr, [(1, -1)]);
    let agreed = PartitionImage { eligible: Vec::new(), partition_epoch: 1, ..state.image().clone() };
    state.on_isr_response(IsrChangeResult::Changed(agreed));
    assert_eq!(state.advance(limits(1), now), Some(10));
}

#[test]
fn a_follower_needs_the_records_acknowledged_below_the_minimum_to_be_in_sync() {
    let now = Instant::now();
    let mut state = leader(&[1], &[2], now);
    assert_eq!((state.advance(limits(2), now), state.in_sync_end()), (None, 10));
    for (end, enters) in [(9, false), (10, true)] {
        state.fetched(2, 0, end, 10, now);
        assert_eq!(state.propose_isr(limits(2), now, |_, _| true).is_some(), enters);
    }
}

#[test]
fn producers_do_not_wait_for_a_follower_that_comes_back_empty() {
    let now = Instant::now();
    let mut state = leader(&[1, 2], &[], now);
    state.set_inactive([2].into());
    let without = PartitionImage { isr: vec![1], partition_epoch: 1, ..state.image().clone() };
    state.apply_image(&without, 0, 0, now);
    state.set_inactive([].into());
    state.fetched(2, 1, 0, 10, now);
    assert_eq!(state.advance(limits(1), now), Some(10));
}

#[test]
fn acks_1_waits_until_an_eligible_replica_is_dropped() {
    let now = Instant::now();
    let mut state = leader(&[1], &[2], now);
    assert_eq!((state.advance(limits(1), now), state.in_sync_end()), (None, 0));
}

#[test]
fn a_deletion_waits_for_every_follower_that_could_be_elected() {
    let now = Instant::now();
    for (isr, eligible) in [(&[1, 2][..], &[][..]), (&[1], &[2])] {
        let mut state = leader(isr, eligible, now);
        assert_eq!(state.low_watermark(), 0);
        state.follower_starts_at(2, 7, 7);
        assert_eq!(state.low_watermark(), 7);
    }
    assert_eq!(leader(&[1], &[], now).low_watermark(), i64::MAX);
}

#[test]
fn a_follower_joins_the_isr_only_without_the_deleted_records() {
    let now = Instant::now();
    let mut state = leader(&[1], &[], now);
    state.fetched(2, 0, 10, 10, now);
    for (log_start, enters) in [(0, false), (7, true)] {
        state.follower_starts_at(2, log_start, 7);
        assert_eq!(state.propose_isr(limits(1), now, |_, _| true).is_some(), enters);
    }
}

#[test]
fn a_lagging_follower_holds_records_only_while_it_fetches() {
    let now = Instant::now();
    let mut state = leader(&[1], &[], now);
    assert!(!state.has_follower_past(5, limits(1), now));
    state.fetched(2, 0, 5, 10, now);
    assert!(state.has_follower_past(5, limits(1), now) && !state.has_follower_past(6, limits(1), now));
    assert!(!state.has_follower_past(5, limits(1), now + Duration::from_secs(31)));
    state.set_inactive([2].into());
    assert!(!state.has_follower_past(5, limits(1), now));
}
