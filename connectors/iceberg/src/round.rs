//! A round of commits. Several tables commit at a time, because most of a commit is waiting for the store.
//!
//! A round returns only when all of its commits have ended. So the task never rewinds, and never offers an offset, while
//! a commit is in flight.

use crate::{
    assignment::{Assignment, Slot},
    error::{self, Failure},
    lane::Lane,
    table::Services,
};
use levada_connector_api::ConnectorError;
use levada_iceberg::parallel;
use parking_lot::Mutex;
use std::{convert::Infallible, sync::Arc, time::Instant};

/// The tables that are opened or committed at a time.
pub(crate) const TABLES_AT_A_TIME: usize = 16;
/// A table with a larger buffer commits alone, because writing takes several times that memory (invariant 9).
const LARGE_BYTES: usize = 2 << 20;

/// A pending rewind after a table has lost committed records. A task can seek only in `open`, so it lowers the group's
/// offsets and restarts.
pub(crate) struct Rewind {
    pub offsets: Vec<(Slot, i64)>,
    pub message: String,
}

impl Rewind {
    pub(crate) fn of_table(table: &str, offsets: Vec<(Slot, i64)>) -> Self {
        Self { offsets, message: Failure::Rewind(Vec::new()).of_table(table).message }
    }
}

/// What the commits of a round mean for the task. A failure that concerns only one table stays in its lane.
#[derive(Default)]
pub(crate) struct Outcome {
    /// The number of tables that have got a snapshot.
    pub snapshots: u64,
    pub rewind: Option<Rewind>,
    /// The first error that ends the task.
    pub error: Option<ConnectorError>,
    /// The number of commits that have begun.
    begun: usize,
    /// Whether a commit has failed after the round's timeout. While the catalog is unavailable, each remaining table
    /// would wait for its own timeout. They come first in the next round.
    is_late: bool,
}

/// What the commits of a round share.
pub(crate) struct Round<'a> {
    pub services: &'a Services,
    pub assignment: &'a Assignment,
    /// Whether the tables keep their metadata afterwards.
    pub keeps_metadata: bool,
}

impl Round<'_> {
    /// Commits the lanes, which are given with their keys. Failing ones come last.
    pub(crate) fn run(&self, mut lanes: Vec<(&Arc<str>, &mut Lane)>) -> Outcome {
        let (started, total) = (Instant::now(), lanes.len());
        let outcome = Mutex::new(Outcome::default());

        let group = |lane: &Lane| (lane.outage.is_some(), lane.writer.buffered_bytes() > LARGE_BYTES);
        lanes.sort_by_key(|(_, lane)| (group(lane), lane.due_since()));

        for lanes in lanes.chunk_by_mut(|(_, one), (_, other)| group(one) == group(other)) {
            let (_, is_large) = group(lanes[0].1);
            let width = if is_large { 1 } else { TABLES_AT_A_TIME };
            let Ok(_) = parallel::try_map(lanes, width, |(key, lane)| {
                if self.begin(&outcome, total) {
                    self.commit(key, lane, started, &outcome);
                }
                Ok::<_, Infallible>(())
            });
        }
        outcome.into_inner()
    }

    /// Returns whether another commit may begin, and reports it.
    fn begin(&self, outcome: &Mutex<Outcome>, total: usize) -> bool {
        let mut outcome = outcome.lock();
        if outcome.rewind.is_some() || outcome.error.is_some() || outcome.is_late {
            return false;
        }

        self.services.report_step("committing", outcome.begun, total);
        outcome.begun += 1;
        true
    }

    fn commit(&self, key: &str, lane: &mut Lane, round_started: Instant, outcome: &Mutex<Outcome>) {
        let (services, attempted) = (self.services, Instant::now());
        let result = lane.commit(services, self.assignment);
        if !self.keeps_metadata {
            lane.writer.release_metadata();
        }

        let (name, mut outcome) = (lane.writer.name(key), outcome.lock());
        match result {
            Ok(has_committed) => outcome.snapshots += u64::from(has_committed),
            Err(Failure::Rewind(offsets)) => {
                outcome.rewind.get_or_insert_with(|| Rewind::of_table(&name, Vec::new())).offsets.extend(offsets);
            }
            Err(failure) => {
                let error = failure.of_table(&name);
                if !error::is_confined(&error) {
                    outcome.error.get_or_insert(error);
                    return;
                }

                tracing::warn!(connector = services.context.connector(), %error, "commit failed; retrying");
                lane.fail(error, attempted, services);
                outcome.is_late |= round_started.elapsed() >= services.settings.keys.commit_timeout;
            }
        }
    }
}
