//! Finds out whether a change log still has every record of its topic since the last truncation.
//!
//! A user may have moved some of its files, as to a warehouse. A comparison cannot see the rows in those files, so it
//! could not delete them there. Only a truncation corrects such a log.

use crate::{
    control::Control,
    feed::Sink,
    host::Host,
    log::{Log, Offsets},
    report::Completeness,
};
use levada_bus::GroupPosition;
use levada_connector_api::{ConnectorError, Result, cluster::BASE_STEP};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

/// The offsets without a row that may lie before a row: a tombstone or an announcement, and the marker of a transaction.
const MAX_SKIPPED: i64 = 2;
/// The limit of the separate ranges (invariant 9).
const MAX_RANGES: usize = 1 << 20;

/// The positions of a log's changes, which arrive in any order. Pure.
#[derive(Default)]
struct Positions {
    /// The first and the last position of each range. Covered ranges may overlap others.
    ranges: BTreeMap<i64, i64>,
}

impl Positions {
    /// Beyond the limit, a position is left out, and so looks like a hole.
    fn add(&mut self, position: i64) {
        let mut last = position;
        let following = self.ranges.range(position..=position.saturating_add(MAX_SKIPPED + 1)).next_back();
        if let Some((&first, &end)) = following.filter(|(first, _)| **first > position) {
            self.ranges.remove(&first);
            last = end;
        }

        let has_room = self.ranges.len() < MAX_RANGES;
        match self.ranges.range_mut(..=position).next_back() {
            Some((_, end)) if position <= end.saturating_add(MAX_SKIPPED + 1) => *end = last.max(*end),
            _ if has_room => _ = self.ranges.insert(position, last),
            _ => {}
        }
    }

    /// Adds positions that the files prove complete. Those of an earlier topic are left out.
    fn cover(&mut self, range: &Range<i64>) {
        if range.is_empty() {
            return;
        }

        let last = range.end - 1;
        let known = self.ranges.entry(range.start.max(base_of(last))).or_insert(last);
        *known = last.max(*known);
    }

    /// The offsets between the last truncation and `end_offset` that may be those of missing records. `None` if the
    /// positions are not those of one topic.
    fn holes(&self, truncation: Option<i64>, end_offset: i64) -> Option<Vec<Range<i64>>> {
        let base = self.ranges.last_key_value().map_or(0, |(_, last)| base_of(*last));
        let first = truncation.or(self.ranges.keys().next().copied());
        if first.is_some_and(|first| base_of(first) != base) {
            return None;
        }

        let mut holes = Vec::new();
        let mut next = truncation.map_or(0, |position| position - base);
        for (first, last) in self.ranges.iter().filter(|(_, last)| Some(**last) >= truncation) {
            holes.push(next..first.saturating_sub(base).min(end_offset));
            next = next.max(last - base + 1);
        }
        holes.push(next..end_offset);

        // Even a short hole at the start is checked, because a topic may begin with a row.
        holes.retain(|hole| !hole.is_empty() && (hole.start == 0 || hole.end - hole.start > MAX_SKIPPED));
        Some(holes)
    }
}

fn base_of(position: i64) -> i64 {
    position.saturating_sub(position.rem_euclid(BASE_STEP))
}

/// Whether a hole is no more than what precedes the first row of an announced table.
fn may_be_first_announcement(hole: &Range<i64>) -> bool {
    hole.start == 0 && hole.end <= MAX_SKIPPED
}

/// Why a scan may not have seen a whole log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Doubt {
    #[error("its changes have no order, because they are in several partitions")]
    SeveralPartitions,
    #[error("its topic has begun again since its first file")]
    SeveralTopics,
    #[error("its files lack the offsets {} to {}; some may have been moved", .0.start, .0.end - 1)]
    Hole(Range<i64>),
    #[error("its file that begins at offset {start} was moved or deleted")]
    MissingFile { start: i64, fails_view: bool },
}

impl Doubt {
    pub(crate) fn completeness(&self) -> Completeness {
        if matches!(self, Self::MissingFile { .. }) { Completeness::LacksFiles } else { Completeness::Unproven }
    }
}

/// Follows one scan of a change log.
pub(crate) struct Coverage {
    /// The partitions of its topics, as they were before the scan.
    partitions: Vec<GroupPosition>,
    positions: Positions,
}

impl Coverage {
    pub(crate) fn begin(host: &dyn Host, topics: &BTreeSet<Arc<str>>) -> Result<Self> {
        Ok(Self { partitions: host.positions_in(topics)?, positions: Positions::default() })
    }

    pub(crate) fn add(&mut self, position: i64) {
        self.positions.add(position);
    }

    /// `None` if the scan has seen the whole log.
    pub(crate) fn doubt(
        mut self,
        truncation: Option<i64>,
        sink: &mut Sink<'_>,
        control: &Control,
    ) -> Result<Option<Doubt>> {
        if self.partitions.is_empty() {
            return Ok(None);
        }
        if sink.target.sees_whole_target() {
            return Ok((self.partitions.len() > 1).then_some(Doubt::SeveralPartitions));
        }

        let files = sink.target.file_coverage()?;
        if let Some(missing) = files.missing.filter(|file| Some(file.end) > truncation) {
            return Ok(Some(Doubt::MissingFile { start: missing.start, fails_view: files.fails_view }));
        }

        let [GroupPosition { partition, committed, start, end, .. }] = &self.partitions[..] else {
            return Ok(Some(Doubt::SeveralPartitions));
        };
        for range in &files.complete {
            self.positions.cover(range);
        }

        let Some(holes) = self.positions.holes(truncation, committed.unwrap_or(0).min(*end)) else {
            return Ok(Some(Doubt::SeveralTopics));
        };

        // An aborted transaction leaves a hole too. Where no file covers it, only the topic shows the difference.
        let log = Log { host: sink.host, control };
        for hole in holes {
            if hole.start < *start {
                if may_be_first_announcement(&hole) {
                    continue;
                }
                return Ok(Some(Doubt::Hole(hole)));
            }

            let mut has_changes = false;
            let at = |offset| Offsets::from([(partition.clone(), offset)]);
            let read = log.read(&at(hole.start), &at(hole.end), |fetched| {
                let wires = fetched.records.into_iter().map(|raw| Ok(Some((fetched.partition.clone(), raw))));
                has_changes = !sink.effects(wires)?.is_empty();
                if has_changes { Err(ConnectorError::cancelled()) } else { Ok(()) }
            });
            if has_changes {
                return Ok(Some(Doubt::Hole(hole)));
            }
            read?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each hole's start and end. The order of the positions must not matter.
    fn holes(base: i64, offsets: &[i64], truncation: Option<i64>, end_offset: i64) -> Vec<(i64, i64)> {
        let mut results =
            (0..offsets.len().max(1)).flat_map(|turn| [(turn, false), (turn, true)]).map(|(turn, back)| {
                let mut order = offsets.to_vec();
                order.rotate_left(turn);
                if back {
                    order.reverse();
                }

                let mut positions = Positions::default();
                for offset in order {
                    positions.add(base + offset);
                }
                positions.holes(truncation.map(|offset| base + offset), end_offset).unwrap()
            });

        let first = results.next().unwrap();
        assert!(results.all(|other| other == first));
        first.into_iter().map(|hole| (hole.start, hole.end)).collect()
    }

    #[test]
    fn markers_and_tombstones_are_no_holes() {
        assert_eq!(holes(0, &[0, 1, 3, 6, 6, 7], None, 9), []);
        assert_eq!(holes(0, &[], None, 0), []);
    }

    #[test]
    fn finds_missing_files_at_the_start_in_the_middle_and_at_the_end() {
        for base in [0, 2 * BASE_STEP] {
            assert_eq!(holes(base, &[2, 3, 7, 8], None, 12), [(0, 2), (4, 7), (9, 12)]);
        }
        assert_eq!(holes(0, &[], None, 2), [(0, 2)]);
    }

    #[test]
    fn an_expired_announcement_before_the_first_row_is_no_missing_file() {
        assert_eq!([0..1, 0..2, 0..3, 4..6].map(|hole| may_be_first_announcement(&hole)), [true, true, false, false]);
    }

    #[test]
    fn files_before_the_last_truncation_do_not_matter() {
        assert_eq!(holes(0, &[5, 19, 20, 21], Some(20), 23), []);
        assert_eq!(holes(BASE_STEP, &[-BASE_STEP, 20, 30], Some(20), 31), [(21, 30)]);
    }

    #[test]
    fn a_hole_that_the_files_cover_needs_no_topic() {
        let mut positions = Positions::default();
        for position in [0, 10, 20, 30, 40] {
            positions.add(position);
        }
        positions.cover(&(11..41));

        assert_eq!(positions.holes(None, 50), Some(vec![1..10, 41..50]));
        assert_eq!(positions.holes(Some(20), 42), Some(vec![]));
    }

    #[test]
    fn the_files_of_two_topics_prove_nothing() {
        let mut positions = Positions::default();
        positions.add(0);
        positions.add(BASE_STEP);

        assert_eq!(positions.holes(None, 1), None);
    }
}
