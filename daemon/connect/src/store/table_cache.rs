//! The tables among the source offsets that this worker writes (ADR 17).

use levada_connector_api::{SourceOffset, SourcePartition};
use levada_table_sync::TableRecord;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

#[derive(Debug, Default)]
struct OfConnector {
    tables: BTreeMap<(String, String), TableRecord>,
    /// A copy of `tables` that all readers share until the next change.
    snapshot: Option<Arc<Vec<TableRecord>>>,
    is_loaded: bool,
    version: u64,
}

#[derive(Debug, Default)]
struct State {
    connectors: HashMap<String, OfConnector>,
    /// Counts the changes of all connectors, so that one which is forgotten and loaded again repeats no version.
    changes: u64,
}

impl State {
    fn change(&mut self, connector: &str) -> &mut OfConnector {
        self.changes += 1;

        let known = self.connectors.entry(connector.to_owned()).or_default();
        known.version = self.changes;
        known.snapshot = None;
        known
    }
}

/// The tables by connector. They are noted as their offsets are written, because a read of the offsets topic waits for open
/// transactions and delays commits meanwhile.
#[derive(Debug, Default)]
pub struct TableCache(Mutex<State>);

impl TableCache {
    /// Notes the offsets that are being written or removed. A rename has two, and no reader sees only one of them.
    pub(super) fn written(&self, connector: &str, offsets: &[(SourcePartition, Option<SourceOffset>)]) {
        let parse = |(partition, offset): &(SourcePartition, Option<SourceOffset>)| {
            let key = TableRecord::key(partition)?;
            Some((key, offset.as_ref().and_then(|offset| TableRecord::parse(partition, offset))))
        };
        let changes: Vec<_> = offsets.iter().filter_map(parse).collect();
        if changes.is_empty() {
            return;
        }

        let mut all = self.0.lock();
        let known = all.change(connector);
        for (key, record) in changes {
            match record {
                Some(record) => known.tables.insert(key, record),
                None => known.tables.remove(&key),
            };
        }
    }

    /// Adds the stored offsets of a connector. Those that were noted meanwhile are newer, also under another name.
    pub fn load(&self, connector: &str, stored: &[(SourcePartition, SourceOffset)]) {
        let records: Vec<_> = TableRecord::all(stored).collect();
        let mut all = self.0.lock();
        let known = all.change(connector);
        known.is_loaded = true;

        let kept_key = |record: &TableRecord| Some((record.server.clone(), record.kept_key.clone()?));
        let moved: BTreeSet<_> = known.tables.values().filter_map(kept_key).collect();
        for record in records {
            if !moved.contains(&(record.server.clone(), record.topic_key(false))) {
                known.tables.entry((record.server.clone(), record.table.clone())).or_insert(record);
            }
        }
    }

    /// Whether it has all tables of a connector.
    pub fn is_loaded(&self, connector: &str) -> bool {
        self.0.lock().connectors.get(connector).is_some_and(|known| known.is_loaded)
    }

    /// A number that changes with a connector's tables. Read it before them.
    pub fn version(&self, connector: &str) -> u64 {
        self.0.lock().connectors.get(connector).map_or(0, |known| known.version)
    }

    /// Forgets a connector whose offsets this worker no longer writes.
    pub fn forget(&self, connector: &str) {
        self.0.lock().connectors.remove(connector);
    }

    /// All tables of a connector.
    pub fn all(&self, connector: &str) -> Arc<Vec<TableRecord>> {
        let mut state = self.0.lock();
        let Some(known) = state.connectors.get_mut(connector) else { return Arc::default() };

        Arc::clone(known.snapshot.get_or_insert_with(|| Arc::new(known.tables.values().cloned().collect())))
    }

    /// Some tables of a connector.
    pub fn select(&self, connector: &str, is_wanted: impl Fn(&TableRecord) -> bool) -> Vec<TableRecord> {
        let all = self.0.lock();
        let tables = all.connectors.get(connector).into_iter().flat_map(|known| known.tables.values());
        tables.filter(|record| is_wanted(record)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_sync::TABLE_KEY;

    fn partition(table: &str) -> SourcePartition {
        SourcePartition::from_iter([("server".to_owned(), "shop".into()), (TABLE_KEY.to_owned(), table.into())])
    }

    fn offset() -> SourceOffset {
        SourceOffset::from_iter([("levada_topic".to_owned(), "shop.a".into())])
    }

    fn names(cache: &TableCache) -> Vec<String> {
        cache.all("c").iter().map(|record| record.table.clone()).collect()
    }

    #[test]
    fn readers_share_the_tables_until_one_changes() {
        let cache = TableCache::default();

        cache.written("c", &[(partition("a"), Some(offset()))]);
        assert!(Arc::ptr_eq(&cache.all("c"), &cache.all("c")));

        cache.load("c", &[(partition("b"), offset())]);
        assert_eq!(names(&cache), ["a", "b"]);

        cache.written("c", &[(partition("a"), None)]);
        assert_eq!(names(&cache), ["b"]);

        cache.forget("c");
        assert!(names(&cache).is_empty());
    }

    #[test]
    fn an_earlier_read_does_not_bring_a_former_name_back() {
        let cache = TableCache::default();
        let mut moved = offset();
        moved.insert("levada_topic_key".to_owned(), "a".into());

        cache.written("c", &[(partition("a"), Some(SourceOffset::new())), (partition("b"), Some(moved))]);
        cache.load("c", &[(partition("a"), offset())]);

        assert_eq!(names(&cache), ["b"]);
    }
}
