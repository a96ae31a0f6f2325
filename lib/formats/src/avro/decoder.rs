//! Decodes the records of a batch with a schema that is compiled once, into cells or into trees.
//!
//! It builds only what a [`Picker`] reads, and validates the rest. It accepts nothing that [`AvroSchema::read`] rejects, and
//! leaves all error messages to that function.

use super::{
    AvroSchema,
    decode::Cursor,
    node::{Form, Node, is_null},
};
use crate::{limits::STRUCT_VALUES, picker::Picker};
use levada_connector_api::{Bytes, Schema, Value, block::Builder};
use std::sync::Arc;

/// A compiled [`AvroSchema`].
#[derive(Debug)]
pub struct AvroDecoder(Step);

/// Reads one value.
#[derive(Debug)]
struct Step {
    /// Set for a union of at most two types. See [`Form::Optional`].
    null_branch: Option<i8>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Boolean,
    Int32,
    Int64,
    Double,
    Text,
    Bytes,
    Record(Box<Record>),
    /// A rarer type, which the general code reads as a tree.
    Other(Arc<Node>),
}

#[derive(Debug)]
struct Record {
    schema: Arc<Schema>,
    fields: Vec<Step>,
}

impl AvroDecoder {
    /// Compiles a schema. The parser has limited its depth and its expanded size (invariant 9).
    pub fn new(schema: &AvroSchema) -> Self {
        Self(Step::new(&schema.0))
    }

    /// Whether each value is a struct with the schema [`AvroSchema::connect`].
    pub fn is_record(&self) -> bool {
        self.record().is_some()
    }

    #[inline]
    fn record(&self) -> Option<&Record> {
        match &self.0 {
            Step { null_branch: None, kind: Kind::Record(record) } => Some(record),
            _ => None,
        }
    }

    /// Decodes a value that spans `bytes` from `start` on. After `None`, [`AvroSchema::read`] has the value or the error.
    ///
    /// The picker remembers values of the builder, so each call must pass the same two together.
    pub fn decode<B: Builder>(
        &self,
        bytes: &Bytes,
        start: usize,
        picker: &mut Picker<'_, B::Value>,
        builder: &mut B,
    ) -> Option<B::Value> {
        let cursor = &mut Cursor::new(bytes, start);

        let value = if !picker.reads_any() {
            self.0.skip(cursor)?;
            B::Value::default()
        } else if let Some(record) = self.record() {
            record.pick(cursor, picker, builder)?
        } else {
            self.0.value(cursor, builder)?
        };

        (cursor.left() == 0).then_some(value)
    }
}

impl Record {
    /// The top-level record, of which only the fields that `picker` reads are built.
    fn pick<B: Builder>(
        &self,
        cursor: &mut Cursor,
        picker: &mut Picker<'_, B::Value>,
        builder: &mut B,
    ) -> Option<B::Value> {
        picker.bind(&self.schema);
        if let Some(blank) = picker.blank() {
            self.skip(cursor)?;
            let nulls = || {
                let fields = builder.begin_struct(self.fields.len());
                builder.end_struct(fields, &self.schema)
            };
            return Some(blank.get_or_insert_with(nulls).clone());
        }

        let mut fields = builder.begin_struct(self.fields.len());
        for (index, step) in self.fields.iter().enumerate() {
            if let Some(known) = picker.repeated(index, cursor.rest()) {
                cursor.skip_known(known.bytes.len(), known.values)?;
                builder.set_field(&mut fields, index, known.value.clone());
                continue;
            }

            let start = cursor.mark();
            let mut value = B::Value::default();
            if picker.reads(index) {
                value = step.value(cursor, builder)?;
            } else {
                step.skip(cursor)?;
            }

            let (bytes, count) = cursor.since(start);
            picker.decoded(index, bytes, count, &value);
            builder.set_field(&mut fields, index, value);
        }

        self.count(cursor)?;
        Some(builder.end_struct(fields, &self.schema))
    }

    fn value<B: Builder>(&self, cursor: &mut Cursor, builder: &mut B) -> Option<B::Value> {
        let mut fields = builder.begin_struct(self.fields.len());
        for (index, step) in self.fields.iter().enumerate() {
            step.read(cursor, builder, |builder, value| builder.set_field(&mut fields, index, value))?;
        }

        self.count(cursor)?;
        Some(builder.end_struct(fields, &self.schema))
    }

    fn skip(&self, cursor: &mut Cursor) -> Option<()> {
        self.fields.iter().try_for_each(|field| field.skip(cursor))?;
        self.count(cursor)
    }

    #[inline]
    fn count(&self, cursor: &mut Cursor) -> Option<()> {
        cursor.count(self.fields.len() + STRUCT_VALUES).ok()
    }
}

impl Step {
    fn new(node: &Arc<Node>) -> Self {
        let (null_branch, node) = match &*node.form {
            Form::Optional(null, other) => (Some(*null as i8), other),
            _ => (None, node),
        };

        let kind = match &*node.form {
            Form::Boolean => Kind::Boolean,
            Form::Int32 => Kind::Int32,
            Form::Int64 => Kind::Int64,
            Form::Double => Kind::Double,
            Form::Text => Kind::Text,
            Form::Bytes => Kind::Bytes,
            Form::Record(fields) => {
                let fields = fields.iter().map(Self::new).collect();
                Kind::Record(Box::new(Record { schema: Arc::clone(&node.schema), fields }))
            }
            _ => Kind::Other(Arc::clone(node)),
        };
        Self { null_branch, kind }
    }

    /// Reads the index of the union's branch, if there is one.
    #[inline]
    fn is_null(&self, cursor: &mut Cursor) -> Option<bool> {
        self.null_branch.map_or(Some(false), |null| is_null(cursor, null.into()).ok())
    }

    #[inline]
    fn value<B: Builder>(&self, cursor: &mut Cursor, builder: &mut B) -> Option<B::Value> {
        let mut found = B::Value::default();
        self.read(cursor, builder, |_, value| found = value)?;
        Some(found)
    }

    /// Passes the next value to `store`, unless it is null. Each type stores its value itself, for the reason that
    /// [`crate::slot`] gives.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it is the body of the loop over a row's fields")]
    fn read<B: Builder>(
        &self,
        cursor: &mut Cursor,
        builder: &mut B,
        store: impl FnOnce(&mut B, B::Value),
    ) -> Option<()> {
        if self.is_null(cursor)? {
            return Some(());
        }

        macro_rules! store {
            ($value:expr) => {{
                let value = $value;
                store(builder, value);
            }};
        }
        match &self.kind {
            Kind::Boolean => store!(builder.pack(Value::Boolean(cursor.boolean().ok()?))),
            Kind::Int32 => store!(builder.pack(Value::Int32(cursor.long().ok()?.try_into().ok()?))),
            Kind::Int64 => store!(builder.pack(Value::Int64(cursor.long().ok()?))),
            Kind::Double => store!(builder.pack(Value::Float64(f64::from_le_bytes(cursor.array().ok()?)))),
            Kind::Text => store!(cursor.span().and_then(|(source, range)| builder.text(source, range))?),
            Kind::Bytes => store!(cursor.span().and_then(|(source, range)| builder.bytes(source, range))?),
            Kind::Record(record) => store!(record.value(cursor, builder)?),
            Kind::Other(node) => store!(builder.pack(node.value(cursor).ok()?)),
        }
        Some(())
    }

    /// Validates a value without building records and strings.
    #[inline]
    fn skip(&self, cursor: &mut Cursor) -> Option<()> {
        if self.is_null(cursor)? {
            return Some(());
        }

        match &self.kind {
            Kind::Boolean => cursor.boolean().ok().map(drop),
            Kind::Int32 => i32::try_from(cursor.long().ok()?).ok().map(drop),
            Kind::Int64 => cursor.skip_long(),
            Kind::Double => cursor.array::<8>().ok().map(drop),
            Kind::Text => cursor.skip_text(),
            Kind::Bytes => cursor.span().map(drop),
            Kind::Record(record) => record.skip(cursor),
            Kind::Other(node) => node.value(cursor).ok().map(drop),
        }
    }
}
