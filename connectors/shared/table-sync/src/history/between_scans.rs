//! What a source learns about its tables apart from a scan's comparison: their names, their announcements,
//! a successor, a restore, a misrouted change, or a raised identity.

use super::{
    Announced, Histories, History, Names, Route, Routes, Scan,
    announcement_rules::is_stream_fault,
    moves::{KeptTopic, Move, Placer},
};
use crate::{
    change::{
        Certainty::Likely, Change, ChangeSubject, LogRepair, forget_tables::ForgetTables,
        restore_suspicion::RestoreSuspicion,
    },
    table::{identity::Column, outline::Outline, topic_names::key_of_topic, type_rules::TypeKind},
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

/// The history of a change log's topic.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// See [`Route::key`].
    pub key: &'a str,
    /// The present name of its table.
    pub name: &'a str,
    /// The history.
    pub history: &'a History,
}

/// The topics of a change log's tables.
impl Histories {
    /// The index of the histories. It is replaced whenever they change.
    pub fn routes(&self) -> &Arc<Routes> {
        &self.routes
    }

    fn entry_of<'a>(&'a self, route: &'a Route) -> Option<Entry<'a>> {
        Some(Entry { key: &route.key, name: &route.name, history: self.tables.get(&route.name)? })
    }

    /// The entry of the table that has this name, or else of the one that has had it.
    pub fn entry(&self, name: &str) -> Option<Entry<'_>> {
        self.entry_of(self.routes.named(name)?)
    }

    /// The entry with this [key](Route::key).
    pub fn entry_with_key(&self, key: &str) -> Option<Entry<'_>> {
        self.entry_of(self.routes.with_key(key)?)
    }

    /// The entry of the topic that gets the events with this outline.
    pub fn entry_for(&self, outline: &Outline) -> Option<Entry<'_>> {
        let named = self.entry(&outline.qualified()).filter(|entry| *entry.history.topic == *outline.topic);
        named.or_else(|| self.entry_with_key(&outline.topic))
    }

    /// The topic that the table of a gone history has under its new name.
    pub fn successor_of(&self, history: &History) -> Option<&String> {
        let successor = self.entry_of(self.routes.with_id(history.findings.former_id?)?)?;
        Some(&successor.history.topic).filter(|topic| **topic != history.topic)
    }

    /// The types whose schemas the previous description of an outline's table may need, unless that is announced.
    pub fn earlier_types(&self, outline: &Outline) -> BTreeSet<TypeKind> {
        let is_due = |history: &&History| history.findings.is_inherited && history.last_announced.version == 0;
        let history = self.entry_for(outline).map(|entry| entry.history).filter(is_due);

        history.and_then(History::previous_table).iter().flat_map(|table| &table.columns).map(Column::kind).collect()
    }

    fn placer<'a>(&'a self, scan: &'a Scan) -> Option<Placer<'a>> {
        (self.announces && self.is_change_log).then_some(Placer {
            histories: &self.tables,
            scan,
            follows_renames: self.is_announced && !self.has_diverged,
            inherited_topics: &self.inherited_topics,
        })
    }

    /// What the worker has to be asked before [`Self::follow_names`]. It is empty unless a name has changed hands.
    pub fn kept_topics(&self, scan: &Scan) -> BTreeSet<KeptTopic> {
        self.placer(scan).map(|placer| placer.kept_topics()).unwrap_or_default()
    }

    /// Moves each history to the name of the table that has its topic in `scan`. The worker has `approved` these of the
    /// [`Self::kept_topics`]. Call it before the scan is probed and observed.
    pub fn follow_names(&mut self, scan: &Scan, approved: &BTreeSet<KeptTopic>) {
        let Some(moves) = self.placer(scan).map(|placer| placer.moves(approved)) else { return };

        let has_moves = !moves.is_empty();
        for step in moves {
            self.apply(step, scan);
        }

        if self.note_reused_names(scan) || has_moves {
            self.index();
        }
        self.expire_names(scan.time_ms);
    }

    fn apply(&mut self, step: Move, scan: &Scan) {
        let (name, mut history) = match step {
            Move::Leave(name) => return self.leave_topic(&name),
            Move::Begin { name, topic } => (name, History { topic, ..History::default() }),
            Move::Rename { from, to } => {
                let Some(mut history) = self.vacate(&from) else { return };
                history.keep_previous();
                history.names.rename(&from, &to, scan.time_ms);
                (to, history)
            }
            Move::TakeOver { from, to } => {
                let Some(mut history) = self.vacate(&from) else { return };
                history.names.take_over(&to);
                (to, history)
            }
        };

        let named = scan.tables.get(&name).map(|(named, _)| named);
        history.named_topic = named.filter(|named| **named != history.topic).cloned();
        history.findings.add(false);
        self.insert(name, history);
    }

    fn remove(&mut self, name: &str) -> Option<History> {
        self.unstored.insert(name.to_owned());
        self.tables.remove(name)
    }

    /// Removes a history that continues under another name. The worker's state stays with its topic.
    fn vacate(&mut self, name: &str) -> Option<History> {
        let mut history = self.remove(name)?;
        history.kept_key.get_or_insert_with(|| name.to_owned());
        Some(history)
    }

    /// Gives each new history a key of its own, if another one has kept its name as a key.
    pub(super) fn separate_keys(&mut self) {
        let kept: Vec<_> = self.tables.values().filter_map(|history| history.kept_key.clone()).collect();

        for name in kept {
            let Some(history) = self.tables.get_mut(&name) else { continue };
            if history.kept_key.is_none() && !history.topic.is_empty() {
                history.kept_key = Some(key_of_topic(&history.topic));
                self.unstored.insert(name);
            }
        }
    }

    fn insert(&mut self, name: String, history: History) {
        self.unstored.insert(name.clone());
        self.tables.insert(name, history);
    }

    /// Ends a history whose name continues in another topic. It is kept under its topic, which no table has as its name.
    fn leave_topic(&mut self, name: &str) {
        let Some(known) = self.vacate(name) else { return };
        let mut history = known.ended();

        if !known.is_gone {
            history.findings.former_id = known.identity.as_ref().map(|table| table.id);
            history.findings.add(false);
            history.last_added = history.last_added.saturating_add(1);
        }

        // Without its names, only a doubt keeps the source from replacing those rows by itself.
        if known.reserves_topic() {
            history.last_added = history.last_added.saturating_add(1);
            history.earlier_doubts.last = history.last_added;
        }
        history.names = Names::default();
        self.insert(history.topic.clone(), history);
    }

    /// Notes which tables have the former names of others. Returns whether any of that is new.
    fn note_reused_names(&mut self, scan: &Scan) -> bool {
        let mut has_changed = false;
        let mut by_named_topic = None;

        for (name, history) in &mut self.tables {
            if history.names.former.is_empty() && history.named_topic.is_none() {
                continue;
            }

            // After starting over, only the topic shows a former name.
            let names: &HashMap<_, _> = by_named_topic
                .get_or_insert_with(|| scan.tables.iter().map(|(name, (named, _))| (named, name)).collect());
            let former = history.names.former.iter().filter_map(|former| scan.tables.get_key_value(&former.name));
            let taken: Vec<_> = former.map(|(name, _)| name).chain(names.get(&history.topic).copied()).collect();

            for other in taken.into_iter().filter(|other| *other != name) {
                if history.names.reuse(other) {
                    history.findings.add(false);
                    self.unstored.insert(name.clone());
                    has_changed = true;
                }
            }
        }
        has_changed
    }

    /// Notes that the names which renames have freed were still free at this time of the database.
    pub fn expire_names(&mut self, time_ms: i64) {
        for (name, history) in &mut self.tables {
            if history.names.expire(time_ms) {
                self.unstored.insert(name.clone());
            }
        }
    }

    /// Notes that the stream has a renamed table under a name that no scan has seen. A later scan must have been observed.
    pub fn note_interim_name(&mut self, id: u64, name: &str) {
        let Some(present) = self.routes.own(id, name).map(|route| route.name.clone()) else { return };

        if let Some(history) = self.tables.get_mut(&present).filter(|it| present != name && !it.names.contains(name)) {
            history.names.add(name, None);
            self.unstored.insert(present);
            self.index();
        }
    }

    /// Gives a table the topic of its name, if it has another one and that is free. A user has requested that move.
    /// Returns whether the table has moved.
    pub fn return_to_named_topic(&mut self, name: &str, now_ms: i64) -> bool {
        let Some(known) = self.tables.get(name).filter(|_| self.is_announced).cloned() else { return false };
        let Some((named, table)) = known.named_topic.clone().zip(known.identity.clone()) else { return false };

        // The copies of a gone table may have the only good rows (invariant 15).
        let holder = self.entry_with_key(&named);
        if holder.is_some_and(|it| !it.history.is_gone || it.history.reserves_topic() || self.forbids_resync(it.name)) {
            return false;
        }

        let holder = holder.map(|entry| entry.name.to_owned());
        let earlier = holder.and_then(|holder| self.remove(&holder)).unwrap_or_default();
        let is_hidden_further = earlier.is_masked_further_in(&table);
        let mut history = History {
            named_topic: None,
            names: Names::default(),
            last_added: earlier.revision().max(known.revision()),
            has_exposed_rows: is_hidden_further,
            hides_since_ms: (is_hidden_further || table.row_filter.is_some()).then_some(now_ms),
            first_masked_ms: known.first_masked_ms.map(|_| now_ms),
            former_topics: known.topics_before(&named),
            recoveries: known.recoveries,
            has_raised_identity: known.has_raised_identity,
            ..earlier
        };
        history.written.follows_renames = true;
        history.findings.add(history.is_gone);
        history.adopt(named, table, now_ms);

        self.leave_topic(name);
        self.insert(name.to_owned(), history);
        self.index();
        true
    }

    /// Takes the worker's signal. Returns the keys of the histories that it has removed.
    pub fn forget(&mut self, signal: &ForgetTables) -> Vec<String> {
        let topics: BTreeSet<_> = signal.topics.iter().collect();
        let gone = self.tables.iter().filter(|(_, it)| topics.contains(&it.topic) && it.can_be_forgotten());
        let names: Vec<_> = gone.map(|(name, _)| name.clone()).collect();

        let keys = names.iter().filter_map(|name| Some(self.entry(name)?.key.to_owned())).collect();
        for name in &names {
            self.remove(name);
        }

        if !names.is_empty() {
            self.index();
        }
        keys
    }
}

impl Histories {
    /// The history of the table that has this name, or else of the one that has had it in its topic.
    pub fn get(&self, name: &str) -> Option<&History> {
        self.tables.get(name).or_else(|| Some(self.entry(name)?.history))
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

    /// Takes what the topics have been told, by their [keys](Route::key). A table without a history is announced again after
    /// a restart, which is harmless.
    pub fn store_announced(&mut self, states: Vec<(String, Announced)>, now_ms: i64) {
        for (key, state) in states {
            let Some(name) = self.routes.with_key(&key).map(|route| route.name.clone()) else { continue };
            let Some(history) = self.tables.get_mut(&name) else { continue };

            if state.lost_numberings != history.last_announced.lost_numberings && !history.is_gone {
                let text = "several migrations lie between some of its events, so their columns can't be identified";
                let change = Change::new(Likely, ChangeSubject::Mismatched, text);
                history.add(Change { log_repair: Some(LogRepair::Resync), ..change }, now_ms);
            }
            if state.version > 0 {
                history.previous = None;
            }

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
