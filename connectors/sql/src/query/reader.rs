//! Reads the targets of a task in turn, each once per poll interval, on one connection.

use super::{describe, select::Select, source};
use crate::{
    connection::Connection,
    error::{Class, Error, Result},
};
use levada_connector_api::{ConnectorError, Problem};
use levada_connector_kit::jdbc::query::{Batch, Gathering, Instant, Job, Position, ReaderInput, Upper};
use std::mem;
use tokio::time;

/// The maximum number of missing tables in the task's health.
const MAX_PROBLEMS: usize = 20;

/// Reads until something fails.
pub(super) async fn run(mut input: ReaderInput) -> Result<()> {
    let mut jobs: Vec<_> =
        mem::take(&mut input.jobs).into_iter().map(|job| (time::Instant::now(), job, false)).collect();
    let mut kept = None;
    loop {
        let Some((index, (due, job, is_missing))) = jobs.iter_mut().enumerate().min_by_key(|(_, (due, ..))| *due)
        else {
            return std::future::pending().await;
        };
        time::sleep_until(*due).await;
        let was_connected = kept.is_some();
        let read = async {
            let mut connection = match kept.take() {
                Some(connection) => connection,
                None => connect(&input).await?,
            };
            let found = read(&input, &mut connection, index, job).await?;
            kept = Some(connection);
            Ok(found)
        };
        match read.await {
            Ok(found) => *is_missing = !found,
            // The server has closed an idle connection, or a table has changed since it was described.
            Err(error @ (Error::Connection { .. } | Error::Database { class: Class::Schema, .. })) if was_connected => {
                tracing::debug!(%error, "the read is repeated on a new connection");
                continue;
            }
            Err(error) => {
                report(&input, &error);
                return Err(error);
            }
        }
        *due = time::Instant::now() + input.settings.poll_interval;
        input.problems.set("connection", Vec::new());
        // The next task reconfiguration removes a dropped table. The other tables continue.
        let missing = jobs.iter().filter(|(.., is_missing)| *is_missing).take(MAX_PROBLEMS);
        input.problems.set(
            "tables",
            missing
                .map(|(_, job, _)| Problem::degraded(format!("{} does not exist and is skipped", job.target)))
                .collect(),
        );
    }
}

fn report(input: &ReaderInput, error: &Error) {
    if error.class() == Class::Transient {
        input.problems.set("connection", vec![Problem::stalled(format!("{error}. The task retries"))]);
    }
}

async fn connect(input: &ReaderInput) -> Result<Connection> {
    let (attempts, backoff) = input.settings.attempts;
    for _ in 1..attempts {
        match source::connect(&input.settings, Some(&input.problems)).await {
            Err(error) if error.class() == Class::Transient => {
                report(input, &error);
                time::sleep(backoff).await;
            }
            done => return done,
        }
    }
    source::connect(&input.settings, Some(&input.problems)).await
}

/// Streams the new rows of a job. Returns false if its table does not exist.
async fn read(input: &ReaderInput, connection: &mut Connection, index: usize, job: &mut Job) -> Result<bool> {
    let settings = &*input.settings;
    let now = if settings.mode.uses_timestamp() { Some(source::clock(connection).await?) } else { None };
    if job.begin(settings) {
        // Stored immediately, so that a restart before the first row does not start at a later time.
        let start = Position { timestamp: now.map(|now| Instant::of_micros(now.micros() - 1)), ..job.position };
        send(
            input,
            &mut job.position,
            Some(Batch { target: index, records: Vec::new(), checkpoint: Some((0, start)) }),
        )?;
    }
    let Job { target, position, .. } = job;
    let columns = describe::columns(connection, settings, target).await?;
    if columns.is_empty() {
        return Ok(false);
    }
    let select = Select::new(settings, target, &columns)?;
    // Round the bound down to whole seconds, like the database clock.
    let whole = |upper: Instant| Instant::of_micros(upper.micros().div_euclid(1_000_000).saturating_mul(1_000_000));
    let upper = now.map_or(Upper::Open, |now| Upper::Time(whole(now.minus(settings.delay))));
    let (action, mut gathering) = (target.action(), Gathering::new(target, settings, index));
    let mut rows = connection.query(&action, select.sql(*position, upper));
    while let Some(row) = rows.next().await? {
        if let Some((value, reached, bytes)) = select.decode(&row)? {
            send(input, position, gathering.push(value, reached, bytes))?;
        }
    }
    send(input, position, gathering.end()).map(|()| true)
}

/// Blocks until the channel has capacity or the task ends. The thread has no other work.
fn send(input: &ReaderInput, position: &mut Position, batch: Option<Batch>) -> Result<()> {
    let Some(batch) = batch else { return Ok(()) };
    if let Some((_, reached)) = batch.checkpoint {
        *position = reached;
    }
    input.problems.set("connection", Vec::new());
    input.out.send(batch).map_err(|_| ConnectorError::cancelled().into())
}
