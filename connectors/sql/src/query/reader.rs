//! Reads the targets of a task in turn, each once per poll interval, on one connection.

use super::{
    clock, counter, describe,
    fence::{Fence, Readable},
    idle,
    probe::{InnodbIds, TargetProbe},
    rowid::NewestRows,
    select::Select,
    source,
};
use crate::{
    connection::Connection,
    error::{Class, Error, Result},
};
use levada_connector_api::{Bytes, ConnectorError, Diagnostic};
use levada_connector_jdbc::query::{
    Delivery, DeliveryError, IdleCheck, Instant, Job, Numbering, ReaderInput, Schedule, Upper, bounded_problems,
};
use std::{cell::RefCell, mem};
use tokio::time;

/// A job with the reader's state for it.
struct Running {
    job: Job,
    due: time::Instant,
    /// Whether the position has changed without a row, and must be stored.
    is_unsaved: bool,
    /// The numbering that the task has.
    sent: Numbering,
    newest: NewestRows,
    fence: Fence,
    idle: IdleCheck,
    /// That the table is missing, that its time zone is in doubt, or that its rows wait for a transaction.
    problem: Option<String>,
}

/// Reads until something fails.
pub(super) async fn run(mut input: ReaderInput) -> Result<()> {
    let running = |job: Job| Running {
        sent: job.numbering.clone(),
        job,
        due: time::Instant::now(),
        is_unsaved: false,
        newest: NewestRows::default(),
        fence: Fence::default(),
        idle: IdleCheck::default(),
        problem: None,
    };
    let mut jobs: Vec<_> = mem::take(&mut input.jobs).into_iter().map(running).collect();
    let (mut kept, mut innodb_ids) = (None, None);
    let mut schedule = Schedule::default();
    loop {
        let Some((index, running)) = jobs.iter_mut().enumerate().min_by_key(|(_, running)| running.due) else {
            return std::future::pending().await;
        };
        time::sleep_until(running.due).await;
        let was_connected = kept.is_some();
        let read = async {
            let connection = match kept.take() {
                Some(connection) => connection,
                None => connect(&input).await?,
            };
            input.problems.set("connection", Vec::new());
            Box::pin(read(&input, connection, index, running, &mut innodb_ids)).await
        };
        match read.await {
            Ok(None) => {}
            Ok(connection) => {
                kept = connection;
                running.due = schedule.next(&running.idle, time::Instant::now(), input.settings.poll_interval);
            }
            Err(Error::Replaced(path)) => {
                input.context.warn(&format!(
                    "{} was deleted or replaced; the task continues at its offsets in the new file",
                    path.display()
                ));
                // The signs of the old file say nothing about the new one.
                for running in &mut jobs {
                    running.idle = IdleCheck::default();
                }
                while !path.exists() {
                    report(&input, &Error::Replaced(path.clone()));
                    time::sleep(input.settings.poll_interval).await;
                }
            }
            // The server has closed an idle connection, or a table has changed since it was described.
            Err(error @ (Error::Connection { .. } | Error::Database { class: Class::Schema, .. })) if was_connected => {
                tracing::debug!(%error, "the read is repeated on a new connection");
            }
            Err(error) => {
                report(&input, &error);
                return Err(error);
            }
        }
        let connector = input.context.connector();
        let problems = jobs.iter().flat_map(|of| {
            of.problem.clone().map(Diagnostic::degraded).into_iter().chain(of.job.problems(&input.settings, connector))
        });
        input.problems.set("tables", bounded_problems(problems));
    }
}

fn report(input: &ReaderInput, error: &Error) {
    if error.class() == Class::Transient {
        input.problems.set("connection", vec![Diagnostic::stalled(format!("{error}. The task retries"))]);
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

/// Streams the new rows of a job. Returns the connection, unless it was closed to end the query before its last row.
async fn read(
    input: &ReaderInput,
    mut connection: Connection,
    index: usize,
    running: &mut Running,
    innodb_ids: &mut Option<InnodbIds>,
) -> Result<Option<Connection>> {
    let (settings, Running { job, is_unsaved, sent, newest, fence, idle, problem, .. }) = (&*input.settings, running);
    let (target, action) = (job.target.clone(), job.target.action());
    connection.check_file()?;
    if idle::is_idle(&mut connection, job, idle).await? {
        return Ok(Some(connection));
    }

    let now = if settings.mode.uses_timestamp() { Some(clock::now(&mut connection).await?) } else { None };
    // SQLite's types and ids are inferred from the rows, which must not change before they are read.
    run_in_sqlite(&mut connection, &action, "BEGIN").await?;
    let columns = describe::columns(&mut connection, settings, &target).await?;
    if columns.is_empty() {
        // The next task reconfiguration removes a dropped table. The other tables continue.
        *problem = Some(format!("{target} does not exist and is skipped"));
        return run_in_sqlite(&mut connection, &action, "COMMIT").await.map(|()| Some(connection));
    }
    let (mut select, mut upper) = (Select::new(settings, &target, &columns)?, Upper::Open);
    *problem = None;
    if let Some(now) = now {
        *problem = clock::mismatch(&mut connection, &select, now).await?;
        upper = Upper::Time(clock::position_at(&mut connection, &select, now.minus(settings.delay)).await?);
        if !job.begun {
            let start = clock::position_at(&mut connection, &select, now).await?;
            job.position.in_server_zone = select.is_in_server_zone();
            if job.begin(settings) {
                // Stored immediately, so that a restart before the first row does not start at a later time.
                (job.position.timestamp, *is_unsaved) = (Some(Instant::of_micros(start.micros() - 1)), true);
            }
        }
    }
    job.begin(settings);
    let before = job.position;
    if !clock::upgrade(&mut connection, &select, &mut job.position).await? {
        return Ok(Some(connection));
    }
    newest.prepare(&mut connection, &mut select, job).await?;
    *is_unsaved |= job.position != before;
    let mut probe =
        TargetProbe { connection: &mut connection, select: &select, innodb_ids, identity_signs: Vec::new() };
    let survey = job.survey(settings, &mut probe).await?;
    let identity_signs = probe.identity_signs;
    counter::follow(&mut connection, &select, job).await?;
    *is_unsaved |= job.position != before;
    let is_empty = survey.is_empty();
    job.apply(settings, survey);
    let state = (*is_unsaved || job.numbering != *sent).then(|| job.state_batch(settings, index, *is_unsaved));

    if job.position != before {
        *fence = Fence::default();
    }
    let readable = if is_empty {
        Readable::Nothing
    } else {
        fence.readable(&mut connection, &select, job.position, upper).await?
    };
    *problem = problem.take().or_else(|| fence.problem(&select));

    let (start, newest) = (job.position, RefCell::new(newest));
    let decode = |row: &Bytes| {
        let decoded = select.decode(row)?;
        if let Some((_, position)) = &decoded {
            newest.borrow_mut().insert(*position);
        }
        Ok(decoded)
    };
    let mut delivery = Delivery::new(settings, (index, &target), &mut job.position, &input.out, decode);
    if let Some(state) = state {
        delivery.start_with(state);
    }
    let mut is_complete = true;
    if readable != Readable::Nothing {
        let mut rows = connection.query(&action, select.sql(start, upper, readable));
        while is_complete && let Some(row) = rows.next().await? {
            is_complete = delivery.push(&row.to_bytes()).map_err(undelivered)?;
        }
    }
    run_in_sqlite(&mut connection, &action, "COMMIT").await?;
    let connection = is_complete.then_some(connection);
    delivery.finish().map_err(undelivered)?;
    *is_unsaved = false;
    sent.clone_from(&job.numbering);
    idle.polled(idle::statement(&select, job, identity_signs));
    Ok(connection)
}

async fn run_in_sqlite(connection: &mut Connection, action: &str, sql: &str) -> Result<()> {
    if connection.is_sqlite() { connection.run(action, sql).await.map(drop) } else { Ok(()) }
}

fn undelivered(error: DeliveryError<Error>) -> Error {
    match error {
        DeliveryError::Row(error) => error,
        DeliveryError::Stopped => ConnectorError::cancelled().into(),
        DeliveryError::Spool(_) => ConnectorError::retriable(error.to_string()).into(),
    }
}
