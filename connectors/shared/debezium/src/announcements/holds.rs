//! Decides when a table is held by the mark `begin`, and when its hold ends (invariant 23).

use super::{
    description::tombstone,
    reading::Reading,
    states::{States, is_superseded},
};
use levada_connector_api::SourceRecord;
use levada_table_format::records::{HoldEnd, StoredSchema};
use levada_table_sync::{
    Histories, Revision,
    history::{
        Announced, Entry, History,
        announcement_rules::{has_unannounced_rename, is_repaired},
    },
};
use std::collections::BTreeMap;

/// The holds of one stream. Whether a table is held is part of its [`Announced`].
#[derive(Debug)]
pub(super) struct Holds {
    /// Whether the source can resynchronize a table. Otherwise a hold might never end.
    is_possible: bool,
    /// The worker's signals that wait for a read or a scan, by the [keys](Entry::key) of their tables.
    repair_ends: BTreeMap<String, Revision>,
    /// The first scan that sees everything for which the stream has held a table.
    awaited_scan: u64,
}

impl Holds {
    pub(super) fn new(is_possible: bool) -> Self {
        Self { is_possible, repair_ends: BTreeMap::new(), awaited_scan: 1 }
    }

    /// Readers must not keep a table that shows what a new rule hides (invariant 16).
    pub(super) fn may_hold(&self, history: &History) -> bool {
        self.is_possible && !history.has_exposed_rows
    }

    pub(super) fn await_scan(&mut self, histories: &Histories) {
        self.awaited_scan = histories.next_scan();
    }

    pub(super) fn awaits_scan(&self, histories: &Histories) -> bool {
        histories.observed_scan() < self.awaited_scan
    }

    /// Holds a table that a scan has found to be wrong. The stream may be behind that scan, since an early mark only delays
    /// readers. The fault stays due until the stream has reached it. Returns whether the hold is new.
    pub(super) fn hold_for_findings(&self, history: &History, state: &mut Announced) -> bool {
        let has_fault = std::mem::take(&mut state.lacks_mark) || state.faults != history.findings.faults;
        has_fault && self.hold(history, state)
    }

    /// Holds a table until the worker's signal. Returns whether the hold is new.
    pub(super) fn hold(&self, history: &History, state: &mut Announced) -> bool {
        if !self.may_hold(history) || history.is_gone {
            return false;
        }

        state.suspected_at = None;
        !std::mem::replace(&mut state.is_held, true)
    }

    /// Holds a table that the stream shows to be wrong, unless the next scan finds nothing to repair. Returns whether the
    /// hold is new.
    pub(super) fn hold_on_suspicion(&mut self, histories: &Histories, entry: Entry<'_>, state: &mut Announced) -> bool {
        if !self.may_hold(entry.history) {
            return false;
        }

        self.forget_signal(entry.key);
        self.await_scan(histories);

        let is_new = !std::mem::replace(&mut state.is_held, true);
        if is_new {
            state.suspected_at = Some(entry.history.revision());
        }
        is_new
    }

    pub(super) fn take_signal(&mut self, key: &str, revision: Revision) {
        self.repair_ends.insert(key.to_owned(), revision);
    }

    pub(super) fn forget_signal(&mut self, key: &str) {
        self.repair_ends.remove(key);
    }

    pub(super) fn has_signals(&self) -> bool {
        !self.repair_ends.is_empty()
    }

    /// The end markers of the held tables whose rows are right again, and of the gone ones whose report is dismissed. A
    /// source that has lost its announcements to a new transform can cover no findings, and so `ignores_findings`.
    pub(super) fn end_markers(
        &mut self,
        histories: &Histories,
        states: &mut States,
        ignores_findings: bool,
        reading: impl Fn(&str, u64) -> Reading,
    ) -> Vec<SourceRecord> {
        let has_ended = |entry: &Entry<'_>| {
            let Entry { key, name, history } = *entry;
            let state = states.of(*entry);
            let Some(revision) = self.repair_ends.get(key).copied().max(state.suspected_at) else { return false };

            // The history gets the change for uncertain numbers only with their announcement.
            let is_stored = history.last_announced.lost_numberings == state.lost_numberings;
            let is_reached = history.findings.changes == state.changes && history.findings.faults == state.faults;
            (is_reached || ignores_findings)
                && is_stored
                && state.is_held
                && is_repaired(history, revision)
                && history.identity.as_ref().is_some_and(|table| reading(name, table.id).allows_end())
        };
        let ended: Vec<_> = states.open(histories).filter(has_ended).collect();

        let mut markers = Vec::new();
        for entry in ended {
            let signal = self.repair_ends.remove(entry.key);
            markers.push(end_hold(histories, states, entry, signal));
        }
        markers.extend(self.end_gone_holds(histories, states));
        markers
    }

    /// Takes the signals about gone tables. No repair can make their rows whole, so only a later dismissal ends their holds.
    fn end_gone_holds(&mut self, histories: &Histories, states: &mut States) -> Vec<SourceRecord> {
        let is_gone =
            |key: &String, _: &mut Revision| histories.entry_with_key(key).is_none_or(|entry| entry.history.is_gone);

        let mut markers = Vec::new();
        for (key, revision) in self.repair_ends.extract_if(.., is_gone) {
            let entry = histories.entry_with_key(&key).filter(|entry| entry.history.revision() <= revision);
            let Some(entry) = entry else { continue };

            let marker = end_hold(histories, states, entry, None);
            markers.extend((!is_superseded(entry)).then_some(marker));
        }
        markers
    }
}

/// The end marker of a table whose changes are `repaired` up to a revision.
fn end_hold(histories: &Histories, states: &mut States, entry: Entry<'_>, repaired: Option<Revision>) -> SourceRecord {
    let history = entry.history;
    let mut state = Announced { is_held: false, suspected_at: None, ..states.of(entry).clone() };
    state.faults = history.findings.faults;
    if let Some(revision) = repaired {
        note_repair(history, revision, &mut state);
    }

    let headers = HoldEnd { is_gone: history.is_gone }.headers();
    let marker = tombstone(history.topic.as_str().into(), state.key.clone().map(StoredSchema::into_schema), headers);

    states.set(histories, entry.key, state);
    marker
}

/// Notes that the changes up to a revision are repaired. The sinks may then lose the former names of renamed columns.
pub(super) fn note_repair(history: &History, revision: Revision, state: &mut Announced) {
    state.is_partial |= has_unannounced_rename(history, state.repaired_until);
    state.repaired_until = state.repaired_until.max(revision);
}
