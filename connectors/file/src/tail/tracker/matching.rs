//! Decides where to start reading a file that is new to the task. It may have been read before under this or another
//! name, be a copy of such a file, or be new.

use super::Tracker;
use crate::tail::{
    copies::{CopyMatch, Original, all_of},
    discovery::{Discovery, Facts},
    identity::{FileId, Progress},
    input::Input,
    names::{has_longer_name, may_be_copy, original_families},
    siblings::{Siblings, not_read},
    slot::{Notice, Slot},
    start_at_end::end_of_lines,
    tracked_file::{TrackedFile, find, fits},
};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

/// Where reading starts.
#[derive(Default)]
pub(super) struct StartDecision {
    /// The file, preceded by the previous file at its path if that has unread lines.
    pub tracked_files: Vec<TrackedFile>,
    /// A deleted file that this file is a copy of, and the position at which the copy ends. The lines before it are
    /// read from the copy.
    pub instead_of: Option<(FileId, Progress)>,
    /// Whether it is too early to decide if the file is a copy. The next scan tries again.
    pub waits: bool,
    /// The events to report.
    pub notices: Vec<Notice>,
    /// Why lines may be missing.
    pub gap: Option<String>,
}

/// Decides for the file at `path`. `quiet` means that it has not changed for a while.
pub(super) fn begin(
    tracker: &Tracker,
    path: &Path,
    facts: &Facts,
    files: &BTreeMap<PathBuf, Facts>,
    quiet: bool,
) -> io::Result<StartDecision> {
    let decompress = tracker.settings.decompress;
    let mut decision = StartDecision::default();
    let Some(slot) = tracker.slots.get(path) else { return Ok(decision) };
    let Some((_, file)) = find(path, facts.id)? else { return Ok(decision) };
    let mut input = Input::new(file, decompress);
    let stored = slot.stored.clone();
    let start = match &stored {
        // If nothing was read, device and inode do not identify the file, because inodes are reused.
        Some(own) if own.position > 0 && own.id.is_none_or(|id| id == facts.id) => {
            own_file(own, &mut input, &mut decision)?
        }
        own => {
            let elsewhere = tracker.slots.values().filter_map(|other| other.stored.as_ref()).chain(&slot.earlier);
            let renamed = elsewhere.filter(|other| other.id == Some(facts.id) && other.position > 0).cloned();
            match first_fit(renamed, &mut input)? {
                Some(start) => Some(start),
                None => replaced(tracker, path, own.as_ref(), files, &mut input, &mut decision)?,
            }
        }
    };
    if start.is_none()
        && matches!(tracker.settings.discovery, Discovery::Single(_))
        && let Some(own) = stored.filter(|own| own.head.len > 0)
    {
        rotated_while_stopped(path, own, &mut decision);
    } else if matches!(tracker.settings.discovery, Discovery::Single(_))
        && let Some(last) = slot.tracked_files.back()
    {
        // The path may have been rotated more than once since the last scan, as during a pause.
        let others: Vec<_> = slot.tracked_files.iter().rev().skip(1).map(|file| file.id).chain([facts.id]).collect();
        let siblings = Siblings::of(path);
        decision.gap = siblings.rotated_from(last).and_then(|id| siblings.missed_after(id, &others)).map(not_read);
    }
    let start = match start {
        None if tracker.skips_existing && slot.stored.is_none() => end_of_lines(&mut input, &tracker.settings.rules)?,
        known => known,
    };
    let start = match start {
        Some(start) => start,
        None => match copied(tracker, path, &mut input, quiet)? {
            Copied::Yes(progress) => progress,
            Copied::OfDeleted { id, read, whole } if read.position < whole.position => {
                decision.instead_of = Some((id, whole));
                read
            }
            Copied::OfDeleted { whole, .. } => whole,
            Copied::No => Progress::default(),
            Copied::Wait => return Ok(StartDecision { waits: true, ..StartDecision::default() }),
        },
    };
    let mut tracked = TrackedFile::new(facts.id, start, decompress);
    tracked.attach(input)?;
    decision.tracked_files.push(tracked);
    Ok(decision)
}

/// Handles a single path whose file is not the one that was read up to `own`. The unread lines of that file may be in a
/// rotated sibling.
fn rotated_while_stopped(path: &Path, own: Progress, decision: &mut StartDecision) {
    let siblings = Siblings::of(path);
    if decision.tracked_files.is_empty()
        && let Some(rest) = siblings.rest_of(&Original { progress: own, ..Original::default() })
    {
        decision.tracked_files.push(rest);
        decision.notices.clear();
    }
    decision.gap = match decision.tracked_files.first() {
        Some(old) => siblings.newer_than(old.id).map(not_read),
        None => Some("no readable copy of the old file is in its directory".to_owned()),
    };
}

/// Handles a stored offset that has this file's device and inode, or none.
fn own_file(own: &Progress, input: &mut Input, decision: &mut StartDecision) -> io::Result<Option<Progress>> {
    if fits(input, own)? {
        let hand_written = own.tail.len == 0 && own.head.len == 0 && own.position > 0;
        if hand_written && !matches!(input.bytes(own.position - 1, 1)?.as_deref(), Some(b"\n" | b"\r")) {
            decision.notices.push(Notice::InsideLine(own.position));
        }
        return Ok(Some(own.clone()));
    }
    let size = input.metadata()?.len();
    let truncated = Notice::Truncated { from: own.position, to: size };
    decision.notices.push(if size < own.position { truncated } else { Notice::Rewritten });
    Ok(None)
}

/// Handles a stored offset that belongs to another file.
fn replaced(
    tracker: &Tracker,
    path: &Path,
    own: Option<&Progress>,
    files: &BTreeMap<PathBuf, Facts>,
    input: &mut Input,
    decision: &mut StartDecision,
) -> io::Result<Option<Progress>> {
    if let Some((own, id)) = own.and_then(|own| own.id.map(|id| (own, id))) {
        match find(path, id)? {
            // It was renamed to a path that is followed separately.
            Some((next, _)) if files.contains_key(&next) => {}
            Some((_, file)) => {
                let mut old = Input::new(file, tracker.settings.decompress);
                if fits(&mut old, own)? {
                    let mut tracked = TrackedFile::new(id, own.clone(), tracker.settings.decompress);
                    tracked.attach(old)?;
                    decision.tracked_files.push(tracked);
                }
            }
            // The same content under another inode: restored, copied, or on a network mount.
            None if own.is_distinctive() && fits(input, own)? => return Ok(Some(own.clone())),
            None if own.position > 0 => decision.notices.push(Notice::Lost),
            None => {}
        }
    }
    Ok(None)
}

/// Decides whether a file without a stored offset is a copy of another file.
///
/// An apparent copy of a file that is still being read is postponed. Most of its unread lines will be read from the
/// original, and the remainder once the original is truncated or deleted. `quiet` means that the file has not changed
/// for a while.
///
/// A copy of a deleted file is not postponed. The next file of the rotation may already have taken over the deleted
/// file's path and offset, so after a restart only the copy's own offset shows that it was read.
fn copied(tracker: &Tracker, path: &Path, input: &mut Input, quiet: bool) -> io::Result<Copied> {
    // A compressor may write nothing for a long time, and until it does there is nothing to read.
    if same_rotation(tracker, path).next().is_some() && input.is_blank()? {
        return Ok(Copied::Wait);
    }
    for tracked in same_rotation(tracker, path).flat_map(|slot| &slot.tracked_files) {
        match tracked.is_survived_by(input) {
            Ok(Some(whole)) => {
                return Ok(Copied::OfDeleted { id: tracked.id, read: tracked.progress().clone(), whole });
            }
            Ok(None) => {}
            // The compressed file is still being written.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            Err(error) => return Err(error),
        }
    }
    let mut living = false;
    let mut best: Option<Progress> = None;
    for tracked in same_rotation(tracker, path).flat_map(|slot| &slot.tracked_files) {
        match tracked.original().begins_as(input)? {
            CopyMatch::Different => living |= tracked.is_about_to_emit(input)?,
            _ if !quiet => living = true,
            _ if tracked.holds(input)? => best = farthest(best, all_of(input)?),
            _ => match tracked.original().compare(input)? {
                CopyMatch::Copy(progress) if tracked.is_at_end() => best = farthest(best, progress),
                CopyMatch::Copy(_) => living = true,
                CopyMatch::Different | CopyMatch::Unclear => {}
            },
        }
    }
    let mut unclear = false;
    for original in gone(tracker, path) {
        match original.compare(input)? {
            // If the candidate is longer than what was read of this retired file, it may instead be a copy of the file
            // that is still being read.
            CopyMatch::Copy(progress) if living && input.len()? > progress.position => {}
            CopyMatch::Copy(progress) => best = farthest(best, progress),
            CopyMatch::Unclear => unclear = true,
            CopyMatch::Different => {}
        }
    }
    Ok(match best {
        Some(progress) => Copied::Yes(progress),
        None if living || (unclear && !quiet) => Copied::Wait,
        None => Copied::No,
    })
}

enum Copied {
    /// It is a copy, and was read up to this position.
    Yes(Progress),
    /// All of its content is in a deleted file, which was read up to this position.
    OfDeleted {
        id: FileId,
        read: Progress,
        whole: Progress,
    },
    No,
    /// It is too early to decide.
    Wait,
}

fn farthest(best: Option<Progress>, other: Progress) -> Option<Progress> {
    best.into_iter().chain([other]).max_by_key(|progress| progress.position)
}

/// Paths of the same rotation that the file at `path` may be a copy of.
fn same_rotation<'a>(tracker: &'a Tracker, path: &'a Path) -> impl Iterator<Item = &'a Slot> {
    let families = original_families(path);
    tracker.slots.values().filter(move |slot| families.contains(&slot.family) && has_longer_name(path, &slot.path))
}

/// Files of the same rotation that were retired, or that are known only from committed offsets.
fn gone<'a>(tracker: &'a Tracker, path: &'a Path) -> impl Iterator<Item = Original> + 'a {
    let stored = same_rotation(tracker, path).filter_map(Slot::unmatched);
    let earlier = tracker.slots.get(path).into_iter().flat_map(|slot| &slot.earlier);
    let known = |progress: &Progress| Original { progress: progress.clone(), ..Original::default() };
    let retired = tracker.retired.iter().filter(|retired| may_be_copy(path, &retired.path));
    stored.chain(earlier).map(known).chain(retired.map(|retired| retired.original.clone()))
}

/// The furthest progress that matches the input.
fn first_fit(candidates: impl Iterator<Item = Progress>, input: &mut Input) -> io::Result<Option<Progress>> {
    let mut candidates: Vec<_> = candidates.collect();
    candidates.sort_by_key(|progress| std::cmp::Reverse(progress.position));
    for progress in candidates {
        if fits(input, &progress)? {
            return Ok(Some(progress));
        }
    }
    Ok(None)
}
