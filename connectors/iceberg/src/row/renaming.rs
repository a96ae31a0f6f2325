//! Gives the columns of a history or a current table the names of a new description. Pure.
//!
//! A column keeps its field id. A former column whose name is needed becomes `NAME__1` or leaves the table, so that no field
//! gets the values of another column.

use super::replacement;
use crate::{
    config::Settings,
    datum::{Datum, find_column, is_same_name},
    described::{Columns, Described},
};
use levada_iceberg::{Field, Schema, Type};
use levada_table_format::records::{StoredColumn, StoredDescription};
use std::collections::BTreeMap;

/// One step from a description to the next.
pub(crate) struct Renaming<'a> {
    /// The descriptions up to `previous`, which may omit a column that `next` continues.
    pub known: &'a [StoredDescription],
    pub previous: &'a StoredDescription,
    pub next: &'a StoredDescription,
    /// The table's highest field id at the previous description. A user may have added a later field for a new column.
    pub last_field_id: i32,
    /// Whether a former column may leave the table.
    pub is_droppable: &'a dyn Fn(&Field) -> bool,
    pub settings: &'a Settings,
}

impl Renaming<'_> {
    /// `None` if `stored` needs no change.
    pub(crate) fn follow(&self, stored: &Schema) -> Option<Schema> {
        let mut fields = stored.fields.clone();
        self.rename(&mut fields);

        for field in fields.iter_mut().filter(|field| field.name == self.settings.added.old_row) {
            if let Type::Struct(inner) = &mut field.kind {
                self.rename(inner);
            }
        }

        let mut identifiers = stored.identifier_field_ids.clone();
        identifiers.retain(|id| fields.iter().any(|field| field.id == *id && field.required));
        (fields != stored.fields).then(|| Schema::new(fields, identifiers))
    }

    fn rename(&self, fields: &mut Vec<Field>) {
        let ignores_case = self.settings.keys.case_insensitive;
        let continued = |column: &StoredColumn| {
            let index = find_column(fields, &self.before(column)?.field, ignores_case)?;
            Some((fields[index].id, column.field.clone()))
        };
        let names: BTreeMap<_, _> = self.next.columns.iter().filter_map(continued).collect();

        let is_displaced = |field: &mut Field| {
            !names.contains_key(&field.id)
                && self.next.columns.iter().any(|column| self.displaces(column, field, &names))
        };
        let displaced: Vec<_> = fields.extract_if(.., is_displaced).collect();

        for field in fields.iter_mut() {
            if let Some(name) = names.get(&field.id).filter(|name| !is_same_name(name, &field.name, ignores_case)) {
                field.name.clone_from(name);
            }
        }
        for former in displaced.into_iter().filter(|field| !(self.is_droppable)(field)) {
            replacement::retire(fields, former);
        }
    }

    /// A column of the next description, as the last one that has it describes it.
    fn before(&self, column: &StoredColumn) -> Option<&StoredColumn> {
        self.known.iter().rev().find_map(|stored| stored.column(column.identity))
    }

    /// Whether a column needs the name of a field that belongs to no column. `names` are those of the other fields.
    fn displaces(&self, column: &StoredColumn, field: &Field, names: &BTreeMap<i32, String>) -> bool {
        // Query engines ignore case.
        if !is_same_name(&column.field, &field.name, true) {
            return false;
        }

        let was_described = self.previous.columns.iter().any(|old| is_same_name(&old.field, &field.name, true));
        match self.before(column) {
            // Otherwise the table lacks its old name, and a transform has given it the new one before.
            Some(old) => {
                old.field != column.field && (was_described || names.values().any(|name| *name == column.field))
            }
            None => was_described || field.id <= self.last_field_id,
        }
    }
}

/// A field that is bound by name, and that a rename has changed. Only the first `row` after that rename shows it. The table's
/// earlier rows are below the `__offset` `end`.
pub(crate) fn unfollowed_field(
    described: &Described,
    end: i64,
    table: Columns<'_>,
    row: Datum<'_>,
    settings: &Settings,
) -> Option<String> {
    let list = described.list();
    let last = list.last().filter(|last| end > 0 && last.offset >= end)?;

    // After an upgrade, the first description is that of the earlier rows.
    let earlier = list.iter().rfind(|stored| stored.offset < end && !stored.description.is_gone);
    let earlier = earlier.or(list.first().filter(|first| first.description.earlier.is_some()));

    let lacks_values = |name: &&str| {
        let column = last.columns.iter().find(|column| column.field == *name);
        let is_new = column.zip(earlier).is_some_and(|(column, earlier)| earlier.column(column.identity).is_none());
        let has_column = table.named(name).is_some_and(|field| field.id <= described.last_field_id);
        !is_new && !has_column && *name != settings.added.old_row
    };
    let gained = row.members().map(|(name, _)| name).find(lacks_values);

    let is_lost = |field: &&Field| {
        let is_absent = row.members().all(|(name, _)| !is_same_name(name, &field.name, table.ignores_case));
        is_absent && field.name != settings.added.old_row && !is_former(field, described)
    };
    let lost = table.schema.fields.iter().find(is_lost).map(|field| field.name.as_str());

    let Some(earlier) = earlier else { return gained.filter(|_| lost.is_some()).map(str::to_owned) };
    let is_renamed =
        |column: &StoredColumn| earlier.column(column.identity).is_some_and(|old| old.field != column.field);
    if last.description.is_transformed && last.columns.iter().any(is_renamed) {
        return gained.or(lost).map(str::to_owned);
    }
    None
}

/// Whether a field is known to get no more values.
fn is_former(field: &Field, described: &Described) -> bool {
    if described.present().is_some_and(|present| present.columns.iter().any(|column| column.field == field.name)) {
        return false;
    }

    let is_listed = described.list().iter().map(|stored| &stored.description).any(|description| {
        let earlier =
            description.earlier.iter().flat_map(|earlier| earlier.names.values().flatten().chain(&earlier.former));
        earlier.chain(&description.former_fields).any(|name| *name == field.name)
    });
    is_listed || described.has_described(field) || replacement::is_retired(field)
}
