//! Rebuilds the producer state and the indexes of aborted transactions from snapshots and batches.

use std::io;
use std::path::Path;
use std::sync::Arc;

use levada_env::{Disk, Instant, OpenOptions};

use crate::losses::LossKind;
use crate::producer_snapshot;
use crate::producer_state::ProducerStates;
use crate::replay::Replay;
use crate::segment::{SNAPSHOT_SUFFIX, Segment, file_name, ignore_missing};
use crate::snapshot_files::{FILE_LIMIT, read_snapshot, retain_snapshots, write_spare};

/// Loads the producer state at `log_end` from the newest readable snapshot up to `trusted`, and the batches after it.
/// Snapshots past `log_end` are removed. The active segment gets its index of aborted transactions.
pub(super) fn load_producers(
    disk: &dyn Disk,
    dir: &Path,
    segments: &[Arc<Segment>],
    log_end: i64,
    trusted: i64,
    now: Instant,
) -> io::Result<ProducerStates> {
    let mut snapshots = retain_snapshots(disk, dir, |offset| offset <= log_end)?;
    snapshots.sort_unstable();
    let log_start = segments.first().map_or(0, |segment| segment.base_offset);
    let usable = snapshots.iter().copied().filter(|offset| (log_start + 1..=trusted).contains(offset));
    let (mut producers, from) = first_readable(disk, dir, usable.rev().chain([log_start]))?;
    // Keep one snapshot per segment, for truncation. The others were taken at a shutdown and are obsolete.
    for offset in snapshots {
        if offset != from && !segments.iter().any(|segment| segment.base_offset == offset) {
            ignore_missing(disk.remove_file(&dir.join(file_name(offset, SNAPSHOT_SUFFIX))))?;
        }
    }
    let Some(active) = segments.last() else { return Ok(producers) };
    for loss in active.dir().losses().lasting(active.dir().name()).iter().filter(|loss| loss.kind.is_hole()) {
        let Some(holder) = segments.iter().rfind(|segment| segment.base_offset <= loss.from) else { continue };
        // A lost segment takes its index with it, so its predecessor must account for the markers.
        if loss.kind == LossKind::Missing {
            holder.distrust_aborted()?;
        }
        // This reports undecided transactions at once. After a failure, the first read tries again.
        let _ = load_aborted(disk, segments, holder);
    }
    for segment in segments {
        let end = end_of(segments, segment).min(log_end);
        if from < end {
            let replay = Replay::run(disk, segment, &producers, from..end)?;
            producers = if from <= segment.base_offset && !segment.load_aborted()? {
                replay.install_index()?
            } else {
                replay.producers
            };
        }
    }
    load_aborted(disk, segments, active)?;
    producers.seen_at(now);
    Ok(producers)
}

/// Brings the index of aborted transactions of one of `segments` into memory, and rebuilds it if its file is unverified.
pub(super) fn load_aborted(disk: &dyn Disk, segments: &[Arc<Segment>], segment: &Segment) -> io::Result<()> {
    if !segment.load_aborted()? {
        let producers = producers_at(disk, segment.dir(), segments, segment.base_offset)?;
        Replay::run(disk, segment, &producers, segment.base_offset..end_of(segments, segment))?.install_index()?;
    }
    Ok(())
}

/// The base offset of the segment after `segment`, or `i64::MAX`.
fn end_of(segments: &[Arc<Segment>], segment: &Segment) -> i64 {
    let next = segments.partition_point(|other| other.base_offset <= segment.base_offset);
    segments.get(next).map_or(i64::MAX, |next| next.base_offset)
}

/// The first intact snapshot at one of `offsets`, with its offset. Without one, the empty state at offset 0.
fn first_readable(
    disk: &dyn Disk,
    dir: &Path,
    offsets: impl Iterator<Item = i64>,
) -> io::Result<(ProducerStates, i64)> {
    for offset in offsets.filter(|offset| *offset > 0) {
        if let Some(producers) = read_snapshot(disk, dir, offset)? {
            return Ok((producers, offset));
        }
    }
    Ok((ProducerStates::default(), 0))
}

fn producers_at(disk: &dyn Disk, dir: &Path, segments: &[Arc<Segment>], offset: i64) -> io::Result<ProducerStates> {
    let bases = segments.iter().rev().map(|segment| segment.base_offset).filter(|base| *base <= offset);
    let (mut producers, from) = first_readable(disk, dir, bases)?;
    for segment in segments.iter().filter(|segment| (from..offset).contains(&segment.base_offset)) {
        producers = Replay::run(disk, segment, &producers, from..end_of(segments, segment).min(offset))?.producers;
    }
    Ok(producers)
}

/// The snapshot of the producer state at `offset`. Without an intact file, the state is rebuilt from an earlier one.
pub(super) fn snapshot_at(disk: &dyn Disk, dir: &Path, segments: &[Arc<Segment>], offset: i64) -> io::Result<Vec<u8>> {
    producers_at(disk, dir, segments, offset).map(|producers| producer_snapshot::encode(&producers))
}

/// Makes the snapshot at `offset` durable, before the segments from which it could be rebuilt are offloaded (invariant 5).
/// An intact one needs no space.
pub(super) fn store_snapshot(disk: &dyn Disk, dir: &Path, segments: &[Arc<Segment>], offset: i64) -> io::Result<()> {
    let path = dir.join(file_name(offset, SNAPSHOT_SUFFIX));
    let mut content = disk.read_file(&path, FILE_LIMIT).unwrap_or_default();
    if producer_snapshot::decode(&content).is_ok() {
        disk.open(&path, OpenOptions::WRITE)?.sync_all()?;
        disk.sync_dir(dir)?;
    } else {
        content = snapshot_at(disk, dir, segments, offset)?;
        disk.write_file_atomic(&path, &content)?;
    }
    write_spare(disk, dir, offset, &content);
    Ok(())
}
