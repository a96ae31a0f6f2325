//! Opens an input file, and decompresses it by its extension or its content.

use levada_connector_api::Bytes;
use levada_connector_support::local_files;
use levada_formats::{
    FormatError, ReadLimits, Result, XZ_MEMORY_KIB,
    text::{self, Binary},
};
use std::{
    fs::{File, OpenOptions},
    io::{self, BufRead, BufReader, Cursor, Read, Seek},
    path::Path,
    time::{Instant, SystemTime},
};

pub(crate) type Input = Box<dyn Read + Send>;

/// A larger content needs a [`Checksum`] in steps, so that the poll returns in time.
const MAX_CHECKSUM_BYTES: u64 = 64 << 20;
/// The size up to which a file may be read into memory.
const SMALL_FILE_BYTES: u64 = 256 << 10;
const JAVA_SNAPPY: &[u8] = b"\x82SNAPPY\0";

fn failed(cause: impl std::fmt::Display) -> FormatError {
    FormatError::file(format!("it can't be opened: {cause}"))
}

/// An open file, which is read from its start several times.
pub struct RawFile {
    file: File,
    /// Its path below the source's directory, or its key.
    pub(crate) name: String,
    /// Bytes that are appended later are not read, because they were not validated.
    length: u64,
    modified: Option<SystemTime>,
    /// The extension that stands for its compression, if it has one.
    codec: String,
}

impl RawFile {
    /// Opens a local file.
    pub fn open(path: &Path, name: &str) -> Result<Self> {
        Self::new(local_files::open(path, OpenOptions::new().read(true)).map_err(failed)?, name)
    }

    /// Takes an open file.
    pub fn new(file: File, name: &str) -> Result<Self> {
        let metadata = file.metadata().map_err(failed)?;
        let codec = Path::new(name).extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
        Ok(Self { file, name: name.to_owned(), length: metadata.len(), modified: metadata.modified().ok(), codec })
    }

    /// Whether it has been written to since it was opened. A rename or a removal leaves an open file as it is.
    pub(crate) fn is_modified(&self) -> bool {
        self.file.metadata().is_ok_and(|now| now.len() != self.length || now.modified().ok() != self.modified)
    }

    /// The length and the CRC-32 of its content, if it is compressed and that content is not too large.
    pub fn decompressed_checksum(&mut self, limits: ReadLimits) -> Result<Option<(u64, u32)>> {
        if !self.detect_compression()? {
            return Ok(None);
        }

        let mut content = flate2::CrcReader::new(open_decompressed(self, limits)?.take(MAX_CHECKSUM_BYTES));
        let length = io::copy(&mut content, &mut io::sink()).map_err(failed)?;
        Ok((length < MAX_CHECKSUM_BYTES).then(|| (length, content.crc().sum())))
    }

    /// The length and the CRC-32 of its bytes.
    pub fn checksum(&self) -> Result<(u64, u32)> {
        let mut bytes = flate2::CrcReader::new(open(self)?);
        let length = io::copy(&mut bytes, &mut io::sink()).map_err(failed)?;
        Ok((length, bytes.crc().sum()))
    }

    /// Its bytes without decompression. They must be read before an import has the file, because all handles share one position.
    pub fn bytes(&self) -> Result<File> {
        open(self)
    }

    /// Whether it is read through a decompressor.
    pub(crate) fn is_compressed(&self) -> bool {
        !self.codec.is_empty()
    }

    /// Takes the compression from the content instead of the name. Returns whether the file is compressed.
    pub(crate) fn detect_compression(&mut self) -> Result<bool> {
        let codec = match first_bytes(open(self)?, 8)?.as_slice() {
            [0x1f, 0x8b, ..] => "gz",
            [0x28, 0xb5, 0x2f, 0xfd, ..] => "zst",
            [0xfd, b'7', b'z', b'X', b'Z', ..] => "xz",
            [b'B', b'Z', b'h', _, b'1', b'A', b'Y', b'&'] => "bz2",
            [4, 0x22, 0x4d, 0x18, ..] => "lz4",
            b"\xff\x06\x00\x00sNaP" | JAVA_SNAPPY => "snappy",
            // Snappy without frames has no signature.
            start if self.codec == "snappy" && Binary::of_signature(start).is_none() => "snappy",
            _ => "",
        };
        codec.clone_into(&mut self.codec);
        Ok(!codec.is_empty())
    }
}

/// The length and the CRC-32 of a decompressed content of any size, as far as it has been read.
pub(crate) struct Checksum {
    content: flate2::CrcReader<Input>,
    length: u64,
}

impl Checksum {
    const STEP_BYTES: u64 = 1 << 20;

    pub(crate) fn start(file: &RawFile, limits: ReadLimits) -> Result<Self> {
        Ok(Self { content: flate2::CrcReader::new(open_decompressed(file, limits)?), length: 0 })
    }

    /// Reads until the deadline. Returns the result at the end of the content.
    pub(crate) fn advance(&mut self, deadline: Instant) -> Result<Option<(u64, u32)>> {
        loop {
            let mut step = self.content.by_ref().take(Self::STEP_BYTES);
            let read = io::copy(&mut step, &mut io::sink()).map_err(failed)?;
            self.length += read;

            if read < Self::STEP_BYTES {
                return Ok(Some((self.length, self.content.crc().sum())));
            }
            if Instant::now() >= deadline {
                return Ok(None);
            }
        }
    }
}

/// Up to `count` bytes of `input`.
pub(crate) fn first_bytes(input: impl Read, count: u64) -> Result<Vec<u8>> {
    let mut start = Vec::new();
    input.take(count).read_to_end(&mut start).map_err(failed)?;
    Ok(start)
}

/// The file without decompression. All handles share one position, so the previous one must be out of use.
pub(crate) fn open(raw: &RawFile) -> Result<File> {
    let mut file = raw.file.try_clone().map_err(failed)?;
    file.rewind().map_err(failed)?;
    Ok(file)
}

/// All bytes of a small file, without decompression.
pub(crate) fn content_if_small(raw: &RawFile) -> Result<Option<Bytes>> {
    if raw.length > SMALL_FILE_BYTES {
        return Ok(None);
    }

    let mut content = Vec::with_capacity(raw.length as usize);
    open(raw)?.take(raw.length).read_to_end(&mut content).map_err(failed)?;
    Ok(Some(content.into()))
}

/// The decompressed bytes.
pub(crate) fn open_decompressed(raw: &RawFile, limits: ReadLimits) -> Result<Input> {
    // A buffer that is no larger than the reads of a `TextReader` is bypassed, which saves a copy.
    let mut file = BufReader::with_capacity(text::CHUNK, open(raw)?.take(raw.length));
    Ok(match raw.codec.as_str() {
        "gz" => Box::new(flate2::bufread::MultiGzDecoder::new(file)),
        "bz2" => Box::new(bzip2::bufread::MultiBzDecoder::new(file)),
        "zst" => Box::new(zstd::stream::read::Decoder::with_buffer(file).map_err(failed)?),
        "xz" => Box::new(lzma_rust2::XzReader::new_mem_limit(file, true, XZ_MEMORY_KIB)),
        "lz4" => Box::new(lz4_flex::frame::FrameDecoder::new(file)),
        "snappy" if file.fill_buf().map_err(failed)?.starts_with(b"\xff\x06\x00\x00sNaPpY") => {
            Box::new(snap::read::FrameDecoder::new(file))
        }
        "snappy" if file.fill_buf().map_err(failed)?.starts_with(JAVA_SNAPPY) => {
            levada_formats::decompressed(Box::new(file), None).map_err(failed)?
        }
        "snappy" => {
            let (mut compressed, max_bytes) = (Vec::new(), limits.buffer_bytes(8));
            file.take(max_bytes as u64 + 1).read_to_end(&mut compressed).map_err(failed)?;
            if compressed.len().max(snap::raw::decompress_len(&compressed).map_err(failed)?) > max_bytes {
                return Err(ReadLimits::exceeded("a snappy file without frames", max_bytes, "bytes"));
            }
            Box::new(Cursor::new(snap::raw::Decoder::new().decompress_vec(&compressed).map_err(failed)?))
        }
        "z" => return Err(failed("files of compress(1) are not supported; use gzip")),
        _ => Box::new(file),
    })
}

/// The decompressed bytes of a text file. For a known binary format, the error names the connector that reads it.
pub(crate) fn open_text(raw: &RawFile, limits: ReadLimits) -> Result<Input> {
    let mut input = open_decompressed(raw, limits)?;
    let start = first_bytes(&mut input, 8)?;
    let Some(binary) = Binary::of_signature(&start) else { return Ok(Box::new(io::Cursor::new(start).chain(input))) };
    let fix = match binary {
        Binary::Parquet => "read it with ParquetDirectorySource",
        Binary::Avro => "read it with SpoolDirAvroSource",
        Binary::Zip => "extract it, or read it with ExcelDirectorySource",
        Binary::Office => "save it as xlsx, and read that with ExcelDirectorySource",
        Binary::Compressed => "end its name with .gz, .zst, .xz, .bz2 or .lz4",
        Binary::Other => "exclude it with `input.file.pattern`",
    };
    Err(FormatError::record(format!("{binary}: {fix}")))
}
