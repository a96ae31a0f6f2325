//! A pipeline's tables with the most urgent first, their totals, and the selection from them. Pure.

use crate::v1::{Pipeline, TableSelection, TableTotals};
use levada_reconciler::TableStatus;
use levada_status::{
    reports::{Report, Subject},
    standing::{Flow, Reason, TableStanding},
};
use levada_verify::Verdict;
use std::collections::{BTreeMap, BTreeSet};

/// The topics that an overview names.
const NAMED_TOPICS: usize = 3;
/// The state of a table that the source does not capture.
const NOT_CAPTURED: &str = "not_captured";

/// One full status of a pipeline.
pub(crate) struct FullStatus {
    /// The status without its tables, and with only its first topics.
    head: Pipeline,
    rows: Vec<Row>,
    totals: TableTotals,
}

struct Row {
    table: TableStatus,
    state: String,
    /// See [`searched`].
    lowercase_name: String,
}

/// The text in which a search finds a table: its name, and the topic that it has kept after a rename.
fn searched(table: &TableStatus) -> String {
    match (&table.topic, &table.named_topic) {
        (Some(topic), Some(_)) => format!("{}\n{topic}", table.table).to_lowercase(),
        _ => table.table.to_lowercase(),
    }
}

impl FullStatus {
    /// `failing_views` has the reason for each table whose view fails.
    pub(crate) fn new(mut head: Pipeline, source_reports: &[Report], failing_views: &BTreeMap<String, String>) -> Self {
        let mut tables = std::mem::take(&mut head.tables);
        tables.extend(unlisted_tables(&tables, source_reports));

        for table in &mut tables {
            table
                .details
                .extend(failing_views.get(&table.table).map(|reason| format!("its view fails, because {reason}")));
        }
        tables.sort_by_cached_key(|table| rank(table, failing_views.contains_key(&table.table)));

        let totals = TableTotals {
            failing_views: failing_views.len(),
            topics: head.topics.len(),
            topic_prefix: common_prefix(&head.topics).to_owned(),
            ..totals(&tables)
        };
        head.topics.truncate(NAMED_TOPICS);
        for sink in &mut head.sinks {
            sink.unread_topics.clear();
        }

        let row = |table: TableStatus| Row { state: state(&table), lowercase_name: searched(&table), table };
        Self { head, rows: tables.into_iter().map(row).collect(), totals }
    }

    pub(crate) fn size(&self) -> usize {
        self.rows.len()
    }

    /// The status with the selected tables, and with the totals of a survey that is this old.
    pub(crate) fn overview(&self, selection: &TableSelection, surveyed_ms_ago: u64) -> Pipeline {
        let find = selection.find.as_deref().unwrap_or_default().to_lowercase();
        let is_selected = |row: &&Row| {
            selection.state.as_ref().is_none_or(|state| *state == row.state) && row.lowercase_name.contains(&find)
        };

        let selected = match &selection.state {
            _ if !find.is_empty() => self.rows.iter().filter(is_selected).count(),
            Some(state) => self.totals.states.get(state).copied().unwrap_or(0),
            None => self.rows.len(),
        };
        let rows = self.rows.iter().filter(is_selected).take(selection.limit.min(selected));

        Pipeline {
            tables: rows.map(|row| row.table.clone()).collect(),
            totals: Some(TableTotals { surveyed_ms_ago, selected, ..self.totals.clone() }),
            ..self.head.clone()
        }
    }
}

/// The selected tables that the source has never captured. It stores nothing about them, so only its reports name them.
fn unlisted_tables(listed: &[TableStatus], source_reports: &[Report]) -> Vec<TableStatus> {
    let listed: BTreeSet<_> = listed.iter().map(|table| &table.table).collect();
    let reports = source_reports.iter().filter(|report| Reason::of_report(report) == Some(Reason::NotCaptured));

    let mut details = BTreeMap::<_, Vec<_>>::new();
    for report in reports {
        for subject in &report.subjects {
            match subject {
                Subject::Table { name, .. } if !listed.contains(name) => {
                    details.entry(name.clone()).or_default().push(report.diagnostic.to_string());
                }
                _ => {}
            }
        }
    }

    let standing = TableStanding::of([Reason::NotCaptured, Reason::Stopped], None);
    let status =
        |(table, details)| TableStatus { table, details, standing: standing.clone(), ..TableStatus::default() };
    details.into_iter().map(status).collect()
}

fn is_active(table: &TableStatus) -> bool {
    table.standing.flow != Flow::Ended
}

fn state(table: &TableStatus) -> String {
    if is_active(table) && table.standing.reasons.contains(&Reason::NotCaptured) {
        return NOT_CAPTURED.to_owned();
    }
    table.standing.state_name().replace(' ', "_")
}

/// Tables with a fault of their own come first, also while a pause gives all of them one state.
fn rank(table: &TableStatus, has_failing_view: bool) -> (bool, u8, bool) {
    let standing = &table.standing;
    let has_fault = has_failing_view
        || table.verdict == Some(Verdict::Different)
        || standing.is_out_of_date()
        || standing.reasons.iter().any(|reason| reason.stops_table());

    (!(has_fault && is_active(table)), standing.urgency(), standing.complete_until_ms.is_some())
}

fn totals(tables: &[TableStatus]) -> TableTotals {
    let mut states = BTreeMap::new();
    for table in tables {
        *states.entry(state(table)).or_default() += 1;
    }

    let active = || tables.iter().filter(|table| is_active(table));
    let times = || active().filter_map(|table| table.standing.complete_until_ms);

    TableTotals {
        tables: tables.len(),
        states,
        active: active().count(),
        complete: times().count(),
        current_as_of_ms: times().min(),
        age_ms: active().filter_map(|table| table.age_ms).max(),
        ..TableTotals::default()
    }
}

fn common_prefix(topics: &[String]) -> &str {
    let mut own = topics.iter().filter(|topic| !topic.starts_with("__"));
    let first = own.next().map_or("", String::as_str);

    own.fold(first, |prefix, topic| {
        let length = prefix.bytes().zip(topic.bytes()).take_while(|(one, other)| one == other).count();
        prefix.get(..length).unwrap_or_default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Diagnostic, TableCondition};
    use levada_monitor::health::ProblemKind;

    /// 100 complete tables, of which `t70` is stopped and `t80` has lost a file, and the table `Keyless`.
    fn survey() -> FullStatus {
        let table = |number: i64| TableStatus {
            table: format!("t{number:02}"),
            standing: TableStanding::of((number == 70).then_some(Reason::Stopped), Some(1000 + number)),
            ..TableStatus::default()
        };
        let pipeline = Pipeline {
            tables: (0..100).map(table).collect(),
            topics: ["__heartbeat.shop", "shop.a.x", "shop.a.y", "shop.b.z"].map(str::to_owned).into(),
            ..Pipeline::default()
        };
        let uncaptured = Report {
            subjects: vec![Subject::Table { source: "shop".to_owned(), name: "Keyless".to_owned() }],
            condition: Some(TableCondition::NotCaptured),
            ..Report::of_connector(ProblemKind::Reported.of(Diagnostic::degraded("it has no key")))
        };
        FullStatus::new(pipeline, &[uncaptured], &BTreeMap::from([("t80".to_owned(), "a file is gone".to_owned())]))
    }

    fn select(limit: usize, state: Option<&str>, find: Option<&str>) -> (Vec<String>, TableTotals) {
        let selection = TableSelection { limit, state: state.map(str::to_owned), find: find.map(str::to_owned) };
        let overview = survey().overview(&selection, 0);
        (overview.tables.into_iter().map(|table| table.table).collect(), overview.totals.unwrap())
    }

    #[test]
    fn faulty_and_uncaptured_tables_come_first_and_all_are_counted() {
        let (names, totals) = select(4, None, None);

        assert_eq!(names, ["Keyless", "t70", "t80", "t00"]);
        assert_eq!((totals.tables, totals.selected, totals.complete, totals.failing_views), (101, 101, 100, 1));
        assert_eq!(totals.current_as_of_ms, Some(1000));
        assert_eq!((totals.topics, totals.topic_prefix.as_str()), (4, "shop."));
    }

    #[test]
    fn a_selection_is_counted_before_its_limit() {
        for (state, find, first, selected) in [
            (Some(NOT_CAPTURED), None, "Keyless", 1),
            (None, Some("keyL"), "Keyless", 1),
            (Some("streaming"), Some("t7"), "t71", 9),
        ] {
            let (names, totals) = select(1, state, find);
            assert_eq!(names, [first]);
            assert_eq!(totals.selected, selected);
        }
    }
}
