//! One table of a task: buffers its rows and commits them.
//!
//! A [`Writer`] has a type for each mode: `plain`, `history`, `current` and `mirror`. The two of `preset=changes` share
//! `change_log`. Each owns a `sink`, which loads its table and buffers its operations, and the `target` in it, which
//! commits them. Those two know no mode, and leave what differs to the mode's `Link`.
//!
//! No file is written before a commit. Each commit attempt loads the table, drops the buffered records that the table's
//! offsets already cover, looks up the rows that the remaining records replace, and commits on the condition that the
//! branch has not moved. This is correct whether the covered records were written by a previous owner of the partition,
//! by a later owner, or by an attempt whose response was lost.

mod buffer;
mod change_log;
mod commit;
mod creation;
mod current;
mod evolution;
mod history;
mod maintainer;
mod mirror;
mod moves;
mod pacing;
mod pending;
mod plain;
mod plan;
mod policy;
mod rename;
mod replay;
mod services;
mod sink;
mod target;
mod timeline;
mod transition;
mod turns;
mod write;
mod writer;

pub(crate) use buffer::detached;
pub(crate) use levada_iceberg::now_ms;
pub(crate) use maintainer::Maintainer;
pub(crate) use replay::seek_unapplied;
pub(crate) use services::Services;
pub(crate) use target::fingerprint;
pub(crate) use timeline::Timeline;
pub(crate) use writer::Writer;
