//! Sends the child's `tracing` events to the node.

use crate::protocol::{HOST, Peer};
use parking_lot::RwLock;
use serde_json::json;
use std::{
    cell::Cell,
    fmt::{self, Write},
    sync::Arc,
};
use tracing::{
    Event, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span,
};

static LEVEL: RwLock<LevelFilter> = RwLock::new(LevelFilter::INFO);

thread_local! {
    /// The object whose calls this thread runs.
    static OBJECT: Cell<u32> = const { Cell::new(HOST) };
}

pub(super) fn install(peer: Arc<Peer>) {
    // A host that already has a subscriber keeps it.
    let _ = tracing::subscriber::set_global_default(Forwarder(peer));
}

pub(super) fn set_level(name: &str) {
    *LEVEL.write() = name.parse().unwrap_or(LevelFilter::INFO);
    tracing::callsite::rebuild_interest_cache();
}

/// Attributes this thread's events to an object.
pub(super) fn set_object(object: u32) {
    OBJECT.set(object);
}

struct Forwarder(Arc<Peer>);

impl Subscriber for Forwarder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= *LEVEL.read()
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(*LEVEL.read())
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = Line::default();
        event.record(&mut line);
        let (level, logger) = (event.metadata().level().as_str().to_ascii_lowercase(), event.metadata().target());
        let message = line.message + &line.fields;
        self.0.notify(OBJECT.get(), "log", json!({ "level": level, "logger": logger, "message": message }));
    }

    // Spans are never enabled.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Visit for Line {
    /// Unescaped, so that the node finds the secrets that it must mask (invariant 12).
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a String cannot fail.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            // The node adds it.
            "connector" => Ok(()),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}
