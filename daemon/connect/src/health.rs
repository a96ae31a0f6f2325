//! Derived health of a connector (invariant 11): Connect's states say what was wanted and what broke; this says
//! whether it also moves. Pure; REST's `/v1` paths and metrics call it. Never written into Connect's own states.

use super::{
    herder::ConnectorStatus,
    store::State,
    task::{FailedRecords, FailingCall, Stage, TaskHealth},
};
use levada_bus::LostRecords;
use levada_connector_api::{Severity, TopicPartition};
use levada_env::time::Duration;
use levada_telemetry::plural::counted;

/// How a connector is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthState {
    /// Not started yet.
    Starting,
    /// As wanted.
    Healthy,
    /// Paused on request.
    Paused,
    /// Stopped on request.
    Stopped,
    /// Some of it has failed, or some records do not move.
    Degraded,
    /// It runs and does not move though there is work.
    Stalled,
    /// None of it works.
    Failed,
}

impl HealthState {
    /// Name for people and machines.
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

/// A connector's health and why it is not better.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    /// How it is.
    pub state: HealthState,
    /// One line for each cause.
    pub causes: Vec<String>,
    /// What people should know of although it is no cause: one line each.
    pub findings: Vec<String>,
}

/// A call into a connector that lasts longer is a stall. Below the 10 s within which it must be seen (invariant 11).
const SLOW_CALL: Duration = Duration::from_secs(8);

/// Work that lies this long without progress is a stall.
const NO_PROGRESS: Duration = Duration::from_secs(8);

/// A call that fails for longer is a stall: one that goes well at its next try is none.
const RETRIED: Duration = Duration::from_secs(5);

/// Length of a cause behind which no further ones are added.
const LONG_CAUSE: usize = 500;

/// Derives the health from the statuses, from what the running tasks say, and from what is being done to the connector
/// and for how long. One that has never started has no status.
pub fn derive(
    status: Option<&ConnectorStatus>,
    tasks: &[(usize, TaskHealth)],
    operation: Option<(&'static str, Duration)>,
) -> Health {
    let slow = operation.filter(|(_, age)| *age > SLOW_CALL);
    let slow = slow.map(|(what, age)| format!("connector: its {what} has been running for {} s", age.as_secs()));
    let Some(status) = status else {
        let state = if slow.is_some() { HealthState::Stalled } else { HealthState::Starting };
        return Health { state, causes: slow.into_iter().collect(), findings: Vec::new() };
    };
    let mut causes = Vec::new();
    let connector = status.connector.state;
    // Who is not to move is in no trouble because nothing moves.
    let rests = matches!(connector, State::Paused | State::Stopped);
    let tasks = if rests { &[] } else { tasks };
    if connector == State::Failed {
        causes.push(format!("connector: {}", cause(status.connector.trace.as_deref())));
    }
    let failed: Vec<_> = status.tasks.iter().filter(|(_, task)| task.state == State::Failed).collect();
    for (number, task) in &failed {
        causes.push(format!("task {number}: {}", cause(task.trace.as_deref())));
    }
    let failures = !causes.is_empty();
    causes.extend(slow);
    causes.extend(tasks.iter().filter_map(|(number, health)| stall(*number, health)));
    causes.extend(reported(tasks, Severity::Stalled));
    let stalls = causes.len();
    causes.extend(reported(tasks, Severity::Degraded));
    causes.extend(tasks.iter().flat_map(|(number, health)| losses(*number, health)));
    let all_failed = !status.tasks.is_empty() && failed.len() == status.tasks.len();
    let unsettled = |state| matches!(state, State::Unassigned | State::Restarting);
    let state = if all_failed || (connector == State::Failed && status.tasks.is_empty()) {
        HealthState::Failed
    } else if failures {
        HealthState::Degraded
    } else if connector == State::Paused {
        HealthState::Paused
    } else if connector == State::Stopped {
        HealthState::Stopped
    } else if stalls > 0 {
        HealthState::Stalled
    } else if !causes.is_empty() {
        HealthState::Degraded
    } else if unsettled(connector) || status.tasks.iter().any(|(_, task)| unsettled(task.state)) {
        HealthState::Starting
    } else {
        HealthState::Healthy
    };
    let mut findings: Vec<String> = reported(tasks, Severity::Note).collect();
    findings.extend(tasks.iter().filter_map(|(number, health)| {
        let FailedRecords { total, stage, error, .. } = health.failed_records.as_ref().filter(|failed| !failed.most)?;
        let failed = counted(total, "record failed and was", "records failed and were");
        Some(format!("task {number}: {failed} skipped, the last one in {stage}: {error}"))
    }));
    Health { state, causes, findings }
}

/// What tasks report of themselves.
fn reported(tasks: &[(usize, TaskHealth)], severity: Severity) -> impl Iterator<Item = String> {
    // What an ended task reported last is not true any more.
    tasks.iter().filter(|(_, health)| !health.ended).flat_map(move |(number, health)| {
        let of_that = health.problems.iter().filter(move |problem| problem.severity == severity);
        of_that.map(move |problem| format!("task {number}: {}", problem.text))
    })
}

fn stall(number: usize, health: &TaskHealth) -> Option<String> {
    if health.abandoned {
        return Some(format!("task {number}: its thread hangs in connector code"));
    }
    if health.ended {
        return None;
    }
    if let Some((call, age)) = health.call.filter(|(_, age)| *age > SLOW_CALL) {
        return Some(format!("task {number}: {call} has been running for {} s", age.as_secs()));
    }
    if let Some(failing) = health.failing.iter().find(|failing| failing.since > RETRIED) {
        let FailingCall { call, since, error, .. } = failing;
        return Some(format!("task {number}: {call} has failed for {} s and is retried: {error}", since.as_secs()));
    }
    let since = health.since_progress;
    if since <= NO_PROGRESS {
        return None;
    }
    if let Some(unread) = health.unread.filter(|unread| *unread > 0) {
        let unread = counted(unread, "record", "records");
        return Some(format!("task {number}: {unread} behind and no progress for {} s", since.as_secs()));
    }
    (health.in_flight_bytes > 0).then(|| {
        let bytes = health.in_flight_bytes;
        format!("task {number}: {bytes} bytes wait for the log and no progress for {} s", since.as_secs())
    })
}

/// Records that go missing while others move.
fn losses(number: usize, health: &TaskHealth) -> impl Iterator<Item = String> {
    let failed = health.failed_records.iter().filter(|failed| failed.most && !health.ended);
    let failed = failed.map(move |failed| {
        let FailedRecords { total, stage, error, .. } = failed;
        let mend = mend(*stage);
        format!("task {number}: most records fail and are skipped ({total} so far), the last one in {stage}: {error}; {mend}")
    });
    let lost = health.lost.iter().map(move |lost| {
        let LostRecords { partition: TopicPartition { topic, partition }, from, to } = lost;
        format!(
            "task {number}: records of topic {topic}, partition {partition}, were deleted before they were read, \
             between offsets {from} and {}; write them again if they are needed, raise retention.ms or \
             retention.bytes of the topic, and restart the task to clear this warning",
            to - 1
        )
    });
    failed.chain(lost)
}

/// What to look at where records fail.
fn mend(stage: Stage) -> &'static str {
    match stage {
        Stage::KeyConverter => "set key.converter and its schemas.enable to what the topic holds",
        Stage::ValueConverter => "set value.converter and its schemas.enable to what the topic holds",
        Stage::HeaderConverter => "set header.converter to what the topic's headers hold",
        Stage::Transformation => "adapt the transforms to the records",
        Stage::KafkaProduce => "configure the topic to accept such records, for example with max.message.bytes",
        Stage::TaskPoll | Stage::TaskPut => "correct the records, or the target system",
    }
}

/// What a trace says in one line: its messages without the names of Java's classes, and without those that Connect wraps
/// around every failure.
fn cause(trace: Option<&str>) -> String {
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
mod tests {
    use super::*;
    use crate::store::Status;

    fn status(connector: State, tasks: &[State]) -> ConnectorStatus {
        let one = |state| Status {
            state,
            trace: (state == State::Failed).then(|| "boom\n\tat put".to_owned()),
            worker_id: String::new(),
            generation: 1,
            version: None,
        };
        let tasks = tasks.iter().map(|state| one(*state)).enumerate().collect();
        ConnectorStatus { name: "c".into(), connector: one(connector), tasks, kind: "sink" }
    }

    #[test]
    fn a_cause_is_what_people_need_of_a_trace() {
        for (trace, told) in [
            ("boom\n\tat put", "boom"),
            (
                "org.apache.kafka.connect.errors.ConnectException: Exiting WorkerSinkTask due to unrecoverable exception.\n\
                 Caused by: org.apache.kafka.connect.errors.ConnectException: could not write /x\n\tat put\n\
                 Caused by: disk on fire",
                "could not write /x: disk on fire",
            ),
            (
                "org.apache.kafka.connect.errors.ConnectException: Tolerance exceeded in error handler\n\
                 Caused by: org.apache.kafka.connect.errors.DataException: field a: no number\nCaused by: no number",
                "field a: no number",
            ),
            ("", "failed"),
        ] {
            assert_eq!(cause(Some(trace)), told);
        }
    }

    #[test]
    fn records_that_go_missing_are_told_while_others_move() {
        let derived = |health| derive(Some(&status(State::Running, &[State::Running])), &[(0, health)], None);
        let failed = |most| TaskHealth {
            failed_records: Some(FailedRecords {
                total: 9,
                most,
                stage: Stage::ValueConverter,
                error: "no JSON".into(),
            }),
            ..TaskHealth::default()
        };
        let health = derived(failed(true));
        assert_eq!(health.state, HealthState::Degraded);
        assert!(health.causes[0].contains("no JSON; set value.converter"), "{:?}", health.causes);
        let health = derived(failed(false));
        assert_eq!((health.state, health.findings.len()), (HealthState::Healthy, 1));
        let partition = TopicPartition { topic: "t".into(), partition: 3 };
        let lost = vec![LostRecords { partition, from: 5, to: 9 }];
        let health = derived(TaskHealth { lost, ..TaskHealth::default() });
        assert_eq!(health.state, HealthState::Degraded);
        assert!(health.causes[0].contains("topic t, partition 3") && health.causes[0].contains("5 and 8"));
    }

    #[test]
    fn what_tasks_report_is_health() {
        use levada_connector_api::Problem;
        let derived = |problems: &[Problem]| {
            let told = TaskHealth { problems: problems.to_vec(), ..TaskHealth::default() };
            derive(Some(&status(State::Running, &[State::Running])), &[(0, told)], None)
        };
        let (note, part, all) = (Problem::note("n"), Problem::degraded("d"), Problem::stalled("s"));
        let health = derived(std::slice::from_ref(&note));
        assert_eq!(
            (health.state, health.causes.len(), health.findings),
            (HealthState::Healthy, 0, vec!["task 0: n".into()])
        );
        let health = derived(&[note.clone(), part.clone()]);
        assert_eq!((health.state, health.causes), (HealthState::Degraded, vec!["task 0: d".into()]));
        let health = derived(&[part, note, all]);
        assert_eq!((health.state, health.causes), (HealthState::Stalled, vec!["task 0: s".into(), "task 0: d".into()]));
    }

    #[test]
    fn health_follows_states_and_progress() {
        use State::{Failed, Paused, Running, Stopped, Unassigned};
        let cases: [(State, &[State], HealthState); 8] = [
            (Running, &[Running, Running], HealthState::Healthy),
            (Running, &[Running, Failed], HealthState::Degraded),
            (Running, &[Failed, Failed], HealthState::Failed),
            (Failed, &[], HealthState::Failed),
            (Failed, &[Running], HealthState::Degraded),
            (Paused, &[Paused], HealthState::Paused),
            (Stopped, &[], HealthState::Stopped),
            (Running, &[Unassigned], HealthState::Starting),
        ];
        for (connector, tasks, wanted) in cases {
            assert_eq!(derive(Some(&status(connector, tasks)), &[], None).state, wanted, "{connector:?} {tasks:?}");
        }
        let stuck = TaskHealth { since_progress: Duration::from_secs(60), unread: Some(5), ..TaskHealth::default() };
        let health = derive(Some(&status(Running, &[Running])), &[(0, stuck)], None);
        assert_eq!(health.state, HealthState::Stalled);
        assert_eq!(health.causes, ["task 0: 5 records behind and no progress for 60 s"]);
        let stuck = TaskHealth { since_progress: Duration::from_secs(60), unread: Some(5), ..TaskHealth::default() };
        let paused = derive(Some(&status(Paused, &[Paused])), &[(0, stuck)], None);
        assert_eq!((paused.state, paused.causes.len()), (HealthState::Paused, 0));
        let idle = TaskHealth { since_progress: Duration::from_secs(999), unread: Some(0), ..TaskHealth::default() };
        assert_eq!(derive(Some(&status(Running, &[Running])), &[(0, idle)], None).state, HealthState::Healthy);
        let failing = |seconds| FailingCall {
            call: "put",
            since: Duration::from_secs(seconds),
            tries: 9,
            error: "disk full".to_owned(),
        };
        let retried = TaskHealth { failing: vec![failing(1)], ..TaskHealth::default() };
        let derived = derive(Some(&status(State::Running, &[State::Running])), &[(0, retried)], None);
        assert_eq!(derived.state, HealthState::Healthy, "the next try may go well");
        let retried = TaskHealth { failing: vec![failing(6)], ..TaskHealth::default() };
        let derived = derive(Some(&status(State::Running, &[State::Running])), &[(0, retried)], None);
        assert_eq!(derived.state, HealthState::Stalled);
        assert!(derived.causes[0].contains("disk full"), "{:?}", derived.causes);
        let slow = TaskHealth { call: Some(("put", Duration::from_secs(11))), ..TaskHealth::default() };
        assert_eq!(derive(Some(&status(Running, &[Running])), &[(0, slow)], None).state, HealthState::Stalled);
        assert_eq!(derive(Some(&status(Running, &[Failed])), &[], None).causes, ["task 0: boom"]);
        let operation = |seconds| Some(("start", Duration::from_secs(seconds)));
        assert_eq!(derive(None, &[], operation(1)).state, HealthState::Starting);
        let hangs = derive(None, &[], operation(9));
        assert_eq!(
            (hangs.state, hangs.causes),
            (HealthState::Stalled, vec!["connector: its start has been running for 9 s".into()])
        );
        assert_eq!(derive(Some(&status(Running, &[Running])), &[], operation(9)).state, HealthState::Stalled);
    }
}
