//! The identities of tables and columns at the stream's position.
//!
//! The servers have no ids that survive a rebuild, but the binlog has every statement in order. So the source assigns ids and
//! column numbers itself, and carries them through the statements.

use super::{
    cascade::Trigger,
    shape::{Circumstances, Shape},
};
use crate::{
    binlog::{Alteration, Redefinition, TableName},
    datatype::{Column, ColumnType},
};
use levada_connector_api::SourceOffset;
use levada_table_sync::Unlogged;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The dropped columns that a table remembers (invariant 9).
const MAX_DROPPED: usize = 1024;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The types that MariaDB's table maps show as `BINARY(4)` or `BINARY(16)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum BinaryType {
    Binary,
    Uuid,
    Inet4,
    Inet6,
}

impl BinaryType {
    pub(super) fn of(kind: &ColumnType) -> Option<Self> {
        match kind {
            ColumnType::Binary { length: 4 | 16 } => Some(Self::Binary),
            ColumnType::Uuid => Some(Self::Uuid),
            ColumnType::Inet4 => Some(Self::Inet4),
            ColumnType::Inet6 => Some(Self::Inet6),
            _ => None,
        }
    }

    /// Replaces a table map's type by this one, if their lengths agree.
    pub(super) fn restore(self, kind: &mut ColumnType) {
        match (self, &*kind) {
            (Self::Uuid, ColumnType::Binary { length: 16 }) => *kind = ColumnType::Uuid,
            (Self::Inet4, ColumnType::Binary { length: 4 }) => *kind = ColumnType::Inet4,
            (Self::Inet6, ColumnType::Binary { length: 16 }) => *kind = ColumnType::Inet6,
            _ => {}
        }
    }
}

/// A column with the number that it keeps for life.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Numbered {
    pub number: i32,
    /// In lowercase, because the servers ignore the case of a column's name.
    name: String,
    /// Whether rows that are older than the column may have a value in it.
    #[serde(skip_serializing_if = "is_default")]
    pub is_filled: bool,
    /// How often a new definition may have changed its values.
    #[serde(skip_serializing_if = "is_default")]
    pub conversions: u64,
    /// Its type, if it is one of these, and if no statement may have changed it since the catalog showed it.
    #[serde(skip_serializing_if = "is_default")]
    pub binary: Option<BinaryType>,
    /// The definition that its values fit, if no statement may have changed them since the last scan.
    #[serde(skip_serializing_if = "is_default")]
    shape: Option<Shape>,
    /// Its last new definition, which the next scan has to compare with `shape`.
    #[serde(skip_serializing_if = "is_default")]
    unchecked: Option<Unchecked>,
}

/// A new definition of a column that the catalog has not shown yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Unchecked {
    is_strict: bool,
    /// The column's shape if the statement alone proves that it has kept the values. A further one is compared with that.
    stated: Option<Shape>,
}

impl Numbered {
    /// Takes a new definition. Returns false if no scan can prove that it has kept the values.
    fn redefine(&mut self, Redefinition { stated, is_strict }: &Redefinition) -> bool {
        self.binary = None;
        if let Some(earlier) = self.unchecked.take() {
            self.shape = earlier.stated.filter(|_| earlier.is_strict && *is_strict);
        }

        let Some(shape) = &self.shape else {
            self.conversions += 1;
            return false;
        };
        let stated = stated.as_ref().and_then(|stated| shape.after(stated));
        self.unchecked = Some(Unchecked { is_strict: *is_strict, stated });
        true
    }
}

/// A way in which the rows of a new table have changed without events. It is a stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum EarlyChange {
    Skipped,
    DetachedPartition,
    #[serde(other)]
    MovedRows,
}

impl EarlyChange {
    /// `None` for a cause that is only a suspicion.
    pub(super) fn of(cause: Unlogged) -> Option<Self> {
        match cause {
            Unlogged::Skipped => Some(Self::Skipped),
            Unlogged::DetachedPartition => Some(Self::DetachedPartition),
            Unlogged::MovedRows | Unlogged::AttachedPartition | Unlogged::ShrunkPartition => Some(Self::MovedRows),
            _ => None,
        }
    }

    pub(super) fn cause(self) -> Unlogged {
        match self {
            Self::Skipped => Unlogged::Skipped,
            Self::DetachedPartition => Unlogged::DetachedPartition,
            Self::MovedRows => Unlogged::MovedRows,
        }
    }
}

/// What is known of the table with one name. It is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Lineage {
    /// 0 if the table was dropped since the last scan.
    pub id: u64,
    /// Empty until the catalog has described the table.
    columns: Vec<Numbered>,
    pub highest: i32,
    #[serde(skip_serializing_if = "is_default")]
    pub dropped: Vec<i32>,
    /// How often a statement may have changed stored values.
    #[serde(skip_serializing_if = "is_default")]
    pub rewrites: u64,
    /// A server's identity and the table's creation time there, unless a logged statement may have changed that time.
    #[serde(skip_serializing_if = "is_default")]
    pub created: Option<(String, String)>,
    /// Whether it was created under this name since the last scan, so that the stream has had all its rows.
    #[serde(skip_serializing_if = "is_default")]
    pub is_new: bool,
    /// The exceptions to that. They wait for the scan that gives the table a history (invariant 17).
    #[serde(skip_serializing_if = "is_default")]
    pub early_changes: BTreeSet<EarlyChange>,
    /// Whether it `is_new`, and the stream has had some of its rows.
    #[serde(skip_serializing_if = "is_default")]
    pub has_early_rows: bool,
    /// Whether a later statement may have changed those rows. No scan can show that, because none has seen the table before.
    #[serde(skip_serializing_if = "is_default")]
    pub has_outdated_rows: bool,
    /// Whether it has got a captured name or another topic since the last scan, with rows that this topic lacks.
    #[serde(skip_serializing_if = "is_default")]
    pub has_joined: bool,
    /// Whether it was created under the name of a dropped table, and not swapped in.
    #[serde(skip_serializing_if = "is_default")]
    pub is_recreated: bool,
    /// Whether a statement since the last scan may have changed its rows without events.
    #[serde(skip_serializing_if = "is_default")]
    pub is_altered: bool,
    /// The changes of other tables that reach it through foreign keys.
    #[serde(skip_serializing_if = "is_default")]
    pub triggers: Vec<Trigger>,
    /// Whether a scan has found those since it last got a foreign key.
    #[serde(skip_serializing_if = "is_default")]
    pub has_known_triggers: bool,
    /// Whether one of them has happened, and is not reported yet.
    #[serde(skip_serializing_if = "is_default")]
    pub is_cascaded: bool,
}

impl Lineage {
    pub(super) fn column(&self, name: &str) -> Option<&Numbered> {
        let name = name.to_lowercase();
        self.columns.iter().find(|column| column.name == name)
    }

    /// The names of its columns, in lowercase.
    pub(super) fn column_names(&self) -> impl Iterator<Item = &String> {
        self.columns.iter().map(|column| &column.name)
    }

    pub(super) fn is_described(&self) -> bool {
        !self.columns.is_empty()
    }

    /// Whether the statements so far account for a table with these columns.
    pub(super) fn explains(&self, names: &[&str]) -> bool {
        let has_all = || self.columns.len() == names.len() && names.iter().all(|name| self.column(name).is_some());
        self.id != 0 && (!self.is_described() || has_all())
    }

    /// Takes the columns that the table has at the stream's position. If they differ, a statement was not logged.
    pub(super) fn describe(&mut self, names: &[&str]) {
        let is_surprise = !self.explains(names);
        let lowercase: BTreeSet<_> = names.iter().map(|name| name.to_lowercase()).collect();
        self.drop_columns(|name| !lowercase.contains(name));
        for name in names {
            self.add_column(name, is_surprise);
        }
        self.rewrites += u64::from(is_surprise);
    }

    /// A creation time that no statement explains counts as a rewrite. A dump restores tables with `sql_log_bin=0`.
    pub(super) fn note_creation(&mut self, server: &str, time: &str) {
        let known = self.created.replace((server.to_owned(), time.to_owned()));
        self.rewrites += u64::from(known.is_some_and(|known| known.0 == server && known.1 != time));
    }

    /// Remembers the types that only the catalog shows, for the rows that are streamed after it has lost their columns.
    pub(super) fn note_types(&mut self, columns: &[Column]) {
        for column in columns.iter().filter(|column| column.declared.is_some()) {
            let name = column.name.to_lowercase();
            if let Some(known) = self.columns.iter_mut().find(|known| known.name == name) {
                known.binary = BinaryType::of(&column.kind);
            }
        }
    }

    /// Takes the columns of a scan, and the indexes of those in the key. A new definition counts as a rewrite unless it has
    /// provably kept the values.
    pub(super) fn check_definitions(&mut self, columns: &[Column], key: &[usize]) {
        let has_generated = columns.iter().any(|column| column.declared.as_ref().is_some_and(|it| it.generated));

        for (index, column) in columns.iter().enumerate() {
            let name = column.name.to_lowercase();
            let Some(known) = self.columns.iter_mut().find(|known| known.name == name) else { continue };

            let before = std::mem::replace(&mut known.shape, Shape::of(column));
            if let Some(Unchecked { is_strict, .. }) = known.unchecked.take() {
                let circumstances = Circumstances { is_strict, is_key: key.contains(&index), has_generated };
                if !before.is_some_and(|shape| shape.is_kept_in(column, circumstances)) {
                    known.conversions += 1;
                    self.rewrites += 1;
                }
            }
        }
    }

    fn rewrite(&mut self) {
        self.rewrites += 1;
        for column in &mut self.columns {
            column.binary = None;
        }
    }

    /// Gives the column with this name a new definition, or all columns.
    fn redefine(&mut self, name: Option<&str>, definition: &Redefinition) {
        let name = name.map(str::to_lowercase);
        let mut is_provable = name.as_deref().is_none_or(|name| self.column(name).is_some());

        for column in self.columns.iter_mut().filter(|column| name.as_ref().is_none_or(|name| *name == column.name)) {
            is_provable &= column.redefine(definition);
        }
        self.rewrites += u64::from(!is_provable);
    }

    pub(super) fn alter(&mut self, alterations: &[Alteration]) {
        self.has_outdated_rows |= self.has_early_rows && alterations.iter().any(Alteration::may_change_rows);
        if !self.is_described() {
            return;
        }

        let (mut dropped, mut renamed) = (BTreeSet::new(), BTreeMap::new());
        for alteration in alterations {
            match alteration {
                Alteration::Drop(name) => drop(dropped.insert(name.to_lowercase())),
                Alteration::Rename { from, to } => drop(renamed.insert(from.to_lowercase(), to.to_lowercase())),
                Alteration::Redefine(name, definition) => self.redefine(name.as_deref(), definition),
                Alteration::Rewrite => self.rewrite(),
                // A foreign key may have had effects before any scan saw it.
                Alteration::DropConstraint => self.rewrites += u64::from(!self.has_known_triggers),
                Alteration::Add { .. } | Alteration::AddForeignKey | Alteration::Partition(_) => {}
            }
        }
        self.has_known_triggers &= !alterations.contains(&Alteration::AddForeignKey);
        self.drop_columns(|name| dropped.contains(name));
        for column in &mut self.columns {
            if let Some(name) = renamed.remove(&column.name) {
                column.name = name;
            }
        }
        for alteration in alterations {
            if let Alteration::Add { name, fills } = alteration {
                self.add_column(name, *fills);
            }
        }
    }

    fn drop_columns(&mut self, is_dropped: impl Fn(&str) -> bool) {
        self.dropped.extend(self.columns.extract_if(.., |column| is_dropped(&column.name)).map(|column| column.number));
        self.dropped.drain(..self.dropped.len().saturating_sub(MAX_DROPPED));
    }

    /// Adds a column unless it exists, as after `IF NOT EXISTS`.
    fn add_column(&mut self, name: &str, is_filled: bool) {
        if self.column(name).is_none() {
            self.highest += 1;
            self.columns.push(Numbered {
                number: self.highest,
                name: name.to_lowercase(),
                is_filled,
                ..Numbered::default()
            });
        }
    }
}

/// The lineages of the captured tables, by their names at the stream's position.
#[derive(Debug, Default)]
pub(super) struct Lineages {
    tables: BTreeMap<TableName, Lineage>,
    unstored: BTreeSet<TableName>,
    last_id: u64,
}

impl Lineages {
    /// Restores them from their offsets. An empty offset stands for a name without a table.
    pub(super) fn load(stored: impl IntoIterator<Item = (TableName, SourceOffset)>) -> Self {
        let parse = |(name, offset): (_, SourceOffset)| {
            let offset = Some(offset).filter(|offset| !offset.is_empty())?;
            Some((name, serde_json::from_value(offset.into()).ok()?))
        };
        let tables: BTreeMap<_, Lineage> = stored.into_iter().filter_map(parse).collect();
        Self { last_id: tables.values().map(|table| table.id).max().unwrap_or(0), tables, unstored: BTreeSet::new() }
    }

    /// The offsets of those that have changed since the last call.
    pub(super) fn take_unstored(&mut self) -> Vec<(TableName, SourceOffset)> {
        let offset = |name: TableName| {
            let stored = self.tables.get(&name).and_then(|table| serde_json::to_value(table).ok());
            (name, stored.and_then(|stored| stored.as_object().cloned()).unwrap_or_default())
        };
        std::mem::take(&mut self.unstored).into_iter().map(offset).collect()
    }

    /// All entries, including the markers of dropped tables.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&TableName, &Lineage)> {
        self.tables.iter()
    }

    pub(super) fn entry(&self, name: &TableName) -> Option<&Lineage> {
        self.tables.get(name)
    }

    /// The table with this name.
    pub(super) fn get(&self, name: &TableName) -> Option<&Lineage> {
        self.tables.get(name).filter(|table| table.id != 0)
    }

    /// Changes the table with this name, if there is one.
    pub(super) fn update(&mut self, name: &TableName, change: impl FnOnce(&mut Lineage)) {
        if let Some(mut table) = self.get(name).cloned() {
            change(&mut table);
            self.put(name, table);
        }
    }

    fn put(&mut self, name: &TableName, table: Lineage) {
        if self.tables.get(name) != Some(&table) {
            self.tables.insert(name.clone(), table);
            self.unstored.insert(name.clone());
        }
    }

    /// Gives a name a table with a new id. Ids follow the clock, so that none is used again after its table is forgotten.
    pub(super) fn create(&mut self, name: &TableName, is_new: bool, now_ms: i64) {
        self.last_id = self.last_id.saturating_add(1).max((now_ms as u64) << 10);
        let is_recreated = is_new && self.tables.contains_key(name);
        self.put(name, Lineage { id: self.last_id, is_new, has_joined: !is_new, is_recreated, ..Lineage::default() });
    }

    pub(super) fn mark_dropped(&mut self, name: &TableName) {
        self.update(name, |table| *table = Lineage::default());
    }

    /// `to` is `None` if the new name is not captured. Unless the table `may_keep_topic`, it has to be read.
    pub(super) fn rename(&mut self, from: &TableName, to: Option<&TableName>, may_keep_topic: bool, now_ms: i64) {
        let moved = self.remove(from).filter(|table| table.id != 0);
        let Some(to) = to else { return };
        self.remove(to);
        match moved {
            Some(table) => {
                let has_joined = table.has_joined || !may_keep_topic;
                self.put(to, Lineage { is_new: false, has_joined, is_recreated: false, created: None, ..table });
            }
            None => self.create(to, false, now_ms),
        }
    }

    fn remove(&mut self, name: &TableName) -> Option<Lineage> {
        self.tables.remove(name).inspect(|_| _ = self.unstored.insert(name.clone()))
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&TableName) -> bool) {
        self.unstored.extend(self.tables.extract_if(.., |name, _| !keeps(name)).map(|(name, _)| name));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::shape::tests::column, *};
    use crate::binlog::SqlType;

    fn name(table: &str) -> TableName {
        TableName { database: "d".to_owned(), table: table.to_owned() }
    }

    fn numbers(table: &Lineage, names: &[&str]) -> Vec<i32> {
        names.iter().map(|name| table.column(name).unwrap().number).collect()
    }

    #[test]
    fn numbers_follow_swapped_and_reused_names() {
        let mut table = Lineage { id: 1, ..Lineage::default() };
        table.describe(&["id", "a", "B", "c"]);
        let rename = |from: &str, to: &str| Alteration::Rename { from: from.to_owned(), to: to.to_owned() };
        let add = Alteration::Add { name: "c".to_owned(), fills: false };
        table.alter(&[add, rename("A", "b"), rename("b", "a"), Alteration::Drop("c".to_owned())]);
        assert_eq!((numbers(&table, &["a", "b", "c"]), &table.dropped, table.rewrites), (vec![3, 2, 5], &vec![4], 0));
        assert!(table.explains(&["id", "b", "a", "c"]) && !table.explains(&["id", "b", "a", "x"]));
        table.describe(&["id", "b", "a", "x"]);
        assert!(table.column("x").unwrap().is_filled && table.rewrites == 1, "a statement was not logged");
    }

    #[test]
    fn several_definitions_between_two_scans_are_harmless_only_if_each_is() {
        for (types, is_strict, is_harmless) in [
            (&["varchar(60)"][..], false, true),
            (&["varchar(60)", "varchar(60)", "text"], true, true),
            (&["varchar(60)", "varchar(60)"], false, false),
            (&["varchar(10)", "varchar(60)"], true, false),
            (&["varchar(70)", "varchar(60)"], true, false),
        ] {
            let mut table = Lineage { id: 1, ..Lineage::default() };
            table.describe(&["a"]);
            table.check_definitions(&[column("varchar(50)")], &[]);

            for sql_type in types {
                let definition = Redefinition { stated: SqlType::of_catalog(sql_type), is_strict };
                table.alter(&[Alteration::Redefine(Some("A".to_owned()), definition)]);
                table = serde_json::from_value(serde_json::to_value(table).unwrap()).unwrap();
            }
            table.check_definitions(&[column(types[types.len() - 1])], &[]);

            assert_eq!(table.rewrites == 0, is_harmless, "{types:?}");
            assert_eq!(table.column("a").unwrap().conversions == 0, is_harmless, "{types:?}");
        }
    }

    #[test]
    fn a_dropped_foreign_key_is_a_rewrite_unless_a_scan_has_seen_it() {
        let mut table = Lineage { id: 1, has_known_triggers: true, ..Lineage::default() };
        table.describe(&["a"]);

        table.alter(&[Alteration::AddForeignKey, Alteration::DropConstraint]);
        assert_eq!(table.rewrites, 0);
        table.alter(&[Alteration::DropConstraint]);
        assert_eq!(table.rewrites, 1);
    }

    #[test]
    fn a_new_creation_time_on_the_same_server_is_a_rewrite() {
        let mut table = Lineage::default();
        for (server, time, rewrites) in [("a", "1", 0), ("a", "1", 0), ("b", "2", 0), ("b", "3", 1)] {
            table.note_creation(server, time);
            assert_eq!(table.rewrites, rewrites);
        }
    }

    #[test]
    fn only_a_table_created_after_a_drop_is_recreated() {
        let mut tables = Lineages::default();
        tables.create(&name("t"), true, 1);
        let first = tables.get(&name("t")).unwrap().id;
        tables.rename(&name("t"), Some(&name("old")), false, 1);
        tables.rename(&name("ghost"), Some(&name("t")), false, 1);
        tables.mark_dropped(&name("t"));
        let mut tables = Lineages::load(tables.take_unstored());
        assert_eq!((tables.get(&name("old")).unwrap().id, tables.get(&name("t"))), (first, None));
        tables.create(&name("t"), true, 2);
        assert!(tables.get(&name("t")).unwrap().is_recreated);
        tables.rename(&name("old"), Some(&name("t")), false, 2);
        assert!(!tables.get(&name("t")).unwrap().is_recreated);
    }
}
