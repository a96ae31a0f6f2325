//! The sink's failures, by how the task reacts to them.

use crate::assignment::Slot;
use levada_connector_api::ConnectorError;
use levada_iceberg::{Error, catalog::CatalogError};
use levada_table_sync::target::follower::TableError;
use std::{fmt::Display, io};

/// Why a record cannot be written. It follows `errors.tolerance`, and contains no record data (invariant 12).
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Rejection(String);

impl Rejection {
    pub(crate) fn new(reason: impl Display) -> Self {
        Self(reason.to_string())
    }
}

/// A failed operation on a table.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Only this record is affected.
    Record(Rejection),
    /// The table has lost rows that were committed. These partitions must be read again from these offsets.
    Rewind(Vec<(Slot, i64)>),
    /// A mirrored table cannot take a record.
    Table(TableError),
    /// An error for the runtime.
    Task(ConnectorError),
}

impl Failure {
    /// The error for the runtime, with the table's name.
    pub(crate) fn of_table(self, table: impl Display) -> ConnectorError {
        match self {
            Self::Record(reason) => ConnectorError::data(format!("table {table}: {reason}")),
            Self::Rewind(_) => restart(format!(
                "table {table} was rolled back or replaced, and has lost records that this connector had committed"
            )),
            Self::Table(mut error) => {
                error.message = format!("table {table}: {}", error.message);
                error.into()
            }
            Self::Task(error) => ConnectorError { message: format!("table {table}: {}", error.message), ..error },
        }
    }
}

/// Fails the task in a way that the worker's restart policy retries.
pub(crate) fn restart(message: String) -> ConnectorError {
    let cause = ConnectorError::retriable("a restart of the task resumes from the offsets that the tables have");
    ConnectorError::retries_used_up(message, cause)
}

impl From<Rejection> for Failure {
    fn from(reason: Rejection) -> Self {
        Self::Record(reason)
    }
}

impl From<TableError> for Failure {
    fn from(error: TableError) -> Self {
        Self::Table(error)
    }
}

impl From<ConnectorError> for Failure {
    fn from(error: ConnectorError) -> Self {
        Self::Task(error)
    }
}

impl From<CatalogError> for Failure {
    fn from(error: CatalogError) -> Self {
        Self::Task(error.into())
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Task(match error {
            Error::Catalog(error) => return error.into(),
            Error::Cancelled => ConnectorError::cancelled(),
            // Rows are checked when they are buffered, so the table has changed since.
            Error::Row(reason) => restart(format!("a buffered row no longer fits the table: {reason}")),
            Error::Conflict(reason) => ConnectorError::retriable(reason),
            error if error.is_transient() => ConnectorError::retriable(error.to_string()),
            error => ConnectorError::fatal(error.to_string()),
        })
    }
}

/// Only spill files are accessed directly.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Task(ConnectorError::retriable(format!(
            "could not use a spill file: {error}; free disk space, or set buffer.spill.directory"
        )))
    }
}
