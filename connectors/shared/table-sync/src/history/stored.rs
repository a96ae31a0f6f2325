//! The history of one table name, and its form as a source offset.

use super::{
    announced::{Announced, Findings},
    names::Names,
    unannounced::{Previous, Unannounced},
};
use crate::{
    change::{
        Certainty::{self, Notice},
        Change, ChangeSubject,
        doubts::Doubts,
        log_repair,
        restore_suspicion::{RestoreSuspicion, SuspicionKind},
    },
    table::{
        identity::Table,
        renames::{self, Renames},
        revision::Revision,
        written::Written,
    },
};
use levada_table_format::is_default;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The member of a source partition that names the table whose history it stores.
pub const TABLE_KEY: &str = "levada_table";

/// The limits of one history (invariant 9).
pub const MAX_CHANGES: usize = 16;

pub(super) const MAX_NAMES: usize = 256;

/// An offset must fit one record. A larger identity is not stored, so it is compared only while the task runs.
const MAX_OFFSET_BYTES: usize = 512 << 10;

/// The omitted columns that a notice names.
const NAMED_OMISSIONS: usize = 5;

/// What is known of one table name. The worker reads the members that have a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// Its topic before transforms.
    #[serde(rename = "levada_topic")]
    pub topic: String,
    /// The topic that its present name would have, if it has kept another one. Releases up to 0.6.0 do not store it.
    #[serde(skip_serializing_if = "is_default")]
    pub named_topic: Option<String>,
    /// The names that its table has left without leaving the topic. Those releases do not store it either.
    #[serde(rename = "table_names", skip_serializing_if = "is_default")]
    pub names: Names,
    /// See [`TableRecord::topic_key`](crate::TableRecord::topic_key). `None` if that is its name, as in those releases.
    #[serde(rename = "levada_topic_key", skip_serializing_if = "is_default")]
    pub kept_key: Option<String>,
    /// Its recent changes without row events.
    #[serde(rename = "levada_changes", skip_serializing_if = "is_default")]
    pub changes: Vec<Change>,
    /// The revision of the last change, even if that change has been removed. Earlier releases do not store it.
    #[serde(rename = "levada_revision", skip_serializing_if = "is_default")]
    pub last_added: Revision,
    /// The doubts whose changes may be gone. `Self::doubts` adds the others. Earlier releases do not store it.
    #[serde(rename = "levada_doubts", skip_serializing_if = "is_default")]
    pub earlier_doubts: Doubts,
    /// Whether no captured table has this name now.
    #[serde(rename = "levada_gone", skip_serializing_if = "is_default")]
    pub is_gone: bool,
    /// `None` if the table is gone, or if its identity was too large to store.
    #[serde(skip_serializing_if = "is_default")]
    pub identity: Option<Table>,
    /// The names of dropped and renamed columns.
    #[serde(skip_serializing_if = "is_default")]
    pub former: BTreeSet<String>,
    /// The former names of the columns that still exist. Earlier releases do not store it.
    #[serde(skip_serializing_if = "is_default")]
    pub renames: Renames,
    /// Those of the `former` names whose columns an announcement has continued under another one.
    #[serde(skip_serializing_if = "is_default")]
    pub announced_renames: BTreeSet<String>,
    /// The names that the stream has used since the last scan, and that the identity lacks.
    #[serde(skip_serializing_if = "is_default")]
    pub announced: BTreeSet<String>,
    /// While no table has this name, the id of the one that has left the publication although it is still selected.
    #[serde(skip_serializing_if = "is_default")]
    pub unpublished_id: Option<u64>,
    /// While no captured table has this name, whether another table has it that is yet to be published. Earlier releases do
    /// not store it.
    #[serde(skip_serializing_if = "is_default")]
    pub has_successor: bool,
    /// Whether its change logs keep the rows of dropped partitions as an archive. A truncation ends that.
    #[serde(rename = "levada_archived", skip_serializing_if = "is_default")]
    pub has_archive: bool,
    /// The [`Scan::position`](super::Scan::position) at which a partition was last found to be dropped.
    #[serde(skip_serializing_if = "is_default")]
    pub archived_at: u64,
    /// The revision that has reported the rows of inheriting tables in its copies. A truncation ends that.
    #[serde(rename = "levada_inherited", skip_serializing_if = "is_default")]
    pub inherited_at: Option<Revision>,
    /// Whether its change logs show what a later mask, exclusion or row filter hides. Its next truncation takes effect at once
    /// (invariant 16).
    #[serde(skip_serializing_if = "is_default")]
    pub has_exposed_rows: bool,
    /// See [`Description::hides_since_ms`](levada_table_format::records::Description::hides_since_ms).
    #[serde(skip_serializing_if = "is_default")]
    pub hides_since_ms: Option<i64>,
    /// When it was first captured, if it had a mask then. That counts as `hides_since_ms` for a truncating mask.
    #[serde(skip_serializing_if = "is_default")]
    pub first_masked_ms: Option<i64>,
    /// Whether its sinks keep the previous table until the worker sends a [`RepairEnd`](crate::RepairEnd). That outlasts
    /// the table.
    #[serde(rename = "levada_withheld", skip_serializing_if = "is_default")]
    pub awaits_repair_end: bool,
    /// How a change log's events differ from the identity.
    #[serde(skip_serializing_if = "is_default")]
    pub written: Written,
    /// How a query reads the events that have had no announcement.
    #[serde(flatten)]
    pub unannounced: Unannounced,
    /// The table of those events, while its first change is not announced. Releases up to 0.6.0 do not store it.
    #[serde(skip_serializing_if = "is_default")]
    pub previous: Option<Box<Previous>>,
    /// What its topic has to be told. Releases up to 0.6.0 do not store it.
    #[serde(skip_serializing_if = "is_default")]
    pub findings: Findings,
    /// What its topic has been told. 0.6.0 stores only whether the table has had rows, as `contents`.
    #[serde(alias = "contents", deserialize_with = "Announced::deserialize_stored")]
    #[serde(skip_serializing_if = "is_default")]
    pub last_announced: Announced,
    /// The topics that the table has left, each with the highest number of its columns then. A later rule has to hide what
    /// it has sent there too (invariant 16). Earlier releases do not store it.
    #[serde(skip_serializing_if = "is_default")]
    pub former_topics: BTreeMap<String, i32>,
    /// Whether the running task has seen [`StreamEvent::PartitionRowChanged`](crate::change::StreamEvent::PartitionRowChanged).
    #[serde(skip)]
    pub has_changed_rows: bool,
    /// See [`Histories::note_recoveries`](super::Histories::note_recoveries).
    #[serde(skip_serializing_if = "is_default")]
    pub recoveries: u16,
    /// See [`Histories::mark_raised_identities`](super::Histories::mark_raised_identities).
    #[serde(skip_serializing_if = "is_default")]
    pub has_raised_identity: bool,
}

impl History {
    pub(crate) fn has_key(&self) -> bool {
        self.identity.as_ref().is_some_and(|table| !table.row_key().is_empty())
    }

    /// The revision of its last change.
    pub fn revision(&self) -> Revision {
        self.changes.iter().map(|change| change.revision).fold(self.last_added, Revision::max)
    }

    pub(crate) fn doubts(&self) -> Doubts {
        self.earlier_doubts.including(&self.changes)
    }

    /// The table that [`Self::previous_description`] describes.
    pub fn previous_table(&self) -> Option<&Table> {
        self.previous.as_ref().map(|previous| &previous.table).or(self.identity.as_ref())
    }

    /// Whether some of its unannounced events may have another key than the last of them.
    pub fn may_have_other_unannounced_key(&self) -> bool {
        self.unannounced.is_redefined && !self.unannounced.is_only_retyped
    }

    /// Its topic, given the one of its table's name. That changes with `topic.delimiter`.
    pub(super) fn topic_for<'a>(&'a self, named: &'a String) -> &'a String {
        if self.named_topic.as_ref() == Some(named) { &self.topic } else { named }
    }

    /// Whether its topic has yet to get an announcement or an end marker.
    pub(crate) fn is_announcement_due(&self) -> bool {
        let Announced { changes, is_partial, is_held, .. } = self.last_announced;
        self.findings.changes != changes || is_partial || is_held
    }

    /// Whether its table is gone, and it protects no rows that only the copies may have (invariant 15).
    pub(crate) fn can_be_forgotten(&self) -> bool {
        let protects_rows = self.has_archive || self.inherited_at.is_some() || self.doubts().is_open();
        self.is_gone && !protects_rows && !self.reserves_topic() && !self.has_successor && !self.is_announcement_due()
    }

    /// Whether its table was renamed before it went. The targets then have its last rows under the later name, and an
    /// unrelated table that got the topic would replace them (invariant 15).
    pub(super) fn reserves_topic(&self) -> bool {
        self.is_gone && self.named_topic.is_some() && self.names.first.is_some()
    }

    /// What remains once no table has its name.
    pub(crate) fn ended(&self) -> Self {
        Self {
            topic: self.topic.clone(),
            named_topic: self.named_topic.clone(),
            names: self.names.clone(),
            kept_key: self.kept_key.clone(),
            hides_since_ms: self.hides_since_ms,
            last_added: self.revision(),
            earlier_doubts: self.doubts(),
            is_gone: true,
            has_archive: self.has_archive,
            inherited_at: self.inherited_at,
            awaits_repair_end: self.awaits_repair_end,
            findings: self.findings,
            last_announced: self.last_announced.clone(),
            ..Self::default()
        }
    }

    /// Records a change under the next revision.
    pub fn add(&mut self, change: Change, now_ms: i64) {
        self.last_added = now_ms.max(self.revision().saturating_add(1));
        if change.subject == ChangeSubject::InheritedRows {
            self.inherited_at = Some(self.last_added);
        }

        self.earlier_doubts = self.doubts();

        let is_replaced = |old: &mut Change| log_repair::supersedes(&change, old);
        let replaced = self.changes.extract_if(.., is_replaced).last();
        let earlier_scope = replaced.as_ref().map(|old| (old.revision, old.scope.clone()));
        let scope = change.scope.clone().map(|scope| scope.succeeding(earlier_scope, self.last_added));
        let earlier_range = replaced.map(|old| (old.revision, old.unaffected));
        let unaffected = change.unaffected.clone().map(|range| range.succeeding(earlier_range, self.last_added));

        if self.changes.len() >= MAX_CHANGES
            && let Some((least, _)) = self.changes.iter().enumerate().min_by_key(|(_, old)| old.certainty)
        {
            self.changes.remove(least);
        }
        self.changes.push(Change {
            revision: self.last_added,
            scope,
            unaffected,
            needs_rows_in: None,
            keeps_rows: false,
            ..change
        });
    }

    /// The former topics of its table, once that has `topic`.
    pub(super) fn topics_before(&self, topic: &str) -> BTreeMap<String, i32> {
        let numbers = self.identity.iter().flat_map(|table| &table.columns).map(|column| column.number);

        let mut topics = self.former_topics.clone();
        if topics.len() >= MAX_NAMES {
            topics.pop_first();
        }
        topics.insert(self.topic.clone(), numbers.max().unwrap_or(0));
        topics.remove(topic);
        topics
    }

    /// Whether `table` is the one that it describes, and has left its publication in between.
    pub(super) fn is_republished_as(&self, table: &Table) -> bool {
        let Some(before) = &self.identity else { return self.unpublished_id == Some(table.id) };

        // Another column list or row filter explains a new entry.
        if before.filter_hash != table.filter_hash {
            return false;
        }

        let are_known = !before.memberships.is_empty() && !table.memberships.is_empty();
        before.id == table.id && are_known && before.memberships.is_disjoint(&table.memberships)
    }

    /// Sets or removes a notice. An unchanged one keeps its time, so that it stays dismissed.
    pub(crate) fn set_notice(&mut self, subject: ChangeSubject, text: Option<String>, now_ms: i64) {
        match text {
            None => self.changes.retain(|old| old.subject != subject),
            Some(text) if self.changes.iter().any(|old| old.subject == subject && old.text == text) => {}
            Some(text) => self.add(Change::new(Notice, subject, text), now_ms),
        }
    }

    /// Takes a table's new identity.
    pub(crate) fn adopt(&mut self, topic: String, table: Table, now_ms: i64) {
        if let Some(before) = &self.identity {
            self.renames = renames::follow(&self.renames, before, &table);
        }
        if self.is_gone || self.identity.as_ref().is_some_and(|before| before.id != table.id) {
            self.names.first = None;
            self.announced_renames.clear();
        }

        let names = self.identity.take().into_iter().flat_map(|old| old.columns).map(|column| column.name);
        self.former.extend(names);
        self.announced.clear();
        self.unpublished_id = None;
        self.has_successor = false;
        self.findings.former_id = None;
        self.former.retain(|name| !table.has_column_named(name));
        while self.former.len() > MAX_NAMES {
            self.former.pop_first();
        }
        self.renames.retain(|name, _| self.former.contains(name));
        self.announced_renames.retain(|name| self.former.contains(name));

        let mut omitted: Vec<_> = table.omissions.iter().take(NAMED_OMISSIONS).cloned().collect();
        omitted.extend((table.omissions.len() > NAMED_OMISSIONS).then(|| "further columns are omitted too".to_owned()));
        let deferrable = "its key is deferrable, so a statement that exchanges or shifts keys can lose rows in a copy; make the \
                          key NOT DEFERRABLE";
        self.set_notice(ChangeSubject::Gone, None, now_ms);
        self.set_notice(ChangeSubject::OmittedColumns, (!omitted.is_empty()).then(|| omitted.join("; ")), now_ms);
        self.set_notice(ChangeSubject::DeferrableKey, table.is_key_deferrable.then(|| deferrable.to_owned()), now_ms);
        (self.topic, self.identity, self.is_gone) = (topic, Some(table), false);
    }

    pub(crate) fn to_offset(&self) -> Map<String, Value> {
        match serde_json::to_value(self).unwrap_or_default() {
            offset if self.identity.is_some() && offset.to_string().len() > MAX_OFFSET_BYTES => {
                Self { identity: None, ..self.clone() }.to_offset()
            }
            Value::Object(offset) => offset,
            _ => Map::new(),
        }
    }

    /// Records the worker's conclusion, and returns whether that has changed the table's doubts.
    pub(crate) fn take_suspicion(&mut self, suspicion: &RestoreSuspicion, certainty: Certainty, now_ms: i64) -> bool {
        let before = self.doubts();
        let revision = suspicion.revision.min(self.revision());

        match suspicion.kind {
            SuspicionKind::Restore if suspicion.is_among(&self.changes) => {}
            SuspicionKind::Restore => self.add(Change::suspected_restore(certainty), now_ms),
            SuspicionKind::ExtraRows => self.earlier_doubts.last = before.last.max(revision),
            SuspicionKind::Withdrawn => self.earlier_doubts.resolved = before.resolved.max(revision),
        }
        self.doubts() != before
    }
}
