//! Decides whether a deletion names its record. Pure.
//!
//! A DELETE has no body, its headers are the same for all records, and a tombstone has no fields. So only the key in
//! the URL can name the record. Many servers empty a whole collection for a DELETE of its URL.

use super::template::{Template, UnusableKey};
use levada_connector_api::{ConnectorError, SinkRecord, Value};
use levada_connector_support::plain_event;
use reqwest::Url;

/// Why a DELETE would name no record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unnamed {
    #[error(
        "the URL has no ${{key}} in its path or query, so a DELETE would name no record, and could remove the whole \
         collection; set delete.url to a URL with ${{key}}, set behavior.on.null.values=ignore, or set \
         delete.without.key=true if the server expects this request"
    )]
    NoPlaceholder,
    #[error(
        "the URL refers to a field of the value, which a tombstone lacks, so a DELETE would name no record; set \
         delete.url to a URL with only ${{key}}, ${{key.FIELD}} and ${{topic}}, or set behavior.on.null.values=ignore"
    )]
    Field,
    #[error(
        "its key is null, blank or a dot segment, so a DELETE would name no record; drop such records with a Filter \
         transform, or set delete.without.key=true if the server expects this request"
    )]
    Key,
    #[error("a DELETE would miss its record, because {0}")]
    Unusable(UnusableKey),
    #[error("the table was truncated, and the server still has its records")]
    Truncation,
}

impl Unnamed {
    /// The error that stops a task. Its kind rules out automatic restarts, which would resend the preceding records.
    pub(super) fn at(&self, record: &SinkRecord) -> ConnectorError {
        let place = format!("record {} of {}-{}", record.offset, record.original_topic(), record.partition);
        if *self != Self::Truncation {
            return ConnectorError::config(format!("the sink stops at the tombstone in {place}: {self}"));
        }

        // A plain restart would resend the records before the truncation.
        let next = format!("{}/{}={}", record.original_topic(), record.partition, record.offset + 1);
        ConnectorError::config(format!(
            "the sink stops at {place}: {self}; delete them there, and then run `levada offsets set NAME {next} --stop` \
             with this connector's name"
        ))
    }
}

/// Whether a value is a CDC source's event of a truncation, as opposed to a row that has a column `op`.
pub(super) fn is_truncation(value: &Value) -> bool {
    match value {
        Value::Struct(event) => {
            event.schema.name.as_deref().is_some_and(|name| name.ends_with(".Envelope"))
                && plain_event::is_truncation(value)
        }
        Value::Map(members) => {
            let member =
                |name: &str| members.iter().find(|(key, _)| matches!(key, Value::String(key) if *key == *name));
            matches!(member("op"), Some((_, Value::String(code))) if code.as_str() == "t")
                && matches!(member("source"), Some((_, Value::Map(_))))
        }
        _ => false,
    }
}

/// The URL as the server gets it: without dot segments and without a fragment.
fn sent(text: &str) -> Option<Url> {
    let mut url = Url::parse(text).ok()?;
    url.set_fragment(None);
    Some(url)
}

fn segments(text: &str) -> Option<usize> {
    Some(sent(text)?.path_segments()?.filter(|segment| !segment.is_empty()).count())
}

/// Checks that different keys give different requests.
pub(super) fn check_url(url: &Template) -> Result<(), Unnamed> {
    let example = |key| url.for_tombstone("topic", key).map(|text| sent(&text)).ok_or(Unnamed::Field);
    if example("a")? == example("b")? { Err(Unnamed::NoPlaceholder) } else { Ok(()) }
}

/// Checks the DELETE for one tombstone.
pub(super) fn check_record(url: &Template, record: &SinkRecord) -> Result<(), Unnamed> {
    check_url(url)?;

    let texts = url.key_texts(record).map_err(|reason| match reason {
        UnusableKey::Null => Unnamed::Key,
        other => Unnamed::Unusable(other),
    })?;

    let depth = |key: &str| url.for_tombstone(&record.topic, key).and_then(|text| segments(&text));
    let vanishes = |key: &String| key.trim().is_empty() || depth(key) != depth("a");
    if texts.iter().any(vanishes) { Err(Unnamed::Key) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Value, testkit::record};

    #[test]
    fn only_a_key_that_reaches_the_server_names_a_record() {
        for (url, expected) in [
            ("http://h/items/${key}", Ok(())),
            ("http://h/${topic}?id=${ key }", Ok(())),
            ("http://h/items", Err(Unnamed::NoPlaceholder)),
            ("http://h/${topic}", Err(Unnamed::NoPlaceholder)),
            ("http://h/items#${key}", Err(Unnamed::NoPlaceholder)),
            ("http://h/items/${key}/..", Err(Unnamed::NoPlaceholder)),
            ("http://h/items/${id}", Err(Unnamed::Field)),
            ("http://h/${tenant}/${key}", Err(Unnamed::Field)),
        ] {
            assert_eq!(check_url(&Template::parse(url).unwrap()), expected, "{url}");
        }
    }

    #[test]
    fn a_key_with_fields_is_never_printed_into_a_delete() {
        let key =
            |names: &[&str]| Value::Map(names.iter().map(|name| (Value::string(*name), Value::Int32(1))).collect());
        let unusable = |reason| Err(Unnamed::Unusable(reason));
        let template = |path| Template::parse(&format!("http://h/{path}")).unwrap();
        let plain = template("${key}").with_plain_keys();

        for (url, key, expected) in [
            (template("${key}"), key(&["id"]), unusable(UnusableKey::HasFields("id".to_owned()))),
            (template("${key.a}-${key.b}"), key(&["a", "b"]), Ok(())),
            (template("${key.c}"), key(&["a"]), unusable(UnusableKey::NoField("c".to_owned()))),
            (plain.clone(), key(&["id"]), Ok(())),
            (plain.clone(), key(&["a", "b"]), unusable(UnusableKey::HasFields("a".to_owned()))),
            (plain.clone(), Value::string("\0\0\0\0\u{1}T"), unusable(UnusableKey::Encoded)),
            (plain.clone(), Value::string(r#"{"id":1}"#), unusable(UnusableKey::Encoded)),
            (plain, Value::Bytes(vec![1].into()), unusable(UnusableKey::Type)),
        ] {
            let tombstone = SinkRecord { key, ..record("t", 0, 0, Value::Null) };
            assert_eq!(check_record(&url, &tombstone), expected, "{url:?} {:?}", tombstone.key);
        }
    }

    #[test]
    fn a_key_that_vanishes_from_the_url_names_no_record() {
        for (url, key, expected) in [
            ("http://h/items/${key}", Value::string("a/.."), Ok(())),
            ("http://h/items/${key}", Value::Int64(0), Ok(())),
            ("http://h/items?id=${key}", Value::string("."), Ok(())),
            ("http://h/items/${key}", Value::Null, Err(Unnamed::Key)),
            ("http://h/items/${key}", Value::string("."), Err(Unnamed::Key)),
            ("http://h/items/${key}/all", Value::string(".."), Err(Unnamed::Key)),
            ("http://h/items/.${key}", Value::string("."), Err(Unnamed::Key)),
            ("http://h/items?id=${key}", Value::string(""), Err(Unnamed::Key)),
            ("http://h/items/${key}.json", Value::string(" "), Err(Unnamed::Key)),
        ] {
            let tombstone = SinkRecord { key, ..record("t", 0, 0, Value::Null) };
            assert_eq!(check_record(&Template::parse(url).unwrap(), &tombstone), expected, "{url} {:?}", tombstone.key);
        }
    }
}
