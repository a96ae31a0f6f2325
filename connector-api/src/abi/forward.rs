//! A `tracing` subscriber that renders each event as one line, for a library or child process that has no log of its own.

use std::fmt::{self, Write as _};
use tracing::{
    Event, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span,
};

/// Where a [`Forwarder`] sends its lines.
pub trait Destination: Send + Sync + 'static {
    /// Fields that are omitted from lines, because the receiver adds them.
    const OMITTED_FIELDS: &'static [&'static str] = &[];

    /// The most verbose level that is forwarded.
    fn max_level(&self) -> LevelFilter;

    /// Sends an event's message, followed by its fields as ` name=value`.
    fn write(&self, metadata: &Metadata<'_>, line: &str);
}

/// Forwards events and ignores spans.
#[derive(Debug)]
pub struct Forwarder<D>(pub D);

impl<D: Destination> Subscriber for Forwarder<D> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= self.0.max_level()
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.0.max_level())
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = Line { message: String::new(), fields: String::new(), omitted: D::OMITTED_FIELDS };
        event.record(&mut line);
        self.0.write(event.metadata(), &(line.message + &line.fields));
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}

struct Line {
    message: String,
    fields: String,
    omitted: &'static [&'static str],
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
            name if self.omitted.contains(&name) => Ok(()),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}
