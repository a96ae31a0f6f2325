//! Avro data to and from JSON.

use super::{FormatError, connect_json::VARIABLE_SCALE_DECIMAL, decimal, float};
use apache_avro::{
    Decimal, Schema,
    reader::datum::GenericDatumReader,
    schema::{InnerDecimalSchema, Name},
    types::Value,
    writer::datum::GenericDatumWriter,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::Value as Json;
use std::collections::HashMap;

/// One registered schema.
pub(super) struct Avro {
    schema: Schema,
    references: Vec<Schema>,
    named: HashMap<Name, Schema>,
    /// The defaults of fields, by record and field name.
    defaults: HashMap<(String, String), Json>,
}

impl Avro {
    pub(super) fn new(schema: &str, references: &[(String, String)]) -> Result<Self, FormatError> {
        let mut defaults = HashMap::new();
        let mut simplified = |text: &str| {
            let mut schema = serde_json::from_str(text).map_err(FormatError::invalid)?;
            simplify(&mut schema, &mut defaults);
            Ok(schema.to_string())
        };
        let references =
            references.iter().map(|(_, text)| simplified(text)).collect::<Result<Vec<_>, FormatError>>()?;
        let (schema, references) =
            Schema::parse_str_with_list(&simplified(schema)?, references).map_err(FormatError::invalid)?;
        let mut named = HashMap::new();
        references.iter().chain([&schema]).for_each(|schema| collect_named(schema, &mut named));
        Ok(Self { schema, references, named, defaults })
    }

    fn schemata(&self) -> Vec<&Schema> {
        self.references.iter().chain([&self.schema]).collect()
    }

    pub(super) fn read(&self, mut data: &[u8]) -> Result<Json, FormatError> {
        // Confluent's serializer writes top-level bytes without their length.
        if matches!(self.schema, Schema::Bytes) {
            return Ok(BASE64_STANDARD.encode(data).into());
        }
        let reader = GenericDatumReader::builder(&self.schema)
            .writer_schemata(self.schemata())
            .and_then(|reader| reader.build());
        let value = reader.and_then(|reader| reader.read_value(&mut data)).map_err(FormatError::invalid)?;
        self.to_json(&self.schema, value)
    }

    pub(super) fn write(&self, json: &Json, out: &mut Vec<u8>) -> Result<(), FormatError> {
        let value = self.to_avro(&self.schema, json)?;
        if let Value::Bytes(bytes) = value {
            out.extend(bytes);
            return Ok(());
        }
        let writer =
            GenericDatumWriter::builder(&self.schema).schemata(self.schemata()).and_then(|writer| writer.build());
        writer.and_then(|writer| writer.write_value_ref(out, &value)).map(drop).map_err(FormatError::invalid)
    }

    fn resolved<'a>(&'a self, schema: &'a Schema) -> &'a Schema {
        match schema {
            Schema::Ref { name } => self.named.get(name).unwrap_or(schema),
            _ => schema,
        }
    }

    /// The decoder has bounded the depth of `value`.
    fn to_json(&self, schema: &Schema, value: Value) -> Result<Json, FormatError> {
        Ok(match (self.resolved(schema), value) {
            (_, Value::Null) => Json::Null,
            (_, Value::Boolean(value)) => value.into(),
            (_, Value::Int(value)) => value.into(),
            (_, Value::Long(value)) => value.into(),
            (_, Value::Float(value)) => float::from_f32(value),
            (_, Value::Double(value)) => float::from_f64(value),
            (_, Value::String(text) | Value::Enum(_, text)) => text.into(),
            (_, Value::Bytes(bytes) | Value::Fixed(_, bytes)) => BASE64_STANDARD.encode(bytes).into(),
            (Schema::Decimal(schema), Value::Decimal(value)) => {
                let scale = i64::try_from(schema.scale).unwrap_or(i64::MAX);
                decimal::to_text(&Vec::<u8>::try_from(&value).map_err(FormatError::invalid)?, scale)?.into()
            }
            (Schema::Union(union), Value::Union(branch, value)) => {
                self.to_json(union.variants().get(branch as usize).unwrap_or(&Schema::Null), *value)?
            }
            (Schema::Array(array), Value::Array(items)) => {
                items.into_iter().map(|item| self.to_json(&array.items, item)).collect::<Result<_, _>>()?
            }
            (Schema::Map(map), Value::Map(entries)) => {
                let mut entries: Vec<_> = entries.into_iter().collect();
                entries.sort_by(|one, other| one.0.cmp(&other.0));
                let entry = |(key, value)| Ok((key, self.to_json(&map.types, value)?));
                Json::Object(entries.into_iter().map(entry).collect::<Result<_, FormatError>>()?)
            }
            (Schema::Record(record), Value::Record(fields)) => match fields.as_slice() {
                [(_, Value::Int(scale)), (_, Value::Bytes(unscaled))]
                    if record.name.to_string() == VARIABLE_SCALE_DECIMAL =>
                {
                    decimal::to_text(unscaled, (*scale).into())?.into()
                }
                _ => {
                    let members = record
                        .fields
                        .iter()
                        .zip(fields)
                        .map(|(field, (name, value))| Ok((name, self.to_json(&field.schema, value)?)));
                    Json::Object(members.collect::<Result<_, FormatError>>()?)
                }
            },
            _ => return Err(FormatError::invalid("an Avro value does not match its schema")),
        })
    }

    /// The recursion is bounded by the depth of `json`, which its parser limits, and by the depth of the schema's
    /// defaults.
    fn to_avro(&self, schema: &Schema, json: &Json) -> Result<Value, FormatError> {
        let schema = self.resolved(schema);
        let bytes = || json.as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
        let value = match (schema, json) {
            (Schema::Null, Json::Null) => Some(Value::Null),
            (Schema::Boolean, _) => json.as_bool().map(Value::Boolean),
            (Schema::Int, _) => json.as_i64().and_then(|number| number.try_into().ok()).map(Value::Int),
            (Schema::Long, _) => json.as_i64().map(Value::Long),
            (Schema::Float, _) => json.as_f64().map(|number| Value::Float(number as f32)),
            (Schema::Double, _) => json.as_f64().map(Value::Double),
            (Schema::String, Json::String(text)) => Some(Value::String(text.clone())),
            (Schema::Bytes, _) => bytes().map(Value::Bytes),
            (Schema::Fixed(fixed), _) => {
                bytes().filter(|bytes| bytes.len() == fixed.size).map(|bytes| Value::Fixed(fixed.size, bytes))
            }
            (Schema::Enum(symbols), Json::String(text)) => symbols
                .symbols
                .iter()
                .position(|symbol| symbol == text)
                .map(|index| Value::Enum(index as u32, text.clone())),
            (Schema::Decimal(schema), Json::String(_) | Json::Number(_)) => {
                let (unscaled, _) = decimal::from_text(json.to_string().trim_matches('"'), Some(schema.scale))?;
                Some(Value::Decimal(Decimal::new(unscaled).map_err(FormatError::invalid)?))
            }
            (Schema::Union(union), _) => {
                let (mut branches, mut error) = (union.variants().iter().zip(0..), None);
                let found = branches.find_map(|(branch, index)| {
                    let value = self.to_avro(branch, json).map_err(|found| error = Some(found)).ok()?;
                    Some(Value::Union(index, Box::new(value)))
                });
                return found.ok_or_else(|| error.unwrap_or_else(|| FormatError::invalid("a union has no branch")));
            }
            (Schema::Array(array), Json::Array(items)) => {
                Some(Value::Array(items.iter().map(|item| self.to_avro(&array.items, item)).collect::<Result<_, _>>()?))
            }
            (Schema::Map(map), Json::Object(entries)) => {
                let entries = entries.iter().map(|(key, value)| Ok((key.clone(), self.to_avro(&map.types, value)?)));
                Some(Value::Map(entries.collect::<Result<_, FormatError>>()?))
            }
            (Schema::Record(record), Json::Object(members)) => {
                if let Some(extra) = members.keys().find(|name| record.fields.iter().all(|field| field.name != **name))
                {
                    return Err(FormatError::Invalid(format!("the Avro schema {} has no field {extra}", record.name)));
                }
                let short = record.name.to_string().rsplit('.').next().unwrap_or_default().to_owned();
                let fields = record.fields.iter().map(|field| {
                    let default = || self.defaults.get(&(short.clone(), field.name.clone()));
                    let value =
                        self.to_avro(&field.schema, members.get(&field.name).or_else(default).unwrap_or(&Json::Null));
                    Ok((
                        field.name.clone(),
                        value.map_err(|error| FormatError::Invalid(format!("field {}: {error}", field.name)))?,
                    ))
                });
                Some(Value::Record(fields.collect::<Result<_, FormatError>>()?))
            }
            _ => None,
        };
        value.ok_or_else(|| FormatError::Invalid(format!("{:.50} does not fit its Avro type", json.to_string())))
    }
}

/// Removes the parts of a schema that the Avro library would interpret but this module does not need. Logical types
/// other than decimals are removed, so their values stay plain numbers and strings. Defaults are removed because
/// registries hold them in forms that the library rejects.
fn simplify(schema: &mut Json, defaults: &mut HashMap<(String, String), Json>) {
    match schema {
        Json::Array(branches) => branches.iter_mut().for_each(|branch| simplify(branch, defaults)),
        Json::Object(members) => {
            members.retain(|name, value| name != "logicalType" || value == "decimal");
            let record = members
                .get("name")
                .and_then(Json::as_str)
                .and_then(|name| name.rsplit('.').next())
                .unwrap_or_default()
                .to_owned();
            for field in members.get_mut("fields").and_then(Json::as_array_mut).into_iter().flatten() {
                let default = field.as_object_mut().and_then(|field| field.shift_remove("default"));
                // Keeps only defaults that have the same form in JSON. A bytes default is not Base64, and a record
                // default could recurse forever.
                let is_plain = |default: &Json| match default {
                    Json::String(_) => {
                        !["\"bytes\"", "\"fixed\""].iter().any(|kind| field["type"].to_string().contains(kind))
                    }
                    Json::Array(items) => items.is_empty(),
                    Json::Object(entries) => entries.is_empty() && field["type"]["type"] == "map",
                    _ => true,
                };
                if let (Some(default), Some(name)) = (default.filter(is_plain), field["name"].as_str()) {
                    defaults.insert((record.clone(), name.to_owned()), default);
                }
            }
            let nested =
                members.iter_mut().filter(|(name, _)| matches!(name.as_str(), "type" | "fields" | "items" | "values"));
            nested.for_each(|(_, nested)| simplify(nested, defaults));
        }
        _ => {}
    }
}

fn collect_named(schema: &Schema, named: &mut HashMap<Name, Schema>) {
    let name = match schema {
        Schema::Array(array) => return collect_named(&array.items, named),
        Schema::Map(map) => return collect_named(&map.types, named),
        Schema::Union(union) => return union.variants().iter().for_each(|branch| collect_named(branch, named)),
        Schema::Record(record) => {
            record.fields.iter().for_each(|field| collect_named(&field.schema, named));
            &record.name
        }
        Schema::Enum(symbols) => &symbols.name,
        Schema::Fixed(fixed) => &fixed.name,
        Schema::Decimal(decimal) => match &decimal.inner {
            InnerDecimalSchema::Fixed(fixed) => &fixed.name,
            InnerDecimalSchema::Bytes => return,
        },
        _ => return,
    };
    named.insert(name.clone(), schema.clone());
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_record_with_references_decimals_and_defaults_round_trips() {
        let money = r#"{"type":"record","name":"a.Money","fields":[{"name":"amount","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}}]}"#;
        let order = r#"{"type":"record","name":"Order","namespace":"a","fields":[{"name":"price","type":["null","Money"],"default":null},
            {"name":"at","type":{"type":"long","logicalType":"timestamp-micros"}},{"name":"rate","type":"float"},
            {"name":"note","type":["string","null"],"default":"none"},{"name":"next","type":["null","Order"],"default":null}]}"#;
        let avro = Avro::new(order, &[("a.Money".to_owned(), money.to_owned())]).unwrap();
        let mut bytes = Vec::new();
        avro.write(
            &json!({"price": {"amount": "-1.5"}, "at": 7, "rate": 0.1, "next": {"at": 1, "rate": 2.5, "note": null}}),
            &mut bytes,
        )
        .unwrap();
        let next = json!({"price": null, "at": 1, "rate": 2.5, "note": null, "next": null});
        assert_eq!(
            avro.read(&bytes).unwrap(),
            json!({"price": {"amount": "-1.50"}, "at": 7, "rate": 0.1, "note": "none", "next": next})
        );
        for (wrong, named) in
            [(json!({"at": "x", "rate": 1}), "field at"), (json!({"at": 1, "rate": 1, "other": 1}), "no field other")]
        {
            assert!(avro.write(&wrong, &mut Vec::new()).unwrap_err().to_string().contains(named));
        }
        assert!(avro.read(&bytes[..3]).is_err());
    }
}
