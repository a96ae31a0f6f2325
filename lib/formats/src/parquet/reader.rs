//! Reads Parquet files.

use super::{
    assembly::Node,
    bounds::{self, OpenPages, ReadAt, damaged},
    footer,
    leaf::{self, Cursor},
};
use crate::{
    Datum, ReadLimits, Result, ValueSize,
    codec::{RecordReader, failed},
};
use levada_connector_api::{Bytes, Value};
use parquet::{
    basic::{ConvertedType, Type as Physical},
    column::page::PageReader,
    file::{
        metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData},
        reader::{ChunkReader, Length},
        serialized_reader::SerializedPageReader,
        statistics::Statistics,
    },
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
    root: Node,
    file: OpenFile,
    next_group: usize,
    group: GroupCursor,
}

/// A file that both the library and the checks read.
struct OpenFile {
    metadata: ParquetMetaData,
    read_at: Box<ReadAt>,
    open_pages: Box<OpenPages>,
    limits: ReadLimits,
}

/// A position in a row group.
#[derive(Default)]
struct GroupCursor {
    columns: Vec<Cursor>,
    batch_rows: usize,
    /// Rows that are decoded and not yet returned.
    decoded_rows: usize,
    /// Rows that are not yet decoded.
    remaining_rows: usize,
}

impl OpenFile {
    /// The checked chunks of a row group, and how many rows may be decoded at a time.
    fn chunks(&self, group: &RowGroupMetaData) -> Result<(Vec<ColumnChunkMetaData>, usize)> {
        let chunks = group.columns().iter().map(|chunk| bounds::with_true_range(&*self.read_at, chunk));
        let chunks = chunks.collect::<Result<Vec<_>>>()?;
        let batch_rows = bounds::check_row_group(&*self.read_at, &*self.open_pages, &chunks, self.limits)?;
        Ok((chunks, batch_rows))
    }

    fn cursor(&self, group: &RowGroupMetaData) -> Result<GroupCursor> {
        let remaining_rows = usize::try_from(group.num_rows()).map_err(damaged)?;
        if remaining_rows == 0 {
            return Ok(GroupCursor::default());
        }
        let (chunks, batch_rows) = self.chunks(group)?;
        let cursor = |chunk: &ColumnChunkMetaData| Ok(Cursor::new(chunk.column_descr_ptr(), (self.open_pages)(chunk)?));
        let columns = chunks.iter().map(cursor).collect::<Result<_>>()?;
        Ok(GroupCursor { columns, batch_rows, decoded_rows: 0, remaining_rows })
    }

    /// The INT96 columns that have digits below a microsecond. The others are read as microseconds, which also cover
    /// the years that nanoseconds cannot, such as 9999.
    fn nano_columns(&self) -> Result<Vec<usize>> {
        let is_int96 = |chunk: &ColumnChunkMetaData| chunk.column_type() == Physical::INT96;
        let groups = self.metadata.row_groups().iter();
        let mut found = Vec::new();
        for group in groups.filter(|group| group.num_rows() != 0 && group.columns().iter().any(is_int96)) {
            let (chunks, batch_rows) = self.chunks(group)?;
            for (index, chunk) in chunks.iter().enumerate().filter(|(_, chunk)| is_int96(chunk)) {
                if !found.contains(&index)
                    && leaf::has_nanos(chunk.column_descr_ptr(), (self.open_pages)(chunk)?, batch_rows)?
                {
                    found.push(index);
                }
            }
        }
        Ok(found)
    }
}

/// Checks and decodes the footer in `tail`, which is the end of a Parquet file.
pub fn parquet_footer(tail: &Bytes, limits: ReadLimits) -> Result<ParquetMetaData> {
    let shared = tail.clone();
    let read_at: Box<ReadAt> = Box::new(move |start| Ok(Box::new(shared.get_read(start)?) as Box<dyn Read>));
    bounds::check_footer(&*read_at, Length::len(tail), limits)?;
    without_panic(|| footer::decode(tail))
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
            let metadata = footer::decode(&*file)?;
            let narrow = unsigned == Unsigned64::Narrowest && fits_signed(&metadata);
            let columns = metadata.file_metadata().schema_descr_ptr();
            if columns.num_columns() == 0 && metadata.row_groups().iter().any(|group| group.num_rows() != 0) {
                return Err(damaged("it has rows but no columns"));
            }
            let open_pages: Box<OpenPages> = Box::new(move |chunk| {
                // The number of rows matters only with a page index.
                let pages = SerializedPageReader::new(Arc::clone(&file), chunk, 0, None).map_err(damaged)?;
                Ok(Box::new(pages) as Box<dyn PageReader>)
            });
            let file = OpenFile { metadata, read_at, open_pages, limits };
            let root = Node::root(columns.root_schema(), narrow, &file.nano_columns()?)?;
            Ok(Self { root, file, next_group: 0, group: GroupCursor::default() })
        })
    }

    /// The value of an entry in the footer's metadata.
    pub fn footer_value(&self, key: &str) -> Option<&str> {
        let entries = self.file.metadata.file_metadata().key_value_metadata()?;
        entries.iter().find(|entry| entry.key == key)?.value.as_deref()
    }

    fn next_row(&mut self) -> Result<Option<Value>> {
        while self.group.decoded_rows == 0 {
            if self.group.remaining_rows == 0 {
                self.group = GroupCursor::default();
                let Some(group) = self.file.metadata.row_groups().get(self.next_group) else { return Ok(None) };
                self.next_group += 1;
                self.group = self.file.cursor(group)?;
            }
            let rows = self.group.remaining_rows.min(self.group.batch_rows);
            self.group.columns.iter_mut().try_for_each(|column| column.fill(rows))?;
            self.group.remaining_rows -= rows;
            self.group.decoded_rows = rows;
        }
        self.group.decoded_rows -= 1;
        self.root.read(&mut self.group.columns).map(Some)
    }
}

impl RecordReader for ParquetReader {
    fn next(&mut self) -> Result<Option<Datum>> {
        let Some(value) = without_panic(|| self.next_row())? else { return Ok(None) };
        if ValueSize::of(&value).bytes > self.file.limits.record_bytes() {
            return Err(self.file.limits.too_large("a Parquet row"));
        }
        Ok(Some((Some(Arc::clone(&self.root.schema)), value)))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FormatError, FormatWriter, ParquetOptions, parquet::ParquetWriter};
    use levada_connector_api::{Schema, SchemaType};
    use parquet::{
        data_type::{DataType, Int64Type, Int96, Int96Type},
        file::{metadata::ParquetMetaDataWriter, properties::WriterProperties, writer::SerializedFileWriter},
    };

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

    /// A file with one column, from its values and its definition and repetition levels.
    fn typed_file<T: DataType>(
        field: &str,
        codec: parquet::basic::Compression,
        values: &[T::T],
        levels: Option<(&[i16], &[i16])>,
    ) -> Bytes {
        let schema = parquet::schema::parser::parse_message_type(&format!("message m {{ {field} }}")).unwrap();
        let properties = WriterProperties::builder().set_compression(codec).build();
        let mut writer = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties)).unwrap();
        let mut group = writer.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let (definition, repetition) = levels.unzip();
        column.typed::<T>().write_batch(values, definition, repetition).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        writer.into_inner().unwrap().into()
    }

    /// A file with one INT64 column.
    fn file(column: &str, codec: parquet::basic::Compression, values: &[i64], repetition: Option<&[i16]>) -> Bytes {
        let definition = vec![1; values.len()];
        typed_file::<Int64Type>(
            &format!("{column};"),
            codec,
            values,
            repetition.map(|levels| (&definition[..], levels)),
        )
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

    #[test]
    fn int96_timestamps_keep_all_their_digits() {
        let read = |times: &[(u32, u64)]| {
            let int96 =
                |(days, nanos): &(u32, u64)| Int96::from(vec![*nanos as u32, (nanos >> 32) as u32, 2_440_588 + days]);
            let times: Vec<Int96> = times.iter().map(int96).collect();
            let file = typed_file::<Int96Type>("required int96 at;", parquet::basic::Compression::SNAPPY, &times, None);
            let name = ParquetReader::open(file.clone())?.root.schema.fields[0].schema.name.clone().unwrap();
            first_column(file, Unsigned64::Decimal).map(|values| (name, values))
        };
        let (micros, year_9999, nanos) = ((19_723, 74_096_123_456_000), (2_932_896, 0), (0, 1));
        let (name, values) = read(&[micros, year_9999]).unwrap();
        assert_eq!(name, "io.debezium.time.MicroTimestamp");
        assert_eq!(values, [1_704_141_296_123_456, 253_402_214_400_000_000].map(Value::Int64));
        let (name, values) = read(&[micros, nanos]).unwrap();
        assert_eq!(name, "io.debezium.time.NanoTimestamp");
        assert_eq!(values, [1_704_141_296_123_456_000, 1].map(Value::Int64));
        assert!(read(&[year_9999, nanos]).unwrap_err().to_string().contains("write the file with microseconds"));
    }

    #[test]
    fn reads_the_lists_and_maps_of_older_writers() {
        let list = |numbers: &[i64]| Value::Array(numbers.iter().copied().map(Value::Int64).collect());
        for (field, definition, repetition, expected) in [
            ("required group a (LIST) { repeated int64 array; }", [1; 3], [0, 1, 1], list(&[1, 2, 3])),
            (
                "required group a (LIST) { repeated group array (LIST) { repeated int64 array; } }",
                [2; 3],
                [0, 2, 1],
                Value::Array(vec![list(&[1, 2]), list(&[3])]),
            ),
            (
                "required group a (MAP) { repeated group key_value { required int64 key; } }",
                [1; 3],
                [0, 1, 1],
                list(&[1, 2, 3]),
            ),
        ] {
            let levels = Some((&definition[..], &repetition[..]));
            let file = typed_file::<Int64Type>(field, parquet::basic::Compression::SNAPPY, &[1, 2, 3], levels);
            assert_eq!(first_column(file, Unsigned64::Decimal).unwrap(), [expected], "{field}");
        }
    }

    #[test]
    fn reads_chunks_whose_range_an_older_writer_misreported() {
        let whole = file("required int64 n", parquet::basic::Compression::UNCOMPRESSED, &[7, 7, 8], None);
        let metadata = parquet_footer(&whole, ReadLimits::default()).unwrap();
        let chunk = metadata.row_group(0).column(0);
        let (start, length) = chunk.byte_range();
        // The dictionary has two values of eight bytes.
        let dictionary_header = chunk.data_page_offset() - start as i64 - 16;
        for misreported in [
            chunk.clone().into_builder().set_dictionary_page_offset(Some(0)).set_data_page_offset(start as i64),
            chunk.clone().into_builder().set_total_compressed_size(length as i64 - dictionary_header),
        ] {
            let group = metadata.row_group(0).clone().into_builder();
            let group = group.set_column_metadata(vec![misreported.build().unwrap()]).build().unwrap();
            let footer = ParquetMetaData::new(metadata.file_metadata().clone(), vec![group]);
            let mut file = whole[..(start + length) as usize].to_vec();
            ParquetMetaDataWriter::new(&mut file, &footer).finish().unwrap();
            assert_eq!(first_column(file.into(), Unsigned64::Decimal).unwrap(), [7, 7, 8].map(Value::Int64));
        }
    }
}
