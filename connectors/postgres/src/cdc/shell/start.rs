//! Connects, and executes the commands of the machine's [`Start`].

use super::{
    context::{Context, wall_time},
    replication::ReplicationLink,
    restore::await_restore,
    slot_creation::until_stopped,
    snapshot, stream,
};
use crate::{
    catalog::{self, Holder},
    cdc::{
        machine::{Capture, Due, Member, PublicationFacts, Restart, Start, StartCommand},
        monitor,
        server::{self, Database, SnapshotSession},
        settings::{GAP_PROBLEM, Settings},
        shared::Shared,
    },
    doctor,
    error::{Error, Result},
    lsn::Lsn,
    net::Role,
    stall_probe,
};
use levada_connector_api::{Diagnostic, Remedy};
use std::time::{Duration, Instant};

/// How long the creation of the slot may take before it is reported.
const SLOT_WAIT: Duration = Duration::from_secs(5);
/// The interval between checks of a slot that another session reads.
const SLOT_POLL: Duration = Duration::from_millis(500);

/// Reads until a stop or a failure.
pub(crate) async fn run(settings: &Settings, shared: &Shared, restart: Restart) -> Result<()> {
    let mut opened_at = None;
    let outcome = Box::pin(read(settings, shared, restart, &mut opened_at)).await;

    outcome.map_err(|error| match opened_at {
        Some(from) => settings.softened_once(error, from),
        None => settings.softened(error),
    })
}

/// Sets `opened_at` once the stream is open.
async fn read(settings: &Settings, shared: &Shared, restart: Restart, opened_at: &mut Option<Lsn>) -> Result<()> {
    let (around, connector) = (Context::new(settings, shared), settings.context.connector());
    let mut database = Database::open(&settings.config).await?;
    shared.server.get_or_init(|| database.server.clone());

    // This precedes the checks, which would reject a database that is only partly restored.
    if let Some(streamed) = restart.position.as_ref().and_then(|at| at.publication) {
        Box::pin(await_restore(settings, shared, &database.sql, streamed)).await?;
    }

    if doctor::chooses_failover(&settings.config, &settings.raw) {
        database.slot.follow_standbys(&database.sql, database.version).await?;
    }
    let mut capture = Capture::with_filters(
        &settings.config,
        &settings.raw,
        settings.filters.clone(),
        settings.context.task(),
        &settings.run_id,
    );
    capture.announcements.attach(settings.table_changes.shared_histories());
    around.update_marking(&mut capture);

    catalog::observe_names(&database.sql, &settings.filters, None).await?;
    catalog::load_types(&database.sql, &mut capture.planner.types).await?;
    stall_probe::clear(&settings.problems);
    monitor::examine(settings, &database.server, &database.sql, capture.planner.filters(), &restart).await?;

    // Debezium's offsets do not identify the publication, so only the stream shows that it was recreated.
    let is_taken_over = restart.position.as_ref().is_some_and(|at| at.publication.is_none() && !at.in_snapshot());
    let mut start = Box::new(Start::new(capture, restart, connector));
    let mut link = Box::pin(open_stream(around, &mut database, &mut start)).await?;
    *opened_at = Some(link.from);
    link.reports_skipped_changes = is_taken_over && !settings.config.preset.is_mirror();

    let machine = start.into_stream(database.pending_commits().await?, link.is_loopback(), around.now());
    Box::pin(stream::run(around, database, link, machine)).await
}

/// Awaits the creation of the slot, and reports a long wait in the health.
async fn reporting_wait<T>(settings: &Settings, role: Role, mut creation: impl Future<Output = T> + Unpin) -> T {
    if let Ok(created) = tokio::time::timeout(SLOT_WAIT, &mut creation).await {
        return created;
    }
    settings.problems.set("creation", vec![slot_wait(role)]);
    let created = creation.await;
    settings.problems.set("creation", Vec::new());
    created
}

/// What the creation of a slot waits for.
fn slot_wait(role: Role) -> Diagnostic {
    if role == Role::Standby {
        let text = "no table is read yet: the standby creates the replication slot once its primary has logged the running \
                    transactions, and these have ended. An idle primary does not log them";
        let log = Remedy::sql("run on the primary as administrator", "SELECT pg_log_standby_snapshot();");
        return Diagnostic::degraded(text).with_remedy(log);
    }

    let text = "no table is read yet: the server creates the replication slot once the write transactions that were open \
                before it have ended, in any database. Wait for them, or end them";
    let list = Remedy::sql(
        "to list them, run",
        "SELECT pid, usename, datname FROM pg_stat_activity WHERE backend_xid IS NOT NULL",
    );
    Diagnostic::degraded(text).with_remedy(list)
}

/// Waits for at most `limit`, until the server has ended the session that reads the slot.
async fn await_free_slot(shared: &Shared, database: &Database<'_>, limit: Duration) -> Result<()> {
    let began = Instant::now();
    while let Some(left) = limit.checked_sub(began.elapsed()) {
        shared.sleep(left.min(SLOT_POLL)).await?;
        if Holder::of(&database.sql, database.slot.name()).await?.is_none() {
            break;
        }
    }
    Ok(())
}

/// Executes every command until the stream is open.
async fn open_stream<'a>(
    around: Context<'a>,
    database: &mut Database<'_>,
    start: &mut Start,
) -> Result<ReplicationLink<'a>> {
    let Context { settings, shared, .. } = around;
    let mut replication = database.connect_replication(settings.context.connector()).await?;
    let pid = replication.backend_pid().await?;
    shared.sender_pid.get_or_init(|| pid);

    let role = database.server.role;
    let cancellation = replication.cancellation();
    let mut command = StartCommand::FindHolder;
    loop {
        around.report(&mut start.capture);
        let filters = start.capture.planner.filters();
        command = match command {
            StartCommand::Inspection => {
                if start.may_alter_database() {
                    Box::pin(server::identify_filtered(settings, &database.sql, database.version)).await?;
                }
                filters.redaction.resume_filtered();

                let inspection = server::inspect_server(database, &mut replication, filters, start.stored()).await?;
                if start.may_alter_database() {
                    let tables: Vec<_> = inspection.captured.iter().map(|(_, id)| id).collect();
                    server::set_replica_identities(&settings.config, &database.sql, &tables).await?;
                    let captured = &inspection.captured;
                    Box::pin(server::identify_keyless(settings, &database.sql, database.version, captured)).await?;
                    Box::pin(server::publish_stored_columns(settings, database, &inspection, start.stored())).await?;
                }
                start.inspected(inspection, wall_time())?
            }
            StartCommand::LoadSchemas(partitions) => {
                let stored = settings.context.offsets(&partitions).map_err(|error| Error::Setup(error.to_string()))?;
                start.schemas_loaded(stored, wall_time())?
            }
            StartCommand::ReadHistory(timeline) => {
                start.history_read(&server::timeline_history(&mut replication, timeline).await?, wall_time())?
            }
            StartCommand::FindHolder => start.holder_found(Holder::of(&database.sql, database.slot.name()).await?)?,
            // The monitor does not get the publication, so it leaves that alone too.
            StartCommand::Publish(_) if !start.may_alter_database() => {
                start.published(PublicationFacts::default(), wall_time())
            }
            StartCommand::Publish(tables) => {
                shared.progress.set_gap(None);
                settings.problems.set(GAP_PROBLEM, Vec::new());
                if start.has_diverged() {
                    settings.table_changes.note_divergence();
                }
                settings.table_changes.note_recoveries(start.capture.recoveries, start.resumes_after_interruption());
                if start.suspects_restore() {
                    settings.table_changes.suspect_restore();
                }

                let server = start.server();
                let now_ms = wall_time().millis();
                let since_ms = if server.switched.is_some() { now_ms } else { server.started_micros / 1000 };
                shared.progress.set_server(&server.system, since_ms, now_ms);

                let read = start.tables_read_on_resume();
                let (mut publication, mut published) =
                    server::publish(settings, database, &tables, filters, read).await?;
                if let Some(stored) = start.stored().and_then(|position| position.published.as_ref()) {
                    published.forget_moves_after(stored);
                }

                settings
                    .table_changes
                    .scan(&database.sql, database.version, start.continuity(), &settings.problems)
                    .await?;
                start.capture.exposed_tables = settings.table_changes.exposed_tables();
                shared.set_published(published);
                publication.members = Member::routed(publication.members, &settings.filters.topics.routes());
                start.published(publication, wall_time())
            }
            StartCommand::ListHeldCommits => start.held_commits_listed(&database.held_commits().await?, wall_time()),
            StartCommand::CreateSlot { replace } => {
                let creation = Box::pin(database.create_slot(&mut replication, replace));
                let created = until_stopped(shared, &cancellation, reporting_wait(settings, role, creation)).await;
                start.slot_created(created?, wall_time())
            }
            StartCommand::PlanTables(oids) => {
                let tables = database.plan_all(&oids, &mut start.capture.planner).await?;
                start.tables_planned(tables)
            }
            StartCommand::ReadWhole(slot) => {
                let begun = Box::pin(SnapshotSession::begin_first(database, &mut replication, slot));
                let (session, opening) =
                    until_stopped(shared, &cancellation, reporting_wait(settings, role, begun)).await?;
                let machine = start.snapshot_opened(&opening, wall_time());
                snapshot::read(around, database, session, machine, &mut start.capture).await?;
                start.snapshot_read()
            }
            StartCommand::Sleep(time, next) => shared.sleep(time).await.map(|()| *next)?,
            StartCommand::AwaitFreeSlot(limit, next) => {
                await_free_slot(shared, database, limit).await.map(|()| *next)?
            }
            StartCommand::Checkpoint(next) => {
                around.deliver(&mut start.capture, Due::Checkpoint).await.map(|()| *next)?
            }
            StartCommand::OpenStream(from) => {
                // The key's default must not undo what an administrator has set.
                if settings.raw.contains_key("slot.failover") {
                    database.slot.apply_failover(&mut replication, database.version).await?;
                }
                server::choose_encoding(database, &mut replication).await?;
                database.reconnect_if_closed().await?;
                monitor::prepare_hold(settings, &database.sql, from).await?;
                replication.shorten_sender_timeout().await?;
                let server_timeout = replication.sender_timeout().await?;
                match database.open_stream(&mut replication, from).await {
                    Ok(()) => return Ok(ReplicationLink::new(around, replication, server_timeout, from)),
                    Err(error) => start.stream_rejected(error)?,
                }
            }
            StartCommand::Idle => {
                shared.progress.set_done();
                shared.stopped().await;
                return Err(Error::Stopped);
            }
        };
    }
}
