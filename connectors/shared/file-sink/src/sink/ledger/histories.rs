//! Reads and writes a table's [`History`] on a writer thread, and repeats its descriptions to the worker.

use super::{
    admission::{Admission, permitted},
    bucket_watch,
    folders::Folders,
    reports,
    sink::Sink,
};
use crate::sink::{
    Catalog, RetryPolicy, StoredRecord,
    descriptions::{History, MAX_HISTORY_BYTES},
    stamp::TargetRecord,
};
use levada_connector_api::{Diagnostic, ErrorKind, Result, SinkTaskContext, TopicPartition, extension::Extension};
use levada_table_format::records::ReportDescriptions;

/// The history with which an admitted partition continues in the folder with this `record`.
pub(super) fn load(
    admission: &Admission,
    folders: &Folders,
    record: &TargetRecord,
    catalog: &dyn Catalog,
    context: &dyn SinkTaskContext,
    found: &mut Vec<Diagnostic>,
) -> Result<History> {
    let Admission { place, stamp, topic_id, .. } = admission;
    let stored = match permitted(catalog.read_record(&folders.history_name(place), MAX_HISTORY_BYTES), found)? {
        Some(StoredRecord::Found(bytes)) => History::decode(&bytes),
        Some(StoredRecord::Removed | StoredRecord::Absent) | None => None,
    };

    // A folder that has got another id needs all rows anyway.
    let committed = stamp.as_ref().filter(|stamp| stamp.record.as_ref().is_some_and(|known| known.id == record.id));
    let summary = committed.and_then(|stamp| stamp.history);
    let history = History::continued(stored, summary, topic_id.clone(), record.base);

    report(context, place, &history)?;
    found.extend(reports::unfollowed_column(&place.topic, &history));
    Ok(history)
}

/// Stores an `encoded` history, and replaces the partition's report of its gap.
pub(super) fn store(
    sink: &Sink,
    place: &TopicPartition,
    encoded: &[u8],
    catalog: &dyn Catalog,
    retry_policy: &RetryPolicy<'_>,
) -> Result<()> {
    let Some((folders, history)) = sink.folders.as_ref().zip(History::decode(encoded)) else { return Ok(()) };
    let shared = retry_policy.shared;

    let mut found = Vec::new();
    retry_policy.persist(|| {
        bucket_watch::check(sink, catalog, shared)?;
        permitted(catalog.write_record(&folders.history_name(place), encoded), &mut found)
    })?;
    retry_policy.persist(|| report(&*shared.context, place, &history))?;

    // The worker keeps a gap that it has seen until the resynchronization has ended.
    found.extend(reports::unfollowed_column(&place.topic, &history));
    shared.report(place, |known| {
        known.retain(|report| !reports::is_unfollowed_column(report) && !found.contains(report));
        known.append(&mut found);
    });
    Ok(())
}

/// Only views need the worker's copy, so no permanent error stops the table.
fn report(context: &dyn SinkTaskContext, place: &TopicPartition, history: &History) -> Result<()> {
    // If the target has lost its history, the worker's copy still describes the files.
    if history.descriptions.list.is_empty() && history.descriptions.is_trimmed {
        return Ok(());
    }

    let call = ReportDescriptions { topic: place.topic.to_string(), descriptions: history.descriptions.clone() };
    match call.call(|name, request| context.extension(name, request)) {
        Err(error) if error.kind == ErrorKind::Retriable => return Err(error),
        Err(error) => tracing::warn!(%error, topic = &*place.topic, "the views of a table may lack its last change"),
        Ok(_) => {}
    }
    Ok(())
}
