//! How change events mark a value that the CDC source did not receive, such as an unchanged TOAST value.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use levada_connector_api::{Bytes, Header, Str, Value, block::ValueRef};
use md5::{Digest as _, Md5};

/// The header that names the unavailable fields whose types cannot hold the placeholder.
pub const HEADER: &str = "__levada.unavailable";

/// The forms of the placeholder for a value that the source did not receive.
#[derive(Clone, Debug)]
pub struct Placeholder {
    /// As a string.
    pub text: Str,
    /// As bytes. In a numeric array they are Java's signed bytes, from -128 to 127.
    pub bytes: Bytes,
    /// As a JSON object with one entry, whose key and value are the string.
    pub object: Str,
    /// As the only element of a `uuid[]`: Java's `UUID.nameUUIDFromBytes` of the bytes.
    uuid: Str,
    /// As the only element of a `bytea[]` in JSON without a schema.
    base64: Str,
}

/// The names of the fields that the CDC source did not receive and that hold no placeholder. They are read from the
/// header that Levada's source adds, in any form that a header converter may produce.
pub fn listed_fields(headers: &[Header]) -> Vec<&str> {
    let Some(header) = headers.iter().find(|header| header.key == *HEADER) else { return Vec::new() };
    match &header.value {
        Value::Array(names) => names.iter().filter_map(as_text).collect(),
        Value::String(text) => {
            let names = text.trim_start_matches('[').trim_end_matches(']').split(',');
            names.map(|name| name.trim().trim_matches('"')).collect()
        }
        _ => Vec::new(),
    }
}

impl Default for Placeholder {
    fn default() -> Self {
        Self::new("__debezium_unavailable_value")
    }
}

impl Placeholder {
    /// Parses `unavailable.value.placeholder`.
    pub fn new(configured: &str) -> Self {
        let bytes = configured.strip_prefix("hex:").and_then(|digits| hex::decode(digits).ok());
        let bytes = Bytes::from(bytes.unwrap_or_else(|| configured.as_bytes().to_vec()));
        let text = Str::from(String::from_utf8_lossy(&bytes).into_owned());
        let quoted = serde_json::Value::from(text.as_str());
        let uuid = uuid::Builder::from_md5_bytes(Md5::digest(&bytes).into()).into_uuid().to_string().into();
        let base64 = BASE64_STANDARD.encode(&bytes).into();
        Self { object: format!("{{{quoted}:{quoted}}}").into(), text, bytes, uuid, base64 }
    }

    /// Whether a value is the placeholder: as a string, as bytes, or in the array or map that its schema requires.
    #[inline]
    pub fn is(&self, value: &Value) -> bool {
        self.is_ref(value.into())
    }

    /// Like [`Self::is`], for a borrowed value.
    #[inline]
    pub fn is_ref(&self, value: ValueRef<'_>) -> bool {
        match value {
            ValueRef::String(text) => self.text == text || self.object == text,
            ValueRef::Bytes(bytes) => self.bytes == bytes,
            ValueRef::Array(items) => self.is_list(items),
            ValueRef::Map(entries) => matches!(entries, [(key, value)] if self.is(key) && self.is(value)),
            _ => false,
        }
    }

    /// Like [`Self::is`], for the items of an array.
    pub fn is_list(&self, items: &[Value]) -> bool {
        if let [item @ (Value::String(_) | Value::Bytes(_))] = items {
            return self.is(item)
                || as_text(item).is_some_and(|text| text == self.uuid.as_str() || text == self.base64.as_str());
        }
        let bytes = &self.bytes;
        items.len() == bytes.len()
            && !bytes.is_empty()
            && items.iter().zip(bytes.iter()).all(|(item, byte)| is_code(item, *byte as i8))
    }
}

/// Whether an element of a numeric array is one byte of the placeholder.
fn is_code(item: &Value, code: i8) -> bool {
    match item {
        Value::Int16(number) => *number == i16::from(code),
        Value::Int32(number) => *number == i32::from(code),
        Value::Int64(number) => *number == i64::from(code),
        Value::Float32(number) => number.to_bits() == f32::from(code).to_bits(),
        Value::Float64(number) => number.to_bits() == f64::from(code).to_bits(),
        // A decimal, whose scale only the schema has.
        Value::Bytes(unscaled) => match &unscaled[..] {
            [first, rest @ ..] if rest.len() < size_of::<i128>() => {
                let number = rest.iter().fold(i128::from(*first as i8), |high, byte| (high << 8) | i128::from(*byte));
                (0..=36).any(|scale| number == i128::from(code) * 10_i128.pow(scale))
            }
            _ => false,
        },
        // A `VariableScaleDecimal`.
        Value::Struct(decimal) => {
            matches!(&decimal.values[..], [Value::Int32(0), unscaled @ Value::Bytes(_)] if is_code(unscaled, code))
        }
        _ => false,
    }
}

fn as_text(value: &Value) -> Option<&str> {
    match value {
        Value::String(text) => Some(text.as_str()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_every_form_of_the_placeholder() {
        let placeholder = Placeholder::new("ab");
        let list = |items: Vec<Value>| placeholder.is(&Value::Array(items));
        assert!(placeholder.is(&Value::string("ab")) && !placeholder.is(&Value::string("abc")));
        assert!(placeholder.is(&Value::Bytes("ab".into())));
        assert!(list(vec![Value::string("ab")]) && !list(vec![Value::string("ab"), Value::string("ab")]));
        assert!(list(vec![Value::Int32(97), Value::Int32(98)]) && !list(vec![Value::Int32(97)]));
        assert!(list(vec![Value::Float32(97.0), Value::Float32(98.0)]));
        assert!(list(vec![Value::Float64(97.0), Value::Float64(98.0)]));
        assert!(!list(vec![Value::Float64(97.0), Value::Float64(98.5)]));
        let decimal = |unscaled: i16| Value::Bytes(unscaled.to_be_bytes().to_vec().into());
        assert!(list(vec![decimal(9700), decimal(9800)]) && !list(vec![decimal(9700), decimal(9801)]));
        assert!(list(vec![Value::string("YWI=")]));
        let uuids = Value::Array(vec![Value::string("b68a35a7-17ad-35b3-af2a-ae46edb4545a")]);
        assert!(Placeholder::new("__debezium_unavailable_value").is(&uuids) && !placeholder.is(&uuids));
        let in_hex = Placeholder::new("hex:6162");
        assert!(in_hex.is(&Value::string("ab")) && !in_hex.is(&Value::string("hex:6162")));
        assert!(!list(Vec::new()) && !Placeholder::new("").is(&Value::Array(Vec::new())));
    }
}
