//! The rotated files beside a single path: `a.log.1` and `a.log.2.gz` beside `a.log`.
//!
//! A source without a pattern does not follow these files. It checks them when its own file was truncated or replaced,
//! because one of them may hold unread lines.

use super::{
    copies::{CopyMatch, Original},
    identity::FileId,
    input::{Input, id_of, open},
    names::{is_compressed, may_be_copy},
    tracked_file::{MAX_DIRECTORY_ENTRIES, TrackedFile},
};
use std::{
    cmp::Reverse,
    collections::HashSet,
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// The rotated files of one path that are not empty, the newest first.
pub(super) struct Siblings(Vec<Sibling>);

struct Sibling {
    path: PathBuf,
    id: FileId,
    modified: SystemTime,
}

impl Siblings {
    /// Lists the directory of `path`. A directory that can't be listed has no siblings.
    pub(super) fn of(path: &Path) -> Self {
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let entries = fs::read_dir(directory).into_iter().flatten().flatten().take(MAX_DIRECTORY_ENTRIES);
        let paths: HashSet<_> = entries.map(|entry| entry.path()).filter(|other| may_be_copy(other, path)).collect();
        let sibling = |path: &PathBuf| {
            let metadata = fs::metadata(path).ok().filter(|metadata| metadata.is_file() && metadata.len() > 0)?;
            Some(Sibling { path: path.clone(), id: id_of(&metadata), modified: metadata.modified().ok()? })
        };
        // `a.log.1.gz` is still being written as long as `a.log.1` exists.
        let complete = paths.iter().filter(|path| !paths.contains(&path.with_extension("")));
        let mut siblings: Vec<_> = complete.filter_map(sibling).collect();
        siblings.sort_by_key(|sibling| Reverse(sibling.modified));
        Self(siblings)
    }

    /// Finds the newest sibling that contains everything that was read from `original`, and opens it at the first
    /// unread line.
    pub(crate) fn rest_of(&self, original: &Original) -> Option<TrackedFile> {
        self.0.iter().find_map(|sibling| sibling.rest_of(original).ok().flatten())
    }

    /// Finds a sibling that was modified after the sibling `id`. If there is one, the path was rotated more than once.
    pub(crate) fn newer_than(&self, id: FileId) -> Option<&Path> {
        let known = self.0.iter().find(|sibling| sibling.id == id)?;
        self.0.first().filter(|newest| newest.modified > known.modified).map(|newest| newest.path.as_path())
    }

    /// The sibling that `file` has become: the file itself, or its compressed copy.
    pub(crate) fn rotated_from(&self, file: &TrackedFile) -> Option<FileId> {
        if self.0.iter().any(|sibling| sibling.id == file.id) {
            return Some(file.id);
        }

        // Compressors may drop the fraction of the time. The newest sibling is not worth decompressing, because no file
        // can have been missed after it.
        let written = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(file.modified.0.try_into().ok()?))?;
        let mut copies =
            self.0.iter().skip(1).filter(|sibling| is_compressed(&sibling.path) && sibling.modified >= written);

        let original = file.original();
        copies.find_map(|sibling| Some(sibling.rest_of(&original).ok()??.id))
    }

    /// Finds a sibling that was rotated after the sibling `id`, and is not among the `queued` files.
    pub(crate) fn missed_after(&self, id: FileId, queued: &[FileId]) -> Option<&Path> {
        let known = self.0.iter().find(|sibling| sibling.id == id)?;

        // A compressed file can be much younger than its lines, so its time counts only against another such file.
        let is_comparable = |path: &Path| is_numbered(path) || (is_compressed(path) && is_compressed(&known.path));
        if !is_comparable(&known.path) {
            return None;
        }

        let mut newer = self.0.iter().take_while(|sibling| sibling.modified > known.modified);
        let missed = newer.find(|sibling| is_comparable(&sibling.path) && !queued.contains(&sibling.id))?;
        Some(&missed.path)
    }
}

/// Why lines are missing, if this sibling was missed.
pub(super) fn not_read(rotated: &Path) -> String {
    format!("the rotated file {} was not read", rotated.display())
}

fn is_numbered(path: &Path) -> bool {
    let name = path.to_string_lossy();
    name.rsplit(['.', '-', '_']).next().is_some_and(|suffix| suffix.bytes().all(|byte| byte.is_ascii_digit()))
}

impl Sibling {
    fn rest_of(&self, original: &Original) -> io::Result<Option<TrackedFile>> {
        // Both connector classes decompress here: the rotation compressed the file, and the position counts plain
        // bytes.
        let mut input = Input::new(open(&self.path)?, true);
        if original.compare(&mut input)? != CopyMatch::Copy(original.progress.clone()) {
            return Ok(None);
        }
        let mut tracked = TrackedFile::new(id_of(&input.metadata()?), original.progress.clone(), true);
        tracked.attach(input)?;
        Ok(Some(tracked))
    }
}
