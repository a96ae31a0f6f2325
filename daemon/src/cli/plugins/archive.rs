//! Reads the files of a plugin's zip, tar or jar. No path leaves the target directory, links are rejected, and the
//! decompressed size is bounded (invariant 9).

use flate2::read::MultiGzDecoder;
use std::{
    io::{self, Cursor, Read},
    path::{Component, Path, PathBuf},
};
use zip::{ZipArchive, result::ZipError};

const SUFFIXES: [&str; 5] = [".tar.gz", ".tgz", ".tar", ".zip", ".jar"];
const MAX_ENTRY_BYTES: u64 = 1 << 30;
const MAX_TOTAL_BYTES: u64 = 4 << 30;
const MAX_ENTRIES: usize = 100_000;
const TAR_BLOCK: usize = 512;

/// Why an archive cannot be installed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ArchiveError {
    #[error("it is damaged or incomplete ({0}); download it again")]
    Damaged(#[from] io::Error),
    #[error("it is not a valid zip or jar file ({0}); download it again")]
    Zip(#[from] ZipError),
    #[error("its entry {0} is not a valid jar ({1}); download or build the archive again")]
    DamagedJar(String, #[source] ZipError),
    #[error("its entry {0} lies outside of the archive's directory")]
    Escapes(String),
    #[error("its entry {0} is a link or a special file; unpack the archive yourself if you trust it")]
    NotAFile(String),
    #[error("it has more than {MAX_ENTRIES} entries, a file above 1 GiB, or more than 4 GiB in total")]
    TooLarge,
    #[error("it contains no jar and no class, so it is not a Java plugin; it may be the plugin's source code")]
    NoCode,
    #[error("{} could not be written: {cause}", path.display())]
    Write {
        path: PathBuf,
        #[source]
        cause: io::Error,
    },
}

/// Stores a file under its relative path.
type Store<'a> = &'a mut dyn FnMut(&Path, &[u8]) -> io::Result<()>;

/// The name of an archive without its suffix; `None` if it is not an archive's.
pub(super) fn plugin_name(file_name: &str) -> Option<&str> {
    let lower = file_name.to_ascii_lowercase();
    let stem = &file_name[..SUFFIXES.iter().find_map(|suffix| lower.strip_suffix(suffix))?.len()];
    (!stem.is_empty() && !stem.starts_with('.')).then_some(stem)
}

/// Passes each file of the plugin to `store`. A jar is the plugin's only file.
pub(super) fn unpack(file_name: &str, bytes: &[u8], store: Store<'_>) -> Result<(), ArchiveError> {
    let mut files = Files { store, entries: 0, bytes: 0, has_code: false };
    if has_extension(Path::new(file_name), "jar") {
        let mut jar = ZipArchive::new(Cursor::new(bytes))?;
        // Reading an entry verifies its checksum.
        for index in 0..jar.len() {
            files.read(&mut jar.by_index(index)?)?;
        }
        files.store(file_name, bytes)?;
    } else if bytes.starts_with(b"PK") || has_extension(Path::new(file_name), "zip") {
        files.zip(bytes)?;
    } else if bytes.starts_with(&[0x1f, 0x8b]) {
        files.tar(&mut MultiGzDecoder::new(bytes))?;
    } else {
        files.tar(&mut Cursor::new(bytes))?;
    }
    if files.has_code { Ok(()) } else { Err(ArchiveError::NoCode) }
}

fn has_extension(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|own| own.eq_ignore_ascii_case(extension))
}

struct Files<'a> {
    store: Store<'a>,
    entries: usize,
    bytes: u64,
    has_code: bool,
}

impl Files<'_> {
    fn read(&mut self, entry: &mut dyn Read) -> Result<Vec<u8>, ArchiveError> {
        let mut data = Vec::new();
        let length = entry.take(MAX_ENTRY_BYTES + 1).read_to_end(&mut data)? as u64;
        self.bytes += length;
        if length > MAX_ENTRY_BYTES || self.bytes > MAX_TOTAL_BYTES { Err(ArchiveError::TooLarge) } else { Ok(data) }
    }

    fn count(&mut self) -> Result<(), ArchiveError> {
        self.entries += 1;
        if self.entries > MAX_ENTRIES { Err(ArchiveError::TooLarge) } else { Ok(()) }
    }

    fn store(&mut self, name: &str, data: &[u8]) -> Result<(), ArchiveError> {
        let path: PathBuf = Path::new(name).components().filter(|part| *part != Component::CurDir).collect();
        if path.file_name().is_none() || !path.components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(ArchiveError::Escapes(name.to_owned()));
        }
        // macOS stores the attributes of a file NAME as ._NAME.
        if path.file_name().is_some_and(|file| file.as_encoded_bytes().starts_with(b"._")) {
            return Ok(());
        }
        // A class loader ignores a damaged jar, so the plugin would load, and fail when it first needs one of its classes.
        if has_extension(&path, "jar") {
            ZipArchive::new(Cursor::new(data)).map_err(|cause| ArchiveError::DamagedJar(name.to_owned(), cause))?;
        }
        self.has_code |= has_extension(&path, "jar") || has_extension(&path, "class");
        (self.store)(&path, data).map_err(|cause| ArchiveError::Write { path, cause })
    }

    fn zip(&mut self, bytes: &[u8]) -> Result<(), ArchiveError> {
        let mut zip = ZipArchive::new(Cursor::new(bytes))?;
        for index in 0..zip.len() {
            self.count()?;
            let mut entry = zip.by_index(index)?;
            let name = String::from_utf8_lossy(entry.name_raw()).into_owned();
            if entry.is_symlink() {
                return Err(ArchiveError::NotAFile(name));
            }
            if !entry.is_dir() {
                let data = self.read(&mut entry)?;
                self.store(&name, &data)?;
            }
        }
        Ok(())
    }

    /// Reads the ustar format, with the long names of GNU and pax.
    fn tar(&mut self, input: &mut dyn Read) -> Result<(), ArchiveError> {
        let (mut header, mut long_name) = ([0; TAR_BLOCK], None);
        loop {
            input.read_exact(&mut header)?;
            if header == [0; TAR_BLOCK] {
                // The checksum of gzip follows the padding.
                return self.read(input).map(drop);
            }
            self.count()?;
            let size = tar_size(&header).ok_or_else(|| io::Error::other("a tar header is invalid"))?;
            let data = self.read(&mut input.take(size))?;
            if data.len() as u64 != size {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            input.read_exact(&mut [0; TAR_BLOCK][..data.len().next_multiple_of(TAR_BLOCK) - data.len()])?;
            match header[156] {
                b'L' => long_name = Some(text(&data)),
                b'x' => long_name = text(&data).lines().find_map(|line| Some(line.split_once(" path=")?.1.to_owned())),
                b'g' | b'K' => {}
                b'5' => long_name = None,
                b'0' | 0 => self.store(&long_name.take().unwrap_or_else(|| tar_name(&header)), &data)?,
                _ => return Err(ArchiveError::NotAFile(long_name.unwrap_or_else(|| tar_name(&header)))),
            }
        }
    }
}

/// A field up to its first NUL.
fn text(field: &[u8]) -> String {
    String::from_utf8_lossy(field.split(|byte| *byte == 0).next().unwrap_or_default()).into_owned()
}

fn tar_name(header: &[u8; TAR_BLOCK]) -> String {
    let prefix = if header[257..263] == *b"ustar\0" { text(&header[345..500]) } else { String::new() };
    if prefix.is_empty() { text(&header[..100]) } else { format!("{prefix}/{}", text(&header[..100])) }
}

/// The size of an entry; `None` if the header's checksum is wrong.
fn tar_size(header: &[u8; TAR_BLOCK]) -> Option<u64> {
    let octal = |field: &[u8]| u64::from_str_radix(text(field).trim(), 8).ok();
    // The checksum's own field counts as spaces.
    let summed = header[..148].iter().chain(b"        ").chain(&header[156..]);
    octal(&header[124..136]).filter(|_| octal(&header[148..156]) == Some(summed.map(|byte| u64::from(*byte)).sum()))
}
