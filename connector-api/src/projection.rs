//! The parts of its records that a sink reads.

use crate::{Schema, SchemaType};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The parts of a record that are read. The runtime need not decode the others, and may pass null in their place.
///
/// It is only a hint: any record may still arrive whole. A record whose omitted part is invalid fails as it would otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Projection {
    has_key: bool,
    has_key_fields: bool,
    /// `None` for all fields.
    event_fields: Option<BTreeSet<String>>,
}

impl Projection {
    /// The whole record.
    pub const ALL: Self = Self { has_key: true, has_key_fields: true, event_fields: None };

    /// The same parts without the key and its schema.
    pub fn without_key(self) -> Self {
        Self { has_key: false, has_key_fields: false, ..self }
    }

    /// The same parts without the values of a key's fields, which may then be null. The key keeps its schema.
    pub fn without_key_fields(self) -> Self {
        Self { has_key_fields: false, ..self }
    }

    /// Reads only these fields of a [change event](Self::is_event). The event keeps its schema, so a required field may be
    /// null. Other values are still read whole.
    pub fn with_event_fields(self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self { event_fields: Some(names.into_iter().map(Into::into).collect()), ..self }
    }

    /// The parts that either of the two reads.
    pub fn union(self, other: &Self) -> Self {
        let event_fields = self.event_fields.zip(other.event_fields.as_ref()).map(|(own, other)| &own | other);
        Self {
            has_key: self.has_key || other.has_key,
            has_key_fields: self.has_key_fields || other.has_key_fields,
            event_fields,
        }
    }

    /// Whether the key is read.
    pub fn has_key(&self) -> bool {
        self.has_key
    }

    /// Whether the values of a key's fields are read.
    pub fn has_key_fields(&self) -> bool {
        self.has_key_fields
    }

    /// Whether this field of a change event is read.
    pub fn has_event_field(&self, name: &str) -> bool {
        self.event_fields.as_ref().is_none_or(|names| names.contains(name))
    }

    /// Whether a value's schema is that of a Debezium change event: it has the string field `op`, and a name that ends with
    /// `.Envelope`.
    pub fn is_event(schema: &Schema) -> bool {
        schema.name.as_deref().is_some_and(|name| name.ends_with(".Envelope"))
            && schema.field("op").is_some_and(|(_, op)| op.schema.kind == SchemaType::String)
    }
}
