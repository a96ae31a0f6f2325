//! A history: a table with `preset=changes` that has a row for each change.

use super::{
    Services,
    change_log::{
        self, LogLink, LogMode, LogSink, LogTarget, LogWriter, Loss,
        alteration::{Alteration, alter},
        refill,
    },
    evolution::{self, Evolution, Evolving},
    policy::Defaults,
    replay,
    target::loaded,
};
use crate::{
    assignment::{Assignment, Owned, Slot},
    config::{Settings, TableSettings},
    deleted_rows::KeyTracker,
    error::{Failure, Rejection},
    event::{Action, Event},
    kinds::HISTORY_FILES_LOST,
    row::{replacement::replaced_column, schema},
};
use levada_connector_api::{Diagnostic, block::ValueRef};
use levada_iceberg::{Change, DataFile, PartitionSpec, Schema, TableMetadata};

/// What the task knows of a loaded history.
pub(crate) struct History {
    evolution: Evolution,
    /// The key is followed even without an erasure, so that a later one knows which changes have it.
    row_key: KeyTracker,
    /// Whether a buffered change is a truncation, so that no committed file has a current row.
    buffers_truncation: bool,
    /// Whether the last change was a truncation, so that no earlier row is current.
    is_truncated: bool,
    /// The index of the operation among the fields of the last change.
    operation_field: usize,
    /// The note about the missing files that a truncation has last removed.
    lost_files: Option<Diagnostic>,
}

impl LogMode for History {
    const MAINTENANCE: Defaults = Defaults::HISTORY;
    const REPLACES_ROWS: bool = false;

    fn new(metadata: &TableMetadata) -> Self {
        Self {
            evolution: Evolution::default(),
            row_key: KeyTracker::new(metadata),
            buffers_truncation: false,
            is_truncated: false,
            operation_field: 0,
            lost_files: None,
        }
    }

    fn define(
        event: &Event<'_>,
        table: &TableSettings,
        settings: &Settings,
    ) -> Result<(Schema, PartitionSpec), Failure> {
        schema::create(event, &settings.keys, table)
    }

    fn evolved(
        stored: &Schema,
        last_field_id: i32,
        model: &Event<'_>,
        settings: &Settings,
    ) -> Result<Option<Schema>, Rejection> {
        schema::evolve(stored, last_field_id, model.row, &settings.keys)
    }

    fn take(
        table: &mut LogSink<Self>,
        target: &mut LogTarget<Self>,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let settings = &services.settings;
        let effect = evolution::map(table, target, event, services, assignment)?;

        let operation = event.row.member_at(&settings.added.operation, &mut target.link.mode.operation_field);
        let operation = operation.map(|operation| operation.value);
        let is_truncation = matches!(operation, Some(ValueRef::String("t")));
        change_log::number(table, target, (event, is_truncation), assignment.get(slot), services)?;

        let LogLink { mode: history, base, buffers_overwrite, .. } = &mut target.link;
        history.is_truncated = is_truncation;
        history.buffers_truncation =
            is_truncation || (history.buffers_truncation && !target.buffer.operations.is_empty());
        if !is_truncation {
            let position = base.saturating_add(event.record.offset());
            history.row_key.note(event, position, target.mapper.schema(), settings);
        }
        if settings.keys.erases_changes() {
            *buffers_overwrite |= matches!(operation, Some(ValueRef::String("d")));
        }

        table.push(target, effect, event, slot, &settings.keys, assignment)
    }

    fn prepare_renaming(target: &mut LogTarget<Self>) -> Option<(String, String)> {
        let history = &mut target.link.mode;
        history.evolution.checked_schemas.clear();

        history.row_key.prepare_renaming(target.mapper.schema());
        history.row_key.property()
    }

    fn complete(target: &mut LogTarget<Self>, change: &mut Change) -> Result<(), Failure> {
        change.set_properties.extend(target.link.mode.row_key.property());

        if target.link.mode.buffers_truncation {
            change.removed = loaded(target.table.as_ref())?.missing_files(&target.branch)?;
            note_lost_files(target, &change.removed);
        }
        Ok(())
    }

    fn complete_refill(target: &mut LogTarget<Self>, change: &mut Change) -> Result<(), Failure> {
        change.removed = loaded(target.table.as_ref())?.missing_files(&target.published_branch)?;
        note_lost_files(target, &change.removed);
        Ok(())
    }
}

impl Evolving for LogLink<History> {
    fn evolution(&mut self) -> &mut Evolution {
        &mut self.mode.evolution
    }

    fn evolve(
        table: &mut LogSink<History>,
        target: &mut LogTarget<History>,
        planned: &Schema,
        event: &Event<'_>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        if let Some(column) = replaced_column(target.mapper.schema(), planned) {
            if !target.link.mode.is_truncated {
                target.link.unreported = Some(Loss::ReplacedColumn(column));
            }
            target.link.mode.evolution.checked_schemas.clear();

            // If the buffered rows were read again after a crash, they would bring the old type back.
            table.flush(target, services, assignment)?;
            if target.link.unreported.is_some() {
                refill::anticipate(target, event.record.offset(), services, assignment)?;
            }
        }

        // Readers keep the columns of their rows.
        if target.is_staging() {
            return alter(target, services, assignment, |target| {
                let last_id = loaded(target.table.as_ref())?.metadata().last_column_id;
                let keys = &services.settings.keys;
                Ok(evolution::needed(target.mapper.schema(), last_id, event, &table.settings, keys)?
                    .map(Alteration::new))
            });
        }

        // A history must not lose changes to `errors.tolerance` because of its partitions.
        evolution::set_schema(target, (event, &table.settings), Failure::unfollowed, services, assignment)
    }
}

/// Reports the missing files that a commit removes. Each fails every query of a history, and from a truncation on, no
/// current row depends on it.
fn note_lost_files(target: &mut LogTarget<History>, files: &[DataFile]) {
    let Some(DataFile { path, .. }) = files.first() else { return };

    let count: u64 = files.iter().map(|file| file.record_count).sum();
    let text = format!("table {} has lost {count} of its earlier changes with files such as {path}", target.ident);
    let report = Diagnostic::note(text).with_kind(HISTORY_FILES_LOST).with_topic(&*target.link.topic);
    target.link.mode.lost_files = Some(report.with_occurrence(path.clone()));
}

/// Takes the records of a history's topic.
pub(crate) struct HistoryWriter {
    pub log: LogWriter<History>,
    /// Whether the table has been checked for the changes that the sink has written before.
    is_past_checked: bool,
    /// The report of a table that could not get all of them back.
    lost_past: Option<Box<Diagnostic>>,
}

impl HistoryWriter {
    pub(super) fn new(log: LogWriter<History>) -> Self {
        Self { log, is_past_checked: false, lost_past: None }
    }

    /// Takes a record, or returns the earlier offset from which a deleted history needs its topic first.
    pub(super) fn accept(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<Option<i64>, Failure> {
        if self.log.confirm_name(event, services)? {
            self.is_past_checked = false;
        }

        if !self.is_past_checked
            && let Some(offset) = self.earlier_start(event, slot, services, assignment)?
        {
            return Ok(Some(offset));
        }
        self.log.accept(event, slot, services, assignment).map(|()| None)
    }

    fn earlier_start(
        &mut self,
        event: &Event<'_>,
        slot: Slot,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<Option<i64>, Failure> {
        // A new table needs no request yet, and that of a gone source table stays deleted.
        let may_have_past = |owned: &&Owned| {
            event.action != Action::Announce || (!owned.table_offsets.is_empty() && owned.announced.gone.is_none())
        };
        let Some(owned) = assignment.get(slot).filter(may_have_past) else { return Ok(None) };

        let offset = event.record.offset();
        self.log.load(services, assignment)?;
        let found = replay::find(&self.log.table, (slot, owned), offset, services)?;
        self.is_past_checked = true;

        let Some(found) = found else { return Ok(None) };
        self.lost_past = found.loss.map(Box::new);
        Ok((found.start_offset != offset).then_some(found.start_offset))
    }

    /// See [`LogWriter::forget_if_dropped`] and [`LogWriter::check`].
    pub(super) fn check(&mut self, is_idle: bool, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        if self.log.forget_if_dropped(is_idle, services, assignment)? {
            self.is_past_checked = false;
        }
        self.log.check(services, assignment)
    }

    pub(super) fn forget(&mut self, slot: Slot) {
        self.log.forget(slot);
        self.is_past_checked = false;
    }

    pub(super) fn notes(&self) -> Vec<Diagnostic> {
        let lost_files = self.log.table.target.as_ref().and_then(|target| target.link.mode.lost_files.as_ref());
        let own = [self.log.announcements.report(), lost_files, self.lost_past.as_deref()];
        self.log.table.notes(own.into_iter().flatten())
    }
}
