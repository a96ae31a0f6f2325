//! The directory sink: topics into files of any format below a directory, exactly once.
//!
//! It uses the task that all storage sinks share ([`levada_connector_file_sink::sink`]), so formats, names and rotation match
//! the S3 sink. This module adds the keys and publishes the files.

mod catalog;
mod columns;
mod config;
mod connector;
mod file;
mod leftovers;
mod target;
mod verify;

pub use connector::DirectorySink;
