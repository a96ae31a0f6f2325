//! Decides which boundaries of a change log are delivered (invariant 19).
//!
//! The WAL does not show a conversion, a dropped partition or a swap, and a swapped table may not even be published. So a
//! boundary needs a check of the catalog at a later position. One check covers all commits before it, so a backlog needs few.
//! A pause follows each check. Rows do not wait for its end, so a large catalog has fewer boundaries.

use super::{state::members::Member, stream::scan_pacer::ScanPacer};
use levada_table_sync::consistency::{Boundary, Reason};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The pause after a check is this many times its cost (invariant 14).
const PAUSE_FACTOR: u32 = 10;
/// A shorter commit interval takes the place of this limit, since its user prefers a low latency.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// What happens to a boundary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// A check has covered it.
    Covered,
    /// The catalog has to be checked first.
    Check,
    /// It is dropped, and the stream marks no other one before this time.
    Deferred(Duration),
    /// It is dropped, because the last delivered one still describes the topics.
    Redundant,
}

/// The state that lasts as long as one stream. Times are those of `Now::elapsed`.
#[derive(Debug, Default)]
pub(crate) struct BoundaryGate {
    /// The position up to which the histories account for all commits.
    checked_until: Option<u64>,
    pacer: ScanPacer,
    min_pause: Duration,
    paused_until: Duration,
    /// Whether a boundary was deferred since the last one was delivered.
    has_deferred: bool,
    /// The tables of the last scan, and those of them that the ledger has lacked since.
    scanned: Arc<[Member]>,
    unread: Vec<Member>,
    /// The last delivered boundary as the stream has marked it, unless a record has followed.
    last: Option<Boundary>,
    /// What the dropped boundaries have said about values from the live table. The stream says that only once.
    reselected: BTreeMap<String, BTreeSet<String>>,
}

impl BoundaryGate {
    pub(crate) fn new(commit_interval: Option<Duration>) -> Self {
        Self { min_pause: commit_interval.unwrap_or_default().min(MIN_PAUSE), ..Self::default() }
    }

    /// Whether the stream's next boundary may be one that it has marked before.
    pub(crate) fn has_deferred(&self) -> bool {
        self.has_deferred
    }

    /// Notes that records follow the last delivered boundary.
    pub(crate) fn note_records(&mut self) {
        self.last = None;
    }

    /// Takes a boundary that the stream has marked.
    pub(crate) fn admit(&mut self, boundary: &mut Boundary, now: Duration) -> Admission {
        self.reselected.append(&mut boundary.reselected);

        // The WAL of other tables and databases moves an idle source's position, which must cost it no check.
        let says_same = |last: &Boundary| last.unsettled == boundary.unsettled && last.resending == boundary.resending;
        if self.checked_until.is_some_and(|until| Some(until) >= boundary.reached) {
            Admission::Covered
        } else if self.unread.is_empty() && self.last.as_ref().is_some_and(says_same) {
            Admission::Redundant
        } else if now < self.paused_until {
            self.has_deferred = true;
            Admission::Deferred(self.paused_until)
        } else {
            Admission::Check
        }
    }

    /// Takes what a check has `cost`, apart from any scan. `until` is the position that it has covered, or else the time
    /// for which the scan that it needs cannot begin.
    pub(crate) fn checked(&mut self, until: Result<u64, Duration>, cost: Duration, now: Duration) -> Admission {
        let pause = self.pacer.pause_after(cost, PAUSE_FACTOR).max(self.min_pause);

        match until {
            Ok(until) => {
                self.checked_until = Some(until);
                self.paused_until = now + pause;
                Admission::Covered
            }
            Err(wait) => {
                self.paused_until = now + pause.max(wait).max(MIN_PAUSE);
                self.has_deferred = true;
                Admission::Deferred(self.paused_until)
            }
        }
    }

    /// Completes a covered boundary. It names the `scanned` tables whose tokens the ledger has not `read`, because the
    /// stream learns of a new or swapped table only from the monitor's next listing.
    pub(crate) fn complete(&mut self, boundary: &mut Boundary, scanned: &Arc<[Member]>, read: Option<&BTreeSet<u32>>) {
        let is_unread = |member: &Member| read.is_some_and(|read| !read.contains(&member.token));
        if Arc::ptr_eq(&self.scanned, scanned) {
            self.unread.retain(is_unread);
        } else {
            self.scanned = Arc::clone(scanned);
            self.unread = scanned.iter().filter(|member| is_unread(member)).cloned().collect();
        }

        self.has_deferred = false;
        self.last = Some(boundary.clone());
        boundary.reselected = std::mem::take(&mut self.reselected);
        for member in &self.unread {
            boundary.unsettled.entry(member.name.clone()).or_insert(Reason::Copying);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::TableId;

    fn at(position: u64) -> Boundary {
        Boundary { reached: Some(position), ..Boundary::default() }
    }

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn one_check_covers_a_backlog_and_a_costly_one_drops_the_boundaries_of_its_pause() {
        let mut gate = BoundaryGate::new(Some(ms(1000)));
        assert_eq!(gate.admit(&mut at(5), ms(0)), Admission::Check);
        for _ in 0..3 {
            assert_eq!(gate.checked(Ok(10), ms(200), ms(0)), Admission::Covered);
        }

        let reselected = BTreeMap::from([("topic".to_owned(), BTreeSet::from(["column".to_owned()]))]);
        let mut dropped = Boundary { reselected: reselected.clone(), ..at(11) };
        assert_eq!(gate.admit(&mut at(10), ms(1)), Admission::Covered);
        assert_eq!(gate.admit(&mut dropped, ms(1)), Admission::Deferred(ms(2000)));
        assert_eq!(gate.admit(&mut at(12), ms(2000)), Admission::Check);

        // A changed catalog waits for its scan.
        assert_eq!(gate.checked(Err(ms(5000)), ms(200), ms(2000)), Admission::Deferred(ms(7000)));

        let mut next = at(12);
        gate.complete(&mut next, &Arc::default(), None);
        assert_eq!(next.reselected, reselected);
    }

    #[test]
    fn a_boundary_without_news_needs_no_check() {
        let mut gate = BoundaryGate::new(None);
        gate.complete(&mut at(5), &Arc::default(), None);

        let mut resending = Boundary { resending: ["s.t".to_owned()].into(), ..at(6) };
        assert_eq!(gate.admit(&mut at(6), ms(0)), Admission::Redundant);
        assert_eq!(gate.admit(&mut resending, ms(0)), Admission::Check);

        gate.note_records();
        assert_eq!(gate.admit(&mut at(6), ms(0)), Admission::Check);
    }

    #[test]
    fn a_swapped_table_is_named_from_its_scan_until_the_ledger_has_it() {
        let member = |oid| Member::new(oid, &TableId { schema: "s".to_owned(), name: "t".to_owned() }, 0);
        let before: Arc<[Member]> = [member(1)].into();
        let after: Arc<[Member]> = [member(2)].into();
        let mut gate = BoundaryGate::new(None);

        for (scanned, read, expected) in [(&before, 1, None), (&after, 1, Some(Reason::Copying)), (&after, 2, None)] {
            let mut boundary = at(5);
            gate.complete(&mut boundary, scanned, Some(&[member(read).token].into()));
            assert_eq!(boundary.unsettled.remove("s.t"), expected);
        }
    }
}
