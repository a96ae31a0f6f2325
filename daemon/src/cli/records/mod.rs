//! `levada produce` and `levada consume`: records of any cluster that speaks Kafka's protocol.

mod consume;
mod decode;
mod filter;
mod format;
mod position;
mod produce;
mod schemas;

pub(super) use consume::{ConsumeArgs, run as consume};
pub(super) use position::{Position, partitions, positions};
pub(super) use produce::{ProduceArgs, run as produce};
