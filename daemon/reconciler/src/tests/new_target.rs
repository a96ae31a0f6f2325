//! A change log that is added after its topics have lost their first records.

use super::{
    change_log::planned,
    world::{Preset, World},
};
use crate::{execution::adopt_gaps, planning::Consumers, *};
use levada_connector_api::TopicPartition;
use levada_status::repairs::{LogRepairs, PartitionPosition, Positions, Refill, RefillStage, RefilledTable};
use levada_table_sync::{
    Review,
    change::{Certainty, Change, ChangeSubject, LogRepair},
};
use std::{collections::BTreeSet, time::Duration};

fn add_gap(sink: &mut Sink, topic: &str, id: &str, empty_start: Option<i64>) {
    sink.gaps.refillable.insert(id.to_owned(), topic.to_owned());
    sink.gaps.empty_starts.extend(empty_start.map(|offset| (id.to_owned(), offset)));
}

/// A table with a key, whose first sink has begun at offset 7 with an empty target.
fn late() -> Pipeline {
    let mut pipeline = World::new(0, Preset::Changes).pipeline();
    pipeline.records_mut()[0].has_key = true;
    add_gap(&mut pipeline.sinks[0], &pipeline.records[0].topic, "late", Some(7));
    pipeline
}

fn facts(pipeline: &Pipeline) -> TableFacts {
    Consumers::of(pipeline).facts(&pipeline.records[0])
}

fn repair(change: impl FnOnce(&mut Pipeline)) -> Option<LogRepair> {
    let mut pipeline = late();
    change(&mut pipeline);
    planned(&facts(&pipeline)).ok()
}

#[test]
fn only_an_empty_target_of_a_table_with_a_key_needs_no_truncation() {
    assert_eq!(repair(|_| {}), Some(LogRepair::Overwrite));
    assert_eq!(repair(|it| it.records_mut()[0].has_archive = true), Some(LogRepair::Overwrite));

    assert_eq!(repair(|it| it.records_mut()[0].has_key = false), Some(LogRepair::Resync));
    assert_eq!(repair(|it| add_gap(&mut it.sinks[0], &it.records[0].topic, "skipped", None)), Some(LogRepair::Resync));
    assert_eq!(repair(|it| it.sinks[1].allows_resync = false), None);
}

#[test]
fn a_table_that_cannot_be_read_in_chunks_is_truncated() {
    let mut facts = facts(&late());
    facts.own = Review::unread(facts.record.revision, "unread");

    assert_eq!(planned(&facts).unwrap(), LogRepair::Resync);
}

#[test]
fn the_rows_precede_a_comparison_and_do_not_replace_it() {
    let mut facts = facts(&late());
    let change = Change::new(Certainty::Likely, ChangeSubject::Rewritten, "");
    facts.record.changes = vec![Change { revision: 5, log_repair: Some(LogRepair::Compare), ..change }];
    facts.record.revision = 5;

    assert_eq!(planned(&facts).unwrap(), LogRepair::Overwrite);
    assert_eq!(facts.overwritten_revision(), 4);
}

#[test]
fn a_refill_covers_a_later_report_only_of_the_same_start() {
    let mut sink = Sink::default();
    add_gap(&mut sink, "t", "of worker", Some(7));
    let refill = Refill {
        run: String::new(),
        sink: String::new(),
        tables: [].into(),
        gaps: sink.gaps.refillable.clone(),
        notes: Vec::new(),
        stage: RefillStage::Reading,
    };

    add_gap(&mut sink, "t", "of task", Some(7));
    add_gap(&mut sink, "t", "expired again", Some(9));
    add_gap(&mut sink, "t", "earlier rows", None);
    add_gap(&mut sink, "u", "other table", Some(7));
    add_gap(&mut sink, "t", "after announcement", Some(8));

    let adopted = |first_rows| {
        let mut refill = refill.clone();
        adopt_gaps(&mut refill, &sink, &first_rows);
        refill.gaps.into_keys().collect::<Vec<_>>()
    };
    assert_eq!(adopted([].into()), ["of task", "of worker"]);
    assert_eq!(adopted([("t".to_owned(), Some(8))].into()), ["after announcement", "of task", "of worker"]);
}

/// The gaps that the worker adds within some steps, if each topic has two offsets from `start` on, and this first row.
fn added_gaps(mut pipeline: Pipeline, start: i64, first_row: Option<i64>) -> BTreeSet<String> {
    let position = PartitionPosition {
        partition: TopicPartition { topic: "a".into(), partition: 0 },
        committed: Some(start),
        first_offset: 0,
        start_offset: start,
        stable_end_offset: start + 2,
        end_offset: start + 2,
    };
    pipeline.sinks.truncate(1);
    pipeline.records_mut().truncate(1);

    let mut reconciler = Reconciler::new(0, true);
    let mut responses = Vec::new();
    let mut gaps = BTreeSet::new();
    for now in (1..20).map(Duration::from_secs) {
        pipeline.sinks[0].positions = Some(Positions { requested_at: now, partitions: vec![position.clone()] });

        for command in reconciler.step(&pipeline, &std::mem::take(&mut responses), now) {
            match command {
                Command::FindFirstRows { ticket, starts, .. } => {
                    assert_eq!(starts, [("a".to_owned(), start)].into());
                    responses.push(Response::FirstRows(ticket, [("a".to_owned(), first_row)].into()));
                }
                Command::StoreRepairs(repairs) => pipeline.repairs = Some(repairs),
                Command::AddGap { gap, .. } => _ = gaps.insert(gap.message),
                _ => {}
            }
        }
    }
    gaps
}

#[test]
fn a_table_whose_resend_has_only_an_announcement_is_truncated() {
    let mut pipeline = late();
    let refill = Refill {
        run: "run".to_owned(),
        sink: pipeline.sinks[0].connector.name.clone(),
        tables: [("a".to_owned(), RefilledTable { topic: Some("a".to_owned()), revision: 0 })].into(),
        gaps: pipeline.sinks[0].gaps.refillable.clone(),
        notes: Vec::new(),
        stage: RefillStage::Sent,
    };
    pipeline.repairs = Some(LogRepairs { refills: vec![refill], ..LogRepairs::default() });

    assert_eq!(added_gaps(pipeline.clone(), 7, None).len(), 1);
    assert_eq!(added_gaps(pipeline, 7, Some(8)).len(), 0);
}

#[test]
fn an_accepted_target_is_suspected_while_its_topic_has_only_announcements() {
    let mut pipeline = World::new(0, Preset::Changes).pipeline();
    assert_eq!(added_gaps(pipeline.clone(), 0, None).len(), 0);

    pipeline.sinks[0].has_accepted_target = true;
    assert_eq!(added_gaps(pipeline.clone(), 0, None).len(), 1);
    assert_eq!(added_gaps(pipeline, 0, Some(1)).len(), 0);
}
