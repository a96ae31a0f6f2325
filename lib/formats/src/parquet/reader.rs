//! Reads Parquet files.

use super::bounds::{self, ReadAt};
use crate::{
    Datum, FormatError, ReadLimits, Result, ValueSize,
    codec::{RecordReader, failed},
};
use levada_connector_api::{Bytes, Schema, SchemaType, Value, logical};
use parquet::{
    basic::{ConvertedType, LogicalType, Repetition, TimeUnit, Type as Physical},
    data_type::Decimal,
    file::{
        metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader},
        reader::{ChunkReader, FileReader, Length, SerializedFileReader},
        statistics::Statistics,
    },
    record::{
        Field, Row,
        reader::{ReaderIter, TreeBuilder},
    },
    schema::types::Type,
};
use std::{
    io::Read,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

/// What unsigned 64-bit integers become. Connect's own integers are signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsigned64 {
    /// A Decimal with scale 0.
    Decimal,
    /// An INT64 if the file's statistics show that all of them fit, otherwise a Decimal.
    Narrowest,
}

/// Reads the rows of a file.
pub struct ParquetReader {
    schema: Arc<Schema>,
    file: Box<dyn FileReader>,
    read_at: Box<ReadAt>,
    limits: ReadLimits,
    next_group: usize,
    rows: Option<ReaderIter>,
}

/// A file that both the library and the checks read.
struct SharedFile<R>(Arc<R>);

impl<R: ChunkReader> Length for SharedFile<R> {
    fn len(&self) -> u64 {
        self.0.len()
    }
}

impl<R: ChunkReader> ChunkReader for SharedFile<R> {
    type T = R::T;

    fn get_read(&self, start: u64) -> parquet::errors::Result<Self::T> {
        self.0.get_read(start)
    }

    fn get_bytes(&self, start: u64, length: usize) -> parquet::errors::Result<Bytes> {
        self.0.get_bytes(start, length)
    }
}

pub(super) fn damaged(cause: impl std::fmt::Display) -> FormatError {
    // The library quotes whole values.
    let cause: String = cause.to_string().chars().take(300).collect();
    FormatError::file(format!("the file is not a valid Parquet file: {cause}"))
}

/// Checks and decodes the footer in `tail`, which is the end of a Parquet file.
pub fn parquet_footer(tail: &Bytes, limits: ReadLimits) -> Result<ParquetMetaData> {
    let shared = tail.clone();
    let read_at: Box<ReadAt> = Box::new(move |start| Ok(Box::new(shared.get_read(start)?) as Box<dyn Read>));
    bounds::check_footer(&*read_at, Length::len(tail), limits)?;
    without_panic(|| ParquetMetaDataReader::new().parse_and_finish(tail).map_err(damaged))
}

/// Checks the sizes that the pages of `chunk` declare, which the library would allocate. `content` is the chunk's byte range.
pub fn check_parquet_pages(content: &Bytes, chunk: &ColumnChunkMetaData, limits: ReadLimits) -> Result<()> {
    without_panic(|| {
        let (shared, first) = (content.clone(), chunk.byte_range().0);
        let read_at: Box<ReadAt> =
            Box::new(move |start| Ok(Box::new(shared.get_read(start - first)?) as Box<dyn Read>));
        bounds::check_pages(&*read_at, chunk, limits).map(drop)
    })
}

/// Turns a panic of the Parquet library, which asserts on the contents of files, into an error.
pub fn without_panic<T>(read: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|panic| {
        let reason = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
        Err(damaged(reason.unwrap_or("its structure is not supported")))
    })
}

impl ParquetReader {
    /// Reads a file from a stream. It is buffered whole, because its schema is in the footer.
    pub fn new(input: Box<dyn Read + Send>) -> Result<Self> {
        Self::buffered(input, ReadLimits::default())
    }

    pub(crate) fn buffered(input: Box<dyn Read + Send>, limits: ReadLimits) -> Result<Self> {
        let (mut bytes, max_bytes) = (Vec::new(), limits.buffer_bytes(8));
        input.take(max_bytes as u64 + 1).read_to_end(&mut bytes).map_err(|cause| failed(&cause))?;
        if bytes.len() > max_bytes {
            return Err(ReadLimits::exceeded("a Parquet file that is read as a stream", max_bytes, "bytes"));
        }
        Self::open_with(Bytes::from(bytes), limits, Unsigned64::Narrowest)
    }

    /// Reads a seekable file, one row group at a time.
    pub fn open(file: impl ChunkReader + 'static) -> Result<Self> {
        Self::open_with(file, ReadLimits::default(), Unsigned64::Narrowest)
    }

    /// [`ParquetReader::open`] with options.
    pub fn open_with(file: impl ChunkReader + 'static, limits: ReadLimits, unsigned: Unsigned64) -> Result<Self> {
        let file = Arc::new(file);
        let shared = Arc::clone(&file);
        let read_at: Box<ReadAt> = Box::new(move |start| Ok(Box::new(shared.get_read(start)?) as Box<dyn Read>));
        bounds::check_footer(&*read_at, file.len(), limits)?;
        without_panic(|| {
            let file = SerializedFileReader::new(SharedFile(file)).map_err(damaged)?;
            let narrow = unsigned == Unsigned64::Narrowest && fits_signed(file.metadata());
            let columns = file.metadata().file_metadata().schema_descr();
            if columns.num_columns() == 0 && file.metadata().row_groups().iter().any(|group| group.num_rows() != 0) {
                return Err(damaged("it has rows but no columns"));
            }
            let schema = Arc::new(structure(columns.root_schema(), 0, narrow)?);
            Ok(Self { schema, file: Box::new(file), read_at, limits, next_group: 0, rows: None })
        })
    }

    fn next_row(&mut self) -> Result<Option<Row>> {
        loop {
            if let Some(row) = self.rows.as_mut().and_then(Iterator::next) {
                return row.map(Some).map_err(damaged);
            }
            self.rows = None;
            if self.next_group == self.file.num_row_groups() {
                return Ok(None);
            }
            let group = self.file.get_row_group(self.next_group).map_err(damaged)?;
            self.next_group += 1;
            if group.metadata().num_rows() != 0 {
                let batch_rows = bounds::check_row_group(&*self.read_at, &*group, self.limits)?;
                let builder = TreeBuilder::new().with_batch_size(batch_rows);
                self.rows = Some(builder.as_iter(group.metadata().schema_descr_ptr(), &*group).map_err(damaged)?);
            }
        }
    }
}

impl RecordReader for ParquetReader {
    fn next(&mut self) -> Result<Option<Datum>> {
        let Some(row) = without_panic(|| self.next_row())? else { return Ok(None) };
        let value = row_value(&self.schema, row)?;
        if ValueSize::of(&value).bytes > self.limits.record_bytes() {
            return Err(self.limits.too_large("a Parquet row"));
        }
        Ok(Some((Some(Arc::clone(&self.schema)), value)))
    }
}

/// Whether the statistics show that no unsigned 64-bit value has its highest bit set.
fn fits_signed(metadata: &ParquetMetaData) -> bool {
    let fits = |chunk: &ColumnChunkMetaData| match chunk.statistics() {
        Some(Statistics::Int64(range)) => range.min_opt().into_iter().chain(range.max_opt()).all(|end| *end >= 0),
        _ => chunk.num_values() == 0,
    };
    let chunks = metadata.row_groups().iter().flat_map(|group| group.columns());
    chunks.filter(|chunk| chunk.column_descr().converted_type() == ConvertedType::UINT_64).all(fits)
}

/// Deeper schemas are rejected (invariant 9).
const MAX_DEPTH: u32 = 64;

fn structure(kind: &Type, depth: u32, narrow: bool) -> Result<Schema> {
    if depth > MAX_DEPTH {
        return Err(FormatError::file(format!("the file's schema is nested deeper than {MAX_DEPTH} levels")));
    }
    let fields = kind
        .get_fields()
        .iter()
        .map(|field| Ok((field.name().to_owned(), Arc::new(schema(field, depth + 1, narrow)?))));
    Ok(Schema::structure(fields.collect::<Result<Vec<_>>>()?))
}

/// `narrow` says that unsigned 64-bit integers become INT64.
fn schema(kind: &Type, depth: u32, narrow: bool) -> Result<Schema> {
    let info = kind.get_basic_info();
    let repetition = if info.has_repetition() { info.repetition() } else { Repetition::REQUIRED };
    let mut found = if kind.is_primitive() { primitive(kind, narrow) } else { group(kind, depth, narrow)? };
    if repetition == Repetition::REPEATED {
        return Ok(Schema::array(Arc::new(found)));
    }
    found.optional = repetition == Repetition::OPTIONAL;
    Ok(found)
}

fn group(kind: &Type, depth: u32, narrow: bool) -> Result<Schema> {
    let info = kind.get_basic_info();
    let is = |logical: &LogicalType, converted| {
        info.logical_type_ref() == Some(logical) || info.converted_type() == converted
    };
    let inner = kind.get_fields().first().filter(|_| kind.get_fields().len() == 1);
    let optional = |kind: &Type| schema(kind, depth + 1, narrow).map(Arc::new);
    match inner {
        Some(entries) if is(&LogicalType::Map, ConvertedType::MAP) && entries.is_group() => {
            match entries.get_fields() {
                [key, value] => Ok(Schema::map(optional(key)?, optional(value)?)),
                _ => structure(kind, depth, narrow),
            }
        }
        Some(list) if is(&LogicalType::List, ConvertedType::LIST) => {
            // Older writers have no group between list and item.
            let item = match list.is_group().then(|| list.get_fields()) {
                Some([item]) if list.name() != "array" && !list.name().ends_with("_tuple") => {
                    schema(item, depth + 1, narrow)?
                }
                Some(_) => structure(list, depth + 1, narrow)?,
                None => primitive(list, narrow),
            };
            Ok(Schema::array(Arc::new(item)))
        }
        _ => structure(kind, depth, narrow),
    }
}

fn primitive(kind: &Type, narrow: bool) -> Schema {
    let info = kind.get_basic_info();
    let named = |kind, name: &str| Schema { version: Some(1), ..Schema::new(kind).named(name) };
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
        (_, ConvertedType::TIME_MILLIS) => named(SchemaType::Int32, logical::TIME),
        // Connect has no logical types for microseconds, so use the schema names that consumers of change events
        // already know.
        (_, ConvertedType::TIME_MICROS) => named(SchemaType::Int64, "io.debezium.time.MicroTime"),
        (_, ConvertedType::TIMESTAMP_MILLIS) => named(SchemaType::Int64, logical::TIMESTAMP),
        (_, ConvertedType::TIMESTAMP_MICROS) => named(SchemaType::Int64, "io.debezium.time.MicroTimestamp"),
        (Some(LogicalType::Timestamp(time)), _) if time.unit == TimeUnit::NANOS => {
            named(SchemaType::Int64, "io.debezium.time.NanoTimestamp")
        }
        (_, ConvertedType::UTF8 | ConvertedType::ENUM | ConvertedType::JSON) => Schema::new(SchemaType::String),
        (_, ConvertedType::INT_8) => Schema::new(SchemaType::Int8),
        (_, ConvertedType::INT_16 | ConvertedType::UINT_8) => Schema::new(SchemaType::Int16),
        (_, ConvertedType::UINT_16) => Schema::new(SchemaType::Int32),
        (_, ConvertedType::UINT_32) => Schema::new(SchemaType::Int64),
        _ => match kind.get_physical_type() {
            Physical::BOOLEAN => Schema::new(SchemaType::Boolean),
            Physical::INT32 => Schema::new(SchemaType::Int32),
            Physical::INT64 => Schema::new(SchemaType::Int64),
            Physical::INT96 => named(SchemaType::Int64, logical::TIMESTAMP),
            Physical::FLOAT => Schema::new(SchemaType::Float32),
            Physical::DOUBLE => Schema::new(SchemaType::Float64),
            Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY => Schema::new(SchemaType::Bytes),
        },
    }
}

fn row_value(schema: &Arc<Schema>, row: Row) -> Result<Value> {
    let columns = row.into_columns();
    if columns.len() != schema.fields.len() {
        return Err(FormatError::file("a row of the Parquet file does not have the fields of its schema"));
    }
    let values = schema.fields.iter().zip(columns).map(|(field, (_, value))| field_value(&field.schema, value));
    Ok(Value::structure(Arc::clone(schema), values.collect::<Result<_>>()?))
}

fn field_value(schema: &Arc<Schema>, field: Field) -> Result<Value> {
    let part = |schema: &Option<Arc<Schema>>| {
        schema.clone().ok_or_else(|| FormatError::file("a value of the Parquet file is not of its schema's type"))
    };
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
        Field::ULong(number) if schema.kind == SchemaType::Bytes => {
            // The shortest two's complement needs an extra sign bit.
            let length = (u64::BITS - number.leading_zeros()) as usize / 8 + 1;
            Value::Bytes(Bytes::copy_from_slice(&u128::from(number).to_be_bytes()[16 - length..]))
        }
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
            let hex = format!("{:032x}", u128::from_be_bytes(uuid.data().try_into().map_err(damaged)?));
            Value::string([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
        }
        Field::Bytes(bytes) => Value::Bytes(Bytes::copy_from_slice(bytes.data())),
        Field::Group(row) => row_value(schema, row)?,
        Field::ListInternal(list) => {
            let element = part(&schema.value_schema)?;
            Value::Array(list.elements().iter().map(|item| field_value(&element, item.clone())).collect::<Result<_>>()?)
        }
        Field::MapInternal(map) => {
            let (keys, values) = (part(&schema.key_schema)?, part(&schema.value_schema)?);
            let entry = |(key, value): &(Field, Field)| {
                Ok((field_value(&keys, key.clone())?, field_value(&values, value.clone())?))
            };
            Value::Map(map.entries().iter().map(entry).collect::<Result<_>>()?)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FormatWriter, ParquetOptions, parquet::ParquetWriter};

    #[test]
    fn what_was_written_is_read_with_its_schema() {
        let plain = |kind| Arc::new(Schema::new(kind));
        let optional = |kind| Arc::new(Schema::new(kind).optional());
        let inner = Arc::new(
            Schema::structure([("x", plain(SchemaType::Int8)), ("y", optional(SchemaType::String))]).optional(),
        );
        let lists = Arc::new(Schema::array(Arc::new(Schema::array(optional(SchemaType::Int64)).optional())).optional());
        let schema = Arc::new(Schema::structure([
            ("id", plain(SchemaType::Int64)),
            ("inner", Arc::clone(&inner)),
            ("lists", lists),
            ("map", Arc::new(Schema::map(plain(SchemaType::String), optional(SchemaType::Float64)))),
            ("raw", optional(SchemaType::Bytes)),
        ]));
        let value = |number: i64| {
            let list = |length: i64| Value::Array((0..length).map(Value::Int64).collect());
            let inner = Value::structure(Arc::clone(&inner), vec![Value::Int8(1), Value::Null]);
            Value::structure(
                Arc::clone(&schema),
                vec![
                    Value::Int64(number),
                    if number % 2 == 0 { Value::Null } else { inner },
                    match number % 4 {
                        0 => Value::Null,
                        1 => Value::Array(vec![]),
                        2 => Value::Array(vec![list(0), Value::Null, list(3)]),
                        _ => Value::Array(vec![Value::Array(vec![Value::Null])]),
                    },
                    Value::Map((0..number % 3).map(|key| (Value::string(key.to_string()), Value::Null)).collect()),
                    Value::Bytes(Bytes::from(vec![number as u8; 3])),
                ],
            )
        };
        let options = ParquetOptions { row_group_bytes: 50_000, ..ParquetOptions::default() };
        let (mut writer, mut out) = (ParquetWriter::new(options), Vec::new());
        let bad = Value::structure(Arc::clone(&schema), vec![Value::Int64(1); 5]);
        for number in 0..3000 {
            if number % 700 == 5 {
                assert!(matches!(writer.write(None, &bad, &mut out), Err(FormatError::Record(_))));
            }
            writer.write(None, &value(number), &mut out).unwrap();
        }
        writer.finish(&mut out).unwrap();
        let mut reader = ParquetReader::new(Box::new(std::io::Cursor::new(out))).unwrap();
        for number in 0..3000 {
            let (found, read) = reader.next().unwrap().unwrap();
            assert_eq!((found.unwrap(), read), (Arc::clone(&schema), value(number)), "{number}");
        }
        assert!(reader.next().unwrap().is_none());
    }

    /// A file with one INT64 column.
    fn file(column: &str, codec: parquet::basic::Compression, values: &[i64], repetition: Option<&[i16]>) -> Bytes {
        use parquet::{
            data_type::Int64Type,
            file::{properties::WriterProperties, writer::SerializedFileWriter},
        };
        let schema = parquet::schema::parser::parse_message_type(&format!("message m {{ {column}; }}")).unwrap();
        let properties = WriterProperties::builder().set_compression(codec).build();
        let mut writer = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties)).unwrap();
        let mut group = writer.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let definition = repetition.map(|levels| vec![1; levels.len()]);
        column.typed::<Int64Type>().write_batch(values, definition.as_deref(), repetition).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        writer.into_inner().unwrap().into()
    }

    fn first_column(file: Bytes, unsigned: Unsigned64) -> Result<Vec<Value>> {
        let mut reader = ParquetReader::open_with(file, ReadLimits::default(), unsigned)?;
        let first = |datum: Result<Datum>| match datum?.1 {
            Value::Struct(row) => Ok(row.values[0].clone()),
            other => panic!("{other:?}"),
        };
        std::iter::from_fn(|| reader.next().transpose()).map(first).collect()
    }

    #[test]
    fn reads_lz4_and_brotli() {
        use parquet::basic::{BrotliLevel, Compression::*};
        for codec in [LZ4, LZ4_RAW, BROTLI(BrotliLevel::default())] {
            let values = first_column(file("required int64 n", codec, &[1, -2], None), Unsigned64::Decimal);
            assert_eq!(values.unwrap(), [Value::Int64(1), Value::Int64(-2)]);
        }
    }

    #[test]
    fn unsigned_64_bit_integers_keep_their_value() {
        let read = |values: &[i64], unsigned| {
            first_column(
                file("required int64 n (UINT_64)", parquet::basic::Compression::SNAPPY, values, None),
                unsigned,
            )
            .unwrap()
        };
        let decimal = |bytes: &[u8]| Value::Bytes(Bytes::copy_from_slice(bytes));
        assert_eq!(read(&[0, 128], Unsigned64::Narrowest), [Value::Int64(0), Value::Int64(128)]);
        assert_eq!(read(&[0, 128], Unsigned64::Decimal), [decimal(&[0]), decimal(&[0, 128])]);
        let max = [0, 255, 255, 255, 255, 255, 255, 255, 255];
        assert_eq!(read(&[1, -1], Unsigned64::Narrowest), [decimal(&[1]), decimal(&max)]);
    }

    #[test]
    fn a_uuid_is_a_string() {
        let column =
            parquet::schema::parser::parse_message_type("message m { required fixed_len_byte_array(16) id (UUID); }");
        let schema = Arc::new(primitive(&column.unwrap().get_fields()[0], false));
        let value = field_value(&schema, Field::Bytes((0..16).collect::<Vec<u8>>().into())).unwrap();
        assert_eq!(value, Value::string("00010203-0405-0607-0809-0a0b0c0d0e0f"));
    }

    #[test]
    fn a_deep_schema_is_rejected_before_the_library_recurses() {
        // Version 1, and a list of 100,001 elements: groups named "a" with one child each, then a leaf.
        let mut footer = b"\x15\x02\x19\xfc\xa1\x8d\x06".to_vec();
        footer.extend(b"\x35\x00\x18\x01a\x15\x02\x00".repeat(100_000));
        footer.extend(b"\x15\x02\x25\x00\x18\x01a\x00\x16\x00\x19\x0c\x00");
        let file = [&b"PAR1"[..], &footer, &(footer.len() as u32).to_le_bytes(), b"PAR1"].concat();
        let error = first_column(file.into(), Unsigned64::Decimal).unwrap_err().to_string();
        assert!(error.contains("nested deeper than 130 levels"), "{error}");
    }

    #[test]
    fn a_row_with_too_many_values_is_rejected_before_it_is_built() {
        let count = ReadLimits::default().values() + 1;
        let mut levels = vec![1; count + 1];
        (levels[0], levels[1]) = (0, 0);
        let file = file("repeated int64 n", parquet::basic::Compression::SNAPPY, &vec![0; count + 1], Some(&levels));
        let error = first_column(file, Unsigned64::Decimal).unwrap_err().to_string();
        assert!(error.contains("more than 1048576 values"), "{error}");
    }

    #[test]
    fn any_damaged_byte_gives_rows_or_an_error() {
        let whole = file("repeated int64 n", parquet::basic::Compression::SNAPPY, &[1, 2, 3], Some(&[0, 1, 0]));
        assert_eq!(first_column(whole.clone(), Unsigned64::Decimal).unwrap().len(), 2);
        let rejected = (0..whole.len()).flat_map(|at| [(at, 1), (at, 0x7f), (at, 0xff)]).filter(|(at, bits)| {
            let mut damaged = whole.to_vec();
            damaged[*at] ^= bits;
            first_column(damaged.into(), Unsigned64::Decimal).is_err()
        });
        assert!(rejected.count() > whole.len() / 2);
    }
}
