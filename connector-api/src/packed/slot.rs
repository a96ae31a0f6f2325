//! The stored form of a cell of a [`Row`](super::Row). It is plain bytes, so that rows can be slices of one buffer.

use crate::Value;
use std::ops::Range;

/// The size of a stored slot: its kind, and 64 bits.
pub(super) const SLOT_BYTES: usize = 9;

pub(super) const NULL: u8 = 0;
/// A range of the row's data that is valid UTF-8.
pub(super) const TEXT: u8 = 1;
/// A range of the row's data.
pub(super) const BYTES: u8 = 2;
/// An index into the row's trees.
pub(super) const TREE: u8 = 3;
const BOOLEAN: u8 = 4;
const INT8: u8 = 5;
const INT16: u8 = 6;
const INT32: u8 = 7;
const INT64: u8 = 8;
const FLOAT32: u8 = 9;
const FLOAT64: u8 = 10;

/// A scalar, or the location of another value.
#[derive(Clone, Copy)]
pub(super) struct Slot {
    pub(super) kind: u8,
    bits: u64,
}

impl Slot {
    pub(super) const NULL: Self = Self { kind: NULL, bits: 0 };

    /// The slot of a null, a Boolean or a number.
    #[inline]
    pub(super) fn of_scalar(value: &Value) -> Option<Self> {
        let (kind, bits) = match *value {
            Value::Null => (NULL, 0),
            Value::Boolean(flag) => (BOOLEAN, u64::from(flag)),
            Value::Int8(number) => (INT8, number as u64),
            Value::Int16(number) => (INT16, number as u64),
            Value::Int32(number) => (INT32, number as u64),
            Value::Int64(number) => (INT64, number as u64),
            Value::Float32(number) => (FLOAT32, u64::from(number.to_bits())),
            Value::Float64(number) => (FLOAT64, number.to_bits()),
            _ => return None,
        };
        Some(Self { kind, bits })
    }

    /// The inverse of [`Self::of_scalar`].
    #[inline]
    pub(super) fn scalar(self) -> Value {
        match self.kind {
            BOOLEAN => Value::Boolean(self.bits != 0),
            INT8 => Value::Int8(self.bits as i8),
            INT16 => Value::Int16(self.bits as i16),
            INT32 => Value::Int32(self.bits as i32),
            INT64 => Value::Int64(self.bits as i64),
            FLOAT32 => Value::Float32(f32::from_bits(self.bits as u32)),
            FLOAT64 => Value::Float64(f64::from_bits(self.bits)),
            _ => Value::Null,
        }
    }

    /// A slot of the kind [`TEXT`] or [`BYTES`]. `None` if the range ends beyond 4 GiB.
    #[inline]
    pub(super) fn of_range(kind: u8, range: Range<usize>) -> Option<Self> {
        let end = u32::try_from(range.end).ok()?;
        Some(Self { kind, bits: (u64::from(end) << 32) | range.start as u64 })
    }

    #[inline]
    pub(super) fn range(self) -> Range<usize> {
        self.bits as u32 as usize..(self.bits >> 32) as usize
    }

    #[inline]
    pub(super) fn of_tree(index: usize) -> Self {
        Self { kind: TREE, bits: index as u64 }
    }

    #[inline]
    pub(super) fn index(self) -> usize {
        self.bits as usize
    }

    #[inline]
    pub(super) fn read(slots: &[u8], index: usize) -> Self {
        let mut stored = [0; SLOT_BYTES];
        stored.copy_from_slice(&slots[index * SLOT_BYTES..(index + 1) * SLOT_BYTES]);

        let [bits @ .., kind] = stored;
        Self { kind, bits: u64::from_ne_bytes(bits) }
    }

    #[inline]
    pub(super) fn write(self, slots: &mut [u8], index: usize) {
        let stored = &mut slots[index * SLOT_BYTES..(index + 1) * SLOT_BYTES];
        stored[..SLOT_BYTES - 1].copy_from_slice(&self.bits.to_ne_bytes());
        stored[SLOT_BYTES - 1] = self.kind;
    }
}
