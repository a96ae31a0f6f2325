//! Recognizes an imported object's content, also under another key, or if it is compressed, archived or extracted.
//!
//! Each content has an offset, which names the object whose rows the target has. A store renames by copying, so a rename
//! cannot be distinguished from a new delivery of the same rows.

use super::{discovery::Candidate, lane::content_id};
use levada_connector_api::{Checkpoint, Result, SourceOffset, SourcePartition, SourceTaskContext};
use levada_connector_importer::{Import, Repeat, Versions};
use serde_json::json;
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

/// The contents that stay in memory (invariant 9). Earlier ones are looked up in the committed offsets.
const MAX_RECENT: usize = 4096;

/// The latest offsets that this task has emitted.
#[derive(Default)]
pub(super) struct Repeats {
    /// By content, each with the number of its entries in `order`.
    recent: HashMap<String, (usize, SourceOffset)>,
    /// The contents as they were emitted, oldest first.
    order: VecDeque<String>,
}

/// How a valid object relates to the imported ones.
#[derive(Default)]
pub(super) struct Compared {
    /// Set if the target has some of its rows from another key.
    pub repeat: Option<Repeat>,
    /// Whether its content has been sent under its own key.
    pub was_sent: bool,
    /// The offsets of its new contents, which are stored once it has been sent.
    offsets: Vec<(String, SourceOffset)>,
}

impl Repeats {
    /// Compares a valid object, and the files in it.
    pub(super) fn compare(
        &self,
        context: &dyn SourceTaskContext,
        versions: Option<&Versions>,
        Candidate { object, selected }: &Candidate,
        import: &Import,
        checksum: (u64, u32),
    ) -> Result<Compared> {
        let archived = import.archived_files();
        let whole = [checksum].into_iter().chain(import.large_content()).map(|content| (&object.key, content));
        let members = archived.iter().map(|file| (&file.name, file.content));
        let mut compared = Compared::default();

        for (name, (length, crc)) in whole.chain(members) {
            let is_whole = *name == object.key;
            let content = format!("{length}:{crc:08x}:{}", selected.topic);
            let stored = match self.recent.get(&content) {
                Some((_, offset)) => Some(offset.clone()),
                None => context.offsets(&[partition(&content)])?.pop().flatten(),
            };

            if let Some((key, earlier, version)) = stored.as_ref().and_then(fields) {
                if key == object.key {
                    compared.was_sent |= is_whole;
                } else if !versions.map_or(Ok(false), |versions| versions.has_replaced(key, version, false, import))? {
                    let has_all_rows = is_whole || archived.len() == 1;
                    compared.repeat.get_or_insert(Repeat {
                        name: name.clone(),
                        earlier: earlier.to_owned(),
                        has_all_rows,
                    });
                    continue;
                }
            }

            let offset = SourceOffset::from_iter([
                ("key".to_owned(), json!(object.key)),
                ("name".to_owned(), json!(name)),
                ("version".to_owned(), json!(content_id(object).to_string())),
            ]);
            compared.offsets.push((content, offset));
        }
        Ok(compared)
    }

    /// Notes an object that has ended with the first `after` records of a batch.
    pub(super) fn add(&mut self, compared: &Compared, after: usize) -> Vec<Checkpoint> {
        for (content, offset) in &compared.offsets {
            let (entries, latest) = self.recent.entry(content.clone()).or_default();
            *entries += 1;
            latest.clone_from(offset);
            self.order.push_back(content.clone());
        }

        for oldest in self.order.drain(..self.order.len().saturating_sub(MAX_RECENT)) {
            match self.recent.get_mut(&oldest) {
                Some((entries @ 2.., _)) => *entries -= 1,
                _ => drop(self.recent.remove(&oldest)),
            }
        }

        let offsets = compared.offsets.iter();
        offsets.map(|(content, offset)| Checkpoint::new(after, Arc::new(partition(content)), offset.clone())).collect()
    }
}

fn partition(content: &str) -> SourcePartition {
    SourcePartition::from_iter([("content".to_owned(), json!(content))])
}

fn fields(offset: &SourceOffset) -> Option<(&str, &str, u64)> {
    let version = offset.get("version")?.as_str()?.parse().ok()?;
    Some((offset.get("key")?.as_str()?, offset.get("name")?.as_str()?, version))
}
