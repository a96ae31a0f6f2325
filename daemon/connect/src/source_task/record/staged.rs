//! Transforms and serializes a whole poll, for a task with a plugin's transform, predicate or converter.

use super::{bytes_of, headers::Converted};
use crate::{
    source_task::SourceTaskSpec,
    stages::{Fate, Halt, RecordFailure, StagedBatch},
    task::{SharedTaskState, Stage, TaskFailure},
};
use bytes::Bytes;
use levada_connector_api::{Header, SourceRecord, Value, packed::PolledRecord};
use levada_converters::{serialized_header, serialized_value};
use levada_plugin_host::{StageFailure, Withheld};
use std::{collections::VecDeque, sync::Arc};

/// The stage that a record has reached before it is sent.
pub(super) enum Prepared {
    /// It has passed the transforms.
    Transformed,
    /// It has passed the converters too.
    Serialized,
    Dropped,
    Failed(Box<RecordFailure>),
    Stopping,
}

/// Replaces each record with its result, and returns the state of each. It does nothing unless a plugin has
/// a stage, or a Java task has withheld a record.
pub(super) fn prepare(
    shared: &SharedTaskState,
    spec: &mut SourceTaskSpec,
    records: &mut Vec<PolledRecord>,
    may_reject: bool,
) -> Result<VecDeque<Prepared>, TaskFailure> {
    let serializes = has_plugin_converter(spec);
    let has_markers =
        records.iter().any(|record| matches!(record, PolledRecord::Plain(record) if Withheld::is_marker(record)));
    let is_staged =
        serializes || has_markers || spec.transforms.iter_mut().any(|transform| transform.as_batch_link().is_some());
    let Some(first) = records.first_mut().filter(|_| is_staged) else { return Ok(VecDeque::new()) };
    // Checkpoints refer to records by index, so a record that is not sent leaves this placeholder.
    let placeholder = SourceRecord::new(Arc::clone(&first.to_mut().topic), Value::Null).into();
    let count = records.len();
    let unpacked = std::mem::take(records).into_iter().map(PolledRecord::unpack).collect();

    // A task that rejects a failed record continues, so the stages must not stop there.
    let mut errors = spec.options.errors;
    if may_reject {
        errors.tolerance = crate::task::Tolerance::All;
    }

    let mut batch = StagedBatch::new(shared, errors, unpacked);
    records.resize(count, placeholder);
    if has_markers {
        batch.settle_early(withheld);
    }
    let mut result = batch.transform(&mut spec.transforms);
    if serializes {
        result = result.and_then(|()| serialize(shared, spec, &mut batch));
    }
    match result {
        Ok(()) => {}
        Err(Halt::Stopping) => return Ok((0..count).map(|_| Prepared::Stopping).collect()),
        Err(Halt::Broken(failure)) => return Err(failure),
    }
    let prepared = batch.finish().into_iter().zip(records).map(|(fate, slot)| match fate {
        Fate::Passed(record) => {
            *slot = record.into();
            if serializes { Prepared::Serialized } else { Prepared::Transformed }
        }
        Fate::Dropped => Prepared::Dropped,
        Fate::Failed(failure) => Prepared::Failed(failure),
    });
    Ok(prepared.collect())
}

pub(super) fn has_plugin_converter(spec: &SourceTaskSpec) -> bool {
    [spec.key_converter.as_plugin(), spec.value_converter.as_plugin(), spec.header_converter.as_plugin()]
        .iter()
        .any(Option::is_some)
}

fn withheld(record: &SourceRecord) -> Option<Fate<SourceRecord>> {
    Some(match Withheld::of(record)? {
        Withheld::Dropped => Fate::Dropped,
        Withheld::Failed(topic, StageFailure { stage, class, error }) => Fate::Failed(Box::new(RecordFailure {
            stage: Stage::of_plugin(&stage),
            class,
            error,
            position: (topic, None),
        })),
    })
}

/// Headers come first, as in Connect, because a plugin's converter sees them and may add its own.
fn serialize(
    shared: &SharedTaskState,
    spec: &SourceTaskSpec,
    batch: &mut StagedBatch<'_, SourceRecord>,
) -> Result<(), Halt> {
    let converter = &*spec.header_converter;
    if let Some(plugin) = converter.as_plugin() {
        batch.at_once(Stage::HeaderConverter, converter.class(), |records| plugin.serialize(records))?;
    } else {
        let mut converted = Converted::default();
        batch.each(Stage::HeaderConverter, converter.class(), |mut record| {
            match converted.of(converter, &record.topic, &record.headers) {
                Ok(raw) => record.headers = raw.iter().map(serialized_header).collect::<Vec<Header>>().into(),
                Err(error) => return Ok(Err(error.into())),
            }
            Ok(Ok(Some(record)))
        })?;
    }
    let mut scratch = Vec::new();
    for (stage, converter) in
        [(Stage::KeyConverter, &*spec.key_converter), (Stage::ValueConverter, &*spec.value_converter)]
    {
        if let Some(plugin) = converter.as_plugin() {
            batch.at_once(stage, converter.class(), |records| plugin.serialize(records))?;
            continue;
        }
        batch.each(stage, converter.class(), |mut record| {
            let (schema, value) = match stage {
                Stage::KeyConverter => (record.key_schema.take(), &mut record.key),
                _ => (record.value_schema.take(), &mut record.value),
            };
            let datum = (&*record.topic, schema.as_ref(), &*value);
            let (bytes, header) = match bytes_of(shared, &spec.options.errors, converter, datum, &mut scratch) {
                Some(Ok((bytes, header))) => (bytes.map(Bytes::copy_from_slice), header),
                Some(Err(error)) => return Ok(Err(error.into())),
                None => return Err(Halt::Stopping),
            };
            *value = serialized_value(bytes);
            record.headers.extend(header.as_ref().map(serialized_header));
            Ok(Ok(Some(record)))
        })?;
    }
    Ok(())
}
