//! With `preset=changes`, decides a table's topic as soon as a name changes hands, and adjusts the plans and the reads.
//!
//! The worker has to approve a topic that is not the name's own. No event and no offset leaves until it has responded.

use super::{capture::Capture, command::Command, incremental};
use crate::{binlog::TableName, history::Moves};
use levada_table_sync::{ForgetTables, history::KeptTopic};
use std::collections::BTreeSet;

/// Gives all tables their topics, including a `newcomer` that no statement may have shown. Returns false while the worker is
/// asked, whose response completes that.
pub(super) fn place(newcomer: Option<&TableName>, capture: &mut Capture) -> bool {
    let time_ms = database_time_ms(capture);
    let Capture { history, planner, commands, .. } = capture;
    if !history.is_change_log {
        return true;
    }

    let scan = history.tracker.scan_names(newcomer, planner, time_ms);
    let kept = history.tracker.histories().kept_topics(&scan);
    if let Some(topics) = history.approvals.request(kept, newcomer) {
        commands.push_front(Command::Approve(topics));
        return false;
    }

    let Moves { kept, taken, displaced } = history.tracker.follow_names(&scan, &history.approvals.approved());
    follow_routes(capture);

    for (from, to) in &kept {
        move_reads(from, to, capture);
    }
    for (from, to) in &taken {
        capture.offset.refills.rename(from, to);
        capture.offset.refills.forbid_in_step(to);
    }
    for table in &displaced {
        restart_reads(&table.to_string(), capture);
        capture.history.request_scan();
    }
    true
}

/// Like [`place`], but only if this table has a name whose topic may be that of another table.
pub(super) fn admit(name: &TableName, capture: &mut Capture) -> bool {
    !capture.awaits_topic(name) || place(Some(name), capture)
}

/// Takes the response to [`Command::Approve`].
pub(super) fn approved(approved: &BTreeSet<KeptTopic>, capture: &mut Capture) {
    let newcomer = capture.history.approvals.respond(approved);
    place(newcomer.as_ref(), capture);
}

/// Ends the claims on the names that have been free for too long. It precedes each statement that may take one.
pub(super) fn expire_names(capture: &mut Capture) {
    let time_ms = database_time_ms(capture);
    let histories = capture.history.tracker.histories_mut();

    if histories.routes().has_moves() {
        histories.expire_names(time_ms);
    }
}

/// Gives a table whose rows a user has requested the topic of its name, if that is free.
pub(super) fn return_to_named_topic(table: &str, capture: &mut Capture) {
    // The initial snapshot would send its rows without the truncation that such a topic may need.
    if capture.awaits_snapshot(table) {
        return;
    }

    let now_ms = capture.now_ms();
    if capture.history.tracker.histories_mut().return_to_named_topic(table, now_ms) {
        follow_routes(capture);
        restart_reads(table, capture);
    }
}

/// Forgets the gone tables whose topics the worker has deleted.
pub(super) fn forget(signal: &ForgetTables, capture: &mut Capture) {
    capture.announcer.forget(capture.history.tracker.histories_mut(), signal);
    follow_routes(capture);
}

/// Passes the histories' topics to the planner, and discards the plans that have other ones.
pub(super) fn follow_routes(capture: &mut Capture) {
    let Capture { history, planner, plans, load_plans, .. } = capture;
    let topics = &planner.scope.filters.topics;

    let had_moves = topics.routes().has_moves();
    topics.follow(history.tracker.histories());

    if had_moves || topics.routes().has_moves() {
        plans.retain(|_, plan| plan.table.topic == planner.topic(&plan.table.table_name()));
        load_plans.retain(|_, table| table.topic == planner.topic(&table.table_name()));
    }
}

/// Lets the reads of a table that has kept its topic continue under its new name.
fn move_reads(from: &str, to: &str, capture: &mut Capture) {
    let Capture { offset, history, streamed_keys, load_plans, .. } = capture;
    offset.rename_table(from, to);
    load_plans.remove(from);

    if streamed_keys.is_watching(from) {
        streamed_keys.forget(from);
        streamed_keys.watch(to);
    }
    if history.untried.remove(from) {
        history.untried.insert(to.to_owned());
    }
    if let Some(rows) = history.estimates.remove(from) {
        history.estimates.insert(to.to_owned(), rows);
    }
    incremental::report(capture);
}

/// Called when a table has got another topic, which lacks the rows that were read so far.
fn restart_reads(table: &str, capture: &mut Capture) {
    capture.plan_epoch += 1;
    capture.offset.refills.forbid_in_step(table);

    for load in capture.offset.loads.values_mut().filter(|load| load.table == table) {
        load.cursor = None;
        capture.streamed_keys.watch(table);
    }
}

/// The time of the last transaction. The worker's clock would end an hour too early in a backlog.
fn database_time_ms(capture: &Capture) -> i64 {
    capture.offset.clock.0.unwrap_or(0) / 1000
}
