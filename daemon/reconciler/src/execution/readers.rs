//! Publishes what follows for a source's readers from its migrations: the copies that stop, and the groups that starve.
//!
//! Both are stored, and stay as they are until the consumer groups have been listed. So a restart ends neither.

use super::{command::Command, run_report::RunReport, turn::Turn};
use crate::planning::{WrongTopic, starved_consumers, stopped_copies, wrong_topics};
use std::{collections::BTreeSet, time::Duration};

/// While no group starves, the groups are listed at this interval, because a consumer may begin in a wrong topic.
const QUIET_INTERVAL: Duration = Duration::from_secs(60);
/// The same while a copy is stopped or a group starves, because that group may be deleted.
const ALERT_INTERVAL: Duration = Duration::from_secs(10);

/// What a worker remembers about the readers of one source.
#[derive(Default)]
pub(crate) struct ReaderWatch {
    wrong_topics: BTreeSet<WrongTopic>,
    /// When those have last changed. An earlier listing lacks the groups that have followed.
    changed_at: Option<Duration>,
}

impl ReaderWatch {
    /// Returns whether it needs a listing after the one that has arrived at `listed_at`. `run` is the source's
    /// resynchronization, if one is running.
    pub(crate) fn step(&mut self, turn: &mut Turn<'_>, run: Option<&RunReport>, listed_at: Option<Duration>) -> bool {
        let pipeline = turn.pipeline;
        let source = &pipeline.source;

        let requested = run.filter(|run| !run.is_automatic).map_or(&[][..], |run| &run.tables);
        let stopped = stopped_copies(turn.consumers, |table| requested.iter().any(|one| one.table == table));
        let has_stops = !stopped.is_empty();
        if stopped != source.stopped_copies {
            turn.commands.push(Command::StopCopies(stopped));
        }

        if source.is_loaded {
            self.report_starvation(turn, listed_at);
        }

        let interval = if has_stops || !source.starved_consumers.is_empty() { ALERT_INTERVAL } else { QUIET_INTERVAL };
        let is_listing_old = listed_at <= self.changed_at || listed_at.is_some_and(|at| turn.now >= at + interval);
        is_listing_old && (has_stops || !self.wrong_topics.is_empty())
    }

    fn report_starvation(&mut self, turn: &mut Turn<'_>, listed_at: Option<Duration>) {
        let pipeline = turn.pipeline;

        let topics = wrong_topics(pipeline);
        if topics != self.wrong_topics {
            *self = Self { wrong_topics: topics, changed_at: Some(turn.now) };
        }

        let reports = match turn.consumers.readers() {
            _ if self.wrong_topics.is_empty() => Vec::new(),
            Some(readers) if listed_at > self.changed_at => starved_consumers(pipeline, &self.wrong_topics, readers),
            _ => return,
        };
        if reports != pipeline.source.starved_consumers {
            turn.commands.push(Command::ReportStarvation(reports));
        }
    }
}
