//! The descriptions that a history or a current table stores, and the fields that have their columns. It is a stored format.
//! Pure.
//!
//! Each description holds for a *period*. The columns of the last one have its names in the table, so its records are bound
//! by name. When a period ends, it gets the ids of its fields, which keep their meaning whatever their names become.
//!
//! The descriptions of staged rows are in a second property until those are published, as their schema is not current either.

use crate::{datum::find_column, staging::Staging};
use levada_connector_api as connect;
use levada_iceberg::{Change, Field, Schema, TableMetadata};
use levada_table_format::records::{Descriptions, StoredColumn, StoredDescription, TableAnnouncement};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) const PROPERTY: &str = "levada.descriptions";
const STAGED_PROPERTY: &str = "levada.descriptions.staged";

/// Where a record is in its topic. Unlike its `__offset`, this is the same when it is read again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    pub topic_id: Option<String>,
    pub offset: i64,
}

impl Place {
    fn follows(&self, topic_id: Option<&str>, offset: i64) -> bool {
        self.offset > offset && self.topic_id.as_deref() == topic_id
    }
}

/// An announcement that a task has received.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    pub announcement: TableAnnouncement,
    pub place: Place,
    pub time_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Period {
    /// That of its announcement. `None` if a replay has repeated the period, or the topic has lost that record.
    place: Option<Place>,
    /// By [`StoredColumn::identity`].
    field_ids: BTreeMap<u32, i32>,
}

/// The content of either property.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Described {
    /// Their stored names are those of their own time. [`Self::report`] has today's.
    descriptions: Descriptions,
    /// By [`StoredDescription::offset`].
    periods: BTreeMap<i64, Period>,
    /// The table's highest field id at the last description.
    pub last_field_id: i32,
    /// In the second property, the [`Staging::sequence`] of its rows. The property outlasts a refill that became void.
    staged_sequence: Option<i64>,
}

impl Described {
    /// The descriptions of the published rows, or of those that are written during a `staging`.
    pub(crate) fn read(metadata: &TableMetadata, staging: Option<Staging>) -> Self {
        let parse = |name: &str| serde_json::from_str::<Self>(metadata.properties.get(name)?).ok();
        let staged = staging.and_then(|staging| {
            parse(STAGED_PROPERTY).filter(|staged| staged.staged_sequence == Some(staging.sequence))
        });

        Self { staged_sequence: None, ..staged.or_else(|| parse(PROPERTY)).unwrap_or_default() }
    }

    /// Changes whenever the result of [`Self::read`] may.
    pub(crate) fn digest(metadata: &TableMetadata, staging: Option<Staging>) -> u64 {
        let texts = [PROPERTY, STAGED_PROPERTY].into_iter().filter_map(|name| metadata.properties.get(name));
        let seed = staging.map_or(u64::MAX, |staging| staging.sequence.unsigned_abs());
        texts.fold(seed, |digest, text| xxh3_64_with_seed(text.as_bytes(), digest))
    }

    /// The table property that stores it.
    pub(crate) fn property(mut self, staging: Option<Staging>) -> (String, String) {
        self.staged_sequence = staging.map(|staging| staging.sequence);

        let name = if staging.is_some() { STAGED_PROPERTY } else { PROPERTY };
        (name.to_owned(), serde_json::to_string(&self).unwrap_or_default())
    }

    /// Completes the commit that publishes staged rows.
    pub(crate) fn publish(metadata: &TableMetadata, staging: Staging, change: &mut Change) {
        if metadata.properties.contains_key(STAGED_PROPERTY) {
            change.set_properties.extend([Self::read(metadata, Some(staging)).property(None)]);
            change.remove_properties.push(STAGED_PROPERTY.to_owned());
        }
    }

    /// The descriptions of a table without rows, which has no past. Views compare `position` with those of earlier ones.
    pub(crate) fn first(received: &Received, position: i64) -> Self {
        let mut first = Self::default();
        first.push(first.stored(received, position), Some(received.place.clone()));
        first
    }

    pub(crate) fn list(&self) -> &[StoredDescription] {
        &self.descriptions.list
    }

    /// The description whose names the table has.
    pub(crate) fn present(&self) -> Option<&StoredDescription> {
        self.descriptions.last_with_columns()
    }

    /// Whether the source table is gone.
    pub(crate) fn is_gone(&self) -> bool {
        self.descriptions.last().is_some_and(|last| last.description.is_gone)
    }

    /// The lowest `__offset` that follows all descriptions.
    pub(crate) fn end_position(&self) -> i64 {
        self.descriptions.last().map_or(0, |last| last.offset.saturating_add(1))
    }

    /// The `__offset` of the last description that makes earlier views wrong. Here a renamed column does so too.
    pub(crate) fn outdated_at(&self) -> Option<i64> {
        self.descriptions.outdated_at()
    }

    /// Whether the table has followed a later announcement than this one.
    pub(crate) fn supersedes(&self, received: &Received) -> bool {
        self.has_announcement_after(received.place.offset, received)
    }

    /// A restored topic reuses its offsets, but for newer records.
    fn has_announcement_after(&self, offset: i64, received: &Received) -> bool {
        let topic_id = received.place.topic_id.as_deref();
        self.placed().any(|(stored, place)| place.follows(topic_id, offset) && stored.time_ms >= received.time_ms)
    }

    /// The state after an announcement at the `__offset` `position`, in a table with `schema`. `None` if nothing changes.
    pub(crate) fn following(&self, received: &Received, position: i64, table: Columns<'_>) -> Option<Self> {
        let Place { topic_id, offset } = &received.place;
        let is_superfluous = received.announcement.description.is_gone && self.list().is_empty();
        if is_superfluous || self.has_announcement_after(offset - 1, received) {
            return None;
        }

        let mut kept = self.clone();
        for period in kept.periods.values_mut() {
            period.place.take_if(|lost| lost.follows(topic_id.as_deref(), offset - 1));
        }

        let mut next = kept.clone();
        next.end_period(table);
        next.last_field_id = self.last_field_id.max(table.schema.highest_field_id());
        if next.push(self.stored(received, position.max(self.end_position())), Some(received.place.clone())) {
            return Some(next);
        }
        (kept != *self).then_some(kept)
    }

    /// The description of a record that is read again, if a later one has followed.
    #[inline]
    pub(crate) fn of_replayed(&self, topic_id: Option<&str>, offset: i64) -> Option<&StoredDescription> {
        let last = self.periods.values().rev().find_map(|period| period.place.as_ref())?;
        if !last.follows(topic_id, offset) {
            return None;
        }

        // The records before the first description have its names.
        let (next, _) = self.placed().find(|(_, place)| place.follows(topic_id, offset))?;
        let earlier = self.list().iter().rfind(|stored| stored.offset < next.offset && !stored.description.is_gone);
        earlier.or(self.list().first())
    }

    /// The state of a history that gets its changes from `first` on again, with `base` added to their offsets. It repeats
    /// their periods, so that views find their values.
    pub(crate) fn rewound(&self, first: &Place, base: i64, table: Columns<'_>) -> Option<Self> {
        let topic_id = first.topic_id.as_deref();
        let begun = self.of_replayed(topic_id, first.offset)?;
        let later = self
            .placed()
            .filter(|(stored, place)| stored.offset > begun.offset && place.follows(topic_id, first.offset));
        let later: Vec<_> = later.map(|(stored, place)| (stored, place.offset)).collect();
        if later.last()?.0.columns != self.descriptions.last()?.columns {
            return None;
        }

        let mut next = self.clone();
        next.end_period(table);
        let ended = next.periods.clone();

        for (stored, offset) in [(begun, first.offset)].into_iter().chain(later) {
            let position = base.saturating_add(offset);
            if next.push(StoredDescription { offset: position, ..stored.clone() }, None) {
                next.periods
                    .extend(ended.get(&stored.offset).map(|own| (position, Period { place: None, ..own.clone() })));
            }
        }
        Some(next)
    }

    /// The field that has the values of a period's column.
    pub(crate) fn field<'a>(
        &self,
        period: &StoredDescription,
        column: &StoredColumn,
        table: Columns<'a>,
    ) -> Option<&'a Field> {
        if self.descriptions.last()?.offset == period.offset {
            return table.named(&column.field);
        }

        let id = self.periods.get(&period.offset)?.field_ids.get(&column.identity)?;
        table.schema.fields.iter().find(|field| field.id == *id)
    }

    /// Whether a field has had the values of a described column.
    pub(crate) fn has_described(&self, field: &Field) -> bool {
        self.periods.values().any(|period| period.field_ids.values().any(|id| *id == field.id))
    }

    /// Whether a row has the fields of an earlier description, of which the table has renamed one since.
    pub(crate) fn has_renamed(&self, row: &connect::Schema) -> bool {
        let Some(present) = self.present() else { return false };

        // Two exchanged names differ only in their order.
        let fits = |stored: &&StoredDescription| {
            let mut fields = row.fields.iter();
            !stored.description.is_gone
                && stored.columns.iter().all(|column| fields.any(|field| field.name == column.field))
        };
        let is_renamed = |old: &StoredColumn| present.column(old.identity).is_some_and(|new| new.field != old.field);
        self.list().iter().rfind(fits).is_some_and(|own| own.columns.iter().any(is_renamed))
    }

    /// The descriptions with the names that their columns have in the table now, and without the columns that it lacks.
    pub(crate) fn report(&self, table: Columns<'_>) -> Descriptions {
        let mut reported = self.descriptions.clone();

        for (stored, period) in reported.list.iter_mut().zip(self.list()) {
            stored.columns.retain_mut(|column| {
                let field = self.field(period, column, table);
                field.map(|field| column.stored_as.clone_from(&field.name)).is_some()
            });
        }
        reported
    }

    fn placed(&self) -> impl Iterator<Item = (&StoredDescription, &Place)> {
        self.list().iter().filter_map(|stored| Some((stored, self.periods.get(&stored.offset)?.place.as_ref()?)))
    }

    fn stored(&self, received: &Received, position: i64) -> StoredDescription {
        let mut stored = self.descriptions.following(&received.announcement, position, received.time_ms);
        for column in &mut stored.columns {
            column.stored_as.clone_from(&column.field);
        }
        stored
    }

    fn end_period(&mut self, table: Columns<'_>) {
        let Some(last) = self.descriptions.last() else { return };

        let ids = last.columns.iter().filter_map(|column| Some((column.identity, table.named(&column.field)?.id)));
        self.periods.entry(last.offset).or_default().field_ids = ids.collect();
    }

    fn push(&mut self, stored: StoredDescription, place: Option<Place>) -> bool {
        let position = stored.offset;
        if !self.descriptions.push(stored) {
            return false;
        }

        let first_position = self.list().first().map_or(position, |first| first.offset);
        self.periods.retain(|own, _| *own >= first_position);
        self.periods.insert(position, Period { place, ..Period::default() });
        true
    }
}

/// A table's columns, and how a record's fields find them.
#[derive(Clone, Copy)]
pub(crate) struct Columns<'a> {
    pub schema: &'a Schema,
    pub ignores_case: bool,
}

impl<'a> Columns<'a> {
    pub(crate) fn named(self, field: &str) -> Option<&'a Field> {
        self.schema.fields.get(find_column(&self.schema.fields, field, self.ignores_case)?)
    }
}
