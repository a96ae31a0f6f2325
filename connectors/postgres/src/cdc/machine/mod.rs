//! The decisions of the CDC source, without sockets, files, clocks or `async`. `cargo xtask tidy` enforces that.
//!
//! The shell gives the machine a message, a response or the time. The machine updates its state, adds events to a
//! batch, and returns a command for the shell. A reader goes through [`Start`], possibly a [`Snapshot`], and then stays
//! in [`Stream`].
//!
//! Each phase has a folder: `start/`, `snapshot/` and `stream/`. `reads/` has the reads that run beside the stream. All
//! phases use `state/` and `events/`.
//!
//! | Type | Its job |
//! |---|---|
//! | [`Capture`] | the state that the start, the snapshot and the stream share |
//! | [`state::ledger::SourceProgress`] | the WAL position and the state of each table; builds every offset |
//! | [`Start`] | the steps before the stream: whether changes are missing, and what `snapshot.mode` requires |
//! | [`Snapshot`] | the steps of an initial or a blocking snapshot |
//! | [`FullRead`] | turns tables that are read in full into events |
//! | [`ranges::Ranges`] | divides a table among sessions, and resumes its read |
//! | [`Stream`] | turns the server's messages into events |
//! | `stream::names::Names` | follows the renames that the server does not announce |
//! | `stream::findings::Findings` | with `preset=changes`: announces what scans have found |
//! | [`reads::Reads`] | runs the parts that the shared `ReadScheduler` chooses, beside the stream |
//! | [`stream::mirror::Mirror`] | with `preset=mirror`: scans the catalog |
//! | [`reads::loads::Loads`] | with `preset=changes`: reads each published table beside the stream |
//! | [`reads::joins::Joins`] | otherwise, with `snapshot.new.tables=reload`: a [`Snapshot`] of each table that joins |
//! | [`BoundaryGate`] | with `preset=changes`: lets a boundary pass only after a check of the catalog |
//! | [`Feedback`] | schedules the status updates to the server |
//! | [`Handover`] | turns deliveries into the runtime's batches, and tracks where the next reader resumes |
//!
//! These invariants hold at every step, and the simulation in `tests` checks them:
//! - An offset never covers an event that was not delivered before it (invariant 7).
//! - The server is never allowed to discard a change after the stored offset.
//! - After any number of restarts, the last event of each row is the row's last state.

mod boundary_gate;
mod changes;
mod command;
mod events;
mod handover;
mod now;
mod oversized;
mod part;
mod ranges;
mod reads;
mod snapshot;
mod start;
mod state;
mod stream;
#[cfg(test)]
mod tests;
mod timers;
mod uncommitted;

pub(crate) use boundary_gate::{Admission, BoundaryGate};
pub(super) use command::Command;
pub(crate) use command::{Channel, MirrorQuery, MirrorResponse, MirrorScan, NameScan, Query, Response};
pub(crate) use events::output::{BATCH_BYTES, Delivery, Due, Notice, ROW_OVERHEAD};
pub(crate) use events::planner::{Planner, ResyncMark};
pub(crate) use events::repair::{emit_repair, take_absence};
pub(crate) use events::reselected::{ReselectRequest, Reselected, TableValues, ValueSource, WantedValues};
pub(crate) use handover::{Handover, Restart};
pub(crate) use now::{Now, WallTime};
pub(crate) use part::{Arrival, FurtherPart, OpenedTable, Opening, PartCommand, PartPlan, PartRequest, Selection};
pub(crate) use ranges::{Heap, Job, RANGE_VERSION, Range, TablePlan};
pub(crate) use snapshot::full_read::FullRead;
pub(crate) use snapshot::{Snapshot, SnapshotCommand, SnapshotOpening, SnapshotSlot};
pub(crate) use start::decision::lost_position;
pub(crate) use start::gap::{ServerFacts, end_of_timeline};
pub(crate) use start::restore::{Continuation, Replay, Startup};
pub(crate) use start::{Inspection, PublicationFacts, Start, StartCommand};
pub(crate) use state::capture::Capture;
pub(crate) use state::commits::{DatabaseSnapshot, LONG_WAIT, PendingCommits};
pub(crate) use state::members::{Member, is_read_when_joining};
pub(crate) use stream::Stream;
pub(crate) use stream::feedback::Feedback;
pub(crate) use stream::scan_pacer::ScanPacer;
pub(crate) use stream::throttle::ReadThrottle;
pub(crate) use uncommitted::SpillCommand;
