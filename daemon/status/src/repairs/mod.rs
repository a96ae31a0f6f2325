//! The state of repairs that outlives a worker, and what workers ask of each other during one.

mod comparison;
mod outdated_copy;
mod positions;
mod refill;
mod signal;
mod stopped_copy;

pub use comparison::{CompareRequest, Compared, Ticket};
pub use outdated_copy::OutdatedCopy;
pub use positions::{PartitionPosition, Positions, SinkPosition};
pub use refill::{LogRepairs, Refill, RefillStage, RefilledTable};
pub use signal::{Receipt, ResyncSignal};
pub use stopped_copy::{StoppedCopies, StoppedCopy};
