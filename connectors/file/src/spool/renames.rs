//! Recognizes an imported file after it was renamed, moved to a subdirectory or compressed.
//!
//! The content of each file that stays in place has an offset, which names the last file that had it.

use super::{config::TaskSettings, directory::InputFile};
use levada_connector_api::{Checkpoint, Diagnostic, Result, SourceOffset, SourcePartition, SourceTaskContext};
use levada_connector_importer::{RawFile, kinds::FILE_REPEATED};
use serde_json::json;
use std::{collections::HashMap, fs, os::unix::fs::MetadataExt, path::Path, sync::Arc};

/// The field of the partitions.
pub(super) const CONTENT: &str = "content";

/// A larger file is identified by its compressed bytes, so that the poll returns in time.
const MAX_DECOMPRESSED_BYTES: u64 = 64 << 20;

/// How a file relates to an earlier one with the same content, whose name each variant has.
pub(super) enum Earlier {
    /// It is that file, whose records were sent up to this position.
    Renamed(String, u64),
    /// It may be a new delivery, so it is imported with this finding.
    Repeated(String, Box<Diagnostic>),
}

/// The offsets that this task has emitted, by content. The committed ones may be older.
#[derive(Default)]
pub(super) struct Contents(HashMap<String, SourceOffset>);

/// Identifies the content of a file whose bytes have this checksum.
pub(super) fn content_of(file: &InputFile, checksum: u32, settings: &TaskSettings) -> levada_formats::Result<String> {
    let raw = RawFile::open(&file.path, &file.name)?;
    let decompressed = raw.decompressed_checksum(MAX_DECOMPRESSED_BYTES, settings.limits)?;
    let (length, checksum) = decompressed.unwrap_or((file.length, checksum));
    Ok(format!("{length}:{checksum:08x}"))
}

impl Contents {
    /// Looks for another file of the directory `input` that was imported with this content.
    pub(super) fn find(
        &self,
        context: &dyn SourceTaskContext,
        input: &Path,
        file: &InputFile,
        content: &str,
    ) -> Result<Option<Earlier>> {
        let offset = match self.0.get(content) {
            Some(offset) => Some(offset.clone()),
            None => context.offsets(&[partition(content)])?.pop().flatten(),
        };
        Ok(offset.and_then(|offset| relate(input, file, &offset)))
    }

    /// Notes that a file was sent up to its end at `place`, and returns the checkpoint that follows `records`.
    pub(super) fn add(&mut self, content: &str, file: &InputFile, place: u64, records: usize) -> Checkpoint {
        let mut offset = SourceOffset::new();
        offset.insert("fileName".into(), json!(file.relative_name()));
        offset.insert("second".into(), json!(second_of(file)));
        offset.insert("offset".into(), json!(place));

        self.0.insert(content.to_owned(), offset.clone());
        Checkpoint::new(records, Arc::new(partition(content)), offset)
    }
}

fn relate(input: &Path, file: &InputFile, offset: &SourceOffset) -> Option<Earlier> {
    let name = offset.get("fileName")?.as_str()?;
    if name == file.relative_name() {
        return None;
    }

    let second = offset.get("second")?.as_i64()?;
    let is_still_there = fs::metadata(input.join(name)).is_ok_and(|found| found.mtime() == second);
    if second == second_of(file) && !is_still_there {
        return Some(Earlier::Renamed(name.to_owned(), offset.get("offset")?.as_u64()?));
    }

    let text = format!("{} has the same content as {name}, so the target gets those rows twice", file.path.display());
    let finding = Diagnostic::note(text).with_kind(FILE_REPEATED).with_occurrence(file.version());
    Some(Earlier::Repeated(name.to_owned(), Box::new(finding)))
}

/// Compressors keep the time of modification, but some drop its fraction.
fn second_of(file: &InputFile) -> i64 {
    file.modified.div_euclid(1000)
}

fn partition(content: &str) -> SourcePartition {
    SourcePartition::from_iter([(CONTENT.to_owned(), json!(content))])
}
