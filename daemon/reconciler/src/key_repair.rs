//! Decides whether a user should repair a changed table by key, which truncates no copy.

use crate::assessment::TableFacts;
use levada_table_sync::change::ChangeSubject;
use levada_table_sync::{
    Review,
    change::{Change, LogRepair},
};

/// Whether `levada verify --repair` is known to correct every copy within the default limit on deletes.
pub(crate) fn is_sufficient(facts: &TableFacts) -> bool {
    let is_comparable =
        |review: &Review| review.max_deletes.is_none() && !review.undecided.as_ref().is_some_and(|last| last.is_final);

    facts.record.has_key
        && facts.open().all(keeps_keys)
        && facts.sinks.iter().all(|sink| sink.is_direct && sink.gap_end_offset.is_none() && is_comparable(&sink.review))
        && facts.logs.iter().all(|log| log.is_direct && !log.has_gap && is_comparable(&log.review))
}

/// Whether the table still has each row of its copies, under the same key and with types that they can take.
fn keeps_keys(change: &Change) -> bool {
    if change.removes_rows
        || matches!(
            change.subject,
            ChangeSubject::Gap | ChangeSubject::Refiltered | ChangeSubject::Restricted | ChangeSubject::Skipped
        )
    {
        return false;
    }

    match change.log_repair {
        Some(LogRepair::Overwrite | LogRepair::Compare) => true,
        Some(LogRepair::Reload) => matches!(change.subject, ChangeSubject::RemaskedColumn(_)),
        // The source has no preset, so that a resynchronization truncates nothing, or the database may be another one.
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_sync::{TableRecord, change::Certainty};

    #[test]
    fn only_a_change_that_keeps_all_keys_is_repaired_by_key() {
        use ChangeSubject::{AddedColumn, Gap, Key, RemaskedColumn};

        for (subject, log_repair, has_key, expected) in [
            (RemaskedColumn("item".into()), Some(LogRepair::Reload), true, true),
            (RemaskedColumn("item".into()), Some(LogRepair::Reload), false, false),
            (Key, Some(LogRepair::Reload), true, false),
            (AddedColumn("item".into()), Some(LogRepair::Overwrite), true, true),
            (AddedColumn("item".into()), None, true, false),
            (Gap, Some(LogRepair::Compare), true, false),
        ] {
            let change =
                Change { revision: 10, log_repair, ..Change::new(Certainty::Likely, subject.clone(), "it moved") };
            let record = TableRecord { has_key, changes: vec![change], ..TableRecord::default() };

            assert_eq!(is_sufficient(&TableFacts { record, ..TableFacts::default() }), expected, "{subject:?}");
        }
    }
}
