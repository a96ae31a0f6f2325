//! One file, whatever its current path: its read position, and reading from there.

use super::{
    copies::{Likeness, Original, Trail, all_of},
    discovery::Facts,
    identity::{FileId, Fingerprint, HEAD, Progress, TAIL},
    input::{Behind, HOLE, Input, Kind, id_of, open},
    rotation::{Held, Phase},
};
use crate::text::{
    BUFFER, Block, Buffers, Damage, Encoding, LineError, LineRules, LongLines, find_line_end, last_line_end,
};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

/// Smallest read.
const LEAST: usize = 4 * 1024;

/// Why reading failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    /// The system's cause.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The content's.
    #[error(transparent)]
    Line(#[from] LineError),
}

/// A file.
pub(super) struct TrackedFile {
    /// Device and inode.
    pub id: FileId,
    /// Whether it is at its path.
    pub phase: Phase,
    /// Size up to which everything has been looked at.
    pub seen: u64,
    /// Time at which `seen` last moved.
    pub quiet_since: Duration,
    /// Last change of the content that was looked at.
    pub modified: (i64, i64),
    /// Its rest is given out even without a line end, then it is done with.
    pub finishing: bool,
    /// Its rest is given out even without a line end, once.
    pub flushing: bool,
    /// Turn in which it was last used.
    pub used: u64,
    /// Lines that were read but not yet given out.
    pub block: Option<Block>,
    progress: Progress,
    unpack: bool,
    input: Option<Input>,
    kind: Kind,
    /// Whether a compressed file was last seen to end in the middle.
    pub torn: bool,
    /// Whether a read found other bytes before the position than were read: the next look must compare.
    pub changed: bool,
    /// The first bytes found that are no text of the file's encoding, as a text for people.
    pub damage: Option<String>,
    /// The first bytes, [`HEAD`] at most: kept while the file is open.
    first: Vec<u8>,
    /// Length of the hole at its start.
    hole: u64,
    trail: Trail,
    /// Encoding that the file's byte order mark names.
    marked: Option<Encoding>,
    /// Whether the start was long enough to look for the mark.
    looked_for_mark: bool,
    /// Where to look on for the end of a line to truncate.
    scanned: u64,
}

impl TrackedFile {
    /// A file, read up to `progress`.
    pub(super) fn new(id: FileId, progress: Progress, unpack: bool) -> Self {
        Self {
            id,
            phase: Phase::Following,
            seen: 0,
            quiet_since: Duration::ZERO,
            modified: (0, 0),
            finishing: false,
            flushing: false,
            used: 0,
            block: None,
            progress: Progress { id: Some(id), ..progress },
            unpack,
            input: None,
            kind: Kind::Plain,
            torn: false,
            changed: false,
            damage: None,
            first: Vec::new(),
            hole: 0,
            trail: Trail::default(),
            marked: None,
            looked_for_mark: false,
            scanned: 0,
        }
    }

    /// How far it is read.
    pub(super) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Whether a handle is held.
    pub(crate) fn is_open(&self) -> bool {
        self.input.is_some()
    }

    /// The file as one that others may be copies of.
    pub(crate) fn original(&self) -> Original {
        Original {
            progress: self.progress.clone(),
            first: self.first.clone(),
            hole: self.hole,
            trail: self.trail.clone(),
        }
    }

    /// Closes the handle.
    pub(super) fn close(&mut self) {
        self.input = None;
        self.first = Vec::new();
        self.trail.clear();
    }

    /// Takes an open handle.
    pub(crate) fn attach(&mut self, mut input: Input) -> io::Result<()> {
        self.kind = input.kind()?;
        self.take(input);
        Ok(())
    }

    fn take(&mut self, mut input: Input) {
        let head = self.progress.head;
        if head.len > 0
            && let Ok(Some(first)) = input.bytes(0, head.len)
            && Fingerprint::of(&first) == head
        {
            if self.hole == 0 && first.starts_with(HOLE) {
                self.hole = input.behind_hole().ok().flatten().unwrap_or(0);
            }
            self.first = first;
        }
        self.input = Some(input);
    }

    /// The rules for this file: a byte order mark says more of its encoding than the configuration.
    pub(super) fn rules(&mut self, declared: &LineRules) -> LineRules {
        if !self.looked_for_mark
            && let Some(input) = &mut self.input
        {
            let start = if self.first.len() >= 3 { self.first.clone() } else { input.first().unwrap_or_default() };
            self.marked = Encoding::of_mark(&start);
            self.looked_for_mark = self.marked.is_some() || start.len() >= 3;
        }
        LineRules { encoding: self.marked.unwrap_or(declared.encoding), ..*declared }
    }

    /// Opens the file at `path`, or under whatever name in the same directory it has now. False when
    /// it is not to be found.
    pub(super) fn open(&mut self, path: &Path) -> io::Result<bool> {
        if self.input.is_none()
            && let Some((_, file)) = find(path, self.id)?
        {
            self.take(Input::new(file, self.unpack));
        }
        Ok(self.input.is_some())
    }

    /// The facts that rotation is decided by. `at_path` is what the path leads to.
    pub(super) fn held(&mut self, path: &Path, at_path: Option<&Facts>) -> io::Result<Held> {
        let here = at_path.filter(|facts| facts.id == self.id);
        if here.is_none() {
            self.open(path)?;
        }
        let now = match &self.input {
            Some(input) => Some(input.metadata().map(|metadata| (metadata.len(), metadata.nlink()))?),
            None => here.map(|facts| (facts.size, 1)),
        };
        // Sizes and positions of a packed file are not of one kind: it is looked at when it changes.
        if let Some(input) = &mut self.input {
            self.kind = input.kind()?;
        }
        let position = if self.kind == Kind::Plain { self.progress.position } else { 0 };
        Ok(Held { id: self.id, position, seen: self.seen, now })
    }

    /// Whether this file has unread lines and now begins as `copy` does. [`TrackedFile::original`] can't tell that while nothing is
    /// read, or while the last read was before the file was emptied.
    pub(crate) fn is_about_to_give(&self, copy: &mut Input) -> io::Result<bool> {
        let Some(own) = self.input.as_ref().filter(|_| self.kind == Kind::Plain && !self.is_at_end()) else {
            return Ok(false);
        };
        let len = usize::try_from(own.metadata()?.len()).unwrap_or(HEAD).min(HEAD);
        let Some(first) = own.plain_bytes(0, len)? else { return Ok(false) };
        let hole = if first.starts_with(HOLE) { own.behind_plain_hole()?.unwrap_or(0) } else { 0 };
        let progress = Progress { head: Fingerprint::of(&first), ..Progress::default() };
        Ok(Original { progress, first, hole, trail: Trail::default() }.begins_as(copy)? != Likeness::Different)
    }

    /// Whether all that `copy` has was read here: it ends before the position, with the same bytes.
    pub(super) fn holds(&self, copy: &mut Input) -> io::Result<bool> {
        let Some(own) = self.input.as_ref().filter(|_| self.kind == Kind::Plain) else { return Ok(false) };
        let len = copy.len()?;
        if len == 0 || len > self.progress.position {
            return Ok(false);
        }
        let tail = usize::try_from(len).unwrap_or(HEAD).min(HEAD);
        let at = len - tail as u64;
        Ok(copy.bytes(at, tail)? == own.plain_bytes(at, tail)?)
    }

    /// Where all of `copy` ends in this file, if this one was deleted and `copy` holds the same: then lines up to there can
    /// come from either, and only the copy is there after a stop.
    pub(crate) fn is_survived_by(&self, copy: &mut Input) -> io::Result<Option<Progress>> {
        let Some(own) = self.input.as_ref().filter(|_| self.kind == Kind::Plain) else { return Ok(None) };
        let metadata = own.metadata()?;
        if metadata.nlink() > 0 {
            return Ok(None);
        }
        let first = copy.first()?;
        if first.is_empty() || own.plain_bytes(0, first.len())? != Some(first) {
            return Ok(None);
        }
        let whole = all_of(copy)?;
        // A plain copy may still grow, and half a line at its end waits there: it must be whole, and all of it read here.
        let is_done = whole.position == metadata.len() && whole.position == self.progress.position;
        if copy.kind()? == Kind::Plain && !is_done {
            return Ok(None);
        }
        let tail = own.plain_bytes(whole.position - whole.tail.len as u64, whole.tail.len)?;
        Ok(tail.is_some_and(|tail| Fingerprint::of(&tail) == whole.tail).then_some(whole))
    }

    /// Leaves what is before `progress` to a copy, and goes on there.
    pub(crate) fn pass_to(&mut self, progress: Progress) {
        (self.seen, self.scanned, self.block) = (progress.position, 0, None);
        self.progress = Progress { id: Some(self.id), ..progress };
        if let Some(input) = self.input.take() {
            self.take(input);
        }
    }

    /// Whether all there is was looked at.
    pub(crate) fn is_at_end(&self) -> bool {
        let size = self.input.as_ref().and_then(|input| input.metadata().ok()).map(|metadata| metadata.len());
        self.block.is_none() && size.is_none_or(|size| size == self.seen)
    }

    /// Whether half a line waits for its end.
    pub(crate) fn has_rest(&self) -> bool {
        self.rest() > 0
    }

    /// Bytes of half a line that waits for its end.
    pub(super) fn rest(&self) -> u64 {
        if self.kind == Kind::Plain { self.seen.saturating_sub(self.progress.position) } else { 0 }
    }

    /// Whether a file of that size can hold what was read; of a compressed one it is not known.
    pub(crate) fn has_all_that_was_read(&self, size: u64) -> bool {
        self.kind != Kind::Plain || size >= self.progress.position
    }

    /// Whether the content is still what was read, as far as it was.
    pub(crate) fn is_unchanged(&mut self) -> io::Result<bool> {
        let Some(input) = &mut self.input else { return Ok(true) };
        // What a compressed file's decoder knows is from before the change.
        input.restart(self.unpack);
        fits(input, &self.progress)
    }

    /// Starts again at 0.
    pub(super) fn restart(&mut self) {
        self.kind = Kind::Plain;
        self.progress = Progress { id: Some(self.id), ..Progress::default() };
        (self.seen, self.scanned, self.hole, self.block) = (0, 0, 0, None);
        (self.changed, self.damage, self.marked, self.looked_for_mark) = (false, None, None, false);
        self.first.clear();
        self.trail.clear();
        if let Some(input) = &mut self.input {
            input.restart(self.unpack);
        }
    }

    /// Says that `block` gave out lines: the progress is now where it is.
    pub(crate) fn advance(&mut self, part: u32) {
        let Some(block) = &self.block else { return };
        self.trail.begin(self.progress.position, block.given_out(self.progress.position).unwrap_or_default());
        self.progress.position = block.position();
        self.progress.part = part;
        self.progress.tail = Fingerprint::of(block.behind(TAIL));
        self.scanned = 0;
        let known = self.first.len().max(self.progress.head.len);
        if known < HEAD && self.progress.position > known as u64 {
            let most = HEAD.min(usize::try_from(self.progress.position).unwrap_or(HEAD));
            // From what was read, not from the file: that may be another one by now.
            match block.given_out(known as u64) {
                Some(bytes) if self.first.len() == known => {
                    self.first.extend_from_slice(bytes.get(..bytes.len().min(most - known)).unwrap_or_default());
                }
                _ => self.first = self.input.as_mut().and_then(|input| input.bytes(0, most).ok()?).unwrap_or_default(),
            }
            if !self.first.is_empty() {
                self.progress.head = Fingerprint::of(&self.first);
            }
        }
        if self.progress.tail.len > 0 {
            self.trail.push(self.progress.position, self.progress.tail);
        }
    }

    /// The first bytes that are no text of the encoding, once for a file.
    pub(crate) fn new_damage(&mut self) -> Option<String> {
        let damage = self.block.as_mut()?.take_damage()?;
        if self.damage.is_some() {
            return None;
        }
        let Damage { line_at, at, encoding, likely } = damage;
        let line = match self.input.as_mut().map(|input| input.lines_before(line_at)) {
            Some(Ok(Some(lines))) => format!("line {} (byte {at})", lines + 1),
            _ => format!("byte {at}"),
        };
        let text = match likely {
            Some(likely) => format!(
                "{line} is not valid text in {}; it is likely to be in {likely}: set `encoding` to what the file is \
                 in, or what can't be read becomes U+FFFD",
                encoding.name()
            ),
            None => format!("{line} is binary, not text: leave the file out, or what can't be read becomes U+FFFD"),
        };
        self.damage = Some(text.clone());
        Some(text)
    }

    /// Ends the block: all its lines are given out.
    pub(crate) fn finish_block(&mut self) {
        if let (Some(block), Some(input)) = (self.block.take(), &mut self.input)
            && !block.rest().is_empty()
        {
            input.end(block.position(), block.rest());
        }
    }

    /// Reads the next whole lines into [`TrackedFile::block`]. False when there are none yet.
    pub(super) fn read(&mut self, rules: &LineRules, buffers: &mut Buffers) -> Result<bool, ReadError> {
        let Some(input) = &mut self.input else { return Ok(false) };
        let metadata = input.metadata()?;
        let packed = input.kind()? != Kind::Plain;
        if self.progress.position == 0 && input.first().is_ok_and(|first| first.starts_with(HOLE)) {
            // A writer that does not append went on at its old place after the file was emptied.
            match input.behind_hole()? {
                Some(data) => (self.progress.position, self.hole) = (data, data),
                None => {
                    self.seen = metadata.len();
                    return Ok(false);
                }
            }
        }
        let position = self.progress.position;
        let left = if packed { BUFFER as u64 } else { metadata.len().saturating_sub(position) };
        let room = usize::try_from(left).unwrap_or(BUFFER).saturating_add(1).clamp(LEAST, BUFFER);
        let mut buffer = buffers.take(room);
        input.begin(position, &mut buffer)?;
        loop {
            let behind = input.read(position, &mut buffer)?;
            if !packed && position == self.hole && buffer.starts_with(HOLE) {
                // The hole was made, or has grown, since the look at the start.
                buffers.put_back(buffer);
                self.restart();
                return self.read(rules, buffers);
            }
            if !packed && !buffer.is_empty() && is_replaced(input, &self.progress)? {
                self.changed = true;
                buffers.put_back(buffer);
                return Ok(false);
            }
            let ended = behind != Behind::More;
            self.torn = behind == Behind::Torn;
            let last = behind == Behind::End && (packed || self.finishing || self.flushing);
            let lines = if last { buffer.len() } else { last_line_end(&buffer, rules.encoding.unit()) };
            if lines > 0 {
                input.end(position + lines as u64, buffer.get(lines..).unwrap_or_default());
                // Bytes behind the last line end are read again: it costs less than to keep them.
                self.seen = if packed { metadata.len() } else { position + buffer.len() as u64 };
                let raw = buffers.freeze(buffer).slice(..lines);
                self.block = Some(Block::of_lines(raw, position, rules, true));
                return Ok(true);
            }
            if ended && buffer.len() <= rules.max_line {
                input.end(position, &buffer);
                self.seen = if packed { metadata.len() } else { position + buffer.len() as u64 };
                buffers.put_back(buffer);
                return Ok(false);
            }
            if buffer.len() > rules.max_line + 2 * rules.encoding.unit().size() {
                return self.read_over_long(rules, buffers, buffer, metadata.len());
            }
            if ended {
                // Over the limit by no more than what may still turn out to be the line end.
                self.seen = if packed { metadata.len() } else { position + buffer.len() as u64 };
                input.end(position, &buffer);
                buffers.put_back(buffer);
                return Ok(false);
            }
            buffer.reserve(buffer.len().clamp(LEAST, rules.max_line.max(BUFFER)));
        }
    }

    /// The line at the position is longer than the limit and its end is not in the buffer.
    fn read_over_long(
        &mut self,
        rules: &LineRules,
        buffers: &mut Buffers,
        mut buffer: Vec<u8>,
        size: u64,
    ) -> Result<bool, ReadError> {
        let position = self.progress.position;
        if rules.long != LongLines::Truncate {
            self.seen = position;
            self.block = Some(Block::of_lines(buffers.freeze(buffer), position, rules, false));
            return Ok(true);
        }
        match self.find_end(rules, position, &buffer)? {
            Some(next) => {
                // A little more than the limit, so that the cut can see where a character ends.
                buffer.truncate(rules.max_line + 4);
                self.seen = next;
                self.block = Some(Block::of_truncated(buffers.freeze(buffer), position, rules, next));
                Ok(true)
            }
            None => {
                self.seen = size;
                buffers.put_back(buffer);
                Ok(false)
            }
        }
    }

    /// Where the line after an over-long one starts; `None` while its end is not written.
    fn find_end(&mut self, rules: &LineRules, position: u64, start: &[u8]) -> io::Result<Option<u64>> {
        let Some(input) = &mut self.input else { return Ok(None) };
        let unit = rules.encoding.unit();
        let packed = input.kind()? != Kind::Plain;
        let at_end = packed || self.finishing || self.flushing;
        let mut at = if packed { position } else { self.scanned.max(position) };
        let mut window = Vec::with_capacity(BUFFER.max(start.len()));
        if packed {
            window.extend_from_slice(start);
        }
        loop {
            let ended = input.read(at, &mut window)? != Behind::More;
            if let Some(end) = find_line_end(&window, 0, unit, ended && at_end) {
                let next = at + end.next as u64;
                input.end(next, window.get(end.next..).unwrap_or_default());
                return Ok(Some(next));
            }
            if ended && at_end {
                return Ok(Some(at + window.len() as u64));
            }
            // The last code unit stays: it may be the first half of a line end.
            let keep = (window.len() % unit.size()) + unit.size().min(window.len());
            let done = window.len() - keep.min(window.len());
            window.drain(..done);
            at += done as u64;
            self.scanned = at;
            if ended {
                return Ok(None);
            }
        }
    }
}

/// Whether what stands before the position is not what was read: the file was emptied and has grown past the position
/// since. Where it is shorter, what was read behind the position was there before.
fn is_replaced(input: &mut Input, progress: &Progress) -> io::Result<bool> {
    let Progress { position, tail, .. } = progress;
    if tail.len == 0 {
        return Ok(false);
    }
    let before = input.bytes(position - tail.len as u64, tail.len)?;
    Ok(before.is_some_and(|before| Fingerprint::of(&before) != *tail))
}

/// Whether the file begins with all that `progress` was made over.
pub(super) fn fits(input: &mut Input, progress: &Progress) -> io::Result<bool> {
    let plain = input.kind()? == Kind::Plain;
    if plain && input.metadata()?.len() < progress.position {
        return Ok(false);
    }
    // Of a packed file only the start is within reach without unpacking all of it.
    let tail = if plain { progress.tail } else { Fingerprint::default() };
    Progress { tail, ..progress.clone() }.fits(&mut |at, len| input.bytes(at, len))
}

/// Most entries of a directory that are looked through for a renamed file.
pub(crate) const MOST_ENTRIES: usize = 100_000;

/// The file with that identity: at `path`, or elsewhere in the same directory.
pub(crate) fn find(path: &Path, id: FileId) -> io::Result<Option<(PathBuf, File)>> {
    match open(path) {
        Ok(file) if id_of(&file.metadata()?) == id => return Ok(Some((path.to_owned(), file))),
        Err(error) if !super::discovery::is_absent(&error) => return Err(error),
        _ => {}
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let Ok(entries) = fs::read_dir(directory) else { return Ok(None) };
    for entry in entries.flatten().take(MOST_ENTRIES) {
        let same = entry.metadata().is_ok_and(|metadata| metadata.is_file() && id_of(&metadata) == id);
        if same && let Ok(file) = open(&entry.path()) {
            return Ok((id_of(&file.metadata()?) == id).then(|| (entry.path(), file)));
        }
    }
    Ok(None)
}
