//! Skims Thrift's compact protocol without allocating, to check sizes before the Parquet library trusts them.

use std::io::{self, Read};

pub(super) const I32: u8 = 5;
pub(super) const BINARY: u8 = 8;
pub(super) const LIST: u8 = 9;
pub(super) const STRUCT: u8 = 12;

const MAX_DEPTH: u32 = 32;
/// The library reserves memory for a list's declared length.
const MAX_LIST_ITEMS: u64 = 1_000_000;

pub(super) fn invalid(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// An unsigned LEB128 number.
pub(super) fn varint(input: &mut impl Read) -> io::Result<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = byte(input)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err(invalid("a number is too long"))
}

fn byte(input: &mut impl Read) -> io::Result<u8> {
    let mut byte = [0];
    input.read_exact(&mut byte).map(|()| byte[0])
}

/// An integer that must not be negative.
pub(super) fn size(input: &mut impl Read) -> io::Result<u64> {
    let zigzag = varint(input)?;
    if zigzag & 1 == 0 && zigzag >> 32 == 0 { Ok(zigzag >> 1) } else { Err(invalid("a size is out of range")) }
}

/// Id and type of a struct's next field; `None` at its end. `id` is that of the previous field.
pub(super) fn field(input: &mut impl Read, id: &mut u64) -> io::Result<Option<(u64, u8)>> {
    let header = byte(input)?;
    let (delta, kind) = (header >> 4, header & 15);
    if kind == 0 {
        return Ok(None);
    }
    *id = if delta == 0 { size(input)? } else { *id + u64::from(delta) };
    if *id > i16::MAX as u64 { Err(invalid("a field id is out of range")) } else { Ok(Some((*id, kind))) }
}

/// Length and item type of a list.
pub(super) fn list(input: &mut impl Read) -> io::Result<(u64, u8)> {
    let header = byte(input)?;
    let length = if header >> 4 == 15 { varint(input)? } else { u64::from(header >> 4) };
    if length > MAX_LIST_ITEMS { Err(invalid("a list in the metadata is too long")) } else { Ok((length, header & 15)) }
}

/// Skips a string and returns its length.
pub(super) fn skip_binary(input: &mut impl Read) -> io::Result<u64> {
    let length = varint(input)?;
    skip_bytes(input, length).map(|()| length)
}

fn skip_bytes(input: &mut impl Read, length: u64) -> io::Result<()> {
    let skipped = io::copy(&mut input.take(length), &mut io::sink())?;
    if skipped == length { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Skips the value of a field.
pub(super) fn skip(input: &mut impl Read, kind: u8, depth: u32) -> io::Result<()> {
    if depth > MAX_DEPTH {
        return Err(invalid("the metadata is nested too deeply"));
    }
    // A boolean field is part of its header; a boolean item takes a byte.
    let item = |kind| if matches!(kind, 1 | 2) { 3 } else { kind };
    match kind {
        1 | 2 => Ok(()),
        3 => byte(input).map(drop),
        4..=6 => varint(input).map(drop),
        7 => skip_bytes(input, 8),
        BINARY => skip_binary(input).map(drop),
        LIST | 10 => {
            let (length, kind) = list(input)?;
            (0..length).try_for_each(|_| skip(input, item(kind), depth + 1))
        }
        11 => {
            let length = varint(input)?;
            let kinds = if length == 0 { 0 } else { byte(input)? };
            (0..length).flat_map(|_| [kinds >> 4, kinds & 15]).try_for_each(|kind| skip(input, item(kind), depth + 1))
        }
        STRUCT => {
            let mut id = 0;
            while let Some((_, kind)) = field(input, &mut id)? {
                skip(input, kind, depth + 1)?;
            }
            Ok(())
        }
        13 => skip_bytes(input, 16),
        _ => Err(invalid("the metadata has an unknown type")),
    }
}
