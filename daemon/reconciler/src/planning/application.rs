//! The part of stream applications in repairs (ADR 34).
//!
//! An application's table cannot be compared. But it has the same events as the topic's sinks, so their repair corrects
//! it too. It counts as a change log only without such a sink, for a gap of its own, or for a rename that all sinks follow.

use super::{facts::CopyFacts, needs_user::NeedsUser};
use crate::pipeline::{Application, Pipeline};
use levada_status::repairs::{LogRepairs, Refill};
use levada_table_sync::{Review, TableRecord};

/// Stands for the sink in the application's refills.
pub(crate) fn refill_name(application: &Application) -> String {
    format!("application {}", application.name)
}

/// The reason of an application that reads a table, and does not allow its repair.
pub(crate) fn objection(pipeline: &Pipeline, record: &TableRecord) -> Option<NeedsUser> {
    pipeline.applications.iter().find_map(|application| {
        let reason = pipeline.topics(record).iter().find_map(|topic| application.objections.get(topic))?;
        Some(NeedsUser::Application { name: application.name.clone(), reason: reason.clone() })
    })
}

/// Whether the repairs of a table's `sinks` send all rows that an application needs. `own` is the source's review.
pub(super) fn is_repaired_with(sinks: &[CopyFacts], record: &TableRecord, own: &Review) -> bool {
    let mut unsent = record.changes.iter().filter(|change| change.revision > own.sent.max(own.dismissed));

    !sinks.is_empty() && unsent.all(|change| sinks.iter().any(|sink| sink.is_affected_by(change)))
}

/// The applications that need repairs of their own. `has_sink` is the result of [`is_repaired_with`].
pub(crate) fn logs(pipeline: &Pipeline, repairs: &LogRepairs, record: &TableRecord, has_sink: bool) -> Vec<CopyFacts> {
    let mut logs = Vec::new();
    for application in pipeline.applications.iter().filter(|one| one.tables.contains(&record.topic)) {
        let gaps = application.gaps.iter().filter(|(_, topic)| **topic == record.topic).map(|(id, _)| id);
        let (refilled, open): (Vec<&String>, Vec<_>) =
            gaps.partition(|id| repairs.refills.iter().any(|refill| refill.gaps.contains_key(*id)));
        if has_sink && refilled.is_empty() && open.is_empty() {
            continue;
        }

        logs.push(CopyFacts {
            name: pipeline.name().to_owned(),
            application: Some(application.name.clone()),
            keeps_history: true,
            is_direct: true,
            // If the rows expire while it is stopped, it reports a gap.
            is_writing: true,
            has_gap: !open.is_empty(),
            is_refilling: !refilled.is_empty(),
            ..CopyFacts::default()
        });
    }
    logs
}

/// Whether an application still waits for a refill. It withdraws its gap when it reaches the truncation.
pub(crate) fn awaits(pipeline: &Pipeline, refill: &Refill) -> bool {
    let application = pipeline.applications.iter().find(|one| refill_name(one) == refill.sink);
    application.is_some_and(|one| refill.is_reading() || refill.gaps.keys().any(|id| one.gaps.contains_key(id)))
}
