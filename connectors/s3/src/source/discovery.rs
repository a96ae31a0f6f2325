//! Finds the next objects: a page of the listing at a time, of which the first in order are kept.

use super::{
    bucket::Bucket,
    lane::{self, Lane, Place},
    selection::{Selected, hash},
};
use crate::config::SourceSettings;
use levada_connector_api::{ConnectorError, Result, SourcePartition, SourceTaskContext};
use levada_s3::{Listed, NextPage};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

/// Objects that are kept of one listing (invariant 9); the others are found by the next.
const KEPT: usize = 20_000;
/// Objects that were written at about the same time appear in any order, so the youngest wait so long.
const SETTLE_MS: i64 = 1000;

/// An object to read.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// As it was listed.
    pub object: Listed,
    /// Where it belongs.
    pub selected: Selected,
}

/// What a task knows of the bucket.
#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// What asks for the next page of the listing under way.
    next: Option<NextPage>,
    /// The first object of the listing under way that is not selected.
    unmatched: Option<String>,
    /// Whether the listing under way has an object that is selected.
    matched: bool,
    /// When the listing under way began, in milliseconds since the epoch.
    began: i64,
    found: BTreeMap<Place, Candidate>,
    /// The first of those that are too young, by lane: what comes behind it waits for it.
    young: HashMap<String, Place>,
    /// Whether there is more than was kept, or something too young.
    more: bool,
    lanes: HashMap<String, (Arc<SourcePartition>, Lane)>,
}

impl Discovery {
    /// Reads a page of the listing; true at its end.
    pub(super) fn list(
        &mut self,
        settings: &SourceSettings,
        bucket: &Bucket,
        context: &dyn SourceTaskContext,
    ) -> Result<bool> {
        if self.next.is_none() {
            (self.more, self.began) = (false, now());
            (self.unmatched, self.matched) = (None, false);
            self.young.clear();
        }
        let page = self.next.clone().unwrap_or_else(|| NextPage::After(settings.after.clone()));
        let page = bucket.list(&settings.prefix, &page)?;
        let now = now();
        // Empty objects have no records, and most of them stand for directories.
        for object in page.objects.into_iter().filter(|object| object.size != Some(0)) {
            let Some(selected) = settings.selection.select(&settings.prefix, &object) else {
                self.unmatched.get_or_insert(object.key);
                continue;
            };
            self.matched = true;
            let mine = hash(&selected.lane) % settings.tasks == settings.task;
            if !mine || object.modified < settings.since {
                continue;
            }
            let place = (selected.order, object.key.clone());
            if self.is_young(object.modified, now) {
                // A long listing of a busy bucket always meets young objects, and is not repeated at once for that.
                self.more |= now - object.modified < SETTLE_MS;
                let first = self.young.entry(selected.lane).or_insert_with(|| place.clone());
                *first = place.min(first.clone());
                continue;
            }
            if self.lane(settings, &selected.lane, context)?.1.is_done(&place) {
                continue;
            }
            self.found.insert(place, Candidate { object, selected });
            if self.found.len() > KEPT {
                self.found.pop_last();
                self.more = true;
            }
        }
        self.next = page.next;
        if self.next.is_none() {
            // All tasks list the same objects, so one reports.
            let unmatched = self.unmatched.as_ref().filter(|_| !self.matched && settings.task == 0);
            bucket.health.set_mismatch(unmatched.map(|key| settings.selection.mismatch(key)));
            let young = &self.young;
            self.found.retain(|place, found| young.get(&found.selected.lane).is_none_or(|first| place < first));
        }
        Ok(self.next.is_none())
    }

    /// Whether an object that was written at `modified` waits for the next listing. A listing misses objects that are written
    /// to pages which it has passed, and a lane would take those as done once it has read enough younger ones from later pages.
    /// An object from the future does not wait: the store's clock may be far ahead.
    fn is_young(&self, modified: i64, now: i64) -> bool {
        self.began - SETTLE_MS < modified && modified <= now
    }

    /// The next object; none before the listing is whole. Pages come in the order of keys, and a lane takes objects that are
    /// far before those it has read as done.
    pub(super) fn take(&mut self) -> Option<(Place, Candidate)> {
        if self.next.is_some() { None } else { self.found.pop_first() }
    }

    /// Forgets what was found: it may have changed.
    pub(super) fn forget(&mut self) {
        self.found.clear();
        self.next = None;
    }

    /// Puts an object back, to be opened again.
    pub(crate) fn put_back(&mut self, place: Place, candidate: Candidate) {
        self.found.insert(place, candidate);
    }

    /// Whether another listing would find more at once.
    pub(crate) fn has_more(&self) -> bool {
        self.more
    }

    /// A lane with its source partition.
    pub(crate) fn lane(
        &mut self,
        settings: &SourceSettings,
        name: &str,
        context: &dyn SourceTaskContext,
    ) -> Result<&mut (Arc<SourcePartition>, Lane)> {
        if !self.lanes.contains_key(name) {
            let partition = lane::partition(&settings.store.options.endpoint.bucket, &settings.prefix, name);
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
            let object = Listed { key: key.to_owned(), size: Some(1), etag: String::new(), modified: order };
            let (topic, lane) = ("t".into(), "t-0".to_owned());
            let selected = Selected { topic, partition: Some(0), lane, order, stem: None, tombstones: false };
            discovery.found.insert((order, key.to_owned()), Candidate { object, selected });
        };
        find(&mut discovery, 500, "country=AT/t+0+500.json");
        assert!(discovery.take().is_none(), "the next page may have an earlier one");
        find(&mut discovery, 0, "country=NO/t+0+0.json");
        discovery.next = None;
        let orders: Vec<_> = std::iter::from_fn(|| discovery.take()).map(|((order, _), _)| order).collect();
        assert_eq!(orders, [0, 500]);
    }
}
