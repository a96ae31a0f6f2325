//! Finds the consumer groups that wait in a topic for a table which writes another one. Pure.
//!
//! | The table | The topic in which a group may wait |
//! |---|---|
//! | was renamed, and has the topic of its new name | The topic of its former name, which has ended |
//! | has another topic than its name would give it | The topic of its name |

use super::consumers::Readers;
use crate::pipeline::Pipeline;
use levada_connector_api::{Diagnostic, Remedy};
use levada_table_sync::{TableRecord, kinds::STARVED_CONSUMER};
use std::collections::{BTreeMap, BTreeSet};

/// The reports of one source, which share a status record (invariant 9).
const MAX_REPORTS: usize = 20;

/// A topic that gets no rows of a table, although a consumer may expect them there. Both topics are after the source's transforms.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WrongTopic {
    /// Whether another table writes it, which its consumers may mean.
    has_other_table: bool,
    topic: String,
    table: String,
    right_topic: String,
}

/// The wrong topics of a source's tables, those without any rows first.
pub(crate) fn wrong_topics(pipeline: &Pipeline) -> BTreeSet<WrongTopic> {
    let named = pipeline.captured().filter_map(|record| Some((record.named_topic.as_ref()?, record)));
    let mut moved: Vec<(&String, &TableRecord)> = named.collect();

    let gone: Vec<_> = pipeline.current().filter(|record| record.is_gone && record.id.is_some()).collect();
    if moved.is_empty() && gone.is_empty() {
        return BTreeSet::new();
    }

    let own_topics: BTreeSet<_> = pipeline.captured().map(|record| &record.topic).collect();
    let by_id: BTreeMap<_, _> = pipeline.captured().map(|record| (record.id, record)).collect();
    let ended = gone.into_iter().filter(|record| !own_topics.contains(&record.topic));
    moved.extend(ended.filter_map(|record| Some((&record.topic, *by_id.get(&record.id)?))));

    let source = &pipeline.source;
    let describe = |(wrong, record): (&String, &TableRecord)| {
        let topic = source.router.route(wrong)?;
        let right_topic = source.router.route(&record.topic)?;

        // A group that subscribes to a pattern has no offset in a topic without records, and has missed nothing.
        if topic == right_topic || !source.connector.topics.contains(&right_topic) {
            return None;
        }
        Some(WrongTopic {
            has_other_table: own_topics.contains(wrong),
            topic,
            table: record.table.clone(),
            right_topic,
        })
    };
    moved.into_iter().filter_map(describe).collect()
}

/// The report on each group that has an offset in a wrong topic, and none in the right one.
pub(crate) fn starved_consumers(
    pipeline: &Pipeline,
    topics: &BTreeSet<WrongTopic>,
    readers: &Readers,
) -> Vec<Diagnostic> {
    let mut reported = BTreeSet::new();
    let mut reports = Vec::new();

    for wrong in topics {
        for group in readers.get(&wrong.topic).into_iter().flatten() {
            let reads_table = readers.get(&wrong.right_topic).is_some_and(|groups| groups.contains(group));
            let is_left_over = pipeline.source.former_groups.contains(group);

            // The subscription of a sink is known before it has committed anything.
            let sink = pipeline.sinks.iter().find(|sink| sink.group == *group);
            let waits = sink.map_or(!reads_table && !is_left_over, |sink| {
                sink.subscription.contains(&wrong.topic) && !sink.subscription.contains(&wrong.right_topic)
            });

            if waits && reported.insert((group, &wrong.right_topic)) {
                reports.push(report(wrong, group, sink.map(|sink| sink.name())));
            }
        }
    }

    reports.truncate(MAX_REPORTS);
    reports
}

/// It names no table or topic as its subject, because it says nothing about that table's copies.
fn report(wrong: &WrongTopic, group: &str, sink: Option<&str>) -> Diagnostic {
    let WrongTopic { has_other_table, topic, table, right_topic } = wrong;
    let owner = sink.map(|sink| format!(" of sink {sink}")).unwrap_or_default();
    let text = format!("consumer group {group}{owner} reads topic {topic}");

    let report = if *has_other_table {
        Diagnostic::note(format!(
            "{text}, which has the rows of another table; table {table} writes topic {right_topic}"
        ))
    } else {
        Diagnostic::degraded(format!("{text}, which gets no rows; table {table} writes topic {right_topic}"))
    };
    let report = report.with_kind(STARVED_CONSUMER).with_occurrence(format!("{group} {right_topic}"));

    if let Some(sink) = sink {
        let instruction = format!("Add {right_topic} to the sink's topics. To see its keys, run");
        return report.with_remedy(Remedy::levada(instruction, "connectors config", &[sink], &[]));
    }

    let instruction = format!("Subscribe the group to {right_topic}, from its start. To see its members, run");
    report.with_remedy(Remedy::levada(instruction, "groups show", &[group], &[])).with_remedy(Remedy::levada(
        "If the group is no longer used, run",
        "groups delete",
        &[group],
        &[],
    ))
}
