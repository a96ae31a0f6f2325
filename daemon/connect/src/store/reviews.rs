//! Records in the status topic that close the reports of changed tables: comparisons for a sink, and dismissals and
//! resynchronizations for a source. Earlier releases skip their keys.

use levada_bus::WriteRecord;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const PREFIX: &str = "levada-reviews-";
/// The tables in one record, which must fit a batch (invariant 9). The oldest are dropped.
const MAX_TABLES: usize = 2000;

/// What is known of one connector's view of one table. Times are in milliseconds since the epoch, and only increase.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Review {
    /// The changes up to this time are corrected.
    pub settled_ms: i64,
    /// The changes up to this time are dismissed.
    pub dismissed_ms: i64,
    /// When they were dismissed.
    pub dismissed_at_ms: i64,
    /// The start of the last comparison that found differences.
    pub differed_ms: i64,
    /// The extra rows that it left in the copy, if they are more than a repair deletes by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_deletes: Option<u64>,
    /// The last comparison that decided nothing.
    pub undecided: Option<Undecided>,
    /// The source has sent the rows again since the changes up to this time.
    pub sent_ms: i64,
    /// The last repair that left differences. In a source's review: the last time that it could not read the table.
    pub failed: Option<Undecided>,
}

/// An attempt without the desired result.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Undecided {
    pub started_ms: i64,
    /// Whether another attempt would end in the same way.
    pub is_final: bool,
    pub reason: String,
    /// The attempts immediately before it that ended for the same reason. They are counted only for a mirror.
    pub repeats: u32,
}

impl Review {
    fn merge(&mut self, other: Self) {
        self.settled_ms = self.settled_ms.max(other.settled_ms);
        self.dismissed_ms = self.dismissed_ms.max(other.dismissed_ms);
        self.dismissed_at_ms = self.dismissed_at_ms.max(other.dismissed_at_ms);
        (self.differed_ms, self.max_deletes) =
            (self.differed_ms, self.max_deletes).max((other.differed_ms, other.max_deletes));
        self.undecided = self.undecided.take().max(other.undecided);
        self.sent_ms = self.sent_ms.max(other.sent_ms);
        self.failed = self.failed.take().max(other.failed);
    }

    fn last_ms(&self) -> i64 {
        let undecided_ms = self.undecided.as_ref().map_or(0, |undecided| undecided.started_ms);
        self.settled_ms.max(self.dismissed_at_ms).max(self.differed_ms).max(undecided_ms).max(self.sent_ms)
    }
}

/// A review with the names of its source connector and its table.
pub(crate) type NamedReview = ((String, String), Review);

/// The replayed reviews, by connector. Records are merged, so two workers that write at once lose nothing.
#[derive(Default)]
pub(crate) struct Reviews(RwLock<BTreeMap<String, OfConnector>>);

type OfConnector = BTreeMap<(String, String), Review>;

impl Reviews {
    /// Applies a record of the status topic, if it has reviews.
    pub(super) fn apply(&self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let Some(connector) = key.and_then(|key| std::str::from_utf8(key).ok()?.strip_prefix(PREFIX)) else { return };
        match value {
            Some(value) => self.merge(connector, serde_json::from_slice(value).unwrap_or_default()),
            None => drop(self.0.write().remove(connector)),
        }
    }

    fn merge(&self, connector: &str, reviews: Vec<NamedReview>) {
        let mut all = self.0.write();
        let known = all.entry(connector.to_owned()).or_default();
        for (names, review) in reviews {
            known.entry(names).or_default().merge(review);
        }
        if known.len() > MAX_TABLES {
            let mut newest: Vec<_> = std::mem::take(known).into_iter().collect();
            newest.sort_by_key(|(_, review)| std::cmp::Reverse(review.last_ms()));
            known.extend(newest.into_iter().take(MAX_TABLES));
        }
    }

    /// What `connector` has recorded about a table of `source`.
    pub(crate) fn get(&self, connector: &str, source: &str, table: &str) -> Review {
        let names = (source.to_owned(), table.to_owned());
        self.0.read().get(connector).and_then(|known| known.get(&names)).cloned().unwrap_or_default()
    }

    /// Adds reviews, and returns the record that stores all of the connector's.
    pub(crate) fn add(&self, connector: &str, reviews: Vec<NamedReview>) -> WriteRecord {
        self.merge(connector, reviews);
        let all = self.0.read();
        let value = serde_json::to_vec(&all.get(connector).into_iter().flatten().collect::<Vec<_>>()).ok();
        WriteRecord { partition: None, key: format!("{PREFIX}{connector}").into(), value: value.map(Into::into) }
    }

    /// Removes a connector's reviews. Returns the record that stores this, if it had any.
    pub(crate) fn remove(&self, connector: &str) -> Option<WriteRecord> {
        self.0.write().remove(connector)?;
        Some(WriteRecord { partition: None, key: format!("{PREFIX}{connector}").into(), value: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_of_two_workers_merge_in_any_order() {
        let named = |review| vec![(("source".to_owned(), "t".to_owned()), review)];
        let older =
            Reviews::default().add("sink", named(Review { settled_ms: 1, differed_ms: 5, ..Review::default() }));
        let newer = Reviews::default().add("sink", named(Review { settled_ms: 9, ..Review::default() }));
        let replay = Reviews::default();
        for record in [newer, older] {
            replay.apply(Some(&record.key), record.value.as_deref());
        }
        assert_eq!(replay.get("sink", "source", "t"), Review { settled_ms: 9, differed_ms: 5, ..Review::default() });
        assert!(replay.remove("sink").is_some_and(|tombstone| tombstone.value.is_none()));
        assert_eq!(replay.get("sink", "source", "t"), Review::default());
    }
}
