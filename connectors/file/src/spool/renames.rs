//! Recognizes an imported file after it was renamed, moved to a subdirectory, compressed, archived or extracted.
//!
//! The content of each file that stays in place has an offset, which names the last file that had it. So has the content
//! of each file in an archive.

use super::directory::InputFile;
use crate::hash::hash;
use levada_connector_api::{Checkpoint, Result, SourceOffset, SourcePartition, SourceTaskContext};
use levada_connector_importer::{Import, Repeat};
use serde_json::{Value as Json, json};
use std::{collections::HashMap, fs, os::unix::fs::MetadataExt, path::Path, sync::Arc};

/// The field of the partitions.
pub(super) const CONTENT: &str = "content";

/// The fields for a file in an archive: its name, the archive's content, and its own time if it is the only file.
const MEMBER: &str = "member";
const ARCHIVE: &str = "archive";
const MEMBER_SECOND: &str = "memberSecond";

/// How a file relates to an earlier one with the same content, whose name each variant has.
pub(super) enum Earlier {
    /// It is that file, whose records were sent up to this position.
    Renamed(String, u64),
    /// It is a copy, or a new delivery of the same rows.
    Repeated {
        name: String,
        /// The [`content_id`] that the earlier file had.
        content: u64,
        /// Whether both are equal as a whole, and not just in a file of an archive.
        is_whole: bool,
        repeat: Repeat,
    },
}

/// A file, or a file in it.
pub(super) struct Part<'a> {
    content: String,
    /// Its name, if it is in an archive.
    member: Option<&'a str>,
    /// Its time of modification, if it has all records of the file. Only then can a rename move its rows.
    second: Option<i64>,
}

/// The offsets that this task has emitted, by content. The committed ones may be older.
#[derive(Default)]
pub(super) struct Contents(HashMap<String, SourceOffset>);

/// Identifies the content of a file whose bytes have this checksum, by its `decompressed` length and checksum if it has
/// them. The import identifies a large compressed one.
pub(super) fn content_of(
    file: &InputFile,
    checksum: u32,
    decompressed: Option<(u64, u32)>,
    import: &mut Import,
) -> String {
    if decompressed.is_none() {
        import.identify_large_content();
    }
    content_text(decompressed.unwrap_or((file.length, checksum)))
}

fn content_text((length, checksum): (u64, u32)) -> String {
    format!("{length}:{checksum:08x}")
}

/// A content as the importer stores it.
pub(super) fn content_id(content: &str) -> u64 {
    hash(content.as_bytes())
}

/// A file with this content, and then the files in it.
pub(super) fn parts<'a>(file: &InputFile, content: &str, import: &'a Import) -> Vec<Part<'a>> {
    let contents = [content.to_owned()].into_iter().chain(import.large_content().map(content_text));
    let whole = contents.map(|content| Part { content, member: None, second: Some(second_of(file)) });

    let archived = import.archived_files();
    let members = archived.iter().map(|member| Part {
        content: content_text(member.content),
        member: Some(&member.name),
        second: (archived.len() == 1).then(|| member.modified_seconds.unwrap_or_else(|| second_of(file))),
    });
    whole.chain(members).collect()
}

impl Contents {
    /// The other files of the directory `input` that were imported with the content of these parts.
    pub(super) fn find(
        &self,
        context: &dyn SourceTaskContext,
        input: &Path,
        file: &InputFile,
        parts: &[Part<'_>],
    ) -> Result<Vec<Earlier>> {
        let partitions: Vec<_> = parts.iter().map(|part| partition(&part.content)).collect();
        let stored = context.offsets(&partitions)?;

        let related = parts
            .iter()
            .zip(&stored)
            .filter_map(|(part, stored)| relate(input, file, part, self.0.get(&part.content).or(stored.as_ref())?));
        Ok(related.collect())
    }

    /// Notes that a file was sent up to its end at `place`, and returns the checkpoints that follow `records`.
    pub(super) fn add(&mut self, parts: &[Part<'_>], file: &InputFile, place: u64, records: usize) -> Vec<Checkpoint> {
        let mut checkpoints = Vec::new();
        for part in parts {
            let mut offset = SourceOffset::new();
            offset.insert("fileName".into(), json!(file.relative_name()));
            offset.insert("second".into(), json!(second_of(file)));
            if part.second.is_some() {
                offset.insert("offset".into(), json!(place));
            }
            if let Some(member) = part.member {
                offset.insert(MEMBER.into(), json!(member));
                offset.insert(ARCHIVE.into(), json!(parts[0].content));
                offset.insert(MEMBER_SECOND.into(), json!(part.second));
            }

            self.0.insert(part.content.clone(), offset.clone());
            checkpoints.push(Checkpoint::new(records, Arc::new(partition(&part.content)), offset));
        }
        checkpoints
    }
}

fn relate(input: &Path, file: &InputFile, part: &Part<'_>, offset: &SourceOffset) -> Option<Earlier> {
    let field = |name| offset.get(name).and_then(Json::as_str);
    let name = field("fileName")?;
    if name == file.relative_name() {
        return None;
    }

    let second = offset.get("second")?.as_i64()?;
    let member = field(MEMBER);
    let has_same_time = match (member, part.member) {
        (None, _) => part.second == Some(second),
        (Some(_), None) => part.second == offset.get(MEMBER_SECOND).and_then(Json::as_i64),
        // Another archive of the same file may be a new delivery.
        (Some(_), Some(_)) => false,
    };
    let is_still_there = fs::metadata(input.join(name)).is_ok_and(|found| found.mtime() == second);
    if has_same_time && !is_still_there {
        return Some(Earlier::Renamed(name.to_owned(), offset.get("offset")?.as_u64()?));
    }

    let path = part.member.map_or_else(|| file.path.clone(), |member| input.join(member));
    let repeat = Repeat {
        name: path.display().to_string(),
        earlier: member.unwrap_or(name).to_owned(),
        has_all_rows: part.second.is_some(),
    };
    Some(Earlier::Repeated {
        name: name.to_owned(),
        content: content_id(field(ARCHIVE).unwrap_or(&part.content)),
        is_whole: member.is_none() && part.member.is_none(),
        repeat,
    })
}

/// Compressors keep the time of modification, but some drop its fraction.
fn second_of(file: &InputFile) -> i64 {
    file.modified.div_euclid(1000)
}

fn partition(content: &str) -> SourcePartition {
    SourcePartition::from_iter([(CONTENT.to_owned(), json!(content))])
}
