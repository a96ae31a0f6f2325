//! Warns if the captured tables are larger than the node's disk.

use super::facts::TableFacts;
use crate::net::Sql;
use levada_connector_api::{Config, Diagnostic};
use levada_connector_support::disk_space::free_log_bytes;
use levada_table_sync::source::trimming;
use std::collections::HashSet;

const ACTION: &str = "the tables can't be measured";

/// The size of each table, with its name and that of its partition root. Measuring a locked table would wait.
const SIZES: &str = "SELECT CASE WHEN c.oid IN (SELECT relation FROM pg_locks WHERE mode = 'AccessExclusiveLock') \
     THEN c.relpages * current_setting('block_size')::bigint ELSE pg_table_size(c.oid) END, \
     n.nspname, c.relname, rn.nspname, r.relname \
     FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
     LEFT JOIN pg_class r ON r.oid = pg_partition_root(c.oid) LEFT JOIN pg_namespace rn ON rn.oid = r.relnamespace \
     WHERE c.relkind = 'r' AND c.relpersistence = 'p'";

/// `None` also if a size is unknown, which must not reject the configuration.
pub(super) async fn larger_than_disk(sql: &Sql, raw: &Config, tables: &[TableFacts]) -> Option<Diagnostic> {
    let free_bytes = free_log_bytes()?;

    // This size needs no lock, and settles most cases.
    let database = sql.row(ACTION, "SELECT pg_database_size(current_database())").await.ok()??;
    trimming::warning(raw, database.get(0)?.parse().ok()?, free_bytes)?;

    let rows = sql.rows(ACTION, SIZES).await.ok()?;
    let captured: HashSet<_> = tables.iter().map(|table| (table.id.schema.as_str(), table.id.name.as_str())).collect();
    let mut table_bytes = 0_u64;
    for row in &rows {
        let names = [row.get(1).zip(row.get(2)), row.get(3).zip(row.get(4))];
        if names.iter().flatten().any(|name| captured.contains(name)) {
            table_bytes = table_bytes.saturating_add(row.get(0).and_then(|size| size.parse().ok()).unwrap_or(0));
        }
    }
    trimming::warning(raw, table_bytes, free_bytes)
}
