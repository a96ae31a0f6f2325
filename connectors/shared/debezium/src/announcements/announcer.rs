//! Decides when a table is announced, and when its hold ends.

use super::description::{add_findings, filter_digest, layout_digest, of_gone, of_outline, scan_digest, tombstone};
use crate::naming::Naming;
use levada_connector_api::{Schema, SourceRecord, SourceTaskContext, extension::Extension as _, packed::PolledRecord};
use levada_table_format::{
    calls::{Marking, ReadMarking},
    records::{HoldEnd, RefillMark, StoredSchema, TableAnnouncement},
};
use levada_table_sync::{
    AnnouncementRequest, Histories, Outline, RepairEnd, Revision,
    history::{
        Announced, Findings, History,
        announcement_rules::{fits_scan, is_repaired, may_have_successor, says_all},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

/// Asks the worker what a source may write. `None` if the call has failed.
pub fn read_marking(context: &dyn SourceTaskContext) -> Option<Marking> {
    ReadMarking {}.call(|name, request| context.extension(name, request)).ok().map(Option::unwrap_or_default)
}

/// How far a source has read a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reading {
    /// Its rows were sent, and no read is pending.
    Done,
    /// The configuration leaves it out of all snapshots.
    Never,
    /// Its rows are sent again beside the stream, without a truncation.
    Resend,
    /// A read of all its rows has yet to begin.
    Awaited,
    /// Readers have no previous table to keep: this is its first read, or its truncation has taken effect.
    First,
    /// It is between the marks of a refill.
    Refill,
}

impl Reading {
    fn allows_begin(self) -> bool {
        !matches!(self, Self::First | Self::Refill)
    }

    /// The rows of a running read may have former columns, and an awaited read announces the table by itself.
    fn allows_findings(self) -> bool {
        matches!(self, Self::Done | Self::Never | Self::Resend)
    }

    fn allows_end(self) -> bool {
        matches!(self, Self::Done | Self::Never)
    }
}

/// A table whose findings are announced once the stream has reached them.
#[derive(Clone, Debug)]
pub struct DueTable {
    /// Its qualified name.
    pub name: String,
    /// The id of the table whose outline is needed. `None` if the table is gone.
    pub id: Option<u64>,
    findings: Findings,
    /// The version of its last announcement. After another one, the stream may be ahead of the outline.
    version: u64,
    successor: Option<String>,
}

/// The tables that may need a record although they have no change.
#[derive(Debug, Default)]
struct Agenda {
    /// The [`Histories::findings_version`] that the other members were derived from.
    version: Option<u64>,
    tables: BTreeSet<String>,
    /// The present names of the gone ones that were renamed.
    successors: BTreeMap<String, String>,
    /// The gone ones whose topics another table still has.
    sharing: BTreeSet<String>,
}

/// The announcements of one stream.
#[derive(Debug)]
pub struct Announcer {
    naming: Naming,
    /// `None` without the preset.
    marking: Option<Marking>,
    /// Whether the source can resynchronize a table. Otherwise a hold might never end.
    can_hold: bool,
    /// The states that this stream has changed. The histories get them only together with their records.
    states: BTreeMap<String, Announced>,
    unstored: BTreeSet<String>,
    /// By topic, the row schema of the last plan that was checked.
    checked: HashMap<Arc<str>, Arc<Schema>>,
    /// By topic, the names of the tables that have had no event. `None` until they are first needed.
    unwritten: Option<HashMap<String, String>>,
    agenda: Agenda,
    /// The worker's signals that wait for a read or a scan.
    repair_ends: BTreeMap<String, Revision>,
    /// The first scan that sees everything for which the stream has held a table.
    awaited_scan: u64,
}

impl Announcer {
    /// A change log marks its refills, and announces nothing until [`Self::set_marking`] allows that.
    pub fn new(naming: Naming, is_change_log: bool, can_hold: bool) -> Self {
        Self {
            naming,
            marking: is_change_log.then_some(Marking::Refills),
            can_hold,
            states: BTreeMap::new(),
            unstored: BTreeSet::new(),
            checked: HashMap::new(),
            unwritten: None,
            agenda: Agenda::default(),
            repair_ends: BTreeMap::new(),
            awaited_scan: 1,
        }
    }

    /// Takes the result of [`read_marking`].
    pub fn set_marking(&mut self, marking: Option<Marking>) {
        self.marking = self.marking.map(|known| marking.unwrap_or(known));
    }

    /// Whether the consumers are told where a refill begins and ends.
    pub fn marks_refills(&self) -> bool {
        self.marking >= Some(Marking::Refills)
    }

    /// Whether announcements are written.
    pub fn is_enabled(&self) -> bool {
        self.marking == Some(Marking::Announcements)
    }

    /// Has all holds last until a scan that begins from now on is observed.
    pub fn await_scan(&mut self, histories: &Histories) {
        self.awaited_scan = histories.next_scan();
    }

    /// Whether the source has to scan its catalog before a hold can end.
    pub fn awaits_scan(&self, histories: &Histories) -> bool {
        self.marking.is_some() && histories.observed_scan() < self.awaited_scan
    }

    /// Whether a change with this plan needs [`Self::before_change`]. It is cheap enough to call for each row.
    #[inline]
    pub fn is_unchecked(&self, topic: &str, row: &Arc<Schema>) -> bool {
        self.is_enabled() && !self.checked.get(topic).is_some_and(|known| Arc::ptr_eq(known, row))
    }

    /// The announcement that has to precede a change with this outline, if any.
    pub fn before_change(
        &mut self,
        histories: &Histories,
        outline: &Outline,
        reading: Reading,
    ) -> Option<SourceRecord> {
        let name = outline.qualified();
        let history = histories.get(&name);
        let mut state = self.state(histories, &name);

        let mut begins = false;
        if let Some(history) = history.filter(|_| reading.allows_begin()) {
            begins = self.hold_for_findings(history, &mut state);

            if self.may_hold(history) && histories.is_made_wrong_by(history, outline) {
                if !std::mem::replace(&mut state.is_held, true) {
                    state.suspected_at = Some(history.revision());
                    begins = true;
                }
                self.repair_ends.remove(&name);
                self.await_scan(histories);
            }
        }

        let announcement = self.describe(history, outline, &mut state);
        let digest = layout_digest(&announcement);

        // The consumers of an earlier release's topic get no record until its table changes.
        let is_inherited = |history: &History| history.findings.changes == 0 && fits_scan(history, outline);
        if state.layout_digest.is_none() && history.is_some_and(is_inherited) {
            state.layout_digest = Some(digest);
            state.key = outline.key_schema.as_deref().map(StoredSchema::of);
        }

        let is_first = state.version == 0 && history.is_some_and(|history| history.findings.changes > 0);
        let is_needed = begins || is_first || state.layout_digest != Some(digest);
        let record = is_needed.then(|| self.announce(outline, announcement, begins, &mut state));

        self.checked.insert(Arc::clone(&outline.topic), Arc::clone(&outline.row));
        self.set_state(histories, name, state);
        record
    }

    /// The announcement that has to precede a read without a truncation. A resend always gets one, because the last one
    /// may have expired.
    pub fn before_read(&mut self, histories: &Histories, outline: &Outline, reading: Reading) -> Option<SourceRecord> {
        if !self.is_enabled() {
            return None;
        }

        let name = outline.qualified();
        let history = histories.get(&name);
        let mut state = self.state(histories, &name);

        if reading == Reading::First && state == Announced::default() {
            state.has_events = Some(false);
            self.unwritten(histories).insert(outline.topic.to_string(), name.clone());
        }

        let begins = reading.allows_begin() && history.is_some_and(|it| self.hold_for_findings(it, &mut state));
        let announcement = self.describe(history, outline, &mut state);

        let is_needed = reading != Reading::First || !is_announced(&announcement, &state);
        let record = is_needed.then(|| self.announce(outline, announcement, begins, &mut state));

        self.set_state(histories, name, state);
        record
    }

    /// Whether a table's consumers have all that is known about it, and none of that makes their rows wrong. A source that
    /// announces nothing could not tell them, so it vouches for no table.
    pub fn vouches_for(&self, histories: &Histories, name: &str) -> bool {
        let Some(history) = histories.get(name) else { return false };

        let is_settled = !history.is_gone && !is_open(history, &self.state(histories, name));
        self.is_enabled() && self.may_hold(history) && is_settled
    }

    /// The announcement that precedes the truncation of a resynchronization. That read repairs all known changes.
    pub fn before_resync(&mut self, histories: &Histories, outline: &Outline) -> Option<SourceRecord> {
        self.marking?;

        let name = outline.qualified();
        let mut state = self.state(histories, &name);
        if let Some(history) = histories.get(&name) {
            state.faults = history.findings.faults;
            state.lacks_mark = false;
            note_repair(history, history.revision(), &mut state);
        }
        self.set_state(histories, name.clone(), state);

        self.truncated(histories, &name);
        self.before_read(histories, outline, Reading::Refill)
    }

    /// Notes that a table's topic has got a truncation, which ends its hold. A fault that the stream has not reached may
    /// follow it, and so holds the table again at its next change.
    pub fn truncated(&mut self, histories: &Histories, name: &str) {
        let state = Announced { is_held: false, suspected_at: None, ..self.state(histories, name) };

        self.repair_ends.remove(name);
        self.check_next_change(histories, name);
        self.set_state(histories, name.to_owned(), state);
    }

    fn check_next_change(&mut self, histories: &Histories, name: &str) {
        if let Some(history) = histories.get(name) {
            self.checked.remove(history.topic.as_str());
        }
    }

    /// Takes the worker's signal. [`Self::end_markers`] acts on it.
    pub fn repair_ended(&mut self, histories: &Histories, end: RepairEnd) {
        if self.state(histories, &end.table).is_held {
            self.repair_ends.insert(end.table, end.revision);
        }
    }

    /// Takes the worker's signal, which makes the table [due](Self::due).
    pub fn request(&mut self, histories: &Histories, request: AnnouncementRequest) {
        let state = self.state(histories, &request.table);
        let is_captured = histories.get(&request.table).is_some_and(|history| !history.is_gone);

        if self.is_enabled() && is_captured && state.version == request.version {
            self.set_state(histories, request.table, Announced { is_requested: true, ..state });
        }
    }

    /// Whether [`Self::due`] or [`Self::end_markers`] may return anything.
    pub fn has_work(&mut self, histories: &Histories) -> bool {
        if self.marking.is_none() {
            return false;
        }

        if self.agenda.version != Some(histories.findings_version()) {
            let is_open = |(name, history): &(&String, &History)| {
                is_open(history, self.states.get(*name).unwrap_or(&history.last_announced))
            };
            self.agenda = Agenda::of(histories, histories.iter().filter(is_open));
        }
        !self.agenda.tables.is_empty() || !self.repair_ends.is_empty()
    }

    /// At most `limit` tables whose findings are not announced yet. `reading` gets the name and the id of a table.
    pub fn due(
        &mut self,
        histories: &Histories,
        limit: usize,
        reading: impl Fn(&str, u64) -> Reading,
    ) -> Vec<DueTable> {
        // A table that the last scan has missed may be back already.
        if !self.is_enabled() || self.awaits_scan(histories) || !self.has_work(histories) {
            return Vec::new();
        }

        let due_table = |name: &String| {
            let history = histories.get(name)?;
            let state = self.states.get(name).unwrap_or(&history.last_announced);
            let has_findings = history.findings.changes != state.changes;

            let mut table = DueTable {
                name: name.clone(),
                id: None,
                findings: history.findings,
                version: state.version,
                successor: None,
            };
            if history.is_gone {
                table.successor =
                    self.complete_successor(histories, name, &reading).filter(|_| may_have_successor(history));
                return (has_findings || table.successor.is_some()).then_some(table);
            }

            let id = history.identity.as_ref()?.id;
            let is_due =
                has_findings || history.findings.faults != state.faults || state.is_partial || state.is_requested;
            (is_due && reading(name, id).allows_findings()).then_some(DueTable { id: Some(id), ..table })
        };
        self.agenda.tables.iter().filter_map(due_table).take(limit).collect()
    }

    /// The topic of a renamed table, once that has all its rows. A sink then empties the former table (invariant 15).
    fn complete_successor(
        &self,
        histories: &Histories,
        name: &str,
        reading: &impl Fn(&str, u64) -> Reading,
    ) -> Option<String> {
        let name = self.agenda.successors.get(name)?;
        let history = histories.get(name)?;
        let state = self.states.get(name).unwrap_or(&history.last_announced);

        let is_read = reading(name, history.identity.as_ref()?.id) == Reading::Done;
        let is_whole =
            !state.is_held && history.findings.faults == state.faults && is_repaired(history, state.repaired_until);
        (self.can_hold && is_read && is_whole).then(|| history.topic.clone())
    }

    /// Announces a due table. The stream must have reached the moment at which the catalog showed this `outline`, which is
    /// `None` if the table has left since. The table stays due if anything has happened to it meanwhile.
    pub fn reached(&mut self, histories: &Histories, due: DueTable, outline: Option<&Outline>) -> Option<SourceRecord> {
        let history = histories.get(&due.name).filter(|history| history.findings == due.findings)?;
        let mut state = self.state(histories, &due.name);
        if state.version != due.version || !self.is_enabled() {
            return None;
        }

        state.changes = history.findings.changes;
        state.is_partial = false;
        let is_requested = std::mem::take(&mut state.is_requested);

        let record = if history.is_gone {
            self.announce_gone(&due, history, &mut state)
        } else if let Some(outline) = outline {
            let begins = self.hold_for_findings(history, &mut state);
            let announcement = self.describe(Some(history), outline, &mut state);
            let is_needed = begins || is_requested || !is_announced(&announcement, &state);
            is_needed.then(|| self.announce(outline, announcement, begins, &mut state))
        } else {
            // The outline may be missing for good, so the mark waits for the table's next record instead of staying due.
            state.lacks_mark |= state.faults != history.findings.faults && !state.is_held;
            self.check_next_change(histories, &due.name);
            None
        };

        state.faults = history.findings.faults;
        self.set_state(histories, due.name, state);
        record
    }

    /// The end markers of the held tables whose rows are right again, and of the gone ones whose report is dismissed.
    pub fn end_markers(&mut self, histories: &Histories, reading: impl Fn(&str, u64) -> Reading) -> Vec<SourceRecord> {
        if self.awaits_scan(histories) || !self.has_work(histories) {
            return Vec::new();
        }

        let has_ended = |name: &&String| {
            let Some(history) = histories.get(name) else { return false };
            let state = self.states.get(*name).unwrap_or(&history.last_announced);
            let Some(revision) = self.repair_ends.get(*name).copied().max(state.suspected_at) else { return false };

            // A source that has lost its announcements to a new transform can cover no findings.
            let is_reached = history.findings.changes == state.changes && history.findings.faults == state.faults;
            (is_reached || !self.is_enabled())
                && state.is_held
                && is_repaired(history, revision)
                && history.identity.as_ref().is_some_and(|table| reading(name, table.id).allows_end())
        };
        let ended: Vec<_> = self.agenda.tables.iter().filter(has_ended).cloned().collect();

        let mut markers: Vec<_> = ended.into_iter().filter_map(|name| self.end_hold(histories, name)).collect();
        markers.extend(self.end_gone_holds(histories));
        markers
    }

    /// Takes the signals about gone tables. No repair can make their rows whole, so only a later dismissal ends their holds.
    fn end_gone_holds(&mut self, histories: &Histories) -> Vec<SourceRecord> {
        let is_gone = |name: &String, _: &mut Revision| histories.get(name).is_none_or(|history| history.is_gone);
        let signals: Vec<_> = self.repair_ends.extract_if(.., is_gone).collect();

        let mut markers = Vec::new();
        for (name, revision) in signals {
            let Some(history) = histories.get(&name).filter(|history| history.revision() <= revision) else { continue };
            let marker = self.end_hold(histories, name);

            // The marker would end the hold of a captured table with the same topic.
            let is_shared = histories.iter().any(|(_, other)| !other.is_gone && other.topic == history.topic);
            markers.extend(marker.filter(|_| !is_shared));
        }
        markers
    }

    fn end_hold(&mut self, histories: &Histories, name: String) -> Option<SourceRecord> {
        let history = histories.get(&name)?;
        let mut state = Announced { is_held: false, suspected_at: None, ..self.state(histories, &name) };
        state.faults = history.findings.faults;
        if let Some(revision) = self.repair_ends.remove(&name) {
            note_repair(history, revision, &mut state);
        }

        let headers = HoldEnd { is_gone: history.is_gone }.headers();
        let marker =
            tombstone(history.topic.as_str().into(), state.key.clone().map(StoredSchema::into_schema), headers);

        self.set_state(histories, name, state);
        Some(marker)
    }

    /// Called with each batch of records, before the states after them are taken.
    pub fn observe(&mut self, histories: &Histories, records: &[PolledRecord]) {
        if self.marking.is_none() || self.unwritten(histories).is_empty() {
            return;
        }

        let mut last = None;
        for topic in records.iter().filter_map(event_topic) {
            if last.replace(topic) != Some(topic)
                && let Some(name) = self.unwritten(histories).remove(topic)
            {
                let state = Announced { has_events: Some(true), ..self.state(histories, &name) };
                self.set_state(histories, name, state);
            }
        }
    }

    fn unwritten(&mut self, histories: &Histories) -> &mut HashMap<String, String> {
        self.unwritten.get_or_insert_with(|| {
            let stored = histories.iter().filter(|(_, history)| history.last_announced.has_events == Some(false));
            stored.map(|(name, history)| (history.topic.clone(), name.clone())).collect()
        })
    }

    /// Whether a state has changed since [`Self::take_unstored`].
    pub fn has_unstored(&self) -> bool {
        !self.unstored.is_empty()
    }

    /// The states for [`Histories::store_announced`]. Call it only for an offset that covers all records so far.
    pub fn take_unstored(&mut self) -> Vec<(String, Announced)> {
        let state = |name: String| self.states.get(&name).map(|state| (name, state.clone()));
        std::mem::take(&mut self.unstored).into_iter().filter_map(state).collect()
    }

    fn state(&self, histories: &Histories, name: &str) -> Announced {
        let stored = || histories.get(name).map(|history| &history.last_announced);
        self.states.get(name).or_else(stored).cloned().unwrap_or_default()
    }

    fn set_state(&mut self, histories: &Histories, name: String, state: Announced) {
        if histories.get(&name).is_some_and(|history| is_open(history, &state)) {
            self.agenda.tables.insert(name.clone());
        } else {
            self.agenda.tables.remove(&name);
        }

        if state != self.state(histories, &name) {
            self.unstored.insert(name.clone());
            self.states.insert(name, state);
        }
    }

    /// Readers must not keep a table that shows what a new rule hides (invariant 16).
    fn may_hold(&self, history: &History) -> bool {
        self.can_hold && !history.has_exposed_rows
    }

    /// Holds a table that a scan has found to be wrong. The stream may be behind that scan, since an early mark only delays
    /// readers. The fault stays due until the stream has [reached](Self::reached) it. Returns whether the hold is new.
    fn hold_for_findings(&mut self, history: &History, state: &mut Announced) -> bool {
        let has_fault = std::mem::take(&mut state.lacks_mark) || state.faults != history.findings.faults;
        if !has_fault || !self.may_hold(history) || history.is_gone {
            return false;
        }

        state.suspected_at = None;
        !std::mem::replace(&mut state.is_held, true)
    }

    /// The announcement of an outline. If that says all that the scans have found, it covers their findings.
    fn describe(&self, history: Option<&History>, outline: &Outline, state: &mut Announced) -> TableAnnouncement {
        let mut announcement = of_outline(outline, history);
        let Some(history) = history else { return announcement };

        let is_reached = history.findings.changes == state.changes;
        let repaired_until = is_reached.then_some(state.repaired_until);
        add_findings(&mut announcement.description, history, outline, &self.naming, repaired_until);

        let filter = filter_digest(history);
        if std::mem::replace(&mut state.filter_digest, filter) != filter {
            state.scan_digest = 0;
        }

        // With the same layout, the stream writes no record for the other findings.
        let is_written = state.layout_digest != Some(layout_digest(&announcement));
        if (is_written || is_announced(&announcement, state)) && says_all(history, outline) {
            state.changes = history.findings.changes;
        }
        announcement
    }

    fn announce(
        &mut self,
        outline: &Outline,
        announcement: TableAnnouncement,
        begins: bool,
        state: &mut Announced,
    ) -> SourceRecord {
        state.key = outline.key_schema.as_deref().map(StoredSchema::of);

        let mut record = self.write(Arc::clone(&outline.topic), outline.key_schema.clone(), announcement, state);
        if begins {
            for header in &RefillMark::Begin.headers() {
                record.headers.push(header.clone());
            }
        }
        record
    }

    fn announce_gone(&mut self, due: &DueTable, history: &History, state: &mut Announced) -> Option<SourceRecord> {
        if self.agenda.sharing.contains(&due.name) {
            return None;
        }
        state.is_partial = due.successor.is_none() && history.renamed_to.is_some();

        let announcement = of_gone(&due.name, history, due.successor.clone());
        let key_schema = state.key.clone().map(StoredSchema::into_schema);
        let is_needed = !is_announced(&announcement, state);
        is_needed.then(|| self.write(history.topic.as_str().into(), key_schema, announcement, state))
    }

    fn write(
        &mut self,
        topic: Arc<str>,
        key_schema: Option<Arc<Schema>>,
        mut announcement: TableAnnouncement,
        state: &mut Announced,
    ) -> SourceRecord {
        state.layout_digest = Some(layout_digest(&announcement));
        state.scan_digest = scan_digest(&announcement.description);
        state.is_requested = false;
        state.version += 1;
        announcement.description.version = state.version;

        // The stream's plan may differ from the announced one.
        self.checked.remove(&topic);
        tombstone(topic, key_schema, vec![announcement.header()].into())
    }
}

impl Agenda {
    fn of<'a>(histories: &'a Histories, open: impl Iterator<Item = (&'a String, &'a History)>) -> Self {
        let mut agenda = Self { version: Some(histories.findings_version()), ..Self::default() };
        let mut gone = Vec::new();
        for (name, history) in open {
            agenda.tables.insert(name.clone());
            gone.extend(history.is_gone.then_some((name, history)));
        }
        if gone.is_empty() {
            return agenda;
        }

        // A captured table replaces a gone one with the same topic.
        let mut by_topic = HashMap::new();
        for (name, history) in histories.iter() {
            if !history.is_gone || !by_topic.contains_key(&history.topic) {
                by_topic.insert(&history.topic, (name, history));
            }
        }

        for (name, history) in gone {
            if by_topic.get(&history.topic).is_some_and(|(_, owner)| !owner.is_gone) {
                agenda.sharing.insert(name.clone());
                continue;
            }

            // A table may have been renamed several times, and its names may form a cycle.
            let next = |(_, former): &(&'a String, &'a History)| by_topic.get(former.renamed_to.as_ref()?).copied();
            let mut names = std::iter::successors(Some((name, history)), next).take(by_topic.len() + 1);
            if let Some((successor, _)) = names.find(|(_, history)| !history.is_gone) {
                agenda.successors.insert(name.clone(), successor.clone());
            }
        }
        agenda
    }
}

/// The topic of a record that has a value.
fn event_topic(record: &PolledRecord) -> Option<&str> {
    match record {
        PolledRecord::Plain(record) => (!record.value.is_null()).then_some(&record.topic),
        PolledRecord::Packed(template, _) => Some(&template.topic),
    }
}

/// Whether a table may need a record although it has no change.
fn is_open(history: &History, state: &Announced) -> bool {
    let is_held = state.is_held || history.findings.faults != state.faults;
    let is_awaited = is_held || state.is_requested;
    history.findings.changes != state.changes || state.is_partial || (is_awaited && !history.is_gone)
}

fn is_announced(announcement: &TableAnnouncement, state: &Announced) -> bool {
    state.version > 0
        && state.layout_digest == Some(layout_digest(announcement))
        && state.scan_digest == scan_digest(&announcement.description)
}

/// Notes that the changes up to a revision are repaired. A possible archive may then lose the former names of its columns.
fn note_repair(history: &History, revision: Revision, state: &mut Announced) {
    state.repaired_until = state.repaired_until.max(revision);
    state.is_partial |= !history.renames.is_empty();
}
