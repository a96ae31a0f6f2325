//! Gives the fields of an event's key their columns' names in the database, as the fields of its row have them.
//!
//! `ChangeRows` restores the names that a source has adjusted for Avro, but only in the row. A sink could then not find the
//! key's columns there.

use levada_connector_api::{Schema, Value};
use levada_connector_support::change_events::COLUMN_NAME;
use std::sync::Arc;

/// The schemas of the last key and event, and that key's schema with the names.
#[derive(Default)]
pub(crate) struct KeyNames(Option<[Arc<Schema>; 3]>);

impl KeyNames {
    pub(crate) fn add(&mut self, key: &mut Value, event: &Value) {
        let (Value::Struct(key), Value::Struct(event)) = (key, event) else { return };

        let named = match &self.0 {
            Some([of_key, of_event, named])
                if Arc::ptr_eq(of_key, &key.schema) && Arc::ptr_eq(of_event, &event.schema) =>
            {
                Arc::clone(named)
            }
            _ => {
                let named = Arc::new(with_names(&key.schema, &event.schema));
                self.0 = Some([&key.schema, &event.schema, &named].map(Arc::clone));
                named
            }
        };
        Arc::make_mut(key).schema = named;
    }
}

fn with_names(key: &Schema, event: &Schema) -> Schema {
    let mut named = key.clone();
    for field in &mut named.fields {
        let column = event.field("after").and_then(|(_, row)| row.schema.field(&field.name));
        if let Some(name) = column.and_then(|(_, column)| column.schema.parameters.get(COLUMN_NAME)) {
            Arc::make_mut(&mut field.schema).parameters.insert(COLUMN_NAME.to_owned(), name.clone());
        }
    }
    named
}
