//! The typed state of one task: what it publishes, and the faults that its complete lists of reports imply.

use crate::state_adapter::Implied;
use levada_connector_api::{Progress, TableFault, TaskState};
use levada_table_sync::consistency::{Moment, NoMoment};
use levada_telemetry::secrets;
use parking_lot::Mutex;

/// The limits on the faults of one list, and on those that keep their reason (invariant 9).
const MAX_FAULTS: usize = 100_000;
const MAX_REASONS: usize = 1000;

/// The state of a task as the worker knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownState {
    /// The state, with all known faults.
    pub state: TaskState,
    /// Whether the task may have further faults.
    pub is_partial: bool,
    /// The newest moment of a sink of current tables. A source has an error here once it has failed to write its cuts.
    pub moment: Option<Result<Moment, NoMoment>>,
}

#[derive(Debug, Default)]
pub(super) struct Published(Mutex<Parts>);

#[derive(Debug, Default)]
struct Parts {
    /// `None` for a task that publishes no state.
    own: Option<TaskState>,
    reported: Implied,
    /// A sink's stopped tables.
    stopped: Vec<TableFault>,
    moment: Option<Result<Moment, NoMoment>>,
}

impl Published {
    pub(super) fn set_state(&self, mut state: TaskState) {
        sanitize(&mut state.faults);
        self.0.lock().own = Some(state);
    }

    pub(super) fn set_reported(&self, mut reported: Implied) {
        sanitize(&mut reported.faults);
        self.0.lock().reported = reported;
    }

    pub(super) fn set_stopped(&self, mut stopped: Vec<TableFault>) {
        sanitize(&mut stopped);
        self.0.lock().stopped = stopped;
    }

    pub(super) fn set_moment(&self, moment: Result<Moment, NoMoment>) {
        self.0.lock().moment = Some(moment);
    }

    /// The whole state. `progress` is read only for a task that publishes none.
    pub(super) fn get(&self, progress: Option<&Progress>) -> KnownState {
        let parts = self.0.lock();

        let mut state = match parts.own.clone() {
            Some(mut own) => {
                own.faults.extend_from_slice(&parts.reported.faults);
                own
            }
            None => parts.reported.clone().into_state(progress),
        };
        state.faults.extend_from_slice(&parts.stopped);

        let is_partial = state.faults.len() >= MAX_FAULTS || (parts.own.is_none() && parts.reported.may_be_cut);
        KnownState { state, is_partial, moment: parts.moment.clone() }
    }
}

/// Bounds a list, and masks the secrets in its reasons (invariant 12).
fn sanitize(faults: &mut Vec<TableFault>) {
    faults.truncate(MAX_FAULTS);

    for (index, fault) in faults.iter_mut().enumerate() {
        fault.reason = if index < MAX_REASONS { secrets::masked(&fault.reason).into_owned() } else { String::new() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::{Activity, Diagnostic, DiagnosticKind};

    fn stopped_tables(count: usize) -> Vec<Diagnostic> {
        let stop = Diagnostic::degraded("stopped").with_kind(DiagnosticKind::TABLE_STOPPED);
        (0..count).map(|number| stop.clone().with_topic(format!("t{number}"))).collect()
    }

    #[test]
    fn the_state_has_all_of_150_stopped_tables() {
        let published = Published::default();
        published.set_state(TaskState::new(Activity::Streaming));

        published.set_reported(Implied::by(&stopped_tables(150)));

        let known = published.get(None);
        assert_eq!(known.state.faults.len(), 150);
        assert!(!known.is_partial);
    }

    #[test]
    fn the_shortened_list_of_a_plugin_is_partial() {
        for (count, is_partial) in [(99, false), (150, true)] {
            let published = Published::default();

            published.set_reported(Implied::by(&Diagnostic::bounded(stopped_tables(count))));

            assert_eq!(published.get(None).is_partial, is_partial);
        }
    }

    #[test]
    fn a_phase_counts_only_while_no_state_is_published() {
        let published = Published::default();
        let progress = Progress { phase: "expiring snapshots".to_owned(), ..Progress::default() };
        assert_eq!(published.get(Some(&progress)).state.activity, Activity::Snapshot);

        published.set_state(TaskState::new(Activity::Streaming));

        assert_eq!(published.get(Some(&progress)).state.activity, Activity::Streaming);
    }
}
