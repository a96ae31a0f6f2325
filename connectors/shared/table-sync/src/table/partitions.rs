//! What a source finds out about new, rewritten and dropped partitions, so that their upkeep does not cost a read of
//! the whole table.

use super::identity::Table;
use levada_connector_api::verify::KeyRange;
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

/// The relations that have another file than at the last scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewFiles {
    /// The new partitions, each with the id of its table.
    pub added: BTreeMap<u64, u64>,
    /// The tables and partitions that had another file, and may be intact.
    pub rewritten: BTreeSet<u64>,
    /// For each table that has lost a partition, the partitions that have been attached all along with the same file.
    pub remaining: BTreeMap<u64, BTreeSet<u64>>,
}

impl NewFiles {
    /// Adds those of one table.
    pub(crate) fn add(&mut self, before: &Table, after: &Table) {
        if before.id != after.id {
            return;
        }

        // Even a harmless rewrite erases the catalog's trace of a new column's default.
        let has_new_column = || after.columns.iter().any(|column| before.column(column.number).is_none());

        for (relation, file) in &after.files {
            match before.files.get(relation) {
                None => _ = self.added.insert(*relation, after.id),
                Some(old) if old != file && !has_new_column() => _ = self.rewritten.insert(*relation),
                Some(_) => {}
            }
        }

        if before.files.keys().any(|relation| !after.files.contains_key(relation)) {
            let remaining = after.files.iter().filter(|(relation, file)| before.files.get(relation) == Some(file));
            self.remaining.insert(after.id, remaining.map(|(relation, _)| *relation).collect());
        }
    }
}

/// What a source's database shows about [`NewFiles`]. The default proves nothing.
#[derive(Clone, Debug, Default)]
pub struct ProbedFiles {
    /// The relations whose new file certainly has the rows that the stream accounts for: a partition that was created as
    /// one, or a relation that was only compacted or moved.
    pub intact: BTreeSet<u64>,
    /// For the other new partitions, the SQL condition that selects their rows from their table.
    pub conditions: BTreeMap<u64, String>,
    /// By the id of its table, a range that [`NewFiles::remaining`] cover without a gap. No lost partition had a row in it.
    pub remaining_ranges: BTreeMap<u64, KeyRange>,
}

impl ProbedFiles {
    /// The part that is about one table.
    pub fn of(&self, table: &Table) -> Self {
        let relations = || table.files.keys().copied();
        let condition = |relation: u64| Some((relation, self.conditions.get(&relation)?.clone()));

        Self {
            intact: relations().filter(|relation| self.intact.contains(relation)).collect(),
            conditions: relations().filter_map(condition).collect(),
            remaining_ranges: self
                .remaining_ranges
                .get(&table.id)
                .map(|range| (table.id, range.clone()))
                .into_iter()
                .collect(),
        }
    }

    /// `before` as if it had had the intact files of `after` all along.
    pub(crate) fn applied<'a>(&self, before: &'a Table, after: &Table) -> Cow<'a, Table> {
        let mut table = Cow::Borrowed(before);
        for (relation, file) in after.files.iter().filter(|(relation, _)| self.intact.contains(relation)) {
            table.to_mut().files.insert(*relation, *file);
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remaining(before: &[(u64, u64)], after: &[(u64, u64)]) -> Option<BTreeSet<u64>> {
        let table = |files: &[(u64, u64)]| Table { id: 1, files: files.iter().copied().collect(), ..Table::default() };

        let mut files = NewFiles::default();
        files.add(&table(before), &table(after));
        files.remaining.remove(&1)
    }

    #[test]
    fn a_new_or_reattached_partition_may_cover_the_rows_of_a_lost_one() {
        let before = [(5, 50), (6, 60), (7, 70)];

        assert_eq!(remaining(&before, &[(6, 60), (7, 71), (8, 80)]), Some([6].into()));
        assert_eq!(remaining(&before, &[(5, 50), (6, 60), (7, 70), (8, 80)]), None);
    }
}
