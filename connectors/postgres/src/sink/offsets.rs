//! The SQL for the offset table.

use super::{
    database::{Connection, Postgres},
    failure::{Failure, fatal},
    schema::quoted,
    session::Session,
    transaction::BEGIN,
};
use crate::net::literal;
use levada_connector_api::{ConnectorError, TopicPartition};
use levada_connector_kit::jdbc::{
    runtime,
    sink::{
        database::SinkError,
        ledger::{Claim, ClaimedRow, OffsetStore, OffsetTable, OffsetUpdate},
    },
};
use std::collections::BTreeMap;
use tokio_postgres::SimpleQueryRow;

type Result<T, E = Failure> = std::result::Result<T, E>;

impl OffsetStore for Postgres {
    const MAX_UPDATES: usize = usize::MAX;

    async fn create_offset_table(connection: &mut Connection, table: &OffsetTable) -> Result<bool> {
        let session = &connection.session;
        let sql = format!(
            "CREATE TABLE IF NOT EXISTS {} (connector text NOT NULL, topic text NOT NULL, partition integer NOT NULL, \
             next_offset bigint NOT NULL, epoch bigint NOT NULL, topic_id text, PRIMARY KEY (connector, topic, partition))",
            quoted(&table.name)
        );
        let exists = format!("SELECT 1 FROM {} LIMIT 0", quoted(&table.name));
        if session.run("", &exists).await.is_err() {
            match session.run(&format!("the table of offsets {} can't be created", table.name), &sql).await {
                // Another task has created it.
                Err(error) if matches!(error.code(), Some("42P07" | "42710" | "23505")) => {}
                other => other?,
            }
        }
        Ok(add_topic_ids(session, table).await)
    }

    async fn claim(
        connection: &mut Connection,
        table: &OffsetTable,
        partition: &TopicPartition,
        initial: i64,
        topic_id: Option<&str>,
    ) -> Result<Option<ClaimedRow>> {
        let (column, value, kept, returned) = match topic_id {
            None => ("", String::new(), String::new(), ""),
            Some(id) => (", topic_id", format!(", {}", literal(id)), set_topic_id("EXCLUDED.topic_id"), ", topic_id"),
        };
        let sql = format!(
            "INSERT INTO {} AS o (connector, topic, partition, next_offset, epoch{column}) \
                 VALUES ({}, {}, {}, {initial}, 1{value}) \
                 ON CONFLICT (connector, topic, partition) DO UPDATE SET epoch = o.epoch + 1{kept} \
                 RETURNING next_offset, epoch{returned}",
            quoted(&table.name),
            literal(&table.connector),
            literal(&partition.topic),
            partition.partition
        );
        let rows = connection
            .session
            .rows(&format!("partition {}-{} can't be claimed", partition.topic, partition.partition), &sql)
            .await?;
        Ok(rows.first().and_then(|row| Some((claim_of(row)?, topic_id.and_then(|_| row.get(2)).map(str::to_owned)))))
    }

    async fn claim_existing(
        connection: &mut Connection,
        table: &OffsetTable,
        partitions: &[(&TopicPartition, Option<String>)],
    ) -> Result<BTreeMap<TopicPartition, ClaimedRow>> {
        let value = |(partition, id): &(&TopicPartition, Option<String>)| {
            let id = id.as_deref().map_or_else(|| "NULL".to_owned(), literal);
            format!("({}, {}, {id})", literal(&partition.topic), partition.partition)
        };
        let (kept, returned) =
            if table.has_topic_ids { (set_topic_id("s.id"), "o.topic_id") } else { (String::new(), "NULL") };
        let sql = format!(
            "UPDATE {} AS o SET epoch = o.epoch + 1{kept} FROM (VALUES {}) AS s(t, p, id) \
             WHERE o.connector = {} AND o.topic = s.t AND o.partition = s.p \
             RETURNING o.next_offset, o.epoch, {returned}, o.topic, o.partition",
            quoted(&table.name),
            partitions.iter().map(value).collect::<Vec<_>>().join(", "),
            literal(&table.connector)
        );
        let claimed = |row: &SimpleQueryRow| {
            let partition = TopicPartition { topic: row.get(3)?.into(), partition: row.get(4)?.parse().ok()? };
            Some((partition, (claim_of(row)?, row.get(2).map(str::to_owned))))
        };
        Ok(connection.session.rows("partitions can't be claimed", &sql).await?.iter().filter_map(claimed).collect())
    }

    async fn reclaim(
        connection: &mut Connection,
        table: &OffsetTable,
        partition: &TopicPartition,
        held: Claim,
        epoch: i64,
    ) -> Result<Option<Claim>> {
        let sql = format!(
            "UPDATE {} SET epoch = {epoch} WHERE {} AND epoch IN ({}, {epoch}) AND next_offset >= {} \
             RETURNING next_offset, epoch",
            quoted(&table.name),
            row(table, partition),
            held.epoch,
            held.next
        );
        match connection.session.rows("offsets can't be claimed again", &sql).await?.first() {
            Some(updated) => Ok(claim_of(updated)),
            None => Self::read_offset(connection, table, partition).await,
        }
    }

    async fn read_offset(
        connection: &mut Connection,
        table: &OffsetTable,
        partition: &TopicPartition,
    ) -> Result<Option<Claim>> {
        let sql = format!("SELECT next_offset, epoch FROM {} WHERE {}", quoted(&table.name), row(table, partition));
        Ok(connection.session.rows("offsets can't be read", &sql).await?.first().and_then(claim_of))
    }

    async fn update_offsets(
        connection: &mut Connection,
        table: &OffsetTable,
        updates: &[OffsetUpdate<'_>],
    ) -> Result<u64> {
        let sql = format!(
            "UPDATE {} AS o SET next_offset = greatest(o.next_offset, s.n) \
             FROM unnest($2::text::text[], $3::text::int[], $4::text::bigint[], $5::text::bigint[], $6::text::bigint[]) \
             AS s(t, p, n, e, known) \
             WHERE o.connector = $1::text AND o.topic = s.t AND o.partition = s.p AND o.epoch = s.e \
             AND o.next_offset = s.known",
            quoted(&table.name)
        );
        let parameters = [
            table.connector.clone().into_bytes(),
            topics(updates.iter().map(|update| update.partition)),
            array(updates.iter().map(|update| update.partition.partition)),
            array(updates.iter().map(|update| update.next)),
            array(updates.iter().map(|update| update.expected.epoch)),
            array(updates.iter().map(|update| update.expected.next)),
        ];
        Ok(connection.session.execute("offsets can't be stored", &sql, &parameters).await?)
    }

    async fn begin(connection: &mut Connection) -> Result<()> {
        Ok(connection.session.run("a transaction can't begin", BEGIN).await?)
    }

    async fn finish(connection: &mut Connection, result: Result<()>) -> Result<()> {
        match &result {
            Ok(()) => connection.session.run("offsets can't be committed", "COMMIT").await?,
            Err(failure) if failure.keeps_connection() => {
                connection.session.run("the transaction can't be rolled back", "ROLLBACK").await?;
            }
            Err(_) => {}
        }
        result
    }

    async fn alter_offsets(
        connection: &mut Connection,
        table: &OffsetTable,
        changes: &[(&str, i64, Option<i64>)],
    ) -> Result<()> {
        let forget = if table.has_topic_ids { ", topic_id = NULL" } else { "" };
        let (table, connector) = (quoted(&table.name), literal(&table.connector));
        let mut statements = vec!["BEGIN".to_owned()];
        if changes.is_empty() {
            statements.push(format!("DELETE FROM {table} WHERE connector = {connector}"));
        }
        for &(topic, number, next) in changes {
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
        Ok(connection.session.run("the table of offsets can't be changed", &statements.join(";")).await?)
    }

    fn seek_error(
        TopicPartition { topic, partition }: &TopicPartition,
        offset: i64,
        error: ConnectorError,
    ) -> ConnectorError {
        let text = format!(
            "partition {topic}-{partition} can't be read from offset {offset}, where the table of offsets has it"
        );
        ConnectorError::new(error.kind, text).caused_by(error)
    }

    fn run_alteration(&self, work: impl Future<Output = Result<()>>) -> Result<(), ConnectorError> {
        runtime()?.block_on(work).map_err(|failure| match failure {
            Failure::Server(error) => fatal(error, self.settings.keys.user),
            other => other.into_connector_error(self.settings.keys),
        })
    }
}

/// Adds the column `topic_id` to a table of an earlier release, and returns whether the table has it.
async fn add_topic_ids(session: &Session, offsets: &OffsetTable) -> bool {
    let table = quoted(&offsets.name);
    if session.run("", &format!("SELECT topic_id FROM {table} LIMIT 0")).await.is_ok() {
        return true;
    }
    let action = format!("the table of offsets {} can't get the column topic_id", offsets.name);
    let sql = format!("ALTER TABLE {table} ADD COLUMN IF NOT EXISTS topic_id text");
    match session.run(&action, &sql).await {
        Ok(()) => true,
        Err(error) => {
            tracing::warn!(
                connector = offsets.connector, %error,
                "a topic that is deleted and recreated will not be noticed; add the column topic_id text yourself"
            );
            false
        }
    }
}

/// The condition for a partition's row.
fn row(table: &OffsetTable, partition: &TopicPartition) -> String {
    let (connector, topic) = (literal(&table.connector), literal(&partition.topic));
    format!("connector = {connector} AND topic = {topic} AND partition = {}", partition.partition)
}

fn array<T: ToString>(items: impl Iterator<Item = T>) -> Vec<u8> {
    format!("{{{}}}", items.map(|item| item.to_string()).collect::<Vec<_>>().join(",")).into_bytes()
}

/// Topic names contain only letters, digits, `.`, `_` and `-`, so quoting needs no escapes.
fn topics<'a>(partitions: impl Iterator<Item = &'a TopicPartition>) -> Vec<u8> {
    array(partitions.map(|partition| format!("\"{}\"", partition.topic.replace(['"', '\\'], ""))))
}

/// The assignment by which a claim of the row `o` stores the topic id `new`. A row that has an offset keeps its id, so that a
/// recreated topic is detected.
fn set_topic_id(new: &str) -> String {
    format!(
        ", topic_id = CASE WHEN o.next_offset = 0 THEN coalesce({new}, o.topic_id) ELSE coalesce(o.topic_id, {new}) END"
    )
}

fn claim_of(row: &SimpleQueryRow) -> Option<Claim> {
    Some(Claim { next: row.get(0)?.parse().ok()?, epoch: row.get(1)?.parse().ok()? })
}
