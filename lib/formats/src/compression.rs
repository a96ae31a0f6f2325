//! Compression of whole files.

use crate::{FormatError, Result};
use flate2::write::GzEncoder;
use levada_connector_api::ConfigEnum;
use std::io::Write;

/// How a file's bytes are compressed as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ConfigEnum)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// gzip.
    Gzip,
    /// Blocks of snappy in the framing of snappy-java, which Java's connectors write and read.
    Snappy,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// The suffix after the format's extension: `.gz`, `.snappy`, `.zst`, or nothing.
    pub const fn extension(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gzip => ".gz",
            Self::Snappy => ".snappy",
            Self::Zstd => ".zst",
        }
    }
}

/// Bytes of snappy that are compressed at a time; snappy-java's own default.
const SNAPPY_BLOCK: usize = 32 * 1024;
/// The magic, version 1, and the minimum compatible version.
pub(crate) const SNAPPY_MAGIC: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";

/// Compresses one file incrementally.
pub(crate) struct Compressor(Kind);

enum Kind {
    None,
    Gzip(GzEncoder<Vec<u8>>),
    Snappy { block: Vec<u8>, begun: bool },
    Zstd(zstd::stream::write::Encoder<'static, Vec<u8>>),
}

fn failed(cause: &std::io::Error) -> FormatError {
    FormatError::file(format!("compression failed: {cause}"))
}

impl Compressor {
    /// `level` is the codec's own; `None` is its default.
    pub(crate) fn new(compression: Compression, level: Option<i32>) -> Result<Self> {
        Ok(Self(match compression {
            Compression::None => Kind::None,
            Compression::Gzip => {
                let level = level
                    .map_or(flate2::Compression::default(), |level| flate2::Compression::new(level.clamp(0, 9) as u32));
                // No time and no name in the header: the same records give the same bytes.
                Kind::Gzip(GzEncoder::new(Vec::new(), level))
            }
            Compression::Snappy => Kind::Snappy { block: Vec::new(), begun: false },
            Compression::Zstd => {
                let level = level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
                Kind::Zstd(zstd::stream::write::Encoder::new(Vec::new(), level).map_err(|cause| failed(&cause))?)
            }
        }))
    }

    /// Whether compression is off.
    pub(crate) fn is_none(&self) -> bool {
        matches!(self.0, Kind::None)
    }

    /// Compresses the next bytes of the file, and appends any finished output to `out`.
    pub(crate) fn write(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> Result<()> {
        match &mut self.0 {
            Kind::None => out.extend_from_slice(bytes),
            Kind::Gzip(encoder) => {
                encoder.write_all(bytes).map_err(|cause| failed(&cause))?;
                out.append(encoder.get_mut());
            }
            Kind::Zstd(encoder) => {
                encoder.write_all(bytes).map_err(|cause| failed(&cause))?;
                out.append(encoder.get_mut());
            }
            Kind::Snappy { block, begun } => {
                let mut rest = bytes;
                while !rest.is_empty() {
                    let (now, later) = rest.split_at(rest.len().min(SNAPPY_BLOCK - block.len()));
                    block.extend_from_slice(now);
                    rest = later;
                    if block.len() == SNAPPY_BLOCK {
                        snappy_block(block, begun, out)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Appends the end of the file to `out`.
    pub(crate) fn finish(self, out: &mut Vec<u8>) -> Result<()> {
        match self.0 {
            Kind::None => {}
            Kind::Gzip(encoder) => out.append(&mut encoder.finish().map_err(|cause| failed(&cause))?),
            Kind::Zstd(encoder) => out.append(&mut encoder.finish().map_err(|cause| failed(&cause))?),
            Kind::Snappy { mut block, mut begun } => snappy_block(&mut block, &mut begun, out)?,
        }
        Ok(())
    }
}

fn snappy_block(block: &mut Vec<u8>, begun: &mut bool, out: &mut Vec<u8>) -> Result<()> {
    if !std::mem::replace(begun, true) {
        out.extend_from_slice(&SNAPPY_MAGIC);
    }
    if !block.is_empty() {
        let packed = snap::raw::Encoder::new().compress_vec(block);
        let packed = packed.map_err(|cause| FormatError::file(format!("compression failed: {cause}")))?;
        out.extend_from_slice(&(packed.len() as u32).to_be_bytes());
        out.extend_from_slice(&packed);
        block.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    fn compress(compression: Compression, bytes: &[u8]) -> Vec<u8> {
        let (mut compressor, mut out) = (Compressor::new(compression, None).unwrap(), Vec::new());
        for piece in bytes.chunks(10_007) {
            compressor.write(piece, &mut out).unwrap();
        }
        compressor.finish(&mut out).unwrap();
        out
    }

    #[test]
    fn compressed_bytes_are_what_other_readers_read() {
        let bytes: Vec<u8> = (0..100_000_u32).flat_map(|number| (number / 7).to_le_bytes()).collect();
        let mut read = Vec::new();
        flate2::read::GzDecoder::new(&*compress(Compression::Gzip, &bytes)).read_to_end(&mut read).unwrap();
        assert_eq!(read, bytes);
        assert_eq!(zstd::decode_all(&*compress(Compression::Zstd, &bytes)).unwrap(), bytes);
        assert_eq!(compress(Compression::None, &bytes), bytes);
        let packed = compress(Compression::Snappy, &bytes);
        let mut rest = packed.strip_prefix(&SNAPPY_MAGIC).unwrap();
        let mut unpacked = Vec::new();
        while let Some((length, behind)) = rest.split_first_chunk::<4>() {
            let (block, behind) = behind.split_at(u32::from_be_bytes(*length) as usize);
            unpacked.extend(snap::raw::Decoder::new().decompress_vec(block).unwrap());
            rest = behind;
        }
        assert_eq!(unpacked, bytes);
        assert_eq!(compress(Compression::Snappy, b""), SNAPPY_MAGIC);
    }
}
