//! Finds the Java plugins of `plugin.path` by Kafka Connect's rules, without opening a jar.
//!
//! Each direct child of a directory is one location, with one class loader. Blocks.

use super::{SkippedFile, revision::Revision};
use levada_connector_api::PLUGIN_MANIFEST;
use levada_env::{Disk, FileIdentity, disk::FileKind};
use std::{
    collections::HashSet,
    io,
    path::{Path, PathBuf},
};

/// Directory entries that are read for one location (invariant 9).
const MAX_ENTRIES: usize = 100_000;
/// Locations that are scanned.
const MAX_LOCATIONS: usize = 1000;

/// The name prefix of the directories that `levada plugins install` works in. They are not plugins.
pub const INSTALLING_PREFIX: &str = ".levada-install-";
/// The remedy for an archive that contains a plugin's jars.
pub(super) const UNPACK: &str = "unpack it with `levada plugins install FILE`, and remove the archive";

/// An archive or a directory that may hold Java plugins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) path: PathBuf,
    pub(super) class_path: Vec<PathBuf>,
    pub(super) revision: Revision,
}

impl Location {
    /// Whether it is one archive directly in `directory`.
    pub(super) fn is_archive_in(&self, directory: &Path) -> bool {
        self.path.parent() == Some(directory) && is_archive(&self.path)
    }
}

pub(super) fn is_archive(path: &Path) -> bool {
    path.extension().is_some_and(|extension| ["jar", "zip"].iter().any(|known| extension.eq_ignore_ascii_case(known)))
}

/// Whether `directory` is a program's. The jars and libraries in it are that program's dependencies, and not plugins.
pub(super) fn is_program(disk: &dyn Disk, directory: &Path) -> bool {
    disk.exists(&directory.join(PLUGIN_MANIFEST))
}

/// A note for each tar archive in the directories `entries`.
pub(super) fn tar_archives(disk: &dyn Disk, entries: &[PathBuf]) -> Vec<SkippedFile> {
    let mut notes = Vec::new();
    for entry in entries {
        for child in disk.read_dir(entry).unwrap_or_default() {
            let name = child.name.to_ascii_lowercase();
            if child.kind != FileKind::Dir && [".tar.gz", ".tgz", ".tar"].iter().any(|suffix| name.ends_with(suffix)) {
                let reason = format!("a tar archive is not loaded; {UNPACK}");
                notes.push(SkippedFile { path: entry.join(child.name), reason });
            }
        }
    }
    notes
}

/// The locations of `entries` in order, and those that cannot be read. The search for libraries reports unreadable entries.
pub(super) fn locations(disk: &dyn Disk, entries: &[PathBuf]) -> (Vec<Location>, Vec<SkippedFile>) {
    let (mut found, mut skipped) = (Vec::<Location>::new(), Vec::new());
    for entry in entries.iter().filter(|entry| !is_program(disk, entry)) {
        let children = match disk.read_dir(entry) {
            Ok(children) => children
                .iter()
                .filter(|child| !child.name.starts_with(INSTALLING_PREFIX))
                .map(|child| entry.join(&child.name))
                .collect(),
            Err(_) if is_archive(entry) => vec![entry.clone()],
            Err(_) => Vec::new(),
        };
        for path in children {
            match location(disk, &path) {
                Ok(Some(_)) if found.len() == MAX_LOCATIONS => {
                    let reason =
                        format!("plugin.path holds more than {MAX_LOCATIONS} Java plugins; the rest were not scanned");
                    skipped.push(SkippedFile { path, reason });
                    return (found, skipped);
                }
                Ok(Some(location)) if found.iter().all(|known| known.path != path) => found.push(location),
                Ok(_) => {}
                Err(cause) => skipped.push(SkippedFile { path, reason: format!("it cannot be read: {cause}") }),
            }
        }
    }
    (found, skipped)
}

/// `None` if `path` holds no Java code.
fn location(disk: &dyn Disk, path: &Path) -> io::Result<Option<Location>> {
    let (class_path, files) = match disk.metadata(path).map(|metadata| metadata.kind) {
        Ok(FileKind::File) if is_archive(path) => (vec![path.to_owned()], vec![path.to_owned()]),
        Ok(FileKind::Dir) if !is_program(disk, path) => {
            let Contents { archives, classes, error } = contents(disk, path);
            match error {
                _ if archives.is_empty() && classes.is_empty() => return Ok(None),
                Some(error) => return Err(error),
                None if archives.is_empty() => (vec![path.to_owned()], classes),
                None => (archives.clone(), archives),
            }
        }
        Err(cause) if is_archive(path) => return Err(cause),
        _ => return Ok(None),
    };
    Ok(Some(Location { path: path.to_owned(), class_path, revision: Revision::of(&files)? }))
}

/// The Java code below a directory, sorted by path.
#[derive(Default)]
struct Contents {
    archives: Vec<PathBuf>,
    classes: Vec<PathBuf>,
    /// Why the lists may be incomplete.
    error: Option<io::Error>,
}

/// Follows symbolic links, and visits each directory once.
fn contents(disk: &dyn Disk, root: &Path) -> Contents {
    let mut contents = Contents::default();
    let (mut pending, mut visited, mut count) = (vec![root.to_owned()], HashSet::new(), 0);
    while let Some(directory) = pending.pop() {
        if FileIdentity::of(&directory).is_ok_and(|identity| !visited.insert((identity.device, identity.inode))) {
            continue;
        }
        let entries = disk.read_dir(&directory).unwrap_or_else(|cause| {
            contents.error = Some(io::Error::new(cause.kind(), format!("{}: {cause}", directory.display())));
            Vec::new()
        });
        for entry in entries {
            count += 1;
            let path = directory.join(&entry.name);
            let kind = match entry.kind {
                FileKind::Other => disk.metadata(&path).map_or(FileKind::Other, |target| target.kind),
                kind => kind,
            };
            match kind {
                FileKind::Dir => pending.push(path),
                FileKind::File if is_archive(&path) => contents.archives.push(path),
                FileKind::File if path.extension().is_some_and(|it| it == "class") => contents.classes.push(path),
                _ => {}
            }
        }
        if count > MAX_ENTRIES {
            contents.error = Some(io::Error::other(format!("it holds more than {MAX_ENTRIES} files")));
            break;
        }
    }
    contents.archives.sort();
    contents.classes.sort();
    contents
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_env::RealDisk;
    use std::{fs, os::unix::fs::symlink};

    fn write(root: &Path, files: &[&str]) {
        for file in files {
            fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            fs::write(root.join(file), "x").unwrap();
        }
    }

    #[test]
    fn each_direct_child_is_one_location() {
        let home = tempfile::tempdir().unwrap();
        let at = |name: &str| home.path().join(name);
        write(
            home.path(),
            &["p/a.jar", "p/b/z.jar", "p/b/lib/y.ZIP", "p/b/C.class", "p/c/x/C.class", "p/d/x.so", "p/e.txt"],
        );
        write(home.path(), &["elsewhere/linked.jar", "alone.jar"]);
        symlink(at("elsewhere"), at("p/b/more")).unwrap();
        symlink(at("p/b"), at("p/b/lib/loop")).unwrap();
        symlink(at("elsewhere"), at("p/f")).unwrap();
        symlink(at("missing"), at("p/g.jar")).unwrap();
        let (found, skipped) = locations(&RealDisk::new(), &[at("p"), at("alone.jar"), at("nowhere"), at("p/a.jar")]);
        let found: Vec<_> = found.into_iter().map(|location| (location.path, location.class_path)).collect();
        let expected = [
            (at("p/a.jar"), vec![at("p/a.jar")]),
            (at("p/b"), vec![at("p/b/lib/y.ZIP"), at("p/b/more/linked.jar"), at("p/b/z.jar")]),
            (at("p/c"), vec![at("p/c")]),
            (at("p/f"), vec![at("p/f/linked.jar")]),
            (at("alone.jar"), vec![at("alone.jar")]),
        ];
        assert_eq!(found, expected);
        assert_eq!(skipped.iter().map(|file| &file.path).collect::<Vec<_>>(), [&at("p/g.jar")]);
    }

    #[test]
    fn the_revision_changes_with_any_archive() {
        let home = tempfile::tempdir().unwrap();
        let revision = || locations(&RealDisk::new(), &[home.path().to_owned()]).0[0].revision;
        write(home.path(), &["b/a.jar", "b/new"]);
        let first = revision();
        write(home.path(), &["b/README"]);
        assert_eq!(revision(), first);
        fs::rename(home.path().join("b/new"), home.path().join("b/a.jar")).unwrap();
        assert_ne!(revision(), first);
    }
}
