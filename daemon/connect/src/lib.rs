//! The Connect worker: herder, tasks, converters, stores, plugins.
//!
//! `levada_monitor` supervises what runs here. This crate does not depend on the broker.
//! All access to the log goes through [`levada_bus`].

pub mod catalogue;
pub mod config_provider;
pub mod cut_coverage;
pub mod cut_reader;
pub mod gaps;
pub mod group;
pub mod guesses;
pub mod herder;
pub mod hiding;
pub mod home;
mod kept_formats;
pub mod kinds;
pub mod old_values;
pub mod plugin;
pub mod preset;
mod preset_kind;
pub mod preview;
pub mod problem;
pub mod profile_summary;
pub mod reports;
pub mod request_timeout;
pub mod routers;
pub mod row_claims;
pub mod schemas;
pub mod secret_keys;
pub mod sink_task;
pub mod source_task;
pub mod stages;
pub mod state_adapter;
pub mod store;
mod submitted_records;
pub mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod topic_claims;
pub mod unreadable_record;
pub mod unwritten_topics;
pub mod validate;
pub mod worker;
