//! Finds the topics that have never had a row event, although they have announcements.

use super::row_search::RowSearch;
use crate::{
    execution::{command::Response, turn::Turn},
    pipeline::Sink,
};
use levada_status::repairs::PartitionPosition;
use std::collections::BTreeMap;

/// A longer topic is not read, because it has rows unless its empty table was migrated hundreds of times.
const MAX_OFFSETS: i64 = 1000;

/// What is known about the topics of one sink.
#[derive(Default)]
pub(crate) struct EmptyTopics {
    /// The running search, with the end offset that each of its topics had before it.
    search: Option<(RowSearch, BTreeMap<String, i64>)>,
    /// For each searched topic, the end offset up to which it has no row. `None` if it has one.
    searched: BTreeMap<String, Option<i64>>,
}

impl EmptyTopics {
    /// It has to see the `responses` of each step.
    pub(crate) fn receive(&mut self, responses: &[Response]) {
        let Some((search, end_offsets)) = &mut self.search else { return };
        search.receive(responses);
        let Some(found) = search.result() else { return };

        for (topic, first_row) in found {
            let end_offset = if first_row.is_none() { end_offsets.get(topic).copied() } else { None };
            self.searched.insert(topic.clone(), end_offset);
        }
        self.search = None;
    }

    /// Searches those of the source's topics that may have no row.
    pub(crate) fn search(&mut self, turn: &mut Turn<'_>, sink: &Sink) {
        if self.search.is_some() {
            return;
        }

        let written = &turn.pipeline.source.connector.topics;
        self.searched.retain(|topic, _| written.contains(topic));

        let mut starts = BTreeMap::new();
        let mut end_offsets = BTreeMap::new();
        for position in sink.positions.iter().flat_map(|positions| &positions.partitions) {
            let topic = &*position.partition.topic;
            if written.contains(topic) && self.needs_search(position) {
                starts.insert(topic.to_owned(), position.first_offset);
                end_offsets.insert(topic.to_owned(), position.end_offset);
            }
        }
        self.search = Some((RowSearch::start(turn, sink.name(), starts), end_offsets));
    }

    fn needs_search(&self, position: &PartitionPosition) -> bool {
        let has_all_records = position.start_offset == position.first_offset;
        let is_short = (1..=MAX_OFFSETS).contains(&(position.end_offset - position.first_offset));
        let has_row = self.searched.get(&*position.partition.topic) == Some(&None);

        has_all_records && is_short && !has_row && !self.contain(position)
    }

    /// Whether a topic is known to have no row up to its end.
    pub(crate) fn contain(&self, position: &PartitionPosition) -> bool {
        self.searched.get(&*position.partition.topic) == Some(&Some(position.end_offset))
    }
}
