//! Decides when the change logs may publish a table that they withhold from their readers (invariant 23).
//!
//! One end marker reaches all sinks of a topic, so they share one decision:
//!
//! | The table's change logs | The marker |
//! |---|---|
//! | None lacks a change, or there is none. | It is due. |
//! | All lack a change. | It waits, because the topic does not give the right rows yet. |
//! | One is corrected, and the worker is about to repair another. | It waits for that repair. |
//! | One is corrected, and the others are halted, wait for a user, or could not be compared. | It is due. |
//!
//! In the last case, the corrections are in the topic, so the other logs get them before the marker. Such a log stays
//! reported until its own comparison, and the catalog does not serve its table meanwhile. Waiting for it would keep all
//! later changes from the readers of a sound sink, for as long as one sink is paused.
//!
//! Copies by key and stream applications withhold nothing, so no marker waits for them.
//!
//! A table that is gone cannot be repaired. It is reported, and its marker waits until a user dismisses that.

use super::{
    consumers::Consumers,
    facts::{CopyFacts, TableFacts},
    planner::{Trigger, plan},
};
use levada_table_sync::TableRecord;

/// The tables whose end marker is due.
pub(crate) fn repaired_tables<'a>(consumers: &Consumers<'a>) -> Vec<&'a TableRecord> {
    let withheld = consumers.pipeline.current().filter(|record| record.awaits_repair_end);
    withheld.filter(|record| has_ended(&consumers.facts(record), consumers.may_have_unknown_log(record))).collect()
}

fn has_ended(facts: &TableFacts, may_have_unknown_log: bool) -> bool {
    if facts.record.is_gone {
        return facts.own.dismissed >= facts.record.revision;
    }

    // No table is withheld for an announced rename.
    let lacks_change = |log: &CopyFacts| facts.missing_from(log).any(|change| !change.is_announced_rename);
    let sinks = facts.logs().filter(|log| log.application.is_none());
    let (outdated, corrected): (Vec<_>, Vec<_>) = sinks.partition(|log| lacks_change(log));

    if corrected.is_empty() {
        // Just after a worker's start, a sink has not declared yet that it is a change log.
        let unknown = CopyFacts { keeps_history: true, ..CopyFacts::default() };
        return outdated.is_empty() && !(may_have_unknown_log && lacks_change(&unknown));
    }

    let can_be_repaired = |log: &CopyFacts| log.is_writing && facts.undecided(log).is_none();
    let is_repair_ahead = outdated.into_iter().any(can_be_repaired)
        && facts.failed_read(facts.unsent()).is_none()
        && plan(facts, Trigger::Change).is_ok();
    !is_repair_ahead
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NeedsUser;
    use levada_table_sync::{
        Outcome, Review,
        change::{Certainty, Change, ChangeSubject, LogRepair},
    };

    type Edit = fn(&mut TableFacts);

    /// A table whose two logs lack its conversion at revision 5.
    fn converted() -> TableFacts {
        let change = Change::new(Certainty::Likely, ChangeSubject::Converted, "");
        let changes = vec![Change { revision: 5, log_repair: Some(LogRepair::Compare), ..change }];
        let log = CopyFacts { keeps_history: true, is_writing: true, compares: true, ..CopyFacts::default() };

        TableFacts {
            record: TableRecord { revision: 5, has_key: true, changes, ..TableRecord::default() },
            copies: vec![log.clone(), log],
            ..TableFacts::default()
        }
    }

    fn ends_after(edit: impl FnOnce(&mut TableFacts)) -> bool {
        let mut facts = converted();
        edit(&mut facts);
        has_ended(&facts, false)
    }

    #[test]
    fn a_repair_ends_once_no_log_lacks_a_change() {
        let cases: [(Edit, bool); 9] = [
            (|_| {}, false),
            (|it| it.copies.iter_mut().for_each(|log| log.is_writing = false), false),
            (|it| it.objection = Some(NeedsUser::UnknownConsumers), false),
            (|it| it.own = Review::dismissed(4), false),
            (|it| it.own = Review::dismissed(5), true),
            (|it| it.own = Review::sent(5), true),
            (|it| it.copies.iter_mut().for_each(|log| log.review = Review::settled(5)), true),
            (|it| it.copies.clear(), true),
            (|it| it.copies.iter_mut().for_each(|copy| copy.keeps_history = false), true),
        ];

        for (index, (edit, expected)) in cases.into_iter().enumerate() {
            assert_eq!(ends_after(edit), expected, "case {index}");
        }
    }

    #[test]
    fn a_corrected_log_waits_only_for_one_that_is_about_to_be_repaired() {
        let cases: [(Edit, bool); 4] = [
            (|_| {}, false),
            (|it| it.copies[1].is_writing = false, true),
            (|it| it.objection = Some(NeedsUser::UnknownConsumers), true),
            (|it| it.copies[1].review = Review::default().compared(5, &Outcome::default(), true, false), true),
        ];

        for (index, (edit, expected)) in cases.into_iter().enumerate() {
            let has_ended = ends_after(|facts| {
                facts.copies[0].review = Review::settled(5);
                edit(facts);
            });
            assert_eq!(has_ended, expected, "case {index}");
        }
    }

    #[test]
    fn a_withheld_table_that_is_gone_is_reported_until_a_dismissal_ends_its_hold() {
        let record = TableRecord { revision: 6, is_gone: true, awaits_repair_end: true, ..TableRecord::default() };

        let cases = [(Review::settled(6), false), (Review::dismissed(5), false), (Review::dismissed(6), true)];
        for (own, is_dismissed) in cases {
            let facts = TableFacts { record: record.clone(), own, ..converted() };

            assert_eq!(has_ended(&facts, false), is_dismissed);
            assert_eq!(facts.assess().report.notices.len(), if is_dismissed { 0 } else { 2 });
        }
    }

    #[test]
    fn a_sink_that_has_not_declared_itself_may_lack_an_open_change() {
        let facts = TableFacts { copies: Vec::new(), ..converted() };
        assert!(!has_ended(&facts, true));

        assert!(has_ended(&TableFacts { own: Review::dismissed(5), ..facts }, true));
    }
}
