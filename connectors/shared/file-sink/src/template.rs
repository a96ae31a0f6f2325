//! Builds file names from templates such as `{{topic}}-{{partition}}-{{start_offset}}`, by the rules of Aiven's
//! connectors.

use crate::{
    name_range::{NameRange, Piece},
    partition::DatePattern,
};
use levada_connector_api::{
    Schema, TopicPartition,
    block::{RecordRef, ValueRef},
};
use levada_formats::{FormatError, Result};
use std::{collections::BTreeSet, fmt::Write};

/// A template of file names.
#[derive(Clone, Debug)]
pub struct NameTemplate(Vec<Part>);

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Topic,
    Partition { padding: bool },
    StartOffset { padding: bool },
    Timestamp(DatePattern),
    UtcDate(DatePattern),
    LocalDate(DatePattern),
    Key,
}

/// The values for a template's variables.
#[derive(Clone, Debug)]
pub struct NameValues<'a> {
    /// A record of the file.
    pub record: RecordRef<'a>,
    /// Offset of the file's first record.
    pub start_offset: i64,
    /// The time for `{{timestamp}}`, as local milliseconds since 1970 in the configured zone.
    pub local_ms: i64,
    /// The wall-clock time, in milliseconds since 1970 in UTC.
    pub clock_ms: i64,
    /// The wall-clock time, as local milliseconds since 1970 in the configured zone.
    pub local_clock_ms: i64,
}

const KNOWN: &str = "{{topic}}, {{partition}}, {{start_offset}}, {{timestamp:unit=yyyy}} (or MM, dd, HH), {{utc_date}}, \
                     {{local_date}} and {{key}}";

impl NameTemplate {
    /// Parses a template.
    pub fn parse(template: &str) -> Result<Self> {
        let mut parts = Vec::new();
        let mut rest = template;
        while let Some((before, behind)) = rest.split_once("{{") {
            let (variable, behind) = behind
                .split_once("}}")
                .ok_or_else(|| FormatError::Config(format!("a {{{{ in {template:?} is not closed by }}}}")))?;
            parts.push(Part::Text(before.to_owned()));
            parts.push(variable_part(variable)?);
            rest = behind;
        }
        parts.push(Part::Text(rest.to_owned()));
        parts.retain(|part| !matches!(part, Part::Text(text) if text.is_empty()));
        Ok(Self(parts))
    }

    /// Appends another template.
    #[must_use]
    pub fn join(mut self, behind: Self) -> Self {
        self.0.extend(behind.0);
        self
    }

    /// Whether each file belongs to one topic partition.
    pub fn has_partition(&self) -> bool {
        let has = |wanted: fn(&Part) -> bool| self.0.iter().any(wanted);
        has(|part| matches!(part, Part::Topic)) && has(|part| matches!(part, Part::Partition { .. }))
    }

    /// Whether names are unique because they contain the first record's offset.
    pub fn has_offset(&self) -> bool {
        self.0.iter().any(|part| matches!(part, Part::StartOffset { .. }))
    }

    /// Whether each file belongs to one key.
    pub fn has_key(&self) -> bool {
        self.0.iter().any(|part| matches!(part, Part::Key))
    }

    /// Whether the first characters of all names come from the template itself.
    pub(crate) fn starts_with_text(&self) -> bool {
        matches!(self.0.first(), Some(Part::Text(_)))
    }

    /// Whether names contain the records' timestamp.
    pub(crate) fn has_timestamp(&self) -> bool {
        self.0.iter().any(|part| matches!(part, Part::Timestamp(_)))
    }

    /// Whether names contain the date on which the file is written.
    pub(crate) fn has_date(&self) -> bool {
        self.0.iter().any(|part| matches!(part, Part::UtcDate(_) | Part::LocalDate(_)))
    }

    /// The possible names of a topic partition's files. Returns `None` if a name does not identify its partition,
    /// because a key can be any string.
    pub(crate) fn name_range(&self, place: &TopicPartition) -> Option<NameRange> {
        if !self.has_partition() {
            return None;
        }
        let mut pieces = Vec::new();
        for part in &self.0 {
            match part {
                Part::Text(text) => pieces.push(Piece::Text(text.clone())),
                Part::Topic => pieces.push(Piece::Text(place.topic.to_string())),
                Part::Partition { padding: true } => pieces.push(Piece::Text(format!("{:010}", place.partition))),
                Part::Partition { padding: false } => pieces.push(Piece::Text(place.partition.to_string())),
                Part::StartOffset { padding: true } => pieces.resize(pieces.len() + 20, Piece::Digit),
                Part::StartOffset { padding: false } => pieces.extend([Piece::Digit, Piece::Digits]),
                // Every formatted time has its digits in the same positions.
                Part::Timestamp(pattern) | Part::UtcDate(pattern) | Part::LocalDate(pattern) => {
                    let piece =
                        |letter: char| if letter.is_ascii_digit() { Piece::Digit } else { Piece::Text(letter.into()) };
                    pieces.extend(pattern.format(0, 0).chars().map(piece));
                }
                Part::Key => return None,
            }
        }
        Some(NameRange(pieces))
    }

    /// The text with which all names begin.
    pub(crate) fn prefix(&self) -> &str {
        if let Some(Part::Text(text)) = self.0.first() { text } else { "" }
    }

    /// A regular expression for the names, with the groups `topic`, `partition` and `start`. `None` if they lack one of these.
    pub(crate) fn pattern(&self) -> Option<String> {
        let mut named = BTreeSet::new();
        let mut group = |name: &'static str, body: &str| {
            if named.insert(name) { format!("(?<{name}>{body})") } else { body.to_owned() }
        };
        let of_part = |part: &Part| match part {
            Part::Text(text) => regex::escape(text),
            Part::Topic => group("topic", "[a-zA-Z0-9._-]+"),
            Part::Partition { .. } => group("partition", "[0-9]+"),
            Part::StartOffset { .. } => group("start", "[0-9]+"),
            Part::Timestamp(date) | Part::UtcDate(date) | Part::LocalDate(date) => {
                regex::escape(&date.format(0, 0)).replace(|letter: char| letter.is_ascii_digit(), "[0-9]")
            }
            Part::Key => ".*".to_owned(),
        };
        let pattern: String = self.0.iter().map(of_part).collect();
        (named.len() == 3).then_some(pattern)
    }

    /// The name of a file.
    pub(crate) fn name(&self, values: &NameValues<'_>) -> String {
        let mut name = String::new();
        for part in &self.0 {
            // Writing to a String cannot fail.
            let _ = match part {
                Part::Text(text) => name.write_str(text),
                Part::Topic => name.write_str(values.record.topic()),
                Part::Partition { padding: true } => write!(name, "{:010}", values.record.partition()),
                Part::Partition { padding: false } => write!(name, "{}", values.record.partition()),
                Part::StartOffset { padding: true } => write!(name, "{:020}", values.start_offset),
                Part::StartOffset { padding: false } => write!(name, "{}", values.start_offset),
                Part::Timestamp(pattern) => name.write_str(&pattern.format(values.local_ms, 0)),
                Part::UtcDate(pattern) => name.write_str(&pattern.format(values.clock_ms, 0)),
                Part::LocalDate(pattern) => name.write_str(&pattern.format(values.local_clock_ms, 0)),
                Part::Key => write_key(values.record, &mut name),
            };
        }
        name
    }
}

/// Appends the record's key. Bytes that are not valid UTF-8 are percent-encoded, because two keys with the same file
/// name would overwrite each other's files.
fn write_key(record: RecordRef<'_>, name: &mut String) -> std::fmt::Result {
    let schema = record.key_schema().map(AsRef::as_ref);
    match record.key() {
        ValueRef::Bytes(bytes) if schema.is_none_or(|schema: &Schema| schema.scale().is_none()) => {
            for chunk in bytes.utf8_chunks() {
                name.push_str(chunk.valid());
                chunk.invalid().iter().try_for_each(|byte| write!(name, "%{byte:02X}"))?;
            }
            Ok(())
        }
        ValueRef::String(text) => name.write_str(text),
        key => name.write_str(&key.to_value().to_text(schema)),
    }
}

fn variable_part(variable: &str) -> Result<Part> {
    let (name, parameter) = variable.split_once(':').map_or((variable, None), |(name, rest)| (name, Some(rest)));
    let parameter = parameter.map(|text| text.split_once('=').map_or((text.trim(), ""), |(a, b)| (a.trim(), b.trim())));
    let padding = match parameter {
        None => Some(false),
        Some(("padding", value)) => value.parse().ok(),
        Some(_) => None,
    };
    Ok(match (name.trim(), padding, parameter) {
        ("topic", _, None) => Part::Topic,
        ("key", _, None) => Part::Key,
        ("utc_date", _, None) => Part::UtcDate(DatePattern::parse("yyyy-MM-dd")?),
        ("local_date", _, None) => Part::LocalDate(DatePattern::parse("yyyy-MM-dd")?),
        ("partition", Some(padding), _) => Part::Partition { padding },
        ("start_offset", Some(padding), _) => Part::StartOffset { padding },
        ("timestamp", _, Some(("unit", unit @ ("yyyy" | "MM" | "dd" | "HH")))) => {
            Part::Timestamp(DatePattern::parse(unit)?)
        }
        _ => return Err(FormatError::Config(format!("{{{{{variable}}}}} stands for nothing; known are {KNOWN}"))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Headers, TimestampType};
    use levada_connector_api::{SinkRecord, Value};

    #[test]
    fn a_name_range_holds_the_names_of_its_partition_only() {
        let place = TopicPartition { topic: "a".into(), partition: 1 };
        let name_range = |template: &str| NameTemplate::parse(template).unwrap().name_range(&place);
        let plain = name_range("x/{{topic}}-{{partition}}-{{start_offset}}.gz").unwrap();
        assert_eq!(plain.prefix(), "x/a-1-");
        assert!(plain.holds("x/a-1-0.gz") && plain.holds("x/a-1-250.gz"));
        for other in ["x/a-10-0.gz", "x/a-1-2-0.gz", "x/a-1-.gz", "x/a-1-0.gz.copy", "y/a-1-0.gz", "x/a-1-é.gz"] {
            assert!(!plain.holds(other), "{other}");
        }
        let dated = "{{utc_date}}/{{timestamp:unit=HH}}/{{topic}}{{partition}}{{start_offset:padding=true}}";
        let dated = name_range(dated).unwrap();
        assert_eq!(dated.prefix(), "");
        assert!(dated.holds("2024-02-29/07/a100000000000000000042"));
        assert!(!dated.holds("2024-02-29/07/a1000000000000000000042"), "it is of partition 10");
        assert!(name_range("{{key}}").is_none() && name_range("{{topic}}-{{partition}}-{{key}}").is_none());
    }

    #[test]
    fn substitutes_variables_in_names() {
        let record = SinkRecord {
            topic: "orders".into(),
            partition: 3,
            offset: 9,
            key_schema: None,
            key: Value::string("k"),
            value_schema: None,
            value: Value::Null,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            headers: Headers::new(),
            original_topic: None,
        };
        let values = NameValues {
            record: (&record).into(),
            start_offset: 7,
            local_ms: 1_709_208_000_000,
            clock_ms: 1_709_251_199_000,
            local_clock_ms: 1_709_254_799_000,
        };
        let name = |template: &str| NameTemplate::parse(template).unwrap().name(&values);
        assert_eq!(name("{{topic}}-{{partition}}-{{start_offset}}.gz"), "orders-3-7.gz");
        assert_eq!(
            name("{{partition:padding=true}}/{{ start_offset:padding=true }}"),
            "0000000003/00000000000000000007"
        );
        assert_eq!(name("{{timestamp:unit=yyyy}}/{{timestamp:unit=HH}}/{{key}}"), "2024/12/k");
        assert_eq!(name("{{ utc_date }}/{{local_date}}"), "2024-02-29/2024-03-01");
        let binary = SinkRecord { key: Value::Bytes(vec![b'k', 0xff].into()), ..record.clone() };
        let binary = NameValues { record: (&binary).into(), ..values.clone() };
        assert_eq!(NameTemplate::parse("{{key}}").unwrap().name(&binary), "k%FF");
        for bad in ["{{topic", "{{offset}}", "{{timestamp:unit=ss}}", "{{partition:padding=x}}"] {
            assert!(matches!(NameTemplate::parse(bad), Err(FormatError::Config(_))), "{bad}");
        }
    }
}
