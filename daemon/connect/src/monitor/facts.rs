//! Gathers the facts about a connector from the tasks of this worker, the notes of the others, and the stores.

use super::{adoption, state::Monitor};
use crate::{
    cause::CauseKind,
    facts::{ConnectorFacts, RunState},
    gaps::Gaps,
    health,
    herder::View,
    state_adapter::{self, Implied},
    store::{ConnectorStatus, State, Status, TaskNote},
    task::{KnownState, TaskHealth, TaskId},
};
use levada_connector_api::{Diagnostic, DiagnosticKind, Impact, Severity, TableCondition, TableFault};

/// Stands for the reasons that were dropped from a long list of faults.
const OMITTED_REASON: &str =
    "its connector reports a problem with it, and with many other tables; `levada why` shows some";

/// What is known about a connector now, on any worker.
pub(super) fn gather(monitor: &Monitor, name: &str) -> ConnectorFacts {
    let view = monitor.view();
    let configuration = adoption::configuration(monitor, name);
    let status = view.status(name);
    let status = status.as_ref();
    let checks = monitor.findings.of(name);

    let running = view.running_tasks_of(name);
    let tasks: Vec<_> = running.iter().map(|(id, task)| (id.task, task.health())).collect();
    let notes = remote_tasks(view, name, status, &tasks);

    // The last state of an ended task is obsolete.
    let local = running.iter().zip(&tasks).filter(|(_, (_, health))| !health.ended);
    let states: Vec<_> = local.map(|((_, task), _)| task.state()).chain(notes.iter().map(shared_state)).collect();
    let activities = states.iter().map(|known| known.state.activity).collect();
    let is_complete = states.iter().all(|known| !known.is_partial);

    let mut faults: Vec<_> = states.into_iter().flat_map(|known| known.state.faults).collect();
    faults.extend(faults_of_gaps(view, name));
    let uncaptured = checks.iter().filter(|found| found.kind == DiagnosticKind::TABLE_NOT_CAPTURED);
    faults.extend(uncaptured.filter_map(state_adapter::fault));
    for fault in faults.iter_mut().filter(|fault| fault.reason.is_empty()) {
        OMITTED_REASON.clone_into(&mut fault.reason);
    }

    let mut problems: Vec<_> = notes.into_iter().map(|note| note.problems).collect();
    let run =
        with_hindrances(monitor, name, status, health::run_state(status, &tasks, &problems, view.operation(name)));
    problems.extend(tasks.iter().map(|(number, task)| health::task_problems(*number, task)));
    let causes = problems.iter().flat_map(|task| task.stalls.iter().chain(&task.others));
    let reports: Vec<_> = causes.map(|cause| &cause.diagnostic).chain(&checks).collect();

    let has_failure = status.is_some_and(|status| {
        status.connector.state == State::Failed || status.tasks.iter().any(|(_, task)| task.state == State::Failed)
    });
    let is_active = !matches!(run, RunState::Paused | RunState::Stopped);
    let has_cause = run == RunState::Stalled || reports.iter().any(|report| report.severity != Severity::Note);
    ConnectorFacts {
        run,
        activities,
        faults,
        losses: losses(view, name, &reports),
        is_complete,
        configuration,
        has_failure,
        has_problem: has_failure || (is_active && has_cause),
        is_login_rejected: is_active && reports.iter().any(|report| report.kind == DiagnosticKind::AUTHENTICATION),
    }
}

/// What other workers have shared about a connector's running and paused tasks.
pub(super) fn remote_tasks(
    view: &View,
    name: &str,
    status: Option<&ConnectorStatus>,
    local: &[(usize, TaskHealth)],
) -> Vec<TaskNote> {
    let shared = |task: usize, status: &Status| {
        let note = view.statuses.notes.tasks.get(&TaskId { connector: name.into(), task }.to_string())?;
        let is_current = matches!(status.state, State::Running | State::Paused) && status.worker_id == note.worker_id;
        (is_current && local.iter().all(|(number, _)| *number != task)).then_some(note)
    };
    status.iter().flat_map(|status| &status.tasks).filter_map(|(task, status)| shared(*task, status)).collect()
}

/// Adds what keeps a connector from working although its tasks do not show it.
fn with_hindrances(monitor: &Monitor, name: &str, status: Option<&ConnectorStatus>, run: RunState) -> RunState {
    let view = monitor.view();
    let configured = view.config.read().connector(name).map_or(0, |entry| entry.tasks.len());

    match run {
        RunState::Starting | RunState::Working if view.outage.cause().is_some() => RunState::Stalled,
        RunState::Working if status.is_some_and(|status| status.tasks.len() < configured) => RunState::Starting,
        RunState::Working if monitor.positions(name).is_some_and(|sink| sink.is_blocked()) => RunState::Stalled,
        run => run,
    }
}

/// The stored and the `current` reports of wrong or missing data that are still open.
fn losses(view: &View, name: &str, current: &[&Diagnostic]) -> Vec<Diagnostic> {
    let dismissals = view.dismissals(name);
    let stored = view.statuses.read(|all| all.gaps(name));

    let is_open_loss = |report: &&Diagnostic| {
        let is_loss = report.severity != Severity::Note
            && matches!(report.kind.impact(), Impact::MissingData | Impact::WrongData);
        is_loss && !(health::is_dismissible(report) && dismissals.contains(&report.id()))
    };
    stored.iter().chain(current.iter().copied()).filter(is_open_loss).cloned().collect()
}

/// A dismissal of a gap states that the user accepts the damage (invariant 17), so only the others are faults.
fn faults_of_gaps(view: &View, name: &str) -> Vec<TableFault> {
    let dismissals = view.dismissals(name);
    let (mut reported, gaps) = view.statuses.read(|all| (all.gaps(name), Gaps::of(all, name)));
    reported.retain(|gap| gap.severity != Severity::Note && !dismissals.contains(&gap.id()));

    let skipped = gaps.end_offsets(&dismissals).into_keys().map(|topic| {
        let report = Diagnostic::degraded(format!("records of topic {topic} were gone before they were read"));
        TableFault::new(TableCondition::Damaged, &report.with_topic(topic))
    });
    reported.iter().filter_map(state_adapter::fault).chain(skipped).collect()
}

/// The state of a task on another worker. An older worker shares only the task's reports.
fn shared_state(note: &TaskNote) -> KnownState {
    if let Some(run) = &note.run {
        return KnownState { state: run.state.clone(), is_partial: run.is_partial };
    }

    let causes = note.problems.stalls.iter().chain(&note.problems.others);
    let implied = Implied::by(causes.filter(|cause| cause.kind == CauseKind::Reported).map(|cause| &cause.diagnostic));
    KnownState { is_partial: implied.may_be_cut, state: implied.into_state(None) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        herder::tests::{config, runs, workload},
        task::TaskMetrics,
        testing::{MemoryBus, TestHerder, eventually, herder_with, herder_with_workload, options},
        worker::{RunningTask, WorkerOptions},
    };
    use levada_bus::BoxFuture;
    use levada_env::time::Duration;
    use levada_table_sync::cutover::Retirement;
    use std::sync::Arc;

    /// A task that has made these reports.
    struct Reporting(Vec<Diagnostic>);

    impl RunningTask for Reporting {
        fn resume(&self) {}
        fn pause(&self) {}
        fn request_stop(&self) {}
        fn stop(&self, _: Duration) -> BoxFuture<'_, ()> {
            Box::pin(async {})
        }
        fn metrics(&self) -> Option<Arc<TaskMetrics>> {
            None
        }
        fn health(&self) -> TaskHealth {
            TaskHealth { problems: Diagnostic::bounded(self.0.clone()), ..TaskHealth::default() }
        }
        fn state(&self) -> KnownState {
            KnownState { state: Implied::by(&self.0).into_state(None), is_partial: false }
        }
    }

    async fn start_reporting(handle: &TestHerder, reports: Vec<Diagnostic>) {
        handle.connectors.create("c", &config("c", &[]), None).await.unwrap();
        runs(handle, "c", 1).await;
        eventually(|| handle.monitor.facts("c").has_current_config()).await;

        handle.view().tasks.write().insert(TaskId { connector: "c".into(), task: 0 }, Arc::new(Reporting(reports)));
    }

    fn stopped_tables(count: usize) -> Vec<Diagnostic> {
        let stop = Diagnostic::degraded("stopped").with_kind(DiagnosticKind::TABLE_STOPPED);
        (0..count).map(|number| stop.clone().with_topic(format!("t{number}"))).collect()
    }

    #[tokio::test]
    async fn another_worker_knows_all_of_150_stopped_tables() {
        let bus = MemoryBus::new();
        let (owner, _) = herder_with_workload(&bus, options(), workload(&[0])).await;
        let elsewhere = WorkerOptions { worker_id: "127.0.0.1:8084".to_owned(), ..options() };
        let (other, _) = herder_with_workload(&bus, elsewhere, workload(&[])).await;

        start_reporting(&owner, stopped_tables(150)).await;

        eventually(|| other.monitor.facts("c").with_condition(TableCondition::Stopped).count() == 150).await;
        assert!(other.monitor.facts("c").is_complete);
        assert_eq!(other.monitor.shown_health("c").causes.len(), 100);
    }

    #[test]
    fn the_note_of_an_older_worker_gives_the_same_state() {
        let retired = Diagnostic::note("retired").with_kind(Retirement::RETIRED);
        let note = |reports: Vec<Diagnostic>| {
            let others: Vec<_> = reports.into_iter().map(|report| CauseKind::Reported.of(report)).collect();
            let json = serde_json::json!({ "worker_id": "old", "problems": { "others": others } });
            shared_state(&serde_json::from_value(json).unwrap())
        };

        let few = [stopped_tables(3), vec![retired]].concat();
        assert_eq!(note(few.clone()), Reporting(few).state());
        assert!(note(Diagnostic::bounded(stopped_tables(150))).is_partial);
    }

    #[tokio::test]
    async fn dismissing_a_note_changes_no_fact() {
        let (handle, _) = herder_with(&MemoryBus::new(), options()).await;
        let kinds = [Retirement::RETIRED, DiagnosticKind::TABLE_NOT_CAPTURED, DiagnosticKind::AUTHENTICATION];
        let notes = kinds.map(|kind| Diagnostic::note("text").with_kind(kind).with_table("s.t"));
        start_reporting(&handle, notes.to_vec()).await;
        let before = handle.monitor.facts("c");
        assert!(before.is_retired());
        assert!(before.is_login_rejected);
        assert_eq!(before.with_condition(TableCondition::PartlyCaptured).count(), 1);

        for note in &notes {
            handle.connectors.set_dismissed("c", &note.id(), true).await.unwrap();
        }

        assert_eq!(handle.monitor.shown_health("c").findings, []);
        assert_eq!(handle.monitor.facts("c"), before);
    }

    #[tokio::test]
    async fn a_gap_is_a_fault_until_it_is_dismissed() {
        let (handle, _) = herder_with(&MemoryBus::new(), options()).await;
        start_reporting(&handle, Vec::new()).await;
        let gap = Diagnostic::degraded("rows are missing").with_kind(DiagnosticKind::GAP).with_topic("t");

        handle.view().statuses.put_gap("c", &gap);
        assert_eq!(handle.monitor.facts("c").faults, [TableFault::new(TableCondition::Damaged, &gap)]);
        assert_eq!(handle.monitor.facts("c").losses.len(), 1);

        handle.connectors.set_dismissed("c", &gap.id(), true).await.unwrap();
        assert_eq!(handle.monitor.facts("c").faults, []);
        assert_eq!(handle.monitor.facts("c").losses, []);
    }
}
