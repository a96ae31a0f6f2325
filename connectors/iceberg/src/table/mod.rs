//! One table of a task: buffers its rows and commits them.
//!
//! No file is written before a commit. Each attempt loads the table, drops the buffered records that its offsets cover, looks
//! up the rows that the rest replace, and commits on the condition that the branch has not moved. So it does not matter who
//! wrote the covered records: a former owner of the partition, a later one, or an attempt whose response was lost.

mod buffer;
mod commit;
mod moves;
mod plan;
mod services;
mod sink;
mod target;
mod turns;
mod write;

pub(crate) use services::{Services, now_ms};
pub(crate) use sink::TableSink;
