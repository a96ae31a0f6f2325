//! The offset checkpoints of a log directory: reading them at start, writing those that changed.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use levada_env::process::is_out_of_descriptors;
use levada_env::{Disk, Env};
use parking_lot::Mutex;

use crate::checkpoint::{
    self, CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, Offsets, RECOVERY_POINT_FILE, SYNCED_FILE,
};
use crate::checkpointed::Checkpointed;
use crate::contents::{self, CONTENTS_FILE, Contents, ExpectedRange};
use crate::error::{LogError, OpenError};
use crate::log_dir::{CheckpointScope, LogDir};
use crate::partition_log::PartitionLog;
use crate::partition_table::PartitionTable;
use crate::synced_ends;
use crate::topic_partition::TopicPartition;

/// All offset checkpoint files.
pub(super) const ALL: [&str; 5] = [RECOVERY_POINT_FILE, LOG_START_FILE, HIGH_WATERMARK_FILE, CLEANER_FILE, SYNCED_FILE];

/// The checkpoint files of one log directory.
pub(super) struct DirCheckpoints {
    clean: bool,
    certain: bool,
    /// The files that exist and are readable.
    found: Vec<&'static str>,
    recovery_points: Offsets,
    log_starts: Offsets,
    high_watermarks: Offsets,
    cleaned: Offsets,
    synced: synced_ends::Found,
    contents: Contents,
}

impl DirCheckpoints {
    /// A damaged file is treated as missing, and recovery then verifies everything.
    pub(super) fn read(disk: &dyn Disk, log_dir: &LogDir, clean: bool) -> Result<Self, OpenError> {
        let (path, mut found) = (log_dir.path(), Vec::new());
        let mut read = |name: &'static str| {
            let path = path.join(name);
            match checkpoint::read_offsets(disk, &path) {
                Ok(offsets) => {
                    found.extend(disk.exists(&path).then_some(name));
                    Ok(offsets)
                }
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    tracing::warn!(path = %path.display(), %error, "unreadable checkpoint, verifying everything it covers");
                    Ok(Offsets::new())
                }
                Err(error) => Err(OpenError::io("read", &path)(error)),
            }
        };
        let recovery_points = read(RECOVERY_POINT_FILE)?;
        let (log_starts, high_watermarks) = (read(LOG_START_FILE)?, read(HIGH_WATERMARK_FILE)?);
        let cleaned = read(CLEANER_FILE)?;
        let mut synced = log_dir.synced_ends.lock().load().map_err(OpenError::io("read", &path.join(SYNCED_FILE)))?;
        let contents = contents::read_contents(disk, path).map_err(OpenError::io("read", &path.join(CONTENTS_FILE)))?;
        // The file is written when the directory is created, so a missing one was lost.
        let certain = found.contains(&RECOVERY_POINT_FILE);
        if clean && certain {
            // An earlier release may have truncated or deleted logs since, without a change of that file.
            synced.ends.retain(|partition, range| recovery_points.get(partition) >= Some(&range.end));
        }
        Ok(Self {
            clean: clean && certain,
            certain,
            found,
            recovery_points,
            log_starts,
            high_watermarks,
            cleaned,
            synced,
            contents,
        })
    }

    /// The expected contents of the partitions.
    pub(super) fn expected(&self) -> Contents {
        let mut expected = self.contents.clone();
        for (partition, synced) in &self.synced.ends {
            let held = expected.get(partition).filter(|held| held.topic_id == synced.topic_id);
            let range = held.map_or(*synced, |held| ExpectedRange { end: held.end.max(synced.end), ..*held });
            expected.insert(partition.clone(), range);
        }
        expected
    }

    /// The offsets in each checkpoint file that was found, by file name.
    fn as_written(&self) -> BTreeMap<&'static str, Offsets> {
        let files = [
            (RECOVERY_POINT_FILE, &self.recovery_points),
            (LOG_START_FILE, &self.log_starts),
            (HIGH_WATERMARK_FILE, &self.high_watermarks),
            (CLEANER_FILE, &self.cleaned),
        ];
        let found = files.into_iter().filter(|(file, _)| self.found.contains(file));
        found.map(|(file, offsets)| (file, offsets.clone())).collect()
    }

    pub(super) fn of(&self, partition: &TopicPartition) -> Checkpointed {
        let offset = |offsets: &Offsets| offsets.get(partition).copied().unwrap_or(0).max(0);
        let synced_end = self.synced.ends.get(partition).map_or(0, |range| range.end);
        Checkpointed {
            clean: self.clean,
            certain: self.certain,
            recovery_point: offset(&self.recovery_points),
            log_start_offset: offset(&self.log_starts),
            high_watermark: offset(&self.high_watermarks),
            cleaned_to: offset(&self.cleaned),
            synced_end,
            exact_synced_end: self.synced.is_exact.then_some(synced_end),
            lacks_log_start: !self.found.contains(&LOG_START_FILE),
            held: self.contents.get(partition).copied(),
        }
    }
}

/// Writes the checkpoints of one log directory, and remembers the partitions in them that have no open log.
#[derive(Debug)]
pub(super) struct Checkpointer {
    log_dir: Arc<LogDir>,
    partitions: Arc<PartitionTable>,
    env: Env,
    /// The last written content of the offset checkpoints, so that unchanged files are not rewritten.
    written: Mutex<BTreeMap<&'static str, Offsets>>,
    /// The last written content of the contents checkpoint.
    contents: Mutex<Contents>,
    /// Expected partitions that have no directory. The replica layer decides whether their topics still exist.
    absent: Mutex<Contents>,
    /// Partitions that could not be opened. Each use of one tries again.
    unreadable: Mutex<BTreeMap<TopicPartition, Checkpointed>>,
}

impl Checkpointer {
    pub(super) fn new(log_dir: &Arc<LogDir>, partitions: &Arc<PartitionTable>, env: Env) -> Self {
        Self {
            log_dir: Arc::clone(log_dir),
            partitions: Arc::clone(partitions),
            env,
            written: Mutex::default(),
            contents: Mutex::default(),
            absent: Mutex::default(),
            unreadable: Mutex::default(),
        }
    }

    /// Records what the files held at startup.
    pub(super) fn start_from(&self, found: &DirCheckpoints) {
        *self.written.lock() = found.as_written();
        self.contents.lock().clone_from(&found.contents);
    }

    pub(super) fn set_absent(&self, absent: Contents) {
        *self.absent.lock() = absent;
    }

    pub(super) fn absent(&self, partition: &TopicPartition) -> Option<ExpectedRange> {
        self.absent.lock().get(partition).copied()
    }

    pub(super) fn remove_absent(&self, partition: &TopicPartition) {
        self.absent.lock().remove(partition);
    }

    /// Keeps the absent partitions that `keep` accepts, and returns them.
    pub(super) fn retain_absent(&self, keep: impl Fn(&TopicPartition, &ExpectedRange) -> bool) -> Vec<TopicPartition> {
        let mut absent = self.absent.lock();
        absent.retain(|partition, held| keep(partition, held));
        absent.keys().cloned().collect()
    }

    pub(super) fn add_unreadable(&self, partition: TopicPartition, known: Checkpointed) {
        self.unreadable.lock().insert(partition, known);
    }

    pub(super) fn unreadable(&self, partition: &TopicPartition) -> Option<Checkpointed> {
        self.unreadable.lock().get(partition).copied()
    }

    pub(super) fn remove_unreadable(&self, partition: &TopicPartition) {
        self.unreadable.lock().remove(partition);
    }

    /// Writes those of `files` that changed. Runs on a disk thread.
    pub(super) fn write_all(&self, files: &[&'static str]) {
        if self.log_dir.offline_cause().is_some() {
            return;
        }
        let contents = files.contains(&RECOVERY_POINT_FILE).then_some(CONTENTS_FILE);
        for file in files.iter().copied().chain(contents) {
            if let Err(error) = self.write(file) {
                self.write_failed(file, &error);
            }
        }
    }

    fn write_failed(&self, file: &str, error: &io::Error) {
        if LogError::is_full(error) {
            if self.log_dir.admits_full_warning() {
                tracing::warn!(file, %error, "the disk is full, so a checkpoint can't be written; keeping the old one");
            }
        } else if is_out_of_descriptors(error) {
            tracing::warn!(file, %error, "a checkpoint can't be written, keeping the old one");
        } else {
            self.log_dir.fail("writing a checkpoint", error);
        }
    }

    /// Writes the checkpoints that `scope` needs. Runs on a disk thread.
    pub(super) fn write_for(&self, scope: CheckpointScope<'_>) {
        const FILES: [&str; 3] = [RECOVERY_POINT_FILE, LOG_START_FILE, SYNCED_FILE];
        let CheckpointScope::Truncated(partition, end) = scope else { return self.write_all(&FILES) };
        if self.log_dir.offline_cause().is_some() {
            return;
        }
        for file in FILES {
            self.lower(file, partition, end).unwrap_or_else(|error| self.write_failed(file, &error));
        }
        self.lower_contents(partition, end).unwrap_or_else(|error| self.write_failed(CONTENTS_FILE, &error));
    }

    /// Lowers the entry of a truncated partition to `end`, if it is higher.
    ///
    /// The file lists every partition, and a failover truncates many, usually by records that are too new to be in it.
    /// The other entries stay as they are. If they were updated, each further truncation would have to rewrite the file.
    fn lower(&self, file: &'static str, partition: &TopicPartition, end: i64) -> io::Result<()> {
        // The lock waits for a checkpoint in progress, which may have read the offsets before the truncation.
        let mut written = self.written.lock();
        if file == SYNCED_FILE {
            let was_higher = self.log_dir.synced_ends.lock().lower(partition, end)?;
            return if was_higher { self.log_dir.synced_ends.sync() } else { Ok(()) };
        }
        let log = self.partitions.get(partition).filter(|_| file == RECOVERY_POINT_FILE);
        log.as_ref().map_or(Ok(()), |log| log.parts.epochs.flush())?;
        let Some(offsets) = written.get_mut(file).filter(|offsets| offsets.get(partition) > Some(&end)) else {
            return Ok(());
        };
        let mut lowered = offsets.clone();
        lowered.insert(partition.clone(), end);
        checkpoint::write_offsets(&*self.env.disk, &self.log_dir.path().join(file), &lowered)?;
        *offsets = lowered;
        if let Some(log) = log {
            log.parts.offsets.set_checkpointed(end);
        }
        Ok(())
    }

    /// Like [`Self::lower`], for the contents checkpoint.
    fn lower_contents(&self, partition: &TopicPartition, end: i64) -> io::Result<()> {
        let mut written = self.contents.lock();
        let Some(held) = written.get(partition).copied().filter(|held| held.end > end) else { return Ok(()) };
        let mut lowered = written.clone();
        lowered.insert(partition.clone(), ExpectedRange { start: held.start.min(end), end, ..held });
        lowered.retain(|_, held| held.end > 0);
        contents::write_contents(&*self.env.disk, self.log_dir.path(), &lowered)?;
        *written = lowered;
        Ok(())
    }

    /// Writes the contents checkpoint if it changed.
    fn write_contents(&self) -> io::Result<()> {
        let mut written = self.contents.lock();
        let logs = self.partitions.in_dir(&self.log_dir);
        // An empty log has nothing to lose.
        let held =
            logs.iter().map(|log| (log.topic_partition().clone(), held_by(log))).filter(|(_, held)| held.end > 0);
        let mut contents = self.absent.lock().clone();
        let unreadable = self.unreadable.lock();
        contents.extend(unreadable.iter().filter_map(|(partition, known)| Some((partition.clone(), known.held?))));
        drop(unreadable);
        contents.extend(held);
        if *written == contents {
            return Ok(());
        }
        contents::write_contents(&*self.env.disk, self.log_dir.path(), &contents)?;
        *written = contents;
        Ok(())
    }

    /// Adjusts the synced end offsets to the logs that were recovered, restarted or deleted, and makes them durable.
    fn write_synced_ends(&self) -> io::Result<()> {
        let (_written, ends) = (self.written.lock(), &self.log_dir.synced_ends);
        let listed = ends.lock().partitions();
        for partition in listed.iter().filter(|it| self.absent(it).is_none() && self.unreadable(it).is_none()) {
            // Locked for each partition, because acknowledgements wait for this lock.
            let mut slots = ends.lock();
            let log = self.partitions.get(partition).filter(|log| Arc::ptr_eq(log.log_dir(), &self.log_dir));
            slots.lower(partition, log.map_or(0, |log| log.recovery_point()))?;
        }
        for log in self.partitions.in_dir(&self.log_dir) {
            ends.lock().raise(log.topic_partition(), log.topic_id(), log.recovery_point())?;
        }
        ends.sync()
    }

    /// Writes one checkpoint file if it changed.
    pub(super) fn write(&self, file: &'static str) -> io::Result<()> {
        if file == CONTENTS_FILE {
            return self.write_contents();
        }
        if file == SYNCED_FILE {
            return self.write_synced_ends();
        }
        // Lock before listing the logs: an earlier write must not bring back a log that was deleted since.
        let mut written = self.written.lock();
        let logs = self.partitions.in_dir(&self.log_dir);

        let mut offsets: Offsets =
            logs.iter().filter_map(|log| Some((log.topic_partition().clone(), offset_for(file, log)?))).collect();
        // Keep the entries of logs that cannot be opened at the moment.
        let known = |partition: &TopicPartition| written.get(file)?.get(partition).copied();
        let unreadable = self.unreadable.lock();
        offsets.extend(unreadable.keys().filter_map(|partition| Some((partition.clone(), known(partition)?))));
        drop(unreadable);
        if written.get(file) == Some(&offsets) {
            return Ok(());
        }
        if file == RECOVERY_POINT_FILE {
            // Flush the leader epochs first, because recovery rebuilds epochs only from batches past the recovery
            // point.
            for log in &logs {
                log.parts.epochs.flush()?;
            }
        }
        checkpoint::write_offsets(&*self.env.disk, &self.log_dir.path().join(file), &offsets)?;
        if file == RECOVERY_POINT_FILE {
            for log in &logs {
                if let Some(offset) = offsets.get(log.topic_partition()) {
                    log.parts.offsets.set_checkpointed(*offset);
                }
            }
        }
        written.insert(file, offsets);
        Ok(())
    }

    /// Removes a deleted partition of this name from the checkpoint files, so that its offsets are never applied to the
    /// new one.
    pub(super) fn forget_deleted(&self, partition: &TopicPartition) -> Result<(), LogError> {
        for file in ALL {
            let listed = self.written.lock().get(file).is_some_and(|offsets| offsets.contains_key(partition));
            if listed && let Err(error) = self.write(file) {
                return Err(self.log_dir.write_failed("writing a checkpoint", &error));
            }
        }
        self.lower(SYNCED_FILE, partition, 0).map_err(|error| self.log_dir.write_failed("writing a checkpoint", &error))
    }
}

fn offset_for(file: &str, log: &PartitionLog) -> Option<i64> {
    match file {
        RECOVERY_POINT_FILE => Some(log.recovery_point()),
        HIGH_WATERMARK_FILE => Some(log.high_watermark()),
        CLEANER_FILE => Some(log.parts.cleaner.cleaned_to()).filter(|offset| *offset > 0),
        _ => {
            let first = log.parts.segments.all().first().map_or(0, |segment| segment.base_offset);
            Some(log.local_start_offset()).filter(|start| *start > first)
        }
    }
}

fn held_by(log: &PartitionLog) -> ExpectedRange {
    let end = log.recovery_point();
    ExpectedRange { topic_id: log.topic_id(), start: log.local_start_offset().min(end), end }
}
