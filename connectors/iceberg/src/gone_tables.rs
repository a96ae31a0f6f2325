//! Decides what becomes of the tables whose source tables are gone, so that no delete reaches their rows.
//!
//! The rows of a renamed table arrive in a new topic, and so in a new table. The old current table is then emptied. Any
//! other keeps its rows, which is reported if the sink has to erase.

use crate::{
    announced::Gone,
    assignment::{Assignment, Owned, Slot},
    kinds::OLD_TABLE_KEPT,
    lane::Lanes,
    provisional::is_provisional,
    route::table_of_topic,
    table::{CurrentWriter, Services, Writer},
};
use levada_connector_api::Diagnostic;
use levada_iceberg::catalog::TableIdent;
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// The pause between two requests for a successor's table that another task writes.
const LOOKUP_PAUSE: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 10 });

/// The renamed tables of one task, by topic.
#[derive(Default)]
pub(crate) struct Renames(BTreeMap<Arc<str>, Rename>);

struct Rename {
    gone: Gone,
    /// When this task has learned of it.
    since: Instant,
    looked_up_at: Option<Instant>,
    /// Whether the sink has the successor's table.
    is_succeeded: bool,
}

impl Renames {
    /// Follows the announcements, and finds the successors' tables.
    pub(crate) fn update(&mut self, lanes: &Lanes, services: &Services, assignment: &Assignment) {
        let mut earlier = std::mem::take(&mut self.0);

        for (_, owned) in assignment.iter() {
            let Some(gone) = &owned.announced.gone else { continue };
            let Some(successor) = last_successor(gone, services, assignment) else { continue };

            let topic = &owned.partition.topic;
            let new = || Rename { gone: gone.clone(), since: Instant::now(), looked_up_at: None, is_succeeded: false };
            let mut rename = earlier.remove(topic).filter(|known| known.gone == *gone).unwrap_or_else(new);

            if !rename.is_succeeded {
                rename.is_succeeded = match assignment.of_topic(Some(successor)).first() {
                    Some((slot, owned)) => has_own_table(*slot, owned, lanes),
                    None => rename.looks_up(successor, services),
                };
            }
            self.0.insert(Arc::clone(topic), rename);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The partition of a table that is to be emptied now. It must have all records before the announcement, which would
    /// add rows again, and no later one, which belongs to another source table.
    pub(crate) fn slot_to_empty(&self, topic: &str, table: &CurrentWriter, assignment: &Assignment) -> Option<Slot> {
        let rename = self.0.get(topic).filter(|rename| rename.is_succeeded)?;
        let [(slot, owned)] = assignment.of_topic(Some(topic))[..] else { return None };

        let is_at_end = owned.next >= owned.replay_end && table.taken_end_offset(slot)? <= rename.gone.offset;
        (is_at_end && !table.is_retired(slot)).then_some(slot)
    }

    /// The report on a table that keeps the rows of a gone one, although they have to be erased within `limit`.
    pub(crate) fn check(
        &self,
        (topic, table): (&str, &Writer),
        limit: Duration,
        services: &Services,
        assignment: &Assignment,
    ) -> Option<Diagnostic> {
        let (slot, gone) = assignment.gone(topic)?;
        let name = table.ident().to_string();

        match self.0.get(topic) {
            Some(_) if table.current().is_some_and(|table| table.is_retired(slot)) => {
                services.context.withdraw_diagnostic(&OLD_TABLE_KEPT, &name);
                None
            }
            // A failure to empty it has its own report. The erasure that follows needs two thirds of the time.
            Some(rename) if rename.is_succeeded || rename.since.elapsed() < limit / 3 => None,
            _ => table.exists().then(|| report(&name, topic, gone)),
        }
    }
}

impl Rename {
    /// Whether the catalog has the table of a topic that this task does not read.
    fn looks_up(&mut self, successor: &str, services: &Services) -> bool {
        // Behind a user's transforms, only a record shows that table's name.
        let settings = &services.settings;
        let Some(name) = table_of_topic(&settings.routing, successor).filter(|_| settings.knows_histories) else {
            return true;
        };

        if self.looked_up_at.is_some_and(|at| at.elapsed() < LOOKUP_PAUSE) {
            return false;
        }
        self.looked_up_at = Some(Instant::now());

        let loaded = services.catalog.read_table(&TableIdent::split(&name));
        loaded.is_ok_and(|loaded| !loaded.metadata.snapshots.is_empty() || is_provisional(&loaded.metadata))
    }
}

/// Ends the reports on the tables whose topics have a source table again. The task must no longer list them.
pub(crate) fn withdraw_reports(lanes: &Lanes, services: &Services, assignment: &mut Assignment) {
    for owned in assignment.values_mut() {
        if std::mem::take(&mut owned.announced.has_returned)
            && services.settings.erasure_limit().is_some()
            && let Some(lane) = lanes.get(&owned.partition.topic)
        {
            services.context.withdraw_diagnostic(&OLD_TABLE_KEPT, &lane.writer.ident().to_string());
        }
    }
}

/// The topic in which this sink gets the rows of a gone table. The table may have been renamed several times.
fn last_successor<'a>(gone: &'a Gone, services: &Services, assignment: &'a Assignment) -> Option<&'a str> {
    let next = |topic: &&'a str| assignment.gone(topic)?.1.successor.as_deref();
    let topics = std::iter::successors(gone.successor.as_deref(), next);

    // The names may form a cycle.
    let last = topics.take(assignment.iter().count() + 1).last()?;
    (next(&last).is_none() && services.settings.subscription.contains(last)).then_some(last)
}

/// Whether this task has committed records of a partition, or created its empty table.
fn has_own_table(slot: Slot, owned: &Owned, lanes: &Lanes) -> bool {
    match lanes.get(&owned.partition.topic).filter(|lane| lane.writer.exists()) {
        Some(lane) => lane.writer.committed_offset(slot).is_some() || lane.writer.is_provisional(),
        None => !owned.table_offsets.is_empty(),
    }
}

fn report(table: &str, topic: &str, gone: &Gone) -> Diagnostic {
    let text = format!(
        "table {table} keeps its rows despite iceberg.maintenance.erase-within-ms, because the source table of topic \
         {topic} was renamed, dropped or excluded, and no delete reaches it. Drop it with its files, and dismiss this report"
    );
    Diagnostic::degraded(text)
        .with_kind(OLD_TABLE_KEPT)
        .with_table(table)
        .with_series(table)
        .with_occurrence(gone.offset.to_string())
}
