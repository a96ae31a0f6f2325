//! The interface to the storage that holds the files, such as an object store or a directory.

use super::{ColumnStore, Existing, NameRange, Origin, Range, writers::WriterContext};
use levada_connector_api::{Bytes, ConnectorError, ErrorKind, Result};
use std::{ops::ControlFlow, sync::atomic::Ordering, thread, time::Duration};

/// The most bytes that are read of a target record, apart from a history (invariant 9).
pub(super) const MAX_RECORD_BYTES: u64 = 2560;

/// The storage that holds the files. Its errors fail the task, so it retries transient errors itself, with
/// [`RetryPolicy`].
pub trait Target: Send + Sync {
    /// Starts a file, which is invisible until it is finished.
    fn begin(&self, name: String, origin: Origin) -> Box<dyn Output>;

    /// Aborts files that earlier tasks left unfinished. Files with these names certainly belong to this task's
    /// partitions.
    fn clear(&self, names: &[NameRange]);

    /// Where `preset=json` keeps the columns of its topics. `None` in a preview.
    fn column_store(&self) -> Option<&dyn ColumnStore> {
        None
    }

    /// Whether Parquet files may end their row groups whenever memory is short. A file that is written again then has other
    /// bytes, so the target must store its [`Range`]. It must also consume small pieces of many files at once.
    fn takes_early_row_groups(&self) -> bool {
        false
    }

    /// What it holds. `None` if it keeps no files, as in a preview.
    fn catalog(&self) -> Option<&dyn Catalog> {
        None
    }
}

/// Reads what a target holds, and stores its target records. The caller repeats a call after a retriable error.
pub trait Catalog {
    /// The directory or bucket, as the configuration names it.
    fn root(&self) -> String;

    /// When a sink first used the target, in milliseconds since the epoch, if that is known.
    fn first_used_ms(&self) -> Option<i64> {
        None
    }

    /// Reads at most `max_bytes` of a target record.
    fn read_record(&self, name: &str, max_bytes: u64) -> Result<StoredRecord<Vec<u8>>, CatalogError>;

    /// Replaces a target record atomically and durably.
    fn write_record(&self, name: &str, content: &[u8]) -> Result<(), CatalogError>;

    /// Passes the name of each file that begins with `prefix`, in any order.
    fn list(&self, prefix: &str, each: &mut dyn FnMut(&str) -> ControlFlow<()>) -> Result<(), CatalogError>;

    /// Whether this task has recently completed this file without its [`Range`]. It sends no request.
    fn has_omitted_range(&self, _name: &str) -> bool {
        false
    }

    /// What is stored with a file; `None` if it does not exist.
    fn inspect(&self, name: &str) -> Result<Option<Existing>, CatalogError>;

    /// Reads a file from the byte `start` to `end`.
    fn read_part(&self, name: &str, start: u64, end: u64) -> Result<Bytes, CatalogError>;
}

/// What a target has in the place of a target record.
#[derive(Debug, PartialEq, Eq)]
pub enum StoredRecord<T> {
    /// The record.
    Found(T),
    /// Nothing, but the record may have been removed together with old files.
    Removed,
    /// Nothing, and this target has never had it.
    Absent,
}

/// Why a [`Catalog`] has failed.
#[derive(Debug, thiserror::Error)]
pub enum CatalogError {
    /// The sink may still be allowed to write its files.
    #[error("the sink lacks the permission to list or read its target")]
    Denied,
    /// Any other error.
    #[error(transparent)]
    Failed(ConnectorError),
}

/// A file that is being written.
pub trait Output: Send {
    /// Consumes what it can from the front of `bytes`. The rest is passed again, with more appended.
    fn write(&mut self, bytes: &mut Vec<u8>, retry_policy: &RetryPolicy<'_>) -> Result<()>;

    /// Writes the last bytes, and makes the file visible, complete and durable. The same file may already exist from
    /// before a crash.
    fn finish(self: Box<Self>, last: Vec<u8>, range: Range, retry_policy: &RetryPolicy<'_>) -> Result<()>;

    /// Aborts the file.
    fn abort(self: Box<Self>) -> Result<()>;
}

/// The retry policy for a target's transient errors. It retries until the task stops.
pub struct RetryPolicy<'a> {
    pub(super) shared: &'a WriterContext,
    /// The index of the writer thread.
    pub(super) thread: usize,
}

impl RetryPolicy<'_> {
    /// Reports the error in the connector's health, and waits before the next attempt. Returns false if the task is
    /// stopping.
    pub fn wait_before_retry(&self, transient_error: String) -> bool {
        let stops = || self.shared.stop.load(Ordering::Relaxed);
        if stops() {
            return false;
        }
        tracing::warn!("trouble" = transient_error, "a file is written later");
        self.shared.set_transient_error(self.thread, Some(transient_error));
        let step = Duration::from_millis(50);
        let mut left = self.shared.settings.retry_backoff.max(step);
        while !left.is_zero() && !stops() {
            thread::sleep(left.min(step));
            left = left.saturating_sub(step);
        }
        true
    }

    /// Repeats a call until it succeeds, fails permanently, or the task stops.
    pub(super) fn persist<T>(&self, mut call: impl FnMut() -> Result<T>) -> Result<T> {
        loop {
            match call() {
                Err(error) if error.kind == ErrorKind::Retriable && self.wait_before_retry(error.message.clone()) => {}
                other => {
                    self.clear_error();
                    if let Err(error) = &other {
                        self.shared.observe(error);
                    }
                    return other;
                }
            }
        }
    }

    /// Reports that the target has not responded for a while, without waiting. [`RetryPolicy::clear_error`] withdraws the report.
    pub fn stalled(&self, cause: String) {
        self.shared.set_transient_error(self.thread, Some(cause));
    }

    /// Withdraws the report, because the target has responded.
    pub fn clear_error(&self) {
        self.shared.set_transient_error(self.thread, None);
    }
}
