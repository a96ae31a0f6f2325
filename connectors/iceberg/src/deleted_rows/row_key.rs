//! Which columns identify the rows of a history. It is a stored format. Pure.

use crate::{config::Settings, current::Shape, datum::find_column, event::Event};
use levada_iceberg::{Field, Schema, TableMetadata};
use serde::{Deserialize, Serialize};

const PROPERTY: &str = "levada.history.key";

/// The key of a history's newest changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RowKey {
    /// Empty if the source table has no key.
    pub columns: Vec<String>,
    /// The ids of their fields, once a column of the table has been renamed. They outrank the names.
    #[serde(skip_serializing_if = "Option::is_none")]
    field_ids: Option<Vec<i32>>,
    /// The changes with a lower `__offset` have another key.
    pub first_position: i64,
}

impl RowKey {
    pub(super) fn read(metadata: &TableMetadata) -> Option<Self> {
        serde_json::from_str(metadata.properties.get(PROPERTY)?).ok()
    }

    /// Its columns. `None` if `schema` lacks one of them.
    pub(super) fn fields<'a>(&self, schema: &'a Schema) -> Option<Vec<&'a Field>> {
        match &self.field_ids {
            Some(ids) => ids.iter().map(|id| schema.field(*id)).collect(),
            None => {
                self.columns.iter().map(|name| schema.fields.get(find_column(&schema.fields, name, true)?)).collect()
            }
        }
    }

    fn ids(&self, schema: &Schema) -> Option<Vec<i32>> {
        Some(self.fields(schema)?.iter().map(|field| field.id).collect())
    }
}

/// Follows the key through a history's records.
#[derive(Debug)]
pub(crate) struct KeyTracker {
    key: Option<RowKey>,
    last: Option<Shape>,
}

impl KeyTracker {
    pub(crate) fn new(metadata: &TableMetadata) -> Self {
        Self { key: RowKey::read(metadata), last: None }
    }

    /// Takes a change other than a truncation, whose `__offset` is `position`. It is written with `schema`.
    pub(crate) fn note(&mut self, event: &Event<'_>, position: i64, schema: &Schema, settings: &Settings) {
        // After a crash, the records before a new key come again.
        let is_replayed = self.key.as_ref().is_some_and(|key| position < key.first_position);
        if is_replayed || self.last.as_ref().is_some_and(|shape| shape.fits(event)) {
            return;
        }

        self.last = Shape::of(event, settings).ok();
        let columns = self.last.as_ref().filter(|shape| shape.has_key).map(|shape| shape.id_fields.clone());
        let mut key = RowKey { columns: columns.unwrap_or_default(), ..RowKey::default() };

        if let Some(known) = &self.key {
            // The published schema may have other names than the staged one.
            key.field_ids = known.field_ids.as_ref().and_then(|_| key.ids(schema));

            let is_same =
                if known.field_ids.is_some() { known.field_ids == key.field_ids } else { known.columns == key.columns };
            key.first_position = if is_same { known.first_position } else { position };
        }
        self.key = Some(key);
    }

    /// Binds the key to its fields in `schema`, whose columns are going to get other names.
    pub(crate) fn prepare_renaming(&mut self, schema: &Schema) {
        self.last = None;
        if let Some(key) = self.key.as_mut().filter(|key| key.field_ids.is_none()) {
            key.field_ids = key.ids(schema);
        }
    }

    /// The table property that stores the key.
    pub(crate) fn property(&self) -> Option<(String, String)> {
        Some((PROPERTY.to_owned(), serde_json::to_string(self.key.as_ref()?).ok()?))
    }
}
