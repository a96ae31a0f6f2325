//! Waits for the transactions that were writing to a table when it was published.
//!
//! The stream never has their earlier changes, so the table's first read must see them. Unlike a lock, this blocks no writer.
//!
//! A standby does not know which tables a transaction has written. So it waits for all that have an id.

use crate::{
    catalog::{number, text},
    error::{Error, Result},
    net::Sql,
};
use std::collections::{BTreeSet, HashMap};

/// The oldest running transaction, and on a standby the next transaction id. A snapshot's xmax follows the last transaction
/// that has ended, so running ones can be beyond it. `age` counts from the next id.
const TRANSACTION_IDS: &str = "txid_snapshot_xmin(s), \
    CASE WHEN pg_is_in_recovery() THEN txid_snapshot_xmax(s) + age((txid_snapshot_xmax(s) % 4294967296)::text::xid) ELSE 0 END";

/// The writers at the time of the first check, by table OID. `None` once they have ended.
#[derive(Debug, Default)]
pub(crate) struct Writers(HashMap<u32, Option<OpenWriters>>);

/// The transactions that are writing to a table.
#[derive(Clone, Debug)]
pub(super) struct OpenWriters {
    /// Their virtual ids, which only a primary has.
    ids: BTreeSet<String>,
    /// A transaction may get another virtual id when it is prepared.
    has_prepared: bool,
    /// All transactions with a lower id have ended.
    oldest_id: u64,
    /// On a standby, every transaction with a lower id counts as a writer. It is 0 on a primary.
    next_id: u64,
}

impl OpenWriters {
    fn are_gone_from(&self, later: &Self) -> bool {
        let are_unlisted = self.ids.is_empty() || (self.ids.is_disjoint(&later.ids) && !later.has_prepared);
        are_unlisted && later.oldest_id >= self.next_id
    }
}

impl Writers {
    /// Whether all transactions have ended that were writing to a published table at the first call.
    pub(crate) async fn have_ended(&mut self, sql: &Sql, oid: u32) -> Result<bool> {
        let open = Self::list(sql, oid).await?;
        Ok(self.are_gone_from(oid, &open))
    }

    pub(super) async fn list(sql: &Sql, oid: u32) -> Result<OpenWriters> {
        let query = format!(
            "WITH RECURSIVE tree(oid) AS (SELECT {oid}::oid UNION SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = oid) \
             SELECT ids, has_prepared, {TRANSACTION_IDS} FROM txid_current_snapshot() s, \
             (SELECT coalesce(string_agg(virtualtransaction, ' '), '') AS ids, bool_or(pid IS NULL) IS TRUE AS has_prepared \
             FROM pg_locks WHERE mode = 'RowExclusiveLock' AND granted \
             AND database = (SELECT oid FROM pg_database WHERE datname = current_database()) \
             AND relation IN (SELECT oid FROM tree)) locks"
        );
        let row = sql.row("a table's writers can't be listed", &query).await?;
        let row = row.ok_or_else(|| Error::Protocol("no result for a table's writers".to_owned()))?;

        Ok(OpenWriters {
            ids: text(&row, 0)?.split_whitespace().map(str::to_owned).collect(),
            has_prepared: text(&row, 1)? == "t",
            oldest_id: number(&row, 2)?,
            next_id: number(&row, 3)?,
        })
    }

    /// Like [`Self::have_ended`], with the writers that are `open` now.
    pub(super) fn are_gone_from(&mut self, oid: u32, open: &OpenWriters) -> bool {
        let awaited = self.0.entry(oid).or_insert_with(|| Some(open.clone()));
        awaited.take_if(|awaited| awaited.are_gone_from(open));
        awaited.is_none()
    }

    /// Forgets a table that was read.
    pub(crate) fn forget(&mut self, oid: u32) {
        self.0.remove(&oid);
    }
}
