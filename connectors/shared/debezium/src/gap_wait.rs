//! The wait of a source with `preset=changes` whose server no longer continues at its position. Pure.
//!
//! The source changes nothing on that server until the worker or a user lets it resume (invariant 15). Meanwhile it connects
//! again at intervals, because the right server may return.

use crate::kinds::AWAITING_RESUMPTION;
use levada_connector_api::{Diagnostic, Fix, Remedy, ResyncTables, TaskSignal};
use levada_table_sync::{Resumption, StreamGap};
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// The time between two inspections of the server.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The signals that are kept for the stream (invariant 9). The oldest are dropped.
const MAX_KEPT_SIGNALS: usize = 100;

/// A gap before which a source has to wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundGap {
    /// Its kind.
    pub gap: StreamGap,
    /// What the server lacks.
    pub reason: String,
    /// Set if the server's log does not lead to the position. Once that log has grown past it, nothing may show this any
    /// more, so the task stores this for its next readers.
    pub mismatch: Option<Mismatch>,
}

/// A server's log, and a position that is not part of it. Each source spells both in its own way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mismatch {
    /// The identity of the log.
    pub log: String,
    /// The position.
    pub position: String,
}

impl FoundGap {
    /// Whether the source may continue.
    pub fn is_covered_by(&self, resumption: Option<Resumption>) -> bool {
        resumption.is_some_and(|resumption| resumption.covers(self.gap))
    }

    /// The cause in the health of the source `connector`.
    pub fn report(&self, connector: &str) -> Diagnostic {
        let (outlook, instruction) = match self.gap {
            StreamGap::Missed => (
                "The source resumes by itself if every consumer allows automatic repairs",
                "If the source keeps waiting, resume it and send all rows again with",
            ),
            StreamGap::Diverged => (
                "The targets may have the only copy of later changes, so the source waits. It continues by itself if the \
                 right server returns",
                "If this server's rows are right and may replace those of the targets, run",
            ),
        };

        let remedy = Remedy::fix(instruction, Fix::resync(connector, ResyncTables::All));
        Diagnostic::stalled(format!("{}. {outlook}", self.reason)).with_kind(AWAITING_RESUMPTION).with_remedy(remedy)
    }
}

/// The pause between a reader that has found a gap and the next one.
#[derive(Debug)]
pub struct GapWait {
    gap: StreamGap,
    recheck_at: Instant,
    resumption: Option<Resumption>,
}

impl GapWait {
    /// A pause that begins `now`.
    pub fn new(gap: StreamGap, now: Instant) -> Self {
        Self { gap, recheck_at: now + RECHECK_INTERVAL, resumption: None }
    }

    /// The gap that the last reader has found.
    pub fn gap(&self) -> StreamGap {
        self.gap
    }

    /// Takes the task's new signals. Those that are meant for the stream go into its `inbox`.
    pub fn receive(&mut self, signals: Vec<TaskSignal>, inbox: &mut Vec<TaskSignal>) {
        for signal in signals {
            match Resumption::of(&signal.text) {
                Some(resumption) if resumption.covers(self.gap) => self.resumption = Some(resumption),
                Some(_) => {}
                // The worker repeats its requests.
                None if inbox.contains(&signal) => {}
                None => inbox.push(signal),
            }
        }

        inbox.drain(..inbox.len().saturating_sub(MAX_KEPT_SIGNALS));
    }

    /// Whether the next reader is due.
    pub fn is_over(&self, now: Instant) -> bool {
        self.resumption.is_some() || now >= self.recheck_at
    }

    /// The consent for the next reader. No later one gets it.
    pub fn into_resumption(self) -> Option<Resumption> {
        self.resumption
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signal(text: String) -> TaskSignal {
        TaskSignal { id: "1".to_owned(), text, next: None }
    }

    #[test]
    fn only_a_user_ends_the_wait_at_a_diverged_server() {
        let now = Instant::now();
        for (gap, resumption, is_over) in [
            (StreamGap::Missed, Resumption::Automatic, true),
            (StreamGap::Diverged, Resumption::Automatic, false),
            (StreamGap::Diverged, Resumption::Confirmed, true),
        ] {
            let mut wait = GapWait::new(gap, now);
            wait.receive(vec![signal(resumption.signal())], &mut Vec::new());

            assert_eq!(wait.is_over(now), is_over, "{gap:?} {resumption:?}");
            assert!(wait.is_over(now + RECHECK_INTERVAL));
            assert_eq!(wait.into_resumption(), is_over.then_some(resumption));
        }
    }

    #[test]
    fn other_signals_are_kept_once_and_within_a_limit() {
        let mut wait = GapWait::new(StreamGap::Missed, Instant::now());
        let mut inbox = Vec::new();

        wait.receive(vec![signal("a".to_owned()), signal("a".to_owned())], &mut inbox);
        assert_eq!(inbox.len(), 1);

        wait.receive((0..2 * MAX_KEPT_SIGNALS).map(|number| signal(number.to_string())).collect(), &mut inbox);
        assert_eq!(inbox.len(), MAX_KEPT_SIGNALS);
    }
}
