//! Pipelines: a source, its topics and the sinks that read them, which are shown, edited, paused and removed together.
//!
//! A pipeline has no state of its own; `members` derives it from the connectors. So a change that has failed at any
//! step can be repeated. [`pipeline`] has the operations on all pipelines, and [`mirror`] those that only mirrors have.
//! [`leftovers`] reports what remains of deleted connectors, [`repair`] runs the recommended fixes, and [`alerts`] sends
//! the problems to people.
//!
//! Each operation takes a [`Context`]. It changes connectors only through [`ConnectorControl`], and topics and consumer
//! groups only through [`LogAdmin`].

pub mod alerts;
mod checks;
mod context;
mod control;
mod databases;
mod edit;
mod effects;
mod error;
mod explanation;
pub mod leftovers;
mod log_admin;
mod members;
pub mod mirror;
mod mirror_name;
pub mod overview;
mod pause;
pub mod pipeline;
mod removal;
pub mod repair;
mod repair_runs;
mod revision;
mod selection;
mod settings;
mod status;
mod survey;
mod surveys;
mod table_summary;
#[cfg(test)]
mod tests;
pub mod v1;

pub use context::{Context, PipelineState};
pub use control::{Command, ConnectorControl, Health, TaskReport};
pub use databases::Databases;
pub use error::{ErrorKind, Pending, PipelineError};
pub use explanation::{ConnectorReports, FIRST_STEPS, explain};
pub use levada_table_sync::setup::{database::Preparation, url::InvalidMirror};
pub use log_admin::{Expiry, LogAdmin};
pub use members::{Member, Members};
pub use mirror_name::MirrorName;
pub use revision::Versioned;
pub use settings::RULE_KEYS;
