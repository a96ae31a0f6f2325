//! Finds the tables whose rows a transaction's snapshot can no longer see.
//!
//! `REPACK (CONCURRENTLY)`, `TRUNCATE` and an `ALTER TABLE` that rewrites a table write its rows to a new file, under their own
//! transaction id. The table then looks empty to every older snapshot. A read is safe if it locks its table before it takes its
//! snapshot. Any other read locks the table, and then compares the snapshot's catalog with the present one.

use crate::{
    catalog::TableId,
    error::Result,
    net::{Sql, literal},
};

/// Whether the table `c` has lost the file that it has in the snapshot. The function reads the present catalog.
const HAS_OTHER_FILE: &str = "c.relkind = 'r' AND c.relfilenode IS DISTINCT FROM pg_relation_filenode(c.oid)";

/// A statement that locks everything that a query of `from` reads, including partitions, and returns no row. Unlike
/// `LOCK TABLE`, it needs no privilege on the whole table.
pub(crate) fn locking(from: &str) -> String {
    format!("SELECT FROM {from} LIMIT 0")
}

/// Locks a table, and returns whether it was rewritten or replaced after the transaction's snapshot. If the read includes
/// its partitions or children, it is also outdated if one of them was rewritten, dropped or detached.
pub(crate) async fn is_outdated(sql: &Sql, oid: u32, id: &TableId, with_children: bool) -> Result<bool> {
    let name = id.quoted();
    let action = format!("table {id} can't be read");

    // Parsing locks only the table. Planning also locks its partitions, and every index, which a `COPY` of one table does
    // not. Those locks last as long as the snapshot, and could fill the server's lock table (invariant 14).
    if with_children {
        sql.execute(&action, &locking(&name)).await?;
    } else {
        sql.describe(&action, &locking(&format!("ONLY {name}"))).await?;
    }

    // No query reads a partition whose detachment is pending. That column exists from PostgreSQL 14.
    let query = format!(
        "WITH RECURSIVE tree(oid) AS (SELECT {oid}::oid UNION SELECT inhrelid FROM tree \
         JOIN pg_inherits i ON inhparent = tree.oid WHERE {with_children} AND NOT to_jsonb(i) @> '{{\"inhdetachpending\": true}}') \
         SELECT 1 WHERE {}::regclass::oid <> {oid}::oid OR EXISTS (SELECT FROM pg_class c \
         WHERE c.oid = ANY (ARRAY(SELECT oid FROM tree)) AND ({HAS_OTHER_FILE} \
         OR c.relispartition AND pg_partition_root(c.oid) IS DISTINCT FROM pg_partition_root({oid}::oid)))",
        literal(&name)
    );
    let is_rewritten = sql.row(&action, &query).await?.is_some();
    if !is_rewritten || with_children {
        return Ok(is_rewritten);
    }

    // A rewrite hides all rows or none. `VACUUM FULL` and `CLUSTER` hide none, and a later read would repeat newer inserts.
    let visible = format!("SELECT 1 FROM ONLY {name} WHERE {}::regclass::oid = {oid}::oid LIMIT 1", literal(&name));
    Ok(sql.row(&action, &visible).await?.is_none())
}

/// Whether any table that the transaction has locked was rewritten after its snapshot. It covers a user's query, whose
/// tables are not known.
pub(crate) async fn has_locked_outdated(sql: &Sql, action: &str) -> Result<bool> {
    // The server's own tables have lower OIDs.
    let query = format!(
        "SELECT 1 FROM pg_locks l JOIN pg_class c ON c.oid = l.relation \
         WHERE l.pid = pg_backend_pid() AND l.mode <> 'SIReadLock' AND c.oid >= 16384 AND {HAS_OTHER_FILE} LIMIT 1"
    );
    Ok(sql.row(action, &query).await?.is_some())
}
