//! What the announcements and the end markers of a change log do to its files.

use super::Partition;
use crate::sink::{
    Settings,
    columnar::Columnar,
    open_files::{Open, OpenFile},
    refill::{Role, Step},
};
use levada_connector_api::block::RecordRef;
use levada_table_format::records::TableAnnouncement;
use std::sync::Arc;

impl Partition {
    /// Takes an announcement or an end marker. `id` is that of the task's latest file.
    pub(in crate::sink) fn follow_announcement(
        &mut self,
        settings: &Settings,
        record: RecordRef<'_>,
        now: i64,
        id: &mut u64,
    ) {
        let offset = record.offset();
        let step = self.refills.as_ref().and_then(|refills| refills.step(record));

        let has_rows = self.has_files() || self.open.records > 0 || self.name_base() > 0;
        if let (Some(tracker), Some(Ok(announcement))) = (&mut self.tracker, TableAnnouncement::of(record.headers())) {
            tracker.follow_announcement(record, &announcement, has_rows);
            self.arrive_at(settings, offset);
            self.enter_period(settings);

            if let Some(notice) = self.notice_at(offset) {
                self.open_file_without_rows(settings, record, notice, now, id);

                // The offset passes the announcement with this file, so the stamp must get its mark then.
                if let Some(step) = step {
                    self.apply(step, offset);
                }
                self.close_early();
                return;
            }
        }

        match step {
            Some(Step::Begin) => self.begin_refill(settings, offset),
            Some(Step::End) => self.end_refill(settings, record, now, id),
            Some(Step::Truncate) | None => {}
        }
    }

    /// Closes the files if the tracker has reached another description.
    pub(super) fn enter_period(&mut self, settings: &Settings) {
        let Some(tracker) = self.tracker.as_ref().filter(|tracker| !Arc::ptr_eq(tracker.period(), &self.period)) else {
            return;
        };
        self.period = Arc::clone(tracker.period());
        self.close_early();

        // The plans for the last rows are all that an idle table holds.
        if self.period.is_gone {
            self.columnar = Columnar::new(settings);
            self.fallback = settings.text_fallback();
        }

        self.layout.follow_renames(&self.period.fields);
        if let Some(columnar) = &mut self.columnar {
            columnar.renamer = self.period.renamer();
        }
    }

    /// The role of the file without rows that the announcement at `offset` needs, so that the saved views of an idle table
    /// fail too.
    fn notice_at(&self, offset: i64) -> Option<Role> {
        let refills = self.refills.as_ref()?;
        let is_outdated_here = self.period.outdated_at == Some(offset.saturating_add(self.name_base()));
        let is_published = self.published.as_ref().is_some_and(|published| offset < published.end_offset());

        // A replay writes only the files that were planned.
        let is_planned = self.plan.front().is_none_or(|boundary| boundary.end == offset + 1);
        if !is_outdated_here || is_published || !is_planned || self.open.records > 0 {
            return None;
        }

        // In a table without rows, the file would lack the key's columns.
        if !self.has_files() {
            return None;
        }

        let refill = refills.unfinished.filter(|_| self.unwritten_refill_offset().is_none());
        Some(Role::Notice(refills.template(self.previous_file()), refill))
    }

    /// Whether the folder has had a file of this topic, or is about to get a closed one.
    fn has_files(&self) -> bool {
        let record = self.stamp.as_ref().and_then(|stamp| stamp.record.as_ref());
        record.is_some_and(|record| record.has_files) || self.previous_file().is_some()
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
            self.open_file_without_rows(settings, marker, Role::Live, now, id);
        }

        self.open.end = offset + 1;
        self.apply(Step::End, offset);
        self.close_early();
    }

    fn open_file_without_rows(
        &mut self,
        settings: &Settings,
        marker: RecordRef<'_>,
        role: Role,
        now: i64,
        id: &mut u64,
    ) {
        let name = self.end_file_name(marker);
        let file = OpenFile { role, ..self.new_file(settings, marker, name, false, id) };

        let start = marker.offset();
        self.open = Open { files: vec![file], records: 1, start, end: start + 1, began: now, ..Open::default() };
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
