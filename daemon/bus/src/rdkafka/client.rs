//! A librdkafka client with its event queue. This file has all of this bus's unsafe code.
//!
//! The `rdkafka` crate's own polling does not suit a task. It cannot wake a future for a producer, does not distinguish
//! an empty queue from a served event, drops the partition of an error, and panics on a header name that is not UTF-8.
//! The queue is therefore read here.

use super::{error_map::Fault, properties::Properties};
use crate::ConsumedRecord;
use bytes::Bytes;
use levada_client::Token;
use levada_connector_api::{RawHeader, TimestampType, TopicPartition};
use levada_env::{Instant, time::Duration};
use parking_lot::Mutex;
use rdkafka::{
    ClientConfig, ClientContext, TopicPartitionList,
    admin::AdminClient,
    bindings as rd,
    config::{FromClientConfigAndContext, RDKafkaLogLevel},
    consumer::{BaseConsumer, Consumer, ConsumerContext},
    error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code},
    producer::{BaseProducer, DeliveryResult, Producer, ProducerContext},
};
use std::{
    ffi::{CStr, CString, c_char, c_void},
    marker::PhantomData,
    mem::ManuallyDrop,
    ops::Deref,
    ptr::{self, NonNull},
    sync::{Arc, OnceLock},
};
use tokio::{sync::Notify, task::AbortHandle};

/// How long a client does not log the same error again.
const REPEAT: Duration = Duration::from_secs(10);

/// The three kinds of client.
pub(super) type ProducerClient = Client<BaseProducer<Context>>;
pub(super) type ConsumerClient = Client<BaseConsumer<Context>>;
pub(super) type AdminHandle = AdminClient<Context>;

/// Forwards a client's logs and errors.
pub(super) struct Context {
    client_id: String,
    /// The error that was logged last, and when.
    last: Mutex<Option<(Option<Code>, Instant)>>,
}

impl ClientContext for Context {
    fn log(&self, _level: RDKafkaLogLevel, facility: &str, text: &str) {
        // A failed connection is also reported as an error.
        if facility != "FAIL" {
            tracing::warn!(client = self.client_id, "librdkafka: {text}");
        }
    }

    fn error(&self, error: KafkaError, text: &str) {
        let (code, mut last) = (error.rdkafka_error_code(), self.last.lock());
        let is_repeated = last.is_some_and(|(before, at)| before == code && at.elapsed() < REPEAT);
        if !matches!(code, Some(Code::AllBrokersDown | Code::PartitionEOF)) && !is_repeated {
            *last = Some((code, Instant::now()));
            tracing::warn!(client = self.client_id, "librdkafka: {text}");
        }
    }
}

impl ConsumerContext for Context {}

impl ProducerContext for Context {
    type DeliveryOpaque = usize;

    /// Called only for records that are purged while the producer is dropped.
    fn delivery(&self, _result: &DeliveryResult<'_>, _batch: usize) {}
}

/// A client type of the `rdkafka` crate.
pub(super) trait Handle: FromClientConfigAndContext<Context> + Send + Sync + 'static {
    fn base(&self) -> &rdkafka::client::Client<Context>;
}

impl Handle for BaseProducer<Context> {
    fn base(&self) -> &rdkafka::client::Client<Context> {
        self.client()
    }
}

impl Handle for BaseConsumer<Context> {
    fn base(&self) -> &rdkafka::client::Client<Context> {
        self.client()
    }
}

impl Handle for AdminHandle {
    fn base(&self) -> &rdkafka::client::Client<Context> {
        self.inner()
    }
}

/// A reference to a queue of librdkafka, which wakes a future when the queue is no longer empty. Its client must outlive it.
struct Queue {
    raw: NonNull<rd::rd_kafka_queue_t>,
    filled: Arc<Notify>,
}

// SAFETY: librdkafka's queues lock themselves.
unsafe impl Send for Queue {}
// SAFETY: as above.
unsafe impl Sync for Queue {}

impl Queue {
    /// # Safety
    /// `raw` is a reference that nobody else destroys, and the queue is dropped before its client.
    unsafe fn new(raw: NonNull<rd::rd_kafka_queue_t>) -> Self {
        unsafe extern "C" fn wake(_client: *mut rd::rd_kafka_t, filled: *mut c_void) {
            // SAFETY: `drop` removes this callback, under the queue's lock, before the `Notify` is freed.
            unsafe { &*filled.cast::<Notify>() }.notify_one();
        }
        let filled = Arc::new(Notify::new());
        // SAFETY: the queue is valid, by this function's contract.
        unsafe { rd::rd_kafka_queue_cb_event_enable(raw.as_ptr(), Some(wake), Arc::as_ptr(&filled).cast_mut().cast()) };
        Self { raw, filled }
    }

    fn pop(&self) -> Option<RawEvent<'_>> {
        // SAFETY: the queue is valid.
        NonNull::new(unsafe { rd::rd_kafka_queue_poll(self.raw.as_ptr(), 0) }).map(|raw| RawEvent(raw, PhantomData))
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        // SAFETY: the reference is ours, and is not used again.
        unsafe {
            rd::rd_kafka_queue_cb_event_enable(self.raw.as_ptr(), None, ptr::null_mut());
            rd::rd_kafka_queue_destroy(self.raw.as_ptr());
        }
    }
}

/// An event. It owns all memory that librdkafka's accessors for it point to.
struct RawEvent<'a>(NonNull<rd::rd_kafka_event_t>, PhantomData<&'a Queue>);

impl Drop for RawEvent<'_> {
    fn drop(&mut self) {
        // SAFETY: the event is ours, and is not used again.
        unsafe { rd::rd_kafka_event_destroy(self.0.as_ptr()) };
    }
}

impl RawEvent<'_> {
    fn code(&self) -> Code {
        // SAFETY: the event is valid.
        unsafe { rd::rd_kafka_event_error(self.0.as_ptr()) }.into()
    }

    /// The partitions of a rebalance or a commit, each with its error.
    fn partitions(&self) -> Vec<(TopicPartition, Code)> {
        // SAFETY: the event owns the list, which has `cnt` elements.
        unsafe {
            let list = rd::rd_kafka_event_topic_partition_list(self.0.as_ptr()).as_ref();
            let elements = list.and_then(|list| slice(list.elems, list.cnt as usize)).unwrap_or_default();
            elements.iter().map(|element| (partition_of(element), element.err.into())).collect()
        }
    }

    /// The partition and offset of an error.
    fn place(&self) -> Option<(TopicPartition, i64)> {
        // SAFETY: the call returns null or a copy, which is ours to destroy.
        unsafe {
            let copy = rd::rd_kafka_event_topic_partition(self.0.as_ptr());
            let place = copy.as_ref().map(|element| (partition_of(element), element.offset))?;
            rd::rd_kafka_topic_partition_destroy(copy);
            Some(place)
        }
    }

    fn log(&self, context: &Context) {
        let (mut facility, mut line, mut level) = (ptr::null(), ptr::null(), 0);
        // SAFETY: on success both strings are set, and belong to the event.
        unsafe {
            if rd::rd_kafka_event_log(self.0.as_ptr(), &raw mut facility, &raw mut line, &raw mut level) == 0 {
                context.log(RDKafkaLogLevel::Warning, &text(facility), &text(line));
            }
        }
    }
}

/// An event of a client.
pub(super) enum Event<'a> {
    /// A fetched record.
    Record(Fetched<'a>),
    /// Records that were acknowledged or failed.
    Delivered(Vec<Delivered>),
    /// The group assigns these partitions. The member waits for [`Consumer::assign`].
    Assign(Vec<TopicPartition>),
    /// The group revokes all partitions. The member waits for [`Consumer::unassign`].
    Revoke,
    /// All records of a partition before this offset were delivered.
    End(TopicPartition, i64),
    /// An error, which is logged already, and its partition.
    Fault(Fault, Option<TopicPartition>),
}

/// Consecutive records with the same outcome.
pub(super) struct Delivered {
    /// The batch id that the records were sent with.
    pub(super) batch: u64,
    /// The offset of the first one; negative if there is none.
    pub(super) offset: i64,
    pub(super) records: usize,
    pub(super) code: Code,
}

/// A record inside librdkafka's fetch buffer.
pub(super) struct Fetched<'a> {
    message: NonNull<rd::rd_kafka_message_t>,
    _event: RawEvent<'a>,
}

impl Fetched<'_> {
    fn message(&self) -> &rd::rd_kafka_message_t {
        // SAFETY: the event owns the message.
        unsafe { self.message.as_ref() }
    }

    /// Its topic's name, and its partition.
    pub(super) fn place(&self) -> (&[u8], i32) {
        // SAFETY: a fetched message keeps its topic alive.
        (unsafe { CStr::from_ptr(rd::rd_kafka_topic_name(self.message().rkt)) }.to_bytes(), self.message().partition)
    }

    /// The record, with its bytes copied by `copy`.
    pub(super) fn record(&self, mut copy: impl FnMut(&[u8]) -> Bytes) -> ConsumedRecord {
        let (message, raw) = (self.message(), self.message.as_ptr());
        let mut kind = rd::rd_kafka_timestamp_type_t::RD_KAFKA_TIMESTAMP_NOT_AVAILABLE;
        let (mut list, mut headers) = (ptr::null_mut(), Vec::new());
        let (mut name, mut value, mut size) = (ptr::null(), ptr::null(), 0);
        // SAFETY: the message owns its key, value and headers, whose lengths librdkafka gives.
        unsafe {
            let timestamp = rd::rd_kafka_message_timestamp(raw, &raw mut kind);
            if is_ok(rd::rd_kafka_message_headers(raw, &raw mut list)) {
                while is_ok(rd::rd_kafka_header_get_all(
                    list,
                    headers.len(),
                    &raw mut name,
                    &raw mut value,
                    &raw mut size,
                )) {
                    headers.push(RawHeader { key: text(name).into(), value: slice(value.cast(), size).map(&mut copy) });
                }
            }
            let is_append_time = kind == rd::rd_kafka_timestamp_type_t::RD_KAFKA_TIMESTAMP_LOG_APPEND_TIME;
            ConsumedRecord {
                offset: message.offset,
                timestamp,
                timestamp_type: if is_append_time { TimestampType::LogAppendTime } else { TimestampType::CreateTime },
                key: slice(message.key.cast::<u8>(), message.key_len).map(&mut copy),
                value: slice(message.payload.cast::<u8>(), message.len).map(&mut copy),
                headers: if headers.is_empty() { std::sync::Arc::default() } else { headers.into() },
            }
        }
    }
}

/// A librdkafka client and its event queue.
pub(super) struct Client<H: Handle> {
    /// The queue is dropped first.
    parts: ManuallyDrop<(Queue, H)>,
    runtime: tokio::runtime::Handle,
    companion: OnceLock<AbortHandle>,
}

impl<H: Handle> Deref for Client<H> {
    type Target = H;

    fn deref(&self) -> &H {
        &self.parts.1
    }
}

impl<H: Handle> Drop for Client<H> {
    fn drop(&mut self) {
        self.companion.get().inspect(|companion| companion.abort());
        // SAFETY: the field is not used again.
        let parts = unsafe { ManuallyDrop::take(&mut self.parts) };
        // Dropping a client blocks until its threads have ended.
        self.runtime.spawn_blocking(move || drop(parts));
    }
}

impl<H: Handle> Client<H> {
    pub(super) fn new(properties: Properties, runtime: tokio::runtime::Handle) -> KafkaResult<Self> {
        let context =
            Context { client_id: properties.get("client.id").cloned().unwrap_or_default(), last: Mutex::default() };
        let mut config: ClientConfig = properties.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        let handle: H = config.set_log_level(RDKafkaLogLevel::Warning).create_with_context(context)?;
        let raw = handle.base().native_ptr();
        // SAFETY: both calls return a new reference or null, and `parts` drops the queue first. A consumer's main queue
        // is forwarded to its consumer queue.
        let queue = unsafe {
            let consumers = NonNull::new(rd::rd_kafka_queue_get_consumer(raw));
            consumers.or_else(|| NonNull::new(rd::rd_kafka_queue_get_main(raw))).map(|queue| Queue::new(queue))
        };
        let queue = queue.ok_or_else(|| KafkaError::ClientCreation("the client has no queue".to_owned()))?;
        Ok(Self { parts: ManuallyDrop::new((queue, handle)), runtime, companion: OnceLock::new() })
    }

    fn raw(&self) -> *mut rd::rd_kafka_t {
        self.base().native_ptr()
    }

    /// Aborts a Tokio task when this client is dropped.
    pub(super) fn end_with_it(&self, companion: AbortHandle) {
        let _ = self.companion.set(companion);
    }

    /// Waits for events, after [`Client::next`] has returned none. May return spuriously.
    pub(super) async fn filled(&self) {
        self.parts.0.filled.notified().await;
    }

    /// The next event, without waiting.
    pub(super) fn next(&self) -> Option<Event<'_>> {
        loop {
            let event = self.parts.0.pop()?;
            let raw = event.0.as_ptr();
            // SAFETY: the event is valid.
            match unsafe { rd::rd_kafka_event_type(raw) } {
                rd::RD_KAFKA_EVENT_FETCH => {
                    // SAFETY: the event is valid.
                    if let Some(message) = NonNull::new(unsafe { rd::rd_kafka_event_message_next(raw) }.cast_mut()) {
                        return Some(Event::Record(Fetched { message, _event: event }));
                    }
                }
                rd::RD_KAFKA_EVENT_DR => return Some(Event::Delivered(deliveries(&event))),
                rd::RD_KAFKA_EVENT_REBALANCE => {
                    if event.code() != Code::AssignPartitions {
                        return Some(Event::Revoke);
                    }
                    return Some(Event::Assign(
                        event.partitions().into_iter().map(|(partition, _)| partition).collect(),
                    ));
                }
                rd::RD_KAFKA_EVENT_ERROR => return Some(self.error(&event)),
                rd::RD_KAFKA_EVENT_LOG => event.log(self.base().context()),
                _ => {}
            }
        }
    }

    fn error(&self, event: &RawEvent<'_>) -> Event<'_> {
        match (event.code(), event.place()) {
            (Code::PartitionEOF, Some((partition, offset))) => Event::End(partition, offset),
            (code, place) => {
                // SAFETY: the string belongs to the event, or is static.
                let text = unsafe { text(rd::rd_kafka_event_error_string(event.0.as_ptr())) };
                self.base().context().error(KafkaError::Global(code), &text);
                Event::Fault(self.fatal().unwrap_or(Fault { code, text }), place.map(|(partition, _)| partition))
            }
        }
    }

    /// The client's fatal error, if any. After one, the client is unusable.
    pub(super) fn fatal(&self) -> Option<Fault> {
        self.base().fatal_error().map(|(code, text)| Fault { code, text })
    }

    /// Sets the token for future authentications. It expires at `ends_ms` since the epoch.
    pub(super) fn set_token(&self, token: &Token, ends_ms: i64) -> Result<(), String> {
        let own = |text: &String| CString::new(text.as_str()).map_err(|_| "a token or an extension holds a zero byte");
        let value = own(&token.value)?;
        let extensions = token.extensions.iter().flat_map(|(name, value)| [own(name), own(value)]);
        let extensions = extensions.collect::<Result<Vec<_>, _>>()?;
        let mut pointers: Vec<_> = extensions.iter().map(|text| text.as_ptr()).collect();
        let mut cause: [c_char; 256] = [0; 256];
        // SAFETY: librdkafka copies the strings, and writes a NUL-terminated one into `cause`.
        unsafe {
            let (name, count, capacity) = (c"levada".as_ptr(), pointers.len(), cause.len());
            let (list, into) = (pointers.as_mut_ptr(), cause.as_mut_ptr());
            let code = rd::rd_kafka_oauthbearer_set_token(
                self.raw(),
                value.as_ptr(),
                ends_ms,
                name,
                list,
                count,
                into,
                capacity,
            );
            if is_ok(code) { Ok(()) } else { Err(text(cause.as_ptr())) }
        }
    }
}

impl ConsumerClient {
    /// Submits a commit without waiting. The future yields its result.
    pub(super) fn submit_commit<'a>(
        &'a self,
        offsets: &TopicPartitionList,
    ) -> Result<impl Future<Output = Result<(), Fault>> + Send + use<'a>, Fault> {
        // SAFETY: the new queue lives in a future that borrows the client. librdkafka copies the offsets.
        let (queue, code) = unsafe {
            let queue = Queue::new(NonNull::new(rd::rd_kafka_queue_new(self.raw())).ok_or(Code::Fail)?);
            let code = rd::rd_kafka_commit_queue(self.raw(), offsets.ptr(), queue.raw.as_ptr(), None, ptr::null_mut());
            (queue, code)
        };
        if !is_ok(code) {
            return Err(Code::from(code).into());
        }
        // The response has a top-level error only if every partition has one.
        let first_error = |response: RawEvent<'_>| {
            let codes = response.partitions().into_iter().map(|(_, code)| code);
            [response.code()].into_iter().chain(codes).find(|code| *code != Code::NoError)
        };
        Ok(async move {
            loop {
                if let Some(error) = queue.pop().map(first_error) {
                    return error.map_or(Ok(()), |code| Err(code.into()));
                }
                queue.filled.notified().await;
            }
        })
    }

    /// The member's id in its group; empty before it has joined.
    pub(super) fn member_id(&self) -> String {
        // SAFETY: the call returns null or a string, which is ours to free.
        unsafe {
            let id = rd::rd_kafka_memberid(self.raw());
            let own = text(id);
            rd::rd_kafka_mem_free(self.raw(), id.cast());
            own
        }
    }

    /// A partition's high watermark as of the last fetch.
    pub(super) fn high_watermark(&self, partition: &TopicPartition) -> Option<i64> {
        let (topic, mut low, mut high) = (CString::new(&*partition.topic).ok()?, -1, -1);
        // SAFETY: all pointers are valid for the call.
        unsafe {
            rd::rd_kafka_get_watermark_offsets(
                self.raw(),
                topic.as_ptr(),
                partition.partition,
                &raw mut low,
                &raw mut high,
            );
        }
        (high >= 0).then_some(high)
    }

    /// Sets each offset of `partitions` to the one after the last record or transaction marker that has left the queue.
    pub(super) fn read_positions(&self, partitions: &mut TopicPartitionList) {
        // SAFETY: nobody else uses the list.
        unsafe { rd::rd_kafka_position(self.raw(), partitions.ptr()) };
    }
}

/// The records of a delivery report. Adjacent records with the same batch and outcome are merged.
fn deliveries(event: &RawEvent<'_>) -> Vec<Delivered> {
    let mut runs: Vec<Delivered> = Vec::new();
    // SAFETY: the event owns its messages.
    while let Some(message) = unsafe { rd::rd_kafka_event_message_next(event.0.as_ptr()).as_ref() } {
        let rd::rd_kafka_message_t { _private: opaque, err, offset, .. } = *message;
        let (batch, code) = (opaque as u64, Code::from(err));
        let follows =
            |run: &Delivered| if run.offset < 0 { offset < 0 } else { offset == run.offset + run.records as i64 };
        match runs.last_mut() {
            Some(run) if (run.batch, run.code) == (batch, code) && follows(run) => run.records += 1,
            _ => runs.push(Delivered { batch, offset, records: 1, code }),
        }
    }
    runs
}

fn is_ok(code: rd::rd_kafka_resp_err_t) -> bool {
    code == rd::rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR
}

/// # Safety
/// `start` is null, or points to `count` elements that live for `'a`.
unsafe fn slice<'a, T>(start: *const T, count: usize) -> Option<&'a [T]> {
    // SAFETY: by this function's contract.
    (!start.is_null()).then(|| unsafe { std::slice::from_raw_parts(start, count) })
}

/// # Safety
/// `start` is null, or points to a NUL-terminated string.
unsafe fn text(start: *const c_char) -> String {
    // SAFETY: by this function's contract.
    if start.is_null() { String::new() } else { unsafe { CStr::from_ptr(start) }.to_string_lossy().into_owned() }
}

/// # Safety
/// librdkafka must have created `element`.
unsafe fn partition_of(element: &rd::rd_kafka_topic_partition_t) -> TopicPartition {
    // SAFETY: librdkafka's topic names end with a zero byte.
    TopicPartition { topic: unsafe { text(element.topic) }.into(), partition: element.partition }
}
