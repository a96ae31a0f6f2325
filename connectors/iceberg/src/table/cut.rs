//! Ends the commit of a current table at a cut. It has one partition, so its operations are in the order of their offsets.

use super::{TableSink, buffer::Operation, target::Target};
use crate::assignment::Slot;
use levada_iceberg::MAIN_BRANCH;

impl Target {
    /// The buffered operations that a commit may include.
    pub(super) fn eligible(&self) -> &[Operation] {
        &self.buffer.operations[..self.count_below(self.cut_offset)]
    }

    fn count_below(&self, end_offset: Option<i64>) -> usize {
        let operations = &self.buffer.operations;
        end_offset.map_or(operations.len(), |end| operations.partition_point(|operation| operation.offset < end))
    }
}

impl TableSink {
    /// Keeps the records from this offset on out of the commits; `None` for no limit.
    pub(crate) fn end_at(&mut self, offset: Option<i64>) {
        self.announcements.cut_offset = offset;
        if let Some(target) = &mut self.target {
            target.cut_offset = offset;
        }
    }

    /// The number of buffered records that a commit may include.
    pub(crate) fn eligible_records(&self) -> usize {
        let announced = self.announcements.count_below(self.announcements.cut_offset);
        announced + self.target.as_ref().map_or(0, |target| target.eligible().len())
    }

    pub(crate) fn records_below(&self, offset: i64) -> usize {
        let announced = self.announcements.count_below(Some(offset));
        announced + self.target.as_ref().map_or(0, |target| target.count_below(Some(offset)))
    }

    /// The offset after the last record that has changed the table's rows or columns.
    pub(crate) fn applied_end_offset(&self, slot: Slot) -> Option<i64> {
        self.committed_offset(slot).max(self.target.as_ref()?.altered_end_offset)
    }

    pub(crate) fn is_on_main_branch(&self) -> bool {
        self.settings.branch == MAIN_BRANCH
    }
}
