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

/// The connectors of `paths`, in order. A path is a file, a directory, or `-` for standard input.
///
/// A directory is read recursively in the order of names, without hidden entries and JSON Schemas. Symbolic links are followed, because
/// Kubernetes mounts a ConfigMap that way.
pub(crate) fn load(paths: &[PathBuf]) -> Result<Vec<Definition>, LoadError> {
    let (mut all, mut has_directory) = (Vec::new(), false);
    for path in paths {
        if path.as_os_str() != "-" && kind(path)? == FileKind::Dir {
            has_directory = true;
            directory(path, 0, &mut all)?;
        } else {
            all.extend(file(path)?);
        }
    }
    let mut origins = HashMap::new();
    for Definition { name, origin, .. } in &all {
        if name.is_empty() {
            return Err(LoadError::invalid(origin, "the connector has no name; add the key \"name\""));
        }
        // If the files were named individually, the user chose their order, so the last definition wins.
        if let Some(first) = origins.insert(name, origin).filter(|_| has_directory) {
            return Err(LoadError::Duplicate { name: name.clone(), first: first.clone(), second: origin.clone() });
        }
    }
    Ok(all)
}

/// The only connector of a file. It needs no name.
pub(crate) fn load_one(path: &Path) -> Result<Definition, LoadError> {
    match <[Definition; 1]>::try_from(file(path)?) {
        Ok([only]) => Ok(only),
        Err(all) => Err(LoadError::invalid(&origin(path), format!("expected one connector, but found {}", all.len()))),
    }
}

fn directory(path: &Path, depth: usize, all: &mut Vec<Definition>) -> Result<(), LoadError> {
    if depth > MAX_DEPTH {
        let reason = format!("directories are nested more than {MAX_DEPTH} deep; check for a loop of symbolic links");
        return Err(LoadError::invalid(&origin(path), reason));
    }
    let entries = RealDisk::new().read_dir(path).map_err(|source| unreadable(path, source))?;
    for entry in entries.iter().filter(|entry| !entry.name.starts_with('.')) {
        let path = path.join(&entry.name);
        match kind(&path)? {
            FileKind::Dir => directory(&path, depth + 1, all)?,
            FileKind::File if has_extension(&entry.name, &EXTENSIONS) && !entry.name.ends_with(".schema.json") => {
                all.extend(file(&path)?);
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
