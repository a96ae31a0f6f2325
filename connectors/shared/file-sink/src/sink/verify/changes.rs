//! Interprets the rows that `ChangeRows` produces, in records and in any target that stores them. Pure.

use super::shape::{AddedColumns, MissingColumn};
use levada_connector_api::{
    Config, ConnectorError, Result, Schema, SinkRecord, Value,
    verify::{Effect, Layout, LoggedChange, Row},
};
use std::{collections::HashMap, sync::Arc};

/// Finds the changes that records describe.
pub struct RecordedChanges {
    /// The names of the columns that are not the table's own.
    pub added: AddedColumns,
    /// The schema and the layout of each table's last record.
    tables: HashMap<Arc<str>, (Arc<Schema>, Arc<Layout>)>,
}

/// What a record does to its table.
pub enum RecordedChange {
    /// It writes or removes a row with these columns.
    Row {
        /// The record's own columns, key columns first.
        layout: Arc<Layout>,
        /// Turns the row into its effect.
        effect: fn(Arc<Layout>, Row) -> Effect,
    },
    /// Its effect does not depend on its values.
    Table(Effect),
}

impl RecordedChanges {
    /// For the sink with this configuration.
    pub fn new(config: &Config) -> Self {
        Self { added: AddedColumns::of(config), tables: HashMap::new() }
    }

    /// The change that a record makes to `table`.
    pub fn of(&mut self, table: &Arc<str>, record: &SinkRecord) -> RecordedChange {
        let not_verifiable = |reason: MissingColumn| Effect::NotVerifiable(table.to_string(), reason.to_string());
        self.interpret(table, record).unwrap_or_else(|reason| RecordedChange::Table(not_verifiable(reason)))
    }

    fn interpret(&mut self, table: &Arc<str>, record: &SinkRecord) -> Result<RecordedChange, MissingColumn> {
        let missing = || MissingColumn(self.added.operation.clone());
        let Value::Struct(fields) = &record.value else { return Err(missing()) };
        let operation = fields.schema.field(&self.added.operation).and_then(|(index, _)| fields.values.get(index));
        let Some(Value::String(operation)) = operation else { return Err(missing()) };
        if operation.as_str() == "t" {
            return Ok(RecordedChange::Table(Effect::Truncate(table.to_string())));
        }

        let layout = self.layout(table, record, &fields.schema)?;
        let effect = if operation.as_str() == "d" { Effect::Delete } else { Effect::Write };
        Ok(RecordedChange::Row { layout, effect })
    }

    fn layout(
        &mut self,
        table: &Arc<str>,
        record: &SinkRecord,
        row: &Arc<Schema>,
    ) -> Result<Arc<Layout>, MissingColumn> {
        let known = self.tables.get(table);
        if let Some((_, layout)) = known.filter(|(schema, _)| Arc::ptr_eq(schema, row)) {
            return Ok(Arc::clone(layout));
        }

        let key = if let Value::Struct(key) = &record.key { Some(&*key.schema) } else { None };
        let mut layout = self.added.layout(table, key, row)?;

        // A column that becomes text is still compared by the meaning of its type.
        for earlier in known.iter().flat_map(|(_, layout)| &layout.columns) {
            if let Some(column) = layout.columns.iter_mut().find(|column| column.name == earlier.name) {
                column.kind.clone_from(&earlier.kind);
            }
        }

        let layout = Arc::new(layout);
        self.tables.insert(Arc::clone(table), (Arc::clone(row), Arc::clone(&layout)));
        Ok(layout)
    }
}

/// One of the two rows that a stored change can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Image {
    /// The row that the change adds, or that a delete removes.
    Own,
    /// The row that an update has replaced, in a table without a key.
    Old,
}

/// Turns the stored rows of one table into its changes.
pub struct StoredChanges<'a> {
    each: &'a mut dyn FnMut(i64, LoggedChange<'_>) -> Result<()>,
    has_key: bool,
    last_truncation: Option<i64>,
    last_update_without_old_row: Option<i64>,
    row: Row,
}

impl<'a> StoredChanges<'a> {
    /// Passes the changes of the table with this layout to `each`.
    pub fn new(layout: &Layout, each: &'a mut dyn FnMut(i64, LoggedChange<'_>) -> Result<()>) -> Self {
        let has_key = layout.key_columns > 0;
        Self { each, has_key, last_truncation: None, last_update_without_old_row: None, row: Row::default() }
    }

    /// Takes a stored row. `pick` replaces the cells of a row by those of an image, and returns whether that exists.
    pub fn push(&mut self, offset: i64, operation: &[u8], mut pick: impl FnMut(Image, &mut Row) -> bool) -> Result<()> {
        if operation == b"t" {
            self.last_truncation = self.last_truncation.max(Some(offset));
            return (self.each)(offset, LoggedChange::Truncate);
        }

        if operation == b"u" && !self.has_key {
            if pick(Image::Old, &mut self.row) {
                (self.each)(offset, LoggedChange::Delete(&self.row))?;
            } else {
                self.last_update_without_old_row = self.last_update_without_old_row.max(Some(offset));
            }
        }

        pick(Image::Own, &mut self.row);
        let change = if operation == b"d" { LoggedChange::Delete(&self.row) } else { LoggedChange::Write(&self.row) };
        (self.each)(offset, change)
    }

    pub(super) fn last_truncation(&self) -> Option<i64> {
        self.last_truncation
    }

    /// Repeats the last truncation, which changes nothing. Only an error of `each` shows that the run was cancelled.
    pub(super) fn check_cancelled(&mut self) -> Result<()> {
        let Some(offset) = self.last_truncation else { return Ok(()) };
        (self.each)(offset, LoggedChange::Truncate)
    }

    /// Fails if the changes do not show which rows are current.
    pub fn finish(self, added: &AddedColumns) -> Result<()> {
        if self.last_update_without_old_row > self.last_truncation {
            return Err(ConnectorError::config(format!(
                "it has no key, and an update in its files lacks {}; give the table and its partitions REPLICA IDENTITY \
                 FULL in PostgreSQL, set transforms.changes.keyless.old.rows=true, and run `levada resync`",
                added.old_row
            )));
        }
        Ok(())
    }
}
