//! Opening a partition: what is on disk becomes a [`PartitionLog`]. After a clean stop that is a few small reads; else `recover` verifies what
//! is past the recovery point, and indexes, epochs and producer state are made again from the batches.
//!
//! Damage never loses a record in front of it: a file is cut where its first bad batch begins, and only derived files are thrown away.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64};

use arc_swap::ArcSwap;
use levada_env::{Disk, Env, Instant};
use levada_wire::records::control::EndTxnMarker;
use parking_lot::{Mutex, RwLock};
use uuid::Uuid;

use super::append_queue::Pending;
use super::checkpoint::{self, LEADER_EPOCH_FILE, PARTITION_METADATA_FILE};
use super::contents::{Held, list_of, read_losses, read_segments, write_losses, write_segments};
use super::leader_epochs::LeaderEpochs;
use super::losses::Losses;
use super::open_files::{OpenFiles, PartitionDir};
use super::partition_log::{Inner, PartitionLog, Writer};
use super::producer_snapshot;
use super::producer_state::ProducerStates;
use super::rejected_batches::RejectedBatches;
use super::segment::{Found, LOG_SUFFIX, SNAPSHOT_SUFFIX, Segment, file_name, is_damage, parse_file_name};
use super::sync::SyncState;
use super::tail_cache::{PartitionTail, TailCache};
use super::takeover_gaps::TakeoverGaps;
use super::timestamps::read_batch;
use super::transactions::{Transactions, marker_of};
use super::{BufPool, ByteBudget, LogConfig, LogDir, LogError, OpenOptions, TopicPartition, leftovers};

/// What all partitions of a manager share.
#[derive(Debug, Clone)]
pub(super) struct LoadContext {
    pub(super) env: Env,
    pub(super) log_dir: Arc<LogDir>,
    pub(super) tail_cache: Arc<TailCache>,
    pub(super) pool: Arc<BufPool>,
    pub(super) unpacking: ByteBudget,
    pub(super) files: Arc<OpenFiles>,
    pub(super) losses: Arc<Losses>,
}

/// What the log directory's checkpoints say of the partition.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Checkpointed {
    /// The last stop was orderly.
    pub(super) clean: bool,
    /// The recovery point is known for sure: segments that do not join there cannot hold anything acknowledged.
    pub(super) certain: bool,
    pub(super) recovery_point: i64,
    pub(super) log_start_offset: i64,
    pub(super) high_watermark: i64,
    pub(super) cleaned_to: i64,
    /// What the log has to hold, where that is known for sure.
    pub(super) held: Option<Held>,
}

impl Checkpointed {
    /// The same without what another topic of the name had. What is known for sure counts before what may be damaged.
    fn of_topic(mut self, topic_id: Option<Uuid>) -> Self {
        self.held = self.held.filter(|held| held.topic_id == topic_id);
        if let Some(held) = self.held {
            self.recovery_point = held.end;
            self.log_start_offset = self.log_start_offset.min(held.end);
        }
        self
    }

    /// An orderly stop writes the log start offset into two files, and only the contents checkpoint has a checksum. After a crash the two
    /// may rightly differ, since the contents checkpoint is written less often.
    fn with_checked_start(mut self, partition: &TopicPartition) -> Self {
        if let Some(held) = self.held
            && self.clean
            && self.log_start_offset > 0
            && self.log_start_offset != held.start
        {
            tracing::warn!(
                %partition, found = self.log_start_offset, expected = held.start,
                "log-start-offset-checkpoint is damaged; the log start offset is taken from contents-checkpoint"
            );
            self.log_start_offset = held.start;
        }
        self
    }

    /// Something in it lies past the log's end, so it is not about the log as it is.
    pub(super) fn is_past(&self, log_end: i64) -> bool {
        self.recovery_point.max(self.log_start_offset).max(self.cleaned_to) > log_end
    }
}

/// Opens the partition in `dir`, making it if it does not exist.
pub(super) fn load(
    context: &LoadContext,
    topic_partition: TopicPartition,
    dir: PathBuf,
    known: Checkpointed,
    config: LogConfig,
    topic_id: Option<Uuid>,
) -> Result<PartitionLog, LogError> {
    let disk = &context.env.disk;
    let created = !disk.exists(&dir);
    if created {
        disk.create_dir_all(&dir).map_err(LogError::io("create partition directory"))?;
    }
    let topic_id = load_topic_id(&**disk, &dir, topic_id)?;
    let written = known.recovery_point;
    let known = known.of_topic(topic_id).with_checked_start(&topic_partition);
    let covered = written.max(known.recovery_point);
    let dir = Arc::new(PartitionDir::new(dir, topic_partition.clone(), &context.files, &context.losses));
    let synced_end = known.recovery_point;
    let mut loader = Loader { context, dir, known, synced_end, covered, name: topic_partition.to_string() };
    let loaded = loader.run().map_err(LogError::io("open partition"))?;
    let sync = SyncState::new(loaded.log_end, created || loaded.made_segment);
    let active_size = loaded.segments.last().map_or(0, |segment| segment.size());
    let log_start = known
        .log_start_offset
        .max(loaded.segments.first().map_or(0, |segment| segment.base_offset))
        .min(loaded.log_end);
    let inner = Inner {
        env: context.env.clone(),
        log_dir: Arc::clone(&context.log_dir),
        topic_partition,
        dir: loader.dir,
        topic_id: Mutex::new(topic_id),
        config: ArcSwap::from_pointee(config),
        pending: Mutex::new(Pending::default()),
        transactions: Transactions::of(&loaded.producers),
        writer: Mutex::new(Writer {
            producers: loaded.producers,
            rejected: RejectedBatches::default(),
            takeover_gaps: TakeoverGaps::default(),
            since_index_entry: active_size,
            jitter_ms: 0,
            torn: false,
        }),
        epochs: Mutex::new(loaded.epochs),
        segments: RwLock::new(Arc::new(loaded.segments)),
        log_start_offset: AtomicI64::new(log_start),
        log_end_offset: AtomicI64::new(loaded.log_end),
        high_watermark: AtomicI64::new(known.high_watermark.clamp(log_start, loaded.log_end)),
        sync,
        tail: Arc::new(PartitionTail::default()),
        tail_cache: Arc::clone(&context.tail_cache),
        pool: Arc::clone(&context.pool),
        unpacking: context.unpacking.clone(),
        observer: RwLock::new(None),
        closed: AtomicBool::new(false),
        truncations: AtomicU64::new(0),
        term: AtomicI32::new(-1),
        retains_deletes: false.into(),
        cleaned_to: AtomicI64::new(known.cleaned_to.min(loaded.log_end)),
        checkpointed: AtomicI64::new(known.recovery_point.min(loaded.log_end)),
        appended_bytes: AtomicU64::new(0),
    };
    inner.epochs.lock().truncate_from_start(log_start);
    Ok(PartitionLog { inner: Arc::new(inner) })
}

fn load_topic_id(disk: &dyn Disk, dir: &Path, given: Option<Uuid>) -> Result<Option<Uuid>, LogError> {
    let path = dir.join(PARTITION_METADATA_FILE);
    let found = match checkpoint::read_topic_id(disk, &path) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(path = %path.display(), %error, "unreadable partition metadata, the topic id is taken from the metadata log");
            None
        }
        Err(error) => return Err(LogError::io("read partition metadata")(error)),
    };
    let Some(topic_id) = given.filter(|given| found.is_none_or(|found| found != *given)) else { return Ok(found) };
    // Synced, with its directory, before the first record is acknowledged.
    let text = checkpoint::encode_topic_id(topic_id);
    let write = disk.open(&path, OpenOptions::REPLACE).and_then(|file| file.write_all_at(text.as_bytes(), 0));
    write.map_err(|error| {
        // Half a file would be told as a damaged one at the next try.
        let _ = disk.remove_file(&path);
        LogError::io("write partition metadata")(error)
    })?;
    Ok(Some(topic_id))
}

/// Opens one partition.
pub(super) struct Loader<'a> {
    pub(super) context: &'a LoadContext,
    pub(super) dir: Arc<PartitionDir>,
    pub(super) known: Checkpointed,
    /// Everything below was on the disk.
    pub(super) synced_end: i64,
    /// Retention and cleaning may have been at work up to here: the largest recovery point that was ever written.
    pub(super) covered: i64,
    pub(super) name: String,
}

struct Loaded {
    segments: Vec<Arc<Segment>>,
    log_end: i64,
    epochs: LeaderEpochs,
    producers: ProducerStates,
    made_segment: bool,
}

impl Loader<'_> {
    pub(super) fn disk(&self) -> &Arc<dyn Disk> {
        &self.context.env.disk
    }

    fn run(&mut self) -> io::Result<Loaded> {
        let logs = self.list()?;
        let now_ms = self.context.env.clock.wall_ms();
        let mut segments: Vec<Arc<Segment>> = Vec::with_capacity(logs.len().max(1));
        for (base_offset, size) in &logs {
            segments.push(Arc::new(Segment::found(self.disk(), &self.dir, *base_offset, *size, now_ms)));
        }
        let listed = read_segments(&**self.disk(), &self.dir)?;
        let earlier_losses = read_losses(&**self.disk(), &self.dir);
        self.check_segments(&segments, &listed)?;
        self.remove_overlapped_placeholders(&mut segments)?;
        let mut epochs = self.load_epochs()?;
        let epochs_lost = epochs.entries().is_empty();
        let mut made_segment = segments.is_empty();
        if made_segment {
            let base_offset = self.known.held.map_or(self.known.log_start_offset, |held| held.start);
            segments.push(Arc::new(Segment::create(self.disk(), &self.dir, base_offset, now_ms)?));
        }
        let log_end = match self.clean_end(&segments)? {
            Some(log_end) => log_end,
            None => self.recover(&mut segments, &mut epochs)?,
        };
        let found = segments.len();
        let log_end = self.restore_end(&mut segments, &epochs, log_end)?;
        self.recheck(&earlier_losses, &mut segments, &epochs, log_end)?;
        if self.dir.losses().lasting(self.dir.name()) != earlier_losses {
            write_losses(&**self.disk(), &self.dir);
        }
        made_segment |= segments.len() > found;
        let has = list_of(&segments);
        if (!listed.is_empty() || segments.len() > found) && listed != has {
            // From here on the list of losses remembers what is missing.
            write_segments(&**self.disk(), &self.dir, &has, false)?;
        }
        if epochs_lost && log_end > 0 {
            epochs = LeaderEpochs::default();
            rebuild_epochs(&segments, &mut epochs)?;
        }
        epochs.truncate_from_end(log_end.max(1));
        // Indexes of aborted transactions are on the disk up to the recovery point.
        let (now, indexed) = (self.context.env.clock.now(), self.known.recovery_point);
        let producers = load_producers(&**self.disk(), &self.dir, &segments, log_end, indexed, now)?;
        Ok(Loaded { segments, log_end, epochs, producers, made_segment })
    }

    /// Puts the directory in order. Base offset and size of each log file, ascending.
    fn list(&self) -> io::Result<Vec<(i64, u64)>> {
        let mut logs = Vec::new();
        for name in leftovers::clear(&**self.disk(), &self.dir)? {
            if let Some((base_offset, LOG_SUFFIX)) = parse_file_name(&name) {
                logs.push((base_offset, self.disk().metadata(&self.dir.join(&name))?.len));
            }
        }
        logs.sort_unstable();
        Ok(logs)
    }

    /// The log end after an orderly stop, unless anything contradicts that it was one.
    fn clean_end(&self, segments: &[Arc<Segment>]) -> io::Result<Option<i64>> {
        let Some(active) = segments.last().filter(|_| self.known.clean) else { return Ok(None) };
        match active.end_offset() {
            Ok(end) if end == self.known.recovery_point => {
                if let Some(first) = active.scan(0, active.size())?.next() {
                    active.note_first_timestamp(&first?.header);
                }
                Ok(Some(end))
            }
            Ok(end) => {
                let recovery_point = self.known.recovery_point;
                tracing::warn!(partition = %self.name, end, recovery_point, "log end does not match the checkpoint, verifying the log");
                Ok(None)
            }
            Err(error) if is_damage(&error) => {
                tracing::warn!(partition = %self.name, %error, "active segment is damaged, verifying the log");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn load_epochs(&self) -> io::Result<LeaderEpochs> {
        let path = self.dir.join(LEADER_EPOCH_FILE);
        match checkpoint::read_epochs(&**self.disk(), &path) {
            Ok(entries) => Ok(LeaderEpochs::new(entries)),
            Err(error) if is_damage(&error) => {
                tracing::warn!(path = %path.display(), %error, "unreadable leader epochs, taking them from the batches");
                Ok(LeaderEpochs::default())
            }
            Err(error) => Err(error),
        }
    }
}

/// Takes the leader epochs from the batches, which all carry theirs.
fn rebuild_epochs(segments: &[Arc<Segment>], epochs: &mut LeaderEpochs) -> io::Result<()> {
    for segment in segments {
        for found in segment.scan(0, segment.size())? {
            // Old damage below the recovery point shows when that range is read; here it only ends the search in this segment.
            let Ok(found) = found else { break };
            epochs.assign(found.header.leader_epoch, found.header.base_offset);
        }
    }
    Ok(())
}

/// Producer state at `log_end`: the newest readable snapshot not past it, and the batches after that. Snapshots past it are removed. What of
/// the indexes of aborted transactions is not known to be whole, from `indexed` on, is made again on the way.
pub(super) fn load_producers(
    disk: &dyn Disk,
    dir: &Path,
    segments: &[Arc<Segment>],
    log_end: i64,
    indexed: i64,
    now: Instant,
) -> io::Result<ProducerStates> {
    let mut snapshots: Vec<i64> = Vec::new();
    for entry in disk.read_dir(dir)? {
        if let Some((offset, SNAPSHOT_SUFFIX)) = parse_file_name(&entry.name) {
            if offset <= log_end {
                snapshots.push(offset);
            } else {
                disk.remove_file(&dir.join(&entry.name))?;
            }
        }
    }
    let log_start = segments.first().map_or(0, |segment| segment.base_offset);
    let (mut producers, mut from) = (ProducerStates::default(), log_start);
    snapshots.sort_unstable();
    let newer = snapshots.split_off(snapshots.partition_point(|offset| *offset <= indexed));
    while let Some(offset) = snapshots.pop() {
        let path = dir.join(file_name(offset, SNAPSHOT_SUFFIX));
        let content = disk.read_file(&path, 1 << 30)?;
        match producer_snapshot::decode(&content) {
            Ok(states) => {
                (producers, from) = (states, offset.max(log_start));
                break;
            }
            Err(reason) => {
                tracing::warn!(path = %path.display(), reason, "skipping a damaged producer snapshot");
                disk.remove_file(&path)?;
            }
        }
    }
    // Kept: one per segment, for truncation. Others were taken at a stop and are outdated by the newest.
    for offset in snapshots.into_iter().chain(newer) {
        if !segments.iter().any(|segment| segment.base_offset == offset) {
            disk.remove_file(&dir.join(file_name(offset, SNAPSHOT_SUFFIX)))?;
        }
    }
    replay(&mut producers, segments, from, log_end)?;
    producers.seen_at(now);
    Ok(producers)
}

fn replay(producers: &mut ProducerStates, segments: &[Arc<Segment>], from: i64, log_end: i64) -> io::Result<()> {
    let first = segments.partition_point(|segment| segment.base_offset <= from).saturating_sub(1);
    let transactions = Transactions::of(producers);
    for segment in segments.iter().skip(first) {
        if from >= log_end {
            break;
        }
        segment.with_aborted(|aborted| aborted.cut(from))?;
        let size = segment.size();
        let start = match segment.find_offset(from, size) {
            Ok(found) => found.map_or(size, |found| found.position),
            Err(error) if is_damage(&error) => continue,
            Err(error) => return Err(error),
        };
        for found in segment.scan(start, size)? {
            match found {
                Ok(found) if found.header.base_offset >= from => {
                    let marker = if found.header.is_control() { marker_at(segment, &found)? } else { None };
                    let step = producers.update(&found.header, marker, None).and_then(|update| update.step);
                    if let Some(aborted) = step.and_then(|step| transactions.publish(&step)) {
                        segment.with_aborted(|index| index.push(aborted))?;
                    }
                }
                Ok(_) => {}
                Err(error) if is_damage(&error) => break,
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

/// The marker of a control batch on disk; a damaged one is none.
fn marker_at(segment: &Segment, found: &Found) -> io::Result<Option<EndTxnMarker>> {
    match read_batch(segment, found) {
        Ok(batch) => Ok(marker_of(&found.header, &batch.to_bytes())),
        Err(error) if is_damage(&error) => Ok(None),
        Err(error) => Err(error),
    }
}
