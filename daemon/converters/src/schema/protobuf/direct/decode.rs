//! Bytes to structs. Strings and bytes are slices of the record.

use super::{Direct, Field, Item, Repeat, Shape, is_zero, key};
use crate::schema::{fields::integer_of, protobuf::logical::Parts};
use bytes::Bytes;
use levada_connector_api::{Str, Value};
use levada_formats::{
    limits::ValueCount,
    slot::{self, fill},
};
use prost_reflect::{Kind, Value as Proto, prost::encoding::decode_varint};
use std::{borrow::Cow, sync::Arc};

/// The unread part of a message.
#[derive(Clone, Copy)]
struct Input<'a> {
    rest: &'a [u8],
    record: &'a Bytes,
    count: &'a ValueCount,
}

impl Direct {
    /// The struct that all of `record` encodes.
    pub(in crate::schema::protobuf) fn read(&self, record: &Bytes) -> Option<Value> {
        self.message(Input { rest: record, record, count: &ValueCount::default() })
    }

    fn message(&self, mut input: Input) -> Option<Value> {
        input.count.add_struct(self.fields.len()).ok()?;
        let mut values = slot::nulls(self.fields.len());
        for field in &self.fields {
            field.read(&mut input, &mut values[field.index])?;
        }
        input.rest.is_empty().then(|| Value::structure(Arc::clone(&self.schema), values))
    }
}

impl Field {
    #[inline]
    fn read(&self, input: &mut Input, slot: &mut Value) -> Option<()> {
        if !input.take_key(self.key) {
            return self.absent.as_ref().map(|absent| {
                if !absent.is_null() {
                    fill(slot, absent.clone());
                }
            });
        }
        let mut items = Vec::new();
        match self.repeat {
            Repeat::Implicit | Repeat::Explicit => return self.item.read(input, self.repeat == Repeat::Implicit, slot),
            Repeat::Packed => {
                let mut packed = input.delimited()?;
                while !packed.rest.is_empty() {
                    self.item.read(&mut packed, false, items.push_mut(Value::Null))?;
                }
            }
            Repeat::Repeated => {
                while items.is_empty() || input.take_key(self.key) {
                    self.item.read(input, false, items.push_mut(Value::Null))?;
                }
            }
        }
        fill(slot, Value::Array(items));
        Some(())
    }
}

impl Item {
    fn read(&self, input: &mut Input, is_implicit: bool, slot: &mut Value) -> Option<()> {
        match &self.shape {
            Shape::Scalar(Kind::String) => {
                Str::from_utf8(input.bytes()?).ok().map(|text| fill(slot, Value::String(text)))
            }
            Shape::Scalar(Kind::Bytes) => input.bytes().map(|bytes| fill(slot, Value::Bytes(bytes))),
            Shape::Scalar(Kind::Int64) => input.varint().map(|bits| fill(slot, Value::Int64(bits as i64))),
            Shape::Scalar(kind) => {
                let bits = input.number(kind)?;
                let bits = if is_implicit && is_zero(kind, bits) { 0 } else { bits };
                let unzigzag = |bits: u64| (bits >> 1) as i64 ^ -((bits & 1) as i64);
                let value = match kind {
                    Kind::Bool => Value::Boolean(bits != 0),
                    Kind::Float => Value::Float32(f32::from_bits(bits as u32)),
                    Kind::Double => Value::Float64(f64::from_bits(bits)),
                    Kind::Int32 | Kind::Sfixed32 => integer_of(&self.schema, (bits as i32).into())?,
                    Kind::Sint32 => integer_of(&self.schema, unzigzag((bits as u32).into()))?,
                    Kind::Uint32 | Kind::Fixed32 => Value::Int64((bits as u32).into()),
                    Kind::Sint64 => Value::Int64(unzigzag(bits)),
                    _ => Value::Int64(bits as i64),
                };
                fill(slot, value);
                Some(())
            }
            Shape::Logical(logical) => {
                let (mut inner, mut parts): (_, Parts) = (input.delimited()?, [const { Proto::I32(0) }; 4]);
                for (number, (kind, part)) in (1..).zip(logical.kinds().iter().zip(&mut parts)) {
                    let is_present = inner.take_key(key(number, kind.wire_type()));
                    *part = match kind {
                        _ if !is_present => kind.default_value(),
                        Kind::Bytes => Proto::Bytes(inner.bytes()?),
                        Kind::Int64 => Proto::I64(inner.varint()? as i64),
                        Kind::Uint32 => Proto::U32(inner.varint()? as u32),
                        _ => Proto::I32(inner.varint()? as i32),
                    };
                }
                let value = logical.value(|number| parts.get(number as usize - 1).map(Cow::Borrowed), &self.schema);
                value.filter(|_| inner.rest.is_empty()).map(|value| fill(slot, value))
            }
            Shape::Wrapper(field) => {
                let mut inner = input.delimited()?;
                field.read(&mut inner, slot).filter(|()| inner.rest.is_empty())
            }
            Shape::Message(message) => message.message(input.delimited()?).map(|value| fill(slot, value)),
            Shape::Unsupported => None,
        }
    }
}

impl Input<'_> {
    #[inline]
    fn varint(&mut self) -> Option<u64> {
        if let [byte @ ..0x80, rest @ ..] = self.rest {
            self.rest = rest;
            return Some(u64::from(*byte));
        }
        (!self.rest.is_empty()).then(|| decode_varint(&mut self.rest).ok())?
    }

    /// Consumes the next key if it equals `key`.
    #[inline]
    fn take_key(&mut self, key: u64) -> bool {
        let mut after = *self;
        let is_next = after.varint() == Some(key);
        if is_next {
            self.rest = after.rest;
        }
        is_next
    }

    /// The bits of a number of `kind`.
    #[inline]
    fn number(&mut self, kind: &Kind) -> Option<u64> {
        match kind {
            Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => self.array().map(|bytes| u32::from_le_bytes(bytes).into()),
            Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => self.array().map(u64::from_le_bytes),
            _ => self.varint(),
        }
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*array)
    }

    /// Consumes a length and that many bytes.
    #[inline]
    fn delimited(&mut self) -> Option<Self> {
        let length = usize::try_from(self.varint()?).ok()?;
        let (inner, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(Self { rest: inner, ..*self })
    }

    #[inline]
    fn bytes(&mut self) -> Option<Bytes> {
        self.delimited().map(|inner| self.record.slice_ref(inner.rest))
    }
}
