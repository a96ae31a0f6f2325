//! S3: topics to objects and back.
//!
//! [`sources`] and [`sinks`] are what a daemon registers: sinks with the keys and object names of Confluent's and of Aiven's
//! S3 sink connectors, so that their configurations run as they are, and sources likewise.

mod config;
mod doctor;
pub mod kinds;
mod selection;
mod sink;
mod source;

use levada_connector_api::{SinkConnector, SourceConnector};

pub use levada_s3::use_instance_metadata;
pub(crate) use sink::S3Sink;
pub(crate) use source::S3Source;

/// Version that the connectors report.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Creates a source connector that is not started yet.
pub type NewSource = fn() -> Box<dyn SourceConnector>;

/// Creates a sink connector that is not started yet.
pub type NewSink = fn() -> Box<dyn SinkConnector>;

/// The source connectors of this crate.
pub fn sources() -> Vec<NewSource> {
    vec![|| Box::new(S3Source::confluent()), || Box::new(S3Source::aiven())]
}

/// The sink connectors of this crate.
pub fn sinks() -> Vec<NewSink> {
    vec![|| Box::new(S3Sink::confluent()), || Box::new(S3Sink::aiven())]
}
