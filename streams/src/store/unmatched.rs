//! The unmatched records of a left or outer stream join, ordered by time.
//!
//! Rows have the format of Kafka Streams' changelog: the key is timestamp, side and record key, and the value lists all
//! values with that key and time.

use super::{
    Order, StoreError,
    clock::StoreClock,
    rows::{Rows, short_key},
};
use crate::outputs::Outputs;

/// A side of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JoinSide {
    /// The stream that `join` was called on.
    Left,
    /// The other one.
    Right,
}

impl JoinSide {
    pub(crate) fn other(self) -> Self {
        if self == Self::Left { Self::Right } else { Self::Left }
    }

    fn byte(self) -> u8 {
        u8::from(self == Self::Left)
    }
}

/// An unmatched record whose window has closed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unmatched {
    pub side: JoinSide,
    pub timestamp: i64,
    pub key: Vec<u8>,
    pub values: Vec<Vec<u8>>,
}

const LIST: u8 = 1;

/// The state that the two sides of a left or outer join share. All times are in ms.
pub(crate) struct UnmatchedRows {
    pub(super) rows: Rows,
    /// The stream time as of the last row written, from which `stream_time` resumes after a restart.
    pub(super) clock: StoreClock,
    /// The largest timestamp of either side; -1 before the first record.
    stream_time: i64,
    /// The timestamp of the last row scanned, from which the next scan is scheduled. As in Kafka Streams, a row may
    /// therefore wait a little longer than its window.
    min_time: i64,
    /// No row is earlier than this time. Scans start here, so they do not step over the tombstones of emitted rows.
    first: i64,
}

impl UnmatchedRows {
    pub(super) fn open(rows: Rows) -> Result<Self, StoreError> {
        let (clock, _) = StoreClock::load(&rows)?;
        let mut store = Self { rows, clock, stream_time: -1, min_time: i64::MAX, first: i64::MAX };
        store.reload()?;
        Ok(store)
    }

    pub(crate) fn stream_time(&self) -> i64 {
        self.stream_time
    }

    pub(crate) fn set_stream_time(&mut self, time: i64) {
        self.stream_time = time;
    }

    /// Whether a scan is due, for rows that wait `wait` ms for a match.
    pub(crate) fn is_scan_due(&self, wait: i64) -> bool {
        self.min_time.saturating_add(wait) < self.stream_time
    }

    pub(super) fn restore(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        self.clock.advance(key.first_chunk().map(|time| i64::from_be_bytes(*time)).ok_or_else(short_key)?);
        match value {
            Some(value) => self.rows.bytes.put(key, value),
            None => self.rows.bytes.remove(key),
        }
    }

    /// Derives the times from the rows.
    pub(super) fn reload(&mut self) -> Result<(), StoreError> {
        self.stream_time = self.clock.time();
        let mut first = i64::MAX;
        self.rows.bytes.scan(&[0; 8], &[0x7f; 9], Order::Forward, &mut |key, _| {
            first = key.first_chunk().map_or(i64::MAX, |time| i64::from_be_bytes(*time));
            false
        })?;
        (self.min_time, self.first) = (first, first);
        Ok(())
    }

    fn compose_key(&mut self, side: JoinSide, timestamp: i64, key: &[u8]) {
        self.rows.key.clear();
        self.rows.key.extend_from_slice(&timestamp.to_be_bytes());
        self.rows.key.push(side.byte());
        self.rows.key.extend_from_slice(key);
    }

    /// Adds a record that has no match yet.
    pub(crate) fn add(
        &mut self,
        log: &mut Outputs,
        side: JoinSide,
        timestamp: i64,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), StoreError> {
        self.min_time = self.min_time.min(timestamp);
        self.first = self.first.min(timestamp);
        self.clock.advance(self.stream_time);
        self.compose_key(side, timestamp, key);
        let row = &mut self.rows.value;
        row.clear();
        match self.rows.bytes.get(&self.rows.key)? {
            Some(old) => row.extend_from_slice(&old),
            None => row.extend_from_slice(&[LIST, 0, 0, 0, 0]),
        }
        if let Some(count) = row.get_mut(1..5).and_then(|count| count.first_chunk_mut::<4>()) {
            *count = (i32::from_be_bytes(*count) + 1).to_be_bytes();
        }
        row.extend_from_slice(&(value.len() as i32 + 1).to_be_bytes());
        row.push(side.byte());
        row.extend_from_slice(value);
        self.rows.bytes.put(&self.rows.key, row)?;
        self.rows.log(log, &self.rows.key, Some(&self.rows.value), timestamp);
        Ok(())
    }

    /// Removes the records of a key and time, because they have found a match.
    pub(crate) fn matched(
        &mut self,
        log: &mut Outputs,
        side: JoinSide,
        timestamp: i64,
        key: &[u8],
    ) -> Result<(), StoreError> {
        self.compose_key(side, timestamp, key);
        if self.rows.bytes.get(&self.rows.key)?.is_some() {
            self.rows.bytes.remove(&self.rows.key)?;
            self.rows.log(log, &self.rows.key, None, self.stream_time);
        }
        Ok(())
    }

    /// Removes and returns the records whose window has closed. Those are left records more than `after` ms behind
    /// stream time, and right records more than `before` ms behind it. Both limits include the grace period. Only an
    /// `outer` join has right records.
    pub(crate) fn take_closed(
        &mut self,
        log: &mut Outputs,
        before: i64,
        after: i64,
        outer: bool,
    ) -> Result<Vec<Unmatched>, StoreError> {
        let (now, mut found) = (self.stream_time, Vec::new());
        let (mut last, mut left_open, mut right_open) = (i64::MAX, false, false);
        let (from, mut first) = (self.first.max(0).to_be_bytes(), i64::MAX);
        self.rows.bytes.scan(&from, &[0x7f; 9], Order::Forward, &mut |key, row| {
            let Some((time, [side, key @ ..])) = key.split_first_chunk::<8>() else { return true };
            let timestamp = i64::from_be_bytes(*time);
            let side = if *side == JoinSide::Left.byte() { JoinSide::Left } else { JoinSide::Right };
            last = timestamp;
            if left_open && right_open {
                return false;
            }
            let (wait, open) = match side {
                JoinSide::Left => (after, &mut left_open),
                JoinSide::Right => (before, &mut right_open),
            };
            if timestamp.saturating_add(wait) >= now {
                *open = true;
                first = first.min(timestamp);
                // All later rows of this side are still open too. Only an outer join must keep scanning, for rows of
                // the other side.
                return outer;
            }
            found.push(Unmatched { side, timestamp, key: key.to_vec(), values: values(row) });
            true
        })?;
        if left_open && !outer {
            self.rows.bytes.scan(&[0; 8], &[0x7f; 9], Order::Backward, &mut |key, _| {
                last = key.first_chunk().map_or(last, |time| i64::from_be_bytes(*time));
                false
            })?;
        }
        (self.min_time, self.first) = (last, first);
        for row in &found {
            self.matched(log, row.side, row.timestamp, &row.key)?;
        }
        Ok(found)
    }
}

/// The values of a row.
fn values(row: &[u8]) -> Vec<Vec<u8>> {
    let mut rest = row.get(5..).unwrap_or_default();
    let mut values = Vec::new();
    while let Some((length, tail)) = rest.split_first_chunk::<4>() {
        let Some((value, tail)) = tail.split_at_checked(i32::from_be_bytes(*length).max(0) as usize) else { break };
        values.extend(value.get(1..).map(<[u8]>::to_vec));
        rest = tail;
    }
    values
}
