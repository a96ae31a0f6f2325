//! Keeps a [`Mismatch`] among a source's offsets, so that a restart does not forget a restored server (invariant 17).

use crate::{gap_wait::Mismatch, offset};
use levada_connector_api::{SourceOffset, SourcePartition, SourceTaskContext};
use serde_json::Value;

/// The member that marks its source partition.
const KEY: &str = "levada_mismatch";

/// Whether a source partition is that of a mismatch.
pub fn is_mismatch(partition: &SourcePartition) -> bool {
    partition.contains_key(KEY)
}

/// The last mismatch that a source has found. It names its position, so it has no effect once the source has moved on.
#[derive(Debug)]
pub struct StoredMismatch {
    partition: SourcePartition,
    last: Option<Mismatch>,
    is_stored: bool,
}

impl StoredMismatch {
    /// Finds it among the offsets of the source with this `topic.prefix`.
    pub fn load(prefix: &str, offsets: &[(SourcePartition, SourceOffset)]) -> Self {
        let mut partition = offset::partition(prefix);
        partition.insert(KEY.to_owned(), "log".into());

        let stored = offsets.iter().find(|(own, _)| *own == partition);
        let last = stored.and_then(|(_, offset)| serde_json::from_value(Value::Object(offset.clone())).ok());
        Self { partition, last, is_stored: true }
    }

    /// The mismatch for the next reader.
    pub fn get(&self) -> Option<Mismatch> {
        self.last.clone()
    }

    /// Stores what a reader has found. After a failure, the next reader finds the same, and this tries again.
    pub fn note(&mut self, found: Option<&Mismatch>, context: &dyn SourceTaskContext) {
        if found.is_none() || (self.is_stored && found == self.last.as_ref()) {
            return;
        }

        self.last = found.cloned();
        let offset = serde_json::to_value(found).unwrap_or_default();
        let outcome = context.store_offset(&self.partition, offset.as_object());

        self.is_stored = outcome.is_ok();
        if let Err(error) = outcome {
            context.warn(&format!("a restart would forget that the server's log lacks the stored position: {error}"));
        }
    }
}
