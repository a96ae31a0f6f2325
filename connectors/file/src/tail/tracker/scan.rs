//! A tracker's scan: finds new files, detects what happened to known ones, and matches them up.

use super::{Tracker, Waiting, matching};
use crate::tail::{
    Notifications,
    copies::Original,
    discovery::{Discovery, Facts, Found, PathKind},
    identity::{FileId, Progress, partition_of},
    names::earlier_names,
    slot::{Gap, Outcome, Slot, name_of},
    tracked_file::{ReadError, TrackedFile},
};
use levada_connector_api::{Result, SourcePartition};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    path::{Path, PathBuf},
    time::Duration,
};

/// The maximum number of remembered paths without a file.
const EMPTY: usize = 10_000;

impl Tracker {
    /// Scans for new files and for changes of the known ones.
    pub(crate) fn scan(&mut self, now: Duration, hints: &mut Notifications) -> Result<()> {
        (self.scan_soon, self.found) = (false, None);
        let found = self.settings.discovery.scan();
        hints.watch(&found.directories);
        self.report_event(&found)?;
        self.add_paths(&found)?;
        self.follow_renames(&found.files);

        let first_start = match &self.settings.start_at_end {
            Some(start) => start.first_start(&*self.context)?,
            None => None,
        };
        self.skips_existing = first_start.is_some();
        self.add_new_files(&found.files, now)?;
        self.skips_existing = false;
        self.settings.start_at_end = None;
        // This checkpoint follows those of the skipped files, so it is never committed without them.
        self.checkpoints.extend(first_start);

        let retired = self.retired.back().map(|retired| retired.original.progress.clone());
        let paths: Vec<PathBuf> = self.slots.keys().cloned().collect();
        for path in paths {
            self.scan_path(&path, found.files.get(&path), now)?;
        }
        if !self.waiting.is_empty() && retired != self.retired.back().map(|retired| retired.original.progress.clone()) {
            // A postponed copy can now be added, because its original was just truncated. The copy's offset must be
            // committed together with the offset that resets the original.
            self.add_new_files(&found.files, now)?;
        }
        self.forget_empty(&found.files);
        self.report(&found, now);
        self.close_some();
        self.found = Some(found);
        Ok(())
    }

    fn add_paths(&mut self, found: &Found) -> Result<()> {
        let single = match &self.settings.discovery {
            Discovery::Single(path) => Some(path),
            Discovery::Pattern(_) => None,
        };
        let new: Vec<PathBuf> =
            found.files.keys().chain(single).filter(|path| !self.slots.contains_key(*path)).cloned().collect();
        for some in new.chunks(1000) {
            let mut slots: Vec<Slot> = some.iter().cloned().map(Slot::new).collect();
            self.recall(&mut slots)?;
            self.slots.extend(slots.into_iter().map(|slot| (slot.path.clone(), slot)));
        }
        Ok(())
    }

    /// Loads the committed offsets of new paths and, if there are none, of their earlier names.
    fn recall(&self, slots: &mut [Slot]) -> Result<()> {
        let partitions: Vec<SourcePartition> = slots.iter().map(|slot| (*slot.partition).clone()).collect();
        let offsets = self.context.offsets(&partitions)?;
        for (slot, offset) in slots.iter_mut().zip(offsets) {
            slot.stored = offset.as_ref().and_then(Progress::of_offset);
        }
        if matches!(self.settings.discovery, Discovery::Single(_)) {
            return Ok(());
        }
        let unread = |slot: &Slot| slot.stored.as_ref().is_none_or(|stored| stored.position == 0);
        for slot in slots.iter_mut().filter(|slot| unread(slot)) {
            let partitions: Vec<SourcePartition> =
                earlier_names(&slot.path).iter().map(|path| partition_of(&name_of(path))).collect();
            if !partitions.is_empty() {
                let offsets = self.context.offsets(&partitions)?;
                slot.earlier = offsets.iter().flatten().filter_map(Progress::of_offset).collect();
            }
        }
        Ok(())
    }

    /// Moves the files that were renamed to another matching path into that path's slot.
    fn follow_renames(&mut self, files: &BTreeMap<PathBuf, Facts>) {
        let by_id: HashMap<FileId, &PathBuf> = files.iter().map(|(path, facts)| (facts.id, path)).collect();
        let mut moving: Vec<(PathBuf, TrackedFile)> = Vec::new();
        for (path, slot) in &mut self.slots {
            let here = files.get(path).map(|facts| facts.id);
            let mut index = 0;
            while let Some(tracked) = slot.tracked_files.get(index) {
                match by_id.get(&tracked.id) {
                    Some(next) if here != Some(tracked.id) && *next != path => {
                        if let Some(tracked) = slot.tracked_files.remove(index) {
                            slot.moved = true;
                            moving.push(((*next).clone(), tracked));
                        }
                    }
                    _ => index += 1,
                }
            }
        }
        for (path, tracked) in moving {
            let Some(slot) = self.slots.get_mut(&path) else { continue };
            slot.stored = None;
            let mut outcome = Outcome::default();
            outcome.checkpoints.push(slot.checkpoint(0, tracked.progress()));
            slot.push(tracked, &mut outcome);
            self.settle(&path, outcome);
        }
    }

    /// Adds the files that are not known yet.
    fn add_new_files(&mut self, files: &BTreeMap<PathBuf, Facts>, now: Duration) -> Result<()> {
        let mut known: HashSet<FileId> =
            self.slots.values().flat_map(|slot| slot.tracked_files.iter().map(|tracked| tracked.id)).collect();
        let mut placed = Vec::new();
        // Originals before their copies, which have the longer names.
        let mut in_order: Vec<_> = files.iter().collect();
        in_order.sort_by_key(|(path, _)| path.as_os_str().len());
        let mut waiting = HashMap::new();
        for (path, facts) in in_order {
            // One file under two names is read once.
            if facts.kind != PathKind::Regular || known.contains(&facts.id) {
                continue;
            }
            let quiet = self.wait_of(facts, now);
            match matching::begin(self, path, facts, files, quiet.1) {
                Ok(decision) if decision.waits => drop(waiting.insert(facts.id, quiet.0)),
                Ok(decision) => {
                    if let Some((id, progress)) = decision.instead_of
                        && let Some(tracked) =
                            self.slots.values_mut().flat_map(|s| &mut s.tracked_files).find(|tracked| tracked.id == id)
                    {
                        tracked.pass_to(progress);
                    }
                    let Some(slot) = self.slots.get_mut(path) else { continue };
                    let mut outcome = Outcome { notices: decision.notices, ..Outcome::default() };
                    placed.push(path);
                    slot.gap = decision.gap.map(Gap::new).or(slot.gap.take());
                    for tracked in decision.tracked_files {
                        known.insert(tracked.id);
                        let progress = tracked.progress();
                        if progress.position > 0 && slot.stored.as_ref() != Some(progress) {
                            // The progress comes from another path, whose offset will advance. Store it under this path
                            // too.
                            outcome.checkpoints.push(slot.checkpoint(0, progress));
                        }
                        slot.push(tracked, &mut outcome);
                    }
                    self.settle(path, outcome);
                }
                Err(error) => {
                    if let Some(error) = self.failed(path, &ReadError::Io(error), Duration::ZERO) {
                        return Err(error);
                    }
                }
            }
        }
        self.waiting = waiting;
        // Clear the stored progress last, because a file may match the stored progress of a path that was processed
        // before its own.
        for path in placed {
            let Some(slot) = self.slots.get_mut(path) else { continue };
            let mut outcome = Outcome::default();
            // Remember the previous file at this path, because a copy of it may appear later.
            let known = slot.unmatched().map(|progress| Original { progress: progress.clone(), ..Original::default() });
            outcome.retired.extend(known);
            (slot.stored, slot.earlier) = (None, Vec::new());
            self.settle(path, outcome);
        }
        Ok(())
    }

    /// Returns when a possible copy last changed, and whether it has been unchanged long enough to classify it without
    /// waiting for its original.
    fn wait_of(&self, facts: &Facts, now: Duration) -> (Waiting, bool) {
        let (size, modified) = (facts.size, facts.modified);
        let before = self.waiting.get(&facts.id).filter(|before| (before.size, before.modified) == (size, modified));
        let since = before.map_or(now, |before| before.since);
        (
            Waiting { size, modified, since },
            before.is_some() && now.saturating_sub(since) >= self.settings.waits.replaced,
        )
    }

    fn scan_path(&mut self, path: &Path, facts: Option<&Facts>, now: Duration) -> Result<()> {
        let (waits, idle_flush) = (self.settings.waits, self.settings.idle_flush);
        let Some(slot) = self.slots.get_mut(path) else { return Ok(()) };
        if now < slot.blocked_until {
            return Ok(());
        }
        let was_ready = slot.ready;
        match slot.scan(facts, now, waits, idle_flush) {
            Ok(mut outcome) => {
                if matches!(self.settings.discovery, Discovery::Single(_)) {
                    slot.read_copy_first(&mut outcome);
                }
                if slot.ready && !was_ready {
                    self.queue.push_back(path.to_owned());
                }
                self.settle(path, outcome);
                Ok(())
            }
            Err(error) => self.failed(path, &ReadError::Io(error), now).map_or(Ok(()), Err),
        }
    }

    fn forget_empty(&mut self, files: &BTreeMap<PathBuf, Facts>) {
        if self.slots.len() > files.len() + EMPTY {
            self.slots.retain(|path, slot| !slot.tracked_files.is_empty() || files.contains_key(path));
        }
    }

    /// Closes the least recently used files until the limit of open files is met.
    fn close_some(&mut self) {
        let tracked_files = self.slots.values_mut().flat_map(|slot| slot.tracked_files.iter_mut());
        let mut open: Vec<&mut TrackedFile> =
            tracked_files.filter(|tracked| tracked.is_open() && tracked.block.is_none()).collect();
        if open.len() > self.settings.max_open {
            open.sort_by_key(|tracked| tracked.used);
            let over = open.len() - self.settings.max_open;
            open.into_iter().take(over).for_each(TrackedFile::close);
        }
    }
}
