//! Which topics belong to a change log, and which of its tables are out of step. It has no copies, so its source names those
//! at each boundary.

use super::{Boundary, Cut, Membership, Reason};
use crate::TableRecord;
use std::collections::{BTreeMap, BTreeSet};

/// What the cutter of a change log knows of its tables.
#[derive(Debug, Default)]
pub(super) struct LogTables {
    /// The topic of each table that a scan has stored.
    topics: BTreeMap<String, String>,
    /// The [`TableRecord::named_topic`] of each captured table whose topic has had another name. The catalog needs the names at each cut.
    renamed: BTreeMap<String, Option<String>>,
    /// The columns that the source has read from the live table, by topic.
    reselected: BTreeMap<String, BTreeSet<String>>,
    /// The topics of those tables, and the others that the task has written. Any client may write a further one under the prefix.
    own: BTreeSet<String>,
    /// The own topics that no cut has listed yet.
    unlisted: BTreeSet<String>,
}

impl LogTables {
    /// Returns whether the table's topic or name is new.
    pub(super) fn note_table(&mut self, record: TableRecord) -> bool {
        let TableRecord { table, topic, named_topic, kept_key, is_gone, .. } = record;
        self.note_own(&topic);

        let is_renamed = !is_gone && (kept_key.is_some() || named_topic.is_some());
        let has_new_name = if is_renamed {
            self.renamed.insert(table.clone(), named_topic.clone()) != Some(named_topic)
        } else {
            self.renamed.remove(&table).is_some()
        };
        self.topics.insert(table, topic.clone()) != Some(topic) || has_new_name
    }

    /// Notes that a name has no topic any more. Returns whether it has had one.
    pub(super) fn forget_name(&mut self, table: &str) -> bool {
        self.renamed.remove(table);
        self.topics.remove(table).is_some()
    }

    pub(super) fn note_own(&mut self, topic: &str) {
        if !self.own.contains(topic) {
            self.own.insert(topic.to_owned());
            self.unlisted.insert(topic.to_owned());
        }
    }

    pub(super) fn has_unlisted(&self) -> bool {
        !self.unlisted.is_empty()
    }

    /// Makes a cut list the own topics and no other. One that has no record ends at 0, so that a sink holds its first back.
    pub(super) fn list_own(&mut self, cut: &mut Cut, ends: &BTreeMap<String, i64>, ids: &BTreeMap<String, String>) {
        let unlisted = std::mem::take(&mut self.unlisted);
        for topic in if cut.is_full { &self.own } else { &unlisted } {
            cut.offsets.insert(topic.clone(), ends.get(topic).copied().unwrap_or(0));
            cut.topic_ids.extend(ids.get(topic).map(|id| (topic.clone(), id.clone())));
        }

        cut.offsets.retain(|topic, _| self.own.contains(topic));
        cut.topic_ids.retain(|topic, _| self.own.contains(topic));
    }

    pub(super) fn note_reselected(&mut self, reselected: BTreeMap<String, BTreeSet<String>>) {
        self.reselected.extend(reselected);
    }

    /// The tables that are out of step, have exceptions or have been renamed, by topic. `namespace` begins the names of the topics.
    pub(super) fn listed(&self, boundary: &Boundary, namespace: &str) -> BTreeMap<String, Membership> {
        let mut tables = BTreeMap::new();

        let resending = boundary.resending.iter().map(|table| (table, &Reason::Resynchronizing));
        for (table, reason) in resending.chain(&boundary.unsettled) {
            // A table's first rows can precede the scan that finds it.
            let topic = self.topics.get(table).cloned().unwrap_or_else(|| format!("{namespace}{table}"));
            tables.insert(topic, Membership { table: table.clone(), reason: Some(*reason), ..Membership::default() });
        }

        for (table, topic) in self.topics.iter().filter(|(_, topic)| self.reselected.contains_key(*topic)) {
            let listed = tables.entry(topic.clone()).or_default();
            listed.table.clone_from(table);
            listed.exceptions = self.reselected[topic].iter().cloned().collect();
        }

        for (table, named_topic) in &self.renamed {
            let Some(topic) = self.topics.get(table) else { continue };

            let listed = tables.entry(topic.clone()).or_default();
            listed.table.clone_from(table);
            listed.named_topic.clone_from(named_topic);
        }
        tables
    }
}
