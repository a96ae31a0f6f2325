//! The source's side: decides when a cut is due, and what it says. Times are those of a monotonic clock.

use super::{Boundary, Cut, Membership, Reason, log_tables::LogTables};
use crate::{
    change::Certainty,
    review::{record::TableRecord, stored::Review},
    source::{Phase, TableCopy},
};
use levada_connector_api::{Checkpoint, SourceOffset, SourcePartition};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The intervals of full cuts, where a sink can begin, while topics move and while none does.
const BUSY_INTERVAL: Duration = Duration::from_secs(10);
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// A change log's next full cut is due once the cuts since the last one have listed this many times its topics, or else after
/// the interval. So the bytes follow the changes, however many tables are idle.
const LOG_DELTAS_PER_FULL: usize = 16;
const LOG_INTERVAL: Duration = Duration::from_secs(3600);
/// How often the tables that are out of step are checked.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// Follows a source task's checkpoints and acknowledgements.
#[derive(Debug, Default)]
pub struct Cutter {
    prefix: String,
    /// The prefix with its delimiter.
    namespace: String,
    /// Set for a change log, which has no `copies`.
    log: Option<LogTables>,
    sequence: i64,
    boundary: Boundary,
    is_between: bool,
    /// The copies by their tables' names.
    copies: BTreeMap<String, (TableRecord, TableCopy)>,
    /// The copies that have changed since the last review, without effect on any other.
    unreviewed: BTreeSet<String>,
    tables: BTreeMap<String, Membership>,
    offsets: BTreeMap<String, i64>,
    topic_ids: BTreeMap<String, String>,
    /// What has changed since the last cut.
    delta: Cut,
    review_at: Duration,
    full_at: Duration,
    /// The entries of the cuts since the last full one.
    listed: usize,
    /// The end of the cuts' own topic at its last acknowledgement.
    own_end: Option<i64>,
}

impl Cutter {
    /// The cutter of a task that starts with these offsets. Its first cut is full, because earlier commits may have ended inside a
    /// transaction. `last` is the last record of the cuts' topic: the numbers must grow even if the clock has stepped back.
    pub fn new(prefix: String, stored: &[(SourcePartition, SourceOffset)], wall_ms: i64, last: Option<&[u8]>) -> Self {
        let last: Cut = last.and_then(|value| serde_json::from_slice(value).ok()).unwrap_or_default();
        let sequence = wall_ms.saturating_mul(1000).max(last.sequence);
        let mut cutter = Self { namespace: format!("{prefix}."), prefix, sequence, ..Self::default() };
        for (partition, offset) in stored {
            cutter.note_copy(partition, offset);
        }
        cutter
    }

    /// Makes a new cutter that of a change log, whose topics begin with `namespace`.
    pub fn of_change_log(mut self, namespace: String) -> Self {
        let mut log = LogTables::default();
        for (record, _) in std::mem::take(&mut self.copies).into_values() {
            log.note_table(record);
        }
        Self { namespace, log: Some(log), ..self }
    }

    fn note_copy(&mut self, partition: &SourcePartition, offset: &SourceOffset) {
        // A change log's history has left this name.
        if offset.is_empty()
            && let Some((log, (server, table))) = self.log.as_mut().zip(TableRecord::key(partition))
            && server == self.prefix
            && log.forget_name(&table)
        {
            self.review_at = Duration::ZERO;
        }

        let Some(record) = TableRecord::parse(partition, offset).filter(|record| record.server == self.prefix) else {
            return;
        };

        if let Some(log) = &mut self.log {
            if log.note_table(record) {
                self.review_at = Duration::ZERO;
            }
        } else {
            let copy = TableCopy::from_offset(offset.clone());
            let keeps_topic = matches!(copy.phase(), Phase::Following | Phase::Resyncing)
                && self.tables.get(&record.topic).is_some_and(|known| known.table == record.table);
            // A review of all tables after the read of each would have quadratic cost.
            if keeps_topic {
                self.unreviewed.insert(record.table.clone());
            } else {
                self.review_at = Duration::ZERO;
            }
            self.copies.insert(record.table.clone(), (record, copy));
        }
    }

    /// Takes a checkpoint, and returns whether it only marks a boundary.
    pub fn checkpoint(&mut self, checkpoint: &Checkpoint) -> bool {
        let Some(mut boundary) = Boundary::of(checkpoint) else {
            self.note_copy(&checkpoint.partition, &checkpoint.offset);
            return false;
        };
        let [old, new] =
            [&self.boundary, &boundary].map(|it| (&it.cascaded, &it.incomplete, &it.resending, &it.unsettled));
        if old != new || !boundary.reselected.is_empty() {
            self.review_at = Duration::ZERO;
        }
        if let Some(log) = &mut self.log {
            log.note_reselected(std::mem::take(&mut boundary.reselected));
        }
        (self.boundary, self.is_between) = (boundary, true);
        true
    }

    /// Notes that a record follows the last boundary.
    #[inline]
    pub fn appended(&mut self) {
        self.is_between = false;
    }

    /// Notes the end of an acknowledged batch. A broker may not return it for a batch that was resent.
    pub fn acknowledged(&mut self, topic: &str, end_offset: Option<i64>) {
        if let Some(log) = &mut self.log {
            log.note_own(topic);
        }

        let known = self.delta.offsets.entry(topic.to_owned()).or_default();
        *known = end_offset.unwrap_or(0).max(*known);
        // A topic that has not grown was recreated, and has a new id.
        if end_offset <= self.offsets.get(topic).copied() {
            self.full_at = Duration::ZERO;
        }
    }

    /// Notes the end of an acknowledged batch of cuts. If their topic was recreated, no reader can begin without a full one.
    pub fn cuts_acknowledged(&mut self, end_offset: i64) {
        if self.own_end.replace(end_offset) >= Some(end_offset) {
            self.full_at = Duration::ZERO;
        }
    }

    /// Notes that a cut may be missing from their topic. A reader skips the next ones up to a full one.
    pub fn cut_lost(&mut self) {
        self.full_at = Duration::ZERO;
    }

    /// Notes that someone else has written to the cuts' topic, such as a replaced task. Readers may have followed its cut.
    pub fn cuts_interrupted(&mut self, now: Duration) {
        self.full_at = self.full_at.min(now + BUSY_INTERVAL);
    }

    /// Whether the records so far end with a transaction.
    pub fn is_between(&self) -> bool {
        self.is_between
    }

    /// Updates which tables are in step. Call it before each cut. `own` returns the source's review of a table.
    pub fn review(&mut self, now: Duration, own: impl Fn(&TableRecord) -> Review) {
        let is_full = now >= self.review_at;
        if !self.is_between || (!is_full && self.unreviewed.is_empty()) {
            return;
        }
        let unreviewed = std::mem::take(&mut self.unreviewed);
        if let Some(log) = &self.log {
            return self.replace_tables(log.listed(&self.boundary, &self.namespace));
        }

        let mut tables = BTreeMap::new();
        let copies: Vec<_> = if is_full {
            self.copies.values().collect()
        } else {
            unreviewed.iter().filter_map(|name| self.copies.get(name)).collect()
        };
        for (record, copy) in copies.into_iter().filter(|(_, copy)| copy.phase() != Phase::Vacated) {
            let reason = self.reason(record, copy, &own);
            if reason != Some(Reason::Detached) || !tables.contains_key(&record.topic) {
                let exceptions = copy.reselected_columns();
                let table = Membership { table: record.table.clone(), named_topic: None, reason, exceptions };
                tables.insert(record.topic.clone(), table);
            }
        }
        let may_rejoin = |table: &Membership| !matches!(table.reason, None | Some(Reason::Detached | Reason::Cascade));
        let review_at = if tables.values().any(may_rejoin) { now + REVIEW_INTERVAL } else { Duration::MAX };
        if is_full && self.tables.keys().any(|topic| !tables.contains_key(topic)) {
            self.full_at = Duration::ZERO;
        }
        let changed = tables.iter().filter(|(topic, table)| self.tables.get(*topic) != Some(*table));
        self.delta.tables.extend(changed.map(|(topic, table)| (topic.clone(), table.clone())));
        if is_full {
            (self.tables, self.review_at) = (tables, review_at);
        } else {
            self.tables.extend(tables);
            self.review_at = self.review_at.min(review_at);
        }
    }

    /// Takes all the tables that a change log lists.
    fn replace_tables(&mut self, tables: BTreeMap<String, Membership>) {
        let changed = tables.iter().filter(|(topic, table)| self.tables.get(*topic) != Some(*table));
        self.delta.tables.extend(changed.map(|(topic, table)| (topic.clone(), table.clone())));

        for (topic, Membership { table, named_topic, .. }) in std::mem::replace(&mut self.tables, tables) {
            if !self.tables.contains_key(&topic) {
                self.delta.tables.insert(topic, Membership { table, named_topic, ..Membership::default() });
            }
        }
        self.review_at = Duration::MAX;
    }

    fn reason(&self, record: &TableRecord, copy: &TableCopy, own: impl Fn(&TableRecord) -> Review) -> Option<Reason> {
        match copy.phase() {
            Phase::Following if self.boundary.reached.is_none_or(|reached| reached >= copy.read_until()) => {}
            Phase::Following | Phase::Unread | Phase::Resyncing | Phase::Awaiting => return Some(Reason::Copying),
            _ => return Some(Reason::Detached),
        }
        match record.has_changes().then(|| record.doubt(&own(record))).flatten() {
            Some(certainty) if certainty > Certainty::Possible => Some(Reason::Changed),
            _ if self.boundary.resending.contains(&record.table) => Some(Reason::Resynchronizing),
            _ if self.boundary.cascaded.contains(&copy.table_id) => Some(Reason::Cascade),
            _ if self.boundary.incomplete.contains(&copy.table_id) => Some(Reason::Unverified),
            doubt => (doubt.is_some() || copy.has_unreported_change()).then_some(Reason::Unverified),
        }
    }

    /// Whether the next commit has to include a cut.
    pub fn is_due(&self, now: Duration) -> bool {
        let has_changes = !self.delta.offsets.is_empty()
            || !self.delta.tables.is_empty()
            || self.log.as_ref().is_some_and(LogTables::has_unlisted);
        self.is_between && (has_changes || self.wants_ends(now))
    }

    /// Whether the next cut is full, and so needs the end offsets of [`Self::topics`].
    pub fn wants_ends(&self, now: Duration) -> bool {
        now >= self.full_at
    }

    /// Whether the next cut would be wrong without those end offsets. Otherwise it is only due to be full.
    pub fn needs_ends(&self) -> bool {
        self.full_at.is_zero()
    }

    /// The topics that the source may have written, given the `existing` ones. Those may lack the newest.
    pub fn topics(&self, mut existing: Vec<String>) -> Vec<String> {
        existing.retain(|topic| {
            (topic.starts_with(&self.namespace) || self.tables.contains_key(topic))
                && !self.delta.offsets.contains_key(topic)
        });
        existing.extend(self.delta.offsets.keys().cloned());
        existing
    }

    /// The topics that the next cut lists for the first time.
    pub fn new_topics(&self) -> Vec<String> {
        self.delta.offsets.keys().filter(|topic| !self.offsets.contains_key(*topic)).cloned().collect()
    }

    /// Takes the ids of topics whose present end offsets the next cut has.
    pub fn identify(&mut self, ids: Vec<(String, String)>) {
        self.delta.topic_ids.extend(ids);
    }

    /// The cut at the last boundary. All records must be acknowledged, and `ends` read afterwards.
    pub fn cut(&mut self, ends: Option<Vec<(String, i64)>>, now: Duration) -> Cut {
        let mut cut = std::mem::take(&mut self.delta);
        self.listed = if ends.is_some() { 0 } else { self.listed + cut.offsets.len() + cut.tables.len() };
        let interval = self.full_interval(&cut);
        let former_ids = self.former_ids(&cut, ends.as_deref().unwrap_or_default());

        self.offsets.extend(cut.offsets.clone());
        self.topic_ids.extend(cut.topic_ids.clone());
        if let Some(ends) = ends {
            if self.log.is_some() {
                self.forget_deleted_topics(&ends);
            }
            cut.topic_ids.clone_from(&self.topic_ids);
            for (topic, end) in ends {
                let end = end.max(cut.offsets.get(&topic).copied().unwrap_or(0));
                self.offsets.insert(topic, end);
            }
            (cut.is_full, cut.offsets, cut.tables) = (true, self.offsets.clone(), self.tables.clone());
        }
        if let Some(log) = &mut self.log {
            log.list_own(&mut cut, &self.offsets, &self.topic_ids);
        }

        if cut.is_full || self.wants_ends(now) {
            self.full_at = Duration::MAX;
        }
        self.full_at = self.full_at.min(now + interval);

        // Under its new id, a sink would wait for such an offset until the new topic is as long as the deleted one.
        if !former_ids.is_empty() {
            cut.topic_ids.extend(former_ids);
            self.full_at = Duration::ZERO;
        }

        self.sequence = self.sequence.saturating_add(1);
        Cut { sequence: self.sequence, position: self.boundary.position.clone(), time_ms: self.boundary.time_ms, ..cut }
    }

    /// The former ids of the recreated topics whose offsets in `delta` may have been acknowledged before their deletion.
    fn former_ids(&self, delta: &Cut, ends: &[(String, i64)]) -> Vec<(String, String)> {
        let former_id = |(topic, end): &(String, i64)| {
            let former = self.topic_ids.get(topic)?;
            let is_recreated = delta.topic_ids.get(topic)? != former;
            let is_beyond_end = delta.offsets.get(topic)? > end;
            (is_recreated && is_beyond_end).then(|| (topic.clone(), former.clone()))
        };
        ends.iter().filter_map(former_id).collect()
    }

    /// The longest time from this cut to the next full one.
    fn full_interval(&self, cut: &Cut) -> Duration {
        match self.log {
            Some(_) if self.listed <= LOG_DELTAS_PER_FULL * self.offsets.len() => LOG_INTERVAL,
            None if cut.offsets.is_empty() => IDLE_INTERVAL,
            _ => BUSY_INTERVAL,
        }
    }

    /// No sink would ever reach their ends.
    fn forget_deleted_topics(&mut self, ends: &[(String, i64)]) {
        let existing: BTreeSet<_> = ends.iter().map(|(topic, _)| topic).collect();
        self.offsets.retain(|topic, _| existing.contains(topic));
        self.topic_ids.retain(|topic, _| existing.contains(topic));
    }
}
