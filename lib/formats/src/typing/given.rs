//! The JSON Schema of `schemaless.schema.file`.

use super::{Dialect, Form, Node, apply, plan};
use crate::{Datum, FormatError, Result, embedded_json, limits::ValueCount};
use levada_connector_api::{ConfigEnum, Value};
use levada_json_schema::{JsonSchema, JsonValidator};
use std::{collections::BTreeSet, fmt::Display, sync::Arc};

/// How much of a `date-time` is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub enum Times {
    /// Microseconds. A finer time is rejected.
    Exact,
    /// Microseconds. A finer time is truncated.
    Micros,
    /// Milliseconds. A finer time is truncated.
    Millis,
}

/// A JSON Schema of an object, ready to type values.
#[derive(Debug)]
pub struct Given {
    source: JsonSchema,
    root: Node,
    times: Times,
    validator: Option<JsonValidator>,
    omitted: BTreeSet<String>,
}

impl Given {
    fn parse(text: &str, times: Times) -> Result<Self> {
        let source = JsonSchema::parse_lenient(text).map_err(unusable)?;
        let root = plan(source.root(), Dialect::SchemaFile(times)).map_err(unusable)?;
        if !matches!(root.form, Form::Object(_)) {
            return Err(unusable("it does not describe an object with properties"));
        }
        Ok(Self { source, root, times, validator: None, omitted: BTreeSet::new() })
    }

    /// Reads a file. The error describes the problem with it.
    pub fn of_file(file: &str, times: Times) -> std::result::Result<Self, String> {
        let text = std::fs::read_to_string(file).map_err(|cause| format!("the file can't be read: {cause}"))?;
        Self::parse(&text, times).map_err(|error| error.to_string())
    }

    /// With `validate`, a value that violates the JSON Schema is an error before it is mapped.
    pub fn validating(mut self, validate: bool) -> Result<Self> {
        if validate {
            self.validator = Some(self.source.validator().map_err(unusable)?);
        }
        Ok(self)
    }

    /// The paths of the first properties that values have had, and that were left out because the schema lacks them.
    pub fn omitted(&self) -> &BTreeSet<String> {
        &self.omitted
    }

    /// A value with its schema.
    pub fn apply(&mut self, value: &Value) -> Result<Datum> {
        if let Some(validator) = &self.validator {
            let json = embedded_json::to_json(value, None)?;
            validator.validate(&json).map_err(|violation| FormatError::record(violation.to_string()))?;
        }

        let mut walk = apply::Walk {
            count: ValueCount::default(),
            path: Vec::new(),
            omitted: &mut self.omitted,
            times: self.times,
        };
        Ok((Some(Arc::clone(&self.root.schema)), apply::by_plan(&self.root, value, &mut walk)?))
    }
}

fn unusable(cause: impl Display) -> FormatError {
    FormatError::Config(format!("the JSON Schema can't be used: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{typing::INSTANT, value_of};
    use levada_connector_api::{Schema, SchemaType};

    fn parse(text: &str) -> Result<Given> {
        Given::parse(text, Times::Exact)
    }

    fn apply(typing: &mut Given, json: &str) -> Result<Datum> {
        typing.apply(&value_of(serde_json::from_str(json).unwrap()))
    }

    #[test]
    fn a_json_schema_determines_the_field_types() {
        let schema = r##"{"title": "Order", "type": "object", "required": ["id", "at"], "additionalProperties": false, "properties": {
            "id": {"type": "integer"}, "at": {"type": "string", "format": "date-time"},
            "price": {"type": ["number", "null"]}, "home": {"$ref": "#/$defs/address"},
            "lines": {"type": "array", "items": {"type": "integer"}},
            "counts": {"type": "object", "additionalProperties": {"type": "integer"}}},
            "$defs": {"address": {"type": "object", "properties": {"city": {"type": "string"}}}}}"##;
        let mut typing = parse(schema).unwrap();
        let json =
            r#"{"at":"2024-02-29T12:00:00Z","id":1,"price":2,"home":{"city":"Oslo"},"lines":[1],"counts":{"a":1}}"#;
        let (schema, value) = apply(&mut typing, json).unwrap();
        let schema = schema.unwrap();
        assert_eq!(schema.name.as_deref(), Some("Order"));
        assert_eq!(schema.fields[1].schema.name.as_deref(), Some(INSTANT));
        assert!(!schema.fields[0].schema.optional && schema.fields[2].schema.optional);
        let Value::Struct(row) = value else { panic!("a struct") };
        assert_eq!(row.values[..3], [Value::Int64(1), Value::Int64(1_709_208_000_000_000), Value::Float64(2.0)]);
        for (json, reason) in [
            (r#"{"id":1}"#, "\"at\""),
            (r#"{"id":"x","at":"2024-02-29T12:00:00Z"}"#, "\"id\""),
            (r#"{"id":1,"at":"soon"}"#, "\"at\""),
            (r#"{"id":1,"at":"2024-02-29T12:00:00Z","more":1}"#, "\"more\""),
        ] {
            let error = apply(&mut typing, json).unwrap_err();
            assert!(
                matches!(&error, FormatError::Record(text) if text.to_string().contains(reason)),
                "{json}: {error}"
            );
        }
        for bad in ["{", r#"{"type":"array"}"#, r##"{"$ref":"#/$defs/x"}"##, r#"{"type":"object"}"#] {
            assert!(matches!(parse(bad), Err(FormatError::Config(_))), "{bad}");
        }
    }

    #[test]
    fn a_time_loses_digits_only_on_request() {
        let schema = r#"{"properties": {"at": {"type": "string", "format": "date-time"}}}"#;

        for (times, fraction, expected) in [
            (Times::Exact, "123456000", Some(1_123_456)),
            (Times::Exact, "123456789", None),
            (Times::Micros, "123456789", Some(1_123_456)),
            (Times::Millis, "123456789", Some(1123)),
        ] {
            let json = format!(r#"{{"at":"1970-01-01T00:00:01.{fraction}Z"}}"#);
            let found = apply(&mut Given::parse(schema, times).unwrap(), &json).ok().map(|(_, row)| match row {
                Value::Struct(row) => row.values[0].clone(),
                other => other,
            });
            assert_eq!(found, expected.map(Value::Int64), "{times:?} {fraction}");
        }
    }

    /// The row that a JSON Schema produces for a value, as JSON.
    fn row(schema: serde_json::Value, validate: bool, json: &str) -> Result<String> {
        let (schema, value) = apply(&mut parse(&schema.to_string())?.validating(validate)?, json)?;
        Ok(crate::embedded_json::text_of(&value, schema.as_deref())?.to_string())
    }

    #[test]
    fn everyday_json_schemas_keep_every_declared_property() {
        use serde_json::json;
        let (a, b) = (json!({"properties": {"a": {"type": "integer"}}}), json!({"b": {"type": "string"}}));
        let both = r#"{"a":1,"b":"x"}"#;
        for (schema, expected) in [
            (a.clone(), r#"{"a":1}"#),
            (json!({"allOf": [a, {"properties": b}]}), both),
            (json!({"$ref": "#/$defs/a", "properties": b, "$defs": {"a": a}}), r#"{"b":"x","a":1}"#),
            (
                json!({"properties": {"a": {"const": 1}, "b": {"enum": ["x", null]}}, "anyOf": [{"required": ["a"]}]}),
                both,
            ),
            (
                json!({"oneOf": [{"allOf": [a], "required": ["a"]}, {"properties": {"c": {}}, "required": ["c"]}]}),
                r#"{"a":1,"c":null}"#,
            ),
            (
                json!({"properties": {"a": {"type": ["number", "integer"]}, "b": {"oneOf": [{"const": "x"}, {"const": "y"}]}}}),
                r#"{"a":1.0,"b":"x"}"#,
            ),
        ] {
            assert_eq!(row(schema.clone(), true, both).unwrap(), expected, "{schema}");
        }
    }

    #[test]
    fn what_has_no_single_type_is_json_text() {
        let schema =
            r##"{"properties": {"any": {}, "either": {"type": ["string", "integer"]}, "next": {"$ref": "#"}}}"##;
        let json = r#"{"any":[1],"either":"x","next":{"next":null}}"#;
        let (_, Value::Struct(row)) = apply(&mut parse(schema).unwrap(), json).unwrap() else { panic!() };
        assert_eq!(row.values, ["[1]", "\"x\"", r#"{"next":null}"#].map(Value::string));
        assert!(row.schema.fields.iter().all(|field| crate::embedded_json::is_nested(&field.schema)));
    }

    #[test]
    fn a_schema_file_ignores_the_converters_annotations() {
        let schema = r#"{"title": "T", "additionalProperties": true, "required": ["b"], "properties": {
            "a": {"type": "integer", "connect.type": "int8", "title": "A", "default": 1, "description": "d", "connect.index": 1},
            "b": {"oneOf": [{"enum": ["x"]}], "connect.index": 0}}}"#;
        let optional = |kind| Arc::new(Schema::new(kind).optional());
        let mut expected =
            Schema::structure([("a", optional(SchemaType::Int64)), ("b", optional(SchemaType::String))]).named("T");
        expected.parameters.insert("additionalProperties".into(), "true".into());
        assert_eq!(*apply(&mut parse(schema).unwrap(), "{}").unwrap().0.unwrap(), expected);
    }

    #[test]
    fn validation_names_the_pointer_and_the_keyword() {
        let schema = serde_json::json!({"properties": {"a": {"type": "integer", "minimum": 0}}});
        assert_eq!(row(schema.clone(), false, r#"{"a":-5}"#).unwrap(), r#"{"a":-5}"#);
        let error = row(schema, true, r#"{"a":-5}"#).unwrap_err();
        assert!(
            matches!(&error, FormatError::Record(text) if text.to_string().contains(r#""/a" violates the keyword "minimum""#)),
            "{error}"
        );
    }

    #[test]
    fn omitted_properties_are_remembered_by_their_paths() {
        let mut given = parse(r#"{"properties": {"home": {"properties": {"city": {}}}}}"#).unwrap();
        apply(&mut given, r#"{"home":{"city":"Oslo","zip":"0150"},"age":3,"nothing":null}"#).unwrap();
        assert_eq!(Vec::from_iter(given.omitted()), ["age", "home.zip"]);
    }
}
