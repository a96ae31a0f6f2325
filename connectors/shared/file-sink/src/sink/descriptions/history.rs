//! What a folder knows about its table's columns at each position, and how records change that. It is a stored format.
//!
//! A position is a value of `__offset`. A record at or before the last description is replayed, and changes nothing.

use super::{
    deviation::{Deviation, renamed_columns},
    renames::{Renamer, Renames},
    summary::Summary,
    taken_names,
};
use levada_connector_api::cluster::BASE_STEP;
use levada_table_format::records::{Descriptions, StoredDescription, TableAnnouncement};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeSet, HashMap},
    mem,
    ops::Range,
    sync::Arc,
};

/// The most bytes that are read of a history (invariant 9). Two descriptions of the widest table fit.
pub(in crate::sink) const MAX_HISTORY_BYTES: u64 = 8 << 20;

/// The columns of one table's folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::sink) struct History {
    pub descriptions: Descriptions,
    /// The position from which the files need a resynchronization, because they could not follow a column.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<i64>,
    /// The topic of the last description.
    topic_id: Option<String>,
    /// What is known about a history that the target has lost, until the next description.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<Summary>,
    /// That of the last rows. It is omitted while there is none, unless the table is transformed.
    #[serde(skip_serializing_if = "Option::is_none")]
    deviation: Option<Deviation>,
    /// The identities of the columns that were renamed after those rows.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    unchecked_renames: BTreeSet<u32>,
}

/// How the records under one description are written.
#[derive(Debug, Default)]
pub(in crate::sink) struct Period {
    /// `None` if all columns are stored under their present names.
    renames: Option<Arc<Renames>>,
    /// The present fields of the renamed columns, by each name that they have been stored under.
    pub fields: HashMap<String, String>,
    /// The position from which earlier views are wrong.
    pub outdated_at: Option<i64>,
    /// Whether the source no longer captures the table.
    pub is_gone: bool,
}

impl Period {
    pub(in crate::sink) fn renamer(&self) -> Option<Renamer> {
        self.renames.clone().map(Renamer::new)
    }
}

impl History {
    /// A damaged history counts as a missing one.
    pub(in crate::sink) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }

    pub(super) fn encode(&self) -> Arc<[u8]> {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// The history with which a sink continues in a folder with this `base`. `committed` is what its offset says.
    pub(in crate::sink) fn continued(
        found: Option<Self>,
        committed: Option<Summary>,
        topic_id: Option<String>,
        base: i64,
    ) -> Self {
        // If the target record was removed, the positions may begin again.
        let is_usable = |position: i64, found: &Self| {
            let fits_folder = position < base || (found.topic_id == topic_id && position - base < BASE_STEP);
            fits_folder && committed.is_none_or(|committed| committed.position <= position)
        };
        let found = found.filter(|found| found.last_position().is_none_or(|position| is_usable(position, found)));

        let history = found.or_else(|| committed.map(Self::after_loss)).unwrap_or_default();
        Self { topic_id, ..history }
    }

    /// Nothing says any more what a mask has hidden since, so the past begins at the next description (invariant 16).
    fn after_loss(lost: Summary) -> Self {
        Self {
            descriptions: Descriptions { is_trimmed: true, ..Descriptions::default() },
            gap: lost.has_renames.then_some(lost.position),
            lost: Some(lost),
            ..Self::default()
        }
    }

    pub(super) fn summary(&self) -> Option<Summary> {
        Summary::of(&self.descriptions).or(self.lost)
    }

    fn last_position(&self) -> Option<i64> {
        self.descriptions.last().map(|last| last.offset)
    }

    fn is_replayed(&self, position: i64) -> bool {
        self.last_position() >= Some(position)
    }

    pub(super) fn announce(&mut self, announcement: &TableAnnouncement, position: i64, time_ms: i64) {
        if self.is_replayed(position) {
            return;
        }

        let mut next = self.descriptions.following(announcement, position, time_ms);
        if taken_names::avoid(&self.descriptions, &mut next) {
            self.gap = Some(position);
        } else if taken_names::replaces_dropped_column(&self.descriptions, &next) {
            self.gap.get_or_insert(position);
        }
        self.note_renames(&next);

        if let Some(lost) = self.lost.take_if(|_| !next.description.is_gone) {
            self.descriptions.trimmed_outdated_at = Some(position);
            if !lost.is_continued_by(&next) {
                self.gap.get_or_insert(position);
            }
        }
        self.descriptions.push(next);
    }

    /// Like [`Self::announce`], for a folder that has never had a row. No name is in use there, and no past can be shown, so
    /// only the last description is kept.
    pub(super) fn announce_before_first_row(&mut self, announcement: &TableAnnouncement, position: i64, time_ms: i64) {
        let mut next = self.descriptions.following(announcement, position, time_ms);
        use_present_names(&mut next);

        if !self.descriptions.push(next) || announcement.description.is_gone {
            return;
        }

        let descriptions = Descriptions {
            trimmed_outdated_at: self.descriptions.outdated_at(),
            list: Vec::from_iter(self.descriptions.list.pop()),
            is_trimmed: false,
            last_identity: self.descriptions.last_identity,
        };
        *self = Self { descriptions, topic_id: self.topic_id.take(), ..Self::default() };
    }

    /// Has the next row show what the transforms make of the columns that `next` renames.
    fn note_renames(&mut self, next: &StoredDescription) {
        let Some(previous) = self.descriptions.last_with_columns() else { return };
        let renamed = renamed_columns(previous, next);
        if renamed.is_empty() || (self.deviation.is_none() && !next.description.is_transformed) {
            return;
        }

        if self.deviation.is_some() || !previous.description.is_transformed {
            self.deviation.get_or_insert_default();
            self.unchecked_renames.extend(renamed);
        } else if self.descriptions.list.first().is_some_and(|first| first.description.earlier.is_some()) {
            // All rows are from an earlier release, which has not noted their fields.
            self.gap.get_or_insert(next.offset);
        }
    }

    /// Takes the fields of the first row after a description or a restart, apart from those that the preset adds.
    pub(super) fn check_fields<'a>(&mut self, position: i64, fields: impl Iterator<Item = &'a str>) {
        let Some(last) = self.descriptions.last().filter(|last| last.offset <= position) else { return };
        let deviation = Deviation::of(last, fields);

        let renamed = mem::take(&mut self.unchecked_renames);
        if !renamed.is_empty() && self.deviation.as_ref().is_some_and(|before| deviation.differs_from(before, &renamed))
        {
            self.gap = Some(last.offset);
        }

        let is_noted = last.description.is_transformed || deviation != Deviation::default();
        self.deviation = is_noted.then_some(deviation);
    }

    /// Ends a gap. No earlier row counts after a truncation, so all columns can get their present names there.
    pub(super) fn truncate(&mut self, position: i64, time_ms: i64) {
        if self.is_replayed(position) || self.gap.take_if(|gap| *gap < position).is_none() {
            return;
        }
        let Some(mut next) = self.descriptions.last().cloned() else { return };

        use_present_names(&mut next);
        self.repeat(next, position, time_ms);
    }

    /// Returns to the description before the position `lost`, from which on a restore has lost the topic's records. The
    /// restored source continues from there, without another announcement.
    pub(super) fn restore(&mut self, lost: i64, position: i64, time_ms: i64) {
        if let Some(restored) = self.descriptions.at(lost.saturating_sub(1)).cloned() {
            self.repeat(restored, position, time_ms);
        }
    }

    fn repeat(&mut self, mut stored: StoredDescription, position: i64, time_ms: i64) {
        stored.description.earlier = None;
        self.descriptions.push(StoredDescription { offset: position, time_ms, ..stored });
    }

    /// The positions that have the same description as this one.
    pub(super) fn range_at(&self, position: i64) -> Range<i64> {
        let start = self.descriptions.at(position).map_or(i64::MIN, |stored| stored.offset);
        let next = self.descriptions.list.iter().find(|stored| stored.offset > position);

        start..next.map_or(i64::MAX, |next| next.offset)
    }

    /// `old_row` is the field that has the row before an update.
    pub(super) fn period_at(&self, position: i64, old_row: &str) -> Period {
        let Some(stored) = self.descriptions.at(position) else { return Period::default() };
        let earlier = self.descriptions.list.iter().take_while(|earlier| earlier.offset <= position);

        // Of the columns that have had one name, the last counts.
        let columns = earlier.flat_map(|earlier| &earlier.columns);
        let identities: HashMap<_, _> = columns.map(|column| (&column.stored_as, column.identity)).collect();
        let fields = identities.into_iter().filter_map(|(name, identity)| {
            let field = &stored.column(identity)?.field;
            (field != name).then(|| (name.clone(), field.clone()))
        });

        Period {
            renames: Renames::of(&self.descriptions, stored, old_row).map(Arc::new),
            fields: fields.collect(),
            outdated_at: self.descriptions.outdated_by(position),
            is_gone: stored.description.is_gone,
        }
    }
}

fn use_present_names(stored: &mut StoredDescription) {
    for column in &mut stored.columns {
        column.stored_as.clone_from(&column.field);
    }
}
