//! The SQL for the offset table.

use super::{ddl, target::Target};
use crate::{
    catalog,
    connection::{Connection, Row},
    error::Result,
    literal,
    watch::briefly,
};
use levada_connector_api::{ConnectorError, TopicPartition};
use levada_connector_kit::jdbc::{
    Backend,
    sink::ledger::{Claim, OffsetStore, OffsetTable, OffsetUpdate},
};

/// Builds statements for a connector's rows.
struct Statements {
    backend: Backend,
    /// The table's quoted name.
    table: String,
    /// The connector's name as a literal.
    connector: String,
}

impl Statements {
    fn new(connection: &Connection, table: &OffsetTable) -> Self {
        let backend = connection.backend;
        Self {
            backend,
            table: catalog::quoted(backend, &table.name),
            connector: literal::string(backend, &table.connector),
        }
    }

    /// The condition for a partition's row.
    fn row(&self, topic: &str, partition: impl Into<i64>) -> String {
        let (topic, partition) = (literal::string(self.backend, topic), partition.into());
        format!("connector = {} AND topic = {topic} AND `partition` = {partition}", self.connector)
    }

    /// Inserts a row at `next`, or raises the epoch of the existing one and applies `changes`.
    fn upsert(&self, topic: &str, partition: i64, next: i64, changes: &str) -> String {
        let Self { backend, table, connector } = self;
        let topic = literal::string(*backend, topic);
        let clause = if *backend == Backend::Sqlite { "ON CONFLICT DO UPDATE SET" } else { "ON DUPLICATE KEY UPDATE" };
        format!(
            "INSERT INTO {table} (connector, topic, `partition`, next_offset, epoch) \
             VALUES ({connector}, {topic}, {partition}, {next}, 1) {clause} epoch = epoch + 1{changes}"
        )
    }
}

impl OffsetStore for Target {
    const MAX_UPDATES: usize = 100;

    async fn create_offset_table(connection: &mut Connection, table: &OffsetTable) -> Result<bool> {
        // Looked up first, because a user who may not create tables gets an error even from IF NOT EXISTS.
        if catalog::load(connection, &table.name, "exactly.once.table").await?.is_none() {
            let Statements { backend, table: quoted, .. } = Statements::new(connection, table);
            let name = format!("VARCHAR(255){} NOT NULL", ddl::exact_collation(backend));
            let columns = format!(
                "connector {name}, topic {name}, `partition` INT NOT NULL, next_offset BIGINT NOT NULL, epoch BIGINT NOT NULL, \
                 topic_id VARCHAR(255)"
            );
            let sql = ddl::create_table(backend, &quoted, &[&columns], &["connector, topic, `partition`".to_owned()]);
            connection.run(&format!("the table of offsets {} cannot be created", table.name), sql).await?;
        }
        Ok(true)
    }

    async fn claim(
        connection: &mut Connection,
        table: &OffsetTable,
        TopicPartition { topic, partition }: &TopicPartition,
        initial: i64,
        topic_id: Option<&str>,
    ) -> Result<Option<(Claim, Option<String>)>> {
        let statements = Statements::new(connection, table);
        let (table, row) = (&statements.table, statements.row(topic, *partition));
        let action = format!("partition {topic}-{partition} cannot be claimed");
        connection.begin().await?;
        connection.run(&action, statements.upsert(topic, i64::from(*partition), initial, "")).await?;
        if let Some(id) = topic_id {
            let id = literal::string(statements.backend, id);
            let sql =
                format!("UPDATE {table} SET topic_id = {id} WHERE {row} AND (next_offset = 0 OR topic_id IS NULL)");
            connection.run(&action, sql).await?;
        }
        let rows =
            connection.rows(&action, format!("SELECT next_offset, epoch, topic_id FROM {table} WHERE {row}")).await?;
        connection.run(&action, "COMMIT").await?;
        Ok(rows.first().and_then(|row| Some((claim_of(row)?, Some(row.text(2))))))
    }

    async fn reclaim(
        connection: &mut Connection,
        table: &OffsetTable,
        partition: &TopicPartition,
        held: Claim,
        epoch: i64,
    ) -> Result<Option<Claim>> {
        let statements = Statements::new(connection, table);
        let row = statements.row(&partition.topic, partition.partition);
        let sql = format!(
            "UPDATE {} SET epoch = {epoch} WHERE {row} AND epoch = {} AND next_offset >= {}",
            statements.table, held.epoch, held.next
        );
        connection.run("offsets cannot be claimed again", sql).await?;
        Self::read_offset(connection, table, partition).await
    }

    async fn read_offset(
        connection: &mut Connection,
        table: &OffsetTable,
        partition: &TopicPartition,
    ) -> Result<Option<Claim>> {
        let statements = Statements::new(connection, table);
        let row = statements.row(&partition.topic, partition.partition);
        let sql = format!("SELECT next_offset, epoch FROM {} WHERE {row}", statements.table);
        Ok(connection.rows("offsets cannot be read", sql).await?.first().and_then(claim_of))
    }

    async fn update_offsets(
        connection: &mut Connection,
        table: &OffsetTable,
        updates: &[OffsetUpdate<'_>],
    ) -> Result<u64> {
        let statements = Statements::new(connection, table);
        let update = |update: &OffsetUpdate<'_>| {
            let (table, Claim { next: known, epoch }) = (&statements.table, update.expected);
            let (next, row) =
                (known.max(update.next), statements.row(&update.partition.topic, update.partition.partition));
            format!("UPDATE {table} SET next_offset = {next} WHERE {row} AND epoch = {epoch} AND next_offset = {known}")
        };
        connection.run("offsets cannot be stored", updates.iter().map(update).collect::<Vec<_>>().join(";")).await
    }

    async fn begin(connection: &mut Connection) -> Result<()> {
        connection.begin().await
    }

    /// After an error the task drops the connection, which rolls back.
    async fn finish(connection: &mut Connection, result: Result<()>) -> Result<()> {
        result?;
        connection.commit().await
    }

    async fn alter_offsets(
        connection: &mut Connection,
        table: &OffsetTable,
        changes: &[(&str, i64, Option<i64>)],
    ) -> Result<()> {
        const ACTION: &str = "the table of offsets cannot be changed";
        let statements = Statements::new(connection, table);
        let Statements { table, connector, .. } = &statements;
        connection.begin().await?;
        if changes.is_empty() {
            connection.run(ACTION, format!("DELETE FROM {table} WHERE connector = {connector}")).await?;
        }
        for &(topic, partition, next) in changes {
            let sql = match next {
                Some(next) => {
                    statements.upsert(topic, partition, next, &format!(", next_offset = {next}, topic_id = NULL"))
                }
                None => format!("DELETE FROM {table} WHERE {}", statements.row(topic, partition)),
            };
            connection.run(ACTION, sql).await?;
        }
        connection.run(ACTION, "COMMIT").await.map(drop)
    }

    fn run_alteration(&self, work: impl Future<Output = Result<()>>) -> Result<(), ConnectorError> {
        Ok(briefly(work)?)
    }
}

fn claim_of(row: &Row) -> Option<Claim> {
    Some(Claim { next: row.number(0)?, epoch: row.number(1)? })
}
