//! The records of a batch, decompressed piece by piece as they are read. A large batch is never in memory as a whole.

use std::fmt;
use std::io::Read;

use bytes::Bytes;

use super::decoder::{decoder, failed};
use super::record::{owned, timestamp_of};
use super::varint::read32;
use super::{Batch, BatchHeader, Compression, Record, RecordError, RecordRef};

/// The number of bytes that are decompressed at a time.
const PIECE: usize = 128 << 10;

/// The size up to which a zstd batch that declares its size is one piece.
const WHOLE: usize = 2 << 20;

/// The declared size of a zstd batch that is one piece.
fn whole_size(input: &[u8]) -> Option<usize> {
    let size = zstd::zstd_safe::get_frame_content_size(input).ok()??;
    usize::try_from(size).ok().filter(|size| *size <= WHOLE)
}

/// Decompresses a small zstd batch in one call. A streaming decoder would write each byte into its window first, and then copy
/// it. Any other batch, including a damaged one, is left to that decoder.
fn whole_zstd(input: &[u8]) -> Option<Bytes> {
    let mut piece = Vec::with_capacity(whole_size(input)?);
    zstd::zstd_safe::decompress(&mut piece, input).ok()?;
    Some(piece.into())
}

/// The records of one batch, with absolute offsets and timestamps. Records of an uncompressed batch share the batch's
/// memory. Records of a compressed batch share the decompressed piece that contains them.
pub struct RecordStream {
    header: BatchHeader,
    /// Decompressed; handed out up to `position`.
    piece: Bytes,
    position: usize,
    rest: Option<Box<dyn Read + Send + Sync>>,
    next: i32,
    record_limit: usize,
}

/// A record that is borrowed from its stream, so that a reader copies only the handles that it needs.
#[derive(Clone, Copy, Debug)]
pub struct StreamedRecord<'a> {
    header: &'a BatchHeader,
    piece: &'a Bytes,
    /// The key, the value and the headers.
    pub parts: RecordRef<'a>,
}

impl StreamedRecord<'_> {
    /// The absolute offset.
    #[inline]
    pub fn offset(&self) -> i64 {
        self.header.base_offset.saturating_add(i64::from(self.parts.offset_delta))
    }

    /// The absolute timestamp in milliseconds.
    #[inline]
    pub fn timestamp(&self) -> i64 {
        timestamp_of(self.header, self.parts.timestamp_delta)
    }

    /// A handle of one of [`Self::parts`] that shares its memory. Panics for any other slice.
    #[inline]
    pub fn share(&self, part: &[u8]) -> Bytes {
        self.piece.slice_ref(part)
    }

    /// The record with handles of all its parts.
    pub fn to_record(self) -> Record {
        owned(self.header, self.piece, &self.parts)
    }
}

impl fmt::Debug for RecordStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordStream").field("header", &self.header).field("next", &self.next).finish_non_exhaustive()
    }
}

impl RecordStream {
    /// The records of `batch`. In a compressed batch, a record larger than `record_limit` bytes is an error.
    pub fn new(batch: &Batch, record_limit: usize) -> Result<Self, RecordError> {
        let (piece, rest, record_limit) = match batch.header.compression()? {
            Compression::None => (batch.records.clone(), None, usize::MAX),
            Compression::Zstd if let Some(piece) = whole_zstd(&batch.records) => (piece, None, record_limit),
            codec => (Bytes::new(), Some(decoder(codec, batch.records.clone(), record_limit)?), record_limit),
        };
        Ok(Self { header: batch.header, piece, position: 0, rest, next: 0, record_limit })
    }

    /// The bytes that [`Self::new`] decompresses at once. It is 0 for a batch that is decompressed as it is read.
    pub fn eager_bytes(batch: &Batch) -> usize {
        match batch.header.compression() {
            Ok(Compression::Zstd) => whole_size(&batch.records).unwrap_or(0),
            _ => 0,
        }
    }

    #[cfg(test)]
    pub(super) fn piece_len(&self) -> usize {
        self.piece.len()
    }

    /// Makes the whole next record available in memory, and returns its size including the length field.
    fn prepare(&mut self) -> Result<usize, RecordError> {
        let invalid = |index, reason| RecordError::InvalidRecord { index, reason };
        loop {
            let ready = self.piece.get(self.position..).unwrap_or_default();
            let mut body = ready;
            let needed = match read32(&mut body) {
                Some(length) => {
                    let length = usize::try_from(length).map_err(|_| invalid(self.next, "negative length"))?;
                    ready.len() - body.len() + length
                }
                // A length takes five bytes at most.
                None if ready.len() < 5 => ready.len() + 1,
                None => return Err(invalid(self.next, "no length")),
            };
            if needed > self.record_limit {
                return Err(RecordError::DecompressedTooLarge { limit: self.record_limit });
            }
            if needed <= ready.len() {
                return Ok(needed);
            }
            if self.rest.is_none() {
                return Err(invalid(self.next, "longer than the records block"));
            }
            self.fill(needed)?;
        }
    }

    /// Decompresses until `needed` bytes are ready, or the stream ends.
    fn fill(&mut self, needed: usize) -> Result<(), RecordError> {
        let Some(rest) = &mut self.rest else { return Ok(()) };
        let ready = self.piece.get(self.position..).unwrap_or_default();
        let room = needed.max(PIECE);
        let mut piece = Vec::with_capacity(room);
        piece.extend_from_slice(ready);
        let missing = room - piece.len();
        let read = rest.take(missing as u64).read_to_end(&mut piece);
        let read = read.map_err(|error| failed(self.header.compression().unwrap_or_default(), error))?;
        if read < missing {
            self.rest = None;
        }
        (self.piece, self.position) = (Bytes::from(piece), 0);
        Ok(())
    }

    /// As [`Iterator::next`], for a borrowed record.
    pub fn next_borrowed(&mut self) -> Option<Result<StreamedRecord<'_>, RecordError>> {
        let index = self.next;
        if index >= self.header.records_count {
            return None;
        }
        let length = self.prepare();
        // An error ends the stream.
        self.next = i32::MAX;
        let length = match length {
            Ok(length) => length,
            Err(error) => return Some(Err(error)),
        };
        let mut bytes = self.piece.get(self.position..self.position + length).unwrap_or_default();
        Some(match RecordRef::read(&mut bytes) {
            Ok(parts) => {
                (self.position, self.next) = (self.position + length, index + 1);
                Ok(StreamedRecord { header: &self.header, piece: &self.piece, parts })
            }
            Err(reason) => Err(RecordError::InvalidRecord { index, reason }),
        })
    }
}

impl Iterator for RecordStream {
    type Item = Result<Record, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_borrowed()?.map(StreamedRecord::to_record))
    }
}
