//! Infers the kind of a field from its values.

use crate::{FormatError, Result};
use levada_connector_api::{Schema, SchemaType, Value};
use std::sync::Arc;

/// The inferred kinds. Each kind either includes all values of an earlier kind, or is unrelated to it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum Kind {
    /// Only nulls so far.
    #[default]
    Unknown,
    /// True and false.
    Boolean,
    /// Integers.
    Integer,
    /// Numbers.
    Number,
    /// Strings.
    Text,
    /// Items of one kind.
    List(Box<Kind>),
    /// Fields in the order in which they came.
    Object(Vec<(String, Kind)>),
    /// Values of different kinds, stored as JSON strings.
    Mixed,
}

/// Deeper values are rejected (invariant 9).
const MAX_DEPTH: u32 = 64;
/// Maximum fields of an object. With more, the names are almost certainly data (invariant 9).
const MAX_FIELDS: usize = 2000;

impl Kind {
    /// Widens the kind to include a value, and returns whether it changed.
    pub(super) fn grow(&mut self, value: &Value, depth: u32) -> Result<bool> {
        if depth > MAX_DEPTH {
            return Err(FormatError::record(format!("the value is nested deeper than {MAX_DEPTH} levels")));
        }
        if depth == 0 && !matches!(value, Value::Map(_)) {
            return Err(FormatError::record(
                "the value is not a JSON object, so it has no fields to infer a schema from",
            ));
        }
        let found = match (&mut *self, value) {
            (_, Value::Null) | (Self::Mixed, _) => return Ok(false),
            (Self::List(kind), Value::Array(items)) => return grow_all(kind, items, depth),
            (Self::Object(fields), Value::Map(entries)) => return grow_fields(fields, entries, depth),
            (_, Value::Array(items)) => {
                let mut kind = Self::Unknown;
                grow_all(&mut kind, items, depth)?;
                Self::List(Box::new(kind))
            }
            (_, Value::Map(entries)) => {
                let mut fields = Vec::new();
                grow_fields(&mut fields, entries, depth)?;
                Self::Object(fields)
            }
            (_, Value::Boolean(_)) => Self::Boolean,
            (_, Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_)) => Self::Integer,
            (_, Value::Float32(_) | Value::Float64(_)) => Self::Number,
            (_, Value::String(_)) => Self::Text,
            (_, Value::Bytes(_) | Value::Struct(_)) => {
                return Err(FormatError::record("a schema is inferred for plain JSON only"));
            }
        };
        let joined = match (&*self, found) {
            (Self::Unknown, found) => found,
            (known, found) if *known == found => return Ok(false),
            (Self::Integer, Self::Number) => Self::Number,
            (Self::Number, Self::Integer) => return Ok(false),
            _ => Self::Mixed,
        };
        *self = joined;
        Ok(true)
    }

    /// The schema of such values.
    pub(super) fn schema(&self) -> Schema {
        let schema = match self {
            Self::Boolean => Schema::new(SchemaType::Boolean),
            Self::Integer => Schema::new(SchemaType::Int64),
            Self::Number => Schema::new(SchemaType::Float64),
            Self::Unknown | Self::Text | Self::Mixed => Schema::new(SchemaType::String),
            Self::List(kind) => Schema::array(Arc::new(kind.schema())),
            Self::Object(fields) => {
                let known = fields.iter().filter(|(_, kind)| *kind != Self::Unknown && !kind.is_empty());
                Schema::structure(known.map(|(name, kind)| (name.clone(), Arc::new(kind.schema()))))
            }
        };
        schema.optional()
    }

    /// Whether it is an object without a field that has had a value.
    fn is_empty(&self) -> bool {
        matches!(self, Self::Object(fields) if fields.iter().all(|(_, kind)| *kind == Self::Unknown || kind.is_empty()))
    }
}

fn grow_all(kind: &mut Kind, items: &[Value], depth: u32) -> Result<bool> {
    let mut changed = false;
    for item in items {
        changed |= kind.grow(item, depth + 1)?;
    }
    Ok(changed)
}

/// Searches from `start` and wraps around. Records mostly have their fields in the same order, so a search that starts after
/// the previous field keeps a record's cost linear in its fields.
pub(super) fn position_from<T>(items: &[T], start: usize, wanted: impl Fn(&T) -> bool) -> Option<usize> {
    let (before, after) = items.split_at(start.min(items.len()));
    after.iter().position(&wanted).map(|at| before.len() + at).or_else(|| before.iter().position(&wanted))
}

fn grow_fields(fields: &mut Vec<(String, Kind)>, entries: &[(Value, Value)], depth: u32) -> Result<bool> {
    let (mut changed, mut next) = (false, 0);
    for (name, value) in entries {
        let Value::String(name) = name else {
            return Err(FormatError::record("a schema is inferred for plain JSON only"));
        };
        let place = match position_from(fields, next, |(known, _)| known == name.as_str()) {
            Some(place) => place,
            None if fields.len() >= MAX_FIELDS => {
                let text = format!(
                    "an object has had more than {MAX_FIELDS} different fields; give a JSON Schema, in which it is a map"
                );
                return Err(FormatError::record(text));
            }
            None => {
                fields.push((name.to_string(), Kind::Unknown));
                fields.len() - 1
            }
        };
        next = place + 1;
        if let Some((_, kind)) = fields.get_mut(place) {
            changed |= kind.grow(value, depth + 1)?;
        }
    }
    Ok(changed)
}
