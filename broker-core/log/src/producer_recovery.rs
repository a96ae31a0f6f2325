//! Rebuilds the producer state from snapshots and batches, at startup and after a truncation.

use std::io;
use std::path::Path;
use std::sync::Arc;

use levada_env::{Disk, Instant, OpenOptions};
use levada_wire::records::control::EndTxnMarker;

use crate::producer_snapshot;
use crate::producer_state::ProducerStates;
use crate::segment::{
    SNAPSHOT_SUFFIX, ScannedBatch, Segment, file_name, ignore_missing, is_damage, parse_file_name, read_batch,
};
use crate::transactions::{Transactions, marker_of};

/// Removes the snapshots whose offsets `keep` rejects, and returns the offsets of the others.
pub(super) fn retain_snapshots(disk: &dyn Disk, dir: &Path, keep: impl Fn(i64) -> bool) -> io::Result<Vec<i64>> {
    let mut kept = Vec::new();
    for entry in disk.read_dir(dir)? {
        match parse_file_name(&entry.name) {
            Some((offset, SNAPSHOT_SUFFIX)) if keep(offset) => kept.push(offset),
            Some((_, SNAPSHOT_SUFFIX)) => ignore_missing(disk.remove_file(&dir.join(&entry.name)))?,
            _ => {}
        }
    }
    Ok(kept)
}

/// Loads the producer state at `log_end` from the newest readable snapshot and the batches after it. Snapshots past
/// `log_end` are removed. The indexes of aborted transactions are rebuilt from `indexed` on, where they may be
/// incomplete.
pub(super) fn load_producers(
    disk: &dyn Disk,
    dir: &Path,
    segments: &[Arc<Segment>],
    log_end: i64,
    indexed: i64,
    now: Instant,
) -> io::Result<ProducerStates> {
    let mut snapshots = retain_snapshots(disk, dir, |offset| offset <= log_end)?;
    let log_start = segments.first().map_or(0, |segment| segment.base_offset);
    let (mut producers, mut from) = (ProducerStates::default(), log_start);
    snapshots.sort_unstable();
    let newer = snapshots.split_off(snapshots.partition_point(|offset| *offset <= indexed));
    while let Some(offset) = snapshots.pop() {
        let path = dir.join(file_name(offset, SNAPSHOT_SUFFIX));
        let content = disk.read_file(&path, 1 << 30)?;
        match producer_snapshot::decode(&content) {
            Ok(states) => {
                (producers, from) = (states, offset.max(log_start));
                break;
            }
            Err(reason) => {
                tracing::warn!(path = %path.display(), reason, "skipping a damaged producer snapshot");
                disk.remove_file(&path)?;
            }
        }
    }
    // Keep one snapshot per segment, for truncation. The others were taken at a shutdown and are obsolete.
    for offset in snapshots.into_iter().chain(newer) {
        if !segments.iter().any(|segment| segment.base_offset == offset) {
            disk.remove_file(&dir.join(file_name(offset, SNAPSHOT_SUFFIX)))?;
        }
    }
    replay(&mut producers, segments, from, log_end)?;
    producers.seen_at(now);
    Ok(producers)
}

/// The snapshot of the producer state at `offset`, where a segment begins. If its file is missing or damaged, the state
/// is rebuilt from an earlier one. No file is changed.
pub(super) fn snapshot_at(disk: &dyn Disk, dir: &Path, segments: &[Arc<Segment>], offset: i64) -> io::Result<Vec<u8>> {
    let (mut producers, mut from) = (ProducerStates::default(), 0);
    for base_offset in segments.iter().rev().map(|segment| segment.base_offset).filter(|base| *base <= offset) {
        let content = match disk.read_file(&dir.join(file_name(base_offset, SNAPSHOT_SUFFIX)), 1 << 30) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            content => content?,
        };
        if let Ok(states) = producer_snapshot::decode(&content) {
            (producers, from) = (states, base_offset);
            break;
        }
    }
    for segment in segments.iter().filter(|segment| (from..offset).contains(&segment.base_offset)) {
        for found in segment.scan(0, segment.size())? {
            let found = match found {
                Err(error) if is_damage(&error) => break,
                found => found?,
            };
            let marker = if found.header.is_control() { marker_at(segment, &found)? } else { None };
            producers.update(&found.header, marker, None);
        }
    }
    Ok(producer_snapshot::encode(&producers))
}

/// Makes the snapshot at `offset` durable, before the segments from which it could be rebuilt are offloaded (invariant 5).
/// An intact one needs no space.
pub(super) fn store_snapshot(disk: &dyn Disk, dir: &Path, segments: &[Arc<Segment>], offset: i64) -> io::Result<()> {
    let path = dir.join(file_name(offset, SNAPSHOT_SUFFIX));
    if disk.read_file(&path, 1 << 30).is_ok_and(|content| producer_snapshot::decode(&content).is_ok()) {
        disk.open(&path, OpenOptions::WRITE)?.sync_all()?;
        return disk.sync_dir(dir);
    }
    disk.write_file_atomic(&path, &snapshot_at(disk, dir, segments, offset)?)
}

fn replay(producers: &mut ProducerStates, segments: &[Arc<Segment>], from: i64, log_end: i64) -> io::Result<()> {
    let first = segments.partition_point(|segment| segment.base_offset <= from).saturating_sub(1);
    let transactions = Transactions::of(producers);
    for segment in segments.iter().skip(first) {
        if from >= log_end {
            break;
        }
        segment.with_aborted(|aborted| aborted.cut(from))?;
        let size = segment.size();
        let start = match segment.find_offset(from, size) {
            Ok(found) => found.map_or(size, |found| found.position),
            Err(error) if is_damage(&error) => continue,
            Err(error) => return Err(error),
        };
        for found in segment.scan(start, size)? {
            match found {
                Ok(found) if found.header.base_offset >= from => {
                    let marker = if found.header.is_control() { marker_at(segment, &found)? } else { None };
                    let step = producers.update(&found.header, marker, None).and_then(|update| update.step);
                    if let Some(aborted) = step.and_then(|step| transactions.publish(&step)) {
                        segment.with_aborted(|index| index.push(aborted))?;
                    }
                }
                Ok(_) => {}
                Err(error) if is_damage(&error) => break,
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

/// The marker of a control batch on disk, or `None` if the batch is damaged.
fn marker_at(segment: &Segment, found: &ScannedBatch) -> io::Result<Option<EndTxnMarker>> {
    match read_batch(segment, found) {
        Ok(batch) => Ok(marker_of(&found.header, &batch.to_bytes())),
        Err(error) if is_damage(&error) => Ok(None),
        Err(error) => Err(error),
    }
}
