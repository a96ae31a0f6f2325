//! Real-time stream processing on the log: what Kafka Streams does, as a Rust library.
//!
//! Build a [`Topology`] with a [`StreamsBuilder`], try it in a [`TopologyTestDriver`], run it against Levada or Apache Kafka. Operators have Kafka Streams'
//! names in Rust's spelling and give the same results, record for record. Unlike Kafka Streams, windows behind a repartition topic close by
//! watermarks, so a crash or a replay does not change them.
//!
//! | to | start at |
//! |---|---|
//! | read, transform, join and aggregate topics | [`StreamsBuilder`], [`KStream`], [`KTable`] |
//! | choose the format of keys and values | [`Serde`], [`Json`] |
//! | read and write the topics of connectors | [`Consumed::cdc`], [`Produced::cdc`], [`Format`] |
//! | find sequences of records | [`Pattern`] |
//! | write an operator with stores and timers | [`Processor`] |
//! | test without a broker | [`TopologyTestDriver`] |
//! | configure, run and query an application | [`StreamsConfig`], [`KafkaStreams`] |

mod driver;
mod dsl;
mod error;
mod format;
mod headers;
mod ids;
mod operator;
mod outputs;
mod pattern;
mod processor;
mod runtime;
mod serde;
mod store;
mod task;
mod topology;
mod window;

pub use self::serde::{Json, Nullable, Serde, SerdeError};
pub use driver::{TestDriverError, TestInputTopic, TestOutputTopic, TestRecord, TopologyTestDriver};
pub use dsl::{
    BranchedKStream, CogroupedKStream, Consumed, GlobalKTable, KGroupedStream, KGroupedTable, KStream, KTable,
    Materialized, Produced, Repartitioned, SessionWindowedCogroupedKStream, SessionWindowedKStream, StreamsBuilder,
    TimeWindowedCogroupedKStream, TimeWindowedKStream,
};
pub use error::{Failure, ProcessError, TopologyError};
pub use format::{ChangeEvent, Decimal, Format, Operation, Timestamp};
#[cfg(feature = "registry")]
pub use format::{RegistrySchema, SchemaRegistry};
pub use headers::Headers;
pub use operator::timestamp::Unread;
pub use pattern::{AfterMatch, Match, Pattern, Times};
pub use processor::{
    BoxError, KeyValueStore, Processor, ProcessorContext, Record, SessionStore, StoreBuilder, Timer, WindowStore,
};
pub use runtime::{
    ConfigError, IncompleteInput, InputLoss, KafkaStreams, PlanError, QueryError, Reset, State, StreamsConfig,
    StreamsError,
};
pub use store::{ByteStore, DiskStore, DiskStores, MemoryStore, Order, StoreError, Value};
pub use task::{OnError, PunctuationType};
pub use topology::Topology;
pub use window::{
    BufferConfig, EmitStrategy, JoinWindows, SessionWindow, SessionWindows, SlidingWindows, Suppressed, TimeWindow,
    TimeWindows, Window, Windowed,
};
