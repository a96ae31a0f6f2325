//! Object stores: topics to objects and back, on S3, Google Cloud Storage and Azure.
//!
//! [`sources`] and [`sinks`] are what a daemon registers. There is one sink and one source. Their classes have the keys and
//! object names of Confluent's and Aiven's connectors for each cloud, so that those configurations run as they are.

mod classes;
mod config;
mod doctor;
pub mod kinds;
mod selection;
mod sink;
mod source;

use classes::{SINKS, SOURCES};
use levada_connector_api::{SinkConnector, SourceConnector};
use sink::BucketSink;
use source::BucketSource;

pub use levada_s3::use_instance_metadata;

/// Version that the connectors report.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Creates a source connector that is not started yet.
pub type NewSource = fn() -> Box<dyn SourceConnector>;

/// Creates a sink connector that is not started yet.
pub type NewSink = fn() -> Box<dyn SinkConnector>;

/// The source connectors of this crate, for the clouds that this build has.
pub fn sources() -> Vec<NewSource> {
    fn new<const INDEX: usize>() -> Box<dyn SourceConnector> {
        Box::new(BucketSource::new(&SOURCES[INDEX]))
    }

    let all: [NewSource; SOURCES.len()] = [new::<0>, new::<1>, new::<2>, new::<3>, new::<4>];
    all.into_iter().zip(&SOURCES).filter(|(_, class)| class.is_built()).map(|(new, _)| new).collect()
}

/// The sink connectors of this crate, for the clouds that this build has.
pub fn sinks() -> Vec<NewSink> {
    fn new<const INDEX: usize>() -> Box<dyn SinkConnector> {
        Box::new(BucketSink::new(&SINKS[INDEX]))
    }

    let all: [NewSink; SINKS.len()] = [new::<0>, new::<1>, new::<2>, new::<3>, new::<4>, new::<5>, new::<6>];
    all.into_iter().zip(&SINKS).filter(|(_, class)| class.is_built()).map(|(new, _)| new).collect()
}
