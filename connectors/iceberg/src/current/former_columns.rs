//! The columns that a current table still has to drop, in one table property. It is a stored format. Pure.
//!
//! Most are dropped at their announcement, and never stored.

use crate::{config::Settings, datum::is_same_name};
use levada_iceberg::{Field, Schema, TableMetadata};
use levada_table_format::records::TableAnnouncement;
use serde::{Deserialize, Serialize};

pub(crate) const PROPERTY: &str = "levada.former-columns";

/// The columns that the source table has lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FormerColumns {
    /// Their field ids, which no later column of the same name has.
    pub ids: Vec<i32>,
    /// Whether a transform of the sink may give their names to other fields, which only a record shows.
    pub needs_record: bool,
}

impl FormerColumns {
    pub(crate) fn read(metadata: &TableMetadata) -> Self {
        metadata.properties.get(PROPERTY).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Finds an announcement's former fields among the columns of `schema`.
    pub(crate) fn of(announcement: &TableAnnouncement, schema: &Schema, settings: &Settings) -> Self {
        let TableAnnouncement { row, description } = announcement;
        let added = [&settings.added.operation, &settings.added.commit_time, &settings.added.offset];

        let is_used = |column: &Field| {
            let is_same = |name: &str| is_same_name(name, &column.name, settings.keys.case_insensitive);
            added.contains(&&column.name) || row.fields.iter().any(|field| is_same(&field.name))
        };
        let listed = schema.fields.iter().filter(|column| description.former_fields.contains(&column.name));

        let ids = listed.filter(|column| !is_used(column)).map(|column| column.id).collect();
        Self { ids, needs_record: description.is_transformed && !settings.knows_histories }.within(schema)
    }

    /// Those that `schema` still has.
    pub(crate) fn within(mut self, schema: &Schema) -> Self {
        self.ids.retain(|id| schema.field(*id).is_some());
        if self.ids.is_empty() { Self::default() } else { self }
    }

    /// The property's value, unless there is nothing to store.
    pub(crate) fn value(&self) -> Option<String> {
        serde_json::to_string(self).ok().filter(|_| !self.ids.is_empty())
    }
}
