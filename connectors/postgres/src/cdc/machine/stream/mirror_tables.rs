//! Translates PostgreSQL's catalog and announcements for the copies of a mirror, and plans their tables.

use crate::{
    catalog::{TableId, TableIdentity},
    cdc::machine::events::{output::Output, planner::Planner},
    datatype::money_type,
    pgoutput::{Relation, RelationColumn},
    table::{RowError, RowSource, Table},
};
use levada_connector_api::Header;
use levada_table_format::records::{Constants, ResyncMark};
use levada_table_sync as cdc;
use levada_table_sync::source::{Announced, Layout, LayoutColumn, Phase, SeenTable, TableCopy};

/// An announcement in the terms of the copies.
pub(crate) fn announced(relation: &Relation) -> Announced {
    let column = |column: &RelationColumn| LayoutColumn {
        name: column.name.clone(),
        type_id: column.type_oid.into(),
        type_modifier: column.modifier,
        ..LayoutColumn::default()
    };
    let identity = relation.columns.iter().enumerate().filter(|(_, column)| column.in_identity).map(|(place, _)| place);
    Announced {
        columns: relation.columns.iter().map(column).collect(),
        identity: (relation.identity != b'f').then(|| identity.collect()),
    }
}

impl Planner {
    /// Keeps the parts of these tables' descriptions that change without a new version.
    pub(crate) fn note_unversioned(&mut self, tables: &[TableIdentity]) {
        let ordinary = |table: &TableIdentity| Some((table.oid, table.mirror.as_ref()?.ordinary_columns.clone()?));
        self.builder.ordinary_columns.extend(tables.iter().filter_map(ordinary));

        // Bounds could show hidden values (invariant 16).
        if !self.filters().redaction.follows_columns() {
            let partitions = |table: &TableIdentity| Some((table.oid, table.mirror.as_ref()?.partitions.clone()?));
            self.builder.partitions.extend(tables.iter().filter_map(partitions));
        }
    }

    /// A table in the terms of the copies, and whether its replica identity lets a sink find its rows.
    pub(crate) fn see(&self, table: TableIdentity) -> (SeenTable, bool) {
        let TableIdentity {
            oid,
            schema,
            name,
            files,
            columns,
            restriction,
            entry,
            indirect_entries,
            publication_version,
            parents,
            partitioning,
            mirror,
            ..
        } = table;
        let mut identity = cdc::Table {
            id: oid,
            files,
            restriction,
            entry,
            indirect_entries,
            publication_version,
            parents,
            partitioning,
            row_filter: self.filters().redaction.applied_filter(oid, (&schema, &name)),
            ..cdc::Table::default()
        };
        let mut layout = Layout::default();
        let mut is_identified = false;
        let mut indexes = None;
        if let Some(facts) = mirror {
            indexes = self.sends_indexes.then_some(facts.indexes);
            let key = facts.identification.key(|column| self.filters().leaves_intact(&schema, &name, column));
            is_identified = facts.identification.lacking(key).is_empty();
            layout.key = key.iter().flat_map(|key| &key.columns).map(|column| column.number).collect();
            (layout.key_id, layout.highest, layout.dropped) =
                (key.map_or(0, |key| key.id), facts.highest, facts.dropped);
        }
        let mut constants = Constants::default();
        for column in columns {
            let is_selected = self.filters().column(&schema, &name, &column.name);
            // The value of such a column is read by the row's key.
            if column.is_unsent && layout.key.is_empty() {
                identity.omissions.extend(is_selected.then(|| {
                    format!(
                        "its events omit the generated column {}, because the table has no usable key; give it a primary \
                         key without generated columns",
                        column.name
                    )
                }));
                continue;
            }
            let number = column.number;
            let type_id = column.type_oid.into();
            let type_modifier = column.modifier;
            // The layout is stored, and labels could show hidden values (invariant 16).
            let is_intact = self.filters().leaves_intact(&schema, &name, &column.name);
            if is_selected && is_intact {
                constants.0.extend(column.constant.map(|value| (number, value)));
            }
            let declared = column
                .declared
                .filter(|_| is_intact)
                .or_else(|| money_type(&self.types, column.type_oid, self.types.money_scale));
            identity.columns.extend(is_selected.then(|| cdc::Column {
                number,
                name: column.name.clone(),
                type_id,
                // With another scale, the same stored values are other amounts.
                type_modifier: declared.as_ref().and_then(|declared| declared.scale).map_or(type_modifier, i32::from),
                has_default: column.has_default,
                is_filled: column.is_filled || column.is_unsent,
                mask: self.filters().mask_fingerprint(&schema, &name, &column.name),
                ..column.labels.unwrap_or_default().into_column(is_intact)
            }));
            let is_required = column.is_required;
            let is_unsent = column.is_unsent;
            layout.columns.push(LayoutColumn {
                number,
                name: column.name,
                type_id,
                type_modifier,
                is_required,
                is_unsent,
                declared,
            });
        }
        let topic = self.builder.named_topic(&TableId { schema: schema.clone(), name: name.clone() }).to_string();
        (SeenTable { schema, name, topic, identity, layout, indexes, constants, ..SeenTable::default() }, is_identified)
    }

    /// The plan by which a query reads a table as it is now, outside a resynchronization.
    pub(crate) fn mirrored_query(&self, seen: &SeenTable) -> Table {
        let new = TableCopy::new(seen);
        let known = self.copies.fed_by(seen.identity.id);
        self.builder.mirrored(known.unwrap_or(&new), &seen.layout, RowSource::Query, &self.types)
    }

    /// The name and the columns that a query of a table has, unless it was altered since its copy last changed.
    pub(crate) fn expected_query(&self, oid: u32) -> Option<(TableId, Vec<String>)> {
        let copy = self.copies.fed_by(oid.into())?;
        let table = self.builder.mirrored(copy, &copy.layout, RowSource::Query, &self.types);
        Some((TableId { schema: copy.schema.clone(), name: copy.name.clone() }, table.column_names().to_vec()))
    }

    /// The plan of a table in its copy's layout, and whether that gave the copy a new version.
    pub(crate) fn mirrored(&mut self, oid: u32, source: RowSource, now_ms: i64) -> Option<(Table, bool)> {
        let plan = |planner: &Self| {
            let copy = planner.copies.fed_by(oid.into())?;
            let mut table = planner.builder.mirrored(copy, &copy.layout, source, &planner.types);
            table.mirrored.as_mut()?.mark = copy.mark().map(ResyncMark::header);
            Some(table)
        };
        let table = plan(self)?;
        if self.copies.stamp(oid.into(), table.mirrored.as_ref()?.fingerprint, now_ms) {
            return Some((plan(self)?, true));
        }
        Some((table, false))
    }

    /// Like [`Self::mirrored`], and announces a new row schema or new indexes.
    pub(crate) fn announce(
        &mut self,
        oid: u32,
        source: RowSource,
        constants: Option<Header>,
        output: &mut Output,
        now_ms: i64,
    ) -> Option<(Table, bool)> {
        let (table, is_new) = self.mirrored(oid, source, now_ms)?;
        let indexes = self.copies.take_indexes(oid.into());
        if is_new || indexes.is_some() {
            output.emitter.announce_with(&table, indexes.into_iter().chain(constants), &mut output.batch);
        }
        Some((table, is_new))
    }

    /// The plan of the rows that mirroring sinks skip. Columns are matched by name, which is enough for other consumers.
    pub(crate) fn skipped(&self, copy: &TableCopy, relation: &Relation) -> Table {
        let Announced { mut columns, identity } = announced(relation);
        for (column, unused) in columns.iter_mut().zip(1..) {
            let known = copy.layout.columns.iter().find(|known| known.name == column.name);
            column.number = known.map_or(-unused, |known| known.number);
            column.declared = money_type(&self.types, column.type_id as u32, self.types.money_scale);
        }
        let is_there = |number: &i32| columns.iter().any(|column| column.number == *number);
        let key = match identity {
            Some(places) if places.len() == copy.layout.key.len() => {
                let mut key: Vec<_> = places.iter().filter_map(|place| Some(columns.get(*place)?.number)).collect();
                key.sort_by_key(|number| copy.layout.key.iter().position(|known| known == number));
                key
            }
            None if copy.layout.key.iter().all(is_there) => copy.layout.key.clone(),
            _ => Vec::new(),
        };
        for column in &mut columns {
            column.is_required = key.contains(&column.number);
        }
        self.builder.mirrored(copy, &Layout { columns, key, ..Layout::default() }, RowSource::Skipped, &self.types)
    }

    /// Whether records of this plan may be sent now. That always holds for a table that is not mirrored.
    pub(crate) fn fits_its_copy(&self, table: &Table) -> bool {
        table.mirrored.as_ref().is_none_or(|own| {
            self.copies.fed_by(own.oid.into()).is_some_and(|copy| {
                (copy.phase(), copy.version, copy.fingerprint) == (Phase::Following, own.version, own.fingerprint)
            })
        })
    }

    /// Sends a column of `table` as text from now on. Returns false if that changes nothing.
    pub(crate) fn make_textual(&mut self, table: &Table, error: &RowError) -> bool {
        let (Some(mirrored), RowError::Column { column, .. }) = (&table.mirrored, error) else { return false };
        let column = mirrored.columns.iter().find(|known| known.name == *column && known.number > 0);
        column.is_some_and(|column| self.copies.make_textual(mirrored.oid.into(), column.number, column.type_id))
    }
}
