//! The daemon's context as the task sees it: callbacks behind the usual traits.

use crate::{
    ConnectorError, Problem, Progress, Result, SignalTopic, SinkRecord, SinkTaskContext, SourceOffset, SourcePartition,
    SourceTaskContext, TaskSignal, TopicPartition,
    abi::{
        batch, json,
        layout::{self, Buffer, Slice},
        sized::copied,
        status,
    },
};
use std::{mem::offset_of, time::Duration};

/// Context of a source task; gives the context back when the last reference is dropped.
pub(super) struct SourceContext {
    /// A copy of the daemon's table, so that calls a later version adds may be missing in it.
    raw: layout::SourceContext,
    connector: String,
    task: usize,
}

/// Context of a sink task; as [`SourceContext`].
pub(super) struct SinkContext {
    /// As above.
    raw: layout::SinkContext,
    connector: String,
    task: usize,
}

// SAFETY: the daemon's calls may come from any thread, by contract of the context.
unsafe impl Send for SourceContext {}
// SAFETY: as above.
unsafe impl Sync for SourceContext {}
// SAFETY: as above.
unsafe impl Send for SinkContext {}
// SAFETY: as above.
unsafe impl Sync for SinkContext {}

macro_rules! context {
    ($name:ident, $least:expr) => {
        impl $name {
            /// Takes the context over.
            ///
            /// # Safety
            /// `raw` is null or a context as the layout describes it, which now belongs to this value.
            pub(crate) unsafe fn take(raw: *const layout::$name) -> Result<Self> {
                if raw.is_null() {
                    return Err(ConnectorError::fatal("the context is null"));
                }
                // SAFETY: by contract; a call that is missing is all zeros.
                let table = unsafe { copied(raw, $least) };
                // A daemon of an earlier minor version has no calls after the first ones.
                let table = table
                    .map_err(|_| ConnectorError::fatal("the daemon's context is older than this library supports"))?;
                // SAFETY: the name is valid until `release`.
                let connector = String::from_utf8_lossy(unsafe { table.connector.bytes() }).into_owned();
                let task = table.task as usize;
                Ok(Self { raw: table, connector, task })
            }

            fn raw(&self) -> &layout::$name {
                &self.raw
            }
        }

        impl Drop for $name {
            fn drop(&mut self) {
                if let Some(release) = self.raw().release {
                    // SAFETY: called once; nothing of the context is used afterwards.
                    unsafe { release(self.raw().handle) }
                }
            }
        }
    };
}

/// The context of a connector, for [`crate::ConnectorContext`]; gives it back when it is dropped.
pub(super) struct ConnectorContext {
    /// A copy of the daemon's table.
    raw: layout::ConnectorContext,
}

// SAFETY: the daemon's calls may come from any thread, by contract of the context.
unsafe impl Send for ConnectorContext {}
// SAFETY: as above.
unsafe impl Sync for ConnectorContext {}

impl ConnectorContext {
    /// Takes the context over; `None` where there is none.
    ///
    /// # Safety
    /// `raw` is null or a context as the layout describes it, which now belongs to this value.
    pub(super) unsafe fn take(raw: *const layout::ConnectorContext) -> Option<Self> {
        if raw.is_null() {
            return None;
        }
        let least = offset_of!(layout::ConnectorContext, release) + size_of::<usize>();
        // SAFETY: by contract; a call that is missing is all zeros.
        unsafe { copied(raw, least) }.ok().map(|raw| Self { raw })
    }

    /// Asks for new task configurations.
    pub(super) fn request_task_reconfiguration(&self) {
        if let Some(call) = self.raw.request_task_reconfiguration {
            // SAFETY: the context is valid.
            unsafe { call(self.raw.handle) }
        }
    }
}

impl Drop for ConnectorContext {
    fn drop(&mut self) {
        if let Some(release) = self.raw.release {
            // SAFETY: called once; nothing of the context is used afterwards.
            unsafe { release(self.raw.handle) }
        }
    }
}

context!(SourceContext, offset_of!(layout::SourceContext, progress));
context!(SinkContext, offset_of!(layout::SinkContext, report));

fn missing(call: &str) -> ConnectorError {
    ConnectorError::fatal(format!("the daemon's context has no `{call}`"))
}

impl SourceTaskContext for SourceContext {
    fn connector(&self) -> &str {
        &self.connector
    }

    fn task(&self) -> usize {
        self.task
    }

    fn offsets(&self, partitions: &[SourcePartition]) -> Result<Vec<Option<SourceOffset>>> {
        let call = self.raw().offsets.ok_or_else(|| missing("offsets"))?;
        let asked = json::bytes(&json::of_partitions(partitions));
        let mut out = Buffer::EMPTY;
        // SAFETY: the arguments live as long as the call, and `out` is filled as a buffer is.
        let (status, answer) = unsafe { (call(self.raw().handle, Slice::of(&asked), &raw mut out), out.take()) };
        if status != status::OK {
            return Err(status::error_of(status, answer.as_ref()));
        }
        let offsets = json::to_objects(json::parse(answer.as_ref(), "offsets")?, "offsets")?;
        if offsets.len() != partitions.len() {
            return Err(ConnectorError::fatal("the daemon returned a different number of offsets than requested"));
        }
        Ok(offsets)
    }

    fn cancelled(&self) -> bool {
        // SAFETY: the context is valid.
        self.raw().cancelled.is_none_or(|call| unsafe { call(self.raw().handle) } != 0)
    }

    fn wait(&self, timeout: Duration) -> bool {
        let millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        // SAFETY: the context is valid.
        self.raw().wait.is_none_or(|call| unsafe { call(self.raw().handle, millis) } != 0)
    }

    fn warn(&self, text: &str) {
        if let Some(call) = self.raw().warn {
            // SAFETY: the context is valid and the text lives as long as the call.
            unsafe { call(self.raw().handle, Slice::of(text.as_bytes())) }
        }
    }

    fn set_progress(&self, progress: Progress) {
        if let Some(call) = self.raw().progress {
            let json = progress.to_json().to_string();
            // SAFETY: the context is valid and the text lives as long as the call.
            unsafe { call(self.raw().handle, Slice::of(json.as_bytes())) }
        }
    }

    fn set_problems(&self, problems: Vec<Problem>) {
        if let Some(call) = self.raw().problems {
            let json = Problem::to_json(&problems).to_string();
            // SAFETY: the context is valid and the text lives as long as the call.
            unsafe { call(self.raw().handle, Slice::of(json.as_bytes())) }
        }
    }

    fn accept_signals(&self, topic: Option<&SignalTopic>) -> Result<()> {
        let call = self.raw().accept_signals.ok_or_else(|| missing("accept_signals"))?;
        let topic = json::bytes(&json::of_signal_topic(topic));
        let mut out = Buffer::EMPTY;
        // SAFETY: the arguments live as long as the call, and `out` is filled as a buffer is.
        let (status, answer) = unsafe { (call(self.raw().handle, Slice::of(&topic), &raw mut out), out.take()) };
        if status == status::OK { Ok(()) } else { Err(status::error_of(status, answer.as_ref())) }
    }

    fn take_signals(&self) -> Vec<TaskSignal> {
        let Some(call) = self.raw().take_signals else { return Vec::new() };
        let mut out = Buffer::EMPTY;
        // SAFETY: `out` is filled as a buffer is.
        let (status, answer) = unsafe { (call(self.raw().handle, &raw mut out), out.take()) };
        if status != status::OK {
            return Vec::new();
        }
        // The daemon writes them by `of_signals`; what is none is left out.
        json::parse(answer.as_ref(), "signals").map(|signals| json::to_signals(&signals)).unwrap_or_default()
    }
}

impl SinkTaskContext for SinkContext {
    fn connector(&self) -> &str {
        &self.connector
    }

    fn task(&self) -> usize {
        self.task
    }

    fn request_commit(&self) {
        if let Some(call) = self.raw().request_commit {
            // SAFETY: the context is valid.
            unsafe { call(self.raw().handle) }
        }
    }

    fn set_retry_backoff(&self, backoff: Duration) {
        if let Some(call) = self.raw().set_retry_backoff {
            // SAFETY: the context is valid.
            unsafe { call(self.raw().handle, u64::try_from(backoff.as_millis()).unwrap_or(u64::MAX)) }
        }
    }

    fn cancelled(&self) -> bool {
        // SAFETY: the context is valid.
        self.raw().cancelled.is_none_or(|call| unsafe { call(self.raw().handle) } != 0)
    }

    fn warn(&self, text: &str) {
        if let Some(call) = self.raw().warn {
            // SAFETY: the context is valid and the text lives as long as the call.
            unsafe { call(self.raw().handle, Slice::of(text.as_bytes())) }
        }
    }

    fn report(&self, record: &SinkRecord, error: ConnectorError) -> Result<()> {
        let Some(call) = self.raw().report else { return Err(error) };
        let batch = batch::write_sink(std::slice::from_ref(record))?;
        let text = status::text_of(&error);
        let (batch, text) = (Slice::of(&batch), Slice::of(text.as_bytes()));
        let mut out = Buffer::EMPTY;
        // SAFETY: the arguments live as long as the call, and `out` is filled as a buffer is.
        let (answer, bytes) =
            unsafe { (call(self.raw().handle, batch, status::of_error(&error), text, &raw mut out), out.take()) };
        if answer == status::OK { Ok(()) } else { Err(status::error_of(answer, bytes.as_ref())) }
    }

    fn seek(&self, partition: &TopicPartition, offset: i64) -> Result<()> {
        let call = self.raw().seek.ok_or_else(|| missing("seek"))?;
        let topic = Slice::of(partition.topic.as_bytes());
        let mut out = Buffer::EMPTY;
        // SAFETY: the arguments live as long as the call, and `out` is filled as a buffer is.
        let (answer, bytes) =
            unsafe { (call(self.raw().handle, topic, partition.partition, offset, &raw mut out), out.take()) };
        if answer == status::OK { Ok(()) } else { Err(status::error_of(answer, bytes.as_ref())) }
    }

    fn topic_id(&self, topic: &str) -> Option<String> {
        let call = self.raw().topic_id?;
        let mut out = Buffer::EMPTY;
        // SAFETY: the topic lives as long as the call, and `out` is filled as a buffer is.
        let (status, id) = unsafe { (call(self.raw().handle, Slice::of(topic.as_bytes()), &raw mut out), out.take()) };
        let id = String::from_utf8_lossy(id.as_ref()).into_owned();
        (status == status::OK && !id.is_empty()).then_some(id)
    }

    fn flush_reports(&self) -> Result<()> {
        // A runtime without it waits for them before it commits the group's offsets.
        let Some(call) = self.raw().flush_reports else { return Ok(()) };
        let mut out = Buffer::EMPTY;
        // SAFETY: the context is valid, and `out` is filled as a buffer is.
        let (answer, bytes) = unsafe { (call(self.raw().handle, &raw mut out), out.take()) };
        if answer == status::OK { Ok(()) } else { Err(status::error_of(answer, bytes.as_ref())) }
    }

    fn set_progress(&self, progress: Progress) {
        if let Some(call) = self.raw().progress {
            let json = progress.to_json().to_string();
            // SAFETY: the context is valid and the text lives as long as the call.
            unsafe { call(self.raw().handle, Slice::of(json.as_bytes())) }
        }
    }

    fn set_problems(&self, problems: Vec<Problem>) {
        if let Some(call) = self.raw().problems {
            let json = Problem::to_json(&problems).to_string();
            // SAFETY: the context is valid and the text lives as long as the call.
            unsafe { call(self.raw().handle, Slice::of(json.as_bytes())) }
        }
    }
}
