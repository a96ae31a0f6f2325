//! The transactions that can still commit a row with an id or a time that has already passed.
//!
//! A transaction gets its id only with its first write, but `now()` is the time of its start. So they are also identified by
//! their virtual ids in `pg_locks`, which every role can read. A prepared transaction keeps its virtual id.

use super::config::Settings;
use crate::{
    error::{Error, Result},
    net::{LEVADA, Sql, literal},
};
use levada_connector_api::ErrorKind;
use levada_connector_jdbc::Loss;

const ACTION: &str = "the transactions in progress can't be read";

/// The locks of transactions that have written a table, or taken a number from a sequence. Maintenance has that lock only on
/// indexes and TOAST tables.
const WRITERS: &str = "l.mode = 'RowExclusiveLock' AND l.database = d.oid \
     AND (SELECT relkind FROM pg_class WHERE oid = l.relation) IN ('r', 'p', 'f', 'S')";

/// The processes that vacuum a table or build an index. Every role sees their pids, but not their commands.
const MAINTAINERS: &str = "SELECT pid FROM pg_stat_progress_vacuum UNION SELECT pid FROM pg_stat_progress_create_index";

/// The transactions that were in progress at one time.
#[derive(Debug)]
pub(super) struct OpenTransactions {
    /// Those with a lower id were in progress or had ended.
    next_id: u64,
    /// The virtual ids of those that may have no id, or a higher one.
    virtual_ids: Vec<String>,
}

impl OpenTransactions {
    /// Those that are in progress now. Only a timestamp mode has to wait for the ones that have not written yet.
    pub(super) async fn list(sql: &Sql, settings: &Settings) -> Result<Self> {
        let mut condition = WRITERS.to_owned();
        if settings.mode.uses_timestamp() && !settings.losses.allows(Loss::LateCommit) {
            // Autovacuum has no role. Dumps and Levada's own reads take long, and write nothing afterwards.
            condition = format!(
                "{WRITERS} OR l.locktype = 'virtualxid' AND a.datid = d.oid AND a.usesysid IS NOT NULL \
                 AND a.application_name NOT IN ('pg_dump', '{LEVADA}') AND a.application_name NOT LIKE '{LEVADA}: %'"
            );
        }

        // No session of a standby writes.
        let query = format!(
            "SELECT DISTINCT l.virtualtransaction FROM pg_locks l LEFT JOIN pg_stat_activity a ON a.pid = l.pid \
             JOIN pg_database d ON d.datname = current_database() \
             WHERE l.pid IS DISTINCT FROM pg_backend_pid() AND NOT pg_is_in_recovery() AND ({condition})"
        );
        let virtual_ids = first_column_if_supported(sql, &query).await?;

        let (_, next_id) = ids(sql).await?;
        Ok(Self { next_id, virtual_ids })
    }

    /// Whether all of them have ended, or have turned out to be maintenance.
    pub(super) async fn have_ended(&mut self, sql: &Sql) -> Result<bool> {
        if !self.virtual_ids.is_empty() {
            let maintainers = first_column_if_supported(sql, MAINTAINERS).await?;

            // A predicate lock outlives its transaction.
            let query = format!(
                "WITH l AS (SELECT * FROM pg_locks) SELECT virtualtransaction FROM l WHERE mode <> 'SIReadLock' AND {} \
                 EXCEPT {}",
                self.has_virtual_id(),
                maintenance(&maintainers)
            );
            self.virtual_ids = first_column(sql, &query).await?;
        }
        if !self.virtual_ids.is_empty() {
            return Ok(false);
        }

        let (oldest_id, _) = ids(sql).await?;
        Ok(oldest_id >= self.next_id)
    }

    /// Describes one that has not ended, for a report.
    pub(super) async fn describe(&self, sql: &Sql) -> Result<String> {
        let condition = if self.virtual_ids.is_empty() {
            "backend_xid IS NOT NULL".to_owned()
        } else {
            format!("pid IN (SELECT pid FROM pg_locks WHERE {})", self.has_virtual_id())
        };
        let query = format!(
            "SELECT pid, coalesce(usename, ''), coalesce(state, 'another role''s') FROM pg_stat_activity \
             WHERE {condition} ORDER BY age(backend_xid) DESC LIMIT 1"
        );

        let Some(row) = sql.row(ACTION, &query).await? else {
            return Ok("a prepared transaction, see pg_prepared_xacts".to_owned());
        };
        let field = |index| row.get(index).unwrap_or_default();
        Ok(format!("that of process {} (role {}, {})", field(0), field(1), field(2)))
    }

    fn has_virtual_id(&self) -> String {
        let ids: Vec<_> = self.virtual_ids.iter().map(|id| literal(id)).collect();
        format!("virtualtransaction IN ({})", ids.join(", "))
    }
}

/// Selects the transactions of `VACUUM` and of concurrent index builds from the locks `l`, which must be newer than the pids of
/// the `maintainers`. These commands take long, and no statement can follow them in their transaction.
///
/// Their lock alone proves nothing, because a transaction also keeps it after `ANALYZE`, `COMMENT` and some kinds of `ALTER TABLE`.
/// An index build that is not concurrent has a `ShareLock`. Parallel workers are the only processes that share their leader's lock.
fn maintenance(maintainers: &[String]) -> String {
    let is_exclusive = "granted AND locktype = 'relation' AND mode = 'ShareUpdateExclusiveLock'";
    format!(
        "SELECT virtualtransaction FROM l WHERE {is_exclusive} AND (database, relation) IN \
         (SELECT database, relation FROM l WHERE {is_exclusive} AND pid = ANY ({}::int[]) \
         AND pid NOT IN (SELECT pid FROM l WHERE locktype = 'relation' AND mode = 'ShareLock' AND pid IS NOT NULL))",
        literal(&format!("{{{}}}", maintainers.join(",")))
    )
}

/// Returns nothing if the server lacks the query's views, as a PostgreSQL-compatible one may.
async fn first_column_if_supported(sql: &Sql, query: &str) -> Result<Vec<String>> {
    match first_column(sql, query).await {
        Err(error @ Error::Server { .. }) if error.kind() != ErrorKind::Retriable => {
            tracing::debug!(%error, "the server's sessions can't be inspected");
            Ok(Vec::new())
        }
        listed => listed,
    }
}

async fn first_column(sql: &Sql, query: &str) -> Result<Vec<String>> {
    let rows = sql.rows(ACTION, query).await?;
    Ok(rows.iter().filter_map(|row| row.get(0)).map(str::to_owned).collect())
}

/// The id of the oldest transaction in progress, and the one after the last that has ended.
async fn ids(sql: &Sql) -> Result<(u64, u64)> {
    let query = "SELECT txid_snapshot_xmin(s), txid_snapshot_xmax(s) FROM txid_current_snapshot() s";
    let row = sql.row(ACTION, query).await?;

    let number = |index| row.as_ref().and_then(|row| row.get(index)).and_then(|text| text.parse().ok());
    let numbers = number(0).zip(number(1));
    numbers.ok_or_else(|| Error::Protocol("something else than numbers of transactions".to_owned()))
}
