//! The sink's preview: the table that a record would create, and the statement that would write it.

use super::{
    columns::Mismatch,
    config::Settings,
    encode::ColumnType,
    event::{Change, Placeholder},
    field_selection::wanted,
    fields::{EXTENSION_TYPES, Extensions, NewColumn, column_type},
    naming::TableName,
    plan::{finish, new_column},
    rows::Rows,
    schema::{self, Column, Table},
    write,
};
use levada_connector_api::{PlannedWrite, Result, SinkRecord};
use levada_connector_kit::jdbc::sink::preview::{self, Statements};
use std::sync::Arc;

/// Describes the writes of `records`, assuming that the extensions which their types need are installed.
pub(crate) fn writes(settings: &Settings, records: &[SinkRecord]) -> Result<Vec<PlannedWrite>> {
    preview::plan(settings, records, |name, record, change| describe(settings, name, record, change))
}

fn describe(
    settings: &Settings,
    name: &TableName,
    record: &SinkRecord,
    change: &Change<'_>,
) -> Result<Statements, Mismatch> {
    if matches!(change, Change::Truncate) {
        return Ok(Statements { create: None, write: format!("TRUNCATE {}", schema::quoted(name)) });
    }
    let wanted = wanted(settings, record).map_err(Mismatch)?;
    let extensions: Extensions = EXTENSION_TYPES.iter().map(|name| ((*name).to_owned(), (*name).to_owned())).collect();
    let mut columns = Vec::new();
    for field in &wanted {
        columns.push(match new_column(field, settings, &extensions) {
            Ok(column) => column,
            // An existing table may have a JSON column for a nested value.
            Err(_) if !settings.create => {
                NewColumn { name: field.name.clone(), sql: "jsonb".to_owned(), not_null: false, default: None }
            }
            Err(reason) => return Err(Mismatch(reason)),
        });
    }
    let keys: Vec<_> = wanted.iter().filter(|field| field.key).map(|field| field.name.clone()).collect();
    let creates = settings.create && record.value_schema.is_some();
    let create = creates.then(|| schema::create_sql(name, &columns, &keys));
    let columns = columns.iter().map(described).collect();
    let table =
        Table { oid: 0, version: String::new(), name: name.clone(), sql: schema::quoted(name), copies: true, columns };
    let plan = finish(settings, &Arc::new(table), wanted, record).map_err(Mismatch)?;
    let mut rows = Rows::new(Arc::clone(&plan.table), Arc::clone(&plan.keys), settings.insert_mode, false);
    let placeholder = Placeholder::new(&settings.placeholder);
    match change {
        Change::Delete => rows.delete(&plan, record),
        Change::Row(row) => rows.write(&plan, record, Some(row), &placeholder),
        _ => rows.write(&plan, record, None, &placeholder),
    }
    .map_err(Mismatch)?;
    Ok(Statements { create, write: write::example(&rows, settings.insert_mode) })
}

fn described(column: &NewColumn) -> Column {
    Column {
        name: column.name.clone(),
        kind: catalog_type(&column.sql),
        declared: column.sql.clone(),
        is_domain: false,
        needed: column.not_null && column.default.is_none(),
        generated: false,
        identity: false,
        loose: false,
    }
}

/// A declared type as the catalog would describe it.
fn catalog_type(declared: &str) -> ColumnType {
    let mut kind = column_type(declared);
    kind.element = declared.strip_suffix("[]").map(|element| Box::new(catalog_type(element)));
    if let Some(element) = &kind.element {
        kind.sql = format!("{}[]", element.sql);
    }
    // The catalog encodes the lengths of other types, and a new column holds every value of its field.
    if kind.name != "bit" {
        kind.modifier = -1;
    }
    kind
}
