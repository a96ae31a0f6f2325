//! A table's history, as the worker reads it from a source's offsets.

use super::stored::Review;
use crate::{
    change::{Certainty, Change, ChangeSubject, doubts::Doubts},
    history::{History, TABLE_KEY},
    source::{Phase, TableCopy},
    table::{revision::Revision, topic_names::key_of_topic},
};
use levada_connector_api::{Diagnostic, SourceOffset, SourcePartition};
use serde::Deserialize;
use std::sync::Arc;

/// What a source's offset says about one table.
#[derive(Clone, Debug, Default)]
pub struct TableRecord {
    /// The `topic.prefix` under which it was stored.
    pub server: String,
    /// The table's qualified name.
    pub table: String,
    /// Its topic before transforms.
    pub topic: String,
    /// Whether no captured table has that name any more.
    pub is_gone: bool,
    /// The topic that its present name would have, if it has kept another one.
    pub named_topic: Option<String>,
    /// Its [`Self::topic_key`], if its topic has had a table with another name, or its name has had another topic.
    pub kept_key: Option<String>,
    /// The qualified names that it has had in this topic. Other tables may have them now.
    pub former_names: Vec<String>,
    /// Those of them that no table with another topic can have yet.
    pub freed_names: Vec<String>,
    /// The database's id of the table, also if that is gone. A gone table was renamed if a captured one has its id.
    pub id: Option<u64>,
    /// Whether its topic has yet to get an announcement or an end marker.
    pub is_announcement_due: bool,
    /// Whether its source would act on a [`ForgetTables`](crate::ForgetTables).
    pub can_be_forgotten: bool,
    /// See [`History::has_successor`].
    pub has_successor: bool,
    /// The revision of its last change.
    pub revision: Revision,
    /// Its history, if a migration has changed the query that rebuilds it from a change log.
    pub migrated: Option<Arc<History>>,
    /// Whether its topic is known to have had no event, because the table has always been empty.
    pub is_unwritten: bool,
    /// Whether its topic is known to have had one.
    pub has_events: bool,
    /// The version of its last announcement, or 0 if it has had none.
    pub announced_version: u64,
    /// How often its source has truncated its topic to send its rows again.
    pub resyncs: u32,
    /// Whether a key is known to identify its rows.
    pub has_key: bool,
    /// Whether it is known to have none.
    pub is_keyless: bool,
    /// See [`History::has_exposed_rows`].
    pub has_exposed_rows: bool,
    /// See [`History::awaits_repair_end`].
    pub awaits_repair_end: bool,
    /// Whether its change logs keep the rows of dropped partitions as an archive.
    pub has_archive: bool,
    /// See [`History::inherited_at`].
    pub inherited_at: Option<Revision>,
    /// Whether its source read it with the tables that inherit from it at the last scan.
    pub is_read_with_children: bool,
    /// The log position of a mirror's last read, if the topic and `changes` account for all rows since.
    pub followed_since: Option<u64>,
    /// See `TableCopy::was_complete`.
    pub was_complete: bool,
    /// See `TableCopy::has_deferred_change`.
    pub has_deferred_change: bool,
    /// See [`History::earlier_doubts`].
    pub earlier_doubts: Doubts,
    /// Its changes without row events, open or not.
    pub changes: Vec<Change>,
}

impl TableRecord {
    /// The server and the table that a source partition names.
    pub fn key(partition: &SourcePartition) -> Option<(String, String)> {
        let table = partition.get(TABLE_KEY)?.as_str()?;
        Some((partition.get("server")?.as_str()?.to_owned(), table.to_owned()))
    }

    /// The name and the topic of the table that an offset is about. Unlike [`Self::parse`], this copies nothing.
    pub fn name_and_topic<'a>(partition: &'a SourcePartition, offset: &'a SourceOffset) -> Option<(&'a str, &'a str)> {
        let table = partition.get(TABLE_KEY).filter(|_| !offset.is_empty())?.as_str()?;
        Some((table, offset.get("levada_topic").and_then(|topic| topic.as_str()).unwrap_or_default()))
    }

    /// The ids of the partitions that the last scan has found, given a table's offset.
    pub fn partitions(offset: &SourceOffset) -> Vec<u64> {
        let Some(table) = History::deserialize(offset).ok().and_then(|history| history.identity) else {
            return Vec::new();
        };
        table.files.into_keys().filter(|relation| *relation != table.id).collect()
    }

    /// `None` if the offset is not about a table. A history that has moved or was forgotten leaves an empty one.
    pub fn parse(partition: &SourcePartition, offset: &SourceOffset) -> Option<Self> {
        let (server, table) = Self::key(partition).filter(|_| !offset.is_empty())?;
        let history = History::deserialize(offset).ok()?;
        let migrated =
            (history.unannounced.is_redefined || !history.former.is_empty()).then(|| Arc::new(history.clone()));
        let has_key = history.has_key();
        let is_keyless = !has_key && history.identity.is_some();
        let has_exposed_rows = history.has_exposed_rows;
        let awaits_repair_end = history.awaits_repair_end;
        let is_unwritten = history.last_announced.has_events == Some(false);
        let has_events = history.last_announced.has_events == Some(true);
        let announced_version = history.last_announced.version;
        let is_announcement_due = history.is_announcement_due();
        let can_be_forgotten = history.can_be_forgotten();
        let has_successor = history.has_successor;
        let revision = history.revision();
        let earlier_doubts = history.earlier_doubts;
        let is_read_with_children = history.identity.as_ref().is_some_and(|table| table.has_inherited_rows());
        let id = history.identity.as_ref().map(|table| table.id).or(history.findings.former_id);
        let former_names = history.names.all().map(str::to_owned).collect();
        let freed_names = history.names.freed().map(str::to_owned).collect();
        let History { topic, named_topic, kept_key, is_gone, has_archive, inherited_at, changes, written, .. } =
            history;
        let copy = TableCopy::from_offset(offset.clone());
        let was_complete = copy.was_complete();
        let has_deferred_change = copy.has_deferred_change;
        let is_following = copy.phase() == Phase::Following && !copy.awaits_scan();
        let followed_since = is_following.then(|| copy.read.map_or(0, |read| read.until));
        Some(Self {
            server,
            table,
            topic,
            is_gone,
            named_topic,
            kept_key,
            former_names,
            freed_names,
            id,
            is_announcement_due,
            can_be_forgotten,
            has_successor,
            revision,
            migrated,
            is_unwritten,
            has_events,
            announced_version,
            resyncs: written.resyncs,
            has_key,
            is_keyless,
            has_exposed_rows,
            awaits_repair_end,
            has_archive,
            inherited_at,
            is_read_with_children,
            followed_since,
            was_complete,
            has_deferred_change,
            earlier_doubts,
            changes,
        })
    }

    /// The tables among a source's offsets.
    pub fn all(stored: &[(SourcePartition, SourceOffset)]) -> impl Iterator<Item = Self> {
        stored.iter().filter_map(|(partition, offset)| Self::parse(partition, offset))
    }

    /// The key of all that the worker keeps about its topic. No rename changes it, and a table that takes the topic inherits it.
    ///
    /// Outside a mirror it is spelled as the name under which the topic began. That is the key of releases up to 0.6.0, so their
    /// state needs no conversion, and their workers share it during an upgrade. It is never a name to show.
    pub fn topic_key(&self, is_mirror: bool) -> String {
        if is_mirror { key_of_topic(&self.topic) } else { self.kept_key.as_ref().unwrap_or(&self.table).clone() }
    }

    /// Whether it has had this name in its topic, or has it now.
    pub fn has_had_name(&self, name: &str) -> bool {
        self.table == name || self.former_names.iter().any(|former| former == name)
    }

    /// The ids that a report about this table has had under its former names.
    pub fn former_ids(&self, report: &Diagnostic) -> impl Iterator<Item = String> {
        self.former_names.iter().map(move |name| report.clone().with_table(name).id())
    }

    /// Whether a report about this table is among the `dismissals`, under any of its names.
    pub fn is_dismissed(&self, report: &Diagnostic, dismissals: &[String]) -> bool {
        dismissals.contains(&report.id()) || self.former_ids(report).any(|id| dismissals.contains(&id))
    }

    /// Whether its topic has had announcements and no event, so that a sink misses no row if retention deletes its records.
    pub fn has_only_announcements(&self) -> bool {
        self.is_unwritten && self.announced_version > 0
    }

    /// Whether a keyed sink can keep its rows during a refill, if the source and the sink support that.
    pub fn keeps_rows_in_refill(&self) -> bool {
        self.has_key && !self.has_exposed_rows
    }

    /// Whether it has changes, open or not.
    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Whether `own`, the source's review, leaves any of its changes open.
    pub fn is_open(&self, own: &Review) -> bool {
        self.open_changes(own).chain(self.notices(own)).chain(self.holds(own)).next().is_some()
    }

    /// How sure it is that its copies are wrong. Once the rows were sent again, only a comparison is missing.
    pub fn doubt(&self, own: &Review) -> Option<Certainty> {
        let certainty =
            |change: &Change| if change.revision > own.sent { change.certainty } else { Certainty::Possible };
        self.open_changes(own).map(certainty).max()
    }

    /// The revision of the last gap in the source's stream.
    pub fn last_gap(&self) -> Option<Revision> {
        self.changes.iter().filter(|change| change.subject == ChangeSubject::Gap).map(|change| change.revision).max()
    }

    /// The revision of its last new mask or narrower row filter, or 0.
    pub fn last_hiding(&self) -> Revision {
        let hides =
            |change: &&Change| change.exposes_rows || matches!(change.subject, ChangeSubject::RemaskedColumn(_));
        self.changes.iter().filter(hides).map(|change| change.revision).max().unwrap_or(0)
    }

    /// Whether it is gone because the configuration leaves it out. Any other table that is gone has a notice.
    pub fn is_deselected(&self) -> bool {
        self.is_gone && !self.changes.iter().any(|change| change.subject == ChangeSubject::Gone)
    }

    /// Its last gaps, suspected restores and holds, open or not.
    pub fn doubts(&self) -> Doubts {
        self.earlier_doubts.including(&self.changes)
    }

    fn after(&self, revision: Revision) -> impl Iterator<Item = &Change> {
        self.changes.iter().filter(move |change| change.revision > revision)
    }

    /// The changes that a resynchronization would correct, and that are neither dismissed nor corrected.
    pub fn open_changes(&self, own: &Review) -> impl Iterator<Item = &Change> {
        let sent = Some(own.sent).filter(|_| self.followed_since.is_some());
        self.after(own.settled.max(own.dismissed)).filter(move |change| {
            change.certainty != Certainty::Notice && !(change.only_adds_values && Some(change.revision) <= sent)
        })
    }

    /// The notices that are not dismissed.
    pub fn notices(&self, own: &Review) -> impl Iterator<Item = &Change> {
        self.after(own.dismissed).filter(|change| change.certainty == Certainty::Notice && !change.needs_confirmation)
    }

    /// The changes for which the source holds the table. Neither a dismissal nor an equal copy lifts a hold.
    pub fn holds(&self, own: &Review) -> impl Iterator<Item = &Change> {
        self.after(own.sent).filter(|change| change.needs_confirmation)
    }
}
