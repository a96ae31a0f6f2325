//! Generates the JSON Schema for a Connect schema. Keywords that begin with `connect.` preserve what JSON Schema cannot
//! express.

use crate::{ConvertError, json::write::Style};
use levada_connector_api::{Schema, SchemaType, logical};
use levada_formats::{
    avro::LOGICAL_TYPE,
    typing::{ENUM, ONE_OF, SCALARS},
};
use serde_json::{Map, Value as Json, json};

/// The keys that shape a generated schema.
pub(super) struct Generator {
    pub style: Style,
    pub open_objects: bool,
}

impl Generator {
    /// Without a Connect schema, the result allows every value.
    pub(super) fn schema(&self, schema: Option<&Schema>) -> Result<Json, ConvertError> {
        let Some(schema) = schema else { return Ok(json!({})) };
        let mut branches = if schema.optional { vec![json!({ "type": "null" })] } else { Vec::new() };
        if schema.name.as_deref() == Some(ONE_OF) {
            for field in &schema.fields {
                branches.push(self.without_null(&field.schema)?);
            }
        } else if schema.optional {
            branches.push(self.without_null(schema)?);
        } else {
            return self.without_null(schema);
        }
        Ok(json!({ "oneOf": branches }))
    }

    fn without_null(&self, schema: &Schema) -> Result<Json, ConvertError> {
        let mut json = match schema.kind {
            SchemaType::Struct => self.object(schema)?,
            SchemaType::Map => self.map(schema)?,
            SchemaType::Array => json!({ "type": "array", "items": self.schema(schema.value_schema.as_deref())? }),
            _ => scalar(schema),
        };
        let parameters = schema.parameters.iter().filter(|(key, _)| !key.starts_with(ENUM) && *key != LOGICAL_TYPE);
        let parameters: Map<_, _> = parameters.map(|(key, value)| (key.clone(), json!(value))).collect();
        let annotations = [
            ("title", json!(schema.name)),
            ("description", json!(schema.doc)),
            ("default", self.default_of(schema)?),
            ("connect.version", json!(schema.version)),
            ("connect.parameters", if parameters.is_empty() { Json::Null } else { parameters.into() }),
        ];
        for (keyword, value) in annotations.into_iter().filter(|(_, value)| !value.is_null()) {
            json[keyword] = value;
        }
        Ok(json)
    }

    fn default_of(&self, schema: &Schema) -> Result<Json, ConvertError> {
        let Some(default) = &schema.default else { return Ok(Json::Null) };
        let mut text = Vec::new();
        self.style.value(default, Some(schema), &mut text)?;
        serde_json::from_slice(&text)
            .map_err(|cause| ConvertError::new(format!("the default can't be written: {cause}")))
    }

    fn object(&self, schema: &Schema) -> Result<Json, ConvertError> {
        let mut properties = Map::new();
        for (index, field) in schema.fields.iter().enumerate() {
            let mut property = self.schema(Some(&field.schema)).map_err(|error| error.within(&field.name))?;
            property["connect.index"] = json!(index);
            properties.insert(field.name.clone(), property);
        }
        let mut json = json!({ "type": "object", "properties": properties });
        if !self.open_objects {
            json["additionalProperties"] = json!(false);
        }
        Ok(json)
    }

    fn map(&self, schema: &Schema) -> Result<Json, ConvertError> {
        let (keys, value) = (schema.key_schema.as_deref(), self.schema(schema.value_schema.as_deref())?);
        if keys.is_some_and(|keys| keys.kind == SchemaType::String && !keys.optional) {
            return Ok(json!({ "type": "object", "connect.type": "map", "additionalProperties": value }));
        }
        let entry = json!({ "type": "object", "properties": { "key": self.schema(keys)?, "value": value } });
        Ok(json!({ "type": "array", "connect.type": "map", "items": entry }))
    }
}

fn scalar(schema: &Schema) -> Json {
    if schema.name.as_deref() == Some(logical::DECIMAL) {
        return json!({ "type": "number", "connect.type": "bytes" });
    }
    let symbols: Vec<_> =
        schema.parameters.keys().filter_map(|key| key.strip_prefix(ENUM)?.strip_prefix('.')).collect();
    match SCALARS.iter().find(|(kind, ..)| *kind == schema.kind) {
        Some((_, name, connect_type)) => json!({ "type": name, "connect.type": connect_type }),
        None if schema.kind == SchemaType::Boolean => json!({ "type": "boolean" }),
        None if symbols.is_empty() => json!({ "type": "string" }),
        None => json!({ "type": "string", "enum": symbols }),
    }
}
