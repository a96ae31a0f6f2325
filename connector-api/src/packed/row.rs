//! The values of one packed record.

use super::slot::{self, SLOT_BYTES, Slot};
use crate::{Bytes, Str, Value, text::as_utf8};
use bytes::BytesMut;
use std::{
    fmt,
    mem::{self, ManuallyDrop},
    sync::OnceLock,
};

/// The largest size of the blocks that the rows of a [`RowBuffer`] share.
const BLOCK_BYTES: usize = 32 << 10;
/// A larger row has an allocation of its own, so that little of a block stays unused.
const MAX_SHARED_BYTES: usize = BLOCK_BYTES / 4;
/// The number of cells for which a row without capacity makes room.
const MIN_CELLS: usize = 8;

/// A borrowed value of a [`Row`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cell<'a> {
    /// A string.
    Text(&'a str),
    /// Raw bytes.
    Bytes(&'a [u8]),
    /// A value of any other type, or null.
    Value(&'a Value),
}

impl Cell<'_> {
    /// A copy of the value.
    pub fn to_value(self) -> Value {
        match self {
            Self::Text(text) => Value::string(text),
            Self::Bytes(bytes) => Value::Bytes(Bytes::copy_from_slice(bytes)),
            Self::Value(value) => value.clone(),
        }
    }

    /// Whether this is null.
    #[inline]
    pub fn is_null(self) -> bool {
        matches!(self, Self::Value(Value::Null))
    }
}

/// Creates rows that share blocks of up to 32 KiB, so that they need no allocation of their own. The first block fits one
/// row, and the next ones grow. So a new buffer for each batch costs little, and an idle source holds no memory.
///
/// A block is freed with the last of its rows. So [detach](Row::detach) a row that is kept for much longer than its
/// neighbors. Clones, and the values that are read from a row, never refer to its block.
#[derive(Debug, Default)]
pub struct RowBuffer {
    /// The rest of the current block.
    unused: BytesMut,
    /// The size of the current block.
    block_bytes: usize,
}

impl RowBuffer {
    /// Like [`Row::with_capacity`]. A row that outgrows its capacity moves to an allocation of its own.
    #[inline]
    pub fn row(&mut self, cells: usize, bytes: usize) -> Row {
        let size = cells * SLOT_BYTES + bytes;
        if size > MAX_SHARED_BYTES {
            return Row::with_capacity(cells, bytes);
        }

        if self.unused.len() < size {
            self.block_bytes = (4 * self.block_bytes).clamp(size, BLOCK_BYTES);
            self.unused = BytesMut::zeroed(self.block_bytes);
        }
        Row::within(self.unused.split_to(size), cells)
    }
}

/// A flat list of values. Numbers, and the strings and bytes that are copied in, share one buffer. So they need no
/// allocation or reference count of their own. Add a large one as a [`Value`] instead, which is not copied.
#[derive(Clone, Default)]
pub struct Row {
    /// The slots of the cells, followed by the data: the copied strings and bytes. The data only grows, so the ranges in the
    /// slots stay valid.
    buffer: BytesMut,
    /// The number of slots that are in use.
    len: u32,
    /// The number of slots.
    slots: u32,
    /// Arrays, maps, structs, and the strings and bytes that were not copied.
    trees: Vec<Value>,
    numbers: OnceLock<Box<Numbers>>,
}

/// The numbers of a row by the index of their cells, for the references that [`Row::get`] returns.
#[derive(Clone)]
struct Numbers(Vec<Value>);

/// The content of a cell.
enum Content<'a> {
    Borrowed(Cell<'a>),
    /// A number or a Boolean. It owns nothing, but its destructor would be called all the same.
    Number(ManuallyDrop<Value>),
}

impl Row {
    /// The longest string or byte array that [`Self::push`] copies.
    pub const MAX_COPIED_BYTES: usize = 1024;

    /// An empty row with capacity for this many cells, and bytes of copied values.
    #[inline]
    pub fn with_capacity(cells: usize, bytes: usize) -> Self {
        Self::within(BytesMut::with_capacity(cells * SLOT_BYTES + bytes), cells)
    }

    /// An empty row that uses the capacity of `buffer`.
    #[inline]
    fn within(mut buffer: BytesMut, cells: usize) -> Self {
        let slots = u32::try_from(cells).expect("a row has fewer than 2^32 cells");
        buffer.resize(cells * SLOT_BYTES, 0);
        Self { buffer, len: 0, slots, trees: Vec::new(), numbers: OnceLock::new() }
    }

    /// The number of cells.
    #[inline]
    pub fn len(&self) -> usize {
        self.len as usize
    }

    /// Whether there are no cells.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds a value. A short string or byte array is copied if the row has the capacity for it.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "most callers pass a known variant, of which two stores remain")]
    pub fn push(&mut self, value: Value) {
        let slot = self.pack(value);
        self.push_slot(slot);
    }

    /// Adds a copy of a string.
    #[inline]
    pub fn push_text(&mut self, text: &str) {
        let slot = self.copy(slot::TEXT, text.as_bytes()).unwrap_or_else(|| self.add_tree(Value::string(text)));
        self.push_slot(slot);
    }

    /// Adds a copy of `text` as a string. Returns false, and adds nothing, unless it is valid UTF-8.
    #[inline]
    #[must_use]
    pub fn push_utf8(&mut self, text: &[u8]) -> bool {
        as_utf8(text).map(|text| self.push_text(text)).is_some()
    }

    /// Adds a copy of raw bytes.
    #[inline]
    pub fn push_bytes(&mut self, bytes: &[u8]) {
        let slot = self.copy(slot::BYTES, bytes).unwrap_or_else(|| self.add_tree(Cell::Bytes(bytes).to_value()));
        self.push_slot(slot);
    }

    /// Adds the cells of `other`.
    pub fn append(&mut self, mut other: Self) {
        for index in 0..other.len() {
            let slot = other.slot(index);
            if slot.kind == slot::TREE {
                self.push(mem::take(&mut other.trees[slot.index()]));
                continue;
            }

            match other.content(index) {
                Content::Borrowed(Cell::Text(text)) => self.push_text(text),
                Content::Borrowed(Cell::Bytes(bytes)) => self.push_bytes(bytes),
                _ => self.push_slot(slot),
            }
        }
    }

    /// Replaces the value of a cell, if the row has it.
    pub fn set(&mut self, index: usize, value: Value) {
        if index >= self.len() {
            return;
        }

        let old = self.slot(index);
        if old.kind == slot::TREE {
            self.trees[old.index()] = Value::Null;
        }

        let slot = self.pack(value);
        self.write_slot(index, slot);
    }

    /// Moves the row out of the block that it shares with the other rows of a [`RowBuffer`].
    pub fn detach(&mut self) {
        if self.may_share() {
            self.buffer = self.buffer.clone();
        }
    }

    /// Calls `read` with a cell. One that the row lacks is null.
    #[inline]
    pub fn with_cell<T>(&self, index: usize, read: impl FnOnce(Cell<'_>) -> T) -> T {
        let content = self.content(index);
        read(match &content {
            Content::Borrowed(cell) => *cell,
            Content::Number(number) => Cell::Value(number),
        })
    }

    /// A cell. One that the row lacks is null. The first call for a number allocates, which [`Self::with_cell`] avoids.
    pub fn get(&self, index: usize) -> Cell<'_> {
        if let Content::Borrowed(cell) = self.content(index) {
            return cell;
        }

        let number = |index| match self.content(index) {
            Content::Borrowed(_) => Value::Null,
            Content::Number(number) => ManuallyDrop::into_inner(number),
        };
        let numbers = self.numbers.get_or_init(|| Box::new(Numbers((0..self.len()).map(number).collect())));
        Cell::Value(&numbers.0[index])
    }

    /// The value of a cell. One that the row lacks is null.
    pub fn value(&self, index: usize) -> Value {
        let slot = self.slot(index);
        if slot.kind == slot::TREE {
            return self.trees[slot.index()].clone();
        }
        self.with_cell(index, |cell| cell.to_value())
    }

    /// Whether a cell equals the one with that index in `other`.
    pub fn has_same_cell(&self, index: usize, other: &Self) -> bool {
        self.with_cell(index, |own| other.with_cell(index, |other| own == other))
    }

    /// Converts the row to a function like [`Self::value`], whose values share one buffer.
    pub(super) fn into_values(mut self) -> impl Fn(usize) -> Value {
        let data = if self.may_share() {
            Bytes::copy_from_slice(self.data())
        } else {
            self.buffer.split_off(self.data_start()).freeze()
        };

        move |index| {
            let slot = self.slot(index);
            match slot.kind {
                slot::TEXT => Value::String(Str::from_utf8(data.slice(slot.range())).unwrap_or_default()),
                slot::BYTES => Value::Bytes(data.slice(slot.range())),
                slot::TREE => self.trees[slot.index()].clone(),
                _ => slot.scalar(),
            }
        }
    }

    fn may_share(&self) -> bool {
        self.buffer.len() <= MAX_SHARED_BYTES
    }

    #[inline]
    fn data_start(&self) -> usize {
        self.slots as usize * SLOT_BYTES
    }

    #[inline]
    fn data(&self) -> &[u8] {
        &self.buffer[self.data_start()..]
    }

    /// The bytes that can be copied in without a new allocation.
    #[inline]
    fn spare_bytes(&self) -> usize {
        self.buffer.capacity() - self.buffer.len()
    }

    #[inline]
    fn slot(&self, index: usize) -> Slot {
        if index < self.len() { Slot::read(&self.buffer, index) } else { Slot::NULL }
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the caller's match on the result then merges with this one")]
    fn content(&self, index: usize) -> Content<'_> {
        let slot = self.slot(index);
        Content::Borrowed(match slot.kind {
            // SAFETY: a slot of this kind is only created for a copy of a `str`, and the data is never overwritten.
            slot::TEXT => Cell::Text(unsafe { str::from_utf8_unchecked(&self.data()[slot.range()]) }),
            slot::BYTES => Cell::Bytes(&self.data()[slot.range()]),
            slot::TREE => match &self.trees[slot.index()] {
                Value::String(text) => Cell::Text(text),
                Value::Bytes(bytes) => Cell::Bytes(bytes),
                value => Cell::Value(value),
            },
            slot::NULL => Cell::Value(&Value::Null),
            _ => return Content::Number(ManuallyDrop::new(slot.scalar())),
        })
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "see `push`")]
    fn pack(&mut self, value: Value) -> Slot {
        let Some(slot) = Slot::of_scalar(&value) else { return self.pack_owned(value) };

        // A number owns nothing, but its destructor would be called all the same.
        mem::forget(value);
        slot
    }

    fn pack_owned(&mut self, value: Value) -> Slot {
        let room = self.spare_bytes().min(Self::MAX_COPIED_BYTES);
        let copied = match &value {
            Value::String(text) if text.len() <= room => self.copy(slot::TEXT, text.as_bytes()),
            Value::Bytes(bytes) if bytes.len() <= room => self.copy(slot::BYTES, bytes),
            _ => None,
        };
        copied.unwrap_or_else(|| self.add_tree(value))
    }

    fn add_tree(&mut self, value: Value) -> Slot {
        self.trees.push(value);
        Slot::of_tree(self.trees.len() - 1)
    }

    /// Adds `bytes` to the data. Returns `None` if a slot cannot address them.
    #[inline]
    fn copy(&mut self, kind: u8, bytes: &[u8]) -> Option<Slot> {
        let start = self.buffer.len() - self.data_start();
        let slot = Slot::of_range(kind, start..start + bytes.len())?;

        if bytes.len() > self.spare_bytes() {
            self.reallocate(self.slots as usize, bytes.len().max(start));
        }
        self.buffer.extend_from_slice(bytes);
        Some(slot)
    }

    #[inline]
    fn push_slot(&mut self, slot: Slot) {
        if self.len == self.slots {
            self.reallocate(MIN_CELLS.max(2 * self.len()), self.spare_bytes());
        }

        self.write_slot(self.len(), slot);
        self.len += 1;
    }

    #[inline]
    fn write_slot(&mut self, index: usize, slot: Slot) {
        slot.write(&mut self.buffer, index);
        self.numbers.take();
    }

    /// Moves the row to an allocation of its own. `BytesMut::reserve` would give it the size of a whole block.
    #[cold]
    fn reallocate(&mut self, cells: usize, spare_bytes: usize) {
        let Self { mut buffer, slots, .. } = Self::with_capacity(cells, self.data().len() + spare_bytes);

        let used = self.len() * SLOT_BYTES;
        buffer[..used].copy_from_slice(&self.buffer[..used]);
        buffer.extend_from_slice(self.data());

        (self.buffer, self.slots) = (buffer, slots);
    }
}

impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries((0..self.len()).map(|index| self.get(index))).finish()
    }
}

impl PartialEq for Row {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && (0..self.len()).all(|index| self.has_same_cell(index, other))
    }
}

impl Extend<Value> for Row {
    #[inline]
    fn extend<I: IntoIterator<Item = Value>>(&mut self, values: I) {
        for value in values {
            self.push(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_and_shared_values_are_equal_also_after_an_append() {
        let values = [Value::string("é"), Value::Int8(1), Value::Bytes(vec![0xff].into()), Value::string("b")];
        let (mut shared, mut copied, mut rest) = (Row::default(), Row::default(), Row::default());
        shared.extend(values.clone());
        copied.push_text("é");
        copied.push(Value::Int8(1));
        rest.push_bytes(&[0xff]);
        assert!(!rest.push_utf8(&[0xff]) && rest.push_utf8(b"b"));
        copied.append(rest);
        assert_eq!(copied, shared);
        assert!(copied.get(4).is_null());
        assert_eq!([0, 1, 2, 3].map(|index| copied.value(index)), values);
        assert_eq!([0, 1, 2, 3].map(copied.clone().into_values()), values);
        copied.set(3, Value::Null);
        assert_ne!(copied, shared);
    }

    fn values_of_each_kind() -> Vec<Value> {
        vec![
            Value::Null,
            Value::Boolean(true),
            Value::Int8(i8::MIN),
            Value::string("é"),
            Value::Int16(-2),
            Value::Int32(i32::MIN),
            Value::Bytes(vec![0xff, 0].into()),
            Value::Int64(i64::MIN),
            Value::Float32(-1.5),
            Value::Float64(f64::MAX),
            Value::string(""),
            Value::Array(vec![Value::Int8(1)]),
            Value::string("x".repeat(Row::MAX_COPIED_BYTES + 1)),
        ]
    }

    #[test]
    fn rows_keep_their_values_with_any_capacity() {
        let values = values_of_each_kind();
        let mut buffer = RowBuffer::default();
        let mut rows = Vec::new();

        for cells in [0, 1, values.len(), 3 * values.len()] {
            for bytes in [0, 3, 100, MAX_SHARED_BYTES / 2, MAX_SHARED_BYTES] {
                let (mut row, mut rest) = (buffer.row(cells, bytes), buffer.row(cells, bytes));
                for value in &values {
                    row.push(value.clone());
                    assert_eq!(&row.get(row.len() - 1).to_value(), value);

                    match value {
                        Value::String(text) => rest.push_text(text),
                        Value::Bytes(bytes) => rest.push_bytes(bytes),
                        _ => rest.push(value.clone()),
                    }
                }
                assert_eq!(row, rest);

                row.append(rest);
                rows.push(row);
            }
        }

        let expected = [values.clone(), values].concat();
        for row in rows {
            assert_eq!((0..row.len()).map(|index| row.value(index)).collect::<Vec<_>>(), expected);
            assert_eq!((0..row.len()).map(row.into_values()).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_cell_can_be_replaced_with_a_value_of_any_kind() {
        let mut row = RowBuffer::default().row(2, 4);
        row.extend([Value::Int64(1), Value::string("kept")]);

        for value in values_of_each_kind().into_iter().cycle().take(20) {
            row.set(0, value.clone());
            assert_eq!(row.get(0).to_value(), value);
            assert_eq!(row.get(1), Cell::Text("kept"));
        }
    }

    #[test]
    fn rows_share_a_block_that_nothing_else_refers_to() {
        let mut buffer = RowBuffer::default();
        let [_, first, mut detached, unpacked] = ["alone", "a", "b", "c"].map(|text| {
            let mut row = buffer.row(1, text.len());
            row.push(Value::string(text));
            row
        });
        let start = first.buffer.as_ptr() as usize;
        let is_in_block = |bytes: &[u8]| (start..start + buffer.block_bytes).contains(&(bytes.as_ptr() as usize));
        assert!(is_in_block(detached.data()));

        detached.detach();
        assert!(!is_in_block(detached.data()));
        assert_eq!(detached.get(0), Cell::Text("b"));

        let Value::String(text) = unpacked.into_values()(0) else { panic!("not a string") };
        assert!(!is_in_block(text.as_bytes()));
    }

    #[test]
    fn a_large_value_is_not_copied() {
        let large = Bytes::from(vec![1; Row::MAX_COPIED_BYTES + 1]);
        let mut row = RowBuffer::default().row(1, 2 * large.len());
        row.push(Value::Bytes(large.clone()));

        assert!(matches!(row.get(0), Cell::Bytes(bytes) if bytes.as_ptr() == large.as_ptr()));
    }
}
