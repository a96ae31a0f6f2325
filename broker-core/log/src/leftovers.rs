//! Cleans up what an interrupted deletion, compaction or replacement left in a partition's directory, before the
//! partition is opened.
//!
//! `.deleted` files were due for removal, and `.cleaned` files are incomplete copies of segments that still exist: both
//! are removed. A `.log.swap` file, from a merge here or in Kafka, is complete and durable, and some of the segments that
//! it replaces may be gone already, so the replacement is completed.

use std::io;
use std::path::Path;

use levada_env::disk::FileKind;
use levada_env::{Disk, OpenOptions};

use crate::aborted;
use crate::segment::{
    CLEANED_SUFFIX, DELETED_SUFFIX, HeaderScan, LOG_SUFFIX, SEGMENT_SUFFIXES, SWAP_SUFFIX, TXN_INDEX_SUFFIX, file_name,
    ignore_missing, is_damage, parse_file_name,
};

/// Left by a checkpoint that was being replaced.
const TEMPORARY_SUFFIX: &str = ".tmp";

/// The suffixes of leftover files. None remains after the cleanup.
const SUFFIXES: [&str; 4] = [DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX, TEMPORARY_SUFFIX];

/// Cleans up the directory and returns the names of its files.
pub(super) fn clear(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    let names = files(disk, dir)?;
    if !names.iter().any(|name| is_leftover(name)) {
        return Ok(names);
    }
    let base_of = |name: &String, suffix: &str| parse_file_name(name.strip_suffix(suffix)?).map(|(base, _)| base);
    // Kafka may split one segment into several files. No swap is completed while one of those files is incomplete.
    // A swap for an existing segment is no later part of a split, and may hold the only copy of merged records.
    let unfinished = names.iter().filter_map(|name| base_of(name, CLEANED_SUFFIX)).min().unwrap_or(i64::MAX);
    let log_swap = format!("{LOG_SUFFIX}{SWAP_SUFFIX}");
    for base in names.iter().filter(|name| name.ends_with(&log_swap)).filter_map(|name| base_of(name, SWAP_SUFFIX)) {
        if base < unfinished || (base > unfinished && names.contains(&file_name(base, LOG_SUFFIX))) {
            complete(disk, dir, &names, base)?;
        }
    }
    let (leftovers, kept) = files(disk, dir)?.into_iter().partition(|name| is_leftover(name));
    let leftovers: Vec<String> = leftovers;
    for name in leftovers {
        disk.remove_file(&dir.join(name))?;
    }
    Ok(kept)
}

fn is_leftover(name: &str) -> bool {
    SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

fn files(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    let entries = disk.read_dir(dir)?.into_iter();
    Ok(entries.filter(|entry| entry.kind == FileKind::File).map(|entry| entry.name).collect())
}

/// Replaces the segments that the swap file covers. It is safe to repeat after a crash.
fn complete(disk: &dyn Disk, dir: &Path, names: &[String], base: i64) -> io::Result<()> {
    let path = |base, suffix: &str| dir.join(file_name(base, suffix));
    let swap = path(base, &format!("{LOG_SUFFIX}{SWAP_SUFFIX}"));
    let end = match end_offset(disk, &swap, base) {
        // The file may be intact, so the next attempt must find it again.
        Err(error) if !is_damage(&error) => return Err(error),
        end => end,
    };
    if let Err(error) = &end
        && disk.exists(&path(base, LOG_SUFFIX))
    {
        tracing::error!(path = %swap.display(), %error, "a replacement is damaged, keeping the original segments");
        return Ok(());
    }
    // If the original is gone, a damaged replacement is better than nothing. It is verified like any segment.
    let end = end.unwrap_or(base);
    tracing::warn!(path = %swap.display(), end, "completing an interrupted replacement of segments");
    let logs = names.iter().filter_map(|name| parse_file_name(name)).filter(|(_, suffix)| *suffix == LOG_SUFFIX);
    swap_in(disk, dir, base, logs.map(|(other, _)| other).filter(|other| (base..end).contains(other)))
}

/// Puts the swap files of `base` in place of the `replaced` segments. It is safe to repeat after a crash.
pub(super) fn swap_in(disk: &dyn Disk, dir: &Path, base: i64, replaced: impl Iterator<Item = i64>) -> io::Result<()> {
    let path = |base, suffix: &str| dir.join(file_name(base, suffix));
    let swap = |suffix: &str| path(base, &format!("{suffix}{SWAP_SUFFIX}"));
    for other in replaced.filter(|other| *other != base).chain([base]) {
        for suffix in SEGMENT_SUFFIXES.iter().filter(|suffix| other != base || **suffix != LOG_SUFFIX) {
            ignore_missing(disk.remove_file(&path(other, suffix)))?;
        }
    }
    // The index of aborted transactions is copied, not renamed, because a repetition needs it again (invariant 6).
    let aborted = disk.read_file(&swap(TXN_INDEX_SUFFIX), aborted::FILE_LIMIT);
    ignore_missing(aborted.and_then(|index| disk.write_file_atomic(&path(base, TXN_INDEX_SUFFIX), &index)))?;
    disk.sync_dir(dir)?;
    disk.rename(&swap(LOG_SUFFIX), &path(base, LOG_SUFFIX))?;
    disk.sync_dir(dir)?;
    ignore_missing(disk.remove_file(&swap(TXN_INDEX_SUFFIX)))
}

/// The offset after the last batch of a log file. Fails if the file is damaged or empty.
fn end_offset(disk: &dyn Disk, path: &Path, base: i64) -> io::Result<i64> {
    let file = disk.open(path, OpenOptions::READ)?;
    let size = file.len()?;
    let mut end = base;
    for found in HeaderScan::new(file, 0, size) {
        end = found?.header.next_offset();
    }
    if end == base { Err(io::Error::new(io::ErrorKind::InvalidData, "it has no batch")) } else { Ok(end) }
}
