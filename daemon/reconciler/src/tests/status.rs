//! The states of a mirror's tables.

use crate::{CopyFreshness, MirrorFacts, Stage, TableState};
use levada_connector_api::{Diagnostic, DiagnosticKind, TableCondition, TableFault};
use levada_table_sync::Verdict;
use serde_json::json;

#[test]
fn each_table_has_its_own_state() {
    let history = |table: &str, topic: &str, phase: &str| {
        let history = json!({ "levada_topic": format!("m.{topic}"), "mirror": { "phase": phase } });
        (json!({ "levada_table": table }).as_object().cloned().unwrap(), history.as_object().cloned())
    };
    let stop =
        Diagnostic::degraded("a view joins table a").with_kind(DiagnosticKind::TABLE_STOPPED).with_topic("m.a_b");
    let mut facts = MirrorFacts {
        is_running: true,
        offsets: vec![
            history("public.a", "a", "following"),
            history("public.a_b", "a_b", "following"),
            history("public.dropped", "dropped", "gone"),
            history("public.held", "held", "held"),
            history("public.new", "old", "reloading"),
            history("public.old", "old", "vacated"),
        ],
        source_causes: vec![Diagnostic::degraded("unlike table public.new, it is held").with_table("public.held")],
        sink_faults: vec![TableFault::new(TableCondition::Stopped, &stop)],
        sink_causes: vec![stop, Diagnostic::degraded("its maintenance has stopped").with_topic("m.a")],
        lags: [("m.a".to_owned(), 3)].into(),
        ..MirrorFacts::default()
    };
    let states: Vec<_> = facts.tables().into_iter().map(|table| (table.state, table.lag)).collect();
    let expected =
        [TableState::Streaming, TableState::Stopped, TableState::Dropped, TableState::Stopped, TableState::Waiting];
    assert_eq!(states, expected.into_iter().zip([Some(3), None, None, None, None]).collect::<Vec<_>>());
    let (waits_for, cause) = (Some(Stage::Comparison), Some("it was rewritten".to_owned()));
    facts
        .freshness
        .insert("public.a".to_owned(), CopyFreshness { age_ms: 9, waits_for, cause, ..CopyFreshness::default() });
    let overdue = facts.tables().remove(0);
    assert_eq!(
        (overdue.state, overdue.age_ms, overdue.details.last().unwrap().as_str()),
        (TableState::OutOfDate, Some(9), "it was rewritten")
    );
    facts.freshness.clear();
    facts.verdicts.insert("a".to_owned(), Verdict::Different);
    assert_eq!(facts.tables()[0].state, TableState::OutOfDate);
    // A source names only some of many held tables.
    facts.source_causes.clear();
    assert_eq!(facts.tables()[3].state, TableState::Stopped);

    // A sink's health names only some of many stopped tables.
    facts.sink_causes.clear();
    let unlisted = facts.tables().remove(1);
    assert_eq!(unlisted.state, TableState::Stopped);
    assert_eq!(unlisted.details, ["a view joins table a"]);
}
