//! The buffers of a block, and the cells that refer to them.

use super::{Builder, StructRef, ValueRef};
use crate::{Bytes, Schema, Str, Value, text::as_utf8};
use std::{
    mem,
    ops::Range,
    sync::{Arc, OnceLock},
};

/// Longer strings and byte arrays keep sharing the buffer of their source, instead of being copied.
const MAX_COPIED_BYTES: usize = 4096;
/// The number of struct schemas that are found again by their address.
const SCHEMA_SLOTS: usize = 32;

/// A value in [`Cells`]. It is valid only for the cells that built it, and until they are cleared.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cell(Stored);

#[derive(Clone, Copy, Debug, Default)]
enum Stored {
    #[default]
    Null,
    Boolean(bool),
    Int8(i8),
    Int16(i16),
    Int32(i32),
    Int64(i64),
    Float32(f32),
    Float64(f64),
    /// The length and the start of a string in `Cells::text`.
    Text(u32, usize),
    /// The length and the start of raw bytes in `Cells::bytes`.
    Bytes(u32, usize),
    Struct(StructCell),
    /// An index into `Cells::trees`.
    Tree(usize),
}

const _: () = assert!(size_of::<Cell>() <= 16);

/// A struct, whose values are consecutive cells of `Cells::fields`.
#[derive(Clone, Copy, Debug)]
pub(super) struct StructCell {
    /// An index into `Cells::schemas`.
    schema: u32,
    first: u32,
    count: u32,
}

impl StructCell {
    #[inline]
    pub(super) fn len(self) -> usize {
        self.count as usize
    }

    #[inline]
    fn range(self) -> Range<usize> {
        span(self.count, self.first as usize)
    }
}

/// The fields of a struct that [`Cells`] are building.
#[derive(Debug)]
pub struct OpenStruct {
    first: usize,
    count: usize,
}

/// The values of many records. The buffers only grow until they are [cleared](Self::clear), and are then reused.
#[derive(Debug, Default)]
pub struct Cells {
    fields: Vec<Cell>,
    text: String,
    bytes: Vec<u8>,
    /// Arrays, maps, and long strings and byte arrays. It never has a struct.
    trees: Vec<Value>,
    schemas: Vec<Arc<Schema>>,
    /// Indexes into `schemas`, by a hash of the schema's address.
    schema_slots: [u32; SCHEMA_SLOTS],
    /// A copy of `text` and `bytes` that unpacked values share, so that none needs an allocation of its own.
    shared: OnceLock<(Str, Bytes)>,
}

#[inline]
fn span(length: u32, start: usize) -> Range<usize> {
    start..start + length as usize
}

/// A batch is limited to a few megabytes, and so has far fewer cells than this type can count.
#[inline]
fn narrow(index: usize) -> u32 {
    u32::try_from(index).expect("a block has fewer than 2^32 cells")
}

impl Cells {
    /// Removes all values, and keeps the memory.
    pub fn clear(&mut self) {
        self.fields.clear();
        self.text.clear();
        self.bytes.clear();
        self.trees.clear();
        self.schemas.clear();
        self.shared.take();
    }

    /// Makes room for `count` times the present values, but for no more than `encoded_bytes` of input can describe.
    pub(crate) fn reserve_repeats(&mut self, count: usize, encoded_bytes: usize) {
        let expected = |present: usize| present.saturating_mul(count).min(encoded_bytes);

        self.fields.reserve(expected(self.fields.len()));
        // Strings vary in length, and room that stays unused is never touched.
        self.text.reserve(expected(2 * self.text.len()));
        self.bytes.reserve(expected(2 * self.bytes.len()));
    }

    /// Adds a copy of a string.
    #[inline]
    pub fn add_text(&mut self, text: &str) -> Cell {
        if text.len() > MAX_COPIED_BYTES {
            return self.add_tree(Value::string(text));
        }

        let start = self.text.len();
        self.text.push_str(text);
        Cell(Stored::Text(text.len() as u32, start))
    }

    /// Adds a copy of raw bytes.
    #[inline]
    pub fn add_bytes(&mut self, bytes: &[u8]) -> Cell {
        if bytes.len() > MAX_COPIED_BYTES {
            return self.add_tree(Value::Bytes(Bytes::copy_from_slice(bytes)));
        }

        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        Cell(Stored::Bytes(bytes.len() as u32, start))
    }

    #[inline(never)]
    fn add_tree(&mut self, value: Value) -> Cell {
        let Value::Struct(tree) = value else {
            self.trees.push(value);
            return Cell(Stored::Tree(self.trees.len() - 1));
        };

        let tree = Arc::unwrap_or_clone(tree);
        let mut fields = self.begin_struct(tree.values.len());
        for (index, value) in tree.values.into_iter().enumerate() {
            let cell = self.pack(value);
            self.set_field(&mut fields, index, cell);
        }
        self.end_struct(fields, &tree.schema)
    }

    /// Reads a cell.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a `ValueRef` that is returned through memory stalls its reader")]
    pub fn get(&self, cell: Cell) -> ValueRef<'_> {
        match cell.0 {
            Stored::Null => ValueRef::Null,
            Stored::Boolean(flag) => ValueRef::Boolean(flag),
            Stored::Int8(number) => ValueRef::Int8(number),
            Stored::Int16(number) => ValueRef::Int16(number),
            Stored::Int32(number) => ValueRef::Int32(number),
            Stored::Int64(number) => ValueRef::Int64(number),
            Stored::Float32(number) => ValueRef::Float32(number),
            Stored::Float64(number) => ValueRef::Float64(number),
            Stored::Text(length, start) => ValueRef::String(&self.text[span(length, start)]),
            Stored::Bytes(length, start) => ValueRef::Bytes(&self.bytes[span(length, start)]),
            Stored::Struct(cell) => ValueRef::Struct(StructRef::packed(self, cell)),
            Stored::Tree(index) => self.get_tree(index),
        }
    }

    /// Inlined, it would enlarge every caller of [`Self::get`].
    #[inline(never)]
    fn get_tree(&self, index: usize) -> ValueRef<'_> {
        (&self.trees[index]).into()
    }

    /// The value of a cell as a tree.
    pub fn unpack(&self, cell: Cell) -> Value {
        let shared = || self.shared.get_or_init(|| (self.text.as_str().into(), Bytes::copy_from_slice(&self.bytes)));

        // A value that was added after the first call is not in the shared copy.
        let slice = match cell.0 {
            Stored::Text(length, start) => shared().0.slice(start, start + length as usize).map(Value::String),
            Stored::Bytes(length, start) => {
                let bytes = &shared().1;
                (start + length as usize <= bytes.len()).then(|| Value::Bytes(bytes.slice(span(length, start))))
            }
            Stored::Tree(index) => Some(self.trees[index].clone()),
            _ => None,
        };
        slice.unwrap_or_else(|| self.get(cell).to_value())
    }

    pub(super) fn unpack_struct(&self, cell: StructCell) -> Value {
        let values = self.fields_of(cell).iter().map(|field| self.unpack(*field));
        Value::structure(Arc::clone(self.schema_of(cell)), values.collect())
    }

    #[inline]
    pub(super) fn schema_of(&self, cell: StructCell) -> &Arc<Schema> {
        &self.schemas[cell.schema as usize]
    }

    #[inline]
    pub(super) fn fields_of(&self, cell: StructCell) -> &[Cell] {
        &self.fields[cell.range()]
    }

    /// The index of a schema. Two schemas with the same slot are only stored more often than necessary.
    #[inline]
    fn schema_index(&mut self, schema: &Arc<Schema>) -> u32 {
        let hash = (Arc::as_ptr(schema) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48;
        let slot = &mut self.schema_slots[hash as usize % SCHEMA_SLOTS];

        if !self.schemas.get(*slot as usize).is_some_and(|known| Arc::ptr_eq(known, schema)) {
            *slot = narrow(self.schemas.len());
            self.schemas.push(Arc::clone(schema));
        }
        *slot
    }
}

impl Builder for Cells {
    type Value = Cell;
    type Fields = OpenStruct;

    #[inline]
    fn view<'a>(&'a self, value: &'a Cell) -> ValueRef<'a> {
        self.get(*value)
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "most callers pass a known variant, of which one store remains")]
    fn pack(&mut self, value: Value) -> Cell {
        let stored = match value {
            Value::Null => Stored::Null,
            Value::Boolean(flag) => Stored::Boolean(flag),
            Value::Int8(number) => Stored::Int8(number),
            Value::Int16(number) => Stored::Int16(number),
            Value::Int32(number) => Stored::Int32(number),
            Value::Int64(number) => Stored::Int64(number),
            Value::Float32(number) => Stored::Float32(number),
            Value::Float64(number) => Stored::Float64(number),
            _ => return self.add_tree(value),
        };

        // A number owns nothing, but its destructor would be called all the same.
        mem::forget(value);
        Cell(stored)
    }

    #[inline]
    fn text(&mut self, source: &Bytes, range: Range<usize>) -> Option<Cell> {
        let bytes = source.get(range.clone())?;
        if bytes.len() > MAX_COPIED_BYTES {
            return Str::from_utf8(source.slice(range)).ok().map(|text| self.add_tree(Value::String(text)));
        }
        Some(self.add_text(as_utf8(bytes)?))
    }

    #[inline]
    fn bytes(&mut self, source: &Bytes, range: Range<usize>) -> Option<Cell> {
        let bytes = source.get(range.clone())?;
        if bytes.len() > MAX_COPIED_BYTES {
            return Some(self.add_tree(Value::Bytes(source.slice(range))));
        }
        Some(self.add_bytes(bytes))
    }

    #[inline]
    fn begin_struct(&mut self, count: usize) -> OpenStruct {
        let first = self.fields.len();
        self.fields.resize(first + count, Cell::default());
        OpenStruct { first, count }
    }

    #[inline]
    fn set_field(&mut self, fields: &mut OpenStruct, index: usize, value: Cell) {
        debug_assert!(index < fields.count);
        self.fields[fields.first + index] = value;
    }

    #[inline]
    fn end_struct(&mut self, fields: OpenStruct, schema: &Arc<Schema>) -> Cell {
        let schema = self.schema_index(schema);
        Cell(Stored::Struct(StructCell { schema, first: narrow(fields.first), count: narrow(fields.count) }))
    }

    #[inline]
    fn take_field(&mut self, parent: &mut Cell, index: usize) -> Option<Cell> {
        let Stored::Struct(parent) = parent.0 else { return None };
        self.fields[parent.range()].get_mut(index).map(mem::take)
    }

    #[inline]
    fn extend_struct(&mut self, value: &mut Cell, schema: &Arc<Schema>, more: impl Iterator<Item = Cell>) {
        let Stored::Struct(given) = value.0 else { return };

        let first = self.fields.len();
        self.fields.extend_from_within(given.range());
        self.fields.extend(more);

        *value = self.end_struct(OpenStruct { first, count: self.fields.len() - first }, schema);
    }
}
