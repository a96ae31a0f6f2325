//! The engine of the sinks that write files, to a directory or to a bucket.
//!
//! - [`sink`]: the task, for any target that stores files.
//! - [`native`]: dates, times and decimals in the forms of Connect, Debezium and Avro.
//! - [`partition`]: the directory of a record, by the rules of Confluent's storage partitioners.
//! - [`template`]: file names from `{{topic}}` and similar variables, by the rules of Aiven's connectors.

pub mod json_types;
pub mod kinds;
mod name_range;
pub mod native;
pub mod partition;
pub mod sink;
pub mod template;
