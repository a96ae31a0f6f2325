//! Compares each scan with the histories of a source's tables, and records what has changed.

use super::{
    Continuity, History, Routes, Scan,
    announcement_rules::{is_redescribed, is_scan_fault},
    renamed_columns::RenamedColumns,
    stored::MAX_NAMES,
};
use crate::{
    change::{
        Certainty::{Likely, Notice, Possible},
        Change, ChangeSubject, LogRepair, StreamEvent, Unlogged,
        diff::{diff, is_redefined, limit_detachment, log_changes, possible_conversion, suspect_rewrite},
        log_repair,
    },
    table::{
        identity::{Column, ColumnId, Table},
        partitions::NewFiles,
        type_rules::TypeRules,
        written::{Fact, Written},
    },
};
use serde_json::{Map, Value};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The limits on the histories of tables that no longer exist, and of those that are new (invariant 9).
const MAX_GONE: usize = 1000;
const MAX_UNSCANNED: usize = 10_000;

const REPEATED_READ: &str = "it has no key, and some of its rows may have been sent twice, as after an interrupted snapshot. If \
                             a copy has duplicates, stop the writes to the table, empty the copy, and take a blocking snapshot \
                             of the table";

const LATER_VALUE: &str = "an update may have got the large value that a later transaction wrote, because an unchanged \
                           TOAST value is read from the table. Its current rows are right. For an exact history, give \
                           the table REPLICA IDENTITY FULL";

const LOST_HISTORY: &str = "it has left its publication for a while, so its topic lacks any changes of that time; reading it \
                            again restores only its current rows";

/// The histories of a source's tables.
#[derive(Debug, Default)]
pub struct Histories {
    pub(super) tables: BTreeMap<String, History>,
    /// The tables whose history has changed since [`Self::take_unstored`].
    pub(super) unstored: BTreeSet<String>,
    /// Whether any scan has been observed, so that an unknown table is a new one.
    has_baseline: bool,
    /// See [`Self::of_change_log`].
    pub(super) is_change_log: bool,
    /// See [`Self::archiving`].
    archives: bool,
    /// See [`Self::announcing`].
    pub(super) announces: bool,
    /// See [`Self::set_announced`].
    pub(super) is_announced: bool,
    /// See [`Self::inheriting`].
    pub(super) inherited_topics: BTreeMap<String, String>,
    /// Empty unless the source `announces`.
    pub(super) routes: Arc<Routes>,
    pub(super) types: TypeRules,
    /// See [`Self::note_divergence`].
    pub(super) has_diverged: bool,
    /// See [`Self::note_recoveries`].
    pub(super) recoveries: u16,
    /// The column names that the stream has first used since [`Self::begin_scan`], by table. That scan may be older than they.
    recent: BTreeMap<String, BTreeSet<String>>,
    /// How the events of a change log's new tables were written, until their first scan.
    unscanned: BTreeMap<String, Written>,
    /// The numbers of the last scan that has begun, and of the last one that was observed.
    pub(super) begun_scan: u64,
    pub(super) observed_scan: u64,
    /// See [`Self::findings_version`].
    pub(super) findings_version: u64,
}

/// A table of a scan.
#[derive(Clone, Copy)]
struct Seen<'a> {
    name: &'a String,
    topic: &'a String,
    table: &'a Table,
    /// Whether its topic also has the rows of another table.
    is_mixed: bool,
}

impl Histories {
    /// Restores the histories from their offsets. The next scan replaces one that cannot be parsed.
    pub fn load(stored: impl IntoIterator<Item = (String, Map<String, Value>)>) -> Self {
        let parse = |(name, offset)| (name, serde_json::from_value(Value::Object(offset)).unwrap_or_default());
        let stored: Vec<_> = stored.into_iter().collect();
        let has_baseline = !stored.is_empty();

        let next_topic = |(name, offset): &(String, Map<String, Value>)| {
            Some((name.clone(), offset.get("renamed_to")?.as_str()?.to_owned()))
        };
        let renamed = stored.iter().filter_map(next_topic).collect();

        // A history that has moved or was forgotten leaves an empty offset.
        let tables = stored.into_iter().filter(|(_, offset)| !offset.is_empty()).map(parse).collect();
        let mut histories = Self { tables, has_baseline, ..Self::default() };
        histories.identify_renamed(&renamed);
        histories
    }

    /// Gives the tables that releases up to 0.6.0 have seen renamed their ids. Those have stored their next `topics` instead.
    fn identify_renamed(&mut self, topics: &BTreeMap<String, String>) {
        for name in topics.keys() {
            // A table may have been renamed several times, and its names may form a cycle.
            let next = |name: &&String| {
                let topic = topics.get(*name)?;
                self.tables.iter().find(|(_, history)| history.topic == *topic).map(|(name, _)| name)
            };
            let mut names = std::iter::successors(Some(name), next).take(topics.len() + 1);
            let id = names.find_map(|name| Some(self.tables.get(name)?.identity.as_ref()?.id));

            if let Some(history) = self.tables.get_mut(name).filter(|history| history.is_gone) {
                history.findings.former_id = history.findings.former_id.or(id);
                self.unstored.insert(name.clone());
            }
        }
    }

    /// A change log cannot always be compared. So it reports what usually changes rows, even if that is only possible.
    pub fn of_change_log(self, is_change_log: bool) -> Self {
        Self { is_change_log, ..self }
    }

    /// With `archives`, the consumers keep the rows of a dropped or detached partition, so that is no change.
    pub fn archiving(self, archives: bool) -> Self {
        Self { archives, ..self }
    }

    /// With `announces`, each history counts the [findings](History::findings) that its topic has to be told.
    pub fn announcing(mut self, announces: bool) -> Self {
        // The first scan of any other table counts as a finding.
        for history in self.tables.values_mut().filter(|history| announces && history.last_announced.version == 0) {
            history.findings.is_inherited |= history.findings.changes == 0;
        }

        self.announces = announces;
        self.index();
        self
    }

    /// Takes the topics that tables had before the source's offsets were removed, by the tables' names.
    pub fn inheriting(self, topics: BTreeMap<String, String>) -> Self {
        Self { inherited_topics: if self.has_baseline { BTreeMap::new() } else { topics }, ..self }
    }

    /// Notes whether the stream may write announcements now. Only then does a rename cost no read.
    pub fn set_announced(&mut self, is_announced: bool) {
        self.is_announced = is_announced && self.announces;
    }

    /// Must follow each change of the histories' names, topics and ids.
    pub(super) fn index(&mut self) {
        if self.announces {
            self.separate_keys();
            self.routes = Arc::new(Routes::of(&self.tables));
            self.findings_version += 1;
        }
    }

    /// Takes the rules of the source's database.
    pub fn with_types(self, types: TypeRules) -> Self {
        Self { types, ..self }
    }

    /// Forgets the oldest tables that no longer exist, if there are too many. Returns the names whose offsets can be deleted.
    pub fn prune(&mut self) -> Vec<String> {
        let mut gone: Vec<_> = self.tables.iter().filter(|(_, history)| history.is_gone).collect();
        gone.sort_by_key(|(_, history)| std::cmp::Reverse((history.awaits_repair_end, history.revision())));
        let names: Vec<_> = gone.into_iter().skip(MAX_GONE).map(|(name, _)| name.clone()).collect();
        for name in &names {
            self.tables.remove(name);
        }

        self.index();
        names
    }

    /// The offsets of the histories that have changed since the last call, by table name. A name that has lost its history
    /// gets an empty one.
    pub fn take_unstored(&mut self) -> Vec<(String, Map<String, Value>)> {
        let with_offset = |name: String| {
            let offset = self.tables.get(&name).map(History::to_offset).unwrap_or_default();
            (name, offset)
        };
        std::mem::take(&mut self.unstored).into_iter().map(with_offset).collect()
    }

    /// Whether a history has changed since [`Self::take_unstored`].
    pub fn has_unstored(&self) -> bool {
        !self.unstored.is_empty()
    }

    /// The names of the captured tables.
    pub fn captured(&self) -> impl Iterator<Item = &str> {
        self.tables.iter().filter(|(_, history)| !history.is_gone).map(|(name, _)| name.as_str())
    }

    /// Notes that the server may be another one. Only a user may act on what the next scan finds (invariant 15).
    pub fn note_divergence(&mut self) {
        self.has_diverged = true;
    }

    /// Whether a table with this name is captured, or once was.
    pub fn contains(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Whether the source must not resynchronize a table by itself, because its consumers keep rows that it lacks: those of
    /// dropped partitions or of inheriting tables, or possibly those that its server has lost (invariant 15).
    pub fn forbids_resync(&self, name: &str) -> bool {
        let keeps_rows = |history: &History| (self.archives && history.has_archive) || history.inherited_at.is_some();
        self.get(name).is_some_and(|history| keeps_rows(history) || history.doubts().is_open())
    }

    /// The tables that [have exposed rows](History::has_exposed_rows).
    pub fn with_exposed_rows(&self) -> impl Iterator<Item = &str> {
        self.tables.iter().filter(|(_, history)| history.has_exposed_rows).map(|(name, _)| name.as_str())
    }

    /// The tables with a row or a change that the source could not send. A read may fail on the same row.
    pub fn with_omitted_rows(&self) -> impl Iterator<Item = &str> {
        let is_omission =
            |change: &Change| matches!(change.subject, ChangeSubject::Skipped | ChangeSubject::Unsendable);
        let omitting = self.tables.iter().filter(move |(_, history)| history.changes.iter().any(is_omission));
        omitting.map(|(name, _)| name.as_str())
    }

    /// Records an event of the stream. Returns whether the catalog should be scanned soon.
    pub fn streamed(&mut self, name: &str, event: StreamEvent, now_ms: i64) -> bool {
        let routes = Arc::clone(&self.routes);
        let name = routes.named(name).map_or(name, |route| route.name.as_str());

        let is_unsendable = matches!(event, StreamEvent::Unsendable { .. });
        if event == StreamEvent::RepeatedRead || is_unsendable {
            // A source that does not stream never scans, and a new table can have rows before its first scan.
            self.tables.entry(name.to_owned()).or_default();
        }
        if let StreamEvent::Written(facts) = &event
            && self.is_change_log
            && !self.contains(name)
            && self.unscanned.len() < MAX_UNSCANNED
        {
            self.unscanned.entry(name.to_owned()).or_default().note(facts, None);
        }

        let Some(history) = self.tables.get_mut(name).filter(|history| !history.is_gone || is_unsendable) else {
            return matches!(event, StreamEvent::Written(_));
        };
        let had_archive = history.has_archive;
        let has_key = history.has_key();
        let log_repair = self.is_change_log.then_some(if has_key { LogRepair::Compare } else { LogRepair::Resync });
        let is_announcement = match event {
            StreamEvent::Written(facts) => {
                let Some(table) = &history.identity else { return false };
                let mut is_new = self.is_change_log && history.written.note(&facts, Some(table));

                for fact in facts {
                    if let Fact::Column(column, _) = fact
                        && !table.has_column_named(&column)
                    {
                        is_new = true;
                        if history.announced.len() < MAX_NAMES && history.announced.insert(column.clone()) {
                            self.recent.entry(name.to_owned()).or_default().insert(column);
                        }
                    }
                }
                if !is_new {
                    return false;
                }
                true
            }
            StreamEvent::Truncated { position } => {
                let was_exposed = std::mem::take(&mut history.has_exposed_rows);
                if !history.truncate(position) && !was_exposed {
                    return false;
                }
                false
            }
            StreamEvent::RefillBegun => {
                history.truncate(None);
                false
            }
            StreamEvent::PartitionRowChanged => {
                history.has_changed_rows = true;
                if !history.identity.as_ref().is_some_and(Table::lacks_old_values) {
                    return false;
                }
                history.add(Change { log_repair, ..Change::unidentified_rows() }, now_ms);
                false
            }
            StreamEvent::Unlogged(Unlogged::DetachedPartition) if self.archives => {
                history.has_archive = true;
                false
            }
            StreamEvent::SkippedTruncation => {
                let text = "it was truncated, and the source sent no event for that (skipped.operations)";
                history.add(
                    Change {
                        log_repair,
                        ..Change::new(Likely, ChangeSubject::SkippedTruncation, text).removing_rows()
                    },
                    now_ms,
                );
                false
            }
            StreamEvent::KeyUpdated if history.identity.as_ref().is_some_and(|table| table.is_key_deferrable) => {
                let change = Change::new(Likely, ChangeSubject::ShiftedKey, "an update changed its deferrable key");
                history.add(Change { log_repair, ..change }, now_ms);
                false
            }
            StreamEvent::LaterValue if self.is_change_log => {
                history.set_notice(ChangeSubject::LaterValue, Some(LATER_VALUE.to_owned()), now_ms);
                false
            }
            StreamEvent::KeyUpdated | StreamEvent::LaterValue => return false,
            StreamEvent::Unlogged(cause) => {
                let change = Change { log_repair, ..cause.change() };
                history.add(if self.is_change_log { Change { certainty: Likely, ..change } } else { change }, now_ms);
                false
            }
            StreamEvent::Unsendable { cause, is_read: false } => {
                let text = format!("one of its changes could not be sent: {cause}");
                history.add(Change { text, log_repair, ..Unlogged::Skipped.change() }, now_ms);
                false
            }
            // Another read would leave the row out again, so the repair waits for the user.
            StreamEvent::Unsendable { cause, is_read: true } => {
                let text = format!("one of its rows could not be sent: {cause}");
                history.add(Change::new(Likely, ChangeSubject::Unsendable, text), now_ms);
                false
            }
            StreamEvent::RepeatedRead => {
                history.add(Change::new(Notice, ChangeSubject::RepeatedRead, REPEATED_READ), now_ms);
                false
            }
        };

        if self.announces && history.has_archive != had_archive {
            history.findings.add(false);
            self.findings_version += 1;
        }
        self.unstored.insert(name.to_owned());
        is_announcement
    }

    /// Must be called before the catalog is read for a scan.
    pub fn begin_scan(&mut self) {
        self.begun_scan += 1;
        self.recent.clear();

        let known = self.tables.values_mut().map(|history| &mut history.written);
        known.chain(self.unscanned.values_mut()).for_each(Written::begin_scan);
    }

    /// The new columns in `scan` of which only the rows show whether they were filled.
    pub fn columns_to_probe(&self, scan: &Scan) -> BTreeSet<ColumnId> {
        let known = |name: &str| self.tables.get(name)?.identity.as_ref();
        let columns = scan.tables.iter().filter_map(|(name, (_, table))| Some(known(name)?.columns_to_probe(table)));
        columns.flatten().collect()
    }

    /// The relations with a new file in `scan`.
    pub fn files_to_probe(&self, scan: &Scan) -> NewFiles {
        let mut files = NewFiles::default();
        for (name, (_, table)) in &scan.tables {
            if let Some(known) = self.tables.get(name).and_then(|history| history.identity.as_ref()) {
                files.add(known, table);
            }
        }
        files
    }

    /// The ids of the tables and partitions whose changes in `scan` matter only if they have rows.
    pub fn relations_to_probe(&self, scan: &Scan) -> BTreeSet<u64> {
        let changes =
            scan.tables.iter().flat_map(|(name, (_, table))| self.changes(name, self.tables.get(name), table, scan));
        changes.filter_map(|change| change.needs_rows_in).collect()
    }

    /// Records the changes since the last scan. `empty` has the probed relations that have no rows, and `is_selected` says
    /// whether the configuration selects a table name. A change log first calls [`Self::follow_names`].
    pub fn observe(&mut self, scan: &Scan, empty: &BTreeSet<u64>, is_selected: impl Fn(&str) -> bool, now_ms: i64) {
        let mixed_topics = self.mixed_topics(scan);
        let by_id: BTreeMap<_, _> =
            self.tables.values().filter_map(|it| Some((it.identity.as_ref()?.id, it))).collect();

        let mut updated = Vec::new();
        for (name, (named, table)) in &scan.tables {
            let topic = self.topic_of(name, named);
            let seen = Seen { name, topic, table, is_mixed: mixed_topics.contains(topic) };
            let Some(mut history) = self.observed(&seen, scan, empty, now_ms) else { continue };

            history.former_topics = by_id.get(&table.id).map(|it| it.topics_before(topic)).unwrap_or_default();
            history.named_topic = Some(named.clone()).filter(|named| named != topic);
            updated.push((name.clone(), history));
        }
        for (name, known) in self.tables.iter().filter(|(name, _)| !scan.tables.contains_key(*name)) {
            let history = self.missed(known, scan, is_selected(name), now_ms);
            updated.extend(history.map(|history| (name.clone(), history)));
        }

        self.unscanned.retain(|name, written| !scan.tables.contains_key(name) && written.is_newer_than_scan());
        self.inherited_topics.clear();
        self.has_diverged = false;
        self.observed_scan = self.begun_scan;
        self.has_baseline = true;

        if !updated.is_empty() {
            self.unstored.extend(updated.iter().map(|(name, _)| name.clone()));
            self.tables.extend(updated);
            self.index();
        }
    }

    /// The topic of the table with a name whose own topic is `named`.
    fn topic_of<'a>(&'a self, name: &str, named: &'a String) -> &'a String {
        self.tables.get(name).filter(|_| self.announces).map_or(named, |known| known.topic_for(named))
    }

    /// The new history of a table that a scan has found. `None` if nothing has changed.
    fn observed(&self, seen: &Seen<'_>, scan: &Scan, empty: &BTreeSet<u64>, now_ms: i64) -> Option<History> {
        let Seen { name, topic, table, is_mixed } = *seen;
        let known = self.tables.get(name);
        let is_numbered = self.is_announced && self.is_change_log && !self.has_diverged;
        let renamed = known.filter(|_| is_numbered).and_then(|known| RenamedColumns::between(known, table, self.types));
        let compared = renamed.as_ref().map(|renamed| &renamed.history).or(known);

        let matters = |change: &Change| change.needs_rows_in.is_none_or(|relation| !empty.contains(&relation));
        let mut changes = self.changes(name, compared, table, scan);
        changes.retain(matters);
        if is_mixed {
            let text = "its topic also has the rows of a table with a similar name; capture only one of them";
            changes.push(Change::new(Likely, ChangeSubject::Mixed, text));
        }
        if known.is_none() && scan.emptied.contains(&table.id) {
            let text = "rows were written and removed about when its capture began, and its topic may lack their events; \
                        add a new table to the publication in the transaction that creates it";
            changes.push(Change::new(Notice, ChangeSubject::Emptied, text));
        }

        let is_same = |known: &History| {
            let has_news = !known.announced.is_empty() || known.written.awaits_scan();
            known.identity.as_ref() == Some(table) && known.topic == *topic && !has_news
        };
        let ends_archive = !self.archives && known.is_some_and(|known| known.has_archive);
        if changes.is_empty() && !ends_archive && known.is_some_and(is_same) {
            return None;
        }

        let mut history = History { recoveries: self.recoveries, ..compared.cloned().unwrap_or_default() };
        if let Some(written) = self.unscanned.get(name) {
            history.written = written.clone();
        }
        if self.is_change_log {
            changes.extend(history.compare_events(table, scan.resyncs_new, self.types));
        }
        self.archive(&mut history, &mut changes, scan.position);

        if let Some(before) = &mut history.identity {
            *before = scan.probed.applied(before, table).into_owned();
        }
        if self.is_change_log {
            self.plan_log_repairs(&history, table, &mut changes);
            changes.extend(history.upgrade_earlier_files(table, self.types));
        }
        let reports_loss = |change: &Change| {
            change.certainty == Likely && matches!(change.subject, ChangeSubject::Gap | ChangeSubject::Restricted)
        };
        if history.is_republished_as(table) && !changes.iter().any(reports_loss) {
            changes.push(Change::new(Notice, ChangeSubject::Unpublished, LOST_HISTORY));
        }

        // From here on, the history has the names of its events again.
        if let Some((known, renamed)) = known.zip(renamed) {
            history.identity.clone_from(&known.identity);
            history.former.extend(known.former.iter().cloned());
            history.announced_renames.extend(renamed.renames.into_keys());
            changes.extend(renamed.changes.into_iter().filter(matters));
        }
        if self.is_change_log {
            self.note_definition(&mut history, table, now_ms);
        }

        let is_fault = known.is_some_and(|known| is_scan_fault(known, table, &changes));
        for change in changes {
            history.add(change, now_ms);
        }
        if scan.continuity == Continuity::Gap {
            // A wrong server looks like any other loss of rows.
            for change in &mut history.changes {
                change.removes_rows = false;
            }
        }

        history.adopt(topic.clone(), table.clone(), now_ms);
        let recent = self.recent.get(name).into_iter().flatten();
        let recent =
            recent.filter(|column| !table.has_column_named(column) && !history.announced_renames.contains(*column));
        history.announced = recent.cloned().collect();

        let has_other_description = |known: &History| {
            is_redescribed(known, topic, table)
                || known.has_archive != history.has_archive
                || known.former != history.former
                || known.hides_since_ms != history.hides_since_ms
        };
        if self.announces && (is_fault || known.is_none_or(has_other_description)) {
            history.findings.add(is_fault);
        }
        Some(history)
    }

    /// Notes what the readers of a change log have to know about the step from `history` to `table`.
    fn note_definition(&self, history: &mut History, table: &Table, now_ms: i64) {
        if !self.is_announced {
            history.findings.is_inherited |= self.announces;
            history.note_unannounced(table, self.types, now_ms);
        } else if is_redescribed(history, &history.topic, table) {
            history.keep_previous();
        }

        // After starting over, the targets may have rows that an earlier filter or a longer mask has let through.
        let is_first = history.identity.is_none() && !history.is_gone && history.last_announced.version == 0;
        let has_mask = table.rules.as_ref().is_some_and(|rules| !rules.masks.is_empty());
        if self.announces && (history.is_masked_further_in(table) || (is_first && table.row_filter.is_some())) {
            history.hides_since_ms = Some(now_ms);
        }
        if self.announces && is_first && has_mask {
            history.first_masked_ms.get_or_insert(now_ms);
        }
        history.has_exposed_rows |= history.is_hidden_further_in(table);

        // Another server may have given the same id to a table with other columns.
        let is_renumbered = |before: &Table| {
            let is_other = |new: &Column| before.column(new.number).is_none_or(|old| old.name != new.name);
            before.id == table.id && table.columns.iter().any(is_other)
        };
        if self.announces && self.has_diverged && history.identity.as_ref().is_some_and(is_renumbered) {
            history.findings.divergences = history.findings.divergences.wrapping_add(1);
        }
    }

    /// The new history of a name that a scan lacks. `None` if nothing has changed.
    fn missed(&self, known: &History, scan: &Scan, is_selected: bool, now_ms: i64) -> Option<History> {
        if known.is_gone && (is_selected || known.changes.is_empty()) {
            return None;
        }

        let id = known.identity.as_ref().map(|table| table.id);
        let renamed = scan.tables.iter().find(|(_, (_, table))| Some(table.id) == id);
        let text = match renamed {
            Some((new, _)) => format!("it was renamed to {new}, and copies keep its old rows under the old name"),
            None => "it was dropped, renamed or unpublished, and copies keep its old rows".to_owned(),
        };

        let mut history = known.ended();
        let was_member = known.identity.as_ref().is_some_and(|table| !table.memberships.is_empty());
        history.unpublished_id = id.filter(|_| was_member && is_selected && renamed.is_none());
        history.set_notice(ChangeSubject::Gone, is_selected.then_some(text), now_ms);
        if known.is_gone {
            return Some(history);
        }

        // An excluded table gets no notice, but the report of its hold needs a revision that no user has dismissed.
        if known.awaits_repair_end {
            history.last_added = history.revision().max(known.revision().saturating_add(1));
        }

        // Only the tables of the scan get the gap as a change, but this one's copies may have the only good rows too.
        if scan.continuity == Continuity::Gap {
            history.earlier_doubts.last = history.revision();
        }

        history.findings.former_id = id;
        if self.announces {
            history.findings.add(false);
        }
        Some(history)
    }

    /// Applies [`Self::archiving`] to the `changes` that a scan has found at this `position`.
    fn archive(&self, history: &mut History, changes: &mut Vec<Change>, position: u64) {
        if !self.archives {
            changes.extend(std::mem::take(&mut history.has_archive).then(Change::detached_partition));
            history.unannounced.files.names.clear();
        } else if changes.extract_if(.., |change| change.subject == ChangeSubject::DetachedPartition).count() > 0 {
            history.has_archive = true;
            history.archived_at = position;
        }
    }

    /// The topics of a change log that several names map to, if one of those has arrived or left. The rows of a table
    /// that has left stay in the files until the remaining one is read again.
    fn mixed_topics(&self, scan: &Scan) -> BTreeSet<String> {
        if !self.is_change_log {
            return BTreeSet::new();
        }

        let mut names = BTreeMap::<_, BTreeSet<_>>::new();
        let earlier = self.tables.iter().map(|(name, history)| (name, &history.topic));
        for (name, topic) in
            earlier.chain(scan.tables.iter().map(|(name, (named, _))| (name, self.topic_of(name, named))))
        {
            names.entry(topic).or_default().insert(name);
        }

        let was_captured = |name: &str| self.tables.get(name).is_some_and(|history| !history.is_gone);
        let has_moved = |name: &str| was_captured(name) != scan.tables.contains_key(name);
        names.retain(|_, sharing| sharing.len() > 1 && sharing.iter().any(|name| has_moved(name)));
        names.into_keys().cloned().collect()
    }

    /// Decides what corrects a change log after each of the `changes` that lead from `history` to `table`.
    fn plan_log_repairs(&self, history: &History, table: &Table, changes: &mut Vec<Change>) {
        let redefined =
            history.identity.as_ref().filter(|before| is_redefined(before, table, &history.former, self.types));

        // The log has the earlier events even if the table is empty now. A swapped table is resynchronized anyway.
        let is_reported = changes.iter().any(|change| change.certainty >= Likely);
        if !is_reported && redefined.is_some_and(|before| before.id == table.id) {
            changes.push(Change::new(Likely, ChangeSubject::Redefined, "its key or the type of a column changed"));
        }

        let of_table = log_repair::of_table(history.identity.as_ref(), table, &history.former, self.types);
        let converts_key = history.identity.as_ref().is_some_and(|before| log_repair::converts_key(before, table));

        if !self.has_diverged {
            // A copy may be the only one with those rows, and queries may rely on them, so a user decides (invariant 15).
            for change in changes.iter_mut().filter(|change| change.subject != ChangeSubject::InheritedRows) {
                change.log_repair = Some(log_repair::of_change(change, of_table));
                change.removes_rows |= converts_key && change.log_repair == Some(LogRepair::Compare);
            }
        }
    }

    /// What has happened to the name that `table` has now.
    fn changes(&self, name: &str, known: Option<&History>, table: &Table, scan: &Scan) -> Vec<Change> {
        let is_new = known.and_then(|known| known.identity.as_ref()).is_none_or(|before| before.id != table.id);
        let mut changes = match known {
            _ if is_new && scan.resyncs_new && !self.forbids_resync(name) => Vec::new(),
            None => Vec::from_iter(self.has_baseline.then(|| self.arrival(table, scan))),
            Some(History { is_gone: true, .. }) => {
                vec![Change::new(
                    Likely,
                    ChangeSubject::Returned,
                    "it is captured again after it was dropped, renamed or excluded",
                )]
            }
            Some(History { identity: None, .. }) => Vec::new(),
            Some(History { identity: Some(before), .. }) if before.id != table.id => {
                vec![Change::new(Likely, ChangeSubject::Swapped, "another table has taken its name").removing_rows()]
            }
            Some(History { identity: Some(before), former, announced, .. }) => {
                let before = &*scan.probed.applied(before, table);
                let mut changes = diff(before, table, former, &scan.filled, &scan.probed.conditions, self.types);
                if self.is_change_log {
                    limit_detachment(scan.probed.remaining_ranges.get(&table.id), &mut changes);
                    changes.extend(suspect_rewrite(before, table));
                    changes.extend(log_changes(before, table, self.types));
                } else {
                    changes.extend(possible_conversion(before, table));
                }
                if scan.omits_children && before.has_inherited_rows() {
                    changes.push(Change::inherited_rows());
                }

                // The catalog cannot show whether that column was dropped, or lives on under another name.
                let is_recent = |column: &str| self.recent.get(name).is_some_and(|recent| recent.contains(column));
                if let Some(lost) = announced.iter().find(|name| !table.has_column_named(name) && !is_recent(name)) {
                    changes.push(Change::new(
                        if self.is_change_log { Likely } else { Possible },
                        ChangeSubject::Interim,
                        format!("its events had a column {lost} for a while"),
                    ));
                }
                changes
            }
        };
        match scan.continuity {
            Continuity::Streamed => {}
            Continuity::Snapshot => {
                // A snapshot that resumes does not read its finished tables with their new filter.
                let before = known.and_then(|known| known.identity.as_ref());
                let is_refiltered = before.is_some_and(|before| before.refiltering_in(table).is_some());

                for change in changes.iter_mut().filter(|change| change.certainty != Notice && !change.removes_rows) {
                    if !is_refiltered || change.subject != ChangeSubject::Refiltered {
                        change.certainty = Possible;
                    }
                }
            }
            // Such a table has no earlier rows to compare, so it is sent whole.
            Continuity::Gap if self.is_change_log && self.has_baseline && known.is_none() => {
                changes = vec![Change::new(Likely, ChangeSubject::New, "it has appeared during a gap in the stream")];
            }
            Continuity::Gap => {
                changes.push(Change::new(
                    Likely,
                    ChangeSubject::Gap,
                    "some of its changes are missing from the stream",
                ));
            }
        }
        changes
    }

    /// The change for a name that has no history.
    fn arrival(&self, table: &Table, scan: &Scan) -> Change {
        let is_same = |history: &History| history.identity.as_ref().is_some_and(|old| old.id == table.id);
        let change = match self.tables.iter().find(|(_, history)| is_same(history)) {
            Some((old, _)) => Change::new(
                Likely,
                ChangeSubject::New,
                format!("it was renamed from {old}, and its topic lacks the older rows"),
            ),
            None => {
                let certainty = if scan.added_later.contains(&table.id) { Likely } else { Possible };
                Change::new(certainty, ChangeSubject::New, "it had rows when its capture began")
            }
        };
        change.unless_empty(table.id)
    }
}
