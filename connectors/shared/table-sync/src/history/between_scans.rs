//! What a source learns about its tables apart from a scan: their announcements, a successor, a restore, a misrouted change, or a raised identity.

use super::{Announced, Histories, History, Scan, announcement_rules::is_stream_fault};
use crate::{
    change::{Certainty::Likely, Change, ChangeSubject, LogRepair, restore_suspicion::RestoreSuspicion},
    table::outline::Outline,
};
use std::collections::{BTreeMap, BTreeSet};

impl Histories {
    /// The history of a name.
    pub fn get(&self, name: &str) -> Option<&History> {
        self.tables.get(name)
    }

    /// All histories, by their names.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &History)> {
        self.tables.iter()
    }

    /// The number of the next scan that begins. The first one is 1.
    pub fn next_scan(&self) -> u64 {
        self.begun_scan + 1
    }

    /// The number of the last scan that was observed, or 0.
    pub fn observed_scan(&self) -> u64 {
        self.observed_scan
    }

    /// A value that changes with the [`History::findings`] of any table.
    pub fn findings_version(&self) -> u64 {
        self.findings_version
    }

    /// Whether events with this outline make the topic of `history` wrong until it is repaired.
    pub fn is_made_wrong_by(&self, history: &History, outline: &Outline) -> bool {
        is_stream_fault(history, outline, self.types)
    }

    /// Takes what the topics have been told. A table without a history is announced again after a restart, which is harmless.
    pub fn store_announced(&mut self, states: Vec<(String, Announced)>) {
        for (name, state) in states {
            let Some(history) = self.tables.get_mut(&name) else { continue };

            history.awaits_repair_end = state.is_held;
            history.last_announced = state;
            self.unstored.insert(name);
        }
    }

    /// The names that have had a captured table, and that `scan` lacks.
    pub fn absent_from<'a>(&'a self, scan: &'a Scan) -> impl Iterator<Item = &'a str> {
        self.tables.keys().filter(|name| !scan.tables.contains_key(*name)).map(String::as_str)
    }

    /// Takes the ids of the tables that have such names although they are not published. Call it after the scan is observed.
    pub fn note_successors(&mut self, unpublished: &BTreeMap<String, u64>) {
        for (name, history) in self.tables.iter_mut().filter(|(_, history)| history.is_gone) {
            let has_successor = unpublished.get(name).is_some_and(|id| history.unpublished_id != Some(*id));
            if std::mem::replace(&mut history.has_successor, has_successor) != has_successor {
                self.unstored.insert(name.clone());
            }
        }
    }

    /// Notes that the server looks restored, so that no table is complete until it is compared.
    pub fn suspect_restore(&mut self, now_ms: i64) {
        for (name, history) in self.tables.iter_mut().filter(|(_, history)| !history.is_gone) {
            history.add(Change::suspected_restore(Likely), now_ms);
            self.unstored.insert(name.clone());
        }
    }

    /// Takes what the worker's comparisons have shown about one table.
    pub fn take_suspicion(&mut self, suspicion: &RestoreSuspicion, now_ms: i64) {
        let history = self.tables.get_mut(&suspicion.table);
        if history.is_some_and(|history| history.take_suspicion(suspicion, Likely, now_ms)) {
            self.unstored.insert(suspicion.table.clone());
        }
    }

    /// Takes how often the cluster has been restored. A change log is then ahead of the stored position, and nothing
    /// shows whether a server that `was_interrupted` since then still has those commits. The log may be their only
    /// copy, so a user decides on the repair (invariant 15).
    pub fn note_recoveries(&mut self, recoveries: u16, was_interrupted: bool, now_ms: i64) {
        if !self.is_change_log || recoveries == self.recoveries {
            return;
        }

        self.recoveries = recoveries;
        for (name, history) in &mut self.tables {
            if history.is_gone || history.recoveries >= recoveries {
                continue;
            }

            if was_interrupted {
                let text = "the cluster was restored, and its server may have restarted or failed over in that outage; \
                            if it lost commits, copies still have them";
                history.add(Change::new(Likely, ChangeSubject::Restored, text), now_ms);
            }
            history.recoveries = recoveries;
            self.unstored.insert(name.clone());
        }
    }

    /// Notes that a table's topic may lack changes that were sent under another name, or have those of another table.
    pub fn note_misrouted(&mut self, name: &str, now_ms: i64) {
        let Some(history) = self.tables.get_mut(name).filter(|history| !history.is_gone) else { return };

        let text =
            "a table was renamed or moved, and some changes may be missing from their topic, or in the wrong one";
        let mut change = Change::new(Likely, ChangeSubject::New, text);
        if self.is_change_log {
            change.log_repair = Some(if history.has_key() { LogRepair::Compare } else { LogRepair::Resync });
            change.removes_rows = true;
        }

        history.add(change, now_ms);
        self.unstored.insert(name.to_owned());
    }

    /// Reports the tables whose changes releases up to 0.6.0 may have sent under a former name, and those that have such a
    /// name now. PostgreSQL does not announce a renamed partitioned table, nor a renamed schema unless it `announces_schemas`.
    /// Call it before a scan is observed, and [`Self::mark_renames_followed`] afterwards.
    pub fn report_unfollowed_renames(&mut self, announces_schemas: bool, now_ms: i64) {
        let mut unchecked = self.tables.iter().filter(|(_, history)| history.has_unchecked_rename()).peekable();
        if unchecked.peek().is_none() {
            return;
        }

        let names: BTreeMap<_, _> = self.tables.iter().map(|(name, history)| (&history.topic, name)).collect();
        let mut affected = BTreeSet::new();

        for (name, history) in unchecked {
            // An identity is missing if it was too large, as with many partitions.
            let is_partitioned = history.identity.as_ref().is_none_or(|table| !table.files.contains_key(&table.id));

            for topic in history.former_topics.keys() {
                let former = names.get(topic).copied();
                let may_be_schema = former.is_none_or(|former| unqualified(former) == unqualified(name));
                if is_partitioned || (may_be_schema && !announces_schemas) {
                    affected.insert(name.clone());
                    affected.extend(former.cloned());
                }
            }
        }

        for name in affected {
            self.note_misrouted(&name, now_ms);
        }
    }

    /// Notes that no rename so far needs [`Self::report_unfollowed_renames`].
    pub fn mark_renames_followed(&mut self) {
        for (name, history) in self.tables.iter_mut().filter(|(_, history)| history.has_unchecked_rename()) {
            history.written.follows_renames = true;
            self.unstored.insert(name.clone());
        }
    }

    /// The ids of the tables that the source itself has given `REPLICA IDENTITY FULL`. The catalog does not show that.
    pub fn raised_identities(&self) -> BTreeSet<u64> {
        let raised = self.tables.values().filter(|history| history.has_raised_identity);
        raised.filter_map(|history| Some(history.identity.as_ref()?.id)).collect()
    }

    /// Marks exactly the tables with these `ids`, as far as a scan has found them.
    pub fn mark_raised_identities(&mut self, ids: &BTreeSet<u64>) {
        for (name, history) in &mut self.tables {
            let is_raised = history.identity.as_ref().is_some_and(|table| ids.contains(&table.id));
            if std::mem::replace(&mut history.has_raised_identity, is_raised) != is_raised {
                self.unstored.insert(name.clone());
            }
        }
    }
}

/// A table's name without its schema.
fn unqualified(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, table)| table)
}
