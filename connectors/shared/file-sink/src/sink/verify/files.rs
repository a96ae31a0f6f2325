//! The files that a verification reads, and how many of them it opens at a time.

use crate::sink::Existing;
use levada_connector_api::{ConnectorError, Result};
use std::{fs::File, thread};

/// The limits of the downloads that run together. They share a disk with the broker's logs (invariant 10).
pub(super) const MAX_DOWNLOADS: usize = 8;
const MAX_DOWNLOAD_BYTES: u64 = 256 << 20;

/// A file in a listing.
#[derive(Clone, Debug, Default)]
pub struct StoredFile {
    /// Its name in the directory or bucket.
    pub name: String,
    /// Its length, if the listing has it.
    pub size: Option<u64>,
    /// Changes with its content. Empty if the listing has none.
    pub version: String,
    /// When it was last written, in milliseconds since the epoch by the target's clock.
    pub modified_ms: Option<i64>,
}

/// The complete files of a directory or a bucket.
pub trait StoredFiles: Send + Sync {
    /// Passes each file whose name begins with `prefix`, in any order. Ends with the first error of `each`.
    fn each_file(&self, prefix: &str, each: &mut dyn FnMut(StoredFile) -> Result<()>) -> Result<()>;

    /// Opens a file. The error is retriable if it has disappeared since the listing.
    fn open_file(&self, file: &StoredFile) -> Result<File>;

    /// Reads at most `max_bytes` of a target record. `None` if there is none.
    fn target_record(&self, name: &str, max_bytes: u64) -> Result<Option<Vec<u8>>>;

    /// Whether opening a file downloads it.
    fn is_remote(&self) -> bool;

    /// What is stored with a file; `None` if it does not exist.
    fn attributes(&self, name: &str) -> Result<Option<Existing>>;
}

/// How many of the `next` files are downloaded together, after this many were `read`. The number starts at one, because
/// any file may have a truncation that makes the others irrelevant.
pub(super) fn download_count(next: &[StoredFile], read: usize) -> usize {
    let mut bytes = 0_u64;
    let fits = |file: &&StoredFile| {
        bytes = bytes.saturating_add(file.size.unwrap_or(u64::MAX));
        bytes <= MAX_DOWNLOAD_BYTES
    };
    next.iter().take(read.min(MAX_DOWNLOADS)).take_while(fits).count().max(1)
}

/// Splits the `earlier` files, which are sorted from the last position to the first, into those that are no newer than
/// any file after them, and the others. The sink completes its files in order, so the others may have been rewritten.
pub(super) fn split_by_write_order(later: &[StoredFile], earlier: &[StoredFile]) -> (Vec<StoredFile>, Vec<StoredFile>) {
    let mut oldest_ms = later.iter().filter_map(|file| file.modified_ms).min();

    earlier.iter().cloned().partition(|file| {
        let is_in_order = file.modified_ms.is_some() && file.modified_ms <= oldest_ms;
        if is_in_order {
            oldest_ms = file.modified_ms;
        }
        is_in_order
    })
}

/// Calls `open` for all files at once.
pub(super) fn open_all<T: Send>(
    files: &[StoredFile],
    open: impl Fn(&StoredFile) -> Result<T> + Sync,
) -> Vec<Result<T>> {
    if let [only] = files {
        return vec![open(only)];
    }

    let open = &open;
    thread::scope(|scope| {
        let start = |file| thread::Builder::new().name("verify-get".to_owned()).spawn_scoped(scope, move || open(file));
        let threads: Vec<_> = files.iter().map(start).collect();

        let results = threads.into_iter().map(|thread| {
            let thread =
                thread.map_err(|error| ConnectorError::retriable("no thread can be started").caused_by(error))?;
            thread.join().map_err(|_| ConnectorError::fatal("a download panicked"))?
        });
        results.collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downloads_begin_alone_and_are_bounded_in_bytes() {
        let files = |size| vec![StoredFile { size, ..StoredFile::default() }; 20];

        assert_eq!([0, 1, 2, 4, 99].map(|read| download_count(&files(Some(1)), read)), [1, 1, 2, 4, 8]);
        assert_eq!([Some(100 << 20), Some(1 << 30), None].map(|size| download_count(&files(size), 99)), [2, 1, 1]);
    }

    #[test]
    fn a_file_that_is_newer_than_a_later_one_or_has_no_time_is_out_of_order() {
        let file = |modified_ms| StoredFile { modified_ms, ..StoredFile::default() };
        let earlier = [Some(8), Some(7), Some(3), Some(5), None, Some(2)].map(file);

        let (_, others) = split_by_write_order(&[Some(7), Some(9)].map(file), &earlier);
        let times: Vec<_> = others.iter().map(|other| other.modified_ms).collect();
        assert_eq!(times, [Some(8), Some(5), None]);

        let (in_order, _) = split_by_write_order(&[file(None)], &earlier);
        assert!(in_order.is_empty());
    }
}
