//! Adds tables that are made, and partitions that are attached, to a `filtered` publication while the task runs. Their changes
//! come from then on. A table is not added if the role may not do that, or if its users could not change its rows afterwards; the
//! operator then gets the SQL to run.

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
use levada_connector_api::{ErrorKind, Problem};
use std::{collections::HashMap, time::Duration};
use tokio::time::Instant;

/// Time after which a table that was refused is tried again, whoever owns it.
const AGAIN: Duration = Duration::from_secs(300);
/// Tables that are named in the connector's health.
const MOST_PROBLEMS: usize = 20;

/// What is known of the tables that are not published.
#[derive(Debug)]
pub(super) struct NewTables {
    publication: Publication,
    /// Whether the publication is a `filtered` one.
    filtered: bool,
    /// Tables that could not be added, by number.
    refused: HashMap<u32, Refused>,
}

/// A table that could not be added.
#[derive(Debug)]
struct Refused {
    /// The warning about it.
    text: String,
    /// Who owned it then.
    owner: Option<u32>,
    at: Instant,
    /// Whether its changes are streamed all the same, through the partitioned table above it.
    is_streamed: bool,
}

impl NewTables {
    /// As the configuration says.
    pub(super) fn new(settings: &Settings) -> Self {
        let config = &settings.config;
        Self {
            publication: Publication::new(&config.streaming),
            filtered: config.streaming.publication_mode == PublicationMode::Filtered,
            refused: HashMap::new(),
        }
    }

    /// Whether anything is to be followed: a publication of all tables has them, and one that is not there yet is made with
    /// them.
    pub(super) fn follows(&self, now: &Published) -> bool {
        self.filtered && now.tables().is_some()
    }

    /// Adds the captured tables that are not published, by what was seen `now`.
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
        self.refused.retain(|oid, _| missing.iter().any(|(missing, _)| missing == oid));
        if !missing.is_empty() {
            self.add(settings, sql, now, &missing, published.len()).await?;
        }
        let problems = self.refused.values().filter(|refused| !refused.is_streamed);
        let mut problems: Vec<_> = problems.map(|refused| refused.text.as_str()).collect();
        problems.sort_unstable();
        problems.truncate(MOST_PROBLEMS);
        settings.problems.set("new tables", problems.into_iter().map(Problem::degraded).collect());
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
        let mut room = room(settings, published);
        for (oid, id) in missing.iter().copied() {
            let owner = owners.get(oid).copied();
            let is_streamed = now.is_by_root(*oid);
            if unidentified.contains_key(oid) && !identified(settings, sql, id).await {
                self.refuse(settings, *oid, self.unidentified(id), owner, is_streamed);
                continue;
            }
            if self.refused.get(oid).is_some_and(|refused| !refused.is_due(owner, &self.unidentified(id))) {
                continue;
            }
            if room == 0 && !is_streamed {
                let most = settings.config.capture.max_tables;
                let text = format!("table {id} is not added: guardrail.collections.max={most} are captured");
                self.refuse(settings, *oid, text, owner, is_streamed);
                continue;
            }
            match self.publication.add(sql, id).await {
                // Its changes are streamed already, and now they still are after it is detached.
                Ok(()) if is_streamed => drop(self.refused.remove(oid)),
                Ok(()) => {
                    room -= 1;
                    self.refused.remove(oid);
                    settings.context.warn(&format!(
                        "table {id} is new and was added to publication {}: its changes are captured from now on. \
                         To read its existing rows, send a signal: execute-snapshot with data-collections \
                         [\"{id}\"]",
                        self.publication.name()
                    ));
                }
                Err(error) if is_streamed => {
                    let (text, at) = (error.to_string(), Instant::now());
                    self.refused.insert(*oid, Refused { text, owner, at, is_streamed });
                }
                Err(error @ Error::Server { .. }) if error.kind() != ErrorKind::Retriable => {
                    let adding = self.publication.adding(id);
                    let text = format!(
                        "table {id} is new and its rows are not captured: {error}. Run as its owner: {adding};"
                    );
                    self.refuse(settings, *oid, text, owner, is_streamed);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The warning about a table whose users could not change its rows once it is published.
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

    /// Notes a table for a later try. Warns if the reason is new, unless the table is streamed all the same.
    fn refuse(&mut self, settings: &Settings, oid: u32, text: String, owner: Option<u32>, is_streamed: bool) {
        if !is_streamed && self.refused.get(&oid).is_none_or(|refused| refused.text != text) {
            settings.context.warn(&text);
        }
        self.refused.insert(oid, Refused { text, owner, at: Instant::now(), is_streamed });
    }
}

impl Refused {
    /// Whether another try may end differently; `unidentified` is the warning that no longer holds: the table has an identity now.
    fn is_due(&self, owner: Option<u32>, unidentified: &str) -> bool {
        self.owner != owner || self.text == unidentified || self.at.elapsed() >= AGAIN
    }
}

/// Tables that may still be added.
fn room(settings: &Settings, published: usize) -> usize {
    let config = &settings.config.capture;
    match usize::try_from(config.max_tables) {
        Ok(most) if most > 0 && config.max_tables_action == GuardrailAction::Fail => most.saturating_sub(published),
        _ => usize::MAX,
    }
}

/// Whether `replica.identity.autoset.values` gives a table an identity, which is done here.
async fn identified(settings: &Settings, sql: &Sql, id: &TableId) -> bool {
    set_replica_identities(&settings.config, sql, &[id]).await.unwrap_or_else(|error| {
        tracing::info!(%error, "a new table has no replica identity");
        false
    })
}
