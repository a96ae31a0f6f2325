//! Decides when a table is announced.

use super::{
    description::{add_findings, add_name, filter_digest, layout_digest, of_gone, of_outline, scan_digest, tombstone},
    holds::{Holds, note_repair},
    numbers::Numbered,
    previous::of_previous,
    reading::Reading,
    states::{States, is_open, is_superseded},
};
use crate::naming::Naming;
use levada_connector_api::{
    self as api, ErrorKind, Schema, SourceRecord, SourceTaskContext, extension::Extension as _, packed::PolledRecord,
};
use levada_table_format::{
    calls::{Marking, MayKeepTopic, ReadMarking},
    records::{RefillMark, StoredSchema, TableAnnouncement},
};
use levada_table_sync::{
    AnnouncementRequest, ColumnNumbers, ForgetTables, Histories, Outline, Renames, RepairEnd,
    history::{
        Announced, Entry, Findings, History, KeptTopic,
        announcement_rules::{fits_scan, says_all},
    },
};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

/// Asks the worker what a source may write. `None` if the call has failed.
pub fn read_marking(context: &dyn SourceTaskContext) -> Option<Marking> {
    ReadMarking {}.call(|name, request| context.extension(name, request)).ok().map(Option::unwrap_or_default)
}

/// Asks the worker which of these topics their tables may have. That can block. A failed call costs only a read of the table,
/// so this fails only if the task is stopping.
pub fn approve(context: &dyn SourceTaskContext, kept: BTreeSet<KeptTopic>) -> api::Result<BTreeSet<KeptTopic>> {
    let mut approved = BTreeSet::new();

    for kept in kept {
        let question = MayKeepTopic { topic: kept.topic.clone(), named: kept.named.clone() };
        match question.call(|name, request| context.extension(name, request)) {
            Ok(may_keep) => approved.extend(may_keep.unwrap_or(true).then_some(kept)),
            Err(error) if error.kind == ErrorKind::Cancelled => return Err(error),
            Err(_) => {}
        }
    }
    Ok(approved)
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
}

/// The announcements of one stream.
#[derive(Debug)]
pub struct Announcer {
    naming: Naming,
    /// `None` without the preset.
    marking: Option<Marking>,
    /// See [`Self::set_server`].
    server: Option<String>,
    states: States,
    holds: Holds,
    /// By topic, the row schema of the last plan that was checked.
    checked: HashMap<Arc<str>, Arc<Schema>>,
    /// By topic, the keys of the tables that have had no event. `None` until they are first needed.
    unwritten: Option<HashMap<String, String>>,
}

/// The announcement of an outline, and the state of its topic while that is decided.
struct Draft<'a> {
    /// `None` until a scan has found the table.
    entry: Option<Entry<'a>>,
    key: &'a str,
    state: Announced,
    numbered: Numbered,
    /// Whether it gets the mark `begin`.
    begins: bool,
}

impl<'a> Draft<'a> {
    fn history(&self) -> Option<&'a History> {
        self.entry.map(|entry| entry.history)
    }

    /// Whether it would be the first announcement after events without one.
    fn is_inherited(&self) -> bool {
        self.state.version == 0 && self.history().is_some_and(|history| history.findings.is_inherited)
    }
}

impl Announcer {
    /// A change log marks its refills, and announces nothing until [`Self::set_marking`] allows that. A source `can_hold` a
    /// table if it can resynchronize it.
    pub fn new(naming: Naming, is_change_log: bool, can_hold: bool) -> Self {
        Self {
            naming,
            marking: is_change_log.then_some(Marking::Refills),
            server: None,
            states: States::default(),
            holds: Holds::new(can_hold),
            checked: HashMap::new(),
            unwritten: None,
        }
    }

    /// Takes the result of [`read_marking`].
    pub fn set_marking(&mut self, marking: Option<Marking>) {
        self.marking = self.marking.map(|known| marking.unwrap_or(known));
    }

    /// Takes what identifies the database, if another one can have the same table ids with other column numbers.
    pub fn set_server(&mut self, server: String) {
        self.server = Some(server);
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
        self.holds.await_scan(histories);
    }

    /// Whether the source has to scan its catalog before a hold can end.
    pub fn awaits_scan(&self, histories: &Histories) -> bool {
        self.marking.is_some() && self.holds.awaits_scan(histories)
    }

    /// Whether a change with this plan needs [`Self::before_change`]. It is cheap enough to call for each row.
    #[inline]
    pub fn is_unchecked(&self, topic: &str, row: &Arc<Schema>) -> bool {
        self.is_enabled() && !self.checked.get(topic).is_some_and(|known| Arc::ptr_eq(known, row))
    }

    fn draft<'a>(&self, histories: &'a Histories, outline: &'a Outline) -> Draft<'a> {
        let entry = histories.entry_for(outline);
        let key = entry.map_or(&*outline.topic, |entry| entry.key);
        let state = self.states.get(histories, key);

        let numbered = Numbered::of(outline, entry.map(|entry| entry.history), &state, self.server.as_deref());
        Draft { entry, key, state, numbered, begins: false }
    }

    /// The numbers of an outline's columns in the stream by their names, if they are certain.
    pub fn column_numbers(&self, histories: &Histories, outline: &Outline) -> Option<ColumnNumbers> {
        let numbering = self.draft(histories, outline).numbered.numbering;
        numbering.columns.filter(|_| self.is_enabled() && numbering.guess.is_none())
    }

    /// The names that the last scan has for renamed columns, by their names in this outline. A history gets the facts of
    /// the events under those names, since an announced rename makes no event wrong.
    pub fn scanned_names(&self, histories: &Histories, outline: &Outline) -> Renames {
        let draft = self.draft(histories, outline);
        draft.numbered.scanned_names(draft.history().filter(|_| self.is_enabled()))
    }

    /// The announcements that have to precede a change with this outline.
    pub fn before_change(&mut self, histories: &Histories, outline: &Outline, reading: Reading) -> Vec<SourceRecord> {
        let mut draft = self.draft(histories, outline);
        let Draft { entry, key, state, numbered, begins } = &mut draft;

        if let Some(entry) = entry.filter(|_| reading.allows_begin()) {
            *begins = self.holds.hold_for_findings(entry.history, state);

            let as_scanned = numbered.outline.renamed(&numbered.scanned_names(Some(entry.history)));
            if histories.is_made_wrong_by(entry.history, &as_scanned) {
                *begins |= self.holds.hold_on_suspicion(histories, entry, state);
            }
            if numbered.is_lost {
                *begins |= self.holds.hold(entry.history, state);
            }
        }
        if numbered.is_lost {
            state.lost_numberings = state.lost_numberings.wrapping_add(1);
            self.holds.forget_signal(key);
        }

        let announcement = self.describe(&mut draft);
        let digest = layout_digest(&announcement);

        // The consumers of an earlier release's topic get no record until its table changes.
        let is_unchanged = |history: &History| history.findings.changes == 0 && fits_scan(history, outline);
        if draft.state.layout_digest.is_none() && !draft.numbered.is_lost && draft.history().is_some_and(is_unchanged) {
            draft.state.layout_digest = Some(digest);
            draft.state.key = outline.key_schema.as_deref().map(StoredSchema::of);
        }

        let is_first = draft.state.version == 0 && draft.history().is_some_and(|history| history.findings.changes > 0);
        let is_needed = draft.begins || is_first || draft.state.layout_digest != Some(digest);

        // No further change may come that announces the omitted columns again.
        draft.state.is_partial |= is_needed && draft.numbered.omits_columns;
        let records = self.finish(histories, draft, is_needed.then_some(announcement));

        self.checked.insert(Arc::clone(&outline.topic), Arc::clone(&outline.row));
        records
    }

    /// The announcements that have to precede a read without a truncation. A resend always gets one, because the last one
    /// may have expired.
    pub fn before_read(&mut self, histories: &Histories, outline: &Outline, reading: Reading) -> Vec<SourceRecord> {
        if !self.is_enabled() {
            return Vec::new();
        }

        let mut draft = self.draft(histories, outline);
        let is_first = reading == Reading::First && draft.state == Announced::default();
        if is_first {
            draft.state.has_events = Some(false);
            self.unwritten(histories).insert(outline.topic.to_string(), draft.key.to_owned());
        }
        if let Some(history) = draft.history().filter(|_| reading.allows_begin()) {
            draft.begins = self.holds.hold_for_findings(history, &mut draft.state);
        }

        let announcement = self.describe(&mut draft);
        let is_needed = reading != Reading::First || !is_announced(&announcement, &draft.state);

        // No event precedes the first read, so there is no previous table.
        draft.entry.take_if(|_| is_first);
        self.finish(histories, draft, is_needed.then_some(announcement))
    }

    /// The announcements that have to precede further rows of a read, whose table may have been migrated since it began.
    pub fn before_rows(&mut self, histories: &Histories, outline: &Outline) -> Vec<SourceRecord> {
        let mut draft = self.draft(histories, outline);
        let announced = draft.state.numbering.as_ref().and_then(|numbering| numbering.columns.as_ref());

        // Rows that only lack the newest columns fit the last announcement. Their own would describe those as dropped.
        if announced.zip(outline.catalog.as_ref()).is_none_or(|(announced, read)| read.precedes(announced)) {
            return Vec::new();
        }

        let announcement = self.describe(&mut draft);
        let is_needed = draft.state.layout_digest != Some(layout_digest(&announcement));

        // These rows may be older than the last announcement, which then has to be repeated after them.
        draft.state.is_partial |= is_needed;
        self.finish(histories, draft, is_needed.then_some(announcement))
    }

    /// Whether a table's consumers have all that is known about it, and none of that makes their rows wrong. A source that
    /// announces nothing could not tell them, so it vouches for no table.
    pub fn vouches_for(&self, histories: &Histories, name: &str) -> bool {
        let Some(entry) = histories.entry(name) else { return false };

        let is_settled = !entry.history.is_gone && !is_open(entry.history, self.states.of(entry));
        self.is_enabled() && self.holds.may_hold(entry.history) && is_settled
    }

    /// The announcements that precede the truncation of a resynchronization. That read repairs all known changes.
    pub fn before_resync(&mut self, histories: &Histories, outline: &Outline) -> Vec<SourceRecord> {
        if let Some(entry) = histories.entry_for(outline).filter(|_| self.marking.is_some()) {
            let history = entry.history;
            let mut state =
                Announced { faults: history.findings.faults, lacks_mark: false, ..self.states.of(entry).clone() };
            note_repair(history, history.revision(), &mut state);
            self.note_truncation(histories, entry, state);
        }

        self.before_read(histories, outline, Reading::Refill)
    }

    /// Notes that a table's topic has got a truncation, which ends its hold. A fault that the stream has not reached may
    /// follow it, and so holds the table again at its next change.
    pub fn truncated(&mut self, histories: &Histories, name: &str) {
        if let Some(entry) = histories.entry(name) {
            self.note_truncation(histories, entry, self.states.of(entry).clone());
        }
    }

    fn note_truncation(&mut self, histories: &Histories, entry: Entry<'_>, state: Announced) {
        self.holds.forget_signal(entry.key);
        self.checked.remove(entry.history.topic.as_str());
        self.states.set(histories, entry.key, Announced { is_held: false, suspected_at: None, ..state });
    }

    /// Takes the worker's signal. [`Self::end_markers`] acts on it.
    pub fn repair_ended(&mut self, histories: &Histories, end: RepairEnd) {
        let RepairEnd { table, revision } = end;
        if let Some(entry) = histories.entry(&table).filter(|entry| self.states.of(*entry).is_held) {
            self.holds.take_signal(entry.key, revision);
        }
    }

    /// Takes the worker's signal, which makes the table [due](Self::due).
    pub fn request(&mut self, histories: &Histories, request: AnnouncementRequest) {
        let AnnouncementRequest { table, version } = request;
        let Some(entry) = histories.entry(&table).filter(|entry| !entry.history.is_gone) else { return };
        let state = self.states.of(entry).clone();

        if self.is_enabled() && state.version == version {
            self.states.set(histories, entry.key, Announced { is_requested: true, ..state });
        }
    }

    /// Takes the worker's signal. A table that gets one of those topics later is announced as a new one.
    pub fn forget(&mut self, histories: &mut Histories, signal: &ForgetTables) {
        for key in histories.forget(signal) {
            self.states.forget(&key);
            self.checked.remove(key.as_str());
            self.unwritten(histories).remove(&key);
        }
    }

    /// Whether [`Self::due`] or [`Self::end_markers`] may return anything.
    pub fn has_work(&mut self, histories: &Histories) -> bool {
        self.marking.is_some() && (self.states.has_open(histories) || self.holds.has_signals())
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

        let due_table = |entry: Entry<'_>| {
            let Entry { name, history, .. } = entry;
            let state = self.states.of(entry);
            let has_findings = history.findings.changes != state.changes || state.is_partial;

            let table =
                DueTable { name: name.to_owned(), id: None, findings: history.findings, version: state.version };
            if history.is_gone {
                return has_findings.then_some(table);
            }

            let id = history.identity.as_ref()?.id;
            let is_due = has_findings || history.findings.faults != state.faults || state.is_requested;
            (is_due && reading(name, id).allows_findings()).then_some(DueTable { id: Some(id), ..table })
        };
        self.states.open(histories).filter_map(due_table).take(limit).collect()
    }

    /// Announces a due table. The stream must have reached the moment at which the catalog showed this `outline`, which is
    /// `None` if the table has left since. The table stays due if anything has happened to it meanwhile.
    pub fn reached(&mut self, histories: &Histories, due: DueTable, outline: Option<&Outline>) -> Vec<SourceRecord> {
        let DueTable { name, findings, version, .. } = due;
        let entry = histories.entry(&name).filter(|entry| entry.name == name && entry.history.findings == findings);
        let Some(entry) = entry.filter(|entry| self.is_enabled() && self.states.of(*entry).version == version) else {
            return Vec::new();
        };

        let history = entry.history;
        if outline.is_some_and(|outline| *outline.topic != *history.topic) {
            return Vec::new();
        }

        let mut state = Announced { changes: findings.changes, is_partial: false, ..self.states.of(entry).clone() };
        let is_requested = std::mem::take(&mut state.is_requested);

        if let Some(outline) = outline.filter(|_| !history.is_gone) {
            let begins = self.holds.hold_for_findings(history, &mut state);
            let numbered = Numbered::of(outline, Some(history), &state, self.server.as_deref());
            let state = Announced { faults: findings.faults, ..state };
            let mut draft = Draft { entry: Some(entry), key: entry.key, state, numbered, begins };

            let announcement = self.describe(&mut draft);
            let is_needed = begins || is_requested || !is_announced(&announcement, &draft.state);
            return self.finish(histories, draft, is_needed.then_some(announcement));
        }

        let mut record = None;
        if history.is_gone {
            record = self.announce_gone(histories, entry, &mut state);
        } else {
            // The outline may be missing for good, so the mark waits for the table's next record instead of staying due.
            state.lacks_mark |= state.faults != findings.faults && !state.is_held;
            self.checked.remove(history.topic.as_str());
        }

        self.states.set(histories, entry.key, Announced { faults: findings.faults, ..state });
        Vec::from_iter(record)
    }

    /// The end markers of the held tables whose rows are right again, and of the gone ones whose report is dismissed.
    pub fn end_markers(&mut self, histories: &Histories, reading: impl Fn(&str, u64) -> Reading) -> Vec<SourceRecord> {
        if self.awaits_scan(histories) || !self.has_work(histories) {
            return Vec::new();
        }

        let ignores_findings = !self.is_enabled();
        self.holds.end_markers(histories, &mut self.states, ignores_findings, reading)
    }

    /// Called with each batch of records, before the states after them are taken.
    pub fn observe(&mut self, histories: &Histories, records: &[PolledRecord]) {
        if self.marking.is_none() || self.unwritten(histories).is_empty() {
            return;
        }

        let mut last = None;
        for topic in records.iter().filter_map(event_topic) {
            if last.replace(topic) != Some(topic)
                && let Some(key) = self.unwritten(histories).remove(topic)
            {
                let state = Announced { has_events: Some(true), ..self.states.get(histories, &key) };
                self.states.set(histories, &key, state);
            }
        }
    }

    fn unwritten(&mut self, histories: &Histories) -> &mut HashMap<String, String> {
        self.unwritten.get_or_insert_with(|| {
            let stored = histories.iter().filter(|(_, history)| history.last_announced.has_events == Some(false));
            let entries = stored.filter_map(|(name, _)| histories.entry(name));
            entries.map(|entry| (entry.history.topic.clone(), entry.key.to_owned())).collect()
        })
    }

    /// Whether a state has changed since [`Self::take_unstored`].
    pub fn has_unstored(&self) -> bool {
        self.states.has_unstored()
    }

    /// The states for [`Histories::store_announced`]. Call it only for an offset that covers all records so far.
    pub fn take_unstored(&mut self) -> Vec<(String, Announced)> {
        self.states.take_unstored()
    }

    /// The announcement of a draft. If that says all that the scans have found, it covers their findings.
    fn describe(&self, draft: &mut Draft<'_>) -> TableAnnouncement {
        let mut announcement = of_outline(&draft.numbered, draft.history());
        let Draft { entry: Some(entry), state, numbered: Numbered { outline, .. }, .. } = draft else {
            return announcement;
        };
        let history = entry.history;

        let is_reached = history.findings.changes == state.changes;
        let repaired_until = is_reached.then_some(state.repaired_until);
        add_name(&mut announcement.description, *entry, state);
        add_findings(&mut announcement.description, history, outline, &self.naming, repaired_until);

        let filter = filter_digest(history);
        if std::mem::replace(&mut state.filter_digest, filter) != filter {
            state.scan_digest = 0;
        }

        // With the same layout, the stream writes no record for the other findings.
        let is_written = state.layout_digest != Some(layout_digest(&announcement));
        let is_present = outline.qualified() == entry.name && says_all(history, outline);
        if (is_written || is_announced(&announcement, state)) && is_present {
            state.changes = history.findings.changes;
        }
        announcement
    }

    /// Takes the state of a draft. Returns the records of its `announcement`, if that is needed.
    fn finish(
        &mut self,
        histories: &Histories,
        draft: Draft<'_>,
        announcement: Option<TableAnnouncement>,
    ) -> Vec<SourceRecord> {
        let inherited = draft.entry.filter(|_| draft.is_inherited());
        let Draft { key, mut state, numbered: Numbered { outline, numbering, .. }, begins, .. } = draft;
        let mut records = Vec::new();

        if let Some(announcement) = announcement {
            if let Some((previous, key_schema)) = inherited.and_then(|it| of_previous(it, &outline, &self.naming)) {
                records.push(self.write(Arc::clone(&outline.topic), key_schema, previous, &mut state));
            }

            state.key = outline.key_schema.as_deref().map(StoredSchema::of);
            let mut record = self.write(outline.topic, outline.key_schema, announcement, &mut state);
            if begins {
                for header in &RefillMark::Begin.headers() {
                    record.headers.push(header.clone());
                }
            }
            records.push(record);
        }

        self.states.set(histories, key, Announced { numbering: Some(numbering), ..state });
        records
    }

    fn announce_gone(
        &mut self,
        histories: &Histories,
        entry: Entry<'_>,
        state: &mut Announced,
    ) -> Option<SourceRecord> {
        let announcement = of_gone(entry, state, histories.successor_of(entry.history).cloned());
        let key_schema = state.key.clone().map(StoredSchema::into_schema);

        let is_needed = !is_superseded(entry) && !is_announced(&announcement, state);
        is_needed.then(|| self.write(entry.history.topic.as_str().into(), key_schema, announcement, state))
    }

    fn write(
        &mut self,
        topic: Arc<str>,
        key_schema: Option<Arc<Schema>>,
        mut announcement: TableAnnouncement,
        state: &mut Announced,
    ) -> SourceRecord {
        let description = &announcement.description;
        state.layout_digest = Some(layout_digest(&announcement));
        state.scan_digest = scan_digest(description);
        state.name = Some((description.schema.clone(), description.name.clone()));
        state.named_topic.clone_from(&description.named_topic);
        state.is_requested = false;
        state.version += 1;
        announcement.description.version = state.version;

        // The stream's plan may differ from the announced one.
        self.checked.remove(&topic);
        tombstone(topic, key_schema, vec![announcement.header()].into())
    }
}

/// The topic of a record that has a value.
fn event_topic(record: &PolledRecord) -> Option<&str> {
    match record {
        PolledRecord::Plain(record) => (!record.value.is_null()).then_some(&record.topic),
        PolledRecord::Packed(template, _) => Some(&template.topic),
    }
}

fn is_announced(announcement: &TableAnnouncement, state: &Announced) -> bool {
    state.version > 0
        && state.layout_digest == Some(layout_digest(announcement))
        && state.scan_digest == scan_digest(&announcement.description)
}
