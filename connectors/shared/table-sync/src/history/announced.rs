//! What a table's history stores about its announcements. The types are stored formats.
//!
//! A scan only counts what has to be announced, because it has no place among the records. The stream writes the
//! announcement, and stores the counts that it has covered. Earlier releases store neither, so an upgrade finds nothing due.

use crate::table::{outline::ColumnNumbers, revision::Revision};
use levada_table_format::{is_default, records::StoredSchema};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use serde_json::Value;

/// What the scans have found for a table's announcements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Findings {
    /// How often its announcement may have changed.
    #[serde(skip_serializing_if = "is_default")]
    pub changes: u32,
    /// How many of those changes have made its topic wrong.
    #[serde(skip_serializing_if = "is_default")]
    pub faults: u32,
    /// While no table has its name, the id of the last one.
    #[serde(skip_serializing_if = "is_default")]
    pub former_id: Option<u64>,
    /// How often another server has had the table's id for other columns.
    #[serde(skip_serializing_if = "is_default")]
    pub divergences: u32,
    /// Whether its topic may have events from before its first announcement.
    #[serde(skip_serializing_if = "is_default")]
    pub is_inherited: bool,
}

impl Findings {
    /// Counts a change.
    pub(super) fn add(&mut self, is_fault: bool) {
        self.changes = self.changes.wrapping_add(1);
        self.faults = self.faults.wrapping_add(is_fault.into());
    }
}

/// What a table's topic has got. It is committed together with those records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Announced {
    /// The version of the last announcement, or 0 if there was none.
    #[serde(skip_serializing_if = "is_default")]
    pub version: u64,
    /// A digest of the columns, the key and the row schema of the last events.
    #[serde(skip_serializing_if = "is_default")]
    pub layout_digest: Option<u64>,
    /// A digest of the rest of the last announcement, which only scans know.
    #[serde(skip_serializing_if = "is_default")]
    pub scan_digest: u64,
    /// A digest of the row filter, which no announcement shows. Another filter resets `scan_digest`, and so is announced.
    #[serde(skip_serializing_if = "is_default")]
    pub filter_digest: Option<u64>,
    /// The [`Findings::changes`] that are announced.
    #[serde(skip_serializing_if = "is_default")]
    pub changes: u32,
    /// The [`Findings::faults`] that the stream has reached, or that a read repairs.
    #[serde(skip_serializing_if = "is_default")]
    pub faults: u32,
    /// Whether one of those has got no mark `begin`, because the table could not be described then.
    #[serde(skip_serializing_if = "is_default")]
    pub lacks_mark: bool,
    /// Whether a further announcement may follow without a scan: with the former fields of a repaired table.
    #[serde(skip_serializing_if = "is_default")]
    pub is_partial: bool,
    /// Whether the worker has sent an [`AnnouncementRequest`](crate::AnnouncementRequest) that is still open.
    #[serde(skip_serializing_if = "is_default")]
    pub is_requested: bool,
    /// Whether an announcement has had the mark `begin`, and neither an end marker nor a truncation has followed.
    #[serde(skip_serializing_if = "is_default")]
    pub is_held: bool,
    /// The table's revision at that mark, as long as no scan has confirmed its cause.
    #[serde(skip_serializing_if = "is_default")]
    pub suspected_at: Option<Revision>,
    /// The changes up to this revision are known to be repaired or dismissed.
    #[serde(skip_serializing_if = "is_default")]
    pub repaired_until: Revision,
    /// Whether the topic has got an event. That is known if it was announced for the table's first read, or if 0.6.0 has
    /// examined the table.
    #[serde(skip_serializing_if = "is_default")]
    pub has_events: Option<bool>,
    /// The schema of the last key, for the records that are written without a plan of the table.
    #[serde(skip_serializing_if = "is_default")]
    pub key: Option<StoredSchema>,
    /// The schema and the name of the table in the last announcement.
    #[serde(skip_serializing_if = "is_default")]
    pub name: Option<(String, String)>,
    /// The topic of that name, if it is another one.
    #[serde(skip_serializing_if = "is_default")]
    pub named_topic: Option<String>,
    /// How the columns of the last events are numbered.
    #[serde(skip_serializing_if = "is_default")]
    pub numbering: Option<Numbering>,
    /// How often those numbers have become uncertain. The table is resynchronized each time.
    #[serde(skip_serializing_if = "is_default")]
    pub lost_numberings: u32,
}

/// What the numbers in a topic's last description mean.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Numbering {
    /// The database's id of the table.
    pub table: u64,
    /// The description's id. It changes when the numbers cannot be compared with earlier ones.
    pub id: u64,
    /// The last columns whose numbers were certain, if the stream does not give the numbers.
    #[serde(skip_serializing_if = "is_default")]
    pub columns: Option<ColumnNumbers>,
    /// A digest of the stream's columns, while their numbers are guessed.
    #[serde(skip_serializing_if = "is_default")]
    pub guess: Option<u64>,
    /// The [`Findings::divergences`] that the id accounts for.
    #[serde(skip_serializing_if = "is_default")]
    pub divergences: u32,
}

impl Announced {
    /// Also reads the `contents` that 0.6.0 has stored in its place: `"rows"`, or `{"empty": SCHEMAS}`.
    pub(super) fn deserialize_stored<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let has_events = match Value::deserialize(deserializer)? {
            Value::String(contents) => (contents == "rows").then_some(true),
            stored if stored.get("empty").is_some() => Some(false),
            stored => return serde_json::from_value(stored).map_err(D::Error::custom),
        };
        Ok(Self { has_events, ..Self::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::History;
    use serde_json::json;

    #[test]
    fn the_contents_of_an_earlier_release_say_whether_a_topic_has_events() {
        for (contents, has_events) in [(json!({"empty": {"row": {}}}), Some(false)), (json!("rows"), Some(true))] {
            let history = History::deserialize(json!({"levada_topic": "t", "contents": contents})).unwrap();
            assert_eq!(history.last_announced, Announced { has_events, ..Announced::default() });

            let stored = serde_json::to_value(&history).unwrap();
            assert_eq!(stored, json!({"levada_topic": "t", "last_announced": {"has_events": has_events}}));
            assert_eq!(History::deserialize(stored).unwrap(), history);
        }
    }
}
