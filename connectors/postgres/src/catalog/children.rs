//! The tables that inherit from others, apart from partitions.

use super::{TableId, number, text};
use crate::{error::Result, net::Sql};

/// The schema in which TimescaleDB creates the chunks of its hypertables, unless one has an `associated_schema_name`.
const CHUNK_SCHEMA: &str = "_timescaledb_internal";

/// A table that inherits from `parent`, directly or through others.
#[derive(Clone, Debug)]
pub(crate) struct Child {
    pub parent_oid: u32,
    pub parent: TableId,
    pub oid: u32,
    pub id: TableId,
    /// Whether its changes are in the WAL. Those of an unlogged or a foreign table are not.
    pub is_logged: bool,
    /// Whether it is a chunk of a hypertable. TimescaleDB compresses and drops those without events for their rows.
    pub is_chunk: bool,
}

/// All children but temporary ones, sorted by parent.
pub(crate) async fn children(sql: &Sql) -> Result<Vec<Child>> {
    let query = format!(
        "SET LOCAL jit = off; \
         WITH RECURSIVE tree(root, id) AS (SELECT inhparent, inhrelid FROM pg_inherits \
         JOIN pg_class p ON p.oid = inhparent AND p.relkind IN ('r', 'f') \
         UNION SELECT root, inhrelid FROM tree JOIN pg_inherits ON inhparent = id) \
         SELECT p.oid, pn.nspname, p.relname, c.oid, n.nspname, c.relname, c.relkind = 'r' AND c.relpersistence = 'p', \
         n.nspname = '{CHUNK_SCHEMA}' OR c.relname ~ '_[0-9]+_chunk$' \
         AND EXISTS (SELECT FROM pg_namespace WHERE nspname = '{CHUNK_SCHEMA}') \
         FROM tree JOIN pg_class p ON p.oid = root JOIN pg_namespace pn ON pn.oid = p.relnamespace \
         JOIN pg_class c ON c.oid = id JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.relpersistence <> 't' ORDER BY 2, 3, 5, 6"
    );

    let mut children = Vec::new();
    for row in sql.rows("the inheriting tables can't be listed", &query).await? {
        let id = |at: usize| -> Result<TableId> {
            Ok(TableId { schema: text(&row, at)?.to_owned(), name: text(&row, at + 1)?.to_owned() })
        };
        children.push(Child {
            parent_oid: number(&row, 0)?,
            parent: id(1)?,
            oid: number(&row, 3)?,
            id: id(4)?,
            is_logged: text(&row, 6)? == "t",
            is_chunk: text(&row, 7)? == "t",
        });
    }
    Ok(children)
}
