//! Writes records to topics.

use crate::{
    error::ProcessError,
    format::{ChangeWriter, Format, FormatError, Formats},
    operator::stateless::stateless,
    serde::{Json, Nullable, SerdeError},
    task::{Context, Operator, Row, TableSignal},
    topology::Make,
};
use std::{marker::PhantomData, sync::Arc};

/// Chooses a partition for a key and value.
pub(crate) type Partitioner<K, V> = Arc<dyn Fn(&K, &V) -> Option<i32> + Send + Sync>;
/// Chooses a topic for a key and value.
pub(crate) type TopicOf<K, V> = Arc<dyn Fn(&K, &V) -> String + Send + Sync>;

struct Sink<K, V> {
    topic_of: Option<TopicOf<K, V>>,
    partitioner: Option<Partitioner<K, V>>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Nullable, V: Nullable> Operator for Sink<K, V> {
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError> {
        let (key, value) = (row.key::<K>(ctx)?, row.value::<V>(ctx)?);
        let topic = self.topic_of.as_ref().map(|topic_of| topic_of(key, value).into());
        let partition = self.partitioner.as_ref().and_then(|partitioner| partitioner(key, value));
        ctx.send(topic, partition, (key, value), row.timestamp, row.headers)
    }

    fn signal(&mut self, ctx: Context<'_>, signal: TableSignal, timestamp: i64) -> Result<(), ProcessError> {
        ctx.send_signal(signal, timestamp)
    }
}

/// A sink that writes to one topic, or to a topic chosen for each record.
pub(crate) fn sink<K: Nullable, V: Nullable>(
    topic_of: Option<TopicOf<K, V>>,
    partitioner: Option<Partitioner<K, V>>,
) -> Make<dyn Operator> {
    Arc::new(move || {
        let (topic_of, partitioner) = (topic_of.clone(), partitioner.clone());
        Box::new(Sink::<K, V> { topic_of, partitioner, types: PhantomData })
    })
}

/// A sink that converts keys or values to a connector's format.
pub(crate) fn formatting_sink<K: Nullable, V: Nullable>(
    topic: Arc<str>,
    formats: Formats,
    partitioner: Option<Partitioner<K, V>>,
) -> Make<dyn Operator> {
    stateless(move |ctx, row| {
        let (key, value) = (row.key::<K>(ctx)?, row.value::<V>(ctx)?);
        let partition = partitioner.as_ref().and_then(|partitioner| partitioner(key, value));
        let key = converted(ctx, key, formats.key.as_ref(), (&topic, "key"))?;
        let value = converted(ctx, value, formats.value.as_ref(), (&topic, "value"))?;
        ctx.send(None, partition, (&key, &value), row.timestamp, row.headers)
    })
}

/// A sink that writes rows and deletions as change events. `formats` have the schemas of `writer`.
pub(crate) fn change_sink<K: Nullable, V: Nullable>(
    topic: Arc<str>,
    formats: Formats,
    writer: ChangeWriter,
    partitioner: Option<Partitioner<K, V>>,
) -> Make<dyn Operator> {
    stateless(move |ctx, row| {
        // An older version of a versioned table's row must not replace the current one in the target.
        if !row.is_latest {
            return Ok(());
        }

        let key = row.key::<K>(ctx)?;
        let value = row.value::<V>(ctx)?;
        let partition = partitioner.as_ref().and_then(|partitioner| partitioner(key, value));
        let event = ctx.serialized_option(key.value(), |key| {
            ctx.serialized_option(value.value(), |value| {
                let event = writer.event(key.unwrap_or_default(), value, row.timestamp, ctx.now());
                event.map_err(|cause| ctx.serialize_error(SerdeError::new::<V>(cause)))
            })
        })?;

        let key = converted(ctx, key, formats.key.as_ref(), (&topic, "key"))?;
        let event = converted(ctx, &Json(event), formats.value.as_ref(), (&topic, "value"))?;
        // Retention counts from the record's timestamp, so an old change gets the current time. The input's headers
        // describe another table, and sinks would act on them.
        ctx.send(None, partition, (&key, &event), ctx.now(), Context::no_headers())
    })
}

fn converted<T: Nullable>(
    ctx: Context<'_>,
    item: &T,
    format: Option<&Format>,
    (topic, part): (&str, &str),
) -> Result<Option<Vec<u8>>, ProcessError> {
    let mut bytes = Vec::new();
    if !item.to_record(&mut bytes).map_err(|cause| ctx.serialize_error(cause))? {
        return Ok(None);
    }
    let Some(format) = format else { return Ok(Some(bytes)) };
    format.write(topic, part, &bytes).map(Some).map_err(|error| match error {
        FormatError::Invalid(cause) => ctx.serialize_error(SerdeError::new::<T>(cause)),
        FormatError::Fatal(_) => ctx.user_error(Box::new(error)).fatal(),
    })
}
