//! The `/metrics` page of a node: process, worker and broker.

mod cluster;
mod groups;
mod log;
mod page;
mod requests;
#[cfg(test)]
mod tests;
mod tiering;
mod topics;

pub(super) use page::{WorkerSources, page};
