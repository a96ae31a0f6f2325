//! A task: the operators and stores of one sub-topology for one partition number, and the records that wait for it.
//!
//! A task does I/O only on its own stores. It receives records and the current time, and produces records for topics
//! and changelogs ([`crate::outputs::Outputs`]). So the test driver and a real application run the same code.

mod context;
mod envelope;
mod errors;
mod graph;
mod inputs;
mod operator;
mod row;
mod run;
mod shared_source;
mod spec;
mod stores;
mod table_reads;
#[cfg(test)]
mod tests;
mod time;
mod timers;

pub(crate) use context::Context;
pub(crate) use envelope::Envelope;
pub use errors::OnError;
pub(crate) use errors::{ErrorHandler, ErrorPolicy, catch_panic, panic_text};
pub(crate) use graph::{Origin, StoreSlot, WindowTimes, expiry_name};
pub(crate) use inputs::Input;
#[cfg(test)]
pub(crate) use inputs::Waiting;
pub(crate) use operator::{Children, Operator, Raw, Source};
pub(crate) use row::Row;
pub(crate) use run::Task;
pub(crate) use shared_source::shared_source;
pub(crate) use spec::{Body, EventUse, Make, NodeSpec, SinkTopic, TaskSpec, Topics};
pub(crate) use stores::{Sessions, Table, Versions, Windows};
pub(crate) use table_reads::{ReadState, RowKind, RowTag, TableSignal};
pub(crate) use time::{ClockId, NodeTiming, Timing, watermark_name, written_name};
pub use timers::PunctuationType;
