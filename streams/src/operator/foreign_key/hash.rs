//! A hash that shows whether a left value has changed since it subscribed: 128-bit Murmur3, stable between versions.

use crate::{error::ProcessError, operator::view::View, serde::Serde, task::Context};

/// The hash of a left row's stored bytes. Serializing the value again may give other bytes: a `HashMap` has no fixed order.
pub(super) fn of_row<K, V: Serde>(
    ctx: Context<'_>,
    table: &View<K, V>,
    key: &K,
    value: &V,
) -> Result<[u8; 16], ProcessError> {
    match (table.stored)(ctx, key)? {
        Some((bytes, _)) => Ok(hash128(&bytes)),
        None => of_value(ctx, value),
    }
}

/// The hash of a serialized value.
pub(super) fn of_value<V: Serde>(ctx: Context<'_>, value: &V) -> Result<[u8; 16], ProcessError> {
    ctx.serialized(value, |bytes| Ok(hash128(bytes)))
}

fn hash128(data: &[u8]) -> [u8; 16] {
    const SEED: u64 = 104_729;
    const C1: u64 = 0x87c3_7b91_1142_53d5;
    const C2: u64 = 0x4cf5_ad43_2745_937f;
    let mix1 = |k: u64| k.wrapping_mul(C1).rotate_left(31).wrapping_mul(C2);
    let mix2 = |k: u64| k.wrapping_mul(C2).rotate_left(33).wrapping_mul(C1);
    let word = |bytes: &[u8]| bytes.iter().rev().fold(0_u64, |word, byte| word << 8 | u64::from(*byte));
    let (mut h1, mut h2) = (SEED, SEED);
    let (blocks, tail) = data.as_chunks::<16>();
    for block in blocks {
        let (low, high) = block.split_at(8);
        h1 = (h1 ^ mix1(word(low))).rotate_left(27).wrapping_add(h2).wrapping_mul(5).wrapping_add(0x52dc_e729);
        h2 = (h2 ^ mix2(word(high))).rotate_left(31).wrapping_add(h1).wrapping_mul(5).wrapping_add(0x3849_5ab5);
    }
    let (low, high) = tail.split_at(tail.len().min(8));
    h2 ^= mix2(word(high));
    h1 ^= mix1(word(low));
    h1 ^= data.len() as u64;
    h2 ^= data.len() as u64;
    h1 = h1.wrapping_add(h2);
    h2 = h2.wrapping_add(h1);
    (h1, h2) = (finish(h1), finish(h2));
    h1 = h1.wrapping_add(h2);
    h2 = h2.wrapping_add(h1);
    let mut hash = [0; 16];
    hash[..8].copy_from_slice(&h1.to_be_bytes());
    hash[8..].copy_from_slice(&h2.to_be_bytes());
    hash
}

fn finish(mut hash: u64) -> u64 {
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ (hash >> 33)
}

#[cfg(test)]
mod tests {
    use super::hash128;

    #[test]
    fn different_values_have_different_hashes() {
        let text = b"a value that is longer than one block of sixteen bytes";
        let mut hashes: Vec<_> = (0..=text.len()).map(|length| hash128(&text[..length])).collect();
        hashes.sort_unstable();
        hashes.dedup();
        assert_eq!(hashes.len(), text.len() + 1);
    }
}
