//! Avro's object container files.

use super::{AvroMapping, AvroPlan, AvroSchema, avro_schema, encode, file_schema};
use crate::{FormatError, FormatWriter, Result, implied_schema};
use levada_connector_api::{ConfigEnum, Schema, Value};
use std::{io::Write, sync::Arc};

/// How the blocks of a file are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ConfigEnum)]
pub enum AvroCodec {
    /// No compression.
    #[default]
    Null,
    /// Deflate.
    Deflate,
    /// Snappy, each block with its checksum.
    Snappy,
    /// Zstandard.
    Zstandard,
}

impl AvroCodec {
    /// Its name in the file.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Deflate => "deflate",
            Self::Snappy => "snappy",
            Self::Zstandard => "zstandard",
        }
    }
}

/// Options of Avro files.
#[derive(Clone, Debug, Default)]
pub struct AvroOptions {
    /// How blocks are compressed.
    pub codec: AvroCodec,
}

/// Bytes of records in a block.
const BLOCK: usize = 64 * 1024;
const MAGIC: &[u8] = b"Obj\x01";

/// Writes Avro files. All values have the schema of the first.
pub(crate) struct AvroWriter {
    options: AvroOptions,
    begun: Option<Begun>,
    block: Vec<u8>,
    count: i64,
}

struct Begun {
    schema: Arc<Schema>,
    /// The schema's text in the file.
    text: String,
    plan: AvroPlan,
    sync: [u8; 16],
}

impl Begun {
    fn new(schema: Arc<Schema>) -> Result<Self> {
        let valid = file_schema::with_valid_unions(&schema);
        let mut json = avro_schema(Some(&valid), AvroMapping::FILES)?;
        let avro = AvroSchema::parse(&json.to_string(), &[], AvroMapping::FILES)?;
        let plan = AvroPlan::new(&avro, Some(&valid), AvroMapping::FILES)?;
        // Logical types do not change the encoding, so the plan holds for the final schema too.
        file_schema::declare_native_types(&mut json);
        let text = json.to_string();
        Ok(Self { schema, plan, sync: marker(text.as_bytes()), text })
    }
}

impl AvroWriter {
    /// Starts a file.
    pub(crate) fn new(options: AvroOptions) -> Self {
        Self { options, begun: None, block: Vec::new(), count: 0 }
    }

    fn end_block(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let Some(begun) = self.begun.as_ref().filter(|_| self.count > 0) else { return Ok(()) };
        encode::long(self.count, out);
        encode::bytes(&packed(self.options.codec, &self.block)?, out);
        out.extend_from_slice(&begun.sync);
        self.block.clear();
        self.count = 0;
        Ok(())
    }
}

fn header(schema: &str, codec: AvroCodec, metadata: &[(&str, &str)], sync: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(MAGIC);
    encode::block(2 + metadata.len(), out);
    for (name, value) in [("avro.schema", schema), ("avro.codec", codec.name())].iter().chain(metadata) {
        encode::bytes(name.as_bytes(), out);
        encode::bytes(value.as_bytes(), out);
    }
    encode::long(0, out);
    out.extend_from_slice(sync);
}

/// A whole file around `count` records that are already encoded by `schema`, with further entries in its header.
pub fn container_file(
    schema: &str,
    metadata: &[(&str, &str)],
    codec: AvroCodec,
    count: usize,
    records: &[u8],
) -> Result<Vec<u8>> {
    let (sync, mut out) = (marker(schema.as_bytes()), Vec::new());
    header(schema, codec, metadata, &sync, &mut out);
    if count > 0 {
        encode::block(count, &mut out);
        encode::bytes(&packed(codec, records)?, &mut out);
        out.extend_from_slice(&sync);
    }
    Ok(out)
}

/// The sync marker: FNV-1a of the schema, twice. It is deterministic, so that the same records give the same file.
fn marker(text: &[u8]) -> [u8; 16] {
    let hash = |mut hasher: fnv::FnvHasher| {
        std::hash::Hasher::write(&mut hasher, text);
        std::hash::Hasher::finish(&hasher)
    };
    let mut marker = [0; 16];
    let (first, second) = marker.split_at_mut(8);
    first.copy_from_slice(&hash(fnv::FnvHasher::default()).to_be_bytes());
    second.copy_from_slice(&hash(fnv::FnvHasher::with_key(0x6c65_7661_6461_0001)).to_be_bytes());
    marker
}

fn packed(codec: AvroCodec, block: &[u8]) -> Result<Vec<u8>> {
    let failed = |cause: String| FormatError::file(format!("compression failed: {cause}"));
    match codec {
        AvroCodec::Null => Ok(block.to_vec()),
        AvroCodec::Deflate => {
            let mut encoder = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::default());
            encoder.write_all(block).and_then(|()| encoder.finish()).map_err(|cause| failed(cause.to_string()))
        }
        AvroCodec::Snappy => {
            let mut packed =
                snap::raw::Encoder::new().compress_vec(block).map_err(|cause| failed(cause.to_string()))?;
            let mut sum = flate2::Crc::new();
            sum.update(block);
            packed.extend_from_slice(&sum.sum().to_be_bytes());
            Ok(packed)
        }
        AvroCodec::Zstandard => zstd::bulk::compress(block, 3).map_err(|cause| failed(cause.to_string())),
    }
}

impl FormatWriter for AvroWriter {
    fn write(&mut self, schema: Option<&Arc<Schema>>, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        let new = match (schema, &self.begun) {
            (Some(given), Some(begun)) if Arc::ptr_eq(given, &begun.schema) || **given == *begun.schema => None,
            (Some(_), Some(_)) => return Err(FormatError::record("the record's schema is not that of its file")),
            (None, Some(_)) => None,
            (given, None) => Some(Begun::new(given.cloned().or_else(|| implied_schema(value)).ok_or_else(no_schema)?)?),
        };
        let Some(begun) = new.as_ref().or(self.begun.as_ref()) else { return Err(no_schema()) };
        let before = self.block.len();
        if let Err(error) = begun.plan.write(value, &mut self.block) {
            self.block.truncate(before);
            return Err(error);
        }
        if let Some(begun) = new {
            header(&begun.text, self.options.codec, &[], &begun.sync, out);
            self.begun = Some(begun);
        }
        self.count += 1;
        if self.block.len() >= BLOCK { self.end_block(out) } else { Ok(()) }
    }

    fn finish(&mut self, out: &mut Vec<u8>) -> Result<()> {
        self.end_block(out)
    }

    fn held(&self) -> usize {
        self.block.len()
    }
}

fn no_schema() -> FormatError {
    FormatError::record(
        "the record has no schema, which Avro needs; use a value.converter that gives one, such as JsonConverter with \
         schemas.enable=true, or set schemaless.schema.file or schemaless.schema.infer=true",
    )
}
