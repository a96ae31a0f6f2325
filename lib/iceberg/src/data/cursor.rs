//! Reads one column chunk in batches, and converts its values to the table's type.

use super::{Cell, check::MICROS_PER_DAY};
use crate::{Type, literal};
use bytes::Bytes;
use levada_connector_api::Value;
use parquet::{
    basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical},
    column::reader::{ColumnReader, get_column_reader},
    data_type::{ByteArray, FixedLenByteArray, Int96},
    errors::{ParquetError, Result},
    file::{
        metadata::ColumnChunkMetaData,
        reader::{ChunkReader, Length},
        serialized_reader::SerializedPageReader,
    },
    schema::types::ColumnDescriptor,
};
use std::{io, sync::Arc};

/// A part of a file, addressed by the file's offsets.
#[derive(Clone)]
pub(super) struct Window {
    pub start: u64,
    pub bytes: Bytes,
}

impl Window {
    pub(super) fn slice(&self, start: u64, length: u64) -> Option<Bytes> {
        let from = start.checked_sub(self.start)?;
        let to = from.checked_add(length).filter(|to| *to <= self.bytes.len() as u64)?;
        Some(self.bytes.slice(from as usize..to as usize))
    }
}

impl Length for Window {
    fn len(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl ChunkReader for Window {
    type T = io::Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        self.get_bytes(start, Length::len(self).saturating_sub(start) as usize).map(io::Cursor::new)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        self.slice(start, length as u64).ok_or_else(|| damaged("a page lies outside its column chunk"))
    }
}

pub(super) fn damaged(reason: &str) -> ParquetError {
    ParquetError::General(reason.to_owned())
}

/// How stored values become those of the table's type.
#[derive(Clone, Copy, Debug)]
pub(super) enum Conversion {
    Same,
    Long,
    UnsignedLong,
    Double,
    Decimal,
    String,
    FromMillis,
    FromNanos,
}

impl Conversion {
    /// `None` if the column cannot be read as `kind`.
    pub(super) fn of(column: &ColumnDescriptor, kind: &Type) -> Option<Self> {
        let converted = column.converted_type();
        let unit = match column.logical_type_ref() {
            Some(LogicalType::Time(time) | LogicalType::Timestamp(time)) => Some(&time.unit),
            _ => None,
        };
        let is_millis = unit == Some(&TimeUnit::MILLIS)
            || matches!(converted, ConvertedType::TIME_MILLIS | ConvertedType::TIMESTAMP_MILLIS);
        let is_time = matches!(kind, Type::Time | Type::Timestamp | Type::Timestamptz);
        Some(match (kind, column.physical_type()) {
            (Type::Decimal { scale, .. }, _) if column.type_scale().max(0) != *scale as i32 => return None,
            (
                Type::Decimal { .. },
                Physical::INT32 | Physical::INT64 | Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY,
            ) => Self::Decimal,
            (_, Physical::INT32 | Physical::INT64) if is_time && is_millis => Self::FromMillis,
            (_, Physical::INT64) if is_time && unit == Some(&TimeUnit::NANOS) => Self::FromNanos,
            (_, Physical::INT64 | Physical::INT96) if is_time => Self::Same,
            (Type::Long, Physical::INT32) if converted == ConvertedType::UINT_32 => Self::UnsignedLong,
            (Type::Long, Physical::INT32) => Self::Long,
            (Type::Double, Physical::FLOAT) => Self::Double,
            (Type::String, Physical::BYTE_ARRAY) => Self::String,
            (Type::Boolean, Physical::BOOLEAN)
            | (Type::Int | Type::Date, Physical::INT32)
            | (Type::Long, Physical::INT64)
            | (Type::Float, Physical::FLOAT)
            | (Type::Double, Physical::DOUBLE)
            | (Type::Uuid | Type::Fixed(_) | Type::Binary, Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY) => {
                Self::Same
            }
            _ => return None,
        })
    }

    fn long(self, number: i64) -> Option<Value> {
        Some(match self {
            Self::Decimal => Value::Bytes(literal::decimal_bytes(number.into())),
            Self::UnsignedLong => Value::Int64(i64::from(number as u32)),
            Self::FromMillis => Value::Int64(number.checked_mul(1000)?),
            Self::FromNanos => Value::Int64(number.div_euclid(1000)),
            _ => Value::Int64(number),
        })
    }

    fn bytes(self, bytes: &[u8]) -> Option<Value> {
        Some(match self {
            Self::Decimal => Value::Bytes(literal::decimal_bytes(literal::unscaled(bytes)?)),
            Self::String => Value::string(std::str::from_utf8(bytes).ok()?),
            _ => Value::Bytes(Bytes::copy_from_slice(bytes)),
        })
    }
}

/// The values of a batch. Only the list of the column's physical type is used.
#[derive(Default)]
struct Batch {
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    booleans: Vec<bool>,
    ints: Vec<i32>,
    longs: Vec<i64>,
    int96s: Vec<Int96>,
    floats: Vec<f32>,
    doubles: Vec<f64>,
    arrays: Vec<ByteArray>,
    fixed: Vec<FixedLenByteArray>,
    /// The next level and the next value.
    level: usize,
    value: usize,
}

/// A place in a column chunk.
pub(super) struct Cursor {
    reader: ColumnReader,
    conversion: Conversion,
    max_definition: i16,
    batch: Batch,
}

impl Cursor {
    pub(super) fn new(window: Window, chunk: &ColumnChunkMetaData, rows: u64, conversion: Conversion) -> Result<Self> {
        let pages = SerializedPageReader::new(Arc::new(window), chunk, rows as usize, None)?;
        let reader = get_column_reader(chunk.column_descr_ptr(), Box::new(pages));
        Ok(Self { reader, conversion, max_definition: chunk.column_descr().max_def_level(), batch: Batch::default() })
    }

    /// Replaces the batch by the next `rows` rows, after skipping `skipped`.
    pub(super) fn load(&mut self, skipped: usize, rows: usize) -> Result<()> {
        self.batch = Batch::default();
        let batch = &mut self.batch;
        macro_rules! read {
            ($reader:ident, $values:ident) => {{
                let skipped = $reader.skip_records(skipped)?;
                let (definitions, repetitions) = (Some(&mut batch.definitions), Some(&mut batch.repetitions));
                (skipped, $reader.read_records(rows, definitions, repetitions, &mut batch.$values)?.0)
            }};
        }
        let found = match &mut self.reader {
            ColumnReader::BoolColumnReader(reader) => read!(reader, booleans),
            ColumnReader::Int32ColumnReader(reader) => read!(reader, ints),
            ColumnReader::Int64ColumnReader(reader) => read!(reader, longs),
            ColumnReader::Int96ColumnReader(reader) => read!(reader, int96s),
            ColumnReader::FloatColumnReader(reader) => read!(reader, floats),
            ColumnReader::DoubleColumnReader(reader) => read!(reader, doubles),
            ColumnReader::ByteArrayColumnReader(reader) => read!(reader, arrays),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => read!(reader, fixed),
        };
        if found == (skipped, rows) { Ok(()) } else { Err(damaged("a column has fewer rows than its row group")) }
    }

    /// The definition level of the next entry.
    #[inline]
    pub(super) fn definition(&self) -> i16 {
        self.batch.definitions.get(self.batch.level).copied().unwrap_or(0)
    }

    /// The repetition level of the next entry, and 0 at the end of the batch.
    #[inline]
    pub(super) fn repetition(&self) -> i16 {
        self.batch.repetitions.get(self.batch.level).copied().unwrap_or(0)
    }

    /// Moves past one entry, and returns the index of its value unless it is null.
    #[inline]
    pub(super) fn advance(&mut self) -> Option<usize> {
        let present = self.definition() == self.max_definition;
        self.batch.level += 1;
        self.batch.value += usize::from(present);
        present.then(|| self.batch.value - 1)
    }

    /// Moves past one entry and those that continue it in lists deeper than `repetition`.
    pub(super) fn skip_entry(&mut self, repetition: i16) {
        self.advance();
        while self.repetition() > repetition {
            self.advance();
        }
    }

    /// The next entry of a top-level field, without moving past it. `None` unless it is valid for the field and stored as
    /// [`DataWriter`](super::DataWriter) would store it.
    #[inline]
    pub(super) fn peek(&self, kind: &Type, is_required: bool) -> Option<Cell<'_>> {
        if self.definition() != self.max_definition {
            return (!is_required).then_some(Cell::Null);
        }
        // The lists of the other physical types are empty.
        let (batch, index) = (&self.batch, self.batch.value);
        let (int, long) = (|| batch.ints.get(index).copied(), || batch.longs.get(index).copied());
        let array = || batch.arrays.get(index).map(ByteArray::data);
        let fixed = || batch.fixed.get(index).map(|value| value.data());
        match (kind, self.conversion) {
            (Type::Boolean, _) => batch.booleans.get(index).copied().map(Cell::Boolean),
            (Type::Int | Type::Date, _) => int().map(Cell::Int32),
            (Type::Long | Type::Timestamp | Type::Timestamptz, Conversion::Same) => long().map(Cell::Int64),
            (Type::Time, Conversion::Same) => long().filter(|it| (0..MICROS_PER_DAY).contains(it)).map(Cell::Int64),
            (Type::Float, _) => batch.floats.get(index).copied().map(Cell::Float32),
            (Type::Double, _) => batch.doubles.get(index).copied().map(Cell::Float64),
            (Type::String, _) => array().filter(|it| it.is_ascii() || str::from_utf8(it).is_ok()).map(Cell::Bytes),
            (Type::Binary, _) => array().map(Cell::Bytes),
            (Type::Uuid, _) => fixed().filter(|it| it.len() == 16).map(Cell::Bytes),
            (Type::Fixed(length), _) => fixed().filter(|it| it.len() == *length).map(Cell::Bytes),
            (Type::Decimal { precision, .. }, _) => {
                let fits = |number: i128| literal::fits_precision(number, *precision);
                match precision {
                    ..=9 => int().filter(|it| fits((*it).into())).map(Cell::Int32),
                    10..=18 => long().filter(|it| fits((*it).into())).map(Cell::Int64),
                    _ => fixed().filter(|it| literal::unscaled(it).is_some_and(fits)).map(Cell::Bytes),
                }
            }
            _ => None,
        }
    }

    /// The next entry; `None` if its value is missing or not valid for the type.
    #[inline]
    pub(super) fn take(&mut self) -> Option<Value> {
        let Some(index) = self.advance() else { return Some(Value::Null) };
        let (batch, conversion) = (&self.batch, self.conversion);
        match (&self.reader, conversion) {
            (ColumnReader::BoolColumnReader(_), _) => Some(Value::Boolean(*batch.booleans.get(index)?)),
            (ColumnReader::Int32ColumnReader(_), Conversion::Same) => Some(Value::Int32(*batch.ints.get(index)?)),
            (ColumnReader::Int32ColumnReader(_), _) => conversion.long(i64::from(*batch.ints.get(index)?)),
            (ColumnReader::Int64ColumnReader(_), _) => conversion.long(*batch.longs.get(index)?),
            (ColumnReader::Int96ColumnReader(_), _) => Some(Value::Int64(batch.int96s.get(index)?.to_micros())),
            (ColumnReader::FloatColumnReader(_), Conversion::Same) => Some(Value::Float32(*batch.floats.get(index)?)),
            (ColumnReader::FloatColumnReader(_), _) => Some(Value::Float64(f64::from(*batch.floats.get(index)?))),
            (ColumnReader::DoubleColumnReader(_), _) => Some(Value::Float64(*batch.doubles.get(index)?)),
            (ColumnReader::ByteArrayColumnReader(_), _) => conversion.bytes(batch.arrays.get(index)?.data()),
            (ColumnReader::FixedLenByteArrayColumnReader(_), _) => conversion.bytes(batch.fixed.get(index)?.data()),
        }
    }
}
