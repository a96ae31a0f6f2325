//! Reads Avro's object container files.

use super::{AvroMapping, AvroSchema};
use crate::{
    Datum, FormatError, ReadLimits, Result, XZ_MEMORY_KIB,
    codec::{RecordReader, failed},
};
use levada_connector_api::Bytes;
use std::io::{self, BufReader, Read};

/// Maximum zero-byte records in a file. A block may declare any number of them (invariant 9).
const MAX_EMPTY_RECORDS: u64 = 1_000_000;

/// The codecs of Avro's specification, which are more than the writer has.
#[derive(Clone, Copy)]
enum Codec {
    Null,
    Deflate,
    Snappy,
    Zstandard,
    Bzip2,
    Xz,
}

impl Codec {
    fn named(name: &[u8]) -> Result<Self> {
        Ok(match name {
            b"null" => Self::Null,
            b"deflate" => Self::Deflate,
            b"snappy" => Self::Snappy,
            b"zstandard" => Self::Zstandard,
            b"bzip2" => Self::Bzip2,
            b"xz" => Self::Xz,
            _ => {
                return Err(FormatError::file(format!(
                    "the Avro codec {:?} is not supported; use deflate, snappy, zstandard, bzip2 or xz",
                    String::from_utf8_lossy(name.get(..40).unwrap_or(name))
                )));
            }
        })
    }
}

/// Reads the values of a file with its embedded schema.
pub struct AvroReader {
    input: BufReader<Box<dyn Read + Send>>,
    codec: Codec,
    schema: AvroSchema,
    schema_text: String,
    sync: [u8; 16],
    block: Bytes,
    /// Values that are left in the block.
    left: i64,
    empty_records: u64,
    limits: ReadLimits,
}

fn damaged(reason: &str) -> FormatError {
    FormatError::file(format!("the file is not a valid Avro file: {reason}"))
}

impl AvroReader {
    #[cfg(test)]
    pub(crate) fn new(input: Box<dyn Read + Send>) -> Result<Self> {
        Self::with_limits(input, ReadLimits::default())
    }

    /// Reads the header.
    pub fn with_limits(input: Box<dyn Read + Send>, limits: ReadLimits) -> Result<Self> {
        let mut input = BufReader::with_capacity(64 * 1024, input);
        let mut magic = [0; 4];
        input.read_exact(&mut magic).map_err(|cause| failed(&cause))?;
        if magic != *b"Obj\x01" {
            return Err(damaged("it does not begin with Obj and version 1"));
        }
        let (mut schema, mut codec) = (None, Codec::Null);
        loop {
            let mut count = long(&mut input)?.ok_or_else(|| damaged("its header is truncated"))?;
            if count == 0 {
                break;
            }
            if count < 0 {
                long(&mut input)?;
                count = count.saturating_neg();
            }
            for _ in 0..count {
                let mut entry = || bytes(&mut input, limits.buffer_bytes(1), "an entry of the Avro header");
                let (name, value) = (entry()?, entry()?);
                match name.as_slice() {
                    b"avro.schema" => schema = Some(value),
                    b"avro.codec" => codec = Codec::named(&value)?,
                    _ => {}
                }
            }
        }
        let mut sync = [0; 16];
        input.read_exact(&mut sync).map_err(|cause| failed(&cause))?;
        let schema_text =
            schema.and_then(|schema| String::from_utf8(schema).ok()).ok_or_else(|| damaged("it has no schema"))?;
        let schema = AvroSchema::parse(&schema_text, &[], AvroMapping::FILES)?;
        Ok(Self { input, codec, schema, schema_text, sync, block: Bytes::new(), left: 0, empty_records: 0, limits })
    }

    /// The file's schema as its writer gave it, with the attributes that Connect's model lacks.
    pub fn schema_text(&self) -> &str {
        &self.schema_text
    }

    fn next_block(&mut self) -> Result<bool> {
        if !self.block.is_empty() {
            return Err(damaged("a block has more data than its records use"));
        }
        let Some(count) = long(&mut self.input)? else { return Ok(false) };
        let max_block = self.limits.buffer_bytes(4);
        let packed = bytes(&mut self.input, max_block, "an Avro block")?;
        let mut sync = [0; 16];
        self.input.read_exact(&mut sync).map_err(|cause| failed(&cause))?;
        if sync != self.sync || count < 0 {
            return Err(damaged("a block does not end where it says"));
        }
        self.block = decompressed(self.codec, packed, max_block)?;
        if self.block.is_empty() {
            self.empty_records = self.empty_records.saturating_add(count.unsigned_abs());
            if self.empty_records > MAX_EMPTY_RECORDS {
                return Err(FormatError::file(format!(
                    "the Avro file has more than {MAX_EMPTY_RECORDS} empty records"
                )));
            }
        }
        self.left = count;
        Ok(true)
    }
}

impl RecordReader for AvroReader {
    fn next(&mut self) -> Result<Option<Datum>> {
        while self.left == 0 {
            if !self.next_block()? {
                return Ok(None);
            }
        }
        self.left -= 1;
        let before = self.block.len();
        let value = self.schema.take_value(&mut self.block)?;
        match before - self.block.len() {
            0 if before > 0 => return Err(damaged("a block has more data than its records use")),
            bytes if bytes > self.limits.record_bytes() => return Err(self.limits.too_large("an Avro record")),
            _ => {}
        }
        Ok(Some((self.schema.connect(), value)))
    }
}

/// A number; `None` at the end of the file.
fn long(input: &mut impl Read) -> Result<Option<i64>> {
    let (mut number, mut shift) = (0_u64, 0);
    loop {
        let mut byte = [0];
        match input.read_exact(&mut byte) {
            Err(end) if end.kind() == io::ErrorKind::UnexpectedEof && shift == 0 => return Ok(None),
            other => other.map_err(|cause| failed(&cause))?,
        }
        number |= u64::from(byte[0] & 0x7f).checked_shl(shift).unwrap_or(0);
        shift += 7;
        if byte[0] & 0x80 == 0 {
            return Ok(Some((number >> 1) as i64 ^ -((number & 1) as i64)));
        }
        if shift > 63 {
            return Err(damaged("a number is too long"));
        }
    }
}

fn bytes(input: &mut impl Read, max_bytes: usize, what: &str) -> Result<Vec<u8>> {
    let length = long(input)?.and_then(|length| u64::try_from(length).ok());
    let length = length.ok_or_else(|| damaged("a length is wrong"))?;
    if length > max_bytes as u64 {
        return Err(ReadLimits::exceeded(what, max_bytes, "bytes"));
    }
    let mut bytes = Vec::new();
    let read = input.take(length).read_to_end(&mut bytes).map_err(|cause| failed(&cause))?;
    if read as u64 == length { Ok(bytes) } else { Err(damaged("it is truncated")) }
}

fn decompressed(codec: Codec, packed: Vec<u8>, max_bytes: usize) -> Result<Bytes> {
    let too_large = || ReadLimits::exceeded("an Avro block", max_bytes, "bytes");
    let input = packed.as_slice();
    let decoder: Box<dyn Read + '_> = match codec {
        Codec::Null => return Ok(packed.into()),
        Codec::Deflate => Box::new(flate2::bufread::DeflateDecoder::new(input)),
        Codec::Zstandard => Box::new(zstd::stream::read::Decoder::with_buffer(input).map_err(|cause| failed(&cause))?),
        Codec::Bzip2 => Box::new(bzip2::bufread::MultiBzDecoder::new(input)),
        Codec::Xz => Box::new(lzma_rust2::XzReader::new_mem_limit(input, true, XZ_MEMORY_KIB)),
        Codec::Snappy => {
            let (body, sum) = input.split_last_chunk::<4>().ok_or_else(|| damaged("a block is truncated"))?;
            let wrong = |_| damaged("a block is not valid snappy");
            if snap::raw::decompress_len(body).map_err(wrong)? > max_bytes {
                return Err(too_large());
            }
            let bytes = snap::raw::Decoder::new().decompress_vec(body).map_err(wrong)?;
            let mut found = flate2::Crc::new();
            found.update(&bytes);
            if found.sum() != u32::from_be_bytes(*sum) {
                return Err(damaged("the checksum of a block is wrong"));
            }
            return Ok(bytes.into());
        }
    };
    let mut bytes = Vec::new();
    decoder.take(max_bytes as u64 + 1).read_to_end(&mut bytes).map_err(|cause| failed(&cause))?;
    if bytes.len() > max_bytes { Err(too_large()) } else { Ok(bytes.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::Value;

    fn number(value: u64) -> Vec<u8> {
        let (mut zigzag, mut out) = (value << 1, Vec::new());
        while zigzag >= 0x80 {
            out.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        out.push(zigzag as u8);
        out
    }

    /// The values of a file with one block.
    fn read(schema: &str, codec: &str, count: u64, block: &[u8]) -> Result<Vec<Value>> {
        let sized = |bytes: &[u8]| [&number(bytes.len() as u64), bytes].concat();
        let header = ["avro.schema", schema, "avro.codec", codec].map(|text| sized(text.as_bytes())).concat();
        let file = [&b"Obj\x01\x04"[..], &header, &[0], &[7; 16], &number(count), &sized(block), &[7; 16]].concat();
        let mut reader = AvroReader::new(Box::new(io::Cursor::new(file)))?;
        std::iter::from_fn(|| reader.next().transpose()).map(|datum| Ok(datum?.1)).collect()
    }

    #[test]
    fn reads_bzip2_and_xz_blocks() {
        use base64::{Engine, prelude::BASE64_STANDARD};
        // The longs 1, 2 and 3, compressed by Python's bz2 and lzma.
        for (codec, block) in [
            ("bzip2", "QlpoOTFBWSZTWRSIt+oAAABAABUAIAAhmBmEYXckU4UJAUiLfqA="),
            ("xz", "/Td6WFoAAATm1rRGAgAhAQwAAACPmEGcAQACAgQGAAAJJI/Z4iHH2gABGwMLL7kQH7bzfQEAAAAABFla"),
        ] {
            let values = read(r#""long""#, codec, 3, &BASE64_STANDARD.decode(block).unwrap()).unwrap();
            assert_eq!(values, [1, 2, 3].map(Value::Int64), "{codec}");
        }
    }

    #[test]
    fn rejects_blocks_whose_count_does_not_match_their_data() {
        let empty = r#"{"type":"record","name":"E","fields":[]}"#;
        assert_eq!(read(empty, "null", 3, b"").unwrap().len(), 3);
        for (schema, count, block, reason) in [
            (empty, 1 << 62, &b""[..], "more than 1000000 empty records"),
            (empty, 1 << 62, b"x", "more data than its records use"),
            (r#""long""#, 1, b"\x02\x04", "more data than its records use"),
        ] {
            let error = read(schema, "null", count, block).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn a_block_is_not_decompressed_beyond_its_limit() {
        let packed = zstd::encode_all(io::repeat(0).take(100_000), 1).unwrap();
        let error = decompressed(Codec::Zstandard, packed, 99_999).unwrap_err().to_string();
        assert!(error.contains("an Avro block has more than 99999 bytes"), "{error}");
    }
}
