//! The machine's commands, and the shell's responses. The shell executes one command at a time.

use super::job::{Job, JobId};
use crate::{
    binlog::{TableName, Xid},
    error::Error,
    history::Reference,
    net::{DumpStart, Row},
    position::{LogPosition, Position},
    table::{Definition, IndexPart},
};
use levada_connector_api::Diagnostic;
use levada_table_sync::history::KeptTopic;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

pub(crate) use levada_connector_debezium::signal::Channel;

/// Something that the shell has to do, and the method of the machine that takes the result.
#[derive(Debug)]
pub(crate) enum Command {
    /// Replace the stream by one that starts here: `connected`.
    Connect(DumpStart),
    /// End the stream.
    Disconnect,
    /// Take the stream's next event: `received`. If none has arrived, deliver the batch unless it is empty.
    Receive,
    /// Hand the result of `deliver` to the runtime.
    Deliver,
    Sleep(Duration),
    /// Look a table up in the catalog: `described`.
    Describe(TableName),
    /// List the captured tables: `tables_listed`.
    ListTables,
    /// List the names of all tables: `names_listed`.
    ListNames,
    /// Find those of these tables that are missing without a statement after this position: `vanished_found`.
    FindVanished(BTreeSet<TableName>, LogPosition),
    /// Scan the catalog: `scanned`.
    Scan(ScanRequest),
    /// Find the last transaction before this position that prepared this XA transaction: `prepared_found`.
    FindPrepared(Xid, LogPosition),
    /// Fetch the signals of a channel: `signals_fetched`.
    FetchSignals(Channel),
    /// Remove the fetched signals from their channel, because an offset now records their effect.
    ForgetSignals(Channel),
    /// Run `heartbeat.action.query`.
    Heartbeat(String),
    /// Report how many bytes of the binlog follow this position.
    MeasureLag(LogPosition),
    /// Report how current the server's binlog is.
    Probe,
    /// Like `FindVanished`, after the query of a part: `part_checked`.
    CheckPart(BTreeSet<TableName>, LogPosition),
    /// Find the largest record that a topic accepts: `record_limit_found`.
    FindRecordLimit(Arc<str>),
    /// Ask the worker which of these topics their tables may have: `topics_approved`.
    Approve(BTreeSet<KeptTopic>),
    /// Start a job, whose view must see the transaction that ends at this position. The shell does not wait for it: `finished`.
    Start(JobId, Box<Job>, Option<LogPosition>),
    /// End a job and its view.
    Cancel(JobId),
    /// Wait for a moment, or until a job has finished, without taking events.
    AwaitJobs,
    /// A step of a blocking snapshot: `read`.
    Read(ReadCommand),
}

/// A step of a blocking snapshot. Its tables are read in a view, which is a read-only transaction with a consistent snapshot.
#[derive(Debug)]
pub(crate) enum ReadCommand {
    /// Open a view that sees the transaction which ends at `streamed`, and all earlier ones: [`ReadResponse::Opened`].
    /// If it has to be exact, writes may be blocked for a moment.
    OpenView { is_exact: bool, streamed: Option<LogPosition> },
    /// Keep the table `database.table` from being altered until the next one is opened, and describe it:
    /// [`ReadResponse::Table`]. If it `may_be_loaded`, a locked table with a key is described all the same, because its
    /// load waits for the lock beside the stream.
    OpenTable { name: String, with_ddl: bool, may_be_loaded: bool },
    /// Start a query, and fetch its first row: [`ReadResponse::Row`].
    Select(String),
    /// Fetch the next row: [`ReadResponse::Row`].
    Fetch,
    /// End the view: [`ReadResponse::Closed`].
    CloseView,
}

/// The result of a [`ReadCommand`].
#[derive(Debug)]
pub(crate) enum ReadResponse {
    Opened(Box<View>),
    /// The table, unless it does not exist.
    Table(Option<Box<Definition>>),
    /// The next row, unless there is none.
    Row(Option<Row>),
    /// The end of the binlog after the view has ended. The view saw nothing after it.
    Closed(LogPosition),
    /// The server has rejected the step, and the view has ended.
    Failed(Box<Error>),
}

/// What a scan of the catalog has to find out.
#[derive(Debug)]
pub(crate) struct ScanRequest {
    /// The tables that need no description.
    pub known: BTreeSet<TableName>,
    /// Whether the others are checked for rows.
    pub probes: bool,
    /// Whether their indexes are read.
    pub reads_indexes: bool,
}

/// The catalog at some moments between two positions.
#[derive(Debug, Default)]
pub(crate) struct CatalogScan {
    /// The result of [`Command::ListNames`].
    pub names: BTreeSet<TableName>,
    /// The columns of the excluded ones.
    pub layouts: BTreeMap<TableName, Vec<String>>,
    pub from: LogPosition,
    pub until: LogPosition,
    /// The captured tables, with their estimated rows.
    pub listed: BTreeMap<TableName, u64>,
    /// Some or all of those that were not known, and whether each is certainly empty.
    pub described: Vec<(Definition, bool)>,
    /// Their indexes, if those were requested.
    pub indexes: BTreeMap<TableName, Vec<IndexPart>>,
    /// Those that cannot be described, each with the reason.
    pub unusable: Vec<(TableName, String)>,
    /// The foreign keys whose actions are not logged. They are read only if no table is left to describe.
    pub references: Vec<Reference>,
    /// The reports of tables whose engine changes rows without events. They are read together with the foreign keys.
    pub indirect: Vec<Diagnostic>,
}

/// An open view.
#[derive(Debug)]
pub(crate) struct View {
    /// It sees all transactions before this position. Unless it is exact, it may also see later ones.
    pub position: Position,
    /// Unless it is exact, a position after which it sees nothing.
    pub overlaps_until: Option<LogPosition>,
    pub tables: Vec<Listed>,
}

/// A captured table.
#[derive(Clone, Debug)]
pub(crate) struct Listed {
    pub name: TableName,
    /// The estimated number of rows.
    pub rows: u64,
    /// The estimated size of the rows.
    pub size_bytes: u64,
}

/// Numbers the jobs, and queues their commands.
#[derive(Debug, Default)]
pub(super) struct JobQueue {
    pub commands: VecDeque<Command>,
    /// The end of the last streamed transaction, which every view must see.
    pub streamed: Option<LogPosition>,
    last_id: JobId,
}

impl JobQueue {
    pub(super) fn start(&mut self, job: Job) -> JobId {
        self.last_id += 1;
        self.resume(self.last_id, job);
        self.last_id
    }

    /// Starts a job in the view of an earlier one.
    pub(super) fn resume(&mut self, id: JobId, job: Job) {
        self.commands.push_back(Command::Start(id, Box::new(job), self.streamed.clone()));
    }

    pub(super) fn cancel(&mut self, id: JobId) {
        self.commands.push_back(Command::Cancel(id));
    }
}
