//! Downloads an object to a file without a name, for readers that seek or read twice.

use super::bucket::Bucket;
use levada_connector_api::{ConnectorError, Result};
use levada_connector_support::spill_directory;
use levada_store::{Download, Listed};
use std::{
    fs::File,
    io::{self, Seek, Write},
};

/// The limits of a download's buffer. A store may return more than the listed size, if it decompresses the object.
const MIN_BUFFER_BYTES: u64 = 16 * 1024;
const MAX_BUFFER_BYTES: u64 = 256 * 1024;

/// A download in progress.
pub(super) struct LocalCopy {
    key: String,
    download: Box<dyn Download>,
    file: File,
    buffer: Vec<u8>,
}

impl LocalCopy {
    pub(super) fn start(bucket: &Bucket, object: &Listed) -> Result<Self> {
        let download = bucket.open(object, 0)?;
        let file = tempfile::tempfile_in(spill_directory()).map_err(|cause| no_space(&object.key, &cause))?;
        let buffer_bytes = object.size.unwrap_or(u64::MAX).clamp(MIN_BUFFER_BYTES, MAX_BUFFER_BYTES);
        Ok(Self { key: object.key.clone(), download, file, buffer: vec![0; buffer_bytes as usize] })
    }

    /// Copies the next bytes. Returns whether the copy is complete.
    pub(super) fn copy_more(&mut self, bucket: &Bucket) -> Result<bool> {
        let read = self.download.read(&mut self.buffer).map_err(|error| bucket.read_error(&self.key, error))?;
        let stored = if read == 0 { self.file.rewind() } else { self.file.write_all(&self.buffer[..read]) };
        stored.map_err(|cause| no_space(&self.key, &cause))?;
        Ok(read == 0)
    }

    /// Downloads about the first `max_bytes` of an object.
    pub(super) fn of_start(bucket: &Bucket, object: &Listed, max_bytes: u64) -> Result<File> {
        let mut copy = Self::start(bucket, object)?;
        while !copy.copy_more(bucket)? && copy.file.stream_position().is_ok_and(|length| length < max_bytes) {}
        Ok(copy.file)
    }

    pub(super) fn into_file(self) -> File {
        self.file
    }
}

fn no_space(key: &str, cause: &io::Error) -> ConnectorError {
    ConnectorError::retriable(format!("there is no space for {key} on disk: {cause}"))
}
