//! Finds a key that no row of a table has, for its end markers and announcements. Pure.
//!
//! A consumer may take any record without a value for a delete. Debezium's JDBC sink does, and fails if it has no key.
//! With an absent key, the marker is an ordinary tombstone that deletes nothing.
//!
//! One field of the key *decides*: it gets one of a few *candidates*. A refill sends every row, so a candidate is absent
//! if no record since its beginning has had it. The other fields only need valid values.
//!
//! Outside a refill, nothing shows which keys the table has. Such a record gets an *improbable* key, in which each field has a
//! value that no sequence, clock or convention produces.

use crate::logical::missing;
use levada_connector_api::{
    Bytes, Field, Schema, SchemaType, Str, Value,
    packed::{Part, PolledRecord},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
const ENUM: &str = "io.debezium.data.Enum";
const UUID: &str = "io.debezium.data.Uuid";

/// These are valid as text and as UUIDs, and no collation makes them equal to other likely values.
const TEXTS: [&str; 2] = ["00000000-0000-0000-0000-000000000000", "99999999-9999-9999-9999-999999999999"];

/// A random UUID, as text and as bytes.
const IMPROBABLE_TEXT: &str = "e7c1a90d-52b8-4f36-9d47-0b6f83a5c21e";
const IMPROBABLE_BYTES: [u8; 16] = 0xe7c1_a90d_52b8_4f36_9d47_0b6f_83a5_c21e_u128.to_be_bytes();

/// The positions of the candidates that rows have had, by topic. It is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UsedKeys(BTreeMap<String, BTreeSet<usize>>);

impl UsedKeys {
    /// Notes the candidates among the keys of these records.
    pub(crate) fn observe(&mut self, records: &[PolledRecord]) {
        for record in records {
            if let Some((topic, position)) = candidate_in(record) {
                self.0.entry(topic.to_owned()).or_default().insert(position);
            }
        }
    }

    /// A key that no observed record of a topic has had. `None` if no field can decide, or all candidates are used.
    pub(crate) fn absent(&self, topic: &str, key: &Arc<Schema>) -> Option<Value> {
        let (index, candidates) = deciding_field(key)?;
        let is_used = |position: usize| self.0.get(topic).is_some_and(|used| used.contains(&position));
        let (_, absent) = candidates.into_iter().enumerate().find(|(position, _)| !is_used(*position))?;

        let mut values: Vec<_> = key.fields.iter().map(|field| valid_value(&field.schema)).collect();
        *values.get_mut(index)? = absent;
        Some(Value::structure(Arc::clone(key), values))
    }
}

/// The record's topic and the candidate's position, if its key has a candidate.
fn candidate_in(record: &PolledRecord) -> Option<(&str, usize)> {
    let (topic, key) = match record {
        PolledRecord::Plain(record) => (&record.topic, record.key_schema.as_ref()?),
        PolledRecord::Packed(template, _) => (&template.topic, template.key_schema.as_ref()?),
    };
    let (index, candidates) = deciding_field(key)?;

    let field_of = |key: &Value| match key {
        Value::Struct(key) => key.values.get(index).cloned(),
        _ => None,
    };
    let value = match record {
        PolledRecord::Plain(record) => field_of(&record.key)?,
        PolledRecord::Packed(template, row) => match &template.key {
            Part::Struct(_, parts) => parts.get(index)?.value(row),
            whole => field_of(&whole.value(row))?,
        },
    };

    Some((topic, candidates.iter().position(|candidate| *candidate == value)?))
}

/// The index and the candidates of the first field that has some.
fn deciding_field(key: &Schema) -> Option<(usize, [Value; 2])> {
    key.fields.iter().enumerate().find_map(|(index, field)| Some((index, candidates(&field.schema)?)))
}

/// The numbers are small and not negative, so that they fit whichever type a consumer has for the field. A type whose
/// equal values can have several forms, such as a time in text, has no candidates.
fn candidates(field: &Schema) -> Option<[Value; 2]> {
    let bytes = |values: [&'static [u8]; 2]| values.map(|value| Value::Bytes(Bytes::from_static(value)));
    let name = field.name.as_deref();

    Some(match field.kind {
        SchemaType::Int8 => [0, i8::MAX].map(Value::Int8),
        SchemaType::Int16 => [0, i16::MAX].map(Value::Int16),
        // A logical type, such as a date, has a smaller range.
        SchemaType::Int32 => [0, if name.is_some() { 1 } else { i32::MAX }].map(Value::Int32),
        SchemaType::Int64 => [0, if name.is_some() { 1 } else { i32::MAX.into() }].map(Value::Int64),
        SchemaType::String if matches!(name, None | Some(UUID)) => {
            TEXTS.map(|text| Value::String(Str::from_static(text)))
        }
        SchemaType::Bytes if name.is_none() => bytes([&[0; 16], &[0xff; 16]]),
        SchemaType::Bytes if name == Some(DECIMAL) => bytes([&[0], &[0x7f]]),
        _ => return None,
    })
}

/// A key that a table is very unlikely to have. `None` if no field has such a value, because a record without a key
/// deletes no row.
pub(crate) fn improbable_key(key: &Arc<Schema>) -> Option<Value> {
    let values: Vec<_> = key.fields.iter().map(|field| improbable_value(&field.schema)).collect();
    if values.iter().all(Option::is_none) {
        return None;
    }

    let or_valid = |(value, field): (Option<Value>, &Field)| value.unwrap_or_else(|| valid_value(&field.schema));
    Some(Value::structure(Arc::clone(key), values.into_iter().zip(&key.fields).map(or_valid).collect()))
}

/// The numbers are negative, and near the end of their range, but not at it, where sentinel rows are. A table may
/// use every value of a shorter integer.
fn improbable_value(field: &Schema) -> Option<Value> {
    Some(match (field.kind, field.name.as_deref()) {
        (SchemaType::Int32, None) => Value::Int32(-2_146_931_873),
        (SchemaType::Int64, None) => Value::Int64(-9_107_466_530_281_947_361),
        // A day of the year 1011, which every database accepts.
        (SchemaType::Int32, Some(name)) if name.ends_with(".Date") => Value::Int32(-350_003),
        // An odd instant in the first weeks of 1970, whatever the unit is.
        (SchemaType::Int64, Some(name)) if name.ends_with("Timestamp") => Value::Int64(1_907_383_000),
        (SchemaType::String, None | Some(UUID)) => Value::String(Str::from_static(IMPROBABLE_TEXT)),
        (SchemaType::Bytes, None) => Value::Bytes(Bytes::from_static(&IMPROBABLE_BYTES)),
        (SchemaType::Bytes, Some(DECIMAL)) => {
            let precision = field.parameters.get("connect.decimal.precision").and_then(|digits| digits.parse().ok());
            let digits = Some(precision.unwrap_or(9_u32)).filter(|digits| *digits >= 9)?;
            let unscaled = 3 - 10_i64.pow(digits.min(18));
            Value::Bytes(Bytes::copy_from_slice(&unscaled.to_be_bytes()))
        }
        _ => return None,
    })
}

/// A value that a target's column of this type accepts.
fn valid_value(field: &Schema) -> Value {
    if let Some([first, _]) = candidates(field) {
        return first;
    }

    let labels = field.parameters.get("allowed").filter(|_| field.name.as_deref() == Some(ENUM));
    match labels.and_then(|labels| labels.split(',').next()) {
        Some(label) => Value::string(label.to_owned()),
        None => missing(field),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logical::{enumeration, named};
    use levada_connector_api::{
        SourceRecord,
        packed::{RecordTemplate, Row},
    };

    fn key_of(fields: Vec<Schema>) -> Arc<Schema> {
        let fields = fields.into_iter().enumerate().map(|(index, field)| (format!("k{index}"), Arc::new(field)));
        Arc::new(Schema::structure(fields))
    }

    fn values(key: Option<Value>) -> Option<Vec<Value>> {
        let Value::Struct(key) = key? else { panic!("a key is a struct") };
        Some(key.values.clone())
    }

    #[test]
    fn a_key_that_a_plain_or_a_packed_record_has_had_is_not_absent() {
        let key = key_of(vec![Schema::new(SchemaType::Int32)]);
        let mut used = UsedKeys::default();

        let plain = |id| {
            let key_value = Value::structure(Arc::clone(&key), vec![Value::Int32(id)]);
            let record = SourceRecord::new("t", Value::Null);
            PolledRecord::from(SourceRecord { key_schema: Some(Arc::clone(&key)), key: key_value, ..record })
        };
        used.observe(&[plain(1), plain(2)]);
        assert_eq!(values(used.absent("t", &key)), Some(vec![Value::Int32(0)]));

        used.observe(&[plain(0)]);
        assert_eq!(values(used.absent("t", &key)), Some(vec![Value::Int32(i32::MAX)]));
        assert_eq!(values(used.absent("other", &key)), Some(vec![Value::Int32(0)]));

        let template = Arc::new(RecordTemplate::new("t", Part::NULL).with_key(Part::cells(&key, 0)));
        let mut row = Row::default();
        row.push(Value::Int32(i32::MAX));
        used.observe(&[PolledRecord::packed(&template, row)]);
        assert_eq!(used.absent("t", &key), None);
    }

    #[test]
    fn the_other_fields_get_values_that_their_columns_accept() {
        let time = || named(SchemaType::String, "io.debezium.time.ZonedTimestamp", 1);
        let status = enumeration(&["open".to_owned(), "paid".to_owned()]);
        let key = key_of(vec![time(), status, named(SchemaType::String, UUID, 1)]);

        let expected = ["1970-01-01T00:00:00Z", "open", TEXTS[0]].map(Value::string);
        assert_eq!(values(UsedKeys::default().absent("t", &key)), Some(expected.to_vec()));
        assert_eq!(UsedKeys::default().absent("t", &key_of(vec![time()])), None);
    }

    #[test]
    fn an_improbable_key_needs_one_field_with_such_a_value() {
        let field = |kind| Arc::new(Schema::new(kind));
        let flag = Arc::new(Schema::structure([("flag", field(SchemaType::Boolean))]));
        assert_eq!(improbable_key(&flag), None);

        let pair =
            Arc::new(Schema::structure([("flag", field(SchemaType::Boolean)), ("id", field(SchemaType::Int32))]));
        let values = vec![Value::Boolean(false), Value::Int32(-2_146_931_873)];
        assert_eq!(improbable_key(&pair), Some(Value::structure(pair, values)));
    }
}
