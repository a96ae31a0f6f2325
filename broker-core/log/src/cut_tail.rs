//! Keeps the whole batches that recovery cuts from a log, as `OFFSET.TIME.cut` beside the segments.
//!
//! A power cut can leave such batches, which nobody has acknowledged. But damage in the records that were synced after the
//! last checkpoint looks the same. So each file is reported until the operator deletes it (invariant 1).

use std::io;
use std::path::PathBuf;

use crate::error::LogError;
use crate::partition_context::PartitionContext;
use crate::segment::{Segment, file_name};
use crate::tail_copy::copy_bytes;

const SUFFIX: &str = ".cut";

/// Copies the segment from `position` on, where `offset` was expected, unless only a fragment of a batch is left.
pub(super) fn keep(context: &PartitionContext, segment: &Segment, position: u64, offset: i64) -> io::Result<()> {
    if !segment.has_batch_from(position, offset)? {
        return Ok(());
    }
    let disk = &*context.env.disk;
    let path = context.dir.join(file_name(offset, &format!(".{}{SUFFIX}", context.env.clock.wall_ms())));
    match copy_bytes(disk, segment, position..segment.size(), &path) {
        // The partition must open on a full disk too. What was copied is still reported.
        Err(error) if LogError::is_full(&error) => {
            tracing::error!(path = %path.display(), %error, "cannot keep all the batches that recovery cuts");
        }
        copied => copied?,
    }
    disk.sync_dir(&context.dir)
}

/// The files of this recovery and of earlier ones.
pub(super) fn list(context: &PartitionContext) -> io::Result<Vec<PathBuf>> {
    let entries = context.env.disk.read_dir(&context.dir)?.into_iter();
    Ok(entries.filter(|entry| entry.name.ends_with(SUFFIX)).map(|entry| context.dir.join(entry.name)).collect())
}
