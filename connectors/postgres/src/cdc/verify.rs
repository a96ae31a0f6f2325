//! The source's side of a verification: barriers, and the captured rows as events. It uses neither the slot nor the task.

use super::{
    barrier_names::BarrierNames,
    machine::{Capture, Member, Planner, emit_repair, is_read_when_joining, lost_position, take_absence},
    server::{self, Database, Published},
    shell::wall_time,
};
use crate::{
    catalog::{self, TableId, TableInfo},
    config::SourceConfig,
    datatype,
    error::{Error, Result},
    event::{EventTime, SnapshotMark},
    filter::Filters,
    net::Sql,
    offset::{self, Position},
    paged_read::{PagedRead, READ_ONLY, kind_of, split_line, time_condition},
    quoting::identifier,
    rewrites::locking,
    table::{DecodedRow, Table, VisiblePart, with_text_for},
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use levada_connector_api::{
    self as api, Bytes, Config, ConnectorConfig, ConnectorError, SourceOffset, SourceRecord,
    packed::{PolledRecord, RowBuffer},
    verify::{
        Column, EventFilter, KeyRange, Kind, LostPosition, Row, ScanOptions, SourceCheck, SourceTable, StoredOffsets,
        Symptom,
    },
};
use levada_connector_debezium::{repair, signal::Signal};
use levada_connector_jdbc::RecentSession;
use levada_table_sync::{
    TableRecord,
    source::{Copies, Phase},
};
use serde_json::Value as Json;
use std::{
    borrow::Cow,
    cell::{Cell, OnceCell, RefCell},
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, mpsc},
    thread,
};
use tokio::runtime::Runtime;

/// The limits of a batch of lines between the two threads of a scan (invariant 9).
const BATCH_LINES: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;
/// The limit in the background, where a batch is a whole page, so that no statement is open during a pause.
const PAGE_BYTES: usize = 64 << 20;
/// A table with a larger sample is left to a scan, so that many samples fit into memory.
const SAMPLE_BYTES: usize = 256 << 10;

/// Opens a session for each call, because minutes may pass between two calls. Only samples and consecutive scans share one.
pub(crate) struct Verifier {
    config: SourceConfig,
    capture: Capture,
    tables: HashMap<String, (TableInfo, Table)>,
    /// For each sampled table, the one that was sampled next. A verification scans them in that order.
    successors: HashMap<String, String>,
    last_sampled: Option<String>,
    /// The offsets of a mirror's copies when the last barrier was reached, by table name.
    copies: RefCell<BTreeMap<String, SourceOffset>>,
    /// The tokens of the publication's members that the task knew when the last barrier was reached, if it reads new tables.
    known_members: RefCell<Option<Arc<BTreeSet<u32>>>>,
    /// Set at each barrier if the targets keep dropped partitions.
    partitions: Option<Partitions>,
    /// Set at each barrier of a change log.
    names: Option<BarrierNames>,
    options: ScanOptions,
    /// The commits that waited for a synchronous standby at the last barrier.
    held_commits: Vec<u32>,
    /// Whether one has waited from one barrier to the next. The stream has sent it, and the scan in between has not seen it.
    has_missed_commit: bool,
    session: RecentSession<Sql>,
    runtime: Runtime,
}

/// The partitions at a barrier. Until the task has scanned the catalog, the rows of a dropped one would count as extra
/// instead of archived, and a repair would delete them.
struct Partitions {
    present: BTreeSet<u64>,
    /// Those that the task still had at the first check. Any that it finds later may be newer than the barrier.
    dropped: OnceCell<BTreeSet<u64>>,
}

impl Partitions {
    /// Whether the offsets of the tables still have a partition that was gone at the barrier.
    fn are_outdated_in(&self, histories: &BTreeMap<String, SourceOffset>) -> bool {
        let stored: BTreeSet<_> = histories.values().flat_map(TableRecord::partitions).collect();
        !self.dropped.get_or_init(|| &stored - &self.present).is_disjoint(&stored)
    }
}

impl Verifier {
    pub(crate) fn new(raw: &Config) -> api::Result<Self> {
        let config = SourceConfig::parse(raw)?;
        let capture = Capture::new(&config, raw, 0, &uuid::Uuid::new_v4().to_string());
        Ok(Self {
            config,
            capture,
            tables: HashMap::new(),
            successors: HashMap::new(),
            last_sampled: None,
            copies: RefCell::default(),
            known_members: RefCell::default(),
            partitions: None,
            names: None,
            options: ScanOptions::default(),
            held_commits: Vec::new(),
            has_missed_commit: false,
            session: RecentSession::default(),
            runtime: levada_connector_jdbc::runtime()?,
        })
    }

    /// What the task has yet to do before `barrier`, if anything.
    fn work_before(
        &self,
        barrier: &Json,
        position: Option<&Position>,
        offsets: &StoredOffsets,
    ) -> Option<&'static str> {
        let Some((position, lsn)) = position.zip(barrier.as_u64()) else {
            return Some("store its first position");
        };
        let is_reading = position.in_snapshot() || position.progress.is_some() || position.incremental.is_some();
        let is_loading = position.loaded.as_ref().is_some_and(offset::Loaded::is_busy);
        let histories = || offset::histories(&self.config.capture.topic_prefix, offsets);
        let has_dropped_partition =
            self.partitions.as_ref().is_some_and(|partitions| partitions.are_outdated_in(&histories()));
        let has_former_name = self.names.as_ref().is_some_and(|names| names.are_outdated_in(&histories()));
        let is_unscanned = has_dropped_partition || has_former_name;

        if is_reading || is_loading || position.mirror.is_some_and(|mirror| mirror.is_loading) {
            Some("finish reading tables")
        } else if position.resume().from < lsn {
            Some("read the WAL")
        } else {
            (is_unscanned || position.mirror.is_some_and(|mirror| mirror.scanned < lsn)).then_some("scan the catalog")
        }
    }

    fn position(&self, offsets: &StoredOffsets) -> Option<Position> {
        self.offset(offsets).and_then(|offset| Position::from_offset(offset).ok())
    }

    fn offset<'a>(&self, offsets: &'a StoredOffsets) -> Option<&'a SourceOffset> {
        let own = offset::partition(&self.config.capture.topic_prefix);
        offsets.iter().find(|(partition, _)| *partition == own).map(|(_, offset)| offset)
    }
}

async fn open<'a>(config: &'a SourceConfig, options: &ScanOptions) -> Result<Database<'a>> {
    let mut database = Database::open(config).await?;
    if database.server.is_bystander && config.streams() {
        return Err(Error::OtherServer);
    }

    let mut settings = READ_ONLY.to_vec();
    if options.is_background {
        settings.push("lock_timeout = '100ms'");
    }
    database.sql.set("the session can't be prepared", &settings).await?;
    Ok(database)
}

/// The names of the `captured` tables that the task will read once it has noticed them. `known` has the tokens of the
/// members that it has noticed.
async fn unnoticed(
    sql: &Sql,
    config: &SourceConfig,
    filters: &Filters,
    captured: &[(u32, TableId)],
    known: &BTreeSet<u32>,
) -> Result<BTreeSet<String>> {
    let published = Published::load(sql, &config.streaming.publication_name, filters).await?;
    let members = Member::routed(published.members, &filters.topics.routes());
    let noticed = members.iter().filter(|member| known.contains(&member.token));
    let noticed: BTreeSet<_> = noticed.map(|member| member.oid).collect();

    let is_read = is_read_when_joining(&config.snapshot);
    let names = captured.iter().filter(|(oid, _)| !noticed.contains(oid)).map(|(_, id)| id.to_string());
    Ok(names.filter(|name| is_read(name)).collect())
}

async fn reuse(session: &mut RecentSession<Sql>, config: &SourceConfig, options: &ScanOptions) -> Result<Sql> {
    match session.reuse(async |sql| drop(sql)).await {
        Some(sql) => Ok(sql),
        None => Ok(open(config, options).await?.sql),
    }
}

fn paged_read<'a>(planner: &'a Planner, info: &'a TableInfo, table: &Table, page_rows: usize) -> PagedRead<'a> {
    let names = table.column_names();
    let mut from = server::row_source(info, table);
    let mut key = Vec::new();
    if let Some(query) = planner.override_of(&info.id) {
        from = format!("({}) levada_override", server::bare(query));
    } else if planner.has_order(info, table) {
        let place = |key: &String| names.iter().position(|name| name == key);
        key = planner.key_of(info).iter().filter_map(|key| Some((key.as_str(), place(key)?))).collect();
    }

    let columns = names.iter().map(|name| identifier(name)).collect::<Vec<_>>().join(", ");
    PagedRead { columns, from, condition: VisiblePart::of(info, table).and(None), range: None, key, page_rows }
}

/// Limits the read of a table to a range.
fn within<'a>(read: PagedRead<'a>, range: Option<&'a KeyRange>, planner: &Planner, info: &TableInfo) -> PagedRead<'a> {
    let of_times = range.and_then(|range| {
        let column = info.columns.iter().find(|column| column.name == range.column)?;
        let (root, ..) = planner.types.root(column.type_oid, column.modifier)?;
        time_condition(range, &root.name)
    });

    match (of_times, &read.condition) {
        (Some(times), Some(visible)) => PagedRead { condition: Some(format!("({visible}) AND {times}")), ..read },
        (Some(times), None) => PagedRead { condition: Some(times), ..read },
        (None, _) => PagedRead { range, ..read },
    }
}

/// What the sample of a table has found.
enum Sample {
    Line(Bytes),
    Empty,
    TooLarge,
}

/// Runs the statements of samples together. It ends at the first error, so that the waits for locks do not add up.
async fn read_samples(sql: &Sql, reads: &[PagedRead<'_>]) -> Result<Vec<Sample>> {
    let read = async |read: &PagedRead<'_>| {
        let mut sample = Sample::Empty;
        let take = async |line: Bytes| {
            sample = if line.len() > SAMPLE_BYTES { Sample::TooLarge } else { Sample::Line(line) };
            Ok(())
        };
        sql.copy_after_lock("the table can't be read", &locking(&read.from), &read.sample(), take).await?;
        Ok::<_, Error>(sample)
    };

    let in_flight = if sql.can_pipeline() { reads.len().max(1) } else { 1 };
    stream::iter(reads).map(read).buffered(in_flight).try_collect().await
}

/// Reads on a second thread. `each` runs outside the runtime, because a sink or a converter may block on a runtime of its own.
fn read_lines(
    runtime: &Runtime,
    config: &SourceConfig,
    options: &ScanOptions,
    session: &mut RecentSession<Sql>,
    read: &PagedRead<'_>,
    next: Option<&PagedRead<'_>>,
    each: &mut dyn FnMut(&Bytes) -> api::Result<()>,
) -> api::Result<()> {
    let (sender, batches) = mpsc::sync_channel::<Vec<Bytes>>(usize::from(!options.is_background));
    let max_bytes = if options.is_background { PAGE_BYTES } else { BATCH_BYTES };
    let produce = move || {
        let (mut lines, mut bytes) = (Vec::new(), 0);
        let send = |lines: Vec<Bytes>| {
            // The empty batch is received only after the caller's pause, so the next statement waits for that.
            let mut batches = std::iter::once(lines).chain(options.is_background.then(Vec::new));
            batches.try_for_each(|lines| sender.send(lines).map_err(|_| Error::Stopped))
        };
        let take = |line: &Bytes| {
            bytes += line.len();
            lines.push(line.clone());
            if lines.len() < BATCH_LINES.min(read.page_rows) && bytes < max_bytes {
                return Ok(());
            }
            bytes = 0;
            send(std::mem::take(&mut lines))
        };
        let sql = runtime.block_on(Box::pin(async {
            let sql = reuse(session, config, options).await?;
            read.run(&sql, next, take).await?;
            Ok::<_, Error>(sql)
        }))?;
        session.keep(sql);
        send(lines)
    };
    thread::scope(|scope| {
        let reader = thread::Builder::new().name("verify-read".to_owned()).spawn_scoped(scope, produce);
        let reader = reader.map_err(|error| ConnectorError::retriable("no thread can be started").caused_by(error))?;
        let taken = batches.into_iter().flatten().try_for_each(|line| each(&line));
        let outcome = reader.join().map_err(|_| ConnectorError::fatal("the scan panicked"))?;
        taken.and(outcome.map_err(ConnectorError::from))
    })
}

fn find<'a>(tables: &'a HashMap<String, (TableInfo, Table)>, name: &str) -> Result<&'a (TableInfo, Table)> {
    tables.get(name).ok_or_else(|| Error::Setup(format!("table {name} is not captured any more")))
}

/// Decodes a row. As in the task, a column becomes text if its schema cannot hold a value.
fn decode(plan: &mut Cow<'_, Table>, line: &Bytes) -> Result<DecodedRow> {
    loop {
        let error = match plan.decode_line(line, &mut RowBuffer::default()) {
            Ok(row) => return Ok(row),
            Err(error) => error,
        };
        *plan = Cow::Owned(with_text_for(plan, &error).ok_or_else(|| Error::Data(error.to_string()))?);
    }
}

/// Sets the time of the next events, and returns their position.
fn moment(capture: &mut Capture) -> EventTime {
    let time = wall_time();
    capture.output.emitter.set_time(time.0);
    let mark = SnapshotMark::Snapshot;
    EventTime { micros: time.micros(), tx_id: None, lsn: 0, last_commit: None, xmin: None, origin: None, mark }
}

fn describe(capture: &Capture, info: &TableInfo, table: &Table) -> SourceTable {
    let (planner, names, id) = (&capture.planner, table.column_names(), &info.id);
    let is_stated = |scale: &u8| capture.config.preset.is_mirror() || *scale != datatype::C_MONEY_SCALE;
    let money_scale = planner.types.money_scale.filter(is_stated);

    let column = |name: &String| {
        let known = info.columns.iter().find(|column| column.name == *name);
        let kind = match known.and_then(|column| planner.types.root(column.type_oid, column.modifier)) {
            Some((root, ..)) if let (Some(scale), "money") = (money_scale, root.name.as_str()) => {
                Kind::Other(format!("money({scale})"))
            }
            Some((root, ..)) if !matches!(root.kind, datatype::Kind::Enum(_)) => kind_of(&root.name),
            _ => Kind::Text,
        };
        Column::new(name, kind)
    };
    let is_omitted = |name: &&String| {
        let is_listed = info.published.columns.as_ref().is_none_or(|listed| listed.contains(name));
        let is_sent = (0..table.value_schema.fields.len()).any(|field| table.field_column(field) == *name);
        is_listed && !is_sent && planner.filters().column(&id.schema, &id.name, name)
    };
    let mut described = SourceTable::default();
    described.name = id.to_string();
    described.columns = names.iter().map(column).collect();
    described.fields = (0..names.len()).map(|place| table.unmasked_field(place).map(str::to_owned)).collect();
    // A repair reads the table itself, so it would send the values that an override hides.
    if planner.has_order(info, table) && planner.override_of(id).is_none() {
        described.key =
            planner.key_of(info).iter().filter_map(|key| names.iter().position(|name| name == key)).collect();
    }
    described.has_ranges = described.key.first().is_some_and(|place| {
        let column = info.columns.iter().find(|column| column.name == names[*place]);
        let root = column.and_then(|column| planner.types.root(column.type_oid, column.modifier));
        root.is_some_and(|(root, ..)| matches!(root.name.as_str(), "int2" | "int4" | "int8"))
    });
    described.omitted = info.columns.iter().map(|column| &column.name).filter(is_omitted).cloned().collect();
    let is_excluded = |name: &&String| !names.contains(name) && !is_omitted(name);
    described.excluded = info.columns.iter().map(|column| &column.name).filter(is_excluded).cloned().collect();
    described.estimated_rows = info.rows as u64;
    described.version = format!("{} {} {:?} {:?} {:?}", info.oid, info.file, info.key(), info.columns, info.published);
    described.version.extend(table.filter_sql(|test| Some(test.term.column.clone())));
    described.obstacle = (info.has_children && table.reads_children).then(|| {
        "other tables inherit from it, and its snapshot has their rows while its stream lacks their changes".to_owned()
    });
    if planner.copies.named(&described.name).is_some_and(|copy| copy.phase() == Phase::Stopped) {
        described.obstacle = Some("its copy is stopped until `levada resync` confirms it".to_owned());
    }
    described
}

impl SourceCheck for Verifier {
    fn tables(&mut self) -> api::Result<Vec<SourceTable>> {
        self.session.take();
        self.successors.clear();
        self.last_sampled = None;
        let (config, planner) = (&self.config, &mut self.capture.planner);
        planner.copies = Copies::load(self.copies.borrow().clone()).with_types(datatype::TYPE_RULES);
        let known_members = self.known_members.borrow().clone();
        let (planned, unread) = self.runtime.block_on(Box::pin(async {
            let mut database = open(config, &self.options).await?;
            catalog::load_types(&database.sql, &mut planner.types).await?;
            database.publication.inspect(&database.sql, database.version).await?;
            planner.publishes_generated = database.publication.shows_stored();
            catalog::observe_names(&database.sql, planner.filters(), None).await?;
            let (mut captured, signals) = (database.captured(planner.filters()).await?, config.signal_table());
            captured.retain(|(_, id)| signals.as_ref() != Some(id) && self.options.needs_table(id));

            let unread = match &known_members {
                Some(known) => unnoticed(&database.sql, config, planner.filters(), &captured, known).await?,
                None => BTreeSet::new(),
            };
            let planned = database.plan_all(&captured.iter().map(|(oid, _)| *oid).collect::<Vec<_>>(), planner).await?;
            Ok::<_, Error>((planned, unread))
        }))?;

        let mut described: Vec<_> = planned.iter().map(|(info, table)| describe(&self.capture, info, table)).collect();
        for table in &mut described {
            table.is_unread = unread.contains(&table.name);
            if self.has_missed_commit {
                table.doubt =
                    Some("a commit may wait for a synchronous standby, so that queries do not see it yet".to_owned());
            }
        }
        self.tables = planned.into_iter().map(|planned| (planned.0.id.to_string(), planned)).collect();
        Ok(described)
    }

    fn barrier(&mut self) -> api::Result<Json> {
        self.session.take();
        let (end, held) = self.runtime.block_on(Box::pin(async {
            let database = open(&self.config, &self.options).await?;
            let end = database.end_of_log().await?;

            let preset = &self.config.preset;
            let follows_renames = preset.is_changes() && self.config.streams();
            if preset.archives_partitions || follows_renames {
                let publication = &self.config.streaming.publication_name;
                let is_partial = Cell::new(false);
                let is_needed = |id: &TableId| {
                    let is_needed = self.options.needs_table(id);
                    is_partial.set(is_partial.get() || !is_needed);
                    is_needed
                };
                let tables =
                    catalog::identities(&database.sql, database.version, publication, false, is_needed).await?;
                self.names = follows_renames.then(|| BarrierNames::new(&tables, is_partial.get()));

                let present = tables.into_iter().flat_map(|table| table.files.into_keys()).collect();
                self.partitions = preset.archives_partitions.then(|| Partitions { present, dropped: OnceCell::new() });
            }

            // This query also sends the request for a flush, which leaves only while the runtime runs.
            database.held_commits().await.map(|held| (end, held))
        }))?;

        self.has_missed_commit |= held.iter().any(|xid| self.held_commits.contains(xid));
        self.held_commits = held;
        Ok(end.0.into())
    }

    fn lost_position(&mut self, offsets: &StoredOffsets) -> api::Result<Option<LostPosition>> {
        let Some(offset) = self.offset(offsets).filter(|_| self.config.streams()) else { return Ok(None) };
        let position = Position::from_offset(offset).map_err(ConnectorError::config)?;
        Ok(self.runtime.block_on(Box::pin(async {
            let database = open(&self.config, &self.options).await?;
            let facts = server::identify(&mut database.connect_replication("check").await?, Some(&position)).await?;
            let slot = database.slot.state(&database.sql, database.version).await?;
            Ok::<_, Error>(lost_position(&self.config, &position, slot.as_ref(), &facts, wall_time().micros()))
        }))?)
    }

    fn barrier_signal(&self, barrier: &Json) -> Option<String> {
        barrier.as_u64().filter(|_| self.config.preset.is_mirror()).map(Signal::scan_text)
    }

    fn pending_work(&self, barrier: &Json, offsets: &StoredOffsets) -> &'static str {
        self.work_before(barrier, self.position(offsets).as_ref(), offsets).unwrap_or("commit its offsets")
    }

    fn has_reached(&self, barrier: &Json, offsets: &StoredOffsets) -> bool {
        let position = self.position(offsets);
        if self.work_before(barrier, position.as_ref(), offsets).is_some() {
            return false;
        }

        let (filters, prefix) = (self.capture.planner.filters(), &self.config.capture.topic_prefix);
        filters.redaction.load(prefix, offsets);
        filters.topics.load(prefix, offsets);

        if self.config.preset.is_mirror() {
            self.copies.replace(offset::histories(prefix, offsets));
        }
        if self.config.resyncs_new_tables() {
            self.known_members.replace(position.and_then(|position| Some(position.loaded?.members)));
        }
        true
    }

    fn scan(
        &mut self,
        name: &str,
        page_rows: usize,
        each: &mut dyn FnMut(SourceRecord, Row) -> api::Result<()>,
    ) -> api::Result<()> {
        let mut with_event = |event: Option<SourceRecord>, row| event.map_or(Ok(()), |event| each(event, row));
        self.scan_rows(name, page_rows, &EventFilter::default(), &mut with_event)
    }

    fn scan_rows(
        &mut self,
        name: &str,
        page_rows: usize,
        events: &EventFilter,
        each: &mut dyn FnMut(Option<SourceRecord>, Row) -> api::Result<()>,
    ) -> api::Result<()> {
        let (moment, (info, table)) = (moment(&mut self.capture), find(&self.tables, name)?);
        let (Capture { planner, output, .. }, names) = (&mut self.capture, table.column_names());
        let read = within(paged_read(planner, info, table, page_rows), self.options.range.as_ref(), planner, info);
        let next = self.successors.get(name).and_then(|next| self.tables.get(next));
        let next = next.map(|(info, table)| paged_read(planner, info, table, page_rows));

        let mut plan = Cow::Borrowed(table);
        read_lines(&self.runtime, &self.config, &self.options, &mut self.session, &read, next.as_ref(), &mut |line| {
            let mut row = Row::with_capacity(names.len(), line.len());
            split_line(line, &mut row);
            if !events.selects(&row) {
                return each(None, row);
            }

            let decoded = decode(&mut plan, line)?;
            each(Some(output.emitter.read(&plan, decoded, &moment).unpack()), row)
        })
    }

    fn set_options(&mut self, options: &ScanOptions) -> api::Result<()> {
        self.options.clone_from(options);
        Ok(())
    }

    fn samples(&mut self, names: &[String]) -> api::Result<BTreeMap<String, Option<SourceRecord>>> {
        for name in names {
            if let Some(previous) = self.last_sampled.replace(name.clone()) {
                self.successors.entry(previous).or_insert_with(|| name.clone());
            }
        }

        let tables = names.iter().map(|name| find(&self.tables, name)).collect::<Result<Vec<_>>>()?;
        let planner = &self.capture.planner;
        let reads: Vec<_> = tables.iter().map(|(info, table)| paged_read(planner, info, table, 1)).collect();

        // The target may take seconds between two calls. If the session was closed meanwhile, scans replace these samples.
        let sql = match self.session.take() {
            Some(sql) => sql,
            None => self.runtime.block_on(Box::pin(open(&self.config, &self.options)))?.sql,
        };
        let samples = self.runtime.block_on(Box::pin(read_samples(&sql, &reads)))?;
        self.session.keep(sql);

        let moment = moment(&mut self.capture);
        let mut events = BTreeMap::new();
        for ((name, (_, table)), sample) in names.iter().zip(tables).zip(samples) {
            let mut plan = Cow::Borrowed(table);
            let row = match sample {
                Sample::Line(line) => Some(decode(&mut plan, &line)?),
                Sample::Empty => None,
                Sample::TooLarge => continue,
            };
            events.insert(name.clone(), row.map(|row| self.capture.output.emitter.read(&plan, row, &moment).unpack()));
        }
        Ok(events)
    }

    fn example(&mut self, name: &str) -> api::Result<SourceRecord> {
        let (moment, (_, table)) = (moment(&mut self.capture), find(&self.tables, name)?);
        Ok(self.capture.output.emitter.read(table, table.blank_row(), &moment).unpack())
    }

    fn reread(&mut self, name: &str, keys: &[Vec<String>]) -> api::Result<Vec<Vec<SourceRecord>>> {
        let (moment, (info, table)) = (moment(&mut self.capture), find(&self.tables, name)?);
        let statement = server::repair_statement(info, table, self.capture.planner.key_of(info), keys)?;
        let lock = locking(&server::row_source(info, table));
        let (config, output, mut events) = (&self.config, &mut self.capture.output, Vec::new());
        let take = async |mut line: Bytes| {
            let is_absent = take_absence(&mut line);
            let mut plan = Cow::Borrowed(table);
            let row = decode(&mut plan, &line)?;
            emit_repair(&plan, row, is_absent, &moment, output);
            events.push(std::mem::take(&mut output.batch).records.into_iter().map(PolledRecord::unpack).collect());
            Ok(())
        };
        let read = async {
            let database = open(config, &self.options).await?;
            database.sql.copy_after_lock("rows can't be read again", &lock, &statement, take).await
        };
        self.runtime.block_on(Box::pin(read))?;
        Ok(events)
    }

    fn repair_signal(&self, id: &str, table: &str, keys: &[Vec<String>]) -> String {
        repair::repair_signal(id, table, keys)
    }

    fn has_repaired(&self, id: &str, offsets: &StoredOffsets) -> bool {
        self.offset(offsets).is_some_and(|offset| repair::has_repaired(offset, id))
    }

    fn causes(&self, symptom: &Symptom) -> Vec<String> {
        let skips = |operation: &str| self.capture.output.emitter.skips(operation);
        let cause = match symptom {
            Symptom::Missing if skips("c") => "the source skips inserts (skipped.operations)",
            Symptom::Different if skips("u") => "the source skips updates (skipped.operations)",
            Symptom::Extra if skips("d") => "the source skips deletes (skipped.operations)",
            Symptom::Extra if skips("t") => {
                "if the source table was truncated: the source skips that (skipped.operations)"
            }
            Symptom::ValueChanged(Kind::Number) => "decimal.handling.mode=double of the source rounds decimals",
            Symptom::ValueChanged(Kind::Timestamp | Kind::Time) => {
                "time.precision.mode=connect of the source drops microseconds"
            }
            Symptom::ValueChanged(Kind::Interval) => {
                "interval.handling.mode=numeric of the source turns months into hours; set it to string"
            }
            _ => return Vec::new(),
        };
        vec![cause.to_owned()]
    }
}
