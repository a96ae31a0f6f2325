//! Table map events, which describe the table of the row events after them.

use super::error::BinlogError;
use crate::{
    datatype::{Charset, Codec, Column, ColumnType, Format, GeometryType},
    flavor::Flavor,
    reader::{Malformed, Reader, bit},
};
use bytes::Bytes;
use levada_connector_api::Str;

/// The servers allow 4,096 columns, and add a few hidden ones (invariant 9).
const MAX_COLUMNS: usize = 8192;
const MAX_LABELS: usize = 65_535;
const BINARY_COLLATION: u64 = 63;

/// A table map. Its fields share the receive buffer, so copy what is kept for long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableMap {
    /// What row events refer to. It is valid until the end of the statement.
    pub table_id: u64,
    /// Whether a YEAR column has an entry in the list of signs.
    signs_years: bool,
    pub database: Str,
    pub table: Str,
    /// The description of the columns, not yet decoded. Equal bytes mean equal columns.
    pub definition: Bytes,
    pub flavor: Flavor,
}

/// The columns of a table, in the order of its rows.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TableColumns {
    pub columns: Vec<Column>,
    /// Indexes of columns. Without a primary key, the server may name a unique index of NOT NULL columns.
    pub primary_key: Vec<usize>,
}

impl TableMap {
    pub(super) fn parse(body: &Bytes, flavor: Flavor, signs_years: bool) -> Result<Self, Malformed> {
        let mut reader = Reader::new(body);
        let (table_id, _flags) = (reader.uint(6)?, reader.u16()?);
        let mut name = || {
            let name = reader.string()?;
            reader.u8()?;
            Ok(Charset::UTF8.decode(body.slice_ref(name)))
        };
        let (database, table) = (name()?, name()?);
        Ok(Self { table_id, signs_years, database, table, definition: body.slice_ref(reader.rest()), flavor })
    }

    pub(crate) fn columns(&self) -> Result<TableColumns, BinlogError> {
        self.describe(false)
    }

    /// Codecs that step over the table's rows. They do not need `binlog_row_metadata=FULL`.
    pub(crate) fn skipping_codecs(&self) -> Result<Vec<Codec>, BinlogError> {
        Ok(self.describe(true)?.columns.iter().map(Codec::skip).collect())
    }

    fn describe(&self, sizes_only: bool) -> Result<TableColumns, BinlogError> {
        let mut reader = Reader::new(&self.definition);
        let codes = reader.string()?;
        if codes.is_empty() || codes.len() > MAX_COLUMNS {
            return Err(Malformed.into());
        }
        let parameters = Reader::new(reader.string()?);
        let nullable = reader.take(codes.len().div_ceil(8))?;
        let mut metadata = Metadata::new(parameters, self.flavor, sizes_only);
        if !sizes_only {
            metadata.read_lists(reader)?;
        }
        let table = || format!("{}.{}", self.database, self.table);
        if !sizes_only && metadata.names.is_empty() {
            return Err(BinlogError::NoColumnNames { table: table() });
        }
        let mut columns = Vec::with_capacity(codes.len());
        for (index, &code) in codes.iter().enumerate() {
            let has_sign = matches!(code, 1..=5 | 8 | 9 | 246) || (code == 13 && self.signs_years);
            let unsigned = !sizes_only && has_sign && metadata.next_is_unsigned()?;
            let kind = metadata
                .column_type(code, unsigned)?
                .ok_or_else(|| BinlogError::UnknownType { table: table(), code })?;
            let format = match code {
                7 | 11 | 12 if self.flavor == Flavor::MariaDb => Format::LegacyUnknownPrecision,
                7 | 11 | 12 => Format::Legacy,
                140 | 141 => Format::Compressed,
                _ => Format::Standard,
            };
            let name = String::from_utf8_lossy(if sizes_only { &[] } else { metadata.names.string()? }).into_owned();
            columns.push(Column { name, kind, nullable: bit(nullable, index), format, declared: None });
        }
        if !metadata.is_consumed() || metadata.primary_key.iter().any(|index| *index >= columns.len()) {
            return Err(Malformed.into());
        }
        Ok(TableColumns { columns, primary_key: metadata.primary_key })
    }
}

/// The collations of one group of columns: either a default with exceptions, or one for each column.
struct Collations<'a> {
    default: Option<u64>,
    list: Reader<'a>,
    index: u64,
}

impl<'a> Collations<'a> {
    fn each(list: Reader<'a>) -> Self {
        Self { default: None, list, index: 0 }
    }

    fn with_default(mut list: Reader<'a>) -> Result<Self, Malformed> {
        Ok(Self { default: Some(list.packed()?), list, index: 0 })
    }

    fn next_charset(&mut self) -> Result<Charset, Malformed> {
        let mut ahead = self.list;
        let collation = match self.default {
            None => self.list.packed()?,
            Some(_) if ahead.packed() == Ok(self.index) => {
                self.list = ahead;
                self.list.packed()?
            }
            Some(default) => default,
        };
        self.index += 1;
        Ok(Charset::of_collation(collation))
    }
}

/// The lists of a table map. Each has an entry only for the columns that it applies to.
struct Metadata<'a> {
    flavor: Flavor,
    /// Only `parameters` is used, and a column gets any type that is stored like its real one.
    sizes_only: bool,
    parameters: Reader<'a>,
    names: Reader<'a>,
    /// A bit for each numeric column, from the highest bit of the first byte.
    unsigned: &'a [u8],
    numeric_columns: usize,
    strings: Collations<'a>,
    label_collations: Collations<'a>,
    sets: Reader<'a>,
    enums: Reader<'a>,
    geometries: Reader<'a>,
    dimensions: Reader<'a>,
    primary_key: Vec<usize>,
}

impl<'a> Metadata<'a> {
    fn new(parameters: Reader<'a>, flavor: Flavor, sizes_only: bool) -> Self {
        let empty = Reader::new(&[]);
        Self {
            flavor,
            sizes_only,
            parameters,
            names: empty,
            unsigned: &[],
            numeric_columns: 0,
            strings: Collations { default: sizes_only.then_some(BINARY_COLLATION), ..Collations::each(empty) },
            label_collations: Collations::each(empty),
            sets: empty,
            enums: empty,
            geometries: empty,
            dimensions: empty,
            primary_key: Vec::new(),
        }
    }

    fn read_lists(&mut self, mut reader: Reader<'a>) -> Result<(), Malformed> {
        while !reader.is_empty() {
            let (field, mut value) = (reader.u8()?, Reader::new(reader.string()?));
            match field {
                1 => self.unsigned = value.rest(),
                2 => self.strings = Collations::with_default(value)?,
                3 => self.strings = Collations::each(value),
                4 => self.names = value,
                5 => self.sets = value,
                6 => self.enums = value,
                7 => self.geometries = value,
                8 | 9 => {
                    while !value.is_empty() && self.primary_key.len() < MAX_COLUMNS {
                        self.primary_key.push(value.count()?);
                        if field == 9 {
                            let _prefix_length = value.packed()?;
                        }
                    }
                }
                10 => self.label_collations = Collations::with_default(value)?,
                11 => self.label_collations = Collations::each(value),
                13 => self.dimensions = value,
                _ => {}
            }
        }
        Ok(())
    }

    /// A list with entries left over would mean that they were matched with the wrong columns.
    fn is_consumed(&self) -> bool {
        [self.parameters, self.names, self.strings.list, self.label_collations.list, self.sets, self.enums]
            .iter()
            .all(Reader::is_empty)
    }

    fn next_is_unsigned(&mut self) -> Result<bool, Malformed> {
        let index = self.numeric_columns;
        self.numeric_columns += 1;
        Ok(self.unsigned.get(index / 8).ok_or(Malformed)? << (index % 8) & 0x80 != 0)
    }

    /// A parameter of one byte.
    fn parameter(&mut self, allowed: std::ops::RangeInclusive<u8>) -> Result<u8, Malformed> {
        self.parameters.u8().ok().filter(|value| allowed.contains(value)).ok_or(Malformed)
    }

    /// Consumes the other entries of the next column. `None` if the type is unknown.
    fn column_type(&mut self, code: u8, unsigned: bool) -> Result<Option<ColumnType>, Malformed> {
        Ok(Some(match code {
            1 | 2 => ColumnType::Integer { bytes: code, unsigned },
            9 => ColumnType::Integer { bytes: 3, unsigned },
            3 => ColumnType::Integer { bytes: 4, unsigned },
            8 => ColumnType::Integer { bytes: 8, unsigned },
            4 => self.parameter(4..=4).map(|_| ColumnType::Float)?,
            5 => self.parameter(8..=8).map(|_| ColumnType::Double)?,
            246 => {
                let precision = self.parameter(1..=65)?;
                ColumnType::Decimal { precision, scale: self.parameter(0..=precision)? }
            }
            16 => ColumnType::Bit { bits: (self.parameter(0..=7)? + 8 * self.parameter(0..=8)?).clamp(1, 64) },
            13 => ColumnType::Year,
            10 | 14 => ColumnType::Date,
            7 => ColumnType::Timestamp { precision: 0 },
            11 => ColumnType::Time { precision: 0 },
            12 => ColumnType::DateTime { precision: 0 },
            17 => ColumnType::Timestamp { precision: self.parameter(0..=6)? },
            18 => ColumnType::DateTime { precision: self.parameter(0..=6)? },
            19 => ColumnType::Time { precision: self.parameter(0..=6)? },
            15 | 141 => {
                // The length of a compressed column includes a header byte.
                let bytes = u32::from(self.parameters.u16()?).saturating_sub((code == 141).into());
                ColumnType::varying(bytes, self.strings.next_charset()?)
            }
            140 | 252 => ColumnType::large(self.parameter(1..=4)?, self.strings.next_charset()?),
            254 => self.fixed_string()?,
            245 => self.parameter(4..=4).map(|_| ColumnType::Json)?,
            242 | 255 if self.sizes_only => ColumnType::Blob { length_bytes: self.parameter(4..=4)? },
            255 => {
                self.parameter(4..=4)?;
                if self.flavor == Flavor::MariaDb {
                    self.strings.next_charset()?;
                }
                ColumnType::Geometry(GeometryType::of_code(self.geometries.packed()?))
            }
            242 => {
                self.parameter(4..=4)?;
                self.strings.next_charset()?;
                ColumnType::Vector { dimensions: self.dimensions.packed()? as u32 }
            }
            _ => return Ok(None),
        }))
    }

    /// CHAR, BINARY, ENUM and SET share a type code. The first parameter has the real one.
    fn fixed_string(&mut self) -> Result<ColumnType, Malformed> {
        let [real, length] = self.parameters.array()?;
        if !matches!(real, 247 | 248) {
            // Two inverted bits of the type are the high bits of the length.
            let bytes = u32::from(length) | u32::from(!real & 0x30) << 4;
            return Ok(ColumnType::fixed(bytes, self.strings.next_charset()?));
        }
        if self.sizes_only {
            return Ok(ColumnType::Integer { bytes: length, unsigned: true });
        }
        let charset = self.label_collations.next_charset()?;
        let (list, limit) = if real == 247 { (&mut self.enums, MAX_LABELS) } else { (&mut self.sets, 64) };
        let count = list.count().ok().filter(|count| *count <= limit).ok_or(Malformed)?;
        let labels = (0..count).map(|_| Ok(charset.decode(Bytes::copy_from_slice(list.string()?))));
        let labels = labels.collect::<Result<_, Malformed>>()?;
        Ok(if real == 247 { ColumnType::Enum { labels, charset } } else { ColumnType::Set { labels, charset } })
    }
}
