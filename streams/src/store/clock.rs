//! The stream time of a store, and the metadata row in which it survives a restart.

use super::{StoreError, rows::Rows};

/// The key of the metadata row. It sorts after all other rows.
const META: &[u8] = b"\xffmeta";

/// Decides the time by which a store's rows expire. All times are in ms.
pub(super) struct StoreClock {
    /// The largest time written; -1 before the first row.
    stream_time: i64,
    /// An earlier time that replaces the stream time while the task reprocesses records that the store already
    /// reflects.
    held_time: Option<i64>,
    /// An upper bound of the expiry time, because records with this timestamp or a later one may still arrive.
    /// `i64::MAX` without watermarks.
    watermark: i64,
}

impl StoreClock {
    /// Reads the metadata row: the clock, and the last sequence number of a window store.
    pub(super) fn load(rows: &Rows) -> Result<(Self, i32), StoreError> {
        let (stream_time, sequence) = match rows.bytes.get(META)?.as_deref() {
            Some([time @ .., a, b, c, d]) => {
                (time.first_chunk().map_or(-1, |time| i64::from_be_bytes(*time)), i32::from_be_bytes([*a, *b, *c, *d]))
            }
            _ => (-1, 0),
        };
        Ok((Self { stream_time, held_time: None, watermark: i64::MAX }, sequence))
    }

    /// Writes the metadata row, unless the store has never had a row.
    pub(super) fn save(&self, rows: &mut Rows, sequence: i32) -> Result<(), StoreError> {
        if self.stream_time < 0 {
            return Ok(());
        }
        rows.bytes.put(META, &[self.stream_time.to_be_bytes().as_slice(), &sequence.to_be_bytes()].concat())
    }

    pub(super) fn stream_time(&self) -> i64 {
        self.stream_time
    }

    /// The time by which rows expire.
    pub(super) fn time(&self) -> i64 {
        self.held_time.unwrap_or(self.stream_time).min(self.watermark)
    }

    pub(super) fn set_watermark(&mut self, watermark: i64) {
        self.watermark = watermark;
    }

    /// Records a row at `time`. A row later than all others ends [`StoreClock::hold`].
    pub(super) fn advance(&mut self, time: i64) {
        if time > self.stream_time {
            (self.stream_time, self.held_time) = (time, None);
        }
    }

    /// Makes rows expire by `time` instead of the stream time, until the stream time next advances. Has no effect
    /// unless `time` is before the stream time.
    pub(super) fn hold(&mut self, time: i64) {
        self.held_time = Some(time).filter(|time| *time < self.stream_time);
    }

    /// Returns to the state of an empty store. The watermark belongs to the task, and stays.
    pub(super) fn reset(&mut self) {
        (self.stream_time, self.held_time) = (-1, None);
    }
}
