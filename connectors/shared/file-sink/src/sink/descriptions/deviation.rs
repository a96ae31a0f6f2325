//! Notices that a rename has changed what the transforms do to a row.
//!
//! Transforms select fields by name, and an announcement does not pass them. So only the rows show their effect.

use levada_table_format::records::StoredDescription;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How a table's rows differ from its description.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Deviation {
    /// The fields that a transform has added or renamed. They are bound by name.
    unbound: BTreeSet<String>,
    /// The identities of the columns whose fields a transform has removed or renamed.
    absent: BTreeSet<u32>,
}

impl Deviation {
    /// For a row with these fields, apart from those that the preset adds.
    pub(super) fn of<'a>(stored: &StoredDescription, fields: impl Iterator<Item = &'a str>) -> Self {
        let mut unbound: BTreeSet<_> = fields.map(str::to_owned).collect();
        let absent = stored.columns.iter().filter(|column| !unbound.remove(&column.field));
        let absent = absent.map(|column| column.identity).collect();

        Self { unbound, absent }
    }

    /// Whether the files get other fields than `before` the columns with the identities `renamed` got their new names.
    pub(super) fn differs_from(&self, before: &Self, renamed: &BTreeSet<u32>) -> bool {
        let has_changed = |identity: &u32| self.absent.contains(identity) != before.absent.contains(identity);
        self.unbound != before.unbound || renamed.iter().any(has_changed)
    }
}

/// The identities of the columns that have another field in `next`.
pub(super) fn renamed_columns(previous: &StoredDescription, next: &StoredDescription) -> BTreeSet<u32> {
    let renamed =
        previous.columns.iter().filter(|old| next.column(old.identity).is_some_and(|new| new.field != old.field));
    renamed.map(|column| column.identity).collect()
}
