//! The report of a changed table, and how it appears in the health of its source and its sinks (invariant 11).

use levada_connector_api::{Diagnostic, DiagnosticKind, Fix, Remedy, ResyncTables};
use levada_status::repairs::OutdatedCopy;
use levada_table_sync::{
    Revision,
    kinds::{self, RESYNCHRONIZING, TABLE_NOTICE},
    resync_remedy,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The tables that the health names.
const NAMED_TABLES: usize = 20;
/// The step before the correction of a table with a row that could not be sent.
const RAISE_LIMIT: &str =
    "If a row exceeds a limit, such as max.value.bytes, first raise that limit or change the row.";

/// The open changes of one table. An element of `GET /v1/connectors/{connector}/table-changes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChangedTable {
    /// Its qualified name.
    pub table: String,
    /// The changes that a resynchronization corrects.
    pub causes: Vec<String>,
    /// What users should know, but no resynchronization corrects.
    pub notices: Vec<String>,
    /// The sinks whose copy of the table is out of date.
    pub outdated_sinks: Vec<String>,
    /// What is known of each other sink's copy, while that is not found equal.
    pub remarks: Vec<String>,
    /// Whether the worker is correcting it by itself, so that no user has to act.
    pub is_automatic: bool,
    /// Whether the source sends nothing of it until a user resynchronizes it.
    pub needs_confirmation: bool,
    /// The limit of deletes that its resynchronization needs, if the default is too low for the last comparison's extra rows.
    pub max_deletes: Option<u64>,
    /// Whether a copy is out of date that only the source can report: the table of a stream application, or one that
    /// transforms route to any of several sinks.
    #[serde(skip)]
    pub outdates_other_copy: bool,
    /// Whether a dismissal would leave a sink DEGRADED, so that none is offered.
    #[serde(skip)]
    pub needs_resync: bool,
    /// Whether a repair by key is known to correct all its copies.
    #[serde(skip)]
    pub is_repairable_by_key: bool,
    /// Whether the source could not send one of its rows, so that a correction may fail on the same row.
    #[serde(skip)]
    pub has_unsendable_row: bool,
    /// Whether its consumers have rows that a row filter rejects now.
    #[serde(skip)]
    pub has_filtered_rows: bool,
    /// The sinks whose readers keep the previous table until it is repaired, or its changes are dismissed.
    #[serde(skip)]
    pub withholding_sinks: Vec<String>,
    /// The revision of the last cause, unless an earlier release has recorded all of them.
    #[serde(skip)]
    pub causes_revision: Option<Revision>,
    /// The revision of the last notice, unless an earlier release has recorded all of them.
    #[serde(skip)]
    pub notices_revision: Option<Revision>,
}

/// A later loss has the same text and another revision, so that no dismissal hides it (invariant 17).
fn occurrence(texts: &[String], revision: Option<Revision>) -> String {
    let text = texts.join("; ");
    match revision {
        Some(revision) => format!("{revision}: {text}"),
        None => text,
    }
}

fn repair(sink: &str, table: &str) -> Remedy {
    Remedy::fix(format!("To correct the rows that differ in sink {sink}, run"), Fix::repair(sink, Some(table)))
}

fn resync_instruction(max_deletes: Option<u64>) -> String {
    match max_deletes {
        Some(rows) => {
            format!("If the source is the right database, and the copy should lose the {rows} rows that it lacks, run")
        }
        None => "To send all its rows again, run".to_owned(),
    }
}

impl ChangedTable {
    /// The report of a table whose copies only a user can correct.
    pub const TABLE_CHANGED: DiagnosticKind = kinds::TABLE_CHANGED;

    /// Whether there is nothing to report.
    pub fn is_empty(&self) -> bool {
        self.causes.is_empty() && self.notices.is_empty()
    }

    /// What the health of `source` says about its tables, the most urgent first.
    pub fn diagnostics(source: &str, tables: &[Self]) -> Vec<Diagnostic> {
        let mut tables = Vec::from_iter(tables);

        // A repair sees only the named tables, so those that need a higher limit on deletes must not hide the others.
        tables.sort_by_key(|it| (!it.needs_confirmation, !it.is_problem(), it.causes.is_empty(), it.max_deletes));

        let named = tables
            .iter()
            .take(NAMED_TABLES)
            .flat_map(|table| [table.notice(source), table.problem(source), table.exposure(source)]);
        let others = (tables.len() > NAMED_TABLES).then(|| {
            Diagnostic::note(format!("{} more tables have changed", tables.len() - NAMED_TABLES))
                .with_remedy(Remedy::fix("for all reported tables, run", Fix::resync(source, ResyncTables::Reported)))
        });
        named.flatten().chain(others).collect()
    }

    /// Whether its report makes the source unhealthy.
    fn is_problem(&self) -> bool {
        !self.outdated_sinks.is_empty() || self.outdates_other_copy || self.needs_confirmation
    }

    fn dismissal(&self, instruction: &str, source: &str) -> Remedy {
        Remedy::levada(instruction, "resync", &[source, &self.table], &["--dismiss"])
    }

    fn notice(&self, source: &str) -> Option<Diagnostic> {
        let (table, text) = (&self.table, (!self.notices.is_empty()).then(|| self.notices.join("; "))?);
        let notice = Diagnostic::note(format!("table {table}: {text}")).with_kind(TABLE_NOTICE).with_table(table);
        let notice = notice.with_occurrence(occurrence(&self.notices, self.notices_revision));
        Some(notice.with_remedy(self.dismissal("To dismiss this, run", source)))
    }

    /// It has the remedies of [`Self::problem`], with which it ends.
    fn exposure(&self, source: &str) -> Option<Diagnostic> {
        let problem = self.problem(source).filter(|_| self.has_filtered_rows && !self.is_automatic)?;
        let table = &self.table;

        let text = format!("the consumers of table {table} keep the rows that its row filter rejects now");
        let mut report = Diagnostic::degraded(text).with_kind(kinds::FILTERED_ROWS_KEPT).with_table(table);
        report.remedies = problem.remedies;
        Some(report)
    }

    fn problem(&self, source: &str) -> Option<Diagnostic> {
        let Self { table, causes, outdated_sinks, remarks, is_automatic, needs_confirmation, .. } = self;
        if causes.is_empty() {
            return None;
        }
        let outdated = match &outdated_sinks[..] {
            [] => None,
            [sink] => Some(format!("the copy in sink {sink} is out of date")),
            [first @ .., last] => Some(format!("the copies in sinks {} and {last} are out of date", first.join(", "))),
        };
        let facts: Vec<_> = causes.iter().cloned().chain(outdated).chain(remarks.iter().cloned()).collect();
        let facts = facts.join("; ");
        let about = |kind, state: &str| {
            let text = format!("table {table}{state}: {facts}");
            let report = if self.is_problem() { Diagnostic::degraded(text) } else { Diagnostic::note(text) };
            report.with_kind(kind).with_table(table).with_occurrence(occurrence(causes, self.causes_revision))
        };
        let resync = |instruction: &str| resync_remedy(instruction, Some(source), table, self.max_deletes);
        Some(if *needs_confirmation {
            about(DiagnosticKind::TABLE_HELD, " is stopped")
                .with_remedy(resync("If its copies should get the source's current rows, run"))
        } else if *is_automatic {
            about(RESYNCHRONIZING, " is being resynchronized")
        } else {
            let mut report = about(Self::TABLE_CHANGED, "");
            if self.is_repairable_by_key
                && let Some((first, others)) = outdated_sinks.split_first()
            {
                report.remedies.push(repair(first, table));
                report.remedies.extend(others.iter().map(|sink| repair(sink, table).into_next_step()));
            }

            report.remedies.push(resync(&resync_instruction(self.max_deletes)));
            if self.has_unsendable_row {
                let recommended = &mut report.remedies[0];
                recommended.instruction = format!("{RAISE_LIMIT} {}", recommended.instruction);
            }

            report.remedies.extend((!self.needs_resync).then(|| self.dismissal("To accept this instead, run", source)));
            report
        })
    }
}

/// The copies that the health of each sink names.
pub fn outdated_copies(tables: &[ChangedTable]) -> BTreeMap<String, Vec<OutdatedCopy>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for ChangedTable { table, outdated_sinks, max_deletes, is_repairable_by_key, withholding_sinks, .. } in tables {
        for sink in outdated_sinks {
            let copies = all.entry(sink.clone()).or_default();
            copies.extend((copies.len() < NAMED_TABLES).then(|| OutdatedCopy {
                table: table.clone(),
                max_deletes: *max_deletes,
                is_repairable_by_key: *is_repairable_by_key,
                is_withheld: withholding_sinks.contains(sink),
            }));
        }
    }
    all
}

/// What a sink's health says about an outdated copy.
pub fn outdated_copy_report(copy: &OutdatedCopy, source: &str, sink: &str) -> Diagnostic {
    let effect =
        if copy.is_withheld { ", and its readers keep the previous table without any later change" } else { "" };
    let mut report = Diagnostic::degraded(format!("its copy of {} is out of date{effect}", copy.table))
        .with_kind(ChangedTable::TABLE_CHANGED)
        .with_table(&copy.table);
    if copy.is_repairable_by_key {
        report.remedies.push(repair(sink, &copy.table));
    }

    report
        .with_remedy(resync_remedy(&resync_instruction(copy.max_deletes), Some(source), &copy.table, copy.max_deletes))
        .with_remedy(Remedy::levada("To see the cause, run", "why", &[source], &[]))
}
