//! The facts about a problem on which alerts decide: what it concerns, how urgent it is, and whether its message may leave.

use super::{
    grouping::Group,
    report::{AWAITING_RESUMPTION, ConnectorReports, LARGER_THAN_DISK, LOST_HISTORY, RESTARTED, Report, SLOT_LOST},
};
use crate::v1::{Subject, Traits};
use levada_connect::{catalogue, kinds::DISK_FULL};
use levada_connector_api::{Diagnostic, DiagnosticKind, Impact, Instead};
use levada_monitor::health::ProblemKind;
use levada_table_format::calls::EndpointFault;
use levada_table_sync::kinds::{NEEDS_RESYNC, NOT_CURRENT, TABLE_CHANGED};

/// The aspect that all forms of a halt share. One outage is a retry, a failure and a restart in turn.
const HALT: &str = "halt";

/// The kinds whose messages consist of names, positions and sizes. Any other may quote a row, or an error that does.
const WITHOUT_VALUES: [&str; 28] = [
    "application_late",
    "application_stopped",
    AWAITING_RESUMPTION,
    "bucket_missing",
    "catalog_held",
    "disk_full",
    "files_moved",
    LARGER_THAN_DISK,
    LOST_HISTORY,
    "records_expiring",
    "shared_folder",
    "slot_beyond_checkpoint",
    SLOT_LOST,
    "slot_not_synchronized",
    "standby_not_following",
    "standby_slot_at_risk",
    "standby_slot_unavailable",
    "starved_consumer",
    "table_held",
    "table_incomplete",
    "table_not_served",
    "target_mismatch",
    "target_replaced",
    "unerased_copies",
    "unmatched_pattern",
    "unpublished_operations",
    "unread_records_deleted",
    "unwritten_topic",
];

pub(super) fn of(group: &Group<'_>, connectors: &[ConnectorReports<'_>]) -> Traits {
    let lead = group.lead;

    Traits {
        subjects: group.leads().map(subject).collect(),
        symptoms: group.reports().map(subject).collect(),
        nature: nature(lead),
        extent: group.leads().filter_map(part_of_extent).collect(),
        is_restart: lead.kind_name() == RESTARTED,
        is_being_repaired: group.leads().all(|lead| lead.is_being_repaired() || awaits_user_run(lead, connectors)),
        is_urgent: is_loss(lead) || lead.diagnostic.kind.impact() == Impact::DatabaseHarm,
        may_follow_from_cluster: may_follow_from_cluster(lead),
        is_free_of_values: is_free_of_values(lead),
    }
}

/// Whether a report asks for a resynchronization while a user's is running. It lasts until that has sent the table's rows.
fn awaits_user_run(report: &Report<'_>, connectors: &[ConnectorReports<'_>]) -> bool {
    let own = &report.connector;
    let is_its_source = |name: &str| name == own.name || own.circumstances.sources.iter().any(|source| source == name);

    [TABLE_CHANGED, NEEDS_RESYNC, DiagnosticKind::INCOMPLETE_FILES].contains(&report.diagnostic.kind)
        && connectors.iter().any(|source| source.circumstances.is_resynchronizing && is_its_source(source.name))
}

/// An endpoint's outage counts from its first report, because it grows from a failed erasure or a stopped table to a stall.
fn is_whole_halt(report: &Report<'_>) -> bool {
    report.outage().is_some() || (report.is_halt() && !report.is_stop())
}

fn subject(report: &Report<'_>) -> Subject {
    let aspect = if is_whole_halt(report) || report.kind_name() == RESTARTED { HALT } else { report.kind_name() };
    Subject { connector: report.connector.name.to_owned(), aspect: aspect.to_owned() }
}

fn nature(report: &Report<'_>) -> Option<String> {
    let circumstances = report.connector.circumstances;

    let nature = match report.problem_kind {
        _ if !is_whole_halt(report) => return report.problem_kind.map(|_| "unhealthy".to_owned()),
        _ if report.outage() == Some(EndpointFault::Denied) => "rejected",
        _ if report.outage().is_some() => "unavailable",
        _ if report.diagnostic.kind != DiagnosticKind::OTHER => report.kind_name(),
        _ if circumstances.is_password_rejected || circumstances.is_access_denied => "rejected",
        Some(ProblemKind::Failed) if !circumstances.is_restarted => "failed",
        _ => return None,
    };
    Some(nature.to_owned())
}

/// Many kinds have a new occurrence for each record, so only those of gaps and of harm to a database count.
fn part_of_extent(report: &Report<'_>) -> Option<String> {
    let Diagnostic { kind, table, topic, .. } = &report.diagnostic;

    let part = match table.as_ref().or(topic.as_ref()) {
        _ if is_whole_halt(report) => return None,
        _ if *kind == DiagnosticKind::GAP || kind.impact() == Impact::DatabaseHarm => &report.id,
        name => name?,
    };
    Some(format!("{} {part}", report.connector.name))
}

/// Whether data is lost or wrong, and no repair is about to begin.
fn is_loss(report: &Report<'_>) -> bool {
    let kind = &report.diagnostic.kind;
    let is_repairable = *kind == DiagnosticKind::INCOMPLETE_FILES
        || catalogue::spec(kind).is_some_and(|spec| spec.instead.contains(&Instead::Repaired));

    report.problem_kind == Some(ProblemKind::LostRecords)
        || report.kind_name() == SLOT_LOST
        || (report.problem_kind.is_some() && *kind == DiagnosticKind::GAP)
        || (report.diagnostic.is_observed && !is_repairable)
}

fn may_follow_from_cluster(report: &Report<'_>) -> bool {
    use ProblemKind::{ClusterUnavailable, Hung, NoProgress, Retrying};

    // Only a restarted failure is attributed to the endpoint without evidence.
    let circumstances = report.connector.circumstances;
    let is_rejected = circumstances.is_password_rejected || circumstances.is_access_denied;
    if is_rejected || (report.problem_kind == Some(Retrying) && report.outage().is_some()) {
        return false;
    }

    matches!(report.problem_kind, Some(ClusterUnavailable | Hung | NoProgress | Retrying))
        || (report.problem_kind == Some(ProblemKind::Failed) && circumstances.is_restarted)
        || [DISK_FULL, NOT_CURRENT].contains(&report.diagnostic.kind)
}

fn is_free_of_values(report: &Report<'_>) -> bool {
    use ProblemKind::{ClusterUnavailable, Hung, LostRecords, NoProgress, OpenTransaction};

    matches!(report.problem_kind, Some(ClusterUnavailable | Hung | LostRecords | NoProgress | OpenTransaction))
        || report.diagnostic.kind.impact() == Impact::DatabaseHarm
        || WITHOUT_VALUES.contains(&report.kind_name())
}
