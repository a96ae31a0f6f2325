//! Expands a JSON payload into a struct or an array, with a schema that is derived from the document.

use crate::debezium::names::NameAdjustment;
use levada_connector_api::{ConfigEnum, Schema, SchemaType, Value};
use serde_json::Value as Json;
use std::{collections::HashMap, sync::Arc};

/// Maximum cached schemas. A full cache is cleared.
const CAPACITY: usize = 256;
/// Fields of one object, or of the objects of one array together.
const MAX_FIELDS: usize = 1000;
/// The maximum number of values in one expanded payload. Each object in an array gets the fields of all the others, so
/// the result can have far more values than the document.
const MAX_VALUES: usize = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(super) enum Nulls {
    Ignore,
    #[config(name = "optional_bytes")]
    OptionalBytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(super) enum EmptyArrays {
    Ignore,
    #[config(name = "optional_string")]
    OptionalString,
}

/// The type of a JSON value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Shape {
    Null,
    EmptyArray,
    Scalar(SchemaType),
    /// As in Debezium, the elements are required if they are objects of different shapes.
    Array {
        element: Box<Shape>,
        required: bool,
    },
    Object(Vec<(String, Shape)>),
}

impl Shape {
    /// `None` if no schema describes the value without loss. The JSON parser bounds the depth.
    fn of(json: &Json, keeps: &impl Fn(&Self) -> bool) -> Option<Self> {
        Some(match json {
            Json::Null => Self::Null,
            Json::Bool(_) => Self::Scalar(SchemaType::Boolean),
            Json::String(_) => Self::Scalar(SchemaType::String),
            Json::Number(number) => Self::Scalar(match number.as_i64() {
                Some(integer) if i32::try_from(integer).is_ok() => SchemaType::Int32,
                Some(_) => SchemaType::Int64,
                None if number.is_f64() => SchemaType::Float64,
                None => return None,
            }),
            Json::Array(items) if items.is_empty() => Self::EmptyArray,
            Json::Array(items) => {
                let shapes = items.iter().map(|item| Self::of(item, keeps)).collect::<Option<Vec<_>>>()?;
                let required = shapes.iter().all(|shape| matches!(shape, Self::Object(_)))
                    && shapes.windows(2).any(|pair| pair[0] != pair[1]);
                let element = shapes.into_iter().try_fold(Self::Null, |all, shape| all.merge(shape, false))?;
                Self::Array { element: Box::new(element), required }
            }
            Json::Object(members) if members.len() > MAX_FIELDS => return None,
            Json::Object(members) => {
                let shapes = members.iter().map(|(name, json)| Some((name.clone(), Self::of(json, keeps)?)));
                let mut fields = shapes.collect::<Option<Vec<_>>>()?;
                fields.retain(|(_, shape)| keeps(shape));
                Self::Object(fields)
            }
        })
    }

    /// Merges two shapes. Debezium does not expand a payload that has an array of mixed numbers. So numbers are widened
    /// only where Debezium fails: inside the objects of an array.
    fn merge(self, other: Self, widen: bool) -> Option<Self> {
        use SchemaType::{Float64, Int32, Int64};
        Some(match (self, other) {
            (Self::Null, shape) | (shape, Self::Null) => shape,
            (Self::EmptyArray, array @ Self::Array { .. }) | (array @ Self::Array { .. }, Self::EmptyArray) => array,
            (Self::Array { element, required }, Self::Array { element: other, required: also }) => {
                Self::Array { element: Box::new(element.merge(*other, true)?), required: required && also }
            }
            (Self::Object(mut fields), Self::Object(others)) => {
                for (name, other) in others {
                    match fields.iter().position(|(known, _)| *known == name) {
                        Some(index) => {
                            let known = std::mem::replace(&mut fields[index].1, Self::Null);
                            fields[index].1 = known.merge(other, true)?;
                        }
                        None if fields.len() == MAX_FIELDS => return None,
                        None => fields.push((name, other)),
                    }
                }
                Self::Object(fields)
            }
            (left, right) if left == right => left,
            (Self::Scalar(Int32), wide @ Self::Scalar(Int64 | Float64))
            | (wide @ Self::Scalar(Int64 | Float64), Self::Scalar(Int32))
                if widen =>
            {
                wide
            }
            _ => return None,
        })
    }
}

pub(super) struct Expander {
    nulls: Nulls,
    empty_arrays: EmptyArrays,
    names: NameAdjustment,
    /// Payloads of one shape share a schema, which converters then recognize.
    schemas: HashMap<Shape, Arc<Schema>>,
    has_warned: bool,
}

impl Expander {
    pub(super) fn new(nulls: Nulls, empty_arrays: EmptyArrays, names: NameAdjustment) -> Self {
        Self { nulls, empty_arrays, names, schemas: HashMap::new(), has_warned: false }
    }

    /// The payload of the column `name`, or `None` if it stays a string.
    pub(super) fn expand(&mut self, name: &str, text: &str) -> Option<(Arc<Schema>, Value)> {
        let expanded = self.try_expand(name, text);
        if expanded.is_none() && !text.is_empty() && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                "a payload in column {name} stays a string: it is not a JSON object or array, or an array in it mixes types; \
                 further such payloads are not logged"
            );
        }
        expanded
    }

    fn try_expand(&mut self, name: &str, text: &str) -> Option<(Arc<Schema>, Value)> {
        if !text.starts_with(['{', '[']) {
            return None;
        }
        let json: Json = serde_json::from_str(text).ok()?;
        let shape = Shape::of(&json, &|shape| self.keeps(shape))?;
        let schema = match self.schemas.get(&shape) {
            Some(schema) => Arc::clone(schema),
            None => {
                let schema = self.schema(&shape, Some(name))?;
                if self.schemas.len() == CAPACITY {
                    self.schemas.clear();
                }
                self.schemas.insert(shape.clone(), Arc::clone(&schema));
                schema
            }
        };
        let value = Self::value(&json, &shape, &schema, &mut { MAX_VALUES })?;
        Some((schema, value))
    }

    /// Whether a member of this shape gets a field.
    fn keeps(&self, shape: &Shape) -> bool {
        match shape {
            Shape::Null => self.nulls == Nulls::OptionalBytes,
            Shape::EmptyArray => self.empty_arrays == EmptyArrays::OptionalString,
            _ => true,
        }
    }

    /// Structs are named by their path. `None` if the shape, or that of an array's elements, is one that is omitted.
    fn schema(&self, shape: &Shape, path: Option<&str>) -> Option<Arc<Schema>> {
        let schema = match shape {
            _ if !self.keeps(shape) => return None,
            Shape::Null => Schema::new(SchemaType::Bytes),
            Shape::EmptyArray => Schema::array(Arc::new(Schema::new(SchemaType::String).optional())),
            Shape::Scalar(kind) => Schema::new(*kind),
            Shape::Array { element, required } => {
                let element = self.schema(element, path.filter(|_| matches!(**element, Shape::Object(_))))?;
                Schema::array(Arc::new(Schema { optional: !required, ..Arc::unwrap_or_clone(element) }))
            }
            Shape::Object(members) => {
                let mut schema = Schema { name: path.map(str::to_owned), ..Schema::new(SchemaType::Struct) };
                for (name, member) in members {
                    let name = self.names.field(name);
                    let path = path.map_or_else(|| name.clone(), |path| format!("{path}.{name}"));
                    crate::schemas::add_field(&mut schema, &name, self.schema(member, Some(&path))?).ok()?;
                }
                schema
            }
        };
        Some(Arc::new(schema.optional()))
    }

    fn value(json: &Json, shape: &Shape, schema: &Arc<Schema>, budget: &mut usize) -> Option<Value> {
        *budget = budget.checked_sub(1)?;
        Some(match (json, shape) {
            (Json::Bool(flag), _) => Value::Boolean(*flag),
            (Json::String(text), _) => Value::string(text.as_str()),
            (Json::Number(number), Shape::Scalar(SchemaType::Int32)) => Value::Int32(number.as_i64()?.try_into().ok()?),
            (Json::Number(number), Shape::Scalar(SchemaType::Int64)) => Value::Int64(number.as_i64()?),
            (Json::Number(number), _) => Value::Float64(number.as_f64()?),
            (Json::Array(items), Shape::Array { element, .. }) => {
                let schema = schema.value_schema.as_ref()?;
                Value::Array(
                    items.iter().map(|item| Self::value(item, element, schema, budget)).collect::<Option<_>>()?,
                )
            }
            (Json::Array(_), _) => Value::Array(Vec::new()),
            (Json::Object(members), Shape::Object(shapes)) => {
                let fields = shapes.iter().zip(&schema.fields);
                let values = fields.map(|((name, shape), field)| {
                    Self::value(members.get(name).unwrap_or(&Json::Null), shape, &field.schema, budget)
                });
                Value::structure(Arc::clone(schema), values.collect::<Option<_>>()?)
            }
            (Json::Null | Json::Object(_), _) => Value::Null,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::payload;
    use levada_connector_api::SourceRecord;

    fn expander() -> Expander {
        Expander::new(Nulls::Ignore, EmptyArrays::OptionalString, NameAdjustment::Avro)
    }

    fn expanded(text: &str) -> Option<String> {
        let (schema, value) = expander().expand("payload", text)?;
        Some(payload(&SourceRecord { value_schema: Some(schema), ..SourceRecord::new("t", value) }))
    }

    #[test]
    fn the_objects_of_an_array_keep_all_their_members() {
        let text = r#"[{"price": 1, "tags": [], "a": {"x": 1}}, {"price": 2.5, "tags": [7], "a": {"y-z": true}}]"#;
        let expected =
            r#"[{"price":1.0,"tags":[],"a":{"x":1,"y_z":null}},{"price":2.5,"tags":[7],"a":{"x":null,"y_z":true}}]"#;
        assert_eq!(expanded(text).as_deref(), Some(expected));
    }

    #[test]
    fn a_payload_stays_a_string_rather_than_lose_anything() {
        let sparse =
            format!("[{}{}]", (0..1000).map(|n| format!(r#"{{"f{n}": 1}},"#)).collect::<Vec<_>>().concat(), "{}");
        for text in [
            r#"{"n": 123456789012345678901234567890}"#,
            r#"{"n": 1e999}"#,
            r#"{"a-b": 1, "a_b": 2}"#,
            r#"[{"a": 1}, {"a": "b"}]"#,
            "{} trailing",
            &"[".repeat(100_000),
            &sparse,
        ] {
            assert_eq!(expanded(text), None, "{text:.40}");
        }
    }

    #[test]
    fn payloads_of_one_shape_share_a_schema() {
        let mut expander = expander();
        let [first, second] = [r#"{"a": 1}"#, r#"{"a": 2}"#].map(|text| expander.expand("payload", text).unwrap().0);
        assert!(Arc::ptr_eq(&first, &second));
    }
}
