//! The errors of building a topology and of processing a record.

use crate::serde::SerdeError;
use std::{error::Error, fmt, sync::Arc};

/// Why a topology can't be built. The builder collects the first one and returns it from `build`.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopologyError {
    /// A name with characters that topics can't have, or a name that is too long.
    #[error("`{name}` can't be used as a name: use 1 to 249 of the characters a-z A-Z 0-9 . _ -")]
    InvalidName {
        /// The name.
        name: String,
    },
    /// Two nodes or two stores with one name.
    #[error("the name `{name}` is used twice: give one of the two operators another name")]
    DuplicateName {
        /// The name.
        name: String,
    },
    /// Two sources read a topic with different types, or a source and a global table both read it.
    #[error("the topic `{topic}` is read twice: call `stream` or `table` once and use the handle in both places")]
    TopicReadTwice {
        /// The topic.
        topic: String,
    },
    /// A processor asks for a store that the builder doesn't have.
    #[error("there is no state store `{store}`: add the store with `add_state_store` first")]
    UnknownStore {
        /// The store's name.
        store: String,
    },
    /// A window setting is out of range.
    #[error("{what} is {value} ms: {mend}")]
    InvalidWindow {
        /// The name of the setting.
        what: &'static str,
        /// Its value.
        value: i64,
        /// How to fix it.
        mend: &'static str,
    },
    /// `until_window_closes` on a table that has no windows.
    #[error("`{node}` waits for windows to close, and the table has no windows: use `until_time_limit`")]
    NoWindow {
        /// The operator.
        node: String,
    },
    /// An operator was given handles of different builders.
    #[error("`{node}` joins streams of different builders: use one `StreamsBuilder` for both")]
    ForeignHandle {
        /// The operator.
        node: String,
    },
    /// A setting that this operator can't use.
    #[error("{0}")]
    Unsupported(String),
}

/// Prints the message, because that is what a `main` shows of the error that it returns.
impl fmt::Debug for TopologyError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

/// The failure to process a record.
#[derive(Debug)]
pub struct ProcessError {
    failure: Box<Failure>,
    /// Whether the error handlers have decided to stop the task, so that upstream operators do not call them again.
    pub(crate) is_fatal: bool,
}

/// The cause of a [`ProcessError`].
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A record's key or value can't be deserialized.
    #[error("the {part} of the record at {topic}-{partition}@{offset} can't be read: {cause}")]
    Deserialize {
        /// `key` or `value`.
        part: &'static str,
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: i32,
        /// Offset.
        offset: i64,
        /// Cause.
        cause: SerdeError,
    },
    /// A result can't be serialized.
    #[error("`{node}` can't write a key or value: {cause}")]
    Serialize {
        /// The operator.
        node: Arc<str>,
        /// Cause.
        cause: SerdeError,
    },
    /// The application's own code returned an error or panicked.
    #[error("`{node}` failed: {cause}")]
    User {
        /// The operator.
        node: Arc<str>,
        /// Cause.
        cause: Box<dyn Error + Send + Sync>,
    },
    /// A state store can't be read or written.
    #[error("the state store `{store}` failed: {cause}")]
    Store {
        /// The store's name.
        store: Arc<str>,
        /// Cause.
        cause: String,
    },
    /// A `suppress` buffer exceeded its limit, and is configured to shut down when full.
    #[error(
        "the buffer of `{node}` is full ({records} records, {bytes} bytes): raise its limits or use `emit_early_when_full`"
    )]
    BufferFull {
        /// The operator.
        node: Arc<str>,
        /// Records held.
        records: usize,
        /// Bytes held.
        bytes: usize,
    },
    /// A record without a timestamp.
    #[error(
        "the record at {topic}-{partition}@{offset} has the timestamp {timestamp}: give the source a timestamp extractor, or skip \
         such records with deserialization.exception.handler=LogAndContinue"
    )]
    Timestamp {
        /// Topic.
        topic: Arc<str>,
        /// Partition.
        partition: i32,
        /// Offset.
        offset: i64,
        /// Timestamp in ms.
        timestamp: i64,
    },
    /// A bug in this library.
    #[error("`{node}` received a record of another type than it was built for; this is a defect of levada-streams")]
    WrongType {
        /// The operator.
        node: Arc<str>,
    },
}

impl ProcessError {
    /// The cause.
    pub fn failure(&self) -> &Failure {
        &self.failure
    }

    /// Marks the error so that no error handler can skip it.
    pub(crate) fn fatal(self) -> Self {
        Self { is_fatal: true, ..self }
    }
}

impl From<Failure> for ProcessError {
    fn from(failure: Failure) -> Self {
        Self { failure: Box::new(failure), is_fatal: false }
    }
}

impl fmt::Display for ProcessError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.failure.fmt(out)
    }
}

impl Error for ProcessError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.failure.source()
    }
}
