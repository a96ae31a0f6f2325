//! One table of a task: buffers its rows and commits them.
//!
//! No file is written before a commit. Each commit attempt loads the table, drops the buffered records that the table's
//! offsets already cover, looks up the rows that the remaining records replace, and commits on the condition that the
//! branch has not moved. This is correct whether the covered records were written by a previous owner of the partition,
//! by a later owner, or by an attempt whose response was lost.

mod alteration;
mod announcement;
mod buffer;
mod commit;
mod creation;
mod current;
mod cut;
mod evolution;
mod history;
mod maintainer;
mod mirror;
mod mirror_steps;
mod moves;
mod pacing;
mod pending;
mod plan;
mod policy;
mod provisional;
mod refill;
mod rename;
mod retirement;
mod services;
mod sink;
mod skips;
mod target;
mod timeline;
mod transition;
mod turns;
mod write;

pub(crate) use buffer::detached;
pub(crate) use levada_iceberg::now_ms;
pub(crate) use maintainer::Maintainer;
pub(crate) use mirror::Mirror;
pub(crate) use provisional::is_provisional;
pub(crate) use services::Services;
pub(crate) use sink::TableSink;
pub(crate) use target::fingerprint;
pub(crate) use timeline::Timeline;
