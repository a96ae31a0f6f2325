//! Formats and parses records as text: human-readable, JSON lines, or by a template.

use crate::cli::output::clean;
use base64::{Engine, prelude::BASE64_STANDARD};
use jiff::Timestamp;
use levada_converters::display::printable_ascii_len;
use levada_kafka_wire::records::RecordHeader;
use serde::Serialize;
use serde_json::{Map, Value as Json};
use std::{borrow::Cow, io::Write, str::FromStr};

/// A record to print, with its key and value in the chosen formats.
pub(super) struct Shown<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: &'a [RecordHeader],
}

/// Appends a human-readable line: position, time, key and value.
pub(super) fn write_line(out: &mut Vec<u8>, record: &Shown<'_>) {
    write_clean(out, record.topic.as_bytes());
    // Writing to a Vec cannot fail.
    let _ = match Timestamp::from_millisecond(record.timestamp) {
        Ok(time) => write!(out, "/{}@{}  {time:.3}", record.partition, record.offset),
        Err(_) => write!(out, "/{}@{}  -", record.partition, record.offset),
    };

    for part in [record.key, record.value] {
        out.extend_from_slice(b"  ");
        write_clean(out, part.unwrap_or(b"null"));
    }
    out.push(b'\n');
}

/// Appends bytes as [`clean`] text. Printable ASCII, which is most of a record, is only copied.
fn write_clean(out: &mut Vec<u8>, mut bytes: &[u8]) {
    loop {
        let (plain, rest) = bytes.split_at(printable_ascii_len(bytes));
        out.extend_from_slice(plain);
        if rest.is_empty() {
            return;
        }

        let other;
        (other, bytes) = rest.split_at(rest.iter().position(u8::is_ascii_graphic).unwrap_or(rest.len()));
        out.extend_from_slice(clean(&String::from_utf8_lossy(other)).as_bytes());
    }
}

#[derive(Serialize)]
struct JsonRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<JsonBytes<'a>>,
    value: Option<JsonBytes<'a>>,
    headers: Vec<JsonHeader<'a>>,
}

#[derive(Serialize)]
struct JsonHeader<'a> {
    name: Cow<'a, str>,
    value: Option<JsonBytes<'a>>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum JsonBytes<'a> {
    Text(&'a str),
    Binary { base64: String },
}

impl<'a> JsonBytes<'a> {
    fn of(bytes: &'a [u8]) -> Self {
        std::str::from_utf8(bytes).map_or_else(|_| Self::Binary { base64: BASE64_STANDARD.encode(bytes) }, Self::Text)
    }
}

/// The whole record, to be serialized as JSON. Bytes that are not UTF-8 are in Base64.
pub(super) fn json<'a>(record: &Shown<'a>) -> impl Serialize + use<'a> {
    let Shown { topic, partition, offset, timestamp, key, value, headers } = *record;
    let header = |header: &'a RecordHeader| JsonHeader {
        name: String::from_utf8_lossy(&header.key),
        value: header.value.as_deref().map(JsonBytes::of),
    };

    JsonRecord {
        topic,
        partition,
        offset,
        timestamp,
        key: key.map(JsonBytes::of),
        value: value.map(JsonBytes::of),
        headers: headers.iter().map(header).collect(),
    }
}

/// A record to write.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Written {
    pub(super) partition: Option<i32>,
    pub(super) timestamp: Option<i64>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// Parses a line from [`json`] or from a user. Every member except `value` is optional. Topic and offset are ignored,
/// and the partition is used only with `keep_partition`.
pub(super) fn parse(line: &str, keep_partition: bool) -> Result<Written, String> {
    let Json::Object(mut map) = serde_json::from_str(line).map_err(|cause| format!("invalid JSON: {cause}"))? else {
        return Err("expected a JSON object".to_owned());
    };
    const KNOWN: [&str; 7] = ["topic", "partition", "offset", "timestamp", "key", "value", "headers"];
    if let Some(unknown) = map.keys().find(|key| !KNOWN.contains(&key.as_str())) {
        return Err(format!("{unknown:?} is unknown; use one of {}", KNOWN.join(", ")));
    }
    if !map.contains_key("value") {
        return Err("\"value\" is missing; null is a tombstone".to_owned());
    }
    let number = |map: &Map<String, Json>, name: &str| match map.get(name) {
        None | Some(Json::Null) => Ok(None),
        Some(value) => value.as_i64().map(Some).ok_or_else(|| format!("{name:?} is not an integer")),
    };
    let partition = number(&map, "partition")?;
    let partition = partition.map(i32::try_from).transpose().map_err(|_| "\"partition\" is too large".to_owned())?;
    let timestamp = number(&map, "timestamp")?;
    let mut headers = Vec::new();
    match map.remove("headers") {
        None | Some(Json::Null) => {}
        Some(Json::Object(named)) => {
            for (name, value) in named {
                headers.push((name.into_bytes(), bytes("headers", value)?));
            }
        }
        Some(Json::Array(list)) => {
            for header in list {
                let name = header["name"].as_str().ok_or("each of \"headers\" needs a \"name\"")?.as_bytes().to_vec();
                headers.push((name, bytes("headers", header["value"].clone())?));
            }
        }
        Some(_) => return Err("\"headers\" is neither an object nor an array".to_owned()),
    }
    Ok(Written {
        partition: partition.filter(|_| keep_partition),
        timestamp,
        key: bytes("key", map.remove("key").unwrap_or_default())?,
        value: bytes("value", map.remove("value").unwrap_or_default())?,
        headers,
    })
}

fn bytes(name: &str, value: Json) -> Result<Option<Vec<u8>>, String> {
    match value {
        Json::Null => Ok(None),
        Json::String(text) => Ok(Some(text.into_bytes())),
        Json::Object(map) if map.len() == 1 && map.contains_key("base64") => {
            let text = map.get("base64").and_then(Json::as_str).unwrap_or_default();
            BASE64_STANDARD.decode(text).map(Some).map_err(|cause| format!("{name:?} is not valid base64: {cause}"))
        }
        // Any other JSON value is written as its JSON text.
        other => Ok(Some(other.to_string().into_bytes())),
    }
}

/// A template like kcat's and rpk's: `%t/%p@%o %k=%v\n`.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::cli) struct Template(Vec<Piece>);

#[derive(Clone, Debug, PartialEq)]
enum Piece {
    Text(String),
    Topic,
    Partition,
    Offset,
    Time,
    Key,
    Value,
    Headers,
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut pieces = Vec::new();
        let mut plain = String::new();
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            let piece = match (c, if matches!(c, '%' | '\\') { chars.next() } else { None }) {
                ('%', Some('t')) => Piece::Topic,
                ('%', Some('p')) => Piece::Partition,
                ('%', Some('o')) => Piece::Offset,
                ('%', Some('d' | 'T')) => Piece::Time,
                ('%', Some('k')) => Piece::Key,
                ('%', Some('v' | 's')) => Piece::Value,
                ('%', Some('h')) => Piece::Headers,
                ('%', Some('%')) => {
                    plain.push('%');
                    continue;
                }
                ('%', other) => {
                    let other = other.map(String::from).unwrap_or_default();
                    return Err(format!(
                        "%{other} is unknown; use %t topic, %p partition, %o offset, %d time, %k key, %v value, %h headers, %%"
                    ));
                }
                ('\\', other) => {
                    plain.push(match other {
                        Some('n') => '\n',
                        Some('t') => '\t',
                        Some('r') => '\r',
                        Some('0') => '\0',
                        Some(other) => other,
                        None => '\\',
                    });
                    continue;
                }
                (c, _) => {
                    plain.push(c);
                    continue;
                }
            };
            if !plain.is_empty() {
                pieces.push(Piece::Text(std::mem::take(&mut plain)));
            }
            pieces.push(piece);
        }
        if !plain.is_empty() {
            pieces.push(Piece::Text(plain));
        }
        Ok(Self(pieces))
    }
}

impl Template {
    /// Writes a record, with the key and value as raw bytes.
    pub(super) fn write(&self, out: &mut Vec<u8>, record: &Shown<'_>) {
        for piece in &self.0 {
            // Writing to a Vec cannot fail.
            let _ = match piece {
                Piece::Text(plain) => out.write_all(plain.as_bytes()),
                Piece::Topic => out.write_all(record.topic.as_bytes()),
                Piece::Partition => write!(out, "{}", record.partition),
                Piece::Offset => write!(out, "{}", record.offset),
                Piece::Time => write!(out, "{}", record.timestamp),
                Piece::Key => out.write_all(record.key.unwrap_or_default()),
                Piece::Value => out.write_all(record.value.unwrap_or_default()),
                Piece::Headers => {
                    for (place, header) in record.headers.iter().enumerate() {
                        out.extend_from_slice(if place == 0 { b"" } else { b"," });
                        out.extend_from_slice(&header.key);
                        out.push(b'=');
                        out.extend_from_slice(header.value.as_deref().unwrap_or_default());
                    }
                    Ok(())
                }
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    static HEADERS: [RecordHeader; 1] = [RecordHeader { key: Bytes::from_static(b"h"), value: None }];

    fn record() -> Shown<'static> {
        Shown {
            topic: "t",
            partition: 3,
            offset: 7,
            timestamp: 1_797_915_672_393,
            key: Some(b"k\xff"),
            value: Some(b"a\nb"),
            headers: &HEADERS,
        }
    }

    #[test]
    fn bytes_are_cleaned_in_runs_as_they_are_as_a_whole() {
        let printable: Vec<u8> = (b' '..=b'~').collect();
        let pieces: [&[u8]; 7] = [b"", &printable, b" ", b"\x1b\x7f", "é\u{202e}".as_bytes(), b"\xe2\x80", b"\xae"];

        for first in pieces {
            for second in pieces {
                let bytes = [first, second, first].concat();
                let mut out = Vec::new();
                write_clean(&mut out, &bytes);
                assert_eq!(out, clean(&String::from_utf8_lossy(&bytes)).as_bytes(), "{bytes:?}");
            }
        }
    }

    #[test]
    fn a_line_of_json_is_read_back_as_the_same_record() {
        let line = serde_json::to_string(&json(&record())).unwrap();
        let read = parse(&line, true).unwrap();
        let headers = vec![(b"h".to_vec(), None)];
        let wanted = Written {
            partition: Some(3),
            timestamp: Some(1_797_915_672_393),
            key: Some(b"k\xff".to_vec()),
            value: Some(b"a\nb".to_vec()),
            headers,
        };
        assert_eq!(read, wanted);
        assert_eq!(parse(&line, false).unwrap().partition, None);
        let written = parse(r#"{"value": {"a": 1}, "headers": {"x": "y"}}"#, false).unwrap();
        assert_eq!((written.value.unwrap(), written.headers.len()), (br#"{"a":1}"#.to_vec(), 1));
        for wrong in [
            "[]",
            "{}",
            r#"{"value": 1, "kye": 2}"#,
            r#"{"value": {"base64": "%"}}"#,
            r#"{"value": null, "partition": "x"}"#,
        ] {
            assert!(parse(wrong, false).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_template_gives_bytes_as_they_are() {
        let template: Template = "%t/%p@%o %d %k=%v [%h] 100%%\\n".parse().unwrap();
        let mut out = Vec::new();
        template.write(&mut out, &record());
        assert_eq!(out, b"t/3@7 1797915672393 k\xff=a\nb [h=] 100%\n");
        assert!("%x".parse::<Template>().unwrap_err().contains("%v"));
        assert!("50%".parse::<Template>().is_err());
    }

    #[test]
    fn the_readable_format_has_one_line_per_record() {
        let mut out = Vec::new();
        write_line(&mut out, &record());
        assert_eq!(String::from_utf8(out).unwrap(), "t/3@7  2026-12-22T05:01:12.393Z  k\u{fffd}  a\\nb\n");
    }
}
