//! Decides whether the slot and the server still have every change after a stored position.

use crate::{catalog::SlotState, config::MismatchStrategy, lsn::Lsn, offset::Position};
use levada_connector_debezium::gap_wait::Mismatch;
use std::fmt::Write;

/// The server's identity and state.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerFacts {
    /// Its system identifier, which initdb assigns.
    pub system: String,
    /// With a preset, the OID of the database.
    pub database: Option<u32>,
    /// Its timeline.
    pub timeline: i64,
    /// When it was started, in microseconds since 1970.
    pub started_micros: i64,
    /// The end of its WAL.
    pub end: Lsn,
    /// Whether its WAL is known to have ended before the stored position earlier, as after a restore.
    pub was_behind: bool,
    /// Whether it has restarted, and nothing shows whether its WAL had reached the stored position then.
    pub may_be_restored: bool,
    /// Where the stored position's timeline ended, if the server is on another one.
    pub switched: Option<Lsn>,
    /// The publication's name, if it was recreated after the stored position.
    pub republished: Option<String>,
    /// The quoted names of captured tables that were published at the stored position and no longer are.
    pub unpublished: Vec<String>,
}

impl ServerFacts {
    /// Identifies its WAL together with a position.
    pub(crate) fn mismatch(&self, position: &Position) -> Mismatch {
        let log = format!("{} {}", self.system, self.timeline);
        Mismatch { log, position: Lsn(position.resume().from).to_string() }
    }

    /// Whether its WAL ends before what was sent up to a position.
    pub(crate) fn ends_before(&self, position: &Position) -> bool {
        self.end < Lsn(position.resume().reached())
    }

    /// Whether it has continued the timeline of a position, and was started after that position was read.
    pub(crate) fn has_restarted_since(&self, position: &Position) -> bool {
        position.timeline == Some(self.timeline) && self.has_started_since(position)
    }

    /// The position's own time is only a fallback, because it may be from the worker's clock, or from the origin of a
    /// replicated commit.
    pub(crate) fn has_started_since(&self, position: &Position) -> bool {
        match position.started_micros {
            Some(started) => started != self.started_micros,
            None => self.started_micros > position.log.micros,
        }
    }
}

/// How to proceed from a stored position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GapDecision {
    /// Nothing is missing.
    Continue,
    /// The user accepts the gap. Resume at this position, or at a new slot.
    Skip(Option<Lsn>, String),
    /// Changes are missing.
    Gap {
        /// What is missing, and the fix.
        text: String,
        /// Whether a new slot is needed.
        recreate_slot: bool,
        /// Whether the position belongs to another server, so that the extent of the gap is unknown.
        foreign: bool,
    },
}

/// Compares a stored position with the server and its slot. `now_micros` gives the position's age.
pub(crate) fn evaluate(
    slot_name: &str,
    position: &Position,
    slot: Option<&SlotState>,
    server: &ServerFacts,
    strategy: MismatchStrategy,
    now_micros: i64,
) -> GapDecision {
    let stored = Lsn(position.resume().from);
    if let Some(system) = position.system.as_deref().filter(|system| *system != server.system) {
        let text = format!(
            "another server is behind this address: the stored position {stored} is of system {system}, this one \
             is {}. If that is intended, reset the connector's offsets (DELETE /connectors/NAME/offsets) for a new \
             snapshot",
            server.system
        );
        return GapDecision::Gap { text, recreate_slot: false, foreign: true };
    }
    if position.database.zip(server.database).is_some_and(|(then, now)| then != now) {
        let text = "another database has this name, as after a restore".to_owned();
        return GapDecision::Gap { text, recreate_slot: true, foreign: true };
    }
    // A failover was rolled back, or another standby was promoted (invariant 17).
    if let Some(timeline) = position.timeline.filter(|then| *then != server.timeline && server.switched.is_none()) {
        let text = format!(
            "the stored position {stored} is on timeline {timeline}, which is not in the history of this server's timeline {}: \
             changes were sent that it does not have, and others would be missed. Set snapshot.mode=when_needed to take a new \
             snapshot",
            server.timeline
        );
        return GapDecision::Gap { text, recreate_slot: true, foreign: false };
    }
    let reached = Lsn(position.resume().reached());
    if server.ends_before(position) {
        let text = format!(
            "the server's log ends at {}, before the stored position {reached}: it was restored or lost its last \
             changes. Set snapshot.mode=when_needed to take a new snapshot",
            server.end
        );
        return GapDecision::Gap { text, recreate_slot: true, foreign: false };
    }
    if server.was_behind {
        let text = format!(
            "the server's log has ended before the stored position {reached}, and has grown past it since: it was \
             restored or lost its last changes. Set snapshot.mode=when_needed to take a new snapshot"
        );
        return GapDecision::Gap { text, recreate_slot: true, foreign: false };
    }
    // A standby's stream continues on a new timeline without notice, so the stored timeline may be outdated. What this
    // very run of the server has sent is in its history.
    let is_own = position.standby_started_micros == Some(server.started_micros);
    if let Some(switched) = server.switched.filter(|switched| *switched < reached && !is_own) {
        let text = format!(
            "the server continued at {switched} on timeline {}, before the stored position {reached}: changes \
             between were sent that it does not have, and others in their place would be missed. Set \
             snapshot.mode=when_needed to take a new snapshot",
            server.timeline
        );
        return GapDecision::Gap { text, recreate_slot: true, foreign: false };
    }
    let trust = matches!(strategy, MismatchStrategy::TrustSlot | MismatchStrategy::TrustGreaterLsn);
    let missing =
        |what: String, until: Lsn| format!("{what}: {}", lost(stored, until, position.log.micros, now_micros));
    let fix = "Set snapshot.mode=when_needed to take a new snapshot, or offset.mismatch.strategy=trust_slot to \
                continue without these changes";
    let (text, recreate_slot, at) = match slot {
        None => (missing(format!("replication slot {slot_name} is gone"), server.end), true, None),
        Some(slot) if slot.is_lost() || slot.confirmed.is_none() => {
            let why = slot.loss();
            (missing(format!("replication slot {slot_name} can't be used any more ({why})"), server.end), true, None)
        }
        Some(slot) => match slot.confirmed {
            Some(confirmed) if confirmed > stored => {
                let what =
                    format!("replication slot {slot_name} begins at {confirmed}, after the stored position {stored}");
                // Before PostgreSQL 18, a slot cannot be read at a position at which its publication did not exist.
                (missing(what, confirmed), server.republished.is_some(), Some(confirmed))
            }
            _ => match (&server.republished, server.unpublished.as_slice()) {
                (Some(name), _) => {
                    let what =
                        format!("publication {name} was dropped or recreated since the stored position {stored}");
                    (missing(what, server.end), true, Some(stored))
                }
                (None, []) => return GapDecision::Continue,
                (None, tables) => (missing(taken_out(tables, stored), server.end), false, Some(stored)),
            },
        },
    };
    if trust {
        return GapDecision::Skip(at, text);
    }
    GapDecision::Gap { text: format!("{text}. {fix}"), recreate_slot, foreign: false }
}

/// Describes the gap of `tables`, which were removed from the publication.
fn taken_out(tables: &[String], stored: Lsn) -> String {
    let mut named = tables.get(..5).unwrap_or(tables).join(", ");
    if tables.len() > 5 {
        let _ = write!(named, " and {} more", tables.len() - 5);
    }
    format!(
        "captured tables were taken out of the publication since the stored position {stored} (exclude them with \
         table.exclude.list if that is intended): {named}"
    )
}

/// The gap in bytes and time.
fn lost(from: Lsn, to: Lsn, micros: i64, now_micros: i64) -> String {
    let bytes = to.0.saturating_sub(from.0);
    let mut text = format!("changes between {from} and {to} are missing ({bytes} bytes of log");
    let seconds = now_micros.saturating_sub(micros) / 1_000_000;
    if micros > 0 && seconds >= 0 {
        let _ = write!(text, "; the last stored change is {seconds} seconds old");
    }
    text.push(')');
    text
}

/// Finds the end of a timeline in the server's history file.
pub(crate) fn end_of_timeline(history: &str, timeline: i64) -> Option<Lsn> {
    history.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        let own = words.next()?.parse::<i64>().ok()?;
        (own == timeline).then(|| words.next()?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offset::LogPosition;

    fn stored_at(lsn: u64) -> Position {
        Position { log: LogPosition { lsn, ..LogPosition::default() }, ..Position::default() }
    }

    fn decision(
        position: &Position,
        slot: Option<&SlotState>,
        switched: Option<u64>,
        strategy: MismatchStrategy,
    ) -> GapDecision {
        evaluate("s", position, slot, &server(switched), strategy, 9_000_000)
    }

    fn server(switched: Option<u64>) -> ServerFacts {
        let system = "1".to_owned();
        let switched = switched.map(Lsn);
        ServerFacts { system, timeline: 2, end: Lsn(1000), switched, ..ServerFacts::default() }
    }

    #[test]
    fn a_recreated_publication_is_a_gap_that_needs_a_new_slot() {
        let at = stored_at(500);
        let server = ServerFacts { republished: Some("pub".to_owned()), ..server(None) };
        let snapshot_evaluated =
            |confirmed, strategy| evaluate("s", &at, Some(&SlotState::at(confirmed)), &server, strategy, 0);
        for confirmed in [400, 600] {
            let GapDecision::Gap { text, recreate_slot, .. } =
                snapshot_evaluated(confirmed, MismatchStrategy::NoValidation)
            else {
                panic!()
            };
            assert!(recreate_slot && text.contains("when_needed"), "{text}");
        }
        let GapDecision::Skip(place, text) = snapshot_evaluated(400, MismatchStrategy::TrustSlot) else { panic!() };
        assert_eq!(place, Some(Lsn(500)));
        assert!(text.contains("publication pub was dropped or recreated") && text.contains("500 bytes"), "{text}");
    }

    #[test]
    fn tables_taken_out_of_the_publication_are_a_gap_that_needs_no_new_slot() {
        let at = stored_at(500);
        let tables: Vec<_> = (1..=7).map(|number| format!("t{number}")).collect();
        let server = ServerFacts { unpublished: tables, ..server(None) };
        let snapshot_evaluated = |strategy| evaluate("s", &at, Some(&SlotState::at(400)), &server, strategy, 0);
        let GapDecision::Gap { text, recreate_slot, .. } = snapshot_evaluated(MismatchStrategy::NoValidation) else {
            panic!()
        };
        assert!(
            !recreate_slot && text.contains("t1, t2, t3, t4, t5 and 2 more") && text.contains("when_needed"),
            "{text}"
        );
        assert!(matches!(snapshot_evaluated(MismatchStrategy::TrustSlot), GapDecision::Skip(Some(Lsn(500)), _)));
    }

    #[test]
    fn a_server_that_lacks_the_sent_part_of_an_open_transaction_is_a_gap() {
        for (change, switched, is_gap) in [(900, None, false), (1100, None, true), (900, Some(600), true)] {
            let mut position = Position { system: Some("1".to_owned()), ..Position::default() };
            position.log.pass_commit(500);
            position.log.pass_change(change, "INSERT");

            let found = decision(&position, Some(&SlotState::at(500)), switched, MismatchStrategy::NoValidation);

            assert_eq!(found != GapDecision::Continue, is_gap, "{change} {switched:?}: {found:?}");
        }
    }

    #[test]
    fn every_gap_is_found() {
        let strict = MismatchStrategy::NoValidation;
        let at = |lsn| Position {
            log: LogPosition { lsn, commit: Some(lsn), micros: 2_000_000, ..LogPosition::default() },
            system: Some("1".to_owned()),
            ..Position::default()
        };
        assert_eq!(decision(&at(500), Some(&SlotState::at(400)), None, strict), GapDecision::Continue);
        assert_eq!(decision(&at(500), Some(&SlotState::at(500)), Some(600), strict), GapDecision::Continue);
        let is_gap = |decision: GapDecision, words: &[&str]| match decision {
            GapDecision::Gap { text, .. } => words.iter().for_each(|word| assert!(text.contains(word), "{text}")),
            other => panic!("{other:?}"),
        };
        is_gap(decision(&at(500), None, None, strict), &["is gone", "500 bytes", "7 seconds", "when_needed"]);
        is_gap(decision(&at(500), Some(&SlotState::at(600)), None, strict), &["0/258", "100 bytes"]);
        is_gap(decision(&at(500), Some(&SlotState::at(400)), Some(450), strict), &["timeline 2"]);
        is_gap(decision(&at(2000), Some(&SlotState::at(400)), None, strict), &["ends at"]);
        let on = |timeline| Position { timeline: Some(timeline), ..at(500) };
        is_gap(decision(&on(3), Some(&SlotState::at(400)), None, MismatchStrategy::TrustSlot), &["timeline 3"]);
        assert_eq!(decision(&on(2), Some(&SlotState::at(400)), None, strict), GapDecision::Continue);
        let lost = SlotState { wal_status: "lost".to_owned(), confirmed: None, ..SlotState::at(0) };
        is_gap(decision(&at(500), Some(&lost), None, strict), &["max_slot_wal_keep_size"]);
        let other = Position { system: Some("2".to_owned()), ..at(500) };
        let foreign = decision(&other, Some(&SlotState::at(400)), None, strict);
        assert!(matches!(foreign, GapDecision::Gap { foreign: true, .. }));
        is_gap(foreign, &["another server"]);
    }

    #[test]
    fn a_position_after_a_promotion_is_valid_only_on_the_server_that_sent_it() {
        let promoted = ServerFacts { started_micros: 7, ..server(Some(450)) };
        for (standby_started_micros, is_valid) in [(Some(7), true), (Some(6), false), (None, false)] {
            let at = Position { timeline: Some(1), standby_started_micros, ..stored_at(500) };
            let decision = evaluate("s", &at, Some(&SlotState::at(400)), &promoted, MismatchStrategy::NoValidation, 0);

            assert_eq!(decision == GapDecision::Continue, is_valid, "{standby_started_micros:?}");
        }
    }

    #[test]
    fn only_an_explicit_strategy_skips_changes() {
        let at = stored_at(500);
        let trusting = decision(&at, Some(&SlotState::at(600)), None, MismatchStrategy::TrustSlot);
        assert!(matches!(trusting, GapDecision::Skip(Some(Lsn(600)), _)));
        assert!(matches!(decision(&at, None, None, MismatchStrategy::TrustGreaterLsn), GapDecision::Skip(None, _)));
        assert!(matches!(decision(&at, None, None, MismatchStrategy::TrustOffset), GapDecision::Gap { .. }));
    }

    #[test]
    fn the_end_of_a_timeline_is_found() {
        let history = "1\t0/5000000\tno recovery target specified\n\n2\t0/7000000\tno recovery target specified\n";
        assert_eq!(end_of_timeline(history, 1), Some(Lsn(0x500_0000)));
        assert_eq!(end_of_timeline(history, 2), Some(Lsn(0x700_0000)));
        assert_eq!(end_of_timeline(history, 3), None);
    }
}
