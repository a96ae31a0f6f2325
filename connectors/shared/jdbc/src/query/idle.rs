//! Skips the poll of a target that has not changed, at the cost of one statement.
//!
//! A full poll describes the target, waits for open transactions, and surveys it. All that matters only if there are new rows, or
//! if the survey would find something else than last time. So each full poll leaves a statement that selects these *signs*: whether
//! a row follows the position, the first and the last row, the table's counter, and what its identity consists of.
//!
//! A poll is skipped only if the signs are as they were just *before* a full poll that ran to its end. So every change is followed
//! by a full poll, as early as without this check, and only a full poll reads rows or moves the position.

use super::{Cells, Clauses, Job, Mode, Settings, cutoff};
use std::time::Duration;
use tokio::time::Instant;

/// A database's SQL for the signs of a target, which it calls `_q`.
#[derive(Debug)]
pub struct Signs {
    /// Selects the rows after the position, without an upper bound.
    pub new_rows: Clauses,
    /// The expression for the incrementing column.
    pub id: String,
    /// An expression that changes with a row's id, and with each value that a poll compares.
    pub row: String,
    /// Whether `row` is evaluated over `SELECT *` of the found row, because the server would evaluate it before a sort.
    pub selects_row_first: bool,
    /// Expressions for the identity, the counter, and whatever else the last full poll has depended on.
    pub catalog: Vec<String>,
}

impl Signs {
    /// The statement for a job after its full poll. `None` if its next poll must not be skipped.
    pub fn statement(self, settings: &Settings, job: &Job) -> Option<String> {
        // Rows before the position decide whether a limit is reached, and end a survey that waits for a restore.
        if settings.mode == Mode::Bulk || cutoff::limit(settings).is_some() || !job.is_surveyed(settings) {
            return None;
        }

        let Self { new_rows, id, row, selects_row_first, catalog } = self;
        let from = &job.target.from;
        let mut signs = vec![format!("(SELECT 1 FROM {from} AS _q{new_rows} LIMIT 1)")];
        if settings.mode == Mode::Incrementing {
            let end = |order| {
                let found = format!("FROM {from} AS _q WHERE {id} IS NOT NULL ORDER BY {id} {order} LIMIT 1");
                if selects_row_first {
                    format!("(SELECT {row} FROM (SELECT * {found}) AS _q)")
                } else {
                    format!("(SELECT {row} {found})")
                }
            };
            // The last row of a table is also compared with its counter.
            if settings.has_fingerprints || job.target.table.is_some() {
                signs.push(end("DESC"));
            }
            if settings.has_fingerprints {
                signs.push(end("ASC"));
            }
        }

        signs.extend(catalog);
        Some(format!("SELECT {}", signs.join(", ")))
    }
}

/// Decides which polls of one target are skipped.
#[derive(Debug, Default)]
pub struct IdleCheck {
    statement: Option<String>,
    state: State,
}

#[derive(Debug, Default)]
enum State {
    /// There are new rows, or the statement has not run yet.
    #[default]
    Active,
    /// These signs show no new rows, but no full poll has ended since.
    Quiet(Cells),
    /// A full poll has ended after these signs.
    Idle(Cells),
    /// The database has rejected the statement.
    Rejected,
}

impl IdleCheck {
    /// The statement to run before a poll. Pass its row to [`Self::is_idle`].
    pub fn statement(&self) -> Option<&str> {
        if matches!(self.state, State::Rejected) { None } else { self.statement.as_deref() }
    }

    /// Whether the poll can be skipped.
    pub fn is_idle(&mut self, signs: Cells) -> bool {
        if matches!(&self.state, State::Idle(known) if *known == signs) {
            return true;
        }

        let has_new_rows = !matches!(signs.first(), Some(None));
        self.state = if has_new_rows { State::Active } else { State::Quiet(signs) };
        false
    }

    /// Whether the full poll that is running may be the last for a long time.
    pub fn is_quiet(&self) -> bool {
        matches!(self.state, State::Quiet(_))
    }

    /// Notes that the database has rejected the statement. A full poll reports the cause, if it has the same one.
    pub fn reject(&mut self) {
        self.state = State::Rejected;
    }

    /// Ends a full poll with the result of [`Signs::statement`].
    pub fn polled(&mut self, statement: Option<String>) {
        self.state = match std::mem::take(&mut self.state) {
            _ if statement != self.statement => State::Active,
            State::Quiet(signs) => State::Idle(signs),
            state => state,
        };
        self.statement = statement;
    }
}

/// Schedules the polls of a task's targets. Idle ones share a time, because waking the task and the server for each would cost
/// more than its statement.
#[derive(Debug, Default)]
pub struct Schedule {
    idle_due: Option<Instant>,
}

impl Schedule {
    /// When to poll a target again whose poll has ended `now`. That is at most `interval` later.
    pub fn next(&mut self, check: &IdleCheck, now: Instant, interval: Duration) -> Instant {
        if !matches!(check.state, State::Idle(_)) {
            return now + interval;
        }

        let due = self.idle_due.filter(|due| *due > now).unwrap_or(now + interval);
        self.idle_due = Some(due);
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quiet(last_row: &str) -> Cells {
        vec![None, Some(last_row.into())]
    }

    fn after_one_poll() -> IdleCheck {
        let mut check = IdleCheck::default();
        assert_eq!(check.statement(), None);
        check.polled(Some("a".to_owned()));
        check
    }

    #[test]
    fn signs_count_only_after_a_complete_poll_with_the_same_statement() {
        let mut check = after_one_poll();
        assert!(!check.is_idle(quiet("x")));
        assert!(!check.is_idle(quiet("x")), "the poll has ended early");

        check.polled(Some("b".to_owned()));
        assert!(!check.is_idle(quiet("x")), "the poll has moved the position");

        check.polled(Some("b".to_owned()));
        assert!(check.is_idle(quiet("x")));
        assert!(!check.is_idle(quiet("y")));
    }

    #[test]
    fn rows_that_are_held_back_keep_the_polls_running() {
        let mut check = after_one_poll();
        for _ in 0..3 {
            assert!(!check.is_idle(vec![Some("1".into()), Some("x".into())]));
            check.polled(Some("a".to_owned()));
        }
    }

    #[test]
    fn only_idle_targets_share_their_time() {
        let mut idle = after_one_poll();
        idle.is_idle(quiet("x"));
        idle.polled(Some("a".to_owned()));

        let start = Instant::now();
        let mut schedule = Schedule::default();
        let mut next = |check: &IdleCheck, seconds| {
            let due = schedule.next(check, start + Duration::from_secs(seconds), Duration::from_secs(5));
            (due - start).as_secs()
        };
        assert_eq!([next(&idle, 0), next(&idle, 2), next(&after_one_poll(), 3), next(&idle, 6)], [5, 5, 8, 11]);
    }

    #[test]
    fn a_rejected_statement_is_not_repeated() {
        let mut check = after_one_poll();
        check.reject();
        check.polled(Some("a".to_owned()));
        assert_eq!(check.statement(), None);

        check.polled(Some("b".to_owned()));
        assert_eq!(check.statement(), Some("b"));
    }
}
