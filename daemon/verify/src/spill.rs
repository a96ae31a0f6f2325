//! Groups entries by their hash in bounded memory (invariant 9): they are partitioned into one file, and sorted one partition
//! at a time.

use crate::entry::Entry;
use levada_connector_api::{ConnectorError, Result};
use levada_env::DiskFile;
use std::{io, sync::Arc};

const PARTITIONS: usize = 256;
/// The size at which a partition's buffer is written.
const BLOCK_BYTES: usize = 48 << 10;
/// A larger partition is sorted in several passes.
const SORT_BYTES: usize = 32 << 20;

#[derive(Default)]
struct Partition {
    buffer: Vec<u8>,
    /// The position and length of each block in the file.
    blocks: Vec<(u64, usize)>,
}

/// Entries that wait to be grouped.
pub(crate) struct Spill {
    file: Arc<dyn DiskFile>,
    length: u64,
    partitions: Vec<Partition>,
    sort_bytes: usize,
}

fn failed(error: io::Error) -> ConnectorError {
    ConnectorError::retriable(format!("the run's spill file in the data directory cannot be used: {error}"))
}

impl Spill {
    pub(crate) fn new(file: Arc<dyn DiskFile>) -> Self {
        let partitions = (0..PARTITIONS).map(|_| Partition::default()).collect();
        Self { file, length: 0, partitions, sort_bytes: SORT_BYTES }
    }

    pub(crate) fn push(&mut self, entry: &Entry<'_>) -> Result<()> {
        let Partition { buffer, blocks } = &mut self.partitions[(entry.hash >> 120) as usize];
        entry.encode(buffer);
        if buffer.len() >= BLOCK_BYTES {
            self.file.write_all_at(buffer, self.length).map_err(failed)?;
            blocks.push((self.length, buffer.len()));
            self.length += buffer.len() as u64;
            buffer.clear();
            buffer.shrink_to(2 * BLOCK_BYTES);
        }
        Ok(())
    }

    /// Passes the entries of each hash to `each`, in the order in which they were pushed.
    pub(crate) fn groups(&self, mut each: impl FnMut(&[Entry<'_>]) -> Result<()>) -> Result<()> {
        let (mut block, mut kept) = (Vec::new(), Vec::new());
        for Partition { buffer, blocks } in &self.partitions {
            let passes = (blocks.iter().map(|(_, length)| length).sum::<usize>() / self.sort_bytes + 1) as u64;
            for pass in 0..passes {
                kept.clear();
                let mut keep = |bytes: &[u8]| {
                    decoded(bytes)
                        .filter(|entry| entry.hash as u64 % passes == pass)
                        .for_each(|entry| entry.encode(&mut kept));
                };
                for (position, length) in blocks {
                    block.resize(*length, 0);
                    self.file.read_exact_at(&mut block, *position).map_err(failed)?;
                    keep(&block);
                }
                keep(buffer);
                let mut entries: Vec<_> = decoded(&kept).collect();
                entries.sort_by_key(|entry| entry.hash);
                entries.chunk_by(|one, other| one.hash == other.hash).try_for_each(&mut each)?;
            }
        }
        Ok(())
    }
}

fn decoded(mut bytes: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || {
        let (entry, length) = Entry::decode(bytes)?;
        bytes = &bytes[length..];
        Some(entry)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Origin;
    use levada_env::{Disk, OpenOptions, RealDisk};

    #[test]
    fn groups_keep_their_order_across_blocks_and_passes() {
        let (disk, path) = (RealDisk::new(), std::env::temp_dir().join(format!("levada-spill-{}", std::process::id())));
        let mut spill = Spill { sort_bytes: 100_000, ..Spill::new(disk.open(&path, OpenOptions::REPLACE).unwrap()) };
        disk.remove_file(&path).unwrap();
        for number in 0..30_000 {
            let hash = (number % 1000) as u128 | ((number % 2) as u128) << 127;
            spill.push(&Entry { hash, origin: Origin::Early, table: number, digests: &[7; 8], detail: b"{}" }).unwrap();
        }
        let mut groups = 0;
        let check = |group: &[Entry<'_>]| {
            groups += 1;
            assert!(group.iter().map(|entry| entry.table).eq((group[0].table..30_000).step_by(1000)));
            Ok(())
        };
        spill.groups(check).unwrap();
        assert_eq!(groups, 1000);
    }
}
