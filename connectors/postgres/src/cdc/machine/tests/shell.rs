//! A test shell that executes the machine's commands on the fake server, one step at a time. Like the real shell, it
//! makes no decisions about order.

use super::{
    runtime::Runtime,
    server::{Sender, Server, View, all_tables},
};
use crate::{
    catalog::{Holder, Revision, SlotState, TableId, TableInfo},
    cdc::machine::{
        Arrival, Capture, Channel, Command, DatabaseSnapshot, Due, Feedback, FullRead, FurtherPart, Inspection, Job,
        Member, MirrorQuery, MirrorResponse, MirrorScan, NameScan, Now, OpenedTable, Opening, PartCommand, PartPlan,
        PartRequest, PendingCommits, PublicationFacts, Query, ReselectRequest, Reselected, Response, Restart,
        Selection, ServerFacts, Snapshot, SnapshotCommand, SnapshotOpening, SnapshotSlot, SpillCommand, Start,
        StartCommand, Stream, TableValues,
    },
    error::{Error, Result},
    lsn::Lsn,
    net::Frame,
    pgoutput::Message,
    table::Table,
};
use levada_connector_api::Bytes;
use levada_env::{Rng, SeededRng};
use levada_table_sync::source::{Observation, ReadPoint, reader::PartId};
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    time::Duration,
};

/// The time of the server's clock, which stands at that of all its commits.
const SERVER_MICROS: i64 = 1_700_000_000_000_000;

const VERSION: u32 = 160_000;

/// What a step has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The commands of the start, up to the first snapshot, the stream or a pause.
    Start,
    /// A part of a full read.
    Copy,
    Message,
    /// The server had nothing to send, time has passed, and a round has begun.
    Idle,
    OpenPart,
    ForgetSignals,
    OtherCommand,
}

/// What a test can configure besides the server's tables.
#[derive(Default)]
pub(super) struct Setup {
    /// Whether each command of a start or a snapshot is a step of its own.
    pub has_small_steps: bool,
    /// Whether the server sends every transaction in parts, and the machine writes these to files.
    pub sends_parts: bool,
    /// Another session that reads the slot.
    pub holder: Option<Holder>,
    /// Captured tables that were removed from the publication.
    pub unpublished: Vec<String>,
    /// The transactions whose commit waits for a standby.
    pub held_commits: Vec<u32>,
    /// The errors for the next attempts to open the stream.
    pub stream_errors: VecDeque<Error>,
    /// The errors for the next reselect queries.
    pub reselect_errors: VecDeque<Error>,
    /// The text that such a query finds in each column that was added, before the row's id.
    pub added_text: String,
    /// Time that a range of a table takes.
    pub range_time: Duration,
    /// Decides which session of a read takes the next step.
    pub turn: SeededRng,
    /// The steps for which the sessions of parts send nothing.
    pub stalled_steps: usize,
    /// Whether the next part that would send rows loses its session instead.
    pub releases_part: bool,
    /// Counts the parts of table `a` that the stream has waited for.
    pub awaited_parts: usize,
}

/// The job of each busy session, and its remaining lines.
type Jobs = Vec<(Job, VecDeque<Bytes>)>;

/// A snapshot in progress.
struct Reading {
    machine: Snapshot,
    command: SnapshotCommand,
    /// What its transaction sees, from its first query on.
    view: Option<View>,
    jobs: Jobs,
}

impl Reading {
    fn new(machine: Snapshot, view: Option<View>) -> Box<Self> {
        Box::new(Self { command: machine.begin(), machine, view, jobs: Vec::new() })
    }
}

struct Streaming {
    machine: Stream,
    sender: Sender,
    /// The parts that the sender's last message was split into.
    parts: VecDeque<(u64, Bytes)>,
    /// The transaction whose parts are sent.
    in_parts: Option<u32>,
    files: HashMap<u32, Vec<u8>>,
    feedback: Feedback,
    /// What the part sees that was just opened.
    opened: Option<View>,
    blocking: Option<Box<Reading>>,
    running: BTreeMap<PartId, VecDeque<Arrival>>,
    /// The running parts that take their snapshots with their first arrivals.
    unopened: BTreeMap<PartId, FurtherPart>,
}

enum Phase {
    Start(Box<Start>, StartCommand),
    Snapshot(Box<Start>, Box<Reading>),
    Stream(Box<Streaming>),
}

/// A reader between two steps.
pub(super) struct Reader(Phase);

impl Reader {
    pub(super) fn new(mut capture: Capture, server: &Server, restart: &Restart) -> Self {
        server.load_types(&mut capture.planner.types);
        Self(Phase::Start(Box::new(Start::new(capture, restart.clone(), "own")), StartCommand::FindHolder))
    }

    pub(super) fn capture(&mut self) -> &mut Capture {
        match &mut self.0 {
            Phase::Start(start, _) | Phase::Snapshot(start, _) => &mut start.capture,
            Phase::Stream(streaming) => &mut streaming.machine.capture,
        }
    }

    /// Begins a round, if the stream runs.
    pub(crate) fn interrupt(&mut self, now: Now) {
        if let Phase::Stream(streaming) = &mut self.0 {
            streaming.machine.begin_round(now.elapsed);
        }
    }
}

/// The lowest id that a condition `id > N` selects. The server rejects any other condition.
fn least_id(filter: Option<&str>) -> Result<i32> {
    let Some(filter) = filter else { return Ok(i32::MIN) };
    let bound = filter.strip_prefix("id > ").and_then(|bound| bound.parse::<i32>().ok());
    bound.map(|bound| bound + 1).ok_or_else(|| Error::server("the filter is no condition", "42703", filter))
}

/// What the commands of one step need.
pub(super) struct Shell<'a> {
    pub server: &'a mut Server,
    pub runtime: &'a mut Runtime,
    pub is_locked: bool,
    pub now: &'a mut Now,
    pub setup: &'a mut Setup,
}

impl Shell<'_> {
    pub(super) fn step(&mut self, reader: Reader) -> Result<(Reader, Step)> {
        let (phase, step) = match reader.0 {
            Phase::Start(start, command) => self.start(start, command)?,
            Phase::Snapshot(mut start, reading) => match self.read(&mut start.capture, reading)? {
                Some(reading) => (Phase::Snapshot(start, reading), Step::Copy),
                None => {
                    let command = start.snapshot_read();
                    (Phase::Start(start, command), Step::Copy)
                }
            },
            Phase::Stream(mut streaming) => {
                let step = self.stream(&mut streaming);
                self.runtime.report(&mut streaming.machine.capture);
                (Phase::Stream(streaming), step?)
            }
        };
        let mut reader = Reader(phase);
        self.runtime.report(reader.capture());
        Ok((reader, step))
    }

    fn deliver(&mut self, capture: &mut Capture, due: Option<Due>) {
        self.runtime.deliver(due.and_then(|due| capture.take_rows(due, None)));
    }

    fn start(&mut self, mut start: Box<Start>, mut command: StartCommand) -> Result<(Phase, Step)> {
        loop {
            let before = *self.now;
            command = match command {
                StartCommand::Idle => return Ok((Phase::Start(start, command), Step::Idle)),
                StartCommand::ReadWhole(slot) => return self.open_snapshot(start, slot),
                StartCommand::OpenStream(from) => match self.setup.stream_errors.pop_front() {
                    Some(error) => start.stream_rejected(error)?,
                    None => return Ok((self.open_stream(*start, from.0), Step::Start)),
                },
                other => self.serve_start(&mut start, other)?,
            };
            if self.setup.has_small_steps || self.now.elapsed > before.elapsed {
                return Ok((Phase::Start(start, command), Step::Start));
            }
        }
    }

    fn serve_start(&mut self, start: &mut Start, command: StartCommand) -> Result<StartCommand> {
        let time = self.now.wall;
        Ok(match command {
            StartCommand::Inspection => {
                let system = self.server.system.clone();
                let end = Lsn(self.server.lsn);
                let unpublished = self.setup.unpublished.clone();
                let server = ServerFacts { system, timeline: 1, end, unpublished, ..ServerFacts::default() };
                let slot = self.server.slot.map(SlotState::at);
                let captured = captured(&start.capture);
                start.inspected(Inspection { server, slot, captured, version: VERSION, is_standby: false }, time)?
            }
            StartCommand::LoadSchemas(_) => {
                let stored = |(oid, _): (u32, TableId)| self.runtime.stored_shapes.get(&oid).cloned();
                start.schemas_loaded(captured(&start.capture).into_iter().map(stored).collect(), time)?
            }
            StartCommand::ReadHistory(_) => start.history_read("", time)?,
            StartCommand::FindHolder => start.holder_found(self.setup.holder.clone())?,
            StartCommand::Publish(_) => {
                let is_by_root = self.server.partition.is_some();
                let members = members(&start.capture).into();
                start.published(
                    PublicationFacts { number: Some(1), is_by_root, members, ..PublicationFacts::default() },
                    time,
                )
            }
            StartCommand::ListHeldCommits => start.held_commits_listed(&self.setup.held_commits, time),
            StartCommand::CreateSlot { .. } => start.slot_created(Lsn(self.server.create_slot()), time),
            StartCommand::PlanTables(oids) => {
                let infos = oids.into_iter().map(|oid| self.server.view().info(oid));
                start.tables_planned(infos.map(|info| (info.clone(), plan(&start.capture, &info))).collect())
            }
            StartCommand::Sleep(pause, next) | StartCommand::AwaitFreeSlot(pause, next) => {
                self.now.elapsed += pause;
                *next
            }
            StartCommand::Checkpoint(next) => {
                self.deliver(&mut start.capture, Some(Due::Checkpoint));
                *next
            }
            StartCommand::ReadWhole(_) | StartCommand::OpenStream(_) | StartCommand::Idle => {
                unreachable!("it ends a step")
            }
        })
    }

    fn open_snapshot(&mut self, mut start: Box<Start>, slot: SnapshotSlot) -> Result<(Phase, Step)> {
        let (from, exported) = match slot {
            SnapshotSlot::Existing(confirmed) => (confirmed, None),
            SnapshotSlot::New => (Lsn(self.server.create_slot()), Some(self.server.view())),
            SnapshotSlot::Unused => (Lsn(self.server.lsn), None),
        };
        let overlaps_stream = matches!(slot, SnapshotSlot::Existing(_));
        let opening = SnapshotOpening { tx_id: None, start: from, sees_upto: Lsn(self.server.lsn), overlaps_stream };
        let reading = Reading::new(start.snapshot_opened(&opening, self.now.wall), exported);
        let reading = self.read(&mut start.capture, reading)?.expect("a snapshot has more than one step");
        Ok((Phase::Snapshot(start, reading), Step::Start))
    }

    /// One step of a snapshot: a row, the end of a range, or the commands before or after the rows. `None` when it is
    /// finished.
    fn read(&mut self, capture: &mut Capture, mut reading: Box<Reading>) -> Result<Option<Box<Reading>>> {
        if self.copy(capture, &mut reading)? {
            return Ok(Some(reading));
        }
        let machine = &mut reading.machine;
        let now = *self.now;
        loop {
            reading.command = match std::mem::replace(&mut reading.command, SnapshotCommand::End) {
                SnapshotCommand::Describe(oids) => {
                    let view = reading.view.get_or_insert_with(|| self.server.view());
                    machine.described(capture, oids.into_iter().map(|oid| view.info(oid)).collect())
                }
                SnapshotCommand::ListSeenCommits => {
                    let seen = reading.view.as_ref().map(|view| (view.snapshot.clone(), Lsn(self.server.lsn)));
                    machine.commits_listed(capture, seen)
                }
                SnapshotCommand::ReadLogEnd => machine.log_end_read(capture, Lsn(self.server.lsn), now),
                SnapshotCommand::Lock(_) => machine.locked(capture, reading.view.as_ref().unwrap().xmin, now),
                SnapshotCommand::Plan(info) => {
                    let table = plan(capture, &info);
                    machine.planned(capture, *info, table, now.wall)
                }
                SnapshotCommand::Check(plan) => {
                    least_id(plan.filter.as_deref())?;
                    machine.checked(capture, *plan, 0, now)
                }
                SnapshotCommand::Copy(read) => machine.copied(capture, *read, now.wall),
                SnapshotCommand::Checkpoint(next) => {
                    self.deliver(capture, Some(Due::Checkpoint));
                    *next
                }
                SnapshotCommand::Reopen(_) => unreachable!("this shell defers no table"),
                SnapshotCommand::End => return Ok(None),
            };
            if self.setup.has_small_steps || matches!(reading.command, SnapshotCommand::Copy(..)) {
                return Ok(Some(reading));
            }
        }
    }

    /// One step of copying. Returns whether there was one left.
    fn copy(&mut self, capture: &mut Capture, reading: &mut Reading) -> Result<bool> {
        let Reading { command: SnapshotCommand::Copy(read), view: Some(view), jobs, .. } = reading else {
            return Ok(false);
        };
        if jobs.is_empty() {
            while let Some(plan) = read.undivided(capture) {
                let parts = view.tables[&plan.info.oid].heaps();
                read.divided(capture, parts);
            }
        }
        let sessions = read.sessions;
        Ok(self.work(capture, read, view, sessions, jobs)? || !read.is_complete())
    }

    /// One step of one of the `sessions`: it takes a job, reads a row, or ends its job. Returns whether there was one left.
    fn work(
        &mut self,
        capture: &mut Capture,
        reader: &mut FullRead,
        view: &View,
        sessions: usize,
        jobs: &mut Jobs,
    ) -> Result<bool> {
        if jobs.len() < sessions
            && let Some(job) = reader.next_job(self.now.wall)
        {
            let oid = job.plan.info.oid;
            let least = least_id(job.plan.condition())?;
            let lines = view.lines(oid, |id, row| id >= least && view.tables[&oid].has(&job.range, row));
            jobs.push((job, lines.into()));
            return Ok(true);
        }
        if jobs.is_empty() {
            return Ok(false);
        }

        let session = self.setup.turn.below(jobs.len() as u64) as usize;
        let due = if let Some(line) = jobs[session].1.pop_front() {
            reader.row(capture, &jobs[session].0, &line)?
        } else {
            self.now.elapsed += self.setup.range_time;
            reader.end_job(capture, &jobs.remove(session).0, *self.now)
        };
        self.deliver(capture, due);
        Ok(true)
    }

    fn execute_part(&mut self, streaming: &mut Streaming, command: PartCommand) -> Option<Response> {
        match command {
            PartCommand::Open(request) => {
                self.setup.awaited_parts +=
                    usize::from(matches!(request, PartRequest::Member { oid: super::server::A, .. }));
                assert!(streaming.opened.replace(self.server.view()).is_none(), "the last transaction is still open");
                assert!(streaming.running.len() < streaming.machine.capture.sessions(), "there are too many sessions");
                return Some(Response::Opened(self.open_part(&streaming.machine.capture, &request)));
            }
            PartCommand::Read(id, plan) => {
                streaming.running.insert(id, arrivals(&streaming.opened.take().expect("a transaction"), &plan));
            }
            PartCommand::ReadFurther(id, part) => {
                assert!(streaming.running.len() < streaming.machine.capture.sessions(), "there are too many sessions");
                streaming.running.insert(id, VecDeque::new());
                streaming.unopened.insert(id, *part);
            }
            PartCommand::FlushLog => {}
            PartCommand::Abandon => streaming.opened = None,
            PartCommand::Await(id) => {
                self.now.elapsed += Duration::from_millis(100);
                return self.arrival(streaming, id);
            }
            PartCommand::Cancel(id) => drop(streaming.running.remove(&id)),
        }
        None
    }

    fn arrival(&mut self, streaming: &mut Streaming, id: PartId) -> Option<Response> {
        if self.setup.stalled_steps > 0 {
            self.setup.stalled_steps -= 1;
            return None;
        }
        let waiting = streaming.running.get_mut(&id)?;
        if let Some(part) = streaming.unopened.remove(&id) {
            *waiting = self.open_further_part(&part);
        }

        let next = waiting.pop_front()?;
        let arrival = if std::mem::take(&mut self.setup.releases_part) { Arrival::Released } else { next };
        if arrival.is_last() {
            streaming.running.remove(&id);
        }
        Some(Response::Arrived(id, arrival))
    }

    fn query_mirror(&self, streaming: &mut Streaming, query: MirrorQuery) -> MirrorResponse {
        let capture = &mut streaming.machine.capture;
        let view = self.server.view();
        let end = self.server.lsn;
        match query {
            MirrorQuery::Identify(relation) => MirrorResponse::Identified(Some(Box::new(view.identity(relation.oid)))),
            MirrorQuery::Scan(_) => {
                let see = |(oid, _): (u32, TableId)| capture.planner.see(view.identity(oid)).0;
                let tables = captured(capture).into_iter().map(see).collect();
                let observation = Some(Observation { tables, ..Observation::default() });
                let revision = Revision::default();
                MirrorResponse::Scanned(MirrorScan { observation, revision, from: end, until: end })
            }
        }
    }

    fn open_stream(&self, start: Start, from: u64) -> Phase {
        let in_sessions: Vec<_> = self.server.running().into_iter().map(|(xid, _)| xid).collect();
        let commits = PendingCommits::new(&snapshot(&self.server.view()), &in_sessions, "");
        let mut machine = start.into_stream(commits, false, *self.now);
        machine.uncommitted.block_bytes = 64;
        Phase::Stream(Box::new(Streaming {
            feedback: Feedback::new(&machine.capture.config.streaming, Duration::ZERO, from, self.now.elapsed),
            machine,
            sender: Sender::new(from.max(self.server.slot.unwrap_or(0))),
            parts: VecDeque::new(),
            in_parts: None,
            files: HashMap::new(),
            opened: None,
            blocking: None,
            running: BTreeMap::new(),
            unopened: BTreeMap::new(),
        }))
    }

    fn stream(&mut self, streaming: &mut Streaming) -> Result<Step> {
        if streaming.feedback.is_due(self.runtime.stored_lsn, self.now.elapsed) {
            let stored = streaming.feedback.acknowledge(self.runtime.stored_lsn, self.now.elapsed).stored;
            self.server.slot = self.server.slot.map(|confirmed| confirmed.max(stored));
        }
        if let Some(reading) = streaming.blocking.take() {
            match self.read(&mut streaming.machine.capture, reading) {
                Ok(Some(reading)) => streaming.blocking = Some(reading),
                end => streaming.machine.handle_response(Response::ReadWhole(end.map(drop)), *self.now)?,
            }
            return Ok(Step::Copy);
        }
        if let Some(command) = streaming.machine.next_command(*self.now)? {
            return self.execute(streaming, command);
        }
        // The stream takes turns with the sessions of the parts.
        let turn = self.setup.turn.below(streaming.running.len() as u64 + 1) as usize;
        if let Some(id) = streaming.running.keys().nth(turn).copied()
            && let Some(response) = self.arrival(streaming, id)
        {
            return streaming.machine.handle_response(response, *self.now).map(|()| Step::OtherCommand);
        }
        if let Some((start, message)) = self.next_message(streaming)? {
            streaming.machine.frame(Frame::Data { start, sent: SERVER_MICROS, message }, *self.now)?;
            return Ok(Step::Message);
        }
        assert!(streaming.files.is_empty(), "a transaction that has ended still has its file");
        streaming.machine.frame(Frame::Keepalive { end: self.server.lsn, reply: false }, *self.now)?;
        self.now.elapsed += Duration::from_millis(100);
        streaming.machine.begin_round(self.now.elapsed);
        Ok(Step::Idle)
    }

    /// The sender's next message, as protocol version 2 has it if the server sends parts.
    fn next_message(&self, streaming: &mut Streaming) -> Result<Option<(u64, Bytes)>> {
        if let Some(part) = streaming.parts.pop_front() {
            return Ok(Some(part));
        }
        let Some((lsn, message)) = streaming.sender.next(self.server) else { return Ok(None) };
        let with_xid = |kind: u8, xid: u32, rest: &[u8]| Bytes::from([&[kind][..], &xid.to_be_bytes(), rest].concat());
        let message = match (Message::parse(&message)?, streaming.in_parts) {
            (Message::Begin { xid, .. }, _) if self.setup.sends_parts => {
                streaming.in_parts = Some(xid);
                with_xid(b'S', xid, b"\x01")
            }
            (Message::Commit { .. }, Some(xid)) => {
                streaming.in_parts = None;
                streaming.parts.push_back((lsn, with_xid(b'c', xid, &message[1..])));
                Bytes::from_static(b"E")
            }
            (_, Some(xid)) => with_xid(message[0], xid, &message[1..]),
            (_, None) => message.clone(),
        };
        Ok(Some((lsn, message)))
    }

    fn execute(&mut self, streaming: &mut Streaming, command: Command) -> Result<Step> {
        let mut step = Step::OtherCommand;
        let mut response = None;
        match command {
            Command::Deliver | Command::Checkpoint => {
                self.runtime.deliver(streaming.machine.take_delivery(&command, None, *self.now));
            }
            Command::DeliverAhead(delivery) => self.runtime.deliver(Some(*delivery)),
            Command::Sleep(time) => self.now.elapsed += time,
            Command::FetchSignals(Channel::Worker) if !self.runtime.inbox.is_empty() => {
                response = Some(Response::Signals(Channel::Worker, self.runtime.inbox.clone()));
            }
            Command::Yield | Command::Reply | Command::RequestPosition | Command::FetchSignals(_) => {}
            Command::ForgetSignals(_) => {
                self.runtime.inbox.clear();
                step = Step::ForgetSignals;
            }
            Command::Spill(SpillCommand::Append { xid, block }) => {
                streaming.files.entry(xid).or_default().extend(block);
            }
            Command::Spill(SpillCommand::Read { xid, at, length }) => {
                response =
                    Some(Response::Block(Bytes::copy_from_slice(&streaming.files[&xid][at as usize..][..length])));
            }
            Command::ListMembers => {
                let mut present = members(&streaming.machine.capture);
                present.retain(|member| !self.setup.unpublished.contains(&member.name));
                response = Some(Response::Members(present.into()));
            }
            Command::FindRecordLimit(topic) => streaming.machine.capture.record_limits.found(topic, Some(1 << 20)),
            Command::Spill(SpillCommand::Remove(xid)) => drop(streaming.files.remove(&xid).expect("a file")),
            Command::Part(command) => {
                if matches!(command, PartCommand::Open(_) | PartCommand::ReadFurther(..)) {
                    step = Step::OpenPart;
                }
                response = self.execute_part(streaming, command);
            }
            Command::Query(query) => response = self.request_snapshot(streaming, query),
        }
        response.map_or(Ok(()), |response| streaming.machine.handle_response(response, *self.now))?;
        Ok(step)
    }

    fn request_snapshot(&mut self, streaming: &mut Streaming, query: Query) -> Option<Response> {
        let capture = &mut streaming.machine.capture;
        Some(match query {
            Query::Parents(oid) => Response::Parents(
                all_tables()
                    .filter(|(root, _)| Some((oid, *root)) == self.server.partition)
                    .map(|(_, id)| id)
                    .collect(),
            ),
            Query::Describe(relation) => {
                self.server.load_types(&mut capture.planner.types);
                Response::Described(Some(self.server.view().info(relation.oid)))
            }
            Query::Names(used) => {
                let scan = NameScan::new(snapshot(&self.server.view()), used, all_tables().collect());
                Response::Names(NameScan { until: (!scan.outdated.is_empty()).then_some(self.server.lsn), ..scan })
            }
            Query::Outlines(_) => Response::Outlines(Vec::new(), self.server.lsn),
            Query::Captured => Response::Captured(captured(capture)),
            Query::RestrictedTables => Response::RestrictedTables(Vec::new()),
            Query::Xmin => Response::Xmin(Some(self.server.view().xmin as i64)),
            Query::Snapshot => Response::Snapshot(snapshot(&self.server.view())),
            Query::CountUncommitted { xids, .. } => {
                let running = self.server.running();
                Response::Uncommitted(xids.iter().filter(|xid| running.contains(&(**xid, false))).count())
            }
            Query::Reselect(request) => Response::Reselected(self.reselect(&request)),
            Query::ReadWhole(moment) => {
                let machine = Snapshot::blocking(capture, &captured(capture), moment, None, VERSION);
                match self.read(capture, Reading::new(machine, None)) {
                    Ok(Some(reading)) => {
                        streaming.blocking = Some(reading);
                        return None;
                    }
                    end => Response::ReadWhole(end.map(drop)),
                }
            }
            Query::Heartbeat(_) if self.is_locked => {
                self.now.elapsed += Duration::from_secs(1);
                Response::HeartbeatFailed
            }
            Query::Heartbeat(_) => return None,
            Query::AwaitWriters(_) => Response::Writers(Some(self.server.lsn)),
            Query::Mirror(query) => Response::Mirror(self.query_mirror(streaming, query)),
        })
    }

    /// Reads the added columns. Rows are returned in reverse, because a real join guarantees no order.
    fn reselect(&mut self, request: &ReselectRequest) -> Reselected {
        if let Some(error) = self.setup.reselect_errors.pop_front() {
            return Reselected { tables: Vec::new(), error: Some(error) };
        }

        let mut response = Reselected::default();
        let mut bytes = 0;
        for wanted in &request.tables {
            let (oid, _) = all_tables().find(|(_, id)| *id == wanted.table.id).unwrap();
            let id = |key: &[Option<String>]| key[0].clone().unwrap();
            let exists = |key: &[Option<String>]| self.server.tables[&oid].rows.contains_key(&id(key).parse().unwrap());

            let mut read = TableValues::default();
            for (place, key) in wanted.keys.iter().enumerate().rev().filter(|(_, key)| exists(key)) {
                if bytes > request.max_bytes {
                    read.unread.push(place);
                    continue;
                }
                let values = format!("\t{}{}", self.setup.added_text, id(key)).repeat(wanted.fields.len());
                bytes += values.len();
                read.lines.push(format!("{place}{values}").into());
            }
            response.tables.push(read);
        }
        response
    }

    fn open_further_part(&self, part: &FurtherPart) -> VecDeque<Arrival> {
        let view = self.server.view();
        let oid = part.plan.source.info.oid;
        let until = self.server.lsn;
        let point = ReadPoint { snapshot: view.snapshot.clone(), until };
        let opened = OpenedTable { info: view.info(oid), estimate: 0, point, is_standby: false };
        if self.is_locked || !part.fits(&opened, &view.tables[&oid].heaps()) {
            return [Arrival::Outdated].into();
        }

        let mut all = arrivals(&view, &part.plan);
        all.push_front(Arrival::Opened { until, is_flushed: true });
        all
    }

    fn open_part(&self, capture: &Capture, request: &PartRequest) -> Result<Opening> {
        if self.is_locked {
            return Err(Error::server("a part can't be read", "55P03", "lock timeout"));
        }
        let view = self.server.view();
        let point = ReadPoint { snapshot: view.snapshot.clone(), until: self.server.lsn };
        let opened = |oid| OpenedTable { info: view.info(oid), estimate: 0, point, is_standby: false };
        let seen = |oid| capture.planner.see(view.identity(oid)).0;
        let requested = match request {
            &PartRequest::Mirrored { oid, .. } => {
                return Ok(Opening::Mirrored(Box::new((opened(oid), seen(oid), view.tables[&oid].heaps()))));
            }
            &PartRequest::Member { oid, .. } => {
                let table = plan(capture, &view.info(oid));
                return Ok(Opening::Member(Box::new((opened(oid), table, view.tables[&oid].heaps()))));
            }
            PartRequest::Named { requested, .. } => requested,
        };
        let Some((oid, _)) = captured(capture).into_iter().find(|(_, id)| id.to_string() == requested.table) else {
            return Ok(Opening::Gone);
        };
        least_id(requested.filter.as_deref())?;
        let table = if capture.config.preset.is_mirror() {
            capture.planner.mirrored_query(&seen(oid))
        } else {
            plan(capture, &view.info(oid))
        };
        Ok(Opening::Named(Box::new((opened(oid), table))))
    }
}

/// What the session of a part sends.
fn arrivals(view: &View, plan: &PartPlan) -> VecDeque<Arrival> {
    let oid = plan.source.info.oid;
    let least = least_id(plan.source.filter.as_deref()).unwrap();
    let table = &view.tables[&oid];
    let lines = match &plan.selection {
        Selection::All => view.lines(oid, |_, _| true),
        Selection::Pages(ranges) => view.lines(oid, |_, row| ranges.iter().any(|range| table.has(range, row))),
        Selection::After { cursor, rows } => {
            let id_of = |key: &Option<Vec<String>>| key.as_ref().map(|key| key[0].parse::<i32>().unwrap());
            let greatest = id_of(&cursor.greatest).or_else(|| table.rows.keys().next_back().copied());
            let mut lines =
                view.lines(oid, |id, _| id >= least && Some(id) <= greatest && Some(id) > id_of(&cursor.last));
            // A mirror asks for many more rows than these tables have.
            lines.truncate(if *rows > 9 { 3 } else { *rows as usize });
            return [Arrival::End { lines, greatest: greatest.map(|id| vec![id.to_string()]) }].into();
        }
        Selection::Keys(_) => unreachable!("repairs are tested on a server"),
    };
    let rows = lines.into_iter().map(|line| Arrival::Rows(vec![line]));
    rows.chain([Arrival::End { lines: Vec::new(), greatest: None }]).collect()
}

fn captured(capture: &Capture) -> Vec<(u32, TableId)> {
    all_tables().filter(|(_, id)| capture.planner.filters().table(&id.schema, &id.name)).collect()
}

fn members(capture: &Capture) -> Vec<Member> {
    captured(capture).iter().map(|(oid, id)| Member::new(*oid, id, 0)).collect()
}

fn plan(capture: &Capture, info: &TableInfo) -> Table {
    capture.planner.table_to_read(info)
}

fn snapshot(view: &View) -> DatabaseSnapshot {
    DatabaseSnapshot::parse(&view.snapshot).unwrap()
}
