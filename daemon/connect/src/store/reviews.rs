//! Records in the status topic that close the reports of changed tables: comparisons for a sink, and dismissals and
//! resynchronizations for a source. Earlier releases skip their keys.

use levada_bus::WriteRecord;
use levada_status::MAX_RECORDED_TABLES;
use levada_table_sync::Review;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};

const PREFIX: &str = "levada-reviews-";

/// A review with the names of its source connector and its table.
type NamedReview = ((String, String), Review);

/// The replayed reviews, by connector. Records are merged, so two workers that write at once lose nothing.
#[derive(Default)]
pub struct Reviews(RwLock<BTreeMap<String, OfConnector>>);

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
        if known.len() > MAX_RECORDED_TABLES {
            let mut newest: Vec<_> = std::mem::take(known).into_iter().collect();
            newest.sort_by_key(|(_, review)| std::cmp::Reverse(review.latest()));
            known.extend(newest.into_iter().take(MAX_RECORDED_TABLES));
        }
    }

    /// What `connector` has recorded about a table of `source`.
    pub fn get(&self, connector: &str, source: &str, table: &str) -> Review {
        let names = (source.to_owned(), table.to_owned());
        self.0.read().get(connector).and_then(|known| known.get(&names)).cloned().unwrap_or_default()
    }

    /// What `connector` has recorded about all tables of `source`.
    pub fn of(&self, connector: &str, source: &str) -> BTreeMap<String, Review> {
        let all = self.0.read();
        let own = all.get(connector).into_iter().flatten().filter(|((of, _), _)| of == source);
        own.map(|((_, table), review)| (table.clone(), review.clone())).collect()
    }

    /// Adds reviews of one source's tables, and returns the record that stores all of the connector's.
    pub fn add_of_source(&self, connector: &str, source: &str, reviews: Vec<(String, Review)>) -> WriteRecord {
        self.add(connector, reviews.into_iter().map(|(table, review)| ((source.to_owned(), table), review)).collect())
    }

    fn add(&self, connector: &str, reviews: Vec<NamedReview>) -> WriteRecord {
        self.merge(connector, reviews);
        let all = self.0.read();
        let value = serde_json::to_vec(&all.get(connector).into_iter().flatten().collect::<Vec<_>>()).ok();
        WriteRecord { partition: None, key: format!("{PREFIX}{connector}").into(), value: value.map(Into::into) }
    }

    /// The names under which any connector has reviews of a source's tables.
    pub fn names(&self, source: &str) -> BTreeSet<String> {
        let all = self.0.read();
        let own = all.values().flat_map(BTreeMap::keys).filter(|(of, _)| of == source);
        own.map(|(_, name)| name.clone()).collect()
    }

    /// Removes the reviews with these `names`, and returns the records with the remaining ones. It writes no tombstone, whose
    /// replay would hide the remaining ones for a moment. So the removed ones can return until the topic is compacted.
    pub fn remove_tables(&self, source: &str, names: &BTreeSet<String>) -> Vec<WriteRecord> {
        let mut changed = Vec::new();
        for (connector, known) in self.0.write().iter_mut() {
            let count = known.len();
            known.retain(|(of, name), _| of != source || !names.contains(name));

            if known.len() < count {
                changed.push(connector.clone());
            }
        }
        changed.iter().map(|connector| self.add(connector, Vec::new())).collect()
    }

    /// Removes all reviews of a source's tables, and returns the records that store this.
    pub fn remove_source(&self, source: &str) -> Vec<WriteRecord> {
        let (all, mut records) = (self.0.read().clone(), Vec::new());
        for (connector, known) in all.into_iter().filter(|(_, known)| known.keys().any(|names| names.0 == source)) {
            // Records are merged, so only a tombstone removes anything.
            records.extend(self.remove(&connector));
            let others: Vec<_> = known.into_iter().filter(|(names, _)| names.0 != source).collect();
            records.extend((!others.is_empty()).then(|| self.add(&connector, others)));
        }
        records
    }

    /// Removes a connector's reviews. Returns the record that stores this, if it had any.
    pub fn remove(&self, connector: &str) -> Option<WriteRecord> {
        self.0.write().remove(connector)?;
        Some(WriteRecord { partition: None, key: format!("{PREFIX}{connector}").into(), value: None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(settled: i64, differed: i64) -> Review {
        serde_json::from_value(serde_json::json!({ "settled_ms": settled, "differed_ms": differed })).unwrap()
    }

    #[test]
    fn the_reset_of_a_source_keeps_the_reviews_of_others() {
        let (own, replay) = (Reviews::default(), Reviews::default());
        let added = own.add("sink", ["a", "b"].map(|source| ((source.into(), "t".into()), stored(9, 0))).into());
        for record in [added].into_iter().chain(own.remove_source("a")) {
            replay.apply(Some(&record.key), record.value.as_deref());
        }
        for reviews in [own, replay] {
            assert_eq!(["a", "b"].map(|source| reviews.of("sink", source).remove("t")), [None, Some(stored(9, 0))]);
        }
    }

    #[test]
    fn a_migration_of_ten_thousand_tables_keeps_every_review() {
        let reviews = (0..10_000).map(|number| (format!("tenant_{number}.orders"), stored(9, 0))).collect();
        let record = Reviews::default().add_of_source("source", "source", reviews);

        let replay = Reviews::default();
        replay.apply(Some(&record.key), record.value.as_deref());

        assert_eq!(replay.of("source", "source").len(), 10_000);
    }

    #[test]
    fn records_of_two_workers_merge_in_any_order() {
        let named = |review| vec![(("source".to_owned(), "t".to_owned()), review)];
        let older = Reviews::default().add("sink", named(stored(1, 5)));
        let newer = Reviews::default().add("sink", named(stored(9, 0)));
        let replay = Reviews::default();
        for record in [newer, older] {
            replay.apply(Some(&record.key), record.value.as_deref());
        }
        assert_eq!(replay.of("sink", "source")["t"], stored(9, 5));
        assert!(replay.remove("sink").is_some_and(|tombstone| tombstone.value.is_none()));
        assert!(replay.of("sink", "source").is_empty());
    }
}
