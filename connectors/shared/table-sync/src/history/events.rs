//! Keeps a history in step with what its change log contains, as opposed to what the catalog shows.

use super::{History, MAX_CHANGES, Previous, previous};
use crate::{
    change::{Certainty::Likely, Change, ChangeSubject, diff::is_redefined, earlier_files::unfollowed_renames},
    row_filter::Refiltering,
    table::{
        identity::{Column, Table},
        type_rules::TypeRules,
    },
};
use levada_table_format::records::Description;

impl History {
    /// The table as it was before its first announced change, with what is known about still earlier events. Once that is
    /// announced, this is the present table. `None` if its definition is not stored.
    ///
    /// An offset does not have its table's name, the order of its key, or the kinds of its masks. So the name is empty, the key
    /// is in the order of its numbers, and each mask is [`MaskKind::Constant`]. The only types are `json`, `json[]` and `text`.
    pub fn previous_description(&self) -> Option<Description> {
        previous::describe(self)
    }

    /// Keeps the table of the unannounced events, which a change is about to replace.
    pub(super) fn keep_previous(&mut self) {
        if self.findings.is_inherited && self.last_announced.version == 0 && self.previous.is_none() {
            self.previous = Previous::of(self).map(Box::new);
        }
    }

    pub(super) fn has_unchecked_rename(&self) -> bool {
        !self.former_topics.is_empty() && !self.written.follows_renames
    }

    /// Whether the earlier events of this name may have rows that the filter of `table` rejects. That of a table that was gone
    /// is forgotten.
    fn is_narrowed_in(&self, table: &Table) -> bool {
        match &self.identity {
            Some(before) => before.refiltering_in(table) == Some(Refiltering::Narrower),
            None => self.is_gone && table.row_filter.is_some(),
        }
    }

    /// Whether `table` has a mask, an exclusion or a row filter that the earlier events of this name may lack.
    pub(super) fn is_hidden_further_in(&self, table: &Table) -> bool {
        // An omitted column is not among a table's columns.
        let mut omitted = table.rules.iter().flat_map(|rules| &rules.omitted);
        let before = self.identity.as_ref().filter(|before| before.rules.is_some() && before.id == table.id);

        self.is_masked_further_in(table)
            || before.is_some_and(|before| omitted.any(|number| before.column(*number).is_some()))
    }

    /// The same without exclusions, which a description shows by itself.
    pub(super) fn is_masked_further_in(&self, table: &Table) -> bool {
        if self.is_narrowed_in(table) {
            return true;
        }

        let mut masked = table.columns.iter().filter(|column| table.mask_of(column).is_some());

        // The masks of a table that was gone are forgotten. Earlier releases have stored none.
        let Some(before) = self.identity.as_ref().filter(|before| before.rules.is_some()) else {
            return self.is_gone && masked.next().is_some();
        };

        masked.any(|new| is_remasked(before, table, new) || self.former.contains(&new.name))
    }

    /// Whether the rules hide the same of its renamed `table` as before. Otherwise that table must begin in a topic without
    /// the earlier values (invariant 16).
    pub(super) fn has_rules_of(&self, table: &Table) -> bool {
        let Some(before) = &self.identity else { return false };

        let keeps_mask =
            |new: &Column| before.column(new.number).is_none_or(|old| before.mask_of(old) == table.mask_of(new));
        table.columns.iter().all(keeps_mask) && !self.is_hidden_further_in(table)
    }

    /// Takes a truncation, and returns whether that changes anything.
    pub(super) fn truncate(&mut self, position: Option<u64>) -> bool {
        // A partition may have been filled and dropped after a statement that is older than the scan (invariant 15).
        let ends_archive = self.has_archive && position.is_none_or(|position| position >= self.archived_at);
        if ends_archive {
            self.has_archive = false;
            self.archived_at = 0;
        }

        // After a statement in a backlog, the requested repairs are still due.
        let is_resync = position.is_none();
        if is_resync {
            self.written.resync();
        }

        let ends_inheritance = self.inherited_at.take().is_some();
        ends_archive || is_resync || ends_inheritance
    }

    /// The changes that only the events since the last scan show, given the `table` of the next one.
    pub(super) fn compare_events(&mut self, table: &Table, resyncs_new: bool, types: TypeRules) -> Vec<Change> {
        let before = self.identity.as_ref();
        let mismatch = self.written.compare(before, table, types);

        let is_resynced = resyncs_new && before.is_none_or(|before| before.id != table.id);

        // The stream does not show a partition's replica identity, and may be ahead of the scan or behind it.
        let has_unidentified_rows = match (before.is_some_and(Table::lacks_old_values), table.lacks_old_values()) {
            (false, true) => self.has_changed_rows,
            (true, false) => true,
            _ => false,
        };

        let mut changes = Vec::new();
        if !is_resynced && table.lacks_old_values() && before.is_some_and(|before| before.log.is_none()) {
            let text = "its updates and deletes from before the upgrade may lack the values that identify their rows";
            changes.push(Change::new(Likely, ChangeSubject::Unchecked, text));
        }
        if mismatch.has_other_key {
            changes.push(Change::new(Likely, ChangeSubject::Mismatched, "its events had another key for a while"));
        }
        if !is_resynced {
            let retyped = |name| {
                Change::new(Likely, ChangeSubject::Mismatched, format!("column {name} had another type for a while"))
            };
            changes.extend(mismatch.retyped.as_ref().map(retyped));
            changes.extend(mismatch.has_lost_partition.then(Change::detached_partition));
            changes.extend(has_unidentified_rows.then(Change::unidentified_rows));
        }

        // Readers unite the old rows of a table without a key as a whole, including its former columns.
        let has_other_rows = table.row_key().is_empty() && !mismatch.lost_columns.is_empty();
        if mismatch.has_other_key || mismatch.retyped.is_some() || has_other_rows {
            self.unannounced.redefine(!mismatch.has_other_key);
        }
        self.former.extend(mismatch.lost_columns);
        changes
    }

    /// Takes the first scan after a release up to 0.3.0. Returns the notices about archived values that a query cannot find.
    pub(super) fn upgrade_earlier_files(&mut self, table: &Table, types: TypeRules) -> Vec<Change> {
        let Some(before) = self.identity.as_ref().filter(|before| before.log.is_none() && table.log.is_some()) else {
            return Vec::new();
        };

        self.unannounced.files.upgrade(before, &self.changes, self.changes.len() >= MAX_CHANGES, types);
        if self.has_archive { unfollowed_renames(before, &self.changes) } else { Vec::new() }
    }

    /// Takes a migration to `table` that no announcement describes. Only this tells a query where the table's past begins.
    pub(super) fn note_unannounced(&mut self, table: &Table, types: TypeRules, now_ms: i64) {
        if self.is_superseded_by(table) || self.is_narrowed_in(table) {
            self.unannounced.files.superseded_ms = Some(now_ms);
        }
        if self.has_reused_name_in(table) {
            self.unannounced.files.name_reused_ms = Some(now_ms);
        }

        // The columns of a dropped table with this name are forgotten.
        let redefined = self.identity.as_ref().filter(|before| is_redefined(before, table, &self.former, types));
        if redefined.is_some() || self.is_gone {
            self.unannounced.redefine(redefined.is_some_and(|before| before.keeps_key_in(table)));
        }

        let kind = |table: &Table, name: &str| table.column_named(name).map(Column::kind);
        let before = self.identity.as_ref().unwrap_or(table);
        self.unannounced.files.conversions.retain(|name, _| kind(before, name) == kind(table, name));
    }

    /// Whether `table` is resynchronized because its earlier events have another key or mask, or another column under some name.
    fn is_superseded_by(&self, table: &Table) -> bool {
        // The key and the masks of a table that was gone are forgotten.
        let Some(before) = &self.identity else { return self.is_gone };

        !before.keeps_key_in(table)
            || table.columns.iter().any(|new| self.former.contains(&new.name))
            || (before.rules.is_some() && table.columns.iter().any(|new| is_remasked(before, table, new)))
    }

    /// Whether earlier events have the values of another column under the name of one in `table`.
    fn has_reused_name_in(&self, table: &Table) -> bool {
        let Some(before) = &self.identity else { return false };

        table.columns.iter().any(|new| match before.column_named(&new.name) {
            Some(old) => before.id == table.id && old.number != new.number,
            None => self.former.contains(&new.name),
        })
    }
}

/// Whether the earlier events have a column of `table` with another mask. A query finds earlier values by the column's
/// name, which may have been that of a clear one (invariant 16).
fn is_remasked(before: &Table, table: &Table, new: &Column) -> bool {
    let itself = before.column(new.number).filter(|_| before.id == table.id);

    itself.into_iter().chain(before.column_named(&new.name)).any(|old| before.mask_of(old) != table.mask_of(new))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Histories, Scan};
    use serde_json::json;
    use std::collections::BTreeSet;

    /// Its third column has a mask.
    fn table(columns: &[(i32, &str)]) -> Table {
        let columns: Vec<_> = columns.iter().map(|(number, name)| json!({"number": number, "name": name})).collect();
        serde_json::from_value(json!({"columns": columns, "rules": {"masks": {"3": 7}}})).unwrap()
    }

    /// Observes tables by their names and ids. Those from id 10 on are partitioned.
    fn observe(histories: &mut Histories, tables: &[(&str, u64)]) {
        let entry = |&(name, id): &(&str, u64)| {
            let files = [(if id < 10 { id } else { id + 100 }, 1)].into();
            (name.to_owned(), (format!("p.{name}"), Table { id, files, ..Table::default() }))
        };
        let scan = Scan { tables: tables.iter().map(entry).collect(), resyncs_new: true, ..Scan::default() };

        histories.observe(&scan, &BTreeSet::new(), |_| true, 1);
    }

    /// Starts from the stored form of `histories`, and returns the tables that get a repair.
    fn restart(histories: &mut Histories, announces_schemas: bool) -> Vec<String> {
        let stored = histories.tables.iter().map(|(name, history)| (name.clone(), history.to_offset()));
        *histories = Histories::load(stored).of_change_log(true);

        histories.report_unfollowed_renames(announces_schemas, 2);
        let reported = histories.take_unstored().into_iter().map(|(name, _)| name).collect();
        histories.mark_renames_followed();
        reported
    }

    #[test]
    fn an_upgrade_repairs_once_the_tables_of_renames_that_the_server_has_not_announced() {
        let cases = [(true, &["s.events", "s.visits"][..]), (false, &["new.moved", "s.events", "s.visits"][..])];

        for (announces_schemas, expected) in cases {
            let mut histories = Histories::default().of_change_log(true);
            observe(&mut histories, &[("s.events", 10), ("s.kept", 11), ("s.plain", 1), ("old.moved", 2)]);
            observe(
                &mut histories,
                &[("s.visits", 10), ("s.kept", 11), ("s.other", 1), ("new.moved", 2), ("s.events", 3)],
            );

            assert_eq!(restart(&mut histories, announces_schemas), expected);
            assert!(restart(&mut histories, announces_schemas).is_empty());
        }
    }

    #[test]
    fn a_masked_column_that_takes_the_name_of_a_clear_one_supersedes_the_past() {
        let both = History { identity: Some(table(&[(2, "email"), (3, "next")])), ..History::default() };
        let mut dropped = both.clone();
        dropped.adopt(String::new(), table(&[(3, "next")]), 0);

        for history in [both, dropped] {
            assert!(history.is_superseded_by(&table(&[(3, "email")])));
            assert!(history.is_hidden_further_in(&table(&[(3, "email")])));
            assert!(!history.is_superseded_by(&table(&[(3, "address")])));
            assert!(!history.is_hidden_further_in(&table(&[(3, "address")])));
        }
    }
}
