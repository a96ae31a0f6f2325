//! Finds the schemas that the events of an announced table will have in a sink, by means of a made-up event. Pure.
//!
//! An announcement has passed neither the value converter nor the transforms, and both change schemas. If their result
//! is not certain, the announcement says so, and the sink leaves its table to the first row.

use levada_connector_api::{Schema, SchemaType, SinkRecord, Value};
use levada_converters::{Converter, SchemaAndValue};
use levada_table_format::records::TableAnnouncement;
use levada_transforms::Transform;
use std::sync::Arc;

/// The name of the made-up event's schema. A topic's name may not be valid in Avro.
const ENVELOPE: &str = "levada.Envelope";

/// The built-in transforms that have no side effect, and whose result depends on no value. No other gets the event.
const MODELLED: [&str; 5] = [
    "ChangeRows",
    "org.apache.kafka.connect.transforms.DropHeaders",
    "org.apache.kafka.connect.transforms.Filter",
    "org.apache.kafka.connect.transforms.InsertHeader",
    "org.apache.kafka.connect.transforms.RegexRouter",
];

/// What a sink would get of the made-up event.
pub(super) struct ModelRow {
    /// The record, with the schema of the real keys.
    pub record: SinkRecord,
    /// The announcement, with the schema of the real values.
    pub announced: TableAnnouncement,
    /// Whether the record has passed every transform, and so has the topic of the real ones.
    pub is_routed: bool,
}

/// Makes an event of a `blank` record, and converts it. `key` is the announcement's own, which may be null. Returns `None`
/// if the transforms drop the events of the topic.
pub(super) fn convert(
    [key_converter, value_converter]: [&dyn Converter; 2],
    transforms: &mut [Box<dyn Transform<SinkRecord>>],
    blank: SinkRecord,
    mut announced: TableAnnouncement,
    key: SchemaAndValue,
) -> Option<ModelRow> {
    // Some tables have no key that is known to be absent.
    let lacks_key = key.value.is_null() && !announced.description.key.is_empty();
    let key = if lacks_key { model_key(key_converter, &announced) } else { Some(key) };

    let written = envelope(&announced.row);
    let read = value_converter.round_trip_schema(&written);
    let is_converted = key.is_some() && read.is_some();

    let key = key.unwrap_or_default();
    let envelope = read.unwrap_or(written);
    let value = event(&envelope);
    let mut record =
        SinkRecord { key_schema: key.schema, key: key.value, value_schema: Some(envelope), value, ..blank };

    let mut is_routed = true;
    for transform in transforms {
        // A plugin may have the name of a built-in class.
        if transform.as_batch_link().is_some() || !MODELLED.contains(&transform.class()) {
            is_routed = false;
            continue;
        }

        match transform.apply(record.clone()) {
            Ok(Some(transformed)) => record = transformed,
            Ok(None) if is_routed => return None,
            Ok(None) | Err(_) => is_routed = false,
        }
    }

    let row = record.value_schema.clone().filter(|schema| schema.name.as_deref() != Some(ENVELOPE));
    announced.description.is_transformed |= !(is_converted && is_routed && row.is_some());
    if let Some(row) = row {
        announced.row = row;
    }
    Some(ModelRow { record, announced, is_routed })
}

/// A key as the converter would read it. `None` if that is unknown, as when the events lack one of its columns.
fn model_key(converter: &dyn Converter, announced: &TableAnnouncement) -> Option<SchemaAndValue> {
    let TableAnnouncement { row, description } = announced;

    let mut fields = Vec::new();
    for number in &description.key {
        let name = description.columns.iter().find(|column| column.number == *number)?.field();
        fields.push((name, Arc::clone(&row.field(name)?.1.schema)));
    }

    let schema = converter.round_trip_schema(&Arc::new(Schema::structure(fields).named("levada.Key")))?;
    Some(SchemaAndValue { value: nulls(&schema), schema: Some(schema) })
}

/// The fields of an event's schema that decide on that of its row.
fn envelope(row: &Schema) -> Arc<Schema> {
    let row = Arc::new(row.clone().optional());
    let fields = [("before", Arc::clone(&row)), ("after", row), ("op", Arc::new(Schema::new(SchemaType::String)))];

    Arc::new(Schema::structure(fields).named(ENVELOPE))
}

/// The event that reads a row of nulls.
fn event(envelope: &Arc<Schema>) -> Value {
    let values = envelope.fields.iter().map(|field| match field.name.as_str() {
        "after" => nulls(&field.schema),
        "op" => Value::string("r"),
        _ => Value::Null,
    });
    Value::structure(Arc::clone(envelope), values.collect::<Vec<_>>())
}

fn nulls(schema: &Arc<Schema>) -> Value {
    Value::structure(Arc::clone(schema), vec![Value::Null; schema.fields.len()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Config, Headers, TimestampType};
    use levada_table_format::records::{ColumnDescription, Description};

    /// The model of a table with the columns `id` and `note`, for a sink with these further keys.
    fn model(converter: &str, key: &[i32], keys: &[(&str, &str)]) -> Option<ModelRow> {
        let preset = [
            ("transforms", "changes"),
            ("transforms.changes.type", "ChangeRows"),
            ("transforms.changes.keyless.old.rows", "true"),
        ];
        let config: Config =
            preset.iter().chain(keys).map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let mut transforms = levada_transforms::chain::<SinkRecord>(&config).unwrap();
        let converter = levada_converters::create(converter, false, &Config::new()).unwrap();

        let names = ["id", "note"];
        let row = Schema::structure(names.map(|name| (name, Arc::new(Schema::new(SchemaType::Int32)))));
        let column =
            |(name, number): (&str, i32)| ColumnDescription { number, name: name.into(), ..Default::default() };
        let columns = names.into_iter().zip(1..).map(column).collect();
        let description = Description { columns, key: key.to_vec(), ..Description::default() };

        let blank = SinkRecord {
            topic: "shop.orders".into(),
            partition: 0,
            offset: 7,
            key_schema: None,
            key: Value::Null,
            value_schema: None,
            value: Value::Null,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            headers: Headers::new(),
            original_topic: None,
        };
        let announced = TableAnnouncement { row: Arc::new(row), description };
        convert([&*converter; 2], &mut transforms, blank, announced, SchemaAndValue::default())
    }

    fn names(schema: &Schema) -> Vec<&str> {
        schema.fields.iter().map(|field| field.name.as_str()).collect()
    }

    #[test]
    fn the_row_has_the_added_columns_and_only_without_a_key_the_old_row() {
        let keyed = model("JsonConverter", &[1], &[]).unwrap();
        assert_eq!(names(&keyed.announced.row), ["id", "note", "__op", "__commit_time", "__offset"]);
        assert_eq!(names(&keyed.record.key_schema.unwrap()), ["id"]);
        assert!(!keyed.announced.description.is_transformed);

        let keyless = model("JsonConverter", &[], &[]).unwrap();
        assert_eq!(names(&keyless.announced.row).last(), Some(&"__before"));
        assert_eq!(keyless.record.key_schema, None);
    }

    #[test]
    fn a_router_is_followed_and_a_filter_drops_the_announcement() {
        let router = [
            ("transforms", "changes,own"),
            ("transforms.own.type", "org.apache.kafka.connect.transforms.RegexRouter"),
            ("transforms.own.regex", "shop\\.(.*)"),
            ("transforms.own.replacement", "$1"),
        ];
        let routed = model("JsonConverter", &[1], &router).unwrap();
        assert_eq!(&*routed.record.topic, "orders");
        assert!(!routed.announced.description.is_transformed);

        let filter =
            [("transforms", "changes,own"), ("transforms.own.type", "org.apache.kafka.connect.transforms.Filter")];
        assert!(model("JsonConverter", &[1], &filter).is_none());
    }

    #[test]
    fn a_row_that_may_differ_from_the_real_ones_is_marked() {
        let is_marked = |converter, key: &[i32], keys: &[(&str, &str)]| {
            model(converter, key, keys).unwrap().announced.description.is_transformed
        };
        let own = [
            ("transforms", "changes,own"),
            ("transforms.own.type", "org.apache.kafka.connect.transforms.ReplaceField$Value"),
            ("transforms.own.exclude", "note"),
        ];

        assert!(is_marked("JsonConverter", &[1], &own));
        assert!(is_marked("JsonConverter", &[1], &[("transforms", "")]));
        assert!(is_marked("JsonConverter", &[3], &[]), "the events lack the key's column");
        assert!(is_marked("StringConverter", &[], &[]));
    }
}
