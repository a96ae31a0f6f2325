//! A change log's table that is renamed in its topic, at any point of the worker's work.

use super::world::{Preset, SINKS, World};
use crate::*;
use levada_status::repairs::{Compared, Receipt};
use levada_table_sync::{
    Outcome, Review, UnreadTables, Verdict,
    change::{Certainty, Change, ChangeSubject, LogRepair},
};
use std::time::Duration;

/// A reconciler whose first table, `a`, needs a repair.
struct Worker {
    reconciler: Reconciler,
    pipeline: Pipeline,
    now: Duration,
    responses: Vec<Response>,
}

impl Worker {
    fn new(repair: LogRepair) -> Self {
        let mut pipeline = World::new(0, Preset::Changes).pipeline();
        pipeline.sinks.truncate(1);

        let change = Change::new(Certainty::Certain, ChangeSubject::Converted, "it was converted");
        let record = &mut pipeline.records_mut()[0];
        record.changes = vec![Change { revision: 10, log_repair: Some(repair), ..change }];
        record.revision = 10;

        Self { reconciler: Reconciler::new(0, true), pipeline, now: Duration::from_secs(10), responses: Vec::new() }
    }

    fn rename(&mut self) {
        let record = &mut self.pipeline.records_mut()[0];
        record.table = "z".to_owned();
        record.kept_key = Some("a".to_owned());
        record.former_names = vec!["a".to_owned()];
    }

    /// Stores what a step says, and lists the consumer groups if it asks.
    fn step(&mut self) -> Vec<Command> {
        self.now += Duration::from_secs(1);
        let commands = self.reconciler.step(&self.pipeline, &std::mem::take(&mut self.responses), self.now);

        for command in &commands {
            match command {
                Command::ListReaders => self.responses.push(Response::Readers(Some(Readers::new()))),
                Command::StoreRepairs(repairs) => self.pipeline.repairs = Some(repairs.clone()),
                _ => {}
            }
        }
        commands
    }

    fn until<T>(&mut self, find: impl Fn(Command) -> Option<T>) -> T {
        (0..60).find_map(|_| self.step().into_iter().find_map(&find)).expect("the command is missing")
    }
}

#[test]
fn the_dismissal_of_an_earlier_release_stays_with_its_table() {
    let mut worker = Worker::new(LogRepair::Resync);
    worker.pipeline.source.connector.reviews.insert("a".to_owned(), Review::dismissed(10));
    worker.rename();

    for command in (0..5).flat_map(|_| worker.step()) {
        match command {
            Command::Publish(shown) => assert!(shown.tables.is_empty(), "{shown:?}"),
            Command::ShowRun(_) | Command::Compare(_) => panic!("{command:?}"),
            _ => {}
        }
    }
}

#[test]
fn a_resynchronization_ends_under_the_new_name() {
    let mut worker = Worker::new(LogRepair::Resync);
    let id = worker.until(|command| if let Command::ShowRun(run) = command { Some(run.id) } else { None });
    let ticket =
        worker.until(|command| if let Command::ReadReceipt { ticket, .. } = command { Some(ticket) } else { None });

    worker.rename();
    let receipt = Receipt { id, done: true, ..Receipt::default() };
    worker.responses.push(Response::Receipt(ticket, ReceiptRead::Found(receipt)));
    let commands = worker.step();

    let sent = [("a".to_owned(), Review::sent(10))];
    assert!(commands.iter().any(|it| matches!(it, Command::StoreReviews { reviews, .. } if *reviews == sent)));
    assert!(commands.iter().any(|it| matches!(it, Command::ShowRun(run) if run.tables[0].table == "z")));

    let samples = Samples::new(&worker.pipeline, &Sample::default(), &UnreadTables::Named([].into()));
    let copy = &samples.by_sink[SINKS[0]].copies[0];
    assert!(copy.reasons.contains(&levada_status::standing::Reason::Repair), "{copy:?}");
}

#[test]
fn a_comparison_that_a_rename_has_overtaken_is_no_failed_attempt() {
    let request = |command| if let Command::Compare(request) = command { Some(request) } else { None };
    let mut worker = Worker::new(LogRepair::Compare);
    let first = worker.until(request);

    worker.rename();
    let outcomes = [("a".to_owned(), Outcome { verdict: Verdict::NotVerifiable, ..Outcome::default() })].into();
    worker.responses.push(Response::Compared(first.ticket, Compared { outcomes, ..Compared::default() }));

    assert!(!worker.step().iter().any(|command| matches!(command, Command::StoreReviews { .. })));
    assert_eq!(worker.until(request).tables, ["z"]);
}

#[test]
fn a_request_may_have_the_present_or_a_former_name() {
    let mut worker = Worker::new(LogRepair::Resync);
    worker.rename();
    worker.pipeline.records_mut()[0].former_names.push("y".to_owned());

    for name in ["z", "y"] {
        let request = ResyncRequest { tables: vec![name.to_owned()], dry_run: true, ..ResyncRequest::default() };
        let (plan, _) = worker.reconciler.request(&worker.pipeline, &request, worker.now).unwrap();

        assert_eq!(plan.tables[0].table, "z");
    }
}

#[test]
fn only_an_explicit_request_moves_a_table_to_the_topic_of_its_name() {
    let mut worker = Worker::new(LogRepair::Resync);
    worker.rename();
    worker.pipeline.records_mut()[0].named_topic = Some("named".to_owned());

    for (rename_topic, expected) in [(false, None), (true, Some("named"))] {
        let tables = vec!["z".to_owned()];
        let request = ResyncRequest { tables, rename_topic, dry_run: true, ..ResyncRequest::default() };
        let (plan, _) = worker.reconciler.request(&worker.pipeline, &request, worker.now).unwrap();

        assert_eq!(plan.tables[0].new_topic.as_deref(), expected);
    }
}
