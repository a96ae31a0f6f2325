//! When the results of windows and tables are emitted downstream.

use super::{Window, Windowed, millis};
use std::{fmt, sync::Arc, time::Duration};

/// When a windowed aggregate sends its results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EmitStrategy {
    /// After every record.
    #[default]
    OnWindowUpdate,
    /// Once, when the window has closed.
    OnWindowClose,
}

/// What a full buffer does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WhenFull {
    Emit,
    Stop,
}

/// The limits of a `suppress` buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BufferConfig {
    pub(crate) records: usize,
    pub(crate) bytes: usize,
    pub(crate) when_full: WhenFull,
}

impl BufferConfig {
    /// No limit other than the machine's memory.
    pub fn unbounded() -> Self {
        Self { records: usize::MAX, bytes: usize::MAX, when_full: WhenFull::Stop }
    }

    /// At most this many keys. Beyond that, the oldest are emitted early.
    pub fn max_records(records: usize) -> Self {
        Self { records, bytes: usize::MAX, when_full: WhenFull::Emit }
    }

    /// At most this many bytes. Beyond that, the oldest keys are emitted early.
    pub fn max_bytes(bytes: usize) -> Self {
        Self { records: usize::MAX, bytes, when_full: WhenFull::Emit }
    }

    /// Adds a limit in bytes.
    pub fn with_max_bytes(self, bytes: usize) -> Self {
        Self { bytes, ..self }
    }

    /// Emits the oldest keys when the buffer is full.
    pub fn emit_early_when_full(self) -> Self {
        Self { when_full: WhenFull::Emit, ..self }
    }

    /// Fails the task when full, so that nothing is sent early.
    pub fn shut_down_when_full(self) -> Self {
        Self { when_full: WhenFull::Stop, ..self }
    }
}

/// Returns the time from which a key's delay is measured, given the key and the update's timestamp.
type WaitsFrom<K> = Arc<dyn Fn(&K, i64) -> i64 + Send + Sync>;

/// Which updates of a table `suppress` buffers, and for how long.
pub struct Suppressed<K> {
    pub(crate) waits_from: WaitsFrom<K>,
    /// `None`: until the window closes.
    pub(crate) wait: Option<i64>,
    pub(crate) buffer: BufferConfig,
    pub(crate) drop_tombstones: bool,
}

impl<K> Clone for Suppressed<K> {
    fn clone(&self) -> Self {
        Self { waits_from: self.waits_from.clone(), ..*self }
    }
}

impl<K> fmt::Debug for Suppressed<K> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Suppressed").field("wait", &self.wait).field("buffer", &self.buffer).finish_non_exhaustive()
    }
}

impl<K: 'static> Suppressed<K> {
    /// Emits the latest update of a key once `limit` has passed in stream time since its first buffered update.
    pub fn until_time_limit(limit: Duration, buffer: BufferConfig) -> Self {
        let waits_from: WaitsFrom<K> = Arc::new(|_, timestamp| timestamp);
        Self { waits_from, wait: Some(millis(limit)), buffer, drop_tombstones: false }
    }
}

impl<K: 'static, W: Window> Suppressed<Windowed<K, W>> {
    /// Sends one result for each window, when it has closed. The buffer must not send early.
    pub fn until_window_closes(buffer: BufferConfig) -> Self {
        let waits_from: WaitsFrom<Windowed<K, W>> = Arc::new(|key, _| key.window.end());
        Self { waits_from, wait: None, buffer, drop_tombstones: true }
    }
}
