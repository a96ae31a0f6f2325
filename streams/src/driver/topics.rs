//! The typed topics of a test driver.

use super::{TestDriverError, run::Run};
use crate::{headers::Headers, serde::Nullable};
use std::{cell::RefCell, fmt, marker::PhantomData, rc::Rc};

/// A record that went into or came out of a topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestRecord<K, V> {
    /// Key.
    pub key: K,
    /// Value.
    pub value: V,
    /// In ms since 1970.
    pub timestamp: i64,
    /// Headers.
    pub headers: Headers,
}

/// A topic that a test writes to.
pub struct TestInputTopic<K, V> {
    run: Rc<RefCell<Run>>,
    name: String,
    types: PhantomData<fn(K, V)>,
}

/// A topic that a test reads results from.
pub struct TestOutputTopic<K, V> {
    run: Rc<RefCell<Run>>,
    name: String,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Nullable, V: Nullable> TestInputTopic<K, V> {
    pub(super) fn new(run: Rc<RefCell<Run>>, name: &str) -> Self {
        Self { run, name: name.to_owned(), types: PhantomData }
    }

    /// Writes a record and processes it through the whole topology. The timestamp is in ms since 1970.
    pub fn pipe(&self, key: impl Into<K>, value: impl Into<V>, timestamp: i64) -> Result<(), TestDriverError> {
        self.pipe_record(&TestRecord { key: key.into(), value: value.into(), timestamp, headers: Headers::new() })
    }

    /// Like [`Self::pipe`], for a record with headers.
    pub fn pipe_record(&self, record: &TestRecord<K, V>) -> Result<(), TestDriverError> {
        let (mut key, mut value) = (Vec::new(), Vec::new());
        let key = record.key.to_record(&mut key)?.then_some(key);
        let value = record.value.to_record(&mut value)?.then_some(value);
        self.run.borrow_mut().pipe(&self.name, key, value, record.timestamp, record.headers.clone())
    }
}

impl<K: Nullable, V: Nullable> TestOutputTopic<K, V> {
    pub(super) fn new(run: Rc<RefCell<Run>>, name: &str) -> Self {
        Self { run, name: name.to_owned(), types: PhantomData }
    }

    /// The next record, if there is one.
    pub fn read(&self) -> Result<Option<TestRecord<K, V>>, TestDriverError> {
        self.run.borrow_mut().end_reads()?;
        let Some(record) = self.run.borrow_mut().take(&self.name) else { return Ok(None) };
        let (key, value) = (K::from_record(record.key.as_deref())?, V::from_record(record.value.as_deref())?);
        Ok(Some(TestRecord { key, value, timestamp: record.timestamp, headers: record.headers }))
    }

    /// All records that have not been read.
    pub fn read_all(&self) -> Result<Vec<TestRecord<K, V>>, TestDriverError> {
        std::iter::from_fn(|| self.read().transpose()).collect()
    }

    /// Keys and values of all records that have not been read.
    pub fn read_key_values(&self) -> Result<Vec<(K, V)>, TestDriverError> {
        Ok(self.read_all()?.into_iter().map(|record| (record.key, record.value)).collect())
    }
}

impl<K, V> fmt::Debug for TestInputTopic<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "TestInputTopic({})", self.name)
    }
}

impl<K, V> fmt::Debug for TestOutputTopic<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "TestOutputTopic({})", self.name)
    }
}
