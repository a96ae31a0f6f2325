//! Previews: a connector's first records as read, after each transform, and as they would be written.
//!
//! A preview has no side effects. It starts no connector or task, joins no group and registers no schema.
//! [`crate::herder::HerderHandle::preview`] runs one on a node, and [`offline`] runs the transforms alone.

mod chain;
mod codec;
mod error;
mod model;
mod offline;
mod online;
mod record;
mod redact;
mod report;
mod sample;
mod slots;
#[cfg(test)]
mod tests;
mod topics;

pub use error::PreviewError;
pub use model::{Preview, Request};
pub use offline::offline;
pub(crate) use online::Node;
pub(crate) use slots::Slots;
