//! Generates evidence about a pipeline, and checks that no two readers of its tables' standings contradict each other
//! (invariant 11).

use super::*;
use levada_reconciler::{
    ChangedTable, Command, CopyFreshness, Reconciler, TableStatus, TopicState, outdated_copy_report,
};
use levada_status::{
    repairs::{LogRepairs, Refill, RefillStage, RefilledTable},
    standing::{Content, Flow, Reason},
    time::MomentTable,
};
use levada_table_sync::{
    change::{Certainty, Change, ChangeSubject},
    consistency::Cut,
    history::History,
};
use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use std::collections::{BTreeMap, BTreeSet};

/// Something that is observed about one table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fact {
    StoppedInSink,
    /// The task publishes the stop, and no message.
    SilentlyStopped,
    HeldInSource,
    NotCaptured,
    WrongInSource,
    Gap,
    SkippedRows,
    Different,
    MovedFiles,
    Unread,
    Refilling,
    Migrated,
}

const FACTS: &[Fact] = &[
    Fact::StoppedInSink,
    Fact::SilentlyStopped,
    Fact::HeldInSource,
    Fact::NotCaptured,
    Fact::WrongInSource,
    Fact::Gap,
    Fact::SkippedRows,
    Fact::Different,
    Fact::MovedFiles,
    Fact::Unread,
    Fact::Refilling,
    Fact::Migrated,
];

#[derive(Clone, Debug)]
struct Case {
    target: Target,
    facts: Vec<(Fact, &'static str)>,
    source_state: State,
    sink_state: State,
    is_checked: bool,
    allows_resync: bool,
}

fn cases() -> impl Strategy<Value = Case> {
    const STATES: &[State] = &[State::Running, State::Running, State::Running, State::Paused, State::Failed];

    let target = select(&[Target::Files, Target::CurrentTables, Target::Mirror][..]);
    let facts = prop::collection::vec((select(FACTS), select(&TABLES[..])), 0..4);

    (target, facts, select(STATES), select(STATES), prop::bool::weighted(0.9), any::<bool>()).prop_map(
        |(target, mut facts, source_state, sink_state, is_checked, allows_resync)| {
            let only_in_logs = [Fact::MovedFiles, Fact::Unread, Fact::Refilling, Fact::Migrated];
            facts.retain(|(fact, _)| target != Target::Mirror || !only_in_logs.contains(fact));

            Case { target, facts, source_state, sink_state, is_checked, allows_resync }
        },
    )
}

/// One connector's list of reports.
struct Reports {
    run: RunState,
    list: Vec<Report>,
}

impl Reports {
    fn of(evidence: Evidence<'_>) -> Self {
        Self { run: evidence.run(), list: evidence.into_reports() }
    }

    fn apply_to(&self, connector: &mut Connector) {
        connector.is_working = self.run == RunState::Working;
        connector.hindrance = self.run.hindrance();
        connector.faults = ConnectorFacts::of(self.run, self.list.clone()).faults;
    }
}

impl Case {
    fn tables(&self, wanted: Fact) -> impl Iterator<Item = &'static str> {
        self.facts.iter().filter(move |(fact, _)| *fact == wanted).map(|(_, table)| *table)
    }

    fn source_reports(&self) -> Reports {
        let mut problems = Vec::new();
        for (fact, kind) in [
            (Fact::HeldInSource, DiagnosticKind::TABLE_HELD),
            (Fact::NotCaptured, DiagnosticKind::TABLE_NOT_CAPTURED),
            (Fact::WrongInSource, TORN),
        ] {
            problems.extend(self.tables(fact).map(|table| of_kind(kind.clone()).with_table(qualified(table))));
        }

        Reports::of(Evidence {
            reporter: Reporter::Source("shop"),
            status: Some(&status(self.source_state, self.source_state)),
            remote: problems.into_iter().flat_map(reporting).collect(),
            ..Evidence::default()
        })
    }

    fn sink_reports(&self) -> Reports {
        let about = |fact, kind: DiagnosticKind| -> Vec<_> {
            self.tables(fact).map(|table| of_kind(kind.clone()).with_topic(topic(table))).collect()
        };
        let stored =
            [about(Fact::Gap, DiagnosticKind::GAP), about(Fact::SkippedRows, levada_connect::kinds::ROWS_SKIPPED)];
        let silent = about(Fact::SilentlyStopped, DiagnosticKind::OTHER);

        let mut verification = LastVerification::default();
        for (fact, lacks_written_files) in [(Fact::Different, false), (Fact::MovedFiles, true)] {
            for table in self.tables(fact) {
                let source_tables = vec![qualified(table)];
                let found = TableReport { source_tables, lacks_written_files, ..differing(Difference::Missing) };
                verification.record(&TableReport { table: self.target.name_of(table), ..found }, &[]);
            }
        }

        Reports::of(Evidence {
            name: "lake",
            status: Some(&status(self.sink_state, self.sink_state)),
            remote: about(Fact::StoppedInSink, DiagnosticKind::TABLE_STOPPED).into_iter().flat_map(reporting).collect(),
            faults: silent.iter().map(|stop| TableFault::new(TableCondition::Stopped, stop)).collect(),
            gaps: Gaps::new(Vec::new(), stored.concat()),
            target: if self.target == Target::Mirror { TargetKind::Mirror } else { TargetKind::ChangeLog },
            verification: Some(verification),
            ..Evidence::default()
        })
    }

    fn pipeline(&self, source: &Reports, sink: &Reports) -> Pipeline {
        let mut pipeline = pipeline(self.target, Vec::new(), Vec::new());
        source.apply_to(&mut pipeline.source.connector);
        pipeline.source.is_loaded = true;

        let lake = &mut pipeline.sinks[0];
        sink.apply_to(&mut lake.connector);
        lake.checked_run = self.is_checked.then_some(1);
        lake.allows_resync = self.allows_resync;

        let migrated: BTreeSet<_> = self.tables(Fact::Migrated).map(qualified).collect();
        for record in Arc::make_mut(&mut pipeline.records).iter_mut().filter(|one| migrated.contains(&one.table)) {
            let mut history = History::default();
            history
                .add(Change::new(Certainty::Certain, ChangeSubject::AddedColumn("x".into()), "it has a new column"), 0);

            record.revision = history.changes[0].revision;
            record.changes = history.changes;
        }

        let refilled = |table| (qualified(table), RefilledTable { topic: Some(topic(table)), revision: 0 });
        let mut repairs = LogRepairs::default();
        repairs.refills.push(Refill {
            run: "run".to_owned(),
            sink: "lake".to_owned(),
            tables: self.tables(Fact::Refilling).map(refilled).collect(),
            gaps: [].into(),
            notes: Vec::new(),
            stage: RefillStage::Sent,
        });
        Pipeline { repairs: Some(repairs), ..pipeline }
    }
}

/// Adds what the reconciler concludes to both lists, and returns the source's changed tables.
fn conclude(pipeline: &Pipeline, source: &mut Reports, sink: &mut Reports) -> Vec<ChangedTable> {
    let commands = Reconciler::new(1, true).step(pipeline, &[], Duration::ZERO);
    let Some(Command::Publish(publication)) = commands.into_iter().find(|one| matches!(one, Command::Publish(_)))
    else {
        panic!("each step publishes its reports");
    };
    let report = |found| Reporter::Source("shop").report(ProblemKind::TableChanged.of(found));

    source.list.extend(ChangedTable::diagnostics("shop", &publication.tables).into_iter().map(report));

    let outdated = publication.outdated.into_iter().flat_map(|by_sink| by_sink.into_values().flatten());
    sink.list.extend(outdated.map(|copy| report(outdated_copy_report(&copy, "shop", "lake"))));
    sink.list.extend(publication.logs.into_iter().flat_map(|by_sink| by_sink.into_values().flatten()).map(report));

    publication.tables
}

/// What each reader says, with the tables in the order of [`TABLES`].
#[derive(Debug)]
struct Projections {
    healths: [Health; 2],
    freshness: Vec<CopyFreshness>,
    /// `None` for a mirror.
    moment: Option<Vec<MomentTable>>,
    statuses: Vec<TableStatus>,
}

/// The tables were complete at 20. The evidence of the case then appears, and is sampled until 40.
fn project(case: &Case) -> Projections {
    let mut source = case.source_reports();
    let mut sink = case.sink_reports();
    let reported = case.pipeline(&source, &sink);
    let changes = conclude(&reported, &mut source, &mut sink);

    let unread = case.tables(Fact::Unread).map(qualified).map(|table| (table, levada_table_sync::Unread::Lacking));
    let unread = UnreadTables::Named(unread.collect());
    let sample_at = |now_ms| {
        let of_source = Sample { source_as_of_ms: Some(now_ms), ..Sample::default() };
        Samples::new(&reported, &of_source, &unread).by_sink.remove("lake").unwrap()
    };

    let sound = pipeline(case.target, Vec::new(), Vec::new());
    let mut tracker = Freshness::default();
    for now_ms in [10, 20] {
        tracker.observe_sink(&sound, "lake", sample(&sound, now_ms), now_ms);
    }
    for now_ms in [30, 40] {
        tracker.observe_sink(&reported, "lake", sample_at(now_ms), now_ms);
    }

    // The metrics read the last sample, and a request gathers the facts again.
    let present = tracker.present(&reported, "lake", sample_at(40));
    let freshness = tracker.report("lake", present.as_ref(), 0, 40, &WallClock::new(0));
    assert_eq!(freshness, tracker.report("lake", None, 0, 40, &WallClock::new(0)));

    let topics = TABLES.map(|table| (topic(table), TopicState { id: None, committed: 5, has_records: true }));
    let cut: Cut =
        serde_json::from_value(json!({ "offsets": BTreeMap::from(TABLES.map(|table| (topic(table), 5))) })).unwrap();
    let roster = tracker.roster(&reported, "lake", &unread, topics.into()).filter(|_| case.target != Target::Mirror);

    let facts = SinkFacts {
        hindrances: source.run.hindrance().into_iter().chain(sink.run.hindrance()).collect(),
        offsets: offsets().into_iter().map(|(partition, offset)| (partition, Some(offset))).collect(),
        changes,
        source_reports: source.list.clone(),
        sink_reports: sink.list.clone(),
        feed: Feed { source: "shop".to_owned(), ..Feed::default() },
        lags: TABLES.map(|table| (topic(table), 0)).into(),
        freshness: freshness.iter().map(|copy| (copy.table.clone(), copy.clone())).collect(),
        ..SinkFacts::default()
    };

    Projections {
        healths: [source, sink].map(|reports| Health::of(reports.run, reports.list)),
        freshness,
        moment: roster.map(|roster| roster.moment(&cut, None).tables),
        statuses: facts.tables(),
    }
}

fn check_table(case: &Case, shown: &Projections, index: usize) {
    let table = TABLES[index];
    let standing = &shown.statuses[index].standing;
    let of_freshness = &shown.freshness[index].standing;
    let is_in_step = shown.moment.as_ref().map(|tables| tables[index].out_of_step.is_none());

    // The state and the freshness have the same time, content and flow.
    assert_eq!(standing.complete_until_ms, of_freshness.complete_until_ms);
    assert_eq!(standing.content, of_freshness.content);
    assert_eq!(standing.flow, of_freshness.flow);

    // Exactly the tables with the right content are in step, and only those get a new time.
    assert!(is_in_step.is_none_or(|is_in_step| is_in_step == (standing.content == Content::Right)));
    assert!(standing.complete_until_ms < Some(40) || standing.content == Content::Right);
    assert_eq!(standing.complete_until_ms.is_none(), standing.content.is_incomplete());
    assert!(standing.state_name() != "streaming" || standing.complete_until_ms.is_some());

    // No table is stopped or wrong while its pipeline is HEALTHY.
    let health = HealthState::worst(shown.healths.iter().map(|health| health.state));
    assert!(health != HealthState::Healthy || (standing.flow <= Flow::Reading && standing.content != Content::Wrong));

    // `levada why` and `levada repair` read the causes, and each one that names the table is among its reasons.
    let problems = shown.healths.iter().flat_map(|health| &health.problems).map(|problem| &problem.diagnostic);
    let own = problems.filter(|problem| problem.table == Some(qualified(table)) || problem.topic == Some(topic(table)));
    assert!(own.filter_map(Reason::of_diagnostic).all(|reason| standing.reasons.contains(&reason)));

    // A table without evidence is not disturbed by that of the others.
    let is_running = case.source_state == State::Running && case.sink_state == State::Running;
    let has_evidence = case.facts.iter().any(|(fact, own)| *own == table && *fact != Fact::MovedFiles);
    if has_evidence {
        assert!(standing.doubt().is_some());
    } else if is_running && case.is_checked {
        assert_eq!(*standing, levada_status::standing::TableStanding::of([], Some(40)));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_two_readers_contradict_each_other(case in cases()) {
        let shown = project(&case);

        for index in 0..TABLES.len() {
            check_table(&case, &shown, index);
        }
    }
}
