//! Verifies the tables of `preset=changes`: the changes that records would add to them, and those that they hold.

use super::{
    audit::{REQUESTS_PER_LOAD, Reads, lost_or_failed},
    cells,
    snapshot::{Snapshot, altered, places, written_definition},
};
use crate::{
    config::{Mode, Settings},
    current::check_kind,
    described::Described,
    directory::{self, Directory},
    error::{Failure, Rejection},
    event::Event,
    route::table_of_topic,
    row::{
        Mapper,
        following::{self, Rules},
        replacement::is_text,
        schema,
    },
};
use levada_connector_api::{
    self as connect, Config, ConnectorError, Result, SinkRecord, Value,
    verify::{Cell, Column, Effect, FileCount, Layout, LoggedChange, Presence, Row, ScanOptions, TargetCheck, Usage},
};
use levada_connector_file_sink::sink::{Image, RecordedChange, RecordedChanges, StoredChanges, push_cell};
use levada_iceberg::{
    Field, Schema, Type,
    catalog::{Catalog, LoadedTable, TableIdent},
};
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};

pub(crate) struct HistoryVerifier {
    settings: Settings,
    catalog: Arc<dyn Catalog>,
    directory: Mutex<Directory>,
    changes: RecordedChanges,
    /// The [home](crate::home) of each topic's table.
    names: HashMap<Arc<str>, Arc<str>>,
    tables: HashMap<Arc<str>, Known>,
    reads: Reads,
    text: Vec<u8>,
}

/// A history as it was at its first use.
struct Known {
    /// Its schema; `None` if it does not exist.
    stored: Option<Schema>,
    described: Described,
    /// Has the columns that the sink would give it for the records so far.
    mapper: Mapper,
    last: Option<Binding>,
}

/// Where the records of one schema have their columns in a history.
struct Binding {
    schema: Option<Arc<connect::Schema>>,
    layout: Arc<Layout>,
    /// The index of each column of the layout in the mapper's row.
    places: Vec<Option<usize>>,
}

impl Known {
    /// Evolves the mapper for an event, as the sink would, and finds the columns `recorded` there.
    fn bind(&mut self, event: &Event<'_>, recorded: &Layout, settings: &Settings) -> Result<Binding, Rejection> {
        let (mapper, keys) = (&mut self.mapper, &settings.keys);
        let last_field_id = mapper.schema().highest_field_id();
        let evolved = if keys.mode() == Mode::Current {
            let old_row = (recorded.key_columns == 0).then_some(settings.added.old_row.as_str());
            following::follow(
                mapper.schema(),
                event.row,
                Rules { keys, old_row, is_empty: false, kept: &[], last_field_id },
            )?
        } else {
            schema::evolve(mapper.schema(), last_field_id, event.row, keys)?
        };
        if let Some(evolved) = evolved {
            mapper.set_schema(&evolved);
        }

        let mut layout = recorded.clone();
        let places: Vec<_> = layout.columns.iter().map(|column| mapper.column_of(&column.name, keys)).collect();
        for (column, place) in layout.columns.iter_mut().zip(&places) {
            let Some(field) = place.map(|place| &mapper.schema().fields[place]) else { continue };
            column.name.clone_from(&field.name);

            // A value that is stored as text is still compared by the meaning of its type.
            if !is_text(&field.kind) {
                column.kind = cells::kind(&field.kind);
            }
        }

        Ok(Binding { schema: event.record.value_schema().cloned(), layout: Arc::new(layout), places })
    }
}

impl HistoryVerifier {
    pub(crate) fn new(settings: Settings, config: &Config) -> Result<Self> {
        Ok(Self {
            catalog: settings.catalog.open(Arc::new(()))?,
            settings,
            directory: Mutex::default(),
            changes: RecordedChanges::new(config),
            names: HashMap::new(),
            tables: HashMap::new(),
            reads: Reads::default(),
            text: Vec::new(),
        })
    }

    fn load(&self, name: &str) -> Result<Option<LoadedTable>, Failure> {
        let home = TableIdent::parse(name).map_err(Rejection::new)?;
        let loaded = directory::read(&self.directory, &*self.catalog, &home, None)?;
        if let Some(loaded) = &loaded {
            check_kind(&loaded.metadata, &self.settings.keys)?;
        }
        Ok(loaded)
    }

    fn name(&mut self, topic: &Arc<str>) -> Result<Arc<str>> {
        if let Some(name) = self.names.get(topic) {
            return Ok(Arc::clone(name));
        }

        let name = table_of_topic(&self.settings.routing, topic)
            .ok_or_else(|| ConnectorError::config("the tables have no names; set iceberg.tables.name-template"))?;
        Ok(Arc::clone(self.names.entry(Arc::clone(topic)).or_insert(name.into())))
    }

    fn describe(&self, name: &str, event: &Event<'_>) -> Result<Known, Failure> {
        let keys = &self.settings.keys;
        let written = self.load(name)?.map(|loaded| written_definition(&loaded, name, &self.settings)).transpose()?;
        let (stored, described) = written.unzip();
        let schema = match &stored {
            Some(schema) => schema.clone(),
            None => schema::create(event, keys, self.settings.table(name))?.0,
        };

        Ok(Known {
            stored,
            described: described.unwrap_or_default(),
            mapper: Mapper::new(schema, "", &[], keys),
            last: None,
        })
    }

    fn effect(&mut self, name: &Arc<str>, record: &SinkRecord) -> Result<Option<Effect>, Failure> {
        let (recorded, effect) = match self.changes.of(name, record) {
            RecordedChange::Table(effect) => return Ok(Some(effect)),
            RecordedChange::Row { layout, effect } => (layout, effect),
        };

        let event = Event::plain(record);
        if !self.tables.contains_key(name) {
            let known = self.describe(name, &event)?;
            self.tables.insert(Arc::clone(name), known);
        }
        let Some(known) = self.tables.get_mut(name) else { return Ok(None) };

        let address = |schema: &Option<Arc<connect::Schema>>| schema.as_ref().map(Arc::as_ptr);
        let mut binding = match known.last.take() {
            Some(last) if address(&last.schema) == address(&record.value_schema) => last,
            // The sink has followed a rename since the source has read this row.
            _ if record.value_schema.as_ref().is_some_and(|row| known.described.has_renamed(row)) => {
                return Err(altered().into());
            }
            _ => known.bind(&event, &recorded, &self.settings)?,
        };

        // One value can turn a column of a current table into text.
        let mut mapped = known.mapper.map(&event, &self.settings.keys);
        if mapped.is_err() && self.settings.keys.mode() == Mode::Current {
            binding = known.bind(&event, &recorded, &self.settings)?;
            mapped = known.mapper.map(&event, &self.settings.keys);
        }

        let Binding { layout, places, .. } = known.last.insert(binding);
        if let Err(reason) = mapped {
            return Ok(Some(Effect::Rejected(Some(Arc::clone(layout)), reason.to_string())));
        }

        let picker = Picker { columns: &layout.columns, fields: &known.mapper.schema().fields, places };
        let mut row = Row::with_capacity(places.len(), 16 * places.len());
        picker.pick(&known.mapper.row().values(), &mut self.text, &mut row);
        Ok(Some(effect(Arc::clone(layout), row)))
    }

    fn read(&self, layout: &Layout, changes: &mut StoredChanges<'_>) -> Result<(), Failure> {
        let described = self.tables.get(&*layout.table).and_then(|known| known.stored.as_ref());
        let load = || self.load(&layout.table);
        let Some(snapshot) = Snapshot::open(&layout.table, described, &self.settings, &load, &self.reads)? else {
            return Ok(());
        };

        let added = &self.changes.added;
        let fields = snapshot.fields(|name| {
            let is_old_row = layout.key_columns == 0 && name == added.old_row;
            let is_added = name == added.operation || name == added.offset || is_old_row;
            is_added || layout.columns.iter().any(|column| column.name == name)
        });

        let find = |name: &str| fields.iter().position(|field| field.name == name);
        let (operation, offset, old_row) = (find(&added.operation), find(&added.offset), find(&added.old_row));
        let old_fields = match old_row.map(|place| &fields[place].kind) {
            Some(Type::Struct(inner)) => &inner[..],
            _ => &[],
        };

        let columns = &layout.columns;
        let own = Picker { columns, fields: &fields, places: &places(columns, &fields) };
        let old = Picker { columns, fields: old_fields, places: &places(columns, old_fields) };
        let mut text = Vec::new();
        let mut position = 0;

        snapshot.scan(&fields, &mut |values| {
            // Each row of a current table counts, whatever has written it.
            if self.settings.keys.mode() == Mode::Current {
                position += 1;
                return changes.push(position, b"r", |_, row| {
                    own.pick(values, &mut text, row);
                    true
                });
            }

            let value = |place: Option<usize>| values.get(place?);
            let (Some(Value::String(operation)), Some(Value::Int64(offset))) = (value(operation), value(offset)) else {
                return Err(ConnectorError::fatal(format!("a row lacks {} or {}", added.operation, added.offset)));
            };

            changes.push(*offset, operation.as_bytes(), |image, row| {
                match (image, value(old_row)) {
                    (Image::Own, _) => own.pick(values, &mut text, row),
                    (Image::Old, Some(Value::Struct(replaced))) => old.pick(&replaced.values, &mut text, row),
                    (Image::Old, _) => return false,
                }
                true
            })
        })
    }
}

/// Picks the columns of a layout from rows that have `fields`.
struct Picker<'a> {
    columns: &'a [Column],
    fields: &'a [Field],
    /// The index of each column among the fields.
    places: &'a [Option<usize>],
}

impl Picker<'_> {
    /// Replaces the cells of `row`. A missing column is null, as in a query.
    fn pick(&self, values: &[Value], text: &mut Vec<u8>, row: &mut Row) {
        row.clear();
        for (column, place) in self.columns.iter().zip(self.places) {
            match place.and_then(|place| Some((&self.fields.get(place)?.kind, values.get(place)?))) {
                Some((kind, value)) if is_text(kind) => push_cell(&column.kind, None, value, row),
                Some((kind, value)) => cells::push(kind, value, text, row),
                None => row.push(Cell::Null),
            }
        }
    }
}

impl TargetCheck for HistoryVerifier {
    fn project(&mut self, records: &[SinkRecord]) -> Result<Vec<(usize, Effect)>> {
        let mut effects = Vec::with_capacity(records.len());
        for (index, record) in records.iter().enumerate().filter(|(_, record)| !record.value.is_null()) {
            let name = self.name(&record.topic)?;
            let effect = match self.effect(&name, record) {
                Ok(effect) => effect,
                Err(Failure::Record(reason)) => Some(Effect::Rejected(None, format!("table {name}: {reason}"))),
                Err(failure) => return Err(failure.of_table(name)),
            };
            effects.extend(effect.map(|effect| (index, effect)));
        }
        Ok(effects)
    }

    fn scan(&mut self, _layout: &Layout, _page_rows: usize, _each: &mut dyn FnMut(&Row) -> Result<()>) -> Result<()> {
        Err(ConnectorError::config("a history holds changes instead of rows"))
    }

    fn is_change_log(&self) -> bool {
        true
    }

    fn set_options(&mut self, options: &ScanOptions) -> Result<()> {
        self.reads.options.clone_from(options);
        Ok(())
    }

    fn usage(&mut self) -> Result<Usage> {
        let mut usage = self.reads.usage.get();
        usage.add(Usage::new(0, self.directory.get_mut().loads() * REQUESTS_PER_LOAD));
        Ok(usage)
    }

    fn presence(&mut self, topic: &str, _earlier: Option<FileCount>) -> Result<Option<Presence>> {
        let name = self.name(&topic.into())?;
        let found = self.reads.presence(&name, &self.settings, &|| self.load(&name));
        found.or_else(|failure| lost_or_failed(&*self.catalog, &name, failure))
    }

    fn sees_whole_target(&self) -> bool {
        true
    }

    fn keeps_current_rows(&self) -> bool {
        self.settings.keys.mode() == Mode::Current
    }

    fn scan_changes(
        &mut self,
        layout: &Layout,
        _page_rows: usize,
        each: &mut dyn FnMut(i64, LoggedChange<'_>) -> Result<()>,
    ) -> Result<()> {
        let mut changes = StoredChanges::new(layout, each);
        self.read(layout, &mut changes).map_err(|failure| failure.of_table(&layout.table))?;
        changes.finish(&self.changes.added)
    }
}
