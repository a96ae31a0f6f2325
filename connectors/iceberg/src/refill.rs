//! What a history or a current table stores during a refill, in one table property. It is a stored format. Pure.

use crate::{
    offsets::{self, Offsets},
    staging::{RESYNC_BRANCH, Staging},
};
use levada_iceberg::{Error, Field, Schema, TableMetadata};
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub(crate) const PROPERTY: &str = "levada.refill";

/// An unfinished refill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Refill {
    #[serde(flatten)]
    pub staging: Staging,
    /// The branch whose rows it replaces. Another sink may write another branch of the table.
    pub branch: String,
    /// Whether it was opened for a replaced column, and its source has not begun it yet. The resynchronization branch then
    /// has what the published one would have without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_truncation: bool,
    /// Whether an announcement has begun it, and no truncation has followed. That branch then has the same.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_announced: bool,
    /// When such a refill has taken over the files of a current table, which it keeps from being erased.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forked_at_ms: Option<i64>,
    /// Since when the published branch has values that a staged change has deleted or overwritten.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated_since_ms: Option<i64>,
}

impl Refill {
    /// A refill of `branch` that a truncation begins.
    pub(crate) fn new(staging: Staging, branch: String) -> Self {
        Self {
            staging,
            branch,
            awaits_truncation: false,
            is_announced: false,
            forked_at_ms: None,
            outdated_since_ms: None,
        }
    }

    /// The refill after the truncation at `offset`.
    pub(crate) fn truncated(self, offset: i64) -> Self {
        let staging = Staging { offset, ..self.staging };
        Self { outdated_since_ms: self.outdated_since_ms, ..Self::new(staging, self.branch) }
    }

    /// Whether its records are applied on top of the published rows.
    pub(crate) fn has_earlier_rows(&self) -> bool {
        self.awaits_truncation || self.is_announced
    }

    /// The unfinished refill of any branch.
    ///
    /// It is void once its branch was removed, or a release without refills has written the table. The published offsets
    /// are those from before it, so in both cases its records are read again.
    pub(crate) fn read(metadata: &TableMetadata) -> Option<Self> {
        let refill: Self = serde_json::from_str(metadata.properties.get(PROPERTY)?).ok()?;
        let head = metadata.head(RESYNC_BRANCH)?;

        let written = offsets::last_writer(metadata, &refill.branch).map(|key| Offsets::last_committed(metadata, key));
        written.is_none_or(|offsets| offsets.sequence() <= head.sequence_number).then_some(refill)
    }

    /// The unfinished refill of one branch.
    pub(crate) fn of_branch(metadata: &TableMetadata, branch: &str) -> Option<Self> {
        Self::read(metadata).filter(|refill| refill.branch == branch)
    }

    /// The table property that stores it.
    pub(crate) fn property(&self) -> (String, String) {
        (PROPERTY.to_owned(), serde_json::to_string(self).unwrap_or_default())
    }

    /// The refill after a change that deletes or overwrites values.
    pub(crate) fn outdating(&self, now_ms: i64) -> Self {
        Self { outdated_since_ms: self.outdated_since_ms.or(Some(now_ms)), ..self.clone() }
    }

    /// The refill after its rows have got another schema. `metadata` is the catalog's.
    pub(crate) fn with_schema(&self, metadata: &TableMetadata, schema: &Schema, now_ms: i64) -> Result<Self, Error> {
        let published = metadata.schema()?;
        let continues = |new: &Field, old: &Field| {
            let is_successor = new.name == old.name && published.field(new.id).is_none();
            new.id == old.id || is_successor
        };
        let drops_column = published.fields.iter().any(|old| !schema.fields.iter().any(|new| continues(new, old)));

        let mut refill = if drops_column { self.outdating(now_ms) } else { self.clone() };
        refill.staging.schema_id = metadata.schema_id_for(schema);
        Ok(refill)
    }

    /// Whether the old rows have to go now, so that their values are erased within `limit`. The erasure that follows needs
    /// the other two thirds.
    pub(crate) fn delays_erasure(&self, limit: Duration, now_ms: i64) -> bool {
        let age = |since_ms: i64| Duration::from_millis(now_ms.abs_diff(since_ms.min(now_ms)));

        // A fork also keeps the rows that were deleted before it, whose erasure has less time left.
        self.forked_at_ms.is_some_and(|at_ms| age(at_ms) >= limit / 6)
            || self.outdated_since_ms.is_some_and(|since_ms| age(since_ms) >= limit / 3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fork_delays_an_erasure_only_until_its_truncation() {
        let staging = Staging { schema_id: 0, offset: 0, last_field_id: 0, sequence: 0 };
        let fork = Refill { is_announced: true, forked_at_ms: Some(0), ..Refill::new(staging, "main".to_owned()) };
        let limit = Duration::from_secs(6);

        assert_eq!([999, 1000].map(|now_ms| fork.delays_erasure(limit, now_ms)), [false, true]);
        assert!(!fork.truncated(1).delays_erasure(limit, 9000));
    }
}
