//! Single decisions of the reconciler, from the facts of a pipeline to its commands.

use super::world::{Preset, SOURCE, World};
use crate::*;
use levada_connector_api::{Diagnostic, TableCondition};
use levada_status::{
    repairs::PartitionPosition,
    reports::{ProblemKind, Report},
};
use levada_table_sync::{
    Outcome, RestoreSuspicion, Review, StreamGap, SuspicionKind, TableRecord, Unlogged, Verdict,
    change::{Certainty, Change, ChangeSubject, LogRepair},
};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn step(pipeline: &Pipeline) -> Vec<Command> {
    Reconciler::new(0, true).step(pipeline, &[], SECOND)
}

fn published(commands: &[Command]) -> &Publication {
    let publication = commands.iter().find_map(|command| match command {
        Command::Publish(publication) => Some(publication),
        _ => None,
    });
    publication.unwrap()
}

/// Applies the source's reviews among the commands.
fn store_reviews(pipeline: &mut Pipeline, commands: &[Command]) {
    for command in commands {
        if let Command::StoreReviews { reviews, .. } = command {
            pipeline.source.connector.reviews.extend(reviews.clone());
        }
    }
}

/// A pipeline whose first table has this change.
fn changed(preset: Preset, certainty: Certainty, subject: ChangeSubject) -> Pipeline {
    let mut pipeline = World::new(0, preset).pipeline();
    pipeline.records_mut()[0].changes = vec![Change { revision: 10, ..Change::new(certainty, subject, "it happened") }];
    pipeline.records_mut()[0].revision = 10;
    pipeline
}

#[test]
fn logs_that_are_found_equal_after_a_gap_keep_only_the_note_of_their_lost_history() {
    let mut pipeline = changed(Preset::Changes, Certainty::Likely, ChangeSubject::Gap);
    pipeline.sinks[0].connector.reviews.insert("a".to_owned(), Review::settled(10));

    let commands = step(&pipeline);
    let report = &published(&commands).tables[0];
    assert_eq!(report.outdated_sinks, ["lake"]);
    assert!(report.remarks.is_empty(), "{report:?}");

    pipeline.sinks[1].connector.reviews.insert("a".to_owned(), Review::settled(10));
    let commands = step(&pipeline);
    assert!(published(&commands).tables.is_empty());
    assert!(published(&commands).logs.as_ref().unwrap().is_empty());

    // A crash must not end the report before its successors are stored.
    let settled_at = commands.iter().position(|command| matches!(command, Command::StoreReviews { .. })).unwrap();
    let losses = commands[..settled_at].iter().filter(|command| matches!(command, Command::AddLostHistory { .. }));
    assert_eq!(losses.count(), 2);
}

#[test]
fn a_gap_that_was_dismissed_under_an_earlier_release_leaves_no_lost_history_but_the_next_one_does() {
    let losses = |pipeline: &Pipeline| {
        step(pipeline).iter().filter(|command| matches!(command, Command::AddLostHistory { .. })).count()
    };
    let mut pipeline = changed(Preset::Changes, Certainty::Likely, ChangeSubject::Gap);
    pipeline.records_mut()[0].changes[0].has_own_id = false;

    let report = ChangedTable::diagnostics(SOURCE, &published(&step(&pipeline)).tables).remove(0);
    let dismissal = report.with_kind(ChangedTable::TABLE_CHANGED).id();
    for sink in &mut pipeline.sinks {
        sink.connector.reviews.insert("a".to_owned(), Review::settled(10));
    }
    assert_eq!(losses(&pipeline), 2);

    pipeline.source.dismissals.push(dismissal);
    assert_eq!(losses(&pipeline), 0);

    pipeline.records_mut()[0].changes[0].has_own_id = true;
    assert_eq!(losses(&pipeline), 2);
}

#[test]
fn what_a_publication_has_omitted_is_lost_history_once_for_each_log() {
    let losses =
        |commands: &[Command]| commands.iter().filter(|one| matches!(one, Command::AddLostHistory { .. })).count();

    for (certainty, subject, expected) in [
        (Certainty::Notice, ChangeSubject::Unpublished, 2),
        (Certainty::Likely, ChangeSubject::Restricted, 2),
        (Certainty::Possible, ChangeSubject::Restricted, 0),
    ] {
        let mut pipeline = changed(Preset::Changes, certainty, subject.clone());
        for sink in &mut pipeline.sinks {
            sink.connector.reviews.insert("a".to_owned(), Review::settled(10));
        }

        let commands = step(&pipeline);
        assert_eq!(losses(&commands), expected, "{subject:?}");
        assert!(published(&commands).tables.is_empty(), "{subject:?}");

        store_reviews(&mut pipeline, &commands);
        assert_eq!(losses(&step(&pipeline)), 0, "{subject:?}");
    }
}

#[test]
fn a_drop_is_one_event_for_change_logs_and_a_note_for_copies() {
    let events = |commands: &[Command]| commands.iter().filter(|one| matches!(one, Command::Announce { .. })).count();

    for subject in [ChangeSubject::Gone, ChangeSubject::DroppedColumn("c2".into())] {
        let mut pipeline = changed(Preset::Changes, Certainty::Notice, subject);
        let mut reconciler = Reconciler::new(0, true);

        let commands = reconciler.step(&pipeline, &[], SECOND);
        assert!(published(&commands).tables.is_empty());
        assert_eq!(events(&commands), 1);
        assert_eq!(events(&reconciler.step(&pipeline, &[], SECOND)), 0);

        store_reviews(&mut pipeline, &commands);
        assert_eq!(events(&step(&pipeline)), 0, "a restart repeats it");

        pipeline.sinks[0].role = Role::Keyed;
        assert_eq!(published(&step(&pipeline)).tables[0].notices.len(), 1);
    }

    let risk = changed(Preset::Changes, Certainty::Notice, ChangeSubject::LaterValue);
    assert_eq!(published(&step(&risk)).tables[0].notices.len(), 1);
}

type Edit = fn(&mut Pipeline);

/// A plain pipeline whose first sink has been found to differ after this change.
fn differing(change: Change) -> Pipeline {
    let mut pipeline = changed(Preset::None, change.certainty, change.subject.clone());
    pipeline.records_mut()[0].changes[0].removes_rows = change.removes_rows;
    pipeline.records_mut()[0].has_key = true;

    let name = pipeline.topic_key(&pipeline.records[0]);
    pipeline.sinks[0].connector.reviews.insert(name.clone(), Review { differed: 10, ..Review::default() });
    pipeline.sinks[1].connector.reviews.insert(name, Review::settled(10));
    pipeline
}

/// The limit on deletes of the repair that follows a listing with this further group, if one does.
fn repair_limit(pipeline: &Pipeline, other_group: Option<&str>) -> Option<u64> {
    let mut reconciler = Reconciler::new(0, true);
    let first = reconciler.step(pipeline, &[], SECOND);
    assert!(!first.iter().any(|command| matches!(command, Command::Compare(request) if request.repairs)));

    let groups = pipeline.sinks.iter().map(|sink| sink.group.as_str()).chain(other_group).map(str::to_owned);
    let readers = Readers::from([(pipeline.records[0].topic.clone(), groups.collect())]);
    let commands = reconciler.step(pipeline, &[Response::Readers(Some(readers))], 2 * SECOND);

    let limit = commands.iter().find_map(|command| match command {
        Command::Compare(request) if request.repairs => request.max_deletes,
        _ => None,
    });
    assert_eq!(published(&commands).tables[0].outdated_sinks.is_empty(), limit.is_some());
    limit
}

#[test]
fn a_plain_copy_follows_a_truncation_and_a_new_column_if_all_consumers_allow_it() {
    let change = |subject| Change::new(Certainty::Likely, subject, "it happened");
    let truncated = || differing(change(ChangeSubject::SkippedTruncation).removing_rows());
    let widened = || differing(change(ChangeSubject::AddedColumn("at".into())));

    let edits: [(Edit, _); 8] = [
        (|_| {}, [Some(u64::MAX), Some(0)]),
        (|it| it.source.connector.ignores_truncations = true, [None, Some(0)]),
        (|it| it.sinks[1].connector.rows.skips_deletes = true, [None, Some(0)]),
        (|it| it.source.connector.rows.skips_rows = true, [None, None]),
        (|it| it.sinks[1].role = Role::Other, [None, None]),
        (|it| it.sinks[1].compares = false, [None, None]),
        (|it| it.records_mut()[0].has_key = false, [None, None]),
        (
            |it| it.sinks[0].connector.reviews.values_mut().for_each(|own| own.merge(Review::unread(10, "it failed"))),
            [None, None],
        ),
    ];
    for (number, (edit, expected)) in edits.into_iter().enumerate() {
        let limits = [truncated(), widened()].map(|mut pipeline| {
            edit(&mut pipeline);
            repair_limit(&pipeline, None)
        });
        assert_eq!(limits, expected, "{number}");
    }

    assert_eq!(repair_limit(&truncated(), Some("billing")), None);
    assert_eq!(repair_limit(&differing(change(ChangeSubject::Converted).removing_rows()), None), None);
    for subject in
        [ChangeSubject::Gap, ChangeSubject::Swapped, ChangeSubject::DetachedPartition, ChangeSubject::Rewritten]
    {
        assert_eq!(repair_limit(&differing(change(subject)), None), None);
    }
}

#[test]
fn a_plain_copy_is_repaired_once_the_other_consumer_group_is_gone() {
    let pipeline = differing(Change::new(Certainty::Likely, ChangeSubject::AddedColumn("at".into()), "it happened"));
    let readers = Readers::from([(pipeline.records[0].topic.clone(), ["billing".to_owned()].into())]);

    let mut reconciler = Reconciler::new(0, true);
    reconciler.step(&pipeline, &[], SECOND);
    reconciler.step(&pipeline, &[Response::Readers(Some(readers))], 2 * SECOND);
    reconciler.step(&pipeline, &[], 20 * SECOND);

    let commands = reconciler.step(&pipeline, &[Response::Readers(Some(Readers::new()))], 21 * SECOND);
    assert!(commands.iter().any(|command| matches!(command, Command::Compare(request) if request.repairs)));
}

#[test]
fn none_of_150_stopped_tables_is_compared() {
    let mut pipeline = changed(Preset::None, Certainty::Likely, ChangeSubject::MovedRows);
    let record = |number| TableRecord {
        table: format!("t{number}"),
        topic: format!("t{number}"),
        ..pipeline.records[0].clone()
    };
    *pipeline.records_mut() = (0..=150).map(record).collect();
    pipeline.sinks.truncate(1);

    let stop = |number| Report {
        condition: Some(TableCondition::Stopped),
        ..Report::of_connector(
            ProblemKind::Reported.of(Diagnostic::degraded("stopped").with_topic(format!("t{number}"))),
        )
    };
    pipeline.sinks[0].connector.faults = (0..150).map(stop).collect();

    let compared = step(&pipeline).into_iter().find_map(|command| match command {
        Command::Compare(request) => Some(request.tables),
        _ => None,
    });
    assert_eq!(compared.unwrap(), ["t150"]);
}

#[test]
fn a_repair_waits_for_the_new_configuration_and_for_no_time() {
    let signals = |world: &World| world.executed.iter().filter(|one| matches!(one, Command::Signal { .. })).count();
    let mut world = World::new(0, Preset::Changes);
    world.add_default("lake", "a");

    world.is_reconfiguring = true;
    for _ in 0..5 {
        world.tick(SECOND * 3600);
    }
    assert_eq!(signals(&world), 0);

    // One tick lists the consumer groups.
    world.is_reconfiguring = false;
    world.tick(Duration::ZERO);
    world.tick(Duration::ZERO);
    assert_eq!(signals(&world), 1);
}

#[test]
fn an_automatic_repair_yields_to_one_user() {
    let mut world = World::new(0, Preset::Mirror);
    world.unlogged("copy", "a", Unlogged::Cascade, true);
    world.tick(SECOND);
    assert!(matches!(world.executed.last(), Some(Command::Compare(request)) if request.repairs));

    world.request("b").unwrap();
    assert_eq!(world.request("c"), Err(Interruption::Busy(SOURCE.to_owned()).into()));

    let pipeline = world.pipeline();
    let commands = world.worker.reconciler.step(&pipeline, &[], world.worker.uptime);
    assert!(commands.iter().any(|command| matches!(command, Command::CancelComparison(_))));

    let moved = RunPhase::Ended(Some(Interruption::Moved(SOURCE.to_owned())));
    assert!(matches!(world.worker.reconciler.forget(SOURCE).last(), Some(Command::ShowRun(run)) if run.phase == moved));
}

#[test]
fn a_request_is_rejected_with_its_reason() {
    type Edit = fn(&mut Pipeline, &mut ResyncRequest);
    let cases: [(Edit, &str); 6] = [
        (|pipeline, _| pipeline.source.connector.halt = Some(Halt::Paused), "is PAUSED"),
        (|pipeline, _| pipeline.records_mut().clear(), "has stored no tables"),
        (|_, request| request.all = true, "either all tables or the named ones"),
        (|_, request| request.tables[0].push('x'), "captures no table ax; its tables include a, b, c"),
        (|_, request| request.tables.clear(), "reports no table that needs"),
        (|pipeline, _| pipeline.source.connector.rows.truncates_before_snapshot = true, "empty the copy in sink copy"),
    ];

    for (edit, expected) in cases {
        let mut pipeline = World::new(0, Preset::None).pipeline();
        pipeline.sinks[0].connector.rows.applies_truncations = true;
        let mut request = ResyncRequest { tables: vec!["a".to_owned()], ..ResyncRequest::default() };
        assert!(Reconciler::new(0, true).request(&pipeline, &request, SECOND).is_ok());

        edit(&mut pipeline, &mut request);
        let rejection = Reconciler::new(0, true).request(&pipeline, &request, SECOND).unwrap_err().to_string();
        assert!(rejection.contains(expected), "{rejection}");
    }
}

#[test]
fn a_copy_that_keeps_its_rows_during_a_refill_needs_no_lifted_limit() {
    type Edit = fn(&mut Pipeline);
    let cases: [(Edit, bool); 5] = [
        (|_| {}, true),
        (|pipeline| pipeline.source.connector.rows.marks_refills = false, false),
        (|pipeline| pipeline.sinks[0].connector.rows.keeps_rows_in_refills = false, false),
        (|pipeline| pipeline.records_mut()[0].has_key = false, false),
        (|pipeline| pipeline.records_mut()[0].has_exposed_rows = true, false),
    ];

    for (index, (edit, is_accepted)) in cases.into_iter().enumerate() {
        let mut pipeline = World::new(0, Preset::None).pipeline();
        pipeline.records_mut()[0].has_key = true;
        pipeline.source.connector.rows.truncates_before_snapshot = true;
        pipeline.source.connector.rows.marks_refills = true;
        pipeline.sinks[0].connector.rows.applies_truncations = true;
        pipeline.sinks[0].connector.rows.keeps_rows_in_refills = true;
        edit(&mut pipeline);

        let request = ResyncRequest { tables: vec!["a".to_owned()], cautious: true, ..ResyncRequest::default() };
        assert_eq!(Reconciler::new(0, true).request(&pipeline, &request, SECOND).is_ok(), is_accepted, "case {index}");
    }
}

#[test]
fn a_table_without_a_key_is_read_only_after_a_truncation() {
    let mut pipeline = World::new(0, Preset::None).pipeline();
    pipeline.records_mut()[0].has_key = false;
    pipeline.records_mut()[0].is_keyless = true;
    let named = ResyncRequest { tables: vec!["a".to_owned()], ..ResyncRequest::default() };

    let rejection = Reconciler::new(0, true).request(&pipeline, &named, SECOND).err().unwrap();
    assert!(rejection.to_string().contains("would be duplicated"), "{rejection}");

    // The other tables of a request are read.
    let mut reconciler = Reconciler::new(0, true);
    reconciler.request(&pipeline, &ResyncRequest { all: true, ..ResyncRequest::default() }, SECOND).unwrap();
    let commands: Vec<_> = (2..5).flat_map(|time| reconciler.step(&pipeline, &[], time * SECOND)).collect();
    let signal = commands.iter().find_map(|command| match command {
        Command::Signal { text, .. } => Some(text),
        _ => None,
    });
    assert!(signal.unwrap().contains(r#""b""#), "{signal:?}");
    assert!(!signal.unwrap().contains(r#""a""#), "{signal:?}");

    pipeline.source.connector.rows.truncates_before_snapshot = true;
    assert!(Reconciler::new(0, true).request(&pipeline, &named, SECOND).is_ok());
}

#[test]
fn a_request_that_resumes_its_source_reads_the_tables_that_it_captures_then() {
    let named = |tables: &[&str]| ResyncRequest {
        tables: tables.iter().map(ToString::to_string).collect(),
        ..ResyncRequest::default()
    };
    let all = ResyncRequest { all: true, ..ResyncRequest::default() };

    for (request, expected) in [(all, &["b", "c"][..]), (named(&["a", "b"]), &["b"]), (named(&["a"]), &[])] {
        let mut pipeline = World::new(0, Preset::Changes).pipeline();
        pipeline.source.gap = Some(StreamGap::Diverged);
        pipeline.records_mut()[2].is_gone = true;

        let mut reconciler = Reconciler::new(0, false);
        reconciler.request(&pipeline, &request, SECOND).unwrap();
        reconciler.step(&pipeline, &[], SECOND);

        // The restore has removed `a`, and brought `c` back.
        pipeline.source.gap = None;
        for record in pipeline.records_mut() {
            record.is_gone = record.table == "a";
            record.revision += 10;
            record.changes =
                vec![Change { revision: record.revision, ..Change::new(Certainty::Likely, ChangeSubject::Gap, "") }];
        }

        let commands = reconciler.step(&pipeline, &[], SECOND * 2);
        let report = commands.iter().find_map(|command| match command {
            Command::ShowRun(report) => Some(report),
            _ => None,
        });
        assert_eq!(report.unwrap().tables.iter().map(|table| table.table.as_str()).collect::<Vec<_>>(), expected);

        reconciler.step(&pipeline, &[], SECOND * 3);
        assert_eq!(reconciler.has_run(SOURCE), !expected.is_empty());
    }
}

#[test]
fn a_keyed_copy_gets_the_rows_that_a_new_table_had_before_its_capture() {
    let pipeline = differing(Change::new(Certainty::Likely, ChangeSubject::New, "it had rows"));
    assert_eq!(repair_limit(&pipeline, None), Some(0));
}

#[test]
fn a_cautious_request_accepts_no_hazard_and_keeps_to_the_limit() {
    type Edit = fn(&mut Pipeline);
    let hold: Edit = |pipeline| pipeline.records_mut()[0].changes[0].needs_confirmation = true;
    let cases: [(Preset, Edit, &str); 6] = [
        (Preset::Changes, |pipeline| pipeline.source.gap = Some(StreamGap::Diverged), "another one"),
        (Preset::Changes, |pipeline| pipeline.records_mut()[0].changes[0].log_repair = None, "another one"),
        (Preset::Changes, |pipeline| pipeline.records_mut()[0].has_archive = true, "archived rows"),
        (Preset::Changes, |pipeline| pipeline.source.gap = Some(StreamGap::Missed), "--max-deletes all"),
        (
            Preset::Changes,
            |pipeline| pipeline.records_mut()[0].changes[0].subject = ChangeSubject::Gap,
            "--max-deletes all",
        ),
        (Preset::Mirror, hold, "is stopped"),
    ];

    for (preset, edit, expected) in cases {
        let mut pipeline = changed(preset, Certainty::Certain, ChangeSubject::Mixed);
        pipeline.records_mut()[0].changes[0].log_repair = Some(LogRepair::Resync);

        let request = ResyncRequest { tables: vec!["a".to_owned()], cautious: true, ..ResyncRequest::default() };
        let mut reconciler = Reconciler::new(0, true);
        reconciler.request(&pipeline, &request, SECOND).unwrap();

        edit(&mut pipeline);
        let rejection = Reconciler::new(0, true).request(&pipeline, &request, SECOND).unwrap_err().to_string();
        assert!(rejection.contains(expected), "{rejection}");

        let unlimited = ResyncRequest { max_deletes: Some(u64::MAX), ..request };
        let is_hazard = Reconciler::new(0, true).request(&pipeline, &unlimited, SECOND).is_err();
        assert_eq!(is_hazard, !expected.contains("--max-deletes"));

        // A request from before the hazard sends nothing either.
        let commands =
            reconciler.step(&pipeline, &[], SECOND * 2).into_iter().chain(reconciler.step(&pipeline, &[], SECOND * 3));
        let signals = commands.filter(|command| matches!(command, Command::Signal { .. })).count();
        assert_eq!(signals == 0, is_hazard, "{expected}");
    }
}

/// The hazard of the first table, and whether the worker repairs it by itself.
fn hazard_and_repair(pipeline: &Pipeline) -> (Option<NeedsUser>, bool) {
    let facts = planning::Consumers::of(pipeline).facts(&pipeline.records[0]);
    (planning::plan(&facts, planning::Trigger::Request).err(), facts.assess().report.is_automatic)
}

#[test]
fn inherited_rows_wait_for_a_user_until_each_copy_is_found_equal() {
    // Their own report has been dismissed, and a later migration needs a repair.
    let mut pipeline = changed(Preset::Changes, Certainty::Certain, ChangeSubject::Mixed);
    pipeline.records_mut()[0].changes[0].log_repair = Some(LogRepair::Resync);
    pipeline.records_mut()[0].inherited_at = Some(5);
    assert_eq!(hazard_and_repair(&pipeline), (Some(NeedsUser::InheritedRows), false));

    let name = pipeline.topic_key(&pipeline.records[0]);
    for sink in &mut pipeline.sinks {
        sink.connector.reviews.extend([(name.clone(), Review::settled(5))]);
    }
    assert_eq!(hazard_and_repair(&pipeline), (None, true));
}

#[test]
fn no_migration_explains_the_extra_rows_of_a_copy_until_its_doubt_is_resolved() {
    for (preset, settled) in [(Preset::Mirror, 0), (Preset::Mirror, 5), (Preset::Changes, 0), (Preset::Changes, 5)] {
        // The change that has raised the doubt is gone, as after a resynchronization that a sink has discarded.
        let mut pipeline = changed(preset, Certainty::Likely, ChangeSubject::Swapped);
        let record = &mut pipeline.records_mut()[0];
        record.earlier_doubts.last = 5;
        record.changes[0].log_repair = Some(LogRepair::Compare);
        record.changes[0] = record.changes[0].clone().sparse().removing_rows();

        let name = pipeline.topic_key(&pipeline.records[0]);
        pipeline.source.connector.reviews.extend([(name, Review::settled(settled))]);

        let steps = planning::Consumers::of(&pipeline).facts(&pipeline.records[0]).assess().steps;
        assert_eq!(steps[0].check.as_ref().unwrap().repair == Some(Deletes::Any), settled == 5, "{preset:?}");

        let has_withdrawal = step(&pipeline).iter().any(|command| matches!(command, Command::Signal { .. }));
        assert_eq!(has_withdrawal, settled == 5, "{preset:?}");
    }
}

#[test]
fn a_question_about_extra_rows_reaches_the_source_and_outlasts_a_migration() {
    for preset in [Preset::Mirror, Preset::Changes] {
        let mut pipeline = changed(preset, Certainty::Likely, ChangeSubject::Rewritten);
        let name = pipeline.topic_key(&pipeline.records[0]);
        let outcome = Outcome { verdict: Verdict::Different, max_deletes: Some(100), ..Outcome::default() };
        for sink in &mut pipeline.sinks {
            sink.connector.reviews.extend([(name.clone(), Review::default().compared(10, &outcome, true, false))]);
        }
        pipeline.source.connector.reviews.extend((preset == Preset::Mirror).then(|| (name, Review::sent(10))));

        let record = &mut pipeline.records_mut()[0];
        record.revision = 11;
        record.changes.push(Change { revision: 11, ..Change::detached_partition() });
        for change in &mut record.changes {
            change.log_repair = Some(LogRepair::Compare);
        }

        let steps = planning::Consumers::of(&pipeline).facts(&pipeline.records[0]).assess().steps;
        assert_eq!(steps[0].check.as_ref().unwrap().repair, Some(Deletes::OnePercent), "{preset:?}");

        let expected = RestoreSuspicion { kind: SuspicionKind::ExtraRows, table: "a".to_owned(), revision: 10 };
        let is_expected =
            |command: &Command| matches!(command, Command::Signal { text, .. } if *text == expected.signal_text());
        assert!(step(&pipeline).iter().any(is_expected), "{preset:?}");
    }
}

#[test]
fn a_keyed_copy_has_the_hazards_of_a_change_log() {
    let keyed = |subject| {
        let mut pipeline = changed(Preset::None, Certainty::Likely, subject);
        pipeline.source.connector.rows.truncates_before_snapshot = true;
        pipeline
    };
    assert_eq!(hazard_and_repair(&keyed(ChangeSubject::Restored)).0, Some(NeedsUser::OtherServer));

    let mut pipeline = keyed(ChangeSubject::InheritedRows);
    pipeline.records_mut()[0].inherited_at = Some(10);
    assert_eq!(hazard_and_repair(&pipeline).0, Some(NeedsUser::InheritedRows));
}

#[test]
fn the_outdated_table_of_an_application_is_named_among_many_changed_ones() {
    let table = |number: usize| ChangedTable {
        table: format!("t{number}"),
        causes: vec!["it happened".to_owned()],
        outdates_other_copy: number == 49,
        ..ChangedTable::default()
    };

    let reports = ChangedTable::diagnostics(SOURCE, &(0..50).map(table).collect::<Vec<_>>());

    assert_eq!(reports[0].table.as_deref(), Some("t49"));
}

#[test]
fn records_count_as_expired_only_in_positions_that_follow_the_check_of_the_sink() {
    let mut pipeline = World::new(0, Preset::Changes).pipeline();
    pipeline.sinks.truncate(1);
    let position = &mut pipeline.sinks[0].positions.as_mut().unwrap().partitions[0];
    *position =
        PartitionPosition { committed: None, start_offset: 5, stable_end_offset: 5, end_offset: 5, ..position.clone() };

    let mut reconciler = Reconciler::new(0, true);
    for (checked_run, listed_at, now, is_reported) in [
        (None, 5, 10, false),
        (None, 95, 100, false),
        (Some(1), 105, 110, false),
        (Some(2), 115, 120, false),
        (Some(2), 121, 125, true),
    ] {
        pipeline.sinks[0].checked_run = checked_run;
        pipeline.sinks[0].positions.as_mut().unwrap().requested_at = SECOND * listed_at;

        let commands = reconciler.step(&pipeline, &[], SECOND * now);

        assert_eq!(commands.iter().any(|command| matches!(command, Command::AddGap { .. })), is_reported, "{now}");
    }
}

#[test]
fn a_topic_counts_as_deleted_only_if_later_positions_and_the_cluster_lack_it() {
    let mut pipeline = World::new(0, Preset::Changes).pipeline();
    pipeline.sinks.truncate(1);
    pipeline.sinks[0].positions.as_mut().unwrap().partitions.remove(0);

    let mut reconciler = Reconciler::new(0, true);
    let mut actions = |pipeline: &Pipeline, responses: &[Response], seconds| {
        let commands = reconciler.step(pipeline, responses, SECOND * seconds);
        let finds = commands.iter().any(|command| matches!(command, Command::FindTopic(topic) if topic == "a"));
        (finds, commands.iter().any(|command| matches!(command, Command::AddGap { .. })))
    };

    assert_eq!(actions(&pipeline, &[], 10), (false, false));
    assert_eq!(actions(&pipeline, &[], 1000), (false, false));

    pipeline.sinks[0].positions.as_mut().unwrap().requested_at = SECOND * 11;
    assert_eq!(actions(&pipeline, &[], 2000), (true, false));
    assert_eq!(actions(&pipeline, &[Response::MissingTopic("a".to_owned())], 2000), (false, true));
}
