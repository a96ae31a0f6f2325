//! Kafka Streams' DSL: typed handles that build the untyped graph.
//!
//! A handle refers to a node of the topology, and is cheap to clone. Errors are collected and returned by
//! [`StreamsBuilder::build`], so that operators chain without `?`.

mod branch;
mod builder;
mod cogroup;
mod consumed;
mod foreign_key;
mod global_table;
mod grouped_stream;
mod grouped_table;
mod materialized;
mod node_ref;
mod produced;
mod repartition;
mod stream;
mod stream_join;
mod stream_state;
mod table;
mod table_join;
mod windowed_cogroup;
mod windowed_stream;

pub use branch::BranchedKStream;
pub use builder::StreamsBuilder;
pub use cogroup::CogroupedKStream;
pub use consumed::Consumed;
pub use global_table::GlobalKTable;
pub use grouped_stream::KGroupedStream;
pub use grouped_table::KGroupedTable;
pub use materialized::Materialized;
pub use produced::Produced;
pub use repartition::Repartitioned;
pub use stream::KStream;
pub use table::KTable;
pub use windowed_cogroup::{SessionWindowedCogroupedKStream, TimeWindowedCogroupedKStream};
pub use windowed_stream::{SessionWindowedKStream, TimeWindowedKStream};

use crate::operator::view;
pub(crate) use node_ref::NodeRef;
