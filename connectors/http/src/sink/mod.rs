//! The sink: records into requests, under the keys of two HTTP sink connectors.
//!
//! A batch goes one way: [`plan`] decides which records go together and in which order, [`send`] writes each [`body`] and
//! sends it, [`failure`] says what a failure means, and [`task`] reports bad records and leaves waits to the runtime.

mod body;
mod check;
mod config;
mod connector;
mod failure;
mod plan;
mod preview;
mod reporter;
mod send;
mod task;
mod template;

pub(crate) use connector::HttpSink;

/// The sink connectors of this crate.
pub fn sinks() -> Vec<crate::NewSink> {
    use config::Dialect;
    vec![|| Box::new(HttpSink::new(Dialect::Confluent)), || Box::new(HttpSink::new(Dialect::Aiven))]
}
