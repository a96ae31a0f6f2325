//! The one error type a connector returns, and how the runtime treats each kind.

use std::io;

/// Result of a connector call.
pub type Result<T, E = ConnectorError> = std::result::Result<T, E>;

/// How the runtime reacts to a [`ConnectorError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    /// The configuration is invalid, so there is no automatic restart. Returned as HTTP 400 if a request caused it.
    Config,
    /// A transient failure of an external system. The same call is retried with back-off.
    Retriable,
    /// The input can't be handled; the task becomes FAILED.
    Data,
    /// Anything else; the task becomes FAILED.
    Fatal,
    /// The call ended because the task was asked to stop; not a failure.
    Cancelled,
}

/// Why an external system has rejected a request that it may have accepted before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rejection {
    /// A permission or an access rule forbids it. The worker restarts a connector that has a preset and has worked.
    Access,
    /// The password is wrong. Further attempts could lock the account, so the worker waits for a new one.
    Password,
}

impl Rejection {
    /// Its line in a trace, after `Caused by: `. The exception class identifies it, also across the plugin interfaces.
    pub const fn cause(self) -> &'static str {
        match self {
            Self::Access => "org.apache.kafka.common.errors.AuthorizationException: the request was rejected",
            Self::Password => "org.apache.kafka.common.errors.AuthenticationException: the credentials were rejected",
        }
    }

    /// The rejection that has this [line](Self::cause), for the decoders of the plugin interfaces.
    #[doc(hidden)]
    pub fn of_cause(line: &str) -> Option<Self> {
        [Self::Access, Self::Password].into_iter().find(|rejection| rejection.cause() == line)
    }

    /// The cause that [`ConnectorError::rejection`] recognizes.
    #[doc(hidden)]
    pub fn into_cause(self, source: Option<Source>) -> Source {
        Box::new(Rejected { rejection: self, source })
    }
}

type Source = Box<dyn std::error::Error + Send + Sync>;

/// The cause that [`ConnectorError::with_rejection`] adds.
#[derive(Debug, thiserror::Error)]
#[error("{}", .rejection.cause())]
struct Rejected {
    rejection: Rejection,
    #[source]
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

/// A failure of a connector or task: what happened, the key, file or row concerned, and the fix if there is one. It
/// never contains a secret (invariant 12).
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct ConnectorError {
    /// How the runtime reacts.
    pub kind: ErrorKind,
    /// A lowercase message without a trailing period.
    pub message: String,
    /// The underlying cause, shown in the task's trace.
    #[source]
    pub source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

impl ConnectorError {
    /// An error of `kind` with a message.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), source: None }
    }

    /// A configuration error.
    pub fn config(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Config, message)
    }

    /// A retriable error.
    pub fn retriable(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Retriable, message)
    }

    /// Bad input.
    pub fn data(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Data, message)
    }

    /// An error that a retry can't fix.
    pub fn fatal(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Fatal, message)
    }

    /// The connector has exhausted its own retries. The task becomes FAILED, and since the cause is transient the
    /// worker's restart policy starts it again later.
    pub fn retries_used_up(message: impl Into<String>, last: Self) -> Self {
        Self::fatal(message).caused_by(last)
    }

    /// The task was asked to stop.
    pub fn cancelled() -> Self {
        Self::new(ErrorKind::Cancelled, "the task was asked to stop")
    }

    /// Adds the underlying cause.
    pub fn caused_by(mut self, source: impl std::error::Error + Send + Sync + 'static) -> Self {
        self.source = Some(Box::new(source));
        self
    }

    /// States that the external system has rejected the request. Call it after [`Self::caused_by`].
    #[must_use]
    pub fn with_rejection(mut self, rejection: impl Into<Option<Rejection>>) -> Self {
        if let Some(rejection) = rejection.into() {
            self.source = Some(rejection.into_cause(self.source.take()));
        }
        self
    }

    /// The value given to [`Self::with_rejection`].
    pub fn rejection(&self) -> Option<Rejection> {
        self.source.as_ref()?.downcast_ref::<Rejected>().map(|cause| cause.rejection)
    }

    /// Sets the cause to a stack trace from another runtime, such as a JVM. The status shows it in full.
    #[must_use]
    pub fn with_stack_trace(self, trace: impl Into<String>) -> Self {
        self.caused_by(StackTrace(trace.into()))
    }

    /// The text given to [`Self::with_stack_trace`].
    pub fn stack_trace(&self) -> Option<&str> {
        self.source.as_ref()?.downcast_ref::<StackTrace>().map(|trace| trace.0.as_str())
    }
}

/// Fails the task. After a network error, the restart policy starts it again from its committed offsets. The call
/// itself is not retried, because `?` may have left it half done.
impl From<io::Error> for ConnectorError {
    fn from(error: io::Error) -> Self {
        let message = format!("I/O error: {error}");
        match error.kind() {
            io::ErrorKind::BrokenPipe
            | io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::HostUnreachable
            | io::ErrorKind::NetworkUnreachable
            | io::ErrorKind::TimedOut
            | io::ErrorKind::WouldBlock => {
                Self::retries_used_up(message, Self::retriable("the connection failed").caused_by(error))
            }
            io::ErrorKind::InvalidData => Self::data(message).caused_by(error),
            io::ErrorKind::PermissionDenied => Self::fatal(message).caused_by(error).with_rejection(Rejection::Access),
            _ => Self::fatal(message).caused_by(error),
        }
    }
}

impl From<serde_json::Error> for ConnectorError {
    fn from(error: serde_json::Error) -> Self {
        if error.is_io() {
            return io::Error::from(error).into();
        }
        Self::data(format!("invalid JSON: {error}")).caused_by(error)
    }
}

/// The cause that [`ConnectorError::with_stack_trace`] sets: a stack trace of several lines.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct StackTrace(String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_network_error_has_a_retriable_cause() {
        let cause = |kind: io::ErrorKind| {
            let error = ConnectorError::from(io::Error::from(kind));
            assert_eq!(error.kind, ErrorKind::Fatal);
            error.source.unwrap().downcast_ref::<ConnectorError>().map(|cause| cause.kind)
        };

        assert_eq!(cause(io::ErrorKind::ConnectionRefused), Some(ErrorKind::Retriable));
        assert_eq!(cause(io::ErrorKind::NotFound), None);
    }
}
