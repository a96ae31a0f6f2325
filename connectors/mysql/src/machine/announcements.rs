//! With `preset=changes`, announces what scans have found, and ends the holds of repaired tables.
//!
//! A scan counts only once the stream has reached it. So until the next statement, its tables are those of the stream.

use super::{
    capture::{Capture, reading},
    command::Command,
    timers::Now,
};
use crate::table::with_earlier_types;
use std::{collections::BTreeSet, time::Duration};

/// The interval between checks whether a table's read or repair has ended.
const INTERVAL: Duration = Duration::from_millis(250);

/// Does what is due between two transactions, while no scan is needed.
pub(super) fn step(capture: &mut Capture, now: Now) {
    if now.elapsed < capture.history.announce_at {
        return;
    }

    capture.history.announce_at = now.elapsed + INTERVAL;
    announce(capture);
    if capture.announcer.has_unstored() {
        capture.commands.push_back(Command::Deliver);
    }
}

/// Announces the due tables. One that the last scan has not described is described by another.
pub(super) fn announce(capture: &mut Capture) {
    let Capture { announcer, history, offset, emitter, planner, is_in_snapshot, .. } = capture;
    let mut outlines = std::mem::take(&mut history.outlines);
    let histories = history.tracker.histories();
    if offset.initial.is_some() || !announcer.has_work(histories) {
        return;
    }

    let reading = |name: &str, _| reading(offset, name, is_in_snapshot(name));
    let mut undescribed = BTreeSet::new();
    for table in announcer.due(histories, usize::MAX, reading) {
        let outline = outlines.remove(&table.name).map(|outline| with_earlier_types(planner, histories, outline));
        if table.id.is_some() && outline.is_none() {
            undescribed.insert(table.name);
            continue;
        }

        for record in announcer.reached(histories, table, outline.as_ref()) {
            emitter.batch.push(record);
        }
    }
    for marker in announcer.end_markers(histories, reading) {
        emitter.batch.push(marker);
    }

    if announcer.awaits_scan(histories) || !undescribed.is_empty() {
        history.tracker.forget_named(&undescribed);
        history.request_scan();
    }
}
