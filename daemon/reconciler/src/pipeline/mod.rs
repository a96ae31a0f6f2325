//! The reconciler's input: one source, its tables and all sinks, as a worker has gathered them.

mod model;

pub use model::{Application, Connector, Halt, Pipeline, Role, Router, Sink, SinkGaps, Source, Subscription};
