//! Compares what a change log's events were written with to the next scan of the catalog. Pure.
//!
//! A scan shows only the result of a migration, while the files also have the events from between its statements.

use super::{
    identity::Table,
    renames::Renames,
    type_rules::{TypeKind, TypeRules},
};
use levada_table_format::is_default;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The limits of one table (invariant 9).
const MAX_FACTS: usize = 2048;
const MAX_REPORTED_PARTITIONS: usize = 32;

/// Something that holds for the next events of a table. It is a stored format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fact {
    /// These columns identify their rows, as in [`Table::row_key`].
    Key(BTreeSet<String>),
    /// They have a column with this name and type.
    Column(String, TypeKind),
    /// Some are from the partition with this id.
    Partition(u64),
}

impl Fact {
    fn key_of(table: &Table) -> Self {
        Self::Key(table.row_key().into_iter().map(str::to_owned).collect())
    }

    /// The same with other names for some columns.
    pub fn renamed(&self, renames: &Renames) -> Self {
        let renamed = |name: &String| renames.get(name).unwrap_or(name).clone();
        match self {
            Self::Key(names) => Self::Key(names.iter().map(renamed).collect()),
            Self::Column(name, kind) => Self::Column(renamed(name), *kind),
            Self::Partition(id) => Self::Partition(*id),
        }
    }

    pub(crate) fn holds_for(&self, table: &Table) -> bool {
        match self {
            Self::Key(_) => *self == Self::key_of(table),
            Self::Column(name, kind) => table.column_named(name).is_some_and(|column| column.kind() == *kind),
            Self::Partition(id) => table.files.contains_key(id),
        }
    }

    /// Whether events with it make a query of `table` wrong until they are repaired.
    fn conflicts_with(&self, table: &Table, types: TypeRules) -> bool {
        let Self::Column(name, kind) = self else { return !self.holds_for(table) };
        table.column_named(name).is_some_and(|column| !types.is_readable_as(*kind, column.kind()))
    }
}

/// How the events since the last scan differ from their table.
#[derive(Debug, Default)]
pub(crate) struct Mismatch {
    pub has_other_key: bool,
    /// A column that had a type which readers cannot unite with its present one.
    pub retyped: Option<String>,
    pub has_lost_partition: bool,
    pub lost_columns: BTreeSet<String>,
}

/// How a table's events differ from its identity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Written {
    /// The facts that wait for a scan.
    #[serde(skip_serializing_if = "is_default")]
    pending: BTreeSet<Fact>,
    /// The facts whose repair was requested. A stream that is behind the catalog repeats them, which needs no second one.
    #[serde(skip_serializing_if = "is_default")]
    reported: BTreeSet<Fact>,
    /// The pending ones that may be newer than the running scan.
    #[serde(skip)]
    recent: BTreeSet<Fact>,
    /// How often the source has truncated the topic to send the table's rows again.
    #[serde(rename = "reloads", skip_serializing_if = "is_default")]
    pub(crate) resyncs: u32,
    /// Whether the source has followed the table's renames, or has reported that it may have missed one. Releases up to
    /// 0.6.0 do not store it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) follows_renames: bool,
}

impl Written {
    /// Takes the facts of the next events. Returns whether any of them needs a scan.
    pub(crate) fn note(&mut self, facts: &[Fact], identity: Option<&Table>) -> bool {
        let count = self.pending.len();

        for fact in facts {
            let is_known = self.reported.contains(fact) || identity.is_some_and(|table| fact.holds_for(table));
            if !is_known && self.pending.len() < MAX_FACTS && self.pending.insert(fact.clone()) {
                self.recent.insert(fact.clone());
            }
        }
        self.pending.len() > count
    }

    /// Whether a fact holds for `table`, or has been reported.
    pub(crate) fn is_known(&self, fact: &Fact, table: &Table) -> bool {
        fact.holds_for(table) || self.reported.contains(fact)
    }

    /// Follows the announced renames that lead to `table`. A fact has the names of the last scan, unless it is about a new
    /// column that has taken one of them.
    pub(crate) fn rename(&mut self, renames: &Renames, table: &Table) {
        let renamed = |fact: &Fact| if fact.holds_for(table) { fact.clone() } else { fact.renamed(renames) };
        for facts in [&mut self.pending, &mut self.reported, &mut self.recent] {
            *facts = facts.iter().map(renamed).collect();
        }
    }

    pub(crate) fn begin_scan(&mut self) {
        self.recent.clear();
    }

    pub(crate) fn awaits_scan(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(crate) fn is_newer_than_scan(&self) -> bool {
        !self.recent.is_empty()
    }

    /// Notes the truncation that precedes a read, after which any conflict needs a repair of its own.
    pub(crate) fn resync(&mut self) {
        self.reported.clear();
        self.resyncs = self.resyncs.wrapping_add(1);
    }

    /// Takes a scan that has found `table`. The result omits its differences from `before`, which the scan shows itself.
    pub(crate) fn compare(&mut self, before: Option<&Table>, table: &Table, types: TypeRules) -> Mismatch {
        if let Some(before) = before.filter(|before| *before != table) {
            let columns = before.columns.iter().map(|column| Fact::Column(column.name.clone(), column.kind()));
            let partitions = before.files.keys().filter(|id| **id != before.id).map(|id| Fact::Partition(*id));
            let key = (!before.keeps_key_in(table)).then(|| Fact::key_of(before));
            self.reported.extend(columns.chain(partitions).chain(key));
        }

        let mut mismatch = Mismatch::default();
        for fact in self.pending.extract_if(.., |fact| !self.recent.contains(fact)) {
            match &fact {
                Fact::Column(name, _) if !table.has_column_named(name) => {
                    mismatch.lost_columns.insert(name.clone());
                }
                _ if !fact.conflicts_with(table, types) => {}
                Fact::Key(_) => mismatch.has_other_key = true,
                Fact::Column(name, _) => mismatch.retyped = Some(name.clone()),
                Fact::Partition(_) => mismatch.has_lost_partition = true,
            }
            self.reported.insert(fact);
        }

        self.reported.retain(|fact| fact.conflicts_with(table, types));
        self.forget_oldest();
        mismatch
    }

    /// A forgotten fact costs at most a second repair.
    fn forget_oldest(&mut self) {
        let partitions = self.reported.split_off(&Fact::Partition(0));
        self.reported.extend(partitions.into_iter().rev().take(MAX_REPORTED_PARTITIONS));

        while self.reported.len() > MAX_FACTS {
            self.reported.pop_last();
        }
    }
}
