//! Divides a batch among jobs.

use std::{iter, mem};

/// The size of a chunk. Its job takes much longer than waking a thread, and its data fits the CPU's cache.
const CHUNK_BYTES: usize = 128 << 10;

/// Divides `items` into consecutive chunks for one job each, and returns each with its size.
pub fn chunks<T>(items: Vec<T>, bytes_of: impl Fn(&T) -> usize) -> impl Iterator<Item = (Vec<T>, usize)> {
    let total = items.len();
    let mut rest = items.into_iter();

    iter::from_fn(move || {
        let mut count = 0;
        let mut bytes = 0;
        while bytes < CHUNK_BYTES
            && let Some(item) = rest.as_slice().get(count)
        {
            count += 1;
            bytes += bytes_of(item);
        }

        match count {
            0 => None,
            // This reuses the allocation.
            _ if count == total => Some((mem::take(&mut rest).collect(), bytes)),
            _ => Some((rest.by_ref().take(count).collect(), bytes)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_have_each_item_once_and_in_order() {
        let divide = |sizes: &[usize]| chunks(sizes.to_vec(), |size| *size).collect::<Vec<_>>();

        assert_eq!(divide(&[]), []);
        assert_eq!(divide(&[0, 1]), [(vec![0, 1], 1)]);
        assert_eq!(divide(&[1, CHUNK_BYTES, 2]), [(vec![1, CHUNK_BYTES], CHUNK_BYTES + 1), (vec![2], 2)]);
    }
}
