//! Pieces of JSON in a file, each with its length and CRC-32C in front: the form of the consensus' log and snapshots.

use serde::{Serialize, de::DeserializeOwned};

/// A longer piece is damage.
const LIMIT: usize = 256 << 20;

/// Bytes of length and checksum.
pub(super) const HEADER: usize = 8;

/// Adds a piece to `out`.
pub(super) fn put(out: &mut Vec<u8>, value: &impl Serialize) -> std::io::Result<()> {
    let body = serde_json::to_vec(value)?;
    out.extend((body.len() as u32).to_be_bytes());
    out.extend(crc32c::crc32c(&body).to_be_bytes());
    out.extend(body);
    Ok(())
}

/// What stands at the beginning of some bytes.
pub(super) enum Found<T> {
    /// A whole piece, and how many bytes it takes.
    Piece(T, usize),
    /// Nothing: the end.
    End,
    /// A piece that is cut off or damaged.
    Torn,
}

/// Reads the piece at the beginning of `bytes`. One that is whole and can't be understood is an error: it is not ours to drop.
pub(super) fn take<T: DeserializeOwned>(bytes: &[u8]) -> std::io::Result<Found<T>> {
    if bytes.is_empty() {
        return Ok(Found::End);
    }
    let Some((length, rest)) = bytes.split_first_chunk::<4>() else { return Ok(Found::Torn) };
    let Some((sum, rest)) = rest.split_first_chunk::<4>() else { return Ok(Found::Torn) };
    let (length, sum) = (u32::from_be_bytes(*length) as usize, u32::from_be_bytes(*sum));
    // A power cut can leave zeros, and the checksum of no bytes is zero too.
    match rest.get(..length).filter(|body| (1..=LIMIT).contains(&length) && crc32c::crc32c(body) == sum) {
        Some(body) => Ok(Found::Piece(serde_json::from_slice(body)?, HEADER + length)),
        None => Ok(Found::Torn),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_read_back_and_every_cut_is_noticed() {
        let mut bytes = Vec::new();
        put(&mut bytes, &"one").unwrap();
        let first = bytes.len();
        put(&mut bytes, &"two").unwrap();
        assert!(
            matches!(take::<String>(&bytes).unwrap(), Found::Piece(text, length) if text == "one" && length == first)
        );
        assert!(matches!(take::<String>(&[]).unwrap(), Found::End));
        assert!(matches!(take::<String>(&[0; 64]).unwrap(), Found::Torn));
        for cut in 1..first {
            assert!(matches!(take::<String>(&bytes[..cut]).unwrap(), Found::Torn));
        }
        bytes[first - 1] ^= 1;
        assert!(matches!(take::<String>(&bytes).unwrap(), Found::Torn));
        assert!(take::<i32>(&bytes[first..]).is_err());
    }
}
