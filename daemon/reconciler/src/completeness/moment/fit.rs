//! Whether the catalog can serve a table at a moment, and what the table waits for if it cannot (invariant 24).
//!
//! The catalog asks less of a table than a pinned view does. The table's rows must be those of the cut, but the values of a
//! new column may be missing, the rows may be on their way once more, and the sink may have skipped what its user allows.

use super::floors::Floor;
use crate::planning::{CopyFacts, TableFacts};
use levada_status::standing::{Reason, TableStanding};
use levada_table_sync::{
    Revision,
    change::{Certainty, Change},
};
use std::collections::BTreeSet;

/// One table of a sink at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableFit {
    /// Its qualified name in the source.
    pub table: String,
    /// Its topic.
    pub topic: String,
    /// How well it shows the moment.
    pub fit: Fit,
}

/// How well a table shows a moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fit {
    /// It has the rows and the columns of the moment.
    Whole,
    /// It has the rows of the moment, but these new columns lack their values.
    Without(Vec<String>),
    /// The rows that a foreign key has changed follow some seconds later. That holds no moment back.
    Cascading,
    /// It may show a state that the database did not have then.
    Lagging(Reason, Wait),
}

impl Fit {
    /// Whether readers may get the table.
    pub fn is_servable(&self) -> bool {
        !matches!(self, Self::Lagging(..))
    }
}

/// What a lagging table waits for. A later value outranks an earlier one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// Nothing is known to be wrong with it now, so a later moment will show it.
    #[default]
    Moment,
    /// A repair, a read or a retry that needs no user.
    Repair,
    /// A user's decision or correction.
    User,
    /// The end of a cause that concerns the whole source, such as a lost slot.
    Source,
}

impl Wait {
    /// The least that a table with this doubt waits for.
    fn of(doubt: Reason) -> Self {
        match doubt {
            Reason::Unverified | Reason::Unchecked | Reason::CatchingUp => Self::Moment,
            Reason::NotCaptured | Reason::StoppedForUser | Reason::OtherBranch => Self::User,
            _ => Self::Repair,
        }
    }
}

/// What a sample says about the rows that a change log's topic gives.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rows {
    /// What speaks against them.
    pub reasons: BTreeSet<Reason>,
    /// What ends those reasons, as far as the facts show more than the reasons do.
    pub wait: Wait,
    /// That of the last change which has altered existing values.
    pub revision: Revision,
    /// See [`Level::filled`](super::Level::filled).
    pub filled: Revision,
    /// The columns that were added with values, each with its revision.
    new_columns: Vec<(Revision, String)>,
}

impl Rows {
    /// The rows of a table in one of its change logs. Its source `is_reading` it if its topic lacks some.
    pub(crate) fn of(facts: &TableFacts, log: &CopyFacts, is_reading: bool) -> Self {
        let (unfilled, altering): (Vec<_>, Vec<_>) =
            facts.missing_from(log).partition(|change| change.unfilled_column().is_some());

        let mut reasons = BTreeSet::new();
        reasons.extend((log.has_gap || !altering.is_empty()).then_some(Reason::Outdated));
        // The hold finds the tables that wait for a user by the reason above, which this one would outrank.
        reasons.extend((facts.is_withheld(log) && reasons.is_empty()).then_some(Reason::Repair));
        reasons.extend(is_reading.then_some(Reason::Snapshot));

        // A change log ignores a mere possibility, such as the rewrite of `VACUUM FULL`.
        let affecting = || facts.record.changes.iter().filter(|change| log.is_affected_by(change));
        let reported = || affecting().filter(|change| change.certainty >= Certainty::Likely);
        let new_column = |change: &Change| Some((change.revision, change.unfilled_column()?.to_owned()));
        let new_columns: Vec<_> = reported().filter_map(new_column).collect();

        let altered = reported().filter(|change| change.unfilled_column().is_none());
        let last_altered = altered.max_by_key(|change| change.revision);

        // A corrected table waits for its end marker, and that for the other logs, which still lack the same change.
        let mut awaited = altering.into_iter().chain(last_altered.filter(|_| facts.is_withheld(log)));
        let last_added = new_columns.iter().map(|(revision, _)| *revision).max().unwrap_or(0);
        Self {
            reasons,
            wait: if awaited.any(Change::concerns_source) { Wait::Source } else { Wait::default() },
            revision: last_altered.map_or(0, |change| change.revision),
            filled: unfilled.iter().map(|change| change.revision - 1).fold(last_added, Revision::min),
            new_columns,
        }
    }

    /// The most important reason why they are not known to be right.
    pub(crate) fn doubt(&self) -> Option<Reason> {
        TableStanding::of(self.reasons.iter().copied(), None).doubt()
    }

    /// The fit at a cut, given the table's `floor` and the `end_offset` up to which the sink's table has its topic.
    pub(super) fn fit(&self, floor: Result<&Floor, Reason>, end_offset: Result<i64, Reason>) -> Fit {
        let floor = match floor {
            Ok(floor) => floor,
            Err(doubt) => return Fit::Lagging(doubt, Wait::of(doubt).max(self.wait)),
        };

        let filled = match end_offset.and_then(|end| floor.filled_at(end).ok_or(Reason::CatchingUp)) {
            Ok(filled) => filled,
            // The cut or the sink has named the table, but nothing speaks against it by now.
            Err(reason) if Wait::of(reason) == Wait::Repair => return Fit::Lagging(reason, Wait::Moment),
            Err(reason) => return Fit::Lagging(reason, Wait::of(reason)),
        };

        let unfilled = self.new_columns.iter().filter(|(revision, _)| *revision > filled);
        let columns: Vec<_> = unfilled.map(|(_, column)| column.clone()).collect();
        if columns.is_empty() { Fit::Whole } else { Fit::Without(columns) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::completeness::moment::Level;
    use levada_table_sync::{
        Review, TableRecord,
        change::{ChangeSubject, LogRepair},
    };

    /// The fit at offset 20 of a table that was whole from offset 10 on, and has had this change since.
    fn fit_after(certainty: Certainty, subject: ChangeSubject, log_repair: LogRepair) -> Fit {
        let change = Change { revision: 5, log_repair: Some(log_repair), ..Change::new(certainty, subject, "") };
        let record = TableRecord { changes: vec![change], ..TableRecord::default() };
        let log = CopyFacts { keeps_history: true, is_refilling: true, ..CopyFacts::default() };
        let rows = Rows::of(&TableFacts { record, ..TableFacts::default() }, &log, false);

        let floor = Floor::new(Level { revision: 0, filled: 0, end_offset: 10 });
        assert_eq!(rows.revision > 0, rows.doubt().is_some());
        rows.fit(rows.doubt().map_or(Ok(&floor), Err), Ok(20))
    }

    #[test]
    fn a_corrected_table_lags_until_its_end_marker_is_written() {
        for (subject, wait) in [(ChangeSubject::Converted, Wait::Repair), (ChangeSubject::Gap, Wait::Source)] {
            let changes = vec![Change { revision: 5, ..Change::new(Certainty::Likely, subject, "") }];
            let record = TableRecord { changes, awaits_repair_end: true, ..TableRecord::default() };
            let log = CopyFacts { keeps_history: true, review: Review::settled(5), ..CopyFacts::default() };
            let rows = Rows::of(&TableFacts { record, ..TableFacts::default() }, &log, false);

            assert_eq!(rows.fit(Err(rows.doubt().unwrap()), Ok(20)), Fit::Lagging(Reason::Repair, wait));
        }
    }

    #[test]
    fn only_a_change_of_existing_values_makes_a_table_lag() {
        use Certainty::{Certain, Likely, Notice, Possible};
        use ChangeSubject::{AddedColumn, DetachedPartition, DroppedColumn, Gap, RenamedColumn, Rewritten};
        use LogRepair::{Compare, Overwrite, Resync};

        let lag = |wait| Fit::Lagging(Reason::Outdated, wait);
        for (certainty, subject, repair, expected) in [
            (Possible, Rewritten, Compare, Fit::Whole),
            (Notice, DroppedColumn("c".into()), Compare, Fit::Whole),
            (Likely, AddedColumn("c".into()), Overwrite, Fit::Without(vec!["c".into()])),
            (Likely, AddedColumn("c".into()), Resync, lag(Wait::Repair)),
            (Certain, RenamedColumn("c".into()), Overwrite, lag(Wait::Repair)),
            (Likely, DetachedPartition, Compare, lag(Wait::Repair)),
            (Likely, Gap, Compare, lag(Wait::Source)),
        ] {
            assert_eq!(fit_after(certainty, subject.clone(), repair), expected, "{subject:?}");
        }
    }
}
