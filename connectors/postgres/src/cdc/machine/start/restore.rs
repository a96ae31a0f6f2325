//! Decides whether a primary that has restarted since the stored position was restored from an older copy.
//!
//! A restored server keeps its identity, its timeline and its slot, and its WAL soon passes the stored position again.

use crate::{lsn::Lsn, offset::Resume};

/// The size of a checkpoint's record, with a page header in it. A standby may have received the record at a shutdown.
const CHECKPOINT_BYTES: u64 = 160;

/// What a server remembers of its start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Startup {
    /// Where its WAL ended, if it has recovered, as after a crash or from a base backup.
    pub end_of_recovery: Option<Lsn>,
    /// The position of its last checkpoint.
    pub checkpoint: Option<Lsn>,
    /// Whether that checkpoint is the one of its last shutdown.
    pub is_shutdown_checkpoint: bool,
    /// The position that its slot has confirmed.
    pub confirmed: Option<Lsn>,
}

/// How a restart relates to the stored position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continuation {
    /// Nothing shows that WAL is missing.
    Ordinary,
    /// Only a comparison can show that.
    Doubtful,
    /// The WAL ended before that position.
    Restored,
}

impl Startup {
    /// The lost WAL may have held only a transaction that was partly sent. No slot confirms a part of one, so only the last
    /// commit can raise a doubt.
    pub(crate) fn continuation(&self, resume: Resume) -> Continuation {
        match self.continuation_at(Lsn(resume.reached())) {
            Continuation::Restored => Continuation::Restored,
            Continuation::Ordinary | Continuation::Doubtful => self.continuation_at(Lsn(resume.from)),
        }
    }

    /// A position that does not name its server's start may only seem older than that. A slot beyond the start shows that, since it has streamed in the present run.
    fn continuation_at(&self, stored: Lsn) -> Continuation {
        if let Some(end) = self.end_of_recovery {
            return match self.confirmed {
                _ if end >= stored => Continuation::Ordinary,
                Some(confirmed) if confirmed == stored => Continuation::Ordinary,
                // A base backup has no slots, so this may also be a new one.
                Some(confirmed) if end < confirmed && confirmed < stored => Continuation::Doubtful,
                Some(_) | None => Continuation::Restored,
            };
        }

        // A slot is behind after many an ordinary restart too, because a shutdown does not always save its position.
        let behind = self.confirmed.filter(|confirmed| *confirmed < stored);
        let Some((confirmed, checkpoint)) = behind.zip(self.checkpoint) else { return Continuation::Ordinary };

        let end = Lsn(checkpoint.0 + CHECKPOINT_BYTES);
        if confirmed > end {
            Continuation::Ordinary
        } else if !self.is_shutdown_checkpoint {
            Continuation::Doubtful
        } else if end < stored {
            Continuation::Restored
        } else {
            Continuation::Ordinary
        }
    }
}

/// The commits that a slot still has from the last streamed change up to the stored position.
///
/// A slot is behind after a restore, and after many an ordinary restart. Only in the latter case does it repeat what was
/// streamed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Replay {
    /// The end of the first one.
    pub first: Option<Lsn>,
    /// The time of the latest one, in microseconds since 1970.
    pub latest_micros: Option<i64>,
}

impl Replay {
    /// `expected` is the end of the last streamed change, unless the slot has confirmed that.
    pub(crate) fn continuation(&self, expected: Option<Lsn>, started_micros: i64) -> Continuation {
        let has_lost_commit = expected.is_some_and(|end| self.first != Some(end));
        let has_new_commit = self.latest_micros.is_some_and(|micros| micros > started_micros);

        if has_lost_commit || has_new_commit { Continuation::Doubtful } else { Continuation::Ordinary }
    }
}

#[cfg(test)]
mod tests {
    use super::{Continuation::*, *};
    use crate::{cdc::machine::ServerFacts, offset::Position};

    #[test]
    fn a_position_from_the_present_run_shows_no_restart_whatever_its_time() {
        let server = ServerFacts { started_micros: 100, ..ServerFacts::default() };

        for (started_micros, micros, expected) in [(Some(100), 5, false), (Some(7), 500, true), (None, 5, true)] {
            let mut position = Position { started_micros, ..Position::default() };
            position.log.micros = micros;

            assert_eq!(server.has_started_since(&position), expected, "{started_micros:?}");
        }
    }

    #[test]
    fn a_slot_that_repeats_what_was_streamed_proves_an_ordinary_restart() {
        for (expected_end, first, latest_micros, expected) in [
            (None, None, None, Ordinary),
            (Some(40), Some(40), Some(99), Ordinary),
            (Some(40), None, None, Doubtful),
            (Some(40), Some(48), Some(99), Doubtful),
            (Some(40), Some(40), Some(101), Doubtful),
            (None, Some(48), Some(101), Doubtful),
        ] {
            let replay = Replay { first: first.map(Lsn), latest_micros };

            assert_eq!(replay.continuation(expected_end.map(Lsn), 100), expected, "{replay:?}");
        }
    }

    #[test]
    fn only_a_server_whose_start_does_not_prove_the_position_is_doubted() {
        for (end_of_recovery, checkpoint, is_shutdown_checkpoint, confirmed, expected) in [
            (None, Some(5000), true, 4000, Ordinary),
            (None, Some(9000), false, 5000, Ordinary),
            (Some(5000), Some(9000), false, 1000, Ordinary),
            (None, Some(2000), true, 4000, Ordinary),
            (None, None, false, 1000, Ordinary),
            (Some(3000), Some(9000), false, 5000, Ordinary),
            (Some(3000), Some(9000), false, 1000, Restored),
            (Some(3000), Some(9000), false, 3000, Restored),
            (Some(3000), Some(9000), false, 6000, Restored),
            (None, Some(2000), true, 1000, Restored),
            (Some(3000), Some(9000), false, 4000, Doubtful),
            (None, Some(2000), false, 1000, Doubtful),
            (None, Some(9000), false, 1000, Doubtful),
        ] {
            let startup = Startup {
                end_of_recovery: end_of_recovery.map(Lsn),
                checkpoint: checkpoint.map(Lsn),
                is_shutdown_checkpoint,
                confirmed: Some(Lsn(confirmed)),
            };

            assert_eq!(startup.continuation(Resume { from: 5000, sent: None }), expected, "{startup:?}");
        }
    }

    #[test]
    fn a_partly_sent_transaction_can_prove_a_restore_but_raises_no_doubt() {
        let mut position = Position::default();
        position.log.pass_commit(5000);
        position.log.pass_change(8000, "INSERT");

        for (end_of_recovery, checkpoint, is_shutdown_checkpoint, expected) in [
            (None, 5000, true, Restored),
            (Some(5000), 9000, false, Restored),
            (None, 9000, true, Ordinary),
            (Some(9000), 9000, false, Ordinary),
            (None, 9000, false, Ordinary),
        ] {
            let startup = Startup {
                end_of_recovery: end_of_recovery.map(Lsn),
                checkpoint: Some(Lsn(checkpoint)),
                is_shutdown_checkpoint,
                confirmed: Some(Lsn(5000)),
            };

            assert_eq!(startup.continuation(position.resume()), expected, "{startup:?}");
        }
    }
}
