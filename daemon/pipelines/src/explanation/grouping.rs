//! Decides which reports are one problem.

use super::report::{
    AWAITING_RESUMPTION, BUCKET_MISSING, CONVERTER_MISMATCH, DISK_FULL, LARGER_THAN_DISK, RETRYING_REJECTION,
    ROWS_SKIPPED, Report, SKIPPED_RECORDS, SLOT_LOST, SLOT_UNWATCHED, TARGET_MISMATCH,
};
use crate::v1::Level;
use levada_connector_api::{Action, Diagnostic, DiagnosticKind, Fix, Remedy, ResyncTables, Severity};
use levada_monitor::health::ProblemKind;
use levada_status::{reports::is_usual_topic, standing::Reason};
use levada_table_sync::kinds::{NEEDS_RESYNC, NOT_CURRENT, TABLE_CHANGED};
use std::collections::BTreeMap;

/// The longest chain from a symptom to its cause (invariant 9).
const MAX_DEPTH: usize = 4;
/// The kinds that explain why the tables with a report about the same key are stopped.
const STOPPING_RULES: [&str; 2] = ["misspelled_rule", "provider_schema"];

/// The reports of one problem.
pub(super) struct Group<'a> {
    /// The report that names the cause.
    pub lead: &'a Report<'a>,
    /// The same for other tables or tasks.
    pub similar: Vec<Group<'a>>,
    /// Those that end together with `lead`.
    pub symptoms: Vec<&'a Report<'a>>,
}

impl<'a> Group<'a> {
    /// This group, and then the similar ones.
    pub(super) fn parts(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.similar)
    }

    pub(super) fn leads(&self) -> impl Iterator<Item = &'a Report<'a>> {
        self.parts().map(|part| part.lead)
    }

    pub(super) fn all_symptoms(&self) -> impl Iterator<Item = &'a Report<'a>> {
        self.parts().flat_map(|part| part.symptoms.iter().copied())
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = &'a Report<'a>> {
        self.leads().chain(self.all_symptoms())
    }
}

/// Puts each report in exactly one group.
pub(super) fn group<'a>(reports: &'a [Report<'a>]) -> Vec<Group<'a>> {
    let mut by_connector = BTreeMap::<_, Vec<_>>::new();
    for (index, report) in reports.iter().enumerate() {
        // A connector can have thousands of stored notes, and none of them explains another report.
        if report.problem_kind.is_some() || report.kind_name() == DISK_FULL || is_table_change(&report.diagnostic) {
            by_connector.entry(report.connector.name).or_default().push(index);
        }
    }

    let cause_of = |index: &usize| {
        let symptom = &reports[*index];
        let of = |name: &str| by_connector.get(name).into_iter().flatten().copied();
        let mut upstream = symptom.connector.circumstances.sources.iter().flat_map(|source| of(source));

        upstream
            .find(|other| follows_from_source(symptom, &reports[*other]))
            .or_else(|| of(symptom.connector.name).find(|other| follows_from_own(symptom, &reports[*other])))
            .or_else(|| of(symptom.connector.name).find(|other| joins_repair(symptom, &reports[*other])))
    };

    let mut groups = BTreeMap::new();
    for (index, report) in reports.iter().enumerate() {
        let root = std::iter::successors(Some(index), cause_of).take(MAX_DEPTH).last().unwrap_or(index);
        let group =
            groups.entry(root).or_insert(Group { lead: &reports[root], similar: Vec::new(), symptoms: Vec::new() });
        if root != index {
            group.symptoms.push(report);
        }
    }
    merge_similar(groups.into_values().collect())
}

/// Whether it is about a change without row events. A change log's own report of the repair has a topic.
fn is_table_change(report: &Diagnostic) -> bool {
    match Reason::of_diagnostic(report) {
        Some(Reason::StoppedForUser) => true,
        Some(Reason::Repair) => report.topic.is_none(),
        _ => report.kind == TABLE_CHANGED,
    }
}

/// Whether a sink's report follows from one of its source.
fn follows_from_source(symptom: &Report<'_>, problem_kind: &Report<'_>) -> bool {
    let Diagnostic { kind, table, remedies, .. } = &symptom.diagnostic;

    if *kind == NOT_CURRENT {
        return problem_kind.is_halt();
    }
    if *kind == NEEDS_RESYNC && table.is_none() {
        return problem_kind.kind_name() == AWAITING_RESUMPTION;
    }

    // No repair ends by itself while the source cannot read its table.
    if symptom.awaits_rows() && problem_kind.is_stop() {
        return *table == problem_kind.diagnostic.table;
    }

    // The worker has stopped a copy that the source reports as out of date.
    if symptom.is_stop() && problem_kind.diagnostic.kind == TABLE_CHANGED {
        let fix = remedies.first().and_then(|remedy| remedy.fix.as_ref());
        let Some(Fix::Resync { source: Some(source), tables: ResyncTables::One(stopped), .. }) = fix else {
            return false;
        };

        return source == problem_kind.connector.name && problem_kind.diagnostic.table.as_ref() == Some(stopped);
    }

    // Two sources of one sink can have tables with the same name.
    let names_other_source = remedies.iter().any(
        |remedy| matches!(&remedy.fix, Some(Fix::Resync { source: Some(source), .. }) if source != problem_kind.connector.name),
    );
    ([TABLE_CHANGED, NEEDS_RESYNC].contains(kind) || symptom.awaits_rows())
        && is_table_change(&problem_kind.diagnostic)
        && *table == problem_kind.diagnostic.table
        && !names_other_source
}

/// Whether a report follows from another one of its connector.
fn follows_from_own(symptom: &Report<'_>, problem_kind: &Report<'_>) -> bool {
    let own = &symptom.diagnostic;
    let other = &problem_kind.diagnostic;
    let is_gap = |report: &Diagnostic| [DiagnosticKind::GAP, DiagnosticKind::INCOMPLETE_FILES].contains(&report.kind);

    // The worker sees only that a task stalls, while the connector knows why.
    if matches!(symptom.problem_kind, Some(ProblemKind::Hung | ProblemKind::NoProgress | ProblemKind::Retrying)) {
        let is_same_task = own.task.zip(other.task).is_none_or(|(own, other)| own == other);
        let waits_for_endpoint = symptom.problem_kind != Some(ProblemKind::Retrying) && problem_kind.outage().is_some();
        let waits_for_log = symptom.fault.is_none() && problem_kind.kind_name() == DISK_FULL;

        return ((other.severity == Severity::Stalled || waits_for_endpoint) && is_same_task)
            || waits_for_log
            || problem_kind.problem_kind == Some(ProblemKind::ClusterUnavailable);
    }

    match symptom.kind_name() {
        RETRYING_REJECTION | SLOT_UNWATCHED => problem_kind.is_halt(),
        CONVERTER_MISMATCH => problem_kind.is_at_unreadable_record(),
        LARGER_THAN_DISK => problem_kind.kind_name() == DISK_FULL,
        SLOT_LOST => problem_kind.kind_name() == AWAITING_RESUMPTION,
        SKIPPED_RECORDS => problem_kind.kind_name() == ROWS_SKIPPED,
        // The write that first misses a lost folder stops its table.
        _ if symptom.is_stop() && problem_kind.kind_name() == TARGET_MISMATCH => {
            other.topic.is_none() || other.topic == own.topic
        }
        _ if symptom.is_stop() => stops_all_tables(problem_kind),
        _ if own.kind == DiagnosticKind::TABLE_NOT_CAPTURED => {
            STOPPING_RULES.contains(&problem_kind.kind_name()) && own.key == other.key
        }
        _ if own.kind == NOT_CURRENT => problem_kind.is_halt() || problem_kind.is_stop(),
        // A source also has the reports of its applications.
        _ if symptom.awaits_rows() && problem_kind.is_being_repaired() && !problem_kind.awaits_rows() => {
            own.table == other.table
        }
        _ if symptom.awaits_rows() => problem_kind.is_stop() && other.topic == own.topic,
        _ if symptom.is_being_repaired() => problem_kind.is_stop() && own.table == other.table,
        _ if own.kind == NEEDS_RESYNC => (other.kind == TABLE_CHANGED || is_gap(other)) && has_table_of(other, own),
        _ => is_gap(own) && own.remedies.is_empty() && problem_kind.awaits_rows() && other.topic == own.topic,
    }
}

/// Whether a gap belongs to a repair that has too many tables to report each. The worker has removed its command.
fn joins_repair(gap: &Report<'_>, repair: &Report<'_>) -> bool {
    let Diagnostic { kind, topic, remedies, .. } = &gap.diagnostic;
    *kind == DiagnosticKind::INCOMPLETE_FILES && topic.is_some() && remedies.is_empty() && repair.awaits_rows()
}

/// Whether it says that a sink cannot read the records of its only source.
fn stops_all_tables(report: &Report<'_>) -> bool {
    let is_named = |source: &String| report.diagnostic.occurrence.as_ref() == Some(source);
    report.kind_name() == CONVERTER_MISMATCH && report.connector.circumstances.sources.iter().all(is_named)
}

/// Whether a report names the table of a `note`, or its topic. The note has that topic only if it is not the usual one.
fn has_table_of(report: &Diagnostic, note: &Diagnostic) -> bool {
    let Some(table) = &note.table else { return false };
    let is_its = |topic: &String| note.topic.as_ref().map_or_else(|| is_usual_topic(topic, table), |own| own == topic);

    report.table == note.table || report.topic.as_ref().is_some_and(is_its)
}

/// Groups with the same likeness can share an action.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Likeness<'a> {
    connector: &'a str,
    kind: &'a str,
    is_problem: bool,
    has_failed: bool,
    commands: Commands,
}

/// What the recommended remedies of similar reports have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Commands {
    Same(Vec<String>),
    /// Each table has its own, of this form.
    PerTable(Vec<String>),
    /// They differ, but all end once this endpoint works. `None` stands for the connector's own.
    OfEndpoint(Option<String>),
}

/// The likeness of the reports that blame one endpoint, or the node's disk, whatever their kinds and connectors are.
fn by_endpoint<'a>(lead: &'a Report<'a>) -> Option<Likeness<'a>> {
    let of_all = |kind, commands| Likeness { connector: "", kind, is_problem: true, has_failed: false, commands };
    if lead.kind_name() == DISK_FULL {
        return Some(of_all(DISK_FULL, Commands::OfEndpoint(None)));
    }

    let shared = lead.endpoint().shared_part(lead.fault?);
    let connector = if shared.is_some() { "" } else { lead.connector.name };
    Some(Likeness { connector, ..of_all("", Commands::OfEndpoint(shared.map(str::to_owned))) })
}

/// Lets the report lead that says most about an endpoint's failure.
fn with_best_lead(mut group: Group<'_>) -> Group<'_> {
    if group.lead.fault.is_none() {
        return group;
    }

    let mut parts = std::mem::take(&mut group.similar);
    parts.insert(0, group);
    parts.sort_by_key(|part| (part.lead.kind_name() != BUCKET_MISSING, part.lead.fault, part.lead.level()));

    let similar = parts.split_off(1);
    Group { similar, ..parts.remove(0) }
}

/// The likeness of the reports that need the very same commands.
fn by_commands<'a>(lead: &'a Report<'a>) -> Option<Likeness<'a>> {
    let remedies = lead.first_choice();
    if remedies.is_empty() && !lead.is_halt() && !lead.is_being_repaired() {
        return None;
    }

    Some(likeness(lead, Commands::Same(remedies.iter().map(|remedy| remedy.action.to_string()).collect())))
}

/// The likeness of the reports that say the same of different tables.
fn by_table<'a>(lead: &'a Report<'a>) -> Option<Likeness<'a>> {
    let Diagnostic { kind, table, topic, .. } = &lead.diagnostic;
    let is_about_table = table.is_some() || topic.is_some();

    // A note is printed without its details, so it would hide the other tables.
    if !is_about_table || *kind == DiagnosticKind::OTHER || lead.level() == Level::Note {
        return None;
    }

    let form = |remedy: &Remedy| match (remedy.fix.as_ref().and_then(|fix| for_all_tables(lead, fix)), &remedy.action) {
        (Some(widened), _) => widened.action().to_string(),
        (None, Action::Command(words)) => words.get(1).cloned().unwrap_or_default(),
        (None, _) => String::new(),
    };
    Some(likeness(lead, Commands::PerTable(lead.first_choice().iter().map(form).collect())))
}

fn likeness<'a>(lead: &'a Report<'a>, commands: Commands) -> Likeness<'a> {
    let connector = match lead.connector.circumstances.sources.as_slice() {
        _ if lead.problem_kind == Some(ProblemKind::ClusterUnavailable) => "",
        // The source's own report ends before its sinks have written the rows that it has read again.
        [source] if lead.awaits_rows() => source.as_str(),
        _ => lead.connector.name,
    };

    Likeness {
        connector,
        kind: lead.kind_name(),
        is_problem: lead.problem_kind.is_some(),
        has_failed: lead.problem_kind == Some(ProblemKind::Failed),
        commands,
    }
}

/// The fix that does the same for all changed tables. A number of deletes is right for one table only (invariant 15).
pub(super) fn for_all_tables(report: &Report<'_>, fix: &Fix) -> Option<Fix> {
    if !is_table_change(&report.diagnostic) {
        return None;
    }

    // The command would also reach a held table, whose copies may have rows that exist nowhere else.
    let is_stopped = |one: &Diagnostic| Reason::of_diagnostic(one) == Some(Reason::StoppedForUser);
    if !is_stopped(&report.diagnostic) && report.connector.problems.iter().any(|other| is_stopped(&other.diagnostic)) {
        return None;
    }

    match fix {
        Fix::Resync { source: Some(source), max_deletes: None, .. } => {
            Some(Fix::resync(source, ResyncTables::Reported))
        }
        Fix::Repair { sink, .. } => Some(Fix::repair(sink, None)),
        _ => None,
    }
}

fn merge_similar(groups: Vec<Group<'_>>) -> Vec<Group<'_>> {
    let mut merged: Vec<Group<'_>> = Vec::new();
    let mut positions = BTreeMap::new();
    for group in groups {
        let key = by_endpoint(group.lead).or_else(|| by_table(group.lead)).or_else(|| by_commands(group.lead));
        let position = key.map_or(merged.len(), |key| *positions.entry(key).or_insert(merged.len()));

        if let Some(first) = merged.get_mut(position) {
            first.similar.push(group);
        } else {
            merged.push(group);
        }
    }
    merged.into_iter().map(with_best_lead).collect()
}
