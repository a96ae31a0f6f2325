//! The offset table, which is written in the same transaction as the rows (`exactly.once.mode=transaction`).
//!
//! Claiming a partition raises the epoch of its row, and a transaction can advance an offset only if it holds that
//! epoch. This fences a task that has lost the partition (invariant 8), and a connection that its task has abandoned.
//! An update also requires the offset that the task last wrote or read, which detects a database that was restored from
//! a backup. The consumer group's committed offsets follow the table and are never ahead of it. Their metadata names
//! the table, so that a row that a restore has removed is not mistaken for one that never existed.

use super::{
    Settings,
    claims::{self, Claims, SESSION_STEP},
    database::{Database, DriverResult},
    naming::TableName,
};
use levada_connector_api::{ConnectorError, OffsetChange, Result, SinkTaskContext, TopicPartition};
use std::collections::BTreeMap;

pub use super::claims::Claim;

/// Identifies a connector's rows in the offset table.
#[derive(Debug)]
pub struct OffsetTable {
    /// The table.
    pub name: TableName,
    /// The connector's name.
    pub connector: String,
    /// Whether the table has the column `topic_id`, which tables of earlier releases lack.
    pub has_topic_ids: bool,
}

/// A conditional update of one row.
#[derive(Debug)]
pub struct OffsetUpdate<'a> {
    /// The row's partition.
    pub partition: &'a TopicPartition,
    /// The new offset. An update never lowers the stored offset.
    pub next: i64,
    /// The offset and epoch that the row must have.
    pub expected: Claim,
}

/// A claimed row, and the topic id that it has.
pub type ClaimedRow = (Claim, Option<String>);

/// The statements that a driver runs on the offset table.
pub trait OffsetStore: Database {
    /// The maximum number of updates in one call to [`Self::update_offsets`].
    const MAX_UPDATES: usize;

    /// Creates the table if it is missing, and returns whether it has the column `topic_id`.
    async fn create_offset_table(connection: &mut Self::Connection, table: &OffsetTable) -> DriverResult<bool, Self>;

    /// Raises the epoch of a partition's row, or inserts the row with offset `initial`. Stores `topic_id` if the row has none, or
    /// its offset is 0. Returns the row and its topic id.
    async fn claim(
        connection: &mut Self::Connection,
        table: &OffsetTable,
        partition: &TopicPartition,
        initial: i64,
        topic_id: Option<&str>,
    ) -> DriverResult<Option<ClaimedRow>, Self>;

    /// Like [`Self::claim`] for several partitions at once, each with its topic id, but inserts no row. A rebalance revokes all
    /// partitions, so each new topic has the task claim them again. Those that the result lacks are claimed one by one.
    async fn claim_existing(
        _connection: &mut Self::Connection,
        _table: &OffsetTable,
        _partitions: &[(&TopicPartition, Option<String>)],
    ) -> DriverResult<BTreeMap<TopicPartition, ClaimedRow>, Self> {
        Ok(BTreeMap::new())
    }

    /// Sets a row's epoch if the row has the epoch of `held` and at least its offset. Returns the row in either case.
    async fn reclaim(
        connection: &mut Self::Connection,
        table: &OffsetTable,
        partition: &TopicPartition,
        held: Claim,
        epoch: i64,
    ) -> DriverResult<Option<Claim>, Self>;

    /// Reads a partition's row.
    async fn read_offset(
        connection: &mut Self::Connection,
        table: &OffsetTable,
        partition: &TopicPartition,
    ) -> DriverResult<Option<Claim>, Self>;

    /// Runs updates in the open transaction, and returns how many rows matched.
    async fn update_offsets(
        connection: &mut Self::Connection,
        table: &OffsetTable,
        updates: &[OffsetUpdate<'_>],
    ) -> DriverResult<u64, Self>;

    /// Begins a transaction that only updates offsets.
    async fn begin(connection: &mut Self::Connection) -> DriverResult<(), Self>;

    /// Commits that transaction if `result` is a success, and otherwise makes sure that it is rolled back.
    async fn finish(connection: &mut Self::Connection, result: DriverResult<(), Self>) -> DriverResult<(), Self>;

    /// Sets the offsets of (topic, partition) pairs in one transaction. `None` deletes a row, and an empty list deletes all rows
    /// of the connector. An offset that a user sets refers to the current topic of that name, so its topic id is cleared.
    async fn alter_offsets(
        connection: &mut Self::Connection,
        table: &OffsetTable,
        changes: &[(&str, i64, Option<i64>)],
    ) -> DriverResult<(), Self>;

    /// Adds context to the error of a seek to a stored offset.
    fn seek_error(_partition: &TopicPartition, _offset: i64, error: ConnectorError) -> ConnectorError {
        error
    }

    /// Runs a user's change of offsets to completion on the calling thread.
    fn run_alteration(&self, work: impl Future<Output = DriverResult<(), Self>>) -> Result<()>;
}

/// A task's rows in the offset table.
#[derive(Debug)]
pub(super) struct Ledger {
    table: OffsetTable,
    exists: bool,
    pub claims: Claims,
}

impl Ledger {
    /// Returns `None` without exactly-once delivery.
    pub(super) fn new(settings: &Settings, connector: &str) -> Result<Option<Self>> {
        Ok(settings.offsets_table_name()?.map(|name| Self {
            table: OffsetTable { name, connector: connector.to_owned(), has_topic_ids: false },
            exists: false,
            claims: Claims::default(),
        }))
    }

    /// The metadata for the consumer group's commits. It states that the partition has a row in this table.
    pub(super) fn commit_metadata(&self) -> String {
        format!("offset-table={}", self.table.name)
    }

    /// Claims new partitions and seeks to their stored offsets. After a lost connection, also determines the outcome of
    /// its last commit. Fails if an offset belongs to a deleted topic of the same name, or if a row has disappeared.
    pub(super) async fn claim<D: OffsetStore>(
        &mut self,
        connection: &mut D::Connection,
        context: &dyn SinkTaskContext,
    ) -> DriverResult<(), D> {
        self.create::<D>(connection).await?;
        if self.claims.stale {
            self.reclaim::<D>(connection).await?;
            self.claims.stale = false;
        }
        let table = &self.table;
        let id_of = |partition: &TopicPartition| context.topic_id(&partition.topic).filter(|_| table.has_topic_ids);
        let mut existing = BTreeMap::new();
        if self.claims.unclaimed.len() > 1 {
            let unclaimed = self.claims.unclaimed.iter().map(|committed| &committed.partition);
            let partitions: Vec<_> = unclaimed.map(|partition| (partition, id_of(partition))).collect();
            existing = D::claim_existing(connection, table, &partitions).await?;
        }
        while let Some(committed) = self.claims.unclaimed.last() {
            let partition = &committed.partition;
            let (id, mut row) = (id_of(partition), existing.remove(partition));
            // Checked before the claim, which would insert a row with the group's offset and so skip the lost records.
            if row.is_none()
                && committed.metadata == self.commit_metadata()
                && D::read_offset(connection, table, partition).await?.is_none()
            {
                return Err(ConnectorError::fatal(claims::row_is_gone(&table.name, partition, &table.connector)).into());
            }
            if row.is_none() {
                row = D::claim(connection, table, partition, committed.offset.unwrap_or(0), id.as_deref()).await?;
            }
            let (claim, stored_id) = row.ok_or_else(|| {
                ConnectorError::fatal(
                    "the table of offsets has lost the row of a partition of this task; restart the task",
                )
            })?;
            if let Some((id, _)) = id.zip(stored_id).filter(|(id, stored)| id != stored) {
                if levada_topic_id::begins_after(&id, claim.next) {
                    // A recovery has lost the former topic. The next claim stores the id of its successor.
                    D::alter_offsets(connection, table, &[(&*partition.topic, partition.partition.into(), Some(0))])
                        .await?;
                    continue;
                }
                let text = claims::recreated(&table.name, partition, claim.next, &table.connector);
                return Err(ConnectorError::fatal(text).into());
            }
            if let Some((partition, next)) = self.claims.claimed(claim) {
                context.seek(&partition, next).map_err(|error| D::seek_error(&partition, next, error))?;
            }
        }
        Ok(())
    }

    /// Stores the consumed offsets that are ahead of the table. One transaction holds them all, so that a conflict on one partition
    /// advances no other.
    pub(super) async fn store<D: OffsetStore>(
        &mut self,
        connection: &mut D::Connection,
        context: &dyn SinkTaskContext,
        consumed: &[(TopicPartition, i64)],
    ) -> DriverResult<(), D> {
        let offsets = self.claims.behind(consumed);
        if offsets.is_empty() {
            return Ok(());
        }
        context.flush_reports()?;
        D::begin(connection).await?;
        let result = self.advance::<D>(connection, &offsets).await;
        D::finish(connection, result).await?;
        self.claims.advanced(&offsets);
        Ok(())
    }

    /// Advances offsets in the open transaction. Fails if a partition belongs to another task, or if its stored offset is not the
    /// one that this task last wrote or read.
    pub(super) async fn advance<D: OffsetStore>(
        &self,
        connection: &mut D::Connection,
        offsets: &[(TopicPartition, i64)],
    ) -> DriverResult<(), D> {
        for offsets in offsets.chunks(D::MAX_UPDATES) {
            let mut updates = Vec::with_capacity(offsets.len());
            for (partition, next) in offsets {
                let expected = self.claims.held.get(partition).copied().unwrap_or(Claim { next: -1, epoch: -1 });
                updates.push(OffsetUpdate { partition, next: *next, expected });
            }
            if (D::update_offsets(connection, &self.table, &updates).await? as usize) < updates.len() {
                let mut rows = Vec::new();
                for (partition, _) in offsets {
                    rows.push((partition, D::read_offset(connection, &self.table, partition).await?));
                }
                return Err(self.claims.conflict(&self.table.name, &rows).into());
            }
        }
        Ok(())
    }

    async fn create<D: OffsetStore>(&mut self, connection: &mut D::Connection) -> DriverResult<(), D> {
        if !self.exists {
            self.table.has_topic_ids = D::create_offset_table(connection, &self.table).await?;
            self.exists = true;
        }
        Ok(())
    }

    /// Claims the task's partitions again after a reconnect. The update waits for any transaction of the previous
    /// connection, and then fences that connection. Retries request the same epoch, so that a lost response is not
    /// mistaken for another task's claim. The stored offset is ahead of the task's if a commit with an unknown outcome
    /// succeeded, and behind it only if the database has lost commits.
    async fn reclaim<D: OffsetStore>(&mut self, connection: &mut D::Connection) -> DriverResult<(), D> {
        for (partition, held) in self.claims.held.clone() {
            let epoch = held.epoch + SESSION_STEP;
            let stored = D::reclaim(connection, &self.table, &partition, held, epoch).await?;
            let Some(claim) = stored.filter(|claim| claim.epoch == epoch && claim.next >= held.next) else {
                return Err(self.claims.conflict(&self.table.name, &[(&partition, stored)]).into());
            };
            self.claims.held.insert(partition, claim);
        }
        Ok(())
    }
}

/// Changes stored offsets while no task runs.
pub(super) async fn alter<D: OffsetStore>(
    database: &D,
    connection: &mut D::Connection,
    connector: &str,
    changes: &[OffsetChange],
) -> DriverResult<(), D> {
    let Some(mut ledger) = Ledger::new(database.settings(), connector)? else { return Ok(()) };
    let changes: Vec<_> = changes.iter().map(claims::change).collect();
    ledger.create::<D>(connection).await?;
    D::alter_offsets(connection, &ledger.table, &changes).await
}
