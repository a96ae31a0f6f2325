//! An operator's access to its task: forwarding, stores, output records and timers.

use super::{
    Children, PunctuationType, Raw, Row,
    envelope::Envelope,
    graph::{Graph, Origin, StoreSlot},
    table_reads::{RowKind, TableReads, TableSignal},
    time::NodeTime,
};
use crate::{
    error::{Failure, ProcessError},
    format::Columns,
    headers::Headers,
    ids::{NodeId, StoreId},
    outputs::{Outputs, Target, Write},
    serde::{Nullable, Serde, SerdeError, window_end},
    store::{StateStore, StoreError},
};
use std::sync::Arc;

/// An operator logs at most one late record in this time, in ms.
const WARNING_INTERVAL: i64 = 10_000;

/// A task as one of its nodes sees it.
#[derive(Clone, Copy)]
pub(crate) struct Context<'t> {
    graph: &'t Graph,
    node: NodeId,
}

impl<'t> Context<'t> {
    pub(super) fn new(graph: &'t Graph, node: NodeId) -> Self {
        Self { graph, node }
    }

    /// The node's name.
    pub(crate) fn name(self) -> &'t Arc<str> {
        self.graph.name(self.node)
    }

    pub(crate) fn forward(self, row: Row<'_>) -> Result<(), ProcessError> {
        self.graph.forward(self.node, row)
    }

    pub(crate) fn forward_among(self, to: Children, row: Row<'_>) -> Result<(), ProcessError> {
        self.graph.forward_among(self.node, to, row)
    }

    pub(crate) fn forward_signal(self, to: Children, signal: TableSignal, timestamp: i64) -> Result<(), ProcessError> {
        self.graph.forward_signal(self.node, to, signal, timestamp)
    }

    pub(crate) fn reads(self) -> &'t TableReads {
        &self.graph.reads
    }

    /// Whether the task maintains the global tables.
    pub(crate) fn is_global(self) -> bool {
        self.graph.is_global
    }

    /// See [`super::NodeSpec::feeds_windows`].
    pub(crate) fn feeds_windows(self) -> bool {
        self.graph.node(self.node).is_ok_and(|node| node.feeds_windows)
    }

    /// Calls `work` as if the current record had this envelope.
    pub(crate) fn with_envelope<R>(self, envelope: Envelope, work: impl FnOnce() -> R) -> R {
        let own = self.graph.envelope.replace(envelope);
        let result = work();
        self.graph.envelope.set(own);
        result
    }

    /// Has the current record reported as incomplete input, if it stems from such a row of a read.
    pub(crate) fn note_miscounted(self, is_meant: impl Fn(RowKind) -> bool) {
        if let Some(tag) = self.envelope().tag
            && is_meant(tag.kind)
        {
            self.reads().miscounted.borrow_mut().insert(tag);
        }
    }

    /// Notes that the current input record is a truncation, so that the table no longer depends on earlier records.
    pub(crate) fn note_truncation(self) {
        self.graph.truncations.borrow_mut().extend(self.origin().map(|at| (at.topic, at.offset)));
    }

    /// Notes the columns that the rows have from the current input record on.
    pub(crate) fn note_columns(self, columns: Columns) {
        self.graph.columns.borrow_mut().extend(self.origin().map(|at| (at, columns)));
    }

    /// Requests [`super::Operator::before_write`] for a key-value store, which may have a history.
    pub(crate) fn watch(self, store: StoreId) {
        self.graph.watchers.borrow_mut().push((store, self.node));
    }

    #[inline]
    pub(super) fn announce_write(self, store: StoreId, row: Row<'_>, key: &[u8]) -> Result<(), ProcessError> {
        for (_, node) in self.graph.watchers.borrow().iter().filter(|(watched, _)| *watched == store) {
            self.graph.before_write(*node, row, key)?;
        }
        Ok(())
    }

    /// Writes a signal to every partition of this sink's repartition topic.
    pub(crate) fn send_signal(self, signal: TableSignal, timestamp: i64) -> Result<(), ProcessError> {
        let null = None::<Vec<u8>>;
        let headers = signal.headers();
        (0..self.partitions())
            .try_for_each(|partition| self.send(None, Some(partition), (&null, &null), timestamp, &headers))
    }

    /// The number of records that the task has written and its owner has not sent.
    pub(crate) fn unsent_records(self) -> usize {
        self.graph.outputs.borrow().records().len()
    }

    /// Keeps the current record in its queue, so that its work continues after the results so far have been sent.
    pub(crate) fn repeat_record(self) {
        self.graph.is_unfinished.set(true);
    }

    /// The partition count of the topic of this source or repartition sink.
    pub(crate) fn partitions(self) -> i32 {
        self.graph.node(self.node).map_or(1, |node| node.partitions)
    }

    /// Forwards to one child only, by its index in the order of attachment.
    pub(crate) fn forward_to(self, child: usize, row: Row<'_>) -> Result<(), ProcessError> {
        self.graph.forward_to(self.node, child, row)
    }

    pub(crate) fn child_named(self, name: &str) -> Option<usize> {
        self.graph.child_named(self.node, name)
    }

    /// Counts a record that this operator drops, as Kafka Streams does.
    pub(crate) fn dropped(self, reason: &str) {
        self.graph.dropped.set(self.graph.dropped.get() + 1);
        tracing::debug!(node = %self.name(), reason, "a record is dropped");
    }

    /// Wall time in ms.
    pub(crate) fn now(self) -> i64 {
        self.graph.now.get()
    }

    /// Largest timestamp that the task has seen, in ms.
    pub(crate) fn stream_time(self) -> i64 {
        self.graph.stream_time.get()
    }

    /// The stream time that this node's timers follow, in ms.
    pub(crate) fn timer_time(self) -> i64 {
        self.graph.timer_time(self.node)
    }

    /// This node's stream time in ms, if a watermark decides it.
    pub(crate) fn watermark(self) -> Option<i64> {
        self.graph.time_of(self.node).and_then(NodeTime::stream_time)
    }

    /// The operator's new stream time after a record with `timestamp`, given its previous stream time `time`.
    pub(crate) fn time_after(self, time: i64, timestamp: i64) -> i64 {
        time.max(self.watermark().unwrap_or(timestamp))
    }

    /// The operator's new stream time after the watermark has advanced, given its previous stream time `time`.
    pub(crate) fn advanced_time(self, time: i64) -> i64 {
        self.time_after(time, -1)
    }

    /// The time against which the current record's lateness is measured, given the operator's stream time. See
    /// [`Envelope::time`].
    pub(crate) fn lateness_time(self, time: i64) -> i64 {
        time.max(self.record_time().unwrap_or(-1))
    }

    fn record_time(self) -> Option<i64> {
        self.graph.time_of(self.node)?.record_time(self.envelope().time)
    }

    /// Whether this operator may log a warning about dropped records now. Limits their rate.
    pub(crate) fn may_warn(self) -> bool {
        let Ok(node) = self.graph.node(self.node) else { return false };
        let is_due = self.now() >= node.next_warning.get();
        if is_due {
            node.next_warning.set(self.now().saturating_add(WARNING_INTERVAL));
        }
        is_due
    }

    /// Counts a record that missed some of its windows, and logs it at a limited rate.
    #[cold]
    pub(crate) fn count_late(self, timestamp: i64) {
        let Ok(node) = self.graph.node(self.node) else { return };
        node.late.set(node.late.get() + 1);
        self.note_miscounted(|kind| kind != RowKind::Corrected);

        if self.may_warn() {
            tracing::warn!(
                operator = %node.name, partition = self.partition(), timestamp, total = node.late.get(),
                "a late record is dropped; lengthen the grace period, or keep such records with `late_records_to`"
            );
        }
    }

    /// [`Context::count_late`] for a record that is in no result. Writes it to the side output, if there is one.
    #[cold]
    pub(crate) fn late<K: Nullable, V: Nullable>(self, row: Row<'_>) -> Result<(), ProcessError> {
        self.count_late(row.timestamp);
        let Some(topic) = &self.graph.node(self.node)?.late_topic else { return Ok(()) };
        self.send(Some(topic.clone()), None, (row.key::<K>(self)?, row.value::<V>(self)?), row.timestamp, row.headers)
    }

    pub(crate) fn partition(self) -> i32 {
        self.graph.partition
    }

    /// The origin of the current record; `None` in a timer's call.
    pub(crate) fn origin(self) -> Option<Origin> {
        self.graph.origin.borrow().clone()
    }

    /// What the current record carried through a repartition topic.
    pub(crate) fn envelope(self) -> Envelope {
        self.graph.envelope.get()
    }

    /// Processes one of several buffered records, so that its failure is handled without losing the others.
    pub(crate) fn isolated(self, work: impl FnOnce() -> Result<(), ProcessError>) -> Result<(), ProcessError> {
        self.graph.guarded(self.name(), work)
    }

    /// [`Context::isolated`] for a buffered record whose bytes are available. If processing fails, that record goes to
    /// the dead letter queue, and not the current input record.
    pub(crate) fn buffered(
        self,
        record: Raw<'_>,
        work: impl FnOnce() -> Result<(), ProcessError>,
    ) -> Result<(), ProcessError> {
        let (skipped, origin) = (self.graph.skipped.take(), self.graph.origin.take());
        let result = self.with_envelope(Envelope { tag: None, ..self.envelope() }, || self.isolated(work));
        self.graph.write_dead_letter(Some(record));
        self.graph.skipped.replace(skipped);
        self.graph.origin.replace(origin);
        result
    }

    /// Empty headers, for results that have no input record.
    pub(crate) fn no_headers() -> &'static Headers {
        Graph::no_headers()
    }

    /// Calls `work` with an empty scratch buffer.
    fn buffer<R>(self, work: impl FnOnce(&mut Vec<u8>) -> R) -> R {
        let mut buffer = self.graph.buffers.borrow_mut().pop().unwrap_or_default();
        buffer.clear();
        let result = work(&mut buffer);
        self.graph.buffers.borrow_mut().push(buffer);
        result
    }

    /// Calls `work` with the serialized key or value.
    pub(crate) fn serialized<T: Serde, R>(
        self,
        value: &T,
        work: impl FnOnce(&[u8]) -> Result<R, ProcessError>,
    ) -> Result<R, ProcessError> {
        self.buffer(|buffer| {
            value.encode(buffer).map_err(|cause| self.serialize_error(cause))?;
            work(buffer)
        })
    }

    /// Like [`Self::serialized`], for an optional value.
    pub(crate) fn serialized_option<T: Serde, R>(
        self,
        value: Option<&T>,
        work: impl FnOnce(Option<&[u8]>) -> Result<R, ProcessError>,
    ) -> Result<R, ProcessError> {
        match value {
            Some(value) => self.serialized(value, |bytes| work(Some(bytes))),
            None => work(None),
        }
    }

    pub(crate) fn serialize_error(self, cause: SerdeError) -> ProcessError {
        Failure::Serialize { node: self.name().clone(), cause }.into()
    }

    /// An error of the application's own code.
    pub(crate) fn user_error(self, cause: Box<dyn std::error::Error + Send + Sync>) -> ProcessError {
        Failure::User { node: self.name().clone(), cause }.into()
    }

    fn store_error(self, store: StoreId, cause: impl ToString) -> ProcessError {
        let name = match self.graph.stores.get(store) {
            Some(StoreSlot::Own(store)) => store.try_borrow().ok().map(|store| store.name().clone()),
            Some(StoreSlot::Global(store)) => Some(store.read().name().clone()),
            _ => None,
        };
        Failure::Store { store: name.unwrap_or_else(|| "unknown".into()), cause: cause.to_string() }.into()
    }

    /// Whether the store is materialized. The store of a table that is never looked up is not.
    pub(crate) fn has_store(self, id: StoreId) -> bool {
        !matches!(self.graph.stores.get(id), None | Some(StoreSlot::Absent))
    }

    /// How often the task's operators have read or written a store.
    pub(crate) fn store_accesses(self) -> u64 {
        self.graph.store_accesses.get()
    }

    pub(crate) fn read_store<R>(
        self,
        id: StoreId,
        work: impl FnOnce(&StateStore) -> Result<R, StoreError>,
    ) -> Result<R, ProcessError> {
        self.graph.store_accesses.set(self.store_accesses() + 1);
        let result = match self.graph.stores.get(id) {
            Some(StoreSlot::Own(store)) => work(&store.borrow()),
            Some(StoreSlot::Global(store)) => work(&store.read()),
            _ => Err(StoreError("it belongs to another task".to_owned())),
        };
        result.map_err(|cause| self.store_error(id, cause))
    }

    pub(crate) fn write_store<R>(
        self,
        id: StoreId,
        work: impl FnOnce(&mut StateStore, &mut Outputs) -> Result<R, StoreError>,
    ) -> Result<R, ProcessError> {
        self.graph.store_accesses.set(self.store_accesses() + 1);
        let result = match self.graph.stores.get(id) {
            Some(StoreSlot::Own(store)) => work(&mut store.borrow_mut(), &mut self.graph.outputs.borrow_mut()),
            Some(StoreSlot::Global(store)) if self.graph.is_global => {
                work(&mut store.write(), &mut self.graph.outputs.borrow_mut())
            }
            Some(StoreSlot::Global(_)) => Err(StoreError("a global table is read-only: write to its topic".to_owned())),
            _ => Err(StoreError("it belongs to another task".to_owned())),
        };
        result.map_err(|cause| self.store_error(id, cause))
    }

    /// Writes a record.
    pub(crate) fn send<K: Nullable, V: Nullable>(
        self,
        target: Option<Arc<str>>,
        partition: Option<i32>,
        (key, value): (&K, &V),
        timestamp: i64,
        headers: &Headers,
    ) -> Result<(), ProcessError> {
        let parts: (Write<'_>, Write<'_>) = (&mut |out| key.to_record(out), &mut |out| value.to_record(out));
        let target = target.map_or(Target::Sink(self.node), Target::Topic);
        let mut envelope = Envelope::default();
        if self.graph.is_repartition(self.node) {
            envelope = Envelope {
                window_end: window_end(key),
                time: self.record_time().filter(|time| *time > timestamp),
                tag: self.envelope().tag,
            };
        }
        let sent = self.graph.outputs.borrow_mut().send(target, partition, parts, timestamp, &envelope.wrap(headers));
        sent.map_err(|cause| self.serialize_error(cause))
    }

    /// The partition count of this source's topic, if its keys must hash to the task's partition.
    pub(crate) fn checked_partitions(self) -> Option<i32> {
        self.graph.node(self.node).ok()?.checked_partitions
    }

    /// Starts a timer of this node and returns its id. The interval is in ms.
    pub(crate) fn schedule(self, interval: i64, clock: PunctuationType) -> usize {
        self.graph.timers.borrow_mut().start(self.node, clock, interval, self.now())
    }

    pub(crate) fn cancel(self, timer: usize) {
        self.graph.timers.borrow_mut().stop(timer);
    }
}
