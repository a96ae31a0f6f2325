//! `CelSet`: sets fields of the value to the results of expressions.
//!
//! Every expression sees the record as it arrived, and new fields are appended in the order of their names, so the order of the
//! configuration's keys does not matter.

use super::{compile, record_error};
use crate::{
    ConnectRecord, Part, Plugin, below,
    schemas::{SchemaCache, set_field},
    unavailable::{self, Placeholder},
    values::{Taken, put, put_struct, take},
};
use levada_connector_api::{
    ConfigDef, ConnectorConfig, ConnectorError, Result, Schema, SchemaType, Value,
    config::{ConfigErrors, Importance, Key, KeyError, Reader, Type},
};
use levada_expressions::{Dialect, Expression, declared_schema};
use std::sync::Arc;

const TYPES: &str =
    "boolean, int8, int16, int32, int64, float32, float64, string, bytes, decimal(SCALE), timestamp or date";

/// The keys below `fields.` and `types.`, by field name.
#[derive(Debug, Default)]
pub(super) struct Config {
    fields: levada_connector_api::Config,
    types: levada_connector_api::Config,
}

impl ConnectorConfig for Config {
    fn config_def() -> ConfigDef {
        let fields = "A CEL expression for the field that the key names, as in `fields.net=value.amount - value.tax`.";
        let types = format!("The type of the field that the key names, where none can be derived: {TYPES}.");
        let keys = vec![
            Key::new("fields.(.+)", Type::String, Importance::High, fields),
            Key::new("types.(.+)", Type::String, Importance::Medium, types),
        ];
        ConfigDef { keys, ..ConfigDef::default() }
    }

    /// The reader supports only keys with fixed names, so [`Self::parse`] parses the configuration instead.
    fn read(_: &mut Reader<'_>) -> Option<Self> {
        Some(Self::default())
    }

    fn parse(config: &levada_connector_api::Config) -> Result<Self, ConfigErrors> {
        Ok(Self { fields: below(config, "fields."), types: below(config, "types.") })
    }
}

struct Assignment {
    name: String,
    /// `fields.NAME`.
    key: String,
    expression: Expression,
    declared: Option<Arc<Schema>>,
}

pub(super) struct CelSet {
    assignments: Vec<Assignment>,
    /// By the schemas of value and key.
    schemas: SchemaCache<Option<Arc<Schema>>>,
    /// The results for the current record, each with the index of its field.
    results: Vec<(usize, Value)>,
    placeholder: Arc<Placeholder>,
}

impl Assignment {
    fn new(name: &str, source: &str, declared: Option<&String>) -> Result<Self, KeyError> {
        let key = format!("fields.{name}");
        if name.is_empty() || name.contains('.') {
            let reason = "only top-level fields can be set; apply ExtractNewRecordState or Flatten first";
            return Err(KeyError::invalid(&key, source, reason));
        }
        let declared = declared.map(|declared| {
            let unknown = || KeyError::invalid(&format!("types.{name}"), declared, &format!("use {TYPES}"));
            declared_schema(declared.trim()).map(Arc::new).ok_or_else(unknown)
        });
        let expression = compile(&key, source.trim(), Dialect::Cel, None)?;
        Ok(Self { name: name.to_owned(), key, expression, declared: declared.transpose()? })
    }

    fn field_schema(&self, key: Option<&Arc<Schema>>, value: &Arc<Schema>) -> Result<Arc<Schema>> {
        if let Some(declared) = &self.declared {
            return Ok(Arc::clone(declared));
        }
        let current = value.field(&self.name).map(|(_, field)| &field.schema);
        let derived = self.expression.schema(key, value, current).map_err(|error| record_error(&self.key, &error))?;
        derived.ok_or_else(|| {
            let name = &self.name;
            let missing = self.expression.missing_field(key, value);
            let cause = missing.map(|error| format!(" ({error})")).unwrap_or_default();
            ConnectorError::data(format!("cannot derive the type of fields.{name}{cause}; set types.{name} to {TYPES}"))
        })
    }
}

fn extended(assignments: &[Assignment], key: Option<&Arc<Schema>>, value: &Arc<Schema>) -> Result<Schema> {
    // A default value would lack the new fields.
    let mut extended = Schema { default: None, ..Schema::clone(value) };
    for assignment in assignments {
        set_field(&mut extended, &assignment.name, assignment.field_schema(key, value)?);
    }
    Ok(extended)
}

impl Plugin for CelSet {
    type Config = Config;

    fn new(_: Part, mut config: Config) -> Result<Self, KeyError> {
        if let Some((name, declared)) = config.types.iter().find(|(name, _)| !config.fields.contains_key(*name)) {
            let reason = format!("there is no fields.{name}; add it, or remove this key");
            return Err(KeyError::invalid(&format!("types.{name}"), declared, &reason));
        }
        if config.fields.is_empty() {
            return Err(KeyError::missing("fields.NAME"));
        }
        config.fields.sort_keys();
        let assignment = |(name, source): (&String, &String)| Assignment::new(name, source, config.types.get(name));
        let assignments = config.fields.iter().map(assignment).collect::<Result<_, _>>()?;
        Ok(Self { assignments, schemas: SchemaCache::default(), results: Vec::new(), placeholder: Arc::default() })
    }

    fn set_placeholder(&mut self, placeholder: &Arc<Placeholder>) {
        self.placeholder = Arc::clone(placeholder);
        self.assignments.iter_mut().for_each(|assignment| assignment.expression.set_placeholder(placeholder));
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let schema = match record.part(Part::Value) {
            (_, Value::Null) => return Ok(Some(record)),
            (Some(_), Value::Struct(value)) => {
                let key = record.part(Part::Key).0;
                let extend = |_: &Schema| extended(&self.assignments, key.as_ref(), &value.schema);
                Some(self.schemas.get(&value.schema, key.clone(), extend)?)
            }
            _ => None,
        };
        self.results.clear();
        let mut unlisted = Vec::new();
        for Assignment { name, key, expression, declared } in &self.assignments {
            let field = schema.as_ref().and_then(|schema| schema.field(name));
            let result = match (field, declared) {
                (Some((_, field)), _) => expression.value(&record, Some(&field.schema)),
                (None, Some(declared)) => expression.schemaless_value(&record, declared),
                (None, None) => expression.value(&record, None),
            };
            let result = result.or_else(|error| {
                // The result of values that did not change did not change either, so sinks may keep the stored one.
                if !error.is_unavailable() || !expression.reads_only_unavailable(&record) {
                    return Err(record_error(key, &error));
                }
                let schema = field.map(|(_, field)| &field.schema).or(declared.as_ref());
                let kind = schema.map(|schema| schema.kind).or(expression.is_string().then_some(SchemaType::String));
                let stand_in = unavailable::stand_in(kind, &self.placeholder);
                if stand_in.is_null() {
                    if schema.is_some_and(|schema| !schema.optional) {
                        return Err(record_error(key, &error));
                    }
                    unlisted.push(name.clone());
                }
                Ok(stand_in)
            });
            self.results.push((field.map_or(0, |(index, _)| index), result?));
        }
        let mut listed = unavailable::listed(&record);
        if !listed.is_empty() || !unlisted.is_empty() {
            listed.retain(|name| self.assignments.iter().all(|assignment| assignment.name != *name));
            let names = listed.into_iter().map(str::to_owned).chain(unlisted).collect();
            unavailable::set_listed(&mut record, names);
        }
        match (take(&mut record, Part::Value, "setting fields")?, schema) {
            (Taken::Struct(value), Some(schema)) => {
                let mut values = value.values;
                values.resize(schema.fields.len(), Value::Null);
                for (index, result) in self.results.drain(..) {
                    values[index] = result;
                }
                put_struct(&mut record, Part::Value, schema, values);
            }
            (Taken::Map(mut map), _) => {
                for (assignment, (_, result)) in self.assignments.iter().zip(self.results.drain(..)) {
                    put(&mut map, &assignment.name, result);
                }
                record.set_part(Part::Value, None, Value::Map(map));
            }
            // Unreachable: a struct always has a schema, and tombstones were handled above.
            (Taken::Struct(_) | Taken::Null, _) => {}
        }
        Ok(Some(record))
    }
}
