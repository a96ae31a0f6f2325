//! Probes new, rewritten and lost partitions, so that the upkeep of partitions does not cost a read of their table.
//!
//! Each probe gives up at once behind a lock (invariant 14). What it has not proved is repaired.

use super::{
    bounds::remaining_range,
    identities::{PROBE_TIME, has_row},
    number, optional, text, texts,
};
use crate::{
    error::{Error, Result},
    filter::Filters,
    net::Sql,
};
use levada_table_sync::{NewFiles, ProbedFiles};
use std::collections::BTreeSet;
use tokio::time::Instant;

const ACTION: &str = "a partition can't be probed";
const OLDEST_RUNNING: &str = "txid_snapshot_xmin(txid_current_snapshot())";
/// A row stores its transaction id in 32 bits, so ids that are further apart cannot be ordered.
const MAX_HORIZON_AGE: u64 = 1 << 30;

/// A transaction id before which all transactions had ended when a scan began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Horizon(u64);

impl Horizon {
    pub(crate) async fn read(sql: &Sql) -> Result<Option<Self>> {
        let row = sql.row(ACTION, &format!("SELECT {OLDEST_RUNNING}")).await?;
        row.map(|row| number(&row, 0).map(Self)).transpose()
    }
}

/// `horizon` is that of the scan which saw the earlier files. Without it, no rewrite is proved harmless.
pub(crate) async fn probe_files(
    sql: &Sql,
    files: &NewFiles,
    horizon: Option<Horizon>,
    filters: &Filters,
) -> Result<ProbedFiles> {
    let mut probed = ProbedFiles { intact: created_as_partitions(sql, files).await?, ..ProbedFiles::default() };

    let started = Instant::now();
    for (&partition, &table) in &files.added {
        if !probed.intact.contains(&partition)
            && started.elapsed() < PROBE_TIME
            && let Some(condition) = condition(sql, partition, table, filters).await?
        {
            probed.conditions.insert(partition, condition);
        }
    }

    for (&table, remaining) in &files.remaining {
        if let Some(range) = remaining_range(sql, table, remaining, filters).await? {
            probed.remaining_ranges.insert(table, range);
        }
    }

    if let Some(horizon) = horizon {
        probed.intact.extend(compacted(sql, &files.rewritten, horizon).await?);
    }
    Ok(probed)
}

fn oid_array<'a>(oids: impl Iterator<Item = &'a u64>) -> String {
    format!("'{{{}}}'::oid[]", oids.map(u64::to_string).collect::<Vec<_>>().join(","))
}

/// A recursive query that pairs each of these relations with itself and each of its ancestors.
fn with_ancestors(oids: &str) -> String {
    format!(
        "WITH RECURSIVE up(leaf, id) AS (SELECT leaf, leaf FROM unnest({oids}) leaf \
         UNION ALL SELECT leaf, inhparent FROM up JOIN pg_inherits ON inhrelid = id)"
    )
}

/// The new partitions that have been logged partitions of their table since `CREATE TABLE`, and still have their first
/// file. The stream has every row of those.
///
/// `ATTACH PARTITION` updates the catalog row of each column, and nothing updates those of the system columns. So a
/// relation was never attached if the command that created it also wrote the row of an inherited column.
async fn created_as_partitions(sql: &Sql, files: &NewFiles) -> Result<BTreeSet<u64>> {
    if files.added.is_empty() {
        return Ok(BTreeSet::new());
    }

    let query = format!(
        "{} SELECT leaf FROM up JOIN pg_class c ON c.oid = id JOIN pg_class l ON l.oid = leaf \
         WHERE c.relispartition AND l.relfilenode = l.oid AND l.relpersistence = 'p' GROUP BY leaf \
         HAVING bool_and(EXISTS (SELECT FROM pg_attribute a JOIN pg_attribute s ON s.attrelid = a.attrelid AND s.attnum = -1 \
         WHERE a.attrelid = id AND a.attnum > 0 AND NOT a.attislocal AND a.xmin = s.xmin AND a.cmin = s.cmin))",
        with_ancestors(&oid_array(files.added.keys()))
    );
    sql.rows(ACTION, &query).await?.iter().map(|row| number(row, 0)).collect()
}

/// The partition's constraint, by which the server skips the other partitions when it reads the table.
async fn condition(sql: &Sql, partition: u64, table: u64, filters: &Filters) -> Result<Option<String>> {
    let query = format!(
        "SET LOCAL lock_timeout = 200; SELECT pg_get_partition_constraintdef({partition}), nspname, relname, \
         (SELECT json_agg(attname) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = {table} \
         AND c.oid IN (SELECT relid::oid FROM pg_partition_ancestors({partition}))"
    );
    let row = match sql.row(ACTION, &query).await {
        Ok(Some(row)) => row,
        Ok(None) | Err(Error::Server { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let Some(condition) = optional(&row, 0) else { return Ok(None) };

    // The condition is stored, and its bounds could show hidden values (invariant 16).
    let schema = text(&row, 1)?;
    let name = text(&row, 2)?;
    let is_shown = |column: &String| {
        !filters.leaves_intact(schema, name, column) && condition.contains(&column.replace('"', "\"\""))
    };
    Ok((!texts(optional(&row, 3)).iter().any(is_shown)).then(|| condition.to_owned()))
}

/// The rewritten relations that have kept their rows, as after `VACUUM FULL`, `CLUSTER` or `SET TABLESPACE`.
///
/// Those keep the transaction id of each row. A truncation or a conversion leaves no row that is older than the
/// statement. So one row from before the `horizon` is proof, unless the relation was detached meanwhile.
async fn compacted(sql: &Sql, rewritten: &BTreeSet<u64>, Horizon(horizon): Horizon) -> Result<BTreeSet<u64>> {
    let mut compacted = BTreeSet::new();
    if rewritten.is_empty() {
        return Ok(compacted);
    }

    let is_old = format!("age(xmin) > age('{}'::xid)", horizon as u32);
    let query = format!(
        "{} SELECT leaf, leaf::regclass FROM up WHERE {OLDEST_RUNNING} - {horizon} BETWEEN 0 AND {MAX_HORIZON_AGE} \
         GROUP BY leaf HAVING bool_and(NOT EXISTS (SELECT FROM pg_inherits WHERE inhrelid = id AND NOT {is_old}))",
        with_ancestors(&oid_array(rewritten.iter()))
    );

    let started = Instant::now();
    for row in sql.rows(ACTION, &query).await? {
        let relation = format!("ONLY {}", text(&row, 1)?);
        if started.elapsed() < PROBE_TIME && has_row(sql, &relation, &is_old).await? == Some(true) {
            compacted.insert(number(&row, 0)?);
        }
    }
    Ok(compacted)
}
