//! The sink: records into objects, exactly once. The task is that of all sinks of files ([`levada_connector_kit::sink`]).

mod attempts;
mod connector;
mod object;

pub(crate) use connector::S3Sink;
