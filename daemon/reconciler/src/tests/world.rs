//! A worker with the real histories and the real reconciler, and a model of everything around it. The databases are
//! reduced to counters and flags. The model asserts that each command is safe as it executes it.

use crate::*;
use levada_connector_api::{RowHandling, SourceOffset, TopicPartition};
use levada_env::{Rng, SeededRng};
use levada_status::{
    audit::Audits,
    repairs::{CompareRequest, Compared, LogRepairs, PartitionPosition, Positions, Receipt, StoppedCopies, Ticket},
};
use levada_table_sync::{
    Column, Continuity, Histories, LogRepair, Outcome, RepairEnd, RestoreSuspicion, Resumption, Review, Scan,
    StreamEvent, StreamGap, SuspicionKind, TABLE_KEY, Table, TableRecord, Unlogged, Verdict, target::Confirmation,
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

pub(super) const SOURCE: &str = "shop";
pub(super) const TABLES: [&str; 3] = ["a", "b", "c"];
pub(super) const SINKS: [&str; 2] = ["copy", "lake"];
/// With `preset=changes`, this table has no key.
pub(super) const KEYLESS: &str = "c";
const DAY_MS: u64 = 86_400_000;

/// A connector and a table.
type Names = (String, String);

fn names(connector: &str, table: &str) -> Names {
    (connector.to_owned(), table.to_owned())
}

/// The preset of the source and both sinks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Preset {
    #[default]
    None,
    Mirror,
    Changes,
}

/// What a table's topic means for a change log.
#[derive(Clone, Copy)]
enum Entry {
    /// The table changed here without events.
    Damage(LogRepair),
    Rows(LogRepair),
    Event,
    EndMarker,
}

/// A table in one sink.
#[derive(Clone, Copy, Default)]
pub(super) struct Target {
    /// A keyed copy is equal if it has been corrected since its last damage.
    damaged: i64,
    corrected: i64,
    /// The entries that a change log has committed, and what it needs after them.
    committed: usize,
    needs: Option<LogRepair>,
    /// The end of the last skipped records, while that gap is open.
    pub gap_end_offset: Option<i64>,
    /// Whether a change log has written a truncation and all rows since that gap.
    is_refilled: bool,
    /// Whether a user has moved some of its files since the last truncation.
    pub has_moved_files: bool,
    /// Whether a change log's readers keep the previous table.
    pub is_withheld: bool,
    /// The entries of its topic.
    end: usize,
}

impl Target {
    fn commit(&mut self, entry: Entry) {
        match entry {
            Entry::Damage(repair) => {
                self.needs = self.needs.max(Some(repair));
                self.is_withheld |= repair != LogRepair::Overwrite;
            }
            Entry::Rows(repair) => {
                self.needs.take_if(|needs| *needs <= repair);
                self.is_refilled |= repair == LogRepair::Resync;
                self.has_moved_files &= repair != LogRepair::Resync;
                self.is_withheld &= repair != LogRepair::Resync;
            }
            Entry::EndMarker => self.is_withheld = false,
            Entry::Event => {}
        }
        self.committed += 1;
    }
}

/// A signal's id, tables and repair.
type Read = (String, Vec<String>, LogRepair);

/// What a crash loses.
pub(super) struct Worker {
    pub reconciler: Reconciler,
    histories: Histories,
    reviews: BTreeMap<Names, Review>,
    /// A signal that the task has not stored yet.
    signal: Option<Read>,
    resumption: Option<Resumption>,
    /// The commands that run in the background, each with the targets as they were at its start.
    background: Vec<(Command, BTreeMap<Names, Target>)>,
    cancelled: BTreeSet<Ticket>,
    positions: BTreeMap<String, Positions>,
    pub shown: Publication,
    pub run: Option<RunReport>,
    pub uptime: Duration,
    clock_ms: i64,
}

impl Default for Worker {
    fn default() -> Self {
        Self {
            reconciler: Reconciler::new(0, true),
            histories: Histories::default(),
            reviews: BTreeMap::new(),
            signal: None,
            resumption: None,
            background: Vec::new(),
            cancelled: BTreeSet::new(),
            positions: BTreeMap::new(),
            shown: Publication::default(),
            run: None,
            uptime: Duration::ZERO,
            clock_ms: 0,
        }
    }
}

#[derive(Default)]
pub(super) struct World {
    /// Names the run in the messages of assertions.
    pub label: String,
    pub preset: Preset,
    /// Whether operations fail, lag and lose writes at random.
    pub has_faults: bool,
    /// The worker crashes after this many commands with an effect.
    pub crash_after: Option<usize>,
    pub executed: Vec<Command>,
    /// The sink `lake` has `resync.automatic=false`.
    pub is_manual: bool,
    /// An application reads the topic of this table.
    pub foreign_reader: Option<&'static str>,
    pub is_reconfiguring: bool,
    /// This sink is paused.
    pub paused: Option<&'static str>,
    /// The tables whose history awaits the end of a repair.
    pub withheld: BTreeSet<String>,
    /// The gap before which the source waits.
    pub gap: Option<StreamGap>,
    /// The tables whose logs have the only good data, or too many extra rows. Only a user may have them truncated.
    pub protected: BTreeSet<String>,
    /// The tables whose logs keep the rows of dropped partitions.
    pub archived: BTreeSet<String>,
    /// The sink and the occurrence of each note on a gap of the stream.
    pub lost_history: BTreeSet<Names>,
    pub repairs: Option<LogRepairs>,
    stopped_copies: StoppedCopies,
    pub worker: Worker,
    /// The copies that were found equal, although the status topic has never got that result.
    lost_reviews: BTreeSet<Names>,
    random: SeededRng,
    with_default: BTreeSet<&'static str>,
    /// The tables for which something has happened that only a truncation corrects.
    may_truncate: BTreeSet<String>,
    /// The tables that the source has found on a server which has diverged.
    diverged: BTreeSet<String>,
    offsets: BTreeMap<String, SourceOffset>,
    records: BTreeMap<String, TableRecord>,
    reading: Option<Read>,
    receipt: Receipt,
    status_topic: Vec<(Names, String)>,
    topics: BTreeMap<String, Vec<Entry>>,
    targets: BTreeMap<Names, Target>,
}

impl World {
    pub(super) fn new(seed: u64, preset: Preset) -> Self {
        let mut world =
            Self { label: format!("seed {seed}, {preset:?}"), preset, random: SeededRng::new(seed), ..Self::default() };
        for table in TABLES {
            world.topics.insert(table.to_owned(), Vec::new());
            world.targets.extend(SINKS.map(|sink| (names(sink, table), Target::default())));
        }

        world.crash();
        world.scan(None);
        world.tick(Duration::from_secs(1));
        world.executed.clear();
        world
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.random.below(bound)
    }

    fn fails(&self) -> bool {
        self.has_faults && self.below(5) == 0
    }

    /// Fails over to a worker with another clock.
    pub(super) fn crash(&mut self) {
        self.worker = Worker {
            reconciler: Reconciler::new(self.below(1 << 30) << 20, true),
            histories: Histories::load(self.offsets.clone()).of_change_log(self.preset == Preset::Changes),
            clock_ms: (DAY_MS + self.below(DAY_MS)) as i64,
            ..Worker::default()
        };

        // The order of the records must not matter.
        for (names, review) in self.status_topic.iter().rev() {
            self.worker.reviews.entry(names.clone()).or_default().merge(serde_json::from_str(review).unwrap());
        }
    }

    fn is_keyless(&self, table: &str) -> bool {
        self.preset == Preset::Changes && table == KEYLESS
    }

    fn scan(&mut self, excluded: Option<&str>) {
        self.scan_after(Continuity::Streamed, excluded);
    }

    fn scan_after(&mut self, continuity: Continuity, excluded: Option<&str>) {
        let entry = |(name, id): (&str, u64)| {
            let column =
                |number| Column { number, name: format!("c{number}"), is_filled: number > 1, ..Column::default() };
            let columns = (1..=1 + i32::from(self.with_default.contains(name))).map(column).collect();
            let key = (!self.is_keyless(name)).then_some(1).into_iter().collect();
            (name.to_owned(), (name.to_owned(), Table { id, columns, key, ..Table::default() }))
        };
        let tables = TABLES.into_iter().zip(1..).filter(|(name, _)| Some(*name) != excluded).map(entry).collect();
        let scan = Scan { tables, continuity, ..Scan::default() };
        self.worker.histories.observe(&scan, &BTreeSet::new(), |name| Some(name) != excluded, self.worker.clock_ms);
        self.store_histories();
    }

    fn store_histories(&mut self) {
        for (table, offset) in self.worker.histories.take_unstored() {
            let partition = json!({ "server": SOURCE, TABLE_KEY: table });
            self.records.insert(table.clone(), TableRecord::parse(partition.as_object().unwrap(), &offset).unwrap());
            self.offsets.insert(table, offset);
        }
    }

    pub(super) fn target(&mut self, sink: &str, table: &str) -> &mut Target {
        self.targets.get_mut(&names(sink, table)).unwrap()
    }

    fn append(&mut self, table: &str, entry: Entry) -> usize {
        let topic = self.topics.get_mut(table).unwrap();
        topic.push(entry);

        let end = topic.len();
        for sink in SINKS {
            self.target(sink, table).end = end;
        }
        end
    }

    fn damage(&mut self, sink: &str, table: &str, repair: LogRepair) {
        let repair = if self.is_keyless(table) { LogRepair::Resync } else { repair };
        self.target(sink, table).damaged += 1;
        self.append(table, Entry::Damage(repair));

        if self.preset == Preset::Changes && repair != LogRepair::Overwrite {
            self.withheld.insert(table.to_owned());
        }
        self.may_truncate.extend((repair == LogRepair::Resync).then(|| table.to_owned()));
    }

    /// Rows may change without events. `sink` gets a wrong copy if they do.
    pub(super) fn unlogged(&mut self, sink: &str, table: &str, cause: Unlogged, changes_rows: bool) {
        self.worker.histories.streamed(table, StreamEvent::Unlogged(cause), self.worker.clock_ms);
        self.scan(None);

        if self.is_keyless(table) {
            self.may_truncate.insert(table.to_owned());
        }
        if changes_rows {
            self.damage(sink, table, LogRepair::Compare);
        }
    }

    /// An excluded table's history has no change from which its revision could be derived.
    pub(super) fn exclude_for_a_while(&mut self, sink: &str, table: &str) {
        self.scan(Some(table));
        self.scan(None);
        self.damage(sink, table, LogRepair::Resync);

        // The user has asked for a new read.
        self.protected.remove(table);
        self.diverged.remove(table);
    }

    pub(super) fn add_default(&mut self, sink: &str, table: &'static str) {
        if self.with_default.insert(table) {
            self.scan(None);
            self.damage(sink, table, LogRepair::Overwrite);
        }
    }

    /// Retention deletes all records that the sink has not committed, including those of a repair.
    pub(super) fn expire(&mut self, sink: &str, table: &str) {
        let end = self.append(table, Entry::Event);
        self.may_truncate.insert(table.to_owned());

        let target = self.target(sink, table);
        target.damaged += 1;
        target.committed = end;
        target.needs = Some(LogRepair::Resync);
        target.gap_end_offset = Some(end as i64);
        target.is_refilled = false;
    }

    /// The task reconnects, and loses the signal that it has not stored.
    pub(super) fn lose_signal(&mut self) {
        self.worker.signal = None;
    }

    /// A user moves some files of a log. That alone must start nothing.
    pub(super) fn move_files(&mut self, sink: &str, table: &str) {
        self.target(sink, table).has_moved_files = true;
        self.may_truncate.insert(table.to_owned());
    }

    /// The source loses its slot, and waits.
    pub(super) fn lose_position(&mut self, gap: StreamGap) {
        self.gap = self.gap.or(Some(gap));
        self.lose_signal();
    }

    fn permit(&mut self, resumption: Resumption) {
        let label = &self.label;
        let gap = self.gap.unwrap_or_else(|| panic!("{label}: the source does not wait"));
        assert!(resumption.covers(gap), "{label}: no user has confirmed the server");
        if resumption == Resumption::Automatic {
            assert!(!self.is_manual && self.foreign_reader.is_none(), "{label}: a consumer does not allow the gap");
        }
        self.worker.resumption = (!self.fails()).then_some(resumption);
    }

    fn resume(&mut self) {
        if self.gap.take() == Some(StreamGap::Diverged) {
            self.worker.histories.note_divergence();
            self.diverged.extend(TABLES.map(str::to_owned));
        }
        self.scan_after(Continuity::Gap, None);

        self.protected.insert(KEYLESS.to_owned());
        if self.fails() {
            self.protected.insert(TABLES[0].to_owned());
        }
        for table in TABLES {
            self.damage(SINKS[0], table, LogRepair::Compare);
        }
    }

    pub(super) fn has_lost_review(&self, sink: &str, table: &str) -> bool {
        self.lost_reviews.contains(&names(sink, table))
    }

    pub(super) fn is_right(&self, sink: &str, table: &str) -> bool {
        let target = self.targets[&names(sink, table)];
        if self.preset != Preset::Changes {
            return target.corrected == target.damaged;
        }

        let is_damaged_later = self.topics[table][target.committed..].iter().any(|one| matches!(one, Entry::Damage(_)));
        target.needs.is_none() && !is_damaged_later
    }

    fn connector(&self, name: &str) -> Connector {
        let mut rows = RowHandling::default();
        rows.truncates_before_snapshot = self.preset == Preset::Changes;

        let reviews = self.worker.reviews.iter().filter(|((connector, _), _)| connector == name);
        Connector {
            name: name.to_owned(),
            is_mirror: self.preset == Preset::Mirror,
            rows,
            is_working: self.paused != Some(name),
            topics: Arc::new(TABLES.map(str::to_owned).into()),
            reviews: reviews.map(|((_, table), review)| (table.clone(), review.clone())).collect(),
            ..Connector::default()
        }
    }

    fn sink(&self, name: &str) -> Sink {
        let mut gaps = SinkGaps::default();
        for table in TABLES {
            if let Some(end) = self.targets[&names(name, table)].gap_end_offset {
                gaps.end_offsets.insert(table.to_owned(), end);
                gaps.refillable.insert(format!("{table}-{end}"), table.to_owned());
                gaps.skipped_ids.push(format!("{table}-{end}"));
            }
        }

        Sink {
            connector: self.connector(name),
            subscription: Subscription::new(|_| true),
            group: name.to_owned(),
            role: if self.preset == Preset::Changes { Role::ChangeLog } else { Role::Keyed },
            allows_resync: !(self.is_manual && name == "lake"),
            compares: true,
            checked_run: Some(1),
            gaps,
            positions: self.worker.positions.get(name).cloned(),
            ..Sink::default()
        }
    }

    pub(super) fn pipeline(&self) -> Pipeline {
        let source = Source {
            connector: self.connector(SOURCE),
            is_loaded: true,
            is_taking_snapshot: self.reading.is_some(),
            has_current_config: !self.is_reconfiguring,
            is_reconfiguring: self.is_reconfiguring,
            gap: self.gap,
            stopped_copies: self.stopped_copies.clone(),
            ..Source::default()
        };

        let record = |stored: &TableRecord| TableRecord {
            has_archive: self.archived.contains(&stored.table),
            awaits_repair_end: self.withheld.contains(&stored.table),
            ..stored.clone()
        };
        Pipeline {
            source,
            records: Arc::new(self.records.values().map(record).collect()),
            sinks: SINKS.map(|name| self.sink(name)).into(),
            applications: Vec::new(),
            repairs: self.repairs.clone(),
            audits: Audits::default(),
            wall_ms: self.worker.clock_ms,
        }
    }

    pub(super) fn request(&mut self, table: &str) -> Result<(), Rejection> {
        let request = ResyncRequest { tables: vec![table.to_owned()], ..ResyncRequest::default() };
        let pipeline = self.pipeline();

        let (_, commands) = self.worker.reconciler.request(&pipeline, &request, self.worker.uptime)?;
        self.execute_all(commands);
        Ok(())
    }

    /// Lets the connectors and the background commands make progress, and then runs the reconciler.
    pub(super) fn tick(&mut self, time: Duration) {
        self.worker.uptime += time;
        self.worker.clock_ms += time.as_millis() as i64;

        if self.worker.resumption.take().is_some() {
            self.resume();
        } else if !self.fails() && self.gap.is_none() {
            self.run_source();
        }
        for sink in SINKS {
            if !self.fails() && self.paused != Some(sink) {
                self.run_sink(sink);
            }
        }

        let mut responses = self.run_background();
        loop {
            let pipeline = self.pipeline();
            let commands = self.worker.reconciler.step(&pipeline, &std::mem::take(&mut responses), self.worker.uptime);
            if !self.execute_all(commands) {
                return;
            }
        }
    }

    fn run_source(&mut self) {
        if let Some((id, tables, repair)) = self.reading.take() {
            let (unread, read): (Vec<_>, Vec<_>) = tables.into_iter().partition(|_| self.fails());
            for table in read {
                self.append(&table, Entry::Rows(repair));
                if repair == LogRepair::Resync {
                    self.protected.remove(&table);
                    self.archived.remove(&table);
                    self.diverged.remove(&table);
                    self.withheld.remove(&table);
                }
            }

            self.receipt = Receipt { id, done: true, unread, ..Receipt::default() };
        } else if let Some(read) = self.worker.signal.take().filter(|(id, ..)| *id != self.receipt.id) {
            self.receipt = Receipt { id: read.0.clone(), ..Receipt::default() };
            self.reading = Some(read);
        }
    }

    /// The sink commits one entry of each topic, and its group is listed.
    fn run_sink(&mut self, sink: &str) {
        let mut partitions = Vec::new();
        for (table, topic) in &self.topics {
            let target = self.targets.get_mut(&names(sink, table)).unwrap();
            if let Some(entry) = topic.get(target.committed) {
                target.commit(*entry);
            }

            partitions.push(PartitionPosition {
                partition: TopicPartition { topic: table.as_str().into(), partition: 0 },
                committed: Some(target.committed as i64),
                first_offset: 0,
                start_offset: 0,
                stable_end_offset: topic.len() as i64,
                end_offset: topic.len() as i64,
            });
        }
        self.worker.positions.insert(sink.to_owned(), Positions { requested_at: self.worker.uptime, partitions });
    }

    fn run_background(&mut self) -> Vec<Response> {
        let mut responses = Vec::new();
        for (command, before) in std::mem::take(&mut self.worker.background) {
            if self.fails() {
                self.worker.background.push((command, before));
                continue;
            }

            responses.push(match command {
                Command::ReadReceipt { ticket, .. } => {
                    let read =
                        if self.fails() { ReceiptRead::Unavailable } else { ReceiptRead::Found(self.receipt.clone()) };
                    Response::Receipt(ticket, read)
                }
                Command::ListReaders => Response::Readers((!self.fails()).then(|| self.readers())),
                Command::Compare(request) => Response::Compared(request.ticket, self.compare(&request, &before)),
                other => panic!("{}: {other:?}", self.label),
            });
        }
        responses
    }

    fn readers(&self) -> Readers {
        let groups = |table| SINKS.into_iter().chain((self.foreign_reader == Some(table)).then_some("billing"));
        TABLES.map(|table| (table.to_owned(), groups(table).map(str::to_owned).collect())).into()
    }

    fn compare(&mut self, request: &CompareRequest, before: &BTreeMap<Names, Target>) -> Compared {
        let mut compared = Compared::default();
        if self.worker.cancelled.contains(&request.ticket) {
            return compared;
        }

        for table in &request.tables {
            let then = before[&names(&request.sink, table)];
            let is_inconclusive = self.fails();
            if self.preset == Preset::Changes && !is_inconclusive {
                compared.outcomes.insert(table.clone(), self.compare_log(request, table, then.end));
                continue;
            }

            let verdict = if is_inconclusive {
                Verdict::Inconclusive
            } else if request.repairs || then.corrected == then.damaged {
                let target = self.target(&request.sink, table);
                target.corrected = target.corrected.max(then.damaged);
                target.gap_end_offset.take_if(|end| Some(*end) == then.gap_end_offset);
                Verdict::Equal
            } else {
                Verdict::Different
            };
            compared.outcomes.insert(table.clone(), Outcome { verdict, ..Outcome::default() });
        }
        compared
    }

    /// The comparison waits until the sink has committed the entries before `end`.
    fn compare_log(&mut self, request: &CompareRequest, table: &str, end: usize) -> Outcome {
        let target = self.targets.get_mut(&names(&request.sink, table)).unwrap();
        while target.committed < end {
            target.commit(self.topics[table][target.committed]);
        }

        let outcome = |verdict| Outcome { verdict, ..Outcome::default() };
        if target.has_moved_files {
            return outcome(Verdict::NotVerifiable);
        }
        if self.protected.contains(table) {
            return Outcome { max_deletes: Some(50), ..outcome(Verdict::Different) };
        }

        // The extra rows of an archive stay, and a comparison does not notice that only a truncation would help.
        let corrected = if self.archived.contains(table) { LogRepair::Overwrite } else { LogRepair::Compare };
        target.needs.take_if(|needs| *needs <= corrected);
        outcome(Verdict::Equal)
    }

    /// Returns whether the next step is due at once, which it is after a crash.
    fn execute_all(&mut self, commands: Vec<Command>) -> bool {
        let mut steps_again = false;
        for command in commands {
            let has_effect = match &command {
                Command::Publish(_) | Command::DemandCommit | Command::DemandSinkCommit(_) | Command::StepAgain => {
                    false
                }
                Command::StoreRepairs(repairs) => self.repairs.as_ref() != Some(repairs),
                Command::AddLostHistory { sink, occurrence, .. } => {
                    !self.lost_history.contains(&names(sink, occurrence))
                }
                _ => true,
            };
            steps_again |= matches!(command, Command::StepAgain);
            self.execute(command.clone());

            if has_effect {
                self.executed.push(command);
                if self.crash_after == Some(self.executed.len()) {
                    self.crash();
                    return true;
                }
            }
        }
        steps_again
    }

    fn execute(&mut self, command: Command) {
        match command {
            Command::Publish(publication) => self.worker.shown = publication,
            Command::ShowRun(report) => self.worker.run = Some(report),
            Command::StoreReviews { connector, reviews } => {
                for (name, review) in reviews {
                    let key = names(&connector, &name);
                    if self.fails() {
                        self.lost_reviews.extend((review.settled > 0).then_some(key));
                    } else {
                        self.status_topic.push((key, json!(review).to_string()));
                    }
                    self.worker.reviews.entry(names(&connector, &name)).or_default().merge(review);
                }
            }
            Command::StoreRepairs(repairs) => self.repairs = serde_json::from_value(json!(repairs)).unwrap(),
            Command::StopCopies(stopped) => self.stopped_copies = stopped,
            Command::ReportStarvation(_) => unreachable!("no table has another topic"),
            Command::ForgetVerdicts { .. } => unreachable!("no sink has stored verdicts"),
            Command::StoreAudits(_) | Command::MarkUnreadable { .. } => unreachable!("no sink is audited"),
            Command::CloseGaps { sink, ids } => self.close_gaps(&sink, &ids),
            Command::Signal { id, text } if SuspicionKind::of(&id).is_some() => {
                let signal: Value = serde_json::from_str(&text).unwrap();
                if !self.fails() {
                    let suspicion = RestoreSuspicion::of(SuspicionKind::of(&id).unwrap(), &signal["data"]).unwrap();
                    self.worker.histories.take_suspicion(&suspicion, 0);
                    self.store_histories();
                }
            }
            Command::Signal { id, text } if id == RepairEnd::SIGNAL_TYPE => {
                self.end_repair(&RepairEnd::of(&serde_json::from_str::<Value>(&text).unwrap()["data"]).unwrap());
            }
            Command::Signal { id, text } => match Resumption::of(&text) {
                Some(resumption) => self.permit(resumption),
                None => self.signal(id, &serde_json::from_str::<Value>(&text).unwrap()["data"]),
            },
            Command::AddLostHistory { sink, topic, occurrence } => {
                assert_eq!(topic, None, "{}: a gap is reported for each table", self.label);
                self.lost_history.insert((sink, occurrence));
            }
            Command::CancelComparison(ticket) => self.worker.cancelled.extend([ticket]),
            Command::Compare(ref request) if self.preset == Preset::Changes => {
                self.check_consent(&request.tables);
                for table in &request.tables {
                    let is_limited = request.max_deletes.is_none() || !self.protected.contains(table);
                    assert!(is_limited, "{}: a gap lifts the limit of {table}", self.label);
                    assert!(!self.is_keyless(table), "{}: {table} cannot be compared", self.label);
                }
                self.worker.background.push((command, self.targets.clone()));
            }
            Command::ReadReceipt { .. } | Command::ListReaders | Command::Compare(_) => {
                self.worker.background.push((command, self.targets.clone()));
            }
            Command::AddGap { .. } | Command::FindTopic(_) => panic!("{}: a false alarm: {command:?}", self.label),
            Command::FindFirstRows { .. } => unreachable!("no sink has a new or an accepted target"),
            Command::Announce { .. } | Command::DemandCommit | Command::DemandSinkCommit(_) | Command::StepAgain => {}
        }
    }

    fn end_repair(&mut self, RepairEnd { table, revision }: &RepairEnd) {
        assert_eq!(*revision, self.records[table].revision, "{}: the source would ignore the end", self.label);

        // A gap is a sink's own damage, and says nothing about the topic.
        let is_corrected = |sink| {
            let mut target = self.targets[&names(sink, table)];
            self.topics[table][target.committed..].iter().for_each(|entry| target.commit(*entry));
            target.needs.is_none() || target.gap_end_offset.is_some()
        };
        assert!(SINKS.into_iter().any(is_corrected), "{}: {table} is published before its repair", self.label);

        let is_read = self.reading.iter().any(|(_, tables, _)| tables.contains(table));
        if !self.fails() && !is_read && self.withheld.remove(table) {
            self.append(table, Entry::EndMarker);
        }
    }

    fn close_gaps(&mut self, sink: &str, ids: &[String]) {
        for table in TABLES {
            let target = self.target(sink, table);
            let is_closed = target.gap_end_offset.take_if(|end| ids.contains(&format!("{table}-{end}"))).is_some();
            assert!(target.is_refilled || !is_closed, "{}: the gap of {table} in {sink} is closed early", self.label);
        }
    }

    fn signal(&mut self, id: String, data: &Value) {
        let label = &self.label;
        let tables: Vec<String> = serde_json::from_value(data["data-collections"].clone()).unwrap();
        let repair = LogRepair::of(data).unwrap_or(LogRepair::Resync);
        assert!(!self.is_reconfiguring, "{label}: a signal reaches the task of an earlier configuration");

        if Confirmation::of(data).is_none() {
            assert_ne!(self.preset, Preset::None, "{label}: rows are sent without a preset");
        }

        // The source ignores a request that it has stored.
        if self.preset == Preset::Changes && Confirmation::of(data).is_none() && id != self.receipt.id {
            self.check_consent(&tables);
            for table in tables.iter().filter(|_| repair == LogRepair::Resync) {
                assert!(self.may_truncate.contains(table), "{label}: {table} is truncated");
                assert!(!self.protected.contains(table), "{label}: {table} is truncated after a gap");
                assert!(!self.archived.contains(table), "{label}: the archive of {table} is hidden");
            }
        }
        self.worker.signal = Some((id, tables, repair));
    }

    /// Asserts that the worker may repair the logs of these tables by itself.
    fn check_consent(&self, tables: &[String]) {
        let label = &self.label;
        assert!(!self.is_manual, "{label}: a sink does not allow the rows");
        assert_eq!(self.gap, None, "{label}: the source waits");

        for table in tables {
            assert_ne!(self.foreign_reader, Some(table.as_str()), "{label}: an application gets the rows");
            assert!(!self.diverged.contains(table), "{label}: {table} gets the rows of another server");
        }
    }
}

impl Pipeline {
    pub(crate) fn records_mut(&mut self) -> &mut Vec<TableRecord> {
        Arc::make_mut(&mut self.records)
    }
}
