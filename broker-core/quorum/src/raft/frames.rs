//! The file format of the Raft log and snapshots: JSON frames, each preceded by its length and CRC-32C.

use serde::{Serialize, de::DeserializeOwned};

/// A longer frame is corrupt.
const LIMIT: usize = 256 << 20;

/// Bytes of length and checksum.
pub(super) const HEADER: usize = 8;

/// Appends a frame to `out`.
pub(super) fn put(out: &mut Vec<u8>, value: &impl Serialize) -> std::io::Result<()> {
    let body = serde_json::to_vec(value)?;
    out.extend((body.len() as u32).to_be_bytes());
    out.extend(crc32c::crc32c(&body).to_be_bytes());
    out.extend(body);
    Ok(())
}

/// The result of parsing the frame at the start of a buffer.
pub(super) enum Found<T> {
    /// A complete frame, and its size in bytes.
    Piece(T, usize),
    /// The end of the file.
    End,
    /// A truncated or corrupt frame.
    Torn,
}

/// Reads the frame at the start of `bytes`. An intact frame that cannot be parsed is an error, because it must not be
/// dropped.
pub(super) fn take<T: DeserializeOwned>(bytes: &[u8]) -> std::io::Result<Found<T>> {
    if bytes.is_empty() {
        return Ok(Found::End);
    }
    let Some((length, rest)) = bytes.split_first_chunk::<4>() else { return Ok(Found::Torn) };
    let Some((sum, rest)) = rest.split_first_chunk::<4>() else { return Ok(Found::Torn) };
    let (length, sum) = (u32::from_be_bytes(*length) as usize, u32::from_be_bytes(*sum));
    // Reject empty frames: a power cut can leave zeros, which would pass as an empty frame with checksum 0.
    match rest.get(..length).filter(|body| (1..=LIMIT).contains(&length) && crc32c::crc32c(body) == sum) {
        Some(body) => Ok(Found::Piece(serde_json::from_slice(body)?, HEADER + length)),
        None => Ok(Found::Torn),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_round_trip_and_every_truncation_is_detected() {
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
