//! Reads a value back from its readable form, which a user has edited. Pure.

use super::readable::{DAY_SECONDS, MAX_DECIMAL_SIZE, Meaning, readable};
use base64::{Engine, engine::general_purpose::STANDARD};
use levada_connector_api::{Schema, SchemaType, Value};
use levada_java_compat::{calendar, decimal};
use serde_json::{Map, Value as Json};
use std::sync::Arc;

/// Why JSON does not fit a schema.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path} {problem}")]
pub struct Misfit {
    path: String,
    problem: String,
}

/// The value that `json` stands for. What the user has not changed keeps the bits of the `original`. `path` names it in errors.
pub(super) fn corrected(
    json: &Json,
    schema: &Arc<Schema>,
    original: Option<&Value>,
    path: &str,
) -> Result<Value, Misfit> {
    if let Some(original) = original.filter(|original| readable(original, Some(schema)) == *json) {
        return Ok(original.clone());
    }

    let misfit = || Misfit { path: path.to_owned(), problem: format!("must be {}", expected(schema)) };
    let part = |json, part_schema: &Option<Arc<Schema>>| {
        corrected(json, part_schema.as_ref().ok_or_else(misfit)?, None, &format!("{path}[]"))
    };

    if json.is_null() {
        return if schema.optional { Ok(Value::Null) } else { Err(misfit()) };
    }
    if let Some(meaning) = Meaning::of(schema) {
        return of_meaning(json, meaning, schema).ok_or_else(misfit);
    }

    match (schema.kind, json) {
        (SchemaType::Struct, Json::Object(members)) => structure(members, schema, original, path),
        (SchemaType::Array, Json::Array(items)) => {
            items.iter().map(|item| part(item, &schema.value_schema)).collect::<Result<_, _>>().map(Value::Array)
        }
        (SchemaType::Map, Json::Object(members)) if has_string_keys(schema) => {
            let entries = members
                .iter()
                .map(|(key, value)| Ok((Value::string(key.as_str()), part(value, &schema.value_schema)?)));
            entries.collect::<Result<_, _>>().map(Value::Map)
        }
        (SchemaType::Map, Json::Array(pairs)) => {
            let entries = pairs.iter().map(|pair| match pair.as_array().map(Vec::as_slice) {
                Some([key, value]) => Ok((part(key, &schema.key_schema)?, part(value, &schema.value_schema)?)),
                _ => Err(misfit()),
            });
            entries.collect::<Result<_, _>>().map(Value::Map)
        }
        (kind, _) => scalar(json, kind).ok_or_else(misfit),
    }
}

fn has_string_keys(map: &Schema) -> bool {
    map.key_schema.as_ref().is_some_and(|keys| keys.kind == SchemaType::String)
}

fn structure(
    members: &Map<String, Json>,
    schema: &Arc<Schema>,
    original: Option<&Value>,
    path: &str,
) -> Result<Value, Misfit> {
    let misfit = |name: &str, problem: &str| Misfit { path: format!("{path}.{name}"), problem: problem.to_owned() };
    if let Some(unknown) = members.keys().find(|name| schema.field(name).is_none()) {
        return Err(misfit(unknown, "is not a field of the record's schema"));
    }

    let originals = match original {
        Some(Value::Struct(row)) => &row.values[..],
        _ => &[],
    };

    let mut values = Vec::new();
    for (index, field) in schema.fields.iter().enumerate() {
        let json = members.get(&field.name).ok_or_else(|| misfit(&field.name, "is missing"))?;
        values.push(corrected(json, &field.schema, originals.get(index), &format!("{path}.{}", field.name))?);
    }
    Ok(Value::structure(Arc::clone(schema), values))
}

fn scalar(json: &Json, kind: SchemaType) -> Option<Value> {
    // JSON has no number for `NaN` and `Infinity`.
    let float = || json.as_f64().or_else(|| json.as_str()?.parse().ok().filter(|number: &f64| !number.is_finite()));

    Some(match kind {
        SchemaType::Int8 => Value::Int8(json.as_i64()?.try_into().ok()?),
        SchemaType::Int16 => Value::Int16(json.as_i64()?.try_into().ok()?),
        SchemaType::Int32 => Value::Int32(json.as_i64()?.try_into().ok()?),
        SchemaType::Int64 => Value::Int64(json.as_i64()?),
        SchemaType::Float32 => Value::Float32(float()? as f32),
        SchemaType::Float64 => Value::Float64(float()?),
        SchemaType::Boolean => Value::Boolean(json.as_bool()?),
        SchemaType::String => Value::string(json.as_str()?),
        SchemaType::Bytes => Value::Bytes(STANDARD.decode(json.as_str()?).ok()?.into()),
        SchemaType::Array | SchemaType::Map | SchemaType::Struct => return None,
    })
}

fn of_meaning(json: &Json, meaning: Meaning, schema: &Arc<Schema>) -> Option<Value> {
    let ticks = match meaning {
        Meaning::Decimal { scale } => {
            let (unscaled, own_scale) = number(json)?;
            return Some(Value::Bytes(decimal::rescale(unscaled, own_scale, scale)?.into()));
        }
        Meaning::VariableDecimal => {
            let (unscaled, scale) = number(json)?;
            return Some(Value::structure(
                Arc::clone(schema),
                vec![Value::Int32(scale), Value::Bytes(unscaled.into())],
            ));
        }
        Meaning::Date => days(json.as_str()?)?,
        Meaning::Time { digits } => time(json.as_str()?, digits)?,
        Meaning::Timestamp { digits } => {
            let (day, clock) = json.as_str()?.split_once('T')?;
            let midnight = days(day)?.checked_mul(DAY_SECONDS * 10_i64.pow(digits as u32))?;
            midnight.checked_add(time(clock.strip_suffix('Z')?, digits)?)?
        }
    };
    scalar(&ticks.into(), schema.kind)
}

fn number(json: &Json) -> Option<(Vec<u8>, i32)> {
    decimal::parse(&json.as_number()?.to_string())
        .filter(|(_, scale)| scale.unsigned_abs() as usize <= MAX_DECIMAL_SIZE)
}

/// Three numbers without signs.
fn triple(text: &str, separator: char) -> Option<[u16; 3]> {
    text.split(separator).map(|part| part.parse().ok()).collect::<Option<Vec<_>>>()?.try_into().ok()
}

fn days(text: &str) -> Option<i64> {
    let [year, month, day] = triple(text, '-')?;
    calendar::days(year.into(), month.into(), day.into())
}

/// The units of 10^-`digits` seconds since midnight. `None` also if a digit would be lost.
fn time(text: &str, digits: usize) -> Option<i64> {
    let (clock, fraction) = text.split_once('.').unwrap_or((text, ""));
    let [hour, minute, second] = triple(clock, ':')?.map(i64::from);
    if minute > 59 || second > 59 || fraction.len() > digits || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let per_second = 10_i64.pow(digits as u32);
    let ticks =
        (hour * 3600 + minute * 60 + second) * per_second + format!("{fraction:0<digits$}").parse::<i64>().ok()?;
    (ticks <= DAY_SECONDS * per_second).then_some(ticks)
}

fn expected(schema: &Schema) -> String {
    let kind = match (Meaning::of(schema), schema.kind) {
        (Some(Meaning::Decimal { scale }), _) => return format!("a number with at most {scale} decimal places"),
        (Some(Meaning::Time { digits }), _) => {
            return format!("a time such as \"13:45:00\", with at most {digits} decimal places");
        }
        (Some(Meaning::Timestamp { digits }), _) => {
            return format!("a time such as \"2026-03-01T13:45:00Z\", with at most {digits} decimal places");
        }
        (Some(Meaning::Date), _) => "a date such as \"2026-03-01\"",
        (Some(Meaning::VariableDecimal), _) | (_, SchemaType::Float32 | SchemaType::Float64) => "a number",
        (_, SchemaType::Int8) => "an integer of 8 bits",
        (_, SchemaType::Int16) => "an integer of 16 bits",
        (_, SchemaType::Int32) => "an integer of 32 bits",
        (_, SchemaType::Int64) => "an integer of 64 bits",
        (_, SchemaType::Boolean) => "true or false",
        (_, SchemaType::String) => "a string",
        (_, SchemaType::Bytes) => "a string in Base64",
        (_, SchemaType::Array) => "an array",
        (_, SchemaType::Map) if !has_string_keys(schema) => "an array of pairs",
        (_, SchemaType::Map | SchemaType::Struct) => "an object",
    };
    kind.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::display::Format;
    use serde_json::json;

    const ROW: &str =
        r#"{"total":-12.50,"day":"2024-02-29","at":"1969-12-31T23:59:59.999999Z","tags":{"a":["NaN",1.5]}}"#;

    fn correct(text: &str) -> Result<String, String> {
        let floats = json!({ "type": "array", "items": { "type": "double" } });
        let fields = json!([
            { "field": "total", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": { "scale": "2" } },
            { "field": "day", "type": "int32", "name": "io.debezium.time.Date" },
            { "field": "at", "type": "int64", "name": "io.debezium.time.MicroTimestamp" },
            { "field": "tags", "type": "map", "keys": { "type": "string" }, "values": floats },
        ]);
        let payload = json!({ "total": "AQ==", "day": 0, "at": 0, "tags": {} });
        let envelope = json!({ "schema": { "type": "struct", "fields": fields }, "payload": payload });
        let original = Format::default().decoder("t").open_envelope(&envelope.to_string().into()).unwrap().read;

        let schema = original.schema.unwrap();
        let value = corrected(&serde_json::from_str(text).unwrap(), &schema, Some(&original.value), "value");
        value.map(|value| readable(&value, Some(&schema)).to_string()).map_err(|misfit| misfit.to_string())
    }

    #[test]
    fn the_readable_form_is_read_back() {
        assert_eq!(correct(ROW).as_deref(), Ok(ROW));
        assert_eq!(correct(&ROW.replace("-12.50", "-125e-1")).as_deref(), Ok(ROW));
    }

    #[test]
    fn nothing_is_rounded_guessed_or_dropped() {
        for (right, wrong, error) in [
            ("-12.50", "12.505", "value.total must be a number with at most 2 decimal places"),
            ("-12.50", "null", "value.total must be a number"),
            ("2024-02-29", "2023-02-29", "value.day must be a date"),
            ("999Z", "999+01:00", "value.at must be a time"),
            ("999Z", "9991Z", "value.at must be a time"),
            ("\"day\"", "\"dya\"", "value.dya is not a field"),
            ("\"total\":-12.50,", "", "value.total is missing"),
        ] {
            let found = correct(&ROW.replace(right, wrong)).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
