//! What a change row does, and which of its fields identify the row that it affects.

use crate::{
    config::Settings,
    datum::Datum,
    error::Rejection,
    event::{Action, Event},
};
use levada_connector_api::{Schema, block::ValueRef};
use levada_connector_file_sink::sink::MissingColumn;
use std::sync::Arc;

/// The earlier records stay in the topic, so correcting the source is not enough.
const KEY_REMEDY: &str = "leave its topic out of this sink. Or keep that column, with at most a hash as its mask, set \
                          errors.tolerance=all to skip the earlier changes, and run `levada resync`";

/// The effect of a change row. `hint` keeps the index of its operation.
#[inline]
pub(crate) fn action(row: Datum<'_>, settings: &Settings, hint: &mut usize) -> Result<Action, Rejection> {
    let name = &settings.added.operation;
    match row.member_at(name, hint).map(|operation| operation.value) {
        Some(ValueRef::String("r" | "c")) => Ok(Action::Insert),
        Some(ValueRef::String("u")) => Ok(Action::Upsert),
        Some(ValueRef::String("d")) => Ok(Action::Delete),
        Some(ValueRef::String("t")) => Ok(Action::Truncate),
        _ => Err(Rejection::new(format!(
            "its field `{name}` is not one of r, c, u, d and t; check the sink's transforms"
        ))),
    }
}

/// What holds for all records with the same two schemas.
#[derive(Debug)]
pub(crate) struct Shape {
    pub row: Arc<Schema>,
    key: Option<Arc<Schema>>,
    pub has_key: bool,
    /// The fields of the key. Without one, all of the source table's own.
    pub id_fields: Vec<String>,
}

impl Shape {
    /// Only the key's schema is needed, because even a delete has the key's values in its row.
    pub(crate) fn of(event: &Event<'_>, settings: &Settings) -> Result<Self, Rejection> {
        let key = schema_of(event.record.key());
        let has_usable_key = key.is_some() || event.record.key().is_null();
        let Some(row) = schema_of(event.row.value).filter(|_| has_usable_key) else {
            return Err(Rejection::new(
                "its key or its value is not a struct with a schema; check the converters and transforms",
            ));
        };

        let layout = settings.added.layout("", key.map(AsRef::as_ref), row).map_err(|MissingColumn(name)| {
            Rejection::new(format!("it lacks the column `{name}`, which a current table needs; {KEY_REMEDY}"))
        })?;

        let has_key = layout.key_columns > 0;
        let count = if has_key { layout.key_columns } else { layout.columns.len() };
        let id_fields: Vec<_> = layout.columns[..count].iter().map(|column| column.name.clone()).collect();

        if has_key && let Some(name) = id_fields.iter().find(|name| event.row.member(name).is_some_and(has_lossy_mask))
        {
            return Err(Rejection::new(format!(
                "the mask of key column `{name}` would make different rows replace each other; {KEY_REMEDY}"
            )));
        }
        Ok(Self { row: Arc::clone(row), key: key.cloned(), has_key, id_fields })
    }

    #[inline]
    pub(crate) fn fits(&self, event: &Event<'_>) -> bool {
        schema_of(event.row.value).is_some_and(|row| Arc::ptr_eq(row, &self.row))
            && schema_of(event.record.key()).map(Arc::as_ptr) == self.key.as_ref().map(Arc::as_ptr)
    }

    /// The field that has the replaced row, and gets no column. A table with a key may have its own of that name.
    pub(crate) fn old_row<'a>(&self, settings: &'a Settings) -> Option<&'a str> {
        (!self.has_key).then_some(&settings.added.old_row)
    }
}

#[inline]
fn schema_of(value: ValueRef<'_>) -> Option<&Arc<Schema>> {
    if let ValueRef::Struct(fields) = value { Some(fields.schema()) } else { None }
}

/// Debezium gives a hash and a row of asterisks the same parameter, so only the value distinguishes them.
fn has_lossy_mask(column: Datum<'_>) -> bool {
    let has = |parameter: &str| column.schema.is_some_and(|schema| schema.parameters.contains_key(parameter));
    let is_constant = matches!(column.value, ValueRef::String(text) if text.bytes().all(|byte| byte == b'*'));

    has("truncateLength") || (has("masked") && is_constant)
}
