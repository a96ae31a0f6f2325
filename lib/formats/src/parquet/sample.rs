//! Decides from a sample whether a column is worth a dictionary.

/// A column's values are sampled in this many evenly spaced runs of this length.
const SAMPLE: (usize, usize) = (32, 64);

/// Whether there are enough values for a sample, and no two values in it are equal. A dictionary would then only cost time and
/// space.
pub fn is_sample_distinct<T: Ord>(mut values: impl Iterator<Item = T>, count: usize) -> bool {
    let (runs, length) = SAMPLE;
    let Some(gap) = (count / runs).checked_sub(length + 1) else { return false };
    let mut sample = Vec::with_capacity(runs * length);
    for _ in 0..runs {
        sample.extend(values.by_ref().take(length));
        values.nth(gap);
    }
    sample.sort_unstable();
    sample.windows(2).all(|pair| pair[0] != pair[1])
}
