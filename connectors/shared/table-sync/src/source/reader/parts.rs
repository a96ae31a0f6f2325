//! The parts that are being read, from their snapshots until their rows are sent.
//!
//! A part's snapshot must see every change that was streamed before [`Reader::begin`]. Its rows wait until the stream has passed
//! all commits that the snapshot sees. A row whose key has changed in the stream meanwhile is dropped, because that event is at
//! least as new. So a row is sent only while it is current, and nothing is written to the database.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    time::Duration,
};

/// A source that is paused or blocked for this long ends the transactions of its parts (invariant 14).
pub const RELEASE_AFTER: Duration = Duration::from_secs(15);
/// How long the read of a table without a key waits for a stream that is busy, as with a large transaction. It cannot resume.
pub const KEYLESS_TIMEOUT: Duration = Duration::from_secs(600);
/// The size that a part should have. No part begins while this much is held.
pub(super) const PART_BYTES: usize = 8 << 20;
/// The limits on the rows and on the changed keys that a part holds, and on the parts that only wait (invariant 9).
const MAX_HELD_BYTES: usize = 2 * PART_BYTES;
pub(super) const MAX_KEY_BYTES: usize = 32 << 20;
const MAX_WAITING_PARTS: usize = 8;
/// The memory of a remembered key besides its bytes.
const KEY_OVERHEAD: usize = 48;
/// The unused time that still counts towards the row rate, because timers fire late.
const RATE_SLACK: Duration = Duration::from_millis(100);

/// The size of the part after one of `size` pages or rows, which had these `bytes`.
pub fn next_part_size(size: u64, bytes: usize) -> u64 {
    (size.saturating_mul(PART_BYTES as u64) / bytes.max(PART_BYTES / 4) as u64).max(1)
}

/// The load that reads may put on the database.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The parts whose queries may run at a time.
    pub sessions: usize,
    /// The average rate of all parts together, or 0 for no limit.
    pub rows_per_second: u64,
}

/// Identifies a part. Calls for one that was cancelled have no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartId(u64);

/// Rows that have to be sent before the stream's next change.
#[derive(Debug)]
pub struct Block<D, R> {
    /// What the source has said about their part.
    pub part: D,
    /// The rows of one call of [`Reader::received`], without those that have changed.
    pub rows: Vec<R>,
    /// If they complete the part, the bytes of all its rows. The source stores its progress with them.
    pub end: Option<usize>,
}

#[derive(Debug)]
struct Part<P, D, R> {
    description: D,
    until: Option<P>,
    /// Rows, and their bytes.
    blocks: VecDeque<(Vec<R>, usize)>,
    held_bytes: usize,
    total_bytes: usize,
    is_running: bool,
    /// See [`Reader::keep_together`].
    is_indivisible: bool,
    changed: HashSet<Box<[u8]>>,
    key_bytes: usize,
}

impl<P: Ord, D, R> Part<P, D, R> {
    fn is_ready(&self, reached: Option<&P>) -> bool {
        // The stream waits while such a part is sent, and should not also wait for its query.
        if self.is_indivisible && self.is_running && self.held_bytes < MAX_HELD_BYTES {
            return false;
        }

        !self.blocks.is_empty() && self.until.is_some() && self.until.as_ref() <= reached
    }
}

/// The parts of one stream. `P` is a position in the log, `D` the source's description of a part, and `R` a row. Times are
/// those of a monotonic clock.
#[derive(Debug)]
pub struct Reader<P, D, R> {
    limits: Limits,
    parts: BTreeMap<PartId, Part<P, D, R>>,
    begun: u64,
    /// The part of the last block. Parts take turns.
    last_served: PartId,
    /// The indivisible part that was served last.
    sending: Option<PartId>,
    reached: Option<P>,
    /// When the rate allows further rows.
    allowed_at: Duration,
    cancelled: Vec<PartId>,
}

impl<P: Ord, D: Clone, R> Reader<P, D, R> {
    /// A reader without parts.
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            parts: BTreeMap::new(),
            begun: 0,
            last_served: PartId(0),
            sending: None,
            reached: None,
            allowed_at: Duration::ZERO,
            cancelled: Vec::new(),
        }
    }

    /// The parts that are not complete.
    pub fn parts(&self) -> impl Iterator<Item = &D> {
        self.parts.values().map(|part| &part.description)
    }

    /// The description of a part, unless it is complete or cancelled.
    pub fn part_mut(&mut self, id: PartId) -> Option<&mut D> {
        self.parts.get_mut(&id).map(|part| &mut part.description)
    }

    /// The number of parts that need a session.
    pub fn running(&self) -> usize {
        self.parts.values().filter(|part| part.is_running).count()
    }

    /// Whether the limits allow another part.
    pub fn has_room(&self) -> bool {
        let waiting = || self.parts.values().filter(|part| !part.is_running);
        self.running() < self.limits.sessions.max(1)
            && waiting().count() < MAX_WAITING_PARTS
            && waiting().map(|part| part.held_bytes).sum::<usize>() < PART_BYTES
    }

    /// Begins a part. Its rows wait at least for [`Self::hold_until`].
    pub fn begin(&mut self, description: D) -> PartId {
        self.begun += 1;
        let part = Part {
            description,
            until: None,
            blocks: VecDeque::new(),
            held_bytes: 0,
            total_bytes: 0,
            is_running: true,
            is_indivisible: false,
            changed: HashSet::new(),
            key_bytes: 0,
        };
        self.parts.insert(PartId(self.begun), part);
        PartId(self.begun)
    }

    /// Takes a position after all commits that a part sees, and that the stream will send to its consumers.
    pub fn hold_until(&mut self, id: PartId, position: P) {
        if let Some(part) = self.parts.get_mut(&id) {
            part.until = Some(position);
        }
    }

    /// Makes the blocks of a part follow each other directly, so that the source can send them between two offsets.
    pub fn keep_together(&mut self, id: PartId) {
        if let Some(part) = self.parts.get_mut(&id) {
            part.is_indivisible = true;
        }
    }

    /// The part of which only some blocks are taken. The source must take the others before it streams on.
    pub fn partly_sent(&self) -> Option<PartId> {
        self.sending.filter(|id| self.parts.contains_key(id))
    }

    /// Whether a part has room for more rows. Otherwise its query has to wait.
    pub fn wants_rows(&self, id: PartId) -> bool {
        self.parts.get(&id).is_some_and(|part| part.is_running && part.held_bytes < MAX_HELD_BYTES)
    }

    /// Takes rows, which are sent together. The call with `is_last` may have none, and frees the part's session.
    pub fn received(&mut self, id: PartId, rows: Vec<R>, bytes: usize, is_last: bool) {
        if let Some(part) = self.parts.get_mut(&id) {
            let bytes = bytes + size_of_val(rows.as_slice());
            part.blocks.push_back((rows, bytes));
            part.held_bytes += bytes;
            part.total_bytes += bytes;
            part.is_running = !is_last;
        }
    }

    /// Notes a streamed change of `key` in the parts that it `concerns`. A part with too many changes is cancelled.
    pub fn changed(&mut self, key: &[u8], mut concerns: impl FnMut(&D) -> bool) {
        for part in self.parts.values_mut() {
            if concerns(&part.description) && part.changed.insert(key.into()) {
                part.key_bytes += key.len() + KEY_OVERHEAD;
            }
        }
        self.remove(|_, part| part.key_bytes > MAX_KEY_BYTES);
    }

    /// Forgets parts, as after a truncation. The source's progress does not cover them, so it reads them again.
    pub fn cancel(&mut self, mut is_obsolete: impl FnMut(&D) -> bool) {
        self.remove(|_, part| is_obsolete(&part.description));
    }

    /// Forgets a part whose query has failed or was ended, and returns its description.
    pub fn failed(&mut self, id: PartId) -> Option<D> {
        self.parts.remove(&id).map(|part| part.description)
    }

    fn remove(&mut self, is_removed: impl FnMut(&PartId, &mut Part<P, D, R>) -> bool) {
        let removed = self.parts.extract_if(.., is_removed);
        self.cancelled.extend(removed.filter(|(_, part)| part.is_running).map(|(id, _)| id));
    }

    /// The cancelled parts whose queries the source has to end, before it begins another.
    pub fn take_cancelled(&mut self) -> Vec<PartId> {
        std::mem::take(&mut self.cancelled)
    }

    /// Notes that everything up to `position` was streamed.
    pub fn reached(&mut self, position: P) {
        self.reached = self.reached.take().max(Some(position));
    }

    /// Whether everything up to `position` was streamed.
    pub fn has_reached(&self, position: &P) -> bool {
        self.reached.as_ref() >= Some(position)
    }

    /// Whether a part waits for the stream.
    pub fn awaits_stream(&self) -> bool {
        self.parts.values().any(|part| part.until > self.reached)
    }

    /// When [`Self::next_block`] has rows, without any further input.
    pub fn ready_at(&self) -> Option<Duration> {
        if let Some(id) = self.partly_sent() {
            return self.parts.get(&id)?.blocks.front().map(|_| Duration::ZERO);
        }

        self.parts.values().any(|part| part.is_ready(self.reached.as_ref())).then_some(self.allowed_at)
    }

    /// The part whose turn it is.
    fn next_part(&self, now: Duration) -> Option<PartId> {
        if now < self.allowed_at {
            return None;
        }

        let ready = self.parts.iter().filter(|(_, part)| part.is_ready(self.reached.as_ref()));
        ready.map(|(id, _)| *id).min_by_key(|id| *id <= self.last_served)
    }

    /// The next rows to send. `write_key` appends a row's key as [`Self::changed`] gets it, and is called only after a change.
    pub fn next_block(&mut self, now: Duration, write_key: impl Fn(&D, &R, &mut Vec<u8>)) -> Option<Block<D, R>> {
        let id = self.partly_sent().or_else(|| self.next_part(now))?;
        let part = self.parts.get_mut(&id)?;
        let (mut rows, bytes) = part.blocks.pop_front()?;
        part.held_bytes -= bytes;
        self.last_served = id;
        self.sending = part.is_indivisible.then_some(id);

        if let Some(nanos) = (rows.len() as u64 * 1_000_000_000).checked_div(self.limits.rows_per_second) {
            self.allowed_at = self.allowed_at.max(now.saturating_sub(RATE_SLACK)) + Duration::from_nanos(nanos);
        }

        if !part.changed.is_empty() {
            let mut key = Vec::new();
            rows.retain(|row| {
                key.clear();
                write_key(&part.description, row, &mut key);
                !part.changed.contains(key.as_slice())
            });
        }

        if part.is_running || !part.blocks.is_empty() {
            return Some(Block { part: part.description.clone(), rows, end: None });
        }
        self.parts.remove(&id).map(|part| Block { part: part.description, rows, end: Some(part.total_bytes) })
    }
}
