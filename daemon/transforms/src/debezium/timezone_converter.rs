//! `TimezoneConverter`: converts the timestamps of a change event to a time zone.
//!
//! A value with an offset keeps its instant and gets the zone's offset. A value without one is read as a local time in the zone.

use super::envelope::{envelope, envelope_mut, nested, string, struct_mut};
use crate::{ConnectRecord, Part, Plugin};
use chrono::{DateTime, FixedOffset, Timelike};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use levada_connector_api::{ConnectorConfig, Field, Result, Value, config::KeyError};
use levada_env::{Clock, RealClock};
use levada_expressions::{offset_seconds, time_zone};
use levada_formats::{
    Clock::Utc,
    time_type::{Encoding, Origin, TimeType},
};

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {
    /// The time zone to convert to: a name such as `Europe/Berlin`, or an offset such as `+02:00`.
    #[config(importance = "high")]
    converted_timezone: String,
    /// What to convert: `source:TABLE[:FIELD]`, `topic:TOPIC[:FIELD]` or `NAME[:FIELD]`. A field may start with `before.`,
    /// `after.` or `source.`. By default, all columns are converted.
    #[config(default = "")]
    include_list: Vec<String>,
    /// The tables, topics or fields not to convert, in the same form as `include.list`.
    #[config(default = "")]
    exclude_list: Vec<String>,
}

/// What the name of a rule is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Topic,
    Table,
    Either,
}

/// The items of a list that have one scope and name. Without fields, it covers all columns.
struct Rule {
    scope: Scope,
    name: String,
    fields: Vec<String>,
}

impl Rule {
    fn lists(&self, parent: &str, field: &str) -> bool {
        self.fields.iter().any(|listed| match listed.split_once('.') {
            Some((prefix @ ("before" | "after" | "source"), name)) => prefix == parent && name == field,
            _ => parent != "source" && listed == field,
        })
    }
}

fn rules(key: &str, items: &[String]) -> Result<Vec<Rule>, KeyError> {
    // As in Debezium, an item without a prefix inherits the prefix of the previous item.
    let (mut rules, mut scope) = (Vec::<Rule>::new(), Scope::Either);
    for item in items {
        let parts: Vec<_> = item.split(':').collect();
        let rest = match parts[..] {
            ["topic", _, ..] => (Scope::Topic, &parts[1..]),
            ["source", _, ..] => (Scope::Table, &parts[1..]),
            _ => (scope, &parts[..]),
        };
        scope = rest.0;
        let (name, field) = match *rest.1 {
            [name] if !name.is_empty() => (name, None),
            [name, field] if !name.is_empty() && !field.is_empty() => (name, Some(field.to_owned())),
            _ => {
                return Err(KeyError::invalid(
                    key,
                    item,
                    "write source:TABLE[:FIELD], topic:TOPIC[:FIELD] or NAME[:FIELD]",
                ));
            }
        };
        match rules.iter_mut().find(|rule| rule.scope == scope && rule.name == name) {
            Some(rule) => rule.fields.extend(field),
            None => rules.push(Rule { scope, name: name.to_owned(), fields: Vec::from_iter(field) }),
        }
    }
    Ok(rules)
}

pub(super) struct TimezoneConverter {
    zone: TimeZone,
    rules: Vec<Rule>,
    /// Whether the rules list the fields to convert, rather than the fields to exclude.
    includes: bool,
}

impl Plugin for TimezoneConverter {
    type Config = Config;

    fn new(_: Part, config: Config) -> Result<Self, KeyError> {
        let zone = time_zone(&config.converted_timezone).ok_or_else(|| {
            let reason = "use a zone such as Europe/Berlin, or an offset such as +02:00";
            KeyError::invalid("converted.timezone", &config.converted_timezone, reason)
        })?;
        let includes = !config.include_list.is_empty();
        if includes && !config.exclude_list.is_empty() {
            let reason = "include.list is also set; keep one of them";
            return Err(KeyError::invalid("exclude.list", &config.exclude_list.join(","), reason));
        }
        let rules = if includes {
            rules("include.list", &config.include_list)
        } else {
            rules("exclude.list", &config.exclude_list)
        };
        Ok(Self { zone, rules: rules?, includes })
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let table = envelope(&record).and_then(|event| string(nested(event, "source")?, "table"));
        let topic = Some(&**record.topic());
        let rule = [(Scope::Topic, topic), (Scope::Table, table), (Scope::Either, topic), (Scope::Either, table)]
            .into_iter()
            .find_map(|(scope, name)| self.rules.iter().find(|rule| rule.scope == scope && Some(&*rule.name) == name));
        let selects = |parent: &str, field: &str| match rule {
            Some(rule) if !rule.fields.is_empty() => {
                let applies = parent != "source" || rule.fields.iter().any(|listed| listed.starts_with("source."));
                applies && rule.lists(parent, field) == self.includes
            }
            _ => parent != "source" && rule.is_some() == self.includes,
        };
        if let Some(event) = envelope_mut(&mut record) {
            for (parent, value) in event.schema.fields.iter().zip(&mut event.values) {
                let parent = parent.name.as_str();
                if matches!(parent, "before" | "after" | "source")
                    && let Some(row) = struct_mut(value)
                {
                    for (field, value) in row.schema.fields.iter().zip(&mut row.values) {
                        if selects(parent, &field.name)
                            && let Some(converted) = self.convert(parent, field, value)
                        {
                            *value = converted;
                        }
                    }
                }
            }
        }
        Ok(Some(record))
    }
}

impl TimezoneConverter {
    /// `None` for other types, for null and for infinity.
    fn convert(&self, parent: &str, field: &Field, value: &Value) -> Option<Value> {
        const MILLIS: i64 = 1000;
        const MICROS: i64 = 1_000_000;
        const NANOS: i64 = 1_000_000_000;
        match (TimeType::by_name(&field.schema), value) {
            (Some((TimeType::Timestamp(Encoding::Iso, Utc), _)), Value::String(text)) => {
                let time = DateTime::parse_from_rfc3339(text).ok()?;
                // Debezium looks the offset up by the local time instead, which is wrong near a change of the clocks.
                let offset = offset_seconds(&self.zone, time.timestamp());
                Some(Value::string(iso(time, offset, "%Y-%m-%dT%H:%M:%S")?))
            }
            (Some((TimeType::Time(Encoding::Iso, Utc), _)), Value::String(text)) => {
                let time = DateTime::parse_from_rfc3339(&format!("1970-01-01T{text}")).ok()?;
                Some(Value::string(iso(time, offset_seconds(&self.zone, RealClock.wall_ms() / MILLIS), "%H:%M:%S")?))
            }
            (
                Some((TimeType::Timestamp(encoding, _), Origin::Connect | Origin::Debezium | Origin::Parquet)),
                Value::Int64(local),
            ) => {
                let per_second = NANOS / encoding.unit_nanos()?;
                let offset = self.offset_at_local(local.div_euclid(per_second))?;
                local.checked_sub(i64::from(offset) * per_second).map(Value::Int64)
            }
            (None, Value::Int64(instant)) if parent == "source" && field.schema.name.is_none() => {
                let per_second = match field.name.as_str() {
                    "ts_ms" => MILLIS,
                    "ts_us" => MICROS,
                    "ts_ns" => NANOS,
                    _ => return None,
                };
                let offset = offset_seconds(&self.zone, instant.div_euclid(per_second));
                instant.checked_add(i64::from(offset) * per_second).map(Value::Int64)
            }
            _ => None,
        }
    }

    /// The zone's offset at a local time. Where the clocks change, it is the offset before the change, as in Java.
    fn offset_at_local(&self, seconds: i64) -> Option<i32> {
        /// Local times up to this are still in the year 9999, which the calendar ends with.
        const LAST_DAY_SECONDS: i64 = 2 * 86_400;
        let last = jiff::Timestamp::MAX.as_second();
        let seconds = if (last..last + LAST_DAY_SECONDS).contains(&seconds) { last } else { seconds };
        let local = Offset::UTC.to_datetime(jiff::Timestamp::from_second(seconds).ok()?);
        Some(match self.zone.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset }
            | AmbiguousOffset::Gap { before: offset, .. }
            | AmbiguousOffset::Fold { before: offset, .. } => offset.seconds(),
        })
    }
}

/// Java's ISO form at an offset: the fraction has no trailing zeros, and UTC is `Z`.
fn iso(time: DateTime<FixedOffset>, offset_seconds: i32, pattern: &str) -> Option<String> {
    let time = time.with_timezone(&FixedOffset::east_opt(offset_seconds)?);
    let fraction = format!(".{:09}", time.nanosecond());
    let offset = if offset_seconds == 0 { "Z".to_owned() } else { time.offset().to_string() };
    Some(format!("{}{}{offset}", time.format(pattern), fraction.trim_end_matches('0').trim_end_matches('.')))
}

#[cfg(test)]
mod tests {
    use crate::testing::{payload, record, transform};
    use serde_json::json;

    #[test]
    fn an_instant_gets_the_offset_that_the_zone_has_at_that_instant() {
        let at = json!({"field": "at", "type": "string", "name": "io.debezium.time.ZonedTimestamp"});
        let schema = json!({"type": "struct", "name": "a.Envelope", "fields": [{"field": "after", "type": "struct", "fields": [at]}]});
        let mut converter = transform("TimezoneConverter", &[("converted.timezone", "America/New_York")]).unwrap();
        for (instant, expected) in [
            ("2024-03-10T04:00:00Z", "2024-03-09T23:00:00-05:00"),
            ("2024-03-10T07:00:00Z", "2024-03-10T03:00:00-04:00"),
            ("2024-11-03T05:30:00Z", "2024-11-03T01:30:00-04:00"),
            ("2024-11-03T06:30:00Z", "2024-11-03T01:30:00-05:00"),
        ] {
            let event = record(&json!({"schema": schema, "payload": {"after": {"at": instant}}}));
            let output = payload(&converter.apply(event).unwrap().unwrap());
            assert_eq!(output, json!({"after": {"at": expected}}).to_string());
        }
    }

    #[test]
    fn a_skipped_or_repeated_local_time_has_the_offset_before_the_change() {
        let at = json!({"field": "at", "type": "int64", "name": "io.debezium.time.Timestamp"});
        let schema = json!({"type": "struct", "name": "a.Envelope", "fields": [{"field": "after", "type": "struct", "fields": [at]}]});
        let mut converter = transform("TimezoneConverter", &[("converted.timezone", "Europe/Berlin")]).unwrap();
        // 02:30 on 2024-03-31 and on 2024-10-27.
        for (local, offset_hours) in [(1_711_852_200_001_i64, 1), (1_729_996_200_001, 2)] {
            let event = record(&json!({"schema": schema, "payload": {"after": {"at": local}}}));
            let output = payload(&converter.apply(event).unwrap().unwrap());
            assert_eq!(output, json!({"after": {"at": local - offset_hours * 3_600_000}}).to_string());
        }
    }
}
