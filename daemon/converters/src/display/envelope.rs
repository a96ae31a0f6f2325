//! Recognizes JsonConverter's envelope `{"schema", "payload"}`.

use crate::JsonConverter;
use serde_json::Value as Json;

/// A converter that shows a stored null as null, and not as its field's default.
pub(super) fn json_converter(has_schemas: bool) -> JsonConverter {
    let settings = [("schemas.enable", has_schemas), ("replace.null.with.default", false)];
    let config = settings.into_iter().map(|(key, value)| (key.to_owned(), value.to_string())).collect();
    JsonConverter::from_config(&config).expect("both keys have valid values")
}

/// The payload of an envelope as it is stored.
pub(super) fn bare_payload(bytes: &[u8]) -> Option<Json> {
    if !may_be_envelope(bytes) {
        return None;
    }

    let Json::Object(mut members) = serde_json::from_slice(bytes).ok()? else { return None };
    let has_schema = members.get("schema").is_some_and(|schema| schema.is_null() || schema["type"].is_string());
    if has_schema && members.len() == 2 { members.remove("payload") } else { None }
}

pub(super) fn may_be_envelope(bytes: &[u8]) -> bool {
    let members = bytes.trim_ascii_start().strip_prefix(b"{").unwrap_or_default().trim_ascii_start();
    members.starts_with(b"\"schema\"") || members.starts_with(b"\"payload\"")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::display::{Format, Selection};
    use serde_json::json;

    fn read(json: &Json) -> Option<Json> {
        Format::default().decoder("t").content(&json.to_string().into()).json(&Selection::All)
    }

    #[test]
    fn other_json_is_not_taken_for_an_envelope() {
        for json in [json!({ "schema": "public", "payload": 1 }), json!({ "schema": null, "table": 1 }), json!([1, 2])]
        {
            assert_eq!(read(&json), Some(json));
        }
    }

    #[test]
    fn a_payload_without_a_fitting_schema_stays_as_it_is() {
        for schema in [json!(null), json!({ "type": "unknown" })] {
            assert_eq!(read(&json!({ "payload": { "a": 1 }, "schema": schema })), Some(json!({ "a": 1 })));
        }
    }
}
