//! Keeps the tables of a mirror in its publication, each with a replica identity that lets a sink find its rows.
//!
//! The server rejects updates and deletes on a published table without one. So a table gets `REPLICA IDENTITY FULL` before it is
//! published, and as soon as it loses its key, even if it is no longer captured.

use super::published::Published;
use crate::{
    catalog::{self, Identification, Publication, TableId},
    cdc::settings::Settings,
    config::{GuardrailAction, PublicationMode},
    doctor,
    error::{Error, Result},
    filter::Filters,
    mask::Masks,
    net::Sql,
};
use levada_connector_api::{Diagnostic, ErrorKind};
use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};
use tokio::time::Instant;

/// How long a statement waits for a lock, in milliseconds. The application's queries queue behind it meanwhile.
const LOCK_TIMEOUT_MS: u32 = 300;
/// The pauses after a statement that timed out, and after one that the server rejected.
const LOCKED_RETRY: Duration = Duration::from_secs(2);
const REJECTED_RETRY: Duration = Duration::from_secs(5);
/// The maximum number of tables that are named in the connector's health.
const MAX_PROBLEMS: usize = 20;

/// Whether another of `tables` has the same `schema.name`, so that both would feed one copy.
fn has_namesake(id: &TableId, tables: &HashMap<u32, TableId>) -> bool {
    (id.schema.contains('.') || id.name.contains('.'))
        && tables.values().any(|other| other != id && other.to_string() == id.to_string())
}

/// The tables that could not be enrolled.
pub(crate) struct Enrollment {
    filters: Filters,
    masks: Masks,
    /// When each is retried, and its problem. A single lock timeout is none.
    failed: HashMap<u32, (Instant, Option<String>)>,
}

impl Enrollment {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self { filters: settings.config.filters(), masks: Masks::new(&settings.raw), failed: HashMap::new() }
    }

    /// Whether no table waits for another attempt.
    pub(crate) fn is_complete(&self) -> bool {
        self.failed.is_empty()
    }

    /// Sets the missing replica identities, and adds the captured tables to a `filtered` publication. `now` is what it has.
    pub(crate) async fn enroll(&mut self, settings: &Settings, sql: &Sql, version: u32, now: &Published) -> Result<()> {
        let (config, signals) = (&settings.config, settings.config.snapshot.source_table());
        let publication = Publication::new(&config.streaming);
        let mut captured: HashMap<_, _> = publication.candidates(sql, version).await?.into_iter().collect();
        captured.retain(|_, id| self.filters.table(&id.schema, &id.name) || signals.as_ref() == Some(id));
        let abandoned = self.abandoned(settings, sql, version).await?;
        captured.extend(abandoned.clone());
        let max = usize::try_from(config.capture.max_tables).ok();
        let max = max.filter(|max| *max > 0 && config.capture.max_tables_action == GuardrailAction::Fail);
        let (mut earlier, mut count) =
            (std::mem::take(&mut self.failed), now.tables().map_or(0, |tables| tables.len()));
        for table in catalog::identifications(sql, captured.keys().copied()).await? {
            let Some(id) = captured.get(&table.oid) else { continue };
            let is_missing = signals.as_ref() != Some(id)
                && !abandoned.contains_key(&table.oid)
                && now.tables().is_some_and(|tables| !tables.contains_key(&table.oid));
            let adds = is_missing && config.streaming.publication_mode == PublicationMode::Filtered;
            let mut statements = self.identities_to_set(&table, id);
            let obstacle = if adds && has_namesake(id, &captured) {
                Some("another table has the same qualified name, because of a dot in it; rename one".to_owned())
            } else if table.has_virtual && !statements.is_empty() {
                Some("it has no usable key and a virtual generated column; give it a primary key".to_owned())
            } else {
                max.filter(|max| adds && count >= *max)
                    .map(|max| format!("guardrail.collections.max={max} are captured"))
            };
            let cause = if statements.is_empty() || is_missing {
                "is not mirrored"
            } else {
                "has no usable key, so it is not mirrored, and the server may reject its UPDATEs and DELETEs"
            };
            statements.extend(adds.then(|| publication.adding_only(id)));
            let failure = match (earlier.remove(&table.oid), obstacle) {
                _ if statements.is_empty() => continue,
                (_, Some(obstacle)) => (Instant::now(), Some(format!("table {id} is not mirrored: {obstacle}"))),
                (Some(failure), None) if failure.0 > Instant::now() => failure,
                (earlier, None) => {
                    let statements = statements.join("; ");
                    let limited = format!("SET LOCAL lock_timeout = {LOCK_TIMEOUT_MS}; {statements}");
                    match sql.execute(&format!("table {id} {cause}"), &limited).await {
                        Ok(()) => {
                            tracing::info!(connector = settings.context.connector(), "ran: {statements}");
                            count += usize::from(adds);
                            continue;
                        }
                        Err(error @ Error::Server { .. }) => {
                            let is_transient = error.kind() == ErrorKind::Retriable;
                            let text = format!("{error}. Run as its owner: {statements};");
                            let pause = if is_transient { LOCKED_RETRY } else { REJECTED_RETRY };
                            (Instant::now() + pause, (!is_transient || earlier.is_some()).then_some(text))
                        }
                        Err(error) => return Err(error),
                    }
                }
            };
            self.failed.insert(table.oid, failure);
        }
        let mut problems: Vec<_> = self.failed.values().filter_map(|(_, text)| text.as_deref()).collect();
        problems.sort_unstable();
        settings
            .problems
            .set("enrollment", problems.into_iter().take(MAX_PROBLEMS).map(Diagnostic::degraded).collect());
        let unlogged = doctor::unlogged(sql, &self.filters).await?.into_iter().take(MAX_PROBLEMS);
        let problem = |(text, is_copied)| if is_copied { Diagnostic::degraded(text) } else { Diagnostic::note(text) };
        settings.problems.set("unlogged tables", unlogged.map(problem).collect());
        Ok(())
    }

    /// The tables in a `filtered` publication that are no longer captured, and whose updates the server rejects.
    async fn abandoned(&self, settings: &Settings, sql: &Sql, version: u32) -> Result<HashMap<u32, TableId>> {
        let streaming = &settings.config.streaming;
        if streaming.publication_mode != PublicationMode::Filtered {
            return Ok(HashMap::new());
        }
        let mut tables = catalog::unidentified(sql, &streaming.publication_name).await?;
        tables.retain(|_, id| !self.filters.table(&id.schema, &id.name));
        if !tables.is_empty() {
            let publication = Publication::new(streaming);
            let is_filtered = publication.state(sql, version).await?.is_some_and(|state| !state.all_tables);
            let published: BTreeSet<_> = publication.tables(sql, version).await?.into_iter().collect();
            tables.retain(|_, id| is_filtered && published.contains(id));
        }
        Ok(tables)
    }

    fn identities_to_set(&self, table: &Identification, id: &TableId) -> Vec<String> {
        let key = table.key(|column| self.filters.leaves_intact(&self.masks, &id.schema, &id.name, column));
        table
            .lacking(key)
            .iter()
            .map(|part| format!("ALTER TABLE ONLY {} REPLICA IDENTITY FULL", part.quoted()))
            .collect()
    }
}
