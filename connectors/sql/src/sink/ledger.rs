//! The table of offsets, which is written in the transaction of the rows (`exactly.once.mode=transaction`).
//!
//! Claiming a partition raises the epoch of its row, and a transaction moves only offsets of its own epoch. So a task that has
//! lost a partition writes nothing (invariant 8), and neither does a connection that its task has abandoned. An update also
//! requires the offset that the task last wrote or read, which detects a restore of the target.

use super::ddl;
use crate::{
    catalog,
    connection::{Connection, Row},
    error::{Error, Result},
    literal,
};
use levada_connector_api::{ConnectorError, OffsetChange, SinkTaskContext, TopicPartition};
use levada_connector_kit::jdbc::{
    Backend,
    sink::{
        Settings,
        claims::{self, Claim, Claims, SESSION_STEP},
        naming::TableName,
    },
};

const KEY: &str = "exactly.once.table";

pub(super) struct Ledger {
    table: TableName,
    /// The table's name in SQL.
    sql: String,
    connector: String,
    backend: Backend,
    exists: bool,
    pub state: Claims,
}

impl Ledger {
    /// `None` without exactly-once.
    pub(super) fn new(settings: &Settings, connector: &str) -> Result<Option<Self>> {
        let Some(table) = settings.offsets_table_name()? else { return Ok(None) };
        let (backend, connector) = (settings.url.backend, connector.to_owned());
        Ok(Some(Self {
            sql: catalog::quoted(backend, &table),
            table,
            connector,
            backend,
            exists: false,
            state: Claims::default(),
        }))
    }

    async fn create(&mut self, connection: &mut Connection) -> Result<()> {
        // Looked up first, because a user who may not create tables gets an error even from IF NOT EXISTS.
        if !self.exists && catalog::load(connection, &self.table, KEY).await?.is_none() {
            let name = format!("VARCHAR(255){} NOT NULL", ddl::exact_collation(connection.backend));
            let columns = format!(
                "connector {name}, topic {name}, `partition` INT NOT NULL, next_offset BIGINT NOT NULL, epoch BIGINT NOT NULL, \
                 topic_id VARCHAR(255)"
            );
            let sql =
                ddl::create_table(self.backend, &self.sql, &[&columns], &["connector, topic, `partition`".to_owned()]);
            connection.run(&format!("the table of offsets {} cannot be created", self.table), sql).await?;
        }
        self.exists = true;
        Ok(())
    }

    /// The condition for a partition's row.
    fn row(&self, topic: &str, partition: i64) -> String {
        let (connector, topic) = (literal::string(self.backend, &self.connector), literal::string(self.backend, topic));
        format!("connector = {connector} AND topic = {topic} AND `partition` = {partition}")
    }

    /// Inserts a row at `next`, or raises the epoch of the existing one and applies `changes`.
    fn upsert(&self, topic: &str, partition: i64, next: i64, changes: &str) -> String {
        let (connector, topic) = (literal::string(self.backend, &self.connector), literal::string(self.backend, topic));
        let clause =
            if self.backend == Backend::Sqlite { "ON CONFLICT DO UPDATE SET" } else { "ON DUPLICATE KEY UPDATE" };
        format!(
            "INSERT INTO {} (connector, topic, `partition`, next_offset, epoch) VALUES ({connector}, {topic}, {partition}, {next}, 1) \
             {clause} epoch = epoch + 1{changes}",
            self.sql
        )
    }

    /// Claims new partitions and seeks to their stored offsets. After a lost connection, also reads what its last commit did.
    pub(super) async fn claim(&mut self, connection: &mut Connection, context: &dyn SinkTaskContext) -> Result<()> {
        self.create(connection).await?;
        if self.state.stale {
            self.claim_again(connection).await?;
            self.state.stale = false;
        }
        while let Some(committed) = self.state.unclaimed.last() {
            let partition = committed.partition.clone();
            let (topic, number) = (&partition.topic, i64::from(partition.partition));
            let (table, row, id) = (&self.sql, self.row(topic, number), context.topic_id(topic));
            let action = format!("partition {topic}-{number} cannot be claimed");
            connection.begin().await?;
            connection.run(&action, self.upsert(topic, number, committed.offset.unwrap_or(0), "")).await?;
            if let Some(id) = &id {
                // Nothing was written of a topic at 0.
                let id = literal::string(self.backend, id);
                connection
                    .run(
                        &action,
                        format!(
                            "UPDATE {table} SET topic_id = {id} WHERE {row} AND (next_offset = 0 OR topic_id IS NULL)"
                        ),
                    )
                    .await?;
            }
            let rows = connection
                .rows(&action, format!("SELECT next_offset, epoch, topic_id FROM {table} WHERE {row}"))
                .await?;
            connection.run(&action, "COMMIT").await?;
            let claim = claim_of(&rows).ok_or_else(|| {
                fatal("the table of offsets has lost the row of a partition of this task; restart the task")
            })?;
            if id.is_some_and(|id| rows.iter().any(|row| row.text(2) != id)) {
                return Err(fatal(claims::recreated(&self.table, &partition, claim.next, &self.connector)));
            }
            if let Some((partition, next)) = self.state.claimed(claim) {
                context.seek(&partition, next)?;
            }
        }
        Ok(())
    }

    /// The update waits for a transaction of the former connection, and then fences it. It asks for the same epoch until a
    /// response arrives, so that a lost response does not look like another task's claim. The stored offset is ahead if a commit
    /// with an unknown outcome succeeded, and behind only if the target has lost commits.
    async fn claim_again(&mut self, connection: &mut Connection) -> Result<()> {
        const ACTION: &str = "offsets cannot be claimed again";
        for (partition, Claim { next, epoch }) in self.state.held.clone() {
            let (table, row, mine) =
                (&self.sql, self.row(&partition.topic, partition.partition.into()), epoch + SESSION_STEP);
            connection
                .run(
                    ACTION,
                    format!(
                        "UPDATE {table} SET epoch = {mine} WHERE {row} AND epoch = {epoch} AND next_offset >= {next}"
                    ),
                )
                .await?;
            let stored = self.stored(connection, &partition).await?;
            let Some(claim) = stored.filter(|claim| claim.epoch == mine && claim.next >= next) else {
                return Err(self.state.conflict(&self.table, &[(&partition, stored)]).into());
            };
            self.state.held.insert(partition, claim);
        }
        Ok(())
    }

    /// Reads a partition's row.
    async fn stored(&self, connection: &mut Connection, partition: &TopicPartition) -> Result<Option<Claim>> {
        let row = self.row(&partition.topic, partition.partition.into());
        let sql = format!("SELECT next_offset, epoch FROM {} WHERE {row}", self.sql);
        Ok(claim_of(&connection.rows("offsets cannot be read", sql).await?))
    }

    /// Moves offsets in the open transaction. Fails if a partition belongs to another task, or if its stored offset is not the
    /// one that this task last wrote or read.
    pub(super) async fn advance(&self, connection: &mut Connection, offsets: &[(TopicPartition, i64)]) -> Result<()> {
        for offsets in offsets.chunks(100) {
            let update = |(partition, next): &(TopicPartition, i64)| {
                let (known, epoch) = self.state.held.get(partition).map_or((-1, -1), |claim| (claim.next, claim.epoch));
                let (next, row) = (known.max(*next), self.row(&partition.topic, partition.partition.into()));
                format!(
                    "UPDATE {} SET next_offset = {next} WHERE {row} AND epoch = {epoch} AND next_offset = {known}",
                    self.sql
                )
            };
            let moved = connection
                .run("offsets cannot be stored", offsets.iter().map(update).collect::<Vec<_>>().join(";"))
                .await?;
            if (moved as usize) < offsets.len() {
                let mut rows = Vec::new();
                for (partition, _) in offsets {
                    rows.push((partition, self.stored(connection, partition).await?));
                }
                return Err(self.state.conflict(&self.table, &rows).into());
            }
        }
        Ok(())
    }

    /// Changes stored offsets while no task runs. No change at all removes all of them.
    pub(super) async fn alter(&mut self, connection: &mut Connection, changes: &[OffsetChange]) -> Result<()> {
        const ACTION: &str = "the table of offsets cannot be changed";
        self.create(connection).await?;
        connection.begin().await?;
        if changes.is_empty() {
            let connector = literal::string(self.backend, &self.connector);
            connection.run(ACTION, format!("DELETE FROM {} WHERE connector = {connector}", self.sql)).await?;
        }
        for (topic, partition, next) in changes.iter().map(claims::change) {
            let sql = match next {
                // An offset that a user sets is of the topic that has the name now.
                Some(next) => self.upsert(topic, partition, next, &format!(", next_offset = {next}, topic_id = NULL")),
                None => format!("DELETE FROM {} WHERE {}", self.sql, self.row(topic, partition)),
            };
            connection.run(ACTION, sql).await?;
        }
        connection.run(ACTION, "COMMIT").await.map(drop)
    }
}

fn fatal(message: impl Into<String>) -> Error {
    ConnectorError::fatal(message).into()
}

fn claim_of(rows: &[Row]) -> Option<Claim> {
    let row = rows.first()?;
    Some(Claim { next: row.number(0)?, epoch: row.number(1)? })
}
