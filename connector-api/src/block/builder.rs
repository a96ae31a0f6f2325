//! Builds values in either form, so that a decoder or a transform is written once.

use super::ValueRef;
use crate::{Bytes, Schema, Str, Value};
use std::{mem, ops::Range, sync::Arc};

/// Builds [cells](super::Cells) or [trees](Trees).
pub trait Builder {
    /// A built value. The default is null.
    type Value: Clone + Default;
    /// The fields of a struct that is being built.
    type Fields;

    /// Reads a value.
    fn view<'a>(&'a self, value: &'a Self::Value) -> ValueRef<'a>;

    /// Takes a tree.
    fn pack(&mut self, value: Value) -> Self::Value;

    /// The string in a range of `source`. `None` unless that range exists and is valid UTF-8.
    fn text(&mut self, source: &Bytes, range: Range<usize>) -> Option<Self::Value>;

    /// The raw bytes in a range of `source`. `None` unless that range exists.
    fn bytes(&mut self, source: &Bytes, range: Range<usize>) -> Option<Self::Value>;

    /// Begins a struct whose `count` fields are null. Other structs may be built before it ends.
    fn begin_struct(&mut self, count: usize) -> Self::Fields;

    /// Sets a field that is still null.
    fn set_field(&mut self, fields: &mut Self::Fields, index: usize, value: Self::Value);

    /// Ends a struct.
    fn end_struct(&mut self, fields: Self::Fields, schema: &Arc<Schema>) -> Self::Value;

    /// Removes a field's value from a struct, and leaves null. Clones of the struct may or may not see that.
    fn take_field(&mut self, parent: &mut Self::Value, index: usize) -> Option<Self::Value>;

    /// Gives a struct another schema and further fields. Any other value stays as it is.
    fn extend_struct(&mut self, value: &mut Self::Value, schema: &Arc<Schema>, more: impl Iterator<Item = Self::Value>);
}

/// Builds each value as a [`Value`]. Strings and bytes share the buffer of their source.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trees;

impl Builder for Trees {
    type Value = Value;
    type Fields = Vec<Value>;

    #[inline]
    fn view<'a>(&'a self, value: &'a Value) -> ValueRef<'a> {
        value.into()
    }

    #[inline]
    fn pack(&mut self, value: Value) -> Value {
        value
    }

    #[inline]
    fn text(&mut self, source: &Bytes, range: Range<usize>) -> Option<Value> {
        source.get(range.clone())?;
        Str::from_utf8(source.slice(range)).ok().map(Value::String)
    }

    #[inline]
    fn bytes(&mut self, source: &Bytes, range: Range<usize>) -> Option<Value> {
        source.get(range.clone())?;
        Some(Value::Bytes(source.slice(range)))
    }

    #[inline]
    fn begin_struct(&mut self, count: usize) -> Vec<Value> {
        (0..count).map(|_| Value::Null).collect()
    }

    #[inline]
    fn set_field(&mut self, fields: &mut Vec<Value>, index: usize, value: Value) {
        debug_assert!(fields[index].is_null());
        // An assignment would call the destructor of the null.
        mem::forget(mem::replace(&mut fields[index], value));
    }

    #[inline]
    fn end_struct(&mut self, fields: Vec<Value>, schema: &Arc<Schema>) -> Value {
        Value::structure(Arc::clone(schema), fields)
    }

    #[inline]
    fn take_field(&mut self, parent: &mut Value, index: usize) -> Option<Value> {
        let Value::Struct(parent) = parent else { return None };
        Arc::make_mut(parent).values.get_mut(index).map(mem::take)
    }

    #[inline]
    fn extend_struct(&mut self, value: &mut Value, schema: &Arc<Schema>, more: impl Iterator<Item = Value>) {
        let Value::Struct(tree) = value else { return };
        let tree = Arc::make_mut(tree);

        tree.schema = Arc::clone(schema);
        tree.values.reserve_exact(more.size_hint().0);
        tree.values.extend(more);
    }
}
