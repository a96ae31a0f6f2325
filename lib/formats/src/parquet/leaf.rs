//! One column of a Parquet file: its Connect schema, and a cursor over its levels and values.

use super::bounds::damaged;
use crate::{
    Clock, FormatError, Result,
    exact_number::decimal_value,
    time_type::{Encoding, TimeType},
};
use levada_connector_api::{Bytes, Schema, SchemaType, Value, logical};
use parquet::{
    basic::{ConvertedType, LogicalType, TimeUnit, Type as Physical},
    column::{
        page::PageReader,
        reader::{ColumnReader, ColumnReaderImpl, get_column_reader},
    },
    data_type::{ByteArray, DataType, Decimal, Int96, Int96Type},
    record::Field,
    schema::types::{ColumnDescPtr, Type},
};
use std::sync::Arc;
use uuid::Uuid;

const NANO_TIMESTAMP: &str = "io.debezium.time.NanoTimestamp";

/// The schema of a column's values. `narrow` says that unsigned 64-bit integers become INT64, and `in_nanos` that
/// INT96 timestamps count nanoseconds.
pub(super) fn schema(kind: &Type, narrow: bool, in_nanos: bool) -> Schema {
    let info = kind.get_basic_info();
    let named = |kind, name: &str| Schema { version: Some(1), ..Schema::new(kind).named(name) };
    if let Some(time) = time_type(kind)
        && let Some(name) = time.name()
    {
        return named(time.kind(), name);
    }

    match (info.logical_type_ref(), info.converted_type()) {
        (Some(LogicalType::Decimal(_)), _) | (_, ConvertedType::DECIMAL) => {
            let mut schema = named(SchemaType::Bytes, logical::DECIMAL);
            schema.parameters.insert("scale".to_owned(), kind.get_scale().to_string());
            schema
        }
        (_, ConvertedType::UINT_64) if !narrow => {
            let mut schema = named(SchemaType::Bytes, logical::DECIMAL);
            schema.parameters.insert("scale".to_owned(), "0".to_owned());
            schema.parameters.insert("connect.decimal.precision".to_owned(), "20".to_owned());
            schema
        }
        (Some(LogicalType::Uuid), _) => named(SchemaType::String, "io.debezium.data.Uuid"),
        (Some(LogicalType::Float16), _) => Schema::new(SchemaType::Float32),
        (_, ConvertedType::DATE) => named(SchemaType::Int32, logical::DATE),
        (_, ConvertedType::UTF8 | ConvertedType::ENUM | ConvertedType::JSON) => Schema::new(SchemaType::String),
        (_, ConvertedType::INT_8) => Schema::new(SchemaType::Int8),
        (_, ConvertedType::INT_16 | ConvertedType::UINT_8) => Schema::new(SchemaType::Int16),
        (_, ConvertedType::UINT_16) => Schema::new(SchemaType::Int32),
        (_, ConvertedType::UINT_32) => Schema::new(SchemaType::Int64),
        _ => match kind.get_physical_type() {
            Physical::BOOLEAN => Schema::new(SchemaType::Boolean),
            Physical::INT32 => Schema::new(SchemaType::Int32),
            Physical::INT64 => Schema::new(SchemaType::Int64),
            Physical::INT96 if in_nanos => named(SchemaType::Int64, NANO_TIMESTAMP),
            Physical::INT96 => named(SchemaType::Int64, "io.debezium.time.MicroTimestamp"),
            Physical::FLOAT => Schema::new(SchemaType::Float32),
            Physical::DOUBLE => Schema::new(SchemaType::Float64),
            Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => Schema::new(SchemaType::Bytes),
        },
    }
}

/// The type of a column of times or timestamps.
fn time_type(kind: &Type) -> Option<TimeType> {
    let clock = |is_adjusted| if is_adjusted { Clock::Utc } else { Clock::Local };
    let encoding = |unit: &TimeUnit| match unit {
        TimeUnit::MILLIS => Encoding::MILLIS,
        TimeUnit::MICROS => Encoding::MICROS,
        TimeUnit::NANOS => Encoding::NANOS,
    };

    let info = kind.get_basic_info();
    Some(match (info.logical_type_ref(), info.converted_type()) {
        (Some(LogicalType::Timestamp(time)), _) => {
            TimeType::Timestamp(encoding(&time.unit), clock(time.is_adjusted_to_u_t_c))
        }
        // Existing tables and folders have these as integers, and could not take a time in the same column.
        (Some(LogicalType::Time(time)), _) if time.unit == TimeUnit::NANOS => return None,
        // No schema name stands for a finer time of day in UTC.
        (Some(LogicalType::Time(time)), _) => {
            TimeType::Time(encoding(&time.unit), clock(time.is_adjusted_to_u_t_c && time.unit == TimeUnit::MILLIS))
        }
        // The specification defines the older annotations as adjusted to UTC.
        (_, ConvertedType::TIMESTAMP_MILLIS) => TimeType::Timestamp(Encoding::MILLIS, Clock::Utc),
        (_, ConvertedType::TIMESTAMP_MICROS) => TimeType::Timestamp(Encoding::MICROS, Clock::Utc),
        (_, ConvertedType::TIME_MILLIS) => TimeType::Time(Encoding::MILLIS, Clock::Utc),
        (_, ConvertedType::TIME_MICROS) => TimeType::Time(Encoding::MICROS, Clock::Local),
        _ => return None,
    })
}

/// The levels of a batch. Each list is empty if the column's maximum level is 0.
#[derive(Default)]
struct Levels {
    definition: Vec<i16>,
    repetition: Vec<i16>,
    count: usize,
}

/// The values of a column that are not null.
trait Values: Send {
    /// Decodes the next `rows` rows.
    fn fill(&mut self, rows: usize, levels: &mut Levels) -> Result<()>;
    fn next(&mut self, column: &ColumnDescPtr, schema: &Schema) -> Result<Value>;
}

type Convert<T> = fn(&ColumnDescPtr, &Schema, T) -> Result<Value>;

struct TypedValues<T: DataType> {
    reader: ColumnReaderImpl<T>,
    batch: std::vec::IntoIter<T::T>,
    convert: Convert<T::T>,
}

impl<T: DataType> Values for TypedValues<T> {
    fn fill(&mut self, rows: usize, levels: &mut Levels) -> Result<()> {
        let mut batch = Vec::new();
        levels.definition.clear();
        levels.repetition.clear();
        let read =
            self.reader.read_records(rows, Some(&mut levels.definition), Some(&mut levels.repetition), &mut batch);
        (levels.count, self.batch) = (read.map_err(damaged)?.2, batch.into_iter());
        Ok(())
    }

    fn next(&mut self, column: &ColumnDescPtr, schema: &Schema) -> Result<Value> {
        (self.convert)(column, schema, self.batch.next().ok_or_else(inconsistent)?)
    }
}

fn typed<T: DataType>(reader: ColumnReaderImpl<T>, convert: Convert<T::T>) -> Box<dyn Values> {
    Box::new(TypedValues { reader, batch: Vec::new().into_iter(), convert })
}

fn inconsistent() -> FormatError {
    damaged("its columns do not have the same rows")
}

/// A position in a column chunk.
pub(super) struct Cursor {
    column: ColumnDescPtr,
    values: Box<dyn Values>,
    levels: Levels,
    at: usize,
}

impl Cursor {
    pub(super) fn new(column: ColumnDescPtr, pages: Box<dyn PageReader>) -> Self {
        let values = match get_column_reader(Arc::clone(&column), pages) {
            ColumnReader::BoolColumnReader(reader) => typed(reader, |_, _, flag| Ok(Value::Boolean(flag))),
            ColumnReader::FloatColumnReader(reader) => typed(reader, |_, _, number| Ok(Value::Float32(number))),
            ColumnReader::DoubleColumnReader(reader) => typed(reader, |_, _, number| Ok(Value::Float64(number))),
            ColumnReader::Int32ColumnReader(reader) => {
                typed(reader, |column, schema, number| value(schema, Field::convert_int32(column, number)))
            }
            ColumnReader::Int64ColumnReader(reader) => {
                typed(reader, |column, schema, number| value(schema, Field::convert_int64(column, number)))
            }
            ColumnReader::Int96ColumnReader(reader) => typed(reader, timestamp),
            ColumnReader::ByteArrayColumnReader(reader) => typed(reader, bytes),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => {
                typed(reader, |column, schema, fixed| bytes(column, schema, fixed.into()))
            }
        };
        Self { column, values, levels: Levels::default(), at: 0 }
    }

    /// Decodes the next `rows` rows, once the earlier ones have been read.
    pub(super) fn fill(&mut self, rows: usize) -> Result<()> {
        if std::mem::take(&mut self.at) != self.levels.count {
            return Err(inconsistent());
        }
        self.values.fill(rows, &mut self.levels)
    }

    /// The definition level at the cursor.
    pub(super) fn definition(&self) -> i16 {
        self.levels.definition.get(self.at).copied().unwrap_or(0)
    }

    /// The repetition level at the cursor. A batch has whole rows, so a new row follows its end.
    pub(super) fn repetition(&self) -> i16 {
        self.levels.repetition.get(self.at).copied().unwrap_or(0)
    }

    /// Skips the entry that stands for a null or an empty list.
    pub(super) fn skip(&mut self) -> Result<()> {
        self.advance(false)
    }

    /// Reads a value that is not null.
    pub(super) fn value(&mut self, schema: &Schema) -> Result<Value> {
        self.advance(true)?;
        self.values.next(&self.column, schema)
    }

    fn advance(&mut self, has_value: bool) -> Result<()> {
        if self.at == self.levels.count || (self.definition() == self.column.max_def_level()) != has_value {
            return Err(inconsistent());
        }
        self.at += 1;
        Ok(())
    }
}

/// The Julian day and the nanoseconds of that day.
fn day_and_nanos(time: &Int96) -> (i32, i64) {
    let words = time.data();
    (words[2] as i32, ((u64::from(words[1]) << 32) | u64::from(words[0])) as i64)
}

/// Whether a chunk of INT96 timestamps has a value that microseconds cannot represent.
pub(super) fn has_nanos(column: ColumnDescPtr, pages: Box<dyn PageReader>, batch_rows: usize) -> Result<bool> {
    let mut reader = ColumnReaderImpl::<Int96Type>::new(column, pages);
    loop {
        let (mut definition, mut repetition, mut times) = (Vec::new(), Vec::new(), Vec::new());
        let read = reader.read_records(batch_rows, Some(&mut definition), Some(&mut repetition), &mut times);
        if read.map_err(damaged)?.2 == 0 {
            return Ok(false);
        }
        if times.iter().any(|time| day_and_nanos(time).1 % 1000 != 0) {
            return Ok(true);
        }
    }
}

fn timestamp(column: &ColumnDescPtr, schema: &Schema, time: Int96) -> Result<Value> {
    const JULIAN_DAY_OF_1970: i128 = 2_440_588;
    const DAY_NANOS: i128 = 86_400_000_000_000;
    if schema.name.as_deref() != Some(NANO_TIMESTAMP) {
        // This wraps, which reverses the overflow with which Spark writes its latest timestamps.
        return Ok(Value::Int64(time.to_micros()));
    }
    let (day, nanos) = day_and_nanos(&time);
    let since_1970 = (i128::from(day) - JULIAN_DAY_OF_1970) * DAY_NANOS + i128::from(nanos);
    i64::try_from(since_1970).map(Value::Int64).map_err(|_| {
        FormatError::file(format!(
            "the INT96 column {} has both nanoseconds and a time outside the years 1678 to 2261, which no timestamp type \
             can hold; write the file with microseconds",
            column.path()
        ))
    })
}

fn bytes(column: &ColumnDescPtr, schema: &Schema, bytes: ByteArray) -> Result<Value> {
    if column.converted_type() == ConvertedType::INTERVAL {
        return value(schema, Field::Bytes(bytes));
    }
    value(schema, Field::convert_byte_array(column, bytes).map_err(damaged)?)
}

fn value(schema: &Schema, field: Field) -> Result<Value> {
    Ok(match field {
        Field::Null => Value::Null,
        Field::Bool(yes) => Value::Boolean(yes),
        Field::Byte(number) => Value::Int8(number),
        Field::Short(number) => Value::Int16(number),
        Field::Int(number) | Field::Date(number) | Field::TimeMillis(number) => Value::Int32(number),
        Field::Long(number)
        | Field::TimeMicros(number)
        | Field::TimestampMillis(number)
        | Field::TimestampMicros(number) => Value::Int64(number),
        Field::UByte(number) => Value::Int16(i16::from(number)),
        Field::UShort(number) => Value::Int32(i32::from(number)),
        Field::UInt(number) => Value::Int64(i64::from(number)),
        Field::ULong(number) if schema.kind == SchemaType::Bytes => decimal_value(number.into()),
        Field::ULong(number) => {
            let fits =
                i64::try_from(number).map_err(|_| FormatError::record(format!("{number} is too large for a long")));
            Value::Int64(fits?)
        }
        Field::Float16(number) => Value::Float32(number.to_f32()),
        Field::Float(number) => Value::Float32(number),
        Field::Double(number) => Value::Float64(number),
        Field::Decimal(Decimal::Int32 { value, .. }) => Value::Bytes(Bytes::copy_from_slice(&value)),
        Field::Decimal(Decimal::Int64 { value, .. }) => Value::Bytes(Bytes::copy_from_slice(&value)),
        Field::Decimal(Decimal::Bytes { value, .. }) => Value::Bytes(Bytes::copy_from_slice(value.data())),
        Field::Str(text) => Value::string(text),
        Field::Bytes(uuid) if schema.kind == SchemaType::String => {
            let uuid = Uuid::from_bytes(uuid.data().try_into().map_err(damaged)?);
            Value::string(&*uuid.hyphenated().encode_lower(&mut Uuid::encode_buffer()))
        }
        Field::Bytes(bytes) => Value::Bytes(Bytes::copy_from_slice(bytes.data())),
        Field::Group(_) | Field::ListInternal(_) | Field::MapInternal(_) => return Err(inconsistent()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_keeps_its_unit_and_its_clock() {
        for (annotation, expected) in [
            ("TIMESTAMP(MILLIS,true)", logical::TIMESTAMP),
            ("TIMESTAMP(MILLIS,false)", "io.debezium.time.Timestamp"),
            ("TIMESTAMP(MICROS,true)", "levada.sink.MicroInstant"),
            ("TIMESTAMP(MICROS,false)", "io.debezium.time.MicroTimestamp"),
            ("TIMESTAMP(NANOS,true)", "levada.sink.NanoInstant"),
            ("TIMESTAMP(NANOS,false)", NANO_TIMESTAMP),
            ("TIMESTAMP_MICROS", "levada.sink.MicroInstant"),
            ("TIME(MICROS,true)", "io.debezium.time.MicroTime"),
        ] {
            let message = format!("message m {{ required int64 at ({annotation}); }}");
            let columns = parquet::schema::parser::parse_message_type(&message).unwrap();
            assert_eq!(schema(&columns.get_fields()[0], false, false).name.as_deref(), Some(expected));
        }
    }

    #[test]
    fn a_uuid_is_a_string() {
        let column =
            parquet::schema::parser::parse_message_type("message m { required fixed_len_byte_array(16) id (UUID); }");
        let schema = schema(&column.unwrap().get_fields()[0], false, false);
        let value = value(&schema, Field::Bytes((0..16).collect::<Vec<u8>>().into())).unwrap();
        assert_eq!(value, Value::string("00010203-0405-0607-0809-0a0b0c0d0e0f"));
    }
}
