//! Tells a decoder which fields of a batch's values to build, and which it has decoded before.
//!
//! A field that is not built is still validated, so that a record fails with or without a projection. The `source` block of a
//! change event is most of its payload, and the rows of a snapshot have the same one. So its last bytes are remembered.

use levada_connector_api::{Projection, Schema, Value, block::Cell};
use std::sync::Arc;

/// The field of a change event that often repeats.
const SOURCE: &str = "source";

/// The plan for the keys or values of one batch. It may keep the batch's memory alive, so it must not outlive the batch.
///
/// `V` is the form in which values are built.
#[derive(Debug)]
pub struct Picker<'a, V = Value> {
    /// `None` if nothing of a value is read.
    projection: Option<&'a Projection>,
    schema: Option<Arc<Schema>>,
    /// For each field of a change event, whether it is read. Empty for other schemas.
    reads: Vec<bool>,
    source: Option<usize>,
    last_source: Decoded<V>,
    /// Whether only the schema of a struct is read.
    skips_fields: bool,
    /// The struct of nulls that stands for each such value.
    blank: Option<V>,
}

/// A field and the bytes that it was decoded from.
#[derive(Debug, Default)]
pub struct Decoded<V> {
    /// The encoded field.
    pub bytes: Vec<u8>,
    /// What it counts towards the limit of a record's values.
    pub values: usize,
    /// Null if the field is not read.
    pub value: V,
}

impl<'a> Picker<'a> {
    /// Picks the fields of values that `projection` reads.
    pub fn values(projection: &'a Projection) -> Self {
        Self::new(Some(projection))
    }

    /// Picks as much of the keys as `projection` reads.
    pub fn keys(projection: &Projection) -> Self {
        static ALL: Projection = Projection::ALL;
        Self { skips_fields: !projection.has_key_fields(), ..Self::new(projection.has_key().then_some(&ALL)) }
    }

    /// The same plan for values that are built as cells. It must be used with one [`Cells`](levada_connector_api::block::Cells).
    pub fn for_cells(&self) -> Picker<'a, Cell> {
        Picker { skips_fields: self.skips_fields, ..Picker::new(self.projection) }
    }
}

impl<'a, V: Clone + Default> Picker<'a, V> {
    fn new(projection: Option<&'a Projection>) -> Self {
        Self {
            projection,
            schema: None,
            reads: Vec::new(),
            source: None,
            last_source: Decoded::default(),
            skips_fields: false,
            blank: None,
        }
    }

    /// Whether any part of a value is read.
    #[inline]
    pub fn reads_any(&self) -> bool {
        self.projection.is_some()
    }

    /// Prepares for a struct of `schema`.
    #[inline]
    pub fn bind(&mut self, schema: &Arc<Schema>) {
        if !self.schema.as_ref().is_some_and(|bound| Arc::ptr_eq(bound, schema)) {
            self.rebind(schema);
        }
    }

    fn rebind(&mut self, schema: &Arc<Schema>) {
        *self =
            Self { schema: Some(Arc::clone(schema)), skips_fields: self.skips_fields, ..Self::new(self.projection) };
        if let Some(projection) = self.projection.filter(|_| Projection::is_event(schema)) {
            self.reads = schema.fields.iter().map(|field| projection.has_event_field(&field.name)).collect();
            self.source = schema.field(SOURCE).filter(|(_, field)| !field.schema.fields.is_empty()).map(|(at, _)| at);
        }
    }

    /// The place for a shared struct of nulls, if no field of the bound schema is read.
    #[inline]
    pub(crate) fn blank(&mut self) -> Option<&mut Option<V>> {
        self.skips_fields.then_some(&mut self.blank)
    }

    /// Whether the field with this index is read.
    #[inline]
    pub fn reads(&self, index: usize) -> bool {
        self.reads.get(index).is_none_or(|reads| *reads)
    }

    /// The field with this index, if `input` begins with the bytes that it had last time. The encoding of a struct must
    /// determine where it ends.
    #[inline]
    pub fn repeated(&self, index: usize, input: &[u8]) -> Option<&Decoded<V>> {
        let last = &self.last_source;
        (self.source == Some(index) && !last.bytes.is_empty() && input.starts_with(&last.bytes)).then_some(last)
    }

    /// Notes a field that was decoded from `bytes`.
    #[inline]
    pub fn decoded(&mut self, index: usize, bytes: &[u8], values: usize, value: &V) {
        if self.source == Some(index) {
            let last = &mut self.last_source;
            bytes.clone_into(&mut last.bytes);
            (last.values, last.value) = (values, value.clone());
        }
    }
}
