//! Derives a connector's health (invariant 11). Kafka Connect's states show what was requested and what failed; health
//! also shows whether records flow. Pure. It is served under `/v1` and as metrics, and never changes Connect's own
//! states.

pub use super::cause::{Cause, CauseKind, Circumstances};
use super::{
    cause::TaskProblems,
    facts::RunState,
    store::{ConnectorStatus, State},
    task::{FailedRecords, FailingCall, Stage, TaskHealth},
};
use crate::{
    catalogue,
    kinds::{RESTARTED, SKIPPED_RECORDS},
};
use levada_connector_api::{Diagnostic, Rejection, Severity};
use levada_env::time::Duration;
use levada_telemetry::plural::counted;

/// The overall health of a connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthState {
    /// Not started yet.
    Starting,
    /// Running normally.
    Healthy,
    /// Paused on request.
    Paused,
    /// Stopped on request.
    Stopped,
    /// Part of the connector has failed, or some records are not delivered.
    Degraded,
    /// Running, but making no progress on pending work.
    Stalled,
    /// All tasks have failed, or the connector has failed and has no tasks.
    Failed,
}

impl HealthState {
    /// The name in REST responses, logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Starting => "STARTING",
            Self::Healthy => "HEALTHY",
            Self::Paused => "PAUSED",
            Self::Stopped => "STOPPED",
            Self::Degraded => "DEGRADED",
            Self::Stalled => "STALLED",
            Self::Failed => "FAILED",
        }
    }
}

/// A connector's health, with the reasons for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// The overall health.
    pub state: HealthState,
    /// Why the connector is not healthy.
    pub causes: Vec<Cause>,
    /// Warnings that do not affect the health.
    pub findings: Vec<Diagnostic>,
}

impl Health {
    /// Adds an outage that stops all tasks of this worker. The statuses cannot show it, because they are stored in the
    /// cluster (invariant 11).
    pub(crate) fn report_outage(&mut self, message: String) {
        if !matches!(self.state, HealthState::Paused | HealthState::Stopped | HealthState::Failed) {
            self.state = HealthState::Stalled;
            self.causes.insert(0, CauseKind::ClusterUnavailable.with(message));
        }
    }

    /// Notes that a configured task has not reported a status yet.
    pub(crate) fn report_missing_task(&mut self) {
        if self.state == HealthState::Healthy {
            self.state = HealthState::Starting;
        }
    }

    /// Keeps a connector STARTING until its restarted tasks have shown that they work.
    pub(crate) fn await_restarted_tasks(&mut self) {
        if !matches!(self.state, HealthState::Healthy | HealthState::Starting) {
            // The present state says more than an earlier failure.
            self.findings.retain(|finding| finding.kind != RESTARTED);
        } else if self.findings.iter().any(|finding| finding.kind == RESTARTED) {
            self.state = HealthState::Starting;
        }
    }

    /// Adds a cause that makes a healthy connector DEGRADED, and leaves any other state as it is.
    pub(crate) fn degrade(&mut self, cause: Cause) {
        self.causes.push(cause);
        if self.state == HealthState::Healthy {
            self.state = HealthState::Degraded;
        }
    }

    /// Adds what the checks of the configuration have found, unless a task reports the same.
    pub(crate) fn add_checks<'a>(&mut self, checks: impl Iterator<Item = &'a Diagnostic>) {
        for found in checks {
            let is_same = |known: &Diagnostic| {
                known.task.is_some()
                    && known.kind == found.kind
                    && (found.table.is_none() || known.table == found.table)
            };
            if found.severity != Severity::Note {
                self.degrade(CauseKind::Misconfigured.of(found.clone()));
            } else if !(found.has_impact() && self.diagnostics().any(is_same)) {
                self.findings.push(found.clone());
            }
        }
    }

    /// Removes the dismissible problems with these ids.
    pub(crate) fn dismiss(&mut self, ids: &[String]) {
        let is_open = |found: &Diagnostic| ids.is_empty() || !is_dismissible(found) || !ids.contains(&found.id());
        self.findings.retain(is_open);
        self.causes.retain(|cause| is_open(&cause.diagnostic));
        if self.state == HealthState::Degraded && self.causes.is_empty() {
            self.state = HealthState::Healthy;
        }
    }

    /// The message of each cause.
    pub fn cause_messages(&self) -> Vec<String> {
        self.causes.iter().map(Cause::message).collect()
    }

    /// The message of each finding.
    pub fn finding_messages(&self) -> Vec<String> {
        self.findings.iter().map(ToString::to_string).collect()
    }

    /// The causes, and then the findings.
    pub fn diagnostics(&self) -> impl Iterator<Item = &Diagnostic> {
        self.causes.iter().map(|cause| &cause.diagnostic).chain(&self.findings)
    }

    /// The kind of each cause, in the same order.
    pub fn cause_kinds(&self) -> Vec<CauseKind> {
        self.causes.iter().map(|cause| cause.kind).collect()
    }
}

/// Whether users may dismiss a problem. One that affects the health must be fixed, except for a gap or other observed
/// damage, which lies in the past (invariants 11 and 17).
pub fn is_dismissible(found: &Diagnostic) -> bool {
    found.severity == Severity::Note || catalogue::ends(found).is_stored()
}

/// A longer call into a connector is a stall. The limit is below the 10 s within which a stall must be visible
/// (invariant 11).
const SLOW_CALL: Duration = Duration::from_secs(8);

/// Pending work without progress for this long is a stall.
const NO_PROGRESS: Duration = Duration::from_secs(8);

/// A call that keeps failing for longer than this counts as a stall. A call that succeeds on its next retry does not.
const RETRIED: Duration = Duration::from_secs(5);

/// The name of the operation that starts tasks.
pub(crate) const STARTING_TASKS: &str = "start of its tasks";

/// Once a cause's message is this long, no further nested causes are appended.
const LONG_CAUSE: usize = 500;

/// Derives the health from the statuses, the reports of running tasks, and the operation in progress with its duration.
/// A connector that has never started has no status. `remote` has the problems of its tasks on other workers.
pub(crate) fn derive(
    status: Option<&ConnectorStatus>,
    tasks: &[(usize, TaskHealth)],
    remote: Vec<TaskProblems>,
    operation: Option<(&'static str, Duration)>,
) -> Health {
    let run = run_state(status, tasks, &remote, operation);
    let slow = operation.filter(|(_, age)| *age > SLOW_CALL);
    let slow = slow.map(|(what, age)| format!("connector: its {what} has been running for {} s", age.as_secs()));
    let slow = slow.map(|message| CauseKind::Hung.with(message));
    let Some(status) = status else {
        let state = if run == RunState::Stalled { HealthState::Stalled } else { HealthState::Starting };
        return Health { state, causes: slow.into_iter().collect(), findings: Vec::new() };
    };
    let mut causes = Vec::new();
    let connector = status.connector.state;
    // A paused or stopped connector is not expected to make progress.
    let is_inactive = matches!(connector, State::Paused | State::Stopped);
    let tasks = if is_inactive { &[] } else { tasks };
    if connector == State::Failed {
        causes.push(CauseKind::Failed.with(format!("connector: {}", cause(status.connector.trace.as_deref()))));
    }
    let failed: Vec<_> = status.tasks.iter().filter(|(_, task)| task.state == State::Failed).collect();
    for (number, task) in &failed {
        causes.push(CauseKind::Failed.with(format!("task {number}: {}", cause(task.trace.as_deref()))));
    }
    let failures = !causes.is_empty();
    causes.extend(slow);
    let (mut others, mut findings) = (Vec::new(), Vec::new());
    let local = tasks.iter().map(|(number, health)| task_problems(*number, health));
    for problems in local.chain(remote.into_iter().filter(|_| !is_inactive)) {
        causes.extend(problems.stalls);
        others.extend(problems.others);
    }
    for other in others {
        match other.diagnostic.severity {
            Severity::Note => findings.push(other.diagnostic),
            _ => causes.push(other),
        }
    }

    let state = match run {
        RunState::Failed => HealthState::Failed,
        _ if failures => HealthState::Degraded,
        RunState::Paused => HealthState::Paused,
        RunState::Stopped => HealthState::Stopped,
        RunState::Stalled => HealthState::Stalled,
        _ if !causes.is_empty() => HealthState::Degraded,
        RunState::Starting => HealthState::Starting,
        RunState::Working => HealthState::Healthy,
    };
    Health { state, causes, findings }
}

/// Whether a connector moves records, from the same inputs as [`derive`].
pub(crate) fn run_state(
    status: Option<&ConnectorStatus>,
    tasks: &[(usize, TaskHealth)],
    remote: &[TaskProblems],
    operation: Option<(&'static str, Duration)>,
) -> RunState {
    let has_stalled_task = tasks.iter().any(|(number, health)| !task_problems(*number, health).stalls.is_empty())
        || remote.iter().any(|problems| !problems.stalls.is_empty());
    let is_stalled = operation.is_some_and(|(_, age)| age > SLOW_CALL) || (status.is_some() && has_stalled_task);

    // The statuses may still be those of the tasks that are being replaced. Tasks that are being started have no
    // RUNNING status yet, so that operation need not have ended.
    let is_changing = operation.is_some_and(|(what, _)| what != STARTING_TASKS)
        || tasks.iter().any(|(_, health)| !health.ended && health.call.is_some_and(|(call, _)| call == "start"));

    RunState::of(status, is_stalled, is_changing)
}

/// The problems of the task with this number.
pub(crate) fn task_problems(number: usize, health: &TaskHealth) -> TaskProblems {
    let reported = |severity: Severity| {
        // The last report of an ended task is obsolete.
        let current = health.problems.iter().filter(move |problem| !health.ended && problem.severity == severity);
        current.map(move |problem| CauseKind::Reported.of(problem.clone().with_task(number)))
    };
    let skipped = health.failed_records.as_ref().filter(|failed| !failed.is_majority).map(|failed| {
        let FailedRecords { total, since_ms, stage, error, .. } = failed;
        let failed = counted(total, "record failed and was", "records failed and were");
        let note = Diagnostic::note(format!("{failed} skipped, the last one in {stage}: {error}"));
        let note = note.with_kind(SKIPPED_RECORDS).with_occurrence(format!("{total} since {since_ms}"));
        CauseKind::SkippedRecords.of(note.with_task(number))
    });
    let stalled = stall(health).map(|cause| cause.kind.of(cause.diagnostic.with_task(number)));
    let causes = reported(Severity::Degraded).chain(losses(number, health));
    TaskProblems {
        stalls: stalled.into_iter().chain(reported(Severity::Stalled)).collect(),
        others: causes.chain(reported(Severity::Note)).chain(skipped).collect(),
    }
}

fn stall(health: &TaskHealth) -> Option<Cause> {
    if health.abandoned {
        return Some(CauseKind::Hung.with("its thread hangs in connector code".to_owned()));
    }
    if health.ended {
        return None;
    }
    if let Some((call, age)) = health.call.filter(|(_, age)| *age > SLOW_CALL) {
        return Some(CauseKind::Hung.with(format!("{call} has been running for {} s", age.as_secs())));
    }
    if let Some(failing) = health.failing.iter().find(|failing| failing.since > RETRIED) {
        let FailingCall { call, since, error, .. } = failing;
        let message = format!("{call} has failed for {} s and is retried: {error}", since.as_secs());
        return Some(CauseKind::Retrying.with(message));
    }
    let since = health.since_progress;
    if since <= NO_PROGRESS {
        return None;
    }
    if let Some(unread) = health.unread.filter(|unread| *unread > 0) {
        let unread = counted(unread, "record", "records");
        let message = format!("{unread} behind and no progress for {} s", since.as_secs());
        return Some(CauseKind::NoProgress.with(message));
    }
    (health.in_flight_bytes > 0).then(|| {
        let bytes = health.in_flight_bytes;
        let message = format!("{bytes} bytes wait for the log and no progress for {} s", since.as_secs());
        CauseKind::NoProgress.with(message)
    })
}

/// Records that are skipped while the task otherwise makes progress.
fn losses(number: usize, health: &TaskHealth) -> impl Iterator<Item = Cause> {
    let failed = health.failed_records.iter().filter(|failed| failed.is_majority && !health.ended);
    let failed = failed.map(move |failed| {
        let FailedRecords { total, stage, error, .. } = failed;
        let suggested_fix = suggested_fix(*stage);
        format!("task {number}: most records fail and are skipped ({total} so far), the last one in {stage}: {error}; {suggested_fix}")
    });
    failed.map(|message| CauseKind::SkippedRecords.with(message))
}

/// The suggested fix for records that fail in `stage`.
fn suggested_fix(stage: Stage) -> &'static str {
    match stage {
        Stage::KeyConverter => "set key.converter and its schemas.enable to what the topic holds",
        Stage::ValueConverter => "set value.converter and its schemas.enable to what the topic holds",
        Stage::HeaderConverter => "set header.converter to what the topic's headers hold",
        Stage::Transformation => "adapt the transforms to the records",
        Stage::KafkaProduce => "configure the topic to accept such records, for example with max.message.bytes",
        Stage::TaskPoll | Stage::TaskPut => "correct the records, or the target system",
    }
}

/// Summarizes a trace in one line: its messages without Java class names, and without Kafka Connect's generic wrapper
/// messages.
pub fn cause(trace: Option<&str>) -> String {
    const WRAPPERS: [&str; 2] =
        ["Exiting WorkerSinkTask due to unrecoverable exception.", "Tolerance exceeded in error handler"];
    let mut line = String::new();
    let mut first = true;
    for text in trace.unwrap_or_default().lines() {
        let caused = text.strip_prefix("Caused by: ");
        if !std::mem::take(&mut first) && caused.is_none() {
            continue;
        }
        let text = caused.unwrap_or(text);
        if [Rejection::Access, Rejection::Password].iter().any(|rejection| text == rejection.cause()) {
            continue;
        }
        let message = match text.split_once(": ") {
            Some((class, message)) if class.contains('.') && !class.contains(' ') => message,
            _ => text,
        };
        let known = WRAPPERS.contains(&message) || line.contains(message);
        if known || line.len() > LONG_CAUSE {
            continue;
        }
        if !line.is_empty() {
            line.push_str(": ");
        }
        line.push_str(message);
    }
    if line.is_empty() { "failed".to_owned() } else { line }
}

#[cfg(test)]
mod tests;
