//! Reads the rows of a file, and picks columns from them by name.

use super::cells::{self, Form};
use crate::sink::Link;
use levada_connector_api::{
    Bytes, Schema, Struct, Value,
    inventory::LINK_KEY,
    verify::{Cell, Column, Row},
};
use levada_formats::{Format, FormatError, ParquetReader, ReadFormat, ReadLimits, RecordReader, Result, Unsigned64};
use serde_json::value::RawValue;
use std::{collections::BTreeMap, fs::File, io::BufReader, sync::Arc};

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
}

/// Picks the same columns from many rows.
pub(super) struct Picker {
    columns: Vec<Column>,
    /// The name of each column in the rows, if they have it.
    names: Vec<Option<String>>,
    /// The schema of the last typed row.
    schema: Option<Arc<Schema>>,
    /// The index and the form of each column's field in that schema.
    plan: Vec<Option<(usize, Form)>>,
    scratch: String,
}

impl Picker {
    pub(super) fn new(columns: &[Column]) -> Self {
        Self::named(columns, columns.iter().map(|column| Some(column.name.clone())).collect())
    }

    /// For rows that have the columns under these names.
    pub(super) fn named(columns: &[Column], names: Vec<Option<String>>) -> Self {
        Self { columns: columns.to_vec(), names, schema: None, plan: Vec::new(), scratch: String::new() }
    }

    /// Replaces the cells of `row` by the values of its columns. A missing one is null, as in a query.
    pub(super) fn pick(&mut self, from: &Fields<'_>, row: &mut Row) {
        row.clear();
        match from {
            Fields::Typed(fields) => self.pick_typed(fields, row),
            Fields::Json(members) => {
                for (column, name) in self.columns.iter().zip(&self.names) {
                    let member = name.as_ref().and_then(|name| members.get(name));
                    cells::push_json(&column.kind, member.map_or("null", |raw| raw.get()), row);
                }
            }
        }
    }

    fn pick_typed(&mut self, from: &Struct, row: &mut Row) {
        if !self.schema.as_ref().is_some_and(|planned| Arc::ptr_eq(planned, &from.schema)) {
            let plan = |(column, name): (&Column, &Option<String>)| {
                let (index, field) = from.schema.field(name.as_deref()?)?;
                Some((index, Form::of(&column.kind, Some(&field.schema))))
            };
            self.plan = self.columns.iter().zip(&self.names).map(plan).collect();
            self.schema = Some(Arc::clone(&from.schema));
        }

        for (column, planned) in self.columns.iter().zip(&self.plan) {
            if let Some((index, form)) = *planned
                && let Some(value) = from.values.get(index)
            {
                form.push(&column.kind, Some(&from.schema.fields[index].schema), value, &mut self.scratch, row);
            } else {
                row.push(Cell::Null);
            }
        }
    }
}
