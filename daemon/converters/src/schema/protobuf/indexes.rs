//! The indexes after the schema id, which identify a record's message in its file: a count and the indexes, as zigzag
//! varints. A count of zero is short for the first message.

use bytes::Bytes;
use prost_reflect::prost::{decode_length_delimiter, encoding::encode_varint};

/// More levels than a file can have (invariant 9).
const MAX_COUNT: usize = 100;

/// The indexes of a message at the top of its file.
pub(super) fn encode(index: usize) -> Vec<u8> {
    let mut bytes = if index == 0 { Vec::new() } else { vec![2] };
    encode_varint(2 * index as u64, &mut bytes);
    bytes
}

/// Consumes the indexes at the start of `bytes`.
pub(super) fn take(bytes: &mut Bytes) -> Option<Vec<usize>> {
    let mut next =
        || decode_length_delimiter(&mut *bytes).ok().filter(|zigzag| zigzag % 2 == 0).map(|zigzag| zigzag / 2);
    match next()? {
        0 => Some(vec![0]),
        count @ 1..=MAX_COUNT => (0..count).map(|_| next()).collect(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_have_the_bytes_of_confluents_serializers() {
        assert_eq!((encode(0), encode(2)), (vec![0], vec![2, 4]));
        let read = |bytes| take(&mut Bytes::from_static(bytes));
        assert_eq!([read(&[0]), read(&[2, 4]), read(&[4, 0, 0])], [Some(vec![0]), Some(vec![2]), Some(vec![0, 0])]);
        assert_eq!([read(&[]), read(&[1]), read(&[4, 0]), read(&[0xfe, 0xff, 0x7f])], [None, None, None, None]);
    }
}
