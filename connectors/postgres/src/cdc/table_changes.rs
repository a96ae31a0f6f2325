//! Detects changes of tables that send no row events: scans the catalog, and keeps the histories that the task stores as offsets
//! (ADR 17). The stream of a mirror does that itself, so nothing is detected here.

use super::machine::{Member, ScanPacer};
use crate::{
    catalog::{self, Horizon, Revisions, TableId, TableIdentity},
    config::SourceConfig,
    datatype::{Codec, Placeholder, TYPE_RULES, TypeRegistry},
    error::{Error, Result},
    filter::Filters,
    naming::Naming,
    net::Sql,
    offset,
    problems::Problems,
};
use levada_connector_api::{self as api, Checkpoint, Config, Diagnostic, ErrorKind, SourceTaskContext};
use levada_connector_debezium::{announcements::approve, topics::TableTopics};
use levada_table_sync::{
    Column, ColumnRules, Continuity, FormerTables, Histories, LogDetails, RestoreSuspicion, Revision, Scan,
    StreamEvent, Table, TableRecord, consistency::Boundary, history::Announced, source::Copies,
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use tokio::time::Instant;

/// The pause after a scan is this many times its cost.
const PAUSE_FACTOR: u32 = 30;
/// The partitions that one notice names.
const NAMED_PARTITIONS: usize = 50;
/// The first server version that announces the tables of a renamed schema again.
const ANNOUNCES_SCHEMAS_VERSION: u32 = 160_000;

/// The histories of a task's tables. They outlive its readers.
pub(crate) struct TableChanges {
    config: SourceConfig,
    context: Arc<dyn SourceTaskContext>,
    /// They get the routes of the histories.
    topics: TableTopics,
    histories: Arc<Mutex<Histories>>,
    /// Whether the stream announces what the scans find.
    is_announcing: AtomicBool,
    /// Held during a scan, so that no scan is observed after a later one.
    scanner: tokio::sync::Mutex<Scanner>,
    /// Whether the stream has shown something that the histories lack.
    is_outdated: AtomicBool,
    /// The revisions of the histories that the runtime has taken but not committed, by table.
    uncommitted: Mutex<HashMap<String, Revision>>,
    /// The OIDs of the tables that the source has given `REPLICA IDENTITY FULL`. A new one has no history until it is scanned.
    raised: Mutex<BTreeSet<u64>>,
    revisions: Revisions,
    /// Only a source that checks its boundaries fills it.
    scanned: Mutex<Scanned>,
}

/// What the last scan that has succeeded has found.
#[derive(Default)]
struct Scanned {
    /// The catalog's revision before it.
    revision: Option<catalog::Revision>,
    members: Arc<[Member]>,
}

/// What scans share.
struct Scanner {
    filters: Filters,
    naming: Naming,
    reads_children: bool,
    /// Whether events can hold the values of a type, by its OID.
    supported: HashMap<u32, bool>,
    /// The continuity for the next scan that succeeds.
    continuity: Continuity,
    pacer: ScanPacer,
    paused_until: Option<Instant>,
    /// Whether the last scan has succeeded.
    has_observed: bool,
    /// That of the last scan which has succeeded. Only a change log needs it.
    horizon: Option<Horizon>,
}

pub(super) fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

fn partition(config: &SourceConfig, table: String) -> api::SourcePartition {
    offset::history_partition(&config.capture.topic_prefix, table)
}

impl TableChanges {
    /// Loads the stored histories.
    pub(crate) fn load(
        config: &SourceConfig,
        raw: &Config,
        filters: Filters,
        context: Arc<dyn SourceTaskContext>,
    ) -> api::Result<Self> {
        let mut histories =
            Histories::load(offset::histories(&config.capture.topic_prefix, &context.stored_offsets()?))
                .archiving(config.preset.archives_partitions)
                .of_change_log(config.resyncs_new_tables())
                .announcing(config.preset.is_changes())
                .inheriting(FormerTables::of(raw).into_topics())
                .with_types(TYPE_RULES);
        // A mirror never forgets a dropped table, because another one with its name would overwrite its copy.
        for table in if config.preset.is_mirror() { Vec::new() } else { histories.prune() } {
            if let Err(error) = context.store_offset(&partition(config, table), None) {
                tracing::debug!(%error, "the offsets of dropped tables are kept");
                break;
            }
        }

        let topics = filters.topics.clone();
        topics.follow(&histories);

        let scanner = Scanner {
            filters,
            naming: Naming::new(&config.capture, &config.events),
            reads_children: config.reads_children(),
            supported: HashMap::new(),
            continuity: Continuity::Streamed,
            pacer: ScanPacer::default(),
            paused_until: None,
            has_observed: false,
            horizon: None,
        };
        Ok(Self {
            config: config.clone(),
            context,
            topics,
            raised: Mutex::new(histories.raised_identities()),
            histories: Arc::new(Mutex::new(histories)),
            is_announcing: AtomicBool::new(false),
            scanner: tokio::sync::Mutex::new(scanner),
            is_outdated: AtomicBool::new(false),
            uncommitted: Mutex::default(),
            revisions: Revisions::default(),
            scanned: Mutex::default(),
        })
    }

    fn histories(&self) -> MutexGuard<'_, Histories> {
        self.histories.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The histories, for the announcements of a reader.
    pub(crate) fn shared_histories(&self) -> Arc<Mutex<Histories>> {
        Arc::clone(&self.histories)
    }

    /// See [`Histories::store_announced`]. The runtime must get these states together with their records.
    pub(crate) fn store_announced(&self, states: Vec<(String, Announced)>) {
        if !states.is_empty() {
            self.histories().store_announced(states, now_ms());
        }
    }

    /// Notes whether the stream announces what the scans find.
    pub(crate) fn set_announcing(&self, is_announcing: bool) {
        self.is_announcing.store(is_announcing, Ordering::Relaxed);
        self.histories().set_announced(is_announcing);
    }

    /// Whether the topic of a gone table, or of one that was `read`, has yet to be told what a scan has found.
    pub(crate) fn owes_announcement(&self, read: &BTreeSet<&str>) -> bool {
        self.is_announcing.load(Ordering::Relaxed)
            && self.histories().iter().any(|(name, history)| {
                history.findings.changes != history.last_announced.changes
                    && (history.is_gone || read.contains(name.as_str()))
            })
    }

    /// See [`Histories::note_recoveries`].
    pub(crate) fn note_recoveries(&self, recoveries: u16, was_interrupted: bool) {
        self.histories().note_recoveries(recoveries, was_interrupted, now_ms());
    }

    /// See [`Histories::suspect_restore`]. A mirror keeps its histories in its copies.
    pub(crate) fn suspect_restore(&self) {
        if !self.config.preset.is_mirror() {
            self.histories().suspect_restore(now_ms());
        }
    }

    /// See [`Histories::take_suspicion`].
    pub(crate) fn take_suspicion(&self, suspicion: &RestoreSuspicion, copies: &mut Copies) {
        if self.config.preset.is_mirror() {
            copies.take_suspicion(suspicion, now_ms());
        } else {
            self.histories().take_suspicion(suspicion, now_ms());
        }
    }

    /// See [`Histories::note_divergence`].
    pub(crate) fn note_divergence(&self) {
        self.histories().note_divergence();
    }

    /// The OIDs of the tables that the source has given `REPLICA IDENTITY FULL`.
    pub(crate) fn raised_identities(&self) -> BTreeSet<u64> {
        self.raised.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Adds a table to those, or removes it.
    pub(crate) fn set_raised_identity(&self, oid: u64, is_raised: bool) {
        let mut raised = self.raised.lock().unwrap_or_else(PoisonError::into_inner);
        if is_raised {
            raised.insert(oid);
        } else {
            raised.remove(&oid);
        }
        self.histories().mark_raised_identities(&raised);
    }

    /// Records what the stream has shown about a table.
    pub(crate) fn streamed(&self, table: &TableId, event: StreamEvent) {
        if !self.config.preset.is_mirror() && self.histories().streamed(&table.to_string(), event, now_ms()) {
            self.is_outdated.store(true, Ordering::Relaxed);
        }
    }

    /// See [`Histories::note_misrouted`].
    pub(crate) fn misrouted(&self, table: &TableId) {
        self.histories().note_misrouted(&table.to_string(), now_ms());
    }

    /// The checkpoints that store the changed histories, after this many records of a batch.
    pub(crate) fn take_checkpoints(&self, after: usize) -> Vec<Checkpoint> {
        let mut histories = self.histories();
        let mut checkpoints = Vec::new();

        for (table, offset) in histories.take_unstored() {
            if offset.is_empty() {
                self.uncommitted().remove(&table);
            }

            let partition = partition(&self.config, table);
            if let Some(record) = TableRecord::parse(&partition, &offset) {
                self.uncommitted().insert(record.table, record.revision);
            }
            checkpoints.push(Checkpoint::new(after, Arc::new(partition), offset));
        }
        checkpoints
    }

    fn uncommitted(&self) -> MutexGuard<'_, HashMap<String, Revision>> {
        self.uncommitted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes any offset that the runtime has committed.
    pub(crate) fn committed(&self, partition: &api::SourcePartition, offset: &api::SourceOffset) {
        let Some(record) = TableRecord::parse(partition, offset) else { return };

        let mut uncommitted = self.uncommitted();
        if uncommitted.get(&record.table).is_some_and(|taken| *taken <= record.revision) {
            uncommitted.remove(&record.table);
        }
    }

    /// Whether every requested scan has succeeded, and the worker has its result.
    pub(crate) fn is_settled(&self) -> bool {
        let Ok(scanner) = self.scanner.try_lock() else { return false };
        if !scanner.has_observed || self.is_outdated.load(Ordering::Relaxed) {
            return false;
        }

        let histories = self.histories();
        !histories.has_unstored() && self.uncommitted().is_empty()
    }

    /// The members, each with what its history means for a resynchronization.
    pub(crate) fn with_histories(&self, members: Arc<[Member]>) -> Arc<[Member]> {
        let histories = self.histories();
        let members = Member::routed(members, histories.routes());
        let omitting: BTreeSet<_> = histories.with_omitted_rows().collect();
        if omitting.is_empty() && !members.iter().any(|member| histories.forbids_resync(&member.name)) {
            return members;
        }

        let with_history = |member: &Member| Member {
            forbids_resync: histories.forbids_resync(&member.name),
            has_omitted_rows: omitting.contains(member.name.as_str()),
            ..member.clone()
        };
        members.iter().map(with_history).collect()
    }

    /// The tables whose consumers show values that a later rule hides, also under the names that a listing may still have.
    pub(crate) fn exposed_tables(&self) -> BTreeSet<String> {
        let histories = self.histories();
        let routes = histories.routes();

        let mut names = BTreeSet::new();
        for name in histories.with_exposed_rows() {
            let is_own = |former: &&String| routes.named(former).is_some_and(|route| route.name == name);
            names.extend(routes.named(name).into_iter().flat_map(|route| &route.former_names).filter(is_own).cloned());
            names.insert(name.to_owned());
        }
        names
    }

    /// Gives the tables of a boundary the names of their histories. The stream learns of a rename only from a later listing.
    pub(crate) fn rename_in(&self, boundary: &mut Boundary) {
        let routes = self.topics.routes();
        if !routes.has_moves() {
            return;
        }

        let present = |name: String| routes.named(&name).map(|route| route.name.clone()).unwrap_or(name);
        let unsettled = std::mem::take(&mut boundary.unsettled).into_iter();
        boundary.unsettled = unsettled.map(|(name, reason)| (present(name), reason)).collect();
        boundary.resending = std::mem::take(&mut boundary.resending).into_iter().map(present).collect();
    }

    /// Scans the catalog if the topic of an announced table depends on that. Its name would have the topic `named`.
    pub(crate) async fn decide_topic(
        &self,
        sql: &Sql,
        version: u32,
        (oid, table): (u32, &TableId),
        named: &str,
        problems: &Problems,
    ) -> Result<()> {
        let name = table.to_string();
        if !self.config.resyncs_new_tables() || !self.topics.routes().needs_scan(oid.into(), &name, named) {
            return Ok(());
        }

        let awaited = self.histories().next_scan();
        self.scan(sql, version, Continuity::Streamed, problems).await?;

        let mut histories = self.histories();
        if histories.observed_scan() < awaited {
            return Err(Error::Unscanned(table.quoted()));
        }

        histories.note_interim_name(oid.into(), &name);
        self.topics.follow(&histories);
        Ok(())
    }

    /// Whether a table with this name has been captured.
    pub(crate) fn has_history(&self, table: &TableId) -> bool {
        self.histories().contains(&table.to_string())
    }

    /// The captured tables other than these.
    pub(crate) fn captured_except(&self, names: &BTreeSet<&str>) -> BTreeSet<String> {
        self.histories().captured().filter(|name| !names.contains(name)).map(str::to_owned).collect()
    }

    /// Requests a scan as soon as the pause after the last one allows it.
    pub(crate) fn request_scan(&self) {
        self.is_outdated.store(true, Ordering::Relaxed);
    }

    /// Whether a scan was requested and may begin.
    pub(crate) fn is_scan_due(&self) -> bool {
        self.is_outdated.load(Ordering::Relaxed) && self.scan_pause() == Some(Duration::ZERO)
    }

    /// What is left of the pause after the last scan. `None` while one runs.
    pub(crate) fn scan_pause(&self) -> Option<Duration> {
        let paused_until = self.scanner.try_lock().ok()?.paused_until;
        Some(paused_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now())))
    }

    /// Whether the last scan has succeeded, and no other one runs.
    pub(crate) fn has_observed(&self) -> bool {
        self.scanner.try_lock().is_ok_and(|scanner| scanner.has_observed)
    }

    /// Reads the catalog's revision.
    pub(crate) async fn revision(&self, sql: &Sql, version: u32, filters: &Filters) -> Result<catalog::Revision> {
        Box::pin(self.revisions.load(sql, version, &self.config, filters)).await
    }

    fn scanned(&self) -> MutexGuard<'_, Scanned> {
        self.scanned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the histories account for a catalog with this revision.
    pub(crate) fn has_scanned(&self, revision: &catalog::Revision) -> bool {
        self.scanned().revision.as_ref() == Some(revision)
    }

    /// The tables that the histories describe. They may be newer than the monitor's listing.
    pub(crate) fn scanned_members(&self) -> Arc<[Member]> {
        Arc::clone(&self.scanned().members)
    }

    /// Scans the catalog. Fails only if the session is broken. Any other error is reported, and never stops the stream.
    pub(crate) async fn scan(
        &self,
        sql: &Sql,
        version: u32,
        continuity: Continuity,
        problems: &Problems,
    ) -> Result<()> {
        if !self.config.streams() || self.config.preset.is_mirror() {
            return Ok(());
        }
        let (mut scanner, started) = (self.scanner.lock().await, Instant::now());
        if continuity != Continuity::Streamed && scanner.continuity != Continuity::Gap {
            scanner.continuity = continuity;
        }
        self.is_outdated.store(false, Ordering::Relaxed);
        self.histories().begin_scan();
        scanner.has_observed = false;
        let outcome = Box::pin(self.observe(&mut scanner, sql, version)).await;
        let raised = self.raised_identities();
        self.histories().mark_raised_identities(&raised);

        let pause = scanner.pacer.pause_after(started.elapsed(), PAUSE_FACTOR);
        scanner.paused_until = Some(Instant::now() + pause);
        let problem = match outcome {
            Ok(()) => None,
            Err(error) if sql.is_closed() => return Err(error),
            Err(error) if error.kind() == ErrorKind::Cancelled => return Err(error),
            Err(error) => Some(Diagnostic::note(format!("changes of tables are not being detected: {error}"))),
        };
        problems.set("table changes", Vec::from_iter(problem));
        Ok(())
    }

    async fn observe(&self, scanner: &mut Scanner, sql: &Sql, version: u32) -> Result<()> {
        let (config, signals) = (&self.config, self.config.signal_table());
        let is_captured = |id: &TableId| scanner.filters.table(&id.schema, &id.name) && signals.as_ref() != Some(id);
        let revision =
            if config.checks_boundaries() { Some(self.revision(sql, version, &scanner.filters).await?) } else { None };
        let horizon = if config.resyncs_new_tables() { Horizon::read(sql).await? } else { None };
        let mut identities =
            catalog::identities(sql, version, &config.streaming.publication_name, false, is_captured).await?;
        catalog::observe_names(sql, &scanner.filters, None).await?;
        identities.retain(|table| scanner.filters.table_with_id(table.oid, &table.schema, &table.name));
        let columns = || identities.iter().flat_map(|table| &table.columns);
        if columns().any(|column| !scanner.supported.contains_key(&column.type_oid)) {
            let (mut types, placeholder) = (TypeRegistry::default(), Placeholder::new(&config.types.placeholder));
            catalog::load_types(sql, &mut types).await?;
            scanner.supported.clear();
            for column in columns() {
                let codec = || Codec::of(&config.types, &types, &placeholder, column.type_oid, column.modifier);
                scanner.supported.entry(column.type_oid).or_insert_with(|| codec().is_some());
            }
        }
        let mut scan =
            Scan { continuity: scanner.continuity, resyncs_new: config.resyncs_new_tables(), ..Scan::default() };
        scan.omits_children = !scanner.reads_children;
        if config.preset.archives_partitions {
            scan.position = catalog::seen_position(sql).await?;
        }

        // The first scan of a task precedes its read of the new tables.
        let reads_new = scanner.paused_until.is_none() && config.snapshot.new_tables != "off";
        let members: Arc<[_]> =
            if revision.is_some() { identities.iter().map(member).collect() } else { Arc::default() };
        for table in identities {
            scan.added_later.extend((table.is_listed && !reads_new).then_some(table.oid));
            let wanted = scanner.naming.table(&table.schema, &table.name);
            let topic = scanner.filters.topics.choose(&table.schema, &table.name, wanted).to_string();
            let (name, other_key) = (format!("{}.{}", table.schema, table.name), other_key(&table));
            let versions = table.columns.iter().map(|column| (column.number, column.version)).collect();
            let is_overridden = config.snapshot.overrides.iter().flatten().any(|other| *other == name);
            let generated = if is_overridden { Vec::new() } else { completed_columns(config, &table) };
            let masks = scanner.masks(&table);
            let mut captured = scanner.captured_part(table.clone(), &generated);
            captured.column_versions = versions;
            if scan.resyncs_new {
                add_log_details(&mut captured, &table);
                captured.omissions.extend(other_key);
                let mut omitted: BTreeSet<_> = captured.column_versions.keys().copied().collect();
                omitted.retain(|number| captured.columns.iter().all(|column| column.number != *number));
                captured.rules = Some(ColumnRules { omitted, masks });
                captured.memberships = captured.indirect_entries.iter().copied().chain(captured.entry).collect();
                // A table with a new entry is read again, so it needs no repair.
                if captured.entry.take().is_some() {
                    captured.indirect_entries.clear();
                }
            }
            scan.tables.insert(name, (topic, captured));
        }

        let is_selected =
            |name: &str| name.split_once('.').is_some_and(|(schema, name)| scanner.filters.table(schema, name));
        let mut unpublished = BTreeMap::new();
        if config.preset.is_changes() {
            let absent =
                self.histories().absent_from(&scan).filter(|name| is_selected(name)).map(str::to_owned).collect();
            unpublished = catalog::tables_named(sql, &absent).await?;

            scan.unpublished = unpublished.keys().cloned().collect();
            scan.time_ms = catalog::server_time_ms(sql).await?;
            self.follow_names(&scan).await?;
        }

        // Another server has other transaction ids.
        let since = scanner.horizon.filter(|_| scan.continuity == Continuity::Streamed);
        let new_files = self.histories().files_to_probe(&scan);
        scan.probed = catalog::probe_files(sql, &new_files, since, &scanner.filters).await?;

        let new_columns = self.histories().columns_to_probe(&scan);
        scan.filled = catalog::filled_columns(sql, &new_columns).await?;

        let doubtful = self.histories().relations_to_probe(&scan);
        let empty = catalog::empty_relations(sql, &doubtful).await?;
        scan.emptied = catalog::written_tables(sql, &(&empty & &scan.added_later)).await?;
        unpublished.retain(|_, _| config.checks_boundaries());
        {
            let mut histories = self.histories();
            histories.report_unfollowed_renames(version >= ANNOUNCES_SCHEMAS_VERSION, now_ms());
            histories.observe(&scan, &empty, is_selected, now_ms());
            histories.mark_renames_followed();
            histories.note_successors(&unpublished);
            self.topics.follow(&histories);
        }

        *self.scanned() = Scanned { revision, members: Member::routed(members, &self.topics.routes()) };
        scanner.continuity = Continuity::Streamed;
        scanner.has_observed = true;
        scanner.horizon = horizon;
        Ok(())
    }

    /// Gives each history to the table that has its topic in `scan`, as far as the worker allows that.
    async fn follow_names(&self, scan: &Scan) -> Result<()> {
        let mut kept = self.histories().kept_topics(scan);
        if !kept.is_empty() {
            let context = Arc::clone(&self.context);
            let approved = tokio::task::spawn_blocking(move || approve(&*context, kept)).await;
            kept = approved.ok().and_then(api::Result::ok).ok_or(Error::Stopped)?;
        }

        let mut histories = self.histories();
        histories.follow_names(scan, &kept);
        self.topics.follow(&histories);
        Ok(())
    }
}

/// A table as the publication's listing has it.
fn member(table: &TableIdentity) -> Member {
    let id = TableId { schema: table.schema.clone(), name: table.name.clone() };
    Member::new(table.oid as u32, &id, table.entry.unwrap_or(0) as u32)
}

/// The numbers of the generated columns that the server omits, and that the source computes or reads.
fn completed_columns(config: &SourceConfig, table: &TableIdentity) -> Vec<i32> {
    if !config.reads_generated() {
        return Vec::new();
    }

    let is_readable = is_key_sent(table);
    let mut numbers = Vec::new();
    for column in table.columns.iter().filter(|column| column.is_unsent) {
        let is_evaluable = column.generation.as_ref().is_some_and(|generation| generation.is_evaluable);
        let is_in_key = table.key.as_ref().is_some_and(|key| key.columns.contains(&column.number));
        if is_readable || (config.selection.computes_without_key && is_evaluable && !is_in_key) {
            numbers.push(column.number);
        }
    }
    numbers
}

/// Whether the stream has a key by which a row's generated columns can be read.
fn is_key_sent(table: &TableIdentity) -> bool {
    let Some(key) = &table.key else { return false };
    let mut columns = table.columns.iter().filter(|column| key.columns.contains(&column.number));
    columns.all(|column| column.is_required && !column.is_unsent)
}

/// The notice for a change log whose deletes cannot be matched by the table's primary key.
fn other_key(table: &TableIdentity) -> Option<String> {
    let key = table.key.as_ref().filter(|key| key.omits_primary_key)?;
    let columns = table.columns.iter().filter(|column| key.columns.contains(&column.number));
    Some(format!(
        "its deletes omit the primary key, because its replica identity is another index; identify its rows by ({})",
        columns.map(|column| column.name.as_str()).collect::<Vec<_>>().join(", ")
    ))
}

/// Adds what decides whether a change log's events identify their rows.
fn add_log_details(captured: &mut Table, table: &TableIdentity) {
    let key = captured.key_names();
    let is_key_nullable = table.columns.iter().any(|column| !column.is_required && key.contains(&column.name.as_str()));

    // Two partitions can have the same values in their own keys.
    let has_key = !key.is_empty() && !is_key_nullable;
    let needed = if has_key { key } else { captured.columns.iter().map(|column| column.name.as_str()).collect() };
    let lacking =
        table.partition_keys.iter().flatten().filter(|own| !needed.iter().all(|name| own.columns.contains(*name)));
    let fixes: Vec<_> = lacking
        .take(NAMED_PARTITIONS)
        .map(|own| format!("ALTER TABLE {} REPLICA IDENTITY FULL", own.partition))
        .collect();

    let lacks_old_values = !fixes.is_empty();
    if lacks_old_values {
        let notice = format!(
            "a partition's own key does not identify a row of the table, so updates and deletes cause a read of the \
             whole table; to avoid that, run `{}`",
            fixes.join("; ")
        );
        captured.omissions.insert(0, notice);
    }

    let key_id = table.key.as_ref().filter(|key| key.columns == captured.key).and_then(|key| key.id);
    captured.log = Some(LogDetails { is_key_nullable, key_id, highest_column: table.highest, lacks_old_values });
}

impl Scanner {
    /// The fingerprints of a table's masks, by column number.
    fn masks(&self, table: &TableIdentity) -> BTreeMap<i32, u32> {
        let mask = |column: &str| self.filters.mask_fingerprint(&table.schema, &table.name, column);
        table.columns.iter().filter_map(|column| Some((column.number, mask(&column.name)?))).collect()
    }

    /// A table as its events show it. They have the `generated` columns, although the server omits them.
    fn captured_part(&self, identity: TableIdentity, generated: &[i32]) -> Table {
        let TableIdentity {
            oid,
            schema,
            name,
            files,
            columns,
            key,
            restriction,
            entry,
            filter_hash,
            indirect_entries,
            publication_version,
            parents,
            partitioning,
            has_children,
            ..
        } = identity;
        let configured = self.filters.key_columns(&schema, &name).unwrap_or_default();
        let mut table = Table {
            id: oid,
            files,
            restriction,
            entry,
            filter_hash,
            indirect_entries,
            publication_version,
            parents,
            partitioning,
            row_filter: self.filters.redaction.applied_filter(oid, (&schema, &name)),
            ..Table::default()
        };
        if has_children && self.reads_children && !self.filters.left_out.hides_children(oid) {
            table.note_inherited_rows();
        }
        table.key =
            columns.iter().filter(|column| configured.contains(&column.name)).map(|column| column.number).collect();
        if let Some(key) = key.filter(|key| table.key.is_empty() || table.key == key.columns) {
            (table.key, table.is_key_deferrable) = (key.columns, key.is_deferrable);
        }
        for column in columns {
            let (own, is_selected) = (&column.name, self.filters.column(&schema, &name, &column.name));
            if !is_selected && !table.key.contains(&column.number) {
                continue;
            }
            if column.is_unsent && (!generated.contains(&column.number) || configured.contains(own)) {
                table.omissions.push(format!(
                    "its events omit the generated column {own}; most are sent with reselect.generated.columns=true and \
                     generated.columns.without.key=true. Otherwise compute it in the target, or publish it with \
                     publish_generated_columns (PostgreSQL 18)"
                ));
            } else if self.supported.get(&column.type_oid) == Some(&false) {
                table.omissions.push(format!(
                    "its events omit column {own}, whose type is not supported; text.fallback.enabled=true sends its text"
                ));
            } else {
                let is_intact = self.filters.leaves_intact(&schema, &name, own);
                table.columns.push(Column {
                    number: column.number,
                    name: column.name,
                    type_id: column.type_oid.into(),
                    type_modifier: column.modifier,
                    has_default: column.has_default,
                    is_filled: column.is_filled || column.is_unsent,
                    ..column.labels.unwrap_or_default().into_column(is_intact)
                });
            }
        }
        table
    }
}
