//! The sink task: gathers the text of values, writes it in large pieces, and makes it durable before
//! offsets are committed.

use super::{
    config::{OnMismatch, TaskSettings},
    output::{Destination, Target, Whereabouts, file_error, look, tail_of},
    recovery::{Mismatch, Present, Start, Stored, decide, newest, path_hash},
};
use crate::tail::{find, id_of};
use levada_connector_api::{
    Committed, Config, ConnectorError, ErrorKind, Problem, Result, SinkRecord, SinkTask, SinkTaskContext,
    TopicPartition,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// Bytes that are held back while the commit is awaited that changes the file.
const MOST_HELD: usize = 128 * 1024 * 1024;

type ReadConfig = fn(&Config) -> Result<TaskSettings>;

/// Appends the records of one task to its file.
pub(super) struct FileSinkTask {
    read_config: ReadConfig,
    running: Option<Running>,
}

struct Running {
    context: Arc<dyn SinkTaskContext>,
    settings: TaskSettings,
    owned: BTreeSet<TopicPartition>,
    /// What the owned partitions had committed when they came.
    came_at: BTreeMap<TopicPartition, i64>,
    target: Option<Target>,
    /// Text of whole records that are not yet written.
    buffer: Vec<u8>,
    /// Bytes taken since the last commit.
    uncommitted: u64,
    /// Why nothing may be written any more.
    failed: Option<String>,
    /// With `exactly.once`: the next offset of each partition, of the records taken and of those in the file.
    taken: BTreeMap<TopicPartition, i64>,
    written: BTreeMap<TopicPartition, i64>,
    /// The last answer of `pre_commit`.
    answered: Vec<(TopicPartition, i64)>,
    /// The file to go on in once the lines of the one that left its path are committed.
    successor: Option<(Destination, Whereabouts)>,
    /// Whether people were told that the file can't be written.
    troubled: bool,
}

impl FileSinkTask {
    /// Not started yet; `read_config` is what differs between the classes.
    pub(super) fn new(read_config: ReadConfig) -> Self {
        Self { read_config, running: None }
    }

    fn running(&mut self) -> Result<&mut Running> {
        self.running.as_mut().ok_or_else(|| ConnectorError::fatal("the task is not started"))
    }
}

impl SinkTask for FileSinkTask {
    fn start(&mut self, context: Arc<dyn SinkTaskContext>, config: Config) -> Result<()> {
        let settings = (self.read_config)(&config)?;
        let mut running = Running {
            context,
            settings,
            owned: BTreeSet::new(),
            came_at: BTreeMap::new(),
            target: None,
            buffer: Vec::new(),
            uncommitted: 0,
            failed: None,
            taken: BTreeMap::new(),
            written: BTreeMap::new(),
            answered: Vec::new(),
            successor: None,
            troubled: false,
        };
        running.check_path()?;
        self.running = Some(running);
        Ok(())
    }

    fn open(&mut self, added: &[Committed], owned: &[TopicPartition]) -> Result<()> {
        let running = self.running()?;
        running.owned = owned.iter().cloned().collect();
        running.came_at.retain(|partition, _| !added.iter().any(|added| added.partition == *partition));
        let known = added.iter().filter_map(|added| Some((added.partition.clone(), added.offset?)));
        running.came_at.extend(known);
        // With the file open already, this task's own state is newer than anything committed.
        if running.target.is_none() && !running.owned.is_empty() {
            running.target = Some(running.begin(added)?);
        }
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let running = self.running()?;
        let outcome = running.put(records);
        running.report(outcome)
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        let running = self.running()?;
        let outcome = running.pre_commit(consumed);
        running.report(outcome)
    }

    fn committed(&mut self) -> Result<()> {
        // Puts do not come between `pre_commit` and this.
        self.running()?.committed();
        Ok(())
    }

    fn close(&mut self, partitions: &[TopicPartition], _lost: bool) -> Result<()> {
        let running = self.running()?;
        for partition in partitions {
            running.owned.remove(partition);
            running.came_at.remove(partition);
            running.taken.remove(partition);
            running.written.remove(partition);
        }
        if running.owned.is_empty() {
            // The next `open` starts from what is committed then.
            (running.target, running.uncommitted, running.successor) = (None, 0, None);
            running.buffer = Vec::new();
            (running.taken, running.written) = (BTreeMap::new(), BTreeMap::new());
        } else if running.settings.exactly_once && running.uncommitted > 0 {
            running.failed = Some(
                "some of the task's partitions went to another member before their lines were committed, and those \
                 lines are interleaved with others; restart the task, it starts from what was committed last"
                    .to_owned(),
            );
        }
        Ok(())
    }

    fn commit_interval(&self) -> Option<Duration> {
        Some(Duration::from_secs(1))
    }

    fn is_movable(&self) -> bool {
        true
    }

    fn suspend(&mut self) {
        if let Some(running) = &mut self.running {
            running.buffer.shrink_to_fit();
        }
    }

    fn stop(&mut self) {
        self.running = None;
    }

    fn version(&self) -> String {
        crate::VERSION.to_owned()
    }
}

/// Appends a line for each record.
pub(super) fn write_lines(records: &[SinkRecord], out: &mut Vec<u8>) {
    for record in records {
        record.value.write_text(record.value_schema.as_deref(), out);
        out.push(b'\n');
    }
}

impl Running {
    fn path(&self) -> Option<PathBuf> {
        self.settings.path.as_ref().map(PathBuf::from)
    }

    /// Tells early what would fail later; makes the file unless a commit may know more of it.
    fn check_path(&mut self) -> Result<()> {
        let Some(path) = self.path() else { return Ok(()) };
        let key = self.settings.key;
        if look(key, &path)?.is_some() || !self.settings.exactly_once {
            Destination::open(key, &path, false, None)?;
        }
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        self.check()?;
        // An earlier write may have failed: first make room, so that memory stays bounded (invariant 9).
        self.write_if(self.settings.buffer_bytes)?;
        let before = self.buffer.len();
        write_lines(records, &mut self.buffer);
        let more = (self.buffer.len() - before) as u64;
        let taken = self.settings.exactly_once.then(|| self.take(records));
        if let Err(error) = self.write_if(self.settings.buffer_bytes) {
            // These records come again, those before them do not.
            self.buffer.truncate(before);
            self.taken = taken.unwrap_or_default();
            return Err(error);
        }
        self.count(more);
        Ok(())
    }

    /// Notes the offsets behind the records and gives those from before.
    fn take(&mut self, records: &[SinkRecord]) -> BTreeMap<TopicPartition, i64> {
        let before = self.taken.clone();
        let of_one = |one: &SinkRecord, other: &SinkRecord| {
            one.partition == other.partition && one.original_topic() == other.original_topic()
        };
        for run in records.chunk_by(of_one) {
            if let Some(last) = run.last() {
                let topic = Arc::clone(last.original_topic());
                self.taken.insert(TopicPartition { topic, partition: last.partition }, last.offset + 1);
            }
        }
        before
    }

    fn pre_commit(&mut self, consumed: &[(TopicPartition, i64)]) -> Result<Vec<(TopicPartition, i64, String)>> {
        self.check()?;
        if let Some(answer) = self.leave()? {
            return Ok(answer);
        }
        self.write_if(1)?;
        // Grown for the batches since the last commit; a task at rest needs none.
        self.buffer = Vec::new();
        let metadata = self.sync()?;
        let mut offsets = self.idle(consumed, &metadata);
        offsets.extend(consumed.iter().cloned());
        self.answered.clone_from(&offsets);
        Ok(offsets.into_iter().map(|(partition, offset)| (partition, offset, metadata.clone())).collect())
    }

    /// Where the file that is written exactly once left its path, its lines are committed first, with the mark of the file
    /// to go on in; only behind that commit does the new one get any. So a crash finds one file with uncommitted lines at
    /// most, and the mark of that one.
    fn leave(&mut self) -> Result<Option<Vec<(TopicPartition, i64, String)>>> {
        self.successor = None;
        let Some((file, whereabouts)) = self.target.as_ref().map(Target::left).transpose()?.flatten() else {
            return Ok(None);
        };
        let successor = file.successor()?;
        self.sync()?;
        let mut offsets = self.came_at.clone();
        offsets.extend(self.written.clone());
        offsets.retain(|partition, _| self.owned.contains(partition));
        if offsets.is_empty() {
            // Nothing was ever committed, and nothing written: there is no mark that could mislead.
            self.go_on_in(successor, whereabouts);
            return Ok(None);
        }
        let metadata = successor.mark()?.map(|mark| mark.to_string()).unwrap_or_default();
        self.successor = Some((successor, whereabouts));
        self.answered = offsets.into_iter().collect();
        let answer = self.answered.iter().cloned();
        Ok(Some(answer.map(|(partition, offset)| (partition, offset, metadata.clone())).collect()))
    }

    fn go_on_in(&mut self, successor: Destination, whereabouts: Whereabouts) {
        self.tell_of(whereabouts);
        self.target = Some(Target::File(successor));
    }

    /// Says that lines go to another file than before.
    fn tell_of(&self, whereabouts: Whereabouts) {
        let path = self.settings.path.as_deref().unwrap_or_default();
        let what = match whereabouts {
            Whereabouts::Here => return,
            Whereabouts::Moved => "was moved away",
            Whereabouts::Deleted => "was deleted",
        };
        self.context.warn(&format!("{path} {what} while it was written to: continuing in a new file at that path"));
    }

    fn committed(&mut self) {
        self.came_at.extend(std::mem::take(&mut self.answered));
        self.uncommitted = 0;
        if let Some((successor, whereabouts)) = self.successor.take() {
            self.go_on_in(successor, whereabouts);
            // What was taken since the file left its path still waits.
            self.uncommitted = self.buffer.len() as u64;
            self.context.request_commit();
        }
    }

    /// Keeps the task's health true: a file that can't be written fails no task, since it may be writable again.
    fn report<T>(&mut self, outcome: Result<T>) -> Result<T> {
        match &outcome {
            Err(error) if error.kind == ErrorKind::Retriable => {
                self.context.set_problems(vec![Problem::stalled(error.message.clone())]);
                self.troubled = true;
            }
            Ok(_) if self.troubled => {
                self.context.set_problems(Vec::new());
                self.troubled = false;
            }
            _ => {}
        }
        outcome
    }

    /// Opens the target where the committed offsets say.
    fn begin(&self, added: &[Committed]) -> Result<Target> {
        let Some(path) = self.path() else { return Ok(Target::Standard(Box::new(io::stdout()))) };
        let key = self.settings.key;
        if !self.settings.exactly_once {
            return Destination::open(key, &path, false, None).map(Target::File);
        }
        let stored: Vec<Stored> = added.iter().map(Stored::of).collect();
        let present = look(key, &path)?;
        let shown = path.display();
        let decided = decide(&stored, path_hash(&path.to_string_lossy()), present, |len| tail_of(&path, len));
        let decided = decided.map_err(|error| {
            ConnectorError::retriable(format!("`{key}` names {shown}, which can't be read: {error}"))
        })?;
        let cut_to = match decided {
            Ok(Start::Append) => None,
            Ok(Start::Cut(len)) => {
                let over = present.map_or(0, |present| present.len - len);
                if over > 0 {
                    let text = format!(
                        "{shown}: truncated {over} bytes that no committed offset covers; they are written again"
                    );
                    self.context.warn(&text);
                }
                Some(len)
            }
            Err(Mismatch::Gone(_) | Mismatch::OtherFile { .. }) if self.end_moved_file(&stored, &path)? => None,
            Err(mismatch) if self.settings.on_mismatch == OnMismatch::Append => {
                self.context
                    .warn(&format!("`{key}` names {shown}: {mismatch}; appending to it anyway, as `on.mismatch` says"));
                None
            }
            Err(mismatch) => {
                return Err(ConnectorError::data(format!(
                    "`{key}` names {shown}: {mismatch}. Nothing was changed. Put the right file back, or set \
                     `on.mismatch` to append once, or stop the connector and reset its offsets to write everything \
                     again"
                )));
            }
        };
        Destination::open(key, &path, true, cut_to).map(Target::File)
    }

    /// Looks for the file of the committed offsets under another name in the same directory, as a rotation leaves it, and
    /// cuts what no offset covers. True when it is there, whole: then a new file at the path goes on where it ends.
    fn end_moved_file(&self, stored: &[Stored], path: &Path) -> Result<bool> {
        let hash = path_hash(&path.to_string_lossy());
        let Some(mark) = newest(stored, hash) else { return Ok(false) };
        let fail = |error: io::Error| file_error(self.settings.key, path, &error);
        let Some((moved, file)) = find(path, mark.id).map_err(fail)? else { return Ok(false) };
        let metadata = file.metadata().map_err(fail)?;
        let present = Present { id: id_of(&metadata), len: metadata.len() };
        let decided = decide(stored, hash, Some(present), |len| tail_of(&moved, len)).map_err(fail)?;
        let Ok(Start::Cut(len)) = decided else { return Ok(false) };
        let over = present.len - len;
        if over > 0 {
            Destination::open(self.settings.key, &moved, true, Some(len))?.sync()?;
        }
        self.context.warn(&format!(
            "{} was moved to {}: continuing in a new file at that path{}",
            path.display(),
            moved.display(),
            if over > 0 {
                format!("; truncated {over} bytes that no committed offset covers, they are written again")
            } else {
                String::new()
            }
        ));
        Ok(true)
    }

    fn check(&self) -> Result<()> {
        match &self.failed {
            Some(text) => Err(ConnectorError::fatal(text.clone())),
            None => Ok(()),
        }
    }

    /// Writes the buffer when it holds at least so many bytes.
    fn write_if(&mut self, least: usize) -> Result<()> {
        if self.buffer.len() < least {
            return Ok(());
        }
        if self.target.is_none() {
            self.target = Some(self.begin(&[])?);
        }
        let Some(target) = &mut self.target else { return Ok(()) };
        if self.buffer.len() < MOST_HELD && target.left()?.is_some() {
            // The file left its path: the next commit says where to go on.
            self.context.request_commit();
            return Ok(());
        }
        let whereabouts = target.write(&self.buffer)?;
        self.tell_of(whereabouts);
        self.buffer.clear();
        self.written.clone_from(&self.taken);
        Ok(())
    }

    /// Owned partitions of which nothing was consumed, with what they have committed. They get the new mark too: an
    /// old one would speak of a file that is no longer there, or be taken for the newest.
    fn idle(&self, consumed: &[(TopicPartition, i64)], mark: &str) -> Vec<(TopicPartition, i64)> {
        if !self.settings.exactly_once || mark.is_empty() {
            return Vec::new();
        }
        let idle = |partition: &TopicPartition| consumed.iter().all(|(consumed, _)| consumed != partition);
        self.came_at
            .iter()
            .filter(|(partition, _)| self.owned.contains(*partition) && idle(partition))
            .map(|(partition, offset)| (partition.clone(), *offset))
            .collect()
    }

    fn sync(&mut self) -> Result<String> {
        let Some(target) = &mut self.target else { return Ok(String::new()) };
        target.sync()?;
        Ok(target.mark()?.map(|mark| mark.to_string()).unwrap_or_default())
    }

    /// Counts what was taken and asks for a commit when there is much of it.
    fn count(&mut self, more: u64) {
        let limit = self.settings.commit_bytes;
        let was_below = self.uncommitted < limit;
        self.uncommitted += more;
        if was_below && self.uncommitted >= limit {
            self.context.request_commit();
        }
    }
}
