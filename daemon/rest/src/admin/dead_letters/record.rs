//! A dead letter record: the original record, and the failure that Connect's headers describe.

use crate::admin::{
    AdminError, Format, Part,
    records::{Contents, FoundHeader, NewRecord},
};
use levada_kafka_wire::records::{Record, RecordHeader};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The prefix of Connect's context headers.
const CONTEXT: &str = "__connect.errors.";
/// The header in which a resent record carries its position in the dead letter queue.
pub(in crate::admin) const SENT_FROM: &str = "levada.dead.letter";
/// Maximum characters of an error message.
const LONGEST: usize = 20_000;

/// Where a record was when it failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: i32,
    /// Offset.
    pub offset: i64,
}

/// Why a record was sent to the dead letter queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Failure {
    /// The error id. Failures whose messages differ only in numbers share an id.
    pub(super) id: String,
    pub(super) exception: Option<String>,
    pub(super) stage: Option<String>,
    pub(super) message: Option<String>,
}

/// A dead letter record, decoded for display.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DeadLetter {
    /// Partition of the queue's topic.
    pub partition: i32,
    /// Offset in it.
    pub offset: i64,
    /// The record's timestamp, in milliseconds since the epoch.
    pub timestamp: i64,
    /// The id of the record's error. Errors whose messages differ only in numbers share an id.
    pub error: String,
    /// The exception class; `None` if the queue has no context headers.
    pub exception: Option<String>,
    /// What failed: `VALUE_CONVERTER`, `TRANSFORMATION`, `TASK_PUT`, ...
    pub stage: Option<String>,
    /// The error message.
    pub message: Option<String>,
    /// The stack trace, with the error's causes.
    pub trace: Option<String>,
    /// Task that reported it.
    pub task: Option<String>,
    /// Where the record came from.
    pub origin: Option<Origin>,
    /// Key.
    pub key: Option<Part>,
    /// Value.
    pub value: Option<Part>,
    /// The record's own headers.
    pub headers: Vec<FoundHeader>,
    /// Whether the record was resent.
    pub sent: bool,
}

fn text(record: &Record, name: &str) -> Option<String> {
    let is_it = |header: &&RecordHeader| {
        std::str::from_utf8(&header.key).ok().and_then(|key| key.strip_prefix(CONTEXT)) == Some(name)
    };
    // A record that failed twice has each header twice. The last one describes the latest failure.
    let value = record.headers.iter().rfind(is_it)?.value.as_ref()?;
    Some(String::from_utf8_lossy(value).chars().take(LONGEST).collect())
}

/// The connector that wrote the dead letter record.
pub(super) fn writer(record: &Record) -> Option<String> {
    text(record, "connector.name")
}

/// Whether one of these connectors wrote the dead letter record.
pub(super) fn is_of(record: &Record, connectors: &BTreeSet<String>) -> bool {
    !connectors.is_empty() && writer(record).is_some_and(|name| connectors.contains(&name))
}

pub(super) fn failure(record: &Record) -> Failure {
    let (exception, stage) = (text(record, "exception.class.name"), text(record, "stage"));
    let message = text(record, "exception.message");
    let plain: String =
        message.iter().flat_map(|text| text.chars()).map(|c| if c.is_ascii_digit() { '#' } else { c }).collect();
    // Runs of digits count as one.
    let plain = plain.split('#').filter(|part| !part.is_empty()).collect::<Vec<_>>().join("#");
    let all = [exception.as_deref(), stage.as_deref(), Some(&plain)].map(Option::unwrap_or_default).join("\n");
    Failure { id: fingerprint(&all), exception, stage, message }
}

/// FNV-1a: short, and the same on every node and version.
fn fingerprint(text: &str) -> String {
    let hash = const_fnv1a_hash::fnv1a_hash_str_64(text);
    format!("{hash:016x}")
}

pub(super) fn origin(record: &Record) -> Option<Origin> {
    let topic = text(record, "topic")?;
    let number = |name| text(record, name);
    Some(Origin { topic, partition: number("partition")?.parse().ok()?, offset: number("offset")?.parse().ok()? })
}

fn own_headers(record: &Record) -> impl Iterator<Item = &RecordHeader> {
    let of_context = |key: &[u8]| key.starts_with(CONTEXT.as_bytes()) || key == SENT_FROM.as_bytes();
    record.headers.iter().filter(move |header| !of_context(&header.key))
}

pub(super) fn shown(
    format: &Format,
    topic: &str,
    partition: i32,
    record: &Record,
    sent: bool,
    max_chars: usize,
) -> DeadLetter {
    let decoder = format.decoder(topic);
    let contents = Contents::new(&decoder, &decoder, record);
    let Failure { id, exception, stage, message } = failure(record);
    let header = |header: &RecordHeader| FoundHeader {
        name: String::from_utf8_lossy(&header.key).into_owned(),
        value: header.value.as_ref().map(|bytes| decoder.content(bytes).decoded_part(max_chars)),
    };
    DeadLetter {
        partition,
        offset: record.offset,
        timestamp: record.timestamp,
        error: id,
        exception,
        stage,
        message,
        trace: text(record, "exception.stacktrace"),
        task: text(record, "task.id"),
        origin: origin(record),
        key: contents.key.as_ref().map(|key| key.decoded_part(max_chars)),
        value: contents.decoded_value(max_chars),
        headers: own_headers(record).map(header).collect(),
        sent,
    }
}

/// The error for a position at which a queue has no record.
pub(super) fn missing(partition: i32, offset: i64) -> AdminError {
    AdminError::NotFound(format!("there is no dead letter record at partition {partition}, offset {offset}"))
}

/// The value of the [`SENT_FROM`] header for a position in a queue.
pub(super) fn place(queue: &str, partition: i32, offset: i64) -> String {
    format!("{queue}-{partition}@{offset}")
}

/// The original record, with its queue position in the [`SENT_FROM`] header.
pub(super) fn to_send(queue: &str, partition: i32, record: &Record) -> NewRecord {
    let own = own_headers(record).map(|header| {
        (String::from_utf8_lossy(&header.key).into_owned(), header.value.as_ref().map(|value| value.to_vec()))
    });
    let place = place(queue, partition, record.offset).into_bytes();
    NewRecord {
        key: record.key.as_ref().map(|key| key.to_vec()),
        value: record.value.as_ref().map(|value| value.to_vec()),
        headers: own.chain([(SENT_FROM.to_owned(), Some(place))]).collect(),
        partition: None,
        timestamp: None,
    }
}

#[cfg(test)]
pub(super) fn letter(offset: i64, context: &[(&str, &str)]) -> Record {
    let header = |(name, value): &(&str, &str)| RecordHeader {
        key: format!("{CONTEXT}{name}").into(),
        value: Some((*value).to_owned().into()),
    };
    let mut headers: Vec<_> = context.iter().map(header).collect();
    headers.push(RecordHeader { key: "own".into(), value: Some("x".into()) });
    Record { offset, timestamp: 5, key: None, value: Some("v".into()), headers }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_that_differ_only_in_numbers_share_an_id() {
        let id = |message| failure(&letter(0, &[("exception.message", message), ("stage", "TASK_PUT")])).id;
        assert_eq!(id("line 17: no JSON"), id("line 5: no JSON"));
        assert_ne!(id("line 17: no JSON"), id("line 17: no number"));
        assert_eq!(failure(&letter(0, &[])).exception, None);
    }

    #[test]
    fn the_original_record_is_resent_with_its_queue_position() {
        let record = letter(7, &[("topic", "orders"), ("partition", "2"), ("offset", "99"), ("stage", "TASK_PUT")]);
        assert_eq!(origin(&record), Some(Origin { topic: "orders".into(), partition: 2, offset: 99 }));
        let sent = to_send("dlq", 1, &record);
        let headers = [("own", "x"), (SENT_FROM, "dlq-1@7")];
        assert_eq!(sent.headers, headers.map(|(name, value)| (name.to_owned(), Some(value.as_bytes().to_vec()))));
        assert_eq!(shown(&Format::default(), "dlq", 1, &record, false, 100).headers.len(), 1);
    }
}
