//! Copies the end of a log to a `-stray` directory, so that a truncation does not destroy acknowledged records.
//!
//! The directory holds segment files only. Without `partition.metadata` it is never taken for a replica.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_env::{Disk, OpenOptions};

use crate::error::LogError;
use crate::log_dir::STRAY_SUFFIX;
use crate::partition_context::PartitionContext;
use crate::segment::{LOG_SUFFIX, Segment, file_name};
use crate::segment_list::SegmentList;

/// Bytes copied at a time.
const CHUNK_BYTES: u64 = 1 << 20;

/// A byte range of one segment, and the offset of its first batch.
struct TailPart {
    segment: Arc<Segment>,
    base_offset: i64,
    start: u64,
    end: u64,
}

/// Copies the end of one log to another directory.
#[derive(Debug)]
pub(super) struct TailCopier {
    context: Arc<PartitionContext>,
    segments: Arc<SegmentList>,
}

impl TailCopier {
    pub(super) fn new(context: &Arc<PartitionContext>, segments: &Arc<SegmentList>) -> Self {
        Self { context: Arc::clone(context), segments: Arc::clone(segments) }
    }

    /// Copies the batches from `offset` on and returns their directory.
    pub(super) fn copy_aside(&self, offset: i64) -> Result<Option<PathBuf>, LogError> {
        self.context.check_usable()?;
        let tail = self.tail(offset).map_err(LogError::io("setting records aside"))?;
        // Leaves half of the reserve: a copy that fills the disk would fail the metadata log's next write.
        self.context.log_dir.admit_rewrite(tail.iter().map(|part| part.end - part.start).sum(), true)?;
        let dir = self.context.log_dir.name_aside(self.context.name(), STRAY_SUFFIX);
        let copied = self.copy_tail(&tail, &dir);
        if copied.is_err() {
            // The log still has the records, and the next attempt creates another directory.
            let _ = self.context.env.disk.remove_dir_all(&dir);
        }
        self.context.log_dir.space_changed();
        copied.map(|()| Some(dir)).map_err(LogError::io("setting records aside"))
    }

    /// The bytes of each segment from the batch that holds `offset` on.
    fn tail(&self, offset: i64) -> io::Result<Vec<TailPart>> {
        let segments = self.segments.all();
        let holder = segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
        let mut parts = Vec::new();
        for segment in segments.iter().skip(holder) {
            let end = segment.size();
            if let Some(first) =
                segment.rescan_corrupt_ranges(|| segment.find_offset(offset.max(segment.base_offset), end))?
            {
                let (base_offset, start) = (first.header.base_offset, first.position);
                parts.push(TailPart { segment: segment.clone(), base_offset, start, end });
            }
        }
        Ok(parts)
    }

    fn copy_tail(&self, tail: &[TailPart], dir: &Path) -> io::Result<()> {
        let disk = &self.context.env.disk;
        disk.create_dir_all(dir)?;
        for part in tail {
            copy_bytes(
                &**disk,
                &part.segment,
                part.start..part.end,
                &dir.join(file_name(part.base_offset, LOG_SUFFIX)),
            )?;
        }
        disk.sync_dir(dir)?;
        disk.sync_dir(self.context.log_dir.path())
    }
}

/// Writes these `bytes` of a segment to a new file, and syncs it.
pub(super) fn copy_bytes(disk: &dyn Disk, segment: &Segment, bytes: Range<u64>, path: &Path) -> io::Result<()> {
    let (source, target, mut buffer) = (segment.file()?, disk.open(path, OpenOptions::REPLACE)?, Vec::new());
    for position in bytes.clone().step_by(CHUNK_BYTES as usize) {
        buffer.resize((bytes.end - position).min(CHUNK_BYTES) as usize, 0);
        source.read_exact_at(&mut buffer, position)?;
        target.write_all_at(&buffer, position - bytes.start)?;
    }
    target.sync_all()
}
