//! The `/metrics` page of a node: process, worker and broker.

mod cluster;
mod groups;
mod log;
mod page;
#[cfg(test)]
mod reference_tests;
mod requests;
mod topics;

pub(super) use page::page;
