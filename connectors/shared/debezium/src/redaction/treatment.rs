//! What the rules do to one column, and to its field.

use crate::mask::Mask;
use levada_connector_api::{Schema, SchemaType};
use std::sync::Arc;

/// Why a rule leaves a column out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Omission {
    Excluded,
    /// It may have the values of a masked or excluded column.
    Suspected,
}

/// Where the values of a column go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// The row of an event.
    Row,
    /// The key of an event, and possibly its row.
    Key,
    /// A mirror, whose sinks give a masked string the type `text`.
    Mirror,
}

/// What happens to the values of a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Treatment {
    /// Whether a row's value has the column.
    pub is_sent: bool,
    /// Whether it is left out only because it may have the values of a masked or excluded column.
    pub is_withheld: bool,
    /// An include list that lacks the column is no such reason.
    pub(super) omission: Option<Omission>,
    pub(super) mask: Option<Mask>,
    /// The type that the catalog has shown last. Rows in a backlog may have another one.
    pub(super) is_text: bool,
    pub(super) length: Option<usize>,
}

impl Treatment {
    /// Whether the column is sent, and no mask matches it.
    pub fn is_intact(&self) -> bool {
        self.is_sent && self.mask.is_none()
    }

    /// Whether no key, offset or report may have its values.
    pub fn is_hidden(&self) -> bool {
        !self.is_intact()
    }

    /// Whether a key may have the column: in clear like its row, or as a hash, which keeps rows distinct.
    pub fn fits_key(&self) -> bool {
        self.omission.is_none() && self.mask.as_ref().map_or(self.is_sent, Mask::is_hash)
    }

    /// A value that changes with the column's mask, and with what that mask does to the column's type.
    pub fn mask_fingerprint(&self) -> Option<u32> {
        let mask = self.mask.as_ref()?;
        if !self.is_text {
            return Some(!mask.fingerprint());
        }

        Some(mask.clone().fitted(self.length).as_ref().unwrap_or(mask).fingerprint())
    }

    /// The mask of a column, which also gives its `field` a schema that holds the results. `is_text` says that the column's type
    /// holds any string of up to `length` characters.
    pub fn mask(&self, is_text: bool, length: Option<usize>, to: Destination, field: &mut Schema) -> Option<Mask> {
        let mask = self.mask.clone()?;

        // The labels of an enum and a default are values that the mask hides (invariant 16).
        field.parameters.retain(|name, _| name != "allowed");
        if let Some(element) = &mut field.value_schema {
            Arc::make_mut(element).parameters.retain(|name, _| name != "allowed");
        }
        let default = field.default.take();

        // A shorter hash would let the rows of a table collide.
        if mask.is_hash() && (to == Destination::Key || !is_text) {
            // Sinks add a required column only if it has a default.
            let optional = field.optional || (default.is_some() && to != Destination::Key);
            *field = Schema { optional, ..Schema::new(SchemaType::String) };
            return Some(mask);
        }

        if is_text {
            let mask = mask.fitted(length);
            field.default = default.map(|value| mask.iter().fold(value, |value, mask| mask.apply(value)));
            return mask;
        }

        if to == Destination::Mirror && field.kind == SchemaType::String {
            // A sink would parse the result as a UUID or as JSON.
            field.name = None;
            return Some(mask);
        }

        field.optional = true;
        Some(Mask::Null)
    }
}
