//! The first rows of the captured tables as snapshot events, read in a read-only transaction without a slot or a publication.

use super::{
    machine::{Capture, FullRead, Now, Snapshot, SnapshotCommand},
    server::{self, Database, SnapshotSession},
    shell::wall_time,
};
use crate::{
    catalog,
    config::SourceConfig,
    error::{Error, Result},
    lsn::Lsn,
    read_access::restricted_tables,
};
use levada_connector_api::{Config, PreviewLimits, SourceRecord, packed::PolledRecord};
use levada_connector_support::preview::Collector;
use std::time::Duration;

const INITIAL_STATEMENTS: &str = "database.initial.statements";

/// The configuration with sessions that cannot write, and whose queries end on the server when the preview's time is over.
pub(crate) fn read_only(config: &Config, limits: &PreviewLimits) -> Config {
    let own = config.get(INITIAL_STATEMENTS).map_or("", String::as_str);
    // The statement timeout is longer than the preview's timeout, so that the rows read so far are still shown.
    let millis = (limits.timeout + Duration::from_secs(1)).as_millis();
    let statements = format!("SET default_transaction_read_only = on; SET statement_timeout = {millis}; {own}");
    let mut config = config.clone();
    config.insert(INITIAL_STATEMENTS.to_owned(), statements);
    config
}

/// Reads the tables in the order of a first snapshot, whatever `snapshot.mode` is.
pub(crate) fn first_rows(config: &SourceConfig, raw: &Config, limits: &PreviewLimits) -> Result<Vec<SourceRecord>> {
    let mut collector = Collector::new(limits);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let read = Box::pin(read(config, raw, &mut collector));
    let outcome = runtime.block_on(async { tokio::time::timeout(limits.timeout, read).await });
    runtime.shutdown_timeout(Duration::from_millis(100));
    let records = collector.finish();
    match outcome {
        Ok(Ok(()) | Err(Error::Stopped)) => Ok(records),
        // Validation does not run these statements, so a mistake in them shows only now.
        Ok(Err(error @ Error::Server { key: Some(INITIAL_STATEMENTS), .. })) => Err(Error::Setup(error.to_string())),
        Ok(Err(error)) => Err(error),
        Err(_) if records.is_empty() => {
            let text = format!("no row was read within {} ms; a table may be locked", limits.timeout.as_millis());
            Err(Error::server("the preview timed out", "57014", &text))
        }
        Err(_) => Ok(records),
    }
}

/// Ends with [`Error::Stopped`] at a limit.
async fn read(config: &SourceConfig, raw: &Config, collector: &mut Collector) -> Result<()> {
    let mut database = Database::open(config).await?;
    let capture = &mut Capture::new(config, raw, 0, &uuid::Uuid::new_v4().to_string());
    catalog::load_types(&database.sql, &mut capture.planner.types).await?;
    database.publication.inspect(&database.sql, database.version).await?;
    capture.planner.publishes_generated = database.publication.shows_stored();
    catalog::observe_names(&database.sql, capture.planner.filters(), None).await?;
    let captured = database.captured(capture.planner.filters()).await?;
    let (session, opening) = SnapshotSession::begin_preview(&database).await?;
    let mut machine = Snapshot::first(capture, &captured, &opening, database.version, wall_time());
    let mut command = machine.begin();
    loop {
        command = match command {
            SnapshotCommand::Describe(oids) => {
                let mut tables = database.tables_to_read(&session.sql, &oids).await?;
                machine.postpone_denied(capture, &mut tables, &restricted_tables(&database.sql, Some(&oids)).await?)?;
                machine.described(capture, tables)
            }
            SnapshotCommand::ListSeenCommits => machine.commits_listed(capture, None),
            // Locks and the oldest transaction matter only to a snapshot that a stream follows or that is resumed.
            SnapshotCommand::Lock(_) => machine.locked(capture, 0, Now::default()),
            SnapshotCommand::ReadLogEnd => machine.log_end_read(capture, Lsn(0), Now::default()),
            SnapshotCommand::Plan(info) => {
                let table = database.plan(&info, &mut capture.planner).await?;
                machine.planned(capture, *info, table, wall_time())
            }
            SnapshotCommand::Check(plan) => {
                server::check_plan(&session.sql, &plan).await?;
                machine.checked(capture, *plan, 0, Now::default())
            }
            SnapshotCommand::Copy(mut read) => {
                copy(&database, &session, &mut read, capture, collector).await?;
                machine.copied(capture, *read, wall_time())
            }
            SnapshotCommand::Checkpoint(next) => collect(capture, collector).map(|()| *next)?,
            // A preview defers no table.
            SnapshotCommand::Reopen(_) | SnapshotCommand::End => return Ok(()),
        };
    }
}

async fn copy(
    database: &Database<'_>,
    session: &SnapshotSession,
    read: &mut FullRead,
    capture: &mut Capture,
    collector: &mut Collector,
) -> Result<()> {
    while !read.is_complete() {
        read.divided(capture, Vec::new());
        let Some(job) = read.next_job(wall_time()) else { break };
        capture.output.emitter.set_time(wall_time().0);
        let each = async |line| {
            read.row(capture, &job, &line)?;
            collect(capture, collector)
        };
        session.copy(database, &job, each).await?;
        read.end_job(capture, &job, Now::default());
    }
    Ok(())
}

fn collect(capture: &mut Capture, collector: &mut Collector) -> Result<()> {
    capture.output.notices.clear();
    collector.extend(std::mem::take(&mut capture.output.batch).records.into_iter().map(PolledRecord::unpack));
    if collector.is_done() { Err(Error::Stopped) } else { Ok(()) }
}
