//! Follows a target that was empty when its sink began in the middle of a topic. It has no row that its table has lost,
//! so the rows alone complete it, and the topic's other consumers need no truncation.

use crate::{
    execution::command::{Command, FirstRows},
    pipeline::Sink,
};
use levada_connector_api::{Diagnostic, DiagnosticKind};
use levada_status::repairs::{Positions, Refill};
use std::collections::BTreeMap;

/// For each topic, the offset at which the sink was known to begin when the refill's rows were requested.
pub(crate) fn starts(refill: &Refill, sink: &Sink) -> BTreeMap<String, i64> {
    let start = |(id, topic): (&String, &String)| Some((topic.clone(), *sink.gaps.empty_starts.get(id)?));
    refill.gaps.iter().filter_map(start).collect()
}

/// Adds the gaps that repeat one of the refill's. In an empty topic, a task notices its late start only with these rows,
/// which follow their announcement. `first_rows` are those since the [`starts`].
pub(crate) fn adopt_gaps(refill: &mut Refill, sink: &Sink, first_rows: &FirstRows) {
    let starts = starts(refill, sink);

    let mut repeated = Vec::new();
    for (id, offset) in &sink.gaps.empty_starts {
        let Some(topic) = sink.gaps.refillable.get(id) else { continue };
        let Some(start) = starts.get(topic) else { continue };

        let first_row = first_rows.get(topic).copied().flatten();
        if offset <= start || first_row.is_some_and(|first_row| *offset <= first_row) {
            repeated.push((id.clone(), topic.clone()));
        }
    }
    refill.gaps.extend(repeated);
}

/// Requests a truncation of the tables of which the sink has got no row, although the refill is sent. These are
/// empty, and a task checks its target only for a row.
pub(crate) fn truncate_empty_tables(
    refill: &Refill,
    sink: &Sink,
    positions: &Positions,
    first_rows: &FirstRows,
) -> Vec<Command> {
    let starts = starts(refill, sink);

    let mut commands = Vec::new();
    for position in &positions.partitions {
        let topic = &*position.partition.topic;
        let Some(start) = starts.get(topic) else { continue };

        if position.end_offset <= *start || first_rows.get(topic) == Some(&None) {
            let gap = Diagnostic::degraded(format!("its target does not show yet that the table of {topic} is empty"))
                .with_kind(DiagnosticKind::INCOMPLETE_FILES)
                .with_topic(topic)
                .observed(position.end_offset.to_string());
            commands.push(Command::AddGap { sink: refill.sink.clone(), gap: Box::new(gap) });
        }
    }
    commands
}
