//! Decides which upserts are copied directly into their table.
//!
//! An upsert that meets no existing row is an insert, and COPY inserts fastest. So snapshot rows, and the upserts into a table that
//! was empty, are copied under a savepoint. If the server rejects them, they are rolled back and upserted, as are all later ones.
//! The table's unique index, and not its emptiness, makes the result correct: other tasks may write to the table at the same time.

use super::{encode::ColumnType, schema::Table, session::Session};
use crate::{error::Result, net::literal};
use std::{collections::HashMap, fmt::Write as _};

/// The maximum number of tracked tables. At this number all are forgotten (invariant 9).
const MAX_TABLES: usize = 1 << 16;
/// The number of rows after which a table that only gets small batches is no longer in its first load.
const MAX_UNCHECKED_ROWS: usize = 10_000;
/// The size above which a table is not scanned for rows. It could consist of dead ones, so that the scan takes too long.
const MAX_SCANNED_BYTES: u64 = 64 << 20;

/// The progress of a table's first load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// The table was not checked yet. The session has upserted this many rows, in batches that were too small for COPY.
    Unchecked(usize),
    /// COPY has not failed yet.
    Running,
    /// Rows are upserted.
    Ended,
}

/// The first loads of a session, by the OIDs of their tables.
#[derive(Debug, Default)]
pub(super) struct Loads(HashMap<u32, Load>);

impl Loads {
    pub(super) fn get(&self, table: &Table) -> Load {
        self.0.get(&table.oid).copied().unwrap_or(Load::Unchecked(0))
    }

    pub(super) fn set(&mut self, table: &Table, load: Load) {
        if self.0.len() >= MAX_TABLES && !self.0.contains_key(&table.oid) {
            self.0.clear();
        }
        self.0.insert(table.oid, load);
    }

    /// Counts rows that are upserted without an attempt to copy them.
    pub(super) fn upserted(&mut self, table: &Table, rows: usize) {
        if let Load::Unchecked(before) = self.get(table) {
            let total = before + rows;
            self.set(table, if total > MAX_UNCHECKED_ROWS { Load::Ended } else { Load::Unchecked(total) });
        }
    }
}

/// Whether COPY stores the same values as an `INSERT` of these columns. It does not check the domain of an omitted column,
/// and it reads a bare number as the last field of a type such as `interval day`.
pub(super) fn has_same_values(table: &Table, columns: &[usize]) -> bool {
    let has_fields = |kind: &ColumnType| kind.is(&["interval"]) && kind.modifier >= 0;
    table.columns.iter().enumerate().all(|(index, column)| {
        if columns.contains(&index) {
            !has_fields(column.kind.element.as_deref().unwrap_or(&column.kind))
        } else {
            !column.is_domain
        }
    })
}

/// A `WITH` clause that lists a table and its partitions as `tree`.
fn tree(table: &Table) -> String {
    format!(
        "WITH RECURSIVE tree(id) AS (SELECT {}::oid UNION ALL SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = id)",
        table.oid
    )
}

/// Whether a COPY of these columns has the effect of an upsert of new rows, and has no effect once it is rolled back.
///
/// COPY ignores rules and `UPDATE` triggers, does not support row-level security, and may notice a duplicate in a deferrable
/// index only at the commit. A trigger or a default can draw from a sequence, which no rollback undoes.
pub(super) async fn has_same_effect(session: &Session, action: &str, table: &Table, columns: &[usize]) -> Result<bool> {
    let omitted = table.columns.iter().enumerate().filter(|(index, _)| !columns.contains(index));
    let omitted: Vec<_> = omitted.map(|(_, column)| literal(&column.name)).collect();
    let mut sql = format!(
        "{} SELECT 1 WHERE NOT EXISTS (SELECT FROM tree WHERE \
         (SELECT relkind NOT IN ('r', 'p') OR relhasrules OR relrowsecurity FROM pg_class WHERE oid = id) \
         OR (SELECT bool_or(NOT tgisinternal) FROM pg_trigger WHERE tgrelid = id) \
         OR (SELECT bool_or(NOT indimmediate) FROM pg_index WHERE indrelid = id))",
        tree(table)
    );
    if !omitted.is_empty() {
        let _ = write!(
            sql,
            " AND NOT EXISTS (SELECT FROM pg_attribute a WHERE attrelid = {} AND attname IN ({}) \
             AND (to_jsonb(a)->>'attidentity' <> '' OR EXISTS (SELECT FROM pg_attrdef f JOIN pg_depend d \
             ON d.classid = 'pg_attrdef'::regclass AND d.objid = f.oid WHERE adrelid = attrelid AND adnum = attnum \
             AND d.refclassid IN ('pg_class'::regclass, 'pg_proc'::regclass) AND d.refobjid <> attrelid)))",
            table.oid,
            omitted.join(", ")
        );
    }
    Ok(session.execute(action, &sql, &[]).await? > 0)
}

/// Whether a table has no more rows than the session has `written`.
pub(super) async fn was_empty(session: &Session, action: &str, table: &Table, written: usize) -> Result<bool> {
    let sql = format!(
        "{} SELECT 1 WHERE CASE WHEN (SELECT sum(pg_relation_size(id)) FROM tree) <= {MAX_SCANNED_BYTES} \
         THEN NOT EXISTS (SELECT FROM {} OFFSET {written}) END",
        tree(table),
        table.sql
    );
    Ok(!session.rows(action, &sql).await?.is_empty())
}
