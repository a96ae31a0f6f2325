//! Parses the bodies of `/v1` requests, which reject unknown keys, and the record keys and values in them.

use super::error::RestError;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Reads a body; the error names the key.
pub(crate) fn typed<T: DeserializeOwned>(body: Value) -> Result<T, RestError> {
    serde_json::from_value(body).map_err(|error| RestError::bad_request(format!("invalid request body: {error}")))
}

/// The bytes of a record's key, value or header: a string as is, `{"base64": TEXT}` decoded, null as `None`, and other
/// JSON serialized.
pub(crate) fn bytes(value: &Value) -> Result<Option<Vec<u8>>, RestError> {
    match value {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text.clone().into_bytes())),
        Value::Object(map) if map.len() == 1 && map.contains_key("base64") => {
            let text = map.get("base64").and_then(Value::as_str).unwrap_or_default();
            let decoded = STANDARD.decode(text.trim());
            decoded
                .map(Some)
                .map_err(|error| RestError::bad_request(format!("\"base64\" is not valid Base64: {error}")))
        }
        other => Ok(Some(other.to_string().into_bytes())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn accepts_values_as_strings_json_or_bytes() {
        for (value, expected) in [
            (json!(null), None),
            (json!("a"), Some("a")),
            (json!({ "a": 1.50 }), Some("{\"a\":1.5}")),
            (json!({ "base64": "aGk=" }), Some("hi")),
        ] {
            assert_eq!(bytes(&value).unwrap().as_deref(), expected.map(str::as_bytes), "{value}");
        }
        assert!(bytes(&json!({ "base64": "?" })).is_err());
    }
}
