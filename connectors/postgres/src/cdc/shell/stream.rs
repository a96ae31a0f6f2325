//! Feeds each frame to the machine's [`Stream`], and executes its commands.

use super::{boundaries, context::Context, mirror, parts::PartSessions, replication::ReplicationLink, snapshot};
use crate::{
    catalog::{self, TableId},
    cdc::{
        files::{SignalFile, SpillFiles},
        machine::{
            Admission, BoundaryGate, Capture, Channel, Command, Delivery, NameScan, PartCommand, Query, Response,
            Snapshot, Stream,
        },
        monitor,
        server::{self, Database, SnapshotSession},
        settings::Settings,
    },
    error::{Error, Result},
    net::Frame,
    read_access::restricted_tables,
};
use futures_util::FutureExt as _;
use levada_connector_api::Bytes;
use levada_table_sync::{Continuity, source::reader::PartId};
use std::{sync::Arc, time::Duration};
use tokio::task::LocalSet;

/// The longest wait of a [`PartCommand::Await`].
const AWAIT_TIMEOUT: Duration = Duration::from_millis(50);

/// Streams until a stop or a failure.
pub(super) async fn run<'a>(
    around: Context<'a>,
    database: Database<'a>,
    link: ReplicationLink<'a>,
    machine: Stream,
) -> Result<()> {
    let config = &around.settings.config;
    let signal_file = SignalFile::new(&config.snapshot.signal_file, &config.capture.topic_prefix);
    let spill_files = SpillFiles::new(config.streaming.spill_directory.as_deref());
    let gate = config.checks_boundaries().then(|| BoundaryGate::new(machine.capture.commit_interval));
    let parts = PartSessions::default();
    let mut driver = Box::new(Driver { machine, link, database, parts, gate, signal_file, spill_files, around });
    let end = LocalSet::new().run_until(Box::pin(driver.run())).await;
    around.report(&mut driver.machine.capture);
    if matches!(end, Err(Error::Stopped)) {
        driver.link.finish().await;
        if config.streaming.slot_drop_on_stop {
            monitor::drop_slot(around.settings).await?;
        }
    }
    end
}

/// The machine, and everything that its commands need.
struct Driver<'a> {
    machine: Stream,
    link: ReplicationLink<'a>,
    database: Database<'a>,
    parts: PartSessions,
    /// Only a change log with boundaries has one.
    gate: Option<BoundaryGate>,
    signal_file: SignalFile,
    spill_files: SpillFiles,
    around: Context<'a>,
}

impl Driver<'_> {
    async fn run(&mut self) -> Result<()> {
        loop {
            let has_frames = self.take_frames().await?;
            if !has_frames && self.machine.may_read_on(self.around.elapsed()) {
                match self.link.read_arrived(&mut self.machine.throttle).await {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(error) => return Err(self.deliver_before(error).await),
                }
            }
            self.take_arrivals()?;
            self.machine.capture.follow_timeline(self.around.shared.timeline());
            self.machine.begin_round(self.around.elapsed());
            self.serve().await?;
            self.report_progress();
            self.around.shared.check_stop()?;
            self.parts.close_idle();
            // The sessions of the parts run only while this task yields.
            if has_frames || self.parts.running().next().is_some() {
                tokio::task::yield_now().await;
            }
            if !has_frames {
                self.wait().await?;
            }
            self.link.acknowledge_if_due().await?;
        }
    }

    /// Waits for frames, for the rows of a part, or for the machine's deadline.
    async fn wait(&mut self) -> Result<()> {
        let (deadline, wanted) = (self.machine.deadline(), self.wanted_parts());
        // A timer would take a millisecond.
        let is_due = deadline.is_some_and(|deadline| deadline <= self.around.elapsed());
        tokio::select! {
            biased;
            waited = self.link.wait(deadline, &mut self.machine.throttle) => waited,
            () = tokio::task::yield_now(), if is_due => Ok(()),
            (id, arrival) = self.parts.arrival(&wanted) => {
                self.machine.handle_response(Response::Arrived(id, arrival), self.around.now())
            }
        }
    }

    fn wanted_parts(&self) -> Vec<PartId> {
        self.parts.running().filter(|id| self.machine.wants_rows(*id)).collect()
    }

    /// Feeds the rows that were read already to the machine.
    fn take_arrivals(&mut self) -> Result<()> {
        loop {
            let wanted = self.wanted_parts();
            let Some((id, arrival)) = self.parts.arrival(&wanted).now_or_never() else { return Ok(()) };
            self.machine.handle_response(Response::Arrived(id, arrival), self.around.now())?;
        }
    }

    /// Feeds the received frames to the machine. Returns whether it stopped early because a round is due.
    async fn take_frames(&mut self) -> Result<bool> {
        // The clocks are read again only after a command, such as the delivery of a batch. Without one, the loop ends
        // soon, because it does not read from the socket.
        let mut now = self.around.now();
        loop {
            match self.link.next_frame() {
                Ok(Some(mut frame)) => {
                    if self.database.transcoder.is_some()
                        && let Frame::Data { message, .. } = &mut frame
                    {
                        self.transcode(message).await?;
                    }
                    self.machine.frame(frame, now)?;
                }
                Ok(None) => return Ok(false),
                Err(error) => return Err(self.deliver_before(error).await),
            }
            if self.machine.needs_shell() {
                self.serve().await?;
                now = self.around.now();
            }
            if self.machine.interrupts_at().is_some_and(|due| now.elapsed > due) {
                return Ok(true);
            }
        }
    }

    /// Converts a message to UTF-8, and looks up the characters that are new.
    async fn transcode(&mut self, message: &mut Bytes) -> Result<()> {
        while let Some(transcoder) = &mut self.database.transcoder {
            let unknown = transcoder.convert(message)?;
            if unknown.is_empty() {
                break;
            }
            self.link.keep_alive_during(Box::pin(server::look_up_characters(&mut self.database, unknown))).await?;
        }
        Ok(())
    }

    /// Executes all pending commands of the machine.
    async fn serve(&mut self) -> Result<()> {
        loop {
            let command = self.machine.next_command(self.around.now())?;
            self.around.report(&mut self.machine.capture);
            let Some(command) = command else { return Ok(()) };
            if let Some(response) = Box::pin(self.execute(command)).await? {
                self.machine.handle_response(response, self.around.now())?;
            }
        }
    }

    async fn execute(&mut self, command: Command) -> Result<Option<Response>> {
        let (Settings { context, inbox, .. }, shared) = (self.around.settings, self.around.shared);
        match command {
            Command::Deliver | Command::Checkpoint => {
                let needs_offset = matches!(command, Command::Checkpoint) || self.machine.capture.ledger.owes_offset;
                let mut delivery = self.machine.take_delivery(&command, shared.published_numbers(), self.around.now());
                if let Some((delivery, gate)) = delivery.as_mut().zip(self.gate.as_ref()) {
                    delivery.repeats_boundary = gate.has_deferred() && delivery.records.is_empty() && !needs_offset;
                }

                shared.progress.set_lag(self.machine.lag());
                shared.progress.add_changes(self.machine.take_change_count());

                let checked = self.check_boundary(delivery.as_mut()).await;
                self.push(delivery).await?;
                checked?;
            }
            Command::DeliverAhead(delivery) => {
                self.note_records();
                self.push(Some(*delivery)).await?;
            }
            Command::Sleep(time) => self.link.keep_alive_during(shared.sleep(time)).await?,
            Command::Yield => {
                self.link.reset_silence();
                self.link.acknowledge_if_due().await?;
                tokio::task::yield_now().await;
                shared.check_stop()?;
            }
            Command::Reply => self.link.acknowledge(false).await?,
            Command::RequestPosition => self.link.acknowledge(true).await?,
            Command::FetchSignals(channel) => {
                // The session is needed as soon as a signal is fetched.
                self.link.keep_alive_during(self.database.reconnect_if_closed()).await?;
                let signals = match channel {
                    Channel::Worker => Some(inbox.fetch(&**context)).filter(|signals| !signals.is_empty()),
                    Channel::File => self.signal_file.fetch(|text| context.warn(text)),
                };
                return Ok(signals.map(|signals| Response::Signals(channel, signals)));
            }
            Command::ForgetSignals(Channel::Worker) => inbox.clear(),
            Command::ForgetSignals(Channel::File) => {
                self.signal_file.forget().map_err(|error| crate::error::Error::Setup(error.to_string()))?;
            }
            Command::ListMembers => {
                self.around.update_marking(&mut self.machine.capture);
                if self.machine.capture.announcements.with(|announcer, histories| announcer.awaits_scan(histories)) {
                    self.around.settings.table_changes.request_scan();
                }

                self.machine.capture.exposed_tables = self.around.settings.table_changes.exposed_tables();
                let members = self.around.settings.table_changes.with_histories(shared.members());
                return Ok(Some(Response::Members(members)));
            }
            Command::FindRecordLimit(topic) => {
                let (context, name) = (Arc::clone(context), Arc::clone(&topic));
                let lookup = tokio::task::spawn_blocking(move || context.max_record_bytes(&name));
                let limit = self.link.keep_alive_during(lookup.map(Ok)).await?;
                self.machine.capture.record_limits.found(topic, limit.ok().flatten());
            }
            Command::Spill(command) => return Ok(self.spill_files.execute(command)?.map(Response::Block)),
            Command::Part(command) => return self.execute_part(command).await,
            Command::Query(query) => {
                if matches!(query, Query::ReadWhole(_)) {
                    self.note_records();
                }

                let response = Box::pin(run_query(self.around, &mut self.database, &mut self.machine.capture, query));
                return self.link.keep_alive_during(self.parts.releasing_during(response)).await;
            }
        }
        Ok(None)
    }

    async fn execute_part(&mut self, command: PartCommand) -> Result<Option<Response>> {
        match command {
            PartCommand::Open(request) => {
                self.report_progress();
                let opening = Box::pin(self.parts.open(&mut self.database, &mut self.machine.capture, &request));
                return Ok(Some(Response::Opened(self.link.keep_alive_during(opening.map(Ok)).await?)));
            }
            PartCommand::Read(id, plan) => self.parts.read(id, plan, self.machine.capture.output.rows_per_block()),
            PartCommand::ReadFurther(id, part) => {
                self.parts.read_further(&self.database, id, *part, self.machine.capture.output.rows_per_block());
            }
            PartCommand::FlushLog => {
                self.link.keep_alive_during(self.database.reconnect_if_closed()).await?;
                self.link.keep_alive_during(server::flush_log(&self.database.sql)).await?;
            }
            PartCommand::Abandon => self.link.keep_alive_during(Box::pin(self.parts.abandon()).map(Ok)).await?,
            PartCommand::Await(id) => {
                self.link.reset_silence();
                self.link.acknowledge_if_due().await?;
                self.around.shared.check_stop()?;
                let arrival = tokio::time::timeout(AWAIT_TIMEOUT, self.parts.arrival(&[id])).await;
                return Ok(arrival.ok().map(|(id, arrival)| Response::Arrived(id, arrival)));
            }
            PartCommand::Cancel(id) => self.parts.cancel(id),
        }
        Ok(None)
    }

    /// Delivers the records from before the connection failed with `error`. Returns the error that ends the stream.
    async fn deliver_before(&mut self, error: Error) -> Error {
        self.machine.finish();
        match Box::pin(self.serve()).await {
            Err(Error::Stopped) => return Error::Stopped,
            Err(failed) => tracing::info!(error = %failed, "changes received before the stream ended will be replayed"),
            Ok(()) => {}
        }
        error
    }

    fn note_records(&mut self) {
        if let Some(gate) = &mut self.gate {
            gate.note_records();
        }
    }

    /// Leaves a delivery its boundary only if a check of the catalog covers that. It has none after a failure.
    async fn check_boundary(&mut self, delivery: Option<&mut Delivery>) -> Result<()> {
        let Some((delivery, gate)) = delivery.zip(self.gate.as_mut()) else { return Ok(()) };
        if !delivery.records.is_empty() {
            gate.note_records();
        }
        let Some(mut boundary) = delivery.boundary.take() else { return Ok(()) };

        let mut admission = gate.admit(&mut boundary, self.around.elapsed());
        if admission == Admission::Check {
            let check = boundaries::check(self.around, &mut self.database, gate, boundary.reached.unwrap_or(0));
            admission = self.link.keep_alive_during(self.parts.releasing_during(Box::pin(check))).await?;
        }

        match admission {
            Admission::Covered => {
                let read = self.machine.capture.ledger.members.0.as_ref().map(|loaded| &*loaded.members);
                gate.complete(&mut boundary, &self.around.settings.table_changes.scanned_members(), read);
                self.around.settings.table_changes.rename_in(&mut boundary);
                delivery.boundary = Some(boundary);
            }
            Admission::Deferred(until) => self.machine.defer_boundary(until),
            Admission::Check | Admission::Redundant => {}
        }
        Ok(())
    }

    async fn push(&mut self, delivery: Option<Delivery>) -> Result<()> {
        match delivery.map(|delivery| self.around.shared.queue.push(delivery)) {
            Some(Err(pending)) => {
                self.link.keep_alive_during(self.parts.releasing_during(self.around.shared.push(pending))).await
            }
            _ => Ok(()),
        }
    }

    fn report_progress(&self) {
        self.around.shared.progress.set_lag(self.machine.lag());
        self.around.shared.progress.set_incremental(self.machine.incremental_progress());
    }
}

/// Executes a command that needs the database.
async fn run_query(
    around: Context<'_>,
    database: &mut Database<'_>,
    capture: &mut Capture,
    query: Query,
) -> Result<Option<Response>> {
    let planner = &mut capture.planner;
    Ok(Some(match query {
        Query::Parents(oid) => {
            database.reconnect_if_closed().await?;
            Response::Parents(catalog::above(&database.sql, oid).await?)
        }
        Query::Describe(relation) => {
            let info = database.describe(&relation, planner).await?;

            let Settings { config, table_changes, problems, .. } = around.settings;
            if config.preset.is_changes() && planner.captures(&relation) {
                let table = TableId { schema: relation.schema, name: relation.name };
                let named = planner.builder.named_topic(&table);
                let announced = (relation.oid, &table);
                Box::pin(table_changes.decide_topic(&database.sql, database.version, announced, &named, problems))
                    .await?;
            }
            Response::Described(info)
        }
        Query::Names(used) => {
            let snapshot = database.snapshot().await?;
            let mut scan = NameScan::new(snapshot, used, catalog::all_tables(&database.sql).await?);
            if !scan.outdated.is_empty() {
                scan.until = Some(database.end_of_log().await?.0);
            }
            Response::Names(scan)
        }
        Query::Outlines(oids) => {
            database.reconnect_if_closed().await?;
            let outlines = Box::pin(database.outlines(&oids, planner)).await?;
            Response::Outlines(outlines, database.end_of_log().await?.0)
        }
        Query::Captured => {
            // A snapshot was requested. The changes that it corrects must be recorded before it, to count as corrected.
            let Settings { table_changes, problems, .. } = around.settings;
            table_changes.scan(&database.sql, database.version, Continuity::Streamed, problems).await?;
            Response::Captured(database.captured(planner.filters()).await?)
        }
        Query::AwaitWriters(oid) => {
            database.reconnect_if_closed().await?;
            if !database.writers.have_ended(&database.sql, oid).await? {
                return Ok(Some(Response::Writers(None)));
            }
            database.writers.forget(oid);
            Response::Writers(Some(database.end_of_log().await?.0))
        }
        Query::RestrictedTables => {
            database.reconnect_if_closed().await?;
            Response::RestrictedTables(restricted_tables(&database.sql, None).await?)
        }
        Query::Xmin => Response::Xmin(database.xmin().await?),
        Query::Snapshot => Response::Snapshot(database.snapshot().await?),
        Query::CountUncommitted { xids, since } => {
            Response::Uncommitted(database.count_uncommitted(&xids, &since).await?)
        }
        Query::Reselect(request) => Response::Reselected(server::reselect(database, &request).await?),
        Query::ReadWhole(moment) => {
            let read = Box::pin(async {
                let captured = database.captured(capture.planner.filters()).await?;
                let joined =
                    capture.joined_table().and_then(|name| captured.iter().find(|(_, id)| id.to_string() == name));
                let (session, tx_id) = SnapshotSession::begin_blocking(database, joined.map(|(_, id)| id)).await?;
                let machine = Snapshot::blocking(capture, &captured, moment, tx_id, database.version);
                snapshot::read(around, database, session, machine, capture).await
            });
            Response::ReadWhole(read.await.inspect_err(|_| around.shared.progress.end_snapshot()))
        }
        Query::Mirror(query) => Response::Mirror(Box::pin(mirror::run(database, capture, query)).await?),
        Query::Heartbeat(query) => {
            let Err(error) = database.run_heartbeat_query(&query).await else { return Ok(None) };
            around.settings.context.warn(&error.to_string());
            // The statement may still run in the old session, or have left a failed transaction there.
            database.reconnect().await?;
            Response::HeartbeatFailed
        }
    }))
}
