//! Follows which tables of a change log have never had a row.

use super::{Histories, History};
use crate::idle_tables::Contents;

/// The pause after a query that has shown nothing, as behind a lock or without a privilege.
const RETRY_MS: i64 = 60_000;

impl Histories {
    /// The ids of the tables that may be empty, and that this task has not examined since their last migration.
    pub fn tables_to_examine(&self, now_ms: i64) -> impl Iterator<Item = u64> {
        let is_due = move |(name, history): &(&String, &History)| {
            history.contents != Contents::Rows && self.examine_at_ms.get(*name).is_none_or(|at| *at <= now_ms)
        };
        self.tables.iter().filter(is_due).filter_map(|(_, history)| Some(history.identity.as_ref()?.id))
    }

    /// Takes what a query has found in a table of the last scan. The stream may have shown a row since.
    pub fn note_contents(&mut self, name: &str, contents: Contents, now_ms: i64) {
        let Some(history) = self.tables.get_mut(name).filter(|history| !history.is_gone) else { return };

        let next_ms = if contents == Contents::Unknown { now_ms.saturating_add(RETRY_MS) } else { i64::MAX };
        self.examine_at_ms.insert(name.to_owned(), next_ms);

        if history.contents != Contents::Rows && history.contents != contents {
            history.contents = contents;
            self.unstored.insert(name.to_owned());
        }
    }

    /// Notes that the stream has events of a table.
    pub(super) fn note_events(&mut self, name: &str, now_ms: i64) {
        if self.tables.get(name).is_some_and(|history| matches!(history.contents, Contents::Empty(_))) {
            self.note_contents(name, Contents::Rows, now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Column, Contents, Histories, RowSchemas, Scan, StreamEvent, Table};
    use levada_connector_api::{Schema, SchemaType};
    use std::collections::BTreeSet;

    fn scan(histories: &mut Histories, type_id: u64) -> Vec<u64> {
        let table = Table { id: 7, columns: vec![Column { type_id, ..Column::default() }], ..Table::default() };
        let scan = Scan { tables: [("s.t".to_owned(), ("topic".to_owned(), table))].into(), ..Scan::default() };

        histories.observe(&scan, &BTreeSet::new(), |_| true, 1);
        histories.tables_to_examine(1).collect()
    }

    #[test]
    fn an_empty_table_is_examined_after_each_migration_and_restart_until_it_has_a_row() {
        let empty = Contents::Empty(RowSchemas::new(&Schema::new(SchemaType::Struct), None));
        let mut histories = Histories::default();

        assert_eq!(scan(&mut histories, 1), [7]);
        histories.note_contents("s.t", empty.clone(), 1);
        assert!(scan(&mut histories, 1).is_empty());

        assert_eq!(scan(&mut histories, 2), [7]);
        histories.note_contents("s.t", empty.clone(), 1);

        let mut histories = Histories::load(histories.take_unstored());
        assert_eq!(histories.tables["s.t"].contents, empty);
        assert_eq!(scan(&mut histories, 2), [7]);

        // The query has ended before the row's commit.
        histories.streamed("s.t", StreamEvent::Written(Vec::new()), 2);
        histories.note_contents("s.t", empty, 1);
        assert_eq!(histories.tables["s.t"].contents, Contents::Rows);
        assert!(scan(&mut histories, 3).is_empty());
    }
}
