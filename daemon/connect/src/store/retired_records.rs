//! The status records through which releases up to 0.6.0 have told sinks about the changes of tables. Announcements have
//! replaced them, so only their keys are replayed, in order to delete them.

use levada_bus::WriteRecord;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The prefixes of the keys that end with the name of the connector whose worker has written them.
const OF_CONNECTOR: [&str; 4] =
    ["levada-former-columns-", "levada-column-ends-", "levada-handled-tables-", "levada-gone-tables-"];
/// The prefix of the keys that end with `TOPIC/SOURCE`.
const OF_TABLE: &str = "levada-empty-table-";

/// The retired records that the status topic still has: by key, the connector of each.
#[derive(Default)]
pub struct RetiredRecords(Mutex<BTreeMap<String, String>>);

impl RetiredRecords {
    /// Applies a record of the status topic, if it is a retired one.
    pub(super) fn apply(&self, key: Option<&[u8]>, value: Option<&[u8]>) {
        let Some(key) = key.and_then(|key| str::from_utf8(key).ok()) else { return };
        let Some(connector) = connector_of(key) else { return };

        if value.is_some() {
            self.0.lock().insert(key.to_owned(), connector.to_owned());
        } else {
            self.0.lock().remove(key);
        }
    }

    /// Whether none is left.
    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// The tombstones for up to `limit` records of the connectors for which `is_due` holds.
    pub fn tombstones(&self, limit: usize, is_due: impl Fn(&str) -> bool) -> Vec<WriteRecord> {
        let stored = self.0.lock().clone();

        let due = stored.into_iter().filter(|(_, connector)| is_due(connector)).take(limit);
        due.map(|(key, _)| WriteRecord { partition: None, key: key.into(), value: None }).collect()
    }
}

fn connector_of(key: &str) -> Option<&str> {
    match key.strip_prefix(OF_TABLE) {
        // No topic's name has a slash.
        Some(name) => name.split_once('/').map(|(_, source)| source),
        None => OF_CONNECTOR.iter().find_map(|prefix| key.strip_prefix(prefix)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retired_record_is_deleted_with_its_connectors_others() {
        let retired = RetiredRecords::default();
        for key in ["levada-gone-tables-a/b", "levada-empty-table-t/a/b", "levada-column-ends-c", "levada-renames-a/b"]
        {
            retired.apply(Some(key.as_bytes()), Some(b"{}"));
        }

        let tombstones = retired.tombstones(10, |connector| connector == "a/b");
        assert_eq!(tombstones.len(), 2);

        for tombstone in &tombstones {
            retired.apply(Some(&tombstone.key), tombstone.value.as_deref());
        }
        let left = retired.tombstones(10, |_| true);
        assert_eq!(left.iter().map(|record| &*record.key).collect::<Vec<_>>(), [b"levada-column-ends-c"]);
    }
}
