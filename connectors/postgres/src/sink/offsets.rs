//! Offsets in a table of the database, written in the transaction of the rows.
//!
//! A row of the table belongs to one owner: whoever gets a partition raises its epoch ([`Ledger::claim`]), and every
//! transaction moves the offsets of its own epoch only ([`Ledger::advance`]), so that one whose partition was taken
//! changes nothing (invariant 8), nor does a session that its own task has given up ([`Ledger::claim_again`]). The
//! committed offsets of the consumer group follow and are never ahead. An update also requires the offset that the task
//! last wrote or read, which detects a restore of the target.

use super::{
    claims::{self, Claim, Claims, SESSION_STEP},
    config::Settings,
    failure::{Failure, fatal},
    naming::TableName,
    schema::quoted,
    session::Session,
};
use crate::{
    error::{Error, Result},
    net::{Dialer, literal},
};
use levada_connector_api::{ConnectorError, OffsetChange, TopicPartition};

/// The offsets of a task's partitions.
#[derive(Debug)]
pub(super) struct Ledger {
    table: TableName,
    connector: String,
    /// What is known of the rows.
    pub state: Claims,
    made: bool,
    /// Whether the table has a column for topics' ids.
    has_ids: bool,
}

fn array<T: ToString>(items: impl Iterator<Item = T>) -> Vec<u8> {
    format!("{{{}}}", items.map(|item| item.to_string()).collect::<Vec<_>>().join(",")).into_bytes()
}

/// Topics have letters, digits, `.`, `_` and `-` only, so quotes around them are enough.
fn topics<'a>(partitions: impl Iterator<Item = &'a TopicPartition>) -> Vec<u8> {
    array(partitions.map(|partition| format!("\"{}\"", partition.topic.replace(['"', '\\'], ""))))
}

impl Ledger {
    /// In the table that the settings name; `None` without exactly-once.
    pub(super) fn new(settings: &Settings, connector: &str) -> std::result::Result<Option<Self>, ConnectorError> {
        let Some(table) = settings.offsets_table_name()? else { return Ok(None) };
        Ok(Some(Self { table, connector: connector.to_owned(), state: Claims::default(), made: false, has_ids: false }))
    }

    async fn make(&mut self, session: &Session) -> Result<()> {
        if self.made {
            return Ok(());
        }
        let sql = format!(
            "CREATE TABLE IF NOT EXISTS {} (connector text NOT NULL, topic text NOT NULL, partition integer NOT NULL, \
             next_offset bigint NOT NULL, epoch bigint NOT NULL, topic_id text, PRIMARY KEY (connector, topic, partition))",
            quoted(&self.table)
        );
        let there = format!("SELECT 1 FROM {} LIMIT 0", quoted(&self.table));
        if session.run("", &there).await.is_err() {
            match session.run(&format!("the table of offsets {} can't be created", self.table), &sql).await {
                // Another task was faster.
                Err(error) if matches!(error.code(), Some("42P07" | "42710" | "23505")) => {}
                other => other?,
            }
        }
        self.has_ids = self.make_ids(session).await;
        self.made = true;
        Ok(())
    }

    /// A table of an earlier version has no column for topics' ids. Where it can't get one, the offsets are kept without.
    async fn make_ids(&self, session: &Session) -> bool {
        let table = quoted(&self.table);
        if session.run("", &format!("SELECT topic_id FROM {table} LIMIT 0")).await.is_ok() {
            return true;
        }
        let action = format!("the table of offsets {} can't get the column topic_id", self.table);
        let sql = format!("ALTER TABLE {table} ADD COLUMN IF NOT EXISTS topic_id text");
        match session.run(&action, &sql).await {
            Ok(()) => true,
            Err(error) => {
                tracing::warn!(
                    connector = self.connector, %error,
                    "a topic that is deleted and recreated will not be noticed; add the column topic_id text yourself"
                );
                false
            }
        }
    }

    /// Claims what came and checks what is held, before anything is written. Partitions that have a stored
    /// offset are given back, each with the offset to read from, whatever the consumer group has. Fails when an offset is of
    /// another topic than the one that has its name now; one that was stored without an id takes that topic's.
    pub(crate) async fn claim(
        &mut self,
        session: &Session,
        topic_id: impl Fn(&str) -> Option<String>,
    ) -> Result<Vec<(TopicPartition, i64)>, Failure> {
        self.make(session).await?;
        if self.state.stale {
            self.claim_again(session).await?;
            self.state.stale = false;
        }
        let mut seeks = Vec::new();
        while let Some(committed) = self.state.unclaimed.last() {
            let at = committed.offset.unwrap_or(0);
            let partition = &committed.partition;
            let id = topic_id(&partition.topic).filter(|_| self.has_ids);
            let (column, value, kept, told) = match &id {
                None => ("", String::new(), "", ""),
                Some(id) => (
                    ", topic_id",
                    format!(", {}", literal(id)),
                    // Nothing was written of a topic at 0.
                    ", topic_id = CASE WHEN o.next_offset = 0 THEN EXCLUDED.topic_id \
                     ELSE coalesce(o.topic_id, EXCLUDED.topic_id) END",
                    ", topic_id",
                ),
            };
            let sql = format!(
                "INSERT INTO {} AS o (connector, topic, partition, next_offset, epoch{column}) \
                 VALUES ({}, {}, {}, {at}, 1{value}) \
                 ON CONFLICT (connector, topic, partition) DO UPDATE SET epoch = o.epoch + 1{kept} \
                 RETURNING next_offset, epoch{told}",
                quoted(&self.table),
                literal(&self.connector),
                literal(&partition.topic),
                partition.partition
            );
            let rows = session
                .rows(&format!("partition {}-{} can't be claimed", partition.topic, partition.partition), &sql)
                .await?;
            let claim = claim_of(rows.first())?;
            let stored = rows.first().filter(|_| id.is_some()).and_then(|row| row.get(2));
            if stored.is_some_and(|stored| Some(stored) != id.as_deref()) {
                return Err(Error::Gap(claims::recreated(&self.table, partition, claim.next, &self.connector)).into());
            }
            seeks.extend(self.state.claimed(claim));
        }
        Ok(seeks)
    }

    /// Claims again what is held: the session before this one may still be at its commit. The statement waits for that
    /// transaction, reads what came of it, and lets nothing more of that session's through. An answer that was lost is no
    /// other's claim: the epoch asked for is the same until one comes.
    ///
    /// The stored offset is ahead if a commit with an unknown outcome succeeded, and behind only if the target has lost commits.
    async fn claim_again(&mut self, session: &Session) -> Result<(), Failure> {
        for (partition, Claim { next, epoch }) in self.state.held.clone() {
            let (table, row, mine) = (quoted(&self.table), self.row(&partition), epoch + SESSION_STEP);
            let sql = format!(
                "UPDATE {table} SET epoch = {mine} WHERE {row} AND epoch IN ({epoch}, {mine}) AND next_offset >= {next} \
                 RETURNING next_offset, epoch"
            );
            let rows = session.rows("offsets can't be claimed again", &sql).await?;
            if rows.is_empty() {
                let stored = self.stored(session, &partition).await?;
                return Err(self.state.conflict(&self.table, &[(&partition, stored)]).into());
            }
            self.state.held.insert(partition, claim_of(rows.first())?);
        }
        Ok(())
    }

    /// The condition for a partition's row.
    fn row(&self, partition: &TopicPartition) -> String {
        let (connector, topic) = (literal(&self.connector), literal(&partition.topic));
        format!("connector = {connector} AND topic = {topic} AND partition = {}", partition.partition)
    }

    /// Reads a partition's row.
    async fn stored(&self, session: &Session, partition: &TopicPartition) -> Result<Option<Claim>> {
        let sql = format!("SELECT next_offset, epoch FROM {} WHERE {}", quoted(&self.table), self.row(partition));
        let rows = session.rows("offsets can't be read", &sql).await?;
        Ok(claim_of(rows.first()).ok())
    }

    /// Moves offsets in the open transaction. Fails if a partition belongs to another task, or if its stored offset is not the
    /// one that this task last wrote or read.
    pub(super) async fn advance(&self, session: &Session, offsets: &[(TopicPartition, i64)]) -> Result<(), Failure> {
        if offsets.is_empty() {
            return Ok(());
        }
        let sql = format!(
            "UPDATE {} AS o SET next_offset = greatest(o.next_offset, s.n) \
             FROM unnest($2::text::text[], $3::text::int[], $4::text::bigint[], $5::text::bigint[], $6::text::bigint[]) \
             AS s(t, p, n, e, known) \
             WHERE o.connector = $1::text AND o.topic = s.t AND o.partition = s.p AND o.epoch = s.e \
             AND o.next_offset = s.known",
            quoted(&self.table)
        );
        let held = |partition: &TopicPartition| {
            self.state.held.get(partition).copied().unwrap_or(Claim { next: -1, epoch: -1 })
        };
        let parameters = [
            self.connector.clone().into_bytes(),
            topics(offsets.iter().map(|(partition, _)| partition)),
            array(offsets.iter().map(|(partition, _)| partition.partition)),
            array(offsets.iter().map(|(_, next)| next)),
            array(offsets.iter().map(|(partition, _)| held(partition).epoch)),
            array(offsets.iter().map(|(partition, _)| held(partition).next)),
        ];
        let moved = session.execute("offsets can't be stored", &sql, &parameters).await?;
        if moved as usize != offsets.len() {
            let mut rows = Vec::new();
            for (partition, _) in offsets {
                rows.push((partition, self.stored(session, partition).await?));
            }
            return Err(self.state.conflict(&self.table, &rows).into());
        }
        Ok(())
    }
}

fn claim_of(row: Option<&tokio_postgres::SimpleQueryRow>) -> Result<Claim> {
    let number = |at: usize| row.and_then(|row| row.get(at)).and_then(|text| text.parse().ok());
    match (number(0), number(1)) {
        (Some(next), Some(epoch)) => Ok(Claim { next, epoch }),
        _ => Err(Error::Gap(
            "the table of offsets has lost the row of a partition of this task; restart the task".to_owned(),
        )),
    }
}

/// Changes stored offsets as a request asks; `None` removes one, and no change at all removes all. Called while no task runs.
pub(crate) fn alter(
    settings: Settings,
    connector: &str,
    changes: &[OffsetChange],
) -> std::result::Result<(), ConnectorError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| ConnectorError::retriable("no runtime can be started").caused_by(error))?;
    let Some(mut ledger) = Ledger::new(&settings, connector)? else { return Ok(()) };
    let changed = runtime.block_on(async {
        let dialer = Dialer::new(&settings.connection)?;
        let session = Session::connect(&settings, &dialer).await?;
        ledger.make(&session).await?;
        // An offset that somebody sets is of the topic that has the name now.
        let forget = if ledger.has_ids { ", topic_id = NULL" } else { "" };
        let mut statements = vec!["BEGIN".to_owned()];
        if changes.is_empty() {
            let table = quoted(&ledger.table);
            statements.push(format!("DELETE FROM {table} WHERE connector = {}", literal(connector)));
        }
        for (topic, number, next) in changes.iter().map(claims::change) {
            let (table, connector) = (quoted(&ledger.table), literal(connector));
            statements.push(match next {
                Some(next) => format!(
                    "INSERT INTO {table} AS o (connector, topic, partition, next_offset, epoch) \
                     VALUES ({connector}, {}, {number}, {next}, 1) ON CONFLICT (connector, topic, partition) \
                     DO UPDATE SET next_offset = EXCLUDED.next_offset, epoch = o.epoch + 1{forget}",
                    literal(topic)
                ),
                None => format!(
                    "DELETE FROM {table} WHERE connector = {connector} AND topic = {} AND partition = {number}",
                    literal(topic)
                ),
            });
        }
        statements.push("COMMIT".to_owned());
        session.run("the table of offsets can't be changed", &statements.join(";")).await
    });
    changed.map_err(|error| fatal(error, settings.keys.user))
}
