//! The connections of one client to the brokers of a cluster.

use super::{Dial, Node};
use crate::Transport;
use levada_wire::RequestKind;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering},
    },
};

/// Brokers respond to a connection's requests in their order, so what may wait goes apart from what may not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Lane {
    /// Appends, in their order.
    Produce,
    /// Fetches that wait for records.
    Fetch,
    /// Joining, which waits for the other members.
    Join,
    /// Everything else, heartbeats and commits with it.
    Calls,
}

impl Lane {
    pub(super) fn of(request: &RequestKind) -> Self {
        match request {
            RequestKind::Produce(_) => Self::Produce,
            RequestKind::Fetch(_) => Self::Fetch,
            RequestKind::JoinGroup(_) | RequestKind::SyncGroup(_) => Self::Join,
            _ => Self::Calls,
        }
    }
}

/// A way and the address it was made for.
type Way = (Node, Arc<dyn Transport>);

/// See the module's documentation.
pub(super) struct Connections {
    client_id: String,
    ways: Mutex<HashMap<(i32, Lane), Way>>,
    /// Whom to ask first what any broker can serve.
    preferred: AtomicI32,
}

impl Connections {
    pub(super) fn new(client_id: &str) -> Self {
        Self { client_id: client_id.to_owned(), ways: Mutex::default(), preferred: AtomicI32::new(i32::MIN) }
    }

    /// The way to a broker; a new one when it listens elsewhere now.
    pub(super) fn way(&self, node: &Node, lane: Lane, dial: &Dial) -> Arc<dyn Transport> {
        let mut ways = self.ways.lock();
        let known = ways.get(&(node.id, lane)).filter(|(address, _)| address == node);
        if let Some((_, way)) = known {
            return way.clone();
        }
        let way = dial(node, &self.client_id);
        ways.insert((node.id, lane), (node.clone(), way.clone()));
        way
    }

    pub(super) fn preferred(&self) -> i32 {
        self.preferred.load(Ordering::Relaxed)
    }

    pub(super) fn prefer(&self, broker: i32) {
        self.preferred.store(broker, Ordering::Relaxed);
    }
}
