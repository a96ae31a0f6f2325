//! All known tables, and how names pass between them.

use super::{
    column::{Column, SeenColumn},
    rules::Rules,
    table::{Name, SeenTable, Table, live},
};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The names that a table remembers, and the dropped tables that are remembered (invariant 9).
const MAX_NAMES: usize = 64;
const MAX_GONE: usize = 1000;

/// The tables by their ids.
#[derive(Debug, Default)]
pub(super) struct Tables {
    pub by_id: BTreeMap<u64, Table>,
    /// The last table that had each name.
    holders: HashMap<Name, u64>,
    /// The tables to which the present rules were applied.
    checked: BTreeSet<u64>,
    /// The tables that have changed since they were stored, and those that have an offset.
    pub changed: BTreeSet<u64>,
    pub stored: BTreeSet<u64>,
}

impl Tables {
    pub(super) fn restore(&mut self, id: u64, table: Table) {
        self.holders.extend(table.held.iter().map(|(name, _)| (name.clone(), id)));
        self.by_id.insert(id, table);
        self.stored.insert(id);
    }

    /// The last table that had a name.
    pub(super) fn holder(&self, name: &Name) -> Option<&Table> {
        self.by_id.get(self.holders.get(name)?)
    }

    /// The id of the table that has a name now.
    pub(super) fn current(&self, name: &Name) -> Option<u64> {
        self.holder(name).filter(|table| table.name == *name && !table.is_gone).and(self.holders.get(name).copied())
    }

    /// Like [`Self::current`], but assigns an id to an unknown table.
    pub(super) fn ensure(&mut self, name: &Name, rules: &Rules) -> u64 {
        self.current(name).unwrap_or_else(|| {
            let id = self.by_id.keys().next_back().map_or(1, |last| last.saturating_add(1));
            self.rename(id, name, rules);
            id
        })
    }

    pub(super) fn update(&mut self, id: u64, change: impl FnOnce(&mut Table)) {
        let table = self.by_id.entry(id).or_default();
        let before = table.clone();
        change(table);
        self.changed.extend((*table != before).then_some(id));
    }

    /// The excluded name that keeps a table out of the capture under `name`. A name that has had a table keeps its own state: an
    /// excluded work table that replaces a captured one is captured.
    pub(super) fn excluded_as(&self, id: Option<u64>, name: &Name, rules: &Rules) -> Option<Name> {
        let is_excluded = |name: &&Name| rules.excludes(name.parts());
        if let Some(holder) = self.holder(name) {
            return holder.held.iter().find(|(held, _)| held == name)?.1.as_ref().filter(is_excluded).cloned();
        }
        let table = self.by_id.get(&id?)?;
        table.excluded_as.iter().chain([&table.name]).find(is_excluded).cloned()
    }

    /// Gives a table a name, and the rules of that name's last table.
    pub(super) fn rename(&mut self, id: u64, name: &Name, rules: &Rules) {
        let (excluded_as, is_known) = (self.excluded_as(Some(id), name, rules), self.by_id.contains_key(&id));
        let (mut expected, mut former, mut forgotten) = (Vec::new(), Vec::new(), None);
        if let Some(holder) = self.holders.insert(name.clone(), id) {
            self.update(holder, |table| {
                table.held.retain(|(held, _)| held != name);
                if holder != id {
                    expected = live(&table.columns).chain(&table.expected).cloned().collect();
                    former = table.former.iter().filter(|former| *former != name).cloned().collect();
                }
            });
        }
        self.update(id, |table| {
            let before = std::mem::replace(&mut table.name, name.clone());
            table.former.extend(former.into_iter().chain(is_known.then_some(before)).filter(|_| rules.hides_columns()));
            table.former.truncate(MAX_NAMES);
            expected.retain(|column| !table.expected.contains(column));
            table.expected.append(&mut expected);
            table.held.push((name.clone(), excluded_as.clone()));
            forgotten = (table.held.len() > MAX_NAMES).then(|| table.held.remove(0).0);
            (table.excluded_as, table.is_gone) = (excluded_as, false);
        });
        if let Some(name) = forgotten {
            self.holders.remove(&name);
        }
        self.checked.remove(&id);
    }

    /// A table that is renamed and swapped between two scans leaves neither its id nor its name. So its rules pass to each unknown,
    /// younger table that has its other columns, and either a protected one or as many columns. `seen` has all tables.
    pub(super) fn pass_on_orphaned_rules(&mut self, seen: &[SeenTable], rules: &Rules) {
        let unknown: Vec<_> = seen.iter().filter(|new| !self.by_id.contains_key(&new.id)).collect();
        let ids: BTreeSet<_> = seen.iter().map(|table| table.id).collect();
        let is_lost =
            |(id, table): &(&u64, &Table)| !ids.contains(id) && !table.is_closed && table.has_protected_columns();
        let lost: Vec<_> = self.by_id.iter().filter(is_lost).map(|(id, table)| (*id, table.clone())).collect();
        for (id, old) in lost {
            self.update(id, |table| table.is_closed = true);
            let name_of = |new: &SeenTable| Name::new((&new.namespace, &new.name));
            if old.is_partition || seen.iter().any(|new| name_of(new) == old.name) {
                continue;
            }
            let (protected, others): (Vec<_>, Vec<_>) = live(&old.columns).partition(|column| column.is_protected());
            let has = |new: &SeenTable, column: &Column| new.columns.iter().any(|own| column.is_named(&own.name));
            let alike =
                unknown.iter().copied().filter(|new| new.id > id && others.iter().all(|column| has(new, column)));
            let (mut heirs, rest): (Vec<_>, Vec<_>) =
                alike.partition(|new| protected.iter().any(|column| has(new, column)));
            if heirs.is_empty() {
                heirs.extend(rest.into_iter().filter(|new| new.columns.len() == protected.len() + others.len()));
            }
            for heir in heirs {
                self.rename(heir.id, &name_of(heir), rules);
                self.update(heir.id, |table| table.expected.extend(live(&old.columns).cloned()));
            }
        }
    }

    pub(super) fn observe(&mut self, seen: &SeenTable, rules: &Rules) {
        let name = Name::new((&seen.namespace, &seen.name));
        if self.current(&name) != Some(seen.id) {
            self.rename(seen.id, &name, rules);
        }
        let is_same = |table: &Table| {
            table.is_partition == seen.root.is_some()
                && live(&table.columns).map(|column| &column.seen).eq(&seen.columns)
        };
        if self.checked.insert(seen.id) || !self.by_id.get(&seen.id).is_some_and(is_same) {
            self.describe(seen.id, &seen.columns, seen.root.as_slice(), rules);
            self.update(seen.id, |table| table.is_partition = seen.root.is_some());
        }
    }

    /// Takes the columns of a table. They also get the rules of their namesakes in the `related` tables.
    pub(super) fn describe(&mut self, id: u64, columns: &[SeenColumn], related: &[u64], rules: &Rules) {
        if rules.hides_columns() {
            let related = related.iter().filter_map(|id| self.by_id.get(id));
            let related: Vec<_> =
                related.flat_map(|table| &table.columns).filter(|it| it.is_protected()).cloned().collect();
            self.update(id, |table| table.describe(columns, &related, rules));
        }
    }

    /// Marks tables as dropped. They are kept for their rows in a backlog, and for the next table with their name.
    pub(super) fn drop_tables(&mut self, is_dropped: impl Fn(u64, &Table) -> bool) {
        for (id, table) in self.by_id.iter_mut().filter(|(id, table)| !table.is_gone && is_dropped(**id, table)) {
            table.is_gone = true;
            self.changed.insert(*id);
        }
        let gone = self.by_id.iter().filter(|(_, table)| table.is_gone);
        let mut gone: Vec<_> = gone.map(|(id, table)| (table.has_protected_columns(), *id)).collect();
        gone.sort_unstable();
        for (_, id) in gone.into_iter().rev().skip(MAX_GONE) {
            for (name, _) in self.by_id.remove(&id).unwrap_or_default().held {
                self.holders.remove(&name);
            }
            self.checked.remove(&id);
            self.changed.insert(id);
        }
    }
}
