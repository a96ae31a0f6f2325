//! Consecutive values of one column with their levels, in memory and as the bytes of a spill file.

use super::{
    byte_values::ByteValues,
    schema::{DECIMAL_BYTES, DECIMAL_DIGITS, Leaf},
};
use crate::{FormatError, Result};
use levada_connector_api::block::ValueRef;
use parquet::{
    basic::Type as Physical,
    column::writer::{ColumnWriter, get_typed_column_writer_mut as typed},
    data_type::{
        BoolType, ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type, Int64Type,
    },
    errors::ParquetError,
};

/// The rows that the library encodes at a time.
pub(super) const BATCH_ROWS: usize = 1024;

/// A part of a column.
#[derive(Debug)]
pub(super) struct Segment {
    pub values: Values,
    pub definitions: Vec<i16>,
    /// Empty outside of lists and maps.
    pub repetitions: Vec<i16>,
}

/// The values that are not null.
#[derive(Debug)]
pub(super) enum Values {
    Boolean(Vec<bool>),
    Int32(Vec<i32>),
    Int64(Vec<i64>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Bytes(ByteValues),
    Fixed(ByteValues),
}

impl Values {
    fn new(physical: Physical) -> Self {
        match physical {
            Physical::BOOLEAN => Self::Boolean(Vec::new()),
            Physical::INT32 => Self::Int32(Vec::new()),
            Physical::INT64 | Physical::INT96 => Self::Int64(Vec::new()),
            Physical::FLOAT => Self::Float(Vec::new()),
            Physical::DOUBLE => Self::Double(Vec::new()),
            Physical::BYTE_ARRAY => Self::Bytes(ByteValues::default()),
            Physical::FIXED_LEN_BYTE_ARRAY => Self::Fixed(ByteValues::default()),
        }
    }

    /// Adds a value, and returns what it counts for in the size of a row group.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it runs for each value, and a call costs more than adding a number")]
    pub(super) fn push(&mut self, value: &ValueRef<'_>) -> Result<usize> {
        match (self, value) {
            (Self::Boolean(values), ValueRef::Boolean(yes)) => values.push(*yes),
            (Self::Int32(values), ValueRef::Int8(number)) => values.push(i32::from(*number)),
            (Self::Int32(values), ValueRef::Int16(number)) => values.push(i32::from(*number)),
            (Self::Int32(values), ValueRef::Int32(number)) => values.push(*number),
            (Self::Int64(values), ValueRef::Int64(number)) => values.push(*number),
            (Self::Float(values), ValueRef::Float32(number)) => values.push(*number),
            (Self::Double(values), ValueRef::Float64(number)) => values.push(*number),
            (Self::Bytes(values), ValueRef::String(text)) => return Ok(values.push(text.as_bytes())),
            (Self::Bytes(values), ValueRef::Bytes(bytes)) => return Ok(values.push(bytes)),
            (Self::Fixed(values), ValueRef::Bytes(unscaled)) => return Ok(values.push(&decimal(unscaled)?)),
            (Self::Fixed(values), ValueRef::String(text)) => return Ok(values.push(&uuid(text)?)),
            _ => return Err(wrong_type()),
        }
        Ok(8)
    }

    /// Removes the last value.
    pub(super) fn pop(&mut self) {
        match self {
            Self::Boolean(values) => drop(values.pop()),
            Self::Int32(values) => drop(values.pop()),
            Self::Int64(values) => drop(values.pop()),
            Self::Float(values) => drop(values.pop()),
            Self::Double(values) => drop(values.pop()),
            Self::Bytes(values) | Self::Fixed(values) => values.pop(),
        }
    }

    pub(super) fn count(&self) -> usize {
        match self {
            Self::Boolean(values) => values.len(),
            Self::Int32(values) => values.len(),
            Self::Int64(values) => values.len(),
            Self::Float(values) => values.len(),
            Self::Double(values) => values.len(),
            Self::Bytes(values) | Self::Fixed(values) => values.count(),
        }
    }

    /// The bits of the number with this index.
    pub(super) fn bits(&self, index: usize) -> Option<u64> {
        match self {
            Self::Int32(values) => values.get(index).map(|number| *number as u64),
            Self::Int64(values) => values.get(index).map(|number| *number as u64),
            Self::Float(values) => values.get(index).map(|number| number.to_bits().into()),
            Self::Double(values) => values.get(index).map(|number| number.to_bits()),
            Self::Boolean(_) | Self::Bytes(_) | Self::Fixed(_) => None,
        }
    }

    /// `None` for booleans and numbers.
    pub(super) fn as_bytes(&self) -> Option<&ByteValues> {
        match self {
            Self::Bytes(values) | Self::Fixed(values) => Some(values),
            _ => None,
        }
    }
}

#[cold]
pub(super) fn wrong_type() -> FormatError {
    FormatError::record("a value is not of its schema's type")
}

fn uuid(text: &str) -> Result<[u8; 16]> {
    match uuid::Uuid::try_parse(text) {
        Ok(parsed) if text.len() == 36 => Ok(parsed.into_bytes()),
        _ => Err(FormatError::record("the value is not a valid UUID")),
    }
}

/// The largest number that fits a decimal column.
const MAX_DECIMAL: i128 = 10_i128.pow(DECIMAL_DIGITS as u32) - 1;

/// Resizes a two's complement number to the column's width.
fn decimal(unscaled: &[u8]) -> Result<[u8; DECIMAL_BYTES]> {
    let sign = -i128::from(unscaled.first().is_some_and(|byte| *byte >= 0x80));
    let (padding, number) = match unscaled.split_last_chunk() {
        Some((padding, bytes)) => (padding, i128::from_be_bytes(*bytes)),
        None => (&[][..], unscaled.iter().fold(sign, |high, byte| (high << 8) | i128::from(*byte))),
    };

    let is_whole = padding.iter().all(|byte| *byte == sign as u8) && (number < 0) == (sign < 0);
    if !is_whole || !(-MAX_DECIMAL..=MAX_DECIMAL).contains(&number) {
        let text = format!("a decimal has more than {DECIMAL_DIGITS} digits, which Parquet has no type for");
        return Err(FormatError::record(text));
    }
    Ok(number.to_be_bytes())
}

impl Segment {
    pub(super) fn new(leaf: Leaf) -> Self {
        Self { values: Values::new(leaf.physical), definitions: Vec::new(), repetitions: Vec::new() }
    }

    /// An empty segment with the capacity for as many values.
    pub(super) fn successor(&self) -> Self {
        let values = match &self.values {
            Values::Boolean(values) => Values::Boolean(Vec::with_capacity(values.len())),
            Values::Int32(values) => Values::Int32(Vec::with_capacity(values.len())),
            Values::Int64(values) => Values::Int64(Vec::with_capacity(values.len())),
            Values::Float(values) => Values::Float(Vec::with_capacity(values.len())),
            Values::Double(values) => Values::Double(Vec::with_capacity(values.len())),
            Values::Bytes(values) => Values::Bytes(values.successor()),
            Values::Fixed(values) => Values::Fixed(values.successor()),
        };
        Self { values, definitions: Vec::with_capacity(self.definitions.len()), repetitions: Vec::new() }
    }

    /// Adds a copy of a segment of the same column.
    pub(super) fn append(&mut self, other: &Self) {
        match (&mut self.values, &other.values) {
            (Values::Boolean(values), Values::Boolean(more)) => values.extend_from_slice(more),
            (Values::Int32(values), Values::Int32(more)) => values.extend_from_slice(more),
            (Values::Int64(values), Values::Int64(more)) => values.extend_from_slice(more),
            (Values::Float(values), Values::Float(more)) => values.extend_from_slice(more),
            (Values::Double(values), Values::Double(more)) => values.extend_from_slice(more),
            (Values::Bytes(values), Values::Bytes(more)) | (Values::Fixed(values), Values::Fixed(more)) => {
                values.append(more);
            }
            _ => debug_assert!(false, "the columns have different schemas"),
        }
        self.definitions.extend_from_slice(&other.definitions);
        self.repetitions.extend_from_slice(&other.repetitions);
    }

    /// The bytes that it has allocated.
    pub(super) fn memory(&self) -> usize {
        let values = match &self.values {
            Values::Boolean(values) => values.capacity(),
            Values::Int32(values) => values.capacity() * 4,
            Values::Int64(values) => values.capacity() * 8,
            Values::Float(values) => values.capacity() * 4,
            Values::Double(values) => values.capacity() * 8,
            Values::Bytes(values) | Values::Fixed(values) => values.memory(),
        };
        values + (self.definitions.capacity() + self.repetitions.capacity()) * 2
    }

    /// Passes the values to the library, and frees them.
    pub(super) fn write(self, leaf: Leaf, writer: &mut ColumnWriter<'_>) -> Result<(), ParquetError> {
        let definitions = (leaf.definition > 0).then_some(self.definitions.as_slice());
        let repetitions = (leaf.repetition > 0).then_some(self.repetitions.as_slice());
        let levels = (self.definitions.as_slice(), repetitions);

        match self.values {
            Values::Boolean(values) => typed::<BoolType>(writer).write_batch(&values, definitions, repetitions)?,
            Values::Int32(values) => typed::<Int32Type>(writer).write_batch(&values, definitions, repetitions)?,
            Values::Int64(values) => typed::<Int64Type>(writer).write_batch(&values, definitions, repetitions)?,
            Values::Float(values) => typed::<FloatType>(writer).write_batch(&values, definitions, repetitions)?,
            Values::Double(values) => typed::<DoubleType>(writer).write_batch(&values, definitions, repetitions)?,
            Values::Bytes(mut values) => write_in_batches::<ByteArrayType>(values.drain(), levels, leaf, writer)?,
            Values::Fixed(mut values) => {
                write_in_batches::<FixedLenByteArrayType>(values.drain(), levels, leaf, writer)?
            }
        };
        Ok(())
    }

    /// Appends the bytes for [`Self::decode`]. They never outlive the process.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        // The depth of a schema is limited, so a level fits one byte.
        for levels in [&self.definitions, &self.repetitions] {
            put_count(levels.len(), out);
            out.extend(levels.iter().map(|level| *level as u8));
        }

        put_count(self.values.count(), out);
        match &self.values {
            Values::Boolean(values) => out.extend(values.iter().map(|flag| u8::from(*flag))),
            Values::Int32(values) => out.extend(values.iter().flat_map(|number| number.to_le_bytes())),
            Values::Int64(values) => out.extend(values.iter().flat_map(|number| number.to_le_bytes())),
            Values::Float(values) => out.extend(values.iter().flat_map(|number| number.to_le_bytes())),
            Values::Double(values) => out.extend(values.iter().flat_map(|number| number.to_le_bytes())),
            Values::Bytes(values) | Values::Fixed(values) => {
                values.values().for_each(|value| put_count(value.len(), out));
                out.extend_from_slice(values.data());
            }
        }
    }

    /// Reads a segment from the start of `input`. `None` if the bytes end early.
    pub(super) fn decode(leaf: Leaf, input: &mut &[u8]) -> Option<Self> {
        let definitions = take_list(input, |[level]| i16::from(level))?;
        let repetitions = take_list(input, |[level]| i16::from(level))?;

        let mut values = Values::new(leaf.physical);
        match &mut values {
            Values::Boolean(values) => *values = take_list(input, |[byte]| byte != 0)?,
            Values::Int32(values) => *values = take_list(input, i32::from_le_bytes)?,
            Values::Int64(values) => *values = take_list(input, i64::from_le_bytes)?,
            Values::Float(values) => *values = take_list(input, f32::from_le_bytes)?,
            Values::Double(values) => *values = take_list(input, f64::from_le_bytes)?,
            Values::Bytes(values) | Values::Fixed(values) => {
                let count = take_count(input)?;
                let mut ends = Vec::with_capacity(count.min(input.len()));
                let mut end = 0_usize;
                for _ in 0..count {
                    end = end.checked_add(take_count(input)?)?;
                    ends.push(end);
                }
                *values = ByteValues::from_parts(input.split_off(..end)?.to_vec(), ends);
            }
        }
        Some(Self { values, definitions, repetitions })
    }
}

/// Returns the number of values. The library's handle of a value takes 32 bytes, so those of a whole column would not
/// stay in the CPU's cache.
fn write_in_batches<T: DataType>(
    mut values: impl Iterator<Item = T::T>,
    (definitions, repetitions): (&[i16], Option<&[i16]>),
    leaf: Leaf,
    writer: &mut ColumnWriter<'_>,
) -> Result<usize, ParquetError> {
    let writer = typed::<T>(writer);

    // A batch must not end within a list.
    if repetitions.is_some() {
        return writer.write_batch(&values.collect::<Vec<_>>(), Some(definitions), repetitions);
    }

    let mut batch = Vec::new();
    let mut written = 0;
    for levels in definitions.chunks(BATCH_ROWS) {
        let present = levels.iter().filter(|level| **level == leaf.definition).count();
        batch.clear();
        batch.extend(values.by_ref().take(present));
        written += writer.write_batch(&batch, (leaf.definition > 0).then_some(levels), None)?;
    }
    Ok(written)
}

/// Appends a number in groups of seven bits.
pub(super) fn put_count(mut count: usize, out: &mut Vec<u8>) {
    while count >= 0x80 {
        out.push(count as u8 | 0x80);
        count >>= 7;
    }
    out.push(count as u8);
}

/// Reads the result of [`put_count`].
pub(super) fn take_count(input: &mut &[u8]) -> Option<usize> {
    let mut count = 0;
    for shift in (0..usize::BITS).step_by(7) {
        let byte = *input.split_off_first()?;
        count |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(count);
        }
    }
    None
}

/// Reads a count, and then as many items of `N` bytes.
fn take_list<T, const N: usize>(input: &mut &[u8], item: impl Fn([u8; N]) -> T) -> Option<Vec<T>> {
    let length = take_count(input)?.checked_mul(N)?;
    let (items, _) = input.split_off(..length)?.as_chunks();
    Some(items.iter().copied().map(item).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_are_widened_and_oversized_ones_are_rejected() {
        assert_eq!(decimal(&[0x04, 0xd2]).unwrap(), 1234_i128.to_be_bytes());
        assert_eq!(decimal(&[0xff]).unwrap(), (-1_i128).to_be_bytes());
        assert_eq!(decimal(&[0xff, 0x7f]).unwrap(), (-129_i128).to_be_bytes());
        assert_eq!(decimal(&[]).unwrap(), 0_i128.to_be_bytes());
        assert_eq!(decimal(&MAX_DECIMAL.to_be_bytes()).unwrap(), MAX_DECIMAL.to_be_bytes());
        assert!(decimal(&(MAX_DECIMAL + 1).to_be_bytes()).is_err());
        let mut wide = vec![0; 17];
        wide[0] = 1;
        assert!(decimal(&wide).is_err());
    }

    #[test]
    fn only_a_sign_may_precede_sixteen_bytes() {
        let padded = |sign: u8, number: i128| decimal(&[&[sign, sign], &number.to_be_bytes()[..]].concat()).ok();

        assert_eq!(padded(0xff, -7), Some((-7_i128).to_be_bytes()));
        assert_eq!(padded(0, 7), Some(7_i128.to_be_bytes()));
        assert_eq!((padded(0, -7), padded(0xff, 7)), (None, None));
    }
}
