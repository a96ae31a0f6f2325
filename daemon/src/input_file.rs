//! Reads the files that a user names, and standard input, within a size limit.

use levada_env::{Disk, RealDisk};
use std::{
    io::{self, ErrorKind, Read},
    path::Path,
};

/// The size limit of an input file.
const LARGEST_FILE: u64 = 16 * 1024 * 1024;

/// As [`read_bytes`], for text.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    String::from_utf8(read_bytes(path)?).map_err(|_| not_utf8())
}

/// As [`read`]; `-` is standard input.
pub(crate) fn read_input(path: &Path) -> io::Result<String> {
    if path.as_os_str() != "-" {
        return read(path);
    }
    String::from_utf8(read_to_end(io::stdin().lock())?).map_err(|_| not_utf8())
}

/// Reads a file that is needed only once, so it may be a pipe, such as a shell's `<(command)`.
pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    read_to_end(RealDisk::open_stream(path)?)
}

/// Reads a file that a node reads again, as for a reload. A pipe is rejected, because it would be empty by then.
pub(crate) fn read_regular(path: &Path) -> io::Result<Vec<u8>> {
    let read = RealDisk::new().read_file(path, LARGEST_FILE);
    read.map_err(|error| if error.kind() == ErrorKind::FileTooLarge { too_large() } else { error })
}

fn read_to_end(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(LARGEST_FILE + 1).read_to_end(&mut bytes)? as u64 > LARGEST_FILE {
        return Err(too_large());
    }
    Ok(bytes)
}

fn too_large() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("it is too large: the limit is {} MiB", LARGEST_FILE >> 20))
}

pub(crate) fn not_utf8() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "it is not UTF-8")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{io::Write, os::fd::AsRawFd, path::PathBuf};

    #[test]
    fn a_pipe_is_read_or_rejected_and_never_counts_as_empty() {
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(b"secret\n").unwrap();
        drop(writer);
        let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));

        let error = read_regular(&path).unwrap_err().to_string();
        assert!(error.contains("it is a pipe"), "{error}");
        assert_eq!(read(&path).unwrap(), "secret\n");
    }

    #[test]
    fn an_endless_file_is_too_large() {
        let error = read(Path::new("/dev/zero")).unwrap_err().to_string();
        assert!(error.contains("too large"), "{error}");
    }
}
