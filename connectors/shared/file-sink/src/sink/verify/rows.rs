//! Reads the rows of a file, and picks columns from them by name.

use super::cells;
use crate::sink::Link;
use levada_connector_api::{
    Bytes, Struct, Value,
    inventory::LINK_KEY,
    verify::{Cell, Column, Row},
};
use levada_formats::{Format, FormatError, ParquetReader, ReadFormat, ReadLimits, RecordReader, Result, Unsigned64};
use serde_json::value::RawValue;
use std::{collections::BTreeMap, fs::File, io::BufReader};

/// Admits the largest record of the preset's topics.
const LIMITS: ReadLimits = ReadLimits::new(128 << 20);

/// A format whose rows can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowFormat {
    Parquet,
    Avro,
    JsonLines,
}

impl RowFormat {
    pub(super) fn of(format: &Format) -> Option<Self> {
        match format {
            Format::Parquet(_) => Some(Self::Parquet),
            Format::Avro(_) => Some(Self::Avro),
            Format::Json(options) if !options.array => Some(Self::JsonLines),
            _ => None,
        }
    }

    /// Whether a file has values in this format, with any compression.
    pub(super) fn is_format_of(self, name: &str) -> bool {
        let extension = match self {
            Self::Parquet => "parquet",
            Self::Avro => "avro",
            Self::JsonLines => "json",
        };

        let is_codec = |part: &&str| matches!(*part, "gz" | "snappy" | "zst" | "zstd" | "lz4" | "br");
        let mut parts = name.rsplit('.').filter(|part| !is_codec(part));
        parts.next() == Some(extension) && !matches!(parts.next(), Some("keys" | "headers" | "timestamps"))
    }

    /// Opens a file, and returns the link in its footer. JSON is read as lines, because parsing it into values would
    /// round its decimals.
    pub(super) fn reader(self, file: File) -> Result<(Box<dyn RecordReader>, Option<Link>)> {
        let format = match self {
            Self::Parquet => {
                let reader = ParquetReader::open_with(file, LIMITS, Unsigned64::Decimal)?;
                let link = reader.footer_value(LINK_KEY).and_then(Link::decode);
                return Ok((Box::new(reader), link));
            }
            Self::Avro => ReadFormat::Avro,
            Self::JsonLines => ReadFormat::Bytes(Bytes::from_static(b"\n")),
        };
        Ok((format.reader_with(Box::new(BufReader::new(file)), None, LIMITS)?, None))
    }
}

/// A row of a file or a record.
pub(super) enum Fields<'a> {
    Typed(&'a Struct),
    Json(BTreeMap<String, &'a RawValue>),
}

impl<'a> Fields<'a> {
    /// The fields of a value from [`RowFormat::reader`].
    pub(super) fn of(value: &'a Value) -> Result<Self> {
        match value {
            Value::Struct(row) => Ok(Self::Typed(row)),
            Value::Bytes(line) => Self::parse(line),
            _ => Err(FormatError::record("a value is not a row")),
        }
    }

    pub(super) fn parse(line: &'a [u8]) -> Result<Self> {
        // The parser's message can quote a value (invariant 16).
        serde_json::from_slice(line).map(Self::Json).map_err(|_| FormatError::record("a line is not a JSON object"))
    }

    /// The row in a field, unless it is null.
    pub(super) fn nested(&self, name: &str) -> Option<Self> {
        match *self {
            Self::Typed(row) => Self::of(row.values.get(row.schema.field(name)?.0)?).ok(),
            Self::Json(ref members) => Self::parse(members.get(name).copied()?.get().as_bytes()).ok(),
        }
    }

    /// Replaces the cells of `row` by the values of these columns. A missing one is null, as in a query.
    pub(super) fn pick(&self, columns: &[Column], row: &mut Row) {
        row.clear();
        match self {
            Self::Typed(fields) => pick_typed(fields, columns, row),
            Self::Json(members) => {
                for column in columns {
                    cells::push_json(&column.kind, members.get(&column.name).map_or("null", |raw| raw.get()), row);
                }
            }
        }
    }
}

fn pick_typed(from: &Struct, columns: &[Column], row: &mut Row) {
    let fields = &from.schema.fields;

    // Most columns follow the one before them, so a wide row needs no search for each.
    let mut next = 0;
    for column in columns {
        let found = (next..fields.len()).chain(0..next).find(|index| fields[*index].name == column.name);
        match found.and_then(|index| Some((index, from.values.get(index)?))) {
            Some((index, value)) => {
                cells::push(&column.kind, Some(&fields[index].schema), value, row);
                next = index + 1;
            }
            None => row.push(Cell::Null),
        }
    }
}
