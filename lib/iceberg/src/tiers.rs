//! Chooses what to merge so that few pieces remain and each byte is rewritten a logarithmic number of times.

/// How many of the ascending `sizes` to merge with something of size `start`.
///
/// The merge extends to the last piece that meets one of two conditions: it is at most twice as large as the sum of all
/// before it, or the result stays within `floor`. The result never exceeds `limit`.
pub(crate) fn mergeable(sizes: impl IntoIterator<Item = u64>, start: u64, floor: u64, limit: u64) -> usize {
    let (mut sum, mut count) = (start, 0);
    for (index, size) in sizes.into_iter().enumerate() {
        let is_similar = size <= sum.saturating_mul(2);
        sum = sum.saturating_add(size);
        if sum > limit {
            break;
        }
        if is_similar || sum <= floor {
            count = index + 1;
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_stay_few_and_are_rarely_rewritten() {
        let (mut pieces, mut rewritten) = (Vec::<u64>::new(), 0);
        for _ in 0..100_000 {
            let merged = 1 + pieces.drain(..mergeable(pieces.clone(), 1, 0, u64::MAX)).sum::<u64>();
            pieces.insert(pieces.partition_point(|size| *size < merged), merged);
            rewritten += merged;
            assert!(pieces.len() <= 13, "{pieces:?}");
        }
        assert!(rewritten < 20 * 100_000, "{rewritten}");
    }

    #[test]
    fn a_tiny_piece_does_not_keep_larger_ones_apart() {
        assert_eq!(mergeable([1, 500, 500, 500, 9000], 0, 100, u64::MAX), 4);
    }

    #[test]
    fn the_floor_admits_and_the_limit_excludes() {
        assert_eq!(mergeable([1, 50, 500], 0, 100, 1000), 2);
        assert_eq!(mergeable([40, 40, 40], 0, 0, 100), 2);
    }
}
