//! The producer snapshots in a partition's directory.
//!
//! Every snapshot can be rebuilt from an earlier one, except the first of a log whose earlier records are offloaded. That
//! one has a spare: its offset, followed by its content.

use std::io;
use std::path::Path;

use levada_env::{Disk, OpenOptions};

use crate::producer_snapshot;
use crate::producer_state::ProducerStates;
use crate::segment::{SNAPSHOT_SUFFIX, file_name, ignore_missing, parse_file_name};

const SPARE_FILE: &str = "producers-checkpoint";
/// The maximum size of a file that is read.
pub(super) const FILE_LIMIT: u64 = 1 << 30;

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

/// The producer state at `offset`, or `None` if its snapshot is missing or damaged.
pub(super) fn read_snapshot(disk: &dyn Disk, dir: &Path, offset: i64) -> io::Result<Option<ProducerStates>> {
    for (name, prefix) in [(&*file_name(offset, SNAPSHOT_SUFFIX), &[][..]), (SPARE_FILE, &offset.to_be_bytes()[..])] {
        let path = dir.join(name);
        let content = match disk.read_file(&path, FILE_LIMIT) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            content => content?,
        };
        match content.strip_prefix(prefix).map(producer_snapshot::decode) {
            Some(Ok(producers)) => return Ok(Some(producers)),
            Some(Err(reason)) => tracing::warn!(path = %path.display(), reason, "skipping a damaged producer snapshot"),
            None => {}
        }
    }
    Ok(None)
}

/// Writes the spare of a durable snapshot. A failure is only logged, because a full disk must still offload segments.
pub(super) fn write_spare(disk: &dyn Disk, dir: &Path, offset: i64, snapshot: &[u8]) {
    let (path, content) = (dir.join(SPARE_FILE), [&offset.to_be_bytes()[..], snapshot].concat());
    if let Err(error) = disk.open(&path, OpenOptions::REPLACE).and_then(|file| file.write_all_at(&content, 0)) {
        tracing::debug!(path = %path.display(), %error, "cannot write the spare producer snapshot");
    }
}
