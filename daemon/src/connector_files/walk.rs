//! Finds and reads the files.

use super::{
    Definition, LoadError,
    parse::{has_extension, parse},
};
use crate::input_file;
use levada_env::{Disk, RealDisk, disk::FileKind};
use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
};

const EXTENSIONS: [&str; 4] = ["json", "yaml", "yml", "properties"];
/// Ends a loop of symbolic links.
const MAX_DEPTH: usize = 16;

/// What a file that defines no connector means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EmptyFiles {
    /// A mistake, such as a failed template, after which pruning would delete the file's connector.
    Reject,
    Skip,
}

/// The connectors of `paths`, in order. A path is a file, a directory, or `-` for standard input.
///
/// A directory is read recursively in the order of names, without hidden entries and JSON Schemas. Symbolic links are followed, because
/// Kubernetes mounts a ConfigMap that way.
pub(crate) fn load(paths: &[PathBuf], empty: EmptyFiles) -> Result<Vec<Definition>, LoadError> {
    let (mut files, mut has_directory) = (Vec::new(), false);
    for path in paths {
        if path.as_os_str() != "-" && kind(path)? == FileKind::Dir {
            has_directory = true;
            directory(path, 0, &mut files)?;
        } else {
            files.push(path.clone());
        }
    }
    let mut all = Vec::new();
    for path in &files {
        let definitions = file(path)?;
        if definitions.is_empty() && empty == EmptyFiles::Reject {
            return Err(LoadError::invalid(
                &origin(path),
                "it defines no connector; restore its content, or remove it",
            ));
        }
        all.extend(definitions);
    }
    let mut last = HashMap::new();
    for (index, Definition { name, origin, .. }) in all.iter().enumerate() {
        if name.is_empty() {
            return Err(LoadError::invalid(origin, "the connector has no name; add the key \"name\""));
        }
        // If the files were named individually, the user chose their order, so the last definition wins.
        if let Some(first) = last.insert(name.clone(), index).map(|first| &all[first].origin)
            && (has_directory || first == origin)
        {
            return Err(LoadError::Duplicate { name: name.clone(), first: first.clone(), second: origin.clone() });
        }
    }
    Ok(all.into_iter().enumerate().filter(|(index, one)| last[&one.name] == *index).map(|(_, one)| one).collect())
}

/// The only connector of a file. It needs no name.
pub(crate) fn load_one(path: &Path) -> Result<Definition, LoadError> {
    match <[Definition; 1]>::try_from(file(path)?) {
        Ok([only]) => Ok(only),
        Err(all) => Err(LoadError::invalid(&origin(path), format!("expected one connector, but found {}", all.len()))),
    }
}

/// Lists the connector files below a directory.
fn directory(path: &Path, depth: usize, files: &mut Vec<PathBuf>) -> Result<(), LoadError> {
    if depth > MAX_DEPTH {
        let reason = format!("directories are nested more than {MAX_DEPTH} deep; check for a loop of symbolic links");
        return Err(LoadError::invalid(&origin(path), reason));
    }
    let entries = RealDisk::new().read_dir(path).map_err(|source| unreadable(path, source))?;
    for entry in entries.iter().filter(|entry| !entry.name.starts_with('.')) {
        let path = path.join(&entry.name);
        match kind(&path)? {
            FileKind::Dir => directory(&path, depth + 1, files)?,
            FileKind::File if has_extension(&entry.name, &EXTENSIONS) && !entry.name.ends_with(".schema.json") => {
                files.push(path);
            }
            FileKind::File | FileKind::Other => {}
        }
    }
    Ok(())
}

fn file(path: &Path) -> Result<Vec<Definition>, LoadError> {
    parse(&origin(path), &input_file::read_input(path).map_err(|source| unreadable(path, source))?)
}

fn kind(path: &Path) -> Result<FileKind, LoadError> {
    RealDisk::new().metadata(path).map(|metadata| metadata.kind).map_err(|source| unreadable(path, source))
}

fn origin(path: &Path) -> String {
    if path.as_os_str() == "-" { "standard input".to_owned() } else { path.display().to_string() }
}

fn unreadable(path: &Path, source: io::Error) -> LoadError {
    LoadError::Unreadable { origin: origin(path), source }
}
