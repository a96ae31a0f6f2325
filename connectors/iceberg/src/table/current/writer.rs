//! What a task asks of a current table besides its records: to end a commit at a cut, and to follow its source while idle.

use super::{former_columns, state::Current};
use crate::{
    assignment::{Assignment, Slot},
    current::LoadedKeys,
    table::{Services, change_log::LogWriter},
};
use levada_iceberg::MAIN_BRANCH;
use std::time::Instant;

/// Takes the records of a current table's topic.
pub(crate) struct CurrentWriter {
    pub log: LogWriter<Current>,
    /// Set during a round that ends at a cut. It also holds an announcement back whose table does not exist yet.
    pub cut_offset: Option<i64>,
}

impl CurrentWriter {
    fn state(&self) -> Option<&Current> {
        Some(&self.log.table.target.as_ref()?.link.mode)
    }

    fn state_mut(&mut self) -> Option<&mut Current> {
        Some(&mut self.log.table.target.as_mut()?.link.mode)
    }

    /// Keeps the records from this offset on out of the commits; `None` for no limit.
    pub(crate) fn end_at(&mut self, offset: Option<i64>) {
        self.cut_offset = offset;
        if let Some(current) = self.state_mut() {
            current.cut_offset = offset;
        }
    }

    /// The number of buffered records before an offset.
    pub(crate) fn records_below(&self, offset: i64) -> usize {
        let rows = self.log.table.target.as_ref().map_or(0, |target| target.buffer.count_below(Some(offset)));
        rows + self.log.announcements.count_below(Some(offset))
    }

    /// The offset after the last record that has changed the table's rows or columns.
    pub(crate) fn applied_end_offset(&self, slot: Slot) -> Option<i64> {
        self.log.table.committed_offset(slot).max(self.state()?.altered_end_offset)
    }

    pub(crate) fn is_on_main_branch(&self) -> bool {
        self.log.table.settings.branch == MAIN_BRANCH
    }

    /// Reports a loss that no truncation has followed. In a backlog, the source's own repair usually comes first.
    pub(crate) fn report_loss(&mut self) {
        let table = &mut self.log.table;
        if let Some(target) = &mut table.target
            && let Some(loss) = target.link.mode.unreported_loss.take()
        {
            table.notes.insert("loss", loss.gap(&target.link.topic, &table.ident));
        }
    }

    /// Keeps the keys of a running read if they fit into `budget_bytes`, which they reduce.
    pub(crate) fn limit_loaded_keys(&mut self, budget_bytes: &mut usize, now: Instant) {
        if let Some(Current { loaded_keys, .. }) = self.state_mut() {
            loaded_keys.take_if(|known| !known.is_useful(now) || known.memory_bytes() > *budget_bytes);
            *budget_bytes -= loaded_keys.as_ref().map_or(0, LoadedKeys::memory_bytes);
        }
    }

    /// Drops the former columns that have had to wait.
    pub(crate) fn drop_former_columns(&mut self, services: &Services, assignment: &Assignment) {
        let table = &mut self.log.table;
        if let Some(mut target) = table.target.take() {
            former_columns::drop_due(table, &mut target, services, assignment);
            table.target = Some(target);
        }
    }
}
