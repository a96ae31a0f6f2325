//! Builds an event's topic, key, value, headers and timestamp from a row of the outbox table.

use super::{
    config::{Config, OnUpdate, Place, Placement},
    expand::Expander,
};
use crate::{
    ConnectRecord, Part, Plugin,
    debezium::envelope::{envelope, nested, string},
    schemas::{SchemaCache, add_field},
    topics::{Rename, TopicNames},
    values::get,
};
use levada_connector_api::{
    ConnectorError, Field, Header, Result, Schema, SchemaType, Str, Struct, Value, config::KeyError,
};
use levada_expressions::epoch_millis;
use std::sync::Arc;

/// The inputs that determine the schema of an event's envelope, besides the table: the payload's schema, the route and
/// the version.
type EnvelopeKey = (Arc<Schema>, Str, Option<i32>);

pub(in crate::debezium) struct EventRouter {
    config: Config,
    placements: Vec<Placement>,
    rename: Rename,
    topics: TopicNames,
    expander: Option<Expander>,
    envelopes: SchemaCache<EnvelopeKey>,
}

struct Event {
    topic: Arc<str>,
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: (Arc<Schema>, Value),
    /// `None` for a tombstone.
    value: Option<(Arc<Schema>, Value)>,
    headers: Vec<Header>,
}

impl Plugin for EventRouter {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        Ok(Self {
            placements: config.placements()?,
            rename: Rename::new(
                ("route.topic.regex", &config.regex),
                ("route.topic.replacement", &config.replacement),
            )?,
            topics: TopicNames::default(),
            expander: config.expand.then(|| Expander::new(config.nulls, config.empty_arrays, config.field_names)),
            envelopes: SchemaCache::default(),
            config,
        })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        if record.is_tombstone() {
            return Ok(None);
        }
        let Some(change) = envelope(&record) else { return Ok(Some(record)) };
        let row = match (string(change, "op"), nested(change, "after")) {
            (Some("u"), _) => return self.reject_update(record.topic()).map(|()| None),
            // Deletes and truncations only clean the table up.
            (Some("d" | "t"), _) => return Ok(None),
            (_, Some(row)) => row,
            (_, None) => return Err(ConnectorError::data("the change event has no row in its field after")),
        };
        let event = self.event(&record, change, row)?;
        record.set_topic(event.topic);
        record.set_partition(event.partition);
        record.set_timestamp(event.timestamp);
        record.set_part(Part::Key, Some(event.key.0), event.key.1);
        let (schema, value) = event.value.unzip();
        record.set_part(Part::Value, schema, value.unwrap_or_default());
        record.headers_mut().extend(event.headers);
        Ok(Some(record))
    }
}

/// The column that a configuration key names.
fn column<'a>(row: &'a Struct, key: &str, name: &str) -> Result<(&'a Field, &'a Value)> {
    get(row, name).ok_or_else(|| {
        ConnectorError::data(format!(
            "the table has no column {name}; correct {key}, or restrict the transform to the outbox table with a predicate"
        ))
    })
}

fn wrong_type(key: &str, name: &str, expected: &str) -> ConnectorError {
    ConnectorError::data(format!("column {name}, which {key} names, must be {expected}"))
}

fn int32(key: &str, (field, value): (&Field, &Value)) -> Result<Option<i32>> {
    match value {
        Value::Null => Ok(None),
        Value::Int16(number) => Ok(Some((*number).into())),
        Value::Int32(number) => Ok(Some(*number)),
        _ => Err(wrong_type(key, &field.name, "a 32-bit integer")),
    }
}

fn owned((field, value): (&Field, &Value)) -> (Arc<Schema>, Value) {
    (Arc::clone(&field.schema), value.clone())
}

fn header(key: Str, column: (&Field, &Value)) -> Header {
    let (schema, value) = owned(column);
    Header { key, schema: Some(schema), value }
}

impl EventRouter {
    fn reject_update(&self, topic: &str) -> Result<()> {
        match self.config.on_update {
            OnUpdate::Warn => tracing::warn!("dropped an update in {topic}: an outbox table takes only inserts"),
            OnUpdate::Error => tracing::error!("dropped an update in {topic}: an outbox table takes only inserts"),
            OnUpdate::Fatal => {
                return Err(ConnectorError::data(
                    "a row of the outbox table was updated; insert a new row instead, or set table.op.invalid.behavior=warn",
                ));
            }
        }
        Ok(())
    }

    fn event<R: ConnectRecord>(&mut self, record: &R, change: &Struct, row: &Struct) -> Result<Event> {
        const PLACEMENT: &str = "table.fields.additional.placement";
        let config = &self.config;
        let mut payload = owned(column(row, "table.field.event.payload", &config.payload)?);
        let (_, Value::String(route)) = column(row, "route.by.field", &config.route)? else {
            return Err(wrong_type("route.by.field", &config.route, "a string and not null"));
        };
        let is_empty = match &payload.1 {
            Value::String(text) => text.trim().is_empty(),
            other => other.is_null(),
        };
        if let (Some(expander), Value::String(text)) = (&mut self.expander, &payload.1)
            && let Some(expanded) = expander.expand(&config.payload, text)
        {
            payload = expanded;
        }
        let mut headers = vec![header(Str::from_static("id"), column(row, "table.field.event.id", &config.id)?)];
        let (mut partition, mut enveloped) = (None, Vec::new());
        for Placement { column: name, place, alias } in &self.placements {
            if config.ignores_missing() && row.schema.field(name).is_none() {
                continue;
            }
            let found = column(row, PLACEMENT, name)?;
            match place {
                Place::Header => headers.push(header(alias.as_str().into(), found)),
                Place::Envelope => enveloped.push((alias, found)),
                Place::Partition => partition = int32(PLACEMENT, found)?,
            }
        }
        let value = if is_empty && config.tombstone_on_empty {
            None
        } else if self.placements.iter().any(|placement| placement.place == Place::Envelope) {
            const VERSION: &str = "table.field.event.schema.version";
            let version = config.schema_version.as_deref().map(|name| int32(VERSION, column(row, VERSION, name)?));
            let version = version.transpose()?.flatten();
            let schema =
                self.envelopes.get(&row.schema, (Arc::clone(&payload.0), route.clone(), version), |table| {
                    let mut schema =
                        Schema { version, ..Schema::new(SchemaType::Struct).named(envelope_name(table, route)) };
                    add_field(&mut schema, "payload", payload.0)?;
                    for (alias, (field, _)) in &enveloped {
                        add_field(&mut schema, alias, Arc::clone(&field.schema))?;
                    }
                    Ok(schema)
                })?;
            let values = [payload.1].into_iter().chain(enveloped.iter().map(|(_, (_, value))| Value::clone(value)));
            Some((Arc::clone(&schema), Value::structure(schema, values.collect())))
        } else {
            Some(payload)
        };
        let renamed = self.rename.apply(route)?;
        Ok(Event {
            topic: self.topics.get(renamed.as_deref().unwrap_or(route), record, "route.by.field")?,
            partition,
            timestamp: timestamp(config, change, row)?,
            key: owned(column(row, "table.field.event.key", &config.key)?),
            value,
            headers,
        })
    }
}

/// `db.public.outbox.Value` becomes `db.public.outbox.ROUTE.Value`.
fn envelope_name(table: &Schema, route: &str) -> String {
    match table.name.as_deref().map(|name| name.rsplit_once('.').ok_or(name)) {
        Some(Ok((namespace, name))) => format!("{namespace}.{route}.{name}"),
        Some(Err(name)) => format!("{route}.{name}"),
        None => route.to_owned(),
    }
}

fn timestamp(config: &Config, change: &Struct, row: &Struct) -> Result<Option<i64>> {
    const KEY: &str = "table.field.event.timestamp";
    match config.timestamp.as_deref().map(|name| column(row, KEY, name)).transpose()? {
        None | Some((_, Value::Null)) => {
            Ok(if let Some((_, Value::Int64(millis))) = get(change, "ts_ms") { Some(*millis) } else { None })
        }
        Some((field, value)) => epoch_millis(value, &field.schema)
            .map(Some)
            .ok_or_else(|| wrong_type(KEY, &field.name, "a finite timestamp")),
    }
}
