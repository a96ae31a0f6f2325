//! What the task knows of a loaded current table.

use crate::{
    current::{LoadedKeys, Shape, former_columns::FormerColumns},
    event::Event,
    table::change_log::Loss,
};
use levada_iceberg::{Field, Schema};
use std::{collections::BTreeSet, sync::Arc, time::Instant};

/// The state of a current table beyond that of any change log.
#[derive(Default)]
pub(crate) struct Current {
    pub(super) binding: Binding,
    /// Set while this task has seen every key of the table.
    pub(super) loaded_keys: Option<LoadedKeys>,
    /// Why the table has needed a refill since the last report.
    pub(super) unreported_loss: Option<Loss>,
    /// The paths of the data files that it has lost.
    pub(super) missing_files: BTreeSet<String>,
    pub(super) former: FormerColumns,
    pub(super) drop_failed_at: Option<Instant>,
    /// Set during a round that ends at a cut. The records from this offset on stay in the buffer.
    pub(super) cut_offset: Option<i64>,
    /// The offset after the last record for which this task has changed the columns.
    pub(super) altered_end_offset: Option<i64>,
}

/// How the records of a current table map to it.
#[derive(Default)]
pub(super) struct Binding {
    /// The shapes that need no change of `schema` or of the id columns. The last record has the first one.
    pub shapes: Vec<Shape>,
    pub schema: Option<Arc<Schema>>,
    /// The id columns of the buffer and of the key index.
    pub indexed: Vec<Field>,
    pub operation_field: usize,
}

impl Binding {
    #[inline]
    pub(super) fn selects(&mut self, event: &Event<'_>, schema: &Arc<Schema>) -> bool {
        let found = self.shapes.iter().position(|shape| shape.fits(event));
        if let Some(index @ 1..) = found {
            self.shapes.swap(0, index);
        }
        found.is_some() && self.has_schema(schema)
    }

    /// Whether the key index is one of these columns, whatever their names are.
    pub(super) fn indexes(&self, fields: &[Field]) -> bool {
        let is_same = |(own, other): (&Field, &Field)| own.id == other.id && own.kind == other.kind;
        self.indexed.len() == fields.len() && self.indexed.iter().zip(fields).all(is_same)
    }

    pub(super) fn has_schema(&self, schema: &Arc<Schema>) -> bool {
        self.schema.as_ref().is_some_and(|own| Arc::ptr_eq(own, schema))
    }
}
