//! Runs a topology against a broker: threads, tasks, commits, restored state.
//!
//! Each thread of an instance is a member of the consumer group that is named after the application. The group's leader
//! distributes the tasks over all threads of all instances ([`assign`]). [`thread`] has the processing loop, and
//! [`plan`] decides the partition counts of internal topics.
//!
//! By default, processing is at-least-once. After a crash, the records since the last commit are processed again, on
//! state that is at least as recent as the store's last commit. [`transaction`] provides exactly-once processing.

mod assign;
mod assignor;
mod column_history;
mod commit;
mod completeness;
mod config;
mod declaration;
mod error;
mod freshness;
mod global;
mod incomplete;
mod instance;
mod java_config;
mod metadata;
mod metrics;
mod offset_metadata;
mod output_reset;
mod partitioners;
mod plan;
mod query;
mod read_ends;
mod readiness;
mod replica;
mod reset;
mod restore;
mod standby;
mod stores;
mod thread;
mod topics;
mod transaction;
mod unread;
mod upgrade;
mod watermark;

pub use config::{ConfigError, StreamsConfig};
pub use error::StreamsError;
pub use incomplete::{IncompleteInput, InputLoss};
pub use instance::{KafkaStreams, State};
pub use plan::PlanError;
pub use query::QueryError;
pub use reset::Reset;
