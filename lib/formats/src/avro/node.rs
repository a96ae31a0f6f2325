//! A parsed Avro schema: the Connect schema, with the tree that drives reading and writing values.

use super::{AvroMapping, decode::Cursor, parse, recursive::Recursive, schemaless};
use crate::{FormatError, Result, limits::STRUCT_VALUES, slot};
use bytes::Buf;
use levada_avro as avro;
use levada_connector_api::{Bytes, Field, Schema, Str, Value};
use std::sync::Arc;

/// An Avro schema with its Connect equivalent.
#[derive(Clone, Debug)]
pub struct AvroSchema(pub(super) Arc<Node>);

/// How values of a schema are read.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub schema: Arc<Schema>,
    pub form: Arc<Form>,
    /// The value for a record that lacks this field. The Connect schema may omit this default, so that it does not
    /// replace an explicit null.
    pub default: Option<Value>,
    /// The former names of this field.
    pub aliases: Vec<String>,
    /// The former full names of its type.
    pub type_aliases: Arc<[String]>,
}

#[derive(Debug)]
pub(super) enum Form {
    Null,
    Boolean,
    Int8,
    Int16,
    Int32,
    Int64,
    Float,
    Double,
    Bytes,
    Text,
    Fixed(usize),
    Enum(Vec<Str>),
    Array(Arc<Node>),
    Map(Arc<Node>),
    /// A map whose keys are not strings, stored as a list of entries.
    Entries(Arc<Node>, Arc<Node>),
    Record(Vec<Arc<Node>>),
    /// A nullable union: the index of the null branch, and the other branch. With -1, a union of one type. Unless that
    /// branch is a struct, it has the schema of the union.
    Optional(i64, Arc<Node>),
    /// A struct with a field for each branch that is not null.
    Union(Vec<Arc<Node>>),
    /// A value without a schema.
    Anything,
    /// A recursive record, converted as a JSON string.
    Recursive(Recursive),
}

pub(super) fn wrong(reason: impl std::fmt::Display) -> FormatError {
    FormatError::file(format!("the Avro schema can't be used: {reason}"))
}

impl AvroSchema {
    /// Reads a schema. Types that it uses may be defined by `others`, which are read first.
    pub fn parse(text: &str, others: &[&str], mapping: AvroMapping) -> Result<Self> {
        parse::root(avro::Schema::parse(text, others).map_err(wrong)?, mapping).map(Self)
    }

    /// The schema as Connect has it; `None` for values without one.
    pub fn connect(&self) -> Option<Arc<Schema>> {
        (!matches!(*self.0.form, Form::Anything)).then(|| Arc::clone(&self.0.schema))
    }

    /// Sets the version, unless the schema has one.
    #[must_use]
    pub fn with_version(self, version: i32) -> Self {
        if self.0.schema.version.is_some() {
            return self;
        }
        let schema = Schema { version: Some(version), ..(*self.0.schema).clone() };
        Self(Arc::new(Node { schema: Arc::new(schema), default: None, ..(*self.0).clone() }))
    }

    /// Whether the top-level type is bytes, which messages carry without a length prefix.
    pub fn is_bytes(&self) -> bool {
        matches!(*self.0.form, Form::Bytes)
    }

    /// Reads a single value that spans all of `bytes`.
    pub fn read(&self, bytes: Bytes) -> Result<Value> {
        match self.read_prefix(bytes)? {
            (value, 0) => Ok(value),
            (_, left) => Err(FormatError::file(format!("{left} bytes remain after the value"))),
        }
    }

    /// Reads the value at the start of `bytes`, and returns it with the number of bytes that remain.
    pub fn read_prefix(&self, bytes: Bytes) -> Result<(Value, usize)> {
        let mut cursor = Cursor::new(&bytes, 0);
        Ok((self.0.value(&mut cursor)?, cursor.left()))
    }

    /// Reads the value at the start of `block`, and removes its bytes.
    pub(super) fn take_value(&self, block: &mut Bytes) -> Result<Value> {
        let mut cursor = Cursor::new(block, 0);
        let value = self.0.value(&mut cursor)?;

        let (end, _) = cursor.mark();
        block.advance(end);
        Ok(value)
    }
}

/// Reads the branch index of a union of at most two types, and returns whether it is the null branch. `null` is the
/// index of that branch, or negative if there is none.
#[inline]
pub(super) fn is_null(cursor: &mut Cursor, null: i64) -> Result<bool> {
    Ok(cursor.index(if null < 0 { 1 } else { 2 }, "union")? as i64 == null)
}

/// A name without its namespace.
pub(super) fn short_name(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

impl Node {
    /// Whether Avro resolves a type of this name to this one: by an alias, or by the name without its namespace.
    pub(super) fn resolves(&self, name: &str) -> bool {
        let (own, aliases) = match &*self.form {
            Form::Recursive(recursive) => (Some(recursive.name()), recursive.aliases()),
            _ => (self.schema.name.as_deref(), &*self.type_aliases),
        };
        aliases.iter().any(|alias| alias == name) || own.is_some_and(|own| short_name(own) == short_name(name))
    }

    pub(super) fn is_record(&self) -> bool {
        matches!(*self.form, Form::Record(_) | Form::Recursive(_))
    }

    /// As [`Self::value`], into a [`slot`].
    #[inline]
    fn field(&self, cursor: &mut Cursor, slot: &mut Value) -> Result<()> {
        let node: &Self = match &*self.form {
            Form::Optional(null, _) if is_null(cursor, *null)? => return Ok(()),
            Form::Optional(_, other) => other,
            _ => self,
        };
        match &*node.form {
            Form::Boolean => slot::fill(slot, Value::Boolean(cursor.boolean()?)),
            Form::Int32 => slot::fill(slot, Value::Int32(cursor.narrow("int")?)),
            Form::Int64 => slot::fill(slot, Value::Int64(cursor.long()?)),
            Form::Double => slot::fill(slot, Value::Float64(f64::from_le_bytes(cursor.array()?))),
            Form::Text => slot::fill(slot, Value::String(cursor.text()?)),
            Form::Bytes => slot::fill(slot, Value::Bytes(cursor.bytes()?)),
            _ => slot::fill(slot, node.value(cursor)?),
        }
        Ok(())
    }

    pub(super) fn value(&self, cursor: &mut Cursor) -> Result<Value> {
        Ok(match &*self.form {
            Form::Null => Value::Null,
            Form::Boolean => Value::Boolean(cursor.boolean()?),
            Form::Int8 => Value::Int8(cursor.narrow("int8")?),
            Form::Int16 => Value::Int16(cursor.narrow("int16")?),
            Form::Int32 => Value::Int32(cursor.narrow("int")?),
            Form::Int64 => Value::Int64(cursor.long()?),
            Form::Float => Value::Float32(f32::from_le_bytes(cursor.array()?)),
            Form::Double => Value::Float64(f64::from_le_bytes(cursor.array()?)),
            Form::Bytes => Value::Bytes(cursor.bytes()?),
            Form::Text => Value::String(cursor.text()?),
            Form::Fixed(length) => Value::Bytes(cursor.take(*length)?),
            Form::Enum(symbols) => Value::String(symbols[cursor.index(symbols.len(), "enum")?].clone()),
            Form::Array(item) => {
                let mut items = Vec::new();
                cursor.each(|cursor| {
                    items.push(item.value(cursor)?);
                    Ok(())
                })?;
                Value::Array(items)
            }
            Form::Map(item) => {
                let mut entries = Vec::new();
                cursor.each(|cursor| {
                    entries.push((Value::String(cursor.text()?), item.value(cursor)?));
                    cursor.count(1)
                })?;
                Value::Map(entries)
            }
            Form::Entries(key, item) => {
                let mut entries = Vec::new();
                cursor.each(|cursor| {
                    entries.push((key.value(cursor)?, item.value(cursor)?));
                    cursor.count(1)
                })?;
                Value::Map(entries)
            }
            Form::Record(fields) => {
                let mut values = slot::nulls(fields.len());
                for ((node, Field { name, .. }), slot) in fields.iter().zip(&self.schema.fields).zip(&mut values) {
                    node.field(cursor, slot).map_err(|error| error.in_path(name))?;
                }
                cursor.count(fields.len() + STRUCT_VALUES)?;
                Value::structure(Arc::clone(&self.schema), values)
            }
            Form::Optional(null, _) if is_null(cursor, *null)? => Value::Null,
            Form::Optional(_, other) => other.value(cursor)?,
            Form::Union(branches) => {
                let branch = cursor.index(branches.len(), "union")?;
                let mut values = Vec::new();
                for (index, node) in branches.iter().enumerate() {
                    let value = if index == branch { node.value(cursor)? } else { Value::Null };
                    if !matches!(*node.form, Form::Null) {
                        values.push(value);
                    }
                }
                cursor.count(branches.len() + STRUCT_VALUES)?;
                if values.iter().all(Value::is_null) {
                    Value::Null
                } else {
                    Value::structure(Arc::clone(&self.schema), values)
                }
            }
            Form::Anything => schemaless::read(cursor, 0)?,
            Form::Recursive(recursive) => recursive.read(cursor)?,
        })
    }
}
