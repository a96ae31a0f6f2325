//! Guesses the format of bytes, also for the error message of a converter that could not read them.

use crate::{ByteArrayConverter, ConvertError, StringConverter};

/// How JsonConverter's envelopes begin.
const ENVELOPE_STARTS: [&[u8]; 2] = [br#"{"schema":{"type":""#, br#"{"schema":null,"payload":"#];

/// Whether the bytes begin as those that JsonConverter writes with schemas.
pub fn is_envelope(bytes: &[u8]) -> bool {
    ENVELOPE_STARTS.iter().any(|start| bytes.starts_with(start))
}

/// Adds the apparent format of the bytes and the converter that reads it, for users who configured a different one.
pub(crate) fn with_apparent_format(mut error: ConvertError, bytes: &[u8]) -> ConvertError {
    let number = |at: usize| bytes.get(at..at + 4).and_then(|id| id.try_into().ok()).map(i32::from_be_bytes);
    let format = match (bytes.first(), printable(bytes)) {
        (None, _) => "nothing".to_owned(),
        (Some(0), _) if number(1).is_some_and(|id| id > 0) => {
            let id = number(1).unwrap_or_default();
            format!("a record with schema id {id}, which AvroConverter, JsonSchemaConverter or ProtobufConverter reads")
        }
        (_, Some(text)) if is_json_container(text) => {
            let envelope = text.starts_with("{\"schema\":") && text.contains("\"payload\":");
            let enable = if envelope { "true" } else { "false" };
            format!("plain JSON, which org.apache.kafka.connect.json.JsonConverter reads with schemas.enable={enable}")
        }
        (_, Some(_)) => {
            error.raw_converter = Some(StringConverter::CLASS);
            "text".to_owned()
        }
        _ => {
            error.raw_converter = Some(ByteArrayConverter::CLASS);
            "binary data".to_owned()
        }
    };

    error.message = format!("{}; the record's bytes look like {format}", error.message);
    error
}

/// Whether [`with_apparent_format`] describes the bytes as plain JSON.
pub(crate) fn looks_like_json(bytes: &[u8]) -> bool {
    printable(bytes).is_some_and(is_json_container)
}

/// The bytes as a string without leading whitespace, if they are printable UTF-8.
fn printable(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?;
    (!text.chars().any(|c| c.is_control() && !c.is_whitespace())).then(|| text.trim_start())
}

fn is_json_container(text: &str) -> bool {
    text.starts_with(['{', '['])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_bytes_are_named_with_the_converter_that_reads_them() {
        for (bytes, expected_text) in [
            (&b"{\"a\":1}"[..], "schemas.enable=false"),
            (b"{\"schema\":{},\"payload\":1}", "schemas.enable=true"),
            (b"\0\0\0\0\x11x", "schema id 17"),
            (b"hello", "StringConverter"),
            (b"\xff\xfe\x01", "ByteArrayConverter"),
        ] {
            let text = with_apparent_format(ConvertError::new("unreadable"), bytes).to_string();
            assert!(text.contains(expected_text), "{text}");
        }
    }
}
