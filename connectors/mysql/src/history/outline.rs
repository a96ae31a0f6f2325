//! What a plan says about its table, for the announcements of a change log.

use super::lineage::Lineage;
use crate::{
    datatype::Column,
    table::{Table, described_type, type_id, type_modifier},
};
use levada_connector_debezium::mask::Mask;
use levada_table_format::records::Family;
use levada_table_sync::{Fact, Outline, OutlineColumn};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The columns in the key of a plan's events.
pub(super) fn event_key(table: &Table) -> impl Iterator<Item = &Column> {
    let is_key = |index: &usize| table.key.as_ref().is_some_and(|(_, key)| key.contains(index));
    table.visible_columns().filter(move |(index, _)| is_key(index)).map(|(_, column)| column)
}

/// The key by which a change log identifies the rows of a plan.
pub(super) fn row_key(table: &Table) -> Fact {
    let mut key = BTreeSet::new();
    if event_key(table).all(|column| !column.nullable) {
        key.extend(event_key(table).map(|column| column.name.clone()));
    }
    Fact::Key(key)
}

/// The outline of a plan, given its table's lineage at the stream's position.
pub(super) fn outline(table: &Table, lineage: Option<&Lineage>) -> Outline {
    let in_row = |index: usize| {
        let place = table.field_of(index)?;
        let mask = table.fields.as_ref().and_then(|fields| fields.get(place)?.1.as_ref());
        Some((table.value_schema.fields.get(place)?, mask))
    };
    let in_key = |index: usize| {
        let (schema, columns) = table.key.as_ref()?;
        let place = columns.iter().position(|column| *column == index)?;
        Some((schema.fields.get(place)?, table.key_masks.get(place).and_then(Option::as_ref)))
    };

    let describe = |(index, column): (usize, &Column)| {
        let (field, mask) = in_row(index).or_else(|| in_key(index))?;
        let known = lineage.and_then(|lineage| lineage.column(&column.name));

        Some(OutlineColumn {
            number: known.map(|known| known.number),
            name: column.name.clone(),
            field: field.name.clone(),
            kind: (type_id(column), type_modifier(column, None)),
            sql_type: described_type(column),
            mask: mask.map(Mask::kind),
            may_be_filled: known.is_some_and(|known| known.is_filled),
        })
    };

    // Without numbers, the announcer gives each set of names a description id of its own.
    let columns: Vec<_> = table.visible_columns().filter_map(describe).collect();
    let is_uncertain = columns.iter().any(|column| column.number.is_none());
    let streamed = is_uncertain.then(|| table.visible_columns().map(|(_, column)| column.name.clone()).collect());

    Outline {
        schema: table.database.to_string(),
        name: table.short_name.to_string(),
        topic: Arc::clone(&table.topic),
        family: Family::MySql,
        id: lineage.map(|lineage| lineage.id),
        file: lineage.map(|lineage| lineage.rewrites),
        is_file_logical: true,
        row: Arc::clone(&table.value_schema),
        key_schema: table.key_schema(),
        row_key: Some(row_key(table)),
        columns,
        streamed,
        catalog: None,
        earlier_types: BTreeMap::new(),
    }
}
