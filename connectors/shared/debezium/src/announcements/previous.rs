//! Builds the announcement of a table as its events had it before the topic's first announcement.

use crate::naming::Naming;
use levada_connector_api::{Field, Schema};
use levada_connector_support::change_events::COLUMN_NAME;
use levada_table_format::records::{ColumnDescription, Description, TableAnnouncement};
use levada_table_sync::{Column, Outline, OutlineColumn, Table, history::Entry};
use std::sync::Arc;

/// The previous announcement of a table, and the schema of its key. An offset has no schemas, so they come from the columns
/// that the `next` outline continues, and else from its earlier types. A column that has neither is left out of the row.
pub(super) fn of_previous(
    entry: Entry<'_>,
    next: &Outline,
    naming: &Naming,
) -> Option<(TableAnnouncement, Option<Arc<Schema>>)> {
    let table = entry.history.previous_table()?;
    let mut description = entry.history.previous_description()?;
    let excluded = std::mem::take(&mut description.excluded);

    let name = entry.history.names.first.as_deref().unwrap_or(entry.name);
    let (schema, name) = name.split_once('.').unwrap_or(("", name));
    schema.clone_into(&mut description.schema);
    name.clone_into(&mut description.name);
    description.family = Some(next.family);

    let fields = naming.fields(table.columns.iter().map(|column| column.name.as_str()));
    let mut row = Schema { fields: Vec::new(), ..Schema::clone(&next.row) };
    let mut key_fields = Vec::new();
    let names_columns = next.row.fields.iter().any(|field| has_column_name(&field.schema));

    for ((described, column), field) in description.columns.iter_mut().zip(&table.columns).zip(fields) {
        let continued = continuation(table, column, next);
        let alike = continued.filter(|it| it.kind == column.kind() && it.mask.is_some() == described.mask.is_some());
        described.mask = described.mask.map(|unknown| continued.and_then(|it| it.mask).unwrap_or(unknown));
        described.field = Some(field.clone()).filter(|field| *field != column.name);

        let Some(schema) = complete(described, column, alike, next) else { continue };

        // An earlier type belongs to no column, so the other fields show whether the events name their columns.
        let is_named = has_column_name(&schema) || (alike.is_none() && names_columns);
        let schema = if is_named { with_column_name(&schema, column) } else { schema };

        if description.key.contains(&column.number) {
            let keyed = alike.and_then(|alike| key_field(next, alike));
            let required = || Arc::new(Schema { optional: false, ..Schema::clone(&schema) });
            let schema = keyed.map_or_else(required, |(_, field)| Arc::clone(&field.schema));
            let schema = if has_column_name(&schema) { with_column_name(&schema, column) } else { schema };

            key_fields.push((keyed.map(|(place, _)| place), column.number, Field { name: field.clone(), schema }));
        }
        row.fields.extend((!excluded.contains(&column.number)).then_some(Field { name: field, schema }));
    }

    let key_schema = key_schema(&mut description, key_fields, next);
    Some((TableAnnouncement { row: Arc::new(row), description }, key_schema))
}

/// The column of `next` with the number of `column`, or with its name in another table.
fn continuation<'a>(table: &Table, column: &Column, next: &'a Outline) -> Option<&'a OutlineColumn> {
    let is_same_table = next.id.is_none_or(|id| id == table.id);
    next.columns.iter().find(|other| match other.number.filter(|_| is_same_table) {
        Some(number) => number == column.number,
        None => other.name == column.name,
    })
}

/// Gives a column its SQL type, and returns the schema of its field. The next outline has it `alike`, if that is given.
fn complete(
    described: &mut ColumnDescription,
    column: &Column,
    alike: Option<&OutlineColumn>,
    next: &Outline,
) -> Option<Arc<Schema>> {
    if let Some(alike) = alike {
        described.sql_type = if alike.mask.is_some() { "text".to_owned() } else { alike.sql_type.clone() };

        let field = next.row.fields.iter().find(|field| field.name == alike.field);
        return field.or(key_field(next, alike).map(|(_, field)| field)).map(|field| Arc::clone(&field.schema));
    }

    let (sql_type, schema) = next.earlier_types.get(&column.kind()).filter(|_| described.mask.is_none())?;
    described.sql_type.clone_from(sql_type);

    // A rule may hide the column now, and the labels of an enum are its values (invariant 16).
    let mut schema = Schema { optional: true, ..schema.clone() };
    schema.parameters.retain(|name, _| name != "allowed");
    if let Some(element) = &mut schema.value_schema {
        Arc::make_mut(element).parameters.retain(|name, _| name != "allowed");
    }
    Some(Arc::new(schema))
}

fn has_column_name(schema: &Schema) -> bool {
    schema.parameters.contains_key(COLUMN_NAME)
}

/// The schema with the name that `column` had in the earlier events. `ChangeRows` names a sink's field after this parameter,
/// so the next outline's name there would hide a rename from the sinks.
fn with_column_name(schema: &Schema, column: &Column) -> Arc<Schema> {
    let mut schema = schema.clone();
    schema.parameters.insert(COLUMN_NAME.to_owned(), column.name.clone());
    Arc::new(schema)
}

/// The place and the field of a column in the key of `next`.
fn key_field<'a>(next: &'a Outline, column: &OutlineColumn) -> Option<(usize, &'a Field)> {
    next.key_schema.as_ref()?.fields.iter().enumerate().find(|(_, field)| field.name == column.field)
}

/// Orders a description's key as the next one is, and returns its schema. Each field has its place there, and its number.
fn key_schema(
    description: &mut Description,
    mut fields: Vec<(Option<usize>, i32, Field)>,
    next: &Outline,
) -> Option<Arc<Schema>> {
    if fields.is_empty() || fields.len() != description.key.len() {
        return None;
    }

    fields.sort_by_key(|(place, ..)| *place);
    description.key = fields.iter().map(|(_, number, _)| *number).collect();

    let named = next.key_schema.as_deref().cloned().unwrap_or_else(|| Schema::new(next.row.kind));
    Some(Arc::new(Schema { fields: fields.into_iter().map(|(.., field)| field).collect(), ..named }))
}
