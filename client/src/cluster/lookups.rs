//! The leader lookups in flight, which calls for the same topics share.
//!
//! A producer or a fetcher keeps its calls, and polls them only while the application waits for it. So no call may wait
//! for a lock that another call holds (invariant 9). Every call that waits for a lookup also drives it.

use crate::{BoxFuture, TransportError};
use futures_util::future::{FutureExt, Shared, WeakShared};
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};

type Lookup = BoxFuture<'static, Result<(), TransportError>>;

/// The lookups by their topics. Each is dropped with the last call that waits for it.
#[derive(Default)]
pub(super) struct Lookups(Mutex<HashMap<BTreeSet<String>, WeakShared<Lookup>>>);

impl Lookups {
    /// The lookup of `topics` that is in flight.
    pub(super) fn running(&self, topics: &BTreeSet<String>) -> Option<Shared<Lookup>> {
        self.0.lock().get(topics).and_then(unfinished)
    }

    /// Lets later calls for `topics` join `lookup`.
    pub(super) fn share(&self, topics: BTreeSet<String>, lookup: Lookup) -> Shared<Lookup> {
        let lookup = lookup.shared();

        let mut running = self.0.lock();
        running.retain(|_, earlier| unfinished(earlier).is_some());
        running.extend(lookup.downgrade().map(|weak| (topics, weak)));
        lookup
    }
}

fn unfinished(lookup: &WeakShared<Lookup>) -> Option<Shared<Lookup>> {
    lookup.upgrade().filter(|lookup| lookup.peek().is_none())
}
