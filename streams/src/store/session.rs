//! Rows by key and session, ordered by the session's end.

use super::{
    Order, StoreError,
    rows::{Stamped, short_key},
    segments::{ROW, Segments, row},
};
use crate::{outputs::Outputs, window::SessionWindow};

/// The state of a session store. A changelog key is the record key, the session's end and its start.
pub(crate) struct SessionRows {
    pub(super) segments: Segments,
    /// No session in the store is longer, in ms.
    longest: i64,
}

impl SessionRows {
    pub(super) fn open(segments: Segments) -> Result<Self, StoreError> {
        let mut longest = 0;
        segments.rows.bytes.scan(&[ROW], &[ROW + 1], Order::Forward, &mut |key, _| {
            longest = times(key).map_or(0, |(end, start)| end.saturating_sub(start)).max(longest);
            true
        })?;
        Ok(Self { segments, longest })
    }

    /// Writes the value of a key's session, or deletes the session. Returns false if the session has expired.
    pub(crate) fn put(
        &mut self,
        log: &mut Outputs,
        key: &[u8],
        session: SessionWindow,
        value: Option<&[u8]>,
        timestamp: i64,
    ) -> Result<bool, StoreError> {
        if !self.segments.advance(session.end) {
            return Ok(false);
        }
        self.write(key, session, value, timestamp)?;
        let parts = [key, &session.end.to_be_bytes(), &session.start.to_be_bytes()];
        self.segments.rows.log_parts(log, parts, value, timestamp);
        Ok(true)
    }

    pub(super) fn restore(&mut self, key: &[u8], value: Option<&[u8]>, timestamp: i64) -> Result<(), StoreError> {
        let (key, start) = key.split_last_chunk::<8>().ok_or_else(short_key)?;
        let (key, end) = key.split_last_chunk::<8>().ok_or_else(short_key)?;
        let session = SessionWindow { start: i64::from_be_bytes(*start), end: i64::from_be_bytes(*end) };
        self.segments.clock.advance(session.end);
        self.write(key, session, value, timestamp)
    }

    fn write(
        &mut self,
        key: &[u8],
        session: SessionWindow,
        value: Option<&[u8]>,
        timestamp: i64,
    ) -> Result<(), StoreError> {
        self.longest = self.longest.max(session.end.saturating_sub(session.start));
        let start = session.start.to_be_bytes();
        self.segments.write(key, session.end, &start, value, timestamp)?;
        self.segments.set_open(session.end, &start, key, value.is_some())
    }

    /// The value of one session, expired or not.
    pub(crate) fn get(&mut self, key: &[u8], session: SessionWindow) -> Result<Option<Stamped<'_>>, StoreError> {
        self.segments.get(key, session.end, &session.start.to_be_bytes())
    }

    /// Closes the sessions that end at `until` or before, and passes the key, window and row of each to `visit`.
    pub(crate) fn close(
        &mut self,
        until: i64,
        mut visit: impl FnMut(&[u8], SessionWindow, Stamped<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        for (end, suffix) in self.segments.closing(until)? {
            let Some((start, key)) = suffix.split_first_chunk::<8>() else { continue };
            let session = SessionWindow { start: i64::from_be_bytes(*start), end };
            if let Some(row) = self.get(key, session)? {
                visit(key, session, row)?;
            }
            self.segments.closed(end, &suffix)?;
        }
        Ok(())
    }

    /// A key's sessions that end at `earliest_end` or later and start at `latest_start` or earlier, by ascending end.
    pub(crate) fn find(
        &self,
        key: &[u8],
        earliest_end: i64,
        latest_start: i64,
        visit: &mut dyn FnMut(SessionWindow, Stamped<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let from = earliest_end.max(self.segments.visible_from());
        if self.segments.clock.stream_time() < from {
            return Ok(());
        }
        let (mut low, mut high) = (Vec::new(), Vec::new());
        // Limit the scan, because downstream of a repartition topic other rows may be many segments ahead.
        let to = self.segments.clock.stream_time().min(latest_start.saturating_add(self.longest));
        for segment in self.segments.segment(from)..=self.segments.segment(to) {
            row(&mut low, segment, key, &[&from.to_be_bytes()]);
            row(&mut high, segment, key, &[&[0xff; 8]]);
            let mut failed = Ok(());
            self.segments.rows.bytes.scan(&low, &high, Order::Forward, &mut |found, value| {
                let Some((end, start)) = times(found) else { return true };
                if start > latest_start {
                    return true;
                }
                let stamped = Stamped::new(super::Value::Borrowed(value));
                failed = stamped.and_then(|row| visit(SessionWindow { start, end }, row));
                failed.is_ok()
            })?;
            failed?;
        }
        Ok(())
    }
}

/// Parses the session's end and start from the end of a row's key.
fn times(key: &[u8]) -> Option<(i64, i64)> {
    let (rest, start) = key.split_last_chunk::<8>()?;
    let (_, end) = rest.split_last_chunk::<8>()?;
    Some((i64::from_be_bytes(*end), i64::from_be_bytes(*start)))
}
