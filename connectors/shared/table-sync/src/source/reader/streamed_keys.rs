//! The keys that have had an event since the load of their table began. A log of changes has the present state of
//! those rows already, so the load leaves them out.
//!
//! A key that is not remembered, as after a restart, only makes the log show one state of its row twice.

use std::collections::{HashMap, HashSet};

/// The memory of the keys of all tables (invariant 9).
const MAX_BYTES: usize = 32 << 20;
/// The memory of a key besides its bytes.
const KEY_OVERHEAD: usize = 48;

#[derive(Debug, Default)]
struct TableKeys {
    /// The names of the key's columns. A migration can give the table another key with equal values.
    columns: Vec<String>,
    keys: HashSet<Vec<u8>>,
    bytes: usize,
}

/// The keys of the watched tables, by the tables' qualified names.
#[derive(Debug, Default)]
pub struct StreamedKeys {
    tables: HashMap<String, TableKeys>,
    bytes: usize,
}

impl StreamedKeys {
    /// Begins to collect a table's keys, without any earlier ones.
    pub fn watch(&mut self, table: &str) {
        self.forget(table);
        self.tables.insert(table.to_owned(), TableKeys::default());
    }

    /// Stops collecting a table's keys.
    pub fn forget(&mut self, table: &str) {
        if let Some(known) = self.tables.remove(table) {
            self.bytes -= known.bytes;
        }
    }

    /// Whether a table's keys are collected.
    pub fn is_watching(&self, table: &str) -> bool {
        self.tables.contains_key(table)
    }

    /// Notes an event for a key with these `columns`.
    pub fn insert(&mut self, table: &str, columns: &[&str], key: Vec<u8>) {
        let Some(known) = self.tables.get_mut(table) else { return };
        if known.columns != columns {
            self.bytes -= known.bytes;
            *known =
                TableKeys { columns: columns.iter().map(|name| (*name).to_owned()).collect(), ..TableKeys::default() };
        }

        let bytes = key.len() + KEY_OVERHEAD;
        if self.bytes < MAX_BYTES && known.keys.insert(key) {
            known.bytes += bytes;
            self.bytes += bytes;
        }
    }

    /// The keys with these `columns` that have had events, if there are any.
    pub fn of(&self, table: &str, columns: &[&str]) -> Option<&HashSet<Vec<u8>>> {
        let known = self.tables.get(table)?;
        (known.columns == columns && !known.keys.is_empty()).then_some(&known.keys)
    }
}
