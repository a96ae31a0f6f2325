//! File connectors: sources that tail files and sinks that append to them.
//!
//! [`sources`] and [`sinks`] are what a daemon registers: Apache's `FileStreamSource` and
//! `FileStreamSink` with their own keys, Levada's `FileSource` and `FileSink`, SpoolDir's sources, which read files that are
//! dropped into a directory, and `DirectorySink`, which writes files as the S3 sink writes objects.

mod directory;
mod hash;
pub mod kinds;
mod sink;
mod source;
mod spool;
mod tail;
mod text;

use levada_connector_api::{SinkConnector, SourceConnector};

pub use directory::DirectorySink;
pub use sink::{FileSink, FileStreamSink};
pub use source::{FileSource, FileStreamSource};
pub use spool::SpoolDir;

/// Version that the connectors report.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Creates a source connector that is not started yet.
pub type NewSource = fn() -> Box<dyn SourceConnector>;

/// The source connectors of this crate.
pub fn sources() -> Vec<NewSource> {
    vec![
        || Box::new(FileStreamSource::default()),
        || Box::new(FileSource::default()),
        || Box::new(SpoolDir::csv()),
        || Box::new(SpoolDir::json()),
        || Box::new(SpoolDir::schemaless_json()),
        || Box::new(SpoolDir::lines()),
        || Box::new(SpoolDir::binary()),
        || Box::new(SpoolDir::avro()),
        || Box::new(SpoolDir::parquet()),
        || Box::new(SpoolDir::excel()),
        || Box::new(SpoolDir::any()),
    ]
}

/// Creates a sink connector that is not started yet.
pub type NewSink = fn() -> Box<dyn SinkConnector>;

/// The sink connectors of this crate.
pub fn sinks() -> Vec<NewSink> {
    vec![
        || Box::new(FileStreamSink::default()),
        || Box::new(FileSink::default()),
        || Box::new(DirectorySink::default()),
    ]
}
