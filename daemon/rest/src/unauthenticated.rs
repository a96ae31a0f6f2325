//! Connections that have not yet sent a request with valid credentials. When all connection slots are taken, the oldest
//! such connection is evicted, so that unauthenticated clients cannot lock out an administrator (invariant 9).

use levada_env::time::{Duration, Instant};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::Notify;

/// Time that a new connection has for its first request before it may be evicted.
const GRACE: Duration = Duration::from_secs(1);

/// The unauthenticated connections of one listener.
#[derive(Default)]
pub(crate) struct UnauthenticatedConnections(Mutex<State>);

#[derive(Default)]
struct State {
    /// In order of arrival.
    connections: BTreeMap<u64, (Instant, Arc<Notify>)>,
    next_id: u64,
}

/// One connection's entry, removed when it is dropped.
pub(crate) struct Ticket {
    all: Arc<UnauthenticatedConnections>,
    id: u64,
    evict: Arc<Notify>,
}

impl UnauthenticatedConnections {
    /// Registers a new connection.
    pub(crate) fn add(self: &Arc<Self>) -> Ticket {
        let (mut state, evict) = (self.0.lock(), Arc::new(Notify::new()));
        let id = state.next_id;
        state.next_id += 1;
        state.connections.insert(id, (Instant::now(), Arc::clone(&evict)));
        Ticket { all: Arc::clone(self), id, evict }
    }

    /// Ends the oldest connection, if its grace period is over.
    pub(crate) fn evict_oldest(&self) {
        let mut state = self.0.lock();
        if let Some(oldest) = state.connections.first_entry().filter(|oldest| oldest.get().0.elapsed() >= GRACE) {
            oldest.remove().1.notify_one();
        }
    }
}

impl Ticket {
    /// Exempts the connection from eviction.
    pub(crate) fn mark_authenticated(&self) {
        self.all.0.lock().connections.remove(&self.id);
    }

    /// Resolves when the connection must end.
    pub(crate) async fn evicted(&self) {
        self.evict.notified().await;
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.mark_authenticated();
    }
}
