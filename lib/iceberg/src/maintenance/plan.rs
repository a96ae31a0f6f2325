//! Decides which files to rewrite, from their manifest entries alone.

use crate::{Content, DataFile, LiveFile, LiveFiles, Partition, data_file::FileId, tiers};
use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// The minimum cost of a row, in bytes: it has to be moved, and the writer has to index it again.
const ROW_BYTES: u64 = 16;
/// Up to this many bytes are cheap to rewrite, even if the files differ greatly in size. The partitions that have
/// several files share this budget.
const CHEAP_BYTES: u64 = 2 << 20;
const MIN_CHEAP_BYTES: u64 = 64 << 10;
/// Small data files are merged once they and their delete files reach this number.
const FILES_TO_MERGE: usize = 4;
/// A merge of more bytes waits for this many files, unless its result is large enough to stay. While a task catches up,
/// each row is then rewritten only once.
const COSTLY_BYTES: u64 = 8 << 20;
const COSTLY_FILES_TO_MERGE: usize = 10;
/// The delete files of a data file are merged once this many have a similar size, or together have at most
/// `CHEAP_POSITIONS` positions.
const DELETE_FILES_TO_MERGE: usize = 3;
const CHEAP_POSITIONS: u64 = 32_768;
/// The maximum number of files that one step opens, apart from the delete files of its first data file.
const MAX_INPUT_FILES: usize = 1000;

/// The work of one step.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The live rows of each group become one file in the group's partition.
    pub data: Vec<Vec<LiveFile>>,
    /// For each data file, the delete files listed here become one.
    pub deletes: Vec<LiveFile>,
    /// Whether the budget may have left work for another step.
    pub is_partial: bool,
}

/// Delete files for several data files do not say how many rows they delete from each, and are not counted.
pub(super) fn deleted_rows(file: &LiveFile) -> u64 {
    let exclusive = file.deletes.iter().filter(|delete| delete.only_target().is_some());
    exclusive.map(|delete| delete.record_count).fold(0, u64::saturating_add).min(file.file.record_count)
}

/// The share of `bytes` that belongs to live rows.
fn live_share(file: &LiveFile, bytes: u64) -> u64 {
    let rows = file.file.record_count;
    (u128::from(bytes) * u128::from(rows - deleted_rows(file)) / u128::from(rows.max(1))) as u64
}

fn cost(file: &LiveFile) -> u64 {
    live_share(file, file.file.size_bytes.max(file.file.record_count.saturating_mul(ROW_BYTES)))
}

/// Whether a file can be rewritten. A file with equality deletes cannot: it would get a new sequence number, and the
/// deletes would stop applying to its rows.
fn is_rewritable(file: &LiveFile) -> bool {
    file.file.is_readable() && !file.has_equality_deletes() && file.deletes.iter().all(|delete| delete.is_readable())
}

fn file_count(files: &[&LiveFile]) -> usize {
    files.iter().map(|file| 1 + file.deletes.len()).sum()
}

/// What the step may still read.
struct Budget {
    bytes: u64,
    files: usize,
    is_exceeded: bool,
}

impl Budget {
    fn new(bytes: u64) -> Self {
        Self { bytes, files: MAX_INPUT_FILES, is_exceeded: false }
    }

    fn spend(&mut self, bytes: u64, files: usize) -> bool {
        let affordable = bytes <= self.bytes && (files <= self.files || self.files == MAX_INPUT_FILES);
        if affordable {
            (self.bytes, self.files) = (self.bytes - bytes, self.files.saturating_sub(files));
        }
        self.is_exceeded |= !affordable;
        affordable
    }
}

impl Plan {
    /// Delete files are merged only with `merges_deletes`. Format version 3 merges them with each deletion vector.
    /// A data file that `has_many_deletes` is rewritten whatever its size.
    pub(super) fn new(
        live: &LiveFiles,
        max_bytes: u64,
        target_file_bytes: u64,
        has_many_deletes: &dyn Fn(&LiveFile) -> bool,
        merges_deletes: bool,
    ) -> Self {
        let mut partitions: HashMap<(i32, &Partition), Vec<&LiveFile>> = HashMap::new();
        for file in live.data.iter().filter(|file| is_rewritable(file)) {
            partitions.entry((file.file.spec_id, &file.file.partition)).or_default().push(file);
        }
        let mut partitions: Vec<_> = partitions.into_values().collect();
        partitions.sort_by_cached_key(|files| (Reverse(file_count(files)), files[0].sequence_number));
        let fragmented = partitions.iter().filter(|files| files.len() > 1).count() as u64;
        let cheap_bytes = (CHEAP_BYTES / fragmented.max(1)).max(MIN_CHEAP_BYTES);
        let (mut plan, mut budget) = (Self::default(), Budget::new(max_bytes));
        for files in partitions {
            plan.add_partition(files, cheap_bytes, max_bytes.min(target_file_bytes), has_many_deletes, &mut budget);
        }
        // A file that exceeds the budget of any step would never be rewritten, so each step takes one such file.
        let is_oversized = |file: &&LiveFile| cost(file) > max_bytes && has_many_deletes(file) && is_rewritable(file);
        let oversized = live.data.iter().filter(is_oversized).max_by_key(|file| deleted_rows(file));
        plan.data.extend(oversized.map(|file| vec![file.clone()]));

        let rewritten = plan.rewritten();
        let kept = live.data.iter().filter(|file| merges_deletes && !rewritten.contains(file.file.path.as_str()));
        plan.deletes = kept.filter_map(|file| deletes_to_merge(file, &mut budget)).collect();

        plan.is_partial = oversized.is_some() || budget.is_exceeded || budget.bytes <= max_bytes / 2;
        plan
    }

    /// Rewrites files with any deleted row, or with a field for which `is_dropped` holds. The first one may exceed the
    /// budget, so that each step makes progress.
    pub(super) fn erasing(
        live: &LiveFiles,
        is_dropped: impl Fn(i32) -> bool,
        last_sequence_number: i64,
        max_bytes: u64,
    ) -> Self {
        let is_due = |file: &&LiveFile| {
            let has_hidden_values =
                !file.deletes.is_empty() || file.file.metrics.column_sizes.iter().any(|(id, _)| is_dropped(*id));
            file.sequence_number <= last_sequence_number && has_hidden_values && is_rewritable(file)
        };

        let mut plan = Self::default();
        let mut budget = Budget::new(max_bytes);
        for file in live.data.iter().filter(is_due) {
            if budget.spend(cost(file), 1 + file.deletes.len()) || plan.data.is_empty() {
                plan.data.push(vec![file.clone()]);
            }
        }
        plan
    }

    fn rewritten(&self) -> HashSet<&str> {
        self.data.iter().flatten().map(|file| file.file.path.as_str()).collect()
    }

    /// The files that the plan's commit removes from `live`: its inputs, and the position deletes that then apply to
    /// nothing.
    pub(super) fn replaced(&self, live: &LiveFiles) -> HashSet<FileId> {
        let rewritten = self.rewritten();
        let kept = live.data.iter().filter(|file| !rewritten.contains(file.file.path.as_str()));
        let needed: HashSet<FileId> = kept.flat_map(|file| &file.deletes).map(|file| file.id()).collect();
        let is_obsolete =
            |file: &&Arc<DataFile>| file.content == Content::PositionDeletes && !needed.contains(&file.id());
        let (data, merged) = (self.data.iter().flatten(), self.deletes.iter().flat_map(|file| &file.deletes));
        let files = data.map(|file| &file.file).chain(merged).chain(live.deletes.iter().filter(is_obsolete));
        files.map(|file| file.id()).collect()
    }

    fn add_partition(
        &mut self,
        mut files: Vec<&LiveFile>,
        cheap_bytes: u64,
        file_bytes: u64,
        has_many_deletes: &dyn Fn(&LiveFile) -> bool,
        budget: &mut Budget,
    ) {
        files.sort_by_key(|file| cost(file));
        let small = files.iter().map(|file| cost(file)).take_while(|cost| *cost < file_bytes / 2);
        let mut count = tiers::mergeable(small, 0, cheap_bytes, file_bytes.min(budget.bytes));
        let merged_bytes: u64 = files[..count].iter().map(|file| cost(file)).sum();
        // Delete files count toward the threshold only if the rewrite is cheap. Otherwise they are merged with each
        // other.
        let pieces = if merged_bytes <= cheap_bytes { file_count(&files[..count]) } else { count };
        // In PyIceberg, a single delete slows down the read of every row of its file, so a small partition is rewritten
        // to remove all deletes.
        let clears_deletes = count == files.len() && pieces > count;
        // Merge fewer files if the result is large enough. Three files of just under half the target size would never
        // fit with a fourth.
        let is_full = count > 1 && merged_bytes >= file_bytes / 2;
        let needed = if merged_bytes > COSTLY_BYTES { COSTLY_FILES_TO_MERGE } else { FILES_TO_MERGE };
        if pieces < needed && !clears_deletes && !is_full {
            count = 0;
        }
        let mut affordable = |file: &&LiveFile| budget.spend(cost(file), 1 + file.deletes.len());
        let mut merged: Vec<&LiveFile> = files[..count].iter().copied().take_while(&mut affordable).collect();
        let mut bytes: u64 = merged.iter().map(|file| cost(file)).sum();
        let rest = &files[merged.len()..];
        for file in rest.iter().copied().filter(|file| has_many_deletes(file)).filter(&mut affordable) {
            if bytes + cost(file) <= file_bytes {
                bytes += cost(file);
                merged.push(file);
            } else {
                self.data.push(vec![file.clone()]);
            }
        }
        if file_count(&merged) > 1 {
            // Rows keep their order of arrival, which keeps the bounds of row groups narrow.
            merged.sort_by_key(|file| file.sequence_number);
            self.data.push(merged.into_iter().cloned().collect());
        }
    }
}

fn deletes_to_merge(file: &LiveFile, budget: &mut Budget) -> Option<LiveFile> {
    let mut deletes: Vec<_> =
        file.deletes.iter().filter(|it| it.only_target().is_some() && it.is_readable()).cloned().collect();
    deletes.sort_by_key(|delete| delete.record_count);
    let sizes = deletes.iter().take(budget.files).map(|delete| delete.record_count);
    deletes.truncate(tiers::mergeable(sizes, 0, CHEAP_POSITIONS, budget.bytes / ROW_BYTES));
    let bytes = deletes.iter().map(|delete| delete.record_count * ROW_BYTES).sum();
    (deletes.len() >= DELETE_FILES_TO_MERGE && budget.spend(bytes, deletes.len())).then(|| LiveFile {
        file: Arc::clone(&file.file),
        sequence_number: file.sequence_number,
        deletes,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_file::PARQUET;

    /// A table of which only the manifest entries exist. A row takes 40 bytes.
    #[derive(Default)]
    struct Simulation {
        live: LiveFiles,
        files: i64,
        rewritten_rows: u64,
    }

    impl Simulation {
        fn file(&mut self, record_count: u64, target: Option<&DataFile>) -> Arc<DataFile> {
            self.files += 1;
            Arc::new(DataFile {
                content: if target.is_some() { Content::PositionDeletes } else { Content::Data },
                path: self.files.to_string(),
                format: PARQUET.to_owned(),
                record_count,
                size_bytes: record_count * 40,
                referenced_data_file: target.map(|file| file.path.clone()),
                ..DataFile::default()
            })
        }

        fn append(&mut self, rows: u64) {
            let file = self.file(rows, None);
            self.live.data.push(LiveFile { file, sequence_number: self.files, deletes: Vec::new() });
        }

        fn delete(&mut self, index: usize, rows: u64) {
            let target = Arc::clone(&self.live.data[index].file);
            let delete = self.file(rows, Some(&target));
            self.live.data[index].deletes.push(delete);
        }

        /// Replaces one row in `one_in` of every file.
        fn upsert(&mut self, one_in: u64) {
            let counts: Vec<u64> = self.live.data.iter().map(|file| live_rows(file).div_ceil(one_in)).collect();
            for (index, rows) in counts.iter().enumerate() {
                self.delete(index, *rows);
            }
            self.append(counts.iter().sum());
        }

        fn maintain(&mut self) {
            let has_many_deletes = |file: &LiveFile| deleted_rows(file) * 100 >= file.file.record_count * 30;
            let plan = Plan::new(&self.live, 64 << 20, 512 << 20, &has_many_deletes, true);
            assert!(plan.data.iter().flatten().map(cost).sum::<u64>() <= 64 << 20);
            for group in plan.data {
                self.live.data.retain(|file| group.iter().all(|rewritten| rewritten.file.path != file.file.path));
                let rows = group.iter().map(live_rows).sum();
                self.rewritten_rows += rows;
                self.append(rows);
            }
            for merged in plan.deletes {
                let index = self.live.data.iter().position(|file| file.file.path == merged.file.path).unwrap();
                self.live.data[index].deletes.retain(|delete| !merged.deletes.contains(delete));
                self.delete(index, deleted_rows(&merged));
            }
        }
    }

    fn live_rows(file: &LiveFile) -> u64 {
        file.file.record_count - deleted_rows(file)
    }

    #[test]
    fn a_large_table_keeps_few_files_through_1000_upserts() {
        for one_in in [10_000, 200, 20] {
            let (mut table, mut max) = (Simulation::default(), (0, 0));
            (0..10).for_each(|_| table.append(1_000_000));
            for _ in 0..1000 {
                table.upsert(one_in);
                table.maintain();
                let deletes = table.live.data.iter().map(|file| file.deletes.len()).sum::<usize>();
                max = (max.0.max(table.live.data.len()), max.1.max(deletes));
            }
            // The ten large files, and the small ones that wait for a costly merge.
            assert!(max.0 <= 10 + COSTLY_FILES_TO_MERGE && max.1 <= 50, "one in {one_in}: {max:?}");
        }
    }

    #[test]
    fn appended_files_grow_without_many_rewrites() {
        let mut table = Simulation::default();
        table.append(1);
        for _ in 0..1000 {
            table.append(100_000);
            table.maintain();
            assert!(table.live.data.iter().filter(|file| file.file.size_bytes < 32 << 20).count() <= 10);
        }
        assert!(table.rewritten_rows <= 101_000_000, "{}", table.rewritten_rows);
    }
}
