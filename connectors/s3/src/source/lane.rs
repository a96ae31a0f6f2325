//! The progress of a lane, which is stored as its source offset. Pure state.

use levada_connector_api::{OffsetMap, SourceOffset, SourcePartition};
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;

/// The read order within a lane: by the offset of the first record or the modification time, then by key.
pub(super) type SortKey = (i64, String);

/// The number of finished objects that a lane remembers individually. Older ones are covered by a low watermark.
const REMEMBERED: usize = 100;

/// How far an object is read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Current {
    pub sort_key: SortKey,
    /// The object is read from its start again if this changes.
    pub etag: String,
    /// Values that were read.
    pub records: u64,
    /// The byte position of the next value, if reading can resume there.
    pub position: Option<u64>,
}

/// The progress of a lane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Lane {
    /// The low watermark: every object up to this one is finished.
    low: Option<SortKey>,
    done: BTreeSet<SortKey>,
    /// The object that is being read.
    pub current: Option<Current>,
}

/// The source partition of a lane.
pub(super) fn partition(bucket: &str, prefix: &str, lane: &str) -> SourcePartition {
    let mut partition = OffsetMap::new();
    partition.insert("bucket".to_owned(), json!(bucket));
    partition.insert("prefix".to_owned(), json!(prefix));
    partition.insert("lane".to_owned(), json!(lane));
    partition
}

impl Lane {
    /// Whether an object is finished.
    pub(crate) fn is_done(&self, sort_key: &SortKey) -> bool {
        self.low.as_ref().is_some_and(|low| sort_key <= low) || self.done.contains(sort_key)
    }

    /// Marks an object as finished.
    pub(super) fn finish(&mut self, sort_key: SortKey) {
        self.current = None;
        self.done.insert(sort_key);
        while self.done.len() > REMEMBERED {
            self.low = self.done.pop_first();
        }
    }

    /// The stored form.
    pub(super) fn offset(&self) -> SourceOffset {
        let sort_key = |(order, key): &SortKey| json!([order, key]);
        let mut offset = OffsetMap::new();
        if let Some(current) = &self.current {
            offset.insert("objectKey".to_owned(), json!(current.sort_key.1));
            offset.insert("order".to_owned(), json!(current.sort_key.0));
            offset.insert("eTag".to_owned(), json!(current.etag));
            offset.insert("recordNumber".to_owned(), json!(current.records));
            if let Some(position) = current.position {
                offset.insert("position".to_owned(), json!(position));
            }
        }
        if let Some(low) = &self.low {
            offset.insert("before".to_owned(), sort_key(low));
        }
        offset.insert("done".to_owned(), self.done.iter().map(sort_key).collect());
        offset
    }

    /// The inverse of [`Lane::offset`]. Malformed fields are ignored.
    pub(super) fn of(offset: &SourceOffset) -> Self {
        let sort_key = |json: &Json| Some((json.get(0)?.as_i64()?, json.get(1)?.as_str()?.to_owned()));
        let number = |name| offset.get(name).and_then(Json::as_u64);
        let current = || {
            Some(Current {
                sort_key: (offset.get("order")?.as_i64()?, offset.get("objectKey")?.as_str()?.to_owned()),
                etag: offset.get("eTag")?.as_str()?.to_owned(),
                records: number("recordNumber")?,
                position: number("position"),
            })
        };
        let done = offset.get("done").and_then(Json::as_array).into_iter().flatten();
        Self {
            low: offset.get("before").and_then(sort_key),
            done: done.filter_map(sort_key).collect(),
            current: current(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lane_stays_small_and_knows_late_objects() {
        let mut lane = Lane::default();
        let sort_key = |order: i64| (order, format!("key-{order}"));
        for order in (0..1000).filter(|order| *order != 950) {
            assert!(!lane.is_done(&sort_key(order)));
            lane.finish(sort_key(order));
        }
        lane.current = Some(Current { sort_key: sort_key(1000), etag: "\"e\"".into(), records: 7, position: Some(70) });
        let read = Lane::of(&lane.offset());
        assert_eq!(read, lane);
        assert!(read.is_done(&sort_key(0)) && read.is_done(&sort_key(999)), "what is done stays done");
        assert!(!read.is_done(&sort_key(950)) && !read.is_done(&sort_key(1000)), "a late object is read");
        assert!(serde_json::to_string(&read.offset()).unwrap().len() < 3000);
    }
}
