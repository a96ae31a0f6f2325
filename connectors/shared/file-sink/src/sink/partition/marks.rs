//! What the records without a row do to a partition's files: the announcement that begins a refill, and the end marker.

use super::Partition;
use crate::sink::{Settings, open_files::Open, refill::Step, stamp::Stamp};
use levada_connector_api::block::RecordRef;
use std::sync::Arc;

impl Partition {
    /// Takes an announcement or an end marker. `id` is that of the task's latest file.
    pub(in crate::sink) fn follow_mark(&mut self, settings: &Settings, record: RecordRef<'_>, now: i64, id: &mut u64) {
        match self.refills.as_ref().and_then(|refills| refills.step(record)) {
            Some(Step::Begin) => self.begin_refill(settings, record.offset()),
            Some(Step::End) => self.end_refill(settings, record, now, id),
            Some(Step::Truncate) | None => {}
        }
    }

    /// The offset of the announcement that began the unfinished refill, while no closed file has its mark.
    pub(super) fn unwritten_refill_offset(&self) -> Option<i64> {
        let position = self.unfinished_refill()?;

        let is_in_closed_file = self.closed.iter().any(|closed| closed.refill == Some(position));
        let is_in_complete_file = self.stamp.as_ref().is_some_and(|stamp| stamp.has_file_from(position));
        (!is_in_closed_file && !is_in_complete_file).then(|| position.saturating_sub(self.name_base()))
    }

    /// Moves the offset of a partition without pending files to `offset`. An announcement has no file, so the stamp is
    /// the only record of its mark.
    pub(super) fn pass_to(&mut self, offset: i64) {
        self.base = Some(offset);

        // Until the chain begins, the stamp's refill has not been restored.
        let refills = self.refills.as_ref().filter(|_| self.chain.is_some());
        if let Some((Stamp { refill, .. }, refills)) = self.stamp.as_mut().zip(refills) {
            *refill = refills.unfinished;
        }
    }

    fn begin_refill(&mut self, settings: &Settings, offset: i64) {
        self.arrive_at(settings, offset);

        // A replay closes these files before it reaches the announcement. They must have the same bytes then, so they
        // get no mark now.
        let position = offset.saturating_add(self.name_base());
        if self.unfinished_refill().is_none_or(|known| position < known) {
            self.close_early();
        }

        self.skip(offset, Some(Step::Begin));
    }

    /// Closes the files, so that views need not wait for a rotation.
    fn end_refill(&mut self, settings: &Settings, marker: RecordRef<'_>, now: i64, id: &mut u64) {
        let offset = marker.offset();
        self.arrive_at(settings, offset);

        // If no file makes a view stop, none has to end that. In a table without rows, it would lack the key's columns.
        let has_no_rows = self.open.records == 0 && self.unwritten_refill_offset().is_some();
        let is_published = self.published.as_ref().is_some_and(|published| offset < published.end_offset());
        if is_published || has_no_rows || self.unfinished_refill().is_none() {
            return self.skip(offset, Some(Step::End));
        }

        if self.plan.is_empty() && self.follows_restore(offset) {
            self.close_open(offset);
        }
        if self.open.records == 0 {
            let name = self.end_file_name(marker);
            let file = self.new_file(settings, marker, name, false, id);
            self.open = Open { files: vec![file], records: 1, start: offset, began: now, ..Open::default() };
        }

        self.open.end = offset + 1;
        self.apply(Step::End, offset);
        self.close_early();
    }

    /// The marker has no values by which to partition it, so its file goes into the directory of the previous one.
    fn end_file_name(&self, marker: RecordRef<'_>) -> Arc<str> {
        let start = marker.offset().saturating_add(self.name_base());
        let name = self.layout.name(marker, "", start, marker.timestamp());

        let previous = self.previous_file().unwrap_or_default();
        match previous.rsplit_once('/').zip(name.rsplit_once('/')) {
            Some(((directory, _), (_, file))) => format!("{directory}/{file}").into(),
            None => name,
        }
    }
}
