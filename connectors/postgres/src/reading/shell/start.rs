//! A reader's way from its first connection to the stream: check the server, ask the machine for the course, and take it.

use super::{
    stream,
    surroundings::{Surroundings, wall_time},
    whole::{self, Slot},
};
use crate::{
    alarm,
    catalog::{self, Holder, SlotState, TableId},
    doctor::{self, Facts, Weight},
    error::{Error, Result},
    lsn::Lsn,
    net::Replication,
    offset::Position,
    reading::{
        machine::{Capture, Course, Ledger, Restart, ServerFacts, course, judge},
        monitor,
        server::{self, Database, Published},
        settings::Settings,
        shared::Shared,
    },
    shape::Origin,
};
use levada_connector_api::Problem;
use std::time::Duration;

/// Time between two looks at commits that wait for a standby.
const HELD_COMMIT_PAUSE: Duration = Duration::from_millis(200);

/// Reads until a stop or a failure.
pub async fn run(settings: &Settings, shared: &Shared, restart: Restart) -> Result<()> {
    let around = Surroundings::new(settings, shared);
    let database = Database::open(&settings.config).await?;
    let mut capture = Capture::new(&settings.config, &settings.raw, settings.context.task(), &settings.run_id);
    catalog::load_types(&database.sql, &mut capture.planner.types).await?;
    alarm::clear(&settings.problems);
    examine(settings, &database, &capture, restart.again).await?;
    let replication = database.connect_replication(settings.context.connector()).await?;
    let captured = Vec::new();
    let mut start = Box::new(Start { around, database, replication, capture, captured });
    let log_end = Box::pin(start.prepare_stream(restart)).await?;
    let Start { database, replication, capture, .. } = *start;
    Box::pin(stream::run(around, database, replication, capture, log_end)).await
}

/// Checks that everything is set up, and reports all that is not at once.
async fn examine(settings: &Settings, database: &Database<'_>, capture: &Capture, again: bool) -> Result<()> {
    let facts = Facts::ask(&database.sql, &settings.config, capture.planner.filters()).await?;
    let findings = doctor::judge(&settings.config, &facts);
    for finding in
        findings.iter().filter(|finding| !again && matches!(finding.weight, Weight::Warning | Weight::Missing))
    {
        settings.context.warn(&format!("{}: {}", finding.key, finding.text));
    }
    monitor::report_set_up(settings, &findings);
    doctor::failure(&findings)
}

/// A reader before its stream begins.
struct Start<'a> {
    around: Surroundings<'a>,
    database: Database<'a>,
    replication: Replication,
    capture: Capture,
    /// Number and name of every captured table.
    captured: Vec<(u32, TableId)>,
}

impl Start<'_> {
    /// Does all that comes before the stream. Gives where the server's log ended at the start.
    async fn prepare_stream(&mut self, restart: Restart) -> Result<Lsn> {
        let config = self.database.config;
        let (server, slot) = self.survey(&restart).await?;
        let (name, strategy) = (self.database.slot.name(), config.streaming.mismatch);
        let position = restart.position.as_ref();
        let verdict = position.map(|at| judge(name, at, slot.as_ref(), &server, strategy, wall_time().micros()));
        let course = course(&config.snapshot, position, slot.is_some(), verdict, restart.again)?;
        if config.snapshot.streams() {
            self.wait_for_slot().await?;
        }
        // Only after the verdict: the next try would take a publication that a failed try made for one that was always there.
        self.ensure_publication().await?;
        let origin = Origin { system: server.system, timeline: server.timeline };
        let ledger = Ledger::restore(restart.position.unwrap_or_default(), origin, self.database.publication.number());
        self.capture.start(ledger, &course, &self.captured);
        self.around.report(&mut self.capture);
        Box::pin(self.take(course, slot)).await?;
        Ok(server.end)
    }

    /// Finds out what the server has, compared with the stored position.
    async fn survey(&mut self, restart: &Restart) -> Result<(ServerFacts, Option<SlotState>)> {
        let position = restart.position.as_ref();
        let mut server = server::identify(&mut self.replication, position).await?;
        self.captured = self.database.captured(self.capture.planner.filters()).await?;
        self.load_shapes(restart, &server).await?;
        let Database { config, sql, version, slot, publication, .. } = &self.database;
        let tables: Vec<_> = self.captured.iter().map(|(_, id)| id).collect();
        server::set_replica_identities(config, sql, &tables).await?;
        if let Some(position) = position
            && publication.is_new(sql, position.publication).await?
        {
            server.republished = Some(publication.name().to_owned());
        }
        if let Some(before) = position.and_then(|position| position.published.as_ref()) {
            let lost = self.published().await?.lost(sql, before, &self.captured).await?;
            server.unpublished = lost.iter().map(TableId::quoted).collect();
        }
        let state = slot.state(sql, *version).await?;
        if let Some(SlotState { retained, wal_status, active_pid, .. }) = &state {
            tracing::info!(slot = slot.name(), retained_bytes = retained, wal_status, active_pid, "replication slot");
        }
        Ok((server, state))
    }

    /// Gives the machine the stored shapes, and the history that their positions are checked against.
    async fn load_shapes(&mut self, restart: &Restart, server: &ServerFacts) -> Result<()> {
        let (settings, shapes) = (self.around.settings, &mut self.capture.shapes);
        if let Some(partitions) = shapes.partitions(&settings.config.capture.topic_prefix, &self.captured) {
            let stored = settings.context.offsets(&partitions).map_err(|error| Error::Setup(error.to_string()))?;
            let stored = self.captured.iter().zip(stored).filter_map(|((oid, _), offset)| Some((*oid, offset?)));
            shapes.load(stored.chain(restart.shapes.clone()));
        }
        let origin = |at: &Position| Some(Origin { system: at.system.clone()?, timeline: at.timeline? });
        let own = Origin { system: server.system.clone(), timeline: server.timeline };
        let mut history = String::new();
        if shapes.set_server(own, restart.position.as_ref().and_then(origin).as_ref()) {
            history = server::timeline_history(&mut self.replication, server.timeline).await?;
        }
        shapes.check_positions(server.end, |timeline| server::end_of_timeline(&history, timeline));
        Ok(())
    }

    /// Waits while somebody else reads the slot, so that no snapshot is read for a stream that can't follow. A session of this
    /// connector whose end the server has not noticed yet is waited for when the stream starts.
    async fn wait_for_slot(&self) -> Result<()> {
        let Settings { config, context, problems, .. } = self.around.settings;
        for tried in 0.. {
            let holder = Holder::of(&self.database.sql, self.database.slot.name()).await?;
            let Some(holder) = holder.filter(|holder| !holder.may_be(context.connector())) else { break };
            let text = format!("slot.name: {}", doctor::in_use(config, &holder));
            if tried >= config.streaming.slot_max_retries {
                return Err(Error::Setup(text));
            }
            problems.set("slot", vec![Problem::stalled(text)]);
            self.around.shared.sleep(config.streaming.slot_retry_delay).await?;
        }
        problems.set("slot", Vec::new());
        Ok(())
    }

    /// Waits for commits that a synchronous standby holds back. An earlier stream may have sent them and moved the slot past them,
    /// so a snapshot that does not see them would leave their rows stale.
    async fn wait_for_held_commits(&self) -> Result<()> {
        let problems = &self.around.settings.problems;
        let mut held = self.database.held_commits().await?;
        while !held.is_empty() {
            self.around.shared.sleep(HELD_COMMIT_PAUSE).await?;
            let still_held = self.database.held_commits().await?;
            held.retain(|xid| still_held.contains(xid));
            let text = "the snapshot waits for commits that no synchronous standby has confirmed: start the standby, or \
                        change synchronous_standby_names";
            problems.set("standby", held.first().map(|_| Problem::stalled(text)).into_iter().collect());
        }
        Ok(())
    }

    async fn ensure_publication(&mut self) -> Result<()> {
        let Database { config, sql, version, publication, .. } = &mut self.database;
        let mut ids: Vec<_> = self.captured.iter().map(|(_, id)| id.clone()).collect();
        ids.extend(config.snapshot.source_table().filter(|id| !ids.contains(id)));
        publication.ensure(sql, *version, &ids).await?;
        self.capture.planner.publishes_generated = publication.shows_stored();
        self.capture.planner.publishes_roots = publication.is_by_root();
        self.around.shared.set_published(self.published().await?);
        Ok(())
    }

    async fn published(&self) -> Result<Published> {
        Published::look(&self.database.sql, self.database.publication.name(), self.capture.planner.filters()).await
    }

    /// Takes the course up to where the stream begins. If no stream follows, waits for the task's stop.
    async fn take(&mut self, course: Course, slot: Option<SlotState>) -> Result<()> {
        let (config, shared) = (self.database.config, self.around.shared);
        let confirmed = slot.as_ref().and_then(|slot| slot.confirmed);
        let start = match course {
            Course::Resume => return Ok(()),
            Course::StreamFromSlot => match confirmed {
                Some(confirmed) => confirmed,
                None => self.database.slot.create(&mut self.replication, self.database.version, false).await?.start,
            },
            Course::SkipGap { to, warning } => {
                self.around.settings.context.warn(&warning);
                self.position_or_new_slot(to).await?
            }
            Course::Snapshot { remake, keep_progress, stream: true } => {
                shared.sleep(config.snapshot.delay).await?;
                let confirmed = confirmed.filter(|_| !remake);
                if confirmed.is_some() {
                    self.wait_for_held_commits().await?;
                }
                if config.snapshot.while_streaming && !keep_progress {
                    self.snapshot_while_streaming(confirmed).await?;
                } else {
                    let slot = confirmed.map_or(Slot::New(&mut self.replication), Slot::Existing);
                    whole::first_snapshot(self.around, &self.database, &mut self.capture, slot, &self.captured).await?;
                }
                return shared.sleep(config.streaming.streaming_delay).await;
            }
            Course::Snapshot { stream: false, .. } => {
                shared.sleep(config.snapshot.delay).await?;
                self.warn_if_unused(slot.as_ref());
                self.first_snapshot(Slot::Unused).await?;
                return Err(self.idle_until_stop().await);
            }
            Course::Nothing => {
                self.warn_if_unused(slot.as_ref());
                return Err(self.idle_until_stop().await);
            }
        };
        self.capture.ledger.jump_to(start, wall_time());
        Ok(())
    }

    async fn position_or_new_slot(&mut self, position: Option<Lsn>) -> Result<Lsn> {
        let Database { sql, version, slot, .. } = &self.database;
        match position {
            Some(position) => Ok(position),
            None => Ok(slot.make_anew(sql, &mut self.replication, *version, false).await?.start),
        }
    }

    async fn first_snapshot(&mut self, slot: Slot<'_>) -> Result<()> {
        Box::pin(whole::first_snapshot(self.around, &self.database, &mut self.capture, slot, &self.captured)).await
    }

    /// Has the tables wait for their chunks, and reads those whole that can't be read so. The slot then keeps no log for the
    /// length of the snapshot, and changes do not wait for it.
    async fn snapshot_while_streaming(&mut self, confirmed: Option<Lsn>) -> Result<()> {
        let start = self.position_or_new_slot(confirmed).await?;
        if let Some(oids) = self.capture.tables_while_streaming(&self.captured) {
            let mut tables = Vec::new();
            for info in catalog::table_infos(&self.database.sql, &oids).await? {
                let table = self.database.plan(&info, &mut self.capture.planner).await?;
                let is_chunked = self.capture.planner.reads_in_chunks(&info, &table);
                tables.push((info, is_chunked));
            }
            if !self.capture.begin_while_streaming(start, tables, wall_time()) {
                return self.around.checkpoint(&mut self.capture).await;
            }
        }
        self.around.report(&mut self.capture);
        self.first_snapshot(Slot::Existing(start)).await
    }

    /// Warns of a slot that nothing is streamed from: nobody ever advances it.
    fn warn_if_unused(&self, slot: Option<&SlotState>) {
        if slot.is_some() {
            let name = self.database.slot.name();
            self.around.settings.context.warn(&format!(
                "replication slot {name} exists, and nothing is streamed from it with this snapshot.mode: the server keeps \
                 its log for it until the disk is full. Unless somebody else uses it run: SELECT \
                 pg_drop_replication_slot('{name}')"
            ));
        }
    }

    async fn idle_until_stop(&self) -> Error {
        self.around.shared.progress.set_done();
        self.around.shared.stopped().await;
        Error::Stopped
    }
}
