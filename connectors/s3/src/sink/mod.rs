//! The sink: writes records to objects, exactly once. It uses the task that all storage sinks share
//! ([`levada_connector_file_sink::sink`]).

mod attempts;
mod catalog;
mod columns;
mod connector;
mod names;
mod object;
mod revision;
mod verify;

pub(crate) use connector::BucketSink;
