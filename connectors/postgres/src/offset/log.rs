//! How far the WAL is processed, and where a stream resumes from there.

use levada_table_sync::CommitClock;
use std::cmp::Ordering;

/// A position in the log, down to a single event of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogPosition {
    /// Position of the last event.
    pub lsn: u64,
    /// The position up to which the open transaction is processed.
    pub processed: Option<u64>,
    /// The position after the last completely processed transaction.
    pub commit: Option<u64>,
    /// The id of the last transaction.
    pub tx_id: Option<i64>,
    /// Microseconds since 1970 of the last event.
    pub micros: i64,
    /// With a preset, the highest commit time so far.
    pub clock: CommitClock,
    /// Kind of the last event.
    pub message_type: Option<String>,
    /// Events at the position of the last one.
    pub events: u64,
    /// The position after the last transaction that has changed published rows.
    pub last_change: Option<u64>,
}

impl LogPosition {
    /// Moves to `lsn`, with no transaction open.
    pub(crate) fn jump_to(&mut self, lsn: u64, micros: i64) {
        (self.lsn, self.commit, self.processed, self.events, self.micros) = (lsn, None, None, 0, micros);
        self.last_change = None;
    }

    /// Moves past a row change. Several changes may share one position.
    pub(crate) fn pass_change(&mut self, lsn: u64, kind: &str) {
        self.events = if self.processed == Some(lsn) { self.events + 1 } else { 1 };
        (self.lsn, self.processed) = (lsn, Some(lsn));
        self.set_kind(kind);
    }

    /// Moves to a message of `pg_logical_emit_message`.
    pub(crate) fn pass_message(&mut self, lsn: u64) {
        (self.lsn, self.events) = (lsn, 0);
        self.set_kind("MESSAGE");
    }

    /// Moves past a commit that ends at `end`.
    pub(crate) fn pass_commit(&mut self, end: u64) {
        if self.events > 0 {
            self.last_change = Some(end);
        }

        self.pass_idle(end, self.micros);
        self.set_kind("COMMIT");
    }

    /// Moves over WAL without captured changes, up to `end`.
    pub(crate) fn pass_idle(&mut self, end: u64, micros: i64) {
        (self.lsn, self.commit, self.processed, self.events, self.micros) = (end, Some(end), Some(end), 0, micros);

        // The next change may begin exactly at `end`. With the kind of an earlier change, Debezium would skip it as sent.
        if self.message_type.is_some() {
            self.set_kind("COMMIT");
        }
    }

    /// Reuses the string's allocation, because this runs for every row.
    fn set_kind(&mut self, kind: &str) {
        kind.clone_into(self.message_type.get_or_insert_default());
    }

    /// Where a stream resumes. `ours` means that Levada wrote the position, not Debezium.
    pub(crate) fn resume(&self, ours: bool) -> Resume {
        let from = self.commit.or(self.processed).unwrap_or(self.lsn);
        // A transaction's first change may be exactly where the previous commit ends.
        let kinds = ["INSERT", "UPDATE", "DELETE", "TRUNCATE"];
        let of_change = self.events > 0 && self.message_type.as_deref().is_some_and(|kind| kinds.contains(&kind));
        let within = |processed: u64| match processed.cmp(&from) {
            Ordering::Greater => true,
            Ordering::Equal => of_change,
            // Levada advances `processed` at each commit, so this is a row of a transaction that began before the last
            // commit. Debezium does not guarantee that, so with a Debezium offset the whole transaction is resent.
            Ordering::Less => ours,
        };
        let until = self.processed.filter(|processed| self.commit.is_some() && within(*processed));
        Resume { from, sent: until.map(|until| Sent { xid: self.tx_id, until, count: self.events.max(1) }) }
    }
}

/// Where streaming resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Resume {
    /// Transactions that commit after it are streamed.
    pub from: u64,
    /// The part of the open transaction that was already sent.
    pub sent: Option<Sent>,
}

impl Resume {
    /// How far the WAL has certainly reached. That includes the sent part of the open transaction.
    pub(crate) fn reached(&self) -> u64 {
        self.sent.map_or(self.from, |sent| sent.until.max(self.from))
    }
}

/// The already sent events of a partially sent transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sent {
    /// The transaction id; `None` stands for the first transaction that arrives.
    pub xid: Option<i64>,
    /// Position of the last event that was sent.
    pub until: u64,
    /// How many events at that position were sent.
    pub count: u64,
}

impl Sent {
    /// Whether it refers to this transaction.
    pub(crate) fn is_of(&self, xid: u32) -> bool {
        self.xid.is_none_or(|own| own == i64::from(xid))
    }

    /// Whether the next event, at `lsn`, was sent. Call this once for each event, in order.
    pub(crate) fn has(&mut self, lsn: u64) -> bool {
        let last = lsn == self.until && self.count > 0;
        self.count -= u64::from(last);
        lsn < self.until || last
    }
}
