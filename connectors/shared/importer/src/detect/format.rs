//! Recognizes a file's format by its first bytes and its name.

use crate::{
    input::{self, RawFile},
    reader::FileFormat,
};
use levada_formats::{FormatError, ReadLimits, Result, text::Binary};
use std::sync::Arc;

const COMPRESSION_EXTENSIONS: [&str; 8] = ["gz", "gzip", "zst", "zstd", "bz2", "xz", "lz4", "snappy"];

/// A format whose cells have no types, or types that differ within a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableFormat {
    Csv,
    Tsv,
    Workbook,
}

/// The format of a file.
pub(crate) enum Detected {
    Table(TableFormat),
    Json,
    /// JSON whose name says that each line is a record.
    JsonLines,
    Records(Arc<FileFormat>),
    /// A ZIP archive of other files.
    Archive,
    Unknown,
}

impl Detected {
    /// Detects the compression of `file`, and then its format.
    pub(crate) fn of(file: &mut RawFile, limits: ReadLimits) -> Result<Self> {
        let is_compressed = file.detect_compression()?;
        let start = input::first_bytes(input::open_decompressed(file, limits)?, 1024)?;
        let records = |format| Ok(Self::Records(Arc::new(format)));

        // This skips a byte order mark, and the zeros of UTF-16.
        let mut visible = start.iter().filter(|byte| byte.is_ascii_graphic());
        let looks_like_json =
            matches!([visible.next(), visible.next()], [Some(b'{'), Some(b'"')] | [Some(b'['), Some(b'{')]);

        match (Binary::of_signature(&start), extension(&file.name).as_str()) {
            (Some(Binary::Avro), _) => records(FileFormat::Avro),
            (Some(_), _) if is_compressed => Err(FormatError::file("it is a compressed binary file: decompress it")),
            (Some(Binary::Zip) | None, "zip") => Ok(Self::Archive),
            (Some(Binary::Parquet), _) | (_, "parquet") => records(FileFormat::Parquet),
            (Some(Binary::Zip | Binary::Office), _) | (_, "xlsx") => Ok(Self::Table(TableFormat::Workbook)),
            (None, "jsonl" | "ndjson") => Ok(Self::JsonLines),
            (None, "json") => Ok(Self::Json),
            (None, "csv" | "tsv" | "tab" | "psv") if is_markup(&start) => Err(FormatError::file(
                "it is an HTML or XML page and not a table, as after a failed download: download the file again",
            )),
            (None, _) if is_markup(&start) => Ok(Self::Unknown),
            (None, _) if looks_like_json => Ok(Self::Json),
            (None, "tsv" | "tab") if start.contains(&b'\t') => Ok(Self::Table(TableFormat::Tsv)),
            (None, "csv" | "tsv" | "tab" | "psv" | "txt" | "dat" | "") => Ok(Self::Table(TableFormat::Csv)),
            _ => Ok(Self::Unknown),
        }
    }
}

/// Whether a file begins as web pages and their error messages do. A header such as `<DATE>,<OPEN>` does not.
fn is_markup(start: &[u8]) -> bool {
    const OPENINGS: [&str; 10] =
        ["<!doctype", "<html", "<?xml", "<!--", "<head><", "<body><", "<table><", "<script", "<br/>", "<h1>"];

    let visible: Vec<_> = start.iter().filter(|byte| byte.is_ascii_graphic()).map(u8::to_ascii_lowercase).collect();
    OPENINGS.iter().any(|opening| visible.starts_with(opening.as_bytes()))
}

/// Whether a file with this name may be a table, or an archive with tables.
pub(crate) fn may_be_table(path: &str) -> bool {
    !matches!(extension(path).as_str(), "json" | "jsonl" | "ndjson" | "parquet" | "avro")
}

/// Whether a file with this name is taken for an archive.
pub(crate) fn is_archive(path: &str) -> bool {
    extension(path) == "zip"
}

/// The last extension that is neither a compression nor a number, in lower case.
fn extension(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or(path).to_ascii_lowercase();
    let (_, extensions) = name.split_once('.').unwrap_or_default();
    let is_format = |part: &&str| part.starts_with(char::is_alphabetic) && !COMPRESSION_EXTENSIONS.contains(part);
    extensions.rsplit('.').find(is_format).unwrap_or_default().to_owned()
}

/// Whether a relative path is that of a hidden file, a lock, a marker or an unfinished upload.
pub fn is_auxiliary(path: &str) -> bool {
    const NAMES: [&str; 8] = [
        "lost+found",
        "_success",
        "_temporary",
        "_metadata",
        "_common_metadata",
        "__macosx",
        "thumbs.db",
        "desktop.ini",
    ];
    const ENDINGS: [&str; 9] =
        [".tmp", ".part", ".partial", ".filepart", ".crdownload", "._copying_", ".lock", ".crc", "~"];

    let path = path.to_ascii_lowercase();
    let is_hidden = |name: &str| name.starts_with('.') || name.starts_with("~$") || NAMES.contains(&name);
    path.split('/').any(is_hidden) || ENDINGS.iter().any(|ending| path.ends_with(ending))
}
