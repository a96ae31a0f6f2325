//! Conditions that keep rows from being read although no query fails: an open transaction that holds them back, or a
//! recreated table whose numbering restarts.

use super::{
    config::{Mode, Settings},
    fence::{self, Pending},
    statement::{self, Keys, Time, Upper},
    zone,
};
use crate::{
    error::Result,
    net::{Sql, literal},
};
use levada_connector_api::{Diagnostic, DiagnosticKind};
use levada_connector_jdbc::query::Job;
use std::time::Duration;
use tokio::time::Instant;

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The known obstacles for one table.
#[derive(Debug, Default)]
pub(super) struct Obstacles {
    /// Why the table cannot be read at all.
    gone: Option<String>,
    /// Why some of its rows are delayed.
    held: Option<String>,
    /// Why its new rows are skipped.
    skipped: Option<String>,
    /// How `db.timezone` contradicts the server.
    zone: Option<String>,
    looked: Option<Instant>,
}

impl Obstacles {
    /// Records why the table cannot be read, or that it can. Returns whether that is a change.
    pub(crate) fn set_gone(&mut self, gone: Option<String>) -> bool {
        let new = self.gone != gone;
        self.gone = gone;
        new
    }

    /// Makes the next [`Self::check`] run, however recent the last one is.
    pub(super) fn expire(&mut self) {
        self.looked = None;
    }

    /// The problems of the job's table or query.
    pub(super) fn diagnostics(&self, job: &Job) -> Vec<Diagnostic> {
        let diagnostic = |text: &String| {
            let mut diagnostic = Diagnostic::degraded(text);
            diagnostic.table = job.target.table.as_ref().map(ToString::to_string);
            diagnostic
        };
        let gone = self.gone.iter().map(|text| diagnostic(text).with_kind(DiagnosticKind::TABLE_STOPPED));
        gone.chain([&self.held, &self.skipped, &self.zone].into_iter().flatten().map(diagnostic)).collect()
    }

    /// Checks for obstacles if the interval has elapsed. `held` is the bound that transactions in progress are holding
    /// back.
    pub(super) async fn check(
        &mut self,
        sql: &Sql,
        settings: &Settings,
        (job, keys): (&Job, &Keys),
        held: Option<&Pending>,
    ) -> Result<()> {
        if settings.mode == Mode::Bulk || self.looked.is_some_and(|looked| looked.elapsed() < CHECK_INTERVAL) {
            return Ok(());
        }
        self.looked = Some(Instant::now());
        self.zone = zone::mismatch(sql, settings, keys, &job.target, fence::clock(sql).await?).await?;
        self.held = match held.filter(|held| held.since.elapsed() >= CHECK_INTERVAL) {
            Some(held) if has_rows(sql, settings, (job, keys), held.upper).await? => {
                Some(holder(sql, job, held).await?)
            }
            _ => None,
        };
        self.skipped = match (settings.mode, job.position.incrementing, &keys.incrementing, &job.target.table) {
            (Mode::Incrementing, Some(last), Some(column), Some(_)) => skipped(sql, job, column, last).await?,
            _ => None,
        };
        Ok(())
    }
}

/// The last value of the table's sequence, if it and all rows lie before the job's position.
pub(super) async fn restarted(sql: &Sql, settings: &Settings, job: &Job, keys: &Keys) -> Result<Option<i64>> {
    let (Some(last), Some(column), Some(_)) = (job.last_read_id(settings), &keys.incrementing, &job.target.table)
    else {
        return Ok(None);
    };
    let (from, id) = (&job.target.from, statement::column(column));
    let query = format!(
        "SELECT n FROM pg_sequence_last_value(pg_get_serial_sequence({}, {})::regclass) AS _s (n) \
         WHERE n > 0 AND n < {last} AND NOT EXISTS (SELECT 1 FROM {from} AS _q WHERE {id} > _s.n)",
        literal(from),
        literal(column)
    );
    let row = sql.row(&job.target.action(), &query).await?;
    Ok(row.as_ref().and_then(|row| row.get(0)?.parse().ok()))
}

/// Whether there are rows after the position and up to `upper`.
async fn has_rows(sql: &Sql, settings: &Settings, (job, keys): (&Job, &Keys), upper: Upper) -> Result<bool> {
    if upper == Upper::Nothing {
        return Ok(false);
    }
    let time = Time::new(keys, &settings.zone, settings.utc);
    let conditions = statement::conditions(settings.mode, &time, job.position, upper);
    let query = format!("SELECT 1 FROM {} AS _q{conditions} LIMIT 1", job.target.from);
    Ok(sql.row(&job.target.action(), &query).await?.is_some())
}

/// Describes a transaction that holds rows back.
async fn holder(sql: &Sql, job: &Job, held: &Pending) -> Result<String> {
    let who = held.transactions.describe(sql).await?;
    Ok(format!(
        "new rows of {} wait since {} seconds for a transaction that may still add rows before them: {who}. End it, or set \
         wait.for.transactions=false and miss what it may still commit",
        job.target,
        held.since.elapsed().as_secs()
    ))
}

/// Detects that new rows get ids that were already read, because the table's sequence is below the position.
async fn skipped(sql: &Sql, job: &Job, column: &str, last: i64) -> Result<Option<String>> {
    let action = job.target.action();
    let query = format!(
        "SELECT pg_sequence_last_value(pg_get_serial_sequence({}, {})::regclass)",
        literal(&job.target.from),
        literal(column)
    );
    let row = sql.row(&action, &query).await?;
    let next = row.as_ref().and_then(|row| row.get(0)).and_then(|text| text.parse::<i64>().ok());
    // A descending or unused sequence is inconclusive.
    let Some(next) = next.filter(|next| *next < last) else { return Ok(None) };
    let behind =
        format!("SELECT 1 FROM {} AS _q WHERE {} <= {next} LIMIT 1", job.target.from, statement::column(column));
    if sql.row(&action, &behind).await?.is_none() {
        return Ok(None);
    }
    Ok(Some(format!(
        "{} numbers its rows from {next} on in column {column}, and those up to {last} count as read: it was \
         recreated or its sequence was reset, and its new rows are not read. Delete the connector's offsets \
         to read the table from its start",
        job.target
    )))
}
