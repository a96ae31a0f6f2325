//! Splits rows into the columns of a row group, with the Parquet types and field ids of appendix A of the specification.

use super::{Cell, metrics::Statistics};
use crate::{Field, Type, literal, properties::MetricsMode};
use bytes::Bytes;
use levada_connector_api::{Str, Value};
use levada_formats::{ByteValues, is_sample_distinct};
use parquet::{
    basic::{LogicalType, Repetition, TimeUnit, Type as Physical},
    column::writer::{ColumnWriter, get_typed_column_writer_mut as typed},
    data_type::{
        BoolType, ByteArray, ByteArrayType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type, Int64Type,
    },
    errors::Result,
    schema::types::{Type as ParquetType, TypePtr},
};
use std::{cmp::Ordering, ops::Range, sync::Arc};

/// The number of copies of a repeated value that exist at a time.
const REPEATED_BATCH: usize = 1024;

/// Where the values of a field go.
pub(super) struct Node {
    optional: bool,
    columns: Range<usize>,
    /// The fields of a struct, the element of a list, or the key and value of a map.
    children: Vec<Node>,
    /// The repetition level of a list's or map's further items.
    repetition: i16,
}

/// The buffered values of a primitive field.
pub(super) struct Column {
    pub id: i32,
    pub kind: Type,
    pub mode: MetricsMode,
    pub statistics: Statistics,
    levels: Levels,
    values: Values,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Levels {
    definition: i16,
    repetition: i16,
}

enum Values {
    Boolean(Vec<bool>),
    Int32(Vec<i32>),
    Int64(Vec<i64>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Bytes(ByteValues),
    Fixed(ByteValues, usize),
    /// The only value of a required string column, and its count.
    Repeated(Str, usize),
}

/// The Parquet schema of `fields`, their nodes and their columns.
pub(super) fn layout(fields: &[Field]) -> Result<(TypePtr, Vec<Node>, Vec<Column>)> {
    let mut columns = Vec::new();
    let parts = fields.iter().map(|field| node(field, Levels::default(), &mut columns));
    let (types, nodes) = parts.collect::<Result<(Vec<_>, Vec<_>)>>()?;
    Ok((Arc::new(ParquetType::group_type_builder("table").with_fields(types).build()?), nodes, columns))
}

fn node(field: &Field, mut levels: Levels, columns: &mut Vec<Column>) -> Result<(TypePtr, Node)> {
    let (first, optional) = (columns.len(), !field.required);
    let repetition = if optional { Repetition::OPTIONAL } else { Repetition::REQUIRED };
    let items = match field.kind {
        Type::List(_) => Some(("list", LogicalType::List)),
        Type::Map(..) => Some(("key_value", LogicalType::Map)),
        _ => None,
    };
    levels.definition += i16::from(optional) + i16::from(items.is_some());
    levels.repetition += i16::from(items.is_some());
    let parts = field.kind.children().into_iter().map(|child| node(child, levels, columns));
    let (types, children) = parts.collect::<Result<(Vec<_>, Vec<_>)>>()?;
    let group = ParquetType::group_type_builder(&field.name).with_repetition(repetition).with_id(Some(field.id));
    let parquet = if field.kind.is_primitive() {
        let (values, logical) = primitive(&field.kind);
        let mut builder = ParquetType::primitive_type_builder(&field.name, values.physical());
        if let Values::Fixed(_, length) = values {
            builder = builder.with_length(length as i32);
        }
        if let Type::Decimal { precision, scale } = field.kind {
            builder = builder.with_precision(precision as i32).with_scale(scale as i32);
        }
        columns.push(Column {
            id: field.id,
            kind: field.kind.clone(),
            mode: MetricsMode::None,
            statistics: Statistics::default(),
            levels,
            values,
            definitions: Vec::new(),
            repetitions: Vec::new(),
        });
        builder.with_logical_type(logical).with_repetition(repetition).with_id(Some(field.id)).build()?
    } else if let Some((name, logical)) = items {
        let repeated = ParquetType::group_type_builder(name).with_repetition(Repetition::REPEATED).with_fields(types);
        group.with_logical_type(Some(logical)).with_fields(vec![Arc::new(repeated.build()?)]).build()?
    } else {
        group.with_fields(types).build()?
    };
    Ok((Arc::new(parquet), Node { optional, columns: first..columns.len(), children, repetition: levels.repetition }))
}

fn primitive(kind: &Type) -> (Values, Option<LogicalType>) {
    let (int, long) = (Values::Int32(Vec::new()), Values::Int64(Vec::new()));
    let fixed = |length| Values::Fixed(ByteValues::default(), length);
    match *kind {
        Type::Boolean => (Values::Boolean(Vec::new()), None),
        Type::Int => (int, None),
        Type::Long => (long, None),
        Type::Float => (Values::Float(Vec::new()), None),
        Type::Double => (Values::Double(Vec::new()), None),
        Type::Decimal { precision, scale } => {
            let values = match precision {
                ..=9 => int,
                10..=18 => long,
                _ => fixed(literal::decimal_length(precision)),
            };
            (values, Some(LogicalType::decimal(scale as i32, precision as i32)))
        }
        Type::Date => (int, Some(LogicalType::Date)),
        Type::Time => (long, Some(LogicalType::time(false, TimeUnit::MICROS))),
        Type::Timestamp => (long, Some(LogicalType::timestamp(false, TimeUnit::MICROS))),
        Type::Timestamptz => (long, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        Type::String => (Values::Bytes(ByteValues::default()), Some(LogicalType::String)),
        Type::Uuid => (fixed(16), Some(LogicalType::Uuid)),
        Type::Fixed(length) => (fixed(length), None),
        _ => (Values::Bytes(ByteValues::default()), None),
    }
}

impl Node {
    /// Adds a value that [`super::check_row`] has accepted, and returns the memory that it takes.
    pub(super) fn push(&self, value: &Value, mut at: Levels, columns: &mut [Column]) -> usize {
        at.definition += i16::from(self.optional && !value.is_null());
        let item = |index: usize| Levels {
            definition: at.definition + 1,
            repetition: if index == 0 { at.repetition } else { self.repetition },
        };
        match (value, self.children.as_slice()) {
            (Value::Struct(inner), nodes) => {
                nodes.iter().zip(&inner.values).map(|(node, value)| node.push(value, at, columns)).sum()
            }
            (Value::Array(items), [element]) if !items.is_empty() => {
                items.iter().enumerate().map(|(index, value)| element.push(value, item(index), columns)).sum()
            }
            (Value::Map(entries), [keys, values]) if !entries.is_empty() => entries
                .iter()
                .enumerate()
                .map(|(index, (key, value))| {
                    keys.push(key, item(index), columns) + values.push(value, item(index), columns)
                })
                .sum(),
            (Value::Null | Value::Array(_) | Value::Map(_), _) => {
                columns[self.columns.clone()].iter_mut().map(|column| column.push_levels(at)).sum()
            }
            _ => {
                let column = &mut columns[self.columns.start];
                let bytes = Cell::of(value).and_then(|cell| column.push_value(cell));
                debug_assert!(bytes.is_some(), "the row was not checked");
                column.push_levels(at) + bytes.unwrap_or(0)
            }
        }
    }
}

impl Values {
    fn physical(&self) -> Physical {
        match self {
            Self::Boolean(_) => Physical::BOOLEAN,
            Self::Int32(_) => Physical::INT32,
            Self::Int64(_) => Physical::INT64,
            Self::Float(_) => Physical::FLOAT,
            Self::Double(_) => Physical::DOUBLE,
            Self::Bytes(_) | Self::Repeated(..) => Physical::BYTE_ARRAY,
            Self::Fixed(..) => Physical::FIXED_LEN_BYTE_ARRAY,
        }
    }
}

/// The least and the greatest value.
fn extremes<T: Copy>(mut values: impl Iterator<Item = T>, order: impl Fn(&T, &T) -> Ordering) -> Option<[T; 2]> {
    let first = values.next()?;
    Some(values.fold([first, first], |[least, greatest], value| {
        // Many columns ascend or repeat, and then one comparison is enough.
        if order(&value, &greatest).is_ge() {
            [least, value]
        } else {
            [std::cmp::min_by(least, value, &order), greatest]
        }
    }))
}

impl Column {
    /// Adds a value to a required, top-level string column whose values are all the same. Returns the memory that it takes.
    pub(super) fn repeat(&mut self, value: &Str) -> usize {
        match &mut self.values {
            Values::Repeated(_, count) => *count += 1,
            other => *other = Values::Repeated(value.clone(), 1),
        }
        self.push_levels(self.levels)
    }

    /// Whether the buffered values rarely repeat, so that a dictionary would only cost time and space.
    pub(super) fn is_distinct(&self) -> bool {
        match &self.values {
            Values::Boolean(_) | Values::Repeated(..) => false,
            Values::Int32(values) => is_sample_distinct(values.iter(), values.len()),
            Values::Int64(values) => is_sample_distinct(values.iter(), values.len()),
            Values::Float(values) => is_sample_distinct(values.iter().map(|number| number.to_bits()), values.len()),
            Values::Double(values) => is_sample_distinct(values.iter().map(|number| number.to_bits()), values.len()),
            Values::Bytes(values) | Values::Fixed(values, _) => values.is_distinct(),
        }
    }

    #[inline]
    fn push_levels(&mut self, at: Levels) -> usize {
        self.definitions.push(at.definition);
        if self.levels.repetition > 0 {
            self.repetitions.push(at.repetition);
        }
        4
    }

    /// Adds a value to a top-level column, and returns the memory that it takes. `None` if it has another type.
    #[inline]
    pub(super) fn push_cell(&mut self, cell: Cell<'_>) -> Option<usize> {
        match cell {
            Cell::Null if self.levels.definition > 0 => Some(self.push_levels(Levels::default())),
            _ => Some(self.push_value(cell)? + self.push_levels(self.levels)),
        }
    }

    #[inline]
    fn push_value(&mut self, cell: Cell<'_>) -> Option<usize> {
        match (&mut self.values, cell) {
            (Values::Boolean(values), Cell::Boolean(flag)) => values.push(flag),
            (Values::Int32(values), Cell::Int32(number)) => values.push(number),
            (Values::Int64(values), Cell::Int64(number)) => values.push(number),
            (Values::Float(values), Cell::Float32(number)) => values.push(number),
            (Values::Double(values), Cell::Float64(number)) => values.push(number),
            (Values::Int32(values), Cell::Bytes(bytes)) => values.push(literal::unscaled(bytes)? as i32),
            (Values::Int64(values), Cell::Bytes(bytes)) => values.push(literal::unscaled(bytes)? as i64),
            (Values::Fixed(values, length), Cell::Bytes(bytes)) if matches!(self.kind, Type::Decimal { .. }) => {
                return Some(values.push(&literal::unscaled(bytes)?.to_be_bytes()[16 - *length..]));
            }
            (Values::Bytes(values) | Values::Fixed(values, _), Cell::Bytes(bytes)) => return Some(values.push(bytes)),
            _ => return None,
        }
        Some(8)
    }

    fn update_statistics(&mut self) {
        let is_decimal = matches!(self.kind, Type::Decimal { .. });
        let decimal = |number: i128| Value::Bytes(literal::decimal_bytes(number));
        let range = match &self.values {
            Values::Boolean(values) => extremes(values.iter().copied(), Ord::cmp).map(|ends| ends.map(Value::Boolean)),
            Values::Int32(values) => extremes(values.iter().copied(), Ord::cmp)
                .map(|ends| ends.map(|end| if is_decimal { decimal(end.into()) } else { Value::Int32(end) })),
            Values::Int64(values) => extremes(values.iter().copied(), Ord::cmp)
                .map(|ends| ends.map(|end| if is_decimal { decimal(end.into()) } else { Value::Int64(end) })),
            Values::Float(values) => {
                self.statistics.nans += values.iter().filter(|number| number.is_nan()).count() as i64;
                let numbers = values.iter().copied().filter(|number| !number.is_nan());
                extremes(numbers, f32::total_cmp).map(|ends| ends.map(Value::Float32))
            }
            Values::Double(values) => {
                self.statistics.nans += values.iter().filter(|number| number.is_nan()).count() as i64;
                let numbers = values.iter().copied().filter(|number| !number.is_nan());
                extremes(numbers, f64::total_cmp).map(|ends| ends.map(Value::Float64))
            }
            Values::Repeated(text, _) => Some([text, text].map(|end| Value::String(end.clone()))),
            Values::Fixed(values, _) if is_decimal => {
                extremes(values.values().filter_map(literal::unscaled), Ord::cmp).map(|ends| ends.map(decimal))
            }
            Values::Bytes(values) | Values::Fixed(values, _) => extremes(values.values(), Ord::cmp).map(|ends| {
                ends.map(|end| match self.kind {
                    Type::String => Value::string(&*String::from_utf8_lossy(end)),
                    _ => Value::Bytes(Bytes::copy_from_slice(end)),
                })
            }),
        };
        if let Some(range) = range {
            self.statistics.include(&self.kind, range);
        }
        self.statistics.values += self.definitions.len() as i64;
        self.statistics.nulls +=
            self.definitions.iter().filter(|level| **level < self.levels.definition).count() as i64;
    }

    /// Encodes the buffered values and frees them.
    pub(super) fn drain_into(&mut self, writer: &mut ColumnWriter<'_>) -> Result<()> {
        if self.mode != MetricsMode::None {
            self.update_statistics();
        }
        let (definitions, repetitions) = (std::mem::take(&mut self.definitions), std::mem::take(&mut self.repetitions));
        let definitions = (self.levels.definition > 0).then_some(definitions.as_slice());
        let repetitions = (self.levels.repetition > 0).then_some(repetitions.as_slice());
        match std::mem::replace(&mut self.values, primitive(&self.kind).0) {
            Values::Boolean(values) => typed::<BoolType>(writer).write_batch(&values, definitions, repetitions),
            Values::Int32(values) => typed::<Int32Type>(writer).write_batch(&values, definitions, repetitions),
            Values::Int64(values) => typed::<Int64Type>(writer).write_batch(&values, definitions, repetitions),
            Values::Float(values) => typed::<FloatType>(writer).write_batch(&values, definitions, repetitions),
            Values::Double(values) => typed::<DoubleType>(writer).write_batch(&values, definitions, repetitions),
            Values::Bytes(mut values) => {
                typed::<ByteArrayType>(writer).write_batch(&values.take(), definitions, repetitions)
            }
            Values::Fixed(mut values, _) => {
                typed::<FixedLenByteArrayType>(writer).write_batch(&values.take(), definitions, repetitions)
            }
            Values::Repeated(text, count) => {
                let batch = vec![ByteArray::from(text.into_bytes()); count.min(REPEATED_BATCH)];
                let lengths = (0..count).step_by(REPEATED_BATCH).map(|done| batch.len().min(count - done));
                lengths.map(|length| typed::<ByteArrayType>(writer).write_batch(&batch[..length], None, None)).sum()
            }
        }
        .map(drop)
    }
}
