//! Elections after restarts, when the metadata alone does not say which replicas have the committed records.

use super::*;
use crate::entities::{BrokerState, PartitionImage};

const MIN_ONE: Rules = Rules { min_insync: 1, unclean: false };

fn log(last_epoch: i32, end_offset: i64, high_watermark: i64) -> LogPosition {
    LogPosition { last_epoch, end_offset, high_watermark, is_complete: true }
}

fn set_state(image: &mut MetadataImage, broker: i32, state: BrokerState) {
    image.apply_all(&change_states(image, &states(&[(broker, state)])));
}

/// Three brokers of which `active` run, and a leaderless partition with these candidates.
fn leaderless(isr: &[i32], eligible: &[i32], active: &[i32]) -> MetadataImage {
    let mut image = cluster(3, &[1, 2, 3]);
    let (isr, eligible) = (isr.to_vec(), eligible.to_vec());
    let partition = PartitionImage { isr, eligible, leader: -1, leader_epoch: 5, ..partition(&image).clone() };
    image.apply_all(&[crate::MetadataRecord::PartitionState { topic_id: TOPIC, index: 0, partition }]);
    (1..=3).filter(|id| !active.contains(id)).for_each(|id| set_state(&mut image, id, BrokerState::Fenced));
    image
}

fn reports(image: &MetadataImage, logs: &[(i32, LogPosition)]) -> Reports {
    let report = |id: &i32, position| ReplicaReport { position, broker_epoch: Some(image.brokers[id].epoch) };
    logs.iter().map(|(id, position)| (*id, report(id, *position))).collect()
}

fn elect(
    image: &MetadataImage,
    logs: &[(i32, LogPosition)],
    mode: ElectionMode,
) -> Result<PartitionImage, ElectionError> {
    let record = elect_by_logs(image, &CLEAN, image.topic("t").unwrap(), 0, &reports(image, logs), mode)?;
    Ok(partition(&image.apply(&[record])).clone())
}

fn leader(image: &MetadataImage, logs: &[(i32, LogPosition)]) -> Result<i32, ElectionError> {
    elect(image, logs, ElectionMode::ActiveReplicas).map(|partition| partition.leader)
}

#[test]
fn survivors_of_a_power_cut_stay_candidates_while_the_dead_broker_counts_as_active() {
    let mut image = cluster(3, &[1, 2, 3]);
    for broker in [1, 2] {
        image.apply_all(&register(&image, registration(broker)));
        set_state(&mut image, broker, BrokerState::Active);
    }
    assert_eq!((partition(&image).leader, &partition(&image).isr[..]), (3, &[3][..]));
    set_state(&mut image, 3, BrokerState::Fenced);
    let elected = elect(&image, &[(1, log(0, 9, 0)), (2, log(0, 10, 0))], ElectionMode::ActiveReplicas).unwrap();
    assert_eq!((elected.leader, &elected.eligible[..], elected.recovering), (2, &[1, 3][..], false));
}

#[test]
fn a_restarted_broker_is_no_candidate_once_the_leader_may_commit_without_it() {
    let mut image = cluster(2, &[1, 2]);
    image.apply_all(&register(&image, registration(2)));
    assert_eq!(partition(&image).eligible, [2]);
    image.apply_all(&[alter_isr(&image, &MIN_ONE, &change(&image, &[1])).unwrap()]);
    set_state(&mut image, 2, BrokerState::Active);
    set_state(&mut image, 1, BrokerState::Fenced);
    assert_eq!(leader(&image, &[(2, log(0, 10, 10))]), Err(ElectionError::NoneEligible));
}

#[test]
fn a_returning_isr_member_does_not_lead_before_the_logs_are_compared() {
    let mut image = leaderless(&[1, 2, 3], &[], &[]);
    set_state(&mut image, 1, BrokerState::Active);
    assert_eq!(partition(&image).leader, -1);
    set_state(&mut image, 2, BrokerState::Active);
    assert_eq!(leader(&image, &[(1, log(0, 300, 300))]), Err(ElectionError::ReportsPending));
    let elected = elect(&image, &[(1, log(0, 300, 300)), (2, log(2, 900, 900))], ElectionMode::ActiveReplicas).unwrap();
    assert_eq!((elected.leader, &elected.eligible[..]), (2, &[3][..]), "the stale replica is no candidate any more");
}

#[test]
fn a_report_from_before_a_restart_does_not_count() {
    let mut image = leaderless(&[1], &[], &[1]);
    let earlier = reports(&image, &[(1, log(0, 10, 10))]);
    image.apply_all(&register(&image, registration(1)));
    set_state(&mut image, 1, BrokerState::Active);
    let elected = elect_by_logs(&image, &CLEAN, image.topic("t").unwrap(), 0, &earlier, ElectionMode::ActiveReplicas);
    assert_eq!(elected, Err(ElectionError::ReportsPending));
}

#[test]
fn another_replica_replaces_a_candidate_only_if_it_provably_has_more() {
    let image = leaderless(&[3], &[], &[1, 3]);
    let with = |other| leader(&image, &[(1, other), (3, log(1, 300, 300))]);
    assert_eq!(with(log(1, 301, 0)), Ok(1), "more of the same epoch");
    assert_eq!(with(log(4, 900, 800)), Ok(1), "committed records beyond the candidate's end");
    assert_eq!(with(log(-1, 900, 900)), Ok(1), "the same after retention has emptied the log");
    assert_eq!(with(log(2, 900, 200)), Ok(3), "the uncommitted tail of a deposed leader");
    assert_eq!(with(log(0, 900, 900)), Ok(3), "a history that an unclean election gave up");
    assert_eq!(with(LogPosition { is_complete: false, ..log(1, 301, 0) }), Ok(3), "a log with a hole");
}

#[test]
fn a_candidate_that_a_fenced_replica_shows_to_be_stale_needs_an_unclean_election() {
    let (image, logs) = (leaderless(&[3], &[], &[3]), [(1, log(1, 900, 900)), (3, log(1, 300, 300))]);
    assert_eq!(leader(&image, &logs), Err(ElectionError::NoneEligible));
    assert!(elect(&image, &logs, ElectionMode::Unclean).unwrap().recovering);
}

#[test]
fn an_election_first_waits_for_replicas_that_may_be_starting() {
    let image = leaderless(&[1], &[2], &[1]);
    let waits = |logs: &[_]| elect(&image, logs, ElectionMode::AwaitReplicas) == Err(ElectionError::ReportsPending);
    let (own, longer) = (log(1, 10, 10), log(1, 11, 10));
    assert!(waits(&[(1, own)]) && waits(&[(1, own), (3, own)]) && waits(&[(1, own), (2, longer)]));
    assert!(!waits(&[(1, own), (2, own)]));
    assert_eq!(leader(&image, &[(1, own), (2, longer)]), Ok(1));
}

#[test]
fn an_unclean_election_picks_the_latest_epoch_and_then_the_longest_log() {
    let image = leaderless(&[], &[], &[1, 2, 3]);
    for (second, third, wanted) in [(log(1, 90, 0), log(1, 80, 0), 2), (log(1, 90, 0), log(2, 80, 0), 3)] {
        let logs = [(1, LogPosition::EMPTY), (2, second), (3, third)];
        assert_eq!(leader(&image, &logs), Err(ElectionError::NoneEligible));
        let elected = elect(&image, &logs, ElectionMode::Unclean).unwrap();
        assert_eq!((elected.leader, elected.recovering), (wanted, true));
    }
}

#[test]
fn an_epoch_that_a_log_has_seen_is_not_used_again() {
    let elected = elect(&leaderless(&[1], &[], &[1]), &[(1, log(8, 10, 10))], ElectionMode::ActiveReplicas);
    assert_eq!(elected.unwrap().leader_epoch, 9);
}

#[test]
fn a_follower_reclaims_only_from_the_leader_that_it_found_stale() {
    let image = cluster(2, &[1, 2]);
    let reclaimed = image.apply(&[reclaim(&image, (TOPIC, 0), 2, 0, 0).unwrap()]);
    let now = partition(&reclaimed);
    assert_eq!((now.leader, now.leader_epoch, &now.isr[..], &now.eligible[..]), (2, 1, &[2][..], &[][..]));
    assert_eq!(reclaim(&reclaimed, (TOPIC, 0), 1, 0, 0), None);
}
