//! How current the copies of this worker's mirroring sources are. An age is computed when it is read, so it grows even if
//! nothing updates the evidence.

use levada_env::{Clock, Instant, RealClock};
use levada_reconciler::{CopyFreshness, Freshness};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The evidence that this worker has.
pub(crate) struct Ages {
    origin: Instant,
    /// By source and sink.
    pub evidence: Mutex<BTreeMap<String, BTreeMap<String, Freshness>>>,
}

impl Default for Ages {
    fn default() -> Self {
        Self { origin: Instant::now(), evidence: Mutex::default() }
    }
}

impl Ages {
    /// The monotonic time in which the evidence is expressed.
    pub(crate) fn now_ms(&self) -> i64 {
        self.origin.elapsed().as_millis() as i64
    }

    /// The copies of a source's tables, sorted by sink and table. `limit_ms` returns a sink's limit.
    pub(super) fn of(&self, source: &str, limit_ms: impl Fn(&str) -> u64) -> Vec<CopyFreshness> {
        let (all, now_ms, wall_ms) = (self.evidence.lock(), self.now_ms(), RealClock.wall_ms());
        let sinks = all.get(source).into_iter().flatten();
        sinks.flat_map(|(sink, freshness)| freshness.report(sink, limit_ms(sink), now_ms, wall_ms)).collect()
    }
}
