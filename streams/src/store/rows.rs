//! The part that every kind of store has: ordered bytes, the changelog, and reusable buffers for keys and values.

use super::{ByteStore, Order, StoreError, Value};
use crate::{ids::StoreId, outputs::Outputs};

/// An upper bound for all keys: only those of [`super::read_notes`] start with this many `0xff` bytes.
pub(super) const KEYS_END: &[u8] = &[0xff; 64];

/// Called with the key and value of each row, until it returns false.
type VisitRow<'a> = &'a mut dyn FnMut(&[u8], Stamped<'_>) -> Result<bool, StoreError>;

/// A value and the timestamp that it was written with.
pub(crate) struct Stamped<'a>(Value<'a>);

impl<'a> Stamped<'a> {
    pub(super) fn new(value: Value<'a>) -> Result<Self, StoreError> {
        if value.len() < 8 { Err(StoreError("a row is too short".to_owned())) } else { Ok(Self(value)) }
    }

    pub(crate) fn timestamp(&self) -> i64 {
        self.0.first_chunk().map_or(-1, |bytes| i64::from_be_bytes(*bytes))
    }

    pub(crate) fn value(&self) -> &[u8] {
        self.0.get(8..).unwrap_or_default()
    }
}

/// The smallest key after all that start with `prefix`; `None` if there is none.
pub(crate) fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut end = prefix.to_vec();
    while end.pop_if(|last| *last == 0xff).is_some() {}
    *end.last_mut()? += 1;
    Some(end)
}

/// The rows of one store. Its methods treat a value as a timestamp followed by the data.
pub(crate) struct Rows {
    pub(super) bytes: Box<dyn ByteStore>,
    /// The store whose changelog receives the changes; `None` if logging is disabled.
    pub(super) changelog: Option<StoreId>,
    /// Scratch space for a composite key, so that a record costs no allocation.
    pub(super) key: Vec<u8>,
    /// Scratch space for a composite value.
    pub(super) value: Vec<u8>,
}

impl Rows {
    pub(super) fn new(bytes: Box<dyn ByteStore>, changelog: Option<StoreId>) -> Self {
        Self { bytes, changelog, key: Vec::new(), value: Vec::new() }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Stamped<'_>>, StoreError> {
        self.bytes.get(key)?.map(Stamped::new).transpose()
    }

    /// Writes a value or deletes the key, and logs the change.
    pub(crate) fn put(
        &mut self,
        log: &mut Outputs,
        key: &[u8],
        value: Option<&[u8]>,
        timestamp: i64,
    ) -> Result<(), StoreError> {
        self.write(key, value, timestamp)?;
        self.log(log, key, value, timestamp);
        Ok(())
    }

    /// [`Rows::put`] without the changelog.
    pub(super) fn write(&mut self, key: &[u8], value: Option<&[u8]>, timestamp: i64) -> Result<(), StoreError> {
        write(&mut *self.bytes, &mut self.value, key, value, timestamp)
    }

    /// [`Rows::write`] under the key in the scratch space.
    pub(super) fn write_composed(&mut self, value: Option<&[u8]>, timestamp: i64) -> Result<(), StoreError> {
        write(&mut *self.bytes, &mut self.value, &self.key, value, timestamp)
    }

    /// Adds a record to the changelog, if there is one.
    pub(super) fn log(&self, log: &mut Outputs, key: &[u8], value: Option<&[u8]>, timestamp: i64) {
        if let Some(store) = self.changelog {
            log.change(store, key, value, timestamp);
        }
    }

    /// [`Rows::log`] with a key that is the concatenation of `parts`.
    pub(super) fn log_parts(&mut self, log: &mut Outputs, parts: [&[u8]; 3], value: Option<&[u8]>, timestamp: i64) {
        if let Some(store) = self.changelog {
            self.key.clear();
            for part in parts {
                self.key.extend_from_slice(part);
            }
            log.change(store, &self.key, value, timestamp);
        }
    }

    /// Rows from `from` up to `to`, which is excluded; `None` is no limit.
    pub(crate) fn range(
        &self,
        from: &[u8],
        to: Option<&[u8]>,
        order: Order,
        visit: VisitRow<'_>,
    ) -> Result<(), StoreError> {
        let to = to.unwrap_or(KEYS_END);
        let mut failed = Ok(());
        self.bytes.scan(from, to, order, &mut |key, value| {
            let visited = Stamped::new(Value::Borrowed(value)).and_then(|row| visit(key, row));
            visited.unwrap_or_else(|error| {
                failed = Err(error);
                false
            })
        })?;
        failed
    }
}

fn write(
    bytes: &mut dyn ByteStore,
    scratch: &mut Vec<u8>,
    key: &[u8],
    value: Option<&[u8]>,
    timestamp: i64,
) -> Result<(), StoreError> {
    let Some(value) = value else { return bytes.remove(key) };
    scratch.clear();
    scratch.extend_from_slice(&timestamp.to_be_bytes());
    scratch.extend_from_slice(value);
    bytes.put(key, scratch)
}

/// The error for a changelog key that lacks the suffix or prefix of its kind of store.
pub(super) fn short_key() -> StoreError {
    StoreError("a record of the changelog has a key that is too short".to_owned())
}
