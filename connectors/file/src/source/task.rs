//! The source task: scans the files when a scan is due, reads them, and waits.

use super::{
    config::{RecordKey, TaskSettings},
    stdin::StandardInput,
};
use crate::{
    tail::{IdleScan, Limits, MakeRecord, Notifications, Tracker},
    text::Mark,
};
use levada_connector_api::{
    Config, ConnectorError, Header, Headers, Result, Schema, SchemaType, SourceBatch, SourceRecord, SourceTask,
    SourceTaskContext, Str, Value,
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The longest sleep between two checks for a stop, if the runtime cannot interrupt it.
const MAX_SLEEP: Duration = Duration::from_millis(100);
/// The minimum interval between two scans that notifications trigger.
const MIN_SCAN_GAP: Duration = Duration::from_millis(5);

/// How often a suspended task scans by itself, in case the shared scan has missed a change.
const SUSPENSION: Duration = Duration::from_secs(300);

type ReadConfig = fn(&Config) -> Result<TaskSettings>;

/// Follows the files of one task configuration.
pub(super) struct FileSourceTask {
    read_config: ReadConfig,
    running: Option<Running>,
}

struct Running {
    context: Arc<dyn SourceTaskContext>,
    /// Whether notifications interrupt the context's waits.
    wakes: bool,
    started: Instant,
    limits: Limits,
    input: Input,
    /// Set while the task is suspended.
    idle_scan: Option<Arc<IdleScan>>,
}

enum Input {
    Files { tracker: Box<Tracker>, hints: Notifications, pace: Pace },
    Standard(StandardInput),
}

/// Schedules the scans.
struct Pace {
    interval: Duration,
    last: Option<Duration>,
    /// The durations of the last two scans.
    costs: [Duration; 2],
}

impl FileSourceTask {
    /// Creates a task that is not started yet. `read_config` parses the keys of its connector class.
    pub(super) fn new(read_config: ReadConfig) -> Self {
        Self { read_config, running: None }
    }
}

impl SourceTask for FileSourceTask {
    fn start(&mut self, context: Arc<dyn SourceTaskContext>, config: Config) -> Result<()> {
        let settings = (self.read_config)(&config)?;
        let limits = Limits { records: settings.batch_records, bytes: settings.batch_bytes };
        let make = make_record(Arc::from(settings.topic.as_str()), settings.key);
        let wake = context.waker();
        let wakes = wake.is_some();
        let input = match settings.files {
            Some(files) => Input::Files {
                tracker: Box::new(Tracker::new(files, Arc::clone(&context), make)),
                hints: Notifications::new(wake),
                pace: Pace::new(settings.scan_interval),
            },
            None => Input::Standard(StandardInput::new(settings.rules, make)),
        };
        self.running = Some(Running { context, wakes, started: Instant::now(), limits, input, idle_scan: None });
        Ok(())
    }

    fn poll(&mut self, max_wait: Duration) -> Result<SourceBatch> {
        let running = self.running.as_mut().ok_or_else(|| ConnectorError::fatal("poll before start"))?;
        running.idle_scan = None;
        let deadline = running.started.elapsed() + max_wait;
        loop {
            let batch = running.read()?;
            if !batch.records.is_empty() || !batch.checkpoints.is_empty() {
                return Ok(batch);
            }
            let left = deadline.saturating_sub(running.started.elapsed());
            if left.is_zero() || running.context.cancelled() || !running.wait(left) {
                return Ok(batch);
            }
        }
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn suspend(&mut self) -> Option<Duration> {
        let running = self.running.as_mut().filter(|running| running.wakes)?;
        let Input::Files { tracker, hints, pace } = &mut running.input else { return None };
        running.idle_scan = tracker.suspend(pace.interval, hints);
        running.idle_scan.as_ref().map(|_| SUSPENSION)
    }

    fn stop(&mut self) {
        self.running = None;
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

impl Running {
    fn read(&mut self) -> Result<SourceBatch> {
        let (tracker, hints, pace) = match &mut self.input {
            Input::Standard(input) => return input.read(self.limits),
            Input::Files { tracker, hints, pace } => (tracker, hints, pace),
        };
        let now = self.started.elapsed();
        let hinted = pace.may_follow_hint(now) && hints.take();
        if hinted || pace.is_due(now) || tracker.wants_scan() {
            let scanned = tracker.scan(now, hints);
            pace.scanned(now, self.started.elapsed());
            scanned?;
        }
        let batch = tracker.read(now, self.limits)?;
        if batch.records.is_empty() {
            tracker.release_idle_memory();
        }
        Ok(batch)
    }

    /// Waits until a scan is due. Returns false if the runtime interrupted the wait.
    fn wait(&mut self, max: Duration) -> bool {
        match &mut self.input {
            Input::Standard(input) => {
                if !input.wait(max.min(MAX_SLEEP)) {
                    self.context.wait(max.min(MAX_SLEEP));
                }
                true
            }
            Input::Files { hints, pace, .. } => {
                let now = self.started.elapsed();
                let follows = pace.may_follow_hint(now);
                let max = max.min(if follows { pace.until_due(now) } else { pace.gap() });
                if !self.wakes && follows {
                    hints.wait(max.min(MAX_SLEEP));
                    return true;
                }
                if follows && hints.is_raised() {
                    return true;
                }
                let began = Instant::now();
                self.context.wait(max.min(if self.wakes { max } else { MAX_SLEEP }));
                !self.wakes || hints.is_raised() || began.elapsed() >= max
            }
        }
    }
}

impl Pace {
    fn new(interval: Duration) -> Self {
        Self { interval, last: None, costs: [Duration::ZERO; 2] }
    }

    fn scanned(&mut self, began: Duration, ended: Duration) {
        (self.last, self.costs) = (Some(ended), [self.costs[1], ended.saturating_sub(began)]);
    }

    /// The minimum interval between two scans, so that expensive scans take a tenth of the time. A single slow scan is
    /// ignored: it may have waited for the committed offsets, or the process was frozen.
    fn gap(&self) -> Duration {
        MIN_SCAN_GAP.max(self.costs[0].min(self.costs[1]) * 10)
    }

    fn may_follow_hint(&self, now: Duration) -> bool {
        self.last.is_none_or(|last| now.saturating_sub(last) >= self.gap())
    }

    fn is_due(&self, now: Duration) -> bool {
        self.until_due(now).is_zero()
    }

    fn until_due(&self, now: Duration) -> Duration {
        self.last.map_or(Duration::ZERO, |last| (last + self.interval.max(self.gap())).saturating_sub(now))
    }
}

/// Builds a record from a line. The value is a required string. The timestamp is unset, so the record gets the append
/// time.
fn make_record(topic: Arc<str>, key: RecordKey) -> MakeRecord {
    let text = Arc::new(Schema::new(SchemaType::String));
    let part = Arc::new(Schema::new(SchemaType::Int32));
    let truncated = Arc::new(Schema::new(SchemaType::Boolean));
    Box::new(move |name, line| {
        let headers = match line.mark {
            None => Headers::new(),
            Some(Mark::Part(number)) => {
                let value = Value::Int32(i32::try_from(number).unwrap_or(i32::MAX));
                header("file.line.part", &part, value)
            }
            Some(Mark::Truncated) => header("file.line.truncated", &truncated, Value::Boolean(true)),
        };
        let (key_schema, key) = match key {
            RecordKey::None => (None, Value::Null),
            RecordKey::Filename => (Some(Arc::clone(&text)), Value::String(name.clone())),
        };
        SourceRecord {
            topic: Arc::clone(&topic),
            partition: None,
            key_schema,
            key,
            value_schema: Some(Arc::clone(&text)),
            value: Value::String(line.text),
            timestamp: None,
            headers,
        }
    })
}

fn header(name: &'static str, schema: &Arc<Schema>, value: Value) -> Headers {
    vec![Header { key: Str::from_static(name), schema: Some(Arc::clone(schema)), value }].into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_slow_scans_delay_the_next_but_one_does_not() {
        let at = Duration::from_secs;
        let mut pace = Pace::new(at(1));
        pace.scanned(at(0), at(10));
        assert!(pace.may_follow_hint(at(10) + MIN_SCAN_GAP) && pace.is_due(at(11)));
        pace.scanned(at(11), at(13));
        assert!(!pace.may_follow_hint(at(32)) && !pace.is_due(at(32)) && pace.is_due(at(33)));
        pace.scanned(at(33), at(33));
        assert!(pace.is_due(at(34)));
    }
}
