//! Runs a topology in a test, without a broker or threads, on a clock that the test advances.

mod run;
mod topics;

pub use topics::{TestInputTopic, TestOutputTopic, TestRecord};

use crate::{
    error::ProcessError,
    runtime::{StreamsConfig, StreamsError},
    serde::{Nullable, Serde, SerdeError},
    task::ErrorPolicy,
    topology::Topology,
};
use run::Run;
use std::{cell::RefCell, fmt, rc::Rc, time::Duration};

/// An error in the test or in the topology under test.
#[derive(Debug, thiserror::Error)]
pub enum TestDriverError {
    /// The topology does not read this topic.
    #[error("the topology does not read the topic `{0}`")]
    UnknownTopic(String),
    /// The topology has no such store.
    #[error("the topology has no state store `{0}`")]
    UnknownStore(String),
    /// A record could not be processed.
    #[error(transparent)]
    Process(#[from] ProcessError),
    /// A record does not have the type that the test specified.
    #[error(transparent)]
    Serde(#[from] SerdeError),
}

/// Runs a topology in a test, without a broker or threads, on a clock that the test advances. Each topic has one
/// partition, and every record passes through the whole topology before the next one is processed.
/// The snapshot of a CDC table ends when the test reads a topic or a store.
///
/// ```
/// use levada_streams::{StreamsBuilder, TopologyTestDriver};
///
/// let builder = StreamsBuilder::new();
/// builder.stream::<String, i64>("in").filter(|_, value| *value > 1).to("out");
/// let driver = TopologyTestDriver::new(builder.build()?)?;
///
/// let input = driver.input_topic::<String, i64>("in");
/// input.pipe("a", 1, 1_000)?;
/// input.pipe("b", 2, 2_000)?;
/// let results = driver.output_topic::<String, i64>("out").read_all()?;
/// assert_eq!(results.len(), 1);
/// assert_eq!((&*results[0].key, results[0].value, results[0].timestamp), ("b", 2, 2_000));
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
pub struct TopologyTestDriver {
    run: Rc<RefCell<Run>>,
}

impl TopologyTestDriver {
    /// Starts with empty topics and stores, at wall-clock time 0.
    pub fn new(topology: Topology) -> Result<Self, ProcessError> {
        Ok(Self { run: Rc::new(RefCell::new(Run::new(topology, &ErrorPolicy::default())?)) })
    }

    /// Like [`Self::new`], with the error handlers and the dead letter queue of `config`. Its other settings have no
    /// effect here.
    pub fn with_config(topology: Topology, config: &StreamsConfig) -> Result<Self, StreamsError> {
        config.check()?;
        Ok(Self { run: Rc::new(RefCell::new(Run::new(topology, &config.policy)?)) })
    }

    /// A topic to write to, with the types of its records.
    pub fn input_topic<K: Nullable, V: Nullable>(&self, name: &str) -> TestInputTopic<K, V> {
        TestInputTopic::new(self.run.clone(), name)
    }

    /// A topic to read results from. Changelogs and repartition topics can be read too: `STORE-changelog`, `NAME-repartition`.
    pub fn output_topic<K: Nullable, V: Nullable>(&self, name: &str) -> TestOutputTopic<K, V> {
        TestOutputTopic::new(self.run.clone(), name)
    }

    /// Advances the wall clock, and fires the punctuations that become due.
    pub fn advance_wall_clock_time(&self, by: Duration) -> Result<(), TestDriverError> {
        Ok(self.run.borrow_mut().advance(crate::window::millis(by))?)
    }

    /// The value of a key in a key-value store.
    pub fn store_value<K: Serde, V: Serde>(&self, store: &str, key: &K) -> Result<Option<V>, TestDriverError> {
        let mut run = self.run.borrow_mut();
        let store = run.store(store)?;
        let mut bytes = Vec::new();
        key.encode(&mut bytes)?;
        let value = store.present(&bytes).map_err(SerdeError::new::<V>)?;
        Ok(value.map(|value| V::decode(&value)).transpose()?)
    }

    /// The start times (ms) and values of a key's windows in a window store.
    pub fn store_windows<K: Serde, V: Serde>(&self, store: &str, key: &K) -> Result<Vec<(i64, V)>, TestDriverError> {
        let mut run = self.run.borrow_mut();
        let store = run.store(store)?;
        let (mut bytes, mut found) = (Vec::new(), Vec::new());
        key.encode(&mut bytes)?;
        let Some(store) = store.windows() else { return Ok(found) };
        let read = store.range(&bytes, 0, i64::MAX, crate::store::Order::Forward, &mut |start, row| {
            found.push((start, V::decode(row.value())?));
            Ok(())
        });
        read.map_err(SerdeError::new::<V>)?;
        Ok(found)
    }

    /// The number of dropped records, like Kafka Streams' metric `dropped-records-total`.
    pub fn dropped_records(&self) -> u64 {
        self.run.borrow().dropped()
    }
}

impl fmt::Debug for TopologyTestDriver {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("TopologyTestDriver").finish_non_exhaustive()
    }
}
