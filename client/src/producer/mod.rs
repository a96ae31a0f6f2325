//! Producers: [`Producer`] of records, and beneath it [`BatchProducer`] of ready-built batches.
//!
//! Both are driven by their owner. Nothing is sent in the background, so an owner that stops polling stops writing.

mod batches;
mod compression;
mod gate;
mod open_batches;
mod options;
mod partition;
mod partition_watch;
pub mod partitioner;
mod producer_id;
mod records;
mod stamp;
mod submit;
mod transaction;

pub use batches::{BatchProducer, Completion, Slot};
pub(crate) use gate::gated;
pub use gate::{Gate, OpenGate};
pub use options::ProducerOptions;
pub use partition_watch::{GrowthCheck, PartitionWatch};
pub use records::{Delivery, Producer, ProducerRecord};
