//! What becomes of the tables whose source tables are gone. They keep their rows, and the task forgets them.
//!
//! A sink that has to erase keeps such a table for the rows that were deleted before, and reports the others.

use crate::{
    assignment::{Assignment, Owned},
    config::Settings,
    kinds::OLD_TABLE_KEPT,
    lane::{Lane, Lanes},
    table::{Maintainer, Services, Writer},
};
use levada_connector_api::Diagnostic;
use std::{collections::BTreeSet, sync::Arc};

/// Whether nothing is left to do for the table of a partition, until the topic gets another record.
pub(crate) fn is_finished(owned: &Owned, settings: &Settings) -> bool {
    let is_committed = owned.announced.gone.is_some_and(|offset| owned.group > Some(offset));
    is_committed && owned.refill.is_none() && owned.next >= owned.replay_end && settings.erasure_limit().is_none()
}

/// Removes the lanes of the finished tables, and of the gone ones whose topics were deleted. Their reports must have
/// reached the worker.
pub(crate) fn release(lanes: &mut Lanes, maintainer: &Maintainer, services: &Services, assignment: &Assignment) {
    let finished = assignment.iter().filter(|(_, owned)| is_finished(owned, &services.settings));
    let finished: BTreeSet<_> = finished.map(|(_, owned)| &owned.partition.topic).collect();

    let is_released = |topic: &Arc<str>, lane: &mut Lane| {
        let is_deleted = || lane.writer.has_gone_source() && assignment.of_topic(Some(topic)).is_empty();
        ((finished.contains(topic) && lane.is_at_rest()) || is_deleted()) && !maintainer.is_running(lane.writer.ident())
    };

    for (_, lane) in lanes.extract_if(.., is_released) {
        let writer = &lane.writer;
        maintainer.forget(&BTreeSet::from([writer.ident().clone()]));
        services.catalog.release_table(writer.ident());
        services.names.lock().retain(|_, name| name != writer.home());
    }
}

/// The report on a table that keeps the rows of a gone one, although they have to be erased.
pub(crate) fn report(topic: &str, table: &Writer, assignment: &Assignment) -> Option<Diagnostic> {
    let offset = assignment.gone(topic).filter(|_| table.exists())?;

    let name = table.ident();
    let text = format!(
        "table {name} keeps its rows despite iceberg.maintenance.erase-within-ms, because the source table of topic \
         {topic} was dropped, excluded or moved to another topic, and no delete reaches it. Drop it with its files, and \
         dismiss this report"
    );
    let report = Diagnostic::degraded(text).with_kind(OLD_TABLE_KEPT).with_table(name.to_string());
    Some(report.with_series(table.home().to_string()).with_occurrence(offset.to_string()))
}

/// Ends the reports on the tables whose topics have a source table again. The task must no longer list them.
pub(crate) fn withdraw_reports(lanes: &Lanes, services: &Services, assignment: &mut Assignment) {
    for owned in assignment.values_mut() {
        if std::mem::take(&mut owned.announced.has_returned)
            && services.settings.erasure_limit().is_some()
            && let Some(lane) = lanes.get(&owned.partition.topic)
        {
            services.context.withdraw_diagnostic(&OLD_TABLE_KEPT, &lane.writer.home().to_string());
        }
    }
}
