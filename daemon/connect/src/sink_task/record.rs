//! Converts and transforms fetched records into sink records, and applies `errors.*` to failures.

mod headers;
mod staged;

use super::{
    SinkTaskSpec,
    dead_letters::{DeadLetters, Failed as FailedAt},
};
use crate::task::{FailedRecord, SharedTaskState, Stage, TaskFailure, Tried, converted, with_retries};
use bytes::Bytes;
use headers::HeaderReader;
use levada_bus::{ConsumedRecord, PartitionRecords};
use levada_connector_api::{ConnectorError, RawHeader, SinkRecord, TopicPartition};
use levada_converters::{ConvertError, Converter, SchemaAndValue};
use levada_transforms::mirror::is_announcement;
use parking_lot::Mutex;
use std::{ops::ControlFlow, sync::Arc};

/// The dead letter queue, shared with the task's context.
pub(super) type SharedDeadLetters = Arc<Mutex<Option<DeadLetters>>>;

/// Converts the records of one partition into `out`, omitting dropped and skipped ones. Returns false if the task is
/// asked to stop first; then none of the records may count as consumed.
pub(super) fn convert(
    shared: &SharedTaskState,
    spec: &mut SinkTaskSpec,
    dead_letters: &SharedDeadLetters,
    mut fetched: PartitionRecords,
    out: &mut Vec<SinkRecord>,
) -> Result<bool, TaskFailure> {
    if !spec.options.is_mirror {
        // Any other sink would write an announcement as an empty row, or reject it as a delete without a key.
        fetched.records.retain(|record| record.value.is_some() || !is_announcement(&record.headers));
    }
    out.reserve(fetched.records.len());
    if staged::is_staged(spec) {
        return staged::convert(shared, spec, dead_letters, &fetched, out);
    }
    let queued = spec.options.dead_letters.is_some();
    let mut headers = HeaderReader::default();
    for record in fetched.records {
        // Its bytes are shared, not copied.
        let original = queued.then(|| record.clone());
        if let Some(original) = &original
            && let Some(queue) = &mut *dead_letters.lock()
        {
            queue.keep(&fetched.partition, original);
        }
        let position = Place {
            partition: &fetched.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            original: original.as_ref(),
            dead_letters,
        };
        let converted = match sink_record(shared, spec, &fetched.partition, record, &mut headers) {
            None => return Ok(false),
            Some(Ok(converted)) => converted,
            Some(Err((stage, class, error))) => {
                give_up(shared, spec, stage, &class, &position, &error.into())?;
                continue;
            }
        };
        if spec.transforms.is_empty() {
            out.push(converted);
        } else {
            match transform(shared, spec, converted, &position)? {
                ControlFlow::Continue(converted) => out.extend(converted),
                ControlFlow::Break(()) => return Ok(false),
            }
        }
    }
    Ok(true)
}

struct Place<'a> {
    partition: &'a TopicPartition,
    offset: i64,
    timestamp: i64,
    /// The record as it was fetched, if there is a dead letter queue.
    original: Option<&'a ConsumedRecord>,
    dead_letters: &'a SharedDeadLetters,
}

type Failed = (Stage, String, ConvertError);

/// Deserializes a key or value. Returns `None` if the task is asked to stop first.
fn value_of(
    shared: &SharedTaskState,
    spec: &SinkTaskSpec,
    (stage, converter): (Stage, &dyn Converter),
    (topic, headers, bytes): (&str, &[RawHeader], Option<Bytes>),
) -> Option<Result<SchemaAndValue, Failed>> {
    let read = if bytes.is_some() && converter.may_wait() {
        // The bytes are shared, not copied.
        let read = || converter.to_connect_with(topic, headers, bytes.clone());
        converted(shared, &spec.options.errors, true, read)?
    } else {
        converter.to_connect_with(topic, headers, bytes)
    };
    Some(read.map_err(|error| (stage, converter.class().to_owned(), error)))
}

/// Returns `None` if the task is asked to stop first.
fn sink_record(
    shared: &SharedTaskState,
    spec: &SinkTaskSpec,
    partition: &TopicPartition,
    mut record: ConsumedRecord,
    reader: &mut HeaderReader,
) -> Option<Result<SinkRecord, Failed>> {
    let bytes = (record.key.take(), record.value.take());
    let (topic, headers) = (&*partition.topic, &*record.headers);
    let key = value_of(shared, spec, (Stage::KeyConverter, &*spec.key_converter), (topic, headers, bytes.0))?;
    let value = value_of(shared, spec, (Stage::ValueConverter, &*spec.value_converter), (topic, headers, bytes.1))?;
    Some(key.and_then(|key| with_headers(spec, partition, record, reader, key, value?)))
}

fn with_headers(
    spec: &SinkTaskSpec,
    partition: &TopicPartition,
    record: ConsumedRecord,
    reader: &mut HeaderReader,
    key: SchemaAndValue,
    value: SchemaAndValue,
) -> Result<SinkRecord, Failed> {
    let topic = &partition.topic;
    let headers = reader
        .read(&*spec.header_converter, topic, record.headers)
        .map_err(|error| (Stage::HeaderConverter, spec.header_converter.class().to_owned(), error))?;
    Ok(SinkRecord {
        topic: topic.clone(),
        partition: partition.partition,
        offset: record.offset,
        key_schema: key.schema,
        key: key.value,
        value_schema: value.schema,
        value: value.value,
        timestamp: record.timestamp,
        timestamp_type: record.timestamp_type,
        headers,
        original_topic: None,
    })
}

/// The transformed record, unless it was dropped. Breaks if the task is asked to stop.
fn transform(
    shared: &SharedTaskState,
    spec: &mut SinkTaskSpec,
    record: SinkRecord,
    position: &Place<'_>,
) -> Result<ControlFlow<(), Option<SinkRecord>>, TaskFailure> {
    let mut current = record;
    for index in 0..spec.transforms.len() {
        let Some(transform) = spec.transforms.get_mut(index) else { break };
        let result = {
            let _call = shared.calling("transform");
            if spec.options.errors.retries() {
                with_retries(shared, &spec.options.errors, || transform.apply(current.clone()))
            } else {
                Tried::Done(transform.apply(current))
            }
        };
        match result {
            Tried::Done(Ok(Some(next))) => current = next,
            Tried::Done(Ok(None)) => return Ok(ControlFlow::Continue(None)),
            Tried::Stopping => return Ok(ControlFlow::Break(())),
            Tried::Done(Err(error)) => {
                let class = transform.class().to_owned();
                return give_up(shared, spec, Stage::Transformation, &class, position, &error)
                    .map(|()| ControlFlow::Continue(None));
            }
        }
    }
    Ok(ControlFlow::Continue(Some(current)))
}

/// Skips the record and sends it to the dead letter queue if there is one, or fails the task.
fn give_up(
    shared: &SharedTaskState,
    spec: &SinkTaskSpec,
    stage: Stage,
    class: &str,
    position: &Place<'_>,
    error: &ConnectorError,
) -> Result<(), TaskFailure> {
    let TopicPartition { topic, partition } = position.partition;
    let text =
        format!("topic {topic}, partition {partition}, offset {}, timestamp {}", position.offset, position.timestamp);
    let now = shared.runtime.clock.wall_ms();
    let failed = FailedRecord { stage, class, position: text };
    spec.options.errors.give_up(&shared.id, &shared.metrics, failed, error, now)?;
    match (position.original, &mut *position.dead_letters.lock()) {
        (Some(original), Some(queue)) => {
            queue.report(shared, position.partition, original, &FailedAt { stage, class, error })
        }
        _ => Ok(()),
    }
}
