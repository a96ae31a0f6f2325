//! A shell for tests. It drives the machine one step at a time, so that a test can write, commit or crash between any two steps.

use super::server::{Row, Sender, Server, View, all_tables, name};
use crate::{
    catalog::{SlotState, TableId},
    config::SourceConfig,
    error::{Error, Result},
    event::{Moment, SnapshotMark},
    lsn::Lsn,
    offset::{self, Position},
    pgoutput::Message,
    reading::machine::{
        Answer, Capture, ChunkOutcome, ChunkRequest, ChunkRows, Course, DatabaseSnapshot, Delivery, Feedback, Handover,
        Ledger, Notice, Now, PendingCommits, Query, Range, ServerFacts, Stream, TablePlan, TableRead, WallTime,
        WholeRead, Wish, course, judge, tables::TableState, wish::Channel,
    },
    shape::Origin,
};
use levada_connector_api::{Bytes, Checkpoint, Config, ConnectorConfig, SourceOffset, SourceRecord, TaskSignal, Value};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

pub const NO_DATA: (&str, &str) = ("snapshot.mode", "no_data");
/// A delivery, and with it an offset, behind each record.
pub const ONE_BY_ONE: (&str, &str) = ("max.batch.size", "1");

/// What a step has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Start,
    /// A part of a whole read.
    Copy,
    Message,
    /// The server had nothing to send, time has passed, and a round has begun.
    Idle,
    BeginChunk,
    ReadChunk,
    ForgetSignals,
    OtherWish,
}

/// A record, as far as tests look at it.
#[derive(Clone, Debug)]
pub struct Event {
    /// Operation, table, id and `v`: `u a 1=5`. Of another record its topic.
    pub text: String,
    pub mark: String,
    pub lsn: i64,
    pub record: SourceRecord,
    row: Option<(String, char, i32, i32)>,
}

fn field(value: &Value, place: usize) -> &Value {
    match value {
        Value::Struct(fields) => fields.values.get(place).unwrap_or(&Value::Null),
        _ => &Value::Null,
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.to_string(),
        Value::Int32(number) => number.to_string(),
        Value::Int64(number) => number.to_string(),
        _ => String::new(),
    }
}

impl Event {
    fn of(record: SourceRecord) -> Self {
        let Some(table) = record.topic.strip_prefix("p.public.").map(str::to_owned) else {
            return Self { text: record.topic.to_string(), mark: String::new(), lsn: 0, record, row: None };
        };
        let (source, op) = (field(&record.value, 2), text(field(&record.value, 4)).chars().next().unwrap());
        let row = field(&record.value, usize::from(op != 'd'));
        let [id, v] = [0, 1].map(|place| text(field(row, place)).parse().unwrap_or(0));
        let short = match op {
            't' => format!("t {table}"),
            'd' => format!("d {table} {id}"),
            _ => format!("{op} {table} {id}={v}"),
        };
        let (mark, lsn) = (text(field(source, 4)), text(field(source, 12)).parse().unwrap());
        Self { text: short, mark, lsn, record, row: Some((table, op, id, v)) }
    }
}

/// The runtime: the topics, and the offsets that are stored or wait for their commit.
#[derive(Default)]
pub struct Runtime {
    pub events: Vec<Event>,
    pub stored: Option<SourceOffset>,
    pub stored_shapes: BTreeMap<u32, SourceOffset>,
    /// Events that the stored offset stands for.
    pub committed: usize,
    /// The checkpoints of each batch, with the number of events up to its end.
    pub uncommitted: VecDeque<(usize, Vec<Checkpoint>)>,
    pub warnings: Vec<String>,
    pub inbox: Vec<TaskSignal>,
}

/// A whole read in progress.
struct Copying {
    read: WholeRead,
    view: View,
    waiting: VecDeque<TablePlan>,
    table: Option<(Arc<TablePlan>, TableRead)>,
    lines: Option<VecDeque<Bytes>>,
}

struct Streaming {
    machine: Stream,
    sender: Sender,
    feedback: Feedback,
    /// What the transaction of the chunk sees.
    chunk: Option<View>,
    blocking: Option<Copying>,
}

enum Reader {
    None,
    /// The first snapshot, and whether the stream follows.
    Snapshot(Box<(Capture, Copying)>, bool),
    /// The snapshot is over, and the stream has not begun.
    Ready(Box<Capture>),
    Streaming(Box<Streaming>),
    Done,
}

pub struct World {
    pub server: Server,
    pub runtime: Runtime,
    /// Whether another session has locked every table.
    pub is_locked: bool,
    pub now: Now,
    raw: Config,
    config: SourceConfig,
    handover: Handover,
    reader: Reader,
    /// What the task has told the reader is stored.
    stored_lsn: u64,
    /// End of the log at the reader's start.
    log_end: Lsn,
}

fn config(keys: &[(&str, &str)]) -> (Config, SourceConfig) {
    let given = [
        ("topic.prefix", "p"),
        ("database.hostname", "h"),
        ("database.user", "u"),
        ("database.dbname", "d"),
        ("plugin.name", "pgoutput"),
        ("table.include.list", "public.a,public.b"),
        ("signal.data.collection", "public.signals"),
        ("incremental.snapshot.chunk.size", "3"),
        ("tombstones.on.delete", "false"),
        ("skipped.operations", "none"),
    ];
    let mut raw = Config::new();
    for (key, value) in given.iter().chain(keys) {
        raw.insert((*key).to_owned(), (*value).to_owned());
    }
    let typed = SourceConfig::parse(&raw).unwrap();
    (raw, typed)
}

/// The least id that a condition `id > N` lets through. The server refuses any other condition.
fn least_id(filter: Option<&str>) -> Result<i32> {
    let Some(filter) = filter else { return Ok(i32::MIN) };
    let bound = filter.strip_prefix("id > ").and_then(|bound| bound.parse::<i32>().ok());
    bound.map(|bound| bound + 1).ok_or_else(|| Error::server("the filter is no condition", "42703", filter))
}

impl World {
    pub fn new(keys: &[(&str, &str)]) -> Self {
        let (raw, config) = config(keys);
        Self {
            server: Server::new(),
            runtime: Runtime::default(),
            is_locked: false,
            now: Now { elapsed: Duration::ZERO, wall: WallTime(1_700_000_000_000_000_000) },
            handover: Handover::new(&config, None),
            raw,
            config,
            reader: Reader::None,
            stored_lsn: 0,
            log_end: Lsn(0),
        }
    }

    /// A stream without a snapshot, on tables `a` and `b` with so many rows each.
    pub fn streaming(keys: &[(&str, &str)], rows: i32) -> Self {
        let mut world = Self::new(&[&[NO_DATA], keys].concat());
        world.server.fill(super::server::A, rows);
        world.server.fill(super::server::B, rows);
        world.settle();
        world
    }

    /// Commits the offsets of the oldest batch that has any.
    pub fn commit_one(&mut self) {
        let Some((events, checkpoints)) = self.runtime.uncommitted.pop_front() else { return };
        self.runtime.committed = events;
        for Checkpoint { partition, offset, .. } in checkpoints {
            self.stored_lsn = self.stored_lsn.max(self.handover.releases(&partition, &offset).unwrap_or(0));
            if *partition == offset::partition("p") {
                self.runtime.stored = Some(offset);
            } else {
                let table = all_tables().find(|(oid, _)| *partition == crate::shape::partition("p", *oid));
                self.runtime.stored_shapes.insert(table.unwrap().0, offset);
            }
        }
    }

    pub fn commit(&mut self) {
        while !self.runtime.uncommitted.is_empty() {
            self.commit_one();
        }
    }

    pub fn stored(&self) -> Position {
        Position::from_offset(self.runtime.stored.as_ref().expect("a stored offset")).unwrap()
    }

    /// The connection breaks. The task lives on, and its next reader goes on behind what it has handed over.
    pub fn break_reader(&mut self) {
        (self.reader, self.stored_lsn) = (Reader::None, 0);
    }

    /// The process dies. The topics keep their events, and the next task begins at the stored offset.
    pub fn crash(&mut self) {
        self.break_reader();
        self.runtime.uncommitted.clear();
        let stored = self.runtime.stored.as_ref().map(|offset| Position::from_offset(offset).unwrap());
        self.handover = Handover::new(&self.config, stored);
    }

    /// Commits, and starts the task again with these keys.
    pub fn restart_with(&mut self, keys: &[(&str, &str)]) {
        self.commit();
        (self.raw, self.config) = config(keys);
        self.crash();
    }

    /// Begins a round, as the shell does at any place between two messages.
    pub fn interrupt(&mut self) {
        if let Reader::Streaming(streaming) = &mut self.reader {
            streaming.machine.begin_round();
        }
    }

    pub fn state(&self, table: &str) -> TableState {
        let capture = match &self.reader {
            Reader::Snapshot(snapshot, _) => &snapshot.0,
            Reader::Ready(capture) => capture,
            Reader::Streaming(streaming) => &streaming.machine.capture,
            Reader::None | Reader::Done => panic!("no reader"),
        };
        capture.ledger.tables.state(&format!("public.{table}")).clone()
    }

    /// Steps until one has done this.
    pub fn until(&mut self, step: Step) {
        assert!((0..10_000).any(|_| self.step().unwrap() == step), "no step is {step:?}");
    }

    /// Steps until there are so many events more.
    pub fn take(&mut self, count: usize) -> Vec<String> {
        let before = self.runtime.events.len();
        let has_all = |world: &mut Self| world.step().map(|_| world.runtime.events.len() >= before + count).unwrap();
        assert!((0..10_000).any(|_| has_all(self)), "only {:?}", self.texts(before));
        self.texts(before)
    }

    /// Steps until the reader has been idle for some seconds, and gives the events that came.
    pub fn settle(&mut self) -> Vec<String> {
        let before = self.runtime.events.len();
        self.try_settle().unwrap();
        self.texts(before)
    }

    pub fn try_settle(&mut self) -> Result<()> {
        let (mut idle, mut events) = (0, 0);
        for _ in 0..100_000 {
            idle += usize::from(self.step()? == Step::Idle);
            if std::mem::replace(&mut events, self.runtime.events.len()) != self.runtime.events.len() {
                idle = 0;
            }
            if idle > 30 {
                return Ok(());
            }
        }
        panic!("the reader never gets idle");
    }

    pub fn texts(&self, from: usize) -> Vec<String> {
        self.runtime.events[from..].iter().map(|event| event.text.clone()).collect()
    }

    pub fn warned(&self, words: &str) -> usize {
        self.runtime.warnings.iter().filter(|text| text.contains(words)).count()
    }

    /// A table as a consumer has it that applies every event in order, and as the server has it.
    pub fn both(&self, oid: u32) -> (BTreeMap<i32, i32>, BTreeMap<i32, i32>) {
        let mut copy = BTreeMap::new();
        let rows = self.runtime.events.iter().filter_map(|event| event.row.as_ref());
        for (_, op, id, v) in rows.filter(|(table, ..)| table == name(oid)) {
            match op {
                't' => copy.clear(),
                'd' => drop(copy.remove(id)),
                _ => drop(copy.insert(*id, *v)),
            }
        }
        (copy, self.server.tables[&oid].rows.iter().map(|(id, row)| (*id, row.v)).collect())
    }

    #[track_caller]
    pub fn assert_copied(&self, oid: u32) {
        let (copy, table) = self.both(oid);
        assert_eq!(copy, table, "{:?}", self.texts(0));
    }

    /// One step of the reader. After an error the next step starts another reader.
    pub fn step(&mut self) -> Result<Step> {
        let (reader, step) = match std::mem::replace(&mut self.reader, Reader::None) {
            Reader::None => (self.start()?, Step::Start),
            Reader::Snapshot(mut snapshot, streams) => {
                if self.copy(&mut snapshot.0, &mut snapshot.1)? {
                    (Reader::Snapshot(snapshot, streams), Step::Copy)
                } else {
                    let (mut capture, copying) = *snapshot;
                    copying.read.end(&mut capture);
                    capture.ledger.end_snapshot(self.now.wall);
                    self.checkpoint(&mut capture);
                    (if streams { Reader::Ready(Box::new(capture)) } else { Reader::Done }, Step::Copy)
                }
            }
            Reader::Ready(capture) => (self.begin_stream(*capture), Step::Start),
            Reader::Streaming(mut streaming) => {
                let step = self.stream(&mut streaming);
                self.report(&mut streaming.machine.capture);
                (Reader::Streaming(streaming), step?)
            }
            Reader::Done => (Reader::Done, Step::Idle),
        };
        self.reader = reader;
        Ok(step)
    }

    fn report(&mut self, capture: &mut Capture) {
        for notice in capture.output.notices.drain(..) {
            if let Notice::Warning(text) = notice {
                self.runtime.warnings.push(text);
            }
        }
    }

    fn deliver(&mut self, delivery: Option<Delivery>) {
        let Some(delivery) = delivery else { return };
        let batch = self.handover.accept(delivery).unwrap();
        self.runtime.events.extend(batch.records.into_iter().map(Event::of));
        if !batch.checkpoints.is_empty() {
            self.runtime.uncommitted.push_back((self.runtime.events.len(), batch.checkpoints));
        }
    }

    fn checkpoint(&mut self, capture: &mut Capture) {
        self.report(capture);
        let position = capture.ledger.position(None, None);
        self.deliver(capture.take_delivery(Some(position)));
    }

    fn start(&mut self) -> Result<Reader> {
        let restart = self.handover.restart().clone();
        let mut capture = Capture::new(&self.config, &self.raw, 0, "run");
        self.server.load_types(&mut capture.planner.types);
        capture.planner.publishes_roots = self.server.partition.is_some();
        let (captured, position) = (captured(&capture), restart.position.as_ref());
        self.log_end = Lsn(self.server.lsn);
        let origin = Origin { system: self.server.system.clone(), timeline: 1 };
        capture.shapes.load(self.runtime.stored_shapes.clone().into_iter().chain(restart.shapes.clone()));
        capture.shapes.set_server(origin.clone(), None);
        let facts = ServerFacts {
            system: origin.system.clone(),
            timeline: 1,
            end: self.log_end,
            switched: None,
            republished: None,
            unpublished: Vec::new(),
        };
        let (slot, strategy) = (self.server.slot.map(slot_state), self.config.streaming.mismatch);
        let verdict = position.map(|position| judge("s", position, slot.as_ref(), &facts, strategy, 0));
        let course = course(&self.config.snapshot, position, slot.is_some(), verdict, restart.again)?;
        capture.start(Ledger::restore(restart.position.unwrap_or_default(), origin, Some(1)), &course, &captured);
        let start = match course {
            Course::Nothing => return Ok(Reader::Done),
            Course::Resume => return Ok(Reader::Ready(Box::new(capture))),
            Course::StreamFromSlot => self.server.slot,
            Course::SkipGap { to, warning } => {
                self.runtime.warnings.push(warning);
                to.map(|to| to.0)
            }
            Course::Snapshot { remake, keep_progress, stream } => {
                let slot = self.server.slot.filter(|_| !remake);
                return self.first_snapshot(capture, slot, stream, keep_progress);
            }
        };
        capture.ledger.jump_to(Lsn(start.unwrap_or_else(|| self.server.make_slot())), self.now.wall);
        Ok(Reader::Ready(Box::new(capture)))
    }

    fn first_snapshot(
        &mut self,
        mut capture: Capture,
        slot: Option<u64>,
        streams: bool,
        goes_on: bool,
    ) -> Result<Reader> {
        let while_streaming = streams && !goes_on && self.config.snapshot.while_streaming;
        let start = Lsn(if streams { slot.unwrap_or_else(|| self.server.make_slot()) } else { self.server.lsn });
        let view = self.server.view();
        if while_streaming {
            let oids = capture.tables_while_streaming(&captured(&capture)).unwrap();
            let planner = &capture.planner;
            let tables = oids.into_iter().map(|oid| view.info(oid)).map(|info| {
                let table = planner.table(&planner.relation_to_read(&info), Some(&info));
                let is_chunked = planner.reads_in_chunks(&info, &table);
                (info, is_chunked)
            });
            let tables = tables.collect();
            if !capture.begin_while_streaming(start, tables, self.now.wall) {
                self.checkpoint(&mut capture);
                return Ok(Reader::Ready(Box::new(capture)));
            }
        }
        let is_resumed = capture.ledger.tables.has_whole_progress();
        let moment = capture.ledger.begin_snapshot(start, None, self.now.wall);
        self.checkpoint(&mut capture);
        let overlaps = streams && (slot.is_some() || while_streaming);
        let copying = self.plan(&mut capture, view, moment, Some((!is_resumed).then_some(overlaps)))?;
        Ok(Reader::Snapshot(Box::new((capture, copying)), streams))
    }

    /// Plans a whole read. `first` is set for a first snapshot and, unless that is resumed, says whether its slot is older.
    #[expect(clippy::option_option, reason = "three cases, in one call of a test's shell")]
    fn plan(&self, capture: &mut Capture, view: View, moment: Moment, first: Option<Option<bool>>) -> Result<Copying> {
        let captured = captured(capture);
        let chosen = WholeRead::choose(capture, &captured);
        let infos = chosen.iter().map(|(oid, _)| view.info(*oid)).collect();
        let tables = WholeRead::order(capture, chosen, infos);
        if let Some(Some(overlaps)) = first {
            let covered = WholeRead::covered(capture, &tables, view.snapshot.clone(), self.server.lsn);
            capture.ledger.covered = overlaps.then_some(covered);
        }
        let mut waiting = VecDeque::new();
        for (info, filter) in tables {
            least_id(filter.as_deref())?;
            if first.is_some() {
                capture.shapes.before_snapshot(&info, self.server.lsn, &moment, &capture.planner, &mut capture.output);
            }
            let table = capture.planner.table(&capture.planner.relation_to_read(&info), Some(&info));
            waiting.push_back(TablePlan::new(info, table, filter, &capture.planner));
        }
        Ok(Copying { read: WholeRead::new(moment, view.xmin, 160_000), view, waiting, table: None, lines: None })
    }

    /// One step of a whole read. Says whether there was one left.
    fn copy(&mut self, capture: &mut Capture, copying: &mut Copying) -> Result<bool> {
        let Some((plan, table, range)) =
            copying.table.as_mut().and_then(|(plan, table)| table.range().map(|range| (plan, table, range)))
        else {
            let Some(plan) = copying.waiting.pop_front().map(Arc::new) else { return Ok(false) };
            copying.table = Some((Arc::clone(&plan), copying.read.begin_table(capture, plan, self.now.wall)));
            return Ok(true);
        };
        let least = least_id(plan.condition())?;
        let in_range = |id: i32, row: &Row| match range {
            Range::Moved { before_page, xmin } => id >= least && row.page < before_page && u64::from(row.xid) >= xmin,
            Range::Pages { from, to } => id >= least && row.page >= from && to.is_none_or(|to| row.page < to),
        };
        let lines = copying.lines.get_or_insert_with(|| copying.view.lines(plan.info.oid, in_range).into());
        if let Some(line) = lines.pop_front() {
            copying.read.row(capture, table, &line, self.now.wall)?;
            if capture.output.is_full() {
                self.deliver(capture.take_delivery(None));
            }
        } else {
            copying.lines = None;
            if copying.read.end_range(capture, table) {
                self.checkpoint(capture);
            }
        }
        Ok(true)
    }

    fn begin_stream(&self, capture: Capture) -> Reader {
        let from = capture.ledger.resume().from;
        let in_sessions: Vec<_> = self.server.running().into_iter().map(|(xid, _)| xid).collect();
        let commits = PendingCommits::new(&snapshot(&self.server.view()), &in_sessions, "");
        Reader::Streaming(Box::new(Streaming {
            machine: Stream::new(capture, commits, self.log_end, self.now),
            sender: Sender::new(from.max(self.server.slot.unwrap_or(0))),
            feedback: Feedback::new(&self.config.streaming, Duration::ZERO, from, self.now.elapsed),
            chunk: None,
            blocking: None,
        }))
    }

    fn stream(&mut self, streaming: &mut Streaming) -> Result<Step> {
        if streaming.feedback.is_due(self.stored_lsn, self.now.elapsed) {
            let stored = streaming.feedback.acknowledge(self.stored_lsn, self.now.elapsed).stored;
            self.server.slot = self.server.slot.map(|confirmed| confirmed.max(stored));
        }
        let machine = &mut streaming.machine;
        if let Some(mut copying) = streaming.blocking.take() {
            if self.copy(&mut machine.capture, &mut copying)? {
                streaming.blocking = Some(copying);
            } else {
                copying.read.end(&mut machine.capture);
                machine.answer(Answer::ReadWhole(Ok(())), self.now)?;
            }
            return Ok(Step::Copy);
        }
        if let Some(wish) = machine.next_wish(self.now)? {
            return self.carry_out(streaming, wish);
        }
        if let Some((lsn, message)) = streaming.sender.next(&self.server) {
            machine.message(lsn, &message, Message::parse(&message)?, self.now.wall)?;
            return Ok(Step::Message);
        }
        machine.keepalive(self.server.lsn, self.now.wall);
        self.now.elapsed += Duration::from_millis(100);
        machine.begin_round();
        Ok(Step::Idle)
    }

    fn carry_out(&mut self, streaming: &mut Streaming, wish: Wish) -> Result<Step> {
        let machine = &mut streaming.machine;
        match wish {
            Wish::Deliver => self.deliver(machine.take_records(None, self.now)),
            Wish::Checkpoint => self.deliver(machine.take_checkpoint(None, self.now)),
            Wish::Sleep(time) => self.now.elapsed += time,
            Wish::FetchSignals(Channel::Worker) if !self.runtime.inbox.is_empty() => {
                machine.answer(Answer::Signals(Channel::Worker, self.runtime.inbox.clone()), self.now)?;
            }
            Wish::AskPosition | Wish::FetchSignals(_) => {}
            Wish::ForgetSignals(_) => {
                self.runtime.inbox.clear();
                return Ok(Step::ForgetSignals);
            }
            Wish::Query(query) => {
                let step = match query {
                    Query::BeginChunk { .. } => Step::BeginChunk,
                    Query::ReadChunk(_) => Step::ReadChunk,
                    _ => Step::OtherWish,
                };
                if let Some(answer) = self.ask(streaming, query) {
                    streaming.machine.answer(answer, self.now)?;
                }
                return Ok(step);
            }
        }
        Ok(Step::OtherWish)
    }

    fn ask(&mut self, streaming: &mut Streaming, query: Query) -> Option<Answer> {
        let capture = &mut streaming.machine.capture;
        Some(match query {
            Query::Parents(oid) => Answer::Parents(
                all_tables()
                    .filter(|(root, _)| Some((oid, *root)) == self.server.partition)
                    .map(|(_, id)| id)
                    .collect(),
            ),
            Query::Describe(relation) => {
                self.server.load_types(&mut capture.planner.types);
                Answer::Described(Some(self.server.view().info(relation.oid)))
            }
            Query::Captured => Answer::Captured(captured(capture)),
            Query::Xmin => Answer::Xmin(Some(self.server.view().xmin as i64)),
            Query::Snapshot => Answer::Snapshot(snapshot(&self.server.view())),
            Query::CountUncommitted { xids, .. } => {
                let running = self.server.running();
                Answer::Uncommitted(xids.iter().filter(|xid| running.contains(&(**xid, false))).count())
            }
            Query::BeginChunk { .. } => {
                assert!(streaming.chunk.is_none(), "the last chunk's transaction is still open");
                Answer::Snapshot(snapshot(streaming.chunk.insert(self.server.view())))
            }
            Query::ReadChunk(request) => {
                let read = self.read_chunk(capture, streaming.chunk.as_ref().expect("a transaction"), &request);
                streaming.chunk.take_if(|_| read.is_ok());
                Answer::Chunk(read)
            }
            Query::AbandonChunk => {
                streaming.chunk.take().expect("a transaction");
                return None;
            }
            Query::ReadWhole(moment) => {
                self.checkpoint(capture);
                match self.plan(capture, self.server.view(), Moment { mark: SnapshotMark::Snapshot, ..moment }, None) {
                    Ok(copying) => {
                        streaming.blocking = Some(copying);
                        return None;
                    }
                    Err(error) => Answer::ReadWhole(Err(error)),
                }
            }
            Query::Heartbeat(_) if self.is_locked => {
                self.now.elapsed += Duration::from_secs(1);
                Answer::HeartbeatFailed
            }
            Query::Heartbeat(_) => return None,
        })
    }

    fn read_chunk(&self, capture: &Capture, view: &View, request: &ChunkRequest) -> Result<ChunkOutcome> {
        if self.is_locked {
            return Err(Error::server("a chunk can't be read", "55P03", "lock timeout"));
        }
        let Some((oid, _)) = captured(capture).into_iter().find(|(_, id)| id.to_string() == request.asked.table) else {
            return Ok(ChunkOutcome::Gone);
        };
        let (info, least) = (view.info(oid), least_id(request.asked.filter.as_deref())?);
        let table = capture.planner.table(&capture.planner.relation_to_read(&info), Some(&info));
        if !capture.planner.has_order(&info, &table) {
            return Ok(ChunkOutcome::Unordered);
        }
        let id_of = |key: &Option<Vec<String>>| key.as_ref().map(|key| key[0].parse::<i32>().unwrap());
        let greatest = id_of(&request.cursor.greatest).or_else(|| view.tables[&oid].rows.keys().next_back().copied());
        let Some(greatest) = greatest else { return Ok(ChunkOutcome::Empty) };
        let last = id_of(&request.cursor.last);
        let mut lines = view.lines(oid, |id, _| id >= least && id <= greatest && last.is_none_or(|last| id > last));
        lines.truncate(self.config.snapshot.chunk_size as usize);
        Ok(ChunkOutcome::Rows(Box::new(ChunkRows {
            table,
            key: vec!["id".to_owned()],
            lines,
            greatest: vec![greatest.to_string()],
            estimate: request.is_first.then_some(info.rows as u64),
            log_end: self.server.lsn,
        })))
    }
}

fn captured(capture: &Capture) -> Vec<(u32, TableId)> {
    all_tables().filter(|(_, id)| capture.planner.filters().table(&id.schema, &id.name)).collect()
}

fn snapshot(view: &View) -> DatabaseSnapshot {
    DatabaseSnapshot::parse(&view.snapshot).unwrap()
}

fn slot_state(confirmed: u64) -> SlotState {
    SlotState {
        plugin: "pgoutput".to_owned(),
        database: "d".to_owned(),
        active_pid: None,
        confirmed: Some(Lsn(confirmed)),
        wal_status: "reserved".to_owned(),
        invalid: None,
        retained: 0,
        behind: 0,
        safe: None,
    }
}
