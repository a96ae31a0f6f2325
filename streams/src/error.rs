//! What can go wrong: while a topology is built, and while a record is processed.

use crate::serde::SerdeError;
use std::{error::Error, fmt, sync::Arc};

/// Why a topology can't be built. The builder collects the first one and returns it from `build`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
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
    /// A topic that is read by two sources in different ways, or read by a source and a global table.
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
    /// Window settings that make no window.
    #[error("{what} is {value} ms: {mend}")]
    InvalidWindow {
        /// Which setting.
        what: &'static str,
        /// Its value.
        value: i64,
        /// What to do.
        mend: &'static str,
    },
    /// `until_window_closes` on a table that has no windows.
    #[error("`{node}` waits for windows to close, and the table has no windows: use `until_time_limit`")]
    NoWindow {
        /// The operator.
        node: String,
    },
    /// Handles of different builders in one operator.
    #[error("`{node}` joins streams of different builders: use one `StreamsBuilder` for both")]
    ForeignHandle {
        /// The operator.
        node: String,
    },
    /// A setting that this operator can't use.
    #[error("{0}")]
    Unsupported(String),
}

/// A record that could not be processed, with the place where processing stopped.
#[derive(Debug)]
pub struct ProcessError {
    failure: Box<Failure>,
    /// Whether the error handlers have decided that it stops the task, so operators upstream do not ask them again.
    pub(crate) is_fatal: bool,
}

/// What happened to the record.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The bytes of a record are not what the topology says they are.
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
    /// A result can't be written.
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
    /// `suppress` holds more than it may, and is set to stop then.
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
    /// A defect of this library.
    #[error("`{node}` received a record of another type than it was built for; this is a defect of levada-streams")]
    WrongType {
        /// The operator.
        node: Arc<str>,
    },
}

impl ProcessError {
    /// What happened.
    pub fn failure(&self) -> &Failure {
        &self.failure
    }

    /// The same error, but no error handler may skip it.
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
