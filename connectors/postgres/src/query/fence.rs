//! Determines how far a table can be read without missing a row that is committed later.
//!
//! A row gets its id or timestamp when it is written, but becomes visible only when it is committed. It can therefore
//! appear before rows that were already read. A fence consists of a value that new transactions will exceed, and of the
//! transactions that are in progress. Once those have ended, every row up to that value is visible. Two cases are not
//! covered. One is a transaction that obtains its timestamp or id long before its first write, because it has no
//! transaction id until then. The other is ids that are not assigned in order.

use super::{
    config::Settings,
    instant::{self, Instant},
    statement::{self, Upper},
    tables::Target,
    zone,
};
use crate::{
    error::{Error, Result},
    net::Sql,
};
use std::time::Duration;

/// How long the poll that creates a fence waits for transactions in progress. Later polls do not wait.
const TRANSACTION_WAIT: Duration = Duration::from_secs(1);
/// The polling interval during that wait.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The delay after which held-back rows are reported.
const REPORT_AFTER: Duration = Duration::from_secs(60);

/// The fence of one table.
#[derive(Debug, Default)]
pub(super) struct Fence {
    safe: Option<Upper>,
    /// The bound that becomes safe once all transactions below this id have ended, and when it was taken.
    pending: Option<(Upper, u64, tokio::time::Instant)>,
    reported: bool,
}

impl Fence {
    /// The bound up to which `target` can be read now. Returns `None` if no bound is safe yet.
    pub(super) async fn upper(
        &mut self,
        sql: &Sql,
        settings: &Settings,
        keys: &statement::Keys,
        target: &Target,
    ) -> Result<Option<Upper>> {
        if !settings.mode.uses_timestamp() && !settings.mode.uses_incrementing() {
            return Ok(Some(Upper::Open));
        }
        if !settings.wait {
            let open = !settings.mode.uses_timestamp();
            return Ok(Some(if open { Upper::Open } else { self.now(sql, settings, keys).await? }));
        }
        let began = tokio::time::Instant::now();
        let new = self.pending.is_none();
        if new {
            let value = if settings.mode.uses_timestamp() {
                self.now(sql, settings, keys).await?
            } else {
                last_id(sql, keys, target).await?
            };
            // Read the next transaction id after the bound, so that every transaction that wrote rows up to the bound
            // has a lower id.
            let (_, next) = in_progress(sql).await?;
            self.pending = Some((value, next, began));
        }
        while let Some((value, next, _)) = self.pending {
            let (oldest, _) = in_progress(sql).await?;
            if oldest >= next {
                (self.safe, self.pending, self.reported) = (Some(value), None, false);
            } else if !new || began.elapsed() >= TRANSACTION_WAIT {
                break;
            } else {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(self.safe)
    }

    /// The bound that transactions in progress are holding back, and for how long they have done so.
    pub(super) fn pending(&self) -> Option<(Upper, Duration)> {
        self.pending.map(|(upper, _, since)| (upper, since.elapsed()))
    }

    /// How long the bound has been held back, if that is long enough to report.
    pub(crate) fn held_back(&mut self) -> Option<Duration> {
        let since = self.pending.as_ref()?.2.elapsed();
        (since >= REPORT_AFTER && !std::mem::replace(&mut self.reported, true)).then_some(since)
    }

    async fn now(&self, sql: &Sql, settings: &Settings, keys: &statement::Keys) -> Result<Upper> {
        Ok(Upper::Time(zone::position_at(sql, settings, keys, clock(sql).await?.minus(settings.delay)).await?))
    }
}

/// The server's clock. On a standby, it is the time of the last replayed commit, because earlier rows may still arrive.
pub(super) async fn clock(sql: &Sql) -> Result<Instant> {
    let query = "SELECT (CASE WHEN pg_is_in_recovery() THEN coalesce(pg_last_xact_replay_timestamp(), '-infinity') \
                 ELSE clock_timestamp() END) AT TIME ZONE 'UTC'";
    let row = sql.row("the server's clock can't be read", query).await?;
    let text = row.as_ref().and_then(|row| row.get(0)).unwrap_or_default();
    instant::parse(text.as_bytes()).map_err(|error| Error::Protocol(error.to_string()))
}

/// The greatest visible id.
async fn last_id(sql: &Sql, keys: &statement::Keys, target: &Target) -> Result<Upper> {
    let column = statement::column(keys.incrementing.as_deref().unwrap_or_default());
    let row = sql.row(&target.action(), &format!("SELECT max({column}) FROM {} AS _q", target.from)).await?;
    match row.as_ref().and_then(|row| row.get(0)) {
        None => Ok(Upper::Nothing),
        Some(text) => text.parse().map(Upper::Id).map_err(|_| super::rows::no_number()),
    }
}

/// The id of the oldest transaction in progress, and the next transaction id.
async fn in_progress(sql: &Sql) -> Result<(u64, u64)> {
    let query = "SELECT txid_snapshot_xmin(s), txid_snapshot_xmax(s) FROM txid_current_snapshot() s";
    let row = sql.row("the transactions in progress can't be read", query).await?;
    let number = |index| row.as_ref().and_then(|row| row.get(index)).and_then(|text| text.parse().ok());
    let numbers = number(0).zip(number(1));
    numbers.ok_or_else(|| Error::Protocol("something else than numbers of transactions".to_owned()))
}
