//! What the previews of several connectors share: limits, and a way to run a source task that only reads.

use levada_connector_api::{
    Config, ConnectorError, Diagnostic, ErrorKind, PreviewLimits, Problem, Result, Severity, SourceOffset,
    SourcePartition, SourcePreview, SourceRecord, SourceTask, SourceTaskContext,
};
use levada_formats::ValueSize;
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

/// Longest wait of one poll.
const POLL: Duration = Duration::from_millis(50);

/// The most findings that a preview shows.
pub const MAX_FINDINGS: usize = 50;

/// Collects a source's first records within the limits of a preview.
#[derive(Debug)]
pub struct Collector {
    records: Vec<SourceRecord>,
    max_records: usize,
    bytes_left: usize,
    deadline: Instant,
}

impl Collector {
    /// The time limit starts now.
    pub fn new(limits: &PreviewLimits) -> Self {
        let deadline = Instant::now() + limits.timeout;
        Self { records: Vec::new(), max_records: limits.records, bytes_left: limits.bytes, deadline }
    }

    /// Whether a limit is reached.
    pub fn is_done(&self) -> bool {
        self.is_full() || Instant::now() >= self.deadline
    }

    fn is_full(&self) -> bool {
        self.records.len() >= self.max_records || self.bytes_left == 0
    }

    /// Adds records until a limit is reached. The record that exceeds the size limit is kept, so that the worker can
    /// detect that the limit was exceeded.
    pub fn extend(&mut self, records: impl IntoIterator<Item = SourceRecord>) {
        for record in records {
            if self.is_full() {
                return;
            }
            let bytes = ValueSize::of(&record.key).bytes + ValueSize::of(&record.value).bytes;
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
            self.records.push(record);
        }
    }

    /// The records.
    pub fn finish(self) -> Vec<SourceRecord> {
        self.records
    }
}

/// Polls a task as if no offsets were stored, and acknowledges nothing. Only for tasks whose `start` and `poll` just read.
///
/// It ends at a limit, or when the task has been waiting for records for `max_idle`. Without records, a problem that the task
/// reported is the error.
pub fn poll_task(
    task: Box<dyn SourceTask>,
    config: &Config,
    limits: &PreviewLimits,
    max_idle: Duration,
) -> Result<Vec<SourceRecord>> {
    poll_task_with_findings(task, config, limits, max_idle).map(|preview| preview.records)
}

/// [`poll_task`], with the task's last reports.
pub fn poll_task_with_findings(
    mut task: Box<dyn SourceTask>,
    config: &Config,
    limits: &PreviewLimits,
    max_idle: Duration,
) -> Result<SourcePreview> {
    let mut collector = Collector::new(limits);
    let name = config.get("name").cloned().unwrap_or_default();
    let context = Arc::new(Context { name, deadline: collector.deadline, state: Mutex::default() });
    let polled = task.start(Arc::clone(&context) as _, config.clone()).and_then(|()| {
        while !collector.is_done() && context.state().idle_since.is_none_or(|since| since.elapsed() < max_idle) {
            let batch = task.poll(POLL)?;
            if !batch.records.is_empty() {
                context.state().idle_since = None;
            }
            collector.extend(batch.records);
        }
        Ok(())
    });
    task.stop();
    polled.or_else(|error| if error.kind == ErrorKind::Cancelled { Ok(()) } else { Err(error) })?;
    let (records, problem) = (collector.finish(), context.state().problem.take());
    match problem.filter(|_| records.is_empty()) {
        Some(Problem { severity: Severity::Note, text }) => Err(ConnectorError::config(text)),
        Some(Problem { text, .. }) => Err(ConnectorError::fatal(text)),
        None => Ok(SourcePreview::new(records, std::mem::take(&mut context.state().findings))),
    }
}

struct Context {
    name: String,
    deadline: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// When the task first waited after its last record.
    idle_since: Option<Instant>,
    /// The most severe of the current problems.
    problem: Option<Problem>,
    findings: Vec<Diagnostic>,
}

impl Context {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SourceTaskContext for Context {
    fn connector(&self) -> &str {
        &self.name
    }

    fn task(&self) -> usize {
        0
    }

    fn offsets(&self, partitions: &[SourcePartition]) -> Result<Vec<Option<SourceOffset>>> {
        Ok(vec![None; partitions.len()])
    }

    fn cancelled(&self) -> bool {
        Instant::now() >= self.deadline
    }

    fn wait(&self, timeout: Duration) -> bool {
        self.state().idle_since.get_or_insert_with(Instant::now);
        thread::sleep(timeout.min(POLL));
        self.cancelled()
    }

    /// Providing a waker makes the task wait through [`Self::wait`], which detects that it is idle. The waits are
    /// short, so the waker does nothing.
    fn waker(&self) -> Option<Arc<dyn Fn() + Send + Sync>> {
        Some(Arc::new(|| ()))
    }

    fn set_diagnostics(&self, mut diagnostics: Vec<Diagnostic>) {
        self.set_problems(diagnostics.iter().cloned().map(Problem::from).collect());
        diagnostics.truncate(MAX_FINDINGS);
        self.state().findings = diagnostics;
    }

    fn set_problems(&self, problems: Vec<Problem>) {
        self.state().problem = problems.into_iter().max_by_key(|problem| problem.severity);
    }
}

/// Returns text unchanged, and describes binary data by its size.
pub fn text_or_size(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if !text.contains(|c: char| c.is_control() && !c.is_ascii_whitespace()) => text.to_owned(),
        _ => format!("({} bytes of binary data)", bytes.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::Value;

    #[test]
    fn collects_up_to_the_first_limit() {
        let collected = |records, bytes| {
            let mut collector = Collector::new(&PreviewLimits::new(records, bytes, Duration::from_secs(600)));
            collector.extend(vec![SourceRecord::new("t", Value::string("x".repeat(1000))); 5]);
            (collector.is_done(), collector.finish().len())
        };
        assert_eq!([collected(3, 9000), collected(9, 1500), collected(9, 9000)], [(true, 3), (true, 2), (false, 5)]);
    }
}
