//! The sink.

mod auth;
mod delivery;
mod failures;
mod reporter;
pub(crate) mod world;
