//! Verifies tables that have current rows: the rows that records would leave in them, and the rows that they have.

use super::{
    audit::{REQUESTS_PER_LOAD, Reads, lost_or_failed},
    cells::{kind, push},
    snapshot::{Snapshot, load, places},
};
use crate::{
    config::{Mode, Settings},
    directory::Directory,
    error::{Failure, Rejection},
    event::{Action, Event},
    mirror::{Layout as MirrorLayout, Owner, Rules, Shape, Shapes, State, table_name},
    route::Router,
    row::{self, Mapper, schema},
};
use levada_connector_api::{
    Result, SinkRecord, Value,
    verify::{CatalogFinding, Cell, Column, Effect, FileCount, Layout, Presence, Row, ScanOptions, TargetCheck, Usage},
};
use levada_iceberg::{
    Schema,
    catalog::{Catalog, LoadedTable, TableIdent},
};
use levada_table_format::records::ResyncMark;
use std::{collections::HashMap, sync::Arc};

/// A table as it was at its first use.
struct Known {
    mapper: Mapper,
    /// The table's schema; `None` if the table does not exist.
    stored: Option<Schema>,
    /// The layouts so far, by the indexes of their columns.
    layouts: HashMap<Vec<usize>, Arc<Layout>>,
}

/// The table of a mirrored topic, as it was at its first use.
struct Mirrored {
    name: Arc<str>,
    state: State,
    last_field_id: i32,
    /// The shape that the table's mapper is set up for.
    bound: Option<Arc<Shape>>,
}

pub(crate) struct RowVerifier {
    settings: Settings,
    connector: String,
    directory: Directory,
    topics: HashMap<Arc<str>, (Shapes, Option<Mirrored>)>,
    /// The mirrored tables, by their names.
    idents: HashMap<Arc<str>, TableIdent>,
    catalog: Arc<dyn Catalog>,
    tables: HashMap<Arc<str>, Known>,
    reads: Reads,
    text: Vec<u8>,
}

impl RowVerifier {
    pub(crate) fn new(settings: Settings, connector: &str) -> Result<Self> {
        let (catalog, connector) = (settings.catalog.open(Arc::new(()))?, connector.to_owned());
        let (directory, topics, idents, tables, text) = Default::default();
        Ok(Self { settings, connector, directory, topics, idents, catalog, tables, reads: Reads::default(), text })
    }

    /// Finds the table of a mirrored event, and sets its mapper up with the columns that the sink would give it.
    fn bind(&mut self, event: &Event<'_>) -> Result<Arc<str>, Failure> {
        let (topic, keys) = (event.record.original_topic(), &self.settings.keys);
        let (shapes, mirrored) = self.topics.entry(Arc::clone(topic)).or_default();
        let shape = shapes.of(event).map_err(|error| Rejection::new(error.message))?;
        let mirrored = match mirrored {
            Some(mirrored) => mirrored,
            absent => {
                let wanted =
                    table_name(&self.settings.routing, topic, &shape.description.schema, &shape.description.name);
                let owner = Owner { connector: self.connector.clone(), topic: topic.to_string(), ..Owner::default() };
                let (ident, loaded) = match self.directory.find(&*self.catalog, &owner, Some(&wanted))? {
                    Some((ident, loaded)) => (ident, Some(loaded)),
                    None => (wanted.clone(), load(&*self.catalog, &wanted)?),
                };
                let metadata = loaded.as_ref().map(|loaded| &*loaded.metadata);
                let state = metadata.map(State::read).transpose()?.flatten().filter(|state| state.owner.is(&owner));
                let (name, stored) =
                    (Arc::from(ident.to_string()), metadata.map(|it| it.schema().cloned()).transpose()?);
                let mapper = Mapper::new(Schema::default(), "", &[], keys);
                self.tables.insert(Arc::clone(&name), Known { mapper, stored, layouts: HashMap::new() });
                let last_field_id = metadata.map_or(0, |metadata| metadata.last_column_id);
                self.idents.insert(Arc::clone(&name), ident);
                absent.insert(Mirrored { name, state: state.unwrap_or_default(), last_field_id, bound: None })
            }
        };
        let is_bound = mirrored.bound.as_ref().is_some_and(|bound| Arc::ptr_eq(bound, &shape));
        if let Some(known) = self.tables.get_mut(&mirrored.name).filter(|_| !is_bound) {
            let (State { layout, is_created, .. }, schema) =
                (&mirrored.state, known.stored.clone().unwrap_or_default());
            let (layout, schema) = match layout {
                Some(layout) if shape.description.version < layout.description.version => (layout.clone(), schema),
                stored => {
                    let rules =
                        Rules { keys, is_created: *is_created, is_empty: false, last_field_id: mirrored.last_field_id };
                    MirrorLayout::follow(stored.as_ref(), &schema, &shape, rules).map(|it| (it.layout, it.schema))?
                }
            };
            known.mapper.set_identity(&schema, layout.identity());
            known.mapper.set_names(layout.names(&shape, &schema, keys));
            known.layouts.clear();
            mirrored.bound = Some(shape);
        }
        Ok(Arc::clone(&mirrored.name))
    }

    /// The effect of a record with `preset=mirror`. The records of a resynchronization have none until it ends.
    fn mirrored_effect(&mut self, record: &SinkRecord) -> Result<Option<Effect>, Failure> {
        let event = Event::of(record, &self.settings.keys)?;
        if matches!(event.action, Action::Announce | Action::Skip | Action::Tombstone)
            || ResyncMark::of(&record.headers).is_some()
        {
            return Ok(None);
        }
        let name = self.bind(&event)?;
        self.effect(&name, &event)
    }

    fn is_delete_of(&self, earlier: &SinkRecord, record: &SinkRecord) -> bool {
        earlier.key == record.key
            && Event::of(earlier, &self.settings.keys).is_ok_and(|event| event.action == Action::Delete)
    }

    fn load(&self, name: &str) -> Result<Option<LoadedTable>, Failure> {
        match self.idents.get(name) {
            Some(ident) => load(&*self.catalog, ident),
            None => load(&*self.catalog, &TableIdent::parse(name).map_err(Rejection::new)?),
        }
    }

    fn effect(&mut self, name: &Arc<str>, event: &Event<'_>) -> Result<Option<Effect>, Failure> {
        if !self.tables.contains_key(name) {
            let (keys, table) = (&self.settings.keys, self.settings.table(name));
            let stored = self.load(name)?.map(|loaded| loaded.metadata.schema().cloned()).transpose()?;
            let schema = match &stored {
                Some(schema) => schema.clone(),
                None if event.has_row() => schema::create(event, keys, table)?.0,
                None => return Ok(None),
            };
            let mapper = Mapper::new(schema, "", &table.id_columns, keys);
            self.tables.insert(Arc::clone(name), Known { mapper, stored, layouts: HashMap::new() });
        }
        let (Some(Known { mapper, layouts, .. }), keys) = (self.tables.get_mut(name), &self.settings.keys) else {
            return Ok(None);
        };
        let has_column = |name: &str| mapper.schema().fields.iter().any(|field| field.name == name);
        if keys.mode() != Mode::Mirror && has_column("op") && has_column("after") && event.row.member("op").is_none() {
            return Ok(Some(Effect::NotVerifiable(
                name.to_string(),
                "it stores whole change events, as a change log".to_owned(),
            )));
        }
        let mut effect = mapper.map(event, keys)?;
        if keys.mode() != Mode::Mirror && mapper.unknown_fields().is_some() {
            // The table lacks a column, which then differs from the value that the sink would add.
            let last_id = mapper.schema().highest_field_id();
            if let Some(evolved) = schema::evolve(mapper.schema(), last_id, event.row, keys)? {
                mapper.set_schema(&evolved);
                layouts.clear();
                effect = mapper.map(event, keys)?;
            }
        }
        let (ids, unavailable) = match &effect {
            row::Effect::Truncate => return Ok(Some(Effect::Truncate(name.to_string()))),
            row::Effect::Append | row::Effect::DeleteOne(_) => (&[][..], &[][..]),
            row::Effect::Upsert { unavailable, .. } => (mapper.id_columns(), &unavailable[..]),
            row::Effect::Delete { .. } => (mapper.id_columns(), &[][..]),
        };
        let (fields, mut columns) = (&mapper.schema().fields, ids.to_vec());
        // Without a key, the mapper has the whole deleted row.
        let has_values = event.has_row() || mapper.is_keyless();
        if has_values {
            let find = |(name, _)| mapper.column_of(name, keys);
            columns.extend(event.row.members().filter_map(find).filter(|column| !ids.contains(column)));
        }
        let values = if has_values { mapper.row().values() } else { mapper.deleted_ids(event, keys)? };
        let mut row = Row::with_capacity(columns.len(), 16 * columns.len());
        for (place, column) in columns.iter().enumerate() {
            let value = values.get(if has_values { *column } else { place });
            if unavailable.contains(&fields[*column].id) {
                row.push(Cell::Unchanged);
            } else {
                push(&fields[*column].kind, value.unwrap_or(&Value::Null), &mut self.text, &mut row);
            }
        }
        let layout = layouts.entry(columns).or_insert_with_key(|columns| {
            let columns = columns.iter().map(|column| Column::new(&fields[*column].name, kind(&fields[*column].kind)));
            Arc::new(Layout::new(&**name, columns.collect(), ids.len()))
        });
        Ok(Some(if event.has_row() {
            Effect::Write(Arc::clone(layout), row)
        } else {
            Effect::Delete(Arc::clone(layout), row)
        }))
    }

    fn read(&self, layout: &Layout, each: &mut dyn FnMut(&Row) -> Result<()>) -> Result<(), Failure> {
        let described = self.tables.get(&*layout.table).and_then(|known| known.stored.as_ref());
        let load = || self.load(&layout.table);
        let Some(snapshot) = Snapshot::open(&layout.table, described, &self.settings, &load, &self.reads)? else {
            return Ok(());
        };

        let fields = snapshot.fields(|name| layout.columns.iter().any(|column| column.name == name));
        let places = places(&layout.columns, &fields);
        let mut row = Row::default();
        let mut text = Vec::new();

        snapshot.scan(&fields, &mut |values| {
            row.clear();
            for place in &places {
                match place {
                    Some(place) => push(&fields[*place].kind, &values[*place], &mut text, &mut row),
                    None => row.push(Cell::Null),
                }
            }
            each(&row)
        })
    }
}

impl TargetCheck for RowVerifier {
    fn compare_catalog(&mut self, layout: &Layout) -> Result<Vec<CatalogFinding>> {
        let known = self.tables.get(&*layout.table).filter(|_| self.settings.keys.mode() == Mode::Mirror);
        let Some(Known { stored, .. }) = known else { return Ok(Vec::new()) };
        let Some(schema) = stored else { return Ok(vec![CatalogFinding::MissingTable]) };
        let missing =
            layout.columns.iter().filter(|column| schema.fields.iter().all(|field| field.name != column.name));
        Ok(missing.map(|column| CatalogFinding::MissingColumn(column.name.clone())).collect())
    }

    fn project(&mut self, records: &[SinkRecord]) -> Result<Vec<(usize, Effect)>> {
        let (mut effects, mut router) = (Vec::with_capacity(records.len()), Router::default());
        for (index, record) in records.iter().enumerate() {
            if self.settings.keys.mode() == Mode::Mirror {
                match self.mirrored_effect(record) {
                    Ok(effect) => effects.extend(effect.map(|effect| (index, effect))),
                    Err(Failure::Record(reason)) => effects.push((index, Effect::Rejected(None, reason.to_string()))),
                    Err(failure) => return Err(failure.of_table(format_args!("of topic {}", record.original_topic()))),
                }
                continue;
            }
            let routed = Event::of(record, &self.settings.keys).and_then(|event| match event.action {
                Action::Skip => Ok((event, Vec::new())),
                _ => Ok((event, router.route(&self.settings.routing, &event)?.to_vec())),
            });
            let (event, names) = match routed {
                Ok(routed) => routed,
                // As in the task, the tombstone after a delete event needs no route.
                Err(_) if record.value.is_null() && index > 0 && self.is_delete_of(&records[index - 1], record) => {
                    continue;
                }
                Err(reason) => {
                    effects.push((index, Effect::Rejected(None, reason.to_string())));
                    continue;
                }
            };
            for name in &names {
                match self.effect(name, &event) {
                    Ok(effect) => effects.extend(effect.map(|effect| (index, effect))),
                    Err(Failure::Record(reason)) => {
                        effects.push((index, Effect::Rejected(None, format!("table {name}: {reason}"))));
                    }
                    Err(failure) => return Err(failure.of_table(name)),
                }
            }
        }
        Ok(effects)
    }

    fn set_options(&mut self, options: &ScanOptions) -> Result<()> {
        self.reads.options.clone_from(options);
        Ok(())
    }

    fn usage(&mut self) -> Result<Usage> {
        let mut usage = self.reads.usage.get();
        usage.add(Usage::new(0, self.directory.loads() * REQUESTS_PER_LOAD));
        Ok(usage)
    }

    fn presence(&mut self, topic: &str, _earlier: Option<FileCount>) -> Result<Option<Presence>> {
        let owner = Owner { connector: self.connector.clone(), topic: topic.to_owned(), ..Owner::default() };

        // A topic usually ends in its table's schema and name. If this one does not, all tables of the catalog are loaded.
        let mut names = topic.rsplit('.');
        let hint = names.next().zip(names.next());
        let hint = hint.map(|(table, schema)| table_name(&self.settings.routing, topic, schema, table));

        let ident = match self.directory.find(&*self.catalog, &owner, hint.as_ref()) {
            Ok(Some((ident, _))) => ident,
            Ok(None) => return Ok(None),
            // Only the table itself says which topic it is of.
            Err(error) => return lost_or_failed(&*self.catalog, topic, error.into()),
        };

        let name = ident.to_string();
        let load = || load(&*self.catalog, &ident);
        self.reads
            .presence(&name, &self.settings, &load)
            .or_else(|failure| lost_or_failed(&*self.catalog, &name, failure))
    }

    fn sees_whole_target(&self) -> bool {
        true
    }

    fn scan(&mut self, layout: &Layout, _page_rows: usize, each: &mut dyn FnMut(&Row) -> Result<()>) -> Result<()> {
        self.read(layout, each).map_err(|failure| failure.of_table(&layout.table))
    }
}
