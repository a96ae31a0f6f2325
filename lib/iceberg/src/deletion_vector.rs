//! Deletion vectors: the blob type `deletion-vector-v1`, and the Puffin file around it. Pure.

use crate::{Error, Result};
use bytes::Bytes;
use roaring::RoaringTreemap;
use serde_json::json;
use std::ops::Range;

const FILE_MAGIC: &[u8; 4] = b"PFA1";
const BLOB_MAGIC: [u8; 4] = [0xD1, 0xD3, 0x39, 0x64];
/// The field id of `_pos`, the metadata column that a vector's numbers refer to.
const ROW_POSITION_ID: i32 = i32::MAX - 2;
/// The limit of a vector (invariant 9). A bitmap of two billion rows fits.
pub(crate) const MAX_BYTES: u64 = 256 << 20;

fn checksum(bytes: &[u8]) -> [u8; 4] {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum().to_be_bytes()
}

/// A Puffin file with the one vector of `data_path`, and the vector's place in it.
pub(crate) fn encode(data_path: &str, positions: &RoaringTreemap) -> (Bytes, Range<u64>) {
    let (mut positions, mut vector) = (positions.clone(), BLOB_MAGIC.to_vec());
    positions.optimize();
    // Writing to a `Vec` cannot fail.
    let _ = positions.serialize_into(&mut vector);
    let blob = [&(vector.len() as u32).to_be_bytes()[..], &vector, &checksum(&vector)].concat();
    let footer = json!({
        "blobs": [{
            "type": "deletion-vector-v1",
            "fields": [ROW_POSITION_ID],
            "snapshot-id": -1,
            "sequence-number": -1,
            "offset": FILE_MAGIC.len(),
            "length": blob.len(),
            "properties": {"referenced-data-file": data_path, "cardinality": positions.len().to_string()},
        }],
        "properties": {"created-by": concat!("levada version ", env!("CARGO_PKG_VERSION"))},
    })
    .to_string();
    let (length, flags) = ((footer.len() as u32).to_le_bytes(), [0; 4]);
    let file = [&FILE_MAGIC[..], &blob, FILE_MAGIC, footer.as_bytes(), &length, &flags, FILE_MAGIC].concat();
    (file.into(), FILE_MAGIC.len() as u64..(FILE_MAGIC.len() + blob.len()) as u64)
}

/// The positions of a blob, whose manifest entry says that it has `count` of them.
pub(crate) fn decode(location: &str, blob: &[u8], count: u64) -> Result<RoaringTreemap> {
    let checked = || {
        let (length, rest) = blob.split_first_chunk::<4>()?;
        let (vector, stored) = rest.split_last_chunk::<4>()?;
        let is_intact = u32::from_be_bytes(*length) as usize == vector.len() && checksum(vector) == *stored;
        vector.strip_prefix(&BLOB_MAGIC).filter(|_| is_intact)
    };
    let bitmap =
        checked().ok_or_else(|| Error::corrupt(location, "a deletion vector has a wrong length or checksum"))?;
    let positions = RoaringTreemap::deserialize_from(bitmap).map_err(|cause| Error::corrupt(location, cause))?;
    if positions.len() != count {
        return Err(Error::corrupt(location, format_args!("a deletion vector does not have its {count} positions")));
    }
    Ok(positions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vector_survives_and_any_damage_is_noticed() {
        let positions: RoaringTreemap = (100..9000).chain([1, 70_000, 5 << 32]).collect();
        let (file, place) = encode("/t/data/a", &positions);
        let blob = &file[place.start as usize..place.end as usize];
        assert_eq!(decode("f", blob, positions.len()).unwrap(), positions);
        assert!(decode("f", blob, 1).is_err());
        for index in 0..blob.len() {
            let mut damaged = blob.to_vec();
            damaged[index] ^= 1;
            assert!(decode("f", &damaged, positions.len()).is_err());
            assert!(decode("f", &blob[..index], positions.len()).is_err());
        }
    }
}
