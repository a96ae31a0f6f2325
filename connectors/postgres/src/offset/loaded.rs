//! Which tables `snapshot.new.tables=reload` has read, as it is stored.

use super::pages::{distances, from_distances};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The tables are stored as hashes, because every offset lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Loaded {
    /// The tokens of the publication's members that need no read.
    pub members: BTreeSet<u32>,
    /// The hashes of the table names whose topics may have rows.
    pub used_names: BTreeSet<u32>,
    /// The tables that wait for the read of a resynchronization.
    pub requested: BTreeSet<String>,
    /// The token of the member that the blocking snapshot reads.
    pub reading: Option<u32>,
    /// The requested tables whose truncation events are not sent yet.
    pub to_truncate: BTreeSet<String>,
}

impl Loaded {
    /// Whether a read is requested or running.
    pub(super) fn is_busy(&self) -> bool {
        self.reading.is_some() || !self.requested.is_empty()
    }

    pub(super) fn to_json(&self) -> Value {
        let (members, names) = (distances(&self.members), distances(&self.used_names));
        json!({
            "members": members, "names": names, "asked": self.requested,
            "reading": self.reading, "truncate": self.to_truncate,
        })
    }

    pub(super) fn from_json(value: &Value) -> Option<Self> {
        Some(Self {
            members: from_distances(value.get("members")?)?,
            used_names: from_distances(value.get("names")?)?,
            requested: serde_json::from_value(value.get("asked")?.clone()).ok()?,
            reading: value.get("reading").and_then(Value::as_u64).and_then(|token| u32::try_from(token).ok()),
            to_truncate: serde_json::from_value(value.get("truncate")?.clone()).ok()?,
        })
    }
}
