//! The latest lines of the node's log, which `/v1/connectors/{connector}/logs` returns.

use super::secrets;
use levada_env::Clock;
use parking_lot::Mutex;
use serde::Serialize;
use std::{collections::VecDeque, fmt, sync::Arc};
use tracing::{
    Event, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{Layer, layer::Context};

/// The total size of all lines, beyond which the oldest are evicted (invariant 9).
const KEPT_BYTES: usize = 8 * 1024 * 1024;
/// The maximum length of a line's message.
const LONGEST: usize = 16 * 1024;
/// The memory that a line needs besides its strings.
const OVERHEAD: usize = 128;

/// A line of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LogLine {
    /// Number of the line since the node's start.
    pub sequence: u64,
    /// Milliseconds since the epoch.
    pub timestamp: i64,
    /// Level.
    pub level: String,
    /// Connector that it is about.
    #[serde(skip)]
    pub connector: Option<String>,
    /// Task that it is about.
    pub task: Option<u64>,
    /// Logger.
    pub target: String,
    /// The message and further fields.
    pub text: String,
}

/// A bounded buffer of the latest log lines. Clones share the lines.
#[derive(Clone)]
pub struct RecentLines {
    lines: Arc<Mutex<Lines>>,
    clock: Arc<dyn Clock>,
}

#[derive(Default)]
struct Lines {
    kept: VecDeque<LogLine>,
    bytes: usize,
    next: u64,
}

impl RecentLines {
    /// An empty buffer.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { lines: Arc::default(), clock }
    }

    /// The last `limit` lines about a connector with a sequence number of at least `after`, oldest first, and the
    /// number of the next line.
    pub fn of(&self, connector: &str, after: u64, limit: usize) -> (Vec<LogLine>, u64) {
        let lines = self.lines.lock();
        let wanted = lines.kept.iter().rev().take_while(|line| line.sequence >= after);
        let wanted = wanted.filter(|line| line.connector.as_deref() == Some(connector)).take(limit);
        let mut found: Vec<LogLine> = wanted.cloned().collect();
        found.reverse();
        (found, lines.next)
    }

    /// Every line that is kept, oldest first.
    pub fn all(&self) -> Vec<LogLine> {
        self.lines.lock().kept.iter().cloned().collect()
    }

    fn add(&self, mut line: LogLine) {
        line.text = secrets::masked(&line.text).into_owned();
        line.timestamp = self.clock.wall_ms();
        let mut lines = self.lines.lock();
        line.sequence = lines.next;
        lines.next += 1;
        lines.bytes += size(&line);
        lines.kept.push_back(line);
        while lines.bytes > KEPT_BYTES
            && let Some(oldest) = lines.kept.pop_front()
        {
            lines.bytes -= size(&oldest);
        }
    }
}

fn size(line: &LogLine) -> usize {
    line.text.len() + line.target.len() + OVERHEAD
}

impl<S: Subscriber> Layer<S> for RecentLines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let metadata = event.metadata();
        let Fields { mut text, mut connector, mut task, more } = fields;
        if connector.is_none()
            && let Some((name, number)) = of_thread()
        {
            (connector, task) = (Some(name), Some(number));
        }
        text.push_str(&more);
        if text.len() > LONGEST {
            text.truncate(text.floor_char_boundary(LONGEST));
        }
        let (level, target) = (metadata.level().to_string(), metadata.target().to_owned());
        self.add(LogLine { sequence: 0, timestamp: 0, level, connector, task, target, text });
    }
}

/// The task that owns this thread. Connectors do not name themselves in their log events.
fn of_thread() -> Option<(String, u64)> {
    let thread = std::thread::current();
    let name = thread.name()?;
    let id = name.strip_prefix("source-").or_else(|| name.strip_prefix("sink-"))?;
    let (connector, task) = id.rsplit_once('-')?;
    Some((connector.to_owned(), task.parse().ok()?))
}

#[derive(Default)]
struct Fields {
    text: String,
    connector: Option<String>,
    task: Option<u64>,
    more: String,
}

impl Fields {
    fn take(&mut self, field: &Field, value: &str) {
        match field.name() {
            "message" => value.clone_into(&mut self.text),
            "connector" => self.connector = Some(value.to_owned()),
            "task" => self.task = value.parse().ok(),
            name => {
                let _ = fmt::Write::write_fmt(&mut self.more, format_args!(" {name}={value}"));
            }
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.take(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.take(field, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_env::RealClock;
    use tracing_subscriber::{Registry, layer::SubscriberExt};

    #[test]
    fn lines_are_found_by_their_connector() {
        let recent = RecentLines::new(Arc::new(RealClock));
        let subscriber = Registry::default().with(recent.clone());
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(connector = "a", task = 3, rows = 7, "slow {}", "read");
            tracing::info!(connector = %"b", "fine");
            tracing::info!("nobody's");
            let thread = levada_env::thread::spawn("sink-my-connector-2", {
                let dispatch = tracing::dispatcher::get_default(Clone::clone);
                move || tracing::dispatcher::with_default(&dispatch, || tracing::info!("from its own code"))
            });
            thread.unwrap().join().unwrap();
        });
        let (lines, next) = recent.of("a", 0, 10);
        assert_eq!((lines.len(), next), (1, 4));
        let line = &lines[0];
        assert_eq!((line.text.as_str(), line.task, line.level.as_str()), ("slow read rows=7", Some(3), "WARN"));
        assert_eq!(recent.of("a", 1, 10).0, []);
        assert_eq!(recent.of("my-connector", 0, 10).0[0].task, Some(2));
    }

    #[test]
    fn evicts_the_oldest_lines() {
        let recent = RecentLines::new(Arc::new(RealClock));
        let line = |text: String| LogLine {
            sequence: 0,
            timestamp: 0,
            level: String::new(),
            connector: Some("a".to_owned()),
            task: None,
            target: String::new(),
            text,
        };
        for _ in 0..100 {
            recent.add(line("x".repeat(KEPT_BYTES / 50)));
        }
        let (lines, next) = recent.of("a", 0, 1000);
        assert!(lines.len() < 50 && lines.last().unwrap().sequence == 99 && next == 100);
    }
}
