//! Converts Connect schemas to Parquet, with the tree that maps values to columns.

use crate::{Clock, FormatError, NativeType, Result, native_type::is_nested_json};
use levada_connector_api::{Schema, SchemaType, logical};
use parquet::{
    basic::{LogicalType, Repetition, TimeUnit, Type as Physical},
    schema::types::{Type, TypePtr},
};
use std::sync::Arc;

/// The precision of a decimal column, which Arrow, DuckDB and Spark can read as a decimal.
pub(crate) const DECIMAL_DIGITS: i32 = 38;
/// The bytes needed for that precision.
pub(crate) const DECIMAL_BYTES: usize = 16;
/// Deeper schemas are rejected, because they are written recursively (invariant 9).
const MAX_DEPTH: u32 = 64;

/// The only column of a struct without fields, which Parquet does not allow. It is always null.
const PLACEHOLDER: &str = "__empty";

/// Maps the values of a schema to columns.
#[derive(Debug)]
pub(super) struct Node {
    /// Whether the value is nullable, which adds a definition level.
    pub optional: bool,
    /// The node's structure.
    pub kind: Kind,
}

/// The structure of a node.
#[derive(Debug)]
pub(super) enum Kind {
    /// A column, by its index.
    Leaf(usize),
    /// Fields, in the schema's order.
    Struct(Vec<(String, Node)>),
    /// A struct without fields, and its placeholder column.
    Empty(Box<Node>),
    /// Items, at this repetition level.
    List(i16, Box<Node>),
    /// Keys and values, at this repetition level.
    Map(i16, Box<(Node, Node)>),
}

/// A column's type and deepest levels.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leaf {
    /// How its values are stored.
    pub physical: Physical,
    /// Definition level of a value.
    pub definition: i16,
    /// Repetition level of a further item of its innermost list.
    pub repetition: i16,
}

/// The file's schema, its tree and its columns.
pub(crate) fn parquet_schema(schema: &Schema) -> Result<(TypePtr, Node, Vec<Leaf>)> {
    let mut builder = Builder { leaves: Vec::new() };
    let (fields, kind) = builder.fields(schema, Levels { definition: 0, repetition: 0, depth: 0 })?;
    let name = schema.name.as_deref().and_then(|name| name.rsplit('.').next()).unwrap_or("ConnectDefault");
    let root = Type::group_type_builder(name).with_fields(fields).build().map_err(library_error)?;
    Ok((Arc::new(root), Node { optional: false, kind }, builder.leaves))
}

/// Whether a record's schema is that of its file. An equal instance replaces `known`, so that the next record is compared by
/// address.
#[inline]
pub(super) fn is_same_schema(known: &mut Arc<Schema>, schema: &Arc<Schema>) -> bool {
    if Arc::ptr_eq(known, schema) {
        return true;
    }
    // A default of NaN does not equal itself.
    let is_same = known == schema || format!("{known:?}") == format!("{schema:?}");
    if is_same {
        *known = Arc::clone(schema);
    }
    is_same
}

fn library_error(cause: parquet::errors::ParquetError) -> FormatError {
    FormatError::record(format!("the schema can't be one of Parquet: {cause}"))
}

#[derive(Clone, Copy)]
struct Levels {
    definition: i16,
    repetition: i16,
    depth: u32,
}

struct Builder {
    leaves: Vec<Leaf>,
}

impl Builder {
    fn fields(&mut self, schema: &Schema, levels: Levels) -> Result<(Vec<TypePtr>, Kind)> {
        if schema.fields.is_empty() {
            let (column, node) = self.node(PLACEHOLDER, &Schema::new(SchemaType::Boolean).optional(), levels)?;
            return Ok((vec![column], Kind::Empty(Box::new(node))));
        }
        let (mut types, mut nodes) = (Vec::new(), Vec::new());
        for field in &schema.fields {
            let (kind, node) =
                self.node(&field.name, &field.schema, levels).map_err(|error| error.in_field(&field.name))?;
            types.push(kind);
            nodes.push((field.name.clone(), node));
        }
        Ok((types, Kind::Struct(nodes)))
    }

    fn node(&mut self, name: &str, schema: &Schema, mut levels: Levels) -> Result<(TypePtr, Node)> {
        if levels.depth > MAX_DEPTH {
            return Err(FormatError::record(format!("the schema is nested deeper than {MAX_DEPTH} levels")));
        }
        levels.depth += 1;
        levels.definition += i16::from(schema.optional);
        let repetition = if schema.optional { Repetition::OPTIONAL } else { Repetition::REQUIRED };
        let group = |logical, fields| {
            let group = Type::group_type_builder(name).with_repetition(repetition).with_logical_type(logical);
            group.with_fields(fields).build().map(Arc::new).map_err(library_error)
        };
        // The items of lists and maps are wrapped in a repeated group.
        let items = Levels { definition: levels.definition + 1, repetition: levels.repetition + 1, ..levels };
        let repeated = |name, fields| {
            let group = Type::group_type_builder(name).with_repetition(Repetition::REPEATED).with_fields(fields);
            group.build().map(Arc::new).map_err(library_error)
        };
        let (kind, node) = match schema.kind {
            SchemaType::Struct => {
                let (types, kind) = self.fields(schema, levels)?;
                (group(None, types)?, kind)
            }
            SchemaType::Array => {
                let (element, node) = self.node("element", part(schema.value_schema.as_deref())?, items)?;
                let list = repeated("list", vec![element])?;
                (group(Some(LogicalType::List), vec![list])?, Kind::List(items.repetition, Box::new(node)))
            }
            SchemaType::Map => {
                let mut key = part(schema.key_schema.as_deref())?.clone();
                // Parquet's keys are never null.
                key.optional = false;
                let (key, key_node) = self.node("key", &key, items)?;
                let (value, value_node) = self.node("value", part(schema.value_schema.as_deref())?, items)?;
                let entries = repeated("key_value", vec![key, value])?;
                let node = Kind::Map(items.repetition, Box::new((key_node, value_node)));
                (group(Some(LogicalType::Map), vec![entries])?, node)
            }
            _ => {
                let (physical, logical) = primitive(schema)?;
                let mut column = Type::primitive_type_builder(name, physical)
                    .with_repetition(repetition)
                    .with_logical_type(logical.clone());
                if let Some(LogicalType::Decimal(decimal)) = &logical {
                    column = column.with_length(DECIMAL_BYTES as i32);
                    column = column.with_precision(decimal.precision).with_scale(decimal.scale);
                }
                if logical == Some(LogicalType::Uuid) {
                    column = column.with_length(16);
                }
                self.leaves.push(Leaf { physical, definition: levels.definition, repetition: levels.repetition });
                (Arc::new(column.build().map_err(library_error)?), Kind::Leaf(self.leaves.len() - 1))
            }
        };
        Ok((kind, Node { optional: schema.optional, kind: node }))
    }
}

fn part(schema: Option<&Schema>) -> Result<&Schema> {
    schema.ok_or_else(|| FormatError::record("the schema of a list or map does not say what is in it"))
}

fn native(native: NativeType) -> (Physical, LogicalType) {
    let parquet_unit = |unit| match unit {
        crate::TimeUnit::Millis => TimeUnit::MILLIS,
        crate::TimeUnit::Micros => TimeUnit::MICROS,
        crate::TimeUnit::Nanos => TimeUnit::NANOS,
    };
    let number = if native.kind() == SchemaType::Int32 { Physical::INT32 } else { Physical::INT64 };
    match native {
        NativeType::Date => (number, LogicalType::Date),
        NativeType::Time(unit, clock) => (number, LogicalType::time(clock == Clock::Utc, parquet_unit(unit))),
        NativeType::Timestamp(unit, clock) => (number, LogicalType::timestamp(clock == Clock::Utc, parquet_unit(unit))),
        NativeType::Uuid => (Physical::FIXED_LEN_BYTE_ARRAY, LogicalType::Uuid),
    }
}

fn primitive(schema: &Schema) -> Result<(Physical, Option<LogicalType>)> {
    if let Some((physical, logical)) = NativeType::of(schema).map(native) {
        return Ok((physical, Some(logical)));
    }
    let name = schema.name.as_deref();
    Ok(match schema.kind {
        SchemaType::Boolean => (Physical::BOOLEAN, None),
        SchemaType::Int8 => (Physical::INT32, Some(LogicalType::integer(8, true))),
        SchemaType::Int16 => (Physical::INT32, Some(LogicalType::integer(16, true))),
        SchemaType::Int32 if name == Some(logical::DATE) => (Physical::INT32, Some(LogicalType::Date)),
        SchemaType::Int32 if name == Some(logical::TIME) => {
            (Physical::INT32, Some(LogicalType::time(true, TimeUnit::MILLIS)))
        }
        SchemaType::Int32 => (Physical::INT32, None),
        SchemaType::Int64 if name == Some(logical::TIMESTAMP) => {
            (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MILLIS)))
        }
        SchemaType::Int64 => (Physical::INT64, None),
        SchemaType::Float32 => (Physical::FLOAT, None),
        SchemaType::Float64 => (Physical::DOUBLE, None),
        SchemaType::String if is_nested_json(schema) => (Physical::BYTE_ARRAY, Some(LogicalType::Json)),
        SchemaType::String => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
        SchemaType::Bytes if name == Some(logical::DECIMAL) => {
            let scale = schema.scale().filter(|scale| (0..=DECIMAL_DIGITS).contains(scale)).ok_or_else(|| {
                FormatError::record(format!("Parquet has decimals with 0 to {DECIMAL_DIGITS} decimal places only"))
            })?;
            let checked = schema.parameters.get(crate::CHECKED_PRECISION).and_then(|digits| digits.parse().ok());
            let precision = checked.unwrap_or(DECIMAL_DIGITS).clamp(scale.max(1), DECIMAL_DIGITS);
            (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::decimal(scale, precision)))
        }
        SchemaType::Bytes => (Physical::BYTE_ARRAY, None),
        SchemaType::Array | SchemaType::Map | SchemaType::Struct => {
            return Err(FormatError::file("a nested schema was taken for a column"));
        }
    })
}
