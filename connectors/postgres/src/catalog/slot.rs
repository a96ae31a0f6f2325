//! The replication slot.

use super::{number, optional};
use crate::{
    config::StreamingConfig,
    error::{Error, Result},
    lsn::Lsn,
    net::{Replication, Sql, literal},
};
use std::time::Duration;

/// The first server version with failover slots.
pub(crate) const FAILOVER_VERSION: u32 = 170_000;

/// The state of a slot on the server.
#[derive(Clone, Debug)]
pub(crate) struct SlotState {
    /// Plug-in.
    pub plugin: String,
    /// Database.
    pub database: String,
    /// Process that streams it.
    pub active_pid: Option<i64>,
    /// The confirmed flush position; `None` if the slot has lost its WAL.
    pub confirmed: Option<Lsn>,
    /// `reserved`, `extended`, `unreserved`, `lost`.
    pub wal_status: String,
    /// Why it can't be used any more (PostgreSQL 16).
    pub invalid: Option<String>,
    /// Bytes of WAL that it retains.
    pub retained: i64,
    /// Bytes of WAL that are not confirmed yet.
    pub behind: i64,
    /// Bytes that can be written before it is lost (`max_slot_wal_keep_size`, PostgreSQL 13).
    pub safe: Option<i64>,
}

#[cfg(test)]
impl SlotState {
    /// A healthy, inactive slot that is confirmed up to `confirmed`.
    pub(crate) fn at(confirmed: u64) -> Self {
        Self {
            plugin: "pgoutput".to_owned(),
            database: "d".to_owned(),
            active_pid: None,
            confirmed: Some(Lsn(confirmed)),
            wal_status: "reserved".to_owned(),
            invalid: None,
            retained: 0,
            behind: 0,
            safe: None,
        }
    }
}

impl SlotState {
    /// Whether the server can no longer stream from it.
    pub(crate) fn is_lost(&self) -> bool {
        self.wal_status == "lost" || self.invalid.is_some()
    }

    /// Explains why it is lost, and names the relevant setting.
    pub(crate) fn loss(&self) -> &str {
        match self.invalid.as_deref() {
            None | Some("wal_removed") => "its log was removed, see max_slot_wal_keep_size",
            Some("idle_timeout") => "it was idle for longer than idle_replication_slot_timeout",
            Some("wal_level_insufficient") => {
                "wal_level was lowered from logical, or the primary has lost its last logical slot"
            }
            Some("rows_removed") => "rows it needs were removed on the primary, see hot_standby_feedback",
            Some(other) => other,
        }
    }
}

/// The slot of a configuration.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    name: String,
    failover: bool,
    timeout: Duration,
}

/// A newly created slot and its snapshot.
#[derive(Clone, Debug)]
pub(crate) struct NewSlot {
    /// Where its stream begins.
    pub start: Lsn,
    /// The name of the exported snapshot. It is valid until the creating session runs another command.
    pub snapshot: Option<String>,
}

impl Slot {
    pub(crate) fn new(config: &StreamingConfig) -> Self {
        let seconds = u64::try_from(config.create_slot_timeout_seconds).unwrap_or(90);
        Self { name: config.slot_name.clone(), failover: config.slot_failover, timeout: Duration::from_secs(seconds) }
    }

    /// Queries its state; `None` if it does not exist.
    pub(crate) async fn state(&self, sql: &Sql, version: u32) -> Result<Option<SlotState>> {
        let status = if version >= 130_000 { "wal_status" } else { "NULL" };
        let invalid = match version {
            170_000.. => "invalidation_reason",
            160_000.. => "CASE WHEN conflicting THEN 'conflicting' END",
            _ => "NULL",
        };
        let safe = if version >= 130_000 { "safe_wal_size" } else { "NULL" };
        let end = "(CASE WHEN pg_is_in_recovery() THEN pg_last_wal_receive_lsn() ELSE pg_current_wal_lsn() END)";
        let query = format!(
            "SELECT plugin, database, active_pid, confirmed_flush_lsn, {status}, {invalid}, \
             ({end} - restart_lsn)::bigint, ({end} - confirmed_flush_lsn)::bigint, {safe} \
             FROM pg_replication_slots WHERE slot_name = {}",
            literal(&self.name)
        );
        let Some(row) = sql.row("the replication slot can't be inspected", &query).await? else { return Ok(None) };
        Ok(Some(SlotState {
            plugin: optional(&row, 0).unwrap_or_default().to_owned(),
            database: optional(&row, 1).unwrap_or_default().to_owned(),
            active_pid: optional(&row, 2).and_then(|pid| pid.parse().ok()),
            confirmed: optional(&row, 3).and_then(|lsn| lsn.parse().ok()),
            wal_status: optional(&row, 4).unwrap_or("reserved").to_owned(),
            invalid: optional(&row, 5).map(str::to_owned),
            retained: optional(&row, 6).and_then(|bytes| bytes.parse().ok()).unwrap_or(0),
            behind: optional(&row, 7).and_then(|bytes| bytes.parse().ok()).unwrap_or(0),
            safe: optional(&row, 8).and_then(|bytes| bytes.parse().ok()),
        }))
    }

    /// Creates the slot. With `export`, its snapshot is exported.
    pub(crate) async fn create(&self, session: &mut Replication, version: u32, export: bool) -> Result<NewSlot> {
        let action = format!("the replication slot {} can't be created", self.name);
        let snapshot = if export { "export" } else { "nothing" };
        let failover = if self.failover && version >= FAILOVER_VERSION { ", FAILOVER true" } else { "" };
        let sql = if version >= 150_000 {
            format!("CREATE_REPLICATION_SLOT \"{}\" LOGICAL pgoutput (SNAPSHOT '{snapshot}'{failover})", self.name)
        } else {
            let old = if export { "EXPORT_SNAPSHOT" } else { "NOEXPORT_SNAPSHOT" };
            format!("CREATE_REPLICATION_SLOT \"{}\" LOGICAL pgoutput {old}", self.name)
        };

        // The session holds the slot while it waits for the open transactions, which no timeout of the server limits.
        session.check_connection().await?;

        let Ok(rows) = tokio::time::timeout(self.timeout, session.query(&action, &sql)).await else {
            session.cancellation().send().await;
            return Err(Error::server(
                action,
                "57014",
                "transactions that were open before it did not end in time; see pg_stat_activity for the oldest \
                 xact_start, or raise create.slot.command.timeout. A standby also waits for activity on its primary, or \
                 for pg_log_standby_snapshot() there",
            ));
        };
        let rows = rows?;
        let row = rows.first().ok_or_else(|| Error::Protocol("no response to CREATE_REPLICATION_SLOT".to_owned()))?;
        let field = |index: usize| row.get(index).and_then(|field| field.as_deref());
        let start = field(1).and_then(|lsn| lsn.parse().ok());
        let start = start.ok_or_else(|| Error::Protocol("a slot without a position".to_owned()))?;
        Ok(NewSlot { start, snapshot: field(2).filter(|name| export && !name.is_empty()).map(str::to_owned) })
    }

    /// Whether the server is a primary that is set up for failover slots. A standby needs a physical slot to synchronize them.
    pub(crate) async fn can_fail_over(sql: &Sql, version: u32) -> Result<bool> {
        let query = "SELECT 1 WHERE NOT pg_is_in_recovery() AND (current_setting('synchronized_standby_slots') <> '' \
                     OR EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary))";
        Ok(version >= FAILOVER_VERSION && sql.row("the standbys' slots can't be listed", query).await?.is_some())
    }

    /// Has the slot created as a failover slot if the server is a primary that is set up for those.
    pub(crate) async fn follow_standbys(&mut self, sql: &Sql, version: u32) -> Result<()> {
        self.failover = Self::can_fail_over(sql, version).await?;
        Ok(())
    }

    /// Makes an existing slot a failover slot, or an ordinary one, as configured.
    pub(crate) async fn apply_failover(&self, session: &mut Replication, version: u32) -> Result<()> {
        if version < FAILOVER_VERSION {
            return Ok(());
        }
        let Self { name, failover, .. } = self;
        let action = format!("slot.failover can't be applied to replication slot {name}");
        let differing = format!(
            "SELECT active FROM pg_replication_slots WHERE slot_name = {} AND failover <> {failover} AND NOT pg_is_in_recovery()",
            literal(name)
        );
        match session.query(&action, &differing).await?.first().and_then(|row| row.first()?.as_deref()) {
            None => Ok(()),
            // The command would wait for the other session without a limit.
            Some("t") => Err(Error::server(action, "55006", "another session is using it")),
            Some(_) => session
                .query(&action, &format!("ALTER_REPLICATION_SLOT \"{name}\" (FAILOVER {failover})"))
                .await
                .map(drop),
        }
    }

    /// Creates the slot, after dropping an existing one.
    pub(crate) async fn recreate(
        &self,
        sql: &Sql,
        session: &mut Replication,
        version: u32,
        export: bool,
    ) -> Result<NewSlot> {
        self.drop(sql).await?;
        self.create(session, version, export).await
    }

    /// Drops the slot, if it exists.
    pub(crate) async fn drop(&self, sql: &Sql) -> Result<()> {
        let query = format!(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = {}",
            literal(&self.name)
        );
        sql.execute("the replication slot can't be dropped", &query).await
    }

    /// What follows `FROM` for this slot, if the server is a standby on which it is neither read nor synchronized.
    fn abandoned(&self) -> String {
        format!(
            "pg_replication_slots s WHERE slot_name = {} AND database = current_database() AND pg_is_in_recovery() \
             AND NOT active AND NOT to_jsonb(s) @> '{{\"synced\": true}}'",
            literal(&self.name)
        )
    }

    /// Whether the server is a standby on which nothing advances this slot.
    pub(crate) async fn is_abandoned(&self, sql: &Sql) -> Result<bool> {
        let query = format!("SELECT 1 FROM {}", self.abandoned());
        Ok(sql.row("the replication slot can't be inspected", &query).await?.is_some())
    }

    /// Drops such a slot if its server follows a primary, because the switchover may otherwise be undone. Returns whether it has.
    pub(crate) async fn drop_abandoned(&self, sql: &Sql) -> Result<bool> {
        let query = format!(
            "SELECT pg_drop_replication_slot(slot_name) FROM {} AND EXISTS (SELECT FROM pg_stat_wal_receiver)",
            self.abandoned()
        );
        Ok(sql.row("the replication slot can't be dropped", &query).await?.is_some())
    }

    /// Drops the slot of this database, unless it is synchronized and so disappears with the primary's.
    pub(crate) async fn release(&self, sql: &Sql) -> Result<()> {
        let query = format!(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots s WHERE slot_name = {} \
             AND database = current_database() AND NOT (pg_is_in_recovery() AND to_jsonb(s) @> '{{\"synced\": true}}')",
            literal(&self.name)
        );
        sql.execute("the replication slot can't be dropped", &query).await
    }

    /// Its name.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }
}

/// The oldest supported server version. Older catalogs lack columns that these queries need.
const MIN_VERSION: u32 = 120_000;

/// The server version as a number, such as 150004. Fails if it is too old.
pub(crate) async fn server_version(sql: &Sql) -> Result<u32> {
    let row = sql.row("the server's version can't be read", "SHOW server_version_num").await?;
    new_enough(row.as_ref().map_or(Ok(0), |row| number(row, 0))?)
}

fn new_enough(version: u32) -> Result<u32> {
    if version >= MIN_VERSION {
        return Ok(version);
    }
    let major = version / 10_000;
    Err(Error::Setup(format!(
        "database.hostname: the server is PostgreSQL {major}, and CDC needs PostgreSQL 12 or later; upgrade the \
         server, or read its tables with the query source"
    )))
}

#[cfg(test)]
mod tests {
    use super::new_enough;

    #[test]
    fn versions_before_12_are_rejected() {
        assert_eq!(new_enough(120_000).unwrap(), 120_000);
        for old in [90_624, 100_023, 110_022] {
            assert!(new_enough(old).unwrap_err().to_string().contains("PostgreSQL 12"), "{old}");
        }
    }
}
