//! The table of a lane, in the type of its mode.

use super::{
    Maintainer, Services,
    change_log::{self, LogWriter},
    current::CurrentWriter,
    history::HistoryWriter,
    mirror::MirrorWriter,
    now_ms,
    plain::PlainWriter,
};
use crate::{
    announced::Announced,
    assignment::{Assignment, Owned, Slot},
    config::Mode,
    error::{Failure, Rejection},
    event::Event,
};
use levada_connector_api::Diagnostic;
use levada_iceberg::{Table, catalog::TableIdent};
use levada_table_format::records::OpenRefill;
use std::{
    borrow::Cow,
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// Takes the records of one table, and commits them. Each variant owns the state of its mode.
pub(crate) enum Writer {
    Plain(PlainWriter),
    History(HistoryWriter),
    Current(CurrentWriter),
    Mirror(MirrorWriter),
}

/// Evaluates `$body` with the `TableSink` of any mode.
macro_rules! with_table {
    ($writer:expr, |$table:ident| $body:expr) => {
        match $writer {
            Writer::Plain(PlainWriter { table: $table, .. }) => $body,
            Writer::History(HistoryWriter { log: LogWriter { table: $table, .. }, .. }) => $body,
            Writer::Current(CurrentWriter { log: LogWriter { table: $table, .. }, .. }) => $body,
            Writer::Mirror(MirrorWriter { table: $table, .. }) => $body,
        }
    };
}

/// Evaluates `$body` with the [`LogWriter`] of a history or a current table, and `$other` in any other mode.
macro_rules! with_log {
    ($writer:expr, |$log:ident| $body:expr, $other:expr) => {
        match $writer {
            Writer::History(HistoryWriter { log: $log, .. }) => $body,
            Writer::Current(CurrentWriter { log: $log, .. }) => $body,
            Writer::Plain(_) | Writer::Mirror(_) => $other,
        }
    };
}

impl Writer {
    /// A table without a preset.
    pub(crate) fn plain(name: &str, services: &Services) -> Result<Self, Rejection> {
        Ok(Self::Plain(PlainWriter::new(TableIdent::parse(name).map_err(Rejection::new)?, services)))
    }

    /// The mirror of a partition's topic.
    pub(crate) fn mirroring(owned: &Owned, services: &Services) -> Self {
        Self::Mirror(MirrorWriter::new(owned, services))
    }

    /// The table for the changes in `topic`, whose name after the transforms is `routed`.
    pub(crate) fn of_changes(topic: &Arc<str>, routed: &str, services: &Services) -> Result<Self, Rejection> {
        Ok(Self::of_topic(topic, change_log::table_name(routed, services)?, services))
    }

    /// Like [`Self::of_changes`], for a table whose name is known.
    pub(crate) fn of_topic(topic: &Arc<str>, ident: TableIdent, services: &Services) -> Self {
        if services.settings.keys.mode() == Mode::Current {
            Self::Current(CurrentWriter { log: LogWriter::new(topic, ident, services), cut_offset: None })
        } else {
            Self::History(HistoryWriter::new(LogWriter::new(topic, ident, services)))
        }
    }

    /// Lets the first change of a change log's topic name another table.
    pub(crate) fn with_guessed_name(mut self) -> Self {
        with_log!(&mut self, |log| log.is_name_guessed = true, ());
        self
    }

    pub(crate) fn current(&self) -> Option<&CurrentWriter> {
        if let Self::Current(current) = self { Some(current) } else { None }
    }

    pub(crate) fn current_mut(&mut self) -> Option<&mut CurrentWriter> {
        if let Self::Current(current) = self { Some(current) } else { None }
    }

    pub(crate) fn mirror(&self) -> Option<&MirrorWriter> {
        if let Self::Mirror(mirror) = self { Some(mirror) } else { None }
    }

    pub(crate) fn mirror_mut(&mut self) -> Option<&mut MirrorWriter> {
        if let Self::Mirror(mirror) = self { Some(mirror) } else { None }
    }

    pub(crate) fn ident(&self) -> &TableIdent {
        with_table!(self, |table| &table.ident)
    }

    /// See [`crate::home`].
    pub(crate) fn home(&self) -> &TableIdent {
        with_table!(self, |table| &table.home)
    }

    /// What follows the word "table" in messages. `key` is the lane's key in the task.
    pub(crate) fn name<'a>(&self, key: &'a str) -> Cow<'a, str> {
        match self {
            Self::Plain(_) => Cow::Borrowed(key),
            Self::History(_) | Self::Current(_) => Cow::Owned(self.ident().to_string()),
            Self::Mirror(mirror) => Cow::Owned(mirror.name()),
        }
    }

    /// Takes an event, unless the table has that record already. If it needs earlier records first, it returns their
    /// offset instead.
    pub(crate) fn accept(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<Option<i64>, Failure> {
        match self {
            Self::Plain(plain) => plain.accept(event, slot, services, assignment)?,
            Self::History(history) => return history.accept(event, slot, services, assignment),
            Self::Current(CurrentWriter { log, .. }) => {
                log.confirm_name(event, services)?;
                log.accept(event, slot, services, assignment)?;
            }
            Self::Mirror(mirror) => mirror.accept(event, slot, services, assignment)?,
        }
        Ok(None)
    }

    /// Commits the buffer, and does what is due without a record. Returns whether the rows have got a snapshot.
    pub(crate) fn commit(&mut self, services: &Services, assignment: &Assignment) -> Result<bool, Failure> {
        match self {
            Self::Plain(plain) => plain.table.commit(services, assignment),
            Self::History(history) => history.log.commit(None, services, assignment),
            Self::Current(current) => current.log.commit(current.cut_offset, services, assignment),
            Self::Mirror(mirror) => {
                let has_committed = mirror.table.commit(services, assignment)?;
                mirror.resume(services, assignment).map(|()| has_committed)
            }
        }
    }

    /// When [`Self::commit`] has work even without a record.
    pub(crate) fn due_at(&self) -> Option<Instant> {
        with_log!(self, |log| log.due_at(), self.mirror()?.due_at)
    }

    /// Loads the table if it exists and is not up to date. Only a record or [`Self::commit`] finds that of a mirror.
    pub(crate) fn load(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        match self {
            Self::Plain(plain) => plain.load(services, assignment),
            Self::History(history) => history.log.load(services, assignment),
            Self::Current(current) => current.log.load(services, assignment),
            Self::Mirror(mirror) => mirror.table.refresh(services, assignment),
        }
    }

    /// Finds out without a record whether the table is still as the sink has left it. The lane `is_skipping` records.
    pub(crate) fn check(
        &mut self,
        is_skipping: bool,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let is_idle = !is_skipping && self.buffered_bytes() == 0;
        match self {
            Self::Plain(plain) => plain.table.refresh(services, assignment),
            Self::History(history) => history.check(is_idle, services, assignment),
            Self::Current(CurrentWriter { log, .. }) => {
                log.forget_if_dropped(is_idle, services, assignment)?;
                log.check(services, assignment)
            }
            Self::Mirror(mirror) => mirror.table.refresh(services, assignment),
        }
    }

    /// Forgets a partition, with its buffered records.
    pub(crate) fn forget(&mut self, slot: Slot) {
        match self {
            Self::Plain(plain) => plain.table.forget(slot),
            Self::History(history) => history.forget(slot),
            Self::Current(current) => current.log.forget(slot),
            Self::Mirror(mirror) => mirror.table.forget(slot),
        }
    }

    /// Drops most buffered records, and returns the first dropped offset of each partition.
    pub(crate) fn shed(&mut self) -> BTreeMap<Slot, i64> {
        match self {
            Self::Plain(plain) => plain.table.shed(),
            Self::History(history) => history.log.shed(),
            Self::Current(current) => current.log.shed(),
            Self::Mirror(mirror) => mirror.table.shed(),
        }
    }

    pub(crate) fn notes(&self) -> Vec<Diagnostic> {
        match self {
            Self::Plain(plain) => plain.table.notes(None),
            Self::History(history) => history.notes(),
            Self::Current(CurrentWriter { log, .. }) => log.table.notes(log.announcements.report()),
            Self::Mirror(mirror) => mirror.table.notes(None),
        }
    }

    pub(crate) fn exists(&self) -> bool {
        with_table!(self, |table| table.exists())
    }

    /// The table as it was last loaded, unless its metadata has been released.
    pub(crate) fn loaded(&self) -> Option<&Table> {
        with_table!(self, |table| table.loaded())
    }

    /// Whether the table's new rows are out of its readers' sight.
    pub(crate) fn is_staging(&self) -> bool {
        with_table!(self, |table| table.is_staging())
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        with_table!(self, |table| table.buffered_bytes())
    }

    /// An announcement that waits for the next commit counts too.
    pub(crate) fn buffered_records(&self) -> usize {
        with_table!(self, |table| table.buffered_records())
            + with_log!(self, |log| log.announcements.count_below(None), 0)
    }

    /// The number of buffered records that a commit may include.
    pub(crate) fn eligible_records(&self) -> usize {
        let cut_offset = self.current().and_then(|current| current.cut_offset);
        let announcements = with_log!(self, |log| log.announcements.count_below(cut_offset), 0);

        with_table!(self, |table| table.eligible_records()) + announcements
    }

    /// The partition and offset of each buffered record.
    pub(crate) fn buffered_offsets(&self) -> impl Iterator<Item = (Slot, i64)> {
        let operations = with_table!(self, |table| table.operations());
        let announcement = with_log!(self, |log| log.announcements.waiting(), None);

        operations.iter().map(|operation| (operation.slot, operation.offset)).chain(announcement)
    }

    /// The records that this task has committed, or found committed by another.
    pub(crate) fn committed_records(&self) -> u64 {
        with_table!(self, |table| table.committed_records)
    }

    /// The table's next offset in an owned partition, as of the last load.
    pub(crate) fn committed_offset(&self, slot: Slot) -> Option<i64> {
        with_table!(self, |table| table.committed_offset(slot))
    }

    /// Like [`Self::committed_offset`], with the table's fingerprint.
    pub(crate) fn table_offset(&self, slot: Slot) -> Option<(u32, i64)> {
        with_table!(self, |table| table.table_offset(slot))
    }

    /// Has the table loaded again before its next record.
    pub(crate) fn mark_stale(&mut self) {
        with_table!(self, |table| table.mark_stale());
    }

    /// Frees the metadata and cached manifests. The key index stays.
    pub(crate) fn release_metadata(&mut self) {
        with_table!(self, |table| table.release_metadata());
    }

    /// Queues a step of maintenance if one is due.
    pub(crate) fn maintain(&mut self, maintainer: &mut Maintainer, assignment: &Assignment) {
        with_table!(self, |table| table.maintain(maintainer, assignment));
    }

    /// Queues an erasure of the deleted rows, if one is due.
    pub(crate) fn erase_within(&self, limit: Duration, maintainer: &mut Maintainer) {
        with_table!(self, |table| table.erase_within(limit, maintainer));
    }

    /// Whether the next change of a change log has to wait for the catalog.
    pub(crate) fn is_closed(&self) -> bool {
        with_log!(self, |log| log.is_closed(), false)
    }

    /// See [`LogWriter::open_ahead`].
    pub(crate) fn open_ahead(
        &mut self,
        events: (&Event<'_>, Option<&Event<'_>>),
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        with_log!(self, |log| log.open_ahead(events, services, assignment), Ok(()))
    }

    /// See [`LogWriter::report_descriptions`].
    pub(crate) fn report_descriptions(&mut self, services: &Services) {
        with_log!(self, |log| log.report_descriptions(services), ());
    }

    /// Whether the task would lose something with this writer, although it has no buffered record.
    pub(crate) fn has_open_work(&self) -> bool {
        let has_unreported = with_log!(self, |log| log.has_unreported_descriptions(), false);
        has_unreported || self.due_at().is_some() || self.open_refill().is_some()
    }

    /// See [`LogWriter::has_gone_source`].
    pub(crate) fn has_gone_source(&self) -> bool {
        with_log!(self, |log| log.has_gone_source(), false)
    }

    /// Where a new sink continues the loaded table of a change log.
    pub(crate) fn log_end_offset(&self, owned: &Owned) -> Option<i64> {
        with_log!(self, |log| log.end_offset(owned), None)
    }

    /// Adds what the table knows to the facts that the group's offset stores.
    pub(crate) fn note_announced(&self, announced: &mut Announced) {
        with_log!(self, |log| log.announcements.note(&log.table, announced), ());
    }

    /// The refill whose end the table waits for.
    pub(crate) fn open_refill(&self) -> Option<OpenRefill> {
        with_log!(self, |log| log.open_refill(), None)
    }

    /// Whether a refill keeps the table's present rows from its readers.
    pub(crate) fn withholds_rows(&self) -> bool {
        self.is_staging() || matches!(self.open_refill(), Some(OpenRefill::Staged(_)))
    }

    /// Whether a refill keeps values that have to be erased within `limit`.
    pub(crate) fn delays_erasure(&self, limit: Duration) -> bool {
        with_log!(self, |log| log.refill(), None).is_some_and(|refill| refill.delays_erasure(limit, now_ms()))
    }

    /// Whether a refill waits for a truncation that nobody is going to request.
    pub(crate) fn awaits_truncation_in_vain(&self, services: &Services) -> bool {
        with_log!(self, |log| log.awaits_truncation_in_vain(services), false)
    }

    /// Publishes the committed part of a refill.
    pub(crate) fn publish_early(&mut self, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        with_log!(self, |log| log.publish_early(services, assignment), Ok(()))
    }
}
