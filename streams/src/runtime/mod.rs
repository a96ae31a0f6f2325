//! Runs a topology against a broker: threads, tasks, commits, restored state.
//!
//! Each thread of an instance is a member of the consumer group that is named after the application. The group's leader
//! distributes the tasks over all threads of all instances ([`assign`]). [`thread`] has the processing loop, and
//! [`plan`] decides the partition counts of internal topics.
//!
//! By default results are at least once: after a crash, records since the last commit are processed again, on state that is as old as the commit of its
//! store or newer. [`transaction`] makes them exactly once.

mod assign;
mod assignor;
mod commit;
mod config;
mod error;
mod global;
mod instance;
mod java_config;
mod metrics;
mod offset_metadata;
mod plan;
mod query;
mod readiness;
mod replica;
mod reset;
mod restore;
mod standby;
mod stores;
mod thread;
mod topics;
mod transaction;
mod watermark;

pub use config::{ConfigError, StreamsConfig};
pub use error::StreamsError;
pub use instance::{KafkaStreams, State};
pub use plan::PlanError;
pub use query::QueryError;
pub use reset::Reset;
