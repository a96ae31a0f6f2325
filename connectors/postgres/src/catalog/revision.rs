//! Detects cheaply that no table, type or publication has changed, so that an idle mirror does not describe all its tables
//! every second.

use crate::{error::Result, net::Sql};
use std::time::Duration;

/// How long an unchanged revision stands in for a scan. A table that was created and dropped during a scan leaves no trace in
/// the revision, although the scan may have seen it. A scan of many `tables` is costly, and is repeated less often.
pub(crate) fn revision_lifetime(tables: usize) -> Duration {
    Duration::from_millis(300 * tables.clamp(200, 1000) as u64)
}

/// The temporary tables, with their indexes and TOAST tables. Applications create them all the time, and none is captured.
const TEMPORARY: &str = "WITH temps AS (SELECT oid FROM pg_catalog.pg_class WHERE relpersistence = 't')";

/// The catalogs that scans read, without the rows that never matter to them.
const CATALOGS: [&str; 11] = [
    "pg_attribute WHERE attrelid >= 16384 AND attnum > 0 AND attrelid NOT IN (TABLE temps)",
    "pg_class WHERE relpersistence <> 't'",
    "pg_constraint WHERE conrelid NOT IN (TABLE temps)",
    "pg_enum",
    "pg_index WHERE indrelid NOT IN (TABLE temps)",
    "pg_inherits WHERE inhrelid NOT IN (TABLE temps)",
    "pg_namespace WHERE left(nspname, 3) <> 'pg_'",
    "pg_policy",
    "pg_publication",
    "pg_publication_rel",
    "pg_type WHERE typtype IN ('c', 'e', 'r') AND typrelid NOT IN (TABLE temps)",
];

/// A digest of the transactions that have written the rows of the catalogs. DDL inserts, replaces or deletes such rows, whereas
/// `VACUUM` and `ANALYZE` update them in place.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(Default))]
pub(crate) struct Revision(String);

impl Revision {
    /// Reads it. Do so before the queries that it stands for, so that a change in between is not missed.
    pub(crate) async fn load(sql: &Sql, version: u32) -> Result<Self> {
        let catalogs = CATALOGS.into_iter().chain((version >= 150_000).then_some("pg_publication_namespace"));
        let digest = |rows: &str| format!("(SELECT sum(hashtext(xmin::text)) FROM pg_catalog.{rows})");
        let query = format!("{TEMPORARY} SELECT ROW({})", catalogs.map(digest).collect::<Vec<_>>().join(", "));
        let row = sql.row("the catalog can't be read", &query).await?;
        Ok(Self(row.as_ref().and_then(|row| row.get(0)).unwrap_or_default().to_owned()))
    }
}
