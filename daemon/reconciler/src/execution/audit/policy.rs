//! Decides what becomes of a difference that the audit has found (invariant 15).

use super::work::Range;
use crate::{
    pipeline::Sink,
    planning::{Consumers, CopyFacts, Deletes, Repair, Trigger, audit_deletes, plan},
};
use levada_status::{
    audit::{Audits, Differences, TableAudit},
    standing::is_loss,
};
use levada_table_sync::{TableRecord, change::Certainty};

/// A repair writes at most 1 % of the rows, or this many. More suggest another cause, such as a changed transform.
const MIN_WRITES: u64 = 100;

/// The most wrong rows that are repaired in a range with these differences.
pub(super) fn max_writes(found: Differences) -> u64 {
    (found.rows / 100).max(MIN_WRITES)
}

/// A copy that differs from its table.
pub(super) struct DifferingCopy<'a, 'p> {
    pub consumers: &'a Consumers<'p>,
    pub sink: &'a Sink,
    pub record: &'a TableRecord,
    pub audit: &'a TableAudit,
    /// The last restart or failover of the source's server.
    pub server_since_ms: i64,
}

impl<'a, 'p> DifferingCopy<'a, 'p> {
    /// `None` if the sink or the table is gone.
    pub(super) fn of(consumers: &'a Consumers<'p>, audits: &'a Audits, range: &Range) -> Option<Self> {
        let pipeline = consumers.pipeline;
        let state = audits.state();

        Some(Self {
            consumers,
            sink: pipeline.sink(&range.sink)?,
            record: pipeline.captured().find(|record| record.table == range.table)?,
            audit: state.sinks.get(&range.sink)?.tables.get(&range.table)?,
            server_since_ms: state.server_since_ms.max(pipeline.source.server_since_ms.unwrap_or(0)),
        })
    }

    /// Whether a user has configured or accepted that it differs, so that a report would be a false alarm.
    pub(super) fn is_tolerated(&self, found: Differences) -> bool {
        let source = &self.consumers.pipeline.source;
        let rows = source.connector.rows;
        let skips_deletes = rows.skips_deletes || rows.skips_truncations || self.sink.connector.rows.skips_deletes;

        // The snapshot of such a table has a query of its own, whereas the stream has all rows.
        let is_filtered = found.is_keyless && self.record.has_key && found.wrong == 0;

        rows.skips_rows || source.omits_changes || skips_deletes || is_filtered || self.is_dismissed()
    }

    /// Whether a user has dismissed a loss since it was last found equal.
    fn is_dismissed(&self) -> bool {
        let gaps = &self.sink.gaps;
        let is_own = |topic: &Option<String>| topic.as_ref().is_none_or(|topic| *topic == self.record.topic);
        if gaps.dismissed.iter().any(|gap| is_loss(gap) && is_own(&gap.topic))
            || gaps.skipped_ids.iter().any(|id| self.sink.dismissals.contains(id))
        {
            return true;
        }

        let pipeline = self.consumers.pipeline;
        let own = pipeline.own_review(self.record);
        let review = self.sink.connector.review(&pipeline.topic_key(self.record));
        let equal = self.audit.equal.map_or(0, |(_, revision)| revision);

        let corrected = own.settled.max(own.sent).max(review.settled).max(equal);
        let affecting = self.record.changes.iter().filter(|it| !(it.is_announced_rename && self.sink.follows_renames));
        let mut changes = affecting.filter(|change| change.certainty != Certainty::Notice);
        changes.any(|change| change.revision > corrected && change.revision <= own.dismissed)
    }

    /// Whether the worker may repair it, given the last listing of the consumer groups.
    pub(super) fn may_be_repaired(&self, found: Differences) -> bool {
        if found.is_keyless || found.has_others || self.audit.has_failed_repair {
            return false;
        }

        if self.has_server_restarted() {
            return false;
        }

        let facts = self.consumers.facts(self.record);
        let Ok(Repair::ByKey(copies)) = plan(&facts, Trigger::Audit) else { return false };
        let Some((_, Ok(deletes))) = copies.iter().find(|(copy, _)| self.is_own(copy)) else { return false };

        found.wrong <= max_writes(found) && deletes.limit().check(found.rows, found.extra).is_ok()
    }

    /// Whether that was after it was last found equal. The server may then be a restored one.
    pub(super) fn has_server_restarted(&self) -> bool {
        self.server_since_ms > self.audit.equal_at_ms().unwrap_or(self.audit.since_ms)
    }

    /// The limit of a run that confirms the difference, whether it repairs or not.
    pub(super) fn max_deletes(&self) -> Option<u64> {
        let facts = self.consumers.facts(self.record);
        let own = facts.copies.iter().find(|copy| self.is_own(copy));

        own.map_or(Deletes::Nothing, audit_deletes).limit().max_deletes()
    }

    fn is_own(&self, copy: &CopyFacts) -> bool {
        copy.name == self.sink.name() && copy.application.is_none()
    }
}
