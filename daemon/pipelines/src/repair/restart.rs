//! Restarts a sink, and waits until it is known whether its stopped tables have resumed.
//!
//! A sink looks healthy until it fails again, so only its commits show that a restart has helped.

use super::operations::{Outcome, POLL};
use crate::{context::Context, control::Command, status};
use levada_connector_api::DiagnosticKind;
use levada_env::{
    Instant,
    time::{self, Duration},
};

/// How long the reports of a restarted sink may still be those of its earlier tasks, or lack a repeated stop.
const SETTLING: Duration = Duration::from_secs(20);
/// How long a sink that reports no stop may take to commit. Files and Iceberg tables are committed on a schedule.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// What is known about a table after the restart.
#[derive(Clone, Copy)]
struct Signs {
    has_committed: bool,
    /// A table can stop without a record to write, as when its bucket is missing.
    is_caught_up: bool,
    /// It is reported again, or its sink does not run.
    is_stopped: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Retry {
    Resumed,
    Undecided,
    Failed(&'static str),
}

impl Signs {
    fn judge(self, elapsed: Duration) -> Retry {
        if self.has_committed {
            Retry::Resumed
        } else if elapsed < SETTLING {
            Retry::Undecided
        } else if self.is_stopped {
            Retry::Failed("it is still stopped")
        } else if self.is_caught_up {
            Retry::Resumed
        } else if elapsed < COMMIT_TIMEOUT {
            Retry::Undecided
        } else {
            Retry::Failed("no record has been committed since")
        }
    }
}

pub(super) async fn run(cx: &Context, sink: &str, topics: Vec<String>) -> Outcome {
    let mut open: Vec<_> = topics.into_iter().map(|topic| (committed(cx, sink, &topic), topic)).collect();
    if let Err(error) = cx.control.apply(sink, Command::Restart).await {
        return Outcome::rejected(&error);
    }

    let started = Instant::now();
    let mut failures = Vec::new();
    while !open.is_empty() {
        time::sleep(POLL).await;

        let health = status::health(cx, sink).await;
        let reports = health.problems.iter().map(|problem| &problem.diagnostic);
        let stops: Vec<_> = reports.filter(|report| report.kind == DiagnosticKind::TABLE_STOPPED).collect();
        let is_running = cx.monitor.facts(sink).run.is_active();

        open.retain(|(before, topic)| {
            let signs = Signs {
                has_committed: committed(cx, sink, topic) > *before,
                is_caught_up: is_caught_up(cx, sink, topic),
                is_stopped: !is_running || stops.iter().any(|stop| stop.topic.as_ref() == Some(topic)),
            };

            let retry = signs.judge(started.elapsed());
            if let Retry::Failed(reason) = retry {
                failures.push(format!("{topic}: {reason}"));
            }
            retry == Retry::Undecided
        });
    }
    Outcome::Ended(failures)
}

/// The sum of a sink's committed offsets in a topic.
fn committed(cx: &Context, sink: &str, topic: &str) -> i64 {
    let positions = cx.monitor.positions(sink).unwrap_or_default();
    let own = positions.partitions.iter().filter(|position| *position.partition.topic == *topic);
    own.filter_map(|position| position.committed).fold(0, i64::saturating_add)
}

fn is_caught_up(cx: &Context, sink: &str, topic: &str) -> bool {
    cx.monitor.positions(sink).is_some_and(|positions| {
        let mut own = positions.partitions.iter().filter(|position| *position.partition.topic == *topic);
        own.all(|position| positions.lag_of(position) == 0)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_an_idle_table_nor_a_scheduled_commit_is_a_failure() {
        let writing = Signs { has_committed: false, is_caught_up: false, is_stopped: false };
        let idle = Signs { is_caught_up: true, ..writing };
        let minute = Duration::from_secs(60);

        for (signs, elapsed, expected) in [
            (Signs { has_committed: true, ..writing }, Duration::ZERO, Retry::Resumed),
            (idle, Duration::ZERO, Retry::Undecided),
            (idle, SETTLING, Retry::Resumed),
            (writing, minute, Retry::Undecided),
            (writing, COMMIT_TIMEOUT, Retry::Failed("no record has been committed since")),
            (Signs { is_stopped: true, ..writing }, Duration::ZERO, Retry::Undecided),
            (Signs { is_stopped: true, ..idle }, SETTLING, Retry::Failed("it is still stopped")),
        ] {
            assert_eq!(signs.judge(elapsed), expected, "{elapsed:?}");
        }
    }
}
