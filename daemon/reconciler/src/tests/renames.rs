//! What a renamed column or table means for each kind of reader.

use super::world::{Preset, World};
use crate::{completeness::CopySample, planning::Consumers, *};
use levada_connector_api::{Diagnostic, Severity};
use levada_table_sync::{
    Outcome, Review, TableRecord, UnreadTables, Verdict,
    change::{Certainty, Change, ChangeSubject, LogRepair},
};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn renamed() -> Change {
    Change::new(Certainty::Certain, ChangeSubject::RenamedColumn("b".into()), "column a was renamed to b")
}

/// A pipeline whose first table has this change at revision 10.
fn changed(preset: Preset, change: Change) -> Pipeline {
    let mut pipeline = World::new(0, preset).pipeline();

    let record = &mut pipeline.records_mut()[0];
    record.changes = vec![Change { revision: 10, ..change }];
    record.revision = 10;
    record.has_key = true;
    pipeline
}

/// Two change logs that follow an announced rename.
fn announced() -> Pipeline {
    let change = Change { is_announced_rename: true, log_repair: Some(LogRepair::Overwrite), ..renamed() };
    let mut pipeline = changed(Preset::Changes, change);

    for sink in &mut pipeline.sinks {
        sink.follows_renames = true;
    }
    pipeline
}

fn facts(pipeline: &Pipeline) -> TableFacts {
    Consumers::of(pipeline).facts(&pipeline.records[0])
}

fn review(pipeline: &mut Pipeline, review: Review) {
    let name = pipeline.topic_key(&pipeline.records[0]);
    pipeline.sinks[0].connector.reviews.insert(name, review);
}

/// The commands of a new worker's first step, and of its second, in which `readers` are listed.
fn two_steps(pipeline: &Pipeline, readers: &[(&str, &str)]) -> Vec<Command> {
    let mut listed = Readers::new();
    for (topic, group) in readers {
        listed.entry((*topic).to_owned()).or_default().insert((*group).to_owned());
    }

    let mut reconciler = Reconciler::new(0, true);
    let mut commands = reconciler.step(pipeline, &[], SECOND);
    commands.extend(reconciler.step(pipeline, &[Response::Readers(Some(listed))], 2 * SECOND));
    commands
}

/// The number of sinks that the last of these commands stops. `None` if none changes the stops.
fn stopped_sinks(commands: &[Command]) -> Option<usize> {
    commands.iter().rev().find_map(|command| match command {
        Command::StopCopies(stopped) => Some(stopped.len()),
        _ => None,
    })
}

#[test]
fn an_announced_rename_is_nothing_to_logs_that_follow_it_and_to_other_groups() {
    for has_sinks in [true, false] {
        let mut pipeline = announced();
        pipeline.sinks.retain(|_| has_sinks);

        let facts = TableFacts { objection: Some(NeedsUser::ConsumerGroup("billing".to_owned())), ..facts(&pipeline) };
        let assessment = facts.assess();
        assert!(assessment.report.is_empty(), "{assessment:?}");
        assert!(assessment.steps.is_empty(), "{assessment:?}");
        assert!(assessment.log_reports.is_empty(), "{assessment:?}");

        for log in &facts.copies {
            let sample = CopySample::of_log(&facts, log, Vec::new(), &UnreadTables::Named([].into()));
            assert_eq!(sample.last_change, 0);
            assert_eq!(sample.rows.revision, 0);
            assert_eq!(sample.rows.doubt(), None);
        }
    }
}

#[test]
fn only_the_copy_that_binds_by_name_is_repaired_even_after_a_later_settlement() {
    for role in [Role::ChangeLog, Role::Keyed] {
        let mut pipeline = announced();
        let name = pipeline.topic_key(&pipeline.records[0]);
        pipeline.source.connector.reviews.insert(name, Review::settled(12));
        pipeline.sinks[0].follows_renames = false;
        pipeline.sinks[0].role = role;

        let assessment = facts(&pipeline).assess();
        assert_eq!(assessment.steps.len(), 1, "{assessment:?}");
        assert!(assessment.report.is_automatic, "{assessment:?}");

        let follower = pipeline.sinks[1].name();
        assert!(assessment.log_reports.iter().all(|(sink, _)| sink != follower), "{assessment:?}");
        for command in two_steps(&pipeline, &[]) {
            if let Command::StoreRepairs(repairs) = command {
                assert!(repairs.refills.iter().all(|refill| refill.sink != follower));
            }
        }
    }
}

#[test]
fn a_plain_copy_is_repaired_after_a_rename_or_compared_before_it_stops() {
    let mut pipeline = changed(Preset::None, renamed());
    pipeline.sinks.truncate(1);
    let repairs = |commands: &[Command]| {
        commands.iter().find_map(|command| match command {
            Command::Compare(request) => Some(request.repairs),
            _ => None,
        })
    };

    assert_eq!(repairs(&two_steps(&pipeline, &[])), Some(true));

    let commands = two_steps(&pipeline, &[("a", "billing")]);
    assert_eq!(repairs(&commands), Some(false));
    assert_eq!(stopped_sinks(&commands), None, "the target's column may have been renamed too");
}

#[test]
fn only_a_copy_that_is_known_to_be_wrong_and_is_not_repaired_stops() {
    use ChangeSubject::{AddedColumn, Converted, RetypedColumn, Rewritten};

    let possible = |subject| Change::new(Certainty::Possible, subject, "");
    let likely = |subject| Change::new(Certainty::Likely, subject, "");
    let after = |verdict, is_repair| {
        Review::default().compared(10, &Outcome { verdict, ..Outcome::default() }, is_repair, false)
    };
    let differs = || after(Verdict::Different, false);

    let cases = [
        (renamed(), differs(), true, true),
        (renamed(), differs(), false, false),
        (renamed(), after(Verdict::Different, true), false, true),
        (renamed(), after(Verdict::NotVerifiable, true), false, true),
        (renamed(), after(Verdict::Inconclusive, false), true, false),
        (possible(Converted), differs(), true, true),
        (possible(Converted), differs(), false, false),
        (possible(Converted), Review::default(), true, false),
        (likely(RetypedColumn("n".into())), differs(), true, true),
        (likely(RetypedColumn("n".into())), after(Verdict::NotVerifiable, false), true, false),
        (possible(Rewritten), differs(), true, false),
        (likely(AddedColumn("n".into())), differs(), true, false),
    ];
    for (index, (change, result, has_other_group, stops)) in cases.into_iter().enumerate() {
        let mut pipeline = changed(Preset::None, change);
        pipeline.sinks.truncate(1);
        review(&mut pipeline, result);

        let readers = Vec::from_iter(has_other_group.then_some(("a", "billing")));
        assert_eq!(stopped_sinks(&two_steps(&pipeline, &readers)), stops.then_some(1), "case {index}");
    }
}

#[test]
fn a_stop_outlives_a_restart_and_ends_with_a_command_or_with_its_reason() {
    let mut pipeline = changed(Preset::None, renamed());
    pipeline.sinks.truncate(1);
    review(&mut pipeline, Review { differed: 10, ..Review::default() });

    let billing = [("a", "billing")];
    for command in two_steps(&pipeline, &billing) {
        if let Command::StopCopies(stopped) = command {
            pipeline.source.stopped_copies = stopped;
        }
    }
    assert_eq!(pipeline.source.stopped_copies.len(), 1);

    assert_eq!(stopped_sinks(&two_steps(&pipeline, &billing)), None);
    assert_eq!(stopped_sinks(&two_steps(&pipeline, &[])), Some(0));

    let mut undeclared = pipeline.clone();
    undeclared.sinks[0].role = Role::Unknown;
    assert_eq!(stopped_sinks(&two_steps(&undeclared, &billing)), None);

    let mut reconciler = Reconciler::new(0, true);
    let request = ResyncRequest { tables: vec!["a".to_owned()], ..ResyncRequest::default() };
    reconciler.request(&pipeline, &request, SECOND).unwrap();
    assert_eq!(stopped_sinks(&reconciler.step(&pipeline, &[], SECOND)), Some(0));

    let dismissal = pipeline.dismissal(&[]).unwrap();
    pipeline.source.connector.reviews.extend(dismissal.reviews);
    assert_eq!(stopped_sinks(&two_steps(&pipeline, &billing)), Some(0));
}

fn starved(pipeline: &Pipeline, readers: &[(&str, &str)]) -> Vec<Diagnostic> {
    let reports = two_steps(pipeline, readers).into_iter().filter_map(|command| match command {
        Command::ReportStarvation(reports) => Some(reports),
        _ => None,
    });
    reports.flatten().collect()
}

/// A pipeline whose table `old` was renamed to `a`.
fn moved() -> Pipeline {
    let mut pipeline = changed(Preset::None, Change::new(Certainty::Notice, ChangeSubject::LaterValue, ""));
    let records = pipeline.records_mut();

    records[0].id = Some(7);
    records.push(TableRecord { table: "old".to_owned(), topic: "old".to_owned(), is_gone: true, ..records[0].clone() });
    pipeline
}

#[test]
fn a_group_starves_in_the_topic_of_a_former_name_until_it_reads_the_new_one() {
    let mut pipeline = moved();

    let reports = starved(&pipeline, &[("old", "mailer")]);
    assert_eq!(reports[0].message, "consumer group mailer reads topic old, which gets no rows; table a writes topic a");
    assert_eq!(reports[0].severity, Severity::Degraded);
    assert_eq!(starved(&pipeline, &[("old", "mailer"), ("a", "mailer")]), []);

    pipeline.source.former_groups.insert("connect-deleted".to_owned());
    assert_eq!(starved(&pipeline, &[("old", "connect-deleted")]), []);

    pipeline.records_mut()[0].id = Some(8);
    assert_eq!(starved(&pipeline, &[("old", "mailer")]), [], "its table was dropped");
}

#[test]
fn a_sink_starves_only_if_it_does_not_subscribe_to_the_other_topic() {
    let mut pipeline = moved();
    let group = pipeline.sinks[0].group.clone();
    assert_eq!(starved(&pipeline, &[("old", &group)]), []);

    pipeline.sinks[0].subscription = Subscription::new(|topic| topic == "old");
    assert_eq!(starved(&pipeline, &[("old", &group)]).len(), 1);
}

#[test]
fn a_group_starves_in_the_topic_of_a_name_whose_table_writes_elsewhere() {
    for (named_topic, severity) in [("new", Severity::Degraded), ("b", Severity::Note)] {
        let mut pipeline = moved();
        pipeline.records_mut()[0].named_topic = Some(named_topic.to_owned());

        assert_eq!(starved(&pipeline, &[(named_topic, "mailer")])[0].severity, severity);
    }
}
