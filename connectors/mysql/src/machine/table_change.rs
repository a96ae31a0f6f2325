//! What a statement or a skipped change does to a table.

use crate::binlog::TableName;
use std::collections::BTreeMap;

/// What has happened to a table, which need not be captured, besides changes of single rows.
#[derive(Clone, Debug)]
pub(super) enum TableChange {
    Created(TableName),
    /// `moves_rows` means that rows came or went without events, as with `DROP PARTITION`.
    Altered {
        table: TableName,
        moves_rows: bool,
    },
    /// A swap of two tables is two renames in one statement.
    Renamed {
        from: TableName,
        to: TableName,
    },
    Truncated(TableName),
    /// Its files were written again, with the same columns and rows.
    Rebuilt(TableName),
    Dropped(TableName),
    DatabaseDropped(String),
    /// Changes of this table, or of any, were skipped because the binlog does not have their rows.
    Unlogged(Option<TableName>),
}

impl TableChange {
    /// The kind and the table of its schema change record.
    pub(super) fn announced(&self) -> Option<(&'static str, &TableName)> {
        match self {
            Self::Created(table) => Some(("CREATE", table)),
            Self::Altered { table, .. } | Self::Renamed { to: table, .. } => Some(("ALTER", table)),
            Self::Dropped(table) => Some(("DROP", table)),
            Self::Truncated(_) | Self::Rebuilt(_) | Self::DatabaseDropped(_) | Self::Unlogged(_) => None,
        }
    }

    pub(super) fn concerns(&self, database: &str, table: &str) -> bool {
        let is = |name: &TableName| name.database == database && name.table == table;
        match self {
            Self::Created(name) | Self::Altered { table: name, .. } | Self::Truncated(name) | Self::Dropped(name) => {
                is(name)
            }
            Self::Renamed { from, to } => is(from) || is(to),
            Self::DatabaseDropped(dropped) => dropped == database,
            Self::Rebuilt(_) | Self::Unlogged(_) => false,
        }
    }
}

/// Removes the renames of a `RENAME TABLE IF EXISTS` that have done nothing. `is_known` has the tables before the statement.
///
/// A table without a lineage may exist all the same. But the statement would have failed if its new name was taken.
pub(super) fn remove_void_renames(changes: &mut Vec<TableChange>, is_known: impl Fn(&TableName) -> bool) {
    let mut changed = BTreeMap::new();

    changes.retain(|change| {
        let TableChange::Renamed { from, to } = change else { return true };
        let exists = |name: &TableName| changed.get(name).copied().unwrap_or_else(|| is_known(name));

        let has_table = exists(from);
        if !has_table && exists(to) {
            return false;
        }

        changed.insert(from.clone(), false);
        changed.insert(to.clone(), has_table);
        true
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conditional_rename_to_a_taken_name_has_done_nothing() {
        let name = |table: &str| TableName { database: "d".to_owned(), table: table.to_owned() };
        let remaining = |pairs: &[(&str, &str)]| {
            let renamed = |(from, to): &(&str, &str)| TableChange::Renamed { from: name(from), to: name(to) };
            let mut changes = pairs.iter().map(renamed).collect();

            remove_void_renames(&mut changes, |name| name.table == "t");
            changes.len()
        };

        assert_eq!(remaining(&[("a", "t")]), 0);
        assert_eq!(remaining(&[("uncaptured", "u")]), 1);
        assert_eq!(remaining(&[("t", "old"), ("ghost", "t")]), 2);
        assert_eq!(remaining(&[("t", "u"), ("t", "u")]), 1);
    }
}
