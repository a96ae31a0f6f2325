//! Finds nested fields by name.

use levada_connector_api::{
    Schema, SchemaType, Value,
    block::{RecordRef, ValueRef},
};
use std::{collections::HashMap, sync::Arc};

/// A field's name, or a path through nested fields such as `order.customer.id`.
#[derive(Clone, Debug)]
pub struct FieldPath {
    name: String,
    /// Its path in the records, if its column has been renamed.
    renamed: Option<String>,
    is_optional_without_schema: bool,
}

impl FieldPath {
    /// Creates a path.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), renamed: None, is_optional_without_schema: false }
    }

    /// With `is_optional`, a schemaless value that lacks the field has null in it, as its inferred row will.
    pub(crate) fn optional_without_schema(self, is_optional: bool) -> Self {
        Self { is_optional_without_schema: is_optional, ..self }
    }

    /// Finds the field under the present name of its column. `fields` has those by the former ones.
    pub(crate) fn follow_renames(&mut self, fields: &HashMap<String, String>) {
        let dots = self.name.match_indices('.').map(|(dot, _)| dot);

        self.renamed = [self.name.len()].into_iter().chain(dots).find_map(|end| {
            let (column, rest) = self.name.split_at_checked(end)?;
            Some(format!("{}{rest}", fields.get(column)?))
        });
    }

    /// The name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The field of a record's value, with its schema if it has one. The fields of a null struct are null.
    pub fn find<'a>(&self, record: RecordRef<'a>) -> Option<(Option<&'a Arc<Schema>>, ValueRef<'a>)> {
        match find(self.renamed.as_ref().unwrap_or(&self.name), record.value_schema(), record.value()) {
            None if self.is_optional_without_schema && record.value_schema().is_none() => Some((None, ValueRef::Null)),
            found => found,
        }
    }
}

fn find<'a>(
    path: &str,
    schema: Option<&'a Arc<Schema>>,
    value: ValueRef<'a>,
) -> Option<(Option<&'a Arc<Schema>>, ValueRef<'a>)> {
    if let Some(found) = child(path, schema, value) {
        return Some(found);
    }
    // A field's name may itself contain dots.
    path.match_indices('.').find_map(|(dot, _)| {
        let (schema, value) = child(path.get(..dot)?, schema, value)?;
        find(path.get(dot + 1..)?, schema, value)
    })
}

fn child<'a>(
    name: &str,
    schema: Option<&'a Arc<Schema>>,
    value: ValueRef<'a>,
) -> Option<(Option<&'a Arc<Schema>>, ValueRef<'a>)> {
    match value {
        ValueRef::Struct(structure) => {
            let (index, field) = structure.schema().field(name)?;
            structure.get(index).map(|value| (Some(&field.schema), value))
        }
        ValueRef::Map(entries) => {
            let named = |key: &Value| matches!(key, Value::String(text) if text.as_str() == name);
            let value = entries.iter().find(|(key, _)| named(key)).map(|(_, value)| value.into())?;
            Some((schema.and_then(|schema| schema.value_schema.as_ref()), value))
        }
        ValueRef::Null => match schema.filter(|schema| schema.kind == SchemaType::Struct) {
            Some(schema) => schema.field(name).map(|(_, field)| (Some(&field.schema), value)),
            None => Some((None, value)),
        },
        _ => None,
    }
}

/// Formats a number, boolean, string or null. Returns `None` for other values.
pub(crate) fn field_text(value: ValueRef<'_>) -> Option<String> {
    match value {
        ValueRef::Bytes(_) | ValueRef::Array(_) | ValueRef::Map(_) | ValueRef::Struct(_) => None,
        ValueRef::String(text) => Some(text.to_owned()),
        other => Some(other.to_value().to_text(None)),
    }
}
