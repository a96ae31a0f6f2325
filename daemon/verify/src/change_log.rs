//! Reduces a table's logged changes to its current rows, in bounded memory (invariant 9).
//!
//! The rules are those of the manual's queries. Only changes after the last truncation count, and each of them once. A key
//! has the row of its last change. Without a key, a row exists as often as it was added and not removed.

use crate::{
    entry::{Entry, Origin},
    host::{Host, SpillFile},
    spill::Spill,
};
use levada_connector_api::{ConnectorError, Result};
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// One change. In a spill file, it is the detail of an entry whose hash groups it.
pub(crate) struct Change<'a> {
    pub position: i64,
    pub is_removal: bool,
    pub row: Entry<'a>,
}

impl<'a> Change<'a> {
    fn decode(bytes: &'a [u8]) -> Result<Self> {
        let decode = || {
            let (position, rest) = bytes.split_first_chunk()?;
            let (flag, row) = rest.split_first()?;
            Some(Self { position: i64::from_le_bytes(*position), is_removal: *flag == 1, row: Entry::decode(row)?.0 })
        };
        decode().ok_or_else(|| ConnectorError::fatal("the run's spill file is damaged"))
    }
}

/// The changes of one table, in any order.
pub(crate) struct ChangeLog {
    spill: Spill,
    has_key: bool,
    last_truncation: Option<i64>,
    buffer: Vec<u8>,
}

impl ChangeLog {
    pub(crate) fn new(file: SpillFile, has_key: bool) -> Self {
        Self { spill: Spill::new(file), has_key, last_truncation: None, buffer: Vec::new() }
    }

    pub(crate) fn truncate(&mut self, position: i64) {
        self.last_truncation = self.last_truncation.max(Some(position));
    }

    pub(crate) fn last_truncation(&self) -> Option<i64> {
        self.last_truncation
    }

    pub(crate) fn push(&mut self, change: &Change<'_>) -> Result<()> {
        if !self.counts(change) {
            return Ok(());
        }

        self.buffer.clear();
        self.buffer.extend(change.position.to_le_bytes());
        self.buffer.push(change.is_removal.into());
        change.row.encode(&mut self.buffer);

        // Without a key, the copies of one change have to meet first.
        let hash = if self.has_key {
            change.row.hash
        } else {
            xxh3_128_with_seed(&change.position.to_le_bytes(), change.is_removal.into())
        };
        self.spill.push(&Entry { hash, origin: Origin::Target, table: 0, digests: &[], detail: &self.buffer })
    }

    fn counts(&self, change: &Change<'_>) -> bool {
        Some(change.position) > self.last_truncation
    }

    /// Passes each row with the number of its occurrences. That is negative if the log removes a row that it never added.
    pub(crate) fn rows(mut self, host: &dyn Host, each: &mut dyn FnMut(Entry<'_>, i64) -> Result<()>) -> Result<()> {
        if !self.has_key {
            self.spill = self.distinct_by_row(host.spill_file()?)?;
        }

        let mut group = Group::default();
        self.spill.grouped(&mut |entry| {
            let change = Change::decode(entry.detail)?;
            if !self.counts(&change) {
                return Ok(());
            }

            if group.hash != entry.hash {
                group.finish(each)?;
                group.hash = entry.hash;
            }
            group.add(&change, self.has_key);
            Ok(())
        })?;
        group.finish(each)
    }

    /// Each change once, under the hash of its row.
    fn distinct_by_row(&self, file: SpillFile) -> Result<Spill> {
        let mut distinct = Spill::new(file);
        let mut previous = None;
        self.spill.grouped(&mut |entry| {
            if previous.replace(entry.hash) == Some(entry.hash) {
                return Ok(());
            }
            distinct.push(&Entry { hash: Change::decode(entry.detail)?.row.hash, ..entry })
        })?;
        Ok(distinct)
    }
}

/// What the changes of one key, or of one row without a key, amount to.
#[derive(Default)]
struct Group {
    hash: u128,
    last_position: Option<i64>,
    /// The encoded row of the last change.
    row: Vec<u8>,
    count: i64,
}

impl Group {
    fn add(&mut self, change: &Change<'_>, has_key: bool) {
        let is_last = Some(change.position) > self.last_position;
        if is_last {
            self.last_position = Some(change.position);
            self.row.clear();
            change.row.encode(&mut self.row);
        }

        if !has_key {
            self.count += if change.is_removal { -1 } else { 1 };
        } else if is_last {
            self.count = i64::from(!change.is_removal);
        }
    }

    fn finish(&mut self, each: &mut dyn FnMut(Entry<'_>, i64) -> Result<()>) -> Result<()> {
        if let Some((row, _)) = Entry::decode(&self.row) {
            each(row, self.count)?;
        }

        self.last_position = None;
        self.row.clear();
        self.count = 0;
        Ok(())
    }
}
