//! `JsonToMapTransform`: parses a JSON string into a struct whose nested objects are maps of strings, so that documents with
//! varying keys do not add a column for each key.

use crate::{
    ConnectRecord, Part, Plugin,
    schemas::logical,
    values::{only, put_struct},
};
use levada_connector_api::{
    ConnectorConfig, ConnectorError, Result, Schema, SchemaType, Value, config::KeyError, logical::DECIMAL,
};
use num_bigint::BigInt;
use serde_json::{Map, Value as Json};
use std::{collections::HashMap, sync::Arc};

/// Maximum cached schemas. A full cache is cleared.
const CAPACITY: usize = 256;
/// The digits of an integer, as in Java's parser. Converting them takes quadratic time.
const MAX_DIGITS: usize = 1000;

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// Whether the whole document becomes one map, in the field `payload`.
    #[config(default = "false")]
    json_root: bool,
}

/// The type that a JSON value gets.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Kind {
    /// `Bytes` is an integer beyond 64 bits.
    Scalar(SchemaType),
    Map,
    Array(Box<Kind>),
}

const STRING: Kind = Kind::Scalar(SchemaType::String);

impl Kind {
    /// `None` for a value that implies no type, and is omitted. The JSON parser bounds the depth.
    fn of(json: &Json) -> Option<Self> {
        Some(match json {
            Json::Null => return None,
            Json::Object(members) if members.is_empty() => return None,
            Json::Object(_) => Self::Map,
            Json::Array(items) => Self::Array(Box::new(Self::of_elements(items)?)),
            Json::Bool(_) => Self::Scalar(SchemaType::Boolean),
            Json::String(_) => STRING,
            Json::Number(number) => Self::Scalar(match number.as_i64() {
                Some(integer) if i32::try_from(integer).is_ok() => SchemaType::Int32,
                Some(_) => SchemaType::Int64,
                None if number.as_str().contains(['.', 'e', 'E']) => SchemaType::Float64,
                None => SchemaType::Bytes,
            }),
        })
    }

    /// Elements of different types become strings.
    fn of_elements(items: &[Json]) -> Option<Self> {
        let (first, others) = items.split_first()?;
        if items.iter().all(Json::is_object) {
            return Some(Self::Map);
        }
        let kind = Self::of(first);
        let is_uniform = others.iter().all(|item| Self::of(item) == kind);
        match (items.iter().all(Json::is_array), is_uniform) {
            (true, true) => kind,
            (true, false) => Some(Self::Array(Box::new(STRING))),
            (false, true) => kind.or(Some(STRING)),
            (false, false) => Some(STRING),
        }
    }

    fn schema(&self, is_element: bool) -> Arc<Schema> {
        let schema = match self {
            Self::Scalar(SchemaType::Bytes) => {
                let mut decimal = logical(SchemaType::Bytes, DECIMAL, true);
                decimal.parameters.insert("scale".to_owned(), "0".to_owned());
                decimal
            }
            Self::Scalar(kind) => Schema::new(*kind),
            Self::Map => {
                let string = Arc::new(Schema { optional: is_element, ..Schema::new(SchemaType::String) });
                Schema::map(Arc::clone(&string), string)
            }
            Self::Array(element) => Schema::array(element.schema(true)),
        };
        Arc::new(schema.optional())
    }

    /// Converts `json` to a value of this kind. `json` already has this kind, unless the kind is a string.
    fn value(&self, json: &Json) -> Result<Value> {
        let value = match (self, json) {
            (Self::Map, Json::Object(members)) => Some(string_map(members)),
            (Self::Array(element), Json::Array(items)) => {
                Some(Value::Array(items.iter().map(|item| element.value(item)).collect::<Result<_>>()?))
            }
            (Self::Scalar(SchemaType::Boolean), _) => json.as_bool().map(Value::Boolean),
            (Self::Scalar(SchemaType::Int32), _) => json.as_i64().and_then(|it| it.try_into().ok()).map(Value::Int32),
            (Self::Scalar(SchemaType::Int64), _) => json.as_i64().map(Value::Int64),
            (Self::Scalar(SchemaType::Float64), _) => json.as_f64().map(Value::Float64),
            (Self::Scalar(SchemaType::Bytes), Json::Number(number)) => {
                let digits = Some(number.as_str()).filter(|digits| digits.len() <= MAX_DIGITS);
                let integer = digits.and_then(|digits| digits.parse::<BigInt>().ok());
                integer.map(|integer| Value::Bytes(integer.to_signed_bytes_be().into()))
            }
            _ => Some(string(json)),
        };
        value.ok_or_else(|| ConnectorError::data("the JSON has a number that is too large"))
    }
}

fn string(json: &Json) -> Value {
    json.as_str().map_or_else(|| Value::string(json.to_string()), Value::string)
}

fn string_map(members: &Map<String, Json>) -> Value {
    Value::Map(members.iter().map(|(name, json)| (Value::string(name.as_str()), string(json))).collect())
}

pub(super) struct JsonToMap {
    is_one_map: bool,
    schemas: HashMap<Vec<(String, Kind)>, Arc<Schema>>,
}

impl Plugin for JsonToMap {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        Ok(Self { is_one_map: config.json_root, schemas: HashMap::new() })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let members: Map<String, Json> = match record.part(Part::Value).1 {
            Value::Null => return Ok(Some(record)),
            // The parser's own message may quote the record.
            Value::String(text) => serde_json::from_str(text).map_err(|error| {
                let (line, column) = (error.line(), error.column());
                ConnectorError::data(format!("the value is not a JSON object: error at line {line}, column {column}"))
            })?,
            other => return Err(only("String objects (use StringConverter)", "JSON to map", other)),
        };
        let (mut fields, mut values) = (Vec::new(), Vec::new());
        if self.is_one_map {
            fields.push(("payload".to_owned(), Kind::Map));
            values.push(string_map(&members));
        } else {
            for (name, json) in members {
                let Some(kind) = Kind::of(&json) else { continue };
                values.push(kind.value(&json)?);
                fields.push((name, kind));
            }
        }
        if self.schemas.len() >= CAPACITY {
            self.schemas.clear();
        }
        let schema = self.schemas.entry(fields).or_insert_with_key(|fields| {
            Arc::new(Schema::structure(fields.iter().map(|(name, kind)| (name.as_str(), kind.schema(false)))))
        });
        put_struct(&mut record, Part::Value, Arc::clone(schema), values);
        Ok(Some(record))
    }
}
