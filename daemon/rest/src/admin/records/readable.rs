//! The readable form of a value with a schema: JSON with decimals as numbers and times in ISO 8601. Pure.
//!
//! The screen, a search, a filter and an export all use it. `correction` reads it back.

use base64::{Engine, engine::general_purpose::STANDARD};
use levada_connector_api::{Schema, SchemaType, Value, logical};
use levada_formats::time_type::{Encoding, TimeType};
use levada_java_compat::{calendar, decimal};
use serde_json::{Map, Value as Json};

/// Decimals with more bytes or a larger scale stay encoded, because converting them takes quadratic time (invariant 9).
pub(super) const MAX_DECIMAL_SIZE: usize = 1000;
pub(super) const DAY_SECONDS: i64 = 86_400;
/// The years 0 to 9999, in days since the epoch. Values outside, such as PostgreSQL's `infinity`, stay numbers.
const ISO_DAYS: std::ops::RangeInclusive<i64> = -719_528..=2_932_896;

/// The types whose readable form is not their stored one.
#[derive(Clone, Copy)]
pub(super) enum Meaning {
    Decimal {
        scale: i32,
    },
    /// Debezium's struct of a scale and a value.
    VariableDecimal,
    Date,
    /// Its numbers count units of 10^-`digits` seconds.
    Time {
        digits: usize,
    },
    Timestamp {
        digits: usize,
    },
}

impl Meaning {
    pub(super) fn of(schema: &Schema) -> Option<Self> {
        match schema.name.as_deref() {
            Some(logical::DECIMAL) => return Some(Self::Decimal { scale: schema.scale()? }),
            Some("io.debezium.data.VariableScaleDecimal") => return Some(Self::VariableDecimal),
            _ if !matches!(schema.kind, SchemaType::Int32 | SchemaType::Int64) => return None,
            _ => {}
        }

        let digits = |encoding: Encoding| 9_usize.checked_sub(encoding.unit_nanos()?.ilog10() as usize);
        match TimeType::of(schema).or_else(|| TimeType::by_name(schema))?.0 {
            TimeType::Date(_) => Some(Self::Date),
            TimeType::Time(encoding, _) => Some(Self::Time { digits: digits(encoding)? }),
            TimeType::Timestamp(encoding, _) => Some(Self::Timestamp { digits: digits(encoding)? }),
            TimeType::Duration(_) | TimeType::Year => None,
        }
    }

    /// `None` for a value that has no such form.
    fn readable(self, value: &Value) -> Option<Json> {
        match (self, value) {
            (Self::Decimal { scale }, Value::Bytes(unscaled)) => number(unscaled, scale),
            (Self::VariableDecimal, Value::Struct(parts)) => match &parts.values[..] {
                [Value::Int32(scale), Value::Bytes(unscaled)] => number(unscaled, *scale),
                _ => None,
            },
            (Self::Date, _) => date(integer(value)?).map(Json::String),
            (Self::Time { digits }, _) => time(integer(value)?, digits).map(Json::String),
            (Self::Timestamp { digits }, _) => timestamp(integer(value)?, digits).map(Json::String),
            _ => None,
        }
    }
}

/// Recurses no deeper than the converter that has read the value.
pub(super) fn readable(value: &Value, schema: Option<&Schema>) -> Json {
    if let Some(json) = schema.and_then(Meaning::of).and_then(|meaning| meaning.readable(value)) {
        return json;
    }

    let element = schema.and_then(|schema| schema.value_schema.as_deref());
    match value {
        Value::Bytes(bytes) => STANDARD.encode(bytes).into(),
        Value::Array(items) => items.iter().map(|item| readable(item, element)).collect(),
        Value::Map(entries) => map(entries, schema.and_then(|schema| schema.key_schema.as_deref()), element),
        Value::Struct(row) => {
            let mut members = Map::with_capacity(row.values.len());
            for (field, value) in row.schema.fields.iter().zip(&row.values) {
                members.insert(field.name.clone(), readable(value, Some(&field.schema)));
            }
            Json::Object(members)
        }
        scalar => scalar.into(),
    }
}

/// An object if the keys are strings, and otherwise a list of pairs, as JsonConverter writes it.
fn map(entries: &[(Value, Value)], keys: Option<&Schema>, values: Option<&Schema>) -> Json {
    let member = |(key, value): &(Value, Value)| match key {
        Value::String(name) => Some((name.as_str().to_owned(), readable(value, values))),
        _ => None,
    };

    let is_string = |(key, _): &(Value, Value)| matches!(key, Value::String(_));
    if keys.is_none_or(|keys| keys.kind == SchemaType::String) && entries.iter().all(is_string) {
        return Json::Object(entries.iter().filter_map(member).collect());
    }
    entries.iter().map(|(key, value)| Json::Array(vec![readable(key, keys), readable(value, values)])).collect()
}

fn integer(value: &Value) -> Option<i64> {
    match value {
        Value::Int32(number) => Some((*number).into()),
        Value::Int64(number) => Some(*number),
        _ => None,
    }
}

fn number(unscaled: &[u8], scale: i32) -> Option<Json> {
    if !(1..=MAX_DECIMAL_SIZE).contains(&unscaled.len()) || scale.unsigned_abs() as usize > MAX_DECIMAL_SIZE {
        return None;
    }

    let mut text = Vec::new();
    decimal::write_plain(unscaled, scale, &mut text);
    serde_json::from_slice(&text).ok()
}

fn date(days: i64) -> Option<String> {
    ISO_DAYS.contains(&days).then(|| calendar::date_text(days))
}

/// `ticks` count units of 10^-`digits` seconds since midnight. PostgreSQL allows 24:00:00.
fn time(ticks: i64, digits: usize) -> Option<String> {
    let per_second = 10_i64.pow(digits as u32);
    let (seconds, fraction) = (ticks / per_second, ticks % per_second);
    let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    (0..=DAY_SECONDS * per_second)
        .contains(&ticks)
        .then(|| format!("{hour:02}:{minute:02}:{second:02}.{fraction:0digits$}"))
}

fn timestamp(ticks: i64, digits: usize) -> Option<String> {
    let per_day = DAY_SECONDS * 10_i64.pow(digits as u32);
    Some(format!("{}T{}Z", date(ticks.div_euclid(per_day))?, time(ticks.rem_euclid(per_day), digits)?))
}

#[cfg(test)]
mod tests {
    use super::super::JsonReader;
    use serde_json::{Value, json};

    fn decoded(schema: Value, payload: Value) -> String {
        let envelope = json!({ "schema": schema, "payload": payload }).to_string();
        JsonReader::default().read(&envelope.into()).unwrap().to_string()
    }

    fn decimal(scale: &str) -> Value {
        let name = "org.apache.kafka.connect.data.Decimal";
        json!({ "type": "bytes", "optional": true, "name": name, "parameters": { "scale": scale }, "field": "d" })
    }

    #[test]
    fn decodes_times_and_leaves_what_is_out_of_range() {
        for (kind, name, value, expected) in [
            ("int32", "org.apache.kafka.connect.data.Date", 19_782, r#""2024-02-29""#),
            ("int64", "org.apache.kafka.connect.data.Timestamp", -1, r#""1969-12-31T23:59:59.999Z""#),
            ("int64", "io.debezium.time.MicroTimestamp", 1_709_208_000_000_007, r#""2024-02-29T12:00:00.000007Z""#),
            ("int64", "io.debezium.time.NanoTimestamp", i64::MAX, r#""2262-04-11T23:47:16.854775807Z""#),
            ("int64", "levada.sink.MicroInstant", 1_709_208_000_000_007, r#""2024-02-29T12:00:00.000007Z""#),
            ("int64", "io.debezium.time.MicroTime", 86_400_000_000, r#""24:00:00.000000""#),
            ("int32", "io.debezium.time.Time", -1, "-1"),
            ("int64", "io.debezium.time.MicroTimestamp", 9_223_372_036_825_200_000, "9223372036825200000"),
            ("int64", "com.example.Date", 1, "1"),
        ] {
            assert_eq!(decoded(json!({ "type": kind, "name": name }), json!(value)), expected, "{name}");
        }
    }

    #[test]
    fn decodes_decimals_exactly_at_any_depth() {
        assert_eq!(decoded(decimal("2"), json!("+x4=")), "-12.50");
        assert_eq!(decoded(decimal("2"), json!(3)), "3.00");
        assert_eq!(decoded(decimal("2000000000"), json!("BOI=")), r#""BOI=""#);

        let fields = json!([{ "field": "scale", "type": "int32" }, { "field": "value", "type": "bytes" }]);
        let variable = json!({ "type": "struct", "name": "io.debezium.data.VariableScaleDecimal", "fields": fields });
        assert_eq!(decoded(variable, json!({ "scale": 1, "value": "BOI=" })), "125.0");

        let row = json!({ "type": "struct", "fields": [decimal("2")] });
        let map = json!({ "type": "map", "keys": decimal("0"), "values": { "type": "array", "items": row } });
        let payload = json!([["AQ==", [{ "d": "BOI=" }, { "d": null }]]]);
        assert_eq!(decoded(map, payload), r#"[[1,[{"d":12.50},{"d":null}]]]"#);
    }
}
