//! Supervises the connectors of a Connect worker: their health, their pipelines, and the repairs of their tables.
//!
//! Begin at [`pass`], the loop that drives the crate. [`monitor`] observes the herder of [`levada_connect`], [`repair`] acts on
//! what it finds, and [`control`] serves the requests that need both the monitor and the herder. No record passes through this
//! crate.

pub mod applications;
pub mod catalog;
pub mod cleanup;
pub mod control;
pub mod facts;
mod first_rows;
pub mod health;
pub mod history;
pub mod kept_topics;
pub mod metrics;
pub mod monitor;
pub mod pass;
pub mod pipeline;
pub mod repair;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod views;
