//! The planner's reasons and limits, side by side for each kind of copy and each trigger.

use crate::{
    CopyFacts, Deletes, NeedsUser, SourceFacts, TableFacts,
    planning::{Repair, Trigger, plan},
};
use levada_table_sync::{
    Review, TableRecord,
    change::{Certainty, Change, ChangeSubject, LogRepair},
};

/// A plain copy, a mirror's copy and a change log, each of which differs since a change that needs a repair by key.
fn differing(subject: ChangeSubject, removes_rows: bool) -> [TableFacts; 3] {
    let change = Change::new(Certainty::Likely, subject, "it moved").sparse();
    let change = Change { revision: 10, removes_rows, log_repair: Some(LogRepair::Compare), ..change };
    let record = TableRecord { revision: 10, has_key: true, changes: vec![change], ..TableRecord::default() };
    let review = Review { differed: 10, ..Review::default() };
    let copy = CopyFacts { is_direct: true, compares: true, review, ..CopyFacts::default() };

    [(false, false), (true, false), (false, true)].map(|(replaces_copies, keeps_history)| TableFacts {
        record: record.clone(),
        source: SourceFacts { replaces_copies, ..SourceFacts::default() },
        copies: vec![CopyFacts { keeps_history, ..copy.clone() }],
        ..TableFacts::default()
    })
}

fn deletes(facts: &TableFacts, trigger: Trigger) -> Result<Deletes, NeedsUser> {
    match plan(facts, trigger)? {
        Repair::ByKey(mut copies) => copies.remove(0).1,
        other => panic!("{other:?} is no repair by key"),
    }
}

#[test]
fn only_a_change_that_has_removed_rows_lifts_the_limit_on_deletes() {
    use Deletes::{Any, Nothing, OnePercent};

    let converted = differing(ChangeSubject::Converted, false);
    let truncated = differing(ChangeSubject::SkippedTruncation, true);
    let limits = |all: &[TableFacts; 3], trigger| all.each_ref().map(|facts| deletes(facts, trigger).unwrap());

    assert_eq!(limits(&converted, Trigger::Change), [Nothing, OnePercent, OnePercent]);
    assert_eq!(limits(&truncated, Trigger::Change), [Any, Any, Any]);
    assert_eq!(limits(&truncated, Trigger::Audit), [Nothing, Nothing, OnePercent]);
}

#[test]
fn no_trigger_repairs_a_table_that_a_mirror_has_stopped() {
    let [_, mut mirror, _] = differing(ChangeSubject::Converted, false);
    mirror.record.changes[0].needs_confirmation = true;

    for trigger in [Trigger::Change, Trigger::Audit, Trigger::Request] {
        assert_eq!(plan(&mirror, trigger).err(), Some(NeedsUser::Stopped), "{trigger:?}");
    }
}
