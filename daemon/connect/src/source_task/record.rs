//! Transforms, converts and appends one source record, and applies `errors.*` to failures.

mod frames;
mod headers;
mod origin;
mod packed;
mod staged;

use super::{
    SourceTaskSpec,
    retention::RetentionCheck,
    topic_gate::TopicGate,
    topics,
    upcoming::{Upcoming, topic_of},
};
use crate::{
    task::{
        ErrorPolicy, EventSource, FailedRecord, SharedTaskState, Stage, TaskFailure, Tolerance, Tried, converted,
        with_retries, with_table,
    },
    validate::reserved_topic_text,
};
use frames::Frame;
use headers::Converted;
use levada_bus::{BusError, BusProducer, ProducerRecord};
use levada_connector_api::{Checkpoint, ConnectorError, RawHeader, Schema, SourceRecord, Value, packed::PolledRecord};
use levada_converters::{ConvertError, Converter, raw_headers, serialized_bytes};
use packed::{Converters, Templates};
use staged::Prepared;
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

/// The outcome of sending a record.
#[derive(Debug)]
pub(super) enum Sent {
    /// The producer has added it to the batch with this id.
    Appended(u64),
    /// A transform dropped it, its error is tolerated, or another source or table has its topic.
    Skipped,
    /// Its error is not tolerated. The task fails, unless it returns the record to its sender.
    Failed(Box<RecordError>),
    /// The task was asked to stop, and the record was not sent.
    Stopping,
}

/// Why a record was not sent.
#[derive(Debug)]
pub(super) struct RecordError {
    pub reason: String,
    pub failure: TaskFailure,
}

/// Serializes and sends records, reusing its buffers.
#[derive(Default)]
pub(super) struct RecordSender {
    key: Vec<u8>,
    value: Vec<u8>,
    headers: Converted,
    templates: Templates,
    topics: TopicCount,
    pub retention: RetentionCheck,
    /// The states of the prepared records that are not sent yet.
    prepared: VecDeque<Prepared>,
    gate: Option<TopicGate>,
    /// For a task with a gate and stages before it, the original topic of each unsent record, and whether it is a change.
    origins: VecDeque<(Arc<str>, bool)>,
    /// Which of the unsent records frame a change log's rows. It ends with the last one that does.
    frames: VecDeque<Option<Frame>>,
}

impl RecordSender {
    pub(super) fn new(gate: Option<TopicGate>) -> Self {
        Self { gate, ..Self::default() }
    }

    /// Shows the gate the checkpoints of a poll before its records.
    pub(super) fn note_checkpoints(&self, checkpoints: &[Checkpoint]) {
        if let Some(gate) = &self.gate {
            gate.note_checkpoints(checkpoints);
        }
    }

    /// Drops what the gate and the converters remember of these topics.
    pub(super) fn forget_topics(&mut self, spec: &SourceTaskSpec, topics: &BTreeSet<String>) {
        if let Some(gate) = &mut self.gate {
            gate.forget_topics(topics);
        }

        spec.key_converter.forget_topics(topics);
        spec.value_converter.forget_topics(topics);
        self.templates = Templates::default();
    }

    /// Runs a poll's records through the stages of plugins, if the task has any. [`Self::send`] must then get each of
    /// `records`, in order. With `may_reject`, the task may continue after a [failed](Sent::Failed) record.
    pub(super) fn prepare(
        &mut self,
        shared: &SharedTaskState,
        spec: &mut SourceTaskSpec,
        records: &mut Vec<PolledRecord>,
        may_reject: bool,
    ) -> Result<(), TaskFailure> {
        if self.gate.is_some() && (!spec.transforms.is_empty() || staged::has_plugin_converter(spec)) {
            self.origins =
                records.iter().map(|record| (Arc::clone(topic_of(record)), origin::is_change(record))).collect();
        }
        self.frames = frames::prepare(spec, self.gate.as_ref(), records);
        self.prepared = staged::prepare(shared, spec, records, may_reject)?;
        Ok(())
    }

    /// Sends one record. `now` replaces a missing timestamp.
    pub(super) fn send(
        &mut self,
        shared: &SharedTaskState,
        spec: &mut SourceTaskSpec,
        producer: &mut dyn BusProducer,
        record: PolledRecord,
        now: i64,
        mut upcoming: Upcoming<'_>,
    ) -> Result<Sent, TaskFailure> {
        if !spec.transforms.is_empty() || !self.prepared.is_empty() {
            upcoming.records = &[];
        }

        let frame = self.frames.pop_front().flatten();
        let mut errors = spec.options.errors;
        if frame.is_some() {
            errors.tolerance = Tolerance::None;
        }
        let errors = &errors;

        // The gate precedes the converters, which would register a schema for the other source's topic.
        let (addressed, was_change) = self.origins.pop_front().unzip();
        if let PolledRecord::Packed(template, _) = &record
            && spec.transforms.is_empty()
            && let Some(unsent) =
                self.check_gate(&template.topic, &template.topic, upcoming, || origin::is_change(&record))?
        {
            return Ok(unsent);
        }

        let later = upcoming.checkpoints;
        let converters =
            Converters { key: &*spec.key_converter, value: &*spec.value_converter, header: &*spec.header_converter };
        // `prepare` has unpacked the records if a plugin has a stage.
        if let PolledRecord::Packed(template, row) = &record
            && spec.transforms.is_empty()
            && !self.is_reserved(spec, &template.topic)
            && let Some((key, value, headers)) = self.templates.serialize(converters, template, row)
        {
            let topic = &template.topic;
            let outgoing = ProducerRecord { topic, partition: None, key, value, timestamp: Some(now), headers };
            let origin = || origin::describe(topic, &template.value.value(row), later);
            let sent = append(shared, spec, errors, producer, outgoing, upcoming, origin)?;
            self.topics.count(shared, topic, &sent);
            return Ok(sent);
        }
        let record = record.unpack();
        let (mut record, is_serialized) = match self.prepared.pop_front() {
            None if spec.transforms.is_empty() => (record, false),
            None => match transform(shared, spec, errors, record) {
                Ok(record) => (record, false),
                Err(unsent) => return Ok(unsent),
            },
            Some(Prepared::Transformed) => (record, false),
            Some(Prepared::Serialized) => (record, true),
            Some(Prepared::Dropped) => return Ok(Sent::Skipped),
            Some(Prepared::Stopping) => return Ok(Sent::Stopping),
            Some(Prepared::Failed(failure)) => {
                let (topic, partition) = &failure.position;
                return Ok(give_up(shared, errors, failure.stage, &failure.class, (topic, *partition), &failure.error));
            }
        };

        // The transforms recognize a marker by these headers.
        let plain_headers = match frame {
            Some(Frame::Marker { .. }) => Some(frames::take_plain_headers(&*spec.header_converter, &mut record)),
            _ => None,
        };

        let (topic, key_schema, value_schema) =
            (&record.topic, record.key_schema.as_ref(), record.value_schema.as_ref());
        if self.is_reserved(spec, topic) {
            let error = ConnectorError::data(reserved_topic_text(topic));
            return Ok(give_up(shared, errors, Stage::KafkaProduce, "producer", (topic, record.partition), &error));
        }

        let addressed = addressed.as_ref().unwrap_or(topic);
        if frame.as_ref().is_some_and(|frame| self.is_obsolete(frame, addressed, topic)) {
            return Ok(Sent::Skipped);
        }
        let is_change = || was_change.unwrap_or_else(|| origin::is_change_event(&record.value));
        if let Some(unsent) = self.check_gate(addressed, topic, upcoming, is_change)? {
            return Ok(unsent);
        }
        let failed = |stage, class: &str, error: ConvertError| {
            give_up(shared, errors, stage, class, (&record.topic, record.partition), &ConnectorError::from(error))
        };
        let (added, raw);
        let (key, value, headers) = if is_serialized {
            raw = raw_headers(&record.headers);
            let bytes = |value| serialized_bytes(value).map(|bytes| &bytes[..]);
            (bytes(&record.key), bytes(&record.value), &raw[..])
        } else {
            let (converter, scratch) = (&*spec.key_converter, &mut self.key);
            let key = match bytes_of(shared, errors, converter, (topic, key_schema, &record.key), scratch) {
                None => return Ok(Sent::Stopping),
                Some(Ok(key)) => key,
                Some(Err(error)) => return Ok(failed(Stage::KeyConverter, converter.class(), error)),
            };
            let (converter, scratch) = (&*spec.value_converter, &mut self.value);
            let value = match bytes_of(shared, errors, converter, (topic, value_schema, &record.value), scratch) {
                None => return Ok(Sent::Stopping),
                Some(Ok(value)) => value,
                Some(Err(error)) => return Ok(failed(Stage::ValueConverter, converter.class(), error)),
            };
            let headers = match self.headers.of(&*spec.header_converter, topic, &record.headers) {
                Ok(headers) => headers,
                Err(error) => return Ok(failed(Stage::HeaderConverter, spec.header_converter.class(), error)),
            };
            added = match (&key.1, &value.1) {
                (None, None) => None,
                (key, value) => Some([headers, key.as_slice(), value.as_slice()].concat()),
            };
            (key.0, value.0, added.as_deref().unwrap_or(headers))
        };
        let of_marker = plain_headers.map(|plain| [&plain[..], headers].concat());

        let outgoing = ProducerRecord {
            topic,
            partition: record.partition,
            key,
            value,
            timestamp: Some(record.timestamp.unwrap_or(now)),
            headers: of_marker.as_deref().unwrap_or(headers),
        };
        let sent = append(shared, spec, errors, producer, outgoing, upcoming, || {
            origin::describe(topic, &record.value, later)
        })?;
        if let (Sent::Appended(_), Some(timestamp)) = (&sent, record.timestamp) {
            self.retention.check(shared, topic, timestamp, now);
        }

        // A marker makes its topic active, but is not counted among the records of its table.
        if of_marker.is_none() {
            self.topics.count(shared, topic, &sent);
        } else if matches!(sent, Sent::Appended(_)) {
            count_topic(shared, topic, 0);
        }
        Ok(sent)
    }

    /// A table that is gone must neither take a topic from another one, nor tell that one's sinks that it is gone.
    fn is_obsolete(&self, frame: &Frame, origin: &str, topic: &str) -> bool {
        match frame {
            Frame::Obsolete => true,
            Frame::Marker { is_gone: true } => {
                self.gate.as_ref().is_some_and(|gate| !gate.is_sole_origin(origin, topic))
            }
            Frame::Marker { .. } | Frame::Truncation => false,
        }
    }

    /// The outcome of a record that may not enter its topic (invariant 15).
    #[inline]
    fn check_gate(
        &mut self,
        origin: &Arc<str>,
        topic: &Arc<str>,
        upcoming: Upcoming<'_>,
        is_change: impl FnOnce() -> bool,
    ) -> Result<Option<Sent>, TaskFailure> {
        let Some(gate) = &mut self.gate else { return Ok(None) };
        Ok(match gate.admits(origin, topic, upcoming)? {
            Some(true) => None,
            Some(false) => {
                let may_skip = !is_change() || gate.note_discarded(origin, topic)?;
                Some(if may_skip { Sent::Skipped } else { Sent::Stopping })
            }
            None => Some(Sent::Stopping),
        })
    }

    fn is_reserved(&self, spec: &SourceTaskSpec, topic: &Arc<str>) -> bool {
        !self.topics.is_active(topic) && spec.options.reserved_topics.iter().any(|reserved| **reserved == **topic)
    }

    /// Frees the buffers once the task is idle.
    pub(super) fn release_idle_memory(&mut self) {
        (self.key, self.value) = (Vec::new(), Vec::new());
        self.headers = Converted::default();
        self.templates = Templates::default();
        self.prepared = VecDeque::new();
        self.origins = VecDeque::new();
        self.frames = VecDeque::new();
    }

    /// Brings the counters per topic up to date; called after each batch.
    pub(super) fn count_topics(&mut self, shared: &SharedTaskState) {
        self.topics.report(shared);
    }
}

/// Counts consecutive records of one topic, so that the shared counters are not updated for each record.
#[derive(Default)]
struct TopicCount {
    topic: Option<Arc<str>>,
    count: u64,
}

impl TopicCount {
    fn is_active(&self, topic: &Arc<str>) -> bool {
        self.topic.as_ref().is_some_and(|active| Arc::ptr_eq(active, topic))
    }

    #[inline]
    fn count(&mut self, shared: &SharedTaskState, topic: &Arc<str>, sent: &Sent) {
        if !matches!(sent, Sent::Appended(_)) {
            return;
        }
        if !self.is_active(topic) {
            self.report(shared);
            self.topic = Some(Arc::clone(topic));
        }
        self.count += 1;
    }

    fn report(&mut self, shared: &SharedTaskState) {
        let Some(topic) = self.topic.as_ref().filter(|_| self.count > 0) else { return };
        count_topic(shared, topic, std::mem::take(&mut self.count));
    }
}

fn count_topic(shared: &SharedTaskState, topic: &Arc<str>, records: u64) {
    if shared.metrics.count_topic(topic, records) {
        shared.topic_active(topic);
    }
}

/// Passes a serialized record to the producer, and creates its topic if necessary. `origin` describes it for an error.
#[inline]
fn append(
    shared: &SharedTaskState,
    spec: &SourceTaskSpec,
    errors: &ErrorPolicy,
    producer: &mut dyn BusProducer,
    record: ProducerRecord<'_>,
    upcoming: Upcoming<'_>,
    origin: impl Fn() -> String,
) -> Result<Sent, TaskFailure> {
    let ProducerRecord { topic, partition, .. } = record;
    // One partition orders a table's changes, so any others stay empty.
    let outgoing =
        ProducerRecord { partition: if spec.options.preset.is_some() { Some(0) } else { partition }, ..record };
    let mut is_refreshed = false;
    loop {
        match producer.append(outgoing) {
            Ok(batch) => return Ok(Sent::Appended(batch)),
            Err(BusError::UnknownTopic { .. }) => {
                if !topics::ensure(shared, spec, producer, topic, upcoming)? {
                    return Ok(Sent::Stopping);
                }
            }
            Err(error @ BusError::RecordTooLarge { .. }) => {
                let text = format!(
                    "{} can't be produced: it exceeds the topic's maximum message size; raise the topic's \
                         max.message.bytes, or topic.creation.default.max.message.bytes for new topics",
                    origin()
                );
                let error = ConnectorError::data(text).caused_by(error);
                return Ok(give_up(shared, errors, Stage::KafkaProduce, "producer", (topic, partition), &error));
            }
            Err(BusError::UnknownPartition { .. }) if !is_refreshed => {
                is_refreshed = true;
                if shared.wait_or_stop(producer.refresh_topic(topic)).is_none() {
                    return Ok(Sent::Stopping);
                }
            }
            Err(error @ BusError::UnknownPartition { .. }) => {
                let error = ConnectorError::data("the record can't be produced").caused_by(error);
                return Ok(give_up(shared, errors, Stage::KafkaProduce, "producer", (topic, partition), &error));
            }
            Err(error) => return Err(TaskFailure::bus("could not produce", &error)),
        }
    }
}

/// Bytes, and the header that goes with them.
type Written<'a> = (Option<&'a [u8]>, Option<RawHeader>);

/// Serializes a key or value. Returns `None` if the task is asked to stop first.
fn bytes_of<'a>(
    shared: &SharedTaskState,
    errors: &ErrorPolicy,
    converter: &dyn Converter,
    (topic, schema, value): (&str, Option<&Arc<Schema>>, &'a Value),
    scratch: &'a mut Vec<u8>,
) -> Option<Result<Written<'a>, ConvertError>> {
    let mut header = None;
    if converter.may_wait() {
        // Wait for external lookups here, so that the conversion itself finds their results cached.
        let asked = converted(shared, errors, true, || {
            header = converter.header(topic, schema, value)?;
            converter.from_connect(topic, schema, value, scratch).map(drop)
        })?;
        if let Err(error) = asked {
            return Some(Err(error));
        }
        if !value.is_null() {
            return Some(Ok((Some(scratch), header)));
        }
    }
    Some(converter.from_connect(topic, schema, value, scratch).map(|bytes| (bytes, header)))
}

/// The transformed record, or the outcome if there is none.
fn transform(
    shared: &SharedTaskState,
    spec: &mut SourceTaskSpec,
    errors: &ErrorPolicy,
    record: SourceRecord,
) -> Result<SourceRecord, Sent> {
    let source = EventSource::of(&record.value);
    let mut current = record;
    for index in 0..spec.transforms.len() {
        let Some(transform) = spec.transforms.get_mut(index) else { break };
        let position = (Arc::clone(&current.topic), current.partition);
        let result = {
            let _call = shared.calling("transform");
            if errors.retries() {
                with_retries(shared, errors, || transform.apply(current.clone()))
            } else {
                Tried::Done(transform.apply(current))
            }
        };
        match result {
            Tried::Done(Ok(Some(next))) => current = next,
            Tried::Done(Ok(None)) => return Err(Sent::Skipped),
            Tried::Stopping => return Err(Sent::Stopping),
            Tried::Done(Err(error)) => {
                let class = transform.class().to_owned();
                let error = with_table(error, source.as_ref());
                return Err(give_up(shared, errors, Stage::Transformation, &class, (&position.0, position.1), &error));
            }
        }
    }
    Ok(current)
}

fn give_up(
    shared: &SharedTaskState,
    errors: &ErrorPolicy,
    stage: Stage,
    class: &str,
    (topic, partition): (&str, Option<i32>),
    error: &ConnectorError,
) -> Sent {
    let position = match partition {
        Some(partition) => format!("topic {topic}, partition {partition}"),
        None => format!("topic {topic}"),
    };
    let failed = FailedRecord { stage, class, position };
    let now = shared.runtime.clock.wall_ms();
    match errors.give_up(&shared.id, &shared.metrics, failed, error, now) {
        Ok(()) => Sent::Skipped,
        Err(failure) => Sent::Failed(Box::new(RecordError { reason: error.to_string(), failure })),
    }
}
