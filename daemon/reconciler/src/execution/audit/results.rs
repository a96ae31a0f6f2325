//! Turns the result of a run into the stored state of its audit, and into reports.

use super::{
    policy::DifferingCopy,
    work::{Range, Suspicion, Work},
};
use crate::{
    execution::{command::Command, turn::Turn},
    pipeline::Pipeline,
    planning::Loss,
};
use levada_connector_api::{Diagnostic, DiagnosticKind, verify::Presence};
use levada_status::audit::{AuditResult, Audits, Finding, RowsFinding, TableAudit};
use levada_table_sync::{RestoreSuspicion, SuspicionKind};

/// Takes what a run has cost the sink's store.
pub(super) fn charge(pipeline: &Pipeline, audits: &mut Audits, sink: &str, result: Option<&AuditResult>) {
    let budget = pipeline.sink(sink).and_then(|sink| sink.audit);

    if let Some((budget, result)) = budget.zip(result)
        && let Some(own) = audits.state_mut().sinks.get_mut(sink)
    {
        own.spending = own.spending.at(pipeline.wall_ms, budget).with(result.usage);
    }
}

fn table_mut<'a>(audits: &'a mut Audits, sink: &str, table: &str) -> Option<&'a mut TableAudit> {
    audits.state_mut().sinks.get_mut(sink)?.tables.get_mut(table)
}

/// Takes what a run has found. There is no `finding` if the worker with the sink's files is silent.
pub(super) fn conclude(
    turn: &mut Turn<'_>,
    suspicion: &mut Option<Suspicion>,
    audits: &mut Audits,
    work: Work,
    started_ms: i64,
    finding: Option<&Finding>,
) {
    let (found, end) = match finding {
        Some(Finding::Rows { found, end }) => (*found, *end),
        _ => (RowsFinding::Undecided, None),
    };

    match work {
        Work::Files { sink, tables } => {
            for (name, listed) in &tables {
                let presence = if let Some(Finding::Files(all)) = finding { all.get(name) } else { None };
                let Some(table) = table_mut(audits, &sink, name) else { continue };

                let is_certain = table.listed(presence.is_some_and(|it| it.has_lost_metadata), started_ms);
                if let Some(presence) = presence.filter(|_| is_certain) {
                    table.count = presence.count;
                    table.has_moved_files |= presence.has_moved_files;
                    report_lost_files(turn, &sink, name, &listed.topic, presence);
                }
            }
        }
        Work::Rows(range) => {
            let is_suspicious = match found {
                RowsFinding::Different(found) => {
                    DifferingCopy::of(turn.consumers, audits, &range).is_some_and(|copy| !copy.is_tolerated(found))
                }
                _ => found == RowsFinding::Unreadable,
            };
            let Some(table) = table_mut(audits, &range.sink, &range.table) else { return };

            if found == RowsFinding::Unreadable {
                // Only a check of its files shows whether its rows can be written again.
                table.listed_ms = Some(0);
            }
            if is_suspicious {
                *suspicion = Some(Suspicion { range, found, found_at: turn.now });
            } else {
                table.compared(range.pass, found, end, started_ms);
            }
        }
        Work::Confirmation { range, repairs, .. } => {
            *suspicion = None;
            if let RowsFinding::Repaired(rows) = found {
                announce_repair(turn, &range, rows);
            }

            if let Some(table) = table_mut(audits, &range.sink, &range.table) {
                table.has_failed_repair |= repairs && matches!(found, RowsFinding::Different(_));
                table.compared(range.pass, found, end, started_ms);
            }
        }
    }
}

/// Has the source record a difference as a suspected restore, which the planner then decides on. Returns whether that is done.
pub(super) fn raise_restore(
    turn: &mut Turn<'_>,
    audits: &mut Audits,
    Suspicion { range, found, .. }: &Suspicion,
) -> bool {
    let pipeline = turn.pipeline;
    let signal =
        RestoreSuspicion { kind: SuspicionKind::Restore, table: range.table.clone(), revision: range.pass.revision };
    let Some(record) = pipeline.captured().find(|record| record.table == range.table) else { return true };

    if !signal.is_among(&record.changes) {
        let id = format!("levada-audit-{}", range.pass.started_ms);
        turn.commands.extend([Command::Signal { id, text: signal.signal_text() }, Command::DemandCommit]);
        return false;
    }

    // The whole table is compared now, so the pass is over.
    if let Some(table) = table_mut(audits, &range.sink, &range.table) {
        table.compared(range.pass, *found, None, pipeline.wall_ms);
    }
    true
}

fn announce_repair(turn: &mut Turn<'_>, Range { sink, table, .. }: &Range, rows: u64) {
    let pipeline = turn.pipeline;
    let text = format!("the audit has repaired {rows} rows of table {table}");
    turn.commands.push(Command::Announce { connector: sink.clone(), kind: "verification", text });

    if let Some(record) = pipeline.captured().find(|record| record.table == *table)
        && !pipeline.is_mirror()
    {
        turn.remember_lost_history(sink, &record.topic, Loss::OfTable(pipeline.wall_ms));
    }
}

/// The source has all rows of a current table, so a gap has them written again. A history's file has to be put back.
fn report_lost_files(turn: &mut Turn<'_>, sink: &str, table: &str, topic: &str, presence: &Presence) {
    let Some(own) = turn.pipeline.sink(sink) else { return };
    let keeps_current_rows = own.is_change_log() && own.connector.rows.keeps_current_rows;

    if let Some(file) = presence.lost_data_file.as_ref().filter(|_| keeps_current_rows) {
        let gap = Diagnostic::degraded(format!("its copy of {table} cannot be read, because {file} does not exist"))
            .with_kind(DiagnosticKind::INCOMPLETE_FILES)
            .with_table(table)
            .with_topic(topic)
            .observed(file.clone());

        let record = turn.pipeline.captured().find(|record| record.topic == topic);
        if record.is_some_and(|record| !record.is_dismissed(&gap, &own.dismissals)) {
            turn.commands.push(Command::AddGap { sink: sink.to_owned(), gap: Box::new(gap) });
        }
    } else if presence.lost_data_file.is_some() || presence.has_lost_metadata {
        let target = presence.table.clone();
        turn.commands.push(Command::MarkUnreadable { sink: sink.to_owned(), table: table.to_owned(), target });
    }
}
