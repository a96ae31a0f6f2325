//! With `preset=changes`, reads each member of the publication beside the stream. The ledger stores each [`Load`].
//!
//! The stream sends every change, and never keeps one in memory while its offset advances. A load *begins* just before
//! its first row, or before the first change that its first snapshot has not seen. If the topic may have older rows, a
//! truncation is sent there, and an end marker with the load's end. In between:
//!
//! - A table with a key is read in parts. A row that changes is left to its event. Each part is sent without an offset
//!   among its rows, so an exactly-once worker commits it together with its progress.
//! - Any other table is read in one snapshot, and begins again if that is interrupted. Inserts fit anywhere among its
//!   rows. An update or a delete needs those rows, so the stream waits for them.
//!
//! A read that fails after its truncation leaves some copies with less than they had. So if a row of the table has failed
//! before, a *trial* comes first: one part that reads and checks all rows, and sends none.

use super::{
    division::Division,
    table_load::{Stage, TableLoad, key_columns},
};
use crate::{
    cdc::machine::{
        changes::Change,
        events::output::Notice,
        oversized,
        part::{FurtherPart, OpenedTable, Part, PartPlan, PartRequest, Parts, Selection, open_parts},
        ranges::Heap,
        state::{capture::Capture, members::Member, transactions::Transaction},
    },
    error::Result,
    event::EventTime,
    offset::Load,
    table::Table,
};
use levada_connector_api::Bytes;
use levada_connector_debezium::progress::Copying;
use levada_table_sync::source::{
    reader::{Block, PartId, StreamedKeys},
    scheduler::{NextPart, Purpose},
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

/// With more waiting tables, not every part gets an offset. Each offset lists them, so the cost would be quadratic.
const MANY_TABLES: usize = 8;
/// The time that each waiting table adds between two steps that walk all tables, and the limit of that interval.
const PAUSE_PER_TABLE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// A table of up to this many pages frees its session at once.
const SMALL_TABLE_PAGES: u64 = 128;

/// When the stream may send a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeOrder {
    Now,
    /// After all rows of this part.
    After(PartId),
}

/// The loads of one stream.
#[derive(Debug, Default)]
pub(crate) struct Loads {
    /// The OIDs of the unfinished loads by their tables' names, and the reverse.
    oids: BTreeMap<String, u32>,
    names: HashMap<u32, String>,
    /// The loads that have had a part in this stream.
    running: BTreeMap<u32, TableLoad>,
    /// The loads that were found to need one session for a long time.
    large_keyless: BTreeSet<u32>,
    /// The loads whose tables have had a row that could not be sent, and whether a trial has succeeded since.
    trials: BTreeMap<u32, bool>,
    streamed_keys: StreamedKeys,
    /// The number of the publication's members.
    members: usize,
    /// Whether they have been listed. Until then, the ledger's loads have no names.
    pub is_listed: bool,
    /// The rows of the loads that were completed since none was waiting.
    completed_rows: u64,
}

impl Loads {
    pub(crate) fn is_empty(&self) -> bool {
        self.oids.is_empty()
    }

    /// Whether a part is a whole small table, which can share its offset with the tables that still wait.
    pub(super) fn shares_offset(&self, plan: &PartPlan) -> bool {
        let is_small = matches!(plan.selection, Selection::All) && !plan.precedes_changes;
        is_small && self.oids.len() > 1
    }

    /// Whether the end of a part is worth an offset of its own.
    pub(super) fn stores_each_part(&self) -> bool {
        self.oids.len() <= MANY_TABLES
    }

    /// The interval of a periodic step that walks all tables. At its `usual` one, such a step would leave the loads less time
    /// the more tables there are.
    pub(super) fn paced(&self, usual: Duration) -> Duration {
        pause_for(self.oids.len()).max(usual)
    }

    /// The unfinished loads, in the order of their tables' names.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = Purpose> {
        self.oids.values().map(|oid| purpose(*oid))
    }

    /// The names of the tables of the unfinished loads.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.oids.keys()
    }

    /// The name of the table of an unfinished load.
    pub(crate) fn name(&self, oid: u32) -> Option<&str> {
        self.names.get(&oid).map(String::as_str)
    }

    /// Takes the publication's members. Returns whether that has changed the ledger's loads.
    pub(crate) fn listed(&mut self, capture: &mut Capture, parts: &mut Parts, present: &[Member]) -> bool {
        capture.ledger.forbid_in_step_for_new(present);

        let changed = capture.ledger.members.update_loads(present, &capture.config.snapshot);
        for oid in &changed {
            // A new load of the table needs its own trial.
            self.trials.entry(*oid).and_modify(|has_succeeded| *has_succeeded = false);
            self.remove(capture, parts, *oid);
        }

        self.members = present.len();
        self.is_listed = true;
        for Member { oid, name, has_omitted_rows, .. } in present {
            // The load of a renamed table continues from the ledger's progress, with queries for its present name.
            if self.names.get(oid).is_some_and(|known| known != name) {
                self.remove(capture, parts, *oid);
            }
            if capture.ledger.members.load(*oid).is_some() && !self.oids.contains_key(name) {
                self.names.insert(*oid, name.clone());
                self.oids.insert(name.clone(), *oid);
                self.streamed_keys.watch(name);
            }
            if *has_omitted_rows && self.names.contains_key(oid) {
                self.trials.entry(*oid).or_insert(false);
            }
        }

        self.trials.retain(|oid, _| self.names.contains_key(oid));
        !changed.is_empty()
    }

    /// Notes that a load has failed on its rows, as its next attempt may.
    pub(super) fn require_trial(&mut self, oid: u32) {
        self.trials.insert(oid, false);
    }

    /// The part that a load could begin beside its `open` ones.
    pub(super) fn next_part(&self, oid: u32, open: &[&Selection]) -> Option<NextPart> {
        let Some(load) = self.running.get(&oid) else {
            // A trial may be running.
            let first = if self.large_keyless.contains(&oid) { NextPart::Keyless } else { NextPart::First };
            return open.is_empty().then_some(first);
        };

        let has_next = load.stage == Stage::Begun && load.division.as_ref()?.has_next(open);
        has_next.then_some(NextPart::Further)
    }

    /// What the shell has to open for that part.
    pub(crate) fn request(&self, capture: &Capture, oid: u32) -> Option<PartRequest> {
        let name = self.name(oid)?.to_owned();
        let awaits_writers = *capture.ledger.members.load(oid)? == Load::Replacing;

        Some(PartRequest::Member { oid, name, awaits_writers })
    }

    /// Notes a large table without a key, which shows only once it is opened. Returns whether that is new, so that the
    /// scheduler has to choose again.
    pub(super) fn note_large_keyless(&mut self, opened: &OpenedTable, table: &Table) -> bool {
        let may_be_large = opened.info.pages > SMALL_TABLE_PAGES || opened.info.kind == b'p';
        may_be_large && table.key_schema().is_none() && self.large_keyless.insert(opened.info.oid)
    }

    /// Begins a part in a table that was opened at `moment`.
    pub(super) fn begin_part(
        &mut self,
        capture: &mut Capture,
        parts: &mut Parts,
        (opened, table, heaps): (OpenedTable, Table, Vec<Heap>),
        moment: EventTime,
    ) -> (PartId, Arc<PartPlan>) {
        let oid = opened.info.oid;
        let with_children = opened.info.has_children && table.reads_children;
        let is_divisible = capture.planner.has_order(&opened.info, &table) && !with_children;
        if !is_divisible {
            // The table may have had a key until now.
            self.stop(capture, parts, oid);
        }

        let mut plan = PartPlan::new(purpose(oid), opened, table, Selection::All, moment);
        plan.source.with_children = with_children;

        if self.needs_trial(capture, oid) {
            plan.is_trial = true;
            let plan = Arc::new(plan);
            let id = parts.begin(Part::new(&plan));
            parts.hold_until(id, plan.point.until);
            return (id, plan);
        }

        plan.precedes_changes = !is_divisible;

        let load = self.running.entry(oid).or_insert_with(|| match capture.ledger.members.load(oid) {
            _ if !is_divisible => TableLoad::new(&plan, Stage::Opened, None),
            Some(Load::Begun(progress)) => TableLoad::new(&plan, Stage::Begun, Some(Division::new(Some(progress), 0))),
            _ => TableLoad::new(&plan, Stage::Opened, Some(Division::new(None, 0))),
        });
        let open = open_parts(parts, purpose(oid));
        plan.selection = load.next_selection(&capture.config, &plan.source, heaps.clone(), &open);

        let plan = Arc::new(plan);
        let is_reusable = is_divisible && !heaps.is_empty() && capture.planner.is_reusable(&plan.source.info);
        load.template = is_reusable.then(|| (Arc::clone(&plan), heaps));

        let id = parts.begin(Part::new(&plan));
        parts.hold_until(id, plan.point.until);
        if is_divisible {
            parts.keep_together(id);
        }

        load.first_part.get_or_insert_with(|| (id, Arc::clone(&plan)));
        self.report(capture);
        (id, plan)
    }

    fn needs_trial(&self, capture: &Capture, oid: u32) -> bool {
        let would_truncate = capture.ledger.members.load(oid) == Some(&Load::Replacing);
        would_truncate && self.trials.get(&oid) == Some(&false) && capture.output.rejects_bad_rows()
    }

    /// Begins a part at `moment` without opening its table, if the load has a template. `xids` are the pending commits.
    pub(super) fn begin_further_part(
        &mut self,
        capture: &Capture,
        parts: &mut Parts,
        oid: u32,
        xids: &[u32],
        moment: EventTime,
    ) -> Option<(PartId, FurtherPart)> {
        let load = self.running.get_mut(&oid)?;
        let (template, heaps) = load.template.clone()?;

        // The stream may have shown that it is an excluded table under another name (invariant 16).
        let id = &template.source.info.id;
        if !capture.planner.filters().table_with_id(oid, &id.schema, &id.name) {
            return None;
        }

        let open = open_parts(parts, purpose(oid));
        let selection = load.next_selection(&capture.config, &template.source, heaps.clone(), &open);
        let plan = Arc::new(template.further(selection, moment));

        let id = parts.begin(Part::new(&plan));
        parts.keep_together(id);
        Some((id, FurtherPart { plan, heaps, xids: xids.to_vec() }))
    }

    /// Makes the stream open a load's next part, because a further part has not found what it assumed.
    pub(super) fn forget_template(&mut self, oid: u32) {
        if let Some(load) = self.running.get_mut(&oid) {
            load.template = None;
        }
    }

    /// Called before a change in the `open` transaction is sent. Begins its table's load, if the change has to follow
    /// that.
    pub(crate) fn before_change(
        &mut self,
        capture: &mut Capture,
        parts: &mut Parts,
        table: &Table,
        change: &Change<'_>,
        open: Option<&Transaction>,
    ) -> ChangeOrder {
        let Some(oid) = self.load_of(table) else { return ChangeOrder::Now };
        let Some(load) = self.running.get_mut(&oid) else { return ChangeOrder::Now };
        let Some((id, plan)) = load.first_part.clone() else { return ChangeOrder::Now };

        if !plan.misses(oid, table, open) {
            // Commits can become visible in another order than the WAL's. The rows have this change, so it would count
            // twice.
            if plan.precedes_changes && load.stage != Stage::Opened {
                self.stop(capture, parts, oid);
            }
            return ChangeOrder::Now;
        }

        load.begin(capture, &plan, &mut self.streamed_keys);
        if !plan.precedes_changes || parts.part_mut(id).is_none() {
            return ChangeOrder::Now;
        }

        match change {
            Change::Insert(_) => ChangeOrder::Now,
            Change::Truncate => {
                self.stop(capture, parts, oid);
                ChangeOrder::Now
            }
            Change::Update(..) | Change::Delete(_) => {
                // The stream waits for the rows, so they can no longer wait for it.
                parts.hold_until(id, 0);
                ChangeOrder::After(id)
            }
        }
    }

    /// The OID of the load in a plan's topic. The plan of a renamed table may have another name than the listing.
    fn load_of(&self, table: &Table) -> Option<u32> {
        let plan = self.running.get(&table.oid).and_then(|load| load.first_part.as_ref());
        let is_own = plan.is_some_and(|(_, plan)| plan.source.table.topic == table.topic);

        if is_own { Some(table.oid) } else { self.oids.get(&table.id.to_string()).copied() }
    }

    /// Notes that the events of a change were sent.
    pub(crate) fn changed(&mut self, table: &Table, change: &Change<'_>) {
        let Some(name) = self.load_of(table).and_then(|oid| self.names.get(&oid)) else { return };
        if !self.streamed_keys.is_watching(name) {
            return;
        }

        let rows = change.before().into_iter().chain(change.after());
        for key in rows.filter_map(|row| table.tuple_key(row, change.before())) {
            self.streamed_keys.insert(name, &key_columns(table), key);
        }
    }

    /// Adds rows to the batch, and stores the progress after the last ones of a part. Fails on a bad row.
    pub(crate) fn emit(&mut self, capture: &mut Capture, parts: &mut Parts, block: Block<Part, Bytes>) -> Result<()> {
        let Block { part, rows, end } = block;
        let oid = part.plan.source.info.oid;
        if part.plan.is_trial {
            check_rows(capture, &part.plan, rows)?;
            if end.is_some() {
                self.trials.insert(oid, true);
            }
            return Ok(());
        }

        let Some(load) = self.running.get_mut(&oid) else { return Ok(()) };

        load.begin(capture, &part.plan, &mut self.streamed_keys);
        capture.announce_rows(&part.plan.source.table, &part.plan.source.info);

        let start = capture.output.batch.records.len();
        load.emit(&mut capture.output, &part.plan, rows, &self.streamed_keys)?;
        oversized::check_rows(capture, start)?;

        if let Some(bytes) = end {
            load.end_part(capture, &part, bytes);
            if load.is_complete(parts) {
                self.finish(capture, parts, oid);
            }
        }
        Ok(())
    }

    /// Whether a load has sent its rows, and waits for the stream to pass its snapshot.
    pub(super) fn awaits_stream(&self) -> bool {
        self.running.values().any(|load| load.stage == Stage::Sent)
    }

    /// Finishes such loads, and stops those that cannot continue without their lost parts. Returns whether any has
    /// finished.
    pub(crate) fn settle(&mut self, capture: &mut Capture, parts: &mut Parts) -> bool {
        let mut complete = Vec::new();
        let mut interrupted = Vec::new();

        for (&oid, load) in &self.running {
            let can_continue = match load.stage {
                Stage::Opened => false,
                Stage::Begun => load.division.is_some() && !capture.ledger.stuck.contains(&purpose(oid)),
                Stage::Sent => true,
            };
            if load.is_complete(parts) {
                complete.push(oid);
            } else if !can_continue && open_parts(parts, purpose(oid)).is_empty() {
                interrupted.push(oid);
            }
        }

        for oid in interrupted {
            self.stop(capture, parts, oid);
        }
        for oid in &complete {
            self.finish(capture, parts, *oid);
        }
        !complete.is_empty()
    }

    /// Makes a load's next parts smaller, because one was lost.
    pub(super) fn shrink(&mut self, oid: u32) {
        if let Some(division) = self.running.get_mut(&oid).and_then(|load| load.division.as_mut()) {
            division.shrink();
        }
    }

    fn finish(&mut self, capture: &mut Capture, parts: &mut Parts, oid: u32) {
        if let Some(load) = self.running.get(&oid) {
            self.completed_rows += load.rows();
            if let Some((_, plan)) = &load.first_part {
                capture.end_refill(&plan.source.table);
            }
        }
        capture.ledger.members.end_load(oid);
        self.remove(capture, parts, oid);
    }

    fn remove(&mut self, capture: &mut Capture, parts: &mut Parts, oid: u32) {
        self.large_keyless.remove(&oid);
        if let Some(name) = self.names.remove(&oid) {
            self.oids.remove(&name);
            self.streamed_keys.forget(&name);
        }
        self.stop(capture, parts, oid);
    }

    /// Ends the parts of a load. Its next part continues from the ledger's state.
    pub(crate) fn stop(&mut self, capture: &mut Capture, parts: &mut Parts, oid: u32) {
        parts.cancel(|part| part.plan.purpose == purpose(oid));
        if self.running.remove(&oid).is_some() {
            self.report(capture);
        }
    }

    fn report(&mut self, capture: &mut Capture) {
        capture.output.notices.push(Notice::Copying(Copying {
            done: self.members.saturating_sub(self.oids.len()),
            remaining: self.oids.len(),
            completed_rows: self.completed_rows,
            current: self.running.values().map(|load| load.progress.clone()).collect(),
        }));

        if self.is_empty() {
            self.completed_rows = 0;
        }
    }
}

/// Fails if the load would fail on these rows of its trial.
fn check_rows(capture: &mut Capture, plan: &Arc<PartPlan>, rows: Vec<Bytes>) -> Result<()> {
    let start = capture.output.batch.records.len();

    TableLoad::new(plan, Stage::Opened, None).emit(&mut capture.output, plan, rows, &StreamedKeys::default())?;
    oversized::check_rows(capture, start)?;

    capture.output.batch.records.truncate(start);
    Ok(())
}

fn purpose(oid: u32) -> Purpose {
    Purpose::Load(oid.into())
}

fn pause_for(tables: usize) -> Duration {
    PAUSE_PER_TABLE.saturating_mul(u32::try_from(tables).unwrap_or(u32::MAX)).min(MAX_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_over_all_tables_are_rarer_while_many_wait() {
        let interval_ms = |tables: u32| {
            let loads = Loads { oids: (0..tables).map(|oid| (oid.to_string(), oid)).collect(), ..Loads::default() };
            loads.paced(Duration::from_millis(500)).as_millis()
        };

        assert_eq!([0, 400, 3000, 10_000].map(interval_ms), [500, 500, 3000, 5000]);
    }
}
