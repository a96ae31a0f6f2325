//! Decides whether a change log's task has scanned the renames from before a verification's barrier. Pure.
//!
//! No stream shows a rename without a row. Until the scan, the targets have the table and its columns under their former
//! names, and a comparison would find neither.

use crate::catalog::TableIdentity;
use levada_connector_api::SourceOffset;
use levada_table_sync::history::History;
use serde::Deserialize;
use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
};

/// The OID of a table, the number of one of its columns or else `None`, and the name of that.
type Name = (u64, Option<i32>, String);

/// The names of the verified tables at a barrier.
pub(super) struct BarrierNames {
    /// By OID and column number.
    present: BTreeMap<(u64, Option<i32>), String>,
    /// Whether the run has chosen its tables by name, and so does not find a renamed one.
    is_partial: bool,
    /// The former names that the task still had at the first check. Any that it stores later may be newer than the barrier.
    outdated: OnceCell<BTreeSet<Name>>,
}

impl BarrierNames {
    pub(super) fn new(tables: &[TableIdentity], is_partial: bool) -> Self {
        let mut present = BTreeMap::new();
        for table in tables {
            present.insert((table.oid, None), format!("{}.{}", table.schema, table.name));
            present.extend(table.columns.iter().map(|column| ((table.oid, Some(column.number)), column.name.clone())));
        }

        Self { present, is_partial, outdated: OnceCell::new() }
    }

    /// Whether the offsets of the tables, by name, still have a name that was replaced before the barrier.
    pub(super) fn are_outdated_in(&self, histories: &BTreeMap<String, SourceOffset>) -> bool {
        if self.outdated.get().is_some_and(BTreeSet::is_empty) {
            return false;
        }

        let mut stored = BTreeSet::new();
        for (name, offset) in histories {
            let Some(table) = History::deserialize(offset).ok().and_then(|history| history.identity) else { continue };

            stored.insert((table.id, None, name.clone()));
            stored.extend(table.columns.into_iter().map(|column| (table.id, Some(column.number), column.name)));
        }
        self.are_outdated(&stored)
    }

    fn are_outdated(&self, stored: &BTreeSet<Name>) -> bool {
        let is_replaced = |(oid, number, name): &&Name| match self.present.get(&(*oid, *number)) {
            Some(present) => present != name,
            None => self.is_partial && number.is_none(),
        };

        !self.outdated.get_or_init(|| stored.iter().filter(is_replaced).cloned().collect()).is_disjoint(stored)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_barrier_waits_for_earlier_renames_and_for_no_later_one() {
        let names =
            |table: &str, column: &str| BTreeSet::from([(1, None, table.to_owned()), (1, Some(2), column.to_owned())]);
        let barrier = || BarrierNames {
            present: names("s.b", "y").into_iter().map(|(oid, number, name)| ((oid, number), name)).collect(),
            is_partial: false,
            outdated: OnceCell::new(),
        };

        assert!(!barrier().are_outdated(&names("s.b", "y")));

        for stored in [names("s.a", "y"), names("s.b", "x")] {
            let barrier = barrier();
            assert!(barrier.are_outdated(&stored));
            assert!(!barrier.are_outdated(&names("s.c", "z")));
        }
    }
}
