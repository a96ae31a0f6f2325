//! Maps records to encoded partitions.

use super::{DatePattern, FieldPath, RecordTime, TimestampExtractor, Zone, field_text};
use crate::native::{TimeField, decimal_text};
use levada_connector_api::block::RecordRef;
use levada_formats::{FormatError, Result};
use std::{slice, sync::Arc};

/// Puts records into encoded partitions: the part of a path between the topic and the file's name.
#[derive(Clone, Debug)]
pub enum Partitioner {
    /// `partition=N`, with the number and the path of the previous record.
    Topic(Option<(i32, Arc<str>)>),
    /// None: all files lie in the topic's directory.
    Flat,
    /// `field=value` for each configured field.
    Fields(FieldRule),
    /// By time.
    Time(Box<TimeRule>),
}

/// How fields become partitions.
#[derive(Clone, Debug)]
pub struct FieldRule {
    /// The fields, outermost directory first.
    pub fields: Vec<FieldPath>,
    /// The separator between two fields.
    pub delimiter: String,
    /// Whether dates and times are written in ISO 8601, instead of as the record holds them.
    pub iso_times: bool,
}

/// How times become partitions.
#[derive(Clone, Debug)]
pub struct TimeRule {
    pattern: DatePattern,
    duration_ms: i64,
    zone: Zone,
    extractor: TimestampExtractor,
    /// The latest partition and its time range. Most records are in the same partition as the previous record.
    last: Option<(i64, i64, Arc<str>)>,
}

impl TimeRule {
    /// Times are rounded down to whole durations in the zone's local time, and formatted with the pattern.
    pub fn new(pattern: DatePattern, duration_ms: i64, zone: Zone, extractor: TimestampExtractor) -> Self {
        Self { pattern, duration_ms: duration_ms.max(1), zone, extractor, last: None }
    }

    fn partition(&mut self, RecordTime { millis, is_date }: RecordTime) -> Arc<str> {
        let offset = self.zone.offset_ms(millis);
        let local = if is_date { millis } else { millis.saturating_add(offset) };
        let begin = local.div_euclid(self.duration_ms).saturating_mul(self.duration_ms);
        match &self.last {
            Some((known, with, partition)) if (*known, *with) == (begin, offset) => Arc::clone(partition),
            _ => {
                let partition: Arc<str> = self.pattern.format(begin, offset).into();
                self.last = Some((begin, offset, Arc::clone(&partition)));
                partition
            }
        }
    }
}

/// Where a record belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partitioned {
    /// The encoded partition, such as `year=2024/month=02`.
    pub path: Arc<str>,
    /// The record's time in milliseconds since the epoch, if the partitioner is time-based.
    pub time: Option<i64>,
}

impl Partitioner {
    /// The encoded partition of a record. `now` is the wall-clock time in milliseconds since the epoch.
    pub fn partition<'a>(&mut self, record: impl Into<RecordRef<'a>>, now: i64) -> Result<Partitioned> {
        let record = record.into();
        let (path, time) = match self {
            Self::Topic(last) => {
                last.take_if(|(number, _)| *number != record.partition());
                let (_, path) = last
                    .get_or_insert_with(|| (record.partition(), format!("partition={}", record.partition()).into()));
                (Arc::clone(path), None)
            }
            Self::Flat => (Arc::default(), None),
            Self::Fields(rule) => {
                let parts = rule.fields.iter().map(|field| rule.encoded(field, record)).collect::<Result<Vec<_>>>()?;
                (parts.join(&rule.delimiter).into(), None)
            }
            Self::Time(rule) => match rule.extractor.extract(record, now)? {
                Some(time) => (rule.partition(time), Some(time.millis)),
                None => (rule.pattern.format_null().into(), None),
            },
        };
        Ok(Partitioned { path, time })
    }

    /// The fields on which the partitions depend.
    pub(crate) fn fields_mut(&mut self) -> &mut [FieldPath] {
        match self {
            Self::Topic(_) | Self::Flat => &mut [],
            Self::Fields(rule) => &mut rule.fields,
            Self::Time(rule) => match &mut rule.extractor {
                TimestampExtractor::Field(field) | TimestampExtractor::OptionalField(field) => slice::from_mut(field),
                TimestampExtractor::Wallclock | TimestampExtractor::Record => &mut [],
            },
        }
    }

    /// Whether the partitions depend on when a record is written.
    pub(crate) fn uses_clock(&self) -> bool {
        matches!(self, Self::Time(rule) if matches!(rule.extractor, TimestampExtractor::Wallclock))
    }
}

impl FieldRule {
    fn encoded(&self, field: &FieldPath, record: RecordRef<'_>) -> Result<String> {
        let name = field.name();
        let (schema, value) = field.find(record).ok_or_else(|| {
            FormatError::record(format!("the value has no field {name:?}, which partition.field.name names"))
        })?;
        let time = schema.filter(|_| self.iso_times && !value.is_null()).and_then(|schema| TimeField::of(schema));
        let text = match time {
            Some(time) => {
                time.text(value).map_err(|reason| FormatError::record(format!("field {name:?}: {reason}")))?
            }
            None => field_text(value).or_else(|| decimal_text(schema?, value)).ok_or_else(|| {
                FormatError::record(format!(
                    "field {name:?}, which partition.field.name names, is not a number, a boolean or a string"
                ))
            })?,
        };
        Ok(format!("{name}={text}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Headers, Schema, SchemaType, SinkRecord, TimestampType, Value};

    fn record(timestamp: i64, value: Value) -> SinkRecord {
        SinkRecord {
            topic: "t".into(),
            partition: 3,
            offset: 0,
            key_schema: None,
            key: Value::Null,
            value_schema: None,
            value,
            timestamp,
            timestamp_type: TimestampType::CreateTime,
            headers: Headers::new(),
            original_topic: None,
        }
    }

    fn by_fields(names: &[&str], iso_times: bool) -> Partitioner {
        let fields = names.iter().map(|name| FieldPath::new(*name)).collect();
        Partitioner::Fields(FieldRule { fields, delimiter: "/".into(), iso_times })
    }

    /// A change event with the date column `after.day`; `None` is a deletion.
    fn change(day: Option<Value>) -> SinkRecord {
        let date = Arc::new(Schema::new(SchemaType::Int32).named("io.debezium.time.Date").optional());
        let row = Arc::new(Schema::structure([("day", date)]).optional());
        let after = day.map_or(Value::Null, |day| Value::structure(Arc::clone(&row), vec![day]));
        record(0, Value::structure(Arc::new(Schema::structure([("after", row)])), vec![after]))
    }

    #[test]
    fn nulls_and_dates_get_a_directory() {
        for (day, iso_times, expected) in [
            (Some(Value::Int32(19_782)), false, "after.day=19782"),
            (Some(Value::Int32(19_782)), true, "after.day=2024-02-29"),
            (Some(Value::Null), true, "after.day=null"),
            (None, false, "after.day=null"),
        ] {
            assert_eq!(&*by_fields(&["after.day"], iso_times).partition(&change(day), 0).unwrap().path, expected);
        }
        assert!(by_fields(&["after.typo"], false).partition(&change(None), 0).is_err());
    }

    #[test]
    fn a_date_is_the_same_day_in_every_zone() {
        for zone in ["America/Los_Angeles", "Asia/Tokyo"] {
            let (pattern, zone) = (DatePattern::parse("YYYY-MM-dd/HH").unwrap(), Zone::named(zone).unwrap());
            let rule = TimeRule::new(pattern, 3_600_000, zone, TimestampExtractor::Field(FieldPath::new("after.day")));
            let found = Partitioner::Time(Box::new(rule)).partition(&change(Some(Value::Int32(19_782))), 0);
            assert_eq!(&*found.unwrap().path, "2024-02-29/00");
        }
    }

    #[test]
    fn each_partitioner_builds_its_path() {
        let value = Value::Map(vec![
            (Value::string("country"), Value::string("FR")),
            (Value::string("order"), Value::Map(vec![(Value::string("paid"), Value::Boolean(true))])),
        ]);
        let record = record(1_709_208_000_123, value);
        let path = |mut partitioner: Partitioner| partitioner.partition(&record, 0).map(|found| found.path.to_string());
        assert_eq!(path(Partitioner::Topic(Some((2, "partition=2".into())))).unwrap(), "partition=3");
        let fields = |names: &[&str]| by_fields(names, false);
        assert_eq!(path(fields(&["country", "order.paid"])).unwrap(), "country=FR/order.paid=true");
        assert!(path(fields(&["city"])).unwrap_err().to_string().contains("partition.field.name"));
        assert!(path(fields(&["order"])).is_err());
    }

    #[test]
    fn rounds_times_down_in_local_time() {
        let rule = |zone, duration| {
            let pattern = DatePattern::parse("'d'=YYYY-MM-dd/'h'=HH").unwrap();
            let rule = TimeRule::new(pattern, duration, Zone::named(zone).unwrap(), TimestampExtractor::Record);
            Partitioner::Time(Box::new(rule))
        };
        // 2024-02-29T23:30:00Z.
        let record = record(1_709_249_400_000, Value::Null);
        let path = |mut partitioner: Partitioner| partitioner.partition(&record, 0).unwrap().path.to_string();
        assert_eq!(path(rule("UTC", 3_600_000)), "d=2024-02-29/h=23");
        assert_eq!(path(rule("Europe/Berlin", 86_400_000)), "d=2024-03-01/h=00");
        assert_eq!(path(rule("-05:30", 7_200_000)), "d=2024-02-29/h=18");
        assert!(Zone::named("Europe/Nowhere").unwrap_err().to_string().contains("Europe/Berlin"));
    }
}
