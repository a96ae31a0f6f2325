//! The expiring rows of window and session stores. A row's key is a segment of time, the record key, and the time itself.
//!
//! The rows of a segment are adjacent, so expiry scans no live rows, and the rows of one key in a segment are ordered by time.
//! A store that emits when windows close also keeps an index of the open windows, ordered by time.

use super::{
    Order, StoreError,
    clock::StoreClock,
    rows::{Rows, Stamped},
};

/// The first key byte of data rows.
pub(super) const ROW: u8 = b'r';
/// The first key byte of the index of open windows.
const OPEN: u8 = b'w';
/// Segments are at least this long, in ms, as in Kafka Streams.
const MIN_SEGMENT: i64 = 60_000;

/// Composes the key of a row into `out`. `tail` is the time, and a suffix that distinguishes equal times.
pub(super) fn row(out: &mut Vec<u8>, segment: i64, key: &[u8], tail: &[&[u8]]) {
    out.clear();
    out.push(ROW);
    out.extend_from_slice(&segment.to_be_bytes());
    out.extend_from_slice(&(key.len() as u32).to_be_bytes());
    out.extend_from_slice(key);
    for part in tail {
        out.extend_from_slice(part);
    }
}

/// Composes the index key of a window that closes at `time`. Windows with equal times are ordered by `first` and
/// `second`.
fn open_key(out: &mut Vec<u8>, time: i64, first: &[u8], second: &[u8]) {
    out.clear();
    out.push(OPEN);
    out.extend_from_slice(&time.to_be_bytes());
    out.extend_from_slice(first);
    out.extend_from_slice(second);
}

/// Rows that are grouped into segments of time and expire a segment at a time. All times are in ms.
pub(super) struct Segments {
    pub(super) rows: Rows,
    pub(super) clock: StoreClock,
    retention: i64,
    emits_on_close: bool,
    /// No row is in a segment before this one.
    first_segment: i64,
    /// No window that is still to be emitted closes before this time.
    first_open: i64,
}

impl Segments {
    pub(super) fn open(
        rows: Rows,
        clock: StoreClock,
        retention: i64,
        emits_on_close: bool,
    ) -> Result<Self, StoreError> {
        let mut first_segment = i64::MAX;
        rows.bytes.scan(&[ROW], &[ROW + 1], Order::Forward, &mut |key, _| {
            first_segment =
                key.get(1..).and_then(|rest| rest.first_chunk()).map_or(0, |segment| i64::from_be_bytes(*segment));
            false
        })?;
        Ok(Self { rows, clock, retention, emits_on_close, first_segment, first_open: 0 })
    }

    /// Forgets all rows; the caller removes their bytes.
    pub(super) fn reset(&mut self) {
        self.clock.reset();
        (self.first_segment, self.first_open) = (i64::MAX, 0);
    }

    fn segment_length(&self) -> i64 {
        (self.retention / 2).max(MIN_SEGMENT)
    }

    pub(super) fn segment(&self, time: i64) -> i64 {
        time.max(0) / self.segment_length()
    }

    /// No row is earlier than this time. Reads visit each segment of their range, so they must not start before it.
    fn first_time(&self) -> i64 {
        self.first_segment.saturating_mul(self.segment_length())
    }

    /// Rows at this time and before have expired.
    fn expired_until(&self) -> i64 {
        self.clock.time().saturating_sub(self.retention)
    }

    /// The earliest time that reads still see.
    pub(super) fn visible_from(&self) -> i64 {
        self.expired_until().saturating_add(1).max(self.first_time())
    }

    /// Ends a restoration. `committed` is the expiry time of the last commit. Rows expire by that time until a write is
    /// later than all restored rows.
    ///
    /// After a crash the changelog is ahead of the committed input offsets. The records that the task reprocesses must
    /// find the same rows as the first time.
    pub(super) fn restored(&mut self, committed: Option<i64>) -> Result<(), StoreError> {
        if let Some(committed) = committed {
            self.clock.hold(committed.max(self.first_time().min(self.clock.stream_time())));
        }
        self.expire()
    }

    /// Advances the clock for a write at `time`, and returns whether the segment of that time is still retained.
    pub(super) fn advance(&mut self, time: i64) -> bool {
        self.clock.advance(time);
        self.segment(time) >= self.segment(self.expired_until())
    }

    /// Reads a row, expired or not. `suffix` distinguishes rows with the same key and time.
    pub(super) fn get(&mut self, key: &[u8], time: i64, suffix: &[u8]) -> Result<Option<Stamped<'_>>, StoreError> {
        let segment = self.segment(time);
        row(&mut self.rows.key, segment, key, &[&time.to_be_bytes(), suffix]);
        self.rows.get(&self.rows.key)
    }

    /// Writes or removes a row, without the changelog.
    pub(super) fn write(
        &mut self,
        key: &[u8],
        time: i64,
        suffix: &[u8],
        value: Option<&[u8]>,
        timestamp: i64,
    ) -> Result<(), StoreError> {
        let segment = self.segment(time);
        self.first_segment = self.first_segment.min(segment);
        row(&mut self.rows.key, segment, key, &[&time.to_be_bytes(), suffix]);
        self.rows.write_composed(value, timestamp)
    }

    /// Adds a window to the index of open windows, or removes it. Does nothing unless the store emits on close.
    pub(super) fn set_open(&mut self, time: i64, first: &[u8], second: &[u8], exists: bool) -> Result<(), StoreError> {
        if !self.emits_on_close {
            return Ok(());
        }
        self.first_open = self.first_open.min(time);
        let Rows { bytes, key, .. } = &mut self.rows;
        open_key(key, time, first, second);
        if exists { bytes.put(key, &[]) } else { bytes.remove(key) }
    }

    /// Removes segments that no read can see any more.
    pub(super) fn expire(&mut self) -> Result<(), StoreError> {
        let first = self.segment(self.expired_until());
        if first <= self.first_segment {
            return Ok(());
        }
        let start = |segment: i64| [&[ROW], segment.to_be_bytes().as_slice()].concat();
        let mut expired = Vec::new();
        self.rows.bytes.scan(&start(self.first_segment), &start(first), Order::Forward, &mut |key, _| {
            expired.push(key.to_vec());
            true
        })?;
        for key in expired {
            self.rows.bytes.remove(&key)?;
        }
        self.first_segment = first;
        Ok(())
    }

    /// The time and key suffix of each open window that closes at `until` or before, in the order of emission. Reads
    /// nothing while the earliest open window stays open.
    pub(super) fn closing(&mut self, until: i64) -> Result<Vec<(i64, Vec<u8>)>, StoreError> {
        if until < self.first_open {
            return Ok(Vec::new());
        }
        let (mut found, mut first_open) = (Vec::new(), i64::MAX);
        open_key(&mut self.rows.key, self.first_open.max(0), &[], &[]);
        self.rows.bytes.scan(&self.rows.key, &[OPEN + 1], Order::Forward, &mut |key, _| {
            let Some((time, rest)) = key.get(1..).and_then(|rest| rest.split_first_chunk::<8>()) else { return true };
            let time = i64::from_be_bytes(*time);
            if time > until {
                first_open = time;
                return false;
            }
            found.push((time, rest.to_vec()));
            true
        })?;
        self.first_open = first_open;
        Ok(found)
    }

    /// Removes an emitted window from the index.
    pub(super) fn closed(&mut self, time: i64, rest: &[u8]) -> Result<(), StoreError> {
        open_key(&mut self.rows.key, time, rest, &[]);
        self.rows.bytes.remove(&self.rows.key)
    }
}
