//! The signals about single tables that the worker repeats until the source's history shows their effect.
//!
//! - A source learns of the doubts about its tables' copies (invariant 15). Until the worker withdraws a suspected restore,
//!   the source sends the table's rows again only for a user. While any other doubt is open, no migration explains why rows
//!   are missing.
//! - It learns that a repair has ended, and then lets the sinks publish the table (invariant 23).

use super::{command::Command, turn::Turn};
use crate::pipeline::Pipeline;
use levada_table_sync::{RepairEnd, RestoreSuspicion, SuspicionKind, TableRecord};
use std::time::Duration;

/// The signals of one kind in one step, which must fit the task's queue (invariant 9).
const MAX_SIGNALS: usize = 200;
/// A signal may be lost, so it is repeated at this interval.
const RESEND_INTERVAL: Duration = Duration::from_secs(10);

/// The type of a signal, and its JSON.
type Signal = (&'static str, String);

/// Paces the signals of one kind.
#[derive(Default)]
pub(crate) struct RepeatedSignals {
    sent: Vec<Signal>,
    sent_at: Duration,
    /// The position of the first sent signal among the due ones.
    start: usize,
}

impl RepeatedSignals {
    /// Sends the signals that are `due`, unless it has just sent the same ones.
    pub(crate) fn send(&mut self, turn: &mut Turn<'_>, due: impl Iterator<Item = Signal>) {
        let source = &turn.pipeline.source;
        if !source.connector.is_working || source.is_reconfiguring || source.gap.is_some() {
            return;
        }

        let due: Vec<_> = due.collect();
        let Some(batch) = self.next_batch(&due, turn.now) else { return };

        for (signal_type, text) in batch {
            turn.commands.push(Command::Signal { id: (*signal_type).to_owned(), text: text.clone() });
        }
        turn.commands.push(Command::DemandCommit);
    }

    /// The signals to send now. A batch that has had no effect gives way to the next one, so that no table starves.
    fn next_batch(&mut self, due: &[Signal], now: Duration) -> Option<&[Signal]> {
        if due.is_empty() {
            return None;
        }

        let mut start = if self.start < due.len() { self.start } else { 0 };
        if batch_at(due, start) == self.sent {
            if now < self.sent_at + RESEND_INTERVAL {
                return None;
            }
            start = Some(start + MAX_SIGNALS).filter(|next| *next < due.len()).unwrap_or(0);
        }

        *self = Self { sent: batch_at(due, start), sent_at: now, start };
        Some(&self.sent)
    }
}

fn batch_at(due: &[Signal], start: usize) -> Vec<Signal> {
    due.iter().skip(start).take(MAX_SIGNALS).cloned().collect()
}

/// Names the tables with extra rows that a user is asked about, and those that have been found equal since a doubt.
/// `raised` has the questions of this step's survey.
pub(crate) fn of_doubts(pipeline: &Pipeline, raised: Vec<RestoreSuspicion>) -> impl Iterator<Item = Signal> {
    // A dismissal withdraws nothing, because the copies then keep their extra rows.
    let withdrawal = |record: &TableRecord| {
        let doubts = record.doubts();
        let is_due = doubts.is_open() && pipeline.own_review(record).settled >= doubts.last;
        is_due.then(|| RestoreSuspicion {
            kind: SuspicionKind::Withdrawn,
            table: record.table.clone(),
            revision: doubts.last,
        })
    };

    let due = raised.into_iter().chain(pipeline.current().filter_map(withdrawal));
    due.map(|suspicion| (suspicion.kind.signal_type(), suspicion.signal_text()))
}

/// Requests the end markers of the `repaired` tables.
pub(crate) fn of_repair_ends(repaired: &[&TableRecord]) -> impl Iterator<Item = Signal> {
    let ends = repaired.iter().map(|record| RepairEnd { table: record.table.clone(), revision: record.revision });
    ends.map(|end| (RepairEnd::SIGNAL_TYPE, end.signal_text()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_without_an_effect_do_not_starve_the_others() {
        let due: Vec<_> = (0..=MAX_SIGNALS).map(|table| ("type", table.to_string())).collect();
        let mut signals = RepeatedSignals::default();

        assert_eq!(signals.next_batch(&due, Duration::ZERO), due.get(..MAX_SIGNALS));
        assert_eq!(signals.next_batch(&due, RESEND_INTERVAL / 2), None);
        assert_eq!(signals.next_batch(&due, RESEND_INTERVAL), due.get(MAX_SIGNALS..));
        assert_eq!(signals.next_batch(&due, RESEND_INTERVAL * 2), due.get(..MAX_SIGNALS));
    }
}
