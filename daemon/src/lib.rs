//! The `levada` binary: command line, configuration, and the wiring of broker, worker, REST API and connectors into a node.

mod catalogue;
pub mod cli;
pub mod config;
mod connector_files;
mod input_file;
pub mod node;
