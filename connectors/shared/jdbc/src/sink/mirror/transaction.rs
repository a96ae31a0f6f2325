//! Writes the slices of a cut in one transaction of the target, without any DDL (invariant 19).

use super::{driver::Mirroring, position::Positions, tables::Tables};
use crate::sink::{
    batch::Writer,
    database::{DriverResult, SinkError},
    order_sensitive::OrderSensitive,
    retry::ErrorClass,
    watchdog::Watchdog,
};
use levada_connector_api::{SinkRecord, TopicPartition};
use levada_table_sync::consistency::Slice;
use levada_table_sync::target::follower::run_length;
use std::sync::Arc;

/// Encoded rows are sent once they have this size (invariant 9).
const PIPELINE_BYTES: usize = 2 << 20;

/// What a slice is written with. After an error, the caller closes the connection, and the watchdog names the table.
pub(in crate::sink) struct Transaction<'a, D: Mirroring> {
    pub database: &'a D,
    pub connection: &'a mut D::Connection,
    pub writer: &'a mut Writer<D>,
    pub tables: &'a mut Tables,
    pub watchdog: &'a Watchdog,
    pub order_sensitive: &'a mut OrderSensitive,
}

impl<D: Mirroring> Transaction<'_, D> {
    pub(in crate::sink) async fn write(
        &mut self,
        slice: &Slice<SinkRecord>,
        positions: &Positions,
    ) -> DriverResult<(), D> {
        if slice.is_first {
            self.writer.store(self.connection, &[]).await?;
            self.database.begin_rows(self.connection).await?;
        }
        let offsets = slice.commit.iter().flat_map(|commit| &commit.offsets);
        let mut offsets: Vec<_> =
            offsets.map(|(topic, next)| (TopicPartition { topic: Arc::clone(topic), partition: 0 }, *next)).collect();
        if let Some(ledger) = &self.writer.ledger {
            // Holding any row fences the transaction, and makes the next connection wait for its end (invariant 8).
            if slice.is_first && offsets.is_empty() {
                offsets.extend(ledger.claims.held.keys().next().map(|partition| (partition.clone(), 0)));
            }
            ledger.advance::<D>(self.connection, &offsets).await?;
        }
        self.write_rows(slice).await?;
        if let Some(commit) = &slice.commit {
            let sql = positions.store_sql::<D>(self.connection, commit);
            D::commit_rows(self.connection, &sql).await?;
            self.tables.end_cut(true);
            self.order_sensitive.committed();
            self.writer.ledger.iter_mut().for_each(|ledger| ledger.claims.advanced(&offsets));
        }
        Ok(())
    }

    /// Routes and plans a table's first records as a cut would, but writes none.
    pub(in crate::sink) async fn prepare(&mut self, records: &[SinkRecord]) -> DriverResult<(), D> {
        let rest = &records[records.partition_point(|record| self.writer.has_stored(record))..];
        let run = &rest[..run_length(rest)];
        let Some(topic) = run.first().map(SinkRecord::original_topic) else { return Ok(()) };
        self.database.begin_rows(self.connection).await?;
        self.writer.fence(self.connection, TopicPartition { topic: Arc::clone(topic), partition: 0 }).await?;
        self.watchdog.enter(Some(topic));
        if self.tables.route_in_cut(self.database, self.connection, self.writer, run).await? {
            self.writer.encode(self.database, self.connection, &run[..1]).await?;
        }
        D::finish(self.connection, Ok(())).await?;
        self.tables.end_cut(true);
        Ok(())
    }

    /// Encodes many tables before it sends any, so that the driver can pipeline their statements.
    async fn write_rows(&mut self, slice: &Slice<SinkRecord>) -> DriverResult<(), D> {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        for (topic, records) in &slice.records {
            if bytes >= PIPELINE_BYTES {
                self.send(std::mem::take(&mut parts)).await?;
                bytes = 0;
            }
            self.watchdog.enter(Some(topic));
            let mut rest = &records[records.partition_point(|record| self.writer.has_stored(record))..];
            while !rest.is_empty() {
                let mut run;
                (run, rest) = rest.split_at(run_length(rest));
                if !self.tables.route_in_cut(self.database, self.connection, self.writer, run).await? {
                    continue;
                }
                if self.order_sensitive.contains(topic) {
                    Box::pin(self.write_in_parts(topic, run)).await?;
                    continue;
                }
                while !run.is_empty() {
                    let (part, count) = self.writer.encode(self.database, self.connection, run).await?;
                    bytes += D::bytes(&part);
                    parts.push((topic, part));
                    run = &run[count..];
                }
            }
        }
        self.send(parts).await
    }

    async fn send(&mut self, parts: Vec<(&Arc<str>, D::Encoded)>) -> DriverResult<(), D> {
        let (topics, parts): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
        let watchdog = self.watchdog;
        D::send_rows(self.connection, parts, &|index| watchdog.enter(index.map(|index| topics[index]))).await
    }

    /// Halves the records until the table accepts them. Merging by key can remove a step that a second unique index needs.
    async fn write_in_parts(&mut self, topic: &Arc<str>, mut records: &[SinkRecord]) -> DriverResult<(), D> {
        let (action, mut size) = ("a savepoint cannot be used", records.len());
        while !records.is_empty() {
            let (part, count) =
                self.writer.encode(self.database, self.connection, &records[..size.min(records.len())]).await?;
            D::query(self.connection, action, "SAVEPOINT levada_part").await?;
            match D::send_rows(self.connection, vec![part], &|_| {}).await {
                Ok(()) => (records, size) = (&records[count..], count * 2),
                Err(error) if count > 1 && error.classify() == ErrorClass::Row => {
                    D::query(self.connection, action, "ROLLBACK TO SAVEPOINT levada_part").await?;
                    D::reset(self.connection);
                    self.order_sensitive.rejected(topic);
                    size = count / 2;
                }
                Err(error) => return Err(error),
            }
            D::query(self.connection, action, "RELEASE SAVEPOINT levada_part").await?;
        }
        Ok(())
    }
}
