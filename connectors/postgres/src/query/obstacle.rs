//! Conditions that keep rows from being read although no query fails: an open transaction that holds them back, or a
//! recreated table whose numbering restarts.

use super::{
    config::{Mode, Settings},
    statement::{self, Keys, Time, Upper},
};
use crate::{
    error::Result,
    net::{Sql, literal},
};
use levada_connector_kit::jdbc::query::Job;
use std::time::Duration;
use tokio::time::Instant;

/// Time between two looks.
const EVERY: Duration = Duration::from_secs(5);

/// What is known of one table's troubles.
#[derive(Debug, Default)]
pub(super) struct Obstacles {
    /// Why no row of it comes.
    gone: Option<String>,
    /// Why some of its rows do not come yet.
    held: Option<String>,
    /// Why its new rows are passed over.
    passed: Option<String>,
    looked: Option<Instant>,
}

impl Obstacles {
    /// Notes why it can't be read, or that it could be; says whether that is news.
    pub(crate) fn set_gone(&mut self, gone: Option<String>) -> bool {
        let new = self.gone != gone;
        self.gone = gone;
        new
    }

    /// All of it, for people.
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        [&self.gone, &self.held, &self.passed].into_iter().flatten().map(String::as_str)
    }

    /// Looks, when it is time to. `held` is up to where rows could be read but for transactions in progress, and since when.
    pub(super) async fn look(
        &mut self,
        sql: &Sql,
        settings: &Settings,
        (job, keys): (&Job, &Keys),
        held: Option<(Upper, Duration)>,
    ) -> Result<()> {
        if settings.mode == Mode::Bulk || self.looked.is_some_and(|looked| looked.elapsed() < EVERY) {
            return Ok(());
        }
        self.looked = Some(Instant::now());
        self.held = match held.filter(|(_, since)| *since >= EVERY) {
            Some((upper, since)) if has_rows(sql, settings, (job, keys), upper).await? => {
                Some(holder(sql, job, since).await?)
            }
            _ => None,
        };
        self.passed = match (settings.mode, job.position.incrementing, &keys.incrementing, &job.target.table) {
            (Mode::Incrementing, Some(last), Some(column), Some(_)) => passed(sql, job, column, last).await?,
            _ => None,
        };
        Ok(())
    }
}

/// Whether there are rows behind the position and up to `upper`.
async fn has_rows(sql: &Sql, settings: &Settings, (job, keys): (&Job, &Keys), upper: Upper) -> Result<bool> {
    if upper == Upper::Nothing {
        return Ok(false);
    }
    let time = Time::new(keys, &settings.zone, settings.utc);
    let conditions = statement::conditions(settings.mode, &time, job.position, upper);
    let query = format!("SELECT 1 FROM {} AS _q{conditions} LIMIT 1", job.target.from);
    Ok(sql.row(&job.target.action(), &query).await?.is_some())
}

/// The transaction that has been in progress for longest.
async fn holder(sql: &Sql, job: &Job, since: Duration) -> Result<String> {
    let query = "SELECT pid, coalesce(usename, ''), coalesce(state, 'another role''s') FROM pg_stat_activity \
                 WHERE backend_xid IS NOT NULL ORDER BY age(backend_xid) DESC LIMIT 1";
    let row = sql.row("the transactions in progress can't be inspected", query).await?;
    let who = row.as_ref().map_or_else(
        || "a prepared transaction, see pg_prepared_xacts".to_owned(),
        |row| {
            let field = |index| row.get(index).unwrap_or_default();
            format!("that of process {} (role {}, {})", field(0), field(1), field(2))
        },
    );
    Ok(format!(
        "new rows of {} wait since {} seconds for a transaction that may still add rows before them: {who}. End it, or set \
         wait.for.transactions=false and miss what it may still commit",
        job.target,
        since.as_secs()
    ))
}

/// Whether new rows get numbers that were read already: the table's own sequence is behind the position.
async fn passed(sql: &Sql, job: &Job, column: &str, last: i64) -> Result<Option<String>> {
    let action = job.target.action();
    let query = format!(
        "SELECT pg_sequence_last_value(pg_get_serial_sequence({}, {})::regclass)",
        literal(&job.target.from),
        literal(column)
    );
    let row = sql.row(&action, &query).await?;
    let next = row.as_ref().and_then(|row| row.get(0)).and_then(|text| text.parse::<i64>().ok());
    // A sequence that counts down, or one that nobody has used, says nothing.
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
