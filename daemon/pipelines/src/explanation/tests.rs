//! Which reports are one problem, and what is recommended for it.

use super::{ConnectorReports, explain};
use crate::v1::{Explanation, ShownReport};
use levada_connect::{unreadable_record::UnreadableRecord, validate::Finding};
use levada_connector_api::{Diagnostic, DiagnosticKind, Fix, Impact, Remedy, ResyncTables};
use levada_monitor::health::{Circumstances, ProblemKind};
use levada_reconciler::{ChangedTable, outdated_copies, outdated_copy_report};
use levada_table_format::calls::EndpointFault;
use levada_table_sync::kinds::{CATALOG_HELD, TABLE_INCOMPLETE, TABLE_NOT_SERVED};

#[derive(Default)]
struct Connector {
    name: &'static str,
    problem_messages: Vec<String>,
    kinds: Vec<ProblemKind>,
    problems: Vec<ShownReport>,
    circumstances: Circumstances,
    errors: Vec<Finding>,
}

impl Connector {
    fn new(name: &'static str, kind: ProblemKind, problem_messages: &[Diagnostic]) -> Self {
        Self {
            name,
            problem_messages: problem_messages.iter().map(ToString::to_string).collect(),
            kinds: vec![kind; problem_messages.len()],
            problems: problem_messages.iter().map(ShownReport::from).collect(),
            ..Self::default()
        }
    }

    fn reports(&self) -> ConnectorReports<'_> {
        ConnectorReports {
            name: self.name,
            problem_messages: &self.problem_messages,
            problem_kinds: &self.kinds,
            problems: &self.problems,
            circumstances: &self.circumstances,
            check_errors: &self.errors,
        }
    }
}

/// The problems of `count` tables like `table` in the source `shop`, and in a sink of `source`.
fn changed(count: usize, table: &ChangedTable, source: &str) -> Vec<Explanation> {
    let numbered = |number| ChangedTable {
        table: format!("t{number}"),
        causes: vec!["it moved".to_owned()],
        outdated_sinks: vec!["lake".to_owned()],
        ..table.clone()
    };
    let tables: Vec<_> = (0..count).map(numbered).collect();
    let copies: Vec<_> =
        outdated_copies(&tables)["lake"].iter().map(|copy| outdated_copy_report(copy, source, "lake")).collect();

    let shop = Connector::new("shop", ProblemKind::TableChanged, &ChangedTable::diagnostics("shop", &tables));
    let mut lake = Connector::new("lake", ProblemKind::TableChanged, &copies);
    lake.circumstances.sources = vec!["shop".to_owned(), source.to_owned()];
    explain(&[lake.reports(), shop.reports()])
}

fn commands(problems: &[Explanation]) -> Vec<&str> {
    problems.iter().flat_map(|problem| &problem.action).filter_map(|step| step.command.as_deref()).collect()
}

fn combined(problem: &Explanation) -> Vec<&str> {
    problem.combined_action.iter().filter_map(|step| step.command.as_deref()).collect()
}

#[test]
fn the_remedy_for_an_unsendable_row_begins_with_its_limit() {
    for is_repairable_by_key in [false, true] {
        let table = ChangedTable { has_unsendable_row: true, is_repairable_by_key, ..ChangedTable::default() };
        let problems = changed(1, &table, "shop");

        let instruction = &problems[0].action[0].instruction;
        assert!(instruction.contains("max.value.bytes, first raise that limit"), "{instruction}");
    }
}

#[test]
fn a_changed_table_is_one_problem_with_the_gentlest_remedy() {
    let table = ChangedTable { is_repairable_by_key: true, ..ChangedTable::default() };
    let problems = changed(1, &table, "shop");

    assert_eq!(commands(&problems), ["levada verify lake --table t0 --repair"]);
    assert_eq!(problems[0].connectors, ["shop", "lake"]);

    let others: Vec<_> = problems[0].alternatives.iter().filter_map(|steps| steps[0].command.as_deref()).collect();
    assert_eq!(others, ["levada resync shop t0", "levada resync shop t0 --dismiss"]);
}

#[test]
fn the_table_of_another_source_is_another_problem() {
    assert_eq!(changed(1, &ChangedTable::default(), "other").len(), 2);
}

#[test]
fn the_sinks_that_one_source_refills_have_one_problem() {
    let sinks = [("lake", "shop"), ("current", "shop"), ("archive", "other")].map(|(name, source)| {
        let report =
            Diagnostic::degraded("t is incomplete").with_kind(TABLE_INCOMPLETE).with_table("t").with_topic("t");
        let mut sink = Connector::new(name, ProblemKind::Reported, &[report]);
        sink.circumstances.sources = vec![source.to_owned()];
        sink
    });

    let problems = explain(&sinks.each_ref().map(Connector::reports));

    assert_eq!(problems.len(), 2);
    assert_eq!(problems[0].connectors, ["lake", "current"]);
}

#[test]
fn a_refill_that_its_source_has_stopped_does_not_end_by_itself() {
    let stop = Diagnostic::degraded("t is stopped").with_kind(DiagnosticKind::TABLE_STOPPED).with_table("t");
    let refill = Diagnostic::degraded("t is incomplete").with_kind(TABLE_INCOMPLETE).with_table("t").with_topic("t");
    let shop = Connector::new("shop", ProblemKind::Reported, &[stop]);
    let mut lake = Connector::new("lake", ProblemKind::TableChanged, &[refill]);
    lake.circumstances.sources = vec!["shop".to_owned()];

    let problems = explain(&[lake.reports(), shop.reports()]);

    assert_eq!(problems.len(), 1);
    assert_eq!(problems[0].kind, DiagnosticKind::TABLE_STOPPED);
    assert!(problems[0].consequence.contains("keep the previous rows"));
}

#[test]
fn a_catalog_that_waits_for_nobody_asks_for_no_correction() {
    for kind in [CATALOG_HELD, TABLE_NOT_SERVED] {
        let note = Diagnostic::note("nobody has to act").with_kind(kind).with_table("t");
        let problems = explain(&[Connector::new("current", ProblemKind::Reported, &[note]).reports()]);

        let instruction = &problems[0].action[0].instruction;
        assert!(instruction.starts_with("Nothing"), "{instruction}");
    }
}

#[test]
fn many_tables_share_a_command_unless_it_lifts_a_limit() {
    let held = ChangedTable { needs_confirmation: true, ..ChangedTable::default() };
    assert_eq!(commands(&changed(2, &held, "shop")), ["levada resync shop t0", "levada resync shop t1"]);
    assert_eq!(combined(&changed(2, &held, "shop")[0]), ["levada resync shop t0 t1"]);
    assert_eq!(commands(&changed(4, &held, "shop")), ["levada resync shop"]);

    let unlimited = changed(4, &ChangedTable { max_deletes: Some(u64::MAX), ..held }, "shop");
    assert_eq!(commands(&unlimited)[3], "levada resync shop t3 --max-deletes all");
    assert_eq!(combined(&unlimited[0]), ["levada resync shop t0 t1 t2 t3 --max-deletes all"]);
}

#[test]
fn the_repairs_of_several_sinks_are_one_command() {
    let table = ChangedTable {
        table: "t".to_owned(),
        causes: vec!["it has a mask".to_owned()],
        outdated_sinks: ["a", "b", "c"].map(str::to_owned).into(),
        is_repairable_by_key: true,
        ..ChangedTable::default()
    };
    let shop = Connector::new("shop", ProblemKind::TableChanged, &ChangedTable::diagnostics("shop", &[table]));

    assert_eq!(combined(&explain(&[shop.reports()])[0]), ["levada verify shop --table t --repair"]);
}

fn unreadable(topic: &str) -> UnreadableRecord {
    UnreadableRecord { converter_key: "value.converter".to_owned(), topic: topic.to_owned(), partition: 0, offset: 7 }
}

#[test]
fn stray_records_in_many_tables_are_one_problem() {
    let stopped = |topic: &str| {
        let report = Diagnostic::degraded(format!("{topic} has stopped")).with_kind(DiagnosticKind::TABLE_STOPPED);
        report.with_topic(topic).with_remedy(unreadable(topic).skip("lake"))
    };

    let problems =
        explain(&[Connector::new("lake", ProblemKind::Reported, &["a", "b", "c", "d"].map(stopped)).reports()]);

    assert_eq!(problems.len(), 1);
    assert_eq!(combined(&problems[0]), ["levada offsets set lake a/0=8 b/0=8 c/0=8 d/0=8 --stop"]);
    assert!(problems[0].action.iter().all(|step| step.operation.is_none()));
}

#[test]
fn a_sink_that_has_failed_in_a_converter_is_not_merely_restarted() {
    let mut sink = Connector::new("copy", ProblemKind::Failed, &[Diagnostic::degraded("no JSON")]);
    sink.circumstances.unreadable_records.push(unreadable("a"));
    let skip = "levada offsets set copy a/0=8 --stop";
    assert_eq!(
        commands(&explain(&[sink.reports()])),
        ["levada connectors config copy --set value.converter=VALUE", skip]
    );

    sink.circumstances.sources.push("shop".to_owned());
    assert_eq!(commands(&explain(&[sink.reports()])), [skip]);

    let mismatch = Diagnostic::note("other converters")
        .with_kind(DiagnosticKind::new("converter_mismatch", Impact::WrongData))
        .with_remedy(Remedy::set("Run", "copy", &[("value.converter", "AvroConverter")]));
    sink.problems.push(ShownReport::from(&mismatch));
    assert_eq!(
        commands(&explain(&[sink.reports()])),
        ["levada connectors config copy --set value.converter=AvroConverter"]
    );
}

#[test]
fn the_password_of_a_pipeline_stays_off_the_command_line() {
    let mut connector = Connector::new("x", ProblemKind::Failed, &[Diagnostic::degraded("wrong password")]);
    connector.circumstances.is_password_rejected = true;
    assert!(explain(&[connector.reports()])[0].action[0].instruction.contains("config provider"));

    connector.circumstances.rejected_key = Some("database.password".to_owned());
    connector.circumstances.is_source = true;
    assert_eq!(commands(&explain(&[connector.reports()])), ["levada pipelines edit x --source-password-file FILE"]);

    connector.circumstances.sources.push("shop".to_owned());
    assert_eq!(
        commands(&explain(&[connector.reports()])),
        ["levada pipelines edit shop --sink=x --target-password-file FILE"]
    );
}

#[test]
fn the_action_for_changed_tables_confirms_no_held_one() {
    let table = |number: usize| ChangedTable {
        table: format!("t{number}"),
        causes: vec!["it moved".to_owned()],
        needs_confirmation: number == 0,
        ..ChangedTable::default()
    };
    let reports = ChangedTable::diagnostics("shop", &[0, 1, 2, 3, 4].map(table));

    let problems = explain(&[Connector::new("shop", ProblemKind::TableChanged, &reports).reports()]);

    assert_eq!(problems.len(), 2);
    assert_eq!(combined(&problems[1]), ["levada resync shop t1 t2 t3 t4"]);
}

#[test]
fn deleting_the_earlier_rows_of_a_target_is_only_an_alternative() {
    let report = Diagnostic::stalled("table t has rows")
        .with_kind(DiagnosticKind::new("earlier_rows", Impact::MissingData))
        .with_remedy(Remedy::sql("Run", "DELETE FROM t"));

    let problems = explain(&[Connector::new("copy", ProblemKind::Reported, &[report]).reports()]);

    assert!(problems[0].action.iter().all(|step| step.sql.is_none()));
    assert_eq!(problems[0].alternatives[0][0].sql.as_deref(), Some("DELETE FROM t"));
}

#[test]
fn a_restored_target_needs_a_restart_for_its_idle_tables() {
    let kind = DiagnosticKind::new("target_mismatch", Impact::MissingData);
    let lake = Connector::new("lake", ProblemKind::Reported, &[Diagnostic::stalled("another target").with_kind(kind)]);

    assert_eq!(commands(&explain(&[lake.reports()])), ["levada connectors restart lake"]);
}

#[test]
fn a_thousand_tables_with_one_remedy_are_one_problem() {
    let stopped = |number| {
        Diagnostic::degraded(format!("t{number} has stopped"))
            .with_kind(DiagnosticKind::TABLE_STOPPED)
            .with_remedy(Remedy::fix("Run", Fix::Restart { connector: "lake".to_owned() }))
    };
    let lake = Connector::new("lake", ProblemKind::Reported, &(0..1000).map(stopped).collect::<Vec<_>>());

    let problems = explain(&[lake.reports()]);

    assert_eq!(commands(&problems), ["levada connectors restart lake"]);
    assert_eq!(problems[0].reports.len(), 1000);
}

#[test]
fn the_advice_for_a_halt_follows_its_kind_and_the_key_of_the_check() {
    for (kind, key, expected) in [
        (ProblemKind::Retrying, Some("iceberg.catalog.uri"), "is available"),
        (ProblemKind::Retrying, Some("database.authentication"), "token service"),
        (ProblemKind::Failed, Some("database.hostname"), "is available"),
        (ProblemKind::Failed, Some("database.dbname"), "--set database.dbname=VALUE"),
        (ProblemKind::Failed, None, "`levada connectors restart 'a b' --failed`"),
        (ProblemKind::Hung, None, "`levada connectors restart 'a b'`"),
        (ProblemKind::Reported, None, "ends by itself"),
    ] {
        let mut connector = Connector::new("a b", kind, &[Diagnostic::degraded("table hangs is missing")]);
        connector.circumstances.is_unused = true;
        connector.errors.extend(key.map(|key| Finding { key: Some(key.to_owned()), ..Finding::default() }));

        let first = explain(&[connector.reports()])[0].action[0].to_string();
        assert!(first.contains(expected), "{first}");
    }
}

#[test]
fn a_setting_of_the_server_needs_all_its_steps_and_then_a_restart() {
    let remedies = vec![Remedy::sql("run", "A"), Remedy::sql("then run", "B").into_next_step(), Remedy::sql("or", "C")];
    let mut connector = Connector::new("shop", ProblemKind::Failed, &[Diagnostic::degraded("failed")]);
    connector.errors.push(Finding { kind: DiagnosticKind::SERVER_SETUP, remedies, ..Finding::default() });

    let problems = explain(&[connector.reports()]);

    let statements: Vec<_> = problems[0].action.iter().map(|step| step.sql.as_deref()).collect();
    assert_eq!(statements, [Some("A"), Some("B"), None]);
    assert_eq!(commands(&problems), ["levada connectors restart shop --failed"]);
}

#[test]
fn a_stall_explains_only_the_retries_of_its_own_task() {
    for (task, count) in [(0, 1), (1, 2)] {
        let stop = Diagnostic::stalled("locked").with_kind(DiagnosticKind::TABLE_STOPPED);
        let reports = [stop.with_task(0), Diagnostic::degraded("rejected").with_task(task)];
        let mut sink = Connector::new("lake", ProblemKind::Reported, &reports);
        sink.kinds[1] = ProblemKind::Retrying;

        assert_eq!(explain(&[sink.reports()]).len(), count);
    }
}

#[test]
fn a_converter_mismatch_hides_no_table_that_another_source_may_have() {
    let kind = DiagnosticKind::new("converter_mismatch", Impact::WrongData);
    let mismatch = Diagnostic::degraded("unreadable").with_kind(kind).with_occurrence("shop");
    let stop = Diagnostic::degraded("stopped").with_kind(DiagnosticKind::TABLE_STOPPED);
    let mut sink = Connector::new("lake", ProblemKind::Reported, &[mismatch, stop]);

    for (source, count) in [("shop", 1), ("other", 2)] {
        sink.circumstances.sources.push(source.to_owned());
        assert_eq!(explain(&[sink.reports()]).len(), count);
    }
}

#[test]
fn a_headline_counts_the_tables_and_states_no_risk_as_a_fact() {
    for (count, named, subject) in [(1, 1, "table t0"), (7, 7, "7 tables"), (40, 20, "at least 20 tables")] {
        let problems = changed(count, &ChangedTable::default(), "shop");

        assert_eq!(problems[0].headline, Some(format!("Rows of {subject} need a repair.")));
        assert_eq!(problems[0].tables.len(), named);
        assert_eq!(problems[0].kind.impact(), Impact::WrongData);
    }

    let blocked = Diagnostic::degraded("rejected").with_kind(DiagnosticKind::WRITES_BLOCKED).with_table("t");
    let mut shop = Connector::new("shop", ProblemKind::Reported, &[blocked]);
    let headline = |shop: &Connector| explain(&[shop.reports()]).remove(0).headline;
    assert_eq!(headline(&shop).as_deref(), Some("The application cannot update or delete rows of table t."));

    shop.problem_messages.clear();
    assert_eq!(headline(&shop), None);
}

fn at(address: &str, mut connector: Connector) -> Connector {
    connector.circumstances.address = Some(address.to_owned());
    connector
}

fn error_in(key: &str) -> Finding {
    Finding { key: Some(key.to_owned()), message: "it fails".to_owned(), ..Finding::default() }
}

#[test]
fn a_store_that_fails_for_many_tables_and_sinks_is_one_problem() {
    for (fault, headline, step) in [
        (
            EndpointFault::Denied,
            "The bucket s3://lake rejects the credentials or the requests of 3 connectors.",
            "Renew the credentials for the bucket s3://lake,",
        ),
        (
            EndpointFault::Unavailable,
            "3 connectors cannot use the bucket s3://lake.",
            "Check that the bucket s3://lake is",
        ),
    ] {
        let sink = |name, address| {
            let overdue =
                Diagnostic::degraded("unerased").with_kind(DiagnosticKind::new("erasure_overdue", Impact::ExposedData));
            let stop = Diagnostic::degraded("stopped").with_kind(DiagnosticKind::TABLE_STOPPED);

            let mut reports = vec![EndpointFault::Maintenance.mark(overdue); 20];
            reports.extend((0..200).map(|number| fault.mark(stop.clone().with_topic(format!("t{number}")))));
            reports.push(Diagnostic::degraded("put has been running for 9 s"));

            let mut sink = at(address, Connector::new(name, ProblemKind::Reported, &reports));
            sink.kinds[220] = ProblemKind::Hung;
            sink.problems
                .push(ShownReport::from(&EndpointFault::Maintenance.mark(Diagnostic::note("compaction failed"))));
            sink.errors.push(error_in("iceberg.catalog.warehouse"));
            sink
        };
        let sinks = [
            sink("a", "iceberg:s3://lake/a"),
            sink("b", "iceberg:s3://lake/b"),
            sink("c", "s3://lake"),
            sink("d", "s3://other"),
        ];

        let problems = explain(&sinks.each_ref().map(Connector::reports));

        assert_eq!(problems.len(), 2);
        assert_eq!(problems[0].connectors, ["a", "b", "c"]);
        assert_eq!(problems[0].headline.as_deref(), Some(headline));
        assert!(problems[0].consequence.contains("not erased"));
        assert_eq!(problems[0].action.len(), 1);
        assert!(problems[0].action[0].instruction.starts_with(step), "{}", problems[0].action[0]);
    }
}

#[test]
fn an_outage_names_its_endpoint_in_the_headline_and_the_first_step() {
    for (address, name) in [
        ("postgres://db:5432/shop", "the database at db:5432"),
        ("iceberg:https://catalog/api", "the catalog at https://catalog/api"),
        ("iceberg:file:///data/lake", "the path /data/lake"),
        ("sqlite:app.db", "the path app.db"),
        ("gs://lake", "the bucket gs://lake"),
    ] {
        let retry = EndpointFault::Unavailable.mark(Diagnostic::degraded("poll has failed"));
        let connector = at(address, Connector::new("x", ProblemKind::Retrying, &[retry]));

        let problem = explain(&[connector.reports()]).remove(0);

        assert!(problem.headline.unwrap().contains(name), "{address}");
        assert!(problem.action[0].instruction.contains(name), "{address}");
    }
}

#[test]
fn no_key_of_a_connector_with_data_is_proposed_for_a_change() {
    for key in ["iceberg.catalog.warehouse", "database.dbname", "s3.bucket.name", "slot.name", "a.plugins.key"] {
        for kind in [ProblemKind::Failed, ProblemKind::Retrying, ProblemKind::Hung, ProblemKind::Reported] {
            let mut connector = Connector::new("x", kind, &[Diagnostic::stalled("it fails")]);
            connector.errors.push(error_in(key));

            let problems = explain(&[connector.reports()]);

            assert!(commands(&problems).iter().all(|command| !command.contains("--set")), "{key} {kind:?}");
        }
    }
}

#[test]
fn a_remedy_that_gives_up_data_is_only_an_alternative_whatever_its_kind() {
    for remedy in [
        Remedy::sql("Run", "ALTER TABLE p DETACH PARTITION t; DELETE FROM t;"),
        Remedy::sql("Run", "DROP TABLE t"),
        Remedy::set("Run", "copy", &[("mirror.adopt.tables", "true")]),
        Remedy::set("Run", "copy", &[("target.accept", "a-1")]),
    ] {
        let stop =
            Diagnostic::degraded("t has rows").with_kind(DiagnosticKind::TABLE_STOPPED).with_remedy(remedy.clone());

        let problems = explain(&[Connector::new("copy", ProblemKind::Reported, &[stop]).reports()]);

        assert_eq!(commands(&problems), ["levada why copy --all"]);
        assert_eq!(problems[0].action.len(), 1);
        assert!(problems[0].alternatives[0][0].to_string().contains(&remedy.action.to_string()));
    }
}

#[test]
fn a_full_disk_is_one_problem_for_all_sources() {
    let sources = ["a", "b"].map(|name| {
        let full =
            Diagnostic::note("the disk is full").with_kind(DiagnosticKind::new("disk_full", Impact::MissingData));
        let mut source =
            Connector::new(name, ProblemKind::NoProgress, &[Diagnostic::degraded("bytes wait for the log")]);
        source.problems.push(ShownReport::from(&full));

        let kind = DiagnosticKind::new("larger_than_disk", Impact::MissingData);
        source.problems.push(ShownReport::from(&Diagnostic::note("the tables may not fit").with_kind(kind)));
        source
    });

    let problems = explain(&sources.each_ref().map(Connector::reports));

    assert_eq!(problems.len(), 1);
    assert_eq!(problems[0].level, crate::v1::Level::Problem);
    assert!(problems[0].action[0].instruction.starts_with("Enlarge the node's disk"));
}

#[test]
fn the_tables_that_a_deleted_folder_stops_are_part_of_its_problem() {
    let stop = |topic| Diagnostic::degraded("stopped").with_kind(DiagnosticKind::TABLE_STOPPED).with_topic(topic);
    let mismatch =
        Diagnostic::stalled("another target").with_kind(DiagnosticKind::new("target_mismatch", Impact::MissingData));

    for (mismatch, count) in [(mismatch.clone(), 1), (mismatch.with_topic("a"), 2)] {
        let lake = Connector::new("lake", ProblemKind::Reported, &[mismatch, stop("a"), stop("b")]);

        let problems = explain(&[lake.reports()]);

        assert_eq!(problems.len(), count);
        assert_eq!(problems[0].kind.name(), "target_mismatch");
    }
}

#[test]
fn a_gap_beyond_the_reported_tables_of_a_repair_is_part_of_it() {
    let refill = Diagnostic::degraded("a is incomplete").with_kind(TABLE_INCOMPLETE).with_table("a").with_topic("a");
    let gap = Diagnostic::degraded("b lacks rows").with_kind(DiagnosticKind::INCOMPLETE_FILES).with_topic("b");
    let problems = |gap| explain(&[Connector::new("lake", ProblemKind::Reported, &[refill.clone(), gap]).reports()]);

    let automatic = problems(gap.clone());
    assert_eq!(automatic.len(), 1);
    assert!(automatic[0].traits.is_being_repaired);

    let manual = problems(gap.with_remedy(Remedy::fix("Run", Fix::resync("shop", ResyncTables::One("b".to_owned())))));
    assert_eq!(manual[1].headline.as_deref(), Some("The target of lake may lack rows of the table of topic b."));
}

#[test]
fn a_bucket_that_denies_access_has_one_command_for_a_new_key() {
    let stop = |topic| Diagnostic::degraded("stopped").with_kind(DiagnosticKind::TABLE_STOPPED).with_topic(topic);
    let stops = ["a", "b"].map(|topic| EndpointFault::Denied.mark(stop(topic)));
    let mut sink = at("iceberg:s3://lake/current", Connector::new("current", ProblemKind::Reported, &stops));
    sink.circumstances.sources.push("shop".to_owned());

    assert_eq!(
        commands(&explain(&[sink.reports()])),
        ["levada pipelines edit shop --sink=current --target-password-file FILE"]
    );
}

#[test]
fn a_report_about_several_uncaptured_tables_has_a_headline() {
    let report = Diagnostic::degraded("4 tables have no key").with_kind(DiagnosticKind::TABLE_NOT_CAPTURED);

    let problems = explain(&[Connector::new("shop", ProblemKind::Reported, &[report]).reports()]);

    assert_eq!(problems[0].headline.as_deref(), Some("Changes of some tables are not captured."));
}
