//! The sink.

mod auth;
mod delivery;
mod failures;
mod origins;
mod reporter;
mod responses;
pub(crate) mod world;
