//! Waits for the transactions that were writing to a table when it was published.
//!
//! The stream never has their earlier changes, so the table's first read must see them. Unlike a lock, this blocks no writer.

use crate::{catalog::text, error::Result, net::Sql};
use std::collections::{BTreeSet, HashMap};

/// The virtual ids of the awaited transactions, by table OID.
#[derive(Debug, Default)]
pub(crate) struct Writers(HashMap<u32, BTreeSet<String>>);

/// The transactions that are writing to a table.
pub(super) struct OpenWriters {
    ids: BTreeSet<String>,
    has_prepared: bool,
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
             SELECT virtualtransaction, pid IS NULL FROM pg_locks WHERE mode = 'RowExclusiveLock' AND granted \
             AND database = (SELECT oid FROM pg_database WHERE datname = current_database()) \
             AND relation IN (SELECT oid FROM tree)"
        );
        let (mut ids, mut has_prepared) = (BTreeSet::new(), false);
        for row in sql.rows("a table's writers can't be listed", &query).await? {
            ids.insert(text(&row, 0)?.to_owned());
            // A transaction may get another id when it is prepared.
            has_prepared |= text(&row, 1)? == "t";
        }
        Ok(OpenWriters { ids, has_prepared })
    }

    /// Like [`Self::have_ended`], with the writers that are `open` now.
    pub(super) fn are_gone_from(&mut self, oid: u32, open: &OpenWriters) -> bool {
        let awaited = self.0.entry(oid).or_insert_with(|| open.ids.clone());
        let has_ended = awaited.is_empty() || (awaited.is_disjoint(&open.ids) && !open.has_prepared);
        if has_ended {
            awaited.clear();
        }
        has_ended
    }

    /// Forgets a table that was read.
    pub(crate) fn forget(&mut self, oid: u32) {
        self.0.remove(&oid);
    }
}
