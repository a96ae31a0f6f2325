//! Sends the child's `tracing` events to the node.

use crate::protocol::{HOST, Peer};
use levada_connector_api::abi::forward::{Destination, Forwarder};
use parking_lot::RwLock;
use serde_json::json;
use std::{cell::Cell, sync::Arc};
use tracing::{Metadata, level_filters::LevelFilter};

static LEVEL: RwLock<LevelFilter> = RwLock::new(LevelFilter::INFO);

thread_local! {
    /// The object whose calls this thread runs.
    static OBJECT: Cell<u32> = const { Cell::new(HOST) };
}

pub(super) fn install(peer: Arc<Peer>) {
    // A host that already has a subscriber keeps it.
    let _ = tracing::subscriber::set_global_default(Forwarder(Node(peer)));
}

pub(super) fn set_level(name: &str) {
    *LEVEL.write() = name.parse().unwrap_or(LevelFilter::INFO);
    tracing::callsite::rebuild_interest_cache();
}

/// Attributes this thread's events to an object.
pub(super) fn set_object(object: u32) {
    OBJECT.set(object);
}

struct Node(Arc<Peer>);

impl Destination for Node {
    const OMITTED_FIELDS: &'static [&'static str] = &["connector"];

    fn max_level(&self) -> LevelFilter {
        *LEVEL.read()
    }

    fn write(&self, metadata: &Metadata<'_>, line: &str) {
        let (level, logger) = (metadata.level().as_str().to_ascii_lowercase(), metadata.target());
        self.0.notify(OBJECT.get(), "log", json!({ "level": level, "logger": logger, "message": line }));
    }
}
