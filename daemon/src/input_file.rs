//! Reads the files that a user names, and standard input, within a size limit.

use levada_env::{Disk, OpenOptions, RealDisk};
use std::{
    io::{self, ErrorKind, Read},
    path::Path,
};

/// The size limit of an input file.
const LARGEST_FILE: u64 = 16 * 1024 * 1024;

pub(crate) fn read(path: &Path) -> io::Result<String> {
    String::from_utf8(read_bytes(path)?).map_err(|_| not_utf8())
}

/// As [`read`]; `-` is standard input.
pub(crate) fn read_input(path: &Path) -> io::Result<String> {
    if path.as_os_str() != "-" {
        return read(path);
    }
    let mut bytes = Vec::new();
    if io::stdin().lock().take(LARGEST_FILE + 1).read_to_end(&mut bytes)? as u64 > LARGEST_FILE {
        return Err(too_large());
    }
    String::from_utf8(bytes).map_err(|_| not_utf8())
}

fn too_large() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("it is too large: the limit is {} MiB", LARGEST_FILE >> 20))
}

pub(crate) fn not_utf8() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it is not UTF-8")
}

pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let file = RealDisk::new().open(path, OpenOptions::READ)?;
    let length = file.len()?;
    if length > LARGEST_FILE {
        return Err(too_large());
    }
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}
