//! The queue of signals for a running task, from the REST interface and from a topic. It is bounded in bytes.

use levada_connector_api::{Diagnostic, DiagnosticKind, Impact, SignalCheck, TaskSignal};
use parking_lot::Mutex;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The capacity of a task's queue in bytes. A single signal always fits.
const MAX_QUEUED_BYTES: usize = 1 << 20;
const SIGNAL_LOST: DiagnosticKind = DiagnosticKind::new("signal_lost", Impact::None);

/// Why a task can't be signalled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignalError {
    /// The task is a sink, or a source that does not support signals.
    #[error("its connector takes no signals")]
    NotTaken,
    /// The task is not running.
    #[error("it is not running")]
    NotRunning,
    /// The task has not consumed the earlier signals.
    #[error("it has not taken the signals before this one yet")]
    Full,
    /// The connector rejected this signal.
    #[error("{0}")]
    Rejected(String),
}

/// The signals of one task.
#[derive(Default)]
pub(crate) struct Signals(Mutex<State>);

#[derive(Default)]
struct State {
    accepted: bool,
    check: Option<SignalCheck>,
    started: bool,
    waiting: Vec<TaskSignal>,
    bytes: usize,
    /// The id and the type of a user's last signal, until a commit has followed it.
    watched: Option<(String, String)>,
}

impl Signals {
    /// Notes that the task accepts signals.
    pub(crate) fn accept(&self) {
        self.0.lock().accepted = true;
    }

    /// Sets the function with which the task validates signals.
    pub(crate) fn set_check(&self, check: SignalCheck) {
        self.0.lock().check = Some(check);
    }

    /// Notes that the task has started. If it does not accept signals by now, it never will.
    pub(crate) fn started(&self) {
        self.0.lock().started = true;
    }

    /// Queues a signal whose sender awaits a response. Rejects it if the connector's check fails.
    pub(crate) fn push_checked(&self, signal: TaskSignal) -> Result<(), SignalError> {
        let check = self.0.lock().taking()?.check.clone();
        // This is connector code, so run it without the lock and contain its panic (invariant 10).
        let checked = check.map(|check| catch_unwind(AssertUnwindSafe(|| check(&signal))));
        if let Some(Ok(Err(error))) = checked {
            return Err(SignalError::Rejected(error.to_string()));
        }
        self.push(signal)
    }

    /// Queues a signal, which may carry only a position, without a check. The connector reports invalid ones itself.
    pub(crate) fn push(&self, signal: TaskSignal) -> Result<(), SignalError> {
        let mut state = self.0.lock();
        let state = state.taking()?;
        let bytes = signal.id.len() + signal.text.len() + 64;
        if !state.waiting.is_empty() && state.bytes + bytes > MAX_QUEUED_BYTES {
            return Err(SignalError::Full);
        }
        state.bytes += bytes;
        state.waiting.push(signal);
        Ok(())
    }

    /// Notes that nobody will repeat the queued signal `id`.
    pub(crate) fn watch(&self, id: String, kind: &str) {
        self.0.lock().watched = Some((id, kind.to_owned()));
    }

    /// Notes that the task's offsets were committed.
    pub(crate) fn committed(&self) {
        let State { watched, waiting, .. } = &mut *self.0.lock();
        watched.take_if(|(id, _)| waiting.iter().all(|signal| signal.id != *id));
    }

    /// The report for a task that has ended without a commit after a watched signal.
    pub(crate) fn lost(&self) -> Option<Diagnostic> {
        let (id, kind) = self.0.lock().watched.take()?;
        let text =
            format!("the task ended before it had stored its last signals, up to {kind} with the id {id}; resend them");
        Some(Diagnostic::note(text).with_kind(SIGNAL_LOST).with_occurrence(id))
    }

    /// Takes all queued signals.
    pub(crate) fn take(&self) -> Vec<TaskSignal> {
        let mut state = self.0.lock();
        state.bytes = 0;
        std::mem::take(&mut state.waiting)
    }
}

impl State {
    /// Fails unless the task accepts signals.
    fn taking(&mut self) -> Result<&mut Self, SignalError> {
        match (self.accepted, self.started) {
            (true, _) => Ok(self),
            (false, true) => Err(SignalError::NotTaken),
            (false, false) => Err(SignalError::NotRunning),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_signals_up_to_the_byte_limit_for_a_task_that_accepts_them() {
        let signals = Signals::default();
        let signal = |bytes| TaskSignal { id: "1".to_owned(), text: "x".repeat(bytes), next: None };
        assert_eq!(signals.push(signal(1)), Err(SignalError::NotRunning));
        signals.started();
        assert_eq!(signals.push(signal(1)), Err(SignalError::NotTaken));
        signals.accept();
        assert_eq!(signals.push(signal(2 * MAX_QUEUED_BYTES)), Ok(()));
        assert_eq!(signals.push(signal(1)), Err(SignalError::Full));
        assert_eq!(signals.take().len(), 1);
        assert_eq!(signals.push(signal(1)), Ok(()));
        signals.set_check(std::sync::Arc::new(|signal| match signal.text.len() {
            1 => Ok(()),
            2 => Err(levada_connector_api::ConnectorError::data("too long")),
            _ => panic!("much too long"),
        }));
        assert_eq!(signals.push_checked(signal(2)), Err(SignalError::Rejected("too long".to_owned())));
        assert_eq!((signals.push_checked(signal(1)), signals.push_checked(signal(3))), (Ok(()), Ok(())));
        assert_eq!(
            signals.push(signal(2)),
            Ok(()),
            "of a topic's the connector tells by itself, and needs their positions"
        );
    }
}
