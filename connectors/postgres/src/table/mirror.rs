//! The plan of a mirrored table. It follows a copy's numbered layout instead of the catalog, and its schemas have no defaults.

use super::{Builder, Labels, Table};
use crate::{
    catalog::CatalogColumn,
    datatype::{Codec, TypeRegistry, built_in_type},
    pgoutput::{Relation, RelationColumn},
};
use levada_connector_api::{Header, Schema, SchemaType};
use levada_connector_debezium::{
    fingerprint::of_row_schema,
    redaction::{Destination, RowFilter},
};
use levada_table_format::records::{ColumnDescription, Family, ResyncMark};
use levada_table_sync::source::{Layout, LayoutColumn, TableCopy};
use std::{collections::HashSet, sync::Arc};

/// The rows that a plan decodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowSource {
    /// Those of the stream.
    Stream,
    /// Those of the stream that mirroring sinks skip. Their column numbers may be wrong, so they have no description.
    Skipped,
    /// Those of a query for the captured columns.
    Query,
}

/// What only the plan of a mirrored table has.
#[derive(Clone, Debug)]
pub(crate) struct Mirrored {
    /// The table's OID.
    pub oid: u32,
    /// The version of its description.
    pub version: u64,
    /// A hash of its row schema, without that version.
    pub fingerprint: u64,
    /// The columns of a received row. Those that the stream lacks come last.
    pub columns: Vec<LayoutColumn>,
    /// Its source of rows.
    pub source: RowSource,
    /// The header of its records.
    pub mark: Option<Header>,
}

impl Builder {
    /// The row filter for rows with these columns. The numbers of skipped rows may be wrong.
    fn mirrored_filter<'a>(
        &self,
        copy: &TableCopy,
        columns: impl Iterator<Item = &'a LayoutColumn>,
        source: RowSource,
    ) -> Option<RowFilter> {
        let redaction = &self.filters().redaction;
        let table = (copy.schema.as_str(), copy.name.as_str());

        if source == RowSource::Skipped {
            let announced: Vec<_> = columns.map(|it| (it.name.as_str(), it.type_id)).collect();
            return redaction.announced_filter(copy.table_id, table, &announced);
        }

        let numbered: Vec<_> = columns.map(|it| (it.number as usize, it.name.as_str(), it.type_id)).collect();
        redaction.numbered_filter(copy.table_id, table, &numbered)
    }

    /// The plan by which rows with this `layout` go to a copy.
    pub(crate) fn mirrored(&self, copy: &TableCopy, layout: &Layout, source: RowSource, types: &TypeRegistry) -> Table {
        let numbered = |column: &LayoutColumn| {
            self.filters().redaction.numbered(
                copy.table_id,
                (&copy.schema, &copy.name),
                column.number as usize,
                &column.name,
            )
        };
        let treatments = if source == RowSource::Skipped {
            let names: Vec<_> = layout.columns.iter().map(|column| column.name.as_str()).collect();
            self.filters().redaction.announced(copy.table_id, (&copy.schema, &copy.name), &names)
        } else {
            layout.columns.iter().map(numbered).collect()
        };
        let mut received: Vec<_> = layout.columns.iter().cloned().zip(treatments).collect();
        received.sort_by_key(|(column, _)| column.is_unsent);
        let filter = self.mirrored_filter(copy, received.iter().map(|(column, _)| column), source);
        let hidden = received.iter().filter(|(_, treatment)| !treatment.is_sent);
        let excluded = hidden.map(|(column, _)| column.number).collect();
        received.retain(|(_, treatment)| source != RowSource::Query || treatment.is_sent);
        let (received, treatments): (Vec<_>, Vec<_>) = received.into_iter().unzip();
        let announced = |column: &LayoutColumn| RelationColumn {
            in_identity: layout.key.contains(&column.number),
            name: column.name.clone(),
            type_oid: column.type_id as u32,
            modifier: column.type_modifier,
        };
        let (oid, schema, name) = (copy.table_id as u32, copy.schema.clone(), copy.name.clone());
        let relation =
            Relation { oid, schema, name, identity: b'd', columns: received.iter().map(announced).collect() };

        // A layout may be older than a rule on its key (invariant 16).
        let mut treated = relation.columns.iter().zip(&treatments);
        let has_key = !treated.any(|(column, treatment)| column.in_identity && treatment.is_hidden());

        let (mut description, mut columns, mut fields) = (copy.description(layout), Vec::new(), HashSet::new());
        for ((own, announced), treatment) in received.iter().zip(&relation.columns).zip(&treatments) {
            let (kind, is_textual) =
                ((announced.type_oid, announced.modifier), copy.is_textual(own.number, own.type_id));
            let codec =
                Codec::exact(&self.types_config, types, &self.placeholder, kind, own.declared.as_ref(), is_textual);
            let known = CatalogColumn { not_null: own.is_required && !own.is_unsent, ..CatalogColumn::default() };
            let usage = (Destination::Mirror, announced.in_identity && has_key);
            let mut column = self.column(&relation, (announced, treatment), Some(&known), Some(codec), types, usage);
            if let Some(column) = column.as_mut().filter(|column| column.plan.in_value) {
                column.make_field_distinct(&mut fields, own.number);
                // The table may have the placeholder as a value, so a header lists every field that the server did not send.
                column.plan.marked = false;
                description.columns.push(ColumnDescription {
                    number: own.number,
                    name: own.name.clone(),
                    field: Some(column.field.clone()).filter(|field| *field != own.name),
                    // A mask's result may not fit the column's own type.
                    sql_type: match column.plan.mask {
                        Some(_) if column.schema.kind == SchemaType::String => "text".to_owned(),
                        _ => built_in_type(types, kind.0, kind.1),
                    },
                    declared: own.declared.clone().filter(|_| column.plan.mask.is_none()),
                    ..ColumnDescription::default()
                });
            }
            columns.push(column);
        }
        let place = |number: &i32| received.iter().position(|column| column.number == *number);
        let key = if has_key { layout.key.as_slice() } else { &[] };
        let keys: Vec<_> = key.iter().filter_map(|number| Some(layout.column(*number)?.name.clone())).collect();
        let row_key: Vec<_> = layout.key.iter().filter_map(|number| Some((place(number)?, String::new()))).collect();
        let mut fingerprint = 0;
        description.family = Some(Family::Postgres);
        let declared =
            description.columns.iter().filter_map(|column| Some((place(&column.number)?, column.declared.as_ref()?)));
        let labels = Labels::declared(declared);
        let describe = |row: &mut Schema| {
            if source != RowSource::Skipped {
                description.attach(row);
                fingerprint = of_row_schema(row);
                description.version = copy.version;
                description.excluded = excluded;
                description.partitions = self.partitions.get(&copy.table_id).cloned().unwrap_or_default();
                description.generated = self.ordinary_columns.get(&copy.table_id).map(|ordinary| {
                    received.iter().map(|column| column.number).filter(|number| !ordinary.contains(number)).collect()
                });
                description.attach(row);
            }
        };
        let unsent = received.iter().filter(|column| column.is_unsent).count();
        let mut table = self.assemble(&relation, Arc::from(copy.topic()), &keys, columns, describe).with_unsent(unsent);
        table.labels = labels;
        table.filter = filter;
        if source != RowSource::Skipped {
            table.row_keys = [row_key.clone(), row_key];
        }
        let mark = (source == RowSource::Skipped).then(|| ResyncMark::Skip.header());
        table.mirrored = Some(Mirrored { oid, version: copy.version, fingerprint, columns: received, source, mark });
        table
    }
}
