//! The reconciler's input: one source, its tables and all sinks, as a worker has gathered them.

mod model;
mod positions;
mod refill;

pub use model::{Application, Connector, Halt, MAX_NOTED_TABLES, Pipeline, Role, Sink, SinkGaps, Source, Subscription};
pub use positions::{PartitionPosition, Positions, SinkPosition};
pub use refill::{LogRepairs, Refill, RefillStage, RefilledTable};
