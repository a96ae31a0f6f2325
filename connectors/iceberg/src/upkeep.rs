//! The work that a task's tables need even without records: erasure, and removing the columns that a source has lost.

use crate::{
    assignment::Assignment,
    config::{Mode, NO_ERASURE, Settings},
    erasure::FailedErasure,
    error::Failure,
    gone_tables,
    kinds::ERASURE_OVERDUE,
    lane::Lanes,
    table::{Maintainer, Services, Writer},
    written_tables,
};
use levada_connector_api::Diagnostic;
use levada_iceberg::catalog::TableIdent;
use levada_table_format::calls::EndpointFault;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

/// The memory for the keys of all running reads (invariant 9).
const LOADED_KEYS_BYTES: usize = 32 << 20;
const SEARCH_RETRY: Duration = Duration::from_secs(60);
const REMOVAL_RETRY: Duration = Duration::from_secs(30);

/// The state of that work in one task.
#[derive(Default)]
pub(crate) struct Upkeep {
    /// The tables of the topics that have no lane, because only a record shows their names after a user's
    /// transforms. They take no records.
    idle: BTreeMap<Arc<str>, Vec<Writer>>,
    /// With the time of the last attempt.
    failed_search: Option<(Instant, FailedErasure)>,
    /// The tables whose outdated rows could not be removed, each with the time of that attempt.
    failed_removals: BTreeMap<TableIdent, (Instant, Diagnostic)>,
    /// The reports on the tables that no delete reaches.
    gone: Vec<Diagnostic>,
}

impl Upkeep {
    pub(crate) fn run(
        &mut self,
        lanes: &mut Lanes,
        maintainer: &mut Maintainer,
        services: &Services,
        assignment: &Assignment,
    ) {
        if services.settings.keys.mode() == Mode::Current {
            follow_sources(lanes, services, assignment);
        }

        let Some(limit) = services.settings.erasure_limit() else { return };
        if services.settings.keys.mode().is_change_log() {
            self.search_idle(lanes, services, assignment);
            self.remove_outdated_rows(lanes, limit, services, assignment);
        }

        let idle = self.idle.iter().flat_map(|(topic, tables)| tables.iter().map(move |table| (&**topic, table)));
        let tables = lanes.iter().map(|(topic, lane)| (&**topic, &lane.writer)).chain(idle);
        for (_, table) in tables.clone() {
            table.erase_within(limit, maintainer);
        }
        self.gone = tables.filter_map(|(topic, table)| gone_tables::report(topic, table, assignment)).collect();
    }

    /// Publishes the refills that will never begin. A failure stops that table, as that of a commit would.
    pub(crate) fn end_vain_waits(lanes: &mut Lanes, services: &Services, assignment: &Assignment) {
        for (topic, lane) in lanes {
            // The record that has opened the refill may not have reported its gap yet.
            let is_writing =
                || lane.outage.is_none() && !lane.is_skipping() && !assignment.of_topic(Some(topic)).is_empty();
            if !lane.writer.is_staging() || !is_writing() || !lane.writer.awaits_truncation_in_vain(services) {
                continue;
            }

            let started = Instant::now();
            if let Err(failure) = lane.writer.publish_early(services, assignment) {
                lane.fail(failure.of_table(lane.writer.ident()), started, services);
            }
        }
    }

    pub(crate) fn notes(&self, settings: &Settings) -> impl Iterator<Item = Diagnostic> {
        let unremoved = self.failed_removals.values().map(|(_, report)| report);
        self.gone.iter().chain(unremoved).cloned().chain(self.overdue_erasure(settings))
    }

    /// Finds the tables without a lane.
    fn search_idle(&mut self, lanes: &Lanes, services: &Services, assignment: &Assignment) {
        if self.failed_search.as_ref().is_some_and(|(at, _)| at.elapsed() < SEARCH_RETRY) {
            return;
        }

        let earlier = self.failed_search.take().map(|(_, failed)| failed);
        self.failed_search = self.find_idle(lanes, services, assignment).err().map(|failure| {
            let now = Instant::now();
            (now, FailedErasure::after(earlier, failure.of_table("of an idle topic").message, now))
        });
    }

    /// Takes from readers the rows that a refill has kept for too long.
    fn remove_outdated_rows(
        &mut self,
        lanes: &mut Lanes,
        limit: Duration,
        services: &Services,
        assignment: &Assignment,
    ) {
        let settings = &services.settings;
        let mut earlier_failures = std::mem::take(&mut self.failed_removals);
        let started = Instant::now();

        let idle = self.idle.iter_mut().flat_map(|(topic, tables)| tables.iter_mut().map(move |table| (topic, table)));
        for (topic, table) in lanes.iter_mut().map(|(topic, lane)| (topic, &mut lane.writer)).chain(idle) {
            // A lane outlives its partition, and then belongs to another task.
            if !table.delays_erasure(limit) || assignment.of_topic(Some(topic)).is_empty() {
                continue;
            }

            let earlier = earlier_failures.remove(table.ident());
            let is_late = started.elapsed() > settings.keys.commit_timeout || services.context.cancelled();
            if is_late || earlier.as_ref().is_some_and(|(at, _)| at.elapsed() < REMOVAL_RETRY) {
                self.failed_removals.extend(earlier.map(|failed| (table.ident().clone(), failed)));
                continue;
            }

            if let Err(failure) = table.publish_early(services, assignment) {
                let report = unremoved(&failure.of_table(table.ident()).message);
                self.failed_removals.insert(table.ident().clone(), (Instant::now(), report));
            }
        }
    }

    fn overdue_erasure(&self, settings: &Settings) -> Option<Diagnostic> {
        if settings.keys.erase_within_ms.is_some() && settings.catalog.is_s3_tables() {
            return Some(Diagnostic::degraded(NO_ERASURE).with_kind(ERASURE_OVERDUE));
        }

        let (_, failed) = self.failed_search.as_ref()?;
        Some(failed.report(settings.erasure_limit()?, Instant::now()))
    }

    fn find_idle(&mut self, lanes: &Lanes, services: &Services, assignment: &Assignment) -> Result<(), Failure> {
        let mut wanted: Vec<_> = assignment.iter().map(|(_, owned)| owned).collect();
        wanted.retain(|owned| !owned.table_offsets.is_empty() && !lanes.contains_key(&owned.partition.topic));

        let topics: BTreeSet<_> = wanted.iter().map(|owned| &owned.partition.topic).collect();
        self.idle.retain(|topic, _| topics.contains(topic));

        wanted.retain(|owned| !self.idle.contains_key(&owned.partition.topic));
        if wanted.is_empty() {
            return Ok(());
        }

        for owned in &wanted {
            services.directory.lock().refresh_for(&owned.partition.topic);
        }
        let listed = written_tables::list(wanted.iter().flat_map(|owned| owned.table_offsets.keys()), services)?;

        // One table's failure must not keep the others from being erased.
        let mut outcome = Ok(());
        for owned in wanted {
            let topic = &owned.partition.topic;
            let idents = owned.table_offsets.keys().filter_map(|fingerprint| listed.get(fingerprint));
            let mut tables: Vec<_> = idents.map(|ident| Writer::of_topic(topic, ident.clone(), services)).collect();

            match tables.iter_mut().try_for_each(|table| table.load(services, assignment)) {
                Ok(()) => {
                    tables.iter_mut().for_each(Writer::release_metadata);
                    self.idle.insert(Arc::clone(topic), tables);
                }
                Err(failure) => outcome = Err(failure),
            }
        }
        outcome
    }
}

fn follow_sources(lanes: &mut Lanes, services: &Services, assignment: &Assignment) {
    let keys = &services.settings.keys;
    let started = Instant::now();
    let mut budget_bytes = LOADED_KEYS_BYTES;
    for (topic, lane) in lanes {
        let Some(table) = lane.writer.current_mut() else { continue };

        // A lane outlives its partition, and then belongs to another task.
        let is_writing = lane.outage.is_none() && !assignment.of_topic(Some(topic)).is_empty();
        if is_writing && started.elapsed() <= keys.commit_timeout && !services.context.cancelled() {
            table.drop_former_columns(services, assignment);
        }

        table.report_loss();
        table.limit_loaded_keys(&mut budget_bytes, started);
    }
}

fn unremoved(error: &str) -> Diagnostic {
    let text = format!("a table keeps rows that its source no longer has, until this error ends: {error}");
    EndpointFault::Maintenance.mark(Diagnostic::degraded(text)).with_kind(ERASURE_OVERDUE)
}
