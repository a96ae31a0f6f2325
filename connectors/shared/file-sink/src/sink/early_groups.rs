//! Decides whether a Parquet file ends a row group early to free memory. Pure.
//!
//! Spilled rows are written twice, and those of a row group only once. But the file's footer describes each column of each
//! row group, and stays in memory until the file is complete. So footers have a limit of their own (invariant 9).

/// Smaller buffers are spilled, because their row groups would slow readers down. With the default memory, the largest
/// buffers are freed until 8 MiB remain. So with up to 42 files, each freed buffer has at least this size.
const MIN_GROUP_BYTES: usize = 192 << 10;
/// What a footer holds for one column of one row group.
const CHUNK_BYTES: usize = 1 << 10;
/// What a file's idle encoder and its output hold. This also limits the number of open file descriptors.
const ENCODER_BYTES: usize = 64 << 10;

/// The memory that is left for the footers of a task's files.
#[derive(Debug)]
pub(super) struct FooterBudget {
    pub free_bytes: usize,
}

impl FooterBudget {
    /// Admits a row group of `buffered_bytes`, and returns the new size of its file's footer. `None` if it is spilled instead.
    pub(super) fn admit(&mut self, buffered_bytes: usize, columns: usize, footer_bytes: usize) -> Option<usize> {
        let group_bytes = columns * CHUNK_BYTES;

        // With very many columns, the footer would take much of the memory that the rows free.
        if buffered_bytes < MIN_GROUP_BYTES.max(4 * group_bytes) {
            return None;
        }

        let grown = footer_bytes.max(ENCODER_BYTES) + group_bytes;
        self.free_bytes = self.free_bytes.checked_sub(grown - footer_bytes)?;
        Some(grown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admits_useful_row_groups_until_the_footers_are_full() {
        let mut budget = FooterBudget { free_bytes: 90 << 10 };

        assert_eq!(budget.admit(191 << 10, 10, 0), None);
        assert_eq!(budget.admit(400 << 10, 10, 0), Some(74 << 10));
        assert_eq!(budget.admit(400 << 10, 10, 0), None, "another file needs its own encoder");
        assert_eq!(budget.admit(400 << 10, 10, 74 << 10), Some(84 << 10));
        assert_eq!(budget.admit(400 << 10, 10, 84 << 10), None);
        assert_eq!(FooterBudget { free_bytes: usize::MAX }.admit(400 << 10, 101, 0), None);
    }
}
