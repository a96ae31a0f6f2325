//! Recognizes an imported object's content under another key, also if it is compressed, archived or extracted.
//!
//! Each content has an offset, which names the object whose rows the target has.

use super::{discovery::Candidate, importing::content_id};
use levada_connector_api::{Checkpoint, Result, SourceOffset, SourcePartition, SourceTaskContext};
use levada_connector_importer::{Import, Versions};
use serde_json::json;
use std::{collections::VecDeque, sync::Arc};

/// The contents that stay in memory (invariant 9). Earlier ones are looked up in the committed offsets.
const MAX_RECENT: usize = 4096;

/// The latest offsets that this task has emitted, by content.
#[derive(Default)]
pub(super) struct Repeats(VecDeque<(String, SourceOffset)>);

/// What an object has added to its topic.
#[derive(Default)]
pub(super) struct Compared {
    /// The name of the object or of a file in it, and that of an earlier one with its content.
    pub repeated: Option<(String, String)>,
    pub checkpoints: Vec<Checkpoint>,
}

impl Repeats {
    /// Compares an object that has ended with the first `after` records of a batch. `checksum` identifies its content.
    pub(super) fn compare(
        &mut self,
        context: &dyn SourceTaskContext,
        versions: Option<&Versions>,
        Candidate { object, selected }: &Candidate,
        (import, checksum): (&Import, (u64, u32)),
        after: usize,
    ) -> Result<Compared> {
        let members = import.archived_files().iter().map(|file| (&file.name, file.content));
        let mut compared = Compared::default();

        for (name, (length, crc)) in [(&object.key, checksum)].into_iter().chain(members) {
            let content = format!("{length}:{crc:08x}:{}", selected.topic);
            let partition = SourcePartition::from_iter([("content".to_owned(), json!(content))]);
            let stored = match self.0.iter().rfind(|(recent, _)| *recent == content) {
                Some((_, offset)) => Some(offset.clone()),
                None => context.offsets(std::slice::from_ref(&partition))?.pop().flatten(),
            };

            if let Some((key, earlier, version)) = stored.as_ref().and_then(fields)
                && key != object.key
                && !versions.map_or(Ok(false), |versions| versions.has_replaced(key, version, false, import))?
            {
                compared.repeated.get_or_insert_with(|| (name.clone(), earlier.to_owned()));
                continue;
            }

            let offset = SourceOffset::from_iter([
                ("key".to_owned(), json!(object.key)),
                ("name".to_owned(), json!(name)),
                ("version".to_owned(), json!(content_id(object).to_string())),
            ]);
            compared.checkpoints.push(Checkpoint::new(after, Arc::new(partition), offset.clone()));

            self.0.push_back((content, offset));
            if self.0.len() > MAX_RECENT {
                self.0.pop_front();
            }
        }
        Ok(compared)
    }
}

fn fields(offset: &SourceOffset) -> Option<(&str, &str, u64)> {
    let version = offset.get("version")?.as_str()?.parse().ok()?;
    Some((offset.get("key")?.as_str()?, offset.get("name")?.as_str()?, version))
}
