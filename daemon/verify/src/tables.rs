//! The target tables of a run: their columns, their digests, and what was found in them.

use crate::{
    entry::{Detail, Entry, IGNORED, NULL, Origin, UNCHANGED},
    meaning::normal,
    renames::EarlierNames,
    report::{Difference, IgnoredColumn, RowReport, TableReport, Verdict},
};
use levada_connector_api::{
    ErrorKind,
    verify::{CatalogFinding, Cell, Layout, Row, Symptom},
};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

/// The rows that a report lists for one table.
const MAX_ROWS: usize = 100;
/// The characters of a value in a report.
const MAX_SHOWN: usize = 200;
/// The column with which `ExtractNewRecordState` marks deleted rows.
const DELETED: &str = "__deleted";
/// The number of cached bindings at which the cache is cleared (invariant 9).
const MAX_BINDINGS: usize = 4096;

/// A target table.
pub(crate) struct Table {
    /// All columns that records write.
    pub layout: Layout,
    /// For each column, whether it is not compared.
    pub ignored: Vec<bool>,
    /// The columns that hold a source's values unchanged, so that no mask applies to them.
    pub unmasked: BTreeSet<usize>,
    /// Those of them that a transform changes in some rows after all.
    pub transformed: BTreeSet<usize>,
    /// Those of them whose type cannot be compared with the source's.
    pub converted: BTreeSet<usize>,
    /// The indexes of its source tables.
    pub feeds: BTreeSet<usize>,
    /// Whether the next round has to read it.
    pub is_open: bool,
    /// Whether it also receives records that no verified source has produced.
    pub is_shared: bool,
    /// Whether its view fails, because a file is missing.
    pub has_failing_view: bool,
    /// The extra rows that it keeps on purpose, if it is an archive of dropped partitions.
    pub archived_rows: Option<u64>,
    /// The names under which an archive may have the values of renamed columns.
    pub earlier_names: EarlierNames,
    /// Whether a transient error has ended a scan, so that the comparison can start again.
    pub is_interrupted: bool,
    /// If it has no key: the records that it has received during this round.
    pub keyless_changes: u64,
    pub symptoms: Vec<Symptom>,
    pub report: TableReport,
    seeds: Vec<u64>,
}

impl Table {
    /// Ends the table's verification without a comparison. The first reason stays.
    pub(crate) fn give_up(&mut self, verdict: Verdict, reason: &str) {
        self.is_open = false;
        if self.report.reason.is_none() {
            (self.report.verdict, self.report.reason) = (verdict, Some(reason.to_owned()));
        }
    }

    /// Gives up because a scan has failed with an error of this kind.
    pub(crate) fn fail(&mut self, kind: ErrorKind, reason: &str) {
        if self.is_open {
            self.is_interrupted = kind == ErrorKind::Retriable;
            self.give_up(
                if kind == ErrorKind::Config { Verdict::NotVerifiable } else { Verdict::Inconclusive },
                reason,
            );
        }
    }

    /// Ends the comparison of a table that has changed and has no key. Each record explains at most one surplus row.
    pub(crate) fn compare_counts(&mut self) {
        let extra = self.report.target_rows.saturating_sub(self.report.source_rows + self.keyless_changes);
        if extra > 0 && !self.is_shared && self.archived_rows.is_none() {
            self.report.differences.insert(Difference::Extra, extra);
        }
        self.report.is_only_counted |= self.report.reason.is_none();
        self.give_up(Verdict::Inconclusive, "it has no key, and it changed during the run");
    }

    /// Discards the results of an interrupted comparison.
    pub(crate) fn reopen(&mut self) {
        (self.is_open, self.is_interrupted, self.report.reason) = (true, false, None);
        self.archived_rows = None;
        self.earlier_names.clear();
        self.forget(|_| true);
    }

    /// Removes the table from the comparison and from the report.
    pub(crate) fn exclude(&mut self) {
        self.give_up(Verdict::Inconclusive, "it was not chosen");
        self.report.table.clear();
    }

    /// Removes the differences of some kinds.
    pub(crate) fn forget(&mut self, is_outdated: impl Fn(Difference) -> bool) {
        self.report.differences.retain(|kind, _| !is_outdated(*kind));
        self.report.rows.retain(|row| !is_outdated(row.kind));
    }

    pub(crate) fn ignore(&mut self, column: usize, reason: &str) {
        if column >= self.layout.key_columns && !std::mem::replace(&mut self.ignored[column], true) {
            let column = self.layout.columns[column].name.clone();
            self.report.ignored_columns.push(IgnoredColumn {
                column,
                reason: reason.to_owned(),
                is_compared_as_sent: false,
            });
        }
    }

    /// Counts differing rows. `row` describes them, if the report has room.
    pub(crate) fn found(&mut self, kind: Difference, count: u64, row: impl FnOnce(&Self) -> RowReport) {
        let total = self.report.differences.entry(kind).or_default();
        *total += count;
        // The first row of each kind is always listed.
        if self.report.rows.len() < MAX_ROWS || *total == count {
            let row = RowReport { kind, ..row(self) };
            self.report.rows.push(row);
        }
    }

    /// Replaces what an earlier round has found in the catalogs.
    pub(crate) fn set_catalog_findings(&mut self, findings: Vec<CatalogFinding>) {
        self.forget(|kind| matches!(kind, Difference::MissingTable | Difference::MissingColumn));
        self.report.remarks.clear();
        for finding in findings {
            match finding {
                CatalogFinding::MissingTable => self.found(Difference::MissingTable, 1, |_| RowReport::default()),
                CatalogFinding::MissingColumn(name) => {
                    self.found(Difference::MissingColumn, 1, |_| RowReport {
                        columns: vec![name],
                        ..RowReport::default()
                    });
                }
                CatalogFinding::Remark(text) => self.report.remarks.push(text),
                _ => {}
            }
        }
    }

    pub(crate) fn note(&mut self, symptom: Symptom) {
        if !self.symptoms.contains(&symptom) {
            self.symptoms.push(symptom);
        }
    }

    /// A row of the report that has only its key.
    pub(crate) fn row_report(&self, cell: impl Fn(usize) -> Option<String>) -> RowReport {
        let keys = self.layout.columns.iter().take(self.layout.key_columns).enumerate();
        RowReport { key: keys.map(|(index, key)| (key.name.clone(), cell(index))).collect(), ..RowReport::default() }
    }
}

/// The names by which a user may choose a table: its qualified name, and the same without its schema.
pub fn names_of(table: &str) -> impl Iterator<Item = &str> {
    std::iter::once(table).chain(table.split_once('.').map(|(_, short)| short))
}

/// A value for a report.
pub(crate) fn shown(row: &Row, index: usize) -> Option<String> {
    row.text(index).map(|text| text.chars().take(MAX_SHOWN).collect())
}

/// Where the columns of one layout lie in their table.
pub(crate) struct Binding {
    pub table: usize,
    pub layout: Arc<Layout>,
    pub places: Vec<usize>,
    /// The column that marks deleted rows.
    deleted: Option<usize>,
}

impl Binding {
    /// Whether a row is marked as deleted, and so counts as absent.
    pub(crate) fn is_deleted(&self, row: &Row) -> bool {
        self.deleted.is_some_and(|column| matches!(row.get(column), Cell::Text(b"true" | b"t" | b"1")))
    }

    pub(crate) fn detail(&self, row: &Row, has_values: bool) -> Detail {
        let mut cells: Vec<_> = (0..self.layout.key_columns).map(|column| row.text(column)).collect();
        for (column, place) in self.places.iter().enumerate().skip(cells.len()).filter(|_| has_values) {
            cells.resize(cells.len().max(place + 1), None);
            cells[*place] = shown(row, column);
        }
        Detail { cells, source: None }
    }
}

/// All target tables.
#[derive(Default)]
pub(crate) struct Tables {
    pub all: Vec<Table>,
    /// Whether a transform may have added the column that marks deleted rows. Otherwise a column with its name is data.
    pub has_delete_marks: bool,
    /// Makes the digests of each run independent, so that no collision can repeat.
    seed: u64,
    /// The index of each table, by its name.
    indexes: HashMap<String, usize>,
    bindings: HashMap<usize, Arc<Binding>>,
    digests: Vec<u8>,
    key: Vec<u8>,
    scratch: Vec<u8>,
}

impl Tables {
    pub(crate) fn new(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        self.indexes.get(name).copied()
    }

    /// The indexes of the open tables, by that of each of their source tables.
    pub(crate) fn open_by_feed(&self) -> HashMap<usize, Vec<usize>> {
        let mut fed: HashMap<_, Vec<_>> = HashMap::new();
        for (index, table) in self.all.iter().enumerate().filter(|(_, table)| table.is_open) {
            table.feeds.iter().for_each(|feed| fed.entry(*feed).or_default().push(index));
        }
        fed
    }

    /// The table with this name, which is added if it is new.
    pub(crate) fn named(&mut self, name: &str) -> usize {
        self.find(name).unwrap_or_else(|| {
            self.indexes.insert(name.to_owned(), self.all.len());
            self.all.push(Table {
                layout: Layout::new(name, Vec::new(), 0),
                ignored: Vec::new(),
                unmasked: BTreeSet::new(),
                transformed: BTreeSet::new(),
                converted: BTreeSet::new(),
                feeds: BTreeSet::new(),
                is_open: false,
                is_shared: false,
                has_failing_view: false,
                archived_rows: None,
                earlier_names: EarlierNames::new(),
                is_interrupted: false,
                keyless_changes: 0,
                symptoms: Vec::new(),
                report: TableReport { table: name.to_owned(), ..TableReport::default() },
                seeds: Vec::new(),
            });
            self.all.len() - 1
        })
    }

    /// Adds a layout's columns to its table.
    pub(crate) fn bind(&mut self, layout: &Arc<Layout>) -> Arc<Binding> {
        let address = Arc::as_ptr(layout) as usize;
        if let Some(known) = self.bindings.get(&address) {
            return Arc::clone(known);
        }
        let (index, seed) = (self.named(&layout.table), self.seed);
        let table = &mut self.all[index];
        if table.layout.columns.is_empty() {
            table.layout.key_columns = layout.key_columns;
        }
        let mut places = Vec::new();
        for column in &layout.columns {
            places.push(table.layout.columns.iter().position(|known| known.name == column.name).unwrap_or_else(|| {
                table.layout.columns.push(column.clone());
                table.ignored.push(false);
                table.seeds.push(xxh3_64_with_seed(column.name.as_bytes(), seed));
                table.seeds.len() - 1
            }));
        }
        if !places.iter().copied().take(layout.key_columns).eq(0..table.layout.key_columns) {
            table.give_up(Verdict::NotVerifiable, "its records do not all have the same key columns");
        }
        let deleted = layout.columns.iter().position(|column| self.has_delete_marks && column.name == DELETED);
        let binding = Arc::new(Binding { table: index, layout: Arc::clone(layout), places, deleted });
        if self.bindings.len() >= MAX_BINDINGS {
            self.bindings.clear();
        }
        self.bindings.insert(address, Arc::clone(&binding));
        binding
    }

    /// The entry of a row, or of the deletion of its key. Without a key, the whole row identifies it.
    pub(crate) fn entry(&mut self, binding: &Binding, row: &Row, is_deletion: bool, origin: Origin) -> Entry<'_> {
        self.entry_of_cells(binding, |column| row.get(column), is_deletion, origin)
    }

    /// The same for a row whose `cell` returns the value of each column of the binding's layout.
    pub(crate) fn entry_of_cells<'a>(
        &mut self,
        binding: &Binding,
        cell: impl Fn(usize) -> Cell<'a>,
        is_deletion: bool,
        origin: Origin,
    ) -> Entry<'_> {
        let (table, keys) = (&self.all[binding.table], binding.layout.key_columns);
        self.digests.clear();
        self.digests.resize(if is_deletion { 0 } else { 8 * table.seeds.len() }, IGNORED as u8);
        self.key.clear();
        let count = if is_deletion { keys } else { binding.places.len() };
        for (index, (column, place)) in binding.layout.columns.iter().zip(&binding.places).enumerate().take(count) {
            let digest = match cell(index) {
                _ if table.ignored[*place] => continue,
                // A source reads a generated value after its event, so it can be newer than the rest of that version.
                _ if column.is_generated && matches!(origin, Origin::Early | Origin::Late) => continue,
                Cell::Null => NULL,
                Cell::Unchanged => UNCHANGED,
                Cell::Text(text) => {
                    let text = normal(&column.kind, text, &mut self.scratch);
                    if index < keys {
                        self.key.extend_from_slice(&((index as u64) << 32 | text.len() as u64).to_le_bytes());
                        self.key.extend_from_slice(text);
                    }
                    xxh3_64_with_seed(text, table.seeds[*place]).max(NULL + 1)
                }
            };
            if let Some(slot) = self.digests.get_mut(8 * place..8 * place + 8) {
                slot.copy_from_slice(&digest.to_le_bytes());
            }
        }
        if keys == 0 {
            self.key.extend(
                self.digests.as_chunks::<8>().0.iter().filter(|digest| u64::from_le_bytes(**digest) > NULL).flatten(),
            );
        }
        let hash = xxh3_128_with_seed(&self.key, self.seed.wrapping_add(binding.table as u64));
        Entry { hash, origin, table: binding.table, digests: &self.digests, detail: &[] }
    }
}
