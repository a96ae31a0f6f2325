//! The records that a task has written but that have not been sent yet. All bytes share one buffer, so that a record
//! costs no allocation.

use crate::{
    headers::Headers,
    ids::{NodeId, StoreId},
    serde::SerdeError,
};
use std::{ops::Range, sync::Arc};

/// Where a record goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The topic of this sink.
    Sink(NodeId),
    /// A topic chosen for this record.
    Topic(Arc<str>),
    /// The changelog of this store.
    Changelog(StoreId),
}

/// A record that has been written.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    pub target: Target,
    /// `None` for the partition of the key.
    pub partition: Option<i32>,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    /// In ms.
    pub timestamp: i64,
    pub headers: Headers,
}

#[derive(Debug, Default)]
pub(crate) struct Outputs {
    bytes: Vec<u8>,
    records: Vec<Output>,
}

/// Writes a key or value; false for null.
pub(crate) type Write<'a> = &'a mut dyn FnMut(&mut Vec<u8>) -> Result<bool, SerdeError>;

impl Outputs {
    /// Adds a record, or nothing if its key or value can't be written.
    pub(crate) fn send(
        &mut self,
        target: Target,
        partition: Option<i32>,
        (key, value): (Write<'_>, Write<'_>),
        timestamp: i64,
        headers: &Headers,
    ) -> Result<(), SerdeError> {
        let start = self.bytes.len();
        let mut write = |part: Write<'_>| -> Result<_, SerdeError> {
            let from = self.bytes.len();
            Ok(part(&mut self.bytes)?.then_some(from..self.bytes.len()))
        };
        match write(key).and_then(|key| Ok((key, write(value)?))) {
            Ok((key, value)) => {
                self.records.push(Output { target, partition, key, value, timestamp, headers: headers.clone() });
                Ok(())
            }
            Err(error) => {
                self.bytes.truncate(start);
                Err(error)
            }
        }
    }

    fn append(&mut self, bytes: Option<&[u8]>) -> Option<Range<usize>> {
        let bytes = bytes?;
        let from = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        Some(from..self.bytes.len())
    }

    /// Adds a change of a store.
    pub(crate) fn change(&mut self, store: StoreId, key: &[u8], value: Option<&[u8]>, timestamp: i64) {
        self.raw(Target::Changelog(store), Some(key), value, timestamp, Headers::new());
    }

    /// Adds a change of a `suppress` buffer, with the format version in a header.
    pub(crate) fn buffer_change(&mut self, store: StoreId, key: &[u8], value: Option<&[u8]>, timestamp: i64) {
        let headers = Headers::new().with("v", [3]);
        self.raw(Target::Changelog(store), Some(key), value, timestamp, headers);
    }

    /// Adds a record that is already serialized.
    pub(crate) fn raw(
        &mut self,
        target: Target,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        timestamp: i64,
        headers: Headers,
    ) {
        let (key, value) = (self.append(key), self.append(value));
        self.records.push(Output { target, partition: None, key, value, timestamp, headers });
    }

    pub(crate) fn records(&self) -> &[Output] {
        &self.records
    }

    pub(crate) fn key(&self, output: &Output) -> Option<&[u8]> {
        self.bytes.get(output.key.clone()?)
    }

    pub(crate) fn value(&self, output: &Output) -> Option<&[u8]> {
        self.bytes.get(output.value.clone()?)
    }

    /// Removes all records, and keeps the allocated memory.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.records.clear();
    }
}
