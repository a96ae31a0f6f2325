//! Executes the machine's commands: it owns the sessions, the stream and the clocks.

use crate::{
    binlog::{TableName, mapped_table},
    config::SourceConfig,
    error::{During, Error, Result},
    event::Origin,
    machine::{Channel, Command, Delivery, JobId, Machine, Notice, Now, Outcome, ReadCommand, ReadResponse, Restart},
    net::{BinlogStream, NetError, Session},
    position::LogPosition,
    server::{self, Jobs, Server, Viewer},
    table::{Definition, Scope},
};
use levada_connector_api::{Config, Diagnostic, Gauge, Remedy, SourceTaskContext, TaskSignal};
use levada_connector_debezium::{
    announcements::{approve, read_marking},
    ineffective::RulePatterns,
    progress::{LogState, ProgressTracker},
    signal::SignalFile,
};
use levada_connector_support::problems::Problems;
use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};
use tokio::time::{Instant, sleep, timeout};

/// The longest wait for an event before the machine is asked again.
const TICK: Duration = Duration::from_millis(100);
/// The time without a response after which the task is reported as stalled (invariant 11).
const STALL: Duration = Duration::from_secs(7);
/// The parts of the task's problems.
const SILENCE: &str = "silence";
const REPLICA: &str = "replica";
const DELAY: &str = "delay";
/// The server cannot send the binlog from the requested position.
const CANNOT_SEND: u16 = 1236;
/// The further tables that are described with a requested one. The stream stalls meanwhile.
const MAX_DESCRIBED_AHEAD: usize = 49;

/// The configuration and services of a task, which outlast its shells.
pub(crate) struct Settings {
    pub config: SourceConfig,
    /// The raw configuration, for keys that are patterns.
    pub raw: Config,
    pub origin: Origin,
    pub context: Arc<dyn SourceTaskContext>,
    pub progress: ProgressTracker,
    pub problems: Problems,
    /// Signals that were taken from the runtime and that no offset records yet. If a shell fails, the next one executes them.
    pub inbox: Mutex<Vec<TaskSignal>>,
}

impl Settings {
    /// Withdraws what a shell has reported about its server.
    pub(crate) fn disconnected(&self) {
        self.progress.set_log(None);
        if self.config.preset.is_mirror() {
            self.progress.end_snapshot();
        }
        for part in [SILENCE, REPLICA, DELAY, "reads", "tables"] {
            self.problems.set(part, Vec::new());
        }
    }

    /// Runs a request, and reports a stall while it takes long.
    async fn watched<T>(&self, what: &str, request: impl Future<Output = T>) -> T {
        let mut request = Box::pin(request);
        if let Ok(response) = timeout(STALL, &mut request).await {
            return response;
        }
        self.report_stall(what);
        let response = request.await;
        self.problems.set(SILENCE, Vec::new());
        response
    }

    fn report_stall(&self, what: &str) {
        let host = &self.config.connection.hostname;
        let text = format!("the task waits for {what} from {host}");
        let remedy = Remedy::sql("to see what its sessions wait for, run there", "SHOW PROCESSLIST;");
        self.problems.set(SILENCE, vec![Diagnostic::stalled(text).with_remedy(remedy)]);
    }
}

/// The open stream.
struct Stream {
    events: BinlogStream,
    has_events: bool,
    has_had_turn: bool,
    /// For how long the shell has waited in vain. The time of a pause does not count.
    silence: Duration,
    /// Definitions that were read after the buffered events had arrived, and so are recent enough for them.
    definitions: HashMap<TableName, Result<Option<Definition>>>,
}

/// A machine, and its connections to one server.
pub(crate) struct Shell {
    settings: Arc<Settings>,
    machine: Machine,
    server: Arc<Server>,
    jobs: Jobs,
    /// The session for short queries.
    control: Session,
    viewer: Viewer,
    stream: Option<Stream>,
    signal_file: SignalFile,
    /// Counts the rows of the table that a snapshot is reading.
    rows: Arc<AtomicU64>,
    started: Instant,
    /// When the server was last asked for its time.
    compared_clocks_at: Option<Instant>,
    now: Now,
}

/// After a restart or a failover, the worker audits this source's tables first.
async fn report_server(progress: &ProgressTracker, server: &Server, session: &mut Session) -> Result<()> {
    let rows = session.query("SHOW GLOBAL STATUS LIKE 'Uptime'").await.during("reading the server's uptime")?;
    let Some(uptime_seconds) = rows.first().and_then(|row| row.text(1)?.parse::<i64>().ok()) else { return Ok(()) };

    let now_ms = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64);
    progress.set_server(&server.identity, now_ms.saturating_sub(uptime_seconds.saturating_mul(1000)), now_ms);
    Ok(())
}

/// Stops the tables that a new rule may mean if it matches nothing, and returns their reports (invariant 16).
async fn check_new_rules(raw: &Config, scope: &Scope, session: &mut Session) -> Result<Vec<Diagnostic>> {
    let patterns = RulePatterns::new(raw, "database");
    let tables =
        if patterns.has_new(&scope.filters) { server::list_all_names(session, scope).await? } else { Vec::new() };
    Ok(patterns.check_new(&scope.filters, &tables))
}

impl Shell {
    /// Connects, and starts a machine.
    pub(crate) async fn open(settings: Arc<Settings>, restart: Restart) -> Result<Self> {
        let Settings { config, raw, origin, .. } = &*settings;
        let connect = async {
            let (server, mut control) = Server::open(config, origin.class).await?;
            let facts = server::facts(&server, &mut control, config.streams()).await?;
            report_server(&settings.progress, &server, &mut control).await?;

            let mut machine = Machine::new(config, raw, origin, &facts, &restart)?;
            machine.set_marking(read_marking(&*settings.context));
            settings.problems.set("rules", check_new_rules(raw, machine.scope(), &mut control).await?);
            Ok((machine, Arc::new(server), control))
        };
        let connected: Result<_> = settings.watched("a connection", connect).await;
        let (machine, server, control) = connected?;
        Ok(Self {
            machine,
            jobs: Jobs::new(Arc::clone(&server), config),
            server,
            control,
            viewer: Viewer::new(config),
            stream: None,
            signal_file: SignalFile::new(&config.snapshot.signal_file, &config.capture.topic_prefix),
            rows: Arc::default(),
            started: Instant::now(),
            compared_clocks_at: None,
            now: Now::default(),
            settings,
        })
    }

    /// Executes commands until there is something for the runtime.
    pub(crate) async fn next(&mut self) -> Result<Delivery> {
        self.read_clocks();
        loop {
            let command = self.machine.next_command(self.now);
            self.report();
            match command? {
                Command::Deliver => break,
                Command::Receive if !self.receive().await? => break,
                Command::Receive => {}
                Command::Read(ReadCommand::Fetch) => {
                    // Most rows have arrived already, and need no timer.
                    let response = match if_ready(self.viewer.fetch()).await {
                        Some(response) => response,
                        None => self.settings.watched("the next row of a table", self.viewer.fetch()).await,
                    };
                    self.read(response?)?;
                }
                command => {
                    Box::pin(self.execute(command)).await?;
                    self.read_clocks();
                }
            }
        }
        self.report_activity();
        Ok(self.machine.deliver())
    }

    /// The last delivery after a failure.
    pub(crate) fn conclude(mut self) -> Option<Delivery> {
        self.report();
        self.machine.conclude()
    }

    fn read_clocks(&mut self) {
        let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        self.now = Now { elapsed: self.started.elapsed(), nanos: since_1970.as_nanos() as i64 };
    }

    /// Gives the machine the next event, unless none arrives for a moment. Returns false if its records should not wait.
    async fn receive(&mut self) -> Result<bool> {
        let Some(stream) = &mut self.stream else { return Ok(true) };
        let mut event = stream.events.next_buffered();
        if let Ok(None) = event {
            stream.definitions.clear();
            // Jobs and the stream take turns.
            if std::mem::take(&mut stream.has_had_turn)
                && let Some(finished) = if_ready(self.jobs.next()).await
            {
                return self.finished(finished?).map(|()| true);
            }
            stream.has_had_turn = true;
            let has_records = self.machine.has_records();
            let arrived = tokio::select! {
                biased;
                event = stream.events.next() => Some(event),
                finished = self.jobs.next() => return self.finished(finished?).map(|()| true),
                () = std::future::ready(()), if has_records => return Ok(false),
                () = sleep(TICK) => None,
            };
            let was_stalled = stream.silence >= STALL;
            stream.silence = if arrived.is_some() { Duration::ZERO } else { stream.silence + TICK };
            match (was_stalled, stream.silence >= STALL) {
                (false, true) => self.settings.report_stall("an event or a heartbeat"),
                (true, false) => self.settings.problems.set(SILENCE, Vec::new()),
                _ => {}
            }
            let limit = self.settings.config.binlog.silence_timeout.max(STALL);
            if stream.silence > limit {
                let text = format!(
                    "the server has sent nothing for {} ms (connect.keep.alive.interval.ms)",
                    limit.as_millis()
                );
                return Err(Error::Transient(text));
            }
            event = match arrived {
                Some(Ok(None)) => return Err(Error::Transient("the server has ended the stream".to_owned())),
                Some(event) => event,
                None => Ok(None),
            };
            self.read_clocks();
        }

        let event = if matches!(event, Err(NetError::TooLarge { .. })) {
            event.during(&format!("reading the binlog at {}", self.machine.place()))
        } else {
            event.during("reading the binlog, which needs the REPLICATION SLAVE privilege")
        };
        match event {
            Ok(None) => self.report_activity(),
            Ok(Some(event)) => {
                self.stream.iter_mut().for_each(|stream| stream.has_events = true);
                self.machine.received(event);
            }
            Err(error) => self.stream_failed(error)?,
        }
        Ok(true)
    }

    fn stream_failed(&mut self, error: Error) -> Result<()> {
        let has_events = self.stream.take().is_some_and(|stream| stream.has_events);
        let text = error.to_string();
        match error.code() {
            Some(_) if text.contains("with the same server_") => Err(Error::Setup(format!(
                "another replica or connector uses database.server.id={}; choose another id",
                self.settings.config.binlog.server_id
            ))),
            // The next start checks what the server still has.
            Some(CANNOT_SEND) if has_events => Err(Error::Transient(text)),
            Some(CANNOT_SEND) => self.machine.gap(&text),
            _ => Err(error),
        }
    }

    fn read(&mut self, response: ReadResponse) -> Result<()> {
        if let ReadResponse::Row(Some(_)) = response {
            self.rows.fetch_add(1, Ordering::Relaxed);
        }
        self.machine.read(response, self.now)
    }

    fn finished(&mut self, (job, outcome): (JobId, Outcome)) -> Result<()> {
        self.read_clocks();
        self.machine.finished(job, outcome, self.now)
    }

    /// Finds out until when the binlog has the primary's changes.
    async fn probe(&mut self) -> Result<()> {
        self.jobs.close_idle();
        let (settings, at) = (&self.settings, Instant::now());
        let upstream = settings.watched("the state of replication", server::upstream(&mut self.control)).await?;
        settings.problems.set(REPLICA, Vec::from_iter(upstream.problem()));
        if settings.config.preset.name.is_some() {
            let end = settings.watched("the end of the binlog", server::log_end(&mut self.control)).await?;
            match upstream.lag().and_then(|lag| at.checked_sub(lag)) {
                Some(at) => settings.progress.probed(at, end.ordinal()),
                None => settings.progress.upstream_waits(),
            }
            self.compare_clocks().await?;
        }
        Ok(())
    }

    async fn compare_clocks(&mut self) -> Result<()> {
        const WHAT: &str = "the server's time";
        const INTERVAL: Duration = Duration::from_secs(60);

        if self.compared_clocks_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return Ok(());
        }

        let at = Instant::now();
        if let Some(server_ms) = self.settings.watched(WHAT, server::time_ms(&mut self.control)).await? {
            self.settings.progress.server_time(at, server_ms);
        }
        self.compared_clocks_at = Some(at);
        Ok(())
    }

    /// Describes a table together with those that the buffered events will need, so that a backlog costs few round trips.
    async fn describe(&mut self, name: &TableName) -> Result<Option<Definition>> {
        const WHAT: &str = "a table's definition";
        let Self { settings, machine, server, control, stream, .. } = self;
        let Some(stream) = stream else { return settings.watched(WHAT, server::describe(control, name, false)).await };
        if !stream.definitions.contains_key(name) {
            let buffered = stream.events.peek().filter_map(|event| mapped_table(event, server.flavor));
            let mut names = machine.unplanned_tables(buffered);
            names.retain(|other| other != name && !stream.definitions.contains_key(other));
            let names: Vec<_> = names.into_iter().take(MAX_DESCRIBED_AHEAD).chain([name.clone()]).collect();
            let definitions = settings.watched(WHAT, server::describe_all(control, &names)).await?;
            stream.definitions.extend(names.into_iter().zip(definitions));
        }
        stream.definitions.remove(name).unwrap_or(Ok(None))
    }

    async fn execute(&mut self, command: Command) -> Result<()> {
        let Self { settings, machine, server, control, .. } = self;
        match command {
            Command::Connect(start) => {
                self.stream = None;
                let events = settings.watched("the binlog", server.dump(start.clone())).await?;
                machine.connected(&start, events.has_checksums());
                self.stream = Some(Stream {
                    events,
                    has_events: false,
                    has_had_turn: false,
                    silence: Duration::ZERO,
                    definitions: HashMap::new(),
                });
            }
            Command::Disconnect => {
                self.stream = None;
                settings.progress.set_log(None);
            }
            Command::Sleep(time) => sleep(time).await,
            Command::Describe(name) => {
                let definition = self.describe(&name).await?;
                self.machine.described(name, definition);
            }
            Command::ListTables => {
                let scope = machine.scope().clone();
                machine.tables_listed(
                    &settings.watched("the list of tables", server::list_tables(control, &scope)).await?,
                )?;
            }
            Command::FindVanished(tables, from) => {
                let search = Box::pin(server::find_vanished(control, tables, &from));
                machine.vanished_found(settings.watched("the list of tables", search).await?);
            }
            Command::CheckPart(tables, from) => {
                let search = server::find_vanished(control, tables, &from);
                machine.part_checked(&settings.watched("the list of tables", search).await?);
            }
            Command::ListNames => {
                let scope = machine.scope().clone();
                machine
                    .names_listed(settings.watched("the list of tables", server::list_names(control, &scope)).await?);
            }
            Command::Scan(request) => {
                let scope = machine.scope().clone();
                let scan = settings.watched("the catalog", server::scan(control, &scope, &request)).await;
                self.read_clocks();
                self.machine.scanned(scan, self.now)?;
            }
            Command::FindPrepared(xid, before) => {
                self.stream = None;
                let max = settings.config.binlog.max_event_bytes as usize;
                let search = server::find_prepared(server, control, &xid, &before, max);
                machine.prepared_found(&xid, settings.watched("the rows of an XA transaction", search).await?)?;
            }
            Command::FetchSignals(Channel::Worker) => {
                machine.set_marking(read_marking(&*settings.context));

                let mut inbox = settings.inbox.lock().unwrap_or_else(PoisonError::into_inner);
                if inbox.is_empty() {
                    *inbox = settings.context.take_signals();
                }
                if !inbox.is_empty() {
                    machine.signals_fetched(Channel::Worker, inbox.clone());
                }
            }
            Command::FetchSignals(Channel::File) => {
                if let Some(signals) = self.signal_file.fetch(|text| settings.context.warn(text)) {
                    machine.signals_fetched(Channel::File, signals);
                }
            }
            Command::ForgetSignals(Channel::Worker) => {
                settings.inbox.lock().unwrap_or_else(PoisonError::into_inner).clear();
            }
            Command::ForgetSignals(Channel::File) => {
                self.signal_file.forget().map_err(|error| Error::Setup(error.to_string()))?;
            }
            Command::Heartbeat(sql) => {
                match settings
                    .watched("heartbeat.action.query", control.execute(&sql))
                    .await
                    .during("heartbeat.action.query")
                {
                    Err(error) if error.code().is_some() => settings.context.warn(&error.to_string()),
                    done => drop(done?),
                }
            }
            Command::MeasureLag(position) => {
                let files = settings.watched("the list of binlog files", server::log_files(control)).await?;
                // After a reset, the server keeps the deleted file open, and sends only heartbeats. The next start names the gap.
                if files.iter().any(|end| end.file == position.file && *end < position) {
                    return Err(Error::Transient(format!("the server's binlog now ends before {position}")));
                }
                settings.progress.set_log(Some(log_state(&files, &position)));
            }
            Command::Probe => self.probe().await?,
            Command::FindRecordLimit(topic) => {
                let (context, name) = (Arc::clone(&settings.context), Arc::clone(&topic));
                let limit = tokio::task::spawn_blocking(move || context.max_record_bytes(&name)).await;
                machine.record_limit_found(topic, limit.ok().flatten());
            }
            Command::Approve(topics) => {
                let context = Arc::clone(&settings.context);
                let response = tokio::task::spawn_blocking(move || approve(&*context, topics)).await;

                let Ok(Ok(approved)) = response else {
                    return Err(Error::Transient("the task has stopped while a table was renamed".to_owned()));
                };
                machine.topics_approved(&approved);
            }
            Command::Start(id, job, streamed) => self.jobs.start(id, *job, streamed),
            Command::Cancel(id) => self.jobs.cancel(id),
            Command::AwaitJobs => {
                if let Ok(finished) = timeout(TICK, self.jobs.next()).await {
                    self.finished(finished?)?;
                }
            }
            Command::Read(command) => {
                let request = self.viewer.run(command, server, control, machine.scope());
                let response = settings.watched("a snapshot", request).await?;
                self.read_clocks();
                self.read(response)?;
            }
            Command::Receive | Command::Deliver => {}
        }
        Ok(())
    }

    fn report_activity(&mut self) {
        let (lag, changes) = self.machine.take_activity();
        self.settings.progress.set_lag(lag);
        self.settings.progress.add_changes(changes);
    }

    /// Passes the machine's notices on.
    fn report(&mut self) {
        let Settings { context, progress, problems, .. } = &*self.settings;
        for notice in self.machine.take_notices() {
            match notice {
                Notice::Warning(text) => context.warn(&text),
                Notice::Info(text) => tracing::info!(connector = context.connector(), "{text}"),
                Notice::Delay(reason) => problems.set(DELAY, Vec::from_iter(reason.map(|reason| *reason))),
                Notice::SnapshotBegun { done, estimates } => progress.begin_snapshot(done, &estimates),
                Notice::TableBegun { name, estimate } => self.rows = progress.begin_table(&name, estimate),
                Notice::TableEnded(name) => progress.end_table(&name),
                Notice::Copying(copying) => progress.set_copying(copying),
                Notice::Problems(part, found) => problems.set(part, found),
                Notice::SnapshotEnded => progress.end_snapshot(),
                Notice::Incremental(incremental) => progress.set_incremental(incremental),
            }
        }
    }
}

/// The result of a future that needs no wait.
async fn if_ready<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = future => Some(result),
        () = std::future::ready(()) => None,
    }
}

/// How far a stream at `position` is behind, given the end of each binlog file.
fn log_state(files: &[LogPosition], position: &LogPosition) -> LogState {
    let unread = |end: &LogPosition| if end.file == position.file { end.offset - position.offset } else { end.offset };
    let behind = files.iter().filter(|end| *end > position).map(unread).sum();
    LogState {
        lag_bytes: Some(behind),
        gauges: vec![Gauge { name: "mysql_connected".to_owned(), labels: Vec::new(), value: 1 }],
    }
}
