//! `PlainEvents`: turns each change event into the event that the HTTP sink sends with `preset=changes`.

use crate::{ConnectRecord, Part, Plugin, schemas::SchemaCache, unavailable::Placeholder};
use levada_connector_api::{ConnectorConfig, Result, Schema, Value, config::KeyError};
use levada_connector_support::plain_event::{PlainEvent, Sent, event_schema, is_metadata};
use std::sync::Arc;

#[derive(Debug, ConnectorConfig)]
pub(super) struct Config {}

pub(super) struct PlainEvents {
    /// By the schemas of the key and both rows. An update that omits a value has a row of another schema.
    schemas: SchemaCache<[Option<Arc<Schema>>; 3]>,
    placeholder: Arc<Placeholder>,
}

impl Plugin for PlainEvents {
    type Config = Config;

    fn new(_: Part, _: Config) -> Result<Self, KeyError> {
        Ok(Self { schemas: SchemaCache::default(), placeholder: Arc::default() })
    }

    fn set_placeholder(&mut self, placeholder: &Arc<Placeholder>) {
        self.placeholder = Arc::clone(placeholder);
    }

    fn apply<R: ConnectRecord>(&mut self, mut record: R) -> Result<Option<R>> {
        let value = record.part(Part::Value).1;
        // A tombstone repeats the delete before it.
        if value.is_null() || is_metadata(value) {
            return Ok(None);
        }

        let sent = Sent { value, headers: record.headers(), placeholder: &self.placeholder };
        let event = PlainEvent::of(sent, record.part(Part::Key).1, value)?;
        let parts = [&event.key, &event.row, &event.before].map(schema_of);
        let members = event.into_members(Value::Int64);

        let Some(envelope) = schema_of(value) else { return Ok(None) };
        let schema = self.schemas.get(&envelope, parts, |_| Ok(event_schema(&members)))?;
        let event = Value::structure(Arc::clone(&schema), members.into_iter().map(|(_, value)| value).collect());

        record.set_part(Part::Value, Some(schema), event);
        Ok(Some(record))
    }
}

fn schema_of(value: &Value) -> Option<Arc<Schema>> {
    let Value::Struct(fields) = value else { return None };
    Some(Arc::clone(&fields.schema))
}

#[cfg(test)]
mod tests {
    use crate::testing::{payload, record, transform};
    use serde_json::{Value as Json, json};

    fn event(mut values: Json) -> Option<Json> {
        let named = |field: &str, column: &str| {
            let parameters = json!({"__debezium.source.column.name": column});
            json!({"field": field, "type": "string", "optional": true, "parameters": parameters})
        };
        let columns = [named("unit_price", "unit price"), named("body", "body")];
        let row = |name: &str| json!({"field": name, "type": "struct", "optional": true, "fields": columns});
        let source = [json!({"field": "table", "type": "string"}), json!({"field": "ts_ms", "type": "int64"})];
        let source = json!({"field": "source", "type": "struct", "fields": source});
        let fields = [row("before"), row("after"), source, json!({"field": "op", "type": "string"})];
        values["source"] = json!({"table": "t", "ts_ms": 5});

        let sent = json!({"schema": {"type": "struct", "name": "t.Envelope", "fields": fields}, "payload": values});
        let plain = transform("PlainEvents", &[]).unwrap().apply(record(&sent)).unwrap()?;
        serde_json::from_str(&payload(&plain)).ok()
    }

    #[test]
    fn a_row_has_the_names_of_its_columns_and_no_placeholder() {
        let after = json!({"unit_price": "2", "body": "__debezium_unavailable_value"});
        let expected = json!({"database": null, "schema": null, "table": "t", "op": "update", "commit_time": 5,
            "key": null, "row": {"unit price": "2"}, "before": null});
        assert_eq!(event(json!({"op": "u", "after": after})), Some(expected));
        assert_eq!(event(json!({"op": "c", "after": after})).unwrap()["row"], json!({"unit price": "2"}));

        let deleted = event(json!({"op": "d", "before": {"unit_price": "2"}})).unwrap();
        assert_eq!((&deleted["op"], &deleted["row"]), (&json!("delete"), &json!({"unit price": "2", "body": null})));
    }

    #[test]
    fn an_event_is_recognized_by_its_fields_and_metadata_by_its_name() {
        let apply = |name: &str, after: (Json, Json)| {
            let text = |field: &str| json!({"field": field, "type": "string", "optional": true});
            let schema = json!({"type": "struct", "name": name, "fields": [after.0, text("source"), text("op")]});
            let sent = json!({"schema": schema, "payload": {"after": after.1, "op": "c"}});
            transform("PlainEvents", &[]).unwrap().apply(record(&sent)).map(|event| event.is_some())
        };
        let row = json!({"field": "after", "type": "struct", "fields": [{"field": "id", "type": "int32"}]});
        let column = |name: &str| (json!({"field": name, "type": "string", "optional": true}), Json::Null);

        assert!(apply("renamed", (row, json!({"id": 1}))).unwrap());
        assert!(apply("shop.t.Value", column("after")).is_err());
        assert!(!apply("io.debezium.connector.common.Notification", column("id")).unwrap());
        assert!(!apply("shop.io.debezium.connector.common.Heartbeat", column("id")).unwrap());
    }

    #[test]
    fn a_tombstone_is_dropped_and_a_flat_row_is_rejected() {
        let mut events = transform("PlainEvents", &[]).unwrap();

        assert!(events.apply(record(&Json::Null)).unwrap().is_none());
        assert!(events.apply(record(&json!({"id": 1}))).unwrap_err().message.contains("preset=changes"));
    }
}
