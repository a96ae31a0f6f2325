//! The plan of a mirrored table. It writes to its copy's topic, its schemas have no defaults, and it alters no value.

use super::{
    plan::{Mirrored, Table},
    planner::Planner,
};
use crate::{
    datatype::{Codec, Column, ColumnType, declared_type},
    error::{Error, Result},
};
use levada_connector_api::{Field, Schema, SchemaType};
use levada_connector_debezium::{
    config::BinaryMode, envelope::envelope_schema, fingerprint::of_row_schema, redaction::Destination,
};
use levada_table_format::records::{ColumnDescription, DeclaredType, Family, ResyncMark};
use levada_table_sync::source::{Layout, TableCopy};
use std::{collections::HashSet, sync::Arc};

/// FNV-1a. The result is stored, so it must not depend on the release.
pub(super) fn hash(text: &str) -> u32 {
    const_fnv1a_hash::fnv1a_hash_str_32(text)
}

/// Identifies a column's type without the arguments.
pub(crate) fn type_id(column: &Column) -> u64 {
    hash(&column.type_name()).into()
}

/// The arguments that change how a value is represented. Another length or other labels leave the values as they are.
pub(crate) fn type_modifier(column: &Column, declared: Option<&DeclaredType>) -> i32 {
    match column.kind {
        ColumnType::Decimal { precision, scale } => i32::from(precision) * 256 + i32::from(scale),
        ColumnType::Bit { bits: size }
        | ColumnType::Time { precision: size }
        | ColumnType::DateTime { precision: size }
        | ColumnType::Timestamp { precision: size } => size.into(),
        _ => declared.and_then(|declared| declared.scale).map_or(0, |places| i32::from(places) + 1),
    }
}

/// The type of a [`ColumnDescription`]. A field's schema has everything but the length of a string.
pub(crate) fn described_type(column: &Column) -> String {
    match column.kind {
        ColumnType::Char { length, .. } | ColumnType::VarChar { length, .. } if length > 0 => {
            format!("character varying({length})")
        }
        _ => "text".to_owned(),
    }
}

/// The numbers of the columns that a plan does not send.
fn excluded_numbers(table: &Table, layout: &Layout) -> Vec<i32> {
    let excluded = table.visible_columns().filter(|(index, _)| table.field_of(*index).is_none());
    let known = excluded.filter_map(|(_, column)| layout.columns.iter().find(|known| known.name == column.name));
    known.map(|known| known.number).collect()
}

impl Planner {
    /// Makes a plan write to a copy. Without a `layout`, its rows have no description, and mirroring sinks skip them.
    pub(crate) fn mirror(&self, table: &mut Table, copy: &TableCopy, layout: Option<&Layout>) -> Result<()> {
        let (name, topic) = (table.table_name(), copy.topic());
        let numbered = layout.unwrap_or(&copy.layout);
        let mut description = copy.description(numbered);
        description.family = Some(Family::MySql);
        let named = |part: &str| Schema::new(SchemaType::Struct).named(self.naming.schema(&format!("{topic}.{part}")));
        let (mut row, mut used) = (named("Value").optional(), HashSet::new());
        for (index, column) in table.columns.iter().enumerate() {
            if table.codecs[index].is_skipped() {
                continue;
            }
            let number =
                numbered.columns.iter().find(|known| known.name == column.name).map_or(0, |known| known.number);
            let is_textual = copy.is_textual(number, type_id(column));
            let mut declared = declared_type(column, numbered.column(number).and_then(|known| known.declared.as_ref()));
            // A strict server accepts the empty value of an ENUM only as a label. As the first one, it sorts as in the source.
            if let Some(labels) = &mut declared.labels
                && (is_textual || layout.is_none())
                && !labels.iter().any(String::is_empty)
            {
                labels.insert(0, String::new());
            }
            let codec = Codec::exact(column, &self.options, is_textual).map(|codec| codec.of_type(&declared));
            table.codecs[index] = codec.map_err(|error| Error::Setup(format!("table {name}: {error}")))?;
            let Some(treatment) = table.field_of(index).and_then(|field| table.treatments.get(field)) else { continue };
            let schema = table.codecs[index].schema().clone();
            let (schema, mask) = self.field_schema(&name, column, treatment, Destination::Mirror, schema);
            let mut field = self.naming.field(&column.name);
            // Two names may be adjusted to the same one.
            while !used.insert(field.clone()) {
                field = format!("{field}_{number}");
            }
            let is_encoded = self.options.binary != BinaryMode::Bytes
                && matches!(
                    column.kind,
                    ColumnType::Binary { .. } | ColumnType::VarBinary { .. } | ColumnType::Blob { .. }
                );
            description.columns.push(ColumnDescription {
                number,
                name: column.name.clone(),
                field: Some(field.clone()).filter(|field| *field != column.name),
                // A mask's result may not fit the column's own type.
                sql_type: if mask.is_some() { "text".to_owned() } else { described_type(column) },
                declared: (mask.is_none() && !is_encoded).then_some(declared),
                ..ColumnDescription::default()
            });
            row.fields.push(Field { name: field, schema: Arc::new(schema) });
        }
        let field =
            |column: &usize| row.fields.get(table.field_of(*column).filter(|_| table.is_intact(*column))?).cloned();
        let key_fields = table.primary_key.iter().map(field).collect::<Option<Vec<_>>>().filter(|key| !key.is_empty());
        table.key_masks.clear();
        table.key = key_fields.map(|fields| {
            let mut schema = named("Key");
            schema.fields = fields;
            (Arc::new(schema), table.primary_key.clone())
        });
        let mut fingerprint = 0;
        if layout.is_some() {
            description.attach(&mut row);
            fingerprint = of_row_schema(&row);
            description.version = copy.version;
            description.excluded = excluded_numbers(table, numbered);
            description.attach(&mut row);
        }
        (table.topic, table.value_schema) = (topic.into(), Arc::new(row));
        let envelope =
            envelope_schema(&self.naming, topic, &table.value_schema, &self.source_schema, &self.transaction_schema);
        table.envelope_schema = Arc::new(envelope);
        let is_skipped = layout.is_none();
        let mark = is_skipped.then_some(ResyncMark::Skip);
        table.mirrored = Some(Mirrored { id: copy.table_id, version: copy.version, fingerprint, is_skipped, mark });
        Ok(())
    }
}
