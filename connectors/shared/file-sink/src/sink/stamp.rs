//! The stored formats by which a sink recognizes its target: the target record, and the stamp on each committed offset.

use super::{chain::Tail, descriptions::Summary};
use levada_connector_api::inventory::CompletedFile;
use serde::{Deserialize, Serialize};

/// Offset metadata is limited to 4096 bytes.
const MAX_OWNER_CHARS: usize = 250;

/// Why a table's files lack rows until it is read again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Incomplete {
    LateStart,
    RecreatedTopic,
    NewTarget,
    Restored,
    Skipped,
    #[serde(other)]
    UnknownEnd,
}

/// What a target knows about one table's folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TargetRecord {
    /// It changes whenever the folder stops being the unbroken continuation of its earlier files.
    pub id: String,
    /// The id that the offsets had when this one was chosen. They keep it until their next commit.
    pub former_id: Option<String>,
    pub cluster_id: String,
    pub recoveries: u16,
    /// The connector.
    pub owner: String,
    pub topic_id: Option<String>,
    /// The topic's name after the transforms, if that differs. It names the folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routed_topic: Option<String>,
    /// The hash of the keys that select the folder.
    pub location: String,
    /// The highest number of `target.accept` that has been used up.
    pub acceptance: u32,
    /// It is added to the topic's offsets in `__offset` and in file names.
    pub base: i64,
    pub has_files: bool,
    /// Whether the user has removed the owner's offset, so that the topic is written again.
    pub is_reset: bool,
    pub incomplete: Option<Incomplete>,
    /// The offset of the first record, if the folder was empty at a late start, and has had no other loss since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub empty_start: Option<i64>,
}

impl TargetRecord {
    /// The [`Self::owner`] of a connector's records.
    pub(super) fn owner_named(connector: &str) -> String {
        connector.chars().take(MAX_OWNER_CHARS).collect()
    }
}

/// What a task stores with an offset, after the boundaries. Earlier releases ignore it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stamp {
    /// How often the cluster had been restored.
    pub recoveries: u16,
    /// Whether the target may have records from this offset on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_behind: bool,
    /// Whether the topic had lost its first records when the sink began.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_trimmed: bool,
    /// Whether the sink began at an offset that a user or another program had committed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_inherited: bool,
    /// From this offset on, a change log has had only inserts, updates and deletes with a key. If a restored source sends
    /// those again, each key still ends with its last change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeatable_from: Option<i64>,
    /// A copy of the target record, once a sink with `preset=changes` has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record: Option<TargetRecord>,
    /// The hash of the directory or bucket, for a sink that keeps no target record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root: Option<u64>,
    /// When a sink first used that directory. Another disk under the same path has another time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_used_ms: Option<i64>,
    /// The highest number of `target.accept` that has been used up for that directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acceptance: Option<u32>,
    /// What a change log's next file follows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tail: Option<Tail>,
    /// See [`super::refill::Refills::unfinished`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refill: Option<i64>,
    /// What the target has stored about the table's columns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<Summary>,
    /// The partition's newest file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_file: Option<CompletedFile>,
}

impl Stamp {
    pub(super) fn decode(metadata: &str) -> Option<Self> {
        serde_json::from_str(metadata.get(metadata.find('{')?..)?).ok()
    }

    /// Omits the last file if the result would exceed `room` bytes, so that a long name displaces no boundary.
    pub(super) fn encode(&self, room: usize) -> String {
        let whole = serde_json::to_string(self).unwrap_or_default();
        if whole.len() <= room {
            return whole;
        }
        serde_json::to_string(&Self { last_file: None, ..self.clone() }).unwrap_or_default()
    }

    pub(super) fn base(&self) -> i64 {
        self.record.as_ref().map_or(0, |record| record.base)
    }

    /// Whether a complete file has a record at or after this position.
    pub(super) fn has_file_from(&self, position: i64) -> bool {
        self.tail.is_some_and(|tail| tail.end > position)
    }

    /// The offset of the announcement that began the unfinished refill, while no file has its mark.
    pub(super) fn unwritten_refill_offset(&self) -> Option<i64> {
        let position = self.refill.filter(|position| !self.has_file_from(*position))?;
        Some(position.saturating_sub(self.base()))
    }

    /// Whether the sink has read its topic from the start, and has not needed its folder yet. The topic of an empty table
    /// has only announcements.
    pub(super) fn precedes_first_row(&self) -> bool {
        let has_used_target = self.record.is_some() || self.root.is_some() || self.tail.is_some();
        !has_used_target && self.last_file.is_none() && self.has_read_all()
    }

    /// Whether the sink began at the first record that its topic has ever had.
    pub(super) fn has_read_all(&self) -> bool {
        !self.is_inherited && !self.is_trimmed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_file_is_omitted_from_a_stamp_without_room() {
        let plain = Stamp { recoveries: 3, ..Stamp::default() };
        let file = CompletedFile { name: "a".repeat(200), completed_ms: 7 };
        let stamp = Stamp { last_file: Some(file), ..plain.clone() };

        assert_eq!(Stamp::decode(&stamp.encode(200)), Some(plain));
        assert_eq!(Stamp::decode(&stamp.encode(300)), Some(stamp));
    }
}
