//! Reads partitions, with or without a group: positions, fetch requests and the decoding of their responses.

mod fetched;
mod fetcher;
mod position;
mod progress;

pub(crate) use fetched::Left;
pub(crate) use fetcher::Fetcher;
pub(crate) use position::Position;
pub use progress::{Lost, Taken, TopicPartition};
