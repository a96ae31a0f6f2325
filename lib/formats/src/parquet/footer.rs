//! Decodes the footer of a Parquet file, also where an older writer used a field id that has since been assigned.

use super::{
    bounds::damaged,
    thrift::{self, I32, LIST, STRUCT},
};
use crate::{Result, avro::encode};
use parquet::file::{
    metadata::{ParquetMetaData, ParquetMetaDataReader},
    reader::ChunkReader,
};
use std::io;

/// The fields that lead from the footer to the metadata of a column: `row_groups`, `columns` and `meta_data`.
const COLUMN_METADATA: [(u64, u8); 3] = [(4, LIST), (1, LIST), (3, STRUCT)];
/// Dremio stored a list of pages under this id.
const BLOOM_FILTER_LENGTH: u64 = 15;

/// Decodes a footer that has been checked.
pub(super) fn decode(file: &impl ChunkReader) -> Result<ParquetMetaData> {
    ParquetMetaDataReader::new().parse_and_finish(file).or_else(|error| repaired(file).ok_or_else(|| damaged(error)))
}

/// Thrift readers skip a field of an unexpected type, but the library does not.
fn repaired(file: &impl ChunkReader) -> Option<ParquetMetaData> {
    let end = file.len().checked_sub(8)?;
    let length = u32::from_le_bytes(*file.get_bytes(end, 4).ok()?.first_chunk()?);
    let (footer, mut copy) = (file.get_bytes(end.checked_sub(length.into())?, length as usize).ok()?, Vec::new());
    copy_struct(&mut &footer[..], &COLUMN_METADATA, &mut copy).ok()?;
    ParquetMetaDataReader::decode_metadata(&copy).ok()
}

/// Copies a struct without the foreign field in the structs at `path`.
fn copy_struct(input: &mut &[u8], path: &[(u64, u8)], out: &mut Vec<u8>) -> io::Result<()> {
    let mut id = 0;
    while let Some((id, kind)) = thrift::field(input, &mut id)? {
        if path.is_empty() && id == BLOOM_FILTER_LENGTH && kind != I32 {
            thrift::skip(input, kind, 0)?;
            continue;
        }
        // The long form of a header does not depend on the previous field. Thrift encodes the id as Avro would.
        out.push(kind);
        encode::long(id as i64, out);
        let (start, is_on_path) = (*input, path.first() == Some(&(id, kind)));
        let structs = match kind {
            LIST if is_on_path => thrift::list(input)?.0,
            _ if is_on_path => 1,
            _ => thrift::skip(input, kind, 0).map(|()| 0)?,
        };
        out.extend_from_slice(&start[..start.len() - input.len()]);
        (0..structs).try_for_each(|_| copy_struct(input, &path[1..], out))?;
    }
    out.push(0);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::Bytes;

    #[test]
    fn a_foreign_field_in_a_columns_metadata_is_skipped() {
        // Version 1, a schema with one INT64 column, 3 rows, and one row group with one chunk.
        let start =
            b"\x15\x02\x19\x2c\x48\x01m\x15\x02\x00\x15\x04\x25\x00\x18\x01n\x00\x16\x06\x19\x1c\x19\x1c\x26\x08\x1c";
        let column = b"\x15\x04\x19\x15\x00\x19\x18\x01n\x15\x00\x16\x06\x16\x50\x16\x50\x26\x08";
        // Field 15 as a list of one struct.
        let foreign = b"\x69\x1c\x26\x2c\x00";
        let footer = [&start[..], column, foreign, b"\x00\x00\x16\x50\x16\x06\x00\x00"].concat();
        let file = Bytes::from([&b"PAR1"[..], &footer, &(footer.len() as u32).to_le_bytes(), b"PAR1"].concat());
        assert!(ParquetMetaDataReader::new().parse_and_finish(&file).is_err());
        let metadata = decode(&file).unwrap();
        assert_eq!((metadata.row_group(0).num_rows(), metadata.row_group(0).column(0).byte_range()), (3, (4, 40)));
    }
}
