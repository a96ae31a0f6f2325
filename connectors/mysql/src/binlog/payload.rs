//! Events that contain other events: MySQL's compressed transactions, and MariaDB's compressed and fragmented events.

use super::error::BinlogError;
use crate::{
    datatype::inflate,
    reader::{Malformed, Reader, big_endian, little_endian},
};
use bytes::{Buf as _, Bytes};
use zstd::stream::raw::{Decoder, Operation as _};

/// The size of the header that all events have.
pub(crate) const HEADER_BYTES: usize = 19;
const ZSTD: u64 = 0;
const UNCOMPRESSED: u64 = 255;

/// The rest of a compressed transaction. Only one of its events is in memory at a time.
#[derive(Default)]
pub(super) struct Payload {
    input: Bytes,
    is_compressed: bool,
    /// The size of the events that were not returned yet.
    remaining: u64,
    /// Kept between transactions, because it is expensive to create.
    context: Option<Decoder<'static>>,
}

fn failed(reason: impl ToString) -> BinlogError {
    BinlogError::Decompression { reason: reason.to_string() }
}

pub(super) fn bounded(size: u64, limit: usize) -> Result<usize, BinlogError> {
    usize::try_from(size).ok().filter(|size| *size <= limit).ok_or(BinlogError::TooLarge { size, limit })
}

impl Payload {
    /// Starts on the body of a transaction payload event.
    pub(super) fn open(&mut self, body: &Bytes) -> Result<(), BinlogError> {
        let mut reader = Reader::new(body);
        let (mut algorithm, mut size) = (UNCOMPRESSED, None);
        loop {
            match reader.packed()? {
                0 => break,
                2 => algorithm = Reader::new(reader.string()?).packed()?,
                3 => size = Some(Reader::new(reader.string()?).packed()?),
                _ => _ = reader.string()?,
            }
        }
        self.input = body.slice_ref(reader.rest());
        self.is_compressed = algorithm == ZSTD;
        self.remaining = match algorithm {
            UNCOMPRESSED => self.input.len() as u64,
            ZSTD => size.filter(|size| *size > 0).ok_or(Malformed)?,
            code => return Err(BinlogError::UnknownCompression { code }),
        };
        match &mut self.context {
            Some(context) => context.reinit().map_err(failed)?,
            None => self.context = Some(Decoder::new().map_err(failed)?),
        }
        Ok(())
    }

    /// The next event, which has no checksum. After an error, the rest of the transaction is dropped.
    pub(super) fn next_event(&mut self, limit: usize) -> Result<Option<Bytes>, BinlogError> {
        if self.remaining == 0 {
            return Ok(None);
        }
        let remaining = std::mem::take(&mut self.remaining);
        let mut header = [0; HEADER_BYTES];
        self.fill(&mut header)?;
        let size = little_endian(&header[9..13]);
        if size < HEADER_BYTES as u64 || size > remaining {
            return Err(Malformed.into());
        }
        let mut event = vec![0; bounded(size, limit)?];
        event[..HEADER_BYTES].copy_from_slice(&header);
        self.fill(&mut event[HEADER_BYTES..])?;
        self.remaining = remaining - size;
        if self.remaining == 0 {
            if self.read(&mut [0])? > 0 {
                return Err(failed("it is longer than its header says"));
            }
            self.input = Bytes::new();
        }
        Ok(Some(event.into()))
    }

    fn fill(&mut self, out: &mut [u8]) -> Result<(), BinlogError> {
        if self.read(out)? < out.len() { Err(failed("it is shorter than its header says")) } else { Ok(()) }
    }

    /// Reads until `out` is full or the input ends.
    fn read(&mut self, out: &mut [u8]) -> Result<usize, BinlogError> {
        let Some(context) = self.context.as_mut().filter(|_| self.is_compressed) else {
            let length = out.len().min(self.input.len());
            self.input.copy_to_slice(&mut out[..length]);
            return Ok(length);
        };
        let mut filled = 0;
        while filled < out.len() {
            let status = context.run_on_buffers(&self.input, &mut out[filled..]).map_err(failed)?;
            if status.bytes_read == 0 && status.bytes_written == 0 {
                break;
            }
            self.input.advance(status.bytes_read);
            filled += status.bytes_written;
        }
        Ok(filled)
    }
}

/// Decompresses the rows or the statement of one of MariaDB's compressed events.
pub(super) fn decompress(mut reader: Reader<'_>, limit: usize) -> Result<Bytes, BinlogError> {
    let header = reader.u8()?;
    if header & 0xf0 != 0x80 {
        return Err(failed("the algorithm is not zlib"));
    }
    let size = bounded(big_endian(reader.take((header & 7).into())?), limit)?;
    inflate(reader.rest(), size, true).map(Bytes::from).map_err(failed)
}

/// A row event that MariaDB has split, because it exceeds `binlog_row_event_fragment_threshold`.
#[derive(Default)]
pub(super) struct Fragments {
    count: u32,
    event: Vec<u8>,
}

impl Fragments {
    pub(super) fn is_unfinished(&self) -> bool {
        self.count > 0
    }

    /// Adds a fragment. Returns the whole event after the last one.
    pub(super) fn add(&mut self, mut reader: Reader<'_>, limit: usize) -> Result<Option<Bytes>, BinlogError> {
        let Self { count, mut event } = std::mem::take(self);
        let (total, number, flags) = (reader.u32()?, reader.u32()?, reader.u8()?);
        if flags & 1 != 0 {
            bounded(reader.u64()?, limit)?;
        }
        if number.checked_sub(1) != Some(count) || number > total {
            return Err(Malformed.into());
        }
        bounded((event.len() + reader.rest().len()) as u64, limit)?;
        event.extend_from_slice(reader.rest());
        if number == total {
            return Ok(Some(event.into()));
        }
        *self = Self { count: number, event };
        Ok(None)
    }
}
