//! The stream's commands to the shell, and the shell's responses.
//!
//! The shell executes one command at a time and returns its response, if there is one, before it takes the next command. The
//! stream receives no further message until it has no command left.

use super::{
    events::{
        output::Delivery,
        reselected::{ReselectRequest, Reselected},
    },
    part::{Arrival, Opening, PartCommand},
    state::{commits::DatabaseSnapshot, members::Member},
    uncommitted::SpillCommand,
};
use crate::{
    catalog::{Revision, TableId, TableIdentity, TableInfo},
    error::Result,
    event::EventTime,
    pgoutput::Relation,
    read_access::RestrictedTable,
};
use levada_connector_api::{Bytes, TaskSignal};
use levada_table_sync::{
    Outline,
    source::{Observation, reader::PartId},
};
use std::{collections::HashMap, sync::Arc, time::Duration};

pub(crate) use levada_connector_debezium::signal::Channel;

/// Something that the shell has to do.
#[derive(Debug)]
pub(crate) enum Command {
    /// Hand the batch with its offset to the task, unless the batch is empty.
    Deliver,
    /// Hand an offset to the task, even without records.
    Checkpoint,
    /// Hand these records to the task without an offset.
    DeliverAhead(Box<Delivery>),
    /// Wait for this long.
    Sleep(Duration),
    /// Check for a stop and send any due status update. The machine is replaying a large transaction, and takes no
    /// frames.
    Yield,
    /// Send the status update that the server has requested.
    Reply,
    /// Request the server's send position. The response is a keepalive in the stream.
    RequestPosition,
    /// Fetch the signals of a channel: [`Response::Signals`], or no response if there are none.
    FetchSignals(Channel),
    /// Remove the fetched signals from their channel, because an offset now records their effect.
    ForgetSignals(Channel),
    /// Get the publication's captured tables from the monitor: [`Response::Members`].
    ListMembers,
    /// Find the largest record that a topic accepts, and store it in the capture's `record_limits`.
    FindRecordLimit(Arc<str>),
    /// Access the spill file of a large transaction.
    Spill(SpillCommand),
    /// Read a part of a table beside the stream.
    Part(PartCommand),
    /// Use an SQL session.
    Query(Query),
}

/// A command that needs an SQL session. It may block on a locked table.
#[derive(Debug)]
pub(crate) enum Query {
    /// Find the partitioned ancestors of this table: [`Response::Parents`].
    Parents(u32),
    /// Look this table up in the catalog, and load the types that the planner lacks for it: [`Response::Described`].
    Describe(Relation),
    /// Check whether the tables with these OIDs still have these names: [`Response::Names`].
    Names(Vec<(u32, TableId)>),
    /// Plan these tables from the catalog, for their announcements: [`Response::Outlines`].
    Outlines(Vec<u32>),
    /// List the captured tables: [`Response::Captured`].
    Captured,
    /// Check whether the transactions have ended that were writing to this table when it was published: [`Response::Writers`].
    AwaitWriters(u32),
    /// List the tables whose rows the role may not all see: [`Response::RestrictedTables`].
    RestrictedTables,
    /// Read the slot's xmin: [`Response::Xmin`].
    Xmin,
    /// Query which transactions are visible now: [`Response::Snapshot`].
    Snapshot,
    /// Count how many of these transactions cannot have committed before `since`, a time on the server's clock:
    /// [`Response::Uncommitted`].
    CountUncommitted {
        /// The transaction ids.
        xids: Vec<u32>,
        /// When the stream began.
        since: String,
    },
    /// Read values that events of the batch lack: [`Response::Reselected`].
    Reselect(ReselectRequest),
    /// Read the tables of a blocking snapshot with a `Snapshot`, at this WAL position: [`Response::ReadWhole`].
    ReadWhole(EventTime),
    /// Run `heartbeat.action.query`: [`Response::HeartbeatFailed`], or no response on success.
    Heartbeat(String),
    /// A query of a mirror: [`Response::Mirror`].
    Mirror(MirrorQuery),
}

/// The result of a command.
#[derive(Debug)]
pub(crate) enum Response {
    /// The ancestors of a partition, nearest first.
    Parents(Vec<TableId>),
    /// The table as the catalog has it now, unless it was dropped.
    Described(Option<TableInfo>),
    /// The names that are outdated.
    Names(NameScan),
    /// The tables that still exist, and the end of the WAL after they were read.
    Outlines(Vec<Outline>, u64),
    /// The OID and name of every captured table.
    Captured(Vec<(u32, TableId)>),
    /// The publication's captured tables.
    Members(Arc<[Member]>),
    /// The end of the WAL, if the writers have ended.
    Writers(Option<u64>),
    /// The tables that the role may not read, or whose policies apply to it.
    RestrictedTables(Vec<RestrictedTable>),
    /// The slot's xmin.
    Xmin(Option<i64>),
    /// Which transactions the query sees.
    Snapshot(DatabaseSnapshot),
    /// How many of the transactions had not committed.
    Uncommitted(usize),
    /// The table of a part, or why it was not opened.
    Opened(Result<Opening>),
    /// News of a running part. The shell also passes it without a command.
    Arrived(PartId, Arrival),
    /// The values, or why there are none.
    Reselected(Reselected),
    /// A block of a large transaction's file.
    Block(Bytes),
    /// How the blocking snapshot ended.
    ReadWhole(Result<()>),
    /// The signals of a channel.
    Signals(Channel, Vec<TaskSignal>),
    /// The heartbeat's query has failed.
    HeartbeatFailed,
    /// The result of a mirror's query.
    Mirror(MirrorResponse),
}

/// The result of a [`Query::Names`].
#[derive(Debug)]
pub(crate) struct NameScan {
    /// Transactions that it has seen.
    pub snapshot: DatabaseSnapshot,
    /// The names that their tables no longer have, each with the present one unless the table was dropped.
    pub outdated: Vec<((u32, TableId), Option<TableId>)>,
    /// The end of the WAL after it, if any name is outdated.
    pub until: Option<u64>,
}

impl NameScan {
    /// Compares the `used` names with the `present` ones, which were read after the `snapshot`.
    pub(crate) fn new(snapshot: DatabaseSnapshot, used: Vec<(u32, TableId)>, present: Vec<(u32, TableId)>) -> Self {
        let present: HashMap<_, _> = present.into_iter().collect();
        let outdated = used.into_iter().filter(|(oid, name)| present.get(oid) != Some(name));
        let outdated = outdated.map(|(oid, name)| ((oid, name), present.get(&oid).cloned())).collect();

        Self { snapshot, outdated, until: None }
    }
}

/// A query of a mirror.
#[derive(Debug)]
pub(crate) enum MirrorQuery {
    /// Look an announced table up in the catalog, and load its types: [`MirrorResponse::Identified`].
    Identify(Relation),
    /// Scan the catalog, unless it still has this revision: [`MirrorResponse::Scanned`].
    Scan(Option<Revision>),
}

/// The result of a [`MirrorQuery`].
#[derive(Debug)]
pub(crate) enum MirrorResponse {
    /// The table as the catalog has it now, unless it was dropped.
    Identified(Option<Box<TableIdentity>>),
    /// The scan.
    Scanned(MirrorScan),
}

/// A scan of the catalog.
#[derive(Debug)]
pub(crate) struct MirrorScan {
    /// What it has seen. `None` if the catalog still has the revision of the query.
    pub observation: Option<Observation>,
    /// The catalog's revision before it.
    pub revision: Revision,
    /// The end of the WAL before it.
    pub from: u64,
    /// The end of the WAL after it.
    pub until: u64,
}
