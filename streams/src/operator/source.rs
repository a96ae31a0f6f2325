//! Deserializes the keys and values of a topic's records.

use crate::{
    error::{Failure, ProcessError},
    format::{Columns, Content, FormatError, Formats, Operation, Outline, RefillMark, check_available, is_marker},
    operator::timestamp::{Extractor, TIME_OF_EACH_ROW, time_of},
    serde::{Nullable, SerdeError, with_window_end},
    task::{Children, Context, Envelope, Raw, ReadState, Row, RowKind, RowTag, Source, TableSignal, catch_panic},
    topology::Make,
};
use levada_client::producer::partitioner::partition_of;
use std::{
    cell::{Cell, RefCell},
    marker::PhantomData,
    sync::Arc,
};

struct TopicSource<K, V> {
    extractor: Option<Extractor>,
    formats: Formats,
    /// A fatal error while a timestamp was extracted. The record's time is wrong then, so the task must not continue.
    failure: RefCell<Option<FormatError>>,
    /// Holds the serialized key while its partition is checked.
    buffer: RefCell<Vec<u8>>,
    /// [`Outline::names`] of the key and the row from which `columns` were determined.
    names: Cell<Option<(u64, u64)>>,
    columns: RefCell<Columns>,
    types: PhantomData<fn() -> (K, V)>,
}

/// A record of a joined topic is not in the partition to which the other side sends its key.
#[derive(Debug, thiserror::Error)]
#[error(
    "the record at {topic}-{partition}@{offset} has a key that belongs in partition {expected}, so the join would miss it. Its producer encodes or \
     partitions keys differently. For a connector's topic, read it with `Consumed::cdc` or `Consumed::with_format`; otherwise use `global_table`, or \
     `stream(..).repartition(..)` before `to_table` or the join. `check.key.partitions=false` turns this check off"
)]
struct Misplaced {
    topic: Arc<str>,
    partition: i32,
    offset: i64,
    expected: i32,
}

impl<K: Nullable, V: Nullable> TopicSource<K, V> {
    fn forward(&self, ctx: Context<'_>, raw: Raw<'_>, to: Children) -> Result<(), ProcessError> {
        let key = with_window_end(self.decode::<K>(ctx, "key", raw.key)?, ctx.envelope().window_end);
        let value = self.decode::<V>(ctx, "value", raw.value)?;
        let accesses = ctx.store_accesses();
        ctx.forward_among(to, Row::new(&key, &value, raw.timestamp, raw.headers))?;
        // Check the partition only if the record reached a store. Other records, such as heartbeats that were filtered
        // out, take part in no join and may be in any partition.
        match ctx.checked_partitions() {
            Some(partitions) if ctx.store_accesses() != accesses => self.check_partition(ctx, &key, partitions),
            _ => Ok(()),
        }
    }

    fn decode<T: Nullable>(
        &self,
        ctx: Context<'_>,
        part: &'static str,
        bytes: Option<&[u8]>,
    ) -> Result<T, ProcessError> {
        const REMEDY: &str = "change the type to accept the row, or correct the table, run `levada resync`, and set \
                              deserialization.exception.handler=LogAndContinue until the application has caught up";

        let decoded = catch_panic(|| T::from_record(bytes)).unwrap_or_else(|panic| Err(SerdeError::new::<T>(panic)));
        decoded.map_err(|cause| {
            let is_cdc_table = self.formats.rows && self.formats.is_table;
            unreadable(ctx, part, if is_cdc_table { cause.with_remedy(REMEDY) } else { cause })
        })
    }

    #[cold]
    fn truncate(
        &self,
        ctx: Context<'_>,
        signal: TableSignal,
        timestamp: i64,
        to: Children,
    ) -> Result<(), ProcessError> {
        let reject = |cause: &str| Err(unreadable(ctx, "value", SerdeError::new::<V>(cause)));
        if !self.formats.is_table {
            return reject(
                "a stream of rows can't show a truncation; use `table(..).to_stream()` to get a deletion for each row, \
                 or read `ChangeEvent`s with `Consumed::topic(..).with_format(..)`",
            );
        }
        if ctx.partitions() > 1 {
            return reject(
                "a truncation has no order among the topic's partitions; use a source with preset=changes, whose \
                 topics have one partition",
            );
        }

        self.names.set(None);
        ctx.note_truncation();
        if signal == TableSignal::Resync && !ctx.is_global() {
            self.note_read(ctx);
        }
        ctx.forward_signal(to, signal, timestamp)
    }

    /// Whether the topic's table sorts the rows of a read by their times.
    fn is_sorted(&self, ctx: Context<'_>) -> bool {
        self.formats.is_table && self.extractor.is_some() && ctx.feeds_windows()
    }

    /// Notes that a read lasts at least until the current record.
    fn note_read(&self, ctx: Context<'_>) {
        let last_offset = Some(ctx.origin().map_or(-1, |at| at.offset));
        ctx.reads().input.set(ReadState { last_offset, is_held: self.is_sorted(ctx) });
    }

    /// Called for each row of a read, also for one that is then skipped.
    fn follow_read(&self, ctx: Context<'_>, to: Children) -> Result<(), ProcessError> {
        if !self.formats.is_table {
            return Ok(());
        }

        if ctx.reads().input.get().last_offset.is_none() {
            if !self.is_sorted(ctx) {
                return Ok(());
            }
            ctx.forward_signal(to, TableSignal::BeginRead(ctx.partition()), TIME_OF_EACH_ROW)?;
        }
        self.note_read(ctx);
        Ok(())
    }

    fn tag(&self, ctx: Context<'_>, operation: Operation) -> Option<RowTag> {
        let kind = match operation {
            Operation::Read if self.extractor.is_some() => RowKind::Read,
            Operation::Read => RowKind::ReadWithoutTime,
            Operation::Create if self.formats.is_table && ctx.feeds_windows() => RowKind::Inserted,
            Operation::Delete if self.formats.is_table && ctx.feeds_windows() => RowKind::Absent,
            _ => return None,
        };
        Some(RowTag::new(kind, &ctx.origin()?.topic))
    }

    /// Tells the task's owner how a row fits the types, if its columns are not those of the previous row.
    fn note_columns(&self, ctx: Context<'_>, key: Option<&[u8]>, row: &[u8], outline: Outline) {
        // The key of a stream need not identify its row.
        let key = key.filter(|_| self.formats.is_table);
        let names = Some((Outline::of(key.unwrap_or_default()).names, outline.names));
        if self.names.replace(names) == names {
            return;
        }

        let next = catch_panic(|| self.columns.borrow().next::<K::NonNull, V::NonNull>(key, row));
        if let Ok(columns) = next {
            self.columns.replace(columns.clone());
            ctx.note_columns(columns);
        }
    }

    fn check_partition(&self, ctx: Context<'_>, key: &K, partitions: i32) -> Result<(), ProcessError> {
        let mut bytes = self.buffer.borrow_mut();
        bytes.clear();
        let has_key = key.to_record(&mut bytes).map_err(|cause| ctx.serialize_error(cause))?;
        let expected = partition_of(&bytes, partitions);
        if !has_key || expected == ctx.partition() {
            return Ok(());
        }
        let (topic, partition, offset) = origin(ctx);
        Err(ctx.user_error(Box::new(Misplaced { topic, partition, offset, expected })).fatal())
    }

    /// The converted value; `None` if it is null or can't be converted.
    fn for_timestamp<T>(&self, converted: Result<Option<T>, FormatError>) -> Option<T> {
        if let Err(error @ FormatError::Fatal(_)) = &converted {
            self.failure.replace(Some(error.clone()));
        }
        converted.ok().flatten()
    }
}

impl<K: Nullable, V: Nullable> Source for TopicSource<K, V> {
    fn timestamp(&self, raw: Raw<'_>, partition_time: i64) -> i64 {
        if self.failure.borrow().is_some() {
            return 0;
        }
        if is_marker(raw.value, raw.headers) {
            return partition_time;
        }
        if self.extractor.is_none() && self.formats.rows {
            // Use the database's commit time, not the later capture time, so that a stream record produced just after
            // the commit joins the row. Timestamps never decrease within a partition, so log order decides between a
            // snapshot row and a change. A tombstone gets the time of the preceding deletion.
            let committed = self.for_timestamp(self.formats.commit_time(raw.value));
            let tombstone = (raw.value.is_none() && partition_time >= 0).then_some(partition_time);
            return committed.or(tombstone).unwrap_or(raw.timestamp).max(partition_time);
        }
        if self.extractor.is_none() || self.formats.is_plain() {
            return time_of(self.extractor.as_ref(), raw, partition_time);
        }
        let key = self.for_timestamp(self.formats.read_key(raw.key));
        let value = match self.for_timestamp(self.formats.read_value(raw.value).map(Some)) {
            Some(Content::Value(value)) => value,
            Some(Content::Row(row, _)) => Some(row.into()),
            // There is no row for the extractor. Each deletion gets the time of its row, so that a resynchronization replaces it.
            Some(Content::Truncation | Content::Resync) => return TIME_OF_EACH_ROW,
            Some(Content::Absence) | None => None,
        };
        if self.failure.borrow().is_some() {
            return 0;
        }
        time_of(self.extractor.as_ref(), Raw { key: key.as_deref(), value: value.as_deref(), ..raw }, partition_time)
    }

    fn read(&self, ctx: Context<'_>, raw: Raw<'_>, to: Children) -> Result<(), ProcessError> {
        if is_marker(raw.value, raw.headers) {
            // Any other table learns from the worker where a read ends.
            if ctx.is_global() && RefillMark::of(raw.headers) == Some(RefillMark::End) {
                ctx.forward_signal(to, TableSignal::EndRead(ctx.partition()), raw.timestamp.max(0))?;
            }
            return Ok(());
        }

        if self.formats.is_plain() {
            return self.forward(ctx, raw, to);
        }
        if let Some(error) = self.failure.borrow().clone() {
            return Err(unconverted::<V>(ctx, "value", error));
        }
        let key = self.formats.read_key(raw.key).map_err(|error| unconverted::<K>(ctx, "key", error))?;
        let invalid_value = |error| unconverted::<V>(ctx, "value", error);
        let raw = Raw { key: key.as_deref(), ..raw };
        let (row, operation) = match self.formats.read_value(raw.value).map_err(invalid_value)? {
            Content::Row(row, operation) => (row, operation),
            Content::Value(value) => return self.forward(ctx, Raw { value: value.as_deref(), ..raw }, to),
            Content::Absence => {
                let tag = self.tag(ctx, Operation::Delete);
                let deletion = Raw { value: None, ..raw };
                return ctx.with_envelope(Envelope { tag, ..ctx.envelope() }, || self.forward(ctx, deletion, to));
            }
            Content::Truncation => return self.truncate(ctx, TableSignal::Truncate, raw.timestamp, to),
            Content::Resync if ctx.is_global() && RefillMark::of(raw.headers) != Some(RefillMark::Begin) => {
                return self.truncate(ctx, TableSignal::Truncate, raw.timestamp, to);
            }
            Content::Resync => return self.truncate(ctx, TableSignal::Resync, raw.timestamp, to),
        };

        let row = row.as_slice();
        let raw = Raw { value: Some(row), ..raw };
        if operation == Operation::Read {
            self.follow_read(ctx, to)?;
        }

        if self.formats.is_table && key.is_none() {
            let cause = "the row has no key; give its table a primary key or set the source's message.key.columns, \
                         or read the topic with `stream`";
            return Err(unreadable(ctx, "key", SerdeError::new::<K>(cause)));
        }

        let outline = Outline::of(row);
        let checked = catch_panic(|| check_available::<V::NonNull>(row, outline, raw.headers));
        checked.unwrap_or_else(|panic| Err(FormatError::Invalid(panic.to_string()))).map_err(invalid_value)?;

        // Only a row that decodes shows which columns the types read.
        let envelope = Envelope { tag: self.tag(ctx, operation), ..ctx.envelope() };
        ctx.with_envelope(envelope, || self.forward(ctx, raw, to))?;
        self.note_columns(ctx, raw.key, row, outline);
        Ok(())
    }

    fn signal(&self, ctx: Context<'_>, signal: TableSignal, time: i64, to: Children) -> Result<(), ProcessError> {
        match signal {
            TableSignal::EndRead(_) => ctx.reads().input.set(ReadState::default()),
            _ if self.is_sorted(ctx) => self.note_read(ctx),
            _ => return Ok(()),
        }
        ctx.forward_signal(to, signal, if self.extractor.is_some() { TIME_OF_EACH_ROW } else { time.max(0) })
    }
}

/// A source of records with keys `K` and values `V`.
pub(crate) fn source<K: Nullable, V: Nullable>(extractor: Option<Extractor>, formats: Formats) -> Make<dyn Source> {
    Arc::new(move || {
        let (extractor, formats) = (extractor.clone(), formats.clone());
        let (failure, buffer, names, columns) = Default::default();
        Box::new(TopicSource::<K, V> { extractor, formats, failure, buffer, names, columns, types: PhantomData })
    })
}

#[cold]
fn unconverted<T>(ctx: Context<'_>, part: &'static str, error: FormatError) -> ProcessError {
    match error {
        FormatError::Invalid(cause) => unreadable(ctx, part, SerdeError::new::<T>(cause)),
        FormatError::Fatal(_) => ctx.user_error(Box::new(error)).fatal(),
    }
}

#[cold]
fn unreadable(ctx: Context<'_>, part: &'static str, cause: SerdeError) -> ProcessError {
    let (topic, partition, offset) = origin(ctx);
    Failure::Deserialize { part, topic, partition, offset, cause }.into()
}

fn origin(ctx: Context<'_>) -> (Arc<str>, i32, i64) {
    ctx.origin().map_or_else(|| ("unknown".into(), -1, -1), |at| (at.topic, at.partition, at.offset))
}
