//! Groups entries by their hash in bounded memory (invariant 9). They are partitioned into one file by the first byte of the
//! hash, and each partition is sorted. One that is too large for that is partitioned again by the next byte.

use crate::{entry::Entry, host::SpillFile};
use levada_connector_api::{ConnectorError, Result};
use std::{io, rc::Rc};

const PARTITIONS: usize = 256;
/// The size at which a partition's buffer is written.
const BLOCK_BYTES: usize = 48 << 10;
/// The size of the largest partition that is sorted in memory.
const SORT_BYTES: usize = 16 << 20;
/// The bytes that are written between two checks of the free disk space.
const CHECK_BYTES: u64 = 16 << 20;

#[derive(Default)]
struct Partition {
    buffer: Vec<u8>,
    /// The position and length of each block in the file.
    blocks: Vec<(u64, usize)>,
    first_hash: Option<u128>,
    /// Whether its entries have several hashes.
    is_mixed: bool,
}

/// Entries that wait to be grouped.
pub(crate) struct Spill {
    file: Rc<SpillFile>,
    /// The position of the next block.
    end: u64,
    /// The position at which the free space is checked again.
    check_at: u64,
    /// The index of the hash's byte that selects the partition.
    depth: usize,
    partitions: Vec<Partition>,
    sort_bytes: usize,
}

fn failed(error: io::Error) -> ConnectorError {
    ConnectorError::fatal(format!("the run's spill file in the data directory cannot be used: {error}"))
}

impl Spill {
    pub(crate) fn new(file: SpillFile) -> Self {
        Self::within(Rc::new(file), 0, 0, SORT_BYTES)
    }

    fn within(file: Rc<SpillFile>, start: u64, depth: usize, sort_bytes: usize) -> Self {
        let partitions = (0..PARTITIONS).map(|_| Partition::default()).collect();
        Self { file, end: start, check_at: start, depth, partitions, sort_bytes }
    }

    pub(crate) fn push(&mut self, entry: &Entry<'_>) -> Result<()> {
        let Partition { buffer, blocks, first_hash, is_mixed } =
            &mut self.partitions[usize::from(entry.hash.to_be_bytes()[self.depth])];
        *is_mixed |= *first_hash.get_or_insert(entry.hash) != entry.hash;
        entry.encode(buffer);
        if buffer.len() < BLOCK_BYTES {
            return Ok(());
        }
        if self.end >= self.check_at {
            // The broker's logs are on the same disk (invariant 10).
            if !(self.file.has_room)() {
                return Err(ConnectorError::fatal(
                    "the run's spill file would fill the disk of the data directory; free some space, or verify one table at a time",
                ));
            }
            self.check_at = self.end + CHECK_BYTES;
        }
        self.file.file.write_all_at(buffer, self.end).map_err(failed)?;
        blocks.push((self.end, buffer.len()));
        self.end += buffer.len() as u64;
        buffer.clear();
        buffer.shrink_to(2 * BLOCK_BYTES);
        Ok(())
    }

    /// Passes all entries to `each`. Those of one hash are adjacent, and in the order in which they were pushed.
    pub(crate) fn grouped(&self, each: &mut dyn FnMut(Entry<'_>) -> Result<()>) -> Result<()> {
        let (mut kept, mut order) = (Vec::new(), Vec::new());
        for partition in &self.partitions {
            if !partition.is_mixed {
                self.read(partition, |bytes| decoded(bytes).try_for_each(|(entry, _)| each(entry)))?;
            } else if partition.blocks.iter().map(|(_, length)| length).sum::<usize>() > self.sort_bytes {
                (kept, order) = (Vec::new(), Vec::new());
                // Its hashes differ in a later byte, so the depth stays below their length.
                let mut finer = Self::within(Rc::clone(&self.file), self.end, self.depth + 1, self.sort_bytes);
                self.read(partition, |bytes| decoded(bytes).try_for_each(|(entry, _)| finer.push(&entry)))?;
                finer.grouped(each)?;
            } else {
                kept.clear();
                self.read(partition, |bytes| {
                    kept.extend_from_slice(bytes);
                    Ok(())
                })?;
                order.clear();
                order
                    .extend(decoded(&kept).map(|(entry, start)| ((entry.hash >> 64) as u64, entry.hash as u64, start)));
                order.sort_unstable();
                let mut entries = order.iter().filter_map(|(_, _, start)| Entry::decode(&kept[*start..]));
                entries.try_for_each(|(entry, _)| each(entry))?;
            }
        }
        Ok(())
    }

    fn read(&self, partition: &Partition, mut each: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let mut block = Vec::new();
        for (position, length) in &partition.blocks {
            block.resize(*length, 0);
            self.file.file.read_exact_at(&mut block, *position).map_err(failed)?;
            each(&block)?;
        }
        each(&partition.buffer)
    }
}

/// Each entry of `bytes`, with its position.
fn decoded(bytes: &[u8]) -> impl Iterator<Item = (Entry<'_>, usize)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let (entry, length) = Entry::decode(&bytes[end..])?;
        end += length;
        Some((entry, end - length))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Origin;
    use levada_env::{Disk, OpenOptions, RealDisk};

    fn spill(name: &str, has_room: bool) -> Spill {
        let path = std::env::temp_dir().join(format!("levada-spill-{name}-{}", std::process::id()));
        let file = RealDisk::new().open(&path, OpenOptions::REPLACE).unwrap();
        RealDisk::new().remove_file(&path).unwrap();
        Spill { sort_bytes: 100_000, ..Spill::new(SpillFile { file, has_room: Box::new(move || has_room) }) }
    }

    fn entry(hash: u128, number: usize) -> Entry<'static> {
        Entry { hash, origin: Origin::Early, table: number, digests: &[7; 8], detail: b"{}" }
    }

    #[test]
    fn groups_keep_their_order_in_partitions_of_any_size() {
        // Half of the entries have one hash, and some others differ from it only in the last byte.
        let hash = |number: usize| match number % 4 {
            1 => (number % 200) as u128,
            3 => ((number % 1000) as u128) << 112 | 1 << 127,
            _ => 0,
        };
        let (mut spill, mut seen) = (spill("order", true), Vec::new());
        (0..30_000).for_each(|number| spill.push(&entry(hash(number), number)).unwrap());
        let note = &mut |entry: Entry<'_>| {
            seen.push((entry.hash, entry.table));
            Ok(())
        };
        spill.grouped(note).unwrap();
        let mut expected: Vec<_> = (0..30_000).map(|number| (hash(number), number)).collect();
        expected.sort_unstable();
        assert!(seen == expected);
    }

    #[test]
    fn it_fails_instead_of_filling_the_disk() {
        let mut spill = spill("full", false);
        let error = (0..30_000).try_for_each(|number| spill.push(&entry(0, number))).unwrap_err();
        assert!(error.message.contains("would fill the disk") && spill.end == 0, "{error}");
    }
}
