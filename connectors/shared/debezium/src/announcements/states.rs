//! What a stream has told each topic, and which topics may need a record although they have no change.

use levada_table_sync::{
    Histories,
    history::{Announced, Entry, History},
};
use std::collections::{BTreeMap, BTreeSet};

/// The states by the [keys](Entry::key) of their histories, which a rename does not change.
#[derive(Debug, Default)]
pub(super) struct States {
    /// Those that this stream has changed. The histories get them only together with their records.
    changed: BTreeMap<String, Announced>,
    unstored: BTreeSet<String>,
    /// The keys for which [`is_open`] holds, as of this [`Histories::findings_version`].
    open: BTreeSet<String>,
    version: Option<u64>,
}

impl States {
    pub(super) fn of<'a>(&'a self, entry: Entry<'a>) -> &'a Announced {
        self.changed.get(entry.key).unwrap_or(&entry.history.last_announced)
    }

    /// The state with a key that may have no history yet.
    pub(super) fn get(&self, histories: &Histories, key: &str) -> Announced {
        let stored = || histories.entry_with_key(key).map(|entry| &entry.history.last_announced);
        self.changed.get(key).or_else(stored).cloned().unwrap_or_default()
    }

    pub(super) fn set(&mut self, histories: &Histories, key: &str, state: Announced) {
        if histories.entry_with_key(key).is_some_and(|entry| is_open(entry.history, &state)) {
            self.open.insert(key.to_owned());
        } else {
            self.open.remove(key);
        }

        if state != self.get(histories, key) {
            self.unstored.insert(key.to_owned());
            self.changed.insert(key.to_owned(), state);
        }
    }

    pub(super) fn forget(&mut self, key: &str) {
        self.changed.remove(key);
        self.open.remove(key);
    }

    /// Whether any topic may need a record. It must precede [`Self::open`].
    pub(super) fn has_open(&mut self, histories: &Histories) -> bool {
        if self.version.replace(histories.findings_version()) != Some(histories.findings_version()) {
            let entries = histories.iter().filter_map(|(name, _)| histories.entry(name));
            let open = entries.filter(|entry| is_open(entry.history, self.of(*entry)));
            self.open = open.map(|entry| entry.key.to_owned()).collect();
        }
        !self.open.is_empty()
    }

    pub(super) fn open<'a>(&self, histories: &'a Histories) -> impl Iterator<Item = Entry<'a>> {
        self.open.iter().filter_map(|key| histories.entry_with_key(key))
    }

    pub(super) fn has_unstored(&self) -> bool {
        !self.unstored.is_empty()
    }

    pub(super) fn take_unstored(&mut self) -> Vec<(String, Announced)> {
        let state = |key: String| self.changed.get(&key).map(|state| (key, state.clone()));
        std::mem::take(&mut self.unstored).into_iter().filter_map(state).collect()
    }
}

/// Whether a table may need a record although it has no change.
pub(super) fn is_open(history: &History, state: &Announced) -> bool {
    let is_held = state.is_held || history.findings.faults != state.faults;
    let is_awaited = is_held || state.is_requested;
    history.findings.changes != state.changes || state.is_partial || (is_awaited && !history.is_gone)
}

/// Whether another table has the topic of a gone one, and so would be hit by its records.
pub(super) fn is_superseded(entry: Entry<'_>) -> bool {
    entry.history.is_gone && entry.key != entry.history.topic
}
