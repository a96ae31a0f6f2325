//! A table that has never had an event, and whose topic has no announcement.

use super::world::{Preset, World};
use crate::*;
use levada_connector_api::TopicPartition;
use levada_status::repairs::{PartitionPosition, Positions};
use levada_table_sync::AnnouncementRequest;
use std::time::Duration;

/// One empty table and one sink, which has committed nothing.
fn empty(announced_version: u64) -> Pipeline {
    let mut pipeline = World::new(0, Preset::Changes).pipeline();
    pipeline.sinks.truncate(1);
    pipeline.sinks[0].positions = None;

    pipeline.records_mut().truncate(1);
    pipeline.records_mut()[0].is_unwritten = true;
    pipeline.records_mut()[0].announced_version = announced_version;
    pipeline
}

/// Whether some steps request an announcement, and whether they add a gap. The topic has had one record, and now begins
/// at `start_offset`. Its positions are listed only if `are_current`.
fn outcome(pipeline: &mut Pipeline, start_offset: i64, are_current: bool) -> (bool, bool) {
    let position = PartitionPosition {
        partition: TopicPartition { topic: pipeline.records[0].topic.as_str().into(), partition: 0 },
        committed: None,
        first_offset: 0,
        start_offset,
        stable_end_offset: 1,
        end_offset: 1,
    };

    let mut reconciler = Reconciler::new(0, true);
    let mut is_requested = false;
    let mut has_gap = false;
    for now in (1..20).map(Duration::from_secs) {
        let requested_at = if are_current { now } else { Duration::ZERO };
        pipeline.sinks[0].positions = Some(Positions { requested_at, partitions: vec![position.clone()] });

        for command in reconciler.step(pipeline, &[], now) {
            match command {
                Command::Signal { id, .. } => is_requested |= id == AnnouncementRequest::SIGNAL_TYPE,
                Command::AddGap { .. } => has_gap = true,
                Command::StoreRepairs(repairs) => pipeline.repairs = Some(repairs),
                _ => {}
            }
        }
    }
    (is_requested, has_gap)
}

#[test]
fn an_expired_announcement_is_requested_again_and_is_no_gap() {
    assert_eq!(outcome(&mut empty(1), 1, true), (true, false));
    assert_eq!(outcome(&mut empty(1), 0, true), (false, false));
    assert_eq!(outcome(&mut empty(1), 1, false), (false, false));

    let mut with_rows = empty(1);
    with_rows.records_mut()[0].is_unwritten = false;
    assert_eq!(outcome(&mut with_rows, 1, true), (false, true));
}

#[test]
fn an_accepted_target_is_suspected_after_the_announcement_has_expired() {
    let mut pipeline = empty(1);
    pipeline.sinks[0].has_accepted_target = true;

    assert_eq!(outcome(&mut pipeline, 1, true), (true, true));
}

#[test]
fn a_table_of_an_earlier_release_is_announced_only_for_a_later_sink() {
    let mut pipeline = empty(0);
    assert_eq!(outcome(&mut pipeline, 0, true), (false, false));

    pipeline.sinks[0].connector.name = "later".to_owned();
    assert_eq!(outcome(&mut pipeline, 0, true), (true, false));

    pipeline.records_mut()[0].announced_version = 1;
    assert_eq!(outcome(&mut pipeline, 0, true), (false, false));
    assert_eq!(pipeline.repairs.unwrap().earlier_sinks, None);
}
