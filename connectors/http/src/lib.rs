//! HTTP: topics to endpoints, endpoints and webhooks to topics.
//!
//! [`sources`] and [`sinks`] are what a daemon registers: sinks with the keys of Confluent's and Aiven's HTTP sink
//! connectors, polling sources, and a receiver of webhooks.

mod classify;
mod client;
pub mod kinds;
mod pointer;
mod sink;
mod source;
mod standard_webhooks;
mod webhook;

use levada_connector_api::{SinkConnector, SourceConnector};

pub use sink::sinks;
pub use webhook::WebhookSource;

/// Version that the connectors report.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Creates a source connector that is not started yet.
pub type NewSource = fn() -> Box<dyn SourceConnector>;

/// Creates a sink connector that is not started yet.
pub type NewSink = fn() -> Box<dyn SinkConnector>;

/// The source connectors of this crate.
pub fn sources() -> Vec<NewSource> {
    let mut sources = source::sources();
    sources.push(|| Box::new(WebhookSource::default()));
    sources
}
