//! How many bytes a value occupies in a row event, and MariaDB's compression of values.

use super::{
    column::{Column, ColumnType, Format},
    decimal,
};
use crate::reader::{Malformed, Reader, big_endian};
use flate2::read::{DeflateDecoder, ZlibDecoder};
use std::io::{self, Read as _};

/// The largest decompressed value, which is the limit of `max_allowed_packet` (invariant 9).
const MAX_VALUE_BYTES: u64 = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    Fixed(usize),
    /// The value follows its length, which has this many bytes.
    Prefixed(usize),
    Unknown,
}

impl Storage {
    pub(super) fn of(column: &Column) -> Self {
        use ColumnType::{
            Binary, Bit, Blob, Char, Date, DateTime, Decimal, Double, Enum, Float, Geometry, Inet4, Inet6, Integer,
            Json, Set, Text, Time, Timestamp, Unknown, Uuid, VarBinary, VarChar, Vector, Year,
        };
        let header = u64::from(column.format == Format::Compressed);
        let string = |length: u32, width: u32| {
            Self::Prefixed(if u64::from(length) * u64::from(width) + header > 255 { 2 } else { 1 })
        };
        let temporal = |whole: usize, precision: u8, legacy: [usize; 7]| match column.format {
            Format::LegacyUnknownPrecision => Self::Unknown,
            Format::Legacy => Self::Fixed(legacy[usize::from(precision.min(6))]),
            _ => Self::Fixed(whole + usize::from(precision.div_ceil(2))),
        };
        match &column.kind {
            Integer { bytes, .. } => Self::Fixed((*bytes).into()),
            Float => Self::Fixed(4),
            Double => Self::Fixed(8),
            Decimal { precision, scale } => Self::Fixed(decimal::stored_bytes(*precision, *scale)),
            Bit { bits } => Self::Fixed(bits.div_ceil(8).into()),
            Year => Self::Fixed(1),
            Date => Self::Fixed(3),
            Time { precision } => temporal(3, *precision, [3, 4, 4, 5, 5, 5, 6]),
            DateTime { precision } => temporal(5, *precision, [8, 6, 6, 7, 7, 7, 8]),
            Timestamp { precision } => temporal(4, *precision, [4, 5, 5, 6, 6, 7, 7]),
            Char { length, charset } | VarChar { length, charset } => string(*length, charset.max_bytes()),
            Binary { length } | VarBinary { length } => string(*length, 1),
            Text { length_bytes, .. } | Blob { length_bytes } => Self::Prefixed((*length_bytes).into()),
            Enum { labels, .. } => Self::Fixed(if labels.len() > 255 { 2 } else { 1 }),
            Set { labels, .. } => Self::Fixed(if labels.len() > 32 { 8 } else { labels.len().div_ceil(8) }),
            Vector { dimensions } if column.format == Format::VarBinary => string(*dimensions, 4),
            Json | Geometry(_) | Vector { .. } => Self::Prefixed(4),
            Uuid | Inet4 | Inet6 => Self::Prefixed(1),
            Unknown(_) => Self::Unknown,
        }
    }
}

/// Decompresses exactly `size` bytes. Memory grows with the output, not with the claimed size.
pub(crate) fn inflate(compressed: &[u8], size: usize, has_zlib_header: bool) -> io::Result<Vec<u8>> {
    let (mut out, limit) = (Vec::with_capacity(size.min(1 << 20)), size as u64 + 1);
    if has_zlib_header {
        ZlibDecoder::new(compressed).take(limit).read_to_end(&mut out)?;
    } else {
        DeflateDecoder::new(compressed).take(limit).read_to_end(&mut out)?;
    }
    if out.len() == size { Ok(out) } else { Err(io::Error::other("its size differs from the one in its header")) }
}

/// A value of a `COMPRESSED` column. Its first byte has the method, a flag for raw deflate, and the width of the size.
pub(super) fn decompress(stored: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut reader = Reader::new(stored);
    match reader.u8().unwrap_or(0) {
        0 => Ok(reader.rest().to_vec()),
        header if header >> 4 == 8 => {
            let size = big_endian(reader.take((header & 7).into())?);
            if size > MAX_VALUE_BYTES {
                return Err(Malformed);
            }
            inflate(reader.rest(), size as usize, header & 8 == 0).map_err(|_| Malformed)
        }
        _ => Err(Malformed),
    }
}
