//! Checks a Parquet file before the library reads it (invariant 9). The library recurses into the schema, reserves what
//! headers declare and builds whole rows, and a stack overflow or a failed allocation would end the process.

use super::thrift::{self, BINARY, I32, LIST, STRUCT, invalid};
use crate::{FormatError, MAX_COLUMNS, ReadLimits, Result};
use parquet::{
    basic::{Encoding, Type as Physical},
    column::page::{Page, PageReader},
    file::metadata::ColumnChunkMetaData,
    schema::types::ColumnDescriptor,
};
use std::io::{self, Read};

/// Reads a file from a position on.
pub(super) type ReadAt = dyn Fn(u64) -> parquet::errors::Result<Box<dyn Read>> + Send;
/// Opens the pages of a column chunk.
pub(super) type OpenPages = dyn Fn(&ColumnChunkMetaData) -> Result<Box<dyn PageReader>> + Send;

/// A list or a map takes two levels of a Parquet schema for one of Connect's.
const MAX_SCHEMA_DEPTH: usize = 130;
/// The library stores the whole path of each column.
const MAX_PATH_BYTES: u64 = 64 * 1024 * 1024;
/// Maximum rows that are decoded at once, and their target memory.
const BATCH_ROWS: u64 = 1024;
const BATCH_BYTES: u64 = 32 * 1024 * 1024;

pub(super) fn damaged(cause: impl std::fmt::Display) -> FormatError {
    // The library quotes whole values.
    let cause: String = cause.to_string().chars().take(300).collect();
    FormatError::file(format!("the file is not a valid Parquet file: {cause}"))
}

/// Checks the size of the footer, and the depth and width of its schema.
pub(super) fn check_footer(read_at: &ReadAt, file_length: u64, limits: ReadLimits) -> Result<()> {
    let end = file_length.checked_sub(8).ok_or_else(|| damaged("it is too short"))?;
    let mut tail = [0; 8];
    read_at(end).map_err(damaged)?.read_exact(&mut tail).map_err(damaged)?;
    let length = match tail {
        [a, b, c, d, b'P', b'A', b'R', b'1'] => u64::from(u32::from_le_bytes([a, b, c, d])),
        [.., b'P', b'A', b'R', b'E'] => return Err(FormatError::file("encrypted Parquet files are not supported")),
        _ => return Err(damaged("it does not end with PAR1")),
    };
    let start = end.checked_sub(length).ok_or_else(|| damaged("its footer is longer than the file"))?;
    if length > limits.buffer_bytes(2) as u64 {
        return Err(ReadLimits::exceeded("the Parquet file's footer", limits.buffer_bytes(2), "bytes"));
    }
    let (mut footer, mut id) = (read_at(start).map_err(damaged)?.take(length), 0);
    while let Some(field) = thrift::field(&mut footer, &mut id).map_err(damaged)? {
        match field {
            (2, LIST) => check_schema(&mut footer)?,
            (1, I32) | (3.., _) => thrift::skip(&mut footer, field.1, 0).map_err(damaged)?,
            _ => return Err(damaged("a field of its footer has the wrong type")),
        }
    }
    Ok(())
}

/// The schema is a flat list in depth-first order, in which each group has the number of its children.
fn check_schema(footer: &mut impl Read) -> Result<()> {
    let (elements, _) = thrift::list(footer).map_err(damaged)?;
    // For each open group: the children still to come, and the size of its path.
    let mut groups: Vec<(u64, u64)> = Vec::new();
    let (mut columns, mut path_bytes) = (0, 0);
    for _ in 0..elements {
        let (name_bytes, children) = schema_element(footer).map_err(damaged)?;
        let mut path = name_bytes + size_of::<String>() as u64;
        if let Some((left, parent_path)) = groups.last_mut() {
            *left -= 1;
            path += *parent_path;
        }
        if children > 0 {
            groups.push((children, path));
        } else {
            (columns, path_bytes) = (columns + 1, path_bytes + path);
            while groups.pop_if(|(left, _)| *left == 0).is_some() {}
        }
        if groups.len() > MAX_SCHEMA_DEPTH {
            return Err(FormatError::file(format!(
                "the file's schema is nested deeper than {MAX_SCHEMA_DEPTH} levels"
            )));
        }
        if columns > MAX_COLUMNS || path_bytes > MAX_PATH_BYTES {
            return Err(FormatError::file(format!(
                "the file's schema has more than {MAX_COLUMNS} columns, or more than {MAX_PATH_BYTES} bytes of column names"
            )));
        }
    }
    Ok(())
}

/// The length of an element's name, and the number of its children.
fn schema_element(footer: &mut impl Read) -> io::Result<(u64, u64)> {
    let (mut id, mut name_bytes, mut children) = (0, 0, 0);
    while let Some(field) = thrift::field(footer, &mut id)? {
        match field {
            (4, BINARY) => name_bytes = thrift::skip_binary(footer)?,
            (5, I32) => children = thrift::size(footer)?,
            (1..=3 | 6..=9, I32) | (10, STRUCT) | (11.., _) => thrift::skip(footer, field.1, 0)?,
            _ => return Err(invalid("a field of its schema has the wrong type")),
        }
    }
    Ok((name_bytes, children))
}

/// Checks the pages and the largest row of a row group. Returns how many rows may be decoded at a time.
pub(super) fn check_row_group(
    read_at: &ReadAt,
    open_pages: &OpenPages,
    chunks: &[ColumnChunkMetaData],
    limits: ReadLimits,
) -> Result<usize> {
    let (mut page_bytes, mut row_values, mut list_bytes, mut row_bytes) = (0, 0, 0_u64, 0);
    for chunk in chunks {
        let column = chunk.column_descr();
        let pages = check_pages(read_at, chunk, limits)?;
        // One page of each column is in memory at any time.
        page_bytes += pages.largest + pages.dictionary;
        if page_bytes > limits.buffer_bytes(64) as u64 {
            return Err(ReadLimits::exceeded("one page of each column together", limits.buffer_bytes(64), "bytes"));
        }
        let mut values = 1;
        if column.max_rep_level() > 0 {
            let lists = Lists::of(&mut *open_pages(chunk)?, column)?;
            values = lists.longest;
            list_bytes = list_bytes.saturating_add(values.saturating_mul(lists.item_bytes));
        }
        row_values += values;
        if row_values > limits.values() as u64 {
            return Err(limits.too_many_values(format_args!("a row, up to column {},", column.path())));
        }
        if list_bytes > limits.buffer_bytes(8) as u64 {
            let what = format!("the longest list of column {}, filled with its longest value,", column.path());
            return Err(ReadLimits::exceeded(what, limits.buffer_bytes(8), "bytes"));
        }
        row_bytes += values * (pages.per_value + 64);
    }
    Ok((BATCH_BYTES / row_bytes.max(1)).clamp(1, BATCH_ROWS) as usize)
}

/// Corrects two known mistakes of writers: a dictionary offset of 0 that means "none", and a size that omits the header
/// of the dictionary page (PARQUET-816).
pub(super) fn with_true_range(read_at: &ReadAt, chunk: &ColumnChunkMetaData) -> Result<ColumnChunkMetaData> {
    let dictionary = chunk.dictionary_page_offset().filter(|offset| *offset != 0);
    let chunk = chunk.clone().into_builder().set_dictionary_page_offset(dictionary).build().map_err(damaged)?;
    let size = chunk.compressed_size() + PageSizes::of(read_at, &chunk)?.unreported as i64;
    chunk.into_builder().set_total_compressed_size(size).build().map_err(damaged)
}

/// Checks that no page of a column chunk declares an excessive size.
pub(super) fn check_pages(read_at: &ReadAt, chunk: &ColumnChunkMetaData, limits: ReadLimits) -> Result<PageSizes> {
    let pages = PageSizes::of(read_at, chunk)?;
    if pages.largest.max(pages.dictionary) > limits.buffer_bytes(16) as u64 {
        let what = format!("a page of column {}", chunk.column_descr().path());
        return Err(ReadLimits::exceeded(what, limits.buffer_bytes(16), "bytes"));
    }
    Ok(pages)
}

/// The decompressed sizes that the page headers of a column chunk declare.
#[derive(Default)]
pub(super) struct PageSizes {
    dictionary: u64,
    largest: u64,
    /// The largest average of any data page.
    per_value: u64,
    /// The size of the dictionary page's header, if the pages exceed the chunk by exactly that much.
    unreported: u64,
}

impl PageSizes {
    fn of(read_at: &ReadAt, chunk: &ColumnChunkMetaData) -> Result<Self> {
        let (mut at, length) = chunk.byte_range();
        let (end, mut sizes, mut dictionary_header) = (at + length, Self::default(), 0);
        while at < end {
            let available = end + dictionary_header - at;
            let mut input = read_at(at).map_err(damaged)?.take(available);
            let (mut id, mut plain, mut compressed, mut values, mut is_dictionary) = (0, 0, 0, 0, false);
            while let Some(field) = thrift::field(&mut input, &mut id).map_err(damaged)? {
                match field {
                    (2, I32) => plain = thrift::size(&mut input).map_err(damaged)?,
                    (3, I32) => compressed = thrift::size(&mut input).map_err(damaged)?,
                    (5 | 7 | 8, STRUCT) => {
                        (values, is_dictionary) = (page_values(&mut input).map_err(damaged)?, id == 7);
                    }
                    (_, kind) => thrift::skip(&mut input, kind, 0).map_err(damaged)?,
                }
            }
            let header = available - input.limit();
            at += header + compressed;
            let bytes = plain.max(compressed);
            if is_dictionary {
                dictionary_header = header;
                // The library reserves a slot for each declared entry.
                sizes.dictionary = sizes.dictionary.max(bytes).max(values * 8);
            } else {
                sizes.largest = sizes.largest.max(bytes);
                sizes.per_value = sizes.per_value.max(bytes / values.max(1));
            }
        }
        if at == end + dictionary_header {
            sizes.unreported = dictionary_header;
        }
        Ok(sizes)
    }
}

/// The number of values, which is the first field in the header of each kind of page.
fn page_values(input: &mut impl Read) -> io::Result<u64> {
    let (mut id, mut values) = (0, 0);
    while let Some(field) = thrift::field(input, &mut id)? {
        match field {
            (1, I32) => values = thrift::size(input)?,
            (_, kind) => thrift::skip(input, kind, 0)?,
        }
    }
    Ok(values)
}

/// The lists of a repeated column. Run lengths and dictionaries let a few bytes stand for a row of any size.
#[derive(Default)]
struct Lists {
    /// The largest number of values in one row.
    longest: u64,
    /// Bytes that are copied for each value, at most.
    item_bytes: u64,
    /// Values in the current row so far.
    current: u64,
}

impl Lists {
    fn of(pages: &mut dyn PageReader, column: &ColumnDescriptor) -> Result<Self> {
        let width = (i16::BITS - column.max_rep_level().leading_zeros()) as usize;
        let (mut lists, mut entry_bytes) = (Self::default(), column.type_length().max(0) as usize);
        while let Some(page) = pages.get_next_page().map_err(damaged)? {
            let values = u64::from(page.num_values());
            match &page {
                Page::DictionaryPage { buf, .. } if column.physical_type() == Physical::BYTE_ARRAY => {
                    let mut rest: &[u8] = buf;
                    while let Some((length, after)) = rest.split_first_chunk() {
                        let length = u32::from_le_bytes(*length) as usize;
                        entry_bytes = entry_bytes.max(length);
                        rest = after.get(length..).unwrap_or_default();
                    }
                }
                Page::DictionaryPage { .. } => {}
                // Skip the four-byte length that precedes the levels.
                Page::DataPage { buf, rep_level_encoding: Encoding::RLE, .. } => {
                    lists.scan(buf.get(4..).unwrap_or_default(), width, values).map_err(damaged)?;
                }
                Page::DataPage { .. } => lists.add(true, values),
                Page::DataPageV2 { buf, .. } => lists.scan(buf, width, values).map_err(damaged)?,
            }
        }
        lists.item_bytes = (entry_bytes + column.path().string().len()) as u64;
        Ok(lists)
    }

    /// Reads `left` repetition levels of `width` bits, in Parquet's hybrid of run lengths and bit packing.
    fn scan(&mut self, mut levels: &[u8], width: usize, mut left: u64) -> io::Result<()> {
        let truncated = || invalid("the repetition levels of a page are truncated");
        while left > 0 {
            let header = thrift::varint(&mut levels)?;
            let count = header >> 1;
            if header & 1 == 0 {
                let (level, rest) = levels.split_at_checked(width.div_ceil(8)).ok_or_else(truncated)?;
                self.add(level.iter().any(|byte| *byte != 0), count.min(left));
                (levels, left) = (rest, left.saturating_sub(count));
                continue;
            }
            let values = count.saturating_mul(8).min(left);
            let (packed, rest) =
                levels.split_at_checked((values as usize * width).div_ceil(8)).ok_or_else(truncated)?;
            for index in 0..values as usize {
                self.add((index * width..(index + 1) * width).any(|bit| packed[bit / 8] >> (bit % 8) & 1 == 1), 1);
            }
            (levels, left) = (rest, left - values);
        }
        Ok(())
    }

    /// Counts values that continue the current row, or that each start a new one.
    fn add(&mut self, continues: bool, count: u64) {
        if count > 0 {
            self.current = if continues { self.current + count } else { 1 };
            self.longest = self.longest.max(self.current);
        }
    }
}
