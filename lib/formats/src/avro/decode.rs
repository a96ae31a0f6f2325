//! Decodes Avro's binary encoding from untrusted bytes (invariant 9).

use crate::{
    FormatError, Result,
    limits::{LimitError, MAX_VALUES},
};
use levada_connector_api::{Bytes, Str};
use std::ops::Range;

/// Nulls and empty records take no bytes. A record may have this many values, and more in proportion to its bytes.
const FREE_VALUES: usize = 16_384;
const VALUES_PER_BYTE: usize = 32;

/// A read position in one record.
#[derive(Debug)]
pub(super) struct Cursor<'a> {
    /// The owner of `bytes`. It is borrowed, because the threads that decode one batch would contend for its reference count.
    source: &'a Bytes,
    bytes: &'a [u8],
    at: usize,
    /// Where the record starts, and its values so far.
    start: usize,
    values: usize,
}

#[cold]
fn cut() -> FormatError {
    FormatError::file("the Avro data is damaged: a value is cut off")
}

#[cold]
fn bad_index(count: usize, of: &str) -> FormatError {
    FormatError::file(format!("the Avro data is damaged: an index is out of range for its {of} of {count}"))
}

impl<'a> Cursor<'a> {
    /// Reads the record that begins at `start`.
    #[inline]
    pub(super) fn new(source: &'a Bytes, start: usize) -> Self {
        Self { source, bytes: source, at: start, start, values: 0 }
    }

    /// Counts values that were decoded.
    #[inline]
    pub(super) fn count(&mut self, values: usize) -> Result<()> {
        self.values += values;
        if self.values <= FREE_VALUES { Ok(()) } else { self.check_values() }
    }

    fn check_values(&self) -> Result<()> {
        let bytes = self.at - self.start;
        if self.values > MAX_VALUES {
            return Err(FormatError::file(LimitError::Values.to_string()));
        }
        if self.values > FREE_VALUES + VALUES_PER_BYTE * bytes {
            let text = format!("the record has too many empty items: {} values in {bytes} bytes", self.values);
            return Err(FormatError::file(text));
        }
        Ok(())
    }

    /// How many bytes have not been read.
    #[inline]
    pub(super) fn left(&self) -> usize {
        self.bytes.len().saturating_sub(self.at)
    }

    /// The position, and the values of the record so far.
    #[inline]
    pub(super) fn mark(&self) -> (usize, usize) {
        (self.at, self.values)
    }

    /// The bytes that were read since a [`Self::mark`], and their values.
    #[inline]
    pub(super) fn since(&self, (at, values): (usize, usize)) -> (&[u8], usize) {
        (self.bytes.get(at..self.at).unwrap_or_default(), self.values - values)
    }

    /// The bytes that have not been read.
    #[inline]
    pub(super) fn rest(&self) -> &[u8] {
        self.bytes.get(self.at..).unwrap_or_default()
    }

    /// Skips bytes of [`Self::rest`] that are known to hold this many values. Returns `None` if the record then has so many
    /// values that its validity depends on where they are.
    #[inline]
    pub(super) fn skip_known(&mut self, bytes: usize, values: usize) -> Option<()> {
        (self.at, self.values) = (self.at + bytes, self.values + values);
        (self.values <= FREE_VALUES).then_some(())
    }

    /// Validates and skips a length-prefixed string.
    #[inline]
    pub(super) fn skip_text(&mut self) -> Option<()> {
        let length = usize::try_from(self.long().ok()?).ok()?;
        let text = self.rest().get(..length)?;
        (text.is_ascii() || str::from_utf8(text).is_ok()).then(|| self.at += length)
    }

    /// Validates and skips a `long`.
    #[inline]
    pub(super) fn skip_long(&mut self) -> Option<()> {
        // Only a tenth byte can overflow.
        match self.rest().iter().take(9).position(|byte| *byte < 0x80) {
            Some(last) => self.at += last + 1,
            None => _ = self.long().ok()?,
        }
        Some(())
    }

    /// The next byte.
    #[inline]
    fn byte(&mut self) -> Result<u8> {
        let byte = self.bytes.get(self.at).copied().ok_or_else(cut)?;
        self.at += 1;
        Ok(byte)
    }

    /// An `int` or `long`.
    #[inline]
    pub(super) fn long(&mut self) -> Result<i64> {
        // Most numbers are a union index or a short length, and fit one byte.
        let Some(&byte @ ..0x80) = self.bytes.get(self.at) else { return self.long_of_several_bytes() };
        self.at += 1;
        Ok(i64::from(byte >> 1) ^ -i64::from(byte & 1))
    }

    /// Inlined, it would make [`Self::long`] too large to be inlined itself.
    #[inline(never)]
    fn long_of_several_bytes(&mut self) -> Result<i64> {
        let (mut number, rest) = (0_u64, self.rest());
        for index in 0..10_usize {
            let (byte, shift) = (*rest.get(index).ok_or_else(cut)?, index * 7);
            number |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 && (shift < 63 || byte <= 1) {
                self.at += index + 1;
                return Ok((number >> 1) as i64 ^ -((number & 1) as i64));
            }
        }
        Err(FormatError::file("the Avro data is damaged: a number is too long"))
    }

    /// An integer of fewer than 64 bits, whose type is called `name`.
    pub(super) fn narrow<T: TryFrom<i64>>(&mut self, name: &str) -> Result<T> {
        let out_of_range =
            |_| FormatError::file(format!("the Avro data is damaged: a number is out of range for {name}"));
        T::try_from(self.long()?).map_err(out_of_range)
    }

    /// A `boolean`.
    #[inline]
    pub(super) fn boolean(&mut self) -> Result<bool> {
        match self.byte()? {
            byte @ (0 | 1) => Ok(byte == 1),
            _ => Err(FormatError::file("the Avro data is damaged: a boolean is neither 0 nor 1")),
        }
    }

    /// An index below `count`, into the branches of a union or the symbols of an enum.
    #[inline]
    pub(super) fn index(&mut self, count: usize, of: &str) -> Result<usize> {
        let index = usize::try_from(self.long()?).ok().filter(|index| *index < count);
        index.ok_or_else(|| bad_index(count, of))
    }

    /// The next `length` bytes, shared.
    #[inline]
    pub(super) fn take(&mut self, length: usize) -> Result<Bytes> {
        let end = self.at.checked_add(length).filter(|end| *end <= self.bytes.len()).ok_or_else(cut)?;
        let bytes = self.source.slice(self.at..end);
        self.at = end;
        Ok(bytes)
    }

    /// The next bytes as an array.
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let array = *self.bytes.get(self.at..).and_then(<[u8]>::first_chunk).ok_or_else(cut)?;
        self.at += N;
        Ok(array)
    }

    /// A length-prefixed byte string.
    #[inline]
    pub(super) fn bytes(&mut self) -> Result<Bytes> {
        let length = usize::try_from(self.long()?).map_err(|_| cut())?;
        self.take(length)
    }

    /// Skips a length-prefixed byte string, and returns the buffer with its place in it.
    #[inline]
    pub(super) fn span(&mut self) -> Option<(&Bytes, Range<usize>)> {
        let length = usize::try_from(self.long().ok()?).ok().filter(|length| *length <= self.left())?;
        self.at += length;
        Some((self.source, self.at - length..self.at))
    }

    /// A length-prefixed string.
    #[inline]
    pub(super) fn text(&mut self) -> Result<Str> {
        Str::from_utf8(self.bytes()?)
            .map_err(|_| FormatError::file("the Avro data is damaged: a string is not valid UTF-8"))
    }

    /// Runs `item` for each item of a list or map.
    pub(super) fn each(&mut self, mut item: impl FnMut(&mut Self) -> Result<()>) -> Result<()> {
        loop {
            let mut count = self.long()?;
            if count == 0 {
                return Ok(());
            }
            if count < 0 {
                self.long()?;
                count = count.saturating_neg();
            }
            for _ in 0..count {
                item(self)?;
                self.count(1)?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_of_any_length_is_read_and_skipped() {
        for number in (0..64).flat_map(|shift| [i64::MAX >> shift, i64::MIN >> shift]) {
            let mut bytes = Vec::new();
            crate::avro::encode::long(number, &mut bytes);

            let twice = bytes.repeat(2).into();
            let mut cursor = Cursor::new(&twice, 0);
            cursor.skip_long().unwrap();
            assert_eq!(cursor.long().unwrap(), number);
            assert_eq!(cursor.skip_long(), None);
        }
        assert_eq!(Cursor::new(&[vec![0xff; 9], vec![2]].concat().into(), 0).skip_long(), None);
    }

    #[test]
    fn empty_items_count_over_all_blocks() {
        // A block of 8,192 items.
        let block = [0x80_u8, 0x80, 0x01];
        let read = |blocks| Cursor::new(&[block.repeat(blocks), vec![0]].concat().into(), 0).each(|_| Ok(()));
        read(2).unwrap();
        assert!(read(3).unwrap_err().to_string().contains("too many empty items"));
    }
}
