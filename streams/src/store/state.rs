//! One state store of one task: the lifecycle that all kinds share, and access to the component of its kind.

use super::{
    ByteStore, Order, StoreError, StoreKind, StoreSpec,
    buffer::BufferRows,
    clock::StoreClock,
    key_value::KeyValueRows,
    rows::{KEYS_END, Rows},
    segments::Segments,
    session::SessionRows,
    unmatched::UnmatchedRows,
    versioned::{VersionedRows, key_of_version},
    window::WindowRows,
};
use crate::{ids::StoreId, outputs::Outputs};
use std::sync::Arc;

/// A named store. Its component owns the rows and everything derived from them.
pub(crate) struct StateStore {
    name: Arc<str>,
    kind: Kind,
}

/// Some keys of a store.
#[derive(Default)]
pub(crate) struct KeyPage {
    pub keys: Vec<Vec<u8>>,
    /// The cursor of the next page, if there is one.
    pub next: Option<Vec<u8>>,
}

/// The component for each [`StoreKind`].
enum Kind {
    KeyValue(KeyValueRows),
    Versioned(VersionedRows),
    Window(WindowRows),
    Session(SessionRows),
    Unmatched(UnmatchedRows),
    Buffer(BufferRows),
}

impl StateStore {
    /// Opens the store over `bytes`, which may hold rows from an earlier run.
    pub(crate) fn open(id: StoreId, spec: StoreSpec, bytes: Box<dyn ByteStore>) -> Result<Self, StoreError> {
        let rows = Rows::new(bytes, spec.logged.then_some(id));
        let kind = match spec.kind {
            StoreKind::KeyValue => Kind::KeyValue(KeyValueRows::new(rows)),
            StoreKind::Versioned { history } => Kind::Versioned(VersionedRows::open(rows, history)?),
            StoreKind::Window { retention, duplicates, emits_on_close, .. } => {
                let (clock, sequence) = StoreClock::load(&rows)?;
                let segments = Segments::open(rows, clock, retention, emits_on_close)?;
                Kind::Window(WindowRows::new(segments, duplicates, sequence))
            }
            StoreKind::Session { retention, emits_on_close } => {
                let (clock, _) = StoreClock::load(&rows)?;
                Kind::Session(SessionRows::open(Segments::open(rows, clock, retention, emits_on_close)?)?)
            }
            StoreKind::Unmatched => Kind::Unmatched(UnmatchedRows::open(rows)?),
            StoreKind::Buffer => Kind::Buffer(BufferRows::open(rows)?),
        };
        Ok(Self { name: spec.name, kind })
    }

    pub(crate) fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The current value of a key in a key-value store, versioned or not.
    pub(crate) fn present(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        match &self.kind {
            Kind::Versioned(store) => Ok(store.get(key, i64::MAX)?.map(|(value, _)| value)),
            _ => Ok(self.rows().get(key)?.map(|row| row.value().to_vec())),
        }
    }

    /// Up to `limit` keys of a key-value store. The first page has an empty `cursor`. A versioned store lists a key
    /// once for each version, including deletions.
    pub(crate) fn keys(&self, cursor: &[u8], limit: usize) -> Result<KeyPage, StoreError> {
        let mut page = KeyPage::default();
        self.rows().bytes.scan(cursor, KEYS_END, Order::Forward, &mut |stored, _| {
            if page.keys.len() == limit {
                page.next = Some(stored.to_vec());
                return false;
            }

            let key = if matches!(self.kind, Kind::Versioned(_)) { key_of_version(stored) } else { Some(stored) };
            page.keys.extend(key.map(<[u8]>::to_vec));
            true
        })?;
        Ok(page)
    }

    /// Retains the rows that records at or after `watermark` (ms) need, even if other rows are far ahead.
    pub(crate) fn set_watermark(&mut self, watermark: i64) {
        let clock = match &mut self.kind {
            Kind::Versioned(store) => &mut store.clock,
            Kind::Window(store) => &mut store.segments.clock,
            Kind::Session(store) => &mut store.segments.clock,
            Kind::Unmatched(store) => &mut store.clock,
            Kind::KeyValue(_) | Kind::Buffer(_) => return,
        };
        clock.set_watermark(watermark);
    }

    /// The time by which rows expire, in ms; `None` for a store that has neither windows nor sessions.
    pub(crate) fn expiry_time(&self) -> Option<i64> {
        match &self.kind {
            Kind::Window(store) => Some(store.segments.clock.time()),
            Kind::Session(store) => Some(store.segments.clock.time()),
            _ => None,
        }
    }

    /// Removes expired windows or sessions.
    pub(crate) fn expire(&mut self) -> Result<(), StoreError> {
        self.segments_mut().map_or(Ok(()), Segments::expire)
    }

    /// Applies one record of the changelog. Its key and value have the format of Kafka Streams.
    pub(crate) fn restore(&mut self, key: &[u8], value: Option<&[u8]>, timestamp: i64) -> Result<(), StoreError> {
        match &mut self.kind {
            Kind::KeyValue(store) => store.rows.write(key, value, timestamp),
            Kind::Versioned(store) if key.starts_with(KEYS_END) => store.rows.write(key, value, timestamp),
            Kind::Versioned(store) => store.write(key, value, timestamp).map(drop),
            Kind::Window(store) => store.restore(key, value, timestamp),
            Kind::Session(store) => store.restore(key, value, timestamp),
            Kind::Unmatched(store) => store.restore(key, value),
            Kind::Buffer(store) => store.restore(key, value),
        }
    }

    /// Call once the whole changelog has been applied. `committed` is the [`StateStore::expiry_time`] of the last commit, if known.
    pub(crate) fn restored(&mut self, committed: Option<i64>) -> Result<(), StoreError> {
        match &mut self.kind {
            Kind::Window(store) => store.segments.restored(committed),
            Kind::Session(store) => store.segments.restored(committed),
            Kind::Unmatched(store) => store.reload(),
            Kind::Buffer(store) => store.reload(),
            Kind::KeyValue(_) | Kind::Versioned(_) => Ok(()),
        }
    }

    /// Logs deferred changes and saves the clock. Called before a commit.
    pub(crate) fn flush(&mut self, log: &mut Outputs) -> Result<(), StoreError> {
        match &mut self.kind {
            Kind::KeyValue(store) => store.flush(log),
            Kind::Buffer(store) => store.flush(log),
            _ => self.save_clock(),
        }
    }

    /// Writes the store's stream time to its metadata row, if its kind has one.
    pub(crate) fn save_clock(&mut self) -> Result<(), StoreError> {
        match &mut self.kind {
            Kind::Versioned(store) => store.clock.save(&mut store.rows, 0),
            Kind::Window(store) => store.save_clock(),
            Kind::Session(store) => store.segments.clock.save(&mut store.segments.rows, 0),
            Kind::Unmatched(store) => store.clock.save(&mut store.rows, 0),
            Kind::KeyValue(_) | Kind::Buffer(_) => Ok(()),
        }
    }

    /// The changelog offset up to which the store has all records; `None` for an empty store.
    pub(crate) fn position(&self) -> Result<Option<i64>, StoreError> {
        self.rows().bytes.position()
    }

    /// Persists the changes, together with the changelog offset that they reach.
    pub(crate) fn commit(&mut self, position: i64) -> Result<(), StoreError> {
        self.rows_mut().bytes.commit(position)
    }

    /// Removes all rows, before a restoration from the start of the changelog.
    pub(crate) fn clear(&mut self) -> Result<(), StoreError> {
        match &mut self.kind {
            Kind::Versioned(store) => store.clock.reset(),
            Kind::Window(store) => store.reset(),
            Kind::Session(store) => store.segments.reset(),
            Kind::Unmatched(store) => store.clock.reset(),
            Kind::KeyValue(_) | Kind::Buffer(_) => {}
        }
        self.rows_mut().bytes.clear()
    }

    /// Memory held by changes that wait for the next commit.
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.rows().bytes.uncommitted_bytes()
    }
}

/// Access to the components.
///
/// Applications look up window and session stores by name, so those accessors return `None` for another kind, which callers treat as
/// an empty store. The other kinds are wired by the DSL, where a mismatch is a bug and returns an error.
impl StateStore {
    pub(crate) fn rows(&self) -> &Rows {
        match &self.kind {
            Kind::KeyValue(store) => &store.rows,
            Kind::Versioned(store) => &store.rows,
            Kind::Window(store) => &store.segments.rows,
            Kind::Session(store) => &store.segments.rows,
            Kind::Unmatched(store) => &store.rows,
            Kind::Buffer(store) => &store.rows,
        }
    }

    pub(crate) fn rows_mut(&mut self) -> &mut Rows {
        match &mut self.kind {
            Kind::KeyValue(store) => &mut store.rows,
            Kind::Versioned(store) => &mut store.rows,
            Kind::Window(store) => &mut store.segments.rows,
            Kind::Session(store) => &mut store.segments.rows,
            Kind::Unmatched(store) => &mut store.rows,
            Kind::Buffer(store) => &mut store.rows,
        }
    }

    fn segments_mut(&mut self) -> Option<&mut Segments> {
        match &mut self.kind {
            Kind::Window(store) => Some(&mut store.segments),
            Kind::Session(store) => Some(&mut store.segments),
            _ => None,
        }
    }

    pub(crate) fn windows(&self) -> Option<&WindowRows> {
        if let Kind::Window(store) = &self.kind { Some(store) } else { None }
    }

    pub(crate) fn windows_mut(&mut self) -> Option<&mut WindowRows> {
        if let Kind::Window(store) = &mut self.kind { Some(store) } else { None }
    }

    pub(crate) fn sessions(&self) -> Option<&SessionRows> {
        if let Kind::Session(store) = &self.kind { Some(store) } else { None }
    }

    pub(crate) fn sessions_mut(&mut self) -> Option<&mut SessionRows> {
        if let Kind::Session(store) = &mut self.kind { Some(store) } else { None }
    }

    pub(crate) fn key_values_mut(&mut self) -> Result<&mut KeyValueRows, StoreError> {
        if let Kind::KeyValue(store) = &mut self.kind { Ok(store) } else { Err(wrong_kind()) }
    }

    pub(crate) fn versions(&self) -> Result<&VersionedRows, StoreError> {
        if let Kind::Versioned(store) = &self.kind { Ok(store) } else { Err(wrong_kind()) }
    }

    pub(crate) fn versions_mut(&mut self) -> Result<&mut VersionedRows, StoreError> {
        if let Kind::Versioned(store) = &mut self.kind { Ok(store) } else { Err(wrong_kind()) }
    }

    pub(crate) fn unmatched(&self) -> Result<&UnmatchedRows, StoreError> {
        if let Kind::Unmatched(store) = &self.kind { Ok(store) } else { Err(wrong_kind()) }
    }

    pub(crate) fn unmatched_mut(&mut self) -> Result<&mut UnmatchedRows, StoreError> {
        if let Kind::Unmatched(store) = &mut self.kind { Ok(store) } else { Err(wrong_kind()) }
    }

    pub(crate) fn buffer(&self) -> Result<&BufferRows, StoreError> {
        if let Kind::Buffer(store) = &self.kind { Ok(store) } else { Err(wrong_kind()) }
    }

    pub(crate) fn buffer_mut(&mut self) -> Result<&mut BufferRows, StoreError> {
        if let Kind::Buffer(store) = &mut self.kind { Ok(store) } else { Err(wrong_kind()) }
    }
}

#[cold]
fn wrong_kind() -> StoreError {
    StoreError("it is not the kind of store that the operator needs".to_owned())
}

#[cfg(test)]
mod tests;
