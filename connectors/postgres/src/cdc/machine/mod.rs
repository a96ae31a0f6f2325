//! The decisions of the CDC source, without sockets, files, clocks or `async`. `cargo xtask tidy` enforces that.
//!
//! The shell gives the machine a message, a response or the time. The machine updates its state, adds events to a
//! batch, and returns a command for the shell. A reader goes through [`Start`], possibly a [`Snapshot`], and then stays
//! in [`Stream`].
//!
//! | Type | Its job |
//! |---|---|
//! | [`Capture`] | the state that the start, the snapshot and the stream share |
//! | [`ledger::Ledger`] | the WAL position and the state of each table; builds every offset |
//! | [`Start`] | the steps before the stream: whether changes are missing, and what `snapshot.mode` requires |
//! | [`Snapshot`] | the steps of an initial or a blocking snapshot |
//! | [`FullRead`] | turns tables that are read in full into events |
//! | [`ranges::Ranges`] | divides a table among sessions, and resumes its read |
//! | [`Stream`] | turns the server's messages into events |
//! | [`reads::Reads`] | runs the parts that the shared `ReadScheduler` chooses, beside the stream |
//! | [`mirror::Mirror`] | with `preset=mirror`: scans the catalog |
//! | [`loads::Loads`] | with `preset=changes`: reads each published table beside the stream |
//! | [`joins::Joins`] | otherwise, with `snapshot.new.tables=reload`: a [`Snapshot`] of each table that joins |
//! | [`Feedback`] | schedules the status updates to the server |
//! | [`Handover`] | turns deliveries into the runtime's batches, and tracks where the next reader resumes |
//!
//! These invariants hold at every step, and the simulation in `tests` checks them:
//! - An offset never covers an event that was not delivered before it (invariant 7).
//! - The server is never allowed to discard a change after the stored offset.
//! - After any number of restarts, the last event of each row is the row's last state.

mod capture;
mod changes;
mod chores;
mod chunk;
mod command;
mod commit_wait;
mod commits;
mod division;
mod feedback;
mod frame_copier;
mod full_read;
mod gap;
mod grouping;
mod handover;
mod incomplete;
mod joins;
mod later_values;
mod ledger;
mod lines;
mod loads;
mod members;
mod mirror;
mod mirror_read;
mod mirror_routes;
mod mirror_tables;
mod now;
mod output;
mod overlap;
mod oversized;
mod part;
mod planner;
mod ranges;
mod read_failures;
mod read_requests;
mod reads;
mod relations;
mod repair;
mod scan_pacer;
mod signals;
mod snapshot;
mod start;
mod start_plan;
mod stream;
mod table_load;
mod table_schemas;
mod tables;
#[cfg(test)]
mod tests;
mod throttle;
mod timers;
mod transactions;
mod uncommitted;

pub(crate) use capture::Capture;
pub(super) use command::Command;
pub(crate) use command::{Channel, MirrorQuery, MirrorResponse, MirrorScan, Query, Response};
pub(crate) use commits::{DatabaseSnapshot, LONG_WAIT, PendingCommits};
pub(crate) use feedback::Feedback;
pub(crate) use full_read::FullRead;
pub(crate) use gap::{ServerFacts, end_of_timeline};
pub(crate) use handover::{Handover, Restart};
pub(crate) use incomplete::{ReselectRequest, Reselected, TableValues, WantedValues};
pub(crate) use members::Member;
pub(crate) use now::{Now, WallTime};
pub(crate) use output::{BATCH_BYTES, Delivery, Due, Notice, ROW_OVERHEAD};
pub(crate) use part::{Arrival, FurtherPart, OpenedTable, Opening, PartCommand, PartPlan, PartRequest, Selection};
pub(crate) use planner::{Planner, Reload};
pub(crate) use ranges::{Heap, Job, RANGE_VERSION, Range, TablePlan};
pub(crate) use repair::{emit_repair, take_absence};
pub(crate) use scan_pacer::ScanPacer;
pub(crate) use snapshot::{Snapshot, SnapshotCommand, SnapshotOpening, SnapshotSlot};
pub(crate) use start::{Inspection, PublicationFacts, Start, StartCommand};
pub(crate) use start_plan::lost_position;
pub(crate) use stream::Stream;
pub(crate) use throttle::ReadThrottle;
pub(crate) use uncommitted::SpillCommand;
