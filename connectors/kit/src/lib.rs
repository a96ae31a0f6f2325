//! Code that several connectors share.
//!
//! With the feature `debezium`: what sinks need to know about change events.
//!
//! With the feature `jdbc`: the JDBC-compatible sink and query source, for any database that provides a driver.
//!
//! With the feature `storage`, which brings in Parquet:
//! - `sink`: the task of sinks that write files, for any target that stores them.
//! - `native`: dates, times and decimals in the forms of Connect, Debezium and Avro.
//! - `partition`: the directory of a record, by the rules of Confluent's storage partitioners.
//! - `template`: file names from `{{topic}}` and similar variables, by the rules of Aiven's connectors.

#[cfg(feature = "debezium")]
pub mod debezium;
pub mod export;
#[cfg(feature = "jdbc")]
pub mod jdbc;
pub mod local_files;
#[cfg(feature = "storage")]
mod name_range;
#[cfg(feature = "storage")]
pub mod native;
#[cfg(feature = "storage")]
pub mod partition;
pub mod preview;
pub mod problems;
#[cfg(feature = "storage")]
pub mod sink;
mod spill_directory;
#[cfg(feature = "storage")]
pub mod template;
mod typing_rule;
mod zone;

pub use spill_directory::{nameless_file, spill_directory, use_data_directory};
pub use typing_rule::TypingRule;
pub use zone::Zone;
