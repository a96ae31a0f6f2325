//! Records that fail: the policy, panics of the application's code, and dead letter records.

use super::{Raw, graph::Graph};
use crate::error::{Failure, ProcessError};
use crate::outputs::Target;
use std::{any::Any, fmt, panic::AssertUnwindSafe, sync::Arc};

/// What happens when a record can't be read or an operator fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnError {
    /// The task fails, and tries the record again after a restart.
    #[default]
    Fail,
    /// The record is logged, counted and skipped, and goes to the dead letter queue if there is one.
    Continue,
}

/// How a task treats records that fail.
#[derive(Clone, Debug, Default)]
pub(crate) struct ErrorPolicy {
    /// Applies to deserialization errors and invalid timestamps.
    pub unreadable: OnError,
    /// Applies to errors and panics of operators.
    pub failing: OnError,
    /// The topic for records that were skipped.
    pub dead_letters: Option<Arc<str>>,
    /// Overrides `unreadable` and `failing`.
    pub handler: Option<ErrorHandler>,
}

type Decide = dyn Fn(&ProcessError) -> OnError + Send + Sync;

/// The application's own error handler. The wrapper keeps `StreamsConfig` unwind safe.
#[derive(Clone)]
pub(crate) struct ErrorHandler(Arc<AssertUnwindSafe<Box<Decide>>>);

impl ErrorHandler {
    pub(crate) fn new(decide: impl Fn(&ProcessError) -> OnError + Send + Sync + 'static) -> Self {
        Self(Arc::new(AssertUnwindSafe(Box::new(decide))))
    }
}

impl fmt::Debug for ErrorHandler {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("ErrorHandler")
    }
}

impl ErrorPolicy {
    /// Whether the task skips the record. A record is skipped only if the record itself or the application's code
    /// caused the error.
    fn skips(&self, error: &ProcessError) -> bool {
        let configured = match error.failure() {
            Failure::Deserialize { .. } | Failure::Timestamp { .. } => self.unreadable,
            Failure::User { .. } | Failure::Serialize { .. } => self.failing,
            Failure::Store { .. } | Failure::BufferFull { .. } | Failure::WrongType { .. } => return false,
        };
        self.handler.as_ref().map_or(configured, |handler| (handler.0.0)(error)) == OnError::Continue
    }
}

/// A panic of the application's code.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Panic(pub(super) String);

/// Runs code that calls into the application.
#[inline]
pub(crate) fn catch_panic<R>(work: impl FnOnce() -> R) -> Result<R, Panic> {
    std::panic::catch_unwind(AssertUnwindSafe(work)).map_err(|panic| Panic(panic_text(&*panic)))
}

/// The message of a panic.
pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    format!("panic: {}", text.unwrap_or("without a message"))
}

impl Graph {
    /// Runs a step of the operator `node`, and applies the policy to its error or panic.
    #[inline]
    pub(super) fn guarded(
        &self,
        node: &Arc<str>,
        work: impl FnOnce() -> Result<(), ProcessError>,
    ) -> Result<(), ProcessError> {
        match catch_panic(work) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => self.handle(error),
            Err(panic) => self.handle(self.panicked(node, &panic)),
        }
    }

    #[cold]
    pub(super) fn panicked(&self, node: &Arc<str>, panic: &Panic) -> ProcessError {
        let cause = match &*self.origin.borrow() {
            Some(at) => Panic(format!("{panic} (record at {}-{}@{})", at.topic, at.partition, at.offset)),
            None => panic.clone(),
        };
        Failure::User { node: node.clone(), cause: Box::new(cause) }.into()
    }

    /// Skips the record, or returns the error that stops the task.
    #[cold]
    pub(super) fn handle(&self, mut error: ProcessError) -> Result<(), ProcessError> {
        if error.is_fatal || !self.policy.skips(&error) {
            error.is_fatal = true;
            return Err(error);
        }
        self.dropped.set(self.dropped.get() + 1);
        tracing::warn!(%error, "a record is skipped");
        self.skipped.borrow_mut().get_or_insert_with(|| error.to_string());
        Ok(())
    }

    /// Writes a dead letter record if something was skipped since the last call. Without `record`, a timer was the cause.
    pub(super) fn write_dead_letter(&self, record: Option<Raw<'_>>) {
        let (Some(problem), Some(topic)) = (self.skipped.take(), &self.policy.dead_letters) else { return };
        let record = record.unwrap_or(Raw { key: None, value: None, timestamp: -1, headers: Self::no_headers() });
        let origin = self.origin.borrow();
        let origin = origin.iter().flat_map(|at| {
            [
                ("topic", at.topic.to_string()),
                ("partition", at.partition.to_string()),
                ("offset", at.offset.to_string()),
            ]
        });
        let headers = [("exception", problem)].into_iter().chain(origin);
        let headers = headers.fold(record.headers.clone(), |headers, (name, value)| {
            headers.with(format!("__streams.errors.{name}"), value)
        });
        let timestamp = if record.timestamp < 0 { self.now.get() } else { record.timestamp };
        self.outputs.borrow_mut().raw(Target::Topic(topic.clone()), record.key, record.value, timestamp, headers);
    }
}
