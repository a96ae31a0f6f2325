//! What a current table stores during a refill in step that it does not stage, in one table property. It is a stored
//! format. Pure.

use levada_connector_api::Bytes;
use levada_iceberg::{DataFile, MAIN_BRANCH, TableMetadata};
use levada_table_format::records::OpenRefill;
use serde::{Deserialize, Serialize};
use std::ops::Range;

pub(crate) const PROPERTY: &str = "levada.resend";

/// An unfinished refill whose records are written to the main branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Resend {
    /// That of its truncation.
    pub offset: i64,
    /// The rows with a lower `__offset` are from before it. `None` if the table has taken the truncation, because it could
    /// neither keep its rows nor stage the new ones.
    pub first_position: Option<i64>,
}

impl Resend {
    /// The unfinished one of a branch.
    pub(crate) fn read(metadata: &TableMetadata, branch: &str) -> Option<Self> {
        serde_json::from_str(metadata.properties.get(PROPERTY).filter(|_| branch == MAIN_BRANCH)?).ok()
    }

    /// The value of the property.
    pub(crate) fn stored(self) -> String {
        serde_json::to_string(&self).unwrap_or_default()
    }

    pub(crate) fn open_refill(self) -> OpenRefill {
        if self.first_position.is_some() { OpenRefill::InStep(self.offset) } else { OpenRefill::Staged(self.offset) }
    }
}

/// Whether a file's statistics prove that each row has one of these `positions` in the field with this id.
pub(crate) fn has_only(file: &DataFile, field_id: i32, positions: &Range<i64>) -> bool {
    let metrics = &file.metrics;
    let is_within = |bounds: &[(i32, Bytes)]| {
        let bound = bounds.iter().find(|(id, _)| *id == field_id);
        let bytes = bound.and_then(|(_, bound)| <[u8; 8]>::try_from(&bound[..]).ok());
        bytes.is_some_and(|bytes| positions.contains(&i64::from_le_bytes(bytes)))
    };

    metrics.null_value_counts.contains(&(field_id, 0))
        && is_within(&metrics.lower_bounds)
        && is_within(&metrics.upper_bounds)
}
