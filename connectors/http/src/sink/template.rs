//! Templates with placeholders for parts of a record: `https://host/users/${key}?kind=${kind}`.

use crate::client::check_url;
use levada_connector_api::{ConnectorError, Schema, SinkRecord, Value};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Everything is percent-encoded except the characters that are safe anywhere in a URL.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Topic,
    Key,
    /// A field of the value, which may be nested.
    Field(String),
}

/// A string with placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Template(Vec<Part>);

impl Template {
    /// A template that takes `text` literally.
    pub(super) fn literal(text: &str) -> Self {
        Self(vec![Part::Text(text.to_owned())])
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (mut parts, mut rest) = (Vec::new(), text);
        while let Some((before, behind)) = rest.split_once("${") {
            let Some((name, after)) = behind.split_once('}') else {
                return Err("a ${ has no closing }".to_owned());
            };
            if !before.is_empty() {
                parts.push(Part::Text(before.to_owned()));
            }
            parts.push(match name.trim() {
                "" => return Err("${} is empty; use ${topic}, ${key} or a field".to_owned()),
                "topic" => Part::Topic,
                "key" => Part::Key,
                field => Part::Field(field.to_owned()),
            });
            rest = after;
        }
        if !rest.is_empty() {
            parts.push(Part::Text(rest.to_owned()));
        }
        Ok(Self(parts))
    }

    /// Checks a URL template. The host must not depend on the record, which could then redirect the credentials.
    pub(crate) fn check_url(text: &str) -> Result<(), String> {
        let template = Self::parse(text.trim())?;
        let filled: String =
            template.0.iter().map(|part| if let Part::Text(text) = part { text } else { "x" }).collect();
        check_url(&filled)?;
        let host = text.split_once("://").map_or("", |(_, rest)| rest.split(['/', '?', '#']).next().unwrap_or(rest));
        let from_record = Self::parse(host)?.0.into_iter().any(|part| matches!(part, Part::Key | Part::Field(_)));
        if from_record { Err("the host can't come from a record's key or fields".to_owned()) } else { Ok(()) }
    }

    /// The string itself, if it has no placeholders.
    pub(crate) fn fixed(&self) -> Option<&str> {
        match self.0.as_slice() {
            [] => Some(""),
            [Part::Text(text)] => Some(text),
            _ => None,
        }
    }

    /// The URL for a record without a value. `None` if it needs a field of the value.
    pub(super) fn for_tombstone(&self, topic: &str, key: &str) -> Option<String> {
        let text = |part: &Part| match part {
            Part::Text(fixed) => Some(fixed.clone()),
            Part::Topic => Some(utf8_percent_encode(topic, ENCODED).to_string()),
            Part::Key => Some(utf8_percent_encode(key, ENCODED).to_string()),
            Part::Field(_) => None,
        };
        self.0.iter().map(text).collect()
    }

    /// Whether the part at `index` is a whole segment of a URL's path. `before` is the URL up to that part.
    fn is_path_segment(&self, index: usize, before: &str) -> bool {
        let ends = self
            .0
            .get(index + 1)
            .is_none_or(|next| matches!(next, Part::Text(text) if text.starts_with(['/', '?', '#'])));
        ends && before.ends_with('/') && !before.contains(['?', '#'])
    }

    /// Renders the template for a record. In a URL, the record's values are percent-encoded.
    pub(super) fn render(&self, record: &SinkRecord, in_url: bool) -> Result<String, ConnectorError> {
        let mut text = String::new();
        for (index, part) in self.0.iter().enumerate() {
            let found = match part {
                Part::Text(fixed) => {
                    text.push_str(fixed);
                    continue;
                }
                Part::Topic => record.topic.to_string(),
                Part::Key if record.key.is_null() => {
                    return Err(ConnectorError::data("the record has no key to substitute for ${key}"));
                }
                Part::Key => record.key.to_text(record.key_schema.as_deref()),
                Part::Field(name) => field(record, name)?,
            };
            // `/users/${key}` would become `/users/` or `/`, and a DELETE would go to the whole collection.
            if in_url && matches!(found.as_str(), "" | "." | "..") && self.is_path_segment(index, &text) {
                return Err(ConnectorError::data(format!(
                    "the record puts {found:?} into the URL's path, which then names another resource; filter such records out"
                )));
            }
            if in_url { text.extend(utf8_percent_encode(&found, ENCODED)) } else { text.push_str(&found) }
        }
        Ok(text)
    }
}

fn field(record: &SinkRecord, name: &str) -> Result<String, ConnectorError> {
    let (mut value, mut schema) = (&record.value, record.value_schema.as_deref());
    for step in name.split('.') {
        (value, schema) = inside(value, schema, step).ok_or_else(|| missing(record, name))?;
    }
    if value.is_null() { Err(missing(record, name)) } else { Ok(value.to_text(schema)) }
}

fn inside<'a>(value: &'a Value, schema: Option<&'a Schema>, name: &str) -> Option<(&'a Value, Option<&'a Schema>)> {
    match value {
        Value::Struct(fields) => {
            let (index, field) = fields.schema.field(name)?;
            Some((fields.values.get(index)?, Some(&*field.schema)))
        }
        Value::Map(entries) => {
            let named = |key: &Value| matches!(key, Value::String(text) if *text == *name);
            let (_, value) = entries.iter().find(|(key, _)| named(key))?;
            Some((value, schema.and_then(|schema| schema.value_schema.as_deref())))
        }
        _ => None,
    }
}

fn missing(record: &SinkRecord, name: &str) -> ConnectorError {
    let fix = match record.value {
        Value::String(_) | Value::Bytes(_) => {
            "; its value is a string without fields: set value.converter to org.apache.kafka.connect.json.JsonConverter"
        }
        _ => "",
    };
    ConnectorError::data(format!("the record has no field to substitute for ${{{name}}}{fix}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Headers, SchemaType, TimestampType};
    use std::sync::Arc;

    fn record(key: Value, value: Value) -> SinkRecord {
        SinkRecord {
            topic: "orders".into(),
            partition: 0,
            offset: 0,
            key_schema: None,
            key,
            value_schema: None,
            value,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            headers: Headers::new(),
            original_topic: None,
        }
    }

    #[test]
    fn placeholders_are_substituted_and_encoded() {
        let schema = Schema::structure([("id", Arc::new(Schema::new(SchemaType::Int32)))]);
        let inner = Value::structure(Arc::new(schema), vec![Value::Int32(7)]);
        let record = record(Value::string("a/b c"), Value::Map(vec![(Value::string("user"), inner)]));
        let template = Template::parse("http://h/${topic}/${key}?u=${user.id}").unwrap();
        assert_eq!(template.render(&record, true).unwrap(), "http://h/orders/a%2Fb%20c?u=7");
        assert_eq!(template.render(&record, false).unwrap(), "http://h/orders/a/b c?u=7");
        assert_eq!(template.fixed(), None);
        let unknown = Template::parse("${user.name}").unwrap().render(&record, true).unwrap_err();
        assert!(unknown.to_string().contains("${user.name}"), "{unknown}");
    }

    #[test]
    fn urls_are_checked() {
        for fine in ["http://h/${key}", "https://${topic}.example/x?y=${a.b}", "http://h:80"] {
            assert_eq!(Template::check_url(fine), Ok(()), "{fine}");
        }
        for bad in ["h/x", "ftp://h/", "http://${key}/", "http://u:${secret}@h/", "http://h/${key", "http://h/${}"] {
            assert!(Template::check_url(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_key_cannot_name_the_collection_or_its_parent() {
        for key in ["", ".", ".."] {
            let record = record(Value::string(key), Value::Null);
            let renders = |url: &str| Template::parse(url).unwrap().render(&record, true).is_ok();
            assert!(!renders("http://h/users/${key}") && !renders("http://h/users/${key}/mail"), "{key}");
            assert!(renders("http://h/users?id=${key}") && renders("http://h/${key}.json"), "{key}");
        }
    }
}
