//! Adds new tables and newly attached partitions to a `filtered` publication while the task runs. Their changes are
//! streamed from then on. A table is not added if the role lacks the permission, or if that would make its UPDATEs and
//! DELETEs fail. The operator then gets the SQL to run.

use crate::{
    catalog::{self, Publication, TableId},
    cdc::{
        server::{Published, set_replica_identities},
        settings::Settings,
    },
    config::{GuardrailAction, PublicationMode},
    error::{Error, Result},
    net::Sql,
};
use levada_connector_api::{Diagnostic, ErrorKind};
use std::{collections::HashMap, time::Duration};
use tokio::time::Instant;

/// The time after which a rejected table is retried even if its owner is unchanged.
const RETRY_INTERVAL: Duration = Duration::from_secs(300);
/// The maximum number of tables that are named in the connector's health.
const MAX_PROBLEMS: usize = 20;

/// What is known of the tables that are not published.
#[derive(Debug)]
pub(super) struct NewTables {
    publication: Publication,
    /// Whether the publication is a `filtered` one.
    filtered: bool,
    /// The tables that could not be added, by OID.
    rejected: HashMap<u32, Rejected>,
}

/// A table that could not be added.
#[derive(Debug)]
struct Rejected {
    /// The warning about it.
    text: String,
    /// Who owned it then.
    owner: Option<u32>,
    at: Instant,
    /// Whether its changes are streamed anyway, through its partitioned ancestor.
    is_streamed: bool,
}

impl NewTables {
    pub(super) fn new(settings: &Settings) -> Self {
        let config = &settings.config;
        Self {
            publication: Publication::new(&config.streaming),
            filtered: config.streaming.publication_mode == PublicationMode::Filtered,
            rejected: HashMap::new(),
        }
    }

    /// Whether new tables have to be added. A publication of all tables includes them, and a missing one will be
    /// created with them.
    pub(super) fn follows(&self, now: &Published) -> bool {
        self.filtered && now.tables().is_some()
    }

    /// Adds the captured tables that `now` lacks.
    pub(super) async fn follow(
        &mut self,
        settings: &Settings,
        sql: &Sql,
        now: &Published,
        captured: &[(u32, TableId)],
    ) -> Result<()> {
        let Some(published) = now.tables() else { return Ok(()) };
        let missing: Vec<_> =
            captured.iter().filter(|(oid, _)| !published.contains_key(oid) || now.is_by_root(*oid)).collect();
        self.rejected.retain(|oid, _| missing.iter().any(|(missing, _)| missing == oid));
        if !missing.is_empty() {
            self.add(settings, sql, now, &missing, published.len()).await?;
        }
        let problems = self.rejected.values().filter(|rejected| !rejected.is_streamed);
        let mut problems: Vec<_> = problems.map(|rejected| rejected.text.as_str()).collect();
        problems.sort_unstable();
        problems.truncate(MAX_PROBLEMS);
        settings.problems.set("new tables", problems.into_iter().map(Diagnostic::degraded).collect());
        Ok(())
    }

    async fn add(
        &mut self,
        settings: &Settings,
        sql: &Sql,
        now: &Published,
        missing: &[&(u32, TableId)],
        published: usize,
    ) -> Result<()> {
        let owners = catalog::owners(sql, &missing.iter().map(|(oid, _)| *oid).collect::<Vec<_>>()).await?;
        let unidentified = catalog::unidentified(sql, self.publication.name()).await?;
        let mut remaining_capacity = remaining_capacity(settings, published);
        for (oid, id) in missing.iter().copied() {
            let owner = owners.get(oid).copied();
            let is_streamed = now.is_by_root(*oid);
            if unidentified.contains_key(oid) && !identified(settings, sql, id).await {
                self.reject(settings, *oid, self.unidentified(id), owner, is_streamed);
                continue;
            }
            if self.rejected.get(oid).is_some_and(|rejected| !rejected.is_due(owner, &self.unidentified(id))) {
                continue;
            }
            if remaining_capacity == 0 && !is_streamed {
                let max = settings.config.capture.max_tables;
                let text = format!("table {id} is not added: guardrail.collections.max={max} are captured");
                self.reject(settings, *oid, text, owner, is_streamed);
                continue;
            }
            match self.publication.add(sql, id).await {
                // The partition was already streamed through its ancestor. It now stays published even if it is
                // detached.
                Ok(()) if is_streamed => drop(self.rejected.remove(oid)),
                Ok(()) => {
                    remaining_capacity -= 1;
                    self.rejected.remove(oid);
                    settings.context.warn(&format!(
                        "table {id} is new and was added to publication {}: its changes are captured from now on. \
                         To read its existing rows, send a signal: execute-snapshot with data-collections \
                         [\"{id}\"]",
                        self.publication.name()
                    ));
                }
                Err(error) if is_streamed => {
                    let (text, at) = (error.to_string(), Instant::now());
                    self.rejected.insert(*oid, Rejected { text, owner, at, is_streamed });
                }
                Err(error @ Error::Server { .. }) if error.kind() != ErrorKind::Retriable => {
                    let adding = self.publication.adding(id);
                    let text = format!(
                        "table {id} is new and its rows are not captured: {error}. Run as its owner: {adding};"
                    );
                    self.reject(settings, *oid, text, owner, is_streamed);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The warning about a table whose UPDATEs and DELETEs would fail once it is published.
    fn unidentified(&self, id: &TableId) -> String {
        format!(
            "table {id} is not in publication {}, and its rows are not captured: it has neither a primary key nor \
             another replica identity, so that the server would reject every UPDATE and DELETE on it. Run as its \
             owner: ALTER TABLE {} REPLICA IDENTITY FULL; it is added then. Where its rows are only ever inserted, \
             run: {};",
            self.publication.name(),
            id.quoted(),
            self.publication.adding(id)
        )
    }

    /// Records a table for a later retry. Warns if the reason is new, unless the table is streamed anyway.
    fn reject(&mut self, settings: &Settings, oid: u32, text: String, owner: Option<u32>, is_streamed: bool) {
        if !is_streamed && self.rejected.get(&oid).is_none_or(|rejected| rejected.text != text) {
            settings.context.warn(&text);
        }
        self.rejected.insert(oid, Rejected { text, owner, at: Instant::now(), is_streamed });
    }
}

impl Rejected {
    /// Whether a retry may have a different result. `unidentified` is the warning for a missing replica identity. If
    /// that was the reason, the retry is due, because the table now has one.
    fn is_due(&self, owner: Option<u32>, unidentified: &str) -> bool {
        self.owner != owner || self.text == unidentified || self.at.elapsed() >= RETRY_INTERVAL
    }
}

/// How many more tables may be added.
fn remaining_capacity(settings: &Settings, published: usize) -> usize {
    let config = &settings.config.capture;
    match usize::try_from(config.max_tables) {
        Ok(max) if max > 0 && config.max_tables_action == GuardrailAction::Fail => max.saturating_sub(published),
        _ => usize::MAX,
    }
}

/// Applies `replica.identity.autoset.values` to a table, and returns whether that set its replica identity.
async fn identified(settings: &Settings, sql: &Sql, id: &TableId) -> bool {
    set_replica_identities(&settings.config, sql, &[id]).await.unwrap_or_else(|error| {
        tracing::info!(%error, "a new table has no replica identity");
        false
    })
}
