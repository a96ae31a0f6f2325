//! Templates with placeholders for parts of a record: `https://host/users/${key}?kind=${kind}`.

use crate::client::check_url;
use levada_connector_api::{ConnectorError, Schema, SinkRecord, Value, logical};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Everything is percent-encoded except the characters that are safe anywhere in a URL.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Topic,
    /// The key as Kafka Connect prints it, which is `Struct{id=42}` for a struct.
    Key,
    /// The key's only value.
    PlainKey,
    /// A field of the key, which may be nested.
    KeyField(String),
    /// A field of the value, which may be nested.
    Field(String),
}

/// Why a key has no text that a server would recognize as an id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UnusableKey {
    #[error("the record has no key to substitute for ${{key}}")]
    Null,
    #[error("the record's key has no field to substitute for ${{key.{0}}}")]
    NoField(String),
    #[error("the record's key has fields; name them in the URL, as in ${{key.{0}}}")]
    HasFields(String),
    #[error("the record's key is encoded, but was read as a string; set key.converter=levada.AutoConverter")]
    Encoded,
    #[error("the record's key is binary, a list or a time; convert it to a string with a transform")]
    Type,
}

/// A value with its schema.
type Typed<'a> = (&'a Value, Option<&'a Schema>);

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
                field => match field.strip_prefix("key.") {
                    Some(name) => Part::KeyField(name.to_owned()),
                    None => Part::Field(field.to_owned()),
                },
            });
            rest = after;
        }
        if !rest.is_empty() {
            parts.push(Part::Text(rest.to_owned()));
        }
        Ok(Self(parts))
    }

    /// Lets `${key}` stand for the only field of a key. That is not the default, because servers may already have
    /// records whose ids are printed structs.
    pub(super) fn with_plain_keys(self) -> Self {
        Self(self.0.into_iter().map(|part| if part == Part::Key { Part::PlainKey } else { part }).collect())
    }

    /// Checks a URL template. The host must not depend on the record, which could then redirect the credentials.
    pub(crate) fn check_url(text: &str) -> Result<(), String> {
        let template = Self::parse(text.trim())?;
        let filled: String =
            template.0.iter().map(|part| if let Part::Text(text) = part { text } else { "x" }).collect();
        check_url(&filled)?;
        let host = text.split_once("://").map_or("", |(_, rest)| rest.split(['/', '?', '#']).next().unwrap_or(rest));
        let from_record = Self::parse(host)?.0.into_iter().any(|part| !matches!(part, Part::Text(_) | Part::Topic));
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

    /// A URL up to its first placeholder of a record's key or fields, which includes [its host](Self::check_url).
    pub(super) fn start_for(&self, topic: &str) -> String {
        let text = |part: &Part| match part {
            Part::Text(fixed) => Some(fixed.clone()),
            Part::Topic => Some(utf8_percent_encode(topic, ENCODED).to_string()),
            Part::Key | Part::PlainKey | Part::KeyField(_) | Part::Field(_) => None,
        };
        self.0.iter().map_while(text).collect()
    }

    pub(crate) fn has_topic(&self) -> bool {
        self.0.contains(&Part::Topic)
    }

    /// The URL for a record without a value, if each placeholder of its key stands for `key`. `None` if it needs a field
    /// of the value.
    pub(super) fn for_tombstone(&self, topic: &str, key: &str) -> Option<String> {
        let text = |part: &Part| match part {
            Part::Text(fixed) => Some(fixed.clone()),
            Part::Topic => Some(utf8_percent_encode(topic, ENCODED).to_string()),
            Part::Key | Part::PlainKey | Part::KeyField(_) => Some(utf8_percent_encode(key, ENCODED).to_string()),
            Part::Field(_) => None,
        };
        self.0.iter().map(text).collect()
    }

    /// What the placeholders of the key stand for in a tombstone's URL.
    pub(super) fn key_texts(&self, record: &SinkRecord) -> Result<Vec<String>, UnusableKey> {
        let text = |part: &Part| match part {
            Part::Key => Some(match fields(key_of(record)).first() {
                Some((name, _)) => Err(UnusableKey::HasFields(name.clone())),
                None if record.key.is_null() => Err(UnusableKey::Null),
                None => Ok(record.key.to_text(record.key_schema.as_deref())),
            }),
            Part::PlainKey => Some(plain_key(record)),
            Part::KeyField(name) => Some(key_field(record, name)),
            Part::Text(_) | Part::Topic | Part::Field(_) => None,
        };
        self.0.iter().filter_map(text).collect()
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
                Part::Key if !record.key.is_null() => record.key.to_text(record.key_schema.as_deref()),
                Part::Key | Part::PlainKey => plain_key(record)?,
                // The placeholder first meant a field `key` of the value, which therefore takes precedence.
                Part::KeyField(name) => field(record, &format!("key.{name}")).or_else(|_| key_field(record, name))?,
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

impl From<UnusableKey> for ConnectorError {
    fn from(reason: UnusableKey) -> Self {
        Self::data(reason.to_string())
    }
}

fn key_of(record: &SinkRecord) -> Typed<'_> {
    (&record.key, record.key_schema.as_deref())
}

/// The key, or its only field.
fn plain_key(record: &SinkRecord) -> Result<String, UnusableKey> {
    match fields(key_of(record)).as_slice() {
        [] if is_encoded(&record.key) => Err(UnusableKey::Encoded),
        [] => id_text(key_of(record)),
        [(_, only)] => id_text(*only),
        [(name, _), ..] => Err(UnusableKey::HasFields(name.clone())),
    }
}

fn key_field(record: &SinkRecord, name: &str) -> Result<String, UnusableKey> {
    if is_encoded(&record.key) {
        return Err(UnusableKey::Encoded);
    }
    id_text(nested(key_of(record), name).ok_or_else(|| UnusableKey::NoField(name.to_owned()))?)
}

/// Whether a string is a structured key in a schema registry's format, which begins with a zero, or in JSON.
fn is_encoded(key: &Value) -> bool {
    matches!(key, Value::String(text) if text.starts_with('\0') || text.starts_with("{\""))
}

/// The text of a value that a JSON body writes in the same way.
fn id_text((value, schema): Typed<'_>) -> Result<String, UnusableKey> {
    let logical_type = schema.and_then(|schema| schema.name.as_deref());
    match (value, logical_type) {
        (Value::Null, _) => Err(UnusableKey::Null),
        (Value::String(_), _) | (Value::Bytes(_), Some(logical::DECIMAL)) => Ok(value.to_text(schema)),
        (Value::Bytes(_) | Value::Array(_) | Value::Map(_) | Value::Struct(_), _) | (_, Some(_)) => {
            Err(UnusableKey::Type)
        }
        (_, None) => Ok(value.to_text(schema)),
    }
}

/// The fields of a struct or a map.
fn fields((value, schema): Typed<'_>) -> Vec<(String, Typed<'_>)> {
    let names: Vec<String> = match value {
        Value::Struct(fields) => fields.schema.fields.iter().map(|field| field.name.clone()).collect(),
        Value::Map(entries) => entries.iter().map(|(name, _)| name.to_text(None)).collect(),
        _ => Vec::new(),
    };
    names.into_iter().filter_map(|name| inside(value, schema, &name).map(|field| (name, field))).collect()
}

fn field(record: &SinkRecord, name: &str) -> Result<String, ConnectorError> {
    match nested((&record.value, record.value_schema.as_deref()), name) {
        Some((value, schema)) => Ok(value.to_text(schema)),
        None => Err(missing(record, name)),
    }
}

/// The field at a path such as `user.id`, unless it is null.
fn nested<'a>(root: Typed<'a>, path: &str) -> Option<Typed<'a>> {
    let found = path.split('.').try_fold(root, |(value, schema), step| inside(value, schema, step));
    found.filter(|(value, _)| !value.is_null())
}

fn inside<'a>(value: &'a Value, schema: Option<&'a Schema>, name: &str) -> Option<Typed<'a>> {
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
    fn a_keys_fields_are_substituted() {
        let id = Value::Map(vec![(Value::string("id"), Value::Int64(42))]);
        let rendered = |template: Template, value| template.render(&record(id.clone(), value), true).unwrap();
        let template = |text| Template::parse(text).unwrap();

        assert_eq!(rendered(template("/${key.id}"), Value::Null), "/42");
        assert_eq!(rendered(template("/${key}").with_plain_keys(), Value::Null), "/42");

        let own = Value::Map(vec![(Value::string("id"), Value::Int64(7))]);
        assert_eq!(rendered(template("/${key.id}"), Value::Map(vec![(Value::string("key"), own)])), "/7");
    }

    #[test]
    fn urls_are_checked() {
        for fine in ["http://h/${key}", "https://${topic}.example/x?y=${a.b}", "http://h:80"] {
            assert_eq!(Template::check_url(fine), Ok(()), "{fine}");
        }
        for bad in [
            "h/x",
            "ftp://h/",
            "http://${key}/",
            "http://${key.id}/",
            "http://u:${secret}@h/",
            "http://h/${key",
            "http://h/${}",
        ] {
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
