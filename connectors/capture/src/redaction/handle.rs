//! The interface of the sources, and the offsets in which the known tables are stored.

use super::{
    announcement,
    column::{Column, SeenColumn},
    findings,
    rules::{Level, QualifiedName, Rules, Treatment, qualify},
    table::{ColumnChanges, Name, SeenTable, Table, live},
    tables::Tables,
};
use crate::{mask::Masks, offset::partition};
use levada_connector_api::{Diagnostic, SourceOffset, SourcePartition, verify::StoredOffsets};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// The member of a partition with the id of its table.
const ID: &str = "levada_redaction";
/// The member of an offset that the worker keeps when it resets a connector's offsets.
const RETAINED: &str = "levada_retained";
/// The maximum number of diagnostics.
const MAX_DIAGNOSTICS: usize = 20;

/// Whether a partition belongs to a [`Redaction`]. If its offset is empty, it can be deleted.
pub fn is_redaction(partition: &SourcePartition) -> bool {
    partition.contains_key(ID)
}

fn partition_of(prefix: &str, id: u64) -> SourcePartition {
    let mut partition = partition(prefix);
    partition.insert(ID.to_owned(), id.into());
    partition
}

/// The rules of a source, and what they have matched. Clones share that state.
#[derive(Clone, Debug)]
pub struct Redaction {
    rules: Arc<Rules>,
    tables: Arc<Mutex<Tables>>,
}

impl Redaction {
    pub(crate) fn new(rules: Rules) -> Self {
        Self { rules: Arc::new(rules), tables: Arc::default() }
    }

    pub(crate) fn with_masks(self, masks: Masks) -> Self {
        Self::new(Rules { masks, ..Arc::unwrap_or_clone(self.rules) })
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut Tables, &Rules)) {
        if self.has_rules() {
            change(&mut self.tables(), &self.rules);
        }
    }

    /// Whether the configuration has any mask or exclude list. Without one, nothing is tracked or stored.
    pub fn has_rules(&self) -> bool {
        self.hides_columns() || self.rules.hides_tables()
    }

    /// Whether it has one for columns.
    pub fn hides_columns(&self) -> bool {
        self.rules.hides_columns()
    }

    /// Replaces the state by that in a source's offsets.
    pub fn load(&self, prefix: &str, offsets: &StoredOffsets) {
        let mut tables = Tables::default();
        for (stored, offset) in offsets.iter().filter(|(_, offset)| !offset.is_empty()) {
            let id =
                stored.get(ID).and_then(serde_json::Value::as_u64).filter(|id| *stored == partition_of(prefix, *id));
            if let Some(id) = id
                && let Ok(table) = serde_json::from_value(offset.clone().into())
            {
                tables.restore(id, table);
            }
        }
        if !self.has_rules() {
            // The state would go stale, so its offsets are emptied.
            tables.changed = std::mem::take(&mut tables.by_id).into_keys().collect();
        }
        *self.tables() = tables;
    }

    /// The offsets that have changed since the last call.
    pub fn take_unstored(&self, prefix: &str) -> Vec<(SourcePartition, SourceOffset)> {
        let (mut tables, mut offsets) = (self.tables(), Vec::new());
        for id in std::mem::take(&mut tables.changed) {
            let offset = tables.by_id.get(&id).and_then(|table| self.offset_of(table));
            if tables.stored.remove(&id) || offset.is_some() {
                tables.stored.extend(offset.is_some().then_some(id));
                offsets.push((partition_of(prefix, id), offset.unwrap_or_default()));
            }
        }
        offsets
    }

    fn offset_of(&self, table: &Table) -> Option<SourceOffset> {
        let stored = if table.has_protected_columns() {
            serde_json::to_value(table)
        } else if self.rules.hides_tables() || !table.former.is_empty() {
            serde_json::to_value(Table { columns: Vec::new(), expected: Vec::new(), ..table.clone() })
        } else {
            return None;
        };
        let mut offset = stored.ok()?.as_object()?.clone();
        // After a reset, the configuration alone would reveal these values.
        if !findings::of_table(table, &self.rules).is_empty() {
            offset.insert(RETAINED.to_owned(), true.into());
        }
        Some(offset)
    }

    /// The withheld columns, and the rules that apply only because of a former name.
    pub fn diagnostics(&self) -> Vec<Diagnostic> {
        let mut found: Vec<_> =
            self.tables().by_id.values().flat_map(|table| findings::of_table(table, &self.rules)).collect();
        found.sort_by_key(|one| std::cmp::Reverse(one.severity));
        found.truncate(MAX_DIAGNOSTICS);
        found
    }

    pub(crate) fn selects(&self, id: Option<u64>, table: QualifiedName<'_>) -> bool {
        self.rules.selects(table)
            && !(self.rules.hides_tables() && self.tables().excluded_as(id, &Name::new(table), &self.rules).is_some())
    }

    pub(crate) fn named(&self, table: QualifiedName<'_>, column: &str) -> Treatment {
        let tables = self.tables();
        let known = tables.holder(&Name::new(table)).and_then(|it| it.columns.iter().find(|it| it.seen.name == column));
        known.unwrap_or(&Column::default()).treatment(&qualify(table, column), &self.rules)
    }

    /// The treatment of each column of a table that is known by its name. Changes no state, so the columns may be newer than it.
    pub fn treatments(&self, table: QualifiedName<'_>, columns: &[SeenColumn]) -> Vec<Treatment> {
        let mut known = self.tables().holder(&Name::new(table)).cloned().unwrap_or_default();
        known.name = Name::new(table);
        known.describe(columns, &[], &self.rules);
        live(&known.columns).map(|column| column.treatment(&qualify(table, &column.seen.name), &self.rules)).collect()
    }
}

/// For a database whose tables and columns have lasting ids.
impl Redaction {
    /// Takes tables from the catalog, each partition after its root. Others were dropped, unless `only` one id was looked up.
    pub fn observe(&self, seen: &[SeenTable], only: Option<u64>) {
        self.change(|tables, rules| {
            if only.is_none() {
                tables.pass_on_orphaned_rules(seen, rules);
            }
            for table in seen {
                tables.observe(table, rules);
            }
            if only.is_none() || seen.is_empty() {
                let ids: BTreeSet<_> = seen.iter().map(|table| table.id).collect();
                tables.drop_tables(|id, _| !ids.contains(&id) && only.is_none_or(|only| only == id));
            }
        });
    }

    /// The treatment of the column with this number, under the names that it has or had.
    pub fn numbered(&self, id: u64, table: QualifiedName<'_>, number: usize, column: &str) -> Treatment {
        let (mut tables, name) = (self.tables(), qualify(table, column));
        let Some(known) =
            tables.by_id.get_mut(&id).and_then(|it| it.columns.iter_mut().find(|it| it.seen.number == number))
        else {
            drop(tables);
            return self.named(table, column);
        };
        let treatment = known.treatment(&name, &self.rules);
        if self.rules.level(&name) > known.matched.as_ref().map_or(Level::Clear, |matched| self.rules.level(matched)) {
            known.bind([name], &self.rules);
            tables.changed.insert(id);
        }
        treatment
    }

    /// The treatment of each column that the stream has announced without its number. The table must have been observed since.
    pub fn announced(&self, id: u64, table: QualifiedName<'_>, names: &[&str]) -> Vec<Treatment> {
        let known = self.tables().by_id.get(&id).map(|table| (table.columns.clone(), table.is_gone));
        let Some((mut known, is_gone)) = known else {
            return self.treatments(table, &names.iter().map(|name| Column::new(name).seen).collect::<Vec<_>>());
        };
        // No catalog shows what has happened to a dropped table since its last scan.
        for column in &mut known {
            column.seen.is_optional |= is_gone;
        }
        for (index, name) in names.iter().enumerate() {
            if let Some(number) = announcement::renamed_unseen(&known, names, index) {
                self.numbered(id, table, number, name);
            }
        }
        let columns = announcement::identify(&known, names, &self.rules);
        columns.iter().map(|column| column.treatment(&qualify(table, &column.seen.name), &self.rules)).collect()
    }
}

/// For a database whose log has its statements. The calls follow the order of that log.
impl Redaction {
    /// Takes a table's columns. It may be one of the `vanished` tables, if a statement is missing from the log.
    pub fn described(&self, table: QualifiedName<'_>, columns: &[SeenColumn], vanished: &[QualifiedName<'_>]) {
        self.change(|tables, rules| {
            let related: Vec<_> = vanished.iter().filter_map(|name| tables.current(&Name::new(*name))).collect();
            let id = tables.ensure(&Name::new(table), rules);
            tables.describe(id, columns, &related, rules);
        });
    }

    /// Follows a statement that changes columns.
    pub fn altered(&self, table: QualifiedName<'_>, changes: &ColumnChanges<'_>) {
        self.change(|tables, rules| {
            let id = tables.ensure(&Name::new(table), rules);
            tables.update(id, |table| table.alter(changes, rules));
        });
    }

    /// Follows the rename of a table, whether or not either name is captured.
    pub fn renamed(&self, from: QualifiedName<'_>, to: QualifiedName<'_>) {
        self.change(|tables, rules| {
            let id = tables.ensure(&Name::new(from), rules);
            tables.rename(id, &Name::new(to), rules);
        });
    }

    /// Follows a statement that drops tables.
    pub fn dropped(&self, is_dropped: impl Fn(QualifiedName<'_>) -> bool) {
        self.change(|tables, _| tables.drop_tables(|_, table| is_dropped(table.name.parts())));
    }

    /// The names of a table's columns in the order of its last description, if any of them is masked or excluded.
    pub fn protected_layout(&self, table: QualifiedName<'_>) -> Option<Vec<String>> {
        let tables = self.tables();
        let known = tables.holder(&Name::new(table)).filter(|known| known.has_protected_columns())?;
        Some(live(&known.columns).map(|column| column.seen.name.clone()).collect())
    }
}
