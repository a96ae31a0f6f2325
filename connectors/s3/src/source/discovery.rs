//! Finds the next objects. It lists one page at a time, and keeps the objects that come first in read order.

use super::{
    bucket::Bucket,
    lane::{self, Current, Lane, Priority, SortKey},
};
use crate::{
    config::SourceSettings,
    selection::{LANES, Selected, hash},
};
use levada_connector_api::{ConnectorError, Result, SourcePartition, SourceTaskContext};
use levada_connector_importer::{growing::UNTERMINATED_WAITS, is_auxiliary};
use levada_store::{Listed, NextPage};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

/// Objects that are kept of one listing (invariant 9); the others are found by the next.
const KEPT: usize = 20_000;
/// Objects that are written at about the same time appear in any order, so the newest ones wait this long.
pub(super) const SETTLE_MS: i64 = 1000;
/// A later time does not come from the store's clock being ahead, because stores reject such a difference.
const MAX_CLOCK_SKEW_MS: i64 = 15 * 60 * 1000;

/// An object to read.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// Its entry in the listing.
    pub object: Listed,
    /// Its topic and lane.
    pub selected: Selected,
}

impl Candidate {
    pub(super) fn sort_key(&self) -> SortKey {
        (self.selected.order, self.object.key.clone())
    }

    /// Where reading starts: at `known`, if that is a position in this version of the object.
    pub(super) fn start(&self, known: Option<Current>) -> Current {
        let new = Current { sort_key: self.sort_key(), etag: self.object.version.clone(), records: 0, position: None };
        known.filter(|known| known.sort_key == new.sort_key && known.etag == new.etag).unwrap_or(new)
    }
}

/// What a task knows of the bucket.
#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// A preview stores no position, so it need not defer recent objects.
    is_preview: bool,
    /// The token for the next page of the current listing.
    next: Option<NextPage>,
    /// The first object of the current listing that is not selected.
    unmatched: Option<String>,
    /// Whether the current listing has a selected object.
    matched: bool,
    /// When the current listing started, in milliseconds since the epoch.
    began: i64,
    found: BTreeMap<(Priority, SortKey), Candidate>,
    /// The first object of each lane that is too recent. Later objects of the lane wait for it.
    young: HashMap<String, SortKey>,
    /// Whether objects were dropped from the listing, or were too recent.
    more: bool,
    /// Whether the current listing began early, because the previous one had more.
    is_repeated: bool,
    lanes: HashMap<String, (Arc<SourcePartition>, Lane)>,
    /// All lanes as they were stored at the first search for a content. `lanes` lacks those of other tasks, and those
    /// whose objects are gone.
    stored_lanes: Option<Vec<Lane>>,
}

impl Discovery {
    pub(super) fn new(is_preview: bool) -> Self {
        Self { is_preview, ..Self::default() }
    }

    /// Reads a page of the listing; true at its end. `is_reread` says whether a finished object is read again.
    pub(super) fn list(
        &mut self,
        settings: &SourceSettings,
        bucket: &Bucket,
        context: &dyn SourceTaskContext,
        mut is_reread: impl FnMut(&Listed) -> Result<bool>,
    ) -> Result<bool> {
        if self.next.is_none() {
            (self.is_repeated, self.more, self.began) = (self.more, false, now());
            (self.unmatched, self.matched) = (None, false);
            self.young.clear();
            self.lanes.values_mut().for_each(|(_, lane)| lane.begin_listing());

            // The list of reports is limited. Objects that did not fit in it are compared again, so that they appear.
            if !bucket.health.has_wait() {
                self.lanes.values_mut().for_each(|(_, lane)| lane.retry_waiting());
            }
        }
        let page = self.next.clone().unwrap_or_else(|| NextPage::After(settings.after.clone()));
        let page = bucket.list(&settings.prefix, &page)?;
        let now = now();
        // Empty objects have no records, and most of them stand for directories.
        for object in page.objects.into_iter().filter(|object| object.size != Some(0)) {
            if settings.detects() && is_auxiliary(object.key.strip_prefix(&settings.prefix).unwrap_or(&object.key)) {
                continue;
            }
            let Some(selected) = settings.selection.select(&settings.prefix, &object) else {
                self.unmatched.get_or_insert(object.key);
                continue;
            };
            self.matched = true;
            let mine = hash(&selected.lane) % settings.tasks == settings.task;
            if !mine || object.modified < settings.since {
                continue;
            }
            let sort_key = (selected.order, object.key.clone());
            let (_, lane) = self.lane(settings, &selected.lane, context)?;
            bucket.health.note_order(&selected.topic, lane);
            let priority = match lane.observe(&sort_key, &object) {
                Some(priority) => priority,
                None if is_reread(&object)? => lane.reopen(&sort_key),
                None => continue,
            };
            if self.is_young(object.modified, now) || self.may_change(settings, bucket, &object, priority) {
                // A long listing of a busy bucket always finds objects written since it began. So it is repeated only
                // once, except for objects of the last second.
                self.more |= !self.is_repeated || now - object.modified < SETTLE_MS;
                let first = self.young.entry(selected.lane).or_insert_with(|| sort_key.clone());
                *first = sort_key.min(first.clone());
                continue;
            }
            let order = if priority == Priority::Late { object.modified } else { selected.order };
            self.found.insert((priority, (order, sort_key.1)), Candidate { object, selected });
            if self.found.len() > KEPT {
                self.found.pop_last();
                self.more = true;
            }
        }
        self.next = page.next;
        if self.next.is_none() {
            // All tasks list the same objects, so only one task reports the mismatch.
            let unmatched = self.unmatched.as_ref().filter(|_| !self.matched && settings.task == 0);
            bucket.health.set_mismatch(unmatched.map(|key| settings.selection.mismatch(key)));
            let young = &self.young;
            self.found.retain(|(priority, sort_key), found| {
                *priority != Priority::Regular || young.get(&found.selected.lane).is_none_or(|first| sort_key < first)
            });
            let mut missed = 0_u64;
            let mut missed_in = 0;
            for (_, lane) in self.lanes.values_mut() {
                self.more |= lane.end_listing();
                lane.take_removed_waiting().iter().for_each(|key| bucket.health.end_wait(key));
                missed = missed.saturating_add(lane.missed);
                missed_in ^= lane.missed_in;
            }
            bucket.health.set_missed(settings.task, missed, missed_in);
        }
        Ok(self.next.is_none())
    }

    /// Whether an object that was written at `modified` is deferred to the next listing. A listing misses objects that
    /// are added to pages it has already fetched. A lane would treat those as finished once it had read enough newer
    /// objects from later pages. An object with a future timestamp is not deferred, because the store's clock may be
    /// far ahead.
    fn is_young(&self, modified: i64, now: i64) -> bool {
        !self.is_preview && self.began - SETTLE_MS < modified && modified <= now
    }

    /// Whether an object waits for `file.minimum.age.ms`.
    fn may_change(&self, settings: &SourceSettings, bucket: &Bucket, object: &Listed, priority: Priority) -> bool {
        let minimum = i64::try_from(settings.minimum_age.as_millis()).unwrap_or(i64::MAX);
        let age = self.began.saturating_sub(object.modified);
        if self.is_preview || minimum == 0 || priority == Priority::Resumed || age < -MAX_CLOCK_SKEW_MS {
            return false;
        }
        if age < minimum {
            return true;
        }

        // A late object must not wait longer than the others, which are read in the order of their times.
        let may_grow = settings.has_mutable_objects() && priority == Priority::Regular;
        may_grow && age < minimum.saturating_mul(UNTERMINATED_WAITS.into()) && bucket.may_end_within_line(object)
    }

    /// The next object, or `None` until the listing is complete. Pages arrive in key order instead of read order, and a
    /// lane treats objects that sort far before the ones it has read as finished.
    pub(super) fn take(&mut self) -> Option<Candidate> {
        if self.next.is_some() { None } else { self.found.pop_first().map(|(_, found)| found) }
    }

    /// Whether [`Self::take`] has an object.
    pub(super) fn has_next(&self) -> bool {
        self.next.is_none() && !self.found.is_empty()
    }

    /// The objects of the listing that are yet to be read.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &Candidate> {
        self.found.values()
    }

    /// Discards the listing, which may be outdated.
    pub(super) fn forget(&mut self) {
        self.found.clear();
        self.next = None;
    }

    /// Puts an object back, to be opened again.
    pub(crate) fn put_back(&mut self, candidate: Candidate) {
        self.found.insert((Priority::Resumed, candidate.sort_key()), candidate);
    }

    /// Whether another listing would find more at once.
    pub(crate) fn has_more(&self) -> bool {
        self.more
    }

    /// The key of a recently imported object that had this content.
    pub(super) fn key_of_content(
        &mut self,
        settings: &SourceSettings,
        content: u64,
        context: &dyn SourceTaskContext,
    ) -> Result<Option<&str>> {
        if self.stored_lanes.is_none() {
            let bucket = settings.store.options.bucket();
            let partitions: Vec<_> =
                (0..LANES).map(|number| lane::partition(bucket, &settings.prefix, &number.to_string())).collect();
            self.stored_lanes = Some(context.offsets(&partitions)?.iter().flatten().map(Lane::of).collect());
        }

        let own = self.lanes.values().map(|(_, lane)| lane);
        Ok(own.chain(self.stored_lanes.iter().flatten()).find_map(|lane| lane.key_of_content(content)))
    }

    /// A lane with its source partition.
    pub(crate) fn lane(
        &mut self,
        settings: &SourceSettings,
        name: &str,
        context: &dyn SourceTaskContext,
    ) -> Result<&mut (Arc<SourcePartition>, Lane)> {
        if !self.lanes.contains_key(name) {
            let partition = lane::partition(settings.store.options.bucket(), &settings.prefix, name);
            let offset = context.offsets(std::slice::from_ref(&partition))?.pop().flatten();
            let lane = offset.map(|offset| Lane::of(&offset)).unwrap_or_default();
            self.lanes.insert(name.to_owned(), (Arc::new(partition), lane));
        }
        self.lanes
            .get_mut(name)
            .ok_or_else(|| ConnectorError::fatal("the read position of a source partition is missing"))
    }
}

fn now() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_that_were_written_during_a_listing_wait_for_the_next() {
        let discovery = Discovery { began: 100_000, ..Discovery::default() };
        let young = [99_000, 99_500, 130_000, 159_900, 170_000].map(|modified| discovery.is_young(modified, 160_000));
        assert_eq!(young, [false, true, true, true, false]);
    }

    #[test]
    fn objects_are_read_in_their_order_whatever_page_they_are_on() {
        let mut discovery = Discovery { next: Some(NextPage::Token("page 2".to_owned())), ..Discovery::default() };
        let find = |discovery: &mut Discovery, order: i64, key: &str| {
            let object = Listed { key: key.to_owned(), size: Some(1), version: String::new(), modified: order };
            let (topic, lane) = ("t".into(), "t-0".to_owned());
            let selected = Selected { topic, partition: Some(0), lane, order, stem: None, tombstones: false };
            discovery.found.insert((Priority::Regular, (order, key.to_owned())), Candidate { object, selected });
        };
        find(&mut discovery, 500, "country=AT/t+0+500.json");
        assert!(discovery.take().is_none(), "the next page may have an earlier one");
        find(&mut discovery, 0, "country=NO/t+0+0.json");
        discovery.next = None;
        let orders: Vec<_> = std::iter::from_fn(|| discovery.take()).map(|found| found.selected.order).collect();
        assert_eq!(orders, [0, 500]);
    }
}
