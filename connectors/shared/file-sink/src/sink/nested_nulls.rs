//! Leaves out of a file the nested fields of dictionaries that are always null there. Pure.
//!
//! A dictionary's schema calls a null a string. If a file said so too, DuckDB would read the numbers that other files
//! have in that field as text, and would fail for their structs and lists.

use levada_connector_api::{Field, Schema, SchemaType, SinkRecord, Value};
use levada_formats::typing::{Kind, is_dictionary, kept_fields};
use std::{collections::BTreeMap, sync::Arc};

/// Where the dictionaries of the files that close together have strings. A list shares the node of its items.
#[derive(Debug, Default)]
pub(super) struct TextFields {
    has_text: bool,
    fields: BTreeMap<String, TextFields>,
}

impl TextFields {
    /// Notes the strings of a record.
    pub(super) fn add(&mut self, record: &Value) {
        if nested_dictionary(record).is_some() {
            self.visit(record);
        }
    }

    fn visit(&mut self, value: &Value) {
        match value {
            Value::String(_) => self.has_text = true,
            Value::Array(items) => items.iter().for_each(|item| self.visit(item)),
            Value::Struct(row) => {
                for (field, value) in row.schema.fields.iter().zip(&row.values) {
                    self.fields.entry(field.name.clone()).or_default().visit(value);
                }
            }
            _ => {}
        }
    }

    /// A record that was added, without its strings that are null in all records.
    pub(super) fn trim(&self, mut record: SinkRecord) -> SinkRecord {
        if let Some(schema) = nested_dictionary(&record.value) {
            record.value = projected(&record.value, &self.narrowed(schema));
        }
        record
    }

    fn narrowed(&self, schema: &Schema) -> Arc<Schema> {
        let mut narrowed = schema.clone();
        if schema.kind == SchemaType::Array {
            narrowed.value_schema = schema.value_schema.as_deref().map(|item| self.narrowed(item));
        }

        let keep = |field: &Field| {
            // The fields of a struct that is always null were never visited.
            let Some(seen) = self.fields.get(&field.name) else { return Some(field.clone()) };
            let has_type = seen.has_text || Kind::of(&field.schema) != Some(Kind::Text);
            has_type.then(|| Field { name: field.name.clone(), schema: seen.narrowed(&field.schema) })
        };
        let fields: Vec<_> = schema.fields.iter().filter_map(keep).collect();

        // Parquet has no struct without fields.
        if !fields.is_empty() {
            narrowed.fields = fields;
        }
        Arc::new(narrowed)
    }
}

/// The schema of a dictionary that has nested values.
fn nested_dictionary(record: &Value) -> Option<&Schema> {
    let Value::Struct(row) = record else { return None };
    (is_dictionary(&row.schema) && !kept_fields(record).is_empty()).then_some(&*row.schema)
}

/// A value in a schema that has a part of its fields.
fn projected(value: &Value, schema: &Arc<Schema>) -> Value {
    match (value, &schema.value_schema) {
        (Value::Array(items), Some(of_item)) => {
            Value::Array(items.iter().map(|item| projected(item, of_item)).collect())
        }
        (Value::Struct(row), _) => {
            let value_of = |field: &Field| {
                let found = row.schema.field(&field.name).and_then(|(index, _)| row.values.get(index));
                found.map_or(Value::Null, |found| projected(found, &field.schema))
            };
            Value::structure(Arc::clone(schema), schema.fields.iter().map(value_of).collect())
        }
        _ => value.clone(),
    }
}
