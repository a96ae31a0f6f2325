//! Encodes nested values: arrays, vectors, `hstore` and JSON.

use super::{Encode, EncodeError, number, plain};
use levada_connector_api::{Schema, SchemaType, Value};
use levada_formats::json_value::{Decimals, JsonError, JsonStyle, Maps, Notation};
use serde_json::Value as Json;

/// Decimals are strings, because most JSON readers would round a number with that many digits.
const JSON_STYLE: JsonStyle = JsonStyle {
    notation: Notation::Widened,
    decimals: Decimals::String(decimal_text),
    maps: Maps::Object(key_text),
    max_depth: 100,
    ..JsonStyle::PLAIN
};

/// Appends `text` in double quotes, and escapes `"` and `\`.
pub(crate) fn quote(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    let mut rest = text;
    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        let (before, after) = rest.split_at(at);
        out.extend_from_slice(before);
        out.push(b'\\');
        let (special, after) = after.split_at(1);
        out.extend_from_slice(special);
        rest = after;
    }
    out.extend_from_slice(rest);
    out.push(b'"');
}

/// `{1,NULL,"a"}`.
pub(super) fn array(items: &[Value], element: &Encode, delimiter: u8, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    out.push(b'{');
    let mut scratch = Vec::new();
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(delimiter);
        }
        match (item, element) {
            (Value::Null, _) => out.extend_from_slice(b"NULL"),
            (item, Encode::Array(..)) => element.write(item, out)?,
            (item, _) => {
                scratch.clear();
                element.write(item, &mut scratch)?;
                quote(&scratch, out);
            }
        }
    }
    out.push(b'}');
    Ok(())
}

/// `[1,2.5]`.
pub(crate) fn vector(items: &[Value], out: &mut Vec<u8>) -> Result<(), EncodeError> {
    out.push(b'[');
    for (index, item) in items.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        plain(item, out)?;
    }
    out.push(b']');
    Ok(())
}

fn pair(key: &str, value: Option<&str>, out: &mut Vec<u8>) {
    if !out.is_empty() {
        out.push(b',');
    }
    quote(key.as_bytes(), out);
    out.extend_from_slice(b"=>");
    match value {
        Some(value) => quote(value.as_bytes(), out),
        None => out.extend_from_slice(b"NULL"),
    }
}

/// `"a"=>"1","b"=>NULL`.
pub(super) fn hstore(entries: &[(Value, Value)], out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let mut text = Vec::new();
    for (key, value) in entries {
        match (key, value) {
            (Value::String(key), Value::Null) => pair(key, None, &mut text),
            (Value::String(key), Value::String(value)) => pair(key, Some(value), &mut text),
            _ => return Err(EncodeError::new("only a map of strings to strings fits an hstore")),
        }
    }
    out.extend_from_slice(&text);
    Ok(())
}

/// A JSON object's text as an `hstore`.
pub(crate) fn hstore_of_json(text: &str, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let wrong = || EncodeError::new("only a JSON object of strings fits an hstore");
    let Ok(Json::Object(object)) = serde_json::from_str(text) else { return Err(wrong()) };
    let mut pairs = Vec::new();
    for (key, value) in &object {
        match value {
            Json::Null => pair(key, None, &mut pairs),
            Json::String(value) => pair(key, Some(value), &mut pairs),
            other => pair(key, Some(&other.to_string()), &mut pairs),
        }
    }
    out.extend_from_slice(&pairs);
    Ok(())
}

/// Any value as JSON.
pub(super) fn json(value: &Value, schema: &Schema, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    JSON_STYLE.write(value, Some(schema), out).map_err(|error| EncodeError::new(error.message))
}

fn decimal_text(unscaled: &[u8], scale: i32, out: &mut Vec<u8>) -> Result<(), JsonError> {
    number::decimal(unscaled, scale, out).map_err(|error| JsonError::new(error.0))
}

fn key_text(key: &Value) -> Result<String, JsonError> {
    if let Value::String(text) = key {
        return Ok(text.as_str().to_owned());
    }
    let mut text = Vec::new();
    plain(key, &mut text).map_err(|error| JsonError::new(error.0))?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Whether the schema's values are nested so that only a JSON column can hold them.
pub(crate) fn is_nested(schema: &Schema) -> bool {
    matches!(schema.kind, SchemaType::Map | SchemaType::Struct)
        || schema.value_schema.as_ref().is_some_and(|items| items.kind == SchemaType::Array || is_nested(items))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sink::encode::written as text;
    use std::sync::Arc;

    #[test]
    fn arrays_are_quoted() {
        let items =
            [Value::string("a,b"), Value::string(r#"q"\"#), Value::Null, Value::string("NULL"), Value::string("")];
        assert_eq!(text(|out| array(&items, &Encode::Plain, b',', out)), r#"{"a,b","q\"\\",NULL,"NULL",""}"#);
        assert_eq!(text(|out| array(&items[2..], &Encode::Plain, b':', out)), r#"{NULL:"NULL":""}"#);
        let inner = Encode::Array(Box::new(Encode::Plain), b',');
        let nested = [Value::Array(vec![Value::Int32(1)]), Value::Array(vec![Value::Int32(2)])];
        assert_eq!(text(|out| array(&nested, &inner, b',', out)), r#"{{"1"},{"2"}}"#);
    }

    #[test]
    fn encodes_hstore_and_json() {
        let entries = [(Value::string("a\""), Value::string("1")), (Value::string("b"), Value::Null)];
        assert_eq!(text(|out| hstore(&entries, out)), r#""a\""=>"1","b"=>NULL"#);
        assert_eq!(text(|out| hstore_of_json(r#"{"k":"v","n":null}"#, out)), r#""k"=>"v","n"=>NULL"#);
        let schema = Schema::map(Arc::new(Schema::new(SchemaType::String)), Arc::new(Schema::new(SchemaType::Int32)));
        let map = Value::Map(vec![(Value::string("x"), Value::Int32(1))]);
        assert_eq!(text(|out| json(&map, &schema, out)), r#"{"x":1}"#);
        let mut deep = Value::Null;
        for _ in 0..200 {
            deep = Value::Array(vec![deep]);
        }
        assert!(json(&deep, &Schema::new(SchemaType::Array), &mut Vec::new()).is_err());
    }
}
