//! Borrowed values, which look the same whether they are cells or parts of a tree.

use super::cells::{Cells, StructCell};
use crate::{Bytes, Schema, Value};
use std::{borrow::Cow, fmt, sync::Arc};

/// A borrowed [`Value`].
#[derive(Clone, Copy, Debug)]
pub enum ValueRef<'a> {
    /// No value.
    Null,
    /// True or false.
    Boolean(bool),
    /// 8-bit signed integer.
    Int8(i8),
    /// 16-bit signed integer.
    Int16(i16),
    /// 32-bit signed integer.
    Int32(i32),
    /// 64-bit signed integer.
    Int64(i64),
    /// Single-precision floating point.
    Float32(f32),
    /// Double-precision floating point.
    Float64(f64),
    /// A string.
    String(&'a str),
    /// Raw bytes.
    Bytes(&'a [u8]),
    /// A list.
    Array(&'a [Value]),
    /// The entries of a map.
    Map(&'a [(Value, Value)]),
    /// Named fields.
    Struct(StructRef<'a>),
}

impl ValueRef<'_> {
    /// Whether this is null.
    #[inline]
    pub fn is_null(self) -> bool {
        matches!(self, Self::Null)
    }

    /// A copy of the value.
    pub fn to_value(self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Boolean(flag) => Value::Boolean(flag),
            Self::Int8(number) => Value::Int8(number),
            Self::Int16(number) => Value::Int16(number),
            Self::Int32(number) => Value::Int32(number),
            Self::Int64(number) => Value::Int64(number),
            Self::Float32(number) => Value::Float32(number),
            Self::Float64(number) => Value::Float64(number),
            Self::String(text) => Value::string(text),
            Self::Bytes(bytes) => Value::Bytes(Bytes::copy_from_slice(bytes)),
            Self::Array(items) => Value::Array(items.to_vec()),
            Self::Map(entries) => Value::Map(entries.to_vec()),
            Self::Struct(StructRef(Form::Tree(tree))) => Value::Struct(Arc::clone(tree)),
            Self::Struct(StructRef(Form::Packed(cells, cell))) => cells.unpack_struct(cell),
        }
    }
}

impl<'a> From<&'a Value> for ValueRef<'a> {
    #[inline]
    fn from(value: &'a Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Boolean(flag) => Self::Boolean(*flag),
            Value::Int8(number) => Self::Int8(*number),
            Value::Int16(number) => Self::Int16(*number),
            Value::Int32(number) => Self::Int32(*number),
            Value::Int64(number) => Self::Int64(*number),
            Value::Float32(number) => Self::Float32(*number),
            Value::Float64(number) => Self::Float64(*number),
            Value::String(text) => Self::String(text),
            Value::Bytes(bytes) => Self::Bytes(bytes),
            Value::Array(items) => Self::Array(items),
            Value::Map(entries) => Self::Map(entries),
            Value::Struct(tree) => Self::Struct(StructRef(Form::Tree(tree))),
        }
    }
}

/// A borrowed [`Struct`](crate::Struct).
#[derive(Clone, Copy)]
pub struct StructRef<'a>(Form<'a>);

#[derive(Clone, Copy)]
enum Form<'a> {
    Tree(&'a Arc<crate::Struct>),
    Packed(&'a Cells, StructCell),
}

impl<'a> StructRef<'a> {
    #[inline]
    pub(super) fn packed(cells: &'a Cells, cell: StructCell) -> Self {
        Self(Form::Packed(cells, cell))
    }

    /// The struct's own schema.
    #[inline]
    pub fn schema(self) -> &'a Arc<Schema> {
        match self.0 {
            Form::Tree(tree) => &tree.schema,
            Form::Packed(cells, cell) => cells.schema_of(cell),
        }
    }

    /// The number of values.
    #[inline]
    pub fn len(self) -> usize {
        match self.0 {
            Form::Tree(tree) => tree.values.len(),
            Form::Packed(_, cell) => cell.len(),
        }
    }

    /// Whether it has no values.
    #[inline]
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The value of the field with this index.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a `ValueRef` that is returned through memory stalls its reader")]
    pub fn get(self, index: usize) -> Option<ValueRef<'a>> {
        match self.0 {
            Form::Tree(tree) => tree.values.get(index).map(ValueRef::from),
            Form::Packed(cells, cell) => Some(cells.get(*cells.fields_of(cell).get(index)?)),
        }
    }

    /// The value of the field with this name.
    pub fn field(self, name: &str) -> Option<ValueRef<'a>> {
        self.get(self.schema().field(name)?.0)
    }

    /// Like [`Self::get`], as a tree. Unlike [`ValueRef::to_value`], this copies no string.
    #[inline]
    pub fn unpack(self, index: usize) -> Option<Cow<'a, Value>> {
        match self.0 {
            Form::Tree(tree) => tree.values.get(index).map(Cow::Borrowed),
            Form::Packed(cells, cell) => cells.fields_of(cell).get(index).map(|field| Cow::Owned(cells.unpack(*field))),
        }
    }
}

impl fmt::Debug for StructRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries((0..self.len()).filter_map(|index| self.get(index))).finish()
    }
}
