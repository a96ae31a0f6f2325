//! Decides which copies without a preset must take no further record (invariant 17). Pure.
//!
//! After a rename or a conversion, new rows have another meaning than the old ones, such as cents beside dollars. A copy
//! that the worker does not repair would mix both, so its sink stops the table, and the records wait in the topic.
//!
//! | The change | The copy is known to be wrong |
//! |---|---|
//! | A conversion | Once a comparison has found that it differs. The statement may have kept every value. |
//! | A renamed column | Likewise, because a user may have renamed it in the target too. Also if no comparison is possible. |

use super::{
    consumers::Consumers,
    facts::{CopyFacts, TableFacts, is_rename},
    needs_user::NeedsUser,
    planner::{Repair, Trigger, plan, why_not_repaired},
};
use crate::pipeline::Role;
use levada_status::repairs::{StoppedCopies, StoppedCopy};
use levada_table_sync::{
    TableRecord,
    change::{Certainty, Change, ChangeSubject},
};

/// The stops of one source, which share a status record (invariant 9).
const MAX_STOPS: usize = 2500;

/// The copies that have to be stopped now. The sinks need the rows of the tables that a user `is_resynchronizing`.
pub(crate) fn stopped_copies(consumers: &Consumers<'_>, is_resynchronizing: impl Fn(&str) -> bool) -> StoppedCopies {
    let pipeline = consumers.pipeline;
    let stored = &pipeline.source.stopped_copies;
    if !pipeline.source.is_loaded {
        return stored.clone();
    }

    // Just after a worker's start, a sink has not declared yet that it keeps a copy.
    let mut stopped = stored.clone();
    stopped.retain(|name, _| {
        pipeline.sink(name).is_some_and(|sink| sink.role == Role::Unknown || !sink.subscription.is_known())
    });

    let may_stop = |record: &&TableRecord| record.changes.iter().any(alters_meaning);
    let mut room = MAX_STOPS;

    for record in pipeline.captured().filter(may_stop).filter(|record| !is_resynchronizing(&record.table)) {
        let facts = consumers.facts(record);
        if !facts.keyed().any(|copy| is_known_wrong(&facts, copy)) {
            continue;
        }

        let decision = plan(&facts, Trigger::Change);
        let max_deletes = facts.assess().report.max_deletes;

        for copy in facts.keyed().filter(|copy| is_known_wrong(&facts, copy)) {
            // Without a listing of the consumer groups, nothing shows whether the repair is allowed.
            let stops = match why_not_repaired(&decision, copy) {
                None | Some(NeedsUser::UnknownConsumers) if consumers.readers().is_none() => {
                    stored.get(&copy.name).is_some_and(|topics| topics.contains_key(&record.topic))
                }
                reason => reason.is_some(),
            };

            if stops && room > 0 {
                room -= 1;
                let stop = StoppedCopy { table: record.table.clone(), max_deletes };
                stopped.entry(copy.name.clone()).or_default().insert(record.topic.clone(), stop);
            }
        }
    }
    stopped
}

/// Why a copy's sink has to stop the table, given the `decision` on its repair.
pub(super) fn why_stopped<'a>(
    facts: &TableFacts,
    decision: &'a Result<Repair<'_>, NeedsUser>,
    copy: &CopyFacts,
) -> Option<&'a NeedsUser> {
    if is_known_wrong(facts, copy) { why_not_repaired(decision, copy) } else { None }
}

/// Whether only a comparison can show that a copy by key has followed a rename, or that it has to stop.
pub(super) fn awaits_proof(facts: &TableFacts, copy: &CopyFacts) -> bool {
    may_be_stopped(facts, copy) && facts.missing_from(copy).any(is_rename) && !is_known_wrong(facts, copy)
}

/// Another type is only possibly a conversion if the table was not rewritten.
fn alters_meaning(change: &Change) -> bool {
    let is_retyped = matches!(change.subject, ChangeSubject::RetypedColumn(_)) && change.certainty >= Certainty::Likely;

    is_rename(change) || is_retyped || change.subject == ChangeSubject::Converted
}

/// A mirror's sink stops its tables itself, and a routed table may share its topic with others.
fn may_be_stopped(facts: &TableFacts, copy: &CopyFacts) -> bool {
    !facts.source.replaces_copies && !facts.record.is_gone && copy.is_direct
}

fn is_known_wrong(facts: &TableFacts, copy: &CopyFacts) -> bool {
    let Some(last) = facts.last_missing(copy) else { return false };
    let is_proven =
        |change: &Change| copy.review.differed >= change.revision || (is_rename(change) && !copy.can_be_compared(last));

    may_be_stopped(facts, copy) && facts.missing_from(copy).any(|change| alters_meaning(change) && is_proven(change))
}
