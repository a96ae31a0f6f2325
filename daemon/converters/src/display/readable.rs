//! The readable form of a value with a schema: JSON with decimals as numbers and times in ISO 8601. Pure.
//!
//! The screen, a search, a filter and an export all use it. `correction` reads it back.

use super::selection::Selection;
use base64::{Engine, engine::general_purpose::STANDARD};
use levada_connector_api::{Schema, SchemaType, Value, logical};
use levada_formats::time_type::{Encoding, TimeType};
use levada_java_compat::{calendar, decimal};
use serde::{Serialize, Serializer};
use serde_json::Value as Json;
use std::collections::HashMap;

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

/// The selected members of a value, which serialize as their readable form. That recurses no deeper than the converter that
/// has read the value.
#[derive(Clone, Copy)]
pub(super) struct Readable<'a> {
    pub value: &'a Value,
    pub schema: Option<&'a Schema>,
    pub selection: &'a Selection,
}

/// The whole readable form as a tree.
pub(super) fn readable(value: &Value, schema: Option<&Schema>) -> Json {
    Readable::whole(value, schema).to_json()
}

impl<'a> Readable<'a> {
    pub(super) fn whole(value: &'a Value, schema: Option<&'a Schema>) -> Self {
        Self { value, schema, selection: &Selection::All }
    }

    pub(super) fn to_text(self) -> String {
        serde_json::to_string(&self).expect("all names are strings")
    }

    pub(super) fn to_json(self) -> Json {
        serde_json::to_value(self).expect("all names are strings")
    }

    /// A member of an object, if it is selected.
    fn member(self, name: &'a str, value: &'a Value, schema: Option<&'a Schema>) -> Option<(&'a str, Self)> {
        Some((name, Self { value, schema, selection: self.selection.member(name)? }))
    }

    /// An object if the keys are strings, and otherwise a list of pairs, as JsonConverter writes it.
    fn map<S: Serializer>(self, entries: &'a [(Value, Value)], serializer: S) -> Result<S::Ok, S::Error> {
        let keys = self.schema.and_then(|schema| schema.key_schema.as_deref());
        let values = self.schema.and_then(|schema| schema.value_schema.as_deref());
        let members = || {
            entries.iter().filter_map(|(key, value)| match key {
                Value::String(name) => Some((name.as_str(), value)),
                _ => None,
            })
        };

        if keys.is_some_and(|keys| keys.kind != SchemaType::String) || members().count() < entries.len() {
            let pairs = entries.iter().map(|(key, value)| [Self::whole(key, keys), Self::whole(value, values)]);
            return serializer.collect_seq(pairs);
        }

        // A repeated name keeps its first position and its last value.
        let mut last: HashMap<&str, &Value> = members().collect();
        serializer.collect_map(members().filter_map(|(name, _)| self.member(name, last.remove(name)?, values)))
    }
}

impl Serialize for Readable<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Some(json) = self.schema.and_then(Meaning::of).and_then(|meaning| meaning.readable(self.value)) {
            return json.serialize(serializer);
        }

        match self.value {
            Value::Int32(number) => serializer.serialize_i32(*number),
            Value::Int64(number) => serializer.serialize_i64(*number),
            Value::String(text) => serializer.serialize_str(text),
            Value::Bytes(bytes) => serializer.serialize_str(&STANDARD.encode(bytes)),
            Value::Array(items) => {
                let element = self.schema.and_then(|schema| schema.value_schema.as_deref());
                serializer.collect_seq(items.iter().map(|item| Self::whole(item, element)))
            }
            Value::Map(entries) => self.map(entries, serializer),
            Value::Struct(row) => {
                let fields = row.schema.fields.iter().zip(&row.values);
                serializer.collect_map(
                    fields.filter_map(|(field, value)| self.member(&field.name, value, Some(&field.schema))),
                )
            }
            scalar => Json::from(scalar).serialize(serializer),
        }
    }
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
    use super::{Readable, Selection};
    use crate::display::Format;
    use levada_connector_api::Value as Connect;
    use serde_json::{Value, json};

    fn decoded(schema: Value, payload: Value) -> String {
        let envelope = json!({ "schema": schema, "payload": payload }).to_string();
        Format::default().decoder("t").content(&envelope.into()).readable_text().unwrap()
    }

    fn decimal(scale: &str) -> Value {
        let name = "org.apache.kafka.connect.data.Decimal";
        json!({ "type": "bytes", "optional": true, "name": name, "parameters": { "scale": scale }, "field": "d" })
    }

    #[test]
    fn the_text_and_the_tree_agree_on_floats_escapes_and_repeated_names() {
        let entry = |name: &str, value| (Connect::string(name.to_owned()), value);
        let value = Connect::Map(vec![
            entry("a", Connect::Int8(1)),
            entry("\"", Connect::string("\u{1f}😀")),
            entry("a", Connect::Array(vec![Connect::Float32(0.1), Connect::Float64(1e7), Connect::Float64(f64::NAN)])),
        ]);

        let readable = Readable { value: &value, schema: None, selection: &Selection::All };
        assert_eq!(readable.to_text(), r#"{"a":[0.1,10000000.0,"NaN"],"\"":"\u001f😀"}"#);
        assert_eq!(readable.to_json().to_string(), readable.to_text());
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
