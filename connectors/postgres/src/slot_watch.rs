//! What the metrics and the health say about a replication slot, whether or not a task reads it. Pure.

use crate::{
    catalog::SlotState,
    kinds::{SLOT_GROWING, SLOT_LOST},
};
use levada_connector_api::{Diagnostic, Gauge};
use levada_connector_debezium::progress::LogState;
use levada_table_sync::setup::database::SlotObservation;

/// The WAL that an unread slot may retain without a report, unless `slot.retained.max.bytes` is set.
const QUIET_BYTES: u64 = 1 << 30;

/// The state of the slot `name`, which may retain `limit` bytes of WAL.
pub(crate) fn log_state(name: &str, slot: &SlotState, limit: Option<u64>) -> LogState {
    LogState { lag_bytes: Some(u64::try_from(slot.behind).unwrap_or(0)), gauges: gauges(name, slot, limit) }
}

/// The same for a source that does not stream.
pub(crate) fn observation(name: &str, slot: &SlotState, limit: Option<u64>) -> SlotObservation {
    SlotObservation {
        name: name.to_owned(),
        retained_bytes: u64::try_from(slot.retained).unwrap_or(0),
        is_lost: slot.is_lost(),
        gauges: gauges(name, slot, limit),
        risk: risk(name, slot, limit),
    }
}

/// The observation of a slot that should exist and does not.
pub(crate) fn missing(name: &str) -> SlotObservation {
    SlotObservation {
        name: name.to_owned(),
        retained_bytes: 0,
        is_lost: true,
        gauges: vec![status_gauge(name, "missing")],
        risk: Some(lost(name, "it no longer exists")),
    }
}

fn lost(name: &str, reason: &str) -> Diagnostic {
    let text =
        format!("replication slot {name} is lost ({reason}), and with it the changes since the source's position");
    Diagnostic::note(text).with_kind(SLOT_LOST)
}

fn risk(name: &str, slot: &SlotState, limit: Option<u64>) -> Option<Diagnostic> {
    if slot.is_lost() {
        return Some(lost(name, slot.loss()));
    }

    // A dismissal of one stage does not hide a later one.
    let retained = u64::try_from(slot.retained).unwrap_or(0);
    let (stage, consequence) = match slot.safe {
        _ if slot.wal_status == "unreserved" => (
            "unreserved",
            "more than max_slot_wal_keep_size, so the server's next checkpoint discards its changes".to_owned(),
        ),
        Some(safe) if safe <= slot.retained => {
            ("half", format!("and loses its changes after {safe} more, which is the rest of max_slot_wal_keep_size"))
        }
        _ if retained > limit.unwrap_or(QUIET_BYTES) => ("large", "and can fill the server's disk".to_owned()),
        _ => return None,
    };

    let text = format!(
        "the source does not stream, and replication slot {name} retains {retained} bytes of WAL, {consequence}"
    );
    Some(Diagnostic::note(text).with_kind(SLOT_GROWING).with_occurrence(stage))
}

fn gauge(slot: &str, name: &str, value: i64) -> Gauge {
    Gauge { name: format!("postgres_slot_{name}"), labels: vec![("slot".to_owned(), slot.to_owned())], value }
}

fn status_gauge(slot: &str, status: &str) -> Gauge {
    let mut gauge = gauge(slot, "wal_status", 1);
    gauge.labels.push(("wal_status".to_owned(), status.to_owned()));
    gauge
}

fn gauges(name: &str, slot: &SlotState, limit: Option<u64>) -> Vec<Gauge> {
    let mut gauges = vec![
        gauge(name, "retained_bytes", slot.retained),
        gauge(name, "behind_bytes", slot.behind),
        gauge(name, "active", i64::from(slot.active_pid.is_some())),
    ];
    gauges.extend(slot.safe.map(|safe| gauge(name, "safe_wal_bytes", safe)));
    gauges.extend(limit.map(|limit| gauge(name, "retained_limit_bytes", i64::try_from(limit).unwrap_or(i64::MAX))));
    gauges.push(status_gauge(name, if slot.invalid.is_some() { "invalid" } else { &slot.wal_status }));
    gauges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_reported_only_once_it_nears_a_limit() {
        let slot = |status: &str, retained, safe| SlotState {
            wal_status: status.to_owned(),
            retained,
            safe,
            ..SlotState::at(1)
        };

        for (state, limit, expected) in [
            (slot("reserved", 100, None), None, None),
            (slot("reserved", 100, Some(101)), None, None),
            (slot("reserved", 100, Some(100)), None, Some(SLOT_GROWING)),
            (slot("reserved", 100, None), Some(99), Some(SLOT_GROWING)),
            (slot("extended", 2 << 30, None), None, Some(SLOT_GROWING)),
            (slot("extended", 2 << 30, None), Some(3 << 30), None),
            (slot("unreserved", 100, Some(-1)), None, Some(SLOT_GROWING)),
            (slot("lost", 0, None), None, Some(SLOT_LOST)),
        ] {
            assert_eq!(risk("s", &state, limit).map(|report| report.kind), expected, "{state:?}");
        }
    }
}
