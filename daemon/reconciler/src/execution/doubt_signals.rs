//! Keeps a source informed of the doubts about its tables' copies (invariant 15).
//!
//! Until the worker withdraws a suspected restore, the source sends the table's rows again only for a user. While any other
//! doubt is open, no migration explains why rows are missing.

use super::{command::Command, turn::Turn};
use levada_table_sync::{RestoreSuspicion, SuspicionKind, TableRecord};
use std::time::Duration;

/// The signals of one step, which must fit the task's queue (invariant 9).
const MAX_SIGNALS: usize = 200;
/// A signal may be lost, so it is repeated at this interval until the table's history shows it.
const RESEND_INTERVAL: Duration = Duration::from_secs(10);

/// Tells a source which tables have extra rows that a user is asked about, and which have been found equal since a doubt.
#[derive(Default)]
pub(crate) struct DoubtSignals {
    sent: Vec<RestoreSuspicion>,
    sent_at: Duration,
}

impl DoubtSignals {
    /// `raised` has the questions of this step's survey.
    pub(crate) fn send(&mut self, turn: &mut Turn<'_>, raised: Vec<RestoreSuspicion>) {
        let pipeline = turn.pipeline;
        let source = &pipeline.source;
        if !source.connector.is_working || source.is_reconfiguring || source.gap.is_some() {
            return;
        }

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
        let due: Vec<_> =
            raised.into_iter().chain(pipeline.current().filter_map(withdrawal)).take(MAX_SIGNALS).collect();
        if due.is_empty() || (due == self.sent && turn.now < self.sent_at + RESEND_INTERVAL) {
            return;
        }

        for suspicion in &due {
            let id = suspicion.kind.signal_type().to_owned();
            turn.commands.push(Command::Signal { id, text: suspicion.signal_text() });
        }
        turn.commands.push(Command::DemandCommit);
        *self = Self { sent: due, sent_at: turn.now };
    }
}
