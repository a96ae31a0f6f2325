//! Turns a table's diagnosis and its repair into the steps that the worker schedules.

use super::{
    diagnosis::{Condition, Diagnosis},
    facts::{CopyFacts, Obstacle, TableFacts},
    needs_user::NeedsUser,
    planner::{Deletes, Repair, why_not_repaired},
    stops::awaits_proof,
};
use levada_table_sync::{Revision, change::LogRepair};

/// What one table needs next.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Step {
    pub(crate) table: String,
    pub(crate) cause: Cause,
    /// `None` if the source has to send the rows again.
    pub(crate) check: Option<Check>,
    /// Whether the sink may lack the table, which would fail a shared run.
    pub(crate) is_alone: bool,
}

/// The comparison or repair of a copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Check {
    /// The sink that keeps the copy.
    pub sink: String,
    /// Set if differing rows are repaired, with what that may delete.
    pub repair: Option<Deletes>,
}

/// Why a step is due. The attempts are counted for each cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Change(Revision),
    /// A sink has skipped records before this offset.
    Gap(i64),
    /// A comparison has found that a copy differs, whose source is no mirror.
    PlainCopy(Revision),
    /// A change log is out of date.
    Log(LogRepair),
}

/// The steps of one table.
pub(super) struct Steps<'a> {
    facts: &'a TableFacts,
    pub due: Vec<Step>,
    /// The sinks whose check has to wait until they resume the table.
    pub waiting: Vec<&'a str>,
}

impl<'a> Steps<'a> {
    pub(super) fn of(
        facts: &'a TableFacts,
        diagnosis: &Diagnosis<'a>,
        decision: &Result<Repair<'a>, NeedsUser>,
    ) -> Self {
        let mut steps = Self { facts, due: Vec::new(), waiting: Vec::new() };

        steps.add_comparisons(diagnosis, decision);
        if let Ok(repair) = decision {
            steps.add_repair(diagnosis, repair);
        }
        steps
    }

    /// A comparison changes nothing, so it needs no permission.
    fn add_comparisons(&mut self, diagnosis: &Diagnosis<'a>, decision: &Result<Repair<'a>, NeedsUser>) {
        let revision = self.facts.record.revision;

        if let Some(restore) = &diagnosis.restore {
            for copy in restore.copies.iter().filter(|copy| restore.can_clear(copy)) {
                let revision = if copy.keeps_history { restore.revision } else { revision };
                self.add_check(copy, Cause::Change(revision), None);
            }
        }

        for (copy, condition) in &diagnosis.keyed {
            let precedes_stop = awaits_proof(self.facts, copy) && why_not_repaired(decision, copy).is_some();
            if *condition == Condition::Doubted || precedes_stop {
                self.add_check(copy, Cause::Change(revision), None);
            }
        }
    }

    fn add_repair(&mut self, diagnosis: &Diagnosis<'a>, repair: &Repair<'a>) {
        let is_any_log_writing = diagnosis.outdated_logs.iter().any(|log| log.is_writing);

        match repair {
            Repair::ByKey(copies) => {
                for (copy, decision) in copies {
                    if let Ok(deletes) = decision {
                        self.add_check(copy, self.cause_of_repair(copy), Some(*deletes));
                    }
                }
            }
            Repair::Overwrite if is_any_log_writing => self.add_resend(Cause::Log(LogRepair::Overwrite)),
            Repair::Truncate if is_any_log_writing => self.add_resend(Cause::Log(LogRepair::Resync)),
            Repair::Replace => self.add_resend(Cause::Change(self.facts.record.revision)),
            Repair::Overwrite | Repair::Truncate | Repair::Resynchronize => {}
        }
    }

    fn cause_of_repair(&self, copy: &CopyFacts) -> Cause {
        let facts = self.facts;

        match copy.gap_end_offset {
            _ if copy.keeps_history => Cause::Log(LogRepair::Compare),
            _ if !facts.source.replaces_copies => Cause::PlainCopy(facts.record.revision),
            Some(end_offset) if facts.last_missing(copy).is_none() => Cause::Gap(end_offset),
            _ => Cause::Change(facts.record.revision),
        }
    }

    fn add_resend(&mut self, cause: Cause) {
        self.due.push(Step { table: self.facts.record.table.clone(), cause, check: None, is_alone: false });
    }

    fn add_check(&mut self, copy: &'a CopyFacts, cause: Cause, repair: Option<Deletes>) {
        if copy.keeps_history && !copy.is_writing {
            return;
        }
        if copy.obstacle == Some(Obstacle::Stopped) {
            self.waiting.push(&copy.name);
            return;
        }

        let check = Some(Check { sink: copy.name.clone(), repair });
        let is_alone = !copy.keeps_history && !copy.is_direct;
        self.due.push(Step { table: self.facts.record.table.clone(), cause, check, is_alone });
    }
}
