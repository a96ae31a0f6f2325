//! What the reconciler asks its worker to do, and what the worker reports back.

use super::run_report::RunReport;
use crate::planning::{ChangedTable, NeedsUser, Readers};
use levada_connector_api::Diagnostic;
use levada_status::{
    audit::Audits,
    repairs::{CompareRequest, Compared, LogRepairs, OutdatedCopy, Receipt, StoppedCopies, Ticket},
};
use levada_table_sync::Review;
use std::collections::BTreeMap;

/// One effect for one source. The worker executes commands in their order, and may crash after any of them.
#[derive(Clone, Debug)]
pub enum Command {
    /// Shows the reports of the source's tables.
    Publish(Publication),
    /// Replaces the copies that their sinks have to stop.
    StopCopies(StoppedCopies),
    /// Replaces the source's reports on the consumer groups that wait in a wrong topic.
    ReportStarvation(Vec<Diagnostic>),
    /// Shows the state of a resynchronization.
    ShowRun(RunReport),
    /// Logs a line, and adds it to a connector's events.
    Announce {
        /// The source, or one of its sinks.
        connector: String,
        /// The kind of the event.
        kind: &'static str,
        /// The line.
        text: String,
    },
    /// Merges reviews of the source's tables into those that a connector has.
    StoreReviews {
        /// The source, or one of its sinks.
        connector: String,
        /// Each review with its name.
        reviews: Vec<(String, Review)>,
    },
    /// Replaces the state of the change logs' repairs.
    StoreRepairs(LogRepairs),
    /// Replaces the state of the source's audits.
    StoreAudits(Audits),
    /// Adds a table that has lost a file to what a sink's verifications have found.
    MarkUnreadable {
        /// The sink.
        sink: String,
        /// The source's table.
        table: String,
        /// Its name in the target.
        target: String,
    },
    /// Stores a gap of a sink.
    AddGap {
        /// The sink.
        sink: String,
        /// Its report.
        gap: Box<Diagnostic>,
    },
    /// Stores the note that a change log's history lacks changes, unless the sink has it already.
    AddLostHistory {
        /// The sink.
        sink: String,
        /// The topic. `None` if all tables of the source are affected.
        topic: Option<String>,
        /// What distinguishes this loss from others.
        occurrence: String,
    },
    /// Removes tables from what a sink's verifications have found.
    ForgetVerdicts {
        /// The sink.
        sink: String,
        /// The names of the tables in its target.
        tables: Vec<String>,
    },
    /// Ends gaps of a sink.
    CloseGaps {
        /// The sink.
        sink: String,
        /// The ids of the gaps.
        ids: Vec<String>,
    },
    /// Passes a signal to the source's task.
    Signal {
        /// The id that its receipt will have.
        id: String,
        /// The signal as JSON.
        text: String,
    },
    /// Asks the source's task to commit.
    DemandCommit,
    /// Asks this sink to commit.
    DemandSinkCommit(String),
    /// Starts to read the source's stored position, which yields a [`Response::Receipt`].
    ReadReceipt {
        /// Identifies the response.
        ticket: Ticket,
        /// The source's `topic.prefix`.
        server: String,
    },
    /// Starts to list the consumer groups, which yields a [`Response::Readers`].
    ListReaders,
    /// Starts to look for a topic, which may yield a [`Response::MissingTopic`].
    FindTopic(String),
    /// Starts to read topics up to their first row events, which yields a [`Response::FirstRows`].
    FindFirstRows {
        /// Identifies the response.
        ticket: Ticket,
        /// The sink whose credentials are used.
        sink: String,
        /// The offset at which the read of each topic begins.
        starts: BTreeMap<String, i64>,
    },
    /// Starts a comparison, which yields a [`Response::Compared`] even if it is cancelled.
    Compare(CompareRequest),
    /// Cancels a comparison.
    CancelComparison(Ticket),
    /// The next decision needs facts that include the effects of these commands, so the next step is due at once.
    StepAgain,
}

/// The result of a command that runs in the background. It is passed to a step whose facts are gathered after it.
#[derive(Clone, Debug)]
pub enum Response {
    /// The result of [`Command::ReadReceipt`].
    Receipt(Ticket, ReceiptRead),
    /// The result of [`Command::ListReaders`]. `None` unless all groups are known.
    Readers(Option<Readers>),
    /// The cluster has no such topic.
    MissingTopic(String),
    /// The result of [`Command::FindFirstRows`].
    FirstRows(Ticket, FirstRows),
    /// The result of [`Command::Compare`].
    Compared(Ticket, Compared),
}

/// By topic, the offset of the first record that is not an announcement, if there is one. A topic that could not be read is
/// left out.
pub type FirstRows = BTreeMap<String, Option<i64>>;

/// The reports of one source.
#[derive(Clone, Debug, Default)]
pub struct Publication {
    /// Its changed tables.
    pub tables: Vec<ChangedTable>,
    /// The tables whose change logs wait for a user, with the reason.
    pub needs_user: BTreeMap<String, NeedsUser>,
    /// The outdated copies by sink. `None` keeps an earlier owner's reports, because this one knows less yet.
    pub outdated: Option<BTreeMap<String, Vec<OutdatedCopy>>>,
    /// The reports of each change log. `None` keeps them in the same way.
    pub logs: Option<BTreeMap<String, Vec<Diagnostic>>>,
}

/// The result of reading a [`Receipt`].
#[derive(Clone, Debug)]
pub enum ReceiptRead {
    /// The member `levada_resync` of the source's position.
    Found(Receipt),
    /// There was a transient error.
    Unavailable,
    /// There was another error, with this message.
    Failed(String),
}
