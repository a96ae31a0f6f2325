//! The spool directories: selects the next file, and moves it away once it is processed.

use crate::{hash::hash, tail::FileId};
use levada_connector_api::{ConnectorError, Rejection, SourceOffset, inventory::FileFilter, java_text::civil};
use levada_connector_importer::{
    RawFile,
    growing::{self, UNTERMINATED_WAITS},
    is_auxiliary,
};
use levada_connector_support::{
    access::{Need, diagnose, explained, unusable_directory},
    local_files,
};
use levada_java_compat::regex::JavaRegex;
use serde_json::json;
use std::{
    borrow::Cow,
    fs::{self, DirEntry, File, Metadata, OpenOptions},
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// What to do with a file after it was read.
#[derive(Clone, Debug)]
pub(super) enum Cleanup {
    /// It stays.
    Keep,
    /// It is deleted.
    Delete,
    /// It is moved.
    Move {
        /// Directory.
        to: PathBuf,
        /// Whether it goes into a subdirectory that is named after its modification date.
        by_date: bool,
    },
}

/// A sort order of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sorting {
    by: By,
    descending: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    Name,
    Length,
    LastModified,
}

impl Sorting {
    /// Parses a name such as `NameAsc`, ignoring case.
    pub(super) fn named(name: &str) -> Result<Self, String> {
        let lower = name.trim().to_ascii_lowercase();
        let (by, descending) = match (lower.strip_suffix("asc"), lower.strip_suffix("desc")) {
            (Some(by), _) => (by, false),
            (_, Some(by)) => (by, true),
            _ => ("", false),
        };
        let by = match by {
            "name" => By::Name,
            "length" => By::Length,
            "lastmodified" => By::LastModified,
            _ => {
                return Err(format!(
                    "there is no order {name:?}; use NameAsc, NameDesc, LengthAsc, LengthDesc, LastModifiedAsc or LastModifiedDesc"
                ));
            }
        };
        Ok(Self { by, descending })
    }
}

/// Which files are read, and where they are moved to.
pub(super) struct DirectorySettings {
    pub input: PathBuf,
    /// Without it, unreadable files stay.
    pub error: Option<PathBuf>,
    /// Whether a preset applies, which writes no markers and is stricter about unfinished files.
    pub is_import: bool,
    pub pattern: JavaRegex,
    pub recursive: bool,
    pub cleanup: Cleanup,
    pub keep_relative: bool,
    pub minimum_age: Duration,
    pub marker: String,
    pub sorting: Vec<Sorting>,
    pub task: u64,
    pub tasks: u64,
}

/// A file that waits to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct InputFile {
    pub path: PathBuf,
    /// Its name, which its offset is stored under.
    pub name: String,
    /// Its path below the input directory.
    pub relative: PathBuf,
    pub length: u64,
    /// Milliseconds since the epoch.
    pub modified: i64,
    id: FileId,
}

impl InputFile {
    fn new(input: &Path, path: PathBuf, metadata: &Metadata) -> Self {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let relative = path.strip_prefix(input).unwrap_or(&path).to_owned();
        let modified = metadata.mtime() * 1000 + metadata.mtime_nsec() / 1_000_000;
        Self { name, relative, length: metadata.len(), modified, id: crate::tail::id_of(metadata), path }
    }

    /// Its path below the input directory, as in its offset and in reports.
    pub(super) fn relative_name(&self) -> Cow<'_, str> {
        self.relative.to_string_lossy()
    }

    pub(super) fn open(&self) -> levada_formats::Result<RawFile> {
        RawFile::open(&self.path, &self.relative_name())
    }

    /// Distinguishes a report on it from one on an earlier file with its name.
    pub(super) fn version(&self) -> String {
        format!("{}@{}", self.relative_name(), self.modified)
    }

    /// When its content, owner or permissions last changed; `None` if it is gone.
    pub(super) fn change_time(&self) -> Option<SystemTime> {
        fs::metadata(&self.path).ok().as_ref().map(change_time)
    }

    /// Whether this file is now at `path`, and longer than when it was found.
    pub(super) fn has_grown_at(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|now| crate::tail::id_of(&now) == self.id && now.len() > self.length)
    }

    /// Whether it is text without a final line end. Other formats, and JSON, are invalid until they are complete.
    fn ends_within_line(&self) -> io::Result<bool> {
        let mut end = vec![0; self.length.min(growing::END_BYTES) as usize];
        let from = self.length - end.len() as u64;
        local_files::open(&self.path, OpenOptions::new().read(true))?.read_exact_at(&mut end, from)?;

        Ok(growing::ends_within_line(&end))
    }

    /// Whether the file is still as it was when it was found.
    pub(crate) fn is_unchanged(&self) -> bool {
        fs::metadata(&self.path).is_ok_and(|metadata| {
            let now = Self::new(Path::new(""), self.path.clone(), &metadata);
            (now.length, now.modified, now.id) == (self.length, self.modified, self.id)
        })
    }

    /// The offset after the record at `place`. `done` means that the whole file was read.
    pub(super) fn offset(&self, place: u64, done: bool) -> SourceOffset {
        let mut offset = SourceOffset::new();
        offset.insert("offset".into(), json!(place));
        // These fields distinguish this file from a later one with the same name.
        offset.insert("length".into(), json!(self.length));
        offset.insert("modified".into(), json!(self.modified));
        offset.insert("inode".into(), json!(self.id.inode as i64));
        if done {
            offset.insert("done".into(), json!(true));
        }
        offset
    }

    /// Returns the position in this file that a stored offset refers to, and whether the file is finished. A different
    /// file with the same name starts at 0. Offsets written by SpoolDir have only the position.
    pub(super) fn progress(&self, offset: &SourceOffset) -> (u64, bool) {
        let number = |name: &str| offset.get(name).and_then(serde_json::Value::as_i64);
        let same = |name: &str, own: i64| number(name).is_none_or(|stored| stored == own);
        let is_same = same("length", self.length as i64)
            && same("modified", self.modified)
            && same("inode", self.id.inode as i64);
        let place = number("offset").and_then(|place| u64::try_from(place).ok()).unwrap_or(0);
        let done = offset.get("done").and_then(serde_json::Value::as_bool).unwrap_or(false);
        if is_same { (place, done) } else { (0, false) }
    }
}

impl DirectorySettings {
    /// The directories with their keys.
    fn directories(&self) -> impl Iterator<Item = (&'static str, &PathBuf)> {
        let finished = self.finished().map(|to| ("finished.path", to));
        let error = self.error.as_ref().map(|to| ("error.path", to));
        [("input.path", &self.input)].into_iter().chain(error).chain(finished)
    }

    /// Checks that the directories exist.
    pub(super) fn check_exist(&self) -> Result<(), ConnectorError> {
        let Some((key, path)) = self.directories().find(|(_, path)| !path.is_dir()) else { return Ok(()) };
        Err(ConnectorError::config(format!("`{key}` names {}", unusable_directory(key, path))))
    }

    /// Checks that the directories exist and can be written to.
    pub(super) fn check(&self) -> Result<(), ConnectorError> {
        self.check_exist()?;
        if matches!(self.cleanup, Cleanup::Keep) && self.error.is_none() {
            return Ok(());
        }

        for (key, path) in self.directories() {
            let shown = path.display();
            let probe = path.join(format!(".levada-{}", uuid::Uuid::new_v4()));
            File::create(&probe).and_then(|_| fs::remove_file(&probe)).map_err(|error| {
                let cause = diagnose(path, Need::Write).unwrap_or_else(|| error.to_string());
                ConnectorError::config(format!(
                    "`{key}` names {shown}, which can't be written, but files are moved out of it or into it: {cause}"
                ))
                .with_rejection(Rejection::Access)
            })?;
        }
        Ok(())
    }

    /// This task's pending files in order, except those for which `skip` returns true.
    pub(super) fn scan(&self, skip: impl Fn(&InputFile) -> bool) -> io::Result<Vec<InputFile>> {
        self.find(|file, metadata| !skip(file) && self.wants(file, metadata))
    }

    /// The files of all tasks in order, with those that are too recent to be read, or that [`InputFile::open`] denies.
    pub(super) fn scan_all(&self) -> io::Result<Vec<InputFile>> {
        self.find(|file, _| file.length > 0 && self.wants_name(&file.name))
    }

    fn find(&self, is_wanted: impl Fn(&InputFile, &Metadata) -> bool) -> io::Result<Vec<InputFile>> {
        let (mut files, mut open) = (Vec::new(), vec![self.input.clone()]);
        while let Some(directory) = open.pop() {
            for entry in fs::read_dir(&directory).map_err(|error| explained(&directory, error))? {
                let entry = entry?;
                if self.is_import && is_auxiliary(&entry.file_name().to_string_lossy()) {
                    continue;
                }

                let path = entry.path();
                // A file may be gone since the directory was read.
                let Ok(metadata) = target_metadata(&entry) else { continue };
                if metadata.is_dir() {
                    let is_ours = [self.error.as_ref(), self.finished()].into_iter().flatten().any(|own| *own == path);
                    if self.recursive && !is_ours && !path.is_symlink() && local_files::check(&path).is_ok() {
                        open.push(path);
                    }
                } else if metadata.is_file() {
                    let file = InputFile::new(&self.input, path, &metadata);
                    if is_wanted(&file, &metadata) {
                        files.push(file);
                    }
                }
            }
        }
        files.sort_by(|one, other| self.order(one, other));
        Ok(files)
    }

    /// Selects the files that the scans of all tasks would find.
    pub(super) fn into_filter(self) -> FileFilter {
        let input = local_files::resolve(&self.input);
        let own = [self.error.as_ref(), self.finished()].into_iter().flatten().map(|path| local_files::resolve(path));
        let skipped: Vec<_> = own.filter(|path| !input.starts_with(path)).collect();

        FileFilter::new(move |name| {
            let path = Path::new(name);
            let Ok(relative) = path.strip_prefix(&input) else { return false };
            let is_reached = self.recursive || relative.components().count() == 1;
            let is_skipped = skipped.iter().any(|own| path.starts_with(own))
                || (self.is_import && is_auxiliary(&relative.to_string_lossy()));

            let file_name = relative.file_name().unwrap_or_default().to_string_lossy();
            is_reached && !is_skipped && self.wants_name(&file_name)
        })
    }

    fn finished(&self) -> Option<&PathBuf> {
        match &self.cleanup {
            Cleanup::Move { to, .. } => Some(to),
            _ => None,
        }
    }

    fn wants(&self, file: &InputFile, metadata: &Metadata) -> bool {
        self.wants_name(&file.name)
            && hash(file.name.as_bytes()) % self.tasks == self.task
            && self.may_read(file, metadata)
    }

    fn wants_name(&self, name: &str) -> bool {
        !name.ends_with(&self.marker) && !name.starts_with(".levada-") && self.pattern.matches(name).unwrap_or(false)
    }

    /// Whether a file is complete, and connectors may use it. That check takes dozens of system calls, so it is made once.
    fn may_read(&self, file: &InputFile, metadata: &Metadata) -> bool {
        let is_allowed = || local_files::check(&file.path).is_ok();
        let age_of = |time: SystemTime| time.elapsed().unwrap_or_default();
        if !self.is_import {
            return metadata.modified().map(age_of).unwrap_or_default() >= self.minimum_age && is_allowed();
        }

        // A copy can have the modification time of its original, but not the time of its last change.
        let age = age_of(change_time(metadata));
        if file.length == 0 || age < self.minimum_age {
            return false;
        }
        if age >= self.minimum_age.saturating_mul(UNTERMINATED_WAITS) {
            return is_allowed();
        }

        // Opening the file includes the check.
        file.ends_within_line().map_or_else(|_| is_allowed(), |is_cut| !is_cut)
    }

    fn order(&self, one: &InputFile, other: &InputFile) -> std::cmp::Ordering {
        let by = |sorting: &Sorting| {
            let order = match sorting.by {
                By::Name => one.name.cmp(&other.name),
                By::Length => one.length.cmp(&other.length),
                By::LastModified => one.modified.cmp(&other.modified),
            };
            if sorting.descending { order.reverse() } else { order }
        };
        let order = self.sorting.iter().map(by).find(|order| order.is_ne());
        order.unwrap_or_else(|| one.path.cmp(&other.path))
    }

    /// The marker beside a file that is being read.
    fn marker_of(&self, file: &InputFile) -> PathBuf {
        let mut name = file.path.clone().into_os_string();
        name.push(&self.marker);
        name.into()
    }

    /// Whether files have been moved to `finished.path`.
    pub(super) fn has_finished_files(&self) -> bool {
        let Cleanup::Move { to, .. } = &self.cleanup else { return false };
        fs::read_dir(to).is_ok_and(|mut entries| entries.next().is_some())
    }

    /// Shows other programs that a file is in use; nothing depends on it. Never follows a link that has the marker's name.
    pub(super) fn create_marker(&self, file: &InputFile) {
        if !self.is_import {
            let _ = File::create_new(self.marker_of(file));
        }
    }

    pub(super) fn remove_marker(&self, file: &InputFile) {
        if !self.is_import {
            let _ = fs::remove_file(self.marker_of(file));
        }
    }

    /// Applies the cleanup policy to a file that was read. Returns the file's new path.
    pub(super) fn finish(&self, file: &InputFile) -> io::Result<Option<PathBuf>> {
        match &self.cleanup {
            Cleanup::Keep => Ok(None),
            Cleanup::Delete => local_files::check(&file.path).and_then(|()| fs::remove_file(&file.path)).map(|()| None),
            Cleanup::Move { to, by_date } => {
                let to = if *by_date { to.join(date_of(file.modified)) } else { to.clone() };
                self.move_to(file, &to).map(Some)
            }
        }
    }

    /// Moves a file that can't be read to the error directory, if there is one.
    pub(crate) fn reject(&self, file: &InputFile) -> io::Result<Option<PathBuf>> {
        self.error.as_ref().map(|error| self.move_to(file, error)).transpose()
    }

    fn move_to(&self, file: &InputFile, directory: &Path) -> io::Result<PathBuf> {
        let directory = match file.relative.parent() {
            Some(below) if self.keep_relative => directory.join(below),
            _ => directory.to_owned(),
        };
        local_files::check(&file.path)?;
        local_files::check(&directory)?;
        fs::create_dir_all(&directory)?;
        let mut target = directory.join(&file.name);
        // Never overwrite an existing file.
        for number in 1.. {
            if fs::symlink_metadata(&target).is_err() {
                break;
            }
            target = directory.join(format!("{}.{number}", file.name));
        }
        local_files::check(&target)?;
        match fs::rename(&file.path, &target) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => copy(&file.path, &target)?,
            other => other?,
        }
        Ok(target)
    }
}

/// The metadata of an entry, or of its target if it is a link. Only a link costs the lookup of a whole path.
fn target_metadata(entry: &DirEntry) -> io::Result<Metadata> {
    let metadata = entry.metadata()?;
    if metadata.is_symlink() { fs::metadata(entry.path()) } else { Ok(metadata) }
}

fn change_time(metadata: &Metadata) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::new(metadata.ctime().max(0) as u64, metadata.ctime_nsec() as u32)
}

/// Moves a file to another file system atomically.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut part = to.as_os_str().to_owned();
    part.push(".part");
    let part = PathBuf::from(part);
    local_files::check(&part)?;
    fs::copy(from, &part)?;
    File::open(&part)?.sync_all()?;
    fs::rename(&part, to)?;
    fs::remove_file(from)
}

/// `2026-01-31` in UTC.
fn date_of(millis: i64) -> String {
    let (year, month, day) = civil(millis.div_euclid(86_400_000));
    format!("{year:04}-{month:02}-{day:02}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_the_calendar() {
        for (days, date) in [(0, "1970-01-01"), (19_782, "2024-02-29"), (19_783, "2024-03-01"), (20_453, "2025-12-31")]
        {
            assert_eq!(date_of(days * 86_400_000 + 5), date);
        }
    }

    #[test]
    fn parses_sort_order_names() {
        assert_eq!(Sorting::named("LastModifiedDesc"), Ok(Sorting { by: By::LastModified, descending: true }));
        assert!(Sorting::named("Size").unwrap_err().contains("LengthAsc"));
    }
}
