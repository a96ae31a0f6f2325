//! With `preset=changes`, keeps the histories under the names that their tables have at the stream's position.
//!
//! The lineages show each rename at its statement, long before a scan can. So a plan finds its topic by its name alone.

use super::lineage::Lineages;
use crate::binlog::TableName;
use levada_table_sync::{Histories, Scan, Table, history::KeptTopic};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

/// What has happened when the histories followed the names.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Moves {
    /// The old and the new name of each table that has kept its topic.
    pub kept: Vec<(String, String)>,
    /// The same for each topic that has passed to another table.
    pub taken: Vec<(String, String)>,
    /// The tables that have lost their topics, and so have to be read.
    pub displaced: Vec<TableName>,
}

/// The tables at the stream's position, with the topics of their names. A `newcomer` need not have a lineage.
pub(super) fn scan(
    lineages: &Lineages,
    histories: &Histories,
    newcomer: Option<&TableName>,
    named_topic: impl Fn(&TableName) -> Arc<str>,
) -> Scan {
    let mut scan = Scan::default();
    let mut add =
        |name: &TableName, table| scan.tables.insert(name.to_string(), (named_topic(name).to_string(), table));
    let with_id = |id| Table { id, ..Table::default() };

    if let Some(name) = newcomer {
        add(name, with_id(u64::MAX));
    }

    for (name, lineage) in lineages.iter().filter(|(_, lineage)| lineage.id != 0) {
        let former = histories.routes().with_id(lineage.id).filter(|route| route.name != name.to_string());
        let table = match former {
            None => with_id(lineage.id),
            // Its changes have gone elsewhere, or its new name hides more. So it must not be recognized.
            Some(_) if lineage.has_joined => with_id(u64::MAX - lineage.id),
            Some(route) => {
                let identity = histories.get(&route.name).and_then(|history| history.identity.clone());
                identity.unwrap_or_else(|| with_id(lineage.id))
            }
        };
        add(name, table);
    }
    scan
}

/// Moves the histories to the names of such a `scan`, and marks the tables that have to be read.
pub(super) fn follow(
    lineages: &mut Lineages,
    histories: &mut Histories,
    scan: &Scan,
    approved: &BTreeSet<KeptTopic>,
) -> Moves {
    let before = Arc::clone(histories.routes());
    let captured = histories.iter().filter(|(_, history)| !history.is_gone);
    let former_names: HashMap<_, _> = captured.map(|(name, history)| (history.topic.clone(), name.clone())).collect();

    histories.follow_names(scan, approved);

    let mut moves = Moves::default();
    for (name, history) in histories.iter().filter(|(_, history)| !history.is_gone) {
        // An earlier release may have given one topic to several tables.
        let has_moved = before.named(name).is_none_or(|route| route.name != *name);
        let Some(former) = former_names.get(&history.topic).filter(|_| has_moved) else { continue };

        let ids = history.identity.as_ref().zip(scan.tables.get(name));
        let is_kept = ids.is_some_and(|(known, (_, table))| known.id == table.id);
        let pairs = if is_kept { &mut moves.kept } else { &mut moves.taken };
        pairs.push((former.clone(), name.clone()));
    }

    for (name, lineage) in lineages.iter().filter(|(_, lineage)| lineage.id != 0 && !lineage.has_joined) {
        let has_topic = histories.routes().with_id(lineage.id).is_some_and(|route| route.name == name.to_string());
        if !has_topic && before.with_id(lineage.id).is_some() {
            moves.displaced.push(name.clone());
        }
    }
    for name in &moves.displaced {
        lineages.update(name, |lineage| lineage.has_joined = true);
    }
    moves
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(table: &str) -> TableName {
        TableName { database: "d".to_owned(), table: table.to_owned() }
    }

    struct Log {
        lineages: Lineages,
        histories: Histories,
    }

    impl Log {
        /// A source that has scanned these tables.
        fn with(tables: &[&str]) -> Self {
            let histories = Histories::default().of_change_log(true).announcing(true);
            let mut log = Self { lineages: Lineages::default(), histories };
            log.histories.set_announced(true);

            for table in tables {
                log.lineages.create(&name(table), true, 1);
            }
            log.histories.observe(&log.scan(), &BTreeSet::new(), |_| true, 1);
            log
        }

        fn scan(&self) -> Scan {
            scan(&self.lineages, &self.histories, None, |name| name.table.as_str().into())
        }

        /// Applies one statement.
        fn rename(&mut self, pairs: &[(&str, &str)], is_approved: bool) -> Moves {
            for (from, to) in pairs {
                self.lineages.rename(&name(from), Some(&name(to)), true, 1);
            }

            let scan = self.scan();
            let approved = if is_approved { self.histories.kept_topics(&scan) } else { BTreeSet::new() };
            follow(&mut self.lineages, &mut self.histories, &scan, &approved)
        }

        /// A table's topic, and whether the table is read.
        fn state<'a>(&'a self, table: &'a str) -> (&'a str, bool) {
            let topic = self.histories.routes().topic(None, &format!("d.{table}"), table);
            (topic.unwrap_or(table), self.lineages.get(&name(table)).unwrap().has_joined)
        }
    }

    #[test]
    fn renamed_tables_keep_their_topics_without_a_read() {
        let mut log = Log::with(&["a", "x"]);

        let moves = log.rename(&[("a", "b"), ("x", "y"), ("b", "c")], true);

        assert_eq!(moves.kept, [("d.a".to_owned(), "d.c".to_owned()), ("d.x".to_owned(), "d.y".to_owned())]);
        assert_eq!([log.state("c"), log.state("y")], [("a", false), ("x", false)]);
    }

    #[test]
    fn a_swap_leaves_the_topic_with_the_name_in_one_statement_or_in_two() {
        let pairs = [("t", "old"), ("ghost", "t")];

        for size in [1, 2] {
            let mut log = Log::with(&["t", "ghost"]);
            for statement in pairs.chunks(size) {
                log.rename(statement, true);
            }

            assert_eq!([log.state("t"), log.state("old")], [("t", true), ("old", true)], "{size}");
        }
    }

    #[test]
    fn a_table_that_has_left_its_topic_does_not_return_to_it_before_the_scan() {
        let mut log = Log::with(&["a"]);

        assert_eq!(log.rename(&[("a", "b")], false).displaced, [name("b")]);
        assert_eq!(log.rename(&[("b", "c")], true), Moves::default());
        assert_eq!(log.state("c"), ("c", true));
    }
}
