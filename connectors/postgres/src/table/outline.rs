//! What a plan says about its table, for the announcements of a change log.

use super::Table;
use crate::{
    catalog::TableInfo,
    datatype::{TypeRegistry, built_in_type},
    mask::Mask,
};
use levada_connector_api::Field;
use levada_table_format::records::Family;
use levada_table_sync::{Outline, OutlineColumn};
use std::{collections::BTreeMap, sync::Arc};

/// The outline of a plan. `info` is the table's own catalog entry, which may be newer than the plan, or missing.
pub(crate) fn outline(table: &Table, info: Option<&TableInfo>, types: &TypeRegistry) -> Outline {
    let plan_at = |place: usize| table.columns.get(place)?.as_ref();

    let key_places = table.key_places.iter().filter(|place| plan_at(**place).is_some());
    let key_fields = key_places.zip(table.key_schema().into_iter().flat_map(|key| &key.fields));
    let key_only = key_fields.filter(|(place, _)| table.field_at(**place).is_none());

    let column = |(place, field): (&usize, &Field)| {
        let name = table.names.get(*place)?;
        let kind = *table.kinds.get(*place)?;
        let known = info.and_then(|info| info.columns.iter().find(|known| known.name == *name));

        Some(OutlineColumn {
            number: known.map(|known| known.number.into()),
            name: name.clone(),
            field: field.name.clone(),
            kind,
            sql_type: built_in_type(types, kind.0 as u32, kind.1),
            mask: plan_at(*place)?.mask.as_ref().map(Mask::kind),
            may_be_filled: known.is_some_and(|known| known.default.is_some() || known.counts || known.generated),
        })
    };

    Outline {
        schema: table.id.schema.clone(),
        name: table.id.name.clone(),
        topic: Arc::clone(&table.topic),
        family: Family::Postgres,
        id: Some(table.oid.into()),
        file: info.map(|info| info.file.into()),
        is_file_logical: false,
        row: Arc::clone(&table.value_schema),
        key_schema: table.key_schema().cloned(),
        row_key: info.map(|_| table.written_key()),
        columns: table.fields.iter().zip(&table.value_schema.fields).chain(key_only).filter_map(column).collect(),
        streamed: None,
        catalog: None,
        earlier_types: BTreeMap::new(),
    }
}
