//! Converts and transforms fetched records into sink records, and applies `errors.*` to failures.

mod broken_refills;
mod conflicts;
mod decode;
mod headers;
mod markers;
mod model_event;
mod names;
mod packed;
mod staged;

use super::{
    SinkTaskSpec,
    dead_letters::{DeadLetters, Failed as FailedAt},
    skipped_rows::SkippedRows,
};
use crate::task::{
    CallGuard, EventSource, FailedRecord, SharedTaskState, Stage, TaskFailure, Tried, converted, with_retries,
    with_table,
};
use bytes::Bytes;
use conflicts::AdmittedTopics;
use decode::{Chunk, Decoder, Decoding};
use headers::HeaderReader;
use levada_bus::{ConsumedRecord, PartitionRecords};
use levada_connector_api::{
    ConnectorError, Preset, Projection, RawHeader, SinkRecord, SinkTask, TopicPartition, block::SinkBlock,
};
use levada_converters::{BatchReader, ConvertError, Converter, SchemaAndValue};
use levada_table_format::records::is_announcement;
use markers::Markers;
use names::Names;
use packed::Packer;
use parking_lot::Mutex;
use std::{ops::ControlFlow, sync::Arc};

/// The dead letter queue, shared with the task's context.
pub(super) type SharedDeadLetters = Arc<Mutex<Option<DeadLetters>>>;

/// The records whose transforms are monitored as one call, so that the clock is not read for each.
const RECORDS_PER_CALL: usize = 64;

/// What the transforms and the started task need of a fetched record.
pub(super) struct Needs {
    projection: Arc<Projection>,
    /// Whether they all take packed records.
    is_packed: bool,
    /// `None` unless the task gets the markers of a change log.
    pub(super) markers: Option<Markers>,
    /// `None` unless two topics may get one table.
    names: Option<Mutex<Names>>,
    admitted: Mutex<AdmittedTopics>,
}

impl Needs {
    pub(super) fn of(spec: &mut SinkTaskSpec, task: &dyn SinkTask) -> Self {
        // The task's copy of a record becomes its dead letter record if the log no longer has the original.
        let last = if spec.options.dead_letters.is_some() { Projection::ALL } else { task.projection() };
        let projection = spec.transforms.iter().rfold(last, |later, transform| transform.projection(&later));

        let names = spec.options.naming.clone().map(|naming| Names::new(naming, spec.options.consumer.clone()));

        Self {
            projection: Arc::new(projection),
            is_packed: packed::is_supported(spec, task),
            markers: Markers::wanted_by(task, spec.options.preset),
            names: names.map(Mutex::new),
            admitted: Mutex::default(),
        }
    }
}

/// Why the conversion of a partition's records has ended early.
pub(super) enum Unconverted {
    /// A record has failed, and errors are not tolerated. The records before it are converted.
    Rejected { offset: i64, stage: Stage, error: ConnectorError },
    /// The task cannot continue.
    Broken(TaskFailure),
}

/// The state for converting the fetched records of one partition.
struct Readers<'a> {
    shared: &'a SharedTaskState,
    partition: &'a TopicPartition,
    decoder: Decoder<'a>,
    headers: HeaderReader,
    /// Monitors the transforms of consecutive records. It is dropped before any step that may wait.
    call: Option<CallGuard<'a>>,
}

/// Converts the records of one partition into `out`, omitting dropped and skipped ones. Returns false if the task is
/// asked to stop first; then none of the records may count as consumed.
pub(super) fn convert(
    shared: &SharedTaskState,
    spec: &mut SinkTaskSpec,
    needs: &Needs,
    dead_letters: &SharedDeadLetters,
    fetched: PartitionRecords,
    out: &mut SinkBlock,
) -> Result<bool, Unconverted> {
    if !needs.admitted.lock().check(shared, &spec.options, &fetched)? {
        return Ok(false);
    }

    let topic = Arc::clone(&fetched.partition.topic);
    let first = out.len();
    let converted = convert_partition(shared, spec, needs, dead_letters, fetched, out);

    // The records before a rejected one are written too.
    if let Some(names) = &needs.names
        && matches!(converted, Ok(true) | Err(Unconverted::Rejected { .. }))
        && !names.lock().check(shared, &topic, out, first)?
    {
        return Ok(false);
    }
    converted
}

/// As [`convert`], whatever names the records get.
fn convert_partition(
    shared: &SharedTaskState,
    spec: &mut SinkTaskSpec,
    needs: &Needs,
    dead_letters: &SharedDeadLetters,
    fetched: PartitionRecords,
    out: &mut SinkBlock,
) -> Result<bool, Unconverted> {
    let PartitionRecords { partition, records, .. } = fetched;
    let mut records = records.into_iter();

    while let Some(index) = needs.markers.as_ref().and_then(|markers| markers.find(records.as_slice())) {
        let earlier = records.by_ref().take(index).collect();
        if !convert_run(shared, spec, needs, dead_letters, &partition, earlier, out)? {
            return Ok(false);
        }

        if let Some(marker) = records.next()
            && !markers::convert(shared, spec, dead_letters, &partition, &marker, out)?
        {
            return Ok(false);
        }
    }

    convert_run(shared, spec, needs, dead_letters, &partition, records.collect(), out)
}

/// As [`convert`], for records that all pass the converters and the transforms.
fn convert_run(
    shared: &SharedTaskState,
    spec: &mut SinkTaskSpec,
    Needs { projection, is_packed, .. }: &Needs,
    dead_letters: &SharedDeadLetters,
    partition: &TopicPartition,
    mut records: Vec<ConsumedRecord>,
    out: &mut SinkBlock,
) -> Result<bool, Unconverted> {
    if spec.options.preset != Some(Preset::Mirror) {
        // A sink that does not take markers would write one as an empty row, or reject it as a delete without a key.
        records.retain(|record| record.value.is_some() || !is_announcement(&record.headers));
    }
    if records.is_empty() {
        return Ok(true);
    }

    if staged::is_staged(spec) {
        return staged::convert(shared, spec, dead_letters, partition, &records, out);
    }

    let decoding = Decoding::new(spec, &partition.topic, projection);
    let mut readers =
        Readers { shared, partition, decoder: decoding.decoder(), headers: HeaderReader::default(), call: None };
    if !is_packed || !decoding.reads_first(&records) {
        let packer = is_packed.then(|| Packer::new(partition, Vec::new()));
        return convert_each(spec, dead_letters, records, &mut readers, packer, out);
    }

    for job in decoding.start(records, out) {
        readers.call = None;
        let Chunk { records, decoded, cells } = job.join();
        out.continue_with(cells);
        readers.decoder = decoding.decoder();

        let packer = Packer::new(partition, decoded);
        if !convert_each(spec, dead_letters, records, &mut readers, Some(packer), out)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// As [`convert`], one record after the other.
fn convert_each(
    spec: &mut SinkTaskSpec,
    dead_letters: &SharedDeadLetters,
    records: Vec<ConsumedRecord>,
    readers: &mut Readers<'_>,
    mut packer: Option<Packer<'_>>,
    out: &mut SinkBlock,
) -> Result<bool, Unconverted> {
    let Readers { shared, partition, .. } = *readers;
    let queued = spec.options.dead_letters.is_some();

    for (index, record) in records.into_iter().enumerate() {
        if index.is_multiple_of(RECORDS_PER_CALL) {
            readers.call = None;
        }
        // Its bytes are shared, not copied.
        let original = queued.then(|| record.clone());
        if let Some(original) = &original {
            // Another thread holds the lock while it waits for the broker.
            let mut locked = dead_letters.try_lock().unwrap_or_else(|| {
                readers.call = None;
                dead_letters.lock()
            });
            if let Some(queue) = &mut *locked {
                queue.keep(partition, original);
            }
        }

        if packer.as_mut().is_some_and(|packer| packer.push(spec, &record, readers, out)) {
            continue;
        }

        let original = original.or_else(|| (!spec.transforms.is_empty()).then(|| record.clone()));
        let position = Place {
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            original: original.as_ref(),
            dead_letters,
        };
        let converted = match sink_record(spec, partition, record, readers) {
            None => return Ok(false),
            Some(Ok(converted)) => converted,
            Some(Err((stage, class, error))) => {
                readers.call = None;
                give_up(shared, spec, stage, &class, &position, error.into())?;
                continue;
            }
        };
        if spec.transforms.is_empty() {
            out.push(converted);
        } else {
            match transform(spec, converted, &position, readers)? {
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
    /// The record as it was fetched, if there is a dead letter queue or a transform.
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
    Some(read.map_err(|mut error| {
        // These sinks need change events, so a converter that does not parse would ruin all their tables.
        if matches!(spec.options.preset, Some(Preset::Changes | Preset::Mirror)) {
            error.raw_converter = None;
        }
        (stage, converter.class().to_owned(), error)
    }))
}

/// Returns `None` if the task is asked to stop first.
fn sink_record(
    spec: &SinkTaskSpec,
    partition: &TopicPartition,
    mut record: ConsumedRecord,
    readers: &mut Readers<'_>,
) -> Option<Result<SinkRecord, Failed>> {
    let bytes = (record.key.take(), record.value.take());
    let (shared, topic, headers) = (readers.shared, &*partition.topic, &*record.headers);
    let mut read =
        |reader: Option<&mut (dyn BatchReader + '_)>, stage, converter: &dyn Converter, bytes: Option<Bytes>| {
            if let Some(read) = reader.zip(bytes.as_ref()).and_then(|(reader, bytes)| reader.read(headers, bytes)) {
                return Some(Ok(read));
            }
            if bytes.is_some() && converter.may_wait() {
                readers.call = None;
            }
            value_of(shared, spec, (stage, converter), (topic, headers, bytes))
        };
    let key = read(readers.decoder.keys.as_deref_mut(), Stage::KeyConverter, &*spec.key_converter, bytes.0)?;
    let value = read(readers.decoder.values.as_deref_mut(), Stage::ValueConverter, &*spec.value_converter, bytes.1)?;
    Some(key.and_then(|key| with_headers(spec, partition, record, &mut readers.headers, key, value?)))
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
        .read(&*spec.header_converter, topic, &record.headers)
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
    spec: &mut SinkTaskSpec,
    record: SinkRecord,
    position: &Place<'_>,
    Readers { shared, call, .. }: &mut Readers<'_>,
) -> Result<ControlFlow<(), Option<SinkRecord>>, Unconverted> {
    let shared = *shared;
    let mut current = record;
    for index in 0..spec.transforms.len() {
        let Some(transform) = spec.transforms.get_mut(index) else { break };
        let result = if spec.options.errors.retries() {
            let _call = shared.calling("transform");
            with_retries(shared, &spec.options.errors, || transform.apply(current.clone()))
        } else {
            call.get_or_insert_with(|| shared.calling("transform"));
            Tried::Done(transform.apply(current))
        };
        match result {
            Tried::Done(Ok(Some(next))) => current = next,
            Tried::Done(Ok(None)) => return Ok(ControlFlow::Continue(None)),
            Tried::Stopping => return Ok(ControlFlow::Break(())),
            Tried::Done(Err(error)) => {
                *call = None;
                let class = transform.class().to_owned();
                return give_up(shared, spec, Stage::Transformation, &class, position, error)
                    .map(|()| ControlFlow::Continue(None));
            }
        }
    }
    Ok(ControlFlow::Continue(Some(current)))
}

/// Deserializes a record again, because the transforms got only the fields that they need. A plugin sees each record once.
fn event_source(spec: &SinkTaskSpec, position: &Place<'_>) -> Option<EventSource> {
    let converter = &*spec.value_converter;
    let record = position.original.filter(|_| converter.as_plugin().is_none())?;

    let event = converter.to_connect_with(&position.partition.topic, &record.headers, record.value.clone()).ok()?;
    EventSource::of(&event.value)
}

/// Skips the record and sends it to the dead letter queue if there is one, or rejects it.
fn give_up(
    shared: &SharedTaskState,
    spec: &SinkTaskSpec,
    stage: Stage,
    class: &str,
    position: &Place<'_>,
    error: ConnectorError,
) -> Result<(), Unconverted> {
    let TopicPartition { topic, partition } = position.partition;
    let text =
        format!("topic {topic}, partition {partition}, offset {}, timestamp {}", position.offset, position.timestamp);
    let now = shared.runtime.clock.wall_ms();
    let failed = FailedRecord { stage, class, position: text };
    if !spec.options.errors.tolerates(&shared.id, &shared.metrics, &failed, &error, now) {
        // A converter's message does not say which part of the record it has read, and users assume the value.
        let part = match stage {
            Stage::KeyConverter => " (in key.converter)",
            Stage::HeaderConverter => " (in header.converter)",
            _ => "",
        };
        let error = ConnectorError { message: error.message + part, ..error };

        let source = if matches!(stage, Stage::Transformation) { event_source(spec, position) } else { None };
        return Err(Unconverted::Rejected {
            offset: position.offset,
            stage,
            error: with_table(error, source.as_ref()),
        });
    }

    SkippedRows::of(&spec.options).add(shared, position.partition, position.offset);
    match (position.original, &mut *position.dead_letters.lock()) {
        (Some(original), Some(queue)) => {
            let failed = FailedAt { stage, class, error: &error };
            queue.report(shared, position.partition, original, &failed).map_err(Unconverted::Broken)
        }
        _ => Ok(()),
    }
}
