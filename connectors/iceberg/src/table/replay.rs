//! Reads records again that the consumer group has passed.
//!
//! A history that was deleted gets the changes that its topic still has. This waits for the table's next record. A history
//! whose source table is gone gets none, and so stays deleted.

use super::{Services, sink::TableSink, target::Link};
use crate::{
    assignment::{Assignment, Owned, Slot},
    kinds::HISTORY_FILES_LOST,
};
use levada_connector_api::{Diagnostic, Result, extension::Extension};
use levada_table_format::calls::FindReplayStart;

/// What a history gets back.
pub(super) struct Replay {
    /// The offset from which its topic is read again.
    pub start_offset: i64,
    /// Set if it had earlier changes.
    pub loss: Option<Diagnostic>,
}

/// `None` unless the sink has written the partition before, and the loaded table has nothing of it. `offset` is that of
/// the table's next record.
pub(super) fn find(
    table: &TableSink<impl Link>,
    (slot, owned): (Slot, &Owned),
    offset: i64,
    services: &Services,
) -> Result<Option<Replay>> {
    // A user's change of the offsets removes those of the tables, and so chooses where the history begins.
    if owned.table_offsets.is_empty() || table.committed_offset(slot).is_some() {
        return Ok(None);
    }

    let request = FindReplayStart { partition: owned.partition.clone() };
    let start = request.call(|name, request| services.context.extension(name, request))?;
    let start_offset = start.unwrap_or(0).min(offset);

    // After a recovery, a new topic begins at the offset that its id states.
    let id = owned.topic_id.as_ref().and_then(|id| id.parse().ok());
    let is_partial = start_offset > id.map_or(0, levada_topic_id::first_offset);

    let topic = &*owned.partition.topic;
    let text = format!(
        "table {} was created again, and lacks the changes before offset {start_offset} of topic {topic}, which have \
         expired or precede a mask or an exclusion",
        table.ident
    );
    let loss = Diagnostic::note(text).with_kind(HISTORY_FILES_LOST).with_topic(topic);
    let loss = is_partial.then(|| loss.with_occurrence(format!("before {start_offset}")));
    Ok(Some(Replay { start_offset, loss }))
}

/// Seeks to the announcements that an earlier task could not apply, unless they have expired. No change follows them.
pub(crate) fn seek_unapplied(slots: &[Slot], services: &Services, assignment: &mut Assignment) -> Result<()> {
    for slot in slots {
        let Some(owned) = assignment.get_mut(*slot) else { continue };
        let Some(offset) = owned.announced.unapplied_offset else { continue };

        let request = FindReplayStart { partition: owned.partition.clone() };
        let start = request.call(|name, request| services.context.extension(name, request));
        if start.is_ok_and(|start| start.unwrap_or(0) <= offset) {
            services.context.seek(&owned.partition, offset)?;
            owned.start = Some(offset);
        }
    }
    Ok(())
}
