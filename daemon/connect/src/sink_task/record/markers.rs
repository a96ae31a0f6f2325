//! Builds a sink's records for the *markers* in a change log's topic: its announcements, and the end markers of its refills.
//!
//! A sink keeps a table's old rows from one marker to another, so no converter or transform may drop, alter or reject them.
//! Each is an ordinary record of its batch, and so keeps its order with the rows through pauses, stops and seeks.

use super::{
    Place, SharedDeadLetters, Unconverted,
    broken_refills::BrokenRefills,
    give_up,
    model_event::{self, ModelRow},
    value_of,
};
use crate::{
    sink_task::SinkTaskSpec,
    task::{SharedTaskState, Stage},
};
use levada_bus::{ConsumedRecord, LostRecords, PartitionRecords};
use levada_connector_api::{
    ConnectorError, Headers, Preset, SinkRecord, SinkTask, TopicPartition, Value, block::SinkBlock,
    extension::Extension,
};
use levada_converters::SchemaAndValue;
use levada_table_format::records::{
    HoldEnd, RefillMark, TableAnnouncement, TakesAnnouncements, TakesRefillEnds, is_announcement,
};
use std::sync::Arc;

/// The state of a task that gets end markers.
pub(in crate::sink_task) struct Markers {
    /// Whether it gets announcements too.
    takes_announcements: bool,
    broken_refills: BrokenRefills,
}

impl Markers {
    /// Asks a started task. `None` if it takes no marker.
    pub(super) fn wanted_by(task: &dyn SinkTask, preset: Option<Preset>) -> Option<Self> {
        let ask = |name: &str, request: &[u8]| task.extension(name, request);

        // A mirror's announcements pass its converters and transforms.
        let takes_announcements =
            preset != Some(Preset::Mirror) && matches!(TakesAnnouncements {}.call(ask), Ok(Some(true)));
        if !takes_announcements && !matches!(TakesRefillEnds {}.call(ask), Ok(Some(true))) {
            return None;
        }

        Some(Self { takes_announcements, broken_refills: BrokenRefills::default() })
    }

    /// Notes the records that the task will never get.
    pub(in crate::sink_task) fn note_lost(&mut self, lost: &[LostRecords]) {
        self.broken_refills.note(lost);
    }

    /// Removes the marks that would give readers a part of a table. The losses must have been reported.
    pub(in crate::sink_task) fn withhold_broken(&mut self, shared: &SharedTaskState, fetched: &mut PartitionRecords) {
        let PartitionRecords { partition, records, .. } = fetched;

        let is_own = |topic: &String| topic.is_empty() || *topic == *partition.topic;
        let is_settled =
            || self.takes_announcements && !shared.runtime.knowledge.open_gaps(&shared.id).iter().any(is_own);
        self.broken_refills.withhold(partition, records, is_settled);
    }

    /// The index of the first marker that the task takes.
    pub(super) fn find(&self, records: &[ConsumedRecord]) -> Option<usize> {
        // To a task that withholds nothing, the end of a hold is an announcement like any other.
        let is_taken = |record: &ConsumedRecord| {
            let ends_refill = matches!(RefillMark::of_raw(&record.headers), Some(RefillMark::End(_)));
            ends_refill || (self.takes_announcements && is_announcement(&record.headers))
        };
        records.iter().position(|record| record.value.is_none() && is_taken(record))
    }
}

/// The headers for the sink, if the record ends a refill or a hold.
fn end_headers(record: &ConsumedRecord) -> Option<Headers> {
    match RefillMark::of_raw(&record.headers) {
        Some(RefillMark::Begin) => None,
        Some(end) => Some(end.headers()),
        None => HoldEnd::of_raw(&record.headers).map(HoldEnd::headers),
    }
}

/// As [`super::convert`], for one marker.
pub(super) fn convert(
    shared: &SharedTaskState,
    spec: &mut SinkTaskSpec,
    dead_letters: &SharedDeadLetters,
    partition: &TopicPartition,
    consumed: &ConsumedRecord,
    out: &mut SinkBlock,
) -> Result<bool, Unconverted> {
    let blank = blank(partition, consumed);
    if let Some(headers) = end_headers(consumed) {
        out.push(routed(shared, spec, SinkRecord { headers, ..blank }));
        return Ok(true);
    }

    match TableAnnouncement::of_raw(&consumed.headers) {
        None => {}
        Some(Ok(announced)) => {
            let Some(key) = key_of(shared, spec, partition, consumed) else { return Ok(false) };
            let begins = RefillMark::of_raw(&consumed.headers).is_some();
            out.extend(announcement(shared, spec, blank, announced, key, begins));
        }
        Some(Err(cause)) => {
            let error = ConnectorError::data(format!("the announcement of the table is not valid: {cause}"));
            let position = Place {
                partition,
                offset: consumed.offset,
                timestamp: consumed.timestamp,
                original: Some(consumed),
                dead_letters,
            };
            give_up(shared, spec, Stage::HeaderConverter, spec.header_converter.class(), &position, error)?;
        }
    }
    Ok(true)
}

/// A record that has only the place and the time of a marker.
fn blank(partition: &TopicPartition, consumed: &ConsumedRecord) -> SinkRecord {
    SinkRecord {
        topic: Arc::clone(&partition.topic),
        partition: partition.partition,
        offset: consumed.offset,
        key_schema: None,
        key: Value::Null,
        value_schema: None,
        value: Value::Null,
        timestamp: consumed.timestamp,
        timestamp_type: consumed.timestamp_type,
        headers: Headers::new(),
        original_topic: None,
    }
}

/// An announcement's own key, which has the schema of the events' keys. It is null if there is none that a built-in
/// converter reads. Returns `None` if the task is asked to stop first.
fn key_of(
    shared: &SharedTaskState,
    spec: &SinkTaskSpec,
    partition: &TopicPartition,
    consumed: &ConsumedRecord,
) -> Option<SchemaAndValue> {
    let converter = &*spec.key_converter;
    if consumed.key.is_none() || converter.as_plugin().is_some() {
        return Some(SchemaAndValue::default());
    }

    let serialized = (&*partition.topic, &*consumed.headers, consumed.key.clone());
    Some(value_of(shared, spec, (Stage::KeyConverter, converter), serialized)?.unwrap_or_default())
}

/// The announcement in the terms of the sink's records. `None` if its transforms drop all events of the topic.
fn announcement(
    shared: &SharedTaskState,
    spec: &mut SinkTaskSpec,
    blank: SinkRecord,
    announced: TableAnnouncement,
    key: SchemaAndValue,
    begins: bool,
) -> Option<SinkRecord> {
    // The sink names the table by that topic, as it would name any other one that it reads.
    let named = announced.description.named_topic.as_deref().and_then(|named| {
        let blank = SinkRecord { topic: named.into(), ..blank.clone() };
        Some(model(shared, spec, blank, announced.clone(), key.clone())?.record.topic)
    });

    let ModelRow { record, mut announced, .. } = model(shared, spec, blank, announced, key)?;
    announced.description.named_topic = named.filter(|named| *named != record.topic).map(|named| named.to_string());

    let mut headers = vec![announced.header()];
    if begins {
        headers.extend(RefillMark::Begin.headers().iter().cloned());
    }
    Some(SinkRecord { value_schema: None, value: Value::Null, headers: headers.into(), ..record })
}

/// What the sink would get of an event in the topic of `blank`, with the topic after all its transforms.
fn model(
    shared: &SharedTaskState,
    spec: &mut SinkTaskSpec,
    blank: SinkRecord,
    announced: TableAnnouncement,
    key: SchemaAndValue,
) -> Option<ModelRow> {
    let mut row = {
        let _call = shared.calling("transform");
        let converters = [&*spec.key_converter, &*spec.value_converter];
        model_event::convert(converters, &mut spec.transforms, blank.clone(), announced, key)?
    };

    if !row.is_routed {
        let SinkRecord { topic, original_topic, .. } = routed(shared, spec, blank);
        row.record = SinkRecord { topic, original_topic, ..row.record };
    }
    Some(row)
}

/// Lets the transforms choose the topic of a record without a value.
fn routed(shared: &SharedTaskState, spec: &mut SinkTaskSpec, mut marker: SinkRecord) -> SinkRecord {
    for transform in &mut spec.transforms {
        let _call = shared.calling("transform");
        if let Ok(Some(transformed)) = transform.apply(marker.clone()) {
            marker.topic = transformed.topic;
            marker.original_topic = transformed.original_topic;
        }
    }
    marker
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{RawHeader, TimestampType};

    fn marker(mark: &'static str) -> ConsumedRecord {
        let header = |key: &str, text: &'static str| RawHeader { key: key.into(), value: Some(text.into()) };
        ConsumedRecord {
            offset: 0,
            timestamp: 0,
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: None,
            headers: [header("__levada.schema", r#"v1:{"type":"struct"}"#), header("__levada.reload", mark)].into(),
        }
    }

    #[test]
    fn only_a_task_that_takes_announcements_gets_the_end_of_a_hold() {
        let records = [marker("release"), marker("end")];

        for (takes_announcements, first) in [(true, 0), (false, 1)] {
            let markers = Markers { takes_announcements, broken_refills: BrokenRefills::default() };
            assert_eq!(markers.find(&records), Some(first));
        }
        assert_eq!(RefillMark::of(&end_headers(&records[0]).unwrap()), None);
    }
}
