//! A key together with its window, and how both are written in topics.

use crate::serde::{Serde, SerdeError};
use std::{
    fmt::{self, Debug, Display},
    hash::Hash,
};

/// A span of time over which a key's records were aggregated.
pub trait Window: Copy + Eq + Ord + Hash + Debug + Send + Sync + 'static {
    /// First millisecond.
    fn start(&self) -> i64;
    /// The end: exclusive for tumbling and hopping windows, inclusive for sliding windows and sessions.
    fn end(&self) -> i64;
    /// Appends the window's part of a key in a topic.
    fn write(&self, out: &mut Vec<u8>);
    /// Splits a key in a topic into the key itself and the window.
    fn read(bytes: &[u8]) -> Option<(&[u8], Self)>;

    /// The end, if it is known and [`Window::write`] omits it.
    #[doc(hidden)]
    fn omitted_end(&self) -> Option<i64> {
        None
    }

    /// Puts [`Window::omitted_end`] back.
    #[doc(hidden)]
    fn restore_end(&mut self, _end: i64) {}
}

/// A tumbling, hopping or sliding window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TimeWindow {
    /// First millisecond.
    pub start: i64,
    /// End: exclusive, but inclusive for sliding windows. The binary format omits it: `i64::MAX` in keys read from an input topic.
    pub end: i64,
}

/// A session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SessionWindow {
    /// Timestamp of its earliest record.
    pub start: i64,
    /// Timestamp of its latest record.
    pub end: i64,
}

impl Window for TimeWindow {
    fn start(&self) -> i64 {
        self.start
    }

    fn end(&self) -> i64 {
        self.end
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.start.to_be_bytes());
    }

    fn read(bytes: &[u8]) -> Option<(&[u8], Self)> {
        let (key, start) = bytes.split_last_chunk::<8>()?;
        Some((key, Self { start: i64::from_be_bytes(*start), end: i64::MAX }))
    }

    fn omitted_end(&self) -> Option<i64> {
        (self.end != i64::MAX).then_some(self.end)
    }

    fn restore_end(&mut self, end: i64) {
        self.end = end;
    }
}

impl Window for SessionWindow {
    fn start(&self) -> i64 {
        self.start
    }

    fn end(&self) -> i64 {
        self.end
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.end.to_be_bytes());
        out.extend_from_slice(&self.start.to_be_bytes());
    }

    fn read(bytes: &[u8]) -> Option<(&[u8], Self)> {
        let (rest, start) = bytes.split_last_chunk::<8>()?;
        let (key, end) = rest.split_last_chunk::<8>()?;
        Some((key, Self { start: i64::from_be_bytes(*start), end: i64::from_be_bytes(*end) }))
    }
}

/// A key and its window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Windowed<K, W = TimeWindow> {
    /// The grouping key.
    pub key: K,
    /// The window.
    pub window: W,
}

impl<K: Display, W: Window> Display for Windowed<K, W> {
    /// As Kafka Streams prints it: `[key@start/end]`.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "[{}@{}/{}]", self.key, self.window.start(), self.window.end())
    }
}

impl<K: Serde, W: Window> Serde for Windowed<K, W> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.key.encode(out)?;
        self.window.write(out);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let short = || SerdeError::new::<Self>(format!("{} bytes are too few for a window", bytes.len()));
        let (key, window) = W::read(bytes).ok_or_else(short)?;
        Ok(Self { key: K::decode(key)?, window })
    }

    fn omitted_window_end(&self) -> Option<i64> {
        self.window.omitted_end()
    }

    fn restore_window_end(&mut self, end: i64) {
        self.window.restore_end(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_windowed_key_is_written_as_kafka_streams_does() {
        let mut out = Vec::new();
        let session = Windowed { key: "k".to_owned(), window: SessionWindow { start: 1, end: 2 } };
        session.encode(&mut out).unwrap();
        assert_eq!(out, [b"k".as_slice(), &2_i64.to_be_bytes(), &1_i64.to_be_bytes()].concat());
        assert_eq!(Windowed::decode(&out), Ok(session.clone()));
        assert_eq!(session.to_string(), "[k@1/2]");
        assert!(Windowed::<String>::decode(b"short").is_err());
    }
}
