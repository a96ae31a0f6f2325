//! One table of [`super::loads`] while it is read: its parts, its events, and the state that the ledger gets.

use super::{division::Division, lines};
use crate::{
    cdc::machine::{
        events::output::Output,
        part::{Part, PartPlan, Parts, Selection},
        ranges::{Heap, TablePlan},
        state::capture::Capture,
    },
    config::SourceConfig,
    error::Result,
    offset::Load,
    table::{Table, with_text_for},
};
use levada_connector_api::{Bytes, Schema};
use levada_connector_debezium::{announcements::Reading, progress::TableProgress};
use levada_table_sync::source::reader::{PartId, StreamedKeys};
use std::{
    mem,
    sync::{Arc, atomic::Ordering},
};

/// The stream waits while a part of a load is sent, so such a part is this many times smaller than a mirror's.
const PART_DIVISOR: usize = 2;
/// The rows in a page of a table without an estimate.
const ASSUMED_PAGE_ROWS: u64 = 100;

/// How far a load has come in this stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Its first part has a snapshot, and the topic has nothing of the load yet.
    Opened,
    /// Its truncation, if it needs one, was sent.
    Begun,
    /// All its rows were sent.
    Sent,
}

/// The state of a load between its parts.
#[derive(Debug)]
pub(super) struct TableLoad {
    pub stage: Stage,
    /// `None` if the table is read in one part.
    pub division: Option<Division>,
    pub first_part: Option<(PartId, Arc<PartPlan>)>,
    /// The last part that the stream has waited for, and its table's heaps, while further parts may assume the same.
    pub template: Option<(Arc<PartPlan>, Vec<Heap>)>,
    pub progress: TableProgress,
    /// The row schema of a part, and the plan that replaces it since a column has needed text.
    textual: Option<(Arc<Schema>, Arc<Table>)>,
}

impl TableLoad {
    pub(crate) fn new(plan: &PartPlan, stage: Stage, division: Option<Division>) -> Self {
        let name = plan.source.info.id.to_string();
        let progress = TableProgress { name, estimate: plan.source.estimate, rows: Arc::default() };

        Self { stage, division, first_part: None, template: None, progress, textual: None }
    }

    pub(crate) fn rows(&self) -> u64 {
        self.progress.rows.load(Ordering::Relaxed)
    }

    /// The rows of the next part, beside the `open` ones.
    pub(super) fn next_selection(
        &mut self,
        config: &SourceConfig,
        source: &TablePlan,
        mut heaps: Vec<Heap>,
        open: &[&Selection],
    ) -> Selection {
        let Some(division) = &mut self.division else { return Selection::All };
        division.set_cursor_scope(&key_columns(&source.table).join(","));

        // A part is sent at once, so a limited rate needs parts of about one second.
        let rate = config.snapshot.read_limits().rows_per_second;
        if rate > 0 {
            let page_rows = source.estimate.checked_div(source.info.pages).filter(|rows| *rows > 0);
            division.limit_pages(rate / page_rows.unwrap_or(ASSUMED_PAGE_ROWS));
        }

        // The pages would repeat the rows that were read in the order of the key.
        if division.has_cursor() {
            heaps.clear();
        }

        let is_partitioned = source.info.kind == b'p';
        division.next(heaps, (!is_partitioned).then_some(source.info.pages), open)
    }

    /// Begins the load in its topic, unless it has begun. `plan` is that of its first part.
    pub(crate) fn begin(&mut self, capture: &mut Capture, plan: &PartPlan, streamed_keys: &mut StreamedKeys) {
        if self.stage != Stage::Opened {
            return;
        }
        self.stage = Stage::Begun;

        let Capture { config, ledger, .. } = capture;
        let oid = plan.source.info.oid;
        let name = &self.progress.name;

        let may_have_rows = ledger.members.use_name(name) || config.preset.replaces_targets;
        // Without a key, consumers could not tell which of the rows they already have from events.
        let adds_to_events = self.division.is_some() && ledger.members.load(oid) == Some(&Load::First);
        let replaces_rows = may_have_rows && !adds_to_events;

        if replaces_rows && !capture.output.emitter.skips("t") {
            capture.begin_refill(&plan.source.table, &plan.source.info, &plan.moment, self.division.is_some());
        } else {
            capture.ledger.refills.forbid_in_step(name);

            let reading = if replaces_rows { Reading::Resend } else { Reading::First };
            capture.announce_read(&plan.source.table, &plan.source.info, reading);
        }
        if replaces_rows {
            streamed_keys.watch(name);
        }

        let state = self.division.as_ref().map_or(Load::Replacing, |division| Load::Begun(division.progress()));
        capture.ledger.members.set_load(oid, state);
    }

    /// Adds the events of lines to the batch. If one cannot be sent, none is.
    pub(crate) fn emit(
        &mut self,
        output: &mut Output,
        plan: &Arc<PartPlan>,
        mut lines: Vec<Bytes>,
        streamed_keys: &StreamedKeys,
    ) -> Result<()> {
        let table = &plan.source.table;
        self.progress.rows.fetch_add(lines.len() as u64, Ordering::Relaxed);
        self.textual
            .take_if(|(schema, textual)| *schema != table.value_schema || textual.key_places() != table.key_places());

        if !plan.precedes_changes
            && let Some(streamed) = streamed_keys.of(&self.progress.name, &key_columns(table))
        {
            let mut key = Vec::new();
            lines.retain(|line| {
                key.clear();
                table.write_line_key(line, &mut key);
                !streamed.contains(&key)
            });
        }

        let start = output.batch.records.len();
        let emitted = self.emit_lines(output, plan, lines);
        if emitted.is_err() {
            output.batch.records.truncate(start);
        }
        emitted
    }

    fn emit_lines(&mut self, output: &mut Output, plan: &Arc<PartPlan>, mut lines: Vec<Bytes>) -> Result<()> {
        output.batch.records.reserve(lines.len());

        while !lines.is_empty() {
            let textual = self.textual.as_ref().map(|(_, textual)| Arc::clone(textual));
            let table = textual.as_deref().unwrap_or(&plan.source.table);
            let mut decoded = lines::decode(plan, textual.as_ref(), mem::take(&mut lines));

            for (line, row) in decoded.by_ref() {
                match row {
                    Ok(row) => output.push_read(table, row, &plan.moment, line.len()),
                    Err(error) if let Some(changed) = with_text_for(table, &error) => {
                        self.textual = Some((Arc::clone(&plan.source.table.value_schema), Arc::new(changed)));
                        lines.push(line);
                        break;
                    }
                    Err(error) => output.bad_row(&error)?,
                }
            }

            // If a column has become text, the later rows have the wrong schema, and are decoded again.
            lines.extend(decoded.map(|(line, _)| line));
        }
        Ok(())
    }

    /// Takes a part of these `bytes` whose rows were all sent.
    pub(super) fn end_part(&mut self, capture: &mut Capture, part: &Part, bytes: usize) {
        if let Some(division) = &mut self.division
            && !division.finish(part, bytes * PART_DIVISOR)
        {
            capture.ledger.members.set_load(part.plan.source.info.oid, Load::Begun(division.progress()));
        } else {
            self.stage = Stage::Sent;
        }
    }

    /// Whether all rows were sent, and no change that they contain can follow them.
    pub(crate) fn is_complete(&self, parts: &Parts) -> bool {
        self.stage == Stage::Sent
            && self.first_part.as_ref().is_none_or(|(_, plan)| parts.has_reached(&plan.point.until))
    }
}

/// The names of the columns in the key of a table's events.
pub(crate) fn key_columns(table: &Table) -> Vec<&str> {
    table.key_places().iter().filter_map(|place| table.column_names().get(*place)).map(String::as_str).collect()
}
