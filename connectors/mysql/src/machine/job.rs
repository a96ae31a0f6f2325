//! The queries that run beside the stream, each in a session of its own, and their results.

use crate::{
    binlog::TableName,
    error::{Error, Result},
    history::{AffectedKeys, Search},
    net::Row,
    position::LogPosition,
    table::Definition,
};

/// Identifies a job, and the later ones that continue in its view.
pub(crate) type JobId = u64;

/// What a session has to do. Each new view sees every transaction that was streamed before it was requested.
#[derive(Debug)]
pub(crate) enum Job {
    /// Run a query in a short view, if there is one, and then describe the table `database.table`: [`Outcome::Part`].
    Part { table: String, sql: Option<String>, max_bytes: usize },
    /// Start the query for all rows of a table without a key: [`Outcome::Begun`].
    /// If it `is_deferred`, the query only keeps the table from being altered, and its rows are discarded.
    Whole { table: TableName, sql: String, is_transactional: bool, is_deferred: bool, rows_per_second: u64 },
    /// Keep the server from closing that deferred view: [`Outcome::Rows`] without rows.
    KeepAlive,
    /// Start the query for all rows in it: [`Outcome::Rows`].
    Select(String),
    /// Fetch more of those rows: [`Outcome::Rows`].
    Fetch,
    /// Open a view for a later search: [`Outcome::Opened`].
    OpenView,
    /// Search that view, and end it: [`Outcome::Found`].
    Search(Box<Search>),
}

/// A view sees the transactions before `from`, and none after `until`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bounds {
    pub from: LogPosition,
    pub until: LogPosition,
}

/// Some rows of a query.
#[derive(Debug, Default)]
pub(crate) struct Page {
    pub rows: Vec<Row>,
    /// Whether they are its last.
    pub is_last: bool,
}

/// The result of a [`Job`]. `end` is the end of the binlog after the job has opened its table, so the stream has every statement
/// before it that may have altered that table.
#[derive(Debug)]
pub(crate) enum Outcome {
    Part {
        definition: Option<Box<Definition>>,
        page: Result<Page>,
        end: LogPosition,
    },
    Begun {
        view: Bounds,
        page: Page,
        end: LogPosition,
    },
    Rows(Page),
    Opened(Bounds),
    Found(AffectedKeys),
    /// The job has failed, and its view has ended.
    Failed(Error),
    /// No session could be opened, which is no table's fault.
    Unconnected(Error),
}
