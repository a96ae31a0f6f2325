//! Rows by key and window start, or by key and timestamp for the two sides of a stream join.

use super::{
    Order, StoreError,
    rows::{Stamped, short_key},
    segments::{Segments, row},
};
use crate::outputs::Outputs;

/// The state of a window store. A changelog key is the record key, the window start and a sequence number.
pub(crate) struct WindowRows {
    pub(super) segments: Segments,
    /// Whether several rows may have the same key and time, as in a stream join.
    duplicates: bool,
    /// The last number used to distinguish such rows.
    sequence: i32,
}

impl WindowRows {
    pub(super) fn new(segments: Segments, duplicates: bool, sequence: i32) -> Self {
        Self { segments, duplicates, sequence }
    }

    pub(super) fn reset(&mut self) {
        self.segments.reset();
        self.sequence = 0;
    }

    pub(super) fn save_clock(&mut self) -> Result<(), StoreError> {
        self.segments.clock.save(&mut self.segments.rows, self.sequence)
    }

    /// Writes the value of a key's window, or deletes the window. Returns false, and writes nothing, if the window has expired.
    pub(crate) fn put(
        &mut self,
        log: &mut Outputs,
        key: &[u8],
        start: i64,
        value: Option<&[u8]>,
        timestamp: i64,
    ) -> Result<bool, StoreError> {
        if self.duplicates {
            if value.is_none() {
                return Ok(true);
            }
            self.sequence = self.sequence.wrapping_add(1) & i32::MAX;
        }
        if !self.segments.advance(start) {
            return Ok(false);
        }
        let sequence = self.sequence.to_be_bytes();
        self.segments.write(key, start, &sequence, value, timestamp)?;
        self.segments.set_open(start, key, &[], value.is_some())?;
        self.segments.rows.log_parts(log, [key, &start.to_be_bytes(), &sequence], value, timestamp);
        Ok(true)
    }

    pub(super) fn restore(&mut self, key: &[u8], value: Option<&[u8]>, timestamp: i64) -> Result<(), StoreError> {
        let (key, sequence) = key.split_last_chunk::<4>().ok_or_else(short_key)?;
        let (key, start) = key.split_last_chunk::<8>().ok_or_else(short_key)?;
        let start = i64::from_be_bytes(*start);
        self.sequence = self.sequence.max(i32::from_be_bytes(*sequence));
        self.segments.clock.advance(start);
        self.segments.write(key, start, sequence, value, timestamp)?;
        self.segments.set_open(start, key, &[], value.is_some())
    }

    /// The value of a key's window, unless it has expired.
    pub(crate) fn get(&mut self, key: &[u8], start: i64) -> Result<Option<Stamped<'_>>, StoreError> {
        if start < self.segments.visible_from() { Ok(None) } else { self.get_even_if_expired(key, start) }
    }

    fn get_even_if_expired(&mut self, key: &[u8], start: i64) -> Result<Option<Stamped<'_>>, StoreError> {
        self.segments.get(key, start, &0_i32.to_be_bytes())
    }

    /// Closes the windows that start at `until` or before, and passes the key, start and row of each to `visit`.
    pub(crate) fn close(
        &mut self,
        until: i64,
        mut visit: impl FnMut(&[u8], i64, Stamped<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        for (start, key) in self.segments.closing(until)? {
            if let Some(row) = self.get_even_if_expired(&key, start)? {
                visit(&key, start, row)?;
            }
            self.segments.closed(start, &key)?;
        }
        Ok(())
    }

    /// Visits a key's rows with `from <= time <= to`, ordered by time and then by insertion, or in reverse.
    pub(crate) fn range(
        &self,
        key: &[u8],
        from: i64,
        to: i64,
        order: Order,
        visit: &mut dyn FnMut(i64, Stamped<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let (from, to) = (from.max(self.segments.visible_from()), to.min(self.segments.clock.stream_time()));
        if to < from {
            return Ok(());
        }
        let (first, last) = (self.segments.segment(from), self.segments.segment(to));
        let (mut low, mut high) = (Vec::new(), Vec::new());
        for at in 0..=last - first {
            let segment = if order == Order::Forward { first + at } else { last - at };
            row(&mut low, segment, key, &[&from.to_be_bytes()]);
            row(&mut high, segment, key, &[&to.saturating_add(1).to_be_bytes()]);
            let mut failed = Ok(());
            self.segments.rows.bytes.scan(&low, &high, order, &mut |found, value| {
                let time = found.len().checked_sub(12).and_then(|at| found.get(at..)?.first_chunk::<8>());
                let time = time.map_or(0, |time| i64::from_be_bytes(*time));
                let stamped = Stamped::new(super::Value::Borrowed(value));
                failed = stamped.and_then(|row| visit(time, row));
                failed.is_ok()
            })?;
            failed?;
        }
        Ok(())
    }
}
