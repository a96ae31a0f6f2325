//! Applies the records of one partition to its table's history, and knows the period of the next ones.

use super::{History, Period, Summary};
use crate::sink::{RESTORE_GAP, change_columns::ChangeColumns};
use levada_connector_api::block::{RecordRef, ValueRef};
use levada_table_format::records::TableAnnouncement;
use std::{mem, ops::Range, sync::Arc};

/// The columns of one partition.
#[derive(Debug)]
pub(in crate::sink) struct Tracker {
    /// The history in its stored form. That is the smallest, and few records need more than the members below.
    encoded: Arc<[u8]>,
    /// Whether the target has yet to get it.
    is_changed: bool,
    summary: Option<Summary>,
    has_gap: bool,
    added: ChangeColumns,
    /// What is added to an offset to give its position.
    base: i64,
    period: Arc<Period>,
    /// The positions of that period. `None` before the first record of a partition without an offset.
    range: Option<Range<i64>>,
    /// Whether a row of that period has been compared with its description.
    has_checked_row: bool,
}

impl Tracker {
    /// Continues at the `committed` offset.
    pub(in crate::sink) fn new(history: &History, added: ChangeColumns, base: i64, committed: Option<i64>) -> Self {
        let mut tracker = Self {
            encoded: history.encode(),
            is_changed: false,
            summary: history.summary(),
            has_gap: history.gap.is_some(),
            added,
            base,
            period: Arc::default(),
            range: None,
            has_checked_row: false,
        };

        if let Some(offset) = committed {
            tracker.enter(history, base.saturating_add(offset).saturating_sub(1));
        }
        tracker
    }

    /// The period of the last record. It is another instance whenever another description holds.
    pub(in crate::sink) fn period(&self) -> &Arc<Period> {
        &self.period
    }

    pub(in crate::sink) fn summary(&self) -> Option<Summary> {
        self.summary
    }

    /// Whether the history has changed since the last [`Self::take_change`].
    pub(in crate::sink) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// The history that the target has to store.
    pub(in crate::sink) fn take_change(&mut self) -> Option<Arc<[u8]>> {
        mem::take(&mut self.is_changed).then(|| Arc::clone(&self.encoded))
    }

    /// `has_rows` says whether the folder may have had any.
    pub(in crate::sink) fn follow_announcement(
        &mut self,
        record: RecordRef<'_>,
        announcement: &TableAnnouncement,
        has_rows: bool,
    ) {
        let position = self.position(record);
        let mut history = self.history();

        if has_rows {
            history.announce(announcement, position, record.timestamp());
        } else {
            history.announce_before_first_row(announcement, position, record.timestamp());
        }
        self.replace(&history, position);
    }

    /// Whether a row changes nothing here, as almost all do.
    #[inline]
    pub(in crate::sink) fn is_ordinary(&self, row: RecordRef<'_>) -> bool {
        self.has_checked_row
            && self.range.as_ref().is_some_and(|range| range.contains(&self.position(row)))
            && !(self.has_gap && self.added.is_truncation(row))
    }

    pub(in crate::sink) fn follow_row(&mut self, row: RecordRef<'_>) {
        let position = self.position(row);
        let mut history = self.history();

        // A replay would have met the record of the next description. Half the gap allows for the lost records before it.
        if let Some(range) = self.range.as_ref().filter(|range| position.saturating_sub(range.end) >= RESTORE_GAP / 2) {
            history.restore(range.end, position, row.timestamp());
        }

        if let ValueRef::Struct(fields) = row.value() {
            let names = fields.schema().fields.iter().map(|field| field.name.as_str());
            history.check_fields(position, names.filter(|name| !self.added.contains(name)));
        }
        if self.added.is_truncation(row) {
            history.truncate(position, row.timestamp());
        }

        self.replace(&history, position);
        self.has_checked_row = true;
    }

    #[inline]
    fn position(&self, record: RecordRef<'_>) -> i64 {
        self.base.saturating_add(record.offset())
    }

    fn history(&self) -> History {
        History::decode(&self.encoded).unwrap_or_default()
    }

    fn replace(&mut self, history: &History, position: i64) {
        let encoded = history.encode();
        if encoded != self.encoded {
            self.encoded = encoded;
            self.is_changed = true;
            self.summary = history.summary();
            self.has_gap = history.gap.is_some();
        }

        self.enter(history, position);
    }

    fn enter(&mut self, history: &History, position: i64) {
        let range = history.range_at(position);
        let start = range.start;

        if self.range.replace(range).is_none_or(|previous| previous.start != start) {
            self.period = Arc::new(history.period_at(position, &self.added.old_row));
            self.has_checked_row = false;
        }
    }
}
