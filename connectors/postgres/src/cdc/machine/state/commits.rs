//! Tracks commits that were streamed but are not yet visible to queries.
//!
//! A commit is written to the WAL before it becomes visible to other sessions, because its backend may be descheduled
//! in between or wait for a synchronous standby. Rows that are read in that window are older than events that were
//! already sent, so reads have to wait. Once a transaction is visible to one snapshot, it is visible to all later ones
//! and is no longer tracked. At most one transaction per server session remains.

use std::time::Duration;

/// The number of tracked commits at which a database snapshot is taken just to prune the list.
const MANY: usize = 8192;
/// How long a wait for a commit may last before the operator is warned.
pub(crate) const LONG_WAIT: Duration = Duration::from_secs(10);

/// Which transactions a query sees, as `pg_current_snapshot` shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DatabaseSnapshot {
    /// The snapshot's xmax: no transaction from this id on had ended.
    next: u64,
    /// The transactions below it that were still running.
    running: Vec<u64>,
}

impl DatabaseSnapshot {
    /// Reads the text `xmin:xmax:running,...`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, ':').skip(1);
        let next = parts.next()?.parse().ok()?;
        let running = parts.next()?.split(',').filter(|number| !number.is_empty());
        Some(Self { next, running: running.map(|number| number.parse().ok()).collect::<Option<_>>()? })
    }

    /// Whether it sees a committed transaction. The stream has only the low 32 bits of the id.
    pub(crate) fn sees(&self, xid: u32) -> bool {
        let ahead = xid.wrapping_sub(self.next as u32).cast_signed();
        ahead < 0 && !self.running.iter().any(|running| *running as u32 == xid)
    }
}

/// Transactions that consumers may have seen, but that no snapshot has seen yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingCommits {
    /// Transactions whose commit this stream has delivered.
    streamed: Vec<u32>,
    /// Transactions that were running when this stream started. The previous stream may have delivered their commit.
    inherited: Vec<u32>,
    /// When this stream began, by the server's clock.
    since: String,
}

impl PendingCommits {
    /// Creates the tracker for a stream that starts at the server's time `since`. `in_sessions` has the transaction ids
    /// of all sessions just after `snapshot` was taken. It is needed because a snapshot does not list running
    /// transactions that are newer than the last completed one.
    pub(crate) fn new(snapshot: &DatabaseSnapshot, in_sessions: &[u32], since: &str) -> Self {
        let listed = snapshot.running.iter().map(|xid| *xid as u32);
        let mut inherited: Vec<_> = listed.chain(in_sessions.iter().copied()).collect();
        inherited.sort_unstable();
        inherited.dedup();
        Self { streamed: Vec::new(), inherited, since: since.to_owned() }
    }

    /// Records a streamed commit.
    pub(crate) fn add(&mut self, xid: u32) {
        self.inherited.retain(|inherited| *inherited != xid);
        self.streamed.push(xid);
    }

    /// Whether so many commits are tracked that a database snapshot should be taken to prune them.
    pub(crate) fn is_full(&self) -> bool {
        self.streamed.len() >= MANY
    }

    /// Forgets the transactions that a snapshot sees.
    pub(crate) fn forget(&mut self, snapshot: &DatabaseSnapshot) {
        self.streamed.retain(|xid| !snapshot.sees(*xid));
        self.inherited.retain(|xid| !snapshot.sees(*xid));
    }

    /// Takes the `count` of the inherited transactions that cannot have committed before this stream began, and returns whether
    /// that is all of them. Then no earlier stream has delivered any.
    pub(crate) fn forget_uncommitted(&mut self, count: usize) -> bool {
        if count == self.inherited.len() {
            self.inherited.clear();
        }
        self.inherited.is_empty()
    }

    /// Whether an earlier stream may have delivered a commit that the last snapshot did not see.
    pub(crate) fn any_inherited(&self) -> bool {
        !self.inherited.is_empty()
    }

    /// Whether this stream has delivered a commit that the last snapshot did not see.
    pub(crate) fn any_streamed(&self) -> bool {
        !self.streamed.is_empty()
    }

    /// The commits that this stream has delivered, and that the last snapshot did not see.
    pub(crate) fn streamed(&self) -> &[u32] {
        &self.streamed
    }

    /// The transactions that an earlier stream may have delivered, and this stream's start time.
    pub(crate) fn inherited(&self) -> (&[u32], &str) {
        (&self.inherited, &self.since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(text: &str) -> DatabaseSnapshot {
        DatabaseSnapshot::parse(text).unwrap()
    }

    #[test]
    fn a_snapshot_sees_transactions_that_ended_before_it() {
        let seen: Vec<_> = (739..747).filter(|xid| snapshot("740:745:740,743").sees(*xid)).collect();
        assert_eq!(seen, [739, 741, 742, 744]);
        assert_eq!(snapshot("5:5:"), DatabaseSnapshot { next: 5, running: Vec::new() });
        for wrong in ["", "5", "5:x:", "5:6:y"] {
            assert_eq!(DatabaseSnapshot::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn xids_are_compared_across_wraparound() {
        // In the next epoch: 2^32 + 10.
        let snapshot = snapshot("4294967295:4294967306:4294967295");
        assert!(snapshot.sees(4_294_967_290) && snapshot.sees(9));
        assert!(!snapshot.sees(4_294_967_295) && !snapshot.sees(10) && !snapshot.sees(11));
    }

    #[test]
    fn forgets_commits_once_they_are_visible() {
        let mut commits = PendingCommits::new(&snapshot("5:10:5,7"), &[7], "");
        (0..MANY as u32 - 1).for_each(|index| commits.add(100 + index));
        assert!(!commits.is_full());
        commits.add(7);
        assert!(commits.is_full());
        commits.forget(&snapshot("5:20000:5,7,300"));
        assert_eq!((commits.streamed.as_slice(), commits.inherited().0), ([300, 7].as_slice(), [5].as_slice()));
        commits.forget(&snapshot("20001:20001:"));
        assert!(!commits.any_streamed() && commits.inherited().0.is_empty());
    }
}
