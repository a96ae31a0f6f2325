//! FNV-1a, 64 bits: for fingerprints and for dividing files over tasks. Its results are stored in
//! offsets, so it never changes.

/// Hash of `bytes`.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    const_fnv1a_hash::fnv1a_hash_64(bytes, None)
}

#[cfg(test)]
mod tests {
    #[test]
    fn is_fnv_1a() {
        assert_eq!(super::hash(b""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(super::hash(b"foobar"), 0x8594_4171_f739_67e8);
    }
}
