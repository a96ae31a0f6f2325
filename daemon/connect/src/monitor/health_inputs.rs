//! Everything that a connector's health shows, and the function that combines it (invariant 11). Pure.

use super::{positions::SinkPositions, verdicts};
use crate::{
    cause::TaskProblems,
    gaps::Gaps,
    health::{self, Cause, Health, HealthState},
    kinds::UNFOLLOWED_MIRROR,
    store::{ConnectorStatus, LastVerification},
    task::TaskHealth,
};
use levada_connector_api::{Diagnostic, Severity};
use levada_env::time::Duration;
use std::sync::Arc;

/// What the worker has gathered about one connector.
#[derive(Default)]
pub(super) struct HealthInputs<'a> {
    pub name: &'a str,
    /// `None` if it has never started.
    pub status: Option<&'a ConnectorStatus>,
    pub configured_tasks: usize,
    /// Its tasks on this worker.
    pub tasks: &'a [(usize, TaskHealth)],
    /// The problems of its tasks on other workers.
    pub remote: Vec<TaskProblems>,
    /// The operation in progress, and its duration.
    pub operation: Option<(&'static str, Duration)>,
    /// Why this worker can run no task.
    pub outage: Option<String>,
    /// Whether it is a sink that keeps rows by key.
    pub is_keyed: bool,
    pub is_change_log: bool,
    pub gaps: Gaps,
    /// The ids of the stored reports about signals that a running task can still commit.
    pub pending_signals: Vec<String>,
    pub positions: Option<Arc<SinkPositions>>,
    pub verification: Option<LastVerification>,
    /// Why its topics are not trimmed although the disk is full.
    pub disk_finding: Option<Diagnostic>,
    /// What is wrong with the slot of a source that does not stream.
    pub slot_finding: Option<Diagnostic>,
    /// That it is restarted after a rejection.
    pub rejection_finding: Option<Diagnostic>,
    /// The last failures of its restarted tasks on this worker.
    pub restart_findings: Vec<Diagnostic>,
    /// A source's changed tables, or a sink's outdated copies.
    pub changed_tables: Vec<Cause>,
    /// A sink's incomplete and overdue copies, which count only while it should run.
    pub lagging_copies: Vec<Cause>,
    /// A source with `preset=mirror` that this sink reads without that preset.
    pub unfollowed_mirror: Option<String>,
    /// What the checks of its configuration have found.
    pub checks: Vec<Diagnostic>,
    /// The ids of the dismissed reports.
    pub dismissals: Vec<String>,
}

impl HealthInputs<'_> {
    pub(super) fn into_health(self) -> Health {
        let mut health = health::derive(self.status, self.tasks, self.remote, self.operation);
        if self.status.is_some_and(|status| status.tasks.len() < self.configured_tasks) {
            health.report_missing_task();
        }

        self.gaps.report(self.name, self.is_keyed, &mut health);
        if !self.pending_signals.is_empty() {
            health.findings.retain(|finding| !self.pending_signals.contains(&finding.id()));
        }

        if let Some(positions) = &self.positions {
            positions.report_deleted(self.name, &mut health);
            health.findings.extend(positions.standstills.values().filter_map(|standstill| standstill.warning.clone()));
            positions.report_transaction(&mut health);
        }
        if let Some(last) = &self.verification {
            verdicts::report(self.name, last, self.is_change_log, &mut health);
        }
        health.findings.extend([self.disk_finding, self.slot_finding, self.rejection_finding].into_iter().flatten());

        let mut of_tables = self.changed_tables;
        if !matches!(health.state, HealthState::Paused | HealthState::Stopped) {
            of_tables.extend(self.lagging_copies);
        }
        for report in of_tables {
            match report.diagnostic.severity {
                Severity::Note => health.findings.push(report.diagnostic),
                _ => health.degrade(report),
            }
        }

        health.findings.extend(self.unfollowed_mirror.as_deref().map(unfollowed_mirror));
        health.add_checks(self.checks.iter());
        health.findings.extend(self.restart_findings);
        health.dismiss(&self.dismissals);
        health.await_restarted_tasks();

        if let Some(cause) = self.outage {
            health.report_outage(cause);
        }
        health
    }
}

fn unfollowed_mirror(source: &str) -> Diagnostic {
    let text = format!(
        "source {source} has preset=mirror, and does not report the migrations that a sink with the preset follows, such \
         as a renamed column or a swapped table. This sink's tables would become out of date; set preset=mirror on it too"
    );
    Diagnostic::note(text).with_kind(UNFOLLOWED_MIRROR)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        health::CauseKind,
        store::{State, Status},
    };

    #[test]
    fn an_overdue_copy_degrades_only_a_sink_that_should_run() {
        for (state, expected) in [(State::Running, HealthState::Degraded), (State::Paused, HealthState::Paused)] {
            let connector = Status { state, trace: None, worker_id: String::new(), generation: 1, version: None };
            let status = ConnectorStatus { name: "c".into(), connector, tasks: Vec::new(), kind: "sink" };
            let lagging_copies = vec![CauseKind::NotCurrent.with("overdue".to_owned())];

            let health =
                HealthInputs { status: Some(&status), lagging_copies, ..HealthInputs::default() }.into_health();

            assert_eq!(health.state, expected);
            assert_eq!(health.causes.is_empty(), state == State::Paused);
        }
    }
}
