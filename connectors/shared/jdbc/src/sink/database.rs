//! The base trait of a sink driver: its configuration, connections and errors.

use super::{Dialect, KeyNames, Settings, columns::Mismatch, naming::TableName, retry::ErrorClass};
use levada_connector_api::{Config, ConnectorError, SinkTaskContext};
use levada_connector_support::problems::Problems;
use levada_table_sync::target::follower::TableError;
use std::{fmt::Display, sync::Arc};

/// The result of a driver's operation.
pub type DriverResult<T, D> = Result<T, <D as Database>::Error>;

/// A driver's error type.
pub trait SinkError: Display + From<Mismatch> + From<ConnectorError> {
    /// The value of `key` does not work with this database.
    fn setup(key: &'static str, message: String) -> Self;

    /// A table is missing immediately after it was created or altered.
    fn table_vanished(table: &TableName) -> Self;

    /// An error that stops one mirrored table.
    fn stop(error: TableError) -> Self {
        ConnectorError::from(error).into()
    }

    /// What the error means for the batch.
    fn classify(&self) -> ErrorClass;

    /// Whether the server has rejected the password. Further attempts with it could lock the account.
    fn is_wrong_password(&self) -> bool;

    /// Whether the connection on which the error occurred can be used again.
    fn keeps_connection(&self) -> bool;

    /// The error for the Connect runtime. It must be retriable if the error's class is transient.
    fn into_connector_error(self, keys: KeyNames) -> ConnectorError;
}

/// Why a task retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryEvent {
    /// Claiming partitions failed with a transient error.
    Claim,
    /// A table was altered, so the batch is replanned.
    Replan,
    /// The batch is retried without a back-off.
    Immediate,
}

/// The target database of one sink configuration.
pub trait Database: Sized + Send + 'static {
    /// The driver's error type.
    type Error: SinkError;
    /// What a task needs to open and supervise its connections.
    type Dialer: Send;
    /// A connection, with all state that lasts as long as it does.
    type Connection: Send;

    /// The words that follow the number in the message "The batch is retried up to 10".
    const RETRY_UNIT: &'static str;

    /// Parses a configuration, without any I/O.
    fn new(dialect: Dialect, config: &Config) -> DriverResult<Self, Self>;

    /// Lets the statements of its future connections take any time. [`Self::supervise`] still notices a lost server.
    fn lift_time_limits(&mut self);

    /// The settings that all drivers share.
    fn settings(&self) -> &Settings;

    /// Creates a dialer that reports long waits to `problems`.
    fn dialer(&self, problems: Arc<Problems>) -> DriverResult<Self::Dialer, Self>;

    /// Opens a connection for writing.
    async fn connect(&self, dialer: &Self::Dialer) -> DriverResult<Self::Connection, Self>;

    /// Called after a transient connection error while `connection.attempts` allows another attempt. Returns whether to make it.
    fn retries_connect(dialer: &Self::Dialer, error: &Self::Error, context: &dyn SinkTaskContext) -> bool;

    /// Logs a retry. Each driver does this itself, because users configure levels by the driver's logger name.
    fn log_retry(event: RetryEvent, error: &dyn Display);

    /// Runs one attempt at a batch. A driver can add a time limit, and clean up after an interruption. `work` returns `None` if it
    /// was interrupted, because the task must stop or a table is slow.
    async fn supervise<T>(
        &self,
        _dialer: &Self::Dialer,
        work: impl Future<Output = Option<DriverResult<T, Self>>>,
    ) -> Option<DriverResult<T, Self>> {
        work.await
    }

    /// Whether an idle connection is known to be closed.
    fn is_closed(_connection: &Self::Connection) -> bool {
        false
    }

    /// Discards connection state that depends on table definitions, such as prepared statements.
    fn reset(_connection: &mut Self::Connection) {}

    /// Closes a connection gracefully, if the database needs that.
    async fn close(_connection: Self::Connection) {}
}
